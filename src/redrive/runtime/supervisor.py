"""A supervisor that starts, restarts and stops several worker processes.

The supervisor runs no handlers, so a handler cannot crash it. Each child is an independent worker with its own slots
and leases, and exits if the supervisor dies. A child that reaches a recycling limit writes its process ID to a pipe.
The supervisor then starts a replacement, while the child finishes its running attempts.
"""

import contextlib
import logging
import os
import selectors
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Final

from redrive.runtime.stop_signals import EXIT_INTERRUPTED, StopSignals, stop_signals
from redrive.worker.siblings import LoadTable

MIN_RESTART_DELAY_S: Final = 0.5
"""The delay before a first restart. It doubles with each consecutive failure."""
MAX_RESTART_DELAY_S: Final = 30.0
MAX_SPAWN_FAILURES: Final = 6
"""Consecutive spawn failures after which a supervisor with no running children exits.

A deploy may have removed the executable, in which case the service manager must start the new one.
"""
STABLE_UPTIME_S: Final = 60.0
"""Seconds of uptime after which a child's restart backoff resets."""
KILL_GRACE_S: Final = 10.0
"""Seconds after the drain timeout before a child is killed."""
EXIT_TIMEOUT_S: Final = 3.0
"""Seconds that a process may take to exit after its worker stops."""
FATAL_EXIT_CODES: Final = frozenset({2, 4})
"""Exit codes that a restart cannot fix: invalid settings, an environment mismatch or a copied ledger."""
MAX_RETIRING: Final = 3
"""Maximum number of recycled processes that may still be finishing their attempts beside each worker."""
_MAX_SLEEP_S: Final = 86_400.0
"""A selector refuses a timeout of more than 24 days, and a drain can be longer."""
_NOTICE_VARIABLE: Final = "_REDRIVE_RECYCLING"
"""The environment variable that gives a child ``supervisor's PID:file descriptor`` for its recycling notice."""
_log = logging.getLogger("redrive.worker")


@dataclass(slots=True, eq=False)
class _SupervisedWorker:
    number: int
    process: subprocess.Popen[bytes] | None = None
    started: float = 0.0
    restart_at: float | None = 0.0
    """When to start or restart the child, or None if no start is scheduled."""
    failures: int = 0
    refused_starts: int = 0
    """Number of consecutive spawn failures."""
    status: int = 0
    is_retiring: bool = False
    """Whether the process has reached a recycling limit. Another entry with the same number replaces it."""
    must_run_again: bool = False
    """Whether a recycled predecessor has exited since this process started, and may have left new work."""


