"""Destination pages: health and history, and forms to pause, resume, test and enable a destination."""

from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from starlette.responses import Response

from redrive.console import paging
from redrive.console.action_results import ActionResult
from redrive.console.charts import StepChart, build_bar_chart, build_duration_chart, build_step_chart
from redrive.console.failure_table import FailureRow, FailureTable, destination_failures
from redrive.console.formatting import (
    capitalize_first,
    clock,
    describe_failure,
    format_minute,
    format_next_attempt,
    plural,
    shorten_timestamps,
)
from redrive.console.pages.home import (
    Headline,
    describe_last_failure,
    destination_param,
    format_backlog,
    status_badge,
    suggest_pause_reason,
)
from redrive.console.request_context import UserContext
from redrive.console.search import Search
from redrive.console.search_syntax import SearchKey
from redrive.domain.internal import NO_OWNER
from redrive.domain.limits import Gate, GateKind
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.values import check_reason
from redrive.errors import InvalidInput, NotFound
from redrive.health.destination_state import DestinationStatus
from redrive.health.failures.records import FailureState
from redrive.health.outlook import NOT_DUE, BacklogOutlook
from redrive.health.overview import Overview
from redrive.health.situation import DestinationSummary, HealthLevel
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.limit_scopes import ADAPTIVE, OPERATOR, LimitView
from redrive.ledger.records import TimelineEntry
from redrive.ledger.stats.attempt_history import HistoryFilter
from redrive.ledger.tables.destinations import REMOVED_SUFFIX
from redrive.operations.pause.pausing import Pausing
from redrive.operations.show.history import destination_changes
from redrive.tuning.estimates.advice import Advice, advise
from redrive.tuning.estimates.history import read_histories
from redrive.tuning.estimates.recovery import RecoveryEstimate
from redrive.webhooks.privileged_settings import may_set_all
from redrive.webhooks.secrets import SecretUnavailable
from redrive.webhooks.url import parse_url

_WINDOW_US: Final = 3 * 3_600_000_000
_HISTORY_ROWS: Final = 12
_STATUS_FILTERS: Final = {
    "failing": (DestinationStatus.FAILING,),
    "blocked": (DestinationStatus.DISABLED, DestinationStatus.PAUSED, DestinationStatus.RATE_LIMITED),
    "retrying": (DestinationStatus.RETRYING,),
    "unassessed": (DestinationStatus.UNASSESSED,),
    "healthy": (DestinationStatus.HEALTHY,),
    "paused": (DestinationStatus.PAUSED,),
    "disabled": (DestinationStatus.DISABLED,),
}
_HEADLINE_WORDS: Final = {
    "failing": "failing",
    "blocked": "blocked",
    "retrying": "retrying",
    "unassessed": "not assessed",
}
SEARCH: Final = Search(
    "Destinations",
    "destinations",
    (
        SearchKey("tenant", "the tenant that owns the destination"),
        SearchKey("status", ", ".join(_STATUS_FILTERS), choices=tuple(_STATUS_FILTERS)),
    ),
    example="orders tenant:acme status:failing",
    text_help="part of a destination’s name or tenant",
)


class LastTestResult(NamedTuple):
    """The result of a destination's last test.

    ``shows`` is ``works``, ``fails``, ``untested``, or ``changed`` if the latest settings have not been tested.
    """

    shows: str
    said: str
    """The result as text, such as ``failed: status 401 after 2 ms``."""


class RecoveryPanel(NamedTuple):
    """The recovery curve of a destination's newest deliveries."""

    estimate: RecoveryEstimate
    advice: Advice
    chart: StepChart


@SEARCH.handles
def list_destinations(visit: UserContext) -> Response:
    """List the matching destinations, least healthy first, under a count of failing and blocked ones."""
    query, status = SEARCH.params(visit), visit.param("status")
    if status is not None and status not in _STATUS_FILTERS:
        raise InvalidInput(f"status must be one of: {', '.join(_STATUS_FILTERS)}", param="status")
    result = Overview(visit.app.ledger).search_destinations(
        visit.destinations,
        tenant=visit.tenant,
        words=query.get("q", "").casefold().split(),
        statuses=set(DestinationStatus if status is None else _STATUS_FILTERS[status]),
        page=paging.page_number(visit),
        page_size=paging.PAGE_SIZE,
    )
    return visit.page(
        "destinations.html",
        "destinations",
        "Destinations",
        page=paging.page_of(visit, "/destinations", query, result.rows, result.total),
        title_text=_list_headline(result.all_counts, visit.tenant if visit.actor.tenants is None else None),
        query=query,
        status_counts=_count_by_filter(result.match_counts),
        search_box=SEARCH.box(visit) if result.all_counts or query else None,
        sign=status_badge,
        link=destination_param,
        why=unhealthy_reason,
    )


