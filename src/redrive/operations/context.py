"""The services, user and wording that one call of a verb uses."""

import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Protocol, cast

from redrive.domain.actor import Actor, Role
from redrive.domain.values import tenant_name
from redrive.errors import InvalidInput
from redrive.process.argument_types import ReportsWrongTypes

if TYPE_CHECKING:  # defining a field would trigger a lazy import
    from redrive.access.tokens import Tokens
    from redrive.domain.recovery_rules import RecoveryRules
    from redrive.health.failures.service import Failures
    from redrive.jobs.batches import Batches
    from redrive.ledger.base import Ledger
    from redrive.operations.bulk.actions import Bulk
    from redrive.operations.dead_letters.service import DeadLetters
    from redrive.operations.deliveries.service import Operations
    from redrive.operations.limits.service import Limits
    from redrive.operations.replays.plans import Plans
    from redrive.operations.replays.releases import Releases
    from redrive.operations.show.history import History
    from redrive.sweeps.service import Sweeps
    from redrive.webhooks.destinations import Destinations

_SWITCHES: Final = ("dead", "resume")


class ManagementApis(Protocol):
    """The management APIs of an application. A client's have the same signatures."""

    batches: Batches
    bulk: Bulk
    dead_letters: DeadLetters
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


@dataclass(frozen=True)
class VerbContext:
    """One call of a verb from Python. The CLI overrides the methods that word or print messages."""

    backend: ManagementApis
    actor: str

    @property
    def selected_tenant(self) -> str | None:
        """The tenant to which the call's IDs and names are confined, if any."""
        return self.actor.selected_tenant if isinstance(self.actor, Actor) else None

    def warn(self, message: str) -> None:
        """Report a surprising effect of the call."""
        logging.getLogger("redrive").warning("%s", message)

    def option(self, name: str, value: object = None) -> str:
        """Spell an option for a message, with a value if there is one."""
        keyword = "event_id" if name == "event_key" else name
        value = True if name in _SWITCHES else value
        return f"{keyword}=" if value is None else f"{keyword}={value!r}"

    def refuse_options(self, subject: str, options: Mapping[str, object]) -> None:
        """Raise :class:`InvalidInput` if one of ``options`` is set, because it would be ignored for ``subject``."""
        refuse_options(subject, options, self.option)


def refuse_options(subject: str, options: Mapping[str, object], spell: Callable[[str, object], str]) -> None:
    """Implement :meth:`VerbContext.refuse_options` with a function that spells an option."""
    for name, value in options.items():
        if value not in (None, []):
            option = spell(name, False if value is False else None)  # a negated filter has its own flag
            raise InvalidInput(f"{option} does not apply to {subject}", param=name, hint=f"remove {option}")


def create_context(backend: Any, actor: str, tenant: str | int | None = None) -> VerbContext:
    """Return the context of a call on an application or client. With ``tenant``, only its IDs and names are found."""
    if tenant is not None:
        actor = (actor if isinstance(actor, Actor) else Actor(actor, Role.ADMIN)).within(tenant_name(tenant))
    return VerbContext(backend, actor)


def sole_id(ids: Sequence[str] | None, prefix: str) -> str | None:
    """Return the ID with this prefix, if there is one. Raise :class:`InvalidInput` if other IDs accompany it."""
    if not ids or not any(candidate.startswith(f"{prefix}_") for candidate in ids):
        return None
    if len(ids) > 1:
        raise InvalidInput(f"{prefix}_... cannot be combined with other IDs", param="id", hint="pass one ID at a time")
    return ids[0]
