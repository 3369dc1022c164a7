"""Record attempt outcomes: check the fencing token, then apply the state transition.

All functions run in the caller's transaction.
"""

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from redrive.domain.blame import MAX_BLOCK_US
from redrive.domain.decide import Decision, EntryKind, decide
from redrive.domain.delivery import (
    AFTER_SUCCESS,
    AttemptCompletion,
    CompletionStatus,
    DeadLetterCause,
    DeliverySnapshot,
    Disposition,
    HoldReason,
    Lane,
    Lease,
    LeaseKey,
    lease_key,
)
from redrive.domain.effect import stopped_at_checkpoint
from redrive.domain.handlers import is_http_job
from redrive.domain.job_options import options_of
from redrive.domain.limits import DEFAULT_BLOCK_US, blocked_until, blocks_destination
from redrive.domain.metrics import WorkerCounter
from redrive.domain.outcome import (
    DRAIN_EXCEEDED,
    SUCCESS,
    UNCHARGED,
    UNSTARTED,
    WORKER_LOST,
    Category,
    Flag,
    Outcome,
    OutcomeKind,
)
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.ports import heartbeat_interval_s
from redrive.domain.stack import stack_id
from redrive.ledger.lifecycle import deadlines, expiry, halt, holds
from redrive.ledger.lifecycle.dead_letter_feed import DeadLetterRef, announce_all
from redrive.ledger.lifecycle.dead_letter_log import DEAD_LETTER_LOGGER
from redrive.ledger.lifecycle.failure_callbacks import enqueue_callback
from redrive.ledger.lifecycle.outcome_writes import WRITES_REJECTED, try_writes
from redrive.ledger.lifecycle.reschedule import restore_place
from redrive.ledger.lifecycle.transitions import record_transition
from redrive.ledger.limits import adaptive_rate, limit_scopes
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tables.pools import expiry_time
from redrive.ledger.tables.stacks import store_stack
from redrive.ledger.tx import Params, Tx
from redrive.process.failpoint import hit

_MAX_BIGINT: Final = 2**63 - 1
"""Largest bigint. Retry-After is clamped to it so that a huge value cannot prevent recording the outcome."""


class StateRow(NamedTuple):
    """A row of the ``state_find`` statement."""

    disposition: int
    generation: int
    attempt: int
    max_attempts: int
    deadline_at: int
    fence: int
    leased_by: int | None
    leased_until: int | None
    started_at: int | None
    deferrals: int
    own_faults: int
    ambiguous: int
    cancel_requested: int
    hold: int
    last_category: str | None
    available_at: int
    handler: str
    tenant: str
    scope: str | None
    destination: str
    policy_version: int


def lock_state(tx: Tx, seq: int) -> StateRow | None:
    """Return a delivery's state and lock it until the transaction ends."""
    rows = tx.rows(sql("state_find"), (seq,))
    return StateRow._make(rows[0]) if rows else None


def _attempt_row(
    completion: AttemptCompletion, now: int, worker: int | None, next_at: int | None, flags: int
) -> Params:
    outcome = completion.outcome
    return (
        completion.seq,
        completion.fence,
        completion.generation,
        completion.attempt,
        worker,
        completion.started_at,
        max(now, completion.started_at),
        completion.duration_us,
        outcome.kind,
        outcome.category,
        outcome.status,
        None if outcome.retry_after_us is None else min(max(outcome.retry_after_us, 0), _MAX_BIGINT),
        next_at,
        completion.deferrals,
        int(flags),
        outcome.excerpt if outcome.error is None else outcome.error,  # an attempt that raised has no response
        outcome.location,
        outcome.message,
        stack_id(outcome.stack),
    )


def store_results(tx: Tx, closings: Iterable[AttemptCompletion]) -> None:
    """Store the return values of successes that this transaction has recorded."""
    if rows := [
        (completion.seq, result.json, result.omitted)
        for completion in closings
        if (result := completion.outcome.result)
    ]:
        tx.many(sql("result_insert"), rows)


