"""Filters, pagination and conditional request checks shared by routes."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Annotated, Any, TypeVar

from redrive.api.authorization import Caller, EventType, RedriveId, Whose
from redrive.api.errors import Changed
from redrive.api.requests import Kind, read_text, says
from redrive.api.responses import Listed
from redrive.domain.instants import read_past
from redrive.domain.outcome import Category
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import NO_DESTINATION, NOWHERE

T = TypeVar("T")
Past = Annotated[
    int | None,
    Kind({"type": "string"}, lambda value, where, caller: _past(value, where, caller)),
]
Limit = Annotated[int, says("Maximum number of items to return.", minimum=1, maximum=1000)]
After = Annotated[str | None, says("Pagination cursor: the `next` value of the previous page.")]
Reason = Annotated[str, says("Explanation for the audit log.", minLength=1, maxLength=4000)]
WhyNot = Annotated[str | None, says("Explanation for the audit log.", minLength=1, maxLength=4000)]


def _past(value: Any, where: str, caller: Caller) -> int | None:
    return None if value is None else read_past(read_text(value, where, caller), caller.now, where)


@dataclass(frozen=True, slots=True)
class Nothing:
    """A request without parameters."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Paged:
    """Pagination parameters."""

    after: After = None
    limit: Limit = 50


def page_of(found: Iterable[T], given: Paged, order: Callable[[T], str]) -> Listed[T]:
    """Paginate a small collection in memory.

    ``order`` returns a unique sort key. The last item's key is the cursor, which stays valid if that item is deleted.
    """
    rest = sorted((one for one in found if given.after is None or order(one) > given.after), key=order)
    more = len(rest) > given.limit
    return Listed(rest[: given.limit], order(rest[given.limit - 1]) if more else None)


def check_match(caller: Caller, etag: str | None, what: str) -> None:
    """Raise :class:`Changed` if ``etag`` does not satisfy If-Match. None means that the resource does not exist."""
    if caller.if_match is None:
        return
    wanted = {tag.strip() for tag in caller.if_match.split(",")}
    if etag is None or not wanted & {"*", etag}:
        raise Changed(
            f"{what} has changed and does not match If-Match",
            param="if-match",
            hint="fetch the current version and try again",
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Which:
    """Filters shared by deliveries and dead letters."""

    tenant: Whose = None
    scope: Annotated[str | None, says("Filter by scope label.")] = None
    destination: Annotated[str | None, says("Filter by destination name or ID. `-` selects jobs without one.")] = None
    handler: Annotated[str | None, says("Filter by handler name.")] = None
    event_type: Annotated[EventType | None, says("Filter by event type.")] = None
    category: Annotated[Category | None, says("Filter by the last outcome's category.")] = None
    since: Annotated[Past, says("Inclusive start, as a timestamp or a time ago such as `3h`.")] = None
    until: Annotated[Past, says("Exclusive end, as a timestamp or a time ago such as `3h`.")] = None
    ambiguous: Annotated[bool | None, says("Filter by whether an attempt may have taken effect unconfirmed.")] = None
    redrive: Annotated[RedriveId | None, says("Filter by the replay that requeued the delivery.")] = None


def common(caller: Caller, given: Which) -> dict[str, Any]:
    """Return the filter arguments shared by deliveries and dead letters."""
    types = caller.actor.event_types
    return {
        "tenant": given.tenant,
        "scope": given.scope,
        "destination": _destination(caller, given.destination, given.tenant),
        "handler": given.handler,
        "event_type": given.event_type,
        "event_types": None if types is None else tuple(sorted(types)),
        "category": None if given.category is None else given.category.value,
        "since": given.since,
        "until": given.until,
        "ambiguous": given.ambiguous,
        "redrive": given.redrive,
    }


def _destination(caller: Caller, name: str | None, tenant: str | None) -> str | None:
    """Resolve a webhook destination's name to its ID. Job destination names are returned unchanged."""
    if name == NOWHERE:
        return NO_DESTINATION
    if not name or name.startswith("dst_"):
        return name
    known = caller.app.operations.naming.destinations(caller.actor)
    found = [one for one, (whose, called) in known.items() if called == name and tenant in (None, whose)]
    if len(found) > 1:
        raise InvalidInput(
            "several tenants have a destination of that name",
            param="destination",
            hint="set tenant, or use the destination's ID",
        )
    return found[0] if found else name
