"""The reaper: what a lost worker leaves behind, and what has waited too long (contract 2.5, 2.6)."""

from __future__ import annotations

from dataclasses import replace

import pytest
from tests.contract.bench import Bench
from tests.contract.harness import (
    DELIVERED,
    HELD,
    INTERRUPTED,
    JOB,
    LEASE,
    OWN_FAULT,
    PATIENT,
    PERMANENT,
    RETRYABLE,
    START,
    UNKNOWN,
    work,
)

from redrive.domain.delivery import CompletionStatus, Disposition
from redrive.domain.outcome import Outcome
from redrive.domain.policy import Jitter, OnUnknown
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND


@pytest.mark.promise("reaper-records-worker-lost")
def test_an_expired_lease_is_recorded_as_unknown_worker_lost_and_retried(bench: Bench) -> None:
    job = bench.enqueue()
    bench.lease()
    bench.advance(LEASE - 1)
    assert not bench.overdue()
    assert bench.reap().expired_leases == 0
    bench.advance(1)
    assert bench.overdue()
    assert bench.reap().expired_leases == 1
    assert not bench.overdue()
    state = bench.state(job.seq)
    assert (state.disposition, state.attempt, state.ambiguous) == (Disposition.WAITING, 1, 1)
    assert state.available_at == START + LEASE + 4 * SECOND, "the policy's backoff, from now"
    (attempt,) = bench.attempts(job.seq)
    assert (attempt.number, attempt.worker, attempt.outcome, attempt.category, attempt.flags) == (
        1,
        bench.worker,
        "unknown",
        "worker_lost",
        0,
    )
    assert (attempt.started_at, attempt.ended_at, attempt.next_at) == (
        START,
        START + LEASE,
        state.available_at,
    )


@pytest.mark.promise("worker-short-lives")
def test_lease_is_reaped_only_if_a_worker_was_present_after_it_expired(bench: Bench) -> None:
    job = bench.enqueue()
    bench.lease()
    bench.advance(LEASE + SECOND)
    assert bench.reap(lost_by=lambda now: now - 1).expired_leases == 0, "nobody has been there since it ran out"
    bench.join()
    joined_at = bench.now()
    bench.advance(MINUTE)
    bench.join()
    assert bench.reap(lost_by=lambda now: joined_at - 1).expired_leases == 0
    assert bench.reap(lost_by=lambda now: joined_at + SECOND).expired_leases == 1
    assert bench.outcomes(job.seq) == [("unknown", "worker_lost")]


@pytest.mark.promise("reaper-records-worker-lost")
def test_a_lost_worker_is_retried_by_the_same_policy_as_an_error(bench: Bench) -> None:
    jittered_policy = replace(PATIENT, jitter=Jitter.EQUAL)
    lost, failed = bench.enqueue("lost", policy=jittered_policy), bench.enqueue("failed", policy=jittered_policy)
    first, second = bench.reserve()
    bench.advance(LEASE)
    bench.close(second, RETRYABLE, u=0.25)
    bench.reap(u=(0.25,))
    assert first.seq == lost.seq
    assert bench.state(lost.seq).available_at == bench.state(failed.seq).available_at
    assert bench.state(lost.seq).available_at == START + LEASE + 2_500_000


@pytest.mark.promise("budget-survives-lease-expiry")
def test_lost_workers_use_up_exactly_the_budget_and_no_more(bench: Bench) -> None:
    """O-01: each start was charged before it began; there is no fourth."""
    job = bench.enqueue()
    for number in (1, 2, 3):
        bench.advance_until_due(job.seq)
        lease = bench.lease()
        assert lease.attempt == number
        bench.lose(lease)
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category, dead_letter.attempts) == ("worker_lost", "worker_lost", 3)
    assert bench.outcomes(job.seq) == [("unknown", "worker_lost")] * 3
    bench.advance(HOUR)
    assert bench.reserve() == []
    bench.reap()
    assert len(bench.attempts(job.seq)) == 3


@pytest.mark.promise("dead-uses-no-capacity")
def test_a_lost_last_attempt_blocks_nothing_behind_it(bench: Bench) -> None:
    """O-36: the exhausted item leaves, and what came after it is served."""
    bench.enqueue("poison", policy=replace(PATIENT, max_attempts=1))
    behind = bench.enqueue("behind", destination="dst_1")
    (poison,) = bench.reserve(1)
    bench.lose(poison)
    assert bench.standing(poison.seq) is Disposition.DEAD
    assert bench.lease().seq == behind.seq


@pytest.mark.promise("reaper-fenced")
def test_each_lease_expires_after_its_own_duration(bench: Bench) -> None:
    """O-12: a short one comes back after its own time, whatever else the worker holds."""
    bench.enqueue_all([work("short"), work("long")])
    (short,) = bench.reserve(1, lease_us=3 * SECOND)
    (long,) = bench.reserve(1, lease_us=30 * SECOND)
    bench.advance(3 * SECOND)
    bench.reap()
    assert bench.standing(short.seq) is Disposition.WAITING
    assert bench.standing(long.seq) is Disposition.LEASED


