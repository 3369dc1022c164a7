"""Closing an attempt: what follows from each outcome, by the ledger's clock and the row's current budget."""

from dataclasses import replace

import pytest
from tests.support.bench import Bench
from tests.support.harness import (
    DELIVERED,
    HELD,
    INTERRUPTED,
    JOB,
    LEASE,
    NO_OP,
    OWN_FAULT,
    PATIENT,
    PERMANENT,
    RETRYABLE,
    START,
    UNKNOWN,
    work,
)
from tests.support.policies import full_policy

from redrive.domain.delivery import CompletionStatus, Disposition
from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.domain.policy import OnUnknown
from redrive.domain.units import DAY, HOUR, SECOND


@pytest.mark.promise("ledger-conformance", "postgres-pooler")
@pytest.mark.parametrize(
    ("outcome", "expected_state"), [(DELIVERED, Disposition.DELIVERED), (NO_OP, Disposition.NO_OP)]
)
def test_success_finishes_the_delivery_and_records_one_attempt(
    bench: Bench, outcome: Outcome, expected_state: Disposition
) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.advance(SECOND)
    assert bench.close(lease, outcome) is CompletionStatus.APPLIED
    state = bench.state(job.seq)
    assert (state.disposition, state.attempt, state.fence) == (expected_state, 1, 1)
    assert (state.leased_by, state.leased_until, state.started_at) == (None, None, None)
    (attempt,) = bench.attempts(job.seq)
    assert (attempt.number, attempt.fence, attempt.worker) == (1, 1, bench.worker)
    assert (attempt.started_at, attempt.ended_at, attempt.duration) == (START, START + SECOND, 1234)
    assert (attempt.outcome, attempt.category, attempt.status) == (
        outcome.kind,
        outcome.category,
        outcome.status,
    )
    assert (attempt.next_at, attempt.flags) == (None, 0)
    assert bench.dead_letters(job.seq) == []
    bench.advance(DAY)
    assert bench.reserve() == []


@pytest.mark.promise("retry-not-early", "contract-on-postgresql")
def test_a_retry_never_runs_before_its_recorded_time(bench: Bench) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.advance(SECOND)
    bench.close(lease, RETRYABLE)
    retry_at = START + SECOND + 4 * SECOND
    state = bench.state(job.seq)
    assert (state.disposition, state.available_at, state.lane) == (Disposition.WAITING, retry_at, 1)
    assert bench.attempts(job.seq)[0].next_at == retry_at
    bench.advance_to(retry_at - 1)
    assert bench.reserve() == []
    bench.advance_to(retry_at)
    assert bench.lease().attempt == 2


@pytest.mark.promise("retry-delay-relative")
def test_retry_delay_is_measured_from_ledger_time_when_the_outcome_is_recorded(bench: Bench) -> None:
    """A worker whose clock is an hour off, or whose lease is old, moves nothing."""
    job = bench.enqueue()
    skewed_host = bench.host(skew=-HOUR)
    (lease,) = skewed_host.reserve()
    assert lease.started_at == START
    bench.advance(20 * SECOND)
    skewed_host.close(lease._replace(deadline_at=0, attempt=9), RETRYABLE)
    assert bench.state(job.seq).available_at == START + 24 * SECOND
    (attempt,) = bench.attempts(job.seq)
    assert (attempt.number, attempt.ended_at) == (1, START + 20 * SECOND)


def test_retry_after_is_honoured_and_recorded(bench: Bench) -> None:
    job = bench.enqueue()
    bench.close(bench.lease(), replace(RETRYABLE, retry_after_us=HOUR))
    assert bench.state(job.seq).available_at == START + HOUR
    assert bench.attempts(job.seq)[0].retry_after == HOUR


@pytest.mark.promise("retry-deadline-current")
@pytest.mark.parametrize(
    ("deadline", "expected_state"),
    [(START + 4 * SECOND, Disposition.DEAD), (START + 4 * SECOND + 1, Disposition.WAITING)],
)
def test_retry_decision_uses_the_stored_deadline_not_the_workers_copy(
    bench: Bench, deadline: int, expected_state: Disposition
) -> None:
    """Not from the lease that the worker holds: the row may say otherwise by now."""
    job = bench.enqueue()
    lease = bench.lease()
    bench.tamper(job.seq, deadline_at=deadline)
    bench.close(lease, RETRYABLE)
    assert bench.standing(job.seq) is expected_state


@pytest.mark.promise("retry-deadline-current")
def test_deadline_extended_during_an_attempt_allows_the_retry(bench: Bench) -> None:
    short_policy = full_policy(PATIENT, max_age=3 * SECOND)
    job = bench.enqueue(policy=short_policy)
    lease = bench.lease()
    bench.tamper(job.seq, deadline_at=START + DAY)
    bench.close(lease, RETRYABLE)
    assert bench.standing(job.seq) is Disposition.WAITING


