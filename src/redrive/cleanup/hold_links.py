"""The links in a schema through which legal holds reach a policy's rows, and what a migration has made of them.

Every path from a row to a hold is a chain of links, so the path is intact as long as each of its links is.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property

from redrive.cleanup.graph import Graph, Node, Owner, TableLink, TenantPath
from redrive.cleanup.links import lineages
from redrive.cleanup.ownership import Ownership
from redrive.cleanup.policy import Holds, RetentionPolicy, as_tuple, format_terms
from redrive.cleanup.policy_records import HoldLink, LinkKind, PolicyRecord
from redrive.cleanup.references import SchemaCatalog
from redrive.cleanup.schema import applicable_holds, applicable_peers, default_hold_columns, hold_declarations
from redrive.cleanup.table_resolution import resolve_peer
from redrive.errors import ConfigError


def recorded_links(record: PolicyRecord) -> set[HoldLink]:
    """Return a record's links. Those of a record that 0.7.0 wrote are derived from its nodes."""
    if record.hold_links is not None:
        return set(record.hold_links)
    sources = (
        HoldLink("source", holder.table, (), holder.table, holds=format_terms(protection.holds))
        for holder in _holders(record.nodes)
        for protection in holder.protections
    )
    return {_with_tables(link, record.tables) for link in (*sources, *_references(record.nodes))}


def _holders(nodes: Sequence[Node]) -> list[Node | Owner]:
    return [*nodes, *(owner for node in nodes for owner in node.owners)]


def _references(
    deleted: Sequence[Node], altered: Sequence[Node] = (), tenant: TenantPath | None = None
) -> Iterator[HoldLink]:
    """Yield the references that pass on holds to or from the rows that a policy deletes and alters."""
    holdable = [node for node in (*deleted, *altered) if node.can_be_held]
    for node in holdable:
        yield from (_as_link("owner", link) for owner in node.owners for step in owner.path for link in step.links)
        yield from (_as_link("child", link) for link in node.path[:-1])
        yield from (_as_link("child", link, allows_reset=True) for link in node.path[-1:])
    # A child's link to its parent is not among its owners, but protects it from any later policy for its table.
    holdable_paths = {node.path for node in holdable}
    for node in deleted:
        if any(node.path[:length] in holdable_paths for length in range(len(node.path))):
            yield _as_link("owner", node.path[-1])
    for protection in (protection for holder in _holders(holdable) for protection in holder.protections):
        if isinstance(protection.holds, Holds) and protection.holds.tenant and (path := protection.tenant or tenant):
            yield from (_as_link("owner", link, allows_reset=True) for link in path.links)


def _as_link(kind: LinkKind, link: TableLink, *, allows_reset: bool = False) -> HoldLink:
    return HoldLink(kind, link.table, link.columns, link.parent, link.referred, allows_reset, not link.enforced)


def _with_tables(link: HoldLink, names: Mapping[str, str]) -> HoldLink:
    return link._replace(table=names.get(link.table, link.table), parent=names.get(link.parent, link.parent))


def _pairs(link: HoldLink) -> set[tuple[str, str]]:
    return set(zip(link.columns, link.referred, strict=True))


