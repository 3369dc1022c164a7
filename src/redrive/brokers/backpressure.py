"""Backpressure in both directions: workers that leave messages in a broker, and brokers that accept no messages."""

from collections.abc import Iterable
from typing import Final, Literal

from redrive.domain.identity import compute_route_id
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Category
from redrive.domain.units import SECOND
from redrive.ledger.limits import limit_scopes
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.pools import pool_route_ids
from redrive.ledger.tx import Tx

_RETRY_MARGIN_US: Final = 10 * SECOND
"""Time after a queue's block ends within which a worker tries again, and renews the block if the broker refuses."""


def backpressure(
    tx: Tx, now: int, handler: str, versions: Iterable[int], max_backlog: int, *, ordered: bool = False
) -> Literal["paused", "backlog"] | None:
    """Return the reason not to receive messages for a handler with these payload versions, or None.

    With ``ordered``, the backlog includes the jobs that await their turn in a sequence.
    """
    for gate in (Gate(GateKind.ALL), Gate(GateKind.HANDLER, handler)):
        if (view := limit_scopes.find(tx, now, gate)) is not None and view.paused:
            return "paused"
    prefer_index_scans(tx, sort=False)
    routes = {compute_route_id(handler, version) for version in versions} | pool_route_ids(tx, handler)
    waiting = sum(tx.rows(sql("route_waiting"), (route, max_backlog))[0][0] for route in routes)
    if ordered:
        waiting += sum(tx.rows(sql("route_blocked"), (route, max_backlog))[0][0] for route in routes)
    return "backlog" if waiting >= max_backlog else None


def is_publishing_blocked(tx: Tx, now: int, queue: str) -> bool:
    """Return whether a worker has just found that the queue's broker accepts no messages."""
    gate = limit_scopes.load_row(tx, Gate(GateKind.DESTINATION, queue))
    return gate is not None and gate.blocked_why == Category.THROTTLED and now < gate.blocked_until + _RETRY_MARGIN_US
