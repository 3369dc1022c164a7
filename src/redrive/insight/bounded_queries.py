"""Lists and counts for somebody who waits: what is rare is looked for a part at a time, and not to the end."""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import Any, Final, Protocol, TypeVar

from redrive.domain.actor import sees_all
from redrive.domain.delivery import Disposition, Hold
from redrive.ledger.base import Ledger
from redrive.ledger.queries import search, timeline
from redrive.ledger.queries.filters import DeadFilter, DeliveryFilter
from redrive.ledger.queries.search import Page
from redrive.ledger.records import Count, DeadLetterView, DeliveryView
from redrive.ledger.statements import ledger_now
from redrive.ledger.stats import in_doubt as doubts
from redrive.ledger.stats import load
from redrive.ledger.stats.load import What
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tx import Tx

_PART: Final = 5_000
"""Rows that are looked at in one statement."""
_PATIENCE_S: Final = 0.1
_COUNTED: Final = 10_000
_JUDGED: Final = 200
"""Deliveries of which it is looked up at once whether they may have taken effect, until a page is full."""
_LIVE: Final = {
    "due": (What.DUE, What.SOLO),
    "waiting": (What.DUE, What.SOLO, What.LATER, What.HELD, What.DISABLED),
    "held": (What.HELD, What.DISABLED),
    "running": (What.RUNNING, What.LOST),
}
_IN_DOUBT: Final = DeliveryFilter(dispositions=(Disposition.WAITING,), ambiguous=True)
"""What is looked for among retries: it is old by nature, and few where much is new."""
_ANYWHERE: Final[Mapping[str, Any]] = {"tenant": None, "destination": None, "handler": None, "held": None}
T = TypeVar("T")


class _Part(Protocol[T]):
    """What the next part of the rows has, beginning ``at`` a cursor: ``rest`` items at most."""

    def __call__(self, tx: Tx, *, at: str | None, rest: int) -> Page[T]: ...


def _doubted(tx: Tx, filters: DeliveryFilter, after: str | None, limit: int) -> Page[DeliveryView] | None:
    """What waits and may have taken effect, newest first, of a tenant, a destination or a handler: found where claims
    find what they retry, however much new work waits. None where that does not have all, and nothing was found.
    """
    chosen = doubts.flows(tx, tenant=filters.tenant, destination=filters.destination, handler=filters.handler)
    if chosen is None:
        return None
    tried, more = doubts.tried(tx, chosen, None if filters.held is None else Hold.DESTINATION_DISABLED)
    before, found = None if after is None else timeline.find(tx, after), list[int]()
    tried = sorted((seq for seq in tried if before is None or seq < before), reverse=True)
    for first in range(0, len(tried), _JUDGED):
        found += doubts.in_doubt(tx, tried[first : first + _JUDGED])
        if len(found) > limit:
            break
    if more and not found:
        return None
    items = [timeline.show(tx, seq) for seq in found[:limit]]
    return Page(items, items[-1].id if more or len(found) > limit else None)


class Glance:
    """Methods block, to who may see all work for a tenth of a second and one more statement at most."""

    def __init__(self, ledger: Ledger, actor: str = "library") -> None:
        self._ledger = ledger
        self._in_parts = sees_all(actor)
        """How far a part reaches tells how much there is: who may see some of the work only waits for whole pages."""

    def deliveries(self, filters: DeliveryFilter, *, after: str | None, limit: int) -> Page[DeliveryView]:
        """Deliveries that match, newest first. ``Page.next`` is where to go on, also where few were found."""
        if not filters.held and replace(filters, **_ANYWHERE) == _IN_DOUBT:
            found = self._ledger.read_sync(lambda tx: _doubted(tx, filters, after, limit))
            if found is not None:
                return found
        if not self._in_parts:
            return self._ledger.read_sync(lambda tx: search.search_deliveries(tx, filters, after, limit))
        return self._parts(lambda tx, at, rest: search.glance_deliveries(tx, filters, at, rest, _PART), after, limit)

    def dead(self, filters: DeadFilter, *, after: str | None, limit: int) -> Page[DeadLetterView]:
        """Open dead letters, in the same way."""
        if not self._in_parts:
            return self._ledger.read_sync(lambda tx: search.search_dead(tx, filters, after, limit))
        return self._parts(lambda tx, at, rest: search.glance_dead(tx, filters, at, rest, _PART), after, limit)

    def count(self, filters: DeadFilter) -> Count:
        """How many of them there are, up to 10,000."""
        return self._ledger.read_sync(lambda tx: search.glance_count(tx, filters, _COUNTED))

    def repeats(self, destination: str, since: int) -> int:
        """How many repeats a registered destination's receiver has reported: it recognises what it was sent from
        ``since`` on. 0 where it has moved meanwhile.
        """
        return self._ledger.read_sync(lambda tx: registry.recognised(tx, destination, since))

    def doubted_since(self, destination: str) -> int:
        """When the first of what waits there and may have taken effect was accepted; 0 where there is none."""

        def query(tx: Tx) -> int:
            waits, _ = doubts.tried(tx, doubts.flows(tx, destination=destination) or ())
            found = doubts.in_doubt(tx, waits)
            return timeline.show(tx, min(found)).first_queued_at if found else 0

        return self._ledger.read_sync(query)

    def live(self, *, tenant: str | None, destination: str | None, handler: str | None) -> dict[str, Count]:
        """How many are ``due``, ``waiting``, ``held`` and ``running``; lower bounds once more than 10,000 are live."""

        def query(tx: Tx) -> dict[str, Count]:
            now = ledger_now(tx, estimate)
            found = load.live(tx, now, tenant=tenant, destination=destination, handler=handler)
            more = any(some.count.more for some in found.values())
            counts = {
                state: [found[one].count.count for one in kinds if one in found] for state, kinds in _LIVE.items()
            }
            return {state: Count(sum(parts), more) for state, parts in counts.items()}

        estimate = self._ledger.estimate()
        return self._ledger.read_sync(query)

    def _parts(self, part: _Part[T], after: str | None, limit: int) -> Page[T]:
        ends, items = time.monotonic() + _PATIENCE_S, list[T]()
        while True:
            page = self._ledger.read_sync(partial(part, at=after, rest=limit - len(items)))
            items += page.items
            after = page.next
            if after is None or len(items) == limit or time.monotonic() >= ends:
                return Page(items, after)
