"""Progress and results of sweeps, as recorded in the swept database, and verification of their receipts."""

import hashlib
import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby
from operator import attrgetter
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.domain.text import plural
from redrive.errors import NotFound
from redrive.ledger.records import Record
from redrive.sweeps.archives.archive_report import ArchiveView
from redrive.sweeps.catalog.periods import INVALID_CUTOFF, INVALID_PERIOD, describe_invalid_periods
from redrive.sweeps.database.tables import PARTITION, RECEIPT, SWEEP
from redrive.sweeps.deletion.batch import (
    BLOCKED,
    ENDED_BY_ERASURE,
    FAILING,
    HELD_WITHOUT_HOLD,
    RESUMABLE,
    WAITING,
    WITHOUT_TENANT,
    PartitionResult,
    chain_digest,
)
from redrive.sweeps.deletion.rejections import TIMEOUT, TIMEOUT_HINT
from redrive.sweeps.policies.omissions import OMITS, SweepOmissions
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import NO_TENANT_HINT, Scope
from redrive.sweeps.selection.rows import Rows
from redrive.sweeps.selection.stuck_rows import count_stuck

PAGE_SIZE: Final = 1000
_MAX_EXAMINED: Final = 20
_STATES_WORST_FIRST: Final = (
    "dead",
    "running",
    "waiting",
    "cancelled",
    "disabled",
    "blocked",
    "done",
    "narrowed",
    "held",
    "empty",
    "gone",
)
"""Partition states, most urgent first. A tenant has the most urgent state of its partitions."""
Standing = Callable[[str], str]
"""Returns the state of a delivery on the ledger."""
_UNFINISHED: Final = (None, *RESUMABLE)
"""Results of partitions that may have left deletable rows. None means that the partition has not ended."""
_HAS_INVALID_PERIOD: Final = sa.cast(PARTITION.c.bounds["cutoff_at"].as_string(), sa.BigInteger()) == INVALID_CUTOFF
_IS_STOPPED: Final = sa.and_(PARTITION.c.result == PartitionResult.CANCELLED, ~ENDED_BY_ERASURE)
_ORPHANS: Final = PARTITION.c.bounds["orphans"].as_string()
_STUCK_BY: Final = sa.func.coalesce(*(PARTITION.c.bounds[name].as_string() for name in ("stuck_by", "blocked_by")))
"""Releases up to 0.9.0 store only the blocked rows, which then all count as stuck."""


