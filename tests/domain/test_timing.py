"""When schedules are due, against a scan of every minute."""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from itertools import islice, takewhile
from zoneinfo import ZoneInfo

import pytest

from redrive.domain.timing import Cron, Every
from redrive.domain.units import DAY, MINUTE, SECOND
from redrive.errors import InvalidInput
from redrive.jobs.schedules.definition import build

ZONES = {
    "America/New_York": 2026,
    "Australia/Lord_Howe": 2026,  # its clocks change by half an hour
    "America/Santiago": 2026,  # at midnight
    "Africa/Cairo": 2026,  # at midnight
    "America/Nuuk": 2026,  # from 23:00 to midnight: the rest of a day is left out
    "Pacific/Apia": 2009,  # left out a whole date in 2011, and has not changed its clocks since 2021
    "UTC": 2026,
}
"""The first of five years for each."""
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
ONE_MINUTE = timedelta(minutes=1)
EXPRESSIONS: dict[str, Callable[[datetime], bool]] = {
    "* * * * *": lambda at: True,
    "*/30 * * * *": lambda at: at.minute % 30 == 0,
    "0 */2 * * *": lambda at: at.minute == 0 and at.hour % 2 == 0,
    "*/15 2 * * *": lambda at: at.minute % 15 == 0 and at.hour == 2,
    "0 0 * * *": lambda at: (at.hour, at.minute) == (0, 0),
    "30 1 * * *": lambda at: (at.hour, at.minute) == (1, 30),
    "0 2 * * *": lambda at: (at.hour, at.minute) == (2, 0),
    "45 0-3 * * *": lambda at: at.minute == 45 and at.hour <= 3,
    "15 0 * * SUN": lambda at: (at.hour, at.minute, at.weekday()) == (0, 15, 6),
    "30 23 * * *": lambda at: (at.hour, at.minute) == (23, 30),
    "0 0,23 * * *": lambda at: at.minute == 0 and at.hour in (0, 23),
    "30 23 L * *": lambda at: (at.hour, at.minute) == (23, 30) and (at + timedelta(days=1)).day == 1,
    "10 1 1-7 4,10 MON": lambda at: (
        (at.hour, at.minute) == (1, 10) and at.month in (4, 10) and (at.day <= 7 or at.weekday() == 0)
    ),
}


def us(at: datetime) -> int:
    return (at - EPOCH) // timedelta(microseconds=1)


def scan(zone: ZoneInfo, begin: int, end: int) -> dict[str, list[int]]:
    """What is due, by looking at what the clocks say at every minute: the definition, written down."""
    due_times: dict[str, list[int]] = {text: [] for text in EXPRESSIONS}
    matchers = [("*" in (text[0], text.split()[1][0]), EXPRESSIONS[text], due) for text, due in due_times.items()]
    previous = wall_at(zone, begin - MINUTE)
    for at in range(begin, end, MINUTE):
        now = wall_at(zone, at)
        wall = now.replace(tzinfo=None, fold=0)
        steady = not now.fold and wall - previous.replace(tzinfo=None, fold=0) == ONE_MINUTE
        skipped_minutes = [] if steady else skipped(previous, now)
        for real_time, matches, due in matchers:
            if steady or real_time:
                if matches(wall):
                    due.append(at)
            elif (matches(wall) and not now.fold) or any(map(matches, skipped_minutes)):
                due.append(at)
        previous = now
    return due_times


def wall_at(zone: ZoneInfo, at: int) -> datetime:
    return (EPOCH + timedelta(microseconds=at)).astimezone(zone)


def skipped(previous: datetime, now: datetime) -> list[datetime]:
    """The minutes that the clocks left out; none of a date that a zone left out as a whole."""
    wall = now.replace(tzinfo=None, fold=0)
    jump = (wall - previous.replace(tzinfo=None, fold=0)) // ONE_MINUTE
    return [wall - n * ONE_MINUTE for n in range(1, jump)] if jump < 1440 else []


def assert_matches_scan(name: str, begin: int, end: int) -> None:
    zone = ZoneInfo(name)
    for text, expected in scan(zone, begin, end).items():
        due = list(takewhile(lambda at: at < end, Cron(text, zone).after(begin - 1)))
        assert due == expected, (name, text)


def clock_change_days(name: str) -> list[int]:
    """The days on which a zone's clocks change in its five years."""
    zone, first = ZoneInfo(name), datetime(ZONES[name], 1, 1, tzinfo=UTC)
    days = [first + timedelta(days=n) for n in range(5 * 365 + 1)]
    offsets = [day.astimezone(zone).utcoffset() for day in days]
    return [
        us(day) for day, offset, next_offset in zip(days, offsets, offsets[1:], strict=False) if offset != next_offset
    ]


@pytest.mark.slow
@pytest.mark.promise("schedule-clock-changes")
@pytest.mark.parametrize("name", ZONES)
@pytest.mark.full_except("America/New_York")
def test_cron_times_match_a_brute_force_scan_around_each_dst_change(name: str) -> None:
    change_days = clock_change_days(name)
    assert len(change_days) == {"UTC": 0, "Pacific/Apia": 8}.get(name, 10)
    for day in change_days:
        assert_matches_scan(name, day - DAY, day + 2 * DAY)
    start = us(datetime(ZONES[name], 2, 20, tzinfo=UTC))
    assert_matches_scan(name, start, start + 10 * DAY)


@pytest.mark.full
@pytest.mark.promise("schedule-clock-changes")
@pytest.mark.parametrize("name", ZONES)
def test_cron_times_match_a_brute_force_scan_of_five_years(name: str) -> None:
    year = ZONES[name]
    assert_matches_scan(name, us(datetime(year, 1, 1, tzinfo=UTC)), us(datetime(year + 5, 1, 1, tzinfo=UTC)))


