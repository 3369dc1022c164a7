"""Backlog, load and maximum throughput of a handler, destination or tenant.

The values come from indexes of unfinished work and from worker reports. Every query is bounded, and a count with
``more`` is a lower bound.
"""

import enum
import json
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from redrive.domain import fairness
from redrive.domain.fairness import Bottleneck
from redrive.domain.handlers import CLEANUP, WEBHOOK
from redrive.domain.identity import compute_flow_id, compute_share_id
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.domain.units import MINUTE
from redrive.ledger.base import Ledger
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.inheritance import scope_of
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.limits.scope_names import ScopeFormatter
from redrive.ledger.records import Count, Record
from redrive.ledger.statements import ALL_ROWS, prefer_index_scans, sql
from redrive.ledger.stats.cached_reads import shared_result, with_cached_reads
from redrive.ledger.stats.throttled import free_capacities, scan_due
from redrive.ledger.tables.workers import live_workers
from redrive.ledger.tx import Tx

WINDOW_US: Final = 300_000_000
"""Default period over which load is measured."""
MAX_SCANNED: Final = 10_000
"""Maximum number of deliveries that one backlog query scans."""
MAX_ARRIVALS: Final = 10_000
"""Maximum number of enqueued deliveries counted when measuring a scope's arrival rate."""
_SHORTER_WINDOWS_US: Final = (60_000_000, 10_000_000, 1_000_000)
_ORDER_SKEW_US: Final = 10_000_000
"""Allowance for seq order and timestamp order diverging under concurrent transactions."""
_FINISHED_SAMPLE_SIZE: Final = 2_000
_MAX_OVERESTIMATE: Final = 4
"""Factor by which estimated throughput may exceed the throughput that the running attempts suggest."""
MAX_ROUTES: Final = ALL_ROWS
_MEASURED_KINDS: Final = (GateKind.HANDLER, GateKind.DESTINATION, GateKind.TENANT)


class WaitCondition(enum.IntEnum):
    """The condition of an unfinished delivery, numbered as in the ``why_...`` statements."""

    RUNNING = 0
    LOST = 1
    DISABLED = 2
    HELD = 3
    SOLO = 4
    DUE = 5
    LATER = 6
    BLOCKED = 7


_EVERYTHING: Final = Gate(GateKind.ALL)
_WEBHOOKS: Final = Gate(GateKind.HANDLER, WEBHOOK)


@dataclass(frozen=True, slots=True)
class WaitGroup(Record):
    """A group of unfinished deliveries in the same condition."""

    count: Count
    at: int
    """Earliest start time (if running) or due time in the group."""
    seq: int

    def merge(self, other: WaitGroup) -> WaitGroup:
        """Merge two groups."""
        earliest = min(self, other, key=lambda group: (group.at, group.seq))
        count = Count(self.count.count + other.count.count, self.count.more or other.count.more)
        return WaitGroup(count, earliest.at, earliest.seq)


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
    uses_webhook_slots: bool = False
    """Whether ``slots`` counts the workers' separate webhook slots, because the waiting deliveries are webhooks."""


# --- backlog -----------------------------------------------------------------------------------------


def group_unfinished(
    tx: Tx, now: int, *, handler: str | None = None, destination: str | None = None, tenant: str | None = None
) -> Live:
    """Group the unfinished deliveries of a handler, destination or tenant by condition. None matches everything.

    For a tenant, counts are exact up to :data:`MAX_SCANNED` unfinished deliveries of that tenant. Otherwise they are
    exact up to that many in the whole ledger. Above that, a destination's newest deliveries are sampled and, if the
    tenant is given, its due deliveries are counted in the claim index.
    """
    if tenant is not None and destination is None:
        return merge_backlogs(group_unfinished_by_destination(tx, now, tenant, handler).values())
    prefer_index_scans(tx)
    is_complete = tx.rows(sql("count_live"), (MAX_SCANNED + 1,))[0][0] <= MAX_SCANNED
    if not is_complete and destination is not None:
        rows = tx.rows(sql("why_newest_destination"), (destination, now, MAX_SCANNED))
    else:
        rows = tx.rows(sql("why_live"), (handler, now, tenant, destination, MAX_SCANNED))
    backlog = {
        WaitCondition(condition): WaitGroup(Count(count, not is_complete), at, seq)
        for condition, count, at, seq in rows
    }
    if not is_complete and tenant is not None and destination is not None:
        queued = _due_in_queue(tx, now, tenant, destination)
        if queued is not None and queued.count.count > backlog.get(WaitCondition.DUE, queued).count.count - 1:
            backlog[WaitCondition.DUE] = queued
    return backlog


