"""Faults inside the SQLite ledger: at every statement, on a full disk, and in one row among others."""

import asyncio
import sqlite3
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from functools import partial
from pathlib import Path

import pytest
from tests.support.harness import (
    DELIVERED,
    JOB,
    LEASE,
    NO_OP,
    OWN_FAULT,
    PERMANENT,
    RETRYABLE,
    Fault,
    HostClock,
    ManualTime,
    delivery_of,
    event,
    work,
)
from tests.support.sqlite_subject import SqliteSubject, accept, all_rows, close, closing_of, open_sqlite, reserve
from tests.support.waiting import DEADLINE_S

from redrive.domain import identity
from redrive.domain.delivery import CompletionStatus, EnqueueResult, NewDelivery
from redrive.domain.ports import LaneDemand
from redrive.domain.units import DAY, SECOND
from redrive.errors import LedgerFull
from redrive.ledger.lifecycle import reap as reap_module
from redrive.ledger.sqlite import close as close_module
from redrive.ledger.sqlite import enqueue
from redrive.ledger.sqlite import reserve as reserve_module
from redrive.ledger.sqlite.fair import SqliteRotation
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.tx import Params, Row

ROUTE = identity.compute_route_id(*JOB)


@pytest.fixture
def time() -> ManualTime:
    return ManualTime()


@pytest.fixture
def subject(tmp_path: Path, time: ManualTime) -> Iterator[SqliteSubject]:
    ledger = open_sqlite(tmp_path, HostClock(time), fresh=True)
    yield ledger
    ledger.close()


# --- a death at every statement


class FaultyTx(RawTx):
    """A transaction that fails just before its ``at``-th statement, as a killed process would."""

    def __init__(self, tx: RawTx, at: int) -> None:
        super().__init__(tx.conn)
        self.left = at

    def _count_down(self) -> None:
        self.left -= 1
        if self.left == 0:
            raise Fault

    def rows(self, sql: str, params: Params = ()) -> list[Row]:
        self._count_down()
        return super().rows(sql, params)

    def run(self, sql: str, params: Params = ()) -> int:
        self._count_down()
        return super().run(sql, params)

    def many(self, sql: str, params: Sequence[Params]) -> int:
        self._count_down()
        return super().many(sql, params)


Operation = Callable[[RawTx, int], object]


def publishing(subject: SqliteSubject, time: ManualTime) -> Operation:
    source = event()
    fan_out = [delivery_of(source, f"dst_{n}") for n in range(3)]
    return lambda tx, now: enqueue.accept_events(tx, now, [(source, fan_out)], path="p", producer="p")


def enqueuing(subject: SqliteSubject, time: ManualTime) -> Operation:
    accept(subject, "old")
    items = [work("a"), work("old"), work("b", payload=b"2"), work("a"), work("old", payload=b"3")]
    return lambda tx, now: enqueue.accept(tx, now, items, path="p", producer="p")


def reserving(subject: SqliteSubject, time: ManualTime) -> Operation:
    accept(subject, "a", "b", priority=0)
    accept(subject, "c", priority=3)
    return lambda tx, now: reserve_module.reserve(
        tx, now, 1, [ROUTE], LaneDemand(10), LEASE, SqliteRotation(), solo=False
    )


def ending(subject: SqliteSubject, time: ManualTime) -> Operation:
    accept(subject, *"abcdef")
    leases = reserve(subject)
    ends = [DELIVERED, RETRYABLE, PERMANENT, NO_OP, OWN_FAULT, DELIVERED]
    closings = [closing_of(lease, outcome) for lease, outcome in zip(leases, ends, strict=True)]
    return lambda tx, now: close_module.close(tx, now, 1, closings)


def ending_late(subject: SqliteSubject, time: ManualTime) -> Operation:
    accept(subject, *"ab")
    leases = reserve(subject)
    time.now += LEASE
    asyncio.run(subject.reap(10, [0.0], [JOB]))
    closings = [closing_of(leases[0], DELIVERED), closing_of(leases[1], PERMANENT)]
    return lambda tx, now: close_module.close(tx, now, 1, closings)


def reaping(subject: SqliteSubject, time: ManualTime) -> Operation:
    accept(subject, "old", "older")
    time.now += DAY - SECOND
    accept(subject, "a", "b")
    leases = reserve(subject, 2)
    assert len(leases) == 2
    time.now += LEASE
    return lambda tx, now: reap_module.reap(tx, now, 10, [0.0], frozenset([JOB]))


@pytest.mark.promise("ledger-all-or-nothing", "publish-atomic")
@pytest.mark.parametrize("make_operation", [publishing, enqueuing, reserving, ending, ending_late, reaping])
def test_crash_at_any_statement_leaves_all_or_nothing(
    subject: SqliteSubject, time: ManualTime, make_operation: Callable[[SqliteSubject, ManualTime], Operation]
) -> None:
    """A change of state is one transaction; there is no step at which work is in two places or in none."""
    operation = make_operation(subject, time)
    before = all_rows(subject)
    for at in range(1, 200):
        with pytest.raises(Fault):
            subject.transact_sync(partial(stop_after, operation, at))
        assert all_rows(subject) == before
        if not stopped:
            break
        stopped.clear()
    assert at > 3, "it was cut at each of its statements"
    subject.transact_sync(operation)
    assert all_rows(subject) != before


