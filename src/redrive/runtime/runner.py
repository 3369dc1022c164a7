"""Worker startup, event loop, signal handling and shutdown."""

from __future__ import annotations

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
from typing import TYPE_CHECKING, Any, Final, TypeVar

from redrive.bridge.outbox import open_outboxes
from redrive.domain.handlers import has_registered_destinations
from redrive.domain.ports import Mechanism
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput, LedgerBusy
from redrive.ledger.maintenance.election import try_acquire_turn
from redrive.ledger.maintenance.signals import read_signals
from redrive.ledger.migrate import check_running
from redrive.ledger.opening import is_postgres
from redrive.ledger.tables.retention import record_explicit_rules, update_default_rules
from redrive.process.event_loops import isolate_event_loops, loop_factory
from redrive.process.threads import LoopThreads, to_daemon_thread
from redrive.process.unix import require_unix
from redrive.producer.job_spec import prepare_scheduled_job
from redrive.queues.database import DatabaseMechanism
from redrive.queues.url import DATABASE
from redrive.runtime import isolation, open_files
from redrive.runtime.backlog import BurstResult as BurstResult  # re-exported for compatibility with 0.3.0
from redrive.runtime.backlog import build_burst_result, count_throttled, pool_routes
from redrive.runtime.batch_watcher import finishing_batches
from redrive.runtime.consuming import Consumers
from redrive.runtime.gc_tuning import reduce_gc_frequency
from redrive.runtime.hook_runner import HookRunner
from redrive.runtime.isolated_jobs import isolated_handlers
from redrive.runtime.job_process import inherited_channel, serve
from redrive.runtime.parent_reports import ReportingMechanism, notify_parent
from redrive.runtime.periodic import (
    background_jobs,
    check_schedules,
    finishing_endpoints,
    finishing_replays,
    finishing_sweeps,
    finishing_tenant_schedules,
)
from redrive.runtime.pools import discovery_task, finishing_pools
from redrive.runtime.probe_reports import ProbeReporter, longest_handler_s
from redrive.runtime.recycling import create_recycler, without_start_delay
from redrive.runtime.selection import select_handlers
from redrive.runtime.stop_signals import StopSignals, stop_signals
from redrive.runtime.supervisor import EXIT_TIMEOUT_S, force_exit_after
from redrive.runtime.ticket_worker import TicketWorker
from redrive.runtime.turn_keeper import TurnKeeper
from redrive.scheduling.scheduler import Scheduler
from redrive.webhooks.catalog import DestinationCache
from redrive.webhooks.disabling import AutoDisabler
from redrive.webhooks.handler import WebhookHandler, wall_us
from redrive.webhooks.sender import Sender
from redrive.worker.engine import Worker
from redrive.worker.maintenance import Maintenance, MaintenanceTask, in_thread, on_signals
from redrive.worker.middleware import with_middleware
from redrive.worker.registration import run_unless_stopped
from redrive.worker.siblings import Siblings

if TYPE_CHECKING:
    from redrive.domain.ports import Handler
    from redrive.runtime.application import Application

T = TypeVar("T")
_log = logging.getLogger("redrive.worker")
SCHEDULE_INTERVAL_S: Final = 1.0
"""Seconds between checks for due schedules."""


