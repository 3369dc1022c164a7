"""Parsing of the schedule timings stored in the ledger."""

from __future__ import annotations

from datetime import UTC, tzinfo
from zoneinfo import ZoneInfo

from redrive.domain.timing import Cron, Every, Timing
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput


def read_timing(text: str) -> Timing:
    """Parse a stored timing such as ``30 2 * * 1 Europe/Berlin`` or ``every 15m``.

    Raises :class:`InvalidInput` if it uses another release's syntax or a time zone that this host lacks.
    """
    if text.startswith("every "):
        return Every(duration_us(text.removeprefix("every "), "every"))
    fields = text.split()
    return Cron(" ".join(fields[:5]), time_zone(" ".join(fields[5:]) or "UTC"))


def time_zone(name: str) -> tzinfo:
    """Look up a time zone by name. Raises :class:`InvalidInput` if this host does not have it."""
    if name == "UTC":
        return UTC
    try:
        return ZoneInfo(name)
    except (ValueError, OSError, LookupError):  # also covers paths and files that are not zone data
        raise InvalidInput(
            f"unknown time zone {name!r}", param="timezone", hint="use an IANA name such as Europe/Berlin"
        ) from None
