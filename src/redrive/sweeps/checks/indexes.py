"""Find the lookups of a batch for which no index is usable.

An ordinary index that begins with a lookup's columns is sufficient. For any other index, the query planner decides.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import takewhile
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.checks.hold_check import FAR_FUTURE, PLACEHOLDER_TENANT, Problem, note
from redrive.sweeps.checks.planner import EXPRESSION, Planner, Search
from redrive.sweeps.database.columns import condition, split_name, table_clause
from redrive.sweeps.legal_holds.holds import open_holds
from redrive.sweeps.policies.policy import Holds, as_tuple
from redrive.sweeps.policies.scope import Scope
from redrive.sweeps.selection.rows import Asked, Rows
from redrive.sweeps.selection.target import is_transient_error

SMALL_TABLE_ROWS: Final = 10_000
"""A table with fewer rows than this needs no index."""
_UNKNOWN_EFFECT: Final = "batches may scan the table; the query plan is not available to this role"


class MissingIndex(NamedTuple):
    """An index that a sweep lacks."""

    table: str
    columns: tuple[str, ...]
    """The columns that are looked up."""
    partitions: list[str]
    """The partitions that lack the index, or the table itself."""
    fix: str
    """The SQL statement that builds the index."""
    effect: str | None
    """The cost of a sweep without the index, unless that cost is a table scan in every batch."""


def index_problems(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report missing indexes. One stops a sweep only if every batch would scan a large table."""
    for missing in missing_indexes(catalog, rows):
        message = f"{missing.table} has no index for lookups by {', '.join(missing.columns)}"
        advice, is_fatal = "create it", False
        if is_small := _is_small(catalog.db, missing.partitions):
            message += f", which is acceptable below {SMALL_TABLE_ROWS:,} rows"
        elif missing.effect:
            message += f", so {missing.effect}"
        else:
            message += ", so every batch scans the table"
            if is_fatal := not rows.policy.allow_scans:
                advice = "set allow_scans = true to sweep anyway, or create it"
        if catalog.is_partitioned(missing.table):
            advice += " (to avoid blocking writes, first create it CONCURRENTLY on each partition)"
        hint = f"{advice}: {missing.fix}"
        yield note(message, hint) if is_small else (is_fatal, message, hint)


def missing_indexes(catalog: SchemaCatalog, rows: Rows) -> list[MissingIndex]:
    """Return the indexes that a policy lacks, whatever the size of its tables."""
    finder = _Finder(catalog, rows)
    missing: dict[str, MissingIndex] = {}
    for index in (*finder.for_selection(), *finder.for_lookups()):
        missing.setdefault(index.fix, index)
    return list(missing.values())


