"""Claims, outcomes and heartbeats, each with its own thread."""

import contextlib
import json
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from functools import reduce
from operator import itemgetter, or_
from typing import Any, Final

lazy import psycopg

from redrive.domain import identity
from redrive.domain.delivery import AttemptCompletion, CompletionStatus, Lease, LeaseKey, lease_key, leases_from_rows
from redrive.domain.outcome import SUCCESS
from redrive.domain.ports import ClaimResult, Granted, LaneDemand, Prefetch, RenewalResult, Unregistered, ignore_grant
from redrive.errors import LedgerUnavailable, RedriveError
from redrive.ledger.lifecycle import failure_batches, turns
from redrive.ledger.lifecycle.cancelled_claims import AbandonedClaims
from redrive.ledger.lifecycle.failure_batches import Failure, FailureBatchKey
from redrive.ledger.postgres import close as bulk_close
from redrive.ledger.postgres.close import Handover, HandoverRow, OnHandover
from redrive.ledger.postgres.connect import get_sqlstate, was_refused
from redrive.ledger.postgres.connections import DedicatedThread
from redrive.ledger.postgres.handovers import HandoverTracker
from redrive.ledger.postgres.notify import Notifier
from redrive.ledger.postgres.resume import START, ResumePosition, ResumePositions
from redrive.ledger.postgres.round_robin import PostgresRotation
from redrive.ledger.postgres.statements import array_literal
from redrive.ledger.postgres.transact import Transactions
from redrive.ledger.postgres.tx import PostgresTx, PsycopgTx
from redrive.ledger.statements import sql
from redrive.ledger.tables import policies, workers
from redrive.ledger.turn_reviews import AdvanceResult
from redrive.ledger.tx import Row
from redrive.process.threads import to_daemon_thread

LOST_CLAIM_S: Final = 6.0
"""Seconds that a claim may keep running on the server after a disconnect. Its lock timeout is 5 s."""
MAX_LOCK_RETRIES: Final = 5
LOCK_RETRY_DELAY_S: Final = 0.04
"""Seconds between tries to record a locked delivery's outcome.

After ``MAX_LOCK_RETRIES`` tries, the worker retries later.
"""
LOCK_NOT_AVAILABLE: Final = "55P03"
_LEASE_COLUMNS: Final = itemgetter(*range(23), 24)
_STARTED_AT: Final = itemgetter(11)


