"""Limits and schedules over the REST API."""

from __future__ import annotations

import time
from collections.abc import Sequence
from datetime import datetime
from itertools import islice
from typing import Any

from redrive.client.http import Http
from redrive.client.operations import gate_of
from redrive.client.records import record
from redrive.domain.gates import Gate, Rate, WhenFull
from redrive.domain.timing import Timing
from redrive.errors import NotFound
from redrive.ledger.limits.gates import GateView
from redrive.ledger.tables.schedule_timing import read_timing
from redrive.scheduling.schedules import OccurrenceView, ScheduleView


class RemoteLimits:
    """Blocking client for :class:`~redrive.operations.limits.Limits`, which documents the arguments."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def list(self) -> list[GateView]:
        """List the scopes that have a limit, a block, a pause, or a circuit breaker that is not closed."""
        return [record(GateView, one) for one in self._http.pages("/limits")]

    def set(self, gate: Gate, *, reason: str | None = None, actor: str = "", **changes: Any) -> GateView:
        """Update the given limits of a scope and keep the others. A value of None removes that limit."""
        given = {name: _plain(value) for name, value in changes.items() if value is not None}
        without = [name for name, value in changes.items() if value is None]
        body = {"gate": gate_of(gate), "reason": reason, "without": without, **given}
        return record(GateView, self._http.post("/limits", body))

    def clear(self, gate: Gate, *, reason: str | None = None, actor: str = "") -> None:
        """Remove the limits set by an operator and restore the configured ones, if any."""
        self._http.post("/limits/clear", {"gate": gate_of(gate), "reason": reason})

    def unblock(self, gate: Gate, *, reason: str, actor: str = "") -> None:
        """Lift a block caused by a destination's responses, and close its circuit breaker."""
        self._http.post("/limits/unblock", {"gate": gate_of(gate), "reason": reason})


def _plain(value: Any) -> Any:
    return value.label if isinstance(value, WhenFull) else str(value) if isinstance(value, Rate) else value


class RemoteSchedules:
    """Blocking client for :class:`~redrive.scheduling.schedules.Schedules`, which documents the arguments."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def list(self) -> Sequence[ScheduleView]:
        """List all schedules, sorted by name."""
        return [record(ScheduleView, one) for one in self._http.pages("/schedules")]

    def timing(self, name: str) -> Timing:
        """Return a schedule's cron expression or interval, or raise :class:`NotFound`."""
        for one in self.list():
            if one.name == name:
                return read_timing(one.timing)
        raise NotFound(f"there is no schedule {name!r}", param="name")

    def next(self, name: str, count: int = 10) -> Sequence[int]:
        """Return the next ``count`` due times, in Unix microseconds."""
        return list(islice(self.timing(name).after(time.time_ns() // 1000), count))

    def history(self, name: str, *, decision: str | None = None, limit: int = 100) -> Sequence[OccurrenceView]:
        """List a schedule's due times and their outcomes, newest first."""
        found = self._http.get(f"/schedules/{name}/runs", decision=decision, limit=limit)
        return [record(OccurrenceView, one) for one in found["items"]]

    def run(
        self, name: str, at: datetime | None = None, *, reason: str | None = None, actor: str = ""
    ) -> OccurrenceView:
        """Request a run, which a worker starts shortly. Idempotent for a given due time ``at``."""
        body = {"at": None if at is None else at.isoformat(), "reason": reason}
        return record(OccurrenceView, self._http.post(f"/schedules/{name}/run", body, repeat=at is not None))

    def backfill(
        self, name: str, since: datetime, until: datetime, *, reason: str | None = None, actor: str = ""
    ) -> int:
        """Request a run for each missed due time from ``since`` to ``until``, and return the count."""
        body = {"since": since.isoformat(), "until": until.isoformat(), "reason": reason}
        return int(self._http.post(f"/schedules/{name}/backfill", body)["requested"])

    def pause(self, name: str, *, reason: str, actor: str = "") -> ScheduleView:
        """Pause a schedule. Due times are skipped until it is resumed."""
        return record(ScheduleView, self._http.post(f"/schedules/{name}/pause", {"reason": reason}))

    def resume(self, name: str, *, reason: str | None = None, actor: str = "") -> ScheduleView:
        """Resume a schedule from its next due time."""
        return record(ScheduleView, self._http.post(f"/schedules/{name}/resume", {"reason": reason}))

    def remove(self, name: str, *, reason: str, actor: str = "") -> ScheduleView:
        """Remove a schedule that the application no longer defines, so that it is not reported as late.

        Its history and deliveries are kept. Requested runs that have no delivery yet are skipped.

        Args:
            name: The schedule's name.
            reason: Explanation for the audit log.
            actor: Ignored. The API token identifies the caller.

        Returns:
            The schedule's last state.

        Raises:
            Conflict: The application or a running worker still defines the schedule, and would register it again.
        """
        return record(ScheduleView, self._http.post(f"/schedules/{name}/remove", {"reason": reason}))
