"""Checks that refuse columns and conditions which a sweep would misread. Each raises :class:`ConfigError`."""

import json
import re
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy.dialects.postgresql import CITEXT

from redrive.errors import ConfigError
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.row_security import check_row_security
from redrive.sweeps.database.columns import NUMBERS, expression, quote_table, table_clause
from redrive.sweeps.database.guard import check_holds
from redrive.sweeps.database.tables import statement
from redrive.sweeps.database.times import is_flag
from redrive.sweeps.policies.policy import Holds, RetentionPolicy, RowHold, as_tuple


class AllowedTypes(NamedTuple):
    """The PostgreSQL types that an option accepts, and their description."""

    types: tuple[type[Any], ...]
    description: str


_TIME_TYPES: Final = (sa.DateTime, sa.Date)
_TENANT_TYPES: Final = AllowedTypes(
    (*NUMBERS, sa.Text, sa.VARCHAR, sa.CHAR, sa.Uuid), "an integer, text or UUID column"
)
_KEY_TYPES: Final = AllowedTypes(
    (*_TENANT_TYPES.types, *_TIME_TYPES, sa.NUMERIC, sa.Enum), "a number, text, UUID, enum or time column"
)
_FLAG_TYPES: Final = AllowedTypes((sa.Boolean, *NUMBERS), "a boolean or integer column, or test a status with where")
_FLAG_OR_TIME_TYPES: Final = AllowedTypes((*_FLAG_TYPES.types, *_TIME_TYPES), "a boolean, integer or time column")
_PERIOD_TYPES: Final = AllowedTypes((*NUMBERS, sa.Numeric, sa.Float, sa.String), "a column that contains a number")
_ACTIVE_FLAG_NAME: Final = re.compile(
    r"(is)?(legal)?(hold|case)?(is|still)?(active|open|enabled|held|(on)?hold|inforce|ineffect|current|valid)(flag)?"
)
_RELEASED_FLAG_NAME: Final = re.compile(
    r"(is)?(legal)?(hold|case)?(is)?(released|closed|lifted|ended|inactive|disabled|revoked|expired|deleted)(flag)?"
)
_HOLD_START_NAME: Final = re.compile(
    r"(?!.*(until|till|through|(?<!susp)end|expir|releas|lift))"
    r".*((held|hold|ed|set|frozen)(at|on)|date|time|timestamp|since|from|(start|begin)s?(at|on)?)"
)
_QUOTED: Final = re.compile(r"""--[^\n]*|/\*.*?\*/|'[^']*'|"([^"`]+)["]""", re.DOTALL)
"""A comment, a string, or a name in double quotes."""


def check_columns(catalog: SchemaCatalog, table: str, *names: str | None, allowed: AllowedTypes | None = None) -> None:
    """Check that the columns exist and, on PostgreSQL, have an allowed type."""
    types = catalog.columns(table)
    for name in filter(None, names):
        if name not in types:
            raise ConfigError(
                f"{table} has no column {name}", param="cleanup", hint=f"available columns: {', '.join(types)}"
            )
        if allowed and catalog.is_postgres and not isinstance(types[name], allowed.types):
            message = f"{table}.{name} cannot be used: it is {types[name]}"
            raise ConfigError(message, param="cleanup", hint=f"use {allowed.description}")


def check_condition(catalog: SchemaCatalog, table: str, where: str | None) -> None:
    """Check a condition against its table alone. Inside a larger query, a wrong name could match another table."""
    if where is not None:
        _check_sql(catalog, table, "where", where, "CASE WHEN {} THEN 1 END")


