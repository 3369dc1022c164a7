"""Actions on a tenant: unblocking it when it is stuck, and pausing it."""

from starlette.responses import Response

from redrive.console.action_results import ActionResult
from redrive.console.failure_table import build_row
from redrive.console.limit_form import save_limit
from redrive.console.pages.destinations import load_limits
from redrive.console.request_context import UserContext
from redrive.domain.limits import Gate, GateKind
from redrive.domain.values import check_label
from redrive.errors import InvalidInput
from redrive.health.failures.records import FailureState
from redrive.health.failures.survey import MAX_GROUPS
from redrive.ledger.limits.pauses import limit_scope_of


def _limit_scope(visit: UserContext) -> Gate:
    if (tenant := visit.param("tenant")) is None:
        raise InvalidInput("no tenant is selected", param="tenant", hint="choose a failure on the overview")
    return Gate(GateKind.TENANT, check_label(tenant, "tenant"))


def show_unblock(visit: UserContext) -> Response:
    """Explain why a tenant is stuck, and offer the form that ends it."""
    tenant, group, scope = visit.tenant, None, Gate(GateKind.TENANT, visit.tenant or "")
    if tenant is not None:
        groups = visit.app.failures.list(tenant=tenant, limit=MAX_GROUPS, actor=visit.actor).groups
        group = next((group for group in groups if group.state is FailureState.STUCK), None)
    own_pause = next((pause for pause in visit.pauses if limit_scope_of(pause) == scope), None)
    return visit.page(
        "tenant-unblock.html",
        "home",
        "Unblock a tenant",
        told=[str(own_pause.number)] if group and own_pause else [],
        tenant=tenant,
        row=group and build_row(visit, group),
        pause=own_pause,
        gate=group and load_limits(visit, scope),
    )


def set_limit(visit: UserContext) -> Response:
    """Change the tenant's rate or concurrency limit. An empty value removes that limit, and keeps the others."""
    return visit.report(save_limit(visit, _limit_scope(visit)), "/")


def pause(visit: UserContext) -> Response:
    """Pause the tenant, which suspends its deliveries' ``max_age``."""
    reason = visit.form.get("reason", "")
    new_pause = visit.app.pause(tenant=_limit_scope(visit).name, as_is=True, reason=reason, actor=visit.actor)
    return visit.report(ActionResult(f"Paused tenant {new_pause.name}. Running attempts will finish."), "/")
