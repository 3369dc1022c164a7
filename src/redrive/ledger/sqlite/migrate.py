"""SQLite schema migrations, applied in one transaction under the write lock."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import lru_cache
from pathlib import Path
from typing import Final

from redrive.domain.ports import LIVE_US
from redrive.errors import Conflict, LedgerCorrupt, NotALedger
from redrive.ledger import migrate as rules
from redrive.ledger.migrate import PendingMigrations, RunningWorker, SchemaMigration
from redrive.ledger.sqlite.connect import APPLICATION_ID, identify, translated, use_wal
from redrive.ledger.sqlite.statements import arranged, sql

PACKAGE: Final = "redrive.ledger.sqlite"


def migrations() -> tuple[SchemaMigration, ...]:
    """Return this release's migrations in order."""
    return rules.load(PACKAGE)


def statements(text: str) -> Iterator[str]:
    """Split a SQL script into statements, keeping trigger bodies intact."""
    pending = ""
    for line in text.splitlines():
        if not pending and (not line.strip() or line.startswith("--")):
            continue
        pending += line + "\n"
        if sqlite3.complete_statement(pending):
            yield pending.strip()
            pending = ""
    if pending.strip():
        raise LedgerCorrupt("a migration ends in the middle of a statement")


def apply(
    conn: sqlite3.Connection, path: Path, now: int, environment: str, *, finish: bool = False, force: bool = False
) -> list[SchemaMigration]:
    """Apply pending migrations in one transaction and return them. Idempotent and safe to run concurrently.

    A new ledger is assigned to ``environment``. Breaking migrations require ``finish``, and raise
    :class:`~redrive.errors.Conflict` while workers of an older release are running, unless ``force`` is set.
    """
    with translated(path):
        # Use one snapshot: another process may create the ledger between these reads.
        conn.execute("BEGIN")
        try:
            todo, _ = _lacking(conn, path, finish=finish)
            _check_names(conn, path, todo)
        finally:
            conn.execute("ROLLBACK")
        use_wal(conn)
        conn.execute("BEGIN IMMEDIATE")
        try:
            version = identify(conn, path)
            todo, _ = rules.lacking(migrations(), version, finish=finish)
            _check_names(conn, path, todo)
            marks = _marks(conn, version, todo)
            conn.execute(sql("migration_table"))
            rules.check_record(migrations(), conn.execute(sql("migration_digests")), str(path))
            if version and not force:
                _refuse_older(conn, path, todo, now)
            for step in todo:
                for statement in statements(step.text):
                    conn.execute(statement)
                conn.execute(sql("migration_insert"), (step.version, step.name, step.digest, step.breaking, now))
            if version == 0:
                conn.execute(sql("ledger_insert"), (environment, now))
                conn.execute(sql("clock_insert"), (now,))
            for mark in marks:
                conn.execute(mark)
            conn.execute("COMMIT")
        except BaseException:
            if conn.in_transaction:
                conn.execute("ROLLBACK")
            raise
    return list(todo)


def script(
    conn: sqlite3.Connection, path: Path, now: int, environment: str, *, finish: bool = False, force: bool = False
) -> str:
    """Return the SQL that :func:`apply` would run, or an empty string if nothing is pending."""
    version = identify(conn, path)
    if version:
        check_environment(conn, path, environment)
    todo, _ = _lacking(conn, path, finish=finish)
    if not todo:
        return ""
    with translated(path):
        if version and not force:
            _refuse_older(conn, path, todo, now)
        _check_names(conn, path, todo)
        marks = _marks(conn, version, todo)
    parts = ["PRAGMA journal_mode = WAL;\n", "BEGIN IMMEDIATE;\n"]
    if version == 0:
        parts.append(sql("migration_table") + ";\n")
    for step in todo:
        parts.append(f"\n{step.text.strip()}\n\n")
        parts.append(_literal("migration_insert", step.version, step.name, step.digest, step.breaking, now))
    if version == 0:
        parts.append(_literal("ledger_insert", environment, now))
        parts.append(_literal("clock_insert", now))
    parts += [f"{mark};\n" for mark in marks]
    return "".join([*parts, "COMMIT;\n"])


