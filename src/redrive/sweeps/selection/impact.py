"""The effect that a sweep would have, and the limits that it is measured against."""

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import islice
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.domain.units import DAY
from redrive.ledger.records import Record
from redrive.sweeps.catalog.joins import Test
from redrive.sweeps.catalog.periods import find_invalid_periods, name_tenants
from redrive.sweeps.catalog.unlinked_reads import UnprotectedArchive, require_references
from redrive.sweeps.database.tables import SWEEP
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import Scope
from redrive.sweeps.selection.custom_partitions import CHUNK_SIZE, CUSTOM_PARTITIONED
from redrive.sweeps.selection.rows import Rows
from redrive.sweeps.selection.stuck_rows import count_stuck
from redrive.sweeps.selection.survey import HoldCount, SweepSurvey, TableImpact, count_sweep_rows, scopes, table_impact
from redrive.sweeps.selection.tenant_counts import count_each, count_matching, run_each

FIRST_SWEEP_SHARE: Final = 0.2
"""The largest share of a table that a new or widened policy may delete irreversibly without confirmation."""
FIRST_SWEEP_MINIMUM: Final = 100
"""The smallest number of a table's rows for which that share is checked."""
TENANT_SHARE: Final = 0.9
"""The largest share of one tenant's rows that needs no confirmation, unless ``max_share`` is larger."""
TENANT_MINIMUM: Final = 100
"""The smallest backlog for which a tenant's share is checked."""
BACKLOG_AGE: Final = 7 * DAY
"""Rows that expired longer ago than this are a backlog."""
MAX_WAITING_TENANTS: Final = 500
"""If more tenants need confirmation, the whole sweep does."""


@dataclass(frozen=True, slots=True)
class Impact(Record):
    """The effect of a sweep on the current data."""

    policy: str
    action: str
    """``delete``, ``soft-delete`` or ``anonymise``."""
    keep_us: int
    cutoff_at: int
    """Older rows have expired, unless their tenant has its own period."""
    tenant_periods: bool
    """Whether tenants can have their own periods."""
    tables: tuple[TableImpact, ...]
    """The swept table, followed by the tables whose rows are deleted with it."""
    holds: tuple[HoldCount, ...]
    held: int
    """Expired rows under a legal hold."""
    blocked_by: dict[str, int]
    """Expired rows that must stay because of a row in another table, by that table."""
    max_share: float | None
    over_limit: str | None
    """The reason why the sweep would wait for confirmation: it exceeds ``max_share``, or is a large first sweep."""
    upper_bound: bool = False
    """Whether the policy has a ``divide`` function, which may leave out some of the counted rows."""
    archive_us: int | None = None
    """How long deleted rows stay in the archive before they are finally erased. None if they are erased at once."""
    invalid_period_tenants: tuple[str, ...] = ()
    """Tenants whose rows never expire, because their period is not a number or is under one hour."""
    over_limit_tenants: tuple[str, ...] = ()
    """The tenants that would wait for confirmation alone. Empty if the whole sweep would wait, or nothing would."""
    stuck_by: dict[str, int] = field(default_factory=dict)
    """The blocked rows that time will not release, by the table that blocks them. The other blocked rows wait."""
    without_tenant: int = 0
    """Expired rows that are stuck because they have no tenant, and the policy neither sweeps nor ignores them."""
    refusal: str | None = None
    """Set if the sweep would be refused, because the policy reads an archived table without a known reference."""


class _TenantLoss(NamedTuple):
    tenant: str
    affected: int
    total: int
    has_own_period: bool


def has_first_sweep_limit(db: Connection, rows: Rows) -> bool:
    """Return whether a policy has neither an archive nor ``max_share``, and may select more than its last sweep did.

    Only a longer ``keep`` is known to select fewer rows. Any other change counts as widening the policy.
    """
    policy = rows.policy
    if policy.max_share is not None or policy.archive_us is not None:
        return False
    last = _last_started_sweep(db, policy)
    # A cancelled sweep may have been a mistake, and one for a time long ago has not reached today's rows.
    if last is None or last.cancelled_at is not None or last.began_at - last.due_at > BACKLOG_AGE:
        return True
    last_keep_us = last.due_at - last.admitted_cutoff_at
    return not (
        policy.keep_us >= last_keep_us
        and replace(policy, keep_us=last_keep_us, enabled=True).version == last.policy_version
        and rows.graph.can_continue_sweep(last.subject)  # the version omits the archive and inherited holds
        and (policy.divide is not None or last.listed != CUSTOM_PARTITIONED)
    )


