"""SQL conditions for legal holds. A value that cannot be interpreted leaves its hold in force."""

import re
from collections.abc import Sequence
from itertools import combinations
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import ColumnElement, and_, func, or_

from redrive.sweeps.catalog.graph import Graph, Node, Owner, Protection
from redrive.sweeps.database.columns import any_row, are_comparable, evaluate_on_row, is_blank
from redrive.sweeps.database.identifiers import may_be_uuid, normalize_id, normalized_id_sql
from redrive.sweeps.database.times import has_passed, is_false, is_not_true, is_true, is_unset
from redrive.sweeps.database.zones import Zones
from redrive.sweeps.policies.policy import Holds, RowHold, as_tuple

_PADDING: Final = sa.literal_column("'0 \t\r\n'", sa.Text())
_TYPE_COLUMN: Final = re.compile(r"(type|kind|class|model|table|scope)_?(id|name)?$", re.IGNORECASE)


def held(
    graph: Graph, node: Node | Owner, protection: Protection, rows: sa.FromClause, tenant: ColumnElement[Any]
) -> list[ColumnElement[bool]]:
    """Return the SQL conditions under which a legal hold protects a row. Any one suffices, and none is NULL.

    They are kept separate so that PostgreSQL can plan each negation as an anti-join. ``tenant`` must be normalised and
    in lower case. A hold's ``object`` is the column or columns that contain the protected row's key.
    """
    holds = protection.holds
    if isinstance(holds, RowHold):
        return [has_hold_flag(holds, rows, protection.unit, graph)]
    active_holds = open_holds(graph, holds, protection.unit)
    tenant_matches = applies_to(holds, active_holds, tenant)
    if holds.object is None:
        return [any_row(active_holds, tenant_matches)]
    pairs = list(zip(as_tuple(holds.object), protection.names, strict=True))
    applies = sa.true() if protection.follows_row else tenant_matches
    tests = refers_to_row(graph, node, protection, rows, active_holds, applies)
    # A NULL or a blank in the object matches any value, so a hold without an object covers its whole tenant.
    for size in range(len(pairs)):
        for non_null_pairs in combinations(pairs, size):
            others = (active_holds.c[column] for column, name in pairs if (column, name) not in non_null_pairs)
            partial_match = and_(tenant_matches, *map(is_blank, others))
            keys = [func.ltrim(normalized_id_sql(rows.c[name]), _PADDING) for _, name in non_null_pairs]
            objects = [func.ltrim(normalized_id_sql(active_holds.c[name]), _PADDING) for name, _ in non_null_pairs]
            is_listed = _match_without_index(keys, objects, active_holds, partial_match) if keys else None
            tests.append(any_row(active_holds, partial_match) if is_listed is None else is_listed)
    return tests


def any_tenant_held(graph: Graph, owner: Owner, protection: Protection) -> ColumnElement[bool]:
    """Test whether an owner's hold table has an open hold on any whole tenant."""
    holds = protection.holds
    assert isinstance(holds, Holds)
    active_holds = open_holds(graph, holds, protection.unit)
    if graph.is_whole_tenant(owner):
        return any_row(active_holds)
    tenant_columns = {path.column for path in (graph.tenant, protection.tenant) if path} | {protection.same_tenant}
    pairs = zip(as_tuple(holds.object), protection.names, strict=True)
    objects = (column for column, name in pairs if column != holds.tenant and name not in tenant_columns)
    return any_row(active_holds, *(is_blank(active_holds.c[column]) for column in objects))


def has_hold_flag(hold: RowHold, rows: sa.FromClause, unit: str | None, graph: Graph) -> ColumnElement[bool]:
    """Test whether a row is held by its own columns."""
    if hold.column is None:
        return _not_false(hold, rows, graph)
    column, zones = rows.c[hold.column], graph.hold_zones(hold)
    return and_(is_not_true(or_(is_unset(column), has_passed(column, unit, zones))), _not_false(hold, rows, graph))


def open_holds(graph: Graph, holds: Holds, unit: str | None) -> sa.FromClause:
    """Select the holds that are in force."""
    table, zones = graph.table(holds.table), graph.hold_zones(holds)
    tests = [_not_false(holds, table, graph)]
    mentioned = [column for column in table.c if column.name.lower() in (holds.where or "").lower()]
    for column in (column for column in mentioned if _TYPE_COLUMN.search(column.name)):
        # A blank type counts as NULL, so the hold applies to every type of object.
        values = (sa.case((sa.false(), other)).label(other.name) if other is column else other for other in mentioned)
        row = sa.select(*values).correlate(table).subquery(table.name)
        tests[0] |= is_blank(column) & sa.select(_not_false(holds, row, graph)).select_from(row).scalar_subquery()
    if holds.released is not None:
        # SQLite stores true as 1, but an integer column with a unit stores times, as it does on PostgreSQL.
        if unit is not None and isinstance(graph.types[holds.table][holds.released], sa.Integer):
            tests.append(is_not_true(has_passed(table.c[holds.released], unit, zones)))
        else:
            tests.append(is_open(table.c[holds.released], unit, zones))
    if holds.active is not None:
        tests.append(is_not_true(is_false(table.c[holds.active])))
    columns = [table.c[name] for name in dict.fromkeys((*as_tuple(holds.object), *as_tuple(holds.tenant)))]
    return (sa.select(*columns) if columns else sa.select(sa.true())).select_from(table).where(*tests).subquery()


