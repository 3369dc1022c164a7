"""The overview page: a headline, the current failures, the figures and the throughput."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from starlette.responses import Response

from redrive.console.failure_table import build_table, receiver_hint, subject_name
from redrive.console.filters import NO_DESTINATION_LABEL, WINDOWS
from redrive.console.formatting import (
    HEALTH_BADGES,
    REJECTING_BADGE,
    REJECTION_CATEGORIES,
    Badge,
    capitalize_first,
    describe_failure,
    format_duration,
    format_minute,
    format_next_attempt,
    format_relative_time,
    plural,
    shell_quote,
    shorten_timestamps,
)
from redrive.console.pages.redrives import count_unapproved
from redrive.console.request_context import UserContext
from redrive.console.time_charts import overall_throughput
from redrive.domain.gates import Gate, GateKind
from redrive.domain.outcome import Category
from redrive.domain.values import duration_us
from redrive.insight.failures.records import FailureGroup, FailureKind, FailureReport, FailureState
from redrive.insight.overview import Overview
from redrive.insight.situation import DestinationSummary, HealthLevel, OverallStatus, SystemSummary
from redrive.insight.stuck import STUCK_AFTER_US, StuckDelivery
from redrive.ledger.limits.pauses import gate_of
from redrive.ledger.records import PauseView

_MAX_DESTINATIONS: Final = 5
_STALLED: Final = (OverallStatus.EMPTY, OverallStatus.NO_WORKER, OverallStatus.PAUSED, OverallStatus.UNSERVED)
_CATEGORY_GROUPS: Final = {
    "Never sent": ("dns", "connect", "tls", "proxy", "timeout_unsent", "forbidden_address"),
    "Error response": ("credential_refused", "http_4xx", "gone", "http_429", "http_5xx", "http_3xx"),
    "No clear response": ("timeout_sent", "connection_lost", "bad_response", "http_gateway", "worker_lost"),
}
"""Failure categories grouped by the risk of replaying them. The rest go under ``_OTHER_GROUP``."""
_OTHER_GROUP: Final = "Handler and other errors"
_BLOCKED_TEXT: Final[Mapping[HealthLevel, str]] = {
    HealthLevel.BLOCKED: "has been rate limiting us",
    HealthLevel.PAUSED: "has been paused",
    HealthLevel.DISABLED: "has been disabled",
}
_BLOCKING_CODES: Final = frozenset({"paused", "disabled", "blocked", "breaker_open", "breaker_half_open"})
"""Reasons that block deliveries regardless of load."""
_AMBIGUOUS_CATEGORIES: Final = frozenset(_CATEGORY_GROUPS["No clear response"])


class Headline(NamedTuple):
    """A page's status summary: icon, colour class, title and explanation."""

    icon: str
    tone: str
    title: str
    lead: str


def show(visit: UserContext) -> Response:
    """Render the overview page."""
    since = visit.param("since") or "1h"
    window_us = duration_us(since, "since")
    summary = Overview(visit.app.ledger).system_summary(None, tenant=visit.tenant, limit=_MAX_DESTINATIONS)
    report, worst, blocking_pause = summary.failures, summary.worst, _blocking_pause(summary)
    assert report is not None
    # The condition that the headline and the next step are about, unless they are about the failure groups.
    condition = None if _leads_with_failures(summary) else summary.cause
    explained_pauses = set[str]()
    if condition is OverallStatus.PAUSED and summary.pause is not None:
        explained_pauses.add(str(summary.pause.number))
    if condition is OverallStatus.KEPT_BACK and worst is not None:
        explained_pauses |= visit.pause_ids(worst.destination)
    if condition is OverallStatus.WAITS and blocking_pause is not None:
        explained_pauses.add(str(blocking_pause.number))
    throughput = overall_throughput(visit, window_us)
    has_attempts = throughput is not None and bool(throughput.succeeded or throughput.failed)
    # Listing a restricted user's replays can read those of every tenant, which is too slow for this page.
    recent_replays = visit.app.plans.list(actor=visit.actor) if visit.actor.is_unrestricted else ()
    return visit.page(
        "home.html",
        "home",
        "Overview",
        told=explained_pauses,  # the headline covers these pauses, so they get no banner
        state=f"{condition} {summary.stuck is not None} {has_attempts}",
        found=summary,
        condition=condition,
        headline=headline(visit, summary),
        failures=build_table(visit, report, report.groups, report.total),
        worst=worst,
        unapproved_count=count_unapproved(recent_replays, visit.now),
        blocked=[health for health in summary.standings if HealthLevel.WORKS < health.does < HealthLevel.FAILS],
        sign=status_badge,
        throughput=throughput,
        since=since,
        windows=WINDOWS,
        paused=blocking_pause,
        over="" if blocking_pause is None else pause_options(visit, blocking_pause),  # for `redrive resume`
        tenants=sorted(visit.actor.tenants or ()),
        tenant=visit.tenant,
    )


