"""Preview a cleanup policy's sweep, and start it."""

from datetime import UTC, datetime
from functools import partial
from typing import NamedTuple

from starlette.responses import Response

from redrive.console.formatting import shell_quote
from redrive.console.pages import sweep_tasks
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role, require_permission
from redrive.domain.units import SECOND
from redrive.errors import Conflict, InvalidInput, RedriveError
from redrive.sweeps.reports.report import SweepView
from redrive.sweeps.runs.counting import TenantBacklog
from redrive.sweeps.selection.impact import Impact


class SweepPreview(NamedTuple):
    """A sweep's effect by table, and its expired rows summed over the tenants."""

    impact: Impact
    totals: TenantBacklog

    @property
    def rows(self) -> int:
        """The rows that the sweep would delete or change, in all tables."""
        return sum(table.affected for table in self.impact.tables)


def _load_preview(visit: UserContext, name: str, at: datetime) -> SweepPreview:
    impact = visit.app.sweeps.impact(name, at, actor=visit.actor)
    tenants = list(visit.app.sweeps.plan(name, at, actor=visit.actor))
    sums = {count: sum(getattr(tenant, count) for tenant in tenants) for count in ("eligible", "held", "blocked")}
    return SweepPreview(impact, TenantBacklog("", **sums))


def _parse_time(visit: UserContext) -> datetime:
    """Parse the ``at`` parameter, which fixes the cutoff so that the sweep covers the previewed rows."""
    text = visit.param("at") or ""
    if not text.isdecimal() or len(text) > 10:
        raise InvalidInput("at must be a Unix time in seconds", param="at", hint="open the preview from Sweeps")
    return datetime.fromtimestamp(int(text), UTC)


def show_preview(visit: UserContext) -> Response:
    """Show the rows that a sweep of the policy would delete, and the form that starts it."""
    require_permission(visit.actor, Role.VIEWER, "view sweeps", None)
    name = visit.request.path_params["id"]
    page = f"/sweeps/{name}/run"
    if response := sweep_tasks.follow(
        visit, page, "Starting the sweep", lambda view: visit.redirect(f"/sweeps/{view.id}"), otherwise="/sweeps"
    ):
        return response
    if visit.param("at") is None:
        return visit.redirect(page, at=visit.now // SECOND)
    at = _parse_time(visit)
    measurement = sweep_tasks.measure(visit, (page, at), partial(_load_preview, visit, name, at), repeat=False)
    if measurement is None:
        return sweep_tasks.render_pending(visit, f"Counting the expired rows of {name}")
    if isinstance(measurement.result, RedriveError):
        command = f"redrive sweep plan {shell_quote(name)}"
        return sweep_tasks.render_unavailable(visit, f"Cannot preview {name}", measurement.result, command)
    return visit.page(
        "sweep-run.html",
        "sweeps",
        f"Preview {name}",
        policy=visit.app.sweeps.policy(name),
        preview=measurement.result,
        counted_at=measurement.at,
        at=at,
        admin=visit.has_role(Role.ADMIN),
    )


def run(visit: UserContext) -> Response:
    """Start the previewed sweep, unless its policy has changed or it would affect more rows."""
    require_permission(visit.actor, Role.ADMIN, "run sweeps", None)
    name = visit.request.path_params["id"]
    page, at, displayed = f"/sweeps/{name}/run", _parse_time(visit), sweep_tasks.displayed_count(visit)

    def start() -> SweepView:
        preview = sweep_tasks.measure_again(visit, (page, at), partial(_load_preview, visit, name, at))
        policy = visit.app.sweeps.policy(name)
        current = {"version": policy.version, "archive": str(policy.archive_us)}
        if not current.items() <= visit.displayed_values.items():
            raise Conflict("nothing was started, because the policy has changed", hint="review this new preview")
        sweep_tasks.refuse_more_rows(displayed, preview.rows)
        return visit.app.sweeps.run(name, at, actor=visit.actor)

    return sweep_tasks.start(visit, start, page, at=visit.param("at"))
