"""Webhook destinations over the REST API."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import fields
from datetime import datetime
from typing import TYPE_CHECKING, Any

from redrive.client.http import Http
from redrive.client.records import record
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.values import utc_us
from redrive.errors import NotFound
from redrive.ledger.tables.destinations import REMOVED
from redrive.webhooks.destinations import Destination
from redrive.webhooks.observation import Failure, Fault, Phase, Response
from redrive.webhooks.removal import Removal
from redrive.webhooks.settings import DestinationSettings

if TYPE_CHECKING:
    from redrive.webhooks.probe import Tried


class RemoteDestinations:
    """Blocking client for :class:`~redrive.webhooks.destinations.Destinations`, which documents the arguments.

    The API hides URL paths, so returned URLs end in ``/...``. Passing such a URL back keeps the stored URL.
    """

    def __init__(self, http: Http) -> None:
        self._http = http

    def list(self, *, tenant: str | None = None, removed: bool = False) -> list[Destination]:
        """List the destinations of ``tenant``, or of all tenants. With ``removed``, list only the removed ones."""
        return [_destination(one) for one in self._http.pages("/destinations", tenant=tenant, removed=removed or None)]

    def get(self, name: str, *, tenant: str = "default") -> Destination:
        """Return a destination by name or ``dst_`` ID, or raise :class:`NotFound`.

        If all destinations visible to the token belong to one tenant, ``default`` refers to that tenant.
        """
        if name.startswith("dst_"):
            return _destination(self._http.get(f"/destinations/{name}"))
        found = self.list(tenant=None if tenant == "default" else tenant, removed=REMOVED in name)
        tenants = {one.tenant for one in found}
        whose = tenants.pop() if tenant == "default" and len(tenants) == 1 else tenant
        for one in found:
            if (one.tenant, one.name) == (whose, name):
                return one
        raise NotFound(
            f"tenant {whose!r} has no destination {name!r}", param="name", hint="see: redrive destination list"
        )

    def add(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "",
        reason: str | None = None,
    ) -> Destination:
        """Register a destination."""
        whose = None if tenant == "default" else tenant
        given = {"url": settings.url, **_changes(DestinationSettings(settings.url), settings)}
        body = {"name": name, "tenant": whose, "settings": given, "reason": reason}
        return _destination(self._http.post("/destinations", body))

    def change(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "",
        reason: str | None = None,
    ) -> Destination:
        """Update a destination, sending only the settings that differ from its current ones."""
        found = self.get(name, tenant=tenant)
        body = {"settings": _changes(found.settings, settings), "reason": reason}
        return _destination(self._http.post(f"/destinations/{found.destination_id}", body, method="PATCH"))

    def rotate_secret(
        self,
        name: str,
        ref: str,
        *,
        overlap_us: int,
        tenant: str = "default",
        actor: str = "",
        reason: str | None = None,
    ) -> Destination:
        """Add a signing secret, and keep signing with the old ones for ``overlap_us`` microseconds.

        ``ref`` is an ``env:`` or ``file:`` reference that is resolved on the server.
        """
        body = {"secret": ref, "overlap": f"{overlap_us}us", "reason": reason}
        return _destination(self._do(name, tenant, "rotate-secret", body))

    def disable(
        self,
        name: str,
        *,
        reason: str,
        tenant: str = "default",
        actor: str = "",
        progress: Callable[[int], None] | None = None,
    ) -> int:
        """Disable a destination, hold its waiting deliveries, and return the number held."""
        return int(self._do(name, tenant, "disable", {"reason": reason})["deliveries"])

    def enable(
        self,
        name: str,
        *,
        tenant: str = "default",
        actor: str = "",
        progress: Callable[[int], None] | None = None,
        reason: str | None = None,
    ) -> int:
        """Enable a destination and return the number of deliveries that are no longer held."""
        return int(self._do(name, tenant, "enable", {"reason": reason})["deliveries"])

    def preview_removal(self, name: str, *, tenant: str = "default", actor: str = "") -> Removal:
        """Count the deliveries that removing a destination would affect."""
        found = self.get(name, tenant=tenant)
        return record(Removal, self._http.get(f"/destinations/{found.destination_id}/remove/preview"))

    def remove(self, name: str, *, reason: str, tenant: str = "default", actor: str = "") -> Removal:
        """Remove a destination permanently, cancel its pending deliveries, and return the counts."""
        return record(Removal, self._do(name, tenant, "remove", {"reason": reason}))

    def test(self, name: str, *, tenant: str = "default", actor: str = "", reason: str | None = None) -> Tried:
        """Have the server send one signed event of type ``redrive.test`` now."""
        from redrive.webhooks.probe import Tried

        shown = self._do(name, tenant, "test", {"reason": reason})
        status, fault = shown["status"], shown["fault"]
        seen = (
            Response(status)
            if fault is None
            else Failure(Phase(shown["phase"]), Fault(fault), shown["sent"], shown["detail"] or "")
        )
        end = Outcome(OutcomeKind(shown["outcome"]), Category(shown["category"]), status=status)
        return Tried(seen, end, shown["duration_us"])

    def schemas(self) -> dict[str, Any]:
        """Return the payload JSON Schemas, by event type."""
        return {one["event_type"]: one["schema"] for one in self._http.pages("/schemas")}

    def set_schema(self, event_type: str, schema: object | None, *, actor: str = "", reason: str | None = None) -> None:
        """Set the JSON Schema against which an event type's payloads are validated before sending. None removes it."""
        if schema is None:
            self._http.post("/schemas/remove", {"event_type": event_type, "reason": reason})
            return
        read = json.loads(schema) if isinstance(schema, str | bytes) else schema
        self._http.post("/schemas", {"event_type": event_type, "schema": read, "reason": reason})

    def _do(self, name: str, tenant: str, what: str, body: dict[str, Any]) -> Any:
        one = name if name.startswith("dst_") else self.get(name, tenant=tenant).destination_id
        return self._http.post(f"/destinations/{one}/{what}", body)


def _changes(old: DestinationSettings, new: DestinationSettings) -> dict[str, Any]:
    """Return the changed settings in request format."""
    before, after = _encode_settings(old), _encode_settings(new)
    return {name: value for name, value in after.items() if value != before[name]}


def _encode_settings(settings: DestinationSettings) -> dict[str, Any]:
    known = {"url": settings.url, "scope": settings.scope, "event_types": list(settings.event_types)}
    return {"credential_scope": None, **json.loads(settings.to_json()), **known}


def _destination(shown: dict[str, Any]) -> Destination:
    names = {each.name for each in fields(DestinationSettings)} - {"url", "scope", "event_types"}
    settings = DestinationSettings.from_json(
        json.dumps({name: value for name, value in shown.items() if name in names}),
        url=f"{shown['origin']}/...",
        scope=shown["scope"],
        event_types=tuple(one for one in shown["event_types"] if one != "*"),
    )
    disabled_at, created_at = (
        None if shown[name] is None else utc_us(datetime.fromisoformat(shown[name]), name)
        for name in ("disabled_at", "created_at")
    )
    return Destination(
        shown["destination_id"],
        shown["tenant"],
        shown["name"],
        shown["enabled"],
        settings,
        disabled_at=disabled_at,
        disabled_why=shown["disabled_why"],
        created_at=created_at or 0,
        receiver_duplicates=shown["receiver_duplicates"],
    )
