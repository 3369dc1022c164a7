"""The ledger summary for ``redrive status``. Indexes and capped counts keep it cheap at any size."""

import time
from collections import Counter
from dataclasses import dataclass, field
from typing import Any, Final

from redrive.domain.delivery import Disposition, HoldReason, ReasonCode
from redrive.domain.envelope import CURRENT_VERSION
from redrive.domain.handlers import ALERT, executor_of
from redrive.domain.metrics import DUPLICATE_PREFIX
from redrive.ledger.limits import limit_scopes, pauses
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.records import NONE, Count, DisabledDestination, PauseView, Record, UnclaimedWork, WorkerView
from redrive.ledger.statements import ALL_ROWS, prefer_index_scans, sql
from redrive.ledger.stats.cached_reads import with_cached_reads
from redrive.ledger.stats.load import Load, overloads
from redrive.ledger.tables import pools, stuck
from redrive.ledger.tables.workers import live_workers
from redrive.ledger.tx import Tx, int_array
lazy from redrive.ledger.sqlite.connect import wal_defect

COUNT_CAP: Final = 100_000
"""Cap on the counts of finished deliveries and of each group of waiting deliveries."""
LIVE_CAP: Final = 1_000_000
"""Cap on the count of unfinished deliveries. It is an index-only scan of about 50 million entries a second."""
MAX_DISABLED: Final = 100
_MAX_BLOCKED: Final = 20


@dataclass(frozen=True, slots=True)
class StatusView(Record):
    """A summary of the ledger. Cheap at any size, because counts are capped or use indexes of unfinished work."""

    environment: str
    schema_version: int
    created_at: int
    now_at: int
    """Current time by the ledger's clock, in microseconds UTC."""
    skew_us: int
    """How far ledger time is ahead of this host's clock."""
    accepted: Count
    """Number of deliveries ever accepted, including those that retention or an erasure has deleted."""
    dispositions: dict[str, Count]
    due: Count
    """Number of waiting deliveries that are due and not held."""
    oldest_due_us: int | None
    """Microseconds since the oldest due delivery became due, or None if nothing is due."""
    oldest_lease_us: int | None
    expired_leases: int
    """Number of expired leases that have not been reclaimed yet."""
    held: Count
    disabled: tuple[DisabledDestination, ...]
    """The first 100 disabled destinations by name, including those without waiting deliveries."""
    pauses: tuple[PauseView, ...]
    """Active pauses, oldest first."""
    dead_letters_open: Count
    workers: tuple[WorkerView, ...]
    unclaimed: tuple[UnclaimedWork, ...]
    rejections: dict[str, int]
    """Rejected enqueues by error code. ``over_ceiling`` counts deliveries accepted above a queue depth limit."""
    duplicates: Count
    conflicts: Count
    receiver_duplicates: int
    """Number of attempts that the receiver reported as duplicates."""
    wal_defect: str | None
    overloads: tuple[Load, ...] = ()
    """Sustained overloads."""
    closed: tuple[LimitView, ...] = ()
    """The first 20 limit scopes, by kind and name, that are blocked or whose circuit breaker has tripped."""
    closed_total: int = 0
    """Total number of limit scopes that are blocked or whose circuit breaker has tripped."""
    held_singly: Count = NONE
    """Number of deliveries held by an operator."""
    stuck_handlers: dict[str, int] = field(default_factory=dict)
    """Number of attempts that are still running after their timeout, by handler."""
    held_in_order: Count = NONE
    """Number of deliveries blocked by a lock or sequence. The rest of ``held`` wait for a disabled destination."""

    def as_dict(self) -> dict[str, Any]:
        """Return the status as a JSON-serializable dictionary, with timestamps in ISO 8601."""
        document = Record.as_dict(self)
        document["dispositions"] = {state: count.as_dict() for state, count in self.dispositions.items()}
        return document


def status(tx: Tx, now: int, host_now: int | None = None) -> StatusView:
    """Summarize the ledger's deliveries and workers.

    ``now`` is an estimate of ledger time and ``host_now`` is the host's time (default: now), both in microseconds UTC.
    A count with ``more`` is a lower bound. The cost is a few milliseconds with a small backlog and does not grow with
    the number of finished deliveries.
    """
    tx = with_cached_reads(tx)
    prefer_index_scans(tx, sort=False)
    environment, created_at, stored_now, schema, stored, deleted = tx.rows(sql("status_ledger"), (COUNT_CAP + 1,))[0]
    now = max(now, stored_now) if tx.dialect == "sqlite" else stored_now
    host_time = host_now if host_now is not None else time.time_ns() // 1000
    leases, oldest_lease, expired = tx.rows(sql("leases"), (now,))[0]
    workers = _live_workers(tx, now)
    due, oldest_due, unclaimed = _summarize_waiting(tx, now, workers)
    dispositions, held, held_by_operator, blocked = _count_by_state(tx, leases)
    blocked_scopes = limit_scopes.list_blocked(tx, now)
    duplicates, conflicts, repeat_rows = tx.rows(sql("repeats_total"), (COUNT_CAP + 1,))[0]
    return StatusView(
        environment=environment,
        schema_version=schema,
        created_at=created_at,
        now_at=now,
        skew_us=stored_now - host_time if stored_now > host_time else 0,
        accepted=Count(min(stored, COUNT_CAP) + deleted, stored > COUNT_CAP),
        dispositions=dispositions,
        due=due,
        oldest_due_us=None if oldest_due is None else now - oldest_due,
        oldest_lease_us=None if oldest_lease is None else now - oldest_lease,
        expired_leases=expired,
        held=held,
        held_singly=held_by_operator,
        held_in_order=blocked,
        disabled=tuple(
            DisabledDestination(destination, tenant, name, at, why, code == ReasonCode.CUSTOMER)
            for destination, tenant, name, at, why, code in tx.rows(sql("destinations_disabled"), (MAX_DISABLED,))
        ),
        pauses=pauses.list_active(tx, now),
        dead_letters_open=_capped(tx.rows(sql("count_dead_letters"), (COUNT_CAP + 1,))[0][0]),
        workers=workers,
        unclaimed=unclaimed,
        rejections={code: count for code, count in tx.rows(sql("rejections")) if not code.startswith(DUPLICATE_PREFIX)},
        duplicates=Count(duplicates, repeat_rows > COUNT_CAP),
        conflicts=Count(conflicts, repeat_rows > COUNT_CAP),
        receiver_duplicates=tx.rows(sql("receiver_duplicates_total"))[0][0],
        wal_defect=wal_defect() if tx.dialect == "sqlite" else None,
        overloads=overloads(tx, now, due),
        closed=tuple(blocked_scopes[:_MAX_BLOCKED]),
        closed_total=len(blocked_scopes),
        stuck_handlers=stuck.by_handler(tx, now),
    )


