"""Peeking, limited imports, corrections, resends and replays to another queue, on real brokers."""

import json
import re
import secrets
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import amqp
import pytest
import redis
from botocore.client import BaseClient
from botocore.exceptions import ClientError
from starlette.testclient import TestClient
from tests.support.broker_rig import connect, node_worker
from tests.support.cli_rig import ok, run
from tests.support.import_rig import (
    REPLAY,
    TIMEOUT_S,
    Rabbit,
    Sqs,
    configure,
    consuming,
    import_letters,
    stored_bodies,
    worker,
)
from tests.support.waiting import until

from redrive import Redrive
from redrive.brokers.adapters import sqs_dead_letters
from redrive.brokers.broker import OutgoingMessage
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.message import QueueMessage

pytestmark = pytest.mark.slow

WAIT = ("--wait", f"{TIMEOUT_S}s")
CONFIRM = ("--reason", "fixed", "--yes", "-o", "json")


@pytest.fixture(autouse=True)
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    monkeypatch.chdir(tmp_path)
    with Redrive() as application:
        yield application


@pytest.fixture
def rabbit(rabbitmq_url: str) -> Iterator[Rabbit]:
    with closing(Rabbit(rabbitmq_url)) as broker:
        yield broker


@pytest.fixture
def spare(rabbitmq_url: str) -> Iterator[Rabbit]:
    with closing(Rabbit(rabbitmq_url)) as broker:
        yield broker


def peek(*options: str) -> list[Any]:
    return ok("dead", "peek", "orders", *options, "-o", "json").json["items"]


def newest_dead_letter() -> str:
    return ok("dead", "list", "-o", "jsonl").lines[0]["delivery"]


def audit_actions() -> list[str]:
    return [entry["action"] for entry in ok("ledger", "audit", "list", "-o", "jsonl").lines]


def fill_sqs(sqs: Sqs, count: int, **fields: str) -> None:
    for number in range(count):
        fifo = {"MessageDeduplicationId": str(number)} if fields else {}
        sqs.client.send_message(QueueUrl=sqs.dead, MessageBody=str(number), **fields, **fifo)


def sqs_counts(sqs: Sqs) -> tuple[int, int]:
    """Return the numbers of visible and hidden dead letters."""
    attributes = sqs.client.get_queue_attributes(QueueUrl=sqs.dead, AttributeNames=["All"])["Attributes"]
    return int(attributes["ApproximateNumberOfMessages"]), int(attributes["ApproximateNumberOfMessagesNotVisible"])


def intercept_sqs(monkeypatch: pytest.MonkeyPatch, respond: Callable[[str, Any], Any]) -> None:
    """Let ``respond`` answer SQS requests, or raise. Those for which it returns None reach the emulator."""
    call = BaseClient._make_api_call
    monkeypatch.setattr(sqs_dead_letters, "RETRY_DELAYS_S", (0, 0))
    monkeypatch.setattr(
        BaseClient, "_make_api_call", lambda client, name, fields: respond(name, fields) or call(client, name, fields)
    )


def sqs_error(code: str, status: int) -> ClientError:
    return ClientError({"Error": {"Code": code}, "ResponseMetadata": {"HTTPStatusCode": status}}, "request")


@pytest.mark.promise("peek-loses-nothing")
def test_rabbitmq_peek_keeps_every_message_in_order_and_refuses_a_quorum_queue(rabbit: Rabbit) -> None:
    rabbit.fail([b"\xff", b"two", b"three"], application_headers={"task": "charge", "id": "1"})
    configure(orders=rabbit.table())
    assert peek("--dry-run") == []
    assert audit_actions() == []
    first, second = peek("--limit", "2")
    assert (first["payload"]["body"], second["payload"]["body"]) == ({"$bytes": "/w=="}, "two")
    assert (first["origin"], first["task"], first["category"]) == (rabbit.orders, "charge", "consumer_rejected")
    assert (audit_actions(), stored_bodies()) == (["queue.peeked"], [])
    until(lambda: rabbit.depth(rabbit.dead) == 3)
    assert "two" in ok("dead", "peek", "orders", "--limit", "2").out
    until(lambda: rabbit.depth(rabbit.dead) == 3)
    returned = [(message.body, message.delivery_info["redelivered"]) for message in rabbit.consume(rabbit.dead)]
    assert returned == [(b"\xff", True), (b"two", True), (b"three", False)]

    rabbit.channel.queue_delete(rabbit.dead)
    rabbit.dead += ".quorum"
    configure(orders=rabbit.table())
    arguments = {"x-queue-type": "quorum", "x-delivery-limit": 1}
    rabbit.channel.queue_declare(rabbit.dead, durable=True, auto_delete=False, arguments=arguments)
    rabbit.publish(rabbit.dead, b"fragile")
    until(lambda: rabbit.depth(rabbit.dead) == 1)
    for _ in range(3):
        assert "it is a quorum queue" in run("dead", "peek", "orders", "-o", "json").error["message"]
    assert [message.delivery_info["redelivered"] for message in rabbit.consume(rabbit.dead)] == [False]


