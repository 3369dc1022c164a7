"""The rule for durations in requests: they are strings, because a number does not show its unit."""

from typing import Any, Final

from redrive.errors import InvalidInput

_MAX_LENGTH: Final = 100


def read_duration(value: Any, param: str) -> Any:
    """Return a duration string or None, and raise :class:`InvalidInput` for other values."""
    if value is None or (isinstance(value, str) and len(value) <= _MAX_LENGTH):
        return value
    if type(value) is not int:
        raise InvalidInput(f"{param} must be a duration string", param=param, hint="for example: 15m")
    hint = f'send "{value}s" for seconds, "{value}ms" for milliseconds or "{value}us" for microseconds'
    raise InvalidInput(f"{param} must be a duration string, because {value} has no unit", param=param, hint=hint)
