"""The times that workers share for each cleanup policy. Writing one locks only that time."""

from typing import Literal

from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

PolicyEvent = Literal["registered", "stalled", "overdue_counted", "rate_refilled"]


def read_time(tx: Tx, policy: str, event: PolicyEvent) -> int | None:
    """Return the time of a policy's event, or None if it has not happened."""
    rows = tx.rows(sql("policy_time"), (policy, event))
    return rows[0][0] if rows else None


def set_time(tx: Tx, policy: str, event: PolicyEvent, at: int) -> None:
    """Store the time of a policy's event."""
    tx.run(sql("policy_time_set"), (policy, event, at))


def lock_time(tx: Tx, policy: str, event: PolicyEvent) -> int:
    """Lock the time of a policy's event, and return it. A new one is zero."""
    at: int = tx.rows(sql("policy_time_lock"), (policy, event))[0][0]
    return at
