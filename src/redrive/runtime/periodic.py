"""A worker's periodic maintenance tasks and their intervals."""

from __future__ import annotations

import threading
from collections.abc import Awaitable, Callable
from functools import cache, partial
from typing import TYPE_CHECKING, Final

from redrive.domain.handlers import CLEANUP, OWN_RETENTION, SWEEP
from redrive.errors import ConfigError
from redrive.ledger.maintenance.election import try_acquire_turn
from redrive.ledger.maintenance.gate_cleaner import clean_up
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.maintenance.signals import WorkSignal
from redrive.ledger.statements import sql
from redrive.runtime.batch_watcher import watching_batches
from redrive.scheduling.tenant_scheduler import TenantScheduler
from redrive.webhooks.disabling import AutoDisabler
from redrive.worker.engine import Worker
from redrive.worker.maintenance import MaintenanceTask, in_thread
from redrive.worker.tally import INTERVAL_S as REPORT_S

if TYPE_CHECKING:
    from redrive.runtime.application import Application

ARCHIVE_INTERVAL_S: Final = 10.0
CLEANUP_INTERVAL_S: Final = 10.0
AUTO_DISABLE_INTERVAL_S: Final = 10.0
ENDPOINTS_TURN_S: Final = 5.0
RECONCILE_INTERVAL_S: Final = 60.0
FAILURES_INTERVAL_S: Final = 5.0
REPLAY_INTERVAL_S: Final = 3.0
RETENTION_INTERVAL_S: Final = 300.0
RETENTION_TURN_S: Final = 3600.0
TENANT_SCHEDULES_INTERVAL_S: Final = 1.5


def background_jobs(app: Application, worker: Worker, disabling: AutoDisabler, *, child: bool) -> list[MaintenanceTask]:
    """Return a worker's periodic maintenance tasks.

    A ``child`` process, which runs deliveries that may crash a worker, only recovers expired leases and deliveries
    (reaping) and reports statistics.
    """
    jobs = [
        MaintenanceTask("reaping", app.worker_settings.reap_s, worker.reap),
        MaintenanceTask("reporting statistics", REPORT_S, worker.report, urgent=worker.tally.urgent, per_worker=True),
    ]
    if not child and CLEANUP in app.job_handlers:  # in every worker, because a relay may lack the policies and handlers
        jobs.append(
            MaintenanceTask(
                "maintaining sweep archives",
                ARCHIVE_INTERVAL_S,
                in_thread(app.cleanup_policies.upkeep),
                per_worker=True,
            )
        )
    return jobs if child else [*jobs, *shared_jobs(app, disabling)]


def shared_jobs(app: Application, disabling: AutoDisabler) -> list[MaintenanceTask]:
    """Return the maintenance tasks that any one process can run for all workers."""
    jobs = [
        MaintenanceTask("cleaning up pauses and limits", CLEANUP_INTERVAL_S, in_thread(partial(clean_up, app.ledger))),
        MaintenanceTask(
            "checking disabled destinations",
            AUTO_DISABLE_INTERVAL_S,
            in_thread(partial(_check_destinations, app, disabling)),
        ),
        MaintenanceTask("reconciling held deliveries", RECONCILE_INTERVAL_S, in_thread(app.destinations.reconcile)),
        watching_batches(app),
        MaintenanceTask(
            "running replays", REPLAY_INTERVAL_S, in_thread(partial(_advance_replays, app)), signal=WorkSignal.REPLAYS
        ),
        MaintenanceTask("counting failures", FAILURES_INTERVAL_S, in_thread(partial(_count_failures, app))),
    ]
    if app.job_handlers:
        jobs.append(
            MaintenanceTask(
                "running tenants' schedules",
                TENANT_SCHEDULES_INTERVAL_S,
                in_thread(partial(_run_tenant_schedules, app)),
                signal=WorkSignal.TENANT_SCHEDULES,
            )
        )
    if app.retention is not None and app.retention.shortest is not None and not schedules_retention(app):
        retain = in_thread(partial(_run_retention, app))
        jobs.append(MaintenanceTask("retention", RETENTION_INTERVAL_S, retain, turn_s=RETENTION_TURN_S))
    if app.queues:
        from redrive.bridge.letters.background import import_jobs

        jobs += import_jobs(app.ledger, app.queues)
    return jobs


def schedules_retention(app: Application) -> bool:
    """Return whether a schedule runs ledger retention. Otherwise, one worker runs it about once an hour."""
    policies = [
        schedule.payload.get("policy") for schedule in app.known_schedules.values() if schedule.handler == SWEEP
    ]
    return OWN_RETENTION in policies