def _check_sql(catalog: SchemaCatalog, table: str, option: str, sql: str, context: str) -> None:
    """Check the SQL text of an option, both in parentheses and without them inside the ``context`` template."""
    # SQLite reads an unknown name in double quotes as a string, but rejects it in backticks.
    strict_sql = (
        sql if catalog.is_postgres else _QUOTED.sub(lambda match: f"`{match[1]}`" if match[1] else match[0], sql)
    )
    # Without parentheses around it, text such as "a) OR (b" is a syntax error.
    bare_expression = expression(context.format(f"{strict_sql}\n"))
    query = sa.select(bare_expression).select_from(table_clause(table, {})).where(expression(sql).is_(None)).limit(0)
    try:
        with catalog.db.begin_nested():
            catalog.db.execute(query).all()
    except sa.exc.DBAPIError as exc:
        if exc.connection_invalidated or (catalog.is_postgres and isinstance(exc, sa.exc.OperationalError)):
            raise  # a lock timeout or a lost connection is not the policy's fault
        check_row_security(catalog.db, table)
        reason = str(exc.orig).partition("\n")[0]
        noun = "condition" if option == "where" else "expression"
        hint = f"write one SQL {noun} over the columns of {table}, with strings in single quotes"
        raise ConfigError(f"{option} = {sql!r} is not valid for {table}: {reason}", param=option, hint=hint) from None


def check_tenant(catalog: SchemaCatalog, table: str, column: str) -> None:
    """Raise :class:`ConfigError` unless the tenant column exists and has a supported type and collation.

    Tenants are locked by name, so two names that the database considers equal may differ only in case.
    """
    check_columns(catalog, table, column, allowed=_TENANT_TYPES)
    if (
        catalog.is_postgres
        and column in catalog.db.scalars(statement("loose_columns"), {"name": quote_table(table)}).all()
    ):
        message = f"{table}.{column} cannot be used: its collation is nondeterministic"
        raise ConfigError(message, param="cleanup", hint="use citext or a deterministic collation")


def check_timezone(catalog: SchemaCatalog, policy: RetentionPolicy) -> None:
    """Check that the database knows the policy's time zone."""
    if policy.timezone is not None and not catalog.has_zone(policy.timezone):
        message = f"the database does not know {policy.timezone}, the time zone of policy {policy.name}"
        raise ConfigError(message, param="timezone", hint="use a name from pg_timezone_names")


def check_expiry(catalog: SchemaCatalog, table: str, policy: RetentionPolicy) -> None:
    """Check the options that determine when a row of the table expires."""
    check_timezone(catalog, policy)
    allowed = AllowedTypes(
        NUMBERS if policy.unit else _TIME_TYPES, "a time column, or an integer column together with unit"
    )
    check_columns(catalog, table, *policy.age_columns, allowed=allowed)
    if policy.age_is_expression:
        option = "expires" if policy.expires else "age"
        _check_sql(catalog, table, option, policy.age, "CASE WHEN true THEN {} END")
        if not isinstance(catalog.expression_type(table, policy.age), allowed.types) and catalog.is_postgres:
            message = f"{option} = {policy.age!r} is not {'an integer' if policy.unit else 'a time'}"
            hint = "cast the expression to timestamptz, or cast it to bigint and set unit"
            raise ConfigError(message, param=option, hint=hint)
    check_condition(catalog, table, policy.where)
    if policy.tenants is not None:
        check_columns(catalog, policy.tenants.table, policy.tenants.column, allowed=_TENANT_TYPES)
    if periods := policy.periods:
        check_columns(catalog, periods.table, periods.keep, allowed=_PERIOD_TYPES)
        check_tenant(catalog, periods.table, periods.column)
        check_holds(catalog.db, Holds(periods.table))


def check_action(catalog: SchemaCatalog, policy: RetentionPolicy) -> None:
    """Check the key, and the columns that the policy writes."""
    table, column = policy.table, policy.soft_delete
    check_columns(catalog, table, *policy.key_columns, allowed=_KEY_TYPES)
    check_columns(catalog, table, *(name for name, _ in policy.anonymise))
    if column is not None:
        check_columns(catalog, table, column, allowed=_FLAG_OR_TIME_TYPES)
        column_type = catalog.columns(table)[column]
        if isinstance(column_type, NUMBERS) and not is_flag(column, column_type) and policy.unit is None:
            hint = "use a time or boolean column, or a numeric age column with the same unit"
            raise ConfigError(f"{table}.{column} is a numeric time without a unit", param="soft_delete", hint=hint)
        if _name_matches(column, _ACTIVE_FLAG_NAME):
            hint = f"to clear a flag, use anonymise = {{ {column} = false }}"
            raise ConfigError(f"soft_delete would set {table}.{column} to true", param="soft_delete", hint=hint)


