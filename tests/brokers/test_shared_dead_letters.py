"""Applications and ledgers that share a broker's dead-letter queue."""

import asyncio
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime

import pytest
from tests.support.duties import run_duties
from tests.support.import_rig import Rabbit

from redrive import Redrive
from redrive.brokers.dead_letters.background import import_duties
from redrive.ledger.stats.duties import DutyKind
from redrive.ledger.tables import foreign_letters
from redrive.testing import Clock

pytestmark = pytest.mark.slow


@pytest.fixture
def rabbit(rabbitmq_url: str) -> Iterator[Rabbit]:
    with closing(Rabbit(rabbitmq_url)) as broker:
        yield broker


@pytest.mark.parametrize("is_outdated", [False, True])
def test_worker_without_import_leaves_the_importer_role_to_a_worker_with_it(
    rabbit: Rabbit, url: str, is_outdated: bool
) -> None:
    clock = Clock(datetime.now(UTC))
    with (
        Redrive(url, clock=clock, queues={"orders": rabbit.table(idempotent=True)}) as sender,
        Redrive(url, clock=clock, queues={"orders": rabbit.table(**{"import": True})}) as importer,
        asyncio.Runner() as runner,
    ):
        importer.init()
        run_duties(importer, DutyKind.IMPORTS)
        clock.advance("1m" if is_outdated else "1s")
        (duty,) = import_duties(sender.ledger, sender.queues, exits_when_idle=False)
        try:
            runner.run(duty.run_once())
            assert sender.ledger.read_sync(foreign_letters.queues)["orders"].idempotent == is_outdated
            rabbit.fail([b"1"])
            run_duties(importer, DutyKind.IMPORTS)
        finally:
            runner.run(duty.close())
        assert (len(importer.operations.dead_letters().items), rabbit.depth(rabbit.dead)) == (1, 0)
