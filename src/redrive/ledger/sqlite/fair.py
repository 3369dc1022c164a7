"""Fair selection of deliveries for a claim, within all limits. Runs in one transaction under the write lock.

Tenants (shares) are served by weighted round robin, a tenant's flows by round robin, and a flow's deliveries by
priority and age. A flow is the queue for one handler version, destination and tenant. Blocked flows are skipped. If
round robin does not fill the claim, a bounded scan visits the remaining flows, and the next claim resumes that scan.

Each query returns a single JSON value, so a batch does not reacquire the GIL for every row.
"""

from __future__ import annotations

import json
import math
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from redrive.domain import gates
from redrive.domain.gates import GateKind
from redrive.domain.ports import LaneDemand
from redrive.domain.round_robin import dealt
from redrive.ledger.lifecycle.round_robin import RoundRobin
from redrive.ledger.sqlite.gating import ClaimLimits, GateRow
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import RawTx

SPREAD: Final = 64
"""Tenants, or flows of one tenant, read per query when limits may apply."""
WIDE: Final = 512
"""Tenants or flows read per query when no limits apply, so that every row read can be claimed."""
HOPS: Final = 512
"""Extra tenants and flows that one claim may examine. Round robin may use half, and the scan uses the rest."""
WAKES: Final = 1000
REMEMBERED: Final = 10_000

Line = tuple[int, int]
"""A queue, identified by route (handler version) and lane (first attempts, retries or replays)."""
Place = tuple[int, int]
"""A scan position: tenant share and flow."""
BEGINNING: Final[Place] = (-1, -1)
Share = tuple[int, int, int, list[int] | None]
"""A tenant's share number, its first and last flow and, if it has only one flow, its first due seqs."""


@dataclass(slots=True)
class _TenantScan:
    """The progress of a search through all tenants' queues that has not yet found a delivery to claim."""

    at: Place = BEGINNING
    origin: Place | None = None
    """The starting position, or None to start a new scan."""
    around: bool = False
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

    def remember(self, line: Line, share: int, flow: int) -> None:
        key = (*line, share)
        self.flows[key] = flow
        self.flows.move_to_end(key)
        if len(self.flows) > REMEMBERED:
            self.flows.popitem(last=False)


@dataclass(slots=True, eq=False)
class _Flow:
    """The queue for one handler version, destination and tenant, from which the current claim may take deliveries."""

    share: int
    flow: int
    several: bool = False
    """Whether the tenant has other flows."""
    judged: bool = False
    limiting: Sequence[GateRow] = ()
    weight: int = 1
    closed: bool = False
    part: float = 1.0
    """The tenant's weight divided by its number of flows."""
    quota: int = 0
    seqs: Sequence[int] = ()
    """The next due deliveries that are not yet selected, at most ``read`` of them."""
    read: int = 0
    taken: int = 0
    denied: bool = False
    """Whether a limit throttled some of this flow's deliveries."""