def _last_started_sweep(db: Connection, policy: RetentionPolicy) -> sa.Row[Any] | None:
    started = sa.select(SWEEP).where(SWEEP.c.policy == policy.name, SWEEP.c.admitted_at.is_not(None))
    return db.execute(started.order_by(SWEEP.c.began_at.desc()).limit(1)).first()


def measure_impact(db: Connection, rows: Rows, cutoff_at: int, *, is_first_sweep: bool = False) -> Impact:
    """Count the effect of a sweep. Reads every affected table in full."""
    policy, totals = rows.policy, count_sweep_rows(db, rows, cutoff_at)
    action = "delete" if policy.deletes else "anonymise" if policy.anonymise else "soft-delete"
    excess, waiting_tenants = _find_excess(db, rows, cutoff_at, totals, policy.max_share or 1.0)
    limit = f"max_share is {(policy.max_share or 1.0) * 100:g}%"
    if is_first_sweep:
        tables, blocked_by = totals.tables, totals.counts.blocked_by
        excess = _describe_excess(tables, blocked_by, FIRST_SWEEP_SHARE, FIRST_SWEEP_MINIMUM)
        limit = "the policy is new or changed, and has no archive"
    return Impact(
        policy=policy.name,
        action=action,
        keep_us=policy.keep_us,
        cutoff_at=cutoff_at,
        tenant_periods=policy.periods is not None,
        tables=tuple(totals.tables),
        holds=_with_coverage(db, rows, totals.holds),
        held=totals.counts.held,
        blocked_by=dict(totals.counts.blocked_by),
        max_share=policy.max_share,
        over_limit=f"the sweep would {action} {excess}, but {limit}" if excess else None,
        invalid_period_tenants=find_invalid_periods(db, rows.graph),
        over_limit_tenants=waiting_tenants,
        stuck_by=count_stuck(db, rows, totals.blocked_scopes, totals.counts),
        without_tenant=0 if policy.without_tenant else rows.count_without_tenant(db, cutoff_at),
        refusal=_find_refusal(db, rows),
    )


def _find_refusal(db: Connection, rows: Rows) -> str | None:
    try:
        require_references(db, rows.graph)
    except UnprotectedArchive as exc:
        return exc.message
    return None


def _find_excess(
    db: Connection, rows: Rows, cutoff_at: int, totals: SweepSurvey, limit: float
) -> tuple[str | None, tuple[str, ...]]:
    """Describe the rows that exceed the share ``limit``, and return the tenants that can wait for them alone."""
    excess = _describe_excess(totals.tables, totals.counts.blocked_by, limit)
    if limit >= 1 or rows.graph.tenant is None or (excess and rows.policy.periods is None):
        return excess, ()
    large_losses = (
        loss
        for loss in _backlog_losses(db, rows, cutoff_at)
        if loss.affected / loss.total > (limit if excess and loss.has_own_period else max(limit, TENANT_SHARE))
    )
    if not (losses := list(islice(large_losses, MAX_WAITING_TENANTS + 1))):
        return excess, ()
    tenants = tuple(loss.tenant for loss in losses)
    affected, total = sum(loss.affected for loss in losses), sum(loss.total for loss in losses)
    description = f"{table_impact(rows.graph.root.table, affected, total)} for {name_tenants(tenants)}"
    if _affects_whole_policy(db, rows, len(losses), limit):
        return excess or description, ()
    if excess:  # only a tenant's own period can explain a table's excess
        explained = {loss.tenant: loss.total for loss in losses if loss.has_own_period}
        others = count_sweep_rows(db, rows, cutoff_at, other_than=explained)
        root, *children = others.tables
        root = table_impact(root.table, root.affected, root.total - sum(explained.values()))
        if _describe_excess([root, *children], others.counts.blocked_by, limit):
            return excess, ()
    return description, tenants


