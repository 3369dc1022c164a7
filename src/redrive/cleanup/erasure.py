"""Erase archived records when their undo period ends, unless a legal hold has been placed on them since.

As in a batch, safety depends on the order of statements: acquire the guard, evaluate the holds, erase.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup import holds, outbox
from redrive.cleanup.archive_format import (
    ROW_NUMBER,
    Part,
    RecordKey,
    keep_only,
    live_columns,
    load_parts,
    records_in,
    use_exact_text,
)
from redrive.cleanup.archive_index import ArchiveIndex
from redrive.cleanup.archive_tables import ARCHIVE
from redrive.cleanup.claims import claim, next_due
from redrive.cleanup.columns import any_row, on_row
from redrive.cleanup.conditions import Test
from redrive.cleanup.graph import Link, Node, Owner, Protection
from redrive.cleanup.guard import hold_version, share_guard
from redrive.cleanup.joins import any_owner
from redrive.cleanup.policy import AfterDelete, Holds, RetentionPolicy, RowHold
from redrive.cleanup.rows import Rows
from redrive.cleanup.scope import ALL_ROWS, Scope
from redrive.cleanup.tables import own_time
from redrive.cleanup.target import Target
from redrive.domain.units import HOUR
from redrive.errors import ConfigError

RECHECK_US: Final = HOUR
"""The interval at which held records are examined again."""


def erase_next(target: Target, policy: RetentionPolicy) -> bool:
    """Erase the unheld records of one expired batch. Returns whether there was such a batch.

    Raises :class:`ConfigError` and erases nothing if the policy's holds cannot be evaluated.
    """
    with target.reading() as db:
        if db.scalar(next_due(db, ARCHIVE, [policy.name])) is None:
            return False
    # The claim commits separately, so that a batch that keeps failing does not stay first in line.
    with target.writing() as db:
        claimed = claim(db, ARCHIVE, [policy.name])
    if claimed is None:
        return False
    rows = target.rows(policy)
    with target.writing(lock_ms=policy.lock_timeout, statement_ms=policy.statement_timeout) as db:
        _erase(db, rows, db.execute(sa.select(ARCHIVE).where(ARCHIVE.c.id == claimed.id).with_for_update()).one())
    return True


def _erase(db: Connection, rows: Rows, archive: Any) -> None:
    if not archive.records:
        return
    share_guard(db, archive.sweep, archive.tenant)
    for guard in rows.graph.guards:
        hold_version(db, guard, archive.tenant)  # raises an error if the guard is not installed
    use_exact_text(db)
    parts = load_parts(db, archive.id)
    same_tenant = sa.true() if archive.tenant == ALL_ROWS else ARCHIVE.c.tenant.in_((archive.tenant, ALL_ROWS))
    others = ArchiveIndex(ARCHIVE.c.id != archive.id, same_tenant)
    held = {key for part in parts if part.layout.deleted for key in _held_records(db, rows, archive, part, others)}
    expired = set(records_in(parts)) - held
    origin = {name: getattr(archive, name) for name in ("policy", "sweep", "tenant")}
    for job in archive.after_delete or ():
        outbox.add(db, origin, AfterDelete(**job), (part.of(expired) for part in parts))
    now = own_time(db)
    erased = {"erased": archive.erased + len(expired), "erased_at": now} if expired else {}
    keep_only(db, archive.id, parts, held, held=len(held), due_at=now + RECHECK_US, **erased)


def _held_records(db: Connection, rows: Rows, archive: Any, part: Part, others: ArchiveIndex) -> Iterator[RecordKey]:
    """Yield the records in which a row of ``part`` is under a legal hold."""
    graph, table = rows.graph, part.layout.table
    live = live_columns(db, table)
    nodes = [node for node in graph.nodes if node.table == table]
    if not nodes and (live or table == archive.swept_table):
        what = f"policy {archive.policy} no longer reaches {table}, so holds on its archived rows cannot be checked"
        raise ConfigError(
            what, param="archive", hint=f"add {table} to the policy again until its archives have expired"
        )
    # Of the paths to the table, prefer those by which the rows were deleted.
    nodes = [node for node in nodes if list(node.path[-1].columns if node.path else ()) == part.layout.link] or nodes
    for node in nodes:
        columns = [sa.column(column.name, column.type) for column in graph.table(table).c]
        query = sa.text(part.as_query(db, live, [column.name for column in columns]))
        archived = query.columns(sa.column(ROW_NUMBER), *columns).subquery("archived")
        parameters = rows.parameters(Scope(archive.tenant, 0)) | part.parameters
        # An owner's own columns may hold it, and the guard does not cover those.
        for lock in rows.ancestor_locks(node, archived, sa.true()) if node.owners and graph.is_postgres else ():
            db.execute(sa.select(sa.func.count()).select_from(lock.subquery()), parameters)
        # A hold may refer to a column that was renamed after the rows were archived.
        unknown = set(live) - set(part.layout.columns) if set(part.layout.columns) - set(live) else set()
        for test in _hold_tests(rows, node, archived, unknown):
            numbers = db.scalars(sa.select(archived.c[ROW_NUMBER]).where(test), parameters)
            yield from (part.records[number] for number in numbers)
        # Holds cannot be followed through a deleted parent. If it is archived, wait for its own erasure to check them.
        for link in _links_to_open_holds(db, rows, node, archived, parameters):
            if set(link.columns) <= set(part.layout.columns):
                for record, reference in zip(part.records, part.values(link.columns), strict=True):
                    if others.find(db, link.parent, link.referred, reference) is not None:
                        yield record


def _links_to_open_holds(
    db: Connection, rows: Rows, node: Node, archived: sa.FromClause, parameters: dict[str, Any]
) -> set[Link]:
    """Return the links to a node's parents through which the tenant's open holds may pass down.

    A link is left out if its own columns are enough to match the holds, as in :func:`_sources`.
    """
    links: set[Link] = set()
    for owner in node.owners:
        for protection in owner.protections:
            unmatched = {link for link in owner.path[0].links if not _is_named_by(owner, protection, link)}
            if unmatched - links and db.scalar(
                sa.select(_has_open_hold(rows, owner, protection, archived)), parameters
            ):
                links |= unmatched
    return links


def _has_open_hold(rows: Rows, owner: Owner, protection: Protection, archived: sa.FromClause) -> Test:
    """Test whether a source holds anything of the batch's tenant. Holds on rows are tested across all tenants."""
    source = protection.holds
    if isinstance(source, RowHold):
        table = rows.graph.table(owner.table)
        return any_row(table, holds.flagged(source, table, protection.unit))
    cases = holds.open_holds(rows.graph, source, protection.unit)
    if protection.tenant is not None:
        return any_row(cases, sa.true())
    return any_row(cases, holds.applies_to(source, cases, rows.conditions.tenant_of(archived, None, fold=True)))


