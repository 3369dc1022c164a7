"""Keeps processes that a handler forks from acting as part of the worker."""

import contextlib
import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any, Final, NoReturn

from redrive.log_redaction import format_traceback
from redrive.process.unix import IS_UNIX

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT)
pid = os.getpid()
"""This process's ID, cached because every attempt reads it."""
_original_handlers: dict[signal.Signals, Any] = {}
"""The signal handlers that the running worker replaced."""
_fork_state = threading.local()


@contextlib.contextmanager
def original_signals() -> Iterator[None]:
    """Give children forked inside this block the signal handlers that were installed before it.

    A child otherwise ignores SIGTERM and forwards it to the worker through the event loop's wakeup socket.
    """
    _original_handlers.update({signum: signal.getsignal(signum) or signal.SIG_DFL for signum in STOP_SIGNALS})
    try:
        yield
    finally:
        _original_handlers.clear()


def call(function: Callable[..., Any], *args: Any) -> Any:
    """Call a sync handler. If it forks and the child returns or raises, exit the child so it cannot act as a worker."""
    caller_pid = pid
    try:
        value = function(*args)
    except BaseException as exc:
        if pid != caller_pid:
            exit_child(exc)
        raise
    if pid != caller_pid:
        exit_child()
    return value


def exit_child(exc: BaseException | None = None) -> NoReturn:
    """End a forked child that has left its handler, with the exit status that a script would have."""
    status = 1
    try:
        if exc is None:
            status = 0
        elif not isinstance(exc, SystemExit):
            sys.stderr.write(format_traceback(exc))
        elif exc.code is None or isinstance(exc.code, int):
            status = (exc.code or 0) & 0xFF
        else:
            sys.stderr.write(f"{exc.code}\n")
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)


def flush_output() -> None:
    """Write buffered output, which a kill would lose and a fork would duplicate."""
    with contextlib.suppress(OSError, ValueError):
        sys.stdout.flush()


def _block_signals() -> None:
    # The parent may signal the child before the child has reset its handlers.
    _fork_state.mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS) if _original_handlers else None


def _unblock_signals() -> None:
    if (mask := getattr(_fork_state, "mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _reset_child() -> None:
    """In a newly forked child, update the cached process ID and undo the worker's signal handling."""
    global pid
    pid = os.getpid()
    if _original_handlers:
        signal.set_wakeup_fd(-1)
    while _original_handlers:
        signal.signal(*_original_handlers.popitem())
    _unblock_signals()


if IS_UNIX:
    os.register_at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_reset_child)
