"""The services on which the application's own operations build."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Protocol, cast

from redrive.errors import InvalidInput
from redrive.process.argument_types import ReportsWrongTypes

if TYPE_CHECKING:  # defining a field would trigger a lazy import
    from redrive.access.tokens import Tokens
    from redrive.domain.recovery_rules import RecoveryRules
    from redrive.health.failures.service import Failures
    from redrive.jobs.batches import Batches
    from redrive.ledger.base import Ledger
    from redrive.operations.deliveries.service import Operations
    from redrive.operations.limits.service import Limits
    from redrive.operations.replays.plans import Plans
    from redrive.operations.replays.releases import Releases
    from redrive.operations.show.history import History
    from redrive.sweeps.service import Sweeps
    from redrive.webhooks.destinations import Destinations


class ManagementApis(Protocol):
    """The management APIs of an application. A client's have the same signatures."""

    batches: Batches
    destinations: Destinations
    failures: Failures
    history: History
    ledger: Ledger
    limits: Limits
    operations: Operations
    plans: Plans
    recovery: RecoveryRules
    releases: Releases
    sweeps: Sweeps
    tokens: Tokens


class OperationHost(ReportsWrongTypes):
    """Base of the mixins that each add an operation to the application."""

    @property
    def _apis(self) -> ManagementApis:
        return cast("ManagementApis", self)


def sole_id(ids: Sequence[str] | None, prefix: str) -> str | None:
    """Return the ID with this prefix, if there is one. Raise :class:`InvalidInput` if other IDs accompany it."""
    if not ids or not any(candidate.startswith(f"{prefix}_") for candidate in ids):
        return None
    if len(ids) > 1:
        raise InvalidInput(f"{prefix}_... cannot be combined with other IDs", param="id", hint="pass one ID at a time")
    return ids[0]
