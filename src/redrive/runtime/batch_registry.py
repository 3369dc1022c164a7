"""The application's methods that create and find batches."""

import asyncio
from collections.abc import AsyncIterable, Iterable
from typing import Any

from redrive.domain.identity import UNIQUE, Key, Unique, from_text, to_text
from redrive.errors import NotFound
from redrive.jobs.producer.job_spec import JobSpec, check_callback_keys
from redrive.jobs.producer.producer import Producer
from redrive.ledger.statements import sql
from redrive.ledger.tables.batches import PREFIX, get_batch
from redrive.worker.context import current_context
lazy from redrive.jobs.batches import Batches
lazy from redrive.jobs.producer import batch_draft
lazy from redrive.jobs.tasks.batch import Batch


class BatchRegistry(Producer):
    """A producer that also creates batches."""

    def batch(
        self,
        specs: Iterable[JobSpec],
        *,
        on_success: JobSpec | None = None,
        on_complete: JobSpec | None = None,
        key: Key | Unique = UNIQUE,
        tenant: str | None = None,
        connection: Any = None,
        allow_unknown: bool = False,
    ) -> Batch:
        """Enqueue jobs atomically as a batch, with callbacks that are enqueued when they have finished.

        Args:
            specs: The members. An iterator is read in chunks, so it can be of any length.
            on_success: The job to enqueue once when every member has succeeded, even if that needs a replay.
            on_complete: The job to enqueue once when every member has finished in any state.
            key: Idempotency key, unique per tenant. Repeating the call returns the existing batch. By default, every
                call creates a new batch. Required if a callback has a key.
            tenant: Tenant that owns the batch. Defaults to the first job's. Jobs of tenant ``default`` get this tenant.
            connection: Your connection or session to the ledger's database. The write commits or rolls back with your
                open transaction (the outbox pattern).
            allow_unknown: Allow handlers that are not registered in this application.

        Raises:
            Conflict: The batch's key was used with other jobs, or a member's key with another payload.
            InvalidInput: A job is invalid or belongs to another tenant.
            RedriveError: Any other error of :meth:`enqueue`. After an error, nothing has been enqueued.
        """
        check_callback_keys(key, on_success=on_success, on_complete=on_complete)
        with batch_draft.BatchDraft(self, tenant, allow_unknown, connection) as draft:
            draft.collect(specs)
            draft.set_callbacks(on_success=on_success, on_complete=on_complete)
            created = draft.commit(draft.create(key))
        self._after_write(None, connection)
        return Batch(self, draft.batch_id, str(draft.tenant), created=bool(created))

    async def batch_async(
        self,
        specs: Iterable[JobSpec] | AsyncIterable[JobSpec],
        *,
        on_success: JobSpec | None = None,
        on_complete: JobSpec | None = None,
        key: Key | Unique = UNIQUE,
        tenant: str | None = None,
        connection: Any = None,
        allow_unknown: bool = False,
    ) -> Batch:
        """Create a batch without blocking the event loop. See :meth:`batch`. ``specs`` can be an async iterable."""
        check_callback_keys(key, on_success=on_success, on_complete=on_complete)
        with batch_draft.BatchDraft(self, tenant, allow_unknown, connection) as draft:
            await draft.collect_async(specs)
            draft.set_callbacks(on_success=on_success, on_complete=on_complete)
            created = await draft.commit_async(draft.create(key))
        await self._after_write_async(None, connection)
        return Batch(self, draft.batch_id, str(draft.tenant), created=bool(created))

    def get_batch(self, batch_id: str) -> Batch:
        """Return the batch with this ``bch_`` ID. Raises :class:`NotFound` if there is none."""
        row = self.ledger.peek_sync(lambda tx: get_batch(tx, batch_id))
        return Batch(self, row.id, row.tenant)

    def current_batch(self) -> Batch:
        """Return the batch of the running member or callback. For a member of several, return the oldest open batch.

        Raises:
            NotFound: No job is running, the task was called directly, or the job does not belong to a batch.
        """
        if (context := current_context()) is not None:
            params = (from_text("dlv", context.delivery_id), 1)
            for raw_id, tenant, _ in self.ledger.peek_sync(lambda tx: tx.rows(sql("batch_of_delivery"), params)):
                return Batch(self, to_text(PREFIX, bytes(raw_id)), tenant)
        raise NotFound(
            "current_batch() was called outside a batch's member or callback, or in a task that was called directly",
            hint="enqueue the job with app.batch(...), or use app.get_batch(batch_id)",
        )

    async def current_batch_async(self) -> Batch:
        """Return the running job's batch without blocking the event loop. See :meth:`current_batch`."""
        return await asyncio.to_thread(self.current_batch)

    @property
    def batches(self) -> Batches:
        """API to list, inspect and cancel batches."""
        return Batches(self.ledger)
