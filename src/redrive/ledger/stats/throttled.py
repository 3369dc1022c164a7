"""Count the due deliveries by the limits that apply to them, and split them into startable and blocked ones.

One grouped scan (:func:`scan_due`) supplies every such count of a survey. All deliveries in a flow have the same limit
scopes, so names are looked up once per flow, and only for the tenants that a limit can concern.
"""

import json
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Final, NamedTuple

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.identity import compute_share_id
from redrive.domain.limits import (
    EACH,
    FOREVER,
    Breaker,
    Gate,
    GateKind,
    available_tokens,
    inheriting_scopes,
    refilled_at,
)
from redrive.domain.pools import handler_names
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.inheritance import inherited_key, scope_of
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.records import Count
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.stats.cached_reads import shared_result
from redrive.ledger.tables import pools
from redrive.ledger.tx import Tx, int_array

MAX_DUE: Final = 100_000
"""Number of due deliveries that one scan reads."""
MAX_FLOWS: Final = MAX_DUE
"""Maximum number of flows to classify one by one. A scan that reaches it is reported as partial."""
REOPEN_GRACE_US: Final = 1_000_000
"""A scope that reopens within this time does not count as blocked, because even a burst worker waits for it."""
_UNLIMITED: Final = FOREVER
RouteFilter = Callable[[int], bool]


class DueGroup(NamedTuple):
    """Due deliveries with the same handler and the same restricted ``scopes``."""

    handler: str
    scopes: tuple[Gate, ...]
    size: int
    due_at: int
    """The oldest due time."""
    more: bool = False


class DueScan(NamedTuple):
    """The due deliveries in groups."""

    groups: list[DueGroup]
    is_partial: bool
    """Whether some flows were not read at all."""
    capacities: Mapping[Gate, int] = frozendict()
    """The number of attempts that each of the groups' scopes allows to start now."""

    def total(self, groups: Iterable[DueGroup]) -> Count:
        """Add up some of the groups."""
        groups = list(groups)
        return Count(sum(group.size for group in groups), self.is_partial or any(group.more for group in groups))


@dataclass(frozen=True, slots=True)
class DueWork:
    """Due deliveries, split into startable (``free``) and blocked (``gated``)."""

    free: Count
    """Number of due deliveries that no limit scope blocks."""
    free_since: int | None
    """Due time of the oldest delivery counted in ``free``, except those that queue for a busy inherited limit."""
    gated: Count
    opens_at: int | None
    """Earliest time at which a blocked delivery can start. None if all of them are paused indefinitely."""


class Restrictions:
    """The state of every scope that limits attempts. Each tenant can have one, so only a few columns are read."""

    def __init__(self, tx: Tx, now: int) -> None:
        self.capacities: dict[Gate, int] = {}
        """The number of attempts that each scope allows to start now. An inherited row is listed while in use."""
        self.reopen_times: dict[Gate, int] = {}
        """See :func:`reopens_at`."""
        self.templates: dict[Gate, tuple[int | None, int | None]] = {}
        """The burst and concurrency of each template that has either."""
        self._overrides: dict[Gate, tuple[bool, bool]] = {}
        """Whether a scope does without its template's rate, and without its concurrency."""
        kinds, rows = tuple(GateKind), tx.rows(sql("limit_scope_capacities"), (now,))
        for kind, name, origin, exempt, interval_ns, burst, tat_ns, breaker, closed_until, permits in rows:
            scope = Gate(kinds[kind], name)
            tokens = None if interval_ns is None else available_tokens(tat_ns, interval_ns, burst, now)
            if tokens == 0:
                closed_until = max(closed_until, refilled_at(tat_ns, interval_ns, burst, 1))
            capacity = _lowest(permits, tokens, 1 if breaker else None, 0 if closed_until > now else None)
            if capacity is not None:
                self.capacities[scope], self.reopen_times[scope] = max(0, capacity), closed_until
            if name.endswith(EACH) and scope.is_template and (burst or permits):
                self.templates[scope] = burst, permits
            elif origin != limit_scopes.ADAPTIVE:
                self._overrides[scope] = bool(exempt or burst), bool(exempt) or permits is not None

    def idle_capacity(self, scope: Gate, template: Gate) -> int | None:
        """Return the capacity that a scope inherits while it uses none of it, or None if that is unlimited."""
        burst, concurrency = self.templates.get(template, (None, None))
        has_rate, has_concurrency = self._overrides.get(scope, (False, False))
        return _lowest(None if has_rate else burst, None if has_concurrency else concurrency)