def waiting_routes(tx: Tx) -> list[int]:
    """Return the IDs of the (handler, payload version) pairs with waiting deliveries, even held or scheduled ones."""
    return sorted({row[0] for name in ("routes_waiting", "routes_aside") for row in tx.rows(sql(name), (MAX_ROUTES,))})


def group_unfinished_by_destination(tx: Tx, now: int, tenant: str, handler: str | None = None) -> dict[str, Live]:
    """Group a tenant's unfinished deliveries by destination and condition.

    Other tenants' backlogs do not affect the result, with one exception: PostgreSQL can miss a long lease if more than
    :data:`MAX_SCANNED` deliveries have a deadline before it expires.
    """
    prefer_index_scans(tx)
    backlogs: dict[str, Live] = {}
    rows = tx.rows(
        sql("why_live_tenant"),
        (compute_share_id(tenant), now, handler, MAX_SCANNED + 1, json.dumps(waiting_routes(tx))),
    )
    for destination, condition, count, at, seq, scanned in rows:
        backlogs.setdefault(destination, {})[WaitCondition(condition)] = WaitGroup(
            Count(count, scanned > MAX_SCANNED), at, seq
        )
    return backlogs


def merge_backlogs(parts: Iterable[Live]) -> Live:
    """Merge several backlog summaries."""
    merged: Live = {}
    for backlog in parts:
        for condition, group in backlog.items():
            merged[condition] = merged[condition].merge(group) if condition in merged else group
    return merged


def total_due(backlog: Live) -> Count:
    """Count a backlog's due deliveries, including those that wait for an isolated process."""
    counts = [backlog[condition].count for condition in (WaitCondition.DUE, WaitCondition.SOLO) if condition in backlog]
    return Count(sum(count.count for count in counts), any(count.more for count in counts))


def _due_in_queue(tx: Tx, now: int, tenant: str, destination: str) -> WaitGroup | None:
    """Count a tenant's due deliveries for one destination as a lower bound, using the index that workers claim from.

    The index is keyed by handler version (``route``), kind of attempt (``lane``: first, retry or replay), tenant
    (``share``) and the tenant's queue for the destination (``flow``).
    """
    share, total, first = compute_share_id(tenant), 0, (0, 0)
    for (route,) in tx.rows(sql("routes_waiting"), (MAX_ROUTES,)):
        handler, version = tx.rows(sql("route_name"), (route,))[0]
        flow = compute_flow_id(handler, version, destination, tenant)
        for lane in range(3):
            count, at, seq = tx.rows(sql("why_line"), (route, lane, share, flow, now, MAX_SCANNED + 1))[0]
            if count:
                first = (at, seq) if not total else min(first, (at, seq))
            total += count
    return WaitGroup(Count(total, True), *first) if total else None


# --- load and maximum throughput ---------------------------------------------------------------------


def webhook_slots(tx: Tx, now: int) -> list[int]:
    """Return the number of webhooks that each live worker can send at once, or nothing if all use regular slots."""
    workers = [worker for worker in live_workers(tx, now) if WEBHOOK in worker.handlers]
    has_separate_slots = any(worker.webhook_slots for worker in workers)
    return [worker.webhook_slots or worker.slots for worker in workers] if has_separate_slots else []


