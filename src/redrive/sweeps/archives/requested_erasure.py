"""Erase a tenant's archived records on request, before their undo period ends."""

import json
import math
import time
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any, Final, TypedDict
from uuid import UUID

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import ConfigError, InvalidInput, NotFound, RedriveError
from redrive.ledger.records import Record
from redrive.sweeps.archive_storage.archive_format import RecordKey
from redrive.sweeps.archive_storage.archive_store import StoredBatch, check_upgraded
from redrive.sweeps.archive_storage.outbox import group_by_kind
from redrive.sweeps.archives.erasure import Eraser
from redrive.sweeps.archives.expiring_batch import has_moved_records
from redrive.sweeps.archives.former_databases import find_abandoned_archives
from redrive.sweeps.archives.key_search import KeySearch
from redrive.sweeps.archives.known_policies import KnownPolicies
from redrive.sweeps.archives.reuse_check import find_withheld
from redrive.sweeps.archives.tenant_kinds import TenantKinds, ambiguous_names
from redrive.sweeps.database.archive_tables import ARCHIVE
from redrive.sweeps.database.identifiers import uuid_notations
from redrive.sweeps.database.tables import PARTITION, SWEEP
from redrive.sweeps.policies.policy import Via
from redrive.sweeps.policies.scope import ALL_ROWS
from redrive.sweeps.selection.target import SweptDatabase, translate_errors

_KEY_TYPES: Final = (str, int, bytes, UUID)


@dataclass(frozen=True, slots=True, kw_only=True)
class SweepErasure(Record):
    """The selected records in one sweep's archive."""

    sweep: str
    erased: int
    """Number of records that were erased or, in a preview, would be."""
    held: int
    """Number of records that a legal hold keeps."""
    referenced: int
    """Number of records that stay because another archived record refers to them. A preview counts them as erased."""
    held_by_other_tenants: int = 0
    """Number of held records that only other tenants' holds keep, because the policy lacks ``permanent_tenants``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ArchiveErasureReport(Record):
    """The preview or result of erasing archived records. A record is a swept row with the rows deleted with it."""

    tenant: str
    preview: bool
    """Whether nothing was changed."""
    erased: int
    """Number of records that were erased or, in a preview, would be."""
    remaining: int
    """Number of selected records that stay in the archive."""
    sweeps: tuple[SweepErasure, ...]
    """The counts for each sweep that has selected records."""
    withheld_jobs: int
    """Number of ``after_delete`` jobs with another row's values or a former tenant. Workers enqueue them on hold."""
    unsearched_tables: tuple[str, ...]
    """The tenant's archived tables that may mention the key, because no known reference leads to all of their rows."""
    shared_policies: tuple[str, ...]
    """Policies without tenants that have archived records. Those records were not searched."""
    problems: tuple[str, ...]
    """Errors that prevented a database or archive from being read or erased. Fix them, and repeat the erasure."""
    other_tenant_policies: tuple[str, ...] = ()
    """Policies that may have archived the tenant's rows under a project or another key. Erase those separately."""
    ambiguous_policies: tuple[str, ...] = ()
    """Policies whose records stay because the name may fit several kinds of tenant. Select them with ``policies``."""


class ArchiveSelection(TypedDict, total=False):
    """The options that narrow an erasure of archived records, and its preview.

    Attributes:
        table: The table of the row that ``key`` identifies. It need not have a policy.
        key: Values by column, such as 42 for the column ``id``. Selects only the records that contain such a row, or a
            row that refers to it. ``payload.user_id`` names a field in a JSON column. The values are never stored.
        policies: Select only these policies' archives. Required if the policies' tenant columns have different names,
            and no reference shows that they identify the same tenants.
    """

    table: str | None
    key: Mapping[str, Any] | None
    policies: tuple[str, ...] | None


