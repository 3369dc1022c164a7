"""Table names, column types and values in a swept database.

PostgreSQL values are read as text and cast back to their column's type, so Python and JSON never alter them. SQLite
columns accept any value and are represented without a type.
"""

from collections.abc import Sequence
from functools import cache
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection, func
from sqlalchemy.dialects.postgresql import DOMAIN, array
from sqlalchemy.sql.elements import quoted_name
from sqlalchemy.types import NullType, TypeEngine, UserDefinedType

from redrive.errors import ConfigError

Types = dict[str, TypeEngine[Any]]
TEXT: Final = sa.Text()
NUMBERS: Final = (sa.Integer, sa.BigInteger, sa.SmallInteger)
BLANK: Final = " \t\r\n0-"
"""The characters of which a key consists if it stands for "none"."""
_DATE_GLOB: Final = "-".join(("[0-9]" * 4, "[0-9]" * 2, "[0-9]" * 2)) + "*"


class _UntypedText(UserDefinedType[str]):
    """Text that is sent without a type, so that PostgreSQL parses it as the type of the enclosing cast."""

    cache_ok = True


class Respelled:
    """A mixin for the type of a column that may spell the key that it refers to differently, as in ``'007'``."""


class _SqliteRespelled(Respelled, UserDefinedType[Any]):
    cache_ok = True


@cache
def respelled(kind: type[TypeEngine[Any]]) -> type[TypeEngine[Any]]:
    """Return the :class:`Respelled` version of a type."""
    return kind if issubclass(kind, Respelled) else type(f"Respelled{kind.__name__}", (Respelled, kind), {})


def untyped(types: Types) -> Types:
    """Return the types that represent a SQLite table's columns."""
    return {name: _SqliteRespelled() if isinstance(kind, Respelled) else NullType() for name, kind in types.items()}


def split_name(name: str) -> tuple[str | None, str]:
    """Split a name into its schema and table."""
    schema, _, table = name.rpartition(".")
    return schema or None, table


def quote_table(name: str) -> str:
    """Quote a table name so that PostgreSQL preserves its case."""
    return ".".join(f'"{part}"' for part in name.split("."))


def read_column_types(db: Connection, name: str) -> Types:
    """Return a table's column types. Raises :class:`ConfigError` if the table does not exist."""
    schema, table = split_name(name)
    inspector = sa.inspect(db)
    if db.dialect.name == "sqlite":  # SQLite ignores case, but parts of SQLAlchemy's reflection do not
        actual_name = next(
            (table_name for table_name in inspector.get_table_names(schema) if table_name.lower() == table.lower()),
            table,
        )
        if actual_name != table:
            raise ConfigError(f"there is no table {name}", param="cleanup", hint=f"it is spelled {actual_name}")
    try:
        return {column["name"]: _base_type(column["type"]) for column in inspector.get_columns(table, schema)}
    except sa.exc.NoSuchTableError:
        raise ConfigError(f"there is no table {name}", param="cleanup") from None


def read_many_column_types(db: Connection, schema: str | None, tables: Sequence[str]) -> dict[str, Types]:
    """Return the column types of those ``tables`` that exist in a PostgreSQL schema, with the queries for one."""
    return {
        table: {column["name"]: _base_type(column["type"]) for column in columns}
        for (_, table), columns in sa.inspect(db).get_multi_columns(schema, list(tables)).items()
    }


def _base_type(column_type: TypeEngine[Any]) -> TypeEngine[Any]:
    return _base_type(column_type.data_type) if isinstance(column_type, DOMAIN) else column_type


def table_clause(name: str, types: Types) -> sa.TableClause:
    """Build a table clause with quoted names."""
    schema, table = split_name(name)
    columns = [sa.column(quoted_name(column, True), column_type) for column, column_type in types.items()]
    return sa.table(quoted_name(table, True), *columns, schema=quoted_name(schema, True) if schema else None)


def is_typed(column: ColumnElement[Any]) -> bool:
    """Return whether a column has a SQLAlchemy type. Only PostgreSQL columns do, so this identifies the dialect."""
    return not isinstance(column.type, NullType | _SqliteRespelled)


def read(column: ColumnElement[Any]) -> ColumnElement[Any]:
    """Cast a PostgreSQL column to text, so that Python handles every type alike. A SQLite column is unchanged."""
    return sa.cast(column, TEXT) if is_typed(column) else column


def parameter(column: ColumnElement[Any], name: str) -> ColumnElement[Any]:
    """Build a bind parameter for a value of the column."""
    if not is_typed(column):
        return sa.bindparam(name)
    # A cast from text to a time depends on settings, so PostgreSQL would repeat it for every row.
    bind_type = _UntypedText() if isinstance(column.type, sa.DateTime | sa.Date) else TEXT
    return sa.cast(sa.bindparam(name, type_=bind_type), without_length(column.type))


def without_length(kind: TypeEngine[Any]) -> TypeEngine[Any]:
    """Remove a type's length, because a cast to ``varchar(5)`` could truncate one tenant's name to another's."""
    return sa.VARCHAR() if isinstance(kind, sa.VARCHAR | sa.CHAR) else kind


def bigint(number: int) -> ColumnElement[int]:
    """Build a literal that can exceed 32 bits, such as a time in microseconds."""
    return sa.literal(number, sa.BigInteger())


def julian_day(column: ColumnElement[Any]) -> ColumnElement[Any]:
    """Parse SQLite text as a Julian day, or NULL unless it begins with a date.

    Unchecked, SQLite would read ``2026`` as a Julian day and ``12:00`` as a time in the year 2000.
    """
    return func.julianday(sa.case((column.op("GLOB")(_DATE_GLOB), column)))


