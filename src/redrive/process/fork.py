"""Fork safety. A forked child has only one thread and cannot use the other threads' locks or connections.

A fork waits until no other thread is inside :data:`GATE`. Objects that own threads, connections or locks register a
reset method with :func:`in_child`.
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
PATIENCE_S: Final = 10.0
"""Seconds that a fork waits for other threads to leave :data:`GATE`."""
_LOOK_S: Final = 1.0
_CHILD_WAIT_MS: Final = 1000
"""Milliseconds that the parent waits for the child's fork hooks to finish."""
_left: list[object] = []
_process = os.getpid()


class _Socket(Protocol):
    def fileno(self) -> int: ...


class _CallbackRegistry:
    """A registry of one callback per object that does not keep the objects alive."""

    def __init__(self) -> None:
        self._known: WeakKeyDictionary[object, Callable[[Any], None]] = WeakKeyDictionary()

    def add(self, owner: T, method: Callable[[T], None]) -> None:
        self._known[owner] = method

    def call(self) -> None:
        for owner, method in list(self._known.items()):
            method(owner)


class ForkLock:
    """A reentrant shared lock that delays forks. Use ``with GATE`` around code that a fork must not interrupt."""

    def __init__(self) -> None:
        self._changed = threading.Condition()  # reentrant, because a signal handler may fork at any point
        self._inside: dict[int, int] = {}
        """Nesting depth by thread ID."""
        self._forking: int | None = None
        """The thread that is about to fork. Other threads cannot enter until it has forked."""
        self._cut = False
        """Whether this process was forked after the wait timed out, with another thread still inside."""
        self._ready_pipes: list[tuple[int, int]] = []
        """Pipes that the child closes to signal that its fork hooks have finished."""
        self.before_forks = _CallbackRegistry()
        """Callbacks run before a fork, once all other threads have left."""

    def __enter__(self) -> None:
        me = threading.get_ident()
        with self._changed:
            while self._forking not in (None, me) and me not in self._inside:
                self._changed.wait()
            if self._cut:
                raise LedgerError(
                    f"this process was forked while another thread used the ledger for over {PATIENCE_S:.0f} s",
                    hint="start the process with subprocess or multiprocessing's spawn or forkserver method",
                )
            self._inside[me] = self._inside.get(me, 0) + 1

    def __exit__(self, *exc: object) -> None:
        me = threading.get_ident()
        with self._changed:
            depth = self._inside.pop(me) - 1
            if depth:
                self._inside[me] = depth
            elif self._forking is not None:
                self._changed.notify_all()

    def close(self) -> None:
        """Before a fork, stop other threads from acquiring this lock and wait for its holders to release it."""
        me = threading.get_ident()
        with self._changed:
            self._changed.wait_for(lambda: self._forking in (None, me))  # a signal handler may fork during a fork
            self._forking = me
            alone = self._changed.wait_for(lambda: not self._inside.keys() - {me}, PATIENCE_S)
        if alone:
            self.before_forks.call()
        with contextlib.suppress(OSError):  # out of file descriptors: do not wait for the child
            self._ready_pipes.append(os.pipe())

    def open(self) -> None:
        """After a fork, let the parent's threads acquire this lock again."""
        try:
            self._wait_for_child()
        finally:
            with self._changed:
                self._forking = None
                self._changed.notify_all()

    def _wait_for_child(self) -> None:
        """Wait until the child has acquired the locks for its inherited SQLite connections.

        Until then, closing the parent's last connection would delete the write-ahead log.
        """
        if self._ready_pipes:
            begun, mine = self._ready_pipes.pop()
            os.close(mine)
            try:
                waiting = select.poll()
                waiting.register(begun, select.POLLIN)
                waiting.poll(_CHILD_WAIT_MS)
            finally:
                os.close(begun)

    def begin_anew(self) -> None:
        """Reset the lock in the child after a fork."""
        me = threading.get_ident()
        self._changed = threading.Condition()
        self._forking = None
        self._cut = self._cut or bool(self._inside.keys() - {me})
        self._inside = {me: self._inside[me]} if me in self._inside else {}

    def begun(self) -> None:
        """Signal to the parent that the child's fork hooks have finished."""
        while self._ready_pipes:
            for end in self._ready_pipes.pop():
                os.close(end)


GATE: Final = ForkLock()
_in_child: Final = _CallbackRegistry()


def in_child(owner: T, begin_anew: Callable[[T], None]) -> None:
    """Register ``begin_anew(owner)`` to run at the start of each forked child, for as long as ``owner`` exists."""
    _in_child.add(owner, begin_anew)


def detach(sock: _Socket) -> None:
    """Disconnect a forked child from an inherited socket, without affecting the parent or the peer.

    The descriptor is redirected to ``/dev/null`` rather than closed, because its owner will close that number later.
    """
    if sock.fileno() >= 0:
        null = os.open(os.devnull, os.O_RDWR)
        os.dup2(null, sock.fileno(), inheritable=False)
        os.close(null)


def check() -> None:
    """Run the child hooks if the process was forked without Python's knowledge, as some application servers do."""
    if os.getpid() != _process:
        _forked()


def forked() -> bool:
    """Return whether this process is a forked child."""
    return _process != _first


def leave(*objects: Any) -> None:
    """Keep inherited objects alive, so that the child's garbage collector does not close the parent's resources."""
    _left.extend(one for one in objects if one is not None)


def result_of(future: Future[T]) -> T:
    """Wait for a future's result. Raise in a child that a signal handler forked during the wait."""
    process = os.getpid()
    while True:
        try:
            return future.result(_LOOK_S)
        except TimeoutError:
            if future.done():
                raise
            if os.getpid() != process:
                raise LedgerError(
                    "this process was forked during a ledger operation, whose result only the parent process receives",
                    hint="exit the child process before returning from the signal handler that forked it",
                ) from None


def _forked() -> None:
    global _process
    _process = os.getpid()
    GATE.begin_anew()
    _in_child.call()
    GATE.begun()


_first: Final = _process
os.register_at_fork(before=GATE.close, after_in_parent=GATE.open, after_in_child=_forked)
