"""The console's titles and links for blockers."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from redrive.console.formatting import Badge, capitalize_first, format_minute, shorten_timestamps
from redrive.console.request_context import UserContext
from redrive.health.blockers.records import BlockerCode, BlockerSeverity, WorkBlocker
from redrive.health.failures.records import FailureReport

_TITLES: Final = {
    BlockerCode.LEDGER_COPIED: "The ledger has been a copy on which no worker starts",
    BlockerCode.NO_WORKER: "No worker is running, and work has been due",
    BlockerCode.HANGING: "{} has been hanging",
    BlockerCode.UNSERVED: "{} has had no worker",
    BlockerCode.SEQUENCE_STOPPED: "{} has been stopped",
    BlockerCode.SECRETS_EXPIRED: "{} has had no valid signing secret",
    BlockerCode.UNREACHABLE: "{} has lost a wake-up, with work waiting",
    BlockerCode.NOT_STARTING: "{} has had deliveries waiting to start",
    BlockerCode.EXPIRING: "{} has had all its jobs expire",
    BlockerCode.SCHEDULE_STUCK: "{} has been missing its scheduled runs",
    BlockerCode.REPLAY_HALTED: "A replay has been halted",
    BlockerCode.UNSENT: "{} has been missing events that were meant for it",
    BlockerCode.ROWS_REMAIN: "{} has been leaving expired rows",
    BlockerCode.SWEEP_REFUSED: "{} has been unable to sweep",
    BlockerCode.PAUSED: "{} has been paused",
    BlockerCode.ERASURE_OVERDUE: "{} has had data overdue for erasure",
    BlockerCode.NOT_CONSUMED: "{} has had messages left in a broker",
    BlockerCode.MAINTENANCE_FAILING: "A background task has been failing",
    BlockerCode.OVERLOAD: "{} has been overloaded",
    BlockerCode.CONCURRENCY: "{} has been at its concurrency limit",
    BlockerCode.RATE: "{} has been at its rate limit",
    BlockerCode.DISABLED: "{} has been disabled",
    BlockerCode.HELD: "{} has had deliveries on hold",
    BlockerCode.BREAKER_OPEN: "The circuit breaker for {} has been open",
    BlockerCode.THROTTLED: "{} has been rate limiting us",
    BlockerCode.FAILING: "{} has been failing",
    BlockerCode.SLOWED: "{} has had its failing jobs slowed",
    BlockerCode.DEAD_LETTERS: "Dead letters have been open",
}
_BADGES: Final = {
    BlockerSeverity.INCIDENT: Badge("dead", "bad", "incident"),
    BlockerSeverity.WARNING: Badge("warn", "warn", "warning"),
    BlockerSeverity.INFO: Badge("wait", "", "info"),
}


class BlockerRow(NamedTuple):
    """A blocker as the console shows it."""

    blocker: WorkBlocker
    badge: Badge
    title: str
    summary: str
    link: tuple[str, str] | None
    """The label and path of the page on which to act."""


def without_failure_rows(blockers: Iterable[WorkBlocker], report: FailureReport) -> list[WorkBlocker]:
    """Leave out the blockers that the table of failure groups shows: failures, dead letters and stuck tenants."""
    stuck = {("tenant", group.name, str(group.stuck_reason)) for group in report.groups if group.stuck_reason}
    return [
        blocker
        for blocker in blockers
        if not blocker.code.is_failure and (blocker.scope, blocker.name, blocker.code) not in stuck
    ]


def build_rows(visit: UserContext, blockers: Iterable[WorkBlocker], now: int) -> list[BlockerRow]:
    """Prepare blockers for display."""
    return [
        BlockerRow(
            blocker=blocker,
            badge=_BADGES[blocker.severity],
            title=_title(visit, blocker, now),
            summary=capitalize_first(shorten_timestamps(blocker.summary, now)),
            link=_link(visit, blocker),
        )
        for blocker in blockers
    ]


def _title(visit: UserContext, blocker: WorkBlocker, now: int) -> str:
    return f"{_TITLES[blocker.code].format(_subject(visit, blocker))} since {format_minute(blocker.since_at, now)}"


def _subject(visit: UserContext, blocker: WorkBlocker) -> str:
    if blocker.scope == "destination":
        return visit.destination_label(blocker.name)
    if blocker.scope == "all":
        return "Everything" if blocker.code is BlockerCode.PAUSED else "Shared work"
    return f"{capitalize_first(blocker.scope)} {blocker.name}"


def _link(visit: UserContext, blocker: WorkBlocker) -> tuple[str, str] | None:
    if blocker.code is BlockerCode.HANGING and blocker.scope == "handler" and visit.actor.is_unrestricted:
        return "View the live stack", f"/handlers/{blocker.name}"
    if blocker.code is BlockerCode.REPLAY_HALTED:
        return "View the replays", "/redrives"
    if blocker.scope == "destination" and (blocker.tenant is not None or visit.actor.is_unrestricted):
        return f"View {visit.destination_label(blocker.name)}", f"/destinations/{blocker.name}"
    if blocker.delivery is None:
        return ("View the schedules", "/schedules") if blocker.code is BlockerCode.SCHEDULE_STUCK else None
    label = "View the dead letter" if blocker.code is BlockerCode.SEQUENCE_STOPPED else "View a delivery"
    return label, f"/deliveries/{blocker.delivery}"
