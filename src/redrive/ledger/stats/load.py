"""Backlog, load and maximum throughput of a handler, destination or tenant.

The values come from indexes of unfinished work and from worker reports. Every query is bounded, and a count with
``more`` is a lower bound.
"""

from __future__ import annotations

import enum
import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from redrive.domain import fairness
from redrive.domain.fairness import Bottleneck
from redrive.domain.gates import Gate, GateKind, Rate
from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import flow_of, share_of
from redrive.domain.ports import LIVE_US
from redrive.domain.units import MINUTE
from redrive.ledger.limits import gates
from redrive.ledger.limits.gate_names import ScopeFormatter
from redrive.ledger.limits.gates import GateView
from redrive.ledger.records import Count, Record
from redrive.ledger.statements import sql, steady
from redrive.ledger.tx import Tx

WINDOW_US: Final = 300_000_000
"""Default period over which load is measured."""
LOOKED: Final = 10_000
"""Maximum number of deliveries that one backlog query scans."""
ARRIVALS: Final = 10_000
"""Maximum number of enqueued deliveries counted when measuring a scope's arrival rate."""
_SHORTER_US: Final = (60_000_000, 10_000_000, 1_000_000)
_ORDER_SKEW_US: Final = 10_000_000
"""Allowance for seq order and timestamp order diverging under concurrent transactions."""
_ENDED: Final = 2_000
ROUTES: Final = 1_000
WORKERS: Final = 1_000
_LIMITED: Final = 50
"""Maximum number of limited scopes that ``status`` checks for overload."""


class WaitCondition(enum.IntEnum):
    """The condition of an unfinished delivery, numbered as in the ``why_...`` statements."""

    RUNNING = 0
    LOST = 1
    DISABLED = 2
    HELD = 3
    SOLO = 4
    DUE = 5
    LATER = 6


@dataclass(frozen=True, slots=True)
class WaitGroup(Record):
    """A group of unfinished deliveries in the same condition."""

    count: Count
    at: int
    """Earliest start time (if running) or due time in the group."""
    seq: int

    def plus(self, other: WaitGroup) -> WaitGroup:
        """Merge two groups."""
        first = min(self, other, key=lambda some: (some.at, some.seq))
        count = Count(self.count.count + other.count.count, self.count.more or other.count.more)
        return WaitGroup(count, first.at, first.seq)


Live = dict[WaitCondition, WaitGroup]


@dataclass(frozen=True, slots=True)
class Load(Record):
    """A limit scope's offered load and maximum throughput, in attempts per second."""

    kind: str
    name: str
    whose: str
    """Display name of the scope."""
    workers: int
    """Number of live workers that can run the scope's deliveries."""
    slots: int
    """Total number of attempts that the workers can run concurrently (W)."""
    attempt_us: int | None
    """Mean attempt duration in microseconds (S), or None if no attempt finished recently."""
    rate: str | None
    """The lowest applicable rate limit (R). ``rate_of`` names its scope."""
    rate_of: str | None
    concurrency: int | None
    concurrency_of: str | None
    permit_at: str | None
    """The ``redrive limit set`` options for the scope whose limit caps throughput, or None if no limit does."""
    admit_at: str | None
    """The ``redrive limit set`` options for the scope where a queue depth limit would help, if overloaded.

    This is the measured scope itself, or the busiest handler for the global scope.
    """
    per_second: float | None
    """Maximum throughput in attempts per second, min(R, W / S), or None if unknown."""
    bound: str
    """The bottleneck: ``rate``, ``concurrency``, ``slots``, ``no_worker`` or ``unknown``."""
    window_us: int
    arrivals_per_second: float
    """Deliveries enqueued per second in the window."""
    attempts_each: float
    """Mean number of attempts per recently finished delivery."""
    offered_per_second: float
    waiting: Count
    """Number of deliveries that are due and not running."""
    drain_us: int | None
    """Estimated microseconds to clear the backlog. None if it never clears at this load or throughput is unknown."""
    over: bool
    """Whether the load exceeds maximum throughput both over the window and in the last minute."""