def pending(conn: sqlite3.Connection, path: Path, *, finish: bool = False) -> PendingMigrations:
    """Return the pending migrations. Raise as :func:`check` does if the file is not a ledger or is too new."""
    _check_there(conn, path, identify(conn, path))
    return _lacking(conn, path, finish=finish)


def _lacking(conn: sqlite3.Connection, path: Path, *, finish: bool) -> PendingMigrations:
    version = identify(conn, path)
    _refuse_newer(conn, path, version)
    return rules.lacking(migrations(), version, finish=finish)


def check(conn: sqlite3.Connection, path: Path) -> None:
    """Raise :class:`NotALedger` or :class:`LedgerVersion` unless this release can use the file without migrating."""
    version = identify(conn, path)
    _check_there(conn, path, version)
    rules.check_usable(migrations(), version, str(path))
    _refuse_newer(conn, path, version)


def check_environment(conn: sqlite3.Connection, path: Path, environment: str) -> None:
    """Raise :class:`EnvironmentMismatch` unless the ledger belongs to ``environment``."""
    with translated(path):
        row = conn.execute(sql("environment")).fetchone()
    rules.check_environment(None if row is None else row[0], environment, str(path))


def _check_there(conn: sqlite3.Connection, path: Path, version: int) -> None:
    with translated(path):
        if version == 0 and conn.execute(sql("schema_names")).fetchall():
            raise NotALedger(
                f"{path} is a SQLite database without a ledger",
                param="ledger",
                hint="nothing was changed; choose another file, or run redrive init to add a ledger to this one",
            )


def _marks(conn: sqlite3.Connection, version: int, todo: Sequence[SchemaMigration]) -> list[str]:
    """Return the PRAGMAs by which earlier releases recognize a ledger, or none if an application owns the file."""
    (application,) = conn.execute("PRAGMA application_id").fetchone()
    (marked,) = conn.execute("PRAGMA user_version").fetchone()
    new = application == 0 and marked == 0 and not conn.execute(sql("schema_names")).fetchall()
    if not todo or not (new or (application == APPLICATION_ID and marked == version)):
        return []
    return [f"PRAGMA application_id = {APPLICATION_ID}", f"PRAGMA user_version = {todo[-1].version}"]


def _check_names(conn: sqlite3.Connection, path: Path, todo: Sequence[SchemaMigration]) -> None:
    """Raise :class:`Conflict` if an application's schema object has a name that the ``todo`` migrations need."""
    there = conn.execute(sql("schema_names")).fetchall()
    if not there or not todo:
        return
    wanted = names(todo[-1].version) - names(todo[0].version - 1)
    taken = [f"{kind} {name!r}" for kind, name in there if name.lower() in wanted]
    if taken:
        raise Conflict(
            f"ledger {path}: existing objects have names that redrive needs: {', '.join(taken)}",
            param="ledger",
            hint="nothing was changed; use a separate file for the ledger, or rename those objects",
        )


def names(version: int) -> set[str]:
    """Return the lowercase names of all tables, indexes and triggers in a schema version."""
    if version == 0:
        return set()
    return set(_names_after(tuple(step.text for step in migrations() if step.version <= version)))


@lru_cache(maxsize=4)
def _names_after(scripts: tuple[str, ...]) -> frozenset[str]:
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as conn:
        conn.execute(sql("migration_table"))
        for text in scripts:
            conn.executescript(text)
        return frozenset(name.lower() for _, name in conn.execute(sql("schema_names")))


def _refuse_newer(conn: sqlite3.Connection, path: Path, version: int) -> None:
    known = migrations()[-1].version
    if version <= known:
        return
    with translated(path):
        breaking = conn.execute(sql("migration_breaking"), (known,)).fetchone()[0]
    rules.refuse_newer(breaking, version, str(path))


def _refuse_older(conn: sqlite3.Connection, path: Path, todo: tuple[SchemaMigration, ...], now: int) -> None:
    from redrive import __version__

    if any(step.breaking for step in todo):
        found = conn.execute(sql("migration_workers"), (now - LIVE_US,))
        rules.refuse_older([RunningWorker(*row) for row in found], __version__, str(path))


def _literal(name: str, *values: object) -> str:
    statement = sql(name)
    shown = [rules.literal(value) for value in arranged(statement, values)]
    return "".join(map("".join, zip(statement.split("?"), [*shown, ";\n"], strict=True)))
