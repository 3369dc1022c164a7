"""``app.send`` and the built-in queue handlers, from the ledger to a real broker."""

import asyncio
import contextlib
import json
import sqlite3
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest.mock import ANY

import psycopg
import pytest
from tests.support.broker_rig import connect, new_queue, node_worker
from tests.support.cli_rig import ok, spawn, wait_for_exit
from tests.support.services.process import free_port
from tests.support.waiting import until

from redrive import JobSpec, Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.domain.message import ID_HEADER
from redrive.errors import Conflict, InvalidInput, TooMuchWaiting
from redrive.operations.limits.scopes import scope_options

pytestmark = pytest.mark.slow

Factory = Callable[..., Redrive]


@pytest.fixture
def create(tmp_path: Path) -> Iterator[Factory]:
    with contextlib.ExitStack() as stack:

        def factory(table: dict[str, Any], ledger: str = f"sqlite:///{tmp_path}/ledger.db", **options: Any) -> Redrive:
            app = stack.enter_context(Redrive(ledger, queues={"orders": table}, **options))
            app.init()
            return app

        yield factory


@pytest.mark.parametrize("kind", ["rabbitmq", "sqs", "sqs.fifo", "redis-stream"])
@pytest.mark.promise("send-transactional")
def test_only_committed_messages_are_published(
    request: pytest.FixtureRequest, create: Factory, tmp_path: Path, kind: str
) -> None:
    table = new_queue(request, kind)
    app = create(table)
    with contextlib.closing(sqlite3.connect(tmp_path / "ledger.db")) as connection:
        for key, end in (("rolled back", connection.rollback), ("committed", connection.commit)):
            connection.execute("BEGIN IMMEDIATE")
            text = app.send("orders", key, key=key, headers={"trace": "t"}, connection=connection)
            end()
    assert not app.send("orders", "committed", key="committed", headers={"trace": "t"}).created
    with pytest.raises(Conflict):
        app.send("orders", "committed", key="committed", headers={"trace": "other"})
    job = app.enqueue("queue.orders", {"n": 1}, key=1)
    assert not asyncio.run(app.send_async("orders", {"n": 1}, key=1)).created
    app.send("orders", "later", key=2, delay="1h")
    with connect(table) as client:
        client.setup()
        asyncio.run(app.work(burst=True))
        assert client.depth().ready == 2
        assert {item.message.body: item.message.headers for item in client.take(2)} == {
            b"committed": {"trace": "t", ID_HEADER: text.delivery_id, "redrive-check": ANY},
            b'{"n":1}': {ID_HEADER: job.delivery_id, "redrive-check": ANY},
        }
    view = app.operations.show(job.delivery_id)
    assert (view.disposition, view.destination, view.attempt) == ("delivered", "orders", 1)


def test_id_of_an_earlier_replay_is_not_published(request: pytest.FixtureRequest, create: Factory) -> None:
    table = new_queue(request, "redis-stream")
    app = create(table)
    sent = app.send("orders", "forwarded", headers={"redrive-replay-id": "dlv_1"})
    asyncio.run(app.work(burst=True))
    with connect(table) as client:
        assert client.take(1)[0].message.headers == {ID_HEADER: sent.delivery_id, "redrive-check": ANY}
    assert app.operations.verify().ok


@pytest.mark.full
def test_job_sent_to_a_bullmq_queue_is_run_by_a_nodejs_worker(request: pytest.FixtureRequest, create: Factory) -> None:
    table = new_queue(request, "bullmq")
    node_worker(table, 0)
    app = create(table)
    job = app.send("orders", {"n": 1}, key=1, headers={"name": "ship", "attempts": 3})
    asyncio.run(app.work(burst=True))
    assert node_worker(table, 1) == [{"id": job.delivery_id, "name": "ship", "data": {"n": 1}, "attempts": 3}]


def test_messages_enqueued_in_a_postgres_transaction_by_sql_or_python_reach_the_broker(
    request: pytest.FixtureRequest, create: Factory, database: str
) -> None:
    table = new_queue(request, "redis-stream", max_message=10)
    app = create(table, database)
    asyncio.run(app.work(burst=True))  # registers the handler's policy for SQL
    with psycopg.connect(database) as connection:
        for payload in ("[1]", '["over the limit"]'):
            query = "SELECT redrive.enqueue('queue.orders', %s, key => %s, destination => 'orders')"
            connection.execute(query, (payload, payload))
        app.send("orders", b"\xff\x00", key="binary", connection=connection)
    asyncio.run(app.work(burst=True))
    with connect(table) as client:
        assert {item.message.body for item in client.receive(10, 0)} == {b"[1]", b"\xff\x00"}
    assert [letter.category for letter in app.operations.dead_letters().items] == ["payload_invalid"]


