"""Importing and replaying the dead letters of real brokers, with a configuration file and no application code."""

import json
import os
import random
import secrets
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from starlette.testclient import TestClient
from tests.support.broker_rig import node_worker
from tests.support.cli_rig import ok, run, spawn, wait_for_exit
from tests.support.import_rig import (
    REPLAY,
    TIMEOUT_S,
    Rabbit,
    Sqs,
    configure,
    consuming,
    import_letters,
    running,
    stored_bodies,
    worker,
)
from tests.support.waiting import until

from redrive import Redrive
from redrive.brokers.dead_letters import formats, importer
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.errors import LedgerUnavailable
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    """A view of the project's ledger that knows nothing about its queues."""
    monkeypatch.chdir(tmp_path)
    with Redrive() as application:
        yield application


@pytest.fixture
def rabbit(rabbitmq_url: str) -> Iterator[Rabbit]:
    with closing(Rabbit(rabbitmq_url)) as broker:
        yield broker


def start_replay(app: Redrive, **filters: Any) -> str:
    """Start a replay as a person at a terminal would."""
    selection = Selection(DeadLetterFilter(destination="orders", **filters), allow_in_doubt=True)
    return app.plans.create(selection, reason="fixed", start=True, attended=True).id


def replay_all(app: Redrive) -> ReplayView:
    replay = start_replay(app)
    until(lambda: app.plans.show(replay).state == "done", TIMEOUT_S)
    return app.plans.show(replay)


def test_rabbitmq_dead_letters_appear_in_the_console_and_return_to_their_origin(rabbit: Rabbit, app: Redrive) -> None:
    bodies = [b"\xff\x00binary", b"twin", b"other work"]
    headers = {"task": "<b>charge</b>", "id": "1", "price": 1766622000.123, "nested": {"list": [1, "two"]}}
    rabbit.fail(
        [*bodies, b"twin"], application_headers={**headers, "CC": ["order.copy"]}, correlation_id="c1", priority=3
    )
    configure(orders=rabbit.table(watch="1s"))
    assert import_letters("--dry-run")["depth"] == 4
    assert stored_bodies() == []
    assert "imported 3 " in ok("dead", "import", "orders").out
    assert rabbit.depth(rabbit.dead) == 0

    listed = ok("dead", "list", "--scope", headers["task"], "--category", "consumer_rejected", "-o", "jsonl").lines
    assert len(listed) == 3
    assert rabbit.orders in ok("show", "--timeline", listed[0]["delivery"]).out
    browser = TestClient(Console(app), headers={"sec-fetch-site": "same-origin"})
    browser.post("/sign-in", data={"token": app.tokens.create("ops", Role.ADMIN)[0]})
    for path in ("/deliveries?state=dead", f"/deliveries/{listed[0]['delivery']}"):
        page = browser.get(path).text
        assert "&lt;b&gt;charge" in page
        assert "consumer_rejected" in page
    for path in ("/", "/redrives/new?destination=orders"):
        assert browser.get(path).status_code == 200

    assert run(*REPLAY).json["left_out"] == {"in_doubt": 3}
    with worker(), consuming(lambda: rabbit.consume(rabbit.orders), 3) as returned:
        report = ok(*REPLAY, "--allow-in-doubt", "--wait", f"{TIMEOUT_S}s").json
    assert "not seen again" in browser.get(f"/redrives/{report['id']}").text
    assert sorted(message.body for message in returned) == sorted(bodies)
    assert {message.headers.pop("redrive-id") for message in returned} == {
        dead_letter["delivery"] for dead_letter in listed
    }
    for message in returned:
        del message.headers["redrive-check"]
        original_properties = {"application_headers": headers, "correlation_id": "c1", "priority": 3}
        assert message.properties == {**original_properties, "delivery_mode": 2}
        assert message.delivery_info["routing_key"] == "order.paid"
    assert rabbit.depth(rabbit.sibling) == 0
    ok("ledger", "verify")


@pytest.mark.promise("import-replay-watched")
@pytest.mark.full
def test_replay_to_a_broken_consumer_halts_after_the_trial_batch_and_sends_nothing_to_other_queues(
    rabbit: Rabbit, app: Redrive
) -> None:
    rabbit.fail([b"%d" % number for number in range(60)])
    configure(orders=rabbit.table(idempotent=True))
    import_letters()
    replay, received = run(*REPLAY, "--wait", "0s").json["id"], []

    def halted() -> bool:
        received.extend(rabbit.consume(rabbit.orders, reject=True))
        return app.plans.show(replay).state == "halted"

    with worker():
        until(halted, TIMEOUT_S)
    view = app.plans.show(replay)
    assert (len(received), view.failed, view.delivered, view.progress.remaining) == (20, 20, 0, 40)
    assert [rabbit.depth(queue) for queue in (rabbit.orders, rabbit.sibling, rabbit.dead)] == [0, 0, 0]
    assert ok("dead", "count", "-o", "json").json["total"] == 60
    ok("ledger", "verify")