class LoadMeter:
    """Load measurement for several scopes in one transaction. Shared inputs are read once."""

    def __init__(self, tx: Tx, now: int) -> None:
        tx = with_cached_reads(tx)
        self.tx, self.now = tx, now
        self._limits: dict[Gate, LimitView | None] = {}
        prefer_index_scans(tx)
        # The handler names and the number of slots of each live worker.
        self.fleet = [(worker.handlers, worker.slots) for worker in live_workers(tx, now)]
        since = now - WINDOW_US
        *_, attempts, busy_us = tx.rows(sql("stats_work"), (since - since % MINUTE,))[0]
        self.attempt_us = busy_us / attempts if attempts else None
        self.attempts_per_delivery = fairness.expected_attempts(
            *tx.rows(sql("stats_ended"), (now, _FINISHED_SAMPLE_SIZE))[0]
        )
        self.names = ScopeFormatter(tx)
        self._arrivals: dict[tuple[Gate, int], float] = {}

    def limits(self, scopes: Sequence[Gate]) -> list[LimitView]:
        """Return the state of those scopes that have restrictions, and read the new ones in one query."""
        unread = [scope for scope in scopes if scope not in self._limits]
        self._limits |= dict.fromkeys(unread) | {
            view.gate: view for view in limit_scopes.find_many(self.tx, self.now, unread)
        }
        return [view for scope in scopes if (view := self._limits[scope])]

    def load_arrivals(self, scopes: Sequence[Gate], window_us: int) -> None:
        """Measure the arrival rates of several scopes over ``window_us`` and over the last minute, in one query.

        If a period contains :data:`MAX_ARRIVALS` deliveries or more, a shorter, more recent one is used.
        """
        spans_us = (window_us, *_SHORTER_WINDOWS_US)
        counts = self._count_arrivals(scopes, spans_us)
        for scope in scopes:
            is_indexed = scope.kind in (GateKind.DESTINATION, GateKind.TENANT)
            matched = counts[scope if is_indexed or scope.kind is GateKind.HANDLER else _EVERYTHING]
            scanned = counts[scope if is_indexed else _EVERYTHING]
            for period_us in (window_us, MINUTE):
                fitting_us = [span_us for span_us in spans_us if span_us <= period_us]
                span_us = max((us for us in fitting_us if scanned[us] < MAX_ARRIVALS), default=min(fitting_us))
                is_whole = span_us == period_us
                rate = fairness.per_second(matched[span_us], span_us) if is_whole else matched[span_us] * 1e6 / span_us
                self._arrivals[scope, period_us] = rate

    def _count_arrivals(self, scopes: Sequence[Gate], spans_us: Sequence[int]) -> dict[Gate, Counter[int]]:
        """Count the enqueues of each recent span in these destinations and tenants, in each handler and in total."""
        counts: dict[Gate, Counter[int]] = defaultdict(Counter)
        min_seq, max_seq = self.tx.rows(sql("stats_span"))[0]
        if min_seq is None:
            return counts
        since = self.now - max(spans_us) - _ORDER_SKEW_US
        first_seq = self.tx.rows(sql("stats_first_since"), (since, min_seq, max_seq + 1))[0][0]
        kinds = (GateKind.DESTINATION, GateKind.TENANT)
        names = [json.dumps([scope.name for scope in scopes if scope.kind is kind]) for kind in kinds]
        params = (first_seq, *names, MAX_ARRIVALS, *(self.now - span_us for span_us in spans_us))
        for kind, name, *sizes in self.tx.rows(sql("stats_arrivals"), params):
            by_span = dict(zip(spans_us, sizes, strict=True))
            counts[Gate(GateKind(kind), name)].update(by_span)
            if kind == GateKind.HANDLER:
                counts[_EVERYTHING].update(by_span)
        return counts

    def arrival_rate(self, scope: Gate, window_us: int) -> float:
        """Return the deliveries enqueued per second in a scope."""
        if (scope, window_us) not in self._arrivals:
            self.load_arrivals([scope], window_us)
        return self._arrivals[scope, window_us]

    def load(self, scope: Gate, waiting: Count | None = None, *, running_us: float = 0) -> Load:
        """Compare the arrival rate of a limit scope, such as a tenant, with its maximum throughput.

        Throughput is bounded by worker slots, rate limits and concurrency limits. ``waiting`` is the number of due
        deliveries, and is queried if it is not given. ``running_us`` is the typical age of the scope's running
        attempts. The mean duration covers all scopes, so throughput is unknown if that age contradicts it.
        """
        scopes, handler = self.enclosing_scopes(scope)
        if waiting is None:
            waiting = self.count_due(scope)
        separate_slots = webhook_slots(self.tx, self.now) if self._is_webhook_backlog(scope, handler, waiting) else []
        worker_slots = separate_slots or self._regular_slots(handler)
        slots, attempt_us = sum(worker_slots), self.attempt_us
        if worker_slots and not slots:  # registered without a number of slots
            slots, attempt_us = len(worker_slots), None
        views = self.limits(scopes)
        rate_scope, rate = _tightest_rate(views)
        concurrency_scope, max_concurrency = _tightest_concurrency(views)
        max_rate = None if rate is None else rate.per_second
        capacity = fairness.capacity(slots, attempt_us, max_rate, max_concurrency)
        arrivals = self.arrival_rate(scope, WINDOW_US)
        recent_rate = self.arrival_rate(scope, MINUTE) * self.attempts_per_delivery
        offered_rate = arrivals * self.attempts_per_delivery
        is_overloaded = fairness.is_overloaded(capacity, offered_rate, recent_rate, waiting.count)
        observed = fairness.capacity(slots, running_us, max_rate, max_concurrency).per_second
        mean_us = self.attempt_us
        if observed and not is_overloaded and observed * _MAX_OVERESTIMATE < (capacity.per_second or 0):
            capacity, mean_us = fairness.Capacity(None, Bottleneck.UNKNOWN), None
        bottleneck = {Bottleneck.RATE: rate_scope, Bottleneck.CONCURRENCY: concurrency_scope}.get(capacity.bound)
        return Load(
            kind=scope.kind.label,
            name=scope.name,
            whose=self.names.gate(scope),
            workers=len(worker_slots),
            slots=sum(worker_slots),
            attempt_us=None if mean_us is None else round(mean_us),
            rate=None if rate is None else str(rate),
            rate_of=None if rate_scope is None else self.names.gate(rate_scope),
            concurrency=max_concurrency,
            concurrency_of=None if concurrency_scope is None else self.names.gate(concurrency_scope),
            permit_at=None if bottleneck is None else self.names.options(bottleneck),
            admit_at=self.names.options(self._admission_scope(scope)) if is_overloaded else None,
            per_second=capacity.per_second,
            bound=capacity.bound.value,
            window_us=WINDOW_US,
            arrivals_per_second=round(arrivals, 4),
            attempts_each=round(self.attempts_per_delivery, 3),
            offered_per_second=round(offered_rate, 4),
            waiting=waiting,
            drain_us=fairness.drain_us(waiting.count, self.attempts_per_delivery, capacity.per_second, offered_rate),
            over=is_overloaded,
            uses_webhook_slots=bool(separate_slots),
        )

    def _regular_slots(self, handler: str | None) -> list[int]:
        """Return the slots of each live worker that runs ``handler``, or of every live worker if it is None."""
        return [slots for handlers, slots in self.fleet if handler is None or handler in handlers]

    def _is_webhook_backlog(self, scope: Gate, handler: str | None, waiting: Count) -> bool:
        """Return whether to measure a scope against the workers' separate webhook slots, if they have any.

        This applies to the webhook handler, and to a scope with several handlers while webhooks have the largest
        backlog. One destination is limited by the regular slots.
        """
        is_mixed = handler is None and scope.kind is not GateKind.DESTINATION
        return scope == _WEBHOOKS or (is_mixed and waiting.count > 0 and self._busiest_handler == _WEBHOOKS)

    def _admission_scope(self, scope: Gate) -> Gate:
        """Return the scope in which a queue depth limit would relieve an overload of ``scope``."""
        return self._busiest_handler if scope.kind is GateKind.ALL else scope

    @cached_property
    def _busiest_handler(self) -> Gate:
        """The handler with the most due deliveries."""
        sizes = Counter[str]()
        for group in scan_due(self.tx, self.now, None).groups:
            sizes[group.handler] += group.size
        return Gate(GateKind.HANDLER, max(sorted(sizes), key=sizes.__getitem__, default=WEBHOOK))

    def enclosing_scopes(self, scope: Gate) -> tuple[Sequence[Gate], str | None]:
        """Return the limit scopes that contain ``scope``, including itself, and its deliveries' handler if known."""
        if scope.kind is GateKind.HANDLER:
            return (_EVERYTHING, scope), scope.name
        if scope.kind is GateKind.DESTINATION and (owner := self.names.owner(scope)):
            scopes = [_EVERYTHING, _WEBHOOKS, scope, Gate(GateKind.TENANT, owner)]
            credential = self.names.credential(scope.name)
            return [*scopes, Gate(GateKind.CREDENTIAL, credential)] if credential else scopes, WEBHOOK
        return ((_EVERYTHING,) if scope == _EVERYTHING else (_EVERYTHING, scope)), None

    def count_due(self, *scopes: Gate) -> Count:
        """Count the due deliveries that belong to all the given scopes, which must be of different kinds."""
        backlog = group_unfinished(
            self.tx, self.now, **{scope.kind.label: scope.name for scope in scopes if scope.kind is not GateKind.ALL}
        )
        return total_due(backlog)


