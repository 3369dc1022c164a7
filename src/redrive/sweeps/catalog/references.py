"""The catalog of a swept database: tables, indexes, partitions, foreign keys and declared references."""

import json
import math
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import groupby
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection
from sqlalchemy.dialects.postgresql import CITEXT
from sqlalchemy.types import NullType, TypeEngine

from redrive.errors import ConfigError
from redrive.sweeps.catalog.policy_records import PolicyRecord, read_records
from redrive.sweeps.database.columns import (
    TEXT,
    Types,
    are_comparable,
    expression,
    quote_table,
    read_column_types,
    read_many_column_types,
    respelled,
    split_name,
    table_clause,
)
from redrive.sweeps.database.tables import dialect_of, statement, temporary_setting
from redrive.sweeps.policies.policy import DeclaredReference, RetentionPolicy, last_name

_SMALL_TABLE_PAGES: Final = 10
"""About a thousand legal holds."""
_EXPRESSION_TYPES: Final[dict[str, TypeEngine[Any]]] = {
    "timestamp with time zone": sa.TIMESTAMP(timezone=True),
    "timestamp without time zone": sa.TIMESTAMP(),
    "date": sa.DATE(),
    "smallint": sa.SMALLINT(),
    "integer": sa.INTEGER(),
    "bigint": sa.BIGINT(),
}


@dataclass(frozen=True, slots=True)
class ForeignKey:
    """A foreign key from ``columns`` of ``table`` to the ``referred`` columns of ``to``."""

    table: str
    columns: tuple[str, ...]
    to: str
    referred: tuple[str, ...]
    action: str
    """The ON DELETE action, such as ``CASCADE``."""
    deferred: bool = False
    """Whether the key is checked at commit."""
    enforced: bool = True
    """False for a declared reference or a NOT ENFORCED key, which the database neither checks nor locks."""
    validated: bool = field(default=False, compare=False)
    """Whether the database has checked every row. SQLite checks keys only on the connections that ask for it."""

    @property
    def pairs(self) -> set[tuple[str, str]]:
        """Each column with the column that it refers to."""
        return set(zip(self.columns, self.referred, strict=True))


def polymorphic_child(table: str, column: str, type_column: str) -> str:
    """Return the option that declares a polymorphic reference, with a placeholder for its type."""
    return f"""children = [{{ table = "{table}", column = "{column}", where = "{type_column} = '...'" }}]"""


