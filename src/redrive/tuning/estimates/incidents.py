"""Groups failures that probably share a cause, so that an outage is one observation however large it is."""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable
from itertools import chain, pairwise
from typing import Final

from redrive.domain.units import MINUTE
from redrive.tuning.estimates.history import Timeline

WINDOW_US: Final = 5 * MINUTE
_ELEVATED_FACTOR: Final = 3
"""A window is degraded if its failure rate exceeds this multiple of the lower quartile of all windows."""


def incident_numbers(timelines: Iterable[Timeline]) -> dict[int, int]:
    """Map each window (``time // WINDOW_US``) in which a first attempt failed to an incident, numbered in time order.

    Failures at different destinations at the same time are one incident, because the handler may be their cause.
    """
    numbers: dict[int, int] = {}
    number = incident_end = -1
    for window, continues_to in sorted(chain.from_iterable(_link_windows(timeline).items() for timeline in timelines)):
        number += window > incident_end
        numbers[window] = number
        incident_end = max(incident_end, continues_to)
    return numbers


def _link_windows(timeline: Timeline) -> dict[int, int]:
    """Map each window with failures to the next window of the same incident, or to itself if there is none.

    An incident continues while nothing succeeds (an outage), or while adjacent windows are degraded (a partial outage).
    Grouping by proximity alone would merge all the background failures of a busy destination.
    """
    times = sorted(failure.first_at for failure in timeline.failures())
    if not times:
        return {}
    successes = sorted(timeline.successes)
    failure_counts = Counter(at // WINDOW_US for at in times)
    attempt_counts = Counter(at // WINDOW_US for at in timeline.first_attempts)
    rates = {window: failure_counts[window] / count for window, count in attempt_counts.items()}
    threshold = _ELEVATED_FACTOR * sorted(rates.values())[len(rates) // 4]
    links = {window: window for window in failure_counts}
    for earlier, later in pairwise(times):
        earlier_window, later_window = earlier // WINDOW_US, later // WINDOW_US
        if earlier_window == later_window:
            continue
        was_down = bisect_right(successes, earlier) == bisect_right(successes, later)
        was_degraded = (
            later_window == earlier_window + 1 and min(rates[earlier_window], rates[later_window]) > threshold
        )
        if was_down or was_degraded:
            links[earlier_window] = later_window
    return links
