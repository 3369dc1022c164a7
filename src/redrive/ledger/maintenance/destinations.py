"""Deletion of destinations and limit scopes with their history. All functions run in the caller's purge transaction."""

from __future__ import annotations

from redrive.domain.gates import Gate, GateKind
from redrive.ledger.statements import sql
from redrive.ledger.tables.destinations import bump_revision
from redrive.ledger.tx import Tx


def delete_destination(tx: Tx, now: int, destination_id: str) -> bool:
    """Delete a webhook destination unless it has deliveries, and return whether it was deleted."""
    params = (destination_id,)
    if not tx.rows(sql("destination_lock"), params) or tx.rows(sql("destination_has_delivery"), params):
        return False
    bump_revision(tx)
    for statement in (
        "audit_attribute_destination",
        "subscription_clear",
        "stored_secret_clear",
        "purge_endpoint",
        "purge_destination",
    ):
        tx.post(sql(statement), params)
    delete_scope(tx, now, Gate(GateKind.DESTINATION, destination_id))
    return True


def delete_scope(tx: Tx, now: int, gate: Gate) -> None:
    """Delete a scope's limits, pauses, history and statistics. This can delay claims until the transaction ends."""
    key = (int(gate.kind), gate.name)
    if tx.rows(sql("scope_has_gate"), key):
        tx.rows(sql("gates_lock"))
        tx.post(sql("purge_scope_permits"), key)
        tx.post(sql("purge_scope_gate"), key)
    tx.post(sql("scope_pauses_end"), (*key, now))
    tx.post(sql("purge_scope_pauses"), key)
    tx.post(sql("purge_scope_events"), key)
    if gate.kind is GateKind.DESTINATION:
        for name in ("purge_breaker_window", "failure_streak_end", "purge_work_counters", "purge_receiver_duplicates"):
            tx.post(sql(name), (gate.name,))
