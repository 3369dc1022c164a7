"""Gives each job and hook its own Django database session.

Django keeps a ``DatabaseWrapper`` per thread and database, on which libraries such as django-tenants store the tenant.
A job therefore never shares a thread, and its wrappers are discarded when it ends. Async code makes its queries through
``sync_to_async``, so each async job borrows a query thread for those calls.

This module never imports Django. It acts only if the application has already done so.
"""

import asyncio
import contextlib
import logging
import os
import sys
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Executor, Future
from functools import partial
from typing import Any, Final

lazy from asgiref.sync import SyncToAsync, ThreadSensitiveContext

from redrive.process.threads import DaemonExecutor, LoopThreads
from redrive.process.unix import IS_UNIX
from redrive.worker.context import HANDLER
from redrive.worker.scopes.django_limit import MAX_SESSIONS, Permit, SessionLimit, WaitClock
from redrive.worker.scopes.django_reuse import close_idle_connections, enable_reuse, keep_connection

_DEFAULT_POOL_SIZE: Final = 4
"""The size of a psycopg pool that sets neither ``min_size`` nor ``max_size``."""
_VERSION_PROPERTIES: Final = ("pg_version", "mysql_server_data", "oracle_version")
"""Cached properties that pass to the next wrapper, because Django would open a connection only to read them."""
_NO_CLEANUP: Final = contextlib.nullcontext()
_log = logging.getLogger("redrive.jobs")


class _ThreadState(threading.local):
    is_in_job = False
    permit: Permit | None = None
    """Set in a query thread."""


_thread_state: Final = _ThreadState()
_server_versions: Final[defaultdict[str, dict[str, Any]]] = defaultdict(dict)
_limit: Final = SessionLimit()
_query_threads: Final[set[_QueryThread]] = set()
_free_threads: Final[list[_QueryThread]] = []
_executors: Final[dict[int, _JobExecutor]] = {}
"""The executors of the running attempts, by the ``id`` of their lease guards."""
_patch_lock: Final = threading.Lock()
if IS_UNIX:
    for _forget in (_limit.reset, _query_threads.clear, _free_threads.clear):
        os.register_at_fork(after_in_child=_forget)


@contextlib.contextmanager
def fresh_connections(*, thread_ends: bool = False) -> Iterator[None]:
    """Give a block of sync code its own session. Set ``thread_ends`` to close its persistent connections too."""
    _begin_session()
    try:
        yield
    finally:
        _end_session(close_all=thread_ends)


def fresh_async_connections(guard: object = None) -> contextlib.AbstractContextManager[None]:
    """Give the ``sync_to_async`` calls of a block their own thread and session. ``guard`` identifies a job attempt."""
    return _NO_CLEANUP if _connections() is None else _borrowing_thread(guard)


def exclude_session_waits(guard: object, timeout: asyncio.Timeout) -> None:
    """Pause ``timeout`` while an attempt waits for a session, as a sync job's wait for a thread does not count."""
    if (executor := _executors.get(id(guard))) is not None:
        executor.waits.timeout = timeout


def session_wait_s(guard: object) -> float:
    """Return the seconds that an attempt has waited for a session. Thread-safe."""
    return 0.0 if (executor := _executors.get(id(guard))) is None else executor.waits.total_s


def close_async_connections() -> None:
    """Close the connections that async code has left open, including persistent ones. Blocks."""
    for executor in (SyncToAsync.single_thread_executor, *_query_threads):
        executor.submit(_connections().close_all).result()
    close_idle_connections()


def forget_cache_clients() -> None:
    """Discard the cache clients from start-up, which all jobs would inherit. Memcached's are not thread-safe."""
    if (caches := getattr(sys.modules.get("django.core.cache"), "caches", None)) is not None:
        caches._connections = sys.modules["asgiref.local"].Local()


