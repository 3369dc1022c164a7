"""When leases are extended, and when one that has run out tells of a lost worker."""

from __future__ import annotations

import math

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from redrive.domain.ports import RenewalResult
from redrive.errors import LedgerUnavailable
from redrive.worker import heartbeat
from redrive.worker.heartbeat import Heartbeat

LEASE_S = 30.0


class Fleet:
    """Workers that each hold one lease of one ledger, by a clock that only :meth:`pass_` moves.

    ``ahead`` is how far the ledger's clock has been set forward, ``late`` how many seconds each beat takes. ``there``
    has when somebody was at the ledger: that and more is on the register of workers.
    """

    def __init__(self, patch: pytest.MonkeyPatch, phases: list[float], u: float = 0.5, late: float = 0.0) -> None:
        self.now = 1000.0
        self.ahead = 0.0
        self.up = True
        patch.setattr(heartbeat, "lease_clock", lambda: self.now)
        self.u = u
        self.late = late
        self.there = [self.time()]
        self.until = [self.time() + LEASE_S] * len(phases)
        self.hearts = [self.begin(one) for one in range(len(phases))]
        self.next = [self.now + phase * LEASE_S / 3 for phase in phases]

    def time(self) -> float:
        """By the ledger's clock."""
        return self.now + self.ahead

    def time_us(self) -> int:
        return round(self.time() * 1e6)

    def begin(self, one: int) -> Heartbeat:
        return Heartbeat(lambda _: self.extend(one), list, LEASE_S, random=lambda: self.u, ledger_time=self.time_us)

    def join(self) -> None:
        """Another worker starts, and holds nothing."""
        self.there.append(self.time())
        self.until.append(math.inf)
        self.hearts.append(self.begin(len(self.hearts)))
        self.next.append(self.now + LEASE_S / 3)

    def proves_loss(self, one: Heartbeat) -> bool:
        return one.proves_loss(self.time_us())

    def lost_by(self, one: Heartbeat) -> float:
        """By when a lease must have run out for this worker to end it now, as ``reap`` in the ledger has it."""
        by = one.lost_by(self.time_us())
        return self.time() if by == self.time_us() else max((at for at in self.there if at <= by / 1e6), default=0.0)

    def extend(self, one: int) -> RenewalResult:
        if not self.up:
            raise LedgerUnavailable("away")
        self.there.append(self.time())
        self.until[one] = max(self.until[one], self.time() + LEASE_S)
        return RenewalResult(set())

    def pass_(self, seconds: float) -> None:
        end = self.now + seconds
        while (at := min(self.next)) < end:
            self.now = at
            self.look()
            one = self.next.index(at)
            self.hearts[one].turn()
            self.next[one] = self.now + self.hearts[one].pause() + self.late
        self.now = end

    def look(self) -> None:
        """Whoever might reap now finds nothing that a live worker holds."""
        if self.up:
            assert min(self.until) > max(map(self.lost_by, self.hearts))


@pytest.mark.promise("worker-outage")
@given(
    phases=st.lists(st.floats(0.01, 1), min_size=1, max_size=5),
    before=st.floats(0, 30),
    outage=st.floats(0, 200),
    u=st.floats(0, 1, exclude_max=True),
    late=st.floats(0, 2),
)
@example(phases=[0.25, 0.375], before=0.0, outage=17.0, u=0.5, late=1.625)
def test_after_an_outage_of_any_length_no_live_workers_lease_is_reaped(
    phases: list[float], before: float, outage: float, u: float, late: float
) -> None:
    with pytest.MonkeyPatch.context() as patch:
        fleet = Fleet(patch, phases, u, late)
        fleet.pass_(before + LEASE_S / 2)
        assert all(map(fleet.proves_loss, fleet.hearts))
        fleet.up = False
        fleet.pass_(outage)
        fleet.up = True
        fleet.join()
        fleet.look()
        fleet.pass_(LEASE_S)
        assert min(fleet.until) > fleet.time()
        assert all(one.healthy for one in fleet.hearts)
        assert all(map(fleet.proves_loss, fleet.hearts)), "and what lost workers left behind is"