class LiveLinks:
    """The links of the live schema, with the holds and children that ``policy`` and its peers declare."""

    def __init__(self, catalog: SchemaCatalog, policy: RetentionPolicy) -> None:
        self._catalog = catalog
        self._policy = policy
        self._policies = [policy, *(resolve_peer(catalog, policy, peer) for peer in policy.peers)]
        self._peers = applicable_peers(catalog, policy)
        self._holds = applicable_holds(catalog, policy, self._peers)

    @cached_property
    def _ownership(self) -> Ownership:
        return Ownership(self._catalog, self._policy, self._peers, has_holds=lambda table: False)

    def of_graph(self, graph: Graph) -> set[HoldLink]:
        """Return the links to record for the policy."""
        held_tables = {holder.table for holder in _holders(graph.affected_nodes) if holder.protections}
        links = [link for table in held_tables for link in self._sources(table)]
        links += _references(graph.nodes, graph.affected_nodes[len(graph.nodes) :], graph.tenant)
        return {_with_tables(link, self._catalog.qualified_names) for link in links}

    def of_record(self, record: PolicyRecord) -> set[HoldLink]:
        """Return a record's links with their tables' current names, except those that no longer need to be kept."""
        links = recorded_links(record)
        names, is_archived = self._new_table_names(record, links), record.policy.archive_us is not None
        # A source keeps the table name that its policy declared. Archived rows outlive a dropped table.
        renamed = (
            _with_tables(link, names)._replace(parent=link.parent) if link.holds else _with_tables(link, names)
            for link in links
        )
        return {
            link
            for link in renamed
            if (self._catalog.has_table(link.table) or (is_archived and not link.holds))
            and not self._is_withdrawn(link)
        }

    def protecting(self, graph: Graph, links: Iterable[HoldLink]) -> Iterator[HoldLink]:
        """Yield the ``links`` that would protect rows which the policy removes or changes."""
        catalog, changed = self._catalog, [node.table for node in graph.nodes]
        tenant_paths = (path for holder in _holders(graph.affected_nodes) for path in graph.tenant_paths(holder))
        inheriting = self._ownership.with_owners([*changed, *graph.altered_tables])
        inheriting += [link.table for path in tenant_paths for link in path.links]
        changed_parts = {part for table in changed for part in catalog.parts(table)}
        inheriting_parts = {part for table in inheriting for part in catalog.parts(table)}
        written_columns = {*dict(self._policy.anonymise), self._policy.soft_delete}
        for link in links:
            table, parent = catalog.canonical_name(link.table), catalog.canonical_name(link.parent)
            if link.kind == "child":
                reaches_child = self._policy.deletes or written_columns.intersection(link.referred)
                if reaches_child and changed_parts.intersection(catalog.parts(parent)):
                    yield link
            elif inheriting_parts.intersection(catalog.parts(table)) and (
                link.holds or not self._ownership.is_excluded(TableLink(table, link.columns, parent, link.referred))
            ):
                yield link

    def follow(self, link: HoldLink) -> HoldLink | None:
        """Return the present form of one of a record's links, or None if it is broken."""
        if link.holds:
            # Unknown or renamed key columns cannot be compared.
            has_key = link.columns and self._catalog.has_columns(link.table, link.columns)
            sources = (source for source in self._sources(link.table) if source.holds == link.holds)
            return next((source for source in sources if not has_key or source.columns in (link.columns, ())), None)
        # A renamed referring column is not followed, because it looks like a dropped one beside an unrelated new one.
        for candidate in self._references_like(link):
            is_key_renamed = candidate.columns == link.columns and self._may_be_renamed(link, candidate)
            if is_key_renamed or self._joins_same_rows(link, candidate):
                return candidate
        return None

    def _sources(self, table: str) -> Iterator[HoldLink]:
        """Yield a link for each hold source that applies directly to a table."""
        catalog = self._catalog
        for policy, lineage, declared_table, holds in self._holds:
            if catalog.overlap(declared_table, table):
                key: tuple[str, ...] = ()
                if lineage and isinstance(holds, Holds) and not holds.names:
                    key = default_hold_columns(holds, catalog.primary_key(declared_table), policy)
                yield HoldLink("source", table, key, self._full_name(declared_table), holds=format_terms(holds))

    def _references_like(self, link: HoldLink) -> Iterator[HoldLink]:
        """Yield the foreign keys and declared children between a link's tables that pass on holds as it did."""
        catalog = self._catalog
        for key in catalog.of(link.table):
            if catalog.overlap(key.to, link.parent) and (link.allows_reset or not catalog.resets(key)):
                yield link._replace(columns=key.columns, referred=key.referred, is_declared=False)
        with suppress(ConfigError):  # a child that does not fit the schema passes on nothing
            for child in self._ownership.declared_references(link.table, with_set_null=link.allows_reset):
                if catalog.overlap(child.parent, link.parent):
                    yield link._replace(columns=child.columns, referred=child.referred, is_declared=not child.enforced)

    def _joins_same_rows(self, old: HoldLink, new: HoldLink) -> bool:
        """Return whether a reference is unchanged, or has only lost columns or gained required ones."""
        added_columns = set(new.columns) - set(old.columns)
        return _pairs(new) <= _pairs(old) or (
            _pairs(old) < _pairs(new) and added_columns <= self._catalog.not_null_columns(old.table)
        )

    def _may_be_renamed(self, old: HoldLink, new: HoldLink) -> bool:
        """Return whether two references differ only in columns of ``old`` that no longer exist."""
        return len(old.columns) == len(new.columns) and not any(
            old_name != new_name and self._catalog.has_columns(table, [old_name])
            for table, *columns in ((old.table, old.columns, new.columns), (old.parent, old.referred, new.referred))
            for old_name, new_name in zip(*columns, strict=True)
        )

    def _is_withdrawn(self, link: HoldLink) -> bool:
        """Return whether a link's declaration was removed, which :mod:`redrive.cleanup.hold_sources` deals with."""
        if link.holds:
            tables = self._tables_by_holds.get(link.holds, ())
            return not tables or (link.parent not in tables and self._catalog.has_table(link.parent))
        return link.is_declared and not any(
            set(as_tuple(child.column)) == set(link.columns)
            and (self._catalog.overlap(child.table, link.table) or not self._catalog.has_table(child.table))
            for policy in self._policies
            for *_, child in lineages(policy.children)
        )

    @cached_property
    def _tables_by_holds(self) -> dict[str, set[str]]:
        tables: dict[str, set[str]] = {}
        for _, _, table, holds in (source for policy in self._policies for source in hold_declarations(policy)):
            tables.setdefault(format_terms(holds), set()).add(self._full_name(table))
        return tables

    def _new_table_names(self, record: PolicyRecord, links: set[HoldLink]) -> dict[str, str]:
        """Return the current name of each renamed table.

        PostgreSQL tracks the tables in ``record.tables``. Any other is recognised by its policy or by a foreign key.
        """
        catalog = self._catalog
        recorded = {table for link in links for table in (link.table, link.parent)}
        vanished = {table for table in recorded if not catalog.has_table(table)}
        tracked = {table: record.current_names[name] for name, table in record.tables.items()}
        tracked = {table: current for table, current in tracked.items() if not current or catalog.has_table(current)}
        names = {table: current for table in vanished if (current := tracked.get(table))}
        for policy in self._policies if vanished else ():
            for installed in catalog.policy_records.get(policy.name, ()):
                if installed.swept_table in vanished and catalog.has_table(policy.table):
                    names.setdefault(installed.swept_table, self._full_name(policy.table))
        untracked = vanished.difference(tracked)
        for _ in untracked:  # each new name can reveal another
            for link in sorted(_with_tables(link, names) for link in links):
                ends = [(link.parent, key.to, key) for key in catalog.of(link.table)]
                ends += [(link.table, key.table, key) for key in catalog.to(link.parent)]
                for old, new, key in ends:
                    is_new = self._full_name(new) not in (*recorded, *names.values())
                    reference = link._replace(columns=key.columns, referred=key.referred)
                    is_match = self._may_be_renamed(link, reference) if old == link.parent else reference == link
                    if old in untracked and is_new and not link.holds and is_match:
                        names.setdefault(old, self._full_name(new))
        return names

    def _full_name(self, table: str) -> str:
        return self._catalog.qualified_names.get(table) or self._catalog.canonical_name(table)
