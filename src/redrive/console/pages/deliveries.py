"""The delivery list: search, filters, row selection for bulk actions, and bulk hold and release."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from starlette.responses import RedirectResponse, Response

from redrive.console import filters as choosing
from redrive.console.filters import CATEGORIES, DOUBTS, WINDOWS
from redrive.console.formatting import AMBIGUITIES, DISPOSITIONS, Badge
from redrive.console.request_context import UserContext
from redrive.domain.delivery import Disposition
from redrive.domain.values import check_reason
from redrive.errors import Conflict, InvalidInput
from redrive.insight.bounded_queries import BoundedQueries
from redrive.insight.explanation import last_result, request_count
from redrive.ledger.queries.filters import DeliveryFilter
from redrive.ledger.records import NONE, Count, DeadLetterView, DeliveryView

STATES: Final = {
    "all": "All",
    "dead": "Dead",
    "due": "Due",
    "waiting": "Waiting",
    "held": "Held",
    "running": "Running",
    "delivered": "Delivered",
    "cancelled": "Cancelled",
}
_DISPOSITIONS: Final = {
    "due": (Disposition.WAITING,),
    "waiting": (Disposition.WAITING,),
    "held": (Disposition.WAITING,),
    "running": (Disposition.LEASED,),
    "delivered": (Disposition.DELIVERED, Disposition.NO_OP),
    "cancelled": (Disposition.CANCELLED,),
}
_ACTIONS: Final = {
    "all": ("retry", "replay", "cancel", "discard"),
    "dead": ("replay", "discard"),
    "waiting": ("retry", "cancel"),
    **dict.fromkeys(("due", "held", "running"), ("cancel",)),
}
"""The bulk actions that each tab offers."""
_RESULTS: Final = {
    "retried": "Retry requested: {:,} moved forward.",
    "blocked": "{:,} skipped as paused, held, dead-lettered or waiting for Retry-After.",
    "cancelled": "{:,} cancelled.",
    "cancelling": "{:,} running will be cancelled unless the attempt succeeds.",
    "discarded": "{:,} discarded.",
}
"""Messages for the counts that a bulk action adds to the URL when it returns to the list."""
_PAGE: Final = 50
_MAX_HOLDS: Final = 500
"""Maximum number of deliveries held per request. Each hold gets its own audit entry."""
_TIME_LIMIT_S: Final = 0.1
"""Time budget, in seconds, for counting the matches with each filter removed."""
_COUNTED: Final = frozenset({"tenant", "destination", "handler"})
"""Filters for which unfinished deliveries can be counted cheaply."""
_PREFIXES: Final = {"dlv": "deliveries", "rdr": "redrives", "dst": "destinations"}


class DeliveryListRow(NamedTuple):
    """One row of the list."""

    id: str
    sign: Badge
    what: str
    tenant: str
    key: str
    """The job's idempotency key, or the ID that the event was published with."""
    to: str
    scope: str | None
    attempts: str
    reason: str | None
    ambiguity: Badge | None
    word: str
    """Label for the time in ``at``, such as ``accepted`` or ``due``."""
    at: int
    listed_at: int
    """The sort key: when the delivery was dead-lettered or accepted."""
    hold: str | None = None
    """Why a waiting delivery is held. ``operator`` means a manual hold."""

    @property
    def in_doubt(self) -> bool:
        """Whether an attempt may have taken effect."""
        return self.ambiguity is not None


class FilterSuggestion(NamedTuple):
    """A suggestion to broaden a delivery search by removing one filter, with the number that would then match."""

    name: str
    text: str
    state: str
    query: Mapping[str, str]
    many: Count | None
    """None if counting would take too long."""


class TextSearchResult(NamedTuple):
    """The results of a text search."""

    lines: list[DeliveryListRow]
    alike: list[tuple[str, str]]
    """Destinations with the searched name, as (display name, URL)."""
    elsewhere: int
    """Number of matches in other tabs, if the current tab has none."""


def search(visit: UserContext) -> Response:
    """List deliveries, or redirect if the search text is an ID or a destination name."""
    q, state, after = visit.given("q"), visit.given("state") or "all", visit.given("after")
    if state not in STATES:
        raise InvalidInput(f"state must be one of: {', '.join(STATES)}", param="state")
    after = visit.app.operations.decode_cursor(after)
    query, dropped, alike = choosing.query(visit), list[FilterSuggestion](), list[tuple[str, str]]()
    begun = visit.given("more") is not None  # the previous bulk hold reached its limit
    if (ends := choosing.between(visit)) is not None:
        return visit.go("/deliveries", q=q, state=visit.given("state"), **{**query, **ends})
    if q is None:
        lines, following = _dead(visit, after) if state == "dead" else _others(visit, state, after)
        counts = _counts(visit, query)
    else:
        found = _text_search(visit, q, state)
        if isinstance(found, Response):
            return found
        lines, alike, elsewhere = found
        following, counts, query["q"] = None, {}, q
        if elsewhere:
            dropped = [FilterSuggestion("state", "", "all", query, Count(elsewhere))]
    return visit.page(
        "deliveries.html",
        "deliveries",
        "Deliveries",
        lines=lines,
        actions=_ACTIONS.get(state, ()),
        results=_results(visit),
        next=following,
        states=STATES,
        chosen=state,
        counts=counts,
        dead=counts.get("dead", NONE),
        timed=bool({"since", "until"} & query.keys()),
        query=query,
        q=q,
        held=[one.id for one in lines if one.hold == "operator"],
        loose=bool(query) and state in ("due", "waiting") and (begun or any(one.hold is None for one in lines)),
        begun=begun,
        alike=alike,
        dropped=dropped if lines or following or q is not None else list(_without(visit, state, query)),
        windows=WINDOWS,
        doubts=DOUBTS,
        more_fields=choosing.more_fields(),
        categories=CATEGORIES,
        tenants=sorted(visit.actor.tenants or {tenant for tenant, _ in visit.destinations.values()}),
        tenant=visit.tenant,
    )


