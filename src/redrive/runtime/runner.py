"""Putting a worker together and keeping it running: the event loop, the signals, the shutdown."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
import secrets
import signal
import sys
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from dataclasses import replace
from datetime import timedelta
from functools import partial
from multiprocessing import parent_process
from typing import TYPE_CHECKING, Any, Final, TypeVar

from redrive.domain.handlers import has_registered_destinations
from redrive.domain.ports import Claimed, Grant, Mechanism
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput, LedgerBusy
from redrive.ledger.maintenance.election import take_turn
from redrive.ledger.migrate import check_running
from redrive.ledger.opening import is_postgres
from redrive.process.fork import forked
from redrive.process.threads import LoopThreads, to_daemon_thread
from redrive.producer.job_spec import scheduled
from redrive.queues.database import DatabaseMechanism
from redrive.runtime import isolation as alone
from redrive.runtime.backlog import Rest as Rest  # where 0.3.0 had it
from redrive.runtime.backlog import kept_back, rest
from redrive.runtime.gc_tuning import collected_less_often
from redrive.runtime.periodic import background_jobs, check_schedules, schedules_retention
from redrive.runtime.supervisor import LEAVE_S, end_within
from redrive.scheduling.scheduler import Scheduler
from redrive.webhooks.catalog import Catalog
from redrive.webhooks.disabling import Disabling
from redrive.webhooks.handler import WebhookHandler, wall_us
from redrive.webhooks.sender import Sender
from redrive.worker.children import STOP_SIGNALS, original_signals, restore_signals
from redrive.worker.engine import Worker
from redrive.worker.loop_watchdog import UNBOUNDED_S
from redrive.worker.maintenance import Job, Maintenance, in_thread
from redrive.worker.registration import unless

if TYPE_CHECKING:
    from redrive.domain.ports import Handler
    from redrive.runtime.application import Application

T = TypeVar("T")
_log = logging.getLogger("redrive.worker")
SCHEDULE_S: Final = 1.0
"""How often due times are looked for."""


def loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    """uvloop where it runs, the standard loop elsewhere."""
    try:
        import uvloop
    except ImportError:
        return None
    return uvloop.new_event_loop


def run_loop(main: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine on the best event loop there is."""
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
    supervised: bool = False,
) -> Rest | None:
    """Work as :func:`work` until a signal, too. The first SIGTERM or SIGINT drains; the second stops at once.

    A service manager signals every process, and parents pass their own signal on. So where this process is
    ``supervised``, was forked or started by ``multiprocessing``, a second SIGTERM says nothing new.

    An ``owned`` process is a worker and nothing else. Told to stop, it ends soon after its drain, whatever threads
    handlers have left behind.
    """
    passed_on = supervised or forked() or parent_process() is not None
    drain_s = app.worker_settings.drain_s
    seen: list[signal.Signals] = []

    async def main() -> Rest | None:
        stop = asyncio.Event()
        loop = asyncio.get_running_loop()
        threads = LoopThreads()
        loop.set_default_executor(threads)
        drained_at = math.inf

        def on_signal(number: signal.Signals) -> None:
            nonlocal drained_at
            seen.append(number)
            if (seen.count(signal.SIGINT) if passed_on else len(seen)) > 1:
                # Leases that are held expire and are reaped: charged, recorded, never lost.
                _log.warning("second signal: stopping at once")
                sys.stderr.flush()
                os._exit(130)
            if not stop.is_set():
                _log.info("draining")
                drained_at = time.monotonic() + drain_s
                stop.set()

        for number in STOP_SIGNALS:
            with contextlib.suppress(NotImplementedError, ValueError, RuntimeError):
                loop.add_signal_handler(number, on_signal, number)
        try:
            return await work(
                app,
                until_idle=until_idle,
                burst=burst,
                linger=linger,
                stop=stop,
                solo=solo,
                solo_command=solo_command,
            )
        finally:
            # What could be recorded is. Threads that handlers have left behind get what is left of the drain.
            threads.patience_s = max(0.0, min(drain_s, drained_at - time.monotonic()))
            if owned and stop.is_set():
                end_within(threads.patience_s + LEAVE_S)

    if solo is None:
        alone.check_no_child()
    # This process is the worker's own (docs/decisions/0012).
    sys.setswitchinterval(0.0005)
    with collected_less_often(), original_signals():
        try:
            return run_loop(main())
        finally:
            # A worker that is exiting keeps ignoring signals, because its parent may forward a duplicate SIGTERM.
            if not (owned or (passed_on and seen)):
                restore_signals()


