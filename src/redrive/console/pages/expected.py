"""The causes that operators have marked as expected."""

from starlette.responses import Response

from redrive.console.action_results import ActionResult
from redrive.console.request_context import UserContext
from redrive.ledger.queries.timeline import result_text


def list_causes(visit: UserContext) -> Response:
    """List the marks, newest first."""
    marks = visit.app.dead_letters.list_expected(tenant=visit.param("tenant"), actor=visit.actor)
    rows = [(mark, result_text(mark.category, mark.status, mark.error, mark.location)) for mark in marks]
    return visit.page("expected.html", "deliveries", "Expected causes", rows=rows)


def unmark(visit: UserContext) -> Response:
    """Remove a mark."""
    visit.app.dead_letters.unmark(visit.form.get("id", ""), reason=visit.form.get("reason", ""), actor=visit.actor)
    return visit.report(ActionResult("The cause is no longer marked as expected."), "/expected")
