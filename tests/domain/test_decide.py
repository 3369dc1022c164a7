"""``decide``: the named rules as tables, the promises as properties over every input."""

import random
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from tests.domain.rows import (
    CLOCKS,
    DISABLED,
    ENGINE_ONLY,
    FAR_DEADLINE,
    NOW,
    OUTCOMES,
    OWN_FAULT,
    PERMANENT,
    POLICIES,
    RETRYABLE,
    SIX_ATTEMPT_POLICY,
    STANDINGS,
    SUCCESS,
    UNIT,
    UNKNOWN,
    leased,
)
from tests.support.policies import full_policy

from redrive.domain import outcome as outcomes
from redrive.domain.decide import MIN_DEFERRAL, OWN_FAULTS_PER_ATTEMPT, Decision, EntryKind, decide
from redrive.domain.delivery import DeadLetterCause, DeliverySnapshot, Disposition, HoldReason
from redrive.domain.effect import may_have_taken_effect
from redrive.domain.limits import blocks_destination
from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.domain.policy import Jitter, OnUnknown, Policy
from redrive.domain.signals import Postponed
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.worker.outcomes import outcome_of


def judge(state: DeliverySnapshot, outcome: Outcome, on_unknown: OnUnknown = OnUnknown.RETRY) -> Decision:
    return decide(state, outcome, replace(SIX_ATTEMPT_POLICY, on_unknown=on_unknown), NOW, 0.5)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise(
    "unknown-charged",
    "decide-total",
    "decide-within-budget",
    "decide-permanent-never-schedules",
    "decide-deferred-never-charges",
)
@settings(deadline=None, max_examples=600)
@given(STANDINGS, OUTCOMES, POLICIES, CLOCKS, UNIT)
def test_retry_decision_invariants_hold_for_random_inputs(
    standing: DeliverySnapshot, outcome: Outcome, policy: Policy, now: int, u: float
) -> None:
    decision = decide(standing, outcome, policy, now, u)
    disposition, entry, cause = decision.disposition, decision.entry, decision.cause

    assert type(decision.delay_us) is int
    assert decision.delay_us >= 0, "never before now"
    assert decision.category is outcome.category
    is_throttled = (
        standing.disposition is Disposition.LEASED and blocks_destination(outcome) and not outcome.block_destination
    )
    flags = outcome.flags | (Flag.TOLD_TO_WAIT if is_throttled else Flag.NONE)
    assert decision.flags & ~Flag.LATE == (Flag.NONE if entry is EntryKind.DEFERRAL else flags)
    assert (cause is not None) == (disposition is Disposition.DEAD and entry is not EntryKind.EVIDENCE)
    assert disposition is not Disposition.CANCELLED or standing.disposition is Disposition.CANCELLED

    if standing.disposition is not Disposition.LEASED:
        assert entry is EntryKind.EVIDENCE
        assert Flag.LATE in decision.flags
        if standing.disposition is Disposition.WAITING and outcome.kind in SUCCESS:
            assert disposition is SUCCESS[outcome.kind]
        else:
            assert disposition is standing.disposition, "a late report moves nothing else"
            assert decision.ambiguous is standing.ambiguous
        assert (decision.delay_us, decision.attempt) == (0, standing.attempt)
        return

    assert disposition is not Disposition.LEASED
    assert Flag.LATE not in decision.flags
    if outcome.kind in SUCCESS:
        expected = Decision(
            SUCCESS[outcome.kind], EntryKind.ATTEMPT, outcome.category, standing.attempt, flags=outcome.flags
        )
        assert decision == expected, "a success needs no budget"
        return
    assert disposition in (Disposition.WAITING, Disposition.DEAD)
    if disposition is Disposition.WAITING:
        assert now + decision.delay_us < standing.deadline_at, "never at or past the deadline"
        assert outcome.kind is not OutcomeKind.PERMANENT
    elif cause is not DeadLetterCause.AGE_EXHAUSTED:
        assert decision.delay_us == 0
    if outcome.kind is OutcomeKind.PERMANENT:
        assert cause is DeadLetterCause.PERMANENT
    if outcome.kind is OutcomeKind.UNKNOWN and policy.on_unknown is OnUnknown.HOLD:
        assert cause is DeadLetterCause.AMBIGUOUS
    assert decision.ambiguous is (may_have_taken_effect(outcome.kind, outcome.category) or standing.ambiguous)

    is_twentieth_fault = (
        outcome.kind is OutcomeKind.DEFERRED
        and outcome.category is Category.OWN_FAULT
        and standing.own_faults + 1 >= OWN_FAULTS_PER_ATTEMPT
    )
    if outcome.kind in ENGINE_ONLY and not is_twentieth_fault:
        assert (entry, decision.attempt) == (EntryKind.DEFERRAL, standing.attempt - 1), "not charged"
        assert decision.delay_us >= MIN_DEFERRAL
        assert cause in (None, DeadLetterCause.AGE_EXHAUSTED)
        parked = disposition is Disposition.WAITING and outcome.category is Category.DESTINATION_DISABLED
        assert decision.hold is (HoldReason.DESTINATION_DISABLED if parked else HoldReason.NONE)
    else:
        assert (entry, decision.attempt) == (EntryKind.ATTEMPT, standing.attempt - is_throttled), "charged"
        assert decision.hold is HoldReason.NONE
        if disposition is Disposition.WAITING or cause is DeadLetterCause.AGE_EXHAUSTED:
            assert standing.attempt < standing.max_attempts or is_throttled, "never beyond the attempt budget"
            retry_after_us = outcome.retry_after_us
            assert decision.delay_us == policy.delay(standing.attempt + standing.unstarted, u, retry_after_us)
            assert decision.delay_us >= min(max(retry_after_us or 0, 0), policy.retry_after_cap)
        if cause in (DeadLetterCause.ATTEMPTS_EXHAUSTED, DeadLetterCause.WORKER_LOST):
            assert standing.attempt >= standing.max_attempts


