"""Lookups of webhook destination credentials. These expose only references to secrets, never their values."""

import json
from typing import Final

from redrive.ledger.limits.stored_scopes import names_json
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx

MAX_DESTINATIONS: Final = 100
"""Maximum number of destinations returned for one credential scope."""


def destinations_sharing(tx: Tx, scope: str) -> tuple[list[str], bool]:
    """Return the destinations in a credential scope, and whether the list was truncated."""
    destination_ids = [row[0] for row in tx.rows(sql("destinations_of_credentials"), (names_json([scope]),))]
    return destination_ids[:MAX_DESTINATIONS], len(destination_ids) > MAX_DESTINATIONS


def describe_rejected_credential(tx: Tx, destination: str) -> str:
    """Describe a destination's rejected credential by its reference, such as ``Authorization from env:ACME_TOKEN``."""
    row = destinations.find(tx, destination)
    settings = {} if row is None else json.loads(row.settings)
    references = [
        f"{name} from {value}" for name, value in settings.get("headers", ()) if value.startswith(("env:", "file:"))
    ]
    if not references:
        references = [f"signed with {secret['ref']}" for secret in settings.get("secrets", ())]
    return f"its credential was rejected: {', '.join(references) or 'none is configured'}"
