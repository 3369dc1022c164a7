"""The defaults and restrictions of an internal destination."""

from __future__ import annotations

from dataclasses import replace

from redrive.domain.gates import Gate, GateKind, Limit
from redrive.domain.internal import DEFAULT_CONCURRENCY
from redrive.errors import Forbidden, InvalidInput
from redrive.ledger.limits import gates
from redrive.ledger.tx import Tx
from redrive.webhooks.privileged_settings import may_set_all
from redrive.webhooks.settings import DEFAULT_CERTIFICATE, DestinationSettings


def require_admin(actor: str) -> None:
    """Raise :class:`Forbidden` unless the actor may configure an internal destination."""
    if not may_set_all(actor):
        raise Forbidden("only an admin of all tenants may configure an internal destination", param="internal")


def internal_settings(settings: DestinationSettings) -> DestinationSettings:
    """Check an internal destination's settings, and return them with its defaults."""
    if broad_filter := next((text for text in settings.event_types if text.startswith("*")), None):
        raise InvalidInput(
            f"an internal destination cannot subscribe to {broad_filter}, because no tenant would get those events",
            param="event_types",
            hint="use a prefix that only jobs have, such as jobs.**",
        )
    if settings.credential_scope is not None:
        raise InvalidInput("an internal destination cannot have a credential scope", param="credential_scope")
    return replace(settings, certificate="retryable") if settings.certificate is DEFAULT_CERTIFICATE else settings


def set_default_limit(tx: Tx, now: int, destination_id: str, actor: str) -> None:
    """Limit a new destination's concurrency, without waiting for a worker to apply the configuration."""
    gate, limit = Gate(GateKind.DESTINATION, destination_id), Limit(concurrency=DEFAULT_CONCURRENCY)
    gates.set_limit(tx, now, gate, limit, actor=actor, origin=gates.CONFIGURATION)
