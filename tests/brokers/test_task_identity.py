"""One open dead letter per Celery task or BullMQ job, whatever the order and number of reports."""

import itertools
import json
import shlex
import uuid
from base64 import b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import ok, run
from tests.support.reads_support import LEDGERS, OK, START, LedgerHarness, ledger_location, opened

from redrive import Redrive
from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.dead_letters import formats, store
from redrive.brokers.dead_letters.evidence import ConsumerFailure
from redrive.brokers.dead_letters.formats import BrokerDeadLetter
from redrive.brokers.dead_letters.results import TaskCompletion, close_completed_jobs, store_results
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.settings import QueueSettings
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.limits import Rate
from redrive.domain.message import QueueMessage, decode
from redrive.domain.outcome import Category
from redrive.domain.selectors import without_none
from redrive.domain.task_identity import fingerprint
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.ledger.integrity.verify import verify
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.statements import sql
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.promise("import-one-letter-per-task")
CELERY = QueueSettings("orders", "celery", queue="orders", idempotent=True, watch=600)
ROUTES = tuple(("queue.orders", version) for version in range(1, 5))
EARLIER = START - HOUR
on_sqlite_in_ci = pytest.mark.full_except("sqlite")


def imported(kind: str, at: int = EARLIER, body: bytes = b"[[1], {}, {}]", **headers: Any) -> BrokerDeadLetter:
    """Build a new failure of the task ``invoice-1`` as the importer of a ``kind`` of broker reads it."""
    headers, origin = {"task": "shop.charge", "id": "invoice-1", **headers}, {"queue": "orders"}
    if kind == "bullmq":
        origin |= {"job_id": headers["id"], "timestamp": 1, "finished_on": at // 1000}
        headers = {"name": headers["task"]}
    elif kind == "sqs":
        properties = {"body_encoding": "base64", "delivery_tag": uuid.uuid4().hex}
        envelope = {"body": b64encode(body).decode(), "headers": headers, "properties": properties}
        body, headers = b64encode(json.dumps(envelope).encode()), {}
    else:
        headers["x-death"] = [{"queue": "orders", "reason": "rejected", "count": at}]
    message = QueueMessage(body, headers, origin=origin)
    letter = formats.read(kind, ReceivedMessage(message, uuid.uuid4().hex, attributes={"DeadLetterQueueSourceArn": ""}))
    return replace(letter, failure=ConsumerFailure("KeyError", "shop/helper.py:7 in call", at=at))


def failure(at: int = EARLIER, **message: Any) -> BrokerDeadLetter:
    letter = imported("rabbitmq", at, **message)
    return replace(letter, foreign_id=uuid.uuid4().hex, unique=True, reason=Category.JOB_FAILED)


def success(letter: BrokerDeadLetter, at: int, delivery_id: bytes | None = None) -> TaskCompletion:
    return TaskCompletion(letter.job_id, delivery_id, fingerprint(decode(letter.payload)), letter.tenant, at)


class TaskRig:
    """A ledger on which the test plays the importers and redrive's worker."""

    def __init__(self, harness: LedgerHarness, app: Redrive) -> None:
        self.harness, self.app, self.ledger = harness, app, harness.ledger
        harness.change("UPDATE @worker SET routes = ?, version = ?", json.dumps(ROUTES), "9.0.0")

    def report(self, *results: BrokerDeadLetter | TaskCompletion) -> None:
        self.ledger.transact_sync(partial(store_results, ledger=self.ledger, queue=CELERY, results=results))

    def report_without_keys(self, *letters: BrokerDeadLetter) -> None:
        """Store a dead letter for each failure, as release 0.6.0 does."""
        with mock.patch.object(store, "key_of", return_value=None):
            self.report(*letters)

    def store(self, kind: str, *letters: BrokerDeadLetter) -> None:
        queue = QueueSettings("orders", kind, queue="orders", idempotent=True)

        def operation(tx: Any, now: int) -> None:
            tx.run(sql("foreign_queue_save"), ("orders", "key", "orders", 1, MINUTE, 0, now))
            store.store(tx, now, self.ledger, DeadLetterSource("key", queue, (queue,)), letters, "ops")

        self.ledger.transact_sync(operation)

    def open_ids(self) -> list[str]:
        return [letter.delivery for letter in self.app.operations.dead_letters().items]

    def further_failures(self, delivery: str) -> int:
        return sum(entry.kind == "task_failed" for entry in self.app.operations.timeline(delivery))

    def start(self, *deliveries: str, **options: Any) -> str:
        selection = Selection(deliveries=deliveries or tuple(self.open_ids()))
        pacing = Pacing(Rate.parse("1000/s"), 0)
        return self.app.plans.create(selection, reason="fixed", pacing=pacing, start=True, attended=True, **options).id

    def publish(self, replay: str) -> list[Any]:
        self.harness.pass_time(SECOND)
        self.app.releases._step(replay)
        leases = self.harness.reserve(100, routes=ROUTES)
        for lease in leases:
            self.harness.end(lease, OK)
        self.harness.pass_time(SECOND)
        return list(leases)


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[TaskRig]:
    with (
        opened(ledger_location(request, tmp_path)) as harness,
        Redrive(harness.url, environment="test", clock=harness.clock) as app,
    ):
        yield TaskRig(harness, app)
        report = verify(harness.ledger)
        assert report.ok, report.problems


@pytest.mark.full_except("sqlite-rabbitmq", "sqlite-sqs", "sqlite-bullmq")
@pytest.mark.parametrize("kind", ["rabbitmq", "sqs", "bullmq"])
def test_further_failures_add_bounded_evidence_once(rig: TaskRig, kind: str) -> None:
    failures = [imported(kind, EARLIER + number * SECOND, retries=number) for number in range(30)]
    rig.store(kind, *failures[:2])
    rig.store(kind, *failures[:4])
    (delivery,) = rig.open_ids()
    assert rig.further_failures(delivery) == 3
    rig.store(kind, *failures)
    assert (rig.open_ids(), rig.further_failures(delivery)) == ([delivery], 20)
    rig.app.cancel([delivery], dead=True, reason="obsolete")
    rig.store(kind, *failures)
    assert rig.open_ids() == []


@pytest.mark.slow
@pytest.mark.critical
def test_reports_have_the_same_result_in_any_order(rig: TaskRig) -> None:
    for number, order in enumerate(itertools.permutations(range(3))):
        for name, succeeded_at in (("closed", EARLIER + 3), ("open", EARLIER + 1)):
            first, second = (failure(at, id=f"{name}-{number}") for at in (EARLIER, EARLIER + 2))
            reports = [first, second, success(first, succeeded_at)]
            for index in order:
                rig.report(reports[index])
            rig.report(*reports)
    keys = sorted(letter.key for letter in rig.app.operations.dead_letters().items)
    assert keys == [f"open-{number}" for number in range(6)]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.full_except("postgres")
def test_concurrent_importers_store_one_dead_letter(rig: TaskRig) -> None:
    reports = [failure(EARLIER + number, id=name) for name in ("open", "closed") for number in range(4)]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(rig.report, [*reports, success(reports[-1], START)]))
    assert [letter.key for letter in rig.app.operations.dead_letters().items] == ["open"]


