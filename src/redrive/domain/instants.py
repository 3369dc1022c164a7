"""Parsing of absolute and relative times."""

from __future__ import annotations

from datetime import datetime
from typing import Final

from redrive.domain.values import duration_us, utc_us
from redrive.errors import InvalidInput

_EXAMPLE: Final = "for example 2026-08-21T02:00:00Z"


def read_instant(text: str, param: str) -> datetime:
    """Parse an ISO 8601 time. The time zone is required, so that the result does not depend on the host."""
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        raise InvalidInput(f"{param} is not a time", param=param, hint=_EXAMPLE) from None
    if moment.utcoffset() is None:
        raise InvalidInput(f"{param} has no time zone", param=param, hint=f"{_EXAMPLE}; Z is UTC")
    return moment


def read_past(text: str | None, now: int, param: str) -> int | None:
    """Parse an ISO 8601 time, or a duration before ``now`` such as ``2h``, into Unix microseconds."""
    if text is None:
        return None
    if ":" in text or text.count("-") >= 2:
        return utc_us(read_instant(text, param), param)
    return max(0, now - duration_us(text, param))
