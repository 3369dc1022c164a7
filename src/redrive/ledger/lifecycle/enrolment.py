"""Add new deliveries to their locks and sequences, in the producer's transaction.

A producer only inserts rows and changes its own new deliveries, so it never waits for a worker or another producer of
the same key. Every delivery starts blocked. :mod:`redrive.ledger.lifecycle.turns` unblocks it after the commit.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from redrive.domain.delivery import AcceptResult, EnqueueResult, EventToInsert, NewDelivery
from redrive.domain.ordering import Ordering, is_sequence, lock_id, sequence_id
from redrive.ledger.base import EnqueueRequest, PublishRequest, WriteRequest
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tx import Tx, int_array


class _NewMember(NamedTuple):
    seq: int
    tenant: str
    ordering: Ordering


def accept_ordered[R](tx: Tx, request: WriteRequest[R], write: Callable[[WriteRequest[R]], R]) -> R:
    """Store a request with ``write``, and block its new deliveries that have a lock or a sequence."""
    with tx.savepoint():
        results = write(replace(request, is_ordered=False))
        if members := list(_new_members(request, results)):
            _enrol(tx, members)
    return results


def enrol_deliveries(tx: Tx, deliveries: Sequence[tuple[int, str, Ordering]]) -> None:
    """Add deliveries that this transaction inserted to their locks and sequences, given (seq, tenant, ordering)."""
    if deliveries:
        _enrol(tx, [_NewMember(*delivery) for delivery in deliveries])


def load_ordering(tx: Tx, seq: int) -> Ordering | None:
    """Return a delivery's lock and sequence, or None if it has neither."""
    rows = tx.rows(sql("order_of"), (seq,))
    ordering = Ordering(None, None)
    for key_id, name, place, blocks_when_dead in rows:
        if is_sequence(key_id):
            ordering = ordering._replace(sequence=name, blocks_when_dead=bool(blocks_when_dead), position=place)
        else:
            ordering = ordering._replace(lock=name)
    return ordering if rows else None


def _new_members(request: WriteRequest[Any], results: Any) -> Iterator[_NewMember]:
    """Yield the ordered deliveries that a request created, in the order of the request."""
    if any(result.decided in (AcceptResult.CONFLICT, AcceptResult.REFUSED) for result in results):
        return  # nothing was stored
    assert isinstance(request, EnqueueRequest | PublishRequest)
    work: Sequence[NewDelivery | EventToInsert] = (
        request.items if isinstance(request, EnqueueRequest) else request.events
    )
    for item, result in zip(work, results, strict=True):
        if item.ordering is not None:
            for delivery in (result,) if isinstance(result, EnqueueResult) else result.deliveries:
                if delivery.decided is AcceptResult.CREATED:
                    yield _NewMember(delivery.seq, item.tenant, item.ordering)


def _enrol(tx: Tx, members: Sequence[_NewMember]) -> None:
    if tx.dialect == "postgres":
        orderings = json.dumps([member.ordering._asdict() for member in members])
        tx.rows(sql("order_enrol"), (int_array(tx, (member.seq for member in members)), orderings))
        return
    seqs = sorted(member.seq for member in members)
    waiting = {row[0]: row for row in tx.rows(sql("order_candidates"), (int_array(tx, seqs),))}
    member_rows, queue_rows = [], []
    # Merging inserts jobs in key order. Dealing out the sorted seqs restores the order of the request.
    for place, (seq, tenant, ordering) in zip(seqs, members, strict=True):
        if seq not in waiting:
            continue  # replaced by a later job of the same request
        _, due_at, handler, destination = waiting[seq]
        if ordering.lock is not None:
            queue_row = (seq, lock_id(tenant, ordering.lock), due_at)
            member_rows.append((seq, queue_row[1], place, 0, ordering.lock))
        if ordering.sequence is not None:
            queue_row = (seq, sequence_id(tenant, handler, destination, ordering.sequence), ordering.position or place)
            member_rows.append((*queue_row, int(ordering.blocks_when_dead is not False), ordering.sequence))
        queue_rows.append(queue_row)
    tx.run(sql("order_block_new"), (int_array(tx, waiting), ledger_now(tx, 0)))
    tx.run(sql("order_members_add"), (json.dumps(member_rows),))
    tx.run(sql("order_queue_add"), (json.dumps(queue_rows),))
    tx.run(sql("order_wake"), (int_array(tx, dict.fromkeys(key_id for _, key_id, _ in queue_rows)),))
