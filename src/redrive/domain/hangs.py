"""The rules that tell a hung attempt from a long one."""

import enum
from collections.abc import Mapping
from typing import Final, NamedTuple

from redrive.domain.delivery import LeaseKey
from redrive.domain.histogram import quantile_us

STALL_S: Final = 45.0
"""Seconds without activity after which an attempt is stalled."""
CERTAIN_S: Final = 15 * 60.0
"""Seconds without activity after which a stalled attempt is hung."""
_MIN_HISTORY: Final = 10
"""Finished attempts from which ten times the longest duration is exceptional. With fewer, it takes a hundred times."""


class AttemptActivity(enum.StrEnum):
    """A worker's assessment of a long-running attempt."""

    ACTIVE = "active"
    """It advances or uses CPU, or is within its timeout or its handler's usual duration."""
    STALLED = "stalled"
    """It shows no activity. One long blocking call looks the same."""
    HUNG = "hung"
    """It has been stalled for 15 minutes, or for far longer than its handler has ever run."""
    PAST_TIMEOUT = "past_timeout"
    """It is still running after its timeout."""
    BLOCKING = "blocking"
    """It keeps its worker's event loop from running anything else, by waiting or by computing."""
    LOOPING = "looping"
    """It is active, but has only repeated the same lines for longer than its handler usually runs."""

    @property
    def is_stalled(self) -> bool:
        """Whether the attempt seems hung. A loop may well be making progress."""
        return self not in (AttemptActivity.ACTIVE, AttemptActivity.LOOPING)


class AttemptSample(NamedTuple):
    """A worker's report of one long-running attempt."""

    key: LeaseKey
    handler: str
    activity: AttemptActivity
    active_us: int
    """Time from the attempt's start to its last activity, or 0 if it is active or past its timeout."""
    stack: str | None
    """The encoded live stack."""


def assess(running_s: float, idle_s: float, history: Mapping[int, int], looping_s: float = 0.0) -> AttemptActivity:
    """Assess an attempt without a timeout, given the histogram of its handler's durations.

    ``looping_s`` is the time for which it has kept a processor busy without reaching a new line or reporting progress.
    """
    if max(idle_s, looping_s) < STALL_S or running_s * 1e6 <= 2 * (quantile_us(history, 0.95) or 0):
        return AttemptActivity.ACTIVE
    if idle_s < STALL_S:
        return AttemptActivity.LOOPING
    factor = 10 if sum(history.values()) >= _MIN_HISTORY else 100
    is_exceptional = any(history.values()) and idle_s * 1e6 > factor * (quantile_us(history, 1.0) or 0)
    return AttemptActivity.HUNG if is_exceptional or idle_s >= CERTAIN_S else AttemptActivity.STALLED
