"""Queue settings and message limits, which are checked without a broker."""

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.policies import full_policy

from redrive import Redrive
from redrive.brokers.adapters import open_broker
from redrive.brokers.settings import parse_queues
from redrive.domain.handlers import runs_user_code
from redrive.domain.message import QueueMessage, TypedHeader, decode, encode
from redrive.errors import ConfigError, PayloadInvalid, PayloadTooLarge, UnknownHandler

RABBIT = {"kind": "rabbitmq", "url": "amqp://shop:hunter2@127.0.0.1:1"}
STREAM = {"kind": "redis-stream", "url": "redis://:hunter2@127.0.0.1:1"}
BULLMQ = STREAM | {"kind": "bullmq"}
SQS = {"kind": "sqs", "url": "http://127.0.0.1:1"}


@pytest.mark.parametrize(
    ("table", "option"),
    [
        ({"kind": "kafka"}, "kind"),
        ({"kind": "rabbitmq"}, "url"),
        (RABBIT | {"url": STREAM["url"]}, "amqp://"),
        (RABBIT | {"url": "amqp://shop:12/hunter2@127.0.0.1"}, "url"),
        (RABBIT | {"url": "amqp://shop:hunter2"}, "url"),
        (RABBIT | {"url": RABBIT["url"] + "?hunter2=1"}, "url"),
        (RABBIT | {"url": "env:ABSENT_BROKER_URL"}, "ABSENT_BROKER_URL"),
        (RABBIT | {"ca_file": "ca.pem"}, "amqps://"),
        (RABBIT | {"url": "amqps://127.0.0.1:1", "ca_file": "absent.pem"}, "ca_file"),
        (RABBIT | {"consume": "ship"}, "dead"),
        (RABBIT | {"policy": {"attempts": 1}}, "max_attempts"),
        (RABBIT | {"policy": {"on_unknown": "confirm"}}, "on_unknown"),
        (STREAM | {"url": STREAM["url"] + "/orders"}, "database number"),
        (STREAM | {"url": STREAM["url"] + "?hunter2=1"}, "url"),
        (BULLMQ | {"consume": "ship"}, "consume"),
        (SQS | {"url": "http://key:hunter2@127.0.0.1:1"}, "credentials"),
        (SQS | {"queue": "a.fifo", "dead": "b"}, "FIFO"),
    ],
)
def test_an_error_names_the_queue_and_option_but_no_credential(table: dict[str, Any], option: str) -> None:
    with pytest.raises(ConfigError, match=rf"^queues\.orders: .*{option}") as caught:
        open_broker(parse_queues({"orders": table})["orders"])
    assert "hunter2" not in str(caught.value.as_dict())


@pytest.mark.parametrize(
    ("table", "package", "extra"),
    [(RABBIT, "pika", "rabbitmq"), (STREAM, "redis", "redis"), (BULLMQ, "bullmq", "bullmq"), (SQS, "boto3", "sqs")],
)
@pytest.mark.full_except("table0-pika-rabbitmq")
def test_broker_client_library_is_required_by_workers_but_not_producers(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, table: dict[str, Any], package: str, extra: str
) -> None:
    for name in [name for name in sys.modules if name.startswith(("redrive.brokers.adapters.", f"{package}."))]:
        monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, package, None)
    with Redrive(f"sqlite:///{tmp_path}/ledger.db", queues={"orders": table}) as app:
        app.init()
        job = app.send("orders", {}, key=1)
        with pytest.raises(ConfigError, match=rf"redrive\[{extra}\]"):
            app.run(burst=True)
        view = app.operations.show(job.delivery_id)
    assert (view.disposition, view.attempt) == ("waiting", 0)