class SchemaCatalog:
    """Cached reflection over one connection. Methods accept any spelling of a table name that the database accepts."""

    def __init__(self, db: Connection, forget: Collection[str] = ()) -> None:
        """Prepare to read a schema, without the references that were recorded for the policies in ``forget``."""
        self.db = db
        self._forget = forget
        self._declared: set[tuple[str, tuple[DeclaredReference, ...]]] = set()
        self._configured_references: dict[DeclaredReference, None] = {}
        self.is_postgres = db.dialect.name == "postgresql"
        self.types: dict[str, Types] = {}
        """The column types of every table reflected so far."""
        self.expression_types: dict[tuple[str, str], TypeEngine[Any]] = {}
        """The type of every expression examined so far, by table and SQL text."""
        self._inspector = sa.inspect(db)
        self._names: dict[str, str] = {}
        self._primary_keys: dict[str, tuple[str, ...]] = {}
        self._unique_keys: dict[str, list[tuple[str, ...]]] = {}
        self._known_zones = {"UTC"}
        inheritance = db.execute(statement("inheritance")).all() if self.is_postgres else []
        self._child_tables: dict[str, list[str]] = {}
        for child, parent, _ in inheritance:
            self._child_tables.setdefault(_unquoted(parent), []).append(_unquoted(child))
        self._partitioned = {_unquoted(parent) for _, parent, partitioned in inheritance if partitioned}

    # Installed policies

    @cached_property
    def stored_records(self) -> list[PolicyRecord]:
        """The records of this installation, including those without a table."""
        return read_records(self.db)

    @cached_property
    def policy_records(self) -> dict[str, list[PolicyRecord]]:
        """The records of this installation's policies, by name."""
        return _by_policy(self.stored_records)

    @cached_property
    def all_policy_records(self) -> dict[str, list[PolicyRecord]]:
        """The records of every installation in a PostgreSQL database, by policy name."""
        return _by_policy(read_records(self.db, all_installations=True))

    # Time zones

    def has_zone(self, name: str) -> bool:
        """Return whether the database knows a time zone. Its list may differ from this host's, which SQLite uses."""
        if self.is_postgres and name not in self._known_zones:
            try:
                with self.db.begin_nested(), temporary_setting(self.db, "timezone", name):
                    self._known_zones.add(name)
            except sa.exc.DataError:
                return False
        return True

    # Tables

    @cached_property
    def search_path(self) -> Sequence[sa.Row[Any]]:
        """The schemas in PostgreSQL's search path, including missing ones."""
        return self.db.execute(statement("search_path_schemas")).all()

    @cached_property
    def _relations(self) -> dict[str, sa.Row[Any]]:
        """PostgreSQL's tables and views, by each name that resolves to them."""
        relations = self.db.execute(statement("relations")).all() if self.is_postgres else []
        visible = {relation.name: relation for relation in relations if relation.is_visible}
        return visible | {f"{relation.schema}.{relation.name}": relation for relation in relations}

    @cached_property
    def qualified_names(self) -> dict[str, str]:
        """The qualified form of each table name. Empty on SQLite."""
        return {name: f"{relation.schema}.{relation.name}" for name, relation in self._relations.items()}

    def has_table(self, table: str) -> bool:
        """Return whether a table exists. A view does not count, as one may replace a renamed table."""
        if self.is_postgres:
            return table in self._relations and not self._relations[table].is_view
        return self.canonical_name(table) in self._inspector.get_table_names()

    def has_columns(self, table: str, columns: Iterable[str]) -> bool:
        """Return whether a table or view exists with these columns, ignoring their case."""
        schema, name = split_name(table)
        if not self._inspector.has_table(name, schema):
            return False
        actual_names = {column["name"].lower() for column in self._inspector.get_columns(name, schema)}
        return actual_names.issuperset(map(str.lower, columns))

    def canonical_name(self, table: str) -> str:
        """Return a table's name as the database spells it, so that different spellings compare equal."""
        if table not in self._names:
            if self.is_postgres:
                relation = self._relations.get(table)
                name = relation.name if relation and relation.is_visible else table
            else:
                name = _match_case(split_name(table)[1], self._inspector.get_table_names())
            self._names[table] = name
        return self._names[table]

    def columns(self, table: str) -> Types:
        """Return a table's column types. Raises :class:`ConfigError` if the table does not exist."""
        if table not in self.types:
            self.types[table] = read_column_types(self.db, table)
        return self.types[table]

    def preload(self, tables: Iterable[str]) -> None:
        """Cache the columns and primary keys of PostgreSQL tables, with a few queries per schema, not per table."""
        names_by_schema: dict[str | None, dict[str, str]] = {}
        for table in tables if self.is_postgres else ():
            if table not in self.types and self.has_table(table):
                schema, name = split_name(table)
                names_by_schema.setdefault(schema, {})[name] = table
        for schema, names in names_by_schema.items():
            for name, types in read_many_column_types(self.db, schema, list(names)).items():
                self.types[names[name]] = types
            for (_, name), key in self._inspector.get_multi_pk_constraint(schema, list(names)).items():
                self._primary_keys[names[name]] = tuple(key["constrained_columns"])

    def expression_type(self, table: str, sql: str) -> TypeEngine[Any]:
        """Return the type of an expression over a table's columns, or NullType unless it is a time or an integer."""
        key = self.canonical_name(table), sql
        if key not in self.expression_types:
            empty_query = sa.select(expression(sql)).select_from(table_clause(table, {})).limit(0).scalar_subquery()
            # coalesce with NULL reduces a domain to its base type.
            query = sa.select(sa.cast(sa.func.pg_typeof(sa.func.coalesce(empty_query, sa.null())), TEXT))
            name = self.db.execute(query).scalar_one() if self.is_postgres else ""
            self.expression_types[key] = _EXPRESSION_TYPES.get(name, NullType())
        return self.expression_types[key]

    def not_null_columns(self, table: str) -> set[str]:
        """Return the NOT NULL columns."""
        schema, name = split_name(table)
        return {column["name"] for column in self._inspector.get_columns(name, schema) if not column["nullable"]}

    def type_column(self, table: str, column: str) -> str | None:
        """Return the column that makes a reference polymorphic, such as ``record_type`` for ``record_id``."""
        stem = re.sub(r"_?(uuid|id|pk|key)$", "", column.lower()).replace("_", "")
        pattern = rf"{re.escape(stem)}((content)?type|kind|class|model|table)(id|name)?"
        if stem.endswith("object"):  # Django's generic relations
            pattern += rf"|{re.escape(stem.removesuffix('object'))}((content)?type|ct)(id)?"
        if stem in ("object", "record", "row", "entity"):
            pattern += "|contenttype(id)?|(table|model)(name)?"
        matches = (name for name in self.columns(table) if re.fullmatch(pattern, name.lower().replace("_", "")))
        return next(matches, None) if stem else None

    def parts(self, table: str) -> list[str]:
        """Return a table and all its partitions and inheriting tables."""
        tables = [self.canonical_name(table)]
        for name in tables:
            tables.extend(self._child_tables.get(name, ()))
        return tables

    def is_partitioned(self, table: str) -> bool:
        """Return whether a table has partitions."""
        return self.canonical_name(table) in self._partitioned

    def has_row_addresses(self, table: str) -> bool:
        """Return whether ``ctid`` identifies a row of a PostgreSQL table, and the role may read it."""
        is_undivided = not (self.is_partitioned(table) or self.parts(table)[1:])
        return is_undivided and self.can_read_all_columns(table)

    def can_read_all_columns(self, table: str) -> bool:
        """Return whether the role has the SELECT privilege on a whole PostgreSQL table."""
        return table in self._relations and self._relations[table].can_read_all_columns

    def is_small(self, table: str) -> bool:
        """Return whether PostgreSQL's statistics give a table and its parts at most ``_SMALL_TABLE_PAGES``."""
        relations = [self._relations.get(part) for part in self.parts(table)]
        return sum(math.inf if relation is None else relation.pages for relation in relations) <= _SMALL_TABLE_PAGES

    def partition_of(self, table: str) -> list[str]:
        """Return the partitioned tables that contain this one."""
        return [parent for parent in sorted(self._partitioned) if self.canonical_name(table) in self.parts(parent)[1:]]

    def whole_table(self, table: str) -> str:
        """Return the outermost table of which ``table`` is a partition, or else its own canonical name."""
        return max([self.canonical_name(table), *self.partition_of(table)], key=lambda name: len(self.parts(name)))

    def overlap(self, one: str, other: str) -> bool:
        """Return whether two names can reach the same rows."""
        return not set(self.parts(one)).isdisjoint(self.parts(other))

    def is_view_of(self, view: str, table: str) -> bool:
        """Return whether ``view`` is a view whose definition mentions the table, directly or through other views."""
        if self.has_table(view):
            return False
        schema, name = split_name(view)
        views = {view_name.lower(): view_name for view_name in self._inspector.get_view_names(schema)}
        words = {name.lower()} & set(views)
        while pending := words & set(views):
            definition = self._inspector.get_view_definition(views.pop(pending.pop()), schema)
            words.update(re.findall(r"\w+", definition.lower()))
        return bool(words) and any(
            last_name(table_name) in words for table_name in (*self.parts(table), *self.partition_of(table))
        )

    # Indexes

    def primary_key(self, table: str) -> tuple[str, ...]:
        """Return the primary key's columns, if there is one."""
        if table in self._primary_keys:
            return self._primary_keys[table]
        schema, name = split_name(table)
        return tuple(self._inspector.get_pk_constraint(name, schema)["constrained_columns"])

    def unique_keys(self, table: str) -> list[tuple[str, ...]]:
        """Return the unique keys, starting with the primary key."""
        if self.is_postgres:
            if table not in self._unique_keys:
                keys = self.db.scalars(statement("unique_keys"), {"name": quote_table(table)})
                self._unique_keys[table] = [tuple(key) for key in keys]
            return list(self._unique_keys[table])
        return [columns for columns, unique in self._list_indexes(table) if unique and columns and all(columns)]

    def row_keys(self, table: str) -> list[tuple[str, ...]]:
        """Return the unique keys that cannot contain NULL."""
        required_columns = {*self.not_null_columns(table), *self.primary_key(table)}
        return [key for key in self.unique_keys(table) if set(key) <= required_columns]

    def reset_key(self, table: str, reference: Sequence[str]) -> tuple[str, ...]:
        """Return the columns, if any, that still identify a row after its ``reference`` has been reset."""
        return next((key for key in self.row_keys(table) if not set(reference) <= set(key)), ())

    def is_unique(self, table: str, columns: Sequence[str]) -> bool:
        """Return whether the database guarantees that the columns identify one row."""
        return any(set(key) <= set(columns) for key in self.unique_keys(table))

    def has_index(self, table: str, columns: Sequence[str]) -> bool:
        """Return whether an index begins with the columns, on the table or on each of its partitions."""
        if any(index_columns[: len(columns)] == tuple(columns) for index_columns, _ in self._list_indexes(table)):
            return True
        partitions = self._child_tables.get(self.canonical_name(table), ())
        return self.is_partitioned(table) and all(self.has_index(partition, columns) for partition in partitions)

    def can_search(self, table: str, columns: Sequence[str], where: str | None) -> bool:
        """Return whether an index has one of the columns, after none but those that ``where`` mentions."""
        indexes = (names for part in self.parts(table) for names, _ in self._list_indexes(part, with_partial=True))
        return any(next((name for name in names if name not in (where or "")), None) in columns for names in indexes)

    def _list_indexes(self, table: str, *, with_partial: bool = False) -> list[tuple[tuple[str, ...], bool]]:
        """Return the columns and uniqueness of each complete index. An expression appears as an empty name."""
        schema, name = split_name(table)
        primary_index = [(self.primary_key(table), True)]
        if self.is_postgres:
            return primary_index + [
                (tuple(column or "" for column in index["column_names"]), index["unique"])
                for index in self._inspector.get_indexes(name, schema)
                if with_partial or "postgresql_where" not in index.get("dialect_options", {})
            ]
        rows = self.db.execute(statement("index_columns", "sqlite"), {"name": name}).all()
        indexes = groupby(rows, key=lambda row: (row[0], row[1]))
        return primary_index + [(tuple(row[2] or "" for row in group), bool(unique)) for (_, unique), group in indexes]

    # Foreign keys, including declared references

    def declare(self, policy: RetentionPolicy) -> None:
        """Add the references of a policy and its peers to those of the installed policies, if they fit the schema."""
        for source in (policy, *policy.peers):
            if source.references and (source.name, source.references) not in self._declared:
                self._declared.add((source.name, source.references))
                self._configured_references |= dict.fromkeys(self.valid_references(source))
                vars(self).pop("_foreign_keys", None)

    def valid_references(self, policy: RetentionPolicy) -> Iterator[DeclaredReference]:
        """Yield the references of a policy that :meth:`check_references` accepts."""
        self._preload_references(policy.references)
        for reference in policy.references:
            with suppress(ConfigError):
                self._refuse_polymorphic(self._resolve(reference), policy.not_references)
                yield reference

    def check_references(self, policy: RetentionPolicy) -> None:
        """Raise :class:`ConfigError` for an invalid reference of any policy of the database, since all obey it."""
        for source in (policy, *(peer for peer in policy.peers if peer.database == policy.database)):
            self._preload_references(source.references)
            for reference in source.references:
                try:
                    self._refuse_polymorphic(self._resolve(reference), source.not_references)
                except ConfigError as exc:
                    message = f'in the references of policy {source.name}, "{reference}" is invalid: {exc.message}'
                    hint = exc.hint or "correct the name, or remove the entry if its table was dropped"
                    raise ConfigError(message, param="references", hint=hint) from None

    def _refuse_polymorphic(self, key: ForeignKey, dismissed: Collection[str]) -> None:
        """Refuse a reference that would also match the rows that refer to other tables."""
        for column in key.columns:
            type_column = self.type_column(key.table, column)
            if type_column and type_column not in key.columns and f"{key.table}.{type_column}" not in dismissed:
                hint = (
                    f"replace it with {polymorphic_child(key.table, column, type_column)} or, if every row refers to "
                    f'{key.to}, add "{key.table}.{type_column}" to not_references'
                )
                raise ConfigError(f"{column} looks polymorphic, so rows with any {type_column} would match", hint=hint)

    def declared_keys(self, references: Iterable[DeclaredReference]) -> Iterator[ForeignKey]:
        """Yield the references that fit the schema, except those that have a foreign key, whose action applies."""
        references = list(dict.fromkeys(references))
        self._preload_references(references)
        for reference in references:
            with suppress(ConfigError):  # check_references reports it
                key = self._resolve(reference)
                constraints = (other for other in self._constraints if (other.table, other.to) == (key.table, key.to))
                if all(self._normalised(other).pairs != key.pairs for other in constraints):
                    yield key

    def _preload_references(self, references: Iterable[DeclaredReference]) -> None:
        tables = [table for reference in references for table in (reference.table, reference.to)]
        self.preload([*tables, *map(self.canonical_name, tables)])

    def _resolve(self, reference: DeclaredReference) -> ForeignKey:
        """Return a reference as a key. Raises :class:`ConfigError` if it could not be a foreign key."""
        to, referred = reference.to, reference.referred
        prefix, _, last_part = to.rpartition(".")
        if not referred and prefix and ("." in prefix or self.has_table(prefix)):
            to, referred = prefix, (last_part,)
        for table, columns in ((reference.table, reference.columns), (to, referred)):
            if not self.has_table(table):
                raise ConfigError(f"there is no table {table}")
            if missing := [name for name in columns if name not in self.columns(table)]:
                hint = f"available columns: {', '.join(self.columns(table))}"
                raise ConfigError(f"{table} has no column {missing[0]}", hint=hint)
        table, to = self.canonical_name(reference.table), self.canonical_name(to)
        referred = referred or self.primary_key(to)
        if len(referred) != len(reference.columns):
            message = f"cannot tell which columns of {to} it refers to"
            raise ConfigError(message, hint=f"list as many columns on each side, as in {to}(COLUMN, ...)")
        key = ForeignKey(table, reference.columns, to, referred, "NO ACTION", enforced=False)
        for column, target in sorted(key.pairs):
            types = self.columns(table)[column], self.columns(to)[target]
            if not self._can_join(*types):
                message = f"{table}.{column} is {types[0]}, which cannot be compared with {to}.{target}, {types[1]}"
                raise ConfigError(message, hint="name the column that it refers to, or give both columns the same type")
        if referred != self.primary_key(to) and not self.is_unique(to, referred):
            hint = f"refer to the primary key, or create a unique index on {to} ({', '.join(referred)})"
            raise ConfigError(f"{to}.{', '.join(referred)} is not unique", hint=hint)
        self.mark_respelled(table, key.pairs, to)
        return key

    def mark_respelled(self, table: str, pairs: Iterable[tuple[str, str]], parent: str) -> bool:
        """Mark any column without a foreign key that differs in type from its key, or is polymorphic. True if any."""
        is_marked = False
        for column, referred in pairs:
            own, other = kinds = self.columns(table)[column], self.columns(parent)[referred]
            texts = [kind for kind in kinds if are_comparable(kind, TEXT)]
            if len(texts) == 2 and (table, column) != (parent, referred):  # both must have room for a UUID
                differs = str(own) != str(other) or self.type_column(table, column) is not None
                differs &= all((getattr(kind, "length", None) or 32) >= 32 for kind in texts)
            else:  # SQLite's type UUID is numeric
                key_types = (sa.Integer, sa.Uuid if self.is_postgres else sa.Numeric)
                differs = bool(texts) and any(isinstance(kind, key_types) for kind in kinds)
            keys = (key for key in self._constraints if column in key.columns and self.overlap(key.table, table))
            if differs and not any(self.overlap(key.to, parent) for key in keys):
                self.types[table][column] = own.adapt(respelled(own.__class__))  # type: ignore[arg-type]
                is_marked = True
        return is_marked

    def _can_join(self, left: TypeEngine[Any], right: TypeEngine[Any]) -> bool:
        if not self.is_postgres:  # its other type names say little about the stored values
            return not (isinstance(left, sa.Integer) and isinstance(right, sa.String))
        is_alike = are_comparable(left, right) and isinstance(left, CITEXT) == isinstance(right, CITEXT)
        return is_alike or (are_comparable(left, TEXT) and isinstance(right, sa.Integer | sa.Uuid))

    def to(self, table: str) -> list[ForeignKey]:
        """Return the foreign keys that refer to a table or to one of its partitions."""
        parts = self.parts(table)
        keys = [self._normalised(key) for key in self._foreign_keys if key.to in parts]
        # PostgreSQL repeats a foreign key for each partition of the table that it refers to.
        return [key for key in keys if key.to == parts[0] or replace(key, to=parts[0]) not in keys]

    def resets(self, key: ForeignKey) -> bool:
        """Return whether deleting a referred row resets the key's columns, so that the referring row stays."""
        nullable = key.action == "SET NULL" and not set(key.columns) <= self.not_null_columns(key.table)
        return nullable or key.action == "SET DEFAULT"

    def is_validated(self, table: str, columns: tuple[str, ...]) -> bool:
        """Return whether a validated key covers every row. A table's key covers its partitions, but not its heirs."""
        tables = {key.table for key in self.of(table) if key.validated and key.columns == columns}
        parts = (part for part in self.parts(table) if not self.is_partitioned(part))
        return bool(tables) and all(tables.intersection([part, *self.partition_of(part)]) for part in parts)

    def of(self, table: str) -> list[ForeignKey]:
        """Return the foreign keys that apply to rows of a table, including those declared on single partitions."""
        tables = {*self.parts(table), *self.partition_of(table)}
        keys = [self._normalised(key) for key in self._foreign_keys if key.table in tables]
        # PostgreSQL repeats a foreign key for each partition of the table that it refers to. Drop the copies.
        return [key for key in keys if not any(replace(key, to=parent) in keys for parent in self.partition_of(key.to))]

    @cached_property
    def _foreign_keys(self) -> list[ForeignKey]:
        records = (record for record in self.stored_records if record.policy.name not in self._forget)
        references = [*self._configured_references, *(entry for record in records for entry in record.references)]
        declared = (
            replace(key, to=part)  # like PostgreSQL, repeat a key for each partition that it refers to
            for key in self.declared_keys(references)
            for part in (self.parts(key.to) if self.is_partitioned(key.to) else [key.to])
        )
        return [*self._constraints, *dict.fromkeys(declared)]

    @cached_property
    def _constraints(self) -> list[ForeignKey]:
        keys = []
        rows = self.db.execute(statement("foreign_keys", dialect_of(self.db))).all()
        for (table, _), pairs in groupby(rows, key=lambda row: (row[0], row[1])):
            _, _, columns, parents, referred, action, *flags = zip(*pairs, strict=True)
            parent = _unquoted(parents[0]) if self.is_postgres else self.canonical_name(parents[0])
            if self.is_postgres or (all(referred) and self._inspector.has_table(parent)):
                keys.append(ForeignKey(_unquoted(table), columns, parent, referred, action[0], *map(any, flags)))
        return keys

    def _normalised(self, key: ForeignKey) -> ForeignKey:
        """Correct the case of the referred columns, which SQLite reports as they were typed."""
        if self.is_postgres:
            return key
        return replace(key, referred=tuple(_match_case(name, list(self.columns(key.to))) for name in key.referred))


def read_cascades(db: Connection, tables: Sequence[str] | None = None) -> frozenset[tuple[str, str]]:
    """Return the table and identity of each foreign key with an ON DELETE action on ``tables``, or on any table."""
    dialect = dialect_of(db)
    names = tables and json.dumps(
        [quote_table(name) if dialect == "postgres" else split_name(name)[1] for name in tables]
    )
    return frozenset(map(tuple, db.execute(statement("cascades", dialect), {"tables": names})))


def _by_policy(records: Iterable[PolicyRecord]) -> dict[str, list[PolicyRecord]]:
    installed = (record for record in records if record.policy.table)
    return {name: list(group) for name, group in groupby(installed, key=lambda record: record.policy.name)}


def _match_case(name: str, actual_names: Sequence[str]) -> str:
    return next((actual_name for actual_name in actual_names if actual_name.lower() == name.lower()), name)


def _unquoted(name: str) -> str:
    return name.replace('"', "")