def _affects_whole_policy(db: Connection, rows: Rows, tenant_count: int, limit: float) -> bool:
    """Return whether the policy has changed since its last sweep, or too many of its tenants would lose their rows."""
    last = _last_started_sweep(db, rows.policy)
    if tenant_count > MAX_WAITING_TENANTS or not (last is None or rows.policy.has_rules_of(last.policy_version)):
        return True
    required_count = 2 if tenant_count == 1 else math.ceil(tenant_count / limit)
    return len(db.execute(*rows.tenants(None, 0, required_count)).all()) < required_count


def _describe_excess(
    tables: Sequence[TableImpact], blocked_by: Mapping[str, int], limit: float, minimum: int = 1
) -> str | None:
    """Describe the tables that would lose more than the share ``limit`` of their rows, and at least ``minimum``."""
    if over_limit := [table for table in tables if table.share > limit and table.affected >= minimum]:
        return " and ".join(map(str, over_limit))
    # Deleting the leaves of a tree unblocks their parents within the same sweep.
    root = tables[0]
    max_affected = root.affected + blocked_by.get(root.table, 0)
    if root.affected and max_affected >= minimum and (share := max_affected / root.total) > limit:
        return f"up to {TableImpact(root.table, max_affected, root.total, share)}"
    return None


def _backlog_losses(db: Connection, rows: Rows, cutoff_at: int) -> Iterator[_TenantLoss]:
    """Yield the rows that each tenant with a backlog would lose.

    A dormant tenant loses its last rows in the first sweep after they expire. So only a tenant with a backlog counts,
    which is the result of a new policy, a shortened period or wrong timestamps.
    """
    count_query = sa.select(sa.func.count()).select_from(rows.conditions.table)
    for overdue, counts in count_each(db, rows, scopes(db, rows, cutoff_at - BACKLOG_AGE)):
        if counts.free < TENANT_MINIMUM:
            continue
        scope = Scope(overdue.tenant, cutoff_at)
        total = db.execute(count_query.where(rows.in_tenant(scope)), rows.parameters(overdue)).scalar_one()
        has_own_period = rows.policy.periods is not None and db.scalar(*rows.tenant_cutoff(scope)) != cutoff_at
        yield _TenantLoss(str(scope.tenant), rows.count(db, scope).free, total, has_own_period)


def _with_coverage(db: Connection, rows: Rows, sources: list[HoldCount]) -> tuple[HoldCount, ...]:
    """Set ``covered`` on each source of legal holds: the number of rows that it protects, expired or not.

    Only sources with open holds are counted, a page of tenants at a time.
    """
    active_sources = {(source.table, source.source) for source in sources if source.open}

    @cache
    def statement(rows: Rows) -> Any:
        tests: dict[tuple[str, str], list[Test]] = {source: [] for source in active_sources}
        for node, protection, test in rows.conditions.by_source:
            tests.get((node.table, str(protection.holds)), []).append(test)
        count_query = sa.select(*(count_matching(rows, source_tests) for source_tests in tests.values()))
        return count_query.select_from(rows.conditions.table).where(rows.conditions.owned_by(rows.conditions.tenant))

    protected_counts, last_tenant = Counter[tuple[str, str]](), None
    while active_sources and (tenants := db.execute(*rows.tenants(last_tenant, 0, CHUNK_SIZE)).all()):
        last_tenant, tenant_scopes = tenants[-1][0], [Scope(tenant, 0) for tenant, *_ in tenants]
        for _, (totals,) in run_each(
            db, rows, lambda rows, scope: (statement(rows), rows.parameters(scope)), tenant_scopes
        ):
            protected_counts.update(dict(zip(active_sources, totals, strict=True)))
    return tuple(replace(source, covered=protected_counts[source.table, source.source]) for source in sources)
