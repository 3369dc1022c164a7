"""Erase the results and events of finished sensitive deliveries, which triggers queue in ``pending_erasure``.

The triggers themselves erase a job's payload and checkpoint. An erased event keeps ``purged_at`` unset, so that it is
deduplicated and retained like any other.
"""

import threading
from typing import Final

from redrive.domain.sensitive import ERASED_RESULT
from redrive.domain.units import HOUR, MINUTE
from redrive.ledger.base import Ledger
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Tx, int_array

_PAGE_SIZE: Final = 500
_BATCH_REVIEW_US: Final = 10 * MINUTE
_END_OF_TIME: Final = 2**63 - 1


def erase_due(ledger: Ledger, stop: threading.Event) -> bool:
    """Erase everything that is due, in short transactions, and return whether there was anything. Blocks."""
    due_at = ledger.peek_sync(lambda tx: tx.rows(sql("sensitive_next_due")))[0][0]
    has_worked = False
    if due_at is not None and due_at <= ledger.estimate():
        while not stop.is_set() and ledger.transact_sync(erase_page, "maintenance"):
            has_worked = True
    return has_worked


def erase_page(tx: Tx, now: int, *, early: bool = False) -> bool:
    """Process some due erasures, and return whether there were any. With ``early``, every result is due."""
    prefer_index_scans(tx)
    entries = tx.rows(sql("sensitive_due"), (_END_OF_TIME if early else now, _PAGE_SIZE))
    if seqs := {seq for _, seq, _ in entries if seq is not None}:
        tx.run(sql("purge_checkpoint"), (int_array(tx, seqs),))
    kept_until: dict[int, int] = {}
    if seqs and not early:
        kept_until = dict(tx.rows(sql("sensitive_kept"), (int_array(tx, seqs), now, now + _BATCH_REVIEW_US, HOUR)))
    if seqs := seqs - kept_until.keys():
        # In this order, because ledger retention moves a result to the batch member.
        for statement in ("sensitive_erase_results", "sensitive_erase_member_results"):
            tx.run(sql(statement), (int_array(tx, seqs), ERASED_RESULT))
        tx.run(sql("sensitive_erase_celery_states"), (int_array(tx, seqs),))
    if early and not entries:
        tx.run(sql("sensitive_erase_jobless_celery_states"))
        tx.run(sql("celery_cancellations_drop"))  # also so that an adopted copy runs no errback for its cancellations
    if events := {event_seq for _, _, event_seq in entries if event_seq is not None}:
        # A resend or backfill holds this lock while it adds a delivery, which the next statement then sees.
        tx.rows(sql("purge_event_lock"), (int_array(tx, events),))
        tx.run(sql("sensitive_erase_events"), (int_array(tx, events), b""))
    tx.many(sql("sensitive_postpone"), [(number, kept_until[seq]) for number, seq, _ in entries if seq in kept_until])
    if finished := [number for number, seq, _ in entries if seq not in kept_until]:
        tx.run(sql("sensitive_done"), (int_array(tx, finished),))
    return bool(entries)
