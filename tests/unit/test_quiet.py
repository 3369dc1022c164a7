"""How much of its time a worker gives to waiting until nothing else runs in it."""

from __future__ import annotations

from typing import Any

import pytest

from redrive.domain.ports import ClaimResult
from redrive.worker.exclusive import PAUSE_S, ExclusiveAttempts, IdleBarrier


class Time:
    """A worker's time, in which something long runs and a suspect is due."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.quiet = IdleBarrier(lambda: self.now)

    def works(self) -> float:
        """Seconds until it waits again."""
        began = self.now
        while not self.quiet.begin(30.0):
            self.now += 1
        return self.now - began

    def waits(self) -> float:
        """Seconds until it gives up."""
        began = self.now
        while self.quiet.lasts():
            self.now += 1
        return self.now - began


@pytest.mark.promise("quiet-costs-little")
def test_a_worker_that_waits_for_quiet_in_vain_works_for_several_times_as_long_and_ever_longer() -> None:
    time = Time()
    assert time.works() == 0
    seen = []
    for _ in range(7):
        assert time.waits() == 30
        seen.append(time.works())
    assert seen == [150, 300, 600, 1200, 2400, 2400, 2400]


@pytest.mark.promise("quiet-costs-little")
def test_once_something_was_attempted_alone_it_waits_as_at_first() -> None:
    time = Time()
    time.works()
    for _ in range(3):
        time.waits()
        time.works()
    assert time.quiet.found(True)
    assert time.works() == 0
    time.waits()
    assert time.works() == 150


@pytest.mark.promise("quiet-costs-little")
def test_quiet_for_what_a_gate_keeps_back_is_paid_by_what_it_cost() -> None:
    time = Time()
    time.works()
    assert not time.quiet.found(False), "nothing ran, it cost no time"
    assert time.quiet.vain
    assert time.works() == PAUSE_S
    time.now += 8
    assert not time.quiet.found(False), "others took eight seconds to end"
    assert time.works() == 80


LEASE: Any = "a lease"
SUSPECT = ClaimResult([], [], solo=True)
"""Something is due that must be attempted alone, and an ordinary claim cannot have it."""


@pytest.mark.promise("where-no-child-can-begin")
def test_where_no_child_can_do_it_all_else_ends_first_and_nothing_begins_beside_it() -> None:
    turns = ExclusiveAttempts(lambda: False, 30.0)
    assert not turns.is_on
    assert not turns.heard(SUSPECT)
    assert turns.is_next
    assert [turns.goes_on(busy) for busy in (2, 1, 0)] == [True] * 3, "others end, and then it is claimed"
    assert not turns.heard(ClaimResult([LEASE], [0]))
    assert not turns.is_next
    assert turns.goes_on(1), "it runs"
    assert not turns.goes_on(0), "and has ended"


@pytest.mark.promise("gated-suspects-cost-little")
def test_what_children_see_to_stops_nothing_here() -> None:
    for others, cannot_be_had in ((True, False), (None, True)):
        turns = ExclusiveAttempts(lambda others=others: others, 30.0)  # type: ignore[misc]
        assert turns.heard(SUSPECT) is cannot_be_had
        assert not turns.is_on
    assert ExclusiveAttempts(None, 30.0).heard(ClaimResult([], [], closed=True)), (
        "nor can what a gate keeps back be had"
    )
