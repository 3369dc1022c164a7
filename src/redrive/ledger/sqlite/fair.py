"""Fair selection of deliveries for a claim, within all limits. Runs in one transaction under the write lock.

Tenants (shares) are served by weighted round robin, a tenant's flows by round robin, and a flow's deliveries by
priority and age. A flow is the queue for one handler version, destination and tenant. Blocked flows are skipped. If
round robin does not fill the claim, a bounded scan visits the remaining flows, and the next claim resumes that scan.

Each query returns a single JSON value, so a batch does not reacquire the GIL for every row.
"""

import json
import math
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from redrive.domain import limits
from redrive.domain.limits import GateKind
from redrive.domain.ports import LaneDemand
from redrive.domain.round_robin import allocate_leases
from redrive.ledger.lifecycle.round_robin import RoundRobin
from redrive.ledger.sqlite.gating import ClaimLimits, GateRow
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import RawTx

LIMITED_SCAN_SIZE: Final = 64
"""Tenants, or flows of one tenant, read per query when limits may apply."""
UNLIMITED_SCAN_SIZE: Final = 512
"""Tenants or flows read per query when no limits apply, so that every row read can be claimed."""
MAX_EXTRA_STEPS: Final = 512
"""Extra tenants and flows that one claim may examine. Round robin may use half, and the scan uses the rest."""
MAX_WAKEUPS: Final = 1000
_SOLO_PAGE_SIZE: Final = 256
MAX_CURSORS: Final = 10_000

Line = tuple[int, int]
"""A queue, identified by route (handler version) and lane (first attempts, retries or replays)."""
Place = tuple[int, int]
"""A scan position: tenant share and flow."""
START_CURSOR: Final[Place] = (-1, -1)
Share = tuple[int, int, int, list[int] | None]
"""A tenant's share number, its first and last flow and, if it has only one flow, its first due seqs."""


@dataclass(slots=True)
class _TenantScan:
    """The progress of a search through all tenants' queues that has not yet found a delivery to claim."""

    at: Place = START_CURSOR
    origin: Place | None = None
    """The starting position, or None to start a new scan."""
    around: bool = False
    """Whether the scan has passed the last tenant and restarted at the first."""
    look_at: int | None = None
    """The earliest time at which a limit encountered by the scan allows work again."""


@dataclass(slots=True)
class SqliteRotation:
    """One worker's position in the round robin over handlers, tenants and each tenant's queues (flows).

    The position is not persisted: losing it makes a tenant miss at most one round.
    """

    at: dict[Line, tuple[int, int]] = field(default_factory=dict)
    """For each queue, the tenant served last and the unused part of its quota."""
    flows: OrderedDict[tuple[int, int, int], int] = field(default_factory=OrderedDict)
    """The flow served last, by route, lane and share. Only tenants with several flows have an entry."""
    walks: dict[Line, _TenantScan] = field(default_factory=dict)
    rota: RoundRobin = field(default_factory=RoundRobin)
    _saved: tuple[dict[Line, tuple[int, int]], dict[Line, _TenantScan]] = field(default_factory=lambda: ({}, {}))
    _saved_flows: dict[tuple[int, int, int], int] = field(default_factory=dict)
    """``at`` and ``walks`` at the last checkpoint, and the earlier value of each entry of ``flows`` changed since."""

    def checkpoint(self) -> None:
        """Save the position for :meth:`rewind`."""
        self._saved = dict(self.at), {line: replace(scan) for line, scan in self.walks.items()}
        self._saved_flows = {}

    def rewind(self) -> None:
        """Return to the last checkpoint, so that the tenants and flows selected since keep their turns."""
        self.at, self.walks = self._saved
        self.flows.update(self._saved_flows)

    def remember(self, line: Line, share: int, flow: int) -> None:
        """Record which of a tenant's queues (``flow``) was served last, in a bounded LRU cache."""
        key = (*line, share)
        self._saved_flows.setdefault(key, self.flows.get(key, -1))
        self.flows[key] = flow
        self.flows.move_to_end(key)
        if len(self.flows) > MAX_CURSORS:
            self.flows.popitem(last=False)


