"""A failure recorded in bulk leaves the same history as one recorded singly."""

import random
from dataclasses import asdict, is_dataclass, replace

import pytest
from tests.support.harness import LEASE, work
from tests.support.policies import full_policy

from redrive.domain.delivery import AttemptCompletion, CompletionStatus, Disposition
from redrive.domain.outcome import DELIVERED, OWN_FAULT, Category, Flag, Outcome, OutcomeKind
from redrive.domain.units import SECOND

RAISED = Outcome(OutcomeKind.RETRYABLE, Category.HANDLER_ERROR, error="KeyError", location="a.py:1 in f", message="'é'")
REJECTED = Outcome(OutcomeKind.PERMANENT, Category.PAYLOAD_INVALID)
ERROR_PAGE = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, 500, excerpt='{"a": "\\n 🙂"}')
OUTCOMES = [
    RAISED,
    REJECTED,
    ERROR_PAGE,
    replace(ERROR_PAGE, flags=Flag.RULED_OUT, excerpt="null"),
    Outcome(OutcomeKind.UNKNOWN, Category.HANDLER_TIMEOUT),
    Outcome(OutcomeKind.RETRYABLE, Category.RETRY_REQUESTED, retry_after_us=9 * SECOND),
    Outcome(OutcomeKind.RETRYABLE, Category.RETRY_REQUESTED, retry_after_us=2**70),
    Outcome(OutcomeKind.RETRYABLE, Category.RETRY_REQUESTED, retry_after_us=SECOND, flags=Flag.TOLD_TO_WAIT),
    OWN_FAULT,
    DELIVERED,
]
POLICIES = [
    full_policy(max_attempts=3, base="2s", cap="8s"),
    full_policy(max_attempts=2, base="2s", cap="8s", on_unknown="hold"),
    full_policy(max_attempts=9, base="8s", cap="8s", max_age="30s"),
]


def history(bench, seq):
    """Return a delivery's state, attempts, dead letters and transitions, without the fields that identify it."""
    state, *tables = bench.everything(seq)
    rows = [asdict(row) if is_dataclass(row) else row._asdict() for table in ([state], *tables) for row in table]
    return [{name: value for name, value in row.items() if name not in ("seq", "delivery_id")} for row in rows]


def record(bench, closings):
    return bench.run(bench.ledger.close_attempts(bench.worker, closings))


@pytest.mark.full
def test_batched_and_individual_outcome_writes_produce_the_same_history(bench):
    rng = random.Random(7)
    seqs = [job.seq for job in bench.enqueue_all([work(str(n), policy=POLICIES[n // 2 % 3]) for n in range(180)])]
    twins = dict(zip(seqs[::2], seqs[1::2], strict=True))
    for run_time in (SECOND, 9 * SECOND, SECOND, LEASE + SECOND):
        leases = {lease.seq: lease for lease in bench.reserve(200)}
        bench.advance(run_time)
        closings = []
        for seq in sorted(twins.keys() & leases.keys()):
            if rng.random() < 0.05:
                bench.cancel(seq)
                bench.cancel(twins[seq])
            result = rng.choice(OUTCOMES), rng.random(), rng.randrange(10**6)
            closings += [
                AttemptCompletion.of(leases[seq], *result),
                AttemptCompletion.of(leases[twins[seq]], *result)._replace(lease=None),
            ]
        assert set(record(bench, closings)) == {CompletionStatus.APPLIED}
        assert set(record(bench, closings)) == {CompletionStatus.ALREADY}
        bench.advance(15 * SECOND)
    for seq, twin in twins.items():
        assert history(bench, seq) == history(bench, twin)
    causes = {dead_letter.cause for seq in twins for dead_letter in bench.dead_letters(seq)}
    assert causes == {"permanent", "ambiguous", "attempts_exhausted", "age_exhausted"}


def test_retryable_and_permanent_failures_are_written_in_one_batch(bench, monkeypatch):
    bench.enqueue_all([work(str(n)) for n in range(3)])
    first, retried, rejected = bench.reserve(3)
    bench.close(first, RAISED)  # loads the policy
    for database in ("sqlite", "postgres"):
        monkeypatch.delattr(f"redrive.ledger.{database}.close.close_one")
    record(bench, [AttemptCompletion.of(retried, RAISED, 0.5, 1), AttemptCompletion.of(rejected, REJECTED, 0.5, 1)])
    assert (bench.standing(retried.seq), bench.standing(rejected.seq)) == (Disposition.WAITING, Disposition.DEAD)


@pytest.mark.parametrize("outcome", [RAISED, REJECTED], ids=["retry", "dead"])
def test_failure_reported_under_an_expired_lease_does_not_affect_the_jobs_newer_lease(bench, outcome):
    bench.enqueue()
    stale = bench.lease()
    bench.lose(stale)
    bench.advance_until_due(stale.seq)
    bench.lease()
    before = bench.state(stale.seq)
    assert record(bench, [AttemptCompletion.of(stale, outcome, 0.5, 1)]) == [CompletionStatus.EVIDENCE]
    assert bench.state(stale.seq) == before
