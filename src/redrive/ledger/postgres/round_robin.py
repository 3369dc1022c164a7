"""Where each worker of this process is in its turns. Memory alone: losing it costs a tenant one turn at most."""

from __future__ import annotations

import json
import time
from bisect import bisect_right, insort
from collections import OrderedDict
from collections.abc import Iterable, Sequence
from typing import Any, Final

from redrive.ledger.lifecycle.round_robin import Rota
from redrive.ledger.postgres.statements import array
from redrive.ledger.tx import Params

LANES: Final = (0, 1, 2)
REMEMBERED: Final = 10_000
"""Tenants with several flows whose last flow is remembered; of more, some begin at their first flow again."""
PASSED: Final = 80
"""Of those, how many a claim is told of at least. It looks at as many tenants in one step, or as many as it wants."""
IN_VAIN: Final = 2
"""Claims in a row that may bring nothing and go on at once; then the worker waits as for anything that is closed."""
LOOK_AT_ALL_S: Final = 0.3


class Turns:
    """The cursors of one worker.

    ``lows``: in the middle of a backlog, from which place on to look in a flow and lane (``flow ^ lane``, in order),
    since a snapshot that somebody holds keeps dead index entries. What goes before that place and was not there then (a
    producer's late commit, a released hold, a better priority) is found as soon as less is there than is wanted, and by
    the next look at all, a fraction of a second later.
    """

    def __init__(self) -> None:
        self.rota = Rota()
        self._at: dict[tuple[int, int], tuple[int, int]] = {}
        self._flows: OrderedDict[tuple[int, int], int] = OrderedDict()
        """By share and line (route and lane): the last flow that was served."""
        self._order: list[tuple[int, int]] = []
        self._lows: dict[int, int] = {}
        self._looked_at_all = float("-inf")
        self._in_vain = 0
        self._opens: int | None = None

    def params(self, routes: Iterable[int], want: int) -> Params:
        """The last nine parameters of ``reserve``."""
        now = time.monotonic()
        if now - self._looked_at_all >= LOOK_AT_ALL_S:
            self._lows.clear()
            self._looked_at_all = now
        at = [(route, lane, *self._at[route, lane]) for route in routes for lane in LANES if (route, lane) in self._at]
        near = self._near([share for _, _, share, _ in at], 2 * max(PASSED, want))
        columns = [array(column) for column in zip(*at, strict=True)] or ["{}"] * 4
        return (
            *columns,
            array([line for _, line in near]),
            array([share for share, _ in near]),
            array([self._flows[key] for key in near]),
            array(self._lows),
            array(self._lows.values()),
        )

    def _near(self, after: Sequence[int], most: int) -> list[tuple[int, int]]:
        """Shares whose turn comes next, of those whose flow is remembered."""
        order = self._order
        if len(order) <= most or not after:
            return order[:most]
        found: set[tuple[int, int]] = set()
        for share in after:
            begin = bisect_right(order, (share - 1, 1 << 63))
            found.update(order[begin : begin + most])
            found.update(order[: max(0, begin + most - len(order))])
        return list(found)

    def settle(self, info: dict[str, Any], brought: int) -> tuple[bool, int | None]:
        """Whether to ask again at once, and else when. What is closed must not keep a worker asking for ever; and what
        any claim of such a walk has met counts, not only what the last one has.
        """
        if brought or not (info["more"] or self._in_vain):
            self._in_vain, self._opens = 0, None
        met = [at for at in (info["look_at"], self._opens) if at is not None]
        look_at = min(met, default=None)
        if info["more"] and not brought and self._in_vain < IN_VAIN:
            self._in_vain, self._opens = self._in_vain + 1, look_at
            return True, look_at
        self._in_vain, self._opens = 0, None
        return bool(info["more"] and brought), look_at

    def learn(self, info: dict[str, Any]) -> None:
        """What a claim said of itself."""
        for route, lane, share, left in info["at"]:
            self._at[route, lane] = (share, left)
        flows = info["flows"]
        for line, share, flow in zip(flows[::3], flows[1::3], flows[2::3], strict=True):
            key = (share, line)
            if key not in self._flows:
                insort(self._order, key)
                if len(self._flows) >= REMEMBERED:
                    gone, _ = self._flows.popitem(last=False)
                    self._order.remove(gone)
            self._flows[key] = flow
            self._flows.move_to_end(key)
        self._lows = dict(sorted(zip(info["low_flows"], info["low_ats"], strict=True)))


def read(info: str) -> dict[str, Any]:
    """The last row's ``info``."""
    found: dict[str, Any] = json.loads(info)
    return found
