"""Daemon threads and executors. Unlike ``ThreadPoolExecutor`` threads, they do not block process exit."""

import asyncio
import contextlib
import contextvars
import os
import queue
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any, ClassVar, NamedTuple

from redrive.process.ownership import for_current_owner
from redrive.process.running_job import RUNNING_JOB
from redrive.process.thread_handle import ThreadHandle


class _LoopFuture:
    """Completes an asyncio future from another thread. It has the methods of ``Future`` that the executor calls."""

    __slots__ = ("future",)

    def __init__(self, future: asyncio.Future[Any]) -> None:
        self.future = future

    def set_running_or_notify_cancel(self) -> bool:
        return not self.future.cancelled()

    def set_result(self, result: object) -> None:
        self._call_in_loop(self.future.set_result, result)

    def set_exception(self, exc: BaseException) -> None:
        if isinstance(exc, StopIteration):  # an asyncio future rejects it, and would never complete
            exc = RuntimeError(repr(exc))
        self._call_in_loop(self.future.set_exception, exc)

    def cancel(self) -> None:
        self._call_in_loop(self.future.cancel, None)

    def _call_in_loop(self, method: Callable[[Any], object], value: object) -> None:
        try:
            self.future.get_loop().call_soon_threadsafe(self._complete, method, value)
        except RuntimeError:  # the event loop is closed
            pass

    def _complete(self, method: Callable[[Any], object], value: object) -> None:
        if not self.future.done():
            method(value)


_Item = tuple["Future[Any] | _LoopFuture", Callable[[], Any], Callable[[], Any] | None]
"""A call's future, its function, and the value of ``RUNNING_JOB`` where it was submitted."""
_job_calls: dict[ThreadHandle, tuple[DaemonExecutor, Future[Any] | _LoopFuture, Callable[[], Any]]] = {}


class JobCall(NamedTuple):
    """A call of application code that a pool thread is running for a job."""

    thread: ThreadHandle
    executor: DaemonExecutor
    future: Future[Any] | _LoopFuture
    job: Callable[[], Any]
    """A weak reference to the job's ``Context``."""

    @property
    def is_running(self) -> bool:
        """Whether the call has not returned yet."""
        return self.future in _job_calls.get(self.thread, ())

    def abandon(self) -> None:
        """Give the pool another thread, and keep its shutdown from waiting for this one."""
        self.executor._replace(self.future, lambda: self.is_running)


def job_calls() -> list[JobCall]:
    """Return the calls that this process's pools are running for jobs. Thread-safe."""
    return [JobCall(thread, *call) for thread, call in _job_calls.copy().items()]


def start_thread(function: Callable[[], object], name: str) -> threading.Thread:
    """Start ``function`` in a daemon thread and return the running thread.

    Raise :class:`RuntimeError` if no thread can be started, for example at a container's PID limit. Callers therefore
    never store, and wait forever for, a thread that failed to start.
    """
    thread = threading.Thread(target=function, name=name, daemon=True)
    contextvars.Context().run(thread.start)  # the thread may outlive the job or request that causes its start
    return thread


