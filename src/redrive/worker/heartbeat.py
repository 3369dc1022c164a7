"""The heartbeat thread, which extends a worker's leases.

It is a thread so that a handler that blocks the event loop does not cost the worker all its leases. It stops last,
after the drain. It also decides whether an expired lease proves that its worker is dead, which is not the case just
after a ledger outage or a forward clock jump.
"""

import contextlib
import logging
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from operator import itemgetter
from typing import Final, Protocol

from redrive.domain.delivery import LeaseKey
from redrive.domain.ports import MAX_HEARTBEAT_INTERVAL_S, RenewalResult, heartbeat_interval_s
from redrive.errors import EnvironmentMismatch, LedgerCopied, LedgerError, LedgerUnavailable, LedgerVersion
from redrive.worker.failures import FailureStreak

_log = logging.getLogger("redrive.worker")
_START_AND_FENCE: Final = itemgetter(2, 1)
_BOOTTIME: Final[int | None] = getattr(time, "CLOCK_BOOTTIME", None)


def lease_clock() -> float:
    """Return monotonic seconds, including system suspend where supported, because leases expire during suspend."""
    return time.monotonic() if _BOOTTIME is None else time.clock_gettime(_BOOTTIME)


def _clock_offset(ledger_us: int) -> float:
    """Return the offset of ledger time from :func:`lease_clock`, in seconds. An increase reveals a clock jump."""
    return ledger_us / 1e6 - lease_clock()


class HeldLease(Protocol):
    """A lease that this worker holds."""

    key: LeaseKey
    valid_until: float
    """The :func:`lease_clock` time until which the lease is guaranteed to be valid."""
    lost: bool


