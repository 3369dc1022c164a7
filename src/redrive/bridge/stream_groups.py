"""The ledger's part in a Redis stream's consumer group."""

from __future__ import annotations

from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


def read_ledger_id(tx: Tx) -> str:
    """Return the name under which a ledger claims groups. A restore or move keeps it, and an adoption changes it."""
    environment, created_at, *_ = tx.rows(sql("status_ledger"), (0,))[0]
    return f"{environment}@{created_at}"
