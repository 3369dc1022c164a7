"""Forking in the middle of things: a child has one thread, and none of the locks and connections of the others.

So a process forks only while no thread is inside :data:`GATE`, and whoever has threads, connections or locks of its own
says with :func:`in_child` what to do about them in a child.
"""

from __future__ import annotations

import concurrent.futures.thread  # noqa: F401 - its own hooks must be there before any fork begins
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
"""Seconds that a fork waits for other threads to leave the gate."""
_LOOK_S: Final = 1.0
_BEGINNING_MS: Final = 1000
"""Milliseconds that a parent waits for its child to begin."""
_left: list[object] = []
_process = os.getpid()


class _Socket(Protocol):
    def fileno(self) -> int: ...


class _Methods:
    """Methods to call, one of an object, for as long as it lives."""

    def __init__(self) -> None:
        self._known: WeakKeyDictionary[object, Callable[[Any], None]] = WeakKeyDictionary()

    def add(self, owner: T, method: Callable[[T], None]) -> None:
        self._known[owner] = method

    def call(self) -> None:
        for owner, method in list(self._known.items()):
            method(owner)


class Gate:
    """What must not be cut in two by a fork happens inside: ``with GATE``. A thread that is inside may enter again."""

    def __init__(self) -> None:
        self._changed = threading.Condition()  # on an RLock: a signal's handler may fork in the middle of anything
        self._inside: dict[int, int] = {}
        """How deep each thread is inside."""
        self._forking: int | None = None
        """The thread that is about to fork: nobody else may enter."""
        self._cut = False
        """A thread was inside at a fork that had waited long enough, and this is the child."""
        self._beginnings: list[tuple[int, int]] = []
        """Pipes whose ends a child closes when it has begun."""
        self.before_forks = _Methods()
        """Called when nobody is inside."""

    def __enter__(self) -> None:
        me = threading.get_ident()
        with self._changed:
            while self._forking not in (None, me) and me not in self._inside:
                self._changed.wait()
            if self._cut:
                raise LedgerError(
                    f"this process was forked while another thread used the ledger, for more than {PATIENCE_S:.0f} s",
                    hint="start such a process as a new program: subprocess, or multiprocessing's spawn or forkserver",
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
        """Before a fork: wait until this thread is alone."""
        me = threading.get_ident()
        with self._changed:
            self._changed.wait_for(lambda: self._forking in (None, me))  # me: a signal's handler forks during a fork
            self._forking = me
            alone = self._changed.wait_for(lambda: not self._inside.keys() - {me}, PATIENCE_S)
        if alone:
            self.before_forks.call()
        with contextlib.suppress(OSError):  # too many open files: it goes without
            self._beginnings.append(os.pipe())

    def open(self) -> None:
        """After it, in the parent."""
        try:
            self._wait_for_child()
        finally:
            with self._changed:
                self._forking = None
                self._changed.notify_all()

    def _wait_for_child(self) -> None:
        """Until it has begun nobody has the locks of connections to SQLite that came along in the fork, and the file's
        log would go with the parent's last connection.
        """
        if self._beginnings:
            begun, mine = self._beginnings.pop()
            os.close(mine)
            try:
                waiting = select.poll()
                waiting.register(begun, select.POLLIN)
                waiting.poll(_BEGINNING_MS)
            finally:
                os.close(begun)

    def begin_anew(self) -> None:
        """After it, in the child."""
        me = threading.get_ident()
        self._changed = threading.Condition()
        self._forking = None
        self._cut = self._cut or bool(self._inside.keys() - {me})
        self._inside = {me: self._inside[me]} if me in self._inside else {}

    def begun(self) -> None:
        """In the child, when it has what it needs."""
        while self._beginnings:
            for end in self._beginnings.pop():
                os.close(end)


GATE: Final = Gate()
_in_child: Final = _Methods()


def in_child(owner: T, begin_anew: Callable[[T], None]) -> None:
    """Call ``begin_anew(owner)`` in each forked child, before anything else, for as long as the owner lives."""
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
    """Make up for a fork that Python was not told of: some application servers fork by themselves."""
    if os.getpid() != _process:
        _forked()


def forked() -> bool:
    """Whether this process is a forked child."""
    return _process != _first


def leave(*objects: Any) -> None:
    """Keep what the parent still uses from being closed in the child, by the garbage collector for example."""
    _left.extend(one for one in objects if one is not None)


def result_of(future: Future[T]) -> T:
    """Wait for what another thread does. Raises in a child that a signal's handler forked during the wait."""
    process = os.getpid()
    while True:
        try:
            return future.result(_LOOK_S)
        except TimeoutError:
            if future.done():
                raise
            if os.getpid() != process:
                raise LedgerError(
                    "this process was forked while it waited for its ledger: the answer goes to its parent",
                    hint="end the child in the signal's handler that forked it",
                ) from None


def _forked() -> None:
    global _process
    _process = os.getpid()
    GATE.begin_anew()
    _in_child.call()
    GATE.begun()


_first: Final = _process
os.register_at_fork(before=GATE.close, after_in_parent=GATE.open, after_in_child=_forked)
