"""Routes for webhook destinations and event schemas. Responses omit secret values and URL paths."""

from dataclasses import dataclass, field
from typing import Annotated, Any, Final

from redrive.api.authorization import Caller, DestinationName, DestinationOwner, Owner, Whose
from redrive.api.requests import field_doc
from redrive.api.responses import PageResponse, TaggedResponse
from redrive.api.route import service_route
from redrive.api.routes.pagination import PageParams, Reason, WhyNot, check_match, paginate
from redrive.api.routes.work import Time
from redrive.api.settings import Settings, apply_update, locate_setting_errors
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.etags import schema_etag
from redrive.domain.payload import canonical_json
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput
from redrive.webhooks.destinations import Destinations
from redrive.webhooks.model import Destination
from redrive.webhooks.probe import ProbeResult
from redrive.webhooks.settings import DestinationSettings


@dataclass(frozen=True, slots=True)
class DestinationQuery(PageParams):
    """Filters and pagination for listing destinations."""

    tenant: Whose = None
    removed: Annotated[bool, field_doc("List the removed destinations instead.")] = False


def list_destinations(caller: Caller, given: DestinationQuery) -> PageResponse[Destination]:
    """List destinations, sorted by tenant and name.

    A token restricted to some event types sees only their subscribers, with `receiver_duplicates` set to 0.
    """
    tenant = caller.explicit_tenant(given.tenant)
    destinations = caller.app.destinations.list(tenant=tenant, removed=given.removed, actor=caller.actor)
    return paginate(destinations, given, lambda row: f"{row.tenant} {row.name} {row.destination_id}")


@dataclass(frozen=True, slots=True)
class DestinationRequest:
    """A request that identifies a destination."""

    destination: DestinationName
    tenant: DestinationOwner = field(default_factory=lambda: DEFAULT_TENANT, kw_only=True)


def show_destination(caller: Caller, given: DestinationRequest) -> TaggedResponse[Destination]:
    """Get a destination. The ETag header identifies its current settings."""
    return _tagged(caller.app.destinations.get(given.destination, tenant=given.tenant, actor=caller.actor))


def _tagged(destination: Destination) -> TaggedResponse[Destination]:
    return TaggedResponse(destination, destination.etag)


@dataclass(frozen=True, slots=True, kw_only=True)
class NewDestination:
    """A destination to register."""

    name: Annotated[str, field_doc("Destination name, unique within the tenant.")]
    tenant: Owner
    settings: Annotated[Settings, field_doc("Destination settings. Only `url` is required.")]
    internal: Annotated[
        bool, field_doc("Register your own service for the jobs of all tenants. Requires an admin of all tenants.")
    ] = False
    reason: WhyNot = None


