"""Copy the rows that a batch deletes, within its transaction, to the archive or to the ``after_delete`` outbox."""

from __future__ import annotations

import hashlib
import itertools
import secrets
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection
from sqlalchemy.dialects.postgresql import array
from sqlalchemy.sql.elements import quoted_name

from redrive.cleanup.archive_storage import outbox
from redrive.cleanup.archive_storage.archive_format import Layout, RecordKey, live_columns, lossless_text
from redrive.cleanup.archive_storage.archive_store import (
    StoredBatch,
    StoredPart,
    delete_rows,
    insert_ctes,
    new_part_id,
    paginate_rows,
    part_parameters,
    read_entries,
    read_rows,
    storing_query,
    write_part,
    write_query,
    write_rows,
)
from redrive.cleanup.archives.archive_access import can_protect, prepare_batch
from redrive.cleanup.archives.archive_originals import changeable_tables, revert_changes
from redrive.cleanup.archives.reuse_lookups import ReusePlanner, select_lookups
from redrive.cleanup.catalog.graph import Graph, Node, TableLink, TenantPath
from redrive.cleanup.catalog.references import SchemaCatalog
from redrive.cleanup.database.archive_tables import ARCHIVE
from redrive.cleanup.database.archive_values import Row
from redrive.cleanup.database.columns import TEXT, evaluate_on_row, quote_table
from redrive.cleanup.database.tables import own_time
from redrive.cleanup.policies.policy import AfterDelete
from redrive.cleanup.policies.scope import Key, Scope
from redrive.cleanup.selection.rows import Asked, Rows, row_key
from redrive.errors import ConfigError


class _CopyPlan(NamedTuple):
    """The facts about a schema that all batches of a policy share."""

    jobs: list[AfterDelete]
    planners: dict[str, ReusePlanner]
    changeable_tables: dict[str, Sequence[str]]
    inherited_tables: set[str]
    can_protect: bool


