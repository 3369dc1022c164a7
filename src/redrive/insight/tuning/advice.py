"""Chooses the smallest retry budget that the history supports, or explains why it supports none."""

from __future__ import annotations

import enum
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from redrive.domain.policy import Policy
from redrive.domain.units import HOUR, Microseconds
from redrive.insight.tuning.history import RetryResult
from redrive.insight.tuning.recovery import AGES_US, EXHAUSTED, MIN_INCIDENTS, RecoveryEstimate, age_bracket
from redrive.insight.tuning.survival import EPSILON, interval
from redrive.ledger.records import Record
from redrive.ledger.times import format_span, format_utc

TARGET: Final = 0.99
_MIN_AGE_US: Final = HOUR
"""Never lower ``max_age`` below this, so that deliveries outlast a deployment, an expired lease or an open breaker."""
_PLATEAU_ATTEMPTS: Final = 3
"""Attempts that must be observed beyond a cap before the remaining failures are considered persistent."""
_BLOCKED_SHARE: Final = 0.25
"""Warn if blocked retries account for more than this share of the time between attempts."""


class AdviceVerdict(enum.StrEnum):
    """Whether the history supports a recommendation. The values appear in JSON output."""

    RECOMMENDED = "recommended"
    NO_RETRYABLE_FAILURES = "no_retryable_failures"
    TOO_THIN = "too_thin"
    NO_RECOVERIES = "no_recoveries"
    CUT_OFF = "cut_off"
    UNFINISHED = "unfinished"


@dataclass(frozen=True, slots=True)
class Caveat(Record):
    """A limit of the evidence, or a risk of following the advice."""

    code: str
    message: str


@dataclass(frozen=True, slots=True)
class RecommendedBudget(Record):
    """A recommended retry budget, and its effect had it applied to the history."""

    max_attempts: int
    cap_us: int
    max_age_us: int
    attempts_interval: tuple[int, int] | None
    """95% interval of the number of attempts that reaches the target."""
    captured: float
    attempts_saved: int
    recoveries_lost: int

    def applied_to(self, policy: Policy) -> Policy:
        """Return ``policy`` with this budget."""
        cap, max_age = Microseconds(self.cap_us), Microseconds(self.max_age_us)
        return replace(policy, max_attempts=self.max_attempts, cap=cap, max_age=max_age)


@dataclass(frozen=True, slots=True)
class Advice(Record):
    """The conclusion from one history."""

    verdict: AdviceVerdict
    summary: str
    recommendation: RecommendedBudget | None
    caveats: tuple[Caveat, ...]


def advise(recovery: RecoveryEstimate, target: float = TARGET, touch_cost: int = 0) -> Advice:
    """Recommend the smallest budget that captures a share of the recoveries.

    Args:
        recovery: The estimates to use.
        target: The share of recoveries to capture, above 0 and at most 1.
        touch_cost: The cost of handling a dead letter, in attempts. Further attempts are added if they cost less than
            the dead letters that they prevent. Defaults to 0, which adds none.
    """
    attempts = recovery.attempt_curve.reaches(target)
    caveats = tuple(_evidence_caveats(recovery))
    if objection := _check_sample_size(recovery) or _check_cut_off(recovery, attempts, target):
        return Advice(*objection, None, caveats)
    budget = _build_budget(recovery, _cheapest_cap(recovery, attempts, touch_cost), target)
    summary = (
        f"Counting each incident once, {budget.max_attempts} attempts capture {budget.captured:.1%} of recoveries, "
        f"with a backoff ceiling of {format_span(budget.cap_us)} and an age budget of {format_span(budget.max_age_us)}."
    )
    return Advice(AdviceVerdict.RECOMMENDED, summary, budget, (*_risk_caveats(recovery, budget, target), *caveats))


def _check_sample_size(recovery: RecoveryEstimate) -> tuple[AdviceVerdict, str] | None:
    """Explain why there are too few observations, or return None if there are enough."""
    if not recovery.history.totals.failed_first:
        return AdviceVerdict.NO_RETRYABLE_FAILURES, "Cannot tell: no retryable failure has used an attempt."
    if recovery.recovered_incidents >= MIN_INCIDENTS:
        return None
    if recovery.incidents >= MIN_INCIDENTS and not recovery.recovered_incidents:
        return AdviceVerdict.NO_RECOVERIES, (
            f"Cannot tell: no delivery had recovered by attempt {recovery.last_attempt}, where the history ends. "
            "If these failures can never succeed, classify them as permanent. Otherwise, allow more attempts."
        )
    return AdviceVerdict.TOO_THIN, (
        f"Cannot tell: the history is too thin. A recommendation needs {MIN_INCIDENTS} separate incidents with a "
        f"recovery, and this history has {recovery.recovered_incidents}. Keep the current policy."
    )


