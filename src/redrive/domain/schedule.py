"""Rules for running or skipping a schedule's due times. Times are microseconds since the Unix epoch.

Each due time is decided once, in order. With ``buffer_one``, a due time can stay undecided until the previous run
ends. It then counts as missed, as it would after an outage, and ``catch_up`` applies.
"""

import enum
import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta, tzinfo
from itertools import islice, takewhile
from typing import Any, Final

from redrive.domain.timing import Timing, with_default_zone
from redrive.domain.units import DAY, MINUTE, SECOND

MAX_START_DELAY: Final = MINUTE
"""How late a run may start with ``catch_up="skip"``. This allows for a deployment."""

MAX_WAIT: Final = DAY
"""How long a schedule may wait for its previous run before it is reported as late. Equals the default window."""


class CatchUp(enum.StrEnum):
    """How a schedule handles missed due times."""

    LATEST = "latest"
    """Run only the most recent one."""
    ALL = "all"
    """Run all of them."""
    SKIP = "skip"
    """Run none of them."""


class Overlap(enum.StrEnum):
    """How a schedule handles a due time while its previous run is unfinished."""

    BUFFER_ONE = "buffer_one"
    """Wait for the previous run to end."""
    SKIP = "skip"
    """Skip the new run."""
    ALLOW = "allow"
    """Run both concurrently."""


class DueDecision(enum.StrEnum):
    """The decision for one due time. The values are stored in the ledger."""

    RUN = "run"
    """A delivery was enqueued."""
    REQUESTED = "requested"
    """A run was requested manually, or was waiting at a resume or a change of timing, and has not started."""
    SUPERSEDED = "superseded"
    """Skipped in favour of a later due time."""
    OUTSIDE_WINDOW = "outside_window"
    """Skipped because it was older than the catch-up window."""
    OVERLAP_SKIPPED = "overlap_skipped"
    """Skipped because the previous run was unfinished."""
    PAUSED = "paused"
    """Skipped because the schedule was paused."""
    EDITED = "edited"
    """Skipped because the schedule was changed or removed before this due time was processed."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """A schedule's definition. The handler receives ``payload`` with the key ``due`` added."""

    name: str
    timing: Timing
    handler: str
    payload: Mapping[str, Any] = field(default_factory=dict)
    tenant: str = "default"
    catch_up: CatchUp = CatchUp.LATEST
    window_us: int = DAY
    """Maximum age of a missed due time that can still run."""
    overlap: Overlap = Overlap.BUFFER_ONE
    jitter_us: int = 0
    """Maximum delay added to a run. The delay is derived from the schedule's name and the due time."""
    event_type: str | None = None
    """Type of the event that each run publishes instead of enqueuing a job. The handler is then ``webhook``."""
    destination: str | None = None
    """Name or ID of the only destination that gets the event."""
    version: int | None = None
    """Version of the event's payload."""
    expires_us: int | None = None
    """Time within which a run must start, in place of its handler's ``expires``."""
    keeps_cycle: bool = False
    """Whether a run that moves within its hour, day, week or month still happens once in it. Set for Celery's beat
    entries, whose times each process may choose at random."""

    def with_default_zone(self, zone: tzinfo) -> Schedule:
        """Return the schedule in ``zone``, if it has a cron expression without a zone of its own."""
        return replace(self, timing=with_default_zone(self.timing, zone))


def elapsed_due_times(timing: Timing, after: int, now: int, limit: int) -> tuple[list[int], bool]:
    """Return up to ``limit`` due times in the range ``(after, now]``, and whether there are more."""
    due = list(islice(takewhile(lambda at: at <= now, timing.after(after)), limit + 1))
    return due[:limit], len(due) > limit


def decide_due_times(
    schedule: Schedule, due: Sequence[int], now: int, *, more: bool = False, paused: bool = False, busy: bool = False
) -> list[tuple[int, DueDecision]]:
    """Decide whether to run or skip each of a schedule's past due times, in order.

    Times that are missing from the result must wait for the previous run to finish.

    ``more`` means that later times are also due. ``busy`` means that the previous run is unfinished.
    """
    window = MAX_START_DELAY if schedule.catch_up is CatchUp.SKIP else schedule.window_us
    decisions: list[tuple[int, DueDecision]] = []
    for due_at in due:
        if paused:
            decision = DueDecision.PAUSED
        elif now - due_at > window:
            decision = DueDecision.OUTSIDE_WINDOW
        elif schedule.catch_up is not CatchUp.ALL and (more or due_at != due[-1]):
            decision = DueDecision.SUPERSEDED
        elif busy and schedule.overlap is Overlap.SKIP:
            decision = DueDecision.OVERLAP_SKIPPED
        elif busy and schedule.overlap is Overlap.BUFFER_ONE:
            break
        else:
            decision = DueDecision.RUN
            busy = True
        decisions.append((due_at, decision))
    return decisions


def starts_at(schedule: Schedule, due: int) -> int:
    """Return the due time plus jitter. The result is always before the next due time."""
    if not schedule.jitter_us:
        return due
    digest = hashlib.sha256(f"{schedule.name}:{format_due_time(due)}".encode()).digest()
    spread = min(schedule.jitter_us, next(schedule.timing.after(due)) - due)
    return due + int.from_bytes(digest[:8], "big") % spread


def format_due_time(us: int, *, with_seconds: bool = False) -> str:
    """Format a due time for keys and payloads, as in ``2026-08-21T02:00Z``.

    Seconds are omitted if zero, unless ``with_seconds`` requests them, as RFC 3339 does.
    """
    moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(microseconds=us)
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ" if with_seconds or us % (60 * SECOND) else "%Y-%m-%dT%H:%MZ")
