"""A policy resolved against a live schema: the tables that a deletion reaches, and the rules that protect their rows.

The swept table is the root of a tree. Declared children and cascading foreign keys are its branches, so a table appears
once for each path that leads to it. Any other foreign key into the tree is a reference, which blocks the deletion.
Each node also lists its owners: the tables above it, inside or outside the tree, whose legal holds protect its rows.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, Final, Literal, NamedTuple

import sqlalchemy as sa
from sqlalchemy.types import TypeEngine

from redrive.sweeps.archive_storage.archive_relation import ArchivedTable
from redrive.sweeps.database.columns import Types, evaluate_on_row, table_clause, untyped
from redrive.sweeps.database.guard import ANY_TENANT, NarrowedGuard, PeriodGuard
from redrive.sweeps.database.times import is_before
from redrive.sweeps.database.zones import (
    ANY_ZONE,
    UTC_ONLY,
    Zones,
    in_session_zone,
    lacks_zone,
    local_clock_copies,
    reads_local_time,
)
from redrive.sweeps.policies.omissions import OMITS
from redrive.sweeps.policies.policy import (
    REFLECTED,
    Child,
    Holds,
    RetentionPolicy,
    RowHold,
    as_tuple,
    format_terms,
    last_name,
)

HoldTimezones = Mapping[Holds | RowHold, tuple[str | None, ...]]
"""The ``timezone`` options of each hold source's policies, by its :func:`time_options`, unless all are unset."""
_KEEPS_CHILDREN: Final = f"{REFLECTED}keeps unexpired children"
"""A term without meaning in the descriptions of some sweeps that 0.7.0 to 1.0.0rc1 began."""
OWN_TENANTS: Final = f"{REFLECTED}matches children by their own tenants"
"""A term in the description of a sweep that may delete rows which 0.8.0 counted as held."""


@dataclass(frozen=True, slots=True)
class TableLink:
    """Rows of ``table`` that match ``where`` refer by ``columns`` to the ``referred`` columns of ``parent``."""

    table: str
    columns: tuple[str, ...]
    parent: str
    referred: tuple[str, ...]
    where: str | None = None
    enforced: bool = field(default=True, compare=False)
    """Whether a foreign key backs the link. If so, locking a parent row prevents new rows from referring to it."""
    cleared: tuple[str, ...] = field(default=(), compare=False)
    """The ``columns`` that a batch sets to NULL before it deletes the parent row, for a ``set_null`` child."""
    has_partial_key: bool = field(default=False, compare=False)
    """Whether a foreign key backs the link for only some rows, such as those of one partition."""

    @property
    def pairs(self) -> list[tuple[str, str]]:
        """Each column with the column that it refers to."""
        return list(zip(self.columns, self.referred, strict=True))


@dataclass(frozen=True, slots=True)
class TenantPath:
    """The location of a row's tenant: follow ``links`` from child to parent, then read ``column``."""

    links: tuple[TableLink, ...]
    column: str

    @property
    def steps(self) -> tuple[OwnerStep, ...]:
        """One step for each link."""
        return tuple(OwnerStep((link,)) for link in self.links)


@dataclass(frozen=True, slots=True)
class Protection:
    """A legal hold table or on-row hold that protects the rows of one table in a sweep."""

    holds: Holds | RowHold
    names: tuple[str, ...]
    """The node's columns that a hold's ``object`` refers to."""
    unit: str | None
    tenant: TenantPath | None
    """Set if the row's tenant may differ from the batch's tenant."""
    same_tenant: str | None = None
    """A column that must contain the batch's tenant. Otherwise the guard misses the row, which then counts as held.

    It is at the end of ``tenant`` if that is set, and on the row itself otherwise.
    """
    follows_row: bool = False
    """Whether ``names`` identify a row among all tenants', so that its holds still apply after it changes tenant."""

    def is_matched_by(self, link: TableLink) -> bool:
        """Return whether a reference to a protected row contains all the values by which holds name that row."""
        return bool(self.names) and set(self.names) <= set(link.referred)


@dataclass(frozen=True, slots=True)
class OwnerStep:
    """One step from a row to its owners: a link to another table, or all links within the row's own table."""

    links: tuple[TableLink, ...]
    recursive: bool = False
    """Whether the links stay within one table, and are followed to any depth."""

    @property
    def parent(self) -> str:
        """The owners' table."""
        return self.links[0].parent


