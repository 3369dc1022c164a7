"""A delivered webhook's outcome waits briefly for others, unless other work depends on it."""

import asyncio
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    ReceivedRequest,
    Receiver,
    Reply,
    loopback_policy,
    running_worker,
    settings,
    show_delivery,
)
from tests.support.virtual_time import VirtualLoop, run
from tests.support.waiting import DEADLINE_S, until_async

from redrive import Redrive, Timeouts
from redrive.domain.delivery import AttemptCompletion, CompletionStatus
from redrive.domain.outcome import DELIVERED
from redrive.worker import closer
from redrive.worker.closer import OutcomeWriter

pytestmark = pytest.mark.promise("worker-batched-closes")

SLOW_S = 3 * DEADLINE_S


class TimingLedger:
    """Records the millisecond at which each batch is written, and its deliveries."""

    def __init__(self) -> None:
        self.batches: list[tuple[int, list[int]]] = []

    async def close_attempts(self, worker: int, closings: list[AttemptCompletion]) -> list[CompletionStatus]:
        self.batches.append((round(asyncio.get_running_loop().time() * 1000), [entry.seq for entry in closings]))
        return [CompletionStatus.APPLIED] * len(closings)


def add(writer: OutcomeWriter, *seqs: int, duration_us: int = 1_000_000, can_wait: bool = True) -> None:
    for seq in seqs:
        writer.add(AttemptCompletion(seq, 1, 0, 1, 0, 0, DELIVERED, 0.0, duration_us), can_wait=can_wait)


def add_with_permit(writer: OutcomeWriter) -> None:
    writer.limited_seqs.add(2)
    add(writer, 2)


@pytest.mark.parametrize(
    ("after_10_ms", "batch"),
    [
        pytest.param(lambda writer: add(writer, 2), (50, [1, 2]), id="another delayed outcome"),
        pytest.param(lambda writer: add(writer, 2, duration_us=20_000), (15, [1, 2]), id="short attempt"),
        pytest.param(lambda writer: add(writer, 2, can_wait=False), (10, [1, 2]), id="urgent outcome"),
        pytest.param(add_with_permit, (10, [1, 2]), id="permit"),
        pytest.param(lambda writer: add(writer, *range(2, 33)), (10, [*range(1, 33)]), id="large batch"),
        pytest.param(OutcomeWriter.shorten_retries, (10, [1]), id="shutdown"),
    ],
)
def test_delayed_outcome_is_written_at_the_earliest_deadline(
    after_10_ms: Callable[[OutcomeWriter], None], batch: tuple[int, list[int]]
) -> None:
    ledger: Any = TimingLedger()

    async def main() -> None:
        writer = OutcomeWriter(ledger, 1, lambda: None)
        running = asyncio.create_task(writer.run())
        await asyncio.sleep(0)
        add(writer, 1)
        await asyncio.sleep(0.01)
        after_10_ms(writer)
        await asyncio.sleep(1)
        running.cancel()

    run(VirtualLoop(0), main())
    assert ledger.batches == [batch]


@pytest.mark.slow
@pytest.mark.parametrize("dialect", ["sqlite", "postgres"])
def test_webhook_in_a_sequence_is_not_delayed(
    dialect: str, request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(closer, "_MAX_DELAY_S", SLOW_S)
    monkeypatch.setattr(closer, "_DELAY_SHARE", 1e9)
    url = f"sqlite:///{tmp_path / 'ledger.db'}" if dialect == "sqlite" else request.getfixturevalue("database")
    release = threading.Event()

    def respond(received: ReceivedRequest, number: int) -> Reply:
        if received.path == "/slow":
            release.wait(SLOW_S)
        return 200

    with Receiver(respond) as receiver, Redrive(url, address_policy=loopback_policy(receiver.port)) as app:
        app.init()
        timeouts = Timeouts(first_byte=SLOW_S, total=SLOW_S)
        for tenant in ("slow", "quick"):
            hooks = settings(receiver.url(f"/{tenant}"), secrets=(), timeouts=timeouts)
            app.destinations.add("hooks", hooks, tenant=tenant)

        def publish(number: int, tenant: str = "quick", **options: Any) -> str:
            (delivery_id,) = app.publish("order.paid", number, event_id=number, tenant=tenant, **options).deliveries
            return delivery_id

        def is_delivered(delivery_id: str) -> bool:
            return show_delivery(app, delivery_id).disposition == "delivered"

        async def main() -> None:
            publish(0, "slow")
            async with running_worker(app):
                try:
                    await until_async(lambda: receiver.to("/slow"))
                    publish(1, sequence="order")
                    last = publish(2, sequence="order", version=2)
                    await until_async(lambda: is_delivered(last))
                    plain = publish(3)
                    await until_async(lambda: len(receiver.to("/quick")) == 3)
                    publish(4)
                    await until_async(lambda: len(receiver.to("/quick")) == 4)
                    assert not is_delivered(plain)
                finally:
                    release.set()
                await until_async(lambda: is_delivered(plain))

        asyncio.run(main())
