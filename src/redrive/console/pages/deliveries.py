"""The delivery list: search, filters, row selection for bulk actions, and bulk hold and release."""

import contextlib
import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from starlette.responses import RedirectResponse, Response

from redrive.access.cursors import issue_cursor, read_cursor
from redrive.console import filters
from redrive.console.action_results import ActionResult
from redrive.console.arguments import is_background_request, load_arguments
from redrive.console.formatting import AMBIGUITIES, DISPOSITIONS, Badge
from redrive.console.key_search import is_known_key, look_up_key, look_up_key_briefly, other_tenants_with_key
from redrive.console.request_context import UserContext
from redrive.console.search import DEAD_LETTER_KEYS, ID_PAGES, Search, filter_keys
from redrive.console.search_syntax import SearchKey
from redrive.domain.delivery import Disposition
from redrive.domain.handlers import WEBHOOK, executor_of
from redrive.domain.identity import is_id
from redrive.domain.internal import NO_OWNER
from redrive.domain.text import plural
from redrive.domain.units import DAY
from redrive.domain.values import check_reason
from redrive.errors import Conflict, InvalidInput, LedgerReadOnly, NotFound, RedriveError
from redrive.health.bounded_queries import BoundedQueries
from redrive.health.explanation import last_result, request_count
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.queries.filters import intersect_ranges
from redrive.ledger.queries.search import Page
from redrive.ledger.records import NONE, Count, DeadLetterView, DeliveryView, SearchPage
from redrive.operations.pause.pausing import Pausing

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
    "all": {"recover": "Recover", "cancel": "Cancel unfinished", "discard": "Cancel dead letters"},
    "dead": {"recover": "Recover", "acknowledge": "Acknowledge", "discard": "Cancel", "export": "Export"},
    "waiting": {"recover": "Recover", "cancel": "Cancel"},
    **{state: {"cancel": "Cancel"} for state in ("due", "held", "running")},
}
"""The bulk actions that each tab offers, with their labels."""
_PAGE: Final = 50
_MAX_HOLDS: Final = 500
"""Maximum number of deliveries held per request. Each hold gets its own audit entry."""
_TIME_LIMIT_S: Final = 0.1
"""Time budget, in seconds, for counting the matches with each filter removed."""
_COUNTABLE_FILTERS: Final = frozenset({"tenant", "destination", "handler"})
"""Filters for which unfinished deliveries can be counted cheaply."""
_MAX_NAMESAKES: Final = 20
"""Maximum number of destinations listed when several tenants use the searched name."""
_EVENT_TYPE: Final = re.compile(r"[\w*-]+(\.[\w*-]+)+")
SEARCH: Final = Search(
    "Deliveries",
    "deliveries",
    (
        SearchKey("state", "the tab to show, such as dead or waiting", choices=tuple(STATES)),
        *filter_keys(DeliveryFilter),
    ),
    example="handler:mail error:KeyError since:3h",
    text_help="a handler, tenant, destination or event type, part of a key or payload, or an argument: order_id=4711",
    extra_params=("state",),
    infers_keys=True,
    is_known_text=is_known_key,
)
_DEAD_TAB_SEARCH: Final = replace(SEARCH, keys=(SEARCH.keys[0], *DEAD_LETTER_KEYS))
"""The same search, with help that says that ``since`` and ``until`` refer to the time of dead-lettering."""


class DeliveryListRow(NamedTuple):
    """One row of the list."""

    id: str
    sign: Badge
    what: str
    tenant: str
    key: str
    """The job's idempotency key, or the ID that the event was published with. Empty for a job's generated key."""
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
    handler: str = ""
    lock: str | None = None
    sequence: str | None = None
    has_destination: bool = True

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
    """Number of an event's deliveries in other tabs, if the current tab has none."""
    next: str | None = None
    """The cursor from which to continue, if older deliveries were not searched."""
    scan: SearchPage | None = None
    """The scan of keys and payloads, if the text needed one."""
    exact: Sequence[DeliveryListRow] | None = ()
    """Deliveries whose whole key is the text, and which the first page does not list. None if not yet known."""


