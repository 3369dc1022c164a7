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
    for name in ("credential_scope", "channels"):
        if getattr(settings, name):
            raise InvalidInput(f"{name} does not apply to an internal destination", param=name, hint="omit it")
    return replace(settings, certificate="retryable") if settings.certificate is DEFAULT_CERTIFICATE else settings


def set_default_limit(tx: Tx, now: int, destination_id: str, actor: str) -> None:
    """Limit a new destination's concurrency, without waiting for a worker to apply the configuration."""
    gate, limit = Gate(GateKind.DESTINATION, destination_id), Limit(concurrency=DEFAULT_CONCURRENCY)
    gates.set_limit(tx, now, gate, limit, actor=actor, origin=gates.CONFIGURATION)
