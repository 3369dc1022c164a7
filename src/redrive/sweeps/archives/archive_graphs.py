"""Resolve the legal holds of an archived batch's tables, whatever has become of its policy and of those tables."""

import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import ConfigError
from redrive.sweeps.archive_storage.archive_format import Layout
from redrive.sweeps.archive_storage.archive_relation import ArchivedTable
from redrive.sweeps.archive_storage.archive_store import StoredPart
from redrive.sweeps.archives.reuse_lookups import ReusePlanner
from redrive.sweeps.catalog.archived_references import read_archive
from redrive.sweeps.catalog.graph import Graph, Node, Owner, OwnerStep, Protection, TableLink, TenantPath
from redrive.sweeps.catalog.policy_records import PolicyRecord, blank_policy, check_holds_recorded
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.schema import build_graph, identifies_row
from redrive.sweeps.catalog.table_resolution import check_search_path, follow_tables, map_holds
from redrive.sweeps.checks.check import run_if_permitted
from redrive.sweeps.checks.hold_advice import undeclared_holds
from redrive.sweeps.database.archive_tables import ARCHIVE
from redrive.sweeps.database.columns import TEXT, Types
from redrive.sweeps.legal_holds.hold_sources import lost_links, refuse_lost_links
from redrive.sweeps.policies.policy import Holds, RetentionPolicy, RowHold, Via
from redrive.sweeps.policies.scope import PERMANENT_TENANTS_HINT
from redrive.sweeps.selection.rows import Rows


@dataclass(frozen=True)
class ArchiveGraph:
    """The hold sources and references of the tables in a batch."""

    rows: Rows
    nodes: list[list[Node]]
    """For each part of the batch, a node for each path by which its rows may have been deleted."""
    guards: list[Holds]
    archives: dict[str, ArchivedTable]
    """The archives of the batch's tables, and of the tables that refer to them or own them."""
    keys: dict[str, tuple[str, ...]]
    """The key of each of the batch's tables that still exists."""
    planners: dict[str, ReusePlanner]
    """A planner for each of those tables."""
    declared: RetentionPolicy
    """The policy as it is configured, or else as it was last installed."""


def resolve_archive(
    db: Connection, policy: RetentionPolicy, swept_table: str, parts: Sequence[StoredPart]
) -> ArchiveGraph:
    """Resolve a batch's holds. Raises :class:`ConfigError` if they cannot be evaluated.

    A removed ``policy`` is blank, apart from its database and its peers.
    """
    check_holds_recorded(db)
    catalog = SchemaCatalog(db)
    installed = [record for record in catalog.stored_records if record.policy.table]
    records = [record for record in installed if record.policy.name == policy.name]
    for record in () if policy.table else records:
        check_search_path(catalog, record)
    recorded = [
        replace(_without_retired_holds(record), database=policy.database, peers=policy.peers)
        for record in records
        if record.nodes
    ]
    by_table: dict[str, RetentionPolicy] = {}
    for candidate in (follow_tables(catalog, version) for version in (policy, *recorded) if version.table):
        if catalog.has_table(candidate.table):
            by_table.setdefault(catalog.canonical_name(candidate.table), candidate)
    current_table = next((part.current_table for part in parts if not part.layout.link), None)
    # If the table has vanished, the policy's new table is taken for its new name.
    for table in (swept_table, current_table or next(iter(by_table), "")):
        if table in by_table:
            return _resolve_live(catalog, by_table[table], installed, parts)
    for record in records:
        table = record.nodes[0].table if record.nodes else record.policy.table
        if table == swept_table and (record.nodes or current_table is None):
            return _DroppedTables(catalog, record).resolve(parts)
    raise ConfigError(
        f"the legal holds that policy {policy.name} had on {swept_table} were never recorded",
        param="archive",
        hint=way_out(policy.name),
    )


def way_out(policy: str) -> str:
    """Return the hint for archives whose holds cannot be evaluated."""
    return (
        f"define [cleanup.{policy}] for the current schema, if need be with enabled = false, and install it; to end"
        f" its legal holds instead, remove the policy and run: redrive sweep install --forget {shlex.quote(policy)}"
    )


def _without_retired_holds(record: PolicyRecord) -> RetentionPolicy:
    return map_holds(record.policy, lambda holds: holds if record.has_source(holds) else None)


