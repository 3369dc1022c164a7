"""Terminal formatting of failure groups, pauses and timeline entries."""

from collections.abc import Mapping
from typing import Final

from rich.text import Text

from redrive.cli.limit_scopes import limit_scope_text
from redrive.cli.output import escape_controls, format_ago, format_utc
from redrive.domain.outcome import OutcomeKind
from redrive.health.failures.records import FailureGroup, FailureReport
from redrive.ledger.records import (
    Count,
    PauseView,
    TimelineEntry,
)

_STALE_US: Final = 1_000_000
_STYLES: Final = {
    "dead_letter": "bold red",
    "held": "yellow",
    "paused": "yellow",
    "retry": "cyan",
    OutcomeKind.DELIVERED.value: "green",
    OutcomeKind.NO_OP.value: "green",
    OutcomeKind.RETRYABLE.value: "yellow",
    OutcomeKind.UNKNOWN.value: "yellow",
    OutcomeKind.PERMANENT.value: "red",
}


def pause_text(pause: PauseView, names: Mapping[str, str], now: int) -> str:
    """Format a pause: ``destination orders is paused by ada since ... until ...: reason``."""
    subject = limit_scope_text(pause.kind, pause.name, names)
    until = "resumed" if pause.until_at is None else f"{format_utc(pause.until_at)} ({format_ago(pause.until_at, now)})"
    since = f"{format_utc(pause.paused_at)} ({format_ago(pause.paused_at, now)})"
    age = "; max_age is suspended, but jobs with expires still expire" if pause.age == "stop" else ""
    return f'{subject} is paused by {pause.actor} since {since} until {until}: "{pause.reason}"{age}'


def failure_state(group: FailureGroup) -> str:
    """Format a failure group's state: ``failing, paused, new version 1.4``."""
    version = group.new_version and f"new version {group.new_version}"
    return ", ".join(filter(None, (group.state.label, "paused" * group.paused, version)))


def failure_backlog(group: FailureGroup) -> str:
    """Format a failure group's counts: ``168 waiting, 2 dead``."""
    counts = {"waiting": group.waiting, "dead": group.dead, "blocked behind them": group.blocked}
    return ", ".join(f"{Count(count, group.more)} {label}" for label, count in counts.items() if count)


def failure_caveats(report: FailureReport) -> list[str]:
    """Return the notes that a reader needs if a report is incomplete or is not current."""
    caveats = []
    if not report.complete:
        caveats.append("only part of the backlog was examined, so failures may be missing and counts may be higher")
    if report.now_at - report.as_of_at >= _STALE_US:
        caveats.append(f"the backlog is large, and a worker counted it {format_ago(report.as_of_at, report.now_at)}")
    return caveats


def entry_line(entry: TimelineEntry, now: int) -> tuple[str, str, Text]:
    """Format a timeline entry as (timestamp, relative time, description)."""
    kind = entry.kind if entry.kind != "attempt" else str(entry.facts.get("outcome", ""))
    return (
        format_utc(entry.at, digits=3),
        format_ago(entry.at, now),
        Text(escape_controls(entry.text), style=_STYLES.get(kind, "")),
    )
