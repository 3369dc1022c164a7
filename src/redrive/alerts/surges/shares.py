"""The surge rule, without I/O: since some time, a subject's share of failures has been far above its earlier share."""

import math
from collections.abc import Callable, Sequence
from itertools import groupby
from typing import Final, NamedTuple

MIN_FAILURES: Final = 5
MIN_STREAK: Final = 2 * MIN_FAILURES
"""Number of failures that show a total outage."""
_SURGE_FACTOR: Final = 5
_STEP_FACTOR: Final = 2
"""The factor by which a surge must rise further for its latest part to give its share."""
_START_MARGIN: Final = 3.0
"""A surge may have begun at any time whose evidence is within this margin of the clearest."""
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

    def exceeds(self, usual: Period, factor: int = _SURGE_FACTOR) -> bool:
        """Return whether the share is ``factor`` times the usual one, or halfway from it to 100%."""
        return self.share > usual.share and self.share >= min(factor * usual.share, (1 + usual.share) / 2)

    def surges_above(self, usual: Period, factor: int = _SURGE_FACTOR) -> bool:
        return self.failed >= MIN_FAILURES and self.exceeds(usual, factor) and _evidence(usual, self) >= _MIN_EVIDENCE


class Rise(NamedTuple):
    """A subject's results since its share last rose by ``factor``, and its usual results before."""

    recent: Period
    usual: Period
    since_at: int = 0
    """The earliest time at which the rise may have begun."""
    factor: int = _SURGE_FACTOR


def find_whole_rise(periods: Sequence[Period], is_confirmed: Callable[[Rise], bool], max_age_us: int) -> Rise | None:
    """Return the last confirmed step of a rise, with the start and the usual results of its first."""
    steps, later = list[Rise](), periods
    while rise := find_rise(later, _STEP_FACTOR if steps else _SURGE_FACTOR):
        steps += filter(is_confirmed, [rise])
        later = [period for period in later if period.start_at >= rise.recent.start_at]
    if not steps:
        return None
    while rise := find_rise([period for period in periods if period.start_at < steps[0].recent.start_at]):
        if rise.recent.start_at < periods[-1].start_at - max_age_us:
            break
        steps.insert(0, rise)
    return steps[0]._replace(recent=steps[-1].recent)


def find_rise(periods: Sequence[Period], factor: int = _SURGE_FACTOR) -> Rise | None:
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
            rises.append(Rise(recent, usual, factor=factor))
    evidence = {rise: _evidence(rise.recent, rise.usual) for rise in rises if rise.recent.exceeds(rise.usual, factor)}
    clearest = max(evidence, key=evidence.__getitem__, default=None)
    if not (clearest and evidence[clearest] >= _MIN_EVIDENCE and rises[0].recent.exceeds(clearest.usual, factor)):
        return None
    starts = (rise.recent.start_at for rise in evidence if evidence[rise] >= evidence[clearest] - _START_MARGIN)
    return clearest._replace(since_at=min(starts))


def has_doubled(periods: Sequence[Period], since_at: int) -> bool:
    """Return whether the failures per success since a time are twice those of as many sorted ``periods`` before."""
    start = sum(period.start_at < since_at for period in periods)
    recent, earlier = _combine(periods[start:]), _combine(periods[max(0, 2 * start - len(periods)) : start])
    return recent.failed * earlier.succeeded >= 2 * earlier.failed * recent.succeeded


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