def _count_by_filter(counts: Counter[DestinationStatus]) -> dict[str, int]:
    return {name: sum(counts[status] for status in statuses) for name, statuses in _STATUS_FILTERS.items()}


def _list_headline(status_counts: Counter[DestinationStatus], tenant: str | None) -> str:
    """Summarize the health of all destinations, or of those of the tenant that the user searched for."""
    if not status_counts:
        return "No destinations yet" if tenant is None else f"Tenant {tenant} has no destinations"
    counts, parts = _count_by_filter(status_counts), list[str]()
    for status, word in _HEADLINE_WORDS.items():
        if count := counts[status]:
            total_text = "" if parts else f" of {plural(status_counts.total(), 'destination')}"
            parts.append(f"{count:,}{total_text} {'is' if count == 1 else 'are'} {word}")
    return ", ".join(parts) or f"All destinations{'' if tenant is None else f' of {tenant}'} are healthy"


def unhealthy_reason(one: DestinationSummary) -> str:
    """Return the reason that a destination is unhealthy, or an empty string if its health level (``does``) is 0."""
    return one.why or suggest_pause_reason(one) if one.does else ""


def _destination_id(visit: UserContext) -> str:
    return str(visit.request.path_params["id"])


def _get_health(visit: UserContext) -> DestinationSummary:
    """Return the requested destination's health. Raises :class:`NotFound` if it is unknown or another tenant's."""
    destination_id = _destination_id(visit)
    if destination_id not in visit.destinations and visit.actor.tenants is not None:
        raise NotFound(f"there is no destination {destination_id}", param="id")
    if destination_id in visit.destinations:
        visit.select_tenant(visit.destinations[destination_id][0])
    (health,) = Overview(visit.app.ledger).destinations(tenant=visit.tenant, only=destination_id)
    # An unregistered destination, which jobs merely name, exists only if it has deliveries, an unhealthy state or
    # recent attempts.
    if health.tenant is None and not (
        health.total or health.waits or health.running or health.does or (health.answers and health.answers.looked)
    ):
        raise NotFound(f"there is no destination {destination_id}", param="id")
    return health


def show(visit: UserContext) -> Response:
    """Render a destination's page: its health level (``does``), recent responses, limits (``scope``) and history."""
    health = _get_health(visit)
    if health.tenant is not None and REMOVED_SUFFIX in health.name:
        return visit.redirect(f"/destinations/{health.destination}/remove")
    failing_since = health.since_at if health.does is HealthLevel.FAILS else None
    responses, slices = Overview(visit.app.ledger).history(
        health.destination, _WINDOW_US, failing_since_at=failing_since
    )
    if failing_since is not None and (responses.succeeded_at or 0) > failing_since:
        health = replace(health, partial=True)  # its failure group may cover only one handler
    failures = destination_failures(visit, health)
    failing_types = _failing_job_types(visit, health, failures)
    destination = visit.app.destinations.get(health.destination) if health.tenant is not None else None
    history = destination_changes(visit.app.ledger, health.destination, visit.actor)
    scope = load_limits(visit, _limit_scope(visit))
    last_test = next((entry for entry in history if entry.kind == "destination.tested"), None)
    test_result = last_test_result(history, health.since_at or 0)
    outlook = _load_outlook(visit)
    # If the destination is unhealthy, mark on the chart when that began.
    marker_at = health.since_at if health.does else None
    marker_text = describe_last_failure(health) if health.does >= HealthLevel.BREAKER else status_badge(health).word
    return visit.page(
        "destination.html",
        "destinations",
        visit.destination_label(health.destination),
        told=visit.pause_ids(health.destination),
        one=health,
        failures=failures,
        failing_types=failing_types,
        link=destination_param(health),
        name=visit.destination_label(health.destination),
        headline=_headline(visit, health, test_result, outlook),
        outlook=outlook,
        trial=test_result,
        sign=status_badge(health),
        answers=responses,
        chart=build_bar_chart(slices, visit.now, marker_at),
        happened=""
        if marker_at is None
        else f"{format_minute(marker_at, visit.now).removesuffix(' UTC')} {marker_text}",
        times=build_duration_chart(slices),
        recovery=_recovery_panel(visit, None if destination is None else destination.settings.policy),
        registered=destination,
        origin=parse_url(destination.settings.url).origin if destination is not None else None,
        whose=visit.tenant_option(health.destination),
        rotates=may_set_all(visit.actor),
        gate=scope,
        set_by=_describe_limit_origin(visit, scope),
        rules=visit.app.worker_settings.breaker,
        done=[_history_row(visit, health, entry) for entry in history[:_HISTORY_ROWS]],
        tested=last_test,
        why=suggest_pause_reason(health),
        is_partly_failing=failing_since is not None and health.partial and not health.tenant,
    )


