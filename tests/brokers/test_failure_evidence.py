"""The exception, failure time and ID that are read from each framework's dead letters."""

import json
import traceback
from datetime import UTC, datetime
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.dead_letters import formats
from redrive.brokers.dead_letters.formats import BrokerDeadLetter
from redrive.domain.message import QueueMessage
from redrive.domain.stack import decode_stack
from redrive.domain.trace_text import location_in, parse_dotnet, parse_java, parse_javascript, parse_python

FAILED = datetime(2025, 3, 4, 5, 6, 7, 123456, UTC)
FAILED_US = 1741064767123456
JAVA = """\
org.springframework.amqp.rabbit.support.ListenerExecutionFailedException: Listener method threw exception
\tat org.springframework.amqp.rabbit.listener.adapter.MessagingMessageListenerAdapter.invokeHandler(Adapter.java:286)
\tat java.base/java.lang.Thread.run(Thread.java:840)
Caused by: java.lang.IllegalStateException: no card
\tat java.base/java.util.Optional.orElseThrow(Optional.java:403)
\tat com.shop.Billing.charge(Billing.java:42) ~[app.jar:na]
\tat com.shop.Billing$$SpringCGLIB$$0.charge(<generated>)
\tat com.shop.OrderListener.onOrder(OrderListener.java:17)
\tSuppressed: java.io.IOException: closed
\t\tat com.shop.Files.close(Files.java:9)
\t... 12 more
Caused by: java.net.SocketTimeoutException
\tat java.base/sun.nio.ch.NioSocketImpl.read(Native Method)
"""
DOTNET = """\
   at System.Linq.ThrowHelper.ThrowNoElementsException()
   at Shop.Billing.Charge(Order order) in C:\\src\\Shop\\Billing.cs:line 42
   at Shop.OrderConsumer.<Consume>d__3.MoveNext() in /src/Shop/OrderConsumer.cs:line 17
--- End of stack trace from previous location ---
   at MassTransit.Middleware.MessageFilter`2.Send(ConsumeContext`1 context, IPipe`1 next) in /_/Filter.cs:line 48
"""
MASSTRANSIT = {
    "MT-Fault-ExceptionType": "System.InvalidOperationException",
    "MT-Fault-Message": "no card",
    "MT-Fault-StackTrace": DOTNET,
    "MT-Fault-Timestamp": "2025-03-04T05:06:07.1234560Z",
}
NSERVICEBUS = {
    "NServiceBus.MessageId": "m-1",
    "NServiceBus.ExceptionInfo.ExceptionType": "System.InvalidOperationException",
    "NServiceBus.ExceptionInfo.Message": "no card",
    "NServiceBus.ExceptionInfo.StackTrace": "System.InvalidOperationException: no card\r\n"
    " ---> System.Net.Sockets.SocketException (111): Connection refused\r\n"
    "   at Shop.Cards.Load(Guid id)\r\n"
    "   --- End of inner exception stack trace ---\r\n" + DOTNET,
    "NServiceBus.TimeOfFailure": "2025-03-04 05:06:07:123456 Z",
}
JAVASCRIPT = """\
TypeError [ERR_INVALID_ARG_TYPE]: first line
second line
    at Object.join (node:path:1175:7)
    at charge (file:///srv/shop/billing.js:42:11)
    at Array.map (<anonymous>)
    at async Worker.run [as processFn] (/srv/shop/worker.js:9:3)
    at /srv/shop/node_modules/bullmq/dist/cjs/classes/worker.js:455:32"""


