"""After retention, nothing is left of keyless work, or of old workers, replays and pauses."""

import secrets
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.reads_support import LEDGERS, OK, REFUSED, LedgerHarness, ledger_location, opened
from tests.support.replay_support import attempt_all, create_dead_letters, start_replay, step_replay

from redrive import UNIQUE, Redrive
from redrive.domain import keyless
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import DAY, HOUR
from redrive.errors import LedgerError
from redrive.ledger.integrity.verify import verify
from redrive.ledger.maintenance.limit_cleaner import clean_up
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.tables.retention import PurgeCounts, RetentionRules
from redrive.operations.pause.pausing import Pausing
from redrive.webhooks.settings import DestinationSettings

RULES = RetentionRules(delivered="1d", no_op="1d", dead="1d", cancelled="1d")


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as new_harness:
        yield new_harness


@pytest.fixture
def app(harness: LedgerHarness) -> Iterator[Redrive]:
    with closing(Redrive(harness.url, environment="test", clock=harness.clock)) as application:
        application.handler("job")(lambda ctx, payload: None)
        yield application


def count(harness: LedgerHarness, table: str) -> int:
    return int(harness.ask(f"SELECT count(*) FROM @{table}")[0][0])


def finish_and_purge(harness: LedgerHarness) -> PurgeCounts:
    for lease in harness.reserve(100):
        harness.end(lease, OK)
    harness.pass_time(2 * DAY)
    counts = purge(harness.ledger, RULES)
    assert verify(harness.ledger).problems == ()
    return counts


def test_purge_keeps_deduplication_records_only_for_jobs_with_a_permanent_idempotency_key(
    harness: LedgerHarness, app: Redrive
) -> None:
    app.enqueue("job", key=UNIQUE)
    app.enqueue("job", key=keyless.request_key(secrets.token_bytes(16)))
    app.enqueue("job", key="user-1", if_pending="keep")
    app.enqueue("job", key="order-1")
    assert finish_and_purge(harness) == PurgeCounts(delivered=4)
    assert harness.ask("SELECT seq FROM @identity") == [(4,)]
    assert not app.enqueue("job", key="order-1").created


def test_caller_supplied_keys_that_resemble_generated_ones_still_deduplicate_after_a_purge(
    harness: LedgerHarness, app: Redrive
) -> None:
    app.enqueue("job", key=UNIQUE)
    app.enqueue("job", key=keyless.request_key(secrets.token_bytes(16)))
    texts = [row[0] for row in harness.ask("SELECT key FROM @delivery ORDER BY seq")]
    keys = [*texts, bytes.fromhex(texts[0]), secrets.token_bytes(16)]
    assert all(app.enqueue("job", key=key).created for key in keys)
    assert finish_and_purge(harness).delivered == 6
    assert not any(app.enqueue("job", key=key).created for key in keys)


def test_retried_enqueue_request_without_an_idempotency_key_is_deduplicated_until_its_job_is_purged(
    harness: LedgerHarness, app: Redrive
) -> None:
    key = keyless.request_key(secrets.token_bytes(16))
    app.enqueue("job", key=key)
    harness.attempt(OK)
    harness.pass_time(HOUR - 1)
    assert purge(harness.ledger, RetentionRules(delivered="1h")) == PurgeCounts()
    assert not app.enqueue("job", key=key).created


def test_delivery_sequence_numbers_are_not_reused_after_every_job_is_deleted(
    harness: LedgerHarness, app: Redrive
) -> None:
    for _ in range(3):
        app.enqueue("job", key=UNIQUE)
    finish_and_purge(harness)
    assert count(harness, "identity") == (harness.dialect == "sqlite")
    assert harness.enqueue("next").seq == 4


def test_event_with_a_generated_id_is_purged_only_with_its_last_delivery(harness: LedgerHarness, app: Redrive) -> None:
    for name in ("a", "b"):
        app.destinations.add(name, DestinationSettings(url="https://example.com/", event_types=("*",)))
    app.publish("order.paid", {}, event_id="order-1")
    for lease in harness.reserve(2):
        harness.end(lease, OK)
    complete, partial = (keyless.request_key(secrets.token_bytes(16)) for _ in range(2))
    app.publish("order.paid", {}, event_id=complete)
    for lease in harness.reserve(2):
        harness.end(lease, OK)
    app.publish("order.paid", {}, event_id=partial)
    for lease, outcome in zip(harness.reserve(2), (OK, REFUSED), strict=True):
        harness.end(lease, outcome)
    assert finish_and_purge(harness) == PurgeCounts(delivered=5, events=2)
    assert harness.ask("SELECT event_seq FROM @event ORDER BY 1") == [(1,), (3,)]
    assert harness.ask("SELECT seq FROM @identity ORDER BY 1") == [(1,), (2,), (5,), (6,)]


