"""The retry policies that workers register for their handlers, for SQL and other applications to enqueue with."""

from collections.abc import Iterable
from typing import NamedTuple

from redrive.domain.policy import ResolvedPolicy
from redrive.domain.ports import HandlerDefaults
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


class HandlerRegistration(NamedTuple):
    """The settings that a producer needs if it does not have the handler."""

    policy: ResolvedPolicy | None = None
    is_sensitive: bool = False
    expires_us: int | None = None


def register(tx: Tx, now: int, handlers: Iterable[HandlerDefaults]) -> None:
    """Store the settings of a new worker's handlers."""
    for handler in sorted(handlers):
        policy = handler.policy
        tx.run(sql("policy_insert"), (policy.version, policy.spec()))
        row = (handler.handler, handler.envelope_version, policy.version, policy.max_attempts, policy.max_age, now)
        options = (handler.on_failure, handler.pool, handler.priority, int(handler.is_sensitive), handler.expires_us)
        tx.run(sql("handler_set"), (*row, *options))


def find_registration(tx: Tx, handler: str) -> HandlerRegistration:
    """Return the settings that the handler's newest worker registered. Without such a worker, there is no policy."""
    for spec, is_sensitive, expires_us in tx.rows(sql("handler_policy"), (handler,)):
        return HandlerRegistration(ResolvedPolicy.from_spec(spec), bool(is_sensitive), expires_us)
    return HandlerRegistration()