@dataclass(eq=False, repr=False)
class Supervisor:
    """A parent process that keeps ``count`` workers running until a signal arrives or all have finished.

    ``command(fd)`` returns a child's command line. ``fd`` is a pipe that closes when the supervisor exits, which the
    child passes to :func:`stop_with_parent`. Children are restarted with exponential backoff up to
    :data:`MAX_RESTART_DELAY_S`, unless none is running and none can be spawned. With ``until_idle``, a child that exits
    with status 0 is not restarted. ``report`` receives status messages. Children inherit ``pass_fds``, and
    ``environment`` adds to their environment variables.
    """

    command: Callable[[int], Sequence[str]]
    count: int
    _: KW_ONLY
    drain_s: float
    until_idle: bool = False
    report: Callable[[str], None]
    pass_fds: Sequence[int] = ()
    environment: Mapping[str, str] = frozendict()

    def __post_init__(self) -> None:
        self._children = [_SupervisedWorker(number + 1) for number in range(self.count)]
        self._signals = StopSignals()
        self._was_drained = False
        """Whether the first signal has been passed on to the children."""
        self._was_killed = False
        self._kill_at: float | None = None
        self._startup_refused = False
        """Whether a child exited with an error that a restart cannot fix."""
        self._loads: LoadTable | None = None
        """Shared memory in which the children publish how many jobs they run, to spread jobs evenly."""

    def pids(self) -> list[int]:
        """Return the process IDs of the running children. Thread-safe."""
        return [process.pid for child in self._children.copy() if (process := child.process) is not None]

    def run(self) -> int:
        """Supervise the children and return their highest exit status. Call this in the main thread.

        A child killed by signal n counts as 128 + n, and one that cannot be spawned as at least 1. SIGTERM or SIGINT
        drains all children. A second SIGINT kills them and returns 130.
        """
        read_fd, write_fd = os.pipe()
        notice_reader, notice_writer = os.pipe()
        os.set_blocking(notice_reader, False)
        with contextlib.suppress(OSError):  # without a temporary directory, jobs are not spread
            self._loads = LoadTable(len(self._children))
        try:
            with stop_signals() as self._signals, self._signal_selector() as selector:
                selector.register(notice_reader, selectors.EVENT_READ)
                while True:
                    self._forward_signals()
                    self._start_due_children(read_fd, notice_writer)
                    self._cancel_hopeless_restarts()
                    if not any(child.process or child.restart_at is not None for child in self._children):
                        break
                    selector.select(self._seconds_until_wakeup())
                    exited = [child for child in self._children if child.process and child.process.poll() is not None]
                    self._read_notices(notice_reader)  # after polling, so that a notice is seen before its exit
                    self._collect_exited_children(exited)
        finally:
            # Closing the pipe stops the children even if the supervisor raised.
            for fd in (write_fd, read_fd, notice_writer, notice_reader):
                os.close(fd)
            if self._loads is not None:
                self._loads.close()
        if self._signals.is_forced:
            return EXIT_INTERRUPTED
        return max((child.status for child in self._children), default=0)

    @contextlib.contextmanager
    def _signal_selector(self) -> Iterator[selectors.BaseSelector]:
        """Route signals to a pipe, so that none is missed between a check and the next sleep."""
        reader, writer = os.pipe()
        for fd in (reader, writer):
            os.set_blocking(fd, False)
        old_fd = signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
        old_handler = signal.signal(signal.SIGCHLD, lambda signum, frame: None)
        selector = _WakeupSelector(reader)
        try:
            yield selector
        finally:
            selector.close()
            signal.signal(signal.SIGCHLD, old_handler)
            signal.set_wakeup_fd(old_fd)
            os.close(reader)
            os.close(writer)

    def _forward_signals(self) -> None:
        """Forward new signals to the children and enforce the drain deadline."""
        if self.was_stopped and not self._was_drained:
            self._was_drained = True
            name, count = self._signals.received[0].name, sum(not child.is_retiring for child in self._children)
            self.report(f"{name}: draining {count} worker{'s' * (count != 1)}; a second Ctrl-C kills them")
            self._stop()
        if self._signals.is_forced and not self._was_killed:
            self.report("second Ctrl-C: killing the workers; their leases will expire")
            self._kill()
        elif self._kill_at is not None and time.monotonic() >= self._kill_at:
            self.report("killing a worker that exceeded the drain timeout; its leases will expire")
            self._kill()

    def _stop(self) -> None:
        self._kill_at = time.monotonic() + self.drain_s + KILL_GRACE_S
        for child in self._children:
            child.restart_at = None
            if child.process is not None:
                # Forward SIGINT as SIGTERM, or a child that is still importing would print a traceback.
                child.process.terminate()

    def _kill(self) -> None:
        self._was_killed = True
        self._kill_at = None
        for child in self._children:
            child.restart_at = None
            if child.process is not None:
                child.process.kill()

    @property
    def was_stopped(self) -> bool:
        """Whether a stop signal was received."""
        return bool(self._signals.received)

    @property
    def _stopping(self) -> bool:
        return self.was_stopped or self._startup_refused

    def _start_due_children(self, parent_fd: int, notice_fd: int) -> None:
        now = time.monotonic()
        for child in self._startable_children():
            if child.restart_at is None or child.restart_at > now or self._stopping:
                continue
            child.restart_at = None
            child.started = now
            child.must_run_again = False
            shared_fds = (*self.pass_fds, *(() if self._loads is None else (self._loads.fd,)))
            environment = os.environ if self._loads is None else self._loads.environment(child.number - 1)
            try:
                # Use a new session, so that Ctrl-C reaches only the supervisor and is forwarded once.
                child.process = subprocess.Popen(  # noqa: S603 - the command is our own
                    list(self.command(parent_fd)),
                    pass_fds=(parent_fd, notice_fd, *shared_fds),
                    env={**environment, **self.environment, _NOTICE_VARIABLE: f"{os.getpid()}:{notice_fd}"},
                    start_new_session=True,
                )
            except OSError as exc:  # out of processes, or a deploy is replacing the executable
                child.refused_starts += 1
                self._schedule_restart(child, f"could not be started ({exc})")
            else:
                child.refused_starts = 0

    def _startable_children(self) -> list[_SupervisedWorker]:
        """Return the children, except those that must wait for a recycled predecessor to exit."""
        retiring = Counter(child.number for child in self._children if child.is_retiring)
        return [child for child in self._children if retiring[child.number] <= MAX_RETIRING]

    def _read_notices(self, notice_fd: int) -> None:
        """Add a replacement for each child that has announced its recycling."""
        try:
            pids = os.read(notice_fd, 65536).split()
        except BlockingIOError:
            return
        for child in list(self._children):
            if child.process is not None and b"%d" % child.process.pid in pids and not self._stopping:
                child.is_retiring = True
                replacement = _SupervisedWorker(child.number)
                self._children.append(replacement)
                if replacement not in self._startable_children():
                    self.report(
                        f"worker {child.number} is replaced when one of its {MAX_RETIRING + 1} recycled processes "
                        "finishes its jobs; to avoid this wait, raise --max-jobs or --max-memory"
                    )

    def _remove_retired(self, retired: _SupervisedWorker) -> None:
        """Forget a recycled child. Its last jobs may have enqueued work after its replacement found none."""
        self._children.remove(retired)
        for child in self._children:
            if self.until_idle and child.number == retired.number and not child.is_retiring:
                child.must_run_again = True
                if child.process is None and child.restart_at is None:
                    child.restart_at = 0.0

    def _cancel_hopeless_restarts(self) -> None:
        """Cancel restarts if no child is running and all have repeatedly failed to spawn."""
        awaiting_restart = [child for child in self._children if child.restart_at is not None]
        if not awaiting_restart or any(child.process for child in self._children):
            return
        if all(child.refused_starts >= MAX_SPAWN_FAILURES for child in awaiting_restart):
            self.report(f"exiting: no worker is running, and starting one failed {MAX_SPAWN_FAILURES} times in a row")
            for child in awaiting_restart:
                child.restart_at = None
                child.status = max(child.status, 1)

    def _seconds_until_wakeup(self) -> float | None:
        wake_times = [child.restart_at for child in self._startable_children() if child.restart_at is not None]
        if self._kill_at is not None:
            wake_times.append(self._kill_at)
        return min(max(0.0, min(wake_times) - time.monotonic()), _MAX_SLEEP_S) if wake_times else None

    def _collect_exited_children(self, exited: Sequence[_SupervisedWorker]) -> None:
        for child in exited:
            assert child.process is not None
            returncode = child.process.returncode
            pid, child.process = child.process.pid, None
            child.status = 128 - returncode if returncode < 0 else returncode
            if self._stopping:
                if returncode == -signal.SIGTERM:
                    child.status = 0  # terminated before it started working
                continue
            exit_text = _describe_exit(returncode)
            if child.is_retiring:
                if returncode != 0:
                    self.report(f"recycled worker {child.number} (pid {pid}) {exit_text}")
                self._remove_retired(child)
            elif child.status in FATAL_EXIT_CODES:
                self.report(f"worker {child.number} (pid {pid}) could not start; stopping all")
                self._startup_refused = True
                self._stop()
            elif self.until_idle and returncode == 0:
                child.restart_at = 0.0 if child.must_run_again else None
            else:
                self._schedule_restart(child, f"(pid {pid}) {exit_text}")

    def _schedule_restart(self, child: _SupervisedWorker, reason: str) -> None:
        now = time.monotonic()
        child.failures = 1 if now - child.started > STABLE_UPTIME_S else child.failures + 1
        delay_s = min(MIN_RESTART_DELAY_S * 2 ** min(child.failures - 1, 10), MAX_RESTART_DELAY_S)
        child.restart_at = now + delay_s
        self.report(f"worker {child.number} {reason}; starting it again in {delay_s:g} s")