@pytest.mark.promise("told-to-wait")
@pytest.mark.parametrize(
    "outcome",
    [
        Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429),
        Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429, retry_after_us=MINUTE),
        Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, status=503, retry_after_us=MINUTE),
        outcome_of(Postponed("1m")),
        outcome_of(Postponed("1m", alone=True)),
    ],
)
def test_throttling_uses_no_attempt_but_is_limited_by_max_age(outcome: Outcome) -> None:
    decision = judge(leased(6, 6, FAR_DEADLINE), outcome)
    assert (decision.disposition, decision.entry, decision.flags) == (
        Disposition.WAITING,
        EntryKind.ATTEMPT,
        Flag.TOLD_TO_WAIT,
    )
    assert decision.attempt == 5, "the next one has the same number"
    assert judge(leased(1, 6, NOW + SECOND), outcome).cause is DeadLetterCause.AGE_EXHAUSTED
    raised = Outcome(OutcomeKind.RETRYABLE, Category.RETRY_REQUESTED, retry_after_us=MINUTE, block_destination=True)
    assert judge(leased(6, 6, FAR_DEADLINE), raised).cause is DeadLetterCause.ATTEMPTS_EXHAUSTED, (
        "a handler has made its attempt"
    )


@pytest.mark.promise("decide-total")
def test_every_combination_of_state_outcome_and_policy_yields_a_decision() -> None:
    """Exhaustive over the closed words; numbers at their turning points."""
    decided = 0
    for disposition in Disposition:
        for attempt in (1, 5, 6):
            for on_unknown in OnUnknown:
                policy = replace(SIX_ATTEMPT_POLICY, on_unknown=on_unknown)
                state = DeliverySnapshot(disposition, attempt, 6, FAR_DEADLINE, own_faults=OWN_FAULTS_PER_ATTEMPT - 1)
                for kind in OutcomeKind:
                    for category in Category:
                        decision = decide(state, Outcome(kind, category), policy, NOW, 0.5)
                        assert (decision.disposition is Disposition.DEAD) >= (decision.cause is not None)
                        decided += 1
    assert decided == len(Disposition) * 3 * len(OnUnknown) * len(OutcomeKind) * len(Category)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("decide-within-budget")
