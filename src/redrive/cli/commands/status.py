"""``status``: summarize the health of the ledger."""

import json
from collections.abc import Iterator, Sequence
from typing import Annotated, Any

import typer

from redrive.cli.command import command
from redrive.cli.explain import (
    failure_backlog,
    failure_caveats,
    failure_state,
)
from redrive.cli.health_output import blocker_rows, status_headline
from redrive.cli.output import format_ago, format_count, format_time, format_utc, plural
from redrive.cli.session import CliSession
from redrive.domain.internal import NO_OWNER
from redrive.domain.units import DAY
from redrive.health.blockers.records import BlockerCode, BlockerSeverity, HealthReport
from redrive.health.failures.records import FailureGroup, FailureReport, FailureState
from redrive.health.status_report import read_status
from redrive.health.storage import read_retention
from redrive.ledger import opening
from redrive.ledger.limits.admission import OVER_CEILING
from redrive.ledger.records import format_span
from redrive.ledger.stats.fleet import DueView
from redrive.ledger.stats.status import MAX_DISABLED, StatusView
lazy from redrive.cli.commands.replay_output import format_replay
lazy from redrive.cli.commands.worker import next_due
lazy from redrive.ledger.tables.replay_plans import ReplayView
lazy from redrive.operations.deliveries.records import RetentionResponse
lazy from redrive.runtime.internals import AppInternals

Due = Annotated[
    bool, typer.Option("--due", help="Show only the number of due deliveries and the next due time (a cheap query)")
]
Fail = Annotated[
    bool,
    typer.Option(
        "--fail",
        help="Exit with 5 if deliveries are stopped, failing, slowed, stuck, held or overloaded, "
        "or open dead letters are neither acknowledged nor expected",
    ),
]
_LISTED_FAILURES = 20
_LISTED_POLICIES = 5
_REPLAY_PAGE_SIZE = 500
_RECENT_PURGE_US = 8 * DAY
"""Allows for a weekly schedule."""
_STATE_ORDER = ("waiting", "leased", "delivered", "no_op", "dead", "cancelled")


@command("status", settings=("retention",), ledger_wide=True)
def status(session: CliSession, due: Due = False, fail: Fail = False) -> int:
    """Show overall health, delivery counts, queues and workers.

    The first line names the most serious problem and suggests a next step. Blockers and current failures are listed
    below it.

    For autoscaling, use --due -o json, which prints one line. Workers are needed while due + expired_leases is above 0,
    and again at next_due_at. The number of slots that they can use is startable + leased. Deliveries blocked by a
    pause, throttling or a circuit breaker are counted separately in kept_back. With --due, a nonzero exit code means
    that the query failed.

    Example: redrive status --due -o json
    """
    if due:
        _print_due(session, session.operations.due())
        return 0
    if session.api_client is None and session.selected_tenant is None:
        view, failures, health = read_status(session.app().ledger, _LISTED_FAILURES)
    else:
        view = session.operations.status()
        failures = session.backend().failures.list(limit=_LISTED_FAILURES)
        health = session.backend().insight.health()
    retention = session.operations.retention_status()
    blocks = _describe_blocks(session, view)
    explanation, is_healthy = status_headline(view, health), health.healthy
    if any(group.state is FailureState.RECOVERED and group.waiting for group in failures.groups):
        explanation = explanation.replace("| nothing to do", "| recover the backlog: redrive failures")
    queues = session.app().queue_status() if session.api_client is None else []
    headline_queue = next((queue for queue in queues if queue.problem), None) if is_healthy else None
    if headline_queue is not None:
        explanation, is_healthy = f"queue {headline_queue.summary}", False
    exit_status = 5 if fail and not is_healthy else 0
    if not session.out.is_table:
        retention_json = {"rules": retention.rules and retention.rules.as_dict(), **retention.progress.as_dict()}
        queues_json = {"queues": [queue.as_dict() for queue in queues]} if queues else {}
        additions = {"retention": retention_json, **queues_json, "failures": failures.as_dict()}
        session.out.document({**view.as_dict(), **additions, "health": health.as_dict(), "explanation": explanation})
        return exit_status
    output = session.out
    output.line(explanation, style="bold")
    facts = _status_rows(session, view, blocks)
    listed = [blocker for blocker in health.blockers if blocker.is_expected or not blocker.code.is_failure]
    facts += blocker_rows(health, listed)
    facts += [*_failure_rows(failures, health), *_retention_rows(session, view, retention)]
    facts += [("queue", queue.summary) for queue in queues if queue is not headline_queue]
    output.print_fields(facts)
    if view.workers:
        rows = [
            (
                worker.name,
                f"{worker.host}:{worker.pid}",
                _format_handlers(sorted({handler for handler, _ in worker.routes})),
                format_time(worker.seen_at, view.now_at),
            )
            for worker in view.workers
        ]
        output.table(("WORKER", "WHERE", "HANDLERS", "SEEN"), rows)
    if view.skew_us > 1_000_000:
        output.warn(
            f"ledger time is {format_span(view.skew_us)} ahead of this host's clock. "
            "Synchronize the clocks. If the ledger is SQLite and its host's clock is right, "
            "stop all workers and run: redrive ledger verify --repair-clock"
        )
    if view.wal_defect and output.verbosity > 0:
        output.note(f"note: {view.wal_defect}")
    return exit_status


