"""A replay waits for its consumer. The brokers are real, and the tests advance the ledger's clock."""

import asyncio
import itertools
import secrets
from collections.abc import Iterator
from contextlib import ExitStack, aclosing, closing
from datetime import UTC, datetime
from functools import partial
from typing import Any

import pytest
from celery import Celery
from tests.support.broker_rig import new_queue, node_queue
from tests.support.import_rig import Rabbit, Sqs
from tests.support.waiting import until

from redrive import Redrive
from redrive.brokers.adapters.sqs import SqsAdapter
from redrive.brokers.dead_letters import importer
from redrive.brokers.dead_letters.results import store_results
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.settings import parse_queues
from redrive.contrib.celery import capture
from redrive.contrib.celery.letters import to_dead_letter
from redrive.contrib.celery.reports import TaskFailure, TaskRoute
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Rate
from redrive.errors import Conflict
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.testing import Clock


class Project:
    """An application with the queue ``orders``. Each step starts a new worker, which must rely on the ledger."""

    def __init__(self, url: str, stack: ExitStack) -> None:
        self.url, self.stack, self.clock = url, stack, Clock(datetime.now(UTC))

    def open(self, table: dict[str, Any], name: str = "orders") -> None:
        self.table = table
        queues = {name: {**table, "watch": "4s", "idempotent": True}}
        self.source = DeadLetterSource.of(parse_queues(queues), name)
        self.app = self.stack.enter_context(Redrive(self.url, clock=self.clock, queues=queues))
        self.app.init()

    def import_letters(self) -> int:
        """Import, and count the open dead letters."""

        async def run() -> None:
            async with aclosing(importer.Importer(self.app.ledger, self.source, "ops")) as reader:
                await reader.run()

        asyncio.run(run())
        return len(self.app.operations.dead_letters().items)

    def start(self, canary: int) -> None:
        selection, pacing = Selection(DeadLetterFilter(destination="orders")), Pacing(Rate.parse("1000/s"), canary)
        self.replay = self.app.plans.create(selection, reason="fixed", pacing=pacing, start=True, attended=True).id

    def work(self, periods: int = 2) -> tuple[int, int, int]:
        """Work once per watch period, and return the replay's released, delivered and failed counts."""
        for _ in range(periods):
            self.clock.advance(5)
            self.app.run(burst=True)
        view = self.app.plans.show(self.replay)
        return view.released, view.delivered, view.failed

    def stalled(self, **options: Any) -> list[int]:
        blockers = self.app.insight.health(**options).problems
        return [blocker.waiting.count for blocker in blockers if blocker.code == "not_consumed"]


@pytest.fixture
def project(url: str) -> Iterator[Project]:
    with ExitStack() as stack:
        yield Project(url, stack)


def open_bullmq(project: Project, request: pytest.FixtureRequest, version: int = 6) -> Any:
    """Fail the jobs ``low`` and ``high`` in Node, import them, and return Node's queue."""
    table = new_queue(request, "bullmq")
    node = project.stack.enter_context(node_queue(table, version))
    for name, priority in (("low", 9), ("high", 1)):
        node("add", name, {}, {"priority": priority})
        node("work", "fail")
    project.open(table)
    assert project.import_letters() == 2
    return node


on_sqlite = pytest.mark.parametrize("url", ["sqlite"], indirect=True)


@pytest.mark.slow
@pytest.mark.promise("import-watch-needs-consumer")
def test_canary_waits_until_a_rabbitmq_consumer_has_had_it_for_the_watch_period(project, rabbitmq_url):
    rabbit = project.stack.enter_context(closing(Rabbit(rabbitmq_url)))
    rabbit.fail([b"1", b"2", b"3"])
    project.open(rabbit.table())
    project.import_letters()
    project.start(canary=2)
    assert project.work() == (2, 0, 0)
    assert project.stalled() == [2]
    assert project.stalled(actor=Actor("zoe", Role.VIEWER, tenants=frozenset({"zenith"}))) == []
    assert "not_consumed" in [obstacle.code for obstacle in project.app.releases.obstacles(project.replay)]
    assert len(rabbit.consume(rabbit.orders)) == 2
    assert (project.work(1), project.stalled()) == ((2, 0, 0), [])
    assert project.work(1) == (3, 2, 0)


