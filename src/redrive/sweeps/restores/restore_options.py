"""The operator's choices for a restore, which adapt archived rows to a schema that has changed."""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, TypedDict

from sqlalchemy import Connection

from redrive.errors import InvalidInput
from redrive.sweeps.archive_storage.archive_format import Layout, Part, live_columns
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.tables import dialect_of

NOT_ARCHIVED: Final = "?"
"""The archived type of a column whose value comes from the ``values`` option."""


class RestoreChoices(TypedDict, total=False):
    """The options of a restore and of its preview, which resolve conflicts.

    Attributes:
        discard_dropped_columns: Restore rows without the values of columns that have been dropped since.
        allow_cross_tenant: Restore references between rows of different tenants. By default they are treated as a sign
            that a key was reused.
        allow_incomplete: Restore although a trigger deletes rows of a table that the sweep did not archive, or a parent
            is neither live nor archived. A validated, nullable foreign key to that parent is cleared.
        triggers: Whether to ``fire`` or ``skip`` the application's triggers and rules. A restore requires this choice
            if there are any.
        values: Values for columns that were added since, by ``TABLE.COLUMN``: text, a number, true, false or null.
        rename_tables: New names of renamed tables, by their old names.
        rename_columns: New names of renamed columns, by ``TABLE.OLD_NAME``, with the table's current name.
    """

    discard_dropped_columns: bool
    allow_cross_tenant: bool
    allow_incomplete: bool
    triggers: str | None
    values: Mapping[str, Any] | None
    rename_tables: Mapping[str, str] | None
    rename_columns: Mapping[str, str] | None


@dataclass(frozen=True)
class RestoreOptions:
    """Applies :class:`RestoreChoices` to archived rows."""

    discard_dropped_columns: bool = False
    allow_cross_tenant: bool = False
    allow_incomplete: bool = False
    triggers: str | None = None
    values: Mapping[str, Any] = field(default_factory=dict)
    rename_tables: Mapping[str, str] = field(default_factory=dict)
    rename_columns: Mapping[str, str] = field(default_factory=dict)

    def check(self, catalog: SchemaCatalog) -> None:
        """Raise :class:`InvalidInput` if an option is malformed, or names a table or column that does not exist."""
        if self.triggers not in (None, "fire", "skip"):
            raise InvalidInput(f"triggers must be fire or skip, not {self.triggers!r}", param="triggers")
        for param in ("values", "rename_tables", "rename_columns"):
            mapping = getattr(self, param)
            if not isinstance(mapping, Mapping) or not all(isinstance(name, str) for name in mapping):
                raise InvalidInput(f"{param} must be a dictionary with names as keys", param=param)
        for old, new in self.rename_tables.items():
            _check_table(catalog, new, "rename_tables")
            if _is_table_name(old) and live_columns(catalog.db, old):
                message = f"cannot restore the rows of {old} into {new}, because {old} still exists"
                raise InvalidInput(message, param="rename_tables", hint="omit this rename")
        for name, new in self.rename_columns.items():
            _check_column(catalog, name, new, "rename_columns")
        for name, value in self.values.items():
            _check_column(catalog, name, name.rpartition(".")[2], "values")
            if not isinstance(value, str | int | float | None):
                message = f"the value of {name} must be a string, a number, a boolean or null"
                raise InvalidInput(message, param="values", hint="write dates, JSON and other types as strings")
            if re.search("[\0\ud800-\udfff]", str(value)):
                raise InvalidInput(f"the value of {name} contains NUL or invalid Unicode", param="values")

    def audit_details(self) -> dict[str, Any]:
        """Return the options for the audit log, without the values, which could be personal data."""
        renames = {"rename_tables": dict(self.rename_tables), "rename_columns": dict(self.rename_columns)}
        return {**vars(self), **renames, "values": sorted(self.values)}

    def current_layout(self, layout: Layout) -> Layout:
        """Return a layout with the current names. Added columns that have a value come first."""
        table = self.rename_tables.get(layout.table, layout.table)
        layout = rename_layout(layout, table, _by_column(self.rename_columns, table))
        if len(set(layout.columns)) < len(layout.columns):
            name = max(layout.columns, key=layout.columns.count)
            message = f"two archived columns would be restored into {table}.{name}"
            raise InvalidInput(message, param="rename_columns", hint="give each column a different new name")
        added = [name for name in _by_column(self.values, table) if layout.deleted and name not in layout.columns]
        return replace(
            layout,
            columns=[*added, *layout.columns],
            types=[*(NOT_ARCHIVED for _ in added), *layout.types],
            record=[position + len(added) for position in layout.record],
        )

    def current_part(self, db: Connection, part: Part) -> Part:
        """Return archived rows in their :meth:`current_layout`."""
        layout = self.current_layout(part.layout)
        added = layout.columns[: layout.types.count(NOT_ARCHIVED)]
        values = [_as_archived(db, self.values[f"{layout.table}.{name}"]) for name in added]
        return replace(part, layout=layout, rows=[[*values, *row] for row in part.rows])

    def archived_names(self, table: str) -> list[tuple[str, dict[str, str]]]:
        """Return the names under which archives may store a table, each with the former names of its columns."""
        tables = [table, *(old for old, new in self.rename_tables.items() if new == table)]
        former_columns = {new: old for old, new in _by_column(self.rename_columns, table).items()}
        return [(name, columns) for name in tables for columns in ([{}, former_columns] if former_columns else [{}])]


def rename_layout(layout: Layout, table: str, new_names: Mapping[str, str]) -> Layout:
    """Return a layout with another table name, and with new names for some columns."""

    def rename(columns: Sequence[str]) -> list[str]:
        return [new_names.get(name, name) for name in columns]

    row_key = None if layout.row_key is None else rename(layout.row_key)
    return replace(layout, table=table, columns=rename(layout.columns), link=rename(layout.link), row_key=row_key)


def _by_column(option: Mapping[str, Any], table: str) -> dict[str, Any]:
    """Return one table's entries of an option whose keys are ``TABLE.COLUMN``."""
    return {name.rpartition(".")[2]: value for name, value in option.items() if name.rpartition(".")[0] == table}


def _as_archived(db: Connection, value: Any) -> Any:
    """Convert a value to the form in which an archive stores it."""
    if dialect_of(db) == "sqlite":
        return int(value) if isinstance(value, bool) else value
    return value if isinstance(value, str | None) else json.dumps(value)


def _is_table_name(name: object) -> bool:
    return isinstance(name, str) and name.isprintable() and bool(re.fullmatch(r'[^".]+(\.[^".]+)?', name))


def _check_table(catalog: SchemaCatalog, table: str, param: str) -> None:
    if not _is_table_name(table) or not live_columns(catalog.db, table):
        raise InvalidInput(f"there is no table {table!r}", param=param, hint="use the table's current name")
    if (name := catalog.canonical_name(table)) != table:
        raise InvalidInput(f"write {name} instead of {table}", param=param)


def _check_column(catalog: SchemaCatalog, name: str, column: str, param: str) -> None:
    """Check that ``name`` has the form ``TABLE.COLUMN``, and that its table has ``column``."""
    if not (table := name.rpartition(".")[0]):
        raise InvalidInput(f"{name!r} must have the form TABLE.COLUMN", param=param)
    _check_table(catalog, table, param)
    columns = list(live_columns(catalog.db, table))
    if column not in columns:
        raise InvalidInput(f"{table} has no column {column!r}", param=param, hint=f"its columns: {', '.join(columns)}")
