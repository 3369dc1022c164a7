"""Runs ``isolate=True`` handlers in child processes.

A child is reused until it times out, crashes, becomes idle, reaches a recycling limit or has its job cancelled.
Handlers with a ``prefork`` have a fixed number of children instead, which a template process forks.
"""

import asyncio
import contextlib
import logging
from collections import deque
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from redrive.domain.delivery import Lease
from redrive.domain.outcome import EXPIRED, OWN_FAULT, THROTTLED, Category, ExceptionText, Flag, Outcome, OutcomeKind
from redrive.domain.ports import Handler, LeaseGuard
from redrive.errors import ConfigError, LedgerError
from redrive.logs import IS_SUPERSEDED
from redrive.process.threads import to_daemon_thread
from redrive.runtime import main_guard
from redrive.runtime.child_launcher import ChildLauncher
from redrive.runtime.isolation import (
    IDLE_TIMEOUT_S,
    IMPORTABLE_APP_HINT,
    START_TIMEOUT_S,
    ChildLaunch,
    build_launch,
    is_child,
    locate_app,
)
from redrive.runtime.job_process import JobProcess
from redrive.runtime.supervisor import FATAL_EXIT_CODES
from redrive.runtime.template_process import Template
from redrive.worker.context import CANCEL_CHECK_S, Context
from redrive.worker.jobs import JobHandler
from redrive.worker.outcomes import TIMED_OUT
from redrive.worker.prefork import Prefork, ProcessSlots
from redrive.worker.recycling import recycle_reason
from redrive.worker.settings import WorkerSettings
from redrive.worker.slot import RunningAttempt
lazy from redrive.runtime.internals import AppInternals

_EXIT_S: Final = 5.0
"""Seconds that an idle child gets to run its shutdown code."""
_RESTART_PAUSE_S: Final = 5.0
_CRASHED: Final = Outcome(OutcomeKind.UNKNOWN, Category.HANDLER_ERROR, error="ProcessExited")
CANCEL_GRACE_S: Final = 1.0
"""Seconds that a cancelled job gets to stop by itself before its process is killed."""
_SIGNAL_GRACE_S: Final = 10.0
"""Seconds that a cancelled job gets instead if its process has been sent a signal, so that it can clean up."""
_CANCELLED: Final = replace(_CRASHED, error="Cancelled", message="the job was cancelled, and its process was killed")
"""The job may have had an effect. The ledger ends it as cancelled because of the cancellation request."""
_REFUSED: Final = replace(OWN_FAULT, flags=Flag.TOLD_TO_WAIT)
"""Never counts as an attempt, because the job must wait until someone corrects the worker's configuration."""
_SUPERSEDED: Final = {IS_SUPERSEDED: True}
_log = logging.getLogger("redrive.jobs")


@contextlib.asynccontextmanager
async def isolated_handlers(
    app: AppInternals, jobs: Mapping[str, JobHandler], command: Sequence[str] | None
) -> AsyncIterator[dict[str, Handler]]:
    """Yield a replacement for each of ``jobs`` that sets ``isolate``, and stop their processes on exit.

    Raises:
        ConfigError: A child process could not import the application.
    """
    runs = app.worker_settings._runs
    jobs = {name: job for name, job in jobs.items() if job.isolate and runs(name, job.django_queues)}
    launch = None
    if jobs and not app.is_sandboxed and (launch := build_launch(app, command, IDLE_TIMEOUT_S)) is None:
        unsafe_reason = main_guard.unsafe_import_reason() if locate_app(app.application) else None
        need = "sets isolate=True" if jobs[min(jobs)].prefork is None else "runs in child processes"
        raise ConfigError(
            f"handler {min(jobs)!r} {need}, but a child process cannot import the application",
            param="isolate",
            hint=f"{unsafe_reason}. {main_guard.MAIN_GUARD_HINT}" if unsafe_reason else IMPORTABLE_APP_HINT,
        )
    async with contextlib.AsyncExitStack() as stack:
        launcher = stack.enter_context(contextlib.closing(ChildLauncher()))
        pools: dict[Prefork | None, _Pool] = {}
        for name, job in jobs.items():
            if job.prefork not in pools:
                start, settings = partial(JobProcess, app, jobs, launcher), app.worker_settings
                if job.prefork is None or launch is None:
                    pool = _Pool(partial(start, launch), settings)
                else:
                    source = await stack.enter_async_context(_templates(launcher, launch, name))
                    pool = _prefork_pool(start, source, job.prefork, settings)
                pools[job.prefork] = pool
                stack.push_async_callback(pool.close)
        yield {name: _IsolatedHandler(job, pools[job.prefork]) for name, job in jobs.items()}


