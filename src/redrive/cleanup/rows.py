"""Statements that find, count, lock and remove the expired rows of a policy's table.

Names are validated and quoted, and values are parameters. The only SQL text is the policy's own ``where`` and ``age``.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property, wraps
from typing import Any, Final, Self

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection, and_, or_
from sqlalchemy.dialects.postgresql import aggregate_order_by, array

from redrive.cleanup import times
from redrive.cleanup.columns import NUMBERS, TEXT, any_row, condition, equal, is_typed, parameter, read, table_of, uncut
from redrive.cleanup.conditions import Conditions
from redrive.cleanup.graph import Graph, Node, OwnerStep
from redrive.cleanup.joins import Test, joined, owners
from redrive.cleanup.policy import Child, RetentionPolicy, as_tuple
from redrive.cleanup.schema import read_schema
from redrive.cleanup.scope import ALL_ROWS, ExpiredRowCounts, Key, Place, Scope, Value

__all__ = ["Asked", "ExpiredRowCounts", "Place", "Rows", "Scope", "Value"]

_BYTES: Final = sa.LargeBinary()
_LIMIT: Final = sa.bindparam("1limit", type_=sa.Integer())
_CUTOFF: Final = sa.bindparam("1cutoff", type_=sa.BigInteger())
_SINCE: Final = sa.bindparam("1since", type_=sa.BigInteger())
_FREE, _HELD = -2, -1
Asked = tuple[Any, dict[str, Any]]
"""A statement and its parameters, ready for ``execute``."""


def built_once(build: Callable[[Rows, Scope], Any]) -> Callable[..., Asked]:
    """Decorate a SQL statement builder so that it caches the statement and returns it with its bind parameters.

    One statement is cached for each combination of optional :class:`Scope` bounds. Building a statement takes
    SQLAlchemy longer than running it on a small partition takes the database.
    """

    @wraps(build)
    def ask(rows: Rows, scope: Scope, **more: Any) -> Asked:
        shape = (build, *(bound is None for bound in (scope.after, scope.upto, scope.since_at, scope.as_of)))
        if shape not in rows.built:
            rows.built[shape] = build(rows, scope)
        return rows.built[shape], rows.parameters(scope, **more)

    return ask


class Rows:
    """Statements over one :class:`Scope` of a policy's table.

    Further parameters are passed by name: ``limit``, ``keys``, and the ``inner`` and ``outer`` keys of an HMAC.
    """

    def __init__(self, policy: RetentionPolicy, schema: Graph, tenant_text: ColumnElement[str] | None = None) -> None:
        self.graph = self.schema = graph = schema
        self.policy = policy
        self.conditions = Conditions(graph, tenant_text)
        self.outdated = False
        """Whether a batch has found that the schema has changed since it was read."""
        self.built: dict[tuple[object, ...], Any] = {}
        self._table = self.conditions.table
        self._age = graph.age(policy, graph.root.table, self._table)
        self._key = [self._table.c[name] for name in graph.key]
        self._order = [self._age, *self._key]
        self._mine = self.conditions.owned_by(self.conditions.tenant)

    @classmethod
    def of(cls, db: Connection, policy: RetentionPolicy) -> Self:
        """Reflect the schema. Raises :class:`ConfigError` if the policy cannot run safely on it."""
        return cls(policy, read_schema(db, policy))

    # Selecting and locking

    @built_once
    def choose(self, scope: Scope) -> Any:
        """Build the SELECT that locks the next removable rows and returns each one's timestamp and key."""
        return _locked(self._next(scope))

    @built_once
    def see(self, scope: Scope) -> Any:
        """Select the positions of the next removable rows without locking them."""
        return self._next(scope)

    def _next(self, scope: Scope) -> Any:
        return sa.select(*_values(self._order)).where(self.free(scope)).order_by(*self._order).limit(_LIMIT)

    @cached_property
    def locks(self) -> list[Any]:
        """Statements that lock the other rows on which removing ``keys`` depends.

        These are descendants, rows whose column would be reset, owners, and the rows on the paths to their tenants.
        Run each with :func:`acquire`.
        """
        graph, found = self.graph, []
        for node in (graph.root, *graph.locked_nodes):
            table, which = self._table, self.among_keys
            if node.path:
                table, link = graph.table(node.table), node.path[-1]
                # Under a foreign key, also lock the rows that an update could bring into ``where``.
                which = and_(
                    self.conditions.under(node, table, which), condition(None if link.enforced else link.where)
                )
                found.append(_counted(_locked(sa.select(1).select_from(table).where(which))))
            found += self.ancestor_locks(node, table, which)
        return found

    def ancestor_locks(self, node: Node, table: sa.FromClause, which: Test) -> Iterator[Any]:
        """Yield shared locks on the owners and tenant paths of a node's rows, from the rows upwards."""
        paths = [path.steps for path in self.graph.tenant_paths(node)]
        for owner in node.owners:
            paths += [owner.path, *(owner.path + path.steps for path in self.graph.tenant_paths(owner))]
        reached: dict[tuple[OwnerStep, ...], tuple[sa.FromClause, Test]] = {(): (table, which)}
        for prefix in dict.fromkeys(path[: length + 1] for path in paths for length in range(len(path))):
            parent, test = reached[prefix] = owners(self.graph, prefix[-1], *reached[prefix[:-1]])
            if prefix[-1].recursive:
                key = _values([parent.c[name] for name in prefix[-1].links[0].referred])
                yield _locked(sa.select(*key).where(test), shared=True).execution_options(locks_chain=True)
            else:
                yield _counted(_locked(sa.select(1).select_from(parent).where(test), shared=True))

    @built_once
    def still(self, scope: Scope) -> Any:
        """Select the ``keys`` that are still removable.

        This must be a separate statement after all locks, so that its snapshot includes the changes they waited for.
        """
        return sa.select(*_values(self._key)).where(self.among_keys, self.free(scope))

    @built_once
    def there(self, scope: Scope) -> Any:
        """Select the ``keys`` that still have an expired row."""
        return sa.select(*_values(self._key)).where(self.due(scope), self.among_keys)

    # Removing

    @cached_property
    def child_deletions(self) -> list[Any]:
        """Statements that delete the descendants of ``keys``, in order."""
        found = []
        for node in self.graph.deletion_order:
            table = self.graph.table(node.table)
            link = node.path[-1]
            which = [self.conditions.under(node, table, self._confirmed), condition(link.where)]
            if link.table == link.parent:  # a row that refers to itself is deleted as the parent
                which.append(times.unless(joined(link, table, table)))
            found.append(sa.delete(table).where(*which, *self.conditions.unflagged(node, table)))
        return found

    @cached_property
    def _confirmed(self) -> Test:
        """The SQL condition that matches the rows in the ``keys`` parameter, which the batch has locked for removal.

        On PostgreSQL, a child table without a foreign key can gain a protected row despite the lock. In that case the
        condition also checks again that each row is removable.
        """
        if self.graph.is_postgres and any(not link.enforced for node in self.graph.locked_nodes for link in node.path):
            return and_(self.among_keys, self.conditions.free)
        return self.among_keys

    @built_once
    def remove(self, scope: Scope) -> Any:
        """Apply the policy's action to the locked ``keys``, and return the keys affected."""
        # Deleting children can change the outcome of ``where``, or fire a trigger that updates the parent's age.
        which = self._confirmed if self.graph.root.children else and_(self.among_keys, self.due(scope))
        action = sa.delete(self._table) if self.policy.deletes else sa.update(self._table).values(self._new_values)
        return action.where(which).returning(*_values(self._key))

    @built_once
    def remove_next(self, scope: Scope) -> Any:
        """Select and delete a batch in one PostgreSQL statement.

        Returns the number of rows selected, the last position, the number deleted, the HMAC of their keys and, for a
        short batch, the number of expired rows including held ones. The DELETE repeats the conditions on the row's own
        columns, so PostgreSQL re-evaluates them after a concurrent update.
        """
        (key,) = self._key
        next_ = sa.select(self._age.label("age"), key.label("key")).where(self.free(scope))
        chosen = next_.order_by(*self._order).limit(_LIMIT).cte("chosen")
        keys = sa.func.array(sa.select(chosen.c.key).scalar_subquery(), type_=sa.ARRAY(key.type))
        recheck = self.due(scope), *self.conditions.unflagged(self.graph.root, self._table)
        gone = sa.delete(self._table).where(key == sa.any_(keys), *recheck).returning(read(key)).cte("gone")
        last = sa.select(array([read(chosen.c.age), read(chosen.c.key)]))
        last = last.order_by(chosen.c.age.desc(), chosen.c.key.desc()).limit(1)
        text = gone.c[0].collate("C")
        joined = sa.func.string_agg(text, aggregate_order_by(sa.literal(","), text))
        listed = sa.func.convert_to(joined, "UTF8", type_=_BYTES)
        inner = sa.func.sha256(sa.bindparam("1inner", type_=_BYTES).concat(listed), type_=_BYTES)
        digest = sa.func.encode(sa.func.sha256(sa.bindparam("1outer", type_=_BYTES).concat(inner)), "hex")
        count = sa.select(sa.func.count()).select_from(chosen).scalar_subquery()
        due = sa.select(sa.func.count()).select_from(self._table).where(self.due(scope)).scalar_subquery()
        return sa.select(
            count,
            last.scalar_subquery(),
            sa.select(sa.func.count()).select_from(gone).scalar_subquery(),
            sa.select(digest).select_from(gone).scalar_subquery(),
            sa.case((count < _LIMIT, due)),
        )

    @cached_property
    def _new_values(self) -> dict[ColumnElement[Any], ColumnElement[Any]]:
        name = self.policy.soft_delete
        if name is None:
            return {self._table.c[name]: _constant(self._table.c[name], new) for name, new in self.policy.anonymise}
        column, kind = self._table.c[name], self.graph.types[self.policy.table][name]
        if times.is_flag(name, kind):
            return {column: _constant(column, 1)}
        # On SQLite, Prisma stores numbers in DATETIME columns.
        numeric = isinstance(kind, (*NUMBERS, type(self.graph.age_type(self.policy, self.graph.root.table))))
        return {column: times.now(column, self.policy.unit if numeric else None)}

    # Counting

    @built_once
    def left(self, scope: Scope) -> Any:
        """Count the expired rows, and the removable ones among them."""
        free = sa.func.count().filter(self.conditions.free)
        return sa.select(sa.func.count(), free).select_from(self._table).where(self.due(scope))

    def count(self, db: Connection, scope: Scope) -> ExpiredRowCounts:
        """Count the expired rows by outcome."""
        return self.as_counts(db.execute(*self.outcomes(scope)))

    def as_counts(self, outcomes: Iterable[Sequence[int]]) -> ExpiredRowCounts:
        """Interpret the result of :meth:`outcomes`."""
        found = {row[0]: row[1] for row in outcomes}
        free, held, blocked = found.pop(_FREE, 0), found.pop(_HELD, 0), Counter[str]()
        for number, count in sorted(found.items()):
            blocked[self.conditions.blocked[number][0]] += count
        return ExpiredRowCounts(free, held, dict(blocked))

    @built_once
    def outcomes(self, scope: Scope) -> Any:
        """Select a number for each outcome, and its count of expired rows."""
        blocked = ((test, number) for number, (_, test) in enumerate(self.conditions.blocked))
        outcome = sa.case((or_(sa.false(), *self.conditions.held), _HELD), *blocked, else_=_FREE)
        counts = sa.select(outcome, sa.func.count()).select_from(self._table).where(self.due(scope))
        return counts.group_by(sa.literal_column("1"))

    # Tenants and partitions

    @built_once
    def lives(self, scope: Scope) -> Any:
        """Select whether the tenant exists in the policy's tenants table."""
        tenants = self.policy.tenants
        assert tenants is not None
        table = self.graph.table(tenants.table)
        return sa.select(any_row(table, equal(table.c[tenants.column], self.conditions.tenant)))

    @built_once
    def tenant_cutoff(self, scope: Scope) -> Any:
        """Select the cutoff under the tenant's current period, which defaults to the scope's cutoff."""
        return sa.select(self._cutoff(self.conditions.tenant))

    def period_bounds(self, db: Connection, tenant: Value, cutoff_at: int) -> dict[str, int]:
        """Return the times to store with a new partition that fix the tenant's cutoff.

        Shortening the tenant's retention period later then cannot make this sweep delete more rows.
        """
        bounds = {"as_of": cutoff_at + self.policy.keep_us}
        if self.policy.periods is not None:
            bounds["cutoff_at"] = db.execute(*self.tenant_cutoff(Scope(tenant, cutoff_at))).scalar_one()
        return bounds

    def tenants(self, after: Value | None, cutoff_at: int, limit: int) -> Asked:
        """Select the next tenants, whether each has expired rows, and whether these exceed one partition."""
        if after is None:
            return self._first_tenants(Scope("", cutoff_at), limit=limit)
        return self._later_tenants(Scope(after, cutoff_at), limit=limit)

    @built_once
    def _first_tenants(self, scope: Scope) -> Any:
        return self._walk(resume=False)

    @built_once
    def _later_tenants(self, scope: Scope) -> Any:
        return self._walk(resume=True)

    def _walk(self, *, resume: bool) -> Any:
        """Enumerate tenants with a loose index scan, which reads one index entry per tenant."""
        if self.graph.tenant is None:
            return sa.select(sa.literal(ALL_ROWS), *self._volume(sa.null())).limit(0 if resume else 1)
        column = self.conditions.tenant_column()
        lowest = sa.select(column).order_by(column).limit(1)
        first = lowest.where(column > self.conditions.tenant if resume else column.is_not(None))
        walk = sa.select(first.scalar_subquery().label("tenant")).cte("walk", recursive=True)
        following = lowest.where(column > walk.c.tenant).correlate(walk).scalar_subquery()
        walk = walk.union_all(sa.select(following).where(walk.c.tenant.is_not(None)))
        found = sa.select(read(walk.c.tenant), *self._volume(walk.c.tenant))
        return found.where(walk.c.tenant.is_not(None)).limit(_LIMIT)

    def _volume(self, tenant: ColumnElement[Any]) -> tuple[Test, Test]:
        """Test whether a tenant has any expired rows, and whether it has more than one partition of them."""
        expired = sa.select(self._age).where(self.conditions.owned_by(tenant), self._expired(self._cutoff(tenant)))
        first = expired.select_from(self._table).limit(1).correlate_except(self._table)
        return first.exists(), first.offset(self.policy.partition).exists()

    @built_once
    def named(self, scope: Scope) -> Any:
        """Select each tenant ID in ``keys``, its stored form, and whether its expired rows need several partitions."""
        named = self._listed()
        if self.graph.tenant is None:
            return sa.select(named, sa.literal(ALL_ROWS), self._volume(sa.null())[1])
        column = self.conditions.tenant_column()
        tenant = sa.cast(named, uncut(column.type)) if is_typed(column) else named
        stored = sa.select(column).where(column == tenant).limit(1).correlate_except(column.table).scalar_subquery()
        spelled = read(sa.func.coalesce(stored, tenant)) if is_typed(column) else stored
        return sa.select(named, spelled, self._volume(tenant)[1])

    @built_once
    def border(self, scope: Scope) -> Any:
        """Select the positions of the last row that fits in a partition and of the row after it."""
        places = sa.select(*_values(self._order)).where(self.due(scope))
        return places.order_by(*self._order).limit(2).offset(self.policy.partition - 1)

    def pieces(self, db: Connection, rest: Scope) -> Iterator[Scope]:
        """Split a scope into partitions of bounded size. The last one has no upper bound."""
        while len(places := db.execute(*self.border(rest)).all()) == 2:
            border = list(places[0])
            yield replace(rest, upto=border)
            rest = rest.beyond(border)
        yield rest

    # Conditions

    def free(self, scope: Scope) -> Test:
        """Test whether a row is due, and neither held nor blocked."""
        return and_(self.due(scope), self.conditions.free)

    def due(self, scope: Scope) -> Test:
        """Test whether a row is in the scope, has expired, and has not been anonymised or soft-deleted yet."""
        cutoff = self._cutoff(self.conditions.tenant) if scope.as_of is None else _CUTOFF
        tests = [self._mine, self._expired(cutoff, bounded=scope.after is not None or scope.since_at is not None)]
        if scope.since_at is not None:
            tests.append(times.since(self._age, self.policy.unit, _SINCE))
        if scope.after is not None:
            tests.append(sa.tuple_(*self._order) > self._place("after"))
        if scope.upto is not None:
            tests.append(sa.tuple_(*self._order) <= self._place("upto"))
        if self.policy.anonymise:
            tests.append(or_(*(column.is_distinct_from(new) for column, new in self._new_values.items())))
        if self.policy.soft_delete is not None:
            tests.append(times.is_unset(self._table.c[self.policy.soft_delete]))
        return and_(*tests)

    def _expired(self, cutoff: ColumnElement[int], *, bounded: bool = False) -> Test:
        has_time = times.since(self._age, self.policy.unit, times.EARLIEST)
        if bounded:  # hide this bound from the index, so that the scan starts at the scope's own lower bound
            has_time = has_time.is_(sa.true())
        return and_(has_time, times.before(self._age, self.policy.unit, cutoff), condition(self.policy.where))

    def _cutoff(self, tenant: ColumnElement[Any]) -> ColumnElement[int]:
        return self.conditions.cutoff(self.policy.periods, tenant, _CUTOFF)

    @cached_property
    def among_keys(self) -> Test:
        """The test that a row has one of the ``keys``."""
        return self._has_key(self._key)

    def _has_key(self, columns: Sequence[ColumnElement[Any]]) -> Test:
        key, listed = self._key, self._listed()
        if not self.graph.is_postgres:
            parts = [sa.func.json_extract(listed, f"$[{n}]") for n in range(len(key))] if key[1:] else [listed]
            return sa.tuple_(*columns).in_(sa.select(*parts))
        if len(key) == 1:
            return columns[0] == sa.any_(
                sa.cast(sa.bindparam("1keys", type_=sa.ARRAY(TEXT)), sa.ARRAY(uncut(key[0].type)))
            )
        values = sa.cast(listed, sa.JSON())
        typed = (sa.cast(values[n].as_string(), uncut(column.type)) for n, column in enumerate(key))
        return sa.tuple_(*columns).in_(sa.select(*typed))

    def _listed(self) -> Any:
        """Return a column with one row for each of the ``keys``. A composite key is a JSON array."""
        if self.graph.is_postgres:
            return sa.func.unnest(sa.bindparam("1keys", type_=sa.ARRAY(TEXT)), type_=TEXT).column_valued()
        return sa.func.json_each(sa.bindparam("1keys")).table_valued("value").c.value

    def _place(self, border: str) -> Any:
        return sa.tuple_(*(parameter(column, f"1{border}{n}") for n, column in enumerate(self._order)))

    def parameters(self, scope: Scope, keys: Sequence[Key] | None = None, **more: Value | bytes) -> dict[str, Any]:
        """Return the parameters of a statement over the scope."""
        found: dict[str, Any] = {"tenant": scope.tenant}
        for border, place in (("after", scope.after), ("upto", scope.upto)):
            found |= {f"{border}{n}": value for n, value in enumerate(place or ())}
        if self.graph.is_postgres:
            found = {name: str(value) for name, value in found.items()}
        if keys is not None:
            found["keys"] = list(map(key_text, keys)) if self.graph.is_postgres else json.dumps(list(keys))
        as_of = scope.cutoff_at + self.policy.keep_us if scope.as_of is None else scope.as_of
        found |= {"cutoff": scope.cutoff_at, "since": scope.since_at, "as_of": as_of, **more}
        return {f"1{name}": value for name, value in found.items()}

    # Kept for callers of earlier releases

    @property
    def held_by_key(self) -> bool:
        """Whether holds refer to rows only by key, so that updating a row cannot bring it under a hold."""
        return all(one.names == self.graph.key for one in self.graph.root.protections)

    def lock_children(self, child: Child, keys: Sequence[Value]) -> Asked:
        """Lock one child table's rows for ``keys``."""
        deletion, parameters = self.remove_children(child, keys)
        return _locked(sa.select(deletion.table).where(deletion.whereclause)), parameters

    def remove_children(self, child: Child, keys: Sequence[Value]) -> Asked:
        """Delete one child table's rows for ``keys``, without checking holds."""
        table = table_of(child.table, dict.fromkeys(as_tuple(child.column), sa.types.NullType()))
        deletion = sa.delete(table).where(self._has_key(list(table.c)), condition(child.where))
        return deletion, self.parameters(Scope("", 0), keys)