def _is_named_by(owner: Owner, protection: Protection, link: Link) -> bool:
    """Return whether a source's holds name the owner by columns that ``link`` repeats in the owned row."""
    is_parent = len(owner.path) == 1 and not owner.path[0].recursive
    return is_parent and bool(protection.names) and set(protection.names) <= set(link.referred)


def _hold_tests(rows: Rows, node: Node, archived: sa.FromClause, unknown: set[str]) -> Iterator[Test]:
    """Yield the conditions under which an archived row is held, directly or through a row that owns it.

    A source that refers to an ``unknown`` column protects the row while it has any open hold for the tenant.
    """
    for protection, applies in _sources(node, archived):
        if isinstance(protection.holds, Holds):
            tenant = rows.conditions.tenant_of(archived, protection.tenant, fold=True)
            unmatchable = not unknown.isdisjoint(protection.names)
            source = replace(protection.holds, object=None) if unmatchable else protection.holds
            for test in holds.held(rows.graph, node, replace(protection, holds=source), archived, tenant):
                yield sa.and_(applies, test)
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
            referring = {referred: own for own, referred in link.pairs}
            for protection in owner.protections:
                if protection.names and set(protection.names) <= set(referring):
                    names = tuple(referring[name] for name in protection.names)
                    refers = sa.and_(on_row(link.where, archived), *(archived.c[name].is_not(None) for name in names))
                    yield replace(protection, names=names, tenant=None), refers
