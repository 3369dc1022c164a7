"""The SQLite implementation of the ledger interface."""

import asyncio
import contextlib
import os
import sqlite3
import weakref
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any, Final

from redrive.domain import identity
from redrive.domain.breaker import BreakerRules
from redrive.domain.delivery import AttemptCompletion, CompletionStatus, EnqueueResult, Lease, NewDelivery
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.ports import (
    ClaimResult,
    Granted,
    HandlerDefaults,
    LaneDemand,
    NextDue,
    Prefetch,
    ReapResult,
    RenewalResult,
    ignore_grant,
    no_grace_period,
)
from redrive.domain.worker_report import WorkerReport
from redrive.errors import LedgerError, LedgerReadOnly
from redrive.ledger.base import EnqueueRequest, MergingEnqueueRequest, PublishRequest, WriteRequest
from redrive.ledger.lifecycle import reap as reaper
from redrive.ledger.lifecycle import turns, worker_report
from redrive.ledger.lifecycle.cancelled_claims import AbandonedClaims
from redrive.ledger.lifecycle.enrolment import accept_ordered
from redrive.ledger.lifecycle.merge import accept_merging
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.migrate import SchemaMigration
from redrive.ledger.sqlite import close as bulk_close
from redrive.ledger.sqlite import enqueue, migrate
from redrive.ledger.sqlite import reserve as reservations
from redrive.ledger.sqlite.callers import run_in, run_in_async
from redrive.ledger.sqlite.clock import LedgerClock
from redrive.ledger.sqlite.connect import connect, connect_ledger, path_of, read_schema_version, translate_errors
from redrive.ledger.sqlite.fair import SqliteRotation
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.structure import find_corruption
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.sqlite.writer import Operation, SqliteWriter
from redrive.ledger.tables import policies, workers
from redrive.ledger.tables.event_targets import resolve_destinations
from redrive.ledger.tables.legacy_keys import read_legacy_seq
from redrive.ledger.tables.location import check_location
from redrive.ledger.turn_reviews import AdvanceResult, ReviewRequests
from redrive.ledger.tx import Operation as AnyOperation
from redrive.ledger.tx import Tx
from redrive.process import fork
from redrive.process.fork import FORK_LOCK

_MAX_READERS = 4
_WAKEUP_POINTS: Final = frozenset({"enqueue", "operator"})


def check_directory(path: Path) -> None:
    """Raise :class:`LedgerError` unless the ledger file exists or can be created."""
    if not path.parent.is_dir():
        raise LedgerError(f"the directory {path.parent} does not exist", param="ledger", hint="create it first")
    if not path.exists() and not os.access(path.parent, os.W_OK | os.X_OK):
        raise LedgerReadOnly(
            f"the directory {path.parent} cannot be written", param="ledger", hint="check its permissions"
        )


def create(
    url: str, environment: str, clock: LedgerClock | None = None, *, finish: bool = False, force: bool = False
) -> list[SchemaMigration]:
    """Create or migrate the ledger file and return the migrations applied.

    ``finish`` also applies breaking migrations. See :func:`redrive.ledger.sqlite.migrate.apply`.
    """
    path = path_of(url)
    check_directory(path)
    with FORK_LOCK, contextlib.closing(connect(path, create=True)) as conn:
        if read_schema_version(conn, path):
            migrate.check_environment(conn, path, environment)  # fail before changing anything
        now = (clock or LedgerClock()).estimate()
        applied = migrate.apply(conn, path, now, environment, finish=finish, force=force)
        migrate.check_environment(conn, path, environment)
        return applied


