"""Append entries to deliveries' history, in the caller's transaction."""

from collections.abc import Iterable

from redrive.domain.delivery import ReasonCode
from redrive.domain.identity import from_text
from redrive.ledger.statements import sql
from redrive.ledger.tx import Params, Tx


def record_transition(
    tx: Tx,
    now: int,
    seq: int,
    kind: str,
    generation: int,
    fence: int,
    category: str | None = None,
    actor: str | None = None,
    reason: str | None = None,
    *,
    code: str = ReasonCode.OTHER,
) -> None:
    """Append a state change to a delivery's history, with its replay number and fencing token."""
    stored_code = None if reason is None else str(code)
    tx.post(sql("transition_insert"), (seq, now, kind, generation, fence, category, actor, reason, stored_code))


def record_transitions(
    tx: Tx,
    now: int,
    deliveries: Iterable[tuple[int, int, int]],
    kind: str,
    actor: str,
    reason: str | None,
    category: str | None = None,
    *,
    code: str = ReasonCode.OTHER,
) -> None:
    """Append the same entry to the history of several deliveries, given as (seq, generation, fence)."""
    entries = [
        (seq, now, kind, generation, fence, category, str(actor), reason, str(code))
        for seq, generation, fence in deliveries
    ]
    tx.many(sql("transition_insert"), entries)


def record_repeat(tx: Tx, now: int, seq: int, original_id: str, replays: int) -> None:
    """Record that a correction has its original's payload, and the number of replays that it inherits."""
    tx.run(sql("replay_inherit"), (seq, now, original_id, replays))


def record_resent(tx: Tx, now: int, original_id: str, copy_id: str, actor: str, reason: str) -> None:
    """Link a delivery to its copy, unless ledger retention has deleted the delivery."""
    tx.post(sql("resend_note"), (from_text("dlv", original_id), now, copy_id, actor, reason))


def record_consumer_failure(tx: Tx, seq: int, failed_at: int, category: str, details: Params) -> None:
    """Record an imported message's failure as an attempt. ``details`` is (error, location, message, stack ID)."""
    tx.post(sql("foreign_failure_insert"), (seq, failed_at, category, *details))


def erase_excerpts(tx: Tx, event_seq: int) -> None:
    """Clear the response excerpts of an event's attempts, which can quote its payload."""
    tx.run(sql("purge_begin"))
    tx.run(sql("erasure_excerpts"), (event_seq,))
    tx.run(sql("purge_end"))
