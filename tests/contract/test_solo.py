"""What must be attempted alone: who is suspected, who claims it, and how long the suspicion lasts (contract 6)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from tests.contract.fair_support import LASTING, LEASE, Line
from tests.contract.reads_support import BUSY, LEDGERS, OK, OWN_FAULT, ROUTES, SHUTDOWN, opened, place

from redrive.domain.delivery import Disposition, Lease, QueueStage
from redrive.domain.outcome import THROTTLED, Outcome
from redrive.domain.ports import LaneDemand
from redrive.domain.units import HOUR


@pytest.fixture(params=LEDGERS)
def line(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Line]:
    with opened(place(request, tmp_path)) as desk:
        yield Line(desk)


def claim(line: Line, want: int = 10, *, solo: bool = False) -> list[Lease]:
    return line.claim(LaneDemand(want), routes=ROUTES, solo=solo).leases


def lose(line: Line) -> None:
    """Whoever holds leases is gone: they run out, the reaper comes, and what may be tried again is due."""
    line.desk.pass_time(LEASE)
    line.desk.reap()
    line.desk.pass_time(HOUR)


def suspected(line: Line) -> list[Lease]:
    """Lose one delivery once, and lease it alone."""
    line.add(1)
    assert len(claim(line)) == 1
    lose(line)
    return claim(line, solo=True)


@pytest.mark.promise("suspects-are-what-was-leased")
def test_only_what_was_leased_when_its_worker_was_lost_is_attempted_alone(line: Line) -> None:
    lost = line.add(3)
    assert [lease.seq for lease in claim(line)] == lost
    beside = line.add(2)
    lose(line)
    assert line.column("stage", lost) == [QueueStage.SOLO] * 3
    claimed = line.claim(LaneDemand(10), routes=ROUTES)
    assert [lease.seq for lease in claimed.leases] == beside, "no ordinary claim takes a suspect"
    assert claimed.solo
    alone = [lease.seq for _ in range(3) for lease in claim(line, 1, solo=True)]
    assert alone == lost
    assert claim(line, solo=True) == [], "what was not lost is not attempted alone"
    assert not line.claim(LaneDemand(10), routes=ROUTES).solo


@pytest.mark.promise("suspects-are-what-was-leased")
def test_a_suspect_is_not_attempted_before_its_time(line: Line) -> None:
    line.add(1)
    assert len(claim(line)) == 1
    line.desk.pass_time(LEASE)
    line.desk.reap()
    assert claim(line, solo=True) == []
    assert not line.claim(LaneDemand(10), routes=ROUTES).solo, "no child is to be started before it is due"


@pytest.mark.promise("suspects-are-what-was-leased")
def test_a_webhook_is_suspected_from_its_second_loss_on(line: Line) -> None:
    (seq,) = line.desk.publish("e1", ["d1"], policy=LASTING)
    assert len(claim(line)) == 1
    lose(line)
    assert line.column("stage", [seq]) == [QueueStage.ASLEEP]
    assert len(claim(line)) == 1, "it runs none of the user's code: among the others again"
    lose(line)
    assert line.column("stage", [seq]) == [QueueStage.SOLO]
    assert claim(line) == []
    (lease,) = claim(line, solo=True)
    assert lease.attempt == 3


@pytest.mark.promise("suspects-are-what-was-leased")
def test_losses_of_an_earlier_generation_do_not_count(line: Line) -> None:
    (seq,) = line.desk.publish("e1", ["d1"], policy=replace(LASTING, max_attempts=1))
    assert len(claim(line)) == 1
    lose(line)
    assert line.column("disposition", [seq]) == [Disposition.DEAD]
    line.desk.redrive(seq)
    assert len(claim(line, solo=False)) == 1
    line.desk.pass_time(LEASE)
    line.desk.reap()
    assert line.column("stage", [seq]) == [QueueStage.ASLEEP]


@pytest.mark.promise("suspects-are-what-was-leased")
def test_a_loss_after_which_nothing_is_left_is_a_dead_letter(line: Line) -> None:
    """Nothing of it waits alone for ever."""
    (seq,) = line.add(1, policy=replace(LASTING, max_attempts=2))
    assert len(claim(line)) == 1
    lose(line)
    assert len(claim(line, solo=True)) == 1
    lose(line)
    assert line.column("disposition", [seq]) == [Disposition.DEAD]
    assert line.desk.ask("SELECT cause, attempts FROM @dead_letter") == [("worker_lost", 2)]
    claimed = line.claim(LaneDemand(10), routes=ROUTES)
    assert (claimed.leases, claimed.solo, claim(line, solo=True)) == ([], False, [])


@pytest.mark.promise("suspicion-ends-with-an-attempt")
def test_an_attempt_that_ends_alone_ends_the_suspicion(line: Line) -> None:
    (lease,) = suspected(line)
    line.desk.end(lease, BUSY)
    line.desk.pass_time(HOUR)
    assert claim(line, solo=True) == []
    (lease,) = claim(line)
    assert (lease.attempt, line.desk.end(lease, OK)) == (3, "applied")


@pytest.mark.promise("suspicion-ends-with-an-attempt")
def test_an_attempt_that_is_lost_alone_is_made_alone_again(line: Line) -> None:
    suspected(line)
    lose(line)
    assert claim(line) == []
    (lease,) = claim(line, solo=True)
    assert lease.attempt == 3, "each is charged"


@pytest.mark.promise("suspicion-ends-with-an-attempt")
@pytest.mark.parametrize("outcome", [SHUTDOWN, OWN_FAULT, THROTTLED], ids=lambda outcome: str(outcome.kind))
def test_an_end_that_costs_no_attempt_shows_nothing(line: Line, outcome: Outcome) -> None:
    """A child that drains before it has begun has not tried the suspect: the next is alone too."""
    (lease,) = suspected(line)
    line.desk.end(lease, outcome)
    line.desk.pass_time(HOUR)
    assert claim(line) == [], "it was never seen to end well"
    (lease,) = claim(line, solo=True)
    assert lease.attempt == 2, "uncharged"


@pytest.mark.promise("suspicion-ends-with-an-attempt")
def test_an_end_that_costs_no_attempt_suspects_nobody(line: Line) -> None:
    line.add(1)
    (lease,) = claim(line)
    line.desk.end(lease, SHUTDOWN)
    line.desk.pass_time(HOUR)
    assert claim(line, solo=True) == []
    assert len(claim(line)) == 1


@pytest.mark.promise("suspicion-ends-with-an-attempt")
def test_holding_a_suspect_and_releasing_it_leaves_it_one(line: Line) -> None:
    (seq,) = line.desk.publish("e1", ["d1"], policy=LASTING)
    for _ in range(2):
        assert len(claim(line)) == 1
        lose(line)
    assert line.desk.hold("d1", True) == 1
    assert (claim(line), claim(line, solo=True)) == ([], [])
    assert line.desk.hold("d1", False) == 1
    assert claim(line) == []
    assert [lease.seq for lease in claim(line, solo=True)] == [seq]