@pytest.mark.promise("worker-clock-forward")
@given(
    phases=st.lists(st.floats(0.01, 1), min_size=1, max_size=5),
    before=st.floats(0, 30),
    steps=st.lists(st.tuples(st.floats(0, 200), st.floats(0, 20)), min_size=1, max_size=4),
    late=st.floats(0, 2),
)
def test_a_ledger_clock_that_is_set_forward_costs_no_live_worker_its_lease(
    phases: list[float], before: float, steps: list[tuple[float, float]], late: float
) -> None:
    with pytest.MonkeyPatch.context() as patch:
        fleet = Fleet(patch, phases, late=late)
        fleet.pass_(before + LEASE_S / 2)
        for ahead, then in steps:
            fleet.ahead += ahead
            fleet.look()
            fleet.pass_(then)
            fleet.look()
        fleet.pass_(LEASE_S)
        assert min(fleet.until) > fleet.time()
        assert all(map(fleet.proves_loss, fleet.hearts)), "and what lost workers left behind is"


@pytest.mark.promise("worker-outage", "worker-clock-forward")
@given(
    phases=st.lists(st.floats(0.01, 1), min_size=1, max_size=5),
    before=st.floats(0, 30),
    outage=st.floats(0, 200),
    ahead=st.floats(0, 200),
    starts=st.lists(st.floats(0, 20), min_size=1, max_size=6),
    late=st.floats(0, 2),
)
def test_workers_that_start_one_after_the_other_take_nothing_from_those_that_live(
    phases: list[float], before: float, outage: float, ahead: float, starts: list[float], late: float
) -> None:
    """Each goes on from those before it, who may all have started after the outage, or after the clock was set."""
    with pytest.MonkeyPatch.context() as patch:
        fleet = Fleet(patch, phases, late=late)
        fleet.pass_(before + LEASE_S / 2)
        fleet.up = False
        fleet.pass_(outage)
        fleet.ahead += ahead
        fleet.up = True
        for pause in starts:
            fleet.join()
            fleet.look()
            fleet.pass_(pause)
            fleet.look()


@pytest.mark.promise("worker-outage")
def test_a_beat_that_fails_is_soon_followed_by_the_next(monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = Fleet(monkeypatch, [1.0])
    (one,) = fleet.hearts
    assert one.pause() == LEASE_S / 3
    fleet.up = False
    one.turn()
    assert not one.healthy
    assert one.pause() < 1
    for _ in range(20):
        one.turn()
    assert one.pause() == pytest.approx(LEASE_S / 9)
    fleet.up = True
    one.turn()
    assert one.healthy
    assert one.pause() == LEASE_S / 3


@pytest.mark.promise("worker-outage")
def test_a_worker_that_was_stopped_for_long_lets_a_beat_pass_before_it_reaps(monkeypatch: pytest.MonkeyPatch) -> None:
    """The host slept, or the process was stopped: the ledger may have been away, and its own leases have run out."""
    fleet = Fleet(monkeypatch, [1.0])
    (one,) = fleet.hearts
    fleet.pass_(LEASE_S / 2)
    assert fleet.proves_loss(one)
    fleet.now += 3600
    assert not fleet.proves_loss(one)
    one.turn()
    assert not fleet.proves_loss(one)
    fleet.now += LEASE_S / 2
    assert fleet.proves_loss(one)


@pytest.mark.promise("worker-outage")
def test_a_worker_that_starts_waits_for_others_less_than_what_is_left_of_a_lease(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The ledger may have come back only now. Started again soon after it was killed, it loses no time with that."""
    fleet = Fleet(monkeypatch, [1.0])
    (one,) = fleet.hearts
    assert not fleet.proves_loss(one)
    fleet.now += LEASE_S / 2
    assert fleet.proves_loss(one)
