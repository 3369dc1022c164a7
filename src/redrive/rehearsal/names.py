"""The reserved names that separate a rehearsal from real work."""

from typing import Final

from redrive.domain.actor import Actor, Role
from redrive.domain.handlers import WEBHOOK
from redrive.domain.rehearsal import REHEARSAL_TENANTS

ENVELOPE_VERSION: Final = 32767
"""Workers claim only the envelope versions that they support. Only rehearsal workers support this one,
and they support no other."""
ROUTES: Final = ((WEBHOOK, ENVELOPE_VERSION),)
TENANTS: Final = REHEARSAL_TENANTS
"""During a run, each tenant has one destination with the tenant's name."""
TENANT: Final = TENANTS[0]
OTHER_TENANT: Final = TENANTS[1]
EVENT_TYPE: Final = "redrive.rehearsal"
OPERATOR: Final = "rehearsal-operator"
APPROVER: Final = "rehearsal-approver"


def actor(name: str = OPERATOR, role: Role = Role.OPERATOR) -> Actor:
    """Return an actor whose permissions cover only the rehearsal's tenants."""
    return Actor(name, role, "cli", frozenset(TENANTS))


def administrator() -> Actor:
    """Return the actor that sets up the destinations. Only an unrestricted admin may set secrets."""
    return Actor(OPERATOR, Role.ADMIN, "cli")