@pytest.mark.parametrize(
    ("table", "arguments", "error"),
    [
        (SQS, {"queue": "absent"}, UnknownHandler),
        (SQS, {"body": b"x" * 2**20, "headers": {"a": "b"}}, PayloadTooLarge),
        (SQS, {"body": ""}, PayloadInvalid),
        (SQS, {"body": "\x00"}, PayloadInvalid),
        (SQS, {"body": b"\xff"}, PayloadInvalid),
        (SQS, {"group": "a b"}, PayloadInvalid),
        (SQS, {"headers": {f"h{n}": n for n in range(11)}}, PayloadInvalid),
        (SQS, {"headers": {"AWS.trace": "a"}}, PayloadInvalid),
        (SQS, {"headers": {"a": ""}}, PayloadInvalid),
        (RABBIT, {"body": b"x" * (2**21 + 1)}, PayloadTooLarge),
        (RABBIT | {"max_message": 1}, {}, PayloadTooLarge),
        (RABBIT, {"group": "a"}, PayloadInvalid),
        (RABBIT, {"headers": {"CC": ["other"]}}, PayloadInvalid),
        (RABBIT, {"headers": {"a": [2**63]}}, PayloadInvalid),
        (RABBIT, {"headers": {"a": object()}}, PayloadInvalid),
        (RABBIT, {"headers": {"a": "x" * 40_000}}, PayloadInvalid),
        (STREAM, {"headers": {"body": "a"}}, PayloadInvalid),
        (STREAM, {"headers": {"redrive-id": "a"}}, PayloadInvalid),
        (BULLMQ, {"body": "text"}, PayloadInvalid),
        (BULLMQ, {"headers": {"jobId": "a"}}, PayloadInvalid),
        (BULLMQ, {"headers": {"attempts": "3"}}, PayloadInvalid),
    ],
)
def test_an_invalid_message_is_refused_before_the_ledger_is_opened(
    tmp_path: Path, table: dict[str, Any], arguments: dict[str, Any], error: type[Exception]
) -> None:
    app = Redrive(f"sqlite:///{tmp_path}/absent.db", queues={"orders": table}, max_payload_bytes=2**21)
    with pytest.raises(error):
        app.send(**{"queue": "orders", "body": {}, "key": 1, **arguments})


NAMES = st.sampled_from(["a", "é", "$bytes", "$pairs", b"\xff"])
SCALARS = st.one_of(st.none(), st.text(), st.binary(), st.floats(allow_nan=False), st.datetimes(), st.integers())


@pytest.mark.slow
@given(
    st.binary(), st.dictionaries(NAMES, SCALARS | st.just([TypedHeader("long", 1)]) | st.dictionaries(NAMES, SCALARS))
)
def test_broker_message_body_and_headers_round_trip_through_storage_encoding(
    body: bytes, headers: dict[str, Any]
) -> None:
    stored = encode(QueueMessage(body, headers))
    assert decode(stored) == QueueMessage(body, headers)
    assert encode(QueueMessage(body, dict(reversed(headers.items())))) == stored


def test_bare_numbers_in_a_queue_retry_policy_are_seconds() -> None:
    settings = parse_queues({"orders": RABBIT | {"policy": {"max_age": 3600, "base": "2s"}}})["orders"]
    assert settings.policy == full_policy(max_age="1h", base="2s")
    assert "hunter2" not in repr(settings)


def test_user_handler_with_a_queue_prefix_is_not_mistaken_for_a_built_in() -> None:
    assert runs_user_code("queue.orders", "")
    assert not runs_user_code("queue.orders", "orders")


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.parametrize(
    "statement",
    [
        *(f"open_broker(Redrive(queues=dict(orders={options})).queues['orders'])" for options in (STREAM, BULLMQ)),
        "TicketBroker('redis://127.0.0.1:1/0', 'test')",
    ],
    ids=["stream", "bullmq", "mechanism"],
)
def test_redis_is_imported_before_its_submodules_so_that_threads_cannot_deadlock(statement: str) -> None:
    program = f"""
import sys
from redrive import Redrive
from redrive.brokers.adapters import open_broker
from redrive.worker.queues.broker import TicketBroker

def check_order(event, arguments):
    if event == "import" and arguments[0].startswith("redis."):
        assert "redis" in sys.modules, arguments[0]

assert "redis" not in sys.modules
sys.addaudithook(check_order)
{statement}
"""
    assert subprocess.run([sys.executable, "-c", program], check=False, timeout=60).returncode == 0


@pytest.mark.parametrize("table", [STREAM, BULLMQ], ids=["stream", "bullmq"])
@pytest.mark.parametrize("suffix", ["", "s"], ids=["plain", "tls"])
def test_valkey_url_is_read_as_a_redis_url(table: dict[str, Any], suffix: str) -> None:
    queues = parse_queues({"orders": table | {"url": f"valkey{suffix}://127.0.0.1:1"}})
    assert queues["orders"].resolve_url() == f"redis{suffix}://127.0.0.1:1"