@pytest.mark.slow
@pytest.mark.full_except("sqlite-6")
@pytest.mark.parametrize("version", [5, 6])
def test_replay_into_a_paused_bullmq_queue_waits_and_keeps_priorities(project, request, version):
    node = open_bullmq(project, request, version)
    node("add", "plain", {})
    node("work", "fail")
    node("pause")
    node("add", "new", {})
    project.import_letters()
    project.start(canary=3)
    assert (project.work(), project.stalled(), node("count")) == ((3, 0, 0), [3], 4)
    node("resume")
    assert node("work", "succeed") == ["new", "plain", "high", "low"]
    assert (project.work(1), project.stalled()) == ((3, 3, 0), [])


@pytest.mark.full
@pytest.mark.parametrize(
    ("call", "delivered", "is_lost"),
    [
        (("work", "succeed", {"removeOnComplete": {"count": 0}}), 2, False),
        (("work", "fail", {"removeOnFail": {"count": 0}}), 0, False),
        (("work", "fail"), 0, False),
        (("drain",), 0, True),
    ],
)
def test_result_of_a_replayed_bullmq_job_is_its_own(project, request, call, delivered, is_lost):
    node = open_bullmq(project, request)
    project.start(canary=2)
    assert project.work(1) == (2, 0, 0)
    node(*call)
    assert project.work(1) == (2, delivered, 2 - delivered)
    assert project.import_letters() == 2 - delivered
    assert bool(project.app.operations.dead_letters(DeadLetterFilter(error="NoResult")).items) == is_lost
    if not delivered:
        project.start(canary=2)
        project.work(1)
        assert node("work", "succeed", {"removeOnComplete": {"count": 0}}) == ["high", "low"]
        assert project.work(1) == (2, 2, 0)


@pytest.mark.slow
@pytest.mark.full_except("sqlite-removed-imported")
@pytest.mark.parametrize("then", ["imported", "replayed"])
@pytest.mark.parametrize("options", [{}, {"removeOnComplete": {"count": 0}}], ids=["stored", "removed"])
def test_job_that_completed_after_a_retry_in_bullmq_is_not_run_again(project, request, options, then):
    node = open_bullmq(project, request)
    node("retryJobs")
    assert len(node("work", "succeed", options)) == 2
    if then == "replayed":
        project.start(canary=2)
        project.work(1)
    assert (project.import_letters(), node("count")) == (0, 0)


@on_sqlite
@pytest.mark.full
@pytest.mark.parametrize("is_trimmed", [False, True])
def test_completion_of_another_job_with_the_same_id_closes_nothing(project, request, is_trimmed):
    node = open_bullmq(project, request)
    node("obliterate")
    node("add", "other", {}, {"removeOnComplete": True})
    if is_trimmed:
        node("trimEvents", 0)
    node("work", "succeed")
    assert project.import_letters() == 2
    project.start(canary=2)
    project.work(1)
    assert "low" in node("work", "succeed")


@pytest.mark.full
def test_retry_of_a_newer_dead_letter_with_the_same_job_id_closes_only_that_one(project, request):
    node = open_bullmq(project, request)
    node("obliterate")
    node("add", "other", {}, {"removeOnComplete": True})
    node("work", "fail")
    assert project.import_letters() == 3
    node("retryJobs")
    assert node("work", "succeed") == ["other"]
    assert project.import_letters() == 2
    project.start(canary=2)
    project.work(1)
    assert "low" in node("work", "succeed")


@pytest.mark.full
def test_failed_jobs_are_not_imported_again_after_their_table_is_renamed(project, request):
    node = open_bullmq(project, request)
    project.open(project.table, "renamed")
    assert project.import_letters() == 2
    node("add", "new", {})
    node("work", "fail")
    assert project.import_letters() == 3


@pytest.fixture
def sqs(project: Project, sqs_url: str, monkeypatch: pytest.MonkeyPatch) -> Sqs:
    """A queue whose polls do not wait, and whose first three polls are falsely empty."""
    call, polls = SqsAdapter._call, itertools.count()

    async def poll(adapter: SqsAdapter, operation: str, **arguments: Any) -> Any:
        if operation != "receive_message":
            return await call(adapter, operation, **arguments)
        return {} if next(polls) < 3 else await call(adapter, operation, **arguments | {"WaitTimeSeconds": 0})

    monkeypatch.setattr(SqsAdapter, "_call", poll)
    queue = project.stack.enter_context(closing(Sqs(sqs_url, visibility_s=600)))
    project.open(queue.table)
    return queue


