"""Inspection and interruption of another thread, or of the greenlet that gevent runs in its place."""

import contextlib
import sys
import threading
import time
from importlib import import_module
from types import FrameType
from typing import Any, Final

from redrive.process.greenlets import is_patched, unpatched

_RECENT_S: Final = 0.01
_local = threading.local()


class ThreadHandle:
    """A handle on the thread that creates it."""

    def __init__(self) -> None:
        self.ident: int = unpatched("_thread", "get_ident")()
        self._greenlet: Any = import_module("gevent").getcurrent() if is_patched() else None
        has_clock = self._greenlet is None and hasattr(time, "pthread_getcpuclockid")
        self._cpu_clock = time.pthread_getcpuclockid(self.ident) if has_clock else None
        self._recent_cpu_s = self._recent_until = 0.0

    @staticmethod
    def current() -> ThreadHandle:
        """Return the calling thread's handle, which is created once."""
        handle: ThreadHandle | None = getattr(_local, "handle", None)
        if handle is None:
            handle = _local.handle = ThreadHandle()
        return handle

    def frames(self) -> list[FrameType]:
        """Return the thread's current frames, outermost first."""
        frame = sys._current_frames().get(self.ident) if self._greenlet is None else self._greenlet.gr_frame
        frames = []
        while frame is not None:
            frames.append(frame)
            frame = frame.f_back
        return frames[::-1]

    def cpu_s(self) -> float:
        """Return the CPU seconds that the thread has used, or 0 if that is unknown."""
        try:
            return 0.0 if self._cpu_clock is None else time.clock_gettime(self._cpu_clock)
        except OSError:  # the thread has exited
            return 0.0

    def recent_cpu_s(self) -> float:
        """Return a result of :meth:`cpu_s` that is at most 10 ms old. This saves a system call for each short job."""
        if (now := time.monotonic()) >= self._recent_until:
            self._recent_cpu_s, self._recent_until = self.cpu_s(), now + _RECENT_S
        return self._recent_cpu_s

    def throw(self, error: type[BaseException]) -> None:
        """Raise ``error`` in the thread when it next runs Python code. Only a greenlet's blocking call is cut short."""
        if self._greenlet is not None:
            import_module("gevent").kill(self._greenlet, error)
            return
        with contextlib.suppress(ImportError):  # Python can be built without ctypes
            import ctypes

            ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(self.ident), ctypes.py_object(error))
