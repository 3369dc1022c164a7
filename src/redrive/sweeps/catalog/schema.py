"""Resolve a policy against the live schema into a :class:`~redrive.sweeps.catalog.graph.Graph`."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from sqlalchemy import Connection

from redrive.errors import ConfigError
from redrive.sweeps.catalog import validation
from redrive.sweeps.catalog.archived_references import with_archived_references
from redrive.sweeps.catalog.graph import (
    Graph,
    Node,
    Owner,
    OwnerStep,
    Protection,
    Reference,
    Retention,
    TableLink,
    TenantPath,
    time_options,
)
from redrive.sweeps.catalog.links import declared_path, is_other_kind_of_tenant, set_null_link, tenant_path
from redrive.sweeps.catalog.ownership import Ownership
from redrive.sweeps.catalog.references import ForeignKey, SchemaCatalog, read_cascades
from redrive.sweeps.catalog.releases import with_releases
from redrive.sweeps.catalog.subqueries import has_subqueries, lacks_lock_privileges
from redrive.sweeps.catalog.table_resolution import check_resolved_tables, displaced_tables, resolve_peer
from redrive.sweeps.catalog.unlinked_reads import with_unlinked_reads
from redrive.sweeps.catalog.zone_dependence import zone_independent_sql
from redrive.sweeps.database import identifiers
from redrive.sweeps.database.columns import split_name
from redrive.sweeps.policies.policy import Child, Holds, RetentionPolicy, RowHold, Via, as_tuple

MAX_NODES: Final = 500
"""Maximum number of paths from the swept table to tables whose rows are deleted with it."""


def read_schema(db: Connection, policy: RetentionPolicy) -> Graph:
    """Build a policy's graph. Raises :class:`ConfigError` if the policy cannot run safely on this schema."""
    cascades = read_cascades(db)
    catalog = SchemaCatalog(db)
    catalog.check_references(policy)
    graph = with_releases(catalog, replace(build_graph(catalog, policy), cascades=cascades))
    graph = replace(graph, lacks_lock_privileges=lacks_lock_privileges(db, graph))
    return with_unlinked_reads(catalog, with_archived_references(catalog, graph))


def build_graph(catalog: SchemaCatalog, policy: RetentionPolicy) -> Graph:
    """Build a policy's graph from a catalog that policies can share. To delete rows, use :func:`read_schema`."""
    identifiers.ensure_registered(catalog.db)
    return replace(_Builder(catalog, policy).build(), qualified_names=catalog.qualified_names)


def guarded_tables(db: Connection, policy: RetentionPolicy) -> list[Holds]:
    """Return the legal hold and retention period tables that need a trigger to make writes wait for a running batch.

    If the policy does not fit the schema, return the hold tables that it declares. ``sweep check`` reports the
    fault, which must not prevent the installation for other policies.
    """
    try:
        return read_schema(db, policy).guards
    except ConfigError:
        catalog = SchemaCatalog(db)
        if displaced_tables(catalog, policy) or (
            policy.name in catalog.policy_records and not catalog.has_table(policy.table)
        ):
            return []  # its schema may have been dropped
        return [declaration.holds for declaration in hold_declarations(policy) if isinstance(declaration.holds, Holds)]


def protecting_tables(catalog: SchemaCatalog, policy: RetentionPolicy) -> list[str]:
    """Return the tables whose legal holds, if they had any, would protect rows that a policy removes or changes."""
    return _Builder(catalog, policy).protecting_tables()


class HoldDeclaration(NamedTuple):
    """A legal hold definition from a policy, for its own table or the child table at the end of ``lineage``."""

    policy: RetentionPolicy
    lineage: tuple[Child, ...]
    table: str
    holds: Holds | RowHold


def hold_declarations(policy: RetentionPolicy, lineage: tuple[Child, ...] = ()) -> Iterator[HoldDeclaration]:
    """Yield each legal hold source that a policy declares, on its own table and on nested child tables."""
    owner = lineage[-1] if lineage else policy
    for holds in lineage[-1].holds if lineage else policy.all_holds:
        yield HoldDeclaration(policy, lineage, owner.table, holds)
    for child in owner.children:
        yield from hold_declarations(policy, (*lineage, child))


