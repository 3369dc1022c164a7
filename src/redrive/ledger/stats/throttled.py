"""Split due deliveries into those that can start and those that are throttled, blocked or paused.

All deliveries in a flow have the same limit scopes, so each flow is classified once and then counted through the claim
index. Callers skip this if no scope is blocked.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from redrive.domain.gates import FOREVER, Breaker, Gate, GateKind
from redrive.ledger.limits import gates
from redrive.ledger.limits.gates import GateView
from redrive.ledger.records import Count
from redrive.ledger.statements import sql
from redrive.ledger.tables import pools
from redrive.ledger.tx import Tx

MAX_FLOWS: Final = 10_000
"""Maximum number of flows, and of deliveries outside the claim index, to classify. The rest count as startable."""
REOPEN_GRACE_US: Final = 1_000_000
"""A scope that reopens within this time does not count as blocked, because even a burst worker waits for it."""


@dataclass(frozen=True, slots=True)
class DueWork:
    """Due deliveries, split into startable (``free``) and blocked (``gated``)."""

    free: Count
    """Number of due deliveries that no limit scope blocks."""
    free_since: int | None
    """Due time of the oldest delivery counted in ``free``."""
    gated: Count
    opens_at: int | None
    """Earliest time at which a blocked delivery can start. None if all of them are paused indefinitely."""


def closed_gates(tx: Tx, now: int) -> dict[Gate, int]:
    """Map each blocked scope to the time it reopens. Concurrency limits are excluded, since slots free up any time."""
    reopen_times = {view.gate: reopens_at(view) for view in gates.list_gates(tx, now)}
    return {gate: until for gate, until in reopen_times.items() if until > now + REOPEN_GRACE_US}


def reopens_at(view: GateView) -> int:
    """Return when a scope's pause, block, open circuit breaker and rate limit wait all end, or 0 if it has none."""
    paused_until = (view.paused_until_at or FOREVER) if view.paused else 0
    breaker_until = (view.breaker_until_at or 0) if view.breaker != Breaker.CLOSED.label else 0
    return max(paused_until, breaker_until, view.blocked_until_at or 0, view.next_token_at or 0)


def due_work(
    tx: Tx, now: int, closed: Mapping[Gate, int], cap: int, mine: Callable[[int], bool] = lambda route: True
) -> DueWork:
    """Count the due deliveries that can start and those that are blocked, each up to ``cap``.

    ``closed`` maps each blocked limit scope to the time it reopens, and ``mine`` selects handler versions by route ID.
    A flow is a queue whose deliveries all have the same limit scopes, so it is classified as a whole.
    """
    flows = tx.rows(sql("due_flows"), (now, MAX_FLOWS + 1))
    # Scheduled and isolated deliveries are outside the ready queue. This query returns them already counted.
    staged_rows = tx.rows(sql("due_aside"), (now, MAX_FLOWS + 1))
    truncated = len(flows) > MAX_FLOWS or sum(count for _, count, *_ in staged_rows) > MAX_FLOWS
    free, blocked, opens_at = _Part(), _Part(), FOREVER
    queues = pools.django_queue_routes(tx, closed)
    closed_routes = {entry.route_id: closed[Gate(GateKind.HANDLER, str(entry.pool))] for entry in queues}
    for route, lane, share, flow, is_due, *names in flows:
        if is_due and mine(route):
            until = max(_closed_until(closed, *names), closed_routes.get(route, 0))
            (blocked if until else free).flows.append((route, lane, share, flow))
            opens_at = min(opens_at, until or FOREVER)
    for route, count, since, *names in staged_rows:
        if mine(route):
            until = max(_closed_until(closed, *names), closed_routes.get(route, 0))
            (blocked if until else free).add(count, since)
            opens_at = min(opens_at, until or FOREVER)
    for part in (free, blocked):
        if part.flows:
            part.add(*tx.rows(sql("due_in_line"), (json.dumps(part.flows), now, cap + 1))[0])
    all_blocked = Gate(GateKind.ALL) in closed
    return DueWork(
        free=free.counted(cap, truncated and not all_blocked),
        free_since=free.since,
        gated=blocked.counted(cap, truncated and all_blocked),
        opens_at=None if opens_at == FOREVER else opens_at,
    )


@dataclass(slots=True)
class _Part:
    flows: list[tuple[int, int, int, int]] = field(default_factory=list)
    count: int = 0
    since: int | None = None

    def add(self, count: int, since: int | None) -> None:
        """Add ``count`` due deliveries, the oldest of which has been due since the time ``since``."""
        self.count += count
        if since is not None:
            self.since = since if self.since is None else min(since, self.since)

    def counted(self, cap: int, truncated: bool) -> Count:
        """Return the count up to ``cap``, marked as a lower bound if it was capped or the scan was ``truncated``.

        A truncated scan is assumed to have missed at least one delivery, so it never reports 0.
        """
        return Count(min(max(self.count, int(truncated)), cap), truncated or self.count > cap)


def _closed_until(
    closed: Mapping[Gate, int], handler: str, destination: str, tenant: str, credential: str | None
) -> int:
    """Return the time at which all of a delivery's scopes will be open, or 0 if none is blocked."""
    return max(
        closed.get(Gate(GateKind.ALL), 0),
        closed.get(Gate(GateKind.HANDLER, handler), 0),
        closed.get(Gate(GateKind.DESTINATION, destination), 0),
        closed.get(Gate(GateKind.TENANT, tenant), 0),
        closed.get(Gate(GateKind.CREDENTIAL, credential or ""), 0),
    )
