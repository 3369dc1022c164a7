"""Error pages. During a ledger outage they render without the ledger and still offer to halt replays."""

import contextlib
import logging
import secrets
import time

from starlette.responses import Response

from redrive.console.request_context import RequestContext, UserContext
from redrive.domain.actor import Role
from redrive.errors import LedgerError, LedgerUnavailable, RedriveError

_log = logging.getLogger("redrive.console")
_TITLE = "Error"


def render_error(asked: RequestContext, failure: RedriveError) -> Response:
    """Render the page for an expected error, such as a missing object or a ledger outage."""
    if isinstance(failure, LedgerError):
        request_id = secrets.token_hex(6)
        _log.warning("request %s: %s", request_id, failure.message)
        if isinstance(failure, LedgerUnavailable) and not (
            isinstance(asked, UserContext) and asked.actor.is_unrestricted
        ):
            failure = LedgerUnavailable("the ledger cannot be reached")  # the full message has the database's address
        return _render_without_ledger(asked, failure.http_status, failure=failure, number=request_id, posted=False)
    if isinstance(asked, UserContext):
        with contextlib.suppress(LedgerError):  # the ledger may have failed since the original error
            response = asked.page("error.html", "", _TITLE, framed=True, failure=failure, ledger=False)
            response.status_code = failure.http_status
            return response
    return asked.render("error.html", status=failure.http_status, framed=False, failure=failure, ledger=False)


def render_internal_error(visit: UserContext, exc: Exception, *, posted: bool) -> Response:
    """Log an unexpected exception and render a 500 page with the log entry's request ID."""
    request_id = secrets.token_hex(6)
    _log.exception("request %s: unexpected %s", request_id, type(exc).__name__)
    return _render_without_ledger(visit, 500, failure=None, number=request_id, posted=posted)


def _render_without_ledger(context: RequestContext, status: int, **extra_variables: object) -> Response:
    """Render an error page without querying the ledger. Signed-in users still get the navigation."""
    context.error = None
    # In the template, "ledger" marks a page that must not query the ledger, and "framed" adds the navigation.
    variables = {"ledger": True, "framed": isinstance(context, UserContext), "operator": True, **extra_variables}
    if isinstance(context, UserContext):
        variables |= {"nav": "", "title": _TITLE, "pauses": (), "going_out": (), "now": _now(context)}
        variables |= {"actor": context.actor, "guest": context.guest, "operator": context.has_role(Role.OPERATOR)}
    return context.render("error.html", status=status, **variables)


def _now(visit: UserContext) -> int:
    """Return ledger time, or the local time if the ledger cannot be opened."""
    try:
        return visit.now
    except LedgerError:
        return time.time_ns() // 1000
