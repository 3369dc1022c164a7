"""Cron expressions that are due once in an hour, day, week or month, and differ only in the moment within it."""

from datetime import timedelta
from typing import Literal, NamedTuple

from redrive.domain.timing import Cron, Timing
from redrive.domain.units import HOUR, MINUTE


class CronCycle(NamedTuple):
    """The part of a cron expression that stays the same when its run moves."""

    unit: Literal["hour", "day", "week", "month"]
    other_fields: tuple[str, ...]
    """The fields that select the cycles with a run."""
    zone: str


def cycle_of(timing: Timing) -> CronCycle | None:
    """Return the longest cycle in which the timing is due at most once, or None if it has none."""
    if not isinstance(timing, Cron):
        return None
    minute, hour, day, month, weekday = timing.text.split()
    zone = str(timing.zone)
    if not minute.isdigit():
        return None
    if not hour.isdigit():
        return CronCycle("hour", (hour, day, month, weekday), zone)
    if day.isdigit() and weekday == "*":
        return CronCycle("month", (month,), zone)
    if weekday.isdigit() and day == "*":
        return CronCycle("week", (month,), zone)
    return CronCycle("day", (day, month, weekday), zone)


def continues_in_cycle(old: Timing, new: Timing, us: int) -> int | None:
    """Return the time after which a moved run is due, if the old timing's runs are processed up to ``us``.

    That is the end of the current cycle if its run has happened, and otherwise its start. Returns None unless the
    timings have the same cycle.
    """
    cycle = cycle_of(old)
    if cycle is None or cycle != cycle_of(new):
        return None
    assert isinstance(old, Cron)
    start, end = _bounds(old, cycle, us)
    has_run = next(old.after(us)) >= end
    return (end if has_run else start) - 1


def _bounds(cron: Cron, cycle: CronCycle, us: int) -> tuple[int, int]:
    """Return the start of the cycle that contains ``us``, and the start of the next."""
    local_time = cron.local(us)
    today = local_time.date()
    match cycle.unit:
        case "hour":
            start = us - us % MINUTE - local_time.minute * MINUTE
            return start, start + HOUR
        case "day":
            first_day, next_first_day = today, today + timedelta(days=1)
        case "week":
            first_day = today - timedelta(days=today.weekday())
            next_first_day = first_day + timedelta(weeks=1)
        case "month":
            first_day = today.replace(day=1)
            next_first_day = (first_day + timedelta(days=32)).replace(day=1)
    return cron._midnight(first_day), cron._midnight(next_first_day)
