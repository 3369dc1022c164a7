"""The queues page."""

from typing import Final

from starlette.responses import Response

from redrive.console.formatting import Badge, plural
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role, require_permission

_BADGES: Final = {
    "unavailable": Badge("dead", "bad", "unavailable"),
    "missing": Badge("dead", "bad", "missing"),
    "blocked": Badge("dead", "bad", "broker full"),
    "no_worker": Badge("warn", "warn", "no worker"),
    "paused": Badge("pause", "warn", "paused"),
    "backlog": Badge("warn", "warn", "backpressure"),
    "import_stopped": Badge("warn", "warn", "import stopped"),
    "dead_messages": Badge("warn", "warn", "dead letters"),
    "ok": Badge("ok", "off", "healthy"),
}
"""The badge of each state, most serious first."""


def list_queues(visit: UserContext) -> Response:
    """List the configured queues, least healthy first."""
    require_permission(visit.actor, Role.VIEWER, "view queues", None)
    queues = sorted(visit.app.queue_status(), key=lambda queue: list(_BADGES).index(queue.state))
    heading = "All queues are healthy" if queues else "No queues are configured"
    if unhealthy_count := sum(queue.state != "ok" for queue in queues):
        heading = (
            f"{unhealthy_count} of {plural(len(queues), 'queue')} "
            f"{'needs' if unhealthy_count == 1 else 'need'} attention"
        )
    return visit.page("queues.html", "queues", "Queues", found=queues, heading=heading, badges=_BADGES)
