"""Validation of caller-supplied names, times and durations.

Names are never normalized. An invalid value raises :class:`~redrive.errors.InvalidInput`, which names the parameter but
never includes the value.
"""

import math
import re
from datetime import UTC, datetime, timedelta
from typing import Literal, cast

from redrive.domain.quantities import check_period, is_bare_number, parse_duration
from redrive.domain.units import SECOND, TEN_YEARS, Microseconds
from redrive.errors import InvalidInput

MAX_NAME = 200
"""Longest tenant, scope, handler or destination name and event type, in characters."""
MAX_REASON = 4_000
"""Longest reason, in characters."""
DEFAULT_APPLICATION = "default"
"""The name of an application that sets none."""

# C0, DEL and C1 controls, line and paragraph separators, bidirectional overrides and isolates (they make
# one name look like another in a terminal or a console), surrogates.
_UNPRINTABLE = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
_UNSTORABLE = re.compile("[\x00\ud800-\udfff]")
_SLUG = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.:-]*")
SEGMENT = re.compile(r"[A-Za-z0-9_-]+")
"""One segment of an event type."""


# --- names ------------------------------------------------------------------------------------------


def check_label(value: object, param: str, *, max_length: int = MAX_NAME) -> str:
    """Validate a label such as a tenant or scope: a string of 1 to ``max_length`` characters.

    Raises :class:`InvalidInput` for control characters, lone surrogates, line separators, bidirectional overrides, and
    leading or trailing whitespace.
    """
    if not isinstance(value, str):
        raise InvalidInput(f"{param} must be text, not {type(value).__name__}", param=param)
    if not value:
        raise InvalidInput(f"{param} must not be empty", param=param)
    if len(value) > max_length:
        raise InvalidInput(f"{param} is longer than {max_length} characters", param=param)
    if _UNPRINTABLE.search(value):
        raise InvalidInput(f"{param} contains a control character or a lone surrogate", param=param)
    if value != value.strip():
        raise InvalidInput(f"{param} begins or ends with white space", param=param)
    return str(value)


def tenant_name(tenant: str | int) -> str:
    """Return an integer tenant as its decimal text. Other values are returned unchanged, for validation."""
    return str(tenant) if type(tenant) is int else cast("str", tenant)


def check_reason(value: object) -> str:
    """Validate an audit reason: non-blank, possibly multi-line text of up to :data:`MAX_REASON` characters.

    Also raises :class:`InvalidInput` for NUL and lone surrogates, which not every database can store.
    """
    if not isinstance(value, str):
        raise InvalidInput(f"reason must be text, not {type(value).__name__}", param="reason")
    if not value.strip():
        raise InvalidInput("a reason is required", param="reason")
    if len(value) > MAX_REASON:
        raise InvalidInput(f"reason is longer than {MAX_REASON} characters", param="reason")
    if _UNSTORABLE.search(value):
        raise InvalidInput("reason contains NUL or a lone surrogate", param="reason")
    return value


def check_slug(value: object, param: str, *, max_length: int = MAX_NAME) -> str:
    """Validate a handler, destination, policy or environment name, or raise :class:`InvalidInput`.

    Names consist of ASCII letters, digits and ``_ . : -``. They start with a letter, digit or ``_``, so that they
    cannot be mistaken for command-line options.
    """
    text = check_label(value, param, max_length=max_length)
    if not _SLUG.fullmatch(text):
        raise InvalidInput(
            f"{param} may contain only ASCII letters, digits and _ . : - and must start with a letter, digit or _",
            param=param,
        )
    return text


def check_event_type(value: object, param: str = "event_type") -> str:
    """Validate an event type such as ``order.paid``, or raise :class:`InvalidInput`.

    An event type consists of dot-separated segments of ASCII letters, digits, ``_`` and ``-``.
    """
    text = check_label(value, param)
    if not all(SEGMENT.fullmatch(segment) for segment in text.split(".")):
        raise InvalidInput(
            f"{param} must be segments of ASCII letters, digits, _ and - separated by dots",
            param=param,
            hint="for example order.paid",
        )
    return text


# --- time -------------------------------------------------------------------------------------------

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND = timedelta(microseconds=1)
Duration = timedelta | str | Microseconds | Literal[0]
"""A duration that shows its unit. :class:`Microseconds` is a value that was read from another setting."""


