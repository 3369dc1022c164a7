"""How much of its time a worker gives to waiting until nothing else runs in it."""

from typing import Any

import pytest

from redrive.domain.ports import ClaimResult
from redrive.worker.exclusive import MIN_BACKOFF_S, ExclusiveAttempts, IdleBarrier


class FakeClock:
    """A worker's time, in which something long runs and a suspect is due."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.quiet = IdleBarrier(lambda: self.now)

    def works(self) -> float:
        """Seconds until it waits again."""
        started_at = self.now
        while not self.quiet.begin(30.0):
            self.now += 1
        return self.now - started_at

    def waits(self) -> float:
        """Seconds until it gives up."""
        started_at = self.now
        while self.quiet.has_time_left():
            self.now += 1
        return self.now - started_at


@pytest.mark.promise("quiet-costs-little")
def test_draining_the_worker_to_run_a_job_alone_backs_off_exponentially_after_each_timeout() -> None:
    time = FakeClock()
    assert time.works() == 0
    work_periods = []
    for _ in range(7):
        assert time.waits() == 30
        work_periods.append(time.works())
    assert work_periods == [150, 300, 600, 1200, 2400, 2400, 2400]


@pytest.mark.promise("quiet-costs-little")
def test_backoff_for_draining_the_worker_to_run_a_job_alone_resets_once_such_a_job_is_claimed() -> None:
    time = FakeClock()
    time.works()
    for _ in range(3):
        time.waits()
        time.works()
    assert time.quiet.record_claim(True)
    assert time.works() == 0
    time.waits()
    assert time.works() == 150


@pytest.mark.promise("quiet-costs-little")
def test_draining_the_worker_for_a_job_that_is_then_unavailable_backs_off_ten_times_the_time_spent() -> None:
    time = FakeClock()
    time.works()
    assert not time.quiet.record_claim(False), "nothing ran, it cost no time"
    assert time.quiet.was_unsuccessful
    assert time.works() == MIN_BACKOFF_S
    time.now += 8
    assert not time.quiet.record_claim(False), "others took eight seconds to end"
    assert time.works() == 80


LEASE: Any = "a lease"
SUSPECT = ClaimResult([], [], solo=True)
"""Something is due that must be attempted alone, and an ordinary claim cannot have it."""


@pytest.mark.promise("where-no-child-can-begin")
def test_job_suspected_of_crashing_a_worker_runs_alone_in_the_worker_if_subprocesses_are_unavailable() -> None:
    turns = ExclusiveAttempts(lambda: False, 30.0)
    assert not turns.is_active
    assert not turns.observe_claim(SUSPECT)
    assert turns.is_next
    assert [turns.stays_reserved(busy) for busy in (2, 1, 0)] == [True] * 3, "others end, and then it is claimed"
    assert not turns.observe_claim(ClaimResult([LEASE], [0]))
    assert not turns.is_next
    assert turns.stays_reserved(1), "it runs"
    assert not turns.stays_reserved(0), "and has ended"


@pytest.mark.promise("gated-suspects-cost-little")
def test_worker_keeps_claiming_other_jobs_when_subprocesses_run_the_jobs_suspected_of_crashing_it() -> None:
    for children_state, is_unavailable in ((True, False), (None, True)):
        turns = ExclusiveAttempts(lambda state=children_state: state, 30.0)  # type: ignore[misc]
        assert turns.observe_claim(SUSPECT) is is_unavailable
        assert not turns.is_active
    assert ExclusiveAttempts(None, 30.0).observe_claim(ClaimResult([], [], closed=True)), (
        "nor can what a gate keeps back be had"
    )
