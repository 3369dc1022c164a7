"""Finds a rise in a subject's share of failures, without I/O.

The history is divided into levels, between which the share differs by more than chance would explain. An outage is a
level of its own, and so does not change the usual share.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import pairwise
from typing import Final, NamedTuple

MIN_FAILURES: Final = 5
_SURGE_FACTOR: Final = 5
_LEVEL_FACTOR: Final = 2
_MIN_EVIDENCE: Final = 9.0
"""A log-likelihood ratio that independent failures at a steady share exceed about once in 100,000 comparisons."""


class Period(NamedTuple):
    """A subject's results from ``start_at`` until the next period."""

    start_at: int
    failed: int
    succeeded: int

    @property
    def share(self) -> float:
        return self.failed / max(self.failed + self.succeeded, 1)

    @property
    def is_outage(self) -> bool:
        return self.failed >= self.succeeded

    def exceeds(self, other: Period, factor: int) -> bool:
        """Return whether the share is ``factor`` times the other's, or halfway from it to 100%."""
        return self.share > other.share and self.share >= min(factor * other.share, (1 + other.share) / 2)

    def surges_above(self, usual: Period) -> bool:
        return (
            self.failed >= MIN_FAILURES
            and self.exceeds(usual, _SURGE_FACTOR)
            and _evidence(usual, self) >= _MIN_EVIDENCE
        )


def find_rise(periods: Sequence[Period]) -> tuple[Period, Period] | None:
    """Return the results since the last rise and the usual ones, if the share is now far above the usual."""
    levels = _find_levels(periods)
    if len(levels) < 2 or not levels[-1].surges_above(usual := _find_usual(levels)):
        return None
    first = len(levels) - 1
    while (
        first and levels[first - 1].surges_above(usual) and not levels[first].exceeds(levels[first - 1], _LEVEL_FACTOR)
    ):
        first -= 1  # a surge that has become milder is still the same surge
    return levels[-1]._replace(start_at=levels[first].start_at), usual


def _find_levels(periods: Sequence[Period]) -> list[Period]:
    """Split the periods at the clearest change, and then split each part in the same way."""
    if not periods:
        return []
    whole, best_evidence, best_split = _combine(periods), _MIN_EVIDENCE, 0
    failed = succeeded = 0
    for split, (previous, period) in enumerate(pairwise(periods), 1):
        failed, succeeded = failed + previous.failed, succeeded + previous.succeeded
        before = Period(whole.start_at, failed, succeeded)
        after = Period(period.start_at, whole.failed - failed, whole.succeeded - succeeded)
        if _differ(before, after) and (evidence := _evidence(before, after)) >= best_evidence:
            best_evidence, best_split = evidence, split
    return _find_levels(periods[:best_split]) + _find_levels(periods[best_split:]) if best_split else [whole]


def _find_usual(levels: Sequence[Period]) -> Period:
    """Combine the earlier levels around the median over time. Outages count only if there has been nothing else."""
    durations = {level: following.start_at - level.start_at for level, following in pairwise(levels)}
    ordinary = sorted([level for level in durations if not level.is_outage] or durations, key=lambda level: level.share)
    remaining_us = sum(durations[level] for level in ordinary) // 2
    for median in ordinary:
        if (remaining_us := remaining_us - durations[median]) <= 0:
            break
    return _combine([level for level in ordinary if not _differ(level, median)])


def _differ(first: Period, second: Period) -> bool:
    return first.exceeds(second, _LEVEL_FACTOR) or second.exceeds(first, _LEVEL_FACTOR)


def _combine(periods: Sequence[Period]) -> Period:
    starts, failed, succeeded = zip(*periods, strict=True)
    return Period(min(starts), sum(failed), sum(succeeded))


def _evidence(first: Period, second: Period) -> float:
    """Return the log-likelihood ratio of two different shares to a common one."""
    common = _log_likelihood(first.failed + second.failed, first.succeeded + second.succeeded)
    return _log_likelihood(*first[1:]) + _log_likelihood(*second[1:]) - common


def _log_likelihood(failed: int, succeeded: int) -> float:
    total = failed + succeeded
    return failed * math.log(failed / total) + succeeded * math.log(succeeded / total) if failed and succeeded else 0
