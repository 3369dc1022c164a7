"""The parts of Celery capture that need no worker: options, faithful arguments, the buffer and the sender."""

from __future__ import annotations

import asyncio
import contextlib
import enum
import logging
import secrets
import socket
import threading
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from celery import Celery, signature
from tests.support.cli_rig import until

from redrive import Redrive
from redrive.bridge.adapters import open_broker
from redrive.bridge.broker import OutgoingMessage
from redrive.bridge.message import QueueMessage, decode, encode
from redrive.contrib.celery import capture, writer
from redrive.contrib.celery.backup import BrokerBackup
from redrive.contrib.celery.messages import from_stored, to_stored
from redrive.contrib.celery.reports import TaskFailure, TaskRoute
from redrive.errors import InvalidInput

NO_BACKUP = BrokerBackup(Celery(broker="memory://", set_as_current=False), "celery")
FAILURE = TaskFailure(
    *("shop.charge", "task-1", {"task": "shop.charge", "id": "task-1"}, {}, "application/json", b"[[], {}, {}]", None),
    *(TaskRoute("celery", "", "celery"), "KeyError", None, "", None, "shop", 1, 10),
)


class Colour(enum.StrEnum):
    RED = "red"


@pytest.fixture
def app(tmp_path: Path) -> Iterator[Redrive]:
    """An application whose ledger does not exist yet."""
    with Redrive(f"sqlite:///{tmp_path}/redrive.db") as application:
        capture(Celery(broker="memory://", set_as_current=False), application)
        yield application


def lost_ids(caplog: pytest.LogCaptureFixture) -> list[str]:
    errors = [record for record in caplog.records if (record.name, record.levelno) == ("redrive.celery", logging.ERROR)]
    return [record.args[2] for record in errors]


def pickled(value: Any, **workflow: Any) -> TaskFailure:
    return replace(FAILURE, content_type="application/x-python-serialize", body=None, payload=((value,), {}, workflow))


@pytest.mark.parametrize(
    "value",
    [None, 2**80, 0.1, "\udc80", b"\xff", Decimal("1.10"), UUID(int=1), date(2025, 1, 2), {"a": [datetime.now(UTC)]}],
)
def test_arguments_that_json_keeps_are_stored(value: Any) -> None:
    message, problem = to_stored(pickled(value, callbacks=[signature("shop.note", (1,))]), "celery")
    task = from_stored(decode(encode(message)), "dlv_1")
    assert (problem, task.payload[0], task.serializer) == (None, [value], "pickle")


@pytest.mark.parametrize(
    "value",
    [
        (1, 2),
        {1},
        {1: "a"},
        Colour.RED,
        object(),
        datetime(2025, 1, 2, tzinfo=ZoneInfo("Europe/Paris")),
        {"__type__": "decimal", "__value__": "1"},
    ],
)
@pytest.mark.promise("celery-refuses-unfaithful")
def test_arguments_that_json_would_change_are_refused(value: Any) -> None:
    message, problem = to_stored(pickled(value), "celery")
    assert problem
    assert (message.body, (message.origin or {})["queue"]) == (b"", "")


@pytest.mark.parametrize("options", [{"name": "a b"}, {"name": "orders"}, {"watch": 0}, {"tenant": "acme"}])
def test_invalid_option_is_refused(app: Redrive, options: dict[str, Any]) -> None:
    app.add_queues({"orders": {"kind": "sqs"}})
    with pytest.raises(InvalidInput) as raised:
        capture(Celery(set_as_current=False), app, **options)
    assert raised.value.param in options


def test_new_messages_cannot_be_sent_to_the_capture_queue(app: Redrive) -> None:
    app.init()
    with pytest.raises(InvalidInput):
        app.send("celery", {}, key="1")


