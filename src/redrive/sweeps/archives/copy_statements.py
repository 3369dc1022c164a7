"""Build the statements with which a batch copies the rows that it deletes."""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection
from sqlalchemy.dialects.postgresql import array
from sqlalchemy.sql.elements import quoted_name

from redrive.errors import ConfigError
from redrive.sweeps.archive_storage.archive_format import Layout, live_column_types
from redrive.sweeps.archive_storage.archive_store import (
    StoredPart,
    insert_ctes,
    part_parameters,
    storing_query,
)
from redrive.sweeps.archives.reuse_lookups import ReusePlanner
from redrive.sweeps.catalog.graph import Node, TableLink, TenantPath
from redrive.sweeps.catalog.joins import Test
from redrive.sweeps.catalog.references import ForeignKey
from redrive.sweeps.database.columns import TEXT, any_row, evaluate_on_row, quote_table
from redrive.sweeps.policies.policy import AfterDelete
from redrive.sweeps.policies.scope import Scope
from redrive.sweeps.selection.locks import lock_query
from redrive.sweeps.selection.rows import Asked, Rows, scope_shape


class CopyPlan(NamedTuple):
    """The facts about a schema that all batches of a policy share."""

    jobs: list[AfterDelete]
    planners: dict[str, ReusePlanner]
    changeable_tables: dict[str, Sequence[str]]
    inherited_tables: set[str]
    reset_keys: dict[TableLink, tuple[str, ...]]
    """For each reference whose reset is archived, the columns that identify the referring row."""
    sqlite_keys: Sequence[ForeignKey] = ()
    """The foreign keys of the archived tables, which the application may have violated."""


class RowCopy(NamedTuple):
    """The statements that copy some rows of one table."""

    layout: Layout
    query: sa.Select[Any]
    """Stores the rows on PostgreSQL, and selects them on SQLite."""
    inherited_row: sa.Select[Any] | None = None
    """Finds a row that is in an inheriting table, whose own columns the copy would lack."""


class CopyingDeletion(NamedTuple):
    """The statements that delete and copy a node's rows, in their order."""

    lock: sa.Select[Any] | None
    """Waits for uncommitted references to the rows, and prevents new ones, which the copies would miss."""
    resets: list[RowCopy]
    """The references that ON DELETE SET NULL and SET DEFAULT are about to reset."""
    rows: RowCopy
    """On PostgreSQL, this also deletes the rows."""
    delete: sa.Delete | None = None
    survivors: sa.Select[Any] | None = None


