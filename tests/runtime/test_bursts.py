"""Bursts: workers that end when nothing is due, and say when the next delivery is."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

import pytest
from tests.support.engine_support import ONCE, assert_verified, attempt_outcomes, inject_faulty_ledger, show_delivery
from tests.support.fleet_support import (
    FAST_WORKER,
    HOUR_BACKOFF,
    POLICY,
    burst,
    claim_count,
    make_fleet_app,
    register_handler,
    register_worker,
)
from tests.support.waiting import DEADLINE_S, NEVER_S, until_async
from tests.support.worker_time import LeaseClock, freeze_monotonic, record_calls

from redrive import Context, Retry
from redrive.app import JobSpec
from redrive.errors import InvalidInput
from redrive.jobs.schedules.scheduler import Scheduler
from redrive.runtime.backlog import BurstResult
from redrive.worker import burst as burst_module
from redrive.worker.exit_condition import ExitCondition

EAGER_WORKER = replace(FAST_WORKER, poll_s=0.02)
SHORT_LEASES = replace(FAST_WORKER, lease_s=2)
"""A new worker waits for half a lease before it recovers an expired one."""


@pytest.fixture
def assert_stays(monkeypatch: pytest.MonkeyPatch) -> Callable[[asyncio.Task[Any]], Awaitable[None]]:
    """A function that waits until a worker has considered exiting, and has decided to stay."""
    exit_checks = record_calls(monkeypatch, ExitCondition, "is_met")

    async def check(worker: asyncio.Task[Any]) -> None:
        exit_checks.clear()
        await until_async(lambda: len(exit_checks) >= 3 or worker.done())
        assert not worker.done()

    return check


@pytest.mark.slow
@pytest.mark.promise("worker-burst")
@pytest.mark.full_except("sqlite")
def test_burst_worker_runs_due_jobs_and_reports_the_next_due_time(url: str) -> None:
    payloads: list[Any] = []
    with make_fleet_app(url) as app:
        register_handler(app, payloads)
        assert burst(app) == BurstResult(None, None), "nothing waits"
        app.enqueue_many([JobSpec("job", n, n) for n in range(30)])
        later = app.enqueue("job", "later", key="later", delay=600).delivery_id
        app.enqueue("other", key=1, policy=POLICY, allow_unknown=True, delay=1)  # not this application's
        result = burst(app)
        assert result is not None
        assert sorted(payloads) == list(range(30))
        assert result.next_due_at == show_delivery(app, later).available_at
        assert result.next_due_us is not None
        assert (600 - DEADLINE_S) * 1e6 < result.next_due_us <= 600 * 1e6
        assert app.operations.workers() == ()
        assert_verified(app)


@pytest.mark.promise("worker-burst")
@pytest.mark.full_except("sqlite")
def test_burst_worker_waits_for_running_jobs_but_not_for_retries(url: str, assert_stays: Any) -> None:
    with make_fleet_app(url, worker=EAGER_WORKER, random=lambda: 0.5) as app:
        release = asyncio.Event()

        @app.handler("fails", policy=HOUR_BACKOFF)
        async def fails(context: Context, payload: Any) -> None:
            raise Retry

        @app.handler("long", policy=POLICY)
        async def long(context: Context, payload: Any) -> None:
            await release.wait()

        failing_id = app.enqueue("fails", key=1).delivery_id
        app.enqueue("long", key=1)

        async def main() -> BurstResult | None:
            task = asyncio.create_task(app.work(burst=True))
            await until_async(lambda: attempt_outcomes(app, failing_id))
            await until_async(lambda: app.operations.status().dispositions["leased"].count == 1)
            await assert_stays(task)
            release.set()
            async with asyncio.timeout(DEADLINE_S):
                return await task

        result = asyncio.run(main())
        assert result is not None
        assert result.next_due_us is not None
        assert result.next_due_us > 600 * 1e6, "the retry is due in some half an hour, and kept nobody"
        assert app.operations.status().dispositions["delivered"].count == 1


@pytest.mark.promise("worker-burst")
@pytest.mark.full_except("sqlite")
def test_worker_that_exits_when_idle_restarts_its_idle_timeout_after_each_job(
    url: str, assert_stays: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = freeze_monotonic(monkeypatch, burst_module)
    with make_fleet_app(url, worker=EAGER_WORKER) as app:
        register_handler(app)

        async def main() -> None:
            task = asyncio.create_task(app.work(burst=True, linger=60))
            await assert_stays(task)
            clock.advance(59)
            await assert_stays(task)
            enqueued = await app.enqueue_async("job", 1, key=1)
            await until_async(lambda: attempt_outcomes(app, enqueued.delivery_id))
            await assert_stays(task)
            clock.advance(59)
            await assert_stays(task)
            clock.advance(2)
            async with asyncio.timeout(DEADLINE_S):
                assert await task == BurstResult(None, None)

        asyncio.run(main())


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("worker-burst")
def test_burst_worker_retries_the_job_of_a_crashed_worker(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    payloads: list[Any] = []
    with make_fleet_app(url, worker=SHORT_LEASES, clock=LeaseClock(monkeypatch)) as app:
        register_handler(app, payloads)
        delivery_id = app.enqueue("job", 1, key=1).delivery_id
        assert claim_count(app, register_worker(app, ("job", 1)), [("job", 1)], 1, lease_s=0.0) == 1
        assert app.operations.due().expired_leases == 1
        burst(app, linger=0.1)
        assert attempt_outcomes(app, delivery_id) == [("unknown", "worker_lost"), ("delivered", "ok")]


@pytest.mark.slow
@pytest.mark.promise("worker-burst")
@pytest.mark.full_except("sqlite")
def test_burst_worker_does_not_busy_poll_while_waiting_to_recover_an_expired_lease(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It waits for as long as a live worker may need to extend that. Each claim is a write."""
    with make_fleet_app(url, worker=SHORT_LEASES, clock=LeaseClock(monkeypatch)) as app:
        register_handler(app, policy=ONCE)
        delivery_id = app.enqueue("job", 1, key=1).delivery_id
        assert claim_count(app, register_worker(app, ("job", 1)), [("job", 1)], 1, lease_s=0.0) == 1
        ledger = inject_faulty_ledger(app)
        started_at = time.monotonic()
        burst(app)
        polls = (time.monotonic() - started_at) / FAST_WORKER.poll_s
        assert attempt_outcomes(app, delivery_id) == [("unknown", "worker_lost")]
        assert ledger.calls.count("claim") < 8 + polls


