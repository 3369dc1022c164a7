"""Open dead letters grouped by handler, exception class and location."""

from __future__ import annotations

from starlette.responses import Response

from redrive.console import filters
from redrive.console.request_context import UserContext
from redrive.insight.bounded_queries import BoundedQueries


def listed(visit: UserContext) -> Response:
    """List the groups, largest first. Only the newest dead letters are counted unless the user asks for all."""
    chosen, query = filters.dead_filter(visit), filters.query(visit)
    if visit.given("all") is None:
        groups, more = BoundedQueries(visit.app.ledger, visit.actor).errors(chosen)
    else:
        groups, more = list(visit.app.operations.dead_letter_errors(chosen, actor=visit.actor)), False
    return visit.page(
        "errors.html",
        "deliveries",
        "Dead letters by error",
        groups=[(group, query | group.filters) for group in groups],
        total=sum(group.count for group in groups),
        more=more,
        query=query,
        options=filters.cli_options(query),
    )
