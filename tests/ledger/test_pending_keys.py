"""Unique while pending, replacing, rescheduling and debouncing. Every test ends with a consistent ledger."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from tests.support.duties import run_duties
from tests.support.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    POLICY,
    REFUSED,
    START,
    LedgerHarness,
    ledger_location,
    opened,
)

from redrive import UNIQUE, Conflict, InvalidInput, JobSpec, Redrive
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.errors import ResultTimeout, TooMuchWaiting
from redrive.ledger.stats.duties import DutyKind
from redrive.ledger.tables.retention import RetentionRules

REPLACING: list[dict[str, Any]] = [{"if_pending": "replace"}, {"if_pending": "reschedule"}, {"debounce": 5}]
OPTIONS = [{"if_pending": "keep"}, *REPLACING]


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


@pytest.fixture
def app(harness: LedgerHarness) -> Iterator[Redrive]:
    with Redrive(harness.url, environment="test", clock=harness.clock) as application:
        application.handler("job", policy=POLICY)(lambda context, payload: None)
        yield application
        assert application.operations.verify().problems == ()


def waiting_jobs(harness: LedgerHarness) -> list[tuple[Any, ...]]:
    """Return the due time, deadline and remaining attempts of each waiting job."""
    return harness.ask(
        "SELECT available_at, deadline_at, max_attempts - attempt FROM @delivery_state"
        " WHERE disposition = 0 ORDER BY seq"
    )


def purge(app: Redrive, harness: LedgerHarness) -> None:
    harness.pass_time(2 * DAY)
    app.operations.purge(RetentionRules.parse({"delivered": "1d", "cancelled": "1d"}), actor="ann")


def test_a_duplicate_reports_the_state_of_the_existing_job(app: Redrive, harness: LedgerHarness) -> None:
    jobs = app.enqueue_many([JobSpec("job", key=1)] * 2)
    assert [(job.created, job.state) for job in jobs] == [(True, "waiting"), (False, "waiting")]
    (lease,) = harness.reserve()
    assert app.enqueue("job", key=1).state == "leased"
    harness.end(lease, OK)
    assert app.enqueue("job", key=1).state_at_enqueue == jobs[0].state == "delivered"
    app.enqueue("job", key=2)
    harness.attempt(REFUSED)
    purge(app, harness)
    assert [app.enqueue("job", key=key).state for key in (1, 2)] == ["deleted", "dead"]
    assert jobs[0].state == "missing"


@pytest.mark.promise("pending-key-reruns")
@pytest.mark.parametrize("options", OPTIONS)
def test_enqueuing_a_key_while_its_job_runs_creates_one_more_job(
    app: Redrive, harness: LedgerHarness, options: dict[str, Any]
) -> None:
    first = app.enqueue("job", key=1, **options)
    duplicate = asyncio.run(app.enqueue_async("job", key=1, **options))
    assert (duplicate.delivery_id, duplicate.created, duplicate.state) == (first.delivery_id, False, "waiting")
    harness.pass_time(5 * SECOND)
    (lease,) = harness.reserve(9)
    assert [app.enqueue("job", key=1, **options).created for _ in range(2)] == [True, False]
    harness.end(lease, OK)
    harness.attempt(OK)
    assert app.enqueue("job", key=1, **options).created


@pytest.mark.promise("pending-key-budget")
@pytest.mark.parametrize("options", REPLACING)
def test_replacing_a_pending_payload_does_not_reset_attempts_or_backoff(
    app: Redrive, harness: LedgerHarness, options: dict[str, Any]
) -> None:
    job = app.enqueue("job", 0, key=1, **options)
    for _ in range(POLICY.max_attempts - 1):
        harness.attempt(BUSY)
        before = waiting_jobs(harness)
        for payload in (1, 2):
            previous, job = job, app.enqueue("job", payload, key=1, **options)
            assert (job.created, job.replaced) == (True, previous.delivery_id)
            assert not app.enqueue("job", payload, key=1, **options).created
            assert waiting_jobs(harness) == before
    assert harness.attempt(BUSY).payload == b"2"
    assert app.operations.show(job.delivery_id).disposition == "dead"
    assert job.delivery_id in app.operations.timeline(previous.delivery_id)[-1].text


def test_enqueue_merges_into_a_pending_retry_while_a_newer_job_runs(app: Redrive, harness: LedgerHarness) -> None:
    first = app.enqueue("job", key=1, if_pending="keep")
    (lease,) = harness.reserve()
    app.enqueue("job", key=1, if_pending="keep")
    assert harness.reserve()
    harness.end(lease, BUSY)
    before = waiting_jobs(harness)
    assert app.enqueue("job", key=1, if_pending="keep").replaced == first.delivery_id
    assert waiting_jobs(harness) == before


@pytest.mark.promise("pending-key-reruns")
@pytest.mark.promise("pending-key-budget")
@pytest.mark.parametrize("options", OPTIONS)
def test_unchanged_call_gives_an_attempted_job_a_new_id_and_continues_its_budget_and_backoff(
    app: Redrive, harness: LedgerHarness, options: dict[str, Any]
) -> None:
    job, attempted_ids, delays = app.enqueue("job", key=1, **options), set(), []
    for _ in range(POLICY.max_attempts - 1):
        attempted_ids.add(bytes(harness.attempt(BUSY).delivery_id))
        before = waiting_jobs(harness)
        delays.append(before[0][0] - harness.now)
        previous, job = job, app.enqueue("job", key=1, **options)
        assert (job.created, job.replaced) == (True, previous.delivery_id)
        assert app.enqueue("job", key=1, **options).delivery_id == job.delivery_id
        assert waiting_jobs(harness) == before
    attempted_ids.add(bytes(harness.attempt(BUSY).delivery_id))
    assert (len(attempted_ids), app.operations.show(job.delivery_id).disposition) == (POLICY.max_attempts, "dead")
    assert delays[1] > delays[0]


def test_result_follows_replacements_only_while_the_arguments_are_the_same(
    app: Redrive, harness: LedgerHarness
) -> None:
    outdated = app.enqueue("job", "old", key=1, if_pending="replace")
    first = app.enqueue("job", "new", key=1, if_pending="replace")
    for _ in range(2):
        harness.attempt(BUSY)
        assert app.enqueue("job", "new", key=1, if_pending="keep").replaced
    with pytest.raises(ResultTimeout):
        app.results.wait(first.delivery_id, timeout=0)
    harness.attempt(OK)
    assert app.results.wait(first.delivery_id) is None
    assert [app.operations.result(job.delivery_id).state for job in (outdated, first)] == ["cancelled", "delivered"]


@pytest.mark.parametrize("mode", ["keep", "replace"])
def test_attempted_job_keeps_its_settings_and_position_under_its_new_id(
    app: Redrive, harness: LedgerHarness, mode: str
) -> None:
    settings = {"priority": 1, "scope": "eu", "destination": "crm", "sequence": "a", "metadata": {"by": "ann"}}
    first = app.enqueue("job", key=1, if_pending=mode, **settings)
    follower = app.enqueue("job", key=2, destination="crm", sequence="a")
    run_duties(app, DutyKind.TURNS)
    harness.attempt(BUSY)
    if mode == "keep":
        with pytest.raises(Conflict):
            app.enqueue("job", "changed", key=1, if_pending=mode)
        settings = {"priority": 3, "lock": "b", "metadata": {"by": "bob"}, "pool": "other"}
    renewed, duplicate = app.enqueue_many([JobSpec("job", key=1, if_pending=mode, **settings)] * 2)
    assert (renewed.replaced, duplicate.delivery_id) == (first.delivery_id, renewed.delivery_id)
    view = app.operations.show(renewed.delivery_id)
    assert (view.priority, view.scope, view.destination, view.sequence, view.lock) == (1, "eu", "crm", "a", None)
    for job in (renewed, follower):
        run_duties(app, DutyKind.TURNS)
        lease = harness.attempt(OK)
        assert to_text("dlv", bytes(lease.delivery_id)) == job.delivery_id
        assert ("ann" in (lease.options or "")) == (job is renewed)


@pytest.mark.parametrize(
    ("max_wait", "limit"), [(None, 20 * MINUTE), ("5m", 5 * MINUTE), ("9d", HOUR // 2 + 2 * MINUTE)]
)
def test_debounced_job_runs_by_its_max_wait_despite_constant_enqueues(
    app: Redrive, harness: LedgerHarness, max_wait: str | None, limit: int
) -> None:
    for call in range(40):
        app.enqueue("job", call // 3, key=1, debounce="2m", max_wait=max_wait)
        assert waiting_jobs(harness) == [(min(harness.now + 2 * MINUTE, START + limit), START + 2 * MINUTE + HOUR, 3)]
        if harness.now >= START + limit:
            break
        harness.pass_time(110 * SECOND)
    assert [lease.payload for lease in harness.reserve()] == [b"%d" % (call // 3)]


def test_repeated_debounce_delays_share_one_timeline_entry(app: Redrive, harness: LedgerHarness) -> None:
    for _ in range(4):
        job = app.enqueue("job", key=1, debounce=5)
        harness.pass_time(SECOND)
    assert [
        entry.facts["count"] for entry in app.operations.timeline(job.delivery_id) if entry.kind == "rescheduled"
    ] == [3]


def test_rescheduling_a_job_preserves_its_time_left_until_max_age(app: Redrive, harness: LedgerHarness) -> None:
    job = app.enqueue("job", key=1, if_pending="reschedule")
    harness.pass_time(10 * MINUTE)
    assert app.enqueue("job", key=1, if_pending="reschedule", delay="7d").delivery_id == job.delivery_id
    deadline = harness.now + 7 * DAY + 50 * MINUTE
    assert (waiting_jobs(harness), harness.reserve()) == ([(harness.now + 7 * DAY, deadline, 3)], [])
    app.enqueue("job", key=1, if_pending="reschedule", delay="1m")
    assert waiting_jobs(harness) == [(harness.now + MINUTE, deadline, 3)]
    harness.attempt(BUSY)
    app.enqueue("job", key=1, if_pending="reschedule", delay="1d")
    with pytest.raises(Conflict):
        app.enqueue("job", key=1, if_pending="reschedule", delay="8d")
    assert waiting_jobs(harness) == [(harness.now + DAY, deadline, 2)]


def test_enqueue_creates_a_new_job_if_the_pending_job_with_the_same_key_is_about_to_expire(
    app: Redrive, harness: LedgerHarness
) -> None:
    app.enqueue("job", key=1, if_pending="keep")
    harness.pass_time(HOUR - SECOND)
    assert app.enqueue("job", key=1, if_pending="keep").created


@pytest.mark.slow
def test_conflicting_payload_with_if_pending_keep_rejects_the_whole_batch(app: Redrive, harness: LedgerHarness) -> None:
    batch = [JobSpec("job", 1, key, if_pending="keep") for key in (1, 2, 1)] + [JobSpec("job", 1, 1)]
    assert [job.created for job in app.enqueue_many(batch)] == [True, True, False, True]
    for conflicting in (JobSpec("job", 2, 1, if_pending="keep"), JobSpec("job", 2, 1)):
        with pytest.raises(Conflict):
            app.enqueue_many([JobSpec("job", 2, 2, if_pending="replace"), conflicting])
    assert [lease.payload for lease in harness.reserve(9)] == [b"1"] * 3


def test_full_queue_still_allows_replacing_a_pending_job(app: Redrive) -> None:
    app.limits.set(Gate(GateKind.HANDLER, "job"), max_waiting=1)
    app.enqueue("job", 1, key=1, if_pending="replace")
    assert app.enqueue("job", 2, key=1, if_pending="replace").replaced
    with pytest.raises(TooMuchWaiting):
        app.enqueue("job", 1, key=2, if_pending="replace")


def test_job_that_replaces_a_pending_job_put_on_hold_by_an_operator_is_also_on_hold(
    app: Redrive, harness: LedgerHarness
) -> None:
    app.pause(app.enqueue("job", 1, key=1, if_pending="replace").delivery_id, reason="review")
    job = app.enqueue("job", 2, key=1, if_pending="replace")
    assert harness.reserve() == []
    app.resume(job.delivery_id, reason="reviewed")
    assert harness.attempt(OK).payload == b"2"


@pytest.mark.slow
def test_purge_keeps_a_pending_job_deduplication_key_until_the_newest_job_with_that_key_is_purged(
    app: Redrive, harness: LedgerHarness
) -> None:
    for payload in (1, 2):
        app.enqueue("job", payload, key=1, if_pending="replace", delay="3d")
    purge(app, harness)
    assert app.operations.verify().ok
    assert not app.enqueue("job", 2, key=1, if_pending="replace").created
    harness.attempt(OK)
    purge(app, harness)
    assert harness.ask("SELECT count(*) FROM @pending_key") == [(0,)]
    assert app.enqueue("job", 2, key=1, if_pending="replace").created


@pytest.mark.slow
@pytest.mark.critical
def test_concurrent_batches_leave_one_job_per_key(app: Redrive, harness: LedgerHarness) -> None:
    def produce(number: int) -> None:
        app.enqueue_many(JobSpec("job", number % 2, 1 + (number + key) % 3, debounce=1) for key in range(3))

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(produce, range(12)))
    assert len(waiting_jobs(harness)) == 3


@pytest.mark.slow
def test_doctor_does_not_report_a_loop_when_a_key_is_enqueued_again_after_each_job_finishes(
    app: Redrive, harness: LedgerHarness
) -> None:
    for _ in range(8):
        app.enqueue_many([JobSpec("job", {"user": 1}, 1, if_pending="keep")] * 2)
        harness.kill([BUSY, OK])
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