def _format_handlers(names: list[str], limit: int = 8) -> str:
    return ", ".join(names[:limit]) + (f" and {len(names) - limit:,} more" if len(names) > limit else "")


def _failure_rows(report: FailureReport, health: HealthReport) -> list[tuple[str, str]]:
    """Return a (label, text) row for each failure group, except those that retries will probably resolve."""
    severities = {total.severity for total in health.totals if total.code is BlockerCode.DEAD_LETTERS}
    are_acknowledged = severities == {BlockerSeverity.INFO}

    def state(group: FailureGroup) -> str:
        is_settled = are_acknowledged and group.state is FailureState.FAILING and not (group.waiting or group.blocked)
        return "acknowledged" if is_settled else failure_state(group)

    rows = [
        (
            "failure",
            f"{group.subject} {group.cause} ({state(group)}): {failure_backlog(group)}, "
            f"first seen {format_ago(group.first_seen_at, report.now_at)}; redrive failures {group.id}",
        )
        for group in report.groups
        if group.state is not FailureState.RETRYING
    ]
    unlisted = sum(total.groups for total in report.totals if total.state is not FailureState.RETRYING) - len(rows)
    if unlisted:
        rows.append(("failure", f"and {unlisted:,} more: redrive failures"))
    return rows + [("failures", caveat) for caveat in failure_caveats(report)]


def _print_due(session: CliSession, view: DueView) -> None:
    """Print how many deliveries are due, throttled and running, and when the next one is due."""
    if not session.out.is_table:
        session.out.raw(json.dumps(view.as_dict()))
        return
    oldest_text = "" if view.oldest_due_us is None else f", the oldest for {format_span(view.oldest_due_us)}"
    lost_text = f", {view.expired_leases:,} of them lost" if view.expired_leases else ""
    next_due_text = next_due(view.next_due_at, view.next_due_us)
    if view.next_due_at is None:
        next_due_text = "nothing is scheduled for later"
    throttled_text = f"; {view.kept_back} more paused or throttled" if view.kept_back.count else ""
    startable_text = f" ({view.startable} can start)" if view.startable != view.due else ""
    session.out.line(
        f"{view.due} due{startable_text}{oldest_text}{throttled_text}; "
        f"{view.leased:,} running{lost_text}; {next_due_text}"
    )


def _retention_rows(session: CliSession, view: StatusView, status: RetentionResponse) -> list[tuple[str, Any]]:
    own_rules, retention = status.rules, status.progress
    rules = read_retention(session.app().ledger, own_rules) if session.api_client is None else own_rules
    if rules is not None and rules.shortest is not None:
        text = str(rules)
    elif rules is None and retention.ran_at is not None and retention.ran_at > view.now_at - _RECENT_PURGE_US:
        text = f"set only on the workers, which last applied it {format_ago(retention.ran_at, view.now_at)}"
    else:
        text = "off, so the ledger grows without limit (see docs/operate/maintenance.md)"
    if retention.oldest_at is not None:
        text += (
            f"; the oldest delivery is from {format_utc(retention.oldest_at)} "
            f"({format_ago(retention.oldest_at, view.now_at)})"
        )
    return [("retention", text), *_sweep_history_rows(session)]


