"""What the command-line tests share: a folder with an application, ways to run the command, a receiver."""

import contextlib
import http.server
import json
import os
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

import typer.testing
from tests.support.commands import app
from tests.support.services import python
from tests.support.services.process_table import alive as alive
from tests.support.services.process_table import children as children

from redrive.process.ownership import UNMARKED

SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
LOCAL = 'allow_http = true\nallowed_private = ["127.0.0.0/8"]\nallowed_ports = [{port}]\n'
APP = """
import os, pathlib, signal, time
from redrive import NoOp, Permanent, Policy, Redrive, Retry

app = Redrive()
QUICK = Policy(max_attempts=3, base="1ms", cap="10ms")


@app.handler("work", policy=QUICK)
async def work(ctx, payload):
    if payload == "retry":
        raise Retry
    if payload == "permanent":
        raise Permanent("policy")
    if payload == "no_op":
        raise NoOp


@app.handler("die", policy=QUICK)
def die(ctx, payload):
    os.kill(os.getpid(), signal.SIGKILL)


@app.handler("hang", policy=QUICK)
def hang(ctx, payload):
    with open("hanging", "a") as file:
        file.write(f"{os.getpid()}\\n")
    # Wait until HANG_PROCESSES processes have a job, so that the first to start cannot take every job.
    processes, deadline = int(os.environ.get("HANG_PROCESSES", 1)), time.monotonic() + 30
    while len(set(pathlib.Path("hanging").read_text().split())) < processes and time.monotonic() < deadline:
        time.sleep(0.02)
    time.sleep(payload)
"""

# The runner builds the tree of all commands anew for each command, which takes ten times as long as most of them do.
typer.testing._get_command = cache(typer.main.get_command)


@dataclass(frozen=True)
class CliResult:
    """What one run of the command did."""

    code: int
    out: str
    err: str

    @property
    def json(self) -> Any:
        """stdout as one document; raises if it is anything else."""
        return json.loads(self.out)

    @property
    def lines(self) -> list[Any]:
        """stdout as JSON lines."""
        return [json.loads(line) for line in self.out.splitlines()]

    @property
    def error(self) -> Any:
        """stderr as the one error document of the JSON modes."""
        return json.loads(self.err)["error"]


def run(*arguments: str, stdin: bytes | str | None = None, env: dict[str, str] | None = None) -> CliResult:
    """In this process. What the command did not handle is raised here."""
    result = typer.testing.CliRunner().invoke(app, list(arguments), input=stdin, env=env or {}, catch_exceptions=False)
    assert "Traceback" not in result.stderr, result.stderr
    return CliResult(result.exit_code, result.stdout, result.stderr)


def ok(*arguments: str, **options: Any) -> CliResult:
    """As :func:`run`; it must succeed."""
    result = run(*arguments, **options)
    assert result.code == 0, result
    return result


def environment(**extra: str) -> dict[str, str]:
    """A child's environment: this process's packages, and no setting that happens to be here."""
    clean = {name: value for name, value in os.environ.items() if not name.startswith("REDRIVE_")} | UNMARKED
    source = str(Path(sys.modules["redrive"].__file__ or "").parents[1])
    return {**clean, "PYTHONPATH": source, **extra}


def command(*arguments: str) -> list[str]:
    """The command line of a real process."""
    return [sys.executable, "-P", "-m", "redrive", *arguments]


def spawn(*arguments: str, cwd: Path, **extra: str) -> subprocess.Popen[str]:
    """A real process, its output in pipes."""
    return python.Popen(
        command(*arguments),
        cwd=cwd,
        env=environment(**extra),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def wait_for_exit(process: subprocess.Popen[str], timeout_s: float = 60) -> CliResult:
    """Wait for a process and take its output; kill it if it does not end."""
    try:
        stdout, stderr = process.communicate(timeout=timeout_s)
    except subprocess.TimeoutExpired:
        process.kill()
        process.communicate()
        raise
    assert "Traceback" not in stderr, stderr
    return CliResult(process.returncode, stdout, stderr)


def call(*arguments: str, cwd: Path, **extra: str) -> CliResult:
    """Run a real process to its end."""
    return wait_for_exit(spawn(*arguments, cwd=cwd, **extra))


@dataclass
class Receiver:
    """Answers every path as ``answers`` says, otherwise with 200, or 204 for a job, and keeps what it saw.

    To a path whose answer is 0 it says nothing, and hangs up: it may have acted all the same.
    """

    port: int = 0
    answers: dict[str, int] = field(default_factory=dict)
    seen: list[tuple[str, dict[str, str], bytes]] = field(default_factory=list)
    act: Callable[[dict[str, str], bytes], Mapping[str, str]] = lambda headers, body: {}
    """What it does before it answers; it gives headers of the answer."""
    bodies: dict[str, bytes] = field(default_factory=dict)
    """The response body for each path. The default is empty."""

    def url(self, path: str) -> str:
        """The address of a path."""
        return f"http://127.0.0.1:{self.port}{path}"


@contextlib.contextmanager
def receiver() -> Iterator[Receiver]:
    """A real HTTP server on the loopback."""
    state = Receiver()

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["content-length"]))
            headers = {name.lower(): value for name, value in self.headers.items()}
            state.seen.append((self.path, headers, body))
            extra_headers = state.act(headers, body)
            status = state.answers.get(self.path, 204 if "redrive-timeout" in headers else 200)
            if status == 0:
                self.close_connection = True
                return
            self.send_response(status)
            response_body = state.bodies.get(self.path, b"")
            self.send_header("content-length", str(len(response_body)))
            for name, value in extra_headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response_body)

        def log_message(self, *arguments: Any) -> None:
            pass

    class Server(http.server.ThreadingHTTPServer):
        request_queue_size = 200  # five by default: the sixth connection at once waits for a second, then for three

    server = Server(("127.0.0.1", 0), Handler)
    server.daemon_threads = True
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    state.port = server.server_port
    try:
        yield state
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


def write(folder: Path, files: Sequence[tuple[str, str]]) -> None:
    """Files of a test's folder."""
    for name, text in files:
        (folder / name).write_text(text)
