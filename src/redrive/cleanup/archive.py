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
from redrive.cleanup.rows import Rows, key_of
from redrive.cleanup.scope import Key
from redrive.cleanup.tables import own_time
from redrive.errors import ConfigError


class Archiver:
    """Runs one batch's DELETE statements and keeps a copy of their rows.

    The copies are stored in the order of deletion, so restoring them in reverse satisfies the foreign keys.
    """

    def __init__(self, db: Connection, rows: Rows, sweep: str, tenant: str) -> None:
        self._db, self._rows, self._graph, self._policy = db, rows, rows.graph, rows.policy
        self._origin = {"policy": rows.policy.name, "sweep": sweep, "tenant": tenant}
        self._id = secrets.token_hex(16)
        self._positions = itertools.count()
        self._job_rows: dict[Node, Part] = {}
        self._archives = rows.policy.archive_us is not None
        if (AfterDelete,) not in rows.built:
            rows.built[(AfterDelete,)] = resolve_jobs(SchemaCatalog(db), rows.graph)
        self._jobs: list[AfterDelete] = rows.built[(AfterDelete,)]
        use_exact_text(db)

    def copies(self, node: Node) -> bool:
        """Return whether a node's rows must be deleted through :meth:`delete`."""
        return self._archives or any(job.table == node.table for job in self._jobs)

    def delete(self, node: Node, deletion: Any, parameters: dict[str, Any]) -> list[Key]:
        """Run a node's DELETE statement. Returns the key of the record to which each deleted row belongs."""
        table, which = deletion.table, deletion.whereclause
        if self._archives:
            self._copy_resets(node, table, which, parameters)
        needed = [name for job in self._jobs if job.table == node.table for name in job.columns]
        names = None if self._archives else [*(() if node.path else self._graph.key), *needed]
        layout, values = self._describe(node, table, names)
        deletion = sa.delete(table).where(which)
        if not self._graph.is_postgres:
            # RETURNING would omit the rows that a cascade within the table reaches first.
            copied = self._db.execute(sa.select(*values).select_from(table).where(which), parameters).all()
            self._db.execute(deletion, parameters)
            copied = self._without_survivors(layout, table, which, values, parameters, copied)
        elif self._archives:
            return self._store_from(deletion.returning(array(values).label("cells")).cte("gone"), layout, parameters)
        else:
            copied = self._db.execute(deletion.returning(*values), parameters).all()
        part = Part(0, layout, list(copied))
        if self._archives:
            self._store(layout, part.rows)
        else:
            self._job_rows[node] = part  # replaces the rows of an attempt that was rolled back to its savepoint
        return list(map(key_of, part.records))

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

    def _copy_resets(self, node: Node, table: Any, which: Any, parameters: dict[str, Any]) -> None:
        """Copy the references that ON DELETE SET NULL and SET DEFAULT are about to reset."""
        links = [link for link in dict.fromkeys(self._graph.nullified) if link.parent == node.table]
        if links and self._graph.is_postgres:  # prevents new references between the copy and the deletion
            locked = sa.select(1).select_from(table).where(which).with_for_update().subquery()
            self._db.execute(sa.select(sa.func.count()).select_from(locked), parameters)
        for link in links:
            referrer, other = Node(link.table, (*node.path, link), declared=False), self._graph.table(link.table)
            row_key = self._row_key(link)
            layout, values = self._describe(referrer, other, [*row_key, *link.columns])
            refers = self._rows.conditions.under(referrer, other, self._rows.among_keys)
            copied = self._db.execute(sa.select(*values).select_from(other).where(refers), parameters).all()
            self._store(replace(layout, row_key=row_key), list(copied))

    def _row_key(self, link: TableLink) -> list[str]:
        cached = (Archiver, link)
        if cached not in self._rows.built:
            self._rows.built[cached] = row_key_of(SchemaCatalog(self._db), link)
        return list(self._rows.built[cached])

    def _describe(self, node: Node, table: Any, names: Sequence[str] | None) -> tuple[Layout, list[ColumnElement[Any]]]:
        """Return the layout of a node's rows, and the expressions for their values. ``names`` defaults to all columns.

        The graph may be a minute old, so the columns are read again, under a lock that keeps them from changing.
        """
        self._db.execute(sa.select(1).select_from(table).where(sa.false()))
        live = live_columns(self._db, node.table)
        columns = list(dict.fromkeys(names or live))
        for name in set(columns) - set(live):
            raise ConfigError(
                f"{node.table} has no column {name}", param="cleanup", hint="run: redrive retention check"
            )
        values: list[ColumnElement[Any]] = [sa.column(quoted_name(name, True)) for name in columns]
        if node.path:
            upwards = tuple(reversed(node.path))
            values += [self._rows.conditions.tenant_of(table, TenantPath(upwards, name)) for name in self._graph.key]
            record, link = list(range(len(columns), len(values))), list(node.path[-1].columns)
        else:
            record, link = [columns.index(name) for name in self._graph.key], []
        layout = Layout(node.table, columns, [live[name].type for name in columns], record, link)
        if self._graph.is_postgres:
            values = [sa.cast(value, TEXT).collate("C") for value in values]
        return layout, values

    def _without_survivors(
        self, layout: Layout, table: Any, which: Any, values: list[Any], parameters: dict[str, Any], copied: Any
    ) -> Any:
        """Leave out the rows that a SQLite trigger kept with RAISE(IGNORE)."""
        # The trigger may also have changed a row, for example to soft-delete it, so compare keys where they are known.
        compared = range(len(values)) if layout.link else layout.record
        present = sa.select(*values).select_from(table).where(which if layout.link else self._rows.among_keys)
        identify = itemgetter(*compared)
        survivors = set(map(identify, self._db.execute(present, parameters)))
        return [row for row in copied if identify(row) not in survivors]

    def _part(self, layout: Layout) -> dict[str, Any]:
        return {"archive": self._id, "position": next(self._positions), "layout": layout.dumps()}

    def _store(self, layout: Layout, rows: list[Row]) -> None:
        if rows:
            self._db.execute(sa.insert(ARCHIVE_PART), {**self._part(layout), "data": dump_rows(rows)})

    def _store_from(self, gone: sa.CTE, layout: Layout, parameters: dict[str, Any]) -> list[Key]:
        """Archive the rows of a PostgreSQL DELETE without sending them to the worker."""
        part = self._part(layout)
        data = sa.select(*map(sa.literal, part.values()), sa.cast(sa.func.json_agg(gone.c.cells), TEXT))
        stored = sa.insert(ARCHIVE_PART).from_select([*part, "data"], data.having(sa.func.count() > 0)).cte("stored")
        columns = sa.select(*(sa.func.json_agg(gone.c.cells[position + 1]) for position in layout.record))
        keys = [column or () for column in self._db.execute(columns.add_cte(stored), parameters).one()]
        return list(zip(*keys, strict=True) if keys[1:] else keys[0])


