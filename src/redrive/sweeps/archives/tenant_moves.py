"""Record in the archives that a tenant was renamed, or merged into another.

A move changes the tenant of the batches that exist at that time, so chains of moves and reused keys need no timestamps.
Expiry, erasure and restore lock a batch's row, which orders them with a move.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from uuid import UUID

import sqlalchemy as sa

from redrive.domain.values import tenant_name
from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.records import Record
from redrive.sweeps.archive_storage import outbox
from redrive.sweeps.archive_storage.archive_store import check_upgraded
from redrive.sweeps.archives.known_policies import KnownPolicies
from redrive.sweeps.archives.tenant_kinds import TenantKinds, TenantSchema
from redrive.sweeps.archives.tenant_move_checks import check_new_key, is_in_use, refuse_live_rows, refuse_open_holds
from redrive.sweeps.archives.withheld_jobs import withhold_enqueued
from redrive.sweeps.database.archive_tables import ARCHIVE
from redrive.sweeps.database.guard import stop_batches
from redrive.sweeps.database.identifiers import uuid_notations
from redrive.sweeps.database.tables import PARTITION, earlier_format_error
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import ALL_ROWS, NO_TENANT
from redrive.sweeps.selection.target import LONG_LOCK_TIMEOUT_MS, LONG_TIMEOUT_MS, SweptDatabase


@dataclass(frozen=True, slots=True, kw_only=True)
class TenantMoveReport(Record):
    """The preview or result of moving a tenant's archived records to another key."""

    old: str
    new: str
    preview: bool
    """Whether nothing was changed."""
    records: Mapping[str, int]
    """Number of records that were moved or, in a preview, would be, by policy."""
    existing_records: int
    """Number of records that the new tenant already had. A merger with them cannot be reversed."""
    shared_policies: tuple[str, ...]
    """Policies without tenants that have archived records. Those records keep the old key."""


