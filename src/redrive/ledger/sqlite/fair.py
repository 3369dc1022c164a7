"""Choosing what a claim takes: fairly, and within every limit. One transaction's body; the file's write lock is held.

Between tenants (shares) round robin by weight, inside a tenant round robin between its flows, inside a flow by priority
and age. What is closed is passed over and hides nobody: where the turns alone do not fill a claim, it walks on from
flow to flow, and where that walk takes more than one claim, the next one goes on with it.

Statements are few and each answers in one step: a batch must not contend for the interpreter lock row by row.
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
from redrive.domain.ports import Wants
from redrive.domain.round_robin import dealt
from redrive.ledger.lifecycle.round_robin import Rota
from redrive.ledger.sqlite.gating import GateRow, Gating
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import RawTx

SPREAD: Final = 64
"""Shares, or flows of one share, in one step, where gates may stand over them."""
WIDE: Final = 512
"""The same where there are none: whatever is looked at is taken."""
HOPS: Final = 512
"""Shares and flows that one claim looks at beyond those it takes; half of them in turn."""
WAKES: Final = 1000
REMEMBERED: Final = 10_000

Line = tuple[int, int]
"""A route and a lane."""
Place = tuple[int, int]
"""A share and a flow."""
BEGINNING: Final[Place] = (-1, -1)
Share = tuple[int, int, int, list[int] | None]
"""A share, its first and its last flow; where that is one and the same, the first of what is due in it."""


@dataclass(slots=True)
class _Walk:
    """A look at every flow of a line that has brought nothing so far."""

    at: Place = BEGINNING
    origin: Place | None = None
    """Where it began; None: it begins anew."""
    around: bool = False
    look_at: int | None = None
    """When the first of the gates that it met opens."""


@dataclass(slots=True)
class Turns:
    """Where one worker is in its turns. Memory alone: losing it costs a tenant one turn at most."""

    at: dict[Line, tuple[int, int]] = field(default_factory=dict)
    """The share that was served last, and how much of its turn is left."""
    flows: OrderedDict[tuple[int, int, int], int] = field(default_factory=OrderedDict)
    """By route, lane and share, for those with several flows: the last flow that had its turn."""
    walks: dict[Line, _Walk] = field(default_factory=dict)
    rota: Rota = field(default_factory=Rota)

    def remember(self, line: Line, share: int, flow: int) -> None:
        key = (*line, share)
        self.flows[key] = flow
        self.flows.move_to_end(key)
        if len(self.flows) > REMEMBERED:
            self.flows.popitem(last=False)


@dataclass(slots=True, eq=False)
class _Flow:
    """A candidate."""

    share: int
    flow: int
    several: bool = False
    """Its share has others."""
    judged: bool = False
    limiting: Sequence[GateRow] = ()
    weight: int = 1
    closed: bool = False
    part: float = 1.0
    """What of a round is its own: its tenant's weight, divided among the tenant's flows."""
    quota: int = 0
    seqs: Sequence[int] = ()
    """What is due in it beyond what is taken: the first ``read``."""
    read: int = 0
    taken: int = 0
    denied: bool = False
    """A gate kept some of that back."""


class Choice:
    """One claim. ``seqs`` is what it takes, in the order in which it was chosen."""

    def __init__(self, tx: RawTx, now: int, turns: Turns, want: int, without: Sequence[tuple[str, str]] = ()) -> None:
        self._tx, self._now, self._turns, self._want = tx, now, turns, want
        self._without = json.dumps(without) if without else None
        self.gating = Gating(tx, now, want)
        self._gated = False
        self._hops = 0
        self._barred: set[int] = set()
        """Routes whose handler may start nothing more."""
        self._met: dict[tuple[int, int, int, int], _Flow] = {}
        self._idle: list[tuple[int, int, int, int]] = []
        """Flows in line that have nothing due."""
        self._short: list[tuple[int, int, int, int]] = []
        """Flows that have less due than they might have given."""
        self.seqs: list[int] = []
        self.cut = False
        """The look ended before it came full circle."""
        self.solo = False

    @property
    def _far(self) -> int:
        """So many shares and flows are looked at."""
        return HOPS if self._gated else HOPS + self._want

    @property
    def _rest(self) -> int:
        return self._want - len(self.seqs)

    def choose(self, routes: Sequence[int], wants: Wants) -> None:
        """Fill ``seqs`` from what is in line."""
        gated, lines, self.solo, sleeper = self._look(routes)
        if sleeper is not None and sleeper <= self._now:
            self._tx.run(sql("fair_wake"), (self._now, WAKES))
            gated, lines, self.solo, sleeper = self._look(routes)
        self._gated = gated or self._without is not None
        # Redrives and retries, by their numbers; fresh work; and again what was held down to its number.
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
        """Fill ``seqs`` from what must be attempted alone."""
        self._gated = self._look(routes)[0]
        for route in routes:
            for seq in self._answer("fair_solo", (route, self._now, 256)):
                if self._rest <= 0 or self.gating.bar is not None:
                    break
                flow = _Flow(seq, 0, seqs=[seq])
                if self._gated:
                    self._judge([flow])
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
        """Take up to ``mine`` of one line; returns how many. What some of its flows have not, the others give."""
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
        """Shares after the one that was served last, so much of each as its weight says; whether any is left out."""
        whole = end - len(self.seqs)
        last, left = self._turns.at.get(line, (-1, 0))
        begin = last - (left > 0)  # its turn is not over
        spread = min(SPREAD if self._gated else WIDE, whole)
        at, held, unseen, until = None, False, False, self._hops + self._far - HOPS // 2
        least = max(1, whole // (SPREAD if self._gated else WIDE))
        for step, (shares, circle) in enumerate(self._circle(line, begin, spread, least)):
            if not (circle or left or self._gated or self.seqs):
                heads = [seq for *_, seqs in shares for seq in seqs or ()]
                if len(heads) == self._want == least * len(shares):
                    # Each has one flow and its part in it: all of it is taken, and the claim is full.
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
                # Whoever was kept back only because others have just used up a gate is next.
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
        """One share's turn: what is left of it, and whether a gate that others just used up kept something back."""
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
            # What some of its flows have not, its others give.
            before = len(self.seqs)
            rich = self._give(line, rich, min(end, before + turn), even=True)
            turn -= len(self.seqs) - before
        more += rich
        return turn, denied

    def _circle(self, line: Line, begin: int, spread: int, least: int) -> Iterator[tuple[list[Share], bool]]:
        """Shares from the one after ``begin`` on, so many at a time and then more, round to it; True: that was all."""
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
        """Up to ``most`` flows of each share, from the one after the last that had its turn; whether others wait."""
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
                flow = self._meet(line, share, number)
                flow.several = seqs is None
                if seqs is not None and not flow.taken:
                    flow.seqs, flow.read = seqs, least
                flows.append(flow)
        return flows, any(len(own) > most for own in found)

    def _meet(self, line: Line, share: int, flow: int) -> _Flow:
        key = (*line, share, flow)
        return self._met.get(key) or self._met.setdefault(key, _Flow(share, flow))

    def _walk(self, line: Line, end: int) -> None:
        """Every flow that may have more, from where the last such walk ended."""
        walk = self._turns.walks.setdefault(line, _Walk())
        if walk.origin is None:
            walk.origin, walk.around, walk.look_at = walk.at, False, None
        before, complete = len(self.seqs), False
        while len(self.seqs) < end and self.gating.bar is None and not complete:
            if self._hops >= self._far:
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
            there = [self._meet(line, *place) for place in places]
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
        """What is due in them beyond what is taken, so many of each as its quota says."""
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
        """What stands over each, by its first delivery."""
        new = [flow for flow in flows if not flow.judged] if self._gated else []
        if new:
            for flow in new:
                flow.quota = 1
            self._read(line, new)
            self._judge([flow for flow in new if flow.seqs])

    def _judge(self, flows: Sequence[_Flow]) -> None:
        heads = [flow.seqs[0] for flow in flows]
        left_out = self._answer("fair_without", (json.dumps(heads), self._without)) if self._without else ()
        for flow, own in zip(flows, self.gating.over(heads), strict=True):
            flow.judged, flow.closed = True, self.gating.shut(own) or flow.seqs[0] in left_out
            flow.limiting = [gate for gate in own if gate.limits]
            flow.weight = max((gate.weight for gate in own if gate.kind == GateKind.TENANT), default=1)

    def _passable(self, flows: Sequence[_Flow], rest: int) -> int:
        """How much of ``rest`` the gates over all of them let through together."""
        tight: dict[int, int] = {}
        for flow in flows:
            if not flow.closed and not flow.limiting:
                return rest
            for gate in () if flow.closed else [min(flow.limiting, key=lambda gate: gate.left)]:
                tight[gate.gate] = gate.left
        return max(1, min(rest, sum(tight.values())))

    def _take(self, flow: _Flow, most: int) -> int:
        """Take up to ``most`` of what was read of a flow, as far as its gates have room."""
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
        """What nobody else wants goes to whoever has more."""
        for even in (True, True, False):
            if len(self.seqs) < end and more:
                more = self._give(line, more, end, even=even)

    def _give(self, line: Line, flows: list[_Flow], end: int, *, even: bool) -> list[_Flow]:
        """Take more of these flows, each its part of what is wanted or all it has; returns those that have yet more."""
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
