"""The reaper: what a lost worker leaves behind, and what has waited too long (contract 2.5, 2.6)."""

from dataclasses import replace

import pytest
from tests.support.bench import Bench
from tests.support.harness import (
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
from tests.support.policies import full_policy

from redrive.domain.delivery import CompletionStatus, Disposition
from redrive.domain.outcome import Outcome
from redrive.domain.policy import Jitter, OnUnknown
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND


@pytest.mark.promise("reaper-records-worker-lost")
def test_expired_lease_is_recorded_as_an_unknown_outcome_and_retried(bench: Bench) -> None:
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
def test_expired_lease_is_recovered_only_if_some_worker_sent_a_heartbeat_after_it_expired(bench: Bench) -> None:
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
def test_attempt_lost_to_a_worker_crash_gets_the_same_backoff_as_an_error(bench: Bench) -> None:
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
def test_repeated_worker_crashes_use_exactly_max_attempts(bench: Bench) -> None:
    """Each start was charged before it began; there is no fourth."""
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
def test_crash_on_the_last_attempt_does_not_block_later_jobs(bench: Bench) -> None:
    """The exhausted item leaves, and what came after it is served."""
    bench.enqueue("poison", policy=replace(PATIENT, max_attempts=1))
    behind = bench.enqueue("behind", destination="dst_1")
    (poison,) = bench.reserve(1)
    bench.lose(poison)
    assert bench.standing(poison.seq) is Disposition.DEAD
    assert bench.lease().seq == behind.seq


@pytest.mark.promise("reaper-fenced")
def test_each_lease_expires_after_its_own_duration(bench: Bench) -> None:
    """A short one comes back after its own time, whatever else the worker holds."""
    bench.enqueue_all([work("short"), work("long")])
    (short,) = bench.reserve(1, lease_us=3 * SECOND)
    (long,) = bench.reserve(1, lease_us=30 * SECOND)
    bench.advance(3 * SECOND)
    bench.reap()
    assert bench.standing(short.seq) is Disposition.WAITING
    assert bench.standing(long.seq) is Disposition.LEASED


@pytest.mark.promise("reaper-fenced")
@pytest.mark.parametrize("outcome", [DELIVERED, RETRYABLE, PERMANENT])
def test_lease_recovery_skips_an_attempt_whose_outcome_is_already_recorded(bench: Bench, outcome: Outcome) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.advance(LEASE)
    bench.close(lease, outcome)
    before = bench.everything(job.seq)
    assert bench.reap().expired_leases == 0
    assert bench.everything(job.seq) == before


@pytest.mark.promise("reaper-fenced")
def test_after_an_expired_lease_is_recovered_its_success_is_accepted_but_its_failure_is_only_logged(
    bench: Bench,
) -> None:
    job = bench.enqueue()
    lease = bench.lease()
    bench.lose(lease)
    before = bench.state(job.seq)
    assert bench.close(lease, RETRYABLE) is CompletionStatus.EVIDENCE
    assert bench.state(job.seq) == before
    assert bench.close(lease, DELIVERED) is CompletionStatus.LATE_ACCEPTED


@pytest.mark.critical
@pytest.mark.promise("reaper-fenced", "postgres-fenced")
@pytest.mark.slow_except("sqlite")
def test_lease_recovery_racing_with_an_outcome_records_one_attempt(bench: Bench) -> None:
    bench.enqueue_all([work(f"k{n}") for n in range(40)])
    leases = bench.reserve(40)
    other_host = bench.host()
    bench.advance(LEASE)
    closings = [[bench.closing(lease, DELIVERED)] for lease in leases]
    results = bench.together(
        *(bench.ledger.close_attempts(bench.worker, batch) for batch in closings),
        *(other_host.ledger.reap(5, [0.0], [JOB]) for _ in range(8)),
    )
    for lease, statuses in zip(leases, results, strict=False):
        if list(statuses) == [CompletionStatus.LATER]:  # the recovery had locked the row, so a worker tries again
            bench.close(lease, DELIVERED)
        assert bench.standing(lease.seq) is Disposition.DELIVERED
        assert len(bench.attempts(lease.seq)) == 1


@pytest.mark.critical
@pytest.mark.promise("reaper-fenced", "ledger-conformance", "postgres-fenced")
@pytest.mark.slow_except("sqlite")
def test_concurrent_workers_recover_each_expired_lease_once(bench: Bench) -> None:
    bench.enqueue_all([work(f"k{n}") for n in range(30)])
    leases = bench.reserve(30)
    hosts = [bench, bench.host(), bench.host()]
    bench.advance(LEASE)
    passes = bench.together(*(host.ledger.reap(100, [0.0], [JOB]) for host in hosts))
    assert sum(reap_result.expired_leases for reap_result in passes) == 30
    assert all(len(bench.attempts(lease.seq)) == 1 for lease in leases)


def test_expired_leases_are_recovered_in_bounded_batches(bench: Bench) -> None:
    bench.enqueue_all([work(f"k{n}") for n in range(5)])
    bench.reserve()
    bench.advance(LEASE)
    passes = [bench.reap(limit=2) for _ in range(3)]
    assert [(reap_result.expired_leases, reap_result.more) for reap_result in passes] == [
        (2, True),
        (2, True),
        (1, False),
    ]


def test_oldest_expired_lease_is_recovered_first(bench: Bench) -> None:
    bench.enqueue_all([work(f"k{n}") for n in range(3)])
    lengths = [3 * SECOND, SECOND, 2 * SECOND]
    leases = [bench.reserve(1, lease_us=length)[0] for length in lengths]
    bench.advance(MINUTE)
    bench.reap(limit=1)
    assert [bench.standing(lease.seq).label for lease in leases] == ["leased", "waiting", "leased"]


@pytest.mark.promise("unknown-hold")
def test_worker_crash_dead_letters_the_job_when_on_unknown_is_set_to_hold(bench: Bench) -> None:
    job = bench.enqueue(policy=replace(PATIENT, on_unknown=OnUnknown.HOLD))
    bench.lose(bench.lease())
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category, dead_letter.ambiguous) == ("ambiguous", "worker_lost", 1)