@pytest.mark.promise("budget-age")
def test_retry_that_would_fall_after_max_age_is_dead_lettered(bench: Bench) -> None:
    job = bench.enqueue(policy=full_policy(PATIENT, max_age=HOUR))
    bench.close(bench.lease(), replace(RETRYABLE, retry_after_us=10**20))
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category, dead_letter.attempts) == ("age_exhausted", "http_5xx", 1)


@pytest.mark.promise("permanent-dead-letter")
def test_permanent_failure_is_dead_lettered_at_once_with_its_category(bench: Bench) -> None:
    job = bench.enqueue()
    bench.close(bench.lease(), Outcome(OutcomeKind.PERMANENT, Category.PAYLOAD_INVALID))
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category, dead_letter.attempts) == ("permanent", "payload_invalid", 1)
    bench.advance(DAY)
    assert bench.reserve() == []
    assert bench.next_due() is None


@pytest.mark.promise("exhausted-dead-letter", "job-scope")
def test_dead_letter_records_its_cause_attempt_count_and_timestamps(bench: Bench) -> None:
    job = bench.enqueue(scope="shop-4", policy=replace(PATIENT, max_attempts=2))
    bench.close(bench.lease(), UNKNOWN)
    bench.advance_until_due(job.seq)
    lease = bench.lease()
    bench.advance(SECOND)
    bench.close(lease, RETRYABLE)
    assert bench.dead_letter(job.seq)._asdict() == {
        "generation": 0,
        "state": "open",
        "handler": "job",
        "tenant": "acme",
        "scope": "shop-4",
        "destination": "dst_1",
        "cause": "attempts_exhausted",
        "category": "http_5xx",
        "attempts": 2,
        "first_at": START,
        "last_at": START + 5 * SECOND,
        "ambiguous": 1,
        "policy_version": replace(PATIENT, max_attempts=2).version,
        "died_at": START + 5 * SECOND,
    }


@pytest.mark.promise("deferred-current-fence", "deferred-minimum-delay")
@pytest.mark.parametrize("outcome", [OWN_FAULT, INTERRUPTED])
def test_job_requeued_before_starting_uses_no_attempt_and_waits_a_second(bench: Bench, outcome: Outcome) -> None:
    job = bench.enqueue()
    bench.close(bench.lease(), outcome)
    state = bench.state(job.seq)
    assert (state.disposition, state.attempt, state.fence) == (Disposition.WAITING, 0, 1)
    assert state.available_at == START + SECOND
    assert bench.attempts(job.seq) == []
    bench.advance(SECOND)
    lease = bench.lease()
    assert (lease.attempt, lease.fence, lease.deferrals) == (1, 2, 1)
    bench.close(lease, DELIVERED)
    assert [(attempt.number, attempt.fence, attempt.deferrals) for attempt in bench.attempts(job.seq)] == [(1, 2, 1)]


@pytest.mark.promise("deferred-minimum-delay")
def test_job_requeued_before_starting_waits_at_least_the_minimum_delay(bench: Bench) -> None:
    job = bench.enqueue()
    bench.close(bench.lease(), OWN_FAULT)
    assert bench.state(job.seq).available_at == START + SECOND


@pytest.mark.promise("ledger-deferrals-coalesced")
def test_repeated_requeues_that_do_not_count_as_attempts_are_recorded_as_one_history_entry(bench: Bench) -> None:
    job = bench.enqueue()
    for _ in range(5):
        bench.advance_until_due(job.seq)
        bench.close(bench.lease(), INTERRUPTED)
    assert bench.kinds(job.seq) == ["interrupted"]
    assert bench.state(job.seq).deferrals == 5
    bench.advance_until_due(job.seq)
    bench.close(bench.lease(), OWN_FAULT)
    assert bench.kinds(job.seq) == ["interrupted", "deferred"]


@pytest.mark.promise("deferred-own-fault-charged")
@pytest.mark.full_except("sqlite")
def test_worker_internal_errors_count_as_one_attempt_only_after_twenty_in_a_row(bench: Bench) -> None:
    job = bench.enqueue()
    for number in range(1, 21):
        bench.advance_until_due(job.seq)
        bench.close(bench.lease(), OWN_FAULT)
        assert bench.state(job.seq).attempt == (number == 20)
    (attempt,) = bench.attempts(job.seq)
    assert (attempt.outcome, attempt.category) == ("deferred", "own_fault")
    assert (attempt.number, attempt.fence, attempt.deferrals) == (1, 20, 19)
    assert bench.state(job.seq).deferrals == 0