@pytest.mark.full
def test_rabbitmq_import_with_a_limit_receives_no_other_message(rabbit: Rabbit) -> None:
    rabbit.fail([b"%d" % number for number in range(105)])
    configure(orders=rabbit.table())
    assert import_letters("--limit", "102")["imported"] == 102
    remaining = [(message.body, message.delivery_info["redelivered"]) for message in rabbit.consume(rabbit.dead)]
    assert remaining == [(b"102", False), (b"103", False), (b"104", False)]


@pytest.mark.parametrize("suffix", ["", pytest.param(".fifo", marks=pytest.mark.full)])
def test_sqs_peek_and_limited_import_leave_the_other_messages_visible(sqs_url: str, suffix: str) -> None:
    with closing(Sqs(sqs_url, suffix)) as sqs:
        fill_sqs(sqs, 4, **({"MessageGroupId": "g"} if suffix else {}))
        configure(orders=sqs.table)
        assert [item["payload"]["body"] for item in peek("--limit", "2")] == ["0", "1"]
        assert sqs_counts(sqs) == (4, 0)
        assert (import_letters("--limit", "3")["imported"], sqs_counts(sqs)) == (3, (1, 0))


@pytest.mark.full
def test_sqs_peek_is_refused_if_reads_could_move_a_message_or_hide_it_from_a_replay(sqs_url: str) -> None:
    with closing(Sqs(sqs_url)) as sqs, closing(Sqs(sqs_url)) as other:
        configure(orders={**sqs.table, "dead": other.name})
        assert run("dead", "peek", "orders", "-o", "json").error["code"] == "conflict"
        fill_sqs(sqs, 1)
        configure(orders={**sqs.table, "idempotent": True})
        import_letters()
        assert run(*REPLAY, "--wait", "0s").json["under_way"] == 1
        assert run("dead", "peek", "orders", "-o", "json").error["code"] == "conflict"