def resolve_jobs(catalog: SchemaCatalog, graph: Graph) -> list[AfterDelete]:
    """Fill in the tables and columns of a policy's jobs. Raises :class:`ConfigError` if they do not fit the schema."""
    policy, jobs = graph.policy, []
    for job in policy.after_delete:
        table = catalog.known_as(job.table or policy.table)
        if all(node.table != table for node in graph.nodes):
            what = f"after_delete names {job.table}, but no rows of {job.table} are deleted with {policy.table}"
            raise ConfigError(what, param="after_delete", hint="correct the name, or add the table to children")
        for name in job.columns:
            if name not in graph.types[table]:
                what = f"after_delete names the column {name}, which {table} does not have"
                raise ConfigError(what, param="after_delete", hint="correct after_delete.columns")
        jobs.append(replace(job, table=table, columns=job.columns or policy.key_columns))
    return jobs


def row_key_of(catalog: SchemaCatalog, link: TableLink) -> tuple[str, ...]:
    """Return the columns that identify a row whose reference is reset. Raises :class:`ConfigError` if none do."""
    usable = {*catalog.required(link.table), *catalog.primary_key(link.table)}
    for key in catalog.unique_keys(link.table):
        if set(key) <= usable and not set(link.columns) <= set(key):
            return key
    raise ConfigError(
        f"{link.table} has no primary key, so a reset of {', '.join(link.columns)} could not be restored",
        param="archive",
        hint=f"add a primary key to {link.table} that does not contain those columns, or remove archive",
    )
