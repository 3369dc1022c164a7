"""``ledger backup``: copy a SQLite ledger."""

from pathlib import Path
from typing import Annotated

import typer

from redrive.cli.command import command
from redrive.cli.session import CliSession
from redrive.ledger import opening

File = Annotated[Path, typer.Argument(help="Path of the backup, which must not exist yet", metavar="FILE")]


@command("ledger backup", changes=True)
def backup(session: CliSession, file: File) -> None:
    """Back up a SQLite ledger, even while workers run.

    Unlike cp, this includes changes that are still in the write-ahead log. For PostgreSQL, use pg_dump.

    Restoring a backup repeats the deliveries that were completed after it was made, so workers refuse it until you
    run: redrive ledger declare-original

    Example: redrive ledger backup ledger-backup.db
    """
    app = session.app()
    opening.backup(app.url, app.environment, file)
    session.out.result(
        (f"copied the ledger to {file}"),
        {"ledger": opening.redact_url(app.url), "file": str(file), "bytes": file.stat().st_size},
    )
