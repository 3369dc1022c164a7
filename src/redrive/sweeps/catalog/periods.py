"""Tenants' own retention periods: their conversion to a cutoff, and the reporting of invalid ones."""

from collections.abc import Sequence
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection

from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.database.columns import TEXT, read
from redrive.sweeps.database.times import is_not_true
from redrive.sweeps.policies.policy import MIN_RETENTION, PERIOD_UNITS

INVALID_CUTOFF: Final = -1
"""The cutoff of a tenant with an invalid period. No row is older."""
INVALID_PERIOD: Final = "the retention period is not a number or is under one hour"
MAX_NAMES: Final = 10
"""The number of tenants that a message lists."""


def period_cutoff(
    period: ColumnElement[Any], unit: str, as_of: ColumnElement[int], forever: str | None = None
) -> ColumnElement[int]:
    """Build the SQL expression for the time that is ``period`` before ``as_of``, and not before 1970."""
    period_us = _microseconds(period, unit)
    return sa.case(
        *([] if forever is None else [(_equals(period, forever), 0)]),
        (_is_invalid(period_us), INVALID_CUTOFF),
        (period_us > as_of, 0),
        else_=as_of - sa.cast(sa.func.round(period_us), sa.BigInteger()),
    )


def find_invalid_periods(db: Connection, graph: Graph) -> tuple[str, ...]:
    """Return the tenants whose rows never expire because their period is invalid."""
    periods = graph.policy.periods
    if periods is None or periods.keep is None:
        return ()
    table = graph.table(periods.table)
    tenant, period = table.c[periods.column], table.c[periods.keep]
    query = sa.select(read(tenant)).where(
        tenant.is_not(None), period.is_not(None), _is_invalid(_microseconds(period, periods.unit))
    )
    if periods.forever is not None:
        query = query.where(~_equals(period, periods.forever))
    return tuple(map(str, db.scalars(query.group_by(tenant).order_by(tenant))))


def describe_invalid_periods(tenants: Sequence[str]) -> str:
    """Describe the tenants with an invalid period."""
    return f"no rows expire for {name_tenants(tenants)}: {INVALID_PERIOD}"


def name_tenants(tenants: Sequence[str]) -> str:
    """Name the first few tenants, and count the others."""
    names = ", ".join(tenants[:MAX_NAMES])
    if len(tenants) > MAX_NAMES:
        names += f" and {len(tenants) - MAX_NAMES:,} more"
    return f"{'tenant' if len(tenants) == 1 else 'tenants'} {names}"


def _microseconds(period: ColumnElement[Any], unit: str) -> ColumnElement[float]:
    """Convert a period to microseconds, or to NULL unless it is a number."""
    text = sa.cast(period, TEXT)
    number = sa.case((text.regexp_match(r"^[0-9]{1,20}(\.[0-9]{1,20})?$"), text))
    return sa.cast(number, sa.Double[float]()) * sa.literal(PERIOD_UNITS[unit], sa.BigInteger())


def _equals(period: ColumnElement[Any], integer: str) -> ColumnElement[bool]:
    return sa.cast(period, TEXT).regexp_match(rf"^{integer}(\.0+)?$")


def _is_invalid(period_us: ColumnElement[float]) -> ColumnElement[bool]:
    return is_not_true(period_us >= sa.literal(MIN_RETENTION, sa.BigInteger()))