stopped: list[int] = []


def stop_after(operation: Operation, at: int, tx: RawTx, now: int) -> None:
    """Run it; it dies at its statement, or, past the last one, just before the commit."""
    try:
        operation(FaultyTx(tx, at), now)
    except Fault:
        stopped.append(1)
        raise
    raise Fault


# --- a full disk


def fill_up(subject: SqliteSubject) -> None:
    """No page more than the file has."""

    def limit(tx: RawTx, now: int) -> None:
        tx.conn.execute("CREATE TABLE filler (x BLOB)")
        while tx.rows("PRAGMA freelist_count") != [(0,)]:
            tx.conn.execute("INSERT INTO filler VALUES (zeroblob(4000))")
        tx.conn.execute(f"PRAGMA max_page_count = {tx.rows('PRAGMA page_count')[0][0]}")

    subject.transact_sync(limit)


def make_room(subject: SqliteSubject) -> None:
    subject.transact_sync(lambda tx, now: tx.conn.execute("PRAGMA max_page_count = 1000000").close())


@pytest.mark.promise("ledger-full")
def test_an_enqueue_on_a_full_disk_is_refused_whole_and_works_later(subject: SqliteSubject) -> None:
    accept(subject, "small")
    fill_up(subject)
    before = all_rows(subject)
    big = [work("a"), work("big", payload=b"x" * 200_000), work("b")]
    with pytest.raises(LedgerFull, match="no space left") as caught:
        subject.transact_sync(lambda tx, now: enqueue.accept(tx, now, big, path="", producer=""))
    assert "disk space" in caught.value.hint
    assert all_rows(subject) == before
    assert len(reserve(subject)) == 1, "what needs no space goes on"
    make_room(subject)
    subject.transact_sync(lambda tx, now: enqueue.accept(tx, now, big, path="", producer=""))
    assert [lease.payload_hash for lease in reserve(subject)] == [item.payload_hash for item in big]


@pytest.mark.slow
@pytest.mark.promise("attempt-not-written-not-sent", "ledger-full")
def test_claim_on_a_full_disk_uses_no_attempt(subject: SqliteSubject) -> None:
    """Nothing is handed out whose attempt could not be written."""
    accept(subject, *(f"k{n}" for n in range(700)))
    fill_up(subject)
    before = all_rows(subject)
    for _ in range(3):
        with pytest.raises(LedgerFull):
            reserve(subject, 700)
        assert all_rows(subject) == before
    make_room(subject)
    leases = reserve(subject, 700)
    assert len(leases) == 700
    assert {(lease.attempt, lease.fence) for lease in leases} == {(1, 1)}


@pytest.mark.promise("ledger-full")
def test_recording_outcomes_on_a_full_disk_can_be_retried(subject: SqliteSubject) -> None:
    accept(subject, *(f"k{n}" for n in range(300)))
    leases = reserve(subject, 300)
    fill_up(subject)
    before = all_rows(subject)
    outcomes = [(lease, DELIVERED if n % 2 else PERMANENT) for n, lease in enumerate(leases)]
    with pytest.raises(LedgerFull):
        close(subject, outcomes)
    assert all_rows(subject) == before
    make_room(subject)
    assert close(subject, outcomes) == [CompletionStatus.APPLIED] * 300


@pytest.mark.promise("ledger-full")
def test_full_disk_in_a_group_commit_reports_each_result_correctly(subject: SqliteSubject) -> None:
    """Those that were told that it worked are there; the others were told that it did not, and are not."""
    accept(subject, "small")
    fill_up(subject)
    keys = ["a", "big", "c", "d"]
    payloads = {key: b"x" * (200_000 if key == "big" else 1) for key in keys}
    queued = threading.Event()

    def accepting(item: NewDelivery) -> Future[list[EnqueueResult]]:
        return subject.writer.submit(lambda tx, now: enqueue.accept(tx, now, [item], path="", producer=""), "enqueue")

    subject.writer.submit(lambda tx, now: queued.wait(DEADLINE_S), "wait")
    futures = [accepting(work(key, payload=payloads[key])) for key in keys]
    queued.set()
    succeeded = {}
    for key, future in zip(keys, futures, strict=True):
        error = future.exception(DEADLINE_S)
        assert error is None or isinstance(error, LedgerFull)
        succeeded[key] = error is None
    stored = {row[0] for row in subject.read_sync(lambda tx: tx.rows("SELECT key FROM delivery"))}
    assert stored == {"small", *(key for key, ok in succeeded.items() if ok)}
    assert not succeeded["big"]
    make_room(subject)
    accept(subject, *keys)
    assert len(reserve(subject)) == 5


# --- big payloads


def test_payloads_that_are_too_big_together_are_claimed_a_few_at_a_time(subject: SqliteSubject) -> None:
    """A batch's payloads are read as one value, and a value has a limit: 10 of them would be 500,000 bytes."""
    accept(subject, *(f"k{n}" for n in range(10)), payload=b"x" * 50_000)
    subject.transact_sync(lambda tx, now: tx.conn.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, 400_000))
    claimed: list[int] = []
    while leases := reserve(subject, 10):
        assert len(leases) <= 5
        claimed += [lease.seq for lease in leases]
    assert claimed == list(range(1, 11))