class _WakeupSelector(selectors.DefaultSelector):
    """A selector that waits on one pipe and discards its contents."""

    def __init__(self, reader: int) -> None:
        super().__init__()
        self._reader = reader
        self.register(reader, selectors.EVENT_READ)

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = super().select(timeout)
        with contextlib.suppress(BlockingIOError):
            while len(os.read(self._reader, 512)) == 512:
                pass
        return ready


def _describe_exit(code: int) -> str:
    if code >= 0:
        return f"ended with status {code}"
    with contextlib.suppress(ValueError):
        return f"was ended by {signal.Signals(-code).name}"
    return f"was ended by signal {-code}"


def inherited_notice_pipe() -> int | None:
    """Return the descriptor on which this process announces its recycling, or None if it has no supervisor."""
    try:
        supervisor_pid, fd = map(int, os.environ.pop(_NOTICE_VARIABLE, "").split(":"))
        if supervisor_pid != os.getppid():
            return None
        os.set_inheritable(fd, False)
    except OSError, ValueError:
        return None
    return fd


def force_exit_after(seconds: float) -> None:
    """Force the process to exit after ``seconds``, because Python would wait for all non-daemon threads."""

    def force_exit() -> None:
        time.sleep(seconds)
        _log.warning("exiting although a thread started by a handler is still running")
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(Exception):
                stream.flush()
        os._exit(0)

    threading.Thread(target=force_exit, name="redrive-end", daemon=True).start()


def stop_with_parent(fd: int, drain_s: Callable[[], float]) -> threading.Thread:
    """Drain this child when its supervisor dies, and force an exit if draining takes too long.

    ``fd`` is the read end of a pipe whose write end only the supervisor holds, so it closes even on SIGKILL.
    ``drain_s()`` is called at that point to get the drain timeout.
    """
    os.set_inheritable(fd, False)

    def watch() -> None:
        with contextlib.suppress(OSError):
            while os.read(fd, 1):
                pass
        os.kill(os.getpid(), signal.SIGTERM)
        time.sleep(drain_s() + KILL_GRACE_S)
        os._exit(1)

    thread = threading.Thread(target=watch, name="redrive-parent", daemon=True)
    thread.start()
    return thread
