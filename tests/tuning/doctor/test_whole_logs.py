"""Whole logs of each queue, as it would write them: with a loop among ordinary work, and without one."""

import json
import random
import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from redrive.tuning.doctor.diagnosis import examine
from redrive.tuning.doctor.queues import LogReader
from redrive.tuning.doctor.rules import Rule

AT = 1_766_491_200.0
Line = dict[str, Any]
Write = Callable[[str, str, int, float, str], Iterator[Line]]
"""The lines of a job: its ID, its name, its argument, when, and how its attempts ended."""


def bullmq(job: str, name: str, argument: int, at: float, outcomes: str) -> Iterator[Line]:
    failed = outcomes[-1] == "f"
    yield {
        "id": job, "name": name, "data": {"id": argument}, "opts": {"attempts": 5}, "timestamp": round(at * 1000),
        "attemptsMade": len(outcomes), "stacktrace": ["Error"] * outcomes.count("f"),
        "returnvalue": None, "progress": 0,
        "failedReason": "refused" if "f" in outcomes else None, "processedOn": round((at + 30 * len(outcomes)) * 1000),
        **({"finishedOn": round((at + 30 * len(outcomes) + 1) * 1000)} if not failed or len(outcomes) == 5 else {}),
    }  # fmt: skip


def celery(job: str, name: str, argument: int, at: float, outcomes: str) -> Iterator[Line]:
    task = {"uuid": job, "name": name, "args": f"({argument},)", "kwargs": "{}", "root_id": job, "parent_id": None}
    for retries, outcome in enumerate(outcomes):
        start = at + 1 + 30 * retries
        if retries:  # the worker sends it again, as its own child
            task |= {"parent_id": job}
        sender = "celery@w1" if retries else "gen1@web-1"
        yield {"type": "task-sent", "hostname": sender, "timestamp": start - 1, "retries": retries, **task}
        yield {"type": "task-received", "hostname": "celery@w1", "timestamp": start, "retries": retries, **task}
        yield {"type": "task-started", "hostname": "celery@w1", "timestamp": start + 0.1, "uuid": job}
        last = "task-succeeded" if outcome == "d" else "task-failed" if retries == 4 else "task-retried"
        yield {
            "type": last,
            "hostname": "celery@w1",
            "timestamp": start + 1,
            "uuid": job,
            "exception": "Retry(Retry(...), OSError(), 30)",
        }


def sidekiq(job: str, name: str, argument: int, at: float, outcomes: str) -> Iterator[Line]:
    if outcomes[-1] == "d":  # Sidekiq keeps what failed; what succeeded is in its log alone
        yield {"ts": "2025-12-23T12:00:00.000Z", "msg": "done", "lvl": "INFO", "ctx": {"class": name, "jid": job}}
        return
    yield {
        "class": name, "jid": job, "args": [argument], "retry": 4, "created_at": at, "enqueued_at": at,
        "failed_at": at + 1, "retry_count": len(outcomes) - 1, "retried_at": at + 30 * len(outcomes),
        "error_class": "OSError",
    }  # fmt: skip


def sqs(job: str, name: str, argument: int, at: float, outcomes: str) -> Iterator[Line]:
    for received, _ in enumerate(outcomes, 1):
        stamps = {"SentTimestamp": str(round(at * 1000)), "ApproximateReceiveCount": str(received), "SenderId": "AIDA"}
        yield {
            "messageId": job, "body": json.dumps({"id": argument}), "attributes": stamps, "time": at + 30 * received,
            "eventSourceARN": f"arn:aws:sqs:eu-west-1:1:{name}",
        }  # fmt: skip


WRITERS = {write.__name__: write for write in (bullmq, celery, sidekiq, sqs)}


def ordinary_log(write: Write, seed: int) -> Iterator[Line]:
    """Work of three kinds, with retries, an outage of one kind, a schedule, and repeats that somebody asked for."""
    rng = random.Random(seed)
    for number in range(400):
        name = rng.choice(["mail", "hook", "index"])
        at = AT + rng.uniform(0, 7200)
        is_outage = name == "hook" and AT + 2000 < at < AT + 2200
        outcomes = "fffd" if is_outage else rng.choices(["d", "fd", "fffff"], [90, 8, 2])[0]
        argument = rng.randrange(200) if name == "index" else number
        yield from write(f"{rng.getrandbits(96):024x}", name, argument, at, outcomes)
    for number in range(60):
        yield from write(f"{rng.getrandbits(96):024x}", "clean", 0, AT + 120 * number, "d")


