"""The searchable list of current failures."""

from collections.abc import Mapping
from typing import Final

from starlette.responses import Response

from redrive.console.blocker_table import build_rows, without_failure_rows
from redrive.console.failure_table import build_row
from redrive.console.paging import paginate
from redrive.console.request_context import UserContext
from redrive.console.search import Search
from redrive.console.search_syntax import SearchKey
from redrive.errors import InvalidInput
from redrive.health.failures.records import FailureGroup, FailureKind, FailureState
from redrive.health.failures.survey import MAX_GROUPS
from redrive.worker.error_details import without_code

SEARCH: Final = Search(
    "Current failures",
    "home",
    (
        SearchKey("tenant", "count only this tenant’s deliveries"),
        SearchKey("handler", "the handler that fails"),
        SearchKey("destination", "the webhook destination that fails"),
        SearchKey("error", "the exception class"),
        SearchKey("kind", ", ".join(FailureKind), choices=tuple(kind.value for kind in FailureKind)),
        SearchKey("state", ", ".join(FailureState), choices=tuple(state.value for state in FailureState)),
    ),
    example="handler:mail state:failing",
    text_help="part of a name, a tenant or a cause",
    infers_keys=True,
)
_MAX_BLOCKERS: Final = 50
_EXACT_FILTERS: Final = ("handler", "destination", "kind", "state")


@SEARCH.handles
def list_failures(visit: UserContext) -> Response:
    """List the matching failure groups, most urgent first."""
    query = SEARCH.params(visit)
    for key in SEARCH.keys:
        if key.choices and query.get(key.name, key.choices[0]) not in key.choices:
            raise InvalidInput(f"{key.name} must be one of: {', '.join(key.choices)}", param=key.name)
    # The view of a destination's tenant includes it even if it is not among the most urgent groups of all tenants.
    owner, _ = visit.destinations.get(query.get("destination", ""), (None, None))
    report = visit.app.failures.list(tenant=visit.tenant or owner, limit=MAX_GROUPS, actor=visit.actor)
    page = paginate(visit, "/failures", query, [group for group in report.groups if _matches(group, query)])
    blockers = []
    if visit.actor.event_types is None and query.keys() <= {"tenant"}:
        health = visit.app.insight.health(tenant=visit.tenant, limit=_MAX_BLOCKERS, actor=visit.actor)
        blockers = without_failure_rows(health.blockers, report)
    return visit.page(
        "failures.html",
        "home",
        "Current failures",
        report=report,
        blockers=build_rows(visit, blockers, report.now_at),
        page=page,
        rows=[build_row(visit, group) for group in page.rows],
        query=query,
        search_box=SEARCH.box(
            visit,
            handler=(group.handler for group in page.rows if group.handler),
            tenant=(group.tenant for group in page.rows if group.tenant),
            error=(group.error for group in page.rows if group.error),
        ),
    )


def _matches(group: FailureGroup, query: Mapping[str, str]) -> bool:
    text = f"{group.name} {group.task or ''} {group.tenant or ''} {group.cause}".casefold()
    return (
        all(word in text for word in query.get("q", "").casefold().split())
        and all(getattr(group, name) == query[name] for name in _EXACT_FILTERS if name in query)
        and query.get("error") in (None, group.error, without_code(group.error or ""))
    )