def _capped(count: int) -> Count:
    return Count(min(count, COUNT_CAP), count > COUNT_CAP)


def _live_workers(tx: Tx, now: int) -> tuple[WorkerView, ...]:
    return tuple(
        WorkerView(row.name, row.host, row.pid, row.version, row.routes, row.started_at, row.seen_at)
        for row in live_workers(tx, now)
    )


def _summarize_waiting(
    tx: Tx, now: int, workers: tuple[WorkerView, ...]
) -> tuple[Count, int | None, tuple[UnclaimedWork, ...]]:
    """Return the number of due deliveries, their oldest due time, and the handler versions with work but no worker.

    Held deliveries are excluded.
    """
    served_routes = {route for worker in workers for route in worker.routes} | {(ALERT, CURRENT_VERSION)}
    total, oldest, *_ = tx.rows(sql("due"), (now, COUNT_CAP + 1, ALL_ROWS))[0]
    unserved_pools = pools.unserved_pools(tx, now)
    unserved = {
        route.route_id: (route.handler, route.envelope_version, unserved_pools.get(route.route_id, ""))
        for route in pools.waiting_routes(tx, now)
        if (executor_of(route.handler), route.envelope_version) not in served_routes or route.route_id in unserved_pools
    }
    waiting = Counter[tuple[str, int, str]]()
    if unserved:
        for route_id, count, *_ in tx.rows(sql("handler_waiting"), (int_array(tx, unserved), now, COUNT_CAP + 1)):
            waiting[unserved[route_id]] += count
    unclaimed = (
        UnclaimedWork(handler, version, _capped(count), pool or None)
        for (handler, version, pool), count in sorted(waiting.items())
    )
    return _capped(total), oldest, tuple(unclaimed)


def _count_by_state(tx: Tx, leased: int) -> tuple[dict[str, Count], Count, Count, Count]:
    """Return the counts by state, and the numbers of deliveries held for any reason, by an operator and by their order.

    Unfinished and dead deliveries are counted through indexes. Other states are counted among the newest
    :data:`COUNT_CAP` deliveries, so they are lower bounds on a larger ledger.
    """
    recent_counts: dict[int, int] = {}
    held = held_by_operator = blocked = scanned = 0
    for disposition, hold, count in tx.rows(sql("count_newest"), (COUNT_CAP + 1,)):
        recent_counts[disposition] = recent_counts.get(disposition, 0) + count
        scanned += count
        if hold != HoldReason.NONE and disposition == Disposition.WAITING:
            held += count
            held_by_operator += count if hold == HoldReason.OPERATOR else 0
            blocked += count if hold == HoldReason.BLOCKED else 0
    is_complete = scanned <= COUNT_CAP
    counts = {state.label: Count(recent_counts.get(state, 0), not is_complete) for state in Disposition}
    if is_complete:
        return counts, Count(held), Count(held_by_operator), Count(blocked)
    unfinished = tx.rows(sql("count_live"), (LIVE_CAP + 1,))[0][0]
    ready = tx.rows(sql("count_ready"), (LIVE_CAP + 1,))[0][0]
    counts[Disposition.WAITING.label] = Count(min(unfinished, LIVE_CAP) - leased, unfinished > LIVE_CAP)
    counts[Disposition.LEASED.label] = Count(leased)
    _, dead_letters, replayed = tx.rows(sql("count_dead_letters"), (LIVE_CAP + 1,))[0]
    if dead_letters <= LIVE_CAP:
        # Each dead delivery has exactly one dead letter that has not been replayed.
        counts[Disposition.DEAD.label] = Count(dead_letters - replayed)
    is_exact = unfinished <= LIVE_CAP and ready <= LIVE_CAP
    all_held = Count(unfinished - leased - ready) if is_exact else Count(held, True)
    return counts, all_held, Count(held_by_operator, True), Count(blocked, True)