def _check_cut_off(recovery: RecoveryEstimate, attempts: int, target: float) -> tuple[AdviceVerdict, str] | None:
    """Explain why the history ends too early to recommend ``attempts``, or return None if it is long enough.

    Deliveries that ran out of attempts, expired or are still pending might have recovered later.
    """
    curve = recovery.attempt_curve
    # The share of failures that could recover unobserved without taking the captured share below the target.
    tolerance = curve.recovered[-1] * (1 / target - 1) + EPSILON
    replayed_share = expired_share = 0.0
    exhausted_at = 0
    for failure, weight in recovery.weighted():
        if failure.fate in EXHAUSTED:
            exhausted_at = max(exhausted_at, failure.attempts)
            replayed_share += weight * failure.replayed
            expired_share += weight * (
                failure.fate == RetryResult.EXPIRED and failure.attempts < attempts + _PLATEAU_ATTEMPTS
            )
    if replayed_share > tolerance:
        return AdviceVerdict.CUT_OFF, (
            "Cannot tell: the history is cut off by the retry budget. "
            f"{replayed_share:.1%} of failed deliveries exhausted "
            "it and succeeded when replayed. Unless they needed a manual fix, raise max_attempts and max_age."
        )
    if expired_share > tolerance:
        return AdviceVerdict.CUT_OFF, (
            "Cannot tell: the history is cut off by the age budget. "
            f"{expired_share:.1%} of failed deliveries expired before "
            "recovery levelled off. Raise max_age and collect more history."
        )
    if curve.unresolved <= tolerance or exhausted_at >= attempts + _PLATEAU_ATTEMPTS:
        return None
    if exhausted_at == recovery.last_attempt:
        return AdviceVerdict.CUT_OFF, (
            f"Cannot tell: the history is cut off at attempt {exhausted_at}, before recovery levelled off, with "
            f"{curve.unresolved:.1%} of failed deliveries still failing. Raise max_attempts to at least "
            f"{attempts + _PLATEAU_ATTEMPTS} and collect more history."
        )
    return AdviceVerdict.UNFINISHED, (
        f"Cannot tell yet: {curve.unresolved:.1%} of failed deliveries are still pending, or were stopped, and may "
        f"need more than {recovery.last_attempt} attempts. Try again when pending deliveries have finished."
    )


def _cheapest_cap(recovery: RecoveryEstimate, minimum: int, touch_cost: int) -> int:
    """Return the attempt cap, from ``minimum`` up, with the lowest total cost of attempts and dead letters."""
    attempt_counts, recovered = recovery.counts.at_risk(), recovery.counts.recovered
    caps = range(minimum, recovery.last_attempt + 1)
    return min(caps, key=lambda cap: sum(attempt_counts[: cap + 1]) + touch_cost * sum(recovered[cap + 1 :]))


def _build_budget(recovery: RecoveryEstimate, attempts: int, target: float) -> RecommendedBudget:
    """Recommend the smallest backoff ceiling and ``max_age`` that keep every recovery seen within ``attempts``."""
    totals, curve = recovery.history.totals, recovery.attempt_curve
    observed_policy = max(recovery.policies.values(), key=lambda policy: policy.max_attempts)
    # A lower ceiling would move attempts earlier, to times at which the history does not show that they succeed.
    cap_us = max(observed_policy.delay(attempts - 1, 1.0), recovery.policy.floor)
    schedule_us = _total_backoff_us(observed_policy, attempts, 1.0) + attempts * totals.longest_attempt_us
    oldest_us = max(
        failure.age_us
        for failure, _ in recovery.weighted()
        if failure.fate == RetryResult.RECOVERED and failure.attempts <= attempts
    )
    # Round up to a standard age that covers the oldest recovery, and the longest wait plus all retries.
    max_age = AGES_US[age_bracket(max(oldest_us, totals.longest_wait_us + schedule_us) + 1)]
    # Keep the current max_age if deliveries expired while waiting, or if nothing observed requires raising it.
    if totals.expired_waiting or max(oldest_us, totals.longest_wait_us) < recovery.policy.max_age < max_age:
        max_age = max(recovery.policy.max_age, oldest_us + 1)
    return RecommendedBudget(
        max_attempts=attempts,
        cap_us=cap_us,
        max_age_us=max(max_age, min(recovery.policy.max_age, _MIN_AGE_US)),
        attempts_interval=interval(sample.reaches(target) for sample in recovery.resamples),
        captured=round(curve.recovered[attempts] / curve.recovered[-1], 6),
        attempts_saved=int(sum(recovery.counts.at_risk()[attempts + 1 :])),
        recoveries_lost=int(sum(recovery.counts.recovered[attempts + 1 :])),
    )