def _leads_with_failures(summary: SystemSummary) -> bool:
    """Return whether the failure groups matter more than the overall status. A stalled fleet matters most."""
    report = summary.failures
    if report is None or summary.cause in _STALLED:
        return False
    if any(
        group.state is FailureState.STUCK or (group.state.is_active and not group.paused) for group in report.groups
    ):
        return True
    worst = summary.worst
    if summary.cause is OverallStatus.FAILING and worst is not None and worst.does is HealthLevel.BREAKER:
        return False
    is_blocked = summary.cause in (OverallStatus.KEPT_BACK, OverallStatus.WAITS)
    return not is_blocked and bool(report.total or not report.complete)


def _blocking_pause(summary: SystemSummary) -> PauseView | None:
    """Return the pause that explains why due deliveries are not running, or None if no pause does.

    If no delivery is stuck, return the first active pause.
    """
    if summary.stuck is None:
        return next(iter(summary.pauses), None)
    block_reason = summary.stuck.reason
    return next(
        (
            pause
            for pause in summary.pauses
            if block_reason.code == "paused" and block_reason.over == str(gate_of(pause))
        ),
        None,
    )


def pause_options(visit: UserContext, pause: PauseView) -> str:
    """Return the CLI options that identify a pause's scope."""
    tenant, name = visit.destinations.get(pause.name, (None, pause.name))
    return f"--{pause.kind} {shell_quote(name)}" + (f" --tenant {shell_quote(tenant)}" if tenant else "")


def destination_param(standing: DestinationSummary) -> str:
    """Return a destination's query parameter value."""
    return standing.destination or NO_DESTINATION_LABEL


def status_badge(standing: DestinationSummary) -> Badge:
    """Return the badge for a destination's health level (``does``), or a special one if it rejects requests."""
    if (
        standing.does is HealthLevel.FAILS
        and not standing.partial
        and standing.answers is not None
        and standing.answers.category in REJECTION_CATEGORIES
    ):
        return REJECTING_BADGE
    if standing.does is HealthLevel.WORKS and standing.backoff:
        return Badge("wait", "warn", "recovering" if standing.failure_state == "recovered" else "retrying")
    if standing.does is HealthLevel.WORKS and not standing.assessed:
        return Badge("todo", "", "not assessed")
    return HEALTH_BADGES[standing.does]


def category_columns(standings: Sequence[DestinationSummary]) -> list[tuple[str, list[str]]]:
    """Group the failure categories present into table columns. Kept for released callers."""
    present_categories = {category for health in standings for category in health.dead}
    grouped_categories = {category for members in _CATEGORY_GROUPS.values() for category in members}
    groups = [
        (name, [category for category in members if category in present_categories])
        for name, members in _CATEGORY_GROUPS.items()
    ]
    groups.append((_OTHER_GROUP, sorted(present_categories - grouped_categories)))
    return [(name, members) for name, members in groups if members]


