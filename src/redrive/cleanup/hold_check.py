"""Tests whether sweeps find legal holds: with the cases that are there, and with one that is placed and taken back.

What a policy says of holds may be wrong in ways that no check of types finds: a column's default that closes each new
case, a trigger that changes it, columns that cannot be compared. So the database itself is asked, by the conditions
under which batches delete.
"""

from __future__ import annotations

import secrets
import uuid
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection, func, or_

from redrive.cleanup.columns import TEXT, split_name, table_of, types_of
from redrive.cleanup.holds import folded, is_open
from redrive.cleanup.policy import HoldSource, RetentionPolicy
from redrive.cleanup.rows import Rows, Scope, Value
from redrive.cleanup.schema import columns_of
from redrive.cleanup.target import in_the_way

_FAR: Final = 32_503_680_000_000_000
"""The year 3000: a time by which every row is old enough."""
_TENANTS: Final = 10
"""Among how many tenants a row is looked for that nothing holds."""
_NOBODY: Final = "0" * 32
"""A tenant that every type of column can name."""
Problem = tuple[bool, str, str | None]
"""Whether it keeps sweeps from beginning, what is wrong, and a hint."""


def try_hold(db: Connection, rows: Rows, policy: RetentionPolicy) -> list[Problem]:
    """What is wrong with how the policy finds holds. Leaves nothing behind."""
    source = policy.source
    try:
        with db.begin_nested():
            found = _free_row(db, rows)
            problems = [] if source is None else _misses(db, rows, source)
    except sa.exc.DBAPIError as exc:
        if in_the_way(exc):
            raise  # somebody else's lock says nothing of the policy
        hint = "columns that are compared must be of one type"
        if "row-level security" in str(exc.orig):
            hint = "sweep as the tables' owner, or as a role with BYPASSRLS: holds must be seen"
        return [(True, f"the rows of {policy.table} cannot be asked for: {_first_line(exc)}", hint)]
    if source is None or found is None:
        return problems
    scope, key = found
    cases = source.holds.table
    trial, why = db.begin_nested(), "it is not there afterwards"
    try:
        placed = db.execute(_place(db, source, key), execution_options={"preserve_rowcount": True}).rowcount
        if not db.scalars(*rows.still(scope, keys=[key])).all():
            return problems
        if placed:
            hint = "see what a new case has in the columns that the policy names: defaults, triggers, types"
            return [*problems, (True, f"a hold that is placed in {cases} now would not keep its row", hint)]
    except sa.exc.DBAPIError as exc:
        why = _first_line(exc)
    finally:
        trial.rollback()
    hint = f"it was to be seen that sweeps obey one; redrive sweep plan {policy.name} shows what is held"
    return [*problems, (False, f"no hold could be placed in {cases} on trial: {why}", hint)]


def _misses(db: Connection, rows: Rows, source: HoldSource) -> list[Problem]:
    """Whether the open cases that are there keep any row. If not, the policy may name the wrong columns."""
    holds = source.holds
    own = rows.schema.table(source.table, columns_of(source, source.table))
    columns = {name for name in (holds.object, holds.tenant, holds.released) if name is not None}
    case = rows.schema.table(holds.table, columns).alias("held")
    is_there: list[ColumnElement[bool]] = [case.c[holds.object].is_not(None)]
    if holds.released is not None:
        is_there.append(is_open(case.c[holds.released], source.unit))
    names = [*is_there, case.c[holds.object] == own.c[source.named]]
    mine: ColumnElement[bool] = sa.true()
    if holds.tenant is not None:
        tenant = case.c[holds.tenant]
        mine = or_(tenant.is_(None), folded(tenant) == folded(own.c[source.tenant]))
    asked = (sa.exists().where(*conditions) for conditions in (is_there, names, [*names, mine]))
    has_cases, has_names, has_held = tuple(db.execute(sa.select(*asked)).one())
    if has_names and not has_held:
        # Cases about other tables' rows may have the same numbers. But they know the same tenants.
        has_tenants = db.scalar(sa.select(sa.exists().where(*is_there, mine)))
        what = f"every open case in {holds.table} that names a row of {source.table} names another tenant's"
        hint = f"are {holds.table}.{holds.tenant} and {source.table}.{source.tenant} the same names?"
        return [(not has_tenants, what, hint)]
    if has_cases and not has_names:
        hint = f"if there should be one: is {holds.object} what a row has in {source.named}?"
        return [(False, f"no open case in {holds.table} names a row of {source.table}", hint)]
    return []


def _free_row(db: Connection, rows: Rows) -> tuple[Scope, Value] | None:
    """A row that nothing holds."""
    # Raises for columns that cannot be compared, even if the table is empty.
    db.execute(*rows.see(Scope(_NOBODY, _FAR), limit=1)).all()
    for tenant, *_ in db.execute(*rows.tenants(None, _FAR, _TENANTS)).all():
        scope = Scope(tenant, _FAR)
        for _, key in db.execute(*rows.see(scope, limit=1)).all():
            return scope, key
    return None


def _place(db: Connection, source: HoldSource, key: Value) -> Any:
    """The statement that places a hold on a row, as the application would: with what a case needs, and no more."""
    holds = source.holds
    own = table_of(source.table, types_of(db, source.table))
    schema, table = split_name(holds.table)
    found = sa.inspect(db)
    columns = found.get_columns(table, schema)
    cases = table_of(holds.table, {column["name"]: column["type"] for column in columns})
    alone = [found.get_pk_constraint(table, schema)["constrained_columns"]]
    alone += [one["column_names"] for one in found.get_unique_constraints(table, schema)]
    new: dict[str, Any] = {holds.object: own.c[source.named]}
    if holds.tenant is not None:
        new[holds.tenant] = own.c[source.tenant]
    for column in columns:
        name = column["name"]
        given = column["nullable"] or column["default"] is not None or column.get("identity") or column.get("computed")
        if name not in new and not given:
            new[name] = _some(db, cases.c[name], [name] in alone, name == holds.released)
    mine = own.c[source.key] == _value(db, str(key), own.c[source.key].type)
    return sa.insert(cases).from_select(list(new), sa.select(*new.values()).where(mine))


def _some(db: Connection, column: sa.ColumnClause[Any], is_unique: bool, is_release: bool) -> Any:
    """A value for a column that must have one: what another case has, where that says nothing."""
    kind, text = column.type, "0"
    if is_unique and isinstance(kind, sa.Integer):
        return sa.select(func.coalesce(func.max(column), 0) + 1).scalar_subquery()
    if isinstance(kind, sa.Enum):
        text = kind.enums[0]
    elif isinstance(kind, sa.Uuid):
        text = str(uuid.uuid4())
    elif isinstance(kind, sa.String):
        text = secrets.token_hex(4)
    elif isinstance(kind, sa.DateTime | sa.Date):
        text = "9999-12-31"
    value = _value(db, text, kind)
    return value if is_unique or is_release else func.coalesce(sa.select(column).limit(1).scalar_subquery(), value)


def _value(db: Connection, text: str, kind: Any) -> ColumnElement[Any]:
    """A value as text; SQLite makes of it what the column takes."""
    value = sa.literal(text, TEXT)
    return value if db.dialect.name == "sqlite" else sa.cast(value, kind)


def _first_line(exc: sa.exc.DBAPIError) -> str:
    return str(exc.orig).partition("\n")[0]
