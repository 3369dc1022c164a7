"""Queries for scaling and deployment: due work, running workers, and the payload versions still in use."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final

from redrive.domain.identity import route_of
from redrive.domain.ports import LIVE_US
from redrive.ledger.records import NONE, Count, Record
from redrive.ledger.statements import ledger_now, sql, steady
from redrive.ledger.stats import startable
from redrive.ledger.stats import throttled as gated_work
from redrive.ledger.tables import schedules
from redrive.ledger.tx import Tx

DUE_CAP: Final = 100_000
"""Maximum number of due deliveries counted."""
ENVELOPE_CAP: Final = 10_000
"""Maximum number of waiting deliveries scanned per route. Also caps the held and leased totals."""
_ROUTES: Final = 1000
_WORKERS: Final = 1000
SILENT_US: Final = 90_000_000
"""Time without a heartbeat after which a worker is marked silent: three intervals of at most 30 seconds."""
LISTED_US: Final = 86_400_000_000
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
    """Next time at which a delivery or schedule becomes due or a blocked scope reopens. None if there is none."""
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


def due(tx: Tx, now: int) -> DueView:
    """Count the due deliveries. The cost grows with their number, up to the cap, but not with future deliveries.

    If some scopes are blocked or limited, extra statements scan the flows to find the deliveries that can start.
    """
    steady(tx, sort=False)
    now = ledger_now(tx, now)
    count, oldest, following, leased, expired = tx.rows(sql("due"), (now, DUE_CAP + 1, _ROUTES))[0]
    free, back = Count(min(count, DUE_CAP), count > DUE_CAP), NONE
    if count and (closed := gated_work.closed_gates(tx, now)):
        found = gated_work.due_work(tx, now, closed, DUE_CAP)
        free, oldest, back = found.free, found.free_since, found.gated
        following = min((at for at in (following, found.opens_at) if at is not None), default=None)
    following = min((at for at in (following, schedules.next_at(tx, now)) if at is not None), default=None)
    return DueView(
        now_at=now,
        due=free,
        oldest_due_us=None if oldest is None else now - oldest,
        next_due_at=following,
        next_due_us=None if following is None else max(0, following - now),
        kept_back=back,
        leased=leased,
        expired_leases=expired,
        startable=startable.of_all_handlers(tx, now, free),
    )


def due_elsewhere(tx: Tx, now: int, routes: Iterable[Route]) -> Count:
    """Count the due deliveries whose (handler, payload version) pair is not in ``routes``."""
    steady(tx, sort=False)
    now = ledger_now(tx, now)
    own = {route_of(*route) for route in routes}
    total = 0
    for (route,) in tx.rows(sql("routes_waiting"), (_ROUTES,)):
        for priority in range(4) if route not in own else ():
            if total > DUE_CAP:
                break
            total += tx.rows(sql("route_due"), (route, priority, now, DUE_CAP + 1 - total))[0][0]
    return Count(min(total, DUE_CAP), total > DUE_CAP)


def kept_back(tx: Tx, now: int, routes: Iterable[Route]) -> tuple[Count, int | None]:
    """Count the throttled or blocked due deliveries of these handler versions, and return when the first can start."""
    steady(tx, sort=False)
    now = ledger_now(tx, now)
    closed = gated_work.closed_gates(tx, now)
    if not closed:
        return NONE, None
    own = {route_of(*route) for route in routes}
    found = gated_work.due_work(tx, now, closed, DUE_CAP, own.__contains__)
    return found.gated, found.opens_at


def workers(tx: Tx, now: int) -> tuple[ListedWorker, ...]:
    """List workers, newest first. Workers that vanished without shutting down stay listed as stale for a day."""
    steady(tx)
    now = ledger_now(tx, now)
    return tuple(
        ListedWorker(
            name,
            host,
            pid,
            version,
            _routes(text),
            started_at,
            seen_at,
            leases,
            stale=seen_at < now - LIVE_US,
            silent=seen_at < now - SILENT_US,
            app_version=app_version,
        )
        for name, host, pid, version, text, started_at, seen_at, leases, app_version in tx.rows(
            sql("workers_list"), (now - LISTED_US, _WORKERS)
        )
    )


def envelopes(tx: Tx, now: int) -> Envelopes:
    """Count unfinished deliveries by handler, envelope version and policy version, with the workers that can run them.

    Counts with ``more`` are lower bounds. For a large route, only the first deliveries in claim order are scanned, so
    some policy versions may be missing. If ``complete`` is true, every route is listed.
    """
    steady(tx)
    now = ledger_now(tx, now)
    decoded: dict[Route, list[str]] = {}
    for _, _, _, version, text, _, _ in tx.rows(sql("workers_seen"), (now - LIVE_US, _WORKERS)):
        for route in _routes(text):
            decoded.setdefault(route, []).append(version)
    rows = tx.rows(sql("envelopes"), (ENVELOPE_CAP + 1, _ROUTES + 1))
    waiting: dict[Route, int] = {}
    for handler, envelope, _, count, *_ in rows:
        waiting[handler, envelope] = waiting.get((handler, envelope), 0) + count
    cut_held, cut_leased = (bool(rows) and rows[0][index] > ENVELOPE_CAP for index in (7, 8))
    items = [
        _envelope(row, decoded, waiting[row[0], row[1]] > ENVELOPE_CAP, cut_held=cut_held, cut_leased=cut_leased)
        for row in rows
    ]
    none = Count(0)
    for route in sorted(decoded.keys() - waiting.keys()):
        items.append(EnvelopeView(*route, None, none, none, none, None, *_worker_summary(decoded[route])))
    items.sort(key=lambda item: (item.handler, item.envelope_version, item.policy_version or ""))
    cut_flows = cut_held and rows[0][9] > _ROUTES
    return Envelopes(now, tuple(items), not (cut_flows or cut_leased) and len(waiting) <= _ROUTES)


def _envelope(
    row: tuple[Any, ...], decoded: dict[Route, list[str]], cut: bool, *, cut_held: bool, cut_leased: bool
) -> EnvelopeView:
    handler, envelope, policy, waiting, held, leased, oldest, *_ = row
    return EnvelopeView(
        handler,
        envelope,
        str(policy),
        Count(min(waiting, ENVELOPE_CAP), cut),
        Count(min(leased, ENVELOPE_CAP), cut_leased),
        Count(min(held, ENVELOPE_CAP), cut_held),
        oldest,
        *_worker_summary(decoded.get((handler, envelope), [])),
    )


def _worker_summary(versions: Iterable[str]) -> tuple[int, tuple[str, ...]]:
    found = list(versions)
    return len(found), tuple(sorted(set(found)))


def _routes(text: str) -> tuple[Route, ...]:
    return tuple((handler, envelope) for handler, envelope in json.loads(text))
