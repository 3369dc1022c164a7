"""A destination as stored."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.times import iso
from redrive.ledger.tx import Tx
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.url import parse_url


@dataclass(frozen=True, slots=True)
class Destination:
    """One destination as it stands. ``destination_id`` never changes and enters every delivery ID.

    ``receiver_duplicates`` counts the attempts whose answer said that the receiver had seen the delivery before.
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
    """The delivery that tries it, while it is disabled."""

    def as_dict(self) -> dict[str, Any]:
        """For ``-o json``. The URL is shown without its path and query, which may hold a token."""
        return {
            "destination_id": self.destination_id,
            "tenant": self.tenant,
            "name": self.name,
            "origin": parse_url(self.settings.url).origin,
            "enabled": self.enabled,
            "disabled_at": None if self.disabled_at is None else iso(self.disabled_at),
            "disabled_why": self.disabled_why,
            "created_at": iso(self.created_at),
            "receiver_duplicates": self.receiver_duplicates,
            **self.settings.public(),
        }


def load(tx: Tx, row: DestinationRow) -> Destination:
    """A stored row as a destination."""
    settings = DestinationSettings.from_json(
        row.settings,
        url=row.url,
        scope=row.scope,
        event_types=tuple(registry.filters_of(tx, row.destination_id)),
    )
    return Destination(
        row.destination_id,
        row.tenant,
        row.name,
        bool(row.enabled),
        settings,
        row.disabled_at,
        row.disabled_why,
        row.created_at,
        registry.receiver_duplicates(tx, row.destination_id),
        row.probe_seq,
    )
