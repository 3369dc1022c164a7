"""The size limit of a claim, which bounds how long new work waits behind a backlog."""

import time
from collections.abc import Sequence
from typing import Final

from redrive.domain.delivery import Lease

MIN_SIZE: Final = 16
_BATCH_S: Final = 0.01
"""CPU seconds for which one claim's deliveries should occupy the event loop."""
_SHARED_S: Final = 5.0
"""Seconds for which a worker counts as shared after it served more than one tenant."""


class BatchSize:
    """Adapts the size of claims to a backlog's cost. Larger claims drain it faster, but delay other tenants more.

    A backlog that mostly fails gains little from speed, so it gets the smallest claims while other tenants are active.

    If a claim serves no tenant twice, it covers at most one round of the round robin. A tenant with new work waits for
    its turn in that round whatever the size, so such claims grow to the maximum.
    """

    def __init__(self, maximum: int) -> None:
        self._maximum = maximum
        self._size = float(maximum)
        """A moving average of the ideal number of deliveries per claim."""
        self._cpu_s = 0.0
        """The thread's CPU time at the last claim."""
        self._failures = 0
        """The worker's total of failed attempts at the last non-empty claim."""
        self._failure_ratio = 0.0
        """A moving average of the fraction of attempts that fail."""
        self._tenants: set[str] = set()
        self._multi_tenant_until = 0.0
        """The monotonic time until which the worker counts as serving several tenants."""

    @property
    def limit(self) -> int:
        """Return the next claim's maximum size, which is minimal if tenants compete and most attempts fail."""
        return MIN_SIZE if self._should_yield else int(self._size)

    @property
    def should_pause(self) -> bool:
        """Whether the last claim held only one tenant's failing backlog, while other tenants are active."""
        return self._should_yield and len(self._tenants) == 1

    @property
    def _should_yield(self) -> bool:
        return self._failure_ratio > 0.5 and time.monotonic() < self._multi_tenant_until

    def observe(self, leases: Sequence[Lease], failures: int, *, is_backlog: bool) -> None:
        """Adapt the claim size to the CPU time per delivery, given a claim and the total ``failures`` so far.

        ``is_backlog`` means that this claim and the previous one were full, so that the worker did not wait in between.

        The size and the failure ratio are moving averages, in which each observation has a weight of one quarter.
        """
        cpu_s = time.thread_time()
        if tenants := {lease.tenant for lease in leases}:
            if len(tenants | self._tenants) > 1:
                self._multi_tenant_until = time.monotonic() + _SHARED_S
            self._tenants = tenants
            self._failure_ratio += (min(1.0, (failures - self._failures) / len(leases)) - self._failure_ratio) / 4
            self._failures = failures
        if is_backlog and len(leases) >= MIN_SIZE and cpu_s > self._cpu_s:
            is_partial_round = len(tenants) == len(leases)
            target_size = self._maximum if is_partial_round else len(leases) * _BATCH_S / (cpu_s - self._cpu_s)
            self._size = max(MIN_SIZE, min(self._maximum, self._size + (target_size - self._size) / 4))
        self._cpu_s = cpu_s
