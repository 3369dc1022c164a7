"""Reclaim expired leases and dead-letter deliveries that exceed their maximum age, in the caller's transaction."""

import logging
import sys
from collections.abc import Callable, Collection, Sequence

from redrive.domain.delivery import (
    AttemptCompletion,
    DeadLetterCause,
    Disposition,
    FailureReceipt,
    HoldReason,
    ReapedAttempt,
)
from redrive.domain.handlers import executor_of, runs_user_code
from redrive.domain.outcome import DRAIN_EXCEEDED, WORKER_LOST, Category, Outcome
from redrive.domain.ports import ReapResult, no_grace_period
from redrive.errors import RedriveError
from redrive.ledger.lifecycle import deadlines, expiry, halt
from redrive.ledger.lifecycle.cancel import cancel, lock_deliveries
from redrive.ledger.lifecycle.close import (
    StateRow,
    close_one,
    finish_waiting,
    insert_dead_letter,
    lock_state,
)
from redrive.ledger.lifecycle.transitions import record_transition
from redrive.ledger.limits import pauses
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.workers import live_workers
from redrive.ledger.tx import Row, Tx, int_array

_log = logging.getLogger("redrive.ledger")


def reap(
    tx: Tx,
    now: int,
    limit: int,
    u: Sequence[float],
    own_routes: Collection[tuple[str, int]],
    lost_by: Callable[[int], int] = no_grace_period,
) -> ReapResult:
    """Fail the attempts of lost workers under the normal retry policy, and expire overdue waiting deliveries.

    ``lost_by`` gives the cutoff for treating an expired lease as lost; see :meth:`WorkLedger.reap`. ``own_routes`` has
    the caller's (handler, envelope version) pairs. With those of live workers, they identify deliveries that expired
    because no worker could run them. ``u`` has random numbers for jitter and is cycled through.

    A delivery under an operator's hold, or a pause that stops aging, has its deadline extended instead of expiring.
    """
    known = frozenset(own_routes).union(*(worker.routes for worker in live_workers(tx, now)))
    handlers = {handler for handler, _ in known}
    is_aging_stopped = pauses.is_aging_stopped(tx)
    extended_count = 0
    attempts: list[ReapedAttempt] = []

    def reap_lost(index: int, lease: Row) -> None:
        if attempt := _record_loss(tx, now, lease, _outcome_of(tx, lease), u[index % len(u)]):
            attempts.append(attempt)

    def targets(outcome: Outcome) -> tuple[tuple[str, str], ...]:
        return tuple((attempt.handler, attempt.destination) for attempt in attempts if attempt.outcome is outcome)

    def expire_aged(_: int, waiting: Row) -> None:
        nonlocal extended_count
        seq, envelope_version, hold, can_expire = waiting
        if (can_expire and expiry.expire_or_keep(tx, now, seq)) or (
            (is_aging_stopped or hold) and deadlines.credit_paused_time(tx, now, seq)
        ):
            extended_count += 1
            return
        expire(tx, now, seq, lambda row: _unattempted_category(row, envelope_version, handlers, known))

    prefer_index_scans(tx, sort=False)
    cutoff = lost_by(now)
    # During a grace period, reap only the leases that had expired by the last worker activity before the cutoff.
    if cutoff < now:
        cutoff = tx.rows(sql("worker_there"), (cutoff,))[0][0] or 0
    lease_count = _process_expired(tx, sql("reap_leases"), cutoff, limit, reap_lost)
    aged_count = _process_expired(tx, sql("reap_ages"), now, limit, expire_aged)
    checked_count, expired_count = expiry.run_checks(tx, now, limit)
    return ReapResult(
        lease_count,
        aged_count - extended_count + expired_count,
        more=limit in (lease_count, aged_count, checked_count),
        lost=targets(WORKER_LOST),
        interrupted=targets(DRAIN_EXCEEDED),
        attempts=tuple(attempts),
    )


def reap_lease(tx: Tx, now: int, seq: int, expired_by: int) -> None:
    """Record one delivery's running attempt as lost, if its lease expires by the time ``expired_by``."""
    tx.rows(sql("state_find"), (seq,))  # locks the row
    for lease in tx.rows(sql("reap_lease"), (seq, expired_by)):
        _record_loss(tx, now, lease, _outcome_of(tx, lease), 0.0)


def abandon(tx: Tx, now: int, seqs: Sequence[int], actor: str, reason: str) -> None:
    """Cancel deliveries that no worker will ever report on. A running attempt is recorded as lost."""
    deliveries = lock_deliveries(tx, seqs)
    cancel(tx, now, deliveries, actor, reason)
    for delivery in deliveries:
        if delivery.disposition == Disposition.LEASED:
            reap_lease(tx, now, delivery.seq, sys.maxsize)


