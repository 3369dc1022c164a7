"""The code and intervals of the background duties that ``redrive.ledger.stats.duties`` lists."""

import asyncio
import contextlib
import logging
import threading
import time
from collections.abc import Awaitable, Callable, Generator, Iterator
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from redrive.config.alert_target import AlertTarget, AlertWebhook, resolve_alert_target
from redrive.domain.handlers import CLEANUP, OWN_RETENTION, SWEEP, WEBHOOK
from redrive.domain.units import DAY, SECOND
from redrive.errors import ConfigError, InvalidInput, RedriveError
from redrive.jobs.producer.job_spec import prepare_scheduled_job, scheduled_spec
from redrive.jobs.schedules.scheduler import Scheduler
from redrive.jobs.schedules.tenant_scheduler import TenantScheduler
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.breaker_probes import review_breakers
from redrive.ledger.maintenance.election import try_win_election
from redrive.ledger.maintenance.limit_cleaner import clean_up
from redrive.ledger.maintenance.purge import purge_in_steps
from redrive.ledger.maintenance.queue_stops import StopRecorder, read_stops
from redrive.ledger.maintenance.sensitive import erase_due
from redrive.ledger.maintenance.shared_retention import read_periods
from redrive.ledger.maintenance.signals import WorkSignal
from redrive.ledger.maintenance.swept_databases import read_locations
from redrive.ledger.statements import sql
from redrive.ledger.stats.duties import DutyKind, DutyRole
from redrive.ledger.stats.load import has_cleanup_worker
from redrive.ledger.tables.deployments import REFRESH_US
from redrive.ledger.tables.location import require_original
from redrive.ledger.tables.retention import longest_periods
from redrive.process.threads import to_daemon_thread
from redrive.runtime.batch_watcher import BatchWatcher
from redrive.runtime.deployment import describe_deployment, refresh_deployment
from redrive.runtime.failure_counter import FailureCounter
from redrive.runtime.turn_keeper import TurnKeeper
from redrive.runtime.wakeup_repairer import WakeupRepairer
from redrive.webhooks.disabling import AutoDisabler
from redrive.webhooks.job_deaths import announce_deaths
from redrive.webhooks.services import RENEW_S, DeclaredServices
from redrive.worker.duties import IDLE, Duty, FunctionDuty
from redrive.worker.jobs import JobHandler
from redrive.worker.maintenance import DutyResult, in_thread
from redrive.worker.middleware import with_middleware
from redrive.worker.pool_routes import DISCOVERY_INTERVAL_S
from redrive.worker.tally import INTERVAL_S as REPORT_S
lazy from redrive.alerts.details import NoticeSettings
lazy from redrive.alerts.duty import AlertDuty
lazy from redrive.alerts.standby import AlertStandby
lazy from redrive.brokers.dead_letters.background import import_duties
lazy from redrive.endpoints.upkeep import maintain
lazy from redrive.operations.erasure.engine import erase_late_publishes
lazy from redrive.operations.replays.driver import ReplayDriver
lazy from redrive.runtime.internals import AppInternals

ARCHIVE_INTERVAL_S: Final = 10.0
BREAKERS_INTERVAL_S: Final = 10.0
CLEANUP_INTERVAL_S: Final = 10.0
AUTO_DISABLE_INTERVAL_S: Final = 15.0
ENDPOINTS_INTERVAL_S: Final = 10.0
ENDPOINTS_ELECTION_S: Final = 5.0
ERASURES_INTERVAL_S: Final = 10.0
RECONCILE_INTERVAL_S: Final = 60.0
FAILURES_INTERVAL_S: Final = 5.0
REPLAY_INTERVAL_S: Final = 3.0
RETENTION_INTERVAL_S: Final = 300.0
RETENTION_ELECTION_S: Final = 3600.0
SCHEDULE_INTERVAL_S: Final = 1.0
TENANT_SCHEDULES_INTERVAL_S: Final = 1.5
_LATE_PUBLISH_US: Final = 7 * DAY
"""Time after an erasure during which workers look for publishes that committed too late for it."""
_PURGE_SLICE_S: Final = 0.05
"""Seconds after which a run of retention or of an erasure starts no further transaction."""
_log = logging.getLogger("redrive.worker")