@dataclass(eq=False, repr=False)
class Heartbeat:
    """A thread that extends the leases in ``held()`` every ``min(lease_s / 3, MAX_HEARTBEAT_INTERVAL_S)`` seconds.

    Failed heartbeats are retried sooner, with jitter from ``random()`` in [0, 1). Nothing is extended while
    ``is_loop_alive()`` is False. ``ledger_time()`` estimates ledger time in microseconds. A ``is_dormant()`` worker
    without leases beats only about every ``MAX_HEARTBEAT_INTERVAL_S`` seconds.

    After each heartbeat, ``check()`` may raise ``LedgerVersion``, ``EnvironmentMismatch`` or ``LedgerCopied``. The
    thread then calls ``on_version_error(error)`` once and keeps extending leases while the worker drains.
    """

    extend: Callable[[list[LeaseKey]], RenewalResult]
    held: Callable[[], Sequence[HeldLease]]
    lease_s: float
    check: Callable[[], None] | None = None
    on_version_error: Callable[[LedgerError], None] | None = None
    random: Callable[[], float] = lambda: 0.5
    _: KW_ONLY
    ledger_time: Callable[[], int] = lambda: 0
    is_loop_alive: Callable[[], bool] = lambda: True
    is_dormant: Callable[[], bool] = lambda: False

    def __post_init__(self) -> None:
        self._interval_s = heartbeat_interval_s(self.lease_s)
        self._failures = FailureStreak("heartbeat", self.random, logging.WARNING)
        self._retry_s = 0.0
        """Seconds from the last failure to the next beat."""
        self._grace_s = 1.25 * self._interval_s
        """Seconds within which every live worker completes a heartbeat: one interval plus a margin."""
        started_us = self.ledger_time()
        self._before_start_us = started_us - round(self._grace_s * 1e6)
        """The ledger time one full heartbeat period before this worker started."""
        self._last_beat_at = lease_clock()
        """The time of the last successful heartbeat."""
        self._last_skip_at = self._last_beat_at
        """The time at which a dormant worker last found that it needed no heartbeat."""
        self._clock_offset = _clock_offset(started_us)
        """By how many seconds ledger time was ahead of :func:`lease_clock` when that beat began."""
        self._since = self._last_beat_at
        """The time since which this worker has seen no ledger outage or forward clock jump."""
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, name="redrive-heartbeat", daemon=True)

    @property
    def healthy(self) -> bool:
        """Whether the last heartbeat succeeded. If not, the worker must extend its leases before claiming."""
        return not self._failures.count

    @property
    def is_current(self) -> bool:
        """Whether the last heartbeat succeeded, and the next one is not overdue, as it is on a silent connection."""
        return self.healthy and lease_clock() < max(self._last_beat_at, self._last_skip_at) + 3 * self._interval_s

    def proves_loss(self, ledger_us: int) -> bool:
        """Return whether a lease that expired by the ledger time ``ledger_us`` proves its worker dead. Thread-safe.

        A live worker's lease can also expire after a ledger outage or a forward clock jump. So this worker's own
        heartbeats must have been succeeding, with neither event, for long enough that every live worker has renewed its
        leases. A suspension of this process looks the same as an outage.
        """
        last_beat_at, offset_s, stable_since = (
            self._last_beat_at,
            self._clock_offset,
            self._since,
        )  # read in reverse order of writing
        is_set_forward = _clock_offset(ledger_us) > offset_s + self._interval_s
        is_settled = stable_since + self._grace_s <= lease_clock() <= last_beat_at + 2 * self._interval_s
        return self.healthy and is_settled and not is_set_forward

    def loss_cutoff(self, ledger_us: int) -> int:
        """Return the time by which a lease must have expired for this worker to reclaim it as abandoned. Thread-safe.

        This is ``ledger_us`` once :meth:`proves_loss` holds, and until then a time before this worker started. Without
        that fallback, a series of short-lived workers would each wait anew and never reap anything.
        """
        return ledger_us if self.proves_loss(ledger_us) else self._before_start_us

    def start(self) -> None:
        """Start the heartbeat thread."""
        self._thread.start()

    def stop(self, within_s: float | None = None) -> None:
        """Stop the thread, waiting up to ``within_s`` seconds for a heartbeat in progress."""
        self._stop.set()
        if self._thread.ident is not None:
            self._thread.join(within_s)

    def _run(self) -> None:
        while not self._stop.wait(self.next_delay()):
            self.run_once()

    def run_once(self) -> None:
        """Send one heartbeat, update the health state and check the schema version."""
        if not self.is_loop_alive():
            return
        # A worker that only waits on a broker and has no leases to extend needs fewer heartbeats.
        if (
            self.is_dormant()
            and self.healthy
            and not self.held()
            and lease_clock() < self._last_beat_at + 0.9 * MAX_HEARTBEAT_INTERVAL_S
        ):
            self._last_skip_at = lease_clock()
            return
        offset_s = _clock_offset(
            self.ledger_time()
        )  # sample first, so the next heartbeat detects a jump during this one
        try:
            self.beat()
        except Exception as exc:
            self._retry_s = min(self._failures.record_failure(exc), self._interval_s / 3)
            if isinstance(exc, LedgerUnavailable):
                return
        else:
            self._record_success(offset_s)
        self._check_schema()

    def next_delay(self) -> float:
        """Return the seconds until the next heartbeat, which is sooner after a failure."""
        return self._retry_s if self._failures.count else self._interval_s

    def renew(self) -> None:
        """Extend leases now, in the calling thread. Errors are left for the next heartbeat to report."""
        with contextlib.suppress(Exception):
            self.beat()

    def _record_success(self, offset_s: float) -> None:
        now = lease_clock()
        # After a gap, another live worker's leases may have expired. Give it time to reconnect and extend them.
        if now > self._last_beat_at + 1.5 * self._interval_s or offset_s > self._clock_offset + self._interval_s:
            self._since = now
        self._clock_offset = offset_s
        self._last_beat_at = now
        self._failures.record_success()

    def _check_schema(self) -> None:
        if self.check is None:
            return
        try:
            self.check()
        except (LedgerVersion, EnvironmentMismatch, LedgerCopied) as exc:
            self.check = None
            if self.on_version_error is not None:
                self.on_version_error(exc)
        except Exception as exc:
            _log.debug("the ledger's schema could not be checked: %s", exc)

    def beat(self) -> None:
        """Extend every lease that is held now, and mark those that turn out to be lost."""
        started_at = lease_clock()
        held_leases = self.held()
        # A lease's key is (seq, fencing token, start time), where seq is the delivery's row key.
        # A seq appears twice if it was claimed again after reaping or a failover. Only its latest lease can be valid.
        newest_keys = {key[0]: key for key in sorted((entry.key for entry in held_leases), key=_START_AND_FENCE)}
        lost, untouched = self.extend(list(newest_keys.values()))
        for entry in held_leases:
            seq = entry.key[0]
            if seq in lost or entry.key != newest_keys[seq]:
                entry.lost = True
            # An untouched lease is still held, but was not extended because another transaction had locked it.
            elif seq not in untouched:
                entry.valid_until = started_at + self.lease_s
