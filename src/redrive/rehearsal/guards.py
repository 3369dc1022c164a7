"""Guards for a running rehearsal: one run per ledger, and no interruption halfway through a step."""

import contextlib
import signal
import threading
import time
from collections.abc import Callable, Iterator
from typing import Final

from redrive.errors import Conflict, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.election import reopen_election, try_win_election

EXPIRY_S: Final = 20.0
"""Seconds after which the lock of a killed rehearsal expires."""
_RENEW_S: Final = 2.0
_LOCK: Final = "rehearsal"


@contextlib.contextmanager
def locked(ledger: Ledger, sleep: Callable[[float], None], note: Callable[[str], None]) -> Iterator[None]:
    """Hold the ledger's rehearsal lock. Raise :class:`Conflict` if another process keeps renewing it."""
    if not try_win_election(ledger, _LOCK, EXPIRY_S):
        note(f"another rehearsal is running or was killed; waiting up to {EXPIRY_S:g} s")
        for _ in range(int(EXPIRY_S) + 1):
            sleep(1.0)
            if try_win_election(ledger, _LOCK, EXPIRY_S):
                break
        else:
            raise Conflict("another rehearsal is running on this ledger", hint="try again when it has finished")
    stop_renewing = threading.Event()

    def renew() -> None:
        while not stop_renewing.wait(_RENEW_S):
            with contextlib.suppress(RedriveError):  # the checks report a ledger outage
                try_win_election(ledger, _LOCK, 0)

    renew_thread = threading.Thread(target=renew, daemon=True, name="rehearsal lock")
    renew_thread.start()
    try:
        yield
    finally:
        stop_renewing.set()
        renew_thread.join()
        with contextlib.suppress(RedriveError):  # the lock expires
            reopen_election(ledger, _LOCK)


@contextlib.contextmanager
def deferred_signals() -> Iterator[Callable[[float], None]]:
    """Defer SIGINT, SIGTERM and SIGHUP. Yield a sleep function that raises ``KeyboardInterrupt`` after any of them.

    An immediate exception could abandon a write that then commits after the cleanup, or interrupt the cleanup itself.
    """
    received: list[int] = []

    def sleep(seconds: float) -> None:
        time.sleep(seconds)
        if received:
            raise KeyboardInterrupt

    with contextlib.ExitStack() as stack:
        for signum in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if signum is not signal.SIGHUP or signal.getsignal(signum) is not signal.SIG_IGN:  # respect nohup
                stack.callback(
                    signal.signal,
                    signum,
                    signal.signal(signum, lambda received_signum, _: received.append(received_signum)),
                )
        yield sleep