class CopyStatements:
    """A policy's copying statements, cached until a column changes. Call :meth:`refresh_columns` first."""

    def __init__(self, rows: Rows, plan: CopyPlan) -> None:
        self._rows, self._graph, self.plan = rows, rows.graph, plan
        self._is_archiving = rows.policy.archive_us is not None
        tables = {rows.graph.root.table, *(job.table for job in plan.jobs if job.table)}
        if self._is_archiving:
            tables |= {*(node.table for node in rows.graph.nodes), *(link.table for link in plan.reset_keys)}
        self._tables = sorted(tables)
        """The tables whose rows are copied."""
        self.table_locks = sa.union_all(
            *(sa.select(1).select_from(rows.graph.table(name, ())).where(sa.false()) for name in self._tables)
        )
        self._column_types: dict[str, dict[str, str]] = {}
        self._deletions: dict[sa.Delete, CopyingDeletion] = {}
        self._single_statements: dict[tuple[bool, ...], RowCopy] = {}
        self._originals: list[RowCopy] = []

    def refresh_columns(self, db: Connection) -> None:
        """Read the tables' columns, and discard the statements if any has changed."""
        column_types = live_column_types(db, self._tables)
        if column_types != self._column_types:
            self._column_types = column_types
            self._deletions, self._single_statements, self._originals = {}, {}, []

    def copies(self, node: Node) -> bool:
        """Return whether the archive or an ``after_delete`` job needs the rows that are deleted from a node's table."""
        return self._is_archiving or any(job.table == node.table for job in self.plan.jobs)

    def for_single_statement(self, scope: Scope) -> RowCopy:
        """Return the version of :meth:`Rows.remove_next` that also copies the deleted rows."""
        root, shape = self._graph.root, scope_shape(scope)
        if shape not in self._single_statements:
            layout = self._layout(root, self._copied_columns(root))
            cells = array(self._values(root, self._rows.conditions.table, layout)).label("cells")
            outcome, deleted_rows = self._rows.build_removal(scope, cells)
            self._single_statements[shape] = RowCopy(layout, outcome.add_cte(*insert_ctes(layout, deleted_rows)))
        return self._single_statements[shape]

    def for_deletion(self, node: Node, deletion: Any) -> CopyingDeletion:
        """Return the statements that replace one of the cached deletions of :class:`Rows`."""
        if deletion not in self._deletions:
            self._deletions[deletion] = self._build_deletion(node, deletion.table, deletion.whereclause)
        return self._deletions[deletion]

    def originals(self) -> list[RowCopy]:
        """Return the temporary copies to make before the first deletion fires triggers that may change the rows."""
        if self.plan.changeable_tables and not self._originals:
            selections = {node: self._rows.descendants(node) for node in self._graph.deletion_order}
            selections[self._graph.root] = self._rows.conditions.table, self._rows.matches_keys
            self._originals = [
                # A row key keeps searches from taking these copies for deleted rows.
                self._select(node, table, condition, self._layout(node, None, list(key)))
                for node, (table, condition) in selections.items()
                if (key := self.plan.changeable_tables.get(node.table))
            ]
        return self._originals

    def executions(self, node: Node, deletion: Any, parameters: dict[str, Any]) -> Iterator[Asked]:
        """Yield the statements that deleting a node's rows runs, each with parameters of the right names."""
        statements = self.for_deletion(node, deletion)
        copies = [*statements.resets, statements.rows]
        if node is next(iter(self._graph.deletion_order), self._graph.root):
            copies += self.originals()
        for copy in copies:
            part = part_parameters("", StoredPart(0, 0, copy.layout)) if self._graph.is_postgres else {}
            yield copy.query, parameters | part
        others = statements.lock, statements.delete, statements.survivors, *(copy.inherited_row for copy in copies)
        yield from ((query, parameters) for query in others if query is not None)

    def _build_deletion(self, node: Node, table: Any, condition: Test) -> CopyingDeletion:
        resets = [self._build_reset(node, link) for link in self.plan.reset_keys if link.parent == node.table]
        layout = self._layout(node, self._copied_columns(node))
        deletion = sa.delete(table).where(condition)
        if not self._graph.is_postgres:  # RETURNING would omit the rows that a cascade within the table reaches first
            copy = self._select(node, table, condition, layout)
            survivors = copy if node.path else self._select(node, table, self._rows.matches_keys, layout)
            return CopyingDeletion(None, resets, copy, deletion, survivors.query)
        cells = array(self._values(node, table, layout)).label("cells")
        query = storing_query(layout, deletion.returning(cells))
        copy = RowCopy(layout, query, self._inherited_row(node, table, condition))
        needs_lock = resets and node not in self._graph.late_nodes
        return CopyingDeletion(lock_query(table, condition) if needs_lock else None, resets, copy)

    def _build_reset(self, node: Node, link: TableLink) -> RowCopy:
        referrer, table = Node(link.table, (*node.path, link), declared=False), self._graph.table(link.table)
        key = list(self.plan.reset_keys[link])
        refers = self._rows.conditions.descends_from(referrer, table, self._rows.matches_keys, lock_path=True)
        is_reset = sa.and_(refers, evaluate_on_row(link.where, table))
        layout = self._layout(referrer, [*key, *link.columns], key)
        # A late row must not leave between its copy and its reset.
        copy = self._select(referrer, table, is_reset, layout, lock=not link.enforced)
        return copy._replace(inherited_row=self._inherited_row(referrer, table, is_reset))

    def _select(self, node: Node, table: Any, condition: Test, layout: Layout, *, lock: bool = False) -> RowCopy:
        """Build the copy of the matching rows, which leaves them in place."""
        values, query = self._values(node, table, layout), sa.select().select_from(table).where(condition)
        if self._graph.is_postgres:
            query = query.with_for_update() if lock else query
            return RowCopy(layout, storing_query(layout, query.add_columns(array(values).label("cells"))))
        return RowCopy(layout, query.add_columns(*values))

    def _inherited_row(self, node: Node, table: Any, condition: Test) -> sa.Select[Any] | None:
        if node.table not in self.plan.inherited_tables:
            return None
        is_inherited = sa.column("tableoid") != sa.func.to_regclass(quote_table(node.table))
        return sa.select(1).select_from(table).where(condition, is_inherited).limit(1)

    def _copied_columns(self, node: Node) -> list[str] | None:
        """Return the columns that the jobs need, or None if all are archived."""
        job_columns = [name for job in self.plan.jobs if job.table == node.table for name in job.columns]
        return None if self._is_archiving else [*(() if node.path else self._graph.key), *job_columns]

    def _layout(self, node: Node, names: Sequence[str] | None, row_key: list[str] | None = None) -> Layout:
        """Return the layout for copying the columns ``names`` (default: all) of a table.

        A child table (one with a ``node.path``) also gets the key of the swept row that each row belongs to.
        """
        table_columns = self._column_types[node.table]
        columns = list(dict.fromkeys(names or table_columns))
        for name in set(columns) - set(table_columns):
            raise ConfigError(f"{node.table} has no column {name}", param="cleanup", hint="run: redrive sweep check")
        if node.path:
            key_positions = [len(columns) + number for number in range(len(self._graph.key))]
            link_columns = list(node.path[-1].columns)
        else:
            key_positions, link_columns = [columns.index(name) for name in self._graph.key], []
        types = [table_columns[name] for name in columns]
        return Layout(node.table, columns, types, key_positions, link_columns, row_key)

    def _values(self, node: Node, table: Any, layout: Layout) -> list[ColumnElement[Any]]:
        """Return the SELECT expressions for a row in ``layout``."""
        values: list[ColumnElement[Any]] = [sa.column(quoted_name(name, True)) for name in layout.columns]
        for name in self._graph.key if node.path else ():
            values.append(self._rows.conditions.tenant_of(table, TenantPath(tuple(reversed(node.path)), name)))
        # A last value tells a restore that SQLite has not enforced one of the row's keys.
        keys = (key for key in self.plan.sqlite_keys if key.table == node.table and list(key.columns) != layout.link)
        if layout.deleted and (
            tests := [_is_orphan(table, key) for key in keys if set(key.columns) <= set(table.c.keys())]
        ):
            values.append(sa.or_(*tests))
        return [sa.cast(value, TEXT).collate("C") for value in values] if self._graph.is_postgres else values


def _is_orphan(row: sa.FromClause, key: ForeignKey) -> Test:
    parent = sa.table(key.to, *map(sa.column, key.referred)).alias()
    has_parent = any_row(parent, *(parent.c[referred] == row.c[column] for column, referred in sorted(key.pairs)))
    return sa.and_(*(row.c[column].is_not(None) for column in key.columns), ~has_parent)
