"""The list of handlers, and each handler's page with its throughput, duration, errors, backlog and workers."""

from typing import Final

from starlette.responses import Response

from redrive.console import time_charts
from redrive.console.action_results import ActionResult
from redrive.console.failure_table import handler_failures
from redrive.console.filters import WINDOWS
from redrive.console.formatting import Badge
from redrive.console.pages.workers import status_badge
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role, require_permission
from redrive.domain.limits import Gate, GateKind
from redrive.domain.text import plural
from redrive.domain.values import check_label, duration_us
from redrive.errors import InvalidInput
from redrive.health.handlers import HandlerDetail, HandlerStatistics, HandlerSummary
from redrive.ledger.records import PauseView

_DEFAULT_RANGE: Final = "1h"
_PAUSED: Final = Badge("pause", "warn", "paused")
_STALLED: Final = Badge("warn", "bad", "stalled")
_NO_WORKER: Final = Badge("warn", "warn", "no worker")


def list_handlers(visit: UserContext) -> Response:
    """List the handlers below a chart of their combined throughput."""
    statistics = HandlerStatistics(visit.app.ledger, visit.actor)
    since, window_us = _selected_range(visit)
    summaries, pauses = statistics.summaries(window_us), _handler_pauses(visit)
    return visit.page(
        "handlers.html",
        "handlers",
        "Handlers",
        handlers=[
            (summary, _STALLED if summary.is_stalled else _badge(summary, pauses.get(summary.name)))
            for summary in summaries
        ],
        throughput=time_charts.build_throughput(*statistics.throughput(window_us)),
        bars=time_charts.stacked_bars,
        percent=format_percent,
        ranges=WINDOWS,
        since=since,
        link_range=None if since == _DEFAULT_RANGE else since,
    )


def show(visit: UserContext) -> Response:
    """Render a handler's page."""
    statistics = HandlerStatistics(visit.app.ledger, visit.actor)
    since, window_us = _selected_range(visit)
    detail = statistics.detail(visit.request.path_params["id"], window_us)
    pause, span, periods = _handler_pauses(visit).get(detail.name), detail.span, detail.periods
    stacks = visit.app.operations.hangs.stacks(handler=detail.name, actor=visit.actor)
    is_stalled = any(stack.stalled for stack in stacks)
    return visit.page(
        "handler.html",
        "handlers",
        f"Handler {detail.name}",
        told=[str(pause.number)] if pause else [],
        stacks=stacks,
        stalled=is_stalled,
        handler=detail,
        failures=handler_failures(visit, detail.name),
        badge=_STALLED if is_stalled else _badge(detail, pause),
        pause=pause,
        throughput=time_charts.build_throughput(span, [(period.succeeded, period.failed) for period in periods]),
        durations=time_charts.build_quantile_chart(span, periods),
        errors=time_charts.build_error_chart(span, periods),
        periods=[
            (time_charts.period_label(at, span), period)
            for at, period in zip(span.starts, periods, strict=True)
            if period.attempts
        ],
        worker_badge=status_badge,
        percent=format_percent,
        ranges=WINDOWS,
        since=since,
    )


def interrupt(visit: UserContext) -> Response:
    """End the handler's stalled attempts."""
    require_permission(visit.actor, Role.OPERATOR, "interrupt the attempts of all tenants", None)
    handler = _limit_scope(visit).name
    interruption = visit.app.operations.hangs.interrupt(
        handler,
        reason=visit.form.get("reason", ""),
        pause="pause" in visit.form,
        include_active="include_active" in visit.form,
        actor=visit.actor,
    )
    result = ActionResult(f"Ended {plural(len(interruption.deliveries), 'attempt')}.")
    if not interruption.deliveries:
        result = ActionResult("Nothing was changed or paused.", ["No running attempt is stalled."])
    return visit.report(result, f"/handlers/{handler}")


def pause(visit: UserContext) -> Response:
    """Pause the handler, which suspends its deliveries' ``max_age``."""
    scope, duration = _limit_scope(visit), visit.form.get("until", "")
    reason = visit.form.get("reason", "")
    visit.app.pause(handler=scope.name, as_is=True, duration=duration or None, reason=reason, actor=visit.actor)
    return visit.report(ActionResult(f"Paused {scope}. Running attempts will finish."), f"/handlers/{scope.name}")


def resume(visit: UserContext) -> Response:
    """Resume the handler."""
    scope = _limit_scope(visit)
    report = visit.app.resume(handler=scope.name, reason=visit.form.get("reason", ""), actor=visit.actor)
    return visit.report(ActionResult.with_outlook(f"Resumed {scope}.", report.outlook), f"/handlers/{scope.name}")


def format_percent(part: int, whole: int) -> str:
    """Format a share as ``12.5%``. Only none and all are shown as 0% and 100%."""
    percent = 100 * part / max(whole, 1)
    if 0 < percent < 0.1:
        return "<0.1%"
    return ">99.9%" if 99.9 < percent < 100 else f"{round(percent, 1):g}%"


def _limit_scope(visit: UserContext) -> Gate:
    return Gate(GateKind.HANDLER, check_label(visit.request.path_params["id"], "handler"))


def _selected_range(visit: UserContext) -> tuple[str, int]:
    """Return the ``since`` parameter and its length in microseconds."""
    since = visit.param("since") or _DEFAULT_RANGE
    if since not in WINDOWS:
        raise InvalidInput(f"since must be one of: {', '.join(WINDOWS)}", param="since")
    return since, duration_us(since, "since")


def _handler_pauses(visit: UserContext) -> dict[str, PauseView]:
    return {pause.name: pause for pause in visit.pauses if pause.kind == GateKind.HANDLER.label}


def _badge(handler: HandlerSummary | HandlerDetail, pause: PauseView | None) -> Badge | None:
    """Return the reason that the handler's deliveries cannot start, if it is specific to the handler."""
    if pause is not None:
        return _PAUSED
    return _NO_WORKER if handler.backlog.waiting.count and not handler.workers else None
