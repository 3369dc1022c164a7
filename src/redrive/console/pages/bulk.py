"""Previews and confirmations for the actions on the deliveries selected in the list."""

import json
import secrets
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import chain
from typing import Any, Final, Literal

from starlette.responses import Response

from redrive.access.lookup import resolve_tenants
from redrive.console import filters
from redrive.console.action_results import ActionResult
from redrive.console.background_queries import MAX_INLINE_DELIVERIES, RESULT_TTL_S
from redrive.console.downloads import stream_file
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role, require_permission
from redrive.domain.delivery import Disposition
from redrive.domain.quantities import per_second_by_default
from redrive.domain.recovery_rules import is_same_person
from redrive.domain.selectors import without_none
from redrive.errors import Conflict, InvalidInput
from redrive.health.bounded_queries import BoundedQueries
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.times import format_iso
from redrive.operations.bulk.candidates import Deliveries
from redrive.operations.bulk.report import BulkReport, SeenRetry
from redrive.operations.cancel.report import CancellationPreview, SeenCancellation
from redrive.operations.dead_letters.selected import DiscardPreview, dead_between
from redrive.operations.filtering import to_filter_options
from redrive.operations.replays.preview import Selection

_PREVIEW_PATHS: Final = {
    "recover": "/recover",
    "retry": "/bulk/retry",
    "cancel": "/bulk/cancel",
    "discard": "/bulk/discard",
    "acknowledge": "/bulk/acknowledge",
    "export": "/bulk/export",
    "replay": "/redrives/new",
}
_PAGE_SIZE: Final = 500


def choose(visit: UserContext) -> Response:
    """Redirect the list's form to the preview of the chosen action."""
    action, ids = visit.param("action"), visit.request.query_params.getlist("row")
    all_matching = visit.param("apply") == "matching"
    if action not in _PREVIEW_PATHS or not (ids or all_matching):
        return _render_page(visit, "empty")
    if not all_matching:
        return visit.redirect(_PREVIEW_PATHS[action], delivery=",".join(ids))
    query = filters.filter_params(visit) | filters.absolute_times(filters.dead_filter(visit))
    if visit.param("state") != "dead":  # other tabs filter by acceptance time, so the action must too
        for bound, narrower in (("since", max), ("until", min)):
            if time := query.pop(bound, None):
                query[f"accepted_{bound}"] = narrower(time, query.get(f"accepted_{bound}", time))
    if action in ("discard", "acknowledge"):  # the previewed dead letters must stay the same, even if more arrive
        query.setdefault("until", format_iso(visit.now + 1))
    elif action == "recover":  # a recovery needs a filter
        query = query or {"until": format_iso(visit.now + 1)}
    elif action not in ("replay", "export"):
        query["state"] = visit.param("state") or "waiting"
    return visit.redirect(_PREVIEW_PATHS[action], **query)


def _selection_query(visit: UserContext) -> dict[str, str]:
    """Return the parameters that define the selection."""
    return filters.filter_params(visit) | {name: text for name in ("delivery", "state") if (text := visit.param(name))}


def _render_page(visit: UserContext, action: str, **variables: Any) -> Response:
    return visit.page(
        "bulk.html",
        "deliveries",
        "Bulk action",
        action=action,
        query=_selection_query(visit),
        filters=filters.filter_params(visit),
        **variables,
    )


def _render_preview(
    visit: UserContext, action: str, load: Callable[[], dict[str, Any]], is_large: Callable[[], bool]
) -> Response:
    """Render a preview. A large one is loaded in the background while the page refreshes."""
    if not _selection_query(visit):
        return _render_page(visit, "empty")
    require_permission(visit.actor, Role.OPERATOR, f"{action} deliveries")
    if visit.param("task") is None:
        if visit.form or not is_large():
            return _render_page(visit, action, **load())
        return visit.redirect(_PREVIEW_PATHS[action], **_selection_query(visit), task=secrets.token_hex(4))
    actor = visit.actor
    key = (str(actor), actor.role, actor.tenants, actor.event_types, visit.requested_path)
    task = visit.background_queries.find(key)
    if task is None or task.age_s > RESULT_TTL_S:
        task = visit.background_queries.begin([key], load)
    return _render_page(visit, action, **task.result()) if task.done else _render_page(visit, "counting")


def _redirect_to_list(visit: UserContext, state: str, message: str, shortfalls: Sequence[str] = ()) -> Response:
    return visit.report(ActionResult(message, shortfalls), "/deliveries", state=state, **filters.filter_params(visit))


def _skipped(report: BulkReport) -> list[str]:
    return [f"{count:,} skipped: {explanation}." for count, explanation in report.skips()]


# Unfinished deliveries


