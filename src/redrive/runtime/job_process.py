"""A child process that runs ``isolate=True`` jobs one at a time. The worker keeps the lease and records the outcome."""

import asyncio
import contextlib
import decimal
import inspect
import multiprocessing
import os
import signal
import socket
import subprocess
import threading
import time
import warnings
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from redrive import logs
from redrive.domain.delivery import Lease, LeaseKey, lease_key
from redrive.domain.outcome import OWN_FAULT
from redrive.domain.ports import LeaseGuard
from redrive.errors import LedgerError
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tx import Tx
from redrive.process.greenlets import is_patched
from redrive.process.memory import resident_bytes
from redrive.process.thread_handle import ThreadHandle
from redrive.process.threads import start_thread
from redrive.runtime.child_launcher import HAS_TEXT_LOG, ChildLauncher, connect
from redrive.runtime.child_sampler import ChildSampler, Sampler, serve_samples
from redrive.runtime.isolation import ChildLaunch
from redrive.runtime.job_channel import JobChannel
from redrive.runtime.main_thread import MAIN_THREAD, MainThread
from redrive.runtime.template_process import CHANNEL_FD, SAMPLES_FD, Template, TemplateChild
from redrive.worker import children, scopes
from redrive.worker.jobs import JobHandler
from redrive.worker.live_stack import StackSample, calls_by_guard, sample_attempt
lazy from redrive.runtime.internals import AppInternals


