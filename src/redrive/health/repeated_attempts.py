"""Grouping of consecutive identical attempts, so that a long retry history stays readable."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from operator import attrgetter
from typing import Final

from redrive.ledger.queries.timeline import quoted_text, result_text
from redrive.ledger.records import AttemptView, TimelineEntry
from redrive.ledger.times import format_whole_seconds

_MIN_COLLAPSED: Final = 2
_ATTEMPT_ENTRY_KINDS: Final = frozenset({"reserved", "attempt", "retry"})
attempt_result: Final = attrgetter(
    "generation", "outcome", "category", "status", "flags", "excerpt", "error", "location", "message", "stack"
)
"""Return the fields in which identical attempts agree. Their times and workers may differ."""


@dataclass(frozen=True, slots=True)
class RepeatedAttempts:
    """Consecutive identical attempts, and the timeline entries that they replace."""

    attempts: Sequence[AttemptView]
    entries: Sequence[TimelineEntry]

    @property
    def summary(self) -> TimelineEntry:
        """One entry that describes all the attempts."""
        first, last = self.attempts[0], self.attempts[-1]
        result = result_text(first.category, first.status, first.error, first.location)
        duration = format_whole_seconds(max(last.ended_at - first.started_at, 1_000_000))
        text = (
            f"{len(self.attempts):,} identical attempts ({attempt_numbers(self.attempts)}) within {duration} "
            f"ended {first.outcome}: {result}{quoted_text(first)}"
        )
        return TimelineEntry(first.started_at, "attempt", text, {"outcome": first.outcome})


def attempt_numbers(attempts: Sequence[AttemptView]) -> str:
    """Format the numbers of consecutive attempts as ``3`` or ``3 to 7``. Throttled requests share a number."""
    first, last = attempts[0].number, attempts[-1].number
    return str(first) if first == last else f"{first} to {last}"


def collapse_attempts(
    entries: Sequence[TimelineEntry], attempts: Sequence[AttemptView]
) -> Iterator[TimelineEntry | RepeatedAttempts]:
    """Yield a delivery's timeline with each series of identical attempts collapsed, except the series' last attempt.

    Any other entry, such as a pause or an operator's action, ends a series and is never hidden.
    """
    by_fence = {attempt.fence: attempt for attempt in attempts}

    def result_of(entry: TimelineEntry) -> object:
        attempt = by_fence.get(entry.facts.get("fence", 0)) if entry.kind in _ATTEMPT_ENTRY_KINDS else None
        return attempt and attempt_result(attempt)

    for result, group in groupby(entries, result_of):
        series = list(group)
        ended = [by_fence[entry.facts.get("fence", 0)] for entry in series if result and entry.kind == "attempt"]
        if len(ended) > _MIN_COLLAPSED:
            split = next(index for index, entry in enumerate(series) if entry.facts["fence"] == ended[-1].fence)
            yield RepeatedAttempts(ended[:-1], series[:split])
            series = series[split:]
        yield from series