@contextlib.asynccontextmanager
async def requiring_processes(handlers: Mapping[str, Handler], stop_worker: Callable[[], None]) -> AsyncIterator[None]:
    """Stop a worker that exits when idle, and raise :class:`ConfigError`, if none of its forked processes can start."""
    errors: list[Exception] = []

    def give_up(error: Exception) -> None:
        errors.append(error)
        stop_worker()

    for handler in handlers.values():
        if isinstance(handler, _IsolatedHandler) and handler.process_slots is not None:
            handler.process_slots.on_failed = give_up
    yield
    if errors:
        raise ConfigError(
            f"cannot start a process for jobs: {errors[0]}", hint="fix the error in the log, and start the worker again"
        )


@contextlib.asynccontextmanager
async def _templates(
    launcher: ChildLauncher, launch: ChildLaunch, handler: str
) -> AsyncIterator[Callable[[], Template]]:
    """Yield a function that returns a running template, which it starts if the previous one has died."""
    template: Template | None = None

    def running_template() -> Template:
        nonlocal template
        if template is not None and template.process.poll() is not None:
            template.stop()
            template = None
        template = template or Template(launcher, launch, handler, is_main=not is_child())
        return template

    try:
        yield running_template
    finally:
        if template is not None:
            await to_daemon_thread(template.stop, _EXIT_S)


def _prefork_pool(
    start: Callable[[Template], JobProcess],
    template: Callable[[], Template],
    prefork: Prefork,
    settings: WorkerSettings,
) -> _Pool:
    settings = replace(
        settings, max_jobs=prefork.max_jobs or settings.max_jobs, max_memory=prefork.max_memory or settings.max_memory
    )
    # A worker that retries one delivery alone needs one process, and only on demand.
    return _Pool(lambda: start(template()), settings, 0 if is_child() else prefork.processes)


class _StartRefused(ChildProcessError):
    """A child has rejected its configuration, and has printed the reason."""


