"""Adapters for names that earlier releases exported from this package's other modules.

Sweeps do not use them. Most describe only single-column keys, hold tables and direct children.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection
from sqlalchemy.types import NullType

from redrive.cleanup.catalog.graph import Graph, Node, Owner, OwnerStep, Protection
from redrive.cleanup.catalog.joins import Test
from redrive.cleanup.catalog.owner_walk import WalkOrigin, any_held_owner
from redrive.cleanup.catalog.references import ForeignKey, SchemaCatalog
from redrive.cleanup.catalog.schema import read_schema
from redrive.cleanup.checks.indexes import create_index as create_index
from redrive.cleanup.database.columns import TEXT, Types, any_row, is_typed, parameter, table_clause
from redrive.cleanup.database.identifiers import normalized_id_sql
from redrive.cleanup.legal_holds.holds import held
from redrive.cleanup.policies.policy import Holds, HoldSource, RetentionPolicy, RowHold, as_tuple


@dataclass(frozen=True, slots=True)
class Schema:
    """The subset of :class:`Graph` that :func:`unheld` needs."""

    types: Mapping[str, Types]
    by_text: frozenset[Holds]
    closed_too: frozenset[Holds]

    def table(self, name: str, columns: Iterable[str]) -> sa.TableClause:
        """Build a clause with some of a table's columns."""
        return table_clause(name, {column: self.types.get(name, {}).get(column, NullType()) for column in columns})


class ForeignKeys:
    """The foreign keys of a database. Superseded by :class:`SchemaCatalog`."""

    def __init__(self, db: Connection) -> None:
        self.catalog = SchemaCatalog(db)
        self.to, self.of = self.catalog.to, self.catalog.of
        """``to(table)`` lists the foreign keys that refer to a table, and ``of(table)`` lists the table's own."""

    def known_as(self, table: str) -> str:
        """Return a table's canonical name, in lower case on SQLite."""
        return self._fold_case(self.catalog.canonical_name(table))

    def cases(self, policy: RetentionPolicy) -> set[str]:
        """Return the hold tables that protect a policy's rows."""
        return {self.known_as(source.holds.table) for source in policy.sources if isinstance(source.holds, Holds)}

    def column(self, key: ForeignKey, referred: str) -> str | None:
        """Return the column of a foreign key that refers to ``referred``."""
        return next(
            (
                column
                for column, parent_column in key.pairs
                if self._fold_case(parent_column) == self._fold_case(referred)
            ),
            None,
        )

    def sharing(self, table: str, key: str) -> str | None:
        """Return the partitioned table that contains ``table``, if ``key`` is not unique across it."""
        return next(
            (parent for parent in self.catalog.partition_of(table) if not self.catalog.is_unique(parent, [key])), None
        )

    def _fold_case(self, name: str) -> str:
        return name if self.catalog.is_postgres else name.lower()


def known_as(db: Connection, table: str) -> str:
    """Return a table's canonical name, in lower case on SQLite."""
    return ForeignKeys(db).known_as(table)


def check_children(keys: ForeignKeys, policy: RetentionPolicy) -> None:
    """Raise :class:`ConfigError` if the policy or its children do not fit the schema."""
    read_schema(keys.catalog.db, policy)


def keeping_cases(keys: ForeignKeys, policy: RetentionPolicy) -> dict[Holds, ForeignKey]:
    """Map each legal hold table to its foreign key, if that key prevents a row's deletion even after the hold ends.

    Such a key leads from the hold's ``object`` columns to the held row (``source.named``), and is not ON DELETE SET
    NULL. The policy's own table is considered only if redrive deletes its rows.
    """
    return {
        source.holds: key
        for source in (policy.sources if policy.deletes and policy.function is None else policy.child_sources)
        if isinstance(source.holds, Holds)
        for key in keys.to(source.table)
        if key.action != "SET NULL" and keys.catalog.overlap(key.table, source.holds.table)
        if tuple(keys.column(key, name) for name in as_tuple(source.named)) == as_tuple(source.holds.object)
    }


def with_sources_here(db: Connection, policy: RetentionPolicy) -> RetentionPolicy:
    """Return the policy with only those legal hold definitions (sources) that apply to this database's tables.

    A policy inherits sources from other policies on a table of the same name. One is kept if it reaches the same rows
    and, if its policy names another database (``elsewhere``), its columns also exist here.
    """
    catalog = SchemaCatalog(db)

    def local_sources(table: str, sources: Iterable[HoldSource]) -> tuple[HoldSource, ...]:
        return tuple(
            replace(source, table=table, elsewhere=False)
            for source in sources
            if not source.elsewhere
            or all(
                SchemaCatalog(db).has_columns(name, columns_of(source, name)) for name, _ in _referenced_columns(source)
            )
            if catalog.overlap(source.table, table)
        )

    children = tuple(replace(child, sources=local_sources(child.table, child.sources)) for child in policy.children)
    return replace(policy, others=local_sources(policy.table, policy.others), children=children)