def _results(visit: UserContext) -> list[str]:
    counts = {name: visit.given(name) or "" for name in _RESULTS}
    return [_RESULTS[name].format(int(text)) for name, text in counts.items() if text.isdecimal() and len(text) < 19]


def _text_search(visit: UserContext, q: str, state: str) -> TextSearchResult | Response:
    """Search by text. Return a redirect if the text identifies one object or an event type."""
    if (kind := _PREFIXES.get(q[:3].lower()) if q[3:4] == "_" else None) is not None:
        return visit.go(f"/{kind}/{q}")
    alike = _destinations(visit, q, visit.given("state"))
    if len(alike) == 1:
        return RedirectResponse(alike[0][1], 303)
    named = _by_key(visit, q)
    if not named and not alike and "." in q:  # looks like an event type
        # Default to the last day, because this search scans all deliveries.
        query = {**choosing.query(visit), "event": q, "since": visit.given("since") or "24h"}
        return visit.go("/deliveries", **query, state=visit.given("state"))
    lines = [_delivery(visit, one) for one in named if _in_tab(visit, one, state)]
    return TextSearchResult(lines, alike, 0 if lines else len(named))


def hold(visit: UserContext) -> Response:
    """Put the deliveries that match the page's tab and filters on hold, newest first, however long the search takes.

    At most ``_MAX_HOLDS`` are held. If more remain, the next page offers the button again.
    """
    choosing.check_posted(visit)
    check_reason(visit.form.get("reason", ""))
    state = "due" if visit.given("state") == "due" else "waiting"
    chosen, glance = replace(_filter(visit, state), held=False), BoundedQueries(visit.app.ledger, visit.actor)
    found, after = list[str](), None
    while len(found) < _MAX_HOLDS:
        page = glance.deliveries(chosen, after=after, limit=_MAX_HOLDS - len(found))
        found += (one.id for one in page.items)
        after = page.next
        if after is None:
            break
    _each(visit, visit.app.operations.pausing.hold, found)
    rest = {"state": "waiting"} if after is None else {"state": state, "more": 1}
    return visit.go("/deliveries", **rest, **choosing.query(visit))


def release(visit: UserContext) -> Response:
    """Release only the deliveries that the page listed, not any that were held later."""
    choosing.check_posted(visit)
    check_reason(visit.form.get("reason", ""))
    listed = visit.seen.get("held", "").split()[:_PAGE]
    own = [visit.app.operations.show(one, actor=visit.actor).id for one in listed]  # checks access to each
    _each(visit, visit.app.operations.pausing.release, own)
    return visit.go("/deliveries", state="waiting", **choosing.query(visit))


def _each(visit: UserContext, do: Callable[..., object], deliveries: Sequence[str]) -> None:
    for one in deliveries:
        with contextlib.suppress(Conflict):  # already running, finished or changed by another user
            do(one, reason=visit.form["reason"], actor=visit.actor)


def _destinations(visit: UserContext, name: str, state: str | None) -> list[tuple[str, str]]:
    """Find destinations by name, preferring the current tenant's, and return (display name, URL) pairs.

    The URL is the destination's page, or its delivery list if a state tab is selected.
    """
    named = {one: tenant for one, (tenant, called) in visit.destinations.items() if called == name}
    found = []
    for one, tenant in ({one: tenant for one, tenant in named.items() if tenant == visit.tenant} or named).items():
        at = visit.href(f"/destinations/{one}")
        if state is not None or visit.event_types is not None:
            whose = None if visit.tenant is None else tenant
            at = visit.href("/deliveries", destination=one, tenant=whose, state=state)
        found.append((visit.called(one), at))
    return found


