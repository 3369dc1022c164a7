"""Decisions about workers, failures and replays cover every row, and a shortened timeline says so."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from tests.support.cli_rig import ok
from tests.support.fair_support import LONG_LIVED_POLICY
from tests.support.reads_support import BUSY, LEDGERS, REFUSED, LedgerHarness, ledger_location, opened

from redrive.alerts.duty import survey_for_alerts
from redrive.domain.identity import event_id, to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import HOUR, MINUTE
from redrive.health.blockers.records import BlockerCode
from redrive.health.blockers.survey import survey_health
from redrive.ledger.limits import limit_scopes
from redrive.ledger.statements import sql
from redrive.ledger.stats import fleet
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.plans import Plans
from redrive.operations.replays.preview import Selection
from redrive.operations.show.history import History


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


def test_crashed_workers_do_not_hide_an_older_live_one(harness: LedgerHarness) -> None:
    harness.enqueue("waiting")
    rows = [(f"crashed-{n}", "host-b", n, "0.9.0", "[]", harness.now, 1, None) for n in range(1001)]
    harness.ledger.transact_sync(lambda tx, now: [tx.rows(sql("worker_insert"), row) for row in rows])
    harness.pass_time(10 * MINUTE)
    harness.change("UPDATE @worker SET seen_at = ? WHERE worker = ?", harness.now, harness.worker)

    read = harness.ledger.read_sync
    report = read(lambda tx: survey_health(tx, harness.now))
    assert BlockerCode.NO_WORKER not in {blocker.code for blocker in report.blockers}
    assert len(read(lambda tx: fleet.list_workers(tx, harness.now, include_stale=True))) == 1002
    assert read(lambda tx: tx.rows(sql("schedule_worked"))) == [(harness.now,)]
    assert read(lambda tx: tx.rows(sql("worker_there"), (harness.now,))) == [(harness.now,)]


def test_failing_handlers_beyond_the_listed_ones_are_alerted(
    harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.health.blockers.survey._MAX_FAILURE_GROUPS", 1)
    for handler in ("charge", "refund"):
        for n in range(10):
            harness.enqueue(
                f"k{n}", handler=handler, destination="", policy=replace(LONG_LIVED_POLICY, max_attempts=20)
            )
    for _ in range(5):
        leases = harness.reserve(20, routes=(("charge", 1), ("refund", 1)))
        harness.end_all([harness.closing(lease, BUSY) for lease in leases])
        harness.pass_time(2 * MINUTE)

    report = harness.ledger.read_sync(lambda tx: survey_for_alerts(tx, harness.now))
    assert {blocker.name for blocker in report.blockers if blocker.code is BlockerCode.FAILING} == {"charge", "refund"}
    assert report.complete
    assert not harness.ledger.read_sync(lambda tx: survey_health(tx, harness.now)).complete


def test_status_shows_an_unfinished_replay_behind_newer_ones(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.cli.commands.status._REPLAY_PAGE_SIZE", 8)
    with opened(tmp_path / "ledger.db") as harness:
        for n in range(21):
            harness.kill([REFUSED], harness.enqueue(f"k{n}").seq)
            plan = Plans(harness.ledger).create(Selection(), reason="fixed", start=True)
            if n == 0:
                oldest = plan
        assert oldest.id in ok("--ledger", harness.url, "--environment", "test", "status").out


@pytest.mark.parametrize("count", [2, 3])
def test_shortened_timelines_say_so(harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch, count: int) -> None:
    monkeypatch.setattr("redrive.operations.show.history.MAX_ENTRIES", 2)
    history, gate = History(harness.ledger), Gate(GateKind.DESTINATION, "job")
    harness.enqueue("job")
    harness.publish("paid", [f"receiver-{n}" for n in range(count)])
    for n in range(count):
        harness.ledger.transact_sync(
            lambda tx, now: limit_scopes.record_event(tx, now, gate, "opened", "failing", now + HOUR)
        )
        (Pausing(harness.ledger).resume if n % 2 else Pausing(harness.ledger).pause)(gate, reason="test")

    timelines = history.event(to_text("evt", event_id("acme", "paid"))), history.destination("job")
    assert [sum(entry.kind == "cut" for entry in entries) for entries in timelines] == ([1, 2] if count > 2 else [0, 0])
