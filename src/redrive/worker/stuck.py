"""Slot accounting for long attempts, and for stuck ones: those that are still running after their timeout."""

import logging
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from redrive.domain.identity import to_text
from redrive.domain.policy import OnUnknown
from redrive.domain.pools import handler_of
from redrive.domain.ports import Handler
from redrive.worker import scopes
from redrive.worker.jobs import JobHandler
from redrive.worker.slot import RunningAttempt

LONG_S: Final = 10.0
"""Seconds after which an attempt is long, and can cause overflow slots to open."""
_ABANDONED_PER_SLOT: Final = 4
_log = logging.getLogger("redrive.worker")


def running_s(entry: RunningAttempt) -> float:
    """Return the seconds since the first call for this attempt. Periodic calls save every attempt a timer."""
    now = time.monotonic()
    if entry.seen_at is None:
        entry.seen_at = now
    return now - entry.seen_at


class StuckAttempts:
    """Tracks attempts that keep running after their timeout. Each keeps its lease but frees its worker slot.

    To bound the number of threads, a handler with ``limit`` stuck attempts is not claimed until one of them returns.
    Nor is a handler with four times as many interrupted attempts that have not stopped.
    """

    def __init__(self, handlers: Mapping[str, Handler], limit: int) -> None:
        unwrapped = {name: getattr(handler, "job", handler) for name, handler in handlers.items()}
        self.jobs = {name: job for name, job in unwrapped.items() if isinstance(job, JobHandler)}
        """The application's handlers, including those that run in child processes."""
        self._limit = limit
        """The number of stuck attempts (still running after their timeout) at which a handler gets no more work."""
        self._exhausted: set[str] = set()
        """The handlers that have too many abandoned attempts."""
        self.long_count = 0
        """The number of long attempts at the last scan."""
        self.entries: dict[RunningAttempt, float] = {}
        """The stuck attempts, and when each was found."""

    def scan(self, running: Iterable[RunningAttempt], now: float) -> None:
        """Mark long attempts, and find and log newly stuck ones."""
        self.long_count = 0
        for entry in running:
            name = entry.lease.handler
            if not entry.started or name not in self.jobs or entry in self.entries:
                continue
            entry.is_long = running_s(entry) >= LONG_S
            self.long_count += entry.is_long
            if not self.is_past_timeout(entry):
                continue
            self.entries[entry] = now
            _log.warning(
                "%s: handler %s is stuck past its %g s timeout; no retry starts until it returns or is interrupted",
                to_text("dlv", entry.lease.delivery_id),
                name,
                self.jobs[name].timeout_of(entry.lease),
            )
            if self.counts()[name] == self._limit:
                _log.error("handler %s has too many stuck attempts; this worker skips it until they return", name)

    def counts(self) -> Counter[str]:
        """Count stuck attempts by handler."""
        return Counter(entry.lease.handler for entry in self.entries)

    def is_past_timeout(self, entry: RunningAttempt) -> bool:
        """Return whether a started job has outlived a timeout that no kill enforces. Thread-safe."""
        job = self.jobs[entry.lease.handler]
        if job.isolate or (timeout_s := job.timeout_of(entry.lease)) is None:
            return False
        # An attempt that first confirms an earlier unknown outcome makes two calls, each with its own timeout.
        calls = 2 if entry.on_unknown is OnUnknown.CONFIRM else 1
        # ``occupied`` is set if the handler has already timed out but its thread is still running.
        return entry.occupied is not None or running_s(entry) - scopes.wait_s(entry) > calls * timeout_s

    def set_abandoned(self, counts: Mapping[str, int]) -> None:
        """Record each handler's number of interrupted attempts that have not stopped. Thread-safe."""
        exhausted = {name for name, count in counts.items() if count >= _ABANDONED_PER_SLOT * self._limit}
        for name in exhausted - self._exhausted:
            _log.error("handler %s has too many abandoned threads; restart this worker to run it again", name)
        self._exhausted = exhausted

    def claimable(self, routes: Sequence[tuple[str, int]]) -> Sequence[tuple[str, int]]:
        """Return the ``(handler, envelope version)`` pairs whose handlers are below both limits."""
        if self._exhausted:
            routes = tuple(route for route in routes if handler_of(route) not in self._exhausted)
        if not self.entries:
            return routes
        counts = self.counts()
        return tuple(route for route in routes if counts[handler_of(route)] < self._limit)