@settings(deadline=None, max_examples=150)
@given(st.integers(0, 2**32), st.integers(1, 12), st.integers(0, 2 * HOUR), POLICIES)
def test_random_failures_never_exceed_max_attempts_or_max_age(seed: int, most: int, age: int, policy: Policy) -> None:
    """Claim, fail in any way, decide, wait: both budgets hold."""
    rng = random.Random(seed)
    failures = [RETRYABLE, UNKNOWN, OWN_FAULT, DISABLED, outcomes.INTERRUPTED, outcomes.WORKER_LOST]
    now, deadline, used, deferrals, starts, ambiguous = NOW, NOW + age, 0, 0, 0, False
    for _ in range(60 * most):
        used += 1
        state = leased(used, most, deadline, own_faults=deferrals, ambiguous=ambiguous)
        outcome = rng.choice(failures)
        decision = decide(state, outcome, policy, now, rng.random())
        used = decision.attempt
        if decision.entry is EntryKind.DEFERRAL:
            deferrals += outcome is OWN_FAULT
        else:
            starts += 1
            deferrals = 0
        assert used <= most
        assert starts <= most
        ambiguous = decision.ambiguous
        if decision.disposition is Disposition.DEAD:
            break
        now += decision.delay_us
        assert now < deadline
    else:
        assert starts < most, "every charged failure brings the end nearer"


# ---- the attempt budget -----------------------------------------------------------------------


@pytest.mark.promise("budget-last-attempt", "decide-within-budget")
def test_fifth_of_six_attempts_is_retried_and_the_sixth_is_dead_lettered() -> None:
    fifth = judge(leased(attempt=5), RETRYABLE)
    assert (fifth.disposition, fifth.delay_us) == (Disposition.WAITING, 64 * SECOND)
    sixth = judge(leased(attempt=6), RETRYABLE)
    assert (sixth.disposition, sixth.cause) == (Disposition.DEAD, DeadLetterCause.ATTEMPTS_EXHAUSTED)


@pytest.mark.promise("decide-within-budget")
def test_stored_attempt_limit_overrides_the_policy() -> None:
    assert judge(leased(attempt=6, max_attempts=7), RETRYABLE).disposition is Disposition.WAITING
    assert judge(leased(attempt=1, max_attempts=1), RETRYABLE).disposition is Disposition.DEAD
    assert judge(leased(attempt=9, max_attempts=6), RETRYABLE).disposition is Disposition.DEAD


@pytest.mark.promise("policy-age-bound")
def test_retries_stop_at_max_attempts_or_max_age_whichever_comes_first() -> None:
    policy = full_policy(max_attempts=5, max_age=6 * HOUR, base=30 * SECOND, cap=30 * MINUTE, jitter=Jitter.NONE)
    for duration_us, expected_cause in (
        (0, DeadLetterCause.ATTEMPTS_EXHAUSTED),
        (2 * HOUR, DeadLetterCause.AGE_EXHAUSTED),
    ):
        now, attempt = NOW, 0
        while True:
            attempt += 1
            now += duration_us
            decision = decide(leased(attempt, 5, NOW + policy.max_age), RETRYABLE, policy, now, 0.5)
            if decision.disposition is Disposition.DEAD:
                break
            assert decision.delay_us == 30 * SECOND * 2 ** (attempt - 1)
            now += decision.delay_us
        assert decision.cause is expected_cause
        assert attempt == (5 if expected_cause is DeadLetterCause.ATTEMPTS_EXHAUSTED else 3)