@pytest.mark.slow
@pytest.mark.promise("deferred-own-fault-charged")
@pytest.mark.full_except("sqlite", "postgres")
def test_shutdown_interruptions_never_count_as_attempts(bench: Bench) -> None:
    job = bench.enqueue()
    for _ in range(25):
        bench.advance_until_due(job.seq)
        bench.close(bench.lease(), INTERRUPTED)
    bench.advance_until_due(job.seq)
    bench.close(bench.lease(), OWN_FAULT)
    assert bench.state(job.seq).attempt == 0


@pytest.mark.promise("ledger-every-decision", "ledger-deferrals-coalesced")
def test_every_requeue_for_a_disabled_destination_is_recorded(bench: Bench) -> None:
    """A second one too, with the same category as the first: it holds the row again."""
    route = ("webhook", 1)
    disabled = Outcome(OutcomeKind.DEFERRED, Category.DESTINATION_DISABLED)
    seq = bench.enqueue(handler="webhook").seq
    for _ in range(2):
        bench.advance_until_due(seq)
        (lease,) = bench.reserve(routes=[route])
        bench.close(lease, disabled)
        assert bench.state(seq).hold == HELD
        assert bench.reserve(routes=[route]) == []
        bench.hold("dst_1", on=False)
    assert bench.kinds(seq) == ["deferred", "released"] * 2


def test_job_requeued_past_its_deadline_is_dead_lettered_with_zero_attempts(bench: Bench) -> None:
    job = bench.enqueue(policy=full_policy(PATIENT, max_age=SECOND))
    bench.close(bench.lease(), OWN_FAULT)
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.attempts, dead_letter.first_at, dead_letter.last_at) == (
        "age_exhausted",
        0,
        None,
        None,
    )
    assert bench.state(job.seq).attempt == 0


@pytest.mark.promise("unknown-charged", "unknown-retry")
def test_unknown_outcome_counts_as_an_attempt_and_is_retried(bench: Bench) -> None:
    job = bench.enqueue()
    bench.close(bench.lease(), UNKNOWN)
    state = bench.state(job.seq)
    assert (state.disposition, state.attempt, state.ambiguous) == (Disposition.WAITING, 1, 1)
    bench.advance_until_due(job.seq)
    assert bench.lease().ambiguous


@pytest.mark.promise("unknown-hold")
def test_unknown_outcome_is_dead_lettered_when_on_unknown_is_set_to_hold(bench: Bench) -> None:
    job = bench.enqueue(policy=replace(PATIENT, on_unknown=OnUnknown.HOLD))
    bench.close(bench.lease(), UNKNOWN)
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category, dead_letter.ambiguous) == ("ambiguous", "timeout_sent", 1)


@pytest.mark.promise("worker-batched-closes", "postgres-fenced")
def test_recording_a_batch_of_outcomes_returns_one_result_per_lease_in_order(bench: Bench) -> None:
    bench.enqueue_all([work(f"k{n}") for n in range(7)])
    leases = bench.reserve()
    outcomes = [DELIVERED, RETRYABLE, PERMANENT, NO_OP, INTERRUPTED, DELIVERED, UNKNOWN]
    bench.close(leases[0], RETRYABLE)
    missing_lease = leases[6]._replace(seq=999)
    results = bench.close_all(list(zip([*leases[:6], missing_lease], outcomes, strict=True)))
    assert results == [
        CompletionStatus.LATE_ACCEPTED,
        *[CompletionStatus.APPLIED] * 5,
        CompletionStatus.MISSING,
    ]
    assert [bench.standing(lease.seq).label for lease in leases] == [
        "delivered", "waiting", "dead", "no_op", "waiting", "delivered", "leased",
    ]  # fmt: skip


@pytest.mark.promise("worker-batched-closes")
def test_already_recorded_success_in_a_batch_does_not_affect_the_other_outcomes(bench: Bench) -> None:
    bench.enqueue_all([work(f"k{n}") for n in range(3)])
    leases = bench.reserve()
    bench.close(leases[1], DELIVERED)
    assert bench.close_all([(lease, DELIVERED) for lease in leases]) == [
        CompletionStatus.APPLIED,
        CompletionStatus.ALREADY,
        CompletionStatus.APPLIED,
    ]
    assert [len(bench.attempts(lease.seq)) for lease in leases] == [1, 1, 1]


def test_attempt_records_that_the_receiver_reported_a_duplicate(bench: Bench) -> None:
    job = bench.enqueue()
    bench.close(bench.lease(), replace(DELIVERED, category=Category.RECEIVER_DUPLICATE, flags=Flag.RECEIVER_DUPLICATE))
    (attempt,) = bench.attempts(job.seq)
    assert (attempt.category, attempt.flags) == ("receiver_duplicate", Flag.RECEIVER_DUPLICATE)


