"""The settings that workers register for their handlers, for processes that do not have those handlers.

Each worker's row has its own declarations. The ``handler`` table has the ones in effect, and keeps them when a
handler's last worker stops. Take ``deployments.lock`` before a change, so that it sees every other worker.
"""

import json
from collections.abc import Sequence
from typing import NamedTuple

from redrive.domain.policy import ResolvedPolicy
from redrive.domain.pools import handler_names
from redrive.domain.ports import LIVE_US, HandlerDefaults
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


class HandlerRegistration(NamedTuple):
    """The settings that a producer needs if it does not have the handler."""

    policy: ResolvedPolicy | None = None
    is_sensitive: bool = False
    expires_us: int | None = None


class _Declaration(NamedTuple):
    """A row of the ``handler_list`` statement."""

    handler: str
    envelope_version: int
    policy_version: int
    max_attempts: int
    max_age: int
    on_failure: str | None
    pool: str | None
    priority: int
    is_sensitive: int
    expires_us: int | None


def declare(tx: Tx, worker: int, handlers: Sequence[HandlerDefaults]) -> None:
    """Store the settings of a new worker's handlers in its row."""
    policies = {handler.policy.version: handler.policy.spec() for handler in handlers}
    tx.many(sql("policy_insert"), sorted(policies.items()))
    rows = []
    for handler in handlers:
        budget = (handler.policy.version, handler.policy.max_attempts, handler.policy.max_age)
        options = (handler.on_failure, handler.pool, handler.priority, int(handler.is_sensitive), handler.expires_us)
        rows.append(_Declaration._make((handler.handler, handler.envelope_version, *budget, *options)))
    tx.run(sql("worker_set_handlers"), (worker, json.dumps(rows)))


def apply_declarations(tx: Tx, now: int) -> None:
    """Give each handler the settings of its newest live worker. It is sensitive if any live worker declares that."""
    current: dict[str, _Declaration] = {}
    for (text,) in tx.rows(sql("worker_handlers"), (now - LIVE_US,)):
        for values in json.loads(text):
            declared = _Declaration._make(values[: len(_Declaration._fields)])  # a later release may add fields
            newest = current.setdefault(declared.handler, declared)
            if declared.is_sensitive:
                current[declared.handler] = newest._replace(is_sensitive=1)
    for row in sorted(set(current.values()).difference(tx.rows(sql("handler_list")))):
        tx.run(sql("handler_set"), (*row, now))


def find_registration(tx: Tx, handler: str) -> HandlerRegistration:
    """Return the settings in effect for a handler. If no worker has registered it, there is no policy."""
    for spec, is_sensitive, expires_us in tx.rows(sql("handler_policy"), (handler,)):
        return HandlerRegistration(ResolvedPolicy.from_spec(spec), bool(is_sensitive), expires_us)
    return HandlerRegistration()


def list_expiring(tx: Tx, name: str | None) -> list[str]:
    """Return the handlers that declare ``expires``. ``name`` limits them to one handler, or to a Django queue's."""
    rows = map(_Declaration._make, tx.rows(sql("handler_list")))
    return sorted(
        row.handler for row in rows if row.expires_us and name in (None, *handler_names(row.handler, row.pool))
    )
