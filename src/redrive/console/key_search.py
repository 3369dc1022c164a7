"""The search for an idempotency key or event ID.

Keys have no index, which would slow down every enqueue. A lookup of the IDs that a key would have finds deliveries of
any age, but cannot try every handler of every tenant. A scan of the stored keys, newest first, finds the rest.
"""

from __future__ import annotations

import time
from functools import partial
from typing import Final

from redrive.console.request_context import UserContext
from redrive.domain.actor import tenants_of
from redrive.domain.identity import is_id
from redrive.domain.typed_keys import stored_text
from redrive.ledger.queries.search import DeliveryFilter, Page, search_deliveries_bounded
from redrive.ledger.records import DeliveryView

_MAX_INLINE_DESTINATIONS: Final = 2_000
"""Number of registered destinations, as an estimate of the tenants, above which the search runs in the background."""
_PAGE: Final = 50
_SCAN_ROWS: Final = 5_000
"""Deliveries scanned per statement."""
_SCAN_LIMIT_S: Final = 10.0
_BRIEF_WAIT_S: Final = 0.15
_RESULT_TTL_S: Final = 15.0


def search_key(visit: UserContext, text: str, after: str | None) -> Page[DeliveryView] | None:
    """Find deliveries in any state by event ID or idempotency key. Return None while a long search is running.

    ``Page.next`` is set if older deliveries were not scanned.
    """
    name = ("key", visit.tenant, visit.event_types, text, after)
    task = visit.background_queries.find(name)
    if task is None or task.age_s > _RESULT_TTL_S:  # a recent failure is raised, instead of being retried forever
        page = None
        if visit.tenant is not None or len(visit.destinations) <= _MAX_INLINE_DESTINATIONS:
            page = _search_once(visit, text, after)
            if page.items or page.next is None:
                return page
        task = visit.background_queries.begin([name], partial(_search_on, visit, text, page.next if page else after))
    return task.result() if task.wait(_BRIEF_WAIT_S) else None


def is_known_key(visit: UserContext, text: str) -> bool:
    """Return whether a quick search finds the key. It can miss an old job."""
    return bool(_search_once(visit, text, None).items)


def other_tenants_with_key(visit: UserContext, text: str) -> list[str]:
    """Return the other tenants of a restricted user in which a lookup finds the key. Such users view one at a time."""
    others = sorted(tenant for tenant in tenants_of(visit.actor) or () if tenant != visit.tenant)
    matches = visit.app.operations.find_by_key(text, others, actor=visit.actor) if others else ()
    return sorted({delivery.tenant for delivery in matches})


def _search_on(visit: UserContext, text: str, after: str | None) -> Page[DeliveryView]:
    """Search until there is a match, or until the deliveries or the time run out."""
    deadline = time.monotonic() + _SCAN_LIMIT_S
    page = _search_once(visit, text, after)
    while not page.items and page.next is not None and time.monotonic() < deadline:
        page = _search_once(visit, text, page.next)
    return page


def _search_once(visit: UserContext, text: str, after: str | None) -> Page[DeliveryView]:
    """Scan one range of deliveries. The first page also has the results of the lookup."""
    page: Page[DeliveryView] = Page([], None)
    # A scan's cursor would reveal other event types' deliveries to a user who is restricted to some.
    if visit.event_types is None and not is_id(text):
        filters = DeliveryFilter(key=stored_text(text), tenant=visit.tenant)
        page = visit.app.ledger.read_sync(lambda tx: search_deliveries_bounded(tx, filters, after, _PAGE, _SCAN_ROWS))
    if after is not None or len(page.items) == _PAGE:
        return page
    tenants = None if visit.tenant is None else [visit.tenant]
    matches = (*page.items, *visit.app.operations.find_by_key(text, tenants, actor=visit.actor))
    return Page(list({delivery.id: delivery for delivery in matches}.values()), page.next)
