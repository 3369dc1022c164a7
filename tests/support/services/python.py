"""Start Python programs quickly. Tests start hundreds, and loading libraries takes most of each start.

:func:`Popen` replaces ``subprocess.Popen``. A program of this interpreter is forked from a server that has loaded
:data:`LIBRARIES` and :data:`REDRIVE_MODULES`, and then becomes a child of the calling process. The program itself loads
the modules of redrive that read the environment or react to a fork.
"""

import atexit
import ctypes
import gc
import importlib
import importlib.machinery
import io
import json
import os
import runpy
import select
import selectors
import signal
import socket
import subprocess
import sys
import threading
import time
import traceback
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import IO, Any, Final, Self

LIBRARIES: Final = (
    "asyncio",
    "jinja2",
    "psycopg",
    "pydantic.json_schema",
    "pydantic.main",
    "pydantic.type_adapter",
    "pydantic.types",
    "rich.console",
    "rich.progress",
    "rich.table",
    "sqlalchemy.dialects.postgresql",
    "sqlalchemy.dialects.sqlite",
    "starlette.applications",
    "typer.main",
    "urllib.request",
    "uvicorn",
    "uvloop",
)
REDRIVE_MODULES: Final = (
    "redrive.sweeps.selection.rows",
    "redrive.cli.output",
    "redrive.cli.values",
    "redrive.domain.decide",
    "redrive.domain.metrics",
    "redrive.health.overview",
    "redrive.ledger.queries.timeline",
    "redrive.operations.deliveries.service",
    "redrive.operations.replays.plans",
    "redrive.jobs.schedules.scheduler",
    "redrive.webhooks.guard",
    "redrive.webhooks.outcomes",
    "redrive.worker.context",
    "redrive.worker.outcomes",
)
"""Each must exist, and must not import one of the stateful modules, even indirectly."""
_STATEFUL_MODULES: Final = ("redrive.process.failpoint", "redrive.process.fork")
"""Modules that keep state of the process that loads them, so only the program may import them."""
_MAX_REQUEST_BYTES: Final = 128 * 1024
"""Bytes that one request may have."""
_READY: Final = b"ready"
_SET_CHILD_SUBREAPER: Final = 36
_lock = threading.Lock()
_server_sockets: dict[int, socket.socket] = {}
"""To the process that forks, by who started it."""


class ForkedProcess:
    """A child from the fork server, with the documented attributes and methods of ``subprocess.Popen``."""

    def __init__(
        self,
        args: Any,
        program: dict[str, Any],
        *,
        cwd: Any = None,
        env: Any = None,
        stdin: Any = None,
        stdout: Any = None,
        stderr: Any = None,
        text: bool = False,
    ) -> None:
        self.args = args
        self.returncode: int | None = None
        self._text = text
        self._wait_lock = threading.Lock()
        with ExitStack() as child_ends, ExitStack() as parent_ends:
            fds: list[int] = []
            pipes: list[IO[Any] | None] = []
            for standard_fd, stream in enumerate((stdin, stdout, stderr)):
                pipe = None
                if stream == subprocess.PIPE:
                    fd, pipe = _pipe(to_child=standard_fd == 0, text=text)
                    child_ends.callback(os.close, fd)
                    parent_ends.enter_context(pipe)
                elif stream == subprocess.DEVNULL:
                    child_ends.callback(os.close, fd := os.open(os.devnull, os.O_RDWR))
                elif stream == subprocess.STDOUT:
                    fd = fds[1]
                else:
                    fd = standard_fd if stream is None else stream if isinstance(stream, int) else stream.fileno()
                fds.append(fd)
                pipes.append(pipe)
            self.pid = _fork({**program, "cwd": str(Path(cwd or ".").absolute()), "env": env}, fds)
            parent_ends.pop_all()
        self.stdin, self.stdout, self.stderr = pipes
        self._output = {pipe: bytearray() for pipe in (self.stdout, self.stderr) if pipe}
        self._unsent_input = b""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        for pipe in filter(None, (self.stdout, self.stderr, self.stdin)):
            with suppress(BrokenPipeError):
                pipe.close()
        self.wait()

    def poll(self) -> int | None:
        with self._wait_lock:
            if self.returncode is None:
                try:
                    pid, status = os.waitpid(self.pid, os.WNOHANG)
                except ChildProcessError:  # The test has waited for it itself. subprocess also reports 0.
                    pid, status = self.pid, 0
                if pid:
                    self.returncode = os.waitstatus_to_exitcode(status)
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        started = time.monotonic()
        while (returncode := self.poll()) is None:
            self._check_timeout(started, timeout)
            time.sleep(0.005)
        return returncode

    def communicate(self, input: Any = None, timeout: float | None = None) -> tuple[Any, Any]:  # noqa: A002
        started = time.monotonic()
        self._unsent_input += input.encode() if isinstance(input, str) else input or b""
        with selectors.PollSelector() as selector:
            if self.stdin and not self.stdin.closed:
                with suppress(BrokenPipeError):
                    self.stdin.flush()
                selector.register(self.stdin, selectors.EVENT_WRITE)
            for pipe in self._output:
                if not pipe.closed:
                    selector.register(pipe, selectors.EVENT_READ)
            while selector.get_map():
                for key, _ in selector.select(0.05):
                    if not self._transfer(key.fileobj):
                        selector.unregister(key.fileobj)
                        with suppress(BrokenPipeError):
                            key.fileobj.close()
                self._check_timeout(started, timeout)
        self.wait(None if timeout is None else timeout - (time.monotonic() - started))
        return self._collected(self.stdout), self._collected(self.stderr)

    def send_signal(self, signal_number: int) -> None:
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, signal_number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def _check_timeout(self, started: float, timeout: float | None) -> None:
        if timeout is not None and time.monotonic() - started > timeout:
            raise subprocess.TimeoutExpired(self.args, timeout)

    def _transfer(self, pipe: IO[Any]) -> bool:
        """Write to or read from a ready pipe. Return whether it is still needed."""
        if pipe is not self.stdin:
            chunk = os.read(pipe.fileno(), 65536)
            self._output[pipe] += chunk
            return bool(chunk)
        try:
            self._unsent_input = self._unsent_input[os.write(pipe.fileno(), self._unsent_input[: select.PIPE_BUF]) :]
        except BrokenPipeError:
            return False
        return bool(self._unsent_input)

    def _collected(self, pipe: IO[Any] | None) -> str | bytes | None:
        if pipe is None:
            return None
        output = bytes(self._output[pipe])
        return output.decode().replace("\r\n", "\n").replace("\r", "\n") if self._text else output


