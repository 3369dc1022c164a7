"""The effect that a sweep would have, and the limits that it is measured against."""

from __future__ import annotations

from dataclasses import dataclass

from sqlalchemy import Connection

from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.rows import Rows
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
        holds=tuple(found.holds),
        held=found.counts.held,
        blocked_by=dict(found.counts.blocked_by),
        max_share=policy.max_share,
        over_limit=f"the sweep would {action} {over}, but max_share is {limit * 100:g}%" if over else None,
        warning=short_period(policy),
    )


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
