"""Tells whether the current code works for the job whose context variables it has.

Context variables alone do not show that. A task or thread keeps those of the job that started it, although it may go on
to serve other jobs, and a pool's thread or process may have none. Code certainly works for a job or hook, its *owner*:

- in the owner's task, and in a task for which only the owner is waiting, as with ``gather`` or ``TaskGroup``;
- in a thread's call that such code has submitted together with its context variables, as ``to_thread`` does.

Any other task, thread or process that an owner starts or submits a call to has the owner :data:`UNKNOWN`. Code that has
nothing to do with an owner, such as a web request, has none.

A program started with ``subprocess`` learns only that its worker runs tenants' jobs, from an environment variable. All
of the worker's jobs share that variable, so it cannot name the tenant.
"""

import asyncio
import contextlib
import functools
import os
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from functools import partial
from typing import Any, Final
from weakref import WeakKeyDictionary

from redrive.process.running_job import RUNNING_JOB


class WorkOwner:
    """A context manager around one attempt or one call of a hook. ``tenant`` is None unless it is a customer's."""

    __slots__ = ("_tasks", "_token", "has_ended", "tenant")

    def __init__(self, tenant: str | None) -> None:
        self.tenant = tenant
        self.has_ended = False
        self._tasks: list[asyncio.Task[Any]] = []

    def __enter__(self) -> None:
        global _has_tenants
        if self.tenant is not None:
            _has_tenants = True
            _mark_subprocesses()
        self._token = _OWNER.set(self)
        adopt_task()

    def __exit__(self, *exc: object) -> None:
        self.has_ended = True
        self._tasks = []
        with contextlib.suppress(ValueError):  # an abandoned coroutine is finalized in another context
            _OWNER.reset(self._token)

    def call[T](self, function: Callable[[], T]) -> T:
        """Call a function as this owner, in a thread that has no task."""
        with self:
            return _call_for(self, function)

    def __reduce__(self) -> tuple[Any, ...]:
        return _owner_in_child_process, (_has_tenants,)

    def _is_waiting_for(self, task: asyncio.Task[Any]) -> bool:
        for own_task in self._tasks:
            # An eager task takes its first step inside the task that creates it.
            if own_task is task or (own_task.get_loop() is task.get_loop() and _is_running(own_task)):
                return True
        return self._is_only_waiter(asyncio.capture_call_graph(task, limit=0))

    def _is_only_waiter(self, graph: Any) -> bool:
        if graph.future in self._tasks:
            return True
        return bool(graph.awaited_by) and all(map(self._is_only_waiter, graph.awaited_by))


UNKNOWN: Final = WorkOwner(None)
_OWNER: Final[ContextVar[WorkOwner | None]] = ContextVar("redrive_owner", default=None)
_submitters: Final[WeakKeyDictionary[threading.Thread, WorkOwner | None]] = WeakKeyDictionary()
"""For a thread that runs calls from other code, the owner of that code."""
_has_tenants = False
_MARK_VARIABLE: Final = "_REDRIVE_TENANT_WORKER"
"""The process ID of the worker that has run a tenant's job. It is empty until then."""
UNMARKED: Final = {_MARK_VARIABLE: ""}
"""The environment for a worker's own child processes, which know the tenant of each job that they run."""
_workers: Final[list[None]] = []
"""One entry for each worker that is running in this process."""


def has_tenants() -> bool:
    """Return whether this process has run a customer's job or hook. Until it has, no work can cross tenants."""
    return _has_tenants


def current_owner() -> WorkOwner | None:
    """Return the owner that the current code certainly works for, :data:`UNKNOWN`, or None outside jobs and hooks."""
    owner, submitter = _OWNER.get(), _submitters.get(threading.current_thread())
    if owner is None:
        return None if submitter is None else UNKNOWN
    if owner is submitter or not _has_tenants:
        return owner
    task = _current_task()
    return owner if task is not None and owner._is_waiting_for(task) else UNKNOWN


def own_job() -> Any:
    """Return the running job's ``Context``, or None if there is none or the current code may be serving another job."""
    reference = RUNNING_JOB.get()
    return None if reference is None or (_has_tenants and current_owner() is UNKNOWN) else reference()


def adopt_task() -> None:
    """Count the current task as its owner's own, although the owner does not await it."""
    if (owner := _OWNER.get()) is not None and (task := _current_task()) is not None:
        owner._tasks.append(task)