class _Pool:
    """Child processes of one worker: ``size`` permanent ones, or with 0, as many as the jobs in its slots need.

    The latter load the application one at a time, because they would otherwise slow each other and the worker.
    """

    def __init__(self, start: Callable[[], JobProcess], settings: WorkerSettings, size: int = 0) -> None:
        self._start = start
        self._settings = settings
        self._size = size
        self.slots = ProcessSlots() if size else None
        self._loaded: set[JobProcess] = set()
        self._idle: dict[JobProcess, asyncio.TimerHandle] = {}
        """Each idle process, with the timer that checks it if it stays unused."""
        self._stopping: set[asyncio.Task[str]] = set()
        self._waiters: deque[asyncio.Future[JobProcess]] = deque()
        """The jobs that wait for a process, oldest first, and those that have stopped waiting."""
        self._loaders: set[asyncio.Task[None]] = set()
        self._start_loaders()

    def reuse(self) -> JobProcess | None:
        """Take the most recently used idle process, if there is one."""
        while self._idle:
            process, timer = self._idle.popitem()
            timer.cancel()
            if process.is_alive:
                return process
            self.stop(process)
        return None

    async def wait(self) -> JobProcess:
        """Wait for the next process that is free or newly started. Raises :class:`OSError` if a start fails."""
        waiter: asyncio.Future[JobProcess] = asyncio.get_running_loop().create_future()
        self._waiters.append(waiter)
        self._start_loaders()
        try:
            return await waiter
        except asyncio.CancelledError:
            if not waiter.cancelled() and waiter.exception() is None:  # it had just been given a process
                self._offer(waiter.result())
            raise

    def _start_loaders(self) -> None:
        """Start the missing permanent processes. Without any, start one process if a job is waiting."""
        missing = self._size - len(self._loaded) if self._size else self._has_waiters()
        for _ in range(missing - len(self._loaders)):
            self._loaders.add(loader := asyncio.create_task(self._add_process()))
            loader.add_done_callback(self._on_loader_done)

    def _on_loader_done(self, loader: asyncio.Task[None]) -> None:
        self._loaders.remove(loader)
        if not loader.cancelled():
            self._start_loaders()

    async def _add_process(self) -> None:
        """Start a process. A failed start defers only the oldest waiting job."""
        try:
            process = await self._load()
        except Exception as exc:
            if self._has_waiters():
                self._waiters.popleft().set_exception(exc)
            elif self._size:
                _log.error("cannot start a process for jobs; retrying in %g s: %s", _RESTART_PAUSE_S, str(exc))
                if self.slots is not None and not self._loaded:
                    self.slots.on_failed(exc)
                await asyncio.sleep(_RESTART_PAUSE_S)
            return
        self._loaded.add(process)
        self._offer(process)
        if self.slots is not None:
            self.slots.count = len(self._loaded)
            self.slots.on_added()

    def _has_waiters(self) -> bool:
        while self._waiters and self._waiters[0].cancelled():
            self._waiters.popleft()
        return bool(self._waiters)

    def _offer(self, process: JobProcess) -> None:
        """Give a process to the oldest waiting job, or else keep it for the next one."""
        if self._has_waiters():
            self._waiters.popleft().set_result(process)
        else:
            self._idle[process] = asyncio.get_running_loop().call_later(IDLE_TIMEOUT_S, self._on_idle, process)

    async def _load(self) -> JobProcess:
        """Start a process and wait until it has loaded the application. Raises :class:`OSError` on failure."""
        process = self._start()
        try:
            await process.wait_for_start()
            async with asyncio.timeout(START_TIMEOUT_S):
                await process.load()
        except TimeoutError:
            self.stop(process)
            raise ChildProcessError(f"it did not load the application within {START_TIMEOUT_S:g} s") from None
        except ConnectionError:
            reason = f"it exited with {await self.stop(process, _EXIT_S)}"
            if process.exit_status in FATAL_EXIT_CODES:
                raise _StartRefused(f"{reason}; the job waits until you correct the error that it printed") from None
            raise ChildProcessError(reason) from None
        except BaseException:
            self.stop(process)
            raise
        return process

    def release(self, process: JobProcess) -> None:
        """Keep a process for the next job, or stop it if it has reached a recycling limit."""
        if reason := recycle_reason(self._settings, process.job_count, process.channel.memory_bytes):
            _log.debug("recycling an isolated process: %s", reason)
            self.stop(process, _EXIT_S)
        elif process.is_alive:
            self._offer(process)
        else:
            self.stop(process)

    def stop(self, process: JobProcess, grace_s: float = 0.0) -> asyncio.Future[str]:
        """Stop a process in the background. The future's result describes its exit."""
        task = asyncio.create_task(_stop(process, grace_s))
        self._stopping.add(task)
        task.add_done_callback(self._stopping.discard)
        self._loaded.discard(process)
        if self.slots is not None:
            self.slots.count = len(self._loaded)
            task.add_done_callback(lambda _: self._start_loaders())  # so that the two never use memory together
        return asyncio.shield(task)

    async def close(self) -> None:
        """Stop the loading and idle processes, and wait for all to exit."""
        self._size = 0
        self._waiters.clear()
        if loaders := {loader for loader in self._loaders if loader.cancel()}:
            await asyncio.wait(loaders)
        for process in list(self._idle):
            self._on_idle(process)
        await asyncio.gather(*self._stopping)

    def _on_idle(self, process: JobProcess) -> None:
        """Stop an unused process, unless it is permanent and still running."""
        self._idle.pop(process).cancel()
        if self._size and process.is_alive:
            self._offer(process)
        else:
            self.stop(process, _EXIT_S)


async def _stop(process: JobProcess, grace_s: float) -> str:
    try:
        return await to_daemon_thread(process.stop, grace_s)
    except RuntimeError:  # out of threads, possibly because of this very job
        return process.stop()