class ArchiveErasure:
    """One pass over a tenant's archives in every known database, oldest first, with one transaction per batch."""

    def __init__(self, known: KnownPolicies, tenant: str, *, is_customer: bool = False) -> None:
        """Select a tenant's records. With ``is_customer``, the name ``all`` does not select rows without tenants."""
        self._known, self._tenant, self._is_customer = known, tenant, is_customer
        self._without_tenants = {name for name, policy in known.configured.items() if policy.tenant is None}
        self.notations = sorted({tenant, *uuid_notations(tenant)})
        """The ways in which swept tables may write the tenant."""
        self.databases, self.problems = known.databases()
        self.abandoned = list(find_abandoned_archives(known, tenants=self.notations, searched=self.databases))
        """The tenant's records in policies' former databases, which are not erased."""
        self.has_more = False
        """Whether :meth:`run` stopped at its time limit."""
        self._shared_policies: set[str] = set()
        self._other_tenant_policies: set[str] = set()
        self._policies: Collection[str] | None = None
        self._ambiguous_counts = Counter[str]()
        """Number of records, by policy, that may belong to another kind of tenant with the same name."""
        self._unsearched_tables: set[str] = set()
        self._records: dict[str, set[RecordKey]] | None = None
        """The selected records by batch ID, or None for all."""
        self._counts: dict[str, Counter[str]] = {}

    @contextmanager
    def reporting_problems(self) -> Iterator[None]:
        """Add an error of a swept database to :attr:`problems`, so that it does not stop the rest of the erasure."""
        try:
            with translate_errors():
                yield
        except RedriveError as exc:
            if isinstance(exc, InvalidInput) and not isinstance(exc, ConfigError):  # the request itself is wrong
                raise
            self.problems.append(exc.message if exc.hint is None else f"{exc.message} ({exc.hint})")

    def select(self, table: str | None, key: Mapping[str, Any] | None, policies: Collection[str] | None = None) -> None:
        """Check that the tenant has an archive, and reduce the selection to the key and the policies, if given."""
        if policies is not None:
            self._policies = self._known.resolve_names(policies)
        if (table is not None or key is not None) and not (table and key):
            hint = "name the table and its key, such as users and id=42; omit both to erase the tenant's whole archive"
            raise InvalidInput("table and key are required together", param="key" if table else "table", hint=hint)
        if key and not (isinstance(key, Mapping) and all(isinstance(value, _KEY_TYPES) for value in key.values())):
            raise InvalidInput("key must map each column to one text, integer or UUID", param="key", hint='{"id": 42}')
        has_tenant, has_table = False, False
        self._records = {} if key else None
        for target in self.databases:
            with self.reporting_problems(), target.read_transaction(snapshot=True) as db:
                if not check_upgraded(db):
                    continue
                has_tenant |= bool(db.scalar(sa.select(sa.exists().where(ARCHIVE.c.tenant.in_(self.notations)))))
                if table and key and self._records is not None:
                    search = KeySearch(db, self.notations)
                    has_table |= search.run(table, key)
                    self._records |= search.records
                    self._unsearched_tables |= search.unsearched_tables
                    self.problems += sorted(search.problems)
        if not (has_tenant or self.problems or self.abandoned or self._moved_policies):
            hint = f"use the new key of a moved tenant, and the name {ALL_ROWS} for a policy with tenant = false"
            raise NotFound(f"no sweep has archived rows of tenant {self._tenant!r}", param="tenant", hint=hint)
        if table and not (has_table or self.problems or self.abandoned):
            raise NotFound(f"no database with an archive has the table {table!r}", param="table")

    def run(self, *, preview: bool, time_limit_s: float = math.inf) -> ArchiveErasureReport:
        """Erase or count the selected records. The time limit starts with the first erased record."""
        deadline = math.inf
        erasers = {target: Eraser(self._known, target) for target in self.databases}
        batches: dict[str, tuple[SweptDatabase, sa.Row[Any]]] = {}  # by ID, because two URLs can name one database
        kinds, needs_policies = TenantKinds(self._known.configured.values(), self._tenant), False
        for target in self.databases:
            with self.reporting_problems(), target.read_transaction() as db:
                if self._policies is None:
                    kinds.read(db)
                    needs_policies |= self.is_ambiguous(db)
                for batch in self._list_batches(db):
                    # Holds can be evaluated only through the search path of the batch's own policy.
                    if batch.id not in batches or self._known.database_of(batch.policy) is target:
                        batches[batch.id] = target, batch
        # Erasing the tenant "all" needs no policy if it selects only rows without tenants.
        has_tenant_rows = any(batch.policy not in self._without_tenants for _, batch in batches.values())
        needs_policies |= self._policies is None and has_tenant_rows and kinds.are_several()
        for batch_id, (target, batch) in batches.items():
            if self._records is not None and batch_id not in self._records:
                continue
            if needs_policies:
                self._ambiguous_counts[batch.policy] += len(self._records[batch_id]) if self._records else batch.records
                continue
            if time.monotonic() > deadline:
                self.has_more = True
                break
            with self.reporting_problems():
                if self._process(target, erasers[target], batch.policy, batch_id, preview=preview):
                    deadline = min(deadline, time.monotonic() + time_limit_s)
        return self._report(preview=preview)

    def is_ambiguous(self, db: Connection) -> bool:
        """Return whether a database's schema shows that the name fits several kinds of tenant."""
        return bool(ambiguous_names(db, self._known.configured.values(), [self._tenant]))

    def _list_batches(self, db: Connection) -> list[sa.Row[Any]]:
        """Return the tenant's batches that have records, and note the policies without tenants."""
        if not check_upgraded(db):
            return []
        if self._is_customer or self._tenant != ALL_ROWS:
            shared = sa.select(ARCHIVE.c.policy).where(ARCHIVE.c.tenant == ALL_ROWS, ARCHIVE.c.records > 0).distinct()
            self._shared_policies.update(name for name in db.scalars(shared) if not self._known.policy(name).tenant)
            self._other_tenant_policies |= self._find_other_tenant_policies(db)
            linked = sa.cast(ARCHIVE.c.linked_tenants, sa.Text)
            has_moved = sa.or_(*(linked.contains(json.dumps(key), autoescape=True) for key in self.notations))
            moved = sa.select(ARCHIVE.c.policy).where(has_moved, ARCHIVE.c.records > 0).distinct()
            self._other_tenant_policies.update(db.scalars(moved))
        query = sa.select(ARCHIVE).where(ARCHIVE.c.tenant.in_(self.notations), ARCHIVE.c.records > 0)
        if self._policies:
            query = query.where(ARCHIVE.c.policy.in_(self._policies))
        batches = db.execute(query.order_by(ARCHIVE.c.number))
        return [batch for batch in batches if batch.tenant != ALL_ROWS or batch.policy not in self._shared_policies]

    def _find_other_tenant_policies(self, db: Connection) -> set[str]:
        """Return the policies with archived records, if the tenant was never swept by their tenant column."""
        archiving = set(db.scalars(sa.select(ARCHIVE.c.policy).where(ARCHIVE.c.records > 0).distinct()))
        columns = {}
        for name in archiving.union(self._known.configured):
            with suppress(NotFound):  # another application's policy
                if tenant := self._known.policy(name).tenant:
                    columns[name] = tenant.column if isinstance(tenant, Via) else tenant
        if len(set(columns.values())) < 2:
            return set()
        has_tenant = SWEEP.c.sweep == PARTITION.c.sweep, PARTITION.c.tenant.in_(self.notations)
        own_policies = self._policies or db.scalars(sa.select(SWEEP.c.policy).where(*has_tenant).distinct())
        own_columns = set(map(columns.get, own_policies))
        return {name for name, column in columns.items() if name in archiving and column not in own_columns}

    @cached_property
    def _moved_policies(self) -> list[str]:
        """The policies with records that were archived under another tenant, but whose ``via`` leads to this one."""
        names = []
        for policy in self._known.configured.values():
            if isinstance(policy.tenant, Via) and policy.archive_us is not None:
                may_have_moved = True  # if the search fails, the erasure reports the policy and continues
                with suppress(RedriveError), translate_errors():
                    target = self._known.database_of(policy.name)
                    rows = target.rows(policy)
                    with target.read_transaction(statement_ms=policy.statement_timeout) as db:
                        may_have_moved = has_moved_records(db, rows, self.notations)
                if may_have_moved:
                    names.append(policy.name)
        return names

    def _process(self, target: SweptDatabase, eraser: Eraser, policy_name: str, batch_id: str, *, preview: bool) -> int:
        """Erase or count one batch's selected records, and return the number erased."""
        is_own = ARCHIVE.c.tenant.in_(self.notations)  # the batch may have moved since it was listed
        query = sa.select(ARCHIVE).where(ARCHIVE.c.id == batch_id, ARCHIVE.c.records > 0, is_own)
        records = None if self._records is None else self._records[batch_id]
        policy = self._known.in_database(policy_name, target)
        write = partial(target.write_transaction, lock_ms=policy.lock_timeout, statement_ms=policy.statement_timeout)
        with target.read_transaction(snapshot=True) if preview else write() as db:
            if (batch := db.execute(query if preview else query.with_for_update()).first()) is None:
                return 0
            if preview:
                counts = _preview_batch(db, eraser, batch, records)
            else:
                result = eraser.erase(db, batch, records)
                counts = Counter(erased=len(result.erased), held=len(result.held), referenced=len(result.needed))
                counts["held_by_other_tenants"] = len(result.held_by_other_tenants)
        # A tenant's erasure does not report this count, and waits for the jobs instead.
        for entries in () if preview or self._is_customer else group_by_kind(result.jobs):
            with self.reporting_problems():
                counts["withheld_jobs"] += sum(
                    not reuse.is_skipped for reuse in find_withheld(target, policy, entries).values()
                )
        self._counts.setdefault(batch.sweep, Counter()).update(counts)
        return counts["erased"]

    def _report(self, *, preview: bool) -> ArchiveErasureReport:
        totals = sum(self._counts.values(), Counter[str]())
        moved_policies = () if self.has_more else self._moved_policies
        return ArchiveErasureReport(
            tenant=self._tenant,
            preview=preview,
            erased=totals["erased"],
            remaining=totals["held"] + totals["referenced"] + self._ambiguous_counts.total(),
            sweeps=tuple(
                SweepErasure(
                    sweep=sweep,
                    erased=counts["erased"],
                    held=counts["held"],
                    referenced=counts["referenced"],
                    held_by_other_tenants=counts["held_by_other_tenants"],
                )
                for sweep, counts in self._counts.items()
            ),
            withheld_jobs=totals["withheld_jobs"],
            unsearched_tables=tuple(sorted(self._unsearched_tables)),
            shared_policies=tuple(sorted(self._shared_policies)),
            other_tenant_policies=tuple(sorted(self._other_tenant_policies.union(moved_policies))),
            ambiguous_policies=tuple(sorted(self._ambiguous_counts)),
            problems=(
                *dict.fromkeys(self.problems),
                *(f"{archive.summary} ({archive.remedy})" for archive in self.abandoned),
            ),
        )


def _preview_batch(db: Connection, eraser: Eraser, batch: Any, records: Collection[RecordKey] | None) -> Counter[str]:
    selected = set(StoredBatch(db, batch.id).records if records is None else records)
    held, by_others = (selected & kept for kept in eraser.held_records(db, batch))
    return Counter(erased=len(selected - held), held=len(held), held_by_other_tenants=len(by_others))
