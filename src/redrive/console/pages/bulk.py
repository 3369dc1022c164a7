"""Previews and confirmations for retrying, cancelling or discarding the deliveries selected in the list."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from starlette.responses import Response

from redrive.console import filters
from redrive.console.background_queries import GOOD_S, QUICK
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role, permit
from redrive.domain.delivery import Disposition
from redrive.domain.recovery_rules import is_same_person
from redrive.errors import Conflict, InvalidInput
from redrive.insight.bounded_queries import BoundedQueries
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.times import iso
from redrive.recovery.bulk_report import BulkReport
from redrive.recovery.bulk_selection import Deliveries
from redrive.recovery.dead_letters import DiscardPreview
from redrive.recovery.preview import Selection

_PREVIEWS: Final = {
    "retry": "/bulk/retry",
    "cancel": "/bulk/cancel",
    "discard": "/bulk/discard",
    "replay": "/redrives/new",
}
_PAGE_SIZE: Final = 500


def choose(visit: UserContext) -> Response:
    """Redirect the list's form to the preview of the chosen action."""
    action, ids = visit.given("action"), visit.request.query_params.getlist("row")
    matching = visit.given("apply") == "matching"
    if action not in _PREVIEWS or not (ids or matching):
        return _page(visit, "empty")
    if not matching:
        return visit.go(_PREVIEWS[action], delivery=",".join(ids))
    query = filters.query(visit) | filters.absolute_times(filters.dead_filter(visit))
    if visit.given("state") != "dead":  # other tabs filter by acceptance time, so the action must too
        for bound, narrower in (("since", max), ("until", min)):
            if time := query.pop(bound, None):
                query[f"accepted_{bound}"] = narrower(time, query.get(f"accepted_{bound}", time))
    if action == "discard":  # an approver must see the same dead letters, even if more arrive
        query.setdefault("until", iso(visit.now + 1))
    elif action != "replay":
        query["state"] = visit.given("state") or "waiting"
    return visit.go(_PREVIEWS[action], **query)


def _query(visit: UserContext) -> dict[str, str]:
    """Return the parameters that define the selection."""
    return filters.query(visit) | {name: text for name in ("delivery", "state") if (text := visit.given(name))}


def _page(visit: UserContext, action: str, **facts: Any) -> Response:
    return visit.page(
        "bulk.html",
        "deliveries",
        "Bulk action",
        state=action,
        action=action,
        query=_query(visit),
        filters=filters.query(visit),
        **facts,
    )


def _preview(
    visit: UserContext, action: str, load: Callable[[], dict[str, Any]], is_large: Callable[[], bool]
) -> Response:
    """Render a preview. A large one is loaded in the background while the page refreshes."""
    if not _query(visit):
        return _page(visit, "empty")
    permit(visit.actor, Role.OPERATOR, f"{action} deliveries")
    if visit.given("task") is None:
        if visit.form or not is_large():
            return _page(visit, action, **load())
        return visit.go(_PREVIEWS[action], **_query(visit), task=secrets.token_hex(4))
    actor = visit.actor
    key = (str(actor), actor.role, actor.tenants, actor.event_types, visit.asked)
    task = visit.late.find(key)
    if task is None or task.age_s > GOOD_S:
        task = visit.late.begin([key], load)
    return _page(visit, action, **task.result()) if task.done else _page(visit, "counting")


def _done(visit: UserContext, state: str, **counts: int | None) -> Response:
    return visit.go("/deliveries", state=state, **filters.query(visit), **counts)


# Unfinished deliveries


def _deliveries(visit: UserContext) -> Deliveries:
    """Build the selection. The Waiting tab includes running deliveries, which can be waiting again at any moment."""
    state = visit.given("state")
    return filters.delivery_ids(visit) or DeliveryFilter(
        **filters.common(visit),
        dispositions=(Disposition.LEASED,) if state == "running" else (Disposition.WAITING, Disposition.LEASED),
        held=True if state == "held" else None,
        due_at=visit.now if state == "due" else None,
    )


def _many_deliveries(visit: UserContext) -> bool:
    """Return whether the selection has more than one page of deliveries, or is slow to search."""
    selection = _deliveries(visit)
    if not isinstance(selection, DeliveryFilter):
        return False
    page = BoundedQueries(visit.app.ledger, visit.actor).deliveries(selection, after=None, limit=min(QUICK, _PAGE_SIZE))
    return page.next is not None


