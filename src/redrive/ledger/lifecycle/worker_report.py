"""Store the report that each worker sends about once a second: statistics and results per destination."""

import json
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from redrive.domain.breaker import (
    INTERNAL_PROBE_US,
    BreakerRules,
    BreakerState,
    BreakerWindow,
    LatestAttempts,
    evaluate_breaker,
)
from redrive.domain.breaker_evidence import EXCUSE_US, BreakerEvidence
from redrive.domain.handlers import is_http_job, is_reported_error, work_type_of
from redrive.domain.limits import FOREVER, Breaker, Gate, GateKind
from redrive.domain.units import MINUTE
from redrive.domain.worker_report import DestinationTally, JobAttempts, WorkerReport, tally_by_tenant
from redrive.ledger.lifecycle import slowing
from redrive.ledger.limits import adaptive_rate, limit_scopes
from redrive.ledger.limits.credentials import describe_rejected_credential
from redrive.ledger.limits.probe_search import search_probe
from redrive.ledger.statements import sql
from redrive.ledger.tables import counters, destinations, failure_streaks, handler_periods
from redrive.ledger.tx import Tx

RETENTION_US: Final = 6 * 60 * MINUTE
"""Retention period of per-minute statistics."""
SLOWEST_US: Final = 60 * MINUTE
"""Minimum retention period of circuit breaker windows, long enough to cover slow attempts."""


class _Results(NamedTuple):
    """A destination's recent results, from all workers."""

    window: BreakerWindow
    evidence: BreakerEvidence
    tally: DestinationTally
    """The part of this worker's results that counts against the whole destination."""


def store_report(tx: Tx, now: int, worker: int, report: WorkerReport, rules: BreakerRules) -> frozenset[str]:
    """Store a worker's statistics and update circuit breakers from its results.

    Returns the destinations with recent failures whose circuit breaker is not closed.
    """
    minute = now - now % MINUTE
    if report.tenants:
        rows = [(tally.tenant, tally.served, tally.dwell_us, tally.dwell_max_us) for tally in report.tenants]
        tx.post(sql("tenant_minute_add"), (minute, worker, json.dumps(rows, ensure_ascii=False)))
    tx.post(
        sql("worker_minute_add"),
        (minute, worker, report.claims, report.empty, report.lock_wait_us, report.attempts, report.busy_us),
    )
    should_prune = now - minute < 2_000_000
    if should_prune:
        for name in ("tenant_minutes_prune", "worker_minutes_prune"):
            tx.post(sql(name), (now - RETENTION_US,))
    open_breakers = _update_destinations(tx, now, report, rules)
    failure_streaks.record(tx, now, report.destinations)
    if should_prune:
        tx.post(sql("breaker_windows_prune"), (now - max(rules.window_us, SLOWEST_US),))
        counters.delete_idle(tx, now)
    counters.add(tx, now, worker, report)
    handler_periods.add(tx, now, worker, report.handlers)
    return open_breakers


def _update_destinations(tx: Tx, now: int, report: WorkerReport, rules: BreakerRules) -> frozenset[str]:
    """Update slowed work, circuit breakers and throttling, and return the destinations whose breaker is not closed.

    All workers' results for a destination count from its first failure on any worker. Healthy destinations, the common
    case, cause no writes.
    """
    blamed_names = {name for (name,) in tx.rows(sql("failing_work_destinations"))} if report.jobs else set()
    jobs = {
        name: groups
        for name, groups in report.jobs.items()
        if name in blamed_names or not all(group.is_healthy for group in groups)
    }
    if "" in jobs:
        slowing.apply_results(tx, now, "", tally_by_tenant(jobs[""]), rules)
    if not report.destinations:
        return frozenset()
    watched_names = {name for (name,) in tx.rows(sql("breakers_doubted"), (now - rules.window_us, EXCUSE_US))} | {*jobs}
    # To avoid deadlocks, lock the windows in name order, then the limit scope rows in the same order as claims.
    results = {
        tally.destination: _add_results(tx, now, tally, jobs.get(tally.destination, ()), rules)
        for tally in sorted(report.destinations, key=lambda tally: tally.destination)
        if tally.failed or tally.destination in watched_names
    }
    names_to_open = {name for name in results if _would_open(tx, now, name, results[name], rules)}
    rate_changes = adaptive_rate.compute_changes(
        tx,
        now,
        [results[tally.destination].tally if tally.destination in results else tally for tally in report.destinations],
        internal={name for name, groups in jobs.items() if is_http_job(groups[0].handler)},
    )
    limit_scopes.lock_rows(tx, [_gate(name) for name in results], [*map(_gate, names_to_open), *rate_changes])
    adaptive_rate.apply(tx, now, rate_changes)
    return frozenset(
        name
        for name in results
        if _update_breaker(tx, now, results[name], rules, may_open=name in names_to_open) is not Breaker.CLOSED
    )