def close_one(
    tx: Tx, now: int, worker: int | None, c: AttemptCompletion, row: StateRow | None = None
) -> CompletionStatus:
    """Record one attempt's outcome, after checking its fencing token against the delivery's current state.

    Pass ``row`` if the state is already read and locked.
    """
    row = row or lock_state(tx, c.seq)
    if row is None:
        return CompletionStatus.MISSING
    if is_current_lease(c, row):
        if row.cancel_requested and c.outcome.excerpt and tx.rows(sql("payload_erased_at"), (c.seq,)):
            c = c._replace(outcome=replace(c.outcome, excerpt=None))  # the response may quote the erased payload
        c = _with_writes_applied(tx, now, c, row)
        retry_state = _retry_state(row)
        if c.outcome.category in UNSTARTED and c.outcome.flags & Flag.TOLD_TO_WAIT:
            ((unstarted,),) = tx.rows(sql("attempts_unstarted"), (c.seq, row.generation, row.attempt))
            retry_state = retry_state._replace(unstarted=unstarted)
        policy = load_policy(tx, row.policy_version)
        # Choose between finishing, retrying and dead-lettering. ``c.u`` is the random number for jitter.
        decision = decide(retry_state, c.outcome, policy, now, c.u)
        extension_us = 0
        if decision.cause is DeadLetterCause.AGE_EXHAUSTED and (
            extension_us := deadlines.owed_extension_us(tx, now, c.seq)
        ):
            # The delivery was claimed before its deadline had been extended for a pause.
            retry_state = retry_state._replace(deadline_at=row.deadline_at + extension_us)
            decision = decide(retry_state, c.outcome, policy, now, c.u)
        is_aged = decision.entry is EntryKind.DEFERRAL and decision.cause is DeadLetterCause.AGE_EXHAUSTED
        if is_aged and expiry_time(tx, c.seq) is not None:  # expires replaces max_age until the job starts
            decision = replace(decision, disposition=Disposition.WAITING, cause=None)
        replay = _replay_to_withdraw_to(tx, c.seq, row, decision)
        # Its replay has stopped or it expired before any attempt, so reopen its previous dead letter.
        if replay is not None:
            decision = replace(decision, disposition=Disposition.DEAD, hold=HoldReason.NONE)
            _apply_decision(tx, now, worker, c, row, decision, policy, create_dead_letter=False)
            halt.reopen_dead_letter(tx, now, replay, c.seq, row.generation, c.fence)
            return CompletionStatus.APPLIED
        _apply_decision(tx, now, worker, c, row, decision, policy)
        if extension_us and decision.disposition is Disposition.WAITING:
            deadlines.extend_deadline(tx, now, c.seq, extension_us)
        if c.outcome.category is Category.EXPIRED and decision.disposition is Disposition.WAITING:
            expiry.expire_or_keep(tx, now, c.seq)
        return CompletionStatus.APPLIED
    return _handle_late_outcome(tx, now, c, row)


def _with_writes_applied(tx: Tx, now: int, c: AttemptCompletion, row: StateRow) -> AttemptCompletion:
    """Apply an outcome's writes, and return the outcome to record. A cancellation overrides a failure's writes."""
    if row.cancel_requested and c.outcome.kind not in SUCCESS:
        return c
    return c if try_writes(tx, now, c) else c._replace(outcome=WRITES_REJECTED)


def _replay_to_withdraw_to(tx: Tx, seq: int, row: StateRow, decision: Decision) -> halt.RequeuedGeneration | None:
    """Return a replayed delivery's replay if the delivery must revert to a dead letter unattempted, or else None.

    This applies if the replay is halted or ended, or if the delivery has expired. The ledger is queried only when the
    first attempt of a replayed delivery is deferred.
    """
    is_first_deferral = row.generation > 0 and row.attempt == 1 and decision.entry is EntryKind.DEFERRAL
    if not is_first_deferral or decision.disposition is Disposition.CANCELLED:
        return None
    replay = halt.find_unattempted_replay(tx, seq, row.generation)
    return replay if replay and (replay.stopped or decision.disposition is Disposition.DEAD) else None


def is_current_lease(c: AttemptCompletion, row: StateRow) -> bool:
    """Return whether the outcome belongs to the delivery's current lease."""
    return c.fence == row.fence and c.started_at == row.started_at and row.disposition == Disposition.LEASED


def close_held(tx: Tx, now: int, c: AttemptCompletion) -> CompletionStatus:
    """Record an attempt's outcome only if the attempt still holds the delivery's lease.

    Otherwise write nothing and return ``CompletionStatus.EVIDENCE``.
    """
    row = lock_state(tx, c.seq)
    if row is None or not is_current_lease(c, row):
        return CompletionStatus.EVIDENCE
    return close_one(tx, now, row.leased_by, c)


