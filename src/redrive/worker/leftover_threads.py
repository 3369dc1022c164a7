"""Keeps the leases of threads that outlast their worker, in a process that does not exit.

A thread cannot be stopped, so a retry would run beside it if its lease expired.
"""

import contextlib
import logging
import time
from collections.abc import Callable, Sequence

from redrive.domain.delivery import LeaseKey
from redrive.domain.identity import to_text
from redrive.domain.ports import RenewalResult
from redrive.ledger.base import Ledger
from redrive.process.threads import start_thread
from redrive.worker.heartbeat import Heartbeat
from redrive.worker.live_stack import calls_by_guard
from redrive.worker.slot import RunningAttempt

_log = logging.getLogger("redrive.worker")


def keep_leases(
    attempts: Sequence[RunningAttempt], open_ledger: Callable[[], Ledger], worker: int, lease_s: float, limit_s: float
) -> None:
    """Extend each attempt's lease in the background until its threads return, or for at most ``limit_s`` seconds.

    There is a limit because a stopped worker reports no hangs. Attempts that have already timed out are not kept.
    """
    deadline = time.monotonic() + limit_s

    def still_running() -> list[RunningAttempt]:
        calls = calls_by_guard()
        return [attempt for attempt in attempts if attempt in calls and attempt.occupied is None and not attempt.lost]

    def extend(leases: list[LeaseKey]) -> RenewalResult:
        with contextlib.closing(open_ledger()) as ledger:  # the application may have closed its own
            return ledger.extend_sync(worker, leases, round(lease_s * 1e6))

    def send_heartbeats() -> None:
        heartbeat = Heartbeat(extend, still_running, lease_s)
        time.sleep(heartbeat.next_delay() / 2)  # most processes exit in the meantime
        while still_running() and time.monotonic() < deadline:
            heartbeat.run_once()
            time.sleep(heartbeat.next_delay())
        for attempt in still_running():
            _log.error(
                "%s: handler %s still runs %.0f s after its worker stopped, and can overlap its retry; end the process",
                to_text("dlv", attempt.lease.delivery_id),
                attempt.lease.handler,
                limit_s,
            )

    if still_running():
        with contextlib.suppress(RuntimeError):  # no thread can be started, as at interpreter shutdown
            start_thread(send_heartbeats, "redrive-leftover-leases")
