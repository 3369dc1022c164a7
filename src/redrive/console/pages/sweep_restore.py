"""Preview the restore of a sweep's archived rows, and restore them."""

from functools import partial
from typing import Any

from starlette.responses import Response

from redrive.console.formatting import shell_quote
from redrive.console.pages import sweep_tasks
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role, require_permission
from redrive.domain.selectors import without_none
from redrive.domain.values import check_reason
from redrive.errors import RedriveError
from redrive.sweeps.restores.restore import RestoreReport


def _options(visit: UserContext) -> dict[str, Any]:
    return without_none(tenant=visit.param("tenant"), triggers=visit.param("triggers"))


def _preview_key(visit: UserContext, page: str) -> tuple[object, ...]:
    return page, visit.param("at"), *_options(visit).items()


def _load_preview(visit: UserContext, sweep: str) -> RestoreReport:
    # The operation treats a missing policy as a removed one, and withdraws its version from the workers that have it.
    visit.app.sweeps.policy(sweep.partition(":")[0])
    return visit.app.sweeps.preview_restore(sweep, **_options(visit), actor=visit.actor)


def _command(visit: UserContext, sweep: str) -> str:
    flags = [f"--{name} {shell_quote(value)}" for name, value in _options(visit).items()]
    return " ".join([f"redrive sweep restore {shell_quote(sweep)}", *flags])


def _render_report(visit: UserContext, report: RestoreReport) -> Response:
    return visit.page(
        "sweep-restore.html",
        "sweeps",
        f"Restore {report.sweep}",
        report=report,
        options=_options(visit),
        at=visit.param("at"),
        command=_command(visit, report.sweep),
    )


def show_preview(visit: UserContext) -> Response:
    """Show the rows that a restore would put back, or the result of the restore."""
    require_permission(visit.actor, Role.ADMIN, "restore sweeps", None)
    sweep = visit.request.path_params["id"]
    page = f"/sweeps/{sweep}/restore"
    if response := sweep_tasks.follow(
        visit, page, "Restoring the rows", partial(_render_report, visit), otherwise=f"/sweeps/{sweep}"
    ):
        return response
    if visit.param("at") is None:  # identifies the preview, so that automatic refreshes do not repeat it
        return visit.redirect(page, **_options(visit), at=visit.now)
    key = _preview_key(visit, page)
    measurement = sweep_tasks.measure(visit, key, partial(_load_preview, visit, sweep), repeat=False)
    if measurement is None:
        return sweep_tasks.render_pending(visit, "Counting the rows to restore")
    if isinstance(result := measurement.result, RedriveError):
        return sweep_tasks.render_unavailable(visit, f"Cannot restore {sweep}", result, _command(visit, sweep))
    return _render_report(visit, result)


def restore(visit: UserContext) -> Response:
    """Restore the previewed rows, unless there are more of them now."""
    require_permission(visit.actor, Role.ADMIN, "restore sweeps", None)
    sweep, reason = visit.request.path_params["id"], visit.form.get("reason", "")
    check_reason(reason)
    page, displayed = f"/sweeps/{sweep}/restore", sweep_tasks.displayed_count(visit)

    def start() -> RestoreReport:
        preview = sweep_tasks.measure_again(visit, _preview_key(visit, page), partial(_load_preview, visit, sweep))
        sweep_tasks.refuse_more_rows(displayed, preview.restored)
        return visit.app.sweeps.restore(sweep, reason=reason, **_options(visit), actor=visit.actor)

    return sweep_tasks.start(visit, start, page, **_options(visit), at=visit.param("at"))
