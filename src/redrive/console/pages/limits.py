"""The limits of each tenant and webhook destination, and the tenants that override them."""

from collections import Counter
from collections.abc import Mapping
from typing import Final
from urllib.parse import urlencode

from starlette.responses import Response

from redrive.console.limit_form import limit_fields, load_own_limit, save_limit
from redrive.console.paging import paginate
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role, require_permission
from redrive.domain.limits import EACH, Gate, GateKind, Limit
from redrive.domain.values import check_label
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


def _parse_scope(values: Mapping[str, str]) -> Gate:
    """Return the scope that a form or query string names."""
    if values.get("destination") == EACH:
        return _EACH_DESTINATION
    tenant, handler = values.get("tenant", EACH).strip(), values.get("handler", "").strip()
    if not tenant:
        raise InvalidInput("a tenant is required", param="tenant", hint="enter its name, or * to limit every tenant")
    check_label(tenant, "tenant")
    return Gate.for_tenant(tenant, handler=check_label(handler, "handler")) if handler else Gate.for_tenant(tenant)


def _displayed_scope(visit: UserContext) -> Gate:
    """Return the scope for which the form was opened. The user may have typed another."""
    return _parse_scope({name: text for name, text in visit.request.query_params.items() if text.strip()})


def _typed_scope(visit: UserContext) -> Gate:
    return _parse_scope({**_scope_query(_displayed_scope(visit)), **visit.form})


def _scope_query(scope: Gate) -> dict[str, str]:
    return {scope.kind.label: scope.subject} | ({"handler": scope.handler} if scope.handler else {})


def _form_values(scope: Gate, limit: Limit) -> dict[str, str]:
    """Return the fields that a scope can have, with its own values."""
    values = limit_fields(limit)
    if scope.kind is not GateKind.TENANT or scope.handler is not None:
        del values["max_waiting"]
    if scope.template is None:
        del values["exempt"]
    return values


def _unknown_names(visit: UserContext, scope: Gate) -> list[Gate]:
    parts = [Gate(scope.kind, scope.subject), *([Gate(GateKind.HANDLER, scope.handler)] if scope.handler else [])]
    naming = visit.app.operations.naming
    return [part for part in parts if not naming.resolve(**scope_options(part), actor=visit.actor).known]


def show(visit: UserContext) -> Response:
    """List the limits named ``*`` and those of named tenants, and render the form for the selected one."""
    if "load" in visit.request.query_params:  # drop the other fields, which belong to the previous scope
        return visit.redirect("/limits", **_scope_query(_displayed_scope(visit)))
    scope = _typed_scope(visit) if isinstance(visit.error, Conflict) else _displayed_scope(visit)
    views = [view for view in visit.app.limits.list(actor=visit.actor) if view.origin is not None]
    rows = [view for view in views if view.gate.is_template or view.gate.kind is GateKind.TENANT]
    rows.sort(key=lambda view: not view.gate.is_template)
    view, limit = load_own_limit(visit, scope)
    query = _scope_query(scope)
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
        proposed={name: text for name in ("rate", "concurrency") if (text := visit.request.query_params.get(name))},
        scope=scope,
        query=query,
        view=view,
        fields=_form_values(scope, limit),
        etag=limit.etag,
        here=visit.current_path if visit.stands is None else f"/limits?{urlencode(query)}",
        unknown=_unknown_names(visit, scope),
    )


def save(visit: UserContext) -> Response:
    """Save the form's limits for the scope that it names."""
    require_permission(visit.actor, Role.OPERATOR, "set limits", None)
    scope = _typed_scope(visit)
    result = save_limit(visit, scope, was_displayed=scope == _displayed_scope(visit))
    return visit.report(result, "/limits", **_scope_query(scope))
