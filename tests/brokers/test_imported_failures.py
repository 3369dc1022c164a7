"""The failures of imported messages on each ledger: groups, times, search, redaction, order and Celery's results."""

import json
import threading
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from celery import Celery
from tests.support.reads_support import LEDGERS, OK, START, LedgerHarness, ledger_location, opened

from redrive import Redrive
from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.dead_letters import formats
from redrive.brokers.dead_letters.results import store_results
from redrive.brokers.dead_letters.silent_tasks import reopen_silent_tasks
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.dead_letters.store import store
from redrive.brokers.settings import QueueSettings
from redrive.contrib.celery import FailedTask, capture
from redrive.contrib.celery.letters import to_dead_letter
from redrive.contrib.celery.reports import TaskFailure, TaskRoute, TaskSuccess
from redrive.domain.actor import Actor, Role
from redrive.domain.celery_message import CAPTURED_VERSION
from redrive.domain.identity import to_text
from redrive.domain.limits import Rate
from redrive.domain.message import QueueMessage, decode
from redrive.domain.message_copy import COPY_VERSION
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.errors import ConfigError, Conflict, Forbidden, PayloadInvalid
from redrive.ledger.integrity.verify import verify
from redrive.ledger.lifecycle import turns
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.statements import sql
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.full_except("sqlite")
QUEUE = QueueSettings("orders", "sqs", queue="orders.fifo", dead="dlq.fifo", idempotent=True)
CELERY = QueueSettings("orders", "celery", queue="orders", idempotent=True, watch=600)
ROUTES = tuple(("queue.orders", version) for version in (1, COPY_VERSION, CAPTURED_VERSION))
ORDERS = Selection(DeadLetterFilter(destination="orders"))


