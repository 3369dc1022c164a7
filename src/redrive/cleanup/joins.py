"""SQL joins along the links between a sweep's tables."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy import ColumnElement, FromClause, and_, or_

from redrive.cleanup.columns import TEXT, are_comparable, columns_equal, condition, correlated_expression, read
from redrive.cleanup.graph import Graph, OwnerStep, TableLink

Test = ColumnElement[bool]
_Pairs = Sequence[tuple[ColumnElement[Any], ColumnElement[Any]]]


def among(pairs: _Pairs, *where: Test) -> Test:
    """Test whether the left columns equal the right columns of any row that matches ``where``."""
    comparable_pairs = [
        (column, counterpart) if are_comparable(column.type, counterpart.type) else (read(column), read(counterpart))
        for column, counterpart in pairs
    ]
    left_columns, right_columns = zip(*comparable_pairs, strict=True)
    return sa.tuple_(*left_columns).in_(with_planner_fence(sa.select(*right_columns).where(*where).correlate(None)))


def with_planner_fence(query: Any) -> Any:
    """Add ``OFFSET 0`` to a subquery, so that PostgreSQL plans it separately from the outer query.

    Once PostgreSQL merges it into a semi-join or anti-join, planning time grows exponentially with its tables.
    """
    return query.offset(0)


def join_condition(link: TableLink, child: FromClause, parent: FromClause) -> Test:
    """Test whether ``child`` refers to ``parent``. The link's ``where`` is not applied."""
    # With the parent on the left, SQLite uses the same collation as it does for the foreign key.
    return and_(*(columns_equal(referred, column) for column, referred in column_pairs(link, child, parent)))


def column_pairs(link: TableLink, child: FromClause, parent: FromClause) -> _Pairs:
    """Return each of the child's columns with the parent's value for it."""
    return [
        (child.c[column], sa.cast(parent.c[referred], TEXT) if column in link.as_text else parent.c[referred])
        for column, referred in link.pairs
    ]


# From a row up to its owners


def any_owner(
    graph: Graph,
    row: FromClause,
    path: Sequence[OwnerStep],
    test: Callable[[FromClause], Test],
    sources: Sequence[FromClause] = (),
    joins: Sequence[Test] = (),
) -> Test:
    """Test whether following ``path`` from ``row`` leads to a row that satisfies ``test``.

    ``row`` belongs to an enclosing query, or is one of the ``sources``, which ``joins`` connect to that query.
    """
    tables, tests = list(sources), list(joins)
    has_reference: Test = sa.true()
    for position, step in enumerate(path):
        if step.recursive and tables:  # a recursive query can refer only to the tables of an enclosing query
            tests.append(any_owner(graph, row, path[position:], test))
            break
        references = _references(step, row)
        if step.recursive:
            # Hide this test from the index, in which PostgreSQL would find all references again for each row.
            has_reference = or_(*(column.is_not(None) for column in references)).is_(sa.true())
            chain = _reference_chain(graph, step, sa.select(*references).correlate(row))
            tables.append(chain)
            references = list(chain.c)
        row = graph.table(step.parent).alias()
        tables.append(row)
        tests.append(_refers(step, references, row))
    else:
        tests.append(test(row))
    return and_(
        has_reference,
        sa.exists(with_planner_fence(sa.select(1).select_from(*tables).where(*tests).correlate_except(*tables))),
    )


def owners(graph: Graph, step: OwnerStep, rows: FromClause, which: Test) -> tuple[FromClause, Test]:
    """Return the parent table of ``step``, and a SQL condition for the parents of ``rows`` matching ``which``."""
    parent = graph.table(step.parent)
    if not step.recursive:
        (link,) = step.links
        pairs = [(parent.c[referred], rows.c[column]) for column, referred in link.pairs]
        return parent, among(pairs, which, condition(link.where))
    chain = _reference_chain(
        graph, step, sa.select(*_references(step, rows)).select_from(rows).where(which).correlate(None)
    )
    owner, key = graph.table(step.parent).alias(), step.links[0].referred
    key_pairs = [(parent.c[name], owner.c[name]) for name in key]
    return parent, among(key_pairs, _refers(step, list(chain.c), owner))


def _references(step: OwnerStep, row: FromClause) -> list[ColumnElement[Any]]:
    """Return a row's foreign key columns for each link in ``step``, as NULL if the link's ``where`` rejects it."""
    return [
        row.c[name]
        if link.where is None
        else sa.case((correlated_expression(link.where, row, link.table), row.c[name]))
        for link in step.links
        for name in link.columns
    ]


def _refers(step: OwnerStep, references: Sequence[ColumnElement[Any]], parent: FromClause) -> Test:
    """Build the SQL condition that any of the foreign key values in ``references`` points to ``parent``."""
    values = iter(references)
    return or_(*(and_(*(columns_equal(parent.c[name], next(values)) for name in link.referred)) for link in step.links))


def _reference_chain(graph: Graph, step: OwnerStep, base_query: sa.Select[Any]) -> FromClause:
    """Extend a query for a table's self-referencing foreign keys into a recursive CTE over all ancestors."""
    labelled = (column.label(f"{number}reference") for number, column in enumerate(base_query.selected_columns))
    chain = base_query.with_only_columns(*labelled).cte(recursive=True, nesting=True)
    parent = graph.table(step.parent).alias()
    recursive_query = sa.select(*_references(step, parent)).where(_refers(step, list(chain.c), parent))
    return chain.union(recursive_query.correlate(None))
