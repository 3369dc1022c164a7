"""An in-memory rate limiter with the arithmetic of the ledger's rate limits."""

from redrive.domain import limits
from redrive.domain.limits import Rate


class Bucket:
    """A token bucket that starts full. A token is available from ``next_token_at``. Times are in microseconds."""

    def __init__(self, rate: Rate, burst: int | None = None) -> None:
        self._full_at_ns = 0
        """The time at which the token bucket is full again. Each spent token moves it later."""
        self.set_rate(rate, burst)

    def set_rate(self, rate: Rate, burst: int | None = None) -> None:
        """Change the rate without refunding spent tokens."""
        self.rate = rate
        self._burst = burst or rate.default_burst
        self._interval_ns = rate.interval_ns
        self.next_token_at = limits.refilled_at(self._full_at_ns, self._interval_ns, self._burst, 1)

    def tokens(self, now: int) -> int:
        """Return the number of available tokens."""
        return limits.available_tokens(self._full_at_ns, self._interval_ns, self._burst, now)

    def spend(self, now: int) -> None:
        """Use one token."""
        self._full_at_ns = limits.spend_tokens(self._full_at_ns, self._interval_ns, now, 1)
        self.next_token_at = limits.refilled_at(self._full_at_ns, self._interval_ns, self._burst, 1)
