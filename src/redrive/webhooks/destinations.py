"""Management of webhook destinations. Every change is recorded in the audit log."""

from __future__ import annotations  # otherwise a method named list hides the builtin in annotations

import builtins
import json
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import Any

from redrive.access import declaration, lookup
from redrive.access.declaration import BY_EVENT_TYPE, BY_TENANT, operation, patch, post
from redrive.domain.actor import DEFAULT_TENANT, Role, event_types_of
from redrive.domain.etags import ETag, check_etag, etag_of
from redrive.domain.internal import NO_OWNER
from redrive.domain.units import DAY
from redrive.domain.values import check_event_type, check_event_version, check_label, check_reason, check_slug
from redrive.errors import Conflict, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations as destinations_table
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tx import Tx
from redrive.webhooks import removal, switching
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.internal_settings import (
    ReleasedEventType,
    internal_settings,
    refuse_if_declared,
    refuse_unrouted_jobs,
    release_type,
    require_admin,
    service_after_edit,
    set_default_limit,
    take_over_types,
    unsubscribe_command,
)
from redrive.webhooks.masking import check_source, incomplete_url, is_masked, mask
from redrive.webhooks.model import Destination, DestinationRecord, load, read_records
from redrive.webhooks.privileged_settings import may_set_all, permit_settings
from redrive.webhooks.removal import RemovalImpact
from redrive.webhooks.saving import insert_destination, new_destination_id, update_destination
from redrive.webhooks.schemas import EventSchema, schema_name
from redrive.webhooks.secret_checks import refuse_malformed_secrets
from redrive.webhooks.setting_changes import apply_changes
from redrive.webhooks.settings import DestinationSettings, SigningSecret
from redrive.webhooks.signing_config import SigningConfig
from redrive.webhooks.stored_secrets import RekeyResult, rekey
from redrive.webhooks.switching import SYSTEM_ACTOR
lazy from redrive.webhooks.catalog import DestinationCache
lazy from redrive.webhooks.probe import ProbeResult, test
lazy from redrive.webhooks.schema import CompiledSchema


def _readable_settings(tx: Tx, row: DestinationRow) -> DestinationSettings | None:
    try:
        return load(tx, row).settings
    except InvalidInput:  # settings stored by another version may be unreadable, but can be replaced
        return None


def _check_not_removed(destination: Destination | DestinationRow) -> None:
    if destination.removed:
        raise Conflict(f"destination {destination.destination_id} was removed", param="name", hint="add a new one")


def _lock_destination(tx: Tx, actor: str, name: str, tenant: str) -> DestinationRow:
    """Return a destination, locked so that a concurrent change is neither lost nor able to undo its removal."""
    destination_id = lookup.resolve_destination(tx, actor, name, tenant).destination_id
    tx.rows(sql("destination_lock"), (destination_id,))
    return lookup.resolve_destination(tx, actor, destination_id, tenant)


def _unmasked(settings: DestinationSettings, row: DestinationRow) -> DestinationSettings:
    """Restore the stored URL in settings that were read from the REST API, which hides the path."""
    if not is_masked(settings.url):
        return settings
    check_source(settings.url, row.destination_id)
    if settings.url != mask(row.url):
        raise incomplete_url()
    return replace(settings, url=row.url)


def _page_key(destination: Destination) -> str:
    return f"{destination.tenant} {destination.name} {destination.destination_id}"


def _parse_page_key(key: str) -> tuple[str, str]:
    """Return the tenant and name in a :func:`_page_key`. Only the tenant can contain spaces."""
    tenant, _, name = key.rpartition(" ")[0].rpartition(" ")
    return tenant, name


def _toggle_route(action: str, *, enabled: bool) -> declaration.RouteDeclaration:
    path, wrapper = f"/destinations/{{destination}}/{action}", "DestinationToggleResponse.deliveries"
    return post(path, f"{action}_destination", wrapper=wrapper, constants={"enabled": enabled})


