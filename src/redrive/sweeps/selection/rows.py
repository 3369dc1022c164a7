"""Statements that find, count and remove the expired rows of a policy's table.

Names are validated and quoted, and values are parameters. The only SQL text is the policy's own ``where`` and ``age``.
"""

import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property, wraps
from typing import Any, Final, NoReturn, Self

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection, and_, or_
from sqlalchemy.dialects.postgresql import aggregate_order_by, array

from redrive.errors import ConfigError
from redrive.sweeps.catalog.graph import Graph, Node
from redrive.sweeps.catalog.joins import Test, join_condition
from redrive.sweeps.catalog.periods import INVALID_CUTOFF
from redrive.sweeps.catalog.schema import read_schema
from redrive.sweeps.database import times
from redrive.sweeps.database.columns import (
    NUMBERS,
    TEXT,
    any_row,
    columns_equal,
    condition,
    evaluate_on_row,
    is_typed,
    parameter,
    read,
    without_length,
)
from redrive.sweeps.legal_holds.conditions import Conditions
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import ALL_ROWS, NO_TENANT, ExpiredRowCounts, Key, Scope, Value
from redrive.sweeps.selection.locks import RowLocks

_BYTES: Final = sa.LargeBinary()
_LIMIT: Final = sa.bindparam("1limit", type_=sa.Integer())
_CUTOFF: Final = sa.bindparam("1cutoff", type_=sa.BigInteger())
_FOR_SWEEP: Final = sa.bindparam("1for_sweep", type_=sa.Boolean())
_FALLBACK_CUTOFF: Final = sa.bindparam("1fallback", INVALID_CUTOFF, type_=sa.BigInteger())
_SINCE: Final = sa.bindparam("1since", type_=sa.BigInteger())
_FREE, _HELD = -2, -1
Asked = tuple[Any, dict[str, Any]]
"""A statement and its parameters, ready for ``execute``."""


def scope_shape(scope: Scope) -> tuple[bool, ...]:
    """Return which optional bounds are unset. Scopes of the same shape share their statements."""
    bounds = (scope.after, scope.upto, scope.since_at, scope.as_of)
    return (scope.tenant == NO_TENANT, *(bound is None for bound in bounds))


def cached_statement(build: Callable[[Rows, Scope], Any]) -> Callable[..., Asked]:
    """Decorate a SQL statement builder so that it caches the statement and returns it with its bind parameters.

    One statement is cached for each combination of optional :class:`Scope` bounds. Building a statement takes
    SQLAlchemy longer than running it on a small partition takes the database.
    """

    @wraps(build)
    def build_query(rows: Rows, scope: Scope, **extra_params: Any) -> Asked:
        cache_key = (build, scope_shape(scope))
        if cache_key not in rows.built:
            rows.built[cache_key] = build(rows, scope)
        return rows.built[cache_key], rows.parameters(scope, **extra_params)

    return build_query