def _resolve_live(
    catalog: SchemaCatalog, policy: RetentionPolicy, records: Sequence[PolicyRecord], parts: Sequence[StoredPart]
) -> ArchiveGraph:
    # The rows were deleted, even if the policy now has another action.
    policy = replace(policy, anonymise=(), soft_delete=None)
    graph = build_graph(catalog, policy)
    lost = lost_links(catalog, graph)
    # Archives also obey the sources of removed policies.
    removed = [
        replace(follow_tables(catalog, _without_retired_holds(record)), database=policy.database)
        for record in records
        if record.nodes and record.policy.name in {link.declared_by for link in lost} - {policy.name}
    ]
    if removed:
        policy = replace(policy, peers=(*policy.peers, *(peer for peer in removed if catalog.has_table(peer.table))))
        graph = build_graph(catalog, policy)
        lost = lost_links(catalog, graph)
    # A dropped child table is no longer in the graph, but its recorded holds still apply to its archived rows.
    own_records = [record for record in records if record.policy.name == policy.name]
    children = {
        record.tables.get(node.table, node.table) for record in own_records for node in record.nodes if node.path
    }
    dropped = {table for table in children if not catalog.has_table(table)}
    refuse_lost_links(policy.name, {link: name for link, name in lost.items() if link.table not in dropped})
    _refuse_undeclared_holds(catalog, graph, records)
    nodes = [(_deleted_nodes if part.layout.deleted else _reset_nodes)(graph, part) for part in parts]
    tables = {node.table for node in graph.affected_nodes} | {link.parent for link in graph.owner_links}
    tables |= {link.table for node in graph.nodes for link in node.incoming}
    rows = Rows(policy, graph)
    resolved = ArchiveGraph(
        rows=rows,
        nodes=nodes,
        guards=graph.guards,
        archives={table: read_archive(catalog, table) for table in tables},
        keys={node.table: catalog.primary_key(node.table) for node in graph.nodes[1:]} | {graph.root.table: graph.key},
        planners={node.table: ReusePlanner.read(catalog, graph, node.table) for node in graph.nodes},
        declared=policy,
    )
    for record in own_records if dropped else ():
        resolved = _combined(resolved, _DroppedTables(catalog, record).resolve(parts, only=dropped))
    return resolved


def _refuse_undeclared_holds(catalog: SchemaCatalog, graph: Graph, records: Sequence[PolicyRecord]) -> None:
    """Raise :class:`ConfigError` for an apparent hold source that no configured or recorded policy knows.

    A recorded source either still applies, or was retired on purpose.
    """
    policy = graph.policy
    recorded = (replace(follow_tables(catalog, record.policy), database=policy.database) for record in records)
    rows = Rows(replace(policy, peers=(*policy.peers, *recorded)), graph)
    for stops, message, hint in run_if_permitted(undeclared_holds, catalog, rows):
        if stops:
            raise ConfigError(message, param="not_holds", hint=hint)


def _combined(live: ArchiveGraph, recorded: ArchiveGraph) -> ArchiveGraph:
    """Add the nodes of dropped tables to those of the live ones."""
    graph, recorded_graph = live.rows.graph, recorded.rows.graph
    types = {**recorded_graph.types, **graph.types}
    graph = replace(graph, types=types, qualified_names={**graph.qualified_names, **recorded_graph.qualified_names})
    zones = {
        holds: (*names, *graph.declared_hold_zones(holds)) for holds, names in recorded_graph.hold_timezones.items()
    }
    graph = replace(graph, hold_timezones={**graph.hold_timezones, **zones})
    return replace(
        live,
        rows=Rows(graph.policy, graph),
        nodes=[[*own, *added] for own, added in zip(live.nodes, recorded.nodes, strict=True)],
        guards=list(dict.fromkeys([*live.guards, *recorded.guards])),
        archives=recorded.archives | live.archives,
    )


def _matching_nodes(nodes: Sequence[Node], part: StoredPart) -> list[Node]:
    """Return the nodes of a part's table. If it has vanished, any table with the same link may be its new name."""
    linked = [node for node in nodes if node.path and list(node.path[-1].columns) == part.layout.link]
    named = [node for node in nodes if node.table in (part.layout.table, part.current_table)]
    return [node for node in named if node in linked] or named or ([] if part.current_table else linked)


def _deleted_nodes(graph: Graph, part: StoredPart) -> list[Node]:
    nodes = _matching_nodes(graph.nodes, part) if part.layout.link else [graph.root]
    if not nodes and (table := part.current_table):
        raise ConfigError(
            f"policy {graph.policy.name} no longer reaches {table}, so holds on its archived rows cannot be checked",
            param="archive",
            hint=f"add {table} to the policy again until its archives have expired",
        )
    return nodes