def _lowest(*allowances: int | None) -> int | None:
    return min((allowance for allowance in allowances if allowance is not None), default=None)


@shared_result
def read_restrictions(tx: Tx, now: int) -> Restrictions:
    """Read the restrictions, once for a transaction with cached reads."""
    return Restrictions(tx, now)


def reopening_times(tx: Tx, now: int, scopes: Collection[Gate] | None = None) -> dict[Gate, int]:
    """Map each blocked scope, or each among ``scopes``, to the time it reopens.

    Concurrency limits are excluded, since slots free up any time.
    """
    if scopes is None:
        reopen_times = read_restrictions(tx, now).reopen_times
    else:
        reopen_times = {view.gate: reopens_at(view) for view in limit_scopes.find_many(tx, now, scopes)}
    return {scope: until for scope, until in reopen_times.items() if until > now + REOPEN_GRACE_US}


def reopens_at(view: LimitView) -> int:
    """Return when a scope's pause, block, open circuit breaker and rate limit wait all end, or 0 if it has none."""
    paused_until = (view.paused_until_at or FOREVER) if view.paused else 0
    breaker_until = (view.breaker_until_at or 0) if view.breaker != Breaker.CLOSED.label else 0
    return max(paused_until, breaker_until, view.blocked_until_at or 0, view.next_token_at or 0)


def free_capacities(tx: Tx, now: int) -> Mapping[Gate, int]:
    """Map each restricted scope to the number of attempts that it allows to start now."""
    return read_restrictions(tx, now).capacities


def due_work(tx: Tx, now: int, closed: Mapping[Gate, int], cap: int, mine: RouteFilter | None = None) -> DueWork:
    """Count the due deliveries that can start and those that are blocked, each up to ``cap``.

    ``closed`` maps each blocked limit scope to the time it reopens, and ``mine`` selects handler versions by route ID.
    """
    scan = scan_due(tx, now, mine)
    free = [group for group in scan.groups if closed.keys().isdisjoint(group.scopes)]
    blocked = [group for group in scan.groups if not closed.keys().isdisjoint(group.scopes)]
    opens_at = min((max(closed.get(scope, 0) for scope in group.scopes) for group in blocked), default=FOREVER)

    in_use = free_capacities(tx, now)

    def is_paced(group: DueGroup) -> bool:
        return any(
            scope_of(limit_scope) != limit_scope and in_use.get(limit_scope, _UNLIMITED) < group.size
            for limit_scope in group.scopes
        )

    def capped(count: Count, at_least: int = 0) -> Count:
        return Count(min(max(count.count, at_least), cap), count.more or count.count > cap)

    return DueWork(
        # Unread flows may be able to start, and an autoscaler must then start a worker.
        free=Count(0) if Gate(GateKind.ALL) in closed else capped(scan.total(free), int(scan.is_partial)),
        free_since=min((group.due_at for group in free if not is_paced(group)), default=None),
        gated=capped(scan.total(blocked)),
        opens_at=None if opens_at == FOREVER else opens_at,
    )


@shared_result
def scan_due(tx: Tx, now: int, mine: RouteFilter | None, cap: int | None = None) -> DueScan:
    """Group the due deliveries of the routes that ``mine`` selects, or of all, by their restricted scopes.

    The counts are exact up to ``cap`` deliveries (default: :data:`MAX_DUE`). If there are more, and a few large or
    restricted queues fill the scan, the flows are counted separately, so that those queues do not hide the others.
    """
    return _DueScanner(tx, now, mine, MAX_DUE if cap is None else cap).scan()