class Rows:
    """Statements over one :class:`Scope` of a policy's table.

    Further parameters are passed by name: ``limit``, ``keys``, and the ``inner`` and ``outer`` keys of an HMAC.
    """

    conditions_type = Conditions

    def __init__(self, policy: RetentionPolicy, graph: Graph, tenant_text: ColumnElement[str] | None = None) -> None:
        self.graph = graph
        """The swept table, its related tables and their legal holds."""
        self.policy = policy
        self.conditions = self.conditions_type(graph, tenant_text)
        self.outdated = False
        """Whether a batch has found that the schema has changed since it was read."""
        self.is_checked = False
        """Whether the schema has been searched for holds that a batch would miss."""
        self.refusal: ConfigError | None = None
        """The error with which batches stop if that search found any."""
        self.schedule_interval: Callable[[str], int | None] = lambda policy_name: None
        self.built: dict[tuple[object, ...], Any] = {}
        """Cache of the statements built by :func:`cached_statement` methods."""
        self._table = self.conditions.table
        self._age = graph.age(policy, graph.root.table, self._table)
        """The timestamp that determines when a row expires."""
        self._age_zones = graph.age_zones(policy, graph.root.table)
        self._where = graph.in_zones(policy.where, self._table, graph.zones(policy.timezone), "AND")
        self._key = [self._table.c[name] for name in graph.key]
        self._order = [self._age, *self._key]
        """The order in which rows are swept. A row's values for these columns are its position."""
        self._in_tenant = self.conditions.owned_by(self.conditions.tenant)

    @classmethod
    def reflect(cls, db: Connection, policy: RetentionPolicy) -> Self:
        """Reflect the schema. Raises :class:`ConfigError` if the policy cannot run safely on it."""
        return cls(policy, read_schema(db, policy))

    # Selecting and locking

    @cached_statement
    def lock_next_query(self, scope: Scope) -> Any:
        """Build the SELECT that locks the next removable rows and returns each one's timestamp and key."""
        return self._select_next(scope).with_for_update()

    @cached_statement
    def next_positions_query(self, scope: Scope) -> Any:
        """Select the timestamp and key of the next removable rows without locking them."""
        return self._select_next(scope)

    def _select_next(self, scope: Scope) -> Any:
        return (
            sa.select(*_labelled_values(self._order))
            .where(self.is_removable(scope))
            .order_by(*self._order)
            .limit(_LIMIT)
        )

    @cached_property
    def row_locks(self) -> RowLocks:
        """The locks on the other rows on which removing ``keys`` depends."""
        return RowLocks(self.graph, self.conditions, self.matches_keys)

    @cached_statement
    def removable_keys_query(self, scope: Scope) -> Any:
        """Select the ``keys`` that are still removable.

        This must be a separate statement after all locks, so that its snapshot includes the changes they waited for.
        """
        return sa.select(*_labelled_values(self._key)).where(self.matches_keys, self.is_removable(scope))

    @cached_statement
    def expired_keys_query(self, scope: Scope) -> Any:
        """Select the ``keys`` that still have an expired row."""
        return sa.select(*_labelled_values(self._key)).where(self.is_due(scope), self.matches_keys)

    # Removing

    @cached_property
    def child_deletions(self) -> list[Any]:
        """Statements that delete the descendants of ``keys``, in order."""
        deletions = []
        for node in self.graph.deletion_order:
            table, row_filter = self.descendants(node)
            tests = [row_filter, *self._safe_cascade_tests(node, table), *self.row_locks.counting_tests(node)]
            deletions.append(sa.delete(table).where(*tests))
        return deletions

    def descendants(self, node: Node) -> tuple[sa.TableClause, Test]:
        """Return a child node's table, and the test for its rows that are to be deleted with ``keys``."""
        table, is_descendant = self._descendants_of(node, self._locked_rows_filter(node))
        return table, and_(is_descendant, *self.conditions.not_held_conditions(node, table))

    def _descendants_of(self, node: Node, roots: Test) -> tuple[sa.TableClause, Test]:
        table, link = self.graph.table(node.table), node.path[-1]
        matches = condition(self.graph.link_where(link, "AND"))
        filters = [self.conditions.descends_from(node, table, roots, lock_path=True), matches]
        if node.is_in_parent_table and not link.cleared:  # a row that refers to itself is deleted as the parent
            filters.append(times.is_not_true(join_condition(link, table, table)))
        return table, and_(*filters)

    def _safe_cascade_tests(self, node: Node, table: sa.FromClause) -> Iterator[Test]:
        """Yield the tests that leave a late row for :attr:`leftovers` if a cascade could reach its children."""
        for child in node.children if node in self.graph.late_nodes else ():
            if (link := child.path[-1]).enforced or link.has_partial_key:
                row = self.graph.table(child.table).alias()
                is_child = [join_condition(link, row, table), evaluate_on_row(link.where, row)]
                if child.is_in_parent_table:
                    is_child.append(times.is_not_true(join_condition(link, row, row)))
                yield ~any_row(row, *is_child)

    @cached_property
    def probes(self) -> dict[Node, Any]:
        """For each deletion that locks late rows or repeats hold tests, the query for whether it has any rows.

        Skipping the deletion is the same as running it at that moment. A parent's deletion still tests later rows.
        """
        nodes = [node for node in self.graph.deletion_order if node in self.rechecks or node in self.graph.late_nodes]
        return {node: self.row_locks.any_row_query(node) for node in nodes}

    @cached_property
    def leftovers(self) -> dict[Node, Any]:
        """For each deletion in :attr:`rechecks`, the query for whether it has left any row."""
        return {node: sa.select(any_row(*self._descendants_of(node, self.matches_keys))) for node in self.rechecks}

    @cached_property
    def rechecks(self) -> dict[Node, Any]:
        """For each deletion that may leave rows, the query for the ``keys`` with which the batch may then continue.

        Such a deletion leaves the rows of a key that has become protected. The protection may end again before the
        next statement, so the query also looks for remaining rows, which a cascade would delete without a copy.
        """
        queries = {}
        for node in set(self.graph.rechecked_nodes).intersection(self.graph.deletion_order):
            if node.must_leave_no_rows or self.conditions.still_free(node):
                queries[node] = sa.select(*_labelled_values(self._key)).where(self._locked_rows_filter(node))
                if not (node.can_gain_rows or node.is_in_parent_table):
                    queries[node] = queries[node].where(~self.conditions.has_descendants(node))
        return queries

    @cached_property
    def reference_updates(self) -> dict[Node, Any]:
        """For each ``set_null`` child, the statement that clears its references to ``keys`` or their descendants."""
        updates = {}
        for referrer in (referrer for node in self.graph.nodes for referrer in node.set_null):
            table, row_filter = self._descendants_of(referrer, self._locked_rows_filter(referrer))
            nulls = dict.fromkeys(referrer.path[-1].cleared, sa.null())
            tests = [row_filter, *self.row_locks.counting_tests(referrer)]
            updates[referrer] = sa.update(table).where(*tests).values(nulls)
        return updates

    def _locked_rows_filter(self, node: Node) -> Test:
        """Match the swept rows in the ``keys`` parameter, which the batch has locked, for a statement on ``node``.

        On PostgreSQL, a child table without a foreign key can gain a protected row despite the lock. Statements on
        that child, its parent and its descendants therefore repeat their tests.
        """
        return and_(self.matches_keys, *self.conditions.still_free(node))

    @cached_statement
    def remove(self, scope: Scope) -> Any:
        """Apply the policy's action to the locked ``keys``, and return the keys affected."""
        # Deleting children can change the outcome of ``where``, or fire a trigger that updates the parent's age.
        row_filter = (
            self._locked_rows_filter(self.graph.root)
            if self.graph.root.children or self.graph.root.set_null
            else and_(self.matches_keys, self.is_due(scope))
        )
        if self.graph.single_statement:  # the rows are not locked, so an update may have placed a hold on them since
            row_filter = and_(row_filter, *self.conditions.not_held_conditions(self.graph.root, self._table))
        action = sa.delete(self._table) if self.policy.deletes else sa.update(self._table).values(self._new_values)
        return action.where(row_filter).returning(*_labelled_values(self._key))

    @cached_statement
    def remove_next(self, scope: Scope) -> Any:
        """Select and delete a batch in one PostgreSQL statement.

        Returns the number of rows selected, the last position, the number deleted, the HMAC of their keys and, for a
        short batch, the number of expired rows including held ones. After a concurrent update, PostgreSQL
        re-evaluates the conditions of the DELETE, or leaves the row to the next pass.
        """
        return self.build_removal(scope)[0]

    def build_removal(self, scope: Scope, *returning: ColumnElement[Any]) -> tuple[Any, sa.CTE]:
        """Build the statement of :meth:`remove_next`, and the CTE of its DELETE with the columns ``returning``."""
        (key,) = self._key
        candidates = sa.select(self._age.label("age"), key.label("key")).where(self.is_removable(scope))
        if self.graph.has_row_addresses:
            candidates = candidates.add_columns(sa.column("ctid").label("address"))
        selected_rows = candidates.order_by(*self._order).limit(_LIMIT).cte("chosen")
        deletion = sa.delete(self._table).where(self._is_still_removable(selected_rows, scope))
        deleted_rows = deletion.returning(*_labelled_values(self._key), *returning).cte("gone")
        selection = sa.select(sa.func.count().label("size")).select_from(selected_rows).cte("selection")
        count = sa.select(selection.c.size).scalar_subquery()
        # A CTE keeps its order. Without the subquery, PostgreSQL would format the position of every row that it skips.
        last_row = sa.select(selected_rows).offset(sa.func.greatest(count - 1, 0)).subquery()
        last_position = sa.select(array([read(last_row.c.age), read(last_row.c.key)]))
        key_text = deleted_rows.c[0].collate("C")
        joined_keys = sa.func.string_agg(key_text, aggregate_order_by(sa.literal(","), key_text))
        key_bytes = sa.func.convert_to(joined_keys, "UTF8", type_=_BYTES)
        inner_hash = sa.func.sha256(sa.bindparam("1inner", type_=_BYTES).concat(key_bytes), type_=_BYTES)
        digest = sa.func.encode(sa.func.sha256(sa.bindparam("1outer", type_=_BYTES).concat(inner_hash)), "hex")
        due_count = sa.select(sa.func.count()).select_from(self._table).where(self.is_due(scope)).scalar_subquery()
        outcome = sa.select(
            count, last_position.scalar_subquery(), sa.func.count(), digest, sa.case((count < _LIMIT, due_count))
        )
        return outcome.select_from(deleted_rows), deleted_rows

    def _is_still_removable(self, selected_rows: sa.CTE, scope: Scope) -> Test:
        """Find the ``selected_rows`` again, and repeat the conditions that a concurrent update can change."""
        if self.graph.has_row_addresses:
            # An address saves the index search, but may lead to another row: an updated version with another key, or a
            # row of a new inheriting table. So all conditions are repeated, hidden from the indexes.
            addresses = sa.func.array(sa.select(selected_rows.c.address).scalar_subquery())
            return and_(sa.column("ctid") == sa.any_(addresses), self.is_removable(scope).is_(sa.true()))
        (key,) = self._key
        keys = sa.func.array(sa.select(selected_rows.c.key).scalar_subquery(), type_=sa.ARRAY(key.type))
        recheck = self.is_due(scope), *self.conditions.not_held_conditions(self.graph.root, self._table)
        return and_(key == sa.any_(keys), *recheck)

    @cached_property
    def _new_values(self) -> dict[ColumnElement[Any], ColumnElement[Any]]:
        """The column values that an UPDATE sets: the policy's anonymised values, or its soft-delete flag or time."""
        name = self.policy.soft_delete
        if name is None:
            return {
                self._table.c[name]: _constant(self._table.c[name], new_value)
                for name, new_value in self.policy.anonymise
            }
        column, column_type = self._table.c[name], self.graph.types[self.policy.table][name]
        if times.is_flag(name, column_type):
            return {column: _constant(column, 1)}
        # On SQLite, Prisma stores numbers in DATETIME columns.
        is_numeric = isinstance(column_type, (*NUMBERS, type(self.graph.age_type(self.policy, self.graph.root.table))))
        return {column: times.database_now(column, self.policy.unit if is_numeric else None, self.policy.timezone)}

    # Counting

    @cached_statement
    def remaining_counts_query(self, scope: Scope) -> Any:
        """Count the expired rows, and the removable ones among them."""
        free_count = sa.func.count().filter(self.conditions.free)
        return sa.select(sa.func.count(), free_count).select_from(self._table).where(self.is_due(scope))

    @cached_statement
    def any_expired_query(self, scope: Scope) -> Any:
        """Select whether any row has expired."""
        # With the order, PostgreSQL uses the index instead of hoping for an early match in a table scan.
        first_expired = sa.select(self._age).select_from(self._table).where(self.is_due(scope)).order_by(self._age)
        return sa.select(first_expired.limit(1).scalar_subquery().is_not(None))

    def count(self, db: Connection, scope: Scope) -> ExpiredRowCounts:
        """Count the expired rows by outcome."""
        return self.as_counts(db.execute(*self.outcomes(scope)))

    def count_held_without_hold(self, db: Connection, scope: Scope, held_count: int) -> int:
        """Count those of the ``held_count`` expired rows that no open hold protects."""
        if self.conditions.under_open_hold is None:
            return 0
        if db.execute(*self._protected_count(scope)).scalar_one() >= held_count:
            return 0
        return int(db.execute(*self._unprotected_count(scope)).scalar_one())  # a hold may have ended since that count

    @cached_statement
    def _protected_count(self, scope: Scope) -> Any:
        assert self.conditions.under_open_hold is not None
        return self._count_expired(scope, self.conditions.under_open_hold)

    @cached_statement
    def _unprotected_count(self, scope: Scope) -> Any:
        assert self.conditions.under_open_hold is not None
        return self._count_expired(scope, and_(~self.conditions.under_open_hold, or_(*self.conditions.held)))

    def _count_expired(self, scope: Scope, test: Test) -> Any:
        return sa.select(sa.func.count()).select_from(self._table).where(self.is_due(scope), test.is_(sa.true()))

    def closing_counts(self, scope: Scope) -> Iterator[Asked]:
        """Yield the queries with which a partition's last batch ordinarily counts the remaining rows."""
        yield self.any_expired_query(scope)
        yield self.outcomes(scope)
        if self.conditions.under_open_hold is not None:
            yield self._protected_count(scope)

    def count_unreadable(self, db: Connection) -> int:
        """Count the policy's rows whose age is set but unreadable. Only SQLite can have any, and scans the table."""
        if self.graph.is_postgres:
            return 0
        tests = ~times.is_readable(self._age, self.policy.unit), times.is_not_true(times.is_unset(self._age))
        query = sa.select(sa.func.count()).select_from(self._table)
        return db.execute(query.where(*tests, condition(self._where), *self._unchanged_tests())).scalar_one()

    def count_without_tenant(self, db: Connection, cutoff_at: int) -> int:
        """Count the expired rows that have no tenant, unless the policy ignores them."""
        if not self.graph.may_lack_tenant or self.policy.without_tenant == "ignore":
            return 0
        tests = self._lacks_tenant, self._expired(_CUTOFF), *self._unchanged_tests()
        query = sa.select(sa.func.count()).select_from(self._table).where(*tests)
        return db.execute(query, {"1cutoff": cutoff_at}).scalar_one()

    def as_counts(self, outcomes: Iterable[Sequence[int]]) -> ExpiredRowCounts:
        """Convert the rows of :meth:`outcomes` to counts of removable, held and blocked expired rows."""
        counts_by_outcome = {row[0]: row[1] for row in outcomes}
        free, held, blocked = counts_by_outcome.pop(_FREE, 0), counts_by_outcome.pop(_HELD, 0), Counter[str]()
        for number, count in sorted(counts_by_outcome.items()):
            blocked[self.conditions.blocked[number][0]] += count
        return ExpiredRowCounts(free, held, dict(blocked))

    @cached_statement
    def outcomes(self, scope: Scope) -> Any:
        """Count expired rows by outcome code: removable, under a legal hold, or the index of a blocking condition."""
        blocked = ((test, number) for number, (_, test) in enumerate(self.conditions.blocked))
        outcome = sa.case((or_(sa.false(), *self.conditions.held), _HELD), *blocked, else_=_FREE)
        counts = sa.select(outcome, sa.func.count()).select_from(self._table).where(self.is_due(scope))
        return counts.group_by(sa.literal_column("1"))

    # Tenants and partitions

    @cached_statement
    def tenant_exists_query(self, scope: Scope) -> Any:
        """Select whether the tenant exists in the policy's tenants table."""
        tenants = self.policy.tenants
        assert tenants is not None
        table = self.graph.table(tenants.table)
        return sa.select(any_row(table, columns_equal(table.c[tenants.column], self.conditions.tenant)))

    @cached_statement
    def tenant_cutoff(self, scope: Scope) -> Any:
        """Select the time before which the tenant's rows have expired, under its own retention period if it has one."""
        return sa.select(self._cutoff(self.conditions.tenant))

    def period_bounds(self, db: Connection, tenant: Value, cutoff_at: int) -> dict[str, int]:
        """Return the times to store with a new partition that fix the tenant's cutoff.

        Shortening the tenant's retention period later then cannot make this sweep delete more rows.
        """
        bounds = {"as_of": cutoff_at + self.policy.keep_us}
        if self.policy.periods is not None:
            bounds["cutoff_at"] = db.execute(*self.tenant_cutoff(Scope(tenant, cutoff_at))).scalar_one()
        return bounds

    def tenants(self, after: Value | None, cutoff_at: int, limit: int, *, for_sweep: bool = False) -> Asked:
        """Select the next tenants, whether each has expired rows, and with ``for_sweep`` if these exceed a partition.

        ``for_sweep`` also counts all past rows of a tenant with an invalid period, so that the sweep reports it.
        """
        fallback = cutoff_at + self.policy.keep_us if for_sweep else INVALID_CUTOFF
        if after is None:
            return self._first_tenants(Scope("", cutoff_at), limit=limit, fallback=fallback, for_sweep=for_sweep)
        return self._later_tenants(Scope(after, cutoff_at), limit=limit, fallback=fallback, for_sweep=for_sweep)

    @cached_statement
    def _first_tenants(self, scope: Scope) -> Any:
        return self._scan_tenants(resume=False)

    @cached_statement
    def _later_tenants(self, scope: Scope) -> Any:
        return self._scan_tenants(resume=True)

    def _scan_tenants(self, *, resume: bool) -> Any:
        """Enumerate tenants with a loose index scan, which reads one index entry per tenant."""
        if self.graph.tenant is None:
            return sa.select(sa.literal(ALL_ROWS), *self._expired_row_tests(sa.null())).limit(0 if resume else 1)
        column = self.conditions.tenant_column()
        lowest_tenant = sa.select(column).order_by(column).limit(1)
        first_tenant = lowest_tenant.where(column > self.conditions.tenant if resume else column.is_not(None))
        walk = sa.select(first_tenant.scalar_subquery().label("tenant")).cte("walk", recursive=True)
        next_tenant = lowest_tenant.where(column > walk.c.tenant).correlate(walk).scalar_subquery()
        walk = walk.union_all(sa.select(next_tenant).where(walk.c.tenant.is_not(None)))
        has_expired, needs_split = self._expired_row_tests(walk.c.tenant)
        # The second test reads up to a partition of each tenant's rows, so only a sweep runs it.
        query = sa.select(read(walk.c.tenant), has_expired, sa.case((_FOR_SWEEP, needs_split), else_=sa.false()))
        return query.where(walk.c.tenant.is_not(None)).limit(_LIMIT)

    def _expired_row_tests(self, tenant: ColumnElement[Any]) -> tuple[Test, Test]:
        """Test whether a tenant has any expired rows, and whether it has more than one partition of them."""
        cutoff = self._cutoff(tenant)
        if self.policy.periods is not None:
            cutoff = sa.func.coalesce(sa.func.nullif(cutoff, INVALID_CUTOFF), _FALLBACK_CUTOFF, type_=sa.BigInteger())
        expired = sa.select(self._age).where(self.conditions.owned_by(tenant), self._expired(cutoff))
        first_expired = expired.select_from(self._table).limit(1).correlate_except(self._table)
        return first_expired.exists(), first_expired.offset(self.policy.partition).exists()

    @cached_statement
    def tenant_lookup_query(self, scope: Scope) -> Any:
        """Select each tenant ID in ``keys``, its stored form, and whether its expired rows need several partitions."""
        tenant_id = self._keys_column()
        if self.graph.tenant is None:
            return sa.select(tenant_id, sa.literal(ALL_ROWS), self._expired_row_tests(sa.null())[1])
        column = self.conditions.tenant_column()
        tenant = sa.cast(tenant_id, without_length(column.type)) if is_typed(column) else tenant_id
        stored_tenant = (
            sa.select(column).where(column == tenant).limit(1).correlate_except(column.table).scalar_subquery()
        )
        stored_name = read(sa.func.coalesce(stored_tenant, tenant)) if is_typed(column) else stored_tenant
        return sa.select(tenant_id, stored_name, self._expired_row_tests(tenant)[1])

    @cached_statement
    def boundary_query(self, scope: Scope) -> Any:
        """Select the timestamp and key of the last expired row that fits in one partition, and of the next row."""
        positions = sa.select(*_labelled_values(self._order)).where(self.is_due(scope))
        return positions.order_by(*self._order).limit(2).offset(self.policy.partition - 1)

    def split_scope(self, db: Connection, rest: Scope) -> Iterator[Scope]:
        """Split a scope into partitions of bounded size. The last one has no upper bound."""
        while len(positions := db.execute(*self.boundary_query(rest)).all()) == 2:
            boundary = list(positions[0])
            yield replace(rest, upto=boundary)
            rest = rest.starting_after(boundary)
        yield rest

    def scopes_without_tenant(self, db: Connection, cutoff_at: int) -> list[Scope]:
        """Return the scope of the rows without a tenant, if the policy sweeps them and any has expired."""
        has_rows = self.policy.sweeps_without_tenant and self.count_without_tenant(db, cutoff_at)
        return [Scope(NO_TENANT, cutoff_at)] if has_rows else []

    def is_without_tenant(self, tenant: Value | None) -> bool:
        """Return whether a name stands for the rows without a tenant, to which every tenant's holds apply."""
        return tenant == NO_TENANT and self.policy.sweeps_without_tenant

    # Conditions

    def in_tenant(self, scope: Scope) -> Test:
        """Test whether a row belongs to the scope's tenant."""
        return self._lacks_tenant if self.is_without_tenant(scope.tenant) else self._in_tenant

    @cached_property
    def _lacks_tenant(self) -> Test:
        return self.conditions.tenant_of(self._table, self.graph.tenant).is_(None)

    def is_removable(self, scope: Scope) -> Test:
        """Build the SQL condition that a row has expired and no legal hold or related row prevents its removal."""
        return and_(self.is_due(scope), self.conditions.free)

    def is_due(self, scope: Scope) -> Test:
        """Test whether a row is in the scope, has expired, and has not been anonymised or soft-deleted yet."""
        cutoff = self._cutoff(self.conditions.tenant) if scope.as_of is None else _CUTOFF
        is_bounded = scope.after is not None or scope.since_at is not None
        tests = [self.in_tenant(scope), self._expired(cutoff, bounded=is_bounded)]
        if scope.since_at is not None:
            tests.append(times.is_at_or_after(self._age, self.policy.unit, _SINCE, self._age_zones))
        if scope.after is not None:
            tests.append(sa.tuple_(*self._order) > self._position_params("after"))
        if scope.upto is not None:
            tests.append(sa.tuple_(*self._order) <= self._position_params("upto"))
        return and_(*tests, *self._unchanged_tests())

    def _unchanged_tests(self) -> Iterator[Test]:
        """Yield the tests that a row has not been anonymised or soft-deleted yet."""
        if self.policy.anonymise:
            yield or_(*(column.is_distinct_from(new) for column, new in self._new_values.items()))
        if self.policy.soft_delete is not None:
            yield times.is_unset(self._table.c[self.policy.soft_delete])

    def _expired(self, cutoff: ColumnElement[int], *, bounded: bool = False) -> Test:
        """Build the SQL condition that a row has a valid time before ``cutoff`` and matches the policy's ``where``."""
        has_time = times.is_at_or_after(self._age, self.policy.unit, times.EARLIEST)
        if bounded:  # hide this bound from the index, so that the scan starts at the scope's own lower bound
            has_time = has_time.is_(sa.true())
        return and_(
            has_time,
            self.graph.is_older(self.policy, self.graph.root.table, self._table, cutoff),
            condition(self._where),
        )

    def _cutoff(self, tenant: ColumnElement[Any]) -> ColumnElement[int]:
        """Build the SQL expression for the time before which ``tenant``'s rows have expired."""
        return self.conditions.cutoff(self.policy.periods, tenant, _CUTOFF)

    @cached_property
    def matches_keys(self) -> Test:
        """The test that a row has one of the ``keys``."""
        key, key_values = self._key, self._keys_column()
        if not self.graph.is_postgres:
            parts = [sa.func.json_extract(key_values, f"$[{n}]") for n in range(len(key))] if key[1:] else [key_values]
            return sa.tuple_(*key).in_(sa.select(*parts))
        if len(key) == 1:
            return key[0] == sa.any_(
                sa.cast(sa.bindparam("1keys", type_=sa.ARRAY(TEXT)), sa.ARRAY(without_length(key[0].type)))
            )
        values = sa.cast(key_values, sa.JSON())
        typed_values = (sa.cast(values[n].as_string(), without_length(column.type)) for n, column in enumerate(key))
        return sa.tuple_(*key).in_(sa.select(*typed_values))

    def _keys_column(self) -> Any:
        """Return a column with one row for each of the ``keys``. A composite key is a JSON array."""
        if self.graph.is_postgres:
            return sa.func.unnest(sa.bindparam("1keys", type_=sa.ARRAY(TEXT)), type_=TEXT).column_valued()
        return sa.func.json_each(sa.bindparam("1keys")).table_valued("value").c.value

    def _position_params(self, bound_name: str) -> Any:
        """Build the tuple of bind parameters for a range bound (``after`` or ``upto``), one for each sort column."""
        return sa.tuple_(*(parameter(column, f"1{bound_name}{n}") for n, column in enumerate(self._order)))

    def parameters(
        self, scope: Scope, keys: Sequence[Key] | None = None, **extra_params: Value | bytes
    ) -> dict[str, Any]:
        """Return the bind parameters for a statement over ``scope``, a range of one tenant's rows.

        ``as_of`` is the time from which retention periods count back. Names are prefixed with ``1`` so that SQLAlchemy
        never mistakes one for a column's new value in an UPDATE.
        """
        params: dict[str, Any] = {"tenant": scope.tenant}
        for bound_name, position in (("after", scope.after), ("upto", scope.upto)):
            params |= {f"{bound_name}{n}": value for n, value in enumerate(position or ())}
        if self.graph.is_postgres:
            params = {name: str(value) for name, value in params.items()}
        if self.is_without_tenant(scope.tenant):
            params["tenant"] = None
        if keys is not None:
            params["keys"] = (
                list(map(key_text, keys))
                if self.graph.is_postgres
                else json.dumps(list(keys), default=self._refuse_blob)
            )
        as_of = scope.cutoff_at + self.policy.keep_us if scope.as_of is None else scope.as_of
        params |= {"cutoff": scope.cutoff_at, "since": scope.since_at, "as_of": as_of, **extra_params}
        return {f"1{name}": value for name, value in params.items()}

    def key_parameters(self, scope: Scope, keys: Sequence[Key]) -> dict[str, Any]:
        """Return the :meth:`parameters` without positions. SQLAlchemy compiles a statement for each set of names."""
        return self.parameters(replace(scope, after=None, upto=None), keys)

    def _refuse_blob(self, _: bytes) -> NoReturn:
        """Reject a key that was written after the sweep's check."""
        message = f"a key of {self.policy.table} is a BLOB, which is not supported"
        raise ConfigError(message, param="key", hint="run: redrive sweep check")


def row_key(columns: Sequence[Value]) -> Key:
    """Return a row's key: a single value, or a tuple if it is composite."""
    return columns[0] if len(columns) == 1 else tuple(columns)


def key_text(key: Key) -> str:
    """Format a key as text. A composite key becomes a compact JSON array of strings."""
    if isinstance(key, tuple):
        return json.dumps(list(map(str, key)), separators=(",", ":"), ensure_ascii=False)
    return str(key)


def _labelled_values(columns: Sequence[ColumnElement[Any]]) -> list[ColumnElement[Any]]:
    """Prepare columns for selecting: cast to text on PostgreSQL, and labelled by position."""
    return [read(column).label(f"{number}value") for number, column in enumerate(columns)]


def _constant(column: ColumnElement[Any], value: Value | None) -> ColumnElement[Any]:
    """Return ``value`` as a SQL literal for ``column``, cast to its type on PostgreSQL."""
    if value is None:
        return sa.null()
    return sa.cast(sa.literal(str(value), TEXT), column.type) if is_typed(column) else sa.literal(value)