def is_open(column: ColumnElement[Any], unit: str | None, zones: Zones) -> ColumnElement[bool]:
    """Test whether a hold is open, given its ``released`` column."""
    return or_(column.is_(None), is_not_true(or_(is_true(column), has_passed(column, unit, zones))))


def applies_to(holds: Holds, cases: sa.FromClause, tenant: ColumnElement[Any]) -> ColumnElement[bool]:
    """Build the SQL condition that a legal hold applies to ``tenant``, which must be normalised and in lower case.

    The condition ignores leading zeros. It is also true if ``tenant`` is NULL, or the hold's tenant is NULL or blank.
    """
    if holds.tenant is None:
        return sa.true()
    own_tenant = func.nullif(func.ltrim(normalized_id_sql(cases.c[holds.tenant]), _PADDING), sa.literal_column("''"))
    return is_not_true(own_tenant != func.ltrim(tenant, _PADDING))


def refers_to_row(
    graph: Graph,
    node: Node | Owner,
    protection: Protection,
    rows: sa.FromClause,
    cases: sa.FromClause,
    applies: ColumnElement[bool],
) -> list[ColumnElement[bool]]:
    """Return the SQL conditions under which an active legal hold (a row of ``cases``) names a row's key."""
    holds = protection.holds
    assert isinstance(holds, Holds)
    pairs = list(zip(as_tuple(holds.object), protection.names, strict=True))
    columns = [(cases.c[hold_column], rows.c[name]) for hold_column, name in pairs]
    type_pairs = [(graph.types[holds.table][hold_column], graph.types[node.table][name]) for hold_column, name in pairs]
    types_match = all(are_comparable(*pair) for pair in type_pairs)
    has_integer_keys, tests = all(isinstance(column_type, sa.Integer) for _, column_type in type_pairs), []
    if has_integer_keys and not (types_match or graph.is_postgres):
        tests.append(_match_without_index([key for _, key in columns], [name for name, _ in columns], cases, applies))
    elif types_match or not graph.is_postgres:
        tests.append(any_row(cases, applies, *(hold_column == key for hold_column, key in columns)))
    if not graph.is_postgres and any(isinstance(column_type, sa.String) for _, column_type in type_pairs):
        # SQLite compares with the collation of the left operand, and either column may ignore case.
        tests.append(any_row(cases, applies, *(key == hold_column for hold_column, key in columns)))

    # Normalised values cannot use the index, so compare them only if the types differ or the key looks like a UUID.
    text_keys = [
        key
        for (_, key), (_, column_type) in zip(columns, type_pairs, strict=True)
        if (isinstance(column_type, sa.String) if graph.is_postgres else not isinstance(column_type, sa.Integer))
    ]
    if text_keys or not types_match:
        numeric_flags = [any(isinstance(column_type, sa.Integer) for column_type in pair) for pair in type_pairs]
        objects, keys = (list(map(normalize_id, side, numeric_flags)) for side in zip(*columns, strict=True))
        needs_normalising = or_(*map(may_be_uuid, text_keys)) if types_match else sa.true()
        tests.append(_match_without_index(keys, objects, cases, applies, needs_normalising))
    return tests


def _match_without_index(
    keys: Sequence[ColumnElement[Any]],
    objects: Sequence[ColumnElement[Any]],
    active_holds: sa.FromClause,
    applies: ColumnElement[bool],
    *only_if: ColumnElement[bool],
) -> ColumnElement[bool]:
    """Match holds without an index. Unlike EXISTS, this reads the hold table once rather than once for each row."""
    is_listed = sa.tuple_(*keys).in_(sa.select(*objects).where(applies).correlate_except(active_holds))
    return sa.case((and_(*only_if, is_listed), sa.true()), else_=sa.false())


def _not_false(holds: Holds | RowHold, row: sa.FromClause, graph: Graph) -> ColumnElement[bool]:
    """Build the SQL condition that the optional filter ``where`` is true or NULL, so that NULL keeps a hold active."""
    where = graph.in_zones(holds.where, row, graph.hold_zones(holds), "OR")
    return sa.true() if where is None else func.coalesce(evaluate_on_row(where, row), sa.true())
