"""The defaults and restrictions of an internal destination."""

import json
from collections.abc import Sequence
from dataclasses import dataclass, replace

from redrive.domain.internal import DEFAULT_CONCURRENCY
from redrive.domain.limits import Gate, GateKind, Limit
from redrive.domain.services import DEFAULT_SUCCESS_STATUS, SERVICE_KEY, ServiceRules
from redrive.errors import Conflict, Forbidden, InvalidInput
from redrive.ledger.limits import limit_scopes
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.tables import event_type_uses
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.subscriptions import Subscriptions
from redrive.ledger.tx import Tx
from redrive.webhooks.privileged_settings import may_set_all
from redrive.webhooks.settings import DEFAULT_ACKNOWLEDGE, DEFAULT_CERTIFICATE, DestinationSettings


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
    if settings.acknowledge is DEFAULT_ACKNOWLEDGE:
        settings = replace(settings, acknowledge=str(DEFAULT_SUCCESS_STATUS))
    elif settings.acknowledge == DEFAULT_ACKNOWLEDGE:  # stored in this form, it would be read as the default
        settings = replace(settings, acknowledge="200-299")
    return replace(settings, certificate="retryable") if settings.certificate is DEFAULT_CERTIFICATE else settings


def with_current_defaults(settings: DestinationSettings, stored: str) -> DestinationSettings:
    """Return an internal destination's loaded settings without the success rules that earlier releases stored."""
    if json.loads(stored).get(SERVICE_KEY, {}).get("allow_html"):
        added = [(statuses, "delivered") for statuses in settings.acknowledge.split(",")]
        settings = replace(settings, overrides=tuple(pair for pair in settings.overrides if pair not in added))
    if settings.acknowledge == DEFAULT_ACKNOWLEDGE:
        settings = replace(settings, acknowledge=str(DEFAULT_SUCCESS_STATUS))
    return settings


def refuse_if_declared(name: str, service: ServiceRules | None) -> None:
    """Refuse a manual change to a destination that the configuration declares."""
    if service is not None and service.is_declared:
        raise Conflict(
            f"destination {name} is declared in redrive.toml",
            param="name",
            hint=f"edit [services.{name}], or delete it and keep a [services] table, then run: redrive init",
        )


def service_after_edit(
    name: str, service: ServiceRules | None, old: DestinationSettings | None, new: DestinationSettings
) -> ServiceRules | None:
    """Return the rules that survive a manual edit. A new URL loses them, and with them the address exemption.

    While a service is declared, an edit may only end subscriptions that it no longer declares.
    """
    if service is None:
        return None
    keeps_others = old is not None and replace(new, event_types=old.event_types) == old
    if old is None or not keeps_others or not set(service.job_types) <= set(new.event_types) <= set(old.event_types):
        refuse_if_declared(name, service)
    return service if old is not None and new.url == old.url else None


def take_over_types(tx: Tx, new_filters: Sequence[str], reason: str | None) -> None:
    """Turn newly subscribed event types into job types. This requires a reason if tenants have received any."""
    if reason is None and (received := event_type_uses.list_types(tx, new_filters, as_jobs=False)):
        raise Conflict(
            f"tenants receive {received[0]} events, and would stop if an internal destination subscribed to them",
            param="event_types",
            hint="use a prefix that only jobs have, such as jobs.**, or give a reason if these events are jobs",
        )
    event_type_uses.forget_tenant_uses(tx, new_filters)


def unsubscribe_command(name: str) -> str:
    """Return the command that ends an internal destination's subscriptions, after which it can be removed."""
    return f"redrive destination change {name} --clear event_types --reason TEXT"


def refuse_unrouted_jobs(tx: Tx, former_filters: Sequence[str], remedy: str) -> None:
    """After a change of subscriptions, refuse it if jobs that relied on a subscription would no longer run."""
    subscriptions = Subscriptions(tx)
    for event_type in event_type_uses.list_types(tx, former_filters, as_jobs=True):
        if not subscriptions.is_job_type(event_type):
            raise Conflict(
                f"{event_type} jobs have been published without a destination, and further ones would not run",
                param="event_types",
                hint="subscribe another internal destination to them first; or, once they are no longer published, "
                + remedy,
            )


@dataclass(frozen=True, slots=True)
class ReleasedEventType(Record):
    """An event type that tenants' destinations and endpoints may now get.

    Attributes:
        event_type: The released type.
        was_private: Whether the type had been used only for jobs.
    """

    event_type: str
    was_private: bool


def release_type(tx: Tx, now: int, event_type: str, actor: str, reason: str) -> ReleasedEventType:
    """Let tenants get an event type, unless an internal destination subscribes to it."""
    tx.rows(sql("registry_lock"))
    if Subscriptions(tx).is_job_type(event_type):
        raise Conflict(
            f"an internal destination subscribes to {event_type}, so tenants cannot get it",
            param="event_type",
            hint="change that destination's event types first; to find it, run: redrive destination list --all-tenants",
        )
    was_private = event_type_uses.is_private(tx, event_type)
    event_type_uses.release(tx, event_type)
    before, after = (json.dumps({"private": value}) for value in (was_private, False))
    append_audit(tx, now, actor, "event_type.release", event_type, reason, before, after)
    return ReleasedEventType(event_type, was_private)


def set_default_limit(tx: Tx, now: int, destination_id: str, actor: str) -> None:
    """Limit a new destination's concurrency, without waiting for a worker to apply the configuration."""
    scope, limit = Gate(GateKind.DESTINATION, destination_id), Limit(concurrency=DEFAULT_CONCURRENCY)
    limit_scopes.set_limit(tx, now, scope, limit, actor=actor, origin=limit_scopes.CONFIGURATION)