def for_current_owner[T](function: Callable[[], T]) -> Callable[[], T]:
    """Wrap a call that another thread will run. It works for the current owner if it restores the context variables."""
    return partial(_call_for, current_owner(), function)


@contextlib.contextmanager
def sharing_running_threads() -> Iterator[None]:
    """Assume that jobs use the application's running threads, in a process that runs only a worker."""
    threads = set(threading.enumerate()) - {threading.current_thread(), threading.main_thread()}
    shared = [thread for thread in threads if not thread.name.startswith("redrive-")]
    _submitters.update(dict.fromkeys(shared, UNKNOWN))
    try:
        yield
    finally:
        for thread in shared:
            _submitters[thread] = None


@contextlib.contextmanager
def marking_subprocesses() -> Iterator[None]:
    """Let :func:`_mark_subprocesses` take effect while a worker runs, and undo it when the last worker stops."""
    _workers.append(None)
    # Add the variable before jobs run. Adding one is unsafe while other threads read the environment from C.
    os.environ.setdefault(_MARK_VARIABLE, "")
    try:
        yield
    finally:
        if len(_workers) == 1 and os.environ.get(_MARK_VARIABLE) in ("", str(os.getpid())):
            os.environ.pop(_MARK_VARIABLE, None)
        _workers.pop()


def _mark_subprocesses() -> None:
    """Mark the programs that this process starts from now on, and their descendants."""
    if _workers and not os.environ.get(_MARK_VARIABLE):
        os.environ[_MARK_VARIABLE] = str(os.getpid())


def is_marked_subprocess() -> bool:
    """Return whether this program is marked. A worker's own process is not, because it may also serve web requests."""
    return not _workers and bool(os.environ.get(_MARK_VARIABLE))


def track_threads_and_processes() -> None:
    """Wrap the standard library's ways to run code elsewhere, which otherwise leave no trace of their caller."""
    from concurrent.futures import ProcessPoolExecutor
    from multiprocessing.process import BaseProcess

    for cls, name, wrap in (
        (threading.Thread, "start", _tracked_start),
        (BaseProcess, "start", _tracked_start),
        (ThreadPoolExecutor, "submit", _tracked_submit),
        (ProcessPoolExecutor, "submit", _tracked_submit),
    ):
        if not hasattr(method := getattr(cls, name), "_is_tracked_by_redrive"):
            tracked: Any = functools.wraps(method)(wrap(method))
            tracked._is_tracked_by_redrive = True
            setattr(cls, name, tracked)


def _tracked_start(start: Callable[..., None]) -> Callable[..., None]:
    def tracked(self: Any, /, *args: Any, **kwargs: Any) -> None:
        if current_owner() is not None:
            self.run = partial(_run_as, UNKNOWN, self.run)
        start(self, *args, **kwargs)

    return tracked


def _tracked_submit(submit: Callable[..., Any]) -> Callable[..., Any]:
    def tracked(self: Any, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        interpreter_pool = getattr(sys.modules.get("concurrent.futures.interpreter"), "InterpreterPoolExecutor", ())
        if not isinstance(self, interpreter_pool):  # its calls would have to import redrive
            function = partial(_call_in_pool, current_owner(), function)
        return submit(self, function, *args, **kwargs)

    return tracked


def _run_as(owner: WorkOwner, run: Callable[[], object]) -> None:
    _OWNER.set(owner)
    run()


def _call_in_pool[T](submitter: WorkOwner | None, function: Callable[..., T], /, *args: Any, **kwargs: Any) -> T:
    # The pool's thread or process may have the context variables of the job that caused its start.
    _OWNER.set(None)
    RUNNING_JOB.set(None)
    return _call_for(submitter, partial(function, *args, **kwargs))


def _call_for[T](submitter: WorkOwner | None, function: Callable[[], T]) -> T:
    thread = threading.current_thread()
    previous, _submitters[thread] = _submitters.get(thread), submitter
    try:
        return function()
    finally:
        _submitters[thread] = previous


def _owner_in_child_process(parent_has_tenants: bool) -> WorkOwner:
    global _has_tenants
    _has_tenants = _has_tenants or parent_has_tenants
    track_threads_and_processes()
    return UNKNOWN


def _current_task() -> asyncio.Task[Any] | None:
    return None if asyncio._get_running_loop() is None else asyncio.current_task()


def _is_running(task: asyncio.Task[Any]) -> bool:
    return bool(getattr(task.get_coro(), "cr_running", False))
