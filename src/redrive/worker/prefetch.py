"""Prefetching: leasing short jobs just before their slots become free, so that slots do not wait for claims.

The ledger grants a prefetching claim only if all of its jobs may be prefetched (see ``ledger/sql/prefetch.sql``). After
a refusal, the worker claims for its free slots for a while, and gets the same jobs in the same order.
"""

import asyncio
import contextvars
import time
from collections import deque
from collections.abc import Sequence
from typing import Final

from redrive.domain.delivery import Lease
from redrive.domain.handlers import WEBHOOK
from redrive.domain.ports import ClaimResult
from redrive.worker.slots import Slots, smallest_tenants_first

MAX_WAIT_S: Final = 0.25
"""Seconds from sending a claim until its jobs that have not started are returned, without using an attempt."""
MAX_JOBS: Final = 250
"""Maximum number of prefetched jobs, unless the worker has more slots than this."""
_BATCH_S: Final = 0.025
"""Seconds of work that one prefetching claim requests."""
_MIN_PAUSE_S: Final = 0.05
_MAX_PAUSE_S: Final = 1.0
"""Bounds of the time without prefetching after a refusal or a return."""


class Prefetcher:
    """Holds a worker's prefetched jobs, starts them as slots become free, and decides how many more to lease."""

    def __init__(self, slots: Slots, slot_count: int) -> None:
        self._slots = slots
        self._slot_count = slot_count
        self._jobs: deque[tuple[float, Lease]] = deque()
        """The prefetched jobs, each with the monotonic time by which it must start."""
        self._context = contextvars.Context()
        """The claim loop's context variables. A job must not inherit those of the job whose slot it takes."""
        self._job_s = self._claim_s = 0.0
        """Moving averages of the time for which a job occupies a slot, and of a claim's latency."""
        self._finished_count = 0
        """The number of jobs in that average. The first ones to finish are the shortest, so it limits the target."""
        self._claim_sent_at = 0.0
        self._has_backlog = False
        self._pause_s = _MIN_PAUSE_S
        self._paused_until = 0.0

    @property
    def count(self) -> int:
        """The number of prefetched jobs that have not started."""
        return len(self._jobs)

    @property
    def target(self) -> int:
        """The number of jobs to hold after a claim, or 0 unless there is a backlog of short jobs."""
        if not self._has_backlog or not 0 < self._job_s < MAX_WAIT_S / 2:
            return 0
        lead_s = min(2 * self._claim_s + _BATCH_S, (MAX_WAIT_S - self._claim_s) / 2)
        return min(int(self._slot_count * lead_s / self._job_s), self._finished_count, max(MAX_JOBS, self._slot_count))

    def claim_size(self) -> int:
        """Return how many jobs to claim now, which is 0 while the prefetched ones will outlast two claims."""
        target, surplus = self.target, len(self._jobs) - self._slots.free
        refill_level = target * 2 * self._claim_s / (2 * self._claim_s + _BATCH_S)
        return target - surplus if surplus <= refill_level else 0

    def observe_claim(self, claimed: ClaimResult, sent_at: float, *, is_more_due: bool) -> None:
        """Learn the latency of claims, and whether jobs are backing up."""
        if claimed.refused:
            self.pause()
            return
        now, self._claim_sent_at = time.monotonic(), sent_at
        self._claim_s += (min(now - sent_at, MAX_WAIT_S) - self._claim_s) / 8
        has_jobs = any(map(self._needs_slot, claimed.leases))
        self._has_backlog = is_more_due and has_jobs and now >= self._paused_until

    def pause(self) -> None:
        """Stop prefetching for a time that grows if this is frequent, so that other work gets its fair share."""
        self._has_backlog = False
        self._paused_until = time.monotonic() + self._pause_s
        self._pause_s = min(2 * self._pause_s, _MAX_PAUSE_S)

    def add(self, leases: Sequence[Lease]) -> None:
        """Take over the leases of the prefetching claim that was just observed."""
        loop, start_by = asyncio.get_running_loop(), self._claim_sent_at + MAX_WAIT_S
        self._context = contextvars.copy_context()
        self._pause_s = max(0.9 * self._pause_s, _MIN_PAUSE_S)
        self._slots.start_all([lease for lease in leases if not self._needs_slot(lease)])
        self._jobs.extend((start_by, lease) for lease in smallest_tenants_first(leases) if self._needs_slot(lease))
        loop.call_soon(self._fill_slots)  # not at once, so that the next claim is under way while these jobs run
        loop.call_later(start_by - time.monotonic(), self._expire, start_by)

    def attempt_ended(self, lease: Lease, duration_s: float) -> None:
        """Learn the length of jobs, and give the free slot to a prefetched job."""
        if self._needs_slot(lease):
            self._finished_count += 1
            self._job_s += (duration_s - self._job_s) / min(self._finished_count, 32)
            self._fill_slots()

    def return_all(self) -> None:
        """Return the prefetched jobs to the queue, without using an attempt."""
        leases = [lease for _, lease in self._jobs]
        self._jobs.clear()
        self._slots.requeue(leases)

    def _needs_slot(self, lease: Lease) -> bool:
        return lease.handler != WEBHOOK or self._slots.webhooks is None

    def _fill_slots(self) -> None:
        self._expire(time.monotonic())  # the timer is late if a job has blocked the event loop
        while (count := min(self._slots.free, len(self._jobs))) > 0:
            self._context.run(self._slots.start_all, [self._jobs.popleft()[1] for _ in range(count)])

    def _expire(self, now: float) -> None:
        """If a job has waited too long, return them all, and measure the length of jobs anew."""
        if self._jobs and self._jobs[0][0] <= now:
            self.return_all()
            self.pause()
            self._finished_count = 0
