"""Queries about an application's remaining work. All of them block."""

from dataclasses import dataclass

from redrive.domain.envelope import CURRENT_VERSION
from redrive.ledger.records import NONE, Count, Record
from redrive.ledger.statements import prefer_index_scans
from redrive.ledger.stats import duties, fleet
from redrive.ledger.tx import Tx
from redrive.process.event_loops import run_coroutine
from redrive.webhooks.handler import WebhookHandler
from redrive.worker.pool_routes import PoolRoutes
lazy from redrive.runtime.internals import AppInternals


@dataclass(frozen=True, slots=True)
class BurstResult(Record):
    """The result of a burst run, which ends when no due delivery can be claimed."""

    next_due_at: int | None
    """When a delivery, schedule or replay is next due or unblocked, in UTC microseconds of ledger time, or None."""
    next_due_us: int | None
    """Microseconds until ``next_due_at``, or None."""
    due_elsewhere: Count = NONE
    """Due deliveries for handlers or envelope versions that this worker does not have."""
    kept_back: Count = NONE
    """Due deliveries for this worker's handlers that a pause, block, circuit breaker or rate limit delays."""


def build_burst_result(app: AppInternals, next_due_at: int | None, kept: Count) -> BurstResult:
    """Report when work is next due, including background duties, after a burst run (which exits once nothing is due).

    ``kept`` counts the due deliveries that a pause, circuit breaker or rate limit delays.
    """
    now = app.ledger.estimate()
    runs = app.worker_settings._runs
    served = duties.Served(
        {name for name, _ in worker_routes(app)},
        {name for name, schedule in app.known_schedules.items() if runs(schedule.handler)},
    )

    def query(tx: Tx) -> duties.DutyDue | None:
        prefer_index_scans(tx)
        return duties.next_due(tx, now, served, recurring=app.runs_schedules)

    if duty_due := app.ledger.read_sync(query):
        next_due_at = min(duty_due.at, next_due_at or duty_due.at)
    next_due_us = None if next_due_at is None else max(0, next_due_at - now)
    return BurstResult(next_due_at, next_due_us, due_elsewhere(app), kept)


def due_elsewhere(app: AppInternals) -> Count:
    """Count due deliveries that this application has no handler for."""
    ledger, routes = app.ledger, _claimed_routes(app)
    return ledger.read_sync(lambda tx: fleet.due_elsewhere(tx, ledger.estimate(), routes))


def count_throttled(app: AppInternals) -> tuple[Count, int | None]:
    """Return the count of this application's due but blocked deliveries, and when the first is unblocked."""
    ledger, routes = app.ledger, _claimed_routes(app)
    return ledger.read_sync(lambda tx: fleet.count_throttled(tx, ledger.estimate(), routes))


def is_idle(app: AppInternals) -> bool:
    """Return whether this application's handlers have no waiting or running deliveries."""
    return not run_coroutine(app.ledger.outstanding(_claimed_routes(app)))


def worker_routes(app: AppInternals) -> list[fleet.Route]:
    """Return the ``(handler, envelope version)`` pairs that this application's workers run."""
    runs = app.worker_settings._runs
    jobs = [job for job in app.job_handlers.values() if runs(job.name, job.django_queues)]
    routes = [(job.name, version) for job in jobs for version in sorted(job.envelope_versions)]
    return [*routes, (WebhookHandler.name, CURRENT_VERSION)] if runs(WebhookHandler.name) else routes


def pool_routes(app: AppInternals) -> PoolRoutes:
    """Return the routes of the pools that this application's workers run."""
    declared = {job.name: job.pool for job in app.job_handlers.values() if job.pool is not None}
    priorities = {job.name: job.priority for job in app.job_handlers.values() if job.django_queues and job.pool}
    return PoolRoutes(app.ledger, worker_routes(app), declared, app.worker_settings.pools, priorities)


def _claimed_routes(app: AppInternals) -> list[fleet.Route]:
    pools = pool_routes(app)
    pools.learn(pools.read_waiting())
    return pools.routes


def next_due(app: AppInternals) -> BurstResult:
    """Report when this application next has work to do."""
    blocked_count, unblocked_at = count_throttled(app)
    # Blocked deliveries are already due, so use their unblock time or the next future due time.
    due_after = app.ledger.estimate() if blocked_count.count else -1
    next_due_at = run_coroutine(app.ledger.next_due(_claimed_routes(app), due_after))
    return build_burst_result(
        app, min((at for at in (next_due_at, unblocked_at) if at is not None), default=None), blocked_count
    )