def suggest_cause(standing: DestinationSummary) -> str:
    """Return the words that complete "Check the receiver", such as "’s URL". Kept for released callers."""
    responses = standing.answers
    if responses is None or responses.category is None:
        return ""
    return receiver_hint(responses.category, responses.status)


def describe_last_failure(standing: DestinationSummary) -> str:
    """Describe a destination's latest failure: ``returned 401``."""
    responses = standing.answers
    return (
        ""
        if responses is None or responses.category is None
        else describe_failure(responses.category, responses.status)
    )


def suggest_pause_reason(standing: DestinationSummary) -> str:
    """Suggest a reason for pausing a destination: ``returned 401 since 01:52 UTC``."""
    responses = standing.answers
    if responses is None or standing.since_at is None or responses.category is None:
        return ""
    last_failure_at = responses.last_failure_at or standing.since_at
    return (
        f"{describe_failure(responses.category, responses.status)} since "
        f"{format_minute(standing.since_at, last_failure_at)}"
    )


def headline(visit: UserContext, found: SystemSummary) -> Headline:
    """Summarize the overall status."""
    if found.failures is not None and _leads_with_failures(found):
        return _failures_headline(visit, found.failures)
    worst, now, due = found.worst, found.now_at, found.due
    due_text = plural(due.count, "delivery") if not due.more else f"{due} deliveries"
    oldest_text = "" if found.oldest_due_us is None else f", the oldest for {format_duration(found.oldest_due_us)}"
    if found.cause is OverallStatus.EMPTY:
        ready_text = f"The ledger is ready, with {plural(found.workers, 'worker')} running."
        return Headline("todo", "", "No deliveries yet", ready_text)
    if found.cause is OverallStatus.NO_WORKER and not due.count:
        hint = "The replay will continue when you start a worker."
        return Headline("dead", "bad", "No worker is running, and a replay is waiting", hint)
    if found.cause is OverallStatus.NO_WORKER:
        return Headline(
            "dead",
            "bad",
            f"No worker is running, and {due_text} {_verb_for_count(due.count)} due",
            f"{due_text} waiting{oldest_text}.",
        )
    if found.cause is OverallStatus.PAUSED and found.pause is not None:
        pause = found.pause
        until = "resumed" if pause.until_at is None else f"{format_minute(pause.until_at, now)}"
        lead = f"Paused by {pause.actor} until {until}: {pause.reason}. {due_text} waiting{oldest_text}."
        return Headline(
            "pause", "warn", f"Everything has been paused since {format_minute(pause.paused_at, now)}", lead
        )
    if found.cause is OverallStatus.UNSERVED:
        names = ", ".join(found.unserved[:5])
        return Headline(
            "warn",
            "warn",
            f"No running worker executes {names}",
            "Deliveries will wait until a worker with their handler starts.",
        )
    if found.cause is OverallStatus.FAILING and worst is not None:
        return _failing_headline(visit, worst, now)
    if found.cause is OverallStatus.KEPT_BACK and worst is not None:
        return _blocked_headline(visit, worst, found)
    if found.cause is OverallStatus.WAITS:
        return _waiting_headline(visit, found, due_text)
    if found.cause is OverallStatus.DYING:
        title = f"Running, with {plural(found.dead, 'open dead letter')}"
        return Headline(
            "ok", "off", title, "Due deliveries are being processed. Dead letters are sent only if you replay them."
        )
    lead = (
        "Nothing is due."
        if not due.count
        else f"{capitalize_first(due_text)} {_verb_for_count(due.count)} due{oldest_text}."
    )
    if found.accepted_at is not None and found.delivered_at is not None:
        accepted, delivered = (
            format_relative_time(found.accepted_at, now),
            format_relative_time(found.delivered_at, now),
        )
        lead = f"Last delivery accepted {accepted}; last success {delivered}. {lead}"
    return Headline("ok", "off", "Everything is running normally", lead)


