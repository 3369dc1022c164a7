"""A process that loads the application once, starts no thread, and forks the processes of prefork handlers.

Each request is a process ID with a socket for the response. For the ID 0, the template forks and responds with the
child's ID. For any other, it responds with that child's exit status.
"""

import asyncio
import contextlib
import gc
import os
import select
import signal
import socket
import struct
import subprocess
from collections.abc import Callable
from typing import Final, NoReturn

from redrive.process import fork
from redrive.runtime.child_launcher import ChildLauncher, connect
from redrive.runtime.isolation import START_TIMEOUT_S, ChildLaunch
from redrive.runtime.stop_signals import stop_signals
from redrive.worker import children
from redrive.worker.prefork import Prefork
lazy from redrive.runtime.internals import AppInternals

CHANNEL_FD: Final = "_REDRIVE_JOB_CHANNEL"
SAMPLES_FD: Final = "_REDRIVE_JOB_SAMPLES"
_REQUESTS_FD: Final = "_REDRIVE_TEMPLATE_REQUESTS"
_HANDLER: Final = "_REDRIVE_TEMPLATE_HANDLER"
_IS_MAIN: Final = "_REDRIVE_TEMPLATE_IS_MAIN"
_NUMBER: Final = struct.Struct("i")
_RESPONSE_TIMEOUT_S: Final = 5.0
_EXIT_NOTICE_S: Final = 0.5


class Template:
    """The worker's handle on the template process of ``handler`` and the other handlers with its ``prefork``."""

    def __init__(self, launcher: ChildLauncher, launch: ChildLaunch, handler: str, *, is_main: bool) -> None:
        self._launcher = launcher
        self.has_forked = False
        with contextlib.ExitStack() as resources, contextlib.ExitStack() as template_resources:
            self._requests, requests = connect(resources, template_resources)
            variables = {_HANDLER: handler, _IS_MAIN: "1" if is_main else ""}
            self.process = launcher.spawn(launch, {_REQUESTS_FD: requests}, resources, **variables)
            launcher.watch(self.process.pid)
            self._resources = resources.pop_all()

    def request(self, pid: int, resources: contextlib.ExitStack, *sockets: socket.socket) -> socket.socket:
        """Send a request, and return the socket of its response, which is closed with ``resources``. Thread-safe."""
        with contextlib.ExitStack() as sent:
            response, responder = connect(resources, sent)
            socket.send_fds(self._requests, [_NUMBER.pack(pid)], [sock.fileno() for sock in (responder, *sockets)])
        return response

    def stop(self, grace_s: float = 0.0) -> None:
        """Give the template ``grace_s`` seconds to exit, then kill it. Its children keep running."""
        self._resources.close()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(grace_s)
        self.process.kill()
        self.process.wait()
        self._launcher.kill(self.process.pid)


class TemplateChild:
    """A child of the template, with the methods of ``Popen`` that the worker uses."""

    def __init__(self, template: Template, resources: contextlib.ExitStack, *sockets: socket.socket) -> None:
        self.pid = 0
        self._template = template
        self._response = template.request(0, resources, *sockets)
        """Stays open in the child, so it shows the child's exit even after the template has died."""
        self._response.setblocking(False)

    async def wait_for_fork(self) -> None:
        """Wait until :attr:`pid` is known. Raise :class:`ConnectionError` if the template has exited.

        The first fork has no time limit, because the application's start-up code can take minutes to load a model.
        """
        try:
            async with asyncio.timeout(START_TIMEOUT_S if self._template.has_forked else None):
                response = await asyncio.get_running_loop().sock_recv(self._response, _NUMBER.size)
        except TimeoutError:
            self._template.process.kill()  # it hangs, so the next start must replace it
            raise
        if not response:
            raise ConnectionResetError
        (self.pid,) = _NUMBER.unpack(response)
        self._template.has_forked = True

    def poll(self) -> int | None:
        """Return None while the child runs. Only :meth:`wait` finds the exit status."""
        with contextlib.suppress(BlockingIOError):
            return None if self._response.recv(1, socket.MSG_PEEK) else 0
        return None

    def kill(self) -> None:
        """Kill the child, if it has been forked."""
        if self.pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)

    def wait(self) -> int | None:
        """Wait for the exit, and return its status if known. Without a child, return that of the template."""
        if not self.pid:
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._template.process.wait(_EXIT_NOTICE_S)
            return self._template.process.returncode
        self._response.settimeout(_RESPONSE_TIMEOUT_S)
        with contextlib.suppress(OSError, struct.error), contextlib.ExitStack() as resources:
            with contextlib.suppress(TimeoutError):
                self._response.recv(1)
            response = self._template.request(self.pid, resources)
            response.settimeout(_RESPONSE_TIMEOUT_S)
            return int(_NUMBER.unpack(response.recv(_NUMBER.size))[0])
        return None


def is_template() -> bool:
    """Return whether this process was started as a template, and has not begun to fork yet."""
    return _REQUESTS_FD in os.environ


def serve_forks(app: AppInternals, run_child: Callable[[], object]) -> None:
    """In the template, fork children that call ``run_child``, until the worker closes the connection."""
    prefork = app.job_handlers[os.environ.pop(_HANDLER)].prefork
    assert prefork is not None
    requests = socket.socket(fileno=int(os.environ.pop(_REQUESTS_FD)))
    requests.set_inheritable(False)
    fork.register_after_fork(requests, fork.detach)
    # A service manager signals every process when a drain begins, so the template only records those signals.
    with requests, stop_signals(), prefork.in_template(is_main=bool(os.environ.pop(_IS_MAIN))) as on_ready:
        app.close()  # ends the ledger's threads
        gc.collect()
        gc.freeze()  # a collection in a child would copy every page that contains an object
        while select.select([requests], [], [], 0)[0] and _respond(requests, prefork, run_child):
            pass
        on_ready()
        app.close()
        while _respond(requests, prefork, run_child):
            pass


def _respond(requests: socket.socket, prefork: Prefork, run_child: Callable[[], object]) -> bool:
    """Wait for one request and respond to it. Return False if the worker has closed the connection."""
    request, fds, _, _ = socket.recv_fds(requests, _NUMBER.size, 3)
    if not request:
        return False
    (pid,) = _NUMBER.unpack(request)
    with socket.socket(fileno=fds.pop(0)) as responder, contextlib.suppress(OSError):
        if pid:  # a child is reaped only now, so that its ID is not reused before the worker has killed its group
            responder.sendall(_NUMBER.pack(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])))
        else:
            children.flush_output()
            if not (pid := os.fork()):
                _become_child(responder, fds, prefork, run_child)
            os.setpgid(pid, pid)
            responder.sendall(_NUMBER.pack(pid))
    for fd in fds:
        os.close(fd)
    return True


def _become_child(responder: socket.socket, fds: list[int], prefork: Prefork, run: Callable[[], object]) -> NoReturn:
    """Run a forked child to its end, without the ``atexit`` functions, which belong to the template."""
    try:
        os.setpgid(0, 0)
        for fd in (responder.fileno(), *fds):
            os.set_inheritable(fd, False)
        fork.register_after_fork(responder, fork.detach)
        os.environ[CHANNEL_FD], os.environ[SAMPLES_FD] = map(str, fds)
        with prefork.in_child():
            run()
    except BaseException as exc:
        children.exit_child(exc)
    children.exit_child()
