"""The surge rule, without I/O: since some time, a subject's share of failures has been far above its earlier share."""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import groupby
from typing import Final, NamedTuple

MIN_FAILURES: Final = 5
MIN_STREAK: Final = 2 * MIN_FAILURES
"""Number of failures that show a total outage."""
_SURGE_FACTOR: Final = 5
_MIN_EVIDENCE: Final = 9.0
"""A log-likelihood ratio that independent failures at a steady share exceed about once in 100,000 comparisons."""


class Period(NamedTuple):
    """A subject's results from ``start_at`` until the next period."""

    start_at: int
    failed: int = 0
    succeeded: int = 0

    @property
    def share(self) -> float:
        return self.failed / max(self.failed + self.succeeded, 1)

    @property
    def is_outage(self) -> bool:
        return self.failed >= self.succeeded

    def without(self, part: Period) -> Period:
        return Period(self.start_at, self.failed - part.failed, self.succeeded - part.succeeded)

    def exceeds(self, usual: Period) -> bool:
        """Return whether the share is ``_SURGE_FACTOR`` times the usual one, or halfway from it to 100%."""
        return self.share > usual.share and self.share >= min(_SURGE_FACTOR * usual.share, (1 + usual.share) / 2)

    def surges_above(self, usual: Period) -> bool:
        return self.failed >= MIN_FAILURES and self.exceeds(usual) and _evidence(usual, self) >= _MIN_EVIDENCE


class Rise(NamedTuple):
    """A subject's results since a surge began, and its usual results before."""

    recent: Period
    usual: Period


def find_rise(periods: Sequence[Period]) -> Rise | None:
    """Return the clearest surge that lasts until the last of the sorted ``periods``."""
    periods = _join_outages(periods)
    usual, surges = _combine(periods), set()
    for period in sorted(periods, key=lambda period: -period.share):
        if period.surges_above(usual.without(period)):  # an earlier surge must not become usual
            usual = usual.without(period)
            surges.add(period)
    recent, rises = Period(0), []
    for period in reversed(periods):
        if period.surges_above(recent):  # an earlier surge, which has ended
            break
        recent = _combine([period, recent])
        usual = usual if period in surges else usual.without(period)
        if recent.failed >= MIN_FAILURES:
            rises.append(Rise(recent, usual))
    clearest = max((rise for rise in rises if rise.recent.surges_above(rise.usual)), key=_clarity, default=None)
    return clearest if clearest and rises[0].recent.exceeds(clearest.usual) else None


def has_doubled(periods: Sequence[Period], since_at: int) -> bool:
    """Return whether the failures per success since a time are twice those of as many sorted ``periods`` before."""
    start = sum(period.start_at < since_at for period in periods)
    recent, earlier = _combine(periods[start:]), _combine(periods[max(0, 2 * start - len(periods)) : start])
    return recent.failed * earlier.succeeded >= 2 * earlier.failed * recent.succeeded


def _clarity(rise: Rise) -> tuple[bool, float]:
    return rise.recent.is_outage and rise.recent.failed >= MIN_STREAK, _evidence(*rise)


def _join_outages(periods: Sequence[Period]) -> list[Period]:
    """Make each outage one period, so that a slow one is recognized too."""
    runs = ((is_outage, list(run)) for is_outage, run in groupby(periods, lambda period: period.is_outage))
    return [period for is_outage, run in runs for period in ([_combine(run)] if is_outage else run)]


def _combine(periods: Sequence[Period]) -> Period:
    failed, succeeded = sum(period.failed for period in periods), sum(period.succeeded for period in periods)
    return Period(periods[0].start_at if periods else 0, failed, succeeded)


def _evidence(first: Period, second: Period) -> float:
    """Return the log-likelihood ratio of two different shares to a common one."""
    return _log_likelihood(first) + _log_likelihood(second) - _log_likelihood(_combine([first, second]))


def _log_likelihood(period: Period) -> float:
    if not (period.failed and period.succeeded):
        return 0
    return period.failed * math.log(period.share) + period.succeeded * math.log(1 - period.share)
