"""SQL that follows references from rows up to their owners, to test them for legal holds or to lock them.

The paths to a table multiply with each reference on the way. A walk merges the paths that continue alike, so its SQL
grows with the number of references instead, and has one stop at each owner table of an ordinary schema.
"""

from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy import ColumnElement, FromClause, and_, func, or_

from redrive.sweeps.catalog.graph import Graph, Owner, OwnerStep, Protection
from redrive.sweeps.catalog.joins import Test, with_planner_fence
from redrive.sweeps.database.columns import TEXT, columns_equal, correlated_expression

_Columns = Sequence[ColumnElement[Any]]


class WalkOrigin(NamedTuple):
    """The rows from which a walk starts."""

    row: FromClause
    query: sa.Select[Any]
    """A SELECT without columns that finds ``row``, or correlates it with an enclosing query."""
    owners: Sequence[Owner]


@dataclass(slots=True)
class _WalkStop:
    """The rows of one table that a walk reaches, by any of the paths that continue alike from there."""

    step: OwnerStep
    """One of the steps that lead here. The others refer to the same columns, from columns of the same types."""
    owners: Sequence[Owner]
    """The owners with the rest of their paths, which is empty for these rows themselves."""
    arrivals: list[_Columns] = field(default_factory=list)
    """The referring columns of each step that leads here."""

    @property
    def protections(self) -> tuple[Protection, ...]:
        """The hold sources of these rows themselves."""
        return tuple(dict.fromkeys(source for owner in self.owners if not owner.path for source in owner.protections))


def any_held_owner(
    graph: Graph, origins: Iterable[WalkOrigin], is_held: Callable[[Owner, Protection, FromClause], Test]
) -> Test:
    """Test whether any owner of the ``origins`` is held under one of its protections."""

    def is_held_at(stop: _WalkStop, row: FromClause) -> Test | None:
        protections = stop.protections
        owner = Owner((stop.step,), protections)
        return or_(*(is_held(owner, protection, row) for protection in protections)) if protections else None

    walk = _OwnerWalk(graph, origins, is_held_at)
    held_owners = sa.union_all(*(sa.select(result).where(result).correlate(None) for result in walk.results[0]))
    # On the union itself, SQLAlchemy would not correlate the CTEs with the enclosing query.
    return sa.select(held_owners.subquery()).add_cte(*walk.ctes, nest_here=True).exists()


def lock_owners(
    graph: Graph, origins: Iterable[WalkOrigin], tenant: ColumnElement[Any] | None = None
) -> list[sa.Select[Any]]:
    """Return the PostgreSQL statement, if any is needed, that takes shared locks on the owners of locked ``origins``.

    It selects a checksum of their keys. If it follows one owner to the next, it has the option ``locks_chain``.
    With the option ``compares_tenants``, its last column is true if an owner under a narrowed guard does not belong to
    ``tenant``.
    """

    def hash_key(stop: _WalkStop, row: FromClause) -> ColumnElement[Any]:
        key = (row.c[name] for link in stop.step.links for name in link.referred)
        return func.hashtextextended(func.concat_ws(sa.literal_column("','"), *key), sa.literal_column("0"))

    def has_other_tenant(stop: _WalkStop, row: FromClause) -> Test | None:
        owner = Owner((stop.step,), stop.protections)
        names = {columns.of_row for source in owner.protections if (columns := graph.narrowing_columns(owner, source))}
        if tenant is None or not names:
            return None
        batch_tenant = sa.cast(tenant, TEXT).collate("C")  # another spelling only widens the guard needlessly
        return or_(*(sa.cast(row.c[name], TEXT).is_distinct_from(batch_tenant) for name in sorted(names)))

    walk = _OwnerWalk(graph, origins, hash_key, has_other_tenant, lock=True)
    hashes, mismatches = walk.results
    checksums = sa.select(*(sa.select(func.sum(result)).scalar_subquery() for result in hashes))
    if mismatches:
        checksums = checksums.add_columns(or_(*(sa.exists().where(mismatch) for mismatch in mismatches)))
    checksums = checksums.execution_options(locks_chain=walk.is_chain, compares_tenants=bool(mismatches))
    return [checksums.add_cte(*walk.ctes)] if hashes else []