@SEARCH.handles
def search(visit: UserContext) -> Response:
    """List deliveries, or redirect if the search text is an ID or a destination name."""
    search_text, state, after = visit.param("q"), visit.param("state") or "all", visit.param("after")
    if state not in STATES:
        raise InvalidInput(f"state must be one of: {', '.join(STATES)}", param="state")
    query, relaxed_filters, destination_matches = (
        filters.filter_params(visit),
        list[FilterSuggestion](),
        list[tuple[str, str]](),
    )
    has_more_to_hold = visit.param("more") is not None  # the previous bulk hold reached its limit
    if (time_range := filters.time_range_params(visit)) is not None:
        return visit.redirect("/deliveries", q=search_text, state=visit.param("state"), **{**query, **time_range})
    text_result = TextSearchResult([], [], 0)
    if search_text is None:
        rows, next_cursor = (
            _list_dead_letters(visit, after) if state == "dead" else _list_deliveries(visit, state, after)
        )
        counts = _count_by_state(visit, query)
    else:
        search_result = _text_search(visit, search_text, state, after)
        if isinstance(search_result, Response):
            return search_result
        text_result = search_result
        rows, destination_matches, other_tab_count, next_cursor = text_result[:4]
        counts, query["q"] = {}, search_text
        if other_tab_count:
            relaxed_filters = [FilterSuggestion("state", "", "all", query, Count(other_tab_count))]
        elif text_result.scan and state != "all" and not rows:
            relaxed_filters = [FilterSuggestion("state", "", "all", query, None)]
    return visit.page(
        "deliveries.html",
        "deliveries",
        "Deliveries",
        lines=rows,
        filled={name: any(getattr(row, name) for row in rows) for name in DeliveryListRow._fields},
        arguments=load_arguments(visit, [row.id for row in rows if executor_of(row.handler) != WEBHOOK]),
        actions=_ACTIONS.get(state, {}),
        next=next_cursor,
        continued=after is not None,
        states=STATES,
        chosen=state,
        counts=counts,
        dead=counts.get("dead", NONE),
        timed=bool({"since", "until"} & query.keys()),
        query=query,
        scan=text_result.scan,
        exact=text_result.exact,
        q=search_text,
        other_tenants=other_tenants_with_key(visit, search_text) if search_text else (),
        held=[row.id for row in rows if row.hold == "operator"],
        # Whether to offer "Pause all matching".
        loose=bool(query)
        and state in ("due", "waiting")
        and (has_more_to_hold or any(row.hold is None for row in rows)),
        begun=has_more_to_hold,
        alike=destination_matches[:_MAX_NAMESAKES],  # destinations whose name is the search text
        more_alike=len(destination_matches) > _MAX_NAMESAKES,
        # Filters that the user could remove to get results.
        dropped=relaxed_filters
        if rows or next_cursor or search_text is not None
        else list(_relaxed_filter_counts(visit, state, query)),
        unknown_name=None if rows else _explain_unknown_handler(visit),
        search_box=(_DEAD_TAB_SEARCH if state == "dead" else SEARCH).box(
            visit,
            tenant=(row.tenant for row in rows),
            handler=(row.handler for row in rows),
            lock=(row.lock for row in rows if row.lock),
            sequence=(row.sequence for row in rows if row.sequence),
            event_type=(row.what for row in rows if row.what != row.handler),
        ),
        tenant=visit.tenant,
    )


def _explain_unknown_handler(visit: UserContext) -> RedriveError | None:
    """Return an error with a spelling suggestion if the handler is unknown. Tenants are too many to compare."""
    try:
        visit.app.operations.naming.check_known(handler=visit.param("handler"), actor=visit.actor)
    except NotFound as error:
        return error
    return None


def _text_search(visit: UserContext, search_text: str, state: str, after: str | None) -> TextSearchResult | Response:
    """Search by text. Return a redirect if the text identifies one object or an event type."""
    if (kind := ID_PAGES.get(search_text[:3].lower()) if search_text[3:4] == "_" else None) is not None:
        return visit.redirect(f"/{kind}/{search_text}")
    destination_matches = _find_destinations(visit, search_text, visit.param("state"))
    if len(destination_matches) == 1:
        return RedirectResponse(destination_matches[0][1], 303)
    if len(destination_matches) > _MAX_NAMESAKES:  # a common name, which is not worth a slow search for keys
        return TextSearchResult([], destination_matches, 0)
    may_be_event_type = not destination_matches and after is None and _EVENT_TYPE.fullmatch(search_text)
    if may_be_event_type and _has_recent_events(visit, search_text):
        return _redirect_to_event_type(visit, search_text)
    if "redrive-refresh" in visit.request.headers:  # it updates only the clock and banners
        return TextSearchResult([], destination_matches, 0)
    if search_text.lower().startswith("evt_") and is_id(search_text.lower()):
        deliveries = look_up_key(visit, search_text)
        rows = [_delivery_row(visit, delivery) for delivery in deliveries if _in_tab(visit, delivery, state)]
        return TextSearchResult(rows, destination_matches, 0 if rows else len(deliveries))
    page = _scan(visit, search_text, state, after)
    if may_be_event_type and not (page.items or page.next or _is_key_elsewhere(visit, search_text)):
        return _redirect_to_event_type(visit, search_text)
    rows = [_delivery_row(visit, delivery) for delivery in page.items]
    key_matches = look_up_key_briefly(visit, search_text) if page.next and after is None else ()
    listed_ids = {row.id for row in rows}
    exact = (
        None
        if key_matches is None
        else [_delivery_row(visit, view) for view in key_matches if view.id not in listed_ids]
    )
    return TextSearchResult(rows, destination_matches, 0, page.next, page, exact)