def test_sqs_import_retries_server_errors(sqs_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    failed: set[str] = set()

    def fail_once(operation: str, fields: Any) -> Any:
        if operation not in failed:
            failed.add(operation)
            if operation == "DeleteMessageBatch":
                return {"Failed": [{"Id": "0", "Code": "InternalError", "SenderFault": False}]}
            raise sqs_error("InternalError", 500)
        return None

    with closing(Sqs(sqs_url)) as sqs:
        fill_sqs(sqs, 1)
        configure(orders=sqs.table)
        intercept_sqs(monkeypatch, fail_once)
        assert (import_letters("--limit", "1")["imported"], sqs_counts(sqs)) == (1, (0, 0))
    assert failed >= {"ReceiveMessage", "DeleteMessageBatch", "GetQueueAttributes"}


@pytest.mark.parametrize("denied", ["request", pytest.param("entry", marks=pytest.mark.full)])
def test_sqs_import_fails_if_deleting_is_denied(sqs_url: str, monkeypatch: pytest.MonkeyPatch, denied: str) -> None:
    def deny(operation: str, fields: Any) -> Any:
        if operation != "DeleteMessageBatch":
            return None
        if denied == "request":
            raise sqs_error("AccessDenied", 403)
        return {"Failed": [{"Id": "0", "Code": "AccessDenied", "SenderFault": True}]}

    with closing(Sqs(sqs_url)) as sqs:
        fill_sqs(sqs, 1)
        configure(orders=sqs.table)
        intercept_sqs(monkeypatch, deny)
        result = run("dead", "import", "orders", "-o", "json")
    assert (result.code != 0, result.error["code"], len(stored_bodies())) == (True, "broker", 1)
    assert "sqs:DeleteMessage" in result.error["hint"]


@pytest.mark.full
def test_message_of_unknown_origin_is_replayed_to_another_queue_and_resent(rabbit: Rabbit, spare: Rabbit) -> None:
    message = amqp.Message(b"\xff", application_headers={"n": 1}, correlation_id="c1")
    rabbit.channel.basic_publish(message, rabbit.exchange, "order.paid")
    until(lambda: rabbit.consume(rabbit.orders))
    until(lambda: rabbit.consume(rabbit.sibling, reject=True))
    until(lambda: rabbit.depth(rabbit.dead))
    configure(orders=rabbit.table(), spare=spare.table(watch="1s"))
    assert import_letters()["unknown_origin"] == 1
    move = (*REPLAY, "--to", "spare", "--allow-in-doubt")
    assert ok(*move, "--dry-run").json["preview"]["to"] == "spare"
    with worker(), consuming(lambda: spare.consume(spare.orders), 2) as copies:
        replay = ok(*move, *WAIT).json["id"]
        ok("resend", copies[0].headers["redrive-id"], *CONFIRM, *WAIT)
    moved, resent = copies
    for copy in (moved, resent):
        assert (copy.body, copy.headers["n"], copy.properties["correlation_id"]) == (b"\xff", 1, "c1")
        assert copy.delivery_info["routing_key"] == "order.paid"
    assert [rabbit.depth(rabbit.orders), rabbit.depth(rabbit.sibling), spare.depth(spare.sibling)] == [0, 0, 0]
    assert ok("dead", "count", "-o", "json").json["total"] == 0
    for command in (
        ("show", replay),
        ("replay", "items", replay),
        ("show", moved.headers["redrive-id"]),
        (
            "ledger",
            "verify",
        ),
    ):
        ok(*command)


@pytest.mark.full
def test_replay_to_a_broken_queue_halts_at_the_canary(rabbit: Rabbit, spare: Rabbit, app: Redrive) -> None:
    rabbit.fail([b"%d" % number for number in range(30)])
    configure(orders=rabbit.table(idempotent=True), spare=spare.table(idempotent=True))
    import_letters()
    replay, received = run(*REPLAY, "--to", "spare", "--wait", "0s").json["id"], []

    def halted() -> bool:
        received.extend(spare.consume(spare.orders, reject=True))
        view = app.plans.show(replay)
        return view.state == "halted" and not view.progress.in_flight

    with worker():
        until(halted, TIMEOUT_S)
    counts = {group["destination"]: group["count"] for group in ok("dead", "count", "-o", "jsonl").lines}
    assert (len(received), counts, rabbit.depth(rabbit.orders)) == (20, {"orders": 10, "spare": 20}, 0)
    ok("ledger", "verify")


@pytest.mark.full
def test_sqs_message_is_corrected_and_another_is_replayed_to_a_second_queue(sqs_url: str) -> None:
    attributes = {"n": {"DataType": "Number.int", "StringValue": "1"}}
    with closing(Sqs(sqs_url, visibility_s=600)) as sqs, closing(Sqs(sqs_url, visibility_s=600)) as other:
        for body in ("moved", "bad"):
            sqs.client.send_message(QueueUrl=sqs.dead, MessageBody=body, MessageAttributes=attributes)
        configure(orders=sqs.table, spare={**other.table, "watch": "1s"})
        import_letters()
        correct = ("correct", newest_dead_letter(), "--allow-in-doubt", "--reason", "typo", "-o", "json")
        assert run(*correct, "-", "--dry-run", stdin=b"\xff").error["code"] == "payload_invalid"
        assert ok(*correct, "not JSON", "--dry-run").json["dry_run"]
        ok(*correct, "not JSON")
        with worker(), consuming(other.receive, 1) as moved:
            ok(*REPLAY, "--to", "spare", "--allow-in-doubt", *WAIT)
            received = [*until(sqs.receive), *moved]
    assert [(item["Body"], item["MessageAttributes"]["n"]) for item in received] == [
        ("not JSON", attributes["n"]),
        ("moved", attributes["n"]),
    ]
    ok("ledger", "verify")


@pytest.mark.full
def test_console_replays_to_another_queue_and_corrects_and_resends_a_message(sqs_url: str) -> None:
    with closing(Sqs(sqs_url, visibility_s=600)) as sqs, closing(Sqs(sqs_url, visibility_s=600)) as other:
        queues = {"orders": {**sqs.table, "idempotent": True}, "spare": {**other.table, "idempotent": True}}
        fill_sqs(sqs, 2)
        configure(**queues)
        import_letters()
        with Redrive(queues=queues) as app, worker():
            browser = TestClient(Console(app), headers={"sec-fetch-site": "same-origin"})
            browser.post("/sign-in", data={"token": app.tokens.create("ops", Role.ADMIN)[0]})

            def submit(path: str) -> str:
                page = browser.get(path).text
                action = re.findall(r'<form class="next" method="post" action="([^"]+)"', page)[0]
                form = dict(re.findall(r'name="(seen-\w+)" value="([^"]+)"', page))
                pacing = {"rate": "10", "canary": "20", "halt": "5", "attempts": "3", "reason": "fixed"}
                response = browser.post(action.replace("&amp;", "&"), data=form | pacing)
                assert "/redrives/rdr_" in str(response.url), response.text
                return response.text

            path = f"/deliveries/{newest_dead_letter()}/correct"
            assert re.search(r">\s*1</textarea>", browser.post(path, data={"load": ""}).text)
            corrected = browser.post(path, data={"payload": "one", "reason": "typo", "allow_in_doubt": "on"}).url.path
            assert [item["Body"] for item in until(sqs.receive)] == ["one"]
            until(lambda: "/resends/new?delivery=" in browser.get(corrected).text)
            submit(f"/resends/new?delivery={corrected.rpartition('/')[2]}")
            assert [item["Body"] for item in until(sqs.receive)] == ["one"]

            assert "to=spare" in browser.get("/redrives/new?destination=orders").text
            assert "spare" in submit("/redrives/new?destination=orders&to=spare")
            assert [item["Body"] for item in until(other.receive)] == ["0"]


@pytest.mark.full
def test_bullmq_job_trimmed_by_remove_on_fail_is_replayed_from_the_ledger(app: Redrive, redis_url: str) -> None:
    table = {"kind": "bullmq", "url": redis_url, "queue": secrets.token_hex(4)}
    node_worker(table, 0)
    configure(orders={**table, "watch": "10m", "idempotent": True})
    options = {"name": "charge", "attempts": 1, "removeOnFail": 1}
    with connect(table) as client, redis.Redis.from_url(redis_url) as server:
        client.publish([OutgoingMessage(QueueMessage(b'{"order":7}', options), "order-7")])
        jobs = node_worker(table, 1, "fail")
        assert [item["id"] for item in peek()] == ["order-7"]
        import_letters()
        original = newest_dead_letter()
        client.publish([OutgoingMessage(QueueMessage(b'{"order":8}', options), "order-8")])
        node_worker(table, 1, "fail")
        assert not server.exists(f"bull:{table['queue']}:order-7")
        assert import_letters("--limit", "1")["imported"] == 1
        with worker():
            replay = run("replay", original, *CONFIRM, "--wait", "0s").json["id"]
            assert node_worker(table, 1, "fail") == jobs
            until(lambda: app.plans.show(replay).failed, TIMEOUT_S)
        assert [reason.why for reason in app.releases.reasons(replay)] == ["job_failed"]
        assert json.loads(server.hget(f"bull:{table['queue']}:order-7", "opts"))["removeOnFail"] == 1


@pytest.mark.full
def test_bullmq_job_is_replayed_to_another_queue_and_corrected_there(app: Redrive, redis_url: str) -> None:
    table, other = ({"kind": "bullmq", "url": redis_url, "queue": secrets.token_hex(4)} for _ in range(2))
    node_worker(table, 0)
    node_worker(other, 0)
    configure(orders=table, spare={**other, "watch": "10m"})
    with connect(table) as client:
        client.publish([OutgoingMessage(QueueMessage(b'{"order":"7"}', {"name": "charge", "attempts": 1}), "order-7")])
    node_worker(table, 1, "fail")
    import_letters()
    with worker():
        replay = run(*REPLAY, "--to", "spare", "--allow-in-doubt", "--wait", "0s").json["id"]
        (moved,) = node_worker(other, 1, "fail")
        until(lambda: app.plans.show(replay).failed, TIMEOUT_S)
        ok("correct", newest_dead_letter(), '{"order":7}', "--allow-in-doubt", "--reason", "typo")
        (corrected,) = node_worker(other, 1)
    assert [(job["name"], job["data"], job["attempts"]) for job in (moved, corrected)] == [
        ("charge", {"order": "7"}, 1),
        ("charge", {"order": 7}, 1),
    ]
    ok("ledger", "verify")


@pytest.mark.full
def test_bullmq_flow_jobs_are_copied_only_after_redis_has_lost_them(app: Redrive, redis_url: str) -> None:
    table, other = ({"kind": "bullmq", "url": redis_url, "queue": secrets.token_hex(4)} for _ in range(2))
    node_worker(table, 2, "flow")
    configure(orders={**table, "idempotent": True}, spare={**other, "idempotent": True})
    import_letters()
    original = newest_dead_letter()
    resend = ("resend", original, *CONFIRM, "--dry-run")
    assert run(*REPLAY, "--to", "spare", "--dry-run").json["left_out"] == {"in_flow": 2}
    assert run(*resend).json["left_out"] == {"in_flow": 1}
    assert run("correct", original, "{}", "--reason", "typo").code == 6
    assert newest_dead_letter() == original

    with redis.Redis.from_url(redis_url) as server:
        server.delete(*server.keys(f"bull:{table['queue']}:*"))
    with worker():
        replay = run("replay", original, *CONFIRM, "--wait", "0s").json["id"]
        until(lambda: app.plans.show(replay).failed, TIMEOUT_S)
    assert app.preview_resend(original).selected == 1
