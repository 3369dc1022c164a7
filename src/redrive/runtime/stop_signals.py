"""The meaning of SIGTERM and SIGINT for workers, relays and the processes that supervise them."""

import asyncio
import contextlib
import logging
import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Final

from redrive.worker.children import STOP_SIGNALS, original_signals

EXIT_INTERRUPTED: Final = 130
_log = logging.getLogger("redrive.worker")


class StopSignals:
    """The stop signals that this process has received. The first starts a drain, and a second SIGINT forces an exit.

    SIGTERM never forces an exit, because one request to stop can arrive several times: platforms repeat the signal or
    send it to every process, and parents and wrappers forward it.
    """

    def __init__(self) -> None:
        self.received: list[signal.Signals] = []

    @property
    def is_forced(self) -> bool:
        """Whether to exit without waiting for running attempts."""
        return self.received.count(signal.SIGINT) > 1

    def record(self, signum: int, frame: object = None) -> None:
        """Record a signal. This is a signal handler."""
        self.received.append(signal.Signals(signum))

    def handle_in_loop(self, drain: Callable[[], None]) -> None:
        """Call ``drain`` in the running event loop on the first signal, and end the process if an exit is forced."""

        def on_signal(signum: signal.Signals) -> None:
            self.record(signum)
            if self.is_forced:
                # No work is lost: the leases expire, and the reaper records each as an attempt.
                _log.warning("second Ctrl-C: exiting without waiting for running attempts")
                sys.stderr.flush()
                os._exit(EXIT_INTERRUPTED)
            if len(self.received) == 1:
                drain()

        for signum in STOP_SIGNALS:
            with contextlib.suppress(NotImplementedError, ValueError, RuntimeError):
                asyncio.get_running_loop().add_signal_handler(signum, on_signal, signum)
        if self.received:  # before the loop started
            drain()


@contextlib.contextmanager
def stop_signals() -> Iterator[StopSignals]:
    """Record stop signals during the block, then restore the previous handlers. Only the main thread gets signals.

    After a SIGTERM, a process without a handler of its own keeps ignoring SIGTERM, so that it can finish exiting.
    """
    signals = StopSignals()
    if threading.current_thread() is not threading.main_thread():
        yield signals
        return
    with original_signals():
        previous_handlers = {signum: signal.signal(signum, signals.record) or signal.SIG_DFL for signum in STOP_SIGNALS}
        try:
            yield signals
        finally:
            if signal.SIGTERM in signals.received and previous_handlers[signal.SIGTERM] == signal.SIG_DFL:
                previous_handlers[signal.SIGTERM] = signal.SIG_IGN
            for signum, handler in previous_handlers.items():
                signal.signal(signum, handler)
