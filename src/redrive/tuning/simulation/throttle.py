"""The destination's rate limit, 429 block and circuit breaker, kept in memory instead of in the ledger.

The rules come from :mod:`redrive.domain`. The bookkeeping around them follows ``ledger/lifecycle/worker_report.py``,
and ``tests/tuning/simulation/test_agreement.py`` compares the two.
"""

from dataclasses import dataclass
from typing import Final

from redrive.domain.breaker import (
    BreakerRules,
    BreakerState,
    BreakerWindow,
    LatestAttempts,
    evaluate_breaker,
    health_signal,
)
from redrive.domain.limits import (
    DEFAULT_BLOCK_US,
    FOREVER,
    Breaker,
    Limit,
    blocked_until,
    blocks_destination,
    next_adaptive_rate,
)
from redrive.domain.outcome import DELIVERED, Outcome
from redrive.domain.units import SECOND
from redrive.ledger.limits.adaptive_rate import QUIET_US, STEP_US
from redrive.tuning.simulation.bucket import Bucket
from redrive.tuning.simulation.clock import SimulationClock
from redrive.worker.tally import FOLLOW_UP_REPORTS, INTERVAL_S

_REPORT_US: Final = int(INTERVAL_S * SECOND)


@dataclass(slots=True)
class _Tally:
    """The results since the workers' last report."""

    succeeded: int = 0
    failed: int = 0
    throttled: int = 0
    longest: int = 0


class Throttle:
    """Decides when attempts may start.

    Attributes:
        openings: How often the closed circuit breaker opened.
        throttled: The number of 429 responses.
    """

    def __init__(self, clock: SimulationClock, limit: Limit, rules: BreakerRules, retry_after_cap: int) -> None:
        self._clock = clock
        self._rules = rules
        self._retry_after_cap = retry_after_cap
        self._free_permits = limit.concurrency or FOREVER
        """How many more attempts the concurrency limit allows."""
        self._bucket = None if limit.rate is None else Bucket(limit.rate, limit.burst)
        self._is_adaptive = limit.empty
        """Whether the rate limit is learned from 429 responses, because no limit is configured."""
        self._adapted_at = 0
        self._blocked_until = 0
        """The end of the pause that a 429 response caused."""
        self._state = BreakerState()
        self._open_until = 0
        """When the open circuit breaker allows its next probe."""
        self._window_since: int | None = None
        """When the circuit breaker began counting successes and failures, or None if it is not counting."""
        self._window_succeeded = self._window_failed = 0
        self._tally = _Tally()
        self._reports_left = 0
        """How many more times to apply ``_tally``, the latest results, as real workers do in periodic reports."""
        self.openings = 0
        self.throttled = 0

    def opens_at(self) -> int:
        """Return the earliest start of the next attempt, or ``FOREVER`` if a running attempt must finish first."""
        if not self._free_permits:
            return FOREVER
        at = self._blocked_until if self._blocked_until > self._open_until else self._open_until  # faster than max()
        return self._bucket.next_token_at if self._bucket and self._bucket.next_token_at > at else at

    def available_capacity(self) -> int:
        """Return how many attempts may start now, provided that :meth:`opens_at` has passed."""
        # A circuit breaker that has opened and not yet closed allows a single probe.
        if self._state.opens:
            return 1
        return min(self._free_permits, self._bucket.tokens(self._clock.now) if self._bucket else FOREVER)

    def start(self) -> bool:
        """Count the start of an attempt, and return whether it is the circuit breaker's probe."""
        self._free_permits -= 1
        if self._bucket is not None:
            self._bucket.spend(self._clock.now)
        if not self._state.opens:
            return False
        self._state = BreakerState(Breaker.HALF_OPEN, self._clock.now, self._state.opens)
        self._open_until = FOREVER
        return True

    def finish(self, outcome: Outcome, duration: int, jitter: float) -> None:
        """Count the end of an attempt, and pause sending if the receiver asked for that.

        The counts in ``_tally`` reach the circuit breaker and adaptive rate limit with the next periodic report.
        """
        self._free_permits += 1
        tally, healthy = self._tally, outcome is DELIVERED or health_signal(outcome)
        if healthy is not None:
            tally.succeeded += healthy
            tally.failed += not healthy
            if duration > tally.longest:
                tally.longest = duration
        elif blocks_destination(outcome):
            self.throttled += 1
            tally.throttled += not outcome.retry_after_us
            if outcome.retry_after_us or not (self._is_adaptive and self._bucket):
                wait = min(outcome.retry_after_us or DEFAULT_BLOCK_US, self._retry_after_cap)
                self._blocked_until = max(self._blocked_until, blocked_until(self._clock.now, wait, jitter))
        if not self._reports_left:
            self._reports_left = 1
            self._schedule_report()

    def finish_probe(self, outcome: Outcome, lease_end: int) -> None:
        """Close or reopen the circuit breaker. After an inconclusive probe, the next one starts at ``lease_end``."""
        self._open_until = lease_end
        healthy, started = health_signal(outcome), self._state.since
        if healthy is not None:
            self._update_breaker(
                BreakerWindow(0, 0), LatestAttempts(started, None) if healthy else LatestAttempts(None, started)
            )

    def _schedule_report(self) -> None:
        """Schedule the next update of the circuit breaker and adaptive rate limit, at a real worker's interval."""
        self._clock.call_at(self._clock.now + _REPORT_US, self._report, self._tally)

    def _report(self, tally: _Tally) -> None:
        """Apply the latest attempt counts to the adaptive rate limit and circuit breaker, then reset them."""
        now, since, rules = self._clock.now, self._window_since, self._rules
        if self._is_adaptive and (self._bucket or tally.throttled):
            self._adapt(tally)
        self._reports_left -= 1
        is_recent = since is not None and since >= now - rules.window_us
        if tally.failed or is_recent:
            if since is None or (not is_recent and since < rules._window_start(now, tally.longest)):
                self._window_since = since = now
                self._window_succeeded = self._window_failed = 0
            self._window_succeeded += tally.succeeded
            self._window_failed += tally.failed
            if self._window_failed >= rules.share * rules.volume:  # fewer failures cannot open the breaker
                self._update_breaker(
                    BreakerWindow(self._window_succeeded, self._window_failed, since), LatestAttempts()
                )
                if tally.failed:
                    self._reports_left = FOLLOW_UP_REPORTS  # the breaker may still open without further results
        tally.succeeded = tally.failed = tally.throttled = tally.longest = 0
        if self._reports_left:
            self._schedule_report()

    def _update_breaker(self, window: BreakerWindow, probe_results: LatestAttempts) -> None:
        if transition := evaluate_breaker(self._rules, self._clock.now, self._state, window, probe_results):
            self.openings += self._state.breaker is Breaker.CLOSED
            self._state = BreakerState(transition.breaker, self._clock.now, transition.opens)
            self._open_until = transition.until
            self._window_since = None

    def _adapt(self, tally: _Tally) -> None:
        """Update the adaptive rate limit, which follows 429 responses without Retry-After."""
        now, bucket = self._clock.now, self._bucket
        if bucket is None:
            rate = next_adaptive_rate(None, tally.succeeded, tally.throttled)
        elif now >= self._adapted_at + QUIET_US:
            rate = None
        elif now >= self._adapted_at + STEP_US and (tally.succeeded or tally.throttled):
            rate = next_adaptive_rate(bucket.rate, tally.succeeded, tally.throttled)
        else:
            return
        self._adapted_at = now
        if bucket and rate:
            bucket.set_rate(rate)
        else:
            self._bucket = Bucket(rate) if rate else None
