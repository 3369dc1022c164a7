"""Enqueue: identity, duplicates and conflicts, delays, and input that is refused."""

import asyncio
import math
import uuid
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    FAST,
    ManualClock,
    assert_verified,
    dead_letters,
    drain,
    make_app,
    query,
    running_worker,
    show_delivery,
)
from tests.support.waiting import until_async

from redrive import UNIQUE, Conflict, Context, InvalidInput, Redrive
from redrive.app import JobSpec
from redrive.errors import PayloadInvalid, PayloadTooLarge


async def noop_handler(context: Context, payload: Any) -> None:
    pass


def make_job_app(folder: Path, **options: Any) -> Redrive:
    app = make_app(folder, **options)
    app.handler("job", policy=FAST)(noop_handler)
    return app


def delivery_count(app: Redrive) -> int:
    count: int = query(app, "SELECT count(*) FROM delivery")[0][0]
    return count


# --- duplicates and conflicts ---------------------------------------------------------------------------


@pytest.mark.promise("identity-one-delivery")
def test_duplicate_enqueue_returns_the_existing_delivery(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app:
        first = app.enqueue("job", {"a": 1, "b": [2]}, key=("order", 7))
        duplicate = app.enqueue("job", {"b": [2], "a": 1}, key=("order", 7), priority=0, delay=60)
        assert first.created
        assert not duplicate.created
        assert duplicate.delivery_id == first.delivery_id
        assert delivery_count(app) == 1
        assert show_delivery(app, first.delivery_id).priority == 2  # the first one stands
        drain(app)
        assert not app.enqueue("job", {"a": 1, "b": [2]}, key=("order", 7)).created
        assert show_delivery(app, first.delivery_id).disposition == "delivered"
        assert_verified(app)


@pytest.mark.promise("identity-conflict")
def test_same_key_with_another_payload_conflicts_and_rejects_the_batch(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app:
        first = app.enqueue("job", {"n": 1}, key=1)
        specs = [JobSpec("job", {"n": 5}, 5), JobSpec("job", {"n": 2}, 1), JobSpec("job", {"n": 6}, 6)]
        with pytest.raises(Conflict) as caught:
            app.enqueue_many(specs)
        assert (caught.value.param, caught.value.exit_status) == ("key", 6)
        assert "'1'" in str(caught.value)
        assert delivery_count(app) == 1
        assert query(app, "SELECT count(*) FROM identity") == [(1,)]
        assert app.operations.payload(first.delivery_id) == ("application/json", b'{"n":1}')
        assert app.enqueue("job", {"n": 5}, key=5).created
        assert_verified(app)


def test_keys_are_scoped_by_tenant_and_handler(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app:
        app.handler("other")(noop_handler)
        jobs = [app.enqueue("job", key=1), app.enqueue("job", key=1, tenant="b"), app.enqueue("other", key=1)]
        assert len({job.delivery_id for job in jobs}) == 3
        assert all(job.created for job in jobs)


def test_enqueue_many_accepts_all_or_nothing(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app:
        good = JobSpec("job", 1, "a")
        for bad in (JobSpec("job", math.nan, "b"), JobSpec("nobody", 1, "b"), JobSpec("job", 1, "b", priority=9)):
            with pytest.raises(InvalidInput):
                app.enqueue_many([good, bad])
        assert delivery_count(app) == 0
        jobs = app.enqueue_many([good, JobSpec("job", 1, "b"), good])
        assert [job.created for job in jobs] == [True, True, False]
        assert jobs[0].delivery_id == jobs[2].delivery_id
        assert app.enqueue_many([]) == []
        assert delivery_count(app) == 2


@pytest.mark.promise("ledger-duplicates-listed")
def test_duplicates_are_listed_up_to_a_limit_and_all_are_counted(tmp_path: Path) -> None:
    with make_job_app(tmp_path, producer="shop-1") as app:
        job = app.enqueue("job", {"n": 1}, key=1)
        for _ in range(20):
            app.enqueue("job", {"n": 1}, key=1)
        for _ in range(3):
            with pytest.raises(Conflict):
                app.enqueue("job", {"n": 2}, key=1)
        listed = query(app, "SELECT decided, path, producer FROM repeat ORDER BY number")
        assert listed == [("duplicate", "library", "shop-1")] * 8
        assert query(app, "SELECT duplicates, conflicts FROM repeat_count") == [(20, 3)]
        status = app.operations.status()
        assert (status.duplicates.count, status.conflicts.count) == (20, 3)
        kinds = [entry.kind for entry in app.operations.timeline(job.delivery_id)]
        assert sum("duplicate" in kind for kind in kinds) >= 8
        assert_verified(app)


@pytest.mark.promise("ledger-duplicates-listed")
def test_idempotency_key_conflict_is_recorded_with_the_producer_name_and_enqueue_path(tmp_path: Path) -> None:
    with make_job_app(tmp_path, producer="shop-2") as app:
        app.enqueue("job", {"n": 1}, key=1)
        with pytest.raises(Conflict):
            app.enqueue("job", {"n": 2}, key=1)
        assert query(app, "SELECT decided, path, producer FROM repeat") == [("conflict", "library", "shop-2")]


# --- keys -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "key",
    ["a", "ü" * 50, 0, -1, 2**200, True, b"\x00\xff", uuid.UUID(int=7), ("a", 1, None), ["a", ("b", 2)], ("", "x")],
    ids=repr,
)
def test_every_supported_key_type_deduplicates(tmp_path: Path, key: Any) -> None:
    with make_job_app(tmp_path) as app:
        first, duplicate = app.enqueue("job", key=key), app.enqueue("job", key=key)
        assert (first.created, duplicate.created) == (True, False)
        assert first.delivery_id == duplicate.delivery_id


@pytest.mark.promise("identity-typed")
def test_keys_of_different_types_do_not_collide(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app:
        keys: list[Any] = [1, "01", True, b"1", (1, 1), (11,), "é", "e\u0301"]
        assert len({app.enqueue("job", key=key).delivery_id for key in keys}) == len(keys)


@pytest.mark.promise("identity-key-required")
@pytest.mark.parametrize("key", [None, "", (), b"", (None, ""), 1.5, {"a": 1}, object(), "x" * 5000, 2**300, "\ud800"])
def test_missing_and_bad_keys_are_refused(tmp_path: Path, key: Any) -> None:
    with make_job_app(tmp_path) as app:
        with pytest.raises(InvalidInput) as caught:
            app.enqueue("job", key=key)
        assert caught.value.param == "key"
        assert delivery_count(app) == 0


@pytest.mark.promise("identity-key-required")
def test_async_enqueue_with_a_key_of_none_is_rejected(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app, pytest.raises(InvalidInput) as caught:
        asyncio.run(app.enqueue_async("job", {"n": 1}, key=None))
    assert caught.value.param == "key"


@pytest.mark.promise("identity-key-required")
def test_enqueue_with_the_unique_key_sentinel_always_creates_a_new_job(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app:
        jobs = [app.enqueue("job", {"n": 1}, key=UNIQUE) for _ in range(3)]
        assert len({job.delivery_id for job in jobs}) == 3
        assert all(job.created for job in jobs)


# --- delay, at, priority --------------------------------------------------------------------------------


@pytest.mark.promise("bad-times")
@pytest.mark.parametrize("delay", [-1, -0.001, math.nan, math.inf, -math.inf, 1e300, 10**12, True, "soon", "-5s", b"5"])
def test_bad_delays_are_refused(tmp_path: Path, delay: Any) -> None:
    with make_job_app(tmp_path) as app:
        with pytest.raises(InvalidInput) as caught:
            app.enqueue("job", key=1, delay=delay)
        assert caught.value.param == "delay"
        assert delivery_count(app) == 0


@pytest.mark.promise("bad-times")
@pytest.mark.parametrize("at", [datetime(2030, 1, 1), "2030-01-01T00:00:00Z", 1_893_456_000])  # noqa: DTZ001
def test_enqueue_rejects_a_run_time_that_is_not_a_timezone_aware_datetime(tmp_path: Path, at: Any) -> None:
    with make_job_app(tmp_path) as app, pytest.raises(InvalidInput) as caught:
        app.enqueue("job", key=1, at=at)
    assert caught.value.param == "at"


@pytest.mark.parametrize("priority", [-1, 4, True, "1", None, 1.5, []])
def test_bad_priorities_are_refused(tmp_path: Path, priority: Any) -> None:
    with make_job_app(tmp_path) as app, pytest.raises(InvalidInput) as caught:
        app.enqueue("job", key=1, priority=priority)
    assert caught.value.param == "priority"


@pytest.mark.promise("job-delay-priority")
@pytest.mark.parametrize("seconds", [0, 1, 86_400, 10**10])
def test_run_time_or_delay_more_than_ten_years_ahead_is_rejected(tmp_path: Path, seconds: int) -> None:
    clock = ManualClock()
    bound = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(microseconds=clock.now, days=3660)
    with make_job_app(tmp_path, clock=clock) as app:
        if seconds == 0:
            assert app.enqueue("job", key=1, at=bound).created
            return
        for options in ({"at": bound + timedelta(seconds=seconds)}, {"delay": timedelta(days=3660, seconds=seconds)}):
            with pytest.raises(InvalidInput, match="ten years") as caught:
                app.enqueue("job", key=1, **options)
            assert caught.value.param == next(iter(options))
        assert delivery_count(app) == 0


def test_ten_year_limit_on_the_run_time_uses_the_host_clock_by_default(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app:
        assert app.enqueue("job", key=1, at=datetime.now(UTC) + timedelta(days=3659)).created
        for at in (datetime.now(UTC) + timedelta(days=3661), datetime(9999, 1, 1, tzinfo=UTC)):
            with pytest.raises(InvalidInput):
                app.enqueue("job", key=2, at=at)
        assert app.enqueue("job", key=3, at=datetime(1, 1, 1, tzinfo=UTC)).created  # due since long ago


def test_enqueue_rejects_a_delay_combined_with_a_run_time(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app, pytest.raises(InvalidInput):
        app.enqueue("job", key=1, delay=1, at=datetime.now(UTC))


@pytest.mark.promise("job-delay-priority")
def test_delay_or_run_time_sets_when_the_job_is_due(tmp_path: Path) -> None:
    clock = ManualClock()
    with make_job_app(tmp_path, clock=clock) as app:
        at = datetime(2032, 6, 1, 12, 30, 15, 250_001, tzinfo=timezone(timedelta(hours=5, minutes=30)))
        due = {
            "s": app.enqueue("job", key="s", delay=1.5),
            "text": app.enqueue("job", key="text", delay="1h30m"),
            "delta": app.enqueue("job", key="delta", delay=timedelta(days=2)),
            "zero": app.enqueue("job", key="zero", delay=0),
            "at": app.enqueue("job", key="at", at=at),
            "past": app.enqueue("job", key="past", at=datetime(1990, 1, 1, tzinfo=UTC)),
        }
        views = {name: show_delivery(app, job.delivery_id) for name, job in due.items()}
        accepted = {name: view.first_queued_at for name, view in views.items()}
        waits = {name: view.available_at - accepted[name] for name, view in views.items()}
        assert waits["s"] == 1_500_000
        assert waits["text"] == 5_400_000_000
        assert waits["delta"] == 2 * 86_400_000_000
        assert waits["zero"] == 0
        assert views["at"].available_at == (at - datetime(1970, 1, 1, tzinfo=UTC)) // timedelta(microseconds=1)
        # Waiting for its hour is not ageing; but a time in the past does not make work old before it came.
        ages = {name: view.deadline_at - view.available_at for name, view in views.items()}
        assert {ages[name] for name in ("s", "text", "delta", "zero", "at")} == {FAST.max_age}
        assert views["past"].deadline_at == accepted["past"] + FAST.max_age


@pytest.mark.slow
@pytest.mark.promise("budget-age", "job-delay-priority")
def test_a_delayed_job_does_not_run_early_and_its_age_starts_when_it_is_due(tmp_path: Path) -> None:
    clock = ManualClock()
    with make_job_app(tmp_path, clock=clock) as app:
        month = app.enqueue("job", key=1, delay="30d")  # far more than its age budget of a day
        soon = app.enqueue("job", key=2, delay=10)

        async def main() -> None:
            async with running_worker(app):
                clock.advance(9.999)
                app.enqueue("job", key=3)  # wakes the worker
                await until_async(lambda: query(app, "SELECT 1 FROM attempt"))
                assert [show_delivery(app, job.delivery_id).fence for job in (month, soon)] == [0, 0]
                clock.advance(0.001)
                await until_async(lambda: show_delivery(app, soon.delivery_id).disposition == "delivered")
                clock.advance(30 * 86_400 - 11)
                app.enqueue("job", key=4)
                await until_async(lambda: query(app, "SELECT count(*) FROM attempt") == [(3,)])
                assert show_delivery(app, month.delivery_id).disposition == "waiting"
                clock.advance(1)
                await until_async(lambda: show_delivery(app, month.delivery_id).disposition == "delivered")

        asyncio.run(main())
        assert dead_letters(app) == []
        assert_verified(app)


@pytest.mark.promise("claim-order", "job-delay-priority")
def test_priority_decides_what_runs_first(tmp_path: Path) -> None:
    from redrive.worker.settings import WorkerSettings

    run_order: list[int] = []
    with make_app(tmp_path, worker=WorkerSettings(slots=1)) as app:

        @app.handler("job")
        async def job(context: Context, payload: int) -> None:
            run_order.append(payload)

        for priority in (3, 1, 2, 0, 1):
            app.enqueue("job", priority, key=UNIQUE, priority=priority)
        drain(app)
    assert run_order == [0, 1, 1, 2, 3]


@pytest.mark.slow
@pytest.mark.promise("job-delay-priority")
def test_low_priority_job_does_not_wait_for_all_high_priority_jobs_of_another_handler(tmp_path: Path) -> None:
    from redrive.worker.settings import WorkerSettings

    run_order: list[str] = []
    with make_app(tmp_path, worker=WorkerSettings(slots=1)) as app:

        async def note(context: Context, payload: Any) -> None:
            run_order.append(context.handler)

        for name in ("bulk", "urgent"):
            app.handler(name)(note)
        app.enqueue_many([JobSpec("urgent", key=number, priority=0) for number in range(30)])
        app.enqueue("bulk", key=1, priority=3)
        drain(app)
    assert len(run_order) == 31
    assert run_order.index("bulk") < 29  # its low priority among the other handler's work does not make it wait for all


# --- payloads -------------------------------------------------------------------------------------------


@pytest.mark.promise("bad-json")
@pytest.mark.parametrize(
    ("payload", "path"),
    [
        ({"a": [1, {"b": math.nan}]}, "$.a[1].b"),
        ([math.inf], "$[0]"),
        ({"x": -math.inf}, "$.x"),
        ({"name": "\ud800"}, "$.name"),
        ({"\udfff": 1}, "$["),
        ({"when": datetime(2030, 1, 1, tzinfo=UTC)}, "$.when"),
        ({"raw": b"x"}, "$.raw"),
        ({1: "x"}, "$["),
        ({"a": {1, 2}}, "$.a"),
    ],
    ids=repr,
)
def test_non_json_payload_is_rejected_with_its_path(tmp_path: Path, payload: Any, path: str) -> None:
    with make_job_app(tmp_path) as app:
        with pytest.raises(PayloadInvalid) as caught:
            app.enqueue("job", payload, key=1)
        assert caught.value.param == "payload"
        assert path in str(caught.value)
        assert delivery_count(app) == 0


def test_a_payload_that_contains_itself_is_refused(tmp_path: Path) -> None:
    loop: list[Any] = []
    loop.append(loop)
    with make_job_app(tmp_path) as app, pytest.raises(PayloadInvalid):
        app.enqueue("job", loop, key=1)


@pytest.mark.promise("payload-limit")
def test_payload_one_byte_over_the_size_limit_is_rejected(tmp_path: Path) -> None:
    with make_job_app(tmp_path, max_payload_bytes=20) as app:
        assert app.enqueue("job", "x" * 18, key=1).created  # and two quotes
        with pytest.raises(PayloadTooLarge) as caught:
            app.enqueue("job", "x" * 19, key=2)
        assert (caught.value.param, caught.value.http_status) == ("payload", 413)
        assert delivery_count(app) == 1


@pytest.mark.promise("bad-names")
@pytest.mark.parametrize("field", ["tenant", "scope", "destination"])
@pytest.mark.parametrize("value", ["a\x00", " a", "a\n", "\ud800", "x" * 300, 7.5])
def test_enqueue_rejects_invalid_names_and_reports_the_field(tmp_path: Path, field: str, value: Any) -> None:
    with make_job_app(tmp_path) as app, pytest.raises(InvalidInput) as caught:
        app.enqueue("job", key=1, **{field: value})
    assert caught.value.param == field


def test_enqueue_rejects_the_built_in_webhook_handler(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app, pytest.raises(InvalidInput):
        app.enqueue("webhook", {}, key=1, allow_unknown=True)
