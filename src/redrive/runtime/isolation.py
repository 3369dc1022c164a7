"""Isolated child processes for deliveries that may have crashed a worker.

When a worker dies, any of its deliveries could be the cause, so each is retried in a child process with one slot. A
delivery that crashes again then uses only its own retry budget, and the others lose just the interrupted attempt.

Every worker can run several children, and reuses each for successive deliveries, so recovery from the loss of a whole
node is still parallel.
"""

import contextlib
import json
import logging
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict
from functools import partial
from typing import Final, NamedTuple

from redrive.errors import ConfigError
from redrive.ledger import opening
from redrive.process.ownership import UNMARKED
from redrive.process.threads import start_thread
from redrive.runtime import main_guard
from redrive.runtime.child_leases import keep_child_leases
from redrive.runtime.parent_check import child_environment
from redrive.runtime.probe_reports import longest_handler_s
from redrive.worker.loop_watchdog import DEFAULT_BLOCK_LIMIT_S
lazy from redrive.runtime.internals import AppInternals

IDLE_TIMEOUT_S: Final = 10.0
"""Idle seconds after which a child exits."""
BURST_IDLE_S: Final = 1.0
"""Idle seconds after which a child exits in a burst run, which waits for its children."""
START_TIMEOUT_S: Final = 60.0
"""Seconds that a child may take to start before it is killed."""
MAX_START_FAILURES: Final = 3
"""Consecutive startup failures after which only one child is tried per ``PAUSE_S``."""
PAUSE_S: Final = 60.0
READY: Final = b"r"
WORKED: Final = b"w"
IMPORTABLE_APP_HINT: Final = (
    "define it and its handlers at the top level of an importable module, or set "
    "WorkerSettings(solo_app='module:object')"
)
_MAIN_MODULES: Final = ("__main__", "__mp_main__")
"""Module names of the main script. ``multiprocessing`` uses the second."""
_log = logging.getLogger("redrive.worker")
Command = Callable[[int], Sequence[str]]
"""A function that builds a child's command line from the file descriptor that connects it to the parent."""
KeepLeases = Callable[[subprocess.Popen[bytes], socket.socket], None]


class ChildLaunch(NamedTuple):
    """The command, extra environment variables and first message that start a child with the application loaded."""

    command: Command
    environment: Mapping[str, str]
    hello: bytes = b""


_own_launch: ChildLaunch | None = None
"""In a child, how to start another process like it."""


class _IsolatedChild:
    """A child process and its monitor thread, which calls ``on_change`` on each state change."""

    def __init__(
        self,
        process: subprocess.Popen[bytes],
        sock: socket.socket,
        on_change: Callable[[], None],
        keep_leases: KeepLeases | None,
    ) -> None:
        self._keep_leases = keep_leases
        self.process = process
        self.socket = sock
        self.started = time.monotonic()
        self.is_ready = False
        """Whether the child has reported that it is ready."""
        self.has_worked = False
        """Whether the child has claimed a delivery, as shown by its report or by a crash."""
        self.has_exited = False
        self._on_change = on_change
        self.thread = threading.Thread(target=self._wait, name="redrive-solo", daemon=True)
        self.thread.start()

    def _wait(self) -> None:
        """Track the child in a thread: read its "ready" and "claimed work" bytes, then wait for it to exit."""
        with contextlib.suppress(OSError):
            self.is_ready = self.socket.recv(1) == READY
            self._on_change()
            self.has_worked = self.socket.recv(1) == WORKED
            self._on_change()
        if self.has_worked and self._keep_leases is not None:
            # This needs its own thread, because a ledger that does not respond must not delay a shutdown.
            with contextlib.suppress(RuntimeError):
                start_thread(partial(self._keep_leases, self.process, self.socket), "redrive-solo-leases")
        status = self.process.wait()
        self.has_worked = self.has_worked or (self.is_ready and status != 0)
        self.has_exited = True
        self._on_change()

    def release(self) -> None:
        """Shut down the socket, which makes the child drain and exit as if the parent had died."""
        with contextlib.suppress(OSError):
            # Keep reading the reports of a child that has work, so that its leases are kept during the drain.
            self.socket.shutdown(socket.SHUT_WR if self.has_worked else socket.SHUT_RDWR)