class _ScanRow(NamedTuple):
    is_parked: bool
    route: int
    size: int
    largest: int
    """The size of the largest flow."""
    due_at: int
    tenant: str | None
    destination: str | None
    credential: str | None


class _DueScanner:
    def __init__(self, tx: Tx, now: int, mine: RouteFilter | None, cap: int) -> None:
        self._tx, self._now, self._cap = tx, now, cap
        prefer_index_scans(tx, sort=False)
        self._restrictions = read_restrictions(tx, now)
        self._capacities = dict(self._restrictions.capacities)
        waiting_routes = pools.waiting_routes(tx, now)
        self._routes = {route.route_id: route for route in waiting_routes if mine is None or mine(route.route_id)}
        self._has_exceptions = bool(self._capacities) or len(self._routes) < len(waiting_routes)
        self._tenant_ids = self._restricted_tenant_ids()
        self._is_partial = False

    def scan(self) -> DueScan:
        rows = self._read() if any(route.is_due for route in self._routes.values()) else []
        groups = []
        for is_parked in (False, True):
            part = [row for row in rows if row.is_parked == is_parked]
            if sum(row.size for row in part) <= self._cap:
                groups += self._group(part)
            elif self._is_partial or not self._is_crowded(part):
                self._is_partial = True
                groups += self._group(part)
            else:
                groups += _merge([*self._group(part), *self._count_by_flow(is_parked)], max)
        return DueScan(groups, self._is_partial, self._capacities)

    def _restricted_tenant_ids(self) -> str | None:
        """Return the round-robin IDs of :meth:`_restricted_tenants` as an SQL array, or None for every tenant."""
        tenants = self._restricted_tenants()
        if tenants is None:
            return None
        tenant_ids = sorted(map(compute_share_id, tenants))
        if tenant_ids:
            tenant_ids.append(0)  # deliveries from before 0.3.0 have this ID, whatever their tenant
        return int_array(self._tx, tenant_ids)

    def _restricted_tenants(self) -> set[str] | None:
        """Return the tenants that a tenant's or a destination's limit can delay, or None if that can be any tenant."""
        limited_names = defaultdict(list)
        for scope in self._capacities.keys() - self._restrictions.templates.keys():
            limited_names[scope.kind].append(scope_of(scope).subject)
        if limited_names[GateKind.CREDENTIAL]:
            return None
        tenants = set(limited_names[GateKind.TENANT])
        destinations = limited_names[GateKind.DESTINATION]
        if not destinations:
            return tenants
        rows = self._tx.rows(sql("failures_destination_names"), (json.dumps(destinations),))
        owners = [tenant for _, tenant, _ in rows if tenant]
        if len(owners) < len(destinations):  # every tenant can use a destination that has no owner
            return None
        return {*tenants, *owners, DEFAULT_TENANT}  # the default tenant's jobs may name any tenant's destination

    def _read(self, *, only_aside: bool = False) -> list[_ScanRow]:
        # An idle inherited limit cannot delay a tenant that has no more due deliveries than it allows.
        idle_capacity = _lowest(*chain.from_iterable(self._restrictions.templates.values()))
        params = (self._now, self._cap + 1, self._tenant_ids, MAX_FLOWS + 1, only_aside, idle_capacity)
        rows = self._tx.rows(sql("due_scan"), params)
        self._is_partial |= len(rows) > MAX_FLOWS or (only_aside and sum(row[2] for row in rows) > self._cap)
        return list(map(_ScanRow._make, rows))

    def _scopes(
        self, route_id: int, tenant: str | None, destination: str | None, credential: str | None
    ) -> tuple[Gate, ...]:
        """Return the restricted scopes of a flow, given its tenant, destination and credential scope if they matter."""
        route = self._routes[route_id]
        scopes = [Gate(GateKind.HANDLER, name) for name in handler_names(route.handler, route.pool)]
        names = {GateKind.TENANT: tenant, GateKind.DESTINATION: destination, GateKind.CREDENTIAL: credential}
        scopes += [Gate(kind, name) for kind, name in names.items() if name]
        if tenant:
            scopes.append(Gate.for_tenant(tenant, handler=route.handler))
        if tenant and self._restrictions.templates:
            for scope, template in inheriting_scopes(route.handler, destination or "", tenant).items():
                if (capacity := self._restrictions.idle_capacity(scope, template)) is not None:
                    scopes.append(inherited_key(scope))
                    self._capacities.setdefault(scopes[-1], capacity)
        return tuple(scope for scope in (Gate(GateKind.ALL), *scopes) if scope in self._capacities)

    def _group(self, rows: Iterable[_ScanRow]) -> list[DueGroup]:
        return _merge(
            DueGroup(self._routes[row.route].handler, self._scopes(row.route, *row[-3:]), row.size, row.due_at)
            for row in rows
            if row.route in self._routes
        )

    def _is_crowded(self, rows: Sequence[_ScanRow]) -> bool:
        """Return whether most of a full scan is restricted, not selected, or in the largest flow of its route."""
        ordinary = [row for row in rows if row.route in self._routes and not self._scopes(row.route, *row[-3:])]
        return self._has_exceptions and 2 * sum(row.size - row.largest for row in ordinary) < self._cap

    def _count_by_flow(self, is_parked: bool) -> list[DueGroup]:
        """Count the ready or the parked flows separately. Blocked, limited and other flows each have their own budget.

        A restricted flow is read only as far as its limits allow it to start, or for an even share of the budget.
        """
        groups = [] if is_parked else self._group(self._read(only_aside=True))
        shares = None if self._restrictions.templates else self._tenant_ids
        rows = self._tx.rows(sql("due_flows"), (is_parked, shares, MAX_FLOWS + 1))
        self._is_partial |= len(rows) > MAX_FLOWS
        flows = [(row[:4], self._scopes(row[0], *row[4:])) for row in rows if row[0] in self._routes]
        even_share = max(1, self._cap // max(1, sum(bool(scopes) for _, scopes in flows)))
        tiers = defaultdict(list)
        for key, scopes in flows:
            capacity = min((self._capacities[scope] for scope in scopes), default=_UNLIMITED)
            tiers[capacity > even_share, capacity == _UNLIMITED].append((key, scopes, capacity))
        for tier in tiers.values():
            keys, flow_scopes, capacities = zip(*tier, strict=True)
            flow_cap, total_cap = min(self._cap, max(even_share, *capacities)) + 1, self._cap + 2 * len(keys) + 1
            rows = self._tx.rows(sql("due_in_flows"), (is_parked, json.dumps(keys), self._now, flow_cap, total_cap))
            counts = {position: (size, due_at) for position, size, due_at in rows}
            cut_at = max(counts) if sum(row[1] for row in rows) == total_cap else len(keys)
            for position in [*counts, *range(cut_at + 1, len(keys))]:
                size, due_at = counts.get(position, (0, self._now))
                handler, more = self._routes[keys[position][0]].handler, size == flow_cap or position >= cut_at
                groups.append(DueGroup(handler, flow_scopes[position], size, due_at, more))
        return _merge(groups)


def _merge(groups: Iterable[DueGroup], combine: Callable[[int, int], int] = int.__add__) -> list[DueGroup]:
    """Combine the groups that have the same handler and scopes."""
    merged: dict[tuple[str, tuple[Gate, ...]], DueGroup] = {}
    for group in groups:
        key = group.handler, group.scopes
        if (other := merged.get(key)) is None:
            merged[key] = group
        else:
            size, due_at = combine(group.size, other.size), min(group.due_at, other.due_at)
            merged[key] = DueGroup(*key, size, due_at, group.more or other.more)
    return list(merged.values())
