"""Retention: what has ended goes in its own time, whole, and what is left keeps duplicates out, on both ledgers."""

import asyncio
import contextlib
import json
import os
import random
import re
import signal
import sqlite3
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from tests.support.duties import hurry_duties
from tests.support.engine_support import running_worker
from tests.support.harness import NO_OP
from tests.support.ledger_verbs import LedgerVerbs
from tests.support.policies import full_policy
from tests.support.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    REFUSED,
    SEEN,
    UNSURE,
    Churn,
    LedgerHarness,
    ledger_location,
    opened,
)
from tests.support.services import python
from tests.support.waiting import DEADLINE_S, NEVER_S, until, until_async

from redrive import UNIQUE, Redrive
from redrive.domain.delivery import AcceptResult
from redrive.domain.identity import to_text
from redrive.domain.units import DAY, HOUR, SECOND
from redrive.errors import ConfigError, InvalidInput, NotFound, RedriveError
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.integrity.clock_repair import repair_clock
from redrive.ledger.integrity.verify import verify
from redrive.ledger.maintenance import purge as purging
from redrive.ledger.maintenance.election import try_win_election
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.opening import create, open_ledger
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.statements import sql
from redrive.ledger.tables import retention
from redrive.ledger.tables.retention import PurgeCounts, RetentionRules
from redrive.operations.deliveries.service import Operations
from redrive.runtime import periodic

ROOT = Path(__file__).parents[2]
RELEASE_0_1_0 = ROOT / "tests" / "compatibility" / "0.1.0" / "sqlite.sql"
TABLES = (
    "attempt",
    "dead_letter",
    "delivery",
    "delivery_state",
    "generation",
    "repeat",
    "repeat_count",
    "transition",
)
RULES = RetentionRules(delivered="2d", no_op="3d", dead="4d", cancelled="5d", identity="30d")
ALL = RetentionRules(delivered="1d", no_op="1d", dead="1d", cancelled="1d", identity="30d")


@pytest.fixture(params=LEDGERS)
def ledger_harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as new_harness:
        yield new_harness


def tables_with_rows(ledger_harness: LedgerHarness, seq: int) -> set[str]:
    """The tables that say anything of a delivery, but for its identity."""
    return {table for table in TABLES if ledger_harness.ask(f"SELECT 1 FROM @{table} WHERE seq = ? LIMIT 1", seq)}


def tombstones(ledger_harness: LedgerHarness) -> list[int]:
    return [row[0] for row in ledger_harness.ask("SELECT seq FROM @identity WHERE purged_at IS NOT NULL ORDER BY seq")]


def discard(ledger_harness: LedgerHarness, seq: int) -> None:
    assert ledger_harness.change("UPDATE @dead_letter SET state = 'discarded' WHERE seq = ?", seq) == 1


def finish_delivery(ledger_harness: LedgerHarness, key: str, state: str) -> tuple[int, int]:
    """A delivery that has just ended: seq, and when."""
    seq = ledger_harness.enqueue(key, handler=key).seq
    if state == "cancelled":
        ledger_harness.cancel(seq)
    else:
        ledger_harness.kill([{"delivered": OK, "no_op": NO_OP, "dead": REFUSED}[state]], seq)
    if state == "dead":
        discard(ledger_harness, seq)
    return seq, ledger_harness.now


def assert_verifies(ledger_harness: LedgerHarness, chunk: int = 7) -> None:
    assert verify(ledger_harness.ledger, chunk=chunk).problems == ()


def error_message(change: Callable[[], Any]) -> str:
    """What the ledger says against a change; nothing, where it lets it happen."""
    try:
        change()
    except Exception as exc:
        return str(exc)
    return ""


# --- what goes, and when


@pytest.mark.promise("retention-by-disposition")
@pytest.mark.parametrize("state", ["delivered", "no_op", "dead", "cancelled"])
@pytest.mark.full_except("sqlite")
def test_each_state_is_purged_after_its_own_retention_period(ledger_harness: LedgerHarness, state: str) -> None:
    ledger_harness.enqueue("k", handler="later", delay_us=400 * DAY)
    ledger_harness.pass_time(3 * HOUR)
    seq, ended_at = finish_delivery(ledger_harness, "k", state)
    retention_us = getattr(RULES, state)
    ledger_harness.now = ended_at + retention_us - 1
    assert purge(ledger_harness.ledger, RULES) == PurgeCounts()
    assert tables_with_rows(ledger_harness, seq) >= {"delivery", "delivery_state"}
    ledger_harness.now = ended_at + retention_us
    assert purge(ledger_harness.ledger, RULES) == PurgeCounts(**{state: 1})
    assert tables_with_rows(ledger_harness, seq) == set()
    assert tombstones(ledger_harness) == [seq]
    assert_verifies(ledger_harness)


@pytest.mark.promise("retention-by-disposition")
@pytest.mark.parametrize("state", ["delivered", "no_op", "dead", "cancelled"])
def test_state_without_a_retention_period_is_never_purged(ledger_harness: LedgerHarness, state: str) -> None:
    seq, _ = finish_delivery(ledger_harness, "k", state)
    ledger_harness.pass_time(3000 * DAY)
    other_periods = {
        other_state: "1d" for other_state in ("delivered", "no_op", "dead", "cancelled") if other_state != state
    }
    assert purge(ledger_harness.ledger, RetentionRules(**other_periods)) == PurgeCounts()
    assert tables_with_rows(ledger_harness, seq)


@pytest.mark.promise("retention-spares-dead-letters")
@pytest.mark.full_except("sqlite")
def test_live_deliveries_and_open_dead_letters_are_never_purged(ledger_harness: LedgerHarness) -> None:
    waiting = ledger_harness.enqueue("waiting", delay_us=900 * DAY).seq
    leased = ledger_harness.enqueue("leased", handler="leased").seq
    (held,) = ledger_harness.publish("e1", ["dst_1"])
    dead = ledger_harness.enqueue("dead", handler="dead").seq
    ledger_harness.kill([REFUSED], dead)
    ledger_harness.hold("dst_1", True)
    assert [lease.seq for lease in ledger_harness.reserve(routes=[("leased", 1)])] == [leased]
    ledger_harness.pass_time(500 * DAY)
    for _ in range(2):
        assert purge(ledger_harness.ledger, ALL) == PurgeCounts()
    assert all(tables_with_rows(ledger_harness, seq) for seq in (waiting, leased, held, dead))
    discard(ledger_harness, dead)
    assert purge(ledger_harness.ledger, ALL) == PurgeCounts(dead=1)
    assert_verifies(ledger_harness)