def key_of(columns: Sequence[Value]) -> Key:
    """Return a row's key: a single value, or a tuple if it is composite."""
    return columns[0] if len(columns) == 1 else tuple(columns)


def key_text(key: Key) -> str:
    """Format a key as text. A composite key becomes a compact JSON array of strings."""
    if isinstance(key, tuple):
        return json.dumps(list(map(str, key)), separators=(",", ":"), ensure_ascii=False)
    return str(key)


def acquire(db: Connection, lock: Any, parameters: dict[str, Any]) -> None:
    """Run a locking statement.

    A chain of references within a table is followed as it was before the statement waited for a writer, who may have
    redirected it. So a statement that locks a chain is repeated until it finds no other rows.
    """
    previous, locked = set[Any](), set(db.execute(lock, parameters))
    while lock.get_execution_options().get("locks_chain") and locked != previous:
        previous, locked = locked, set(db.execute(lock, parameters))


def _counted(query: Any) -> Any:
    return sa.select(sa.func.count()).select_from(query.subquery())


def _locked(query: Any, *, shared: bool = False) -> Any:
    return query.with_for_update(read=shared)


def _values(columns: Sequence[ColumnElement[Any]]) -> list[ColumnElement[Any]]:
    return [read(column).label(f"{number}value") for number, column in enumerate(columns)]


def _constant(column: ColumnElement[Any], value: Value | None) -> ColumnElement[Any]:
    if value is None:
        return sa.null()
    return sa.cast(sa.literal(str(value), TEXT), column.type) if is_typed(column) else sa.literal(value)
