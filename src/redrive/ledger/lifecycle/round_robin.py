"""Whose turn it is among handlers."""

from __future__ import annotations

from collections.abc import Sequence

from redrive.domain.delivery import Lease
from redrive.domain.ports import Wants

Route = tuple[str, int]
"""A handler and an envelope version."""


class Rota:
    """The order in which one worker's claims look at its routes: from the one after the first that the last was served
    from. So no handler's backlog keeps another from ever being claimed, however little a claim may bring, and one that
    has nothing passes its turn to nobody in particular.

    Claims that ask for retries or redrives first go round by themselves: else two rhythms could meet, and always in one
    route.
    """

    def __init__(self) -> None:
        self._served: dict[tuple[bool, bool], Route] = {}

    def order(self, routes: Sequence[Route], wants: Wants) -> Sequence[Route]:
        """The routes, as the next such claim is to look at them."""
        last = self._served.get(_kind(wants))
        first = routes.index(last) + 1 if last in routes else 0
        return (*routes[first:], *routes[:first])

    def served(self, order: Sequence[Route], wants: Wants, leases: Sequence[Lease]) -> None:
        """What the claim that looked at them in this order brought."""
        found = {(lease.handler, lease.envelope_version) for lease in leases}
        for route in order:
            if route in found:
                self._served[_kind(wants)] = route
                return


def _kind(wants: Wants) -> tuple[bool, bool]:
    return wants.fresh > 0, wants.retry > 0
