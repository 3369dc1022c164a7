"""Terminal formatting of the ledger's status, pauses and timeline entries."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from rich.text import Text

from redrive.cli.gates import gate_options
from redrive.cli.output import escape_controls, format_ago, format_count, format_utc, plural
from redrive.domain.outcome import OutcomeKind
from redrive.insight import capacity
from redrive.insight.explanation import ExplanationInput as ExplanationInput
from redrive.insight.explanation import describe, last_result
from redrive.insight.explanation import format_attempt_result as format_attempt_result
from redrive.insight.failures.records import FailureGroup, FailureReport
from redrive.insight.pools import worker_command
from redrive.insight.reasons import StateReason
from redrive.ledger.limits.gates import GateView
from redrive.ledger.records import (
    Count,
    DeadLetterView,
    DeliveryView,
    PauseView,
    StatusView,
    TimelineEntry,
    format_span,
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


class _Diagnosis(NamedTuple):
    """The ledger's condition, and the action that it requires, if any."""

    cause: str
    next_step: str | None = None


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
    subject = "everything" if pause.kind == "all" else f"{pause.kind} {names.get(pause.name, pause.name)}"
    until = "resumed" if pause.until_at is None else f"{format_utc(pause.until_at)} ({format_ago(pause.until_at, now)})"
    since = f"{format_utc(pause.paused_at)} ({format_ago(pause.paused_at, now)})"
    age = "; expiry is suspended" if pause.age == "stop" else ""
    return f"{subject} is paused by {pause.actor} since {since} until {until}: {pause.reason}{age}"


def explain_status(view: StatusView, names: Mapping[str, str] | None = None, closed: Sequence[str] = ()) -> str:
    """Summarize the ledger's most serious problem as ``cause | next step``.

    ``names`` maps destination IDs to names. ``closed`` has one description per blocked scope in ``view.closed``.
    """
    names = names or {}
    diagnosis = (
        _diagnose_no_worker(view, names)
        or _diagnose_unclaimed(view)
        or _diagnose_pause(view, names)
        or _diagnose_capacity(view)
        or _diagnose_held(view)
        or _diagnose_blocked(view, names, closed)
        or _diagnose_progress(view)
    )
    dead_letters = format_count(view.dead_letters_open, "open dead letter") if view.dead_letters_open.count else ""
    if diagnosis is None and not dead_letters:
        if view.accepted.count:
            return "idle: all deliveries have finished | nothing to do"
        return "empty: no deliveries yet | add one with redrive publish or redrive enqueue"
    cause, next_step = diagnosis or _Diagnosis("idle: no pending deliveries")
    if dead_letters:
        return f"{cause}; {dead_letters} | {next_step or 'see why: redrive dead count'}"
    return f"{cause} | {next_step or 'nothing to do'}"


def _diagnose_no_worker(view: StatusView, names: Mapping[str, str]) -> _Diagnosis | None:
    if view.workers or not (view.expired_leases or view.due.count):
        return None
    if view.expired_leases:
        cause = f"stopped: {plural(view.expired_leases, 'attempt')} lost their worker, and none is running"
    else:
        cause = f"stopped: {_due_text(view)}, and no worker is running"
    if not view.pauses:
        return _Diagnosis(cause, "start one: redrive up")
    summary, resume_command = _summarize_pauses(view, names)
    return _Diagnosis(f"{cause}; {summary}", f"start one: redrive up, and end the pause: {resume_command}")


def _diagnose_unclaimed(view: StatusView) -> _Diagnosis | None:
    if not (view.unclaimed and view.workers):
        return None
    unclaimed = ", ".join(
        f"{item.handler} (envelope {item.envelope_version}){f' in pool {item.pool}' if item.pool else ''}, "
        f"for which {_waiting_text(item.waiting)}"
        for item in view.unclaimed
    )
    pools = [item.pool for item in view.unclaimed if item.pool]
    command = f": {worker_command(pools)}" if pools else ""
    return _Diagnosis(f"partly stopped: no running worker executes {unclaimed}", f"start one that does{command}")


def _diagnose_pause(view: StatusView, names: Mapping[str, str]) -> _Diagnosis | None:
    if not view.pauses:
        return None
    summary, resume_command = _summarize_pauses(view, names)
    severity = "stopped" if any(pause.kind == "all" for pause in view.pauses) else "partly stopped"
    return _Diagnosis(f"{severity}: {summary}", f"end it with: {resume_command}")


def _diagnose_capacity(view: StatusView) -> _Diagnosis | None:
    if view.stuck_handlers:
        stuck = ", ".join(f"{name} ({plural(count, 'attempt')})" for name, count in view.stuck_handlers.items())
        return _Diagnosis(f"partly stopped: stuck past the timeout: {stuck}", "restart the worker if this persists")
    if view.overloads:
        return _Diagnosis(capacity.describe_overload(view.overloads[0]), capacity.format_remedies(view.overloads[0]))
    return None


