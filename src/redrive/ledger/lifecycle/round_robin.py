"""Round-robin order of handlers."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import Final

from redrive.domain.delivery import Lease
from redrive.domain.ports import LaneDemand

Route = tuple[str, int]
"""A handler and an envelope version."""
_ROUTE: Final = attrgetter("handler", "envelope_version")


class RoundRobin:
    """The round-robin order in which one worker checks its routes (handler and payload version pairs) for work.

    Each claim starts after the first route that served the previous claim. One handler's backlog therefore cannot
    starve another, even with small claims, and an idle route gives its neighbour no extra turns.

    Claims that prefer retries or replays rotate separately. Otherwise the lane and route cycles could synchronize and
    always select the same route.
    """

    def __init__(self) -> None:
        self._last_served: dict[tuple[bool, bool], Route] = {}
        """The handler version served last, by whether the claim asked for (first attempts, retries)."""

    def order(self, routes: Sequence[Route], wants: LaneDemand) -> Sequence[Route]:
        """Rotate the (handler, payload version) pairs so that the next claim starts after the one served last."""
        last_route = self._last_served.get(_claim_kind(wants))
        start = routes.index(last_route) + 1 if last_route in routes else 0
        return (*routes[start:], *routes[:start])

    def record_served(self, order: Sequence[Route], wants: LaneDemand, leases: Sequence[Lease]) -> None:
        """Remember the first handler version in ``order`` that had work, so that the next claim starts after it."""
        leased_routes = set(map(_ROUTE, leases))
        for route in order:
            if route in leased_routes:
                self._last_served[_claim_kind(wants)] = route
                return


def _claim_kind(wants: LaneDemand) -> tuple[bool, bool]:
    """Return whether a claim requests first attempts and retries. Each combination has its own rotation."""
    return wants.fresh > 0, wants.retry > 0
