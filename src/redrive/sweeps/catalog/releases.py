"""The policies that will delete the rows whose references block a sweep. They only affect reports."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from sqlalchemy.exc import ProgrammingError

from redrive.errors import ConfigError
from redrive.sweeps.catalog.graph import Graph, Release, TableLink
from redrive.sweeps.catalog.links import declared_path, lineages, tenant_path
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.table_resolution import resolve_peer
from redrive.sweeps.catalog.validation import check_expiry
from redrive.sweeps.policies.policy import RetentionPolicy

_MAX_PATHS: Final = 500
_Path = tuple[TableLink, ...]


def with_releases(catalog: SchemaCatalog, graph: Graph) -> Graph:
    """Return a graph that knows how the enabled policies of its database delete each referring table's rows."""
    own = graph.policy
    referrers = {entry.link.table for node in graph.nodes for entry in node.references if not entry.is_hold}
    if not referrers:
        return graph
    peers = (resolve_peer(catalog, own, peer) for peer in own.peers if peer.database == own.database)
    policies = [policy for policy in (own, *peers) if policy.enabled and policy.deletes]
    paths = {policy.name: _deletion_paths(catalog, policy) for policy in policies}
    deleted = {name: {part for table, _ in reached for part in catalog.parts(table)} for name, reached in paths.items()}
    releases: dict[str, list[Release]] = {}
    for policy in policies:
        if referrers.isdisjoint(deleted[policy.name]):
            continue
        # That policy's own check reports its faults, and its role may use schemas that this one cannot.
        with suppress(ConfigError, ProgrammingError), catalog.db.begin_nested():
            root, tenant = catalog.canonical_name(policy.table), tenant_path(catalog, policy)
            check_expiry(catalog, root, policy)
            is_mutual = own.name in _blocking_policies(catalog, policy.name, deleted)
            for table, path in paths[policy.name]:
                for name in (root, *(link.table for link in path)):
                    catalog.columns(name)
                for referrer in referrers.intersection(catalog.parts(table)):
                    releases.setdefault(referrer, []).append(Release(policy, root, path, tenant, is_mutual))
    return replace(graph, releases=releases)


def _deletion_paths(catalog: SchemaCatalog, policy: RetentionPolicy) -> list[tuple[str, _Path]]:
    """Return each table that a policy deletes from, with the children and cascades that lead to it."""
    if not catalog.has_table(policy.table):
        return []
    paths: list[tuple[str, _Path]] = [(catalog.canonical_name(policy.table), ())]
    for lineage in lineages(policy.children):
        with suppress(ConfigError):
            path = declared_path(catalog, policy, lineage)
            paths.append((path[-1].table, path))
    for table, path in paths:  # grows while it is read
        visited = {table, *(link.parent for link in path)}
        for key in catalog.to(table) if len(paths) < _MAX_PATHS else ():
            cascade = key.table, (*path, TableLink(key.table, key.columns, table, key.referred))
            if key.action == "CASCADE" and key.table not in visited and cascade not in paths:
                paths.append(cascade)
    return paths


def _blocking_policies(catalog: SchemaCatalog, name: str, deleted: Mapping[str, set[str]]) -> list[str]:
    """Return a policy, and those whose rows can block it directly or indirectly, given the tables of each."""
    names = [name]
    for blocked in names:  # grows while it is read
        keys = (key for table in deleted[blocked] for key in catalog.to(table))
        referrers = {key.table for key in keys if not catalog.resets(key)} - deleted[blocked]
        names += [other for other, tables in deleted.items() if other not in names and referrers & tables]
    return names
