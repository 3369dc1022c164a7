"""The links through which legal holds reach a policy's rows, and what edits and migrations have made of them.

Every path from a row to a hold is a chain of links, so the path is intact as long as each of its links is.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property

from redrive.errors import ConfigError
from redrive.sweeps.catalog.graph import Graph, Node, Owner, TableLink, TenantPath
from redrive.sweeps.catalog.links import lineages, set_null_lineages
from redrive.sweeps.catalog.ownership import Ownership
from redrive.sweeps.catalog.policy_records import HoldLink, LinkKind, PolicyRecord, split_hold_terms
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.schema import (
    HoldDeclaration,
    applicable_holds,
    applicable_peers,
    default_hold_columns,
    hold_declarations,
)
from redrive.sweeps.catalog.table_resolution import resolve_peer
from redrive.sweeps.database.columns import split_name
from redrive.sweeps.policies.policy import Holds, RetentionPolicy, as_tuple, format_terms, last_name


def holders(nodes: Sequence[Node]) -> list[Node | Owner]:
    """Return the nodes and their owners."""
    return [*nodes, *(owner for node in nodes for owner in node.owners)]


def references(
    deleted: Sequence[Node], altered: Sequence[Node] = (), tenant: TenantPath | None = None
) -> Iterator[HoldLink]:
    """Yield the references that pass on holds to or from the rows that a policy deletes and alters.

    A child with a condition or without a foreign key has a ``where``. The caller fills in ``declared_by``.
    """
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
    for protection in (protection for holder in holders(holdable) for protection in holder.protections):
        if isinstance(protection.holds, Holds) and protection.holds.tenant and (path := protection.tenant or tenant):
            yield from (_as_link("owner", link, allows_reset=True) for link in path.links)


def _as_link(kind: LinkKind, link: TableLink, *, allows_reset: bool = False) -> HoldLink:
    where = link.where or ("" if link.enforced else "true")
    return HoldLink(kind, link.table, link.columns, link.parent, link.referred, allows_reset, where=where)


def with_tables(link: HoldLink, names: Mapping[str, str]) -> HoldLink:
    """Return a link whose tables have other names."""
    return link._replace(table=names.get(link.table, link.table), parent=names.get(link.parent, link.parent))


def guarded_names(policies: Sequence[RetentionPolicy]) -> set[str]:
    """Return the last names of the policies' hold tables and retention period tables."""
    sources = (source.holds for policy in policies for source in hold_declarations(policy))
    tables = [holds.table for holds in sources if isinstance(holds, Holds)]
    return set(map(last_name, [*tables, *(policy.periods.table for policy in policies if policy.periods)]))


def _pairs(link: HoldLink) -> set[tuple[str, str]]:
    return set(zip(link.columns, link.referred, strict=True))