def closed(view: GateView, now: int) -> bool:
    """Return whether a scope currently prevents new attempts from starting."""
    tried = view.breaker_until_at is not None and view.breaker_until_at > now
    return view.paused or view.blocked_until_at is not None or tried or view.tokens == 0 or view.full


# --- backlog -----------------------------------------------------------------------------------------


def live(
    tx: Tx, now: int, *, handler: str | None = None, destination: str | None = None, tenant: str | None = None
) -> Live:
    """Group the unfinished deliveries of a handler, destination or tenant by condition. None matches everything.

    For a tenant, counts are exact up to :data:`LOOKED` unfinished deliveries of that tenant. Otherwise they are exact
    up to that many in the whole ledger. Above that, a destination's newest deliveries are sampled and, if the tenant is
    given, its due deliveries are counted in the claim index.
    """
    if tenant is not None and destination is None:
        return together(live_by_destination(tx, now, tenant, handler).values())
    steady(tx)
    whole = tx.rows(sql("count_live"), (LOOKED + 1,))[0][0] <= LOOKED
    if not whole and destination is not None:
        rows = tx.rows(sql("why_newest_destination"), (destination, now, LOOKED))
    else:
        rows = tx.rows(sql("why_live"), (handler, destination, tenant, now, LOOKED))
    found = {WaitCondition(what): WaitGroup(Count(count, not whole), at, seq) for what, count, at, seq in rows}
    if not whole and tenant is not None and destination is not None:
        line = _due_in_queue(tx, now, tenant, destination)
        if line is not None and line.count.count > found.get(WaitCondition.DUE, line).count.count - 1:
            found[WaitCondition.DUE] = line
    return found


def routes(tx: Tx) -> list[int]:
    """Return the IDs of the (handler, payload version) pairs with waiting deliveries, even held or scheduled ones."""
    return sorted({row[0] for name in ("routes_waiting", "routes_aside") for row in tx.rows(sql(name), (ROUTES,))})


def live_by_destination(tx: Tx, now: int, tenant: str, handler: str | None = None) -> dict[str, Live]:
    """Group a tenant's unfinished deliveries by destination and condition.

    Other tenants' backlogs do not affect the result, with one exception: PostgreSQL can miss a long lease if more than
    :data:`LOOKED` deliveries have a deadline before it expires.
    """
    steady(tx)
    found: dict[str, Live] = {}
    rows = tx.rows(sql("why_live_tenant"), (share_of(tenant), handler, now, LOOKED + 1, json.dumps(routes(tx))))
    for destination, what, count, at, seq, looked in rows:
        found.setdefault(destination, {})[WaitCondition(what)] = WaitGroup(Count(count, looked > LOOKED), at, seq)
    return found


def together(parts: Iterable[Live]) -> Live:
    """Merge several backlog summaries."""
    found: Live = {}
    for part in parts:
        for what, some in part.items():
            found[what] = found[what].plus(some) if what in found else some
    return found


def _due_in_queue(tx: Tx, now: int, tenant: str, destination: str) -> WaitGroup | None:
    """Count a tenant's due deliveries for one destination, using the claim index."""
    share, total, first = share_of(tenant), 0, (0, 0)
    for (route,) in tx.rows(sql("routes_waiting"), (ROUTES,)):
        handler, version = tx.rows(sql("route_name"), (route,))[0]
        flow = flow_of(handler, version, destination, tenant)
        for lane in range(3):
            count, at, seq = tx.rows(sql("why_line"), (route, lane, share, flow, now, LOOKED + 1))[0]
            if count:
                first = (at, seq) if not total else min(first, (at, seq))
            total += count
    return WaitGroup(Count(total, True), *first) if total else None


# --- load and maximum throughput ---------------------------------------------------------------------