def _selected_deliveries(visit: UserContext) -> Deliveries:
    """Build the selection. The Waiting tab includes running deliveries, which can be waiting again at any moment."""
    state = visit.param("state")
    return filters.delivery_ids(visit) or DeliveryFilter(
        **filters.common_filters(visit),
        dispositions=(Disposition.LEASED,) if state == "running" else (Disposition.WAITING, Disposition.LEASED),
        **without_none(held=True if state == "held" else None, due_at=visit.now if state == "due" else None),
    )


def _delivery_arguments(visit: UserContext) -> dict[str, Any]:
    """Return the keywords that pass the selected unfinished deliveries to an operation."""
    selection = _selected_deliveries(visit)
    if not isinstance(selection, DeliveryFilter):
        return {"deliveries": selection, "actor": visit.actor}
    states = without_none(state=selection.dispositions, held=selection.held)
    return {**to_filter_options(selection), **states, "due": selection.due_at is not None, "actor": visit.actor}


def _is_large_selection(visit: UserContext, *, dead: bool = False) -> bool:
    """Return whether the selection has more than one page of deliveries, or is slow to search."""
    selection = _selected_deliveries(visit)
    if not isinstance(selection, DeliveryFilter):
        return False
    selection = replace(selection, dispositions=(Disposition.DEAD,)) if dead else selection
    page = BoundedQueries(visit.app.ledger, visit.actor).deliveries(
        selection, after=None, limit=min(MAX_INLINE_DELIVERIES, _PAGE_SIZE)
    )
    return page.next is not None


def _with_sample(visit: UserContext, report: BulkReport) -> dict[str, Any]:
    return {"report": report, "sample": [visit.app.operations.show(delivery_id) for delivery_id in report.sample]}


def _confirmed_preview(visit: UserContext) -> SeenCancellation:
    """Return the time, count and digest of the preview that the form confirms."""
    filters.check_bulk_filters(visit)
    at, count = visit.displayed_values.get("at", ""), visit.displayed_values.get("count", "")
    if not _selection_query(visit) or not all(text.isdecimal() and len(text) < 19 for text in (at, count)):
        raise InvalidInput("the form does not identify a preview", hint="review the preview and submit it again")
    return SeenCancellation(int(at), int(count), visit.displayed_values.get("digest"))


def _matches_dead_letters(visit: UserContext) -> bool:
    """Return whether the filters also match dead letters, which need a replay instead of a retry."""
    if visit.param("delivery") is not None or not filters.filter_params(visit):
        return False
    queries = BoundedQueries(visit.app.ledger, visit.actor)
    return bool(queries.dead_letters(filters.dead_filter(visit), after=None, limit=1).items)


def preview_retry(visit: UserContext) -> Response:
    """Preview an early retry."""

    def load() -> dict[str, Any]:
        report = visit.app.preview_retry(**_delivery_arguments(visit))
        return {**_with_sample(visit, report), "has_dead": _matches_dead_letters(visit)}

    return _render_preview(visit, "retry", load, lambda: _is_large_selection(visit))


def retry(visit: UserContext) -> Response:
    """Retry the previewed deliveries."""
    seen, reason = SeenRetry(_confirmed_preview(visit).selected_at), visit.form.get("reason", "")
    rate = per_second_by_default(visit.form.get("rate", "")) or None
    report = visit.app.retry(reason=reason, rate=rate, seen=seen, **_delivery_arguments(visit))
    message = f"Retry requested: {report.count:,} moved forward."
    if report.breakers:
        message += " An open circuit breaker sends one trial delivery first."
    return _redirect_to_list(visit, "waiting", message, _skipped(report))


def preview_cancel(visit: UserContext) -> Response:
    """Preview a cancellation."""

    def load() -> dict[str, Any]:
        return _with_sample(visit, visit.app.preview_cancellation(**_delivery_arguments(visit)).summary)

    return _render_preview(
        visit, "cancel", load, lambda: _is_large_selection(visit) or _is_large_selection(visit, dead=True)
    )


def cancel(visit: UserContext) -> Response:
    """Cancel the previewed deliveries."""
    preview, reason = _confirmed_preview(visit), visit.form.get("reason", "")
    report = visit.app.cancel(reason=reason, seen=preview, **_delivery_arguments(visit))
    return _redirect_to_list(visit, "cancelled", *ActionResult.of_cancellation(report.cancelled, report.running))


# Dead letters


def _selected_dead_letters(visit: UserContext) -> Selection:
    ids = filters.delivery_ids(visit)
    return Selection(deliveries=ids) if ids else Selection(filters.dead_filter(visit))


def _discard_arguments(visit: UserContext) -> dict[str, Any]:
    """Return the keywords that cancel the selected dead letters. Here, ``since`` is the time of dead-lettering."""
    selection = _selected_dead_letters(visit)
    if selection.deliveries:
        return {"deliveries": selection.deliveries, "dead": True, "actor": visit.actor}
    dead_filter = dead_between(selection, selection.filter.since, None).filter
    options = to_filter_options(dead_filter)
    options.pop("since", None)
    return {**options, "dead": True, "actor": visit.actor}


