"""Compare the layout of archived rows with the current schema."""

from __future__ import annotations

import enum
from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from typing import Any, NamedTuple

from sqlalchemy import Connection

from redrive.cleanup.archive_format import (
    Layout,
    LiveColumn,
    Part,
    RecordKey,
    live_columns,
)
from redrive.cleanup.graph import TenantPath
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.references import ForeignKey, SchemaCatalog
from redrive.cleanup.row_tenants import TenantLocator


class ConflictKind(enum.StrEnum):
    """The reason why a record cannot be restored."""

    KEY_REUSED = "key_reused"
    UNIQUE_VIOLATION = "unique_violation"
    PARENT_MISSING = "parent_missing"
    PARENT_REPLACED = "parent_replaced"
    OTHER_TENANT = "other_tenant"
    TABLE_DROPPED = "table_dropped"
    COLUMN_DROPPED = "column_dropped"
    COLUMN_ADDED = "column_added"
    REJECTED = "rejected"


class RestoreOptions(NamedTuple):
    """The conflicts that the operator has chosen to accept."""

    discard_dropped_columns: bool
    allow_cross_tenant: bool


class LiveSchema:
    """The current definitions of the archived tables."""

    def __init__(
        self, db: Connection, policy: RetentionPolicy, layouts: Iterable[Layout], options: RestoreOptions
    ) -> None:
        """Read the current columns, unique keys, foreign keys and tenant paths of the archived tables."""
        self.options = options
        self.columns: dict[str, dict[str, LiveColumn]] = {}
        self.unique_keys: dict[str, list[tuple[str, ...]]] = {}
        self.foreign_keys: dict[str, list[ForeignKey]] = {}
        self._referred: dict[str, set[tuple[str, tuple[str, ...]]]] = defaultdict(set)
        catalog, layouts = SchemaCatalog(db), list(layouts)
        for table in {layout.table for layout in layouts}:
            self.columns[table] = live_columns(db, table)
            if self.columns[table]:
                table_and_parents = (table, *catalog.partition_of(table))
                self.unique_keys[table] = catalog.unique_keys(table)
                self.foreign_keys[table] = [key for key in catalog.of(table) if key.table in table_and_parents]
        for key in {key for layout in layouts for key in self.other_parents(layout)}:
            for table in self.foreign_keys:
                if catalog.overlap(table, key.to):
                    self._referred[table].add((key.to, key.referred))
        self.referrers = {key.table for table in self.foreign_keys for key in catalog.to(table)}
        """The tables with a foreign key to an archived table."""
        self.tenant_paths: dict[str, TenantPath | None] = {}
        """The tenants of the live rows that a restore refers to or changes. Empty if they may be any tenant."""
        if not options.allow_cross_tenant:
            locator = TenantLocator(catalog, policy)
            tables = {key.to for layout in layouts for key in self.other_parents(layout)}
            tables |= {layout.table for layout in layouts if not layout.deleted and self.columns[layout.table]}
            self.tenant_paths = {table: locator.path(table) for table in tables}

    def other_parents(self, layout: Layout) -> list[ForeignKey]:
        """Return the foreign keys of deleted rows, except the one to the parent that they were deleted with."""
        keys = self.foreign_keys.get(layout.table, []) if layout.deleted else []
        return [key for key in keys if set(key.columns) != set(layout.link) and set(key.columns) <= set(layout.columns)]

    def referable(self, parts: Iterable[Part]) -> dict[Hashable, RecordKey]:
        """Index the archived rows that other archived rows may refer to through a foreign key.

        Each key identifies a referenced row. Its value is the key of the swept table's row with which it was deleted.
        """
        return {
            reference_key(table, columns, values): record
            for part in parts
            for table, columns in self._referred[part.layout.table]
            if part.layout.deleted and set(columns) <= set(part.layout.columns)
            for values, record in zip(part.values(columns), part.records, strict=True)
        }

    def mismatch(self, layout: Layout) -> tuple[str, str, str] | None:
        """Return (table, conflict kind, explanation) if a schema change prevents a restore, otherwise None.

        ``layout`` describes a table's columns at the time its rows were archived.
        """
        table, current_columns = layout.table, self.columns.get(layout.table)
        if not current_columns:
            return table, ConflictKind.TABLE_DROPPED, "the table was dropped or renamed"
        dropped = [name for name in layout.columns if name not in current_columns]
        if dropped and not self.options.discard_dropped_columns:
            return table, ConflictKind.COLUMN_DROPPED, f"{', '.join(dropped)} was dropped or renamed"
        added = [name for name, column in current_columns.items() if column.required and name not in layout.columns]
        if added and layout.deleted:
            return table, ConflictKind.COLUMN_ADDED, f"{', '.join(added)} is NOT NULL and has no default"
        return None


def reference_key(table: str, columns: tuple[str, ...], values: Sequence[Any]) -> Hashable:
    """Identify a referenced row. Case and type are ignored, as a foreign key's collation or affinity may do."""
    return table, columns, *(str(value).casefold() for value in values)
