"""A test receiver that durably logs each request and then sends a scripted response.

Run it in a separate process, so that killing a worker cannot affect its log::

    cd examples/demo && python -m receiver --log seen.jsonl --script script.json --port-file port

or start that process from Python::

    with Receiver(folder, script={"/flaky": {"answers": [{"status": 503}, {"status": 200}]}}) as receiver:
        receiver.url("/flaky")
        receiver.requests()

**Script.** A JSON object that maps a request target (``/flaky``, or ``*`` as the fallback) to ``{"answers": [...]}``
or ``{"share": {"0.3": [...], "default": [...]}}``. A delivery's nth request to a target gets the nth response, and the
last response repeats. A share applies to that fraction of deliveries, chosen by a hash of the delivery ID. Unlisted
targets return 200. Each response is one of:

- ``{"status": 503, "headers": {"Retry-After": "1"}, "delay_s": 0.1, "body": "text"}``: only ``status`` is required.
- ``{"hang_s": 5}``: wait, then close the connection.
- ``{"close": true}``: close the connection immediately.
- ``{"rst": true}``: reset the connection.

Add ``"effect": true`` to log the request as processed regardless of the response. By default only 2xx counts.

**Log.** One :class:`RecordedRequest` object per line, fsynced before the response is sent. Concurrent requests share an
fsync. A receiver restarted on the same log resumes its request counts.
"""

import argparse
import asyncio
import contextlib
import hashlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import IO, Any, Final, Literal, Self, TypedDict

from redrive.receiver import SignatureInvalid, verify

from .script import Answer, ResponseScript, Script
from .wire import ReceiverConnection

START_S: Final = 10.0
STOP_S: Final = 10.0


class RecordedRequest(TypedDict):
    """One request, as the receiver saw it. Nothing in it comes from the ledger."""

    at_us: int
    """Unix microseconds at which its first byte was read."""
    path: str
    delivery: str
    """``webhook-id``."""
    event: str
    event_type: str
    attempt: str
    """``generation.number``."""
    attempt_id: str
    body_sha256: str
    bytes: int
    signature: Literal["ok", "missing", "bad", "unchecked"]
    """``unchecked`` means that the request is signed but the receiver has no secret."""
    answer: int | Literal["hang", "rst", "close"]
    effect: bool
    """Whether the receiver processed the request."""
    n: int
    """How many requests this delivery has made to this path, this one included."""