def message(number: int, at: int = START - DAY, line: int = 42, group: str | None = None, **headers: str) -> Any:
    method = "charge" if line == 42 else "refund"
    headers |= {
        "x-exception-stacktrace": f"shop.CardError: x\n\tat shop.Billing.{method}(Billing.java:{line})",
        "x-exception-message": "token=hunter2 was refused",
    }
    attributes = {"SentTimestamp": at // 1000, "DeadLetterQueueSourceArn": "arn"}
    content = QueueMessage(b"%d" % number, headers, group, origin={"queue": QUEUE.queue})
    return ReceivedMessage(content, f"id-{number}{headers.get('redrive-id', '')}", attributes=attributes)


def failed_again(lease: Any) -> Any:
    published = decode(lease.payload)
    return message(int(published.body), group=published.group, **{"redrive-id": to_text("dlv", lease.delivery_id)})


def task_failure(number: int, **headers: str) -> TaskFailure:
    all_headers = {"task": "shop.charge", "id": f"task-{number}", **headers}
    route, body = TaskRoute("emails", "", "emails"), b"[[%d], {}, {}]" % number
    described = (route, "KeyError", None, "", None, "shop", START - SECOND, 0)
    return TaskFailure("shop.charge", f"task-{number}", all_headers, {}, "application/json", body, None, *described)


def tenant_of(task: FailedTask) -> str:
    return f"t{task.args[0]}"


class FailureRig:
    """A ledger on which the test plays the importer, Celery's worker and redrive's worker."""

    def __init__(self, harness: LedgerHarness, app: Redrive) -> None:
        self.harness, self.app, self.ledger = harness, app, harness.ledger
        harness.change("UPDATE @worker SET routes = ?, version = ?", json.dumps(ROUTES), "9.0.0")

    def store(self, *batch: ReceivedMessage, queue: QueueSettings = QUEUE) -> None:
        source, letters = DeadLetterSource("key", queue, (queue,)), [formats.read("sqs", item) for item in batch]
        row = ("orders", "key", queue.queue, 1, MINUTE, 0)
        self.ledger.transact_sync(lambda tx, now: tx.run(sql("foreign_queue_save"), (*row, now)))
        self.ledger.transact_sync(lambda tx, now: store(tx, now, self.ledger, source, letters, "ops"))

    def mark_drained(self) -> None:
        self.ledger.transact_sync(lambda tx, now: tx.run(sql("foreign_queue_drained"), ("orders", now)))

    def report(self, *reports: TaskFailure | TaskSuccess) -> None:
        """Report twice, as a worker does after losing a commit's response."""
        results = [
            to_dead_letter(report, CELERY, tenant_of) if isinstance(report, TaskFailure) else report
            for report in reports
        ]
        for _ in range(2):
            self.ledger.transact_sync(partial(store_results, ledger=self.ledger, queue=CELERY, results=results))

    def capture(self) -> None:
        """Give the application its Celery queue, as loading the module that calls ``capture`` does."""
        capture(Celery(broker="memory://", set_as_current=False), self.app, name="orders", tenant=tenant_of)

    def start(self, canary: int) -> str:
        pacing = Pacing(Rate.parse("1000/s"), canary)
        return self.app.plans.create(ORDERS, reason="fixed", pacing=pacing, start=True, attended=True).id

    def resend(self, canary: int) -> str:
        deliveries = [letter.delivery for letter in self.app.operations.dead_letters().items]
        return self.app.resend(deliveries, reason="fixed", canary=canary, attended=True).id

    def publish(self, replay: str) -> list[Any]:
        """Publish everything that the replay releases, and return the leases."""
        published = []
        while True:
            self.harness.pass_time(SECOND)
            self.app.releases._step(replay)
            self.ledger.transact_sync(turns.advance)
            if not (leases := self.harness.reserve(100, routes=ROUTES)):
                return published
            for lease in reversed(leases):  # concurrent publishes can finish in any order
                self.harness.end(lease, OK)
                published.append(lease)

    def keys(self, **filters: Any) -> list[str]:
        """List the keys of the matching dead letters, and check that the count agrees."""
        keys = sorted(letter.key for letter in self.app.operations.dead_letters(DeadLetterFilter(**filters)).items)
        assert sum(group.count for group in self.app.operations.dead_letter_counts(DeadLetterFilter(**filters))) == len(
            keys
        )
        return keys


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[FailureRig]:
    with (
        opened(ledger_location(request, tmp_path)) as harness,
        Redrive(harness.url, environment="test", clock=harness.clock) as app,
    ):
        yield FailureRig(harness, app)
        report = verify(harness.ledger)
        assert report.ok, report.problems


@pytest.mark.promise("import-shows-failure")
def test_imported_failures_form_groups_that_filters_and_recoveries_select(rig: FailureRig) -> None:
    rig.store(message(1), message(2), message(3, line=7), message(4, line=7), message(5, line=7))
    groups = rig.app.failures.list().groups
    assert [(group.error, group.location, group.dead, group.last_seen_at) for group in groups] == [
        ("shop.CardError", "shop/Billing.java:7 in Billing.refund", 3, START - DAY),
        ("shop.CardError", "shop/Billing.java:42 in Billing.charge", 2, START - DAY),
    ]
    assert rig.keys(**groups[1].filters) == rig.keys(location="shop/Billing.java:42") == ["id-1", "id-2"]
    assert rig.app.plans.preview(Selection(DeadLetterFilter(**groups[0].filters))).selected == 3
    (attempt,) = rig.app.operations.attempts(groups[1].example)
    assert [frame.line for frame in attempt.stack[0].frames] == [42]
    assert "shop.CardError" in rig.app.insight.explain(groups[1].example).summary


def test_publishing_some_messages_does_not_mark_the_other_failures_as_recovered(rig: FailureRig) -> None:
    rig.store(*(message(number, START - HOUR) for number in range(7)))
    rig.publish(rig.start(canary=1))
    assert [(group.state, group.can_recover) for group in rig.app.failures.list().groups] == [("failing", False)]


@pytest.mark.promise("import-shows-failure")
def test_time_filters_use_the_time_of_the_failure(rig: FailureRig) -> None:
    rig.store(message(1, START - HOUR), message(2, START - 3 * DAY), message(3, START + DAY), message(4, START - DAY))
    assert rig.keys(since=START - 2 * HOUR) == ["id-1", "id-3"]
    assert rig.keys(until=START - 2 * HOUR) == ["id-2", "id-4"]
    assert rig.keys(dead_since=START - 2 * DAY, dead_until=START - MINUTE) == ["id-1", "id-4"]
    old_deliveries = rig.app.operations.search(DeliveryFilter(dead_until=START - 2 * DAY)).items
    assert [delivery.key for delivery in old_deliveries] == ["id-2"]
    times = {letter.key: letter.died_at for letter in rig.app.operations.dead_letters().items}
    assert (times["id-2"], times["id-3"]) == (START - 3 * DAY, rig.harness.now)


def test_exception_message_is_stored_only_on_request_and_is_redacted(rig: FailureRig) -> None:
    rig.store(message(1))
    rig.store(message(2), queue=replace(QUEUE, store_error_message=True))
    assert rig.harness.ask("SELECT message FROM @attempt ORDER BY seq") == [(None,), ("token=*** was refused",)]


def test_search_finds_a_task_id_only_within_the_actors_tenants(rig: FailureRig) -> None:
    rig.report(task_failure(1), task_failure(2))
    find = rig.app.operations.find_by_key
    assert [(view.tenant, view.scope, view.key) for view in find("task-2")] == [("t2", "shop.charge", "task-2")]
    viewer = Actor("ann", Role.VIEWER, tenants=frozenset({"t1"}))
    assert [len(find(key, actor=viewer)) for key in ("task-1", "task-2", "\x00")] == [1, 0, 0]


def test_retention_deletes_the_failure_of_a_discarded_import(rig: FailureRig) -> None:
    rig.store(message(1, START - 400 * DAY, group="g"))
    rig.app.cancel(destination="orders", dead=True, reason="obsolete")
    rules = RetentionRules.parse({"delivered": "30d", "dead": "30d", "identity": "60d"})
    purge(rig.ledger, rules)
    assert len(rig.app.operations.find_by_key("id-1")) == 1
    for _ in range(2):
        rig.harness.pass_time(61 * DAY)
        purge(rig.ledger, rules)
        assert not rig.app.operations.find_by_key("id-1")
    assert rig.harness.ask("SELECT count(*) FROM @attempt") == [(0,)]


@pytest.mark.slow
@pytest.mark.promise("import-keeps-group-order")
def test_fifo_group_is_replayed_in_order_even_after_its_first_messages_fail_again(rig: FailureRig) -> None:
    rig.store(*(message(number, group="g") for number in range(35)))
    rig.store(*(message(number, group="g") for number in range(35, 60)))
    replay = rig.start(canary=3)
    canary = rig.publish(replay)
    ids = [{"redrive-id": to_text("dlv", lease.delivery_id)} for lease in canary]
    rig.store(*(message(number, group="g", **header) for number, header in enumerate(ids)))
    assert rig.publish(replay) == []
    assert rig.app.plans.show(replay).state == "halted"
    assert [(group.error, group.count) for group in rig.app.releases.errors(replay)] == [("shop.CardError", 3)]
    rig.app.releases.end(replay, reason="still broken")
    assert [int(decode(lease.payload).body) for lease in rig.publish(rig.start(canary=0))] == list(range(60))


@pytest.mark.promise("celery-replay-needs-evidence")
def test_replayed_celery_task_counts_only_when_its_worker_reports_a_result(rig: FailureRig) -> None:
    rig.report(*map(task_failure, range(5)))
    replay = rig.start(canary=3)
    first, second, third = sorted(rig.publish(replay), key=lambda lease: lease.seq)
    rig.report(
        TaskSuccess("task-0", first.delivery_id, name="shop.charge"),
        task_failure(1, **{"redrive-id": to_text("dlv", second.delivery_id)}),
        TaskSuccess("a task that copied the header", third.delivery_id, name="shop.other"),
    )
    assert rig.publish(replay) == []
    view = rig.app.plans.show(replay)
    assert (view.state, view.delivered, view.failed, view.progress.in_flight) == ("releasing", 1, 1, 1)
    kinds = [entry.kind for entry in rig.app.operations.timeline(to_text("dlv", first.delivery_id))]
    assert kinds.count("task_succeeded") == 1
    reopen_silent_tasks(rig.ledger, CELERY, threading.Event())
    assert sorted(rig.keys()) == ["task-1", "task-3", "task-4"]
    rig.harness.pass_time(10 * MINUTE)
    reopen_silent_tasks(rig.ledger, CELERY, threading.Event())
    assert rig.publish(replay) == []
    assert rig.app.plans.show(replay).state == "halted"
    assert {group.error: group.count for group in rig.app.releases.errors(replay)} == {"KeyError": 1, "NoResult": 1}


@pytest.mark.promise("celery-replay-needs-evidence")
def test_silent_celery_task_is_a_dead_letter_until_its_result_arrives(rig: FailureRig) -> None:
    def open_letters() -> list[tuple[str, str | None]]:
        return sorted((letter.tenant, letter.last_error) for letter in rig.app.operations.dead_letters().items)

    rig.report(*map(task_failure, range(3)))
    replay = rig.start(canary=3)
    first, second, lost = sorted(rig.publish(replay), key=lambda lease: lease.seq)
    rig.harness.pass_time(11 * MINUTE)
    for _ in range(2):
        reopen_silent_tasks(rig.ledger, CELERY, threading.Event())
    assert open_letters() == [("t0", "NoResult"), ("t1", "NoResult"), ("t2", "NoResult")]
    rig.report(
        TaskSuccess("task-0", first.delivery_id, name="shop.charge"),
        task_failure(1, **{"redrive-id": to_text("dlv", second.delivery_id)}),
    )
    assert open_letters() == [("t1", "KeyError"), ("t2", "NoResult")]
    rig.publish(replay)
    rig.harness.change("UPDATE @worker SET seen_at = ?", rig.harness.now)
    assert lost.payload in [lease.payload for lease in rig.publish(rig.start(canary=0))]


def test_task_that_may_still_be_queued_is_replayed_only_by_id(rig: FailureRig) -> None:
    rig.report(task_failure(1))
    replay = rig.start(canary=1)
    rig.publish(replay)
    rig.harness.pass_time(11 * MINUTE)
    reopen_silent_tasks(rig.ledger, CELERY, threading.Event())
    rig.harness.change("UPDATE @foreign_queue SET idempotent = 0")
    (letter,) = rig.app.operations.dead_letters().items
    by_error = Selection(DeadLetterFilter(error="NoResult"), allow_in_doubt=True)
    assert rig.app.plans.preview(by_error).left_out == {"may_be_queued": 1}
    assert rig.app.plans.preview(Selection(deliveries=(letter.delivery,), allow_in_doubt=True)).selected == 1


@pytest.mark.slow
def test_replay_filter_finds_the_messages_that_failed_again(rig: FailureRig) -> None:
    rig.report(task_failure(1), task_failure(2))
    replay = rig.start(canary=2)
    first, _ = sorted(rig.publish(replay), key=lambda lease: lease.seq)
    rig.report(task_failure(1, **{"redrive-id": to_text("dlv", first.delivery_id)}), task_failure(3))
    assert (rig.keys(), rig.keys(redrive=replay)) == (["task-1", "task-3"], ["task-1"])


def test_imported_message_belongs_to_the_tenant_that_sent_it_unless_its_body_changed(rig: FailureRig) -> None:
    rig.app.add_queues({"orders": {"kind": "sqs", "url": "http://127.0.0.1:1"}})
    header = {"redrive-id": rig.app.send("orders", b"1", key="order", tenant="acme").delivery_id}
    rig.store(message(1, **header), message(2, **header), message(3))
    tenants = {letter.key[:4]: letter.tenant for letter in rig.app.operations.dead_letters().items}
    assert tenants == {"id-1": "acme", "id-2": "default", "id-3": "default"}


def test_correcting_a_celery_task_requires_its_whole_body_and_access_to_all_tenants(rig: FailureRig) -> None:
    rig.report(task_failure(1))
    (letter,) = rig.app.operations.dead_letters().items
    correct = partial(rig.app.correct, letter.delivery, reason="typo", allow_in_doubt=True)
    with pytest.raises(Forbidden):
        correct([[2], {}, {}], actor=Actor("ann", Role.OPERATOR, tenants=frozenset({"t1"})))
    for body in ({"amount": 5}, [[2]], "not JSON", b"\xff"):
        with pytest.raises(PayloadInvalid):
            correct(body)
    assert rig.keys() == ["task-1"]


def test_correction_of_a_celery_task_cannot_name_another_tenant(rig: FailureRig) -> None:
    rig.report(task_failure(1))
    (letter,) = rig.app.operations.dead_letters().items
    correct = partial(rig.app.correct, letter.delivery, reason="typo", allow_in_doubt=True)
    with pytest.raises(ConfigError):  # only the application can tell which tenant a body names
        correct([[1, "EUR"], {}, {}])
    rig.capture()
    for body in ([[2, "EUR"], {}, {}], [[], {"account": 2}, {}]):
        with pytest.raises(PayloadInvalid):
            correct(body)
    assert rig.keys() == ["task-1"]
    assert correct([[1, "EUR"], {}, {}]).tenant == "t1"


def test_correction_can_add_the_missing_tenant_of_a_celery_task(rig: FailureRig) -> None:
    rig.report(replace(task_failure(1), body=b"[[], {}, {}]"))
    rig.capture()
    (letter,) = rig.app.operations.dead_letters().items
    assert letter.tenant == "default"
    rig.app.correct(letter.delivery, [[1], {}, {}], reason="no tenant", allow_in_doubt=True)
    assert rig.keys() == []


def test_preview_gives_the_range_of_failure_times_whatever_the_order_of_arrival(rig: FailureRig) -> None:
    rig.report(*(replace(task_failure(hours), at=START - hours * HOUR) for hours in (2, 1, 4, 3)))
    preview = rig.app.plans.preview(ORDERS)
    assert (preview.oldest_at, preview.newest_at) == (START - 4 * HOUR, START - HOUR)


def test_celery_task_is_left_out_after_three_replays(rig: FailureRig) -> None:
    rig.report(task_failure(1))
    for _ in range(3):
        replay = rig.start(canary=1)
        (lease,) = rig.publish(replay)
        rig.report(task_failure(1, **{"redrive-id": to_text("dlv", lease.delivery_id)}))
        rig.publish(replay)
    assert rig.app.plans.preview(ORDERS).left_out == {"generations_spent": 1}


def test_preview_says_when_no_worker_can_send_celery_tasks(rig: FailureRig) -> None:
    rig.report(task_failure(1))
    assert rig.app.plans.preview(ORDERS).evidence == ()
    rig.harness.change("UPDATE @worker SET routes = ?", '[["webhook",1]]')
    assert rig.app.plans.preview(ORDERS).left_out == {"no_celery_sender": 1}
    rig.harness.pass_time(DAY)
    assert [(check.name, check.ok) for check in rig.app.plans.preview(ORDERS).evidence] == [("celery_sender", False)]


def test_captured_celery_tasks_can_be_corrected_and_resent(rig: FailureRig) -> None:
    app = rig.app
    rig.report(*map(task_failure, range(3)))
    *resent, corrected = (letter.delivery for letter in app.operations.dead_letters().items)
    rig.capture()
    app.correct(corrected, [[0, 7], {}, {}], reason="typo", allow_in_doubt=True)
    replay = app.resend(tuple(resent), reason="lost").id
    copies = {lease.tenant: lease for lease in rig.publish(replay)}
    assert decode(copies["t0"].payload).body == b"[[0,7],{},{}]"
    rig.report(
        TaskSuccess("task-1", copies["t1"].delivery_id, name="shop.charge"),
        task_failure(2, **{"redrive-id": to_text("dlv", copies["t2"].delivery_id)}),
    )
    rig.publish(replay)
    view = app.plans.show(replay)
    assert (view.state, view.delivered, view.failed, rig.keys()) == ("done", 1, 1, ["task-2"])


@pytest.mark.slow
def test_fifo_group_is_resent_in_order_even_after_its_first_message_fails_again(rig: FailureRig) -> None:
    rig.store(*(message(number, group="g") for number in range(10)))
    replay = rig.start(canary=1)
    (canary,) = rig.publish(replay)
    rig.store(message(0, group="g", **{"redrive-id": to_text("dlv", canary.delivery_id)}))
    rig.publish(replay)
    rig.app.releases.end(replay, reason="still broken")
    assert [int(decode(lease.payload).body) for lease in rig.publish(rig.resend(canary=0))] == list(range(10))


@pytest.mark.slow
@pytest.mark.promise("import-keeps-group-order")
@pytest.mark.parametrize("start", [FailureRig.start, FailureRig.resend])
def test_replay_cannot_resume_ahead_of_a_fifo_message_that_failed_again(rig: FailureRig, start) -> None:
    rig.store(*(message(number, group="g") for number in range(5)))
    replay = start(rig, canary=1)
    rig.store(*map(failed_again, rig.publish(replay)))
    rig.publish(replay)
    assert rig.app.plans.show(replay).state == "halted"
    with pytest.raises(Conflict) as refusal:
        rig.app.releases.resume(replay, reason="fixed", attended=True)
    assert f"redrive cancel {replay}" in refusal.value.hint
    rig.app.releases.end(replay, reason="fixed")
    assert [int(decode(lease.payload).body) for lease in rig.publish(rig.start(canary=0))] == list(range(5))


def test_replay_resumes_once_the_repeated_failure_of_its_fifo_group_is_discarded(rig: FailureRig) -> None:
    rig.store(*(message(number, group="g") for number in range(5)))
    replay = rig.start(canary=1)
    rig.store(*map(failed_again, rig.publish(replay)))
    rig.publish(replay)
    failures = Selection(DeadLetterFilter(redrive=replay))
    second_replay = rig.app.plans.create(failures, reason="fixed", start=True, attended=True).id
    rig.store(*map(failed_again, rig.publish(second_replay)))
    rig.publish(second_replay)
    with pytest.raises(Conflict):
        rig.app.releases.resume(replay, reason="fixed", attended=True)
    rig.app.cancel(redrive=second_replay, dead=True, reason="poison")
    rig.app.releases.resume(replay, reason="fixed", attended=True)
    assert [decode(lease.payload).body for lease in rig.publish(replay)] == [b"1"]


def test_replay_resumes_if_its_failures_are_in_other_fifo_groups(rig: FailureRig) -> None:
    rig.store(message(0, group="a"), message(1, group="b"), message(2, group="b"))
    replay = rig.start(canary=1)
    rig.store(*map(failed_again, rig.publish(replay)))
    rig.publish(replay)
    assert rig.app.releases.resume(replay, reason="fixed", attended=True).state == "releasing"


@pytest.mark.parametrize("start", [FailureRig.start, FailureRig.resend])
def test_each_failure_in_a_fifo_group_restarts_the_watch_of_its_later_messages(rig: FailureRig, start) -> None:
    def results_after(seconds: int) -> tuple[int, int]:
        rig.app.releases._step(replay)
        rig.harness.pass_time(seconds * SECOND)
        rig.mark_drained()
        rig.app.releases._step(replay)
        view = rig.app.plans.show(replay)
        return view.failed, view.delivered

    rig.store(*(message(number, group="g") for number in range(4)), message(4, group="other"))
    replay = start(rig, canary=0)
    *failing, _, _ = sorted(rig.publish(replay), key=lambda lease: decode(lease.payload).body)
    assert results_after(40) == (0, 0)
    for count, lease in enumerate(failing, 1):
        rig.store(failed_again(lease))
        assert results_after(40) == (count, 1)
    assert results_after(40) == (3, 2)


@pytest.mark.parametrize("chord", [None, {"task": "shop.total"}])
def test_timeline_warns_about_the_callback_of_a_chord_member(rig: FailureRig, chord) -> None:
    rig.report(replace(task_failure(1, group="g"), body=json.dumps([[1], {}, {"chord": chord}]).encode()))
    (letter,) = rig.app.operations.dead_letters().items
    assert ("chord" in str(rig.app.operations.timeline(letter.delivery))) == bool(chord)