def _is_key_elsewhere(visit: UserContext, text: str) -> bool:
    """Return whether the text is the key of a delivery that the tab, the filters or the current tenant exclude."""
    return bool(look_up_key(visit, text) or other_tenants_with_key(visit, text))


def _scan(visit: UserContext, text: str, state: str, after: str | None) -> SearchPage:
    """Search within the page's tab and filters. A search that cannot or must not be audited covers only keys."""
    scope = _delivery_filter(visit, state)
    if state == "dead":  # on this tab, the time range refers to dead-lettering
        since, until = intersect_ranges((scope.since, scope.until), (scope.dead_since, scope.dead_until))
        scope = replace(
            scope, dispositions=[Disposition.DEAD], since=None, until=None, dead_since=since, dead_until=until
        )
    find = partial(visit.app.operations.find, text, scope, after=after, limit=_PAGE, actor=visit.actor)
    try:
        return find(keys_only=is_background_request(visit))
    except LedgerReadOnly:
        return find(keys_only=True)


def _has_recent_events(visit: UserContext, event_type: str) -> bool:
    with contextlib.suppress(InvalidInput):  # a key need not be a valid event type
        recent = DeliveryFilter(event_type=event_type, tenant=visit.tenant, since=visit.now - DAY)
        return bool(BoundedQueries(visit.app.ledger, visit.actor).deliveries(recent, after=None, limit=1).items)
    return False


def _redirect_to_event_type(visit: UserContext, event_type: str) -> Response:
    """List an event type's deliveries, by default of the last day, because this search scans all deliveries."""
    query = {**filters.filter_params(visit), "event": event_type, "since": visit.param("since") or "24h"}
    return visit.redirect("/deliveries", **query, state=visit.param("state"))


def hold(visit: UserContext) -> Response:
    """Put the deliveries that match the page's tab and filters on hold, newest first, however long the search takes.

    At most ``_MAX_HOLDS`` are held. If more remain, the next page offers the button again.
    """
    filters.check_bulk_filters(visit)
    check_reason(visit.form.get("reason", ""))
    state = "due" if visit.param("state") == "due" else "waiting"
    delivery_filter, queries = (
        replace(_delivery_filter(visit, state), held=False),
        BoundedQueries(visit.app.ledger, visit.actor),
    )
    delivery_ids, after = list[str](), None
    while len(delivery_ids) < _MAX_HOLDS:
        page = queries.deliveries(delivery_filter, after=after, limit=_MAX_HOLDS - len(delivery_ids))
        delivery_ids += (delivery.id for delivery in page.items)
        after = page.next
        if after is None:
            break
    held, skipped = _apply_to_each(visit, visit.app.pause, delivery_ids)
    result = ActionResult(f"Put {plural(len(held), 'delivery')} on hold.", skipped)
    params = {"state": "waiting"} if after is None else {"state": state, "more": 1}
    return visit.report(result, "/deliveries", **params, **filters.filter_params(visit))


def release(visit: UserContext) -> Response:
    """Release only the deliveries that the page listed, not any that were held later."""
    filters.check_bulk_filters(visit)
    check_reason(visit.form.get("reason", ""))
    listed_ids = visit.displayed_values.get("held", "").split()[:_PAGE]
    checked_ids = [
        visit.app.operations.show(delivery_id, actor=visit.actor).id for delivery_id in listed_ids
    ]  # checks access to each
    released, skipped = _apply_to_each(visit, visit.app.resume, checked_ids)
    pausing = Pausing(visit.app.ledger)
    outlook = pausing.outlook(pausing.sample_deliveries(released, actor=visit.actor), actor=visit.actor)
    result = ActionResult.with_outlook(f"Ended the hold on {plural(len(released), 'delivery')}.", outlook)
    return visit.report(
        result._replace(shortfalls=[*skipped, *result.shortfalls]),
        "/deliveries",
        state="waiting",
        **filters.filter_params(visit),
    )


