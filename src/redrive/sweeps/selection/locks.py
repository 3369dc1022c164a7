"""The PostgreSQL row locks that keep a batch's hold tests true until it commits.

Locking a parent keeps out new children only under a foreign key. Without one, "late" rows can arrive at any time. A
batch locks and counts them just before each statement that changes them, and that statement counts them again in its
own snapshot, which excludes the work of its triggers. No other transaction can take a locked row away, so a higher
count reveals a row that was not locked, and the change is rolled back. Counting needs no key or privilege.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from functools import cached_property
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection, and_

from redrive.sweeps.catalog.graph import Graph, Node, Owner
from redrive.sweeps.catalog.joins import Test
from redrive.sweeps.catalog.owner_walk import WalkOrigin, lock_owners
from redrive.sweeps.database.columns import TEXT, any_row, condition
from redrive.sweeps.database.guard import widen_guard
from redrive.sweeps.database.tables import ROWS_PER_FETCH
from redrive.sweeps.legal_holds.conditions import Conditions

MAX_CHAIN_REPEATS: Final = 10
"""How often a batch locks the owners of further late rows before it gives up, because new holds wait meanwhile."""

_COUNT_SETTING: Final = sa.literal_column("'redrive.late_rows'", TEXT)
_LAST_COUNT: Final = sa.select(sa.cast(sa.func.current_setting(_COUNT_SETTING), sa.BigInteger))
"""Reads the count that the last statement with :meth:`RowLocks.counting_tests` has saved."""


class ChildrenChanged(Exception):
    """A batch did not change the same children as it had locked, and must be rolled back."""

    def __init__(self, *nodes: Node) -> None:
        tables = " or ".join(dict.fromkeys(node.table for node in nodes))
        super().__init__(
            f"rows of {tables} keep arriving, or a trigger keeps them (add a foreign key, or change the trigger)"
        )


class LateLocks(NamedTuple):
    """The statements that lock the late rows which one node's deletion changes."""

    rows: dict[Node, sa.Select[Any]]
    """Lock the node's rows, then those that refer to them. Each selects the number of rows per identity."""
    owners: list[sa.Select[Any]]


class RowLocks:
    """Locks the rows related to the swept rows that satisfy ``matches_keys``, which must be locked already."""

    def __init__(self, graph: Graph, conditions: Conditions, matches_keys: Test) -> None:
        self._graph, self._conditions, self._matches_keys = graph, conditions, matches_keys

    @cached_property
    def initial(self) -> list[Any]:
        """The statements to run with :meth:`acquire` before holds are tested.

        They lock descendants, rows whose column would be reset, owners, and the rows on the paths to their tenants.
        Each level of descendants has its own statement, whose snapshot includes the rows that were added while the
        batch waited for their parents.
        """
        graph, locks_by_depth = self._graph, defaultdict(list)
        origins = [self._origin(graph.root, self._conditions.table, self._matches_keys)]
        for node in graph.locked_nodes:
            locks_by_depth[len(node.path)].append(lock_query(*self._rows_of(node)))
            origins.append(self._origin(node, *self._rows_of(node)))
        for node in graph.awaited_nodes:
            locks_by_depth[len(node.path)].append(lock_query(*self._rows_of(node)))
        levels = (sa.union_all(*locks_by_depth[depth]) for depth in sorted(locks_by_depth))
        return [*levels, *lock_owners(graph, origins, self._conditions.tenant)]

    @cached_property
    def late(self) -> dict[Node, LateLocks]:
        """For each node, the statements of :class:`LateRows`. There are none if all links have foreign keys."""
        graph, locks = self._graph, {}
        for node in graph.nodes:
            nodes = [near for near in dict.fromkeys([node, *node.altered, *node.set_null]) if near in graph.late_nodes]
            locks[node] = LateLocks(
                {late: self._late_lock(late) for late in nodes},
                lock_owners(
                    graph, [self._origin(late, *self._rows_of(late)) for late in nodes], self._conditions.tenant
                ),
            )
        return locks

    def acquire(self, db: Connection, lock: Any, parameters: dict[str, Any]) -> None:
        """Run a locking statement. Raises :class:`ChildrenChanged` if late rows keep bringing new owners."""
        late_nodes = self._graph.late_nodes
        if not acquire_locks(db, lock, parameters, MAX_CHAIN_REPEATS if late_nodes else None):
            raise ChildrenChanged(*late_nodes)

    def counting_tests(self, node: Node) -> list[Test]:
        """Return the test, which is always true, with which a statement saves the number of late rows that it sees."""
        if node not in self._graph.late_nodes:
            return []
        table, row_filter = self._rows_of(node)
        saved_count = sa.func.set_config(_COUNT_SETTING, sa.cast(sa.func.count(), TEXT), sa.true())
        query = sa.select(saved_count).select_from(table).where(row_filter).correlate(None)
        return [query.scalar_subquery().is_not(None)]

    def any_row_query(self, node: Node) -> sa.Select[Any]:
        """Return the query for whether a child node has any row to lock. It takes no lock itself."""
        return sa.select(any_row(*self._rows_of(node)))

    def for_ancestors(self, node: Node, table: sa.FromClause, which: Test) -> list[sa.Select[Any]]:
        """Return the queries that lock the ancestors that determine the holds and tenant of the rows in ``which``."""
        return lock_owners(self._graph, [self._origin(node, table, which)])

    def _late_lock(self, node: Node) -> Any:
        """Build the statement that locks late rows, and counts them by the values that resets of references rely on."""
        table, row_filter = self._rows_of(node, lock_path=True)
        links = [referrer.path[-1] for referrer in node.set_null]
        if links and self._graph.policy.archive_us is not None:
            links = [link for link in self._graph.nullified if link.parent == node.table]
        names = dict.fromkeys([*node.reset_key, *(name for link in links for name in link.referred)])
        identity = sa.cast(sa.func.row(*(table.c[name] for name in names)), TEXT).label("identity")
        locked_rows = sa.select(identity).select_from(table).where(row_filter).with_for_update().subquery()
        counts = sa.select(locked_rows.c.identity, sa.func.count().label("total")).group_by(locked_rows.c.identity)
        return counts.execution_options(yield_per=ROWS_PER_FETCH) if names else counts

    def _rows_of(self, node: Node, *, lock_path: bool = False) -> tuple[sa.TableClause, Test]:
        """Return a child node's table, and the test for its rows that belong to the swept rows."""
        table, link = self._graph.table(node.table), node.path[-1]
        descends = self._conditions.descends_from(node, table, self._matches_keys, lock_path=lock_path)
        # Under a foreign key, also lock the rows that an update could bring into ``where``.
        return table, and_(descends, condition(None if link.enforced else link.where))

    def _origin(self, node: Node, table: sa.FromClause, which: Test) -> WalkOrigin:
        """Return the start of a walk from the rows matching ``which`` to their owners and to the tenants of both."""
        graph = self._graph
        owners = [Owner(path.steps, ()) for path in graph.tenant_paths(node)]
        for owner in node.owners:
            narrowed = tuple(source for source in owner.protections if graph.narrowing_columns(owner, source))
            owners.append(Owner(owner.path, narrowed))
            owners += [Owner(owner.path + path.steps, ()) for path in graph.tenant_paths(owner)]
        query = sa.select().select_from(table).where(which).correlate(None)
        return WalkOrigin(table, query, owners)


