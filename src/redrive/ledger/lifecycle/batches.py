"""State transitions of batches: settling a batch whose members have finished, and cancelling its members.

Claims and outcomes know nothing of batches. Instead, each open batch watches one member that must change before the
batch can (see :mod:`.batch_watches`). A watch is only a hint. Callbacks are decided by :func:`settle`,
which locks the batch, counts its members in one snapshot, and commits the callback together with the batch's state.
"""

import enum
import json
import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import batched
from typing import Final

from redrive.domain import identity
from redrive.domain.delivery import AcceptResult, EnqueueResult, HoldReason, NewDelivery
from redrive.domain.job_options import NO_OPTIONS, Expiry
from redrive.domain.typed_keys import candidate_keys
from redrive.ledger.base import EnqueueRequest, Ledger
from redrive.ledger.lifecycle.cancel import LockedDelivery, cancel, followers_first
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.batches import ON_COMPLETE, ON_SUCCESS, PREFIX, count_members, summarize
from redrive.ledger.tables.handlers import find_registration
from redrive.ledger.tables.stored_request import load_request
from redrive.ledger.tx import Row, Tx, int_array

_CANCEL_CHUNK: Final = 500
_ALL_POSITIONS: Final = (0, 2**63 - 1)
_log = logging.getLogger("redrive.batches")


class Awaits(enum.IntEnum):
    """The event for which an open batch waits. Stored by number."""

    MEMBER_END = 0
    REPLAY = 1
    CANCELLATION = 2


def watch(tx: Tx, batch: int, awaits: Awaits, seq: int = 0) -> None:
    """Set the member that a locked batch watches. Without ``seq``, the next poll examines the batch."""
    tx.run(sql("batch_watch_set"), (batch, int(awaits), seq))


def advance(ledger: Ledger, batch: int, awaits: Awaits) -> bool:
    """Watch another member of a batch, or settle the batch. Return False if a lock prevented that. Blocks."""
    if awaits is Awaits.CANCELLATION and not _cancel_members(ledger, batch):
        return False
    if unfinished := ledger.read_sync(partial(_read, "batch_last_unfinished", (batch,))):
        ledger.transact_sync(lambda tx, now: tx.run(sql("batch_watch_move"), (batch, unfinished[0][0])), "batch")
        return True

    def operation(tx: Tx, now: int) -> bool:
        prefer_index_scans(tx)
        return settle(ledger, tx, now, batch)

    return ledger.transact_sync(operation, "enqueue")


def settle(ledger: Ledger, tx: Tx, now: int, batch: int) -> bool:
    """Enqueue the callbacks that are due if all members have finished. Return False if the batch is locked."""
    locked = tx.rows(sql("batch_try_lock"), (batch,))
    if not locked:
        return False
    raw_id, completed_at, cancelled_at, closed_at = locked[0]
    if closed_at is not None:
        return True
    # This statement starts after the lock was granted, so it sees every member that was added.
    waiting, running, _, dead, cancelled = counts = summarize(count_members(tx, batch))
    if waiting or running:
        return True
    if dead and tx.run(sql("batch_credit_late_successes"), (batch,)):
        waiting, running, _, dead, cancelled = counts = summarize(count_members(tx, batch))
        if waiting or running:  # a replay has started meanwhile
            return True
    batch_id = identity.to_text(PREFIX, bytes(raw_id))
    can_succeed = cancelled_at is None and not cancelled
    has_succeeded = can_succeed and not dead
    is_due = {ON_SUCCESS: has_succeeded, ON_COMPLETE: completed_at is None}
    _enqueue_callbacks(ledger, tx, now, batch, batch_id, [name for name in is_due if is_due[name]])
    if can_succeed and dead:
        # There is no row if a replay has started since the count. The next poll then examines the batch again.
        seq, is_final = next(iter(tx.rows(sql("batch_dead_member"), (batch,))), (0, False))
        if not is_final:
            watch(tx, batch, Awaits.REPLAY, seq)
            tx.run(sql("batch_settle"), (batch, now, None, None, None))
            return True
    tx.run(sql("batch_settle"), (batch, now, now if has_succeeded else None, now, json.dumps(counts)))
    tx.run(sql("batch_callbacks_drop"), (batch,))
    tx.run(sql("batch_watch_delete"), (batch,))
    return True


def callback_request(request: EnqueueRequest) -> EnqueueRequest:
    """Exempt a callback from queue depth limits and from merging, because a job can read only one batch's results."""
    items = [item._replace(merge=None) for item in request.items]
    return EnqueueRequest(ENGINES_PATH, request.producer, items, is_ordered=request.is_ordered)