class Archiver:
    """Runs one batch's DELETE statements and keeps a copy of their rows.

    The copies are stored in the order of deletion, so restoring them in reverse satisfies the foreign keys. Without
    ``archive``, they are deleted again once the jobs have been written.
    """

    def __init__(self, db: Connection, rows: Rows, sweep: str, tenant: str) -> None:
        """Prepare to copy the rows that one batch deletes. ``rows`` provides the cleanup policy's SQL and schema."""
        self._db, self._rows, self._graph, self._policy = db, rows, rows.graph, rows.policy
        self._origin = {"policy": rows.policy.name, "sweep": sweep, "tenant": tenant}
        self.id = secrets.token_hex(16)
        self._originals_id = f"{self.id}/originals"
        self._positions = itertools.count()
        """Numbers the stored groups of rows in order of deletion."""
        self._is_archiving = rows.policy.archive_us is not None
        if (_CopyPlan,) not in rows.built:
            rows.built[(_CopyPlan,)] = _plan_copies(db, rows.graph)
        self._plan: _CopyPlan = rows.built[(_CopyPlan,)]
        prepare_batch(db, protect=self._plan.can_protect)

    def copies(self, node: Node) -> bool:
        """Return whether the archive or an ``after_delete`` job needs a copy of the rows deleted from a node's table.

        If so, they must be deleted through :meth:`delete`.
        """
        return self._is_archiving or any(job.table == node.table for job in self._plan.jobs)

    def delete(self, node: Node, deletion: Any, parameters: dict[str, Any]) -> list[Key]:
        """Run one table's DELETE and copy its rows. Return the key of the swept row that each of them belongs to."""
        table, condition = deletion.table, deletion.whereclause
        if self._plan.changeable_tables and node is [*self._graph.deletion_order, self._graph.root][0]:
            self._copy_originals(parameters)
        if self._is_archiving:
            self._copy_resets(node, table, condition, parameters)
        self._rows.clear_references(self._db, node, parameters)
        layout = self._layout(node, table, self._copied_columns(node))
        self._refuse_inherited_rows(node.table, table, condition, parameters)
        part = self._new_part(layout)
        if self._graph.is_postgres:

            def build() -> Any:
                cells = array(self._values(node, table, layout)).label("cells")
                return storing_query(layout, sa.delete(table).where(condition).returning(cells))

            records = write_part(self._db, self.id, part, self._cached(deletion, layout, build), parameters)
        else:
            # RETURNING would omit the rows that a cascade within the table reaches first.
            query = sa.select(*self._values(node, table, layout)).select_from(table)
            records = self._copy(self.id, part, query.where(condition), parameters)
            self._db.execute(sa.delete(table).where(condition), parameters)
            if self._drop_survivors(part, query.where(condition if node.path else self._rows.matches_keys), parameters):
                records = [entry.key for entry in read_entries(self._db, part).values()]
        return list(map(row_key, records))

    def with_copy(self, removal: Asked, scope: Scope) -> Asked:
        """Return a version of :meth:`Rows.remove_next` that also copies the deleted rows."""
        root, (plain_statement, parameters) = self._graph.root, removal
        table = self._rows.conditions.table
        layout = self._layout(root, table, self._copied_columns(root))

        def build() -> Any:
            cells = array(self._values(root, table, layout)).label("cells")
            outcome, deleted_rows = self._rows.build_removal(scope, cells)
            return outcome.add_cte(*insert_ctes(layout, deleted_rows))

        statement = self._cached(plain_statement, layout, build)
        return statement, parameters | part_parameters(self.id, self._new_part(layout))

    def _cached(self, deletion: Any, layout: Layout, build: Callable[[], Any]) -> Any:
        """Return the version of a cached ``deletion`` that copies its rows in ``layout``, and build it only once."""
        cache_key = (deletion, layout.dumps())
        if cache_key not in self._rows.built:
            self._rows.built[cache_key] = build()
        return self._rows.built[cache_key]

    def finish(self, records: int) -> None:
        """Record the batch, after its statements have deleted ``records`` rows of the swept table."""
        if not records:
            return
        if self._policy.archive_us is None:
            copies = StoredBatch(self._db, self.id)
            for job in self._plan.jobs:
                for part in copies.chunks():
                    if part.layout.table == job.table:
                        lookups = self._plan.planners[part.layout.table].plan(job.columns, part.layout.link)
                        outbox.add(self._db, self._origin, job, part, lookups)
            copies.discard()
            return
        if keys := self._plan.changeable_tables:
            originals = StoredBatch(self._db, self._originals_id)
            revert_changes(self._db, self._graph, keys, StoredBatch(self._db, self.id), originals)
            originals.discard()
        expires_at = own_time(self._db) + self._policy.archive_us
        jobs = [{"handler": job.handler, "columns": job.columns, "table": job.table} for job in self._plan.jobs] or None
        batch = {"id": self.id, "swept_table": self._graph.root.table, "records": records, "after_delete": jobs}
        self._db.execute(sa.insert(ARCHIVE), {**batch, **self._origin, "expires_at": expires_at, "due_at": expires_at})

    def _copied_columns(self, node: Node) -> list[str] | None:
        """Return the columns that the jobs need, or None if all are archived."""
        job_columns = [name for job in self._plan.jobs if job.table == node.table for name in job.columns]
        return None if self._is_archiving else [*(() if node.path else self._graph.key), *job_columns]

    def _copy_originals(self, parameters: dict[str, Any]) -> None:
        """Make a temporary copy of the batch's rows, before the first statement fires triggers that may change them."""
        root: Any = sa.delete(self._rows.conditions.table).where(self._rows.matches_keys)
        nodes, deletions = [*self._graph.deletion_order, self._graph.root], [*self._rows.child_deletions, root]
        for node, deletion in zip(nodes, deletions, strict=True):
            if node.table in self._plan.changeable_tables:
                layout = self._layout(node, deletion.table, None)
                values = self._values(node, deletion.table, layout)
                query = sa.select(*values).select_from(deletion.table).where(deletion.whereclause)
                # A row key keeps searches from taking these copies for deleted rows.
                layout = replace(layout, row_key=list(self._plan.changeable_tables[node.table]))
                self._copy(self._originals_id, self._new_part(layout), query, parameters)

    def _refuse_inherited_rows(self, name: str, table: Any, condition: Any, parameters: dict[str, Any]) -> None:
        """Raise :class:`ConfigError` if a row is in an inheriting table, whose own columns the copy would lack."""
        if name not in self._plan.inherited_tables:
            return
        is_inherited = sa.column("tableoid") != sa.func.to_regclass(quote_table(name))
        if self._db.scalar(sa.select(1).select_from(table).where(condition, is_inherited).limit(1), parameters):
            raise ConfigError(
                f"rows of a table that inherits from {name} cannot be archived exactly",
                param="archive",
                hint="sweep the inheriting table first with a policy of its own, or remove archive",
            )

    def _copy_resets(self, node: Node, table: Any, condition: Any, parameters: dict[str, Any]) -> None:
        """Copy the references that ON DELETE SET NULL and SET DEFAULT are about to reset."""
        links = [link for link in dict.fromkeys(self._graph.nullified) if link.parent == node.table]
        if links and self._graph.is_postgres:  # prevents new references between the copy and the deletion
            locked = sa.select(1).select_from(table).where(condition).with_for_update().subquery()
            self._db.execute(sa.select(sa.func.count()).select_from(locked), parameters)
        for link in links:
            referrer, referrer_table = (
                Node(link.table, (*node.path, link), declared=False),
                self._graph.table(link.table),
            )
            row_key = self._row_key(link)
            layout = self._layout(referrer, referrer_table, [*row_key, *link.columns])
            refers_to_deleted = self._rows.conditions.descends_from(referrer, referrer_table, self._rows.matches_keys)
            is_reset = sa.and_(refers_to_deleted, evaluate_on_row(link.where, referrer_table))
            self._refuse_inherited_rows(link.table, referrer_table, is_reset, parameters)
            query = (
                sa.select(*self._values(referrer, referrer_table, layout)).select_from(referrer_table).where(is_reset)
            )
            self._copy(self.id, self._new_part(replace(layout, row_key=row_key)), query, parameters)

    def _row_key(self, link: TableLink) -> list[str]:
        """Return the cached columns that uniquely identify a row of the link's referring table."""
        cache_key = (Archiver, link)
        if cache_key not in self._rows.built:
            self._rows.built[cache_key] = row_key_of(SchemaCatalog(self._db), link)
        return list(self._rows.built[cache_key])

    def _layout(self, node: Node, table: Any, names: Sequence[str] | None) -> Layout:
        """Return the layout for copying the columns ``names`` (default: all) of a table.

        A child table (one with a ``node.path``) also gets the key of the swept row that each row belongs to. The cached
        schema may be a minute old, so the columns are read again, under a lock that keeps them from changing.
        """
        self._db.execute(sa.select(1).select_from(table).where(sa.false()))
        table_columns = live_columns(self._db, node.table)
        columns = list(dict.fromkeys(names or table_columns))
        for name in set(columns) - set(table_columns):
            raise ConfigError(f"{node.table} has no column {name}", param="cleanup", hint="run: redrive sweep check")
        if node.path:
            key_positions = [len(columns) + number for number in range(len(self._graph.key))]
            link_columns = list(node.path[-1].columns)
        else:
            key_positions, link_columns = [columns.index(name) for name in self._graph.key], []
        return Layout(node.table, columns, [table_columns[name].type for name in columns], key_positions, link_columns)

    def _values(self, node: Node, table: Any, layout: Layout) -> list[ColumnElement[Any]]:
        """Return the SELECT expressions for a row in ``layout``."""
        values: list[ColumnElement[Any]] = [sa.column(quoted_name(name, True)) for name in layout.columns]
        for name in self._graph.key if node.path else ():
            values.append(self._rows.conditions.tenant_of(table, TenantPath(tuple(reversed(node.path)), name)))
        return [sa.cast(value, TEXT).collate("C") for value in values] if self._graph.is_postgres else values

    def _drop_survivors(self, part: StoredPart, query: sa.Select[Any], parameters: dict[str, Any]) -> bool:
        """Drop the copies of rows that ``query`` still finds because a SQLite trigger ran RAISE(IGNORE), if any.

        Rows of the swept table are matched by key, since the trigger may have changed them. Others are matched in full.
        """

        def identify(row: Row) -> bytes:
            values = list(row) if part.layout.link else [row[position] for position in part.layout.record]
            return hashlib.sha256(repr(values).encode()).digest()

        with lossless_text(self._db):
            survivors = set(map(identify, self._db.execute(query, parameters)))
        for page in paginate_rows(read_entries(self._db, part)) if survivors else ():
            rows = read_rows(self._db, part, page)
            delete_rows(self._db, part, [number for number, row in rows.items() if identify(row) in survivors])
        return bool(survivors)

    def _new_part(self, layout: Layout) -> StoredPart:
        return StoredPart(id=new_part_id(), position=next(self._positions), layout=layout)

    def _copy(
        self, archive: str, part: StoredPart, query: sa.Select[Any], parameters: dict[str, Any]
    ) -> list[RecordKey]:
        """Store the rows of a query as a part, and return the record of each."""
        if self._graph.is_postgres:
            cells = query.with_only_columns(array(list(query.selected_columns)).label("cells"))
            return write_query(self._db, archive, part, cells, parameters)
        with lossless_text(self._db), self._db.execute(query, parameters) as rows:
            return write_rows(self._db, archive, part, rows)