class RequestLog:
    """An append-only log that fsyncs lines in batches before running their callbacks."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("ab", buffering=0)
        self._waiting: list[tuple[bytes, Callable[[], None]]] = []
        self._task: asyncio.Task[None] | None = None

    def append(self, line: bytes, done: Callable[[], None]) -> None:
        """Queue a line. Call from the event loop only."""
        self._waiting.append((line, done))
        if self._task is None:
            self._task = asyncio.create_task(self._write())

    async def _write(self) -> None:
        try:
            while self._waiting:
                batch, self._waiting = self._waiting, []
                await asyncio.to_thread(self._write_and_fsync, b"".join(line for line, _ in batch))
                for _, on_written in batch:
                    on_written()
        except OSError as exc:
            # Never respond to a request that could not be logged.
            print(f"receiver: the log cannot be written: {exc}", file=sys.stderr, flush=True)
            os._exit(1)
        finally:
            self._task = None

    def _write_and_fsync(self, data: bytes) -> None:
        view = memoryview(data)
        while view:
            view = view[self._file.write(view) :]
        os.fsync(self._file.fileno())

    async def close(self) -> None:
        while self._task is not None:
            await self._task
        self._file.close()


class ReceiverState:
    """State shared by all connections: the script, log, request counts and secrets."""

    def __init__(
        self, plan: ResponseScript, log: RequestLog, counts: Counter[tuple[str, str]], secrets: Sequence[str]
    ) -> None:
        self._plan = plan
        self._log = log
        self._counts = counts
        self._secrets = secrets

    def receive(
        self, at_us: int, path: str, headers: Mapping[str, str], body: bytes, reply: Callable[[Answer], None]
    ) -> None:
        """Log a request, then call ``reply`` with its response."""
        delivery = headers.get("webhook-id", "")
        self._counts[path, delivery] += 1
        request_number = self._counts[path, delivery]
        response = self._plan.answer(path, delivery, request_number)
        status = response.get("status")
        kind: Any = status or ("hang" if "hang_s" in response else "rst" if "rst" in response else "close")
        log_entry = RecordedRequest(
            at_us=at_us,
            path=path,
            delivery=delivery,
            event=headers.get("redrive-event-id", ""),
            event_type=headers.get("redrive-event-type", ""),
            attempt=headers.get("redrive-attempt", ""),
            attempt_id=headers.get("redrive-attempt-id", ""),
            body_sha256=hashlib.sha256(body).hexdigest(),
            bytes=len(body),
            signature=self._check_signature(headers, body),
            answer=kind,
            effect=bool(response.get("effect", status is not None and status < 300)),
            n=request_number,
        )
        line = json.dumps(log_entry, separators=(",", ":")).encode() + b"\n"
        self._log.append(line, lambda: reply(response))

    def _check_signature(self, headers: Mapping[str, str], body: bytes) -> Literal["ok", "missing", "bad", "unchecked"]:
        if "webhook-signature" not in headers:
            return "missing"
        if not self._secrets:
            return "unchecked"
        try:
            verify(self._secrets, headers, body, now=time.time())
        except SignatureInvalid:
            return "bad"
        return "ok"


def read_log(path: Path) -> list[RecordedRequest]:
    """Parse a receiver log. An incomplete last line is ignored, since its request got no response."""
    data = path.read_bytes() if path.exists() else b""
    return [json.loads(line) for line in data[: data.rfind(b"\n") + 1].splitlines()]


class Receiver:
    """Runs the receiver in a child process, which exits if this process dies.

    Args:
        folder: The directory for the log and script. Defaults to a temporary directory.
        script: The responses, as described in the module docstring. By default every request gets 200.
        secrets: ``whsec_`` secrets or ``whpk_`` keys that verify signatures, passed through the environment.
        host: The address to listen on.
        port: The port to listen on. The default, 0, picks a free port.
    """

    def __init__(
        self,
        folder: Path | str | None = None,
        *,
        script: Script | None = None,
        secrets: Sequence[str] = (),
        host: str = "127.0.0.1",
        port: int = 0,
    ) -> None:
        ResponseScript(script or {})  # reject an invalid script before the receiver process starts
        self._temp_dir = tempfile.TemporaryDirectory(prefix="redrive-receiver-") if folder is None else None
        self.folder = Path(
            self._temp_dir.name if folder is None and self._temp_dir is not None else folder or "."
        ).absolute()
        self.folder.mkdir(parents=True, exist_ok=True)
        self.log = self.folder / "receiver.jsonl"
        self.host = host
        self.port = port
        self._script = dict(script or {})
        self._secrets = tuple(secrets)
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int | None:
        """The process ID, or None if the receiver is not running."""
        return None if self._process is None else self._process.pid

    def start(self) -> None:
        """Start the process and wait until it listens. Raises :class:`RuntimeError` if it does not."""
        if self._process is not None:
            raise RuntimeError("the receiver is already running")
        script, port_file = self.folder / "script.json", self.folder / "receiver.port"
        script.write_text(json.dumps(self._script))
        port_file.unlink(missing_ok=True)
        names = [f"REDRIVE_RECEIVER_SECRET_{i}" for i in range(len(self._secrets))]
        command = [sys.executable, "-m", "receiver", "--until-eof", "--host", self.host]
        command += ["--log", str(self.log), "--script", str(script), "--port-file", str(port_file)]
        command += ["--port", str(self.port)]
        for name in names:
            command += ["--secret", f"env:{name}"]
        environ = os.environ | dict(zip(names, self._secrets, strict=True))
        self._process = subprocess.Popen(command, cwd=Path(__file__).parent.parent, env=environ, stdin=subprocess.PIPE)
        deadline = time.monotonic() + START_S
        while not port_file.exists():
            if self._process.poll() is not None or time.monotonic() > deadline:
                self.stop()
                raise RuntimeError("the receiver did not start")
            time.sleep(0.01)
        self.port = int(port_file.read_text())

    def url(self, path: str) -> str:
        """Return the URL of a path on the receiver."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"http://{host}:{self.port}{path}"

    def requests(self) -> list[RecordedRequest]:
        """Return all requests so far, in log order."""
        return read_log(self.log)

    def stop(self) -> None:
        """Stop the process. Every request that got a response is in the log."""
        process, self._process = self._process, None
        if process is None:
            return
        process.terminate()
        try:
            process.wait(STOP_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        if process.stdin is not None:
            process.stdin.close()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *exc: object) -> None:
        self.stop()
        if self._temp_dir is not None:
            self._temp_dir.cleanup()