class IsolatedProcessPool:
    """A pool of up to ``most`` isolated processes, started on demand. They exit when idle or with the parent.

    ``on_change`` is called, from any thread, when a child changes state. ``keep_leases`` runs in a thread for each
    child that has work.
    """

    def __init__(
        self,
        launch: ChildLaunch,
        most: int,
        on_change: Callable[[], None] = lambda: None,
        keep_leases: KeepLeases | None = None,
    ) -> None:
        self._keep_leases = keep_leases
        self._launch = launch
        self._max_children = most
        self._on_change = on_change
        """Called from a monitor thread when a child becomes ready, claims work or exits."""
        self._children: list[_IsolatedChild] = []
        self._drain_at: float | None = None
        """The monotonic deadline for children to exit, once shutdown has begun."""
        self._start_failures = 0
        self._retry_start_at = 0.0
        """No child is started before this monotonic time, because recent ones failed to start."""
        self._empty_rounds = 0
        """Consecutive rounds in which no child found work. Used to back off, as work may be blocked for hours."""
        self._backoff_until = 0.0
        """No child is started before this monotonic time, because recent ones found no work."""
        self._round_found_work = False
        """Whether a child found work in this round, which lasts until all children have exited."""
        self.started = 0
        """Total number of children started."""

    def scale_to_demand(self) -> bool | None:
        """Start children as needed for due deliveries that require isolation.

        The pool doubles only after every child has claimed something. Until then, an existing child may be about to
        claim the due work, or that work may be blocked.

        Returns:
            True if children handle the work, False if they cannot start, or None if they recently found it blocked.
        """
        self._poll()
        now = time.monotonic()
        if now < self._retry_start_at:
            return False
        if now < self._backoff_until:
            return None
        if self._drain_at is None and all(child.has_worked for child in self._children):
            for _ in range(min(self._max_children - len(self._children), max(1, len(self._children)))):
                self._start()
        return time.monotonic() >= self._retry_start_at

    def _poll(self) -> None:
        """Collect exited children and kill those stuck in startup. A crash during an attempt is expected."""
        now = time.monotonic()
        exited = [child for child in self._children if child.has_exited]
        for child in self._children:
            if child in exited:
                self._handle_exit(child)
            elif child.is_ready:
                self._start_failures = 0
            elif now > child.started + START_TIMEOUT_S:
                child.process.kill()
        previous_children, self._children = self._children, [child for child in self._children if child not in exited]
        # A round ends when the last child exits. If no child found work, back off exponentially before the next.
        if previous_children and not self._children:
            self._empty_rounds = 0 if self._round_found_work else self._empty_rounds + 1
            self._backoff_until = (
                0.0 if self._round_found_work else now + min(IDLE_TIMEOUT_S * 2 ** (self._empty_rounds - 1), PAUSE_S)
            )
            self._round_found_work = False

    def _handle_exit(self, child: _IsolatedChild) -> None:
        child.socket.close()
        status = child.process.returncode
        if not child.is_ready:
            self._record_start_failure(f"the last one exited with status {status}")
            self._round_found_work = True  # a startup failure does not mean that there was no work
            return
        self._start_failures = 0
        self._round_found_work = self._round_found_work or child.has_worked
        if status:
            exit_text = f"signal {signal.Signals(-status).name}" if status < 0 else f"status {status}"
            _log.warning("an isolated process exited with %s", exit_text)

    def _record_start_failure(self, reason: str) -> None:
        self._start_failures += 1
        if self._start_failures < MAX_START_FAILURES:
            return
        self._retry_start_at = time.monotonic() + PAUSE_S
        if self._start_failures == MAX_START_FAILURES:
            _log.error(
                "cannot start isolated processes (%s): this worker will run deliveries that need isolation itself, "
                "one at a time. See the child's error above. If it cannot find the application, %s",
                reason,
                IMPORTABLE_APP_HINT,
            )

    def _start(self) -> None:
        try:
            child = self._new_child()
        except (OSError, RuntimeError) as exc:  # out of processes, file descriptors or threads
            self._record_start_failure(str(exc))
            return
        self.started += 1
        self._children.append(child)

    def _new_child(self) -> _IsolatedChild:
        parent_socket, child_socket = socket.socketpair()
        with child_socket, contextlib.ExitStack() as cleanup:
            cleanup.enter_context(parent_socket)
            process = subprocess.Popen(  # noqa: S603 - the command is our own
                list(self._launch.command(child_socket.fileno())),
                pass_fds=(child_socket.fileno(),),
                env={**os.environ, **self._launch.environment},
                stdin=subprocess.DEVNULL,
                start_new_session=True,
            )
            cleanup.callback(process.wait)
            cleanup.callback(process.kill)
            child = _IsolatedChild(process, parent_socket, self._on_change, self._keep_leases)
            cleanup.pop_all()
        with contextlib.suppress(OSError):
            parent_socket.sendall(self._launch.hello)
        return child

    def join(self) -> None:
        """Block until every child has exited."""
        for child in self._children:
            child.thread.join()

    def drain(self, within_s: float) -> None:
        """Ask the children to drain and exit within ``within_s`` seconds, without waiting. Later calls do nothing."""
        if self._drain_at is None:
            self._drain_at = time.monotonic() + within_s
            for child in self._children:
                child.release()

    def close(self, within_s: float) -> None:
        """Drain the children, wait for them, and kill any that miss the deadline."""
        self.drain(within_s)
        assert self._drain_at is not None
        for child in self._children:
            child.thread.join(max(0.0, self._drain_at - time.monotonic()))
            if child.thread.is_alive():
                child.process.kill()
                child.thread.join()
            child.socket.close()
        self._children = []