@dataclass(frozen=True, slots=True)
class SweepView(Record):
    """The current state of a sweep."""

    id: str
    policy: str
    policy_version: str
    due_at: int
    cutoff_at: int
    """Rows older than this have expired, unless their tenant has its own period."""
    began_at: int
    admitted_at: int | None
    """When its last partition was enqueued."""
    ended_at: int | None
    """When its last partition ended."""
    cancelled_at: int | None
    cancelled_by: str | None
    cancelled_why: str | None
    partitions: int
    done: int
    deleted: int
    children: int
    """Rows of other tables that were deleted with the swept rows."""
    held: int
    """Expired rows under a legal hold, in finished partitions. :class:`TenantView` also counts unfinished ones."""
    narrowed: int
    """Rows of finished partitions that were kept because the retention period was lengthened during the sweep."""
    duration_us: int | None = None
    """The time from its start to the end of its last partition."""
    disabled: int = 0
    """Partitions that ended early because the policy was disabled or changed."""
    blocked: int = 0
    """Expired rows that were kept because another row refers to them, or because a child has not expired."""
    awaits_confirmation: bool = False
    """Whether the sweep, or only its ``unconfirmed_tenants``, waits for confirmation, usually for its size."""
    problem: str | None = None
    """The reason why the sweep is incomplete and needs an operator. None if it is complete or still progressing."""
    archive: ArchiveView | None = None
    """The sweep's archived rows and when they are finally erased. None if it has no archive and no pending jobs."""
    invalid_periods: int = 0
    """Tenants that were not swept, because their period is not a number or is under one hour."""
    stopped: int = 0
    """Partitions that ended early because of a restore, a cancellation or a missing confirmation."""
    unconfirmed_tenants: tuple[str, ...] = ()
    """Tenants that are not swept without confirmation, while the others proceed."""
    unreadable: int = 0
    """Number of rows that never expire because their age cannot be read."""
    held_without_hold: int = 0
    """Number of held rows that only another tenant's row, or a released hold's foreign key, keeps."""
    waiting: int = 0
    """The ``blocked`` rows that an archive or a younger row will release in time. They need no operator."""
    stuck: int = 0
    """Rows that need an operator: ``stuck_by``, ``without_tenant``, ``held_without_hold`` and ``unreadable``."""
    stuck_by: dict[str, int] = field(default_factory=dict, hash=False)
    """The ``blocked`` rows that time will not release, by the table that blocks them, or ``statement_timeout``."""
    without_tenant: int = 0
    """Expired rows that stay because they have no tenant, and the policy neither sweeps nor ignores them."""
    orphans: dict[str, int] = field(default_factory=dict, hash=False)
    """Rows that were added under deleted rows within about a minute of the deletion, by table."""

    @property
    def is_complete(self) -> bool:
        """Whether the sweep finished all its partitions and left no stuck rows. Rows may be held or waiting."""
        skipped = self.disabled or self.stopped or self.invalid_periods or self.unconfirmed_tenants
        return self.ended_at is not None and self.cancelled_at is None and not (skipped or self.stuck)

    @property
    def is_whole(self) -> bool:
        """Whether the sweep finished and left only rows under a legal hold or a lengthened retention period."""
        return self.is_complete and not (self.blocked or self.unreadable or self.held_without_hold)

    @property
    def has_final_counts(self) -> bool:
        """Whether ``held`` covers the whole sweep. If not, :meth:`with_counts` completes it."""
        is_interrupted = self.cancelled_at is not None or self.awaits_confirmation or self.stopped or self.disabled
        return self.ended_at is not None and not is_interrupted

    @property
    def restored(self) -> int:
        """The ``deleted`` rows that have been restored since."""
        return 0 if self.archive is None else self.archive.restored

    def with_counts(self, tenants: Sequence[TenantView]) -> SweepView:
        """Return this view with the tenants' totals, which also cover unfinished partitions."""
        held, deleted = sum(tenant.held for tenant in tenants), sum(tenant.deleted for tenant in tenants)
        return replace(self, held=held, deleted=deleted)

    @property
    def open(self) -> int:
        """The number of unfinished partitions."""
        return self.partitions - self.done

    def describe_remainder(self) -> dict[str, str]:
        """Describe the waiting rows, the stuck rows and the orphans, under those names, if there are any."""
        orphans = ", ".join(f"{plural(count, 'row')} of {table}" for table, count in self.orphans.items())
        descriptions = {
            "waiting": self.waiting and f"{plural(self.waiting, 'row')}, until archived or younger rows expire",
            "stuck": self.stuck and f"{plural(self.stuck, 'row')}, until the cause is fixed",
            "orphans": orphans and f"{orphans}, added after the deletion of the rows that they refer to",
        }
        return {name: text for name, text in descriptions.items() if text}


@dataclass(frozen=True, slots=True)
class TenantView(Record):
    """The result of a sweep for one tenant."""

    tenant: str
    state: str
    """``done``; ``blocked`` if rows of other tables or an invalid period prevented deletions; ``empty``, ``gone``,
    ``held``, ``narrowed``, ``disabled`` or ``cancelled`` if there was nothing to do; ``waiting``, ``running`` or
    ``dead`` if unfinished; or ``unconfirmed`` if the whole sweep awaits confirmation.
    """
    eligible: int
    deleted: int
    held: int
    narrowed: int
    remaining: int
    """Expired rows that are neither deleted nor held."""
    problem: str | None
    """The last attempt's error, or the reason why rows are blocked."""
    delivery: str
    """The delivery that determines ``state``."""
    failed: int = 0
    """Remaining rows in dead-lettered partitions, which are not retried automatically."""
    policy_version: str | None = None
    """The policy version that the last batch used."""
    hold_version: int | None = None
    """The number of changes to the tenant's holds, as seen by the last batch."""
    took_us: int | None = None
    """The total duration of the batches, excluding pauses between them."""
    blocked: int = 0
    """Remaining rows that another row refers to, or that have an unexpired child."""
    waiting: int = 0
    """The ``blocked`` rows that an archive or a younger row will release in time."""
    stuck: int = 0
    """Rows that stay until an operator acts: other blocked rows, and those without a tenant or without an open hold."""

    @property
    def is_only_waiting(self) -> bool:
        """Whether the state is ``blocked`` only because of rows that time will release."""
        return self.state == "blocked" and self.waiting > 0 and not self.stuck


