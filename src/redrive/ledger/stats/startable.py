"""Count the due deliveries that could start now if there were enough workers."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from redrive.domain.gates import Breaker, Gate, GateKind
from redrive.domain.identity import route_of
from redrive.ledger.limits import gates
from redrive.ledger.statements import ledger_now, sql, steady
from redrive.ledger.stats.throttled import FLOWS, reopens_at
from redrive.ledger.tx import Tx

_KINDS: Final = (GateKind.HANDLER, GateKind.DESTINATION, GateKind.TENANT, GateKind.CREDENTIAL)
"""The scopes whose names ``due_flows`` and ``due_aside`` return, in column order."""


def startable(tx: Tx, now: int, routes: Iterable[tuple[str, int]], cap: int) -> tuple[int, int | None]:
    """Return how many due deliveries of ``routes`` their limits allow to start, up to ``cap``, and the oldest due time.

    The count is at least 1 if there are too many flows to examine.
    """
    steady(tx, sort=False)
    now = ledger_now(tx, now)
    own = {route_of(*route) for route in routes}
    room = {Gate(GateKind.ALL): cap}
    room |= {view.gate: free for view in gates.every(tx, now) if (free := _room(view, now, cap)) < cap}
    admitted: list[tuple[int, int]] = []

    def limits(names: list[str | None]) -> tuple[Gate, ...]:
        scopes = (Gate(kind, name) for kind, name in zip(_KINDS, names, strict=True) if name)
        return (Gate(GateKind.ALL), *(scope for scope in scopes if scope in room))

    def admit(scopes: tuple[Gate, ...], count: int, due_at: int) -> None:
        if count := min(count, *(room[scope] for scope in scopes)):
            admitted.append((count, due_at))
            for scope in scopes:
                room[scope] -= count

    flows = tx.rows(sql("due_flows"), (now, FLOWS + 1))
    grouped = defaultdict(list)
    for route, lane, share, flow, is_due, *names in flows:
        if is_due and route in own:
            grouped[limits(names)].append((route, lane, share, flow))
    for scopes, members in grouped.items():
        if most := min(room[scope] for scope in scopes):
            admit(scopes, *tx.rows(sql("due_in_line"), (json.dumps(members), now, most))[0])
    aside = tx.rows(sql("due_aside"), (now, FLOWS + 1))
    for route, count, due_at, *names in aside:
        if route in own:
            admit(limits(names), count, due_at)
    if not admitted and (len(flows) > FLOWS or sum(row[1] for row in aside) > FLOWS):
        admit((Gate(GateKind.ALL),), 1, 0)
    return sum(count for count, _ in admitted), min((due_at for _, due_at in admitted), default=None)


def _room(view: gates.GateView, now: int, cap: int) -> int:
    """Return how many attempts a limit scope allows to start now, up to ``cap``."""
    if reopens_at(view) > now:
        return 0
    permits = cap if view.concurrency is None else view.concurrency - view.in_use
    tokens = cap if view.tokens is None else view.tokens
    return max(0, min(permits, tokens, cap if view.breaker == Breaker.CLOSED.label else 1))
