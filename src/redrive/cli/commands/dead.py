"""``dead``: list, show and count dead letters."""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, cast

import typer
from rich.text import Text

from redrive.cli.bulk import Ids, read_ids
from redrive.cli.command import IF_SET, command
from redrive.cli.delivery_rows import Arguments, RowDetails, check_arguments_option, print_filled_columns
from redrive.cli.filters import After, All, Limit, empty_result_message, iter_pages, print_pages, with_destination_name
from redrive.cli.help_text import FILTER_PANEL
from redrive.cli.operation_options import operation_options
from redrive.cli.output import escape_controls, format_ago, format_utc, plural
from redrive.cli.session import CliSession
from redrive.domain.delivery import DeadLetterCause, DeadLetterState
from redrive.domain.error_text import missing_message_hint
from redrive.domain.filters import FilterOptions
from redrive.domain.outcome import Category
from redrive.domain.selectors import without_none
from redrive.health.explanation import last_result
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.queries.timeline import result_text
from redrive.ledger.records import DeadLetterView, ErrorGroup
from redrive.operations.context import ManagementApis
from redrive.operations.filtering import to_filter_fields

FILTERS: Mapping[str, Any] = {
    **operation_options(FilterOptions),
    "state": Annotated[
        DeadLetterState | None,
        typer.Option("--state", help="Filter by dead letter state (default: open)", rich_help_panel=FILTER_PANEL),
        IF_SET,
    ],
}


def dead_filter(
    session: CliSession, options: Mapping[str, Any], deliveries: Sequence[str] | None = None
) -> DeadLetterFilter:
    """Build a dead letter filter from the options, restricted to ``deliveries`` if given."""
    fields = to_filter_fields(cast("ManagementApis", session.backend()), options, session.actor)
    return DeadLetterFilter(**fields, **without_none(state=options.get("state"), deliveries=read_ids(deliveries)))


@command("dead list", settings=("actor",), options=FILTERS)
def list_(
    session: CliSession,
    options: dict[str, Any],
    deliveries: Ids = None,
    after: After = None,
    limit: Limit = 50,
    every: All = False,
    arguments: Arguments = False,
) -> None:
    """List open dead letters, newest first.

    Example: redrive dead list --destination orders --since 3h
    """
    check_arguments_option(session, arguments)
    operations = session.operations
    filters = dead_filter(session, options, deliveries)
    names = operations.destination_names()
    result_pages = iter_pages(
        lambda cursor, count: operations.dead_letters(filters, after=cursor, limit=count), after, limit, every
    )
    print_pages(
        session,
        result_pages,
        lambda items: _print_table(session, items, names, arguments),
        lambda item: with_destination_name(item.as_dict(), names),
        lambda: empty_result_message(session, "dead letter", filters),
    )


def _print_table(session: CliSession, items: list[DeadLetterView], names: Mapping[str, str], arguments: bool) -> None:
    details = RowDetails(session, {view.delivery: view for view in items}, arguments)
    output, now = session.out, session.now()
    if output.out.is_terminal:
        rows: list[tuple[Any, ...]] = []
        for dead_letter in items:
            destination = names.get(dead_letter.destination, dead_letter.destination)
            task = dead_letter.scope if dead_letter.cause == DeadLetterCause.IMPORTED else None
            name = task or dead_letter.event_type or dead_letter.handler
            delivery_cell = details.terminal_cell(dead_letter.delivery, name, destination)
            cause_cell = Text(dead_letter.cause, style="red").append(
                f"\n{escape_controls(last_result(dead_letter))}", style="dim"
            )
            time_cell = Text(format_ago(dead_letter.died_at, now)).append(
                f"\n{format_utc(dead_letter.died_at)}", style="dim"
            )
            rows.append(
                (
                    delivery_cell,
                    cause_cell,
                    (dead_letter.ambiguity or dead_letter.effect).replace("_", " "),
                    str(dead_letter.attempts),
                    time_cell,
                )
            )
        print_filled_columns(session, ("DELIVERY", "CAUSE", "EFFECT", "TRIES", "FAILED"), rows, right=("TRIES",))
        return
    headers = (
        "DELIVERY",
        "GEN",
        "CAUSE",
        "LAST",
        "TRIES",
        "WHAT",
        "TO",
        "TENANT",
        "SCOPE",
        "FAILED",
        "UTC",
        "EFFECT",
        "ERROR",
        "QUEUED",
    )
    output.table(
        (*headers, *details.headers),
        [
            (
                dead_letter.delivery,
                str(dead_letter.generation),
                dead_letter.cause,
                dead_letter.category,
                str(dead_letter.attempts),
                dead_letter.event_type or dead_letter.handler,
                names.get(dead_letter.destination, dead_letter.destination) or "-",
                dead_letter.tenant,
                dead_letter.scope or "-",
                format_ago(dead_letter.died_at, now),
                format_utc(dead_letter.died_at),
                dead_letter.effect,
                dead_letter.last_error or "-",
                format_utc(dead_letter.first_queued_at),
                *details.piped_cells(dead_letter.delivery),
            )
            for dead_letter in items
        ],
    )


