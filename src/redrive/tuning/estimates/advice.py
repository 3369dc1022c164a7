"""Chooses a retry budget that keeps the observed recoveries and survives an outage, or explains why it cannot."""

import enum
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from redrive.domain.policy import ResolvedPolicy
from redrive.domain.text import plural
from redrive.domain.units import DAY, Microseconds, duration_text
from redrive.ledger.records import Record
from redrive.ledger.times import format_span, format_utc
from redrive.tuning.estimates.history import FailedDelivery, RetryResult
from redrive.tuning.estimates.outage import (
    OutageCheck,
    attempts_to_outlast,
    check_outage,
    describe_remedy,
    describe_shortfall,
    longest_outage_us,
)
from redrive.tuning.estimates.recovery import EXHAUSTED, MIN_INCIDENTS, RecoveryEstimate, same_backoff
from redrive.tuning.estimates.survival import EPSILON, interval

TARGET: Final = 0.99
"""Without an explicit target, the history must be long enough to show this share of all possible recoveries."""
SURVIVE_US: Final = DAY
"""The outage to survive by default."""
MIN_SAVING: Final = 0.05
"""A smaller budget is recommended only if it saves at least this share of all attempts."""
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
    KEEP_CURRENT = "keep_current"
    TOO_SHORT = "too_short"


@dataclass(frozen=True, slots=True)
class Caveat(Record):
    """A limit of the evidence, or a risk of following the advice."""

    code: str
    message: str


@dataclass(frozen=True, slots=True)
class RecommendedBudget(Record):
    """A recommended retry budget, and its effect had it applied to the history. Every delivery counts."""

    max_attempts: int
    cap_us: int
    max_age_us: int
    attempts_interval: tuple[int, int] | None
    """95% interval of the number of attempts that reaches the target."""
    captured: float
    attempts_saved: int
    recoveries_lost: int

    def applied_to(self, policy: ResolvedPolicy) -> ResolvedPolicy:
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
    outage: OutageCheck | None = None


def advise(
    recovery: RecoveryEstimate, target: float | None = None, touch_cost: int = 0, survive_us: int = SURVIVE_US
) -> Advice:
    """Recommend the smallest safe attempt cap, or the current policy if that cap saves little. Keep ``max_age``.

    Args:
        recovery: The estimates to use.
        target: The share of recoveries to capture, above 0 and at most 1. Defaults to every observed recovery.
        touch_cost: The cost of handling a dead letter, in attempts. Further attempts are added if they cost less than
            the dead letters that they prevent. Defaults to 0, which adds none.
        survive_us: The outage to survive with the worst case of jitter, in microseconds. Defaults to 24 hours.
    """
    policy, caveats = recovery.policy, tuple(_evidence_caveats(recovery))
    outage = check_outage(policy, survive_us)
    shortfall = "" if outage.survives else f"{describe_shortfall(outage)} "
    remedy = "" if outage.survives else f"{describe_remedy(policy, outage)} "
    if objection := _find_objection(recovery, target):
        verdict, summary = objection
        if verdict is AdviceVerdict.TOO_THIN and outage.survives:
            summary += " Keep the current policy."
        return Advice(verdict, shortfall + remedy + summary, None, caveats, outage)
    if outage.attempts_needed is None or outage.max_age_needed_us is not None:
        return Advice(AdviceVerdict.TOO_SHORT, shortfall + remedy.rstrip(), None, caveats, outage)
    attempts = max(_attempts_for_recoveries(recovery, target or 1, touch_cost), outage.attempts_needed)
    budget = _build_budget(recovery, attempts, target or 1)
    if max_age_us := check_outage(budget.applied_to(policy), survive_us).max_age_needed_us:
        summary = (
            f"To keep the observed recoveries and survive the outage, raise max_attempts to {attempts}, cap to "
            f"{duration_text(budget.cap_us)} and max_age to {duration_text(max_age_us)}."
        )
        return Advice(AdviceVerdict.TOO_SHORT, summary, None, caveats, outage)
    attempt_count = recovery.history.totals.attempts
    if attempts <= policy.max_attempts and budget.attempts_saved < MIN_SAVING * attempt_count:
        reason = (
            "No smaller budget is safe for this history."
            if attempts == policy.max_attempts
            else f"The smallest safe budget, {plural(attempts, 'attempt')}, would have saved only "
            f"{budget.attempts_saved:,} of {attempt_count:,} attempts ({budget.attempts_saved / attempt_count:.1%})."
        )
        current = _build_budget(recovery, policy.max_attempts, target or 1)
        return Advice(AdviceVerdict.KEEP_CURRENT, f"Keep the current policy. {reason}", current, caveats, outage)
    summary = shortfall + _describe_budget(recovery, budget)
    return Advice(AdviceVerdict.RECOMMENDED, summary, budget, (*_risk_caveats(recovery, budget), *caveats), outage)