def check_event_version(value: object, param: str = "version") -> int:
    """Validate the version of an event's payload, or raise :class:`InvalidInput`."""
    if isinstance(value, bool) or not isinstance(value, int) or not 1 <= value <= 32767:
        raise InvalidInput(f"{param} must be an integer from 1 to 32767", param=param)
    return int(value)


def due_time_us(at: datetime, now: int) -> int:
    """Convert the ``at`` of a job or event to Unix microseconds, or raise :class:`InvalidInput`."""
    due_at = utc_us(at, "at")
    if due_at - now > TEN_YEARS:
        raise InvalidInput("at is more than ten years in the future", param="at")
    return due_at


def utc_us(value: datetime, param: str = "at") -> int:
    """Convert a timezone-aware datetime to Unix microseconds. Raises :class:`InvalidInput` if it is naive."""
    if not isinstance(value, datetime):
        raise InvalidInput(f"{param} must be a datetime, not {type(value).__name__}", param=param)
    if value.utcoffset() is None:
        raise InvalidInput(
            f"{param} has no time zone",
            param=param,
            hint="pass an aware datetime, for example datetime.now(timezone.utc)",
        )
    return Microseconds((value - _EPOCH) // _MICROSECOND)


def duration_us(value: timedelta | float | str, param: str = "duration") -> Microseconds:
    """Convert a duration of up to ten years to microseconds.

    Accepts a timedelta, a number of seconds, or text such as ``15m``, ``1h30m``, ``90 days`` or ``PT15M``. Raises
    :class:`InvalidInput` for negative, non-finite or longer values, booleans and other types.
    """
    if isinstance(value, bool):
        raise InvalidInput(f"{param} must be a duration, not a boolean", param=param)
    if isinstance(value, timedelta):
        total_us = value // _MICROSECOND
    elif isinstance(value, int):
        total_us = value * SECOND
    elif isinstance(value, float):
        if not math.isfinite(value):
            raise InvalidInput(f"{param} is not a finite number", param=param)
        # Clamp first, because multiplying a huge float can overflow to infinity.
        total_us = round(min(max(value, -1.0), 4e9) * SECOND) if value >= 0 else -1
    elif isinstance(value, str):
        total_us = parse_duration(value, param)
    else:
        raise InvalidInput(f"{param} must be a duration, not {type(value).__name__}", param=param)
    if total_us < 0:
        raise InvalidInput(f"{param} must not be negative", param=param)
    if total_us > TEN_YEARS:
        raise InvalidInput(f"{param} is longer than ten years", param=param)
    return Microseconds(total_us)


def duration_with_unit(value: object, param: str) -> Microseconds:
    """Read a duration that is kept in microseconds. Refuse a bare number except 0, because it could mean seconds."""
    if isinstance(value, Microseconds):
        value = timedelta(microseconds=min(max(value, -1), TEN_YEARS + 1))  # a larger value could overflow
    elif type(value) is int and value == 0:
        return Microseconds(0)
    if not isinstance(value, timedelta | str):
        problem = "needs a unit" if type(value) in (int, float) else "must be text or a timedelta"
        raise InvalidInput(f"{param} {problem}", param=param, hint='write a duration such as "90s", "15m" or "2d"')
    return duration_us(value, param)


def retention_us(value: timedelta | float | str, param: str) -> int:
    """Read a period after which data is deleted. Unlike :func:`duration_us`, refuse a bare number and ``m``."""
    check_period(value, param)
    return duration_us(value, param)


def long_duration_us(value: timedelta | float | str, param: str) -> int:
    """Read a duration that is usually hours or days long, so that ``24`` must not be taken for seconds."""
    period_us = duration_us(value, param)
    if period_us and is_bare_number(str(value)):
        raise InvalidInput(f"{param} needs a unit", param=param, hint=f'for example "{value}h" or "{value}d"')
    return period_us


def seconds(value: timedelta | float | str, param: str = "duration") -> float:
    """Convert a duration to seconds. Numbers are returned unchanged; other values go through :func:`duration_us`."""
    if isinstance(value, int | float) and not isinstance(value, bool):
        return value
    return duration_us(value, param) / 1e6