def _reset_nodes(graph: Graph, part: StoredPart) -> list[Node]:
    """Return the nodes for references that a deletion reset. Each is owned by the row that contained it."""
    row_key, nodes = tuple(part.layout.row_key or ()), []
    for node in _matching_nodes(graph.affected_nodes[len(graph.nodes) :], part):
        if set(row_key) <= set(graph.types[node.table]):
            same_row = OwnerStep((TableLink(node.table, row_key, node.table, row_key),))
            owners = [Owner((), tuple(node.protections)), *node.owners]
            owners = [replace(owner, path=(same_row, *owner.path)) for owner in owners]
            nodes.append(Node(node.table, node.path, declared=False, owners=owners))
    return nodes


class _DroppedTables:
    """The holds that a dropped table had at its last installation, as far as they still exist."""

    def __init__(self, catalog: SchemaCatalog, record: PolicyRecord) -> None:
        self._catalog, self._record = catalog, record
        self._types: dict[str, Types] = {ARCHIVE.name: {column.name: column.type for column in ARCHIVE.c}}
        self._names: dict[str, str] = {}

    def resolve(self, parts: Sequence[StoredPart], only: Collection[str] | None = None) -> ArchiveGraph:
        """Return a graph in which the batch's own row stands in for the swept table, and supplies the tenant.

        If ``only`` is set, the parts of other tables get no nodes.
        """
        tables = [self._record.tables.get(part.layout.table, part.layout.table) for part in parts]
        nodes = [
            list(self._nodes(part.layout)) if only is None or table in only else []
            for part, table in zip(parts, tables, strict=True)
        ]
        policy = replace(
            blank_policy(self._record.policy.name, ARCHIVE.name),
            age="expires_at",
            timezone=self._record.policy.timezone,
        )
        graph = Graph(
            policy=policy,
            root=Node(ARCHIVE.name, (), declared=True),
            key=("id",),
            unique=True,
            tenant=TenantPath((), "tenant") if self._record.policy.tenant else None,
            deletion_order=[],
            nullified=[],
            types=self._types,
            is_postgres=self._catalog.is_postgres,
            qualified_names=self._names,
            hold_timezones=self._record.hold_timezones,
        )
        node_graphs = [replace(graph, root=node) for part_nodes in nodes for node in part_nodes]
        guards = {guard for node_graph in node_graphs for guard in node_graph.guards}
        owners = {link.parent for node_graph in node_graphs for link in node_graph.owner_links}
        return ArchiveGraph(
            rows=Rows(policy, graph),
            nodes=nodes,
            guards=[replace(guard, table=self._names[guard.table]) for guard in guards],
            archives={table: read_archive(self._catalog, table) for table in owners},
            keys={},
            planners={},
            declared=self._record.policy,
        )

    def _nodes(self, layout: Layout) -> Iterator[Node]:
        known_types: dict[str, Any] = getattr(self._catalog.db.dialect, "ischema_names", {})
        for node in self._record.nodes:
            if node.table != layout.table or not layout.deleted:
                continue
            protections = self._remaining([*node.protections, *(holds for holds, _ in node.parent_key_protections())])
            owners = [
                replace(owner, protections=tuple(self._following(owner, protection) for protection in inherited))
                for owner in node.owners
                if self._is_reachable(owner)
                if (inherited := self._remaining(owner.protections))
            ]
            self._types[node.table] = dict.fromkeys(_hold_columns(protections, owners), TEXT) | self._types.get(
                node.table, {}
            )
            for name, type_name in zip(layout.columns, layout.types, strict=True):
                self._types[node.table][name] = known_types.get(type_name, sa.Enum if type_name else sa.Text)()
            yield Node(node.table, node.path, node.declared, protections=list(protections), owners=owners)

    def _following(self, owner: Owner, protection: Protection) -> Protection:
        """Let a hold on a live owner apply whichever tenant the owner now has."""
        if isinstance(holds := protection.holds, RowHold) or not holds.tenant:
            return protection
        table, hold_table = self._names[owner.table], self._names[holds.table]
        return replace(protection, follows_row=identifies_row(self._catalog, table, protection.names, hold_table))

    def _is_reachable(self, owner: Owner) -> bool:
        """Return whether a path's tables exist. Raises :class:`ConfigError` if its holds may have outlived them."""
        record = self._record
        missing = {step.parent for step in owner.path if not self._exists(step.parent)}
        outside = {record.tables.get(table, table) for table in missing - {node.table for node in record.nodes}}
        lost = [link for link in record.hold_links or () if link.kind == "owner" and link.parent in outside]
        if (
            lost
            and not (owner.table in missing and self._was_dropped(owner.table))
            and self._remaining(owner.protections)
        ):
            refuse_lost_links(record.policy.name, dict.fromkeys(lost, record.policy.name))
        return not missing

    def _remaining(self, protections: Sequence[Protection]) -> tuple[Protection, ...]:
        """Return the sources that are neither retired nor dropped."""
        remaining = []
        for protection in protections:
            holds, tenant_links = protection.holds, protection.tenant.links if protection.tenant else ()
            if not self._record.has_source(holds):
                continue
            if isinstance(holds, RowHold) or self._exists(holds.table):
                has_tenant = all(self._exists(link.parent) for link in tenant_links)
                remaining.append(protection if has_tenant else replace(protection, tenant=None, same_tenant=None))
            elif not self._was_dropped(holds.table):
                message = f"there is no hold table {holds.table}"
                raise ConfigError(message, param="holds", hint=way_out(self._record.policy.name))
        return tuple(remaining)

    def _was_dropped(self, table: str) -> bool:
        """Return whether a table is known not to have been renamed. SQLite and restored dumps do not tell."""
        return self._record.current_names.get(table, table) is None

    def _exists(self, table: str) -> bool:
        """Return whether a recorded table still exists. If so, add it to the graph."""
        for name in (self._record.tables.get(table, table), self._record.current_names.get(table)):
            if name and self._catalog.has_table(name):
                self._names[table], self._types[table] = name, self._catalog.columns(name)
                return True
        return False


