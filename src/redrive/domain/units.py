"""Durations in microseconds, the unit of all stored times."""

from __future__ import annotations

from typing import Final

SECOND: Final = 1_000_000
MINUTE: Final = 60 * SECOND
HOUR: Final = 60 * MINUTE
DAY: Final = 24 * HOUR
TEN_YEARS: Final = 3660 * DAY
"""The maximum allowed duration: ten years, with room for leap days."""
