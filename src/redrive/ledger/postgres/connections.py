"""Pooled and dedicated PostgreSQL connections that reconnect when lost."""

import asyncio
import contextlib
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from redrive.errors import LedgerBusy, LedgerError, LedgerUnavailable
from redrive.ledger.postgres.connect import (
    PostgresUrl,
    connect,
    constraint_error,
    is_connection_lost,
    note_broken_connection,
    translate,
    was_refused,
)
from redrive.ledger.postgres.statements import get_statement
from redrive.process import fork
from redrive.process.greenlets import GreenletLimit
from redrive.process.threads import DaemonExecutor, IdleTimer

if TYPE_CHECKING:  # defining a field would trigger a lazy import
    import psycopg

BUSY_REQUESTS: Final = 20
"""Requests within one second that make a process busy. An idle worker makes about three."""
BUSY_S: Final = 30.0
"""Seconds for which a process stays busy, and keeps its additional connections."""
SURPLUS_S: Final = 2.0
"""Seconds for which a busy pool keeps idle connections beyond its usual number, which its threads would reopen."""
SHARED_WAIT_S: Final = 0.02
"""Seconds that a request waits for the shared connection before it opens another."""
REFUSED_BACKOFF_S: Final = 2.0
"""Seconds for which requests wait for an open connection after the server has refused a new one."""
GREENLET_CONNECTIONS: Final = 10
"""Connections in use under gevent, where a process's concurrent requests could exhaust the server's connections."""
GREENLET_WAIT_S: Final = 10.0
"""Seconds that a greenlet waits for one of those connections before it opens another."""
PLAN_TTL_S: Final = 30.0
"""Seconds after which a session discards its cached query plans, which go stale as tables change size."""
PLAN_CHECK_INTERVAL_S: Final = 1.0
"""Minimum seconds between checks of whether the tables are large enough to cache plans (``plan_mode``)."""
PLAN_CHECK_USES: Final = 100
"""Connection uses required before an early ``plan_mode`` check, so that idle polling does not trigger one."""


class QueryPlans:
    """The expiry state of one session's cached query plans."""

    __slots__ = ("_checked_at", "_discarded_at", "_mode", "_schema", "_uses")

    def __init__(self, schema: str) -> None:
        self._schema = schema
        self._checked_at, self._discarded_at = float("-inf"), time.monotonic()
        self._mode = ""
        """The session's ``plan_cache_mode`` at the last check."""
        self._uses = 0
        """Uses of the connection since the last check."""

    def refresh(self, conn: psycopg.Connection[Any]) -> None:
        """Update the plan cache mode, and discard cached plans if they are old or the mode has changed."""
        now = time.monotonic()
        self._uses += 1
        if now - self._checked_at < (PLAN_CHECK_INTERVAL_S if self._uses > PLAN_CHECK_USES else PLAN_TTL_S):
            return
        self._checked_at, self._uses = now, 0
        row = conn.execute(get_statement("plan_mode", self._schema).dollar).fetchone()
        mode = "" if row is None else str(row[0])
        if mode != self._mode or now - self._discarded_at > PLAN_TTL_S:
            conn.execute(get_statement("discard_plans", self._schema).dollar)
            self._discarded_at, self._mode = now, mode


class PostgresSession(NamedTuple):
    """A connection and the state of its cached plans."""

    conn: psycopg.Connection[Any]
    plans: QueryPlans


class ListenConnectionOwner(Protocol):
    """The owner of the LISTEN connection, which is always open and can also run statements."""

    @property
    def connected(self) -> bool:
        """Whether the connection is open."""

    def lend(self, within_s: float) -> PostgresSession | None:
        """Return the connection for exclusive use, or None if it is closed or stays in use for ``within_s`` seconds."""

    def take_back(self) -> None:
        """End a loan. The borrower has closed the connection if it is unusable."""


_Loan = tuple[PostgresSession, ListenConnectionOwner | None]
"""A connection in use, and its owner if that is not the pool."""


