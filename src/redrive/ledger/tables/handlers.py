"""The retry policies that workers register for their handlers, for SQL and other applications to enqueue with."""

from collections.abc import Iterable

from redrive.domain.policy import ResolvedPolicy
from redrive.domain.ports import HandlerDefaults
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


def register(tx: Tx, now: int, handlers: Iterable[HandlerDefaults]) -> None:
    """Store the settings of a new worker's handlers."""
    for handler in sorted(handlers):
        policy = handler.policy
        tx.run(sql("policy_insert"), (policy.version, policy.spec()))
        row = (handler.handler, handler.envelope_version, policy.version, policy.max_attempts, policy.max_age, now)
        tx.run(sql("handler_set"), (*row, handler.on_failure, handler.pool, handler.priority))


def find_policy(tx: Tx, handler: str) -> ResolvedPolicy | None:
    """Return the policy that the handler's newest worker registered, or None if there has been no such worker."""
    rows = tx.rows(sql("handler_policy"), (handler,))
    return ResolvedPolicy.from_spec(rows[0][0]) if rows else None