def check_row_hold(catalog: SchemaCatalog, table: str, hold: RowHold) -> None:
    """Check a hold that is stored on the row."""
    check_columns(catalog, table, hold.column, allowed=_FLAG_OR_TIME_TYPES)
    check_condition(catalog, table, hold.where)
    if hold.column is None or isinstance(catalog.columns(table)[hold.column], sa.Boolean):
        return
    if _name_matches(hold.column, _HOLD_START_NAME):
        where = json.dumps(f"{catalog.db.dialect.identifier_preparer.quote(hold.column)} IS NOT NULL")
        message = f"{table}.{hold.column} looks like the start of a hold, but holds.column is read as its end"
        raise ConfigError(message, param="holds", hint=f"use holds = {{ where = {where} }}")


def check_hold_table(
    catalog: SchemaCatalog, table: str, holds: Holds, names: tuple[str, ...], unit: str | None
) -> None:
    """Check a hold table whose ``object`` refers to the columns ``names`` of ``table``."""
    objects = as_tuple(holds.object)
    check_columns(catalog, holds.table, *objects)
    check_holds(catalog.db, holds)
    if len(objects) != len(names):
        message = f"cannot tell which columns of {table} are stored in {holds.table} ({', '.join(objects)})"
        raise ConfigError(message, param="holds", hint="list them in holds.names, in the order of holds.object")
    check_columns(catalog, table, *names)
    if holds.names is None:
        _check_default_names(catalog, table, holds, names)
    for option, column, opposite, pattern in (
        ("released", holds.released, "active", _ACTIVE_FLAG_NAME),
        ("active", holds.active, "released", _RELEASED_FLAG_NAME),
    ):
        if _name_matches(column, pattern):
            message = f'{option} = "{column}" looks inverted: open holds in {holds.table} would be ignored'
            raise ConfigError(
                message, param="holds", hint=f'use {opposite} = "{column}", or select open holds with where'
            )
    released_types = AllowedTypes((sa.Boolean, *_TIME_TYPES), "a time or boolean column, or test a status with where")
    check_columns(catalog, holds.table, holds.released, allowed=_FLAG_OR_TIME_TYPES if unit else released_types)
    check_columns(catalog, holds.table, holds.active, allowed=_FLAG_TYPES)
    check_condition(catalog, holds.table, holds.where)
    for object_, name in zip(objects, names, strict=True):
        column_types = catalog.columns(holds.table)[object_], catalog.columns(table)[name]
        if isinstance(column_types[0], CITEXT) != isinstance(column_types[1], CITEXT):
            message = f"{holds.table}.{object_} and {table}.{name} differ in case sensitivity"
            raise ConfigError(message, param="holds", hint="make both columns citext, or neither")
    if holds.tenant is not None:
        check_tenant(catalog, holds.table, holds.tenant)


def _check_default_names(catalog: SchemaCatalog, table: str, holds: Holds, names: tuple[str, ...]) -> None:
    """Raise :class:`ConfigError` if a foreign key shows that legal holds refer to columns other than ``names``.

    ``names`` are the columns of ``table`` that the hold table's ``object`` columns are assumed to match. The right ones
    follow from a foreign key to ``table``, or from keys of both tables to the same third table.
    """
    objects, candidates = as_tuple(holds.object), []
    for key in catalog.of(holds.table):
        if set(objects) <= set(key.columns):
            referred = tuple(dict(key.pairs)[name] for name in objects)
            if catalog.overlap(key.to, table):
                candidates.append(referred)
                continue
            for table_key in catalog.of(table):
                if table_key.to == key.to and set(referred) <= set(table_key.referred):
                    candidates.append(tuple(table_key.columns[table_key.referred.index(name)] for name in referred))
    if candidates and names not in candidates:
        correct_names = candidates[0]
        message = f"{holds.table}.{', '.join(objects)} does not refer to {table}.{', '.join(names)}"
        hint = f"add names = {json.dumps(correct_names if correct_names[1:] else correct_names[0])} to the hold source"
        raise ConfigError(f"{message}: the wrong rows would be held", param="holds", hint=hint)


def _name_matches(column: str | None, pattern: re.Pattern[str]) -> bool:
    return column is not None and pattern.fullmatch(column.lower().replace("_", "")) is not None
