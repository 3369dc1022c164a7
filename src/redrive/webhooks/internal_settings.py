"""The defaults and restrictions of an internal destination."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from redrive.domain.event_filter import filter_matches
from redrive.domain.gates import Gate, GateKind, Limit
from redrive.domain.internal import DEFAULT_CONCURRENCY, OWN_EVENT_PREFIX
from redrive.errors import Conflict, Forbidden, InvalidInput
from redrive.ledger.limits import gates
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Tx
from redrive.webhooks.privileged_settings import may_set_all
from redrive.webhooks.settings import DEFAULT_CERTIFICATE, DestinationSettings

_RECENT_DELIVERIES: Final = 10_000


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


def refuse_takeover(tx: Tx, new_filters: Sequence[str], reason: str | None) -> None:
    """Require a reason for subscriptions that would take away event types that tenants have recently received."""
    if reason is not None or not new_filters:
        return
    prefer_index_scans(tx)
    for (event_type,) in sorted(tx.rows(sql("destination_recent_types"), (_RECENT_DELIVERIES,))):
        if not event_type.startswith(OWN_EVENT_PREFIX) and any(
            filter_matches(text, event_type) for text in new_filters
        ):
            raise Conflict(
                f"tenants receive {event_type} events, and would stop if an internal destination subscribed to them",
                param="event_types",
                hint="use a prefix that only jobs have, such as jobs.**, or give a reason if these events are jobs",
            )


def set_default_limit(tx: Tx, now: int, destination_id: str, actor: str) -> None:
    """Limit a new destination's concurrency, without waiting for a worker to apply the configuration."""
    gate, limit = Gate(GateKind.DESTINATION, destination_id), Limit(concurrency=DEFAULT_CONCURRENCY)
    gates.set_limit(tx, now, gate, limit, actor=actor, origin=gates.CONFIGURATION)
