"""Unique while pending, replacing, rescheduling and debouncing. Every test ends with a consistent ledger."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from tests.contract.reads_support import BUSY, LEDGERS, OK, POLICY, REFUSED, START, Desk, opened, place

from redrive import UNIQUE, Conflict, InvalidInput, JobSpec, Redrive
from redrive.domain.gates import Gate, GateKind
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.errors import TooMuchWaiting
from redrive.ledger.tables.retention import RetentionRules

REPLACING: list[dict[str, Any]] = [{"if_pending": "replace"}, {"if_pending": "reschedule"}, {"debounce": 5}]
OPTIONS = [{"if_pending": "keep"}, *REPLACING]


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


@pytest.fixture
def app(desk: Desk) -> Iterator[Redrive]:
    with Redrive(desk.url, environment="test", clock=desk.clock) as made:
        made.handler("job", policy=POLICY)(lambda context, payload: None)
        yield made
        assert made.operations.verify().problems == ()


def waiting(desk: Desk) -> list[tuple[Any, ...]]:
    """Return the due time, deadline and remaining attempts of each waiting job."""
    return desk.ask(
        "SELECT available_at, deadline_at, max_attempts - attempt FROM @delivery_state"
        " WHERE disposition = 0 ORDER BY seq"
    )


def purge(app: Redrive, desk: Desk) -> None:
    desk.pass_time(2 * DAY)
    app.operations.purge(RetentionRules.parse({"delivered": "1d", "cancelled": "1d"}), actor="ann")


def test_a_duplicate_reports_the_state_of_the_existing_job(app: Redrive, desk: Desk) -> None:
    twice = app.enqueue_many([JobSpec("job", key=1)] * 2)
    assert [(job.created, job.state) for job in twice] == [(True, "waiting"), (False, "waiting")]
    (lease,) = desk.reserve()
    assert app.enqueue("job", key=1).state == "leased"
    desk.end(lease, OK)
    assert app.enqueue("job", key=1).state == "delivered"
    app.enqueue("job", key=2)
    desk.attempt(REFUSED)
    purge(app, desk)
    assert [app.enqueue("job", key=key).state for key in (1, 2)] == ["deleted", "dead"]


@pytest.mark.promise("pending-key-reruns")
@pytest.mark.parametrize("options", OPTIONS)
def test_an_enqueue_during_a_run_causes_another_run(app: Redrive, desk: Desk, options: dict[str, Any]) -> None:
    first = app.enqueue("job", key=1, **options)
    again = asyncio.run(app.enqueue_async("job", key=1, **options))
    assert (again.delivery_id, again.created, again.state) == (first.delivery_id, False, "waiting")
    desk.pass_time(5 * SECOND)
    (lease,) = desk.reserve(9)
    assert [app.enqueue("job", key=1, **options).created for _ in range(2)] == [True, False]
    desk.end(lease, OK)
    desk.attempt(OK)
    assert app.enqueue("job", key=1, **options).created


@pytest.mark.promise("pending-key-budget")
@pytest.mark.parametrize("options", REPLACING)
def test_new_payloads_do_not_reset_the_budget_or_backoff(app: Redrive, desk: Desk, options: dict[str, Any]) -> None:
    job = app.enqueue("job", 0, key=1, **options)
    for _ in range(POLICY.max_attempts - 1):
        desk.attempt(BUSY)
        before = waiting(desk)
        for payload in (1, 2):
            previous, job = job, app.enqueue("job", payload, key=1, **options)
            assert (job.created, job.replaced) == (True, previous.delivery_id)
            assert not app.enqueue("job", payload, key=1, **options).created
            assert waiting(desk) == before
    assert desk.attempt(BUSY).payload == b"2"
    assert app.operations.show(job.delivery_id).disposition == "dead"
    assert job.delivery_id in app.operations.timeline(previous.delivery_id)[-1].text


def test_a_retry_absorbs_enqueues_while_a_newer_job_runs(app: Redrive, desk: Desk) -> None:
    first = app.enqueue("job", key=1, if_pending="keep")
    (lease,) = desk.reserve()
    app.enqueue("job", key=1, if_pending="keep")
    assert desk.reserve()
    desk.end(lease, BUSY)
    before = waiting(desk)
    assert app.enqueue("job", key=1, if_pending="keep").delivery_id == first.delivery_id
    assert waiting(desk) == before


@pytest.mark.parametrize(
    ("max_wait", "limit"), [(None, 20 * MINUTE), ("5m", 5 * MINUTE), ("9d", HOUR // 2 + 2 * MINUTE)]
)
def test_constant_enqueues_do_not_starve_a_job(app: Redrive, desk: Desk, max_wait: str | None, limit: int) -> None:
    for call in range(40):
        app.enqueue("job", call // 3, key=1, debounce="2m", max_wait=max_wait)
        assert waiting(desk) == [(min(desk.now + 2 * MINUTE, START + limit), START + 2 * MINUTE + HOUR, 3)]
        if desk.now >= START + limit:
            break
        desk.pass_time(110 * SECOND)
    assert [lease.payload for lease in desk.reserve()] == [b"%d" % (call // 3)]


def test_the_timeline_has_one_entry_for_all_postponements(app: Redrive, desk: Desk) -> None:
    for _ in range(4):
        job = app.enqueue("job", key=1, debounce=5)
        desk.pass_time(SECOND)
    assert [one.facts["count"] for one in app.operations.timeline(job.delivery_id) if one.kind == "rescheduled"] == [3]


def test_rescheduling_keeps_the_remaining_age(app: Redrive, desk: Desk) -> None:
    job = app.enqueue("job", key=1, if_pending="reschedule")
    desk.pass_time(10 * MINUTE)
    assert app.enqueue("job", key=1, if_pending="reschedule", delay="7d").delivery_id == job.delivery_id
    deadline = desk.now + 7 * DAY + 50 * MINUTE
    assert (waiting(desk), desk.reserve()) == ([(desk.now + 7 * DAY, deadline, 3)], [])
    app.enqueue("job", key=1, if_pending="reschedule", delay="1m")
    assert waiting(desk) == [(desk.now + MINUTE, deadline, 3)]
    desk.attempt(BUSY)
    app.enqueue("job", key=1, if_pending="reschedule", delay="1d")
    with pytest.raises(Conflict):
        app.enqueue("job", key=1, if_pending="reschedule", delay="8d")
    assert waiting(desk) == [(desk.now + DAY, deadline, 2)]


def test_new_work_is_not_merged_into_an_expiring_job(app: Redrive, desk: Desk) -> None:
    app.enqueue("job", key=1, if_pending="keep")
    desk.pass_time(HOUR - SECOND)
    assert app.enqueue("job", key=1, if_pending="keep").created


def test_keep_rejects_a_new_payload_and_the_whole_batch(app: Redrive, desk: Desk) -> None:
    batch = [JobSpec("job", 1, key, if_pending="keep") for key in (1, 2, 1)] + [JobSpec("job", 1, 1)]
    assert [job.created for job in app.enqueue_many(batch)] == [True, True, False, True]
    for conflicting in (JobSpec("job", 2, 1, if_pending="keep"), JobSpec("job", 2, 1)):
        with pytest.raises(Conflict):
            app.enqueue_many([JobSpec("job", 2, 2, if_pending="replace"), conflicting])
    assert [lease.payload for lease in desk.reserve(9)] == [b"1"] * 3


def test_a_full_queue_accepts_a_replacement(app: Redrive) -> None:
    app.limits.set(Gate(GateKind.HANDLER, "job"), max_waiting=1)
    app.enqueue("job", 1, key=1, if_pending="replace")
    assert app.enqueue("job", 2, key=1, if_pending="replace").replaced
    with pytest.raises(TooMuchWaiting):
        app.enqueue("job", 1, key=2, if_pending="replace")


def test_a_replacement_stays_held(app: Redrive, desk: Desk) -> None:
    app.operations.pausing.hold(app.enqueue("job", 1, key=1, if_pending="replace").delivery_id, reason="review")
    job = app.enqueue("job", 2, key=1, if_pending="replace")
    assert desk.reserve() == []
    app.operations.pausing.release(job.delivery_id, reason="reviewed")
    assert desk.attempt(OK).payload == b"2"


def test_retention_deletes_a_key_with_its_newest_job(app: Redrive, desk: Desk) -> None:
    for payload in (1, 2):
        app.enqueue("job", payload, key=1, if_pending="replace", delay="3d")
    purge(app, desk)
    assert app.operations.verify().ok
    assert not app.enqueue("job", 2, key=1, if_pending="replace").created
    desk.attempt(OK)
    purge(app, desk)
    assert desk.ask("SELECT count(*) FROM @pending_key") == [(0,)]
    assert app.enqueue("job", 2, key=1, if_pending="replace").created


def test_concurrent_batches_leave_one_job_per_key(app: Redrive, desk: Desk) -> None:
    def produce(number: int) -> None:
        app.enqueue_many(JobSpec("job", number % 2, 1 + (number + key) % 3, debounce=1) for key in range(3))

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(produce, range(12)))
    assert len(waiting(desk)) == 3


def test_doctor_accepts_a_recurring_key(app: Redrive, desk: Desk) -> None:
    for _ in range(8):
        app.enqueue_many([JobSpec("job", {"user": 1}, 1, if_pending="keep")] * 2)
        desk.kill([BUSY, OK])
    assert app.diagnose().suspects == ()


@pytest.mark.parametrize(
    ("options", "param"),
    [
        ({"if_pending": "debounce"}, "if_pending"),
        ({"if_pending": "keep", "key": UNIQUE}, "key"),
        ({"debounce": 1, "delay": 1}, "debounce"),
        ({"debounce": "soon"}, "debounce"),
        ({"debounce": 2, "max_wait": 1}, "max_wait"),
        ({"max_wait": 1}, "max_wait"),
    ],
)
def test_invalid_options_are_rejected(tmp_path: Path, options: dict[str, Any], param: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        Redrive(f"sqlite:///{tmp_path}/l.db").enqueue("job", policy=POLICY, allow_unknown=True, **{"key": 1} | options)
    assert caught.value.param == param
