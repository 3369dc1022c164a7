"""Recent worker statistics: throughput and fairness by tenant, lock contention and limit utilisation.

Workers store these statistics per minute.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from redrive.domain import fairness
from redrive.domain.identity import compute_share_id
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.domain.ports import LIVE_US
from redrive.domain.units import MINUTE
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.inheritance import scope_of
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.records import Record
from redrive.ledger.statements import ALL_ROWS, prefer_index_scans, sql
from redrive.ledger.stats import backlog
from redrive.ledger.stats.load import MAX_ROUTES, WINDOW_US
from redrive.ledger.stats.throttled import free_capacities
from redrive.ledger.tables.stuck import read_reports
from redrive.ledger.tables.workers import live_workers
from redrive.ledger.tx import Tx


@dataclass(frozen=True, slots=True)
class TenantStatistics(Record):
    """One tenant's throughput and queue wait time (dwell) in the window. The wait runs from due time to claim."""

    tenant: str
    weight: int
    served: int
    per_second: float
    dwell_us: int
    """Mean queue wait time in microseconds."""
    dwell_max_us: int


@dataclass(frozen=True, slots=True)
class LimitStatistics(Record):
    """The utilisation of one scope's rate limit and concurrency limit."""

    kind: str
    name: str
    rate: str | None
    tokens: int | None
    """Number of attempts that the rate limit allows to start now, at most ``burst``."""
    burst: int | None
    per_second: float | None
    """Attempts started per second in the window. Measured only for the global scope and for tenants."""
    rate_used: float | None
    """``per_second`` as a fraction of the rate limit. None if it is not measured; use ``tokens`` instead."""
    concurrency: int | None
    in_use: int
    places_used: float | None
    handler: str | None = None
    """The handler, if the scope has only one handler's deliveries of the tenant ``name``."""
    inherited: tuple[str, ...] = ()
    """Which of ``rate``, ``concurrency`` and ``max_waiting`` come from the scope named ``*``."""
    exempt: bool = False
    """Whether the scope inherits nothing."""


@dataclass(frozen=True, slots=True)
class FleetStatistics(Record):
    """Statistics of all workers over a time window."""

    now_at: int
    since_at: int
    window_us: int
    tenants: tuple[TenantStatistics, ...]
    """The tenants served in the window, longest mean queue wait first."""
    jain: float | None
    """Jain's fairness index of attempts per unit of weight, or None if no tenant had work.

    It covers the tenants that were served, and those that waited a full minute without being served or throttled.
    """
    jain_waiting: float | None
    """Jain's fairness index over tenants with due, unthrottled work, or None if there are fewer than two.

    Only for these tenants does lower throughput mean unmet demand.
    """
    waiting_tenants: int
    kept_back_tenants: int
    """Number of tenants whose next delivery is throttled, blocked or paused."""
    served: int
    dwell_us: int | None
    dwell_max_us: int | None
    claims: int
    empty_share: float | None
    """Fraction of claims that returned no work."""
    lock_wait_us: float | None
    """Mean microseconds that a claim waited for other claims' locks on limit scopes."""
    attempts: int
    attempt_us: int | None
    workers: int
    slots: int
    slots_used: float | None
    """Fraction of worker slot time that was busy, counting each worker only while it was running."""
    gates: tuple[LimitStatistics, ...]