def completion_operation(
    lease: Lease, outcome: Outcome, u: float, duration_us: int
) -> Callable[[Tx, int], CompletionStatus]:
    """Return an operation that records a success in a handler's own transaction, if the attempt holds its lease."""
    completion = AttemptCompletion.of(lease, outcome, u, duration_us)

    def operation(tx: Tx, now: int) -> CompletionStatus:
        if tx.dialect == "postgres":
            result = _complete_on_postgres(tx, completion, lease.leased_until - lease.started_at)
        else:
            result = close_held(tx, now, completion)
        hit("close_in.before_commit")
        return result

    return operation


def _complete_on_postgres(tx: Tx, completion: AttemptCompletion, lease_us: int) -> CompletionStatus:
    """Do the work of :func:`close_held` for a success in one statement, which suits every isolation level."""
    outcome, heartbeat_us = completion.outcome, round(heartbeat_interval_s(lease_us / 1e6) * 1e6)
    attempt = (completion.seq, completion.fence, completion.started_at, completion.duration_us)
    success = (outcome.kind.value, str(outcome.category), int(outcome.flags), int(Flag.LATE))
    params = (*attempt, *success, int(AFTER_SUCCESS[outcome.kind]), heartbeat_us)
    if not tx.rows(sql("complete_in_handler"), params)[0][0]:
        return CompletionStatus.EVIDENCE
    store_results(tx, [completion])
    return CompletionStatus.APPLIED


def _retry_state(row: StateRow) -> DeliverySnapshot:
    return DeliverySnapshot(
        Disposition(row.disposition),
        row.attempt,
        row.max_attempts,
        row.deadline_at,
        row.own_faults,
        bool(row.ambiguous),
        bool(row.cancel_requested),
        generation=row.generation,
    )


def lock_blocked_scopes(tx: Tx, closings: Sequence[AttemptCompletion], states: Mapping[int, StateRow]) -> None:
    """Lock all limit scopes that these outcomes will block, up front, to avoid deadlocks."""
    throttled_targets = {
        (row.handler, row.destination)
        for completion in closings
        if blocks_destination(completion.outcome)
        and (row := states.get(completion.seq)) is not None
        and row.destination
        and is_current_lease(completion, row)
    }
    limit_scopes.lock_rows(tx, made={limit_scopes.throttling_scope(tx, *target) for target in throttled_targets})


def _block_destination(tx: Tx, now: int, completion: AttemptCompletion, row: StateRow, policy: ResolvedPolicy) -> None:
    """Stop sending to a destination that is rate limiting us, until its Retry-After time or for a default period.

    The block covers all destinations in its credential scope, which share an account. Without Retry-After, an existing
    adaptive rate limit slows the requests instead. An internal destination is blocked briefly, and only once workers'
    reports show that it is overloaded for everybody.
    """
    wait_us = min(completion.outcome.retry_after_us or DEFAULT_BLOCK_US, policy.retry_after_cap)
    if is_http_job(row.handler):
        if not tx.rows(sql("breaker_overloaded"), (row.destination, now)):
            return
        wait_us = min(wait_us, MAX_BLOCK_US)
    scope = limit_scopes.throttling_scope(tx, row.handler, row.destination)
    if not completion.outcome.retry_after_us and adaptive_rate.is_adaptive(tx, scope):
        return
    limit_scopes.block(tx, now, scope, blocked_until(now, wait_us, completion.u), completion.outcome.category)


