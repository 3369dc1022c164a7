"""Virtual time: an event loop whose clock jumps to the next thing that is to happen, and workers that live by it.

A run is a function of its seed. What a ledger does happens in its own threads, as always, but the loop hands it over
one piece at a time, after a delay that the seed draws, and stands still until it is done: time passes between the
pieces, and never meanwhile. So a minute takes seconds, and workers still meet each other in every order.
"""

import asyncio
import math
import random
import selectors
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from typing import Any

import pytest

from redrive import Redrive
from redrive.ledger.postgres.ledger import PostgresLedger
from redrive.ledger.postgres.polling import POLL_INTERVAL_S
from redrive.ledger.sqlite.ledger import SqliteLedger
from redrive.process.threads import DaemonExecutor

EPOCH_US = 1_750_000_000_000_000
"""Ledger time when a run begins."""
SOON_US = (200, 4000)
"""The least and the most that a piece of work is on its way to the ledger."""
REAL_S = 60.0
"""Real seconds that one piece of work may take, and that nothing at all may happen."""
_LEASE_CLOCKS = ("blocks", "engine", "heartbeat", "slot")


class _TimeSkippingSelector(selectors.DefaultSelector):
    """Where the loop would wait, its clock jumps."""

    jump: Callable[[float], None]

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready: list[tuple[selectors.SelectorKey, int]] = super().select(0)
        if ready or timeout == 0:
            return ready
        if timeout is not None:
            self.jump(timeout)
            return []
        ready = super().select(REAL_S)
        assert ready, "nothing is left to happen, and the test still waits for something"
        return ready


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop that begins at :data:`EPOCH_US` and spends no time waiting."""

    def __init__(self, seed: int) -> None:
        selector = _TimeSkippingSelector()
        selector.jump = self._jump
        self._passed_us = 0
        super().__init__(selector)
        self._clock_resolution = 1e-7
        self.random = random.Random(seed)
        self._default_executor = ThreadPoolExecutor(1, thread_name_prefix="sim")

    def _jump(self, seconds: float) -> None:
        # Never short of a timer, whatever the rounding.
        self._passed_us += max(1, math.ceil(seconds * 1e6 - 1e-3))

    def time(self) -> float:
        return self._passed_us / 1e6

    def now_us(self) -> int:
        """Microseconds UTC: the clock that a ledger is given. From any thread."""
        return EPOCH_US + self._passed_us

    def outside[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        """Have ``work`` done, a little later and at one instant: it is called here, and may wait for other threads."""
        future: asyncio.Future[T] = self.create_future()

        def do() -> None:
            if future.cancelled():
                return
            try:
                result = work()
            except Exception as exc:
                future.set_exception(exc)
            else:
                future.set_result(result)

        self.call_later(self.random.randint(*SOON_US) / 1e6, do)
        return future

    def run_in_executor[T](  # type: ignore[override] # a future, as there
        self, executor: Executor | None, func: Callable[..., T], *args: Any
    ) -> asyncio.Future[T]:
        target_executor = self._default_executor if executor is None else executor
        return self.outside(lambda: target_executor.submit(func, *args).result(REAL_S))

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:
        """Leave this to :meth:`close`. The timeout would pass at once in virtual time."""

    def close(self) -> None:
        if not self.is_closed():
            self._default_executor.shutdown()
        super().close()


@contextmanager
def virtual_time(monkeypatch: pytest.MonkeyPatch, seed: int) -> Iterator[VirtualLoop]:
    """A loop for :func:`run`; meanwhile leases and blocks are counted by its clock, and all is spread by its seed."""
    loop = VirtualLoop(seed)
    with monkeypatch.context() as patched:
        for name in _LEASE_CLOCKS:
            patched.setattr(f"redrive.worker.{name}.lease_clock", loop.time)
        # ``start`` bypasses the loop, whose clock would advance while the thread works.
        patched.setattr(DaemonExecutor, "start", lambda executor, function: loop.run_in_executor(executor, function))
        try:
            yield loop
        finally:
            loop.close()


def run[T](loop: VirtualLoop, main: Coroutine[Any, Any, T]) -> T:
    """As :func:`asyncio.run`."""
    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        return runner.run(main)


def open_app(loop: VirtualLoop, url: str, **options: Any) -> Redrive:
    """An application, with a ledger of its own as in a process of its own, that lives by the loop's clock."""
    app = Redrive(url, clock=loop.now_us, random=loop.random.random, **options)
    ledger = app.ledger
    if isinstance(ledger, SqliteLedger):
        writer = ledger.writer

        def start(operation: Callable[[Any, int], Any], point: str) -> asyncio.Future[Any]:
            return loop.outside(lambda: writer.submit(operation, point).result(REAL_S))

        writer.start = start  # type: ignore[method-assign]
    else:
        assert isinstance(ledger, PostgresLedger)
        phase = loop.random.random()
        ledger.stamp = lambda: int(loop.time() / POLL_INTERVAL_S + phase)  # type: ignore[method-assign]
        ledger.watch_due = lambda known, on_change: nullcontext(False)  # type: ignore[method-assign]
        ledger.stamp_valid_s = lambda: 0.0  # type: ignore[method-assign]
    return app
