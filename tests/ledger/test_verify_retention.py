"""``verify`` and what retention leaves behind: of a delivery its identity, of an event all but its payload."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.reads_support import LEDGERS, OK, REFUSED, SEEN, LedgerHarness, ledger_location, opened

from redrive.domain.units import DAY
from redrive.ledger.integrity.verify import IntegrityReport, verify
from redrive.ledger.tables.history import DeliveryRecord
from redrive.ledger.tx import Tx

TABLES = ("delivery", "delivery_state", "attempt", "generation", "transition", "repeat", "repeat_count")


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


def run_unguarded(harness: LedgerHarness, *statements: tuple[str, *tuple[object, ...]]) -> None:
    """One transaction that may delete what nothing else may."""

    def operation(tx: Tx, now: int) -> None:
        if harness.dialect == "sqlite":
            for (name,) in tx.rows("SELECT name FROM sqlite_schema WHERE type = 'trigger'"):
                tx.run(f"DROP TRIGGER {name}")
        else:
            tx.rows("SELECT set_config('session_replication_role', 'replica', true)")
        for text, *values in statements:
            assert tx.run(harness.text(text), values) >= 0

    harness.ledger.transact_sync(operation)


def purge(harness: LedgerHarness, seq: int, *, but: str = "") -> None:
    """Take a whole delivery, but for one table's rows."""
    run_unguarded(
        harness,
        *((f"DELETE FROM @{table} WHERE seq = ?", seq) for table in TABLES if table != but),
        ("UPDATE @identity SET purged_at = ? WHERE seq = ?", harness.now, seq),
    )


def purge_event_payloads(harness: LedgerHarness) -> None:
    run_unguarded(harness, ("UPDATE @event SET payload = ?, purged_at = ?", b"", harness.now))


def problems_of(report: IntegrityReport) -> list[tuple[str, str]]:
    return [(problem.rule, problem.message) for problem in report.problems]


@pytest.mark.slow
@pytest.mark.promise("retention-verified")
def test_verify_accepts_a_purged_delivery_that_left_only_its_deduplication_record(harness: LedgerHarness) -> None:
    purged, receiver_duplicate, retained_seq = (harness.enqueue(key).seq for key in ("gone", "known", "stays"))
    harness.kill([OK], purged)
    harness.kill([SEEN], receiver_duplicate)
    harness.kill([REFUSED], retained_seq)
    harness.enqueue("gone")
    harness.pass_time(DAY)
    assert verify(harness.ledger).checked == 3
    purge(harness, purged)
    purge(harness, receiver_duplicate)
    report = verify(harness.ledger)
    assert (problems_of(report), report.checked) == ([], 1), "the count of receiver duplicates outlives its attempts"


@pytest.mark.promise("retention-verified")
@pytest.mark.parametrize("leftover_table", [table for table in TABLES if table != "generation"])
def test_verify_reports_leftover_rows_of_a_purged_delivery(harness: LedgerHarness, leftover_table: str) -> None:
    seq = harness.enqueue("a").seq
    harness.cancel(seq)
    harness.enqueue("a")
    if leftover_table == "attempt":
        seq = harness.enqueue("b").seq
        harness.kill([OK], seq)
    harness.pass_time(DAY)
    purge(harness, seq, but=leftover_table)
    ((rule, message),) = problems_of(verify(harness.ledger, chunk=1))
    assert (rule, leftover_table.removesuffix("_count") in message) == ("identity", True)


@pytest.mark.promise("retention-verified")
def test_verify_reports_a_delivery_that_is_marked_purged_but_still_exists(harness: LedgerHarness) -> None:
    seq = harness.enqueue("a").seq
    harness.kill([OK], seq)
    run_unguarded(harness, ("UPDATE @identity SET purged_at = ? WHERE seq = ?", harness.now, seq))
    ((rule, message),) = problems_of(verify(harness.ledger))
    assert (rule, "still exists" in message) == ("identity", True)


@pytest.mark.promise("retention-verified")
def test_verify_reports_a_deduplication_record_whose_delivery_is_missing_but_not_purged(harness: LedgerHarness) -> None:
    for n in range(5):
        harness.enqueue(f"k{n}")
    seqs = [row[0] for row in harness.ask("SELECT seq FROM @identity ORDER BY seq")]
    for table in ("delivery", "delivery_state"):
        run_unguarded(harness, (f"DELETE FROM @{table} WHERE seq IN (?, ?)", seqs[0], seqs[4]))
    report = verify(harness.ledger, chunk=2)
    assert [rule for rule, _ in problems_of(report)] == ["identity"] * 2
    reported_seqs = {int(message.split()[1]) for _, message in problems_of(report)}
    assert reported_seqs == {seqs[0], seqs[4]}
    assert all(problem.delivery is not None for problem in report.problems)


@pytest.mark.promise("retention-verified")
def test_verify_accepts_an_event_whose_payload_and_deliveries_were_purged(harness: LedgerHarness) -> None:
    first, second = harness.publish("e1", ["dst_1", "dst_2"])
    harness.attempt(OK)
    harness.attempt(OK)
    harness.pass_time(DAY)
    purge(harness, first)
    assert problems_of(verify(harness.ledger)) == [], "the other one still needs the payload"
    purge(harness, second)
    purge_event_payloads(harness)
    assert problems_of(verify(harness.ledger)) == []


@pytest.mark.promise("retention-verified")
def test_verify_reports_a_purged_payload_with_a_remaining_delivery(harness: LedgerHarness) -> None:
    harness.publish("e1", ["dst_1"])
    purge_event_payloads(harness)
    ((rule, message),) = problems_of(verify(harness.ledger))
    assert (rule, "0 bytes and 1 deliveries" in message) == ("event", True)


@pytest.mark.promise("retention-verified")
def test_integrity_check_compares_an_events_number_of_deliveries_with_its_number_of_destinations(
    harness: LedgerHarness,
) -> None:
    first, second = harness.publish("e1", ["dst_1", "dst_2"])
    for table in ("delivery", "delivery_state", "identity"):
        run_unguarded(harness, (f"DELETE FROM @{table} WHERE seq = ?", first))
    ((rule, message),) = problems_of(verify(harness.ledger))
    assert (rule, "2 destinations but has 1" in message) == ("event", True)
    purge(harness, second)
    assert problems_of(verify(harness.ledger)) == []
    harness.publish("e2", ["dst_3"])
    columns = ", ".join(DeliveryRecord._fields[1:7] + DeliveryRecord._fields[8:16]) + ", key"
    hashed = ("payload_hash",) if harness.dialect != "sqlite" else ()
    columns = ", ".join((columns, *hashed))
    run_unguarded(harness, (f"INSERT INTO @delivery (seq, {columns}) SELECT 77, {columns} FROM @delivery",))
    assert any("1 destinations but has 2" in message for _, message in problems_of(verify(harness.ledger)))
