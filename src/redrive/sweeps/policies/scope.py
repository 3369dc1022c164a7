"""Ranges of rows within a swept table, and their counts."""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple, Self

from redrive.domain.values import check_label
from redrive.errors import InvalidInput

Value = str | int
Key = Value | tuple[Value, ...]
Place = Sequence[Value]
"""A position in the deletion order: a row's age, followed by its key columns."""
ALL_ROWS: Final = "all"
"""The name of the only tenant of a policy with ``tenant = false``."""
NO_TENANT: Final = "redrive.no-tenant"
"""The name under which reports, jobs and archives list the rows that lack a tenant."""
NO_TENANT_HINT: Final = 'set without_tenant = "sweep" in the policy to delete them, or "ignore" to keep them'
PERMANENT_TENANTS_HINT: Final = (
    "if rows never change tenant, or you record each rename and merger with redrive sweep move-tenant OLD NEW,"
    " set permanent_tenants = true in the policy, which must have a tenant column"
)


@dataclass(frozen=True, slots=True)
class Scope:
    """A range of one tenant's rows, bounded by timestamp (``age``) and by position in sweep order (``place``).

    A row is in the range if ``since_at <= age < cutoff_at`` and ``after < place <= upto``.
    """

    tenant: Value
    cutoff_at: int
    after: Place | None = None
    upto: Place | None = None
    since_at: int | None = None
    as_of: int | None = None
    """The instant from which periods are counted back. If it is set, ``cutoff_at`` is final. Otherwise ``cutoff_at`` is
    the policy's cutoff, and statements substitute the tenant's own period if there is one."""

    @classmethod
    def for_partition(cls, bounds: Mapping[str, Any], cutoff_at: int) -> Self:
        """Build the scope of a partition. A cutoff stored for its tenant replaces the sweep's ``cutoff_at``."""
        cutoff_at = bounds.get("cutoff_at", cutoff_at)
        until_at = bounds.get("until_at")
        effective_cutoff_at = cutoff_at if until_at is None else min(cutoff_at, until_at)
        return cls(
            bounds["tenant"],
            effective_cutoff_at,
            bounds["after"],
            bounds["upto"],
            bounds.get("since_at"),
            bounds.get("as_of"),
        )

    def starting_after(self, place: Place | None) -> Scope:
        """Return the part of the scope after a position."""
        return self if place is None else replace(self, after=place)


class ExpiredRowCounts(NamedTuple):
    """Expired rows by outcome. Each row is counted once, and a hold takes precedence over a block."""

    free: int
    held: int
    blocked_by: Mapping[str, int]
    """Blocked rows, by the first table that blocks them."""

    @property
    def blocked(self) -> int:
        """Rows that stay because of a reference, or because a child has not expired."""
        return sum(self.blocked_by.values())

    @property
    def due(self) -> int:
        """All expired rows: deletable (``free``), under a legal hold, or blocked by related rows."""
        return self.free + self.held + self.blocked


def ledger_tenant(tenant: str) -> str:
    """Return a swept tenant's name on the ledger. A name that the ledger would reject is replaced by a hash."""
    try:
        return check_label(tenant, "tenant")
    except InvalidInput:
        return f"tenant-{hashlib.sha256(tenant.encode()).hexdigest()[:12]}"
