"""Clocks and spies for tests of real workers, whose results must not depend on the speed of the machine."""

import math
import threading
import time
from collections.abc import Callable
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest
from tests.support import engine_support
from tests.support.waiting import until, until_async

from redrive.worker.heartbeat import Heartbeat

_LEASE_CLOCK_USERS = ("blocks", "drain", "engine", "exit_condition", "heartbeat", "slot")
_MAX_LEAD = 0.45
"""Fraction of a lease by which time can run ahead of a heartbeat. Workers treat a gap of 0.5 as an outage."""


class LeaseClock:
    """The time of leases and ledgers in this process. Pass it to each application as ``clock``.

    It runs at real speed, but stands still while any worker's heartbeat is late. A stalled machine therefore expires
    no lease, however short. It does not wait for a heartbeat that fails, omits a lease or has too long an interval, so
    those leases do expire.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._lock = threading.Lock()
        self._epoch_us = time.time_ns() // 1000
        self._seconds = 0.0
        self._read_at = time.monotonic()
        self._limits: dict[Heartbeat, float] = {}
        start, run_once, stop = Heartbeat.start, Heartbeat.run_once, Heartbeat.stop

        def track(heartbeat: Heartbeat) -> None:
            lead_s = _MAX_LEAD * heartbeat.lease_s
            if heartbeat._interval_s < lead_s:
                self._limits[heartbeat] = self.seconds() + lead_s
            start(heartbeat)

        def beat(heartbeat: Heartbeat) -> None:
            started_at = self.seconds()
            run_once(heartbeat)
            with self._lock:
                self._catch_up()
                if heartbeat in self._limits:
                    self._limits[heartbeat] = started_at + _MAX_LEAD * heartbeat.lease_s

        def forget(heartbeat: Heartbeat, within_s: float | None = None) -> None:
            with self._lock:
                self._catch_up()
                self._limits.pop(heartbeat, None)
            stop(heartbeat, within_s)

        for name, method in (("start", track), ("run_once", beat), ("stop", forget)):
            monkeypatch.setattr(Heartbeat, name, method)
        for name in _LEASE_CLOCK_USERS:
            monkeypatch.setattr(f"redrive.worker.{name}.lease_clock", self.seconds)

    def __call__(self) -> int:
        """Return the time in UTC microseconds."""
        return self._epoch_us + round(self.seconds() * 1e6)

    def seconds(self) -> float:
        """Return the seconds since this clock was created."""
        with self._lock:
            self._catch_up()
            return self._seconds

    def advance(self, seconds: float) -> None:
        """Jump ahead without waiting for heartbeats, as if the process had been suspended."""
        with self._lock:
            self._seconds += seconds

    async def wait(self, seconds: float) -> None:
        """Wait while the workers send their heartbeats for this long."""
        await until_async(self._has_passed(seconds))

    def block(self, seconds: float) -> None:
        """Like :meth:`wait`, but block the calling thread."""
        until(self._has_passed(seconds))

    def _has_passed(self, seconds: float) -> Callable[[], bool]:
        end = self.seconds() + seconds
        return lambda: self.seconds() >= end

    def _catch_up(self) -> None:
        now, limit = time.monotonic(), min(self._limits.copy().values(), default=math.inf)
        self._seconds = max(self._seconds, min(self._seconds + now - self._read_at, limit))
        self._read_at = now


def freeze_monotonic(monkeypatch: pytest.MonkeyPatch, module: ModuleType) -> engine_support.ManualClock:
    """Replace ``time.monotonic()`` in one module with a clock that only the test advances, and return that clock."""
    clock = engine_support.ManualClock()
    monkeypatch.setattr(module, "time", SimpleNamespace(**vars(time) | {"monotonic": lambda: clock() / 1e6}))
    return clock


def record_calls(monkeypatch: pytest.MonkeyPatch, owner: type, *names: str) -> list[Any]:
    """Return a list that receives ``self`` for each call of these methods, so that a test can wait for one."""
    calls: list[Any] = []

    def recording(method: Callable[..., Any]) -> Callable[..., Any]:
        def call(self: Any, *arguments: Any, **options: Any) -> Any:
            calls.append(self)
            return method(self, *arguments, **options)

        return call

    for name in names:
        monkeypatch.setattr(owner, name, recording(getattr(owner, name)))
    return calls