def _pipe(*, to_child: bool, text: bool) -> tuple[int, IO[Any]]:
    """Create a pipe. Return the child's descriptor and the parent's file."""
    read_fd, write_fd = os.pipe()
    pipe = os.fdopen(write_fd, "wb") if to_child else os.fdopen(read_fd, "rb")
    return read_fd if to_child else write_fd, io.TextIOWrapper(pipe, "utf-8", write_through=True) if text else pipe


def Popen(args: Any, **options: Any) -> Any:  # noqa: N802
    """Start a program like ``subprocess.Popen``, which still starts other programs and those with unusual options."""
    is_python = not isinstance(args, str) and args[0] == sys.executable and sys.platform == "linux"
    is_supported = is_python and set(options) <= {"cwd", "env", "stdin", "stdout", "stderr", "text"}
    program = _program([str(argument) for argument in args[1:]]) if is_supported else None
    return ForkedProcess(args, program, **options) if program else subprocess.Popen(args, **options)


def run(args: Any, **kwargs: Any) -> subprocess.CompletedProcess[Any]:
    """As ``subprocess.run``, with its ``timeout``, ``check`` and ``capture_output``."""
    timeout, check = kwargs.pop("timeout", None), kwargs.pop("check", False)
    if kwargs.pop("capture_output", False):
        kwargs |= {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with Popen(args, **kwargs) as process:
        try:
            stdout, stderr = process.communicate(timeout=timeout)
        except BaseException:
            process.kill()
            raise
    completed = subprocess.CompletedProcess(args, process.returncode, stdout, stderr)
    if check:
        completed.check_returncode()
    return completed


def _program(arguments: list[str]) -> dict[str, Any] | None:
    """What Python is to run, if it is a module or code."""
    is_safe = arguments[:1] == ["-P"]
    kind, *words = arguments[is_safe:] or [""]
    return {"kind": kind, "words": words, "is_safe": is_safe} if kind in ("-m", "-c") else None


def _fork(program: dict[str, Any], stream_fds: list[int]) -> int:
    """Have the program run with these standard streams; its process ID."""
    request = json.dumps({**program, "env": dict(program["env"] or os.environ), "parent": os.getpid()}).encode()
    with _lock:
        server_socket = _fork_server_socket()
        # An orphan becomes the child of its nearest ancestor that asks for orphans.
        _set_subreaper(True)
        try:
            socket.send_fds(server_socket, [request], stream_fds)
            return int(server_socket.recv(20))
        finally:
            _set_subreaper(False)


def _set_subreaper(orphans: bool) -> None:
    ctypes.CDLL(None).prctl(_SET_CHILD_SUBREAPER, int(orphans), 0, 0, 0)


def _fork_server_socket() -> socket.socket:
    """To the process that forks, which is started when the first program is, and ended with this process."""
    if os.getpid() not in _server_sockets:
        client_end, server_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        for sock in (client_end, server_end):
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * _MAX_REQUEST_BYTES)
        command = [sys.executable, "-P", __file__, str(server_end.fileno()), *LIBRARIES, *REDRIVE_MODULES]
        forker = subprocess.Popen(
            command, pass_fds=[server_end.fileno()], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL
        )
        server_end.close()
        if (greeting := client_end.recv(_MAX_REQUEST_BYTES)) != _READY:
            _stop_fork_server(os.getpid(), client_end, forker)
            raise RuntimeError(f"the fork server did not start; check the preloads in {__file__}\n{greeting.decode()}")
        _server_sockets[os.getpid()] = client_end
        atexit.register(_stop_fork_server, os.getpid(), client_end, forker)
    return _server_sockets[os.getpid()]


