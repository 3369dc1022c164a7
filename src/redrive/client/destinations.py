"""Webhook destinations over the REST API."""

from __future__ import annotations  # otherwise a method named list hides the builtin in annotations

import json
from collections.abc import Callable
from dataclasses import fields
from datetime import datetime
from typing import Any

from redrive.client.remote import RemoteService, remote
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.etags import schema_etag
from redrive.domain.internal import NO_OWNER
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.policy import policy_table
from redrive.domain.selectors import refuse_missing
from redrive.domain.values import utc_us
from redrive.webhooks.destinations import Destinations
from redrive.webhooks.internal_settings import internal_settings
from redrive.webhooks.masking import MaskedUrl, check_source, etag_of
from redrive.webhooks.model import Destination
from redrive.webhooks.observation import Fault, Phase, Response, TransportFailure
from redrive.webhooks.settings import DEFAULT_ACKNOWLEDGE, DestinationSettings
from redrive.wire.paths import format_path
from redrive.worker.parent_tenant import require_tenant
lazy from redrive.webhooks.probe import ProbeResult


class RemoteDestinations(RemoteService):
    """Blocking client for :class:`~redrive.webhooks.destinations.Destinations`, which documents the arguments.

    The API hides URL paths, so returned URLs end in ``/...``. Passing such a URL to :meth:`update` keeps the stored
    URL, and :meth:`add` rejects it.
    """

    preview_removal = remote(Destinations.preview_removal)
    remove = remote(Destinations.remove)
    release_type = remote(Destinations.release_type)

    def list(self, *, tenant: str | None = None, removed: bool = False, actor: str = "") -> list[Destination]:
        """List the destinations of ``tenant``, or of all tenants. With ``removed``, list only the removed ones."""
        return [
            _decode_destination(item)
            for item in self._http.acting_as(actor).pages("/destinations", tenant=tenant, removed=removed or None)
        ]

    def get(self, name: str, *, tenant: str = DEFAULT_TENANT, actor: str = "") -> Destination:
        """Return a destination by name or ``dst_`` ID, or raise :class:`NotFound`."""
        return _decode_destination(self._http.acting_as(actor).get(_path(name), tenant=_tenant_param(tenant)))

    def add(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = DEFAULT_TENANT,
        actor: str = "",
        reason: str | None = None,
        internal: bool = False,
    ) -> Destination:
        """Register a destination."""
        if not internal:
            require_tenant(tenant, "add a destination")
        owner = None if tenant == "default" else _tenant_param(tenant)
        encoded = _encode_settings(internal_settings(settings) if internal else settings)
        body = {"name": name, "tenant": owner, "settings": encoded, "reason": reason, "internal": internal}
        return _decode_destination(self._http.acting_as(actor).post("/destinations", body))

    def update(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = DEFAULT_TENANT,
        actor: str = "",
        reason: str | None = None,
        current: DestinationSettings | None = None,
    ) -> Destination:
        """Replace a destination's settings. Raises :class:`Conflict` if they differ from ``current``."""
        if isinstance(settings.url, MaskedUrl) and settings.url.destination_id != name:
            check_source(settings.url, self.get(name, tenant=tenant, actor=actor).destination_id)
        # The server keeps a setting that the request omits, and the stored form omits these at their defaults.
        encoded = {key: getattr(settings, key) for key in ("signatures", "channels", "reports_outcomes")}
        encoded |= _encode_settings(settings)
        body = {"settings": encoded, "tenant": _tenant_param(tenant), "reason": reason}
        http = self._http.acting_as(actor).if_match(None if current is None else etag_of(current))
        return _decode_destination(http.post(_path(name), body, method="PATCH"))

    def rotate_secret(
        self,
        name: str,
        ref: str,
        *,
        overlap_us: int,
        tenant: str = DEFAULT_TENANT,
        actor: str = "",
        reason: str | None = None,
    ) -> Destination:
        """Add a signing secret, and keep signing with the old ones for ``overlap_us`` microseconds.

        ``ref`` is an ``env:`` or ``file:`` reference that is resolved on the server.
        """
        body = {"secret": ref, "overlap": f"{overlap_us}us", "reason": reason}
        return _decode_destination(self._post_action(name, tenant, actor, "rotate-secret", body))

    def disable(
        self,
        name: str,
        *,
        reason: str,
        tenant: str = DEFAULT_TENANT,
        actor: str = "",
        progress: Callable[[int], None] | None = None,
    ) -> int:
        """Disable a destination, hold its waiting deliveries, and return the number held."""
        return int(self._post_action(name, tenant, actor, "disable", {"reason": reason})["deliveries"])

    def enable(
        self,
        name: str,
        *,
        tenant: str = DEFAULT_TENANT,
        actor: str = "",
        progress: Callable[[int], None] | None = None,
        reason: str | None = None,
    ) -> int:
        """Enable a destination and return the number of deliveries that are no longer held."""
        return int(self._post_action(name, tenant, actor, "enable", {"reason": reason})["deliveries"])

    def test(
        self, name: str, *, tenant: str = DEFAULT_TENANT, actor: str = "", reason: str | None = None
    ) -> ProbeResult:
        """Have the server send one signed event of type ``redrive.test`` now."""
        document = self._post_action(name, tenant, actor, "test", {"reason": reason})
        status, fault = document["status"], document["fault"]
        observation = (
            Response(status)
            if fault is None
            else TransportFailure(Phase(document["phase"]), Fault(fault), document["sent"], document["detail"] or "")
        )
        outcome = Outcome(OutcomeKind(document["outcome"]), Category(document["category"]), status=status)
        return ProbeResult(observation, outcome, document["duration_us"])

    def schemas(self, *, actor: str = "") -> dict[str, Any]:
        """Return the payload JSON Schemas, by event type."""
        return {item["event_type"]: item["schema"] for item in self._http.acting_as(actor).pages("/schemas")}

    def version_schemas(self, *, actor: str = "") -> dict[tuple[str, int], Any]:
        """Return the payload JSON Schemas of single versions, by event type and version."""
        items = self._http.acting_as(actor).pages("/schemas/versions")
        return {(item["event_type"], item["version"]): item["schema"] for item in items}

    def set_schema(
        self,
        event_type: str,
        schema: object | None,
        *,
        actor: str = "",
        reason: str | None = None,
        current: object | None = ...,
        version: int | None = None,
    ) -> None:
        """Set the JSON Schema against which an event type's payloads are validated before sending. None removes it."""
        http = self._http.acting_as(actor).if_match(None if current is ... else schema_etag(current))
        fields = {"event_type": event_type, "version": version, "reason": reason}
        if schema is None:
            http.post("/schemas/remove", fields)
            return
        parsed_schema = json.loads(schema) if isinstance(schema, str | bytes) else schema
        http.post("/schemas", {**fields, "schema": parsed_schema})

    def _post_action(self, name: str, tenant: str, actor: str, action: str, body: dict[str, Any]) -> Any:
        return self._http.acting_as(actor).post(f"{_path(name)}/{action}", {**body, "tenant": _tenant_param(tenant)})


