"""When leases are extended, and when one that has run out tells of a lost worker."""

import math

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from redrive.domain.ports import RenewalResult
from redrive.errors import LedgerUnavailable
from redrive.worker import heartbeat
from redrive.worker.heartbeat import Heartbeat

pytestmark = pytest.mark.critical

LEASE_S = 30.0


class Fleet:
    """Workers that each hold one lease of one ledger, by a clock that only :meth:`advance` moves.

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
        self.hearts = [self.begin(worker_index) for worker_index in range(len(phases))]
        self.next = [self.now + phase * LEASE_S / 3 for phase in phases]

    def time(self) -> float:
        """By the ledger's clock."""
        return self.now + self.ahead

    def time_us(self) -> int:
        return round(self.time() * 1e6)

    def begin(self, worker_index: int) -> Heartbeat:
        return Heartbeat(
            lambda _: self.extend(worker_index), list, LEASE_S, random=lambda: self.u, ledger_time=self.time_us
        )

    def join(self) -> None:
        """Another worker starts, and holds nothing."""
        self.there.append(self.time())
        self.until.append(math.inf)
        self.hearts.append(self.begin(len(self.hearts)))
        self.next.append(self.now + LEASE_S / 3)

    def proves_loss(self, heart: Heartbeat) -> bool:
        return heart.proves_loss(self.time_us())

    def lost_by(self, heart: Heartbeat) -> float:
        """By when a lease must have run out for this worker to end it now, as ``reap`` in the ledger has it."""
        cutoff_us = heart.loss_cutoff(self.time_us())
        return (
            self.time()
            if cutoff_us == self.time_us()
            else max((at for at in self.there if at <= cutoff_us / 1e6), default=0.0)
        )

    def extend(self, worker_index: int) -> RenewalResult:
        if not self.up:
            raise LedgerUnavailable("away")
        self.there.append(self.time())
        self.until[worker_index] = max(self.until[worker_index], self.time() + LEASE_S)
        return RenewalResult(set())

    def advance(self, seconds: float) -> None:
        end = self.now + seconds
        while (at := min(self.next)) < end:
            self.now = at
            self.look()
            worker_index = self.next.index(at)
            self.hearts[worker_index].run_once()
            self.next[worker_index] = self.now + self.hearts[worker_index].next_delay() + self.late
        self.now = end

    def look(self) -> None:
        """Whoever might reap now finds nothing that a live worker holds."""
        if self.up:
            assert min(self.until) > max(map(self.lost_by, self.hearts))


@pytest.mark.slow
@pytest.mark.promise("worker-outage")
@given(
    phases=st.lists(st.floats(0.01, 1), min_size=1, max_size=5),
    before=st.floats(0, 30),
    outage=st.floats(0, 200),
    u=st.floats(0, 1, exclude_max=True),
    late=st.floats(0, 2),
)
@example(phases=[0.25, 0.375], before=0.0, outage=17.0, u=0.5, late=1.625)
def test_live_workers_keep_their_leases_after_an_outage_of_any_length(
    phases: list[float], before: float, outage: float, u: float, late: float
) -> None:
    with pytest.MonkeyPatch.context() as patch:
        fleet = Fleet(patch, phases, u, late)
        fleet.advance(before + LEASE_S / 2)
        assert all(map(fleet.proves_loss, fleet.hearts))
        fleet.up = False
        fleet.advance(outage)
        fleet.up = True
        fleet.join()
        fleet.look()
        fleet.advance(LEASE_S)
        assert min(fleet.until) > fleet.time()
        assert all(heart.healthy for heart in fleet.hearts)
        assert all(map(fleet.proves_loss, fleet.hearts)), "and what lost workers left behind is"


@pytest.mark.slow
@pytest.mark.promise("worker-clock-forward")
@given(
    phases=st.lists(st.floats(0.01, 1), min_size=1, max_size=5),
    before=st.floats(0, 30),
    steps=st.lists(st.tuples(st.floats(0, 200), st.floats(0, 20)), min_size=1, max_size=4),
    late=st.floats(0, 2),
)
def test_ledger_clock_jumping_forward_does_not_expire_live_leases(
    phases: list[float], before: float, steps: list[tuple[float, float]], late: float
) -> None:
    with pytest.MonkeyPatch.context() as patch:
        fleet = Fleet(patch, phases, late=late)
        fleet.advance(before + LEASE_S / 2)
        for ahead, elapsed_s in steps:
            fleet.ahead += ahead
            fleet.look()
            fleet.advance(elapsed_s)
            fleet.look()
        fleet.advance(LEASE_S)
        assert min(fleet.until) > fleet.time()
        assert all(map(fleet.proves_loss, fleet.hearts)), "and what lost workers left behind is"


@pytest.mark.slow
@pytest.mark.promise("worker-outage", "worker-clock-forward")
@given(
    phases=st.lists(st.floats(0.01, 1), min_size=1, max_size=5),
    before=st.floats(0, 30),
    outage=st.floats(0, 200),
    ahead=st.floats(0, 200),
    starts=st.lists(st.floats(0, 20), min_size=1, max_size=6),
    late=st.floats(0, 2),
)
def test_newly_started_workers_do_not_expire_live_leases(
    phases: list[float], before: float, outage: float, ahead: float, starts: list[float], late: float
) -> None:
    """Each goes on from those before it, who may all have started after the outage, or after the clock was set."""
    with pytest.MonkeyPatch.context() as patch:
        fleet = Fleet(patch, phases, late=late)
        fleet.advance(before + LEASE_S / 2)
        fleet.up = False
        fleet.advance(outage)
        fleet.ahead += ahead
        fleet.up = True
        for pause in starts:
            fleet.join()
            fleet.look()
            fleet.advance(pause)
            fleet.look()


@pytest.mark.promise("worker-outage")
def test_failed_heartbeat_is_retried_sooner(monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = Fleet(monkeypatch, [1.0])
    (heart,) = fleet.hearts
    assert heart.next_delay() == LEASE_S / 3
    fleet.up = False
    heart.run_once()
    assert not heart.healthy
    assert heart.next_delay() < 1
    for _ in range(20):
        heart.run_once()
    assert heart.next_delay() == pytest.approx(LEASE_S / 9)
    fleet.up = True
    heart.run_once()
    assert heart.healthy
    assert heart.next_delay() == LEASE_S / 3


@pytest.mark.promise("worker-outage")
def test_worker_waking_from_suspension_sends_heartbeats_for_a_while_before_recovering_expired_leases(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The host slept, or the process was stopped: the ledger may have been away, and its own leases have run out."""
    fleet = Fleet(monkeypatch, [1.0])
    (heart,) = fleet.hearts
    fleet.advance(LEASE_S / 2)
    assert fleet.proves_loss(heart)
    fleet.now += 3600
    assert not fleet.proves_loss(heart)
    heart.run_once()
    assert not fleet.proves_loss(heart)
    fleet.now += LEASE_S / 2
    assert fleet.proves_loss(heart)


@pytest.mark.promise("worker-outage")
def test_new_worker_starts_recovering_expired_leases_within_half_a_lease_period(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The ledger may have come back only now. Started again soon after it was killed, it loses no time with that."""
    fleet = Fleet(monkeypatch, [1.0])
    (heart,) = fleet.hearts
    assert not fleet.proves_loss(heart)
    fleet.now += LEASE_S / 2
    assert fleet.proves_loss(heart)
