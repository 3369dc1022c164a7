"""Ledger access for running jobs: recording an outcome in the handler's transaction, and checking for pauses."""

from collections.abc import Callable
from typing import Any

from redrive.domain.delivery import CompletionStatus, Lease, lease_key
from redrive.domain.job_options import options_of
from redrive.domain.outcome import Outcome
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.process.threads import to_daemon_thread
lazy from redrive.ledger.base import Ledger
lazy from redrive.ledger.lifecycle import close
lazy from redrive.ledger.limits import limit_scopes
lazy from redrive.ledger.tables.pools import expiry_time


class JobLedger:
    """The ledger operations behind a handler's context. ``ledger()`` opens it, and ``random()`` is in [0, 1)."""

    def __init__(self, ledger: Callable[[], Ledger], random: Callable[[], float]) -> None:
        self._ledger = ledger
        self._random = random

    def complete_in(self, connection: Any, lease: Lease, outcome: Outcome) -> CompletionStatus:
        """Record an outcome in the handler's transaction. See :meth:`redrive.worker.context.Context.complete_in`."""
        return self._ledger().run_in(connection, self._close_operation(lease, outcome))

    async def complete_in_async(self, connection: Any, lease: Lease, outcome: Outcome) -> CompletionStatus:
        """Record an outcome in the handler's transaction on an async connection."""
        return await self._ledger().run_in_async(connection, self._close_operation(lease, outcome))

    async def was_closed(self, lease: Lease) -> bool:
        """Return whether the attempt's outcome was committed. If so, ask for its lock or sequence to be passed on."""
        ledger = self._ledger()
        rows = await ledger.read(lambda tx: tx.rows(sql("attempt_is_ordered"), lease_key(lease)))
        if any(is_ordered for (is_ordered,) in rows):
            if ledger.turn_reviews.has_subscribers:
                ledger.turn_reviews.request()
            else:
                await to_daemon_thread(ledger.announce)
        return bool(rows)

    def stopped(self, lease: Lease) -> bool:
        """Return whether the lease's handler, destination or tenant is paused or blocked. Queries the ledger."""
        ledger = self._ledger()
        scope_names = (lease.handler, lease.destination, lease.tenant, options_of(lease.options).pool)
        scopes = ledger.read_sync(lambda tx: limit_scopes.scopes_for_delivery(tx, ledger.estimate(), *scope_names))
        return any(scope.paused or scope.blocked_until_at is not None for scope in scopes)

    def expired(self, lease: Lease) -> bool:
        """Return whether a leased job has missed its ``expires``. Queries the ledger."""
        ledger = self._ledger()
        expires_at = ledger.read_sync(lambda tx: expiry_time(tx, lease.seq))
        return expires_at is not None and expires_at <= max(lease.started_at, ledger.estimate())

    def _close_operation(self, lease: Lease, outcome: Outcome) -> Callable[[Tx, int], CompletionStatus]:
        """Return the transaction callback that records the outcome and duration of the leased attempt."""
        ledger = self._ledger()
        duration_us = max(0, ledger.estimate() - lease.started_at)
        return close.completion_operation(lease, outcome, self._random(), duration_us)
