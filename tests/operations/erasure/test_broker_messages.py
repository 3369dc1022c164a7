"""The messages that a broker still has after their tenant's erasure, or after their dead letters were cancelled."""

import asyncio
import secrets
import time
from contextlib import ExitStack, aclosing, closing

import bullmq
import pytest
from tests.support.import_rig import Rabbit, Sqs
from tests.support.source_rig import Source, running_worker
from tests.support.table_scan import find_text, read_tables
from tests.support.waiting import until, until_async

from redrive import UNIQUE, Redrive
from redrive.brokers.dead_letters.importer import Importer
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.domain.units import DAY
from redrive.ledger.tables.retention import RetentionRules

pytestmark = [pytest.mark.slow, pytest.mark.promise("erased-messages-stay-out")]
RULES = RetentionRules.parse({"delivered": "1d", "cancelled": "1d", "dead": "1d", "identity": "30d"})
on_bullmq = pytest.mark.parametrize("shop", ["bullmq"], indirect=True)


class Shop:
    """An application that sends to the queue ``orders``, whose consumer fails every message."""

    def __init__(self, stack, request, url):
        self.kind, self.url, self.skipped_us = request.param, url, 0
        if self.kind == "bullmq":
            self.table = {"kind": "bullmq", "url": request.getfixturevalue("redis_url"), "queue": secrets.token_hex(4)}
        elif self.kind == "sqs":
            self.broker = stack.enter_context(closing(Sqs(request.getfixturevalue("sqs_url"))))
            self.table = self.broker.table
        else:
            self.broker = stack.enter_context(closing(Rabbit(request.getfixturevalue("rabbitmq_url"))))
            self.table = self.broker.table()
        app = Redrive(url, queues={"orders": self.table}, clock=lambda: time.time_ns() // 1000 + self.skipped_us)
        self.app = stack.enter_context(app)
        self.app.init()

    def send(self, *tenants, key=UNIQUE):
        for tenant in tenants:
            self.app.send("orders", f'{{ "email": "{tenant}@example.com" }}', key=key, tenant=tenant)
        self.app.run(burst=True)

    def fail(self, count, new_data=None):
        if self.kind == "bullmq":
            asyncio.run(self._fail_jobs(count, new_data))
        elif self.kind == "sqs":
            until(lambda: not self.broker.receive())
        else:
            self.broker.consume(self.broker.orders, reject=True)
            until(lambda: self.broker.depth(self.broker.dead) == count)

    async def _fail_jobs(self, count, new_data):
        """Retry the failed jobs, and fail them and the waiting ones."""

        async def process(job, token):
            if new_data:
                await job.updateData(new_data)
            raise KeyError

        async def have_failed():
            return await queue.getJobCountByTypes("failed") == count

        options = {"connection": self.table["url"]}
        queue = bullmq.Queue(self.table["queue"], options)
        await queue.retryJobs()
        worker = bullmq.Worker(self.table["queue"], process, options)
        await until_async(have_failed)
        await worker.close(force=True)  # otherwise it can wait forever for a read that it has just begun
        await queue.close()

    def import_tenants(self):
        """Import as a worker that has just started, and return the tenants of the open dead letters."""

        async def main():
            source = DeadLetterSource.of(self.app.queues, "orders")
            async with aclosing(Importer(self.app.ledger, source, "test")) as importer:
                await importer.run()

        asyncio.run(main())
        return sorted(letter.tenant for letter in self.app.operations.dead_letters().items)

    def purge(self, *days):
        for count in days:
            self.skipped_us += count * DAY
            self.app.operations.purge(RULES, actor="test")

    def erase(self):
        report = self.app.erase_tenant("acme", reason="account closed")
        assert report.state == "done"
        return report


@pytest.fixture(params=["bullmq", pytest.param("rabbitmq", marks=pytest.mark.rabbitmq), "sqs"])
def shop(request, url):
    with ExitStack() as stack:
        application = Shop(stack, request, url)
        yield application
        assert application.app.operations.verify().ok


@pytest.mark.full_except("bullmq-sqlite", "sqs-postgres-purged")
@pytest.mark.parametrize("history", ["imported", "unread", "purged", "waiting"])
def test_erased_tenants_messages_are_not_imported(shop, history):
    shop.send("acme", "acme", "globex")
    if history != "waiting":
        shop.fail(3)
    if history == "imported":
        assert shop.import_tenants() == ["acme", "acme", "globex"]
    if history == "purged":
        shop.purge(2)
    report = shop.erase()
    if history == "waiting":
        shop.fail(3)
    assert shop.import_tenants() == ["globex"]
    shop.purge(40, 40)
    assert shop.import_tenants() == ["globex"]
    tables = read_tables(shop.url)
    assert not find_text(tables, "acme@")
    assert {row["tenant"] for row in tables["message_tombstone"]} == {""}
    assert "broker_messages" in {remainder.kind for remainder in report.remaining}


@on_bullmq
@pytest.mark.full_except("sqlite")
def test_job_whose_dead_letter_outlived_the_record_of_its_sending_stays_erased(shop):
    shop.send("acme")
    shop.fail(1)
    assert shop.import_tenants() == ["acme"]
    shop.purge(2, 40)
    shop.erase()
    assert shop.import_tenants() == []


@on_bullmq
@pytest.mark.full_except("sqlite")
def test_erased_job_is_not_imported_after_its_data_was_updated(shop):
    shop.send("acme")
    shop.erase()
    shop.fail(1, {"email": "acme@example.com", "step": 2})
    assert shop.import_tenants() == []


@pytest.mark.parametrize("shop", ["sqs"], indirect=True)
@pytest.mark.full_except("sqlite")
def test_new_tenant_of_the_same_name_can_send_the_same_message(shop):
    shop.send("acme", key="order")
    shop.fail(1)
    shop.erase()
    assert shop.import_tenants() == []
    shop.send("acme", key="order")
    shop.fail(1)
    assert shop.import_tenants() == ["acme"]


@pytest.mark.full_except("sqlite-redis-stream")
@pytest.mark.parametrize("kind", ["redis-stream", pytest.param("rabbitmq", marks=pytest.mark.rabbitmq), "sqs"])
def test_erased_tenants_messages_are_not_consumed(request, url, kind, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    source, shipped = Source(kind, request), []
    table = source.create(tenant="shop")["orders"]
    sending = {name: value for name, value in table.items() if name not in ("consume", "tenant")}
    with Redrive(url, queues={"orders": sending}) as app:
        app.init()
        for tenant, order in (("acme", 1), ("globex", 2), ("acme", 3)):
            app.send("orders", {"shop": tenant, "order": order}, key=order, tenant=tenant)
        app.run(burst=True)
        app.erase_tenant("acme", reason="account closed")
    with Redrive(url, queues={"orders": table}) as app:
        app.handler("ship")(lambda context, payload: shipped.append(payload["order"]))
        with running_worker(app):
            until(lambda: 2 in shipped and not source.remaining())
            app.send("orders", {"shop": "acme", "order": 3}, key=3, tenant="acme")  # a new tenant of that name
            until(lambda: 3 in shipped and not source.remaining())
    assert (shipped, source.remaining(), source.dead_bodies()) == ([2, 3], 0, [])


@on_bullmq
@pytest.mark.full_except("sqlite")
@pytest.mark.parametrize("failures", [1, 2])
def test_cancelled_bullmq_job_reopens_only_if_it_fails_again(shop, failures):
    shop.send("acme", "default")
    for _ in range(failures):
        shop.fail(2)
        assert shop.import_tenants() == ["acme", "default"]
    dead_letters = shop.app.operations.dead_letters().items
    shop.app.cancel(tuple(dead.delivery for dead in dead_letters), dead=True, reason="obsolete")
    shop.purge(20, 40)
    assert shop.import_tenants() == []
    shop.fail(2)
    assert len(shop.import_tenants()) == 2