class LiveLinks:
    """The links of the live schema, with the holds and children that ``policy`` and its peers declare."""

    def __init__(self, catalog: SchemaCatalog, policy: RetentionPolicy) -> None:
        catalog.declare(policy)
        self._catalog = catalog
        self._policy = policy
        self._policies = [policy, *(resolve_peer(catalog, policy, peer) for peer in policy.peers)]
        self._peers = applicable_peers(catalog, policy)
        self._holds = applicable_holds(catalog, policy, self._peers)

    @cached_property
    def _ownership(self) -> Ownership:
        return Ownership(self._catalog, self._policy, self._peers, has_holds=lambda table: False)

    @cached_property
    def _full_ownership(self) -> Ownership:
        policy = replace(self._policy, not_owned_by=())
        return Ownership(self._catalog, policy, self._peers, has_holds=lambda table: False)

    def of_graph(self, graph: Graph) -> set[HoldLink]:
        """Return the links to record for the policy.

        Only a source's own policy records the columns that it matches, and only with a key that can pass the check.
        """
        required = {*self._catalog.not_null_columns(graph.root.table), *self._catalog.primary_key(graph.root.table)}
        has_valid_key = graph.unique and not graph.nullable_key(required)
        held_tables = {holder.table for holder in holders(graph.affected_nodes) if holder.protections}
        links = [
            source if has_valid_key and source.declared_by == self._policy.name else source._replace(columns=())
            for table in held_tables
            for source in self._sources(table)
        ]
        for link in references(graph.nodes, graph.affected_nodes[len(graph.nodes) :], graph.tenant):
            if not link.where or (link := link._replace(declared_by=self._declaring_policy(link))).declared_by:
                links.append(link)
        return {with_tables(link, self._catalog.qualified_names) for link in links}

    def of_record(self, record: PolicyRecord) -> dict[HoldLink, HoldLink]:
        """Map a record's links to their form with the tables' current names, except those that protect nothing now."""
        names, links = self._new_table_names(record), {}
        for stored in record.hold_links or ():
            link = with_tables(stored, names)
            if stored in self._conditions and self.follow(link) is None:
                link = link._replace(where=self._conditions[stored])
            if stored.holds:  # a source keeps the table name that its policy declared
                link = link._replace(parent=stored.parent)
            # Archived rows outlive a dropped table, and without a foreign key, a renamed table may go unrecognised.
            matters = self._catalog.has_table(link.table) or record.policy.archive_us is not None or link.declared_by
            if matters:
                links[stored] = self._with_declared_spelling(link, record)
        return links

    @cached_property
    def _conditions(self) -> dict[HoldLink, str]:
        """The ``where`` of each child that has a foreign key, which releases up to 0.10.0 stored only in the nodes."""
        records = self._catalog.stored_records
        links = {with_tables(link, record.tables) for record in records for link in references(record.nodes)}
        return {bare: link.where for link in sorted(links) if (bare := link._replace(where="")) not in links}

    def _with_declared_spelling(self, link: HoldLink, record: PolicyRecord) -> HoldLink:
        """Return a link that names its hold table as the policies now do, with or without the schema."""
        table, options = split_hold_terms(link.holds)
        if link.kind != "source" or not table:
            return link
        sources = self._sources_by_hold_table.get((record.tables.get(table) or self._full_name(table), options), ())
        spellings = [format_terms(source.holds) for source in sources if self._is_name_of(source.table, link.table)]
        return link._replace(holds=spellings[0]) if spellings and link.holds not in spellings else link

    @cached_property
    def _sources_by_hold_table(self) -> dict[tuple[str, str], list[HoldDeclaration]]:
        """The declarations of each hold table, by its qualified name and their other options."""
        sources: dict[tuple[str, str], list[HoldDeclaration]] = {}
        for source in self._holds:
            table, options = split_hold_terms(format_terms(source.holds))
            if table:
                sources.setdefault((self._full_name(table), options), []).append(source)
        return sources

    def protecting(self, graph: Graph, broken: Collection[HoldLink]) -> Iterator[HoldLink]:
        """Yield the ``broken`` links that would protect rows which the policy removes or changes."""
        if not broken:
            return
        catalog, changed = self._catalog, [node.table for node in graph.nodes]
        tenant_paths = (path for holder in holders(graph.affected_nodes) for path in graph.tenant_paths(holder))
        inheriting = self._ownership.with_owners([*changed, *graph.altered_tables])
        inheriting += [link.table for path in tenant_paths for link in path.links]
        changed_parts = {part for table in changed for part in catalog.parts(table)}
        written_columns = {*dict(self._policy.anonymise), self._policy.soft_delete}
        for link in broken:
            if link.kind == "child":
                reaches_child = self._policy.deletes or written_columns.intersection(link.referred)
                if reaches_child and changed_parts.intersection(catalog.parts(link.parent)):
                    yield link
            elif (link.kind == "guard" and link.declared_by == self._policy.name) or any(
                self._protects_table(link, table) for table in inheriting
            ):
                yield link

    def _protects_table(self, link: HoldLink, table: str) -> bool:
        """Return whether a broken link protected rows of ``table``, which may be the new name of a vanished table."""
        catalog = self._catalog
        if catalog.has_table(link.table) or not link.declared_by:
            is_match = catalog.overlap(link.table, table)
            table = catalog.canonical_name(link.table)
        else:
            is_dropped = self._tracked_names.get(link.table, link.table) is None
            is_in_other_schema = split_name(link.table)[0] != split_name(self._full_name(table))[0]
            is_match = not (is_dropped and is_in_other_schema and link.declared_by != self._policy.name)
            if is_match and not link.holds:
                is_match = catalog.has_columns(table, link.columns) and not self.follow(link._replace(table=table))
        reference = TableLink(table, link.columns, catalog.canonical_name(link.parent), link.referred or link.columns)
        return is_match and bool(link.holds or not self._ownership.is_excluded(reference))

    def follow(self, link: HoldLink) -> HoldLink | None:
        """Return the present form of one of a record's links, or None if it is broken."""
        if link.kind == "guard" or (link.declared_by and not self._catalog.has_table(link.table)):
            return None if self.is_withdrawn(link) else link
        if link.holds:
            for source in self._sources(link.table):
                if source.holds == link.holds and self._matches_same_rows(link, source.columns):
                    columns = source.columns if link.columns else ()
                    return source._replace(
                        table=self._full_name(link.table), columns=columns, declared_by=link.declared_by
                    )
            return None
        # A renamed referring column is not followed, because it looks like a dropped one beside an unrelated new one.
        for candidate in self._references_like(link):
            if not link.referred:
                is_match = set(link.columns) <= set(candidate.columns)
            else:
                is_key_renamed = candidate.columns == link.columns and self._may_be_renamed(link, candidate)
                is_match = is_key_renamed or self._joins_same_rows(link, candidate)
            if is_match:
                return with_tables(candidate, self._catalog.qualified_names)
        return None

    def is_withdrawn(self, link: HoldLink) -> bool:
        """Return whether a link came from a declaration that no policy has any more."""
        if link.kind == "guard":
            return last_name(link.parent) not in guarded_names(self._policies)
        if not link.holds:
            return bool(link.declared_by) and not self._declaring_policy(link)
        return not any(
            format_terms(source.holds) == link.holds
            and self._is_name_of(source.table, link.parent)
            and (source.lineage or self._matches_same_rows(link, self._matched_columns(source)))
            for policy in self._policies
            for source in hold_declarations(policy)
        )

    def _declaring_policy(self, link: HoldLink) -> str:
        """Return the name of a policy that has a link's table and columns among its children, if there is one."""
        names = (
            policy.name
            for policy in self._policies
            for *_, child in (*lineages(policy.children), *(set_null_lineages(policy) if link.allows_reset else ()))
            if set(as_tuple(child.column)) == set(link.columns) and self._is_name_of(child.table, link.table)
        )
        return next(names, "")

    def _is_name_of(self, declared: str, recorded: str) -> bool:
        """Return whether a policy's table name means a recorded table, which need not exist any more."""
        if self._catalog.has_table(declared):
            return self._catalog.overlap(declared, recorded)
        return declared in (recorded, split_name(recorded)[1])

    def _sources(self, table: str) -> Iterator[HoldLink]:
        """Yield a link for each hold source that applies directly to a table."""
        for source in self._holds:
            if self._catalog.overlap(source.table, table):
                link = HoldLink("source", table, self._matched_columns(source), self._full_name(source.table))
                yield link._replace(declared_by=source.policy.name, holds=format_terms(source.holds))

    def _matched_columns(self, source: HoldDeclaration) -> tuple[str, ...]:
        """Return the key and the tenant by which a hold table's rows are matched."""
        policy, lineage, table, holds = source
        if not isinstance(holds, Holds):
            return ()
        key = self._catalog.primary_key(table) if lineage else policy.key_columns
        tenant = (str(policy.tenant),) if holds.tenant and policy.tenant else ()
        return (*(as_tuple(holds.names) or default_hold_columns(holds, key, policy)), *tenant)

    def _matches_same_rows(self, source: HoldLink, columns: Sequence[str]) -> bool:
        """Return whether ``columns`` are a source's recorded ones, or replace columns that no longer exist."""
        # 0.7.0 recorded only the tenant of a child's source.
        pairs = zip(reversed(source.columns), reversed(columns), strict=False)
        has_enough = len(columns) >= len(source.columns)
        return has_enough and not any(
            old != new and self._catalog.has_columns(source.table, [old.partition(".")[0]]) for old, new in pairs
        )

    def _references_like(self, link: HoldLink) -> Iterator[HoldLink]:
        """Yield the foreign keys and declared children between a link's tables that pass on holds as it did."""
        catalog = self._catalog
        for key in catalog.of(link.table):
            if self._leads_to_parent(link, key.to) and (link.allows_reset or not catalog.resets(key)):
                parent = link.parent if link.referred else key.to
                yield HoldLink(link.kind, link.table, key.columns, parent, key.referred, link.allows_reset)
        with suppress(ConfigError):  # a child that does not fit the schema passes on nothing
            # A held child keeps its parent only from the policies that declare it.
            is_own_child = link.kind == "child" and link.declared_by == self._policy.name
            ownership = Ownership(catalog, self._policy, (), lambda table: False) if is_own_child else self._ownership
            for child in ownership.declared_references(link.table, with_set_null=link.allows_reset):
                covers_rows = not (link.where or link.referred) or child.where in (None, "true", link.where)
                if covers_rows and self._leads_to_parent(link, child.parent):
                    parent = link.parent if link.referred else child.parent
                    successor = _as_link(link.kind, replace(child, parent=parent), allows_reset=link.allows_reset)
                    declared_by = link.declared_by or self._declaring_policy(successor)
                    yield successor._replace(table=link.table, declared_by=declared_by if successor.where else "")

    def _leads_to_parent(self, link: HoldLink, table: str) -> bool:
        """Return whether a reference to ``table`` reaches a link's parent, which may be remote without ``referred``."""
        if link.referred:
            return self._catalog.overlap(table, link.parent)
        with suppress(ConfigError):
            owners = self._full_ownership.with_owners([table])
            return not self._catalog.has_table(link.parent) or any(
                self._catalog.overlap(name, link.parent) for name in owners
            )
        return self._catalog.overlap(table, link.parent)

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

    @cached_property
    def _tracked_names(self) -> dict[str, str | None]:
        """The current name of each table that PostgreSQL has followed for any record, or None if it was dropped."""
        return {
            table: current
            for record in self._catalog.stored_records
            for name, table in record.tables.items()
            if (current := record.current_names[name]) is None or self._catalog.has_table(current)
        }

    @cached_property
    def _successor_tables(self) -> dict[str, str]:
        """The table that each policy has named since its recorded one vanished."""
        catalog, successors = self._catalog, dict[str, str]()
        configured = {policy.name: [policy.table] for policy in self._policies}
        for name, records in catalog.policy_records.items():
            tables = [record.swept_table for record in records]
            if current := next(filter(catalog.has_table, configured.get(name, tables)), None):
                successors |= {table: self._full_name(current) for table in tables if not catalog.has_table(table)}
        return successors

    def _new_table_names(self, record: PolicyRecord) -> dict[str, str]:
        """Return the current name of each renamed table.

        PostgreSQL tracks the tables in ``record.tables``. Any other is recognised by its policy or by a foreign key.
        """
        catalog, links = self._catalog, record.hold_links or ()
        recorded = {table for link in links for table in (link.table, link.parent)}
        if not (vanished := {table for table in recorded if not catalog.has_table(table)}):
            return {}
        tracked = self._tracked_names
        names = {table: name for table in vanished if (name := tracked.get(table) or self._successor_tables.get(table))}
        untracked = vanished.difference(tracked)
        for _ in untracked:  # each new name can reveal another
            for link in sorted(with_tables(link, names) for link in links if link.referred and not link.declared_by):
                ends = [(link.parent, key.to, key) for key in catalog.of(link.table)]
                ends += [(link.table, key.table, key) for key in catalog.to(link.parent)]
                for old, new, key in ends:
                    is_new = self._full_name(new) not in (*recorded, *names.values())
                    reference = link._replace(columns=key.columns, referred=key.referred)
                    is_match = self._may_be_renamed(link, reference) if old == link.parent else reference == link
                    if old in untracked and is_new and is_match:
                        names.setdefault(old, self._full_name(new))
        return names

    def _full_name(self, table: str) -> str:
        return self._catalog.qualified_names.get(table) or self._catalog.canonical_name(table)