@pytest.mark.promise("reaper-fenced")
@pytest.mark.parametrize("outcome", [DELIVERED, RETRYABLE, PERMANENT])
def test_reaper_ignores_an_attempt_that_was_closed_first(bench: Bench, outcome: Outcome) -> None:
    """O-33."""
    job = bench.enqueue()
    lease = bench.lease()
    bench.advance(LEASE)
    bench.close(lease, outcome)
    before = bench.everything(job.seq)
    assert bench.reap().expired_leases == 0
    assert bench.everything(job.seq) == before


@pytest.mark.promise("reaper-fenced")
def test_close_after_reaping_is_fenced_unless_it_is_a_success(bench: Bench) -> None:
    """O-33, the other way round."""
    job = bench.enqueue()
    lease = bench.lease()
    bench.lose(lease)
    before = bench.state(job.seq)
    assert bench.close(lease, RETRYABLE) is CompletionStatus.EVIDENCE
    assert bench.state(job.seq) == before
    assert bench.close(lease, DELIVERED) is CompletionStatus.LATE_ACCEPTED


@pytest.mark.promise("reaper-fenced", "postgres-fenced")
@pytest.mark.full_except("sqlite")
def test_concurrent_reap_and_close_record_one_attempt(bench: Bench) -> None:
    bench.enqueue_all([work(f"k{n}") for n in range(40)])
    leases = bench.reserve(40)
    other_host = bench.host()
    bench.advance(LEASE)
    closings = [[bench.closing(lease, DELIVERED)] for lease in leases]
    bench.together(
        *(bench.ledger.close_attempts(bench.worker, batch) for batch in closings),
        *(other_host.ledger.reap(5, [0.0], [JOB]) for _ in range(8)),
    )
    for lease in leases:
        assert bench.standing(lease.seq) is Disposition.DELIVERED
        assert len(bench.attempts(lease.seq)) == 1


@pytest.mark.promise("reaper-fenced", "ledger-conformance", "postgres-fenced")
@pytest.mark.full_except("sqlite")
def test_two_reapers_at_once_end_each_lease_once(bench: Bench) -> None:
    bench.enqueue_all([work(f"k{n}") for n in range(30)])
    leases = bench.reserve(30)
    hosts = [bench, bench.host(), bench.host()]
    bench.advance(LEASE)
    passes = bench.together(*(host.ledger.reap(100, [0.0], [JOB]) for host in hosts))
    assert sum(reap_result.expired_leases for reap_result in passes) == 30
    assert all(len(bench.attempts(lease.seq)) == 1 for lease in leases)


def test_reap_is_bounded_and_reports_remaining_work(bench: Bench) -> None:
    bench.enqueue_all([work(f"k{n}") for n in range(5)])
    bench.reserve()
    bench.advance(LEASE)
    passes = [bench.reap(limit=2) for _ in range(3)]
    assert [(reap_result.expired_leases, reap_result.more) for reap_result in passes] == [
        (2, True),
        (2, True),
        (1, False),
    ]


def test_the_oldest_lease_is_reaped_first(bench: Bench) -> None:
    bench.enqueue_all([work(f"k{n}") for n in range(3)])
    lengths = [3 * SECOND, SECOND, 2 * SECOND]
    leases = [bench.reserve(1, lease_us=length)[0] for length in lengths]
    bench.advance(MINUTE)
    bench.reap(limit=1)
    assert [bench.standing(lease.seq).label for lease in leases] == ["leased", "waiting", "leased"]


@pytest.mark.promise("unknown-hold")
def test_lost_worker_causes_a_dead_letter_under_the_hold_policy(bench: Bench) -> None:
    job = bench.enqueue(policy=replace(PATIENT, on_unknown=OnUnknown.HOLD))
    bench.lose(bench.lease())
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category, dead_letter.ambiguous) == ("ambiguous", "worker_lost", 1)


def test_restarted_worker_does_not_inherit_leases(bench: Bench) -> None:
    """O-35: a worker that restarts on the same host is another worker, and its orphans come back in time."""
    job = bench.enqueue()
    lease = bench.lease()
    restarted_worker = bench.join()
    assert restarted_worker != bench.worker
    assert bench.extend(lease, worker=restarted_worker) == {job.seq}
    bench.run(bench.ledger.retire_worker(bench.worker))
    assert bench.standing(job.seq) is Disposition.LEASED
    bench.lose(lease)
    assert bench.standing(job.seq) is Disposition.WAITING


# --- age


