"""The steps that stop and delete a tenant's schedules, batches, deliveries and events."""

import re
from typing import Final, NamedTuple

from redrive.domain.delivery import Disposition
from redrive.domain.handlers import SWEEPS, WITHHELD, runs_user_code
from redrive.domain.identity import is_id
from redrive.domain.limits import Gate, GateKind
from redrive.ledger.lifecycle.cancel import LockedDelivery, cancel
from redrive.ledger.lifecycle.dead_letters import discard
from redrive.ledger.maintenance import deletion
from redrive.ledger.statements import sql
from redrive.ledger.tables import event_type_uses
from redrive.ledger.tables.counters import OTHER
from redrive.ledger.tx import Tx, int_array
from redrive.operations.erasure.configuration import erase_unused_scope
from redrive.operations.erasure.remainders import remainder
from redrive.operations.erasure.state import ErasureState

_AFTER_DELETE_KEY: Final = re.compile(r"[^:]+:\d{4}-\d\d-\d\dT[^/]+/[0-9a-f]{32}/\d+(/withheld)?")
"""The idempotency key that a sweep's outbox gives an ``after_delete`` job, or that of its held replacement."""
_BATCHES_PER_TRANSACTION: Final = 20
_REASON: Final = "tenant erased"


class _TenantDelivery(NamedTuple):
    seq: int
    key: str
    handler: str
    destination: str
    open_dead_letter: int | None

    @property
    def has_job_destination(self) -> bool:
        """Whether the destination is a label that the producer chose."""
        is_job = runs_user_code(self.handler, self.destination) and self.handler not in SWEEPS
        return is_job and self.destination not in ("", OTHER) and not is_id(self.destination)


def erase_schedules(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Delete the tenant's run-time schedules and their history."""
    params = (erasure.tenant, erasure.chunk)
    erasure.count("schedules", deleted := tx.run(sql("erase_schedules"), params))
    return deleted == erasure.chunk or tx.run(sql("erase_occurrences"), params) == erasure.chunk


def erase_batches(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Delete the tenant's batches before their members end, so that no callback is enqueued."""
    batches = tx.rows(sql("erase_batches_next"), (erasure.tenant, _BATCHES_PER_TRANSACTION))
    if not batches:
        return False
    tx.many(sql("erase_batch_close"), [(batch, now) for (batch,) in batches])
    tx.many(sql("batch_watch_delete"), batches)
    tx.many(sql("batch_purge_callbacks"), batches)
    tx.many(sql("batch_purge_members"), [(batch, erasure.chunk) for (batch,) in batches])
    erasure.count("batches", tx.many(sql("erase_batch_if_empty"), batches))
    return True


def erase_deliveries(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Cancel the tenant's deliveries, and delete those that have ended. Then unlink its published messages."""
    rows = tx.rows(sql("erase_deliveries_next"), (erasure.tenant, erasure.cursor, erasure.chunk))
    deliveries = {delivery.seq: delivery for delivery in map(_TenantDelivery._make, rows)}
    if deliveries:
        erasure.cursor = max(deliveries)
        _erase(tx, now, erasure, deliveries)
    if messages := tx.run(sql("erase_message_tombstones"), (erasure.tenant, erasure.chunk)):
        erasure.leave(remainder("broker_messages", None))
    states = tx.run(sql("erase_celery_states"), (erasure.tenant, erasure.chunk))
    return erasure.chunk in (len(deliveries), messages, states)


def erase_late_deliveries(tx: Tx, now: int, erasure: ErasureState) -> None:
    """Delete the webhooks for erased destinations, and their events. A new tenant of the same name keeps its work."""
    rows = tx.rows(sql("erase_late_deliveries"), (erasure.tenant, erasure.chunk))
    if rows:
        _erase(tx, now, erasure, {row[1]: _TenantDelivery._make(row[1:]) for row in rows})
        erasure.count("events", deletion.erase_events(tx, now, {row[0] for row in rows}))


def _erase(tx: Tx, now: int, erasure: ErasureState, deliveries: dict[int, _TenantDelivery]) -> None:
    _stop(tx, now, erasure, deliveries)
    ended = [seq for seq, _, _ in tx.rows(sql("purge_lock"), (int_array(tx, deliveries),))]
    if len(ended) < len(deliveries):
        erasure.wait_for("running attempts to end; if their worker has died, another worker must reclaim their leases")
    if ended:
        deletion.erase_deliveries(tx, now, ended)
        erasure.count("deliveries", len(ended))
    for name in sorted({deliveries[seq].destination for seq in ended if deliveries[seq].has_job_destination}):
        if not tx.rows(sql("destination_has_delivery"), (name,)):
            erase_unused_scope(tx, now, erasure, Gate(GateKind.DESTINATION, name))


def _stop(tx: Tx, now: int, erasure: ErasureState, deliveries: dict[int, _TenantDelivery]) -> None:
    """Cancel deliveries and discard their dead letters, except the jobs that delete the tenant's files."""
    unwanted = []
    for state in map(LockedDelivery._make, tx.rows(sql("batch_states_lock"), (int_array(tx, deliveries),))):
        delivery = deliveries[state.seq]
        if not _AFTER_DELETE_KEY.fullmatch(delivery.key):
            unwanted.append(state)
        elif state.disposition == Disposition.WAITING and delivery.destination == WITHHELD:
            erasure.wait_for(f"withheld after_delete jobs of {delivery.handler}; resume or cancel any that are held")
        elif state.disposition <= Disposition.LEASED or delivery.open_dead_letter:
            erasure.wait_for(f"after_delete jobs of {delivery.handler} to run; replay or discard any that are dead")
    cancel(tx, now, unwanted, erasure.actor_name, _REASON)
    dead_letters = filter(None, (deliveries[state.seq].open_dead_letter for state in unwanted))
    discard(tx, dict.fromkeys(dead_letters, ("discarded", now, None, erasure.actor_name, _REASON)))


def erase_events(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Delete the tenant's events that have no deliveries left, and the event types that only it has used."""
    event_type_uses.erase_tenant(tx, erasure.tenant)
    events = [event for (event,) in tx.rows(sql("erase_events_next"), (erasure.tenant, erasure.chunk))]
    if events:
        erasure.count("events", deletion.erase_events(tx, now, events))
    return len(events) == erasure.chunk
