"""Group commit: enqueue and publish requests that arrive during a commit share the next statement.

A request returns only after its commit. Each request in a batch is atomic and independent, and requests that share an
ID never share a statement. Requests are written in arrival order, except that one blocked by another transaction is
set aside and retried in a separate thread so that it does not delay the rest.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import queue
import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from typing import Any, Final, Protocol, TypeVar

from redrive.errors import LedgerBusy, LedgerError
from redrive.ledger.base import EnqueueRequest, WriteRequest
from redrive.ledger.postgres.accept import keys_of, size
from redrive.ledger.postgres.batch_writer import PendingWrite
from redrive.ledger.postgres.transact import PATIENCE_S
from redrive.process import fork
from redrive.process.threads import DaemonExecutor, start_thread

R = TypeVar("R")
MOST_ITEMS: Final = 2000
MOST_BYTES: Final = 16 * 1024 * 1024
NOTIFY_EVERY_S: Final = 0.01
"""Minimum seconds between a process's NOTIFYs, which serialize commits. A final NOTIFY covers any skipped ones."""
ASIDE: Final = 8
"""Number of threads for requests blocked by other transactions."""
_log = logging.getLogger("redrive.ledger")


class BatchWriter(Protocol):
    """A batch writer. Both methods set the result or error of each request that is not blocked."""

    def write(self, group: list[PendingWrite], notify: bool) -> list[PendingWrite]:
        """Write a batch and return the requests blocked by another transaction."""
        ...

    def write_aside(self, pending: PendingWrite, notify: bool, brief: bool) -> bool:
        """Retry one blocked request. Return False if it is still blocked."""
        ...


