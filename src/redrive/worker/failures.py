"""Logging and backoff for consecutive failures."""

import logging
from collections.abc import Callable
from typing import Final

from redrive.errors import RedriveError

_MIN_BACKOFF_S: Final = 0.05
_MAX_BACKOFF_S: Final = 5.0
_log = logging.getLogger("redrive.worker")


def backoff(failures: int, u: float) -> float:
    """Return the retry delay in seconds: capped exponential backoff with jitter from ``u`` in [0, 1)."""
    return float(min(_MIN_BACKOFF_S * 2 ** min(failures, 10), _MAX_BACKOFF_S) * (0.5 + u))


class FailureStreak:
    """A counter of one operation's consecutive failures.

    ``what`` names the operation in logs, as in "reaping failed". ``random`` returns a float in [0, 1).
    """

    def __init__(self, what: str, random: Callable[[], float], level: int = logging.ERROR) -> None:
        self._operation = what
        self._random = random
        self._level = level
        self.count = 0
        """Number of failures since the last success."""

    def record_failure(self, exc: Exception) -> float:
        """Count a failure and return the retry delay in seconds.

        Log the first, the tenth and every hundredth failure, with a traceback unless it is a redrive error.
        """
        self.count += 1
        if self.count in (1, 10) or self.count % 100 == 0:
            unexpected = None if isinstance(exc, RedriveError) else exc
            _log.log(self._level, "%s failed (%d in a row): %s", self._operation, self.count, exc, exc_info=unexpected)
        return backoff(self.count, self._random())

    def record_success(self) -> None:
        """Reset the counter after a success."""
        if self.count:
            _log.warning("%s recovered (consecutive failures: %d)", self._operation, self.count)
            self.count = 0