@dataclass(frozen=True, slots=True)
class DutyHost:
    """The worker or relay for which duties run."""

    roles: DutyRole
    number: Callable[[], int]
    """Returns the process's ID in the ledger."""
    reap: Callable[[], Awaitable[None]]
    report: Callable[[], Awaitable[None]]
    report_requested: asyncio.Event | None = None
    discover_pools: Callable[[], Awaitable[bool]] | None = None
    exits_when_idle: bool = False
    is_draining: Callable[[], bool] = lambda: False
    needs_report: Callable[[], bool] | None = None


def create_duties(app: AppInternals, host: DutyHost) -> list[Duty]:
    """Return the duties of a process, in the registry's order."""
    candidates = (*_job_duties(app, host), *_ledger_duties(app, host))
    duties = [duty for duty in candidates if duty.kind.roles & host.roles]
    failing = {stop.activity for stop in app.ledger.peek_sync(read_stops) if not stop.queue}
    for duty in duties:
        if duty.kind is not DutyKind.IMPORTS:  # an import records its failures with its queue
            duty.failures = StopRecorder(app.ledger, "", duty.name, is_failing=duty.name in failing)
    return sorted(duties, key=lambda duty: list(DutyKind).index(duty.kind))


def _ledger_duties(app: AppInternals, host: DutyHost) -> list[Duty]:
    """Return the duties that every application has."""
    ledger = app.ledger
    erase_sensitive = in_thread(partial(erase_due, ledger), reuse=True)
    return [
        TurnKeeper(ledger),
        BatchWatcher(ledger),
        _Replays(ledger),
        FunctionDuty(DutyKind.REAPING, app.worker_settings.reap_s, host.reap),
        FunctionDuty(
            DutyKind.STATISTICS, REPORT_S, host.report, urgent=host.report_requested, has_work=host.needs_report
        ),
        FunctionDuty(
            DutyKind.BREAKERS,
            BREAKERS_INTERVAL_S,
            in_thread(partial(review_breakers, ledger, app.worker_settings.breaker), reuse=True),
        ),
        FunctionDuty(
            DutyKind.DISABLING, AUTO_DISABLE_INTERVAL_S, in_thread(create_auto_disabler(app).run_once, reuse=True)
        ),
        _Endpoints(app),
        _service_duty(app),
        _Erasures(app),
        FunctionDuty(DutyKind.SENSITIVE, ERASURES_INTERVAL_S, erase_sensitive, signal=WorkSignal.SENSITIVE),
        FunctionDuty(DutyKind.HOLDS, RECONCILE_INTERVAL_S, _housekeeping(partial(_reconcile_deliveries, app))),
        FunctionDuty(DutyKind.LIMITS, CLEANUP_INTERVAL_S, _housekeeping(partial(clean_up, ledger))),
        FailureCounter(ledger, FAILURES_INTERVAL_S),
        WakeupRepairer(ledger),
    ]


def _job_duties(app: AppInternals, host: DutyHost) -> Iterator[Duty]:
    """Yield the duties that depend on the application's handlers and settings."""
    if host.discover_pools is not None:
        yield pool_discovery(host.discover_pools)
    if app.known_schedules:
        yield _Schedules(create_scheduler(app, host.number))
    if app.runs_schedules:
        tick = in_thread(TenantScheduler(app.ledger, {*app.job_handlers, WEBHOOK}, app.prepare_runs).tick)
        yield FunctionDuty(
            DutyKind.TENANT_SCHEDULES, TENANT_SCHEDULES_INTERVAL_S, tick, signal=WorkSignal.TENANT_SCHEDULES
        )
    if app.queues:
        yield from import_duties(app.ledger, app.queues, exits_when_idle=host.exits_when_idle)
    if CLEANUP in app.job_handlers:
        yield FunctionDuty(DutyKind.ARCHIVES, ARCHIVE_INTERVAL_S, in_thread(partial(_maintain_archives, app)))
    elif DutyKind.ARCHIVES.roles & host.roles and read_locations(app.ledger):
        yield FunctionDuty(DutyKind.ARCHIVES, ARCHIVE_INTERVAL_S, in_thread(partial(_expire_leftover_archives, app)))
    yield _deployment_duty(app, host)
    # A sandbox keeps every delivery for the test's assertions.
    if not app.is_sandboxed and _has_retention_period(app) and not schedules_retention(app):
        yield _Retention(app)
    if DutyKind.ALERTS.roles & host.roles and (create_alert_duty := _alert_duty_factory(app)):
        yield create_alert_duty()