@pytest.mark.promise("celery-worker-undisturbed")
def test_unavailable_ledger_fills_a_bounded_buffer_and_every_loss_is_logged(
    app: Redrive, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(writer, "MAX_BUFFERED", 2)
    monkeypatch.setattr(writer, "FLUSH_TIMEOUT_S", 0.05)
    reports = writer.ReportWriter(app, app.queues["celery"], None, NO_BACKUP)
    for number in range(3):
        reports.add(replace(FAILURE, id=f"task-{number}", report_id=str(number)))
    assert lost_ids(caplog) == ["task-2"]
    reports.flush()
    assert lost_ids(caplog) == ["task-2", "task-0", "task-1"]
    app.init()
    assert until(lambda: len(app.operations.dead_letters().items) == 2)


def stop_without_ledger(app: Redrive, backup: BrokerBackup, folder: Path, *failures: TaskFailure) -> None:
    """Report failures from a worker whose ledger is unavailable, and stop that worker."""
    with Redrive(f"sqlite:///{folder}/unavailable.db") as unavailable, pytest.MonkeyPatch.context() as patch:
        patch.setattr(writer, "FLUSH_TIMEOUT_S", 0.1)
        patch.setattr(writer, "BROKER_TIMEOUT_S", 60)
        stopping = writer.ReportWriter(unavailable, app.queues["celery"], lambda task: "acme", backup)
        for failure in failures:
            stopping.add(failure)
        stopping.flush()
        unavailable.init()
        # The writer's thread would retry for ever if the folder were deleted first.
        until(lambda: len(unavailable.operations.dead_letters().items) == len(failures))


@pytest.mark.promise("celery-shutdown-keeps-failures")
def test_stopping_worker_waits_for_a_slow_broker_until_it_stops_responding(
    app: Redrive, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    publishing: list[threading.Event] = []
    start_thread = writer.start_thread

    def publish_slowly(letter):
        publishing.append(accepted := threading.Event())
        accepted.wait(60)

    def pass_one_timeout(timeout_s):
        """Let the broker accept one failure during each wait, except for the last failure."""
        assert timeout_s == writer.BROKER_TIMEOUT_S
        if (count := until(lambda: len(publishing))) < len(failures):
            publishing[-1].set()
            until(lambda: len(publishing) > count)

    def start_stepped_thread(target, name):
        thread = start_thread(target, name)
        if name == "redrive-celery-backup":
            thread.join = pass_one_timeout
        return thread

    monkeypatch.setattr(writer, "start_thread", start_stepped_thread)
    monkeypatch.setattr(NO_BACKUP, "open", lambda: contextlib.nullcontext(publish_slowly))
    failures = [replace(FAILURE, id=f"task-{number}", report_id=str(number)) for number in range(4)]
    stop_without_ledger(app, NO_BACKUP, tmp_path, *failures)
    publishing[-1].set()
    assert lost_ids(caplog) == ["task-3"]


def sqs_backup(sqs_url: str) -> BrokerBackup:
    options = {"region": "us-east-1", "is_secure": False}
    celery_app = Celery(broker=sqs_url.replace("http", "sqs"), broker_transport_options=options, set_as_current=False)
    return BrokerBackup(celery_app, secrets.token_hex(4))


@pytest.mark.slow
def test_failure_above_the_size_limit_of_sqs_does_not_lose_the_others(
    app: Redrive, sqs_url: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    backup, large_body = sqs_backup(sqs_url), b'[["%b"], {}, {}]' % (b"x" * 2**21)
    stop_without_ledger(app, backup, tmp_path, replace(FAILURE, id="large", report_id="0", body=large_body), FAILURE)
    restored = []
    backup.restore(restored.append)
    assert [letter.key for letter in restored] == [FAILURE.id]
    assert lost_ids(caplog) == ["large"]


@pytest.mark.slow
@pytest.mark.promise("celery-shutdown-keeps-failures")
@pytest.mark.parametrize("broker", ["redis_url", "rabbitmq_url", "sqs_url"])
def test_failures_that_a_stopping_worker_cannot_store_are_stored_once_by_the_next(
    app: Redrive, broker: str, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    url = request.getfixturevalue(broker)
    if broker == "sqs_url":
        backup = sqs_backup(url)
    else:
        backup = BrokerBackup(Celery(broker=url, set_as_current=False), secrets.token_hex(4))
    stop_without_ledger(app, backup, tmp_path, FAILURE)
    app.init()
    starting = writer.ReportWriter(app, app.queues["celery"], None, backup)
    starting.register_queue()
    (letter,) = until(lambda: app.operations.dead_letters().items)
    assert (letter.key, letter.tenant, letter.last_error) == (FAILURE.id, "acme", FAILURE.error)
    starting.add(FAILURE)
    starting.flush()
    assert len(app.operations.dead_letters().items) == 1


def test_bad_report_or_tenant_function_does_not_lose_other_failures(app: Redrive) -> None:
    app.init()
    tenants = {"task-1": "acme", "task-2": "bad\n", "task-3": None}
    reports = writer.ReportWriter(app, app.queues["celery"], lambda task: tenants[task.id], NO_BACKUP)
    reports.add(replace(FAILURE, properties={"priority": object()}))
    for number in range(1, 5):
        reports.add(replace(FAILURE, id=f"task-{number}", report_id=str(number)))
    reports.flush()
    letters = until(lambda: app.operations.dead_letters().items)
    assert [letter.tenant for letter in reversed(letters)] == ["acme", "default", "default", "default"]


def publish(app: Redrive, *messages: QueueMessage) -> list[str]:
    broker = open_broker(replace(app.queues["celery"], timeout=5))
    outcomes = asyncio.run(broker.publish([OutgoingMessage(message, "dlv_1") for message in messages]))
    return [f"{outcome.kind}/{outcome.category}" for outcome in outcomes]


def test_message_that_is_not_a_celery_task_fails_without_affecting_its_batch(app: Redrive) -> None:
    task = to_stored(FAILURE, "celery")[0]
    assert publish(app, replace(task, body=b"{}"), QueueMessage(task.body), task) == [
        *["permanent/payload_invalid"] * 2,
        "delivered/ok",
    ]


def test_unreachable_broker_is_a_retryable_failure(app: Redrive) -> None:
    app.init()
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        capture(Celery(broker=f"redis://127.0.0.1:{unused.getsockname()[1]}", set_as_current=False), app)
        assert publish(app, *[to_stored(FAILURE, "celery")[0]] * 2) == ["retryable/connect"] * 2
        assert [status.state for status in app.queue_status()] == ["unavailable"]