def _verb_for_count(count: int, singular: str = "is", plural_form: str = "are") -> str:
    return singular if count == 1 else plural_form


def format_backlog(one: DestinationSummary) -> str:
    """Format a backlog as ``1 delivery is waiting`` or ``640 deliveries or more are waiting``."""
    if one.more:
        return f"{plural(one.waits, 'delivery')} or more are waiting"
    return f"{plural(one.waits, 'delivery')} {_verb_for_count(one.waits)} waiting"


def _waiting_headline(visit: UserContext, summary: SystemSummary, due_text: str) -> Headline:
    """Build the overview page's headline about overdue deliveries or, if there are none, about active pauses."""
    now = summary.now_at
    if summary.stuck is not None:
        title = (
            f"{due_text} {_verb_for_count(summary.due.count)} due, "
            f"the oldest for {format_duration(now - summary.stuck.since_at)}"
        )
        return Headline(
            "wait",
            "warn",
            title,
            f"{capitalize_first(shorten_timestamps(_explain_stuck(visit, summary.stuck), now))}.",
        )
    pause, other_count = summary.pauses[0], len(summary.pauses) - 1
    title = f"{_pause_scope_name(visit, pause)} has been paused since {format_minute(pause.paused_at, now)}"
    title += f" ({plural(other_count, 'other pause')} active)" if other_count else ""
    until = "resumed" if pause.until_at is None else format_minute(pause.until_at, now)
    return Headline(
        "pause", "warn", title, f"Paused by {pause.actor} until {until}: {pause.reason}. No delivery has waited long."
    )


def _pause_scope_name(visit: UserContext, pause: PauseView) -> str:
    """Return the display name of a pause's scope."""
    return (
        visit.destination_label(pause.name)
        if pause.kind == GateKind.DESTINATION.label
        else f"{capitalize_first(pause.kind)} {pause.name}"
    )


def _explain_stuck(visit: UserContext, stuck: StuckDelivery) -> str:
    """Explain a stuck delivery, hiding details of shared resources from tenant-restricted users."""
    reason, tenants = stuck.reason, visit.actor.tenants
    if tenants is None or reason.code == "no_worker":
        return reason.text
    own_scopes = {str(Gate(GateKind.ALL)), *(str(Gate(GateKind.TENANT, tenant)) for tenant in tenants)}
    own_scopes |= {str(Gate(GateKind.DESTINATION, destination_id)) for destination_id in visit.destinations}
    return (
        reason.text
        if reason.code in _BLOCKING_CODES and reason.over in own_scopes
        else "the oldest delivery is still queued"
    )


def _others_unaffected(visit: UserContext, summary: SystemSummary) -> bool:
    """Return whether the least healthy destination is the only one blocked.

    ``standings`` lists destinations worst first, and ``does`` is zero for a healthy one.
    """
    if summary.failures is not None and (summary.failures.total > 1 or not summary.failures.complete):
        return False
    if len(summary.pauses) > 1 or any(health.does and health.waits for health in summary.standings[1:]):
        return False
    if visit.tenant is not None and summary.stuck is not None:
        return summary.stuck.reason.code in _BLOCKING_CODES
    return (summary.oldest_due_us or 0) < STUCK_AFTER_US


def _blocked_headline(visit: UserContext, worst: DestinationSummary, summary: SystemSummary) -> Headline:
    """Build the overview page's headline about a destination that is paused, disabled or rate limiting us."""
    now = summary.now_at
    since = "" if worst.since_at is None else f" since {format_minute(worst.since_at, now)}"
    status_text = f"{visit.destination_label(worst.destination)} {_BLOCKED_TEXT[worst.does]}{since}"
    dead_text = plural(worst.total, "dead letter")
    title = f"{format_backlog(worst)}: {status_text}" if worst.waits else f"{status_text} and has {dead_text}"
    until = "" if worst.until_at is None else f", until {format_minute(worst.until_at, now)}"
    prefix = "Paused by " if worst.does is HealthLevel.PAUSED else ""
    reason_text = f"{prefix}{worst.why}{until}. " if worst.why else ""
    others_note = "Other destinations are not affected." if _others_unaffected(visit, summary) else ""
    return Headline(HEALTH_BADGES[worst.does].icon, "warn", title, f"{reason_text}{others_note}".strip())


