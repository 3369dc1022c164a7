"""An isolated process waits for its turn at a full concurrency limit."""

import asyncio
from contextlib import closing
from typing import Any

import pytest
from tests.support.waiting import DEADLINE_S, until_async

from redrive import Context, Policy, Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.domain.ports import ClaimResult, LaneDemand
from redrive.domain.units import HOUR
from redrive.worker.engine import Worker
from redrive.worker.maintenance import Maintenance
from redrive.worker.queues.database import DatabaseMechanism
from redrive.worker.settings import WorkerSettings

pytestmark = [pytest.mark.slow, pytest.mark.promise("permits-go-in-turn")]
ROUTES = [("job", 1)]


class CountingMechanism(DatabaseMechanism):
    claim_count = 0

    async def receive(self, *arguments: Any, **options: Any) -> ClaimResult:
        self.claim_count += 1
        return await super().receive(*arguments, **options)


def test_isolated_worker_outlasts_its_idle_time_while_it_waits_for_a_permit(url: str) -> None:
    attempts = []

    async def job(context: Context, payload: Any) -> None:
        attempts.append(context.attempt)

    async def main(app: Redrive) -> None:
        other = await app.ledger.register_worker("wrk_other", ROUTES)
        for lease_us in (1, HOUR):  # one attempt is lost, and the next fills the limit
            assert (await app.ledger.claim(other, ROUTES, LaneDemand(1), lease_us)).leases
        await app.ledger.reap(100, [0.0], ROUTES)
        due_at = await app.ledger.next_due(ROUTES)
        await until_async(lambda: app.ledger.estimate() > due_at)
        mechanism = CountingMechanism(app.ledger)
        child = Worker(
            app.ledger,
            mechanism,
            dict(app._handlers),
            name="wrk_solo",
            settings=WorkerSettings(slots=1),
            random=app._random,
            sync_extend=app.ledger.extend_sync,
            is_isolated_child=True,
        )
        running = asyncio.create_task(child.run(Maintenance([], app._random), linger_s=0))
        await until_async(lambda: mechanism.claim_count > 3 or running.done())
        await asyncio.to_thread(app.limits.set, Gate(GateKind.HANDLER, "job"), concurrency=2)
        await asyncio.wait_for(running, DEADLINE_S)

    with closing(Redrive(url)) as app:
        app.init()
        app.handler("job", policy=Policy(max_attempts=3, base="1ms", cap="1ms"))(job)
        app.limits.set(Gate(GateKind.HANDLER, "job"), concurrency=1)
        for key in range(2):
            app.enqueue("job", key=key)
        asyncio.run(main(app))
    assert attempts == [2]
