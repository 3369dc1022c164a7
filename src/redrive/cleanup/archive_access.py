"""Keep archived rows and job payloads on PostgreSQL no more readable than their sources.

Workers and analysts read views, which test the reader's privileges on each row's source in every query. ``pg_dump``
reads the plain tables behind the views. A function in the database makes those follow the sources: it suspends the
grant of a role that cannot read every source, and enables row security only while a source has it. PostgreSQL lets
only a superuser react to DDL, so the function runs in each batch and installation, and in the workers' upkeep.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.archive_format import use_exact_text
from redrive.cleanup.archive_store import stores_tags
from redrive.cleanup.tables import dialect_of, sql_text

if TYPE_CHECKING:
    from redrive.cleanup.target import SweptDatabase

_PROTECT = "redrive_protect_archive()"


def can_protect(db: Connection) -> bool:
    """Return whether the function is installed. The tables of 0.7.0 always have row security instead."""
    return dialect_of(db) == "postgres" and stores_tags(db)


def protect_archive(target: SweptDatabase) -> None:
    """Apply the changes to the sources' grants and row security to the archive, in a transaction."""
    with target.read_transaction() as db:
        if not can_protect(db):
            return
    with target.write_transaction() as db:
        db.execute(sa.text(f"SELECT {_PROTECT}"))


def prepare_batch(db: Connection, *, protect: bool) -> None:
    """Make values convert to text without loss. With ``protect``, also protect the archive, in the same round trip."""
    if protect:
        db.execute(sa.text(f"{sql_text('exact_text')}, {_PROTECT}"))
    else:
        use_exact_text(db)
