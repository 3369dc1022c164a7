"""The PostgreSQL implementation of the ledger interface."""

import asyncio
import threading
import weakref
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, closing
from typing import Any, Final, cast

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
from redrive.errors import InvalidInput, LedgerError
from redrive.ledger.base import BatchRequest, EnqueueRequest, MergingEnqueueRequest, WriteRequest
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.migrate import check_environment
from redrive.ledger.postgres import accept
from redrive.ledger.postgres.accept_batch import write_batch
from redrive.ledger.postgres.batch_writer import RequestWriter
from redrive.ledger.postgres.callers import CallerTransactions, check_transaction
from redrive.ledger.postgres.coalesce import Coalescer
from redrive.ledger.postgres.commit_watch import CommitWatch
from redrive.ledger.postgres.connect import PostgresUrl, connect, detach_inherited_connections, translate_errors
from redrive.ledger.postgres.migrate import check
from redrive.ledger.postgres.notify import Notifier
from redrive.ledger.postgres.pipelined import NeedsOneStatement, accept_parts
from redrive.ledger.postgres.polling import PollState
from redrive.ledger.postgres.resume import DUE_INTERVAL_S, ResumePositions
from redrive.ledger.postgres.transact import THREAD_COUNT, Transactions
from redrive.ledger.postgres.tx import PostgresTx, PsycopgTx
from redrive.ledger.statements import sql
from redrive.ledger.tables import policies, workers
from redrive.ledger.turn_reviews import AdvanceResult
from redrive.ledger.tx import Operation, Tx
from redrive.process import fork
from redrive.process.preload import preload_modules
from redrive.process.threads import DaemonExecutor
lazy from redrive.ledger.lifecycle import reap as reaper
lazy from redrive.ledger.lifecycle import turns, worker_report
lazy from redrive.ledger.postgres import hot_path

_UNGROUPED: Final[tuple[type, ...]] = (MergingEnqueueRequest, BatchRequest)
_MAX_TIMED_MERGES: Final = 1000
"""Number of jobs above which merging is exempt from the statement timeout. Each lock wait still has its timeout."""
_WAKEUP_POINTS: Final = frozenset({"enqueue", "operator"})