class _IsolatedHandler:
    """A job handler whose function runs in a child process. Its confirm function still runs in the worker."""

    def __init__(self, job: JobHandler, pool: _Pool) -> None:
        self.name = job.name
        self.envelope_versions = job.envelope_versions
        self.job = job
        self.process_slots = pool.slots
        self._pool = pool

    async def execute(self, lease: Lease, guard: LeaseGuard) -> Outcome | None:
        return await self.job.execute(lease, guard, self._call)

    async def _call(self, context: Context, payload: Any, guard: LeaseGuard) -> Outcome | None:
        """Run the job in an idle or new child process. Return None without running it if its lease is not valid."""
        reused = self._pool.reuse()
        try:
            process = reused or await self._pool.wait()
        except OSError as exc:
            _log.error("%s: cannot start a process for handler %s: %s", context.delivery_id, self.name, str(exc))
            return _REFUSED if isinstance(exc, _StartRefused) else OWN_FAULT
        with contextlib.ExitStack() as release_if_unused:
            release_if_unused.callback(self._pool.release, process)
            # While the job waited, it may have been paused or cancelled, or its lease may have expired.
            if not reused and (
                await to_daemon_thread(self.job.is_stopped, context._lease) or await context.cancel_requested_async()
            ):
                return THROTTLED
            if not reused and await self.job.has_expired(context._lease):
                return EXPIRED
            if not guard.holds():
                return None
            guard.start()
            release_if_unused.pop_all()
        if isinstance(guard, RunningAttempt):
            guard.sample_child = partial(process.sampler.sample, guard.key)
            guard.stop_child = process.sampler.announce_stop
            guard.on_child_assigned()
            if guard.is_stopping:  # since the confirm function started
                guard.announce_stop()
        return await self._run(process, context, guard.worker_name)

    async def _run(self, process: JobProcess, context: Context, worker_name: str | None) -> Outcome:
        """Run an attempt. If its process must be killed, return only once it is dead, so no retry overlaps it."""
        cancellation, is_signalled = asyncio.timeout(None), False

        async def stop_when_cancelled() -> None:
            nonlocal is_signalled
            await asyncio.sleep(CANCEL_CHECK_S)
            while not await context.cancel_requested_async():  # noqa: ASYNC110 - polls the ledger
                await asyncio.sleep(CANCEL_CHECK_S)
            if (signum := await self._cancellation_signal(context)) is not None:
                is_signalled = True
                process.send_signal(signum)
            grace_s = _SIGNAL_GRACE_S if is_signalled else CANCEL_GRACE_S
            cancellation.reschedule(asyncio.get_running_loop().time() + grace_s)

        try:
            async with (
                cancellation,
                _in_background(stop_when_cancelled),
                asyncio.timeout(self.job.timeout_of(context._lease)),
            ):
                await process.channel.send_lease(context._lease, worker_name)
                outcome = await process.channel.receive_outcome()
        except TimeoutError:
            await self._pool.stop(process)
            if cancellation.expired():
                _log.info("%s: handler %s was cancelled, and its process was killed", context.delivery_id, self.name)
                return _CANCELLED
            _log.warning(
                "%s: handler %s timed out, and its process was killed",
                context.delivery_id,
                self.name,
                extra=_SUPERSEDED,
            )
            return replace(TIMED_OUT, exception_text=ExceptionText("its process was killed"))
        except ConnectionError:
            message = f"the job's process exited with {await self._pool.stop(process)}"
            _log.warning("%s: handler %s crashed: %s", context.delivery_id, self.name, message, extra=_SUPERSEDED)
            return replace(_CRASHED, message=message, exception_text=ExceptionText(message))
        except BaseException:
            self._pool.stop(process)
            raise
        process.job_count += 1
        if is_signalled:  # the job's subprocesses must end too, and the signal must not reach another job
            await self._pool.stop(process)
        else:
            self._pool.release(process)
        return outcome

    async def _cancellation_signal(self, context: Context) -> int | None:
        if self.job.prefork is not None:
            with contextlib.suppress(LedgerError):  # the process is then killed without a signal
                return await to_daemon_thread(self.job.prefork.cancellation_signal, context._lease.seq)
        return None


@contextlib.asynccontextmanager
async def _in_background(function: Callable[[], Coroutine[None, None, None]]) -> AsyncIterator[None]:
    """Run a coroutine function until the block ends."""
    task = asyncio.create_task(function())
    try:
        yield
    finally:
        task.cancel()
