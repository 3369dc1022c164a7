"""Counts of deliveries, on either database."""

from typing import Any

from redrive import Redrive


def count_deliveries(app: Redrive, condition: str) -> int:
    def count(tx: Any) -> int:
        prefix = "{schema}." if tx.dialect == "postgres" else ""
        return tx.rows(f"SELECT count(*) FROM {prefix}delivery_state WHERE {condition}")[0][0]

    return app.ledger.read_sync(count)