def check_schedules(app: Application) -> None:
    """Raise :class:`ConfigError` if a schedule needs a handler or setting that the application lacks."""
    for schedule in app.known_schedules.values():
        if schedule.handler not in app.job_handlers:
            raise ConfigError(
                f"schedule {schedule.name!r} runs handler {schedule.handler!r}, which this application does not have",
                param="schedules",
                hint="register that handler, or correct the handler name in the schedule",
            )
    if schedules_retention(app) and (app.retention is None or app.retention.shortest is None):
        raise ConfigError(
            "a schedule runs ledger retention, but no retention period is configured",
            param="retention",
            hint='for example, in redrive.toml: [retention] with delivered = "90d"',
        )


def _check_destinations(app: Application, disabling: AutoDisabler, stop: threading.Event) -> None:
    """Disable and probe failing destinations. If there are endpoints, one worker at a time also maintains them."""
    disabling.run_once(stop)
    if _has_endpoints(app) and try_acquire_turn(app.ledger, "endpoints", ENDPOINTS_TURN_S):
        _maintain_endpoints(app, stop)


def _maintain_endpoints(app: Application, stop: threading.Event) -> bool:
    """Run the workers' tasks for endpoints, and return whether they enqueued a notice."""
    from redrive.endpoints.upkeep import maintain

    return maintain(app.ledger, app.job_handlers, stop)


def _has_endpoints(app: Application) -> bool:
    return bool(app.ledger.peek_sync(lambda tx: tx.rows(sql("endpoint_any"))))


def finishing_endpoints(
    app: Application,
    disabling: AutoDisabler,
    report: Callable[[], Awaitable[None]],
    more: Callable[[], Awaitable[bool]] | None,
) -> Callable[[], Awaitable[bool]]:
    """Extend an idle worker's final check for work, so that a short run also enqueues its endpoints' health notices."""

    async def check() -> bool:
        if await in_thread(lambda stop: _has_endpoints(app))():
            await report()
            await in_thread(disabling.run_once)()
            if await in_thread(partial(_maintain_endpoints, app))():
                return True
        return more is not None and await more()

    return check


def _run_tenant_schedules(app: Application, stop: threading.Event) -> bool:
    """Enqueue the due runs of tenants' schedules, and return whether any were due. No schedule runs in a sandbox."""
    return not app.is_sandboxed and TenantScheduler(app.ledger, app.job_handlers, app._prepare_runs).tick(stop)


def finishing_tenant_schedules(
    app: Application, more: Callable[[], Awaitable[bool]] | None
) -> Callable[[], Awaitable[bool]]:
    """Extend an idle worker's final check for work, so that a short run also starts tenants' schedules."""

    async def check() -> bool:
        return await in_thread(partial(_run_tenant_schedules, app))() or (more is not None and await more())

    return check


def _count_failures(app: Application, stop: threading.Event) -> None:
    """Store the current failures for readers, if the backlog is large."""
    from redrive.insight.failures.snapshot import refresh_snapshot

    refresh_snapshot(app.ledger, stop)


def _advance_replays(app: Application, stop: threading.Event) -> None:
    """Advance active replays. The replay code is imported only if there are any."""
    if app.ledger.peek_sync(lambda tx: tx.rows(sql("redrive_live"))):
        app.releases.run(stop)


def finishing_replays(app: Application, more: Callable[[], Awaitable[bool]] | None) -> Callable[[], Awaitable[bool]]:
    """Extend an idle worker's final check for work, so that it stays while a replay has deliveries to queue."""
    releases = cache(lambda: app.releases)

    def advance(stop: threading.Event) -> bool:
        return bool(app.ledger.peek_sync(lambda tx: tx.rows(sql("redrive_live")))) and releases().advance()

    async def check() -> bool:
        return await in_thread(advance)() or (more is not None and await more())

    return check


def finishing_sweeps(app: Application, more: Callable[[], Awaitable[bool]] | None) -> Callable[[], Awaitable[bool]]:
    """Wrap ``more``, an idle worker's last check for work before it exits, to do cleanup maintenance first.

    That erases expired archives of deleted rows, and enqueues pending ``after_delete`` jobs.
    """

    async def check() -> bool:
        worked = CLEANUP in app.job_handlers and await in_thread(app.cleanup_policies.upkeep)()
        return worked or (more is not None and await more())

    return check


def _run_retention(app: Application, stop: threading.Event) -> None:
    """Delete expired ledger rows, sleeping after each batch for as long as the batch took."""
    if (rules := app.retention) is not None:  # default rules may have been withdrawn since the worker started
        purge(app.ledger, rules, between=lambda batch_s: not stop.wait(batch_s))