@dataclass(frozen=True, slots=True)
class ReceiptVerification(Record):
    """The result of verifying a sweep's receipts."""

    sweep: str
    receipts: int
    deleted: int
    digest: str
    """A digest of all receipts. Store it elsewhere to detect later changes."""
    problems: tuple[str, ...]


def load_sweep(db: Connection, sweep: str) -> Any:
    """Return a sweep's row. Raises :class:`NotFound`."""
    row = db.execute(sa.select(SWEEP).where(SWEEP.c.sweep == sweep)).one_or_none()
    if row is None:
        raise NotFound(f"there is no sweep {sweep!r}", param="sweep", hint="see: redrive sweep list")
    return row


def unfinished_partitions(sweep: str) -> sa.Select[Any]:
    """Select the delivery, tenant and problem of a sweep's unfinished partitions, starting with those with errors."""
    columns = PARTITION.c
    query = sa.select(*columns["delivery", "tenant", "problem"]).where(columns.sweep == sweep, columns.result.is_(None))
    return query.order_by(columns.problem.is_(None), columns.number)


def awaits_confirmation(row: Any) -> bool:
    """Return whether a sweep awaits confirmation, for example because it exceeds ``max_share``.

    This is stored as a cancellation without an actor.
    """
    return row.cancelled_at is not None and row.cancelled_by is None


def tenants_await_confirmation(db: Connection, row: Any) -> bool:
    """Return whether a sweep has left out tenants that can still be confirmed. A later sweep supersedes it."""
    if row.cancelled_at is not None or not SweepOmissions.from_subject(row.subject).tenants:
        return False
    return not db.scalar(sa.select(sa.exists().where(SWEEP.c.policy == row.policy, SWEEP.c.due_at > row.due_at)))


def describe_later_confirmation(db: Connection, row: Any) -> str | None:
    """Return how to confirm the policy's latest sweep, if it is later than this one and awaits confirmation."""
    later = sa.select(SWEEP).where(SWEEP.c.policy == row.policy, SWEEP.c.due_at > row.due_at)
    latest = db.execute(later.order_by(SWEEP.c.due_at.desc()).limit(1)).first()
    if latest is None or not (awaits_confirmation(latest) or tenants_await_confirmation(db, latest)):
        return None
    reason = latest.cancelled_why or SweepOmissions.from_subject(latest.subject).reason
    command = f"redrive sweep confirm {latest.sweep} --reason TEXT"
    return f"a later sweep awaits confirmation: {reason}; to proceed, run: {command}"


def build_sweep_view(db: Connection, row: Any) -> SweepView:
    """Summarise a sweep's current state from its database row and the totals of its partitions.

    ``admitted_at`` is set once all partitions have been created. ``narrowed`` counts rows kept because the retention
    period was lengthened.
    """
    partition_columns = PARTITION.c
    stored_counts = partition_columns["deleted", "children", "held", "narrowed"]
    columns = (*stored_counts, BLOCKED, HELD_WITHOUT_HOLD, WAITING, WITHOUT_TENANT)
    sums: list[sa.ColumnElement[Any]] = [sa.func.coalesce(sa.func.sum(column), 0) for column in columns]
    sums.append(sa.func.count(partition_columns.tenant.distinct()).filter(_HAS_INVALID_PERIOD))
    sums.append(sa.func.count().filter(_IS_STOPPED))
    sums.append(sa.func.count(_ORPHANS))
    disabled_count = sa.func.count().filter(partition_columns.result == PartitionResult.DISABLED)
    counts = sa.select(
        sa.func.max(partition_columns.ended_at), sa.func.count(partition_columns.result), disabled_count, *sums
    )
    last_ended_at, done_count, disabled, *totals = db.execute(counts.where(partition_columns.sweep == row.sweep)).one()
    deleted, children, held, narrowed, blocked, held_without_hold, waiting, without_tenant = map(int, totals[:-3])
    invalid_periods, stopped, has_orphans = totals[-3:]
    ended_at = last_ended_at if row.admitted_at is not None and done_count == row.partitions else None
    ended_at = ended_at or (row.admitted_at if not row.partitions else None)
    duration_us = None if ended_at is None else max(0, ended_at - row.began_at)
    start = (row.sweep, row.policy, row.policy_version, row.due_at, row.cutoff_at, row.began_at, row.admitted_at)
    cancellation = (row.cancelled_at, row.cancelled_by, row.cancelled_why)
    row_counts = (deleted, children, held, narrowed)
    omissions = SweepOmissions.from_subject(row.subject)
    summary = SweepView(
        *start,
        ended_at,
        *cancellation,
        row.partitions,
        done_count,
        *row_counts,
        duration_us,
        disabled,
        blocked,
        invalid_periods=invalid_periods,
        stopped=stopped,
        unconfirmed_tenants=omissions.tenants,
        unreadable=omissions.unreadable,
        held_without_hold=held_without_hold,
        waiting=waiting,
        stuck=blocked - waiting + without_tenant + held_without_hold + omissions.unreadable,
        stuck_by=_sum_by_table(db, row.sweep, _STUCK_BY) if blocked > waiting else {},
        without_tenant=without_tenant,
        orphans=_sum_by_table(db, row.sweep, _ORPHANS) if has_orphans else {},
    )
    if awaits_confirmation(row):
        return replace(
            summary, cancelled_at=None, cancelled_why=None, awaits_confirmation=True, problem=row.cancelled_why
        )
    if tenants_await_confirmation(db, row):
        return replace(summary, awaits_confirmation=True, problem=f"{omissions.reason}; other tenants do not wait")
    return replace(summary, problem=_describe_problem(db, summary))


