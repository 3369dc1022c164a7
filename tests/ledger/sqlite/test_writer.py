"""The one writer: group commit, savepoints, and nobody else's fault is yours."""

import asyncio
import logging
import sqlite3
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from tests.support.harness import JOB, LEASE, Fault, HostClock, ManualTime, work
from tests.support.services.threads import no_new_threads
from tests.support.sqlite_subject import SqliteSubject, open_sqlite
from tests.support.waiting import DEADLINE_S, NEVER_S

from redrive.domain.ports import LaneDemand
from redrive.errors import LedgerError
from redrive.ledger.sqlite import enqueue, writer
from redrive.ledger.sqlite.connect import connect
from redrive.ledger.sqlite.tx import RawTx


@pytest.fixture
def subject(tmp_path: Path) -> Iterator[SqliteSubject]:
    ledger = open_sqlite(tmp_path, HostClock(ManualTime()), fresh=True)
    yield ledger
    ledger.close()


def accepting(key: str) -> Callable[[RawTx, int], int]:
    """An operation that accepts one delivery and returns its seq."""
    return lambda tx, now: enqueue.accept(tx, now, [work(key)], path="library", producer="p")[0].seq


def failing(key: str) -> Callable[[RawTx, int], int]:
    """One that does as much and then fails."""

    def operation(tx: RawTx, now: int) -> int:
        accepting(key)(tx, now)
        raise Fault

    return operation


@contextmanager
def one_group(subject: SqliteSubject) -> Iterator[list[str]]:
    """What is submitted inside shares one transaction; yields the statements that the writer runs for it."""
    entered, leave = threading.Event(), threading.Event()
    traced: list[str] = []

    def wait() -> None:
        entered.set()
        assert leave.wait(NEVER_S)

    def block(tx: RawTx, now: int) -> None:
        tx.conn.set_trace_callback(traced.append)
        tx.after_commit.append(wait)

    blocked = subject.writer.submit(block, "block")
    assert entered.wait(DEADLINE_S)
    yield traced
    last = subject.writer.submit(lambda tx, now: tx.after_commit.append(lambda: tx.conn.set_trace_callback(None)), "x")
    leave.set()
    blocked.result(DEADLINE_S)
    last.exception(DEADLINE_S)  # waits for the group, which may fail


def keys(subject: SqliteSubject) -> list[str]:
    return [row[0] for row in subject.read_sync(lambda tx: tx.rows("SELECT key FROM delivery ORDER BY seq"))]


@pytest.mark.promise("ledger-durable")
def test_failing_operation_in_a_group_commit_rolls_back_only_itself(subject: SqliteSubject) -> None:
    with one_group(subject) as traced:
        futures = [
            subject.writer.submit(failing(f"k{n}") if n in (0, 3) else accepting(f"k{n}"), "enqueue") for n in range(6)
        ]
    seqs = [f.result(DEADLINE_S) for n, f in enumerate(futures) if n not in (0, 3)]
    for n in (0, 3):
        with pytest.raises(Fault):
            futures[n].result(DEADLINE_S)
    assert keys(subject) == ["k1", "k2", "k4", "k5"]
    assert len(set(seqs)) == 4
    assert traced.count("COMMIT") == 2, "the one that opened the group, and all six together"


def test_database_error_in_one_operation_does_not_affect_the_rest_of_a_group_commit(subject: SqliteSubject) -> None:
    with one_group(subject):
        empty_delete = subject.writer.submit(lambda tx, now: tx.run("DELETE FROM identity WHERE seq = 1"), "x")
        enqueued = subject.writer.submit(accepting("k"), "enqueue")
        refused_delete = subject.writer.submit(lambda tx, now: tx.run("DELETE FROM identity"), "x")
    assert empty_delete.result(DEADLINE_S) == 0
    assert enqueued.result(DEADLINE_S) == 1
    with pytest.raises(LedgerError, match="identity is insert-only"):
        refused_delete.result(DEADLINE_S)
    assert keys(subject) == ["k"]


@pytest.mark.promise("ledger-durable")
def test_fifty_coroutines_share_one_commit(subject: SqliteSubject) -> None:
    async def enqueue_concurrently() -> list[int]:
        with one_group(subject) as statements:
            waiting = [asyncio.create_task(subject.transact(accepting(f"k{n}"))) for n in range(50)]
            await asyncio.sleep(0)
        traced.append(statements)
        return await asyncio.gather(*waiting)

    traced: list[list[str]] = []
    assert len(set(asyncio.run(enqueue_concurrently()))) == 50
    assert traced[0].count("COMMIT") == 2
    assert "BEGIN" not in traced[0], "each transaction takes the write lock first"


@pytest.mark.promise("attempt-written-ahead", "ledger-durable")
def test_a_result_is_handed_back_only_after_its_commit(subject: SqliteSubject) -> None:
    done_early: list[bool] = []
    with one_group(subject):
        first = subject.writer.submit(accepting("a"), "enqueue")

        def look(tx: RawTx, now: int) -> None:
            done_early.append(first.done())

        second = subject.writer.submit(look, "look")
    second.result(DEADLINE_S)
    assert done_early == [False]
    assert first.result(DEADLINE_S) == 1


