"""Compare the layout of archived rows with the current schema."""

import shlex
from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from redrive.sweeps.archive_storage.archive_format import (
    Layout,
    LiveColumn,
    Part,
    RecordKey,
    live_columns,
    query_catalog,
)
from redrive.sweeps.catalog.graph import TenantPath
from redrive.sweeps.catalog.references import ForeignKey, SchemaCatalog
from redrive.sweeps.catalog.triggers import TableWrite
from redrive.sweeps.checks.privileges import RequiredPrivilege, find_missing_privileges
from redrive.sweeps.database.columns import untyped
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.restores.restore_conflicts import ConflictCause, ConflictKind
from redrive.sweeps.restores.restore_options import RestoreOptions
from redrive.sweeps.restores.row_tenants import TenantLocator


class LiveSchema:
    """The current definitions of the archived tables. Layouts must have the tables' and columns' current names."""

    def __init__(
        self, catalog: SchemaCatalog, policy: RetentionPolicy, layouts: Sequence[Layout], options: RestoreOptions
    ) -> None:
        """Read the current columns, constraints and tenant paths of the archived tables."""
        catalog.declare(policy)
        self.options, self.layouts = options, layouts
        self.columns: dict[str, dict[str, LiveColumn]] = {}
        self.unique_keys: dict[str, list[tuple[str, ...]]] = {}
        self.foreign_keys: dict[str, list[ForeignKey]] = {}
        self._referred: dict[str, set[tuple[str, tuple[str, ...]]]] = defaultdict(set)
        self._constraints: dict[str, Sequence[Any]] = defaultdict(list)
        """Each table's rows of the query ``restore_constraints``."""
        for table in {layout.table for layout in layouts}:
            self.columns[table] = live_columns(catalog.db, table)
            if catalog.is_postgres:
                self._constraints[table] = query_catalog(catalog.db, "restore_constraints", table).all()
            if self.columns[table]:
                table_and_parents = (table, *catalog.partition_of(table))
                self.unique_keys[table] = catalog.unique_keys(table)
                self.foreign_keys[table] = [key for key in catalog.of(table) if key.table in table_and_parents]
        for child, key in {(layout.table, key) for layout in layouts for key in self.other_parents(layout)}:
            catalog.mark_respelled(child, key.pairs, key.to)
            for table in self.foreign_keys:
                if catalog.overlap(table, key.to):
                    self._referred[table].add((key.to, key.referred))
        self.locked_parents = {
            table
            for table in {key.to for layout in layouts for key in self.other_parents(layout) if not key.enforced}
            if catalog.is_postgres and not find_missing_privileges(catalog.db, [RequiredPrivilege(table, "UPDATE", "")])
        }
        """The targets of declared references in which the role can lock rows, as a foreign key would."""
        self.referrers = {key.table for table in self.foreign_keys for key in catalog.to(table)}
        """The tables with a foreign key to an archived table."""
        self.tenant_paths: dict[str, TenantPath | None] = {}
        """The tenants of the live rows that a restore refers to or changes. Empty if they may be any tenant."""
        self.lacks_tenant_column = False
        """Whether tenants must be checked, but no policy shows where they are stored."""
        locator = TenantLocator(catalog, replace(policy, table=options.rename_tables.get(policy.table, policy.table)))
        self.tenant_columns = {table: locator.tenant_columns(table, names) for table, names in self.columns.items()}
        """The columns in which a restore writes the new key of a tenant that has moved."""
        if not options.allow_cross_tenant:
            self.lacks_tenant_column = not locator.knows_tenants
            tables = {key.to for layout in layouts for key in self.other_parents(layout)}
            tables |= {layout.table for layout in layouts if not layout.deleted and self.columns[layout.table]}
            self.tenant_paths = {table: locator.path(table) for table in tables}
        self.types = {table: types if catalog.is_postgres else untyped(types) for table, types in catalog.types.items()}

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

    def is_not_valid(self, table: str, constraint: str | None) -> bool:
        """Return whether a constraint is NOT VALID, so that archived rows may never have satisfied it."""
        return any(row.name == constraint and not row.is_valid for row in self._constraints[table])

    def not_valid_key(self, table: str, columns: Sequence[str]) -> str | None:
        """Return the name of the foreign key on these columns if it is NOT VALID."""
        return next((row.name for row in self._key_constraints(table, columns) if not row.is_valid), None)

    def reset_columns(self, table: str, columns: Sequence[str]) -> list[str]:
        """Return the columns of a reference that deleting its parent resets, as in ``ON DELETE SET NULL (column)``."""
        listed = [name for row in self._key_constraints(table, columns) for name in row.reset_columns]
        return [name for name in listed or columns if not self.columns[table][name].required]

    def _key_constraints(self, table: str, columns: Sequence[str]) -> Iterator[Any]:
        return (row for row in self._constraints[table] if row.is_foreign_key and set(row.columns) == set(columns))

    def written_columns(self, layout: Layout) -> list[str]:
        """Return the columns that a restore inserts or sets back."""
        columns = self.columns[layout.table]
        if layout.deleted:
            return [name for name in layout.columns if name in columns and not columns[name].generated]
        return self.reset_columns(layout.table, layout.link) if set(layout.columns) <= set(columns) else []

    def lookup_columns(self, layout: Layout) -> Sequence[str]:
        """Return the indexed columns by which restored rows can be read back, or none if they were dropped."""
        own_key = layout.row_key or layout.link or [layout.columns[position] for position in layout.record]
        available = set(layout.columns) & set(self.columns[layout.table])
        return next((key for key in (own_key, *self.unique_keys[layout.table]) if set(key) <= available), ())

    def writes(self, layouts: Iterable[Layout]) -> list[TableWrite]:
        """Return the statements that restore rows with these layouts."""
        return [
            TableWrite(table=layout.table, event="INSERT" if layout.deleted else "UPDATE", columns=tuple(columns))
            for layout in layouts
            if (columns := self.written_columns(layout))
        ]

    def privileges(self) -> Iterator[RequiredPrivilege]:
        """Yield the privileges on the application's tables that the restore needs."""
        purpose = "restore archived rows"
        for write in self.writes(self.layouts):
            yield RequiredPrivilege(write.table, write.event, purpose, write.columns)
        for layout in self.layouts:
            yield RequiredPrivilege(layout.table, "SELECT", purpose, tuple(layout.columns))
            yield from (
                RequiredPrivilege(key.to, "SELECT", purpose, key.referred) for key in self.other_parents(layout)
            )
        for table, path in self.tenant_paths.items():
            if path is not None:
                for link in path.links:
                    yield RequiredPrivilege(link.table, "SELECT", purpose, link.columns)
                    yield RequiredPrivilege(link.parent, "SELECT", purpose, link.referred)
                yield RequiredPrivilege(
                    path.links[-1].parent if path.links else table, "SELECT", purpose, (path.column,)
                )

    def mismatch(self, layout: Layout) -> ConflictCause | None:
        """Return the schema change that prevents a restore of rows with this layout, if there is one."""
        table, current_columns = layout.table, self.columns[layout.table]
        if not current_columns:
            hint = f"pass {_flags('--rename-table', [f'{table}=NEW_NAME'])}, or create the table again"
            return ConflictCause(table, ConflictKind.TABLE_DROPPED, "the table was dropped or renamed", hint)
        dropped = [name for name in layout.columns if name not in current_columns]
        can_discard = not layout.deleted or self.lookup_columns(layout)
        if dropped and not (can_discard and self.options.discard_dropped_columns):
            hint = f"pass {_flags('--rename-column', (f'{table}.{name}=NEW_NAME' for name in dropped))}, or "
            hint += (
                "--discard-dropped-columns to lose the values permanently" if can_discard else "add the column again"
            )
            return ConflictCause(
                table, ConflictKind.COLUMN_DROPPED, f"{', '.join(dropped)} was dropped or renamed", hint
            )
        added = [name for name, column in current_columns.items() if column.required and name not in layout.columns]
        if added and layout.deleted:
            hint = f"pass {_flags('--value', (f'{table}.{name}=VALUE' for name in added))}"
            detail = f"{', '.join(added)} is NOT NULL and has no default"
            return ConflictCause(table, ConflictKind.COLUMN_ADDED, detail, hint)
        return None


def _flags(flag: str, arguments: Iterable[str]) -> str:
    return " ".join(f"{flag} {shlex.quote(argument)}" for argument in arguments)


def reference_key(table: str, columns: tuple[str, ...], values: Sequence[Any]) -> Hashable:
    """Identify a referenced row. Case and type are ignored, as a foreign key's collation or affinity may do."""
    return table, columns, *(str(value).casefold() for value in values)
