"""State transitions of the per-destination circuit breaker."""

from dataclasses import dataclass
from typing import Final, NamedTuple

from redrive.domain.limits import Breaker
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.errors import InvalidInput

HEARD_US: Final = 2 * SECOND
"""Minimum delay from the first failure to opening. Workers report every 0.5 to 1.5 s, so all have reported by then."""
INTERNAL_PROBE_US: Final = 5 * SECOND
"""Longest time between the starts of two probes of an internal destination."""
_HEALTHY: Final = (OutcomeKind.DELIVERED, OutcomeKind.NO_OP, OutcomeKind.PERMANENT)
_UNHEALTHY: Final = (OutcomeKind.RETRYABLE, OutcomeKind.UNKNOWN)
_DESTINATION_WIDE: Final = (Category.TLS, Category.CREDENTIAL_REFUSED)
_NO_HEALTH_SIGNAL: Final = frozenset(
    {
        Category.HTTP_429,  # handled by throttling the destination
        Category.OWN_FAULT,
        Category.RETRY_REQUESTED,
        Category.CONFIRM_FAILED,
        Category.WORKER_LOST,
        Category.SHUTDOWN,
        Category.THROTTLED,
        Category.AGE,
        # Local failures: the destination was never contacted.
        Category.FORBIDDEN_ADDRESS,
        Category.PAYLOAD_INVALID,
        Category.POLICY,
        Category.UNDECODABLE,
        Category.UNKNOWN_HANDLER,
    }
)


@dataclass(frozen=True, slots=True)
class BreakerRules:
    """Circuit breaker settings. Each destination has one breaker, shared by all workers.

    A breaker opens when at least ``volume`` attempts finish within the window and at least ``share`` of them fail, once
    every worker has had time to report. After the open period, one delivery is sent as a probe. All durations are in
    microseconds, and None stands for ``"never"``.

    Raises:
        InvalidInput: A setting is out of range.
    """

    enabled: bool = True
    share: float = 0.8
    volume: int = 50
    window_us: int = 30 * SECOND
    open_us: int = 30 * SECOND
    open_most_us: int = 10 * MINUTE
    disable_us: int | None = 5 * DAY
    probe_us: int = HOUR

    def __post_init__(self) -> None:
        if not 0 < self.share <= 1:
            raise InvalidInput("breaker share must be above 0 and at most 1", param="share")
        if not 1 <= self.volume <= 1_000_000:
            raise InvalidInput("breaker volume must be 1 to 1,000,000", param="volume")
        if not 5 * SECOND <= self.window_us <= HOUR:
            raise InvalidInput("breaker window must be 5 s to 1 h", param="window")
        if not 1 <= self.open_us <= self.open_most_us <= DAY:
            raise InvalidInput("breaker durations must satisfy 0 < open_for <= open_at_most <= 1 day", param="open_for")
        if self.disable_us is not None and self.disable_us <= 0:
            raise InvalidInput('breaker disable_after must be a positive duration or "never"', param="disable_after")
        if not SECOND <= self.probe_us <= DAY:
            raise InvalidInput("breaker probe_every must be 1 s to 1 day", param="probe_every")

    def _window_start(self, now: int, longest_us: int) -> int:
        """Return the start of the time window in which the circuit breaker counts failures.

        The window spans at least three times the longest attempt, because timeouts are reported in bursts.
        """
        return now - max(self.window_us, 3 * longest_us)

    def _open_for(self, opens: int) -> int:
        """Return how many microseconds the circuit breaker stays open after opening ``opens`` times in a row."""
        return min(self.open_us << min(opens - 1, 20), self.open_most_us)


class BreakerWindow(NamedTuple):
    """A destination's attempt counts since the first failure in the window, which occurred at ``since``."""

    succeeded: int
    failed: int
    since: int = 0

    @property
    def completed(self) -> int:
        return self.succeeded + self.failed


class BreakerState(NamedTuple):
    """The stored state of a circuit breaker."""

    breaker: Breaker = Breaker.CLOSED
    since: int = 0
    opens: int = 0


class LatestAttempts(NamedTuple):
    """When a destination's latest successful and latest failed attempts started, according to one worker report.

    A field is None if the report has no such attempt.
    """

    succeeded_started_at: int | None = None
    failed_started_at: int | None = None


class BreakerTransition(NamedTuple):
    """A circuit breaker state transition and its reason."""

    breaker: Breaker
    until: int
    opens: int
    what: str
    why: str


def health_signal(outcome: Outcome) -> bool | None:
    """Return True if the outcome indicates a healthy destination, False if unhealthy, or None if neither."""
    if outcome.category in _NO_HEALTH_SIGNAL:
        return None
    if outcome.category in _DESTINATION_WIDE:
        return False  # affects every delivery to the destination, even if permanent for this one
    if outcome.kind in _HEALTHY:
        return True  # a rejection still shows that the destination is up
    if outcome.kind in _UNHEALTHY:
        return False
    return None


def evaluate_breaker(
    rules: BreakerRules, now: int, standing: BreakerState, window: BreakerWindow, seen: LatestAttempts
) -> BreakerTransition | None:
    """Return the circuit breaker's next transition from the state ``standing``, or None if it does not change.

    A closed breaker opens once ``rules.volume`` attempts have finished and the fraction ``rules.share`` of them failed.
    A half-open breaker ignores attempts that started before it became half-open.
    """
    if not rules.enabled:
        if standing.breaker is Breaker.CLOSED:
            return None
        return BreakerTransition(Breaker.CLOSED, 0, 0, "closed", "circuit breakers are disabled")
    if standing.breaker is Breaker.CLOSED:
        if window.completed < rules.volume or window.failed < rules.share * window.completed:
            return None
        # After the first failure, give every worker time to report its attempts.
        if now < window.since + HEARD_US:
            return None
        window_s = max(rules.window_us, now - (window.since or now)) / SECOND
        reason = f"{window.failed} of {window.completed} attempts failed within {window_s:.3g} s"
        return BreakerTransition(Breaker.OPEN, now + rules._open_for(1), 1, "opened", reason)
    if standing.breaker is Breaker.HALF_OPEN:
        if seen.succeeded_started_at is not None and seen.succeeded_started_at >= standing.since:
            return BreakerTransition(Breaker.CLOSED, 0, 0, "closed", "the trial delivery succeeded")
        if seen.failed_started_at is not None and seen.failed_started_at >= standing.since:
            opens = standing.opens + 1
            reason = f"the trial delivery failed ({standing.opens} in a row)"
            return BreakerTransition(Breaker.OPEN, now + rules._open_for(opens), opens, "reopened", reason)
    return None
