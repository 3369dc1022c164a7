"""Translate a graph into SQL conditions on a row of the swept table.

Paths are written as joins rather than nested subqueries, because SQLite limits the depth of a statement. Parameter
names begin with a digit so that SQLAlchemy never mistakes one for a column's new value in an UPDATE.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Any, Final, Literal

import sqlalchemy as sa
from sqlalchemy import ColumnElement, FromClause, and_, func, or_

from redrive.sweeps.catalog.archived_references import blocking_links, has_archived_referrer
from redrive.sweeps.catalog.graph import Graph, Node, Owner, Protection, Reference, TableLink, TenantPath
from redrive.sweeps.catalog.joins import (
    Test,
    among,
    column_pairs,
    join_condition,
    respelled_referrer,
    with_planner_fence,
)
from redrive.sweeps.catalog.owner_walk import WalkOrigin, any_held_owner
from redrive.sweeps.catalog.periods import period_cutoff
from redrive.sweeps.database.columns import (
    TEXT,
    any_row,
    bigint,
    columns_equal,
    condition,
    evaluate_on_row,
    filtered_alias,
    is_blank,
    parameter,
    without_length,
)
from redrive.sweeps.database.identifiers import normalized_id_sql
from redrive.sweeps.database.times import EARLIEST, is_at_or_after, is_not_true
from redrive.sweeps.legal_holds import holds
from redrive.sweeps.policies.policy import Holds, RetentionPolicy, RowHold, Tenants, as_tuple, last_name

AS_OF: Final = sa.bindparam("1as_of", type_=sa.BigInteger())
"""The instant from which retention periods are counted back."""


class Conditions:
    """SQL conditions that keep an expired row from being deleted, such as legal holds. They never evaluate to NULL."""

    def __init__(self, graph: Graph, tenant_text: ColumnElement[str] | None = None) -> None:
        """Build the SQL conditions under which a legal hold or a related row prevents a swept row's deletion."""
        self._graph = graph
        self.table = graph.table(graph.root.table)
        self.tenant: ColumnElement[Any] = sa.cast(sa.null(), TEXT) if graph.is_postgres else sa.null()
        """The batch's tenant: a parameter, or on PostgreSQL the expression ``tenant_text``."""
        if tenant_text is not None:
            self.tenant = sa.cast(tenant_text, without_length(self.tenant_column().type))
        elif graph.tenant is not None:
            self.tenant = parameter(self.tenant_column(), "1tenant")
        self._direct_sources: list[tuple[Node | Owner, Protection, Test]] = []
        self.held: list[Test] = []
        self.blocked: list[tuple[str, Test]] = []
        """The other tests, each with the table that blocks the row."""
        self._node_tests: dict[Node, list[Test]] = {}
        self._repeated_tests: dict[Node, list[Test]] = {}
        for node in graph.affected_nodes:
            held_count, blocked_count = len(self.held), len(self.blocked)
            self._add_node_tests(node)
            self._node_tests[node] = [*self.held[held_count:], *(test for _, test in self.blocked[blocked_count:])]
        if origins := [self._origin(node) for node in graph.affected_nodes if node.owners]:
            self.held.append(any_held_owner(graph, origins, self.is_held))
        self.free = and_(sa.true(), *(~test for test in self.held), *(~test for _, test in self.blocked))
        """True if the row is neither held nor blocked."""
        if graph.is_postgres and (origins or graph.has_small_hold_tables):
            # Keep PostgreSQL from turning the tests into joins. It can then hash a small hold table, and cannot choose
            # table scans whose cost it considers negligible beside a walk to the owners.
            self.free = self.free.is_(sa.true())

    def still_free(self, node: Node) -> list[Test]:
        """Return the part of :attr:`free`, if any, that a statement on ``node`` must repeat despite a batch's locks."""
        if node not in self._repeated_tests:
            nodes = self._graph.rechecked_with(node)
            tests = [test for near in nodes for test in self._node_tests.get(near, ())]
            if origins := [self._origin(near) for near in nodes if near.owners]:
                tests.append(any_held_owner(self._graph, origins, self.is_held))
            self._repeated_tests[node] = [and_(*(~test for test in tests)).is_(sa.true())] if tests else []
        return self._repeated_tests[node]

    @cached_property
    def by_source(self) -> list[tuple[Node | Owner, Protection, Test]]:
        """The tests of each hold source, on the row itself, a row that its deletion affects, or an owner of either."""
        owners: dict[tuple[str, Protection], dict[Node, list[Owner]]] = {}
        for node in self._graph.affected_nodes:
            for owner in node.owners:
                for protection in owner.protections:
                    owners_by_node = owners.setdefault((owner.table, protection), {})
                    owners_by_node.setdefault(node, []).append(Owner(owner.path, (protection,)))
        sources = list(self._direct_sources)
        for (_, protection), owners_by_node in owners.items():
            origins = [self._origin(node)._replace(owners=paths) for node, paths in owners_by_node.items()]
            sources.append((origins[0].owners[0], protection, any_held_owner(self._graph, origins, self.is_held)))
        return sources

    def _origin(self, node: Node) -> WalkOrigin:
        """Return the rows of ``node`` that belong to the current swept row, as the start of a walk to their owners."""
        (root, *descendants), joins = self._descend(self.table, node.path)
        query = sa.select().select_from(*descendants).where(*joins).correlate(root)
        return WalkOrigin([root, *descendants][-1], query, node.owners)

    @cached_property
    def under_open_hold(self) -> Test | None:
        """The test that an open hold protects a row, or None if that is true of every row that counts as held.

        Another tenant's hold or row, or a released hold's foreign key, also keeps a row. Use this only for counting.
        """
        nodes = self._graph.affected_nodes
        holders: list[Node | Owner] = [*nodes, *(owner for node in nodes for owner in node.owners)]
        sources = [protection for holder in holders for protection in holder.protections]
        compares_tenants = any(source.same_tenant or source.follows_row for source in sources)
        if not (compares_tenants or any(reference.is_hold for node in nodes for reference in node.references)):
            return None

        def has_open_hold(holder: Node | Owner, protection: Protection, row: FromClause) -> Test:
            if column := protection.same_tenant:
                protection = replace(protection, tenant=protection.tenant or TenantPath((), column), same_tenant=None)
            return or_(*self._held(holder, replace(protection, follows_row=False), row))

        tests = []
        for node in nodes:
            row = self._row_of(node)
            tests += [self._any_descendant(node, row, has_open_hold(node, source, row)) for source in node.protections]
            tests += [test for _, _, test in self._live_tenantless_tests(node)]
        if origins := [self._origin(node) for node in nodes if node.owners]:
            tests.append(any_held_owner(self._graph, origins, has_open_hold))
        return or_(*tests)

    def _row_of(self, node: Node) -> FromClause:
        table = self._graph.table(node.table) if node.path else self.table
        # The same table, or its namesake in another schema, would hide the swept table from subqueries.
        hides_root = node.path and last_name(node.table) == last_name(self._graph.root.table)
        return table.alias() if hides_root else table

    def _add_hold_tests(self, node: Node, row: FromClause) -> None:
        for protection in node.protections:
            tests = self._held(node, protection, row)
            if node.path:
                tests = [self._any_descendant(node, row, or_(*tests))]
            self.held += tests
            self._direct_sources.append((node, protection, or_(*tests)))
        for owner, protection, test in self._live_tenantless_tests(node):
            self.held.append(test)
            self._direct_sources.append((owner, protection, test))

    def _add_node_tests(self, node: Node) -> None:
        """Add the SQL conditions under which legal holds, retention or references in one table keep a swept row."""
        row = self._row_of(node)
        self._add_hold_tests(node, row)
        if node.retentions:
            self.blocked.append((node.table, self._any_descendant(node, row, self._is_retained(node, row))))
        for link in (child.path[-1] for child in (*node.children, *node.set_null)):
            # A row that is a child in only some zones may be neither deleted nor orphaned, so its parent waits.
            if (in_any := self._graph.link_where(link, "OR")) != link.where:
                is_disputed = condition(f"({in_any}) AND ({self._graph.link_where(link, 'AND')}) IS NOT TRUE")
                disputed = filtered_alias(self._graph.table(link.table), is_disputed)
                test = any_row(disputed, join_condition(link, disputed, row))
                self.blocked.append((link.table, self._any_descendant(node, row, test)))
            self._add_respelled_test(node, row, link, in_any)
        for reference in node.references:
            test = self._any_descendant(node, row, self._is_referenced(reference, row))
            if reference.is_hold:
                self.held.append(test)
            else:
                self.blocked.append((reference.link.table, test))
                self._add_respelled_test(node, row, reference.link, None, reference)
        for link in blocking_links(self._graph, node):
            if archive := self._graph.archives.get(link.table):
                test = has_archived_referrer(self._graph, archive, link, row)
                self.blocked.append((f"archived {link.table}", self._any_descendant(node, row, test)))

    def _add_respelled_test(
        self, node: Node, row: FromClause, link: TableLink, where: str | None, reference: Reference | None = None
    ) -> None:
        """Keep a row to which another spelling of its key refers. The referring row is neither changed nor orphaned."""
        if link in self._graph.respelled_links:
            rows = filtered_alias(self._graph.table(link.table), condition(where))
            test = respelled_referrer(
                self._graph, link, rows, row, *(self._survival_tests(reference, rows) if reference else ())
            )
            self.blocked.append((f"{link.table} with a respelled key", self._any_descendant(node, row, test)))

    def _tenantless_tests(self, node: Node) -> Iterator[tuple[Owner, Protection, Test]]:
        """Yield the tests that the batch has no tenant, and an inherited source holds a whole tenant.

        Such rows may have been that tenant's, but have lost the reference by which they would inherit its hold.
        """
        sources = {
            (owner.table, protection, self._graph.is_whole_tenant(owner)): owner
            for owner in (node.owners if self._graph.tenant else ())
            for protection in owner.protections
            if isinstance(protection.holds, Holds)
        }
        for (_, protection, _), owner in sources.items():
            yield owner, protection, and_(self.tenant.is_(None), holds.any_tenant_held(self._graph, owner, protection))

    def _live_tenantless_tests(self, node: Node) -> Iterator[tuple[Owner, Protection, Test]]:
        for owner, protection, test in self._tenantless_tests(node) if self._graph.policy.sweeps_without_tenant else ():
            yield owner, protection, self._any_descendant(node, self._row_of(node), test)

    def archived_row_tests(self, node: Node, row: FromClause, unknown_columns: set[str]) -> Iterator[Test]:
        """Yield the SQL conditions under which an archived row of ``node`` is held, directly or through a live owner.

        If holds identify rows by one of the ``unknown_columns``, each open hold of the tenant protects the row.
        """
        sources: list[tuple[Protection, Test]] = [(protection, sa.true()) for protection in node.protections]
        for protection, link in node.parent_key_protections():
            keys = [row.c[name] for name in protection.names if name not in unknown_columns]
            is_set = (key.is_not(None) if protection.names[1:] else ~is_blank(key) for key in keys)
            sources.append((protection, and_(evaluate_on_row(self._graph.link_where(link, "OR"), row), *is_set)))
        for protection, applies in sources:
            source = protection.holds
            if isinstance(source, Holds) and unknown_columns.intersection(protection.names):
                source = replace(source, object=None)
            # The sweep has already compared the row's tenant with the batch's.
            for test in self._held(node, replace(protection, holds=source, same_tenant=None), row):
                yield and_(applies, test)
        yield from (test for _, _, test in self._tenantless_tests(node))
        if node.owners:
            yield any_held_owner(self._graph, [WalkOrigin(row, sa.select().correlate(row), node.owners)], self.is_held)

    def _held(self, node: Node | Owner, protection: Protection, row: FromClause) -> list[Test]:
        """Return the SQL conditions under which one legal hold source protects a row. Any one is sufficient."""
        if protection.same_tenant is None:
            return holds.held(self._graph, node, protection, row, self.tenant_of(row, protection.tenant, fold=True))
        # The row also counts as held if its tenant, in the column ``same_tenant``, differs from the batch's.
        row_tenant = self.tenant_of(row, protection.tenant or TenantPath((), protection.same_tenant), fold=True)
        tenant = normalized_id_sql(self.tenant)
        return [*holds.held(self._graph, node, protection, row, tenant), row_tenant.is_distinct_from(tenant)]

    def is_held(self, owner: Owner, protection: Protection, row: FromClause) -> Test:
        """Build the SQL condition that a legal hold from ``protection``, a hold table or flag, applies to ``row``.

        ``row`` is in the table of ``owner``, whose legal holds also protect the rows that it owns.
        """
        return or_(*self._held(owner, protection, row))

    def any_owner_held(self, owner: Owner, protection: Protection) -> Test:
        """Test whether a source holds any row of an owner's table that may belong to the batch's tenant."""
        rows, path = self._graph.table(owner.table).alias(), self._graph.tenant_path_of(owner, protection)
        source = protection.holds
        if isinstance(source, Holds) and path and not path.links and protection.names == (path.column,):
            source = replace(source, tenant=source.tenant or as_tuple(source.object)[0])  # the object is a tenant
        if isinstance(source, Holds) and source.tenant and protection.tenant in (None, path):  # outlives the owner
            return self.is_held(owner, Protection(replace(source, object=None), (), protection.unit, None), rows)
        has_other_tenant = self.tenant_of(rows, path, fold=True) != normalized_id_sql(self.tenant)
        is_held = self.is_held(owner, replace(protection, same_tenant=None), rows)
        return any_row(rows, is_not_true(has_other_tenant), is_held)

    def _is_retained(self, node: Node, row: FromClause) -> Test:
        """Build the SQL condition that a child row must be kept under its own table's retention policies.

        It is true if no such policy selects the row, or if the row has not expired under one that does. A row without a
        valid age never expires. A child in its parent's own table needs no other policy to select it.
        """
        is_selected = or_(*(self._is_selected(retention.policy, row, "AND") for retention in node.retentions))
        tests = [] if node.is_in_parent_table else [is_not_true(is_selected)]
        for retention in node.retentions:
            policy = retention.policy
            expired = self._has_expired(policy, node.table, row, retention.tenant)
            tests.append(and_(func.coalesce(self._is_selected(policy, row, "OR"), sa.false()), is_not_true(expired)))
        return or_(*tests)

    def _has_expired(self, policy: RetentionPolicy, table: str, row: FromClause, tenant: TenantPath | None) -> Test:
        """Test whether a row has a valid age, and has outlived the period that a policy gives its tenant."""
        cutoff = self.cutoff(policy.periods, self.tenant_of(row, tenant), AS_OF - bigint(policy.keep_us))
        has_time = is_at_or_after(self._graph.age(policy, table, row), policy.unit, EARLIEST)
        return and_(has_time, self._graph.is_older(policy, table, row, cutoff))

    def _is_selected(self, policy: RetentionPolicy, row: FromClause, joiner: Literal["AND", "OR"]) -> Test:
        """Test whether a row matches a policy's ``where`` in all (AND) or any (OR) of the zones of its times."""
        return evaluate_on_row(self._graph.in_zones(policy.where, row, self._graph.zones(policy.timezone), joiner), row)

    def _is_referenced(self, reference: Reference, row: FromClause) -> Test:
        """Build the SQL condition that ``row`` is referenced by another row that would not be deleted along with it."""
        table = self._graph.table(reference.link.table)
        # ``reference.unless`` lists the tables whose rows are deleted in time, and so do not block the deletion.
        child_filters = {node: node.path[-1].where for node in reference.unless if node.path and node.path[-1].where}
        labels = {
            node: condition(where).label(f"{number}matches")
            for number, (node, where) in enumerate(child_filters.items())
        }
        referrer = sa.select(table, *labels.values()).subquery() if labels else table.alias()
        survival_tests = list(self._survival_tests(reference, referrer))
        for node in reference.unless:
            matches = referrer.c[labels[node].name] if node in labels else sa.true()
            survival_tests.append(is_not_true(and_(matches, self._descends_from_root(node, referrer))))
        return any_row(referrer, join_condition(reference.link, referrer, row), *survival_tests)

    def _survival_tests(self, reference: Reference, referrer: FromClause) -> Iterator[Test]:
        """Yield the tests that other deletions leave a referring row. A batch counts on none."""
        return iter(())

    def not_held_conditions(self, node: Node, row: FromClause) -> Iterator[Test]:
        """Yield the tests that a row is not held by its own columns."""
        for protection in node.protections:
            if isinstance(protection.holds, RowHold):
                yield ~holds.has_hold_flag(protection.holds, row, protection.unit, self._graph)

    # Paths from the root to a node

    def _descend(self, top: FromClause, links: Sequence[TableLink]) -> tuple[list[FromClause], list[Test]]:
        """Follow ``links`` from table ``top`` to its descendants, and return the tables and their join conditions."""
        tables, joins = [top], []
        for link in links:
            tables.append(filtered_alias(self._graph.table(link.table), condition(link.where)))
            joins.append(join_condition(link, tables[-1], tables[-2]))
        return tables, joins

    def _exists_in_descendants(self, tables: Sequence[FromClause], *tests: Test) -> Test:
        """Combine ``tests`` with AND, in an EXISTS over the descendant tables if any follow the swept table."""
        if len(tables) == 1:
            return and_(*tests)
        return sa.exists(with_planner_fence(sa.select(1).where(*tests).correlate_except(*tables[1:])))

    def _any_descendant(self, node: Node, row: FromClause, test: Test) -> Test:
        """Build the SQL condition that a swept row has a descendant in ``node``'s table that satisfies ``test``.

        If ``node`` is the swept table itself, return ``test`` unchanged.
        """
        if not node.path:
            return test
        *upper_links, link = node.path
        tables, joins = self._descend(self.table, upper_links)
        return self._exists_in_descendants(
            tables, *joins, any_row(row, join_condition(link, row, tables[-1]), evaluate_on_row(link.where, row), test)
        )

    def has_descendants(self, node: Node) -> Test:
        """Test whether any row of ``node`` belongs to the swept row."""
        return self._any_descendant(node, self._row_of(node), sa.true())

    def _descends_from_root(self, node: Node, row: FromClause) -> Test:
        """Build the SQL condition that ``row`` is the current row of the swept table, or descends from it."""
        if not node.path:
            return and_(*(row.c[name] == self.table.c[name] for name in self._graph.key))
        tables, joins = self._descend(self.table, node.path[:-1])
        return self._exists_in_descendants(tables, *joins, join_condition(node.path[-1], row, tables[-1]))

    def descends_from(self, node: Node, row: FromClause, roots: Test | FromClause, *, lock_path: bool = False) -> Test:
        """Build the SQL condition that ``row`` descends from ``roots``: swept rows, or a test that selects them.

        The ``where`` option of ``node`` itself is not applied. With ``lock_path``, the condition locks any late rows
        between the two, so that they cannot move to another parent after losing their children.
        """
        *upper_links, link = node.path
        if not isinstance(roots, FromClause):
            referred = (self.table.c[name] for name in node.path[0].referred)
            roots = sa.select(*referred).where(roots).correlate(None).subquery()
        tables, joins = self._descend(roots, upper_links)
        if lock_path and self._graph.is_postgres and not all(upper.enforced for upper in upper_links):
            query = sa.select(*(tables[-1].c[name] for name in link.referred)).where(*joins).correlate(None)
            parents = query.with_for_update().cte(nesting=True)
            # FOR UPDATE skips rows that the statement or its triggers have changed. Counting takes all locks first.
            count = sa.select(func.count()).select_from(parents).correlate(None).scalar_subquery()
            return among(column_pairs(link, row, parents), count > 0)
        return among(column_pairs(link, row, tables[-1]), *joins)

    # Tenants

    def tenant_column(self) -> sa.ColumnClause[Any]:
        """Return the column that stores the tenant ID, which is in the table being cleaned up or in an ancestor."""
        path = self._graph.tenant
        assert path is not None
        return self._graph.table(path.links[-1].parent if path.links else self._graph.root.table).c[path.column]

    def _ascend(self, row: FromClause, path: TenantPath) -> tuple[list[FromClause], list[Test]]:
        """Return aliases of the parent tables that lead from ``row`` to its tenant, and their join conditions."""
        tables: list[FromClause] = [self._graph.table(link.parent).alias() for link in path.links]
        return tables, list(map(join_condition, path.links, [row, *tables], tables))

    def tenant_of(self, row: FromClause, path: TenantPath | None, *, fold: bool = False) -> ColumnElement[Any]:
        """Build the SQL expression for a row's tenant, following the foreign keys in ``path``.

        Without a path, use the tenant of the current batch. ``fold`` normalises the result and converts it to lower
        case.
        """
        tables, joins = ([], []) if path is None else self._ascend(row, path)
        tenant = self.tenant if path is None else [row, *tables][-1].c[path.column]
        if fold:  # folding repeats its argument, so it belongs inside the subquery
            tenant = normalized_id_sql(tenant)
        return sa.select(tenant).where(*joins).correlate_except(*tables).scalar_subquery() if tables else tenant

    def owned_by(self, tenant: ColumnElement[Any]) -> Test:
        """Test whether the root row belongs to a tenant."""
        path = self._graph.tenant
        if path is None or not path.links:
            return sa.true() if path is None else self.table.c[path.column] == tenant
        tables, joins = self._ascend(self.table, path)
        columns, referred = zip(*column_pairs(path.links[0], self.table, tables[0]), strict=True)
        parents = sa.select(*referred).correlate_except(*tables).where(*joins[1:], tables[-1].c[path.column] == tenant)
        return sa.tuple_(*columns).in_(with_planner_fence(parents) if joins[1:] else parents)

    def cutoff(
        self, periods: Tenants | None, tenant: ColumnElement[Any], default: ColumnElement[int]
    ) -> ColumnElement[int]:
        """Build the SQL expression for the time before which a tenant's rows have expired.

        It is ``default`` if the tenant has no period of its own, and ``INVALID_CUTOFF`` if that period is invalid.
        """
        if periods is None or periods.keep is None:
            return default
        tenants, own_cutoff = self._tenant_cutoffs(periods, periods.keep)
        name, period = tenants.c[periods.column], tenants.c[periods.keep]
        cutoff = sa.case((period.is_(None), default), else_=own_cutoff)
        earliest = sa.select(func.min(cutoff)).select_from(tenants).correlate_except(tenants)
        # The exact comparison uses the index. The second one runs only if the first finds no row.
        matches = (columns_equal(name, tenant), normalized_id_sql(name) == normalized_id_sql(tenant))
        return func.coalesce(
            *(earliest.where(tenant_match).scalar_subquery() for tenant_match in matches),
            default,
            type_=sa.BigInteger(),
        )

    def _tenant_cutoffs(self, periods: Tenants, column: str) -> tuple[FromClause, ColumnElement[int]]:
        """Return the table of tenants, and the cutoff for the period in its ``column``."""
        tenants = self._graph.table(periods.table).alias()
        return tenants, period_cutoff(tenants.c[column], periods.unit, AS_OF, periods.forever)
