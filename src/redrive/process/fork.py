"""Fork safety. A forked child has only one thread and cannot use the other threads' locks or connections.

A fork waits until no other thread is inside :data:`FORK_LOCK` or is importing one of redrive's modules. Objects that
own threads, connections or locks register a reset method with :func:`register_after_fork`.
"""

import _thread
import concurrent.futures.thread  # noqa: F401 - registers its fork hooks before the first fork
import contextlib
import os
import select
import sys
import time
from collections.abc import Callable
from concurrent.futures import Future
from importlib import _bootstrap
from typing import Any, Final, Protocol
from weakref import WeakKeyDictionary

from redrive.errors import LedgerError
from redrive.process.greenlets import is_patched, unpatched
from redrive.process.unix import IS_UNIX

FORK_TIMEOUT_S: Final = 10.0
"""Seconds that a fork waits for other threads to leave :data:`FORK_LOCK`."""
_POLL_S: Final = 1.0
_LOCK_POLL_S: Final = 0.001
_CHILD_WAIT_MS: Final = 1000
"""Milliseconds that the parent waits for the child's fork hooks to finish."""
_inherited_objects: list[object] = []
_current_pid = os.getpid()
_module_locks: Final[dict[str, Any]] = vars(_bootstrap)["_module_locks"]
_get_ident: Final[Callable[[], int]] = unpatched("_thread", "get_ident")
_sleep: Final[Callable[[float], None]] = unpatched("time", "sleep")
_close: Final[Callable[[int], None]] = unpatched("os", "close")


class _Socket(Protocol):
    def fileno(self) -> int: ...


class _CallbackRegistry:
    """A registry of one callback per object that does not keep the objects alive."""

    def __init__(self) -> None:
        self._methods: WeakKeyDictionary[object, Callable[[Any], object]] = WeakKeyDictionary()

    def add[T](self, owner: T, method: Callable[[T], object]) -> None:
        self._methods[owner] = method

    def call(self) -> list[object]:
        owners = [reference() for reference in self._methods.keyrefs()]  # another thread may add one meanwhile
        return [self._methods[owner](owner) for owner in owners if owner is not None]


class ForkLock:
    """A reentrant shared lock that delays forks. Use ``with FORK_LOCK`` around code that a fork must not interrupt.

    It tracks and blocks system threads, never greenlets. gevent forks for every subprocess, and loses the child's exit
    status if another greenlet runs during the fork.
    """

    def __init__(self) -> None:
        self._mutex = _thread.RLock()  # reentrant, because a signal handler may fork at any point
        self._depth_by_thread: dict[int, int] = {}
        """Nesting depth by thread ID."""
        self._forking_thread: int | None = None
        """The thread that is about to fork. Other threads cannot enter until it has forked."""
        self._forked_while_held = False
        """Whether this process was forked after the wait timed out, with another thread still inside."""
        self._child_ready_pipes: list[tuple[int, int] | None] = []
        """For each fork in progress, a pipe that the child closes after its fork hooks, if the parent waits for it."""
        self.before_forks = _CallbackRegistry()
        """Callbacks run before a fork, once all other threads have left."""
        self.open_sqlite_checks = _CallbackRegistry()
        """Callbacks that return whether the child will inherit an open SQLite database."""

    def __enter__(self) -> None:
        thread_id = _get_ident()
        while True:
            with self._mutex:
                if self._forked_while_held:
                    raise LedgerError(
                        f"this process was forked while another thread used the ledger for over {FORK_TIMEOUT_S:.0f} s",
                        hint="start the process with subprocess or multiprocessing's spawn or forkserver method",
                    )
                if self._forking_thread in (None, thread_id) or thread_id in self._depth_by_thread:
                    self._depth_by_thread[thread_id] = self._depth_by_thread.get(thread_id, 0) + 1
                    return
            _sleep(_LOCK_POLL_S)

    def __exit__(self, *exc: object) -> None:
        thread_id = _get_ident()
        with self._mutex:
            if depth := self._depth_by_thread.pop(thread_id) - 1:
                self._depth_by_thread[thread_id] = depth

    def close(self) -> None:
        """Before a fork, stop other threads from acquiring this lock and wait for its holders to release it."""
        thread_id = _get_ident()
        while not self._begin_fork(thread_id):
            _sleep(_LOCK_POLL_S)
        deadline = time.monotonic() + FORK_TIMEOUT_S
        while (self._is_held_by_others(thread_id) or _imports_in_other_threads()) and time.monotonic() < deadline:
            _sleep(_LOCK_POLL_S)
        if not self._is_held_by_others(thread_id):
            self.before_forks.call()
        pipe = None
        if any(self.open_sqlite_checks.call()):
            with contextlib.suppress(OSError):  # out of file descriptors: do not wait for the child
                pipe = os.pipe()
        self._child_ready_pipes.append(pipe)

    def _begin_fork(self, thread_id: int) -> bool:
        """Record that a thread is about to fork. Return False if another thread is forking."""
        with self._mutex:
            if self._forking_thread is None:
                self._forking_thread = thread_id
            return self._forking_thread == thread_id  # a signal handler may fork during a fork

    def _is_held_by_others(self, thread_id: int) -> bool:
        with self._mutex:
            return bool(self._depth_by_thread.keys() - {thread_id})

    def open(self) -> None:
        """After a fork, let the parent's threads acquire this lock again."""
        try:
            self._wait_for_child()
        finally:
            self._forking_thread = None

    def _wait_for_child(self) -> None:
        """Wait until the child has acquired the locks for its inherited SQLite connections, if it has any.

        Until then, closing the parent's last connection would delete the write-ahead log.
        """
        if self._child_ready_pipes and (pipe := self._child_ready_pipes.pop()):
            read_fd, write_fd = pipe
            _close(write_fd)
            try:
                poller = unpatched("select", "poll")()
                poller.register(read_fd, select.POLLIN)
                poller.poll(_CHILD_WAIT_MS)
            finally:
                _close(read_fd)

    def reset_after_fork(self) -> None:
        """Reset the lock in the child after a fork."""
        thread_id = _get_ident()
        self._mutex = _thread.RLock()
        self._forking_thread = None
        self._forked_while_held = self._forked_while_held or self._is_held_by_others(thread_id)
        self._depth_by_thread = (
            {thread_id: self._depth_by_thread[thread_id]} if thread_id in self._depth_by_thread else {}
        )

    def signal_child_ready(self) -> None:
        """Signal to the parent that the child's fork hooks have finished."""
        while self._child_ready_pipes:
            for fd in self._child_ready_pipes.pop() or ():
                _close(fd)


