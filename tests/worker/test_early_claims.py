"""A worker with many free slots sends its next claim before it starts the last claim's jobs."""

import asyncio
import random
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from typing import Any

import pytest
from tests.support.engine_support import assert_verified, drain, enqueue_jobs, running_worker
from tests.support.services.postgres import PostgresServer
from tests.support.services.proxy import Proxy
from tests.support.waiting import DEADLINE_S, until_async
from tests.worker.deliveries import count_deliveries

from redrive import Context, Redrive, WorkerSettings
from redrive.domain.ports import ClaimResult
from redrive.errors import LedgerBusy
from redrive.runtime import runner
from redrive.worker.claim_planner import SMALL_CLAIM
from redrive.worker.recycling import Recycler

pytestmark = [pytest.mark.slow, pytest.mark.promise("worker-claims-free-slots")]
SLOTS = 2 * SMALL_CLAIM
SETTINGS = WorkerSettings(slots=SLOTS, drain_s=DEADLINE_S)
JOB_COUNT = 5 * SMALL_CLAIM
SUCCEEDED_AT_ONCE = "disposition = 2 AND attempt = 1"


class Backlog:
    """Jobs that run until ``may_finish`` is set. The second claim's response waits for ``may_respond``."""

    def __init__(self, app: Redrive) -> None:
        self.app = app
        self.started: list[int] = []
        self.claim_count = self.claims_before_first_job = self.unfinished = self.peak = 0
        self.may_finish, self.may_respond = asyncio.Event(), asyncio.Event()
        self._claim, app.ledger.claim = app.ledger.claim, self.claim
        app.handler("job")(self.run)
        enqueue_jobs(app, JOB_COUNT)

    async def claim(self, *arguments: Any, **options: Any) -> ClaimResult:
        self.claim_count += 1
        claimed = await self._claim(*arguments, **options)
        self.unfinished += len(claimed.leases)
        self.peak = max(self.peak, self.unfinished)
        if self.claim_count == 2:
            await self.may_respond.wait()
        return claimed

    async def run(self, context: Context, number: int) -> None:
        self.claims_before_first_job = self.claims_before_first_job or self.claim_count
        self.started.append(number)
        await self.work()
        self.unfinished -= 1

    async def work(self) -> None:
        await self.may_finish.wait()

    async def fill_slots_and_finish(self) -> None:
        self.may_respond.set()
        async with running_worker(self.app):
            await until_async(lambda: len(self.started) >= SLOTS)
            self.may_finish.set()
            await until_async(lambda: len(self.started) >= JOB_COUNT)

    def assert_ran_once(self, count: int) -> None:
        """Check that ``count`` jobs ran, after an early claim, and that no other job is leased or lost an attempt."""
        assert self.claims_before_first_job == 2
        assert len(self.started) == len(set(self.started)) == count_deliveries(self.app, SUCCEEDED_AT_ONCE) == count
        assert count_deliveries(self.app, "disposition = 0 AND attempt = 0") == JOB_COUNT - count
        assert_verified(self.app)


@pytest.fixture
def app(url: str) -> Iterator[Redrive]:
    with Redrive(url, worker=SETTINGS) as application:
        application.init()
        yield application


@pytest.mark.parametrize("slots", [SLOTS, SLOTS + 51])
def test_early_claim_uses_only_free_slots(app: Redrive, slots: int) -> None:
    app.worker_settings = replace(SETTINGS, slots=slots)
    backlog = Backlog(app)
    asyncio.run(backlog.fill_slots_and_finish())
    backlog.assert_ran_once(JOB_COUNT)
    assert backlog.peak <= slots


def test_shutdown_returns_the_jobs_of_an_early_claim(app: Redrive, drains: list[Any]) -> None:
    backlog = Backlog(app)

    async def main() -> None:
        async with running_worker(app) as stop:
            await until_async(lambda: backlog.unfinished == SLOTS and len(backlog.started) == SMALL_CLAIM)
            stop.set()
            await until_async(lambda: drains)
            backlog.may_respond.set()
            backlog.may_finish.set()

    asyncio.run(main())
    backlog.assert_ran_once(SMALL_CLAIM)


def test_recycling_worker_runs_its_early_claim_and_sends_no_other(
    app: Redrive, monkeypatch: pytest.MonkeyPatch
) -> None:
    backlog = Backlog(app)
    recycler = Recycler(WorkerSettings(max_jobs=SMALL_CLAIM), {"job"}, on_due=backlog.may_respond.set)
    monkeypatch.setattr(runner, "create_recycler", lambda *_, **__: recycler)
    backlog.may_finish.set()
    drain(app)
    backlog.assert_ran_once(SLOTS)


@pytest.mark.postgres
@pytest.mark.parametrize("lost_responses", [1, 2])
def test_lost_response_to_an_early_claim_neither_exceeds_the_slots_nor_costs_an_attempt(
    postgres: PostgresServer, database: str, lost_responses: int
) -> None:
    with Proxy.start(postgres.url()) as proxy, closing(Redrive(proxy.url_of(database), worker=SETTINGS)) as app:
        app.init()
        backlog = Backlog(app)
        fault = proxy.cut_after("FROM redrive.reserve(", nth=2, times=lost_responses)
        asyncio.run(backlog.fill_slots_and_finish())
        assert fault.done
        backlog.assert_ran_once(JOB_COUNT)
        assert backlog.peak == SLOTS


@pytest.mark.critical
@pytest.mark.parametrize("prefetch", [False, True])
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.full) for seed in range(1, 6))])
def test_every_job_runs_once_despite_random_durations_and_failed_claims(
    app: Redrive, seed: int, prefetch: bool
) -> None:
    generator = random.Random(seed)
    failing_claims = generator.sample(range(3, 8), 2)

    class RandomBacklog(Backlog):
        async def claim(self, *arguments: Any, **options: Any) -> ClaimResult:
            if self.claim_count + 1 in failing_claims:
                self.claim_count += 1
                raise LedgerBusy("busy")
            return await super().claim(*arguments, **options)

        async def work(self) -> None:
            await asyncio.sleep(generator.choice([0, 0, 0.005, 0.05]))

    app.worker_settings = replace(SETTINGS, slots=SLOTS + generator.randrange(50), prefetch=prefetch)
    backlog = RandomBacklog(app)
    backlog.may_respond.set()
    drain(app)
    backlog.assert_ran_once(JOB_COUNT)
    assert prefetch or backlog.peak <= app.worker_settings.slots