class HotPath:
    """The ledger operations that workers call most often. ``domain.ports.WorkLedger`` documents the methods."""

    def __init__(self, transactions: Transactions, notifier: Notifier, positions: ResumePositions) -> None:
        self._url = url = transactions.url
        self._notifier = notifier
        self._positions = positions
        """Where the next claim resumes scanning the queue index, for each route (handler and payload version)."""
        # These estimate the database's time without a query, and correct that estimate from a query's result.
        self._estimate = transactions.estimate
        self._observe = transactions.observe
        self._statement = transactions.statement
        self._claim_thread = DedicatedThread(url, "claim", transactions.connections)
        self._outcome_thread = DedicatedThread(url, "close", transactions.connections)
        self._heartbeats = DedicatedThread(url, "beat")
        """Keeps a connection while leases are held, so that heartbeats do not compete for one."""
        self._pooled_heartbeats = DedicatedThread(url, "beat", transactions.connections)
        """Used without leases, or if the server has no connection for ``_heartbeats``."""
        self._last_started_at: dict[str | int, int] = {}
        """The latest ``started_at`` that each of this process's workers was given, by name if it has one."""
        self._unconfirmed_claims: set[int] = set()
        """Workers whose last claim got no response but may have committed."""
        self._claim_pids: dict[int, int] = {}
        """The backend PID that ran each worker's last claim."""
        self._rotations: dict[int, PostgresRotation] = {}
        """Each worker's position in its round robin over handlers and tenants."""
        self._handover_trackers = defaultdict[int, HandoverTracker](lambda: HandoverTracker(notifier.notify_local))
        self._abandoned_claims = AbandonedClaims()
        self._backlogged_routes: set[int] = set()
        """Routes whose last claim could not take every due delivery."""

    def expire_connections(self, idle_s: float) -> None:
        """Close the connections that have been unused for ``idle_s`` seconds."""
        self._heartbeats.expire_connections(idle_s)

    def close(self) -> None:
        """Finish queued work and close the connections."""
        for thread in (self._claim_thread, self._outcome_thread, self._heartbeats, self._pooled_heartbeats):
            thread.close()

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
        """Lease due deliveries to a worker for the (handler, payload version) pairs in ``routes``, in one statement.

        ``wants`` has the number of first attempts, retries and replays to claim. ``solo`` selects only deliveries that
        need an isolated process, and ``without`` excludes (handler, destination) pairs. ``granted`` is called with the
        leases in the claiming thread, so that they can be renewed even while the event loop is busy.
        """
        if sum(wants) <= 0 or not routes:
            return ClaimResult([], [])
        rotation = self._rotations.get(worker) or self._rotations.setdefault(worker, PostgresRotation())
        ordered_routes = rotation.round_robin.order(routes, wants)
        route_ids = [identity.compute_route_id(*route) for route in ordered_routes]
        exclusions = json.dumps(without) if without else None
        name = workers.name_of(worker)
        statement = sql("reserve" if prefetch is None else "reserve_prefetch")

        def claim(conn: psycopg.Connection[Any], is_retry: bool) -> ClaimResult:
            may_have_committed = is_retry or worker in self._unconfirmed_claims
            since = self._last_started_at.get(name or worker, 0)
            if may_have_committed:
                self._await_lost_claim(conn, worker)
                self._positions.clear()  # another server may have taken over
            position = self._positions.find(route_ids, self._estimate())
            self._unconfirmed_claims.add(worker)
            self._claim_pids[worker] = conn.pgconn.backend_pid
            params = (
                worker,
                array_literal(route_ids),
                *wants,
                lease_us,
                since,
                may_have_committed,
                solo,
                *rotation.params(route_ids, sum(wants)),
                self._due_from(route_ids, position),
                exclusions,
                name,
                *(prefetch or ()),
            )
            rows = self._statement(conn, "reserve", lambda tx: tx.rows(statement, params))
            self._unconfirmed_claims.discard(worker)
            if not rows:
                raise Unregistered
            # Leases recovered after a lost response have no trailing info row.
            info = json.loads(rows.pop()[-1]) if rows[-1][0] is None else None
            if info is not None and info.get("refused"):
                return ClaimResult([], [], more=True, refused=True)
            if rows:
                # The last row may not be the newest: a lease subject to a limit starts once that limit is locked.
                self._last_started_at[name or worker] = newest = max(since, *map(_STARTED_AT, rows))
                self._observe(newest)
            leases = leases_from_rows(map(_LEASE_COLUMNS, rows))
            granted(leases)
            rotation.round_robin.record_served(ordered_routes, wants, leases)
            wait_times = [row[11] - row[23] for row in rows]  # started_at - available_at
            if info is None:
                return ClaimResult(leases, wait_times, more=True, recovered=True)
            if info.get("offered") and self._url.notify:
                self._notifier.notify_remote()  # a concurrency permit is idle until the next worker in turn claims
            rotation.save_positions(info)
            has_more, next_poll_at = rotation.should_claim_again(info, len(leases))
            claimed = ClaimResult(
                leases,
                wait_times,
                next_poll_at,
                more=has_more,
                probes=frozenset(info["probes"]),
                solo=info["solo"],
                closed=info["closed"],
                full=info["full"],
                lock_wait_us=info["waited"],
                overtaken=rotation.is_overtaken(info, leases) and self._notifier.listening,
                parked=info["parked"],
                limited=frozenset(info["limited"]),
                unpark_at=info.get("unpark_at"),
            )
            has_backlog = not info["complete"] and (info["more"] or len(leases) == sum(wants))
            if has_backlog or claimed.needs_recheck:
                self._backlogged_routes.update(route_ids)
            else:
                self._backlogged_routes.difference_update(route_ids)
                if not (info["complete"] or claimed.closed or solo):
                    rotation.restart(route_ids)
            if has_backlog or solo or claimed.solo or (claimed.needs_recheck and (claimed.full or without)):
                return claimed  # the deliveries that it left behind may become available at any moment
            return self._move_positions(route_ids, position, info, claimed)

        tracker, result = self._handover_trackers[worker], ClaimResult([], [])
        tracker.start_claim()
        try:
            result = await self._abandoned_claims.wait(worker, self._claim_thread.start(claim))
        finally:
            tracker.end_claim(result.leases)
        return result

    def _due_from(self, routes: Sequence[int], position: ResumePosition | None) -> int | None:
        """Return the earliest due time that a claim must scan from in order to lease all due deliveries at once.

        That is the saved ``position``, or else the start of the queue. Without a position, return None if the last
        claim for one of these handler versions (``routes``) left a backlog, because this one probably will too.
        """
        if position is not None:
            return position.at
        return START if self._backlogged_routes.isdisjoint(routes) else None

    def _move_positions(
        self, routes: Sequence[int], position: ResumePosition | None, info: dict[str, Any], claimed: ClaimResult
    ) -> ClaimResult:
        """Save where the next claim resumes scanning the queue, after a claim that took every available delivery.

        A scan that resumed at ``position`` cannot see throttled deliveries before it. In that case, return ``claimed``
        with whether there are any (``closed``) and when to claim again (``look_at``).
        """
        if position is None or not info["complete"]:
            opens_at = claimed.look_at if claimed.needs_recheck else None
            self._positions.scanned(
                routes, info["now"], info["dead_entries"], blocked=claimed.needs_recheck, opens_at=opens_at
            )
            return claimed
        self._positions.advance(routes, info["now"])
        look_at = min((at for at in (claimed.look_at, position.opens_at) if at is not None), default=None)
        return claimed._replace(
            closed=claimed.closed or position.is_blocked,
            parked=claimed.parked and not position.is_blocked,
            look_at=look_at,
        )

    async def leftover(self, worker: int) -> list[Lease]:
        """Return the leases that the worker was granted but never received, because its claim was cancelled."""
        return await self._abandoned_claims.pop_leases(worker)

    def _await_lost_claim(self, conn: psycopg.Connection[Any], worker: int) -> None:
        """Wait for a disconnected claim to finish on the server, so that its leases can be recovered.

        Behind a pooler the backend is unknown. Leases that it commits later expire and count as attempts.
        """
        pid = self._claim_pids.get(worker)
        deadline = time.monotonic() + LOST_CLAIM_S
        while pid is not None and not self._url.pooled and time.monotonic() < deadline:
            if not PsycopgTx(conn, self._url.schema).rows(sql("claim_running"), (pid,))[0][0]:
                return
            time.sleep(0.02)

    async def close_attempts(self, worker: int, closings: Sequence[AttemptCompletion]) -> list[CompletionStatus]:
        """Record attempt outcomes in bulk where possible, then the rest one by one, retrying locked deliveries."""
        handovers: list[HandoverRow] = []
        tracker = self._handover_trackers[worker]
        # Behind a pooler, a transaction can outlive a lost connection, and the worker's claims would wait for it.
        precedes_claim = tracker.start_outcomes(closings) and not self._url.pooled

        def work(conn: psycopg.Connection[Any], is_retry: bool) -> list[CompletionStatus]:
            recorded_keys: set[LeaseKey] = set()
            for group, members in bulk_close.group_successes(closings).items():
                for part in bulk_close.split_by_result_size(members):
                    recorded_keys |= self._record_successes(conn, worker, group, part, handovers.append, precedes_claim)
            if len(recorded_keys) < len(closings):
                self._load_policies(conn, closings)
                for batch_key, failures in failure_batches.group_failures(closings).items():
                    recorded_keys |= self._record_failures(conn, worker, batch_key, failures, handovers.append)
            if len(recorded_keys) == len(closings):
                return [CompletionStatus.APPLIED] * len(closings)
            results = []
            for key in map(lease_key, closings):
                # A second outcome for the same lease uses the slow path.
                results.append(CompletionStatus.APPLIED if key in recorded_keys else CompletionStatus.LATER)
                recorded_keys.discard(key)
            for round_number in range(MAX_LOCK_RETRIES):
                pending_indexes = [index for index, status in enumerate(results) if status is CompletionStatus.LATER]
                if not pending_indexes:
                    break
                if round_number:  # another transaction has locked them, usually briefly
                    time.sleep(LOCK_RETRY_DELAY_S)
                pending = [closings[index] for index in pending_indexes]
                retry_results = self._record_individually(conn, worker, pending, handovers.append)
                for index, status in zip(pending_indexes, retry_results, strict=True):
                    results[index] = status
            return results

        statuses = await self._outcome_thread.run(work)
        if any(flags for flags, _ in handovers):
            await self._announce_handovers(tracker, handovers)
        return statuses

    async def _announce_handovers(self, tracker: HandoverTracker, handovers: Sequence[HandoverRow]) -> None:
        """Wake the workers that can start the unblocked deliveries, and the duty that reviews the remaining keys."""
        handover = Handover(reduce(or_, (flags for flags, _ in handovers)))
        reviews = self._notifier.turn_reviews
        if Handover.UNFINISHED in handover:
            reviews.request()
        # A process without that duty waits on a broker, or runs only isolated jobs.
        if Handover.TO_ANY_WORKER in handover or not reviews.has_subscribers:
            await to_daemon_thread(self._notifier.notify_all)
        elif Handover.TO_THIS_WORKER in handover:
            tracker.announce([seq for _, seqs in handovers for seq in seqs])

    async def advance_turns(self, expedited: Collection[int] = ()) -> AdvanceResult:
        """Review a batch of locks and sequences, in the outcomes' thread so that the two never compete."""

        def work(conn: psycopg.Connection[Any], is_retry: bool) -> AdvanceResult:
            return self._statement(conn, "turns", lambda tx: turns.advance(tx, self._estimate(), expedited))

        result = await self._outcome_thread.run(work)
        if result.unblocked:
            await to_daemon_thread(self._notifier.notify_all)
        return result

    def _record_successes(
        self,
        conn: psycopg.Connection[Any],
        worker: int,
        group: bulk_close.Group,
        members: Sequence[AttemptCompletion],
        on_handover: OnHandover,
        precedes_claim: bool,
    ) -> set[LeaseKey]:
        """Record identical successful outcomes in bulk. Return the leases recorded, or none after a lock timeout."""
        if precedes_claim:
            self._notifier.notify_local()  # as late as possible, so that the claim does not overtake the outcomes
        try:
            return self._statement(
                conn,
                "close",
                lambda tx: bulk_close.close_group(
                    tx, worker, group, members, on_handover, precedes_claim=precedes_claim
                ),
            )
        except Exception as exc:
            if get_sqlstate(exc) != LOCK_NOT_AVAILABLE:
                raise
            return set()

    def _load_policies(self, conn: psycopg.Connection[Any], closings: Sequence[AttemptCompletion]) -> None:
        """Cache the retry policies of failed attempts, without which they cannot be recorded in bulk."""
        tx = PsycopgTx(conn, self._url.schema)
        for version in {c.lease.policy_version for c in closings if c.lease and c.outcome.kind not in SUCCESS}:
            with contextlib.suppress(RedriveError):  # missing or unreadable: those outcomes are recorded one by one
                policies.load_policy(tx, version)

    def _record_failures(
        self,
        conn: psycopg.Connection[Any],
        worker: int,
        batch_key: FailureBatchKey,
        failures: Sequence[Failure],
        on_handover: OnHandover,
    ) -> set[LeaseKey]:
        """Record similar failures in bulk. Return the leases recorded, or none after a lock timeout.

        ``batch_key.cause`` is set if the failures create dead letters.
        """
        try:
            recorded, now = self._statement(
                conn, "close", lambda tx: bulk_close.close_failures(tx, worker, batch_key, failures, on_handover)
            )
        except Exception as exc:
            if get_sqlstate(exc) != LOCK_NOT_AVAILABLE:
                raise
            return set()
        if batch_key.cause:
            failure_batches.report_dead_letters(recorded, batch_key.cause, now)
        return set(map(lease_key, recorded))

    def _record_individually(
        self, conn: psycopg.Connection[Any], worker: int, closings: Sequence[AttemptCompletion], on_handover: OnHandover
    ) -> list[CompletionStatus]:
        """Record outcomes one by one in a single transaction (``framed``), pipelined unless a pooler is in use."""

        def work(tx: PostgresTx) -> tuple[list[CompletionStatus], Callable[[], list[Row]]]:
            now: int = tx.rows(sql("clock_read"))[0][0]
            statuses = bulk_close.close_rest(tx, now, worker, closings)
            params = (turns.BATCH_SIZE, turns.OFFER_US)
            return statuses, PsycopgTx(conn, tx.schema).deferred_rows(sql("turns_hand_over"), params)

        with contextlib.nullcontext() if self._url.pooled else conn.pipeline():
            statuses, fetch_handover = self._statement(conn, "close", work, framed=True)
        on_handover(fetch_handover()[0][0])
        return statuses

    async def extend(self, worker: int, leases: Sequence[tuple[int, ...]], lease_us: int) -> set[int]:
        """Renew a worker's leases, and return the sequence numbers of the deliveries that it no longer holds."""
        return (await to_daemon_thread(self.extend_sync, worker, leases, lease_us)).lost

    def extend_sync(self, worker: int, leases: Sequence[tuple[int, ...]], lease_us: int) -> RenewalResult:
        """Send a worker's heartbeat and renew its leases, on a dedicated connection while it has any.

        Use a pooled connection if there are no leases, or if the server refuses the dedicated one.
        """
        work = self._extend_operation(worker, leases, lease_us)
        if not leases:
            self._heartbeats.expire_connections(0.0)
            return self._pooled_heartbeats.call(work)
        try:
            return self._heartbeats.call(work)
        except LedgerUnavailable as exc:
            if not was_refused(exc):
                raise
        return self._pooled_heartbeats.call(work)

    def _extend_operation(
        self, worker: int, leases: Sequence[tuple[int, ...]], lease_us: int
    ) -> Callable[[psycopg.Connection[Any], bool], RenewalResult]:
        """Build the database call that renews a worker's leases and reports those that were lost or not renewed."""
        columns = [array_literal(column) for column in zip(*sorted(leases), strict=True)]
        seqs, fences, starts = columns + ["{}"] * (3 - len(columns))
        params = (worker, seqs, fences, starts, lease_us, workers.name_of(worker))

        def work(conn: psycopg.Connection[Any], is_retry: bool) -> RenewalResult:
            rows = self._statement(conn, "extend", lambda tx: tx.rows(sql("extend_leases"), params))
            if not rows:
                raise Unregistered
            ((lost, untouched),) = rows
            return RenewalResult(set(lost), frozenset(untouched))

        return work