@pytest.mark.slow
@pytest.mark.promise("retention-by-disposition")
def test_replayed_delivery_is_purged_with_all_its_history_after_its_last_activity(
    ledger_harness: LedgerHarness,
) -> None:
    seq = ledger_harness.enqueue("k").seq
    ledger_harness.kill([BUSY, UNSURE, BUSY], seq)
    ledger_harness.pass_time(5 * DAY)
    ledger_harness.redrive(seq)
    ledger_harness.kill([BUSY, SEEN], seq)
    ledger_harness.enqueue("k")
    assert tables_with_rows(ledger_harness, seq) == set(TABLES) - {"transition"}
    ledger_harness.pass_time(2 * DAY - SECOND)
    assert purge(ledger_harness.ledger, RULES) == PurgeCounts()
    ledger_harness.pass_time(SECOND)
    assert purge(ledger_harness.ledger, RULES) == PurgeCounts(delivered=1)
    assert tables_with_rows(ledger_harness, seq) == set()
    assert_verifies(ledger_harness)  # the count of what its receiver had seen is still there
    assert ledger_harness.ask("SELECT sum(count) FROM @receiver_duplicate") == [(1,)]


# --- what is left


@pytest.mark.promise("identity-tombstone-horizon")
def test_purged_job_still_deduplicates_and_lookups_mention_retention(ledger_harness: LedgerHarness) -> None:
    first = ledger_harness.enqueue("k")
    ledger_harness.kill([OK], first.seq)
    ledger_harness.enqueue("other")
    ledger_harness.pass_time(DAY)
    assert purge(ledger_harness.ledger, ALL).delivered == 1
    duplicate, conflict = ledger_harness.enqueue("k"), ledger_harness.enqueue("k", b"[]")
    assert (duplicate.decided, duplicate.seq, duplicate.delivery_id) == (
        AcceptResult.DUPLICATE,
        first.seq,
        first.delivery_id,
    )
    assert conflict.decided is AcceptResult.CONFLICT
    assert tables_with_rows(ledger_harness, first.seq) == set(), "no repeat is listed of what is gone"
    assert_verifies(ledger_harness)
    operations, name = Operations(ledger_harness.ledger), to_text("dlv", first.delivery_id)
    for lookup in (
        operations.show,
        operations.timeline,
        operations.attempts,
        operations.payload,
        lambda name: LedgerVerbs(ledger_harness.ledger).cancel(name, reason="not needed"),
    ):
        with pytest.raises(NotFound) as caught:
            lookup(name)
        assert "retention" in str(caught.value.hint)


@pytest.mark.promise("identity-tombstone-horizon")
def test_idempotency_key_is_reusable_once_its_deduplication_record_is_purged(ledger_harness: LedgerHarness) -> None:
    first = ledger_harness.enqueue("k")
    ledger_harness.kill([OK], first.seq)
    ledger_harness.enqueue("newer", delay_us=900 * DAY)
    ledger_harness.pass_time(DAY)
    assert purge(ledger_harness.ledger, ALL).delivered == 1
    ledger_harness.pass_time(30 * DAY - 1)
    assert not purge(ledger_harness.ledger, ALL).anything
    assert ledger_harness.enqueue("k").decided is AcceptResult.DUPLICATE
    ledger_harness.pass_time(1)
    assert purge(ledger_harness.ledger, ALL, dry_run=True).identities_forgotten == 1
    assert purge(ledger_harness.ledger, ALL) == PurgeCounts(identities_forgotten=1)
    new = ledger_harness.enqueue("k")
    assert (new.decided, new.delivery_id) == (AcceptResult.CREATED, first.delivery_id)
    assert new.seq > first.seq
    assert_verifies(ledger_harness)


@pytest.mark.promise("identity-tombstone-horizon")
@pytest.mark.full_except("sqlite")
def test_sequence_numbers_are_never_reused(ledger_harness: LedgerHarness) -> None:
    seqs = []
    for n in range(3):
        seqs.append(finish_delivery(ledger_harness, f"k{n}", "delivered")[0])
        seqs += ledger_harness.publish(f"e{n}", [])
        ledger_harness.pass_time(40 * DAY)
        for _ in range(2):
            purge(ledger_harness.ledger, ALL)
            ledger_harness.pass_time(40 * DAY)
    assert len(set(seqs)) == 3
    assert seqs == sorted(seqs)
    assert len(ledger_harness.ask("SELECT event_seq FROM @event")) <= 1
    assert len(tombstones(ledger_harness)) <= 1
    assert_verifies(ledger_harness)


@pytest.mark.promise("retention-events")
@pytest.mark.full_except("sqlite")
def test_event_payload_is_purged_with_its_last_delivery(ledger_harness: LedgerHarness) -> None:
    first, second = ledger_harness.publish("e1", ["dst_1", "dst_2"])
    ledger_harness.kill([OK, REFUSED])
    dead = next(seq for seq in (first, second) if ledger_harness.state(seq)["disposition"] == 4)
    ledger_harness.publish("newer", [])
    ledger_harness.pass_time(DAY)
    assert purge(ledger_harness.ledger, ALL) == PurgeCounts(delivered=1, events=1), "the one that went to nobody"
    assert_verifies(ledger_harness)
    payloads = "SELECT event_key, length(payload), purged_at IS NULL FROM @event ORDER BY event_seq"
    assert [row[:2] for row in ledger_harness.ask(payloads)] == [("e1", 7), ("newer", 0)]
    discard(ledger_harness, dead)
    assert purge(ledger_harness.ledger, ALL) == PurgeCounts(dead=1, events=1)
    assert [row[:2] for row in ledger_harness.ask(payloads)] == [("e1", 0), ("newer", 0)]
    assert_verifies(ledger_harness)
    assert publish_result(ledger_harness, "e1").decided is AcceptResult.DUPLICATE
    assert publish_result(ledger_harness, "e1", b"[2]").decided is AcceptResult.CONFLICT
    assert publish_result(ledger_harness, "newer", destinations=()).decided is AcceptResult.DUPLICATE
    ledger_harness.enqueue("a")
    ledger_harness.publish("newest", [])
    ledger_harness.pass_time(30 * DAY)
    purged = purge(ledger_harness.ledger, ALL)
    assert (purged.identities_forgotten, purged.events_forgotten) == (2, 2)
    new = publish_result(ledger_harness, "e1")
    assert (new.decided, len(new.deliveries)) == (AcceptResult.CREATED, 2)
    assert_verifies(ledger_harness)


