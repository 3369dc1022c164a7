"""Saves the forms that edit limits: on the Limits page, in a destination's settings, and for a stuck tenant."""

from collections.abc import Mapping
from typing import Any, Final

from redrive.console.action_results import ActionResult
from redrive.console.request_context import UserContext
from redrive.domain.limits import Gate, GateKind, Limit
from redrive.domain.quantities import per_second_by_default
from redrive.domain.values import check_reason
from redrive.errors import Conflict, InvalidInput
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.limit_scopes import ADAPTIVE, OPERATOR, LimitView

STALE_FORM_HINT: Final = (
    "nothing was saved. The form now shows the current values with your edits: review them and save again"
)
_LABELS: Final = {"rate": "rate limit", "concurrency": "max concurrency", "max_waiting": "max waiting"}


def load_own_limit(visit: UserContext, scope: Gate) -> tuple[LimitView | None, Limit]:
    """Return a scope's state, and the limit that it sets itself."""
    view = visit.app.ledger.read_sync(lambda tx: limit_scopes.find(tx, visit.now, scope))
    return view, Limit() if view is None else view.limit


def limit_fields(limit: Limit) -> dict[str, str]:
    """Return a limit as form values."""
    return {name: str(getattr(limit, name) or "") for name in _LABELS} | {"exempt": "yes" if limit.exempt else "no"}


def save_limit(visit: UserContext, scope: Gate, *, was_displayed: bool = True) -> ActionResult:
    """Save the posted fields as a scope's limits, and return the result to show.

    ``was_displayed`` is false if the user opened the form for another scope, and has not seen this one's limits.

    Raises:
        Conflict: The scope has limits that the form did not show.
    """
    _, limit = load_own_limit(visit, scope)
    if not was_displayed:
        if not limit.empty:
            raise Conflict(f"{scope} already has limits", hint=STALE_FORM_HINT)
    elif visit.displayed_values.get("limits", limit.etag) != limit.etag:
        raise Conflict("someone else changed the limits while you were editing", hint=STALE_FORM_HINT)
    reason = visit.form.get("reason", "")
    check_reason(reason)
    if not (changes := _parse_edits(visit.form, limit)):
        raise InvalidInput("no changes to save", hint="edit a limit first")
    view = visit.app.limits.set(scope, reason=reason, actor=visit.actor, seen=limit, **changes)
    return ActionResult(_describe_result(visit, view))


def _parse_edits(form: Mapping[str, str], limit: Limit) -> dict[str, Any]:
    changes: dict[str, Any] = {}
    for name, current_text in limit_fields(limit).items():
        if (text := form.get(name, current_text).strip()) == current_text:
            continue
        if name == "exempt":
            changes[name] = text == "yes"
        elif name == "rate":
            changes[name] = per_second_by_default(text) or None
        else:
            try:
                changes[name] = int(text) if text else None  # the operation checks the range
            except ValueError:
                raise InvalidInput(f"{_LABELS[name]} must be a whole number", param=name) from None
    return changes


def _describe_result(visit: UserContext, view: LimitView) -> str:
    """Say whether the scope's limits were saved or removed, and list those that now apply to it."""
    scope = view.gate
    is_one_destination = scope.kind is GateKind.DESTINATION and not scope.is_template
    name = visit.destination_label(scope.name) if is_one_destination else str(scope)
    in_force = [
        f"{label} {value}{_describe_source(view, field)}"
        for field, label in _LABELS.items()
        if (value := getattr(view, field)) is not None
    ]
    if view.exempt:
        in_force.append(f"exempt from {scope.template}")
    action = "Saved" if view.origin == OPERATOR else "Removed"
    return f"{action} the limits of {name}. Now in force: {', '.join(in_force) or 'no limit'}."


def _describe_source(view: LimitView, field: str) -> str:
    if field in view.inherited:
        return f" (inherited from {view.gate.template})"
    if view.origin == ADAPTIVE:
        return " (adaptive, from 429 responses)"
    return "" if view.origin == OPERATOR else " (from the configuration)"
