"""Find the tables whose legal holds pass down to another table's rows.

A row is owned by its declared parent in any policy, and by every row that it refers to with a foreign key that the
database does not reset.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from redrive.errors import ConfigError
from redrive.sweeps.catalog.graph import Node, OwnerStep, TableLink
from redrive.sweeps.catalog.links import declared_path, lineages, set_null_links
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.validation import check_columns
from redrive.sweeps.policies.policy import RetentionPolicy, as_tuple

MAX_STEPS: Final = 2000
"""Maximum number of steps from a policy's tables towards tables with holds, summed over all paths."""


class Ownership:
    """The ownership links between tables, without those that ``policy`` lists in ``not_owned_by``."""

    def __init__(
        self,
        catalog: SchemaCatalog,
        policy: RetentionPolicy,
        peers: Sequence[RetentionPolicy],
        has_holds: Callable[[str], bool],
    ) -> None:
        self._catalog = catalog
        self._policy = policy
        self._has_holds = has_holds
        """Tells whether legal holds apply directly to a table."""
        self._declared_lineages = [
            (candidate, lineage) for candidate in (policy, *peers) for lineage in lineages(candidate.children)
        ]
        """Each child table that a policy declares, as the policy and the chain of children that leads to the table."""
        catalog.preload(lineage[-1].table for lineage in lineages(policy.children))
        self._excluded_columns: list[tuple[str, str]] = []
        """The (table, column) references through which rows do not inherit legal holds."""
        for name in policy.not_owned_by:
            table, _, column = name.rpartition(".")
            check_columns(catalog, table or policy.table, column)
            self._excluded_columns.append((table or policy.table, column))
        self._policies = (policy, *peers)
        self._links: dict[str, dict[TableLink, bool]] = {}
        """Cache of each table's links to its parents, with whether deleting the parent deletes the row."""
        self._inherits_holds: dict[str, bool] = {}
        """Cache of whether a table, or any table that it refers to directly or indirectly, has legal holds."""
        self._step_count = 0
        """Foreign keys followed so far, limited to ``MAX_STEPS``."""

    def paths(self, node: Node) -> Iterator[tuple[OwnerStep, ...]]:
        """Yield each path from a node's table up to a table with holds.

        The link by which the node was reached is left out, because the parent node is checked by itself.
        """
        for step in self._steps_from(node.table):
            if step.recursive or not (node.path and self._is_same_link(step.links[0], node.path[-1])):
                yield from self._extend_path((step,))

    def with_owners(self, tables: Sequence[str]) -> list[str]:
        """Return the tables, followed by those that own their rows directly or indirectly."""
        reached = list(tables)
        for name in reached:
            reached += {link.parent for link in self._links_from(name)}.difference(reached)
        return reached

    def declared_children(self, table: str) -> Iterator[TableLink]:
        """Yield the links to a table that any policy declares in ``children``, as far as they fit the schema."""
        for policy, lineage in self._declared_lineages:
            if self._catalog.overlap(lineage[-2].table if lineage[1:] else policy.table, table):
                with suppress(ConfigError):  # that policy's own check reports it
                    yield replace(declared_path(self._catalog, policy, lineage)[-1], parent=table)

    def declared_references(self, table: str, *, with_set_null: bool) -> Iterator[TableLink]:
        """Yield the links from a table that any policy declares, optionally with those that they set to NULL."""
        yield from self._declared_links(table)
        for policy in self._policies if with_set_null else ():
            with suppress(ConfigError):  # that policy's own check reports it
                links = set_null_links(self._catalog, policy)
                yield from (link for link in links if self._catalog.overlap(link.table, table))

    def _is_same_link(self, link: TableLink, other_link: TableLink) -> bool:
        """Return whether ``link`` joins the same columns as ``other_link``, to the same parent or its partition."""
        return set(link.pairs) == set(other_link.pairs) and link.parent in self._catalog.parts(other_link.parent)

    def _extend_path(self, path: tuple[OwnerStep, ...]) -> Iterator[tuple[OwnerStep, ...]]:
        """Yield ``path`` and its extensions along foreign keys, wherever they end at a table with legal holds."""
        self._step_count += 1
        if self._step_count > MAX_STEPS:
            message = f"the rows that {self._policy.name} deletes or changes inherit legal holds by too many paths"
            hint = "to end the holds that pass through a reference that is not ownership, list it in not_owned_by"
            raise ConfigError(message, param="not_owned_by", hint=hint)
        last_step = path[-1]
        if self._has_holds(last_step.parent):
            yield path
        for step in self._steps_from(last_step.parent):
            if step.recursive:
                if not last_step.recursive:
                    yield from self._extend_path((*path, step))
            elif not self._closes_cycle(path, step):
                yield from self._extend_path((*path, step))

    def _closes_cycle(self, path: tuple[OwnerStep, ...], step: OwnerStep) -> bool:
        """Return whether a step leads back to a table on the path, as a post's reference to its latest comment does.

        Raises :class:`ConfigError` if the cycle has only cascades and declared children, which can nest to any depth.
        """
        links = [path_step.links[0] for path_step in (*path, step) if not path_step.recursive]
        for position, link in enumerate(links):
            if self._catalog.overlap(link.table, step.parent):
                cycle = links[position:]
                if all(self._links_from(member.table)[member] for member in cycle):
                    names = ", ".join(f"{member.table}.{member.columns[0]}" for member in cycle)
                    message = f"legal holds cannot be followed around the cycle of cascades and children {names}"
                    hint = "make one a plain reference or, to end the holds that it passes on, list it in not_owned_by"
                    raise ConfigError(message, param="not_owned_by", hint=hint)
                return True
        return False

    def _steps_from(self, table: str) -> list[OwnerStep]:
        """Return the foreign keys of a table that can lead to legal holds, as steps. Self-references form one step."""
        links = [link for link in self._links_from(table) if self._leads_to_holds(link.parent)]
        self_references = tuple(link for link in links if self._catalog.overlap(link.parent, table))
        steps = [OwnerStep((link,)) for link in links if link not in self_references]
        return [*steps, OwnerStep(self_references, recursive=True)] if self_references else steps

    def _leads_to_holds(self, table: str) -> bool:
        """Return whether a table, or any table that owns it directly or indirectly, has legal holds."""
        if table not in self._inherits_holds:
            self._inherits_holds[table] = any(map(self._has_holds, self.with_owners([table])))
        return self._inherits_holds[table]

    def _links_from(self, table: str) -> dict[TableLink, bool]:
        """Return the links from a table to its owners, and for each whether deleting the owner deletes the row."""
        if table not in self._links:
            links: dict[TableLink, bool] = {}
            keys = self._catalog.of(table)
            own_columns = {key.columns for key in keys}  # a partition may lack a key that the others have
            keys += (
                key for key in self._catalog.of(self._catalog.whole_table(table)) if key.columns not in own_columns
            )
            for key in keys:
                if not self._catalog.resets(key):
                    links[TableLink(table, key.columns, key.to, key.referred)] = key.action == "CASCADE"
            for link in self._declared_links(table):
                unconditional = TableLink(table, link.columns, link.parent, link.referred)
                if link.where is None or unconditional not in links:
                    links[link] = True
            self._links[table] = {link: deletes for link, deletes in links.items() if not self.is_excluded(link)}
        return self._links[table]

    def _declared_links(self, table: str) -> Iterator[TableLink]:
        """Yield the links from a table to its parents that policies declare in their ``children`` option."""
        catalog = self._catalog
        for policy, lineage in self._declared_lineages:
            if catalog.overlap(lineage[-1].table, table) and (
                policy.database == self._policy.database
                or all(catalog.has_columns(child.table, set(as_tuple(child.column))) for child in lineage)
            ):
                yield replace(declared_path(catalog, policy, lineage)[-1], table=table)

    def is_excluded(self, link: TableLink) -> bool:
        """Return whether the policy lists a link in ``not_owned_by``."""
        return any(
            column in link.columns and self._catalog.overlap(table, link.table)
            for table, column in self._excluded_columns
        )
