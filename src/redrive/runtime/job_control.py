"""Ledger access for running jobs: results, progress, checkpoints, outcomes, and checks for reasons to stop."""

import logging
from collections.abc import Callable
from functools import cached_property, partial
from typing import Any

from redrive.domain.delivery import CompletionStatus, Lease, lease_key
from redrive.domain.identity import to_text
from redrive.domain.job_options import options_of
from redrive.domain.outcome import Outcome
from redrive.domain.results import EncodedResult, JobProgress, encode_result
from redrive.errors import RedriveError
from redrive.jobs.producer.producer import Producer
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.process.threads import to_daemon_thread
from redrive.worker.progress import ProgressWriter
lazy from redrive.ledger.lifecycle import close, failure_callbacks
lazy from redrive.ledger.limits import limit_scopes
lazy from redrive.ledger.tables.pools import expiry_time
lazy from redrive.runtime import checkpoint_store

_log = logging.getLogger("redrive.jobs")


class LedgerJobControl:
    """Implements :class:`~redrive.worker.context.JobControl` with an application's ledger and size limit."""

    def __init__(self, app: Producer, random: Callable[[], float]) -> None:
        self._app = app
        self._random = random
        self._progress = ProgressWriter(lambda: app.ledger)

    @cached_property
    def checkpoints(self) -> checkpoint_store.LedgerCheckpoints:
        """The store of the jobs' checkpoints."""
        return checkpoint_store.LedgerCheckpoints(self._app)

    def encode_result(self, lease: Lease, value: object) -> EncodedResult | None:
        """Encode a return value, or return None if there is nothing to store."""
        job = self._app._handlers[lease.handler]
        if value is None or not job.store_result:
            return None
        result = encode_result(value, self._app.max_payload_bytes, job.dump_result)
        if result.json is not None and (lease.is_sensitive or job.is_sensitive):
            try:
                result = EncodedResult(self._app._cipher.encrypt_json("result", lease.tenant, result.json))
            except RedriveError:  # the job has succeeded, so it must not fail now
                result = EncodedResult(omitted="the worker has no usable secret_keys to encrypt it")
        if result.omitted is not None:
            delivery = to_text("dlv", lease.delivery_id)
            _log.warning("%s: the result of handler %s is not stored: %s", delivery, job.name, result.omitted)
        return result

    def report_progress(self, lease: Lease, progress: JobProgress) -> None:
        """Queue a progress report."""
        self._progress.report(lease, progress)

    async def flush_progress(self, lease: Lease) -> None:
        """Store an attempt's last progress report."""
        await self._progress.flush(lease)

    def cancel_requested(self, lease: Lease) -> bool:
        """Query whether the delivery is cancelled, or will be unless its attempt succeeds."""
        return self._app.ledger.peek_sync(partial(_cancel_requested, lease))

    async def cancel_requested_async(self, lease: Lease) -> bool:
        """Run :meth:`cancel_requested` without blocking the event loop."""
        return await self._app.ledger.read(partial(_cancel_requested, lease))

    def ledger_time(self) -> int:
        """Estimate the ledger's time without a query."""
        return self._app.ledger.estimate()

    def complete_in(self, connection: Any, lease: Lease, outcome: Outcome) -> CompletionStatus:
        """Record an outcome in the handler's transaction. See :meth:`redrive.worker.context.Context.complete_in`."""
        return self._app.ledger.run_in(connection, self._close_operation(lease, outcome))

    async def complete_in_async(self, connection: Any, lease: Lease, outcome: Outcome) -> CompletionStatus:
        """Record an outcome in the handler's transaction on an async connection."""
        return await self._app.ledger.run_in_async(connection, self._close_operation(lease, outcome))

    async def was_closed(self, lease: Lease) -> bool:
        """Return whether the attempt's outcome was committed. If so, ask for its lock or sequence to be passed on."""
        ledger = self._app.ledger
        rows = await ledger.read(lambda tx: tx.rows(sql("attempt_is_ordered"), lease_key(lease)))
        if any(is_ordered for (is_ordered,) in rows):
            if ledger.turn_reviews.has_subscribers:
                ledger.turn_reviews.request()
            else:
                await to_daemon_thread(ledger.announce)
        return bool(rows)

    def stopped(self, lease: Lease) -> bool:
        """Return whether the lease's handler, destination or tenant is paused or blocked. Queries the ledger."""
        ledger = self._app.ledger
        scope_names = (lease.handler, lease.destination, lease.tenant, options_of(lease.options).pool)
        scopes = ledger.read_sync(lambda tx: limit_scopes.scopes_for_delivery(tx, ledger.estimate(), *scope_names))
        return any(scope.paused or scope.blocked_until_at is not None for scope in scopes)

    def expired(self, lease: Lease) -> bool:
        """Return whether a leased job has missed its ``expires``. Queries the ledger."""
        ledger = self._app.ledger
        expires_at = ledger.read_sync(lambda tx: expiry_time(tx, lease.seq))
        return expires_at is not None and expires_at <= max(lease.started_at, ledger.estimate())

    def superseded(self, failure: str) -> bool:
        """Return whether the job that a failure callback handles has been attempted again. Queries the ledger."""
        return self._app.ledger.read_sync(lambda tx: failure_callbacks.is_superseded(tx, failure))

    def _close_operation(self, lease: Lease, outcome: Outcome) -> Callable[[Tx, int], CompletionStatus]:
        """Return the transaction callback that records the outcome and duration of the leased attempt."""
        ledger = self._app.ledger
        duration_us = max(0, ledger.estimate() - lease.started_at)
        return close.completion_operation(lease, outcome, self._random(), duration_us)


def _cancel_requested(lease: Lease, tx: Tx) -> bool:
    return any(cancelled for (cancelled,) in tx.rows(sql("job_cancelled"), (lease.seq, lease.delivery_id)))
