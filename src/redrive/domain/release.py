"""Pacing and automatic halting of a running replay."""

import enum
from typing import Final, NamedTuple

from redrive.domain.limits import Rate

DEFAULT_CANARY_SIZE: Final = 20
"""Default size of the canary batch, which must finish before the rest is released."""
HALT_PERCENT: Final = 5
HALT_SAMPLE: Final = 50
"""Deliveries that must finish before a replay can halt automatically. A smaller canary batch lowers this."""
MAX_IN_FLIGHT_S: Final = 60
"""Limit on unfinished deliveries, in seconds' worth of the replay rate. Protects a slow receiver."""
MAX_QUEUED_S: Final = 1
"""Limit on released but unattempted deliveries, in seconds' worth of the rate. Prevents a burst after a pause."""
_MIN_IN_FLIGHT_LIMIT: Final = 100
"""Minimum limit on unfinished deliveries, regardless of the rate."""


class ReplayState(enum.StrEnum):
    """The state of a replay."""

    PLANNED = "planned"
    REJECTED = "rejected"
    RELEASING = "releasing"
    HALTED = "halted"
    DONE = "done"
    ENDED = "ended"
    """An operator ended the replay. Unreleased deliveries remain dead letters."""
    EXPIRED = "expired"
    """The plan expired before it was released."""

    @property
    def is_final(self) -> bool:
        """Whether the state is final, so that no more deliveries will be released."""
        return self in (ReplayState.REJECTED, ReplayState.DONE, ReplayState.ENDED, ReplayState.EXPIRED)


class ReplayProgress(NamedTuple):
    """The progress of a replay.

    ``selected`` is always the sum of ``delivered``, ``failed``, ``skipped``, ``in_flight`` and ``remaining``.
    """

    selected: int
    released: int
    skipped: int
    delivered: int
    failed: int

    @property
    def in_flight(self) -> int:
        return self.released - self.delivered - self.failed

    @property
    def remaining(self) -> int:
        """The number of selected deliveries that the replay has neither queued for sending nor skipped yet."""
        return self.selected - self.released - self.skipped

    @property
    def ended(self) -> int:
        return self.delivered + self.failed

    def since(self, released: int, delivered: int, failed: int) -> ReplayProgress:
        """Return a replay's progress since an earlier point, by subtracting the given counts."""
        return self._replace(
            released=self.released - released, delivered=self.delivered - delivered, failed=self.failed - failed
        )


def releasable_count(
    progress: ReplayProgress, lately: ReplayProgress, canary: int, rate: Rate, unstarted: int, watched: int = 0
) -> int:
    """Return how many more deliveries a replay may release (queue for sending) now, before applying its rate limit.

    ``lately`` is the progress since the replay last started or resumed. Its first ``canary`` deliveries must finish
    before any others are released. ``unstarted`` counts released deliveries not yet attempted, for example during a
    pause. They hold back the rest, so that a halt can still stop those. ``watched`` counts deliveries exempt from the
    in-flight limit, such as messages that were returned to a broker and are being monitored for another failure.
    """
    if lately.released < canary:
        allowance = canary - lately.released
    elif lately.ended < min(canary, lately.released):
        allowance = 0
    else:
        allowance = max(_MIN_IN_FLIGHT_LIMIT, int(rate.per_second * MAX_IN_FLIGHT_S)) - progress.in_flight + watched
    lookahead_allowance = max(1, int(rate.per_second * MAX_QUEUED_S)) - unstarted
    return max(0, min(allowance, lookahead_allowance, progress.remaining))


def exceeds_halt_threshold(
    lately: ReplayProgress, canary: int, halt_percent: int, watched: int = 0, expected: int = 0
) -> bool:
    """Return whether a replay must halt because more than ``halt_percent`` of its finished deliveries failed.

    ``lately`` is the progress since the last start or resume, and ``canary`` is the size of the trial batch.
    ``watched`` counts messages returned to a broker. They can fail at once but succeed only after a waiting period, so
    they are added to the total. ``expected`` counts the failures whose cause is marked as expected. They are ignored
    unless most deliveries failed, because a new fault can raise the same error.
    """
    sample = min(canary or HALT_SAMPLE, HALT_SAMPLE)
    total = lately.ended + watched
    failed = lately.failed if 2 * lately.failed > total else lately.failed - expected
    return lately.ended >= sample and failed * 100 > halt_percent * total
