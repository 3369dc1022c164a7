"""Report the likely references that a policy neither declares nor dismisses."""

from collections.abc import Iterator
from typing import Final

from redrive.sweeps.catalog.graph import Graph, TableLink
from redrive.sweeps.catalog.proposals import ReferenceProposals, column_name, declaration
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.unlinked_reads import UnprotectedArchive, require_references
from redrive.sweeps.checks.hold_advice import declared_sources
from redrive.sweeps.checks.hold_check import Problem
from redrive.sweeps.policies.policy import Holds
from redrive.sweeps.selection.rows import Rows

MAX_DETAILED: Final = 8
"""The number of columns that get a warning of their own. One more warning names the rest."""


def unlinked_read_problems(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report the tables that ``where`` reads without a known reference, if they are archived or are going to be."""
    try:
        require_references(catalog.db, rows.graph)
    except UnprotectedArchive as exc:
        yield True, exc.message, exc.hint
        return
    for read in rows.graph.unlinked_reads:
        for name, records in catalog.policy_records.items():
            if any(
                record.policy.archive_us and node.table in read.names for record in records for node in record.nodes
            ):
                message = f"{read.option} reads {read.table}, so this policy will stop once {name} archives its rows"
                yield False, message, read.remedy


def proposed_reference_problems(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Warn of the columns that deletions would leave dangling, and of dismissals that name nothing."""
    policy = rows.policy
    catalog.declare(policy)
    links = list(dict.fromkeys(_unanswered_links(catalog, rows.graph)))
    for link in links[:MAX_DETAILED]:
        message = f"{column_name(link)} looks like a reference to {link.parent}, so a sweep may leave orphans"
        hint = (
            f'add "{declaration(link)}" to references, or {{ table = "{link.table}", column = "{link.columns[0]}" }} '
            f'to the children of {link.parent}, or "{column_name(link)}" to not_references'
        )
        yield False, message, hint
    if others := list(dict.fromkeys(map(column_name, links[MAX_DETAILED:]))):
        message = f"these columns also look like references to deleted rows: {', '.join(others)}"
        yield False, message, f"for their lines, run: redrive sweep suggest {policy.table}"
    for name in policy.not_references:
        table, _, column = name.rpartition(".")
        if not (catalog.has_table(name) or (catalog.has_table(table) and catalog.has_columns(table, [column]))):
            yield False, f"not_references lists {name}, which is no table or column", "write TABLE or TABLE.COLUMN"


def _unanswered_links(catalog: SchemaCatalog, graph: Graph) -> Iterator[TableLink]:
    policy, proposals = graph.policy, ReferenceProposals(catalog)
    if policy.function is not None:  # it may remove the referring rows itself
        return
    hold_tables = [holds.table for _, holds in declared_sources((policy, *policy.peers)) if isinstance(holds, Holds)]
    for node in graph.nodes if policy.deletes else graph.nodes[1:]:
        children = [child.path[-1] for child in (*node.children, *node.set_null)]
        for link in proposals.unanswered(policy, node.table, children):
            if not any(catalog.overlap(link.table, table) for table in hold_tables):
                yield link