def looping_log(write: Write) -> Iterator[Line]:
    """Whatever fails is enqueued anew under another ID."""
    rng = random.Random(7)
    for number in range(10):
        yield from write(f"{rng.getrandbits(96):024x}", "hook", 4242, AT + 600 * number, "fffff")


def to_jsonl(lines: Iterator[Line]) -> bytes:
    return "".join(json.dumps(line) + "\n" for line in lines).encode()


@pytest.mark.promise("doctor-no-false-alarm", "doctor-knows-queues")
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("queue", sorted(WRITERS))
@pytest.mark.full_except("bullmq-1")
def test_normal_queue_logs_produce_no_findings(queue: str, seed: int) -> None:
    suspects = examine(LogReader().entries(to_jsonl(ordinary_log(WRITERS[queue], seed)))).suspects
    assert [suspect.findings for suspect in suspects] == []


@pytest.mark.promise("doctor-finds-loops", "doctor-knows-queues")
@pytest.mark.parametrize("queue", sorted(WRITERS))
@pytest.mark.full_except("sidekiq")
def test_job_reenqueued_on_every_failure_is_detected(queue: str) -> None:
    write = WRITERS[queue]
    data = to_jsonl(ordinary_log(write, 1)) + to_jsonl(looping_log(write))
    (suspect,) = examine(LogReader().entries(data)).suspects
    assert [finding.rule for finding in suspect.findings] == [Rule.ATTEMPTS_RISE, Rule.SEVERAL_IDS]
    assert suspect.attempts == 50


@pytest.mark.promise("doctor-finds-loops", "doctor-knows-queues")
def test_task_redelivered_by_a_short_visibility_timeout_is_reported() -> None:
    task = {"uuid": "a", "name": "shop.export", "args": "(1,)", "retries": 0, "type": "task-received"}
    lines = [task | {"timestamp": AT + 3600 * hour} for hour in range(8)]
    (suspect,) = examine(LogReader().entries(to_jsonl(iter(lines)))).suspects
    assert re.findall(r"\d+", suspect.findings[0].evidence) == ["8", "1"]


@pytest.mark.promise("doctor-finds-loops", "doctor-knows-queues")
def test_task_that_reenqueues_itself_on_failure_is_reported() -> None:
    lines = []
    for number in range(4):
        task = {
            "uuid": f"t{number}",
            "name": "shop.pay",
            "args": "(1,)",
            "parent_id": f"t{number - 1}" if number else None,
        }
        lines.append({"type": "task-received", "retries": 0, "timestamp": AT + 60 * number, **task})
        lines.append(
            {"type": "task-failed", "uuid": f"t{number}", "exception": "OSError()", "timestamp": AT + 60 * number + 9}
        )
    (suspect,) = examine(LogReader().entries(to_jsonl(iter(lines)))).suspects
    assert [finding.rule for finding in suspect.findings] == [Rule.REPLAY_OF_REPLAY]


@pytest.mark.promise("doctor-no-false-alarm", "doctor-knows-queues")
def test_automatic_bullmq_retries_are_not_replays() -> None:
    events = [
        ("added", ""),
        *[("active", "waiting"), ("waiting", "failed")] * 3,
        ("active", "waiting"),
        ("completed", ""),
    ]
    lines = [
        {"id": f"{round(AT + n) * 1000}-0", "event": event, "jobId": "7", "prev": before}
        for n, (event, before) in enumerate(events)
    ]
    assert examine(LogReader().entries(to_jsonl(iter(lines)))).suspects == ()


@pytest.mark.promise("doctor-finds-loops", "doctor-knows-queues")
def test_repeated_manual_bullmq_retries_are_reported() -> None:
    events = ["added", *["active", "failed", "waiting"] * 4]
    lines = [
        {
            "id": f"{round(AT + 60 * n) * 1000}-0",
            "event": event,
            "jobId": "7",
            "prev": "failed" if event == "waiting" else "",
        }
        for n, event in enumerate(events)
    ]
    (suspect,) = examine(LogReader().entries(to_jsonl(iter(lines)))).suspects
    assert suspect.findings[0].rule is Rule.REPLAY_OF_REPLAY
