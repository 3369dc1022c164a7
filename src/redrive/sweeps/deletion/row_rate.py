"""A policy's ``rate``: one token bucket in the ledger, shared by all workers, with a token for each row."""

from collections.abc import Callable
from datetime import timedelta
from typing import Final

from redrive.domain import limits
from redrive.domain.limits import Rate
from redrive.domain.signals import Snooze
from redrive.ledger.base import Ledger
from redrive.ledger.tables import policy_times
from redrive.ledger.tx import Tx
from redrive.sweeps.policies.policy import RetentionPolicy

BURST_BATCHES: Final = 2
"""The bucket's capacity in full batches. A throttled partition resumes after more than a second, so one is too few."""
MIN_WAIT_US: Final = 1_010_000
"""The shortest wait. A burst run does not exit for a wait of up to a second, and would hang under a test clock."""


class Throttled(Snooze):
    """The policy's rate allows no more rows for now. All of its partitions wait, without using attempts or slots."""

    __module__ = "redrive.cleanup.row_rate"  # stored on attempts as the error class

    def __init__(self, wait_us: int) -> None:
        super().__init__(timedelta(microseconds=max(wait_us, MIN_WAIT_US)))
        self.block = True
        """Also delay the other jobs with the same destination, which work on the same cleanup policy."""


class Allowance:
    """The rows that one attempt has reserved from its policy's rate, and has not processed yet.

    ``count_pending`` counts the partition's next removable rows, up to a limit. Only those are reserved, so that many
    small partitions do not spend a full batch each. A batch that is rolled back keeps its reservation.
    """

    def __init__(self, ledger: Ledger, policy: RetentionPolicy, count_pending: Callable[[int], int]) -> None:
        self._ledger = ledger
        self._policy = policy
        self._count_pending = count_pending
        """Counts the rows that remain to be cleaned up, up to the given limit."""
        self._reserved = 0
        """The number of rows reserved from the policy's rate limit and not yet processed."""

    def limit(self, size: int) -> int:
        """Return the size of the next batch, which is at most ``size``. Raises :class:`Throttled`."""
        rate = self._policy.rate
        if rate is None:
            return size
        if not self._reserved and (count := self._count_pending(min(size, batch_limit(rate)))):
            if wait_us := reserve(self._ledger, self._policy.name, rate, count):
                raise Throttled(wait_us)
            self._reserved = count
        return min(size, self._reserved or 1)  # with no rows left, a last batch finishes the partition

    def spend(self, count: int) -> None:
        """Record that a batch has processed ``count`` rows."""
        self._reserved = max(0, self._reserved - count)


def batch_limit(rate: Rate) -> int:
    """Return a second's worth of rows, and at least one."""
    return max(1, int(rate.per_second))


def reserve(ledger: Ledger, policy: str, rate: Rate, count: int) -> int:
    """Reserve ``count`` rows and return 0, or reserve none and return the microseconds until they are available."""
    interval_ns, burst = rate.interval_ns, BURST_BATCHES * batch_limit(rate)

    def spend(tx: Tx, now: int) -> int:
        # The token bucket, with one token per row, is stored as the time at which it will be full again.
        full_at = policy_times.lock_time(tx, policy, "rate_refilled")
        # Cap that time at one complete refill from now, in case it was stored under a lower rate.
        full_ns = min(full_at * 1000, now * 1000 + burst * interval_ns)
        wait_us = max(0, limits.refilled_at(full_ns, interval_ns, burst, count) - now)
        if not wait_us:
            full_ns = limits.spend_tokens(full_ns, interval_ns, now, count)
        policy_times.set_time(tx, policy, "rate_refilled", full_ns // 1000)
        return wait_us

    return ledger.transact_sync(spend, "maintenance")
