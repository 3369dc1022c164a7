"""Django connection cleanup around jobs and hooks, which Django itself performs only around HTTP requests.

Django's connections belong to threads. Sync code is cleaned up in its own thread. Async code makes its queries through
``sync_to_async``, so each job borrows a query thread for those calls and is cleaned up there.

This module never imports Django. It acts only if the application has already done so.
"""

from __future__ import annotations

import contextlib
import logging
import os
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Executor, Future
from typing import Any, Final, ParamSpec, TypeVar

from redrive.process.threads import DaemonExecutor
from redrive.process.unix import IS_UNIX
from redrive.worker.settings import SYNC_HANDLER_SLOTS

P = ParamSpec("P")
T = TypeVar("T")

MAX_QUERY_THREADS: Final = int(SYNC_HANDLER_SLOTS)
"""Further async jobs share a query thread, so that a worker with many slots does not open a connection for each."""
_DEFAULT_POOL_SIZE: Final = 4
"""The size of a psycopg pool that sets neither ``min_size`` nor ``max_size``."""
_NO_CLEANUP: Final = contextlib.nullcontext()
_log = logging.getLogger("redrive.jobs")


@contextlib.contextmanager
def fresh_connections(*, thread_ends: bool = False) -> Iterator[None]:
    """Clean up this thread's connections before and after a block of sync code.

    Set ``thread_ends`` if the thread will not be reused, to close persistent connections too.
    """
    _clean_up()
    try:
        yield
    finally:
        _clean_up(close_all=thread_ends)


def fresh_async_connections() -> contextlib.AbstractContextManager[None]:
    """Give the ``sync_to_async`` calls of a block their own thread, and clean up its connections before and after."""
    return _NO_CLEANUP if _connections() is None else _borrowing_thread()


def close_async_connections() -> None:
    """Close the connections that async code has left open, including persistent ones. Blocks."""
    from asgiref.sync import SyncToAsync

    for executor in (SyncToAsync.single_thread_executor, *_query_threads.all()):
        executor.submit(_connections().close_all).result()


def pool_options(database: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return the pool options in an entry of ``DATABASES``, or None if it has no pool."""
    options = database.get("OPTIONS", {}).get("pool")
    if not options:
        return None
    return options if isinstance(options, Mapping) else {}


def pool_size(database: Mapping[str, Any]) -> int | None:
    """Return the maximum pool size in an entry of ``DATABASES``, or None if it does not set one."""
    options = pool_options(database) or {}
    size: int | None = options.get("max_size") or options.get("min_size")
    return size


def _connections() -> Any:
    """Return ``django.db.connections`` if Django is loaded and configured, otherwise None."""
    conf = sys.modules.get("django.conf")
    is_configured = conf is not None and conf.settings.configured
    return getattr(sys.modules.get("django.db"), "connections", None) if is_configured else None


def _clean_up(*, is_shared: bool = False, close_all: bool = False) -> None:
    """Empty this thread's query logs, and close its broken, expired and pooled connections.

    In a thread that ``is_shared``, working connections stay open, because another job may be reading from a cursor.
    """
    if (connections := _connections()) is None:
        return
    try:
        for connection in connections.all(initialized_only=True):
            if connection.in_atomic_block and connection.allow_thread_sharing:
                continue  # a TestCase has lent its connection
            connection.queries_log.clear()
            if is_shared:
                if not (connection.in_atomic_block or connection.is_usable()):
                    connection.close()
            elif close_all or connection.in_atomic_block:
                del connections[connection.alias]  # after close(), an unfinished atomic() block would reject queries
                connection.close()
            else:
                connection.close_if_unusable_or_obsolete()
    except Exception as exc:  # cleanup must not block the handler or mask its outcome
        _log.warning("could not close a Django database connection", exc_info=exc)


@contextlib.contextmanager
def _borrowing_thread() -> Iterator[None]:
    """Run the block's ``sync_to_async`` calls in a thread from our pool, instead of asgiref's single shared thread."""
    from asgiref.sync import SyncToAsync, ThreadSensitiveContext

    # ThreadSensitiveContext accepts an executor only in recent versions of asgiref, and then rejects calls from tasks
    # that outlive the block.
    context = ThreadSensitiveContext()  # type: ignore[no-untyped-call,unused-ignore]
    executor = _JobExecutor(SyncToAsync.single_thread_executor)
    SyncToAsync.context_to_thread_executor[context] = executor  # type: ignore[assignment,unused-ignore]
    token = SyncToAsync.thread_sensitive_context.set(context)
    try:
        yield
    finally:
        executor.release()
        with contextlib.suppress(ValueError):  # an abandoned coroutine is finalized in another context
            SyncToAsync.thread_sensitive_context.reset(token)


class _QueryThread(DaemonExecutor):
    """A thread that runs the ``sync_to_async`` calls of the jobs in ``borrowers``, in order."""

    runs_application_code = True

    def __init__(self) -> None:
        super().__init__(1, "redrive-django")
        self.borrowers: set[object] = set()
        """The executors of the jobs that are using this thread."""

    def lend(self, borrower: object) -> None:
        """Assign this thread to a job, and queue a cleanup of stale database connections before its first call."""
        self.submit(lambda: _clean_up(is_shared=bool(self.borrowers - {borrower})))
        self.borrowers.add(borrower)

    def release(self, borrower: object) -> None:
        """Queue the cleanup without waiting, because a job that timed out may have left a query running."""

        def finish() -> None:
            _clean_up(is_shared=len(self.borrowers) > 1)
            self.borrowers.remove(borrower)

        self.submit(finish)


class _QueryThreads:
    """This process's query threads. They are reused, so that ``CONN_MAX_AGE`` can keep connections open."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._lock = threading.Lock()
        self._threads: list[_QueryThread] = []

    def all(self) -> list[_QueryThread]:
        return self._threads.copy()

    def lend(self, borrower: object) -> _QueryThread:
        """Lend a free or new thread if the limits allow it, and otherwise the least busy one."""
        pooled = [database for database in _connections().settings.values() if pool_options(database) is not None]
        limit = min([MAX_QUERY_THREADS, *(pool_size(database) or _DEFAULT_POOL_SIZE for database in pooled)])
        with self._lock:
            if len(self._threads) < limit and all(thread.borrowers for thread in self._threads):
                self._threads.append(_QueryThread())
            thread = min(self._threads, key=lambda thread: len(thread.borrowers))
            thread.lend(borrower)
            return thread


_query_threads: Final = _QueryThreads()
if IS_UNIX:
    os.register_at_fork(after_in_child=_query_threads.reset)


class _JobExecutor(Executor):
    """Runs one job's ``sync_to_async`` calls. It borrows a query thread on first use, since many jobs need none.

    Calls from tasks that outlive the job go to ``fallback``.
    """

    def __init__(self, fallback: Executor) -> None:
        self._fallback = fallback
        """Runs the calls that are made after the job has ended."""
        self._thread: _QueryThread | None = None
        self._is_released = False
        """Whether the job has ended and given its thread back."""

    def submit(self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Run a call in the job's thread, borrowing one on first use. After the job has ended, use the fallback."""
        if self._is_released:
            return self._fallback.submit(function, *args, **kwargs)
        self._thread = self._thread or _query_threads.lend(self)
        return self._thread.submit(function, *args, **kwargs)

    def release(self) -> None:
        """Mark the job as ended, and return its thread to the pool if it borrowed one."""
        self._is_released = True
        if self._thread is not None:
            self._thread.release(self)
