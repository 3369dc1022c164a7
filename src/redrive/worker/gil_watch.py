"""Logs the task that held the GIL for long enough to endanger the worker's leases.

No thread runs during such a call, so it is noticed afterwards, by a thread whose sleep has ended late. A suspended
process is late too. But a thread that waits for the GIL wakes at every switch interval, and a suspended one never does.
"""

import contextlib
import logging
import sys
import time
from collections.abc import Iterator
from typing import Final
lazy import resource

from redrive.worker.slot import RunningAttempt
from redrive.worker.slots import LONG_ATTEMPT_S, Slots

_MIN_WAKE_UPS_PER_S: Final = 10
"""Python's default switch interval gives 200."""
_BUSY_CPU_SHARE: Final = 0.25
_log = logging.getLogger("redrive.worker")


def _wake_ups() -> int:
    """Return this thread's number of voluntary context switches, or 0 if the system does not count them."""
    if sys.platform != "linux":
        return 0
    return resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw


@contextlib.contextmanager
def watch_gil(slots: Slots, sleep_s: float, lease_s: float) -> Iterator[None]:
    """Surround a sleep of ``sleep_s`` seconds, and log a warning if the GIL delays its end by half a lease or more."""
    slots.long_ended.clear()
    for attempt in slots.running.copy().values():
        attempt.reset_cpu()
    started_at, wake_ups, process_cpu_s = time.monotonic(), _wake_ups(), time.process_time()
    yield
    late_s = time.monotonic() - started_at - sleep_s
    if late_s < max(lease_s / 2, LONG_ATTEMPT_S):
        return
    has_waited = _wake_ups() - wake_ups >= _MIN_WAKE_UPS_PER_S * late_s
    has_computed = time.process_time() - process_cpu_s - sleep_s >= _BUSY_CPU_SHARE * late_s
    if (has_waited or has_computed) and (handlers := _suspects(slots, late_s)):
        _log.warning(
            "a call held the GIL for at least %.0f s, probably in handler %s. This stops the worker's heartbeat, so "
            "its jobs can run twice after %g s. Set isolate=True on the task that makes the call",
            late_s,
            " or ".join(handlers),
            lease_s,
        )


def _suspects(slots: Slots, held_s: float) -> list[str]:
    """Return the handlers whose threads were computing, or else all that were running in this process."""
    jobs = slots.stuck.jobs
    attempts: list[RunningAttempt] = list(slots.running.copy().values())  # read in the order that entries move
    attempts += (attempt for attempt, duration_s in slots.long_ended.copy() if duration_s >= held_s)
    attempts = [
        attempt
        for attempt in attempts
        if attempt.started and (job := jobs.get(attempt.lease.handler)) is not None and not job.isolate
    ]
    computing = [attempt for attempt in attempts if attempt.cpu_s() >= _BUSY_CPU_SHARE * held_s]
    return sorted({attempt.lease.handler for attempt in computing or attempts})