def test_operations_queued_during_a_transaction_share_its_commit(subject: SqliteSubject) -> None:
    traced: list[str] = []
    late: list[Future[int]] = []

    def first(tx: RawTx, now: int) -> int:
        tx.conn.set_trace_callback(traced.append)
        late.extend(subject.writer.submit(operation, "enqueue") for operation in (failing("b"), accepting("c")))
        return accepting("a")(tx, now)

    subject.writer.submit(first, "enqueue").result(DEADLINE_S)
    late[1].result(DEADLINE_S)
    assert isinstance(late[0].exception(DEADLINE_S), Fault)
    assert (traced.count("COMMIT"), keys(subject)) == (1, ["a", "c"])


def test_failed_group_commit_fails_every_operation_in_it(subject: SqliteSubject) -> None:
    def rolled_back(tx: RawTx, now: int) -> int:
        tx.conn.execute("ROLLBACK")  # as SQLite itself does when the disk fails
        raise sqlite3.OperationalError("disk I/O error")

    with one_group(subject):
        futures: list[Future[int]] = [
            subject.writer.submit(operation, "enqueue") for operation in (accepting("a"), rolled_back, accepting("b"))
        ]
    for future in futures:
        with pytest.raises(LedgerError, match="disk I/O error"):
            future.result(DEADLINE_S)
    assert keys(subject) == []
    assert subject.transact_sync(accepting("a")) == 1, "and the writer goes on"


def test_queued_operations_finish_before_the_ledger_closes(tmp_path: Path) -> None:
    host = HostClock(ManualTime())
    subject = open_sqlite(tmp_path, host, fresh=True)
    futures = [subject.writer.submit(accepting(f"k{n}"), "enqueue") for n in range(100)]
    subject.close()
    assert [future.result(0) for future in futures] == list(range(1, 101))
    for refused in (lambda: subject.transact_sync(accepting("x")), lambda: keys(subject)):
        with pytest.raises(LedgerError, match="closed"):
            refused()
    subject.close()


def test_commit_listener_error_does_not_reach_callers(subject: SqliteSubject, caplog: pytest.LogCaptureFixture) -> None:
    notifications: list[str] = []

    def broken(point: str) -> None:
        raise Fault

    subject.writer.on_commit += [broken, notifications.append]
    assert subject.transact_sync(accepting("a")) == 1
    assert subject.transact_sync(accepting("b")) == 2
    assert notifications == ["operator", "operator"]
    assert [record.levelno for record in caplog.records] == [logging.ERROR] * 2


def test_commit_listener_is_notified_only_of_commits(subject: SqliteSubject) -> None:
    notifications: list[str] = []
    subject.writer.on_commit.append(notifications.append)
    with pytest.raises(Fault):
        subject.transact_sync(failing("a"), "first")
    subject.transact_sync(accepting("b"), "second")
    assert notifications == ["second"]


def test_a_future_that_was_cancelled_does_not_stop_the_writer(subject: SqliteSubject) -> None:
    with one_group(subject):
        cancelled = subject.writer.submit(accepting("a"), "enqueue")
        assert cancelled.cancel()
    assert subject.transact_sync(accepting("b")) == 2
    assert keys(subject) == ["a", "b"]


@pytest.mark.promise("no-thread-fails-alone")
def test_a_writer_whose_thread_could_not_be_started_starts_with_the_next_operation(subject: SqliteSubject) -> None:
    with no_new_threads(), pytest.raises(RuntimeError, match="can't start new thread"):
        subject.writer.submit(accepting("a"), "enqueue")
    assert subject.writer.submit(accepting("b"), "enqueue").result(DEADLINE_S) == 1
    assert keys(subject) == ["b"]


def test_closed_event_loop_does_not_stop_the_writer(subject: SqliteSubject) -> None:
    async def leave_it_behind() -> None:
        task = asyncio.ensure_future(subject.transact(accepting("a")))
        await asyncio.sleep(0)
        task.cancel()

    with one_group(subject):
        asyncio.run(leave_it_behind())
    assert subject.transact_sync(accepting("b")) == 2


@pytest.mark.promise("ledger-durable")
def test_writer_uses_wal_mode_with_full_synchronous_commits(subject: SqliteSubject) -> None:
    def settings(tx: RawTx, now: int) -> dict[str, object]:
        names = ("journal_mode", "synchronous", "fullfsync", "mmap_size", "wal_autocheckpoint", "recursive_triggers")
        return {name: tx.rows(f"PRAGMA {name}")[0][0] if tx.rows(f"PRAGMA {name}") else 0 for name in names}

    assert subject.transact_sync(settings) == {
        "journal_mode": "wal",
        "synchronous": 2,
        "fullfsync": 1,
        "mmap_size": 0,
        "wal_autocheckpoint": 0,
        "recursive_triggers": 1,
    }


