"""Late writes and fences: what an old lease may still say (contract 1 and 2)."""

from dataclasses import replace

import pytest
from tests.support.bench import Bench
from tests.support.harness import (
    DELIVERED,
    INTERRUPTED,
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

from redrive.domain.delivery import CompletionStatus, Disposition
from redrive.domain.outcome import Category, Flag, Outcome
from redrive.domain.policy import OnUnknown
from redrive.domain.units import SECOND

ANY = [DELIVERED, NO_OP, RETRYABLE, PERMANENT, UNKNOWN, INTERRUPTED, OWN_FAULT]


@pytest.mark.promise("late-before-reaper", "contract-on-postgresql")
@pytest.mark.parametrize("outcome", [DELIVERED, RETRYABLE, PERMANENT, UNKNOWN])
def test_outcome_after_lease_expiry_but_before_recovery_is_accepted_and_flagged_late(
    bench: Bench, outcome: Outcome
) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.advance(LEASE)
    assert bench.close(lease, outcome) is CompletionStatus.APPLIED
    (attempt,) = bench.attempts(job.seq)
    assert (attempt.outcome, attempt.flags) == (outcome.kind, Flag.LATE)
    assert bench.reap().expired_leases == 0


@pytest.mark.promise("late-before-reaper")
def test_outcome_reported_one_microsecond_before_lease_expiry_is_not_marked_as_late(bench: Bench) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.advance(LEASE - 1)
    bench.close(lease, DELIVERED)
    assert bench.attempts(job.seq)[0].flags == 0


@pytest.mark.promise("late-same-outcome")
@pytest.mark.parametrize("outcome", ANY)
def test_reporting_the_same_outcome_again_is_idempotent(bench: Bench, outcome: Outcome) -> None:
    """An ambiguous commit, retried."""
    job = bench.enqueue()
    lease = bench.lease()
    assert bench.close(lease, outcome) is CompletionStatus.APPLIED
    before = bench.everything(job.seq)
    assert [bench.close(lease, outcome) for _ in range(3)] == [CompletionStatus.ALREADY] * 3
    assert bench.everything(job.seq) == before


@pytest.mark.promise("late-same-outcome")
@pytest.mark.parametrize("outcome", [DELIVERED, RETRYABLE, OWN_FAULT])
def test_reporting_the_same_outcome_again_is_idempotent_under_a_later_lease(bench: Bench, outcome: Outcome) -> None:
    job = bench.enqueue()
    old_lease = bench.lease()
    bench.close(old_lease, outcome if outcome is not DELIVERED else RETRYABLE)
    bench.advance_until_due(job.seq)
    bench.lease()
    before = bench.everything(job.seq)
    close_result = bench.close(old_lease, outcome)
    if outcome is DELIVERED:
        assert close_result is CompletionStatus.EVIDENCE
    else:
        assert close_result is CompletionStatus.ALREADY
        assert bench.everything(job.seq) == before


@pytest.mark.promise("late-delivered-waiting")
def test_success_from_an_expired_lease_is_accepted_if_no_retry_has_started(bench: Bench) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.lose(lease)
    assert bench.standing(job.seq) is Disposition.WAITING
    assert bench.close(lease, DELIVERED) is CompletionStatus.LATE_ACCEPTED
    state = bench.state(job.seq)
    assert (state.disposition, state.attempt, state.fence) == (Disposition.DELIVERED, 1, 1)
    assert bench.outcomes(job.seq) == [("unknown", "worker_lost")], "what was recorded stays"
    assert bench.kinds(job.seq) == ["late_delivered"]
    bench.advance(LEASE)
    assert bench.reserve() == []


@pytest.mark.promise("late-same-outcome")
def test_reporting_a_success_twice_after_lease_expiry_is_idempotent(bench: Bench) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.lose(lease)
    bench.close(lease, DELIVERED)
    before = bench.everything(job.seq)
    assert bench.close(lease, DELIVERED) is CompletionStatus.ALREADY
    assert bench.everything(job.seq) == before


@pytest.mark.promise("late-delivered-waiting")
def test_nothing_to_do_outcome_reported_after_lease_expiry_still_finishes_the_job(bench: Bench) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.lose(lease)
    assert bench.close(lease, NO_OP) is CompletionStatus.LATE_ACCEPTED
    assert bench.standing(job.seq) is Disposition.NO_OP


@pytest.mark.promise("deferred-current-fence")
@pytest.mark.parametrize("outcome", [RETRYABLE, PERMANENT, INTERRUPTED, OWN_FAULT])
def test_failure_from_an_expired_lease_is_recorded_without_changing_state(bench: Bench, outcome: Outcome) -> None:
    """The reaper has decided: no second retry, no refund, no dead letter."""
    job = bench.enqueue()
    lease = bench.lease()
    bench.lose(lease)
    before = bench.everything(job.seq)
    assert bench.close(lease, outcome) is CompletionStatus.EVIDENCE
    assert bench.everything(job.seq)[:3] == before[:3]
    (entry,) = bench.transitions(job.seq)
    assert (entry.kind, entry.fence) == (f"evidence_{outcome.kind}", 1)
    assert entry.category == outcome.category
    assert bench.close(lease, outcome) is CompletionStatus.ALREADY
    assert len(bench.transitions(job.seq)) == 1


@pytest.mark.promise("late-old-fence", "ledger-conformance", "postgres-fenced")
@pytest.mark.parametrize("outcome", ANY)
def test_stale_fencing_token_does_not_change_state(bench: Bench, outcome: Outcome) -> None:
    job = bench.enqueue()
    old_lease = bench.lease()
    bench.lose(old_lease)
    bench.advance_until_due(job.seq)
    current = bench.lease()
    state = bench.state(job.seq)
    assert bench.close(old_lease, outcome) in (CompletionStatus.EVIDENCE, CompletionStatus.ALREADY)
    assert bench.state(job.seq) == state
    assert bench.close(current, DELIVERED) is CompletionStatus.APPLIED
    assert bench.outcomes(job.seq) == [("unknown", "worker_lost"), ("delivered", "ok")]


@pytest.mark.promise("late-old-fence")
def test_success_from_a_superseded_lease_is_logged_but_does_not_finish_the_delivery(bench: Bench) -> None:
    job = bench.enqueue()
    old_lease = bench.lease()
    bench.lose(old_lease)
    bench.advance_until_due(job.seq)
    bench.close(bench.lease(), RETRYABLE)
    assert bench.close(old_lease, DELIVERED) is CompletionStatus.EVIDENCE
    assert bench.standing(job.seq) is Disposition.WAITING
    assert bench.kinds(job.seq) == ["evidence_delivered"]


@pytest.mark.promise("deferred-current-fence", "late-old-fence")
@pytest.mark.parametrize("fence", [-1, 0, 2, 99])
def test_outcome_with_a_fencing_token_that_was_never_issued_changes_nothing(bench: Bench, fence: int) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    state = bench.state(job.seq)
    forged = lease._replace(fence=fence)
    assert bench.close(forged, DELIVERED, worker=bench.worker) is CompletionStatus.UNKNOWN_LEASE
    assert bench.close(forged, OWN_FAULT, worker=bench.worker) is CompletionStatus.UNKNOWN_LEASE
    assert bench.everything(job.seq) == (state, [], [], [])


@pytest.mark.promise("late-on-dead")
@pytest.mark.parametrize("outcome", [PERMANENT, UNKNOWN])
def test_success_after_lease_expiry_is_recorded_but_does_not_revive_a_dead_letter(
    bench: Bench, outcome: Outcome
) -> None:
    job = bench.enqueue(policy=replace(PATIENT, on_unknown=OnUnknown.HOLD))
    lease = bench.lease()
    bench.close(lease, outcome)
    before = bench.everything(job.seq)
    assert bench.close(lease, DELIVERED) is CompletionStatus.EVIDENCE
    assert bench.everything(job.seq)[:3] == before[:3]
    assert bench.standing(job.seq) is Disposition.DEAD
    assert [(transition.kind, transition.fence, transition.at) for transition in bench.transitions(job.seq)] == [
        ("evidence_delivered", 1, START)
    ]


@pytest.mark.promise("late-on-dead")
def test_success_reported_after_the_final_attempts_lease_expired_leaves_the_job_dead_lettered(bench: Bench) -> None:
    job = bench.enqueue(policy=replace(PATIENT, max_attempts=1))
    lease = bench.lease()
    bench.lose(lease)
    assert bench.close(lease, DELIVERED) is CompletionStatus.EVIDENCE
    assert bench.dead_letter(job.seq).cause == "worker_lost"


@pytest.mark.promise("delivered-is-final")
def test_recording_another_outcome_does_not_change_a_delivered_job(bench: Bench) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.close(lease, DELIVERED)
    for outcome in (RETRYABLE, PERMANENT, NO_OP, UNKNOWN):
        assert bench.close(lease, outcome) is CompletionStatus.EVIDENCE
    assert bench.standing(job.seq) is Disposition.DELIVERED
    assert bench.outcomes(job.seq) == [("delivered", "ok")]


# --- extending


@pytest.mark.promise("reaper-fenced", "extend-fenced")
def test_extended_lease_does_not_expire_at_its_original_time(bench: Bench) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.advance(LEASE - SECOND)
    assert bench.extend(lease) == set()
    assert bench.state(job.seq).leased_until == START + 2 * LEASE - SECOND
    bench.advance(LEASE - SECOND)
    assert bench.reap().expired_leases == 0
    assert bench.close(lease, DELIVERED) is CompletionStatus.APPLIED
    assert bench.attempts(job.seq)[0].flags == 0


def test_a_lease_is_never_shortened(bench: Bench) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.extend(lease, lease_us=SECOND)
    assert bench.state(job.seq).leased_until == START + LEASE


@pytest.mark.promise("extend-fenced", "postgres-fenced")
def test_lease_is_extended_only_by_its_holder_with_the_current_fencing_token(bench: Bench) -> None:
    bench.enqueue()
    lease = bench.lease()
    before = bench.state(lease.seq)
    bench.advance(SECOND)
    assert bench.extend(lease, worker=bench.join()) == {lease.seq}
    assert bench.extend(lease._replace(fence=0)) == {lease.seq}
    assert bench.extend(lease._replace(fence=2)) == {lease.seq}
    assert bench.state(lease.seq) == before


@pytest.mark.promise("extend-fenced")
def test_lost_lease_cannot_be_extended(bench: Bench) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.lose(lease)
    before = bench.state(job.seq)
    assert bench.extend(lease) == {job.seq}
    assert bench.state(job.seq) == before


@pytest.mark.promise("extend-fenced", "postgres-fenced")
def test_extending_several_leases_returns_only_those_that_the_worker_no_longer_holds(bench: Bench) -> None:
    bench.enqueue_all([work(f"k{n}") for n in range(4)])
    leases = bench.reserve()
    bench.close(leases[1], DELIVERED)
    bench.close(leases[2], Outcome(RETRYABLE.kind, Category.CONNECT))
    bench.advance(SECOND)
    assert bench.extend(*leases) == {leases[1].seq, leases[2].seq}
    assert bench.state(leases[3].seq).leased_until == START + SECOND + LEASE
