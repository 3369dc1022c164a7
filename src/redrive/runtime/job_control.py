"""The services behind a running job's result, progress, checkpoints and cancellation check."""

import logging
from collections.abc import Mapping
from functools import cached_property, partial

from redrive.domain.delivery import Lease
from redrive.domain.identity import to_text
from redrive.domain.results import EncodedResult, JobProgress, encode_result
from redrive.errors import RedriveError
from redrive.jobs.producer.producer import Producer
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.worker.jobs import JobHandler
from redrive.worker.progress import ProgressWriter
lazy from redrive.runtime import checkpoint_store

_log = logging.getLogger("redrive.jobs")


class LedgerJobControl:
    """Implements :class:`~redrive.worker.context.JobControl` with an application's ledger and size limit."""

    def __init__(self, app: Producer, handlers: Mapping[str, JobHandler]) -> None:
        self._app = app
        self._handlers = handlers
        self._progress = ProgressWriter(lambda: app.ledger)

    @cached_property
    def checkpoints(self) -> checkpoint_store.LedgerCheckpoints:
        """The store of the jobs' checkpoints."""
        return checkpoint_store.LedgerCheckpoints(self._app)

    def encode_result(self, lease: Lease, value: object) -> EncodedResult | None:
        """Encode a return value, or return None if there is nothing to store."""
        job = self._handlers[lease.handler]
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


def _cancel_requested(lease: Lease, tx: Tx) -> bool:
    return any(cancelled for (cancelled,) in tx.rows(sql("job_cancelled"), (lease.seq, lease.delivery_id)))
