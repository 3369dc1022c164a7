"""The stored destination record."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any, NamedTuple

from redrive.domain.internal import NO_OWNER
from redrive.domain.services import ServiceRules
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import destinations
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.times import format_iso
from redrive.ledger.tx import Tx
from redrive.webhooks.internal_settings import with_current_defaults
from redrive.webhooks.masking import MaskedUrl
from redrive.webhooks.secret_keys import SecretKeys
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.stored_secrets import StoredSecrets
from redrive.webhooks.url import parse_url


@dataclass(frozen=True, slots=True)
class Destination:
    """A registered webhook destination.

    Attributes:
        destination_id: The permanent ``dst_`` ID, from which its delivery IDs are derived.
        tenant: Tenant that owns the destination. Empty for an internal destination.
        name: Name, unique within the tenant.
        enabled: Whether deliveries are sent. They are held while it is disabled.
        settings: URL, subscriptions, secrets and retry policy.
        disabled_at: When it was disabled, in Unix microseconds.
        disabled_why: Why it was disabled.
        created_at: When it was registered, in Unix microseconds.
        receiver_duplicates: Number of attempts that the receiver reported as duplicates.
    """

    destination_id: str
    tenant: str
    name: str
    enabled: bool
    settings: DestinationSettings
    disabled_at: int | None
    disabled_why: str | None
    created_at: int
    receiver_duplicates: int = 0
    probe_seq: int | None = None
    """Sequence number of the delivery that is probing the destination while it is disabled."""
    is_endpoint: bool = False
    """Whether a customer manages the destination, through ``app.endpoints``."""
    service: ServiceRules | None = None
    """The settings per job type, if ``redrive.toml`` has declared the destination. The API client omits them."""

    @property
    def removed(self) -> bool:
        """Whether the destination was removed. ``disabled_at`` and ``disabled_why`` then describe the removal."""
        return destinations.REMOVED_SUFFIX in self.name

    @property
    def is_internal(self) -> bool:
        """Whether the destination is one of your own services, which gets the jobs of all tenants."""
        return self.tenant == NO_OWNER

    @property
    def etag(self) -> str:
        """The REST API's ETag for the destination's current settings."""
        return self.settings.etag

    def as_dict(self) -> dict[str, Any]:
        """Return a JSON-serializable dict. The URL's path and query are omitted because they may contain a token."""
        return {
            "destination_id": self.destination_id,
            "tenant": self.tenant,
            "name": self.name,
            "origin": parse_url(self.settings.url).origin,
            "enabled": self.enabled,
            "removed": self.removed,
            "disabled_at": None if self.disabled_at is None else format_iso(self.disabled_at),
            "disabled_why": self.disabled_why,
            "created_at": format_iso(self.created_at),
            "receiver_duplicates": self.receiver_duplicates,
            "etag": self.etag,
            **({"is_endpoint": True} if self.is_endpoint else {}),
            **self.settings.redacted(),
            **({"is_internal": True, "event_types": list(self.settings.event_types)} if self.is_internal else {}),
        }

    @staticmethod
    def _fields_from_json(shown: Mapping[str, Any]) -> dict[str, Any]:
        """Undo :meth:`as_dict`, with a masked URL."""
        stored_names = {field.name for field in fields(DestinationSettings)} - {"url", "scope", "event_types"}
        settings = DestinationSettings._from_json(
            json.dumps({name: value for name, value in shown.items() if name in stored_names}),
            url=MaskedUrl.of(shown["destination_id"], shown["origin"], shown["etag"]),
            scope=shown["scope"],
            event_types=tuple(pattern for pattern in shown["event_types"] if pattern != "*"),
        )
        return {**shown, "settings": settings}


class DestinationRecord(NamedTuple):
    """Everything that is stored about a destination, before its settings are parsed."""

    row: DestinationRow
    event_types: tuple[str, ...]
    receiver_duplicates: int
    is_endpoint: bool = False
    ciphertexts: str = ""
    """The stored secrets as ``NUMBER:CIPHERTEXT``, separated by spaces."""

    def stored_secrets(self, keys: SecretKeys) -> StoredSecrets:
        """Return the destination's stored secrets."""
        pairs = (item.split(":", 1) for item in self.ciphertexts.split())
        rows = [(int(number), ciphertext) for number, ciphertext in pairs]
        return StoredSecrets(keys, self.row.tenant, self.row.destination_id, rows)

    def parse(self) -> Destination:
        """Build the destination. Raises :class:`InvalidInput` if this version cannot read its settings."""
        row = self.row
        settings = DestinationSettings._from_json(
            row.settings, url=row.url, scope=row.scope, event_types=self.event_types
        )
        return Destination(
            row.destination_id,
            row.tenant,
            row.name,
            bool(row.enabled),
            with_current_defaults(settings, row.settings) if row.is_internal else settings,
            row.disabled_at,
            row.disabled_why,
            row.created_at,
            self.receiver_duplicates,
            row.probe_seq,
            self.is_endpoint,
            row.service,
        )


def load(tx: Tx, row: DestinationRow) -> Destination:
    """Build a destination from its database row. For many destinations, use :func:`read_records`."""
    event_types = tuple(destinations.filters_of(tx, row.destination_id))
    duplicates = destinations.receiver_duplicates(tx, row.destination_id)
    return DestinationRecord(row, event_types, duplicates, destinations.is_endpoint(tx, row.destination_id)).parse()


def read_records(tx: Tx, destination_ids: Sequence[str]) -> dict[str, DestinationRecord]:
    """Read destinations with one statement and return them by ID. IDs that do not exist are omitted."""
    if not destination_ids:
        return {}
    prefer_index_scans(tx)
    return {
        columns[0]: DestinationRecord(
            DestinationRow._make(columns),
            tuple(sorted(filters.split())) if filters else (),
            duplicates or 0,
            bool(is_endpoint),
            ciphertexts or "",
        )
        for *columns, filters, duplicates, is_endpoint, ciphertexts in tx.rows(
            sql("destination_records"), (json.dumps(destination_ids),)
        )
    }


def disabled_rows(tx: Tx) -> list[DestinationRow]:
    """Return the disabled destinations, including removed ones, ordered by tenant and name."""
    return [DestinationRow._make(row) for row in tx.rows(sql("destination_list_disabled"))]


def count_destinations(tx: Tx) -> tuple[int, int]:
    """Return the number of destinations and how many of them are disabled. Removed destinations are not counted."""
    total, disabled = tx.rows(sql("destination_counts"), (f"%{destinations.REMOVED_SUFFIX}%",))[0]
    return total, disabled