# A different ``database`` setting may still mean this database. Assume so if the tables and columns exist here.


def applicable_peers(catalog: SchemaCatalog, policy: RetentionPolicy) -> list[RetentionPolicy]:
    """Return the other policies that name this policy's database, or whose table and columns exist in it."""

    def applies(peer: RetentionPolicy) -> bool:
        tenant = peer.tenant.via[:1] if isinstance(peer.tenant, Via) else as_tuple(peer.tenant)
        columns = {*peer.key_columns, *tenant, *peer.age_columns}
        return peer.database == policy.database or catalog.has_columns(peer.table, columns)

    return list(filter(applies, (resolve_peer(catalog, policy, peer) for peer in policy.peers)))


def applicable_holds(
    catalog: SchemaCatalog, policy: RetentionPolicy, peers: Sequence[RetentionPolicy]
) -> list[HoldDeclaration]:
    """Return the legal holds whose policy names this policy's database, or whose columns exist in it."""

    def applies(declaration: HoldDeclaration) -> bool:
        holds = declaration.holds
        if isinstance(holds, RowHold):
            required_columns = [(declaration.table, as_tuple(holds.column))]
        else:
            columns = (*as_tuple(holds.object), *filter(None, (holds.tenant, holds.released, holds.active)))
            required_columns = [(declaration.table, as_tuple(holds.names)), (holds.table, columns)]
        same_database = declaration.policy.database == policy.database
        return same_database or all(catalog.has_columns(table, set(names)) for table, names in required_columns)

    return [declaration for source in (policy, *peers) for declaration in filter(applies, hold_declarations(source))]


