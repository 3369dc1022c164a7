"""Parsing of the schedule timings stored in the ledger."""

from redrive.domain.timing import Cron, Every, Timing
from redrive.domain.values import duration_us
from redrive.ledger.times import time_zone


def read_timing(text: str) -> Timing:
    """Parse a stored timing such as ``30 2 * * 1 Europe/Berlin`` or ``every 15m``.

    Raises :class:`InvalidInput` if it uses another release's syntax or a time zone that this host lacks.
    """
    if text.startswith("every "):
        return Every(duration_us(text.removeprefix("every "), "every"))
    fields = text.split()
    return Cron(" ".join(fields[:5]), time_zone(" ".join(fields[5:]) or "UTC"))
