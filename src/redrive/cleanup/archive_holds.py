"""Find the archived records that legal holds protect from erasure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup import holds
from redrive.cleanup.archive_format import ROW_NUMBER, Layout, Part, RecordKey, live_columns
from redrive.cleanup.archive_index import ArchiveIndex, deleted_parts, text_key
from redrive.cleanup.columns import any_row, evaluate_on_row
from redrive.cleanup.conditions import Test
from redrive.cleanup.graph import Graph, Node, Owner, OwnerStep, Protection, TableLink
from redrive.cleanup.joins import any_owner
from redrive.cleanup.policy import Holds, RowHold
from redrive.cleanup.rows import Rows, acquire_locks
from redrive.cleanup.scope import Scope
from redrive.errors import ConfigError


class ArchiveHolds:
    """Evaluates holds for one archived batch. The caller has acquired the guard."""

    def __init__(self, db: Connection, rows: Rows, archive: Any, parts: list[Part], index: ArchiveIndex) -> None:
        """Prepare to check the rows (``parts``) of one archived batch against the current legal holds."""
        self._db, self._rows, self._archive, self._parts, self._index = db, rows, archive, parts, index
        self._dependants = defaultdict[RecordKey, set[RecordKey]](set)
        """For each record, the records of this batch that inherit its holds."""

    def held_records(self) -> set[RecordKey]:
        """Return the records that must not be erased. Raises :class:`ConfigError` if holds cannot be evaluated."""
        held = {record for part in self._parts for record in self._held_in(part)}
        pending = list(held)
        while pending:
            dependants = self._dependants[pending.pop()] - held
            held |= dependants
            pending += dependants
        return held

    def _held_in(self, part: Part) -> Iterator[RecordKey]:
        """Yield the key of each archived record that has a row in ``part`` under a direct or inherited legal hold."""
        db, rows, graph, layout = self._db, self._rows, self._rows.graph, part.layout
        table_columns = live_columns(db, layout.table)
        nodes = self._deleted_nodes(layout, bool(table_columns)) if layout.deleted else _reset_nodes(graph, layout)
        # A hold may refer to a column that was renamed after the rows were archived.
        unarchived_columns = (
            set(table_columns) - set(layout.columns) if set(layout.columns) - set(table_columns) else set()
        )
        for node in nodes:
            columns = [sa.column(column.name, column.type) for column in graph.table(layout.table).c]
            query = sa.text(part.as_query(db, table_columns, [column.name for column in columns]))
            archived = query.columns(sa.column(ROW_NUMBER), *columns).subquery("archived")
            parameters = rows.parameters(Scope(self._archive.tenant, 0)) | part.parameters
            row_numbers_query = sa.select(archived.c[ROW_NUMBER])
            # Lock the parent rows: a hold can be a column on them, which the tenant's advisory lock does not cover.
            for lock in rows.ancestor_locks(node, archived, sa.true()) if node.owners and graph.is_postgres else ():
                acquire_locks(db, lock, parameters)
            # Search the archives before the tables, so that a parent that is being restored is found in one of them.
            for link in _links_to_open_holds(db, rows, node, archived, parameters):
                if set(link.columns) <= set(layout.columns):
                    has_parent = any_owner(graph, archived, [OwnerStep((link,))], lambda _: sa.true())
                    reference_is_set = (archived.c[name].is_not(None) for name in link.columns)
                    orphan_indexes = db.scalars(
                        row_numbers_query.where(*reference_is_set, ~has_parent), parameters
                    ).all()
                    yield from self._track_archived_parents(
                        replace(part, rows=[part.rows[i] for i in orphan_indexes]), link
                    )
            for test in _hold_tests(rows, node, archived, unarchived_columns):
                yield from (part.records[number] for number in db.scalars(row_numbers_query.where(test), parameters))

    def _deleted_nodes(self, layout: Layout, table_exists: bool) -> list[Node]:
        """Return the graph nodes for the table of some archived rows, one per foreign key path from the swept table.

        Prefer the paths that end in ``layout.link``, the columns through which the rows were deleted with their parent.
        """
        table, policy = layout.table, self._archive.policy
        nodes = [node for node in self._rows.graph.nodes if node.table == table]
        if not nodes and (table_exists or table == self._archive.swept_table):
            raise ConfigError(
                f"policy {policy} no longer reaches {table}, so holds on its archived rows cannot be checked",
                param="archive",
                hint=f"add {table} to the policy again until its archives have expired",
            )
        return [node for node in nodes if list(node.path[-1].columns if node.path else ()) == layout.link] or nodes

    def _track_archived_parents(self, orphans: Part, link: TableLink) -> Iterator[RecordKey]:
        """Yield the records whose parent is in another archived batch, and note those whose parent is in this one.

        Holds cannot be followed through a deleted row, so a record waits until the parent's erasure has checked them.
        """
        record_by_parent_key = {
            text_key(key): record
            for part in deleted_parts(self._parts, link.parent, link.referred)
            for key, record in zip(part.values(link.referred), part.records, strict=True)
        }
        records, references = [], []
        for record, reference in zip(orphans.records, orphans.values(link.columns), strict=True):
            if (parent := record_by_parent_key.get(text_key(reference))) is not None:
                self._dependants[parent].add(record)
            else:
                records.append(record)
                references.append(reference)
        batches = self._index.find(self._db, link.parent, link.referred, references)
        yield from (record for record, batch in zip(records, batches, strict=True) if batch is not None)


def _reset_nodes(graph: Graph, layout: Layout) -> list[Node]:
    """Return the graph nodes with which to check legal holds on archived foreign key values.

    Deleting a parent row can reset the references to it, as with ON DELETE SET NULL, and the old values are archived.
    Each value is held if the surviving row that contained it is held.
    """
    row_key = tuple(layout.row_key or ())
    same_row = OwnerStep((TableLink(layout.table, row_key, layout.table, row_key),))
    nodes = []
    for node in graph.affected_nodes[len(graph.nodes) :]:  # the rows that a deletion resets instead of deleting
        is_source = node.table == layout.table and list(node.path[-1].columns) == layout.link
        if is_source and set(row_key) <= set(graph.types[node.table]):
            owners = [Owner((), tuple(node.protections)), *node.owners]
            owners = [replace(owner, path=(same_row, *owner.path)) for owner in owners]
            nodes.append(Node(node.table, node.path, declared=False, owners=owners))
    return nodes


def _links_to_open_holds(
    db: Connection, rows: Rows, node: Node, archived: sa.FromClause, parameters: dict[str, Any]
) -> set[TableLink]:
    """Return the foreign keys through which an archived row may inherit one of the tenant's active legal holds.

    A link is left out if its own columns are enough to match the holds, as in :func:`_sources`.
    """
    links: set[TableLink] = set()
    for owner in node.owners:
        for protection in owner.protections:
            unmatched_links = {
                link for link in owner.path[0].links if not _link_has_hold_columns(owner, protection, link)
            }
            if unmatched_links - links and db.scalar(
                sa.select(_has_open_hold(rows, owner, protection, archived)), parameters
            ):
                links |= unmatched_links
    return links


def _has_open_hold(rows: Rows, owner: Owner, protection: Protection, archived: sa.FromClause) -> Test:
    """Build the SQL condition that a legal hold source has any active hold for the batch's tenant.

    Holds that are stored on the rows themselves are tested across all tenants.
    """
    source = protection.holds
    if isinstance(source, RowHold):
        table = rows.graph.table(owner.table)
        return any_row(table, holds.has_hold_flag(source, table, protection.unit))
    active_holds = holds.open_holds(rows.graph, source, protection.unit)
    if protection.tenant is not None:
        return any_row(active_holds, sa.true())
    return any_row(
        active_holds, holds.applies_to(source, active_holds, rows.conditions.tenant_of(archived, None, fold=True))
    )


def _link_has_hold_columns(owner: Owner, protection: Protection, link: TableLink) -> bool:
    """Return whether legal holds identify the parent (``owner``) by columns that ``link`` copies to the child."""
    is_parent = len(owner.path) == 1 and not owner.path[0].recursive
    return is_parent and bool(protection.names) and set(protection.names) <= set(link.referred)


def _hold_tests(rows: Rows, node: Node, archived: sa.FromClause, unarchived_columns: set[str]) -> Iterator[Test]:
    """Yield the SQL conditions under which an archived row is under a legal hold, its own or inherited from a parent.

    If holds identify rows by a column that the archive lacks (``unarchived_columns``), they cannot be matched to the
    row. Any active hold of the tenant in that hold table then protects it.
    """
    for protection, precondition in _sources(node, archived):
        if isinstance(protection.holds, Holds):
            tenant = rows.conditions.tenant_of(archived, protection.tenant, fold=True)
            uses_unarchived_column = not unarchived_columns.isdisjoint(protection.names)
            source = replace(protection.holds, object=None) if uses_unarchived_column else protection.holds
            for test in holds.held(rows.graph, node, replace(protection, holds=source), archived, tenant):
                yield sa.and_(precondition, test)
    for owner in node.owners:
        for protection in owner.protections:
            yield any_owner(rows.graph, archived, owner.path, partial(rows.conditions.is_held, owner, protection))


def _sources(node: Node, archived: sa.FromClause) -> Iterator[tuple[Protection, Test]]:
    """Yield the hold sources that can be matched with an archived row's own values, each with its precondition.

    They include holds on the key of the row's parent, which apply even if another sweep has deleted the parent.
    """
    for protection in node.protections:
        yield protection, sa.true()
    for owner in node.owners:
        for link in owner.path[0].links if len(owner.path) == 1 else ():
            child_column_of = {referred: column for column, referred in link.pairs}
            for protection in owner.protections:
                if protection.names and set(protection.names) <= set(child_column_of):
                    names = tuple(child_column_of[name] for name in protection.names)
                    has_reference = sa.and_(
                        evaluate_on_row(link.where, archived), *(archived.c[name].is_not(None) for name in names)
                    )
                    yield replace(protection, names=names, tenant=None), has_reference
