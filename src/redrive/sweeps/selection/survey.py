"""Count the effect of a sweep on every table, without changing anything."""

from collections import Counter
from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection, and_

from redrive.ledger.records import Record
from redrive.sweeps.catalog.joins import Test, among
from redrive.sweeps.database.columns import condition
from redrive.sweeps.legal_holds.holds import has_hold_flag, open_holds
from redrive.sweeps.policies.policy import Holds, RowHold
from redrive.sweeps.policies.scope import ExpiredRowCounts, Scope
from redrive.sweeps.selection.custom_partitions import CHUNK_SIZE, partitions
from redrive.sweeps.selection.rows import Rows, cached_statement
from redrive.sweeps.selection.tenant_counts import count_each, count_matching, run_each

_Source = tuple[str, Holds | RowHold, str | None]
"""The protected table, the hold source, and the unit of its numeric times."""


@dataclass(frozen=True, slots=True)
class TableImpact(Record):
    """The rows that a sweep would delete or change in one table."""

    table: str
    affected: int
    total: int
    share: float
    """``affected`` as a fraction of ``total``, from 0 to 1."""

    def __str__(self) -> str:
        return f"{self.affected:,} of {self.total:,} rows in {self.table} ({format_percent(self.share)})"


def table_impact(table: str, affected: int, total: int) -> TableImpact:
    """Return the effect on a table of ``total`` rows."""
    return TableImpact(table, affected, total, affected / max(total, 1))


def format_percent(share: float) -> str:
    """Format a fraction as a percentage, without rounding it to none or all."""
    if 0 < share < 0.001:
        return "<0.1%"
    return ">99.9%" if 0.999 < share < 1 else f"{round(share * 100, 1):g}%"


@dataclass(frozen=True, slots=True)
class HoldCount(Record):
    """The effect of one hold source on ``table``."""

    table: str
    source: str
    open: int
    """Holds in force."""
    protected: int
    """Expired rows of the swept table that stay because of them."""
    covered: int = 0
    """Rows of the swept table that they protect, whether or not these have expired."""


@dataclass(frozen=True, slots=True)
class SweepSurvey:
    """The effect of a sweep on the current data."""

    counts: ExpiredRowCounts
    tables: list[TableImpact]
    """The swept table, followed by its descendants."""
    holds: list[HoldCount]
    blocked_scopes: Sequence[Scope] = ()


def scopes(db: Connection, rows: Rows, cutoff_at: int) -> Iterator[Scope]:
    """Yield the row ranges that a cleanup must visit: one per tenant with expired rows, or per custom partition."""
    if rows.policy.divide is not None:
        yield from (
            Scope.for_partition(bounds, cutoff_at) for bounds in partitions(db, rows, rows.policy.divide, cutoff_at)
        )
        return
    yield from tenant_scopes(db, rows, cutoff_at)
    yield from rows.scopes_without_tenant(db, cutoff_at)


def tenant_scopes(db: Connection, rows: Rows, cutoff_at: int) -> Iterator[Scope]:
    """Yield a scope for each tenant that has expired rows."""
    last_tenant = None
    while tenants := db.execute(*rows.tenants(last_tenant, cutoff_at, CHUNK_SIZE)).all():
        yield from (Scope(tenant, cutoff_at) for tenant, has_expired, _ in tenants if has_expired)
        last_tenant = tenants[-1][0]


def count_sweep_rows(db: Connection, rows: Rows, cutoff_at: int, other_than: Container[str] = ()) -> SweepSurvey:
    """Count the rows that a sweep would remove or keep, of tenants ``other_than`` some. Reads the tables in full."""
    graph, children, sources = rows.graph, _child_tables(rows), list(_tests_by_source(rows))
    removable_count, held_count, blocked, sums = 0, 0, Counter[str](), Counter[str | _Source]()
    removable_scopes, held_scopes, blocked_scopes = [], [], []
    selected = (scope for scope in scopes(db, rows, cutoff_at) if str(scope.tenant) not in other_than)
    for scope, counts in count_each(db, rows, selected):
        removable_count += counts.free
        sums[graph.root.table] += counts.free
        held_count += counts.held
        blocked.update(counts.blocked_by)
        if counts.free and children:
            removable_scopes.append(scope)
        if counts.held:
            held_scopes.append(scope)
        if counts.blocked:
            blocked_scopes.append(scope)
    for _, (totals,) in run_each(db, rows, _affected, removable_scopes):
        sums.update(dict(zip(children, totals, strict=True)))
    for _, (totals,) in run_each(db, rows, _protected, held_scopes):
        sums.update(dict(zip(sources, totals, strict=True)))
    tables = [
        table_impact(name, sums[name], db.execute(_count_query(graph.table(name))).scalar_one())
        for name in dict.fromkeys((graph.root.table, *children))
    ]
    holds = [
        HoldCount(source[0], str(source[1]), db.execute(_count_open_holds(rows, source)).scalar_one(), sums[source])
        for source in sources
    ]
    return SweepSurvey(ExpiredRowCounts(removable_count, held_count, dict(blocked)), tables, holds, blocked_scopes)


