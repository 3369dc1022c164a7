"""A manual clock for tests."""

import time
from datetime import UTC, datetime, timedelta

from redrive.domain.values import duration_us
from redrive.process.argument_types import constructor_reports_wrong_types


@constructor_reports_wrong_types
class Clock:
    """A ledger clock that moves only when the test advances it, and never runs backwards.

    Args:
        start: The initial time. Defaults to now.
    """

    def __init__(self, start: datetime | None = None) -> None:
        self._us = time.time_ns() // 1000 if start is None else round(start.timestamp() * 1e6)

    def __call__(self) -> int:
        """Return the clock's time in Unix microseconds."""
        return self._us

    @property
    def now(self) -> datetime:
        """The clock's time as a UTC datetime."""
        return datetime(1970, 1, 1, tzinfo=UTC) + timedelta(microseconds=self._us)

    def advance(self, by: float | timedelta | str) -> None:
        """Move the clock forward.

        Args:
            by: Seconds, a timedelta, or a duration such as ``"5m"``.
        """
        self._us += duration_us(by, "by")

    def advance_to(self, at_us: int) -> None:
        """Move the clock forward to a given time. Do nothing if that time has passed.

        Args:
            at_us: The time in Unix microseconds.
        """
        self._us = max(self._us, at_us)
