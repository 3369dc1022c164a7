"""The page that previews and confirms the removal of a destination, and then links to its history."""

from __future__ import annotations

from starlette.responses import Response

from redrive.console.pages.settings import requested_destination
from redrive.console.request_context import UserContext
from redrive.errors import InvalidInput


def show(visit: UserContext) -> Response:
    """Render the preview, or the summary of a destination that is already removed."""
    found = requested_destination(visit)
    return visit.page(
        "destination-remove.html",
        "destinations",
        found.name if found.removed else f"Remove {found.name}",
        found=found,
        affected=visit.app.destinations.preview_removal(found.destination_id, actor=visit.actor),
        whose=visit.whose(found.destination_id),
    )


def remove(visit: UserContext) -> Response:
    """Remove the destination if the user has typed its name."""
    found = requested_destination(visit)
    if not found.removed and visit.form.get("name", "").strip() != found.name:
        raise InvalidInput(f"to remove the destination, type {found.name}", param="name")
    visit.app.destinations.remove(found.destination_id, reason=visit.form.get("reason", ""), actor=visit.actor)
    return visit.go(f"/destinations/{found.destination_id}")
