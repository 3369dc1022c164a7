"""``redrive worker relay``: the relay role in a process that runs no deliveries, so that workers can scale to zero."""

import asyncio
import contextlib
import secrets
from functools import partial

from redrive.errors import ConfigError, LedgerError, RedriveError
from redrive.ledger.stats.duties import DutyRole
from redrive.ledger.tables.location import check_still_usable
from redrive.process.threads import to_daemon_thread
from redrive.runtime.hook_runner import HookRunner
from redrive.runtime.internals import AppInternals
from redrive.runtime.periodic import DutyHost, check_schedules, create_duties
from redrive.runtime.probe_reports import ProbeReporter
from redrive.runtime.relay_role import RelayRole
from redrive.runtime.runner import enable_logs, prepare_ledger, run_loop
from redrive.runtime.selection import select_handlers
from redrive.runtime.sensitive_sources import check_sensitive_sources
from redrive.runtime.stop_signals import StopSignals, stop_signals
from redrive.worker.closer import OutcomeWriter
from redrive.worker.duties import Duty
from redrive.worker.heartbeat import Heartbeat
from redrive.worker.queues.broker import TicketBroker
from redrive.worker.queues.url import DATABASE
from redrive.worker.reaper import reap
from redrive.worker.registration import Registration
from redrive.worker.tally import WorkerStatistics


def run(app: AppInternals, probe_fd: int | None = None) -> None:
    """Run a relay until SIGTERM or SIGINT. ``probe_fd`` is the probe server's pipe for progress reports."""

    async def main(signals: StopSignals) -> None:
        stop = asyncio.Event()
        signals.handle_in_loop(stop.set)
        with ProbeReporter(probe_fd, app, stop) as reporter:
            await relay(app, stop, reporter)

    with stop_signals() as signals:
        run_loop(main(signals))


async def relay(app: AppInternals, stop: asyncio.Event, reporter: ProbeReporter | None = None) -> None:
    """Send wake-up messages to workers, run schedules and maintain the ledger until ``stop`` is set.

    Raises:
        ConfigError: The application's mechanism is not a broker.
        LedgerVersion: A newer release applied a breaking migration.
    """
    if app.mechanism == DATABASE:
        raise ConfigError(
            "a relay needs a broker, but mechanism is database",
            param="mechanism",
            hint="set mechanism to a Redis, RabbitMQ or SQS URL, or run redrive worker, which needs no relay",
        )
    enable_logs()
    select_handlers(app)
    check_schedules(app)
    check_sensitive_sources(app)
    broker = TicketBroker(app.mechanism, app.environment)
    try:
        prepare = partial(prepare_ledger, app, stop)
        await prepare()
        # Schedules belong to a worker row. This one has no routes or slots, so it never counts as capacity.
        grants = [job.grant for job in app.job_handlers.values()]
        name, version = f"wrk_{secrets.token_hex(8)}_relay", app.worker_settings.app_version
        register = partial(app.ledger.register_worker, name, (), grants, 0, version)
        registration = Registration(register, stop, app.random, prepare)
        if await registration.start():
            async with HookRunner(app).running(stop):
                await _serve(app, RelayRole(app, broker), registration, stop, reporter)
    finally:
        await broker.close()


async def _serve(
    app: AppInternals,
    role: RelayRole,
    registration: Registration,
    stop: asyncio.Event,
    reporter: ProbeReporter | None,
) -> None:
    """Run the relay's tasks and heartbeat until ``stop`` is set, then give up the role and deregister.

    The relay role belongs to one elected process, which wakes workers and runs maintenance for them.
    """
    ledger, lease_s, loop = app.ledger, app.worker_settings.lease_s, asyncio.get_running_loop()
    version_errors: list[LedgerError] = []

    def on_version_error(error: LedgerError) -> None:
        version_errors.append(error)
        loop.call_soon_threadsafe(stop.set)

    heartbeat = Heartbeat(
        partial(registration.extend, ledger.extend_sync, int(lease_s * 1e6)),
        list,  # returns the held leases, and a relay has none
        lease_s,
        partial(check_still_usable, ledger),
        on_version_error,
        app.random,
        ledger_time=ledger.estimate,
    )
    heartbeat.start()
    if reporter is not None:
        reporter.watch_relay(heartbeat)
    tasks = [duty.task for duty in _create_relay_duties(app, role, registration, heartbeat)]
    serve_task = asyncio.create_task(role.serve(tasks, dedicated=True))
    serve_task.add_done_callback(lambda _: stop.set())
    try:
        await stop.wait()
        if serve_task.done():
            serve_task.result()
    finally:
        serve_task.cancel()
        await asyncio.wait({serve_task}, timeout=5.0)
        await to_daemon_thread(heartbeat.stop, 1.0)
        await role.hand_over()
        with contextlib.suppress(RedriveError, TimeoutError):
            await asyncio.wait_for(ledger.retire_worker(registration.number), 1.0)
    if version_errors:
        raise version_errors[0]


def _create_relay_duties(
    app: AppInternals, role: RelayRole, registration: Registration, heartbeat: Heartbeat
) -> list[Duty]:
    """Return the relay's duties. Its statistics are the lost attempts that it reaps."""
    ledger, statistics = app.ledger, WorkerStatistics()
    outcome_writer = OutcomeWriter(ledger, registration.number, lambda: None, app.random)
    reap_expired = partial(
        reap,
        ledger,
        role.routes,
        outcome_writer,
        heartbeat.loss_cutoff,
        app.random,
        reaped=lambda reap_result: statistics.counts.record_lost(reap_result.lost, reap_result.interrupted),
    )

    async def report() -> None:
        if (worker_report := statistics.drain_report()) is not None:
            await ledger.report(registration.number, worker_report, app.worker_settings.breaker)

    return create_duties(app, DutyHost(DutyRole.RELAY, lambda: registration.number, reap_expired, report))
