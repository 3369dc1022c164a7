"""The search for an idempotency key or event ID. Without a tenant, its cost grows with the number of tenants."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

from redrive.console.request_context import UserContext
from redrive.ledger.records import DeliveryView

_MAX_INLINE_DESTINATIONS: Final = 2_000
"""Number of registered destinations, as an estimate of the tenants, above which the search runs in the background."""
_BRIEF_WAIT_S: Final = 0.15
_RESULT_TTL_S: Final = 15.0


def find_by_key(visit: UserContext, key: str) -> Sequence[DeliveryView] | None:
    """Find deliveries in any state by event ID or idempotency key. Return None while a long search is running."""
    tenants = None if visit.tenant is None else [visit.tenant]
    find = partial(visit.app.operations.find_by_key, key, tenants, actor=visit.actor)
    if tenants or len(visit.destinations) <= _MAX_INLINE_DESTINATIONS:
        return find()
    name = ("key", visit.event_types, key)
    task = visit.background_queries.find(name)
    if task is None or task.age_s > _RESULT_TTL_S:  # a recent failure is raised, instead of being retried forever
        task = visit.background_queries.begin([name], find)
    return task.result() if task.wait(_BRIEF_WAIT_S) else None
