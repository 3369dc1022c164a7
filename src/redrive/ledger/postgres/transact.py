"""Transactions on redrive's own PostgreSQL connections, with recovery from lost connections."""

import random
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any, Final

lazy import psycopg

from redrive.errors import InvalidInput, LedgerError, LedgerUnavailable
from redrive.ledger.migrate import check_stored_environment
from redrive.ledger.postgres.connect import PostgresUrl, is_connection_lost
from redrive.ledger.postgres.connections import Connections
from redrive.ledger.postgres.tx import PostgresTx, PsycopgTx
from redrive.ledger.statements import sql
from redrive.ledger.tx import Enqueuer, Operation, Row
from redrive.process import failpoint
from redrive.process.failpoint import hit

RETRY_TIMEOUT_S: Final = 10.0
"""Seconds to keep retrying an unreachable server before raising."""
THREAD_COUNT: Final = 4
"""Number of threads for asynchronous calls."""
MAX_IDLE: Final = THREAD_COUNT + 3
"""Idle connections that a busy process keeps: one for each of those threads, and for claims, outcomes and enqueues."""
_FIRST_BACKOFF_S: Final = 0.05


def backoff(failures: int) -> float:
    """Return the retry delay in seconds: capped exponential backoff with jitter."""
    return float(min(_FIRST_BACKOFF_S * 2 ** min(failures, 6), 1.0) * (0.5 + random.random()))  # noqa: S311


