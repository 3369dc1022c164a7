"""Filters and time ranges, kept in the query string so that every view can be shared as a link."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime
from typing import Final, TypeVar

from redrive.console.request_context import Asked, Visit
from redrive.domain.delivery import DeadLetterState
from redrive.domain.outcome import Category
from redrive.domain.values import duration_us, utc_us
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import NO_DESTINATION, refuse_empty
from redrive.ledger.queries.criteria import NOWHERE as NOWHERE
from redrive.ledger.queries.filters import DeadFilter, DeliveryFilter
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.times import iso

WINDOWS: Final[Mapping[str, str]] = {"1h": "last hour", "3h": "last 3 h", "24h": "last 24 h", "7d": "last 7 days"}
DOUBTS: Final[Mapping[str, str]] = {"1": "unknown", "0": "known"}
CATEGORIES: Final = tuple(category.value for category in Category)
_FIELDS: Final = {
    "tenant": "tenant",
    "destination": "destination",
    "category": "category",
    "event": "event_type",
    "handler": "handler",
    "scope": "scope",
    "since": "since",
    "until": "until",
    "doubt": "ambiguous",
    "redrive": "redrive",
}
"""Query parameter names mapped to filter fields."""
_EXPRESSIBLE: Final = {*_FIELDS.values(), "state", "doubts_settled", "generations"}
"""Selection fields that a URL can express, that are constant, or that each plan sets again."""
Filters = TypeVar("Filters", DeadFilter, DeliveryFilter)


def past(asked: Asked, name: str, now: int) -> int | None:
    """Parse a parameter such as ``3h`` (ago) or an ISO 8601 time into UTC microseconds."""
    text = asked.given(name)
    if text is None:
        return None
    if ":" not in text and text.count("-") < 2:
        return max(0, now - duration_us(text, name))
    try:
        return utc_us(datetime.fromisoformat(text), name)
    except ValueError:
        raise InvalidInput(
            f"{name} is not a valid time",
            param=name,
            hint="use a duration such as 3h, or a timestamp such as 2026-08-21T03:00Z",
        ) from None


def between(asked: Asked) -> dict[str, str] | None:
    """Convert a form's custom time range to ``since`` and ``until`` parameters. Return None if it is empty."""
    ends = {"since": asked.given("from"), "until": asked.given("to")}
    found = {name: text for name, text in ends.items() if text is not None}
    return {name: text if text.endswith("Z") else f"{text}Z" for name, text in found.items()} or None


def destination(visit: Visit) -> str | None:
    """Return the destination filter in the form stored in the ledger."""
    text = visit.given("destination")
    return NO_DESTINATION if text == NOWHERE else text


def redrive(visit: Visit) -> str | None:
    """Return the replay ID to filter by. Raises :class:`NotFound` if it is missing or not visible to the user."""
    text = visit.given("redrive")
    return None if text is None else visit.app.plans.show(text, actor=visit.actor).id


def check_posted(visit: Visit) -> None:
    """Raise :class:`InvalidInput` for an empty filter value in a bulk action, where it would select everything."""
    posted = {**visit.request.query_params, **visit.form}
    refuse_empty({name: posted.get(name) for name in (*_FIELDS, "delivery")})


def dead_filter(visit: Visit) -> DeadFilter:
    """Build a dead-letter filter from the request."""
    return DeadFilter(
        tenant=visit.tenant,
        scope=visit.given("scope"),
        destination=destination(visit),
        handler=visit.given("handler"),
        category=visit.given("category"),
        event_type=visit.given("event"),
        event_types=visit.event_types,
        since=past(visit, "since", visit.now),
        until=past(visit, "until", visit.now),
        ambiguous=doubt(visit),
        state=DeadLetterState.OPEN,
        redrive=redrive(visit),
    )


def doubt(visit: Visit) -> bool | None:
    """Parse the ``doubt`` parameter, which filters deliveries by whether they may already have taken effect.

    Return True to select only those deliveries, False to exclude them, or None for no filter.
    """
    text = visit.given("doubt")
    return None if text is None else text != "0"


def query(visit: Visit) -> dict[str, str]:
    """Return the request's filter parameters, for use in links."""
    return {name: text for name in _FIELDS if (text := visit.given(name)) is not None}


def as_query(visit: Visit, redrive: RedriveView) -> dict[str, str] | None:
    """Convert a replay's selection to query parameters. Return None if a URL cannot express it exactly."""
    chosen, sample = redrive.selection, redrive.shown.get("sample")
    if chosen.get("deliveries") == 1 and sample:
        return {"delivery": sample[0]}
    itself = {"event_types": list(visit.event_types or ())}  # implicit in every request by a restricted user
    if any(value != itself.get(field) for field, value in chosen.items() if field not in _EXPRESSIBLE):
        return None
    found = {name: chosen[field] for name, field in _FIELDS.items() if field in chosen}
    found |= {name: iso(found[name]) for name in ("since", "until") if name in found}
    found |= {"doubt": int(found["doubt"])} if "doubt" in found else {}
    return {name: str(text) or NOWHERE for name, text in found.items()}


def without(filters: Filters, name: str) -> Filters:
    """Return a copy of the filter without the condition for the query parameter ``name``."""
    return replace(filters, **{_FIELDS[name]: None})
