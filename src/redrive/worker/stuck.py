"""Tracks stuck attempts: those whose handler is still running after its timeout."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from redrive.domain.identity import to_text
from redrive.domain.policy import OnUnknown
from redrive.domain.pools import handler_of
from redrive.domain.ports import Handler
from redrive.domain.worker_report import WorkerReport
from redrive.worker.jobs import JobHandler
from redrive.worker.slot import RunningAttempt

_log = logging.getLogger("redrive.worker")


class StuckAttempts:
    """Tracks attempts that keep running after their timeout. Each keeps its lease but frees its worker slot.

    To bound the number of threads, a handler with ``limit`` stuck attempts is not claimed until one of them returns.
    """

    def __init__(self, handlers: Mapping[str, Handler], limit: int) -> None:
        self._jobs = {name: handler for name, handler in handlers.items() if isinstance(handler, JobHandler)}
        self._limit = limit
        """The number of stuck attempts (still running after their timeout) at which a handler gets no more work."""
        self._first_seen: dict[RunningAttempt, float] = {}
        """When a scan first saw each running attempt. Its timeout is measured from then."""
        self._reported = False
        """Whether the last statistics report included stuck attempts."""
        self.entries: dict[RunningAttempt, float] = {}
        """The stuck attempts, and when each was found."""

    def scan(self, running: Iterable[RunningAttempt], now: float) -> None:
        """Find and log newly stuck attempts. A periodic scan saves every attempt the cost of a timer."""
        timeouts = {
            entry: timeout_s
            for entry in running
            if entry.started
            and (job := self._jobs.get(entry.lease.handler)) is not None
            and (timeout_s := job.timeout_of(entry.lease)) is not None
        }
        self._first_seen = {entry: self._first_seen.get(entry, now) for entry in timeouts}
        for entry, since in self._first_seen.items():
            name = entry.lease.handler
            timeout_s = timeouts[entry]
            # An attempt that first confirms an earlier unknown outcome makes two calls, each with its own timeout.
            calls = 2 if entry.on_unknown is OnUnknown.CONFIRM else 1
            # ``occupied`` is set if the handler has already timed out but its thread is still running.
            if entry in self.entries or (entry.occupied is None and now - since <= calls * timeout_s):
                continue
            self.entries[entry] = now
            _log.warning(
                "%s: handler %s is stuck past its %g s timeout; no retry starts until it returns or the worker stops",
                to_text("dlv", entry.lease.delivery_id),
                name,
                timeout_s,
            )
            if self.counts()[name] == self._limit:
                _log.error("handler %s has too many stuck attempts; this worker skips it until they return", name)

    def counts(self) -> Counter[str]:
        """Count stuck attempts by handler."""
        return Counter(entry.lease.handler for entry in self.entries)

    def add_to(self, report: WorkerReport | None) -> WorkerReport | None:
        """Add each handler's number of stuck attempts to the worker's statistics report.

        After the last stuck attempt ends, one more report is produced to clear the counts.
        """
        if not (self.entries or self._reported):
            return report
        self._reported = bool(self.entries)
        return (report or WorkerReport())._replace(stuck=sorted(self.counts().items()))

    def claimable(self, routes: Sequence[tuple[str, int]]) -> Sequence[tuple[str, int]]:
        """Return the ``(handler, envelope version)`` pairs whose handlers have fewer than ``limit`` stuck attempts."""
        if not self.entries:
            return routes
        counts = self.counts()
        return tuple(route for route in routes if counts[handler_of(route)] < self._limit)
