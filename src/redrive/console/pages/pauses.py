"""The list of active pauses, with a form to resume each."""

from typing import Final

from starlette.responses import Response

from redrive.console.action_results import ActionResult
from redrive.console.paging import paginate
from redrive.console.request_context import UserContext
from redrive.console.search import Search
from redrive.console.search_syntax import SearchKey
from redrive.domain.limits import Gate, GateKind
from redrive.errors import InvalidInput
from redrive.ledger.records import PauseView
from redrive.ledger.tables import tenant_schedules
from redrive.operations.limits.scopes import scope_options

_KINDS: Final = {kind.label: kind for kind in GateKind}

SEARCH: Final = Search(
    "Pauses",
    "",
    (SearchKey("scope", f"the kind of pause: {', '.join(_KINDS)}", choices=tuple(_KINDS)),),
    example="orders scope:destination",
    text_help="part of a name, a reason or the user who paused",
)


@SEARCH.handles
def list_pauses(visit: UserContext) -> Response:
    """List the matching pauses that are visible to the user."""
    query = SEARCH.params(visit)
    words = query.get("q", "").casefold().split()
    matches = [
        pause
        for pause in visit.pauses
        if query.get("scope") in (None, pause.kind) and all(word in _searchable_text(visit, pause) for word in words)
    ]
    if (name := visit.request.query_params.get("name")) is not None:  # a failure's Resume link
        matches = [pause for pause in matches if pause.name == name]
    page = paginate(visit, "/pauses", query, matches)
    return visit.page(
        "pauses.html",
        "",
        "Pauses",
        told={str(pause.number) for pause in visit.pauses},  # this page lists the pauses, so omit their banners
        paused_schedules=_count_paused_schedules(visit),
        page=page,
        total=len(visit.pauses),
        query=query,
        search_box=SEARCH.box(visit) if len(visit.pauses) > 1 or query else None,
    )


def _count_paused_schedules(visit: UserContext) -> int:
    """Count the paused schedules that the user can see on the Schedules page."""
    if visit.event_types is not None:
        return 0
    declared = visit.app.schedules.list(actor=visit.actor) if visit.actor.is_unrestricted else ()
    owned = visit.app.ledger.read_sync(lambda tx: tenant_schedules.count_paused(tx, visit.actor.tenants))
    return owned + sum(view.paused_at is not None for view in declared)


def _searchable_text(visit: UserContext, pause: PauseView) -> str:
    owner_and_name = " ".join(visit.destinations.get(pause.name, ()))
    return f"{pause.name} {owner_and_name} {pause.actor} {pause.reason}".casefold()


def resume(visit: UserContext) -> Response:
    """End a pause, so that its waiting deliveries can start."""
    kind = _KINDS.get(visit.form.get("kind", ""))
    if kind is None:
        raise InvalidInput(f"kind must be one of: {', '.join(_KINDS)}", param="kind")
    scope = Gate(kind, visit.form.get("name", ""))
    report = visit.app.resume(**scope_options(scope), reason=visit.form.get("reason", ""), actor=visit.actor)
    name = visit.destination_label(scope.name) if kind is GateKind.DESTINATION else scope
    return visit.report(ActionResult.with_outlook(f"Resumed {name}.", report.outlook), "/")
