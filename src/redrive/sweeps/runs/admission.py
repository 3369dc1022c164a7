"""Admission: divide a sweep into partitions, and enqueue one delivery for each.

A partition is first listed in the swept database and then enqueued on the ledger. Both steps are idempotent, so a sweep
has one set of partitions even if several processes admit it or one of them crashes.
"""

import secrets
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import islice
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.domain import identity
from redrive.domain.handlers import CLEANUP
from redrive.domain.limits import FOREVER
from redrive.domain.schedule import format_due_time
from redrive.domain.units import MINUTE
from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.times import format_span
from redrive.sweeps.database.guard import admit_alone
from redrive.sweeps.database.tables import PARTITION, SWEEP, add_partitions, own_time
from redrive.sweeps.deletion.batch import PartitionResult
from redrive.sweeps.policies.omissions import SweepOmissions
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import NO_TENANT, Place, Scope, Value, ledger_tenant
from redrive.sweeps.runs.confirmation import supersede_earlier
from redrive.sweeps.runs.history import check_within_history
from redrive.sweeps.runs.positions import erase_earlier
from redrive.sweeps.selection.custom_partitions import CUSTOM_PARTITIONED, partitions
from redrive.sweeps.selection.rows import Rows
from redrive.sweeps.selection.target import LONG_LOCK_TIMEOUT_MS, LONG_TIMEOUT_MS, SweptDatabase, adjust_batch_size

HANDLER: Final = CLEANUP
FIRST_CHUNK_SIZE: Final = 50
"""Tenants examined in the first transaction. Later transactions adapt to the measured time."""
TARGET_LISTING_S: Final = 0.25
"""Target duration of a listing transaction, which blocks other writers on SQLite."""
CHUNK_SIZE: Final = 1000
"""Maximum tenants examined, and partitions enqueued, per transaction."""
MAX_BOUNDARIES: Final = 100
"""Maximum partitions of one tenant listed per transaction. Each requires a scan of its rows."""
MAX_CLOCK_SKEW: Final = 5 * MINUTE
"""Tolerated clock skew between the ledger and the swept database."""


@dataclass(frozen=True)
class SweepPartition:
    """A partition to enqueue."""

    policy: str
    sweep: str
    number: int
    round: int
    tenant: str
    name: str | None = None
    """The key that the policy's ``divide`` function gave it."""

    @cached_property
    def key(self) -> str:
        """The idempotency key of the partition's job. ``round`` increases on each resume, which needs a new job."""
        return f"{self.sweep}/{self.name or self.number}" + (f"/{self.round}" if self.round else "")

    @cached_property
    def label(self) -> str:
        """The tenant name for the partition's job."""
        return ledger_tenant(self.tenant)

    @cached_property
    def id(self) -> bytes:
        """The delivery's ID."""
        return identity.delivery_id(HANDLER, self.label, self.key)

    @property
    def delivery(self) -> str:
        """The delivery's ID as text."""
        return identity.to_text("dlv", self.id)


Queue = Callable[[Sequence[SweepPartition]], object]
"""Enqueues partitions idempotently."""


def sweep_id(policy: str, due_at: int) -> str:
    """Return a sweep's ID, such as ``notes:2026-08-21T02:00Z``."""
    return f"{policy}:{format_due_time(due_at)}"