@pytest.mark.full
def test_dead_letter_from_an_unconfigured_queue_is_replayable_once_the_queue_is_added(
    rabbit: Rabbit, app: Redrive
) -> None:
    rabbit.publish(rabbit.sibling, b"invoice")
    until(lambda: rabbit.consume(rabbit.sibling, reject=True))
    until(lambda: rabbit.depth(rabbit.dead))
    configure(orders=rabbit.table())
    assert import_letters()["unknown_origin"] == 1
    assert run(*REPLAY, "--allow-in-doubt").json["left_out"] == {"unknown_origin": 1}
    configure(orders=rabbit.table(watch="1s"), invoices=rabbit.table(queue=rabbit.sibling))
    import_letters()
    with worker(), consuming(lambda: rabbit.consume(rabbit.sibling), 1) as returned:
        assert replay_all(app).delivered == 1
    assert [message.body for message in returned] == [b"invoice"]
    assert rabbit.depth(rabbit.orders) == 0


@pytest.mark.critical
@pytest.mark.parametrize(("count", "kills"), [(800, 3), pytest.param(10_000, 20, marks=pytest.mark.full)])
@pytest.mark.promise("import-loses-nothing")
def test_importing_under_sigkills_loses_nothing(rabbit: Rabbit, app: Redrive, count: int, kills: int) -> None:
    bodies = [b"%d" % number for number in range(count)]
    for body in bodies:
        rabbit.publish(rabbit.dead, body)
    until(lambda: rabbit.depth(rabbit.dead) == count)
    configure(orders=rabbit.table())

    def stored() -> int:
        return app.ledger.read_sync(lambda tx: tx.rows("SELECT count(*) FROM delivery"))[0][0]

    for kill in range(kills):
        # The third kind of kill comes at a random moment, unless the failpoint is reached first.
        point = ("enqueue.before_commit:2", "enqueue.after_commit:2", "enqueue.after_commit:3")[kill % 3]
        before, process = stored(), spawn("dead", "import", "orders", cwd=Path.cwd(), REDRIVE_FAILPOINT=point)
        if kill % 3 == 2:
            until(lambda before=before: stored() > before, TIMEOUT_S)
            time.sleep(random.Random(kill).uniform(0, 0.03))
            process.kill()
        assert wait_for_exit(process, TIMEOUT_S).code == -signal.SIGKILL
    import_letters()
    letters = stored_bodies()
    assert sorted(body for body, category in letters if category != "possible_copy") == sorted(bodies)
    assert 0 < len(letters) - count <= kills * importer.BATCH_SIZE
    assert rabbit.depth(rabbit.dead) == 0
    ok("ledger", "verify")


def test_import_keeps_messages_unacknowledged_and_retries_while_the_ledger_is_down(
    rabbit: Rabbit, monkeypatch: pytest.MonkeyPatch
) -> None:
    rabbit.fail([b"one"])
    configure(orders=rabbit.table())
    store, depths = importer.store, []

    def flaky(*arguments: Any) -> Any:
        depths.append(rabbit.depth(rabbit.dead))
        if len(depths) < 3:
            raise LedgerUnavailable("connection lost")
        return store(*arguments)

    monkeypatch.setattr(importer, "store", flaky)
    import_letters()
    assert (depths, stored_bodies()) == ([0, 0, 0], [(b"one", "consumer_rejected")])