class FreshLoopThreads(LoopThreads):
    """The event loop's default executor. All jobs share its threads, so each call has its own session."""

    def submit[**P, T](self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        def call() -> T:
            with fresh_connections():
                return function(*args, **kwargs)

        return super().submit(call)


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
    settings = getattr(sys.modules.get("django.conf"), "settings", None)  # another thread may be importing it
    is_configured = settings is not None and settings.configured
    return getattr(sys.modules.get("django.db"), "connections", None) if is_configured else None


def _begin_session(permit: Permit | None = None) -> None:
    """Adapt the wrappers that this thread creates from now on. A job that creates none needs no cleanup."""
    _thread_state.is_in_job, _thread_state.permit = True, permit
    if (connections := _connections()) is not None and not hasattr(connections, "_is_patched_by_redrive"):
        with _patch_lock:
            if not hasattr(connections, "_is_patched_by_redrive"):
                connections.create_connection = partial(_create_wrapper, connections.create_connection)
                connections._is_patched_by_redrive = True
    set_prefix = getattr(sys.modules.get("django.urls"), "set_script_prefix", None)
    if set_prefix and connections is not None and (prefix := sys.modules["django.conf"].settings.FORCE_SCRIPT_NAME):
        set_prefix(prefix)  # django.setup() sets it only in its own thread


def _create_wrapper(create: Callable[[str], Any], alias: str) -> Any:
    wrapper = create(alias)
    if _thread_state.is_in_job:
        vars(wrapper).update(_server_versions[alias])
        enable_reuse(wrapper)
    if _thread_state.permit is not None:
        wrapper.connect = partial(_connect_with_permit, wrapper.connect)
        wrapper.close = partial(_close_and_release_permit, wrapper.close)
    return wrapper


def _connect_with_permit(connect: Callable[[], None]) -> None:
    if _thread_state.permit is not None:
        _limit.acquire(_thread_state.permit)
    connect()


def _close_and_release_permit(close: Callable[[], None]) -> None:
    close()
    wrappers = _connections().all(initialized_only=True)
    if _thread_state.permit is not None and all(wrapper.connection is None for wrapper in wrappers):
        _limit.release(_thread_state.permit)


def _end_session(*, close_all: bool = False) -> None:
    """Discard this thread's wrappers, and reset or close their connections."""
    _thread_state.is_in_job, _thread_state.permit = False, None
    if (connections := _connections()) is None:
        return
    for alias in list(connections):
        try:
            if (wrapper := getattr(connections._connections, alias, None)) is None or _is_lent_by_test(wrapper):
                continue
            wrapper.queries_log.clear()
            if wrapper.vendor == "sqlite" and wrapper.is_in_memory_db() and not wrapper.in_atomic_block:
                continue  # the database would be lost with its connection
            del connections[alias]
            cached = vars(wrapper)
            _server_versions[alias].update({name: cached[name] for name in _VERSION_PROPERTIES if name in cached})
            if not close_all:
                keep_connection(wrapper)
            wrapper.close()
        except Exception as exc:  # cleanup must not mask the handler's outcome
            _log.warning("could not close a connection of DATABASES[%r]", alias, exc_info=exc)


def _is_lent_by_test(wrapper: Any) -> bool:
    """Return whether a ``TestCase`` has shared this wrapper, so that jobs see its uncommitted rows."""
    is_from_other_thread = wrapper._thread_ident != threading.get_ident()
    return bool(wrapper.allow_thread_sharing and (wrapper.in_atomic_block or is_from_other_thread))


@contextlib.contextmanager
def _borrowing_thread(guard: object) -> Iterator[None]:
    """Run the block's ``sync_to_async`` calls in a query thread, instead of asgiref's single shared thread."""
    # ThreadSensitiveContext accepts an executor only in recent versions of asgiref, and then rejects calls from tasks
    # that outlive the block.
    context = ThreadSensitiveContext()  # type: ignore[no-untyped-call,unused-ignore]
    executor = _executors[id(guard)] = _JobExecutor()
    SyncToAsync.context_to_thread_executor[context] = executor  # type: ignore[assignment,unused-ignore]
    token = SyncToAsync.thread_sensitive_context.set(context)
    try:
        yield
    finally:
        _executors.pop(id(guard), None)
        executor.release()
        with contextlib.suppress(ValueError):  # an abandoned coroutine is finalized in another context
            SyncToAsync.thread_sensitive_context.reset(token)


class _QueryThread(DaemonExecutor):
    """A thread that runs the ``sync_to_async`` calls of one job at a time."""

    runs_application_code = True
    _permit: Permit

    @classmethod
    def borrow(cls, permit: Permit) -> _QueryThread:
        """Begin a session in a free or new thread."""
        try:
            thread = _free_threads.pop()
        except IndexError:
            thread = cls(1, "redrive-django")
        thread._permit = permit
        thread.submit(_begin_session, permit)
        _query_threads.add(thread)
        return thread

    def release(self) -> None:
        """Queue the end of the session without waiting, because a job that timed out may have left a query running."""

        def finish() -> None:
            _end_session()
            _limit.release(self._permit)
            _free_threads.append(self)

        _limit.cancel(self._permit)
        self.submit(finish)

    def _replace(self, stuck: object, is_running: Callable[[], bool]) -> None:
        """Stop counting an interrupted job's session. Start no other thread, because only this one can end it."""
        permit = self._permit
        if is_running():
            _limit.cancel(permit)
            _limit.release(permit)


class _JobExecutor(Executor):
    """Runs one job's ``sync_to_async`` calls. It borrows a query thread on first use, since many jobs need none."""

    def __init__(self) -> None:
        self.waits = WaitClock()
        self._thread: _QueryThread | None = None
        self._late_executors: dict[asyncio.Task[Any], _JobExecutor] | None = None
        """Once the job has ended, the executors of the tasks that have outlived it."""

    def submit[**P, T](self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Run a call in the job's session. A task that outlives the job continues in a session of its own."""
        if (late_executors := self._late_executors) is not None:
            task = asyncio.current_task()
            assert task is not None
            if task not in late_executors:
                late_executors[task] = _JobExecutor()
                task.add_done_callback(lambda task: late_executors.pop(task).release())
            return late_executors[task].submit(function, *args, **kwargs)
        if self._thread is None:
            pooled = [database for database in _connections().settings.values() if pool_options(database) is not None]
            ceiling = min((pool_size(database) or _DEFAULT_POOL_SIZE for database in pooled), default=MAX_SESSIONS)
            on_wait = partial(self.waits.set_waiting, asyncio.get_running_loop())
            self._thread = _QueryThread.borrow(Permit(HANDLER.get(), ceiling, on_wait))
        return self._thread.submit(function, *args, **kwargs)

    def release(self) -> None:
        """Mark the job as ended, and return its thread if it borrowed one."""
        # The timeout refers to the job's task, whose context would keep this executor in asgiref's weak dictionary.
        self._late_executors, self.waits.timeout = {}, None
        if self._thread is not None:
            self._thread.release()
