"""Lookups of a whole idempotency key or event ID, which find deliveries too old for one page of a text search."""

from collections.abc import Sequence
from functools import partial
from typing import Final

from redrive.console.request_context import UserContext
from redrive.domain.actor import tenants_of
from redrive.domain.typed_keys import stored_text
from redrive.health.bounded_queries import BoundedQueries
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.records import DeliveryView

_WAIT_S: Final = 0.75
_RESULT_TTL_S: Final = 60.0


def look_up_key(visit: UserContext, text: str) -> Sequence[DeliveryView]:
    """Find the current tenant's deliveries with this key."""
    return _look_up(visit, text, None if visit.tenant is None else [visit.tenant])


def look_up_key_briefly(visit: UserContext, text: str) -> Sequence[DeliveryView] | None:
    """Like :func:`look_up_key`, but return None while a slow lookup continues in the background."""
    name = ("key", visit.tenant, visit.event_types, text)
    task = visit.background_queries.find(name)
    if task is None or task.age_s > _RESULT_TTL_S:
        task = visit.background_queries.begin([name], partial(look_up_key, visit, text))
    return task.result() if task.wait(_WAIT_S) else None


def is_known_key(visit: UserContext, text: str) -> bool:
    """Return whether a delivery has the key."""
    if visit.event_types is None:
        filters = DeliveryFilter(key=stored_text(text), tenant=visit.tenant)
        # Without an actor, the query has a time limit. The filter confines it, and its cursor is not shown.
        if BoundedQueries(visit.app.ledger).deliveries(filters, after=None, limit=1).items:
            return True
    return bool(look_up_key(visit, text))


def other_tenants_with_key(visit: UserContext, text: str) -> list[str]:
    """Return the other tenants of a restricted user in which a lookup finds the key. Such users view one at a time."""
    others = sorted(tenant for tenant in tenants_of(visit.actor) or () if tenant != visit.tenant)
    matches = _look_up(visit, text, others) if others else ()
    return sorted({delivery.tenant for delivery in matches})


def _look_up(visit: UserContext, text: str, tenants: Sequence[str] | None) -> Sequence[DeliveryView]:
    # Most searches are not for a key, and the text search already reads every delivery, a page at a time.
    return visit.app.operations._find_by_key(text, tenants, visit.actor, scans_if_missing=False)