class Coalescer:
    """A thread that batches requests, plus a small pool for blocked ones. ``wake()`` notifies workers."""

    def __init__(
        self, writer: BatchWriter, wake: Callable[[], None] | None, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._writer = writer
        self._wake = wake
        self._clock = clock
        self._queue: queue.SimpleQueue[PendingWrite | None] = queue.SimpleQueue()
        """Incoming requests. None wakes the thread to check for a pending notification or shutdown."""
        self._thread: threading.Thread | None = None
        self._lock = threading.Lock()
        self._closed = False
        self._notified = float("-inf")
        self._owed = False
        self._next_batch: list[PendingWrite] = []
        self._aside: DaemonExecutor | None = None
        self._aside_keys: Counter[bytes] = Counter()
        self._aside_count = 0

    def take(self, order: WriteRequest[R], rejected: Mapping[str, int]) -> R:
        """Submit a request and block until it is committed."""
        future: Future[R] = Future()

        def deliver(pending: PendingWrite) -> None:
            if not future.set_running_or_notify_cancel():
                return
            if pending.error is not None:
                future.set_exception(pending.error)
            else:
                future.set_result(pending.result)

        self._put(PendingWrite(order, rejected, deliver, None))
        return fork.result_of(future)

    async def take_async(self, order: WriteRequest[R], rejected: Mapping[str, int]) -> R:
        """Submit a request and await its commit. Cancelling the wait does not cancel the request."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[R] = loop.create_future()

        def deliver(pending: PendingWrite) -> None:
            if future.cancelled():
                return
            if pending.error is not None:
                future.set_exception(pending.error)
            else:
                future.set_result(pending.result)

        self._put(PendingWrite(order, rejected, deliver, loop))
        return await future

    def _put(self, pending: PendingWrite) -> None:
        with self._lock:
            if self._closed:
                raise LedgerError("the ledger is closed")
            if self._thread is None:
                self._thread = start_thread(self._work, "redrive-accept")
            self._queue.put(pending)

    def close(self) -> None:
        """Finish all submitted requests and stop the threads."""
        with self._lock:
            if self._closed:
                return
            self._closed = True
            self._queue.put(None)
        if self._thread is not None:
            self._thread.join()
        if self._aside is not None:
            self._aside.shutdown(wait=True)
        if self._owed:
            self._wake_now()

    def _work(self) -> None:
        while True:
            group = self._gather()
            if not group and self._closed and self._queue.empty():
                return
            if group:
                self._write(group)

    def _write(self, group: list[PendingWrite]) -> None:
        notify = self._due()
        blocked: list[PendingWrite] = []
        try:
            blocked = self._writer.write(group, notify)
        except BaseException as exc:
            for pending in group:
                if pending.result is None:  # a request with a result was committed before the error
                    pending.error = pending.error or exc
        left = set(map(id, blocked))
        done = [pending for pending in group if id(pending) not in left]
        self._written(notify, any(pending.error is None for pending in done))
        self._hand_back(done)
        for pending in blocked:
            self._put_aside(pending)

    # Notifying.

    def may_notify(self) -> bool:
        """Return whether an application's transaction may send NOTIFY now. A skipped one is not sent later."""
        return self._due()

    def _due(self) -> bool:
        with self._lock:
            now = self._clock()
            if self._wake is None or now - self._notified < NOTIFY_EVERY_S:
                return False
            self._notified = now
            return True

    def _written(self, notified: bool, something: bool) -> None:
        """After a write, record whether workers still need a NOTIFY to wake them.

        A NOTIFY sent in an application's transaction does not count, because it might be rolled back.
        """
        with self._lock:
            if something and self._wake is not None:
                self._owed = not notified

    def _wake_now(self) -> None:
        with self._lock:
            self._notified, self._owed = self._clock(), False
        assert self._wake is not None
        try:
            self._wake()
        except Exception as exc:
            _log.debug("could not notify workers: %s", exc)

    # Requests blocked by other transactions.

    def _put_aside(self, pending: PendingWrite) -> None:
        with self._lock:
            if self._aside is None:
                self._aside = DaemonExecutor(ASIDE, "redrive-aside")
            self._aside_count += 1
            self._aside_keys.update(set(keys_of(pending.order)))
        try:
            self._aside.submit(self._work_aside, pending)
        except RuntimeError as exc:  # no thread could be started
            self._leave_aside(pending)
            pending.error = LedgerBusy(
                f"could not start a thread to wait for a conflicting transaction: {exc}", hint="try again"
            )
            self._hand_back([pending])

    def _leave_aside(self, pending: PendingWrite) -> None:
        with self._lock:
            self._aside_count -= 1
            self._aside_keys.subtract(set(keys_of(pending.order)))
            self._aside_keys = +self._aside_keys

    def _work_aside(self, pending: PendingWrite) -> None:
        # With more blocked requests than threads, wait only briefly: the next request may already be unblocked.
        brief = self._aside_count > ASIDE or pending.tries == 0
        pending.tries += 1
        late = time.monotonic() - pending.since >= PATIENCE_S
        notify = self._due()
        try:
            if not self._writer.write_aside(pending, notify, brief) and not late:
                assert self._aside is not None
                try:
                    self._aside.submit(self._work_aside, pending)
                except RuntimeError:  # the pool has shut down, so finish in this thread
                    self._work_aside(pending)
                return
        except BaseException as exc:
            pending.error = pending.error or exc
        self._leave_aside(pending)
        self._written(notify, pending.error is None)
        self._queue.put(None)
        self._hand_back([pending])

    def _gather(self) -> list[PendingWrite]:
        """Collect the next batch of requests that can share a statement."""
        group: list[PendingWrite] = []
        keys: set[bytes] = set()
        put_off, self._next_batch = self._next_batch, []
        items = held = 0

        def fits(pending: PendingWrite) -> bool:
            nonlocal items, held
            order = pending.order
            first = group[0].order if group else order
            own = set(keys_of(order))
            if self._aside_keys and not own.isdisjoint(self._aside_keys):
                self._put_aside(pending)
                return True
            length = _length(order)
            if (
                type(order) is not type(first)
                or (order.path, order.producer) != (first.path, first.producer)
                or not keys.isdisjoint(own)
                or (group and (items + size(order) > MOST_ITEMS or held + length > MOST_BYTES))
            ):
                return False
            items += size(order)
            held += length
            keys.update(own)
            group.append(pending)
            return True

        for pending in put_off:
            if not fits(pending):
                self._next_batch.append(pending)
        while not self._next_batch:
            try:
                if group or self._closed:
                    job = self._queue.get_nowait()
                else:
                    job = self._queue.get(timeout=NOTIFY_EVERY_S if self._owed else None)
            except queue.Empty:
                if not group and self._owed:
                    self._wake_now()
                break
            if job is None:
                break
            if not fits(job):
                self._next_batch.append(job)
        return group

    def _hand_back(self, group: list[PendingWrite]) -> None:
        by_loop: dict[asyncio.AbstractEventLoop | None, list[PendingWrite]] = {}
        for pending in group:
            by_loop.setdefault(pending.loop, []).append(pending)
        for loop, members in by_loop.items():
            if loop is None:
                _deliver_all(members)
            else:
                with contextlib.suppress(RuntimeError):  # the caller's event loop is closed
                    loop.call_soon_threadsafe(_deliver_all, members)


def _deliver_all(group: list[PendingWrite]) -> None:
    for pending in group:
        pending.deliver(pending)


def _length(order: WriteRequest[Any]) -> int:
    parts: Sequence[Any] = order.items if isinstance(order, EnqueueRequest) else getattr(order, "events", ())
    return sum(len(part.payload or b"") for part in parts)