class Destinations:
    """Manage webhook destinations. Available as ``app.destinations``.

    All methods block; use ``asyncio.to_thread`` from a coroutine.

    If you pass ``tenant``, another tenant's ID raises :class:`~redrive.errors.NotFound`. If you omit it, an ID can
    belong to any of the actor's tenants, and a name belongs to the actor's only tenant, or else to ``default``.
    Internal destinations have no tenant: omit it, and use an actor with access to all tenants.

    Args:
        ledger: Ledger that stores the destinations.
        guard: SSRF policy. URLs are checked when they are saved and again for every new connection.
        signing: The application's secret keys and signature formats.
        endpoint_policy: SSRF policy of customers' endpoints. By default, only public HTTPS is allowed.
    """

    def __init__(
        self,
        ledger: Ledger,
        guard: AddressPolicy,
        signing: SigningConfig | None = None,
        endpoint_policy: AddressPolicy | None = None,
    ) -> None:
        self._signing = signing or SigningConfig()
        self._ledger = ledger
        self._guard = guard
        self._endpoint_policy = endpoint_policy

    @operation(
        Role.OPERATOR, "add destinations", BY_TENANT, post("/destinations", "add_destination"), needs_tenant=True
    )
    def add(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = DEFAULT_TENANT,
        actor: str = "library",
        reason: str | None = None,
        internal: bool = False,
    ) -> Destination:
        """Register a destination and return it.

        Secrets and credentials are references such as ``env:NAME`` or ``file:/path``, which workers resolve. Only an
        admin of all tenants may set them.

        Args:
            name: Destination name, unique within the tenant.
            settings: URL, subscriptions, secrets and retry policy. Only ``url`` is required.
            tenant: Tenant that owns the destination.
            actor: Name recorded in the audit log.
            reason: Reason recorded in the audit log.
            internal: Register your own service, which runs the jobs of all tenants. It has no ``tenant``, and the event
                types that it subscribes to are no longer sent to tenants' destinations and endpoints.

        Raises:
            Conflict: The tenant already has a destination with this name, or an internal destination without a
                ``reason`` subscribes to an event type that tenants have received.
            Forbidden: The destination is internal, and the actor is not an admin of all tenants.
            ForbiddenAddress: SSRF protection blocks the URL.
        """
        check_slug(name, "name")
        check_label(tenant, "tenant")
        tenant = lookup.resolve_owner(actor, tenant)
        if internal:
            require_admin(actor)
            if tenant != DEFAULT_TENANT:
                raise InvalidInput("an internal destination serves all tenants", param="tenant", hint="omit the tenant")
            tenant, settings = NO_OWNER, internal_settings(settings)
        if is_masked(settings.url):
            raise incomplete_url()
        permit_settings(actor, DestinationSettings(settings.url), settings)
        settings._target(self._guard)
        refuse_malformed_secrets(settings, None, self._signing.schemes)
        destination_id = new_destination_id()

        def write(tx: Tx, now: int) -> Destination:
            if internal:
                take_over_types(tx, settings.event_types, reason)
                set_default_limit(tx, now, destination_id, actor)
            row = insert_destination(
                tx, now, destination_id, settings, tenant=tenant, name=name, actor=actor, reason=reason
            )
            return load(tx, row)

        return self._ledger.transact_sync(write, "operator")

    @operation(
        Role.OPERATOR, "change destinations", BY_TENANT, patch("/destinations/{destination}", "change_destination")
    )
    def update(
        self,
        name: str,
        settings: DestinationSettings | Mapping[str, Any],
        *,
        tenant: str = DEFAULT_TENANT,
        actor: str = "library",
        reason: str | None = None,
        current: DestinationSettings | ETag | None = None,
    ) -> Destination:
        """Change a destination's settings and return the updated destination.

        Existing deliveries keep their retry budget and policy.

        Args:
            name: Destination name or ``dst_`` ID.
            settings: The complete new settings, or only those to change, by name. An omitted setting is kept, a null
                value restores its default, and a list is replaced. ``policy`` and ``timeouts`` keep omitted fields.
            tenant: Tenant that owns the destination.
            actor: Name recorded in the audit log.
            reason: Reason recorded in the audit log.
            current: The settings you last read, to detect a concurrent update.

        Raises:
            Conflict: The stored settings differ from ``current``. Or no ``reason`` was given, and an internal
                destination's new subscriptions would take events from tenants, or leave jobs without a recipient.
            ForbiddenAddress: SSRF protection blocks the URL.
            NotFound: The destination does not exist.
        """

        def edit(tx: Tx, now: int, row: DestinationRow) -> DestinationSettings:
            if current is not None and current != (stored := load(tx, row).settings):
                check_etag(current, stored.etag, f"destination {row.name}")
            if isinstance(settings, Mapping):
                return _unmasked(apply_changes(load(tx, row).settings, settings, path="settings"), row)
            return _unmasked(settings, row)

        return self._update(name, tenant, actor, reason, edit)

    @operation(
        Role.OPERATOR,
        "change destinations",
        BY_TENANT,
        post("/destinations/{destination}/rotate-secret", "rotate_secret", names={"ref": "secret"}),
    )
    def rotate_secret(
        self,
        name: str,
        ref: str,
        *,
        overlap_us: int = DAY,
        tenant: str = DEFAULT_TENANT,
        actor: str = "library",
        reason: str | None = None,
    ) -> Destination:
        """Add a signing secret, schedule the old ones to expire, and return the updated destination.

        Args:
            name: Destination name or ``dst_`` ID.
            ref: Reference to the new secret: ``env:NAME`` or ``file:/absolute/path``.
            overlap_us: How long requests are also signed with the old secrets. Defaults to 24 hours.
            tenant: Tenant that owns the destination.
            actor: Name recorded in the audit log.
            reason: Reason recorded in the audit log.

        Raises:
            NotFound: The destination does not exist.
        """

        def edit(tx: Tx, now: int, row: DestinationRow) -> DestinationSettings:
            settings = load(tx, row).settings
            return replace(settings, secrets=(SigningSecret(ref), *settings._expiring_secrets(now, now + overlap_us)))

        return self._update(name, tenant, actor, reason, edit)

    def _update(
        self,
        name: str,
        tenant: str,
        actor: str,
        reason: str | None,
        edit: Callable[[Tx, int, DestinationRow], DestinationSettings],
    ) -> Destination:
        """Replace a destination's settings with the result of ``edit``, which runs while the destination is locked."""

        def update(tx: Tx, now: int) -> Destination:
            row = _lock_destination(tx, actor, name, tenant)
            _check_not_removed(row)
            if destinations_table.is_endpoint(tx, row.destination_id):
                raise Conflict(
                    f"destination {row.name} is an endpoint that its customer manages",
                    param="name",
                    hint="call update or rotate_secret of app.endpoints(tenant), or change endpoint_template",
                )
            settings = edit(tx, now, row)
            if row.is_internal:
                require_admin(actor)
                settings = internal_settings(settings)
            if not may_set_all(actor):  # only an admin can replace settings that this version cannot read
                permit_settings(actor, load(tx, row).settings, settings)
            previous = _readable_settings(tx, row)
            service = service_after_edit(row.name, row.service, previous, settings)
            if service is None:
                settings._target(self._guard)
            job_filters = destinations_table.filters_of(tx, row.destination_id) if row.is_internal else []
            if row.is_internal:
                take_over_types(tx, [text for text in settings.event_types if text not in job_filters], reason)
            # After the privilege check, because it reads the secrets.
            refuse_malformed_secrets(settings, previous, self._signing.schemes)
            updated_row = update_destination(
                tx, now, row, previous, settings, actor=actor, reason=reason, service=service
            )
            if reason is None and (dropped := [text for text in job_filters if text not in settings.event_types]):
                refuse_unrouted_jobs(tx, dropped, "repeat this change with a reason")
            return load(tx, updated_row)

        return self._ledger.transact_sync(update, "operator")

    @operation(
        Role.VIEWER, "view destinations", BY_TENANT, declaration.get("/destinations/{destination}", "show_destination")
    )
    def get(self, name: str, *, tenant: str = DEFAULT_TENANT, actor: str = "library") -> Destination:
        """Return a destination.

        Args:
            name: Destination name or ``dst_`` ID.
            tenant: Tenant that owns the destination.
            actor: User whose permissions apply.

        Raises:
            NotFound: The destination does not exist.
        """
        return self._ledger.read_sync(lambda tx: load(tx, lookup.resolve_destination(tx, actor, name, tenant)))

    @operation(
        Role.VIEWER,
        "view destinations",
        BY_EVENT_TYPE,
        declaration.get("/destinations", "list_destinations", page_key=_page_key, page_reader="_list_page"),
    )
    def list(
        self, *, tenant: str | None = None, removed: bool = False, actor: str = "library"
    ) -> builtins.list[Destination]:
        """Return the destinations of one tenant, or of all tenants.

        Args:
            tenant: Filter by tenant. Defaults to all of the actor's tenants.
            removed: List the removed destinations instead.
            actor: User whose permissions apply.
        """
        return self._read_list(lambda tx: lookup.visible_destinations(tx, actor, tenant), None, removed, actor)

    def _list_page(
        self, after: str | None, limit: int, *, tenant: str | None = None, removed: bool = False, actor: str
    ) -> builtins.list[Destination]:
        """Return up to ``limit`` destinations that follow the API's cursor ``after``."""
        position = _parse_page_key(after or "")
        return self._read_list(
            lambda tx: lookup.destinations_after(tx, actor, tenant, position, limit), limit, removed, actor
        )

    def _read_list(
        self, read_rows: Callable[[Tx], Iterable[DestinationRow]], limit: int | None, removed: bool, actor: str
    ) -> builtins.list[Destination]:
        def query(tx: Tx) -> list[DestinationRecord]:
            matches = (row.destination_id for row in read_rows(tx) if row.removed == removed)
            destination_ids = list(islice(matches, limit))
            records = read_records(tx, destination_ids)
            return [records[destination_id] for destination_id in destination_ids]

        destinations = [record.parse() for record in self._ledger.read_sync(query)]
        if event_types_of(actor) is None:
            return destinations
        return [replace(destination, receiver_duplicates=0) for destination in destinations]  # counts all event types

    @operation(
        Role.VIEWER,
        "view destinations",
        BY_TENANT,
        declaration.get("/destinations/{destination}/remove/preview", "preview_destination_removal"),
    )
    def preview_removal(self, name: str, *, tenant: str = DEFAULT_TENANT, actor: str = "library") -> RemovalImpact:
        """Count the deliveries that :meth:`remove` would affect, without changing anything.

        Args:
            name: Destination name or ``dst_`` ID.
            tenant: Tenant that owns the destination.
            actor: User whose permissions apply.
        """
        return self._ledger.read_sync(
            lambda tx: removal.preview(tx, lookup.resolve_destination(tx, actor, name, tenant).destination_id)
        )

    @operation(
        Role.OPERATOR,
        "remove destinations",
        BY_TENANT,
        post("/destinations/{destination}/remove", "remove_destination"),
    )
    def remove(self, name: str, *, reason: str, tenant: str = DEFAULT_TENANT, actor: str = "library") -> RemovalImpact:
        """Remove a destination permanently, cancel its pending deliveries, and return the counts.

        Its history is kept, and its name can be reused. If the call is interrupted, workers cancel the rest.

        Args:
            name: Destination name or ``dst_`` ID.
            reason: Reason recorded in the audit log.
            tenant: Tenant that owns the destination.
            actor: User to authorize and record in the audit log. Requires the operator role.

        Raises:
            Conflict: The destination is internal, and is the only subscriber of jobs that name no destination.
            NotFound: The destination does not exist.
        """
        check_reason(reason)

        def write(tx: Tx, now: int) -> str:
            row = _lock_destination(tx, actor, name, tenant)
            if row.is_internal:
                require_admin(actor)
            if not row.removed:
                refuse_if_declared(row.name, row.service)
                job_filters = destinations_table.filters_of(tx, row.destination_id) if row.is_internal else []
                removal.mark_removed(tx, now, row, actor, reason)
                if job_filters:
                    refuse_unrouted_jobs(tx, job_filters, f"first run: {unsubscribe_command(row.name)}")
            return row.destination_id

        destination_id = self._ledger.transact_sync(write, "operator")
        waiting, running = removal.cancel_pending(self._ledger, destination_id, actor, reason)
        return replace(self.preview_removal(destination_id), waiting=waiting, running=running)

    @operation(Role.ADMIN, "release event types", route=post("/event-types/release", "release_event_type"))
    def release_type(self, event_type: str, *, reason: str, actor: str = "library") -> ReleasedEventType:
        """Let tenants' destinations and endpoints get an event type that has been used only for jobs.

        Events that name an internal destination still go only there. A type can be released before its first use.

        Args:
            event_type: One event type, such as ``report.ready``. Patterns are not accepted.
            reason: Reason recorded in the audit log.
            actor: User to authorize and record in the audit log. Requires an admin of all tenants.

        Raises:
            Conflict: An internal destination subscribes to the type.
        """
        check_event_type(event_type)
        check_reason(reason)
        return self._ledger.transact_sync(lambda tx, now: release_type(tx, now, event_type, actor, reason), "operator")

    @operation(Role.OPERATOR, "disable destinations", BY_TENANT, _toggle_route("disable", enabled=False))
    def disable(
        self,
        name: str,
        *,
        reason: str,
        tenant: str = DEFAULT_TENANT,
        actor: str = "library",
        progress: Callable[[int], None] | None = None,
    ) -> int:
        """Disable a destination and hold its pending deliveries.

        Held deliveries use no attempts, and expire only if the destination is a customer's endpoint. Requests in flight
        are not interrupted.

        Args:
            name: Destination name or ``dst_`` ID.
            reason: Reason recorded in the audit log.
            tenant: Tenant that owns the destination.
            actor: Name recorded in the audit log.
            progress: Called after each batch with the number of deliveries held so far.

        Returns:
            The number of deliveries held.

        Raises:
            InvalidInput: The reason is empty.
            NotFound: The destination does not exist.
        """
        check_reason(reason)
        destination_id = self._set_enabled(name, tenant, False, actor, reason)
        return switching.set_holds(self._ledger, destination_id, True, actor, reason, progress)

    @operation(Role.OPERATOR, "enable destinations", BY_TENANT, _toggle_route("enable", enabled=True))
    def enable(
        self,
        name: str,
        *,
        tenant: str = DEFAULT_TENANT,
        actor: str = "library",
        progress: Callable[[int], None] | None = None,
        reason: str | None = None,
    ) -> int:
        """Enable a destination and release its held deliveries.

        Args:
            name: Destination name or ``dst_`` ID.
            tenant: Tenant that owns the destination.
            actor: Name recorded in the audit log.
            progress: Called after each batch with the number of deliveries released so far.
            reason: Reason recorded in the audit log.

        Returns:
            The number of deliveries released.

        Raises:
            NotFound: The destination does not exist.
        """
        destination_id = self._set_enabled(name, tenant, True, actor, reason)
        return switching.set_holds(self._ledger, destination_id, False, actor, "enabled", progress)

    def _reconcile(self, stop: threading.Event | None = None) -> int:
        """Finish any :meth:`enable`, :meth:`disable` or :meth:`remove` call that was interrupted by a crash.

        Args:
            stop: When set, stop after the current transaction. The next call resumes the work.

        Returns:
            The number of deliveries held, released or cancelled.
        """
        return switching.finish(self._ledger, stop) + removal.finish(self._ledger, SYSTEM_ACTOR, stop)

    @operation(
        Role.OPERATOR, "test destinations", BY_TENANT, post("/destinations/{destination}/test", "test_destination")
    )
    def test(
        self, name: str, *, tenant: str = DEFAULT_TENANT, actor: str = "library", reason: str | None = None
    ) -> ProbeResult:
        """Send one signed ``redrive.test`` event immediately and return the result.

        No delivery is created. The result, including a failure to send, is recorded in the audit log.

        Args:
            name: Destination name or ``dst_`` ID.
            tenant: Tenant that owns the destination.
            actor: Name recorded in the audit log.
            reason: Reason recorded in the audit log.

        Raises:
            ForbiddenAddress: SSRF protection blocks the URL.
            NotFound: The destination does not exist.
            SecretUnavailable: One of the destination's secrets cannot be read, or all have expired.
        """
        destination = self.get(name, tenant=tenant, actor=actor)
        _check_not_removed(destination)
        cache = DestinationCache(
            self._ledger, self._guard, signing=self._signing, endpoint_policy=self._endpoint_policy
        )
        return test(cache, destination, actor, reason)

    @operation(Role.ADMIN, "encrypt stored secrets")
    def rekey(self, *, actor: str = "library", reason: str | None = None) -> RekeyResult:
        """Encrypt all secrets and sensitive data with the first of ``secret_keys``, so that the others can be removed.

        It is safe to run while workers are sending, provided that they have the new key, and to repeat.

        Args:
            actor: Name recorded in the audit log.
            reason: Reason recorded in the audit log.

        Raises:
            SecretUnavailable: The first key cannot be read.
        """
        return rekey(self._ledger, self._signing.keys, actor, reason)

    @operation(Role.OPERATOR, "set schemas", composed=True)
    def set_schema(
        self,
        event_type: str,
        schema: object | None,
        *,
        actor: str = "library",
        reason: str | None = None,
        current: object | None = ...,
        version: int | None = None,
    ) -> None:
        """Set the JSON Schema that an event type's payloads must satisfy to be sent.

        Args:
            event_type: Event type, such as ``order.paid``.
            schema: A schema (Draft 4 to 2020-12) as a value or JSON text. None removes the schema.
            actor: Name recorded in the audit log.
            reason: Reason recorded in the audit log.
            current: The schema you last read (None if there was none), to detect a concurrent update.
            version: The only event version that the schema applies to. By default, it applies to every event whose
                version has no schema of its own.

        Raises:
            Conflict: The stored schema differs from ``current``.
            InvalidInput: The event type, version or schema is invalid.
        """
        seen = None if current is ... else EventSchema.of(event_type, current, version)
        if schema is None:
            self._delete_schema(event_type, version=version, reason=reason, seen=seen, actor=actor)
        else:
            self._store_schema(event_type, schema, version=version, reason=reason, seen=seen, actor=actor)

    @operation(Role.VIEWER, "view schemas", composed=True)
    def schemas(self, *, actor: str = "library") -> dict[str, Any]:
        """Return the JSON Schemas of whole event types, keyed by event type."""
        return {entry.event_type: entry.schema for entry in self._list_schemas(actor=actor)}

    @operation(Role.VIEWER, "view schemas", composed=True)
    def version_schemas(self, *, actor: str = "library") -> dict[tuple[str, int], Any]:
        """Return the JSON Schemas of single versions, keyed by event type and version."""
        entries = self._list_version_schemas(actor=actor)
        return {(entry.event_type, entry.version): entry.schema for entry in entries if entry.version is not None}

    # The API has schemas as records, and a route of its own for removal, so that a null cannot remove one.

    @operation(Role.OPERATOR, "set schemas", route=post("/schemas", "set_schema"))
    def _store_schema(
        self,
        event_type: str,
        schema: Any,
        *,
        version: int | None = None,
        reason: str | None = None,
        seen: EventSchema | ETag | None = None,
        actor: str = "library",
    ) -> EventSchema:
        """Set or replace an event type's payload schema.

        A delivery that fails validation is dead-lettered as ``payload_invalid`` instead of being sent.

        Args:
            event_type: Event type, such as ``order.paid``.
            schema: JSON Schema of the payload.
            version: The only event version that the schema applies to. By default, every version without its own.
            reason: Reason recorded in the audit log.
            seen: The schema as last read, to detect a concurrent update.
            actor: Name recorded in the audit log.
        """
        CompiledSchema(schema)  # raises if the schema is invalid
        text = schema if isinstance(schema, str) else json.dumps(schema)
        self._replace_schema(event_type, version, text, seen, actor, reason)
        return EventSchema.of(event_type, json.loads(text), version)

    @operation(
        Role.OPERATOR,
        "set schemas",
        route=post("/schemas/remove", "remove_schema", wrapper="RemoveSchemaResponse.event_type"),
    )
    def _delete_schema(
        self,
        event_type: str,
        *,
        version: int | None = None,
        reason: str | None = None,
        seen: EventSchema | ETag | None = None,
        actor: str = "library",
    ) -> str:
        """Remove an event type's payload schema.

        Args:
            event_type: Event type, such as ``order.paid``.
            version: The event version whose own schema to remove. By default, the schema of the whole type.
            reason: Reason recorded in the audit log.
            seen: The schema as last read, to detect a concurrent update.
            actor: Name recorded in the audit log.
        """
        self._replace_schema(event_type, version, None, seen, actor, reason)
        return event_type

    @operation(
        Role.VIEWER, "view schemas", route=declaration.get("/schemas", "list_schemas", page_key=EventSchema.sort_key)
    )
    def _list_schemas(self, *, actor: str = "library") -> Sequence[EventSchema]:
        """List the payload schemas of event types."""
        return [entry for entry in self._read_schemas() if entry.version is None]

    @operation(
        Role.VIEWER,
        "view schemas",
        route=declaration.get("/schemas/versions", "list_version_schemas", page_key=EventSchema.sort_key),
    )
    def _list_version_schemas(self, *, actor: str = "library") -> Sequence[EventSchema]:
        """List the payload schemas of single versions of event types."""
        return [entry for entry in self._read_schemas() if entry.version is not None]

    def _read_schemas(self) -> Sequence[EventSchema]:
        stored = self._ledger.read_sync(destinations_table.schemas)
        return [EventSchema.of(event_type, json.loads(text), version) for (event_type, version), text in stored.items()]

    def _replace_schema(
        self, event_type: str, version: int | None, text: str | None, seen: object, actor: str, reason: str | None
    ) -> None:
        name = schema_name(check_event_type(event_type), None if version is None else check_event_version(version))

        def write(tx: Tx, now: int) -> None:
            tx.rows(sql("registry_lock"))  # before reading, so that a concurrent change is detected
            before = destinations_table.schemas(tx).get((event_type, version))
            stored = None if before is None else json.loads(before)
            check_etag(seen, etag_of(stored), f"the schema of {name}", exists=before is not None)
            destinations_table.set_schema(tx, event_type, text, now, version)
            append_audit(tx, now, actor, "event_type.schema", name, reason, before, text)

        self._ledger.transact_sync(write, "operator")

    def _set_enabled(self, name: str, tenant: str, enabled: bool, actor: str, reason: str | None) -> str:
        def write(tx: Tx, now: int) -> str:
            row = _lock_destination(tx, actor, name, tenant)
            _check_not_removed(row)
            switching.set_enabled(tx, now, row, enabled, actor, reason)
            return row.destination_id

        return self._ledger.transact_sync(write, "operator")