@dataclass(slots=True, eq=False)
class _Flow:
    """The queue for one handler version, destination and tenant, from which the current claim may take deliveries."""

    share: int
    flow: int
    route: int | None = None
    """None for a delivery that must run in an isolated process."""
    several: bool = False
    """Whether the tenant has other flows."""
    judged: bool = False
    """Whether ``limiting``, ``weight`` and ``closed`` have been loaded."""
    limiting: Sequence[GateRow] = ()
    weight: int = 1
    closed: bool = False
    """Whether the flow is blocked or excluded, so that this claim takes nothing from it."""
    part: float = 1.0
    """The tenant's weight divided by its number of flows."""
    quota: int = 0
    seqs: Sequence[int] = ()
    """The next due deliveries that are not yet selected, at most ``read`` of them."""
    read: int = 0
    """The number of deliveries requested from the database, minus those selected since."""
    taken: int = 0
    """The number of deliveries that this claim has selected from the flow."""
    denied: bool = False
    """Whether a limit throttled some of this flow's deliveries."""


class FairSelection:
    """A fair selection of due deliveries for a worker to lease. ``seqs`` lists their sequence numbers in order."""

    def __init__(
        self, tx: RawTx, now: int, turns: SqliteRotation, want: int, without: Sequence[tuple[str, str]] = ()
    ) -> None:
        """Prepare to select up to ``want`` deliveries, except for the (handler, destination) pairs in ``without``.

        ``turns`` is the worker's round-robin position. A route is a handler version, and a flow is a route's queue for
        one destination and tenant.
        """
        self._tx, self._now, self._rotation, self._batch_size = tx, now, turns, want
        self._excluded_json = json.dumps(without) if without else None
        self.limits = ClaimLimits(tx, now, want)
        self._has_limits = False
        self._examined_count = 0
        self._blocked_routes: set[int] = set()
        """Routes whose handler is blocked or at its limit."""
        self._candidates: dict[tuple[int, int, int, int], _Flow] = {}
        """The flows seen so far, by route, lane (first attempts, retries or replays), tenant ID and flow ID."""
        self._idle_flows: list[tuple[int, int, int, int]] = []
        """Active flows with no due deliveries."""
        self._drained_flows: list[tuple[int, int, int, int]] = []
        """Flows with fewer due deliveries than their quota."""
        self.seqs: list[int] = []
        self.is_truncated = False
        """Whether the search stopped before visiting every flow."""
        self.solo = False
        """Whether a due delivery must run in an isolated process."""

    @property
    def _max_examined(self) -> int:
        """The maximum number of tenants and tenant queues that one claim examines."""
        return MAX_EXTRA_STEPS if self._has_limits else MAX_EXTRA_STEPS + self._batch_size

    @property
    def _remaining(self) -> int:
        return self._batch_size - len(self.seqs)

    def choose(self, routes: Sequence[int], wants: LaneDemand) -> None:
        """Select due deliveries into ``seqs``, dividing the batch among replays, retries and first attempts.

        A line is a (route, lane) pair: a handler version's first attempts (lane 0), retries (1) or replays (2). Queues
        that run out of due deliveries are put to sleep, which hides the rest from claims until they are due.
        """
        self.limits.routes = routes
        has_limits, lines, self.solo, next_wake_at = self._read_queue_state(routes)
        if next_wake_at is not None and next_wake_at <= self._now:
            self._tx.run(sql("fair_wake"), (self._now, MAX_WAKEUPS))
            has_limits, lines, self.solo, next_wake_at = self._read_queue_state(routes)
        self._has_limits = has_limits or self._excluded_json is not None
        # Serve replays and retries up to their quotas, then first attempts, then the capped lanes again.
        active_lines = [(route, lane) for route in routes for lane in (2, 1, 0) if [route, lane] in lines]
        replay_quota, capped_quota = wants.redrive, wants.retry + wants.redrive
        second_pass = [line for line in active_lines if line[1] == 0]
        for line in [line for line in active_lines if line[1] > 0]:
            quota = self._remaining
            if any(lane < line[1] for _, lane in active_lines):
                quota = min(quota, replay_quota if line[1] == 2 else capped_quota)
            if quota < self._remaining:
                second_pass.append(line)
            selected_count = self._select_from_lane(line, quota)
            capped_quota = max(0, capped_quota - selected_count)
            replay_quota = max(0, replay_quota - selected_count) if line[1] == 2 else replay_quota
        for line in second_pass:
            self._select_from_lane(line, self._remaining)
        flows_to_sleep = self._idle_flows if self._remaining <= 0 else self._idle_flows + self._drained_flows
        if flows_to_sleep:
            self._tx.run(sql("fair_sleep"), (json.dumps(flows_to_sleep), self._now))
        self.is_truncated = self.is_truncated and self._remaining > 0
        if self._remaining > 0:
            next_wake_at = self._read_queue_state(routes)[3] if flows_to_sleep else next_wake_at
            self.limits.record_opening(next_wake_at)
            self.is_truncated = self.is_truncated or (next_wake_at is not None and next_wake_at <= self._now)

    def choose_solo(self, routes: Sequence[int]) -> None:
        """Fill ``seqs`` with deliveries that must run in an isolated process.

        ``routes`` are the handler versions to try. ``limits.bar`` is set when a global or handler-wide limit is
        reached.
        """
        self.limits.routes, self.limits.is_solo = routes, True
        self._has_limits = self._read_queue_state(routes)[0]
        for route in routes:
            for seq in self._solo_seqs(route):
                if self._remaining <= 0 or self.limits.bar is not None:
                    break
                # Treat the delivery as a queue of one, so that the usual limit checks apply.
                flow = _Flow(seq, 0, seqs=[seq])
                if self._has_limits:
                    self._load_limits([flow])
                self._select_from_flow(flow, 1)
                if flow.denied:
                    self.limits.join_waiters(flow.limiting, route)
            if self._remaining <= 0 or self.limits.bar == GateKind.ALL:
                break
            self.limits.bar = None

    def _read_queue_state(self, routes: Sequence[int]) -> tuple[bool, list[list[int]], bool, int | None]:
        """Return whether limits exist, the ready queues, whether isolated work is due, and the next due time."""
        has_limits, lines, solo, next_wake_at = self._query_json("fair_look", (json.dumps(routes), self._now))
        return bool(has_limits), lines, bool(solo), next_wake_at

    def _query_json(self, name: str, params: tuple[Any, ...]) -> Any:
        return json.loads(self._tx.rows(sql(name), params)[0][0])

    def _select_from_lane(self, line: Line, quota: int) -> int:
        """Select up to ``quota`` due deliveries across the tenants in the queue ``line``, and return the count.

        ``line`` is a handler version and a lane (first attempts, retries or replays). Quota that one tenant or
        destination leaves unused goes to the others. ``limits.bar`` is set when a global or handler-wide limit is
        reached.
        """
        count_before, target = len(self.seqs), len(self.seqs) + quota
        if self.limits.bar == GateKind.ALL:
            self.limits.skip_route(line[0])
        if quota <= 0 or self._is_blocked(line[0]):
            return 0
        backlog_flows: list[_Flow] = []
        has_unvisited = self._select_round_robin(line, target, backlog_flows)
        self._fill_batch(line, target, backlog_flows)
        if has_unvisited and len(self.seqs) < target and self.limits.bar is None:
            self._scan_all_flows(line, target)
        if self.limits.bar == GateKind.HANDLER:
            self._blocked_routes.add(line[0])
            self.limits.bar = None
        return len(self.seqs) - count_before

    def _is_blocked(self, route: int) -> bool:
        """Return whether a global or handler-wide limit stops this claim from selecting a handler (``route``)."""
        return route in self._blocked_routes or self.limits.bar is not None

    def _select_round_robin(self, line: Line, target: int, backlog_flows: list[_Flow]) -> bool:
        """Select deliveries from tenants by weighted round robin, resuming where the previous claim stopped.

        A share is a tenant's ID, a flow is one of its queues, and its turn is the number of deliveries that it may
        take. The cursor is the tenant served last, with the unused part of its turn. Selection stops when ``seqs`` has
        ``target`` entries. Queues that may have more are added to ``backlog_flows``.

        Returns whether any tenant's queue was left unvisited.
        """
        needed = target - len(self.seqs)
        last_share, turn_left = self._rotation.at.get(line, (-1, 0))
        start_share = last_share - (turn_left > 0)  # resume an unfinished turn
        scan_size = min(LIMITED_SCAN_SIZE if self._has_limits else UNLIMITED_SCAN_SIZE, needed)
        cursor, cursor_pinned, has_unvisited, examine_limit = (
            None,
            False,
            False,
            self._examined_count + self._max_examined - MAX_EXTRA_STEPS // 2,
        )
        must_advance = False
        min_quota = max(1, needed // (LIMITED_SCAN_SIZE if self._has_limits else UNLIMITED_SCAN_SIZE))
        for step, (shares, is_last_batch) in enumerate(self._tenant_batches(line, start_share, scan_size, min_quota)):
            if not (is_last_batch or turn_left or self._has_limits or self.seqs):
                heads = [seq for *_, seqs in shares for seq in seqs or ()]
                if len(heads) == self._batch_size == min_quota * len(shares):
                    # Fast path: each tenant has one flow that fills its quota, and together they fill the claim.
                    self.seqs += heads
                    cursor = (shares[-1][0], 0)
                    break
            flows, has_more_flows = self._next_flows(line, shares, max(1, scan_size // len(shares)), min_quota)
            has_unvisited = has_unvisited or has_more_flows
            self._examined_count += len(shares) + len(flows)
            self._ensure_limits_loaded(line, flows)
            by_share: dict[int, list[_Flow]] = {}
            for flow in flows:
                by_share.setdefault(flow.share, []).append(flow)
            ready_flows = {
                share: open_flows
                for share, group in by_share.items()
                if (open_flows := [f for f in group if not f.closed])
            }
            weights = {share: max(flow.weight for flow in group) for share, group in ready_flows.items()}
            resumed = turn_left if last_share in weights else 0
            # If one batch has all the tenants, divide the whole claim among them. Otherwise give fixed turns.
            if is_last_batch and step == 0:
                turns, next_cursor = allocate_leases(
                    weights, last_share, resumed, self._estimate_allowed(flows, target - len(self.seqs))
                )
            else:
                turns, next_cursor = {share: min_quota * weight for share, weight in weights.items()}, None
                turns |= {last_share: resumed} if resumed else {}
            turn_left = 0 if resumed else turn_left
            for share, tenant_flows in ready_flows.items():
                for flow in tenant_flows:
                    flow.quota, flow.part = -(-turns[share] // len(tenant_flows)), flow.weight / len(tenant_flows)
            self._load_due(line, [flow for group in ready_flows.values() for flow in group])
            for share, tenant_flows in by_share.items():
                if len(self.seqs) >= target:
                    break
                turn = turns.get(share, 0)
                unused, denied = self._serve_tenant(line, tenant_flows, turn, target, backlog_flows)
                next_cursor = None if unused else next_cursor
                # Keep the cursor on a tenant that was throttled only because others just used up a shared limit.
                cursor_pinned = cursor_pinned or (denied and unused == turn)
                if not cursor_pinned:
                    cursor = (share, unused if denied or len(self.seqs) >= target else 0)
                cursor_pinned = cursor_pinned or denied
            cursor = next_cursor or cursor
            if len(self.seqs) >= target or self.limits.bar is not None:
                break
            if self._examined_count >= examine_limit and not is_last_batch:
                has_unvisited = must_advance = True
                break
        # Selecting nothing, as at a full shared limit, must not end or renew a turn, unless the search was cut short.
        if cursor is not None and (must_advance or target - len(self.seqs) < needed):
            self._rotation.at[line] = cursor
        return has_unvisited

    def _serve_tenant(
        self, line: Line, tenant_flows: list[_Flow], turn: int, target: int, backlog_flows: list[_Flow]
    ) -> tuple[int, bool]:
        """Select up to ``turn`` deliveries from one tenant's queues (flows), stopping when ``seqs`` reaches ``target``.

        Returns the unused part of ``turn``, and whether the tenant was throttled by a limit that this claim used up.

        A flow is ``closed`` if it is blocked, and ``denied`` if a limit cut its selection short. Other flows that may
        have more deliveries are added to ``backlog_flows``.
        """
        denied, all_blocked = False, all(flow.closed for flow in tenant_flows)
        nonempty_flows: list[_Flow] = []
        for flow in tenant_flows:
            requested, is_drained, is_idle = (
                min(flow.quota, turn, target - len(self.seqs)),
                len(flow.seqs) < flow.read,
                not flow.seqs,
            )
            count = self._select_from_flow(flow, requested)
            turn -= count
            denied = denied or (flow.denied and any(gate.used for gate in flow.limiting))
            # If the tenant has several flows, start after this one next time, unless it missed its turn.
            if flow.several and (count or all_blocked or (requested > 0 and not denied)):
                self._rotation.remember(line, flow.share, flow.flow)
            if not flow.closed and not flow.denied:
                if is_drained:
                    (self._idle_flows if is_idle else self._drained_flows).append((*line, flow.share, flow.flow))
                if flow.seqs or not is_drained:
                    nonempty_flows.append(flow)
        if turn > 0 and len(self.seqs) < target and len(nonempty_flows) < len(tenant_flows):
            # Give unused quota to the tenant's other flows.
            count_before = len(self.seqs)
            nonempty_flows = self._distribute_quota(line, nonempty_flows, min(target, count_before + turn), even=True)
            turn -= len(self.seqs) - count_before
        backlog_flows += nonempty_flows
        return turn, denied

    def _tenant_batches(
        self, line: Line, start_share: int, batch_size: int, min_quota: int
    ) -> Iterator[tuple[list[Share], bool]]:
        """Yield (tenants, is last batch) in growing batches, starting after ``start_share`` and wrapping once.

        Tenants are ordered by their numeric ID (share). One with a single queue comes with up to ``min_quota`` due
        seqs.
        """
        after, has_wrapped = start_share, False
        while True:
            batch: list[Share] = []
            while True:
                shares = self._query_json("fair_shares", (*line, after, batch_size - len(batch), self._now, min_quota))
                batch += [share for share in shares if not (has_wrapped and share[0] > start_share)]
                if len(batch) >= batch_size:
                    is_last_batch = False
                    break
                is_last_batch = has_wrapped or start_share < 0
                if is_last_batch:
                    break
                has_wrapped, after = True, -1
            if not batch:
                return
            yield batch, is_last_batch
            if is_last_batch:
                return
            after, batch_size = batch[-1][0], max(batch_size, min(LIMITED_SCAN_SIZE, batch_size * 4))

    def _next_flows(self, line: Line, shares: Sequence[Share], limit: int, min_quota: int) -> tuple[list[_Flow], bool]:
        """Return up to ``limit`` queues per tenant, starting after the one served last, and whether more exist.

        Each of ``shares`` is a tenant's ID, its first and last queue (flow) ID and, if it has only one queue, up to
        ``min_quota`` due seqs. A second query wraps around to the first queues of tenants that have too few.
        """
        flow_ids = [[first] if first == last else [] for _, first, last, _ in shares]
        multi_flow = [(i, share[0]) for i, (share, ids) in enumerate(zip(shares, flow_ids, strict=True)) if not ids]
        if multi_flow:
            cursors = [
                (i, share, self._rotation.flows.get((*line, share), -1), limits.FOREVER) for i, share in multi_flow
            ]
            for i, flow in sorted(self._query_json("fair_flows", (*line, json.dumps(cursors), limit))):
                flow_ids[i].append(flow)
            wrapped = [
                (i, share, -1, until) for i, share, until, _ in cursors if until >= 0 and len(flow_ids[i]) <= limit
            ]
            if wrapped:
                for i, flow in sorted(self._query_json("fair_flows", (*line, json.dumps(wrapped), limit))):
                    flow_ids[i].append(flow)
        flows = []
        for (share, _, _, seqs), tenant_flow_ids in zip(shares, flow_ids, strict=True):
            for number in tenant_flow_ids[:limit]:
                flow = self._candidate(line, share, number)
                flow.several = seqs is None
                if seqs is not None and not flow.taken:
                    flow.seqs, flow.read = seqs, min_quota
                flows.append(flow)
        return flows, any(len(ids) > limit for ids in flow_ids)

    def _candidate(self, line: Line, share: int, flow: int) -> _Flow:
        """Return this claim's state for one queue (``flow``) of a tenant (``share``), creating it on first use."""
        key = (*line, share, flow)
        return self._candidates.get(key) or self._candidates.setdefault(key, _Flow(share, flow, line[0]))

    def _scan_all_flows(self, line: Line, target: int) -> None:
        """Scan every tenant's queues for deliveries to claim, resuming where the previous scan stopped.

        A place is a (tenant ID, queue ID) pair. The scan starts at ``scan.origin``, wraps once (``scan.around``) and is
        complete when it returns there. ``scan.look_at`` carries over the earliest time at which a limit allows work
        again.
        """
        scan = self._rotation.walks.setdefault(line, _TenantScan())
        if scan.origin is None:
            scan.origin, scan.around, scan.look_at = scan.at, False, None
        count_before, is_complete = len(self.seqs), False
        while len(self.seqs) < target and self.limits.bar is None and not is_complete:
            if self._examined_count >= self._max_examined:
                self.is_truncated = True
                break
            places: list[Place] = [
                (s, f) for s, f in self._query_json("fair_walk", (*line, *scan.at, 2 * LIMITED_SCAN_SIZE))
            ]
            self._examined_count += max(1, len(places))
            had_wrapped, reached_end = scan.around, bool(places) and places[-1][0] is None
            if reached_end:
                places.pop()
                is_complete, scan.around = had_wrapped or scan.origin == START_CURSOR, True
            if had_wrapped:
                within = [place for place in places if place <= scan.origin]
                is_complete, places = is_complete or len(within) < len(places), within
            scan.at = START_CURSOR if reached_end else places[-1] if places else scan.at
            candidates = [self._candidate(line, *place) for place in places]
            self._ensure_limits_loaded(line, candidates)
            # Skip queues that are blocked, throttled, or were read and found empty.
            eligible = [
                flow for flow in candidates if not (flow.closed or flow.denied or (flow.read and not flow.seqs))
            ]
            for flow in eligible:
                flow.quota = -(-(target - len(self.seqs)) // len(eligible))
            self._load_due(line, eligible)
            backlog_flows: list[_Flow] = []
            for flow in eligible:
                if len(self.seqs) < target:
                    self._serve_tenant(line, [flow], flow.quota, target, backlog_flows)
                    scan.at = (flow.share, flow.flow) if len(self.seqs) >= target else scan.at
            self._fill_batch(line, target, backlog_flows)
        if len(self.seqs) > count_before or is_complete:
            scan.origin = None
        self.limits.record_opening(scan.look_at)
        scan.look_at = self.limits.next_check_at

    def _load_due(self, line: Line, flows: Sequence[_Flow]) -> None:
        """Load the next due deliveries of each queue in ``flows``, up to that queue's quota.

        ``flow.read`` is how many were already requested, and ``flow.taken`` is how many were selected and must be
        skipped. Queues with the same limit and offset share a query.
        """
        groups: dict[tuple[int, int], list[_Flow]] = {}
        for flow in flows:
            if flow.quota > flow.read:
                groups.setdefault((flow.quota, flow.taken), []).append(flow)
        for (quota, offset), group in groups.items():
            keys_json = json.dumps([(flow.share, flow.flow) for flow in group])
            results = self._query_json("fair_take", (*line, keys_json, self._now, quota, offset))
            for flow, seqs in zip(group, results, strict=True):
                flow.seqs, flow.read = seqs, quota

    def _ensure_limits_loaded(self, line: Line, flows: Sequence[_Flow]) -> None:
        """Load the limits and tenant weight of each queue not yet checked, by looking up its first due delivery."""
        new_flows = [flow for flow in flows if not flow.judged] if self._has_limits else []
        if new_flows:
            for flow in new_flows:
                flow.quota = 1
            self._load_due(line, new_flows)
            self._load_limits([flow for flow in new_flows if flow.seqs])

    def _solo_seqs(self, route: int) -> Iterator[int]:
        """Yield all of a route's due deliveries that need an isolated process, because the oldest may be blocked."""
        offset = 0
        while seqs := self._query_json("fair_solo", (route, self._now, _SOLO_PAGE_SIZE, offset)):
            yield from seqs
            offset += len(seqs)

    def _load_limits(self, flows: Sequence[_Flow]) -> None:
        """Set each queue's limits, tenant weight and blocked flag from those of its first due delivery."""
        heads = [flow.seqs[0] for flow in flows]
        excluded_seqs = (
            self._query_json("fair_without", (json.dumps(heads), self._excluded_json)) if self._excluded_json else ()
        )
        for flow, restricted_scopes in zip(flows, self.limits.gates_for(heads), strict=True):
            flow.judged, flow.closed = True, self.limits.is_blocked(restricted_scopes) or flow.seqs[0] in excluded_seqs
            flow.limiting = [gate for gate in restricted_scopes if gate.is_limited]
            flow.weight = max((gate.weight for gate in restricted_scopes if gate.kind == GateKind.TENANT), default=1)

    def _estimate_allowed(self, flows: Sequence[_Flow], wanted_count: int) -> int:
        """Estimate how many deliveries, up to ``wanted_count``, the limits let these queues start.

        Each queue that is not blocked (``closed``) contributes its tightest limit (gate). A shared limit counts once.
        """
        tightest_limits: dict[int, int] = {}
        for flow in flows:
            if not flow.closed and not flow.limiting:
                return wanted_count
            for gate in () if flow.closed else [min(flow.limiting, key=lambda gate: gate.remaining)]:
                tightest_limits[gate.gate] = gate.remaining
        return max(1, min(wanted_count, sum(tightest_limits.values())))

    def _select_from_flow(self, flow: _Flow, limit: int) -> int:
        """Select up to ``limit`` of the deliveries loaded from one queue, within its limits, and return the count.

        Sets ``flow.denied`` if a rate or concurrency limit cut the selection short. A ``closed`` queue is blocked.
        """
        flow.denied = False
        if flow.closed or limit <= 0 or not flow.seqs:
            return 0
        selected_seqs = flow.seqs[:limit]
        if flow.limiting:
            wanted = len(selected_seqs)
            selected_seqs = selected_seqs[: self.limits.allowed_count(flow.limiting, wanted)]
            if len(selected_seqs) == 1 and flow.route is not None:
                selected_seqs = self.limits.choose_probe(flow.limiting, flow.route, flow.flow, selected_seqs)
            flow.denied = len(selected_seqs) < wanted
            self.limits.consume(flow.limiting, selected_seqs)
            if flow.denied and flow.route is not None:
                self.limits.join_waiters(flow.limiting, flow.route)
        count = len(selected_seqs)
        flow.seqs, flow.read, flow.taken = flow.seqs[count:], flow.read - count, flow.taken + count
        self.seqs += selected_seqs
        return count

    def _fill_batch(self, line: Line, target: int, backlog_flows: list[_Flow]) -> None:
        """Fill the rest of the worker's batch from the queues that still have due deliveries.

        Two passes divide the free slots by tenant weight, and a last pass takes deliveries from any queue that has
        them.
        """
        for even in (True, True, False):
            if len(self.seqs) < target and backlog_flows:
                backlog_flows = self._distribute_quota(line, backlog_flows, target, even=even)

    def _distribute_quota(self, line: Line, flows: list[_Flow], target: int, *, even: bool) -> list[_Flow]:
        """Select more deliveries from these queues, and return the queues that may be able to supply more.

        The remaining slots are divided by tenant weight if ``even`` is set, and otherwise filled greedily.

        ``flow.part`` is a queue's part of its tenant's weight. A queue is drained if it returned fewer deliveries than
        were requested (``flow.read``), and ``denied`` if a limit throttled it.
        """
        needed, total_weight = target - len(self.seqs), sum(flow.part for flow in flows)
        for flow in flows:
            flow.quota = math.ceil(needed * flow.part / total_weight) if even else needed
        self._load_due(line, flows)
        nonempty_flows = []
        for flow in flows:
            is_drained, turn = len(flow.seqs) < flow.read, min(flow.quota, target - len(self.seqs))
            if self._select_from_flow(flow, turn) and len(self.seqs) >= target:
                self._rotation.at[line] = (flow.share, 0)
            if not flow.denied and (flow.seqs or not is_drained):
                nonempty_flows.append(flow)
        return nonempty_flows
