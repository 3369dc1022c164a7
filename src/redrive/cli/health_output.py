"""Terminal formatting of the health report."""

from collections.abc import Iterable, Sequence
from typing import Final

from redrive.cli.output import format_ago, format_count, plural
from redrive.cli.session import CliSession
from redrive.errors import Forbidden
from redrive.health.blockers.records import BlockerCode, BlockerSeverity, HealthReport, WorkBlocker
from redrive.ledger.records import format_span
lazy from redrive.ledger.stats.status import StatusView

_MAX_NOTES: Final = 3
"""Number of blockers that are listed although they need no action."""
_MAX_IDLE_PAUSES: Final = 10
"""Number of pauses that are listed although no work was found behind them."""
_CONDITIONS: Final = {
    BlockerCode.FAILING: "failing",
    BlockerCode.SLOWED: "slowed",
    BlockerCode.OVERLOAD: "overloaded",
    BlockerCode.DISABLED: "partly held",
    BlockerCode.HELD: "partly held",
}


def read_health(session: CliSession, tenant: str | None = None) -> HealthReport | None:
    """Return the health report, or None if the user is limited to some event types."""
    try:
        return session.backend().insight.health(tenant=tenant)
    except Forbidden:
        return None


def status_headline(view: StatusView, report: HealthReport) -> str:
    """Summarize the most severe blocker, or else the progress, as ``condition: cause | next step``."""
    problems = [blocker for blocker in report.problems if blocker.code is not BlockerCode.DEAD_LETTERS]
    if not problems:
        return progress_headline(view)
    first = problems[0]
    condition = _CONDITIONS.get(first.code, "stopped" if first.scope == "all" else "partly stopped")
    return headline(view, f"{condition}: {first.summary}{_affected(first)}", first.next_step)


def progress_headline(view: StatusView) -> str:
    """Summarize a ledger in which nothing is blocked."""
    waiting, running = view.dispositions["waiting"], view.dispositions["leased"]
    if view.due.count:
        age_us = view.oldest_due_us or 0
        age_us -= age_us % 1_000_000 if age_us >= 10_000_000 else 0
        oldest = f", the oldest for {format_span(age_us)}" if age_us else ""
        return headline(view, f"working: {view.due} due{oldest}, {plural(len(view.workers), 'worker')}")
    if waiting.count or running.count:
        pending = f"{waiting} {'waiting' if view.held.count else 'scheduled for later'}, {running} running"
        if view.held_in_order.count:
            pending = f"{waiting} waiting, of which {view.held_in_order} for a lock or sequence"
        return headline(
            view, f"on time: {pending}", None if view.workers else "no worker is running; start one: redrive up"
        )
    if view.dead_letters_open.count:
        return headline(view, "idle: no pending deliveries")
    if view.accepted.count:
        return headline(view, "idle: all deliveries have finished")
    return headline(
        view, "empty: no deliveries yet", "to add one, see redrive publish --help or redrive enqueue --help"
    )


def headline(view: StatusView, cause: str, next_step: str | None = None) -> str:
    """Join a cause, the number of open dead letters and the next step."""
    if view.dead_letters_open.count:
        cause += f"; {format_count(view.dead_letters_open, 'open dead letter')}"
        next_step = next_step or "see why: redrive failures"
    return f"{cause} | {next_step or 'nothing to do'}"


def describe_blocker(blocker: WorkBlocker, now: int) -> str:
    """Format a blocker with the work behind it, its age and its remedy."""
    start = "" if " since " in blocker.summary else f"; began {format_ago(blocker.since_at, now)}"
    return f"{blocker.summary}{_affected(blocker)}{start}; {blocker.next_step}"


def blocker_rows(report: HealthReport, blockers: Sequence[WorkBlocker]) -> Iterable[tuple[str, str]]:
    """Yield a (severity, text) row for some of a report's blockers, and count the problems that the report omits."""
    notes = [blocker for blocker in blockers if blocker.severity is BlockerSeverity.INFO]
    idle_pauses = [blocker for blocker in blockers if blocker.code is BlockerCode.PAUSED and not blocker.waiting.count]
    omitted = idle_pauses[_MAX_IDLE_PAUSES:]
    for blocker in [blocker for blocker in blockers if blocker not in (*notes[_MAX_NOTES:], *omitted)]:
        yield blocker.severity.value, describe_blocker(blocker, report.now_at)
    total = sum(total.blockers for total in report.totals if total.severity is not BlockerSeverity.INFO)
    if blockers and (unlisted := total - len(report.problems) + len(omitted)) > 0:
        yield "blockers", f"and {unlisted:,} more; narrow them with redrive why --tenant NAME"


def _affected(blocker: WorkBlocker) -> str:
    is_counted = blocker.waiting.count and blocker.code not in (BlockerCode.DEAD_LETTERS, BlockerCode.OVERLOAD)
    return f"; {format_count(blocker.waiting, 'delivery')} affected" if is_counted else ""
