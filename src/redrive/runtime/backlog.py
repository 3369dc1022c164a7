"""Queries about an application's remaining work. All of them block."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from redrive.domain.envelope import CURRENT_VERSION
from redrive.ledger.lifecycle import turns
from redrive.ledger.records import NONE, Count, Record
from redrive.ledger.stats import fleet
from redrive.ledger.tables import schedules, tenant_schedules
from redrive.process.event_loops import run_coroutine
from redrive.webhooks.handler import WebhookHandler
from redrive.worker.pool_routes import PoolRoutes

if TYPE_CHECKING:
    from redrive.runtime.application import Application


@dataclass(frozen=True, slots=True)
class BurstResult(Record):
    """The result of a burst run, which ends when no due delivery can be claimed."""

    next_due_at: int | None
    """When a delivery or schedule is next due or unblocked, in UTC microseconds of ledger time. None if never."""
    next_due_us: int | None
    """Microseconds until ``next_due_at``, or None."""
    due_elsewhere: Count = NONE
    """Due deliveries for handlers or envelope versions that this worker does not have."""
    kept_back: Count = NONE
    """Due deliveries for this worker's handlers that a pause, block, circuit breaker or rate limit delays."""


def build_burst_result(app: Application, next_due_at: int | None, kept: Count) -> BurstResult:
    """Report when work is next due, including schedules, after a burst run (which exits once nothing is due).

    ``kept`` counts the due deliveries that a pause, circuit breaker or rate limit delays.
    """
    now = app.ledger.estimate()
    if (blocked_due_at := app.ledger.peek_sync(lambda tx: turns.next_due_at(tx, now))) is not None:
        next_due_at = min(blocked_due_at, next_due_at or blocked_due_at)
    runs = app.worker_settings.runs
    if served_schedules := {name: schedule for name, schedule in app.known_schedules.items() if runs(schedule.handler)}:
        next_schedule_at = app.ledger.read_sync(lambda tx: schedules.next_wakeup_at(tx, now, served_schedules))
        next_due_at = min((at for at in (next_due_at, next_schedule_at) if at is not None), default=None)
    if not app.is_sandboxed and (handlers := set(filter(runs, app.job_handlers))):
        next_schedule_at = app.ledger.read_sync(lambda tx: tenant_schedules.next_wakeup_at(tx, handlers))
        next_due_at = min((at for at in (next_due_at, next_schedule_at) if at is not None), default=None)
    next_due_us = None if next_due_at is None else max(0, next_due_at - now)
    return BurstResult(next_due_at, next_due_us, due_elsewhere(app), kept)


def due_elsewhere(app: Application) -> Count:
    """Count due deliveries that this application has no handler for."""
    ledger, routes = app.ledger, _claimed_routes(app)
    return ledger.read_sync(lambda tx: fleet.due_elsewhere(tx, ledger.estimate(), routes))


def count_throttled(app: Application) -> tuple[Count, int | None]:
    """Return the count of this application's due but blocked deliveries, and when the first is unblocked."""
    ledger, routes = app.ledger, _claimed_routes(app)
    return ledger.read_sync(lambda tx: fleet.count_throttled(tx, ledger.estimate(), routes))


def is_idle(app: Application) -> bool:
    """Return whether this application's handlers have no waiting or running deliveries."""
    return not run_coroutine(app.ledger.outstanding(_claimed_routes(app)))


def worker_routes(app: Application) -> list[fleet.Route]:
    """Return the ``(handler, envelope version)`` pairs that this application's workers run."""
    routes = [(job.name, version) for job in app.job_handlers.values() for version in sorted(job.envelope_versions)]
    runs = app.worker_settings.runs
    return [route for route in (*routes, (WebhookHandler.name, CURRENT_VERSION)) if runs(route[0])]


def pool_routes(app: Application) -> PoolRoutes:
    """Return the routes of the pools that this application's workers run."""
    declared = {job.name: job.pool for job in app.job_handlers.values() if job.pool is not None}
    return PoolRoutes(app.ledger, worker_routes(app), declared, app.worker_settings.pools)


def _claimed_routes(app: Application) -> list[fleet.Route]:
    pools = pool_routes(app)
    pools.learn(pools.read_waiting())
    return pools.routes


def next_due(app: Application) -> BurstResult:
    """Report when this application next has work to do."""
    blocked_count, unblocked_at = count_throttled(app)
    # Blocked deliveries are already due, so use their unblock time or the next future due time.
    due_after = app.ledger.estimate() if blocked_count.count else -1
    next_due_at = run_coroutine(app.ledger.next_due(_claimed_routes(app), due_after))
    return build_burst_result(
        app, min((at for at in (next_due_at, unblocked_at) if at is not None), default=None), blocked_count
    )
