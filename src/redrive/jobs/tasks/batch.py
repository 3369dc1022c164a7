"""The object that ``app.batch`` returns."""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Iterable, Iterator
from typing import Any, Final, overload

from redrive.jobs.batches import Batches
from redrive.jobs.producer.job_spec import JobSpec
from redrive.jobs.producer.producer import Producer
from redrive.ledger.statements import prefer_index_scans
from redrive.ledger.tables import batches
from redrive.ledger.tables.batches import BatchMember, BatchView, MemberResult
from redrive.ledger.tx import Tx
from redrive.process.argument_types import ReportsWrongTypes
lazy from redrive.jobs.producer import batch_draft
lazy from redrive.jobs.producer.batch_results import return_values
lazy from redrive.jobs.tasks.task import Task

_RESULTS_PAGE: Final = 100
_MEMBERS_PAGE: Final = 1000


class Batch(ReportsWrongTypes):
    """A group of jobs, its members, with callbacks that are enqueued when they have finished.

    Attributes:
        id: The batch's ``bch_`` ID.
        tenant: The tenant that owns the batch and all of its jobs.
        created: Whether the call that returned this object created the batch.
    """

    def __init__(self, app: Producer, batch_id: str, tenant: str, *, created: bool = False) -> None:
        self.id = batch_id
        self.tenant = tenant
        self.created = created
        self._app = app

    def __repr__(self) -> str:
        return f"<Batch {self.id}>"

    def add(self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False) -> int:
        """Enqueue more members atomically. If a job that calls this is retried, identical members are added only once.

        Args:
            specs: The jobs to add. Those of tenant ``default`` get the batch's tenant.
            connection: Your connection or session to the ledger's database. The write commits or rolls back with your
                open transaction.
            allow_unknown: Allow handlers that are not registered in this application.

        Returns:
            The number of jobs that were not members already.

        Raises:
            Conflict: The batch has ended or was cancelled.
            RedriveError: Any error of :meth:`Redrive.batch`.
        """
        with batch_draft.BatchDraft(self._app, self.tenant, allow_unknown, connection, self.id) as draft:
            if draft.may_follow_rollback:
                draft.detect_rollbacks()
            draft.read_position()
            draft.collect(specs)
            return draft.commit(draft.extend)

    async def add_async(
        self, specs: Iterable[JobSpec] | AsyncIterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> int:
        """Enqueue more members without blocking the event loop. See :meth:`add`."""
        with batch_draft.BatchDraft(self._app, self.tenant, allow_unknown, connection, self.id) as draft:
            if draft.may_follow_rollback:
                await draft.detect_rollbacks_async()
            await draft.read_position_async()
            await draft.collect_async(specs)
            return await draft.commit_async(draft.extend)

    def status(self) -> BatchView:
        """Return the batch's state, its callbacks and the number of members in each state."""
        return Batches(self._app.ledger).show(self.id)

    def cancel(self, *, reason: str) -> BatchView:
        """Cancel the batch and its unfinished members, with a ``reason`` for the audit log, and return its status."""
        return Batches(self._app.ledger).cancel(self.id, reason=reason)

    def members(self, state: str | None = None) -> Iterator[BatchMember]:
        """Yield the members in the order in which they were added, or only those in a ``state`` such as ``dead``."""
        after = None
        while True:
            page = Batches(self._app.ledger).members(self.id, state=state, after=after, limit=_MEMBERS_PAGE)
            yield from page.items
            if (after := page.next) is None:
                return

    @overload
    def results[R](self, task: Task[..., Awaitable[R]], *, only_successful: bool = False) -> Iterator[R]: ...
    @overload
    def results[R](self, task: Task[..., R], *, only_successful: bool = False) -> Iterator[R]: ...
    @overload
    def results(self, task: str | None = None, *, only_successful: bool = False) -> Iterator[Any]: ...
    def results(self, task: Task[..., Any] | str | None = None, *, only_successful: bool = False) -> Iterator[Any]:
        """Yield the members' return values in the order in which the members were added. Does not wait.

        Args:
            task: Only this task's members, whose values get the type of its return annotation. With a handler name or
                None, the values are the stored JSON.
            only_successful: Skip the members that have not succeeded, instead of raising an error.

        Raises:
            JobFailed: A member was dead-lettered.
            JobCancelled: A member was cancelled.
            ResultTimeout: A member has not finished.
            ResultUnavailable: A return value was not stored, or ledger retention has deleted the batch's results.
        """
        results, position = self._read_results(0)
        while results:
            yield from _restore(results, task, only_successful)
            results, position = self._read_results(position)

    @overload
    def results_async[R](self, task: Task[..., Awaitable[R]], *, only_successful: bool = False) -> AsyncIterator[R]: ...
    @overload
    def results_async[R](self, task: Task[..., R], *, only_successful: bool = False) -> AsyncIterator[R]: ...
    @overload
    def results_async(self, task: str | None = None, *, only_successful: bool = False) -> AsyncIterator[Any]: ...
    async def results_async(
        self, task: Task[..., Any] | str | None = None, *, only_successful: bool = False
    ) -> AsyncIterator[Any]:
        """Yield the members' return values without blocking the event loop. See :meth:`results`."""
        results, position = await asyncio.to_thread(self._read_results, 0)
        while results:
            for value in _restore(results, task, only_successful):
                yield value
            results, position = await asyncio.to_thread(self._read_results, position)

    def _read_results(self, after: int) -> tuple[list[MemberResult], int]:
        def query(tx: Tx) -> tuple[list[MemberResult], int]:
            prefer_index_scans(tx, sort=False)
            row = batches.get_batch(tx, self.id)
            return batches.load_results(
                tx, row, after, _RESULTS_PAGE, lambda stored: self._app._cipher.decrypt_result(row.tenant, stored)
            )

        return self._app.ledger.read_sync(query)


def _restore(results: list[MemberResult], task: Task[..., Any] | str | None, only_successful: bool) -> Iterator[Any]:
    if task is None or isinstance(task, str):
        return return_values(results, task, only_successful)
    _ = task._returns.results  # raises if the task does not store results
    return map(task._returns.load, return_values(results, task.name, only_successful))
