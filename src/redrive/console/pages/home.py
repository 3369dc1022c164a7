"""The overview page: a headline, the current failures, the statistics and the throughput."""

from collections import Counter
from collections.abc import Collection
from datetime import UTC
from typing import Final, NamedTuple

from starlette.responses import Response

from redrive.console.blocker_table import build_rows, without_failure_rows
from redrive.console.current_alerts import AlertList, is_tenant_destination, list_alerts, without_duplicates
from redrive.console.failure_table import build_table, subject_name
from redrive.console.filters import WINDOWS
from redrive.console.formatting import (
    HEALTH_BADGES,
    REJECTING_BADGE,
    REJECTION_CATEGORIES,
    Badge,
    capitalize_first,
    describe_failure,
    format_duration,
    format_minute,
    format_relative_time,
    plural,
)
from redrive.console.pages.limits import tenant_limits
from redrive.console.request_context import UserContext
from redrive.console.stopped_replays import list_stopped
from redrive.console.time_charts import overall_throughput
from redrive.domain.instants import is_age
from redrive.domain.outcome import Category
from redrive.health.blockers.dead_work import find_unacknowledged
from redrive.health.blockers.records import BlockerCode, BlockerSeverity, BlockerTotal, WorkBlocker
from redrive.health.failures.records import FailureGroup, FailureKind, FailureReport, FailureState
from redrive.health.overview import Overview
from redrive.health.situation import DestinationSummary, HealthLevel, OverallStatus, SystemSummary
from redrive.ledger.queries.criteria import NO_DESTINATION_LABEL
from redrive.ledger.records import PauseView
from redrive.ledger.times import read_past

_MAX_BLOCKERS: Final = 4
_AMBIGUOUS_CATEGORIES: Final = frozenset(
    {"timeout_sent", "connection_lost", "bad_response", "http_gateway", "worker_lost", "shutdown"}
)


class Headline(NamedTuple):
    """A page's status summary: icon, colour class, title and explanation."""

    icon: str
    tone: str
    title: str
    lead: str


def show(visit: UserContext) -> Response:
    """Render the overview page."""
    since = visit.param("since") or "1h"
    now = visit.now
    window_us = max(1, now - (read_past(since, now, "since", zone=UTC) or 0))
    summary = Overview(visit.app.ledger).brief_summary(tenant=visit.tenant)
    report, health = summary.failures, summary.health
    leading = _leading_blocker(summary)
    listed = list(filter(_is_listed, health.blockers))
    others = [blocker for blocker in without_failure_rows(listed, report) if blocker is not leading]
    unlisted = sum(total.blockers for total in health.totals if _is_listed(total)) - len(listed)
    unacknowledged = _unacknowledged_failures(visit, report)
    groups = sorted(
        report.groups,
        key=lambda group: (not _is_failing_job(group), not (group.state.is_active or group.id in unacknowledged)),
    )
    failures_first = _has_failing_jobs(summary) and any(map(is_tenant_destination, others))
    pause = _pause_of(summary, leading)
    throughput = overall_throughput(visit, window_us)
    current = AlertList([])
    if visit.actor.is_unrestricted:  # an alert can name any tenant
        current = list_alerts(visit.app.ledger, visit.background_queries, health, visit.tenant)
    return visit.page(
        "home.html",
        "home",
        "Overview",
        told={str(pause.number)} if pause else set(),  # the headline covers this pause, so it gets no banner
        alerts=without_duplicates(current.alerts, report),
        may_lack_surges=current.may_lack_surges,
        found=summary,
        leading=None if leading is None else build_rows(visit, [leading], summary.now_at)[0],
        blockers=build_rows(visit, others[:_MAX_BLOCKERS], summary.now_at),
        omitted_blockers=unlisted + len(others[_MAX_BLOCKERS:]),
        headline=headline(visit, summary, unacknowledged),
        failures=build_table(visit, report, groups, report.total, unacknowledged),
        failures_first=failures_first,
        stopped_replays=list_stopped(visit),
        throughput=throughput,
        since=since,
        period=f"in the {WINDOWS.get(since, f'last {since}')}" if is_age(since) else f"since {since}",
        windows=WINDOWS,
        paused=pause,
        tenants=sorted(visit.actor.tenants or ()),
        tenant=visit.tenant,
        limits=[] if visit.tenant is None else tenant_limits(visit, visit.tenant),
    )


def _unacknowledged_failures(visit: UserContext, report: FailureReport) -> set[str]:
    """Return the IDs of the groups that need attention only because of unacknowledged dead letters."""
    groups = [group for group in report.groups if group.dead and not group.state.is_active]
    return visit.app.ledger.read_sync(lambda tx: find_unacknowledged(tx, visit.tenant, groups)) if groups else set()


def _leading_blocker(summary: SystemSummary) -> WorkBlocker | None:
    """Return the most severe problem, unless the table of failure groups presents it."""
    problems = summary.health.problems if summary.cause is not OverallStatus.EMPTY else []
    problems = [blocker for blocker in problems if blocker.code is not BlockerCode.DEAD_LETTERS]
    if _has_failing_jobs(summary):
        problems = [blocker for blocker in problems if not is_tenant_destination(blocker)]
    return problems[0] if problems and not problems[0].code.is_failure else None


def _is_failing_job(group: FailureGroup) -> bool:
    """Return whether a group is an ongoing failure of the team's own Python or HTTP jobs."""
    return group.kind is not FailureKind.DESTINATION and group.state is FailureState.FAILING


def _has_failing_jobs(summary: SystemSummary) -> bool:
    return any(map(_is_failing_job, summary.failures.groups))