@command("dead count", options=FILTERS)
def count(session: CliSession, options: dict[str, Any], deliveries: Ids = None) -> None:
    """Count open dead letters by destination, cause and category, the most frequent first.

    Example: redrive dead count --since 1d
    """
    operations = session.operations
    filters = dead_filter(session, options, deliveries)
    counts = operations.dead_letter_counts(filters)
    names = operations.destination_names()
    total = sum(item.count for item in counts)
    if not session.out.is_table:
        items = [with_destination_name(item.as_dict(), names) for item in counts]
        session.out.records(items, {"total": total})
        return
    if not counts:
        session.out.note(empty_result_message(session, "dead letter", filters))
        return
    now, labels = session.now(), operations.naming.labels()
    rows = [
        (
            f"{item.count:,}",
            labels[item.destination] if item.destination in names else item.destination or "-",
            item.cause,
            item.category,
            Text(format_ago(item.newest_at, now)).append(f"\n{format_utc(item.newest_at)}", style="dim"),
        )
        for item in counts
    ]
    print_filled_columns(session, ("COUNT", "DESTINATION", "CAUSE", "LAST", "NEWEST"), rows, right=("COUNT",))
    session.out.note(f"{plural(total, 'dead letter')} in total; list them with: redrive dead list")
    if any(item.category == Category.HANDLER_ERROR for item in counts):
        session.out.note("group them by exception with: redrive dead errors")


@command("dead errors", options=FILTERS)
def errors(session: CliSession, options: dict[str, Any], deliveries: Ids = None) -> None:
    """Group open dead letters by cause, the most frequent first. A cause includes every line of a function.

    Example: redrive dead errors --handler invoice --since 3h
    """
    output, filters = session.out, dead_filter(session, options, deliveries)
    error_groups = session.operations.dead_letter_errors(filters)
    total = sum(item.count for item in error_groups)
    if not output.is_table:
        output.records([item.as_dict() for item in error_groups], {"total": total})
    elif not error_groups:
        output.note(empty_result_message(session, "dead letter", filters))
    else:
        _print_error_table(session, error_groups)
        output.note(f"{plural(total, 'dead letter')} in total; see one: redrive show {error_groups[0].example}")
        output.note("to select one group, pass its --handler, --error and --location, or --destination and --status")
        hints = (missing_message_hint(item.handler, item.error, item.message) for item in error_groups)
        for hint in dict.fromkeys(filter(None, hints)):
            output.note(hint)


def _print_error_table(session: CliSession, groups: Sequence[ErrorGroup]) -> None:
    output, now = session.out, session.now()
    names = session.operations.destination_names() if any(group.destination for group in groups) else {}
    rows: list[tuple[Any, ...]] = []
    for error_group in groups:
        error = error_group.error or result_text(error_group.category, error_group.status, None)
        details = [error, error_group.cause.function or "-", error_group.message or "-"]
        stacked = Text("\n".join(escape_controls(text) for text in details if text != "-") or "-")
        cells = [stacked] if output.out.is_terminal else details
        part = error_group.task or names.get(error_group.destination or "", error_group.destination)
        subject = f"{error_group.handler}:{part}" if part else error_group.handler
        rows.append((f"{error_group.count:,}", subject, format_ago(error_group.newest_at, now), *cells))
    extra_headers = () if output.out.is_terminal else ("LOCATION", "MESSAGE")
    print_filled_columns(session, ("COUNT", "HANDLER", "NEWEST", "ERROR", *extra_headers), rows, right=("COUNT",))