@pytest.mark.promise("budget-charged-at-reservation")
def test_claim_updates_all_its_deliveries_in_one_statement(subject: SqliteSubject) -> None:
    subject.transact_sync(
        lambda tx, now: enqueue.accept(tx, now, [work(f"k{n}") for n in range(5)], path="", producer="")
    )
    worker = asyncio.run(subject.register_worker("w", [JOB]))
    traced: list[str] = []
    subject.transact_sync(lambda tx, now: tx.conn.set_trace_callback(traced.append))
    leases = asyncio.run(subject.claim(worker, [JOB], LaneDemand(5), LEASE)).leases
    assert len(leases) == 5
    # A statement is traced once more for each trigger that it fires.
    (change,) = {text for text in traced if text.startswith("UPDATE delivery_state")}
    assert "attempt = attempt + 1" in change
    assert traced[-1] == "COMMIT"


def on_checkpoint(subject: SqliteSubject, monkeypatch: pytest.MonkeyPatch, call: Callable[[], None]) -> None:
    """Have ``call`` called as each checkpoint begins, whichever connection makes it."""
    real = sqlite3.connect

    def traced(text: str) -> None:
        if "wal_checkpoint" in text:
            call()

    def connecting(*args: Any, **options: Any) -> sqlite3.Connection:
        conn: sqlite3.Connection = real(*args, **options)
        conn.set_trace_callback(traced)
        return conn

    monkeypatch.setattr(sqlite3, "connect", connecting)
    subject.close_idle()


@pytest.mark.promise("ledger-checkpoint")
def test_other_connections_cannot_commit_during_a_wal_checkpoint(
    subject: SqliteSubject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "_CHECKPOINT_BYTES", 64 * 1024)
    other_conn = sqlite3.connect(subject.path, timeout=0, isolation_level=None, check_same_thread=False)
    write_results = []

    def write() -> None:
        try:
            other_conn.execute("BEGIN IMMEDIATE")
            other_conn.execute("ROLLBACK")
            write_results.append("written")
        except sqlite3.OperationalError as exc:
            write_results.append(exc.sqlite_errorname)

    on_checkpoint(subject, monkeypatch, write)
    for n in range(64):
        subject.transact_sync(accepting(f"k{n}"))
    write()
    other_conn.close()
    assert set(write_results[:-1]) == {"SQLITE_BUSY"}
    assert write_results[-1] == "written"


@pytest.mark.slow
def test_blocked_checkpoint_is_retried_at_the_next_commit(
    subject: SqliteSubject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "_CHECKPOINT_BYTES", 64 * 1024)
    other_conn = sqlite3.connect(subject.path, timeout=0, isolation_level=None, check_same_thread=False)
    checkpoints: list[bool] = []
    on_checkpoint(subject, monkeypatch, lambda: checkpoints.append(True))

    def begin(point: str) -> None:
        other_conn.execute("BEGIN IMMEDIATE")

    subject.writer.on_commit.append(begin)
    for n in range(40):
        subject.transact_sync(accepting(f"k{n}"))
        other_conn.execute("ROLLBACK")
    assert not checkpoints
    subject.writer.on_commit.remove(begin)
    subject.transact_sync(accepting("last"))
    other_conn.close()
    assert checkpoints


@pytest.mark.slow
def test_checkpointed_wal_is_not_checkpointed_again_just_because_its_file_is_still_large(
    subject: SqliteSubject, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its file stays as long as it ever was."""
    monkeypatch.setattr(writer, "_CHECKPOINT_BYTES", 512 * 1024)
    checkpoints: list[bool] = []
    on_checkpoint(subject, monkeypatch, lambda: checkpoints.append(True))
    jobs = [work(f"k{n}") for n in range(2000)]
    subject.transact_sync(lambda tx, now: enqueue.accept(tx, now, jobs, path="library", producer="p"))

    def commit(times: int) -> int:
        checkpoints.clear()
        for _ in range(times):
            subject.transact_sync(lambda tx, now: enqueue.count_rejections(tx, {"invalid_input": 1}))
        return len(checkpoints)

    assert commit(32) == 1
    assert subject.path.with_name(subject.path.name + "-wal").stat().st_size > 512 * 1024
    assert commit(64) == 0


@pytest.mark.slow
def test_wal_is_checkpointed_and_reused(subject: SqliteSubject, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "_CHECKPOINT_BYTES", 64 * 1024)
    wal = subject.path.with_name(subject.path.name + "-wal")
    sizes = set()
    for n in range(320):
        subject.transact_sync(accepting(f"k{n}"))
        sizes.add(wal.stat().st_size)
    assert max(sizes) < 4 * 1024 * 1024
    with connect(subject.path) as conn:
        busy, pages, moved = conn.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchone()
    conn.close()
    assert (busy, moved) == (0, pages)
    assert len(keys(subject)) == 320
