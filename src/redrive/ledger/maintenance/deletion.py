"""Deletion of expired or erased deliveries and events. All functions run in the caller's purge transaction."""

from collections.abc import Callable, Collection, Sequence
from typing import Final, NamedTuple

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.keyless import is_keyless_event, is_keyless_job
from redrive.ledger.base import Ledger
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import message_tombstones
from redrive.ledger.tx import Tx, int_array

_DELETE_STATEMENTS: Final = (
    "purge_attempt",
    "purge_generation",
    "purge_dead_letter",
    "purge_transition",
    "purge_repeat",
    "purge_repeat_count",
    "purge_pending_key",
    "purge_result",
    "purge_progress",
    "purge_checkpoint",
    "purge_celery_states",
    "purge_job_options",
    "purge_state",
    "purge_delivery",
)
"""The statements that delete a delivery, child rows first."""


class _ExpiredDelivery(NamedTuple):
    seq: int
    delivery_id: bytes
    handler: str
    tenant: str
    key: str
    event_seq: int | None
    has_random_id: bool

    def needs_tombstone(self, deleted_events: Collection[int]) -> bool:
        """Return whether the delivery's ID can be submitted again. A backfill can do that while the event exists."""
        if self.event_seq is not None:
            return self.event_seq not in deleted_events
        return not (self.has_random_id or is_keyless_job(self.delivery_id, self.handler, self.tenant, self.key))


def run_purge[T](ledger: Ledger, operation: Callable[[Tx, int], T]) -> T:
    """Run ``operation(tx, now)`` between ``purge_begin`` and ``purge_end``. The ledger forbids deletes elsewhere."""

    def purge(tx: Tx, now: int) -> T:
        prefer_index_scans(tx)
        tx.rows(sql("purge_begin"))
        result = operation(tx, now)
        tx.rows(sql("purge_end"))
        return result

    return ledger.transact_sync(purge, "purge")


def delete_deliveries(tx: Tx, now: int, seqs: Sequence[int]) -> int:
    """Delete deliveries that the caller has locked, and return the number of event payloads deleted with them.

    A delivery that could be submitted again leaves a tombstone, a record of its ID that keeps deduplication working.
    """
    deliveries, events = _delete_history(tx, now, seqs)
    payload_count, deleted_events = _delete_payloads(tx, now, events)
    _delete_tombstones(tx, [delivery for delivery in deliveries if not delivery.needs_tombstone(deleted_events)])
    tx.run(sql("retention_count"), (len(seqs), 0))
    return payload_count


def erase_deliveries(tx: Tx, now: int, seqs: Sequence[int]) -> None:
    """Delete locked deliveries like :func:`delete_deliveries`, with their tombstones and the stacks only they use."""
    seq_array = int_array(tx, seqs)
    stacks = tx.rows(sql("erase_stacks_find"), (seq_array,))
    deliveries, events = _delete_history(tx, now, seqs)
    tx.run(sql("purge_event"), (int_array(tx, events), now))
    _delete_tombstones(tx, deliveries)
    if tx.dialect == "sqlite":
        tx.run(sql("erase_newest_identity"), (max(seqs),))
    tx.run(sql("foreign_forget"), (seq_array, 0))
    tx.many(sql("erase_stack_if_unused"), sorted(stacks))
    tx.run(sql("retention_count"), (len(seqs), now))


def erase_events(tx: Tx, now: int, events: Collection[int]) -> int:
    """Delete those events that have no deliveries, without leaving tombstones, and return their number."""
    _lock_events(tx, events)
    event_array = int_array(tx, events)
    tx.run(sql("purge_event"), (event_array, now))
    unused = [event_seq for event_seq, *_ in tx.rows(sql("keyless_events"), (event_array,))]
    tx.run(sql("keyless_forget_events"), (int_array(tx, unused),))
    if unused and tx.dialect == "sqlite":
        tx.run(sql("erase_newest_event"), (max(unused),))
    return len(unused)


def _delete_history(tx: Tx, now: int, seqs: Sequence[int]) -> tuple[list[_ExpiredDelivery], set[int]]:
    """Reduce deliveries to tombstones. Return them and their events, which are now locked."""
    seq_array = int_array(tx, seqs)
    deliveries = [_ExpiredDelivery(*row) for row in tx.rows(sql("keyless_deliveries"), (seq_array,))]
    events = {delivery.event_seq for delivery in deliveries if delivery.event_seq is not None}
    _lock_events(tx, events)
    if messages := [row.seq for row in deliveries if row.handler.startswith("queue.") and row.tenant != DEFAULT_TENANT]:
        message_tombstones.save(tx, now, messages)
    tx.run(sql("purge_identity"), (seq_array, now))
    for statement in _DELETE_STATEMENTS:
        tx.run(sql(statement), (seq_array,))
    return deliveries, events


def delete_events(tx: Tx, now: int, events: Collection[int]) -> int:
    """Delete the payloads of those events that have no deliveries, and return their number."""
    _lock_events(tx, events)  # a backfill may be adding a delivery
    return _delete_payloads(tx, now, events)[0]


def _lock_events(tx: Tx, events: Collection[int]) -> None:
    if events:
        tx.rows(sql("purge_event_lock"), (int_array(tx, sorted(events)),))


def _delete_payloads(tx: Tx, now: int, events: Collection[int]) -> tuple[int, set[int]]:
    """Delete the payloads of events without deliveries. Return their number, and the events deleted entirely.

    Those are the events published without an idempotency key, which need no record for deduplication.
    """
    event_array = int_array(tx, events)
    payload_count = tx.run(sql("purge_event"), (event_array, now)) if events else 0
    if not payload_count:
        return 0, set()
    keyless_events = {
        event_seq
        for event_seq, event_id, tenant, key in tx.rows(sql("keyless_events"), (event_array,))
        if is_keyless_event(event_id, tenant, key)
    }
    if keyless_events:
        tx.run(sql("keyless_forget_events"), (int_array(tx, keyless_events),))
    return payload_count, keyless_events


def _delete_tombstones(tx: Tx, deliveries: Sequence[_ExpiredDelivery]) -> None:
    if not deliveries:
        return
    if tx.dialect == "sqlite":
        tx.run(sql("keyless_forget_identities"), (int_array(tx, (delivery.seq for delivery in deliveries)),))
    else:  # PostgreSQL indexes tombstones by ID only
        tx.run(sql("keyless_forget_identities"), (b"".join(delivery.delivery_id for delivery in deliveries),))