def _sum_by_table(db: Connection, sweep: str, counts: sa.ColumnElement[str]) -> dict[str, int]:
    """Add up the partitions' ``counts``, which are JSON objects with a number for each table."""
    query = sa.select(counts, sa.func.count()).where(PARTITION.c.sweep == sweep, counts.is_not(None))
    totals = Counter[str]()
    for text, partitions in db.execute(query.group_by(sa.literal_column("1"))):
        totals.update({table: count * partitions for table, count in json.loads(text).items()})
    return dict(sorted(totals.items()))


def describe_failing_partition(db: Connection, sweep: str) -> str | None:
    """Describe the first unfinished partition whose attempts fail until an operator fixes the cause."""
    first = db.execute(unfinished_partitions(sweep).where(FAILING).limit(1)).first()
    return None if first is None else f"{first.tenant}: {first.problem}"


def _describe_problem(db: Connection, sweep: SweepView) -> str | None:
    if sweep.cancelled_at is not None:
        return f"cancelled by {sweep.cancelled_by}: {sweep.cancelled_why}"
    if sweep.disabled:
        return "the policy was disabled or changed before all partitions had finished"
    if sweep.open and (failure := describe_failing_partition(db, sweep.id)):
        return failure
    problems = []
    if count := sweep.blocked - sweep.waiting:
        subject = f"{count:,} expired {'row is' if count == 1 else 'rows are'}"
        problems.append(f"{subject} blocked by {', '.join(sweep.stuck_by)}")
        problems += [TIMEOUT_HINT] if TIMEOUT in sweep.stuck_by else []
    if sweep.without_tenant:
        problems.append(f"expired rows without a tenant: {sweep.without_tenant:,}; {NO_TENANT_HINT}")
    if sweep.stopped:
        cause = db.scalar(sa.select(sa.func.max(PARTITION.c.problem)).where(PARTITION.c.sweep == sweep.id, _IS_STOPPED))
        problems.append(f"{sweep.stopped:,} of {sweep.partitions:,} partitions did not finish: {cause or 'cancelled'}")
    if sweep.unreadable:
        problems.append(f"rows whose age cannot be read: {sweep.unreadable:,}; convert them to the other rows' format")
    if sweep.held_without_hold:
        problems.append(
            f"expired rows held without an open hold: {sweep.held_without_hold:,}; correct the holds or related "
            "rows that belong to another tenant, or delete the released holds whose foreign key refers to them"
        )
    if sweep.invalid_periods:
        tenants = sa.select(PARTITION.c.tenant).where(PARTITION.c.sweep == sweep.id, _HAS_INVALID_PERIOD)
        problems.append(describe_invalid_periods(sorted(db.scalars(tenants.distinct()))))
    return "; ".join(problems) or None


def last_complete(db: Connection, policy: str) -> int | None:
    """Return the time at which a policy's latest complete sweep ended."""
    row = latest_complete(db, policy)
    return None if row is None else build_sweep_view(db, row).ended_at