class _OwnerWalk:
    """The CTEs that visit each stop after all those that lead to it."""

    def __init__(
        self,
        graph: Graph,
        origins: Iterable[WalkOrigin],
        *evaluators: Callable[[_WalkStop, FromClause], ColumnElement[Any] | None],
        lock: bool = False,
    ) -> None:
        self._graph = graph
        self._pending: dict[Hashable, _WalkStop] = {}
        self.ctes: list[sa.CTE] = []
        self.results: list[list[ColumnElement[Any]]] = [[] for _ in evaluators]
        """For each evaluator, the CTE column with its value for each stop's rows, unless it returned None."""
        self.is_chain = False
        """Whether the walk follows the references of any owner."""
        for row, query, owners in origins:
            if references := _onward_references(graph, row, owners):
                self._add_cte(with_planner_fence(query.add_columns(*_labelled(references))), owners)
        while pending := self._pending:
            # No other stop can lead to the one that has the longest way left.
            stop = pending.pop(max(pending, key=lambda key: max(len(owner.path) for owner in pending[key].owners)))
            row = graph.table(stop.step.parent).alias()
            references = _onward_references(graph, row, stop.owners)
            evaluated = (evaluate(stop, row) for evaluate in evaluators)
            values = {number: value for number, value in enumerate(evaluated) if value is not None}
            self.is_chain |= stop.step.recursive or bool(references)
            lookup: sa.Select[Any] = sa.select(*_labelled([*references, *values.values()]))
            lookup = lookup.with_for_update(read=True) if lock else lookup
            cte = self._add_cte(self._look_up(stop.step, self._merge_arrivals(stop), row, lookup), stop.owners)
            for number, column in zip(values, list(cte.c)[len(references) :], strict=True):
                self.results[number].append(column)

    def _add_cte(self, query: sa.Select[Any], owners: Sequence[Owner]) -> sa.CTE:
        """Add a query that begins with the :func:`_onward_references` to ``owners``, and pass these to their stops."""
        self.ctes.append(cte := query.cte())
        columns = iter(cte.c)
        for step, later_owners in _by_next_step(owners).items():
            identity = self._destination(step), frozenset(later_owners)
            stop = self._pending.setdefault(identity, _WalkStop(step, later_owners))
            stop.arrivals.append([next(columns) for link in step.links for _ in link.columns])
        return cte

    def _destination(self, step: OwnerStep) -> Hashable:
        """Return the value that steps must share to be merged. A union of different types could change comparisons."""
        link = step.links[0]
        return step if step.recursive else (link.parent, link.referred, self._types(link.table, link.columns))

    def _types(self, table: str, columns: Iterable[str]) -> tuple[str, ...]:
        return tuple(repr(self._graph.types[table][name]) for name in columns)

    def _merge_arrivals(self, stop: _WalkStop) -> FromClause:
        """Select the references that lead to a stop. Within one table, add those of all ancestors."""
        step, link = stop.step, stop.step.links[0]
        arrivals = [sa.select(*_labelled(columns)).correlate(None) for columns in stop.arrivals]
        query = sa.select(sa.union_all(*arrivals).subquery()) if arrivals[1:] else arrivals[0]
        if step.recursive:
            chain, parent = query.cte(recursive=True), self._graph.table(step.parent).alias()
            ancestors = self._look_up(
                step, chain, parent, sa.select(*_labelled(_references(self._graph, step, parent)))
            )
            self.ctes.append(chain := chain.union(ancestors))
            return chain
        # Equal references can point to different rows if the types differ, or the collations, which SQLite's omit.
        is_same_type = self._types(link.table, link.columns) == self._types(link.parent, link.referred)
        return (query.distinct() if is_same_type and self._graph.is_postgres else with_planner_fence(query)).subquery()

    def _look_up(
        self, step: OwnerStep, references: FromClause, row: FromClause, query: sa.Select[Any]
    ) -> sa.Select[Any]:
        """Restrict a query to each ``row`` that the ``references`` of ``step`` point to."""
        values = iter(references.c)
        links = [and_(*(columns_equal(row.c[name], next(values)) for name in link.referred)) for link in step.links]
        query = query.where(or_(*links))
        if not self._graph.is_postgres:
            return query.correlate_except(references, row)
        # For a plain join, PostgreSQL would scan a table of a few thousand rows again for each swept row.
        matches = with_planner_fence(query.correlate_except(row)).lateral()
        return sa.select(matches).select_from(references.join(matches, sa.true())).correlate(None)


def _by_next_step(owners: Iterable[Owner]) -> dict[OwnerStep, list[Owner]]:
    """Group owners by the first step of their paths, and remove that step."""
    groups: dict[OwnerStep, list[Owner]] = {}
    for owner in owners:
        if owner.path:
            groups.setdefault(owner.path[0], []).append(Owner(owner.path[1:], owner.protections))
    return groups


def _onward_references(graph: Graph, row: FromClause, owners: Iterable[Owner]) -> _Columns:
    return [column for step in _by_next_step(owners) for column in _references(graph, step, row)]


def _references(graph: Graph, step: OwnerStep, row: FromClause) -> _Columns:
    """Return a row's foreign key columns for each link in ``step``, as NULL if the link's ``where`` rejects it."""
    return [
        row.c[name]
        if (where := graph.link_where(link, "OR")) is None
        else sa.case((correlated_expression(where, row, link.table), row.c[name]))
        for link in step.links
        for name in link.columns
    ]


def _labelled(columns: _Columns) -> _Columns:
    return [column.label(f"{number}value") for number, column in enumerate(columns)]
