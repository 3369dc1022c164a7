"""The page that says what went wrong. Where the ledger fails it reads nothing from it, and lets people halt."""

from __future__ import annotations

import contextlib
import logging
import secrets
import time

from starlette.responses import Response

from redrive.console.request_context import Asked, Visit
from redrive.domain.actor import Role
from redrive.errors import LedgerError, RedriveError

_log = logging.getLogger("redrive.console")
_TITLE = "It did not work"


def refused(asked: Asked, failure: RedriveError) -> Response:
    """Why there is no such page, or why it cannot be shown now."""
    if isinstance(failure, LedgerError):
        number = secrets.token_hex(6)
        _log.warning("request %s: %s", number, failure.message)
        return _bare(asked, failure.http_status, failure=failure, number=number, posted=False)
    if isinstance(asked, Visit):
        with contextlib.suppress(LedgerError):  # which has begun to fail
            response = asked.page("error.html", "", _TITLE, framed=True, failure=failure, ledger=False)
            response.status_code = failure.http_status
            return response
    return asked.render("error.html", status=failure.http_status, framed=False, failure=failure, ledger=False)


def defect(visit: Visit, exc: Exception, *, posted: bool) -> Response:
    """Something that nobody expected; the log has it, under the number that the page shows."""
    number = secrets.token_hex(6)
    _log.exception("request %s: unexpected %s", number, type(exc).__name__)
    return _bare(visit, 500, failure=None, number=number, posted=posted)


def _bare(asked: Asked, status: int, **facts: object) -> Response:
    """In the frame, where it is known who asks, but for what would have to be read."""
    asked.error = None
    known = {"ledger": True, "framed": isinstance(asked, Visit), "operator": True, **facts}
    if isinstance(asked, Visit):
        known |= {"nav": "", "title": _TITLE, "state": "", "pauses": (), "going_out": (), "now": _now(asked)}
        known |= {"actor": asked.actor, "guest": asked.guest, "operator": asked.may(Role.OPERATOR)}
    return asked.render("error.html", status=status, **known)


def _now(visit: Visit) -> int:
    """Ledger time; or this machine's, where the ledger cannot even be opened."""
    try:
        return visit.now
    except LedgerError:
        return time.time_ns() // 1000