class _Finder:
    def __init__(self, catalog: SchemaCatalog, rows: Rows) -> None:
        self._catalog = catalog
        self._planner = Planner(catalog)
        self._rows = rows
        self._graph = rows.graph

    def for_selection(self) -> Iterator[MissingIndex]:
        """Yield the index that is missing to select a tenant's expired rows."""
        graph, table, age, path = self._graph, self._graph.root.table, self._rows.policy.age, self._graph.tenant
        tenant_columns = () if path is None else path.links[0].columns if path.links else (path.column,)
        needed_columns = (*tenant_columns, age)
        ideal_columns = tuple(dict.fromkeys((*needed_columns, *graph.key)))
        partitions = [
            partition
            for partition in self._planner.partitions(table)
            if not self._planner.has_index(partition, needed_columns)
        ]
        if not partitions:
            return
        # Like a batch, this statement reads the first due rows in order. It omits the lookups in other tables.
        query, parameters = self._rows.boundary_query(Scope(PLACEHOLDER_TENANT, FAR_FUTURE))
        searches = self._plan_searches(table, (query.offset(None), parameters))
        if searches is None:
            yield self._missing_index(table, needed_columns, partitions, ideal_columns, _UNKNOWN_EFFECT)
            return
        age_key = age if age in graph.types[table] else EXPRESSION
        partly_indexed = [
            partition
            for partition in partitions
            if not any(_is_exact(keys, tenant_columns, age_key) for keys in searches[partition])
        ]
        without_tenant_index = (
            self._unindexed_partitions(table, tenant_columns, graph.table(table)) if tenant_columns else None
        )
        if without_tenant_index is None:
            fully_scanned = [partition for partition in partly_indexed if not searches[partition]]
        else:
            fully_scanned = [partition for partition in partly_indexed if partition in without_tenant_index]
        if fully_scanned:
            yield self._missing_index(table, needed_columns, fully_scanned, ideal_columns)
        elif partly_indexed:
            effect = "batches may also read rows that have not expired"
            yield self._missing_index(table, needed_columns, partly_indexed, ideal_columns, effect)
        elif without_tenant_index and path and not path.links:
            effect = "listing the tenants scans the table for each one"
            yield self._missing_index(table, tenant_columns, without_tenant_index, tenant_columns, effect)

    def for_lookups(self) -> Iterator[MissingIndex]:
        """Yield the indexes that are missing to look up tenants, holds, children and references."""
        for table, columns, source in self._lookups():
            partitions = self._unindexed_partitions(table, columns, source)
            if partitions is None:
                yield self._missing_index(table, columns, self._planner.partitions(table), columns, _UNKNOWN_EFFECT)
            elif partitions:
                yield self._missing_index(table, columns, partitions, columns)

    def _lookups(self) -> Iterator[tuple[str, tuple[str, ...], sa.FromClause]]:
        """Yield (table, columns, candidate rows) for each lookup by column value that a cleanup batch makes.

        A batch looks up the tables that lead to a row's tenant, the legal holds, and the rows that refer to deleted
        rows.
        """
        graph = self._graph
        if path := graph.tenant:
            next_columns = [*(link.columns for link in path.links), (path.column,)][1:]
            for link, columns in zip(path.links, next_columns, strict=True):
                yield link.parent, columns, graph.table(link.parent)
        protections = (protection for _, protection, _ in self._rows.conditions.by_source)
        for holds, unit in dict.fromkeys((protection.holds, protection.unit) for protection in protections):
            if isinstance(holds, Holds) and holds.object:
                yield holds.table, as_tuple(holds.object), open_holds(graph, holds, unit)
        links = [node.path[-1] for node in graph.nodes[1:]] + graph.nullified
        links += [reference.link for node in graph.nodes for reference in node.references]
        for link in dict.fromkeys(links):
            matching_rows = sa.select(graph.table(link.table, link.columns)).where(condition(link.where))
            yield link.table, link.columns, matching_rows.subquery()

    def _unindexed_partitions(self, table: str, columns: Sequence[str], source: sa.FromClause) -> list[str] | None:
        """Return the partitions in which no index finds rows by any of the columns, or None if that is unknown."""
        planner = self._planner
        partitions = [
            partition
            for partition in planner.partitions(table)
            if not any(planner.has_index(partition, [name]) for name in columns)
        ]
        if not partitions:
            return []
        # A subquery supplies a value that has the right type and, like the value in a join, is unknown to the planner.
        table_alias = self._graph.table(table).alias()
        tests = (source.c[name] == sa.select(table_alias.c[name]).limit(1).scalar_subquery() for name in columns)
        searches = self._plan_searches(table, (sa.select(1).select_from(source).where(*tests), {}))
        if searches is None:
            return None
        return [
            partition for partition in partitions if all(set(columns).isdisjoint(keys) for keys in searches[partition])
        ]

    def _plan_searches(self, table: str, query: Asked) -> dict[str, list[Search]] | None:
        try:
            return self._planner.searches(table, query)
        except sa.exc.DBAPIError as exc:
            if is_transient_error(exc):
                raise
            return None  # for example, ON DELETE SET NULL also updates tables that the role may not read

    def _missing_index(
        self, table: str, columns: Sequence[str], partitions: list[str], ideal: Sequence[str], effect: str | None = None
    ) -> MissingIndex:
        """Describe a missing index, with the SQL that creates it or rebuilds an invalid one."""
        db, is_partitioned = self._catalog.db, self._catalog.is_partitioned(table)
        if not is_partitioned and (invalid_index := self._planner.invalid_index(table, columns)):
            schema, quote = split_name(table)[0], db.dialect.identifier_preparer.quote
            fix = f"REINDEX INDEX CONCURRENTLY {'.'.join(map(quote, filter(None, (schema, invalid_index))))}"
        else:
            fix = create_index(db, table, ideal, concurrently=not is_partitioned)
        return MissingIndex(table, tuple(columns), partitions, fix, effect)


def _is_exact(search: Search, tenant: Sequence[str], age: str) -> bool:
    """Return whether an index search narrows by a ``tenant`` column, if there are any, and then by the ``age`` column.

    ``search`` lists the index keys that the query plan uses, in order.
    """
    leading = set(takewhile(age.__ne__, search))
    return age in search and (not tenant or not leading.isdisjoint(tenant))


def _is_small(db: Connection, tables: Sequence[str]) -> bool:
    """Return whether the tables together have fewer than :data:`SMALL_TABLE_ROWS` rows.

    Statistics could be out of date.
    """
    total = 0
    try:
        with db.begin_nested():
            for table in tables:
                sample = sa.select(1).select_from(table_clause(table, {})).limit(SMALL_TABLE_ROWS - total).subquery()
                total += db.execute(sa.select(sa.func.count()).select_from(sample)).scalar_one()
    except sa.exc.DBAPIError as exc:
        if is_transient_error(exc):
            raise
        return False
    return total < SMALL_TABLE_ROWS


def create_index(db: Connection, table: str, columns: Sequence[str], *, concurrently: bool = False) -> str:
    """Return a CREATE INDEX statement. ``columns`` may include SQL expressions."""
    schema, name = split_name(table)
    keys: list[Any] = [
        sa.Column(key) if key.isidentifier() else sa.text(f"({key})".replace(":", r"\:")) for key in columns
    ]
    index_name = re.sub(r"\W+", "_", "_".join((name, *columns))).strip("_")[:63]
    index = sa.Index(index_name, *keys, postgresql_concurrently=concurrently)
    sa.Table(name, sa.MetaData(), *(key for key in keys if isinstance(key, sa.Column)), index, schema=schema)
    return str(sa.schema.CreateIndex(index).compile(db))
