"""Enqueuing a large batch in parts, so that the server inserts one part while the client prepares the next.

The parts share one transaction. It handles only new jobs and duplicates: after a conflict, a full queue or a short wait
for another producer's key, it rolls back and the caller sends the batch as one statement instead. Parts do not lock
their keys in one overall order, so waiting any longer could deadlock.
"""

from collections.abc import Callable, Iterable

from redrive.domain.delivery import AcceptResult, EnqueueResult
from redrive.ledger.base import EnqueueRequest, MergingEnqueueRequest
from redrive.ledger.postgres import accept
from redrive.ledger.postgres.connect import get_sqlstate
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.statements import sql


class NeedsOneStatement(Exception):
    """The batch cannot be enqueued in parts. Roll back the transaction."""


def accept_parts(
    tx: PsycopgTx, environment: str, parts: Iterable[EnqueueRequest], mode: int
) -> dict[int, EnqueueResult]:
    """Enqueue a large batch in pipelined parts, and return the duplicates by their index in the whole batch.

    Raises :class:`NeedsOneStatement` on a lock timeout, a deadlock, or any job that is not simply new or a duplicate.
    The caller must then roll back and send the batch as one statement.
    """
    pending: dict[int, Callable[[], dict[int, EnqueueResult]]] = {}
    offset = 0
    try:
        with tx.conn.pipeline():
            for part in parts:
                if part.is_ordered or isinstance(part, MergingEnqueueRequest):
                    raise NeedsOneStatement
                pending[offset] = accept.send(tx, environment, part, mode | accept.MODE_SHORT_WAIT)
                offset += len(part.items)
            tx.post(sql("default_lock_timeout"))  # a commit that notifies may have to wait for another
    except Exception as exc:
        if (get_sqlstate(exc) or "").startswith(("55P03", "40")):  # a lock timeout or deadlock
            raise NeedsOneStatement from None
        raise
    duplicates = {offset + index: result for offset, receive in pending.items() for index, result in receive().items()}
    if any(result.decided is not AcceptResult.DUPLICATE for result in duplicates.values()):
        raise NeedsOneStatement
    return duplicates