def read_statistics(tx: Tx, now: int, window_us: int = WINDOW_US) -> FleetStatistics:
    """Return statistics for the last ``window_us`` microseconds. The start is rounded down to a whole minute."""
    prefer_index_scans(tx)
    since = now - window_us
    since -= since % MINUTE
    elapsed_us = now - since
    limit_views = limit_scopes.list_scopes(tx, now)
    weights = {view.name: view.weight for view in limit_views if view.weight != 1}
    tenants = [
        TenantStatistics(
            name, weights.get(name, 1), served, round(served * 1e6 / elapsed_us, 4), wait_us // max(served, 1), max_wait
        )
        for name, served, wait_us, max_wait in tx.rows(sql("stats_tenants"), (since,))
    ]
    tenants.sort(key=lambda stats: (-stats.dwell_us, stats.tenant))
    weighted_attempts = {stats.tenant: stats.served / stats.weight for stats in tenants}
    waiting_service, starved_count, throttled_count = _waiting_tenants(
        tx, now, weighted_attempts, {scope_of(scope) for scope, room in free_capacities(tx, now).items() if not room}
    )
    served = sum(stats.served for stats in tenants)
    total_wait_us = sum(stats.dwell_us * stats.served for stats in tenants)
    claims, empty_claims, lock_wait, attempts, busy_us = tx.rows(sql("stats_work"), (since,))[0]
    worker_slots = [worker.slots for worker in live_workers(tx, now)]
    capacity_us = tx.rows(sql("stats_slots"), (since, now, now - LIVE_US))[0][0]
    running_us = sum(now - max(since, attempt.started_at) for attempt in read_reports(tx, now))
    return FleetStatistics(
        now_at=now,
        since_at=since,
        window_us=elapsed_us,
        tenants=tuple(tenants),
        jain=_rounded(fairness.jain_index([*weighted_attempts.values(), *[0.0] * starved_count])),
        jain_waiting=_rounded(fairness.jain_index(waiting_service)) if len(waiting_service) > 1 else None,
        waiting_tenants=len(waiting_service),
        kept_back_tenants=throttled_count,
        served=served,
        dwell_us=total_wait_us // served if served else None,
        dwell_max_us=max((stats.dwell_max_us for stats in tenants), default=None),
        claims=claims,
        empty_share=_rounded(empty_claims / claims) if claims else None,
        lock_wait_us=round(lock_wait / claims, 1) if claims else None,
        attempts=attempts,
        attempt_us=busy_us // attempts if attempts else None,
        workers=len(worker_slots),
        slots=sum(worker_slots),
        slots_used=_rounded(min(1.0, (busy_us + running_us) / max(capacity_us, 1)))
        if worker_slots or capacity_us
        else None,
        gates=tuple(
            _scope_statistics(view, weighted_attempts, served, elapsed_us)
            for view in limit_views
            if view.rate or view.concurrency or view.exempt
        ),
    )


def _waiting_tenants(
    tx: Tx, now: int, weighted_attempts: Mapping[str, float], closed: set[Gate]
) -> tuple[list[float], int, int]:
    """Measure how fairly the tenants with due deliveries are being served.

    Returns the weighted attempt count of each unthrottled tenant, and the numbers of starved and throttled tenants.
    """
    # The queue identifies a tenant by a hash of its name (its share ID), where 0 means no tenant.
    by_share = {compute_share_id(name): amount for name, amount in weighted_attempts.items()}
    oldest_due: dict[int, tuple[int, int]] = {}
    # Each handler's queue (route) has three lanes: first attempts, retries and replays.
    for (route,) in tx.rows(sql("routes_waiting"), (MAX_ROUTES,)):
        for lane in range(3):
            for share, seq, due_at in tx.rows(sql("stats_shares"), (route, lane, ALL_ROWS)):
                if share and due_at <= now:
                    oldest_due[share] = min(oldest_due.get(share, (due_at, seq)), (due_at, seq))
    examples = backlog.load_deliveries(tx, now, [seq for _, seq in oldest_due.values()] if closed else [])
    throttled_seqs = {example.seq for example in examples if not closed.isdisjoint(example.scopes)}
    waiting, starved_count = [], 0
    for share, (due_at, seq) in oldest_due.items():
        if seq in throttled_seqs:
            continue
        waiting.append(by_share.get(share, 0.0))
        starved_count += share not in by_share and due_at <= now - MINUTE
    return waiting, starved_count, len(throttled_seqs)


def _scope_statistics(
    view: LimitView, weighted_attempts: Mapping[str, float], served: int, elapsed_us: int
) -> LimitStatistics:
    """Compute how much of a scope's rate limit and concurrency limit is in use."""
    rate = None if view.rate is None else Rate.parse(view.rate)
    started_count: float | None = None
    if view.kind == GateKind.ALL.label:
        started_count = float(served)
    elif view.kind == GateKind.TENANT.label and not (view.handler or view.gate.is_template):
        started_count = weighted_attempts.get(view.name, 0.0) * view.weight
    per_second = None if started_count is None else started_count * 1e6 / elapsed_us
    rate_used = None
    if rate is not None and per_second is not None:
        rate_used = per_second / rate.per_second
    return LimitStatistics(
        kind=view.kind,
        name=view.name,
        rate=view.rate,
        tokens=view.tokens,
        burst=view.burst,
        per_second=_rounded(per_second),
        rate_used=_rounded(rate_used),
        concurrency=view.concurrency,
        in_use=view.in_use,
        places_used=None if view.concurrency is None else _rounded(view.in_use / view.concurrency),
        handler=view.handler,
        inherited=view.inherited,
        exempt=view.exempt,
    )


def _rounded(value: float | None) -> float | None:
    return None if value is None else round(value, 4)