def _apply_to_each(
    visit: UserContext, operation: Callable[..., object], delivery_ids: Sequence[str]
) -> tuple[list[str], list[str]]:
    """Return the IDs of the deliveries that the operation changed, and a line about the others, if there are any."""
    changed, conflicts = [], []
    for delivery_id in delivery_ids:
        try:
            operation(delivery_id, reason=visit.form["reason"], actor=visit.actor)
        except Conflict as conflict:  # already running, finished or changed by another user
            conflicts.append(conflict.message)
        else:
            changed.append(delivery_id)
    return changed, [f"{len(conflicts):,} unchanged: for example, {conflicts[0]}."] if conflicts else []


def _find_destinations(visit: UserContext, name: str, state: str | None) -> list[tuple[str, str]]:
    """Find destinations by name, preferring the current tenant's, and return (display name, URL) pairs.

    The URL is the destination's page, or its delivery list if a state tab is selected or other filters are set.
    """
    matches = {dst_id: tenant for dst_id, (tenant, dst_name) in visit.destinations.items() if dst_name == name}
    if visit.tenant is not None:  # a name that another tenant chose must not capture this tenant's search
        matches = {dst_id: tenant for dst_id, tenant in matches.items() if tenant in (visit.tenant, NO_OWNER)}
    links, query = [], filters.filter_params(visit)
    matches = {dst_id: tenant for dst_id, tenant in matches.items() if tenant == visit.tenant} or matches
    for destination_id, tenant in list(matches.items())[: _MAX_NAMESAKES + 1]:
        url = visit.href(f"/destinations/{destination_id}")
        if state is not None or visit.event_types is not None or query.keys() - {"tenant"}:
            params = {**query, "destination": destination_id, "tenant": None if visit.tenant is None else tenant}
            url = visit.href("/deliveries", **params, state=state)
        links.append((visit.destination_label(destination_id), url))
    return links


def _count_by_state(visit: UserContext, query: Mapping[str, str]) -> dict[str, Count]:
    """Count matches by state.

    Unfinished deliveries are counted only for cheap filters and unrestricted users, because a truncated count reveals
    other tenants' volume. Delivered and cancelled deliveries are too numerous to count.
    """
    queries = BoundedQueries(visit.app.ledger, visit.actor)
    counts = {"dead": queries.count(filters.dead_filter(visit))}
    if _COUNTABLE_FILTERS.issuperset(query) and visit.actor.is_unrestricted:
        dead_filter = filters.dead_filter(visit)
        live_counts = queries.count_unfinished(
            tenant=dead_filter.tenant, destination=dead_filter.destination, handler=dead_filter.handler
        )
        counts |= {state: count for state, count in live_counts.items() if count.count or not count.more}
    return counts


def _relaxed_filter_counts(visit: UserContext, state: str, query: Mapping[str, str]) -> Iterator[FilterSuggestion]:
    """Yield the match count with each filter removed, within a time budget.

    Restricted users get no counts, because the query time depends on other tenants' volume.
    """
    deadline = time.monotonic() + (_TIME_LIMIT_S if visit.actor.is_unrestricted else 0)
    queries = BoundedQueries(visit.app.ledger, visit.actor)

    def count_matches(state: str, name: str | None) -> Count | None:
        if time.monotonic() >= deadline:
            return None
        if state == "dead":
            dead_filter = filters.dead_filter(visit)
            return queries.count(dead_filter if name is None else filters.remove_filter(dead_filter, name))
        tab_filter = _delivery_filter(visit, state)
        page = queries.deliveries(
            tab_filter if name is None else filters.remove_filter(tab_filter, name), after=None, limit=_PAGE
        )
        return Count(len(page.items), more=page.next is not None) if page.items or page.next is None else None

    if state != "all":
        yield FilterSuggestion("state", "", "all", query, count_matches("all", None))
    for name, text in query.items():
        if name != "tenant" or visit.actor.tenants is None:
            remaining_query = {key: value for key, value in query.items() if key != name}
            yield FilterSuggestion(name, text, state, remaining_query, count_matches(state, name))


