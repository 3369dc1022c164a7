"""Open dead letters grouped by their cause."""

from typing import Final

from starlette.responses import Response

from redrive.console import filters
from redrive.console.request_context import UserContext
from redrive.console.search import DEAD_LETTER_KEYS, Search
from redrive.domain.error_text import missing_message_hint
from redrive.health.bounded_queries import BoundedQueries

SEARCH: Final = Search(
    "Dead letters by error", "deliveries", DEAD_LETTER_KEYS, example="handler:mail since:3h", infers_keys=True
)
_MAX_GROUPS: Final = 100
"""Number of groups to list. Each failing endpoint has its own."""


@SEARCH.handles
def list_error_groups(visit: UserContext) -> Response:
    """List the groups, largest first. Only the newest dead letters are counted unless the user asks for all."""
    dead_filter, query = filters.dead_filter(visit), filters.filter_params(visit)
    if visit.param("all") is None:
        groups, is_truncated = BoundedQueries(visit.app.ledger, visit.actor).errors(dead_filter)
    else:
        groups, is_truncated = list(visit.app.operations.dead_letter_errors(dead_filter, actor=visit.actor)), False
    hints = (missing_message_hint(group.handler, group.error, group.message) for group in groups)
    return visit.page(
        "errors.html",
        "deliveries",
        "Dead letters by error",
        groups=[(group, query | group.filters) for group in groups[:_MAX_GROUPS]],
        group_count=len(groups),
        total=sum(group.count for group in groups),
        message_hints=dict.fromkeys(filter(None, hints)),
        more=is_truncated,
        query=query,
        search_box=SEARCH.box(visit, handler=(group.handler for group in groups)),
        options=filters.cli_options(query),
    )
