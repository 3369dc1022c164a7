"""Worker startup, event loop, signal handling and shutdown."""

import asyncio
import contextlib
import logging
import math
import secrets
import sys
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import Any, Final

from redrive.domain.ports import ISOLATED_SUFFIX
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput, LedgerBusy
from redrive.ledger.maintenance.shared_retention import check_periods, read_periods
from redrive.ledger.opening import open_ledger
from redrive.ledger.stats.duties import DutyRole
from redrive.ledger.tables.location import check_still_usable, require_original
from redrive.ledger.tables.retention import record_explicit_rules, update_default_rules
from redrive.process.event_loops import call_in_loop, isolate_event_loops, loop_factory
from redrive.process.ownership import sharing_running_threads
from redrive.process.preload import preload_modules
from redrive.process.threads import to_daemon_thread
from redrive.process.unix import require_unix
from redrive.runtime import isolation, open_files
from redrive.runtime.backlog import BurstResult, build_burst_result, count_throttled, pool_routes
from redrive.runtime.children import WorkerChildren
from redrive.runtime.consuming import Consumers
from redrive.runtime.database_worker import DatabaseWorker
from redrive.runtime.deployment import start_deployment
from redrive.runtime.gc_tuning import reduce_gc_frequency
from redrive.runtime.handlers import WorkerHandlers, open_handlers, wrap_jobs
from redrive.runtime.hook_runner import HookRunner
from redrive.runtime.internals import AppInternals
from redrive.runtime.isolated_jobs import requiring_processes
from redrive.runtime.job_process import inherited_channel, is_job_process, serve
from redrive.runtime.main_thread import MainThread
from redrive.runtime.parent_reports import ReportingMechanism, notify_parent
from redrive.runtime.periodic import DutyHost, alert_standby, create_duties
from redrive.runtime.probe_reports import ProbeReporter, longest_handler_s
from redrive.runtime.recycling import create_recycler, without_start_delay
from redrive.runtime.selection import select_handlers
from redrive.runtime.sensitive_sources import check_sensitive_sources
from redrive.runtime.stop_signals import StopSignals, stop_signals
from redrive.runtime.supervisor import EXIT_TIMEOUT_S, force_exit_after
from redrive.runtime.template_process import is_template, serve_forks
from redrive.runtime.ticket_worker import TicketWorker
from redrive.webhooks.secrets import SecretUnavailable
from redrive.webhooks.services import DeclaredServices
from redrive.worker import scopes
from redrive.worker.duties import Duties
from redrive.worker.engine import Worker
from redrive.worker.maintenance import Maintenance
from redrive.worker.pool_routes import PoolRoutes
from redrive.worker.queues.database import DatabaseMechanism
from redrive.worker.queues.url import DATABASE
from redrive.worker.registration import register_with_retry, run_unless_stopped
from redrive.worker.siblings import Siblings
from redrive.worker.text_log import shorten_text_logs
lazy from redrive.endpoints import upkeep

_CLAIM_HEAD_START_S: Final = 0.002
"""Seconds by which duties hear of new work later than the claim loop. In an idle worker they share one connection."""
_log = logging.getLogger("redrive.worker")