def _total_backoff_us(policy: Policy, attempts: int, jitter_sample: float) -> int:
    """Return the total delay between ``attempts`` attempts, from shortest (``jitter_sample`` 0) to longest (1)."""
    return sum(policy.delay(attempt, jitter_sample) for attempt in range(1, attempts))


def _risk_caveats(recovery: RecoveryEstimate, budget: RecommendedBudget, target: float) -> Iterator[Caveat]:
    """Yield warnings about the risks of adopting the recommended retry budget."""
    arrivals = recovery.history.arrivals
    current_us, proposed_us = (
        min(_total_backoff_us(policy, policy.max_attempts, 0.5), policy.max_age)
        for policy in (recovery.policy, budget.applied_to(recovery.policy))
    )
    if proposed_us < current_us:
        yield Caveat(
            "shorter_cover",
            f"Retries would end after about {format_span(proposed_us)} instead of {format_span(current_us)}, "
            "so a longer outage would need a "
            f"replay. This history spans {format_span(max(arrivals) - min(arrivals))} and cannot show rarer outages.",
        )
    if budget.max_age_us < recovery.policy.max_age:
        yield Caveat(
            "shorter_age",
            f"Deliveries would also expire after {format_span(budget.max_age_us)} in a backlog, "
            "behind a circuit breaker or "
            "without a worker. If they must survive longer waits, keep your current max_age when you apply the change.",
        )
    lost_share = budget.recoveries_lost / recovery.fates[RetryResult.RECOVERED]
    if lost_share > 2 * (1 - target):
        yield Caveat(
            "large_incident",
            f"Large incidents count only once. Counted by delivery, this budget would have lost {lost_share:.1%} of "
            "recoveries. To cover them, pass --target 100 or --touch-cost.",
        )
    if (recovery.recovered_incidents + 1) * (1 - target) < 1:
        yield Caveat(
            "small_sample",
            f"There are too few incidents to confirm the target: the next has up to a 1 in "
            f"{recovery.recovered_incidents + 1:,} chance of needing more attempts than any so far.",
        )
    if exhausted := sum(recovery.fates[fate] for fate in EXHAUSTED):
        yield Caveat(
            "unobserved_tail",
            f"{exhausted:,} of the failed deliveries exhausted the budget. The history cannot show recoveries after "
            f"attempt {recovery.last_attempt}.",
        )


def _evidence_caveats(recovery: RecoveryEstimate) -> Iterator[Caveat]:
    """Yield warnings about gaps and biases in the history on which the retry advice is based."""
    history, totals = recovery.history, recovery.history.totals
    if history.retained_since is not None:
        yield Caveat(
            "retention",
            f"Deliveries enqueued before {format_utc(history.retained_since)} are left out, "
            "because ledger retention has "
            "deleted part of that history.",
        )
    if excluded := totals.failed_first - recovery.failed:
        yield Caveat("other_backoff", f"The estimates omit {excluded:,} of the failures, which used another backoff.")
    if totals.blocked_us > _BLOCKED_SHARE * (totals.blocked_us + totals.backoff_us):
        yield Caveat(
            "blocked_retries",
            "Due retries often waited for a worker, limit, pause or circuit breaker. Without those waits, the same "
            "outages would use more attempts. Check any change with redrive simulate.",
        )
    if totals.expired_waiting:
        yield Caveat(
            "expired_waiting",
            f"{totals.expired_waiting:,} of the deliveries expired while queued or throttled. Do not lower max_age.",
        )