def admit_sweep(
    target: SweptDatabase,
    policy: RetentionPolicy,
    due_at: int,
    now: Callable[[], int],
    queue: Queue,
    stop: str | None = None,
    omissions: SweepOmissions | None = None,
) -> str:
    """Start a sweep by splitting its expired rows into partitions and enqueuing a job for each. Return the sweep's ID.

    Continues where an interrupted call stopped. Blocks, and uses constant memory. If ``stop`` gives a reason, a new
    sweep is only recorded, and waits for confirmation. A new sweep is stored with its ``omissions``.
    """
    sweep, rows = sweep_id(policy.name, due_at), target.rows(policy)
    without_tenant = 0
    if rows.graph.may_lack_tenant and policy.without_tenant is None:
        with target.read_transaction() as db:
            without_tenant = rows.count_without_tenant(db, due_at - policy.keep_us)
    queued_count, pending, tenant_limit = 0, list[SweepPartition](), FIRST_CHUNK_SIZE
    with target.write_transaction(
        lock_ms=LONG_LOCK_TIMEOUT_MS, statement_ms=LONG_TIMEOUT_MS, idle_ms=LONG_TIMEOUT_MS
    ) as db:
        admit_alone(db, sweep)
        _record_sweep(db, rows, sweep, policy, due_at, now(), stop, omissions or SweepOmissions())
    while True:
        with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS, statement_ms=LONG_TIMEOUT_MS) as db:
            admit_alone(db, sweep)
            started_s = time.monotonic()
            if pending:  # another process may have advanced the counter, or a resume may have reset it
                update_queued = sa.update(SWEEP).where(SWEEP.c.sweep == sweep, SWEEP.c.queued == queued_count)
                db.execute(update_queued.values(queued=pending[-1].number))
            row = db.execute(sa.select(SWEEP).where(SWEEP.c.sweep == sweep)).one()
            if row.admitted_at is not None or row.cancelled_at is not None:
                break
            queued_count, pending = row.queued, _unqueued_partitions(db, row)
            pending = pending or _store_next_partitions(db, rows, row, now(), tenant_limit, without_tenant)
        tenant_limit = adjust_batch_size(tenant_limit, time.monotonic() - started_s, TARGET_LISTING_S, 1, CHUNK_SIZE)
        if pending:
            queue(pending)
    erase_earlier(target, policy.name, due_at)
    return sweep


def _record_sweep(
    db: Connection,
    rows: Rows,
    sweep: str,
    policy: RetentionPolicy,
    due_at: int,
    now: int,
    stop: str | None,
    omissions: SweepOmissions,
) -> None:
    """Record a new sweep with its table, holds, action and cutoff time, so that it cannot cover more rows later.

    Does nothing if the sweep is already recorded.
    """
    if db.execute(sa.select(SWEEP.c.sweep).where(SWEEP.c.sweep == sweep)).first() is not None:
        return
    check_within_history(db, policy, due_at)
    ahead_us = due_at - own_time(db)
    if ahead_us > MAX_CLOCK_SKEW:
        raise ConfigError(
            f"{sweep} is for a time that is {format_span(ahead_us)} ahead of the swept database's clock",
            param="at",
            hint="synchronize the clocks; if a SQLite ledger's time has run ahead, "
            "stop workers and run: redrive ledger verify --repair-clock",
        )
    cutoff_at = due_at - policy.keep_us
    sweep_values = {
        "sweep": sweep,
        "policy": policy.name,
        "policy_version": policy.version,
        "subject": omissions.to_subject(rows.graph.subject),
        "due_at": due_at,
        "admitted_cutoff_at": cutoff_at,
        "cutoff_at": cutoff_at,
        "secret": secrets.token_hex(16),
        "cancelled_at": None if stop is None else now,
        "cancelled_why": stop,
    }
    db.execute(sa.insert(SWEEP).values(**sweep_values, began_at=now, partitions=0, queued=0))
    supersede_earlier(db, policy.name, sweep, due_at, now)
    if policy.divide is not None:
        count = _store_custom_partitions(db, policy.name, sweep, partitions(db, rows, policy.divide, cutoff_at))
        db.execute(sa.update(SWEEP).where(SWEEP.c.sweep == sweep).values(listed=CUSTOM_PARTITIONED, partitions=count))