class AppLocation:
    """The import location of an application: the global ``name`` in ``module`` or in the script ``file``."""

    def __init__(self, module: str | None, file: str | None, name: str) -> None:
        self.module, self.file, self.name = module, file, name


def locate_module(name: str) -> tuple[str | None, str | None]:
    """Return ``(module, None)`` or ``(None, script path)`` for importing a module in another process.

    Return ``(None, None)`` if that is impossible. The import skips code under ``if __name__ == "__main__"``.
    """
    if name not in _MAIN_MODULES:
        return name, None
    main = sys.modules.get("__main__")
    spec = getattr(main, "__spec__", None)
    if spec is not None:  # python -m
        return str(spec.name), None
    file = getattr(main, "__file__", None)
    return None, None if file is None else os.path.realpath(file)


def locate_app(application: object) -> AppLocation | None:
    """Find the module global that holds ``application``, or return None.

    ``sys.modules`` is ordered by import completion, so the defining module precedes its importers, which may have side
    effects such as starting a console. The main script is listed first but used only as a last resort.
    """
    location = None
    for module, module_object in sys.modules.copy().items():  # other threads may be importing
        # sys.modules can contain arbitrary objects.
        for name, value in dict(getattr(module_object, "__dict__", {})).items():
            if value is application and locate_module(module) != (None, None):
                location = AppLocation(*locate_module(module), name)
                if module not in _MAIN_MODULES:
                    return location
    return location


def create_pool(
    app: AppInternals, command: Sequence[str] | None, on_change: Callable[[], None], idle_s: float
) -> IsolatedProcessPool | None:
    """Create the pool of isolated processes.

    Return None if they are disabled, could not import the application, or would repeat the main script's side effects.
    """
    max_children = app.worker_settings.children
    if max_children == 0 or (launch := build_launch(app, command, idle_s)) is None:
        return None
    keep_leases = partial(
        keep_child_leases,
        extend=lambda worker, leases, lease_us: app.ledger.extend_sync(worker, leases, lease_us),
        lease_s=app.worker_settings.lease_s,
        limit_s=max(longest_handler_s(app), DEFAULT_BLOCK_LIMIT_S),
    )
    return IsolatedProcessPool(launch, max_children, on_change, keep_leases)


