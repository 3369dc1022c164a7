"""When a schedule is due, as its row says it."""

from __future__ import annotations

from datetime import UTC, tzinfo
from zoneinfo import ZoneInfo

from redrive.domain.timing import Cron, Every, Timing
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput


def read_timing(text: str) -> Timing:
    """A timing as the ledger has it: ``30 2 * * 1 Europe/Berlin``, ``every 15m``.

    Raises :class:`InvalidInput`: another release may have written it, or a host that knows more time zones.
    """
    if text.startswith("every "):
        return Every(duration_us(text.removeprefix("every "), "every"))
    fields = text.split()
    return Cron(" ".join(fields[:5]), time_zone(" ".join(fields[5:]) or "UTC"))


def time_zone(name: str) -> tzinfo:
    """Raises :class:`InvalidInput` for one that this host does not know."""
    if name == "UTC":
        return UTC
    try:
        return ZoneInfo(name)
    except (ValueError, OSError, LookupError):  # also for what is a path, or no zone's file
        raise InvalidInput(
            f"there is no time zone {name!r}", param="timezone", hint="for example Europe/Berlin"
        ) from None
