"""Starts Python programs quickly: tests start hundreds, and most of each start went into loading libraries.

:class:`Popen` is ``subprocess.Popen``. Where the program is one of this Python, it is forked from a process that has
loaded :data:`LIBRARIES` and :data:`OWN`, and becomes a child of this process as always. What of redrive reads the
environment, or notices when it is forked, the program loads by itself, as every program does.
"""

from __future__ import annotations

import atexit
import ctypes
import gc
import importlib
import importlib.machinery
import json
import os
import runpy
import signal
import socket
import subprocess
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

LIBRARIES: Final = (
    "asyncio",
    "jinja2",
    "psycopg",
    "pydantic.json_schema",
    "rich.console",
    "rich.progress",
    "rich.table",
    "sqlalchemy.dialects.postgresql",
    "sqlalchemy.dialects.sqlite",
    "starlette.applications",
    "typer._adapters",
    "typer.main",
    "urllib.request",
    "uvicorn",
    "uvloop",
)
REDRIVE_MODULES: Final = (
    "redrive.cleanup.rows",
    "redrive.cli.output",
    "redrive.cli.values",
    "redrive.insight.overview",
    "redrive.ledger.queries.timeline",
    "redrive.operations.operator_api",
    "redrive.recovery.plans",
    "redrive.scheduling.scheduler",
    "redrive.webhooks.catalog",
    "redrive.webhooks.sender",
    "redrive.worker.jobs",
    "redrive.runtime.isolation",
)
"""Modules of redrive, and others come with them."""
_STATEFUL_MODULES: Final = ("redrive.process.failpoint", "redrive.process.fork")
"""Modules that keep something of the process that loads them. Whatever needs them is left to the program."""
_MAX_REQUEST_BYTES: Final = 128 * 1024
"""Bytes that one request may have."""
_SET_CHILD_SUBREAPER: Final = 36
_lock = threading.Lock()
_server_sockets: dict[int, socket.socket] = {}
"""To the process that forks, by who started it."""


class Popen(subprocess.Popen[Any]):
    """As ``subprocess.Popen``. Other programs, and those with unusual arguments, start as they always do."""

    def __init__(self, args: Any, **kwargs: Any) -> None:
        supported_options = {"cwd", "env", "stdin", "stdout", "stderr", "text"}
        is_python = not isinstance(args, str) and args[0] == sys.executable and sys.platform == "linux"
        self._program = (
            _program([str(argument) for argument in args[1:]])
            if is_python and set(kwargs) <= supported_options
            else None
        )
        super().__init__(args, **kwargs)

    def _execute_child(self, args: Any, executable: Any, preexec_fn: Any, close_fds: Any, *popen_args: Any) -> None:
        if self._program is None:
            return super()._execute_child(args, executable, preexec_fn, close_fds, *popen_args)
        _, cwd, env, _, _, _, *pipes = popen_args
        pipes = pipes[:6]
        stream_fds = [
            pipe_fd if pipe_fd != -1 else standard_fd
            for standard_fd, pipe_fd in enumerate((pipes[0], pipes[3], pipes[5]))
        ]
        self.pid = _fork({**self._program, "cwd": str(Path(cwd or ".").absolute()), "env": env}, stream_fds)
        self._child_created = True
        self._close_pipe_fds(*pipes)
        return None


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
        command = [sys.executable, "-P", __file__, str(server_end.fileno())]
        forker = subprocess.Popen(
            command, pass_fds=[server_end.fileno()], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL
        )
        server_end.close()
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
        sys.meta_path[:] = [finder for finder in sys.meta_path if type(finder).__module__ != "redrive._compat"]


def _main() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    sys.modules.update(dict.fromkeys(_STATEFUL_MODULES))  # None: cannot be imported
    for name in (*LIBRARIES, *REDRIVE_MODULES):
        with suppress(ImportError):
            importlib.import_module(name)
    for name in _STATEFUL_MODULES:
        del sys.modules[name]
    assert threading.active_count() == 1, "a library started a thread, which no child would have"
    gc.collect()
    gc.freeze()
    program, stream_fds = _serve(socket.socket(fileno=int(sys.argv[1])))
    status = 0
    try:
        _run_program(program, stream_fds)
    except SystemExit as exit_request:
        if not isinstance(exit_request.code, int | None):
            raise
        status = exit_request.code or 0
    _exit_quickly(status)


def _exit_quickly(status: int) -> None:
    """End as Python does, but for taking the libraries apart: that takes as long as most commands."""
    threading._shutdown()
    atexit._run_exitfuncs()
    for stream in (sys.stdout, sys.stderr):
        if stream is not None and not stream.closed:
            stream.flush()
    os._exit(status)


if __name__ == "__main__":
    _main()
