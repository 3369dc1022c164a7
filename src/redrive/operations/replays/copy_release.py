"""Publishing copies of imported messages, and closing the dead letters that they replace.

Closing a dead letter is final, and a halt cancels the copies that have not started. A plan therefore keeps each
original open, and out of other plans, until its copy has a result.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from redrive.domain.delivery import DeadLetterState, Disposition, EnqueueResult, NewDelivery
from redrive.domain.identity import to_text
from redrive.domain.recovery import ExclusionReason
from redrive.ledger.base import EnqueueRequest, Ledger
from redrive.ledger.lifecycle.dead_letters import discard
from redrive.ledger.lifecycle.successor import Succession, create_successor, load_predecessor, precede_newer
from redrive.ledger.lifecycle.task_letters import close_duplicates, lock_queues
from redrive.ledger.lifecycle.transitions import record_resent, record_transition
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.statements import sql
from redrive.ledger.stats.replay_scan import ReleaseCandidate
from redrive.ledger.tables import foreign_letters, message_copies, replay_plans
from redrive.ledger.tables.message_copies import Original, PreparedCopy
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tables.resends import COPY_OF, RESEND
from redrive.ledger.tx import Tx


def enqueue_copy(tx: Tx, now: int, ledger: Ledger, copy: PreparedCopy, kind: Succession = Succession.COPY) -> int:
    """Enqueue a copy as the successor of its original, and return the copy's seq."""

    def store(item: NewDelivery) -> EnqueueResult:
        request = EnqueueRequest(ENGINES_PATH, ENGINES_PATH, [item], is_ordered=item.ordering is not None)
        return ledger.submit_own(tx, now, request)[0]

    result = create_successor(tx, kind, load_predecessor(tx, copy.original_seq), copy.delivery, store)
    message_copies.record_lineage(tx, result.seq, copy)
    record_transition(tx, now, result.seq, COPY_OF, 0, 0, copy.original_id)
    return result.seq


def release(tx: Tx, now: int, ledger: Ledger, view: ReplayView, items: Sequence[ReleaseCandidate]) -> int:
    """Enqueue a copy for each item that is still eligible, and return the count."""
    originals = {item.number: message_copies.find_original(tx, item.original or "") for item in items}
    dead_letters = [original.open_dead_letter for original in originals.values() if original]
    lock_queues(tx, (original.destination for original in originals.values() if original))
    still_open = {
        status.letter
        for status in replay_plans.lock_dead_letters(tx, [number for number in dead_letters if number is not None])
        if status.letter_state == DeadLetterState.OPEN
    }
    queues, in_flight, created = foreign_letters.queues(tx), message_copies.in_flight(tx, view.number), []
    duplicates = close_duplicates(tx, now, [original.seq for original in originals.values() if original])
    at = max(now, view.decided_at or 0)  # this transaction may be older than the resume that it waited for
    for item in items:
        original = originals[item.number]
        if original is not None and original.open_dead_letter not in still_open:
            original = original._replace(open_dead_letter=None)
        reason = ExclusionReason.ELSEWHERE.value if item.original in in_flight else find_skip_reason(view, original)
        if reason is None and original is not None and original.seq in duplicates:
            reason = ExclusionReason.DUPLICATE.value
        if reason is not None or original is None:
            tx.post(sql("resend_item_set"), (view.number, item.number, "skipped", reason, at, 0))
            continue
        copy = message_copies.prepare(tx, now, original, queues[item.destination])
        policy = replace(copy.delivery.policy, max_attempts=min(copy.delivery.policy.max_attempts, view.attempts))
        # The lowest priority keeps new messages ahead of the plan's.
        seq = enqueue_copy(tx, now, ledger, copy._replace(delivery=copy.delivery._replace(policy=policy, priority=3)))
        cause, copy_id = (view.author, view.reason), to_text("dlv", copy.delivery.delivery_id)
        record_transition(tx, now, seq, RESEND, 0, 0, view.id, *cause)
        record_resent(tx, now, original.id, copy_id, *cause)
        tx.post(sql("resend_item_set"), (view.number, item.number, "under_way", None, at, seq))
        created.append(seq)
    precede_newer(tx, now, created)
    return len(created)


def find_skip_reason(view: ReplayView, original: Original | None) -> str | None:
    """Return the reason not to copy a planned message, or None if it can be copied."""
    if original is None:
        return ExclusionReason.PAYLOAD_DELETED.value
    if original.open_dead_letter is not None:
        return None
    if original.disposition == Disposition.DEAD:
        return "closed"
    is_delivered = original.disposition in (Disposition.DELIVERED, Disposition.NO_OP)
    return None if is_delivered and view.target_queue is None else "brought_back"


def close_originals(tx: Tx, now: int, view: ReplayView, positions: Iterable[int]) -> None:
    """Close the open dead letters of the items at ``positions``, whose copies were delivered or failed."""
    entries = {}
    for position in positions:
        ((_, queue, original_id, copy_id, *_),) = tx.rows(sql("resend_items"), (view.number, position - 1, 1))
        original = message_copies.find_original(tx, original_id)
        if original is not None and original.open_dead_letter is not None:
            sent_as = f" as {to_text('dlv', bytes(copy_id))}" if copy_id else ""
            reason = f"sent to queue {queue}{sent_as} in {view.id}"
            entries[original.open_dead_letter] = ("discarded", now, None, view.author, reason)
    discard(tx, entries)
