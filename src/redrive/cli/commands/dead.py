"""``dead``: list, show and count dead letters."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import typer
from rich.text import Text

from redrive.cli.bulk import Ids as Ids
from redrive.cli.bulk import read_ids
from redrive.cli.command import command
from redrive.cli.commands.delivery import Id, timeline
from redrive.cli.filters import (
    After,
    All,
    Limit,
    common_filter,
    filter_option,
    filter_options,
    nothing,
    pages,
    print_pages,
    shown,
)
from redrive.cli.output import ago, plural, safe, utc
from redrive.cli.session import CliSession
from redrive.domain.delivery import DeadLetterCause, DeadLetterState
from redrive.domain.outcome import Category
from redrive.insight.explanation import last_result
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.records import DeadLetterView, ErrorGroup

group = typer.Typer(help="Inspect, import, discard or correct dead letters (failed deliveries).", no_args_is_help=True)
FILTERS: Mapping[str, Any] = {
    **filter_options(DeadLetterFilter),
    "state": filter_option(DeadLetterState | None, "--state", "Filter by dead letter state (default: open)", None),
}


def dead_filter(
    session: CliSession, options: Mapping[str, Any], deliveries: Sequence[str] | None = None
) -> DeadLetterFilter:
    """Build a dead letter filter from the options, restricted to ``deliveries`` if given."""
    state = options["state"] or DeadLetterState.OPEN
    return DeadLetterFilter(**common_filter(session, options), state=state, deliveries=read_ids(deliveries))


def list_(
    session: CliSession,
    options: dict[str, Any],
    deliveries: Ids = None,
    after: After = None,
    limit: Limit = 50,
    every: All = False,
) -> int | None:
    """List open dead letters, newest first.

    Example: redrive dead list --destination orders --since 3h
    """
    operations = session.operations
    filters = dead_filter(session, options, deliveries)
    names = operations.destination_names()
    found = pages(
        lambda cursor, count: operations.dead_letters(filters, after=cursor, limit=count), after, limit, every
    )
    if not session.out.is_table:
        following: dict[str, Any] = {"next": None}
        session.out.records(shown(found, names, following), following)
        return 0
    print_pages(
        session, found, lambda items: _table(session, items, names), lambda: nothing(session, "dead letter", filters)
    )
    return 0


def _table(session: CliSession, items: list[DeadLetterView], names: Mapping[str, str]) -> None:
    out, now = session.out, session.now()
    if out.out.is_terminal:
        rows: list[tuple[Any, ...]] = []
        for item in items:
            to = names.get(item.destination, item.destination)
            task = item.scope if item.cause == DeadLetterCause.IMPORTED else None
            route = f"{task or item.event_type or item.handler}" + (f" → {to}" if to else "")
            what = Text(item.delivery).append(f"\n{safe(route)}", style="dim")
            why = Text(item.cause, style="red").append(f"\n{safe(last_result(item))}", style="dim")
            stamp = Text(ago(item.died_at, now)).append(f"\n{utc(item.died_at)}", style="dim")
            rows.append((what, why, (item.ambiguity or item.effect).replace("_", " "), str(item.attempts), stamp))
        out.table(("DELIVERY", "CAUSE", "EFFECT", "TRIES", "FAILED"), rows, right=("TRIES",))
        return
    # Scripts read columns by position, so add new ones at the end.
    head = (
        "DELIVERY",
        "GEN",
        "CAUSE",
        "LAST",
        "TRIES",
        "WHAT",
        "TO",
        "TENANT",
        "SCOPE",
        "DIED",
        "UTC",
        "EFFECT",
        "ERROR",
        "QUEUED",
    )
    out.table(
        head,
        [
            (
                item.delivery,
                str(item.generation),
                item.cause,
                item.category,
                str(item.attempts),
                item.event_type or item.handler,
                names.get(item.destination, item.destination) or "-",
                item.tenant,
                item.scope or "-",
                ago(item.died_at, now),
                utc(item.died_at),
                item.effect,
                item.last_error or "-",
                utc(item.first_queued_at),
            )
            for item in items
        ],
    )


def show(session: CliSession, delivery: Id) -> int | None:
    """Show why a delivery was dead-lettered, with its full history."""
    return timeline(session, delivery)


def count(session: CliSession, options: dict[str, Any], deliveries: Ids = None) -> int | None:
    """Count open dead letters by destination, cause and category, the most frequent first."""
    operations = session.operations
    filters = dead_filter(session, options, deliveries)
    found = operations.dead_letter_counts(filters)
    names = operations.destination_names()
    total = sum(item.count for item in found)
    if not session.out.is_table:
        items = [{**item.as_dict(), "destination_name": names.get(item.destination)} for item in found]
        session.out.records(items, {"total": total})
        return 0
    if not found:
        session.out.note(nothing(session, "dead letter", filters))
        return 0
    now, labels = session.now(), operations.naming.labels()
    rows = [
        (
            f"{item.count:,}",
            labels[item.destination] if item.destination in names else item.destination or "-",
            item.cause,
            item.category,
            Text(ago(item.newest_at, now)).append(f"\n{utc(item.newest_at)}", style="dim"),
        )
        for item in found
    ]
    session.out.table(("COUNT", "DESTINATION", "CAUSE", "LAST", "NEWEST"), rows, right=("COUNT",))
    session.out.note(f"{plural(total, 'dead letter')} in total; list them with: redrive dead list")
    if any(item.category == Category.HANDLER_ERROR for item in found):
        session.out.note("group them by exception with: redrive dead errors")
    return 0


def errors(session: CliSession, options: dict[str, Any], deliveries: Ids = None) -> int | None:
    """Group open dead letters by handler, exception class and location, the most frequent first.

    Example: redrive dead errors --handler invoice --since 3h
    """
    out, filters = session.out, dead_filter(session, options, deliveries)
    found = session.operations.dead_letter_errors(filters)
    total = sum(item.count for item in found)
    if not out.is_table:
        out.records([item.as_dict() for item in found], {"total": total})
    elif not found:
        out.note(nothing(session, "dead letter", filters))
    else:
        _error_table(session, found)
        out.note(f"{plural(total, 'dead letter')} in total; see one: redrive dead show {found[0].example}")
        out.note("to list, replay or discard one group, pass its --handler, --error and --location")
    return 0


def _error_table(session: CliSession, groups: Sequence[ErrorGroup]) -> None:
    out, now = session.out, session.now()
    rows: list[tuple[Any, ...]] = []
    for item in groups:
        details = [item.error or "-", item.location or "-", item.message or "-"]
        stacked = Text("\n".join(safe(text) for text in details if text != "-") or "-")
        cells = [stacked] if out.out.is_terminal else details
        rows.append((f"{item.count:,}", item.handler, ago(item.newest_at, now), *cells))
    more = () if out.out.is_terminal else ("LOCATION", "MESSAGE")
    out.table(("COUNT", "HANDLER", "NEWEST", "ERROR", *more), rows, right=("COUNT",))


command(group, "list", options=FILTERS)(list_)
command(group, "show", settings=("tenant",))(show)
command(group, "count", options=FILTERS)(count)
command(group, "errors", options=FILTERS)(errors)