def _find_objection(recovery: RecoveryEstimate, target: float | None) -> tuple[AdviceVerdict, str] | None:
    """Explain why the history supports no attempt cap, or return None if it supports one."""
    share = target or TARGET
    return (
        _check_sample_size(recovery)
        or _check_cut_off(recovery, recovery.attempt_curve.reaches(share), share)
        or _check_max_age(recovery, target or 1)
    )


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
        f"recovery, and this history has {recovery.recovered_incidents}."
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


def _check_max_age(recovery: RecoveryEstimate, target: float) -> tuple[AdviceVerdict, str] | None:
    """Explain why the current ``max_age``, lowered since the history began, misses the target whatever the cap."""
    policies, max_age = recovery.history.policies, recovery.policy.max_age
    late_ages = [
        failure.age_us
        for failure in _recoveries(recovery)
        if max_age <= min(failure.age_us, policies[failure.policy_version].max_age - 1)
    ]
    if not late_ages or len(late_ages) <= (1 - target) * sum(1 for _ in _recoveries(recovery)):
        return None
    return AdviceVerdict.TOO_SHORT, (
        f"The current max_age of {format_span(max_age)} would have lost {plural(len(late_ages), 'recovery')}. "
        f"Raise max_age above {format_span(max(late_ages))}."
    )


def _recoveries(recovery: RecoveryEstimate) -> Iterator[FailedDelivery]:
    """Yield every delivery that a retry recovered, including those with another backoff."""
    for timeline in recovery.history.timelines.values():
        yield from (failure for failure in timeline.failures() if failure.fate == RetryResult.RECOVERED)


def _extended_policy(recovery: RecoveryEstimate) -> ResolvedPolicy:
    """Return the current policy, with the backoff ceiling of an earlier policy that allowed more attempts."""
    longest = max((recovery.policy, *recovery.policies.values()), key=lambda policy: policy.max_attempts)
    return replace(recovery.policy, max_attempts=longest.max_attempts, cap=max(recovery.policy.cap, longest.cap))


def _attempts_for_recoveries(recovery: RecoveryEstimate, target: float, touch_cost: int) -> int:
    """Return the attempt cap that captures the share ``target`` of the recoveries."""
    if target < 1:
        return _cheapest_cap(recovery, recovery.attempt_curve.reaches(target), touch_cost)
    attempts, slowest_by_version = 1, Counter[int]()
    for failure in _recoveries(recovery):
        attempts, version = max(attempts, failure.attempts), failure.policy_version
        duration_us = max(failure.age_us, failure.last_failed_at - failure.first_at + 1)
        slowest_by_version[version] = max(slowest_by_version[version], duration_us)
    # The same fault takes more attempts if jitter draws shorter delays, so the cap must also span the slowest recovery.
    extended = _extended_policy(recovery)
    for version, slowest_us in slowest_by_version.items():
        observed = recovery.history.policies[version]
        ceiling = max(observed.max_attempts, recovery.policy.max_attempts)
        needed = attempts_to_outlast(extended, slowest_us) or ceiling
        # With the same delays, the budget under which a delivery recovered is enough.
        is_same = same_backoff(replace(extended, max_attempts=observed.max_attempts), observed)
        attempts = max(attempts, min(needed, ceiling) if is_same else needed)
    return attempts