class Connections:
    """A connection pool that connects on demand, keeps up to ``keep`` idle connections and drops broken ones.

    Threads take turns on one connection, the LISTEN connection if there is one, until the process becomes busy: after a
    burst of requests, or when a request has waited ``SHARED_WAIT_S`` for its turn. They also take turns if the server
    refuses more connections.
    """

    def __init__(self, url: PostgresUrl, keep: int) -> None:
        self._url = url
        self._max_idle = keep
        self._idle: list[tuple[PostgresSession, float]] = []
        """Idle connections, each with the time of its last use. The most recent is last."""
        self._in_use = 0
        self._surplus_timer = IdleTimer()
        self._greenlet_limit = GreenletLimit(GREENLET_CONNECTIONS, GREENLET_WAIT_S)
        self._changed = threading.Condition(threading.Lock())
        self._requests: deque[float] = deque([float("-inf")], BUSY_REQUESTS)
        """The times of the latest requests for a connection, to detect a burst."""
        self._busy_until = self._refused_until = 0.0
        """Until when load justifies extra connections, and until when to avoid connecting after a server refusal."""
        self._closed = False
        self.lender: ListenConnectionOwner | None = None
        """The owner of the LISTEN connection, which the pool borrows instead of opening its own."""

    @contextlib.contextmanager
    def use(self, *, fresh: bool = False) -> Iterator[psycopg.Connection[Any]]:
        """Borrow a connection with no open transaction. ``fresh`` prefers a new connection to an open one.

        Driver errors are re-raised as redrive errors, and constraint violations as
        :class:`~redrive.errors.LedgerCorrupt`.
        """
        if self._closed:
            raise LedgerError("the ledger is closed")
        with self._greenlet_limit.turn():
            session, lender = self._acquire(fresh=fresh)
            conn, plans = session
            try:
                if not self._url.pooled:  # a pooler does not keep session settings
                    plans.refresh(conn)
                yield conn
            except BaseException as exc:
                if is_connection_lost(exc) or not isinstance(exc, Exception) or not _reset_connection(conn):
                    note_broken_connection(exc, conn)
                    conn.close()
                error = translate(exc, self._url.where) or constraint_error(exc, self._url.where)
                if error is None:
                    raise
                raise error from exc
            finally:
                if lender is None:
                    self._release(session)
                else:
                    lender.take_back()

    def _acquire(self, *, fresh: bool) -> _Loan:
        """Reuse or open a connection. Return it with its lender, which is None if the pool owns it.

        A burst of requests marks the pool as busy, so that it opens more connections instead of sharing one.
        """
        now = time.monotonic()
        self._requests.append(now)
        if now - self._requests[0] < 1.0:
            self._busy_until = now + BUSY_S
        if not fresh and (loan := self._reuse(now)):
            return loan
        try:
            session = PostgresSession(connect(self._url), QueryPlans(self._url.schema))
        except LedgerUnavailable as exc:
            if not was_refused(exc):
                raise
            # The server may have no free connections, so take turns on those that are open.
            self._refused_until = time.monotonic() + REFUSED_BACKOFF_S
            if loan := self._wait_for_turn(REFUSED_BACKOFF_S):
                return loan
            raise
        with self._changed:
            self._in_use += 1
        return session, None

    def _reuse(self, now: float) -> _Loan | None:
        """Return an open connection, or None if the caller should open another.

        A busy pool takes an idle connection without waiting. Otherwise threads share one connection, preferably the
        LISTEN connection, and a wait that times out marks the pool as busy.
        """
        if now < self._refused_until:
            return self._wait_for_turn(REFUSED_BACKOFF_S)
        if now < self._busy_until:
            return self._pop_idle(0.0)
        if self._can_borrow():
            self.expire_connections(0.0)
        loan = self._wait_for_turn(SHARED_WAIT_S)
        if loan is None and (self._in_use or self._can_borrow()):
            self._busy_until = now + BUSY_S
        return loan

    def _can_borrow(self) -> bool:
        """Return whether the process has an open LISTEN connection, which the pool can borrow for queries."""
        return (lender := self.lender) is not None and lender.connected

    def _wait_for_turn(self, within_s: float) -> _Loan | None:
        """Wait up to ``within_s`` seconds for a pooled connection, or for the LISTEN connection that ``lender`` owns.

        Returns None on timeout, or at once if no connection is open.
        """
        deadline = time.monotonic() + within_s
        while not (loan := self._pop_idle(0.0)) and (remaining_s := deadline - time.monotonic()) > 0:
            if (lender := self.lender) is not None and lender.connected:
                if session := lender.lend(min(remaining_s, SHARED_WAIT_S)):
                    return session, lender
            elif not self._in_use:
                return self._pop_idle(0.0)
            elif loan := self._pop_idle(min(remaining_s, SHARED_WAIT_S)):
                break
        return loan

    def _pop_idle(self, within_s: float) -> _Loan | None:
        """Take the most recently used idle connection, waiting up to ``within_s`` seconds. It has no lender."""
        with self._changed:
            if not self._idle and not (within_s and self._changed.wait_for(lambda: self._idle, within_s)):
                return None
            self._in_use += 1
            return self._idle.pop()[0], None

    def _release(self, session: PostgresSession) -> None:
        """Return a connection to the pool, which keeps several idle ones while busy, none once closed, else one."""
        with self._changed:
            now = time.monotonic()
            self._in_use -= 1
            if not session.conn.closed:
                self._idle.append((session, now))
                self._changed.notify()
            if self._closed or now >= self._busy_until:
                self._trim(0 if self._closed else 1, now)
            self._expire(now, BUSY_S)

    def _trim(self, keep: int, used_by: float) -> None:
        """Close the idle connections that were last used by the time ``used_by``, except for the newest ``keep``."""
        idle = self._idle
        while len(idle) > keep and idle[0][1] <= used_by:
            idle.pop(0)[0].conn.close()

    def _expire(self, now: float, idle_s: float) -> None:
        self._trim(0, now - idle_s)
        self._trim(self._max_idle, now - SURPLUS_S)
        if len(self._idle) > self._max_idle:
            self._surplus_timer.start(SURPLUS_S / 2, partial(self.expire_connections, BUSY_S))

    def expire_connections(self, idle_s: float) -> None:
        """Close the connections that have been unused for ``idle_s`` seconds, or for ``SURPLUS_S`` if surplus."""
        with self._changed:
            self._expire(time.monotonic(), idle_s)

    def close(self) -> None:
        """Close idle connections now, and borrowed connections when they are returned."""
        self._closed = True
        self.expire_connections(0.0)