def _counts(visit: UserContext, query: Mapping[str, str]) -> dict[str, Count]:
    """Count matches by state.

    Unfinished deliveries are counted only for cheap filters and unrestricted users, because a truncated count reveals
    other tenants' volume. Delivered and cancelled deliveries are too numerous to count.
    """
    glance = BoundedQueries(visit.app.ledger, visit.actor)
    found = {"dead": glance.count(choosing.dead_filter(visit))}
    if _COUNTED.issuperset(query) and visit.actor.is_unrestricted:
        chosen = choosing.dead_filter(visit)
        live = glance.live(tenant=chosen.tenant, destination=chosen.destination, handler=chosen.handler)
        found |= {state: count for state, count in live.items() if count.count or not count.more}
    return found


def _without(visit: UserContext, state: str, query: Mapping[str, str]) -> Iterator[FilterSuggestion]:
    """Yield the match count with each filter removed, within a time budget.

    Restricted users get no counts, because the query time depends on other tenants' volume.
    """
    ends = time.monotonic() + (_TIME_LIMIT_S if visit.actor.is_unrestricted else 0)
    glance = BoundedQueries(visit.app.ledger, visit.actor)

    def counted(state: str, name: str | None) -> Count | None:
        if time.monotonic() >= ends:
            return None
        if state == "dead":
            chosen = choosing.dead_filter(visit)
            return glance.count(chosen if name is None else choosing.without(chosen, name))
        others = _filter(visit, state)
        page = glance.deliveries(others if name is None else choosing.without(others, name), after=None, limit=_PAGE)
        return Count(len(page.items), more=page.next is not None) if page.items or page.next is None else None

    if state != "all":
        yield FilterSuggestion("state", "", "all", query, counted("all", None))
    for name, text in query.items():
        if name != "tenant" or visit.actor.tenants is None:
            rest = {other: value for other, value in query.items() if other != name}
            yield FilterSuggestion(name, text, state, rest, counted(state, name))


def _dead(visit: UserContext, after: str | None) -> tuple[Sequence[DeliveryListRow], str | None]:
    """List dead letters with the same filter that is used to count and replay them."""
    page = BoundedQueries(visit.app.ledger, visit.actor).dead_letters(
        choosing.dead_filter(visit), after=after, limit=_PAGE
    )
    return [_letter(visit, one) for one in page.items], visit.app.operations.cursor(page.next)


def _by_key(visit: UserContext, q: str) -> Sequence[DeliveryView]:
    """Find deliveries in any state by event ID or idempotency key."""
    return visit.app.operations.find_by_key(q, None if visit.tenant is None else [visit.tenant], actor=visit.actor)


def _in_tab(visit: UserContext, one: DeliveryView, state: str) -> bool:
    """Return whether a delivery belongs in the tab ``state``."""
    if state in ("due", "held") and (one.hold is not None) is not (state == "held"):
        return False
    if state == "due" and one.available_at > visit.now:
        return False
    under = {"dead": (Disposition.DEAD,), **_DISPOSITIONS}.get(state)
    return under is None or one.disposition in {disposition.label for disposition in under}


def _others(visit: UserContext, state: str, after: str | None) -> tuple[Sequence[DeliveryListRow], str | None]:
    page = BoundedQueries(visit.app.ledger, visit.actor).deliveries(_filter(visit, state), after=after, limit=_PAGE)
    return [_delivery(visit, one) for one in page.items], visit.app.operations.cursor(page.next)


def _filter(visit: UserContext, state: str) -> DeliveryFilter:
    """Build a delivery filter from the request and the tab ``state``."""
    return DeliveryFilter(
        **choosing.common(visit),
        dispositions=_DISPOSITIONS.get(state),
        held=True if state == "held" else None,
        due_at=visit.now if state == "due" else None,
    )


def _letter(visit: UserContext, one: DeadLetterView) -> DeliveryListRow:
    return DeliveryListRow(
        id=one.delivery,
        sign=DISPOSITIONS["dead"],
        tenant=one.tenant,
        key=one.key,
        what=one.event_type or one.handler,
        to=visit.called(one.destination),
        scope=one.scope,
        attempts=str(one.attempts),
        reason=last_result(one),
        ambiguity=AMBIGUITIES.get(one.ambiguity),
        word="failed",
        at=one.died_at,
        listed_at=one.died_at,
    )


def _delivery(visit: UserContext, one: DeliveryView) -> DeliveryListRow:
    held = one.disposition == "waiting" and one.hold is not None
    word, at = "accepted", one.first_queued_at
    if one.disposition == "waiting":
        word, at = ("next" if one.available_at > visit.now else "due"), one.available_at
    elif one.started_at is not None:
        word, at = "since", one.started_at
    return DeliveryListRow(
        id=one.id,
        sign=DISPOSITIONS["held" if held else one.disposition],
        tenant=one.tenant,
        key=one.event_key or one.key,
        what=one.event_type or one.handler,
        to=visit.called(one.destination),
        scope=one.scope,
        attempts=f"{one.attempt} of {one.max_attempts}{request_count(one)}",
        reason=None if one.last_category is None else last_result(one),
        ambiguity=AMBIGUITIES.get(one.ambiguity),
        word=word,
        at=at,
        listed_at=one.first_queued_at,
        hold=one.hold if held else None,
    )