@pytest.mark.promise("exhausted-dead-letter", "permanent-dead-letter", "decide-permanent-never-schedules")
@pytest.mark.parametrize(
    ("outcome", "attempt", "ambiguous", "on_unknown", "cause"),
    [
        (RETRYABLE, 6, False, OnUnknown.RETRY, DeadLetterCause.ATTEMPTS_EXHAUSTED),
        (RETRYABLE, 6, True, OnUnknown.RETRY, DeadLetterCause.ATTEMPTS_EXHAUSTED),
        (RETRYABLE, 6, False, OnUnknown.CONFIRM, DeadLetterCause.ATTEMPTS_EXHAUSTED),
        (RETRYABLE, 6, True, OnUnknown.CONFIRM, DeadLetterCause.AMBIGUOUS),
        (RETRYABLE, 6, True, OnUnknown.HOLD, DeadLetterCause.AMBIGUOUS),
        (RETRYABLE, 5, True, OnUnknown.HOLD, None),
        (UNKNOWN, 5, False, OnUnknown.RETRY, None),
        (UNKNOWN, 6, False, OnUnknown.RETRY, DeadLetterCause.ATTEMPTS_EXHAUSTED),
        (UNKNOWN, 1, False, OnUnknown.HOLD, DeadLetterCause.AMBIGUOUS),
        (UNKNOWN, 6, False, OnUnknown.HOLD, DeadLetterCause.AMBIGUOUS),
        (UNKNOWN, 1, False, OnUnknown.CONFIRM, None),
        (UNKNOWN, 6, False, OnUnknown.CONFIRM, DeadLetterCause.AMBIGUOUS),
        (outcomes.WORKER_LOST, 5, False, OnUnknown.RETRY, None),
        (outcomes.WORKER_LOST, 6, False, OnUnknown.RETRY, DeadLetterCause.WORKER_LOST),
        (outcomes.WORKER_LOST, 1, False, OnUnknown.HOLD, DeadLetterCause.AMBIGUOUS),
        (outcomes.WORKER_LOST, 6, False, OnUnknown.CONFIRM, DeadLetterCause.AMBIGUOUS),
        (PERMANENT, 1, False, OnUnknown.RETRY, DeadLetterCause.PERMANENT),
        (PERMANENT, 6, True, OnUnknown.HOLD, DeadLetterCause.PERMANENT),
    ],
)
def test_dead_letter_cause_follows_from_the_outcome(
    outcome: Outcome, attempt: int, ambiguous: bool, on_unknown: OnUnknown, cause: DeadLetterCause | None
) -> None:
    decision = judge(leased(attempt, ambiguous=ambiguous), outcome, on_unknown)
    assert decision.cause is cause
    assert decision.disposition is (Disposition.WAITING if cause is None else Disposition.DEAD)
    assert decision.ambiguous is (ambiguous or may_have_taken_effect(outcome.kind, outcome.category))
    assert decision.entry is EntryKind.ATTEMPT


def test_failures_before_sending_are_retried() -> None:
    for category in (Category.DNS, Category.CONNECT, Category.TLS, Category.PROXY, Category.TIMEOUT_UNSENT):
        decision = judge(leased(), Outcome(OutcomeKind.RETRYABLE, category))
        assert (decision.disposition, decision.ambiguous) == (Disposition.WAITING, False)


def test_success_clears_the_possible_side_effect_flag() -> None:
    for outcome in (outcomes.DELIVERED, outcomes.NO_OP):
        decision = judge(leased(attempt=6, ambiguous=True, deadline_at=NOW - 1), outcome)
        assert decision == Decision(SUCCESS[outcome.kind], EntryKind.ATTEMPT, outcome.category, 6)


# ---- the age budget ---------------------------------------------------------------------------


@pytest.mark.promise("decide-within-budget")
@pytest.mark.parametrize(
    ("margin_us", "waits"), [(4 * SECOND + 1, True), (4 * SECOND, False), (0, False), (-DAY, False)]
)
def test_a_retry_lands_strictly_before_the_deadline(margin_us: int, waits: bool) -> None:
    decision = judge(leased(deadline_at=NOW + margin_us), RETRYABLE)
    assert decision.disposition is (Disposition.WAITING if waits else Disposition.DEAD)
    assert decision.cause is (None if waits else DeadLetterCause.AGE_EXHAUSTED)