def next_due_times(text: str, after: str, count: int = 1, zone: str = "UTC") -> list[str]:
    due = Cron(text, ZoneInfo(zone)).after(us(datetime.fromisoformat(after)))
    return [(EPOCH + timedelta(microseconds=at)).astimezone(ZoneInfo(zone)).isoformat() for at in islice(due, count)]


def test_cron_time_skipped_by_dst_runs_right_after_the_clock_change() -> None:
    assert next_due_times("30 2 * * *", "2026-03-07T12:00Z", 2, "America/New_York") == [
        "2026-03-08T03:00:00-04:00",
        "2026-03-09T02:30:00-04:00",
    ]
    assert next_due_times("0 0 * * *", "2026-09-05T12:00Z", 1, "America/Santiago") == ["2026-09-06T01:00:00-03:00"]
    assert next_due_times("30 23 * * SAT", "2027-03-27T12:00Z", 2, "America/Nuuk") == [
        "2027-03-28T00:00:00-01:00",
        "2027-04-03T23:30:00-01:00",
    ]


def test_cron_handles_leap_days_and_the_last_day_of_the_month() -> None:
    assert next_due_times("0 0 29 2 *", "2096-03-01T00:00Z") == ["2104-02-29T00:00:00+00:00"]
    assert next_due_times("0 0 29 2 */7", "2088-03-01T00:00Z") == ["2128-02-29T00:00:00+00:00"], (
        "the next that is a Sunday"
    )
    assert [at[:10] for at in next_due_times("0 0 L * *", "2015-09-30T12:00Z", 5)] == [
        "2015-10-31",
        "2015-11-30",
        "2015-12-31",
        "2016-01-31",
        "2016-02-29",
    ]


def test_all_day_of_week_notations_are_equivalent() -> None:
    week = next_due_times("0 0 * * *", "2026-08-20T12:00Z", 7)
    for text in ("MON-SUN", "SUN-SAT", "0-6", "1-7", "*", "MON-FRI,6,7"):
        assert next_due_times(f"0 0 * * {text}", "2026-08-20T12:00Z", 7) == week, text
    assert next_due_times("0 0 * * 0", "2026-08-20T12:00Z", 3) == next_due_times("0 0 * * 7", "2026-08-20T12:00Z", 3)
    assert next_due_times("0 0 * * sat-sun", "2026-08-20T12:00Z", 2) == [
        "2026-08-22T00:00:00+00:00",
        "2026-08-23T00:00:00+00:00",
    ]


@pytest.mark.promise("schedule-never-due")
@pytest.mark.parametrize(
    "text",
    ["0 0 30 2 *", "0 0 31 4,6,9,11 *", "0 0 * * FRI-MON", "60 * * * *", "0 24 * * *", "0 0 0 * *", "0 0 1 13 *",
     "0 0 * * 8", "*/0 * * * *", "5-1 * * * *", "* * * *", "0 0 0 1 1 *", "", "@never", "0 0 L * L", "0 0 ٣ * *",
     "1,,2 * * * *", "-1 * * * *", "*-5 * * * *", "? 0 * * *", "MON 0 * * *", "0 0 * * MON#0", "0 0 * * MON#6",
     "0 0 * * 8L", "0 0 * * 1-5#2", "0 0 1#1 * *", "0 0 */31 * MON#2"],
)  # fmt: skip
def test_invalid_or_never_due_cron_expression_is_refused(text: str) -> None:
    with pytest.raises(InvalidInput):
        Cron(text)


def test_intervals_are_aligned_to_the_unix_epoch() -> None:
    quarter = Every(15 * MINUTE)
    for after in (us(datetime(2026, 8, 21, 2, 0, tzinfo=UTC)), us(datetime(2026, 8, 21, 2, 14, 59, tzinfo=UTC))):
        assert list(islice(quarter.after(after), 2)) == [
            us(datetime(2026, 8, 21, 2, minute, tzinfo=UTC)) for minute in (15, 30)
        ]
    assert [str(Every(n * SECOND)) for n in (10, 90, 3600, 172800)] == [
        "every 10s",
        "every 90s",
        "every 1h",
        "every 2d",
    ]
    for invalid_us in (0, 9 * SECOND, 10 * SECOND + 1):
        with pytest.raises(InvalidInput):
            Every(invalid_us)


@pytest.mark.parametrize(
    ("text", "days"),
    [
        ("@midnight", "2026-01-02 2026-01-03 2026-01-04"),
        ("@annually", "2027-01-01 2028-01-01 2029-01-01"),
        ("0 0 ? * MON", "2026-01-05 2026-01-12 2026-01-19"),
        ("0 0 15 * ?", "2026-01-15 2026-02-15 2026-03-15"),
        ("0 0 ? * mon#1", "2026-01-05 2026-02-02 2026-03-02"),
        ("0 0 * * 7#5", "2026-03-29 2026-05-31 2026-08-30"),
        ("0 0 * * 5L", "2026-01-30 2026-02-27 2026-03-27"),
        ("0 0 20 * WED#1,SATL", "2026-01-07 2026-01-20 2026-01-31"),
    ],
)
def test_cron_aliases_and_extended_day_syntax_give_the_expected_dates(text: str, days: str) -> None:
    for form in (text, str(Cron(text))):
        assert next_due_times(form, "2026-01-01T12:00Z", 3) == [f"{day}T00:00:00+00:00" for day in days.split()]


def test_a_step_larger_than_its_field_logs_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    build("report", cron="*/60 */24 L */12 5L,*/7")
    assert not caplog.records
    build("report", cron="*/90 */48 * * *")
    minute, hour = caplog.messages
    assert ("*/90" in minute, "*/48" in hour) == (True, True)
