"""Ask the query planner which index columns a statement can search by."""

import re
from collections.abc import Sequence
from itertools import takewhile
from typing import Any, Final, NamedTuple

from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.checks.explain import explain, plan_nodes
from redrive.sweeps.database.columns import quote_table, split_name
from redrive.sweeps.database.tables import statement
from redrive.sweeps.selection.rows import Asked

EXPRESSION: Final = "<expr>"
"""The name of an index key that is an expression, as in SQLite's plans."""
_CONSTANTS: Final = re.compile(r"'[^']*'|::[a-z ]+")
_SQLITE_STEP: Final = re.compile(
    r"(?:SEARCH|SCAN) (?:TABLE )?(?:main\.)?(?P<table>\S+) "
    r"USING (?:(?:COVERING )?INDEX (?P<index>.+?)|(?:INTEGER )?PRIMARY KEY)(?: \((?P<terms>.*)\))?"
)

Search = tuple[str, ...]
"""The leading keys by which an index is searched. Empty if a partial index is read in full."""


class Index(NamedTuple):
    """A PostgreSQL index."""

    name: str
    keys: tuple[str, ...]
    partial: bool
    valid: bool


class Planner:
    """The indexes and query plans of one database. A partitioned table is examined one partition at a time."""

    def __init__(self, catalog: SchemaCatalog) -> None:
        self._catalog = catalog
        self._indexes: dict[str, list[Index]] = {}

    def partitions(self, table: str) -> list[str]:
        """Return the tables that store a table's rows: its partitions, or the table itself."""
        return [part for part in self._catalog.parts(table) if not self._catalog.is_partitioned(part)]

    def has_index(self, table: str, columns: Sequence[str]) -> bool:
        """Return whether a valid index of all the table's rows begins with the columns."""
        if not self._catalog.is_postgres:
            return self._catalog.has_index(table, columns)
        return any(index.valid and not index.partial for index in self._indexes_beginning_with(table, columns))

    def invalid_index(self, table: str, columns: Sequence[str]) -> str | None:
        """Return the name of an index that begins with the columns, but whose build failed or has not finished."""
        indexes = self._indexes_beginning_with(table, columns) if self._catalog.is_postgres else []
        return next((index.name for index in indexes if not index.valid), None)

    def searches(self, table: str, query: Asked) -> dict[str, list[Search]]:
        """Run EXPLAIN on a query, and return the columns by which it searches each index, per table partition."""
        if not self._catalog.is_postgres:
            return {self._catalog.canonical_name(table): self._sqlite_searches(split_name(table)[1], query)}
        savepoint = self._catalog.db.begin_nested()
        try:
            self._catalog.db.execute(statement("prefer_indexes"))
            nodes = plan_nodes(self._catalog.db, *query)
        finally:
            savepoint.rollback()
        return {part: self._postgres_searches(part, nodes) for part in self.partitions(table)}

    def _postgres_searches(self, table: str, nodes: list[dict[str, Any]]) -> list[Search]:
        """Return the leading columns by which the EXPLAIN plan ``nodes`` search each of the table's indexes."""
        # PostgreSQL also uses an index for a condition on a later key, but then reads the whole index.
        indexes, searches = {index.name: index for index in self._postgres_indexes(table)}, []
        for node in nodes:
            if index := indexes.get(node.get("Index Name", "")):
                words = set(re.findall(r"\w+", _CONSTANTS.sub("", node.get("Index Cond", ""))))
                # Keep the leading keys that the condition names. Expression keys match any non-empty condition.
                keys = tuple(takewhile((words and words | {EXPRESSION}).__contains__, index.keys))
                if keys or index.partial:
                    searches.append(keys)
        return searches

    def _sqlite_searches(self, table: str, query: Asked) -> list[Search]:
        """Run EXPLAIN on a query, and return the columns by which it searches each of the table's indexes."""
        db, searches = self._catalog.db, []
        partial_indexes = db.scalars(statement("partial_indexes", "sqlite"), {"name": table}).all()
        for step in map(_SQLITE_STEP.fullmatch, explain(db, *query)):
            if step and step["table"] == table and (step["terms"] or step["index"] in partial_indexes):
                searches.append(tuple(dict.fromkeys(re.findall(rf"({EXPRESSION}|\w+)[=<>]", step["terms"] or ""))))
        return searches

    def _indexes_beginning_with(self, table: str, columns: Sequence[str]) -> list[Index]:
        return [index for index in self._postgres_indexes(table) if index.keys[: len(columns)] == tuple(columns)]

    def _postgres_indexes(self, table: str) -> list[Index]:
        if table not in self._indexes:
            rows = self._catalog.db.execute(statement("index_keys"), {"name": quote_table(table)})
            self._indexes[table] = [
                Index(name, tuple(key or EXPRESSION for key in keys), partial, valid)
                for name, keys, partial, valid in rows
            ]
        return self._indexes[table]