def _store_custom_partitions(db: Connection, policy: str, sweep: str, all_bounds: Iterable[dict[str, Any]]) -> int:
    """Store the sweep partitions that the policy's custom ``divide`` function yields, and return how many there are.

    This runs in the transaction that begins the sweep, so the function is called once and an error leaves no trace.
    """
    count, numbered = 0, enumerate(all_bounds, 1)
    while chunk := list(islice(numbered, CHUNK_SIZE)):
        entries = [
            (SweepPartition(policy, sweep, number, 0, str(bounds["tenant"]), bounds["key"]), bounds)
            for number, bounds in chunk
        ]
        in_chunk = PARTITION.c.delivery.in_([partition.delivery for partition, _ in entries])
        stored_ids = set(db.scalars(sa.select(PARTITION.c.delivery).where(in_chunk)))
        for partition, _ in entries:
            if partition.delivery in stored_ids:
                hint = "give each of a tenant's partitions a different key"
                raise InvalidInput(
                    f"divide yielded {partition.name} of {partition.tenant} twice", param="divide", hint=hint
                )
            stored_ids.add(partition.delivery)
        add_partitions(db, [_partition_row(*entry) for entry in entries])
        count += len(entries)
    _renumber_partitions(db, sweep)
    _check_no_overlap(db, sweep)
    return count


def _check_no_overlap(db: Connection, sweep: str) -> None:
    """Raise :class:`InvalidInput` if a row is in two partitions: it would be counted twice."""
    columns, bounds = PARTITION.c, PARTITION.c.bounds
    since, until = (
        sa.func.coalesce(sa.cast(bounds[name].as_string(), sa.BigInteger), default)
        for name, default in (("since_at", 0), ("until_at", FOREVER))
    )
    # Large partitions were split further. Compare only their first parts, which have no starting position.
    first_parts = columns.sweep == sweep, bounds["after"].as_string().is_(None)
    previous_until = sa.func.max(until).over(
        partition_by=columns.tenant, order_by=(since, columns.number), rows=(None, -1)
    )
    range_query = sa.select(
        columns.tenant, bounds["key"].as_string().label("key"), since.label("since"), previous_until.label("before")
    )
    ranges = range_query.where(*first_parts).subquery()
    overlap = db.execute(sa.select(ranges).where(ranges.c.since < ranges.c.before).limit(1)).first()
    if overlap is not None:
        hint = "the since and until ranges of a tenant's partitions must not overlap"
        raise InvalidInput(
            f"divide yielded {overlap.key} of {overlap.tenant}, which overlaps another partition",
            param="divide",
            hint=hint,
        )


def _renumber_partitions(db: Connection, sweep: str) -> None:
    """Number each tenant's partitions consecutively, as reports expect."""
    columns = PARTITION.c
    first_number = sa.func.min(columns.number).over(partition_by=columns.tenant).label("first")
    stored = sa.select(columns.delivery, columns.number, first_number).where(columns.sweep == sweep).subquery()
    new_number = sa.func.row_number().over(order_by=(stored.c.first, stored.c.number)).label("place")
    renumbered = sa.select(stored.c.delivery, stored.c.number, new_number).subquery()
    renumber = sa.update(PARTITION).where(
        columns.delivery == renumbered.c.delivery, renumbered.c.number != renumbered.c.place
    )
    db.execute(renumber.values(number=-renumbered.c.place))  # numbers are unique at every moment
    db.execute(sa.update(PARTITION).where(columns.sweep == sweep, columns.number < 0).values(number=-columns.number))


def _unqueued_partitions(db: Connection, sweep: Any) -> list[SweepPartition]:
    """Return the sweep's next stored partitions whose jobs may not have been enqueued yet."""
    if sweep.partitions == sweep.queued:
        return []
    columns = PARTITION.c
    query = sa.select(columns.number, columns.round, columns.tenant, columns.bounds).where(
        columns.sweep == sweep.sweep, columns.number > sweep.queued, columns.result.is_(None)
    )
    return [
        SweepPartition(sweep.policy, sweep.sweep, number, round_, tenant, bounds.get("key"))
        for number, round_, tenant, bounds in db.execute(query.order_by(columns.number).limit(CHUNK_SIZE))
    ]