@pytest.mark.promise("budget-age")
def test_waiting_work_past_its_deadline_is_dead_with_its_last_category(bench: Bench) -> None:
    job = bench.enqueue()
    bench.close(bench.lease(), replace(RETRYABLE, retry_after_us=DAY - SECOND))
    bench.advance(DAY - 1)
    assert not bench.overdue()
    assert bench.reap().expired_ages == 0
    bench.advance(1)
    assert bench.overdue()
    assert bench.reap().expired_ages == 1
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category, dead_letter.attempts) == ("age_exhausted", "http_5xx", 1)
    assert (dead_letter.first_at, dead_letter.last_at, dead_letter.died_at) == (START, START, START + DAY)
    assert bench.kinds(job.seq) == ["expired"]
    assert not bench.overdue()


@pytest.mark.promise("budget-age")
def test_unclaimed_work_is_dead_lettered_at_max_age(bench: Bench) -> None:
    job = bench.enqueue()
    bench.advance(DAY)
    bench.reap()
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category, dead_letter.attempts) == ("age_exhausted", "age", 0)
    assert (dead_letter.first_at, dead_letter.last_at, dead_letter.ambiguous) == (None, None, 0)


@pytest.mark.promise("job-unknown-handler-run")
def test_work_that_no_worker_has_a_handler_for_is_unknown_handler(bench: Bench) -> None:
    job = bench.enqueue(handler="nobody")
    bench.advance(DAY)
    bench.reap()
    assert bench.dead_letter(job.seq).category == "unknown_handler"


@pytest.mark.promise("envelope-unknown-version-ages")
def test_work_that_no_worker_can_decode_is_undecodable(bench: Bench) -> None:
    job = bench.enqueue(envelope_version=2)
    bench.advance(DAY)
    assert bench.reserve() == []
    bench.reap()
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category, dead_letter.attempts) == ("age_exhausted", "undecodable", 0)


@pytest.mark.promise("envelope-unknown-version-ages")
def test_work_that_a_live_worker_can_decode_is_not_marked_undecodable(bench: Bench) -> None:
    newer_worker = bench.join(routes=[("job", 2)])
    job = bench.enqueue(envelope_version=2)
    bench.advance(DAY)
    bench.run(bench.ledger.extend(newer_worker, [], LEASE))
    bench.reap()
    assert bench.dead_letter(job.seq).category == "age"


@pytest.mark.promise("worker-registry")
def test_stale_or_retired_workers_do_not_count_as_decoders(bench: Bench) -> None:
    newer_worker = bench.join(routes=[("job", 2)])
    job, other_job = (bench.enqueue(key, envelope_version=2) for key in "ab")
    bench.tamper(other_job.seq, deadline_at=START + 2 * DAY)
    bench.advance(DAY)
    bench.reap()
    assert bench.dead_letter(job.seq).category == "undecodable"
    bench.advance(DAY)
    bench.run(bench.ledger.extend(newer_worker, [], LEASE))
    bench.run(bench.ledger.retire_worker(newer_worker))
    bench.reap()
    assert bench.dead_letter(other_job.seq).category == "undecodable"


@pytest.mark.promise("disabled-held")
def test_held_work_ages_too(bench: Bench) -> None:
    job = bench.enqueue(handler="webhook")
    bench.hold("dst_1")
    assert bench.state(job.seq).hold == HELD
    bench.advance(DAY)
    bench.extend()
    bench.reap()
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category) == ("age_exhausted", "destination_disabled")
    assert bench.state(job.seq).hold == 0


def test_leased_work_past_its_deadline_is_left_to_its_lease(bench: Bench) -> None:
    job = bench.enqueue(policy=replace(PATIENT, max_age=SECOND))
    lease = bench.lease()
    bench.advance(2 * SECOND)
    assert not bench.overdue()
    assert bench.reap().expired_ages == 0
    assert bench.close(lease, DELIVERED) is CompletionStatus.APPLIED
    assert bench.standing(job.seq) is Disposition.DELIVERED


def test_a_lease_that_outlives_the_deadline_ends_as_age_exhausted(bench: Bench) -> None:
    job = bench.enqueue(policy=replace(PATIENT, max_age=SECOND))
    bench.lose(bench.lease())
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category) == ("age_exhausted", "worker_lost")


@pytest.mark.parametrize("outcome", [DELIVERED, PERMANENT])
def test_finished_work_never_ages(bench: Bench, outcome: Outcome) -> None:
    job = bench.enqueue()
    bench.close(bench.lease(), outcome)
    before = bench.everything(job.seq)
    bench.advance(3 * DAY)
    assert not bench.overdue()
    assert bench.reap().expired_ages == 0
    assert bench.everything(job.seq) == before


@pytest.mark.promise("budget-survives-lease-expiry", "deferred-current-fence")
@pytest.mark.parametrize("outcome", [INTERRUPTED, OWN_FAULT, UNKNOWN])
def test_attempt_of_a_lost_worker_is_never_refunded(bench: Bench, outcome: Outcome) -> None:
    """The reaper charges; a late word that nothing had started takes nothing back."""
    job = bench.enqueue()
    lease = bench.lease()
    bench.lose(lease)
    bench.close(lease, outcome)
    assert bench.state(job.seq).attempt == 1
    assert bench.outcomes(job.seq) == [("unknown", "worker_lost")]
