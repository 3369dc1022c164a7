"""Divide blocked rows into those that wait, because time will release them, and those that are stuck.

These statements only count. No deletion depends on them.
"""

import logging
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Any, Final, cast

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection, FromClause, and_, or_

from redrive.domain.units import DAY, YEAR
from redrive.sweeps.catalog.graph import Graph, Reference, Release, TenantPath
from redrive.sweeps.catalog.joins import Test, with_planner_fence
from redrive.sweeps.database.columns import bigint, correlated_expression
from redrive.sweeps.database.tables import SWEEP
from redrive.sweeps.database.times import EARLIEST, is_at_or_after, is_not_true
from redrive.sweeps.legal_holds.conditions import AS_OF, Conditions
from redrive.sweeps.policies.policy import RetentionPolicy, Tenants
from redrive.sweeps.policies.scope import ExpiredRowCounts, Scope
from redrive.sweeps.selection.rows import Asked, Rows
from redrive.sweeps.selection.tenant_counts import count_each

_NEVER_US: Final = 100 * YEAR
"""A time this far ahead, such as the year 9999, stands for "never"."""
_SWEEP_LAG_US: Final = 7 * DAY
"""How long a referring row may have been expired without evidence that its own policy is at work."""
_IDLE_POLICY_US: Final = 35 * DAY
"""A policy without a sweep in this time releases no expired rows."""
_log = logging.getLogger("redrive.cleanup")


class _ScheduledRelease(Release):
    """A release by a policy that has a schedule. Its first sweep may start after the blocked policy's has ended."""


class _LastingConditions(Conditions):
    """The conditions that keep a row, without the archived and younger rows that will stop blocking it."""

    def _has_expired(self, policy: RetentionPolicy, table: str, row: FromClause, tenant: TenantPath | None) -> Test:
        """Test whether a row will ever expire. The cutoff is not positive for an invalid or endless period."""
        has_period = self.cutoff(policy.periods, self.tenant_of(row, tenant), bigint(1)) > 0
        has_time = is_at_or_after(self._graph.age(policy, table, row), policy.unit, EARLIEST)
        return and_(has_period, has_time, self._graph.is_older(policy, table, row, AS_OF + bigint(_NEVER_US)))

    def _tenant_cutoffs(self, periods: Tenants, column: str) -> tuple[FromClause, ColumnElement[int]]:
        """On SQLite, define the cutoff in a CTE. Inside these conditions, it can exceed the parser's nesting limit."""
        tenants, cutoff = super()._tenant_cutoffs(periods, column)
        if self._graph.is_postgres:
            return tenants, cutoff
        query = sa.select(tenants.c[periods.column], tenants.c[column], cutoff.label("redrive_cutoff"))
        cutoffs = query.cte().prefix_with("NOT MATERIALIZED")
        return cutoffs, cutoffs.c.redrive_cutoff

    def _survival_tests(self, reference: Reference, referrer: FromClause) -> Iterator[Test]:
        for release in () if reference.is_hold else self._graph.releases.get(reference.link.table, ()):
            links = tuple(reversed(release.path))
            parents, tests = self._ascend(referrer, TenantPath(links, ""))
            rows = [referrer, *parents]
            children = zip(links, rows, strict=False)
            tests += [correlated_expression(link.where, row, link.table) for link, row in children if link.where]
            tests.append(self._will_be_deleted(release, rows[-1]))
            if parents:
                yield ~sa.exists(with_planner_fence(sa.select(1).where(*tests).correlate_except(*parents)))
            else:
                yield is_not_true(and_(*tests))

    def _will_be_deleted(self, release: Release, row: FromClause) -> Test:
        policy = release.policy
        tests = [self._is_selected(policy, row, "AND"), self._has_expired(policy, release.table, row, release.tenant)]
        if release.tenant is not None and not policy.sweeps_without_tenant:
            tests.append(self.tenant_of(row, release.tenant).is_not(None))
        # The sweeps of its own policy report an expired row that stays, unless they do not run or wait for this one.
        if release.table == self._graph.root.table:
            lag_us, may_stay = 0, self._position(row) > self._position(self.table)
        elif release.is_mutual:
            lag_us, may_stay = _SWEEP_LAG_US, sa.false()
        else:
            sweeps, is_recent = sa.exists().correlate(None), SWEEP.c.due_at > AS_OF - bigint(_IDLE_POLICY_US)
            lag_us, may_stay = _SWEEP_LAG_US, sweeps.where(SWEEP.c.policy == policy.name, is_recent)
            if isinstance(release, _ScheduledRelease):
                may_stay |= ~sweeps.where(SWEEP.c.policy == self._graph.policy.name, ~is_recent)
        cutoff = self.cutoff(policy.periods, self.tenant_of(row, release.tenant), AS_OF - bigint(policy.keep_us))
        is_overdue = self._graph.is_older(policy, release.table, row, cutoff - bigint(lag_us))
        return and_(*tests, or_(may_stay, is_not_true(is_overdue)))

    def _position(self, row: FromClause) -> ColumnElement[Any]:
        """Order the swept rows from old to young. Every cycle has a reference from a row that is not younger."""
        graph, policy, table = self._graph, self._graph.policy, self._graph.root.table
        key = [row.c[name] for name in graph.key]
        if all(isinstance(graph.types[table][name], sa.Integer) for name in graph.key):
            return sa.tuple_(*key)  # unlike a time, a serial number does not change when its row is updated
        if policy.age_is_expression:
            return sa.tuple_(correlated_expression(policy.age, row, table), *key)
        return sa.tuple_(row.c[policy.age], *key)


