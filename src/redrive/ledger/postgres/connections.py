"""Pooled and dedicated PostgreSQL connections that reconnect when lost."""

from __future__ import annotations

import asyncio
import contextlib
import queue
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Final, TypeVar

from redrive.errors import LedgerBusy, LedgerError
from redrive.ledger.postgres.connect import PostgresUrl, connect, lost, refusal, translate
from redrive.ledger.postgres.statements import text_of
from redrive.process import fork
from redrive.process.threads import DaemonExecutor

if TYPE_CHECKING:
    import psycopg

T = TypeVar("T")


PLANS_S: Final = 30.0
"""Seconds after which a session discards its cached query plans, which go stale as tables change size."""
PLAN_LOOK_S: Final = 1.0
"""Minimum seconds between checks of whether the tables are large enough to cache plans (``plan_mode``)."""
PLAN_LOOK_USES: Final = 100
"""Connection uses required before an early ``plan_mode`` check, so that idle polling does not trigger one."""


class QueryPlans:
    """The expiry state of one session's cached query plans."""

    __slots__ = ("_looked", "_made", "_mode", "_schema", "_uses")

    def __init__(self, schema: str) -> None:
        self._schema = schema
        self._looked, self._made = float("-inf"), time.monotonic()
        self._mode = ""
        self._uses = 0

    def refresh(self, conn: psycopg.Connection[Any]) -> None:
        """Update the plan cache mode, and discard cached plans if they are old or the mode has changed."""
        now = time.monotonic()
        self._uses += 1
        if now - self._looked < (PLAN_LOOK_S if self._uses > PLAN_LOOK_USES else PLANS_S):
            return
        self._looked, self._uses = now, 0
        row = conn.execute(text_of("plan_mode", self._schema).dollar).fetchone()
        mode = "" if row is None else str(row[0])
        if mode != self._mode or now - self._made > PLANS_S:
            conn.execute(text_of("discard_plans", self._schema).dollar)
            self._made, self._mode = now, mode


class Connections:
    """A connection pool that connects on demand, keeps up to ``keep`` idle connections and drops broken ones."""

    def __init__(self, url: PostgresUrl, keep: int) -> None:
        self._url = url
        self._keep = keep
        self._idle: queue.LifoQueue[tuple[psycopg.Connection[Any], QueryPlans, float]] = queue.LifoQueue()
        """Idle connections, each with the time of its last use."""
        self._closed = False

    @contextlib.contextmanager
    def use(self, *, fresh: bool = False) -> Iterator[psycopg.Connection[Any]]:
        """Borrow a connection with no open transaction. ``fresh`` forces a new connection.

        Driver errors are re-raised as redrive errors, and constraint violations as
        :class:`~redrive.errors.LedgerCorrupt`.
        """
        if self._closed:
            raise LedgerError("the ledger is closed")
        conn, plans = (None, None) if fresh else self._kept()
        if conn is None or plans is None:
            conn, plans = connect(self._url), QueryPlans(self._url.schema)
        try:
            if not self._url.pooled:  # plans are not cached behind a pooler
                plans.refresh(conn)
            yield conn
        except BaseException as exc:
            if lost(exc) or conn.broken or not isinstance(exc, Exception) or not _clean(conn):
                conn.close()
            self._give_back(conn, plans)
            error = translate(exc, self._url.where) or refusal(exc, self._url.where)
            if error is None:
                raise
            raise error from exc
        self._give_back(conn, plans)

    def _kept(self) -> tuple[psycopg.Connection[Any] | None, QueryPlans | None]:
        while True:
            try:
                conn, plans, _ = self._idle.get_nowait()
            except queue.Empty:
                return None, None
            if not conn.broken:
                return conn, plans
            conn.close()

    def _give_back(self, conn: psycopg.Connection[Any], plans: QueryPlans) -> None:
        if conn.closed:
            return
        if self._closed or self._idle.qsize() >= self._keep:
            conn.close()
        else:
            self._idle.put((conn, plans, time.monotonic()))

    def expire_connections(self, idle_s: float) -> None:
        """Close the connections that have been unused for ``idle_s`` seconds."""
        with self._idle.mutex:
            idle = self._idle.queue
            while idle and idle[0][2] <= time.monotonic() - idle_s:
                idle.pop(0)[0].close()

    def close(self) -> None:
        """Close idle connections now, and borrowed connections when they are returned."""
        self._closed = True
        while True:
            try:
                self._idle.get_nowait()[0].close()
            except queue.Empty:
                return


def _clean(conn: psycopg.Connection[Any]) -> bool:
    """Roll back any open transaction and return whether the connection is reusable."""
    try:
        if conn.info.transaction_status.name != "IDLE":
            conn.rollback()
    except Exception:
        return False
    return bool(conn.info.transaction_status.name == "IDLE")


class Dedicated:
    """One thread with one connection, for work that must not wait behind other work."""

    def __init__(self, url: PostgresUrl, name: str) -> None:
        self._connections = Connections(url, 1)
        self._threads = DaemonExecutor(1, f"redrive-{name}")
        self._closed = False

    def _do(self, work: Callable[[psycopg.Connection[Any], bool], T]) -> T:
        """Run ``work``, retrying once on a new connection in case the idle one was closed remotely."""
        seen: list[BaseException] = []
        try:
            with self._connections.use() as conn:
                try:
                    return work(conn, False)
                except Exception as exc:
                    seen.append(exc)
                    raise
        except LedgerError as exc:
            if not lost(seen[0] if seen else exc.__cause__ or exc):
                raise
        # If work() was never called, nothing can have been committed.
        with self._connections.use(fresh=True) as conn:
            return work(conn, bool(seen))

    async def run(self, work: Callable[[psycopg.Connection[Any], bool], T]) -> T:
        """Run ``work(connection, again)`` in the dedicated thread.

        ``again`` is True if an earlier try may have committed. Cancelling the wait does not cancel the work.
        """
        return await asyncio.shield(self.start(work))

    def start(self, work: Callable[[psycopg.Connection[Any], bool], T]) -> asyncio.Future[T]:
        """Schedule ``work`` as :meth:`run` does, and return its future."""
        with self._refusing():
            return asyncio.get_running_loop().run_in_executor(self._threads, self._do, work)

    def call(self, work: Callable[[psycopg.Connection[Any], bool], T]) -> T:
        """Schedule ``work`` as :meth:`run` does, and block until it finishes."""
        with self._refusing():
            future = self._threads.submit(self._do, work)
        return fork.result_of(future)

    @contextlib.contextmanager
    def _refusing(self) -> Iterator[None]:
        """Translate a failure to schedule work into a ledger error."""
        try:
            yield
        except RuntimeError as exc:
            if self._closed:
                raise LedgerError("the ledger is closed") from None
            raise LedgerBusy(f"could not start a thread to query the ledger: {exc}", hint="try again") from None

    def close(self) -> None:
        """Finish queued work and close the connection."""
        self._closed = True
        self._threads.shutdown(wait=True)
        self._connections.close()

    def expire_connections(self, idle_s: float) -> None:
        """Close the connections that have been unused for ``idle_s`` seconds."""
        self._connections.expire_connections(idle_s)
