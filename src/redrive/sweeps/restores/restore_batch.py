"""Restore the records of one archived batch, and find those that conflict with the current data or schema."""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from sqlalchemy import Connection

from redrive.sweeps.archive_storage.archive_format import Part, RecordKey, records_in
from redrive.sweeps.archive_storage.archive_index import ArchivedBatch, ArchiveIndex, deleted_parts, text_key
from redrive.sweeps.catalog.graph import TableLink, TenantPath
from redrive.sweeps.catalog.references import ForeignKey
from redrive.sweeps.database.columns import BLANK
from redrive.sweeps.database.identifiers import referred_keys
from redrive.sweeps.policies.scope import ALL_ROWS
from redrive.sweeps.restores.restore_comparison import RowComparison
from redrive.sweeps.restores.restore_conflicts import (
    ORPHAN_HINT,
    ConflictCause,
    ConflictKind,
    RowsRejected,
    not_valid_cause,
)
from redrive.sweeps.restores.restore_diagnosis import RejectionDiagnosis
from redrive.sweeps.restores.restore_options import rename_layout
from redrive.sweeps.restores.restore_schema import LiveSchema, reference_key
from redrive.sweeps.restores.restore_statements import RestoreStatements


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
        *,
        fires_triggers: bool,
    ) -> None:
        """Prepare to restore one batch of rows that a cleanup deleted and archived.

        ``header`` is the batch's row in the archive table, and each of ``parts`` has rows of one table. ``previewed``
        has the keys of rows that a dry run has already restored and rolled back. ``index`` finds rows in other batches.
        """
        self._header, self._index = header, index
        self._db, self._schema, self._parts, self._previewed = db, schema, parts, previewed
        self._fires_triggers = fires_triggers
        self._statements = RestoreStatements(db, schema, fires_triggers=fires_triggers)
        self._diagnosis = RejectionDiagnosis(db, schema)
        self.conflicts: dict[RecordKey, ConflictCause] = {}
        self.cleared: list[tuple[str, RecordKey]] = []
        """The table and record of each reference that becomes NULL because its parent is lost."""
        self.references = 0
        """The number of rows whose foreign key, which the deletion had reset, has been restored."""
        self._duplicates: set[Hashable] = set()
        """The keys of this batch's rows that live rows now have."""
        self._has_orphans = False
        """Whether rows that violated a foreign key of SQLite are restored."""

    def run(self) -> None:
        """Restore every record that has no conflict."""
        for part in self._parts:
            if conflict := self._schema.mismatch(part.layout):
                self._record_conflict(part.records, conflict)
        self._parts = list(map(self._without_lost_parents, self._remaining_parts()))
        # Only an attempt without new conflicts is kept, so its rows were written and compared together.
        while parts := self._remaining_parts():
            conflict_count = len(self.conflicts)
            with self._db.begin_nested() as attempt:
                self._attempt(parts)
                if len(self.conflicts) == conflict_count:
                    break
                attempt.rollback()
                self.references = 0

    def relink_archived_rows(self) -> None:
        """Set back the references of rows that are now archived, once the restored rows have left the archive."""
        for part in self._remaining_parts():
            for table, columns in () if part.layout.deleted else self._schema.options.archived_names(part.layout.table):
                resets = replace(part, layout=rename_layout(part.layout, table, columns))
                self.references += self._index.relink(self._db, resets, self._may_relink)

    def _attempt(self, parts: list[Part]) -> None:
        pending = records_in(parts)
        while pending:  # bisection can separate a record from one that it refers to
            self._restore_records(pending, parts)
            orphans = [key for key in pending if ConflictKind.PARENT_MISSING in self.conflicts.get(key, ())]
            pending = orphans if len(orphans) < len(pending) else []
            for key in pending:
                del self.conflicts[key]

    def _may_relink(self, batch: ArchivedBatch) -> bool:
        """Return whether foreign keys that this batch's deletion reset may be restored in the rows of ``batch``.

        ``batch`` must not be an earlier one, and must not belong to another tenant unless the options allow that.
        """
        tenants = {batch.tenant, self._header.tenant} - {ALL_ROWS}
        return batch.number >= self._header.number and (len(tenants) < 2 or self._schema.options.allow_cross_tenant)

    def _without_lost_parents(self, part: Part) -> Part:
        """Apply ON DELETE SET NULL for the parents that have since been deleted and cannot be restored."""
        table = part.layout.table
        for key in self._schema.other_parents(part.layout):
            columns = self._schema.reset_columns(table, key.columns)
            is_reset = key.action == "SET NULL" or (key.action != "CASCADE" and self._schema.options.allow_incomplete)
            # Under other keys, the parent may have been missing before the sweep.
            if columns and is_reset and key.enforced and not self._schema.not_valid_key(table, key.columns):
                orphans = []
                with suppress(RowsRejected), self._db.begin_nested():  # a column's new type may reject a value
                    orphans = self._statements.orphan_indexes(part, key)
                parents = self._find_parents(part, TableLink(table, key.columns, key.to, key.referred), orphans)
                lost_indexes = [i for i, _, batch in parents if batch is None and not self._had_no_parent(part, key, i)]
                self.cleared += [(table, part.records[i]) for i in lost_indexes]
                part = part.with_values(columns, dict.fromkeys(lost_indexes, [None] * len(columns)))
        return part

    def _had_no_parent(self, part: Part, key: ForeignKey, index: int) -> bool:
        """Return whether a reference is blank apart from its tenant, or its row ends with the mark of an orphan."""
        layout, row, tenant = part.layout, part.rows[index], _comparable(self._header.tenant)
        values = [str(row[layout.columns.index(name)]) for name in key.columns]
        is_blank = not "".join([value for value in values if _comparable(value) != tenant] or values).strip(BLANK)
        return not key.validated and (is_blank or any(row[max(len(layout.columns), layout.record[-1] + 1) :]))

    def _find_parents(
        self, part: Part, link: TableLink, indexes: Sequence[int]
    ) -> Iterator[tuple[int, Hashable, ArchivedBatch | None]]:
        """Yield each index, its parent's key, and the batch that has the parent under a current or former name."""
        values, types = part.values(link.columns), self._schema.types.get(link.table, {})
        candidates = [referred_keys(types, link.columns, values[index]) for index in indexes]
        keys, batches = [*{key for keys in candidates for key in keys}], dict[Hashable, ArchivedBatch]()
        for name, former_names in reversed(self._schema.options.archived_names(link.parent)):
            columns = [former_names.get(column, column) for column in link.referred]
            batches |= {row.key: row.batch for row in self._index.locate(self._db, name, columns, keys)}
        for index, keys in zip(indexes, candidates, strict=True):
            key = next((key for key in keys if text_key(key) in batches), keys[0])
            yield index, reference_key(link.parent, link.referred, key), batches.get(text_key(key))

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
        except RowsRejected as rejection:
            if len(records) == 1:
                self._record_conflict(records, self._diagnosis.explain(parts, rejection))
                return
            records = [key for key in records if key not in self.conflicts]
            for half in filter(None, (records[: len(records) // 2], records[len(records) // 2 :])):
                self._restore_records(half, parts)
        else:
            self.references += relinked_count

    def _remaining_parts(self) -> list[Part]:
        return self._filter_parts(self._parts, records_in(self._parts))

    def _filter_parts(self, parts: list[Part], records: Iterable[RecordKey]) -> list[Part]:
        """Return the parts with only the rows of those ``records`` that have no conflict."""
        eligible_records = {key for key in records if key not in self.conflicts}
        return [subset for part in parts if (subset := part.of(eligible_records)).rows]

    def _record_conflict(self, records: Iterable[RecordKey], conflict: ConflictCause) -> None:
        for key in records:
            self.conflicts.setdefault(key, conflict)

    # Finding conflicts

    def _find_duplicates(self, parts: Iterable[Part]) -> None:
        """Record a conflict for each archived row whose primary or unique key an existing row now has."""
        for part in parts:
            table = part.layout.table
            for position, key in enumerate(self._schema.unique_keys[table] if part.layout.deleted else ()):
                kind = ConflictKind.UNIQUE_VIOLATION if position else ConflictKind.KEY_REUSED
                is_archived = set(key) <= set(part.layout.columns)
                duplicates = self._statements.matching_indexes(part, key, table, key) if is_archived else []
                values = part.values(key) if duplicates else []
                self._duplicates.update(reference_key(table, key, values[index]) for index in duplicates)
                detail = f"another row has the same {', '.join(key)}"
                self._record_conflict((part.records[index] for index in duplicates), ConflictCause(table, kind, detail))

    def _find_replaced_parents(self, parts: Iterable[Part]) -> None:
        """Record a conflict for each archived row whose foreign key now points to a different parent row."""
        for part in parts:
            for key in self._schema.other_parents(part.layout):
                link = TableLink(part.layout.table, key.columns, key.to, key.referred)
                for index, (kind, cause) in self._reused_keys(part, link).items():
                    detail = f"{', '.join(key.columns)} refers to a row of {key.to} {cause}"
                    self._record_conflict([part.records[index]], ConflictCause(link.table, kind, detail))

    def _find_unverifiable_tenants(self, parts: Iterable[Part]) -> None:
        """Record a conflict for each row that refers to a live row whose tenant cannot be compared with its own.

        Another tenant may have reused that row's key. Either the batch has no tenant, or the tenant column is unknown.
        """
        has_tenant = self._header.tenant != ALL_ROWS
        reason = "no policy names the tenant column" if has_tenant else "the policy has no tenant"
        for part in parts if not has_tenant or self._schema.lacks_tenant_column else ():
            table, row_key = part.layout.table, part.layout.row_key
            targets = [(key.to, key.referred, key.columns) for key in self._schema.other_parents(part.layout)]
            if row_key is not None and set(row_key) <= set(self._schema.columns[table]):
                targets.append((table, tuple(row_key), tuple(row_key)))
            for target, referred, columns in targets:
                if has_tenant or self._schema.tenant_paths.get(target) is not None:
                    linked = self._statements.matching_indexes(part, columns, target, referred)
                    detail = f"{reason}, so the tenant of the related row of {target} cannot be checked"
                    self._record_conflict(
                        (part.records[i] for i in linked), ConflictCause(table, ConflictKind.OTHER_TENANT, detail)
                    )

    def _reused_keys(self, part: Part, link: TableLink) -> dict[int, tuple[ConflictKind, str]]:
        """Return the rows for which ``link`` now leads to a different row than it did, each with the evidence.

        A key has been reused if the row that had it is in this or a later batch, or if another tenant now has it.
        """
        reused = {}
        indexes_with_parent = self._statements.matching_indexes(part, link.columns, link.parent, link.referred)
        path = self._schema.tenant_paths.get(link.parent)
        if indexes_with_parent and path is not None and self._header.tenant != ALL_ROWS:
            tenants = self._statements.live_tenants(part, TenantPath((link, *path.links), path.column))
            for index, parent_tenant in tenants.items():
                if _comparable(parent_tenant) != _comparable(self._header.tenant):
                    reused[index] = ConflictKind.OTHER_TENANT, "that belongs to another tenant"
        # During bisection, the rows that are being restored can be both live and archived.
        own_keys = {
            reference_key(link.parent, link.referred, key)
            for own_part in deleted_parts(self._parts, link.parent, link.referred)
            for key in own_part.values(link.referred)
        } - self._duplicates
        for index, key, batch in self._find_parents(part, link, indexes_with_parent):
            if batch and (batch.number > self._header.number or (batch.id == self._header.id and key not in own_keys)):
                reused[index] = ConflictKind.PARENT_REPLACED, f"that {batch.sweep} archived, and whose key was reused"
        return reused

    def _find_orphans(self, parts: list[Part]) -> set[RecordKey]:
        """Reject the records that refer to a row which neither exists nor is being restored.

        Returns the records that a preview cannot try, because it has already rolled back a row that they refer to.
        """
        record_by_key = self._schema.referable(parts)
        dependants: dict[RecordKey, list[tuple[RecordKey, ConflictCause]]] = defaultdict(list)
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

    def _missing_parents(self, parts: Iterable[Part]) -> Iterator[tuple[RecordKey, Hashable, ConflictCause]]:
        """Yield the record, the parent's key and a conflict for each archived row whose parent does not exist."""
        for part in parts:
            for key in self._schema.other_parents(part.layout):
                link = TableLink(part.layout.table, key.columns, key.to, key.referred)
                for index, parent, batch in self._find_parents(part, link, self._statements.orphan_indexes(part, key)):
                    cause = "that does not exist" if batch is None else f"that is in the archive of {batch.sweep}"
                    detail = f"{', '.join(key.columns)} refers to a row of {key.to} {cause}"
                    conflict = ConflictCause(part.layout.table, ConflictKind.PARENT_MISSING, detail)
                    if batch is None and key.enforced and (name := self._schema.not_valid_key(link.table, key.columns)):
                        conflict = not_valid_cause(conflict.table, conflict.kind, name)
                    elif batch is None and self._had_no_parent(part, key, index):
                        self._has_orphans |= key.enforced
                        continue
                    elif batch is None and not key.enforced:  # the parent may have been missing before the sweep
                        if self._schema.options.allow_incomplete:
                            continue
                        conflict = conflict._replace(specific_hint=ORPHAN_HINT)
                    yield part.records[index], parent, conflict

    # Writing

    def _write_parts(self, parts: list[Part]) -> int:
        """Write rows, record a conflict for each difference from the archive, and count the references set back."""
        parts = [part if part.layout.deleted else self._without_reused_keys(part) for part in parts]
        comparison = RowComparison(self._statements, self._schema, parts, fires_triggers=self._fires_triggers)
        relinked = self._statements.write(parts, has_orphans=self._has_orphans)
        for record, cause in comparison.differences(relinked, {table for table, _ in self.cleared}):
            self._record_conflict([record], cause)
        return sum(len(part.rows) for part in relinked)

    def _without_reused_keys(self, resets: Part) -> Part:
        """Drop the archived foreign key values of rows whose key now identifies a different row."""
        table, row_key = resets.layout.table, tuple(resets.layout.row_key or ())
        if not set(row_key) <= set(self._schema.columns[table]):
            return resets
        reused = self._reused_keys(resets, TableLink(table, row_key, table, row_key))
        return replace(resets, rows=[row for index, row in enumerate(resets.rows) if index not in reused])


def _comparable(tenant: Any) -> str:
    """Normalise a tenant ID, which may be stored with another type, case or padding in each table."""
    return str(tenant).rstrip().casefold()
