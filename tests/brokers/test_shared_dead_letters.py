"""Applications and ledgers that share a broker's dead-letter queue."""

import asyncio
from collections.abc import Iterator
from contextlib import ExitStack, closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from botocore.client import BaseClient
from botocore.exceptions import ClientError
from tests.support.cli_rig import ok, run
from tests.support.duties import run_duties
from tests.support.import_rig import Rabbit, configure, import_letters, stored_bodies
from tests.support.services.brokers import RabbitServer
from tests.support.source_rig import Source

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


@pytest.mark.parametrize("kind", ["rabbitmq", "sqs"])
def test_second_ledger_is_warned_and_refused_until_the_claim_is_deleted(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    source = Source(kind, request)

    def use_ledger(name: str) -> None:
        (tmp_path / name).mkdir(exist_ok=True)
        monkeypatch.chdir(tmp_path / name)
        source.create()
        ok("init")

    use_ledger("dispatch")
    assert "another ledger" not in run("check").out
    use_ledger("payment")
    import_letters()
    assert "another ledger" not in run("check").out
    use_ledger("dispatch")
    source.publish([1], to=source.dead)
    assert "another ledger" in run("check").out
    refusal = run("dead", "import", "orders", "-o", "json").error
    assert stored_bodies() == []
    if kind == "rabbitmq":
        source.client.default_channel.exchange_delete(refusal["hint"].split()[-1])
    else:
        *_, queue_url, _, tag = refusal["hint"].split()
        source.client.untag_queue(QueueUrl=queue_url, TagKeys=[tag])
    assert import_letters()["imported"] == 1
    use_ledger("payment")
    assert "another ledger" in run("dead", "import", "orders").err


@pytest.mark.parametrize("kind", [pytest.param("rabbitmq", marks=pytest.mark.full), "sqs"])
def test_import_that_may_not_claim_leaves_the_message_of_an_unconfigured_queue_in_the_broker(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    monkeypatch.chdir(tmp_path)
    broker_url = ""
    if kind == "rabbitmq":
        stack = ExitStack()
        request.addfinalizer(stack.close)
        server = stack.enter_context(RabbitServer())
        broker_url = server.url
        server.control("set_permissions", "guest", *[r"^(orders-|amq\.default)"] * 3)
    source, call = Source(kind, request, broker_url), BaseClient._make_api_call
    table = source.create()["orders"]

    def deny_tags(client: Any, operation: str, arguments: Any) -> Any:
        if operation == "ListQueueTags":
            denial = {"Error": {"Code": "AccessDenied"}, "ResponseMetadata": {"HTTPStatusCode": 403}}
            raise ClientError(denial, operation)
        return call(client, operation, arguments)

    monkeypatch.setattr(BaseClient, "_make_api_call", deny_tags)
    configure(orders=table)
    source.publish([1], {"x-original-queue": "invoices"}, to=source.dead)
    source.publish([2], {"x-original-queue": source.queue}, to=source.dead)
    assert "invoices" in run("dead", "import", "orders", "-o", "json").error["message"]
    assert [body for body, _ in stored_bodies()] == [b"2"]
    status = run("status", "-o", "json").json["queues"][0]
    assert (status["state"], status["dead_messages"]) == ("import_stopped", 1)
