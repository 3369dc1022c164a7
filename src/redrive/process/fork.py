"""Fork safety. A forked child has only one thread and cannot use the other threads' locks or connections.

A fork waits until no other thread is inside :data:`FORK_LOCK`. Objects that own threads, connections or locks register
a reset method with :func:`register_after_fork`.
"""

from __future__ import annotations

import concurrent.futures.thread  # noqa: F401 - registers its fork hooks before the first fork
import contextlib
import os
import select
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, Final, Protocol, TypeVar
from weakref import WeakKeyDictionary

from redrive.errors import LedgerError

T = TypeVar("T")
FORK_TIMEOUT_S: Final = 10.0
"""Seconds that a fork waits for other threads to leave :data:`FORK_LOCK`."""
_POLL_S: Final = 1.0
_CHILD_WAIT_MS: Final = 1000
"""Milliseconds that the parent waits for the child's fork hooks to finish."""
_inherited_objects: list[object] = []
_current_pid = os.getpid()


class _Socket(Protocol):
    def fileno(self) -> int: ...


class _CallbackRegistry:
    """A registry of one callback per object that does not keep the objects alive."""

    def __init__(self) -> None:
        self._methods: WeakKeyDictionary[object, Callable[[Any], None]] = WeakKeyDictionary()

    def add(self, owner: T, method: Callable[[T], None]) -> None:
        self._methods[owner] = method

    def call(self) -> None:
        for owner, method in list(self._methods.items()):
            method(owner)


class ForkLock:
    """A reentrant shared lock that delays forks. Use ``with GATE`` around code that a fork must not interrupt."""

    def __init__(self) -> None:
        self._condition = threading.Condition()  # reentrant, because a signal handler may fork at any point
        self._depth_by_thread: dict[int, int] = {}
        """Nesting depth by thread ID."""
        self._forking_thread: int | None = None
        """The thread that is about to fork. Other threads cannot enter until it has forked."""
        self._forked_while_held = False
        """Whether this process was forked after the wait timed out, with another thread still inside."""
        self._child_ready_pipes: list[tuple[int, int]] = []
        """Pipes that the child closes to signal that its fork hooks have finished."""
        self.before_forks = _CallbackRegistry()
        """Callbacks run before a fork, once all other threads have left."""

    def __enter__(self) -> None:
        thread_id = threading.get_ident()
        with self._condition:
            while self._forking_thread not in (None, thread_id) and thread_id not in self._depth_by_thread:
                self._condition.wait()
            if self._forked_while_held:
                raise LedgerError(
                    f"this process was forked while another thread used the ledger for over {FORK_TIMEOUT_S:.0f} s",
                    hint="start the process with subprocess or multiprocessing's spawn or forkserver method",
                )
            self._depth_by_thread[thread_id] = self._depth_by_thread.get(thread_id, 0) + 1

    def __exit__(self, *exc: object) -> None:
        thread_id = threading.get_ident()
        with self._condition:
            depth = self._depth_by_thread.pop(thread_id) - 1
            if depth:
                self._depth_by_thread[thread_id] = depth
            elif self._forking_thread is not None:
                self._condition.notify_all()

    def close(self) -> None:
        """Before a fork, stop other threads from acquiring this lock and wait for its holders to release it."""
        thread_id = threading.get_ident()
        with self._condition:
            self._condition.wait_for(
                lambda: self._forking_thread in (None, thread_id)
            )  # a signal handler may fork during a fork
            self._forking_thread = thread_id
            all_released = self._condition.wait_for(
                lambda: not self._depth_by_thread.keys() - {thread_id}, FORK_TIMEOUT_S
            )
        if all_released:
            self.before_forks.call()
        with contextlib.suppress(OSError):  # out of file descriptors: do not wait for the child
            self._child_ready_pipes.append(os.pipe())

    def open(self) -> None:
        """After a fork, let the parent's threads acquire this lock again."""
        try:
            self._wait_for_child()
        finally:
            with self._condition:
                self._forking_thread = None
                self._condition.notify_all()

    def _wait_for_child(self) -> None:
        """Wait until the child has acquired the locks for its inherited SQLite connections.

        Until then, closing the parent's last connection would delete the write-ahead log.
        """
        if self._child_ready_pipes:
            read_fd, write_fd = self._child_ready_pipes.pop()
            os.close(write_fd)
            try:
                poller = select.poll()
                poller.register(read_fd, select.POLLIN)
                poller.poll(_CHILD_WAIT_MS)
            finally:
                os.close(read_fd)

    def reset_after_fork(self) -> None:
        """Reset the lock in the child after a fork."""
        thread_id = threading.get_ident()
        self._condition = threading.Condition()
        self._forking_thread = None
        self._forked_while_held = self._forked_while_held or bool(self._depth_by_thread.keys() - {thread_id})
        self._depth_by_thread = (
            {thread_id: self._depth_by_thread[thread_id]} if thread_id in self._depth_by_thread else {}
        )

    def signal_child_ready(self) -> None:
        """Signal to the parent that the child's fork hooks have finished."""
        while self._child_ready_pipes:
            for fd in self._child_ready_pipes.pop():
                os.close(fd)


FORK_LOCK: Final = ForkLock()
_child_callbacks: Final = _CallbackRegistry()


def register_after_fork(owner: T, begin_anew: Callable[[T], None]) -> None:
    """Register ``begin_anew(owner)`` to run at the start of each forked child, for as long as ``owner`` exists."""
    _child_callbacks.add(owner, begin_anew)


def detach(sock: _Socket) -> None:
    """Disconnect a forked child from an inherited socket, without affecting the parent or the peer.

    The descriptor is redirected to ``/dev/null`` rather than closed, because its owner will close that number later.
    """
    if sock.fileno() >= 0:
        devnull_fd = os.open(os.devnull, os.O_RDWR)
        os.dup2(devnull_fd, sock.fileno(), inheritable=False)
        os.close(devnull_fd)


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


def wait_for_result(future: Future[T]) -> T:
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


def _after_fork_in_child() -> None:
    global _current_pid
    _current_pid = os.getpid()
    FORK_LOCK.reset_after_fork()
    _child_callbacks.call()
    FORK_LOCK.signal_child_ready()


_original_pid: Final = _current_pid
os.register_at_fork(before=FORK_LOCK.close, after_in_parent=FORK_LOCK.open, after_in_child=_after_fork_in_child)