def run_loop[T](main: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine in a new event loop, using uvloop if available."""
    isolate_event_loops()
    if is_job_process():
        return MainThread().run(main, loop_factory())
    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        return runner.run(main)


def run(
    app: AppInternals,
    *,
    until_idle: bool = False,
    burst: bool = False,
    linger: float | timedelta | str = 0.0,
    solo: int | None = None,
    solo_command: Sequence[str] | None = None,
    owned: bool = False,
    probe_fd: int | None = None,
) -> BurstResult | None:
    """Run :func:`work` with signal handling: SIGTERM or SIGINT drains, and a second SIGINT exits immediately.

    Set ``owned`` if the process runs only this worker. After a signal or recycling, it then exits soon after draining,
    even if handlers have left threads running. ``probe_fd`` is the probe server's pipe for progress reports.
    """
    require_unix("running a worker")
    if is_template():
        preload_modules()
        loop_factory()  # imports uvloop once for all children
        select_handlers(app)
        serve_forks(app, partial(run, app, solo=solo, owned=owned))
        return None
    drain_s = app.worker_settings.drain_s

    async def main(signals: StopSignals) -> BurstResult | None:
        stop = asyncio.Event()
        loop = asyncio.get_running_loop()
        threads = scopes.ScopedLoopThreads()
        loop.set_default_executor(threads)
        drain_deadline = math.inf

        def drain() -> None:
            nonlocal drain_deadline
            _log.info("draining")
            drain_deadline = time.monotonic() + drain_s
            stop.set()

        signals.handle_in_loop(drain)
        try:
            with ProbeReporter(probe_fd, app, stop) as reporter:
                return await work(
                    app,
                    until_idle=until_idle,
                    burst=burst,
                    linger=linger,
                    stop=stop,
                    solo=solo,
                    solo_command=solo_command,
                    reporter=reporter,
                )
        finally:
            # Outcomes have been recorded where possible. Leftover handler threads get the remaining drain time.
            threads.patience_s = max(0.0, min(drain_s, drain_deadline - time.monotonic()))
            if owned and (stop.is_set() or app.worker_settings._recycles):
                force_exit_after(threads.patience_s + EXIT_TIMEOUT_S)

    if solo is None:
        isolation.check_not_in_child()
    # The worker owns this process, so it may change interpreter settings (docs/decisions/0012).
    sys.setswitchinterval(0.0005)
    open_files.raise_limit(app.worker_settings)
    shared_threads = sharing_running_threads() if owned else contextlib.nullcontext()
    with shared_threads, reduce_gc_frequency(), stop_signals() as signals:
        return run_loop(main(signals))


def enable_logs() -> None:
    """Re-enable redrive's loggers.

    By default, ``logging.config.dictConfig`` disables existing loggers, which would hide handler errors from an
    application that configures logging after importing redrive.
    """
    for name, log in logging.root.manager.loggerDict.copy().items():  # other threads may be creating loggers
        if name.partition(".")[0] == "redrive" and isinstance(log, logging.Logger):
            log.disabled = False


async def work(
    app: AppInternals,
    *,
    until_idle: bool = False,
    burst: bool = False,
    linger: float | timedelta | str = 0.0,
    stop: asyncio.Event | None = None,
    solo: int | None = None,
    solo_command: Sequence[str] | None = None,
    reporter: ProbeReporter | None = None,
) -> BurstResult | None:
    """Run a worker for the application's jobs and webhooks in the current event loop.

    In an isolated child, ``solo`` is the file descriptor that connects it to the parent. The child has one slot, claims
    only deliveries that need isolation, and exits after being idle for ``linger`` (10 s outside a burst run).
    ``solo_command`` overrides the command that starts children. The descriptor is appended to it.

    Returns:
        A :class:`BurstResult` if a burst run finished without being stopped, otherwise None.

    Raises:
        LedgerVersion: A newer release applied a breaking migration. The worker drains first.
        EnvironmentMismatch: Another environment's ledger was restored over this one.
        LedgerCopied: The ledger is a copy, or a copy has replaced it.
    """
    preload_modules()
    enable_logs()
    shorten_text_logs()
    select_handlers(app)
    check_sensitive_sources(app)
    linger_s = _linger_s(linger, until_idle=until_idle, burst=burst)
    if solo is None:
        isolation.check_not_in_child()
    stop, hooks = stop or asyncio.Event(), HookRunner(app)
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(app.pinning_ledger())
        await stack.enter_async_context(hooks.running(stop))
        if stop.is_set():
            return None  # the start hooks may not have finished
        shorten_text_logs()  # a start hook may have configured logging
        if solo is None:
            worker = await _work(app, hooks, stop, until_idle, linger_s if burst else None, solo_command, reporter)
        elif (channel := inherited_channel()) is not None:
            await serve(app, wrap_jobs(app), channel)
            return None
        else:
            worker = await _work_in_child(app, hooks, stop, solo, linger_s if burst else isolation.IDLE_TIMEOUT_S)
        if not worker.burst.is_finished:
            return None
        blocked_count, _ = await to_daemon_thread(count_throttled, app)
        return await to_daemon_thread(build_burst_result, app, worker.burst.next_due_at, blocked_count)


async def _work(
    app: AppInternals,
    hooks: HookRunner,
    stop: asyncio.Event,
    until_idle: bool,
    linger_s: float | None,
    child_command: Sequence[str] | None,
    reporter: ProbeReporter | None,
) -> Worker:
    """Assemble and run a worker. With ``linger_s``, it is a burst run."""
    worker: Worker
    duties: Duties  # the worker and its duties call each other
    settings, exits_when_idle = app.worker_settings, until_idle or linger_s is not None
    prepare = partial(prepare_ledger, app, stop, is_burst=exits_when_idle)
    await prepare()
    webhook_slots, pools, siblings = open_files.webhook_slots(settings), pool_routes(app), Siblings.inherited()
    loop = asyncio.get_running_loop()
    wake = _from_any_thread(lambda: worker.wake(), lambda: loop.call_later(_CLAIM_HEAD_START_S, duties.on_new_work))
    source = DatabaseWorker(app) if app.mechanism == DATABASE else TicketWorker(app, temporary=exits_when_idle)
    children = WorkerChildren(app, child_command, wake, burst=linger_s is not None)
    consumers = Consumers(
        app, app.queues.values(), partial(hooks.has_more, lambda: duties.has_more()), bounded=exits_when_idle
    )
    await consumers.claim()
    recycler = create_recycler(settings, app.job_handlers, siblings, wake, solo=False)
    async with open_handlers(app, webhook_slots, child_command) as handlers:
        worker = _create_worker(
            app,
            source.mechanism,
            handlers,
            sync_extend=app.ledger.extend_sync,
            settings=settings,
            is_dormant=source.is_dormant,
            on_solo=children.on_demand,
            has_more_work=consumers.has_more,
            prepare=prepare,
            on_recorded=lambda: duties.on_outcomes(),
            on_blocked=alert_standby(app),
            pools=pools,
            webhook_slots=webhook_slots,
            siblings=siblings,
            recycler=recycler,
            uses_tickets=source.uses_tickets,
        )
        if reporter is not None:
            reporter.watch_worker(worker)
        host = _host(worker, DutyRole.WORKER | DutyRole.RELAY, pools, source.is_dormant, exits_when_idle)
        duties = Duties(app.ledger, create_duties(app, host), until_idle=until_idle)
        tasks = source.jobs(duties.tasks if recycler is None else without_start_delay(duties.tasks), host.number)
        async with (
            _supervising(app, worker, stop),
            source.listening(worker, wake),
            children.running(worker, stop),
            consumers.running(stop),
            requiring_processes(handlers.by_name, worker.stop) if exits_when_idle else contextlib.nullcontext(),
        ):
            try:
                await worker.run(Maintenance(tasks, app.random), until_idle=until_idle, linger_s=linger_s)
            finally:
                if not app.is_sandboxed:
                    worker.keep_leftover_leases(partial(open_ledger, app.place, app.environment, app.clock))
    return worker


async def _work_in_child(
    app: AppInternals, hooks: HookRunner, stop: asyncio.Event, parent_fd: int, linger_s: float
) -> Worker:
    """Assemble and run the worker of an isolated child process, which has one slot and no schedules or consumers."""
    worker: Worker
    duties: Duties
    settings, pools, source = replace(app.worker_settings, slots=1, threads=None), pool_routes(app), DatabaseWorker(app)
    wake, siblings = _from_any_thread(lambda: worker.wake()), Siblings.inherited()
    recycler = create_recycler(settings, app.job_handlers, siblings, wake, solo=True)
    mechanism = ReportingMechanism(app.ledger, app.random, parent_fd)
    async with open_handlers(app, 0, None) as handlers:
        worker = _create_worker(
            app,
            mechanism,
            handlers,
            sync_extend=partial(mechanism.extend, app.ledger.extend_sync),
            settings=settings,
            is_isolated_child=True,
            has_more_work=partial(hooks.has_more, lambda: duties.has_more()),
            pools=pools,
            siblings=siblings,
            recycler=recycler,
        )
        host = _host(worker, DutyRole.CHILD, pools, source.is_dormant, True)
        duties = Duties(app.ledger, create_duties(app, host))
        tasks = source.jobs(duties.tasks if recycler is None else without_start_delay(duties.tasks), host.number)
        async with _supervising(app, worker, stop), source.listening(worker, wake):
            notify_parent(parent_fd, isolation.READY)
            await worker.run(Maintenance(tasks, app.random), linger_s=linger_s)
    return worker


def _create_worker(
    app: AppInternals,
    mechanism: DatabaseMechanism,
    handlers: WorkerHandlers,
    *,
    is_isolated_child: bool = False,
    **options: Any,
) -> Worker:
    ledger = app.ledger
    return Worker(
        ledger,
        mechanism,
        handlers.by_name,
        name=f"wrk_{secrets.token_hex(8)}" + (ISOLATED_SUFFIX if is_isolated_child else ""),
        random=app.random,
        sync_check=partial(check_still_usable, ledger),
        grants=[job.grant for job in app.job_handlers.values()],
        is_isolated_child=is_isolated_child,
        max_handler_s=longest_handler_s(app),
        account=handlers.account,
        hang_ledger=ledger,
        decrypt=lambda lease: app.cipher.decrypt_lease(lease),
        **options,
    )


def _host(
    worker: Worker, roles: DutyRole, pools: PoolRoutes, is_dormant: Callable[[], bool], exits_when_idle: bool
) -> DutyHost:
    async def discover_pools() -> bool:
        return not is_dormant() and await pools.discover(worker.wake)  # a dormant worker leaves this to the relay

    host = DutyHost(roles, lambda: worker.number, worker.reap, worker.report, worker.tally.urgent, discover_pools)
    return replace(
        host, exits_when_idle=exits_when_idle, is_draining=lambda: worker.is_stopping, needs_report=worker.needs_report
    )


def _from_any_thread(*callbacks: Callable[[], object]) -> Callable[[], None]:
    """Return a thread-safe function that runs ``callbacks`` in the current event loop, unless it has closed."""
    loop = asyncio.get_running_loop()

    def run_all() -> None:
        for callback in callbacks:
            callback()

    return partial(call_in_loop, loop, run_all)


@contextlib.asynccontextmanager
async def _supervising(app: AppInternals, worker: Worker, stop: asyncio.Event) -> AsyncIterator[None]:
    """Stop the worker when ``stop`` is set. If it cannot record its shutdown, keep ``app.close()`` from waiting."""
    stopped = asyncio.create_task(stop.wait())
    stopped.add_done_callback(lambda _: worker.stop())
    try:
        yield
    finally:
        stopped.cancel()
        await asyncio.wait({stopped})
        if not worker.retired:
            app.hurry()


def _linger_s(linger: float | timedelta | str, *, until_idle: bool, burst: bool) -> float:
    """Return ``linger`` in seconds. Raise :class:`InvalidInput` for an invalid combination of options."""
    if until_idle and burst:
        raise InvalidInput("until_idle and burst cannot be used together", param="burst")
    linger_s = duration_us(linger, "linger") / 1e6
    if linger_s and not burst:
        raise InvalidInput("linger requires burst", param="linger", hint="pass burst=True, or omit linger")
    return linger_s


async def prepare_ledger(app: AppInternals, stopping: asyncio.Event, *, is_burst: bool = False) -> None:
    """Refuse a copy, finish interrupted enabling or disabling of destinations, and store the configured settings."""
    if app.endpoint_template is not None:
        upkeep.check_template(app.endpoint_template, app.signing.schemes, app.job_handlers)
    ledger = app.ledger  # an unreachable ledger is an error here, and is not retried

    def announce() -> None:
        require_original(ledger)
        start_deployment(app, is_burst=is_burst)

    # First, so that a refused worker changes nothing.
    await register_with_retry(partial(to_daemon_thread, announce), stopping, app.random)
    with contextlib.suppress(LedgerBusy):  # a maintenance task retries this
        await run_unless_stopped(stopping, to_daemon_thread(app.destinations._reconcile))
    if app.signing.keys:
        with contextlib.suppress(LedgerBusy, SecretUnavailable):  # the next worker to start stores it
            store = partial(ledger.transact_sync, app.cipher.store_hash_key, "maintenance")
            await run_unless_stopped(stopping, to_daemon_thread(store))
    if app.services is not None:
        services = DeclaredServices(app.ledger, app.services, app.address_policy, app.name)
        await run_unless_stopped(stopping, to_daemon_thread(_apply_services, services))
    if app.configured_limits is not None or app.declared_rates:
        await run_unless_stopped(stopping, to_daemon_thread(app.limits.apply))
    with contextlib.suppress(LedgerBusy):  # the next worker to start records it
        await run_unless_stopped(stopping, to_daemon_thread(_record_retention, app))
    if app.endpoint_template is not None:
        await run_unless_stopped(stopping, to_daemon_thread(upkeep.adopt_template, app.ledger, app.endpoint_template))


def _apply_services(services: DeclaredServices) -> None:
    for change in services.apply(is_worker=True):
        _log.warning("applied the configuration of service %s", change)  # info is hidden by default
    for finding in services.check():
        if finding.state != "ok":
            _log.warning("%s; %s", finding.value, finding.advice)


def _record_retention(app: AppInternals) -> None:
    """Keep processes that lack this worker's retention settings from deleting deliveries that this worker keeps."""
    rules = app.retention
    if rules is not None and app.has_explicit_retention:
        app.ledger.transact_sync(record_explicit_rules, "maintenance")
    elif rules is not None:
        app.ledger.transact_sync(partial(update_default_rules, rules=rules), "maintenance")
    for finding in check_periods(rules, read_periods(app.ledger)):
        _log.warning("%s; %s", finding.value, finding.advice)
