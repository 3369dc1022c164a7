"""Keep archived rows and job payloads on PostgreSQL no more readable than their sources.

Workers and analysts read views, which test the reader's privileges on each row's source in every query. ``pg_dump``
reads the plain tables behind the views. A function in the database makes those follow the sources: it suspends the
grant of a role that cannot read every source, and enables row security only while a source has it. PostgreSQL lets
only a superuser react to DDL, so the function runs in each batch and installation, and in the workers' upkeep.
"""

from collections.abc import Iterator
from typing import Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.archive_storage.archive_keys import quote_text
from redrive.sweeps.archive_storage.archive_store import check_tables
from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.database.archive_tables import ARCHIVE
from redrive.sweeps.database.columns import quote_table
from redrive.sweeps.database.ddl import Ddl
from redrive.sweeps.database.tables import dialect_of, sql_text, statement
lazy from redrive.sweeps.checks.hold_check import Problem
lazy from redrive.sweeps.selection.target import SweptDatabase

_PROTECT: Final = "redrive_protect_archive()"
_FRAGMENTS: Final = (
    "application_tables",
    "select_policies",
    "source_scope",
    "source_table",
    "storage_readers",
    "can_read_source",
    "reads_sources",
    "unrestricted_roles",
    "visible_share",
)
"""The templates that others include on PostgreSQL. Each may include the earlier ones."""
_INSTALL_HINT: Final = "run: redrive sweep install"


def protect_archive(target: SweptDatabase) -> None:
    """Apply the changes to the sources' grants and row security to the archive, in a transaction."""
    with target.read_transaction() as db:
        if dialect_of(db) == "sqlite" or not check_tables(db):
            return
    with target.write_transaction() as db:
        db.execute(sa.select(sa.text(_PROTECT)))


def prepare_batch(db: Connection) -> None:
    """On PostgreSQL, make values convert to text without loss and protect the archive, in one round trip."""
    if dialect_of(db) == "postgres":
        db.execute(sa.text(f"{sql_text('exact_text')}, {_PROTECT}"))


def source_tables(graph: Graph) -> set[str]:
    """Return the quoted, qualified tables whose values a policy copies to the archive or the outbox."""
    policy = graph.policy
    if policy.archive_us is None:
        tables = {job.table or policy.table for job in policy.after_delete}
    else:
        tables = {*(node.table for node in graph.nodes), *(link.table for link in graph.nullified)}
    return {quote_table(graph.qualified_names.get(table, table)) for table in tables}


def access_fragments(ddl: Ddl) -> dict[str, str]:
    """Return the SQL of the fragments in ``sql/archive_access.sql``, by name."""
    fragments: dict[str, str] = {}
    for name in _FRAGMENTS:
        fragments[name] = ddl.render_template(name, archive_name=quote_text("postgres", ddl.name(ARCHIVE)), **fragments)
    return fragments


def find_access_problems(db: Connection, graph: Graph) -> Iterator[Problem]:
    """Yield the reasons why a policy's archive cannot follow its sources, or why a dump of it would fail."""
    if not graph.is_postgres:
        return
    ddl = Ddl(db)
    query = sa.text(ddl.render_template("secured_sources", **access_fragments(ddl)))
    for table in db.execute(query, {"tables": sorted(source_tables(graph))}).all():
        if not table.is_registered:
            yield True, f"the archive does not follow the row-level security of {table.name} yet", _INSTALL_HINT
        if roles := ", ".join(table.partial_readers):
            yield (
                False,
                f"pg_dump --enable-row-security fails on the archive for {roles}, because row-level security"
                f" may hide rows of {table.name}",
                f"give each role that takes backups a policy on {table.name} with USING (true)",
            )
    for name in db.scalars(statement("dropped_secured_sources")):
        message = f"the archive keeps row-level security for the rows of {name}, which was dropped"
        yield False, message, "until they are erased, pg_dump needs --enable-row-security or the archive's owner"
