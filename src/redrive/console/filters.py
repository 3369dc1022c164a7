"""What a page's address chooses: filters and times, so that every view can be sent to somebody."""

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
DOUBTS: Final[Mapping[str, str]] = {"1": "in doubt", "0": "without doubt"}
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
"""What addresses call the fields of a filter."""
_SAID: Final = {*_FIELDS.values(), "state", "doubts_settled", "generations"}
"""Fields of a redrive's choice that its address says, or that are the same or said anew for each plan."""
Filters = TypeVar("Filters", DeadFilter, DeliveryFilter)


def past(asked: Asked, name: str, now: int) -> int | None:
    """A time in the past, as ``3h`` or in ISO 8601, in microseconds UTC."""
    text = asked.given(name)
    if text is None:
        return None
    if ":" not in text and text.count("-") < 2:
        return max(0, now - duration_us(text, name))
    try:
        return utc_us(datetime.fromisoformat(text), name)
    except ValueError:
        raise InvalidInput(f"{name} is not a time", param=name, hint="as 3h, or 2026-08-21T03:00Z") from None


def between(asked: Asked) -> dict[str, str] | None:
    """The two ends of a time that a form has, as an address takes them: ``since`` and ``until``. None: it has none."""
    ends = {"since": asked.given("from"), "until": asked.given("to")}
    found = {name: text for name, text in ends.items() if text is not None}
    return {name: text if text.endswith("Z") else f"{text}Z" for name, text in found.items()} or None


def destination(visit: Visit) -> str | None:
    """The destination that is asked for, as the ledger has it."""
    text = visit.given("destination")
    return NO_DESTINATION if text == NOWHERE else text


def redrive(visit: Visit) -> str | None:
    """The redrive whose deliveries are asked for. Raises :class:`NotFound`, also for one of others' work."""
    text = visit.given("redrive")
    return None if text is None else visit.app.plans.show(text, actor=visit.actor).id


def check_posted(visit: Visit) -> None:
    """Raise :class:`InvalidInput` for an empty filter value in a bulk action, where it would select everything."""
    posted = {**visit.request.query_params, **visit.form}
    refuse_empty({name: posted.get(name) for name in (*_FIELDS, "delivery")})


def dead_filter(visit: Visit) -> DeadFilter:
    """The dead letters that are asked for."""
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
    """Whether only what is in doubt is asked for, or only what is not."""
    text = visit.given("doubt")
    return None if text is None else text != "0"


def query(visit: Visit) -> dict[str, str]:
    """The same, as it goes into another address."""
    return {name: text for name in _FIELDS if (text := visit.given(name)) is not None}


def as_query(visit: Visit, redrive: RedriveView) -> dict[str, str] | None:
    """What a redrive was made of, as it goes into an address; None where no address says just that."""
    chosen, sample = redrive.selection, redrive.shown.get("sample")
    if chosen.get("deliveries") == 1 and sample:
        return {"delivery": sample[0]}
    itself = {"event_types": list(visit.event_types or ())}  # which every address says of whoever may see these alone
    if any(value != itself.get(field) for field, value in chosen.items() if field not in _SAID):
        return None
    found = {name: chosen[field] for name, field in _FIELDS.items() if field in chosen}
    found |= {name: iso(found[name]) for name in ("since", "until") if name in found}
    found |= {"doubt": int(found["doubt"])} if "doubt" in found else {}
    return {name: str(text) or NOWHERE for name, text in found.items()}


def without(filters: Filters, name: str) -> Filters:
    """A filter less what an address says under ``name``."""
    return replace(filters, **{_FIELDS[name]: None})
