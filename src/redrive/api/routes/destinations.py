"""Routes for webhook destinations and event schemas. Responses omit secret values and URL paths."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, replace
from typing import Annotated, Any, Final

from redrive.api.authorization import Caller, DestinationId, Owner, Whose
from redrive.api.requests import says
from redrive.api.responses import Listed, Tagged
from redrive.api.route import Row
from redrive.api.routes.pagination import Paged, Reason, WhyNot, check_match, page_of
from redrive.api.routes.work import Time
from redrive.api.settings import Settings, changed
from redrive.domain.actor import Role
from redrive.domain.payload import canonical_json
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput
from redrive.webhooks.destinations import Destination
from redrive.webhooks.probe import Tried
from redrive.webhooks.removal import Removal
from redrive.webhooks.settings import DestinationSettings, SigningSecret


@dataclass(frozen=True, slots=True)
class Destinations(Paged):
    """Filters and pagination for listing destinations."""

    tenant: Whose = None
    removed: Annotated[bool, says("List the removed destinations instead.")] = False


def list_destinations(caller: Caller, given: Destinations) -> Listed[Destination]:
    """List destinations, sorted by tenant and name.

    A token restricted to some event types sees only their subscribers, with `receiver_duplicates` set to 0.
    """
    found = caller.app.destinations.list(tenant=given.tenant, removed=given.removed)
    if caller.actor.event_types is not None:
        own = caller.app.operations.naming.destinations(caller.actor)
        found = [replace(one, receiver_duplicates=0) for one in found if one.destination_id in own]
    return page_of(found, given, lambda one: f"{one.tenant} {one.name} {one.destination_id}")


@dataclass(frozen=True, slots=True)
class OneDestination:
    """A request that identifies a destination."""

    destination: DestinationId


def show_destination(caller: Caller, given: OneDestination) -> Tagged[Destination]:
    """Get a destination. The ETag header identifies its current settings."""
    return _tagged(caller.app.destinations.get(given.destination))


def _tagged(found: Destination) -> Tagged[Destination]:
    return Tagged(found, f'"{found.settings.digest()}"')


@dataclass(frozen=True, slots=True, kw_only=True)
class NewDestination:
    """A destination to register."""

    name: Annotated[str, says("Destination name, unique within the tenant.")]
    tenant: Owner
    settings: Annotated[Settings, says("Destination settings. Only `url` is required.")]
    reason: WhyNot = None


def add_destination(caller: Caller, given: NewDestination) -> Tagged[Destination]:
    """Register a destination.

    Secrets and credentials are references such as `env:NAME` or `file:/path`, resolved on the server. Only an admin
    with access to all tenants may set them.
    """
    if not isinstance(given.settings.get("url"), str):
        raise InvalidInput("a destination needs a url", param="settings.url")
    base = DestinationSettings(given.settings["url"])
    settings = changed(caller.actor, base, given.settings)
    registry = caller.app.destinations
    return _tagged(registry.add(given.name, settings, tenant=given.tenant, actor=caller.actor, reason=given.reason))


@dataclass(frozen=True, slots=True, kw_only=True)
class DestinationChange:
    """A request to update a destination."""

    destination: DestinationId
    settings: Settings
    reason: WhyNot = None


def change_destination(caller: Caller, given: DestinationChange) -> Tagged[Destination]:
    """Update a destination's settings.

    Existing deliveries keep their original retry policy. Send If-Match to detect concurrent changes.
    """
    registry = caller.app.destinations
    found = registry.get(given.destination)
    check_match(caller, _tagged(found).etag, "the destination")
    settings = changed(caller.actor, found.settings, given.settings)
    made = registry.change(
        found.destination_id,
        settings,
        tenant=found.tenant,
        actor=caller.actor,
        reason=given.reason,
        current=found.settings,
    )
    return _tagged(made)


@dataclass(frozen=True, slots=True, kw_only=True)
class DestinationDecision:
    """A request to test or enable a destination."""

    destination: DestinationId
    reason: WhyNot = None


def test_destination(caller: Caller, given: DestinationDecision) -> Tried:
    """Send a signed `redrive.test` event to a destination immediately, without creating a delivery."""
    return caller.app.destinations.test(given.destination, actor=caller.actor, reason=given.reason)


@dataclass(frozen=True, slots=True)
class Switched:
    """The result of enabling or disabling a destination."""

    enabled: bool
    deliveries: int


def enable_destination(caller: Caller, given: DestinationDecision) -> Switched:
    """Enable a destination and resume the deliveries that were held while it was disabled."""
    return Switched(True, caller.app.destinations.enable(given.destination, actor=caller.actor, reason=given.reason))


@dataclass(frozen=True, slots=True)
class Disabling:
    """A request to disable or remove a destination."""

    destination: DestinationId
    reason: Reason


def disable_destination(caller: Caller, given: Disabling) -> Switched:
    """Disable a destination and hold its waiting deliveries. They use no attempts but can still expire."""
    return Switched(False, caller.app.destinations.disable(given.destination, reason=given.reason, actor=caller.actor))


def preview_destination_removal(caller: Caller, given: OneDestination) -> Removal:
    """Count the deliveries that removing a destination would affect."""
    return caller.app.destinations.preview_removal(given.destination, actor=caller.actor)


def remove_destination(caller: Caller, given: Disabling) -> Removal:
    """Remove a destination permanently and cancel its pending deliveries. Its history is kept."""
    return caller.app.destinations.remove(given.destination, reason=given.reason, actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class Rotation:
    """A request to rotate a signing secret."""

    destination: DestinationId
    secret: Annotated[str, says("Reference to the new secret: `env:NAME` or `file:/path`.")]
    overlap: Annotated[Time, says("How long to keep signing with the old secrets too, such as `24h`.")] = "24h"
    reason: WhyNot = None


def rotate_secret(caller: Caller, given: Rotation) -> Tagged[Destination]:
    """Rotate a destination's signing secret. During the overlap, requests carry both old and new signatures."""
    registry = caller.app.destinations
    found = registry.get(given.destination)
    changed(caller.actor, found.settings, {"secrets": (SigningSecret(given.secret),)})  # checks permissions
    made = registry.rotate_secret(
        found.destination_id,
        given.secret,
        overlap_us=duration_us(given.overlap or "24h", "overlap"),
        actor=caller.actor,
        reason=given.reason,
    )
    return _tagged(made)