def latest_complete(db: Connection, policy: str, since_at: int = 0) -> Any:
    """Return the row of a policy's latest complete sweep that was due at or after ``since_at``, or None."""
    columns = PARTITION.c
    has_rows_left = sa.or_(
        columns.result.is_(None),
        columns.result == PartitionResult.DISABLED,
        BLOCKED > WAITING,
        WITHOUT_TENANT > 0,
        HELD_WITHOUT_HOLD > 0,
        _HAS_INVALID_PERIOD,
        _IS_STOPPED,
    )
    query = sa.select(SWEEP).where(
        SWEEP.c.policy == policy,
        SWEEP.c.due_at >= since_at,
        ~SWEEP.c.subject.contains(OMITS),
        SWEEP.c.admitted_at.is_not(None),
        SWEEP.c.cancelled_at.is_(None),
        ~sa.exists().where(columns.sweep == SWEEP.c.sweep, has_rows_left),
    )
    return db.execute(query.order_by(SWEEP.c.due_at.desc()).limit(1)).first()


def describe_failed_partition(db: Connection, sweep: str, standing: Standing) -> str | None:
    """Describe an unfinished partition that will not be retried. Examines a few, starting with those with errors."""
    for partition in db.execute(unfinished_partitions(sweep).limit(_MAX_EXAMINED)).all():
        if (state := standing(partition.delivery)) in ("dead", "cancelled"):
            return f"{partition.tenant}: {partition.problem or f'delivery {partition.delivery} is {state}'}"
    return None


def count_receipts(db: Connection, sweep: str) -> int:
    """Count a sweep's receipts, one per batch."""
    query = sa.select(sa.func.coalesce(sa.func.sum(PARTITION.c.batches), 0)).where(PARTITION.c.sweep == sweep)
    return int(db.execute(query).scalar_one())


def tenant_results(
    db: Connection,
    policy: RetentionPolicy | None,
    rows: Rows | None,
    sweep: str,
    standing: Standing,
    after: str | None = None,
) -> Iterator[TenantView]:
    """Yield a sweep's result for each tenant, in partition order, optionally starting ``after`` a tenant.

    A tenant's counts are summed over its partitions, and its state is their worst. ``standing`` looks up the state of a
    partition's job. ``narrowed`` counts rows kept because the retention period was lengthened.
    """
    row, last_number = load_sweep(db, sweep), 0
    # A changed policy would count different rows.
    countable_rows = rows if policy is not None and policy.may_do(row.subject) else None
    if after is not None:
        last_number_query = sa.select(sa.func.max(PARTITION.c.number)).where(
            PARTITION.c.sweep == sweep, PARTITION.c.tenant == after
        )
        last_number = db.scalar(last_number_query)
        if last_number is None:
            raise NotFound(
                f"{sweep} has no tenant of that name", param="after", hint="omit after to start from the first page"
            )
    for tenant, partitions in groupby(_iter_partitions(db, sweep, last_number), attrgetter("tenant")):
        statuses = [
            _partition_status(db, countable_rows, row.cutoff_at, partition, standing) for partition in partitions
        ]
        worst = min(
            statuses,
            key=lambda status: _STATES_WORST_FIRST.index(status.state) if status.state in _STATES_WORST_FIRST else 0,
        )
        deleted = sum(status.part.deleted for status in statuses)
        narrowed = sum(status.part.narrowed for status in statuses)
        held, remaining = sum(status.held for status in statuses), sum(status.left for status in statuses)
        failed = sum(status.left for status in statuses if status.state == "dead")
        blocked = sum(status.blocked for status in statuses)
        counts = (deleted + held + narrowed + remaining, deleted, held, narrowed, remaining)
        newest = max(
            (status.part for status in statuses), key=lambda partition: partition.ended_at or partition.began_at or 0
        )
        took_us = sum(status.part.took_us or 0 for status in statuses) or None
        state, problem = worst.state, worst.part.problem
        if worst.part.bounds.get("cutoff_at") == INVALID_CUTOFF and worst.part.result not in _UNFINISHED:
            state, problem = "blocked", INVALID_PERIOD
        if countable_rows is None and any(status.part.result in _UNFINISHED for status in statuses):
            problem = problem or "remaining rows are not counted because the policy has changed"
        delivery = "" if "without_tenant" in worst.part.bounds else worst.part.delivery
        kept = blocked, sum(status.waiting for status in statuses), sum(status.stuck for status in statuses)
        versions = newest.policy_version, newest.hold_version
        yield TenantView(tenant, state, *counts, problem, delivery, failed, *versions, took_us, *kept)


class _PartitionStatus(NamedTuple):
    """A partition's state, with its held and remaining rows."""

    state: str
    part: Any
    held: int
    left: int
    blocked: int
    waiting: int
    stuck: int


