"""Store the report that each worker sends about once a second: statistics and results per destination."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from redrive.domain.breaker import BreakerRules, BreakerState, BreakerWindow, LatestAttempts, judge_breaker
from redrive.domain.gates import Breaker, Gate, GateKind
from redrive.domain.units import MINUTE
from redrive.domain.worker_report import DestinationTally, WorkerReport
from redrive.ledger.limits import adaptive_rate as pace
from redrive.ledger.limits import gates
from redrive.ledger.limits.credentials import refused
from redrive.ledger.statements import sql
from redrive.ledger.tables import counters, stuck
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tx import Tx

KEPT_US: Final = 6 * 60 * MINUTE
"""Retention period of per-minute statistics."""
SLOWEST_US: Final = 60 * MINUTE
"""Minimum retention period of circuit breaker windows, long enough to cover slow attempts."""


def report(tx: Tx, now: int, worker: int, report: WorkerReport, rules: BreakerRules) -> frozenset[str]:
    """Store a worker's statistics and update circuit breakers from its results.

    Returns the destinations with recent failures whose circuit breaker is not closed.
    """
    minute = now - now % MINUTE
    for tally in report.tenants:
        row = (minute, worker, tally.tenant, tally.served, tally.dwell_us, tally.dwell_max_us)
        tx.post(sql("tenant_minute_add"), row)
    tx.post(
        sql("worker_minute_add"),
        (minute, worker, report.claims, report.empty, report.lock_wait_us, report.attempts, report.busy_us),
    )
    tidies = now - minute < 2_000_000
    if tidies:
        for name in ("tenant_minutes_prune", "worker_minutes_prune"):
            tx.post(sql(name), (now - KEPT_US,))
    troubled = _update_destinations(tx, now, report.destinations, rules) if report.destinations else frozenset()
    if tidies:
        tx.post(sql("breaker_windows_prune"), (now - max(rules.window_us, SLOWEST_US),))
        counters.tidy(tx, now)
    counters.add(tx, now, worker, report)
    if report.stuck is not None:
        stuck.record(tx, now, worker, report.stuck)
    return troubled


def _update_destinations(tx: Tx, now: int, tallies: Sequence[DestinationTally], rules: BreakerRules) -> frozenset[str]:
    """Update circuit breakers and adaptive rate limits, and return the destinations whose breaker is not closed.

    All workers' results for a destination count from its first failure on any worker. Healthy destinations, the common
    case, cause no writes.
    """
    doubted = {name for (name,) in tx.rows(sql("breakers_doubted"), (now - rules.window_us,))}
    # To avoid deadlocks, lock the windows in name order, then the gate rows in the same order as claims.
    told = sorted((one for one in tallies if one.failed or one.destination in doubted), key=lambda one: one.destination)
    windows = {one.destination: _add(tx, now, one, rules.window_start(now, one.longest_us)) for one in told}
    opening = {name for name, window in windows.items() if _opens(tx, now, name, window, rules)}
    paces = pace.changes(tx, now, tallies)
    gates.lock_rows(tx, [_gate(name) for name in windows], [*map(_gate, opening), *paces])
    pace.apply(tx, now, paces)
    return frozenset(
        one.destination
        for one in told
        if _update_breaker(tx, now, one, windows[one.destination], rules, opens=one.destination in opening)
        is not Breaker.CLOSED
    )


def _gate(destination: str) -> Gate:
    return Gate(GateKind.DESTINATION, destination)


def _add(tx: Tx, now: int, one: DestinationTally, begun: int) -> BreakerWindow:
    params = (one.destination, now, begun, one.succeeded, one.failed)
    since, succeeded, failed = tx.rows(sql("breaker_window_add"), params)[0]
    return BreakerWindow(succeeded, failed, since)


def _opens(tx: Tx, now: int, destination: str, window: BreakerWindow, rules: BreakerRules) -> bool:
    """Return whether the recent attempt results in ``window`` would open a destination's closed circuit breaker.

    Attempts that were in flight when a destination was disabled never open it: the destination's deliveries are already
    held, and it is probed later.
    """
    if judge_breaker(rules, now, BreakerState(), window, LatestAttempts()) is None:
        return False
    found = registry.find(tx, destination)
    return found is None or bool(found.enabled)


def _update_breaker(
    tx: Tx, now: int, one: DestinationTally, window: BreakerWindow, rules: BreakerRules, *, opens: bool
) -> Breaker:
    """Apply a worker's results to a destination's circuit breaker and return the new state."""
    rows = tx.rows(sql("breaker_find"), (one.destination,))
    standing = BreakerState()
    if rows:
        breaker, since, _, times = rows[0]
        standing = BreakerState(Breaker(breaker), since or 0, times)
    seen = LatestAttempts(one.succeeded_started_at, one.failed_started_at)
    move = judge_breaker(rules, now, standing, window, seen)
    if move is None or (standing.breaker is Breaker.CLOSED and not opens):
        return standing.breaker
    since = None if move.breaker is Breaker.CLOSED else now
    tx.rows(sql("breaker_set"), (one.destination, int(move.breaker), since, move.until, move.opens))
    tx.run(sql("breaker_window_drop"), (one.destination,))
    why = f"{move.why}: {refused(tx, one.destination)}" if one.refused and move.breaker is Breaker.OPEN else move.why
    gates.event(tx, now, _gate(one.destination), move.what, why, move.until or None)
    if move.breaker is Breaker.CLOSED:
        gates.tidy(tx, now)
    return move.breaker
