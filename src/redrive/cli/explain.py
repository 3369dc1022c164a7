"""Terminal formatting of the ledger's status, pauses and timeline entries."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from rich.text import Text

from redrive.cli.gates import gate_text
from redrive.cli.health_output import headline, progress_headline
from redrive.cli.output import escape_controls, format_ago, format_count, format_utc
from redrive.domain.outcome import OutcomeKind
from redrive.insight import capacity
from redrive.insight.explanation import ExplanationInput as ExplanationInput
from redrive.insight.explanation import describe, last_result
from redrive.insight.explanation import format_attempt_result as format_attempt_result
from redrive.insight.failures.records import FailureGroup, FailureReport
from redrive.insight.reasons import StateReason
from redrive.ledger.records import (
    Count,
    DeadLetterView,
    DeliveryView,
    PauseView,
    StatusView,
    TimelineEntry,
)

_NAMED_FAILURES: Final = 3
"""Number of failures that the first line of ``redrive status`` names."""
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


def explain(known: ExplanationInput) -> str:
    """Explain a delivery's state as ``cause | next step``."""
    reasons = [StateReason("paused", pause_text(pause, known.names, known.now)) for pause in known.paused]
    if known.served is False:
        reasons.append(
            StateReason("no_worker", f"no worker runs handler {known.view.handler}; start one with redrive up")
        )
    return str(describe(replace(known, reasons=known.reasons or reasons)))


def format_last_result(view: DeliveryView | DeadLetterView) -> str:
    """Format the last attempt's result for a list."""
    return last_result(view)


def pause_text(pause: PauseView, names: Mapping[str, str], now: int) -> str:
    """Format a pause: ``destination orders is paused by ada since ... until ...: reason``."""
    subject = gate_text(pause.kind, pause.name, names)
    until = "resumed" if pause.until_at is None else f"{format_utc(pause.until_at)} ({format_ago(pause.until_at, now)})"
    since = f"{format_utc(pause.paused_at)} ({format_ago(pause.paused_at, now)})"
    age = "; expiry is suspended" if pause.age == "stop" else ""
    return f'{subject} is paused by {pause.actor} since {since} until {until}: "{pause.reason}"{age}'


def explain_status(view: StatusView, names: Mapping[str, str] | None = None, closed: Sequence[str] = ()) -> str:
    """Summarize a status without its blockers, as ``cause | next step``. API servers before 0.7.0 provide no more.

    ``names`` maps destination IDs to names. ``closed`` has one description per blocked scope in ``view.closed``.
    """
    problem = describe_status_problem(view, names or {}, closed)
    return progress_headline(view) if problem is None else headline(view, problem, "see why: redrive why")


def describe_status_problem(view: StatusView, names: Mapping[str, str], closed: Sequence[str]) -> str | None:
    """Return the first problem that the fields of a status show, for :func:`explain_status`."""
    if not view.workers and (view.due.count or view.expired_leases):
        return "stopped: no worker is running"
    held = view.held.count - view.held_in_order.count
    problems = [
        *(f"partly stopped: no running worker executes {item.handler}" for item in view.unclaimed if view.workers),
        *(
            f"{'partly ' * (pause.kind != 'all')}stopped: {pause_text(pause, names, view.now_at)}"
            for pause in view.pauses
        ),
        *(f"partly stopped: stuck past the timeout: {handler}" for handler in view.stuck_handlers),
        *map(capacity.describe_overload, view.overloads),
        *([f"partly held: {held:,} on hold"] if held and (view.disabled or view.held_singly.count) else []),
        *(f"partly stopped: {text}" for text in closed if view.due.count),
    ]
    return next(iter(problems), None)


def explain_failures(report: FailureReport, view: StatusView) -> str:
    """Summarize the failing and stuck groups, of which there must be one, as ``cause | next step``."""
    active = [group for group in report.groups if group.state.is_active][:_NAMED_FAILURES]
    text = "; ".join(f"{group.subject} {group.cause}" for group in active)
    if report.active > len(active):
        text += f"; and {report.active - len(active):,} more"
    if view.dead_letters_open.count:
        text += f"; {format_count(view.dead_letters_open, 'open dead letter')}"
    if view.dispositions["waiting"].count and not view.workers:
        text += "; no worker is running"
    return f"failing: {text} | see why: redrive failures{f' {active[0].id}' if report.active == 1 else ''}"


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
