"""Support for gevent, whose monkey patching turns threads into greenlets that share one system thread.

An application can patch before or after it imports redrive, so nothing here is decided at import time.
"""

import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib import import_module
from typing import Any


def is_patched() -> bool:
    """Return whether gevent has replaced threads with greenlets."""
    is_module_patched = getattr(sys.modules.get("gevent.monkey"), "is_module_patched", None)
    return is_module_patched is not None and bool(is_module_patched("threading"))


def unpatched(module: str, name: str) -> Any:
    """Return a standard library function as it was before any patching. Calling it never switches greenlets."""
    get_original = getattr(sys.modules.get("gevent.monkey"), "get_original", None)
    return getattr(import_module(module), name) if get_original is None else get_original(module, name)


def halt_if_forked(pid: int) -> None:
    """Block a background greenlet forever unless it is still in process ``pid``.

    Unlike a thread, a greenlet continues in a forked child, where it would repeat the parent's writes.
    """
    if os.getpid() != pid:
        threading.Event().wait()  # returning would print a KeyError, because the child has no record of this thread


class Rebuilt[T]:
    """A synchronization object that is created again after patching.

    A lock from before patching blocks every greenlet, including the one that would release it.
    """

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._by_lock_type: dict[object, T] = {}

    def get(self) -> T:
        """Return the object that suits the current kind of threads."""
        try:
            return self._by_lock_type[threading.Lock]
        except KeyError:
            return self._by_lock_type.setdefault(threading.Lock, self._create())


class PatchSafeLock:
    """A lock that can be created before patching, and held across I/O or the start of a thread afterwards."""

    def __init__(self) -> None:
        self._lock = Rebuilt(lambda: threading.Lock())  # looks up threading.Lock anew on each call

    def __enter__(self) -> None:
        lock = self._lock.get()
        lock.acquire()
        self._held = lock

    def __exit__(self, *exc: object) -> None:
        self._held.release()


class GreenletLimit:
    """Limits how many greenlets use a resource at once. Without gevent, the number of threads is limit enough.

    A greenlet proceeds anyway after ``timeout_s`` seconds, because the others may be waiting for it.
    """

    def __init__(self, limit: int, timeout_s: float) -> None:
        self._semaphore = Rebuilt(lambda: threading.Semaphore(limit))
        self._timeout_s = timeout_s

    @contextmanager
    def turn(self) -> Iterator[None]:
        """Wait until fewer than ``limit`` greenlets are inside this block."""
        is_acquired = is_patched() and self._semaphore.get().acquire(timeout=self._timeout_s)
        try:
            yield
        finally:
            if is_acquired:
                self._semaphore.get().release()
