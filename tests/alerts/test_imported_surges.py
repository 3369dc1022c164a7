"""Imported and captured failures surge by their rate, because their successes are unknown."""

import itertools
import json
import threading
from datetime import UTC, datetime
from functools import partial

import pytest
from tests.alerts.rig import plan_command, survey_after

from redrive import Redrive
from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.dead_letters import formats
from redrive.brokers.dead_letters.results import store_results
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.dead_letters.store import store
from redrive.brokers.settings import QueueSettings
from redrive.contrib.celery.letters import to_dead_letter
from redrive.contrib.celery.reports import TaskFailure, TaskRoute
from redrive.domain.message import QueueMessage
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.ledger.statements import sql
from redrive.operations.replays.preview import Selection
from redrive.runtime.expected_causes import review_expected_causes
from redrive.testing import Clock

pytestmark = [pytest.mark.slow, pytest.mark.promise("alerts-imported")]
sqlite_only = pytest.mark.parametrize("url", ["sqlite"], indirect=True)


def dead_letter(queue, number, at, task):
    """Return a failure as the queue's broker reports it."""
    body, origin, headers, attributes = b"%d" % number, {"queue": queue.queue}, {}, {}
    if queue.kind == "celery":
        headers, route = {"task": task, "id": f"task-{number}"}, TaskRoute("orders", "", "orders")
        message = (headers, {}, "application/json", b"[[%d], {}, {}]" % number, None, route)
        failure = TaskFailure(task, headers["id"], *message, "KeyError", None, "", None, "shop", at, 0)
        return to_dead_letter(failure, queue, None)
    if queue.kind == "sqs":
        attributes = {"SentTimestamp": at // 1000, "DeadLetterQueueSourceArn": "arn"}
    elif queue.kind == "bullmq":
        headers, attributes = {"name": task}, {"failedReason": "declined", "stacktrace": json.dumps([])}
        origin |= {"job_id": str(number), "timestamp": 1, "finished_on": at // 1000}
    else:
        time = datetime.fromtimestamp(at / SECOND, UTC)
        headers = {"x-death": [{"queue": queue.queue, "reason": "rejected", "time": time}]}
    message = QueueMessage(body, headers, origin=origin)
    return formats.read(queue.kind, ReceivedMessage(message, str(number), attributes=attributes))


class Importer:
    """Stores a broker's failures, and collects the notices."""

    def __init__(self, app, clock, kind):
        self.app, self.clock, self.notices, self._numbers = app, clock, [], itertools.count()
        self._queue = QueueSettings("orders", kind, queue="orders", idempotent=True)
        app.handler("page")(lambda context, notice: self.notices.append(notice))
        app.init()
        row = ("orders", "key", "orders", 1, MINUTE, 0)
        app.ledger.transact_sync(lambda tx, now: tx.run(sql("foreign_queue_save"), (*row, now)))

    def store(self, ages_us, task="shop.charge"):
        ledger, queue = self.app.ledger, self._queue
        letters = [dead_letter(queue, next(self._numbers), self.clock() - age_us, task) for age_us in ages_us]
        if queue.kind == "celery":
            ledger.transact_sync(partial(store_results, ledger=ledger, queue=queue, results=letters))
        else:
            source = DeadLetterSource("key", queue, (queue,))
            ledger.transact_sync(lambda tx, now: store(tx, now, ledger, source, letters, "ops"))

    def news(self):
        """Let a minute pass, and return the codes of the notices other than digests."""
        read = len(self.notices)
        survey_after(self.app, self.clock, 25, 35)
        codes = [notice["code"] if notice["status"] == "opened" else "resolved" for notice in self.notices[read:]]
        return [code for code in codes if code != "digest"]

    def fail(self, minutes, count, age_us=SECOND):
        codes = []
        for _ in range(minutes):
            self.store([age_us] * count)
            codes += self.news()
        return codes

    def expect(self):
        self.app.dead_letters.acknowledge(Selection(), reason="routine", expected=True)

    def surging_tasks(self):
        review_expected_causes(self.app.ledger, threading.Event())
        return [blocker.summary for blocker in self.app.insight.health().problems if blocker.code == "dead_letters"]


@pytest.fixture
def importer(url, request):
    clock = Clock()
    with Redrive(url, clock=clock, alerts="page") as app:
        yield Importer(app, clock, getattr(request, "param", "bullmq"))


@pytest.mark.parametrize(
    ("url", "importer", "is_expected"),
    [
        ("postgres", "celery", True),
        ("sqlite", "rabbitmq", False),
        ("sqlite", "sqs", False),
        ("sqlite", "bullmq", True),
    ],
    indirect=["url", "importer"],
)
def test_outage_behind_known_failures_is_announced_once(importer, monkeypatch, is_expected):
    importer.store([SECOND] * 3)
    if is_expected:
        importer.expect()
    assert importer.news() == ([] if is_expected else ["dead_letters"])
    importer.clock.advance("10m")
    assert importer.fail(5, 20) == ["surge"]
    assert not importer.app.insight.health().healthy or importer.surging_tasks()
    assert plan_command(importer.app, importer.clock, importer.notices[-1], monkeypatch).selected == 100


@sqlite_only
def test_surge_concerns_only_its_own_task_and_ends(importer, monkeypatch):
    for task in ("shop.charge", "shop.mail"):
        importer.store([SECOND], task)
    importer.expect()
    importer.clock.advance("10d")
    importer.store([SECOND], "shop.mail")
    assert importer.fail(1, 30) == ["surge"]
    [summary] = importer.surging_tasks()
    assert ("shop.charge" in summary, "shop.charge" in importer.notices[-1]["summary"]) == (True, True)
    assert plan_command(importer.app, importer.clock, importer.notices[-1], monkeypatch).selected == 30
    importer.clock.advance("10m")
    assert (importer.news() + importer.news() + importer.news(), importer.surging_tasks()) == (["resolved"], [])


@sqlite_only
def test_rate_that_triples_during_a_surge_is_announced(importer):
    importer.store([HOUR])
    importer.expect()
    assert [importer.fail(4, count) for count in (5, 8, 40)] == [["surge"], [], ["surge"]]


@sqlite_only
@pytest.mark.parametrize("importer", ["sqs"], indirect=True)
@pytest.mark.parametrize("age_us", [10 * MINUTE, 2 * HOUR])
def test_outage_is_announced_although_sqs_dates_failures_by_their_enqueue(importer, age_us):
    importer.store([DAY])
    importer.expect()
    assert importer.fail(4, 20, age_us) == ["surge"]


@sqlite_only
@pytest.mark.parametrize(
    "ages_us",
    [
        pytest.param(range(0, DAY, 10 * MINUTE), id="steady until now"),
        pytest.param([5 * DAY, *range(HOUR, HOUR + 100 * SECOND, SECOND)], id="ends with an old outage"),
        pytest.param([5 * DAY, *range(DAY, DAY + 100), SECOND], id="old outage and a new failure"),
    ],
)
def test_backlog_is_no_surge(importer, ages_us):
    importer.store(ages_us)
    assert importer.news() + importer.news() == ["dead_letters"]


@sqlite_only
def test_failures_of_a_nightly_batch_become_usual_but_its_outage_does_not(importer):
    importer.store([DAY] * 12 + [2 * DAY] * 12)
    importer.expect()
    codes = [importer.fail(1, 12)]
    importer.clock.advance("1d")
    assert [*codes, importer.fail(1, 60)] == [[], ["surge"]]
