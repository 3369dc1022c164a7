"""Find legal holds that a policy would overlook: undeclared sources, and time columns that are read as expired."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator

import sqlalchemy as sa

from redrive.cleanup.catalog.references import SchemaCatalog
from redrive.cleanup.checks.hold_check import Problem
from redrive.cleanup.database.columns import split_name
from redrive.cleanup.database.times import has_passed
from redrive.cleanup.legal_holds.holds import has_hold_flag
from redrive.cleanup.policies.naming import HOLD, HOLD_END, matching_names
from redrive.cleanup.policies.policy import Child, Holds, RetentionPolicy, RowHold
from redrive.cleanup.selection.rows import Rows


def ancestors(catalog: SchemaCatalog, tables: Iterable[str]) -> list[str]:
    """Return the tables, followed by those that they refer to directly or indirectly."""
    reached = list(dict.fromkeys(map(catalog.canonical_name, tables)))
    for table in reached:
        reached += dict.fromkeys(key.to for key in catalog.of(table) if key.to not in reached)
    return reached


def declared_sources(owners: Iterable[RetentionPolicy | Child]) -> Iterator[tuple[str, Holds | RowHold]]:
    """Yield each hold source of some policies and their children, with the table that it protects."""
    for owner in owners:
        yield from ((owner.table, holds) for holds in (owner.holds if isinstance(owner, Child) else owner.all_holds))
        yield from declared_sources(owner.children)


def undeclared_columns(catalog: SchemaCatalog, table: str, policies: Iterable[RetentionPolicy]) -> list[str]:
    """Return the columns of a table that are named like a hold, unless a policy declares a hold on its rows."""
    for protected, holds in declared_sources(policies):
        if catalog.overlap(holds.table if isinstance(holds, Holds) else protected, table):
            return []
    # A foreign key counts only if the table that it refers to is also named like a hold.
    references = {name for key in catalog.of(table) for name in key.columns if not matching_names([key.to], HOLD)}
    return [name for name in matching_names(catalog.columns(table), HOLD) if name not in references]


def undeclared_holds(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report apparent hold sources that no policy declares, on the deleted rows or on rows that they refer to."""
    graph = rows.graph
    policies = (graph.policy, *graph.policy.peers)
    hold_tables = [holds.table for _, holds in declared_sources(policies) if isinstance(holds, Holds)]
    for table in ancestors(catalog, (node.table for node in graph.nodes)):
        sources = [f"{table}.{name}" for name in undeclared_columns(catalog, table, policies)]
        sources += [
            key.table
            for key in catalog.to(table)
            if matching_names([split_name(key.table)[1]], HOLD)
            and not any(catalog.overlap(key.table, declared) for declared in hold_tables)
        ]
        for source in dict.fromkeys(sources):
            message = f"{source} looks like a legal hold, but no policy declares it, so it protects nothing"
            yield False, message, f"add it to holds in {_where_to_declare(rows, table)}"


def _where_to_declare(rows: Rows, table: str) -> str:
    for node in rows.graph.nodes:
        if node.table == table and node.declared:
            return f"the children entry for {table}" if node.path else "this policy"
    return f"a policy for {table}, which may have enabled = false"


def past_hold_times(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report a column that is read as the end of a hold, but whose times have all passed, as start times would."""
    db, graph = catalog.db, rows.graph
    sources = ((node.table, protection.holds, protection.unit) for node, protection, _ in rows.conditions.by_source)
    for name, holds, unit in dict.fromkeys(sources):
        if (
            not isinstance(holds, RowHold)
            or holds.column is None
            or holds.where
            or matching_names([holds.column], HOLD_END)
        ):
            continue
        table, column_type = graph.table(name), graph.types[name][holds.column]
        if isinstance(column_type, sa.Boolean) or (isinstance(column_type, sa.Integer) and unit is None):
            continue
        if db.scalar(sa.select(sa.exists().where(has_hold_flag(holds, table, unit, graph)))):
            continue
        column = db.dialect.identifier_preparer.quote(holds.column)
        hint = (
            f"if it records when a hold began, use holds = {{ where = {json.dumps(f'{column} IS NOT NULL')} }}; "
            f'if it records when a hold ends, add where = "true" to the source'
        )
        if db.scalar(sa.select(sa.exists().where(has_passed(table.c[holds.column], unit, graph.hold_zones(holds))))):
            yield True, f"{name}.{holds.column} holds no row, because all of its times are in the past", hint
        elif isinstance(column_type, sa.DateTime | sa.Date):
            yield False, f"{name}.{holds.column} will hold a row only while its time is in the future", hint