def _outcome_of(tx: Tx, lease: Row) -> Outcome:
    """Return the outcome of an expired lease.

    A stopping worker cannot record this itself: its threads run until the process exits, and a retry could overlap.
    """
    return DRAIN_EXCEEDED if tx.rows(sql("reap_was_shut_down"), (lease[0],)) else WORKER_LOST


def _record_loss(tx: Tx, now: int, lease: Row, outcome: Outcome, jitter_sample: float) -> ReapedAttempt | None:
    """Record the unknown outcome of an attempt that no worker will finish. Return None if the delivery is gone."""
    seq, fence, generation, attempt, started_at, deferrals, worker = lease
    completion = AttemptCompletion(
        seq, fence, generation, attempt, started_at, deferrals, outcome, jitter_sample, max(0, now - started_at)
    )
    receipt = FailureReceipt(has_line=False, has_line_if_dead=False)  # only some callers log the result
    receipt.status = close_one(tx, now, worker, completion._replace(receipt=receipt))
    if (row := lock_state(tx, seq)) is None:
        return None
    if outcome is WORKER_LOST:
        _mark_for_isolation(tx, seq, generation, row)
    *_, delivery_id = tx.rows(sql("attempt_span"), (seq, generation))[0]
    return ReapedAttempt(
        delivery_id, row.handler, row.tenant, row.destination, generation, attempt, row.max_attempts, outcome, receipt
    )


def _mark_for_isolation(tx: Tx, seq: int, generation: int, row: StateRow) -> None:
    """Mark a delivery that may have crashed its worker to run in an isolated process next time.

    User code is isolated after the first lost worker. A webhook runs no user code, so it is isolated after the second.
    Any other outcome of the isolated attempt clears the mark.
    """
    if row.disposition != Disposition.WAITING:
        return
    if runs_user_code(row.handler, row.destination) or tx.rows(sql("solo_losses"), (seq, generation))[0][0] > 1:
        tx.post(sql("solo_mark"), (seq,))


def _process_expired(tx: Tx, query: str, cutoff: int, limit: int, process: Callable[[int, Row], None]) -> int:
    """Call ``process`` on up to ``limit`` rows that expired by the time ``cutoff``, and return the number processed.

    Each row has its own savepoint, so one rejected change does not block the others.
    """
    processed = failed = 0
    while processed < limit and (rows := tx.rows(query, (cutoff, limit - processed, failed))):
        for row in rows:
            try:
                with tx.savepoint():
                    process(processed, row)
            except Exception as exc:
                if not (isinstance(exc, RedriveError) or tx.refused(exc)):
                    raise
                if not failed:
                    _log.error("cannot expire delivery %d or its lease: %s", row[0], exc)
                failed += 1
            else:
                processed += 1
    return processed


def _unattempted_category(
    row: StateRow, envelope_version: int, handlers: set[str], known_routes: frozenset[tuple[str, int]]
) -> str | None:
    if executor_of(row.handler) not in handlers:
        return Category.UNKNOWN_HANDLER
    if (executor_of(row.handler), envelope_version) not in known_routes:
        return Category.UNDECODABLE
    return Category.DESTINATION_DISABLED if row.hold == HoldReason.DESTINATION_DISABLED else row.last_category


def expire(tx: Tx, now: int, seq: int, why_unattempted: Callable[[StateRow], str | None]) -> None:
    """Dead-letter a waiting delivery that exceeded its maximum age. If it was never attempted, record why."""
    row = StateRow._make(tx.rows(sql("state_find"), (seq,))[0])
    replay = halt.find_unattempted_replay(tx, seq, row.generation) if row.attempt == 0 else None
    # A replayed delivery that expires before its first attempt gets its previous dead letter back, not a new one.
    if replay is not None:
        tx.run(sql("replay_withdraw"), (int_array(tx, [seq]),))
        halt.reopen_dead_letter(tx, now, replay, seq, row.generation, row.fence)
        return
    category = (row.last_category if row.attempt else why_unattempted(row)) or Category.AGE
    record_transition(tx, now, seq, "expired", row.generation, row.fence, category)
    ambiguous = bool(row.ambiguous)
    finish_waiting(tx, seq, row, Disposition.DEAD, category, ambiguous=ambiguous)
    insert_dead_letter(tx, now, seq, row, DeadLetterCause.AGE_EXHAUSTED, category, ambiguous)