async def serve(
    plan: ResponseScript,
    log_path: Path,
    port_file: Path,
    *,
    host: str = "127.0.0.1",
    port: int = 0,
    secrets: Sequence[str] = (),
    until_eof: IO[bytes] | None = None,
) -> None:
    """Listen until SIGTERM or SIGINT, or until ``until_eof`` ends."""
    counts = Counter((log_entry["path"], log_entry["delivery"]) for log_entry in read_log(log_path))
    log = RequestLog(_truncate_partial_line(log_path))
    receiver_state = ReceiverState(plan, log, counts, secrets)
    loop = asyncio.get_running_loop()
    stop = asyncio.Event()
    for signum in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signum, stop.set)
    if until_eof is not None:
        loop.add_reader(until_eof, lambda: None if os.read(until_eof.fileno(), 4096) else stop.set())
    server = await loop.create_server(lambda: ReceiverConnection(receiver_state.receive), host, port, backlog=1024)
    temp_port_file = port_file.with_name(port_file.name + ".new")
    temp_port_file.write_text(f"{server.sockets[0].getsockname()[1]}\n")
    temp_port_file.replace(port_file)
    await stop.wait()
    server.close()
    await log.close()


def _truncate_partial_line(path: Path) -> Path:
    """Truncate an incomplete last line, which would corrupt the next one."""
    if path.exists():
        complete_bytes = path.read_bytes().rfind(b"\n") + 1
        os.truncate(path, complete_bytes)
    return path


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the receiver from the command line."""
    parser = argparse.ArgumentParser(prog="receiver", description="log requests, then respond")
    parser.add_argument("--log", type=Path, required=True, help="JSON Lines file to append requests to")
    parser.add_argument("--script", type=Path, required=True, help="JSON file of scripted responses")
    parser.add_argument("--port-file", type=Path, required=True, help="file to write the port to once listening")
    parser.add_argument("--host", default="127.0.0.1")
    parser.add_argument("--port", type=int, default=0)
    parser.add_argument("--secret", action="append", default=[], metavar="env:NAME", help="signing secret; repeatable")
    parser.add_argument("--until-eof", action="store_true", help="stop when standard input ends")
    options = parser.parse_args(arguments)
    secrets = []
    for ref in options.secret:
        value = os.environ.get(ref.removeprefix("env:")) if ref.startswith("env:") else None
        if not value:
            parser.error("--secret must be env:NAME, where NAME is a variable that is set")
        secrets.append(value)
    try:
        plan = ResponseScript(json.loads(options.script.read_text()))
    except (OSError, ValueError, TypeError, AttributeError) as exc:
        parser.error(f"--script: {exc}")
    until_eof = sys.stdin.buffer if options.until_eof else None
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(
            serve(
                plan,
                options.log,
                options.port_file,
                host=options.host,
                port=options.port,
                secrets=secrets,
                until_eof=until_eof,
            )
        )
    return 0