@pytest.mark.promise("send-outage-keeps-message")
def test_broker_outage_exhausts_retries_but_keeps_the_message_payload(create: Factory) -> None:
    url = f"amqp://127.0.0.1:{free_port()}"
    app = create({"kind": "rabbitmq", "url": url, "policy": {"max_attempts": 3, "base": 0.01}})
    job = app.send("orders", "kept", key=1, headers={"trace": "t"})
    asyncio.run(app.work(until_idle=True))
    attempts = app.operations.attempts(job.delivery_id)
    assert [(attempt.outcome, attempt.category) for attempt in attempts] == [("retryable", "connect")] * 3
    assert json.loads(app.operations.payload(job.delivery_id)[1]) == {"body": "kept", "headers": {"trace": "t"}}
    with pytest.raises(InvalidInput, match="headers"):
        app.correct(job.delivery_id, {"n": 1}, reason="test")
    assert app.operations.show(job.delivery_id).disposition == "dead"


@pytest.mark.promise("send-limits")
def test_pauses_and_limits_apply_to_outgoing_broker_messages(request: pytest.FixtureRequest, create: Factory) -> None:
    table = new_queue(request, "redis-stream")
    app = create(table, limits={"destination": {"orders": {"rate": "1/h", "max_waiting": 2}}})
    for key in (1, 2):
        app.send("orders", "a", key=key)
    gate = Gate(GateKind.DESTINATION, "orders")
    app.pause(**scope_options(gate), reason="test")
    with connect(table) as client:
        asyncio.run(app.work(burst=True))
        assert client.depth().ready == 0
        with pytest.raises(TooMuchWaiting):
            app.send("orders", "a", key=3)
        app.resume(**scope_options(gate), reason="test")
        asyncio.run(app.work(burst=True))
        assert client.depth().ready == 1


def test_message_can_be_sent_to_a_broker_with_only_a_config_file(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    table = new_queue(request, "rabbitmq")
    monkeypatch.chdir(tmp_path)
    lines = [f"{name} = {json.dumps(value)}" for name, value in table.items()]
    Path("redrive.toml").write_text("\n".join(["[queues.orders]", *lines]))
    with connect(table) as client:
        client.setup()
        runs = [ok("init"), ok("enqueue", "queue.orders", "[1]", "--key", "1")]
        runs += [ok("worker", "--burst"), ok("config")]
        (item,) = client.take(1)
    assert item.message.body == b"[1]"
    assert item.message.properties == {"content_type": "application/json", "delivery_mode": 2, "message_id": item.id}
    assert "guest" not in repr(runs)
    assert b"guest" not in b"".join(file.read_bytes() for file in tmp_path.glob("redrive.db*"))


@pytest.mark.full
def test_killed_workers_lose_no_message(request: pytest.FixtureRequest, create: Factory, tmp_path: Path) -> None:
    table = new_queue(request, "redis-stream")
    app = create(table)
    lines = [f"{name} = {json.dumps(value)}" for name, value in table.items()]
    (tmp_path / "redrive.toml").write_text("\n".join([f'ledger = "{app.url}"', "lease = 5", "[queues.orders]", *lines]))
    jobs = app.enqueue_many(JobSpec("queue.orders", number, key=number) for number in range(3000))
    with connect(table) as client:
        for _ in range(3):
            before = client.depth().ready
            with spawn("worker", cwd=tmp_path) as worker:
                try:
                    until(lambda before=before: client.depth().ready > min(before, len(jobs) - 1), 120)
                finally:
                    worker.kill()
        assert wait_for_exit(spawn("worker", "--until-idle", cwd=tmp_path), 240).code == 0
        copies = Counter(item.message.headers[ID_HEADER] for item in client.take(client.depth().ready))
    assert copies.keys() == {job.delivery_id for job in jobs}
    assert all(count <= app.operations.show(name).attempt for name, count in copies.items() if count > 1)
    assert app.operations.verify().ok


def test_fifo_queue_accepts_different_messages_with_one_key_from_two_ledgers(
    request: pytest.FixtureRequest, create: Factory, tmp_path: Path
) -> None:
    table = new_queue(request, "sqs.fifo")
    with connect(table) as client:
        client.setup()
        for service in ("orders", "billing"):
            app = create(table, f"sqlite:///{tmp_path}/{service}.db")
            app.send("orders", service, key=1)
            app.send("orders", "same body", key=2, headers={"from": service})
            app.run(burst=True)
        assert client.depth().ready == 4


def test_bullmq_job_whose_id_belongs_to_a_different_job_is_a_dead_letter(
    request: pytest.FixtureRequest, create: Factory, tmp_path: Path
) -> None:
    table, states = new_queue(request, "bullmq"), {}
    for service in ("orders", "billing"):
        app = create(table, f"sqlite:///{tmp_path}/{service}.db")
        jobs = [
            app.send("orders", {"from": service}, key=1),
            app.send("orders", {}, key=2, headers={"name": service}),
            app.send("orders", {"from": service}, key=service),
            *(app.send("orders", body, key=str(body)) for body in ({"é": 1.5}, [], 0, None)),  # true duplicates
        ]
        app.run(burst=True)
        states[service] = [app.operations.show(job.delivery_id).disposition for job in jobs]
    assert states == {"orders": ["delivered"] * 7, "billing": ["dead"] * 2 + ["delivered"] * 5}
