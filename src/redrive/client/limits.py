"""Limits and schedules over the REST API."""

from __future__ import annotations  # otherwise a method named list hides the builtin in annotations

import time
from collections.abc import Sequence
from itertools import islice
from typing import Any

from redrive.client.operations import limit_scope_params
from redrive.client.records import decode_record
from redrive.client.remote import RemoteService, remote
from redrive.domain.limits import Gate, Limit, Rate, WhenFull
from redrive.domain.timing import Timing
from redrive.errors import NotFound
from redrive.jobs.schedules.service import MAX_DUE_TIMES, OccurrenceView, Schedules
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.tables.schedule_timing import read_timing
from redrive.ledger.times import format_iso
from redrive.wire.paths import format_path


class RemoteLimits(RemoteService):
    """Blocking client for :class:`~redrive.operations.limits.service.Limits`, which documents the arguments."""

    def list(self, *, actor: str = "") -> list[LimitView]:
        """List the scopes that have a limit, a block, a pause, or a circuit breaker that is not closed."""
        return [decode_record(LimitView, item) for item in self._http.acting_as(actor).pages("/limits")]

    def set(
        self, gate: Gate, *, reason: str | None = None, actor: str = "", seen: Limit | None = None, **changes: Any
    ) -> LimitView:
        """Update the given limits of a scope (``gate``) and keep the others. A value of None removes that limit.

        If ``seen`` is given, the update succeeds only if the scope still has those limits.
        """
        new_limits = {name: _encode_limit(value) for name, value in changes.items() if value is not None}
        removed_limits = [name for name, value in changes.items() if value is None]
        body = {"gate": limit_scope_params(gate), "reason": reason, "without": removed_limits, **new_limits}
        return decode_record(LimitView, self._http.acting_as(actor).if_match(_etag(seen)).post("/limits", body))

    def clear(self, gate: Gate, *, reason: str | None = None, actor: str = "", seen: Limit | None = None) -> None:
        """Remove the limits set by an operator and restore the configured ones, if any."""
        self._http.acting_as(actor).if_match(_etag(seen)).post(
            "/limits/clear", {"gate": limit_scope_params(gate), "reason": reason}
        )

    def unblock(self, gate: Gate, *, reason: str, actor: str = "") -> None:
        """Lift a block caused by a destination's responses, and close its circuit breaker."""
        self._http.acting_as(actor).post("/limits/unblock", {"gate": limit_scope_params(gate), "reason": reason})


def _etag(limit: Limit | None) -> str | None:
    return None if limit is None else f'"{limit.digest}"'


def _encode_limit(value: Any) -> Any:
    return value.label if isinstance(value, WhenFull) else str(value) if isinstance(value, Rate) else value


class RemoteSchedules(RemoteService):
    """Blocking client for :class:`~redrive.jobs.schedules.service.Schedules`, which documents the arguments."""

    list = remote(Schedules.list)
    run = remote(Schedules.run)
    backfill = remote(Schedules.backfill)
    pause = remote(Schedules.pause)
    resume = remote(Schedules.resume)
    remove = remote(Schedules.remove)

    def timing(self, name: str, *, actor: str = "") -> Timing:
        """Return a schedule's cron expression or interval, or raise :class:`NotFound`."""
        for schedule in self.list(actor=actor):
            if schedule.name == name:
                return read_timing(schedule.timing)
        raise NotFound(f"there is no schedule {name!r}", param="name")

    def next(self, name: str, count: int = 10, *, actor: str = "") -> Sequence[int]:
        """Return the next ``count`` due times, in Unix microseconds."""
        return list(islice(self.timing(name, actor=actor).after(time.time_ns() // 1000), min(count, MAX_DUE_TIMES)))

    def history(
        self, name: str, *, decision: str | None = None, limit: int = 100, before: int | None = None, actor: str = ""
    ) -> Sequence[OccurrenceView]:
        """List a schedule's due times and their outcomes, newest first."""
        path, after = (
            format_path("/schedules/{schedule}/runs", schedule=name),
            None if before is None else format_iso(before),
        )
        page = self._http.acting_as(actor).get(path, decision=decision, limit=min(limit, MAX_DUE_TIMES), after=after)
        return [decode_record(OccurrenceView, item) for item in page["items"]]