def _list_dead_letters(visit: UserContext, after: str | None) -> tuple[Sequence[DeliveryListRow], str | None]:
    """List dead letters with the same filter that is used to count and replay them."""
    page = _bounded_page(visit, BoundedQueries.dead_letters, filters.dead_filter(visit), after)
    return [_dead_letter_row(visit, dead_letter) for dead_letter in page.items], page.next


def _bounded_page[T](
    visit: UserContext, search: Callable[..., Page[T]], scope: DeadLetterFilter | DeliveryFilter, after: str | None
) -> Page[T]:
    """Run a search of :class:`BoundedQueries` with the cursors of the other interfaces."""
    ledger = visit.app.ledger
    start = after and ledger.read_sync(lambda tx: read_cursor(tx, visit.actor, after))
    page = search(BoundedQueries(ledger, visit.actor), scope, after=start, limit=_PAGE)
    return Page(page.items, page.next and ledger.read_sync(lambda tx: issue_cursor(tx, page.next)))


def _in_tab(visit: UserContext, delivery: DeliveryView, state: str) -> bool:
    """Return whether a delivery belongs in the tab ``state``."""
    # The held tab lists only deliveries on hold, and the due tab only those that are not.
    if state in ("due", "held") and (delivery.hold is not None) is not (state == "held"):
        return False
    if state == "due" and delivery.available_at > visit.now:
        return False
    tab_states = {"dead": (Disposition.DEAD,), **_DISPOSITIONS}.get(state)
    return tab_states is None or delivery.disposition in {disposition.label for disposition in tab_states}


def _list_deliveries(visit: UserContext, state: str, after: str | None) -> tuple[Sequence[DeliveryListRow], str | None]:
    page = _bounded_page(visit, BoundedQueries.deliveries, _delivery_filter(visit, state), after)
    return [_delivery_row(visit, delivery) for delivery in page.items], page.next


def _delivery_filter(visit: UserContext, state: str) -> DeliveryFilter:
    """Build a delivery filter from the request and the tab ``state``."""
    return DeliveryFilter(
        **filters.common_filters(visit),
        dispositions=_DISPOSITIONS.get(state),
        held=True if state == "held" else None,
        due_at=visit.now if state == "due" else None,
    )


def _dead_letter_row(visit: UserContext, dead_letter: DeadLetterView) -> DeliveryListRow:
    """Convert a dead letter to a row of the delivery list."""
    return DeliveryListRow(
        id=dead_letter.delivery,
        sign=DISPOSITIONS["dead"],
        tenant=dead_letter.tenant,
        key=dead_letter.display_key,
        what=dead_letter.event_type or dead_letter.handler,
        to=visit.destination_label(dead_letter.destination),
        scope=dead_letter.scope,
        attempts=str(dead_letter.attempts),
        reason=last_result(dead_letter),
        ambiguity=AMBIGUITIES.get(dead_letter.ambiguity),
        word="failed",
        at=dead_letter.died_at,
        listed_at=dead_letter.died_at,
        handler=dead_letter.handler,
        lock=dead_letter.lock,
        sequence=dead_letter.sequence,
        has_destination=bool(dead_letter.destination),
    )


def _delivery_row(visit: UserContext, delivery: DeliveryView) -> DeliveryListRow:
    """Convert a delivery to a row of the delivery list, with the time most relevant to its state."""
    is_held = delivery.disposition == "waiting" and delivery.hold is not None
    time_label, at = "accepted", delivery.first_queued_at
    if delivery.disposition == "waiting":
        time_label, at = ("next" if delivery.available_at > visit.now else "due"), delivery.available_at
    elif delivery.started_at is not None:
        time_label, at = "since", delivery.started_at
    return DeliveryListRow(
        id=delivery.id,
        sign=DISPOSITIONS["held" if is_held else delivery.disposition],
        tenant=delivery.tenant,
        key=delivery.display_key,
        what=delivery.event_type or delivery.handler,
        to=visit.destination_label(delivery.destination),
        scope=delivery.scope,
        attempts=f"{delivery.attempt} of {delivery.max_attempts}{request_count(delivery)}"
        if delivery.has_retry_budget
        else "–",
        reason=None if delivery.last_category is None else last_result(delivery),
        ambiguity=AMBIGUITIES.get(delivery.ambiguity),
        word=time_label,
        at=at,
        listed_at=delivery.first_queued_at,
        hold=delivery.hold if is_held else None,
        handler=delivery.handler,
        lock=delivery.lock,
        sequence=delivery.sequence,
        has_destination=bool(delivery.destination),
    )
