"""Real exports from Celery and Django, unlimited retries, and large documents.

The samples are excerpts of one run of Celery 5.7 with django-celery-results 2.6, with shortened traceback paths:

- ``shop.charge`` retries with ``max_retries=None``.
- ``shop.sync`` enqueues itself with a countdown and raises.
- ``shop.report`` is sent every second, fails five times and recovers.
- ``shop.invoice`` fails once for each of six users.
- ``shop.mail`` succeeds for three users, once after two retries.
"""

import json
import tracemalloc
from collections import Counter
from pathlib import Path

import pytest
from tests.tuning.doctor.histories import START, job, rules

from redrive.errors import InvalidInput
from redrive.tuning.doctor import large_json
from redrive.tuning.doctor.diagnosis import examine
from redrive.tuning.doctor.entry import LogStep
from redrive.tuning.doctor.queues import LogReader

SAMPLES = Path(__file__).parent / "samples"
LOOPS = {"shop.charge": ["no_limit"], "shop.sync": ["replay_of_replay"]}


@pytest.mark.promise("doctor-knows-queues", "doctor-finds-loops", "doctor-no-false-alarm")
@pytest.mark.parametrize(
    ("sample", "expected"),
    [("worker.log", LOOPS), ("events.txt", LOOPS), ("dumpdata.json", {"shop.sync": ["several_ids"]})],
)
def test_doctor_reports_only_the_looping_tasks_in_logs_of_a_real_celery_run(
    sample: str, expected: dict[str, list[str]]
) -> None:
    entries = LogReader().entries((SAMPLES / sample).read_bytes())
    suspects = examine(entries).suspects
    assert {
        suspect.delivery.destination: [finding.rule for finding in suspect.findings] for suspect in suspects
    } == expected
    step_counts = Counter((entry.destination, entry.step, entry.error) for entry in entries)
    assert step_counts["shop.report", LogStep.FAILED, "OSError"] == 5
    assert step_counts["shop.sync", LogStep.FAILED, "TimeoutError"] == 8
    assert step_counts["shop.mail", LogStep.DELIVERED, ""] == 3


@pytest.mark.parametrize("sample", ["worker.log", "events.txt"])
@pytest.mark.parametrize("prefix", ["worker-1  | ", "Dec 25 06:42:52 host celery[812]: ", "\x1b[1;31m"])
def test_prefixes_of_log_collectors_are_ignored(sample: str, prefix: str) -> None:
    text = (SAMPLES / sample).read_text()
    collected = "".join(f"{prefix}{line}\r\n" for line in text.splitlines())
    assert LogReader().entries(collected.encode("utf-8-sig")) == LogReader().entries(text.encode())


@pytest.mark.parametrize("prefetched", [1, 2, 4])
def test_a_failing_backlog_in_a_worker_log_is_not_a_loop(prefetched: int) -> None:
    lines = []
    for n in range(30):
        start = f"[2026-12-01 08:00:{n:02},000: INFO/MainProcess] Task shop.mail"
        lines += [f"{start}[t{n}] raised unexpected: OSError()", f"{start}[t{n + prefetched}] received"]
    assert rules(examine(LogReader().entries("\n".join(lines).encode()))) == []


@pytest.mark.promise("doctor-finds-loops")
@pytest.mark.parametrize(("receives", "expected"), [(26, []), (201, [["no_limit"]])])
def test_sqs_message_with_an_excessive_receive_count_is_reported(receives: int, expected: list[list[str]]) -> None:
    attributes = {"SentTimestamp": f"{START}000", "ApproximateReceiveCount": str(receives)}
    response = json.dumps({"Messages": [{"MessageId": "m", "Body": "42", "Attributes": attributes}]})
    assert rules(examine(LogReader().entries(response.encode()))) == expected


def test_job_with_many_attempts_is_not_reported_as_a_retry_loop_while_within_its_max_attempts() -> None:
    assert rules(examine(job("a", 0, "f" * 60, max_attempts=100))) == []


@pytest.mark.promise("doctor-no-false-alarm")
@pytest.mark.parametrize("outcomes", ["fffffd", "dfffffdd", "fffffdf"])
def test_a_periodic_task_that_recovers_is_not_a_loop(outcomes: str) -> None:
    entries = [entry for n, end in enumerate(outcomes) for entry in job(f"r{n}", 60 * n, end, payload="daily")]
    assert rules(examine(entries)) == []


def test_a_task_that_enqueues_itself_is_reported_even_if_it_recovers() -> None:
    runs = (job(f"r{n}", n, end, payload="42", replay_of=f"r{n - 1}") for n, end in enumerate("fffffd"))
    assert rules(examine([entry for run in runs for entry in run])) == [["replay_of_replay"]]


@pytest.mark.slow
@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize("shape", ["array", "wrapped", "nested", "keyed", "strings"])
def test_large_json_log_is_parsed_incrementally_in_bounded_memory(shape: str, monkeypatch: pytest.MonkeyPatch) -> None:
    jobs = [{"id": f"j{n}", "time": START, "unused": [{}] * 500} for n in range(100)]
    shapes = {
        "array": jobs,
        "wrapped": {"count": 100, "jobs": jobs, "next": None},
        "nested": {"data": {"items": jobs}},
        "keyed": {record["id"]: record for record in jobs},
        "strings": [json.dumps(record) for record in jobs],
    }
    data = json.dumps(shapes[shape]).encode()
    expected, reader = LogReader().entries(data), LogReader()
    monkeypatch.setattr(large_json, "WINDOWS", (32, 4096))
    tracemalloc.start()
    try:
        entries = reader.entries(data)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert (len(entries), entries, reader.notes) == (100, expected, [])
    assert peak < 5 * len(data)


@pytest.mark.parametrize(
    ("text", "problem"),
    [(json.dumps({"id": 1, "data": "x" * 200}), "larger than"), ('{"jobs": [' + '{"id": 1},' * 20, "cut off")],
    ids=["oversized entry", "truncated"],
)
def test_malformed_large_json_log_is_rejected_with_its_line_number(
    text: str, problem: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(large_json, "WINDOWS", (100,))
    with pytest.raises(InvalidInput, match=f"line 2: .*{problem}"):
        LogReader().entries(f"\n{text}".encode())


def test_celery_states_are_read_in_any_case() -> None:
    data = (SAMPLES / "dumpdata.json").read_bytes()
    assert LogReader().entries(data.replace(b"FAILURE", b"Failure")) == LogReader().entries(data)