class PostgresLedger:
    """A ledger in a PostgreSQL schema. Implements ``redrive.ledger.base.Ledger``.

    Claims, outcomes and heartbeats each have a thread, so they do not queue behind each other. After an initial schema
    check, connections open on demand. ``clock`` (UTC microseconds) is for tests.
    """

    def __init__(self, url: str, environment: str, clock: Callable[[], int] | None = None) -> None:
        self.url = PostgresUrl.parse(url)
        self.environment = environment
        self._closed = False
        self._transactions = Transactions(self.url, clock, environment)
        self._transactions.ledger = weakref.proxy(self)
        self._callers = CallerTransactions(self.url, clock)
        self._ledger_identity = self._identify()
        self._create_components()
        fork.register_after_fork(self, PostgresLedger._reset_after_fork)

    def _create_components(self) -> None:
        """Create the components that own threads and connections, which start on demand."""
        self._threads = DaemonExecutor(THREAD_COUNT, "redrive-ledger")
        self._notifier = Notifier(self._transactions)
        self.turn_reviews = self._notifier.turn_reviews
        self._due_positions = due_positions = ResumePositions(DUE_INTERVAL_S)
        self._poller = PollState(self._transactions, self._notifier, due_positions)
        self._created_hot_path: hot_path.HotPath | None = None
        self._hot_path_lock = threading.Lock()
        self._request_writer = RequestWriter(self._transactions, self._notifier, self._ledger_identity)
        self._coalescer = Coalescer(
            self._request_writer,
            self._notifier.notify_remote if self.url.notify else None,
            commit_watch=CommitWatch(self._notifier.notify_ended) if self.url.notify else None,
        )

    @property
    def _hot_path(self) -> hot_path.HotPath:
        """The component for claims, outcomes and heartbeats, which a process that only enqueues never creates."""
        if self._created_hot_path is not None:
            return self._created_hot_path
        component = hot_path.HotPath(self._transactions, self._notifier, self._due_positions)
        with self._hot_path_lock:
            self._created_hot_path = self._created_hot_path or component
        if self._closed:
            component.close()
        return self._created_hot_path

    def _reset_after_fork(self) -> None:
        """Discard the parent's threads and connections in a forked child."""
        detach_inherited_connections()
        if not self._closed:
            self._transactions.reset_after_fork()
            self._create_components()

    def _identify(self) -> str:
        """Return an identifier that distinguishes this ledger from others in the same environment.

        Raise :class:`~redrive.errors.RedriveError` if the ledger is missing, incompatible or in another environment.
        """
        with translate_errors(self.where), closing(connect(self.url)) as conn:
            check(conn, self.url)
            environment, now, created_at, legacy_seq = PsycopgTx(conn, self.url.schema).rows(sql("ledger_open"))[0]
        self.has_legacy_ids = legacy_seq is not None
        self._transactions.observe(now)
        check_environment(environment, self.environment, self.where)
        return f"{environment}@{created_at}"

    @property
    def where(self) -> str:
        return self.url.where

    def close(self) -> None:
        """Finish queued writes and close every connection."""
        if self._closed:
            return
        self._coalescer.close()
        self._closed = True
        self._notifier.close()
        if self._created_hot_path is not None:
            self._created_hot_path.close()
        self._threads.shutdown(wait=True)
        self._transactions.close()

    def expire_connections(self, idle_s: float) -> None:
        self._notifier.close_idle()
        if self._created_hot_path is not None:
            self._created_hot_path.expire_connections(idle_s)
        self._transactions.expire_connections(idle_s)

    # Enqueueing and publishing.

    def submit[R](self, order: WriteRequest[R], rejected: Mapping[str, int]) -> R:
        """Store an enqueue or publish request durably, sharing a commit with concurrent requests where possible.

        ``rejected`` counts earlier rejected calls by error code, and is stored in the same write.
        """
        if isinstance(order, _UNGROUPED):
            return self._write_ungrouped(order, rejected)
        return self._coalescer.submit(order, rejected)

    async def submit_async[R](self, order: WriteRequest[R], rejected: Mapping[str, int]) -> R:
        if isinstance(order, _UNGROUPED):
            # Waiting for another producer's key must not occupy the threads that a worker in this process needs.
            return await asyncio.shield(asyncio.to_thread(self._write_ungrouped, order, rejected))
        return await self._coalescer.submit_async(order, rejected)

    def submit_parts(self, parts: Callable[[], Iterable[EnqueueRequest]]) -> dict[int, EnqueueResult] | None:
        """Store one large enqueue request atomically while its ``parts`` are still being prepared.

        Returns the duplicates by index, or None, with nothing stored, if the caller must use :meth:`submit` instead.
        """

        def operation(tx: Tx, now: int) -> dict[int, EnqueueResult]:
            assert isinstance(tx, PsycopgTx)
            self._notifier.register_sender(tx.conn)
            return accept_parts(tx, self._ledger_identity, parts(), accept.MODE_NOTIFY if self.url.notify else 0)

        if self.url.pooled:
            return None
        try:
            duplicates = self._transactions.write(operation, "enqueue")
        except NeedsOneStatement:
            return None
        self._notifier.notify_local()
        return duplicates

    def _write_ungrouped[R](self, order: WriteRequest[R], rejected: Mapping[str, int]) -> R:
        """Write a request that is unsafe to resend after a lost response, and therefore cannot join a group commit."""
        self._request_writer.store_policies(accept.policies_of(order))

        def operation(tx: Tx, now: int) -> R:
            if isinstance(order, MergingEnqueueRequest) and len(order.items) > _MAX_TIMED_MERGES:
                tx.rows(sql("no_statement_timeout"))
            result = self._write_request(tx, order)
            tx.many(sql("rejection_count"), sorted(rejected.items()))
            return result

        return self.transact_sync(operation, "enqueue")

    def submit_in[R](self, connection: Any, order: WriteRequest[R]) -> R:
        """Store an enqueue or publish request in the caller's transaction, to commit or roll back with it."""
        self._request_writer.store_policies(accept.policies_of(order))
        return self._callers.run(connection, self._accept_operation(order))

    async def submit_in_async[R](self, connection: Any, order: WriteRequest[R]) -> R:
        policies = accept.policies_of(order)
        if not self._request_writer.has_policies(policies):
            await asyncio.to_thread(self._request_writer.store_policies, policies)
        return await self._callers.run_async(connection, self._accept_operation(order))

    def _accept_operation[R](self, order: WriteRequest[R]) -> Callable[[PostgresTx], R]:
        """Return a function that writes a request in the caller's transaction, with a rate-limited NOTIFY."""

        def work(tx: PostgresTx) -> R:
            with self._coalescer.caller_write() as notify:
                return self._write_request(tx, order, accept.MODE_NOTIFY if notify else 0)

        return work

    def submit_own[R](self, tx: Tx, now: int, order: WriteRequest[R]) -> R:
        """Store an enqueue or publish request made by redrive itself, in an open transaction."""
        return self._write_request(tx, order)

    def _write_request[R](self, tx: Tx, request: WriteRequest[R], mode: int = 0) -> R:
        if isinstance(request, BatchRequest):
            return cast("R", write_batch(tx, self._ledger_identity, request, mode))
        return accept.write_request(tx, self._ledger_identity, request, mode)

    def accept_own(self, tx: Tx, now: int, items: Sequence[NewDelivery]) -> list[EnqueueResult]:
        """Enqueue deliveries generated by redrive itself, each independently, ignoring queue depth limits."""
        return accept.accept_each(tx, self._ledger_identity, items, ENGINES_PATH, ENGINES_PATH)

    # Transactions.

    async def transact[T](self, operation: Operation[T], point: str = "operator") -> T:
        return await self._in_thread(lambda: self.transact_sync(operation, point))

    def transact_sync[T](self, operation: Operation[T], point: str = "operator") -> T:
        """Run ``operation(tx, now)`` in one durable write transaction.

        ``point`` names the kind of write for fault injection. The kinds that can add work also wake the workers.
        """
        result = self._transactions.write(operation, point)
        if point in _WAKEUP_POINTS:
            self.announce()
        return result

    def announce(self) -> None:
        self._notifier.notify_all()

    def run_in[T](self, connection: Any, operation: Operation[T]) -> T:
        """Run ``operation(tx, now)`` in the caller's transaction, after checking that it is on this ledger."""
        return self._callers.run(connection, lambda tx: operation(tx, check_transaction(tx, self._ledger_identity)))

    async def run_in_async[T](self, connection: Any, operation: Operation[T]) -> T:
        return await self._callers.run_async(
            connection, lambda tx: operation(tx, check_transaction(tx, self._ledger_identity))
        )

    def read_sync[T](self, query: Callable[[Any], T]) -> T:
        return self._transactions.read(query)

    def peek_sync[T](self, query: Callable[[Any], T]) -> T:
        """Run a cheap read-only ``query(tx)`` whose statements do not need a shared snapshot."""
        return self._transactions.peek(query)

    def lookup_sync[T](self, query: Callable[[Any], T], connection: Any = None) -> T:
        return self._transactions.peek(query, bare=True) if connection is None else self._callers.run(connection, query)

    async def lookup[T](self, query: Callable[[Any], T]) -> T:
        return await self._in_thread(lambda: self.lookup_sync(query))

    async def lookup_in_async[T](self, query: Callable[[Any], T], connection: Any) -> T:
        return await self._callers.run_async(connection, query)

    async def read[T](self, query: Callable[[Any], T]) -> T:
        return await self._in_thread(lambda: self.read_sync(query))

    async def _peek[T](self, query: Callable[[PostgresTx], T]) -> T:
        """Run cheap reads that do not need a consistent snapshot."""
        return await self._in_thread(lambda: self._transactions.peek(query))

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        if self._closed:
            raise LedgerError("the ledger is closed")
        # Cancelling the wait does not cancel the work.
        return await asyncio.shield(self._threads.start(work))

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
        """Register a worker, store its handlers' retry policies (``grants``), and return its ID.

        ``routes`` are the (handler, payload version) pairs that the worker can run.
        """
        preload_modules()  # the worker may have started before this module was imported
        route_list = tuple(routes)  # the transaction may be retried

        def operation(tx: Tx, now: int) -> int:
            return workers.register(tx, now, name, route_list, grants, slots, app_version, webhook_slots, pools)

        return await self.transact(operation, "worker")

    async def retire_worker(self, worker: int) -> None:
        await self.transact(lambda tx, now: workers.retire(tx, now, worker), "worker")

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
        """Lease due deliveries that match a (handler, payload version) in ``routes``.

        ``solo`` selects only deliveries that need an isolated process, and ``without`` excludes (handler, destination)
        pairs. ``granted`` receives the leases as soon as they are granted, from any thread.
        """
        return await self._hot_path.claim(
            worker, routes, wants, lease_us, solo=solo, without=without, granted=granted, prefetch=prefetch
        )

    async def report(self, worker: int, report: WorkerReport, rules: BreakerRules) -> frozenset[str]:
        """Record worker statistics, update circuit breakers, and return destinations whose breaker is not closed."""
        return await self.transact(lambda tx, now: worker_report.store_report(tx, now, worker, report, rules), "report")

    async def leftover(self, worker: int) -> list[Lease]:
        """Return the leases that the worker was granted but never received because :meth:`claim` was cancelled."""
        return await self._hot_path.leftover(worker)

    async def close_attempts(self, worker: int, closings: Sequence[AttemptCompletion]) -> list[CompletionStatus]:
        return await self._hot_path.close_attempts(worker, closings)

    async def advance_turns(self, expedited: Collection[int] = ()) -> AdvanceResult:
        return await self._hot_path.advance_turns(expedited)

    async def extend(self, worker: int, leases: Sequence[tuple[int, ...]], lease_us: int) -> set[int]:
        """Renew a worker's leases, and return the sequence numbers of the deliveries that it no longer holds."""
        return await self._hot_path.extend(worker, leases, lease_us)

    def extend_sync(self, worker: int, leases: Sequence[tuple[int, ...]], lease_us: int) -> RenewalResult:
        return self._hot_path.extend_sync(worker, leases, lease_us)

    async def reap(
        self,
        limit: int,
        u: Sequence[float],
        routes: Iterable[tuple[str, int]],
        lost_by: Callable[[int], int] = no_grace_period,
    ) -> ReapResult:
        """Recover expired leases and dead-letter deliveries that are past their maximum age.

        ``u`` holds random numbers in [0, 1) for retry jitter. ``lost_by(now)`` can return an earlier time, to spare the
        leases of workers that may still be alive.
        """
        own_routes = frozenset(routes)
        try:
            return await self.transact(lambda tx, now: reaper.reap(tx, now, limit, u, own_routes, lost_by), "reap")
        finally:
            self._poller.invalidate()

    async def overdue(self) -> bool:
        """Return whether any lease has expired or any delivery has passed its maximum age."""
        is_overdue = self._poller.cached_overdue()
        return await self._in_thread(self._poller.overdue) if is_overdue is None else is_overdue

    async def next_due(self, routes: Sequence[tuple[str, int]], after: int = -1) -> int | None:
        route_ids = [identity.compute_route_id(*route) for route in routes]
        return await self._in_thread(lambda: self._poller.next_due(route_ids, after))

    async def outstanding(self, routes: Sequence[tuple[str, int]]) -> bool:
        """Return whether any (handler, payload version) in ``routes`` has a running or waiting delivery.

        Deliveries on hold do not count, unless they are blocked by a lock or sequence that is advancing.
        """
        route_ids = [identity.compute_route_id(*route) for route in routes]
        return await self._peek(
            lambda tx: (
                any(tx.rows(sql("outstanding"), (route_id,))[0][0] for route_id in route_ids)
                or turns.has_outstanding(tx, self.estimate(), route_ids)
            )
        )

    def stamp(self) -> int:
        """Return a number that changes on each notification and poll interval, when idle workers check for work."""
        return self._poller.stamp()

    def stamp_valid_s(self) -> float:
        return self._poller.next_poll_s()

    def watch_due(self, known: NextDue, on_change: Callable[[], None]) -> AbstractContextManager[bool]:
        return self._poller.watch_due(known, on_change)

    def watch_work(
        self, has_work: Callable[[], bool], every_s: float, on_work: Callable[[], None]
    ) -> AbstractContextManager[bool]:
        """Run a periodic task's check in the listener's thread. See :meth:`PollState.watch_work`."""
        return self._poller.watch_work(has_work, every_s, on_work)

    def overdue_sync(self) -> bool:
        """Return the result of :meth:`overdue`. May block."""
        return self._poller.overdue()

    def estimate(self) -> int:
        return self._transactions.estimate()

    async def now(self) -> int:
        return await self._peek(self._now_in)

    def _now_in(self, tx: Tx) -> int:
        now: int = tx.rows(sql("clock_read"))[0][0]
        self._transactions.observe(now)
        return now

    async def policy(self, version: int) -> ResolvedPolicy:
        return policies.get_cached(version) or await self.read(lambda tx: policies.load_policy(tx, version))

    def subscribe(self, listener: Callable[[], None]) -> Callable[[], None]:
        return self._notifier.subscribe(listener, self._poller)

    # Maintenance that applies only to SQLite.

    def check_structure(self) -> list[str]:
        """Return no problems: only the SQLite backend checks its storage for corruption."""
        return []

    def repair_clock[T](self, operation: Callable[[Tx, int, int], T]) -> T:
        raise InvalidInput(
            "clock repair applies only to SQLite: a PostgreSQL ledger uses the database server's clock",
            param="ledger",
            hint="correct the database server's clock",
        )