def preview_discard(visit: UserContext) -> Response:
    """Preview a discard, with its approval if it needs one."""
    return _preview_dead_letters(visit, "discard")


def preview_acknowledge(visit: UserContext) -> Response:
    """Preview an acknowledgement."""
    return _preview_dead_letters(visit, "acknowledge")


def _preview_dead_letters(visit: UserContext, action: str) -> Response:
    selection = _selected_dead_letters(visit)

    def load() -> dict[str, Any]:
        preview: CancellationPreview | DiscardPreview
        if action == "discard":
            preview = visit.app.preview_cancellation(**_discard_arguments(visit))
        else:
            preview = replace(visit.app.dead_letters.preview(selection, actor=visit.actor), numbers=())
        return {
            "seen": preview,
            "groups": visit.app.operations.dead_letter_counts(selection.filter),
            "own_approval": is_same_person(visit.actor, preview.approver or ""),
            "marks_all_tenants": resolve_tenants(visit.actor, selection.filter.tenant) is None,
            "may_approve": visit.has_role(Role.APPROVER),
            "address": visit.absolute_url(
                visit.href("/bulk/discard", **_selection_query(visit)).removeprefix(visit.base)
            ),
        }

    queries = BoundedQueries(visit.app.ledger, visit.actor)
    return _render_preview(
        visit,
        action,
        load,
        lambda: queries.count(replace(selection.filter, ambiguous=None)).count > MAX_INLINE_DELIVERIES,
    )


def _require_unchanged_selection(visit: UserContext) -> tuple[Selection, DiscardPreview]:
    """Return the selected dead letters. Raise :class:`Conflict` unless they are the ones that the page showed."""
    filters.check_bulk_filters(visit)
    selection = _selected_dead_letters(visit)
    preview = visit.app.dead_letters.preview(selection, actor=visit.actor)
    if preview.digest != visit.displayed_values.get("digest"):
        raise Conflict("the selection has changed since the preview", hint="review it and submit again")
    return selection, preview


def discard(visit: UserContext) -> Response:
    """Discard the previewed dead letters."""
    preview, reason = _confirmed_preview(visit), visit.form.get("reason", "")
    resolved: Literal["applied"] | None = "applied" if "applied" in visit.form else None
    report = visit.app.cancel(reason=reason, resolved=resolved, seen=preview, **_discard_arguments(visit))
    return _redirect_to_list(visit, "dead", f"{report.cancelled:,} discarded.")


def acknowledge(visit: UserContext) -> Response:
    """Acknowledge the previewed dead letters."""
    selection, preview = _require_unchanged_selection(visit)
    reason, expected = visit.form.get("reason", ""), "expected" in visit.form
    count = visit.app.dead_letters.acknowledge(
        selection, reason=reason, actor=visit.actor, seen=preview, expected=expected
    )
    if expected:
        return visit.report(ActionResult(f"{count:,} acknowledged, and marked as expected."), "/expected")
    return _redirect_to_list(visit, "dead", f"{count:,} acknowledged.")


def approve_discard(visit: UserContext) -> Response:
    """Allow another user to discard the previewed dead letters."""
    require_permission(visit.actor, Role.APPROVER, "approve a discard")
    selection, preview = _require_unchanged_selection(visit)
    visit.app.dead_letters.approve_discard(
        selection, reason=visit.form.get("reason", ""), actor=visit.actor, seen=preview
    )
    return visit.redirect("/bulk/discard", **_selection_query(visit))


def _export_filter(visit: UserContext) -> DeadLetterFilter:
    return replace(filters.dead_filter(visit), deliveries=filters.delivery_ids(visit))


def preview_export(visit: UserContext) -> Response:
    """Count the dead letters that an export would contain."""
    selected = _export_filter(visit)

    def load() -> dict[str, Any]:
        groups = visit.app.operations.dead_letter_counts(selected, actor=visit.actor)
        return {"count": sum(group.count for group in groups)}

    queries = BoundedQueries(visit.app.ledger, visit.actor)
    return _render_preview(
        visit, "export", load, lambda: queries.count(replace(selected, ambiguous=None)).count > MAX_INLINE_DELIVERIES
    )


def export(visit: UserContext) -> Response:
    """Stream the selected dead letters as JSON Lines. An error aborts the response, so the download fails."""
    filters.check_bulk_filters(visit)
    items = visit.app.dead_letters.export(_export_filter(visit), actor=visit.actor)
    if not _selection_query(visit) or (first := next(items, None)) is None:
        raise InvalidInput("no open dead letter is selected")
    lines = (json.dumps(item, separators=(",", ":")) + "\n" for item in chain([first], items))
    return stream_file("dead-letters.jsonl", "application/jsonl", lines)