def _deployment_duty(app: AppInternals, host: DutyHost) -> Duty:
    def refresh(stop: threading.Event) -> None:
        if not host.is_draining():  # a worker that drains for hours is not in conflict with its successor
            refresh_deployment(app.ledger, describe_deployment(app), host.number())

    first_run = asyncio.Event()
    if not host.exits_when_idle:
        first_run.set()  # until then, the ledger does not know that the deployment has a running worker
    return FunctionDuty(DutyKind.DEPLOYMENT, REFRESH_US / SECOND, _housekeeping(refresh), urgent=first_run)


def alert_standby(app: AppInternals) -> Callable[[], None]:
    """Return a function that sends the application's due alerts in the background, without the worker's event loop."""
    if (create_alert_duty := _alert_duty_factory(app)) is None:
        return lambda: None
    return AlertStandby(create_alert_duty).request_run


def _alert_duty_factory(app: AppInternals) -> Callable[[], Duty] | None:
    if app.alerts is None or app.is_sandboxed:
        return None
    settings = NoticeSettings(app.public_url, app.alert_error_message)
    return partial(AlertDuty, app.ledger, alert_receiver(app, app.alerts), app.random, settings)


def alert_receiver(app: AppInternals, setting: AlertTarget) -> JobHandler | AlertWebhook:
    """Return the URL that receives notices, or the handler with the application's middleware."""
    target, middleware = resolve_alert_target(setting, app.job_handlers), app.hooks._registered.job
    if isinstance(target, str):
        return with_middleware(app.job_handlers[target], middleware)
    return replace(target, proxy=app.signing.proxy)


def _service_duty(app: AppInternals) -> Duty:
    services = None
    if app.services is not None:
        services = DeclaredServices(app.ledger, app.services, app.address_policy, app.name)
    return FunctionDuty(DutyKind.SERVICES, RENEW_S, in_thread(partial(_maintain_services, app, services), reuse=True))


def _maintain_services(app: AppInternals, services: DeclaredServices | None, stop: threading.Event) -> bool:
    """Keep this worker's services in effect, if it declares any, and tell every service about its dead jobs."""
    for change in services.apply(is_worker=True) if services else ():
        _log.warning("applied the configuration of service %s", change)  # info is hidden by default
    return announce_deaths(app.ledger, app.publish_system_event, stop)


def _reconcile_deliveries(app: AppInternals, stop: threading.Event) -> None:
    """Hold, release or delete the deliveries that missed a change to their destination."""
    app.destinations._reconcile(stop)
    erased_after = app.ledger.estimate() - _LATE_PUBLISH_US
    for (tenant,) in app.ledger.peek_sync(lambda tx: tx.rows(sql("erase_late_tenants"), (erased_after,))):
        if not stop.is_set():
            erase_late_publishes(app.ledger, tenant)


def _maintain_archives(app: AppInternals, stop: threading.Event) -> bool:
    require_original(app.ledger)
    return app.cleanup_policies.upkeep(stop)


def _expire_leftover_archives(app: AppInternals, stop: threading.Event) -> bool:
    """Look after the archives of removed policies, unless a worker with policies does. It may know newer holds."""
    return not has_cleanup_worker(app.ledger) and _maintain_archives(app, stop)


def pool_discovery(discover: Callable[[], Awaitable[bool]]) -> Duty:
    """Return the duty that looks for new pools with ``discover``."""
    return FunctionDuty(DutyKind.POOLS, DISCOVERY_INTERVAL_S, discover, signal=WorkSignal.POOLS)


