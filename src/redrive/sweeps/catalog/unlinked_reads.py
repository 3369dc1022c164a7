"""Refuse to delete while a policy's ``where`` reads a table with archived rows, and no reference protects them.

A subquery sees only live rows. Once conversations are archived, their contacts look unused, and deleting those would
make the conversations impossible to restore. A known reference prevents this: see ``archived_references.py``.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace

from sqlalchemy import Connection, func, select

from redrive.errors import ConfigError
from redrive.sweeps.archive_storage.archive_relation import ArchivedTable
from redrive.sweeps.catalog.archived_references import can_search_archives
from redrive.sweeps.catalog.graph import Graph, UnlinkedRead
from redrive.sweeps.catalog.proposals import ReferenceProposals, column_name, declaration
from redrive.sweeps.catalog.read_tables import tables_read_by
from redrive.sweeps.catalog.references import SchemaCatalog, polymorphic_child
from redrive.sweeps.catalog.table_resolution import former_names
from redrive.sweeps.database.archive_tables import ARCHIVE
from redrive.sweeps.database.columns import split_name


class UnprotectedArchive(ConfigError):
    """A policy reads a table with archived rows, and neither declares nor dismisses a reference."""


def require_references(db: Connection, graph: Graph) -> None:
    """Raise :class:`UnprotectedArchive` if one of the graph's unlinked reads has archived rows.

    The message contains the fix, because health reports and alerts store no hint.
    """
    for read in graph.unlinked_reads:
        archives_it = graph.policy.archive_us is not None and graph.root.table in read.names
        if archives_it or ((archive := ArchivedTable.read(db, read.table, read.names)) and archive.layouts):
            message = f"{read.option} reads {read.table}, but cannot see its archived rows; {read.remedy}"
            raise UnprotectedArchive(message, param="references", hint="then run: redrive sweep install")


def with_unlinked_reads(catalog: SchemaCatalog, graph: Graph) -> Graph:
    """Return a graph with the tables that select its rows without a known or dismissed reference."""
    reads = list(_find_unlinked_reads(catalog, graph)) if graph.policy.deletes or graph.root.children else []
    if reads and catalog.has_table(ARCHIVE.name) and not can_search_archives(catalog, {read.table for read in reads}):
        return graph
    return replace(graph, unlinked_reads=tuple(reads))


def _find_unlinked_reads(catalog: SchemaCatalog, graph: Graph) -> Iterator[UnlinkedRead]:
    policy, root = graph.policy, graph.root
    expressions = {"age": policy.age if policy.age_is_expression else None, "where": policy.where}
    options = {
        table: option
        for option, sql in expressions.items()
        if sql
        for table in tables_read_by(catalog, root.table, sql)
        if _may_look_up(catalog, table) or _is_archived(catalog, table)
    }
    if not options:
        return
    linked, proposals = _linked_tables(catalog, graph, set(options)), ReferenceProposals(catalog)
    children = [child.path[-1] for child in root.children]
    incoming = proposals.unanswered(policy, root.table, [*root.incoming, *children])
    for table in sorted(options.keys() - set(map(catalog.whole_table, policy.not_references))):
        # One known reference does not vouch for a second column that looks like one.
        links = [link for link in incoming if link.table == table]
        if table in linked and not links:
            continue
        links += [link for link in proposals.unanswered(policy, table, ()) if catalog.overlap(link.table, root.table)]
        line = f'references = ["{declaration(links[0])}"]' if links else _guess_line(catalog, graph, table)
        dismissal = column_name(links[0]) if table in linked else table
        remedy = f'add {line} or, if there is no such reference, not_references = ["{dismissal}"]'
        yield UnlinkedRead(options[table], table, (*catalog.parts(table), *former_names(catalog, table)), remedy)


def _guess_line(catalog: SchemaCatalog, graph: Graph, table: str) -> str:
    """Return the option that links a table with no column named after the swept table."""
    words = set(re.findall(r"\w+", graph.policy.where or ""))
    for column in catalog.columns(table) if words and _may_look_up(catalog, table) else ():
        if column in words and (type_column := catalog.type_column(table, column)):
            return polymorphic_child(table, column, type_column)
    return f'references = ["{table}.COLUMN -> {graph.root.table}"]'


def _may_look_up(catalog: SchemaCatalog, table: str) -> bool:
    """Return whether the role can use a table's schema. A view or function can read the table even if it cannot."""
    schema = split_name(table)[0] if catalog.is_postgres else None
    return schema is None or bool(catalog.db.scalar(select(func.has_schema_privilege(schema, "USAGE"))))


def _is_archived(catalog: SchemaCatalog, table: str) -> bool:
    records = (record for record in catalog.stored_records if record.policy.archive_us)
    return any(catalog.overlap(node.table, table) for record in records for node in record.nodes)


def _linked_tables(catalog: SchemaCatalog, graph: Graph, read_tables: set[str]) -> set[str]:
    """Return the tables whose archived rows cannot make a row look unused.

    They refer to the deleted rows, directly or through other ``read_tables``, or are the parents of any of those.
    """
    whole, swept_table = catalog.whole_table, catalog.whole_table(graph.root.table)
    deleted_tables = {whole(node.table) for node in graph.nodes}
    tables = read_tables | deleted_tables
    pairs = {(whole(key.table), whole(key.to)) for table in tables for key in catalog.of(table)}
    pairs |= {(whole(link.table), whole(link.parent)) for node in graph.nodes for link in (*node.incoming, *node.path)}
    pairs = {pair for pair in pairs if tables.issuperset(pair)}
    linked = _reachable(_reachable(deleted_tables, [(parent, child) for child, parent in pairs]), pairs)
    return linked if (swept_table, swept_table) in pairs else linked - {swept_table}


def _reachable(start: set[str], steps: Iterable[tuple[str, str]]) -> set[str]:
    reached = set(start)
    while more := {end for origin, end in steps if origin in reached} - reached:
        reached |= more
    return reached