class JobProcess:
    """The worker's handle on a child process, whose process group dies when this handle or the worker does.

    A ``source`` that is a launch starts a new interpreter, which shares no connection or lock with any other process.
    A template forks the child. With None, this process forks it, so that it keeps a test's mocks and clock.
    """

    def __init__(
        self,
        app: AppInternals,
        jobs: Mapping[str, JobHandler],
        launcher: ChildLauncher,
        source: ChildLaunch | Template | None,
    ) -> None:
        self.job_count = 0
        """The number of attempts that the child has finished."""
        self.exit_status: int | None = None
        """The child's exit status, once :meth:`stop` has found it."""
        self._launcher = launcher
        with contextlib.ExitStack() as resources, contextlib.ExitStack() as child_resources:
            self._socket, channel = connect(resources, child_resources)
            self.channel = JobChannel(self._socket)
            sampler_socket, samples = connect(resources, child_resources)
            self.sampler = ChildSampler(sampler_socket)
            self._child: subprocess.Popen[bytes] | TemplateChild | _ForkedProcess
            if source is None:
                self._child = _ForkedProcess(partial(serve, app, jobs, channel, samples))
            elif isinstance(source, Template):
                self._child = TemplateChild(source, resources, channel, samples)
            else:
                self._child = launcher.spawn(source, {CHANNEL_FD: channel, SAMPLES_FD: samples}, resources)
            self._resources = resources.pop_all()

    async def wait_for_start(self) -> None:
        """Wait until the child exists. Raise :class:`ConnectionError` if its template exits first."""
        if isinstance(self._child, TemplateChild):
            await self._child.wait_for_fork()
        self._launcher.watch(self._child.pid)

    async def load(self) -> None:
        """Wait until the started child can run jobs. Raise :class:`ConnectionError` if it exits first."""
        await self.channel.receive()

    @property
    def is_alive(self) -> bool:
        """Whether the child is still running."""
        return self._child.poll() is None

    def send_signal(self, signum: int) -> None:
        """Signal the child, but not its descendants. Its ID is not reused before :meth:`stop`."""
        with contextlib.suppress(ProcessLookupError):
            os.kill(self._child.pid, signum)

    def stop(self, grace_s: float = 0.0) -> str:
        """Give the child ``grace_s`` seconds to exit, kill it and its descendants, and describe its exit. Blocks."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)
        deadline = time.monotonic() + grace_s
        while time.monotonic() < deadline and self.is_alive:
            time.sleep(0.005)
        with self._resources:
            if self._child.pid:
                self._launcher.kill(self._child.pid)
            self._child.kill()  # in case it has left the group
            status = self.exit_status = self._child.wait()
        if status is None:
            return "an unknown status"
        return f"signal {-status} ({signal.strsignal(-status)})" if status < 0 else f"status {status}"


class _ForkedProcess:
    """A forked child, with the methods of ``Popen`` that :class:`JobProcess` uses."""

    def __init__(self, run: Callable[[], Coroutine[None, None, None]]) -> None:
        decimal_context = decimal.getcontext()

        def main() -> None:
            os.setpgid(0, 0)
            decimal.setcontext(decimal_context)
            MainThread().run(run(), None)
            children.exit_child()

        self._process = multiprocessing.get_context("fork").Process(target=main)
        with ThreadPoolExecutor(1) as executor:  # a new thread has no event loop or thread-local connections
            executor.submit(self._start).result()
        self.pid = self._process.pid or 0

    def _start(self) -> None:
        # A test suite that turns warnings into errors would fail here, after the child has started.
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", "This process .* is multi-threaded", DeprecationWarning)
            self._process.start()

    def poll(self) -> int | None:
        return self._process.exitcode

    def kill(self) -> None:
        self._process.kill()

    def wait(self) -> int:
        while (status := self.poll()) is None:
            time.sleep(0.005)
        return status


def is_job_process() -> bool:
    """Return whether this process was started to run isolated jobs, and has not taken its channel yet."""
    return CHANNEL_FD in os.environ


def inherited_channel() -> socket.socket | None:
    """Return the socket to the worker, if this process was started to run its isolated jobs."""
    fd = os.environ.pop(CHANNEL_FD, None)
    return None if fd is None else socket.socket(fileno=int(fd))


async def serve(
    app: AppInternals, jobs: Mapping[str, JobHandler], sock: socket.socket, samples: socket.socket | None = None
) -> None:
    """In the child, run the attempts that the worker sends until it closes the socket."""
    channel, loop_thread, stopping = JobChannel(sock), ThreadHandle(), threading.Event()
    running: dict[LeaseKey, Sampler] = {}
    max_memory = app.worker_settings.max_memory
    worker_has_text_log = bool(os.environ.pop(HAS_TEXT_LOG, None))
    main_thread = None if is_patched() else MAIN_THREAD.get()  # gevent's threads already share the main one
    hooks = app.hooks._registered
    shares_loop = app.is_sandboxed or bool(hooks.start) or any(map(inspect.isasyncgenfunction, hooks.job))
    for job in jobs.values():
        job.has_text_log = lambda: worker_has_text_log
        if main_thread is not None:
            job.threads = lambda: main_thread
    if samples is None:  # only a forked child is given the socket itself
        samples = socket.socket(fileno=int(os.environ.pop(SAMPLES_FD)))
    start_thread(partial(serve_samples, samples, running, stopping), "redrive-samples")

    def sample(task: asyncio.Task[None], job: JobHandler, guard: _ChildLeaseGuard) -> StackSample:
        return sample_attempt(task, calls_by_guard().get(guard, ()), loop_thread, job.package, guard.progress_reports)

    # A forked child has none of its worker's context variables.
    with sock, scopes.worker_scope(app.flask_app), contextlib.suppress(ConnectionError):
        await channel.send("ready")
        while True:
            lease, worker_name = await channel.receive_lease()
            job, guard = jobs[lease.handler], _ChildLeaseGuard(app, lease, worker_name, stopping)
            has_memory_limit = bool(max_memory or (job.prefork and job.prefork.max_memory))
            if main_thread is not None:
                main_thread.pauses_loop = job.prefork is not None and not shares_loop
            # A task per attempt keeps one job's context variables from the next.
            task = asyncio.create_task(_run_attempt(job, lease, guard, channel, has_memory_limit))
            running[lease_key(lease)] = partial(sample, task, job, guard)
            await task
            running.clear()


async def _run_attempt(
    job: JobHandler, lease: Lease, guard: LeaseGuard, channel: JobChannel, has_memory_limit: bool
) -> None:
    job.timeout_s, job.enforces_timeouts = None, False  # the worker enforces it
    logs.set_log_context(lease)
    scopes.copy_decimal_context()
    outcome = await job.execute(lease, guard)
    children.flush_output()  # this process may be killed during its next job
    await channel.send_outcome(outcome or OWN_FAULT, resident_bytes() if has_memory_limit else 0)


class _ChildLeaseGuard(LeaseGuard):
    """The child's view of a lease. It queries the ledger, because the worker may be suspended while the child runs."""

    worker_name: str | None = None

    def __init__(self, app: AppInternals, lease: Lease, worker_name: str | None, stopping: threading.Event) -> None:
        self._stopping = stopping
        self.worker_name = worker_name
        self._app = app
        self._lease = lease
        self.progress_reports = 0
        self._started = False
        """Whether the handler has started. Until then, lease checks are left to the parent worker."""

    @property
    def is_stopping(self) -> bool:
        """Whether the worker has announced its shutdown."""
        return self._stopping.is_set()

    def start(self) -> None:
        """Mark the handler as started, so that later lease checks query the ledger."""
        self._started = True

    def occupy(self, until: Awaitable[object]) -> None:
        """Do nothing, because attempts in the child do not time out."""

    def note_progress(self) -> None:
        """Count a progress report."""
        self.progress_reports += 1

    def holds(self) -> bool:
        """Return whether this attempt still holds its lease. A ledger error counts as a lost lease."""
        try:
            return not self._started or self._app.ledger.peek_sync(self._is_current)  # the worker checks at the start
        except LedgerError:
            return False

    def _is_current(self, tx: Tx) -> bool:
        return any(
            ledger_now(tx, self._app.ledger.estimate()) < leased_until
            for (leased_until,) in tx.rows(sql("lease_expiry"), lease_key(self._lease))
        )