def _is_listed(blocker: WorkBlocker | BlockerTotal) -> bool:
    """Leave out the failures, which have their own table, and the endpoints that customers have disabled."""
    return not blocker.code.is_failure and (blocker.code, blocker.severity) != (
        BlockerCode.DISABLED,
        BlockerSeverity.INFO,
    )


def _pause_of(summary: SystemSummary, blocker: WorkBlocker | None) -> PauseView | None:
    if blocker is None or blocker.code is not BlockerCode.PAUSED:
        return None
    return next((pause for pause in summary.pauses if (pause.kind, pause.name) == (blocker.scope, blocker.name)), None)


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


def headline(visit: UserContext, found: SystemSummary, unacknowledged: Collection[str] = ()) -> Headline:
    """Summarize the overall status."""
    now, due = found.now_at, found.due
    due_text = plural(due.count, "delivery") if not due.more else f"{due} deliveries"
    oldest_text = "" if found.oldest_due_us is None else f", the oldest for {format_duration(found.oldest_due_us)}"
    if found.cause is OverallStatus.EMPTY:
        ready_text = f"The ledger is ready, with {plural(found.workers, 'worker')} running."
        return Headline("todo", "", "No deliveries yet", ready_text)
    if (blocker := _leading_blocker(found)) is not None:
        return _blocker_headline(visit, blocker, now)
    if found.failures.total or not found.failures.complete:
        return _failures_headline(visit, found.failures, unacknowledged)
    if found.cause is OverallStatus.WAITS:
        title = f"{due_text} {_verb_for_count(due.count)} due{oldest_text}"
        return Headline("wait", "warn", title, "The backlog is waiting for a limit or a free worker.")
    if found.cause is OverallStatus.DYING:
        title = f"Running, with {plural(found.dead, 'open dead letter')}"
        return Headline(
            "ok", "off", title, "Due deliveries are being processed. Dead letters are sent only if you replay them."
        )
    if found.health.problems:
        return _blocker_headline(visit, found.health.problems[0], now)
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
    if visit.pauses:
        return Headline("pause", "warn", f"Running, with {plural(len(visit.pauses), 'active pause')}", lead)
    return Headline("ok", "off", "Everything is running normally", lead)


def _blocker_headline(visit: UserContext, blocker: WorkBlocker, now: int) -> Headline:
    (row,) = build_rows(visit, [blocker], now)
    count = blocker.waiting
    affected = f" {count} {_verb_for_count(count.count, 'delivery is', 'deliveries are')} affected."
    return Headline(row.badge.icon, row.badge.tone, row.title, f"{row.summary}.{affected if count.count else ''}")


def _verb_for_count(count: int, singular: str = "is", plural_form: str = "are") -> str:
    return singular if count == 1 else plural_form


def format_backlog(one: DestinationSummary) -> str:
    """Format a backlog as ``1 delivery is waiting`` or ``640 deliveries or more are waiting``."""
    if one.more:
        return f"{plural(one.waits, 'delivery')} or more are waiting"
    return f"{plural(one.waits, 'delivery')} {_verb_for_count(one.waits)} waiting"


def _failures_headline(visit: UserContext, report: FailureReport, unacknowledged: Collection[str]) -> Headline:
    """Build the headline about the most urgent state that any failure group has."""
    counts = Counter[FailureState]()
    for total in report.totals:
        counts[total.state] += total.groups
    replayed = [group for group in report.groups if group.in_replay and not group.state.is_active]
    counts.subtract(group.state for group in replayed)
    unacknowledged = set(unacknowledged).difference(group.id for group in replayed)
    recovered, inactive, retrying = (
        counts[state] for state in (FailureState.RECOVERED, FailureState.INACTIVE, FailureState.RETRYING)
    )
    dead_states = Counter(group.state for group in report.groups if group.id in unacknowledged)
    if report.active == 1 and not unacknowledged:
        group = report.groups[0]
        title = f"{subject_name(visit, group)} has been {group.state} since "
        title += format_minute(group.first_seen_at, report.now_at)
        return Headline("dead", "bad", title, _describe_consequence(group))
    if report.active or dead_states.keys() - {FailureState.RECOVERED}:
        parts = [
            f"{total.groups:,} {'stuck tenant' if total.state is FailureState.STUCK else f'{total.kind} failure'}"
            + ("" if total.groups == 1 else "s")
            for total in report.totals
            if total.state.is_active
        ]
        parts += [f"{len(unacknowledged):,} with unacknowledged dead letters"] if unacknowledged else []
        recovered -= dead_states[FailureState.RECOVERED]
        parts += [f"and {recovered:,} more ready to recover"] if recovered else []
        count = report.active + len(unacknowledged)
        is_exact = report.complete and (len(report.groups) == report.total or not unacknowledged)
        verb = _verb_for_count(count, "needs", "need")
        title = f"{'' if is_exact else 'At least '}{plural(count, 'failure')} {verb} attention"
        return Headline("dead", "bad", title, f"{', '.join(parts)}.")
    if recovered:
        title = f"{plural(recovered, 'failure')} {_verb_for_count(recovered)} ready to recover"
        return Headline("wait", "warn", title, "The cause seems fixed, but a backlog remains.")
    if replayed:
        title = f"{plural(len(replayed), 'failure')} {_verb_for_count(len(replayed))} waiting for a replay"
        return Headline("todo", "warn", title, "The dead letters are already in a replay, which has yet to send them.")
    if inactive:
        title = f"{plural(inactive, 'failure')} left dead letters"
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