def _diagnose_held(view: StatusView) -> _Diagnosis | None:
    by_operator, blocked = view.held_singly, view.held_in_order
    by_destination = Count(view.held.count - by_operator.count - blocked.count, view.held.more or by_operator.more)
    if blocked.more and blocked.count and not view.disabled:
        by_destination = Count(0)  # the rest are blocked too, but were not counted
    parts = []
    if by_destination.count:
        parts.append(f"{by_destination} waiting for a disabled destination")
    if by_operator.count:
        parts.append(f"{by_operator} {'is' if by_operator == Count(1) else 'are'} held by an operator")
    list_command = "redrive destination list" if by_destination.count else "redrive delivery list --held"
    return _Diagnosis(f"partly held: {', '.join(parts)}", list_command) if parts else None


def _diagnose_blocked(view: StatusView, names: Mapping[str, str], closed: Sequence[str]) -> _Diagnosis | None:
    if not (view.due.count and closed):
        return None
    more_text = f", and {view.closed_total - 1:,} more blocked" if view.closed_total > 1 else ""
    severity = "stopped" if view.closed[0].kind == "all" else "partly stopped"
    return _Diagnosis(f"{severity}: {closed[0]}{more_text}", _diagnostic_command(view.closed[0], names))


def _diagnose_progress(view: StatusView) -> _Diagnosis | None:
    if view.due.count:
        return _Diagnosis(f"working: {_due_text(view)}, {plural(len(view.workers), 'worker')}")
    waiting, running = view.dispositions["waiting"], view.dispositions["leased"]
    if not (waiting.count or running.count):
        return None
    pending = f"{waiting} scheduled for later, {running} running"
    if view.held_in_order.count:
        pending = f"{waiting} waiting, of which {view.held_in_order} for a lock or sequence"
    return _Diagnosis(f"on time: {pending}", None if view.workers else "no worker is running; start one: redrive up")


def _summarize_pauses(view: StatusView, names: Mapping[str, str]) -> tuple[str, str]:
    """Describe the global pause, or else the oldest. Also return the command that ends it."""
    pause = next((pause for pause in view.pauses if pause.kind == "all"), view.pauses[0])
    more_text = f", and {plural(len(view.pauses) - 1, 'more pause')}" if len(view.pauses) > 1 else ""
    resume_command = f"redrive resume {gate_options(pause.kind, pause.name, names)} --reason over"
    return f"{pause_text(pause, names, view.now_at)}{more_text}", resume_command


def _due_text(view: StatusView) -> str:
    oldest = f", the oldest for {format_span(_whole_seconds(view.oldest_due_us))}" if view.oldest_due_us else ""
    return f"{view.due} due{oldest}"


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
    return ", ".join(filter(None, (group.state, "paused" * group.paused, version)))


def failure_backlog(group: FailureGroup) -> str:
    """Format a failure group's counts: ``168 waiting, 2 dead``."""
    counts = {"waiting": group.waiting, "dead": group.dead}
    return ", ".join(f"{Count(count, group.more)} {label}" for label, count in counts.items() if count)


def failure_caveats(report: FailureReport) -> list[str]:
    """Return the notes that a reader needs if a report is incomplete or is not current."""
    caveats = []
    if not report.complete:
        caveats.append("only part of the backlog was examined, so failures may be missing and counts may be higher")
    if report.now_at - report.as_of_at >= _STALE_US:
        caveats.append(f"the backlog is large, and a worker counted it {format_ago(report.as_of_at, report.now_at)}")
    return caveats


def _diagnostic_command(view: GateView, names: Mapping[str, str]) -> str:
    """Return the command that shows why a limit scope is blocked."""
    if view.kind == "credential":
        return "redrive limit list"
    if view.kind != "destination":
        return "redrive why" if view.kind == "all" else f"redrive why --{view.kind} {shlex.quote(view.name)}"
    return _why_destination_command(view.name, names)


def _why_destination_command(destination: str, names: Mapping[str, str]) -> str:
    name = names.get(destination, destination)
    is_ambiguous = sum(other_name == name for other_name in names.values()) > 1  # Several tenants use this name.
    return f"redrive why --destination {shlex.quote(destination if is_ambiguous else name)}"


def _waiting_text(count: Count) -> str:
    return f"{format_count(count, 'delivery')} {'is' if count == Count(1) else 'are'} waiting"


def _whole_seconds(us: int | None) -> int:
    """Round a duration of ten seconds or more down to whole seconds, for display."""
    value = us or 0
    return value if value < 10_000_000 else value - value % 1_000_000


def entry_line(entry: TimelineEntry, now: int) -> tuple[str, str, Text]:
    """Format a timeline entry as (timestamp, relative time, description)."""
    kind = entry.kind if entry.kind != "attempt" else str(entry.facts.get("outcome", ""))
    policy = f", policy {entry.facts['policy_version']}" if "policy_version" in entry.facts else ""
    return (
        format_utc(entry.at, digits=3),
        format_ago(entry.at, now),
        Text(escape_controls(entry.text) + policy, style=_STYLES.get(kind, "")),
    )