class _Builder:
    def __init__(self, catalog: SchemaCatalog, policy: RetentionPolicy) -> None:
        check_resolved_tables(catalog, policy)
        catalog.declare(policy)
        validation.check_action(catalog, policy)
        validation.check_expiry(catalog, policy.table, policy)
        self._catalog = catalog
        self._policy = policy
        self._tenant = tenant_path(catalog, policy)
        self._peers = applicable_peers(catalog, policy)
        """The application's other policies for this database, which protect any of their rows that this one reaches."""
        self._holds = applicable_holds(catalog, policy, self._peers)
        self._nullified: list[TableLink] = []
        """Foreign keys that the database resets when a row is deleted (SET NULL or SET DEFAULT)."""
        self._altered_tables: list[str] = []
        """Tables whose references the database resets or updates."""
        self._node_count = 0
        self._has_own_child_tenants = False
        self._resolved: dict[tuple[object, ...], Protection] = {}
        """The results of :meth:`_resolve_hold`, which policies with the same options share."""
        self._hold_timezones: dict[Holds | RowHold, set[str | None]] = {}
        self._ownership = Ownership(catalog, policy, self._peers, lambda table: bool(self._holds_on(table)))

    def build(self) -> Graph:
        """Build the graph of tables that the policy's deletions reach, with the row key and the deletion order."""
        catalog, policy = self._catalog, self._policy
        root = self._build_node(catalog.canonical_name(policy.table), (), ())
        for table in policy.delete_unexpired:
            if not any(node.path and node.table in catalog.parts(table) for node in root.walk()):
                message = f"delete_unexpired lists {table}, but no rows of {table} are deleted with {policy.table}"
                raise ConfigError(
                    message, param="delete_unexpired", hint="correct the name, or add the table to children"
                )
        key = policy.key_columns
        if catalog.is_partitioned(root.table) and not catalog.is_unique(root.table, key):
            # A unique key of a partitioned table must include the partitioning columns, so add them.
            wider_key = next(
                (unique_key for unique_key in catalog.unique_keys(root.table) if set(key) < set(unique_key)), ()
            )
            key = tuple(dict.fromkeys((*key, *wider_key)))
        order = self._deletion_order(root)
        # A foreign key blocks the deletion, unless the referring rows are deleted before the database checks it.
        for position, node in enumerate(order):
            for reference in node.references:
                earlier_nodes = order[: position if reference.immediate and node.path else position + 1]
                deleted_nodes = order if reference.deferred else earlier_nodes
                reference.unless = [
                    deleted_node
                    for deleted_node in deleted_nodes
                    if reference.link.table in catalog.parts(deleted_node.table)
                ]
                reference.unless += [
                    cleared
                    for cleared in node.set_null
                    if reference.link.table in catalog.parts(cleared.table)
                    and set(cleared.path[-1].pairs) <= set(reference.link.pairs)
                ]
        unique = catalog.is_unique(root.table, key)
        deleted_tables = tuple({part for node in order for part in catalog.parts(node.table) if policy.deletes})
        catalog_info = catalog.types, catalog.is_postgres, catalog.expression_types
        graph = Graph(
            policy, root, key, unique, self._tenant, order[:-1], self._nullified, *catalog_info, deleted_tables
        )
        links = [*graph.owner_links, *(link for node in graph.nodes for link in (*node.path, *node.incoming))]
        links += [reference.link for node in graph.nodes for reference in node.references]
        respelled = [
            link for link in dict.fromkeys(links) if catalog.mark_respelled(link.table, link.pairs, link.parent)
        ]
        hold_tables = [source.holds.table for source in root.protections if isinstance(source.holds, Holds)]
        graph = replace(
            graph,
            altered_tables=tuple(self._altered_tables),
            has_own_child_tenants=self._has_own_child_tenants,
            may_lack_tenant=self._may_lack_tenant(root.table),
            respelled_links={link: catalog.can_search(link.table, link.columns, link.where) for link in respelled},
            has_tenant_table=self._has_tenant_table(),
            hold_timezones={
                holds: tuple(sorted(zones, key=str)) for holds, zones in self._hold_timezones.items() if any(zones)
            },
            has_row_addresses=catalog.has_row_addresses(root.table),
            has_small_hold_tables=bool(hold_tables) and all(map(catalog.is_small, hold_tables)),
        )
        if policy.sweeps_without_tenant and graph.may_lack_tenant:
            _refuse_tenant_flags(graph)
        graph = replace(graph, has_subqueries=has_subqueries(catalog.db, graph))
        return replace(graph, zone_independent_sql=zone_independent_sql(catalog.db, graph))

    def _has_tenant_table(self) -> bool:
        path = self._tenant
        return bool(path and path.links and self._catalog.is_unique(path.links[-1].parent, (path.column,)))

    def _may_lack_tenant(self, table: str) -> bool:
        """Return whether a column on the way to the tenant can be NULL, or can refer to a missing row."""
        if (path := self._tenant) is None:
            return False
        columns = [(link.table, name) for link in path.links for name in link.columns]
        columns.append((path.links[-1].parent if path.links else table, path.column))
        is_valid = all(self._catalog.is_validated(link.table, link.columns) for link in path.links)
        return not (is_valid and all(name in self._catalog.not_null_columns(owner) for owner, name in columns))

    def protecting_tables(self) -> list[str]:
        """Return the tables that the policy changes, and those that own their rows."""
        tables = [node.table for node in self.build().nodes]
        return self._ownership.with_owners([*tables, *self._altered_tables])

    # The tree

    def _build_node(self, table: str, path: tuple[TableLink, ...], lineage: tuple[Child, ...] | None) -> Node:
        """Build the node for the rows of ``table`` that a deletion reaches, and the nodes below it.

        ``path`` has the links from the swept table, and is empty for that table itself. ``lineage`` has the policy's
        nested ``children`` entries that lead here, or is None for a table reached by ON DELETE CASCADE.
        """
        self._node_count += 1
        if self._node_count > MAX_NODES:
            message = f"deleting from {self._policy.table} reaches other tables by more than {MAX_NODES} paths"
            raise ConfigError(message, param="children", hint="sweep the dependent tables instead, or use soft_delete")
        node = self._protected_node(table, path, declared=lineage is not None)
        # A child table's own retention policies keep its unexpired rows, unless delete_unexpired lists the table.
        if path and not self._deletes_unexpired(table):
            peers = (peer for peer in self._peers if self._shares_rows(peer, peer.table, table))
            node.retentions = [self._build_retention(node, peer) for peer in peers]
        if lineage is not None:
            for child in (lineage[-1] if lineage else self._policy).children:
                self._add_child(node, (*lineage, child))
            for child in (lineage[-1] if lineage else self._policy).set_null:
                self._add_set_null(node, set_null_link(self._catalog, self._policy, (*lineage, child)))
        if path or self._policy.deletes:
            for key in dict.fromkeys(self._incoming_keys(node)):
                self._add_foreign_key(node, key)
            node.incoming = self._incoming_links(node)
        else:
            self._add_keys_to_written_columns(node)
        return node

    def _add_keys_to_written_columns(self, node: Node) -> None:
        """Add the keys that refer to a column which the policy overwrites."""
        written_columns = {*dict(self._policy.anonymise), self._policy.soft_delete}
        for key in self._catalog.to(node.table):
            if written_columns.intersection(key.referred):
                if key.enforced:  # an ON UPDATE action would pass the new value on to the referring rows
                    self._add_altered(node, _incoming_link(node, key))
                else:  # the database would not reject the update
                    node.references.append(Reference(_incoming_link(node, key)))

    def _deletes_unexpired(self, table: str) -> bool:
        """Return whether the policy lists ``table`` in ``delete_unexpired``."""
        return any(table in self._catalog.parts(name) for name in self._policy.delete_unexpired)

    def _add_child(self, node: Node, lineage: tuple[Child, ...]) -> None:
        """Add the policy's ``children`` entry ``lineage[-1]`` below ``node``, so that its rows are deleted too.

        ``lineage`` lists the nested entries that lead to it. Raises :class:`ConfigError` if it cannot be a child.
        """
        table = lineage[-1].table
        # The policy's nesting is finite, so a child in its parent's own table cannot cause endless recursion.
        if self._catalog.canonical_name(table) != node.table and (reason := self._cannot_descend(node, table)):
            hint = "remove it from children; a row stays while a foreign key from that table refers to it"
            raise ConfigError(f"{table} cannot be a child: {reason}", param="children", hint=hint)
        path = declared_path(self._catalog, self._policy, lineage)
        node.children.append(self._build_node(path[-1].table, path, lineage))
        self._block_shared_children(node, path[-1].referred)

    def _add_set_null(self, node: Node, link: TableLink) -> None:
        """Add a reference that a batch clears. Raises :class:`ConfigError` if it cannot be cleared safely."""
        name = f"{link.table}.{', '.join(link.cleared)}"
        if any(child.path[-1] in (link, replace(link, where=None)) for child in node.children):
            message = f"{name} is listed in children both to be deleted and to be set to NULL"
            raise ConfigError(message, param="children", hint="remove one entry, or separate their rows with where")
        for key in self._catalog.to(link.table):
            if set(key.referred) & set(link.cleared):
                message = f"{name} cannot be set to NULL, because a foreign key of {key.table} refers to it"
                raise ConfigError(message, param="children", hint="remove the child, or change that foreign key")
        self._nullified.append(link)
        node.set_null.append(referrer := self._add_altered(node, link))
        if self._policy.archive_us is not None:
            referrer.reset_key = self._catalog.reset_key(link.table, link.columns)
        self._block_shared_children(node, link.referred)

    def _block_shared_children(self, node: Node, referred: tuple[str, ...]) -> None:
        """Make rows block each other if they share their children, because the ``referred`` columns are not unique."""
        if not self._catalog.is_unique(node.table, referred):
            node.references.append(Reference(TableLink(node.table, referred, node.table, referred)))

    def _incoming_links(self, node: Node) -> list[TableLink]:
        """Return the foreign keys to ``node``'s table, except those of its hold tables, and its declared children."""
        links = [
            _incoming_link(node, key)
            for key in self._incoming_keys(node)
            if not any(self._is_hold_key(protection, key) for protection in node.protections)
        ]
        links += [referrer.path[-1] for referrer in node.set_null]
        return list(dict.fromkeys([*links, *self._ownership.declared_children(node.table)]))

    def _incoming_keys(self, node: Node) -> Iterator[ForeignKey]:
        """Yield the foreign keys that refer to ``node``'s table.

        A RESTRICT or NO ACTION key on one table partition is treated as a key of the whole partitioned table. Keys
        declared per partition are often missing from the newest partitions, whose rows would be orphaned. Partitions
        remain separate if one of them is a declared child or has an ON DELETE action.
        """
        catalog = self._catalog
        keys = catalog.to(node.table)
        separate_tables = {child.table for child in (*node.children, *node.set_null)}
        separate_tables |= {key.table for key in keys if key.action not in ("NO ACTION", "RESTRICT")}
        for key in keys:
            parents = [
                parent
                for parent in catalog.partition_of(key.table)
                if separate_tables.isdisjoint(catalog.parts(parent)[1:])
            ]
            yield replace(key, table=max(parents, key=lambda parent: len(catalog.parts(parent)), default=key.table))

    def _add_foreign_key(self, node: Node, key: ForeignKey) -> None:
        """Add an incoming foreign key to ``node`` as a column reset, a cascade or a blocking reference."""
        catalog = self._catalog
        catalog.columns(key.table)
        link = _incoming_link(node, key)
        followed_links = [
            child.path[-1]
            for child in (*node.children, *node.set_null)
            if catalog.overlap(child.table, key.table) and set(child.path[-1].pairs) <= key.pairs
        ]
        # Ignore the key if all of the referring rows are already deleted or cleared as children of this node.
        if any(
            child_link.where is None and key.table in catalog.parts(child_link.table) for child_link in followed_links
        ):
            return
        cascades = key.action == "CASCADE"
        if catalog.resets(key):
            self._nullified.append(link)
            self._add_altered(node, link)
        elif cascades and not followed_links and key.to == node.table and not self._cannot_descend(node, key.table):
            node.children.append(self._build_node(key.table, (*node.path, link), None))
        elif cascades or self._policy.function is None or not key.enforced:
            # A function may remove the referring rows itself, provided that the database stops it if it does not.
            is_hold = any(self._is_hold_key(protection, key) for protection in node.protections)
            node.references.append(Reference(link, is_hold, immediate=key.action == "RESTRICT", deferred=key.deferred))

    def _add_altered(self, node: Node, link: TableLink) -> Node:
        """Build the node of the rows whose reference is reset or updated. Track it if legal holds can protect them."""
        self._altered_tables.append(link.table)
        altered = self._protected_node(link.table, (*node.path, link), declared=False, is_reset=True)
        node.updated.append(altered)
        if altered.can_be_held:
            node.altered.append(altered)
        return altered

    def _cannot_descend(self, node: Node, table: str) -> str | None:
        """Return the reason why rows of a table must not be deleted together with a node's rows, if there is one."""
        overlap = self._catalog.overlap
        if any(overlap(table, ancestor) for ancestor in (node.table, *(link.parent for link in node.path))):
            return "it would be its own descendant"
        if any(
            isinstance(declaration.holds, Holds) and overlap(table, declaration.holds.table)
            for declaration in self._holds
        ):
            return "it stores legal holds"
        return None

    def _is_hold_key(self, protection: Protection, key: ForeignKey) -> bool:
        """Return whether ``key`` is the foreign key by which the legal hold table refers to the protected row."""
        holds = protection.holds
        if not isinstance(holds, Holds) or not holds.object or not self._catalog.overlap(holds.table, key.table):
            return False
        return set(zip(as_tuple(holds.object), protection.names, strict=True)) <= key.pairs

    def _deletion_order(self, root: Node) -> list[Node]:
        """Order nodes so that children precede their parents and, cycles aside, tables precede those they refer to."""
        pending, order = list(root.walk()), list[Node]()
        links = [node.path[-1] for node in pending[1:]] + [
            reference.link for node in pending for reference in node.references
        ]
        links += self._nullified
        while pending:
            tables = {part for node in pending for part in self._catalog.parts(node.table)}
            referred = {link.parent for link in links if link.table in tables and link.table != link.parent}
            leaves = [node for node in pending if all(child in order for child in node.children)]
            order.append(next((node for node in leaves if node.table not in referred), leaves[0]))
            pending.remove(order[-1])
        return order

    # The rules that protect a node

    def _protected_node(
        self, table: str, path: tuple[TableLink, ...], *, declared: bool, is_reset: bool = False
    ) -> Node:
        """Build the node for the rows of ``table`` that the links in ``path`` reach from the swept table.

        Attach the legal holds on the table itself, and those inherited from the parent rows that own its rows.
        ``declared`` is false if the table was found through a foreign key rather than listed in the policy.
        ``is_reset`` is true if the rows stay, and only their reference is reset or updated.
        """
        # Reading a table's columns checks that it exists, and caches their types for the graph.
        self._catalog.columns(table)
        node = Node(table, path, declared, parts=frozenset(self._catalog.parts(table)))
        keeps_other_tenants = bool(path) and not (is_reset or node.is_in_parent_table or self._deletes_unexpired(table))
        protections = (self._node_protection(node, source, keeps_other_tenants) for source in self._holds_on(table))
        node.protections = list(dict.fromkeys(protections))
        for steps in self._ownership.paths(node) if self._holds else ():
            for step in steps:
                self._catalog.columns(step.parent)
            inherited = (self._inherited_protection(node, steps, source) for source in self._holds_on(steps[-1].parent))
            node.owners.append(Owner(steps, tuple(dict.fromkeys(inherited))))
        return node

    def _holds_on(self, table: str) -> list[HoldDeclaration]:
        """Return the legal holds that any applicable policy declares on the rows of ``table``."""
        return [source for source in self._holds if self._shares_rows(source.policy, source.table, table)]

    def _shares_rows(self, policy: RetentionPolicy, table: str, other_table: str) -> bool:
        """Return whether ``policy``'s ``table`` has rows in common with ``other_table``, for example as a partition.

        Raises :class:`ConfigError` if ``table`` is a view of ``other_table``.
        """
        if self._catalog.overlap(table, other_table):
            return True
        if self._catalog.is_view_of(table, other_table):
            message = f"policy {policy.name} protects rows through the view {table}, which reads {other_table}"
            raise ConfigError(
                message, param="table", hint=f"in {policy.name}, name the table and select rows with where"
            )
        return False

    def _resolve_hold(self, table: str, declaration: HoldDeclaration) -> Protection:
        """Validate a legal hold source for a table, and resolve the columns and tenant path that match it to rows."""
        catalog, (policy, lineage, _, holds) = self._catalog, declaration
        validation.check_timezone(catalog, policy)
        self._hold_timezones.setdefault(time_options(holds), set()).add(policy.timezone)
        options = (table, holds, lineage, policy.table, policy.key, policy.tenant, policy.age, policy.unit)
        if options in self._resolved:
            return self._resolved[options]
        if isinstance(holds, RowHold):
            validation.check_row_hold(catalog, table, holds)
            protection = Protection(holds, (), policy.unit, None)
        else:
            key = catalog.primary_key(declaration.table) if lineage else policy.key_columns
            names = as_tuple(holds.names) or default_hold_columns(holds, key, policy)
            validation.check_hold_table(catalog, table, holds, names, policy.unit)
            tenant = self._declared_tenant(declaration)
            follows_row = bool(holds.tenant) and identifies_row(catalog, table, names, holds.table)
            protection = Protection(holds, names, policy.unit, tenant if holds.tenant else None, None, follows_row)
        return self._resolved.setdefault(options, protection)

    def _declared_tenant(self, declaration: HoldDeclaration) -> TenantPath | None:
        """Return the path by which the policy that declares a legal hold finds the tenant of the protected rows."""
        policy = declaration.policy
        return tenant_path(self._catalog, policy, declared_path(self._catalog, policy, declaration.lineage))

    def _node_protection(self, node: Node, declaration: HoldDeclaration, keeps_other_tenants: bool) -> Protection:
        """Resolve a legal hold that is declared on a node's own table, and decide how it finds a row's tenant.

        Each batch deletes the rows of one tenant. ``tenant=None`` means that the hold is matched against that tenant,
        and ``same_tenant`` names a column that must contain it. With ``keeps_other_tenants``, another tenant's row
        counts as held even if the hold table has no tenant column.
        """
        protection = self._resolve_hold(node.table, declaration)
        tenant = protection.tenant
        if keeps_other_tenants and isinstance(protection.holds, Holds) and tenant is None:
            child_tenant = self._declared_tenant(declaration)
            if child_tenant and not child_tenant.links and self._tenant:
                return self._child_protection(node, protection, child_tenant.column)
        if tenant == self._tenant_of(node):
            return replace(protection, tenant=None)
        # The hold uses a different tenant column, on the row itself. Only a child table may have one.
        if tenant and not tenant.links and self._tenant:
            if node.path:
                return self._child_protection(node, protection, tenant.column)
            tenant_names = f"{self._policy.tenant} and {declaration.policy.tenant}"
            message = f"policies of {node.table} match holds by {tenant_names}: only one can be its tenant"
            raise ConfigError(message, param="tenant", hint="use the same tenant in all of them")
        return protection

    def _child_protection(self, node: Node, protection: Protection, column: str) -> Protection:
        """Require a child's tenant ``column`` to contain the batch's tenant, unless the two cannot be compared.

        In that case holds are matched by the child's own tenant, and a new hold waits for the batches of all tenants.
        """
        if self._tenant and is_other_kind_of_tenant(self._catalog, node.path, column, self._tenant):
            self._has_own_child_tenants = True
            return protection
        return replace(protection, tenant=None, same_tenant=column)

    def _inherited_protection(
        self, node: Node, steps: tuple[OwnerStep, ...], declaration: HoldDeclaration
    ) -> Protection:
        """Resolve a legal hold that a node's rows inherit from the ancestor rows at the end of ``steps``.

        Adding a hold waits for running delete batches, each of which covers one tenant. If both tenant columns have the
        same name, the ancestors must belong to the batch's tenant (``same_tenant``), so that a new hold waits for that
        tenant's batches only. Otherwise it may wait for other tenants' batches: see :meth:`Graph.narrowing_columns`.
        """
        protection = self._resolve_hold(steps[-1].parent, declaration)
        tenant, node_tenant = protection.tenant, self._tenant_of(node)
        if tenant is None or node_tenant is None or tenant.column != node_tenant.column:
            return protection
        # The batch's tenant is already read from this ancestor, so no further check is needed.
        if (*steps, *tenant.steps) == node_tenant.steps:
            return replace(protection, tenant=None)
        return replace(protection, tenant=tenant if tenant.links else None, same_tenant=tenant.column)

    def _build_retention(self, node: Node, policy: RetentionPolicy) -> Retention:
        """Validate a child table's own retention policy, and resolve the tenant path for its per-tenant periods."""
        validation.check_expiry(self._catalog, node.table, policy)
        tenant = tenant_path(self._catalog, policy) if policy.periods else None
        return Retention(policy, None if tenant == self._tenant_of(node) else tenant)

    def _tenant_of(self, node: Node) -> TenantPath | None:
        """Return the path from a node's rows to the batch's tenant."""
        return self._tenant and TenantPath((*reversed(node.path), *self._tenant.links), self._tenant.column)


