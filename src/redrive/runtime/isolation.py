"""Children that attempt one delivery at a time: what may have killed a worker must not do it to others twice.

A delivery whose worker was lost is attempted next in a child with one slot. Which of a lost worker's deliveries it
was nobody knows, so all of them are: each in its turn, several children side by side, each child one after the other
without starting anew. The one that kills is alone when it does, and only its own budget pays; the others have lost the
one attempt that they had when the worker died, and no more. So the loss of a whole node costs its deliveries a turn in
a few children on each worker that is left, and not a queue of one.
"""

from __future__ import annotations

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
from typing import TYPE_CHECKING, Final

from redrive.errors import ConfigError
from redrive.runtime import main_guard as script

if TYPE_CHECKING:
    from redrive.runtime.application import Application

IDLE_S: Final = 10.0
"""A child that had nothing to do for so long ends."""
BURST_IDLE_S: Final = 1.0
"""The same for a burst's, which waits for them."""
START_S: Final = 60.0
"""A child that takes longer to begin does something else: it is killed."""
USELESS: Final = 3
"""After so many children in a row that could not begin, the next is tried a minute later, and one each time."""
PAUSE_S: Final = 60.0
READY: Final = b"r"
WORKED: Final = b"w"
NEEDED: Final = (
    "it must be a module's global, with its handlers, that a new process can import; name it otherwise in "
    "WorkerSettings(solo_app='module:object')"
)
_SCRIPT: Final = ("__main__", "__mp_main__")
"""What a script is called: ``multiprocessing`` gives it the second name."""
_log = logging.getLogger("redrive.worker")
_child = threading.Event()
Command = Callable[[int], Sequence[str]]
"""The argument list of one child; its argument is the file descriptor that joins it to this process."""


class _Child:
    """One child, and a thread that listens to it. ``told`` is called in that thread when there is something new."""

    def __init__(self, process: subprocess.Popen[bytes], joint: socket.socket, told: Callable[[], None]) -> None:
        self.process = process
        self.joint = joint
        self.started = time.monotonic()
        self.begun = False
        """It can attempt what this worker can."""
        self.worked = False
        """It has had something to attempt: it has said so, or died of it."""
        self.ended = False
        self._told = told
        self.thread = threading.Thread(target=self._wait, name="redrive-solo", daemon=True)
        self.thread.start()

    def _wait(self) -> None:
        with contextlib.suppress(OSError):
            self.begun = self.joint.recv(1) == READY
            self._told()
            self.worked = self.joint.recv(1) == WORKED
            self._told()
        status = self.process.wait()
        self.worked = self.worked or (self.begun and status != 0)
        self.ended = True
        self._told()

    def let_go(self) -> None:
        """It drains and ends, as when this process is gone."""
        with contextlib.suppress(OSError):
            self.joint.shutdown(socket.SHUT_RDWR)


class SoloChildren:
    """Up to ``most`` children, started as they are wanted, ended by themselves or with this process.

    ``hello`` is sent to each child first, ``environment`` is theirs beside this process's own. ``told`` is called, in
    any thread, when another child may be of use.
    """

    def __init__(
        self,
        command: Command,
        most: int,
        *,
        environment: Mapping[str, str] | None = None,
        hello: bytes = b"",
        told: Callable[[], None] = lambda: None,
    ) -> None:
        self._command = command
        self._most = most
        self._environment = dict(environment or {})
        self._hello = hello
        self._told = told
        self._children: list[_Child] = []
        self._drain_at: float | None = None
        self._useless = 0
        self._useless_until = 0.0
        self._vain = 0
        """Rounds of children, in a row, none of which has found anything: it may be behind a gate for hours."""
        self._vain_until = 0.0
        self._round_worked = False
        self.started = 0
        """Children, so far."""

    def wanted(self) -> bool | None:
        """There is something to attempt alone: see to it. False: children are of no use here. None: it is seen to, and
        the last that looked found nothing, since a gate keeps it back.

        While one has had nothing yet, no other is started: what is due may be what it will take, or behind a gate. If
        something is due still when each has had something, there are to be twice as many.
        """
        self._look()
        now = time.monotonic()
        if now < self._useless_until:
            return False
        if now < self._vain_until:
            return None
        if self._drain_at is None and all(child.worked for child in self._children):
            for _ in range(min(self._most - len(self._children), max(1, len(self._children)))):
                self._start()
        return time.monotonic() >= self._useless_until

    def _look(self) -> None:
        """What has become of the children. Killed by what they attempted, they did what they are for."""
        now = time.monotonic()
        for child in self._children:
            if child.ended:
                self._ended(child)
            elif child.begun:
                self._useless = 0
            elif now > child.started + START_S:
                child.process.kill()
        before, self._children = self._children, [child for child in self._children if not child.ended]
        if before and not self._children:
            self._vain = 0 if self._round_worked else self._vain + 1
            self._vain_until = 0.0 if self._round_worked else now + min(IDLE_S * 2 ** (self._vain - 1), PAUSE_S)
            self._round_worked = False

    def _ended(self, child: _Child) -> None:
        child.joint.close()
        status = child.process.returncode
        if not child.begun:
            self._failed(f"the last ended with status {status}")
            self._round_worked = True  # it is no sign that there was nothing to do
            return
        self._useless = 0
        self._round_worked = self._round_worked or child.worked
        if status:
            how = f"signal {signal.Signals(-status).name}" if status < 0 else f"status {status}"
            _log.warning("a child that attempts deliveries alone has ended with %s", how)

    def _failed(self, why: str) -> None:
        self._useless += 1
        if self._useless < USELESS:
            return
        self._useless_until = time.monotonic() + PAUSE_S
        if self._useless == USELESS:
            _log.error(
                "children cannot attempt what must be attempted alone (%s): this worker does it itself while nothing "
                "else runs in it. For a child to find the application %s",
                why,
                NEEDED,
            )

    def _start(self) -> None:
        try:
            child = self._new_child()
        except (OSError, RuntimeError) as exc:  # no process, descriptor or thread to be had
            self._failed(str(exc))
            return
        self.started += 1
        self._children.append(child)

    def _new_child(self) -> _Child:
        mine, its = socket.socketpair()
        with its, contextlib.ExitStack() as undo:
            undo.enter_context(mine)
            process = subprocess.Popen(  # noqa: S603 - the command is our own
                list(self._command(its.fileno())),
                pass_fds=(its.fileno(),),
                env={**os.environ, **self._environment},
                stdin=subprocess.DEVNULL,
                start_new_session=True,
            )
            undo.callback(process.wait)
            undo.callback(process.kill)
            child = _Child(process, mine, self._told)
            undo.pop_all()
        with contextlib.suppress(OSError):
            mine.sendall(self._hello)
        return child

    def join(self) -> None:
        """Wait until every child has ended by itself, or has been told to. Blocks."""
        for child in self._children:
            child.thread.join()

    def drain(self, within_s: float) -> None:
        """Every child is to drain and to end within so long. Says so, and does not wait; the first call counts."""
        if self._drain_at is None:
            self._drain_at = time.monotonic() + within_s
            for child in self._children:
                child.let_go()

    def close(self, within_s: float) -> None:
        """As :meth:`drain`, and wait; what takes longer is killed. Blocks."""
        self.drain(within_s)
        assert self._drain_at is not None
        for child in self._children:
            child.thread.join(max(0.0, self._drain_at - time.monotonic()))
            if child.thread.is_alive():
                child.process.kill()
                child.thread.join()
            child.joint.close()
        self._children = []