@on_sqlite_in_ci
def test_different_work_under_one_id_stays_separate(rig: TaskRig) -> None:
    letters = [
        failure(),
        replace(failure(), tenant="acme"),
        failure(schema_name="acme"),
        failure(task="shop.refund"),
        failure(body=b"[[2], {}, {}]"),
    ]
    rig.report(*letters)
    assert rig.app.plans.preview(Selection()).selected == 5
    rig.report(success(letters[0], START))
    assert len(rig.publish(rig.start())) == 4


@on_sqlite_in_ci
def test_success_stops_planned_and_waiting_replays(rig: TaskRig) -> None:
    planned, waiting = failure(id="planned"), failure(id="waiting")
    rig.report(planned, waiting)
    replay = rig.start()
    rig.report(success(planned, START))
    rig.harness.pass_time(SECOND)
    rig.app.releases._step(replay)
    assert rig.app.plans.show(replay).progress.in_flight == 1
    rig.report(success(waiting, START))
    assert rig.publish(replay) == []
    view = rig.app.plans.show(replay)
    assert (view.state, view.progress.skipped, rig.open_ids()) == ("done", 2, [])


@on_sqlite_in_ci
def test_late_failure_of_the_original_run_is_not_replayed_but_a_new_failure_is(rig: TaskRig) -> None:
    rig.report(failure())
    replay = rig.start()
    (lease,) = rig.publish(replay)
    rig.report(failure(rig.harness.now))
    assert rig.open_ids() == []
    rig.report(success(failure(), rig.harness.now, lease.delivery_id))
    rig.publish(replay)
    rig.report(replace(failure(rig.harness.now), started_at=EARLIER))
    rig.report(replace(failure(rig.harness.now + 1), is_rerun=True))
    assert (rig.open_ids(), rig.app.plans.show(replay).delivered) == ([], 1)
    rig.harness.pass_time(DAY)
    rig.report(replace(failure(rig.harness.now), is_rerun=True))
    rig.report(success(failure(), START + MINUTE, lease.delivery_id))
    preview = rig.app.plans.preview(Selection())
    assert (preview.selected, preview.returning) == (1, 0)


