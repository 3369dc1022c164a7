"""Counts of attempts since a worker's last report, for metrics and circuit breakers."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from operator import itemgetter
from typing import Final, NamedTuple

from redrive.domain.breaker import speaks
from redrive.domain.delivery import Lease
from redrive.domain.metrics import ATTEMPT_S, in_buckets, microseconds
from redrive.domain.outcome import SUCCESS, WORKER_LOST, Category, Flag, Outcome
from redrive.domain.worker_report import AgesLeft, DestinationTally, EndTally

_BOUNDS: Final = microseconds(ATTEMPT_S)
_GroupKey = tuple[str, str, int, str, str, int, bool]
"""Grouping key: handler, destination, policy version, outcome kind, category, flags, and absence of Retry-After."""


class _Group(NamedTuple):
    """Attempts with the same grouping key."""

    outcome: Outcome
    """The first attempt's outcome."""
    times: list[tuple[int, int, int]]
    """Each attempt's duration, start time and delivery deadline, in microseconds."""


@dataclass(slots=True)
class _Health:
    """A mutable accumulator for the fields of :class:`DestinationTally`."""

    succeeded: int = 0
    failed: int = 0
    succeeded_started_at: int = 0
    failed_started_at: int = 0
    refused: int = 0
    throttled: int = 0
    longest_us: int = 0


class AttemptCounters:
    """Attempt counters. Use them only in the event loop's thread."""

    def __init__(self) -> None:
        self._clear()

    def _clear(self) -> None:
        self._ended: dict[_GroupKey, _Group] = {}
        self._lost: Counter[tuple[str, str]] = Counter()

    def __bool__(self) -> bool:
        return bool(self._ended or self._lost)

    def ended(self, lease: Lease, outcome: Outcome, duration_us: int) -> None:
        """Count one attempt. This is on the hot path, so aggregation is deferred to the report."""
        alike = (
            lease.handler,
            lease.destination,
            lease.policy_version,
            # Use raw values, because hashing enum members runs slower Python code.
            outcome.kind._value_,
            outcome.category._value_,
            outcome.flags._value_,
            not outcome.retry_after_us,
        )
        group = self._ended.get(alike)
        if group is None:
            group = self._ended[alike] = _Group(outcome, [])
        group.times.append((duration_us, lease.started_at, lease.deadline_at))

    def lost(self, whose: Iterable[tuple[str, str]]) -> None:
        """Count attempts whose worker was lost, each by its handler and destination."""
        self._lost.update(whose)

    def destinations(self) -> list[DestinationTally]:
        """Return health statistics for each destination that had relevant outcomes."""
        found: defaultdict[str, _Health] = defaultdict(_Health)
        for (_, destination, *_), (outcome, times) in self._ended.items():
            says = speaks(outcome)
            throttled = outcome.category is Category.HTTP_429 and not outcome.retry_after_us
            if not destination or (says is None and not throttled):
                continue
            one = found[destination]
            last_started_at = max(map(itemgetter(1), times))
            if says is True:
                one.succeeded += len(times)
                one.succeeded_started_at = max(one.succeeded_started_at, last_started_at)
            elif says is False:
                one.failed += len(times)
                one.failed_started_at = max(one.failed_started_at, last_started_at)
            if outcome.category is Category.CREDENTIAL_REFUSED:
                one.refused += len(times)
            if throttled:
                one.throttled += len(times)
            one.longest_us = max(one.longest_us, max(times)[0])
        return [
            DestinationTally(
                destination,
                one.succeeded,
                one.failed,
                one.succeeded_started_at or None,
                one.failed_started_at or None,
                one.refused,
                one.throttled,
                one.longest_us,
            )
            for destination, one in found.items()
        ]

    def take(self) -> tuple[list[EndTally], list[AgesLeft]]:
        """Return the aggregated counts and reset them."""
        ends, left = [], []
        for (handler, destination, version, kind, category, *_), (outcome, times) in self._ended.items():
            took = sorted(map(itemgetter(0), times))
            seen = len(took) if outcome.flags & Flag.RECEIVER_DUPLICATE else 0
            ends.append(
                EndTally(handler, destination, kind, category, len(took), in_buckets(took, _BOUNDS), seen, sum(took))
            )
            if outcome.kind in SUCCESS:
                left.append(AgesLeft(handler, version, [end - start - duration for duration, start, end in times]))
        ends += [EndTally(*whose, WORKER_LOST.kind, WORKER_LOST.category, count) for whose, count in self._lost.items()]
        self._clear()
        return ends, left
