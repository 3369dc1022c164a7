"""The workers page, which also shows the ledger's size."""

from starlette.responses import Response

from redrive.console.formatting import Badge, format_relative_time, plural
from redrive.console.pages.home import Headline
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role, require_permission
from redrive.health.overview import Overview
from redrive.health.storage import read_storage, size_text
from redrive.health.why import Insight
from redrive.ledger.stats.fleet import ListedWorker

RUNNING, SILENT, GONE = (
    Badge("run", "run", "running"),
    Badge("warn", "warn", "unresponsive"),
    Badge("dead", "bad", "lost"),
)


def list_workers(visit: UserContext) -> Response:
    """List the workers that have not shut down cleanly."""
    require_permission(visit.actor, Role.VIEWER, "view workers", None)
    workers, now = visit.app.operations.workers(), visit.now
    statistics = Insight(visit.app.ledger).statistics()
    healthy_workers = [worker for worker in workers if not worker.silent]
    unserved = Overview(visit.app.ledger).handlers_without_worker()
    next_runs = [
        (schedule.next_at, schedule.name) for schedule in visit.app.schedules.list() if schedule.paused_at is None
    ]
    silent_worker = next((worker for worker in workers if worker.silent), None)
    stalled = next((stack for stack in visit.app.operations.hangs.stacks() if stack.stalled), None)
    if not workers:
        headline = Headline(
            "dead", "bad", "No worker is running", "Nothing will be delivered until you start a worker."
        )
    elif silent_worker is not None:
        last_seen_text = f"one on {silent_worker.host} was last seen {format_relative_time(silent_worker.seen_at, now)}"
        title = (
            f"{len(healthy_workers)} of {len(workers)} workers "
            f"{'is' if len(healthy_workers) == 1 else 'are'} healthy; {last_seen_text}"
        )
        if not healthy_workers:
            title = f"No worker is healthy; {last_seen_text}"
        lead = "When its leases expire, its attempts are recorded as unknown and other workers take over."
        headline = Headline("warn", "warn", title, lead)
    elif stalled is not None:
        lead = f"{plural(len(stalled.deliveries), 'attempt')} stopped at {stalled.location or 'an unknown line'}."
        headline = Headline("warn", "warn", f"Handler {stalled.handler} is stalled", lead)
    elif unserved:
        title = f"No running worker executes {', '.join(unserved[:5])}"
        headline = Headline("warn", "warn", title, "Deliveries will wait until a worker with their handler starts.")
    else:
        title = f"{plural(len(workers), 'worker')} {'is' if len(workers) == 1 else 'are'} running"
        headline = Headline("ok", "off", title, "Every worker sent a heartbeat in the last 90 seconds.")
    return visit.page(
        "workers.html",
        "workers",
        "Workers",
        stalled=stalled,
        found=workers,
        headline=headline,
        statistics=statistics,
        unserved=unserved,
        next_run=min(next_runs, default=None),
        sign=status_badge,
        lost=silent_worker,
        storage=read_storage(visit.app.ledger, visit.app.retention),
        size_text=size_text,
    )


def status_badge(one: ListedWorker) -> Badge:
    """Return a worker's status badge."""
    return GONE if one.stale else SILENT if one.silent else RUNNING
