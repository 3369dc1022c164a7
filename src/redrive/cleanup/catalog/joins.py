"""SQL joins along the links between a sweep's tables."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy import ColumnElement, FromClause, and_

from redrive._compat import lazy_names
from redrive.cleanup.catalog.graph import TableLink
from redrive.cleanup.database.columns import TEXT, are_comparable, columns_equal, read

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


__getattr__ = lazy_names(__name__, "redrive.cleanup.legacy", "any_owner", "owners")
