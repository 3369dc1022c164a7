"""Plays what a user typed, as fast as one process can: ``python -m tests.compatibility.session < COMMANDS``.

Each line is ``redrive ...`` or ``python FILE``. It runs in a copy of this process, which has imported redrive
already, so that forty commands take seconds. The results are written to stdout as one JSON document.

- ``... &`` runs in the background until the other commands are done. A Python program must listen on ``$PORT``.
- ``[released] ...`` runs with the source in ``$RELEASED_SOURCE`` if that is set, to mix two releases in one session.
- ``$ID`` is the delivery that was printed last, the first one of its command. ``$REPLAY`` and ``$TOKEN`` hold replay
  and token IDs in the same way.
"""

from __future__ import annotations

import contextlib
import functools
import gc
import importlib
import io
import json
import os
import pkgutil
import re
import runpy
import shlex
import signal
import socket
import sys
import time
import traceback
from pathlib import Path
from typing import Any

import typer.main

import redrive

SKIPPED = ("redrive.cli.solo", "redrive.contrib", "redrive.testing", "redrive.receiver")
"""They do something when they are imported, or need what a user may not have."""
RELEASED = "[released] "


def play(lines: list[str]) -> list[dict[str, Any]]:
    """What each command printed, and its status."""
    folder = Path(".session").absolute()
    folder.mkdir()
    warm_up()
    results: list[dict[str, Any]] = []
    background: list[tuple[int, dict[str, Any], Path]] = []
    for number, line in enumerate(lines):
        for variable, prefix in (("ID", "dlv"), ("REPLAY", "rdr"), ("TOKEN", "tok")):
            if results and (match := re.search(rf"\b{prefix}_[0-9a-z]{{8,}}", results[-1]["out"])):
                os.environ[variable] = match[0]
        words = [os.path.expandvars(word) for word in shlex.split(line.removeprefix(RELEASED).rstrip(" &"))]
        output_path = folder / str(number)
        child = os.fork()
        if child == 0:
            exec_command(words, output_path, os.environ.get("RELEASED_SOURCE") if line.startswith(RELEASED) else None)
        results.append({"command": line, "status": 0, "out": "", "err": ""})
        if line.endswith("&"):
            background.append((child, results[-1], output_path))
            if words[0] == "python":
                wait_for(int(os.environ["PORT"]))
            continue
        results[-1]["status"] = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        collect_output(results[-1], output_path)
    for child, result, output_path in background:
        os.kill(child, signal.SIGTERM)
        status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        result["status"] = status if result["command"].removeprefix(RELEASED).startswith("redrive") else 0
        collect_output(result, output_path)
    return results


def warm_up() -> None:
    """Once in this process what every command would do again: import modules, read SQL, build the tree of commands."""
    for module in pkgutil.walk_packages(redrive.__path__, "redrive.", onerror=lambda name: None):
        if not module.name.startswith(SKIPPED) and not module.name.endswith(".__main__"):
            importlib.import_module(module.name)
    typer.main.get_command = functools.cache(typer.main.get_command)
    with contextlib.suppress(ImportError):  # not in every release
        from redrive.ledger.statements import texts

        texts("sqlite")
        texts("postgres")
    with contextlib.redirect_stdout(io.StringIO()), contextlib.suppress(SystemExit):
        sys.argv = ["redrive", "version"]
        runpy.run_module("redrive", run_name="__main__")
    gc.collect()
    gc.freeze()


def wait_for(port: int) -> None:
    """Until something listens there."""
    end = time.monotonic() + 60
    while True:
        with socket.socket() as sock:
            if sock.connect_ex(("127.0.0.1", port)) == 0:
                return
        if time.monotonic() > end:
            raise TimeoutError(f"nothing listens on port {port}")
        time.sleep(0.01)


def collect_output(result: dict[str, Any], output_path: Path) -> None:
    """Take over what a command printed."""
    result["out"], result["err"] = (
        output_path.with_suffix(end).read_text(encoding="utf-8") for end in (".out", ".err")
    )


def exec_command(words: list[str], output_path: Path, source: str | None) -> None:
    """Be this command, and nothing else, until the process ends. ``source`` selects another release."""
    for number, end in ((1, ".out"), (2, ".err")):
        file = os.open(output_path.with_suffix(end), os.O_WRONLY | os.O_CREAT)
        os.dup2(file, number)
    status: int | str | None = 0
    try:
        if source is not None:
            os.environ["PYTHONPATH"] = f"{source}{os.pathsep}{Path(__file__).parents[2]}"
            os.execv(sys.executable, [sys.executable, *(["-m", *words] if words[0] == "redrive" else words[1:])])
        if words[0] == "redrive":
            sys.argv = words
            runpy.run_module("redrive", run_name="__main__")
        else:
            sys.argv = words[1:]
            sys.path.insert(0, str(Path.cwd()))
            runpy.run_path(words[1], run_name="__main__")
    except SystemExit as end:
        status = end.code
    except BaseException:
        traceback.print_exc()
        status = 1
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(status if isinstance(status, int) else status is not None)  # Python's own end takes longer than a command


if __name__ == "__main__":
    os.setsid()  # so that whoever started this can end all of it
    socket.gethostname = lambda: "shop-host"  # keeps the real name out of recorded ledgers
    json.dump(play(sys.stdin.read().splitlines()), sys.stdout)