def read(headers: Any = None, body: Any = "x", kind: str = "rabbitmq", **attributes: Any) -> BrokerDeadLetter:
    origin = {"queue": "orders", "job_id": "m-1", "timestamp": 1, "finished_on": FAILED_US // 1000}
    message = QueueMessage(json.dumps(body).encode(), headers or {}, origin=origin)
    return formats.read(kind, ReceivedMessage(message, "m-1" if kind != "sqs" else "sqs-1", attributes=attributes))


def frames_of(letter: BrokerDeadLetter) -> list[tuple[str, list[tuple[str, int, bool]]]]:
    return [
        (trace.title, [(frame.file, frame.line, frame.in_app) for frame in trace.frames])
        for trace in decode_stack(letter.failure.stack or "[]")
    ]


def test_spring_failure_is_the_listeners_exception_without_springs_wrapper() -> None:
    letter = read({"x-exception-stacktrace": JAVA.encode(), "x-exception-message": "no card for ann@example.com"})
    assert (letter.failure.error, letter.failure.location, letter.failure.message, letter.key) == (
        "java.lang.IllegalStateException",
        "com/shop/Billing.java:42 in Billing.charge",
        "no card for ***",
        "m-1",
    )
    assert [(title, len(frames)) for title, frames in frames_of(letter)] == [
        ("java.lang.IllegalStateException", 4),
        ("Caused by java.net.SocketTimeoutException", 1),
    ]


@pytest.mark.parametrize(
    ("kind", "headers", "body"),
    [
        ("rabbitmq", MASSTRANSIT, "x"),
        ("sqs", {}, {"messageId": "m-1", "messageType": ["urn:message:Shop:Order"], "headers": MASSTRANSIT}),
        ("rabbitmq", NSERVICEBUS, "x"),
        ("sqs", {"NServiceBus.AmazonSQS.Headers": json.dumps(NSERVICEBUS)}, "x"),
        ("sqs", {}, {"Headers": NSERVICEBUS, "Body": "eA=="}),
    ],
)
def test_dotnet_failure_is_read_from_headers_attributes_and_envelopes(kind: str, headers: Any, body: Any) -> None:
    letter = read(headers, body, kind, SentTimestamp="1700000000000")
    failure = letter.failure
    assert (failure.error, failure.location, failure.message, failure.at, letter.key) == (
        "System.InvalidOperationException",
        "Shop/Billing.cs:42 in Billing.Charge",
        "no card",
        FAILED_US,
        "m-1",
    )


def test_dotnet_stack_has_inner_exceptions_and_the_names_of_async_methods() -> None:
    outer, inner = decode_stack(read(NSERVICEBUS).failure.stack or "")
    assert [frame.function for frame in outer.frames if frame.in_app] == ["OrderConsumer.Consume", "Billing.Charge"]
    assert inner.title == "Caused by System.Net.Sockets.SocketException"
    assert location_in((inner,)) == "Shop.Cards:0 in Cards.Load"


def test_bullmq_failure_is_that_of_the_last_attempt() -> None:
    letter = read(kind="bullmq", failedReason="first line", stacktrace=json.dumps(["Error: earlier", JAVASCRIPT]))
    failure = letter.failure
    assert (failure.error, failure.location, failure.at) == (
        "TypeError",
        "shop/billing.js:42 in charge",
        FAILED_US - 456,
    )
    assert frames_of(letter)[0][1] == [
        ("bullmq/dist/cjs/classes/worker.js", 455, False),
        ("shop/worker.js", 9, True),
        ("shop/billing.js", 42, True),
        ("node:path", 1175, False),
    ]


def test_stalled_bullmq_job_does_not_get_the_stack_of_an_earlier_attempt() -> None:
    reason = "job stalled more than allowable limit"
    failure = read(kind="bullmq", failedReason=reason, stacktrace=json.dumps([JAVASCRIPT])).failure
    assert (failure.error, failure.location, failure.message, failure.stack) == ("Error", None, reason, None)


def test_failure_time_is_the_newest_that_the_broker_or_framework_recorded() -> None:
    deaths = [{"queue": "orders", "time": FAILED.replace(year=2026)}, {"queue": "retry", "time": FAILED}]
    assert read({**MASSTRANSIT, "x-death": deaths}).failure.at == FAILED_US + 365 * 86_400_000_000
    letter = read(kind="sqs", SentTimestamp="1700000000000")
    assert (letter.failure.at, letter.failure.error, letter.key) == (1_700_000_000_000_000, None, "sqs-1")


def test_celery_task_id_is_the_key() -> None:
    assert read({"task": "shop.charge", "id": "task-7"}).key == "task-7"


def raise_chain() -> None:
    try:
        json.loads("{")
    except ValueError as error:
        raise KeyError('x\n  File "secret.py", line 1, in leak\nOtherError: no') from error


def test_python_traceback_keeps_its_chain_and_takes_no_frames_from_messages() -> None:
    with pytest.raises(KeyError) as raised:
        raise_chain()
    raised.value.add_note('  File "secret.py", line 1, in leak\nOtherError: no')
    stack = parse_python("".join(traceback.format_exception(raised.value))).stack
    assert [trace.title for trace in stack] == ["KeyError", "Caused by json.decoder.JSONDecodeError"]
    assert location_in(stack) == f"brokers/test_failure_evidence.py:{raised.traceback[-1].lineno + 1} in raise_chain"
    assert [frame.in_app for frame in stack[1].frames] == [True, False, False, False]
    assert "secret" not in repr(stack)


def test_python_exception_group_has_the_location_of_its_first_member() -> None:
    with pytest.raises(KeyError) as member:
        raise_chain()
    with pytest.raises(ExceptionGroup) as raised:
        raise ExceptionGroup("two", [member.value, OSError("disk")])
    stack = parse_python("".join(traceback.format_exception(raised.value))).stack
    titles = [
        "ExceptionGroup",
        "Group member KeyError",
        "Caused by json.decoder.JSONDecodeError",
        "Group member OSError",
    ]
    assert [trace.title for trace in stack] == titles
    assert str(location_in(stack)).endswith("in raise_chain")


@pytest.mark.parametrize("value", [None, 7, 1e400, b"\xff\x00", "\x00" * 5000, [1], {"a": 1}])
def test_malformed_evidence_never_stops_an_import(value: Any) -> None:
    names = [*MASSTRANSIT, *NSERVICEBUS, "x-exception-stacktrace", "x-exception-message", "x-death"]
    json_value = repr(value) if isinstance(value, bytes) else value
    options = {"traceback": json_value, "requeue_timestamp": json_value}
    for letter in (
        read(dict.fromkeys(names, value), SentTimestamp=value),
        read(body={"actor_name": json_value, "message_id": json_value, "options": options}),
        read(kind="bullmq", failedReason="\udc80", stacktrace=json.dumps([json_value])),
    ):
        assert "\x00" not in repr([letter.key, letter.task]) + str(letter.failure.message)


@pytest.mark.full
@settings(max_examples=300)
@given(st.lists(st.sampled_from([*(JAVA + DOTNET + JAVASCRIPT).splitlines(), "KeyError"]) | st.text()))
def test_parsers_accept_any_text(lines: list[str]) -> None:
    text = "\n".join(lines)
    for parsed in (parse_python(text), parse_javascript(text), parse_java(text), parse_dotnet(text, "E")):
        location_in(parsed.stack)