def _store_next_partitions(
    db: Connection, rows: Rows, sweep: Any, now: int, tenant_limit: int, without_tenant: int
) -> list[SweepPartition]:
    """Store and return the partitions of up to ``tenant_limit`` more tenants, and record when none remain."""
    update_sweep = sa.update(SWEEP).where(SWEEP.c.sweep == sweep.sweep)
    scopes, cursor = list[Scope](), None
    if sweep.listed != CUSTOM_PARTITIONED:
        scopes, cursor = _next_scopes(db, rows, sweep.cutoff_at, tenant_limit, *(sweep.listed or (None, None)))
    if cursor is None:
        if without_tenant:
            _report_rows_without_tenant(db, sweep, without_tenant, now)
        db.execute(update_sweep.values(admitted_at=now))
        return []
    numbered = enumerate(scopes, sweep.partitions + 1)
    entries = [
        (
            SweepPartition(sweep.policy, sweep.sweep, number, 0, str(scope.tenant)),
            {"tenant": scope.tenant, "after": scope.after, "upto": scope.upto}
            | rows.period_bounds(db, scope.tenant, sweep.cutoff_at),
        )
        for number, scope in numbered
    ]
    if entries:
        add_partitions(db, [_partition_row(*entry) for entry in entries])
    db.execute(update_sweep.values(listed=cursor, partitions=sweep.partitions + len(scopes)))
    return [partition for partition, _ in entries]


def _report_rows_without_tenant(db: Connection, sweep: Any, count: int, now: int) -> None:
    """Store the count as a finished partition without a job."""
    if db.scalar(sa.select(sa.exists().where(PARTITION.c.sweep == sweep.sweep, PARTITION.c.tenant == NO_TENANT))):
        return  # the sweep was resumed
    partition = SweepPartition(sweep.policy, sweep.sweep, sweep.partitions + 1, 0, NO_TENANT)
    row = _partition_row(partition, {"tenant": NO_TENANT, "after": None, "upto": None, "without_tenant": count})
    ending = {"result": PartitionResult.BLOCKED, "problem": f"{count:,} without a tenant", "ended_at": now}
    db.execute(sa.insert(PARTITION).values(**row, **ending))
    db.execute(sa.update(SWEEP).where(SWEEP.c.sweep == sweep.sweep).values(partitions=partition.number))


def _next_scopes(
    db: Connection, rows: Rows, cutoff_at: int, tenant_limit: int, tenant: Value | None, position: Place | None
) -> tuple[list[Scope], tuple[Value, Place | None] | None]:
    """Return the row ranges of a sweep's next partitions, and a cursor to continue from (None at the end).

    The cursor is a ``tenant`` and, if only some of its rows are covered so far, the ``position`` of the last such row.
    """
    if tenant is not None and position is not None:
        return _split_tenant(db, rows, Scope(tenant, cutoff_at, position))
    if rows.is_without_tenant(tenant):  # those rows come last
        return [], None
    scopes: list[Scope] = []
    tenants = db.execute(*rows.tenants(tenant, cutoff_at, tenant_limit, for_sweep=True)).all()
    for name, has_old_rows, needs_split in tenants:
        if needs_split:
            pieces, cursor = _split_tenant(db, rows, Scope(name, cutoff_at))
            return scopes + pieces, cursor
        if has_old_rows:
            scopes.append(Scope(name, cutoff_at))
    if not tenants and (last_scopes := rows.scopes_without_tenant(db, cutoff_at)):
        return _split_tenant(db, rows, last_scopes[0])
    return scopes, (tenants[-1][0], None) if tenants else None


def _split_tenant(db: Connection, rows: Rows, remaining: Scope) -> tuple[list[Scope], tuple[Value, Place | None]]:
    """Split a tenant's remaining rows into partitions, up to count and time limits. Return them and a resume cursor."""
    pieces, deadline = list[Scope](), time.monotonic() + TARGET_LISTING_S
    for piece in islice(rows.split_scope(db, remaining), MAX_BOUNDARIES):
        pieces.append(piece)
        if time.monotonic() > deadline:
            break
    return pieces, (remaining.tenant, pieces[-1].upto)


def _partition_row(partition: SweepPartition, bounds: dict[str, Any]) -> dict[str, Any]:
    """Build the database row of a new partition, with its fencing token and all progress counters at zero."""
    counts = dict.fromkeys(("round", "fence", "batches", "deleted", "children", "held", "narrowed"), 0)
    names = {name: getattr(partition, name) for name in ("delivery", "sweep", "number", "tenant")}
    return {**names, "bounds": bounds, "digest": "", **counts}