def _child_tables(rows: Rows) -> list[str]:
    return list(dict.fromkeys(node.table for node in rows.graph.nodes[1:]))


def _tests_by_source(rows: Rows) -> dict[_Source, list[Test]]:
    """Group the SQL conditions for legal holds by their table, hold source and time unit."""
    tests_by_source: dict[_Source, list[Test]] = {}
    for node, protection, test in rows.conditions.by_source:
        tests_by_source.setdefault((node.table, protection.holds, protection.unit), []).append(test)
    return tests_by_source


@cached_statement
def _affected(rows: Rows, scope: Scope) -> Any:
    """Build a count of the deleted rows for each child table. A row reached by several paths counts once."""
    # The test for a removable row grows with the number of children, so all of them share one evaluation.
    referred = (name for node in rows.graph.root.children for name in node.path[0].referred)
    root_columns = (rows.conditions.table.c[name] for name in dict.fromkeys((*rows.graph.key, *referred)))
    removable = sa.select(*root_columns).where(rows.is_removable(scope)).correlate(None).cte()
    queries = {}
    for name in _child_tables(rows):
        table = rows.graph.table(name)
        nodes = [node for node in rows.graph.nodes[1:] if node.table == name]
        links = [node.path[-1] for node in nodes]
        paths = [
            and_(rows.conditions.descends_from(node, table, removable), condition(node.path[-1].where))
            for node in nodes
        ]
        if name == rows.graph.root.table:  # rows that are removable by themselves have been counted already
            key = [(table.c[column], removable.c[column]) for column in rows.graph.key]
            paths = [and_(path, ~among(key)) for path in paths]
        if len(paths) == 1:
            queries[name] = _count_query(table).where(*paths)
            continue
        # An OR of the paths would scan the table for every tenant. Instead, group the rows that no path tells apart,
        # and let UNION drop the repeated groups.
        columns = dict.fromkeys(column for link in links for column in link.columns)
        group_columns = [
            *(table.c[column] for column in columns),
            *(condition(link.where) for link in links if link.where),
        ]
        groups = sa.select(
            sa.func.count().label("size"),
            *(group_column.label(f"{n}trait") for n, group_column in enumerate(group_columns)),
        )
        groups = groups.group_by(*(sa.literal_column(str(n + 2)) for n in range(len(group_columns))))
        size = sa.union(*map(groups.where, paths)).subquery().c.size
        queries[name] = sa.select(sa.cast(sa.func.coalesce(sa.func.sum(size), 0), sa.BigInteger()))
    counts = (count.correlate(None).scalar_subquery() for count in queries.values())
    return sa.select(*counts).add_cte(removable, nest_here=True)


@cached_statement
def _protected(rows: Rows, scope: Scope) -> Any:
    """Build a query that counts, for each legal hold source, the expired rows that it protects."""
    counts = (count_matching(rows, tests) for tests in _tests_by_source(rows).values())
    return sa.select(*counts).select_from(rows.conditions.table).where(rows.is_due(scope))


def _count_open_holds(rows: Rows, source: _Source) -> Any:
    """Build a query that counts the legal holds in force, which are rows of a holds table or flags on the data rows."""
    name, holds, unit = source
    if isinstance(holds, Holds):
        return _count_query(open_holds(rows.graph, holds, unit))
    table = rows.graph.table(name)
    return _count_query(table).where(has_hold_flag(holds, table, unit, rows.graph))


def _count_query(table: sa.FromClause) -> Any:
    return sa.select(sa.func.count()).select_from(table)