def create_auto_disabler(app: AppInternals) -> AutoDisabler:
    """Create the object that disables and probes the application's failing destinations."""
    rules = app.worker_settings.breaker
    after_us = rules.disable_us if rules.enabled else None
    return AutoDisabler(app.ledger, app.publish_system_event, after_us=after_us, probe_us=rules.probe_us)


def create_scheduler(app: AppInternals, number: Callable[[], int]) -> Scheduler:
    """Create the scheduler. ``number()`` returns the worker's ID in the ledger."""
    check_schedules(app)
    enqueue = partial(prepare_scheduled_job, app.job_handlers, app.max_payload_bytes)
    has_events = any(schedule.event_type for schedule in app.known_schedules.values())
    # A run that cannot be encrypted then delays only its own schedule.
    handlers = (app.job_handlers.get(schedule.handler) for schedule in app.known_schedules.values())
    has_sensitive_runs = any(handler is not None and handler.is_sensitive for handler in handlers)
    runs_application_code = app.hooks._registered.enqueue or app.run_senders
    prepare = app.prepare_runs if has_events or has_sensitive_runs or runs_application_code else None
    known, exclusive = app.known_schedules.values(), {name for name, _ in app.run_senders}
    return Scheduler(app.ledger, known, enqueue, number, prepare=prepare, exclusive=exclusive, application=app.name)


def schedules_retention(app: AppInternals) -> bool:
    """Return whether a schedule runs ledger retention. Otherwise, one worker runs it about once an hour."""
    policies = [
        schedule.payload.get("policy") for schedule in app.known_schedules.values() if schedule.handler == SWEEP
    ]
    return OWN_RETENTION in policies


def check_schedules(app: AppInternals) -> None:
    """Raise :class:`ConfigError` if a schedule's handler or setting is missing, and warn of an invalid payload."""
    for schedule in app.known_schedules.values():
        if (schedule.name, schedule.handler) in app.run_senders:  # it may send another application's task
            continue
        if schedule.event_type is None and schedule.handler not in app.job_handlers:
            raise ConfigError(
                f"schedule {schedule.name!r} runs handler {schedule.handler!r}, which this application does not have",
                param="schedules",
                hint="register that handler, or correct the handler name in the schedule",
            )
        if schedule.event_type is None and (handler := app.job_handlers[schedule.handler]).check_arguments:
            try:
                handler.check_arguments(scheduled_spec(schedule, next(schedule.timing.after(0)), handler).payload)
            except (InvalidInput, ConfigError) as error:  # one schedule must not stop all other work
                _log.warning("the runs of schedule %r will fail; correct its payload: %s", schedule.name, error.message)
    if schedules_retention(app) and not _has_retention_period(app):
        raise ConfigError(
            "a schedule runs ledger retention, but no retention period is configured",
            param="retention",
            hint='for example, in redrive.toml: [retention] with delivered = "90d"',
        )


def _has_retention_period(app: AppInternals) -> bool:
    return app.retention is not None and app.retention.shortest is not None


def _housekeeping(function: Callable[[threading.Event], object]) -> Callable[[], Awaitable[None]]:
    """Wrap a blocking function whose result is no reason for an idle worker to stay."""

    async def run() -> None:
        await in_thread(function, reuse=True)()

    return run


class _Schedules(Duty):
    """Enqueues the runs of the application's declared schedules."""

    def __init__(self, scheduler: Scheduler) -> None:
        super().__init__(DutyKind.SCHEDULES, SCHEDULE_INTERVAL_S)
        self._scheduler = scheduler

    async def _run(self, final: bool) -> DutyResult:
        scheduler = self._scheduler
        if not (final or scheduler.is_due):
            return IDLE
        return DutyResult(await in_thread((lambda stop: scheduler.tick_now()) if final else scheduler.tick)())