@dataclass(frozen=True, slots=True)
class Owner:
    """The rows that own a node's rows by one path, and the legal holds that they pass down."""

    path: tuple[OwnerStep, ...]
    protections: tuple[Protection, ...]

    @property
    def table(self) -> str:
        """The table at the end of the path."""
        return self.path[-1].parent


class InheritedHold(NamedTuple):
    """A hold source on the table ``owner`` that also protects rows of ``table``, through their ``columns``."""

    table: str
    columns: tuple[str, ...]
    owner: str
    holds: Holds | RowHold

    def __str__(self) -> str:
        return f"{self.table}.{', '.join(self.columns)} inherits holds from {self.owner} ({self.holds})"


class TenantColumns(NamedTuple):
    """The columns that contain the tenant in a hold table, and in the rows that it protects."""

    of_hold: str
    of_row: str


class UnlinkedRead(NamedTuple):
    """A table that the policy's ``where`` or ``age`` reads, without a known reference to protect its archived rows."""

    option: str
    table: str
    names: tuple[str, ...]
    """The names under which its rows can be archived."""
    remedy: str


@dataclass(frozen=True, slots=True)
class Retention:
    """A policy of a child's own table. The child blocks its parent until it expires under its table's policies."""

    policy: RetentionPolicy
    tenant: TenantPath | None
    """Set if the policy has per-tenant periods and the row's tenant may differ from the batch's tenant."""


class Release(NamedTuple):
    """A policy that deletes the rows of a referring table, which ``path`` leads to from the policy's own ``table``."""

    policy: RetentionPolicy
    table: str
    path: tuple[TableLink, ...]
    tenant: TenantPath | None
    is_mutual: bool
    """Whether that policy's rows can in turn be blocked by the swept rows."""


@dataclass(eq=False, slots=True)
class Reference:
    """A link whose rows prevent the deletion of the row that they refer to."""

    link: TableLink
    is_hold: bool = False
    """Whether it comes from the row's hold table. The row then counts as held rather than blocked."""
    immediate: bool = False
    """Whether the database checks it after each row rather than after the statement."""
    deferred: bool = False
    """Whether the database checks it at commit, so that the order of deletions does not matter."""
    unless: list[Node] = field(default_factory=list)
    """Nodes that are deleted or cleared early enough. Their rows do not block the root row that they belong to."""


@dataclass(eq=False, slots=True)
class Node:
    """The rows of one table that are reached from the swept table by one path."""

    table: str
    path: tuple[TableLink, ...]
    """The links from the root down to this node."""
    declared: bool
    """False if the node was found by following ON DELETE CASCADE."""
    protections: list[Protection] = field(default_factory=list)
    retentions: list[Retention] = field(default_factory=list)
    references: list[Reference] = field(default_factory=list)
    children: list[Node] = field(default_factory=list)
    owners: list[Owner] = field(default_factory=list)
    altered: list[Node] = field(default_factory=list)
    """Rows that can be held, and whose reference to this node the database would reset or update."""
    incoming: list[TableLink] = field(default_factory=list)
    """The foreign keys and declared children by which an archived row can refer to a deleted row."""
    set_null: list[Node] = field(default_factory=list)
    """Rows whose reference to this node a batch clears. Those that can be held are also in ``altered``."""
    reset_key: tuple[str, ...] = ()
    """For a ``set_null`` child, the columns by which the archive identifies its rows, if there is an archive."""
    updated: list[Node] = field(default_factory=list)
    """All rows whose reference to this node is reset or updated, whether or not they can be held."""
    parts: frozenset[str] = frozenset()
    """The table with its partitions and inheriting tables."""

    @property
    def can_be_held(self) -> bool:
        """Whether any hold source protects these rows, directly or through an owner."""
        return bool(self.protections or self.owners)

    @property
    def keeps_other_tenants(self) -> bool:
        """Whether another tenant's row keeps its parent, although the hold table has no tenant column."""
        return any(
            protection.same_tenant and isinstance(protection.holds, Holds) and protection.holds.tenant is None
            for protection in self.protections
        )

    @property
    def is_in_parent_table(self) -> bool:
        """Whether these rows are children of rows in the same table, as reposts are."""
        return bool(self.path) and self.path[-1].table == self.path[-1].parent

    @property
    def can_gain_rows(self) -> bool:
        """Whether the path lacks a foreign key, so that locking it does not keep others from adding rows."""
        return not all(link.enforced for link in self.path)

    @property
    def can_gain_referrers(self) -> bool:
        """Whether a blocking reference is only declared, so that locking these rows does not keep out new referrers."""
        return not all(reference.link.enforced or reference.is_hold for reference in self.references)

    @property
    def must_leave_no_rows(self) -> bool:
        """Whether a child row that its deletion leaves may have lost its own children, or may yet cascade."""
        return bool(self.children or self.set_null or self.path[-1].has_partial_key)

    def parent_key_protections(self) -> Iterator[tuple[Protection, TableLink]]:
        """Yield the holds on a parent's key as holds on the link's own columns, which outlive the parent row."""
        for owner in self.owners:
            for link in owner.path[0].links if len(owner.path) == 1 else ():
                own_columns = {referred: column for column, referred in link.pairs}
                for protection in owner.protections:
                    if protection.is_matched_by(link):
                        names = tuple(own_columns[name] for name in protection.names)
                        yield replace(protection, names=names, tenant=None, same_tenant=None), link

    def walk(self) -> Iterator[Node]:
        """Yield this node and its descendants, parents first."""
        yield self
        for child in self.children:
            yield from child.walk()


