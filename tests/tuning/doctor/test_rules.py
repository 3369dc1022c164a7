"""The doctor's rules: each planted loop is found, and ordinary traffic is not suspected."""

import random
import re
from dataclasses import replace
from typing import Any
from uuid import UUID

import pytest
from tests.support.wording import mentions
from tests.tuning.doctor.histories import HOOK, START, job, rules

from redrive.errors import InvalidInput
from redrive.tuning.doctor.diagnosis import examine
from redrive.tuning.doctor.entry import LogEntry
from redrive.tuning.doctor.rules import Rule
from redrive.tuning.doctor.timeline import timeline


def traffic(seed: int = 1, count: int = 300, **common: Any) -> list[LogEntry]:
    """Ordinary deliveries: most succeed at once, some after retries, and a few are given up."""
    rng = random.Random(seed)
    entries: list[LogEntry] = []
    for number in range(count):
        outcomes = rng.choices(["d", "fd", "ffd", "fffffd"[-5:], "fffff"], [80, 10, 6, 2, 2])[0]
        fields = {"event": f"order-{number}", "destination": HOOK, "max_attempts": 5, "producer": f"web-{number % 3}"}
        name = str(UUID(int=rng.getrandbits(128)))
        entries += job(name, rng.uniform(0, 7200), outcomes, **{**fields, **common})
    return entries


def triggered_rules(entries: list[LogEntry]) -> list[Rule]:
    """What is found in a log that has ordinary traffic beside it, of one suspect."""
    mixed = entries + traffic()
    random.Random(2).shuffle(mixed)
    (suspect_rules,) = rules(examine(mixed))
    return suspect_rules


ORDER = {"event": "order-X", "destination": HOOK, "max_attempts": 5}


@pytest.mark.promise("doctor-finds-loops")
@pytest.mark.parametrize(
    ("name", "differing_part"),
    [
        ("order-X-{at}", "a time"),
        ("order-X-{at}000", "a time"),
        ("order-X:{random}", "a random part"),
        ("order-X:{at}:{random}", "a time and a random part"),
        ("{at}", "a time"),
    ],
)
def test_event_retried_under_several_job_ids_is_reported(name: str, differing_part: str) -> None:
    rng = random.Random(3)
    entries: list[LogEntry] = []
    for number in range(8):
        at = number * 600
        job_id = name.format(at=START + at, random=UUID(int=rng.getrandbits(128)))
        entries += job(job_id, at, "fffff", producer="cron", **ORDER)
    assert triggered_rules(entries) == [Rule.ATTEMPTS_RISE, Rule.SEVERAL_IDS]
    (suspect,) = examine(entries + traffic()).suspects
    assert re.findall(r"\d+", suspect.findings[0].evidence) == ["40", "5"]
    assert mentions(suspect.findings[1].evidence, "8 IDs", f"{differing_part}:")


@pytest.mark.promise("doctor-finds-loops")
@pytest.mark.parametrize(
    "common", [{"payload": "same"}, {"destination": HOOK}, {}], ids=["payload", "destination", "ID"]
)
def test_job_retried_under_several_ids_is_detected_without_an_event_field(common: dict[str, Any]) -> None:
    entries: list[LogEntry] = []
    for number in range(8):
        entries += job(f"order-42-{START + number * 600}", number * 600, "fff", **common)
    (suspect,) = examine(entries).suspects
    assert [finding.rule for finding in suspect.findings] == [Rule.ATTEMPTS_RISE, Rule.SEVERAL_IDS]


@pytest.mark.promise("doctor-finds-loops")
def test_attempt_count_reset_after_a_deploy_is_reported() -> None:
    old, new = ({"release": release, **ORDER} for release in ("1.4", "1.5"))
    entries = job("a", 0, "ffff", **old) + job("a", 600, "ffff", **new)[1:] + job("a", 1200, "ffd", **new)[1:]
    assert triggered_rules(entries) == [Rule.ATTEMPTS_RISE, Rule.COUNT_FELL]
    (suspect,) = examine(entries).suspects
    evidence = suspect.findings[1].evidence
    assert re.findall(r"\d[\d.:-]*", evidence) == ["2", "4", "1", "2025-12-23", "12:10:01", "1.4", "1.5"]


