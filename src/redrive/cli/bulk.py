"""Delivery ID lists, and the preview and confirmation of bulk retries and cancellations."""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from itertools import batched
from typing import Annotated, Any, Final, cast

import typer

from redrive.cli.id_file import parse_ids
from redrive.cli.output import format_time, plural
from redrive.cli.session import CliSession
from redrive.cli.values import read_payload
from redrive.domain.text import event_types_text, tenants_text
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.context import ManagementApis
from redrive.operations.filtering import read_states, to_filter_fields
from redrive.process.dry_run import describe_change
lazy from redrive.operations.bulk.report import BulkReport

_MAX_FILE_BYTES: Final = 32 << 20
"""Enough for a million IDs."""
_IDS_PER_QUERY: Final = 100
"""Keeps the URL of a remote query short."""
Ids = Annotated[
    list[str] | None,
    typer.Argument(help="Delivery IDs (dlv_...), @FILE, or - for stdin; omit to select by filters", metavar="[ID]..."),
]


def is_id_file(argument: str) -> bool:
    """Return whether an ID argument refers to a file or to stdin."""
    return argument == "-" or argument.startswith("@")


def read_ids(arguments: Sequence[str] | None) -> tuple[str, ...] | None:
    """Replace ``@FILE`` and ``-`` with the IDs that they contain. No arguments give None."""
    if not arguments:
        return None
    ids: list[str] = []
    for argument in arguments:
        if is_id_file(argument):
            content = read_payload(argument, _MAX_FILE_BYTES, "file", "select by filters instead")
            ids += parse_ids(content, "stdin" if argument == "-" else argument.removeprefix("@"))
        else:
            ids.append(argument)
    if not ids:
        raise InvalidInput("the list of delivery IDs is empty", param="id", hint="put one ID on each line")
    return tuple(ids)


def confirm_and_apply(
    session: CliSession, preview: BulkReport, apply: Callable[[str], BulkReport], reason: str | None, *, yes: bool
) -> int:
    """Preview a bulk retry or cancellation. Given a ``reason``, also ask for confirmation and call ``apply``.

    Only a retry's report has a ``rate``. Returns the exit code, which is 5 if a retry had to skip deliveries that
    still need attention.
    """
    output, result = session.out, preview
    if output.is_table:
        _print_preview(session, preview)
    if reason is not None and preview.has_effect:
        describe_change(preview=preview.as_dict())
        output.confirm(
            f"{'retry' if preview.rate else 'permanently cancel'} {plural(preview.count, 'delivery')}?", yes=yes
        )
        result = apply(reason)
        if output.is_table:
            finished = replace(result, count=result.count - result.running)
            _print_totals(session, finished, "rescheduled {}" if result.rate else "cancelled {}")
            if result.running:
                output.note(f"{result.running:,} running now will be cancelled only if the current attempt fails")
    elif preview.has_effect and output.is_table:
        output.note("preview only; pass --reason to apply it")
    if not output.is_table:
        output.document({**result.as_dict(), "preview": reason is None})
    return 5 if reason is not None and result.rate and result.blocked else 0


def selection_options(session: CliSession, options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the keywords of a command's call. The API takes a list of states, and the command also takes commas."""
    states = {"state": read_states(options["state"])} if "state" in options else {}
    return {**options, **states, "actor": session.actor}


def dead_letter_filter(session: CliSession, options: Mapping[str, Any]) -> DeadLetterFilter:
    """Return a filter for the dead letters that a command's options match, to describe them."""
    return DeadLetterFilter(**to_filter_fields(cast("ManagementApis", session.backend()), options, session.actor))


def show_event_types(session: CliSession, event_types: Collection[str]) -> None:
    """Print the event types that a preview covers, if it has any."""
    if text := event_types_text(event_types):
        session.out.line(text)


def describe_dead_letters(
    session: CliSession, filters: DeadLetterFilter, tenants: Mapping[str, int], event_types: Mapping[str, int]
) -> None:
    """List the dead letters of a preview by destination and error, followed by their tenants and event types."""
    describe_change(event_types=dict(event_types))
    if not session.out.is_table:
        return
    id_batches = batched(dict.fromkeys(filters.deliveries or ()), _IDS_PER_QUERY)
    counts: Counter[tuple[str, str]] = Counter()
    for part in [filters.replace(deliveries=ids) for ids in id_batches] or [filters]:
        for group in session.operations.dead_letter_counts(part):
            counts[group.destination, group.category] += group.count
    names = session.operations.destination_names()
    for (destination, category), count in counts.most_common():
        destination_name = names.get(destination, destination) or "jobs"
        session.out.print_stderr(f"{destination_name}: {plural(count, 'dead letter')} ({category})")
    if tenants:
        session.out.print_stderr(tenants_text(tenants))
    if event_types:
        session.out.print_stderr(event_types_text(event_types))


def _print_preview(session: CliSession, preview: BulkReport) -> None:
    if preview.count:
        names = session.operations.destination_names()
        rows = [
            (names.get(destination, destination) or "-", f"{count:,}")
            for destination, count in preview.destinations.items()
        ]
        session.out.table(("DESTINATION", "DELIVERIES"), rows, right=("DELIVERIES",))
        session.out.line(tenants_text(preview.tenants))
        show_event_types(session, preview.event_types)
    _print_totals(session, preview, "{} would be " + ("retried early" if preview.rate else "cancelled"))
    for text in (*preview.warnings(), *preview.notes()):
        session.out.note(text)


def _print_totals(session: CliSession, report: BulkReport, template: str) -> None:
    text = template.format(plural(report.count, "delivery"))
    if report.last_due_at is not None:
        text += f" at {report.rate}; the last is due {format_time(report.last_due_at, session.now())}"
    session.out.line(text, style="bold")
    for count, explanation in report.skips():
        session.out.note(f"skipped {count:,}: {explanation}")
