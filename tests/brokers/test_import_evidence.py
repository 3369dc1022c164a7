"""The errors, times, IDs and order of dead letters that real consumers leave in real brokers."""

import asyncio
import secrets
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import boto3
import bullmq
import pytest
from starlette.testclient import TestClient
from tests.support.broker_rig import node_worker
from tests.support.cli_rig import ok
from tests.support.import_rig import configure, consuming, import_letters, running, worker
from tests.support.waiting import until

from redrive import Redrive
from redrive.console import Console
from redrive.domain.actor import Role

pytestmark = pytest.mark.full
DRAMATIQ_APP = """\
import dramatiq
from dramatiq.brokers.rabbitmq import RabbitmqBroker

dramatiq.set_broker(RabbitmqBroker(url={url!r}))


@dramatiq.actor(queue_name={queue!r}, max_retries=1, min_backoff=1, max_backoff=2)
def charge(order):
    return {{}}[order]


dramatiq.Worker(dramatiq.get_broker(), worker_threads=1).start()
with open("message_id", "w") as file:
    file.write(charge.send(7).message_id)
__import__("time").sleep(300)
"""


@pytest.fixture(autouse=True)
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    monkeypatch.chdir(tmp_path)
    with Redrive() as application:
        yield application


async def add_jobs(table: dict[str, Any], count: int) -> None:
    queue = bullmq.Queue(table["queue"], {"connection": table["url"]})
    await queue.addBulk([{"name": "charge", "data": {"order": number}} for number in range(count)])
    await queue.close()


def test_thirty_bullmq_jobs_with_two_errors_form_two_groups(app: Redrive, redis_url: str) -> None:
    table = {"kind": "bullmq", "url": redis_url, "queue": secrets.token_hex(4)}
    asyncio.run(add_jobs(table, 30))
    node_worker(table, 30, "bugs", version=5)
    failed_by = time.time_ns() // 1000
    configure(orders={**table, "store_error_message": True, "idempotent": True})
    assert import_letters()["imported"] == 30

    groups = app.failures.list().groups
    assert [(group.error, group.location, group.dead) for group in groups] == [
        ("RangeError", "node/worker.js:11 in Worker.run", 20),
        ("TypeError", "node/worker.js:10 in Worker.run", 10),
    ]
    assert str(groups[0].message).endswith("of *** is too large")
    assert all(letter.died_at <= failed_by for letter in app.operations.dead_letters().items)
    assert len(ok("dead", "list", "--error", "TypeError", "--location", "node/worker.js:10", "-o", "jsonl").lines) == 10
    assert "node/worker.js:11" in ok("failures").out

    browser = TestClient(Console(app), headers={"sec-fetch-site": "same-origin"})
    browser.post("/sign-in", data={"token": app.tokens.create("ops", Role.ADMIN)[0]})
    (job,) = app.operations.find_by_key("17")
    assert job.id in browser.get("/deliveries", params={"search": "17"}).text
    assert 'id="stack"' in browser.get(f"/deliveries/{job.id}").text
    assert "node/worker.js:11" in ok("show", job.id).out
    assert browser.get("/recover", params=groups[1].filters).status_code == 200
    ok("ledger", "verify")


def test_bullmq_job_belongs_to_the_tenant_that_sent_it_unless_its_data_changed(redis_url: str) -> None:
    table = {"kind": "bullmq", "url": redis_url, "queue": secrets.token_hex(4)}

    async def change_data(job_id: str) -> None:
        queue = bullmq.Queue(table["queue"], {"connection": redis_url})
        await (await bullmq.Job.fromId(queue, job_id)).updateData({"order": 9})
        await queue.close()

    configure(orders=table)
    with Redrive(queues={"orders": table}) as app:
        bodies = {"acme": {"order": 1}, "globex": '{ "order": 2, "name": "Zoë" }', "initech": {"order": 3}}
        ids = [app.send("orders", body, key="order", tenant=tenant).delivery_id for tenant, body in bodies.items()]
        app.run(burst=True)
        asyncio.run(change_data(ids[-1]))
        node_worker(table, 3, "bugs", version=5)
        assert import_letters()["imported"] == 3
        tenants = {letter.key: letter.tenant for letter in app.operations.dead_letters().items}
    assert [tenants[job_id] for job_id in ids] == ["acme", "globex", "default"]


def test_python_bullmq_worker_failure_has_its_class_and_line(app: Redrive, redis_url: str) -> None:
    table = {"kind": "bullmq", "url": redis_url, "queue": secrets.token_hex(4)}

    async def charge(job: Any, token: str) -> None:
        raise LookupError("no card")

    async def fail_job() -> None:
        await add_jobs(table, 1)
        consumer, failed = bullmq.Worker(table["queue"], charge, {"connection": redis_url}), asyncio.Event()
        consumer.on("failed", lambda *_: failed.set())
        await asyncio.wait_for(failed.wait(), 60)
        await consumer.close(force=True)

    asyncio.run(fail_job())
    configure(orders={**table, "store_error_message": True})
    import_letters()
    (group,) = app.failures.list().groups
    location = f"brokers/test_import_evidence.py:{charge.__code__.co_firstlineno + 1} in charge"
    assert (group.error, group.location, group.message) == ("LookupError", location, "no card")


def test_dramatiq_message_has_its_actor_id_exception_and_time(app: Redrive, rabbitmq_url: str) -> None:
    queue, started_at = f"q{secrets.token_hex(4)}", time.time_ns() // 1000
    Path("shop.py").write_text(DRAMATIQ_APP.format(url=rabbitmq_url, queue=queue))
    configure(orders={"kind": "rabbitmq", "url": rabbitmq_url, "queue": queue, "dead": f"{queue}.XQ"})
    with running(sys.executable, Path("shop.py").absolute()):
        until(lambda: Path("message_id").exists() and Path("message_id").read_text())
        until(lambda: import_letters()["imported"])
    (letter,) = app.operations.dead_letters().items
    assert (letter.scope, letter.key, letter.last_error) == ("charge", Path("message_id").read_text(), "KeyError")
    assert str(letter.last_location).endswith("/shop.py:9 in charge")
    assert started_at < letter.died_at < letter.first_queued_at


@pytest.mark.promise("import-keeps-group-order")
def test_sixty_messages_of_a_fifo_group_are_replayed_in_order(app: Redrive, sqs_url: str) -> None:
    name, dead = (f"{word}-{secrets.token_hex(4)}.fifo" for word in ("orders", "dlq"))
    bodies = [str(number) for number in range(60)]
    with closing(boto3.client("sqs", endpoint_url=sqs_url)) as sqs:
        url, dead_url = (
            sqs.create_queue(QueueName=queue, Attributes={"FifoQueue": "true"})["QueueUrl"] for queue in (name, dead)
        )
        for body in bodies:
            sqs.send_message(QueueUrl=dead_url, MessageBody=body, MessageGroupId="g", MessageDeduplicationId=body)
        sent_by = time.time_ns() // 1000
        configure(
            orders={"kind": "sqs", "url": sqs_url, "queue": name, "dead": dead, "idempotent": True, "watch": "1s"}
        )
        assert import_letters()["imported"] == 60
        assert all(letter.died_at <= sent_by for letter in app.operations.dead_letters().items)

        def receive() -> list[str]:
            messages = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10).get("Messages", [])
            for message in messages:
                sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
            return [message["Body"] for message in messages]

        with worker(), consuming(receive, 60) as received:
            ok("replay", "--destination", "orders", "--reason", "fixed", "--yes", "--rate", "100/s", "--wait", "180s")
    assert received == bodies
    ok("ledger", "verify")