def _sweep_history_rows(session: CliSession) -> list[tuple[str, Any]]:
    """Return a row that names the cleanup policies whose reports and receipts are kept forever."""
    if session.api_client is not None:
        return []
    policies = AppInternals(session.app()).declared_policies.values()
    names = sorted(policy.name for policy in policies if policy.enabled and policy.history_us is None)
    if len(names) > _LISTED_POLICIES:
        names[_LISTED_POLICIES:] = [f"and {len(names) - _LISTED_POLICIES:,} more"]
    text = f"off for the sweep reports of {', '.join(names)}; to limit them, set history in the policy"
    return [("retention", text)] if names else []


def _describe_blocks(session: CliSession, view: StatusView) -> list[str]:
    """Explain the blocked scopes that a status lists."""
    if session.api_client is None:
        return session.app().insight.describe_blocks(view.closed, view.now_at)
    return [scope.text for scope in session.backend().limits.list_blocked()][: len(view.closed)]


def _status_rows(session: CliSession, view: StatusView, blocks: Sequence[str]) -> list[tuple[str, Any]]:
    """Return the (label, text) rows of ``redrive status``: delivery counts, then any problems."""
    counts = "  ".join(f"{state} {view.dispositions[state]}" for state in _STATE_ORDER if state in view.dispositions)
    facts: list[tuple[str, Any]] = [
        ("ledger", f"{opening.redact_url(session.settings.ledger)} ({view.environment}), at {format_utc(view.now_at)}"),
        ("accepted", f"{view.accepted} in total"),
        ("now", counts),
        ("dead letters", f"{view.dead_letters_open} open"),
    ]
    if view.held.count:
        facts.append(("held", str(view.held)))
    replays = (replay for replay in _all_replays(session) if not replay.standing(view.now_at).is_final)
    facts += [("replay", format_replay(replay, view.now_at)) for replay in replays]
    for destination in view.disabled:
        if destination.by_customer:
            continue
        since = ""
        if destination.disabled_at is not None:
            since = f" since {format_utc(destination.disabled_at)} ({format_ago(destination.disabled_at, view.now_at)})"
        tenant_text = "" if destination.tenant in ("default", NO_OWNER) else f" of tenant {destination.tenant}"
        facts.append(("disabled", f"{destination.name}{tenant_text}{since}: {destination.why or 'no reason recorded'}"))
    if len(view.disabled) == MAX_DISABLED:
        facts.append(
            ("disabled", f"only the first {MAX_DISABLED} were read; to see all, run: redrive destination list")
        )
    facts += [("blocked", text) for text in blocks]
    if view.closed_total > len(blocks):
        facts.append(("blocked", f"and {view.closed_total - len(blocks):,} more: redrive limit list"))
    if view.expired_leases:
        facts.append(("lost", f"{plural(view.expired_leases, 'attempt')} with an expired lease, not yet recovered"))
    if view.duplicates.count or view.conflicts.count:
        facts.append(
            ("deduplicated", f"{view.duplicates} with the same payload, {format_count(view.conflicts, 'conflict')}")
        )
    if view.receiver_duplicates:
        facts.append(("duplicates", f"{view.receiver_duplicates:,} reported by receivers"))
    rejected = dict(sorted(view.rejections.items()))
    if flagged := rejected.pop(OVER_CEILING, 0):
        facts.append(("flagged", f"{plural(flagged, 'delivery')} accepted over a queue depth limit"))
    if rejected:
        facts.append(("rejected", ", ".join(f"{code} {count:,}" for code, count in rejected.items())))
    return facts


def _all_replays(session: CliSession) -> Iterator[ReplayView]:
    """Yield every replay, newest first. A slow or halted replay can be older than any number of finished ones."""
    plans = session.backend().plans
    page = plans.list(limit=_REPLAY_PAGE_SIZE)
    yield from page
    while len(page) == _REPLAY_PAGE_SIZE:
        page = plans.list(after=page[-1].id, limit=_REPLAY_PAGE_SIZE)
        yield from page
