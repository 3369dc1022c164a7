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
from redrive.ledger.tables.subscriptions import Subscriptions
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
    for event_type in _recent_unaddressed_types(tx, new_filters, to_tenants=True):
        raise Conflict(
            f"tenants receive {event_type} events, and would stop if an internal destination subscribed to them",
            param="event_types",
            hint="use a prefix that only jobs have, such as jobs.**, or give a reason if these events are jobs",
        )


def refuse_exposure(tx: Tx, former_filters: Sequence[str]) -> None:
    """After a change of subscriptions, refuse it if jobs that are still being published would now reach tenants."""
    subscriptions = Subscriptions(tx)
    for event_type in _recent_unaddressed_types(tx, former_filters, to_tenants=False):
        if not subscriptions.is_job_type(event_type):
            raise Conflict(
                f"{event_type} jobs were recently published without a destination, and further ones would reach "
                "tenants' endpoints",
                param="event_types",
                hint="subscribe another internal destination to them first; or, once they are no longer published, "
                "change this destination's event types with a reason",
            )


def _recent_unaddressed_types(tx: Tx, filters: Sequence[str], *, to_tenants: bool) -> list[str]:
    """Return the matching types that recently went to tenants, or else to internal destinations, by subscription."""
    prefer_index_scans(tx)
    return sorted(
        event_type
        for event_type, to_tenant in tx.rows(sql("destination_recent_types"), (_RECENT_DELIVERIES,))
        if to_tenant == to_tenants
        and not event_type.startswith(OWN_EVENT_PREFIX)
        and any(filter_matches(text, event_type) for text in filters)
    )


def set_default_limit(tx: Tx, now: int, destination_id: str, actor: str) -> None:
    """Limit a new destination's concurrency, without waiting for a worker to apply the configuration."""
    gate, limit = Gate(GateKind.DESTINATION, destination_id), Limit(concurrency=DEFAULT_CONCURRENCY)
    gates.set_limit(tx, now, gate, limit, actor=actor, origin=gates.CONFIGURATION)
