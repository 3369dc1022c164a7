"""``dead import`` and ``dead peek``: move a broker's dead letters into the ledger, or only view them."""

import asyncio
from collections.abc import Mapping
from contextlib import aclosing
from typing import Annotated, Any, Final

import typer

from redrive.cli.command import command
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.domain.actor import Role, require_permission
lazy from redrive.brokers.dead_letters.peek import peek_dead_letters
lazy from redrive.brokers.dead_letters.report_importer import open_importer
lazy from redrive.brokers.dead_letters.source import DeadLetterSource
lazy from redrive.brokers.dead_letters.store import COUNTS
lazy from redrive.runtime.deployment import check_queues
lazy from redrive.runtime.internals import AppInternals

Queue = Annotated[str, typer.Argument(help="Name of a queue in redrive.toml", metavar="NAME")]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Count the dead letters in the broker, without reading them")]
ImportLimit = Annotated[
    int | None,
    typer.Option("--limit", help="Import at most this many new dead letters (default: all)", metavar="N", min=1),
]
PeekLimit = Annotated[int, typer.Option("--limit", help="Maximum number of messages to read", min=1, max=100)]
_BODY_EXCERPT: Final = 80
_NOTES: Final = {
    "failed_again": "failed again after a replay",
    "possible_copies": "may be copies from an interrupted import, so plans leave them out",
    "unknown_origin": "failed in an unknown or unconfigured queue, so plans leave them out; their timelines say why",
    "already_imported": "had been imported before, or are further failures of an imported task",
}


@command("dead import", settings=("actor",))
def import_(session: CliSession, name: Queue, dry_run: DryRun = False, limit: ImportLimit = None) -> None:
    """Import the dead letters of an SQS, RabbitMQ or BullMQ queue.

    Each message is deleted from the dead-letter queue once the ledger has stored it. BullMQ jobs stay in the failed
    set. For Celery capture, import the failures that wait in Celery's broker, including those that could not be stored
    before. Nothing is replayed, and an interrupted import loses nothing.

    Example: redrive dead import orders
    """
    app = session.app()
    ledger = app.ledger
    require_permission(session.actor, Role.OPERATOR, "import dead letters", None)
    source = DeadLetterSource.of(app.queues, name)
    check_queues(AppInternals(app), [name])

    async def run() -> dict[str, int]:
        async with aclosing(open_importer(ledger, source, session.actor)) as importer:
            depth = await importer.depth()
            if not dry_run:
                with session.out.progress("importing") as progress:
                    total = min(depth, limit or depth)
                    await importer.run(lambda imported: progress(imported, max(imported, total)), limit=limit)
            return {"depth": depth, **{counter: importer.counts[counter] for counter in COUNTS}}

    counts = asyncio.run(run())
    if not session.out.is_table:
        session.out.document({"queue": name, "dry_run": dry_run, **counts})
    elif dry_run:
        session.out.line(f"{name} has {plural(counts['depth'], 'dead letter')} in the broker; nothing was read")
        if limit is not None:
            session.out.note(f"would import at most {min(limit, counts['depth']):,} of them")
    else:
        _print_report(session, source, counts)
        if counts["imported"] == limit:
            session.out.note(f"stopped at --limit {limit}; a replay of {name} imports any remaining dead letters too")


def _print_report(session: CliSession, source: DeadLetterSource, counts: Mapping[str, int]) -> None:
    output, queue = session.out, source.queue
    names = [origin.name for origin in source.origins]
    output.line(f"imported {plural(counts['imported'], 'dead letter')} of {' or '.join(names)}", style="bold")
    for counter, text in _NOTES.items():
        if counts[counter]:
            output.note(f"{counts[counter]:,} {text}")
    if counts["assumed_origin"]:
        output.warn(
            f"{counts['assumed_origin']:,} do not name the queue in which they failed, so it was inferred; "
            f"if other services use {queue.dead}, configure their queues and import again before you replay"
        )
    if not counts["imported"]:
        return
    if queue.dead:
        output.note(f'alarms on {queue.dead} no longer see them; alert on redrive_deliveries{{disposition="dead"}}')
    for name in names:
        output.note(f"preview a recovery: redrive recover --destination {name} --allow-in-doubt")


@command("dead peek", settings=("actor",))
def peek(session: CliSession, name: Queue, limit: PeekLimit = 10, dry_run: DryRun = False) -> None:
    """Show the first dead letters of an SQS, RabbitMQ or BullMQ queue, and leave them in the broker.

    Refuses a queue in which reading could lose a message, such as a RabbitMQ quorum queue. JSON output includes the
    whole messages. Each use is recorded in the audit log.

    Example: redrive dead peek orders --limit 5
    """
    app, output = session.app(), session.out
    require_permission(session.actor, Role.OPERATOR, "view dead letters in a broker", None)
    source = DeadLetterSource.of(app.queues, name)
    depth, items = asyncio.run(peek_dead_letters(app.ledger, source, 0 if dry_run else limit, session.actor))
    if not output.is_table:
        output.records(items, {"queue": name, "depth": depth, "dry_run": dry_run})
    elif dry_run:
        output.line(f"would read {min(limit, depth):,} of {plural(depth, 'dead letter')}; nothing was read")
    else:
        if items:
            output.table(("ID", "ORIGIN", "TASK", "REASON", "ERROR", "BODY"), map(_peek_row, items))
        output.note(
            f"{len(items):,} of {plural(max(depth, len(items)), 'dead letter')} shown; all are still in the broker"
        )


def _peek_row(item: Mapping[str, Any]) -> list[str]:
    body = item["payload"]["body"] if item["payload"] else item["problem"]
    excerpt = body[:_BODY_EXCERPT] + "..." * (len(body) > _BODY_EXCERPT) if isinstance(body, str) else "(binary)"
    return [item.get(name) or "-" for name in ("id", "origin", "task", "category", "error")] + [excerpt]