def _apply_decision(
    tx: Tx,
    now: int,
    worker: int | None,
    completion: AttemptCompletion,
    row: StateRow,
    decision: Decision,
    policy: ResolvedPolicy,
    *,
    create_dead_letter: bool = True,
) -> None:
    """Write a finished attempt to the history and move its delivery to the state that the retry rule chose.

    A deferred attempt is recorded as a transition instead. A delivery that has finally failed gets a dead letter.
    """
    decision.copy_to(completion.receipt)
    counts_as_attempt = decision.entry is EntryKind.ATTEMPT
    is_waiting = decision.disposition is Disposition.WAITING
    keeps_place = is_waiting and stopped_at_checkpoint(decision)
    # A delivery withdrawn to its replay keeps its delay, so it is not released again any earlier.
    next_at = now + decision.delay_us if is_waiting or not create_dead_letter else None
    if counts_as_attempt:
        late_flag = (
            Flag.LATE if row.leased_until is not None and now >= row.leased_until and worker == row.leased_by else 0
        )
        if completion.outcome is WORKER_LOST or completion.outcome is DRAIN_EXCEEDED:
            late_flag = 0
        assert row.started_at is not None  # always set while leased
        stored_completion = completion._replace(
            deferrals=row.deferrals,
            attempt=row.attempt,
            generation=row.generation,
            started_at=row.started_at,
        )
        tx.post(
            sql("attempt_insert"), _attempt_row(stored_completion, now, worker, next_at, decision.flags | late_flag)
        )
        store_results(tx, [completion])
        store_stack(tx, now, completion.seq, completion.outcome.stack)
        if row.destination and blocks_destination(completion.outcome):
            _block_destination(tx, now, completion, row, policy)
        if decision.flags & Flag.RECEIVER_DUPLICATE:
            tx.post(sql("receiver_duplicate_add"), (json.dumps({completion.seq: 1}),))
    elif row.deferrals == 0 or row.last_category != decision.category or decision.hold:
        # Repeated deferrals are coalesced: the count is on the state row, then on the attempt that follows.
        kind = "interrupted" if completion.outcome.kind is OutcomeKind.INTERRUPTED else "deferred"
        record_transition(tx, now, completion.seq, kind, row.generation, completion.fence, decision.category)
    tx.post(
        sql("state_close"),
        (
            completion.seq,
            completion.fence,
            int(decision.disposition),
            decision.attempt,
            next_at if next_at is not None else row.available_at,
            int(Lane.RETRY) if counts_as_attempt and is_waiting and not keeps_place else None,
            int(decision.hold),
            0 if counts_as_attempt else row.deferrals + 1,
            int(decision.ambiguous),
            decision.category,
            0 if counts_as_attempt else row.own_faults + (completion.outcome.category is Category.OWN_FAULT),
        ),
    )
    if keeps_place:
        restore_place(tx, now, completion.seq, row.available_at)
    if decision.hold is HoldReason.DESTINATION_DISABLED and is_waiting:
        _release_if_enabled(tx, now, completion.seq, row.destination)
    if decision.disposition is Disposition.DEAD and create_dead_letter:
        assert decision.cause is not None
        insert_dead_letter(
            tx,
            now,
            completion.seq,
            row,
            decision.cause,
            decision.category,
            decision.ambiguous,
            completion.outcome.error,
            has_failure_line=completion.has_failure_line,
            is_handled=completion.outcome.writes is not None and completion.outcome.kind is OutcomeKind.PERMANENT,
        )
    elif decision.disposition is Disposition.CANCELLED:
        record_transition(tx, now, completion.seq, "cancelled", row.generation, completion.fence, decision.category)


def _release_if_enabled(tx: Tx, now: int, seq: int, destination: str) -> None:
    """Release a delivery that was just held for a disabled destination, if the destination is now enabled.

    The destination may have been enabled after the worker checked it, and nothing else would remove the hold.
    """
    row = destinations.find(tx, destination)
    if row is not None and row.enabled:
        holds.hold_waiting(tx, now, destination, seq - 1, 1, hold=False, actor="redrive", reason="enabled")


