"""Imported dead letters on each ledger: identity, eligibility, lineage and the watch. The test moves the clock."""

from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.reads_support import LEDGERS, OK, REFUSED, START, LedgerHarness, ledger_location, opened

from redrive import Redrive
from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.dead_letters import formats
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.dead_letters.store import store
from redrive.brokers.settings import parse_queues
from redrive.domain.limits import Rate
from redrive.domain.message import QueueMessage
from redrive.domain.outcome import Outcome
from redrive.domain.release import ReplayProgress, releasable_count
from redrive.domain.units import DAY, MINUTE, SECOND
from redrive.errors import Conflict
from redrive.ledger.integrity.verify import verify
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.statements import sql
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

TABLE = {"kind": "rabbitmq", "url": "amqp://127.0.0.1", "dead": "dlq"}
SOURCE = DeadLetterSource.of(
    parse_queues({"orders": TABLE, "bills": TABLE, "other": {**TABLE, "dead": "own"}}), "orders"
)
ORDERS = Selection(DeadLetterFilter(destination="orders"))


def message(
    body: object = "x", *, origin: str = "orders", redelivered: bool = False, **headers: Any
) -> ReceivedMessage:
    all_headers = {"x-first-death-queue": origin, "x-first-death-reason": "rejected"}
    all_headers |= {name.replace("_", "-"): value for name, value in headers.items()}
    return ReceivedMessage(QueueMessage(str(body).encode(), all_headers, origin={"queue": origin}), "id", redelivered)


class Imports:
    """A ledger on which the test plays the importer and the worker."""

    def __init__(self, harness: LedgerHarness, app: Redrive) -> None:
        self.desk, self.app = harness, app
        harness.change("UPDATE @worker SET routes = ?", '[["queue.orders",1],["queue.bills",1]]')
        self.register("orders")
        self.register("bills")

    def register(self, name: str, *, idempotent: bool = True, watch: int = MINUTE) -> None:
        row = (name, SOURCE.key, name, int(idempotent), watch, 0)
        self.desk.ledger.transact_sync(lambda tx, now: tx.run(sql("foreign_queue_save"), (*row, now)))

    def store(self, *batch: ReceivedMessage, kind: str = "rabbitmq") -> Counter[str]:
        ledger, letters = self.desk.ledger, [formats.read(kind, received) for received in batch]
        return +ledger.transact_sync(lambda tx, now: store(tx, now, ledger, SOURCE, letters, "ops"))

    def drained(self) -> None:
        self.desk.ledger.transact_sync(lambda tx, now: tx.run(sql("foreign_queue_drained"), ("orders", now)))

    def start(self, canary: int = 2, rate: str = "1000/s") -> str:
        pacing = Pacing(Rate.parse(rate), canary)
        return self.app.plans.create(ORDERS, reason="fixed", pacing=pacing, start=True, attended=True).id

    def advance(self, replay: str, outcome: Outcome = OK) -> ReplayView:
        """Release what the replay allows, publish it, and let the replay see the results."""
        self.desk.pass_time(SECOND)
        self.app.releases._step(replay)
        for lease in self.desk.reserve(100, routes=(("queue.orders", 1),)):
            self.desk.end(lease, outcome)
        self.app.releases._step(replay)
        return self.app.plans.show(replay)

    def newest(self) -> str:
        return self.app.operations.dead_letters().items[0].delivery


@pytest.fixture(params=LEDGERS)
def imports(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Imports]:
    with (
        opened(ledger_location(request, tmp_path)) as harness,
        Redrive(harness.url, environment="test", clock=harness.clock) as app,
    ):
        yield Imports(harness, app)
        report = verify(harness.ledger)
        assert report.ok, report.problems


@pytest.mark.slow
def test_imported_dead_letters_are_excluded_from_replay_by_default_unless_the_consumer_is_idempotent(
    imports: Imports,
) -> None:
    app = imports.app
    imports.register("orders", idempotent=False)
    imports.store(message(task="shop.charge", id="1"), message(x_first_death_reason="maxlen"))
    dead_letters = app.operations.dead_letters(DeadLetterFilter(ambiguous=True, cause="imported")).items
    assert [(dead_letter.scope, dead_letter.category, dead_letter.effect) for dead_letter in dead_letters] == [
        (None, "queue_overflow", "in_doubt"),
        ("shop.charge", "consumer_rejected", "in_doubt"),
    ]
    assert app.plans.preview(ORDERS).left_out == {"in_doubt": 2}
    assert app.plans.preview(Selection(DeadLetterFilter(scope="shop.charge"), allow_in_doubt=True)).selected == 1
    imports.register("orders")
    assert app.plans.preview(ORDERS).selected == 2
    assert imports.desk.ask("SELECT actor, action FROM @audit") == [("ops", "queue.imported")]
    with pytest.raises(Conflict):
        app.correct(imports.newest(), {}, reason="typo")


