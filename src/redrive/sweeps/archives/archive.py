"""Copy the rows that a batch deletes, within its transaction, to the archive or to the ``after_delete`` outbox."""

import hashlib
import itertools
import secrets
from dataclasses import replace
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import ConfigError
from redrive.sweeps.archive_storage import outbox
from redrive.sweeps.archive_storage.archive_format import Layout, RecordKey, lossless_text
from redrive.sweeps.archive_storage.archive_store import (
    StoredBatch,
    StoredPart,
    check_tables,
    delete_rows,
    new_part_id,
    paginate_rows,
    part_parameters,
    read_entries,
    read_rows,
    write_part,
    write_rows,
)
from redrive.sweeps.archives.archive_access import prepare_batch
from redrive.sweeps.archives.archive_originals import changeable_tables, revert_changes
from redrive.sweeps.archives.copy_statements import CopyPlan, CopyStatements, RowCopy
from redrive.sweeps.archives.reuse_lookups import ReusePlanner, select_lookups
from redrive.sweeps.catalog.graph import Graph, Node, TableLink
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.archive_tables import ARCHIVE
from redrive.sweeps.database.archive_values import Row
from redrive.sweeps.database.tables import own_time
from redrive.sweeps.policies.policy import AfterDelete
from redrive.sweeps.policies.scope import Key, Scope
from redrive.sweeps.selection.rows import Asked, Rows, row_key


class Archiver:
    """Runs one batch's DELETE statements and keeps a copy of their rows.

    The copies are stored in the order of deletion, so restoring them in reverse satisfies the foreign keys. Without
    ``archive``, they are deleted again once the jobs have been written.
    """

    def __init__(self, db: Connection, rows: Rows, sweep: str, tenant: str) -> None:
        """Prepare to copy the rows that one batch deletes. ``rows`` provides the cleanup policy's SQL and schema."""
        self._db, self._graph, self._policy = db, rows.graph, rows.policy
        self._origin = {"policy": rows.policy.name, "sweep": sweep, "tenant": tenant}
        self.id = secrets.token_hex(16)
        self._originals_id = f"{self.id}/originals"
        self._positions = itertools.count()
        """Numbers the stored groups of rows in order of deletion."""
        self._statements = copy_statements(db, rows)
        self._plan = self._statements.plan
        prepare_batch(db)
        # The cached schema may be a minute old. Read the columns again, under locks that keep them from changing.
        if self._graph.is_postgres:
            db.execute(self._statements.table_locks)
        self._statements.refresh_columns(db)

    def copies(self, node: Node) -> bool:
        """Return whether the archive or an ``after_delete`` job needs a copy of the rows deleted from a node's table.

        If so, they must be deleted through :meth:`prepare` and :meth:`delete`.
        """
        return self._statements.copies(node)

    def copy_originals(self, node: Node, parameters: dict[str, Any]) -> None:
        """Copy the values that triggers may overwrite, if ``node`` is the first to be deleted or skipped."""
        if node is next(iter(self._graph.deletion_order), self._graph.root):
            for original in self._statements.originals():
                self._copy(self._originals_id, original, parameters)

    def prepare(self, node: Node, deletion: Any, parameters: dict[str, Any]) -> None:
        """Copy the values that resets and triggers will overwrite. Call this before clearing a node's references."""
        statements = self._statements.for_deletion(node, deletion)
        self.copy_originals(node, parameters)
        if statements.lock is not None:
            self._db.execute(statements.lock, parameters)
        for reset in statements.resets:
            self._copy(self.id, reset, parameters)

    def delete(self, node: Node, deletion: Any, parameters: dict[str, Any]) -> list[Key]:
        """Run one table's DELETE and copy its rows. Return the key of the swept row that each of them belongs to."""
        statements = self._statements.for_deletion(node, deletion)
        part, records = self._copy(self.id, statements.rows, parameters)
        if statements.delete is not None:
            self._db.execute(statements.delete, parameters)
        if statements.survivors is not None and self._drop_survivors(part, statements.survivors, parameters):
            records = [entry.key for entry in read_entries(self._db, part).values()]
        return list(map(row_key, records))

    def with_copy(self, removal: Asked, scope: Scope) -> Asked:
        """Return a version of :meth:`Rows.remove_next` that also copies the deleted rows."""
        copy = self._statements.for_single_statement(scope)
        return copy.query, removal[1] | part_parameters(self.id, self._new_part(copy.layout))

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
        batch |= {"expires_at": expires_at, "due_at": expires_at, "linked_tenants": []}
        self._db.execute(sa.insert(ARCHIVE), batch | self._origin)

    def _drop_survivors(self, part: StoredPart, query: sa.Select[Any], parameters: dict[str, Any]) -> bool:
        """Drop the copies of rows that ``query`` still finds because a SQLite trigger ran RAISE(IGNORE), if any.

        Rows of the swept table are matched by key, since the trigger may have changed them. Others are matched in full.
        """

        def identify(row: Row) -> bytes:
            values = [row[n] for n in (range(part.layout.record[-1] + 1) if part.layout.link else part.layout.record)]
            return hashlib.sha256(repr(values).encode()).digest()

        with lossless_text(self._db):
            survivors = set(map(identify, self._db.execute(query, parameters)))
        for page in paginate_rows(read_entries(self._db, part)) if survivors else ():
            rows = read_rows(self._db, part, page)
            delete_rows(self._db, part, [number for number, row in rows.items() if identify(row) in survivors])
        return bool(survivors)

    def _new_part(self, layout: Layout) -> StoredPart:
        return StoredPart(id=new_part_id(), position=next(self._positions), layout=layout)

    def _copy(self, archive: str, copy: RowCopy, parameters: dict[str, Any]) -> tuple[StoredPart, list[RecordKey]]:
        """Store rows as a new part. Return the part, and the record of each row."""
        if copy.inherited_row is not None and self._db.scalar(copy.inherited_row, parameters):
            raise ConfigError(
                f"rows of a table that inherits from {copy.layout.table} cannot be archived exactly",
                param="archive",
                hint="sweep the inheriting table first with a policy of its own, or remove archive",
            )
        part = self._new_part(copy.layout)
        if self._graph.is_postgres:
            return part, write_part(self._db, archive, part, copy.query, parameters)
        with lossless_text(self._db), self._db.execute(copy.query, parameters) as rows:
            return part, write_rows(self._db, archive, part, rows)