def _rate(text: str) -> str | None:
    text = text.strip()
    return f"{text}/s" if text.isdecimal() else text or None


def _with_sample(visit: UserContext, report: BulkReport) -> dict[str, Any]:
    return {"report": report, "sample": [visit.app.operations.show(one) for one in report.sample]}


def _confirmed(visit: UserContext) -> BulkReport:
    """Return the time and count of the preview that the form confirms."""
    filters.check_posted(visit)
    at, count = visit.seen.get("at", ""), visit.seen.get("count", "")
    if not _query(visit) or not all(text.isdecimal() and len(text) < 19 for text in (at, count)):
        raise InvalidInput("the form does not identify a preview", hint="review the preview and submit it again")
    return BulkReport(int(at), int(count))


def preview_retry(visit: UserContext) -> Response:
    """Preview an early retry."""

    def load() -> dict[str, Any]:
        return _with_sample(visit, visit.app.bulk.preview_retry(_deliveries(visit), actor=visit.actor))

    return _preview(visit, "retry", load, lambda: _many_deliveries(visit))


def retry(visit: UserContext) -> Response:
    """Retry the previewed deliveries."""
    seen, reason, rate = _confirmed(visit), visit.form.get("reason", ""), _rate(visit.form.get("rate", ""))
    result = visit.app.bulk.retry(_deliveries(visit), reason=reason, rate=rate, actor=visit.actor, seen=seen)
    return _done(visit, "waiting", retried=result.count, blocked=result.blocked or None)


def preview_cancel(visit: UserContext) -> Response:
    """Preview a cancellation."""

    def load() -> dict[str, Any]:
        return _with_sample(visit, visit.app.bulk.preview_cancel(_deliveries(visit), actor=visit.actor))

    return _preview(visit, "cancel", load, lambda: _many_deliveries(visit))


def cancel(visit: UserContext) -> Response:
    """Cancel the previewed deliveries."""
    seen, reason = _confirmed(visit), visit.form.get("reason", "")
    result = visit.app.bulk.cancel(_deliveries(visit), reason=reason, actor=visit.actor, seen=seen)
    return _done(visit, "cancelled", cancelled=result.count - result.running, cancelling=result.running or None)


# Dead letters


def _dead_letters(visit: UserContext) -> Selection:
    ids = filters.delivery_ids(visit)
    return Selection(deliveries=ids) if ids else Selection(filters.dead_filter(visit))


def preview_discard(visit: UserContext) -> Response:
    """Preview a discard, with its approval if it needs one."""
    selection = _dead_letters(visit)

    def load() -> dict[str, Any]:
        seen = visit.app.dead_letters.preview(selection, actor=visit.actor)
        return {
            "seen": replace(seen, numbers=()),
            "groups": visit.app.operations.dead_letter_counts(selection.filter),
            "own_approval": is_same_person(visit.actor, seen.approver or ""),
            "may_approve": visit.may(Role.APPROVER),
            "address": visit.public(visit.href("/bulk/discard", **_query(visit)).removeprefix(visit.base)),
        }

    glance = BoundedQueries(visit.app.ledger, visit.actor)
    return _preview(
        visit, "discard", load, lambda: glance.count(replace(selection.filter, ambiguous=None)).count > QUICK
    )


def _unchanged(visit: UserContext) -> tuple[Selection, DiscardPreview]:
    """Return the selected dead letters. Raise :class:`Conflict` unless they are the ones that the page showed."""
    filters.check_posted(visit)
    selection = _dead_letters(visit)
    seen = visit.app.dead_letters.preview(selection, actor=visit.actor)
    if seen.digest != visit.seen.get("digest"):
        raise Conflict("the selection has changed since the preview", hint="review it and submit again")
    return selection, seen


def discard(visit: UserContext) -> Response:
    """Discard the previewed dead letters."""
    selection, seen = _unchanged(visit)
    reason, applied = visit.form.get("reason", ""), "applied" in visit.form
    count = visit.app.dead_letters.discard(selection, reason=reason, actor=visit.actor, applied=applied, seen=seen)
    return _done(visit, "dead", discarded=count)


def approve_discard(visit: UserContext) -> Response:
    """Allow another user to discard the previewed dead letters."""
    permit(visit.actor, Role.APPROVER, "approve a discard")
    selection, seen = _unchanged(visit)
    visit.app.dead_letters.approve_discard(selection, reason=visit.form.get("reason", ""), actor=visit.actor, seen=seen)
    return visit.go("/bulk/discard", **_query(visit))
