"""Decides when an eager sandbox runs jobs, and which delayed jobs it leaves pending."""

import asyncio
import contextvars
import threading
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, Any, Final, Protocol

from redrive.domain.delivery import Disposition, NewDelivery
from redrive.domain.identity import to_text
from redrive.domain.pools import is_django_queue
from redrive.ledger.queries import timeline
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.queries.search import search_deliveries
from redrive.ledger.records import DeliveryView
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.process.running_job import RUNNING_HOOK, running_job
from redrive.process.shared_loop import run_in_shared_loop
from redrive.runtime.backlog import count_throttled
lazy from redrive.runtime.internals import AppInternals

if TYPE_CHECKING:  # defining a field would trigger a lazy import
    from redrive.app import Redrive
    from redrive.testing.clock import Clock

_MIN_DELAY_US: Final = 1_000_000
_MAX_ROWS: Final = 1000


class _EagerSandbox(Protocol):
    """The members of a sandbox that its :class:`EagerRunner` uses."""

    app: Redrive
    clock: Clock
    _is_draining: bool
    _drain_lock: threading.Lock
    _block_on: Callable[[Coroutine[Any, Any, None]], None]
    _job_connections: Callable[[Redrive], AbstractAsyncContextManager[Any]]

    def _eager_context(self) -> contextvars.Context: ...
    def _defer_to_commit(self, connection: Any) -> bool: ...
    async def _defer_to_commit_async(self, connection: Any) -> bool: ...
    async def _work_until(self, ends_at: int | None, *, skips_repeats: bool = False) -> None: ...


class EagerRunner:
    """Implements :class:`~redrive.jobs.producer.producer.WriteObserver`: runs a sandbox's jobs after each commit."""

    def __init__(self, sandbox: _EagerSandbox) -> None:
        self._sandbox = sandbox
        self._has_new_work = threading.Event()

    def after_write(self, connection: Any) -> None:
        """Run the jobs now, or when the caller's transaction commits."""
        if not _is_in_worker() and not self._sandbox._defer_to_commit(connection):
            self.run()

    async def after_write_async(self, connection: Any) -> None:
        """Run :meth:`after_write` on the current event loop."""
        if not _is_in_worker() and not await self._sandbox._defer_to_commit_async(connection):
            await self.run_async()

    def adjust_child(self, item: NewDelivery) -> NewDelivery:
        """Keep a job delayed if its parent chose a due time by the real clock, which the sandbox's has overtaken."""
        if item.available_at is None or item.available_at >= self._sandbox.clock() + _MIN_DELAY_US:
            return item
        return item._replace(available_at=None, delay_us=max(item.available_at - time.time_ns() // 1000, _MIN_DELAY_US))

    def run(self) -> None:
        """Run the committed jobs, and block until they have finished."""
        if asyncio._get_running_loop() is None:
            self._sandbox._eager_context().run(self._sandbox._block_on, self.run_async())
            return
        with ThreadPoolExecutor(1) as executor:
            executor.submit(run_in_shared_loop, self.run_async()).result()

    async def run_async(self) -> None:
        """Run the committed jobs, or leave them to a run in progress, which may be waiting for this caller."""
        sandbox = self._sandbox
        self._has_new_work.set()
        while self._has_new_work.is_set() and not sandbox._is_draining and sandbox._drain_lock.acquire(blocking=False):
            try:
                self._has_new_work.clear()
                async with sandbox._job_connections(sandbox.app):
                    await sandbox._work_until(None, skips_repeats=True)
            finally:
                sandbox._drain_lock.release()


def _is_in_worker() -> bool:
    return running_job() is not None or bool(RUNNING_HOOK.get())


def next_due_without_repeats(app: Redrive, now: int, next_due_at: int) -> int | None:
    """Return when work other than a repeat is next due, or None. ``next_due_at`` is that time for all work."""

    def query(tx: Tx) -> list[int | None]:
        waiting = search_deliveries(tx, DeliveryFilter(dispositions=[Disposition.WAITING]), None, _MAX_ROWS).items
        return [None if _is_repeat(tx, view) else view.available_at for view in waiting]

    due_times = app.ledger.read_sync(query)
    if None not in due_times:
        return next_due_at
    if any(at is not None and at <= now for at in due_times):
        due_times.append(count_throttled(AppInternals(app))[1])
    return min((at for at in due_times if at is not None and at > now), default=None)


def _is_repeat(tx: Tx, view: DeliveryView) -> bool:
    """Return whether a job, or one of its ancestors, is a delayed job that descends from a job of the same task."""
    delayed_tasks = set()
    seq = timeline.resolve_seq(tx, view.id)
    while (task := view.scope if is_django_queue(view.handler) else view.handler) not in delayed_tasks:
        if view.first_due_at > view.first_queued_at:
            delayed_tasks.add(task)
        (parent, _, _), *ancestors = tx.rows(sql("ancestors"), (seq, 1))
        if not ancestors:
            return False
        seq = timeline.resolve_seq(tx, to_text("dlv", bytes(parent)))
        view = timeline.load_delivery(tx, seq)
    return True