@dataclass(frozen=True, eq=False)
class Graph:
    """Everything that statements need to know about a policy's tables."""

    policy: RetentionPolicy
    root: Node
    key: tuple[str, ...]
    """The policy's key, extended by the partition columns if it is unique only together with them."""
    unique: bool
    tenant: TenantPath | None
    deletion_order: list[Node]
    """The nodes below the root, in an order that satisfies their foreign keys."""
    nullified: list[TableLink]
    """References that are reset when a row is deleted, by the database or for a ``set_null`` child."""
    types: Mapping[str, Types]
    is_postgres: bool
    expression_types: Mapping[tuple[str, str], TypeEngine[Any]] = field(default_factory=dict)
    """The types of ``age`` expressions, by table and SQL text."""
    deleted_tables: tuple[str, ...] = ()
    """The tables and partitions from which rows are deleted."""
    cascades: frozenset[tuple[str, str]] = frozenset()
    """The database's foreign keys with an ON DELETE action, read before the graph was built."""
    qualified_names: Mapping[str, str] = field(default_factory=dict)
    """The names that statements use on PostgreSQL, so that a dropped table is not replaced by another schema's."""
    archives: Mapping[str, ArchivedTable] = field(default_factory=dict)
    """The archived rows that can block a deletion, by table."""
    assumes_no_archive: bool = False
    """Whether archived rows could block a deletion, but no archive was installed when the schema was read."""
    altered_tables: tuple[str, ...] = ()
    """The tables whose references are reset or updated, whether or not their rows can be held."""
    has_row_addresses: bool = False
    """Whether the role can read the swept table's ``ctid``, and no partitions or inheriting tables repeat it."""
    has_small_hold_tables: bool = False
    """Whether reading the swept table's hold tables in full is faster than searching them for each row of a batch."""
    hold_timezones: HoldTimezones = field(default_factory=dict)
    zone_independent_sql: frozenset[str] = frozenset()
    """The conditions and ``age`` expressions that PostgreSQL's catalog shows to read no time without a zone."""
    has_own_child_tenants: bool = False
    """Whether a child's holds are matched by another kind of tenant, such as a project within an organisation."""
    has_subqueries: bool = False
    """Whether the SQL that selects rows on PostgreSQL may read other rows, directly or through a function."""
    lacks_lock_privileges: bool = False
    """Whether the role may not take the locks for subqueries. A second connection then repeats a batch's tests."""
    unlinked_reads: tuple[UnlinkedRead, ...] = ()
    """The tables that must have no archived rows while the policy deletes."""
    releases: Mapping[str, list[Release]] = field(default_factory=dict)
    """The policies that delete the rows whose references block a deletion, by those rows' table."""
    may_lack_tenant: bool = False
    """Whether the schema allows a swept row to have no tenant."""
    has_tenant_table: bool = False
    """Whether ``via`` leads to a table with one row for each tenant."""
    respelled_links: Mapping[TableLink, bool] = field(default_factory=dict)
    """The links whose rows may spell their parent's key differently, and whether an index finds those rows."""

    def is_whole_tenant(self, owner: Owner) -> bool:
        """Return whether an owner is the tenant's own row, or owns that row."""
        tenant = self.tenant
        return tenant is not None and any(
            link.columns == (tenant.column,) or (self.has_tenant_table and link.parent == tenant.links[-1].parent)
            for step in owner.path
            for link in step.links
        )

    def tenant_path_of(self, owner: Owner, protection: Protection) -> TenantPath | None:
        """Return the path from an owner to a tenant of the policy's kind, or None if the schema shows none."""
        tenant, link = self.tenant, owner.path[-1].links[0]
        if tenant is None:
            return None
        if protection.same_tenant:
            return protection.tenant or TenantPath((), protection.same_tenant)
        if link in tenant.links:
            return TenantPath(tenant.links[tenant.links.index(link) + 1 :], tenant.column)
        if link.columns == (tenant.column,):
            return TenantPath((), link.referred[0])
        has_column = tenant.column in self.types[owner.table] and link.referred != (tenant.column,)
        return TenantPath((), tenant.column) if has_column else None

    def nullable_key(self, not_null_columns: set[str]) -> list[str]:
        """Return the key columns that can be NULL, except the tenant and the age, without which no row is selected."""
        tenant = None if self.policy.sweeps_without_tenant else self.policy.tenant
        return sorted(set(self.key) - not_null_columns - {tenant, self.policy.age})

    def age_type(self, policy: RetentionPolicy, table: str) -> TypeEngine[Any]:
        """Return the type of a policy's ``age`` in one of the tables."""
        return self.expression_types[table, policy.age] if policy.age_is_expression else self.types[table][policy.age]

    def age(self, policy: RetentionPolicy, table: str, row: sa.FromClause) -> sa.ColumnElement[Any]:
        """Return a row's age under a policy. An expression does not add ``row`` to the FROM clause."""
        return (
            evaluate_on_row(policy.age, row, self.age_type(policy, table))
            if policy.age_is_expression
            else row.c[policy.age]
        )

    def zones(self, *declared: str | None) -> Zones:
        """Return the zones that a time without one may be in, given the ``timezone`` of each policy that reads it."""
        return tuple(dict.fromkeys(zone for name in declared for zone in ((name,) if name else ANY_ZONE)))

    def age_lacks_zone(self, policy: RetentionPolicy, table: str) -> bool:
        """Return whether a policy's ``age`` is a time without a zone, or may be computed from one."""
        row = self.table(table)
        if policy.age_is_expression and reads_local_time(policy.age, row):
            return True
        return policy.unit is None and lacks_zone(self.age(policy, table, row))

    def age_zones(self, policy: RetentionPolicy, table: str) -> Zones:
        """Return the zones in which to read a policy's ``age``. An expression may have converted its times to UTC."""
        zones = self.zones(policy.timezone, "UTC") if policy.age_is_expression else self.zones(policy.timezone)
        return zones if zones != UTC_ONLY and self.age_lacks_zone(policy, table) else UTC_ONLY

    def declared_hold_zones(self, holds: Holds | RowHold) -> tuple[str | None, ...]:
        """Return the ``timezone`` options of the policies that declare a hold source with the same times."""
        return self.hold_timezones.get(time_options(holds), (None,))

    def hold_zones(self, holds: Holds | RowHold) -> Zones:
        """Return the zones in which to read the times of a hold source."""
        return self.zones(*self.declared_hold_zones(holds))

    def declared_link_zones(self, link: TableLink) -> tuple[str | None, ...]:
        """Return the ``timezone`` options of the policies that declare a child with the link's ``where``."""
        policies = [policy for policy in (self.policy, *self.policy.peers) if _has_child_where(policy, link.where)]
        return tuple(policy.timezone for policy in policies or [self.policy])

    def user_sql(self) -> list[tuple[str, str, tuple[str | None, ...]]]:
        """Return the table, text and declared zones of each condition and ``age`` expression."""
        texts: list[tuple[str, str | None, tuple[str | None, ...]]] = []
        for node in self.affected_nodes:
            for policy in [rule.policy for rule in node.retentions] if node.path else [self.policy]:
                age = policy.age if policy.age_is_expression else None
                texts += [(node.table, sql, (policy.timezone,)) for sql in (policy.where, age)]
            holders: list[Node | Owner] = [node, *node.owners]
            for holder in holders:
                for holds in (protection.holds for protection in holder.protections):
                    table = holds.table if isinstance(holds, Holds) else holder.table
                    texts.append((table, holds.where, self.declared_hold_zones(holds)))
        links = [*(link for node in self.nodes for link in (*node.path, *node.incoming)), *self.owner_links]
        texts += [(link.table, link.where, self.declared_link_zones(link)) for link in links if link.where]
        return [(table, sql, declared) for table, sql, declared in dict.fromkeys(texts) if sql]

    def in_zones(self, where: str | None, row: sa.FromClause, zones: Zones, joiner: Literal["AND", "OR"]) -> str | None:
        """Join a condition with its readings in ``zones``. Choose the ``joiner`` that deletes less.

        The original always remains, so that indexes apply and no zone deletes more than UTC does.
        """
        if where is None:
            return None
        copies = local_clock_copies(where, row, zones)
        copies += [in_session_zone(where, zone) for zone in self._session_zones(where, zones)]
        return f" {joiner} ".join(f"({sql}\n)" for sql in (where, *copies)) if copies else where

    def link_where(self, link: TableLink, joiner: Literal["AND", "OR"]) -> str | None:
        """Return the condition that a link's ``where`` holds in all (AND) or any (OR) of its zones."""
        return link.where and self.in_zones(
            link.where, self.table(link.table), self.zones(*self.declared_link_zones(link)), joiner
        )

    def is_older(
        self, policy: RetentionPolicy, table: str, row: sa.FromClause, cutoff: sa.ColumnElement[int]
    ) -> sa.ColumnElement[bool]:
        """Test whether a row's age is before ``cutoff`` in every zone that it may be in."""
        age = self.age(policy, table, row)
        tests = [is_before(age, policy.unit, cutoff, self.age_zones(policy, table))]
        for zone in self._session_zones(policy.age, self.zones(policy.timezone)) if policy.age_is_expression else ():
            type_name = "bigint" if policy.unit else str(age.type) if lacks_zone(age) else "timestamptz"
            local_age = evaluate_on_row(in_session_zone(policy.age, zone, type_name), row, age.type)
            tests.append(is_before(local_age, policy.unit, cutoff, (zone,) if lacks_zone(age) else UTC_ONLY))
        return sa.and_(*tests)

    def _session_zones(self, sql: str, zones: Zones) -> list[str]:
        return [zone for zone in zones if zone != "UTC" and self.is_postgres and sql not in self.zone_independent_sql]

    def table(self, name: str, columns: Iterable[str] | None = None) -> sa.TableClause:
        """Build a new clause for one of the tables, by default with all its columns."""
        types = self.types[name] if columns is None else {column: self.types[name][column] for column in columns}
        name = self.qualified_names.get(name, name)
        return table_clause(name, types if self.is_postgres else untyped(types))

    @cached_property
    def nodes(self) -> list[Node]:
        """All nodes, parents first."""
        return list(self.root.walk())

    @property
    def has_dependents(self) -> bool:
        """Whether removing a swept row can delete other rows, or reset their references."""
        return bool(self.deletion_order or self.nullified)

    @cached_property
    def affected_nodes(self) -> list[Node]:
        """The nodes of all tables that a sweep changes and must check for legal holds, starting with :attr:`nodes`.

        The rest are tables that can have legal holds and whose foreign keys the database would reset or update.
        """
        return [*self.nodes, *(altered for node in self.nodes for altered in node.altered)]

    @cached_property
    def inherited_holds(self) -> list[InheritedHold]:
        """The legal holds that changed rows inherit from their owners: the rows that they refer to, at any depth."""
        sources = (
            InheritedHold(node.table, link.columns, owner.table, protection.holds)
            for node in self.affected_nodes
            for owner in node.owners
            for link in owner.path[0].links
            for protection in owner.protections
        )
        return list(dict.fromkeys(sources))

    @cached_property
    def owner_links(self) -> list[TableLink]:
        """The foreign keys that a batch follows to check inherited legal holds.

        They lead from each changed row to its owners (the rows that it refers to), and on to the owners' tenants.
        """
        owners = [owner for node in self.affected_nodes for owner in node.owners]
        links = [link for owner in owners for step in owner.path for link in step.links]
        links += [link for owner in owners for path in self.tenant_paths(owner) for link in path.links]
        return list(dict.fromkeys(links))

    @cached_property
    def guards(self) -> list[Holds]:
        """The legal hold and retention period tables that need a trigger, so that writes to them wait for a running
        batch.

        If an entry has a ``tenant`` column, a write waits only for that tenant's batches.
        """
        guards: list[Holds] = []
        for node in self.affected_nodes:
            holders: list[Node | Owner] = [node, *node.owners]
            for holder, protection in ((rows, source) for rows in holders for source in rows.protections):
                if not isinstance(protection.holds, Holds):
                    continue
                if columns := self.narrowing_columns(holder, protection):
                    table = protection.holds.table
                    guards += [NarrowedGuard(table, tenant=name) for name in (columns.of_hold, ANY_TENANT)]
                else:
                    any_tenant = protection.tenant and not protection.same_tenant
                    guards.append(
                        self._guard_for(protection.holds.table, None if any_tenant else protection.holds.tenant)
                    )
                    if self.policy.sweeps_without_tenant:  # every tenant's holds apply to those rows
                        guards.append(self._guard_for(protection.holds.table, None))
            for rule in node.retentions if node.path else [Retention(self.policy, None)]:
                if periods := rule.policy.periods:
                    guard = self._guard_for(periods.table, None if rule.tenant else periods.column)
                    guards.append(
                        PeriodGuard(
                            guard.table,
                            tenant=guard.tenant,
                            columns=(periods.column, *as_tuple(periods.keep)),
                            condition_columns=self._condition_columns(guard.table),
                        )
                    )
        return list(dict.fromkeys(guards))

    def narrowing_columns(self, holder: Node | Owner, protection: Protection) -> TenantColumns | None:
        """Return the columns by which a hold source can be guarded per tenant, although any tenant's hold may apply.

        A batch compares each owner's column with its own tenant as it locks the owner, and widens its guard if they
        differ. A policy's ``function`` is excluded, because it deletes late rows whose owners were never locked.
        """
        holds, path, policy = protection.holds, protection.tenant, self.policy
        has_tenant = self.tenant is not None and not policy.sweeps_without_tenant
        if not (self.is_postgres and has_tenant and policy.function is None and isinstance(holds, Holds)):
            return None
        if holds.tenant is None:
            columns = self._tenant_object_columns(holder.table, holds, protection.names)
        else:
            columns = TenantColumns(holds.tenant, path.column) if path and not path.links else None
        if columns is None or self._guard_for(holds.table, columns.of_hold).tenant is None:
            return None
        is_batch_tenant = not holder.path and self.tenant == TenantPath((), columns.of_row)
        return columns if isinstance(holder, Owner) or is_batch_tenant else None

    def _tenant_object_columns(self, table: str, holds: Holds, names: tuple[str, ...]) -> TenantColumns | None:
        """Return the columns of a hold's ``object`` if it is the tenant, and both tables must spell it alike."""
        policies = (self.policy, *self.policy.peers)
        if not any((policy.tenant,) == names and holds in policy.all_holds for policy in policies):
            return None
        columns = TenantColumns(as_tuple(holds.object)[0], names[0])
        types = self.types[holds.table][columns.of_hold], self.types[table][columns.of_row]
        if any(getattr(column_type, "collation", None) for column_type in types):
            return None
        kinds = (sa.Integer, sa.Uuid, (sa.TEXT, sa.VARCHAR))
        return columns if any(all(isinstance(column_type, kind) for column_type in types) for kind in kinds) else None

    def _condition_columns(self, table: str) -> tuple[str, ...]:
        """Return the columns of ``table`` that are named in the conditions which are on that table or name it."""
        name, words = last_name(table).lower(), set[str]()
        for own_table, sql, _ in self.user_sql():
            sql_words = set(re.findall(r"\w+", sql.lower()))
            if name in sql_words or name == last_name(own_table).lower():
                words |= sql_words
        return tuple(column for column in self.types[table] if column.lower() in words)

    def _guard_for(self, table: str, tenant: str | None) -> Holds:
        """Describe a table whose writes must wait for running batches, per tenant if its tenant column allows."""
        # The trigger would lock a char(n) name with its padding, and batches lock it without.
        padded = self.is_postgres and tenant is not None and isinstance(self.types[table][tenant], sa.CHAR)
        return Holds(table, tenant=None if padded else tenant)

    @cached_property
    def locked_nodes(self) -> list[Node]:
        """The child tables and other referring tables whose rows a batch must lock, parents first.

        A concurrent change to these rows, such as a new legal hold, could make the deletion wrong.
        """
        # Rows whose references do not block a deletion, because they are deleted first.
        exempt = {
            exempt_node for node in self.nodes for reference in node.references for exempt_node in reference.unless
        }
        return [
            node
            for node in self.affected_nodes[1:]
            if node.can_be_held
            or node.retentions
            or node.references
            or node.children
            or node.altered
            or node.set_null
            or node in exempt
        ]

    @property
    def locks_for_subqueries(self) -> bool:
        """Whether a batch locks every row that it changes, and then repeats its subqueries."""
        return self.has_subqueries and not self.lacks_lock_privileges

    @cached_property
    def awaited_nodes(self) -> list[Node]:
        """The other nodes that a batch changes, if it must wait for their writers before it repeats a subquery.

        Otherwise a deletion or reset could wait for a transaction that makes ``where`` false, and then continue.
        """
        changed = (near for node in self.nodes for near in (*node.children, *node.updated))
        return [node for node in changed if node not in self.locked_nodes] if self.locks_for_subqueries else []

    @cached_property
    def rechecked_nodes(self) -> list[Node]:
        """The nodes that can gain a protected row despite a batch's locks, their parents, and any that gain referrers.

        Every other row was locked before its holds were tested, and a foreign key makes new rows wait for the batch.
        """
        if not self.is_postgres:
            return []
        has_late_rows = any(node.can_gain_rows for node in self.locked_nodes)
        nodes = dict.fromkeys([*self.affected_nodes, *(cleared for node in self.nodes for cleared in node.set_null)])
        return [
            node
            for node in nodes
            if node.can_gain_referrers
            or (has_late_rows and any(near.can_gain_rows for near in (node, *node.children, *node.set_null)))
        ]

    def rechecked_with(self, node: Node) -> list[Node]:
        """Return the :attr:`rechecked_nodes` whose tests a statement on ``node`` must repeat.

        They are the nodes whose rows it can change or cut off from the swept row, and the late rows above those. The
        tests of any other node are left to its own deletion and its parents', which roll back this statement too.
        """
        if node not in self.rechecked_nodes:
            return []
        reached = [node]
        for near in reached:
            same_rows = (other for other in self.rechecked_nodes if other.parts & near.parts)
            referrers = (exempt for reference in near.references for exempt in reference.unless)
            reached += {*near.children, *near.updated, *same_rows, *referrers}.difference(reached)
        paths_above = {near.path[:length] for near in reached for length in range(len(near.path))}
        return [
            other
            for other in self.rechecked_nodes
            if other in reached or (other.can_gain_rows and other.path in paths_above)
        ]

    @cached_property
    def late_nodes(self) -> list[Node]:
        """The nodes whose rows can arrive after a batch's first locks, and must be locked before they are changed."""
        nodes = list(self.locked_nodes)
        if self.policy.archive_us is not None:  # references are copied by one statement and reset by another
            parents = {link.parent for link in self.nullified}
            nodes += [near for node in self.nodes if node.table in parents for near in (node, *node.set_null)]
        return [node for node in dict.fromkeys(nodes) if self.is_postgres and node.can_gain_rows]

    def tenant_paths(self, node: Node | Owner) -> list[TenantPath]:
        """Return the foreign-key paths by which a batch looks up the tenant of a row in ``node``'s table."""
        paths = [protection.tenant for protection in node.protections]
        if isinstance(node, Node):
            paths += [retention.tenant for retention in node.retentions]
        return [path for path in dict.fromkeys(paths if node.path else [self.tenant, *paths]) if path]

    @cached_property
    def single_statement(self) -> bool:
        """Whether one statement can safely select and delete a batch.

        After waiting for a concurrent update, PostgreSQL re-evaluates conditions on the row itself but does not see
        changes to other tables. So no update may be able to change which rows of other tables matter.
        """
        if self.locks_for_subqueries:
            return False
        root = self.root
        is_plain_delete = (
            self.is_postgres and self.policy.deletes and self.policy.function is None and len(self.key) == 1
        )
        held_by_key = all(
            set(protection.names) <= set(self.key) and not protection.tenant for protection in root.protections
        )
        has_links = (
            root.children
            or root.set_null
            or any(not reference.is_hold for reference in root.references)
            or (self.tenant and self.tenant.links)
        )
        return is_plain_delete and held_by_key and not (has_links or root.owners or root.altered)

    def locked_tables(self) -> list[str]:
        """Return the tables in which batches lock rows, which requires the UPDATE privilege on PostgreSQL."""
        if self.single_statement:
            return []
        parent_tables = [
            link.parent for node in self.affected_nodes for path in self.tenant_paths(node) for link in path.links
        ]
        parent_tables += [link.parent for link in self.owner_links]
        nodes = [self.root, *self.locked_nodes, *self.awaited_nodes]
        return list(dict.fromkeys([*(node.table for node in nodes), *parent_tables]))

    @cached_property
    def subject(self) -> str:
        """A description of the policy's table, action and legal holds, stored with a sweep to detect policy changes.

        Unlike :attr:`RetentionPolicy.subject`, it includes the holds that were found by inspecting the schema.
        """
        policy = self.policy
        shared_sources = (*policy.others, *policy.child_sources)
        mentioned_terms = {_hold_term(source.table, source.holds) for source in shared_sources}
        mentioned_terms |= {_hold_term(policy.table, holds) for holds in policy.all_holds}
        terms = [policy.subject, *sorted(self._hold_terms - mentioned_terms)]
        if self.has_own_child_tenants:
            terms.append(OWN_TENANTS)
        terms += sorted(term for term, is_enforced in self._reference_terms.items() if not is_enforced)
        return "; ".join(terms)

    def can_continue_sweep(self, subject: str) -> bool:
        """Return whether this policy may continue a sweep that began under the policy description ``subject``.

        The policy must select the same rows for the same action, and still respect all of the original hold sources.
        """
        discovered_holds = {term for term in subject.partition(OMITS)[0].split("; ") if term.startswith(REFLECTED)}
        if self.has_own_child_tenants and OWN_TENANTS not in discovered_holds:
            return False
        known_terms = {*self._hold_terms, *self._reference_terms, _KEEPS_CHILDREN, OWN_TENANTS}
        return self.policy.may_do(subject) and discovered_holds <= known_terms

    @cached_property
    def _reference_terms(self) -> dict[str, bool]:
        """A description of each blocking reference, and whether even a worker without its declaration obeys it."""
        links = (reference.link for node in self.nodes for reference in node.references)
        return {
            f"{REFLECTED}{last_name(link.table)}({','.join(link.columns)})->{last_name(link.parent)}": link.enforced
            for link in links
        }

    @cached_property
    def _hold_terms(self) -> set[str]:
        """Return one text description for each direct or inherited legal hold source, to detect policy changes."""
        sources = [(node.table, protection.holds) for node in self.nodes for protection in node.protections]
        for node in self.affected_nodes[len(self.nodes) :]:
            sources += [(f"{node.table} reset", protection.holds) for protection in node.protections]
        for table, columns, owner, holds in self.inherited_holds:
            sources.append((f"{last_name(table)}({','.join(columns)}) owned by {last_name(owner)}", holds))
        return {_hold_term(table, holds) for table, holds in sources}


def time_options(holds: Holds | RowHold) -> Holds | RowHold:
    """Reduce a hold source to the options that can read times. Archives vary the others to widen a hold."""
    return (
        Holds(last_name(holds.table), released=holds.released, where=holds.where) if isinstance(holds, Holds) else holds
    )


def _has_child_where(parent: RetentionPolicy | Child, where: str | None) -> bool:
    return any(child.where == where or _has_child_where(child, where) for child in (*parent.children, *parent.set_null))


def _hold_term(table: str, holds: Holds | RowHold) -> str:
    """Format a table's legal hold source for the policy description that is stored with a sweep."""
    return f"{REFLECTED}{last_name(table)} {format_terms(holds)}"