def _refuse_tenant_flags(graph: Graph) -> None:
    """Refuse to sweep rows without a tenant if a flag can hold a whole tenant. No guard makes setting a flag wait."""
    for owner in filter(graph.is_whole_tenant, graph.root.owners):
        if any(isinstance(protection.holds, RowHold) for protection in owner.protections):
            raise ConfigError(
                f"a hold flag on {owner.table} can hold a whole tenant, but cannot protect the rows of"
                f" {graph.root.table} that have no tenant",
                param="without_tenant",
                hint=f'set without_tenant = "ignore", or keep the holds on {owner.table} in a hold table',
            )


def _incoming_link(node: Node, key: ForeignKey) -> TableLink:
    return TableLink(key.table, key.columns, node.table, key.referred, enforced=key.enforced)


def default_hold_columns(holds: Holds, key: tuple[str, ...], policy: RetentionPolicy) -> tuple[str, ...]:
    """Return the columns by which legal holds identify a row when ``holds.names`` is not set.

    These are the key columns. While they outnumber ``holds.object``, the age and then the tenant column is dropped.
    """
    for implied_column in (policy.age, policy.tenant):
        if len(key) > len(as_tuple(holds.object)):
            key = tuple(name for name in key if name != implied_column)
    return key if holds.object else ()


def identifies_row(catalog: SchemaCatalog, table: str, columns: Sequence[str], hold_table: str) -> bool:
    """Return whether the columns identify a row among all tenants' rows that the hold table can name."""
    # A hold table in another schema may serve a copy of this table in each tenant's schema.
    schemas = {split_name(catalog.qualified_names.get(name, name))[0] for name in (table, hold_table)}
    return bool(columns) and len(schemas) == 1 and catalog.is_unique(table, columns)