class _StuckRows(Rows):
    """Statements in which only stuck rows count as blocked."""

    conditions_type = _LastingConditions


def stuck_count_statements(rows: Rows, scope: Scope) -> Iterator[Asked]:
    """Yield the statement of :func:`count_stuck`, if it needs one."""
    if _may_wait(rows.graph):
        yield _stuck_rows(rows).outcomes(scope)


def count_stuck(db: Connection, rows: Rows, scopes: Iterable[Scope], counts: ExpiredRowCounts) -> dict[str, int]:
    """Count the stuck rows of scopes whose total is ``counts``, by the first table that will not release them."""
    if not (counts.blocked and _may_wait(rows.graph)):
        return dict(counts.blocked_by)
    stuck_rows, stuck, (first, *others) = _stuck_rows(rows), Counter[str](), scopes
    try:
        with db.begin_nested():  # another policy's SQL, or a missing privilege, must not stop this policy
            stuck.update(stuck_rows.count(db, first).blocked_by)
            for _, scope_counts in count_each(db, stuck_rows, others) if others else ():
                stuck.update(scope_counts.blocked_by)
    except sa.exc.DBAPIError as exc:
        if exc.connection_invalidated:
            raise
        error = type(exc.orig).__name__  # the message may contain row data
        _log.warning("%s: all blocked rows count as stuck, because examining them raised %s", rows.policy.name, error)
        return dict(counts.blocked_by)
    return dict(stuck)


def _may_wait(graph: Graph) -> bool:
    return bool(graph.releases or graph.archives or any(node.retentions for node in graph.nodes))


def _stuck_rows(rows: Rows) -> Rows:
    if (_StuckRows,) not in rows.built:
        # An archive that the role cannot read blocks every row, for as long as sweeps add to it.
        hidden = {table: archive for table, archive in rows.graph.archives.items() if not archive.is_readable}
        releases = {
            table: [_ScheduledRelease(*path) if rows.schedule_interval(path.policy.name) else path for path in paths]
            for table, paths in rows.graph.releases.items()
        }
        rows.built[(_StuckRows,)] = _StuckRows(rows.policy, replace(rows.graph, archives=hidden, releases=releases))
    return cast("Rows", rows.built[(_StuckRows,)])
