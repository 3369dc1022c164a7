"""Count the due deliveries that could start now if there were enough workers."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable
from typing import Final

from redrive.domain.gates import Breaker, Gate, GateKind
from redrive.domain.identity import compute_route_id
from redrive.domain.pools import handler_names
from redrive.ledger.limits import gates
from redrive.ledger.records import Count
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.stats.throttled import MAX_FLOWS, reopens_at
from redrive.ledger.tables import pools
from redrive.ledger.tx import Tx

_KINDS: Final = (GateKind.HANDLER, GateKind.DESTINATION, GateKind.TENANT, GateKind.CREDENTIAL)
"""The scopes whose names ``due_flows`` and ``due_aside`` return, in column order."""
MAX_COUNT_QUERIES: Final = 100
"""Maximum number of count queries in :func:`count_within_shared_limits`, one for each combination of limits."""
_MAX_ISOLATED: Final = 2000


def count_startable(tx: Tx, now: int, routes: Iterable[tuple[str, int]], cap: int) -> tuple[int, int | None]:
    """Return how many due deliveries could start within their limits, up to ``cap``, and the oldest due time.

    ``routes`` lists the (handler, payload version) pairs to count. The count is at least 1 if there are too many queues
    to examine.
    """
    prefer_index_scans(tx, sort=False)
    now = ledger_now(tx, now)
    route_ids = {compute_route_id(*route) for route in routes}
    startable_count, oldest = _count_startable(
        tx, now, {Gate(GateKind.ALL): cap} | _limited_scopes(tx, now, cap), route_ids.__contains__, MAX_FLOWS + 1
    )
    return startable_count.count, oldest


def count_within_shared_limits(tx: Tx, now: int, due: Count) -> Count:
    """Return how many of the ``due`` deliveries, which no scope blocks, fit within concurrency and rate limits."""
    capacities = _limited_scopes(tx, now, due.count) if due.count else {}
    if not capacities:
        return due
    prefer_index_scans(tx, sort=False)
    startable_count, _ = _count_startable(
        tx, now, {Gate(GateKind.ALL): due.count} | capacities, lambda route: True, MAX_COUNT_QUERIES
    )
    return due if startable_count.count == due.count else startable_count


def is_isolated_work_paused(tx: Tx, now: int, handlers: Collection[str]) -> bool:
    """Return whether due deliveries of these handlers need an isolated process, and pauses cover all of them."""
    prefer_index_scans(tx, sort=False)
    rows = tx.rows(sql("due_isolated"), (now, _MAX_ISOLATED))
    flows = [
        {Gate(GateKind.ALL), *(Gate(kind, name) for kind, name in zip(_KINDS, (handler, *names), strict=False) if name)}
        | {Gate(GateKind.HANDLER, name) for name in handler_names(handler, pool)}
        for handler, *names, pool in set(rows)
        if handler in handlers
    ]
    if not flows or len(rows) == _MAX_ISOLATED:
        return False
    paused = {view.gate for view in gates.find_many(tx, now, set().union(*flows)) if view.paused}
    return all(scopes & paused for scopes in flows)


def _limited_scopes(tx: Tx, now: int, cap: int) -> dict[Gate, int]:
    """Return the free capacity of each scope that allows fewer than ``cap`` attempts to start."""
    return {view.gate: free for view in gates.list_gates(tx, now) if (free := _free_capacity(view, now, cap)) < cap}


def _count_startable(
    tx: Tx, now: int, capacity: dict[Gate, int], includes: Callable[[int], bool], queries_left: int
) -> tuple[Count, int | None]:
    """Count the due deliveries that fit each limit's free ``capacity``, and return the oldest due time.

    ``includes`` selects the handler versions, by route ID. Deliveries are counted by flow: one tenant's queue for a
    handler version and destination. Flows under the same limits share a count query, and after ``queries_left``
    queries, each remaining flow counts as one delivery.
    """
    admitted: list[tuple[int, int]] = []
    queues = {entry.route_id: entry.pool for entry in pools.django_queue_routes(tx, capacity)}

    def limited_scopes(route: int, names: list[str | None]) -> tuple[Gate, ...]:
        pairs = [*zip(_KINDS, names, strict=True), (GateKind.HANDLER, queues.get(route))]
        scopes = (Gate(kind, name) for kind, name in pairs if name)
        return (Gate(GateKind.ALL), *(scope for scope in scopes if scope in capacity))

    def admit(scopes: tuple[Gate, ...], count: int, due_at: int) -> None:
        if count := min(count, *(capacity[scope] for scope in scopes)):
            admitted.append((count, due_at))
            for scope in scopes:
                capacity[scope] -= count

    flows = tx.rows(sql("due_flows"), (now, MAX_FLOWS + 1))
    flows_by_scopes = defaultdict(list)
    for route, lane, share, flow, is_due, *names in flows:
        if is_due and includes(route):
            flows_by_scopes[limited_scopes(route, names)].append((route, lane, share, flow))
    for scopes, members in flows_by_scopes.items():
        if free_capacity := min(capacity[scope] for scope in scopes):
            queries_left -= 1
            if queries_left < 0:
                admit(scopes, len(members), now)
            else:
                admit(scopes, *tx.rows(sql("due_in_line"), (json.dumps(members), now, free_capacity))[0])
    # Add the due deliveries outside the ready queue: scheduled ones, and those that need an isolated process.
    staged_rows = tx.rows(sql("due_aside"), (now, MAX_FLOWS + 1))
    for route, count, due_at, *names in staged_rows:
        if includes(route):
            admit(limited_scopes(route, names), count, due_at)
    truncated = queries_left < 0 or len(flows) > MAX_FLOWS or sum(row[1] for row in staged_rows) > MAX_FLOWS
    if truncated and not admitted:
        admit((Gate(GateKind.ALL),), 1, 0)
    total = Count(sum(count for count, _ in admitted), truncated)
    return total, min((due_at for _, due_at in admitted), default=None)


def _free_capacity(view: gates.GateView, now: int, cap: int) -> int:
    """Return how many attempts a limit scope allows to start now, up to ``cap``."""
    if reopens_at(view) > now:
        return 0
    permits = cap if view.concurrency is None else view.concurrency - view.in_use
    tokens = cap if view.tokens is None else view.tokens
    return max(0, min(permits, tokens, cap if view.breaker == Breaker.CLOSED.label else 1))