@pytest.mark.promise("worker-burst")
def test_burst_worker_returns_none_when_it_is_stopped_early(url: str) -> None:
    with make_fleet_app(url) as app:
        register_handler(app)

        async def main() -> BurstResult | None:
            stop = asyncio.Event()
            task = asyncio.create_task(app.work(burst=True, linger=NEVER_S, stop=stop))
            await until_async(app.operations.workers)
            stop.set()
            async with asyncio.timeout(DEADLINE_S):
                return await task

        assert asyncio.run(main()) is None
        for options in ({"burst": True, "until_idle": True}, {"linger": 1}, {"burst": True, "linger": -1}):
            with pytest.raises(InvalidInput):
                asyncio.run(app.work(**options))  # type: ignore[arg-type]


@pytest.mark.slow
@pytest.mark.promise("worker-burst")
@pytest.mark.parametrize("mode", ["burst", "until_idle"])
def test_worker_runs_a_job_that_the_background_scheduler_enqueues_during_the_exit_check(
    url: str, mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    requests, runs = ["report"], []
    tick_now = Scheduler.tick_now

    def tick_after_the_background_task(scheduler: Scheduler) -> bool:
        tick_now(scheduler)  # stores the schedule
        if requests:
            app.schedules.run(requests.pop())
            tick_now(scheduler)
        return tick_now(scheduler)

    monkeypatch.setattr(Scheduler, "tick_now", tick_after_the_background_task)
    with make_fleet_app(url) as app:
        app.schedule("report", every="365d")(lambda context, payload: runs.append(context.attempt))
        asyncio.run(asyncio.wait_for(app.work(**{mode: True}), DEADLINE_S))
    assert runs == [1]
