"""Reads and changes a database without going through redrive."""

import sqlite3
from contextlib import closing

import psycopg
import sqlalchemy as sa

from redrive.ledger import opening


def dump(url: str) -> list[str]:
    """Return the schema and every row of a database."""
    if url.startswith("sqlite"):
        with closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as connection:
            schema = connection.execute("SELECT type, name, sql FROM sqlite_master").fetchall()
            tables = [name for kind, name, _ in schema if kind == "table"]
            rows = {name: connection.execute(f'SELECT * FROM "{name}"').fetchall() for name in tables}
        return [*map(repr, schema), *(f"{name} {row}" for name in tables for row in rows[name])]
    engine = sa.create_engine(url.replace("postgresql:", "postgresql+psycopg:"), poolclass=sa.NullPool)
    with engine.connect() as db:
        names = db.scalars(sa.text("SELECT relid::regclass::text FROM pg_stat_user_tables ORDER BY 1")).all()
        queries = [f"SELECT '{name} ' || t::text FROM {name} t" for name in names]
        queries += ["SELECT tgname::text FROM pg_trigger", "SELECT nspname::text FROM pg_namespace"]
        return [*names, *sorted(db.scalars(sa.text(" UNION ALL ".join(queries))))]


def execute(url: str, statement: str) -> list[tuple[object, ...]]:
    path = opening.path(url)
    with closing(sqlite3.connect(path) if path else psycopg.connect(url)) as conn, conn:
        cursor = conn.execute(statement)
        return cursor.fetchall() if cursor.description else []