def _cheapest_cap(recovery: RecoveryEstimate, minimum: int, touch_cost: int) -> int:
    """Return the attempt cap, from ``minimum`` up, with the lowest total cost of attempts and dead letters."""
    attempt_counts, recovered = recovery.counts.at_risk(), recovery.counts.recovered
    caps = range(minimum, recovery.last_attempt + 1)
    return min(caps, key=lambda cap: sum(attempt_counts[: cap + 1]) + touch_cost * sum(recovered[cap + 1 :]))


def _build_budget(recovery: RecoveryEstimate, attempts: int, target: float) -> RecommendedBudget:
    """Return the current policy's budget with another attempt cap, and count its effect on the history."""
    policy, curve = recovery.policy, recovery.attempt_curve
    return RecommendedBudget(
        max_attempts=attempts,
        cap_us=_extended_policy(recovery).cap if attempts > policy.max_attempts else policy.cap,
        max_age_us=policy.max_age,
        attempts_interval=interval(sample.reaches(target) for sample in recovery.resamples),
        captured=round(curve.recovered[min(attempts, recovery.last_attempt)] / curve.recovered[-1], 6),
        attempts_saved=int(sum(recovery.counts.at_risk()[attempts + 1 :])),
        recoveries_lost=int(sum(recovery.counts.recovered[attempts + 1 :])),
    )


def _describe_budget(recovery: RecoveryEstimate, budget: RecommendedBudget) -> str:
    """State the change, the recoveries that it keeps and the outage that it survives."""
    policy, recovered = recovery.policy, recovery.fates[RetryResult.RECOVERED]
    share_text = f"{recovered - budget.recoveries_lost:,} of" if budget.recoveries_lost else "all"
    effect = (
        f"keeps {share_text} {recovered:,} observed recoveries and survives an outage of "
        f"{format_span(longest_outage_us(budget.applied_to(policy)))}"
    )
    change = f"max_attempts from {policy.max_attempts} to {budget.max_attempts}"
    if budget.max_attempts > policy.max_attempts:
        cap = f", and cap to {format_span(budget.cap_us)}" if budget.cap_us != policy.cap else ""
        return f"Raise {change}{cap}. That budget {effect}."
    attempt_count = recovery.history.totals.attempts
    return (
        f"Lower {change}. That budget {effect}. It would have saved {budget.attempts_saved:,} of {attempt_count:,} "
        f"attempts ({budget.attempts_saved / attempt_count:.1%})."
    )


def _risk_caveats(recovery: RecoveryEstimate, budget: RecommendedBudget) -> Iterator[Caveat]:
    """Yield warnings about the risks of adopting the recommended retry budget."""
    policy, arrivals = recovery.policy, recovery.history.arrivals
    if budget.max_attempts > 2 * policy.max_attempts:
        yield Caveat(
            "more_attempts",
            f"A delivery that never recovers would use {budget.max_attempts} attempts instead of "
            f"{policy.max_attempts}. With a higher cap or factor, fewer attempts span the same time.",
        )
    if budget.max_attempts >= policy.max_attempts:
        return
    current_us, proposed_us = longest_outage_us(policy), longest_outage_us(budget.applied_to(policy))
    if proposed_us < current_us:
        yield Caveat(
            "shorter_cover",
            f"The current policy survives an outage of {format_span(current_us)}. After the change, an outage longer "
            f"than {format_span(proposed_us)} can need a replay. This history spans "
            f"{format_span(max(arrivals) - min(arrivals))} and cannot show rarer outages.",
        )
    if pending := sum(
        failure.fate == RetryResult.PENDING and failure.attempts >= budget.max_attempts
        for failure, _ in recovery.weighted()
    ):
        yield Caveat(
            "pending_beyond_cap",
            f"{pending:,} of the pending deliveries have already used {budget.max_attempts} attempts or more. "
            "If they recover, this cap is too low.",
        )
    if (recovery.recovered_incidents + 1) * (1 - TARGET) < 1:
        yield Caveat(
            "small_sample",
            f"The history has few incidents: the next has up to a 1 in {recovery.recovered_incidents + 1:,} chance of "
            "needing more attempts than any so far.",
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
            "outages would use more attempts. Check any change with redrive policy simulate.",
        )
    if totals.expired_waiting:
        yield Caveat(
            "expired_waiting",
            f"{totals.expired_waiting:,} of the deliveries expired while queued or throttled. Do not lower max_age.",
        )
