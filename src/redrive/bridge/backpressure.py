"""The conditions under which workers leave a queue's messages in the broker."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal

from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import compute_route_id
from redrive.ledger.limits import gates
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.pools import pool_route_ids
from redrive.ledger.tx import Tx


def backpressure(
    tx: Tx, now: int, handler: str, versions: Iterable[int], max_backlog: int
) -> Literal["paused", "backlog"] | None:
    """Return the reason not to receive messages for a handler with these payload versions, or None."""
    for gate in (Gate(GateKind.ALL), Gate(GateKind.HANDLER, handler)):
        if (view := gates.find(tx, now, gate)) is not None and view.paused:
            return "paused"
    prefer_index_scans(tx, sort=False)
    routes = {compute_route_id(handler, version) for version in versions} | pool_route_ids(tx, handler)
    waiting = sum(tx.rows(sql("route_waiting"), (route, max_backlog))[0][0] for route in routes)
    return "backlog" if waiting >= max_backlog else None