class LoadMeter:
    """Load measurement for several scopes in one transaction. Shared inputs are read once."""

    def __init__(self, tx: Tx, now: int, window_us: int = WINDOW_US) -> None:
        self.tx, self.now, self.window_us = tx, now, window_us
        self.gates: Mapping[Gate, GateView] = {view.gate: view for view in gates.every(tx, now)}
        steady(tx)
        self.fleet = [
            ({handler for handler, _ in json.loads(routes)}, slots)
            for routes, slots in tx.rows(sql("figures_fleet"), (now - LIVE_US, WORKERS))
        ]
        since = now - window_us
        *_, attempts, busy = tx.rows(sql("figures_work"), (since - since % MINUTE,))[0]
        self.attempt_us = busy / attempts if attempts else None
        self.attempts_each = fairness.expected_attempts(*tx.rows(sql("figures_ended"), (now, _ENDED))[0])
        self.names = ScopeFormatter(tx)
        self._lows: dict[int, int] = {}

    def _low(self, since: int) -> int:
        """Return an approximate lower bound on the seqs enqueued after ``since``. Seqs increase with ledger time."""
        if since not in self._lows:
            low, top = self.tx.rows(sql("figures_span"))[0]
            self._lows[since] = 0 if low is None else self._first_at(since - _ORDER_SKEW_US, low, top + 1)
        return self._lows[since]

    def _first_at(self, instant: int, lower: int, upper: int) -> int:
        """Binary-search for the lowest seq from ``lower`` to ``upper`` that was enqueued at ``instant`` or later."""
        while lower < upper:
            middle = (lower + upper) // 2
            seq, at = self.tx.rows(sql("figures_from"), (middle,))[0]
            if at >= instant:
                upper = middle
            else:
                lower = seq + 1
        return lower

    def arrivals(self, gate: Gate, window_us: int) -> float:
        """Return the deliveries enqueued per second in a scope.

        If the window contains more than :data:`ARRIVALS` deliveries, a shorter, more recent window is used.
        """
        spans = [window_us, *(shorter for shorter in _SHORTER_US if shorter < window_us)]
        for lasted in spans:
            matched, looked = self._accepted(gate, self.now - lasted)
            if looked < ARRIVALS:
                return fairness.per_second(matched, lasted) if lasted == window_us else matched * 1e6 / lasted
        return matched * 1e6 / lasted

    def _accepted(self, gate: Gate, since: int) -> tuple[int, int]:
        """Return the number of recent deliveries in a scope, and the number scanned to find them."""
        low = self._low(since)
        if gate.kind is GateKind.DESTINATION:
            found = self.tx.rows(sql("figures_arrivals_destination"), (low, since, gate.name, ARRIVALS))
        elif gate.kind is GateKind.TENANT:
            found = self.tx.rows(sql("figures_arrivals_tenant"), (low, since, gate.name, ARRIVALS))
        else:
            name = gate.name if gate.kind is GateKind.HANDLER else None
            found = self.tx.rows(sql("figures_arrivals"), (low, since, name, ARRIVALS))
        return found[0][0], found[0][-1]

    def load(self, gate: Gate, waiting: Count | None = None) -> Load:
        """Compare a scope's load with its maximum throughput. ``waiting`` is queried if it is not given."""
        over, handler = self.over(gate)
        serving = [slots for handlers, slots in self.fleet if handler is None or handler in handlers]
        slots, attempt_us = sum(serving), self.attempt_us
        if serving and not slots:  # older releases do not report their slots
            slots, attempt_us = len(serving), None
        rate_at, rate = _tightest_rate([self.gates[one] for one in over if one in self.gates])
        held = [self.gates[one] for one in over if one in self.gates and self.gates[one].concurrency is not None]
        place_of = min(held, key=lambda view: view.concurrency or 0, default=None)
        most = None if place_of is None else place_of.concurrency
        ceiling = fairness.capacity(slots, attempt_us, None if rate is None else rate.per_second, most)
        arrivals = self.arrivals(gate, self.window_us)
        lately = self.arrivals(gate, MINUTE) * self.attempts_each
        offered = arrivals * self.attempts_each
        if waiting is None:
            waiting = self.waiting(gate)
        over_it = fairness.overloaded(ceiling, offered, lately, waiting.count)
        bounds = {Bottleneck.RATE: rate_at, Bottleneck.CONCURRENCY: None if place_of is None else place_of.gate}.get(
            ceiling.bound
        )
        return Load(
            kind=gate.kind.label,
            name=gate.name,
            whose=self.names.gate(gate),
            workers=len(serving),
            slots=sum(serving),
            attempt_us=None if self.attempt_us is None else round(self.attempt_us),
            rate=None if rate is None else str(rate),
            rate_of=None if rate_at is None else self.names.gate(rate_at),
            concurrency=most,
            concurrency_of=None if place_of is None else self.names.gate(place_of.gate),
            permit_at=None if bounds is None else self.names.options(bounds),
            admit_at=self.names.options(gate if gate.kind is not GateKind.ALL else self._busiest) if over_it else None,
            per_second=ceiling.per_second,
            bound=ceiling.bound.value,
            window_us=self.window_us,
            arrivals_per_second=round(arrivals, 4),
            attempts_each=round(self.attempts_each, 3),
            offered_per_second=round(offered, 4),
            waiting=waiting,
            drain_us=fairness.drain_us(waiting.count, self.attempts_each, ceiling.per_second, offered),
            over=over_it,
        )

    @cached_property
    def _busiest(self) -> Gate:
        """The handler with the most due deliveries."""
        most, found = -1, Gate(GateKind.HANDLER, WEBHOOK)
        for (route,) in self.tx.rows(sql("routes_waiting"), (ROUTES,)):
            due = sum(self.tx.rows(sql("route_due"), (route, rank, self.now, LOOKED))[0][0] for rank in range(4))
            if due > most:
                most, found = due, Gate(GateKind.HANDLER, self.tx.rows(sql("route_name"), (route,))[0][0])
        return found

    def over(self, gate: Gate) -> tuple[Sequence[Gate], str | None]:
        """Return the limit scopes that contain ``gate``, including itself, and its deliveries' handler if known."""
        everything = Gate(GateKind.ALL)
        if gate.kind is GateKind.HANDLER:
            return (everything, gate), gate.name
        if gate.kind is GateKind.DESTINATION:
            rows = self.tx.rows(sql("why_destination"), (gate.name,))
            if rows:
                return gates.names(self.tx, WEBHOOK, gate.name, rows[0][0]), WEBHOOK
        return ((everything,) if gate == everything else (everything, gate)), None

    def waiting(self, *gates: Gate) -> Count:
        """Count the due deliveries that belong to all the given scopes, which must be of different kinds."""
        found = live(
            self.tx, self.now, **{gate.kind.label: gate.name for gate in gates if gate.kind is not GateKind.ALL}
        )
        parts = [found[what].count for what in (WaitCondition.DUE, WaitCondition.SOLO) if what in found]
        return Count(sum(part.count for part in parts), any(part.more for part in parts))


def _tightest_rate(over: Sequence[GateView]) -> tuple[Gate | None, Rate | None]:
    rates = [(Rate.parse(view.rate), view.gate) for view in over if view.rate is not None]
    rate, whose = min(rates, key=lambda pair: pair[0].per_second, default=(None, None))
    return whose, rate


def overloads(tx: Tx, now: int, due: Count) -> tuple[Load, ...]:
    """Return the scopes under sustained overload. ``due`` is the total number of due deliveries."""
    if not due.count:
        return ()
    meter = LoadMeter(tx, now)
    everything = meter.load(Gate(GateKind.ALL), due)
    return (*((everything,) if everything.over else ()), *limited_overloads(meter))


def limited_overloads(meter: LoadMeter) -> list[Load]:
    """Return the overloaded handlers, destinations and tenants that have a rate or concurrency limit."""
    found = []
    limited = [
        view.gate
        for view in meter.gates.values()
        if (view.rate is not None or view.concurrency is not None)
        and view.gate.kind in (GateKind.HANDLER, GateKind.DESTINATION, GateKind.TENANT)
    ]
    for gate in limited[:_LIMITED]:
        if meter.load(gate, Count(1)).over and (load := meter.load(gate)).over:
            found.append(load)
    return found