def _reset_connection(conn: psycopg.Connection[Any]) -> bool:
    """Roll back any open transaction and return whether the connection is reusable."""
    try:
        if conn.info.transaction_status.name != "IDLE":
            conn.rollback()
    except Exception:
        return False
    return bool(conn.info.transaction_status.name == "IDLE")


class DedicatedThread:
    """A thread for work that must not wait behind other work. It has its own connection unless given ``shared``."""

    def __init__(self, url: PostgresUrl, name: str, shared: Connections | None = None) -> None:
        self._connections = shared or Connections(url, 1)
        self._is_shared = shared is not None
        self._threads = DaemonExecutor(1, f"redrive-{name}")
        self._closed = False

    def _run_with_retry[T](self, work: Callable[[psycopg.Connection[Any], bool], T]) -> T:
        """Run ``work``, retrying once on a new connection in case the idle one was closed remotely.

        The second argument of ``work`` is True if an earlier try may have committed.
        """
        errors: list[BaseException] = []
        try:
            with self._connections.use() as conn:
                try:
                    return work(conn, False)
                except Exception as exc:
                    errors.append(exc)
                    raise
        except LedgerError as exc:
            if not is_connection_lost(errors[0] if errors else exc.__cause__ or exc):
                raise
        # If work() was never called, nothing can have been committed.
        with self._connections.use(fresh=True) as conn:
            return work(conn, bool(errors))

    async def run[T](self, work: Callable[[psycopg.Connection[Any], bool], T]) -> T:
        """Run ``work(connection, again)`` in the dedicated thread.

        ``again`` is True if an earlier try may have committed. Cancelling the wait does not cancel the work.
        """
        return await asyncio.shield(self.start(work))

    def start[T](self, work: Callable[[psycopg.Connection[Any], bool], T]) -> asyncio.Future[T]:
        """Schedule ``work`` as :meth:`run` does, and return its future."""
        with self._scheduling_errors():
            return self._threads.start(partial(self._run_with_retry, work))

    def call[T](self, work: Callable[[psycopg.Connection[Any], bool], T]) -> T:
        """Schedule ``work`` as :meth:`run` does, and block until it finishes."""
        with self._scheduling_errors():
            future = self._threads.submit(self._run_with_retry, work)
        return fork.wait_for_result(future)

    @contextlib.contextmanager
    def _scheduling_errors(self) -> Iterator[None]:
        """Translate a failure to schedule work into a ledger error."""
        try:
            yield
        except RuntimeError as exc:
            if self._closed:
                raise LedgerError("the ledger is closed") from None
            raise LedgerBusy(f"could not start a thread to query the ledger: {exc}", hint="try again") from None

    def close(self) -> None:
        """Finish queued work, and close the connection unless it is shared."""
        self._closed = True
        self._threads.shutdown(wait=True)
        if not self._is_shared:
            self._connections.close()

    def expire_connections(self, idle_s: float) -> None:
        """Close the connections that have been unused for ``idle_s`` seconds."""
        self._connections.expire_connections(idle_s)