FORK_LOCK: Final = ForkLock()
_child_callbacks: Final = _CallbackRegistry()


def register_after_fork[T](owner: T, begin_anew: Callable[[T], None]) -> None:
    """Register ``begin_anew(owner)`` to run at the start of each forked child, for as long as ``owner`` exists."""
    _child_callbacks.add(owner, begin_anew)


def detach(sock: _Socket) -> None:
    """Disconnect a forked child from an inherited socket, without affecting the parent or the peer.

    The descriptor is redirected to ``/dev/null`` rather than closed, because its owner will close that number later.
    """
    if sock.fileno() >= 0:
        devnull_fd = os.open(os.devnull, os.O_RDWR)
        os.dup2(devnull_fd, sock.fileno(), inheritable=False)
        _close(devnull_fd)


def check() -> None:
    """Run the child hooks if the process was forked without Python's knowledge, as some application servers do."""
    if os.getpid() != _current_pid:
        _after_fork_in_child()


def is_forked_child() -> bool:
    """Return whether this process is a forked child."""
    return _current_pid != _original_pid


def keep_inherited(*objects: Any) -> None:
    """Keep inherited objects alive, so that the child's garbage collector does not close the parent's resources."""
    _inherited_objects.extend(obj for obj in objects if obj is not None)


def wait_for_result[T](future: Future[T]) -> T:
    """Wait for a future's result. Raise in a child that a signal handler forked during the wait."""
    pid = os.getpid()
    while True:
        try:
            return future.result(_POLL_S)
        except TimeoutError:
            if future.done():
                raise
            if os.getpid() != pid:
                raise LedgerError(
                    "this process was forked during a ledger operation, whose result only the parent process receives",
                    hint="exit the child process before returning from the signal handler that forked it",
                ) from None


def _imports_in_other_threads() -> list[str]:
    """Return the modules that other threads are importing as, or on behalf of, one of redrive's modules.

    Any use of a lazy name can start an import. Python locks the module meanwhile, and a forked child that used the same
    name would wait forever. Only importlib's private table shows those locks.
    """
    if is_patched():  # greenlets survive a fork, and finish their imports in the child
        return []
    locks = [reference() for reference in _module_locks.copy().values()]
    owners = {lock.name: lock.owner for lock in locks if lock is not None}
    threads = {owner for name, owner in owners.items() if name.startswith("redrive.")} - {None, _get_ident()}
    return [name for name, owner in owners.items() if owner in threads]


def _after_fork_in_child() -> None:
    global _current_pid
    _current_pid = os.getpid()
    for name in _imports_in_other_threads():  # it began just before the fork, or timed out: let the child start again
        _module_locks.pop(name, None)
        sys.modules.pop(name, None)
    FORK_LOCK.reset_after_fork()
    _child_callbacks.call()
    FORK_LOCK.signal_child_ready()


_original_pid: Final = _current_pid
if IS_UNIX:
    os.register_at_fork(before=FORK_LOCK.close, after_in_parent=FORK_LOCK.open, after_in_child=_after_fork_in_child)
