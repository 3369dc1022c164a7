"""The page that previews and confirms the removal of a destination, and then links to its history."""

from starlette.responses import Response

from redrive.console.action_results import ActionResult
from redrive.console.pages.settings import requested_destination
from redrive.console.request_context import UserContext
from redrive.errors import InvalidInput


def show(visit: UserContext) -> Response:
    """Render the preview, or the summary of a destination that is already removed."""
    destination = requested_destination(visit)
    return visit.page(
        "destination-remove.html",
        "destinations",
        destination.name if destination.removed else f"Remove {destination.name}",
        found=destination,
        affected=visit.app.destinations.preview_removal(destination.destination_id, actor=visit.actor),
        whose=visit.tenant_option(destination.destination_id),
    )


def remove(visit: UserContext) -> Response:
    """Remove the destination if the user has typed its name."""
    destination = requested_destination(visit)
    if not destination.removed and visit.form.get("name", "").strip() != destination.name:
        raise InvalidInput(f"to remove the destination, type {destination.name}", param="name")
    reason = visit.form.get("reason", "")
    impact = visit.app.destinations.remove(destination.destination_id, reason=reason, actor=visit.actor)
    cancellation = ActionResult.of_cancellation(impact.waiting, impact.running)
    result = cancellation._replace(message=f"Removed {destination.name}. Waiting deliveries: {cancellation.message}")
    return visit.report(result, f"/destinations/{destination.destination_id}/remove")
