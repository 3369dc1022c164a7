"""Round-robin order of handlers."""

from collections.abc import Sequence
from operator import attrgetter
from typing import Final

from redrive.domain.delivery import Lease
from redrive.domain.job_options import decode_options
from redrive.domain.pools import PoolLevel, level_of, route_name
from redrive.domain.ports import LaneDemand

Route = tuple[str, int]
"""A handler and an envelope version."""
_ROUTE: Final = attrgetter("handler", "envelope_version")
_OPTIONS: Final = attrgetter("options")


class RoundRobin:
    """The round-robin order in which one worker checks its routes (handler and payload version pairs) for work.

    Each claim starts after the first route that served the previous claim. One handler's backlog therefore cannot
    starve another, even with small claims, and an idle route gives its neighbour no extra turns.

    Claims that prefer retries or replays rotate separately. Otherwise the lane and route cycles could synchronize and
    always select the same route.

    A named pool takes one turn for all of its routes. They are ordered by priority, and rotate within each priority.
    """

    def __init__(self) -> None:
        self._last_served: dict[tuple[bool, bool], Route | str] = {}
        """The handler version or pool served last, by whether the claim asked for (first attempts, retries)."""
        self._last_in_level: dict[tuple[tuple[bool, bool], PoolLevel], Route] = {}
        """Likewise, the route served last at each priority of each pool."""

    def order(self, routes: Sequence[Route], wants: LaneDemand) -> Sequence[Route]:
        """Rotate the (handler, payload version) pairs so that the next claim starts after the one served last."""
        kind = _claim_kind(wants)
        if not any(map(level_of, routes)):
            return _rotate(routes, self._last_served.get(kind))
        turns: dict[Route | str, list[Route]] = {}
        levels: dict[PoolLevel, list[Route]] = {}
        for route in routes:
            if (level := level_of(route)) is None:
                turns[route] = [route]
            else:
                levels.setdefault(level, []).append(route)
        for level in sorted(levels):
            turns.setdefault(level.pool, []).extend(_rotate(levels[level], self._last_in_level.get((kind, level))))
        return [route for turn in _rotate(list(turns), self._last_served.get(kind)) for route in turns[turn]]

    def record_served(self, order: Sequence[Route], wants: LaneDemand, leases: Sequence[Lease]) -> None:
        """Remember the first handler version in ``order`` that had work, so that the next claim starts after it."""
        leased_routes = set(map(_route_of if any(map(_OPTIONS, leases)) else _ROUTE, leases))
        served = [route for route in order if route in leased_routes]
        if not served:
            return
        kind = _claim_kind(wants)
        for route in reversed(served):
            if (level := level_of(route)) is not None:
                self._last_in_level[kind, level] = route
        if (level := level_of(served[0])) is None:
            self._last_served[kind] = served[0]
        elif any(other is None or other.pool != level.pool for other in map(level_of, order)):
            self._last_served[kind] = level.pool  # a claim for one pool alone leaves the others' rotation as it is


def _rotate[T](items: Sequence[T], last: object) -> Sequence[T]:
    start = items.index(last) + 1 if last in items else 0
    return (*items[start:], *items[:start])


def _route_of(lease: Lease) -> Route:
    if lease.options is None:
        return lease.handler, lease.envelope_version
    options, priority = decode_options(lease.options)
    return route_name(lease.handler, options.named_pool, priority), lease.envelope_version


def _claim_kind(wants: LaneDemand) -> tuple[bool, bool]:
    """Return whether a claim requests first attempts and retries. Each combination has its own rotation."""
    return wants.fresh > 0, wants.retry > 0
