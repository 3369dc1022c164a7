"""Run a counting statement for many tenants.

PostgreSQL takes longer to plan these statements than to run them for a small tenant, so there one statement covers a
group of tenants.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby, islice
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection
from sqlalchemy.dialects.postgresql import array

from redrive.sweeps.catalog.joins import Test
from redrive.sweeps.database.columns import TEXT, is_typed
from redrive.sweeps.policies.scope import ExpiredRowCounts, Scope
from redrive.sweeps.selection.rows import Asked, Rows

GROUP_SIZE: Final = 500
"""Maximum number of tenants in one statement."""
_TENANTS: Final = "redrive_tenants"


def run_each(
    db: Connection, rows: Rows, build: Callable[[Rows, Scope], Asked], scopes: Iterable[Scope]
) -> Iterator[tuple[Scope, Sequence[Any]]]:
    """Run the query that ``build`` returns for each tenant's scope, and yield the scope with its result.

    On PostgreSQL, one statement serves many tenants. Unless the policy has a custom partitioning function (``divide``),
    the scopes must differ only in their tenant.
    """
    can_group = rows.graph.tenant and rows.policy.divide is None and is_typed(rows.conditions.tenant_column())
    for lacks_tenant, run in groupby(scopes, lambda scope: rows.is_without_tenant(scope.tenant)):
        if can_group and not lacks_tenant:
            yield from _run_grouped(db, rows, build, run)
        else:
            yield from ((scope, db.execute(*build(rows, scope)).all()) for scope in run)


def _run_grouped(
    db: Connection, rows: Rows, build: Callable[[Rows, Scope], Asked], scopes: Iterable[Scope]
) -> Iterator[tuple[Scope, Sequence[Any]]]:
    # Cache a query builder that reads the tenant from the outer query's list of tenants instead of a parameter.
    if (_TENANTS,) not in rows.built:
        tenant = sa.literal_column(f"{_TENANTS}.redrive_tenant", TEXT)
        rows.built[(_TENANTS,)] = type(rows)(rows.policy, rows.graph, tenant)
    names = sa.func.unnest(sa.bindparam("1tenants", type_=sa.ARRAY(TEXT)))
    tenants = names.table_valued("redrive_tenant", with_ordinality="redrive_position").render_derived(_TENANTS)
    remaining = iter(scopes)
    while group := list(islice(remaining, GROUP_SIZE)):
        statement, parameters = build(rows.built[(_TENANTS,)], group[0])
        # Run the statement as a correlated subquery for each tenant, and collect its rows as a JSON array.
        result = sa.select(sa.func.json_agg(sa.func.to_json(array(statement.subquery().c)))).scalar_subquery()
        query = sa.select(result).select_from(tenants).order_by(tenants.c.redrive_position)
        results = db.scalars(query, {**parameters, "1tenants": [str(scope.tenant) for scope in group]})
        yield from zip(group, (result or [] for result in results.all()), strict=True)


def count_matching(rows: Rows, tests: Iterable[Test]) -> sa.ColumnElement[int]:
    """Count the rows of the swept table that satisfy any of the tests."""
    # SQL assigns an aggregate that mentions only an outer query's columns, such as the tenant, to that outer query.
    # Counting "key IS NULL", which is itself never NULL, equals count(*) but mentions this table.
    never_null = rows.conditions.table.c[rows.graph.key[0]].is_(None)
    return sa.func.count(never_null).filter(sa.or_(*tests))


def count_each(db: Connection, rows: Rows, scopes: Iterable[Scope]) -> Iterator[tuple[Scope, ExpiredRowCounts]]:
    """Yield each scope with its expired rows, counted by outcome."""
    return ((scope, rows.as_counts(outcomes)) for scope, outcomes in run_each(db, rows, Rows.outcomes, scopes))
