"""Dates, durations, rates and sizes, as people and other programs write them."""

from datetime import UTC, date, datetime

import pytest

from redrive.domain.limits import Rate
from redrive.domain.quantities import parse_size
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND, duration_text
from redrive.domain.values import duration_us, long_duration_us, utc_us
from redrive.errors import InvalidInput
from redrive.jobs.schedules.definition import build
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.times import format_ago, format_iso, format_span, format_utc, read_past
from redrive.sweeps.policies.options import parse_policies

MIDNIGHT = utc_us(datetime(2026, 12, 30, tzinfo=UTC))
NOW = MIDNIGHT + 38 * HOUR


def since(text):
    return read_past(text, NOW, "since")


def size(text):
    return parse_size(text, "size")


@pytest.mark.parametrize(
    ("parse", "expected", "spellings"),
    [
        (duration_us, 90 * MINUTE, "90min|1H30M|1h30m0s|30m1h|1.5 Hours|1 hour and 30 minutes|PT1H30M|PT1,5H|01:30:00"),
        (duration_us, 26 * HOUR, "1 day, 2:00:00|1 day 02:00:00|@ 1 day 2 hours|P1DT2H|26\u00a0hrs|+26H|93_600"),
        (duration_us, 500, "500\u00b5s|500usec|.5ms|500000ns"),
        (duration_us, 552 * DAY, "1.5y|18mo|1 year 6 mons|P1Y6M"),
        (
            Rate.parse,
            Rate(1000, per_us=DAY),
            "1000/day|1,000 per day|1k/d|1.000k/d|1000 requests a day|1000/24H|1000/P1D",
        ),
        (Rate.parse, Rate(10, per_us=MINUTE), "10/m|10r/m|10 req/min|10RPM|10.0 / Minute|10 every 60 seconds"),
        (Rate.parse, Rate(1, per_us=2 * SECOND), "0.5/s|0.500/s|.5rps"),
        (Rate.parse, Rate(1, per_us=100 * SECOND), "0.0100000001/s"),
        (size, 512 << 20, "512Mi|512 MiB|0.5Gi|512 mebibytes|536,870,912 bytes"),
        (size, 1_500_000, "1.5MB|1500 kB|1.5 megabytes|15e5"),
        (since, MIDNIGHT, "2026-12-30|20261230|2026/12/30|30.12.2026|12/30/2026|30-DEC-2026|December 30th, 2026"),
        (since, MIDNIGHT, "2026-W53-3|yesterday|38h|136800|38 hours ago|-38h|now-38h|1 day, 14:00:00|PT38H"),
        *(
            (since, MIDNIGHT + 14 * HOUR, spellings)
            for spellings in (
                "2026-12-30 14:00:00 UTC|2026-12-30t14:00z|20261230T140000Z|2026-12-30 15:00:00+01|20261230140000Z",
                "Wed, 30 Dec 2026 09:00:00 EST|Wed Dec 30 14:00:00 UTC 2026|Wed Dec 30 15:00:00 2026 +0100",
                "Wed 2026-12-30 15:00:00 CET|2026-12-30 22:00:00 +0800 CST|2026-12-30 9am America/New_York",
                "30/Dec/2026:14:00:00 +0000|Dec 30, 2026, 14:00:00 UTC|Dec 30, 2026 at 2:00 PM GMT",
                "Wed Dec 30 2026 15:00:00 GMT+0100 (Central European Standard Time)|yesterday 14:00 UTC",
                "1798639200|@1798639200|1798639200000|1798639200.0",
            )
        ),
    ],
)
def test_usual_spellings_agree(parse, expected, spellings):
    for text in spellings.split("|"):
        assert parse(text) == parse(f" {text}\r\n") == expected, text


@pytest.mark.parametrize(
    ("parse", "cause", "spellings"),
    [
        (duration_us, "minutes or months", "1M|1y6m|6m 2d"),
        (duration_us, "comma", "1,5h|1,500s"),
        (duration_us, "minutes and seconds", "1:30"),
        (duration_us, "date", "20270105|2027_01_05"),
        (lambda text: long_duration_us(text, "overlap"), "unit", "24|1_000|1e3"),
        (Rate.parse, "minutes or months", "5/M"),
        (Rate.parse, "comma", "1,5/s"),
        (Rate.parse, "thousands", "1.000/h|12.500 per day"),
        (Rate.parse, "period", "5"),
        (size, "1024", "1M|512m|2G"),
        (size, "comma", "1,500MB"),
        (since, "day or the month", "01/02/2027|1.2.2027 10:00Z"),
        (since, "several time zones", "2026-12-30 14:00 CST"),
        (since, "no time zone", "2026-12-30 14:00|202612301400|2026123014"),
        (since, "date or seconds", "2026|202612|261230|30122026"),
        (since, "year", "30 Dec 14:00|12/30/26|14:00:00"),
        (since, "weekday", "Mon, 30 Dec 2026"),
        (since, "clock change", "2026-10-25 02:30 Europe/Berlin|2026-03-29 02:30 Europe/Berlin"),
        (since, "not a time", "20270230|20271301|2026-12-30 25:00Z|2026-12-30 14:00 Mars/Base"),
        (RetentionRules.parse, "comma", "delivered=1,5d"),
        (lambda text: build("report", every=text), "varies", "1mo|P1Y"),
        (lambda text: build("report", cron=text, timezone="Asia/Tokyo"), "different", "0 6 * * * Europe/Berlin"),
    ],
)
def test_ambiguous_values_are_refused_with_their_cause(parse, cause, spellings):
    for text in spellings.split("|"):
        with pytest.raises(InvalidInput, match=cause):
            parse(text)


def test_printed_values_can_be_pasted_back():
    for us in (SECOND, 90 * SECOND, 90 * MINUTE, 52 * HOUR):
        assert duration_us(format_span(us)) == duration_us(duration_text(us)) == us
        for at in (NOW - us, NOW + us):
            assert since(format_iso(at)) == since(format_utc(at)) == since(format_ago(at, NOW)) == at


def test_retention_in_months_is_never_shorter_than_the_calendar():
    starts = [date(2023 + month // 12, month % 12 + 1, 1) for month in range(170)]
    for months in range(1, 121):
        longest = max(end - start for start, end in zip(starts, starts[months:], strict=False))
        assert RetentionRules.parse(f"delivered={months} months").delivered >= longest.days * DAY


def test_respelling_a_sweep_policy_keeps_its_version():
    policy = {"table": "note", "tenant": False, "age": "at", "holds": False}
    spellings = ("30y", "30 years", "P360M", "10980d")
    assert len({parse_policies({"notes": {**policy, "keep": keep}})["notes"].version for keep in spellings}) == 1


@pytest.mark.parametrize("cron", ["0 0 * * * Asia/Tokyo", "CRON_TZ=Asia/Tokyo 0 0 * * *", "@daily Asia/Tokyo"])
def test_cron_expression_can_name_its_time_zone(cron):
    assert next(build("report", cron=cron).timing.after(MIDNIGHT)) == MIDNIGHT + 15 * HOUR
