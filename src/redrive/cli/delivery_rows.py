"""The parts of a table that identify a delivery or dead letter: its key, arguments, lock and sequence."""

from collections.abc import Mapping, Sequence
from typing import Annotated, Final

import typer
from rich.text import Text

from redrive.cli.output import Cell, escape_controls
from redrive.cli.session import CliSession
from redrive.errors import InvalidInput
from redrive.ledger.records import DeadLetterView, DeliveryView

Arguments = Annotated[
    bool, typer.Option("--arguments", help="Show a summary of each job's arguments in the table; the read is audited")
]
_EMPTY_CELLS: Final = ("", "-", "none")


class RowDetails:
    """The arguments, locks and sequences of one page of a list."""

    def __init__(
        self, session: CliSession, views: Mapping[str, DeliveryView | DeadLetterView], arguments: bool
    ) -> None:
        """Take the page's records by delivery ID. With ``arguments``, read the jobs' arguments."""
        self._views = views
        self._summaries = session.operations.arguments(list(views), actor=session.actor) if arguments else {}
        self.headers = ("LOCK", "SEQUENCE", "ARGUMENTS") if arguments else ()
        """The headings that a piped table gains."""
        has_keyless_jobs = any(view.event_id is None and not view.display_key for view in views.values())
        if has_keyless_jobs and not arguments and not session.out.is_piped:
            session.out.note("to see each job's arguments, add --arguments")

    def piped_cells(self, delivery_id: str) -> list[str]:
        """Return a row's values for :attr:`headers`."""
        view = self._views[delivery_id]
        return [text or "-" for text in (view.lock, view.sequence, self._summaries.get(delivery_id))][
            : len(self.headers)
        ]

    def terminal_cell(self, delivery_id: str, name: str, destination: str) -> Text:
        """Return a row's first cell. ``name`` is its handler, task or event type."""
        view = self._views[delivery_id]
        subject = (name, view.display_key, self._summaries.get(delivery_id), destination and f"→ {destination}")
        lines = [" ".join(filter(None, subject)), *(f"{kind} {key}" for kind, key in order_fields(view))]
        return Text(delivery_id).append("".join(f"\n{escape_controls(line)}" for line in lines), style="dim")


def check_arguments_option(session: CliSession, arguments: bool) -> None:
    """Raise :class:`InvalidInput` if ``--arguments`` is combined with JSON output."""
    if arguments and not session.out.is_table:
        hint = "for whole payloads, use redrive show ID --payload"
        raise InvalidInput("--arguments requires table output", param="arguments", hint=hint)


def order_fields(view: DeliveryView | DeadLetterView) -> list[tuple[str, str]]:
    """Return the delivery's lock and sequence, if it has them, as (label, key) pairs."""
    return [(kind, key) for kind, key in (("lock", view.lock), ("sequence", view.sequence)) if key]


def print_filled_columns(
    session: CliSession,
    headers: Sequence[str],
    rows: Sequence[Sequence[Cell]],
    *,
    right: Sequence[str] = (),
    omit_if_zero: Sequence[str] = (),
) -> None:
    """Print a table without the columns that are empty in every row. A pipe gets all, for scripts that count them.

    In the columns named by ``omit_if_zero``, a count of 0 is also empty.
    """

    def is_filled(index: int) -> bool:
        empty_cells = (*_EMPTY_CELLS, "0") if headers[index] in omit_if_zero else _EMPTY_CELLS
        return any(str(row[index]) not in empty_cells for row in rows)

    shown_columns = [index for index in range(len(headers)) if session.out.is_piped or is_filled(index)]
    session.out.table(
        [headers[index] for index in shown_columns],
        [[row[index] for index in shown_columns] for row in rows],
        right=right,
    )
