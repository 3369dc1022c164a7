"""The headers, raw bodies, SNS notifications and FIFO order that a consuming handler sees."""

import base64
import json
import sqlite3
import uuid
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from tests.support.cli_rig import ok
from tests.support.policies import full_policy
from tests.support.source_rig import FIXTURES, Source, captured_log

from redrive import InvalidInput, Permanent, Redrive, Retry
from redrive.domain.message import MessageMetadata

QUICK = full_policy(max_attempts=3, base="1ms", cap="5ms")


@pytest.fixture(autouse=True)
def app(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    monkeypatch.chdir(tmp_path)
    ledger = [request.getfixturevalue("database")] if getattr(request, "param", "") == "postgres" else []
    with Redrive(*ledger, max_payload_bytes=2000) as app:
        app.init()
        yield app


both_ledgers = pytest.mark.parametrize(
    "app", ["sqlite", pytest.param("postgres", marks=pytest.mark.full)], indirect=True
)


def consume(app: Redrive, **options: Any) -> list[tuple[Any, MessageMetadata]]:
    """Run a worker until it is idle, and return each job's payload and message."""
    jobs: list[tuple[Any, MessageMetadata]] = []
    app.handler("ship", **options)(lambda ctx, payload: jobs.append((payload, ctx.message)))
    app.run(until_idle=True)
    return jobs


def notification(message: Any, **attributes: Any) -> dict[str, Any]:
    """Wrap a message as SNS does: https://docs.aws.amazon.com/sns/latest/dg/sns-sqs-as-subscriber.html."""
    return {
        "Type": "Notification",
        "MessageId": str(uuid.uuid4()),
        "TopicArn": "arn:aws:sns:us-east-1:123456789012:orders",
        "Message": message if isinstance(message, str) else json.dumps(message),
        "Timestamp": "2026-01-01T00:00:00.000Z",
        "Signature": uuid.uuid4().hex,
        "MessageAttributes": {
            name: {"Type": "Binary", "Value": base64.b64encode(value).decode()}
            if isinstance(value, bytes)
            else {"Type": "String", "Value": value}
            for name, value in attributes.items()
        },
    }


def fifo_source(request: pytest.FixtureRequest) -> Source:
    source = Source("sqs", request)
    source.queue, source.dead = f"{source.queue}.fifo", f"{source.dead}.fifo"
    return source


def publish_groups(source: Source, groups: list[str]) -> None:
    url = source.client.get_queue_url(QueueName=source.queue)["QueueUrl"]
    for number, group in enumerate(groups):
        source.client.send_message(
            QueueUrl=url, MessageBody=str(number), MessageGroupId=group, MessageDeduplicationId=str(number)
        )


@pytest.mark.slow
@both_ledgers
def test_handler_sees_the_route_headers_properties_and_raw_body(request: pytest.FixtureRequest, app: Redrive) -> None:
    source = Source("rabbitmq", request)
    app.add_queues(source.create(exchange=source.queue, routing_key="order.#", body="bytes"))
    headers = {"big": 2**40, "nested": {"list": ["é\x00", b"\xff"]}}
    properties = {"content_type": "application/x-protobuf", "correlation_id": "req-7", "message_id": "m-1"}
    app.send("orders", b"\xff\x00", key=1, headers=headers, routing_key="order.paid", properties=properties)
    app.send("orders", b"", key=2, routing_key="order.empty")
    jobs = dict(consume(app))
    message = jobs[b"\xff\x00"]
    assert (message.exchange, message.routing_key, jobs[b""].routing_key) == (source.queue, "order.paid", "order.empty")
    assert message.headers.items() >= headers.items()
    assert message.properties == properties | {"delivery_mode": 2}
    assert app.operations.verify().ok


@pytest.mark.parametrize("kind", FIXTURES)
@pytest.mark.full
def test_duplicate_with_other_transport_headers_is_deduplicated_and_headers_stay_private(
    request: pytest.FixtureRequest, app: Redrive, kind: str
) -> None:
    source = Source(kind, request)
    app.add_queues(source.create(key="order"))
    source.publish([{"order": 1}], {"token": "hunter2"})
    source.publish([{"order": 1}], {"token": "hunter2", "x-delivery-count": "2"})
    with captured_log() as log:
        ((payload, message),) = consume(app)
    assert (payload, message.headers, source.dead_bodies()) == ({"order": 1}, {"token": "hunter2"}, [])
    delivery_id = app.enqueue("ship", payload, key=1).delivery_id
    shown = [ok("show", delivery_id, *options).out for options in ([], ["-o", "json"], ["--metadata"])]
    assert "hunter2" not in repr([shown, message, log.getvalue()])


@pytest.mark.parametrize(("mode", "stored"), [("auto", [2]), ("always", [1, 2]), ("never", [])])
@pytest.mark.full
def test_store_headers_selects_the_messages_whose_headers_are_stored(
    request: pytest.FixtureRequest, app: Redrive, mode: str, stored: list[int]
) -> None:
    source = Source("rabbitmq", request)
    app.add_queues(source.create(store_headers=mode))
    source.client.Producer().publish([1], source.queue, message_id="plain")
    source.publish([[2]], {"trace": "t"})
    assert sorted(number for (number,), message in consume(app) if message != MessageMetadata()) == stored
    with closing(sqlite3.connect("redrive.db")) as ledger:
        assert ledger.execute("SELECT count(*) FROM job_options").fetchone() == (len(stored),)


@pytest.mark.full
def test_oversized_headers_are_omitted_and_reported(request: pytest.FixtureRequest, app: Redrive) -> None:
    source = Source("redis-stream", request)
    app.add_queues(source.create())
    source.publish([1], {"large": "x" * 3000})
    with captured_log() as log:
        ((payload, message),) = consume(app)
    assert (payload, message.headers, message.truncated, "max_payload" in log.getvalue()) == (1, {}, True, True)


@pytest.mark.full
def test_raw_body_goes_to_the_handlers_decoder_and_cannot_be_corrected(
    request: pytest.FixtureRequest, app: Redrive
) -> None:
    source, seen = Source("redis-stream", request), []
    app.add_queues(source.create(body="bytes"))
    source.publish(["a,b"])

    @app.handler("ship", decoders={1: lambda body: body.split(b",")})
    def ship(ctx: Any, payload: Any) -> None:
        seen.append((ctx.delivery_id, payload))
        raise Permanent("policy")

    app.run(burst=True)
    ((delivery_id, payload),) = seen
    assert payload == [b"a", b"b"]
    with pytest.raises(InvalidInput):
        app.correct(delivery_id, {}, reason="test")


@pytest.mark.full
@both_ledgers
def test_order_published_twice_through_sns_runs_once_with_its_envelope(
    request: pytest.FixtureRequest, app: Redrive
) -> None:
    source, order = Source("sqs", request), {"order": {"id": 1}}
    app.add_queues(source.create(key="order.id", tenant="shop"))
    first = notification(order, shop="acme")
    source.publish([first, notification(order, shop="acme")])
    ((payload, message),) = jobs = consume(app)
    assert (payload, message.headers) == (first, {"shop": "acme"})
    changed = notification(order | {"total": 5}, shop="acme")
    source.publish([notification(order, shop="acme"), changed])
    app.run(burst=True)
    assert (len(jobs), source.remaining(), source.dead_bodies()) == (1, 0, [json.dumps(changed)])


@pytest.mark.slow
@pytest.mark.parametrize("body", ["json", pytest.param("bytes", marks=pytest.mark.full)])
def test_unwrap_sns_passes_the_inner_message_and_its_attributes(
    request: pytest.FixtureRequest, app: Redrive, body: str
) -> None:
    source = Source("sqs", request)
    app.add_queues(source.create(key="id", unwrap_sns=True, body=body))
    keyless = notification({})
    source.publish([*(notification({"id": 1}, raw=b"\xff") for _ in range(2)), keyless, keyless, {"id": 2}])
    with captured_log() as log:
        jobs = consume(app)
    messages = {(json.loads(payload) if body == "bytes" else payload).get("id"): message for payload, message in jobs}
    assert (len(jobs), messages.keys(), source.dead_bodies()) == (3, {1, 2, None}, [])
    assert (messages[1].headers, messages[1].properties["topic_arn"]) == ({"raw": b"\xff"}, keyless["TopicArn"])
    assert log.getvalue().count("'id'") == 1  # the message without the key is reported


@pytest.mark.slow
@pytest.mark.promise("consume-group-order")
@pytest.mark.parametrize(
    ("app", "count"),
    [("sqlite", 12), *(pytest.param(ledger, 60, marks=pytest.mark.full) for ledger in ("sqlite", "postgres"))],
    indirect=["app"],
)
def test_jobs_of_a_fifo_group_run_in_order_despite_retries(
    request: pytest.FixtureRequest, app: Redrive, count: int
) -> None:
    source, finished = fifo_source(request), []
    app.add_queues(source.create(ordered=True))
    publish_groups(source, ["account-1"] * count)

    @app.handler("ship", policy=QUICK)
    async def ship(ctx: Any, number: int) -> None:
        if number % 5 == 0 and ctx.attempt == 1:
            raise Retry
        finished.append((ctx.message.group, number))

    app.run(until_idle=True)
    assert finished == [("account-1", number) for number in range(count)]
    assert app.operations.verify().ok


@pytest.mark.slow
def test_consumed_group_stops_at_a_dead_letter(request: pytest.FixtureRequest, app: Redrive) -> None:
    source, started = fifo_source(request), []
    app.add_queues(source.create(ordered=True))
    publish_groups(source, ["account-1", "account-1", "account-2"])

    @app.handler("ship")
    async def ship(ctx: Any, number: int) -> None:
        started.append(number)
        if number == 0:
            raise Permanent("no address")

    app.run(until_idle=True)
    assert sorted(started) == [0, 2]


@pytest.mark.full
@both_ledgers
def test_jobs_that_await_their_turn_count_towards_max_backlog(request: pytest.FixtureRequest, app: Redrive) -> None:
    source = fifo_source(request)
    app.add_queues(source.create(max_backlog=5, ordered=True))
    publish_groups(source, ["account-1"] * 20)
    app.pause(tenant="default", as_is=True, reason="lets jobs accumulate")
    app.handler("ship")(lambda ctx, payload: None)
    app.run(burst=True)
    assert source.remaining() == 15


def test_definitions_are_printed_without_the_brokers_secret() -> None:
    tables = [f'[queues.{kind}]\nkind = "{kind}"\nurl = "env:UNSET_BROKER_URL"\n' for kind in ("rabbitmq", "sqs")]
    Path("redrive.toml").write_text("".join(tables))
    assumed = ok("queue", "setup", "rabbitmq", "--definitions")
    named = ok("queue", "setup", "rabbitmq", "--definitions", "--vhost", "shop")
    assert [result.json["queues"][0]["vhost"] for result in (assumed, named)] == ["/", "shop"]
    assert ("--vhost" in assumed.err, named.err) == (True, "")
    assert ok("queue", "setup", "sqs", "--iam").json["Statement"][0]["Resource"] == "arn:aws:sqs:*:*:sqs"
