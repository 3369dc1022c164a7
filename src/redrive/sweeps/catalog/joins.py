"""SQL joins along the links between a sweep's tables.

Only the key's own spelling makes a row a child, or gives it a tenant. Any spelling protects rows.
"""

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy import ColumnElement, FromClause, and_
from sqlalchemy.sql.operators import custom_op

from redrive.sweeps.catalog.graph import Graph, TableLink
from redrive.sweeps.database.columns import Respelled, any_row, are_comparable, columns_equal, is_typed, read, spells

Test = ColumnElement[bool]
_Pairs = Sequence[tuple[ColumnElement[Any], ColumnElement[Any]]]


def among(pairs: _Pairs, *where: Test) -> Test:
    """Test whether the left columns equal the right columns of any row that matches ``where``."""
    left_columns, right_columns = zip(*pairs, strict=True)
    return sa.tuple_(*left_columns).in_(with_planner_fence(sa.select(*right_columns).where(*where).correlate(None)))


def with_planner_fence(query: Any) -> Any:
    """Add ``OFFSET 0`` to a subquery, so that PostgreSQL plans it separately from the outer query.

    Once PostgreSQL merges it into a semi-join or anti-join, planning time grows exponentially with its tables.
    """
    return query.offset(0)


def join_condition(link: TableLink, child: FromClause, parent: FromClause) -> Test:
    """Test whether ``child`` refers to ``parent``. The link's ``where`` is not applied."""
    # With the parent on the left, SQLite uses the same collation as it does for the foreign key.
    tests = [referred == column for column, referred in column_pairs(link, child, parent)]
    for column, key in ((child.c[name], parent.c[referred]) for name, referred in link.pairs):
        if isinstance(column.type, Respelled) and (isinstance(key.type, sa.Integer | sa.Uuid) or not is_typed(key)):
            tests.append(spells(key, column) if is_typed(key) else key == column)  # for the parent's index
    return and_(*tests)


def respelled_referrer(graph: Graph, link: TableLink, child: FromClause, parent: FromClause, *where: Test) -> Test:
    """Test whether any row of ``child`` that matches ``where`` refers to ``parent`` in another spelling."""
    if graph.respelled_links[link]:
        pairs = [(child.c[name], parent.c[referred]) for name, referred in link.pairs]
        tests = (spells(own, key) if isinstance(own.type, Respelled) else key == own for own, key in pairs)
        is_exact = and_(*(referred == column for column, referred in column_pairs(link, child, parent)))
        test = any_row(child, *tests, ~is_exact, *where).is_(sa.true())
        if pairs[1:] or not isinstance(graph.types[link.parent][link.referred[0]], sa.Integer):
            return test
        return any_row(child, pairs[0][0] > "0", pairs[0][0] < "1") & test  # one search, if no integer is padded
    # Without an index, read the table once rather than once for each parent.
    exact, other = (graph.table(link.parent).alias() for _ in range(2))
    orphans = sa.select(*child.c[link.columns]).where(~any_row(exact, join_condition(link, child, exact)), *where)
    rows = with_planner_fence(orphans.correlate_except(child)).subquery()
    keys = sa.select(*other.c[link.referred]).where(*map(columns_equal, other.c[link.referred], rows.c))
    return sa.tuple_(*parent.c[link.referred]).in_(keys.correlate_except(other, rows)).is_(sa.true())


def column_pairs(link: TableLink, child: FromClause, parent: FromClause) -> _Pairs:
    """Return each of the child's columns with the parent's value for it, as text if their types differ."""
    pairs = []
    for column, key in ((child.c[name], parent.c[referred]) for name, referred in link.pairs):
        is_converted = isinstance(column.type, Respelled) and not is_typed(key)  # by SQLite, to the child's type
        value: ColumnElement[Any] = sa.UnaryExpression(key, operator=custom_op("+")) if is_converted else key
        pairs.append((column, value) if are_comparable(column.type, key.type) else (read(column), read(key)))
    return pairs