@pytest.mark.parametrize("retry_after_us", [31 * DAY, 9_999_999_999 * SECOND, 10**20 * SECOND])
def test_retry_after_beyond_the_deadline_dead_letters_the_delivery_as_expired(retry_after_us: int) -> None:
    outcome = replace(RETRYABLE, retry_after_us=retry_after_us)
    policy = full_policy(SIX_ATTEMPT_POLICY, retry_after_cap=100 * DAY)
    decision = decide(leased(), outcome, policy, NOW, 0.5)
    assert (decision.disposition, decision.cause) == (Disposition.DEAD, DeadLetterCause.AGE_EXHAUSTED)
    clamped = decide(leased(), outcome, SIX_ATTEMPT_POLICY, NOW, 0.5)
    assert (clamped.disposition, clamped.delay_us) == (Disposition.WAITING, SIX_ATTEMPT_POLICY.retry_after_cap)


@pytest.mark.promise("decide-permanent-never-schedules")
def test_exhausted_attempts_and_permanent_failure_outrank_expiry_as_dead_letter_cause() -> None:
    assert judge(leased(attempt=6, deadline_at=NOW - 1), RETRYABLE).cause is DeadLetterCause.ATTEMPTS_EXHAUSTED
    assert judge(leased(attempt=1, deadline_at=NOW - 1), PERMANENT).cause is DeadLetterCause.PERMANENT


# ---- deferred and interrupted -----------------------------------------------------------------


@pytest.mark.promise("decide-deferred-never-charges")
def test_shutdown_interruption_never_counts_as_an_attempt() -> None:
    for deferrals in (0, 18, 19, 20, 10**9):
        decision = judge(leased(attempt=6, own_faults=deferrals, ambiguous=True), outcomes.INTERRUPTED)
        assert decision == Decision(
            Disposition.WAITING, EntryKind.DEFERRAL, Category.SHUTDOWN, 5, delay_us=MIN_DEFERRAL, ambiguous=True
        )


@pytest.mark.promise("decide-deferred-never-charges")
@pytest.mark.parametrize(
    ("prior_faults", "entry"), [(0, EntryKind.DEFERRAL), (18, EntryKind.DEFERRAL), (19, EntryKind.ATTEMPT)]
)
def test_worker_internal_errors_count_as_one_attempt_only_after_twenty_in_a_row(
    prior_faults: int, entry: EntryKind
) -> None:
    assert OWN_FAULTS_PER_ATTEMPT == 20
    decision = judge(leased(own_faults=prior_faults), OWN_FAULT)
    assert (decision.disposition, decision.entry) == (Disposition.WAITING, entry)
    last = judge(leased(attempt=6, own_faults=prior_faults), OWN_FAULT)
    assert last.cause is (DeadLetterCause.ATTEMPTS_EXHAUSTED if entry is EntryKind.ATTEMPT else None)


@pytest.mark.promise("decide-deferred-never-charges")
@pytest.mark.parametrize("category", [c for c in Category if c is not Category.OWN_FAULT])
def test_requeues_not_caused_by_an_internal_fault_never_count_as_an_attempt(category: Category) -> None:
    decision = judge(leased(attempt=6, own_faults=10**6), Outcome(OutcomeKind.DEFERRED, category))
    assert (decision.disposition, decision.entry) == (Disposition.WAITING, EntryKind.DEFERRAL)


@pytest.mark.promise("decide-deferred-never-charges")
@pytest.mark.parametrize("category", Category)
def test_interrupted_attempt_is_requeued_whatever_the_reason_for_the_interruption(category: Category) -> None:
    decision = judge(leased(attempt=6, own_faults=10**6), Outcome(OutcomeKind.INTERRUPTED, category))
    assert (decision.disposition, decision.entry) == (Disposition.WAITING, EntryKind.DEFERRAL)


