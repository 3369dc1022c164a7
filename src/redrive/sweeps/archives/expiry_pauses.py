"""The pauses that stop the expiry of a policy's archives, which are those that would stop its sweeps."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from redrive.domain.handlers import SWEEP, SWEEPS
from redrive.domain.limits import Gate, GateKind
from redrive.ledger.limits.pauses import paused_scopes
from redrive.ledger.tables.schedules import list_schedules
from redrive.ledger.tx import Tx
from redrive.sweeps.database.identifiers import uuid_notations
from redrive.sweeps.policies.scope import ledger_tenant

_SHARED_SCOPES: Final = (Gate(GateKind.ALL), *(Gate(GateKind.HANDLER, handler) for handler in sorted(SWEEPS)))


class ExpiryPauses(NamedTuple):
    """The pauses that apply to one policy."""

    of_policy: str | None
    """A paused scope or schedule that covers the whole policy, in words."""
    tenants: frozenset[str]
    has_permanent_tenants: bool = True
    """If not, the rows may have moved to any of the paused ``tenants``."""

    @property
    def covers_all(self) -> bool:
        """Whether none of the policy's archives may expire."""
        return bool(self.of_policy or (self.tenants and not self.has_permanent_tenants))

    def covers(self, tenant: str) -> bool:
        """Return whether expiry is paused for a tenant, as the swept database writes it."""
        return self.describe(tenant) is not None

    def describe(self, tenant: str) -> str | None:
        """Return the pause that covers a tenant in words, which name no other tenant."""
        if self.of_policy:
            return self.of_policy
        if not self.tenants.isdisjoint([ledger_tenant(tenant), *uuid_notations(tenant)]):
            return "their tenant"
        return "another tenant of a policy without permanent_tenants" if self.covers_all else None


def read_expiry_pauses(tx: Tx, now: int, policy: str, scheduled_policies: Mapping[str, str]) -> ExpiryPauses:
    """Read a policy's pauses. ``scheduled_policies`` has the policy of each sweep schedule that this process defines.

    The ledger does not store a schedule's policy. A paused schedule that only other processes define therefore covers
    each policy that has no schedule here.
    """
    scopes = paused_scopes(tx, now)
    covering = [
        "everything" if scope.kind is GateKind.ALL else str(scope)
        for scope in (*_SHARED_SCOPES, Gate(GateKind.DESTINATION, policy))
        if scope in scopes
    ]
    presumed_policy = None if policy in scheduled_policies.values() else policy
    covering += (
        f"schedule {schedule.name}"
        for schedule in list_schedules(tx, now)
        if schedule.handler == SWEEP and schedule.paused_at is not None
        if scheduled_policies.get(schedule.name, presumed_policy) == policy
    )
    tenants = frozenset(scope.name for scope in scopes if scope.kind is GateKind.TENANT)
    return ExpiryPauses(next(iter(covering), None), tenants)
