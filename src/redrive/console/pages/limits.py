"""The limits of each tenant and webhook destination, and the tenants that override them."""

from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

from starlette.responses import Response

from redrive.console.paging import paginate
from redrive.console.request_context import UserContext
from redrive.console.search_syntax import parse_whole_number
from redrive.domain.actor import Role, require_permission
from redrive.domain.limits import EACH, Gate, GateKind, Limit
from redrive.domain.quantities import per_second_by_default
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict, InvalidInput
from redrive.ledger.limits import inheritance, limit_scopes
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.limits.pauses import limit_scope_of
from redrive.ledger.records import Count
from redrive.ledger.statements import sql
from redrive.ledger.stats.throttled import scan_due
from redrive.ledger.tx import Tx
from redrive.operations.limits.scopes import scope_options

_EACH_DESTINATION: Final = Gate(GateKind.DESTINATION, EACH)
_MAX_NUMBER: Final = 10**9
_MAX_WAITING: Final = 20


def tenant_limits(visit: UserContext, tenant: str) -> list[LimitView]:
    """Return a tenant's own and inherited limits, including those for single handlers."""

    def query(tx: Tx) -> list[LimitView]:
        rows = tx.rows(sql("limit_scopes_of_handlers"), (tenant,))
        overrides = [inheritance.scope_of(Gate(GateKind.TENANT, name)) for (name,) in rows]
        handlers = sorted({scope.handler for scope in (*overrides, *inheritance.list_templates(tx)) if scope.handler})
        return limit_scopes.find_many(
            tx, visit.now, [Gate.for_tenant(tenant), *(Gate.for_tenant(tenant, handler=name) for name in handlers)]
        )

    return [view for view in visit.app.ledger.read_sync(query) if view.origin is not None]


def _limited_backlogs(tx: Tx, now: int, paused: set[Gate]) -> dict[Gate, Count]:
    """Return the tenants' scopes with more due deliveries than their limits can start, largest backlog first."""
    scan, sizes = scan_due(tx, now, None), Counter[Gate]()
    for group in (group for group in scan.groups if paused.isdisjoint(group.scopes)):
        sizes.update({scope: group.size for scope in group.scopes if scope.kind is GateKind.TENANT})
    ranked, is_partial = sizes.most_common(), scan.total(scan.groups).more
    return {
        inheritance.scope_of(scope): Count(due, is_partial) for scope, due in ranked if due > scan.capacities[scope]
    }


def _selected_scope(visit: UserContext) -> Gate:
    if visit.param("destination") == EACH:
        return _EACH_DESTINATION
    tenant, handler = check_label(visit.param("tenant") or EACH, "tenant"), visit.param("handler")
    return Gate.for_tenant(tenant, handler=check_label(handler, "handler")) if handler else Gate.for_tenant(tenant)


def _load(visit: UserContext, scope: Gate) -> tuple[LimitView | None, Limit]:
    """Return a scope's state, and the limit that it sets itself."""
    view = visit.app.ledger.read_sync(lambda tx: limit_scopes.find(tx, visit.now, scope))
    return view, Limit() if view is None else view.limit


def _form_values(scope: Gate, limit: Limit) -> dict[str, str]:
    """Return the fields that a scope can have, with its own values."""
    values = {"rate": str(limit.rate or ""), "concurrency": str(limit.concurrency or "")}
    if scope.kind is GateKind.TENANT and scope.handler is None:
        values["max_waiting"] = str(limit.max_waiting or "")
    if scope.template is not None:
        values["exempt"] = "yes" if limit.exempt else "no"
    return values


def _unknown_names(visit: UserContext, scope: Gate) -> list[Gate]:
    parts = [Gate(scope.kind, scope.subject), *([Gate(GateKind.HANDLER, scope.handler)] if scope.handler else [])]
    naming = visit.app.operations.naming
    return [part for part in parts if not naming.resolve(**scope_options(part), actor=visit.actor).known]


def show(visit: UserContext) -> Response:
    """List the limits named ``*`` and those of named tenants, and render the form for the selected one."""
    views = [view for view in visit.app.limits.list(actor=visit.actor) if view.origin is not None]
    rows = [view for view in views if view.gate.is_template or view.gate.kind is GateKind.TENANT]
    rows.sort(key=lambda view: not view.gate.is_template)
    scope = _selected_scope(visit)
    view, limit = _load(visit, scope)
    if isinstance(visit.error, Conflict):  # show the other user's values in fields that this user did not edit
        visit.form = {name: text for name, text in visit.form.items() if text != visit.displayed_values.get(name)}
    names = {scope.kind.label: scope.subject, "handler": scope.handler}
    query = {name: value for name, value in names.items() if value}
    backlogs = visit.app.ledger.read_sync(
        lambda tx: _limited_backlogs(tx, visit.now, set(map(limit_scope_of, visit.pauses)))
    )
    return visit.page(
        "limits.html",
        "limits",
        "Limits",
        page=paginate(visit, "/limits", query, rows),
        backlogs=backlogs,
        waiting=visit.app.ledger.read_sync(
            lambda tx: limit_scopes.find_many(tx, visit.now, list(backlogs)[:_MAX_WAITING])
        ),
        proposed={name: text for name in ("rate", "concurrency") if (text := visit.param(name))},
        scope=scope,
        query=query,
        view=view,
        fields=_form_values(scope, limit),
        digest=limit.digest,
        unknown=_unknown_names(visit, scope),
    )


def save(visit: UserContext) -> Response:
    """Save the edited fields of the selected scope. Raises :class:`Conflict` after a concurrent edit."""
    require_permission(visit.actor, Role.OPERATOR, "set limits", None)
    scope, reason = _selected_scope(visit), visit.form.get("reason", "")
    check_reason(reason)
    _, limit = _load(visit, scope)
    if visit.displayed_values.get("limits", limit.digest) != limit.digest:
        hint = "nothing was saved. Review the current values and save again"
        raise Conflict("someone else changed the limits while you were editing", hint=hint)
    if not (changes := _parse_edits(visit.form, _form_values(scope, limit))):
        raise InvalidInput("no changes to save", hint="edit a limit first")
    visit.app.limits.set(scope, reason=reason, actor=visit.actor, seen=limit, **changes)
    return visit.redirect("/limits", **{scope.kind.label: scope.subject}, handler=scope.handler)


def _parse_edits(form: Mapping[str, str], current_values: Mapping[str, str]) -> dict[str, Any]:
    changes: dict[str, Any] = {}
    for name, current_text in current_values.items():
        if (text := form.get(name, current_text).strip()) == current_text:
            continue
        if name == "exempt":
            changes[name] = text == "yes"
        elif name == "rate":
            changes[name] = per_second_by_default(text) or None
        else:
            changes[name] = parse_whole_number(text, name, _MAX_NUMBER) if text else None
    return changes
