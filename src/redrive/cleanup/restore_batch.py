"""Restore the records of one archived batch, and find those that conflict with the current data or schema."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.archive_format import (
    ROW_NUMBER,
    Part,
    RecordKey,
    escape_colons,
    quote_identifier,
    records_in,
)
from redrive.cleanup.archive_index import ArchivedBatch, ArchiveIndex
from redrive.cleanup.columns import quote_table
from redrive.cleanup.graph import TableLink, TenantPath
from redrive.cleanup.references import ForeignKey
from redrive.cleanup.restore_schema import ConflictKind, LiveSchema, reference_key
from redrive.cleanup.row_tenants import tenant_sql
from redrive.cleanup.scope import ALL_ROWS
from redrive.cleanup.tables import compose, dialect_of
from redrive.cleanup.target import error_summary, is_lock_conflict


class _Rejected(Exception):
    """The database did not accept the rows of a part. The arguments are the table, conflict kind and detail."""


class BatchRestore:
    """Restores the records of one archived batch.

    Queries find the usual conflicts. If the database rejects the remaining rows, bisection finds the records at fault.
    """

    def __init__(
        self,
        db: Connection,
        schema: LiveSchema,
        header: Any,
        parts: list[Part],
        previewed: set[Hashable],
        index: ArchiveIndex,
    ) -> None:
        """Prepare to restore one batch of rows that a cleanup deleted and archived.

        ``header`` is the batch's row in the archive table, and each of ``parts`` has rows of one table. ``previewed``
        has the keys of rows that a dry run has already restored and rolled back. ``index`` finds rows in other batches.
        """
        self._header, self._index = header, index
        self._db, self._schema, self._parts, self._previewed = db, schema, parts, previewed
        self._is_postgres = db.dialect.name == "postgresql"
        self.conflicts: dict[RecordKey, tuple[str, str, str]] = {}
        """The table, kind and detail of each record's conflict."""
        self.references = 0
        """The number of rows whose foreign key, which the deletion had reset, has been restored."""
        self._duplicates: set[Hashable] = set()
        """The keys of this batch's rows that live rows now have."""

    def run(self) -> None:
        """Restore every record that has no conflict."""
        for part in self._parts:
            if conflict := self._schema.mismatch(part.layout):
                self._record_conflict(part.records, conflict)
        pending = [key for key in records_in(self._parts) if key not in self.conflicts]
        self._parts = [self._without_lost_parents(part) for part in self._filter_parts(self._parts, pending)]
        while pending:  # bisection can separate a record from one that it refers to
            self._restore_records(pending, self._parts)
            orphans = [key for key in pending if ConflictKind.PARENT_MISSING in self.conflicts.get(key, ())]
            pending = orphans if len(orphans) < len(pending) else []
            for key in pending:
                del self.conflicts[key]
        # A row whose foreign key the deletion reset may have been archived since. Restore the key in that copy too.
        for part in self._filter_parts(self._parts, records_in(self._parts)):
            if not part.layout.deleted:
                self.references += self._index.relink(self._db, part, self._may_relink)

    def _may_relink(self, batch: ArchivedBatch) -> bool:
        """Return whether foreign keys that this batch's deletion reset may be restored in the rows of ``batch``.

        ``batch`` must have been archived later, and must not belong to another tenant unless the options allow that.
        """
        tenants = {batch.tenant, self._header.tenant} - {ALL_ROWS}
        return batch.number > self._header.number and (len(tenants) < 2 or self._schema.options.allow_cross_tenant)

    def _without_lost_parents(self, part: Part) -> Part:
        """Apply ON DELETE SET NULL for the parents that have since been deleted and cannot be restored."""
        for key in self._schema.other_parents(part.layout):
            if key.action == "SET NULL":
                values = part.values(key.columns)
                orphans = self._try_select(partial(self._orphan_indexes, part, key))
                batches = self._index.find(self._db, key.to, key.referred, [values[i] for i in orphans])
                lost_indexes = [i for i, batch in zip(orphans, batches, strict=True) if batch is None]
                part = part.with_values(key.columns, dict.fromkeys(lost_indexes, [None] * len(key.columns)))
        return part

    def _try_select(self, select: Callable[[], Sequence[int]]) -> Sequence[int]:
        """Run a query on archived values, which selects nothing if a column's new type rejects one of them."""
        try:
            with self._db.begin_nested():
                return select()
        except _Rejected:
            return ()

    def _restore_records(self, records: list[RecordKey], parts: list[Part]) -> None:
        """Restore records in a savepoint. If the database rejects them, bisect to find the conflicting records."""
        parts = self._filter_parts(parts, records)
        try:
            with self._db.begin_nested():
                self._find_duplicates(parts)
                self._find_replaced_parents(parts)
                self._find_unverifiable_tenants(parts)
                skipped_in_preview = self._find_orphans(self._filter_parts(parts, records))
                relinked_count = self._write_parts(self._filter_parts(parts, set(records) - skipped_in_preview))
                relinked_count += sum(
                    len(part.rows) for part in self._filter_parts(parts, skipped_in_preview) if not part.layout.deleted
                )
        except _Rejected as rejection:
            if len(records) == 1:
                self._record_conflict(records, rejection.args)
                return
            records = [key for key in records if key not in self.conflicts]
            for half in filter(None, (records[: len(records) // 2], records[len(records) // 2 :])):
                self._restore_records(half, parts)
        else:
            self.references += relinked_count

    def _filter_parts(self, parts: list[Part], records: Iterable[RecordKey]) -> list[Part]:
        """Return the parts with only the rows of those ``records`` that have no conflict."""
        eligible_records = {key for key in records if key not in self.conflicts}
        return [subset for part in parts if (subset := part.of(eligible_records)).rows]

    def _record_conflict(self, records: Iterable[RecordKey], conflict: tuple[str, str, str]) -> None:
        for key in records:
            self.conflicts.setdefault(key, conflict)

    # Finding conflicts

    def _find_duplicates(self, parts: Iterable[Part]) -> None:
        """Record a conflict for each archived row whose primary or unique key an existing row now has."""
        for part in parts:
            table = part.layout.table
            for position, key in enumerate(self._schema.unique_keys[table] if part.layout.deleted else ()):
                kind = ConflictKind.UNIQUE_VIOLATION if position else ConflictKind.KEY_REUSED
                duplicates = self._select_indexes(part, key, _exists_sql(table, key, key))
                values = part.values(key) if duplicates else []
                self._duplicates.update(reference_key(table, key, values[index]) for index in duplicates)
                detail = f"another row has the same {', '.join(key)}"
                self._record_conflict((part.records[index] for index in duplicates), (table, kind, detail))

    def _find_replaced_parents(self, parts: Iterable[Part]) -> None:
        """Record a conflict for each archived row whose foreign key now points to a different parent row."""
        for part in parts:
            for key in self._schema.other_parents(part.layout):
                link = TableLink(part.layout.table, key.columns, key.to, key.referred)
                for index, (kind, cause) in self._reused_keys(part, link).items():
                    detail = f"{', '.join(key.columns)} refers to a row of {key.to} {cause}"
                    self._record_conflict([part.records[index]], (link.table, kind, detail))

    def _find_unverifiable_tenants(self, parts: Iterable[Part]) -> None:
        """If the batch has no tenant, record a conflict for each row that refers to a live row of a per-tenant table.

        Another tenant may have reused that row's key, and there is no archived tenant to compare it with.
        """
        for part in parts if self._header.tenant == ALL_ROWS else ():
            table, row_key = part.layout.table, part.layout.row_key
            targets = [(key.to, key.referred, key.columns) for key in self._schema.other_parents(part.layout)]
            if row_key is not None and set(row_key) <= set(self._schema.columns[table]):
                targets.append((table, tuple(row_key), tuple(row_key)))
            for target, referred, columns in targets:
                if self._schema.tenant_paths.get(target) is not None:
                    linked = self._select_indexes(part, columns, _exists_sql(target, referred, columns))
                    detail = f"the policy has no tenant, so the tenant of the related row of {target} cannot be checked"
                    self._record_conflict((part.records[i] for i in linked), (table, ConflictKind.OTHER_TENANT, detail))

    def _reused_keys(self, part: Part, link: TableLink) -> dict[int, tuple[ConflictKind, str]]:
        """Return the rows for which ``link`` now leads to a different row than it did, each with the evidence.

        A key has been reused if the row that had it is in a later archive, or if it now belongs to another tenant.
        """
        reused, values = {}, part.values(link.columns)
        indexes_with_parent = self._select_indexes(
            part, link.columns, _exists_sql(link.parent, link.referred, link.columns)
        )
        path = self._schema.tenant_paths.get(link.parent)
        if indexes_with_parent and path is not None and self._header.tenant != ALL_ROWS:
            tenant = tenant_sql(TenantPath((link, *path.links), path.column))
            rows = part.as_query(self._db, self._schema.columns[part.layout.table], link.columns)
            query = compose(
                "select_archived", column=f"{ROW_NUMBER}, {tenant}", rows=rows, test=f"{tenant} IS NOT NULL"
            )
            for index, parent_tenant in map(tuple, self._execute(part, query)):
                if _comparable(parent_tenant) != _comparable(self._header.tenant):
                    reused[index] = ConflictKind.OTHER_TENANT, "that belongs to another tenant"
        batches = self._index.find(
            self._db, link.parent, link.referred, [values[index] for index in indexes_with_parent]
        )
        for index, batch in zip(indexes_with_parent, batches, strict=True):
            is_duplicate = reference_key(link.parent, link.referred, values[index]) in self._duplicates
            if batch is not None and (is_duplicate or batch.number > self._header.number):
                reused[index] = ConflictKind.PARENT_REPLACED, f"that {batch.sweep} archived, and whose key was reused"
        return reused

    def _find_orphans(self, parts: list[Part]) -> set[RecordKey]:
        """Reject the records that refer to a row which neither exists nor is being restored.

        Returns the records that a preview cannot try, because it has already rolled back a row that they refer to.
        """
        record_by_key = self._schema.referable(parts)
        dependants: dict[RecordKey, list[tuple[RecordKey, tuple[str, str, str]]]] = defaultdict(list)
        skipped_in_preview: set[RecordKey] = set()
        for record, reference, conflict in self._missing_parents(parts):
            if reference in record_by_key:
                dependants[record_by_key[reference]].append((record, conflict))
            elif reference in self._previewed:
                skipped_in_preview.add(record)
            else:
                self._record_conflict([record], conflict)
        pending = [key for key in dependants if key in self.conflicts or key in skipped_in_preview]
        while pending:
            parent = pending.pop()
            for record, conflict in dependants[parent]:
                if parent in self.conflicts and record not in self.conflicts:
                    self._record_conflict([record], conflict)
                    pending.append(record)
                elif record not in skipped_in_preview:
                    skipped_in_preview.add(record)
                    pending.append(record)
        return skipped_in_preview

    def _missing_parents(self, parts: Iterable[Part]) -> Iterator[tuple[RecordKey, Hashable, tuple[str, str, str]]]:
        """Yield the record, the parent's key and a conflict for each archived row whose parent does not exist."""
        for part in parts:
            for key in self._schema.other_parents(part.layout):
                values, orphans = part.values(key.columns), self._orphan_indexes(part, key)
                batches = self._index.find(self._db, key.to, key.referred, [values[index] for index in orphans])
                for index, batch in zip(orphans, batches, strict=True):
                    cause = "that does not exist" if batch is None else f"that is in the archive of {batch.sweep}"
                    detail = f"{', '.join(key.columns)} refers to a row of {key.to} {cause}"
                    conflict = part.layout.table, ConflictKind.PARENT_MISSING, detail
                    yield part.records[index], reference_key(key.to, key.referred, values[index]), conflict

    def _orphan_indexes(self, part: Part, key: ForeignKey) -> Sequence[int]:
        """Return the indexes of a part's rows that refer to a row which does not exist."""
        is_set = " AND ".join(f"archived.{quote_identifier(name)} IS NOT NULL" for name in key.columns)
        return self._select_indexes(
            part, key.columns, f"{is_set} AND NOT {_exists_sql(key.to, key.referred, key.columns)}"
        )

    def _select_indexes(self, part: Part, columns: Sequence[str], test: str) -> Sequence[int]:
        """Return the positions in ``part.rows`` of the archived rows that satisfy the SQL condition ``test``.

        ``test`` refers to a row's ``columns`` through the alias ``archived``.
        """
        rows = part.as_query(self._db, self._schema.columns[part.layout.table], columns)
        return list(self._execute(part, compose("select_archived", column=ROW_NUMBER, rows=rows, test=test)).scalars())

    # Writing

    def _write_parts(self, parts: list[Part]) -> int:
        """Undo a deletion in reverse order: insert the deleted rows, and restore the foreign keys that it reset.

        Returns the number of rows whose foreign key was restored.
        """
        references, parts = 0, [part if part.layout.deleted else self._without_reused_keys(part) for part in parts]
        if self._is_postgres:
            self._db.exec_driver_sql("SET CONSTRAINTS ALL DEFERRED")
        for part in reversed(parts):
            if part.layout.deleted:
                self._insert(part)
            else:
                references += self._relink(part)
        if self._is_postgres and parts:  # report deferred violations here, instead of failing the commit
            self._execute(parts[-1], "SET CONSTRAINTS ALL IMMEDIATE")
        return references

    def _without_reused_keys(self, resets: Part) -> Part:
        """Drop the archived foreign key values of rows whose key now identifies a different row."""
        table, row_key = resets.layout.table, tuple(resets.layout.row_key or ())
        if not set(row_key) <= set(self._schema.columns[table]):
            return resets
        reused = self._reused_keys(resets, TableLink(table, row_key, table, row_key))
        return replace(resets, rows=[row for index, row in enumerate(resets.rows) if index not in reused])

    def _insert(self, part: Part) -> None:
        table, table_columns = part.layout.table, self._schema.columns[part.layout.table]
        columns = [name for name in part.layout.columns if name in table_columns and not table_columns[name].generated]
        names, rows = ", ".join(map(quote_identifier, columns)), part.as_query(self._db, table_columns, columns)
        insert = compose(
            "insert_archived", dialect_of(self._db), table=escape_colons(quote_table(table)), columns=names, rows=rows
        )
        if self._execute(part, insert).rowcount < len(part.rows):
            raise _Rejected(table, ConflictKind.REJECTED, "a trigger or rule skipped the row")

    def _relink(self, part: Part) -> int:
        """Restore the foreign keys that ON DELETE SET NULL or SET DEFAULT reset, and return the number of rows updated.

        Rows in which the application has since set another value are skipped.
        """
        layout, table_columns = part.layout, self._schema.columns[part.layout.table]
        if not set(layout.columns) <= set(table_columns):
            return 0
        tests = [f"live.{name} = archived.{name}" for name in map(quote_identifier, layout.row_key or ())]
        for column in layout.link:
            name, default = quote_identifier(column), escape_colons(table_columns[column].default or "NULL")
            tests.append(f"(live.{name} IS NULL OR live.{name} IN (archived.{name}, ({default})))")
        assignments = ", ".join(f"{name} = archived.{name}" for name in map(quote_identifier, layout.link))
        sql = compose(
            "relink_archived",
            dialect_of(self._db),
            table=escape_colons(quote_table(layout.table)),
            assignments=assignments,
            rows=part.as_query(self._db, table_columns, layout.columns),
            test=" AND ".join(tests),
        )
        return self._execute(part, sql).rowcount

    def _execute(self, part: Part, sql: str) -> sa.CursorResult[Any]:
        try:
            return self._db.execute(sa.text(sql), part.parameters)
        except sa.exc.DBAPIError as exc:
            if (reason := _classify_rejection(exc)) is None:
                raise
            raise _Rejected(part.layout.table, *reason) from exc


def _exists_sql(table: str, columns: Sequence[str], archived: Sequence[str]) -> str:
    pairs = zip(map(quote_identifier, columns), map(quote_identifier, archived), strict=True)
    tests = " AND ".join(f"live.{live_column} = archived.{archived_column}" for live_column, archived_column in pairs)
    return compose("live_row_exists", table=escape_colons(quote_table(table)), test=tests)


def _comparable(tenant: Any) -> str:
    """Normalise a tenant ID, which may be stored with another type, case or padding in each table."""
    return str(tenant).rstrip().casefold()


def _classify_rejection(exc: sa.exc.DBAPIError) -> tuple[str, str] | None:
    """Return the kind and detail of an error that the rows caused, or None for another error, such as a timeout.

    PostgreSQL's messages are omitted because they may contain row data.
    """
    driver_error: Any = exc.orig
    sqlstate = getattr(driver_error, "sqlstate", None)
    if sqlstate is None:
        if not isinstance(exc, sa.exc.IntegrityError):
            return None
        return ConflictKind.UNIQUE_VIOLATION if "UNIQUE" in str(driver_error) else ConflictKind.REJECTED, str(
            driver_error
        )
    if is_lock_conflict(exc) or sqlstate[:2] not in ("22", "23", "P0"):  # data, constraint and PL/pgSQL errors
        return None
    kind = {"23505": ConflictKind.UNIQUE_VIOLATION, "23503": ConflictKind.PARENT_MISSING}.get(sqlstate)
    constraint = driver_error.diag.constraint_name
    return kind or ConflictKind.REJECTED, f"violates {constraint}" if constraint else error_summary(exc)