def _plan_copies(db: Connection, graph: Graph) -> _CopyPlan:
    catalog = SchemaCatalog(db)
    jobs = resolve_jobs(catalog, graph)
    if graph.policy.archive_us is None:
        planners = {job.table: ReusePlanner.read(catalog, graph, job.table) for job in jobs if job.table}
        return _CopyPlan(jobs, planners, {}, set(), can_protect(db))
    tables = {*(node.table for node in graph.deletion_order), *(link.table for link in graph.nullified)}
    inherited_tables = {table for table in tables if catalog.parts(table)[1:] and not catalog.is_partitioned(table)}
    return _CopyPlan(jobs, {}, changeable_tables(catalog, graph), inherited_tables, can_protect(db))


def resolve_jobs(catalog: SchemaCatalog, graph: Graph) -> list[AfterDelete]:
    """Fill in the tables and columns of a policy's jobs. Raises :class:`ConfigError` if they do not fit the schema."""
    policy, jobs = graph.policy, []
    for job in policy.after_delete:
        table = catalog.canonical_name(job.table or policy.table)
        if all(node.table != table for node in graph.nodes):
            message = f"after_delete names {job.table}, but no rows of {job.table} are deleted with {policy.table}"
            raise ConfigError(message, param="after_delete", hint="correct the name, or add the table to children")
        for name in job.columns:
            if name not in graph.types[table]:
                message = f"after_delete names the column {name}, which {table} does not have"
                raise ConfigError(message, param="after_delete", hint="correct after_delete.columns")
        jobs.append(replace(job, table=table, columns=job.columns or policy.key_columns))
    return jobs


def reuse_lookups(catalog: SchemaCatalog, graph: Graph) -> Iterator[outbox.ReuseLookup]:
    """Yield the lookups of a policy's jobs in columns other than keys, which may lack an index."""
    for job in resolve_jobs(catalog, graph):
        lookups = ReusePlanner.read(catalog, graph, job.table or graph.root.table).plan(job.columns)
        yield from (lookup for lookup in select_lookups(catalog, lookups, job.check_reuse) if not lookup.is_key)


def row_key_of(catalog: SchemaCatalog, link: TableLink) -> tuple[str, ...]:
    """Return the columns that identify a row whose reference is reset. Raises :class:`ConfigError` if none do."""
    usable_columns = {*catalog.not_null_columns(link.table), *catalog.primary_key(link.table)}
    for key in catalog.unique_keys(link.table):
        if set(key) <= usable_columns and not set(link.columns) <= set(key):
            return key
    raise ConfigError(
        f"{link.table} has no primary key, so a reset of {', '.join(link.columns)} could not be restored",
        param="archive",
        hint=f"add a primary key to {link.table} that does not contain those columns, or remove archive",
    )