def test_restarted_worker_does_not_inherit_leases(bench: Bench) -> None:
    """A worker that restarts on the same host is another worker, and its orphans come back in time."""
    job = bench.enqueue()
    lease = bench.lease()
    restarted_worker = bench.join()
    assert restarted_worker != bench.worker
    assert bench.extend(lease, worker=restarted_worker) == {job.seq}
    bench.run(bench.ledger.retire_worker(bench.worker))
    assert bench.standing(job.seq) is Disposition.LEASED
    bench.lose(lease)
    assert bench.standing(job.seq) is Disposition.WAITING


@pytest.mark.parametrize(("stops_after", "category"), [(SECOND, "shutdown"), (LEASE, "worker_lost")])
def test_lease_that_was_valid_at_a_graceful_stop_is_recorded_as_a_shutdown(
    bench: Bench, stops_after: int, category: str
) -> None:
    job = bench.enqueue()
    bench.lease()
    bench.advance(stops_after)
    bench.run(bench.ledger.retire_worker(bench.worker))
    bench.advance(LEASE)
    reaped = bench.reap()
    assert (len(reaped.interrupted), len(reaped.lost)) == ((1, 0) if category == "shutdown" else (0, 1))
    assert bench.outcomes(job.seq) == [("unknown", category)]
    assert (bench.standing(job.seq), bench.attempts(job.seq)[0].flags) == (Disposition.WAITING, 0)


# --- age


@pytest.mark.promise("budget-age")
def test_job_past_max_age_is_dead_lettered_with_its_last_failure_category(bench: Bench) -> None:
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
def test_job_with_no_handler_on_any_worker_expires_as_unknown_handler(bench: Bench) -> None:
    job = bench.enqueue(handler="nobody")
    bench.advance(DAY)
    bench.reap()
    assert bench.dead_letter(job.seq).category == "unknown_handler"


@pytest.mark.promise("envelope-unknown-version-ages")
def test_job_with_an_unsupported_payload_version_expires_as_undecodable(bench: Bench) -> None:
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
def test_stale_or_stopped_workers_do_not_count_as_supporting_a_payload_version(bench: Bench) -> None:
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
def test_held_delivery_is_dead_lettered_at_max_age(bench: Bench) -> None:
    job = bench.enqueue(handler="webhook")
    bench.hold("dst_1")
    assert bench.state(job.seq).hold == HELD
    bench.advance(DAY)
    bench.extend()
    bench.reap()
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category) == ("age_exhausted", "destination_disabled")
    assert bench.state(job.seq).hold == 0


def test_running_job_can_still_succeed_after_its_max_age(bench: Bench) -> None:
    job = bench.enqueue(policy=full_policy(PATIENT, max_age=SECOND))
    lease = bench.lease()
    bench.advance(2 * SECOND)
    assert not bench.overdue()
    assert bench.reap().expired_ages == 0
    assert bench.close(lease, DELIVERED) is CompletionStatus.APPLIED
    assert bench.standing(job.seq) is Disposition.DELIVERED


def test_lease_lost_after_max_age_dead_letters_the_job_as_expired(bench: Bench) -> None:
    job = bench.enqueue(policy=full_policy(PATIENT, max_age=SECOND))
    bench.lose(bench.lease())
    dead_letter = bench.dead_letter(job.seq)
    assert (dead_letter.cause, dead_letter.category) == ("age_exhausted", "worker_lost")


@pytest.mark.parametrize("outcome", [DELIVERED, PERMANENT])
def test_finished_job_is_not_expired_at_max_age(bench: Bench, outcome: Outcome) -> None:
    job = bench.enqueue()
    bench.close(bench.lease(), outcome)
    before = bench.everything(job.seq)
    bench.advance(3 * DAY)
    assert not bench.overdue()
    assert bench.reap().expired_ages == 0
    assert bench.everything(job.seq) == before


@pytest.mark.promise("budget-survives-lease-expiry", "deferred-current-fence")
@pytest.mark.parametrize("outcome", [INTERRUPTED, OWN_FAULT, UNKNOWN])
def test_attempt_of_a_crashed_worker_always_counts_against_the_retry_budget(bench: Bench, outcome: Outcome) -> None:
    """The reaper charges; a late word that nothing had started takes nothing back."""
    job = bench.enqueue()
    lease = bench.lease()
    bench.lose(lease)
    bench.close(lease, outcome)
    assert bench.state(job.seq).attempt == 1
    assert bench.outcomes(job.seq) == [("unknown", "worker_lost")]