class TenantMove:
    """One move, in every known database. The constructor checks it, and changes nothing."""

    def __init__(
        self, known: KnownPolicies, old: str | int | UUID, new: str | int | UUID, policies: Collection[str] | None
    ) -> None:
        old, new = (str(key) if isinstance(key, str | UUID) else tenant_name(key) for key in (old, new))
        _check_keys(old, new)
        self._new, self._notations = new, _notations(old)
        every_policy = [known.policy(name) for name in (*known.configured, *known.removed())]
        without_tenants = [policy.name for policy in every_policy if policy.tenant is None]
        # Their rows are stored under a name that a tenant may have too.
        is_shared = sa.and_(ARCHIVE.c.tenant == ALL_ROWS, ARCHIVE.c.policy.in_(without_tenants))
        names = {policy.name for policy in every_policy} if policies is None else known.resolve_names(policies)
        candidates = [ARCHIVE.c.records > 0, ~is_shared, sa.true() if policies is None else ARCHIVE.c.policy.in_(names)]
        self._selected = [*candidates, ARCHIVE.c.tenant.in_(self._notations)]
        self._policies = None if policies is None else names
        self._shared_policies = without_tenants if old == ALL_ROWS else []
        targets, problems = known.databases()
        if problems:
            raise ConfigError(problems[0], param="cleanup", hint="nothing was moved; for details: redrive sweep check")
        self._records: dict[SweptDatabase, Counter[str]] = {}
        """The number of records to move, by policy, in each database that has an archive."""
        kinds, existing, shared = TenantKinds(known.configured.values(), old), Counter[str](), Counter[str]()
        for target in targets:
            with target.read_transaction() as db:
                kinds.read(db)
                if not check_upgraded(db):
                    continue
                if db.scalar(sa.select(sa.exists().where(*self._selected, ARCHIVE.c.linked_tenants.is_(None)))):
                    raise earlier_format_error(f"the archive of tenant {old!r}")
                self._records[target] = _count_records(db, *self._selected)
                existing |= _count_records(db, *candidates, ARCHIVE.c.tenant.in_(_notations(new)))
                shared |= _count_records(db, is_shared, ARCHIVE.c.records > 0)
        records = {name: count for counts in self._records.values() for name, count in counts.items()}
        if policies is None and kinds.are_several():
            choices = ", ".join(sorted(records or names.difference(without_tenants)))
            raise InvalidInput(
                f"{old!r} may fit several kinds of tenant, because the policies' tenant columns differ",
                param="policies",
                hint=f"pass --policy for each policy whose tenant has moved, among: {choices}",
            )
        self._check_live_data(known, targets, every_policy, names, old, is_new_known=bool(existing))
        self.preview = TenantMoveReport(
            old=old,
            new=new,
            preview=True,
            records=dict(sorted(records.items())),
            existing_records=existing.total(),
            shared_policies=tuple(sorted(shared)),
        )

    def _check_live_data(
        self,
        known: KnownPolicies,
        targets: Iterable[SweptDatabase],
        every_policy: list[RetentionPolicy],
        moved: Collection[str],
        old: str,
        *,
        is_new_known: bool,
    ) -> None:
        """Refuse the keys that the swept databases contradict, because a mistyped one leaks or unprotects records."""
        new, has_live_table = self._new, False
        archiving = {name for counts in self._records.values() for name in counts}
        for target in targets:
            with target.read_transaction() as db:
                schema = TenantSchema.read(db, every_policy)
                for name in self._records.get(target, ()):
                    check_new_key(schema, name, new)
                    refuse_live_rows(schema, name, old)
                for policy in known.configured.values():
                    if known.database_of(policy.name) is target:
                        refuse_open_holds(schema, policy, moved, old, new)
                # If the archived row is the tenant's own, no live row can have its new key.
                columns = (column for policy, column in schema.located if policy.name in archiving)
                has_live_table |= any(not schema.catalog.is_unique(table, [name]) for table, name in columns)
                if archiving and not is_new_known:
                    is_new_known = is_in_use(schema, {*archiving, *known.configured}, new)
        if has_live_table and not is_new_known:
            hint = "check the key; if it is right, declare the table of tenants in references, or commit a row first"
            raise InvalidInput(f"no live row, archive or legal hold has the tenant {new!r}", param="new", hint=hint)

    def run(self, ledger: Ledger) -> TenantMoveReport:
        """Move the records, in one transaction per database, and withhold the jobs of the rows that are gone."""
        moved = Counter[str]()
        for target in self._records:
            self._await_running_batches(target)
            with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS, statement_ms=LONG_TIMEOUT_MS) as db:
                query = sa.select(ARCHIVE).where(*self._selected).order_by(ARCHIVE.c.number).with_for_update()
                changes = []
                for batch in db.execute(query).all():
                    new = _in_notation_of(batch.tenant, self._new)
                    linked = sorted({batch.tenant, *batch.linked_tenants} - {new})
                    changes.append({"batch": batch.id, "tenant": new, "linked_tenants": linked})
                    moved[batch.policy] += batch.records
                if changes:
                    db.execute(sa.update(ARCHIVE).where(ARCHIVE.c.id == sa.bindparam("batch")), changes)
                outbox.mark_former_tenant(db, self._notations, self._is_moved)
        # The ledger comes last, because jobs pass to it from the outboxes.
        for tenant in self._notations:
            withhold_enqueued(ledger, tenant, self._is_moved)
        return replace(self.preview, preview=False, records=dict(sorted(moved.items())))

    def _is_moved(self, policy: str) -> bool:
        return policy not in self._shared_policies and (self._policies is None or policy in self._policies)

    def _await_running_batches(self, target: SweptDatabase) -> None:
        """Wait for the batches that may still commit rows under the old key.

        This has its own transaction, because an erasure takes the sweep's lock after that of an archived batch.
        """
        unfinished = PARTITION.c.tenant.in_(self._notations), PARTITION.c.result.is_(None)
        with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS, statement_ms=LONG_TIMEOUT_MS) as db:
            for sweep in sorted(set(db.scalars(sa.select(PARTITION.c.sweep).where(*unfinished)))):
                stop_batches(db, sweep)


def _notations(key: str) -> list[str]:
    return sorted({key, *uuid_notations(key)})


def _count_records(db: sa.Connection, *conditions: sa.ColumnElement[bool]) -> Counter[str]:
    """Count the records of some batches, by policy."""
    totals = sa.select(ARCHIVE.c.policy, sa.func.sum(ARCHIVE.c.records)).where(*conditions).group_by(ARCHIVE.c.policy)
    return Counter({name: int(count) for name, count in db.execute(totals)})


def _in_notation_of(stored: str, key: str) -> str:
    """Write a UUID in the notation of the stored one, because a restore writes it to the same column."""
    with suppress(ValueError):
        return {UUID(stored).hex: UUID(key).hex, str(UUID(stored)): str(UUID(key))}.get(stored, key)
    return key


def _check_keys(old: str, new: str) -> None:
    for param, key in (("old", old), ("new", new)):
        if not key.strip() or key == NO_TENANT:
            raise InvalidInput(f"{key!r} is not a tenant's key", param=param, hint="use the tenant column's value")
    if new != new.strip():
        raise InvalidInput(f"{new!r} begins or ends with whitespace", param="new", hint="use the tenant column's value")
    if old == new:
        raise InvalidInput("the old and the new tenant are the same", param="new")
