"""Error pages. During a ledger outage they render without the ledger and still offer to halt replays."""

from __future__ import annotations

import contextlib
import logging
import secrets
import time

from starlette.responses import Response

from redrive.console.request_context import RequestContext, UserContext
from redrive.domain.actor import Role
from redrive.errors import LedgerError, RedriveError

_log = logging.getLogger("redrive.console")
_TITLE = "Error"


def refused(asked: RequestContext, failure: RedriveError) -> Response:
    """Render the page for an expected error, such as a missing object or a ledger outage."""
    if isinstance(failure, LedgerError):
        number = secrets.token_hex(6)
        _log.warning("request %s: %s", number, failure.message)
        return _bare(asked, failure.http_status, failure=failure, number=number, posted=False)
    if isinstance(asked, UserContext):
        with contextlib.suppress(LedgerError):  # the ledger may have failed since the original error
            response = asked.page("error.html", "", _TITLE, framed=True, failure=failure, ledger=False)
            response.status_code = failure.http_status
            return response
    return asked.render("error.html", status=failure.http_status, framed=False, failure=failure, ledger=False)


def defect(visit: UserContext, exc: Exception, *, posted: bool) -> Response:
    """Log an unexpected exception and render a 500 page with the log entry's request ID."""
    number = secrets.token_hex(6)
    _log.exception("request %s: unexpected %s", number, type(exc).__name__)
    return _bare(visit, 500, failure=None, number=number, posted=posted)


def _bare(asked: RequestContext, status: int, **facts: object) -> Response:
    """Render an error page without querying the ledger. Signed-in users still get the navigation."""
    asked.error = None
    known = {"ledger": True, "framed": isinstance(asked, UserContext), "operator": True, **facts}
    if isinstance(asked, UserContext):
        known |= {"nav": "", "title": _TITLE, "state": "", "pauses": (), "going_out": (), "now": _now(asked)}
        known |= {"actor": asked.actor, "guest": asked.guest, "operator": asked.may(Role.OPERATOR)}
    return asked.render("error.html", status=status, **known)


def _now(visit: UserContext) -> int:
    """Return ledger time, or the local time if the ledger cannot be opened."""
    try:
        return visit.now
    except LedgerError:
        return time.time_ns() // 1000
