"""The workers page."""

from __future__ import annotations

from starlette.responses import Response

from redrive.console.formatting import Badge, ago, plural
from redrive.console.pages.home import Headline
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role, permit
from redrive.insight.overview import Overview
from redrive.insight.why import Insight
from redrive.ledger.stats.fleet import ListedWorker

RUNNING, SILENT, GONE = (
    Badge("run", "run", "running"),
    Badge("warn", "warn", "unresponsive"),
    Badge("dead", "bad", "lost"),
)


def listed(visit: UserContext) -> Response:
    """List the workers that have not shut down cleanly."""
    permit(visit.actor, Role.VIEWER, "view workers", None)
    found, now = visit.app.operations.workers(), visit.now
    figures = Insight(visit.app.ledger).statistics()
    well = [one for one in found if not one.silent]
    unserved = Overview(visit.app.ledger).unserved()
    times = [(one.next_at, one.name) for one in visit.app.schedules.list() if one.paused_at is None]
    lost = next((one for one in found if one.silent), None)
    if not found:
        headline = Headline(
            "dead", "bad", "No worker is running", "Nothing will be delivered until you start a worker."
        )
    elif lost is not None:
        seen = f"one on {lost.host} was last seen {ago(lost.seen_at, now)}"
        title = f"{len(well)} of {len(found)} workers {'is' if len(well) == 1 else 'are'} healthy; {seen}"
        if not well:
            title = f"No worker is healthy; {seen}"
        lead = "When its leases expire, its attempts are recorded as unknown and other workers take over."
        headline = Headline("warn", "warn", title, lead)
    elif unserved:
        title = f"No running worker executes {', '.join(unserved[:5])}"
        headline = Headline("warn", "warn", title, "Deliveries will wait until a worker with their handler starts.")
    else:
        title = f"{plural(len(found), 'worker')} {'is' if len(found) == 1 else 'are'} running"
        headline = Headline("ok", "off", title, "Every worker sent a heartbeat in the last 90 seconds.")
    return visit.page(
        "workers.html",
        "workers",
        "Workers",
        state=str(len(found)),
        found=found,
        headline=headline,
        figures=figures,
        unserved=unserved,
        next_run=min(times, default=None),
        sign=sign,
        lost=lost,
    )


def sign(one: ListedWorker) -> Badge:
    """Return a worker's status badge."""
    return GONE if one.stale else SILENT if one.silent else RUNNING