def copy_statements(db: Connection, rows: Rows) -> CopyStatements:
    """Return the statements that copy a policy's rows, which are cached with ``rows``."""
    if (CopyStatements,) not in rows.built:
        rows.built[(CopyStatements,)] = CopyStatements(rows, _plan_copies(db, rows.graph))
    statements: CopyStatements = rows.built[(CopyStatements,)]
    return statements


def _plan_copies(db: Connection, graph: Graph) -> CopyPlan:
    check_tables(db)
    catalog = SchemaCatalog(db)
    jobs = resolve_jobs(catalog, graph)
    if graph.policy.archive_us is None:
        planners = {job.table: ReusePlanner.read(catalog, graph, job.table) for job in jobs if job.table}
        return CopyPlan(jobs, planners, {}, set(), {})
    tables = {*(node.table for node in graph.deletion_order), *(link.table for link in graph.nullified)}
    inherited_tables = {table for table in tables if catalog.parts(table)[1:] and not catalog.is_partitioned(table)}
    reset_keys = {link: row_key_of(catalog, link) for link in dict.fromkeys(graph.nullified)}
    keys = [key for table in graph.deleted_tables if not graph.is_postgres for key in catalog.of(table) if key.enforced]
    return CopyPlan(jobs, {}, changeable_tables(catalog, graph), inherited_tables, reset_keys, keys)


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


def reuse_lookups(catalog: SchemaCatalog, graph: Graph, job: AfterDelete) -> list[outbox.ReuseLookup]:
    """Return the lookups of a resolved job in columns other than keys, which may lack an index."""
    planner = ReusePlanner.read(catalog, graph, job.table or graph.root.table)
    links = [node.path[-1].columns if node.path else () for node in graph.nodes if node.table == planner.table]
    lookups = select_lookups([lookup for link in links for lookup in planner.plan(job.columns, link)], job.check_reuse)
    return [lookup for lookup in dict.fromkeys(lookups) if lookup.table == job.table and not lookup.is_key]


def row_key_of(catalog: SchemaCatalog, link: TableLink) -> tuple[str, ...]:
    """Return the columns that identify a row whose reference is reset. Raises :class:`ConfigError` if none do."""
    if key := catalog.reset_key(link.table, link.columns):
        return key
    raise ConfigError(
        f"{link.table} has no primary key, so a reset of {', '.join(link.columns)} could not be restored",
        param="archive",
        hint=f"add a primary key to {link.table} that does not contain those columns, or remove archive",
    )
