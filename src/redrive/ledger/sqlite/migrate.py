"""SQLite schema migrations, applied in one transaction under the write lock."""

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import lru_cache
from pathlib import Path
from typing import Final

from redrive.domain.ordering import sequence_id
from redrive.domain.ports import LIVE_US
from redrive.errors import ADD_LEDGER_HINT, Conflict, LedgerCorrupt, NotALedger
from redrive.ledger import migrate as migration_rules
from redrive.ledger.migrate import PendingMigrations, RunningWorker, SchemaMigration
from redrive.ledger.sqlite.connect import APPLICATION_ID, read_schema_version, translate_errors, use_wal
from redrive.ledger.sqlite.statements import order_params, sql
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.tables.location import adds_location, record_location
from redrive.process.file_identity import identify_file

PACKAGE: Final = "redrive.ledger.sqlite"
_NEEDED_UNTIL_CUTOVER: Final = {"ledger": "clock", "features": "ledger_feature"}
"""The tables that a migration creates, and the cutover renames or drops."""
_SEQUENCES_PER_DESTINATION: Final = range(22, 60)
"""The schema versions in which a job's sequence belonged to its destination."""


def migrations() -> tuple[SchemaMigration, ...]:
    """Return this release's migrations in order."""
    return migration_rules.load(PACKAGE)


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

    A new ledger is assigned to ``environment``. Breaking migrations need ``finish``, except the cutover, and raise
    :class:`~redrive.errors.Conflict` while workers of an older release are running, unless ``force`` is set.
    """
    with translate_errors(path):
        # Use one snapshot: another process may create the ledger between these reads.
        conn.execute("BEGIN")
        try:
            todo, _ = _pending_migrations(conn, path, finish=finish)
            _check_names(conn, path, todo)
        finally:
            conn.execute("ROLLBACK")
        use_wal(conn)
        conn.execute("BEGIN IMMEDIATE")
        try:
            version = read_schema_version(conn, path)
            todo, _ = migration_rules.pending_migrations(migrations(), version, finish=finish)
            _check_names(conn, path, todo)
            pragmas = _marker_pragmas(conn, version, todo)
            conn.execute(sql("migration_table"))
            migration_rules.check_record(migrations(), conn.execute(sql("migration_digests")), str(path))
            if version and not force:
                _refuse_older(conn, path, todo, now)
            for move in _sequence_moves(conn, version, todo):
                conn.execute(sql("order_member_move"), move)
            for migration in todo:
                for statement in statements(migration.text):
                    conn.execute(statement)
                conn.execute(
                    sql("migration_insert"),
                    (migration.version, migration.name, migration.digest, migration.breaking, now),
                )
            if version == 0:
                conn.execute(sql("ledger_insert"), (environment, now))
                conn.execute(sql("clock_insert"), (now,))
            if adds_location(todo):
                record_location(RawTx(conn))
            for pragma in pragmas:
                conn.execute(pragma)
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
    version = read_schema_version(conn, path)
    if version:
        check_environment(conn, path, environment)
    todo, _ = _pending_migrations(conn, path, finish=finish)
    if not todo:
        return ""
    with translate_errors(path):
        if version and not force:
            _refuse_older(conn, path, todo, now)
        _check_names(conn, path, todo)
        pragmas = _marker_pragmas(conn, version, todo)
        moves = _sequence_moves(conn, version, todo)
    parts = ["PRAGMA journal_mode = WAL;\n", "BEGIN IMMEDIATE;\n"]
    if version == 0:
        parts.append(sql("migration_table") + ";\n")
    parts += [_literal_statement("order_member_move", *move) for move in moves]
    for step in todo:
        parts.append(f"\n{step.text.strip()}\n\n")
        parts.append(_literal_statement("migration_insert", step.version, step.name, step.digest, step.breaking, now))
    if version == 0:
        parts.append(_literal_statement("ledger_insert", environment, now))
        parts.append(_literal_statement("clock_insert", now))
    if adds_location(todo):
        parts.append(_literal_statement("location_set", *identify_file(str(path))))
    parts += [f"{pragma};\n" for pragma in pragmas]
    return "".join([*parts, "COMMIT;\n"])


def drop(conn: sqlite3.Connection, path: Path) -> None:
    """Drop the tables of the ledger's schema version. Any others belong to the application."""
    own_names = names(read_schema_version(conn, path))
    for kind, name in conn.execute(sql("schema_names")).fetchall():
        if kind == "table" and name in own_names:
            conn.execute(sql("table_drop").format(table=name))


def pending(conn: sqlite3.Connection, path: Path, *, finish: bool = False) -> PendingMigrations:
    """Return the pending migrations. Raise as :func:`check` does if the file is not a ledger or is too new."""
    _require_ledger(conn, path, read_schema_version(conn, path))
    return _pending_migrations(conn, path, finish=finish)


def _pending_migrations(conn: sqlite3.Connection, path: Path, *, finish: bool) -> PendingMigrations:
    version = read_schema_version(conn, path)
    _refuse_newer(conn, path, version)
    return migration_rules.pending_migrations(migrations(), version, finish=finish)