def columns_of(one: RetentionPolicy | HoldSource, table: str) -> set[str]:
    """Return the columns of a table that a policy or hold source names."""
    return {
        column
        for name, columns in _referenced_columns(one)
        if name == table
        for column in columns
        if isinstance(column, str)
    }


def _referenced_columns(definition: RetentionPolicy | HoldSource) -> Iterator[tuple[str, Iterable[object]]]:
    """Yield each table that a cleanup policy or legal hold source names, with the columns that it uses."""
    yield (
        definition.table,
        (*as_tuple(definition.key), definition.tenant, None if "(" in definition.age else definition.age),
    )
    if isinstance(definition, RetentionPolicy):
        yield definition.table, dict(definition.anonymise)
        yield from (entry for source in definition.sources for entry in _referenced_columns(source))
        yield from ((child.table, as_tuple(child.column)) for child in definition.children)
        if definition.tenants is not None:
            yield definition.tenants.table, [definition.tenants.column]
    elif isinstance(holds := definition.holds, Holds):
        yield definition.table, as_tuple(definition.named)
        yield holds.table, (*as_tuple(holds.object), holds.tenant, holds.released, holds.active)


def unheld(source: HoldSource, rows: sa.TableClause, schema: Schema | Graph) -> ColumnElement[bool]:
    """Build the SQL condition that no open legal hold in ``source`` protects a row. Bind the tenant as ``1tenant``."""
    holds, key_column = source.holds, source.named
    if not (isinstance(holds, Holds) and isinstance(holds.object, str) and isinstance(key_column, str)):
        raise TypeError("unheld() needs a hold table with one object column; use Rows.conditions.free instead")
    hold_table = schema.table(holds.table, columns_of(source, holds.table)).alias()
    # by_text has the hold tables that refer to a text column on SQLite.
    default = TEXT if holds in schema.by_text else NullType()
    types = {
        table: schema.types.get(table) or dict.fromkeys(columns_of(source, table), default)
        for table in (source.table, holds.table)
    }
    # held() needs a policy and its graph of tables, so build minimal ones for this table.
    node, tenant = Node(source.table, (), declared=True), rows.c[str(source.tenant)]
    policy = RetentionPolicy("", source.table, source.tenant, source.age, 0, holds)
    graph = Graph(policy, node, as_tuple(source.key), True, None, [], [], types, is_typed(tenant))
    tests = held(
        graph,
        node,
        Protection(holds, (key_column,), source.unit, None),
        rows,
        normalized_id_sql(parameter(tenant, "1tenant")),
    )
    # If the hold table's foreign key prevents deletion, even a released hold protects the row.
    if holds in schema.closed_too:
        tests.append(any_row(hold_table, rows.c[key_column] == hold_table.c[holds.object]))
    return sa.and_(*(~test for test in tests))


def missing_indexes(catalog: SchemaCatalog, graph: Graph) -> Iterator[tuple[str, tuple[str, ...], tuple[str, ...]]]:
    """Yield each missing ordinary index: the table, its ideal columns and the required ones.

    Superseded by :func:`redrive.cleanup.checks.indexes.missing_indexes`, which also consults the query planner.
    """
    for table, columns, required_count in graph.indexes():
        required = columns[:required_count]
        # A composite reference can be looked up by any of its columns.
        choices: list[tuple[str, ...]] = [required] if table == graph.root.table else [(name,) for name in columns]
        # Rails and Django index a polymorphic reference by its type first, which the child's condition supplies.
        conditions = [node.path[-1].where or "" for node in graph.nodes[1:] if node.table == table]
        type_column = catalog.type_column(table, columns[0])
        if type_column and conditions and all(type_column in where for where in conditions):
            choices.append((type_column, columns[0]))
        if not any(catalog.has_index(table, choice) for choice in choices):
            yield table, columns, required


def any_owner(
    graph: Graph,
    row: sa.FromClause,
    path: Sequence[OwnerStep],
    test: Callable[[sa.FromClause], Test],
    sources: Sequence[sa.FromClause] = (),
    joins: Sequence[Test] = (),
) -> Test:
    """Test whether ``path`` leads from ``row``, of an enclosing query or the joined ``sources``, to a matching row."""
    query = sa.select().select_from(*sources).where(*joins).correlate_except(*sources)
    owner = Owner(tuple(path), (Protection(RowHold(where="true"), (), None, None),))
    return any_held_owner(graph, [WalkOrigin(row, query, [owner])], lambda _owner, _protection, end: test(end))


def owners(graph: Graph, step: OwnerStep, rows: sa.FromClause, which: Test) -> tuple[sa.FromClause, Test]:
    """Return the parent table of ``step``, and a SQL condition for the parents of ``rows`` matching ``which``."""
    parent, key = graph.table(step.parent).alias(), step.links[0].referred
    return parent, any_owner(
        graph, rows, [step], lambda end: sa.tuple_(*end.c[key]) == sa.tuple_(*parent.c[key]), [rows], [which]
    )