def _enqueue_callbacks(ledger: Ledger, tx: Tx, now: int, batch: int, batch_id: str, names: Sequence[str]) -> None:
    """Enqueue those of the named callbacks that the batch has. Identical callbacks with one key are one job."""
    results: dict[NewDelivery, EnqueueResult] = {}
    for name in names:
        for (text,) in tx.rows(sql("batch_callback_request"), (batch, name)):
            request = callback_request(load_request(text))  # 0.6.0 stored the merge options
            request = replace(request, items=[_without_default_expiry(tx, request.items[0])])
            job = request.items[0]._replace(delivery_id=b"")
            result = results[job] = results.get(job) or _enqueue_callback(ledger, tx, now, request, batch_id, name)
            tx.run(sql("batch_callback_enqueued"), (batch, name, now, result.seq, result.delivery_id))


def _without_default_expiry(tx: Tx, job: NewDelivery) -> NewDelivery:
    """Exempt a callback from an ``expires`` that its handler gained while the batch was open."""
    options = job.options or NO_OPTIONS
    if options.expires is None and find_registration(tx, job.handler).expires_us:
        return job.with_options(options._replace(expires=Expiry()))
    return job


def _with_current_id(job: NewDelivery) -> NewDelivery:
    """Replace the ID of a callback that an earlier release stored, if a key with the callback's text derives it."""
    for key in candidate_keys(job.key_text):
        if job.delivery_id in (ids := identity.possible_delivery_ids(job.handler, job.tenant, key)):
            own_id = identity.delivery_id(job.handler, job.tenant, key)
            return job._replace(delivery_id=own_id, possible_ids=job.possible_ids or (job.delivery_id, *ids))
    return job


def _enqueue_callback(
    ledger: Ledger, tx: Tx, now: int, request: EnqueueRequest, batch_id: str, name: str
) -> EnqueueResult:
    """Enqueue a callback, or return the existing job that has its key and payload.

    No caller is left to hear of a conflict. The callback is then held for an operator, under a derived key that is the
    same again after a failover.
    """
    (result,) = ledger.submit_own(tx, now, replace(request, items=[_with_current_id(request.items[0])]))
    if result.decided is AcceptResult.CONFLICT:
        (item,), key = request.items, (batch_id, name)
        delivery_id = identity.delivery_id(item.handler, item.tenant, key)
        held = item._replace(
            delivery_id=delivery_id, possible_ids=(), key_text=identity.key_text(key), hold=HoldReason.OPERATOR
        )
        (result,) = ledger.submit_own(tx, now, replace(request, items=[held]))
        _log.warning(
            "%s: a job with another payload has the key of %s, so the callback is on hold; release or cancel %s",
            batch_id,
            name,
            identity.to_text("dlv", delivery_id),
        )
    return result


def _cancel_members(ledger: Ledger, batch: int) -> bool:
    """Cancel the members of a cancelled batch in short transactions. Return False if some were locked."""
    read_members = partial(_read, "batch_cancellable", (batch, *_ALL_POSITIONS))
    positions = {seq: position for position, seq in ledger.read_sync(read_members)}
    seqs = list(positions)
    chunks = batched(seqs, _CANCEL_CHUNK)
    for chunk in followers_first(ledger, chunks, _CANCEL_CHUNK):
        ledger.transact_sync(partial(_cancel_chunk, batch, {seq: positions[seq] for seq in chunk}))

    def finish(tx: Tx, now: int) -> bool:
        if read_members(tx):
            return False
        tx.run(sql("batch_watch_cancelled"), (batch,))
        return True

    return ledger.transact_sync(finish, "batch")


def _cancel_chunk(batch: int, positions: Mapping[int, int], tx: Tx, now: int) -> None:
    """Cancel members, given as their positions by seq."""
    for actor, reason in _read("batch_cancellation", (batch,), tx):
        states = tx.rows(sql("batch_states_lock"), (int_array(tx, positions),))
        # Read again, because a producer may have merged its request into a member before the lock.
        members = tx.rows(sql("batch_cancellable"), (batch, min(positions.values()), max(positions.values())))
        unneeded = {seq for _, seq in members}
        cancel(tx, now, [job for job in map(LockedDelivery._make, states) if job.seq in unneeded], actor, reason)


def _read(statement: str, params: tuple[int, ...], tx: Tx) -> list[Row]:
    prefer_index_scans(tx)
    return tx.rows(sql(statement), params)