def are_comparable(one: TypeEngine[Any], other: TypeEngine[Any]) -> bool:
    """Return whether values of two types can be compared without a cast."""
    families = (sa.Enum, sa.String, sa.Uuid, (sa.Integer, sa.Numeric))
    return all(isinstance(one, family) == isinstance(other, family) for family in families)


def columns_equal(one: ColumnElement[Any], other: ColumnElement[Any]) -> ColumnElement[bool]:
    """Compare two columns, as text if their types differ. If ``other`` is :class:`Respelled`, any spelling matches."""
    is_equal = one == other if are_comparable(one.type, other.type) else read(one) == read(other)
    if not isinstance(other.type, Respelled):
        return is_equal
    return spells(one, other) if isinstance(one.type, sa.Integer | sa.Uuid) else is_equal | spells(one, other)


def spells(column: ColumnElement[Any], value: ColumnElement[Any]) -> ColumnElement[bool]:
    """Test whether a column has a spelling of the integer or UUID in ``value``. The column's index applies."""
    if not is_typed(column):
        return column.in_(spellings(value))
    if isinstance(column.type, sa.String):
        return column == sa.any_(sa.cast(array(spellings(value)), sa.ARRAY(without_length(column.type))))
    if isinstance(column.type, sa.Uuid):
        return column == _as_uuid(value)
    number = func.least(func.greatest(sa.cast(read(value), sa.Numeric()), 1 - 2**63), 2**63 - 1)
    return column == sa.case((read(value).regexp_match("^ *-?[0-9]{1,99} *$"), sa.cast(number, sa.BigInteger())))


def spellings(value: ColumnElement[Any]) -> list[ColumnElement[Any]]:
    """Return the usual spellings of an integer or a UUID, or else NULLs. The first five are in lower case."""
    if not is_typed(value):
        return [func.redrive_spelling(value, sa.literal_column(str(number))) for number in range(20)]
    if isinstance(value.type, sa.Integer):
        return ["0" * zeros + read(value) for zeros in range(20)]
    dashed = read(_as_uuid(value))
    forms = [form for text in (dashed, func.replace(dashed, "-", "", type_=TEXT)) for form in (text, "{" + text + "}")]
    return [*forms, "urn:uuid:" + dashed, *map(func.upper, forms)]


def _as_uuid(value: ColumnElement[Any]) -> ColumnElement[Any]:
    if isinstance(value.type, sa.Uuid):
        return value
    return sa.case((uuid_digits(value).regexp_match("^[0-9a-f]{32}$"), sa.cast(uuid_digits(value), sa.Uuid())))


def uuid_digits(value: ColumnElement[Any]) -> ColumnElement[Any]:
    """Remove the notation from a PostgreSQL value that may be a UUID."""
    prefix, signs, empty = (sa.literal_column(f"'{text}'", TEXT) for text in ("urn:uuid:", "-{} ", ""))
    return func.translate(func.replace(func.lower(read(value).collate("default")), prefix, empty), signs, empty)


def is_blank(column: ColumnElement[Any]) -> ColumnElement[bool]:
    """Test for a value that stands for "none": NULL, blank text, 0 or the nil UUID. The column's index applies."""
    tests: list[ColumnElement[bool]] = [column.is_(None)]
    if not is_typed(column) or isinstance(column.type, sa.Integer | sa.Numeric | sa.Uuid):
        tests.append(column == sa.literal_column(f"'{'0' * 32}'" if isinstance(column.type, sa.Uuid) else "0"))
    if not is_typed(column) or are_comparable(column.type, TEXT):
        tests.append(column.between("", "000000001z") & (func.ltrim(column, BLANK) == ""))
    return sa.or_(*tests)


def condition(sql: str | None) -> ColumnElement[bool]:
    """Convert the raw SQL of a policy's ``where`` option to a SQLAlchemy condition. None becomes true.

    The table that the SQL refers to must be the only one in the innermost FROM clause.
    """
    return sa.true() if sql is None else sa.literal_column(f"({sql}\n)")  # the newline ends a trailing comment


def expression(sql: str, kind: TypeEngine[Any] | None = None) -> ColumnElement[Any]:
    """Convert raw SQL from a policy to an expression. Its table must be the only one in the innermost FROM clause."""
    # Without type_coerce, SQLAlchemy would name bind parameters after the SQL text.
    return sa.type_coerce(condition(sql), kind or NullType())


def correlated_expression(
    sql: str, row: sa.FromClause, table: str, kind: TypeEngine[Any] | None = None
) -> ColumnElement[Any]:
    """Evaluate raw SQL on an enclosing query's row of ``table``, which may have an alias or be part of a join."""
    aliased_row = sa.select(*row.c).correlate(row).subquery(quoted_name(split_name(table)[1], True))
    return sa.select(expression(sql, kind)).select_from(aliased_row).scalar_subquery()


def evaluate_on_row(sql: str | None, row: sa.FromClause, kind: TypeEngine[Any] | None = None) -> ColumnElement[Any]:
    """Evaluate raw SQL on an alias, or on the only table in the innermost FROM clause. None becomes true."""
    if sql is None:
        return sa.true()
    if isinstance(row, sa.Alias) and isinstance(row.element, sa.TableClause):
        return correlated_expression(sql, row, row.element.name, kind)
    return expression(sql, kind)


def any_row(table: sa.FromClause, *conditions: ColumnElement[bool]) -> ColumnElement[bool]:
    """Build an EXISTS over one table. Every other table in the conditions belongs to an enclosing query."""
    return sa.exists().select_from(table).where(*conditions).correlate_except(table)


def filtered_alias(table: sa.TableClause, where: ColumnElement[bool]) -> sa.FromClause:
    """Return the matching rows of a table under a fresh alias."""
    return table.alias() if where is sa.true() else sa.select(table).where(where).correlate(None).subquery()
