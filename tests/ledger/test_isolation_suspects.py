"""What must be attempted alone: who is suspected, who claims it, and how long the suspicion lasts (contract 6)."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from tests.support.fair_support import LEASE, LONG_LIVED_POLICY, QueueHarness
from tests.support.reads_support import BUSY, LEDGERS, OK, OWN_FAULT, ROUTES, SHUTDOWN, ledger_location, opened

from redrive.domain.delivery import Disposition, Lease, QueueStage
from redrive.domain.limits import GateKind
from redrive.domain.outcome import THROTTLED, Outcome
from redrive.domain.ports import LaneDemand
from redrive.domain.units import HOUR


@pytest.fixture(params=LEDGERS)
def queue(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[QueueHarness]:
    with opened(ledger_location(request, tmp_path)) as harness:
        yield QueueHarness(harness)


def claim(queue: QueueHarness, claim_size: int = 10, *, solo: bool = False) -> list[Lease]:
    return queue.claim(LaneDemand(claim_size), routes=ROUTES, solo=solo).leases


def expire_leases(queue: QueueHarness) -> None:
    """Whoever holds leases is gone: they run out, the reaper comes, and what may be tried again is due."""
    queue.desk.pass_time(LEASE)
    queue.desk.reap()
    queue.desk.pass_time(HOUR)


def lease_solo_after_loss(queue: QueueHarness) -> list[Lease]:
    """Lose one delivery once, and lease it alone."""
    queue.add(1)
    assert len(claim(queue)) == 1
    expire_leases(queue)
    return claim(queue, solo=True)


@pytest.mark.promise("suspects-are-what-was-leased")
def test_only_jobs_leased_by_a_crashed_worker_are_retried_in_isolation(queue: QueueHarness) -> None:
    lost = queue.add(3)
    assert [lease.seq for lease in claim(queue)] == lost
    other_seqs = queue.add(2)
    expire_leases(queue)
    assert queue.column("stage", lost) == [QueueStage.SOLO] * 3
    claimed = queue.claim(LaneDemand(10), routes=ROUTES)
    assert [lease.seq for lease in claimed.leases] == other_seqs, "no ordinary claim takes a suspect"
    assert claimed.solo
    solo_seqs = [lease.seq for _ in range(3) for lease in claim(queue, 1, solo=True)]
    assert solo_seqs == lost
    assert claim(queue, solo=True) == [], "what was not lost is not attempted alone"
    assert not queue.claim(LaneDemand(10), routes=ROUTES).solo


@pytest.mark.promise("suspects-are-what-was-leased")
def test_subprocess_retry_after_a_worker_crash_is_not_claimed_before_it_is_due(queue: QueueHarness) -> None:
    queue.add(1)
    assert len(claim(queue)) == 1
    queue.desk.pass_time(LEASE)
    queue.desk.reap()
    assert claim(queue, solo=True) == []
    assert not queue.claim(LaneDemand(10), routes=ROUTES).solo, "no child is to be started before it is due"


@pytest.mark.promise("suspects-are-what-was-leased")
def test_webhook_is_retried_in_a_subprocess_only_after_two_workers_crashed_while_sending_it(
    queue: QueueHarness,
) -> None:
    (seq,) = queue.desk.publish("e1", ["d1"], policy=LONG_LIVED_POLICY)
    assert len(claim(queue)) == 1
    expire_leases(queue)
    assert queue.column("stage", [seq]) == [QueueStage.ASLEEP]
    assert len(claim(queue)) == 1, "it runs none of the user's code: among the others again"
    expire_leases(queue)
    assert queue.column("stage", [seq]) == [QueueStage.SOLO]
    assert claim(queue) == []
    (lease,) = claim(queue, solo=True)
    assert lease.attempt == 3


@pytest.mark.promise("suspects-are-what-was-leased")
def test_worker_crashes_before_a_replay_do_not_cause_isolation_after_it(queue: QueueHarness) -> None:
    (seq,) = queue.desk.publish("e1", ["d1"], policy=replace(LONG_LIVED_POLICY, max_attempts=1))
    assert len(claim(queue)) == 1
    expire_leases(queue)
    assert queue.column("disposition", [seq]) == [Disposition.DEAD]
    queue.desk.redrive(seq)
    assert len(claim(queue, solo=False)) == 1
    queue.desk.pass_time(LEASE)
    queue.desk.reap()
    assert queue.column("stage", [seq]) == [QueueStage.ASLEEP]


@pytest.mark.promise("suspects-are-what-was-leased")
def test_crash_on_the_last_isolated_attempt_dead_letters_the_job(queue: QueueHarness) -> None:
    """Nothing of it waits alone for ever."""
    (seq,) = queue.add(1, policy=replace(LONG_LIVED_POLICY, max_attempts=2))
    assert len(claim(queue)) == 1
    expire_leases(queue)
    assert len(claim(queue, solo=True)) == 1
    expire_leases(queue)
    assert queue.column("disposition", [seq]) == [Disposition.DEAD]
    assert queue.desk.ask("SELECT cause, attempts FROM @dead_letter") == [("worker_lost", 2)]
    claimed = queue.claim(LaneDemand(10), routes=ROUTES)
    assert (claimed.leases, claimed.solo, claim(queue, solo=True)) == ([], False, [])


@pytest.mark.promise("suspicion-ends-with-an-attempt")
def test_job_retried_in_a_subprocess_returns_to_normal_workers_after_failing_without_a_crash(
    queue: QueueHarness,
) -> None:
    (lease,) = lease_solo_after_loss(queue)
    queue.desk.end(lease, BUSY)
    queue.desk.pass_time(HOUR)
    assert claim(queue, solo=True) == []
    (lease,) = claim(queue)
    assert (lease.attempt, queue.desk.end(lease, OK)) == (3, "applied")


@pytest.mark.promise("suspicion-ends-with-an-attempt")
def test_job_that_crashes_in_isolation_is_retried_in_isolation(queue: QueueHarness) -> None:
    lease_solo_after_loss(queue)
    expire_leases(queue)
    assert claim(queue) == []
    (lease,) = claim(queue, solo=True)
    assert lease.attempt == 3, "each is charged"


@pytest.mark.promise("suspicion-ends-with-an-attempt")
@pytest.mark.parametrize("outcome", [SHUTDOWN, OWN_FAULT, THROTTLED], ids=lambda outcome: str(outcome.kind))
def test_job_requeued_by_a_subprocess_before_starting_is_retried_in_a_subprocess_again(
    queue: QueueHarness, outcome: Outcome
) -> None:
    """A child that drains before it has begun has not tried the suspect: the next is alone too."""
    (lease,) = lease_solo_after_loss(queue)
    queue.desk.end(lease, outcome)
    queue.desk.pass_time(HOUR)
    assert claim(queue) == [], "it was never seen to end well"
    (lease,) = claim(queue, solo=True)
    assert lease.attempt == 2, "uncharged"


@pytest.mark.promise("suspicion-ends-with-an-attempt")
def test_job_interrupted_by_a_graceful_shutdown_is_retried_normally_and_not_in_a_subprocess(
    queue: QueueHarness,
) -> None:
    queue.add(1)
    (lease,) = claim(queue)
    queue.desk.end(lease, SHUTDOWN)
    queue.desk.pass_time(HOUR)
    assert claim(queue, solo=True) == []
    assert len(claim(queue)) == 1


@pytest.mark.promise("suspicion-ends-with-an-attempt")
def test_delivery_awaiting_a_subprocess_retry_still_gets_one_after_being_put_on_hold_and_released(
    queue: QueueHarness,
) -> None:
    (seq,) = queue.desk.publish("e1", ["d1"], policy=LONG_LIVED_POLICY)
    for _ in range(2):
        assert len(claim(queue)) == 1
        expire_leases(queue)
    assert queue.desk.hold("d1", True) == 1
    assert (claim(queue), claim(queue, solo=True)) == ([], [])
    assert queue.desk.hold("d1", False) == 1
    assert claim(queue) == []
    assert [lease.seq for lease in claim(queue, solo=True)] == [seq]


def test_paused_suspects_do_not_hide_another_tenants_suspect(queue: QueueHarness) -> None:
    paused_seqs, other_seqs = queue.add(300, tenant="paused"), queue.add(2, tenant="other")
    queue.change_state([*paused_seqs, *other_seqs], stage=QueueStage.SOLO.value)
    queue.pause(GateKind.TENANT, "paused")
    assert [[lease.seq for lease in claim(queue, 1, solo=True)] for _ in range(3)] == [
        *([seq] for seq in other_seqs),
        [],
    ]
    queue.change_state([*paused_seqs, *other_seqs], stage=0)  # they have no lost attempt to explain the stage