def run_loop(main: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine in a new event loop, using uvloop if available."""
    isolate_event_loops()
    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        return runner.run(main)


def run(
    app: Application,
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
    drain_s = app.worker_settings.drain_s

    async def main(signals: StopSignals) -> BurstResult | None:
        stop = asyncio.Event()
        loop = asyncio.get_running_loop()
        threads = LoopThreads()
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
            if owned and (stop.is_set() or app.worker_settings.recycles):
                force_exit_after(threads.patience_s + EXIT_TIMEOUT_S)

    if solo is None:
        isolation.check_not_in_child()
    # The worker owns this process, so it may change interpreter settings (docs/decisions/0012).
    sys.setswitchinterval(0.0005)
    open_files.raise_limit(app.worker_settings)
    with reduce_gc_frequency(), stop_signals() as signals:
        return run_loop(main(signals))


def enable_logs() -> None:
    """Re-enable redrive's loggers.

    By default, ``logging.config.dictConfig`` disables existing loggers, which would hide handler errors from an
    application that configures logging after importing redrive.
    """
    for name, log in logging.root.manager.loggerDict.copy().items():  # other threads may be creating loggers
        if name.partition(".")[0] == "redrive" and isinstance(log, logging.Logger):
            log.disabled = False


@contextlib.asynccontextmanager
async def _open_sender(webhook_slots: int) -> AsyncIterator[Sender]:
    # The slots already limit each destination. A lower limit here would make leased webhooks wait.
    sender = Sender(max_connections=webhook_slots, max_per_endpoint=webhook_slots) if webhook_slots else Sender()
    try:
        yield sender
    finally:
        await sender.close(grace_s=0.2)


async def work(
    app: Application,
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
    """
    enable_logs()
    select_handlers(app)
    linger_s = _linger_s(linger, until_idle=until_idle, burst=burst)
    if solo is None:
        isolation.check_not_in_child()
    elif not burst:
        linger_s = isolation.IDLE_TIMEOUT_S
    hooks = HookRunner(app)
    async with hooks.running(stop or asyncio.Event()):
        if stop is not None and stop.is_set():
            return None  # the start hooks may not have finished
        return await _work(app, hooks, until_idle, burst, linger_s, stop, solo, solo_command, reporter)


async def _work(
    app: Application,
    hooks: HookRunner,
    until_idle: bool,
    burst: bool,
    linger_s: float,
    stop: asyncio.Event | None,
    parent_fd: int | None,
    child_command: Sequence[str] | None,
    reporter: ProbeReporter | None,
) -> BurstResult | None:
    """Assemble and run the worker. It enqueues the runs of every schedule, including those of other pools.

    ``parent_fd`` is set only in an isolated (solo) child process, which has one slot and runs no schedules or queue
    consumers. The mechanism is how the worker learns of due work: from the database, or from wake-up messages (tickets)
    on a broker. Siblings are the other worker processes of the same supervisor.
    """
    wrapped_jobs = {name: with_middleware(job, app.hooks.registered.job) for name, job in app.job_handlers.items()}
    if parent_fd is not None and (channel := inherited_channel()) is not None:
        await serve(app, wrapped_jobs, channel)
        return None
    ledger = app.ledger
    loop = asyncio.get_running_loop()
    prepare = partial(prepare_ledger, app, stop or asyncio.Event()) if parent_fd is None else None
    if prepare is not None:
        await prepare()
    settings = app.worker_settings if parent_fd is None else replace(app.worker_settings, slots=1, threads=None)
    webhook_slots = open_files.webhook_slots(settings) if parent_fd is None else 0
    destination_cache = DestinationCache(ledger, app.address_policy, signing=app.signing)
    ticket_worker = (
        TicketWorker(app, temporary=burst or until_idle) if parent_fd is None and app.mechanism != DATABASE else None
    )
    mechanism: Mechanism = DatabaseMechanism(ledger, app.random) if ticket_worker is None else ticket_worker.mechanism
    if parent_fd is not None:
        mechanism = ReportingMechanism(mechanism, parent_fd)

    turn_keeper = TurnKeeper(ledger)

    def on_new_work() -> None:
        worker.wake()
        turn_keeper.wake()

    def wake_worker() -> None:
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(on_new_work)

    idle_s = isolation.BURST_IDLE_S if burst else isolation.IDLE_TIMEOUT_S
    isolation_pool = isolation.create_pool(app, child_command, wake_worker, idle_s) if parent_fd is None else None
    on_solo = (
        isolation.warn_isolation_unavailable(app)
        if isolation_pool is None and settings.children and parent_fd is None
        else None
    )
    breaker_rules = app.worker_settings.breaker
    auto_disabler = AutoDisabler(
        ledger,
        app.destinations,
        app.publish_system_event,
        after_us=breaker_rules.disable_us if breaker_rules.enabled else None,
        probe_us=breaker_rules.probe_us,
    )
    async with (
        _open_sender(webhook_slots) as sender,
        open_outboxes(app.queues.values(), ledger) as outboxes,
        isolated_handlers(app, wrapped_jobs, child_command) as isolated,
    ):
        handlers: dict[str, Handler] = {**wrapped_jobs, **isolated, **outboxes}
        handlers[WebhookHandler.name] = _webhook_handler(app, destination_cache, sender, auto_disabler)
        scheduler = create_scheduler(app, lambda: worker.number) if parent_fd is None and app.known_schedules else None
        check_schedules_due = None if scheduler is None else partial(to_daemon_thread, scheduler.tick_now)
        has_more_work = (
            finishing_replays(app, check_schedules_due) if until_idle and parent_fd is None else check_schedules_due
        )
        if parent_fd is None:
            has_more_work = finishing_batches(app, has_more_work)
            has_more_work = finishing_tenant_schedules(app, finishing_sweeps(app, has_more_work))
            has_more_work = finishing_endpoints(app, auto_disabler, lambda: worker.report(), has_more_work)
            has_more_work = turn_keeper.before_exit(has_more_work)
        pools = pool_routes(app)
        has_more_work = finishing_pools(pools, partial(hooks.has_more, has_more_work))
        consumers = Consumers(
            app, app.queues.values() if parent_fd is None else (), has_more_work, bounded=burst or until_idle
        )
        siblings = Siblings.inherited()
        recycler = create_recycler(settings, app.job_handlers, siblings, wake_worker, solo=parent_fd is not None)
        worker = Worker(
            ledger,
            mechanism,
            {name: handler for name, handler in handlers.items() if settings.runs(name)},
            name=f"wrk_{secrets.token_hex(8)}" + ("" if parent_fd is None else "_solo"),
            settings=settings,
            random=app.random,
            dormant=lambda: ticket_worker is not None and ticket_worker.is_dormant(),
            sync_extend=ledger.extend_sync,
            sync_check=lambda: ledger.peek_sync(lambda tx: check_running(tx, ledger.where)),
            grants=[job.grant for job in app.job_handlers.values()],
            solo=parent_fd is not None,
            on_solo=on_solo if isolation_pool is None else isolation_pool.scale_to_demand,
            held_s=longest_handler_s(app),
            more=consumers.has_more,
            prepare=prepare,
            on_recorded=turn_keeper.on_outcomes,
            pools=pools,
            webhook_slots=webhook_slots,
            siblings=siblings,
            recycler=recycler,
            uses_tickets=ticket_worker is not None and not ticket_worker.temporary,
            account=lambda lease: (
                destination_cache.account(lease.destination)
                if has_registered_destinations(lease.handler)
                else lease.destination
            ),
        )
        if reporter is not None:
            reporter.watch_worker(worker)
        jobs = background_jobs(app, worker, auto_disabler, child=parent_fd is not None)
        if parent_fd is None:
            jobs.append(turn_keeper.task)
        jobs.append(
            discovery_task(pools, worker.wake, lambda: ticket_worker is not None and ticket_worker.is_dormant())
        )
        if scheduler is not None:
            jobs.append(MaintenanceTask("scheduling", SCHEDULE_INTERVAL_S, in_thread(scheduler.tick)))
        jobs = jobs if recycler is None else without_start_delay(jobs)
        if ticket_worker is not None:
            jobs = ticket_worker.jobs(jobs, scheduler)
        elif is_postgres(app.url):  # SQLite's polls cost no round trip
            jobs = on_signals(jobs, partial(read_signals, ledger))
        maintenance = Maintenance(jobs, app.random, partial(try_acquire_turn, ledger))
        side_tasks = []
        if stop is not None:
            side_tasks.append(asyncio.create_task(_drain_on_stop(stop, worker, isolation_pool, settings.drain_s + 1.0)))
        unsubscribe = (
            ledger.subscribe(wake_worker) if ticket_worker is None or ticket_worker.temporary else lambda: None
        )
        try:
            if parent_fd is not None:
                notify_parent(parent_fd, isolation.READY)
            idle_limit_s = linger_s if burst or parent_fd is not None else None
            async with consumers.running(stop):
                await worker.run(maintenance, until_idle=until_idle, linger_s=idle_limit_s)
            if (worker.burst.is_finished or worker.is_recycling) and isolation_pool is not None:
                # Neither the end of a burst run nor recycling may interrupt the children, so there is no timeout.
                joined = asyncio.ensure_future(to_daemon_thread(isolation_pool.join))
                await asyncio.wait({joined, *side_tasks}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            if isolation_pool is not None:
                await to_daemon_thread(isolation_pool.close, settings.drain_s + 1.0)
            unsubscribe()
            for task in side_tasks:
                task.cancel()
            await asyncio.gather(*side_tasks, return_exceptions=True)
            if ticket_worker is not None:
                await ticket_worker.close(ran_out=worker.burst.is_finished)
            if not worker.retired:
                app.hurry()
    if not worker.burst.is_finished:
        return None
    blocked_count, _ = await to_daemon_thread(count_throttled, app)
    return await to_daemon_thread(build_burst_result, app, worker.burst.next_due_at, blocked_count)


def _linger_s(linger: float | timedelta | str, *, until_idle: bool, burst: bool) -> float:
    """Return ``linger`` in seconds. Raise :class:`InvalidInput` for an invalid combination of options."""
    if until_idle and burst:
        raise InvalidInput("until_idle and burst cannot be used together", param="burst")
    linger_s = duration_us(linger, "linger") / 1e6
    if linger_s and not burst:
        raise InvalidInput("linger requires burst", param="linger", hint="pass burst=True, or omit linger")
    return linger_s


async def prepare_ledger(app: Application, stopping: asyncio.Event) -> None:
    """Finish interrupted enabling or disabling of destinations, and store the configured settings."""
    with contextlib.suppress(LedgerBusy):  # a maintenance task retries this
        await run_unless_stopped(stopping, to_daemon_thread(app.destinations.reconcile))
    if app.configured_limits is not None:
        await run_unless_stopped(stopping, to_daemon_thread(app.limits.apply))
    with contextlib.suppress(LedgerBusy):  # the next worker to start records it
        await run_unless_stopped(stopping, to_daemon_thread(_record_retention, app))
    if app.endpoint_template is not None:
        from redrive.endpoints import upkeep

        upkeep.check_template(app.endpoint_template, app.signing.schemes, app.job_handlers)
        await run_unless_stopped(stopping, to_daemon_thread(upkeep.adopt_template, app.ledger, app.endpoint_template))


def _record_retention(app: Application) -> None:
    """Keep processes that lack this worker's retention settings from deleting deliveries that this worker keeps."""
    if app.has_explicit_retention:
        app.ledger.transact_sync(record_explicit_rules, "maintenance")
    elif (rules := app.retention) is not None:
        app.ledger.transact_sync(partial(update_default_rules, rules=rules), "maintenance")


def _webhook_handler(
    app: Application, destination_cache: DestinationCache, sender: Sender, auto_disabler: AutoDisabler
) -> WebhookHandler:
    """Create the webhook handler, with callbacks that disable or enable destinations based on their responses."""
    breaker_rules = app.worker_settings.breaker

    async def on_gone(destination_id: str) -> None:
        await to_daemon_thread(app.destinations.disable_gone, destination_id, breaker_rules.probe_us)
        destination_cache.invalidate()

    async def on_trial_result(destination_id: str, seq: int, delivered: bool) -> None:
        await to_daemon_thread(auto_disabler.record_probe, destination_id, seq, delivered=delivered)
        destination_cache.invalidate()

    # SQLite ledger time can stay ahead after the host clock is corrected, so use the host clock.
    clock = app.ledger.estimate if is_postgres(app.url) else wall_us
    return WebhookHandler(destination_cache, sender, app.confirms, on_gone, on_trial_result, clock)


def create_scheduler(app: Application, number: Callable[[], int]) -> Scheduler:
    """Create the scheduler. ``number()`` returns the worker's ID in the ledger."""
    check_schedules(app)
    enqueue = partial(prepare_scheduled_job, app.job_handlers, app.max_payload_bytes)
    prepare = app._prepare_runs if app.hooks.registered.enqueue else None
    return Scheduler(app.ledger, app.known_schedules.values(), enqueue, number, prepare=prepare)


async def _drain_on_stop(
    stop: asyncio.Event, worker: Worker, children: isolation.IsolatedProcessPool | None, within_s: float
) -> None:
    await stop.wait()
    worker.stop()
    if children is not None:
        children.drain(within_s)
