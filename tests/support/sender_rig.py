"""What the sender's acceptance tests share: endpoints, fake names, both event loops."""

import asyncio
import socket
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import uvloop
from tests.support.waiting import until_async

from redrive.webhooks.observation import Fault, Observation, Phase, Response, TransportFailure
from redrive.webhooks.sender.pool import DEADLINE_CHECK_INTERVAL_S
from redrive.webhooks.sender.request import (
    HttpEndpoint,
    IPAddress,
    PreparedRequest,
    Proxy,
    RequestTemplate,
    Timeouts,
    Tls,
)
from redrive.webhooks.sender.sender import Sender

Run = Callable[[Coroutine[Any, Any, Any]], Any]

BODY = b'{"a": "\\u001B", "b": 1.0}\n'
LONG = Timeouts(dns=1000, connect=2000, tls=3000, first_byte=4000, total=5000)
"""Timeouts that expire only when a test calls :func:`skip_time`."""
_MARGIN_S = 30
"""More real time than a request needs to reach the point where it waits."""


class _AsyncioLoop(asyncio.SelectorEventLoop):
    """The standard event loop, with a clock that can jump forward."""

    _skipped_s = 0.0

    def time(self) -> float:
        return super().time() + self._skipped_s

    def skip(self, seconds: float) -> None:
        self._skipped_s += seconds


class _UvLoop(uvloop.Loop):
    """uvloop, with a clock that can jump forward. libuv's timers ignore the jump, so ``skip`` runs the due ones."""

    def __init__(self) -> None:
        super().__init__()
        self._skipped_s = 0.0
        self._timers: dict[asyncio.TimerHandle, tuple[float, Callable[[], None]]] = {}

    def time(self) -> float:
        return super().time() + self._skipped_s

    def call_at(self, when: float, callback: Any, *args: Any, context: Any = None) -> asyncio.TimerHandle:
        def fire() -> None:
            del self._timers[timer]
            callback(*args)

        timer = super().call_at(when, fire, context=context)
        self._timers[timer] = when, fire
        return timer

    def skip(self, seconds: float) -> None:
        self._skipped_s += seconds
        for timer, (when, fire) in list(self._timers.items()):
            if when <= self.time() and not timer.cancelled():
                timer.cancel()
                fire()


def _run_on(loop_factory: Callable[[], asyncio.AbstractEventLoop]) -> Run:
    def run(main: Coroutine[Any, Any, Any]) -> Any:
        with asyncio.Runner(loop_factory=loop_factory) as runner:
            return runner.run(main)

    return run


both_loops = pytest.mark.parametrize("run", [_run_on(_AsyncioLoop), _run_on(_UvLoop)], ids=["asyncio", "uvloop"])


async def settle() -> None:
    """Let the event loop read its sockets and the pool check its deadlines, however slow the machine is."""
    for _ in range(4):
        await asyncio.sleep(DEADLINE_CHECK_INTERVAL_S / 2)


async def skip_time(seconds: float) -> None:
    """Move the clock of a ``both_loops`` event loop forward, and let everything that became due run."""
    await settle()
    asyncio.get_running_loop().skip(seconds)
    await settle()


async def time_out(
    send: Coroutine[Any, Any, Observation], timeout_s: float, is_waiting: Callable[[], Any] = lambda: True
) -> Observation:
    """Run ``send`` until ``is_waiting()``, check that it ends after ``timeout_s``, no sooner, and return the result."""
    sending = asyncio.create_task(send)
    await until_async(lambda: is_waiting() or sending.done())
    await skip_time(timeout_s - _MARGIN_S)
    assert not sending.done(), f"ended before its timeout: {sending.result()}"
    await skip_time(_MARGIN_S)
    await settle()
    assert sending.done(), "outlasted its timeout"
    return sending.result()


def allow(address: IPAddress) -> str | None:
    return None


def only_loopback(address: IPAddress) -> str | None:
    return None if address.is_loopback else "not_loopback"


def no_loopback(address: IPAddress) -> str | None:
    return "loopback" if address.is_loopback else None


def endpoint(port: int, host: str = "127.0.0.1", **options: Any) -> HttpEndpoint:
    return HttpEndpoint(options.pop("scheme", "http"), host, port, guard=options.pop("guard", allow), **options)


def build_request(
    endpoint: HttpEndpoint,
    target: bytes,
    headers: Sequence[tuple[bytes, bytes]],
    body: bytes,
    timeouts: Timeouts | None = None,
    on_send: Callable[[], None] | None = None,
    on_head: Callable[[], None] | None = None,
    **options: Any,
) -> PreparedRequest:
    """Build one request. Those for one endpoint count as one destination's."""
    template = RequestTemplate(endpoint, target, (), headers, timeouts or Timeouts(), **options)
    return replace(template.request((), body, on_send, on_head), destination=endpoint)


def request(destination: HttpEndpoint, body: bytes = BODY, **options: Any) -> PreparedRequest:
    headers = options.pop("headers", [(b"Content-Type", b"application/json"), (b"webhook-id", b"dlv_1")])
    return build_request(destination, options.pop("target", b"/hook?x=1"), headers, body, **options)


async def send_once(http_request: PreparedRequest, **options: Any) -> Observation:
    """Send one request with a sender of its own, and see that it leaves nothing open."""
    sender = Sender(**options)
    try:
        observation = await sender.send(http_request)
    finally:
        await sender.close()
    assert sender.connections == 0
    return observation


class FakeResolver:
    """A resolver with its answers written down. An answer may be an error, or None for silence."""

    def __init__(self, **answers: list[str] | OSError | None) -> None:
        self._answers = {name.replace("_", "."): answer for name, answer in answers.items()}
        self.asked: list[str] = []

    async def resolve(self, host: str, port: int) -> list[str]:
        self.asked.append(host)
        answer = self._answers[host.removesuffix(".")]
        if answer is None:
            await asyncio.Event().wait()
        if isinstance(answer, OSError):
            raise answer
        assert answer is not None
        return answer


def closed_port() -> int:
    """A loopback port on which nobody listens."""
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        return int(sock.getsockname()[1])


def open_files() -> int:
    return len(list(Path("/dev/fd").iterdir()))


__all__ = [
    "BODY",
    "LONG",
    "FakeResolver",
    "Fault",
    "HttpEndpoint",
    "Phase",
    "Proxy",
    "Response",
    "Run",
    "Sender",
    "Timeouts",
    "Tls",
    "TransportFailure",
    "allow",
    "both_loops",
    "closed_port",
    "endpoint",
    "no_loopback",
    "only_loopback",
    "open_files",
    "request",
    "send_once",
    "settle",
    "skip_time",
    "time_out",
]  # fmt: skip
