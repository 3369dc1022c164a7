"""Deletion of destinations and limit scopes with their history. All functions run in the caller's purge transaction."""

from redrive.domain.limits import Gate, GateKind, Limit
from redrive.ledger.limits.inheritance import inherited_key
from redrive.ledger.limits.stored_scopes import INHERITED, load_rows, pace_params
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


def delete_scope(tx: Tx, now: int, scope: Gate) -> None:
    """Delete a scope's limits, pauses, history and statistics. This can delay claims until the transaction ends."""
    key = (int(scope.kind), scope.name)
    if scope.is_template:  # a tenant named * shares its row with the limits of every tenant
        tx.post(sql("scope_unpause"), key)
    elif rows := load_rows(tx, [scope, inherited_key(scope), *_handler_scopes(tx, scope)]):
        tx.rows(sql("limit_scopes_lock"))
        for row in rows.values():
            if row.origin == INHERITED:  # unlike a change, deleting such a row wakes no parked flow
                tx.post(sql("inherited_set"), pace_params(row.gate, Limit()))
            tx.post(sql("purge_scope_permits"), (row.kind, row.name))
            tx.post(sql("purge_scope_limits"), (row.kind, row.name))
    tx.post(sql("scope_pauses_end"), (*key, now))
    tx.post(sql("purge_scope_pauses"), key)
    tx.post(sql("purge_scope_events"), key)
    if scope.kind is GateKind.DESTINATION:
        for name in ("breaker_window_drop", "failure_streak_end", "purge_work_counters", "purge_receiver_duplicates"):
            tx.post(sql(name), (scope.name,))


def _handler_scopes(tx: Tx, scope: Gate) -> list[Gate]:
    """Return a tenant's own and inherited rows for single handlers."""
    rows = tx.rows(sql("limit_scopes_of_handlers"), (scope.name,)) if scope.kind is GateKind.TENANT else []
    return [Gate(scope.kind, name) for (name,) in rows]
