"""The rule for durations in requests: they are strings, because a number does not show its unit."""

from __future__ import annotations

from typing import Any, Final

from redrive.domain.units import DAY, MINUTE, SECOND, looks_like_seconds
from redrive.errors import InvalidInput

MILLISECOND: Final = 1_000
_MAX_LENGTH: Final = 100


def read_duration(value: Any, param: str, *, resolution_us: int | None = None) -> Any:
    """Return a duration string or None, and raise :class:`InvalidInput` for other values.

    A field that responses show in microseconds also accepts plausible microseconds, and sets ``resolution_us``.
    A number that could be seconds or milliseconds is plausible only as a multiple of that resolution.
    """
    if value is None or (isinstance(value, str) and len(value) <= _MAX_LENGTH):
        return value
    if type(value) is not int:
        raise InvalidInput(f"{param} must be a duration string", param=param, hint="for example: 15m")
    if resolution_us is None or not _is_plausible(value, resolution_us):
        hint = f'send "{value}s" for seconds, "{value}ms" for milliseconds or "{value}us" for microseconds'
        raise InvalidInput(f"{param} must be a duration string, because {value} has no unit", param=param, hint=hint)
    return value


def _is_plausible(duration_us: int, resolution_us: int) -> bool:
    if resolution_us == SECOND:  # days in milliseconds, such as 432,000,000 for five, can be whole seconds
        return duration_us % MINUTE == 0 or (duration_us % SECOND == 0 and duration_us % (DAY // MILLISECOND) != 0)
    if duration_us % SECOND == 0 or not looks_like_seconds(duration_us):
        return True
    is_days_in_seconds = duration_us % (DAY // SECOND) == 0
    return duration_us % resolution_us == 0 and not is_days_in_seconds
