"""The credentials of webhook destinations: who shares one, and which is refused. References are no secrets."""

from __future__ import annotations

import json
from typing import Final

from redrive.ledger.limits import gates
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tx import Tx

SHARING: Final = 100
"""Destinations of one credential scope that are looked at."""


def sharing(tx: Tx, scope: str) -> tuple[list[str], bool]:
    """The destinations of a credential scope, and whether there are more than are looked at."""
    found = [one for one, whose in tx.rows(sql("pause_credentials"), (gates.LISTED,)) if whose == scope]
    return found[:SHARING], len(found) > SHARING


def refused(tx: Tx, destination: str) -> str:
    """``its credential is refused: Authorization from env:ACME_TOKEN``."""
    row = registry.find(tx, destination)
    settings = {} if row is None else json.loads(row.settings)
    sent = [
        f"{name} from {value}" for name, value in settings.get("headers", ()) if value.startswith(("env:", "file:"))
    ]
    if not sent:
        sent = [f"signed with {secret['ref']}" for secret in settings.get("secrets", ())]
    return f"its credential is refused: {', '.join(sent) or 'none is configured'}"