def check(conn: sqlite3.Connection, path: Path) -> None:
    """Raise :class:`NotALedger` or :class:`LedgerVersion` unless this release can use the file without migrating."""
    version = read_schema_version(conn, path)
    _require_ledger(conn, path, version)
    migration_rules.check_usable(migrations(), version, str(path))
    _refuse_newer(conn, path, version)


def check_environment(conn: sqlite3.Connection, path: Path, environment: str) -> None:
    """Raise :class:`EnvironmentMismatch` unless the ledger belongs to ``environment``."""
    with translate_errors(path):
        row = conn.execute(sql("environment")).fetchone()
    migration_rules.check_environment(None if row is None else row[0], environment, str(path))


def _require_ledger(conn: sqlite3.Connection, path: Path, version: int) -> None:
    with translate_errors(path):
        if version == 0 and conn.execute(sql("schema_names")).fetchall():
            raise NotALedger(
                f"{path} is a SQLite database without a ledger",
                param="ledger",
                hint=ADD_LEDGER_HINT,
            )


def _marker_pragmas(conn: sqlite3.Connection, version: int, todo: Sequence[SchemaMigration]) -> list[str]:
    """Return the PRAGMAs that mark the file as a ledger of its version, or none if an application owns the file."""
    (application_id,) = conn.execute("PRAGMA application_id").fetchone()
    (user_version,) = conn.execute("PRAGMA user_version").fetchone()
    is_new = application_id == 0 and user_version == 0 and not conn.execute(sql("schema_names")).fetchall()
    if not todo or not (is_new or (application_id == APPLICATION_ID and user_version == version)):
        return []
    return [f"PRAGMA application_id = {APPLICATION_ID}", f"PRAGMA user_version = {todo[-1].version}"]


def _sequence_moves(conn: sqlite3.Connection, version: int, todo: Sequence[SchemaMigration]) -> list[tuple[int, ...]]:
    """Return the new key ID, seq and old key ID of each job that ``job_sequences`` moves. SQLite has no SHA-256."""
    if version not in _SEQUENCES_PER_DESTINATION or all(step.name != "job_sequences" for step in todo):
        return []
    members = conn.execute(sql("order_job_sequences"))
    return [(new_id, seq, old_id) for seq, old_id, *key in members if (new_id := sequence_id(*key)) != old_id]


def _check_names(conn: sqlite3.Connection, path: Path, todo: Sequence[SchemaMigration]) -> None:
    """Raise :class:`Conflict` if an application's schema object has a name that the ``todo`` migrations need."""
    existing = conn.execute(sql("schema_names")).fetchall()
    if not existing or not todo:
        return
    needed_names = names(todo[-1].version) - names(todo[0].version - 1)
    needed_names |= {_NEEDED_UNTIL_CUTOVER[step.name] for step in todo if step.name in _NEEDED_UNTIL_CUTOVER}
    conflicts = [f"{kind} {name!r}" for kind, name in existing if name.lower() in needed_names]
    if conflicts:
        raise Conflict(
            f"ledger {path}: existing objects have names that redrive needs: {', '.join(conflicts)}",
            param="ledger",
            hint="nothing was changed; rename those objects, or use PostgreSQL, where the ledger has its own schema. "
            "A separate file such as sqlite:///redrive.db also works, but jobs cannot then join your transactions",
        )


def names(version: int) -> set[str]:
    """Return the lowercase names of all tables, indexes and triggers in a schema version."""
    if version == 0:
        return set()
    return set(_names_after(tuple(step.text for step in migrations() if step.version <= version)))


@lru_cache(maxsize=4)
def _names_after(scripts: tuple[str, ...]) -> frozenset[str]:
    """Run migration scripts on an in-memory database, and return the lowercase names of its schema objects."""
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as conn:
        conn.execute(sql("migration_table"))
        for text in scripts:
            conn.executescript(text)
        return frozenset(name.lower() for _, name in conn.execute(sql("schema_names")))


def _refuse_newer(conn: sqlite3.Connection, path: Path, version: int) -> None:
    """Raise if a newer release has applied a breaking migration to this ledger."""
    latest_version = migrations()[-1].version
    if version <= latest_version:
        return
    with translate_errors(path):
        breaking = conn.execute(sql("migration_breaking"), (latest_version,)).fetchone()[0]
    migration_rules.refuse_newer(breaking, version, str(path))


def _refuse_older(conn: sqlite3.Connection, path: Path, todo: tuple[SchemaMigration, ...], now: int) -> None:
    """Raise if a pending migration is breaking and workers of an older release are still running."""
    if any(migration.breaking for migration in todo):
        rows = conn.execute(sql("migration_workers"), (now - LIVE_US,))
        migration_rules.refuse_older([RunningWorker(*row) for row in rows], todo, str(path))


def _literal_statement(name: str, *values: object) -> str:
    """Render a named SQL statement with its parameters inlined, for a migration script."""
    statement = sql(name)
    literals = [migration_rules.sql_literal(value) for value in order_params(statement, values)]
    return "".join(map("".join, zip(statement.split("?"), [*literals, ";\n"], strict=True)))
