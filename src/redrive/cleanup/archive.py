"""Copy the rows that a batch deletes, within its transaction, to the archive or to the ``after_delete`` outbox."""

from __future__ import annotations

import itertools
import secrets
from collections.abc import Sequence
from dataclasses import asdict, replace
from operator import itemgetter
from typing import Any

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection
from sqlalchemy.dialects.postgresql import array
from sqlalchemy.sql.elements import quoted_name

from redrive.cleanup import outbox
from redrive.cleanup.archive_format import Layout, Part, Row, dump_rows, live_columns, use_exact_text
from redrive.cleanup.archive_tables import ARCHIVE, ARCHIVE_PART
from redrive.cleanup.columns import TEXT
from redrive.cleanup.graph import Graph, Node, TableLink, TenantPath
from redrive.cleanup.policy import AfterDelete
from redrive.cleanup.references import SchemaCatalog
from redrive.cleanup.rows import Rows, row_key
from redrive.cleanup.scope import Key
from redrive.cleanup.tables import own_time
from redrive.errors import ConfigError


class Archiver:
    """Runs one batch's DELETE statements and keeps a copy of their rows.

    The copies are stored in the order of deletion, so restoring them in reverse satisfies the foreign keys.
    """

    def __init__(self, db: Connection, rows: Rows, sweep: str, tenant: str) -> None:
        """Prepare to copy the rows that one batch deletes. ``rows`` provides the cleanup policy's SQL and schema."""
        self._db, self._rows, self._graph, self._policy = db, rows, rows.graph, rows.policy
        self._origin = {"policy": rows.policy.name, "sweep": sweep, "tenant": tenant}
        self._id = secrets.token_hex(16)
        self._positions = itertools.count()
        """Numbers the stored groups of rows in order of deletion."""
        self._job_rows: dict[Node, Part] = {}
        """Deleted rows for the ``after_delete`` jobs, by table node. Used only if the policy has no archive."""
        self._is_archiving = rows.policy.archive_us is not None
        # rows.built is a cache that batches share, so the jobs are not checked against the schema each time.
        if (AfterDelete,) not in rows.built:
            rows.built[(AfterDelete,)] = resolve_jobs(SchemaCatalog(db), rows.graph)
        self._jobs: list[AfterDelete] = rows.built[(AfterDelete,)]
        use_exact_text(db)

    def copies(self, node: Node) -> bool:
        """Return whether the archive or an ``after_delete`` job needs a copy of the rows deleted from a node's table.

        If so, they must be deleted through :meth:`delete`.
        """
        return self._is_archiving or any(job.table == node.table for job in self._jobs)

    def delete(self, node: Node, deletion: Any, parameters: dict[str, Any]) -> list[Key]:
        """Run one table's DELETE and copy its rows. Return the key of the swept row that each of them belongs to."""
        table, condition = deletion.table, deletion.whereclause
        if self._is_archiving:
            self._copy_resets(node, table, condition, parameters)
        job_columns = [name for job in self._jobs if job.table == node.table for name in job.columns]
        names = None if self._is_archiving else [*(() if node.path else self._graph.key), *job_columns]
        layout, values = self._layout_and_values(node, table, names)
        deletion = sa.delete(table).where(condition)
        if not self._graph.is_postgres:
            # RETURNING would omit the rows that a cascade within the table reaches first.
            copied_rows = self._db.execute(sa.select(*values).select_from(table).where(condition), parameters).all()
            self._db.execute(deletion, parameters)
            copied_rows = self._without_survivors(layout, table, condition, values, parameters, copied_rows)
        elif self._is_archiving:
            return self._store_from_cte(
                deletion.returning(array(values).label("cells")).cte("gone"), layout, parameters
            )
        else:
            copied_rows = self._db.execute(deletion.returning(*values), parameters).all()
        part = Part(0, layout, list(copied_rows))
        if self._is_archiving:
            self._store_rows(layout, part.rows)
        else:
            self._job_rows[node] = part  # replaces the rows of an attempt that was rolled back to its savepoint
        return list(map(row_key, part.records))

    def finish(self, records: int) -> None:
        """Record the batch, after its statements have deleted ``records`` rows of the swept table."""
        if not records:
            return
        if self._policy.archive_us is None:
            for job in self._jobs:
                outbox.add(self._db, self._origin, job, self._job_rows.values())
            return
        expires_at = own_time(self._db) + self._policy.archive_us
        jobs = [asdict(job) for job in self._jobs] or None
        batch = {"id": self._id, "swept_table": self._graph.root.table, "records": records, "after_delete": jobs}
        self._db.execute(sa.insert(ARCHIVE), {**batch, **self._origin, "expires_at": expires_at, "due_at": expires_at})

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
            layout, values = self._layout_and_values(referrer, referrer_table, [*row_key, *link.columns])
            refers_to_deleted = self._rows.conditions.descends_from(referrer, referrer_table, self._rows.matches_keys)
            copied_rows = self._db.execute(
                sa.select(*values).select_from(referrer_table).where(refers_to_deleted), parameters
            ).all()
            self._store_rows(replace(layout, row_key=row_key), list(copied_rows))

    def _row_key(self, link: TableLink) -> list[str]:
        """Return the cached columns that uniquely identify a row of the link's referring table."""
        cache_key = (Archiver, link)
        if cache_key not in self._rows.built:
            self._rows.built[cache_key] = row_key_of(SchemaCatalog(self._db), link)
        return list(self._rows.built[cache_key])

    def _layout_and_values(
        self, node: Node, table: Any, names: Sequence[str] | None
    ) -> tuple[Layout, list[ColumnElement[Any]]]:
        """Return the column layout and SELECT expressions for copying the columns ``names`` (default: all) of a table.

        A child table (one with a ``node.path``) also gets the key of the swept row that each row belongs to. The cached
        schema may be a minute old, so the columns are read again, under a lock that keeps them from changing.
        """
        self._db.execute(sa.select(1).select_from(table).where(sa.false()))
        table_columns = live_columns(self._db, node.table)
        columns = list(dict.fromkeys(names or table_columns))
        for name in set(columns) - set(table_columns):
            raise ConfigError(f"{node.table} has no column {name}", param="cleanup", hint="run: redrive sweep check")
        values: list[ColumnElement[Any]] = [sa.column(quoted_name(name, True)) for name in columns]
        if node.path:
            path_to_root = tuple(reversed(node.path))
            values += [
                self._rows.conditions.tenant_of(table, TenantPath(path_to_root, name)) for name in self._graph.key
            ]
            key_positions, link_columns = list(range(len(columns), len(values))), list(node.path[-1].columns)
        else:
            key_positions, link_columns = [columns.index(name) for name in self._graph.key], []
        layout = Layout(
            node.table, columns, [table_columns[name].type for name in columns], key_positions, link_columns
        )
        if self._graph.is_postgres:
            values = [sa.cast(value, TEXT).collate("C") for value in values]
        return layout, values

    def _without_survivors(
        self,
        layout: Layout,
        table: Any,
        condition: Any,
        values: list[Any],
        parameters: dict[str, Any],
        copied_rows: Any,
    ) -> Any:
        """Return ``copied_rows`` without those that still exist because a SQLite trigger ran RAISE(IGNORE).

        Rows of the swept table are matched by key. Rows of a child table (with a ``layout.link``) are matched in full.
        """
        # The trigger may also have changed a row, for example to soft-delete it, so compare keys where they are known.
        key_positions = range(len(values)) if layout.link else layout.record
        survivors_query = (
            sa.select(*values).select_from(table).where(condition if layout.link else self._rows.matches_keys)
        )
        identify = itemgetter(*key_positions)
        survivors = set(map(identify, self._db.execute(survivors_query, parameters)))
        return [row for row in copied_rows if identify(row) not in survivors]

    def _next_part(self, layout: Layout) -> dict[str, Any]:
        """Return the identifying columns of this batch's next archive part, which stores one statement's rows."""
        return {"archive": self._id, "position": next(self._positions), "layout": layout.dumps()}

    def _store_rows(self, layout: Layout, rows: list[Row]) -> None:
        if rows:
            self._db.execute(sa.insert(ARCHIVE_PART), {**self._next_part(layout), "data": dump_rows(rows)})

    def _store_from_cte(self, deleted_rows: sa.CTE, layout: Layout, parameters: dict[str, Any]) -> list[Key]:
        """Archive the rows of a PostgreSQL DELETE without sending them to the worker.

        The CTE's ``cells`` column holds each deleted row as an array. Returns the key of the swept row that each row
        belongs to, which is at the array positions in ``layout.record``.
        """
        part = self._next_part(layout)
        data = sa.select(*map(sa.literal, part.values()), sa.cast(sa.func.json_agg(deleted_rows.c.cells), TEXT))
        insert_cte = (
            sa.insert(ARCHIVE_PART).from_select([*part, "data"], data.having(sa.func.count() > 0)).cte("stored")
        )
        columns = sa.select(*(sa.func.json_agg(deleted_rows.c.cells[position + 1]) for position in layout.record))
        keys = [column or () for column in self._db.execute(columns.add_cte(insert_cte), parameters).one()]
        return list(zip(*keys, strict=True) if keys[1:] else keys[0])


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
