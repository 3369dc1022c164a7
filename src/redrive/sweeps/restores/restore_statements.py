"""The SQL that matches archived rows with live rows and writes them back."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.archive_storage.archive_format import (
    ROW_NUMBER,
    Part,
    escape_colons,
    lossless_text,
    quote_identifier,
)
from redrive.sweeps.catalog.graph import TableLink, TenantPath
from redrive.sweeps.catalog.references import ForeignKey
from redrive.sweeps.database.archive_values import Row
from redrive.sweeps.database.columns import quote_table
from redrive.sweeps.database.tables import compose, dialect_of
from redrive.sweeps.restores.restore_conflicts import (
    SKIP_HINT,
    ConflictCause,
    ConflictKind,
    RowsRejected,
    not_valid_cause,
)
from redrive.sweeps.restores.restore_schema import LiveSchema
from redrive.sweeps.restores.row_tenants import join_sql, tenant_sql
from redrive.sweeps.selection.target import error_summary

MAX_INSERT_SIZE: Final = 32_000_000
"""Characters per INSERT. One record can exceed the 256 MB that PostgreSQL allows in a jsonb value."""
_KIND_BY_SQLSTATE: Final = {"23505": ConflictKind.UNIQUE_VIOLATION, "23503": ConflictKind.PARENT_MISSING}


class RestoreStatements:
    """Runs statements on archived rows. Each method raises :class:`RowsRejected` for an error that the rows cause."""

    def __init__(self, db: Connection, schema: LiveSchema, *, fires_triggers: bool) -> None:
        self._db, self._schema, self._fires_triggers = db, schema, fires_triggers
        self._is_postgres = dialect_of(db) == "postgres"

    # Reading

    def matching_indexes(self, part: Part, columns: Sequence[str], table: str, referred: Sequence[str]) -> list[int]:
        """Return the indexes of the rows whose ``columns`` equal the ``referred`` columns of a live row."""
        link = TableLink(part.layout.table, tuple(columns), table, tuple(referred))
        return self._select_indexes(part, columns, _exists_sql(table, join_sql(link, self._schema.types)))

    def orphan_indexes(self, part: Part, key: ForeignKey) -> list[int]:
        """Return the indexes of the rows that refer to a row which does not exist."""
        is_set = " AND ".join(f"archived.{quote_identifier(name)} IS NOT NULL" for name in key.columns)
        lock = " FOR KEY SHARE" if key.to in self._schema.locked_parents else ""
        test = join_sql(TableLink(part.layout.table, key.columns, key.to, key.referred), self._schema.types)
        return self._select_indexes(part, key.columns, f"{is_set} AND NOT {_exists_sql(key.to, test + lock)}")

    def live_tenants(self, part: Part, path: TenantPath) -> dict[int, Any]:
        """Return the tenant of the live row that each row refers to through ``path``, by the row's index."""
        tenant = tenant_sql(path, self._schema.types)
        fields = {"column": f"{ROW_NUMBER}, {tenant}", "test": f"{tenant} IS NOT NULL"}
        return dict(map(tuple, self._execute("select_archived", part, path.links[0].columns, **fields)))

    def live_rows(self, part: Part, columns: Sequence[str]) -> Sequence[Row]:
        """Read the live counterparts of the rows, with their values in the archive's form."""
        key, template = self._schema.lookup_columns(part.layout), "CAST({} AS text)" if self._is_postgres else "{}"
        values = ", ".join(template.format(quote_identifier(name)) for name in columns)
        with lossless_text(self._db):
            return self._execute("select_restored", part, key, columns=values, key=_names_sql(key)).all()

    def _select_indexes(self, part: Part, columns: Sequence[str], test: str) -> list[int]:
        """Return the indexes of the rows that satisfy ``test``, which reads ``columns`` of the alias ``archived``."""
        return list(self._execute("select_archived", part, columns, column=ROW_NUMBER, test=test).scalars())

    # Writing

    def write(self, parts: Sequence[Part], *, has_orphans: bool = False) -> list[Part]:
        """Undo a deletion in reverse order, and return the references that were set back.

        Deferred constraints and triggers have run when this method returns. ``has_orphans`` suspends SQLite's keys.
        """
        relinked = []
        if self._is_postgres:
            self._db.exec_driver_sql("SET CONSTRAINTS ALL DEFERRED")
        elif has_orphans:  # foreign_keys cannot change in a transaction, but ending the deferral forgets violations
            self._db.exec_driver_sql("PRAGMA defer_foreign_keys = ON")
            try:
                return self.write(parts)
            finally:
                self._db.exec_driver_sql("PRAGMA defer_foreign_keys = OFF")
        for part in reversed(parts):
            if part.layout.deleted:
                self._insert(part)
            elif (references := self._relink(part)).rows:
                relinked.append(references)
        if self._is_postgres and parts:
            self._execute_sql(parts[-1].layout.table, "SET CONSTRAINTS ALL IMMEDIATE", {})
        return relinked

    def _insert(self, part: Part) -> None:
        columns = self._schema.written_columns(part.layout)
        size = sum(len(value) + 8 if isinstance(value, str | bytes) else 8 for row in part.rows for value in row)
        if size > MAX_INSERT_SIZE and (middle := len(part.rows) // 2):
            self._insert(replace(part, rows=part.rows[:middle]))
            self._insert(replace(part, rows=part.rows[middle:]))
        elif self._execute("insert_archived", part, columns, columns=_names_sql(columns)).rowcount < len(part.rows):
            detail = "a trigger or rule skipped the row"
            raise RowsRejected(ConflictCause(part.layout.table, ConflictKind.REJECTED, detail, SKIP_HINT))

    def _relink(self, part: Part) -> Part:
        """Set back and return the references that a deletion reset, unless the application has changed them since."""
        layout, reset_columns = part.layout, self._schema.written_columns(part.layout)
        if not reset_columns:
            return replace(part, rows=[])
        unchanged_columns = [name for name in layout.columns if name not in reset_columns]
        tests = [f"live.{name} = archived.{name}" for name in map(quote_identifier, unchanged_columns)]
        for column in reset_columns:
            name, default = quote_identifier(column), self._schema.columns[layout.table][column].default or "NULL"
            tests.append(f"(live.{name} IS NULL OR live.{name} IN (archived.{name}, ({escape_colons(default)})))")
        test = " AND ".join(tests)
        indexes = self._select_indexes(part, layout.columns, _exists_sql(layout.table, test))
        part = replace(part, rows=[part.rows[index] for index in indexes])
        assignments = ", ".join(f"{name} = archived.{name}" for name in map(quote_identifier, reset_columns))
        if part.rows:
            self._execute("relink_archived", part, layout.columns, assignments=assignments, test=test)
        return part

    def _execute(self, template: str, part: Part, names: Sequence[str], /, **fields: str) -> sa.CursorResult[Any]:
        """Run a template on the columns ``names`` of a part. The other columns are not sent to the database."""
        table = part.layout.table
        part = replace(part, layout=replace(part.layout, columns=list(names)), rows=[*part.values(names)])
        rows = part.as_query(self._db, self._schema.columns[table], names)
        sql = compose(template, dialect_of(self._db), table=escape_colons(quote_table(table)), rows=rows, **fields)
        return self._execute_sql(table, sql, part.parameters)

    def _execute_sql(self, table: str, sql: str, parameters: dict[str, str]) -> sa.CursorResult[Any]:
        try:
            return self._db.execute(sa.text(sql), parameters)
        except sa.exc.DBAPIError as exc:
            if (cause := self._describe_rejection(table, exc)) is None:
                raise
            if self._fires_triggers and cause.specific_hint is None:
                cause = cause._replace(specific_hint=f"if a trigger causes this, {SKIP_HINT}; otherwise {cause.hint}")
            raise RowsRejected(cause) from exc

    def _describe_rejection(self, table: str, exc: sa.exc.DBAPIError) -> ConflictCause | None:
        """Describe an error that the rows caused, or return None for another error, such as a timeout.

        PostgreSQL's messages are omitted because they may contain row data.
        """
        error: Any = exc.orig
        if not self._is_postgres:
            kind = ConflictKind.UNIQUE_VIOLATION if "UNIQUE" in str(error) else ConflictKind.REJECTED
            return ConflictCause(table, kind, str(error)) if isinstance(exc, sa.exc.IntegrityError) else None
        if (error.sqlstate or "")[:2] not in ("22", "23", "P0"):  # data, constraint and PL/pgSQL errors
            return None
        kind, constraint = _KIND_BY_SQLSTATE.get(error.sqlstate, ConflictKind.REJECTED), error.diag.constraint_name
        if error.diag.table_name in self._schema.columns:  # a deferred error can come from any table
            table = error.diag.table_name
        if self._schema.is_not_valid(table, constraint):
            return not_valid_cause(table, kind, constraint)
        detail = f"violates {constraint}" if constraint else error_summary(exc)
        return ConflictCause(table, kind, f"{error.diag.column_name}: {detail}" if error.diag.column_name else detail)


def _names_sql(columns: Sequence[str]) -> str:
    return ", ".join(map(quote_identifier, columns))


def _exists_sql(table: str, test: str) -> str:
    return compose("live_row_exists", table=escape_colons(quote_table(table)), test=test)