def _tightest_rate(views: Sequence[LimitView]) -> tuple[Gate | None, Rate | None]:
    rates = [(Rate.parse(view.rate), view.gate) for view in views if view.rate is not None]
    rate, scope = min(rates, key=lambda pair: pair[0].per_second, default=(None, None))
    return scope, rate


def _tightest_concurrency(views: Sequence[LimitView]) -> tuple[Gate | None, int | None]:
    limits = [(view.gate, view.concurrency) for view in views if view.concurrency is not None]
    return min(limits, key=lambda pair: pair[1], default=(None, None))


def overloads(tx: Tx, now: int, due: Count) -> tuple[Load, ...]:
    """Return the scopes under sustained overload. ``due`` is the total number of due deliveries."""
    if not due.count:
        return ()
    meter, limited = _measure_limited(tx, now)
    total_load = meter.load(_EVERYTHING, due)
    return (*((total_load,) if total_load.over else ()), *limited)


@shared_result
def _measure_limited(tx: Tx, now: int) -> tuple[LoadMeter, list[Load]]:
    meter = LoadMeter(tx, now)
    return meter, limited_overloads(meter)


def limited_overloads(meter: LoadMeter) -> list[Load]:
    """Return the overloaded handlers, destinations and tenants that have a rate or concurrency limit."""
    capacities = free_capacities(meter.tx, meter.now)
    if not any(map(_is_measured, capacities)):
        return []
    scan, groups = scan_due(meter.tx, meter.now, None), defaultdict(list)
    for group in scan.groups:
        for scope in group.scopes:
            groups[scope].append(group)
    # Only a scope that cannot start its whole backlog at once, and that still receives work, can be overloaded.
    measured = sorted(filter(_is_measured, groups))
    behind = [
        limit_scope for limit_scope in measured if scan.total(groups[limit_scope]).count > capacities[limit_scope]
    ]
    if behind:
        meter.load_arrivals([_EVERYTHING, *behind], WINDOW_US)
    growing = [limit_scope for limit_scope in behind if meter.arrival_rate(limit_scope, MINUTE)]
    backlogged = [view.gate for view in meter.limits(growing) if view.rate or view.concurrency]
    meter.names.load(backlogged)
    meter.limits([scope for limit_scope in backlogged for scope in meter.enclosing_scopes(limit_scope)[0]])
    loads = (meter.load(limit_scope, scan.total(groups[limit_scope])) for limit_scope in backlogged)
    return [load for load in loads if load.over]


def _is_measured(scope: Gate) -> bool:
    """Return whether a scope's overload is reported. A tenant that exceeds an inherited limit is expected to queue."""
    return scope.kind in _MEASURED_KINDS and scope_of(scope) == scope and not (scope.is_template or scope.handler)


def has_cleanup_worker(ledger: Ledger) -> bool:
    """Return whether a live worker has cleanup policies. Blocks."""
    workers = ledger.peek_sync(lambda tx: live_workers(tx, ledger.estimate()))
    return any(CLEANUP in worker.handlers for worker in workers)