class FairSelection:
    """A fair selection of due deliveries for a worker to lease. ``seqs`` lists their sequence numbers in order."""

    def __init__(
        self, tx: RawTx, now: int, turns: SqliteRotation, want: int, without: Sequence[tuple[str, str]] = ()
    ) -> None:
        self._tx, self._now, self._turns, self._want = tx, now, turns, want
        self._without = json.dumps(without) if without else None
        self.gating = ClaimLimits(tx, now, want)
        self._gated = False
        self._hops = 0
        self._barred: set[int] = set()
        """Routes whose handler is blocked or at its limit."""
        self._candidates: dict[tuple[int, int, int, int], _Flow] = {}
        self._idle: list[tuple[int, int, int, int]] = []
        """Active flows with no due deliveries."""
        self._short: list[tuple[int, int, int, int]] = []
        """Flows with fewer due deliveries than their quota."""
        self.seqs: list[int] = []
        self.cut = False
        """Whether the search stopped before visiting every flow."""
        self.solo = False

    @property
    def _max_hops(self) -> int:
        """The maximum number of tenants and tenant queues that one claim examines."""
        return HOPS if self._gated else HOPS + self._want

    @property
    def _rest(self) -> int:
        return self._want - len(self.seqs)

    def choose(self, routes: Sequence[int], wants: LaneDemand) -> None:
        """Fill ``seqs`` with due deliveries."""
        gated, lines, self.solo, sleeper = self._look(routes)
        if sleeper is not None and sleeper <= self._now:
            self._tx.run(sql("fair_wake"), (self._now, WAKES))
            gated, lines, self.solo, sleeper = self._look(routes)
        self._gated = gated or self._without is not None
        # Serve replays and retries up to their quotas, then first attempts, then the capped lanes again.
        there = [(route, lane) for route in routes for lane in (2, 1, 0) if [route, lane] in lines]
        redrives, second = wants.redrive, wants.retry + wants.redrive
        later = [line for line in there if line[1] == 0]
        for line in [line for line in there if line[1] > 0]:
            mine = self._rest
            if any(lane < line[1] for _, lane in there):
                mine = min(mine, redrives if line[1] == 2 else second)
            if mine < self._rest:
                later.append(line)
            got = self._lane(line, mine)
            second = max(0, second - got)
            redrives = max(0, redrives - got) if line[1] == 2 else redrives
        for line in later:
            self._lane(line, self._rest)
        short = self._idle if self._rest <= 0 else self._idle + self._short
        if short:
            self._tx.run(sql("fair_sleep"), (json.dumps(short), self._now))
        self.cut = self.cut and self._rest > 0
        if self._rest > 0:
            sleeper = self._look(routes)[3] if short else sleeper
            self.gating.opens(sleeper)
            self.cut = self.cut or (sleeper is not None and sleeper <= self._now)

    def choose_solo(self, routes: Sequence[int]) -> None:
        """Fill ``seqs`` with deliveries that must run in an isolated process."""
        self._gated = self._look(routes)[0]
        for route in routes:
            for seq in self._answer("fair_solo", (route, self._now, 256)):
                if self._rest <= 0 or self.gating.bar is not None:
                    break
                flow = _Flow(seq, 0, seqs=[seq])
                if self._gated:
                    self._load_limits([flow])
                self._take(flow, 1)
            if self._rest <= 0 or self.gating.bar == GateKind.ALL:
                break
            self.gating.bar = None

    def _look(self, routes: Sequence[int]) -> tuple[bool, list[list[int]], bool, int | None]:
        gated, lines, solo, sleeper = self._answer("fair_look", (json.dumps(routes), self._now))
        return bool(gated), lines, bool(solo), sleeper

    def _answer(self, name: str, params: tuple[Any, ...]) -> Any:
        return json.loads(self._tx.rows(sql(name), params)[0][0])

    def _lane(self, line: Line, mine: int) -> int:
        """Select up to ``mine`` due deliveries across the tenants in the queue ``line``, and return the count.

        Quota that one tenant or destination leaves unused goes to the others.
        """
        before, end = len(self.seqs), len(self.seqs) + mine
        if mine <= 0 or self._is_barred(line[0]):
            return 0
        more: list[_Flow] = []
        unseen = self._in_turn(line, end, more)
        self._fill(line, end, more)
        if unseen and len(self.seqs) < end and self.gating.bar is None:
            self._walk(line, end)
        if self.gating.bar == GateKind.HANDLER:
            self._barred.add(line[0])
            self.gating.bar = None
        return len(self.seqs) - before

    def _is_barred(self, route: int) -> bool:
        return route in self._barred or self.gating.bar is not None

    def _in_turn(self, line: Line, end: int, more: list[_Flow]) -> bool:
        """Select deliveries from tenants by weighted round robin, resuming where the previous claim stopped.

        Returns whether any tenant's queue was left unvisited.
        """
        whole = end - len(self.seqs)
        last, left = self._turns.at.get(line, (-1, 0))
        begin = last - (left > 0)  # resume an unfinished turn
        spread = min(SPREAD if self._gated else WIDE, whole)
        at, held, unseen, until = None, False, False, self._hops + self._max_hops - HOPS // 2
        least = max(1, whole // (SPREAD if self._gated else WIDE))
        for step, (shares, circle) in enumerate(self._circle(line, begin, spread, least)):
            if not (circle or left or self._gated or self.seqs):
                heads = [seq for *_, seqs in shares for seq in seqs or ()]
                if len(heads) == self._want == least * len(shares):
                    # Fast path: each tenant has one flow that fills its quota, and together they fill the claim.
                    self.seqs += heads
                    at = (shares[-1][0], 0)
                    break
            flows, some_left = self._flows(line, shares, max(1, spread // len(shares)), least)
            unseen = unseen or some_left
            self._hops += len(shares) + len(flows)
            self._weigh(line, flows)
            by_share: dict[int, list[_Flow]] = {}
            for flow in flows:
                by_share.setdefault(flow.share, []).append(flow)
            ready = {share: fit for share, own in by_share.items() if (fit := [f for f in own if not f.closed])}
            weights = {share: max(flow.weight for flow in own) for share, own in ready.items()}
            resumed = left if last in weights else 0
            if circle and step == 0:
                turns, then = dealt(weights, last, resumed, self._passable(flows, end - len(self.seqs)))
            else:
                turns, then = {share: least * weight for share, weight in weights.items()}, None
                turns |= {last: resumed} if resumed else {}
            left = 0 if resumed else left
            for share, own in ready.items():
                for flow in own:
                    flow.quota, flow.part = -(-turns[share] // len(own)), flow.weight / len(own)
            self._read(line, [flow for own in ready.values() for flow in own])
            for share, own in by_share.items():
                if len(self.seqs) >= end:
                    break
                turn = turns.get(share, 0)
                rest, denied = self._serve(line, own, turn, end, more)
                then = None if rest else then
                # Keep the cursor on a tenant that was throttled only because others just used up a shared limit.
                held = held or (denied and rest == turn)
                if not held:
                    at = (share, rest if denied or len(self.seqs) >= end else 0)
                held = held or denied
            at = then or at
            if len(self.seqs) >= end or self.gating.bar is not None:
                break
            if self._hops >= until and not circle:
                unseen = True
                break
        if at is not None:
            self._turns.at[line] = at
        return unseen

    def _serve(self, line: Line, own: list[_Flow], turn: int, end: int, more: list[_Flow]) -> tuple[int, bool]:
        """Select up to ``turn`` deliveries from one tenant's queues.

        Returns the unused part of ``turn``, and whether the tenant was throttled by a limit that this claim used up.
        """
        denied, closed = False, all(flow.closed for flow in own)
        rich: list[_Flow] = []
        for flow in own:
            asked, ends, idle = min(flow.quota, turn, end - len(self.seqs)), len(flow.seqs) < flow.read, not flow.seqs
            count = self._take(flow, asked)
            turn -= count
            denied = denied or (flow.denied and any(gate.used for gate in flow.limiting))
            if flow.several and (count or closed or (asked > 0 and not denied)):
                self._turns.remember(line, flow.share, flow.flow)
            if not flow.closed and not flow.denied:
                if ends:
                    (self._idle if idle else self._short).append((*line, flow.share, flow.flow))
                if flow.seqs or not ends:
                    rich.append(flow)
        if turn > 0 and len(self.seqs) < end and len(rich) < len(own):
            # Give unused quota to the tenant's other flows.
            before = len(self.seqs)
            rich = self._give(line, rich, min(end, before + turn), even=True)
            turn -= len(self.seqs) - before
        more += rich
        return turn, denied

    def _circle(self, line: Line, begin: int, spread: int, least: int) -> Iterator[tuple[list[Share], bool]]:
        """Yield (tenants, is last batch) in growing batches, starting after tenant ``begin`` and wrapping once."""
        after, around = begin, False
        while True:
            found: list[Share] = []
            while True:
                shares = self._answer("fair_shares", (*line, after, spread - len(found), self._now, least))
                found += [share for share in shares if not (around and share[0] > begin)]
                if len(found) >= spread:
                    circle = False
                    break
                circle = around or begin < 0
                if circle:
                    break
                around, after = True, -1
            if not found:
                return
            yield found, circle
            if circle:
                return
            after, spread = found[-1][0], max(spread, min(SPREAD, spread * 4))

    def _flows(self, line: Line, shares: Sequence[Share], most: int, least: int) -> tuple[list[_Flow], bool]:
        """Return up to ``most`` queues per tenant, starting after the one served last, and whether more exist."""
        found = [[first] if first == last else [] for _, first, last, _ in shares]
        several = [(o, share[0]) for o, (share, own) in enumerate(zip(shares, found, strict=True)) if not own]
        if several:
            after = [(o, share, self._turns.flows.get((*line, share), -1), gates.FOREVER) for o, share in several]
            for o, flow in sorted(self._answer("fair_flows", (*line, json.dumps(after), most))):
                found[o].append(flow)
            again = [(o, share, -1, until) for o, share, until, _ in after if until >= 0 and len(found[o]) <= most]
            if again:
                for o, flow in sorted(self._answer("fair_flows", (*line, json.dumps(again), most))):
                    found[o].append(flow)
        flows = []
        for (share, _, _, seqs), own in zip(shares, found, strict=True):
            for number in own[:most]:
                flow = self._candidate(line, share, number)
                flow.several = seqs is None
                if seqs is not None and not flow.taken:
                    flow.seqs, flow.read = seqs, least
                flows.append(flow)
        return flows, any(len(own) > most for own in found)

    def _candidate(self, line: Line, share: int, flow: int) -> _Flow:
        key = (*line, share, flow)
        return self._candidates.get(key) or self._candidates.setdefault(key, _Flow(share, flow))

    def _walk(self, line: Line, end: int) -> None:
        """Scan every tenant's queues for deliveries to claim, resuming where the previous scan stopped."""
        walk = self._turns.walks.setdefault(line, _TenantScan())
        if walk.origin is None:
            walk.origin, walk.around, walk.look_at = walk.at, False, None
        before, complete = len(self.seqs), False
        while len(self.seqs) < end and self.gating.bar is None and not complete:
            if self._hops >= self._max_hops:
                self.cut = True
                break
            places: list[Place] = [(s, f) for s, f in self._answer("fair_walk", (*line, *walk.at, 2 * SPREAD))]
            self._hops += max(1, len(places))
            was_around, ended = walk.around, bool(places) and places[-1][0] is None
            if ended:
                places.pop()
                complete, walk.around = was_around or walk.origin == BEGINNING, True
            if was_around:
                within = [place for place in places if place <= walk.origin]
                complete, places = complete or len(within) < len(places), within
            walk.at = BEGINNING if ended else places[-1] if places else walk.at
            there = [self._candidate(line, *place) for place in places]
            self._weigh(line, there)
            fit = [flow for flow in there if not (flow.closed or flow.denied or (flow.read and not flow.seqs))]
            for flow in fit:
                flow.quota = -(-(end - len(self.seqs)) // len(fit))
            self._read(line, fit)
            more: list[_Flow] = []
            for flow in fit:
                if len(self.seqs) < end:
                    self._serve(line, [flow], flow.quota, end, more)
                    walk.at = (flow.share, flow.flow) if len(self.seqs) >= end else walk.at
            self._fill(line, end, more)
        if len(self.seqs) > before or complete:
            walk.origin = None
        self.gating.opens(walk.look_at)
        walk.look_at = self.gating.look_at

    def _read(self, line: Line, flows: Sequence[_Flow]) -> None:
        """Load the next due deliveries of each queue in ``flows``, up to that queue's quota."""
        alike: dict[tuple[int, int], list[_Flow]] = {}
        for flow in flows:
            if flow.quota > flow.read:
                alike.setdefault((flow.quota, flow.taken), []).append(flow)
        for (quota, taken), own in alike.items():
            asked = json.dumps([(flow.share, flow.flow) for flow in own])
            answer = self._answer("fair_take", (*line, asked, self._now, quota, taken))
            for flow, seqs in zip(own, answer, strict=True):
                flow.seqs, flow.read = seqs, quota

    def _weigh(self, line: Line, flows: Sequence[_Flow]) -> None:
        """Load the limits and tenant weight of each queue not yet checked, by looking up its first due delivery."""
        new = [flow for flow in flows if not flow.judged] if self._gated else []
        if new:
            for flow in new:
                flow.quota = 1
            self._read(line, new)
            self._load_limits([flow for flow in new if flow.seqs])

    def _load_limits(self, flows: Sequence[_Flow]) -> None:
        heads = [flow.seqs[0] for flow in flows]
        left_out = self._answer("fair_without", (json.dumps(heads), self._without)) if self._without else ()
        for flow, own in zip(flows, self.gating.over(heads), strict=True):
            flow.judged, flow.closed = True, self.gating.shut(own) or flow.seqs[0] in left_out
            flow.limiting = [gate for gate in own if gate.limits]
            flow.weight = max((gate.weight for gate in own if gate.kind == GateKind.TENANT), default=1)

    def _passable(self, flows: Sequence[_Flow], rest: int) -> int:
        """Estimate how many deliveries, up to ``rest``, the rate and concurrency limits let these queues start."""
        tight: dict[int, int] = {}
        for flow in flows:
            if not flow.closed and not flow.limiting:
                return rest
            for gate in () if flow.closed else [min(flow.limiting, key=lambda gate: gate.left)]:
                tight[gate.gate] = gate.left
        return max(1, min(rest, sum(tight.values())))

    def _take(self, flow: _Flow, most: int) -> int:
        """Select up to ``most`` of the deliveries loaded from one queue, within its limits, and return the count."""
        flow.denied = False
        if flow.closed or most <= 0 or not flow.seqs:
            return 0
        taken = flow.seqs[:most]
        if flow.limiting:
            allowed = self.gating.permitted(flow.limiting, len(taken))
            flow.denied = allowed < len(taken)
            taken = taken[:allowed]
            self.gating.take(flow.limiting, taken)
        count = len(taken)
        flow.seqs, flow.read, flow.taken = flow.seqs[count:], flow.read - count, flow.taken + count
        self.seqs += taken
        return count

    def _fill(self, line: Line, end: int, more: list[_Flow]) -> None:
        """Fill the rest of the worker's batch from the queues that still have due deliveries."""
        for even in (True, True, False):
            if len(self.seqs) < end and more:
                more = self._give(line, more, end, even=even)

    def _give(self, line: Line, flows: list[_Flow], end: int, *, even: bool) -> list[_Flow]:
        """Select more deliveries from these queues, and return the queues that may be able to supply more.

        The remaining slots are divided by tenant weight if ``even`` is set, and otherwise filled greedily.
        """
        rest, parts = end - len(self.seqs), sum(flow.part for flow in flows)
        for flow in flows:
            flow.quota = math.ceil(rest * flow.part / parts) if even else rest
        self._read(line, flows)
        left = []
        for flow in flows:
            ends, turn = len(flow.seqs) < flow.read, min(flow.quota, end - len(self.seqs))
            if self._take(flow, turn) and len(self.seqs) >= end:
                self._turns.at[line] = (flow.share, 0)
            if not flow.denied and (flow.seqs or not ends):
                left.append(flow)
        return left
