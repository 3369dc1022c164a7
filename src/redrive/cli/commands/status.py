"""``status``: summarize the health of the ledger."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Annotated, Any

import typer

from redrive.cli.command import command
from redrive.cli.commands.redrive_output import sentence
from redrive.cli.commands.worker import next_due
from redrive.cli.explain import explain_failing, explain_status, pause_text
from redrive.cli.output import ago, counted, plural, utc, when
from redrive.cli.session import CliSession
from redrive.insight import capacity
from redrive.ledger import opening
from redrive.ledger.limits.admission import OVER_CEILING
from redrive.ledger.records import StatusView, span
from redrive.ledger.stats.fleet import DueView
from redrive.ledger.tables.retention import RetentionView

Due = Annotated[
    bool, typer.Option("--due", help="Show only the number of due deliveries and the next due time (a cheap query)")
]
Fail = Annotated[
    bool,
    typer.Option(
        "--fail", help="Exit with 5 if deliveries are stopped, failing, held or overloaded, or dead letters are open"
    ),
]
_HEALTHY = ("working", "on time", "idle", "empty")
_ORDER = ("waiting", "leased", "delivered", "no_op", "dead", "cancelled")


def register(app: typer.Typer) -> None:
    """Add this module's command to the top-level ``redrive`` command group."""
    command(app, "status", settings=("retention",), ledger_wide=True)(status)


def status(session: CliSession, due: Due = False, fail: Fail = False) -> int | None:
    """Show overall health, delivery counts, queues and workers.

    The first line names the most serious problem and suggests a next step.

    For autoscaling, use --due -o json, which prints one line. Workers are needed while due + expired_leases is above 0,
    and again at next_due_at. The number of slots that they can use is startable + leased. Deliveries blocked by a
    pause, throttling or a circuit breaker are counted separately in kept_back. With --due, a nonzero exit code means
    that the query failed.

    Example: redrive status --due -o json
    """
    if due:
        _due(session, session.operations.due())
        return 0
    view = session.operations.status()
    kept = session.operations.retention()
    closed = session.backend().insight.describe_blocks(view.closed, view.now_at)
    names = session.operations.destination_names()
    explained = explain_status(view, names, closed)
    if explained.startswith(_HEALTHY) and (failing := session.backend().insight.failing_destinations()):
        explained = explain_failing(failing, view, names)
    healthy = explained.startswith(_HEALTHY) and not view.dead_letters_open.count
    queues = session.app().queue_status() if session.far is None else []
    troubled = next((queue for queue in queues if queue.problem), None)
    if troubled is not None and healthy:
        explained, healthy = f"queue {troubled.summary}", False
    exit_status = 5 if fail and not healthy else 0
    if not session.out.is_table:
        rules = session.backend().retention
        shown = {"rules": None if rules is None else rules.as_dict(), **kept.as_dict()}
        listed = {"queues": [queue.as_dict() for queue in queues]} if queues else {}
        session.out.document({**view.as_dict(), "retention": shown, **listed, "explanation": explained})
        return exit_status
    out = session.out
    out.line(explained, style="bold")
    facts = [*_facts(session, view, closed), *_retention(session, view, kept)]
    out.facts([*facts, *(("queue", queue.summary) for queue in queues)])
    if view.workers:
        rows = [
            (
                worker.name,
                f"{worker.host}:{worker.pid}",
                ", ".join(sorted({handler for handler, _ in worker.routes})),
                when(worker.seen_at, view.now_at),
            )
            for worker in view.workers
        ]
        out.table(("WORKER", "WHERE", "HANDLERS", "SEEN"), rows)
    if view.skew_us > 1_000_000:
        out.warn(
            f"ledger time is {span(view.skew_us)} ahead of this host's clock. If the host's clock is right, stop all "
            "workers and run: redrive verify --repair-clock"
        )
    if view.wal_defect and out.verbosity > 0:
        out.note(f"note: {view.wal_defect}")
    return exit_status


def _due(session: CliSession, view: DueView) -> None:
    if not session.out.is_table:
        session.out.raw(json.dumps(view.as_dict()))
        return
    oldest = "" if view.oldest_due_us is None else f", the oldest for {span(view.oldest_due_us)}"
    lost = f", {view.expired_leases:,} of them lost" if view.expired_leases else ""
    following = next_due(view.next_due_at, view.next_due_us)
    if view.next_due_at is None:
        following = "nothing is scheduled for later"
    kept = f"; {view.kept_back} more paused or throttled" if view.kept_back.count else ""
    limited = f" ({view.startable} can start)" if view.startable != view.due else ""
    session.out.line(f"{view.due} due{limited}{oldest}{kept}; {view.leased:,} running{lost}; {following}")


def _retention(session: CliSession, view: StatusView, kept: RetentionView) -> list[tuple[str, Any]]:
    rules = session.backend().retention
    if rules is None or rules.shortest is None:
        return []
    text = str(rules)
    if kept.oldest_at is not None:
        text += f"; the oldest delivery is from {utc(kept.oldest_at)} ({ago(kept.oldest_at, view.now_at)})"
    return [("retention", text)]


def _facts(session: CliSession, view: StatusView, closed: Sequence[str]) -> list[tuple[str, Any]]:
    counts = "  ".join(f"{word} {view.dispositions[word]}" for word in _ORDER if word in view.dispositions)
    facts: list[tuple[str, Any]] = [
        ("ledger", f"{opening.where(session.settings.ledger)} ({view.environment}), at {utc(view.now_at)}"),
        ("accepted", f"{view.accepted} in total"),
        ("now", counts),
        ("dead letters", f"{view.dead_letters_open} open"),
    ]
    if view.held.count:
        facts.append(("held", str(view.held)))
    redrives = session.backend().plans.list(limit=20)
    facts += [("replay", sentence(one, view.now_at)) for one in redrives if not one.standing(view.now_at).over]
    if view.pauses:
        known = session.operations.naming.labels()
        facts += [("paused", pause_text(pause, known, view.now_at)) for pause in view.pauses]
    for found in view.disabled:
        since = ""
        if found.disabled_at is not None:
            since = f" since {utc(found.disabled_at)} ({ago(found.disabled_at, view.now_at)})"
        whose = "" if found.tenant == "default" else f" of tenant {found.tenant}"
        facts.append(("disabled", f"{found.name}{whose}{since}: {found.why or 'no reason recorded'}"))
    facts += [("blocked", text) for text in closed]
    if view.closed_total > len(closed):
        facts.append(("blocked", f"and {view.closed_total - len(closed):,} more: redrive limit list"))
    facts += [("overloaded", capacity.overload(load).removeprefix("overloaded: ")) for load in view.overloads]
    if view.expired_leases:
        facts.append(("lost", f"{plural(view.expired_leases, 'attempt')} with an expired lease, not yet recovered"))
    if view.duplicates.count or view.conflicts.count:
        facts.append(
            ("deduplicated", f"{view.duplicates} with the same payload, {counted(view.conflicts, 'conflict')}")
        )
    if view.receiver_duplicates:
        facts.append(("duplicates", f"{view.receiver_duplicates:,} reported by receivers"))
    rejected = dict(sorted(view.rejections.items()))
    if flagged := rejected.pop(OVER_CEILING, 0):
        facts.append(("flagged", f"{plural(flagged, 'delivery')} accepted over a queue depth limit"))
    if rejected:
        facts.append(("rejected", ", ".join(f"{code} {count:,}" for code, count in rejected.items())))
    return facts