def _failing_job_types(
    visit: UserContext, health: DestinationSummary, failures: FailureTable | None
) -> list[FailureRow]:
    """Return a row for each failing job type of an internal destination, unless the whole service seems to be down."""
    if failures is None or health.tenant != NO_OWNER or health.does is not HealthLevel.FAILS:
        return []
    rows_by_handler: dict[str, FailureRow] = {}
    for row in failures.rows:  # the table covers every internal destination
        if row.group.state is FailureState.FAILING and row.group.example is not None:
            with suppress(NotFound):  # deleted since the failures were counted
                if visit.app.operations.show(row.group.example).destination == health.destination:
                    rows_by_handler.setdefault(row.group.name, row)
    return list(rows_by_handler.values()) if health.partial or len(rows_by_handler) == 1 else []


def _recovery_panel(visit: UserContext, policy: ResolvedPolicy | None) -> RecoveryPanel | None:
    """Estimate recovery from one page of history, or return None if it has no retries.

    If several handlers call the destination, use the one with the most failures.
    """
    histories = read_histories(
        visit.app.ledger, HistoryFilter(_destination_id(visit), tenant=visit.tenant), max_pages=1
    )
    estimate = RecoveryEstimate(histories[0], policy) if histories else None
    if estimate is None or estimate.last_attempt == 1:
        return None
    advice = advise(estimate)
    cap = None if advice.recommendation is None else advice.recommendation.max_attempts
    return RecoveryPanel(estimate, advice, build_step_chart(estimate.attempt_curve, cap))


def load_limits(visit: UserContext, scope: Gate) -> LimitView | None:
    """Return the current limits and state of a limit scope."""
    view = visit.app.ledger.read_sync(lambda tx: limit_scopes.find(tx, visit.now, scope))
    return view if view is not None and view.in_force else None


def _describe_limit_origin(visit: UserContext, scope: LimitView | None) -> str:
    """Describe where a destination's limits came from."""
    if scope is None or scope.origin is None:
        return ""
    if scope.origin != OPERATOR:
        return "adaptive, from 429 responses" if scope.origin == ADAPTIVE else "configuration"
    return f"{scope.limited_by}, {clock(scope.limited_at or visit.now, visit.now)}"


def last_test_result(done: Iterable[TimelineEntry], since: int) -> LastTestResult:
    """Return the result of the last test after ``since``. ``done`` is the destination's history, newest first.

    The verdict is ``changed`` if the settings were edited after that test, or after ``since`` if there was no test.
    """
    changed = False
    for entry in done:
        if entry.at <= since:
            break
        if entry.kind == "destination.tested":
            verdict = "changed" if changed else "works" if _succeeded(entry) else "fails"
            return LastTestResult(verdict, str(entry.facts["change"]))
        changed |= entry.kind == "destination.change"
    return LastTestResult("changed" if changed else "untested", "")


def _succeeded(test_entry: TimelineEntry) -> bool:
    return bool(test_entry.facts.get("ok"))


def _history_row(visit: UserContext, health: DestinationSummary, entry: TimelineEntry) -> tuple[int, str, str, str]:
    """Format a history entry as (time, icon, tone, text), omitting the destination's own name."""
    icon, tone = {"gate.paused": ("pause", ""), "gate.resumed": ("go", "")}.get(entry.kind, ("", ""))
    if entry.kind == "destination.tested":
        icon, tone = ("yes", "ok") if _succeeded(entry) else ("dead", "bad")
    text = entry.text
    if entry.kind in ("opened", "closed", "reopened"):
        icon, text = "breaker", f"circuit breaker {text}"
    for preposition in (" of", " to", ""):
        text = text.replace(f"{preposition} destination {health.name}", "", 1)
    return entry.at, icon, tone, capitalize_first(shorten_timestamps(text, visit.now))


