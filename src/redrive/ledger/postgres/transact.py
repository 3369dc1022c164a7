"""This process's own transactions on the ledger: how they begin, and what becomes of one whose connection is lost."""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Any, Final, TypeVar

from redrive.errors import InvalidInput, LedgerError, LedgerUnavailable
from redrive.ledger.postgres.connect import PostgresUrl, lost
from redrive.ledger.postgres.connections import Connections
from redrive.ledger.postgres.tx import PostgresTx, PsycopgTx
from redrive.ledger.statements import sql
from redrive.ledger.tx import Operation
from redrive.process import failpoint
from redrive.process.failpoint import hit

if TYPE_CHECKING:
    import psycopg

T = TypeVar("T")
PATIENCE_S: Final = 10.0
"""Seconds for which a lost server is waited for before the caller is told."""
KEPT: Final = 4
"""Connections that are kept for the next transaction."""
_FIRST_S: Final = 0.05


def backoff(failures: int) -> float:
    """Seconds before the next try: doubling, capped, and spread so that a fleet does not come back in one instant."""
    return float(min(_FIRST_S * 2 ** min(failures, 6), 1.0) * (0.5 + random.random()))  # noqa: S311


class Transactions:
    """Begins transactions on one ledger, and knows its time. ``clock`` (microseconds UTC) is for tests."""

    def __init__(self, url: PostgresUrl, clock: Callable[[], int] | None) -> None:
        self.url = url
        self._clock = clock
        self.begin_anew()
        self._seen = (0, time.monotonic_ns())
        """Ledger time when it was last read, and this process's clock at that moment."""

    @property
    def _framed(self) -> bool:
        """Whether even a single statement needs a transaction. Any reconnect may switch the URL to pooled mode."""
        return self.url.pooled or self._clock is not None or failpoint.ARMED

    def begin_anew(self) -> None:
        """Forget the connections: in a forked child they are its parent's."""
        self._connections = Connections(self.url, KEPT)

    def close(self) -> None:
        """Close the connections."""
        self._connections.close()

    def connection(self, *, fresh: bool = False) -> AbstractContextManager[psycopg.Connection[Any]]:
        """One of the connections; see :meth:`~redrive.ledger.postgres.connections.Connections.use`."""
        return self._connections.use(fresh=fresh)

    # Time.

    def estimate(self) -> int:
        """Ledger time as far as this process can tell without asking."""
        if self._clock is not None:
            return self._clock()
        now, since = self._seen
        return now + (time.monotonic_ns() - since) // 1000

    def observe(self, now: int) -> None:
        """Ledger time was just read."""
        self._seen = (now, time.monotonic_ns())

    # Writing.

    def statement(
        self, conn: psycopg.Connection[Any], point: str, work: Callable[[PostgresTx], T], *, framed: bool = False
    ) -> T:
        """Run one statement, which is its own transaction; with ``framed``, several in one.

        For the hot path: nothing is tried again, and nothing goes around a statement that does not need it.
        """
        tx = PsycopgTx(conn, self.url.schema)
        if not (self._framed or framed):
            return work(tx)
        with conn.transaction():
            self._set(tx)
            result = work(tx)
            hit(point + ".before_commit")
        for call in tx.after_commit:
            call()
        hit(point + ".after_commit")
        return result

    def write(self, operation: Operation[T], point: str) -> T:
        """Run ``operation(tx, now)`` and commit. While it certainly did not happen it is tried again, for 10 s.

        A commit whose answer was lost is looked up by the transaction's ID: what took effect is not done again.
        """
        end = time.monotonic() + PATIENCE_S
        failures = 0
        while True:
            commit = _Commit()
            results: list[T] = []
            try:
                with self._connections.use(fresh=failures > 0) as conn:
                    self._attempt(conn, operation, point, commit, results)
                return commit.done(results[0])
            except LedgerError as exc:
                if exc.__cause__ is None or not lost(exc.__cause__):
                    raise
                failures += 1
                if commit.asked and commit.xid is not None and self._took_effect(commit.xid, end):
                    return commit.done(results[0])
                if time.monotonic() >= end:
                    raise
                time.sleep(backoff(failures))

    def _attempt(
        self, conn: psycopg.Connection[Any], operation: Operation[T], point: str, commit: _Commit, results: list[T]
    ) -> None:
        tx = PsycopgTx(conn, self.url.schema)
        with conn.transaction():
            self._set(tx)
            now: int = tx.rows(sql("clock_read"))[0][0]
            self.observe(now)
            results.append(operation(tx, now))
            commit.xid = tx.rows(sql("transaction_id"))[0][0]
            if commit.xid is not None:  # else it has written nothing
                hit(point + ".before_commit")
            commit.after = tx.after_commit
            commit.asked = True
        if commit.xid is not None:
            hit(point + ".after_commit")

    def _set(self, tx: PostgresTx) -> None:
        """The settings that a transaction of ours begins with, where its session has none or a test sets the time."""
        if self._framed:
            tx.rows(sql("transaction_settings"), ("" if self._clock is None else str(self._clock()),))

    def _took_effect(self, xid: str, end: float) -> bool:
        """Whether a transaction was committed. Raises :class:`LedgerUnavailable` when nobody can say in time."""
        failures = 0
        while True:
            try:
                with self._connections.use(fresh=True) as conn:
                    status = PsycopgTx(conn, self.url.schema).rows(sql("transaction_status"), (xid,))[0][0]
                if status in ("committed", "aborted"):
                    return bool(status == "committed")
            except InvalidInput:
                end = 0.0  # a server that has taken over and never heard of it: nobody can say
            except LedgerError as exc:
                if exc.__cause__ is None or not lost(exc.__cause__):
                    raise
            failures += 1
            if time.monotonic() >= end:
                raise LedgerUnavailable(
                    "the connection was lost while the transaction was committed, and the server cannot be asked",
                    hint="look whether it took effect before doing it again",
                )
            time.sleep(backoff(failures))

    # Reading.

    def read(self, query: Callable[[Any], T]) -> T:
        """Run ``query(tx)`` on one snapshot."""
        return self._twice(lambda fresh: self._read(query, fresh))

    def _read(self, query: Callable[[Any], T], fresh: bool) -> T:
        with self._connections.use(fresh=fresh) as conn:
            tx = PsycopgTx(conn, self.url.schema)
            tx.post(sql("read_begin"))
            try:
                self._set(tx)
                return query(tx)
            finally:
                if not conn.broken:
                    conn.rollback()

    def peek(self, query: Callable[[PsycopgTx], T], *, bare: bool = False) -> T:
        """Run ``query(tx)``: one cheap statement, or a few that need not agree.

        ``bare`` is for a call of a function that has settings of its own: it needs no transaction behind a pooler.
        """
        if self._framed and not (bare and self._clock is None):
            return self.read(query)

        def look(fresh: bool) -> T:
            with self._connections.use(fresh=fresh) as conn:
                return query(PsycopgTx(conn, self.url.schema))

        return self._twice(look)

    def _twice(self, look: Callable[[bool], T]) -> T:
        """An idle connection may have been closed by anybody: reading is safe to try again."""
        try:
            return look(False)
        except LedgerError as exc:
            if exc.__cause__ is None or not lost(exc.__cause__):
                raise
            return look(True)


class _Commit:
    """How far a transaction got."""

    __slots__ = ("after", "asked", "xid")

    def __init__(self) -> None:
        self.asked = False
        self.xid: str | None = None
        self.after: list[Callable[[], None]] = []

    def done(self, result: T) -> T:
        """It was committed: what waited for that is called."""
        for call in self.after:
            call()
        return result
