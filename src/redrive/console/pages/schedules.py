"""The declared and tenants' schedules, with forms to pause, resume and run them."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from starlette.responses import Response

from redrive.console.action_results import ActionResult
from redrive.console.blocker_table import build_rows
from redrive.console.formatting import DISPOSITIONS, Badge
from redrive.console.paging import PAGE_SIZE, paginate
from redrive.console.request_context import UserContext
from redrive.console.search import Search
from redrive.console.search_syntax import SearchKey
from redrive.health.blockers.records import BlockerCode, BlockerSeverity, WorkBlocker
from redrive.health.blockers.survey import MAX_BLOCKERS
from redrive.jobs.schedules.service import ScheduleView
from redrive.jobs.schedules.tenant_schedules import TenantScheduleView

_PATH: Final = "/schedules"
_MAX_LISTED_BLOCKERS: Final = 5
_SEARCH: Final = Search(
    "Search schedules", "schedules", (SearchKey("tenant", "the tenant that owns the schedule"),), "tenant:acme"
)


class ScheduleEntry(NamedTuple):
    """A schedule as the page shows it."""

    view: ScheduleView | TenantScheduleView
    owner: str
    """The tenant of a tenant's schedule. Empty for a declared schedule."""
    badge: Badge
    note: str | None


@_SEARCH.handles
def list_schedules(visit: UserContext) -> Response:
    """List the overdue schedules, the declared schedules and then the tenants' schedules."""
    app, actor, query, after = visit.app, visit.actor, _SEARCH.params(visit), visit.param("after")
    declared = app.schedules.list(actor=actor) if visit.tenant is None and after is None else ()
    declared_page = paginate(visit, _PATH, query, declared)
    tenant_page = app.tenant_schedules.list(tenant=visit.tenant, after=after, limit=PAGE_SIZE, actor=actor)
    health = app.insight.health(tenant=visit.tenant, limit=MAX_BLOCKERS, actor=actor)
    blockers = [blocker for blocker in health.blockers if blocker.code is BlockerCode.SCHEDULE_STUCK]
    return visit.page(
        "schedules.html",
        "schedules",
        "Schedules",
        tenant=visit.tenant,
        blockers=build_rows(visit, blockers[:_MAX_LISTED_BLOCKERS], health.now_at),
        omitted_blockers=len(blockers[_MAX_LISTED_BLOCKERS:]),
        declared=[_entry(view, "", blockers, visit.now) for view in declared_page.rows],
        declared_page=declared_page,
        owned=[_entry(view, view.tenant, blockers, visit.now) for view in tenant_page.items],
        dispositions=DISPOSITIONS,
        position=_position(visit),
        search_box=_SEARCH.box(visit, tenant=[view.tenant for view in tenant_page.items]),
        first_url=after and visit.href(_PATH, **query),
        next_url=tenant_page.next and visit.href(_PATH, **query, after=tenant_page.next),
    )


def pause(visit: UserContext) -> Response:
    """Pause a declared schedule, or the schedule of the tenant ``owner``."""
    name, reason = visit.form.get("name", ""), visit.form.get("reason", "")
    if owner := visit.form.get("owner"):
        visit.app.tenant_schedules.pause(name, tenant=owner, reason=reason, actor=visit.actor)
    else:
        visit.app.schedules.pause(name, reason=reason, actor=visit.actor)
    return _report(visit, f"Paused schedule {name}. Jobs that it has already enqueued still run.")


def resume(visit: UserContext) -> Response:
    """Resume a declared schedule, or the schedule of the tenant ``owner``."""
    name, reason = visit.form.get("name", ""), visit.param("reason")
    if owner := visit.form.get("owner"):
        visit.app.tenant_schedules.resume(name, tenant=owner, reason=reason, actor=visit.actor)
    else:
        visit.app.schedules.resume(name, reason=reason, actor=visit.actor)
    return _report(visit, f"Resumed schedule {name}. Runs that were due during the pause are skipped.")


def run(visit: UserContext) -> Response:
    """Run a declared schedule, or the schedule of the tenant ``owner``."""
    name, reason = visit.form.get("name", ""), visit.param("reason")
    if owner := visit.form.get("owner"):
        occurrence = visit.app.tenant_schedules.run(name, tenant=owner, reason=reason, actor=visit.actor)
    else:
        occurrence = visit.app.schedules.run(name, reason=reason, actor=visit.actor)
    if occurrence.decision == "requested":
        return _report(visit, f"Requested a run of schedule {name}, which a worker must start.")
    return _report(visit, f"Schedule {name} has enqueued its run.")


def _report(visit: UserContext, message: str) -> Response:
    return visit.report(ActionResult(message), _PATH, **_position(visit))


def _position(visit: UserContext) -> dict[str, str]:
    """Return the parameters with which a form returns to the same rows."""
    return _SEARCH.params(visit) | {name: text for name in ("page", "after") if (text := visit.param(name))}


def _entry(
    view: ScheduleView | TenantScheduleView, owner: str, blockers: Sequence[WorkBlocker], now: int
) -> ScheduleEntry:
    if view.paused_at is not None:
        return ScheduleEntry(view, owner, Badge("pause", "warn", "paused"), f"by {view.paused_by}: {view.paused_why}")
    badge, note = Badge("ok", "off", "on time"), view.trouble(now)
    overdue = {
        (entry.scope, entry.name, entry.tenant) for entry in blockers if entry.severity is BlockerSeverity.INCIDENT
    }
    if ("schedule", view.name, owner or None) in overdue:
        badge = Badge("dead", "bad", "overdue")
    elif note is not None:
        badge = Badge("warn", "warn", "check")
    elif view.running:
        badge, note = Badge("run", "run", "running"), None if view.next_at > now else "the next run waits for it"
    return ScheduleEntry(view, owner, badge, note)