class DaemonExecutor(ThreadPoolExecutor):
    """A pool of up to ``limit`` daemon threads, started on demand and reused.

    It subclasses ``ThreadPoolExecutor`` only because ``asyncio`` requires that of a default executor.
    """

    runs_application_code: ClassVar[bool] = False
    """Whether :func:`job_calls` lists this pool's calls."""

    def __init__(self, limit: int, name: str) -> None:
        super().__init__(limit, name)
        self._limit = limit
        self._name = name
        self._queue: queue.SimpleQueue[_Item | None] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._started_threads: list[threading.Thread] = []
        self._replaced: set[Future[Any] | _LoopFuture] = set()
        """Stuck calls whose thread has been replaced. That thread exits when its call returns."""
        self._idle_count = 0
        self._is_shut_down = False

    def submit[**P, T](self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Schedule ``function`` on the next free thread. The future can be cancelled until the call starts.

        Raise :class:`RuntimeError` after :meth:`shutdown`, or if the pool is empty and no thread can be started.
        """
        future: Future[T] = Future()
        self._put((future, for_current_owner(partial(function, *args, **kwargs)), RUNNING_JOB.get()))
        return future

    def start[T](self, function: Callable[[], T]) -> asyncio.Future[T]:
        """Schedule ``function`` as :meth:`submit` does, and return a future of the running event loop.

        This costs much less than ``run_in_executor``. Cancelling the future skips a call that is still queued.
        """
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._put((_LoopFuture(future), for_current_owner(function), RUNNING_JOB.get()))
        return future

    def _put(self, item: _Item) -> None:
        with self._lock:
            if self._is_shut_down:
                raise RuntimeError("cannot schedule new futures after shutdown")
            if self._idle_count:
                self._idle_count -= 1
            elif len(self._started_threads) < self._limit:
                try:
                    self._started_threads.append(
                        start_thread(self._run_thread, f"{self._name}-{len(self._started_threads) + 1}")
                    )
                except RuntimeError:
                    if not self._started_threads:
                        raise
                    # An existing thread will run the call, as if the pool were full.
            # Queue last, so that the call never runs if this method raises.
            self._queue.put(item)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Stop accepting calls. Threads exit when their work is finished."""
        with self._lock:
            self._is_shut_down = True
            # Checking empty() first would race with a thread that takes the last item.
            with contextlib.suppress(queue.Empty):
                while cancel_futures:
                    item = self._queue.get_nowait()
                    if item is not None:
                        item[0].cancel()
            for _ in self._started_threads:
                self._queue.put(None)
        if wait:
            for thread in self._started_threads:
                thread.join()

    def replace(self, stuck: Future[Any]) -> None:
        """Start a thread in place of the one running ``stuck``, which ends when that call returns."""
        self._replace(stuck, lambda: not stuck.done())

    def _replace(self, stuck: Future[Any] | _LoopFuture, is_running: Callable[[], bool]) -> None:
        with self._lock, contextlib.suppress(RuntimeError):  # no thread can be started: keep the old one
            if is_running() and not (self._is_shut_down or stuck in self._replaced):
                self._started_threads.append(
                    start_thread(self._run_thread, f"{self._name}-{len(self._started_threads) + 1}")
                )
                self._replaced.add(stuck)
                self._limit += 1
                # The new thread is idle unless a call is already queued for it.
                self._idle_count += self._queue.empty()

    @contextlib.contextmanager
    def _listed_call(self, job: Any) -> Iterator[None]:
        """Make :func:`job_calls` list a thread outside the pool during the block."""
        handle = ThreadHandle()
        _job_calls[handle] = self, Future(), job
        try:
            yield
        finally:
            _job_calls.pop(handle, None)

    def _run_thread(self) -> None:
        handle = ThreadHandle() if self.runs_application_code else None
        while (item := self._queue.get()) is not None:
            future, function, job = item
            if handle is not None and job is not None:
                _job_calls[handle] = self, future, job
            if future.set_running_or_notify_cancel():
                try:
                    result = function()
                except BaseException as exc:
                    future.set_exception(exc)
                else:
                    future.set_result(result)
                    del result
            if handle is not None:
                _job_calls.pop(handle, None)
            # A waiting thread must not keep the last payload alive.
            del item, function
            with self._lock:
                if future in self._replaced and not self._is_shut_down:
                    self._replaced.remove(future)
                    self._started_threads.remove(threading.current_thread())
                    self._limit -= 1
                    return
                if self._queue.empty():
                    self._idle_count += 1
            del future


class Threads(DaemonExecutor):
    """The daemon threads of sync handlers, so that a hung handler cannot prevent a drained process from exiting."""

    runs_application_code = True

    def close(self) -> None:
        """Cancel queued calls without waiting for running ones."""
        self.shutdown(wait=False, cancel_futures=True)


class LoopThreads(DaemonExecutor):
    """The event loop's default executor, used by ``asyncio.to_thread`` and ``run_in_executor(None, ...)``.

    The standard executor waits indefinitely at loop shutdown and process exit. This one waits ``patience_s`` seconds.
    """

    runs_application_code = True

    def __init__(self) -> None:
        super().__init__(min(32, (os.cpu_count() or 1) + 4), "redrive-asyncio")  # Python's default pool size
        self.patience_s = 0.0
        """Seconds that :meth:`shutdown` waits for running threads."""

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Wait up to ``patience_s`` seconds for the threads, then cancel calls that have not started."""
        super().shutdown(wait=False, cancel_futures=cancel_futures)
        if wait:
            deadline = time.monotonic() + self.patience_s
            abandoned = {call.thread.ident for call in job_calls() if call.future in self._replaced}
            for thread in self._started_threads:
                if thread.ident not in abandoned:
                    thread.join(max(0.0, deadline - time.monotonic()))
            super().shutdown(wait=False, cancel_futures=True)


async def to_daemon_thread[**P, T](function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
    """Run ``function`` in a new daemon thread, because stuck handlers may occupy the whole default executor."""
    executor = DaemonExecutor(1, f"redrive-{getattr(function, '__name__', 'call')}")
    try:
        context = contextvars.copy_context()
        call = partial(context.run, partial(function, *args, **kwargs))
        return await asyncio.get_running_loop().run_in_executor(executor, call)
    finally:
        executor.shutdown(wait=False)


def call_within(seconds: float | None, function: Callable[[], object]) -> None:
    """Call a blocking function and wait up to ``seconds`` for it, or indefinitely if ``seconds`` is None."""
    if seconds is None:
        function()
        return
    start_thread(function, "redrive-call").join(seconds)


class IdleTimer:
    """Calls a function in a daemon thread after a delay, so that an unused pool can close its connections."""

    def __init__(self) -> None:
        self._pending_pid: int | None = None
        """The process in which a call is pending. A forked child must start its own timer."""

    def start(self, delay_s: float, expire: Callable[[], None]) -> None:
        """Schedule a call, unless one is pending. ``expire`` must be thread-safe, and can restart the timer."""
        if self._pending_pid != (pid := os.getpid()):
            self._pending_pid = pid
            try:
                start_thread(partial(self._run, delay_s, expire, pid), "redrive-idle")
            except RuntimeError:  # no thread is available, so the next call tries again
                self._pending_pid = None

    def _run(self, delay_s: float, expire: Callable[[], None], pid: int) -> None:
        threading.Event().wait(delay_s)  # an application's tests may have replaced time.sleep
        if os.getpid() == pid:  # gevent's threads survive a fork
            self._pending_pid = None
            expire()
