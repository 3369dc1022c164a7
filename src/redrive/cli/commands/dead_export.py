"""``dead export``: write dead letters and their payloads to a JSON Lines file."""

import json
import os
import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Annotated, Any

import typer

from redrive.cli.bulk import Ids
from redrive.cli.command import WRITE_ERRNOS, command
from redrive.cli.commands.dead import FILTERS, dead_filter
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.errors import Conflict, InvalidInput

File = Annotated[str, typer.Option("--file", help="New file to write, readable only by you", metavar="PATH")]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Count the dead letters, without reading their payloads")]


@command("dead export", settings=("actor",), options=FILTERS)
def export(
    session: CliSession, options: dict[str, Any], file: File, deliveries: Ids = None, dry_run: DryRun = False
) -> None:
    """Write dead letters and their payloads to a JSON Lines file, newest first.

    The dead letters stay unchanged, and the export is recorded in the audit log. The file appears only once it is
    complete.

    Example: redrive dead export --destination orders --file orders.jsonl
    """
    filters, path = dead_filter(session, options, deliveries), Path(file)
    _check_new_file(path)
    if dry_run:
        count = sum(group.count for group in session.operations.dead_letter_counts(filters))
    else:
        count = _write_lines(path, session.backend().dead_letters.export(filters, actor=session.actor))
    session.out.result(
        (f"{'would export' if dry_run else 'exported'} {plural(count, 'dead letter')} to {file}"),
        {"count": count, "file": file, "dry_run": dry_run},
    )


def _check_new_file(path: Path) -> None:
    if str(path) == "-":
        hint = "pass a file name, because a reader of a stream could not tell that the export was interrupted"
        raise InvalidInput("cannot export to stdout", param="file", hint=hint)
    if os.path.lexists(path):
        raise Conflict(f"{path} already exists", param="file", hint="delete it, or choose another name")
    if not path.parent.is_dir():
        raise InvalidInput(f"the directory {path.parent} does not exist", param="file", hint="create it first")


def _write_lines(path: Path, items: Iterable[Mapping[str, Any]]) -> int:
    """Write to a temporary file that is renamed once it is complete and durable. Return the number of lines."""
    try:
        descriptor, temporary = tempfile.mkstemp(prefix=".redrive-export-", suffix=".partial", dir=path.parent)
    except OSError as error:
        if error.errno in WRITE_ERRNOS:
            raise
        raise InvalidInput(f"cannot write to {path.parent}: {error.strerror}", param="file") from None
    count = 0
    try:
        with os.fdopen(descriptor, "w", encoding="ascii", newline="\n") as stream:
            for item in items:
                stream.write(json.dumps(item, separators=(",", ":")) + "\n")
                count += 1
            stream.flush()
            os.fsync(descriptor)
        _check_new_file(path)
        Path(temporary).replace(path)
    finally:
        Path(temporary).unlink(missing_ok=True)
    return count
