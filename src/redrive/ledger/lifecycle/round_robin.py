"""Round-robin order of handlers."""

from __future__ import annotations

from collections.abc import Sequence

from redrive.domain.delivery import Lease
from redrive.domain.ports import Wants

Route = tuple[str, int]
"""A handler and an envelope version."""


class Rota:
    """The order in which one worker's claims scan its routes.

    Each claim starts after the first route that served the previous claim. One handler's backlog therefore cannot
    starve another, even with small claims, and an idle route gives its neighbour no extra turns.

    Claims that prefer retries or replays rotate separately. Otherwise the lane and route cycles could synchronize and
    always select the same route.
    """

    def __init__(self) -> None:
        self._served: dict[tuple[bool, bool], Route] = {}

    def order(self, routes: Sequence[Route], wants: Wants) -> Sequence[Route]:
        """Return the routes in the order in which the next claim of this kind should scan them."""
        last = self._served.get(_kind(wants))
        first = routes.index(last) + 1 if last in routes else 0
        return (*routes[first:], *routes[:first])

    def served(self, order: Sequence[Route], wants: Wants, leases: Sequence[Lease]) -> None:
        """Advance the rotation, given a claim's scan order and the leases that it returned."""
        found = {(lease.handler, lease.envelope_version) for lease in leases}
        for route in order:
            if route in found:
                self._served[_kind(wants)] = route
                return


def _kind(wants: Wants) -> tuple[bool, bool]:
    return wants.fresh > 0, wants.retry > 0
