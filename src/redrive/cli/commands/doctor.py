"""``doctor``: find endless retry loops in the ledger or in another queue's log."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated, Final

import typer

from redrive.cli.command import command
from redrive.cli.output import format_utc, plural
from redrive.cli.session import CliSession
from redrive.cli.values import read_file
from redrive.errors import InvalidInput
lazy from redrive.tuning.doctor.diagnosis import Diagnosis, ProblemGroup, examine
lazy from redrive.tuning.doctor.queues import LogFormat, LogReader
lazy from redrive.tuning.doctor.rows import MAX_BYTES
lazy from redrive.tuning.doctor.timeline import timeline

_MAX_SHOWN: Final = 20
"""Maximum number of findings in text output. JSON output has all of them."""
Log = Annotated[
    str | None,
    typer.Option(
        "--from",
        help="Log of another queue to analyse, as CSV, JSON, JSON Lines or Celery's text output; - for stdin",
        metavar="FILE",
    ),
]
Whose = Annotated[
    str | None,
    typer.Option(
        "--queue",
        help="Format of the log: bullmq, celery, sidekiq, sqs, or columns for a generic log (default: detected)",
        metavar="NAME",
    ),
]
Columns = Annotated[
    list[str] | None,
    typer.Option(
        "--column", help="Map a field to a column of the log, such as id=job_ref; repeatable", metavar="NAME=THEIRS"
    ),
]
DayFirst = Annotated[
    bool | None,
    typer.Option(
        "--day-first/--month-first", help="How to read ambiguous dates such as 03/04/2026", show_default=False
    ),
]


@command("doctor")
def doctor(
    session: CliSession, log: Log = None, queue: Whose = None, column: Columns = None, day_first: DayFirst = None
) -> int:
    """Find endless retry loops and suggest fixes.

    Analyses the ledger's newest 10,000 deliveries. With --from, analyses a log from BullMQ, Celery, Sidekiq or SQS, or
    any log with an ID and a time in each entry. Changes nothing. Exits with 5 if it finds a problem.

    Example: redrive doctor --from celery-events.jsonl
    """
    if log is None:
        if queue or column or day_first is not None:
            raise InvalidInput("--queue, --column, --day-first and --month-first require --from", param="from")
        diagnosis = session.backend().diagnose()
    else:
        reader = _build_reader(queue, column or (), day_first)
        diagnosis = examine(reader.entries(_read_log(log)))
        diagnosis = replace(diagnosis, notes=(*reader.notes, *diagnosis.notes))
    if session.out.is_table:
        _print_diagnosis(session, diagnosis, from_ledger=log is None)
    else:
        session.out.document(diagnosis.as_dict())
    return 5 if diagnosis.suspects else 0


def _build_reader(queue: str | None, columns: Sequence[str], day_first: bool | None) -> LogReader:
    if queue is not None and queue not in list(LogFormat):
        raise InvalidInput(f"queue must be one of {', '.join(LogFormat)}", param="queue")
    pairs = [pair.partition("=") for pair in columns]
    if invalid := [name for name, separator, log_column in pairs if not (name and separator and log_column)]:
        raise InvalidInput(
            f"column must be NAME=THEIRS, not {invalid[0]!r}", param="column", hint="for example id=job_ref"
        )
    return LogReader(
        None if queue is None else LogFormat(queue), {name: log_column for name, _, log_column in pairs}, day_first
    )


def _read_log(name: str) -> bytes:
    data = read_file(name, "from", MAX_BYTES)
    if len(data) > MAX_BYTES:
        raise InvalidInput(
            f"{name} is larger than {MAX_BYTES >> 20} MiB",
            param="from",
            hint="reduce the log to one day or one queue",
        )
    return data


def _print_diagnosis(session: CliSession, diagnosis: Diagnosis, *, from_ledger: bool) -> None:
    output = session.out
    output.line(
        f"{plural(diagnosis.entries, 'entry')} from {format_utc(diagnosis.first_at)} "
        f"to {format_utc(diagnosis.last_at)}: "
        f"{plural(diagnosis.attempts, 'attempt')} for {plural(diagnosis.deliveries, 'delivery')}"
    )
    for number, suspect in enumerate(diagnosis.suspects[:_MAX_SHOWN], 1):
        output.line("")
        output.line(f"{number}. {_title(suspect)}", style="bold")
        for finding in suspect.findings:
            output.line(f"   {finding.evidence}")
            output.line(f"   -> {finding.advice}")
        if suspect.delivery.budgets:
            output.line("")
        for at, text in timeline(suspect.delivery):
            output.line(f"   {format_utc(at) if at is not None else ' ' * 20}  {text}")
        if from_ledger and suspect.delivery.budgets:
            output.line(f"   redrive show {suspect.delivery.budgets[-1].job}")
    if len(diagnosis.suspects) > _MAX_SHOWN:
        output.note(f"and {len(diagnosis.suspects) - _MAX_SHOWN:,} more with fewer attempts: -o json has them all")
    if not diagnosis.suspects:
        output.line("nothing suspicious: no delivery had its retry budget reset", style="bold")
    for note in diagnosis.notes:
        output.note(f"note: {note}")


def _title(suspect: ProblemGroup) -> str:
    """Format the heading of a group of deliveries with the same problem. ``alike`` is the group's size."""
    delivery = suspect.delivery
    if not suspect.alike:
        return delivery.destination
    if suspect.of_destination:
        return f"{delivery.destination or 'everything'}: {plural(suspect.alike, 'delivery')}"
    name = delivery.event or delivery.budgets[0].job
    destination_text = f" to {delivery.destination}" if delivery.destination else ""
    similar_text = f", and {plural(suspect.alike - 1, 'delivery')} like it" if suspect.alike > 1 else ""
    return f"{name}{destination_text}{similar_text}: {plural(suspect.attempts, 'attempt')}"