class Found:
    """Where a new process finds an application: ``name`` in ``module``, or in the script ``file``."""

    def __init__(self, module: str | None, file: str | None, name: str) -> None:
        self.module, self.file, self.name = module, file, name


def module_of(name: str) -> tuple[str | None, str | None]:
    """How another process imports a module of this one: by its name or, a script, by its file. Neither: it cannot.

    What stands under ``if __name__ == "__main__"`` does not run there.
    """
    if name not in _SCRIPT:
        return name, None
    main = sys.modules.get("__main__")
    spec = getattr(main, "__spec__", None)
    if spec is not None:  # python -m
        return str(spec.name), None
    file = getattr(main, "__file__", None)
    return None, None if file is None else os.path.realpath(file)


def spec_of(application: object) -> Found | None:
    """Where a new process finds the application, or None: it is in no module's globals.

    Modules stand in the order in which their import was complete: whoever made the application comes before those who
    took it from there (a console, whose import would start another), and a script is in front of all, but last here.
    """
    found = None
    for module, where in list(sys.modules.items()):
        # Anything may stand there.
        for name, value in list(getattr(where, "__dict__", {}).items()):
            if value is application and module_of(module) != (None, None):
                found = Found(*module_of(module), name)
                if module not in _SCRIPT:
                    return found
    return found


def children_of(
    app: Application, command: Sequence[str] | None, told: Callable[[], None], idle_s: float
) -> SoloChildren | None:
    """Children for what must be attempted alone. None: there are to be none, or they could not find the application, or
    would do again what this process's script has done.
    """
    settings = app.worker_settings
    if settings.children == 0:
        return None
    if command is not None:
        return SoloChildren(lambda fd: [*command, "--parent-pipe", str(fd)], settings.children, told=told)
    jobs = app.job_handlers.values()
    homes = {str(getattr(job.function, "__module__", "")) for job in jobs} & sys.modules.keys()
    if settings.solo_app is None:
        found = spec_of(app)
    else:
        module, _, name = settings.solo_app.partition(":")
        found, homes = Found(module, None, name), set()
    if found is None or not sys.executable:
        return None
    modules = [module_of(name) for name in sorted(homes)]
    if module_of("__main__") in [(found.module, found.file), *modules] and script.repeats():
        return None
    path = [os.path.realpath(path) for path in sys.path]
    hello = {
        "module": found.module,
        "file": found.file,
        "name": found.name,
        "homes": modules,
        "path": path,
        "ledger": app.place,
        "environment": app.environment,
        "worker": asdict(settings),
        "routes": [[job.name, sorted(job.envelope_versions)] for job in jobs],
        "idle_s": idle_s,
    }
    return SoloChildren(
        lambda fd: [sys.executable, "-P", "-m", "redrive.cli.solo", str(fd)],
        settings.children,
        environment={"PYTHONPATH": os.pathsep.join(path)},
        hello=json.dumps(hello).encode() + b"\n",
        told=told,
    )


def no_children(app: Application) -> Callable[[], bool]:
    """Where no child can do it; says so once there is something to do."""
    said = False

    def wanted() -> bool:
        nonlocal said
        if not said:
            said = True
            why = script.repeats() if spec_of(app) else None
            _log.warning(
                "something must be attempted alone, and no child can %s: this worker does it itself while nothing else "
                "runs in it. %s",
                f"import the application, since {why}" if why else "find the application",
                script.GUARD if why else f"For a child to find the application {NEEDED}",
            )
        return False

    return wanted


def be_a_child() -> None:
    """From here on this process attempts alone, and does nothing else."""
    _child.set()


def check_no_child() -> None:
    """Raises :class:`ConfigError` where a worker is begun by importing its application in a child."""
    if _child.is_set():
        raise ConfigError(
            "importing the application begins a worker",
            hint='put what runs it under if __name__ == "__main__"',
        )
