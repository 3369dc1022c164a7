"""Group commit: enqueue and publish requests that arrive during a commit share the next statement.

A request returns only after its commit. Each request in a batch is atomic and independent, and requests that share an
ID never share a statement. Requests are written in arrival order, except that one blocked by another transaction is
set aside and retried in a separate thread so that it does not delay the rest.
"""

import asyncio
import contextlib
import logging
import os
import queue
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from typing import Any, Final, Protocol

from redrive.errors import LedgerBusy, LedgerError
from redrive.ledger.base import EnqueueRequest, WriteRequest
from redrive.ledger.postgres.accept import keys_of, size
from redrive.ledger.postgres.batch_writer import PendingWrite
from redrive.ledger.postgres.commit_watch import CommitWatch
from redrive.ledger.postgres.transact import RETRY_TIMEOUT_S
from redrive.process import fork
from redrive.process.greenlets import PatchSafeLock, halt_if_forked
from redrive.process.threads import DaemonExecutor, start_thread

MAX_BATCH_ITEMS: Final = 2000
MAX_BATCH_BYTES: Final = 16 * 1024 * 1024
NOTIFY_INTERVAL_S: Final = 0.01
"""Average seconds between a process's NOTIFYs, which serialize commits. A final NOTIFY covers any skipped ones."""
NOTIFY_BURST: Final = 20
"""NOTIFYs by which the application's transactions may run ahead of that rate."""
BLOCKED_WRITE_THREADS: Final = 8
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
    """A thread that batches requests, plus a small pool for blocked ones.

    Between batches, the thread sends the notifications that writes have skipped: with ``wake()`` for its own writes,
    and with ``commit_watch`` for the application's transactions.
    """

    def __init__(
        self,
        writer: BatchWriter,
        wake: Callable[[], None] | None,
        clock: Callable[[], float] = time.monotonic,
        commit_watch: CommitWatch | None = None,
    ) -> None:
        self._writer = writer
        self._wake = wake
        self._clock = clock
        self._commit_watch = commit_watch
        self._queue: queue.SimpleQueue[PendingWrite | None] = queue.SimpleQueue()
        """Incoming requests. None wakes the thread to check for a pending notification or shutdown."""
        self._thread: threading.Thread | None = None
        self._lock = PatchSafeLock()
        self._closed = False
        self._notified_at = float("-inf")
        """When this process last sent a NOTIFY on a connection of its own."""
        self._budget_spent_until = float("-inf")
        """The time by which all NOTIFYs so far would have been sent, at one per ``NOTIFY_INTERVAL_S``."""
        self._notify_pending = False
        """Whether work was committed without a NOTIFY, so that workers still need one."""
        self._next_batch: list[PendingWrite] = []
        """Requests taken from the queue that did not fit in the previous batch."""
        self._blocked_executor: DaemonExecutor | None = None
        self._blocked_keys: Counter[bytes] = Counter()
        """The IDs in requests that wait for another transaction's lock. New requests with these IDs must wait too."""
        self._blocked_count = 0

    def submit[R](self, order: WriteRequest[R], rejected: Mapping[str, int]) -> R:
        """Submit a request and block until it is committed."""
        future: Future[R] = Future()

        def deliver(pending: PendingWrite) -> None:
            if not future.set_running_or_notify_cancel():
                return
            if pending.error is not None:
                future.set_exception(pending.error)
            else:
                future.set_result(pending.result)

        self._submit(PendingWrite(order, rejected, deliver, None))
        return fork.wait_for_result(future)

    async def submit_async[R](self, order: WriteRequest[R], rejected: Mapping[str, int]) -> R:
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

        self._submit(PendingWrite(order, rejected, deliver, loop))
        return await future

    def _submit(self, pending: PendingWrite | None) -> None:
        with self._lock:
            if self._closed:
                raise LedgerError("the ledger is closed")
            if self._thread is None:
                self._queue = queue.SimpleQueue()  # gevent may have patched the class since this object was created
                self._thread = start_thread(self._run, "redrive-accept")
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
        if self._blocked_executor is not None:
            self._blocked_executor.shutdown(wait=True)
        self._send_skipped()

    def _run(self) -> None:
        pid = os.getpid()
        while True:
            group = self._next_group()
            halt_if_forked(pid)
            if not group and self._closed and self._queue.empty():
                return
            if group:
                self._write(group)

    def _write(self, group: list[PendingWrite]) -> None:
        notify = self._claim_notify_slot()
        blocked: list[PendingWrite] = []
        try:
            blocked = self._writer.write(group, notify)
        except BaseException as exc:
            for pending in group:
                if pending.result is None:  # a request with a result was committed before the error
                    pending.error = pending.error or exc
        blocked_ids = set(map(id, blocked))
        finished = [pending for pending in group if id(pending) not in blocked_ids]
        self._after_write(notify, any(pending.error is None for pending in finished))
        self._deliver_results(finished)
        for pending in blocked:
            self._defer_blocked(pending)

    # Notifying.

    @contextlib.contextmanager
    def caller_write(self) -> Iterator[bool]:
        """Yield whether a write in the application's transaction should send NOTIFY. If not, one follows its commit."""
        notify = self.may_notify()
        yield notify
        # Only after the write does the transaction have an ID.
        if not notify and self._commit_watch is not None and self._commit_watch.add():
            with contextlib.suppress(LedgerError, RuntimeError):  # closed, or out of threads: workers also poll
                self._submit(None)

    def may_notify(self) -> bool:
        """Return whether the rate limit lets an application's transaction send NOTIFY now, and count it if so."""
        with self._lock:
            now = self._clock()
            if self._wake is None or self._budget_spent_until - now >= NOTIFY_BURST * NOTIFY_INTERVAL_S:
                return False
            self._spend_budget(now)
            return True

    def _spend_budget(self, now: float) -> None:
        self._budget_spent_until = max(self._budget_spent_until, now) + NOTIFY_INTERVAL_S

    def _claim_notify_slot(self) -> bool:
        """Return whether this write should send a NOTIFY, allowing at most one per ``NOTIFY_INTERVAL_S``."""
        with self._lock:
            now = self._clock()
            if self._wake is None or now - self._notified_at < NOTIFY_INTERVAL_S:
                return False
            self._notified_at = now
            self._spend_budget(now)
            return True

    def _after_write(self, notified: bool, wrote_any: bool) -> None:
        """After a write, record whether workers still need a NOTIFY to wake them.

        A NOTIFY sent in an application's transaction does not count, because it might be rolled back.
        """
        with self._lock:
            if wrote_any and self._wake is not None:
                self._notify_pending = not notified

    def _skipped_delay_s(self) -> float | None:
        """Return the seconds without a write after which to call :meth:`_send_skipped`, or None for never."""
        if self._notify_pending:
            return NOTIFY_INTERVAL_S
        delay_s = None if self._commit_watch is None else self._commit_watch.delay_s()
        return None if delay_s is None else max(delay_s, NOTIFY_INTERVAL_S)

    def _send_skipped(self) -> None:
        """Send one NOTIFY if work has been committed without one."""
        with self._lock:
            is_pending, self._notify_pending = self._notify_pending, False
        try:
            if is_pending and self._wake is not None:
                self._wake()
            elif self._commit_watch is None or not self._commit_watch.check():
                return
        except Exception as exc:
            _log.debug("could not notify workers: %s", exc)
        with self._lock:
            self._notified_at = self._clock()
            self._spend_budget(self._notified_at)

    # Requests blocked by other transactions.

    def _defer_blocked(self, pending: PendingWrite) -> None:
        """Move a request that is waiting for a lock to a separate thread, so that it does not delay others."""
        with self._lock:
            if self._blocked_executor is None:
                self._blocked_executor = DaemonExecutor(BLOCKED_WRITE_THREADS, "redrive-aside")
            self._blocked_count += 1
            self._blocked_keys.update(set(keys_of(pending.request)))
        try:
            self._blocked_executor.submit(self._retry_blocked, pending)
        except RuntimeError as exc:  # no thread could be started
            self._untrack_blocked(pending)
            pending.error = LedgerBusy(
                f"could not start a thread to wait for a conflicting transaction: {exc}", hint="try again"
            )
            self._deliver_results([pending])

    def _untrack_blocked(self, pending: PendingWrite) -> None:
        """Stop counting a request, and the IDs that it writes, as waiting for another transaction's lock."""
        with self._lock:
            self._blocked_count -= 1
            self._blocked_keys.subtract(set(keys_of(pending.request)))
            self._blocked_keys = +self._blocked_keys

    def _retry_blocked(self, pending: PendingWrite) -> None:
        """Retry a request that another transaction's lock has blocked, and pass the result to its caller.

        If it is still blocked, it is queued for another try until ``RETRY_TIMEOUT_S`` has passed.
        """
        # With more blocked requests than threads, wait only briefly: the next request may already be unblocked.
        brief = self._blocked_count > BLOCKED_WRITE_THREADS or pending.tries == 0
        pending.tries += 1
        is_overdue = time.monotonic() - pending.queued_at >= RETRY_TIMEOUT_S
        notify = self._claim_notify_slot()
        try:
            if not self._writer.write_aside(pending, notify, brief) and not is_overdue:
                assert self._blocked_executor is not None
                try:
                    self._blocked_executor.submit(self._retry_blocked, pending)
                except RuntimeError:  # the pool has shut down, so finish in this thread
                    self._retry_blocked(pending)
                return
        except BaseException as exc:
            pending.error = pending.error or exc
        self._untrack_blocked(pending)
        self._after_write(notify, pending.error is None)
        self._queue.put(None)
        self._deliver_results([pending])

    def _next_group(self) -> list[PendingWrite]:
        """Collect the next batch of requests that can share a statement.

        They must have the same type and caller, have no ID in common, and fit the size limits. A request that does not
        qualify is carried over to the next batch.
        """
        group: list[PendingWrite] = []
        keys: set[bytes] = set()
        carried_over, self._next_batch = self._next_batch, []
        item_count = byte_count = 0

        def try_add(pending: PendingWrite) -> bool:
            nonlocal item_count, byte_count
            write_request = pending.request
            first_request = group[0].request if group else write_request
            request_ids = set(keys_of(write_request))
            if self._blocked_keys and not request_ids.isdisjoint(self._blocked_keys):
                self._defer_blocked(pending)
                return True
            length = _payload_bytes(write_request)
            if (
                type(write_request) is not type(first_request)
                or (write_request.path, write_request.producer) != (first_request.path, first_request.producer)
                or not keys.isdisjoint(request_ids)
                or (
                    group
                    and (item_count + size(write_request) > MAX_BATCH_ITEMS or byte_count + length > MAX_BATCH_BYTES)
                )
            ):
                return False
            item_count += size(write_request)
            byte_count += length
            keys.update(request_ids)
            group.append(pending)
            return True

        for pending in carried_over:
            if not try_add(pending):
                self._next_batch.append(pending)
        while not self._next_batch:
            try:
                if group or self._closed:
                    request = self._queue.get_nowait()
                else:
                    request = self._queue.get(timeout=self._skipped_delay_s())
            except queue.Empty:
                if not (group or self._closed):
                    self._send_skipped()
                break
            if request is None:
                break
            if not try_add(request):
                self._next_batch.append(request)
        return group

    def _deliver_results(self, group: list[PendingWrite]) -> None:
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


def _payload_bytes(request: WriteRequest[Any]) -> int:
    parts: Sequence[Any] = request.items if isinstance(request, EnqueueRequest) else getattr(request, "events", ())
    return sum(len(part.payload or b"") for part in parts)
