"""The effect that a sweep would have, and the limits that it is measured against."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, replace

import sqlalchemy as sa
from sqlalchemy import Connection, or_

from redrive.cleanup.conditions import Test
from redrive.cleanup.custom_partitions import CHUNK
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.rows import Rows
from redrive.cleanup.scope import Scope
from redrive.cleanup.survey import HoldCount, survey
from redrive.domain.units import DAY
from redrive.ledger.records import Record
from redrive.ledger.times import span


@dataclass(frozen=True, slots=True)
class TableImpact(Record):
    """The rows that a sweep would delete or change in one table."""

    table: str
    affected: int
    total: int
    share: float
    """``affected`` as a fraction of ``total``, from 0 to 1."""

    def __str__(self) -> str:
        return f"{self.affected:,} of {self.total:,} rows in {self.table} ({percent(self.share)})"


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
    """The reason why the sweep would wait for confirmation, if it exceeds ``max_share``."""
    warning: str | None
    """Set if the retention period is suspiciously short."""
    upper_bound: bool = False
    """Whether the policy has a ``divide`` function, which may leave out some of the counted rows."""


def measure(db: Connection, rows: Rows, cutoff_at: int) -> Impact:
    """Count the effect of a sweep. Reads every affected table in full."""
    policy, found = rows.policy, survey(db, rows, cutoff_at)
    action = "delete" if policy.deletes else "anonymise" if policy.anonymise else "soft-delete"
    tables = tuple(
        TableImpact(one.table, one.affected, one.total, one.affected / max(one.total, 1)) for one in found.tables
    )
    limit = policy.max_share or 1.0
    over = " and ".join(str(one) for one in tables if one.share > limit)
    # Deleting the leaves of a tree unblocks their parents within the same sweep.
    root = tables[0]
    most = root.affected + found.counts.blocked_by.get(root.table, 0)
    if not over and root.affected and (share := most / root.total) > limit:
        over = f"up to {TableImpact(root.table, most, root.total, share)}"
    return Impact(
        policy=policy.name,
        action=action,
        keep_us=policy.keep_us,
        cutoff_at=cutoff_at,
        tenant_periods=policy.periods is not None,
        tables=tables,
        holds=_with_coverage(db, rows, found.holds),
        held=found.counts.held,
        blocked_by=dict(found.counts.blocked_by),
        max_share=policy.max_share,
        over_limit=f"the sweep would {action} {over}, but max_share is {limit * 100:g}%" if over else None,
        warning=short_period(policy),
    )


def _with_coverage(db: Connection, rows: Rows, sources: list[HoldCount]) -> tuple[HoldCount, ...]:
    """Add the number of rows that each source protects, including those that have not expired."""
    in_force = {(source.table, source.source) for source in sources if source.open}
    tests: dict[tuple[str, str], list[Test]] = {}
    for node, protection, test in rows.conditions.by_source:
        if (source := (node.table, str(protection.holds))) in in_force:
            tests.setdefault(source, []).append(test)
    counts = sa.select(*(sa.func.count().filter(or_(*any_of)) for any_of in tests.values()))
    counts = counts.select_from(rows.conditions.table).where(rows.conditions.owned_by(rows.conditions.tenant))
    covered, last = Counter[tuple[str, str]](), None
    while tests and (tenants := db.execute(*rows.tenants(last, 0, CHUNK)).all()):
        for last, *_ in tenants:
            covered.update(dict(zip(tests, db.execute(counts, rows.parameters(Scope(last, 0))).one(), strict=True)))
    return tuple(replace(source, covered=covered[source.table, source.source]) for source in sources)


def short_period(policy: RetentionPolicy) -> str | None:
    """Return a warning if rows are kept for less than a day, which usually means that the unit is wrong."""
    if policy.keep_us >= DAY or not policy.keep_us:
        return None
    return (
        f"rows of {policy.table} are kept for ONLY {span(policy.keep_us)} after {policy.age}. "
        'In keep, "m" means minutes and a bare number means seconds; use "d", "mo" or "y" for days, months or years'
    )


def percent(share: float) -> str:
    """Format a fraction as a percentage, without rounding it to none or all."""
    if 0 < share < 0.001:
        return "<0.1%"
    return ">99.9%" if 0.999 < share < 1 else f"{round(share * 100, 1):g}%"