def test_identical_messages_are_all_imported_and_only_redeliveries_flagged_as_duplicates(imports: Imports) -> None:
    redelivery = message(redelivered=True, x_delivery_count=3)
    assert imports.store(redelivery, redelivery) == {"imported": 2}
    assert imports.store(message()) == {"imported": 1}
    assert imports.store(message(redelivered=True, x_delivery_count=4)) == {"imported": 1, "possible_copies": 1}
    preview = imports.app.plans.preview(ORDERS)
    assert (preview.selected, preview.left_out) == (3, {"possible_copy": 1})
    assert imports.app.plans.preview(Selection(DeadLetterFilter(category="possible_copy"))).selected == 1


def test_importing_the_same_message_id_twice_stores_it_once(imports: Imports) -> None:
    assert imports.store(message(), message(), kind="sqs") == {"imported": 1, "already_imported": 1}
    assert imports.store(message(), kind="sqs") == {"already_imported": 1}


@pytest.mark.slow
def test_replay_excludes_expired_tasks_and_messages_from_unconfigured_queues(imports: Imports) -> None:
    imports.store(
        message(task="t", id="1", expires="2020-01-01T00:00:00+00:00"),
        message(task="t\x00" * 500, id="2", expires="9999-12-31T00:00:00"),
        message(task=b"\xff", id=3, expires="never", redrive_id="junk", x_first_death_reason=[]),
        message(origin="bills"),
        message(origin="other"),
    )
    preview = imports.app.plans.preview(ORDERS)
    assert (preview.selected, preview.left_out) == (2, {"task_expired": 1, "unknown_origin": 1})
    assert imports.app.plans.preview(Selection(DeadLetterFilter(destination="bills"))).selected == 1


@pytest.mark.slow
@pytest.mark.promise("import-replay-watched")
def test_replay_to_a_broker_continues_only_once_its_trial_batch_has_stayed_out_of_the_dead_letter_queue(
    imports: Imports,
) -> None:
    imports.store(*map(message, range(5)))
    replay = imports.start()
    assert imports.advance(replay).released == 2
    imports.drained()
    imports.desk.pass_time(2 * MINUTE)
    view = imports.advance(replay)
    assert (view.released, view.delivered) == (2, 0)
    imports.drained()
    view = imports.advance(replay)
    assert (view.released, view.delivered) == (5, 2)
    imports.desk.pass_time(MINUTE)
    imports.drained()
    assert imports.advance(replay).state == "done"
    assert {item.why for item in imports.app.plans.items(replay)[0]} == {"not_seen_again"}


def test_replayed_messages_already_sent_to_the_broker_do_not_count_against_the_in_flight_limit() -> None:
    progress = ReplayProgress(selected=1000, released=620, skipped=0, delivered=20, failed=0)
    assert [releasable_count(progress, progress, 20, Rate.parse("10/s"), 0, watched) for watched in (0, 600)] == [0, 10]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_one_early_failure_does_not_halt_a_replay_while_many_messages_have_no_known_outcome_yet(
    imports: Imports,
) -> None:
    imports.store(*map(message, range(45)))
    replay = imports.start(canary=1, rate="40/s")
    imports.advance(replay)
    imports.desk.pass_time(MINUTE)
    imports.drained()
    while imports.advance(replay).released < 25:
        assert imports.desk.now < START + 2 * MINUTE
    imports.store(message(10))
    imports.app.releases._step(replay)
    view = imports.app.plans.show(replay)
    assert view.progress.remaining
    assert (view.state, view.delivered, view.failed) == ("releasing", 1, 1)


@pytest.mark.slow
@pytest.mark.parametrize("link", ["redrive-id", "task", "body"])
@pytest.mark.promise("import-replay-cap")
@pytest.mark.full_except("sqlite-redrive-id", "postgres-task")
def test_imported_message_that_fails_after_three_replays_is_excluded_from_further_replays(
    imports: Imports, link: str
) -> None:
    imports.store(message(task="t", id="1") if link == "task" else message())
    for number in range(3):
        sent_as, replay = imports.newest(), imports.start()
        imports.advance(replay)
        returned = {"redrive-id": message(number, redrive_id=sent_as), "task": message(number, task="t", id="1")}
        assert imports.store(returned.get(link, message())) == {"imported": 1, "failed_again": 1}
        assert imports.advance(replay).failed == 1
        assert any(sent_as in entry.text for entry in imports.app.operations.timeline(imports.newest()))
    assert imports.app.plans.preview(ORDERS).left_out == {"generations_spent": 1}