def build_launch(app: AppInternals, command: Sequence[str] | None, idle_s: float) -> ChildLaunch | None:
    """Return how to start a child, or None if it could not safely import the application.

    Use ``command`` if given. A process that is itself a child reuses its own command. Otherwise the child is sent a
    handshake that names the application (``solo_app``, or found by search) and the modules of its handlers and hooks.
    """
    environment = {**child_environment(app), **UNMARKED}
    if command is not None:
        return ChildLaunch(lambda fd: [*command, "--parent-pipe", str(fd)], environment)
    if _own_launch is not None:
        return _own_launch._replace(environment=environment)
    settings = app.worker_settings
    jobs = app.job_handlers.values()
    hooks = app.hooks._registered
    functions = (
        [job.function for job in jobs] + hooks.enqueue + hooks.job + hooks.dead_letter + hooks.start + hooks.stop
    )
    module_names = {str(getattr(function, "__module__", "")) for function in functions} & sys.modules.keys()
    if settings.solo_app is None:
        location = locate_app(app.application)
    else:
        module, _, name = settings.solo_app.partition(":")
        location, module_names = AppLocation(module, None, name), set()
    if location is None or not sys.executable:
        return None
    modules = [locate_module(name) for name in sorted(module_names)]
    if locate_module("__main__") in [(location.module, location.file), *modules] and main_guard.unsafe_import_reason():
        return None
    path = [os.path.realpath(path) for path in sys.path]
    handshake = {
        "module": location.module,
        "file": location.file,
        "name": location.name,
        "homes": modules,
        "path": path,
        "ledger": app.place,
        "has_url_source": opening.get_url_source(app.place) is not None,
        "needs_binding": app.has_connect_listeners,
        "environment": app.environment,
        "settings_directory": app.directory_for_children,
        "max_payload_bytes": app.max_payload_bytes,
        "worker": asdict(settings),
        "routes": [[job.name, sorted(job.envelope_versions)] for job in jobs],
        "idle_s": idle_s,
    }
    return ChildLaunch(
        lambda fd: [sys.executable, "-P", "-m", "redrive.cli.solo", str(fd)],
        environment={**environment, "PYTHONPATH": os.pathsep.join(path)},
        hello=json.dumps(handshake).encode() + b"\n",
    )


def warn_isolation_unavailable(app: AppInternals) -> Callable[[], bool]:
    """Return a callback (``on_solo``) that warns once that isolated processes are unavailable."""
    has_warned = False

    def warn_once() -> bool:
        nonlocal has_warned
        if not has_warned:
            has_warned = True
            unsafe_reason = main_guard.unsafe_import_reason() if locate_app(app.application) else None
            _log.warning(
                "a delivery needs an isolated process, but a child process cannot %s. This worker will run such "
                "deliveries itself, one at a time. %s",
                f"import the application, since {unsafe_reason}" if unsafe_reason else "find the application",
                main_guard.MAIN_GUARD_HINT if unsafe_reason else f"To fix this, {IMPORTABLE_APP_HINT}",
            )
        return False

    return warn_once


def mark_as_child(hello: bytes = b"") -> None:
    """Mark this process as an isolated child, and remember how to start another one like it.

    ``hello`` is the startup message that the parent sent. The last command-line argument is the descriptor of the
    parent's socket, so a new child gets its own in that place.
    """
    global _own_launch
    _own_launch = ChildLaunch(lambda fd: [sys.executable, *sys.orig_argv[1:-1], str(fd)], {}, hello)


def is_child() -> bool:
    """Return whether this process is a worker's isolated child."""
    return _own_launch is not None


def check_not_in_child() -> None:
    """Raise :class:`ConfigError` in an isolated child, where importing the application must not start a worker."""
    if is_child():
        raise ConfigError(
            "importing the application starts a worker",
            hint='move the code that starts the worker under if __name__ == "__main__"',
        )
