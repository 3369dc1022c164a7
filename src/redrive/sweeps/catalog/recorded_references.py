"""Keep declared references in force after their declaration or their policy is removed.

Archived rows depend on a reference for as long as they can be restored. So each policy's record lists the references
that it has declared, and they apply to every policy of the database until ``sweep install --forget`` ends them.
"""

from collections.abc import Iterable, Iterator
from dataclasses import astuple, replace

from redrive.sweeps.catalog.graph import Graph, TableLink
from redrive.sweeps.catalog.policy_records import PolicyRecord
from redrive.sweeps.catalog.references import ForeignKey, SchemaCatalog
from redrive.sweeps.policies.policy import DeclaredReference, RetentionPolicy


def with_references(
    catalog: SchemaCatalog, graph: Graph, record: PolicyRecord, stored: PolicyRecord | None
) -> PolicyRecord:
    """Return a policy's new record with the references that it declares, and those of its ``stored`` record."""
    references = [*catalog.valid_references(graph.policy), *(stored.references if stored else ())]
    links = {*(link for node in graph.nodes for link in node.path), *(graph.tenant.links if graph.tenant else ())}
    path_keys = (
        key
        for link in links
        for key in catalog.of(link.table)
        if not key.enforced and TableLink(link.table, key.columns, key.to, key.referred, link.where) == link
    )
    return replace(
        record,
        policy=replace(record.policy, references=_qualified(catalog, path_keys)),
        references=_qualified(catalog, catalog.declared_keys(references)),
    )


def unrecorded_references(catalog: SchemaCatalog, policy: RetentionPolicy) -> list[DeclaredReference]:
    """Return the references of a policy that its records lack."""
    recorded = {entry for record in catalog.policy_records.get(policy.name, ()) for entry in record.references}
    declared = _qualified(catalog, catalog.declared_keys(catalog.valid_references(policy)))
    return [entry for entry in declared if entry not in recorded]


def withdrawn_references(
    catalog: SchemaCatalog, policies: Iterable[RetentionPolicy]
) -> Iterator[tuple[str, DeclaredReference]]:
    """Yield each recorded reference that none of the ``policies`` declares, with the name of its former policy."""
    declared = set(catalog.declared_keys(entry for policy in policies for entry in policy.references))
    for record in catalog.stored_records:
        for reference in record.references:
            if not declared.issuperset(catalog.declared_keys([reference])):
                yield record.policy.name, reference


def _qualified(catalog: SchemaCatalog, keys: Iterable[ForeignKey]) -> tuple[DeclaredReference, ...]:
    names = catalog.qualified_names
    references = {
        DeclaredReference(names.get(key.table, key.table), key.columns, names.get(key.to, key.to), key.referred)
        for key in keys
    }
    return tuple(sorted(references, key=astuple))