def _enable_logs() -> None:
    """Undo what ``logging.config.dictConfig`` does, unless told otherwise, to every logger that was there before it: an
    application that sets up its logs after importing redrive would not hear why its handlers fail.
    """
    for name, log in logging.root.manager.loggerDict.items():
        if name.partition(".")[0] == "redrive" and isinstance(log, logging.Logger):
            log.disabled = False


@contextlib.asynccontextmanager
async def _sender() -> AsyncIterator[Sender]:
    sender = Sender()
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
) -> Rest | None:
    """One worker in this event loop, with every handler of the application and the webhook handler.

    With ``solo``, the file descriptor that joins it to the worker whose child it is, it has one slot, attempts only
    what must be attempted alone, and ends after ``linger`` without (10 s if not a burst). ``solo_command`` is how such
    a child of this worker is started, but for that descriptor; None: it is found out.

    A :class:`Rest` when a ``burst`` ended by itself, else None. Raises :class:`~redrive.errors.LedgerVersion`, after a
    drain, once the ledger has a breaking step of a newer release.
    """
    _enable_logs()
    if schedules_retention(app):
        app.cleaning.serve_schedules()
    linger_s = _linger_s(linger, until_idle=until_idle, burst=burst)
    if solo is None:
        alone.check_no_child()
    elif not burst:
        linger_s = alone.IDLE_S
    ledger = app.ledger
    loop = asyncio.get_running_loop()
    if solo is None:
        await _prepare_ledger(app, stop or asyncio.Event())
    settings = app.worker_settings if solo is None else replace(app.worker_settings, slots=1, threads=None)
    catalog = Catalog(ledger, app.address_policy)
    mechanism: Mechanism = DatabaseMechanism(ledger, app.random)
    if solo is not None:
        mechanism = _ReportingMechanism(mechanism, solo)

    def told() -> None:
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(mechanism.hint)

    idle_s = alone.BURST_IDLE_S if burst else alone.IDLE_S
    children = alone.children_of(app, solo_command, told, idle_s) if solo is None else None
    on_solo = alone.no_children(app) if children is None and settings.children and solo is None else None
    rules = app.worker_settings.breaker
    disabling = Disabling(ledger, app.destinations, app.tell, after_us=rules.disable_us, probe_us=rules.probe_us)
    async with _sender() as sender:
        handlers: dict[str, Handler] = dict(app.job_handlers)
        handlers[WebhookHandler.name] = _webhook_handler(app, catalog, sender, disabling)
        scheduler = _scheduler(app, lambda: worker.number) if solo is None and app.known_schedules else None
        worker = Worker(
            ledger,
            mechanism,
            handlers,
            name=f"wrk_{secrets.token_hex(8)}" + ("" if solo is None else "_solo"),
            settings=settings,
            random=app.random,
            sync_extend=ledger.extend_sync,
            sync_check=lambda: ledger.peek_sync(lambda tx: check_running(tx, ledger.where)),
            grants=[Grant(job.name, job.write_version, job.policy) for job in app.job_handlers.values()],
            solo=solo is not None,
            on_solo=on_solo if children is None else children.wanted,
            held_s=max((job.timeout_s or UNBOUNDED_S for job in app.job_handlers.values()), default=0.0),
            more=None if scheduler is None else partial(to_daemon_thread, scheduler.look),
            account=lambda lease: (
                catalog.account(lease.destination) if has_registered_destinations(lease.handler) else lease.destination
            ),
        )
        jobs = background_jobs(app, worker, disabling, child=solo is not None)
        if scheduler is not None:
            jobs.append(Job("scheduling", SCHEDULE_S, in_thread(scheduler.tick)))
        maintenance = Maintenance(jobs, app.random, partial(take_turn, ledger))
        beside = []
        if stop is not None:
            beside.append(asyncio.create_task(_stop_when(stop, worker, children, settings.drain_s + 1.0)))
        unsubscribe = ledger.subscribe(told)
        try:
            if solo is not None:
                _say(solo, alone.READY)
            bound_s = linger_s if burst or solo is not None else None
            await worker.run(maintenance, until_idle=until_idle, linger_s=bound_s)
            if worker.burst.spent and children is not None:
                # What they attempt is this burst's, and takes the time that it takes.
                joined = asyncio.ensure_future(to_daemon_thread(children.join))
                await asyncio.wait({joined, *beside}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            if children is not None:
                await to_daemon_thread(children.close, settings.drain_s + 1.0)
            unsubscribe()
            for task in beside:
                task.cancel()
            await asyncio.gather(*beside, return_exceptions=True)
            if not worker.retired:
                app.hurry()
    if not worker.burst.spent:
        return None
    kept, _ = await to_daemon_thread(kept_back, app)
    return await to_daemon_thread(rest, app, worker.burst.next_due_at, kept)


def _linger_s(linger: float | timedelta | str, *, until_idle: bool, burst: bool) -> float:
    """How long a burst stays without work. Raises :class:`InvalidInput` for what goes with no such run."""
    if until_idle and burst:
        raise InvalidInput("until_idle waits for what is due later, and burst does not: give one", param="burst")
    linger_s = duration_us(linger, "linger") / 1e6
    if linger_s and not burst:
        raise InvalidInput("linger is how long a burst stays without work", param="linger", hint="give burst too")
    return linger_s


async def _prepare_ledger(app: Application, stopping: asyncio.Event) -> None:
    """Finish what a crash left of enabling and disabling destinations, and write the configured limits."""
    with contextlib.suppress(LedgerBusy):  # it is tried again beside the work
        await unless(stopping, to_daemon_thread(app.destinations.reconcile))
    if app.configured_limits is not None:
        await unless(stopping, to_daemon_thread(app.limits.apply))


def _webhook_handler(app: Application, catalog: Catalog, sender: Sender, disabling: Disabling) -> WebhookHandler:
    """The handler that sends webhooks, and disables or enables a destination by what it answers."""
    rules = app.worker_settings.breaker

    async def gone(destination_id: str) -> None:
        await to_daemon_thread(app.destinations.disable_gone, destination_id, rules.probe_us)
        catalog.forget()

    async def tried(destination_id: str, seq: int, delivered: bool) -> None:
        await to_daemon_thread(disabling.tried, destination_id, seq, delivered=delivered)
        catalog.forget()

    # A file's ledger time is this host's clock, or what that once said.
    clock = app.ledger.estimate if is_postgres(app.url) else wall_us
    return WebhookHandler(catalog, sender, app.confirms, gone, tried, clock)


def _scheduler(app: Application, number: Callable[[], int]) -> Scheduler:
    """What enqueues the application's scheduled jobs. ``number`` is the worker's on the ledger."""
    check_schedules(app)
    enqueue = partial(scheduled, app.job_handlers, app.max_payload_bytes)
    return Scheduler(app.ledger, app.known_schedules.values(), enqueue, number)


async def _stop_when(stop: asyncio.Event, worker: Worker, children: alone.SoloChildren | None, within_s: float) -> None:
    await stop.wait()
    worker.stop()
    if children is not None:
        children.drain(within_s)


class _ReportingMechanism:
    """Wraps an isolated child's mechanism to report its first lease to the parent worker."""

    def __init__(self, inner: Mechanism, solo: int) -> None:
        self._inner = inner
        self.hint, self.wait = inner.hint, inner.wait
        self._to = solo
        self._said = False

    async def receive(self, *arguments: Any, **options: Any) -> Claimed:
        claimed = await self._inner.receive(*arguments, **options)
        if claimed.leases and not self._said:
            self._said = True
            _say(self._to, alone.WORKED)
        return claimed


def _say(solo: int, word: bytes) -> None:
    """To the worker whose child this is; it may be gone."""
    with contextlib.suppress(OSError):
        os.write(solo, word)
