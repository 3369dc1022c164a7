"""Workers with the ``prefetch`` setting."""

import asyncio
import contextvars
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    SECRET,
    assert_verified,
    drain,
    enqueue_jobs,
    make_app,
    rig,
    running_worker,
    settings,
)
from tests.support.policies import full_policy
from tests.support.services.postgres import PostgresServer
from tests.support.services.proxy import Proxy
from tests.support.waiting import NEVER_S, until_async
from tests.support.worker_time import LeaseClock, record_calls
from tests.worker.deliveries import count_deliveries

from redrive import ConfigError, Context, Redrive, WorkerSettings
from redrive.app import JobSpec
from redrive.domain.policy import JOBS
from redrive.runtime import runner
from redrive.worker import prefetch
from redrive.worker.engine import Worker
from redrive.worker.prefetch import Prefetcher
from redrive.worker.recycling import Recycler

pytestmark = [pytest.mark.slow, pytest.mark.promise("prefetch-bounded")]
SLOTS = 4
SETTINGS = WorkerSettings(slots=SLOTS, prefetch=True)
QUICK_COUNT = 30
JOB_COUNT = 300


class Backlog:
    """A backlog whose first jobs are quick. The others keep their slots until ``release`` is set."""

    def __init__(self, app: Redrive, **options: Any) -> None:
        self.app = app
        self.started: list[int] = []
        self.running = self.peak = 0
        self.release = asyncio.Event()
        app.handler("job", **options)(self._run)
        self.ids = enqueue_jobs(app, JOB_COUNT)

    async def _run(self, context: Context, number: int) -> None:
        self.started.append(number)
        self.running += 1
        self.peak = max(self.peak, self.running)
        if len(self.started) > QUICK_COUNT:
            await self.release.wait()
        await asyncio.sleep(0)  # jobs that start together overlap, and so count towards the peak
        self.running -= 1

    def count(self, condition: str) -> int:
        return count_deliveries(self.app, condition)

    async def stall(self) -> None:
        """Wait until the slots are full, and further jobs are leased."""
        await until_async(
            lambda: len(self.started) == QUICK_COUNT + SLOTS and self.count("attempt > 0") > len(self.started)
        )

    async def finish(self) -> None:
        """Let every job finish, and check that each ran once, with its first attempt and within the slots."""
        self.release.set()
        await until_async(lambda: self.count("disposition = 2 AND attempt = 1") == JOB_COUNT)
        assert sorted(self.started) == list(range(JOB_COUNT))
        assert self.peak <= SLOTS


def run(app: Redrive, scenario: Callable[[asyncio.Event], Awaitable[None]]) -> None:
    async def main() -> None:
        async with running_worker(app) as stop:
            await scenario(stop)

    asyncio.run(main())
    assert_verified(app)


@pytest.fixture
def app(url: str) -> Iterator[Redrive]:
    with Redrive(url, worker=SETTINGS) as application:
        application.init()
        yield application


@pytest.fixture
def no_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prefetch, "MAX_WAIT_S", NEVER_S)


def test_prefetch_must_be_a_boolean() -> None:
    with pytest.raises((ConfigError, TypeError), match="prefetch"):
        WorkerSettings(prefetch="no")


