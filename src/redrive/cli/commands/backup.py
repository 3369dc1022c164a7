"""``backup``: a copy of a SQLite ledger."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from redrive.cli.command import command
from redrive.cli.session import Session

File = Annotated[Path, typer.Argument(help="The copy; it must not be there yet", metavar="FILE")]


def register(app: typer.Typer) -> None:
    """Add the command to the root."""
    command(app, "backup")(backup)


def backup(session: Session, file: File) -> int | None:
    """Copy a SQLite ledger to a file, while workers run. cp would miss what is not in the file yet.

    A restored copy sends again what went out after it was made: docs/deploy.md says how to restore one. For a ledger on
    PostgreSQL use pg_dump.
    """
    from redrive.ledger import opening

    app = session.app()
    opening.backup(app.url, app.environment, file)
    if session.out.is_table:
        session.out.line(f"copied the ledger to {file}")
    else:
        session.out.document({"ledger": opening.where(app.url), "file": str(file), "bytes": file.stat().st_size})
    return 0