def add_destination(caller: Caller, given: NewDestination) -> TaggedResponse[Destination]:
    """Register a destination.

    Secrets and credentials are references such as `env:NAME` or `file:/path`, resolved on the server. Only an admin
    with access to all tenants may set them.
    """
    if not isinstance(given.settings.get("url"), str):
        raise InvalidInput("a destination needs a url", param="settings.url")
    base = DestinationSettings(given.settings["url"])
    destinations, settings = caller.app.destinations, apply_update(base, given.settings)
    with locate_setting_errors():
        return _tagged(
            destinations.add(
                given.name,
                settings,
                tenant=given.tenant,
                actor=caller.actor,
                reason=given.reason,
                internal=given.internal,
            )
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class DestinationChange(DestinationRequest):
    """A request to update a destination."""

    settings: Settings
    reason: WhyNot = None


def change_destination(caller: Caller, given: DestinationChange) -> TaggedResponse[Destination]:
    """Update a destination's settings.

    Existing deliveries keep their original retry policy. Send If-Match to detect concurrent changes.
    """
    destinations = caller.app.destinations
    destination = destinations.get(given.destination, tenant=given.tenant, actor=caller.actor)
    check_match(caller, destination.etag, "the destination")
    settings = apply_update(destination.settings, given.settings)
    with locate_setting_errors():
        updated = destinations.update(
            destination.destination_id, settings, actor=caller.actor, reason=given.reason, current=destination.settings
        )
    return _tagged(updated)


@dataclass(frozen=True, slots=True, kw_only=True)
class DestinationActionRequest(DestinationRequest):
    """A request to test or enable a destination."""

    reason: WhyNot = None


def test_destination(caller: Caller, given: DestinationActionRequest) -> ProbeResult:
    """Send a signed `redrive.test` event to a destination immediately, without creating a delivery."""
    return caller.app.destinations.test(given.destination, tenant=given.tenant, actor=caller.actor, reason=given.reason)


@dataclass(frozen=True, slots=True)
class DestinationToggleResponse:
    """The result of enabling or disabling a destination."""

    enabled: bool
    deliveries: int


def enable_destination(caller: Caller, given: DestinationActionRequest) -> DestinationToggleResponse:
    """Enable a destination and resume the deliveries that were held while it was disabled."""
    count = caller.app.destinations.enable(
        given.destination, tenant=given.tenant, actor=caller.actor, reason=given.reason
    )
    return DestinationToggleResponse(True, count)


@dataclass(frozen=True, slots=True)
class DisableRequest(DestinationRequest):
    """A request to disable a destination."""

    reason: Reason


def disable_destination(caller: Caller, given: DisableRequest) -> DestinationToggleResponse:
    """Disable a destination and hold its waiting deliveries. Only those of a customer's endpoint can expire."""
    count = caller.app.destinations.disable(
        given.destination, tenant=given.tenant, actor=caller.actor, reason=given.reason
    )
    return DestinationToggleResponse(False, count)


@dataclass(frozen=True, slots=True, kw_only=True)
class RotateSecretRequest(DestinationRequest):
    """A request to rotate a signing secret."""

    secret: Annotated[str, field_doc("Reference to the new secret: `env:NAME` or `file:/path`.")]
    overlap: Annotated[Time, field_doc("How long to keep signing with the old secrets too, such as `24h`.")] = "24h"
    reason: WhyNot = None


def rotate_secret(caller: Caller, given: RotateSecretRequest) -> TaggedResponse[Destination]:
    """Rotate a destination's signing secret. During the overlap, requests carry both old and new signatures."""
    with locate_setting_errors():
        updated = caller.app.destinations.rotate_secret(
            given.destination,
            given.secret,
            overlap_us=duration_us(given.overlap or "24h", "overlap"),
            tenant=given.tenant,
            actor=caller.actor,
            reason=given.reason,
        )
    return _tagged(updated)


# Event schemas


_SchemaVersion = Annotated[
    int | None,
    field_doc("The only event version that the schema applies to. Null means every version without its own schema."),
]


@dataclass(frozen=True, slots=True)
class EventSchema:
    """The JSON Schema against which an event type's payloads are validated before sending."""

    event_type: str
    schema: Any
    etag: str
    version: int | None = None


def list_schemas(caller: Caller, given: PageParams) -> PageResponse[EventSchema]:
    """List the payload schemas of event types."""
    schemas = (_with_etag(name, schema) for name, schema in caller.app.destinations.schemas(actor=caller.actor).items())
    return paginate(schemas, given, lambda entry: entry.event_type)


def list_version_schemas(caller: Caller, given: PageParams) -> PageResponse[EventSchema]:
    """List the payload schemas of single versions of event types."""
    stored = caller.app.destinations.version_schemas(actor=caller.actor)
    schemas = (_with_etag(name, schema, version) for (name, version), schema in stored.items())
    return paginate(schemas, given, lambda entry: f"{entry.event_type} {entry.version:05}")


def _with_etag(event_type: str, schema: Any, version: int | None = None) -> EventSchema:
    return EventSchema(event_type, schema, schema_etag(schema), version)


@dataclass(frozen=True, slots=True, kw_only=True)
class NewSchema:
    """A request to set an event type's schema."""

    event_type: str
    schema: Annotated[Any, field_doc("JSON Schema of the payload.")]
    version: _SchemaVersion = None
    reason: WhyNot = None


def set_schema(caller: Caller, given: NewSchema) -> EventSchema:
    """Set or replace an event type's payload schema.

    A delivery that fails validation is dead-lettered as `payload_invalid` instead of being sent. Send If-Match to
    detect concurrent changes.
    """
    _set_schema(caller, given.event_type, given.version, canonical_json(given.schema).decode(), given.reason)
    return _with_etag(given.event_type, given.schema, given.version)


def _set_schema(caller: Caller, event_type: str, version: int | None, schema: str | None, reason: str | None) -> None:
    destinations = caller.app.destinations
    if version is None:
        stored_schema = destinations.schemas(actor=caller.actor).get(event_type)
    else:
        stored_schema = destinations.version_schemas(actor=caller.actor).get((event_type, version))
    is_missing = stored_schema is None and caller.if_match != schema_etag(None)
    check_match(caller, None if is_missing else schema_etag(stored_schema), "the schema")
    expected_schema = ... if caller.if_match is None else stored_schema
    destinations.set_schema(
        event_type, schema, actor=caller.actor, reason=reason, current=expected_schema, version=version
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveSchemaRequest:
    """A request to remove an event type's schema."""

    event_type: str
    version: _SchemaVersion = None
    reason: WhyNot = None


@dataclass(frozen=True, slots=True)
class RemoveSchemaResponse:
    """The event type whose schema was removed."""

    event_type: str


def remove_schema(caller: Caller, given: RemoveSchemaRequest) -> RemoveSchemaResponse:
    """Remove an event type's payload schema."""
    _set_schema(caller, given.event_type, given.version, None, given.reason)
    return RemoveSchemaResponse(given.event_type)


ROUTES: Final = (
    service_route("GET", "/destinations", list_destinations, Destinations.list),
    service_route("POST", "/destinations", add_destination, Destinations.add),
    service_route("GET", "/destinations/{destination}", show_destination, Destinations.get),
    service_route("PATCH", "/destinations/{destination}", change_destination, Destinations.update, edits=True),
    service_route("POST", "/destinations/{destination}/test", test_destination, Destinations.test),
    service_route("POST", "/destinations/{destination}/rotate-secret", rotate_secret, Destinations.rotate_secret),
    service_route("POST", "/destinations/{destination}/enable", enable_destination, Destinations.enable),
    service_route("POST", "/destinations/{destination}/disable", disable_destination, Destinations.disable),
    service_route("GET", "/schemas", list_schemas, Destinations.schemas),
    service_route("GET", "/schemas/versions", list_version_schemas, Destinations.version_schemas),
    service_route("POST", "/schemas", set_schema, Destinations.set_schema, edits=True),
    service_route("POST", "/schemas/remove", remove_schema, Destinations.set_schema, edits=True),
)