def insert_dead_letter(
    tx: Tx,
    now: int,
    seq: int,
    row: StateRow,
    cause: DeadLetterCause,
    category: str,
    ambiguous: bool,
    error: str | None = None,
    *,
    failed_at: int | None = None,
    has_failure_line: bool = False,
    is_handled: bool = False,
) -> None:
    """Insert a dead letter for the current generation with its failure callback, and announce it after the commit.

    ``failed_at`` is the time at which an imported message failed in its consumer. ``is_handled`` omits the callback.
    """
    ((attempts, first_at, last_at, on_failure, encoded_options, delivery_id),) = tx.rows(
        sql("attempt_span"), (seq, row.generation)
    )
    tx.post(
        sql("dead_letter_insert"),
        (
            seq,
            row.generation,
            row.handler,
            row.tenant,
            row.scope,
            row.destination,
            cause,
            category,
            attempts,
            first_at,
            failed_at or last_at,
            int(ambiguous),
            row.policy_version,
            now,
        ),
    )
    if tx.dialect == "sqlite":  # with a single writer, the shared counter causes no lock contention
        tx.post(sql("work_counter_add"), (json.dumps([[WorkerCounter.DEATHS, "", "", "", 1]]), 0, now))
    if cause is DeadLetterCause.IMPORTED:
        return  # the import reports its totals
    options = options_of(encoded_options)
    if not is_handled and (callback := options.on_failure or on_failure):
        enqueue_callback(tx, now, seq, row.generation, row.fence, callback, options)
    last_result = category if error is None else f"{category} ({error})"
    tx.after_commit.append(
        partial(
            DEAD_LETTER_LOGGER.log,
            delivery_id,
            row.handler,
            cause,
            last_result,
            has_failure_line,
            row.tenant,
            row.destination,
        )
    )
    tx.after_commit.append(partial(announce_all, [DeadLetterRef(delivery_id, row.generation, now)]))


def finish_waiting(
    tx: Tx, seq: int, row: StateRow, disposition: Disposition, category: str, *, ambiguous: bool
) -> None:
    """Move a delivery that is not leased to a final state, keeping its attempt and deferral counts."""
    params = (
        seq,
        row.fence,
        int(disposition),
        row.attempt,
        row.available_at,
        None,
        int(HoldReason.NONE),
        row.deferrals,
    )
    tx.post(sql("state_close"), (*params, int(ambiguous), category, row.own_faults))


def recorded_outcome(tx: Tx, lease: LeaseKey) -> str | None:
    """Return the kind of outcome recorded for a lease's attempt, or None if there is none."""
    seq, fence, started_at = lease
    return next((kind for kind, start in tx.rows(sql("attempt_find"), (seq, fence)) if start == started_at), None)


def _was_deferred(tx: Tx, completion: AttemptCompletion, row: StateRow) -> bool:
    """Return whether an outcome repeats a deferral or interruption, which ends a lease without an attempt row."""
    has_ended = 0 < completion.fence < row.fence or (
        completion.fence == row.fence > 0 and row.disposition != Disposition.LEASED
    )
    return (
        completion.outcome.kind in UNCHARGED
        and has_ended
        and not tx.rows(sql("attempt_find"), (completion.seq, completion.fence))
    )


def _handle_late_outcome(tx: Tx, now: int, completion: AttemptCompletion, row: StateRow) -> CompletionStatus:
    """Handle an outcome that arrives after its lease has ended, for example from a worker that was presumed lost.

    A repeated outcome is ignored. A new one can finish the delivery if it has not been leased again since
    (``LATE_ACCEPTED``). Otherwise it is only noted in the history (``EVIDENCE``).
    """
    recorded_kind = recorded_outcome(tx, lease_key(completion))
    if recorded_kind is None:
        return CompletionStatus.ALREADY if _was_deferred(tx, completion, row) else CompletionStatus.UNKNOWN_LEASE
    if recorded_kind == completion.outcome.kind:
        return CompletionStatus.ALREADY
    is_current = completion.fence == row.fence and row.disposition != Disposition.LEASED
    policy = load_policy(tx, row.policy_version)
    decision = decide(_retry_state(row), completion.outcome, policy, now, completion.u) if is_current else None
    if decision is not None and decision.disposition != row.disposition and try_writes(tx, now, completion):
        finish_waiting(tx, completion.seq, row, decision.disposition, completion.outcome.category, ambiguous=False)
        record_transition(
            tx,
            now,
            completion.seq,
            f"late_{completion.outcome.kind}",
            row.generation,
            completion.fence,
            completion.outcome.category,
        )
        store_results(tx, [completion])
        return CompletionStatus.LATE_ACCEPTED
    kind = f"evidence_{completion.outcome.kind}"
    for transition_kind in (kind, f"late_{completion.outcome.kind}"):
        if tx.rows(
            sql("transition_known"), (completion.seq, transition_kind, completion.fence, completion.outcome.category)
        ):
            return CompletionStatus.ALREADY
    record_transition(tx, now, completion.seq, kind, row.generation, completion.fence, completion.outcome.category)
    return CompletionStatus.EVIDENCE
