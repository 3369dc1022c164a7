"""Jobs' arguments on pages. They are payload data, so an operator must turn them on, and each page is audited."""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from starlette.responses import RedirectResponse, Response

from redrive.access.browser import set_cookie
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role
from redrive.errors import LedgerError, NotFound

_COOKIE: Final = "redrive_arguments"
_COOKIE_S: Final = 365 * 86_400
_BACKGROUND_HEADERS: Final = ("sec-purpose", "purpose", "redrive-refresh")
"""Headers of a browser's prefetch and of the automatic refresh, which must not create audit entries."""


class ListedArguments(NamedTuple):
    """The arguments on a page, and the state of its Show arguments button."""

    summaries: Mapping[str, str]
    """The summary of each job, by delivery ID."""
    is_offered: bool = True
    is_on: bool = False
    has_failed: bool = False


def is_background_request(visit: UserContext) -> bool:
    """Return whether the browser made the request on its own."""
    return any(name in visit.request.headers for name in _BACKGROUND_HEADERS)


def load_arguments(visit: UserContext, job_ids: Sequence[str]) -> ListedArguments:
    """Read the listed jobs' arguments, if the user may see them and has turned them on."""
    if not job_ids or not visit.has_role(Role.OPERATOR):
        return ListedArguments({}, is_offered=False)
    if not visit.request.cookies.get(_COOKIE) or is_background_request(visit):
        return ListedArguments({})
    try:
        return ListedArguments(visit.app.operations.arguments(job_ids, actor=visit.actor), is_on=True)
    except LedgerError, NotFound:  # the database is read-only, or retention has just deleted a listed job
        return ListedArguments({}, is_on=True, has_failed=True)


def toggle_arguments(visit: UserContext) -> Response:
    """Turn arguments on or off in this browser, and return to the list."""
    response = RedirectResponse(visit.safe_redirect_path(visit.form.get("back")), 303)
    set_cookie(visit.request, response, _COOKIE, "1" if visit.form.get("show") else "", _COOKIE_S, visit.origin)
    return response