def publish_result(
    ledger_harness: LedgerHarness,
    key: str,
    body: bytes = b'{"n":1}',
    destinations: tuple[str, ...] = ("dst_1", "dst_2"),
) -> Any:
    """What became of a publish."""
    results: list[Any] = []
    take = ledger_harness.ledger.submit

    def recording_take(request: Any, rejected: Any) -> Any:
        results.extend(take(request, rejected))
        return results

    ledger_harness.ledger.submit = recording_take
    try:
        ledger_harness.publish(key, list(destinations), body=body)
    finally:
        del ledger_harness.ledger.submit
    return results[0]


@pytest.mark.promise("retention-events")
def test_events_without_deliveries_are_kept_for_at_least_a_day(ledger_harness: LedgerHarness) -> None:
    ledger_harness.publish("e1", [])
    rules = RetentionRules(delivered="1h")
    ledger_harness.pass_time(DAY - 1)
    assert not purge(ledger_harness.ledger, rules).anything
    ledger_harness.pass_time(1)
    assert purge(ledger_harness.ledger, rules).events == 1
    assert not purge(ledger_harness.ledger, rules).anything


@pytest.mark.slow
@pytest.mark.promise("retention-events")
def test_purge_does_not_skip_events_whose_ids_and_timestamps_are_out_of_order(database: str) -> None:
    """Of two that are published at once, the one with the lower number may have the later time."""
    with opened(f"{database}?notify=off") as ledger_harness:
        ledger_harness.pass_time(SECOND)
        ledger_harness.publish("e1", [])
        ledger_harness.pass_time(-SECOND)
        ledger_harness.publish("e2", [])
        ledger_harness.pass_time(DAY)
        purged_events = purge(ledger_harness.ledger, ALL).events
        ledger_harness.pass_time(SECOND)
        assert purged_events + purge(ledger_harness.ledger, ALL).events == 2