def test_purge_leaves_no_tombstone_for_an_event_published_without_an_id(harness: LedgerHarness, app: Redrive) -> None:
    app.publish("order.paid", {}, event_id=UNIQUE)
    app.publish("order.paid", {}, event_id="order-1")
    assert finish_and_purge(harness) == PurgeCounts(events=2)
    assert harness.ask("SELECT event_key FROM @event") == [("order-1",)]


def test_generated_ids_sort_by_time() -> None:
    earlier = keyless.generated_id(1_800_000_000_000_000_000, b"\xff" * keyless.RANDOM_BYTES)
    later = keyless.generated_id(1_800_000_000_001_000_000, bytes(keyless.RANDOM_BYTES))
    assert (len(earlier), earlier < later) == (16, True)


def test_purge_deletes_old_worker_rows_that_are_no_longer_referenced(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "kept")
    harness.worker = harness.register("finished")
    harness.enqueue("done")
    harness.attempt(OK)
    harness.worker = harness.register("leasing")
    harness.enqueue("leased")
    harness.reserve()
    for name in ("idle", "running", "newest"):
        harness.register(name)
    harness.pass_time(89 * DAY)
    assert purge(harness.ledger, RULES) == PurgeCounts(delivered=1)
    harness.pass_time(2 * DAY)
    harness.change("UPDATE @worker SET seen_at = ? WHERE name = 'running'", harness.now)
    assert purge(harness.ledger, RetentionRules(no_op="1d")) == PurgeCounts()
    assert purge(harness.ledger, RULES, dry_run=True) == PurgeCounts(workers=2, dry_run=True)
    assert purge(harness.ledger, RULES, chunk=1) == PurgeCounts(workers=2)
    names = [row[0] for row in harness.ask("SELECT name FROM @worker ORDER BY worker")]
    assert names == ["w1", "leasing", "running", "newest"]
    assert verify(harness.ledger).problems == ()


@pytest.mark.slow
def test_old_replay_is_deleted_after_its_last_delivery(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a", "b", "c")
    plan = start_replay(harness)
    harness.attempt(REFUSED)
    attempt_all(harness)
    assert step_replay(harness, plan).state == "done"
    harness.pass_time(91 * DAY)
    assert purge(harness.ledger, RULES) == PurgeCounts(delivered=2)
    assert count(harness, "redrive_item") == 3
    with pytest.raises(LedgerError):
        harness.change("DELETE FROM @redrive")
    harness.change("UPDATE @dead_letter SET state = 'discarded' WHERE state = 'open'")
    harness.pass_time(DAY)
    assert purge(harness.ledger, RULES, chunk=2) == PurgeCounts(dead=1, replays=1)
    assert (count(harness, "redrive"), count(harness, "redrive_item")) == (0, 0)
    assert verify(harness.ledger).problems == ()


def test_purge_deletes_records_of_ended_pauses_but_not_of_active_ones(harness: LedgerHarness) -> None:
    ended, active = Gate(GateKind.HANDLER, "job"), Gate(GateKind.HANDLER, "webhook")
    for gate in (ended, active):
        Pausing(harness.ledger).pause(gate, reason="maintenance")
    Pausing(harness.ledger).resume(ended, reason="finished")
    clean_up(harness.ledger)
    audit_entries = count(harness, "audit")
    harness.pass_time(91 * DAY)
    with pytest.raises(LedgerError):
        harness.change("DELETE FROM @pause WHERE swept_at IS NOT NULL")
    assert purge(harness.ledger, RULES) == PurgeCounts(pauses=1)
    assert harness.ask("SELECT name FROM @pause") == [("webhook",)]
    assert count(harness, "audit") == audit_entries + 1
    assert verify(harness.ledger).problems == ()
