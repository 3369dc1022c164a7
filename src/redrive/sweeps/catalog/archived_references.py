"""References from archived rows, which protect their targets because a restore needs them.

A sweep keeps a row that an archived row refers to. If the sweep archives too, it keeps the row only where a live
reference would, and otherwise the archived target is erased after the row that refers to it.

One statement tests the live and the archived references, so it sees a row that is being archived or restored.
"""

from collections.abc import Callable
from dataclasses import replace

import sqlalchemy as sa
from sqlalchemy import FromClause

from redrive.errors import ConfigError
from redrive.sweeps.archive_storage.archive_relation import ArchivedTable
from redrive.sweeps.catalog.graph import Graph, Node, TableLink
from redrive.sweeps.catalog.joins import Test
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.table_resolution import former_names
from redrive.sweeps.database.archive_tables import ARCHIVE, ARCHIVE_PART, ARCHIVE_ROW
from redrive.sweeps.database.columns import Respelled, correlated_expression, spellings


def with_archived_references(catalog: SchemaCatalog, graph: Graph) -> Graph:
    """Return a graph with the archives whose rows can block its deletions."""
    tables = {link.table for node in graph.nodes for link in blocking_links(graph, node)}
    if not tables:
        return graph
    if not catalog.has_table(ARCHIVE.name):
        return replace(graph, assumes_no_archive=True)
    if not can_search_archives(catalog, tables):
        return graph
    return replace(graph, archives={table: read_archive(catalog, table) for table in tables})


def blocking_links(graph: Graph, node: Node) -> list[TableLink]:
    """Return the links through which an archived row keeps a sweep from deleting a row of ``node``."""
    if graph.policy.archive_us is None:
        return node.incoming
    live_blockers = {reference.link for reference in node.references}
    return [link for link in node.incoming if link in live_blockers and link.table not in graph.deleted_tables]


def read_archive(catalog: SchemaCatalog, table: str) -> ArchivedTable:
    """Describe the archived rows of a table, including those that were deleted under another of its names."""
    swept = {node.table for records in catalog.policy_records.values() for record in records for node in record.nodes}
    overlapping = swept.intersection([*catalog.parts(table), *catalog.partition_of(table)])
    archive = ArchivedTable.read(catalog.db, table, overlapping | former_names(catalog, table))
    assert archive is not None
    return archive


def has_archived_referrer(
    graph: Graph,
    archive: ArchivedTable,
    link: TableLink,
    target: FromClause,
    condition: Callable[[FromClause], Test] = lambda row: sa.true(),
) -> Test:
    """Test whether an archived row that satisfies ``condition`` refers to the row ``target``."""

    def matches(row: FromClause) -> Test:
        if (where := graph.link_where(link, "OR")) is None:
            return condition(row)
        return sa.and_(condition(row), correlated_expression(where, row, link.table))

    # The database evaluates this once, which spares the search for each row if the table was never archived.
    has_parts = (
        sa.select(ARCHIVE_PART.c.id).where(ARCHIVE_PART.c.table_name.in_(archive.names)).correlate(None).exists()
    )
    values = {column: target.c[referred] for column, referred in link.pairs}
    referrer = graph.table(link.table, None if link.where else link.columns)
    others = {name: spellings(key) for name, key in values.items() if isinstance(referrer.c[name].type, Respelled)}
    forms = [{name: keys[number] for name, keys in others.items()} for number in range(5 if others else 0)]
    tests = (archive.any_row(referrer, values | form, matches) for form in ({}, *forms))  # its index ignores case
    return sa.case((has_parts, sa.or_(*tests)), else_=sa.false())


def can_search_archives(catalog: SchemaCatalog, tables: set[str]) -> bool:
    """Return whether the role can query the archive. Raises :class:`ConfigError` if it must, but cannot."""
    names = [table.name for table in (ARCHIVE_PART, ARCHIVE_ROW) if table.name in catalog.qualified_names]
    privileges = (sa.func.has_any_column_privilege(name, "SELECT") for name in names)
    if not catalog.is_postgres or catalog.db.scalar(sa.select(sa.and_(*privileges))):
        return True
    for name, records in catalog.policy_records.items():
        for table in tables & {node.table for record in records if record.policy.archive_us for node in record.nodes}:
            raise ConfigError(
                f"policy {name} archives rows of {table}, but this role cannot look up the rows that they refer to",
                param="cleanup",
                hint=f"grant this role read access to {' and '.join(catalog.qualified_names[name] for name in names)}",
            )
    return False