def _path(name: str) -> str:
    return format_path("/destinations/{destination}", destination=name)


def _tenant_param(tenant: str) -> str | None:
    """Return the tenant to send, or None if the caller left the argument at its default."""
    if tenant is DEFAULT_TENANT or tenant == NO_OWNER:
        return None
    refuse_missing({"tenant": tenant})
    return tenant


def _encode_settings(settings: DestinationSettings) -> dict[str, Any]:
    """Convert settings to request format, including those that storage omits when they are unset."""
    stored_fields = json.loads(settings.to_json())
    stored_fields["policy"] = policy_table(settings.policy)
    if settings.acknowledge is DEFAULT_ACKNOWLEDGE:
        stored_fields["acknowledge"] = None  # the default depends on the kind of destination
    column_fields = {"url": settings.url, "scope": settings.scope, "event_types": list(settings.event_types)}
    return {"credential_scope": None, **stored_fields, **column_fields}


def _decode_destination(document: dict[str, Any]) -> Destination:
    names = {field.name for field in fields(DestinationSettings)} - {"url", "scope", "event_types"}
    settings = DestinationSettings.from_json(
        json.dumps({name: value for name, value in document.items() if name in names}),
        url=MaskedUrl.of(document["destination_id"], document["origin"], document["etag"]),
        scope=document["scope"],
        event_types=tuple(pattern for pattern in document["event_types"] if pattern != "*"),
    )
    disabled_at, created_at = (
        None if document[name] is None else utc_us(datetime.fromisoformat(document[name]), name)
        for name in ("disabled_at", "created_at")
    )
    return Destination(
        document["destination_id"],
        document["tenant"],
        document["name"],
        document["enabled"],
        settings,
        disabled_at=disabled_at,
        disabled_why=document["disabled_why"],
        created_at=created_at or 0,
        receiver_duplicates=document["receiver_duplicates"],
        is_endpoint=document.get("is_endpoint", False),
    )
