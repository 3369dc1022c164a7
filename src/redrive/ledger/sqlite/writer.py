"""The per-process SQLite writer thread, with group commit.

Operations that are queued together share a transaction, so many small writes cost one fsync. Each runs in its own
savepoint, so a failure rolls back only that operation. Results are returned after the commit.
"""

import asyncio
import contextlib
import logging
import os
import queue
import sqlite3
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from functools import partial
from pathlib import Path
from typing import Any, Final

from redrive.errors import LedgerError
from redrive.ledger.migrate import check_stored_environment
from redrive.ledger.sqlite import connect as connection_setup
from redrive.ledger.sqlite.callers import LOCK_POLL_S
from redrive.ledger.sqlite.checkpoint import checkpoint, has_wal_reached
from redrive.ledger.sqlite.clock import ALARM_US, LedgerClock
from redrive.ledger.sqlite.connect import FileIdentity, connect_ledger, translate
from redrive.ledger.sqlite.inherited import check_lock
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.tx import Enqueuer
from redrive.process import fork
from redrive.process.failpoint import hit
from redrive.process.fork import FORK_LOCK
from redrive.process.greenlets import PatchSafeLock, halt_if_forked, is_patched
from redrive.process.threads import start_thread

type Operation[T] = Callable[[RawTx, int], T]
"""Receives the open transaction and its ledger time (microseconds UTC)."""

_MAX_GROUP_SIZE: Final = 64
_LOCK_WAIT_S: Final = 0.1
"""Seconds per wait for the write lock. Kept short because this process cannot fork during the wait."""
_CHECKPOINT_BYTES: Final = 32 * 1024 * 1024
_CHECKPOINT_COMMITS: Final = 32
"""Number of commits between checks of the WAL size."""
_POLLING: Final = frozenset({"reserve", "extend", "reap"})
"""Polling operations, which are rolled back instead of committed if they changed only the clock."""
_log = logging.getLogger("redrive.ledger")


class _QueuedWrite[T]:
    __slots__ = ("deliver", "error", "loop", "operation", "point", "result")

    def __init__(
        self,
        operation: Operation[T],
        point: str,
        deliver: Callable[[_QueuedWrite[T]], None],
        loop: asyncio.AbstractEventLoop | None,
    ) -> None:
        self.operation = operation
        self.point = point
        """The operation's name, for commit listeners and crash tests."""
        self.deliver = deliver
        """Passes the result or error to the caller. Runs on ``loop``, or in the writer thread if that is None."""
        self.loop = loop
        self.result: T | None = None
        self.error: BaseException | None = None


def _deliver_all(jobs: list[_QueuedWrite[Any]]) -> None:
    for job in jobs:
        job.deliver(job)