def _failing_headline(visit: UserContext, worst: DestinationSummary, now: int) -> Headline:
    """Build the headline about an open circuit breaker, or a failing destination that no failure group describes."""
    name = visit.destination_label(worst.destination)
    since = "" if worst.since_at is None else f" since {format_minute(worst.since_at, now)}"
    if worst.does is not HealthLevel.BREAKER:
        return Headline("dead", "bad", f"Deliveries to {name} have been failing{since}", "")
    lead = "" if worst.until_at is None else f"{format_next_attempt(worst.until_at, now)}. "
    lead += "Other deliveries wait without using attempts."
    return Headline("dead", "bad", f"The circuit breaker for {name} has been open{since}", lead)


def _failures_headline(visit: UserContext, report: FailureReport) -> Headline:
    """Build the headline about the most urgent state that any failure group has."""
    counts = Counter[FailureState]()
    for total in report.totals:
        counts[total.state] += total.groups
    recovered, inactive, retrying = (
        counts[state] for state in (FailureState.RECOVERED, FailureState.INACTIVE, FailureState.RETRYING)
    )
    if report.active == 1:
        group = report.groups[0]
        title = f"{subject_name(visit, group)} has been {group.state} since "
        title += format_minute(group.first_seen_at, report.now_at)
        return Headline("dead", "bad", title, _describe_consequence(group))
    if report.active:
        parts = [
            f"{total.groups:,} {'stuck tenant' if total.state is FailureState.STUCK else f'{total.kind} failure'}"
            + ("" if total.groups == 1 else "s")
            for total in report.totals
            if total.state.is_active
        ]
        parts += [f"and {recovered:,} more ready to recover"] if recovered else []
        title = f"{'' if report.complete else 'At least '}{report.active:,} failures need attention"
        return Headline("dead", "bad", title, f"{', '.join(parts)}.")
    if recovered:
        title = f"{plural(recovered, 'failure')} {_verb_for_count(recovered)} ready to recover"
        return Headline("wait", "warn", title, "The cause seems fixed, but a backlog remains.")
    if inactive:
        title = f"{plural(inactive, 'earlier failure')} left dead letters"
        return Headline("warn", "warn", title, "Dead letters are sent again only if you recover them.")
    if not report.complete:
        return Headline("todo", "warn", "The backlog is not fully assessed", "")
    title = f"{plural(retrying, 'brief failure')} {_verb_for_count(retrying)} being retried"
    return Headline("retry", "off", title, "Retries are automatic. Failures that persist are listed as failing.")


def _describe_consequence(group: FailureGroup) -> str:
    """Explain how a failure affects deliveries."""
    if group.state is FailureState.STUCK:
        return "Its due deliveries do not start, although a worker could run them."
    retry_text = "Deliveries are retried until they run out of attempts or expire, and then become dead letters."
    if group.kind is not FailureKind.DESTINATION:
        return retry_text if group.waiting else "Dead letters are sent again only if you recover them."
    if group.category == Category.CREDENTIAL_REFUSED:
        return f"The destination rejects our credentials. {retry_text}"
    if group.category in REJECTION_CATEGORIES:
        return "This is a permanent failure, so new deliveries are dead-lettered on their first attempt."
    if group.category in _AMBIGUOUS_CATEGORIES:
        return f"These attempts may have taken effect. {retry_text}"
    return retry_text