@pytest.mark.promise("receiver-duplicate")
def test_responses_that_report_a_duplicate_are_counted_per_destination_once_per_attempt(bench: Bench) -> None:
    duplicate = replace(DELIVERED, category=Category.RECEIVER_DUPLICATE, flags=Flag.RECEIVER_DUPLICATE)
    failed_duplicate = replace(RETRYABLE, flags=Flag.RECEIVER_DUPLICATE)
    bench.enqueue_all([work(f"k{n}", destination="a" if n < 4 else "b") for n in range(7)])
    leases = sorted(bench.reserve(), key=lambda lease: lease.seq)
    outcomes = [duplicate, duplicate, DELIVERED, failed_duplicate, duplicate, NO_OP, duplicate]
    for _ in range(2):  # the second report of the same end changes nothing
        bench.close_all(list(zip(leases, outcomes, strict=True)))
        assert bench.receiver_duplicates() == {"a": 3, "b": 2}
    bench.close(leases[2], duplicate)  # recorded as delivered before: evidence, and no attempt of its own
    assert bench.receiver_duplicates() == {"a": 3, "b": 2}


@pytest.mark.parametrize("outcome", [DELIVERED, RETRYABLE])
def test_response_excerpt_is_stored_when_present(bench: Bench, outcome: Outcome) -> None:
    bench.enqueue_all([work("a"), work("b")])
    with_excerpt, without_excerpt = bench.reserve()
    bench.close_all([(with_excerpt, replace(outcome, excerpt="busy")), (without_excerpt, outcome)])
    assert [bench.attempts(lease.seq)[0].excerpt for lease in (with_excerpt, without_excerpt)] == ["busy", None]


@pytest.mark.promise("postgres-fenced")
def test_outcome_repeated_in_one_batch_is_recorded_once(bench: Bench) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    assert bench.close_all([(lease, DELIVERED)] * 3) == [
        CompletionStatus.APPLIED,
        CompletionStatus.ALREADY,
        CompletionStatus.ALREADY,
    ]
    assert len(bench.attempts(job.seq)) == 1


# --- cancelling


@pytest.mark.promise("cancel-waiting")
def test_cancelled_waiting_work_never_starts(bench: Bench) -> None:
    job = bench.enqueue()
    bench.cancel(job.seq)
    assert bench.standing(job.seq) is Disposition.CANCELLED
    bench.advance(DAY)
    assert bench.reserve() == []
    bench.reap()
    assert bench.standing(job.seq) is Disposition.CANCELLED


@pytest.mark.promise("cancel-leased-delivered-wins")
@pytest.mark.parametrize(
    ("outcome", "expected_state"),
    [
        (DELIVERED, Disposition.DELIVERED),
        (NO_OP, Disposition.NO_OP),
        (RETRYABLE, Disposition.CANCELLED),
        (PERMANENT, Disposition.CANCELLED),
        (UNKNOWN, Disposition.CANCELLED),
        (INTERRUPTED, Disposition.CANCELLED),
    ],
)
def test_cancelling_a_running_job_takes_effect_only_if_its_attempt_does_not_succeed(
    bench: Bench, outcome: Outcome, expected_state: Disposition
) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.cancel(job.seq)
    assert bench.standing(job.seq) is Disposition.LEASED
    assert bench.close(lease, outcome) is CompletionStatus.APPLIED
    assert bench.standing(job.seq) is expected_state
    assert bench.dead_letters(job.seq) == []
    assert bench.outcomes(job.seq) == ([] if outcome is INTERRUPTED else [(outcome.kind, outcome.category)])
    assert bench.kinds(job.seq)[-1] == ("cancelled" if expected_state is Disposition.CANCELLED else "cancel_requested")


@pytest.mark.promise("cancel-leased-delivered-wins")
@pytest.mark.parametrize("outcome", [DELIVERED, NO_OP])
def test_success_after_lease_expiry_still_overrides_a_cancellation_request(bench: Bench, outcome: Outcome) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.cancel(job.seq)
    bench.advance(LEASE)
    assert bench.close(lease, outcome) is CompletionStatus.APPLIED
    assert bench.standing(job.seq).label == outcome.kind


@pytest.mark.promise("cancel-leased-delivered-wins")
def test_a_cancelled_delivery_whose_worker_is_lost_is_not_started_again(bench: Bench) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.cancel(job.seq)
    bench.lose(lease)
    assert bench.standing(job.seq) is Disposition.CANCELLED
    assert bench.outcomes(job.seq) == [("unknown", "worker_lost")]
    assert bench.reserve(routes=[JOB], lease_us=LEASE) == []
