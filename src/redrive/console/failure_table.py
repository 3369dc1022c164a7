"""The table of failure groups that several pages show. The macros in ``failure_table.html`` draw it."""

from collections.abc import Collection, Mapping, Sequence
from http import HTTPStatus
from typing import Final, NamedTuple

from redrive.console.formatting import Badge, capitalize_first, format_minute
from redrive.console.request_context import UserContext
from redrive.console.time_charts import stacked_bars
from redrive.domain.actor import Role
from redrive.domain.handlers import is_http_job
from redrive.domain.internal import NO_OWNER
from redrive.domain.outcome import Category
from redrive.domain.services import is_wrong_success
from redrive.health.failures.records import FailureGroup, FailureKind, FailureReport, FailureState, trend_label
from redrive.health.failures.survey import MAX_GROUPS
from redrive.health.situation import DestinationSummary
from redrive.ledger.limits.pauses import limit_scope_of

_MAX_ROWS: Final = 10
"""Number of rows, and of folded rows, on a page that is not the list of failures."""
_MAX_REASON: Final = 200
_BADGES: Final = {
    FailureState.FAILING: Badge("dead", "bad", "failing"),
    FailureState.STUCK: Badge("halt", "bad", "stuck"),
    FailureState.RECOVERED: Badge("ok", "ok", FailureState.RECOVERED.label),
    FailureState.INACTIVE: Badge("off", "off", FailureState.INACTIVE.label),
    FailureState.RETRYING: Badge("retry", "off", "retrying"),
}
_UNACKNOWLEDGED_BADGE: Final = Badge("dead", "bad", "unacknowledged")
_IN_REPLAY_BADGE: Final = Badge("todo", "warn", "in a replay")
_CHECK_HINTS: Final[Mapping[str, str]] = {
    Category.CREDENTIAL_REFUSED: "’s credentials and signing secret",
    Category.DNS: "’s hostname",
    Category.TLS: "’s certificate",
    Category.GONE: "’s URL",
    Category.HTTP_3XX: "’s URL",
}
"""Endings for "check the receiver", by failure category."""


class FailureRow(NamedTuple):
    """A failure group with its links. A link is None if the user may not follow it."""

    group: FailureGroup
    badge: Badge
    subject_url: str | None
    recovery_note: str
    """The reason to recover now, if there is one."""
    hint: str
    """The receiver setting to check, if the cause suggests one."""
    bars: Sequence[tuple[str, str]]
    trend: str | None
    pause_url: str | None
    pause_reason: str
    resume_url: str | None


class FailureTable(NamedTuple):
    """The rows to show, the transient ones to fold, and the number of groups that neither includes."""

    report: FailureReport
    rows: Sequence[FailureRow]
    folded: Sequence[FailureRow]
    omitted: int


def receiver_hint(category: str | None, status: int | None) -> str:
    """Return the words that complete "Check the receiver", such as "’s URL" after a 404, or an empty string."""
    is_wrong_url = status == HTTPStatus.NOT_FOUND or is_wrong_success(category, status)
    return "’s URL" if is_wrong_url else _CHECK_HINTS.get(category or "", "")


def subject_name(visit: UserContext, group: FailureGroup) -> str:
    """Name a group's subject at the start of a sentence: ``Handler mail``."""
    if group.task:
        return capitalize_first(group.subject)
    name = visit.destination_label(group.destination) if group.destination in visit.destinations else group.name
    return f"{capitalize_first(group.kind)} {name}"


def build_row(visit: UserContext, group: FailureGroup) -> FailureRow:
    """Add the links and texts that the user needs to act on a group."""
    page = {
        FailureKind.DESTINATION: f"/destinations/{group.destination}",
        FailureKind.HANDLER: f"/handlers/{group.name}",
        FailureKind.TENANT: "/tenants",
    }[group.kind]
    may_open = visit.actor.is_unrestricted or (visit.event_types is None and group.kind is not FailureKind.HANDLER)
    may_pause = may_open and visit.has_role(Role.OPERATOR) and group.state is not FailureState.STUCK
    is_tenant = group.kind is FailureKind.TENANT
    tenant = group.tenant if is_tenant or visit.link_params else None
    hint = receiver_hint(group.category, group.status) if group.destination and group.state.is_active else ""
    reason = f"{group.cause[:_MAX_REASON]} since {format_minute(group.first_seen_at, visit.now)}"
    return FailureRow(
        group,
        _IN_REPLAY_BADGE if group.in_replay and not group.state.is_active else _BADGES[group.state],
        subject_url=visit.href("/" if is_tenant else page, tenant=tenant) if may_open else None,
        recovery_note=_recovery_note(group),
        hint=hint and f"Check the receiver{hint}",
        bars=stacked_bars([(0, count) for count in group.series]),
        trend=trend_label(group),
        pause_url=visit.href(f"{page}/pause", tenant=tenant)
        if may_pause and not (group.paused or group.is_imported)
        else None,
        pause_reason=reason,
        resume_url=_resume_url(visit, group) if may_pause and group.paused else None,
    )


def _resume_url(visit: UserContext, group: FailureGroup) -> str:
    """Link to the subject's own pause, or to all pauses if a wider one applies."""
    if any(limit_scope_of(pause) == group.gate for pause in visit.pauses):
        return visit.href("/pauses", scope=group.kind, name=group.gate.name)
    return visit.href("/pauses")


def _recovery_note(group: FailureGroup) -> str:
    if not group.can_recover:
        return ""
    if group.new_version is not None:
        return f"Version {group.new_version} was deployed"
    if group.kind is not FailureKind.DESTINATION:
        return "Deliveries succeed again"
    return f"The destination is back: {'a test' if group.tested_at else 'a delivery'} succeeded"


def build_table(
    visit: UserContext,
    report: FailureReport,
    groups: Sequence[FailureGroup],
    total: int,
    unacknowledged: Collection[str] = (),
) -> FailureTable:
    """Build a short table from the most urgent of ``total`` groups, and highlight the ``unacknowledged`` IDs."""
    transient = {group.id for group in groups if group.state is FailureState.RETRYING}.difference(unacknowledged)
    listed = [group for group in groups if group.id not in transient][:_MAX_ROWS]
    folded = [group for group in groups if group.id in transient][:_MAX_ROWS]
    rows, folded_rows = ([build_row(visit, group) for group in part] for part in (listed, folded))
    for index, group in enumerate(listed):
        if group.id in unacknowledged and group.state is not FailureState.RECOVERED and not group.in_replay:
            rows[index] = rows[index]._replace(badge=_UNACKNOWLEDGED_BADGE)
    return FailureTable(report, rows, folded_rows, total - len(rows) - len(folded_rows))


def handler_failures(visit: UserContext, handler: str) -> FailureTable:
    """Return the table of one handler's failures."""
    report = visit.app.failures.list(limit=MAX_GROUPS, actor=visit.actor)
    groups = [group for group in report.groups if group.handler == handler]
    return build_table(visit, report, groups, len(groups))


def destination_failures(visit: UserContext, health: DestinationSummary) -> FailureTable | None:
    """Return the table of a registered destination's failures, or None if it is known to have none."""
    if health.tenant is None or (health.assessed and health.failure_state is None):
        return None
    report = visit.app.failures.list(tenant=health.tenant or None, limit=MAX_GROUPS, actor=visit.actor)
    if health.tenant == NO_OWNER:
        groups = [group for group in report.groups if is_http_job(group.handler or "")]
    else:
        groups = [group for group in report.groups if group.destination == health.destination]
    return build_table(visit, report, groups, len(groups))