def _partition_status(
    db: Connection, rows: Rows | None, cutoff_at: int, partition: Any, delivery_state: Standing
) -> _PartitionStatus:
    """Return a partition's recorded counts, or count its rows now if it is unfinished."""
    state = partition.result or delivery_state(partition.delivery)
    if partition.result not in _UNFINISHED or rows is None:
        blocked, waiting, without_tenant, unprotected = (
            partition.bounds.get(name, 0) for name in ("blocked", "waiting", "without_tenant", "held_without_hold")
        )
        state, left = "blocked" if blocked else state, blocked + without_tenant
        return _PartitionStatus(state, partition, partition.held, left, blocked, waiting, left - waiting + unprotected)
    scope = Scope.for_partition(partition.bounds, cutoff_at)
    counts = rows.count(db, scope)
    stuck, left = sum(count_stuck(db, rows, [scope], counts).values()), counts.free + counts.blocked
    return _PartitionStatus(state, partition, counts.held, left, counts.blocked, counts.blocked - stuck, stuck)


def verify_receipts(db: Connection, sweep: str) -> ReceiptVerification:
    """Recompute each partition's receipt chain and totals."""
    partition_count = load_sweep(db, sweep).partitions
    receipts, deleted, problems, sweep_digest = 0, 0, list[str](), hashlib.sha256(sweep.encode())
    expected_number = 1
    for partition in _iter_partitions(db, sweep):
        problems += _gap_problems(expected_number, partition.number)
        expected_number = partition.number + 1
        partition_receipts = db.execute(
            sa.select(RECEIPT)
            .where(RECEIPT.c.sweep == sweep, RECEIPT.c.partition == partition.number)
            .order_by(RECEIPT.c.number)
        ).all()
        problems += [
            f"partition {partition.number} ({partition.tenant}): {problem}"
            for problem in _chain_problems(partition, partition_receipts)
        ]
        receipts += len(partition_receipts)
        deleted += sum(receipt.deleted for receipt in partition_receipts)
        sweep_digest.update(partition.digest.encode())
    problems += [*_gap_problems(expected_number, partition_count + 1), *_orphan_problems(db, sweep)]
    return ReceiptVerification(sweep, receipts, deleted, sweep_digest.hexdigest(), tuple(problems))


def _gap_problems(expected: int, actual: int) -> Iterable[str]:
    """Report a gap in the partition numbers."""
    if actual == expected + 1:
        yield f"partition {expected} is missing"
    elif actual > expected:
        yield f"partitions {expected} to {actual - 1} are missing"


def _orphan_problems(db: Connection, sweep: str) -> Iterable[str]:
    """Report receipts whose partition is missing."""
    same_partition = PARTITION.c.sweep == RECEIPT.c.sweep, PARTITION.c.number == RECEIPT.c.partition
    sums = sa.select(sa.func.count(), sa.func.coalesce(sa.func.sum(RECEIPT.c.deleted), 0))
    count, deleted = db.execute(sums.where(RECEIPT.c.sweep == sweep, ~sa.exists().where(*same_partition))).one()
    if count:
        yield f"receipts of missing partitions: {count:,}, for {deleted:,} deleted rows"


def _chain_problems(partition: Any, receipts: Sequence[Any]) -> Iterable[str]:
    """Recompute the hash chain of a partition's receipts, one per batch, and yield the first discrepancy."""
    digest = ""
    for number, receipt in enumerate(receipts, 1):
        receipt_fields = {name: value for name, value in receipt._mapping.items() if name != "digest"}
        digest = chain_digest(digest, receipt_fields)
        if receipt.number != number:
            yield f"receipt {number} is missing"
            return
        if receipt.digest != digest:
            yield f"receipt {number} was changed"
            return
    if partition.digest != digest:
        yield f"receipts after number {len(receipts)} are missing"
    elif partition.deleted != sum(receipt.deleted for receipt in receipts):
        yield "its count of deleted rows differs from the total of its receipts"


def _iter_partitions(db: Connection, sweep: str, last_number: int = 0) -> Iterator[Any]:
    """Yield the partitions after number ``last_number``, using constant memory."""
    while True:
        query = sa.select(PARTITION).where(PARTITION.c.sweep == sweep, PARTITION.c.number > last_number)
        page = db.execute(query.order_by(PARTITION.c.number).limit(PAGE_SIZE)).all()
        if not page:
            return
        yield from page
        last_number = page[-1].number
