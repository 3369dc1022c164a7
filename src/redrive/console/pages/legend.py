"""What does this sign mean?"""

from __future__ import annotations

from starlette.responses import Response

from redrive.console.request_context import Visit


def show(visit: Visit) -> Response:
    """Signs and keys."""
    return visit.page("help.html", "", "Signs and keys")