@pytest.mark.promise("retention-events", "retention-by-disposition")
@pytest.mark.parametrize("future_count", [1, 4])
@pytest.mark.full_except("sqlite")
def test_rows_dated_in_the_future_do_not_block_purging_others(
    ledger_harness: LedgerHarness, future_count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Neither one of them nor more than are read at once."""
    monkeypatch.setattr(purging, "_SPAN", 3)

    def finish_many(prefix: str, count: int) -> None:
        for n in range(count):
            finish_delivery(ledger_harness, f"{prefix}{n}", "delivered")
            ledger_harness.publish(f"{prefix}{n}", [])

    ledger_harness.pass_time(365 * DAY)
    finish_many("wrong", future_count)
    ledger_harness.pass_time(-365 * DAY)
    assert ledger_harness.dialect != "sqlite" or repair_clock(ledger_harness.ledger, "ada").repaired
    finish_many("right", 7)
    ledger_harness.pass_time(2 * DAY)
    assert purge(ledger_harness.ledger, ALL) == PurgeCounts(delivered=7, events=7)
    assert purge(ledger_harness.ledger, ALL) == PurgeCounts()
    ledger_harness.pass_time(365 * DAY)
    final_purge = purge(ledger_harness.ledger, ALL)
    assert (final_purge.delivered, final_purge.events) == (future_count, future_count)
    assert_verifies(ledger_harness)


@pytest.mark.slow
@pytest.mark.promise("identity-tombstone-horizon")
def test_event_id_is_remembered_as_long_as_the_idempotency_keys_of_its_deliveries(
    ledger_harness: LedgerHarness,
) -> None:
    ledger_harness.publish("e1", ["dst_1", "dst_2"])
    ledger_harness.kill([OK, OK])
    ledger_harness.pass_time(DAY)
    assert purge(ledger_harness.ledger, ALL).delivered == 2
    ledger_harness.enqueue("newer", delay_us=900 * DAY)
    ledger_harness.publish("newer", [])
    ledger_harness.pass_time(30 * DAY)
    partial_purge = purge(ledger_harness.ledger, ALL, limit=1)
    assert (partial_purge.identities_forgotten, partial_purge.events_forgotten, partial_purge.more) == (1, 0, True)
    assert_verifies(ledger_harness)
    assert publish_result(ledger_harness, "e1").decided is AcceptResult.DUPLICATE
    final_purge = purge(ledger_harness.ledger, ALL)
    assert (final_purge.identities_forgotten, final_purge.events_forgotten) == (1, 1)
    assert len(publish_result(ledger_harness, "e1").deliveries) == 2
    assert_verifies(ledger_harness)


# --- how it goes on


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("retention-in-chunks")
def test_purge_runs_in_chunks_up_to_its_limit_and_audits_each_run(ledger_harness: LedgerHarness) -> None:
    for n in range(11):
        finish_delivery(ledger_harness, f"k{n}", "delivered")
    ledger_harness.pass_time(2 * DAY)
    before = dump_tables(ledger_harness)
    assert purge(ledger_harness.ledger, ALL, dry_run=True) == PurgeCounts(delivered=11, dry_run=True)
    assert purge(ledger_harness.ledger, ALL, dry_run=True, limit=4) == PurgeCounts(delivered=4, more=True, dry_run=True)
    assert dump_tables(ledger_harness) == before
    remaining_counts = []

    def between(elapsed_s: float) -> bool:
        remaining_counts.append(len(ledger_harness.ask("SELECT seq FROM @delivery")))
        return True

    partial_purge = purge(ledger_harness.ledger, ALL, chunk=3, limit=8, actor="ada", between=between)
    assert partial_purge == PurgeCounts(delivered=8, more=True)
    assert remaining_counts[:3] == [8, 5, 3]
    assert purge(ledger_harness.ledger, ALL, chunk=3, between=lambda elapsed_s: False) == PurgeCounts(
        delivered=3, more=True
    )
    assert purge(ledger_harness.ledger, ALL) == PurgeCounts()
    rows = ledger_harness.ask("SELECT actor, action, target, after FROM @audit ORDER BY audit")
    assert [(row[0], json.loads(row[3])["delivered"]) for row in rows] == [("ada", 8), ("redrive", 3)]
    assert {row[1:3] for row in rows} == {("retention.purged", "ledger")}
    assert Operations(ledger_harness.ledger).retention().purged == 11
    assert_verifies(ledger_harness)
    with pytest.raises(InvalidInput):
        purge(ledger_harness.ledger, ALL, chunk=0)
    with pytest.raises(InvalidInput):
        purge(ledger_harness.ledger, ALL, limit=0)


def dump_tables(ledger_harness: LedgerHarness) -> dict[str, list[Any]]:
    tables = (*TABLES, "identity", "event", "audit", "retention", "retention_span")
    return {table: sorted(map(repr, ledger_harness.ask(f"SELECT * FROM @{table}"))) for table in tables}


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("retention-by-disposition", "retention-spares-dead-letters")
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.full_except("sqlite-1")
def test_repeated_purges_delete_exactly_the_expired_deliveries(
    ledger_harness: LedgerHarness, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Against one plain look at everything, with spans so small that each of them matters."""
    monkeypatch.setattr(purging, "_SPAN", 3)
    rules = RetentionRules(delivered="2h", no_op="1h", dead="2d", cancelled="1d", identity="3d")
    rng, churn, total_purged = random.Random(seed), Churn(ledger_harness, seed), 0
    discarded: set[int] = set()
    newest = 0
    letters = "SELECT 1 FROM @dead_letter l WHERE l.seq = s.seq AND l.state = 'open'"
    last = (
        "SELECT max(x.at) FROM (SELECT ended_at AS at FROM @attempt a WHERE a.seq = s.seq UNION ALL"
        " SELECT at FROM @transition t WHERE t.seq = s.seq UNION ALL SELECT died_at FROM @dead_letter l"
        " WHERE l.seq = s.seq UNION ALL SELECT first_queued_at FROM @delivery d WHERE d.seq = s.seq) AS x"
    )
    expected = f"SELECT seq FROM (SELECT s.seq, s.disposition, ({last}) AS ended FROM @delivery_state s" + (
        f" WHERE NOT EXISTS ({letters})) AS y WHERE (disposition = 2 AND ended <= ?)"
        " OR (disposition = 3 AND ended <= ?) OR (disposition = 4 AND ended <= ?) OR (disposition = 5 AND ended <= ?)"
    )
    for _ in range(10):
        newest = max([newest, *churn.seqs])
        live_seqs = {row[0] for row in ledger_harness.ask("SELECT seq FROM @delivery")} - discarded
        for _ in range(40):
            churn.seqs = [seq for seq in churn.seqs if seq > newest or seq in live_seqs]
            churn.step()
        for seq, number in ledger_harness.ask("SELECT seq, dead_letter FROM @dead_letter WHERE state = 'open'"):
            if ledger_harness.state(seq)["disposition"] == 4 and rng.random() < 0.5:
                ledger_harness.change("UPDATE @dead_letter SET state = 'discarded' WHERE dead_letter = ?", number)
                discarded.add(seq)
        ledger_harness.pass_time(rng.choice((HOUR, 5 * HOUR, DAY, 2 * DAY)))
        ledger_harness.reap()
        cutoffs = [
            ledger_harness.now - retention_us
            for retention_us in (rules.delivered, rules.no_op, rules.dead, rules.cancelled)
            if retention_us
        ]
        due = {row[0] for row in ledger_harness.ask(expected, *cutoffs)}
        all_seqs = {row[0] for row in ledger_harness.ask("SELECT seq FROM @delivery")}
        dry_run_count = purge(ledger_harness.ledger, rules, dry_run=True).deliveries
        purged_count = purge(ledger_harness.ledger, rules, chunk=rng.randrange(1, 6)).deliveries
        assert all_seqs - {row[0] for row in ledger_harness.ask("SELECT seq FROM @delivery")} == due
        assert purged_count == dry_run_count == len(due)
        total_purged += purged_count
        assert_verifies(ledger_harness, chunk=100)
    assert_verifies(ledger_harness)
    assert total_purged > 20
    assert ledger_harness.ask("SELECT count(*) FROM @retention_span")[0][0] > 3


@pytest.mark.promise("retention-in-chunks")
@pytest.mark.full_except("sqlite")
def test_purge_scans_only_id_ranges_that_contain_expired_rows(
    ledger_harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(purging, "_SPAN", 4)
    for n in range(10):
        finish_delivery(ledger_harness, f"d{n}", "delivered")
    survivor = finish_delivery(ledger_harness, "c", "cancelled")[0]
    for n in range(10, 19):
        finish_delivery(ledger_harness, f"d{n}", "delivered")
    ledger_harness.pass_time(2 * DAY)
    scans: list[tuple[int, int]] = []
    original_scan = purging._PurgeRun._scan

    def recording_scan(run: purging._PurgeRun, after: int, last: int, limit: int) -> Any:
        scans.append((after, last))
        return original_scan(run, after, last, limit)

    monkeypatch.setattr(purging._PurgeRun, "_scan", recording_scan)
    assert purge(ledger_harness.ledger, RULES).delivered == 19
    assert len(scans) == 6
    scans.clear()
    assert purge(ledger_harness.ledger, RULES) == PurgeCounts()
    assert len(scans) == 1, "only what is new"
    assert scans[0][0] > survivor
    ledger_harness.pass_time(3 * DAY)
    scans.clear()
    assert purge(ledger_harness.ledger, RULES) == PurgeCounts(cancelled=1)
    ((first, last), _) = scans
    assert first < survivor <= last
    assert ledger_harness.ask(
        "SELECT count(*) FROM @retention_span WHERE delivered_at IS NOT NULL OR unfinished = 1"
    ) == [(0,)]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("retention-in-chunks")
@pytest.mark.parametrize("where", ["between", "within"])
@pytest.mark.full_except("sqlite-between", "postgres-between")
def test_killed_purge_leaves_a_consistent_ledger_and_the_next_run_finishes(
    ledger_harness: LedgerHarness, where: str
) -> None:
    for n in range(9):
        finish_delivery(ledger_harness, f"k{n}", "delivered")
    ledger_harness.pass_time(2 * DAY)
    script = f"""
import os, signal
from redrive.ledger.maintenance import purge as page
from redrive.ledger.opening import open_ledger
from redrive.ledger.tables.retention import RetentionRules
def die(*arguments):
    os.kill(os.getpid(), signal.SIGKILL)
if {where == "within"}:
    delete, calls = page.delete_deliveries, []
    def deleting(*arguments):
        emptied = delete(*arguments)
        calls.append(1)
        return emptied if len(calls) < 2 else die()
    page.delete_deliveries = deleting
left = [1]
ledger = open_ledger({ledger_harness.url!r}, "test", lambda: {ledger_harness.now})
rules = RetentionRules.parse({str(ALL)!r})
page.purge(ledger, rules, chunk=4, between=lambda took: True if {where == "within"} or left.pop() > 1 else die())
"""
    if where == "between":
        script = script.replace("left = [1]", "left = [2]").replace("left.pop() > 1", "left.pop() > 9")
    child = python.run(
        [sys.executable, "-c", script],
        env={**os.environ, "PYTHONPATH": os.pathsep.join(entry for entry in sys.path if entry)},
        timeout=60,
        check=False,
        capture_output=True,
        text=True,
    )
    assert child.returncode == -signal.SIGKILL, child.stderr
    assert len(tombstones(ledger_harness)) == 4
    assert_verifies(ledger_harness)
    for statement in ("DELETE FROM @attempt", "DELETE FROM @delivery"):
        with pytest.raises(Exception, match=r"append-only|insert-only"):
            ledger_harness.change(statement)
    assert purge(ledger_harness.ledger, ALL) == PurgeCounts(delivered=5)
    assert_verifies(ledger_harness)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("retention-in-chunks")
def test_concurrent_purges_delete_each_delivery_once(ledger_harness: LedgerHarness) -> None:
    for n in range(40):
        ledger_harness.publish(f"e{n}", ["dst_1", "dst_2"])
    ledger_harness.end_all([ledger_harness.closing(lease, OK) for lease in ledger_harness.reserve(100)])
    ledger_harness.pass_time(2 * DAY)
    other_ledger = open_ledger(ledger_harness.url, "test", ledger_harness.clock)
    results: list[PurgeCounts | BaseException] = []
    start = threading.Barrier(2, timeout=DEADLINE_S)

    def run(ledger: Any) -> None:
        try:
            results.append(
                purge(
                    ledger, ALL, chunk=3, between=lambda elapsed_s: start.wait() >= 0 if start.n_waiting < 9 else True
                )
            )
        except threading.BrokenBarrierError:
            pass
        except BaseException as exc:
            results.append(exc)
        finally:
            start.abort()

    threads = [threading.Thread(target=run, args=(ledger,)) for ledger in (ledger_harness.ledger, other_ledger)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    other_ledger.close()
    purge(ledger_harness.ledger, ALL)
    assert all(isinstance(result, PurgeCounts) for result in results), results
    assert Operations(ledger_harness.ledger).retention().purged == 80
    assert ledger_harness.ask("SELECT count(*) FROM @event WHERE purged_at IS NULL") == [(0,)]
    assert_verifies(ledger_harness)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("retention-in-chunks")
def test_purge_concurrent_with_workers_and_producers_loses_no_work(
    ledger_harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What ended goes at once, and its tombstone too: the same few keys are new, duplicate and gone all the time."""
    monkeypatch.setattr(retention, "MIN_RETENTION_US", 0)
    rules = RetentionRules(delivered="0s", no_op="0s", dead="0s", cancelled="0s", identity="0s")
    stop = threading.Event()
    errors: list[BaseException] = []
    created: list[bytes] = []
    executed: list[bytes] = []

    def guarded(work: Any) -> None:
        try:
            work()
        except BaseException as exc:
            errors.append(exc)
            stop.set()

    def produce(seed: int) -> None:
        rng = random.Random(seed)
        for _ in range(120):
            keys = rng.sample("abcdefgh", rng.randrange(1, 4))
            order = EnqueueRequest("library", "tests", [ledger_harness.item(key) for key in keys])
            for result in ledger_harness.ledger.submit(order, {}):
                if result.decided is AcceptResult.CREATED:
                    created.append(result.delivery_id)

    def execute() -> None:
        while not stop.is_set():
            leases = ledger_harness.reserve(5)
            executed.extend(lease.delivery_id for lease in leases)
            ledger_harness.end_all([ledger_harness.closing(lease, OK) for lease in leases])

    def purge_loop() -> None:
        while not stop.is_set():
            purge(ledger_harness.ledger, rules, chunk=2)

    producers = [threading.Thread(target=guarded, args=(lambda seed=seed: produce(seed),)) for seed in range(3)]
    background_threads = [threading.Thread(target=guarded, args=(work,)) for work in (execute, purge_loop, purge_loop)]
    for thread in (*producers, *background_threads):
        thread.start()
    for thread in producers:
        thread.join(60)
    stop.set()
    for thread in background_threads:
        thread.join(60)
    assert not errors, errors
    while leases := ledger_harness.reserve(50):
        executed.extend(lease.delivery_id for lease in leases)
        ledger_harness.end_all([ledger_harness.closing(lease, OK) for lease in leases])
    assert sorted(created) == sorted(executed)
    assert len(created) > 30, "keys became new work again"
    assert_verifies(ledger_harness)
    purge(ledger_harness.ledger, rules)
    assert_verifies(ledger_harness)
    assert ledger_harness.ask("SELECT count(*) FROM @delivery") == [(0,)]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("retention-in-chunks")
def test_locked_row_is_skipped_and_purged_by_the_next_run(request: pytest.FixtureRequest, tmp_path: Path) -> None:
    request.param = "postgres"
    import psycopg

    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        seqs = [finish_delivery(ledger_harness, f"k{n}", "delivered")[0] for n in range(3)]
        ledger_harness.pass_time(2 * DAY)
        schema = ledger_harness.ledger.url.schema
        with psycopg.connect(ledger_harness.ledger.url.conninfo) as conn:
            conn.execute(f"SELECT 1 FROM {schema}.delivery_state WHERE seq = {seqs[1]} FOR UPDATE")
            assert purge(ledger_harness.ledger, ALL) == PurgeCounts(delivered=2)
            conn.rollback()
            # A producer that has noted a duplicate and is not done keeps the delivery, too.
            conn.execute("BEGIN")
            assert ledger_harness.ledger.submit_in(
                conn, EnqueueRequest("connection", "tests", [ledger_harness.item("k1", handler="k1")])
            )
            assert purge(ledger_harness.ledger, ALL) == PurgeCounts()
            conn.commit()
        assert_verifies(ledger_harness)
        assert purge(ledger_harness.ledger, ALL) == PurgeCounts(delivered=1)
        assert_verifies(ledger_harness)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("retention-events")
def test_second_of_two_concurrent_purges_deletes_the_event_payload(
    request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    request.param = "postgres"
    import psycopg

    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        first_seq, second_seq = ledger_harness.publish("e1", ["dst_1", "dst_2"])
        ledger_harness.kill([OK, OK])
        ledger_harness.pass_time(2 * DAY)
        results: list[PurgeCounts] = []
        ledger_harness.change(
            "UPDATE @retention SET event_after = 99"
        )  # they were not without deliveries when they were looked at
        with psycopg.connect(ledger_harness.ledger.url.conninfo) as conn:
            tx = PsycopgTx(conn, ledger_harness.ledger.url.schema)
            tx.rows(sql("purge_begin"))
            locked = tx.rows(sql("purge_lock"), (f"{{{first_seq}}}",))
            assert purging.delete_deliveries(tx, ledger_harness.now, [row[0] for row in locked]) == 0, (
                "the other delivery is there"
            )
            second = threading.Thread(target=lambda: results.append(purge(ledger_harness.ledger, ALL)))
            second.start()
            try:
                blocked_count_query = (
                    "SELECT count(*) FROM pg_stat_activity"
                    " WHERE wait_event_type = 'Lock' AND datname = current_database()"
                )
                until(lambda: ledger_harness.ask(blocked_count_query) != [(0,)])
            finally:
                conn.commit()
                second.join(DEADLINE_S)
        assert results == [PurgeCounts(delivered=1, events=1)]
        assert tombstones(ledger_harness) == [first_seq, second_seq]
        assert_verifies(ledger_harness)


# --- what only retention may do


@pytest.mark.promise("retention-spares-dead-letters")
def test_rows_cannot_be_deleted_outside_a_purge_transaction(ledger_harness: LedgerHarness) -> None:
    seq = ledger_harness.enqueue("k").seq
    ledger_harness.kill([BUSY, BUSY, BUSY], seq)
    ledger_harness.redrive(seq)
    ledger_harness.kill([OK], seq)
    ledger_harness.enqueue("k")
    cancelled = ledger_harness.enqueue("c", handler="c").seq
    ledger_harness.cancel(cancelled)
    ledger_harness.publish("e", [])
    for table in (*TABLES, "identity", "event"):
        if table == "repeat_count":
            continue  # a count, not evidence: 0.1.0 lets it be deleted
        assert ledger_harness.ask(f"SELECT count(*) FROM @{table}")[0][0] > 0, table
        assert "redrive: " in error_message(lambda table=table: ledger_harness.change(f"DELETE FROM @{table}")), table


@pytest.mark.promise("retention-spares-dead-letters")
def test_purge_transaction_cannot_change_live_deliveries_or_open_dead_letters(ledger_harness: LedgerHarness) -> None:
    ledger_harness.enqueue("live", delay_us=DAY)
    ledger_harness.kill([REFUSED], ledger_harness.enqueue("dead", handler="dead").seq)
    ledger_harness.publish("e", [])
    for statement in (
        "DELETE FROM @delivery_state WHERE disposition = 0",
        "DELETE FROM @dead_letter WHERE state = 'open'",
        "DELETE FROM @identity",
        "DELETE FROM @event",
        "UPDATE @identity SET purged_at = 5, first_seen = 7",
        "UPDATE @identity SET first_seen = 7",
        "UPDATE @event SET purged_at = 5",
        "UPDATE @event SET purged_at = 5, payload = ?, event_type = 'other'",
        "UPDATE @event SET payload = ?",
        "UPDATE @attempt SET number = 9",
    ):

        def operation(tx: Any, now: int, statement: str = statement) -> None:
            tx.rows(sql("purge_begin"))
            tx.run(ledger_harness.text(statement), [b""] * statement.count("?"))

        assert "redrive: " in error_message(lambda act=operation: ledger_harness.ledger.transact_sync(act)), statement
    assert_verifies(ledger_harness)


@pytest.mark.promise("retention-verified")
@pytest.mark.parametrize(
    ("rule", "fault"),
    [
        ("identity", "UPDATE @identity SET purged_at = 5 WHERE seq = {kept}"),
        ("identity", "UPDATE @identity SET purged_at = NULL WHERE seq = {gone}"),
        ("identity", "DELETE FROM @delivery WHERE seq = {dead}"),
        ("identity", "DELETE FROM @delivery WHERE seq = {kept}"),
    ],
)
def test_verify_detects_changes_that_retention_would_not_make(
    ledger_harness: LedgerHarness, rule: str, fault: str
) -> None:
    purged_seq, _ = finish_delivery(ledger_harness, "gone", "delivered")
    ledger_harness.pass_time(DAY)
    assert purge(ledger_harness.ledger, ALL).delivered == 1
    kept_seq, _ = finish_delivery(ledger_harness, "kept", "delivered")
    dead = ledger_harness.enqueue("dead", handler="dead").seq
    ledger_harness.kill([REFUSED], dead)
    assert_verifies(ledger_harness)

    def operation(tx: Any, now: int) -> None:
        if ledger_harness.dialect == "sqlite":
            for (name,) in tx.rows("SELECT name FROM sqlite_schema WHERE type = 'trigger'"):
                tx.run(f"DROP TRIGGER {name}")
        else:
            tx.rows("SELECT set_config('session_replication_role', 'replica', true)")
        assert tx.run(ledger_harness.text(fault.format(gone=purged_seq, kept=kept_seq, dead=dead))) == 1

    ledger_harness.ledger.transact_sync(operation)
    problems = verify(ledger_harness.ledger).problems
    assert {problem.rule for problem in problems} == {rule}, problems


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("deploy-earlier-ledger")
def test_retention_works_on_a_ledger_from_release_0_1_0(tmp_path: Path) -> None:
    path, url = tmp_path / "ledger.db", f"sqlite:///{tmp_path / 'ledger.db'}"
    with closing(sqlite3.connect(path)) as conn:
        conn.executescript(RELEASE_0_1_0.read_text(encoding="utf-8"))
        (latest,) = conn.execute("SELECT now FROM clock").fetchone()
        (identities,) = conn.execute("SELECT count(*) FROM identity").fetchone()
        (finished,) = conn.execute(
            "SELECT count(*) FROM delivery_state s WHERE disposition > 1 AND NOT EXISTS"
            " (SELECT 1 FROM dead_letter l WHERE l.seq = s.seq AND l.state = 'open')"
        ).fetchone()
    create(url, "development")
    ledger = open_ledger(url, "development", lambda: latest + 40 * DAY)
    try:
        assert purge(ledger, ALL).deliveries == finished > 0
        assert verify(ledger).problems == ()
        assert ledger.read_sync(lambda tx: tx.rows("SELECT count(*) FROM identity")) == [(identities,)]
    finally:
        ledger.close()


# --- rules and turns


@pytest.mark.promise("retention-in-chunks")
def test_only_one_worker_runs_retention_per_hour(ledger_harness: LedgerHarness) -> None:
    def turn(ledger: Any, job: str = "retention") -> bool:
        return try_win_election(ledger, job, 3600)

    other_ledger = open_ledger(ledger_harness.url, "test", ledger_harness.clock)
    try:
        assert [turn(ledger_harness.ledger), turn(other_ledger), turn(ledger_harness.ledger)] == [True, False, False]
        assert [turn(other_ledger, "another job"), turn(ledger_harness.ledger, "another job")] == [True, False]
        ledger_harness.pass_time(HOUR - 1)
        assert not turn(other_ledger)
        ledger_harness.pass_time(1)
        assert [turn(other_ledger), turn(ledger_harness.ledger)] == [True, False]
        assert Operations(ledger_harness.ledger).retention().ran_at == ledger_harness.now
    finally:
        other_ledger.close()


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("retention-in-chunks")
def test_worker_runs_retention_automatically_and_stops_promptly(
    ledger_harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    for n in range(6):
        finish_delivery(ledger_harness, f"k{n}", "delivered")
    ledger_harness.pass_time(2 * DAY)
    hurry_duties(monkeypatch)
    monkeypatch.setattr(purging, "CHUNK_SIZE", 2)
    app = Redrive(ledger_harness.url, environment="test", clock=ledger_harness.clock, retention={"delivered": "1d"})

    async def work() -> None:
        async with running_worker(app):
            await until_async(
                lambda: len(tombstones(ledger_harness)) == 6 and ledger_harness.ask("SELECT 1 FROM @audit")
            )

    try:
        asyncio.run(work())
    finally:
        app.close()
    assert len(tombstones(ledger_harness)) == 6
    ((actor, after),) = ledger_harness.ask("SELECT actor, after FROM @audit")
    assert (actor, json.loads(after)["delivered"]) == ("redrive", 6)
    assert_verifies(ledger_harness)


@pytest.mark.slow
@pytest.mark.promise("retention-is-a-sweep")
@pytest.mark.full_except("postgres")
def test_scheduled_purge_of_old_deliveries_appears_in_the_same_reports_as_application_table_cleanups(
    ledger_harness: LedgerHarness,
) -> None:
    for n in range(3):
        finish_delivery(ledger_harness, f"k{n}", "delivered")
    ledger_harness.kill([REFUSED], ledger_harness.enqueue("dead", handler="dead").seq)
    ledger_harness.pass_time(2 * DAY)
    schedule = {"cron": "0 3 * * *", "handler": "sweep", "payload": {"policy": "ledger"}}
    retention = {"delivered": "1d", "dead": "1d"}
    with Redrive(
        ledger_harness.url, environment="test", clock=ledger_harness.clock, schedules={"nightly": schedule}
    ) as app:
        with pytest.raises(ConfigError, match="retention period"):
            app.run(burst=True)
        app.retention = RetentionRules.parse(retention)
        app.run(burst=True)  # runs every background duty
        assert (app.sweeps.latest(), tombstones(ledger_harness)) == ([], []), "only the schedule starts a purge"
        app.schedules.run("nightly")
        app.run(burst=True)
        (sweep,) = app.sweeps.latest()
        assert (sweep.policy, sweep.deleted, sweep.held, sweep.open) == ("ledger", 3, 1, 0)
        assert sweep.began_at <= (sweep.ended_at or 0)
        assert app.sweeps.show(sweep.id) == sweep
        counts_by_state = {row.tenant: (row.eligible, row.deleted, row.held) for row in app.sweeps.tenants(sweep.id)}
        assert counts_by_state == {"delivered": (3, 3, 0), "dead": (1, 0, 1)}
        assert app.sweeps.policy("ledger").keep_us == DAY
        assert app.operations.retention().ran_at is not None
        with pytest.raises(NotFound):
            app.sweeps.show("ledger:2026-08-21T02:00Z")
        with pytest.raises(InvalidInput, match="not a cleanup policy"):
            app.sweeps.run("ledger")
    assert_verifies(ledger_harness)


@pytest.mark.slow
@pytest.mark.promise("retention-is-a-sweep")
@pytest.mark.full_except("sqlite")
def test_scheduled_purge_job_waits_for_a_worker_that_has_retention_rules_configured(
    ledger_harness: LedgerHarness,
) -> None:
    finish_delivery(ledger_harness, "old", "delivered")
    ledger_harness.pass_time(2 * DAY)
    schedule = {"cron": "0 3 * * *", "handler": "sweep", "payload": {"policy": "ledger"}}
    notes = {"table": "note", "tenant": "tenant_id", "age": "created_at", "keep": "180d", "holds": False}
    with (
        Redrive(
            ledger_harness.url, environment="test", clock=ledger_harness.clock, cleanup={"notes": notes}
        ) as other_app,
        Redrive(
            ledger_harness.url,
            environment="test",
            clock=ledger_harness.clock,
            schedules={"n": schedule},
            retention={"delivered": "1d"},
        ) as app,
    ):
        job = other_app.enqueue("sweep", {"policy": "ledger"}, key="run", policy=full_policy(max_attempts=2))
        other_app.run(burst=True)
        assert other_app.operations.show(job.delivery_id).disposition == "waiting"
        ledger_harness.pass_time(HOUR)
        app.run(burst=True)
        assert other_app.operations.show(job.delivery_id).disposition == "delivered"
        assert len(tombstones(ledger_harness)) == 1


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("retention-in-chunks")
def test_worker_shutdown_stops_a_purge_between_two_transactions(
    ledger_harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    for n in range(3):
        finish_delivery(ledger_harness, f"k{n}", "delivered")
    ledger_harness.pass_time(2 * DAY)
    hurry_duties(monkeypatch)
    started, may_continue = threading.Event(), threading.Event()
    continue_purge, stop_events = periodic._Retention._continue, []

    def recording_continue(duty: Any, stop: threading.Event) -> Any:
        stop_events.append(stop)
        return continue_purge(duty, stop)

    def slow_purge(ledger: Any, rules: RetentionRules) -> Any:
        with contextlib.closing(purging.purge_in_steps(ledger, rules)) as steps:
            for _ in steps:
                if tombstones(ledger_harness):
                    started.set()
                    assert may_continue.wait(NEVER_S)
                yield

    monkeypatch.setattr(purging, "CHUNK_SIZE", 1)
    monkeypatch.setattr(periodic, "purge_in_steps", slow_purge)
    monkeypatch.setattr(periodic._Retention, "_continue", recording_continue)
    app = Redrive(ledger_harness.url, environment="test", clock=ledger_harness.clock, retention={"delivered": "1d"})

    async def work() -> None:
        stop = asyncio.Event()
        worker = asyncio.create_task(app.work(stop=stop))
        assert await asyncio.to_thread(started.wait, 30)
        stop.set()
        await until_async(stop_events[-1].is_set)
        await asyncio.wait([worker], timeout=0.1)
        assert not worker.done(), "the ledger is not closed under a run"
        may_continue.set()
        await asyncio.wait_for(worker, DEADLINE_S)

    try:
        asyncio.run(work())
    finally:
        may_continue.set()
        app.close()
    ((after,),) = ledger_harness.ask("SELECT after FROM @audit")
    assert len(tombstones(ledger_harness)) == json.loads(after)["delivered"] == 1
    assert_verifies(ledger_harness)


@pytest.mark.promise("retention-by-disposition")
def test_retention_rules_round_trip_through_text_and_toml() -> None:
    rules = RetentionRules.parse({"delivered": "90d", "dead": "forever", "no_op": "90000s"})
    assert (rules.delivered, rules.no_op, rules.dead, rules.cancelled) == (90 * DAY, 25 * HOUR, None, None)
    assert rules.identity == 365 * DAY
    assert str(rules) == "delivered=90d, no_op=25h, dead=forever, cancelled=forever, identity=365d"
    assert RetentionRules.parse(str(rules)) == rules == RetentionRules.parse(rules)
    assert RetentionRules.parse({"delivered": "800d"}).identity == 800 * DAY
    assert re.search(r"455d \D+ delivered", rules.window)
    assert "never expire" in RetentionRules.parse("delivered=1d, identity=forever").window
    assert (rules.shortest, RetentionRules().shortest) == (25 * HOUR, None)


@pytest.mark.promise("retention-by-disposition")
@pytest.mark.parametrize(
    ("raw", "message"),
    [
        ({"delivered": "90d", "identity": "30d"}, "identity must be at least 90d"),
        ({"delivered": "59min"}, "delivered must be at least 1h"),
        ({"delivered": "soon"}, "delivered"),
        ({"delivered": True}, "delivered must be a duration"),
        ({"delievered": "1d"}, "delievered is not a setting"),
        ("hunter2", "unknown retention rule;"),
        (5, "retention must be a table"),
    ],
)
def test_invalid_retention_rules_are_rejected(raw: Any, message: str) -> None:
    with pytest.raises(ConfigError, match=message) as caught:
        RetentionRules.parse(raw)
    assert "hunter2" not in str(caught.value)


@pytest.mark.promise("retention-in-chunks")
def test_purge_that_fails_midway_raises_and_records_the_number_already_deleted_in_the_audit_log(
    ledger_harness: LedgerHarness,
) -> None:
    for n in range(4):
        finish_delivery(ledger_harness, f"k{n}", "delivered")
    ledger_harness.pass_time(2 * DAY)

    def between(elapsed_s: float) -> bool:
        raise RedriveError("stop")

    with pytest.raises(RedriveError, match="stop"):
        purge(ledger_harness.ledger, ALL, chunk=1, between=between)
    ((after,),) = ledger_harness.ask("SELECT after FROM @audit")
    assert json.loads(after)["delivered"] == 1
    assert purge(ledger_harness.ledger, ALL).delivered == 3


@pytest.mark.promise("retention-events")
def test_republishing_a_purged_event_creates_no_work(ledger_harness: LedgerHarness) -> None:
    """A repeated publish names the deliveries that are left, and makes none."""
    ledger_harness.publish("e1", ["dst_1"])
    ledger_harness.kill([OK])
    ledger_harness.pass_time(DAY)
    assert purge(ledger_harness.ledger, ALL) == PurgeCounts(delivered=1, events=1)
    duplicate = publish_result(ledger_harness, "e1", destinations=("dst_1",))
    assert (duplicate.decided, duplicate.deliveries) == (AcceptResult.DUPLICATE, ())
    assert ledger_harness.reserve() == []
    assert not asyncio.run(ledger_harness.ledger.outstanding([("webhook", 1)]))


@pytest.mark.parametrize("key", [UNIQUE, "order"], ids=["keyless", "keyed"])
def test_accepted_total_includes_deliveries_whose_tombstones_are_gone(ledger_harness: LedgerHarness, key: Any) -> None:
    with Redrive(ledger_harness.url, environment="test", clock=ledger_harness.clock) as app:
        app.handler("job")(lambda context, payload: None)
        for tenant in "abc":
            app.cancel(app.enqueue("job", key=key, tenant=tenant).delivery_id, reason="test")
        for _ in range(2):
            ledger_harness.pass_time(500 * DAY)
            purge(ledger_harness.ledger, RULES)
        app.enqueue("job", key=key)
        assert str(app.operations.status().accepted) == "4"
