"""Wildcard matching of event types."""

from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache

from redrive.domain.values import SEGMENT, check_label
from redrive.errors import InvalidInput


@dataclass(frozen=True, slots=True)
class EventFilter:
    """A pattern that matches event types.

    ============== =======================================================================
    ``order.paid`` exactly this type
    ``order.*``    ``order.`` and exactly one more segment (``*`` stands for one segment, anywhere)
    ``order.**``   ``order.`` and one or more segments (``**`` is allowed at the end only)
    ``*``, ``**``  every type
    ============== =======================================================================

    Matching is case-sensitive, and a wildcard is a whole segment.
    """

    text: str
    _segments: tuple[str, ...]
    _matches_suffix: bool

    @classmethod
    def parse(cls, text: object, param: str = "event_types") -> EventFilter:
        """Parse a filter, or raise :class:`InvalidInput` if it is malformed."""
        pattern = check_label(text, param)
        if pattern in ("*", "**"):
            return cls(pattern, (), True)
        segments = pattern.split(".")
        matches_suffix = segments[-1] == "**"
        fixed_segments = segments[:-1] if matches_suffix else segments
        for segment in fixed_segments:
            if segment == "**":
                raise InvalidInput("** is allowed at the end of an event filter only", param=param)
            if "*" in segment and segment != "*":
                raise InvalidInput("a wildcard must be a whole segment of an event filter", param=param)
            if segment != "*" and not SEGMENT.fullmatch(segment):
                raise InvalidInput(
                    "an event filter must be an event type, optionally with * in place of whole segments",
                    param=param,
                    hint="for example order.*, order.** or *",
                )
        return cls(pattern, tuple(fixed_segments), matches_suffix)

    def matches(self, event_type: str) -> bool:
        """Return whether the event type matches this filter."""
        patterns = self._segments
        if not patterns:
            return True
        segments = event_type.split(".")
        # A filter that ends in ** needs at least one further segment. Any other needs exactly as many as it has.
        if len(segments) <= len(patterns) if self._matches_suffix else len(segments) != len(patterns):
            return False
        return all(pattern in ("*", segment) for pattern, segment in zip(patterns, segments, strict=False))

    def overlaps(self, other: EventFilter) -> bool:
        """Return whether some event type could match both filters."""
        segments, other_segments = self._segments, other._segments
        if any(
            "*" not in (left, right) and left != right for left, right in zip(segments, other_segments, strict=False)
        ):
            return False
        if self._matches_suffix:
            return other._matches_suffix or len(other_segments) > len(segments)
        return len(segments) > len(other_segments) if other._matches_suffix else len(segments) == len(other_segments)

    def __str__(self) -> str:
        return self.text


def matches_any(filters: Iterable[EventFilter], event_type: str) -> bool:
    """Return whether the event type matches any of the filters."""
    return any(event_filter.matches(event_type) for event_filter in filters)


@lru_cache(maxsize=16_384)
def filter_matches(text: str, event_type: str | None) -> bool:
    """Return whether the event type matches the filter ``text``. None, used for jobs, never matches."""
    return event_type is not None and EventFilter.parse(text).matches(event_type)
