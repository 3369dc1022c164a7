"""Decide whether finished work may run again. Every replay, recovery, correction and backfill applies these rules.

Most withdrawals are final states: a cancelled delivery or a closed dead letter. The others leave the dead letter open,
and are found by :func:`find_withdrawn`. A hold is not final, but it outlasts the delivery: see :func:`find_held`.
"""

from collections.abc import Collection, Sequence
from functools import cache, partial

from redrive.domain.delivery import DeadLetterState, Disposition
from redrive.domain.event_filter import filter_matches
from redrive.domain.handlers import QUEUE_PREFIX
from redrive.domain.identity import to_text
from redrive.domain.recovery import ExclusionReason
from redrive.domain.release import ReplayState
from redrive.ledger.statements import sql
from redrive.ledger.tables import message_copies, replay_plans
from redrive.ledger.tables.destinations import REMOVED_SUFFIX
from redrive.ledger.tables.replay_plans import DeadLetterStatus
from redrive.ledger.tables.subscriptions import catalog_allows, read_catalog
from redrive.ledger.tx import Tx, int_array


def skip_reasons(
    tx: Tx, now: int, dead_letters: Sequence[DeadLetterStatus], replay_number: int | None = None, *, by_id: bool = False
) -> dict[int, str]:
    """Return, by seq, the reason for each locked dead letter that must not be requeued.

    ``replay_number`` is the replay that would requeue them, or None for a customer's resend or recovery. ``by_id``
    means that an operator selected them by their IDs.
    """
    if not dead_letters:
        return {}
    seqs = [status.seq for status in dead_letters]
    withdrawn = find_withdrawn(tx, seqs, lock=True)
    return (
        dict.fromkeys(() if by_id else find_held(tx, seqs), ExclusionReason.WAS_HELD.value)
        | dict.fromkeys(_claimed_elsewhere(tx, now, dead_letters, replay_number), ExclusionReason.ELSEWHERE.value)
        | {status.seq: reason for status in dead_letters if (reason := find_skip_reason(status))}
        | {seq: exclusion.value for seq, exclusion in withdrawn.items()}
    )


def find_withdrawn(tx: Tx, seqs: Collection[int], *, lock: bool = False) -> dict[int, ExclusionReason]:
    """Return, by seq, the deliveries that were withdrawn together with their batch, destination or subscription.

    With ``lock``, cancelling their batches waits for this transaction, and then finds the work that it queued.
    """
    if not seqs:
        return {}
    if lock and tx.dialect == "postgres":
        tx.rows(sql("withdrawal_lock_batches"), (int_array(tx, seqs),))
    withdrawn, catalog = {}, cache(partial(read_catalog, tx))
    for seq, is_cancelled, destination, filters, event_type in tx.rows(sql("withdrawal_facts"), (int_array(tx, seqs),)):
        if is_cancelled:
            withdrawn[seq] = ExclusionReason.BATCH_CANCELLED
        elif destination is not None and REMOVED_SUFFIX in destination:
            withdrawn[seq] = ExclusionReason.DESTINATION_REMOVED
        elif filters and not (
            catalog_allows(catalog(), event_type)
            and any(filter_matches(pattern, event_type or "") for pattern in filters.split())
        ):
            withdrawn[seq] = ExclusionReason.UNSUBSCRIBED
    return withdrawn


def find_held(tx: Tx, seqs: Collection[int]) -> set[int]:
    """Return the open dead letters that were on hold when they expired, or when their replay was halted or ended."""
    return {seq for (seq,) in tx.rows(sql("withdrawal_held"), (int_array(tx, seqs),))} if seqs else set()


def _claimed_elsewhere(
    tx: Tx, now: int, dead_letters: Sequence[DeadLetterStatus], replay_number: int | None
) -> set[int]:
    """Return the seqs that another replay will send. A halted one keeps its claim, and the older running one wins."""
    own_number = replay_number or replay_plans.MAX_NUMBER
    claimed = {
        seq
        for seq, number, state in replay_plans.other_replays(
            tx, now, own_number, [status.seq for status in dead_letters]
        )
        if state == ReplayState.HALTED or (state == ReplayState.RELEASING and number < own_number)
    }
    if any(status.handler.startswith(QUEUE_PREFIX) for status in dead_letters):
        copied = message_copies.in_flight(tx)
        claimed |= {status.seq for status in dead_letters if to_text("dlv", bytes(status.delivery_id)) in copied}
    return claimed


def find_skip_reason(standing: DeadLetterStatus | None) -> str | None:
    """Return the reason to skip a planned dead letter, or None if it can be replayed.

    ``standing`` is None if ledger retention has deleted the dead letter.
    """
    if standing is None:
        return "purged"
    if standing.succeeded_late or standing.disposition in (Disposition.DELIVERED, Disposition.NO_OP):
        return "took_effect"
    if standing.letter_state == DeadLetterState.REDRIVEN:
        return "brought_back"
    if standing.disposition != Disposition.DEAD:
        return Disposition(standing.disposition).label
    return None if standing.letter_state == DeadLetterState.OPEN else "closed"