@pytest.mark.promise("deferred-minimum-delay")
def test_requeued_delivery_waits_at_least_the_minimum_delay() -> None:
    for outcome in (OWN_FAULT, outcomes.INTERRUPTED):
        assert decide(leased(), outcome, SIX_ATTEMPT_POLICY, NOW, 0.0).delay_us == MIN_DEFERRAL


@pytest.mark.promise("deferred-minimum-delay")
def test_delay_doubles_with_consecutive_internal_faults() -> None:
    waits = [judge(leased(own_faults=prior_faults), OWN_FAULT).delay_us // SECOND for prior_faults in range(8)]
    assert waits == [1, 2, 4, 8, 16, 32, 32, 32]
    assert judge(leased(own_faults=8), outcomes.INTERRUPTED).delay_us == SECOND, "an interruption is no fault"


def test_delivery_to_a_disabled_destination_is_put_on_hold_and_dead_lettered_at_max_age() -> None:
    held = judge(leased(own_faults=19), DISABLED)
    assert (held.disposition, held.hold) == (Disposition.WAITING, HoldReason.DESTINATION_DISABLED)
    expired = judge(leased(deadline_at=NOW + 1), DISABLED)
    assert (expired.cause, expired.hold, expired.entry) == (
        DeadLetterCause.AGE_EXHAUSTED,
        HoldReason.NONE,
        EntryKind.DEFERRAL,
    )


# ---- a cancellation that was asked for while it ran --------------------------------------------


@pytest.mark.slow
@settings(deadline=None, max_examples=200)
@given(STANDINGS, OUTCOMES, POLICIES)
def test_requested_cancellation_applies_unless_the_attempt_succeeded(
    standing: DeliverySnapshot, outcome: Outcome, policy: Policy
) -> None:
    decision = decide(standing, outcome, policy, NOW, 0.5)
    after_cancel = decide(standing._replace(cancel_requested=True), outcome, policy, NOW, 0.5)
    if standing.disposition is not Disposition.LEASED or outcome.kind in SUCCESS:
        assert after_cancel == decision
    else:
        assert after_cancel == replace(
            decision, disposition=Disposition.CANCELLED, delay_us=0, cause=None, hold=HoldReason.NONE
        ), "and what was charged stays so"


# ---- late reports (contract 2) ------------------------------------------------------------------


@pytest.mark.parametrize("state", [d for d in Disposition if d is not Disposition.LEASED])
@pytest.mark.parametrize("kind", OutcomeKind)
def test_outcome_reported_after_lease_expiry_is_applied_only_if_it_is_a_success_and_a_retry_is_pending(
    state: Disposition, kind: OutcomeKind
) -> None:
    row = DeliverySnapshot(state, 1, 6, FAR_DEADLINE, ambiguous=True)
    decision = judge(row, Outcome(kind, Category.OK, flags=Flag.RECEIVER_DUPLICATE))
    accepted = state is Disposition.WAITING and kind in SUCCESS
    assert decision == Decision(
        SUCCESS[kind] if accepted else state,
        EntryKind.EVIDENCE,
        Category.OK,
        1,
        ambiguous=not accepted,
        flags=Flag.LATE | Flag.RECEIVER_DUPLICATE,
    )


def test_success_reported_after_lease_expiry_is_accepted_even_past_max_attempts_and_max_age() -> None:
    row = DeliverySnapshot(Disposition.WAITING, 6, 6, NOW - DAY, ambiguous=True)
    decision = judge(row, outcomes.DELIVERED, OnUnknown.HOLD)
    assert (decision.disposition, decision.ambiguous) == (Disposition.DELIVERED, False)


def test_retry_decision_objects_are_immutable() -> None:
    with pytest.raises(AttributeError):
        judge(leased(), RETRYABLE).delay_us = 0  # type: ignore[misc]
