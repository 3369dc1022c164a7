"""Withdraw replayed deliveries that have not been attempted, when they expire or the replay is halted or ended.

A withdrawn delivery becomes dead again and its previous dead letter is reopened. A hold would not be enough, because an
operator, a returning worker or enabling the destination could remove it. All functions run in the caller's transaction.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.domain.delivery import DeadLetterState, Disposition, HoldReason, ReasonCode
from redrive.domain.release import ReplayState
from redrive.ledger.lifecycle.cancel import LockedDelivery, cancel
from redrive.ledger.lifecycle.transitions import record_transition, record_transitions
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import counters, message_copies, replay_plans
from redrive.ledger.tables.history import BY_OPERATOR
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Params, Tx, int_array

WITHDRAWN: Final = "withdrawn"
"""Kind of the history entry for a withdrawn delivery."""
EXPIRED_WHILE_HALTED: Final = "age"
"""Category of a ``withdrawn`` entry if the delivery expired while the replay was running."""
HELD: Final = "held"
"""Skip reason for a delivery that an operator was holding when the replay was halted. Replaying it needs a new plan."""


class RequeuedGeneration(NamedTuple):
    """The replay that requeued a delivery which has not been attempted since."""

    redrive: str
    state: str
    decided_by: str | None
    decided_why: str | None
    letter: int
    """Number of the replayed dead letter."""

    @property
    def stopped(self) -> bool:
        """Whether the replay is halted or ended, so that none of its deliveries may start."""
        return self.state != ReplayState.RELEASING


def find_unattempted_replay(tx: Tx, seq: int, generation: int) -> RequeuedGeneration | None:
    """Return the replay that requeued a delivery, or None if there is none or an attempt has been made since.

    The caller must have locked the delivery, so that a concurrent halt cannot finish before this transaction ends.
    """
    rows = tx.rows(sql("replay_unattempted"), (seq, generation)) if generation else []
    return RequeuedGeneration(*rows[0]) if rows else None


def reopen_dead_letter(tx: Tx, now: int, opened: RequeuedGeneration, seq: int, generation: int, fence: int) -> None:
    """Reopen the previous dead letter of a replayed delivery that expired or was returned unstarted.

    ``opened`` is the replay that requeued it, and ``fence`` is the fencing token of its latest lease. The caller must
    already have marked the delivery dead. The replay updates its counts in its next step.
    """
    # The category, actor and reason for the delivery's history.
    entry: Params = (EXPIRED_WHILE_HALTED, None, "expired before its first attempt")
    if opened.stopped:
        entry = (None, opened.decided_by, f"{opened.redrive} is {opened.state}: {opened.decided_why}"[:1000])
    tx.run(sql("replay_letters"), (int_array(tx, [opened.letter]), DeadLetterState.OPEN.value))
    record_transition(tx, now, seq, WITHDRAWN, generation, fence, *entry)


def withdraw(tx: Tx, now: int, replay: ReplayView, state: ReplayState, actor: str, reason: str) -> set[int]:
    """Turn a stopped replay's unstarted deliveries, including held ones, back into open dead letters.

    A plan that creates deliveries, such as a resend, cancels the unstarted ones. Resuming it creates new ones.

    The caller must have locked the replay and halted or ended it, in this transaction or an earlier one.

    Returns the seqs of deliveries that were skipped because another transaction had locked them. If there are any, call
    again after committing: until the commit, a worker cannot see that the replay has stopped and may requeue them.
    """
    prefer_index_scans(tx)  # allow sorting, because an index in delivery order would scan every replay's items
    locked_seqs = {row[0] for row in tx.rows(sql("replay_unbegun_lock"), (replay.number,))}
    prefer_index_scans(tx, sort=False)
    unstarted = replay_plans.unstarted_deliveries(tx, replay.number, resend=replay.creates_deliveries)
    withdrawn = [item for item in unstarted if item.seq in locked_seqs and item.disposition == Disposition.WAITING]
    contended_seqs = {item.seq for item in unstarted if item.seq not in locked_seqs}
    if not withdrawn:
        return contended_seqs
    reason = f"{replay.id} is {state}: {reason}"[:1000]
    held_ids = [item.letter for item in withdrawn if item.hold == HoldReason.OPERATOR]
    pending_ids = [item.letter for item in withdrawn if item.hold != HoldReason.OPERATOR]
    if replay.creates_deliveries:
        copies = [LockedDelivery(item.seq, item.disposition, item.generation, item.fence) for item in withdrawn]
        cancel(tx, now, copies, actor, reason, code=ReasonCode.REPLAY_STOPPED)
        if pending_ids:
            tx.many(sql("resend_item_set"), [(replay.number, item, "to_go", None, now, 0) for item in pending_ids])
        for position in held_ids:  # an imported message's dead letter takes over the hold on its copy
            ((_, _, original_id, *_),) = tx.rows(sql("resend_items"), (replay.number, position - 1, 1))
            if original_id and (original := message_copies.find_original(tx, original_id)):
                tx.run(sql("letters_note"), (original.open_dead_letter, "held", now, BY_OPERATOR, actor, reason))
    else:
        tx.run(sql("replay_withdraw"), (int_array(tx, sorted(item.seq for item in withdrawn)),))
        dead_letter_ids = int_array(tx, (item.letter for item in withdrawn))
        tx.run(sql("replay_letters"), (dead_letter_ids, DeadLetterState.OPEN.value))
        deliveries = [(item.seq, item.generation, item.fence) for item in withdrawn]
        record_transitions(tx, now, deliveries, WITHDRAWN, actor, reason)
        _set_item_states(tx, now, replay, pending_ids, "to_go", None)
    _set_item_states(tx, now, replay, held_ids, "skipped", HELD)
    tx.run(
        sql("replay_withdrawn"),
        (replay.number, len(pending_ids), len(held_ids), min(pending_ids, default=replay_plans.MAX_NUMBER) - 1),
    )
    counters.add_replay_outcomes(tx, now, {"skipped": len(held_ids)}, shard=1)  # an enclosing step uses shard 0
    return contended_seqs


def _set_item_states(
    tx: Tx, now: int, replay: ReplayView, item_ids: Sequence[int], state: str, reason: str | None
) -> None:
    """Set the state of a replay's items, such as pending (``to_go``) or skipped."""
    if item_ids:
        tx.run(sql("replay_items_set"), (replay.number, int_array(tx, item_ids), state, reason, now))