@pytest.mark.promise("doctor-finds-loops")
def test_attempt_count_that_never_rises_is_reported() -> None:
    entries = [entry for hour in range(12) for entry in job("a", hour * 3600, "f", **ORDER)[hour > 0 :]]
    assert triggered_rules(entries) == [Rule.ATTEMPTS_RISE]


@pytest.mark.promise("doctor-finds-loops")
def test_event_enqueued_by_two_producers_is_reported() -> None:
    entries = job("a", 0, "d", producer="shop", **ORDER) + job("b", 30, "d", producer="nightly-sync", **ORDER)
    assert triggered_rules(entries) == [Rule.TWO_PRODUCERS]
    (suspect,) = examine(entries).suspects
    assert suspect.findings[0].evidence == "2 producers enqueued it: shop, nightly-sync"


@pytest.mark.promise("doctor-finds-loops")
def test_job_enqueued_by_two_schedulers_is_reported() -> None:
    entries: list[LogEntry] = []
    for minute in range(10):
        for host in range(2):
            entries += job(
                f"run-{minute}-{host}", minute * 60 + host, "d", destination="clean", producer=f"beat@{host}"
            )
    assert triggered_rules(entries) == [Rule.TWO_PRODUCERS]


@pytest.mark.promise("doctor-finds-loops")
def test_retries_that_never_succeed_or_succeed_on_the_last_attempt_are_reported() -> None:
    dead_endpoint = {"destination": "gone", "max_attempts": 4}
    slow_endpoint = {"destination": "slow", "max_attempts": 4}
    never_succeeding = [
        entry for number in range(6) for entry in job(f"g{number}", number, "ffff", event=f"g{number}", **dead_endpoint)
    ]
    barely_succeeding = [
        entry for number in range(6) for entry in job(f"s{number}", number, "fffd", event=f"s{number}", **slow_endpoint)
    ]
    assert triggered_rules(never_succeeding) == [Rule.NEVER_SUCCEEDS]
    assert triggered_rules(barely_succeeding) == [Rule.ONLY_JUST]


@pytest.mark.promise("doctor-finds-loops")
def test_replay_of_a_replay_is_reported() -> None:
    entries = job("a", 0, "fff", **ORDER)
    entries += job("b", 3600, "fff", replay_of="a", **ORDER) + job("c", 7200, "fff", replay_of="b", **ORDER)
    assert triggered_rules(entries) == [Rule.REPLAY_OF_REPLAY]


@pytest.mark.promise("doctor-finds-loops")
def test_expiry_before_the_next_retry_is_reported() -> None:
    times = {"retry_at": (START + 3600) * 1_000_000, "expires_at": (START + 1800) * 1_000_000}
    assert triggered_rules(job("a", 0, "f", **ORDER, **times)) == [Rule.AGE_TOO_SHORT]


@pytest.mark.promise("doctor-no-false-alarm")
@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize(
    "common",
    [
        {},
        {"event": ""},
        {"event": "", "destination": ""},
        {"max_attempts": None},
        {"producer": ""},
        {"event": "order.paid"},
    ],
    ids=["all", "no event", "ID alone", "no budget", "no producer", "kinds of events"],
)
def test_normal_traffic_is_not_reported_as_a_retry_loop(seed: int, common: dict[str, Any]) -> None:
    assert rules(examine(traffic(seed, **common))) == []