@pytest.mark.full_except("sqlite-rabbitmq")
@pytest.mark.parametrize("kind", ["rabbitmq", "sqs"])
def test_imported_duplicate_of_the_original_does_not_fail_its_replay(rig: TaskRig, kind: str) -> None:
    rig.store(kind, imported(kind, retries=0))
    rig.publish(rig.start())
    rig.store(kind, imported(kind, rig.harness.now, retries=0))
    assert rig.open_ids() == []


@pytest.mark.slow
@pytest.mark.full_except("sqlite-celery", "sqlite-bullmq")
@pytest.mark.parametrize("kind", ["celery", "sqs", "bullmq"])
def test_each_failed_replay_has_one_dead_letter_and_counts_towards_the_limit(rig: TaskRig, kind: str) -> None:
    def fail(sent_as: bytes | None) -> None:
        for _ in range(2):
            rig.harness.pass_time(SECOND)
            if kind == "celery":
                rig.report(replace(failure(rig.harness.now), sent_as=sent_as))
            else:
                rig.store(kind, imported(kind, rig.harness.now))

    fail(None)
    for _ in range(3):
        replay = rig.start()
        (lease,) = rig.publish(replay)
        fail(lease.delivery_id)
        rig.app.releases._step(replay)
        assert rig.app.plans.show(replay).failed == 1
    assert rig.app.plans.preview(Selection()).left_out == {"generations_spent": 1}


@pytest.mark.slow
def test_existing_duplicates_replay_once(rig: TaskRig) -> None:
    rig.report_without_keys(failure(), failure(), failure())
    first, second, third = rig.open_ids()
    preview = rig.app.plans.preview(Selection())
    assert (preview.selected, preview.left_out) == (1, {"duplicate": 2})
    stale_preview = rig.app.plans.preview(Selection(deliveries=(second,)))
    replays = [rig.start(first), rig.start(second, seen=stale_preview)]
    assert rig.app.plans.preview(Selection(deliveries=(third,))).left_out == {"duplicate": 1}
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(rig.app.releases._step, replays))
    assert sum(len(rig.publish(replay)) for replay in replays) == 1
    assert (rig.open_ids(), rig.app.operations.show(third).disposition) == ([], "dead")
    rig.report_without_keys(failure())
    assert rig.app.plans.preview(Selection()).left_out == {"duplicate": 1}
    rig.report(success(failure(), rig.harness.now))
    assert rig.open_ids() == []


@on_sqlite_in_ci
def test_bullmq_dead_letter_has_the_latest_data_and_closes_when_the_job_completes(rig: TaskRig) -> None:
    rig.store("bullmq", imported("bullmq", body=b'{"step": 1}'))
    (stale,) = rig.open_ids()
    rig.store("bullmq", imported("bullmq", START, body=b'{"step": 2}'))
    (current,) = rig.open_ids()
    assert current != stale
    ((_, seq, _),) = rig.app.plans.preview(Selection()).letters
    rig.ledger.transact_sync(lambda tx, now: close_completed_jobs(tx, now, "orders", [seq]))
    assert (rig.open_ids(), rig.app.operations.show(current).effect) == ([], "applied")


@on_sqlite_in_ci
def test_retention_forgets_successes(rig: TaskRig) -> None:
    rig.report(success(failure(), START))
    for days, is_remembered in ((29, True), (2, False)):
        rig.harness.pass_time(days * DAY)
        purge(rig.ledger, RetentionRules(delivered="1d", no_op="1d", cancelled="1d", dead="30d"))
        oldest_at = rig.ledger.read_sync(lambda tx: tx.rows(sql("task_results_oldest")))[0][0]
        assert (oldest_at is not None) is is_remembered


