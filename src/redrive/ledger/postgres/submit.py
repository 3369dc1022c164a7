"""Calls of the functions in ``functions/submit.sql``, which run a write of several steps in one round trip."""

import json
from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple

from redrive.domain.delivery import NewDelivery
from redrive.ledger.postgres.connect import driver
from redrive.ledger.postgres.statements import array_literal
from redrive.ledger.tables.pools import options_row
from redrive.ledger.tx import Params, Tx

_REJECTED: Final = "RD010"
_ACCEPT_PARAMETERS: Final = (
    *("env", "kinds", "kind", "calls", "keys", "ids", "hashes", "payloads", "ends", "policies"),
    *("path", "producer", "mode", "ceilings"),
)
Part = dict[str, Any]
"""Jobs that are inserted together. ``functions/submit.sql`` lists the fields."""


class JobRow(NamedTuple):
    """The result for one job. IDs are in hex."""

    position: int
    seq: int
    decided: str
    rejection: str | None
    state: int | None
    delivery_id: str
    replaced: str | None
    origin: int
    """The seq of the first job in this call's chain of replacements."""


class CallRejected(Exception):
    """A function has rejected the call and undone its changes."""

    def __init__(self, reason: str, details: Any) -> None:
        super().__init__(reason)
        self.reason = reason
        self.details = details


def encode_part(params: Params, items: Sequence[NewDelivery], positions: Iterable[int], payloads: bytearray) -> Part:
    """Build a part from the parameters of the statement ``accept``, and append its payloads to ``payloads``."""
    part = dict(zip(_ACCEPT_PARAMETERS, params, strict=True))
    part.update(
        ids=part["ids"].hex(),
        hashes=part["hashes"].hex(),
        ords=array_literal(positions),
        payload_at=len(payloads),
        payload_length=len(part["payloads"]),
    )
    payloads += part.pop("payloads")
    if any(item.options for item in items):
        part["options"] = json.dumps(list(map(options_row, items)))
    if any(item.ordering for item in items):
        part["orderings"] = [item.ordering and item.ordering._asdict() for item in items]
    return part


def call_function(tx: Tx, statement: str, params: Params) -> Any:
    """Return a ``submit_`` function's result, or raise :class:`CallRejected` or the database error that it caught."""
    ((error_state, outcome),) = tx.rows(statement, params)
    if error_state is None:
        return json.loads(outcome)
    if error_state == _REJECTED:
        raise CallRejected(*json.loads(outcome))
    try:
        error = driver().errors.lookup(error_state)(outcome)
    except KeyError:  # one of redrive's own codes
        error = driver().DatabaseError(outcome)
        error.sqlstate = error_state
    raise error
