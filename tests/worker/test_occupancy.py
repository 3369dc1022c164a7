"""How a worker with default slots claims a backlog, in virtual time."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from tests.support import virtual_time
from tests.support.engine_support import SECRET, enqueue_jobs, loopback_policy, make_app, settings

from redrive import Context, Redrive, WorkerSettings
from redrive.domain.delivery import Lease
from redrive.domain.handlers import WEBHOOK
from redrive.domain.outcome import DELIVERED, Outcome
from redrive.domain.ports import ClaimResult
from redrive.worker import claim_planner, slots
from redrive.worker.engine import Worker
from redrive.worker.maintenance import Maintenance
from redrive.worker.queues.database import DatabaseMechanism

pytestmark = pytest.mark.slow
SETTINGS = WorkerSettings()._for_threads()
STATEMENT_US = 5000
JOB_COUNT, WARM_UP = 600, 100


def short_s(number: int) -> float:
    return 0.005 + 0.045 * (number * 7919 % 1009) / 1008


class Rig(DatabaseMechanism):
    """A worker whose claims are recorded, and whose webhooks succeed without a request."""

    def __init__(self, loop: virtual_time.VirtualLoop, app: Redrive) -> None:
        super().__init__(app.ledger)
        self.loop, self.app = loop, app
        self.claims: list[list[str]] = []
        """The handlers of each finished claim's deliveries."""

    async def receive(self, *arguments: Any, **options: Any) -> ClaimResult:
        claimed = await super().receive(*arguments, **options)
        self.claims.append([lease.handler for lease in claimed.leases])
        return claimed

    def run_jobs(self) -> None:
        async def send(lease: Lease, guard: object) -> Outcome:
            return DELIVERED

        async def main() -> None:
            webhooks = SimpleNamespace(name=WEBHOOK, envelope_versions={1}, execute=send)
            worker = Worker(
                self.app.ledger,
                self,
                {**self.app._handlers, WEBHOOK: webhooks},
                name="wrk_test",
                settings=SETTINGS,
                random=self.app._random,
                sync_extend=self.app.ledger.extend_sync,
                webhook_slots=SETTINGS._webhook_limit,
            )
            await worker.run(Maintenance([], self.app._random), until_idle=True)

        enqueue_jobs(self.app, JOB_COUNT)
        virtual_time.run(self.loop, asyncio.wait_for(main(), 30))


@pytest.fixture
def rig(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Rig]:
    monkeypatch.setenv("HOOK_SECRET", SECRET)
    monkeypatch.setattr(virtual_time, "SOON_US", (STATEMENT_US, STATEMENT_US))
    make_app(tmp_path, clock=lambda: virtual_time.EPOCH_US).close()
    with (
        virtual_time.virtual_time(monkeypatch, seed=1) as loop,
        virtual_time.open_app(loop, f"sqlite:///{tmp_path}/ledger.db", address_policy=loopback_policy(8443)) as app,
    ):
        for module in (claim_planner, slots):
            monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=loop.time))
        yield Rig(loop, app)


def test_short_jobs_slot_waits_only_for_the_claim_in_flight_and_its_own(rig: Rig) -> None:
    starts: list[float] = []

    @rig.app.handler("job")
    async def job(context: Context, number: int) -> None:
        starts.append(rig.loop.time())
        await asyncio.sleep(short_s(number))

    rig.run_jobs()
    slot_s = (starts[-1] - starts[WARM_UP]) * SETTINGS.slots
    idle_s = slot_s - sum(map(short_s, range(WARM_UP, JOB_COUNT)))
    assert idle_s / (JOB_COUNT - WARM_UP) < 1.6 * STATEMENT_US / 1e6
    assert rig.claims.count([]) < 12


def test_very_short_jobs_are_claimed_in_full_batches(rig: Rig) -> None:
    @rig.app.handler("job")
    async def job(context: Context, number: int) -> None:
        await asyncio.sleep(number % 4 * 0.0005)

    rig.run_jobs()
    assert len(rig.claims) <= JOB_COUNT // SETTINGS.slots + 3


def test_webhooks_behind_a_backlog_of_short_jobs_start_with_the_next_claim(rig: Rig) -> None:
    rig.app.destinations.add("shop", settings("http://127.0.0.1:8443/"))
    published_after: list[int] = []

    @rig.app.handler("job")
    async def job(context: Context, number: int) -> None:
        if number % 70 == 69:
            rig.app.publish("order.paid", {}, event_id=number)
            published_after.append(len(rig.claims))
        await asyncio.sleep(short_s(number))

    rig.run_jobs()
    assert [index for index, handlers in enumerate(rig.claims) if WEBHOOK in handlers] == published_after