@pytest.mark.promise("worker-claims-free-slots")
def test_nothing_is_prefetched_by_default(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    batches = record_calls(monkeypatch, Prefetcher, "add")
    with make_app(tmp_path, worker=WorkerSettings()) as app:
        Backlog(app).release.set()
        drain(app)
    assert batches == []


@pytest.mark.usefixtures("no_time_limit")
def test_shutdown_returns_prefetched_jobs_while_running_ones_finish(app: Redrive) -> None:
    backlog = Backlog(app)

    async def scenario(stop: asyncio.Event) -> None:
        await backlog.stall()
        stop.set()
        await until_async(lambda: backlog.count("disposition = 1") == SLOTS)
        backlog.release.set()

    run(app, scenario)
    assert (
        backlog.count("attempt > 0") == backlog.count("disposition = 2") == len(backlog.started) == QUICK_COUNT + SLOTS
    )
    assert backlog.count("deferrals = 1") > 0


def test_busy_slots_return_prefetched_jobs_once(app: Redrive, monkeypatch: pytest.MonkeyPatch) -> None:
    backlog, waits_for_slot = Backlog(app), record_calls(monkeypatch, Worker, "_stays_full")

    async def scenario(stop: asyncio.Event) -> None:
        await until_async(
            lambda: backlog.running == backlog.count("disposition = 1") == SLOTS and backlog.count("deferrals > 0")
        )
        waits_for_slot.clear()
        leased_count = backlog.count("fence > 0")
        await until_async(lambda: len(waits_for_slot) >= 2)
        assert backlog.count("fence > 0") == leased_count
        await backlog.finish()

    run(app, scenario)
    assert backlog.count("fence > 2") == 0


def test_pause_stops_prefetched_jobs_even_if_the_event_loop_was_blocked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(prefetch, "MAX_WAIT_S", 1.0)
    with make_app(tmp_path, worker=SETTINGS) as app:
        backlog = Backlog(app)

        async def scenario(stop: asyncio.Event) -> None:
            await backlog.stall()
            app.pause(handler="job", as_is=True, reason="incident")
            time.sleep(prefetch.MAX_WAIT_S)  # blocks the event loop, so that slots become free before the timer runs
            backlog.release.set()
            await until_async(lambda: not backlog.count("disposition = 1"))

        run(app, scenario)
        assert backlog.count("attempt > 0") == len(backlog.started) == QUICK_COUNT + SLOTS


@pytest.mark.usefixtures("no_time_limit")
def test_cancelled_prefetched_job_ends_as_cancelled_when_it_is_returned(app: Redrive) -> None:
    backlog = Backlog(app)

    async def scenario(stop: asyncio.Event) -> None:
        await backlog.stall()
        app.cancel(backlog.ids[len(backlog.started)], reason="not needed")
        assert backlog.count("cancel_requested = 1 AND disposition = 1") == 1
        stop.set()
        await until_async(lambda: backlog.count("disposition = 5 AND attempt = 0"))
        backlog.release.set()

    run(app, scenario)


@pytest.mark.usefixtures("no_time_limit")
def test_heartbeats_extend_prefetched_leases(tmp_path: Path, clock: LeaseClock) -> None:
    with make_app(tmp_path, worker=replace(SETTINGS, lease_s=0.3), clock=clock) as app:
        backlog = Backlog(app)

        async def scenario(stop: asyncio.Event) -> None:
            await backlog.stall()
            await until_async(lambda: backlog.count("disposition = 2") == QUICK_COUNT)
            await clock.wait(0.6)
            assert backlog.count(f"disposition = 1 AND leased_until > {clock()}") > SLOTS
            await backlog.finish()

        run(app, scenario)


def test_recycling_worker_starts_no_prefetched_job(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    limits = WorkerSettings(max_jobs=QUICK_COUNT)
    monkeypatch.setattr(runner, "create_recycler", lambda *_, **__: Recycler(limits, {"job"}, lambda: None))
    with make_app(tmp_path, worker=SETTINGS) as app:
        backlog = Backlog(app)
        backlog.release.set()
        drain(app)
        assert backlog.count("attempt > 0") == len(backlog.started) < QUICK_COUNT + SLOTS


def test_prefetched_job_does_not_inherit_context_variables_from_its_slots_last_job(tmp_path: Path) -> None:
    tenant: contextvars.ContextVar[object] = contextvars.ContextVar("tenant", default=None)
    inherited = []
    with make_app(tmp_path, worker=SETTINGS) as app:

        @app.handler("job")
        async def job(context: Context, number: int) -> None:
            inherited.append(tenant.get())
            tenant.set(number)

        enqueue_jobs(app, JOB_COUNT)
        drain(app)
    assert inherited == [None] * JOB_COUNT


@pytest.mark.promise("prefetch-only-safe-work")
def test_tenant_whose_jobs_cannot_be_prefetched_gets_its_share(app: Redrive) -> None:
    tenants: list[str] = []

    @app.handler("job")
    async def job(context: Context, payload: None) -> None:
        tenants.append(context.tenant)

    policies = {"plain": JOBS, "other": JOBS, "careful": full_policy(on_unknown="hold")}
    counts = {"plain": 200, "other": 200, "careful": 50}
    app.enqueue_many(
        [JobSpec("job", None, n, tenant=name, policy=policies[name]) for name in counts for n in range(counts[name])]
    )
    drain(app)
    assert Counter(tenants[: 3 * 50 + 2 * SLOTS])["careful"] == 50
    assert len(tenants) == 450


def test_webhooks_use_their_own_slots_beside_prefetched_jobs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOOK_SECRET", SECRET)
    monkeypatch.setattr(prefetch, "MAX_WAIT_S", NEVER_S)
    batches, sent = record_calls(monkeypatch, Prefetcher, "add"), []
    with rig(tmp_path, worker=WorkerSettings(prefetch=True)) as (app, receiver):
        app.destinations.add("shop", settings(receiver.url(), policy=full_policy(max_attempts=1)))

        @app.handler("job")
        def job(context: Context, number: int) -> None:
            if number % 100 == 0:
                app.publish("order.paid", {}, event_id=number)
            sent.append(len(receiver.got))
            time.sleep(0.005)

        enqueue_jobs(app, 1000)
        drain(app)
    assert batches
    assert sent[-1] > 0, "the webhooks waited for the whole backlog"
    assert len(receiver.got) == 10


def test_high_priority_jobs_that_cannot_be_prefetched_keep_their_priority(tmp_path: Path) -> None:
    priorities: list[int] = []
    with make_app(tmp_path, worker=SETTINGS) as app:

        async def job(context: Context, priority: int) -> None:
            priorities.append(priority)

        app.handler("urgent", pool="mail", priority=0, max_attempts=1)(job)
        app.handler("bulk", pool="mail", priority=3)(job)
        app.enqueue_many([JobSpec(name, level, n) for name, level in (("bulk", 3), ("urgent", 0)) for n in range(100)])
        drain(app)
    assert priorities == [0] * 100 + [3] * 100


@pytest.mark.postgres
@pytest.mark.parametrize("lost_responses", [1, 2])
def test_lost_response_neither_exceeds_the_slots_nor_costs_an_attempt(
    postgres: PostgresServer, database: str, lost_responses: int
) -> None:
    with Proxy.start(postgres.url()) as proxy, closing(Redrive(proxy.url_of(database), worker=SETTINGS)) as app:
        app.init()
        backlog = Backlog(app)
        backlog.release.set()
        fault = proxy.cut_after("FROM redrive.reserve_prefetch", nth=3, times=lost_responses)
        run(app, lambda stop: backlog.finish())
        assert fault.done


def test_short_jobs_need_less_than_one_claim_or_write_of_outcomes_per_two_jobs(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Redrive(url, worker=WorkerSettings(slots=16, prefetch=True)) as app:
        app.init()

        @app.handler("job")
        async def job(context: Context, number: int) -> None:
            await asyncio.sleep(0.005 + number % 10 * 0.005)

        app.enqueue_many([JobSpec("job", number, number, tenant=f"t{number}") for number in range(600)])
        claims = record_calls(monkeypatch, type(app.ledger), "claim")
        writes = record_calls(monkeypatch, type(app.ledger), "close_attempts")
        drain(app)
    assert len(claims) < 600 * 0.2
    assert len(claims) + len(writes) < 600 * 0.5