def test_an_oversized_message_stays_in_the_broker_and_stops_the_import(
    rabbit: Rabbit, app: Redrive, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(formats, "MAX_BODY", 5)  # RabbitMQ 4 refuses messages above the real limit
    rabbit.fail([b"small", b"too large"])
    configure(orders=rabbit.table())
    assert run("dead", "import", "orders", "-o", "json").error["code"] == "conflict"
    assert stored_bodies() == [(b"small", "consumer_rejected")]
    assert app.ledger.read_sync(foreign_letters.queues)["orders"].stopped
    assert run("status", "-o", "json").json["queues"][0]["state"] == "import_stopped"
    assert [message.body for message in until(lambda: rabbit.consume(rabbit.dead))] == [b"too large"]
    import_letters()
    assert app.ledger.read_sync(foreign_letters.queues)["orders"].stopped is None


def test_dead_letter_import_reads_no_messages_in_a_dry_run_or_for_an_unsuitable_queue(
    rabbit: Rabbit, app: Redrive
) -> None:
    rabbit.fail([b"one"])
    configure(orders=rabbit.table(), plain={"kind": "rabbitmq", "url": rabbit.url})
    assert import_letters("--dry-run")["depth"] == 1
    for name in ("plain", "missing"):
        assert run("dead", "import", name, "-o", "json").error["param"] == "queue"
    assert [message.delivery_info["redelivered"] for message in rabbit.consume(rabbit.dead)] == [False]


@pytest.mark.full
def test_sqs_message_at_the_attribute_limit_is_replayed_unchanged_and_tracked(sqs_url: str, app: Redrive) -> None:
    attributes = {f"n{number}": {"DataType": "Number.int", "StringValue": str(number)} for number in range(9)}
    attributes["raw"] = {"DataType": "Binary", "BinaryValue": b"\x00\xff"}
    with closing(Sqs(sqs_url, ".fifo")) as sqs:
        fifo = {"MessageGroupId": "g", "MessageDeduplicationId": "d"}
        sqs.client.send_message(QueueUrl=sqs.url, MessageBody="order 7", MessageAttributes=attributes, **fifo)
        until(sqs.receive)
        configure(orders={**sqs.table, "idempotent": True, "watch": "10m"})
        until(lambda: not sqs.receive() and import_letters()["imported"])
        replay = run(*REPLAY, "--wait", "0s").json["id"]
        with worker():
            (returned,) = until(sqs.receive, TIMEOUT_S)
            until(lambda: not sqs.receive() and app.plans.show(replay).failed, TIMEOUT_S)
    assert (returned["Body"], returned["MessageAttributes"]) == ("order 7", attributes)
    assert returned["Attributes"]["MessageGroupId"] == "g"


@pytest.mark.parametrize("broker", ["rabbitmq", pytest.param("sqs", marks=pytest.mark.full)])
@pytest.mark.full
def test_a_celery_task_fails_again_and_succeeds_after_a_fix(
    broker: str, app: Redrive, request: pytest.FixtureRequest
) -> None:
    if broker == "rabbitmq":
        rabbit = request.getfixturevalue("rabbit")
        table, settings = rabbit.table(), {"broker_url": rabbit.url, "arguments": rabbit.arguments}
    else:
        endpoint = request.getfixturevalue("sqs_url")
        with closing(Sqs(endpoint, visibility_s=2)) as sqs:
            options = {"is_secure": False, "wait_time_seconds": 1, "predefined_queues": {sqs.name: {"url": sqs.url}}}
        url = endpoint.replace("http://", "sqs://testing:testing@")
        table, settings = sqs.table, {"broker_url": url, "broker_transport_options": options}
    Path("celery.json").write_text(json.dumps({**settings, "task_default_queue": table["queue"]}))
    configure(orders={**table, "import": True, "watch": "10m"})
    celery = ("-m", "celery", "-A", "tests.brokers.celery_shop", "worker", "--pool", "solo")
    quiet = ("--without-gossip", "--without-mingle", "--without-heartbeat")
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])}
    with running(sys.executable, *celery, *quiet, env=environment), worker():
        until(lambda: app.operations.dead_letters().items, TIMEOUT_S)
        assert replay_all(app).failed == 1
        Path("charged").touch()
        Path("fixed").touch()
        start_replay(app, scope="shop.charge")
        assert until(Path("charged").read_text, TIMEOUT_S) == "task-7 7\n"
    rows = app.ledger.read_sync(lambda tx: tx.rows("SELECT job_id, expires_at > 0, replays FROM foreign_letter"))
    assert rows == [("task-7", True, 0), ("task-7", True, 1)]


@pytest.mark.full
def test_a_bullmq_job_stays_in_the_failed_set_and_is_retried_in_place(app: Redrive, redis_url: str) -> None:
    table = {"kind": "bullmq", "url": redis_url, "queue": secrets.token_hex(4)}
    node_worker(table, 0)
    configure(orders={**table, "watch": "10m"})
    with Redrive(queues={"orders": table}) as producer:
        producer.send("orders", {"order": 7}, key="7", headers={"name": "charge"})
    with worker():
        jobs = node_worker(table, 1, "fail")
        assert [import_letters()["imported"] for _ in range(2)] == [1, 0]
        assert import_letters("--dry-run")["depth"] == 1
        replay = start_replay(app, scope="charge", category="job_failed")
        assert node_worker(table, 1, "fail") == jobs
        until(lambda: app.plans.show(replay).failed, TIMEOUT_S)
        start_replay(app)
        assert node_worker(table, 1) == jobs
    assert not any(b"broken consumer" in file.read_bytes() for file in Path().glob("redrive.db*"))
