"""The cost that each attempt cap would have had, counted by delivery."""

from typing import NamedTuple

from redrive.tuning.estimates.history import RetryResult
from redrive.tuning.estimates.recovery import RecoveryEstimate
from redrive.tuning.estimates.survival import LifeTable


class Tradeoff(NamedTuple):
    """The effect of one cap. ``attempts`` and ``dead_letters`` are per finished delivery."""

    cap: int
    attempts: float
    dead_letters: float
    slowest_us: int


def tradeoffs(recovery: RecoveryEstimate, extra_cap: int | None = None) -> list[Tradeoff]:
    """Estimate the attempts, dead letters and slowest success that different ``max_attempts`` caps would have given.

    The caps are the attempt numbers at which a retry succeeded, the highest attempt number observed, and
    ``extra_cap`` if the history reaches it.
    """
    totals, table = recovery.history.totals, LifeTable.empty(recovery.last_attempt)
    slowest_us = [0] * len(table.ended)
    for failure, _ in recovery.weighted():
        if failure.fate not in (RetryResult.PENDING, RetryResult.STOPPED):
            table.add(failure.attempts, 1, recovered=failure.fate == RetryResult.RECOVERED, lost=False)
        if failure.fate == RetryResult.RECOVERED:
            slowest_us[failure.attempts] = max(slowest_us[failure.attempts], failure.age_us)
    # Failures with another backoff are left out, so the other deliveries are reduced in proportion.
    included_share = recovery.failed / max(totals.failed_first, 1)
    table.add(1, included_share * totals.succeeded_first, recovered=True, lost=False)
    table.add(1, included_share * totals.rejected_first, recovered=False, lost=True)
    attempt_counts, finished = table.at_risk(), sum(table.ended) or 1
    return [
        Tradeoff(
            cap,
            attempts=sum(attempt_counts[1 : cap + 1]) / finished,
            dead_letters=1 - sum(table.recovered[: cap + 1]) / finished,
            slowest_us=max(slowest_us[: cap + 1]),
        )
        for cap in range(2, recovery.last_attempt + 1)
        if table.recovered[cap] or cap in (recovery.last_attempt, extra_cap)
    ]