def _stop_fork_server(owner_pid: int, server_socket: socket.socket, forker: subprocess.Popen[bytes]) -> None:
    if os.getpid() == owner_pid:
        server_socket.close()
        forker.kill()
        forker.wait()


def _serve(server_socket: socket.socket) -> tuple[dict[str, Any], list[int]]:
    """Fork whenever asked. Returns in each child, with what to run and its standard streams."""
    while True:
        request, stream_fds, _, _ = socket.recv_fds(server_socket, _MAX_REQUEST_BYTES, 3)
        if not request:
            os._exit(0)
        intermediate_pid = os.fork()
        if intermediate_pid:
            os.waitpid(intermediate_pid, 0)
            for fd in stream_fds:
                os.close(fd)
            continue
        if os.fork():
            os._exit(0)
        program = json.loads(request)
        while os.getppid() != program["parent"]:
            time.sleep(0.0001)
        server_socket.send(str(os.getpid()).encode())
        server_socket.close()
        return program, stream_fds


def _run_program(program: dict[str, Any], stream_fds: list[int]) -> None:
    """Run it as ``python`` would."""
    for standard_fd, fd in enumerate(stream_fds):
        os.dup2(fd, standard_fd)
    for fd in stream_fds:
        os.close(fd)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    os.chdir(program["cwd"])
    os.environ.clear()
    os.environ.update(program["env"])
    sys.path[:0] = [] if program["is_safe"] else [str(Path.cwd()) if program["kind"] == "-m" else ""]
    sys.path[:0] = [
        entry for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep) if entry and entry not in sys.path
    ]
    _forget_other_release()
    with suppress(ImportError):
        sys.modules.pop("sitecustomize", None)  # Debian's Python has already imported its own.
        importlib.import_module("sitecustomize")
    target, *arguments = program["words"]
    sys.argv = [program["kind"], *arguments]
    if program["kind"] == "-m":
        runpy.run_module(target, run_name="__main__", alter_sys=True)
    else:
        exec(compile(target, "<string>", "exec"), sys.modules["__main__"].__dict__)


def _forget_other_release() -> None:
    """Some programs are to run another copy of redrive: the one that their path leads to."""
    spec = importlib.machinery.PathFinder.find_spec("redrive")
    if spec is not None and spec.origin != sys.modules["redrive"].__file__:
        for name in [module_name for module_name in sys.modules if module_name.partition(".")[0] == "redrive"]:
            del sys.modules[name]


def _preload(modules: list[str]) -> None:
    sys.modules.update(dict.fromkeys(_STATEFUL_MODULES))  # None makes an import fail
    for name in modules:
        importlib.import_module(name)
    for name in _STATEFUL_MODULES:
        del sys.modules[name]
    assert threading.active_count() == 1, "a library started a thread, which no child would have"
    gc.collect()
    gc.freeze()


def _main() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    server_socket = socket.socket(fileno=int(sys.argv[1]))
    exit_status: int | None = None

    @atexit.register  # The first handler runs last, after the threads have ended.
    def exit_quickly() -> None:
        """Skip the teardown of the libraries, which takes as long as most commands."""
        if exit_status is not None:
            for stream in (sys.stdout, sys.stderr):
                if stream is not None and not stream.closed:
                    stream.flush()
            os._exit(exit_status)

    try:
        runpy.run_path(str(Path(__file__).parents[1] / "repairs.py"))["record_repairs"](os.getppid())
        _preload(sys.argv[2:])
    except Exception:
        server_socket.send(traceback.format_exc().encode())
        raise
    server_socket.send(_READY)
    program, stream_fds = _serve(server_socket)
    try:
        _run_program(program, stream_fds)
        exit_status = 0
    except SystemExit as exit_request:
        if isinstance(exit_request.code, int | None):
            exit_status = exit_request.code or 0
        raise


if __name__ == "__main__":
    _main()