@on_sqlite
@pytest.mark.slow
def test_sqs_import_outlasts_empty_polls_and_reports_dead_letters_in_flight(project, sqs, monkeypatch):
    sqs.client.send_message(QueueUrl=sqs.dead, MessageBody="visible")
    assert project.import_letters() == 1
    monkeypatch.setattr(importer, "MAX_EMPTY_READS", 2)
    sqs.client.send_message(QueueUrl=sqs.dead, MessageBody="hidden")
    sqs.client.receive_message(QueueUrl=sqs.dead, VisibilityTimeout=600)
    with pytest.raises(Conflict):
        project.import_letters()


@on_sqlite
@pytest.mark.full
def test_sqs_canary_waits_for_a_consumer_and_for_dead_letters_in_flight(project, sqs):
    sqs.client.send_message(QueueUrl=sqs.dead, MessageBody="order")
    until(project.import_letters)
    project.start(canary=1)
    assert (project.work(), project.stalled()) == ((1, 0, 0), [1])
    assert len(sqs.receive()) == 1
    sqs.client.send_message(QueueUrl=sqs.dead, MessageBody="other")
    (hidden,) = sqs.client.receive_message(QueueUrl=sqs.dead, VisibilityTimeout=600)["Messages"]
    assert project.work() == (1, 0, 0)
    sqs.client.delete_message(QueueUrl=sqs.dead, ReceiptHandle=hidden["ReceiptHandle"])
    assert project.work(1) == (1, 1, 0)


@on_sqlite
@pytest.mark.full
def test_sqs_replay_sends_the_trace_header(project, sqs, monkeypatch):
    """The emulator ignores the system attributes of a batch, so this checks the request."""
    attributes = {"AWSTraceHeader": {"DataType": "String", "StringValue": "Root=1-5759e988-bd862e3fe1be46a994272793"}}
    sqs.client.send_message(QueueUrl=sqs.dead, MessageBody="order", MessageSystemAttributes=attributes)
    until(project.import_letters)
    call, entries = SqsAdapter._call, []

    async def record(adapter: SqsAdapter, operation: str, **arguments: Any) -> Any:
        entries.extend(arguments.get("Entries", ()))
        return await call(adapter, operation, **arguments)

    monkeypatch.setattr(SqsAdapter, "_call", record)
    project.start(canary=1)
    project.work(1)
    assert [entry.get("MessageSystemAttributes") for entry in entries] == [attributes]
    assert len(sqs.receive()) == 1


@pytest.mark.slow
@pytest.mark.full_except("sqlite-redis")
@pytest.mark.parametrize("broker", ["redis", "rabbitmq"])
def test_celery_task_waits_in_its_queue_while_a_lost_task_of_another_queue_has_no_result(project, request, broker):
    name = f"shop-{secrets.token_hex(4)}"  # tests share the broker
    celery = project.stack.enter_context(Celery(broker=request.getfixturevalue(f"{broker}_url"), set_as_current=False))
    project.app = app = project.stack.enter_context(Redrive(project.url, name=name, clock=project.clock))
    capture(celery, app, name="orders", idempotent=True, watch=4)
    app.init()
    queue, (waiting, lost) = app.queues["orders"], (celery.amqp.queues[secrets.token_hex(4)].name for _ in range(2))
    for name in (waiting, lost):
        message = ({"task": "charge", "id": name}, {}, "application/json", b"[[], {}, {}]", None)
        evidence = (TaskRoute(name, "", name), "KeyError", None, "", None, "shop", project.clock(), 0)
        letter = to_dead_letter(TaskFailure("charge", name, *message, *evidence), queue, None)
        app.ledger.transact_sync(partial(store_results, ledger=app.ledger, queue=queue, results=[letter]))
    project.start(canary=2)
    assert (project.work(), project.stalled()) == ((2, 0, 0), [1, 1])
    with celery.connection_for_write() as connection:
        connection.default_channel.queue_purge(lost)
    assert (project.work(), project.stalled()) == ((2, 0, 1), [1])
    assert [(letter.key, letter.last_error) for letter in app.operations.dead_letters().items] == [(lost, "NoResult")]