def reference_columns(graph: Graph, node: Node) -> list[str]:
    """Return the columns through which a hold or a reference can reach an archived row. Its flags were not set."""
    protections = [*node.protections, *(protection for protection, _ in node.parent_key_protections())]
    row_holds = [protection.holds for protection in protections if isinstance(protection.holds, RowHold)]
    links = [link for owner in node.owners for link in owner.path[0].links]
    links += (link for other in graph.nodes for link in other.incoming if link.table == node.table)
    names = set(_hold_columns(protections, node.owners)) - {holds.column for holds in row_holds}
    names.update(*(link.columns for link in links), *(link.referred for link in node.incoming))
    conditions = [*(holds.where for holds in row_holds), *(link.where for link in links)]
    return [name for name in graph.types[node.table] if name in names or mentions_column(conditions, name)]


def tenant_column_name(policy: RetentionPolicy, node: Node) -> str | None:
    """Return the name that the tenant column has in a node's table, if it has one. ``id`` is each table's own key."""
    column = policy.tenant.column if isinstance(policy.tenant, Via) else policy.tenant
    return None if column == "id" and (node.path or isinstance(policy.tenant, Via)) else column


def check_any_tenant_holds(policy: RetentionPolicy, nodes: Iterable[Node]) -> None:
    """Raise :class:`ConfigError` if a hold's ``where`` needs to know which tenant an archived row has now."""
    for node in nodes:
        column = tenant_column_name(policy, node)
        conditions = (source.holds.where for source in node.protections if isinstance(source.holds, RowHold))
        if column and mentions_column(conditions, column):
            raise ConfigError(
                f"a hold's where condition reads {node.table}.{column}, which may be outdated in archived rows",
                param="permanent_tenants",
                hint=f"expired archives stay until you decide: {PERMANENT_TENANTS_HINT}",
            )


def mentions_column(conditions: Iterable[str | None], column: str) -> bool:
    """Return whether some SQL conditions contain a column's name."""
    return any(re.search(rf"\b{re.escape(column)}\b", condition or "", re.IGNORECASE) for condition in conditions)


def _hold_columns(protections: Sequence[Protection], owners: Sequence[Owner]) -> Iterator[str]:
    """Yield the columns of a row that its holds read. Some may have been added after the row was archived."""
    for protection in protections:
        yield from protection.names
        if isinstance(protection.holds, RowHold) and protection.holds.column:
            yield protection.holds.column
        if tenant := protection.tenant:
            yield from tenant.links[0].columns if tenant.links else [tenant.column]
    yield from (name for owner in owners for link in owner.path[0].links for name in link.columns)