class SqliteLedger:
    """A ledger in one SQLite file, with a writer thread and a pool of read-only connections.

    Implements ``redrive.ledger.base.Ledger`` and is safe to use from any thread or event loop. Every write is atomic
    and durable. The constructor checks the file's schema version and environment.
    """

    def __init__(self, url: str, environment: str, clock: LedgerClock | None = None) -> None:
        self.path = path_of(url)
        self.environment = environment
        self.clock = clock or LedgerClock()
        with FORK_LOCK, contextlib.closing(connect(self.path)) as conn:
            migrate.check(conn, self.path)
            migrate.check_environment(conn, self.path, environment)
            self.has_legacy_ids = read_legacy_seq(RawTx(conn)) is not None
        self.writer = SqliteWriter(self.path, self.clock, environment)
        self.writer.ledger = weakref.proxy(self)
        self.turn_reviews = ReviewRequests()
        self._readers: list[sqlite3.Connection] = []
        self._pool: ThreadPoolExecutor | None = None
        self._rotations: dict[int, SqliteRotation] = {}
        """Each worker's position in the round robin over handlers and tenants."""
        self._abandoned_claims = AbandonedClaims()
        """Claims whose caller was cancelled before it received the leases."""
        self._watcher: sqlite3.Connection | None = None
        """The connection with which :meth:`stamp` detects other connections' commits."""
        self._watcher_count = 0
        """How many times that connection has been opened."""
        self._closed = False
        FORK_LOCK.before_forks.add(self, SqliteLedger.close_idle)
        fork.register_after_fork(self, SqliteLedger._reset_after_fork)

    def close(self) -> None:
        """Finish queued writes and close every connection."""
        if self._closed:
            return
        self._closed = True
        self.writer.close()
        if self._pool is not None:
            self._pool.shutdown(wait=True)
        with FORK_LOCK:
            self.close_idle()

    def close_idle(self) -> None:
        """Close every connection that is not in use. They are opened again when they are needed."""
        self.writer.close_idle()
        watcher, self._watcher = self._watcher, None
        if watcher is not None:
            watcher.close()
        while self._readers:
            self._readers.pop().close()

    def _reset_after_fork(self) -> None:
        """Discard the parent's threads and connections in a forked child."""
        fork.keep_inherited(self._watcher, self._pool, *self._readers)
        self.writer.reset_after_fork()
        self._readers = []
        self._watcher = self._pool = None
        self._abandoned_claims = AbandonedClaims()

    @property
    def where(self) -> str:
        return str(self.path)

    # Enqueueing and publishing.

    def submit[R](self, order: WriteRequest[R], rejected: Mapping[str, int]) -> R:
        """Store an enqueue or publish request, along with the counts of earlier ``rejected`` calls by error code."""
        return self.transact_sync(_write_operation(order, rejected), "enqueue")

    async def submit_async[R](self, order: WriteRequest[R], rejected: Mapping[str, int]) -> R:
        return await self.transact(_write_operation(order, rejected), "enqueue")

    def submit_parts(self, parts: Callable[[], Iterable[EnqueueRequest]]) -> None:
        """Decline, because preparing jobs inside the transaction would block every other writer."""

    def submit_in[R](self, connection: Any, order: WriteRequest[R]) -> R:
        return self.run_in(connection, _write_operation(order, {}))

    async def submit_in_async[R](self, connection: Any, order: WriteRequest[R]) -> R:
        return await self.run_in_async(connection, _write_operation(order, {}))

    def submit_own[R](self, tx: Tx, now: int, order: WriteRequest[R]) -> R:
        """Store an enqueue or publish request made by redrive itself, in an open transaction."""
        return _write_operation(order, {})(tx, now)

    def accept_own(self, tx: Tx, now: int, items: Sequence[NewDelivery]) -> list[EnqueueResult]:
        """Enqueue deliveries that redrive itself generated, independently and ignoring queue depth limits."""
        return enqueue.accept(tx, now, enqueue.with_stored_ids(tx, items), path=ENGINES_PATH, producer=ENGINES_PATH)

    def run_in[T](self, connection: Any, operation: AnyOperation[T]) -> T:
        with FORK_LOCK:
            return run_in(connection, self.path, self.environment, self.clock, operation)

    async def run_in_async[T](self, connection: Any, operation: AnyOperation[T]) -> T:
        return await run_in_async(connection, self.path, self.environment, self.clock, operation)

    def expire_connections(self, idle_s: float) -> None:
        """Keep the connections, which occupy no server."""

    def subscribe(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Call ``listener`` after each commit of a kind that may add work. Return a function that unsubscribes."""

        def committed(point: str) -> None:
            if point in _WAKEUP_POINTS:
                listener()

        self.writer.on_commit.append(committed)
        return lambda: self.writer.on_commit.remove(committed)

    def announce(self) -> None:
        for listener in list(self.writer.on_commit):
            listener("enqueue")

    # Transactions for the layers above: enqueue, publish, registry, operator decisions.

    async def transact[T](self, operation: Operation[T], point: str = "operator") -> T:
        """Run ``operation(tx, now)`` in one durable write transaction."""
        return await self.writer.run(operation, point)

    def transact_sync[T](self, operation: Operation[T], point: str = "operator") -> T:
        """Run ``operation(tx, now)`` in a write transaction and block until it commits."""
        return fork.wait_for_result(self.writer.submit(operation, point))

    def read_sync[T](self, query: Callable[[Tx], T]) -> T:
        """Run ``query(tx)`` on one consistent snapshot, without blocking or being blocked by writers."""
        if self._closed:
            raise LedgerError("the ledger is closed")
        self.writer.file.check()
        with FORK_LOCK:
            try:
                conn = self._readers.pop()
            except IndexError:
                conn = connect_ledger(self.path)
                conn.execute("PRAGMA query_only = ON")
            try:
                with translate_errors(self.path):
                    conn.execute("BEGIN")
                    try:
                        return query(RawTx(conn))
                    finally:
                        conn.execute("ROLLBACK")
            finally:
                if self._closed or len(self._readers) >= _MAX_READERS:
                    conn.close()
                else:
                    self._readers.append(conn)

    def lookup_sync[T](self, query: Callable[[Tx], T], connection: Any = None) -> T:
        return self.peek_sync(query) if connection is None else self.run_in(connection, lambda tx, now: query(tx))

    async def lookup[T](self, query: Callable[[Tx], T]) -> T:
        return await self.read(query)

    async def lookup_in_async[T](self, query: Callable[[Tx], T], connection: Any) -> T:
        return await self.run_in_async(connection, lambda tx, now: query(tx))

    def peek_sync[T](self, query: Callable[[Tx], T]) -> T:
        return self.read_sync(query)

    async def read[T](self, query: Callable[[Tx], T]) -> T:
        """Run :meth:`read_sync` in a thread."""
        if self._pool is None:
            self._pool = ThreadPoolExecutor(_MAX_READERS, thread_name_prefix="redrive-reader")
        return await asyncio.get_running_loop().run_in_executor(self._pool, self.read_sync, query)

    # domain.ports.WorkLedger

    async def register_worker(
        self,
        name: str,
        routes: Iterable[tuple[str, int]],
        grants: Sequence[HandlerDefaults] = (),
        slots: int = 0,
        app_version: str | None = None,
        webhook_slots: int = 0,
        pools: Sequence[str] | None = None,
    ) -> int:
        def operation(tx: RawTx, now: int) -> int:
            return workers.register(tx, now, name, routes, grants, slots, app_version, webhook_slots, pools)

        return await self.writer.run(operation, "worker")

    async def retire_worker(self, worker: int) -> None:
        self._rotations.pop(worker, None)
        await self.writer.run(lambda tx, now: workers.retire(tx, now, worker), "worker")

    async def claim(
        self,
        worker: int,
        routes: Sequence[tuple[str, int]],
        wants: LaneDemand,
        lease_us: int,
        *,
        solo: bool = False,
        without: Sequence[tuple[str, str]] = (),
        granted: Granted = ignore_grant,
        prefetch: Prefetch | None = None,
    ) -> ClaimResult:
        """Lease a batch of due deliveries to a worker, serving its handler versions (``routes``) in turn.

        ``wants`` is the number of first attempts, retries and replays to lease. ``solo`` selects only deliveries that
        need an isolated process, and ``without`` excludes (handler, destination) pairs. ``granted`` receives the leases
        before the commit, so that the heartbeat can extend them even if the event loop is busy.
        """
        if sum(wants) <= 0 or not routes:
            return ClaimResult([], [])
        rotation = self._rotations.setdefault(worker, SqliteRotation())
        order = rotation.rota.order(routes, wants)
        route_ids = [identity.compute_route_id(*route) for route in order]

        def operation(tx: RawTx, now: int) -> ClaimResult:
            check_location(tx, self.where)
            workers.require_registered(tx, worker)
            claimed = reservations.reserve(
                tx, now, worker, route_ids, wants, lease_us, rotation, solo=solo, without=without, prefetch=prefetch
            )
            rotation.rota.record_served(order, wants, claimed.leases)
            granted(claimed.leases)
            return claimed

        claim = self.writer.start(operation, "reserve")
        return await self._abandoned_claims.wait(worker, claim)

    async def report(self, worker: int, report: WorkerReport, rules: BreakerRules) -> frozenset[str]:
        """Record worker statistics, update circuit breakers, and return destinations whose breaker is not closed."""
        return await self.transact(lambda tx, now: worker_report.store_report(tx, now, worker, report, rules), "report")

    async def leftover(self, worker: int) -> list[Lease]:
        """Return the leases that the worker was granted but never received because :meth:`claim` was cancelled."""
        return await self._abandoned_claims.pop_leases(worker)

    async def close_attempts(self, worker: int, closings: Sequence[AttemptCompletion]) -> list[CompletionStatus]:
        def operation(tx: RawTx, now: int) -> list[CompletionStatus]:
            statuses = bulk_close.close(tx, now, worker, closings)
            if turns.is_due(tx, now):
                self._advance_turns_in(tx, now)
            return statuses

        return await self.writer.run(operation, "close")

    async def advance_turns(self, expedited: Collection[int] = ()) -> AdvanceResult:
        review_at = await self.read(turns.next_review_at)
        if not expedited and (review_at is None or review_at > self.estimate()):
            return AdvanceResult(reviewed=0, unblocked=0, review_at=review_at)
        return await self.writer.run(partial(self._advance_turns_in, expedited=expedited), "turns")

    def _advance_turns_in(self, tx: Tx, now: int, expedited: Collection[int] = ()) -> AdvanceResult:
        result = turns.advance(tx, now, expedited)
        if result.unblocked:
            tx.after_commit.append(self.announce)
        return result

    async def extend(self, worker: int, leases: Sequence[tuple[int, ...]], lease_us: int) -> set[int]:
        """Renew a worker's leases, and return the sequence numbers of the deliveries that it no longer holds."""
        return await self.writer.run(lambda tx, now: reservations.extend(tx, now, worker, leases, lease_us), "extend")

    def extend_sync(self, worker: int, leases: Sequence[tuple[int, ...]], lease_us: int) -> RenewalResult:
        """Extend leases synchronously, for the heartbeat thread."""
        operation = partial(reservations.extend, worker=worker, leases=leases, lease_us=lease_us)
        return RenewalResult(self.transact_sync(operation, "extend"))

    async def reap(
        self,
        limit: int,
        u: Sequence[float],
        routes: Iterable[tuple[str, int]],
        lost_by: Callable[[int], int] = no_grace_period,
    ) -> ReapResult:
        """Process expired leases and deliveries, given the handler versions that live workers can run.

        ``u`` holds random numbers for retry jitter. ``lost_by(now)`` can return an earlier time to give workers a grace
        period before their leases count as lost.
        """
        own_routes = frozenset(routes)
        return await self.writer.run(lambda tx, now: reaper.reap(tx, now, limit, u, own_routes, lost_by), "reap")

    async def overdue(self) -> bool:
        """Return whether any lease or delivery has expired. This only reads, so idle workers can poll it cheaply."""
        return await self.read(lambda tx: bool(tx.rows(sql("reap_due"), (self._now_in(tx),))[0][0]))

    async def next_due(self, routes: Sequence[tuple[str, int]], after: int = -1) -> int | None:
        """Return the first due time later than ``after`` for any (handler, payload version) in ``routes``, or None."""
        route_ids = [identity.compute_route_id(*route) for route in routes]

        def query(tx: Tx) -> int | None:
            if turns.is_due(tx, self.estimate()):
                self.turn_reviews.request()
            times = [tx.rows(sql("next_due"), (route_id, after))[0][0] for route_id in route_ids]
            return min((at for at in times if at is not None), default=None)

        return await self.read(query)

    async def outstanding(self, routes: Sequence[tuple[str, int]]) -> bool:
        """Return whether any (handler, payload version) in ``routes`` has an unfinished delivery that is not held."""
        route_ids = [identity.compute_route_id(*route) for route in routes]
        return await self.read(
            lambda tx: (
                any(tx.rows(sql("outstanding"), (route_id,))[0][0] for route_id in route_ids)
                or turns.has_outstanding(tx, self.estimate(), route_ids)
            )
        )

    def stamp(self) -> int:
        """Return a number that changes whenever another connection commits to the file."""
        with FORK_LOCK:
            if self._watcher is None:
                self._watcher = connect_ledger(self.path)
                self._watcher_count += 1
            stamp: int = self._watcher.execute("PRAGMA data_version").fetchone()[0]
        return (self._watcher_count << 32) + stamp  # data_version restarts on each new connection

    def stamp_valid_s(self) -> float:
        """Return 0, because another process can commit at any time without a notification."""
        return 0.0

    def watch_due(self, known: NextDue, on_change: Callable[[], None]) -> AbstractContextManager[bool]:
        return nullcontext(False)

    def estimate(self) -> int:
        """Estimate the ledger's time in microseconds without querying the database."""
        return self.clock.estimate()

    async def now(self) -> int:
        return await self.read(self._now_in)

    def _now_in(self, tx: Tx) -> int:
        return self.clock.advance_to(tx.rows(sql("clock_read"))[0][0])

    async def policy(self, version: int) -> ResolvedPolicy:
        return policies.get_cached(version) or await self.read(lambda tx: policies.load_policy(tx, version))

    # SQLite-specific maintenance.

    def check_structure(self) -> list[str]:
        return self.read_sync(find_corruption)

    def repair_clock[T](self, operation: Callable[[Tx, int, int], T]) -> T:
        """Run a clock repair with both ledger time and host time, and reset the cached clock if time moved back."""
        old_time = 0

        def repair(tx: RawTx, now: int) -> T:
            nonlocal old_time
            old_time = now
            self.clock.reset()
            host_now = self.clock.estimate()
            try:
                return operation(tx, now, host_now)
            finally:
                self.clock.observe(now)

        result = self.transact_sync(repair, "clock")
        if self.read_sync(lambda tx: tx.rows(sql("clock_read"))[0][0]) < old_time:
            self.clock.reset()  # a reader may have observed the old time before the commit
        return result


def _write_operation[R](request: WriteRequest[R], rejected: Mapping[str, int]) -> AnyOperation[R]:
    """Wrap an enqueue or publish request as a write operation."""

    def operation(tx: Tx, now: int) -> Any:
        enqueue.count_rejections(tx, rejected)
        if isinstance(request, MergingEnqueueRequest):
            return accept_merging(tx, request, lambda part: _write_operation(part, {})(tx, now))
        if request.is_ordered:
            return accept_ordered(tx, request, lambda plain: _write_operation(plain, {})(tx, now))
        if isinstance(request, EnqueueRequest):
            return enqueue.accept_all(tx, now, request.items, path=request.path, producer=request.producer)
        assert isinstance(request, PublishRequest)
        events = resolve_destinations(tx, request.events) if request.is_unresolved else request.events
        return enqueue.publish_all(tx, now, events, request.fan_out, path=request.path, producer=request.producer)

    return operation