class Transactions:
    """A transaction runner that also tracks ledger time. ``clock`` (UTC microseconds) is for tests.

    :meth:`write` refuses a ledger that does not belong to ``environment``. That includes a worker's registration,
    without which it cannot claim.
    """

    def __init__(self, url: PostgresUrl, clock: Callable[[], int] | None, environment: str | None = None) -> None:
        self.url = url
        self._environment = environment
        self._clock = clock
        self.ledger: Enqueuer | None = None
        self.reset_after_fork()
        self._last_observed = (0, time.monotonic_ns())
        """Ledger time when it was last read, and this process's clock at that moment."""

    @property
    def _needs_transaction(self) -> bool:
        """Whether even a single statement needs a transaction. Any reconnect may switch the URL to pooled mode."""
        return self.url.pooled or self._clock is not None or failpoint.ARMED

    def reset_after_fork(self) -> None:
        """Start a new connection pool, as a forked child must."""
        self.connections = Connections(self.url, MAX_IDLE)

    def expire_connections(self, idle_s: float) -> None:
        """Close the connections that have been unused for ``idle_s`` seconds."""
        self.connections.expire_connections(idle_s)

    def close(self) -> None:
        """Close the connections."""
        self.connections.close()

    def connection(self, *, fresh: bool = False) -> AbstractContextManager[psycopg.Connection[Any]]:
        """Borrow a connection. See :meth:`~redrive.ledger.postgres.connections.Connections.use`."""
        return self.connections.use(fresh=fresh)

    # Time.

    def estimate(self) -> int:
        """Estimate ledger time without querying the database."""
        if self._clock is not None:
            return self._clock()
        now, since = self._last_observed
        return now + (time.monotonic_ns() - since) // 1000

    def observe(self, now: int) -> None:
        """Record ``now`` as the current ledger time."""
        self._last_observed = (now, time.monotonic_ns())

    # Writing.

    def statement[T](
        self, conn: psycopg.Connection[Any], point: str, work: Callable[[PostgresTx], T], *, framed: bool = False
    ) -> T:
        """Run one statement in autocommit mode, or several in one transaction if ``framed`` is set.

        This is for the hot path: it does not retry, and omits BEGIN and COMMIT where possible.

        ``point`` names the fault injection points around the commit, which tests use to crash the process.
        """
        tx = PsycopgTx(conn, self.url.schema, self.ledger)
        if not (self._needs_transaction or framed):
            return work(tx)
        with conn.transaction():
            self._apply_settings(tx)
            result = work(tx)
            hit(point + ".before_commit")
        for call in tx.after_commit:
            call()
        hit(point + ".after_commit")
        return result

    def write[T](self, operation: Operation[T], point: str) -> T:
        """Run ``operation(tx, now)`` and commit, retrying lost connections for up to 10 s.

        If the response to COMMIT is lost, look up the transaction ID so that a committed operation is never repeated.
        """
        deadline = time.monotonic() + RETRY_TIMEOUT_S
        failures = 0
        while True:
            commit = _Commit()
            results: list[T] = []
            try:
                with self.connections.use(fresh=failures > 0) as conn:
                    self._attempt(conn, operation, point, commit, results)
                return commit.done(results[0])
            except LedgerError as exc:
                if exc.__cause__ is None or not is_connection_lost(exc.__cause__):
                    raise
                failures += 1
                if commit.commit_sent and commit.transaction and self._did_commit(commit.transaction, deadline):
                    return commit.done(results[0])
                if time.monotonic() >= deadline:
                    raise
                time.sleep(backoff(failures))

    def _attempt[T](
        self, conn: psycopg.Connection[Any], operation: Operation[T], point: str, commit: _Commit, results: list[T]
    ) -> None:
        """Run ``operation`` in one transaction, noting in ``commit`` how far it got in case the connection drops."""
        tx = PsycopgTx(conn, self.url.schema, self.ledger)
        with conn.transaction():
            self._apply_settings(tx)
            ledger_rows = tx.rows(sql("caller_begin"))
            if self._environment is not None:
                check_stored_environment(ledger_rows, self._environment, self.url.where)
            now: int = ledger_rows[0][1]
            self.observe(now)
            results.append(operation(tx, now))
            (transaction,) = tx.rows(sql("transaction_id"))
            if transaction[0] is not None:  # a read-only transaction has no ID
                commit.transaction = transaction
                hit(point + ".before_commit")
            commit.after = tx.after_commit
            commit.commit_sent = True
        if commit.transaction:
            hit(point + ".after_commit")

    def _apply_settings(self, tx: PostgresTx) -> None:
        """Apply per-transaction settings, which are needed behind a pooler or with a test clock."""
        if self._needs_transaction:
            tx.rows(sql("transaction_settings"), ("" if self._clock is None else str(self._clock()),))

    def _did_commit(self, transaction: Row, deadline: float) -> bool:
        """Return whether a transaction committed. Raise :class:`LedgerUnavailable` if still unknown at ``deadline``."""
        failures = 0
        while True:
            try:
                with self.connections.use(fresh=True) as conn:
                    status = PsycopgTx(conn, self.url.schema).rows(sql("transaction_status"), transaction)[0][0]
                if status in ("committed", "aborted"):
                    return bool(status == "committed")
                if status == "unverified":
                    deadline = 0.0
            except InvalidInput:
                deadline = 0.0  # the new primary after a failover does not know this ID, so give up
            except LedgerError as exc:
                if exc.__cause__ is None or not is_connection_lost(exc.__cause__):
                    raise
            failures += 1
            if time.monotonic() >= deadline:
                raise LedgerUnavailable(
                    "the connection was lost during commit, and it is unknown whether the transaction committed",
                    hint="check whether the operation took effect before retrying",
                )
            time.sleep(backoff(failures))

    # Reading.

    def read[T](self, query: Callable[[Any], T]) -> T:
        """Run ``query(tx)`` on one snapshot."""
        return self._retry_once(lambda fresh: self._read(query, fresh))

    def _read[T](self, query: Callable[[Any], T], fresh: bool) -> T:
        with self.connections.use(fresh=fresh) as conn:
            tx = PsycopgTx(conn, self.url.schema)
            tx.post(sql("read_begin"))
            try:
                self._apply_settings(tx)
                return query(tx)
            finally:
                if not conn.broken:
                    conn.rollback()

    def peek[T](self, query: Callable[[PsycopgTx], T], *, bare: bool = False) -> T:
        """Run cheap reads that do not need a consistent snapshot.

        Set ``bare`` when calling a SQL function that has its own settings and so needs no transaction behind a pooler.
        """
        if self._needs_transaction and not (bare and self._clock is None):
            return self.read(query)

        def run_query(fresh: bool) -> T:
            with self.connections.use(fresh=fresh) as conn:
                return query(PsycopgTx(conn, self.url.schema))

        return self._retry_once(run_query)

    def _retry_once[T](self, run_query: Callable[[bool], T]) -> T:
        """Run a read, retrying once on a new connection in case the idle one was closed remotely."""
        try:
            return run_query(False)
        except LedgerError as exc:
            if exc.__cause__ is None or not is_connection_lost(exc.__cause__):
                raise
            return run_query(True)


class _Commit:
    """The progress of a commit, used to recover from a lost connection."""

    __slots__ = ("after", "commit_sent", "transaction")

    def __init__(self) -> None:
        self.commit_sent = False
        self.transaction: Row = ()
        """The row of the ``transaction_id`` statement, if the transaction has written."""
        self.after: list[Callable[[], None]] = []

    def done[T](self, result: T) -> T:
        """Run the post-commit callbacks and return ``result``."""
        for call in self.after:
            call()
        return result
