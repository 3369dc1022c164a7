"""The help page."""

from starlette.responses import Response

from redrive.console.request_context import UserContext


def show(visit: UserContext) -> Response:
    """Render the status legend and keyboard shortcuts."""
    return visit.page("help.html", "", "Legend and shortcuts")
