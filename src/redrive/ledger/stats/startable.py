"""Count the due deliveries that could start now if there were enough workers."""

from collections.abc import Collection, Iterable
from typing import Final

from redrive.domain.identity import compute_route_id
from redrive.domain.limits import Gate, GateKind
from redrive.domain.pools import handler_names
from redrive.ledger.limits import limit_scopes
from redrive.ledger.records import Count
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.stats.cached_reads import with_cached_reads
from redrive.ledger.stats.throttled import DueScan, free_capacities, scan_due
from redrive.ledger.tx import Tx

_KINDS: Final = (GateKind.HANDLER, GateKind.DESTINATION, GateKind.TENANT)
"""The scopes whose names ``due_isolated`` returns, in column order."""
_MAX_ISOLATED: Final = 2000


def count_startable(tx: Tx, now: int, routes: Iterable[tuple[str, int]], cap: int) -> tuple[int, int | None]:
    """Return how many due deliveries could start within their limits, up to ``cap``, and the oldest due time.

    ``routes`` lists the (handler, payload version) pairs to count. The count is at least 1 if there are too many queues
    to examine.
    """
    now, route_ids = ledger_now(tx, now), {compute_route_id(*route) for route in routes}
    tx = with_cached_reads(tx)
    # A full scan that is not examined further has at least half of its deliveries free to start.
    startable_count, oldest = _admit(scan_due(tx, now, route_ids.__contains__, 2 * cap), cap)
    return startable_count.count, oldest


def count_within_shared_limits(tx: Tx, now: int, due: Count) -> Count:
    """Return how many of the ``due`` deliveries, which no scope blocks, fit within concurrency and rate limits."""
    if not due.count or all(capacity >= due.count for capacity in free_capacities(tx, now).values()):
        return due
    startable_count, _ = _admit(scan_due(tx, now, None), due.count)
    return due if startable_count.count == due.count else startable_count


def is_isolated_work_paused(tx: Tx, now: int, handlers: Collection[str]) -> bool:
    """Return whether due deliveries of these handlers need an isolated process, and pauses cover all of them."""
    prefer_index_scans(tx, sort=False)
    rows = tx.rows(sql("due_isolated"), (now, _MAX_ISOLATED))
    flows = [
        {Gate(GateKind.ALL), *(Gate(kind, name) for kind, name in zip(_KINDS, (handler, *names), strict=True) if name)}
        | {Gate(GateKind.HANDLER, name) for name in handler_names(handler, pool)}
        for handler, *names, pool in set(rows)
        if handler in handlers
    ]
    if not flows or len(rows) == _MAX_ISOLATED:
        return False
    paused = {view.gate for view in limit_scopes.find_many(tx, now, set().union(*flows)) if view.paused}
    return all(scopes & paused for scopes in flows)


def _admit(scan: DueScan, cap: int) -> tuple[Count, int | None]:
    """Count up to ``cap`` deliveries that fit the free capacity of all their scopes, and return the oldest due time."""
    capacities = dict(scan.capacities)
    total, oldest, more = 0, None, scan.is_partial
    for group in sorted(scan.groups, key=lambda group: group.due_at):
        room = min([cap - total, *(capacities[scope] for scope in group.scopes)])
        more |= group.more and group.size < room
        if admitted := min(group.size, room):
            total, oldest = total + admitted, group.due_at if oldest is None else oldest
            for scope in group.scopes:
                capacities[scope] -= admitted
    if scan.is_partial and not total and cap and capacities.get(Gate(GateKind.ALL), 1):
        return Count(1, more=True), 0
    return Count(total, more), oldest