def _headline(
    visit: UserContext, health: DestinationSummary, test_result: LastTestResult, outlook: BacklogOutlook
) -> Headline:
    """Build the destination page's headline from its health level (``does``) and recent responses."""
    now = visit.now
    since = "" if health.since_at is None else f" since {format_minute(health.since_at, now)}"
    backlog_text = f"{format_backlog(health)}." if health.waits else "No deliveries are waiting."
    if health.more and not health.waits:
        backlog_text = "Waiting deliveries were not counted."
    if health.does is HealthLevel.PAUSED:
        if test_result.shows == "works":
            until = "ready to resume: the test succeeded"
        elif health.until_at is None:
            until = "until resumed"
        else:
            until = f"until {format_minute(health.until_at, now)}"
        return Headline("pause", "warn", f"Paused{since}, {until}", f"Paused by {health.why}. {backlog_text}")
    if health.does is HealthLevel.DISABLED:
        retry_text = "" if health.until_at is None else f" {format_next_attempt(health.until_at, now)}."
        return Headline("off", "warn", f"Disabled{since}: {health.why}", f"{backlog_text}{retry_text}")
    if health.does is HealthLevel.BREAKER:
        retry_text = "" if health.until_at is None else f" {format_next_attempt(health.until_at, now)}."
        return Headline(
            "breaker",
            "warn",
            f"Circuit breaker open{since}, because most attempts failed",
            f"{backlog_text}{retry_text}",
        )
    if health.does is HealthLevel.FAILS and health.answers is not None:
        lead = f"The destination {describe_failure(health.answers.category, health.answers.status)}. {backlog_text}"
        return Headline(
            "dead",
            "bad",
            f"Some deliveries have failed{since}" if health.partial else f"Every attempt{since} has failed",
            lead,
        )
    if health.does is HealthLevel.BLOCKED:
        until = "" if health.until_at is None else f" until {format_minute(health.until_at, now)}"
        return Headline("wait", "warn", f"The receiver is rate limiting us{until}", backlog_text)
    if any(reason.code != NOT_DUE for reason in outlook.reasons):
        title = "Some deliveries are delayed" if outlook.ready.count else "Waiting deliveries are delayed"
        return Headline("wait", "warn", title, outlook.summary)
    if health.tested_at is not None:
        title = f"Recovered: the test at {clock(health.tested_at, now)} succeeded"
        return Headline("ok", "off", title, f"{backlog_text} Dead letters are sent only if you replay them.")
    if health.backoff:
        return Headline("wait", "warn", f"{plural(health.backoff, 'delivery')} in backoff after failing", backlog_text)
    if not health.assessed:
        return Headline("todo", "", "Not assessed: the backlog is too large to examine here", backlog_text)
    responses = health.answers
    if responses is None or responses.succeeded_at is None:
        return Headline("todo", "", "No recent successful deliveries", backlog_text)
    return Headline("ok", "off", f"Healthy: last success at {clock(responses.succeeded_at, now)}", backlog_text)


# --- actions -----------------------------------------------------------------------------------------


def _limit_scope(visit: UserContext) -> Gate:
    return Gate(GateKind.DESTINATION, _destination_id(visit))


def _report(visit: UserContext, result: ActionResult) -> Response:
    return visit.report(result, f"/destinations/{_destination_id(visit)}")


def _name(visit: UserContext) -> str:
    return visit.destination_label(_destination_id(visit))


def _load_outlook(visit: UserContext) -> BacklogOutlook:
    pausing = Pausing(visit.app.ledger)
    return pausing.outlook(pausing.sample(_limit_scope(visit), tenant=visit.tenant), actor=visit.actor)


def pause(visit: UserContext) -> Response:
    """Pause the destination, which suspends its deliveries' ``max_age``."""
    _get_health(visit)
    reason, duration = visit.form.get("reason", ""), visit.form.get("until") or None
    visit.app.pause(destination=_destination_id(visit), as_is=True, duration=duration, reason=reason, actor=visit.actor)
    return _report(visit, ActionResult(f"Paused {_name(visit)}. Running attempts will finish."))


def resume(visit: UserContext) -> Response:
    """Resume the destination."""
    _get_health(visit)
    reason = visit.form.get("reason", "")
    report = visit.app.resume(destination=_destination_id(visit), as_is=True, reason=reason, actor=visit.actor)
    return _report(visit, ActionResult.with_outlook(f"Resumed {_name(visit)}.", report.outlook))


def test(visit: UserContext) -> Response:
    """Send a signed test event to the destination."""
    _get_health(visit)
    reason = visit.form.get("reason") or None
    try:
        result = visit.app.destinations.test(_destination_id(visit), actor=visit.actor, reason=reason)
    except SecretUnavailable as error:
        cause = "; ".join(filter(None, (error.message, error.hint)))
        return _report(visit, ActionResult("The test event was not sent.", [f"{capitalize_first(cause)}."]))
    if result.delivered:
        return _report(visit, ActionResult("The test event succeeded. A test sends no waiting deliveries."))
    failure = describe_failure(result.outcome.category, result.outcome.status)
    return _report(visit, ActionResult("The test event failed.", [f"The destination {failure}."]))


def enable(visit: UserContext) -> Response:
    """Enable the destination and release the deliveries held for it."""
    _get_health(visit)
    reason_ = visit.form.get("reason", "")
    check_reason(reason_)
    released = visit.app.destinations.enable(_destination_id(visit), actor=visit.actor, reason=reason_)
    message = f"Enabled {_name(visit)}, which ended the hold on {plural(released, 'delivery')}."
    return _report(visit, ActionResult.with_outlook(message, _load_outlook(visit)))
