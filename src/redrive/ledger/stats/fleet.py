"""Queries for scaling and deployment: due work, running workers, and the payload versions still in use."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final

from redrive.domain.identity import compute_route_id
from redrive.domain.ports import LIVE_US
from redrive.ledger.migrate import sort_versions
from redrive.ledger.records import NONE, Count, Record
from redrive.ledger.statements import ALL_ROWS, ledger_now, prefer_index_scans, sql
from redrive.ledger.stats import duties, startable, throttled
from redrive.ledger.stats.cached_reads import with_cached_reads
from redrive.ledger.tables import pools
from redrive.ledger.tables.workers import live_workers, workers_seen_since
from redrive.ledger.tx import Tx

DUE_CAP: Final = throttled.MAX_DUE
"""Maximum number of due deliveries counted."""
ENVELOPE_CAP: Final = 10_000
"""Maximum number of waiting deliveries scanned per route. Also caps the held and leased totals."""
_MAX_ROUTES: Final = 1000
SILENT_US: Final = 90_000_000
"""Time without a heartbeat after which a worker is marked silent: three intervals of at most 30 seconds."""
LOST_WORKER_LISTED_US: Final = 86_400_000_000
"""How long a worker that did not shut down cleanly stays listed after its last heartbeat."""

Route = tuple[str, int]


@dataclass(frozen=True, slots=True)
class DueView(Record):
    """The amount of work that is due now, for autoscaling."""

    now_at: int
    """Current time by the ledger's clock, in microseconds UTC."""
    due: Count
    """Number of deliveries, across all handlers, that are due and not held, paused, blocked or rate limited."""
    oldest_due_us: int | None
    """Microseconds since the oldest delivery counted in ``due`` became due."""
    next_due_at: int | None
    """Next time at which a delivery, schedule, replay or other background work needs a worker. None if never."""
    next_due_us: int | None
    """Microseconds until ``next_due_at``."""
    kept_back: Count
    """Number of due deliveries that cannot start because of a pause, block, open circuit breaker or rate limit."""
    leased: int
    """Number of deliveries that workers are currently attempting."""
    expired_leases: int
    """Number of leased deliveries whose lease has expired. A worker must be running to reclaim them."""
    startable: Count = NONE
    """Number of deliveries in ``due`` that concurrency and rate limits allow to start now. Scale workers on this."""


@dataclass(frozen=True, slots=True)
class ListedWorker(Record):
    """A worker that has not reported a shutdown."""

    name: str
    host: str
    pid: int
    version: str
    routes: tuple[Route, ...]
    """The (handler, envelope version) pairs that the worker can run."""
    started_at: int
    seen_at: int
    leases: int
    stale: bool
    """Whether the last heartbeat is over two minutes old. Other workers will soon take over this worker's leases."""
    silent: bool
    """Whether the last heartbeat is over 90 seconds old, which is three times the longest heartbeat interval."""
    app_version: str | None = None
    """The application version that the worker reported, if any."""
    slots: int = 0
    """The number of regular slots, or 0 if the worker did not report it."""
    webhook_slots: int = 0
    """The number of additional slots for webhooks, or 0 if webhooks use the regular slots."""
    pools: tuple[str, ...] = ()
    """The pools whose jobs the worker runs. Empty if it runs all of them."""


@dataclass(frozen=True, slots=True)
class EnvelopeView(Record):
    """Counts of unfinished deliveries with the same handler, envelope (payload) version and policy version."""

    handler: str
    envelope_version: int
    policy_version: str | None
    """The retry policy version. None if a worker supports this envelope version but no unfinished delivery uses it."""
    waiting: Count
    leased: Count
    held: Count
    """Number of deliveries on hold."""
    oldest_at: int | None
    """Enqueue time of the oldest counted delivery."""
    workers: int
    """Number of live workers that can decode this envelope version."""
    worker_versions: tuple[str, ...]
    """The redrive versions of the workers that can decode this envelope version."""


@dataclass(frozen=True, slots=True)
class Envelopes(Record):
    """The envelope (payload) versions that unfinished deliveries use and that workers support."""

    now_at: int
    items: tuple[EnvelopeView, ...]
    complete: bool
    """Whether every (handler, envelope version) pair in use is listed. False if a scan limit was reached."""


def count_due(tx: Tx, now: int, *, recurring: bool = True) -> DueView:
    """Count the due deliveries. The cost grows with their number, up to the cap, but not with future deliveries.

    If there is any pause or limit, one grouped scan separates the deliveries that can start from the blocked ones.
    Without ``recurring``, ``next_due_at`` leaves out schedules and probes.
    """
    tx = with_cached_reads(tx)
    prefer_index_scans(tx, sort=False)
    now = ledger_now(tx, now)
    is_restricted = bool(throttled.free_capacities(tx, now))
    params = (now, 0 if is_restricted else DUE_CAP + 1, ALL_ROWS)
    count, oldest_due_at, next_due_at, leased, expired = tx.rows(sql("due"), params)[0]
    ready, blocked = Count(min(count, DUE_CAP), count > DUE_CAP), NONE
    if is_restricted and oldest_due_at is not None:
        due_work = throttled.due_work(tx, now, throttled.reopening_times(tx, now), DUE_CAP)
        ready, oldest_due_at, blocked = due_work.free, due_work.free_since, due_work.gated
        next_due_at = min((at for at in (next_due_at, due_work.opens_at) if at is not None), default=None)
    startable_count = startable.count_within_shared_limits(tx, now, ready)
    if duty_due := duties.next_due(tx, now, duties.Served(), recurring=recurring):
        next_due_at = min(duty_due.at, next_due_at or duty_due.at)
        if duty_due.deliveries and not ready.count:  # an autoscaler must start a worker for these
            ready = startable_count = Count(duty_due.deliveries)
            oldest_due_at = now
    return DueView(
        now_at=now,
        due=ready,
        oldest_due_us=None if oldest_due_at is None else now - oldest_due_at,
        next_due_at=next_due_at,
        next_due_us=None if next_due_at is None else max(0, next_due_at - now),
        kept_back=blocked,
        leased=leased,
        expired_leases=expired,
        startable=startable_count,
    )


