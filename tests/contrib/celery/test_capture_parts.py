"""The parts of Celery capture that need no worker: options, faithful arguments and the sender."""

import asyncio
import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from celery import Celery
from tests.support.waiting import until

from redrive import Redrive
from redrive.brokers.adapters import open_broker
from redrive.brokers.broker import OutgoingMessage
from redrive.contrib.celery import capture, writer
from redrive.contrib.celery.backup import BrokerBackup
from redrive.contrib.celery.messages import to_stored
from redrive.contrib.celery.reports import TaskFailure, TaskRoute
from redrive.domain.message import QueueMessage
from redrive.errors import InvalidInput

NO_BACKUP = BrokerBackup(Celery(broker="memory://", set_as_current=False), "celery", Redrive())
FAILURE = TaskFailure(
    *("shop.charge", "task-1", {"task": "shop.charge", "id": "task-1"}, {}, "application/json", b"[[], {}, {}]", None),
    *(TaskRoute("celery", "", "celery"), "KeyError", None, "", None, "shop", 1, 10),
)


@pytest.fixture
def app(tmp_path: Path) -> Iterator[Redrive]:
    """An application whose ledger does not exist yet."""
    with Redrive(f"sqlite:///{tmp_path}/redrive.db") as application:
        capture(Celery(broker="memory://", set_as_current=False), application)
        yield application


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


def test_bad_report_or_tenant_function_does_not_lose_other_failures(app: Redrive) -> None:
    app.init()
    tenants = {"task-1": "acme", "task-2": "bad\n", "task-3": None}
    reports = writer.ReportWriter(app, app.queues["celery"], lambda task: tenants[task.id], NO_BACKUP)
    reports.add(replace(FAILURE, route=None))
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
    assert publish(app, replace(task, origin={"queue": "celery"}), QueueMessage(task.body), task) == [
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