class LateRows:
    """Locks the late rows that deleting one node's rows changes: its ``set_null`` children, and then its own."""

    def __init__(self, db: Connection, locks: RowLocks, node: Node, parameters: dict[str, Any]) -> None:
        self._db, self._locks, self._node, self._parameters = db, locks, node, parameters
        self._locked = self._lock(locks.late[node].rows)
        self._may_have_run_triggers = False

    def change(self, node: Node, run_statement: Callable[[], int]) -> int:
        """Run the statement that deletes or clears a node's rows, and return its row count.

        Raises :class:`ChildrenChanged` if it may have changed a row that was not locked in time.
        """
        locked = self._locked.get(node)
        if locked is not None and self._may_have_run_triggers:  # a trigger can detach a row, or change its owner
            locked = self._lock(self._locked if node is self._node else [node])[node]
            if locked - self._locked[node]:  # the references of a new row have not been copied or cleared
                raise ChildrenChanged(node)
        row_count, self._may_have_run_triggers = run_statement(), True
        if locked is not None and row_count and self._db.execute(_LAST_COUNT).scalar_one() > locked.total():
            raise ChildrenChanged(node)
        return row_count

    def _lock(self, nodes: Iterable[Node]) -> dict[Node, Counter[str]]:
        db, statements = self._db, self._locks.late[self._node]
        counts = {node: list(db.execute(statements.rows[node], self._parameters)) for node in nodes}
        for lock in statements.owners:
            self._locks.acquire(db, lock, self._parameters)
        return {node: Counter({row.identity: row.total for row in rows}) for node, rows in counts.items()}


def acquire_locks(db: Connection, lock: Any, parameters: dict[str, Any], max_repeats: int | None = None) -> bool:
    """Run a locking statement, and return whether it has locked all its rows within ``max_repeats``.

    A statement cannot see all that a writer committed while it waited, such as a chain of references that was
    redirected to a new row. So a statement that locks a chain is repeated until it finds no other rows.

    If a locked owner belongs to another tenant, this also waits for every tenant's holds, and blocks new ones.
    """
    previous, locked, repeats = set[Any](), set(db.execute(lock, parameters)), 0
    while lock.get_execution_options().get("locks_chain") and locked != previous:
        if repeats == max_repeats:
            return False
        previous, locked, repeats = locked, set(db.execute(lock, parameters)), repeats + 1
    if lock.get_execution_options().get("compares_tenants") and any(row[-1] for row in locked):
        widen_guard(db)
    return True


def lock_query(table: sa.FromClause, row_filter: Test) -> sa.Select[Any]:
    """Build the statement that locks the matching rows and returns only their number."""
    locked_rows = sa.select(1).select_from(table).where(row_filter).with_for_update()
    return sa.select(sa.func.count()).select_from(locked_rows.subquery())