def due_elsewhere(tx: Tx, now: int, routes: Iterable[Route]) -> Count:
    """Count the due deliveries whose (handler, payload version) pair is not in ``routes``."""
    route_ids = {compute_route_id(*route) for route in routes}
    scan = throttled.scan_due(tx, ledger_now(tx, now), lambda route_id: route_id not in route_ids)
    due = scan.total(scan.groups)
    return Count(min(due.count, DUE_CAP), due.more or due.count > DUE_CAP)


def count_throttled(tx: Tx, now: int, routes: Iterable[Route]) -> tuple[Count, int | None]:
    """Count the throttled or blocked due deliveries of these handler versions, and return when the first can start."""
    tx = with_cached_reads(tx)
    prefer_index_scans(tx, sort=False)
    now = ledger_now(tx, now)
    reopening_times = throttled.reopening_times(tx, now)
    if not reopening_times:
        return NONE, None
    route_ids = {compute_route_id(*route) for route in routes}
    due_work = throttled.due_work(tx, now, reopening_times, DUE_CAP, route_ids.__contains__)
    return due_work.gated, due_work.opens_at


def list_workers(tx: Tx, now: int, *, include_stale: bool = False) -> tuple[ListedWorker, ...]:
    """List the live workers, newest first. A worker that vanished without shutting down is stale for a day."""
    prefer_index_scans(tx)
    now = ledger_now(tx, now)
    since = now - (LOST_WORKER_LISTED_US if include_stale else LIVE_US)
    lease_counts: dict[int, int] = dict(tx.rows(sql("worker_leases")))
    return tuple(
        ListedWorker(
            worker.name,
            worker.host,
            worker.pid,
            worker.version,
            worker.routes,
            worker.started_at,
            worker.seen_at,
            leases=lease_counts.get(worker.number, 0),
            stale=worker.seen_at < now - LIVE_US,
            silent=worker.seen_at < now - SILENT_US,
            app_version=worker.app_version,
            slots=worker.slots,
            webhook_slots=worker.webhook_slots,
            pools=pools.parse_worker_pools(worker.pools_json),
        )
        for worker in workers_seen_since(tx, since)
    )


def count_by_envelope(tx: Tx, now: int) -> Envelopes:
    """Count unfinished deliveries by handler, payload (envelope) version and policy version, with their workers.

    A route is a (handler, payload version) pair. For a large route, only the first deliveries in claim order are
    scanned, so counts with ``more`` are lower bounds and some policy versions may be missing. If ``complete`` is true,
    every route is listed.
    """
    prefer_index_scans(tx)
    now = ledger_now(tx, now)
    worker_versions: dict[Route, list[str]] = {}
    for worker in live_workers(tx, now):
        for route in worker.routes:
            worker_versions.setdefault(route, []).append(worker.version)
    rows = tx.rows(sql("envelopes"), (ENVELOPE_CAP + 1, _MAX_ROUTES + 1))
    waiting: dict[Route, int] = {}
    for handler, envelope, _, count, *_ in rows:
        waiting[handler, envelope] = waiting.get((handler, envelope), 0) + count
    # Columns 7 to 9 count the scanned held rows, leased rows, and per-destination queues (flows) with held rows.
    held_truncated, leased_truncated = (bool(rows) and rows[0][index] > ENVELOPE_CAP for index in (7, 8))
    views = [
        _envelope_view(
            row,
            worker_versions,
            waiting[row[0], row[1]] > ENVELOPE_CAP,
            held_truncated=held_truncated,
            leased_truncated=leased_truncated,
        )
        for row in rows
    ]
    zero = Count(0)
    for route in sorted(worker_versions.keys() - waiting.keys()):
        views.append(EnvelopeView(*route, None, zero, zero, zero, None, *_worker_summary(worker_versions[route])))
    views.sort(key=lambda view: (view.handler, view.envelope_version, view.policy_version or ""))
    flows_truncated = held_truncated and rows[0][9] > _MAX_ROUTES
    return Envelopes(now, tuple(views), not (flows_truncated or leased_truncated) and len(waiting) <= _MAX_ROUTES)


def _envelope_view(
    row: tuple[Any, ...],
    worker_versions: dict[Route, list[str]],
    waiting_truncated: bool,
    *,
    held_truncated: bool,
    leased_truncated: bool,
) -> EnvelopeView:
    """Build the counts for one handler, payload (envelope) version and policy version, with its live workers."""
    handler, envelope, policy, waiting, held, leased, oldest, *_ = row
    return EnvelopeView(
        handler,
        envelope,
        str(policy),
        Count(min(waiting, ENVELOPE_CAP), waiting_truncated),
        Count(min(leased, ENVELOPE_CAP), leased_truncated),
        Count(min(held, ENVELOPE_CAP), held_truncated),
        oldest,
        *_worker_summary(worker_versions.get((handler, envelope), [])),
    )


def _worker_summary(versions: Iterable[str]) -> tuple[int, tuple[str, ...]]:
    version_list = list(versions)
    return len(version_list), tuple(sort_versions(set(version_list)))