class _Endpoints(Duty):
    """Sends the endpoints' health notices and applies their template, in one worker at a time."""

    def __init__(self, app: AppInternals) -> None:
        super().__init__(DutyKind.ENDPOINTS, ENDPOINTS_INTERVAL_S)
        self._ledger, self._handlers = app.ledger, app.job_handlers

    async def _run(self, final: bool) -> DutyResult:
        return DutyResult(await in_thread(partial(self._maintain, final), reuse=True)())

    def _maintain(self, final: bool, stop: threading.Event) -> bool:
        if not self._ledger.peek_sync(lambda tx: tx.rows(sql("endpoint_any"))):
            return False
        is_elected = final or try_win_election(self._ledger, "endpoints", ENDPOINTS_ELECTION_S)
        return is_elected and maintain(self._ledger, self._handlers, stop)


class _Replays(Duty):
    """Advances the live replays. The replay code is imported only if there are any."""

    def __init__(self, ledger: Ledger) -> None:
        super().__init__(DutyKind.REPLAYS, REPLAY_INTERVAL_S, signal=WorkSignal.REPLAYS)
        self._ledger = ledger
        self._driver: ReplayDriver | None = None

    async def _run(self, final: bool) -> DutyResult:
        return await in_thread(lambda stop: self._step(final))()

    def _step(self, final: bool) -> DutyResult:
        if self._driver is None:
            if not self._ledger.peek_sync(lambda tx: tx.rows(sql("replay_steppable"), (self._ledger.estimate(),))):
                return IDLE
            self._driver = ReplayDriver(self._ledger)
        has_progressed, has_more, pause_s = self._driver.step_all(time.monotonic(), force=final)
        # Without a pause, the last step was passing over blocked items.
        return DutyResult(has_progressed or (has_more and not pause_s), again_s=pause_s, is_unfinished=has_more)


class _Erasures(Duty):
    """Continues the erasures of tenants that no caller is advancing. It rests for as long as each run took."""

    def __init__(self, app: AppInternals) -> None:
        super().__init__(DutyKind.ERASURES, ERASURES_INTERVAL_S, signal=WorkSignal.ERASURES)
        self._app = app

    async def _run(self, final: bool) -> DutyResult:
        return await in_thread(self._continue)()

    def _continue(self, stop: threading.Event) -> DutyResult:
        ledger, started_at = self._app.ledger, time.monotonic()
        for tenant, due_at in ledger.peek_sync(lambda tx: tx.rows(sql("tenant_erasure_next"))):
            if due_at <= ledger.estimate():
                self._app.cleanup_policies._tenant_eraser().run_in_worker(tenant, _PURGE_SLICE_S)
                return DutyResult(worked=True, rest_s=time.monotonic() - started_at, again_s=0.0)
        return IDLE


class _Retention(Duty):
    """Deletes expired ledger rows, in one worker about once an hour. It rests for as long as each run took."""

    def __init__(self, app: AppInternals) -> None:
        super().__init__(DutyKind.RETENTION, RETENTION_INTERVAL_S)
        self._app = app
        self._purge: Generator[None] | None = None
        """The remaining steps of the purge in progress."""
        self._is_elected = False
        """Whether this worker was elected and has not finished. After a failure, it retries without an election."""

    async def _run(self, final: bool) -> DutyResult:
        return await in_thread(self._continue)()

    def _continue(self, stop: threading.Event) -> DutyResult:
        purge, self._purge = self._purge, None
        if purge is None:
            rules = self._app.retention  # default rules may have been withdrawn since the worker started
            if rules is None or not (
                self._is_elected or try_win_election(self._app.ledger, "retention", RETENTION_ELECTION_S)
            ):
                return IDLE
            self._is_elected = True
            purge = purge_in_steps(self._app.ledger, longest_periods(rules, read_periods(self._app.ledger)))
        started_at = time.monotonic()
        for _ in purge:
            if (elapsed_s := time.monotonic() - started_at) >= _PURGE_SLICE_S or stop.is_set():
                self._purge = purge
                return DutyResult(worked=True, rest_s=elapsed_s, again_s=0.0)
        self._is_elected = False
        return IDLE

    async def _close(self) -> None:
        purge, self._purge, self._is_elected = self._purge, None, False
        if purge is not None:
            with contextlib.suppress(RedriveError):  # only the audit entry is lost
                await to_daemon_thread(purge.close)
