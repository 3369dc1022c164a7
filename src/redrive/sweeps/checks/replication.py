"""Detect publications that include redrive's tables. A subscriber stops at the first change to a table it lacks."""

from collections.abc import Iterator
from typing import Final

from sqlalchemy import Connection

from redrive.sweeps.database.tables import SWEEP, dialect_of, statement

FIX: Final = (
    "apply the output of `redrive sweep install --sql` to every subscriber, then run"
    " `redrive sweep install --allow-published`; or publish only your own tables"
)


def publications(db: Connection, schema: str) -> list[str]:
    """Return the publications that automatically include each table of ``schema``, which is quoted."""
    if dialect_of(db) == "sqlite":
        return []
    names = list(db.scalars(statement("publications")))
    if (db.dialect.server_version_info or ()) >= (15,):
        names += db.scalars(statement("schema_publications"), {"schema": schema})
    return sorted(names)


def problems(db: Connection) -> Iterator[tuple[bool, str, str | None]]:
    """Yield a warning if a PostgreSQL logical replication publication includes redrive's tables."""
    if dialect_of(db) == "sqlite":
        return
    if names := publications(db, db.scalar(statement("table_schema"), {"name": SWEEP.name})):
        message = (
            f"publication {', '.join(names)} includes the redrive_* tables, and a subscriber that lacks them stops"
        )
        yield False, message, "create the tables on every subscriber, for example with pg_dump --schema-only"