class SqliteWriter:
    """A thread that commits operations in groups on its own connection. Safe to use from any thread or event loop."""

    def __init__(self, path: Path, clock: LedgerClock, environment: str | None = None) -> None:
        self._path = path
        self._environment = environment
        self.file = FileIdentity(path)
        self._clock = clock
        self._queue: queue.SimpleQueue[_QueuedWrite[Any] | None] = queue.SimpleQueue()
        self._conn: sqlite3.Connection | None = None
        """The idle connection, or None while it is in use or closed."""
        self._thread: threading.Thread | None = None
        self._lock = PatchSafeLock()
        self._closed = False
        self._warned_of_skew = False
        self._commits = 0
        self.ledger: Enqueuer | None = None
        self.on_commit: list[Callable[[str], None]] = []
        """Callbacks run in the writer thread with the name (``point``) of each committed operation."""

    def close_idle(self) -> None:
        """Close the connection if it is idle. The next transaction reopens it."""
        conn, self._conn = self._conn, None
        if conn is not None:
            conn.close()

    def reset_after_fork(self) -> None:
        """Discard the parent's thread and connection in a forked child. The next thread gets a new queue."""
        fork.keep_inherited(self._conn)
        self._conn = self._thread = None
        self._lock = PatchSafeLock()

    def submit[T](self, operation: Operation[T], point: str) -> Future[T]:
        """Queue an operation; the future holds its result once it is durable."""
        future: Future[T] = Future()

        def deliver(job: _QueuedWrite[T]) -> None:
            if not future.set_running_or_notify_cancel():
                return  # the caller cancelled the wait
            if job.error is not None:
                future.set_exception(job.error)
            else:
                future.set_result(job.result)  # type: ignore[arg-type]

        self._enqueue(_QueuedWrite(operation, point, deliver, None))
        return future

    async def run[T](self, operation: Operation[T], point: str) -> T:
        """Queue an operation and await its commit. Cancelling the wait does not cancel the operation."""
        return await self.start(operation, point)

    def start[T](self, operation: Operation[T], point: str) -> asyncio.Future[T]:
        """Queue an operation and return a future on the running event loop."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[T] = loop.create_future()

        def deliver(job: _QueuedWrite[T]) -> None:
            if future.cancelled():
                return
            if job.error is not None:
                future.set_exception(job.error)
            else:
                future.set_result(job.result)  # type: ignore[arg-type]

        self._enqueue(_QueuedWrite(operation, point, deliver, loop))
        return future

    def _enqueue(self, job: _QueuedWrite[Any]) -> None:
        with self._lock:
            if self._closed:
                raise LedgerError("the ledger is closed")
            if self._thread is None:
                self._queue = queue.SimpleQueue()  # gevent may have patched the class since this object was created
                self._thread = start_thread(self._run_loop, "redrive-writer")
            self._queue.put(job)

    def close(self) -> None:
        """Finish queued operations, then close the connection."""
        with self._lock:
            if self._closed:
                return
            self._closed = True
            self._queue.put(None)
        if self._thread is not None:
            self._thread.join()
        with FORK_LOCK:
            self.close_idle()

    def _run_loop(self) -> None:
        pid = os.getpid()
        while (job := self._queue.get()) is not None:
            halt_if_forked(pid)
            jobs = [job]
            self._add_queued(jobs)
            try:
                self._commit_group(jobs)
            except Exception:
                # The commit succeeded, so callers must still receive their results.
                _log.exception("a post-commit action failed; the transaction was committed")
            self._deliver_results(jobs)

    def _add_queued(self, jobs: list[_QueuedWrite[Any]]) -> None:
        """Move queued operations into a group, up to its size limit. A request to stop stays in the queue."""
        with contextlib.suppress(queue.Empty):
            while len(jobs) < _MAX_GROUP_SIZE:
                if (job := self._queue.get_nowait()) is None:
                    self._queue.put(None)
                    return
                jobs.append(job)

    def _deliver_results(self, jobs: list[_QueuedWrite[Any]]) -> None:
        by_loop: dict[asyncio.AbstractEventLoop | None, list[_QueuedWrite[Any]]] = {}
        for job in jobs:
            by_loop.setdefault(job.loop, []).append(job)
        for loop, group in by_loop.items():
            if loop is None:
                _deliver_all(group)
            else:
                with contextlib.suppress(RuntimeError):  # the caller's event loop is closed
                    loop.call_soon_threadsafe(_deliver_all, group)

    def _commit_group(self, jobs: list[_QueuedWrite[Any]]) -> None:
        """Commit jobs in one transaction. Wait for the write lock in short intervals, allowing forks in between."""
        deadline, pid = time.monotonic() + connection_setup.BUSY_TIMEOUT_S, os.getpid()
        callbacks: list[Callable[[], None]] = []
        try:
            while not self._commit(jobs, callbacks, is_last_try=time.monotonic() >= deadline):
                if is_patched():
                    time.sleep(LOCK_POLL_S)
                    halt_if_forked(pid)
        except BaseException as exc:
            error = translate(exc, self._path) if isinstance(exc, sqlite3.Error) else exc
            for job in jobs:
                if job.error is None:
                    job.error = error
            return
        for callback in callbacks:
            callback()
        for job in jobs:
            if job.error is None:
                self._notify_listeners(job.point)
        self._maybe_checkpoint()

    def _commit(self, jobs: list[_QueuedWrite[Any]], callbacks: list[Callable[[], None]], *, is_last_try: bool) -> bool:
        """Try to commit jobs, and append their post-commit callbacks to ``callbacks``.

        If another connection holds the write lock, return False, or raise if ``is_last_try`` is set.
        """
        with self._connection() as conn:
            if not self._begin(conn, is_last_try=is_last_try):
                return False
            try:
                tx, changed_jobs = self._run_all(conn, jobs)
                conn.execute("COMMIT" if changed_jobs else "ROLLBACK")
                callbacks += tx.after_commit
                # hit() marks a named point at which tests can crash the process.
                callbacks += [partial(hit, job.point + ".after_commit") for job in changed_jobs if job.error is None]
            except BaseException:
                self._roll_back(conn)
                raise
        return True

    @contextlib.contextmanager
    def _connection(self) -> Iterator[sqlite3.Connection]:
        """Borrow the writer's connection, blocking forks while it is in use."""
        self.file.check()
        with FORK_LOCK:
            conn, self._conn = self._conn, None
            if conn is None:
                conn = connect_ledger(self._path)
                wait_s = 0 if is_patched() else min(_LOCK_WAIT_S, connection_setup.BUSY_TIMEOUT_S)
                conn.execute(f"PRAGMA busy_timeout = {round(1000 * wait_s)}")
            try:
                yield conn
            finally:
                self._conn = conn

    def _begin(self, conn: sqlite3.Connection, *, is_last_try: bool) -> bool:
        """Start a write transaction. If the database is locked, return False, or raise on the last try."""
        try:
            conn.execute("BEGIN IMMEDIATE")
        except sqlite3.OperationalError as exc:
            if exc.sqlite_errorcode & 0xFF != sqlite3.SQLITE_BUSY:
                raise
            if is_last_try:
                check_lock(self._path)  # raises a clearer error if the lock was inherited through a fork
                raise
            return False
        return True

    def _run_all(
        self, conn: sqlite3.Connection, jobs: list[_QueuedWrite[Any]]
    ) -> tuple[RawTx, list[_QueuedWrite[Any]]]:
        """Run the writes and add those queued meanwhile. Return the transaction and the writes that need a commit."""
        tx = RawTx(conn, self.ledger)
        if self._environment is not None:
            check_stored_environment(tx.rows(sql("environment")), self._environment, str(self._path))
        changed_jobs = self._run_each(conn, tx, jobs, is_alone=len(jobs) == 1)
        # A worker queues its next claim while its outcomes are being written, and both should share one fsync.
        first_count = len(jobs)
        self._add_queued(jobs)
        if late_jobs := jobs[first_count:]:
            changed_jobs += self._run_each(conn, tx, late_jobs, is_alone=False)
        for job in changed_jobs:
            if job.error is None:
                hit(job.point + ".before_commit")  # tests can crash the process here
        return tx, changed_jobs

    def _run_each(
        self, conn: sqlite3.Connection, tx: RawTx, jobs: list[_QueuedWrite[Any]], *, is_alone: bool
    ) -> list[_QueuedWrite[Any]]:
        """Run writes at the current time, and return those that need a commit.

        A polling operation, such as a claim, needs none if it changed no row. ``job.point`` is the operation's name.
        """
        now = self._advance_clock(conn)
        changed_jobs = []
        for job in jobs:
            changes_before = conn.total_changes
            if is_alone:  # its failure rolls back the whole transaction
                job.result = job.operation(tx, now)
            else:
                self._in_savepoint(conn, tx, job, now)
            if conn.total_changes > changes_before or job.point not in _POLLING:
                changed_jobs.append(job)
        return changed_jobs

    def _notify_listeners(self, point: str) -> None:
        for listener in self.on_commit:
            try:
                listener(point)
            except Exception:
                # A failing listener must not fail operations that are already committed.
                _log.exception("a listener for %s failed", point)

    def _in_savepoint(self, conn: sqlite3.Connection, tx: RawTx, job: _QueuedWrite[Any], now: int) -> None:
        conn.execute("SAVEPOINT operation")
        callback_count = len(tx.after_commit)
        try:
            job.result = job.operation(tx, now)
        except Exception as exc:
            if not conn.in_transaction:
                raise  # SQLite itself rolled everything back (disk full, I/O error): the group failed
            conn.execute("ROLLBACK TO operation")
            del tx.after_commit[callback_count:]
            job.error = translate(exc, self._path) if isinstance(exc, sqlite3.Error) else exc
        conn.execute("RELEASE operation")

    def _roll_back(self, conn: sqlite3.Connection) -> None:
        if conn.in_transaction:
            with contextlib.suppress(sqlite3.Error):
                conn.execute("ROLLBACK")

    def _advance_clock(self, conn: sqlite3.Connection) -> int:
        """Update and return the time stored in the ledger, which never goes back. Warn if it is ahead of the host."""
        now: int = conn.execute(sql("clock_tick"), (self._clock.estimate(),)).fetchone()[0]
        self._clock.observe(now)
        is_ahead = self._clock.skew_us > ALARM_US
        if is_ahead and not self._warned_of_skew:
            _log.warning(
                "ledger time is %.0f s ahead of this host's clock; work may wait longer than it should. "
                "If the host's clock is right, run: redrive ledger verify --repair-clock",
                self._clock.skew_us / 1e6,
            )
        self._warned_of_skew = is_ahead
        return now

    def _maybe_checkpoint(self) -> None:
        self._commits += 1
        if self._commits < _CHECKPOINT_COMMITS:
            return
        try:
            with FORK_LOCK:
                if has_wal_reached(self._path, _CHECKPOINT_BYTES) and not self._checkpoint():
                    return  # another process is writing: the next commit tries again
        except (OSError, sqlite3.Error, LedgerError) as exc:
            _log.warning("checkpoint failed: %s", exc)
        self._commits = 0

    def _checkpoint(self) -> bool:
        """Checkpoint the WAL, holding the write lock with an empty transaction. Return False if the lock is taken."""
        with self._connection() as conn:
            if not self._begin(conn, is_last_try=False):
                return False
            try:
                checkpoint(self._path, conn)
            finally:
                self._roll_back(conn)
        return True
