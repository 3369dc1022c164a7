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
OWN: Final = (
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
_KEEPING: Final = ("redrive.process.failpoint", "redrive.process.fork")
"""Modules that keep something of the process that loads them. Whatever needs them is left to the program."""
_MOST: Final = 128 * 1024
"""Bytes that one request may have."""
_SET_CHILD_SUBREAPER: Final = 36
_lock = threading.Lock()
_ways: dict[int, socket.socket] = {}
"""To the process that forks, by who started it."""


class Popen(subprocess.Popen[Any]):
    """As ``subprocess.Popen``. Other programs, and those with unusual arguments, start as they always do."""

    def __init__(self, args: Any, **more: Any) -> None:
        usual = {"cwd", "env", "stdin", "stdout", "stderr", "text"}
        is_python = not isinstance(args, str) and args[0] == sys.executable and sys.platform == "linux"
        self._program = _program([str(one) for one in args[1:]]) if is_python and set(more) <= usual else None
        super().__init__(args, **more)

    def _execute_child(self, args: Any, executable: Any, preexec_fn: Any, close_fds: Any, *rest: Any) -> None:
        if self._program is None:
            return super()._execute_child(args, executable, preexec_fn, close_fds, *rest)
        _, cwd, env, _, _, _, *pipes = rest
        pipes = pipes[:6]
        ends = [given if given != -1 else own for own, given in enumerate((pipes[0], pipes[3], pipes[5]))]
        self.pid = _fork({**self._program, "cwd": str(Path(cwd or ".").absolute()), "env": env}, ends)
        self._child_created = True
        self._close_pipe_fds(*pipes)
        return None


def run(args: Any, **more: Any) -> subprocess.CompletedProcess[Any]:
    """As ``subprocess.run``, with its ``timeout``, ``check`` and ``capture_output``."""
    timeout, check = more.pop("timeout", None), more.pop("check", False)
    if more.pop("capture_output", False):
        more |= {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with Popen(args, **more) as process:
        try:
            out, err = process.communicate(timeout=timeout)
        except BaseException:
            process.kill()
            raise
    done = subprocess.CompletedProcess(args, process.returncode, out, err)
    if check:
        done.check_returncode()
    return done


def _program(arguments: list[str]) -> dict[str, Any] | None:
    """What Python is to run, if it is a module or code."""
    is_safe = arguments[:1] == ["-P"]
    kind, *words = arguments[is_safe:] or [""]
    return {"kind": kind, "words": words, "is_safe": is_safe} if kind in ("-m", "-c") else None


def _fork(program: dict[str, Any], ends: list[int]) -> int:
    """Have the program run with these standard streams; its process ID."""
    request = json.dumps({**program, "env": dict(program["env"] or os.environ), "parent": os.getpid()}).encode()
    with _lock:
        way = _way()
        # An orphan becomes the child of its nearest ancestor that asks for orphans.
        _adopt(True)
        try:
            socket.send_fds(way, [request], ends)
            return int(way.recv(20))
        finally:
            _adopt(False)


def _adopt(orphans: bool) -> None:
    ctypes.CDLL(None).prctl(_SET_CHILD_SUBREAPER, int(orphans), 0, 0, 0)


def _way() -> socket.socket:
    """To the process that forks, which is started when the first program is, and ended with this process."""
    if os.getpid() not in _ways:
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        for one in (ours, theirs):
            one.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * _MOST)
        command = [sys.executable, "-P", __file__, str(theirs.fileno())]
        forker = subprocess.Popen(
            command, pass_fds=[theirs.fileno()], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL
        )
        theirs.close()
        _ways[os.getpid()] = ours
        atexit.register(_end, os.getpid(), ours, forker)
    return _ways[os.getpid()]


def _end(starter: int, way: socket.socket, forker: subprocess.Popen[bytes]) -> None:
    if os.getpid() == starter:
        way.close()
        forker.kill()
        forker.wait()


def _serve(way: socket.socket) -> tuple[dict[str, Any], list[int]]:
    """Fork whenever asked. Returns in each child, with what to run and its standard streams."""
    while True:
        request, ends, _, _ = socket.recv_fds(way, _MOST, 3)
        if not request:
            os._exit(0)
        between = os.fork()
        if between:
            os.waitpid(between, 0)
            for end in ends:
                os.close(end)
            continue
        if os.fork():
            os._exit(0)
        program = json.loads(request)
        while os.getppid() != program["parent"]:
            time.sleep(0.0001)
        way.send(str(os.getpid()).encode())
        way.close()
        return program, ends


def _become(program: dict[str, Any], ends: list[int]) -> None:
    """Run it as ``python`` would."""
    for own, end in enumerate(ends):
        os.dup2(end, own)
    for end in ends:
        os.close(end)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    os.chdir(program["cwd"])
    os.environ.clear()
    os.environ.update(program["env"])
    sys.path[:0] = [] if program["is_safe"] else [str(Path.cwd()) if program["kind"] == "-m" else ""]
    sys.path[:0] = [one for one in os.environ.get("PYTHONPATH", "").split(os.pathsep) if one and one not in sys.path]
    _forget_other_release()
    with suppress(ImportError):
        sys.modules.pop("sitecustomize", None)  # Debian's Python has already imported its own.
        importlib.import_module("sitecustomize")
    what, *arguments = program["words"]
    sys.argv = [program["kind"], *arguments]
    if program["kind"] == "-m":
        runpy.run_module(what, run_name="__main__", alter_sys=True)
    else:
        exec(compile(what, "<string>", "exec"), sys.modules["__main__"].__dict__)


def _forget_other_release() -> None:
    """Some programs are to run another copy of redrive: the one that their path leads to."""
    found = importlib.machinery.PathFinder.find_spec("redrive")
    if found is not None and found.origin != sys.modules["redrive"].__file__:
        for name in [one for one in sys.modules if one.partition(".")[0] == "redrive"]:
            del sys.modules[name]


def _main() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    sys.modules.update(dict.fromkeys(_KEEPING))  # None: cannot be imported
    for name in (*LIBRARIES, *OWN):
        with suppress(ImportError):
            importlib.import_module(name)
    for name in _KEEPING:
        del sys.modules[name]
    assert threading.active_count() == 1, "a library started a thread, which no child would have"
    gc.collect()
    gc.freeze()
    program, ends = _serve(socket.socket(fileno=int(sys.argv[1])))
    status = 0
    try:
        _become(program, ends)
    except SystemExit as end:
        if not isinstance(end.code, int | None):
            raise
        status = end.code or 0
    _leave(status)


def _leave(status: int) -> None:
    """End as Python does, but for taking the libraries apart: that takes as long as most commands."""
    threading._shutdown()
    atexit._run_exitfuncs()
    for stream in (sys.stdout, sys.stderr):
        if stream is not None and not stream.closed:
            stream.flush()
    os._exit(status)


if __name__ == "__main__":
    _main()