# Event schemas


@dataclass(frozen=True, slots=True)
class EventSchema:
    """The JSON Schema against which an event type's payloads are validated before sending."""

    event_type: str
    schema: Any
    etag: str


def list_schemas(caller: Caller, given: Paged) -> Listed[EventSchema]:
    """List the payload schemas of event types."""
    found = (_with_etag(name, schema) for name, schema in caller.app.destinations.schemas().items())
    return page_of(found, given, lambda one: one.event_type)


def _with_etag(event_type: str, schema: Any) -> EventSchema:
    digest = hashlib.sha256(canonical_json(schema)).hexdigest()
    return EventSchema(event_type, schema, f'"{digest[:32]}"')


@dataclass(frozen=True, slots=True, kw_only=True)
class NewSchema:
    """A request to set an event type's schema."""

    event_type: str
    schema: Annotated[Any, says("JSON Schema (2020-12) of the payload.")]
    reason: WhyNot = None


def set_schema(caller: Caller, given: NewSchema) -> EventSchema:
    """Set or replace an event type's payload schema.

    A delivery that fails validation is dead-lettered as `payload_invalid` instead of being sent. Send If-Match to
    detect concurrent changes.
    """
    _set_schema(caller, given.event_type, canonical_json(given.schema).decode(), given.reason)
    return _with_etag(given.event_type, given.schema)


def _set_schema(caller: Caller, event_type: str, schema: str | None, reason: str | None) -> None:
    found = caller.app.destinations.schemas().get(event_type)
    check_match(caller, None if found is None else _with_etag(event_type, found).etag, "the schema")
    current = ... if caller.if_match is None else found
    caller.app.destinations.set_schema(event_type, schema, actor=caller.actor, reason=reason, current=current)


@dataclass(frozen=True, slots=True, kw_only=True)
class SchemaEnd:
    """A request to remove an event type's schema."""

    event_type: str
    reason: WhyNot = None


@dataclass(frozen=True, slots=True)
class Unchecked:
    """The event type whose schema was removed."""

    event_type: str


def remove_schema(caller: Caller, given: SchemaEnd) -> Unchecked:
    """Remove an event type's payload schema."""
    _set_schema(caller, given.event_type, None, given.reason)
    return Unchecked(given.event_type)


ROUTES: Final = (
    Row("GET", "/destinations", list_destinations, Role.VIEWER, by_events=True),
    Row("POST", "/destinations", add_destination, Role.OPERATOR),
    Row("GET", "/destinations/{destination}", show_destination, Role.VIEWER),
    Row("PATCH", "/destinations/{destination}", change_destination, Role.OPERATOR, edits=True),
    Row("POST", "/destinations/{destination}/test", test_destination, Role.OPERATOR),
    Row("POST", "/destinations/{destination}/rotate-secret", rotate_secret, Role.OPERATOR),
    Row("POST", "/destinations/{destination}/enable", enable_destination, Role.OPERATOR),
    Row("POST", "/destinations/{destination}/disable", disable_destination, Role.OPERATOR),
    Row("GET", "/destinations/{destination}/remove/preview", preview_destination_removal, Role.VIEWER),
    Row("POST", "/destinations/{destination}/remove", remove_destination, Role.OPERATOR),
    Row("GET", "/schemas", list_schemas, Role.VIEWER),
    Row("POST", "/schemas", set_schema, Role.OPERATOR, edits=True),
    Row("POST", "/schemas/remove", remove_schema, Role.OPERATOR, edits=True),
)
