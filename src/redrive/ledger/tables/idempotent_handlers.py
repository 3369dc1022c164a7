"""The handlers that workers have declared idempotent.

A declaration covers only attempts by the workers that made it. Earlier code may have charged a card without an
idempotency key, and no later version of the handler can make that charge safe to repeat.
"""

from collections.abc import Iterable

from redrive.domain.ports import HandlerDefaults
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


def declare(tx: Tx, worker: int, grants: Iterable[HandlerDefaults]) -> None:
    """Record which of a new worker's handlers are idempotent, and delete that record for its other handlers."""
    for grant in sorted(grants):
        if grant.idempotent:
            tx.run(sql("idempotent_handler_add"), (grant.handler, worker))
        else:
            tx.run(sql("idempotent_handler_remove"), (grant.handler,))
