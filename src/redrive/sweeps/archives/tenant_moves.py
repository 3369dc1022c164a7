"""Record in the archives that a tenant was renamed, or merged into another.

A move changes the tenant of the batches that exist at that time, so chains of moves and reused keys need no timestamps.
Expiry, erasure and restore lock a batch's row, which orders them with a move.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from uuid import UUID

import sqlalchemy as sa

from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.records import Record
from redrive.sweeps.archive_storage.archive_store import check_upgraded
from redrive.sweeps.archives.known_policies import KnownPolicies
from redrive.sweeps.archives.tenant_kinds import TenantKinds
from redrive.sweeps.database.archive_tables import ARCHIVE
from redrive.sweeps.database.guard import stop_batches
from redrive.sweeps.database.identifiers import uuid_notations
from redrive.sweeps.database.tables import PARTITION, earlier_format_error
from redrive.sweeps.policies.scope import ALL_ROWS, NO_TENANT
from redrive.sweeps.selection.target import LONG_LOCK_TIMEOUT_MS, LONG_TIMEOUT_MS, SweptDatabase


@dataclass(frozen=True, slots=True, kw_only=True)
class TenantMoveReport(Record):
    """The result of moving a tenant's archived records to another key."""

    old: str
    new: str
    records: Mapping[str, int]
    """Number of moved records, by policy. It is empty if the old tenant had none."""


class TenantMove:
    """One move, in every known database. The constructor checks it, and changes nothing."""

    def __init__(self, known: KnownPolicies, old: str, new: str, policies: Collection[str] | None) -> None:
        _check_keys(old, new)
        self._old, self._new, self._notations = old, new, sorted({old, *uuid_notations(old)})
        self._selected = [ARCHIVE.c.tenant.in_(self._notations), ARCHIVE.c.records > 0]
        if policies is not None:
            self._selected.append(ARCHIVE.c.policy.in_(known.resolve_names(policies)))
        if old == ALL_ROWS:  # the rows of a policy without tenants are stored under this name too
            candidates = (*known.configured, *known.removed())
            self._selected.append(ARCHIVE.c.policy.in_([name for name in candidates if known.policy(name).tenant]))
        targets, problems = known.databases()
        if problems:
            raise ConfigError(problems[0], param="cleanup", hint="nothing was moved; for details: redrive sweep check")
        self._targets: list[SweptDatabase] = []
        self.records = Counter[str]()
        """The number of records to move, by policy."""
        kinds = TenantKinds(known.configured.values(), old)
        totals = sa.select(ARCHIVE.c.policy, sa.func.sum(ARCHIVE.c.records)).where(*self._selected)
        for target in targets:
            with target.read_transaction() as db:
                kinds.read(db)
                if not check_upgraded(db):
                    continue
                if db.scalar(sa.select(sa.exists().where(*self._selected, ARCHIVE.c.linked_tenants.is_(None)))):
                    raise earlier_format_error(f"the archive of tenant {old!r}")
                self._targets.append(target)
                self.records |= Counter({name: int(count) for name, count in db.execute(totals.group_by("policy"))})
        if policies is None and self.records and kinds.are_several():
            raise InvalidInput(
                f"{old!r} may fit several kinds of tenant, because the policies' tenant columns differ",
                param="policies",
                hint=f"pass --policy for each policy whose tenant has moved, among: {', '.join(sorted(self.records))}",
            )

    def run(self) -> TenantMoveReport:
        """Move the records, in one transaction per database."""
        moved = Counter[str]()
        for target in self._targets:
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
        return TenantMoveReport(old=self._old, new=self._new, records=dict(sorted(moved.items())))

    def _await_running_batches(self, target: SweptDatabase) -> None:
        """Wait for the batches that may still commit rows under the old key.

        This has its own transaction, because an erasure takes the sweep's lock after that of an archived batch.
        """
        unfinished = PARTITION.c.tenant.in_(self._notations), PARTITION.c.result.is_(None)
        with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS, statement_ms=LONG_TIMEOUT_MS) as db:
            for sweep in sorted(set(db.scalars(sa.select(PARTITION.c.sweep).where(*unfinished)))):
                stop_batches(db, sweep)


def _in_notation_of(stored: str, key: str) -> str:
    """Write a UUID without hyphens if the stored one has none, because a restore writes it to the same column."""
    with suppress(ValueError):
        if stored == UUID(stored).hex:
            return UUID(key).hex
    return key


def _check_keys(old: str, new: str) -> None:
    for param, key in (("old", old), ("new", new)):
        if not key.strip() or key == NO_TENANT:
            raise InvalidInput(f"{key!r} is not a tenant's key", param=param, hint="use the tenant column's value")
    if old == new:
        raise InvalidInput("the old and the new tenant are the same", param="new")