@pytest.mark.slow
@pytest.mark.parametrize("has_replay_id", [True, False])
def test_failures_of_a_message_that_keeps_its_id_count_towards_the_replay_limit(
    imports: Imports, has_replay_id: bool
) -> None:
    original_id, other_id = ("dlv_" + digit * 26 for digit in "12")
    imports.store(message(redrive_id=original_id))
    for number in range(3):
        replay_id, replay = imports.newest(), imports.start()
        imports.advance(replay)
        returned = message(redrive_id=original_id)
        if has_replay_id:  # which also identifies a changed body
            returned = message(number, redrive_id=original_id, redrive_replay_id=replay_id)
        if number == 2:
            assert imports.store(message(redrive_id=other_id)) == {"imported": 1}
        assert imports.store(returned) == {"imported": 1, "failed_again": 1}
        assert imports.advance(replay).failed == 1
    assert imports.app.plans.preview(ORDERS).left_out == {"generations_spent": 1}


@pytest.mark.slow
def test_failed_trial_batch_halts_the_replay_and_a_worker_restart_is_not_taken_as_evidence_of_a_fix(
    imports: Imports,
) -> None:
    imports.store(*map(message, range(5)))
    replay = imports.start()
    imports.advance(replay)
    assert imports.store(message(0), message(1), message(4)) == {"imported": 3, "failed_again": 2}
    view = imports.advance(replay)
    assert (view.state, view.released, view.failed) == ("halted", 2, 2)
    imports.desk.register("w2", '[["queue.orders",1]]')
    preview = imports.app.plans.preview(ORDERS)
    assert [evidence.name for evidence in preview.evidence] == ["origin_depth"]
    assert (preview.returning, preview.without_change(restart_counts=True)) == (2, ["orders"])


@pytest.mark.slow
def test_failed_republish_of_an_imported_message_keeps_its_possible_side_effect_flag(imports: Imports) -> None:
    imports.store(message())
    assert imports.advance(imports.start(), REFUSED).failed == 1
    imports.register("orders", idempotent=False)
    assert imports.app.plans.preview(ORDERS).left_out == {"in_doubt": 1}


@pytest.mark.slow
def test_replay_count_of_an_imported_message_is_kept_as_long_as_its_idempotency_key(imports: Imports) -> None:
    harness, rules = imports.desk, RetentionRules.parse({"delivered": "30d", "identity": "60d"})
    imports.store(message())
    sent_as = imports.newest()
    imports.advance(imports.start())
    harness.pass_time(31 * DAY)
    purge(harness.ledger, rules)
    assert harness.ask("SELECT count(*) FROM @delivery") == [(0,)]
    assert imports.store(message(redrive_id=sent_as))["failed_again"] == 1
    harness.pass_time(61 * DAY)
    purge(harness.ledger, rules)
    assert harness.ask("SELECT replays FROM @foreign_letter") == [(1,)]


@pytest.mark.slow
def test_messages_that_halted_a_replay_are_still_an_incident_after_it_resumes(imports: Imports) -> None:
    def incidents() -> dict[str, str | None]:
        blockers = imports.app.insight.health().blockers
        return {blocker.code: blocker.command for blocker in blockers if blocker.severity == "incident"}

    imports.store(*map(message, range(3)))
    replay = imports.start()
    imports.advance(replay)
    imports.store(message(0), message(1))
    assert imports.advance(replay).state == "halted"
    assert incidents()["replay_halted"].split()[1:5] == ["recover", "--redrive", replay, "--allow-in-doubt"]

    imports.app.releases.resume(replay, reason="fixed", attended=True)
    assert imports.advance(replay).released == 3
    assert "replay_halted" not in incidents()
    assert "dead_letters" in incidents()
    assert imports.app.plans.preview(ORDERS).returning == 2


@pytest.mark.slow
@pytest.mark.promise("import-halt-command")
@pytest.mark.parametrize("idempotent", [True, False])
def test_halted_replay_recommends_recovering_its_failed_messages_and_then_resuming(
    imports: Imports, idempotent: bool
) -> None:
    def command() -> list[str]:
        (blocker,) = [entry for entry in imports.app.insight.health().blockers if entry.code == "replay_halted"]
        return blocker.command.split()[1:]

    imports.store(*map(message, range(3)))
    replay = imports.start()
    imports.advance(replay)
    imports.register("orders", idempotent=idempotent)
    imports.store(message(0), message(1))
    imports.advance(replay)
    assert command()[:4] == ["recover", "--redrive", replay, "--allow-in-doubt"]
    failed = Selection(DeadLetterFilter(redrive=replay), allow_in_doubt=True)
    retry = imports.app.plans.create(failed, reason="fixed", start=True, attended=True)
    imports.advance(retry.id)
    assert (imports.advance(retry.id).released, command()[:2]) == (2, ["resume", replay])