def _add_results(
    tx: Tx, now: int, tally: DestinationTally, groups: Sequence[JobAttempts], rules: BreakerRules
) -> _Results:
    """Blame a worker's failures on their tenants and types, and add the remaining ones to the destination's window."""
    window_start = rules._window_start(now, tally.longest_us)
    if not groups:
        return _add_to_window(tx, now, tally, window_start)
    jobs = tally_by_tenant(groups)
    failures, is_overloaded, _ = slowing.apply_results(tx, now, tally.destination, jobs, rules)
    failures &= _unreported_failures(groups)
    tally = replace(tally, failed=failures.total(), failed_types=sorted(map(work_type_of, failures)))
    results = _add_to_window(tx, now, tally, window_start)
    if results.evidence.blames_one_type or results.evidence.is_excused(now):
        tx.post(sql("breaker_overloaded_set"), (tally.destination, None))
    elif is_overloaded:
        tx.post(sql("breaker_overloaded_set"), (tally.destination, now + rules.window_us))
        return results
    return results._replace(tally=replace(tally, throttled=0))


def _unreported_failures(groups: Sequence[JobAttempts]) -> Counter[str]:
    """Count failures by handler, without the errors that a service reported, which show that it is up."""
    failures = Counter[str]()
    for handler, outcome, is_healthy, attempts in groups:
        if not (is_healthy or is_reported_error(handler, outcome.category)):
            failures[handler] += len(attempts)
    return failures


def _gate(destination: str) -> Gate:
    return Gate(GateKind.DESTINATION, destination)


def _add_to_window(tx: Tx, now: int, tally: DestinationTally, window_start: int) -> _Results:
    """Add a worker's results to the counts that a destination's circuit breaker evaluates, and return the totals.

    Counts that began before ``window_start`` are reset first.
    """
    params = (tally.destination, now, window_start, tally.succeeded, tally.failed)
    since, succeeded, failed, evidence_json = tx.rows(sql("breaker_window_add"), params)[0]
    evidence = BreakerEvidence.from_json(evidence_json)
    evidence.observe(now, tally.succeeded_types, tally.failed_types, tally.failed)
    return _Results(BreakerWindow(succeeded, failed, since), evidence, tally)


def _would_open(tx: Tx, now: int, destination: str, results: _Results, rules: BreakerRules) -> bool:
    """Return whether the recent ``results`` would open a destination's closed circuit breaker.

    Attempts that were in flight when a destination was disabled never open it: the destination's deliveries are already
    held, and it is probed later. Nor does one job type while others succeed, or after it has been fixed.
    """
    window, evidence, tally = results
    if evidence.is_excused(now) or evaluate_breaker(rules, now, BreakerState(), window, LatestAttempts()) is None:
        return False
    row = destinations.find(tx, destination)
    is_fixed = bool(evidence.succeeding) and not (evidence.failing or tally.failed)
    if (row is None or row.is_internal) and (evidence.blames_one_type or is_fixed):
        return False
    return row is None or bool(row.enabled)


def _update_breaker(tx: Tx, now: int, results: _Results, rules: BreakerRules, *, may_open: bool) -> Breaker:
    """Apply a worker's results to a destination's circuit breaker and return the new state."""
    window, evidence, tally = results
    rows = tx.rows(sql("breaker_find"), (tally.destination,))
    state = BreakerState()
    if rows:
        breaker, since, _, open_count = rows[0]
        state = BreakerState(Breaker(breaker), since or 0, open_count)
    trial_times = LatestAttempts(tally.succeeded_started_at, tally.failed_started_at)
    transition = evaluate_breaker(rules, now, state, window, trial_times)
    if transition is None or (state.breaker is Breaker.CLOSED and not may_open):
        if state.breaker is Breaker.CLOSED and not evidence.is_excused(now):
            evidence.forget_before(window.since if window.failed else FOREVER)
        tx.post(sql("breaker_evidence_set"), (tally.destination, now, evidence.to_json()))
        return state.breaker
    transition = evidence.apply(now, transition)
    row = destinations.find(tx, tally.destination)
    probes_soon = row is not None and row.is_internal and transition.breaker is Breaker.OPEN
    if probes_soon:
        transition = transition._replace(
            until=min(transition.until, max(now, (state.since or now) + INTERNAL_PROBE_US))
        )
    since = None if transition.breaker is Breaker.CLOSED else now
    tx.rows(sql("breaker_set"), (tally.destination, int(transition.breaker), since, transition.until, transition.opens))
    tx.run(sql("breaker_window_drop"), (tally.destination,))
    if evidence.failing:
        tx.post(sql("breaker_evidence_set"), (tally.destination, now, evidence.to_json()))
    if probes_soon:  # sooner than the next periodic search
        search_probe(rules, tally.destination, 0, tx, now)
    reason = (
        f"{transition.why}: {describe_rejected_credential(tx, tally.destination)}"
        if tally.refused and transition.breaker is Breaker.OPEN
        else transition.why
    )
    limit_scopes.record_event(tx, now, _gate(tally.destination), transition.what, reason, transition.until or None)
    if transition.breaker is Breaker.CLOSED:
        limit_scopes.delete_unused(tx, now)
    return transition.breaker