@on_sqlite_in_ci
def test_tasks_that_fail_in_one_helper_have_their_own_groups(rig: TaskRig) -> None:
    def sizes() -> dict[str | None, int]:
        groups, errors = rig.app.failures.list().groups, rig.app.operations.dead_letter_errors()
        counts = {group.task: group.dead for group in groups}
        assert counts == {group.task: group.count for group in errors}
        for group in (*groups, *errors):
            assert len(rig.app.operations.dead_letters(DeadLetterFilter(**group.filters)).items) == counts[group.task]
        return counts

    rig.report(failure(), failure(id="2"), failure(task="shop.refund"))
    assert sizes() == {"shop.charge": 2, "shop.refund": 1}
    rig.report(replace(failure(id="3"), task=None))
    assert sizes() == {None: 4}


@pytest.mark.slow
def test_cli_and_console_name_the_task_warn_about_chords_and_show_no_retry_budget(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("REDRIVE_LEDGER", url := f"sqlite:///{tmp_path}/ledger.db")
    with Redrive(url) as app:
        app.init()
        member = failure(task="<b>add it", group="g", body=b'[[], {}, {"chord": {"task": "total"}}]')
        app.ledger.transact_sync(partial(store_results, ledger=app.ledger, queue=CELERY, results=[member, failure()]))
        (group,) = (group for group in app.failures.list().groups if group.task == member.task)
        assert app.plans.preview(Selection()).chord_members == 1
        assert "chord" in run(*shlex.split(group.recover_command)[1:], "--dry-run").err
        assert ok(*shlex.split(group.recover_command)[1:], "-o", "json").json["replay"]["selected"] == 1
        assert member.task in ok("failures").out
        fields = dict(line.split(maxsplit=1) for line in ok("show", group.example).out.splitlines() if " " in line)
        assert (fields["attempts"], fields["deadline"]) == ("-", "-")
        browser = TestClient(Console(app), headers={"sec-fetch-site": "same-origin"})
        browser.post("/sign-in", data={"token": app.tokens.create("ops", Role.ADMIN)[0]})
        assert "&lt;b&gt;add it" in browser.get("/failures").text
        assert "chord" in browser.get("/redrives/new?destination=orders").text
        assert "chord" in browser.get("/recover", params=group.filters).text
        assert "24 attempts" not in browser.get(f"/deliveries/{group.example}").text
        assert "0 of 24" not in browser.get("/deliveries").text


def preview_without_idempotence(rig: TaskRig, *deliveries: str) -> tuple[int, dict[str, int]]:
    rig.harness.change("UPDATE @foreign_queue SET idempotent = 0")
    preview = rig.app.plans.preview(Selection(**without_none(deliveries=deliveries or None), allow_in_doubt=True))
    return preview.selected, preview.left_out


@on_sqlite_in_ci
def test_retries_with_changed_messages_replay_once_unless_selected_by_id(rig: TaskRig) -> None:
    generated_id = str(uuid.uuid4())
    rig.report(failure(id=generated_id, body=b"cipher 1"), failure(published_at=1))
    first_ids = rig.open_ids()
    rig.report(failure(id=generated_id, body=b"cipher 2"), failure(published_at=2))
    rig.report(failure(body=b"other work"), replace(failure(id=generated_id), tenant="zenith"))
    assert preview_without_idempotence(rig) == (4, {"possible_duplicate": 2})
    rig.report()
    rig.publish(rig.start(*first_ids))
    assert preview_without_idempotence(rig) == (2, {"possible_duplicate": 2})
    assert preview_without_idempotence(rig, *rig.open_ids()) == (4, {})


@on_sqlite_in_ci
def test_task_that_the_broker_still_holds_waits_for_its_next_run_or_the_timeout(rig: TaskRig) -> None:
    held = [replace(failure(id=name), started_at=EARLIER, returns_by=START + MINUTE) for name in "abc"]
    reruns = [replace(failure(START, id=name), started_at=START) for name in "ab"]
    rig.report(reruns[0])
    rig.report(*held)
    assert preview_without_idempotence(rig) == (1, {"may_be_queued": 2})
    rig.report(reruns[1])
    assert preview_without_idempotence(rig) == (2, {"may_be_queued": 1})
    rig.harness.pass_time(MINUTE)
    assert preview_without_idempotence(rig) == (3, {})