@pytest.mark.promise("doctor-no-false-alarm")
def test_deploys_batches_schedules_and_single_replays_are_not_reported_as_loops() -> None:
    entries = traffic()
    for number in range(40):
        order = {"event": f"deploy-{number}", "destination": HOOK, "max_attempts": 5}
        # Interrupted by a deploy: the same attempt starts again, on the next release, and the count goes on.
        entries += job(f"a{number}", number, "ff", release="1", **order)
        entries += job(f"a{number}", number + 300, "fd", first=2, release="2", **order)[1:]
        entries += job(f"b{number}", 60, "fd"[number % 4 > 0 :], event="newsletter", destination=f"{HOOK}/{number}")
        entries += job("one-message", 60, "fd"[number % 4 > 0 :], destination=f"{HOOK}/x{number}")
        entries += job(f"clean:{START + number * 60}", number * 60, "d", destination="clean", producer="beat")
    entries += job("r1", 0, "fffff", **ORDER) + job("r2", 3600, "d", replay_of="r1", **ORDER)
    assert rules(examine(entries)) == []


LOOP_LOOKALIKES: dict[str, list[LogEntry]] = {
    "some runs of one job fail": [
        entry for n in range(40) for entry in job(f"i{n}", n * 60, "f" if n % 9 == 0 else "d", payload="product-7")
    ],
    "a batch during an outage, without its destinations": [
        entry for n in range(20) for entry in job(f"n{n}", n * 5, "fffff", event="newsletter")
    ],
    "a task that starts itself again when it is done": [
        entry for n in range(9) for entry in job(f"p{n}", n * 60, "d", destination="poll", replay_of=f"p{n - 1}")
    ],
    "many jobs from two producers": [
        entry for n in range(200) for entry in job(f"m{n}", n * 3, "d", destination="mail", producer=f"web-{n % 2}")
    ],
    "a message that came twice": job("a", 0, "d", max_attempts=1) + job("a", 5, "d", max_attempts=1)[1:],
    "a replay with a whole budget": [
        *job("a", 0, "fffff", event="order-1", destination=HOOK, max_attempts=5),
        *job("b", 900, "ffffd", event="order-1", destination=HOOK, max_attempts=5, replay_of="a"),
    ],
    "different mails that fail": [
        entry for n in range(9) for entry in job(f"send-mail-{UUID(int=n * 7**40)}", n * 60, "f", max_attempts=1)
    ],
}


@pytest.mark.promise("doctor-no-false-alarm")
@pytest.mark.parametrize("log", LOOP_LOOKALIKES)
def test_harmless_patterns_that_resemble_a_loop_are_not_reported(log: str) -> None:
    assert rules(examine(LOOP_LOOKALIKES[log])) == []
    assert rules(examine(LOOP_LOOKALIKES[log] + traffic())) == []


@pytest.mark.promise("doctor-no-false-alarm")
def test_duplicate_log_lines_and_clock_skew_are_not_reported_as_loops() -> None:
    entries = job("a", 0, "ffffd", delay=3, **ORDER)
    late = [replace(entry, at=entry.at + 20_000_000) for entry in entries[3:5]]
    assert rules(examine(entries[:3] + late + entries[5:] * 3)) == []


@pytest.mark.promise("doctor-shows-the-path")
def test_timeline_shows_why_a_jobs_attempt_count_restarted_each_time() -> None:
    entries = job("x-1", 0, "fff", error="Timeout", producer="cron", **ORDER)
    entries += job("x-1", 600, "ff", release="2", **ORDER)[1:]
    for number in range(2, 8):
        entries += job(f"x-{number}", number * 600, "fffff", producer="cron", **ORDER)
    (suspect,) = examine(entries).suspects
    lines = [text for _, text in timeline(suspect.delivery)]
    assert lines[:5] == [
        "budget 1: x-1, enqueued by cron",
        "  attempt 1 failed: Timeout",
        "  attempt 2 failed: Timeout",
        "  attempt 3 failed: Timeout",
        "budget 2: same ID, attempt count reset",
    ]
    assert any(mentions(line, "budget 3", "new ID", "failed", "x-2", "cron") for line in lines)
    assert "... 4 more budgets with 20 attempts" in lines
    assert "  ... 1 more attempts" not in lines


def test_empty_and_oversized_logs_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.tuning.doctor.diagnosis.MAX_ENTRIES", 3)
    for entries in ([], job("a", 0, "ff")):
        with pytest.raises(InvalidInput, match=r"1 to 3$"):
            examine(entries)
