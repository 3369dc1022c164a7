"""Limits on concurrency: unexpired leases are never one over, and no crash and no close has to give a place back."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.contract.fair_support import JOB, LEASE, Line, destinations, tenants
from tests.contract.reads_support import BUSY, LEDGERS, OK, SECOND, SHUTDOWN, UNSURE, opened, place

from redrive.domain.delivery import Lease
from redrive.domain.gates import GateKind
from redrive.domain.ports import LaneDemand
from redrive.ledger.opening import open_ledger


@pytest.fixture(params=LEDGERS)
def line(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Line]:
    with opened(place(request, tmp_path)) as desk:
        yield Line(desk)


def running(line: Line, **of: str) -> int:
    """Unexpired leases of a tenant or a destination."""
    ((name, value),) = of.items()
    ((count,),) = line.desk.ask(
        "SELECT count(*) FROM @delivery_state s JOIN @delivery d ON d.seq = s.seq"
        f" WHERE s.disposition = 1 AND s.leased_until > ? AND d.{name} = ?",
        line.desk.now,
        value,
    )
    number: int = count
    return number


@pytest.mark.parametrize(
    ("kind", "name"),
    [(GateKind.ALL, ""), (GateKind.HANDLER, "job"), (GateKind.DESTINATION, "d"), (GateKind.TENANT, "acme")],
)
def test_so_many_and_not_one_more(line: Line, kind: GateKind, name: str) -> None:
    line.add(20, destination="d")
    line.limit(kind, name, concurrency=3)
    claimed = line.claim(10)
    assert (len(claimed.leases), claimed.closed, claimed.full) == (3, True, True)
    assert line.claim(10).leases == []
    line.end(claimed.leases[:2])
    assert len(line.claim(10).leases) == 2, "what has ended has given its place back"


@pytest.mark.full_except("sqlite")
def test_a_full_limit_hides_nobody(line: Line) -> None:
    for number in range(100):
        line.add(1, tenant=f"t{number}", destination="d")
    line.limit(GateKind.DESTINATION, "d", concurrency=2)
    line.add(30, tenant="free")
    assert destinations(line.claim(20).leases) == {"d": 2, "free": 18}
    assert destinations(line.claim(20).leases) == {"free": 12}


def test_a_claim_that_was_not_kept_back_says_nothing_of_it(line: Line) -> None:
    line.add(3, destination="d")
    line.limit(GateKind.DESTINATION, "d", concurrency=5)
    claimed = line.claim(10)
    assert (len(claimed.leases), claimed.closed, claimed.full, claimed.look_at) == (3, False, False, None)


def test_two_limits_hold_together(line: Line) -> None:
    for tenant in "ab":
        for destination in ("x", "y"):
            line.add(10, tenant=tenant, destination=destination)
    line.limit(GateKind.TENANT, "a", concurrency=3)
    line.limit(GateKind.DESTINATION, "x", concurrency=4)
    leases = line.claim(100).leases
    assert tenants(leases)["a"] == 3
    assert destinations(leases)["x"] == 4
    assert sum(1 for lease in leases if (lease.tenant, lease.destination) == ("b", "y")) == 10


@pytest.mark.promise("concurrency-never-one-over")
def test_a_place_is_taken_over_when_its_lease_runs_out_and_the_late_owner_keeps_nothing(line: Line) -> None:
    desk = line.desk
    line.add(5, destination="d")
    line.limit(GateKind.DESTINATION, "d", concurrency=1)
    (late,) = line.claim().leases
    desk.now = late.leased_until - 1
    assert line.claim().leases == []
    desk.now = late.leased_until
    other = desk.register("w2")
    (taker,) = line.claim(worker=other).leases
    assert taker.seq != late.seq
    assert line.extend(late) == {late.seq}, "its place is somebody else's"
    assert running(line, destination="d") == 1
    assert line.extend(taker, worker=other) == set()
    desk.end(late, OK)
    assert line.claim().leases == [], "and the end of the late one frees no place"


def test_a_lease_that_ran_out_and_was_not_taken_over_is_extended_and_counts_again(line: Line) -> None:
    desk = line.desk
    line.add(5, destination="d")
    line.limit(GateKind.DESTINATION, "d", concurrency=1)
    (late,) = line.claim().leases
    desk.now = late.leased_until + 1
    assert line.extend(late) == set()
    assert line.claim(worker=desk.register("w2")).leases == []
    assert running(line, destination="d") == 1


def test_a_place_is_given_away_only_where_places_are_short(line: Line) -> None:
    desk = line.desk
    line.add(5, destination="d")
    line.limit(GateKind.DESTINATION, "d", concurrency=50)
    (late,) = line.claim(1).leases
    desk.now = late.leased_until + 1
    assert len(line.claim(2).leases) == 2
    assert line.extend(late) == set()


def test_a_place_that_was_given_away_returns_with_the_deliverys_next_lease(line: Line) -> None:
    desk = line.desk
    (seq,) = line.add(1, destination="d")
    line.limit(GateKind.DESTINATION, "d", concurrency=1)
    (late,) = line.claim().leases
    desk.now = late.leased_until
    line.claim()
    desk.reap()
    ((due,),) = desk.ask("SELECT available_at FROM @delivery_state WHERE seq = ?", seq)
    desk.now = due
    desk.change("UPDATE @delivery_state SET stage = 0 WHERE seq = ?", seq)
    (again,) = line.claim(LaneDemand(1, 1)).leases
    assert (again.seq, again.fence) == (seq, 2)
    assert line.extend(again) == set()
    desk.now = desk.now + 2 * LEASE
    assert line.extend(again) == set(), "nobody has taken it over"


def test_leases_without_a_limit_have_no_permits(line: Line) -> None:
    line.add(5)
    line.limit(GateKind.TENANT, "acme", rate="100/s")
    line.claim(5)
    assert line.desk.ask("SELECT count(*) FROM @permit") == [(0,)]


@pytest.mark.full_except("sqlite")
def test_permits_of_ended_leases_do_not_pile_up(line: Line) -> None:
    line.add(200)
    line.limit(GateKind.TENANT, "acme", concurrency=10)
    for _ in range(40):
        line.take(5)
    ((count,),) = line.desk.ask("SELECT count(*) FROM @permit")
    assert count <= 15


@pytest.mark.promise("concurrency-never-one-over")
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.full_except("sqlite-1")
def test_never_one_over_whatever_happens(line: Line, seed: int) -> None:
    """Claims from three processes, ends, lost workers, late extensions, the reaper, time."""
    desk, rng = line.desk, random.Random(seed)
    for number in range(4):
        line.add(40, tenant=f"t{number}", destination=f"d{number % 2}")
    limit, tight = rng.randrange(1, 8), rng.randrange(1, 4)
    line.limit(GateKind.DESTINATION, "d0", concurrency=limit)
    line.limit(GateKind.TENANT, "t0", concurrency=tight)
    ledgers = [desk.ledger, desk.ledger, open_ledger(desk.url, "test", desk.clock)]
    workers = [desk.worker, desk.register("w2"), desk.register("w3")]
    held: list[tuple[Lease, int]] = []
    most = claims = 0
    for _ in range(150):
        desk.pass_time(rng.choice((0, 1000, SECOND, 5 * SECOND, 12 * SECOND)))
        who = rng.randrange(3)
        act = rng.randrange(6)
        if act <= 2:
            lease_us = rng.choice((4, 10, 30)) * SECOND
            claimed = line.claim(
                LaneDemand(rng.randrange(1, 9), 2), worker=workers[who], ledger=ledgers[who], lease_us=lease_us
            )
            held += [(lease, who) for lease in claimed.leases]
            claims += len(claimed.leases)
        elif act == 3 and held:
            lease, who = held.pop(rng.randrange(len(held)))
            closing = desk.closing(lease, rng.choice((OK, BUSY, UNSURE, SHUTDOWN)))
            asyncio.run(ledgers[who].close_attempts(workers[who], [closing]))
        elif act == 4 and held:
            lease, who = rng.choice(held)
            line.extend(lease, worker=workers[who], lease_us=rng.choice((4, 20)) * SECOND)
        elif act == 5 and rng.random() < 0.3:
            desk.reap()
            desk.change("UPDATE @delivery_state SET stage = 1 WHERE stage = 2 AND disposition = 0")
        now_running = running(line, destination="d0")
        assert now_running <= limit
        assert running(line, tenant="t0") <= tight
        most = max(most, now_running)
    ledgers[2].close()
    assert most == limit, "and it is used"
    assert claims > 20


@pytest.mark.promise("concurrency-never-one-over")
@pytest.mark.full_except("sqlite")
def test_never_one_over_with_claims_at_the_same_time(line: Line) -> None:
    """Eight claimers through two processes, at once."""
    desk = line.desk
    for number in range(5):
        line.add(40, tenant=f"t{number}", destination="d")
    line.limit(GateKind.DESTINATION, "d", concurrency=7)
    other = open_ledger(desk.url, "test", desk.clock)
    by = [(desk.ledger if n % 2 else other, desk.register(f"c{n}")) for n in range(8)]

    async def once() -> list[tuple[Any, int, Lease]]:
        claims = await asyncio.gather(*(ledger.claim(worker, [JOB], LaneDemand(3), LEASE) for ledger, worker in by))
        return [(ledger, worker, one) for (ledger, worker), c in zip(by, claims, strict=True) for one in c.leases]

    for _ in range(8):
        got = asyncio.run(once())
        assert len(got) <= 7
        assert running(line, destination="d") == len(got)
        line.end(lease for _, _, lease in got)
    other.close()
