"""Whose turn it is: between tenants by weight, between a tenant's flows, inside a flow, and between first and later
attempts."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
from tests.contract.fair_support import JOB, Line, destinations, tenants
from tests.contract.reads_support import BUSY, LEDGERS, SECOND, START, opened, place

from redrive.domain import identity
from redrive.domain.delivery import Lease, QueueStage
from redrive.domain.gates import GateKind
from redrive.domain.policy import Policy
from redrive.domain.ports import LaneDemand
from redrive.domain.units import MINUTE
from redrive.ledger.integrity.verify import verify
from redrive.worker.lanes import Lanes


@pytest.fixture(params=LEDGERS)
def line(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Line]:
    with opened(place(request, tmp_path)) as desk:
        yield Line(desk)


# --- for others


@pytest.mark.promise("slow-destinations-leave-room")
def test_a_claim_leaves_out_what_holds_many_slots_already(line: Line) -> None:
    """By handler and destination, whichever tenant's it is."""
    odd = 'a "quoted" [name'
    for name in ("slow", odd, "job"):
        line.add(30, tenant="whale", destination=name)
    line.add(5, tenant="b", destination="slow")
    line.add(3, tenant="b", destination="fast")
    found = line.claim(50, without=[("job", "slow"), ("job", odd), ("other", "fast")]).leases
    assert destinations(found) == {"job": 30, "fast": 3}
    assert line.claim(50, without=[("job", "slow"), ("job", odd)]).leases == []
    assert set(destinations(line.claim(50).leases)) == {"slow", odd}, "the next one asks for everything again"


# --- between tenants


@pytest.mark.promise("claims-are-fair")
def test_tenants_take_turns_whatever_the_size_of_their_backlog(line: Line) -> None:
    """The whale came first and has the most; the small ones are through after a few claims."""
    line.add(300, tenant="whale")
    for name in "abcd":
        line.add(10, tenant=name)
    served = [lease for _ in range(5) for lease in line.take(10)]
    assert tenants(served) == {"whale": 10, "a": 10, "b": 10, "c": 10, "d": 10}
    assert tenants(line.take(10)) == {"whale": 10}, "what nobody else wants goes to whoever has more"


@pytest.mark.parametrize("size", [1, 2, 3, 7])
@pytest.mark.full_except("sqlite")
def test_the_turn_goes_on_where_the_last_claim_ended(line: Line, size: int) -> None:
    for name in "abcde":
        line.add(12, tenant=name)
    served: list[Lease] = []
    while len(served) < 35:
        served += line.take(size)
    counts = tenants(served).values()
    assert max(counts) - min(counts) <= 1 + size // 5


@pytest.mark.promise("claims-are-fair")
@pytest.mark.full_except("postgres")
def test_a_tenant_of_many_destinations_does_not_starve_one_with_one(line: Line) -> None:
    """O-57: it gets its share as one tenant, however many destinations it has."""
    line.add_each({"tenant": "big", "destination": f"d{number}"} for number in range(1000))
    line.add(200, tenant="small")
    served = [lease for _ in range(15) for lease in line.take(20)]
    assert tenants(served) == {"big": 150, "small": 150}
    assert max(destinations(served).values()) == 150
    assert len(destinations(served)) == 151, "and the big one's destinations take turns themselves"


@pytest.mark.promise("weights-are-served")
@pytest.mark.parametrize("claimers", [1, 4])
@pytest.mark.parametrize("sizes", [(1,), (2, 3), (4, 1, 9, 6, 2), (16,), (40, 64)])
@pytest.mark.full_except("sqlite-sizes1-1", "postgres-sizes4-1")
def test_weights_are_served_within_5_percent(line: Line, sizes: tuple[int, ...], claimers: int) -> None:
    """3:1:1, by tenants of one destination and of several."""
    line.gate(GateKind.TENANT, "a", weight=3)
    total = 200 if claimers == 1 else 300  # what a claim gives too much or too little is within 5% of so many
    for name, count, places in (("a", total * 3 // 5 + 100, 3), ("b", total // 5 + 80, 1), ("c", total // 5 + 80, 2)):
        for number in range(places):
            line.add(count // places + 1, tenant=name, destination=f"{name}{number}")
    workers = [line.desk.worker, *(line.desk.register(f"w{n}") for n in range(2, claimers + 1))]
    served: list[Lease] = []
    turn = 0
    while len(served) < total:
        served += line.take(sizes[turn % len(sizes)], worker=workers[turn % len(workers)])
        turn += 1
    counts = tenants(served)
    for name, share in (("a", 3), ("b", 1), ("c", 1)):
        assert counts[name] == pytest.approx(len(served) * share / 5, rel=0.05), counts


@pytest.mark.promise("claims-are-fair")
@pytest.mark.full_except("sqlite")
def test_an_idle_tenant_banks_no_credit(line: Line) -> None:
    line.add(5, tenant="a")
    line.add(300, tenant="b")
    line.add(300, tenant="c")
    served = tenants(line.take(15))
    assert served == {"a": 5, "b": 5, "c": 5}
    for _ in range(20):
        assert tenants(line.take(10)) == {"b": 5, "c": 5}
    line.add(100, tenant="a")
    for _ in range(5):
        counts = tenants(line.take(9))
        assert counts == {"a": 3, "b": 3, "c": 3}, "for the time away nothing is made up"


def test_more_tenants_than_one_step_are_all_served_once_before_any_twice(line: Line) -> None:
    line.add_each({"tenant": f"t{number}"} for number in range(150) for _ in "ab")
    served = [lease for _ in range(6) for lease in line.take(25)]
    assert sorted(tenants(served).values()) == [1] * 150


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize(("size", "many"), [(1, 150), (20, 600), (300, 600)])
@pytest.mark.full_except("sqlite-20-600")
def test_each_of_many_tenants_gets_one_whatever_a_claim_asks_for(line: Line, size: int, many: int) -> None:
    line.add_each({"tenant": f"t{number}"} for number in range(many) for _ in "ab")
    served = [lease for _ in range(many // size) for lease in line.take(size)]
    assert sorted(tenants(served).values()) == [1] * many


@pytest.mark.promise("contract-on-postgresql")
def test_heads_that_are_not_due_leave_their_places_to_what_is(line: Line) -> None:
    """One of each: what stands first in a flow is not due, or too old, and what comes after it is."""
    early = line.add_each({"tenant": f"t{n}", "priority": 0, "delay_us": MINUTE} for n in range(4))
    line.change_state(early, stage=0)
    old = line.add_each({"tenant": f"t{n}", "priority": 0, "policy": Policy(max_age="1us")} for n in range(4, 8))
    line.desk.pass_time(1)
    due = line.add_each({"tenant": f"t{n}", "priority": 3} for n in range(8))
    served = line.take(8)
    assert {lease.seq for lease in served} == set(due)
    assert sorted(tenants(served).values()) == [1] * 8
    assert line.take(8) == []
    assert line.column("disposition", early + old) == [0] * 8


# --- between the flows of a tenant


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize("size", [1, 2, 5])
@pytest.mark.full_except("sqlite")
def test_the_flows_of_a_tenant_take_turns(line: Line, size: int) -> None:
    for number in range(6):
        line.add(20, destination=f"d{number}")
    served = [lease for _ in range(30 // size) for lease in line.take(size)]
    counts = destinations(served)
    assert sorted(counts.values()) == [5] * 6, counts


@pytest.mark.promise("claims-are-fair")
@pytest.mark.full_except("sqlite")
def test_each_handlers_turns_are_its_own(line: Line) -> None:
    """One tenant, two handlers with several destinations each, claimed one by one in turn: nobody is passed over."""
    for handler in ("job", "other"):
        for number in range(4):
            line.add(20, destination=f"{handler}{number}", handler=handler)
    served = [lease for _ in range(32) for lease in line.take(1, routes=[JOB, ("other", 1)])]
    counts = destinations(served)
    assert sorted(counts.values()) == [4] * 8, counts


@pytest.mark.promise("claim-order", "order-inside-a-flow")
@pytest.mark.parametrize("size", [1, 4])
@pytest.mark.full_except("sqlite")
def test_a_flow_is_served_by_priority_then_by_age(line: Line, size: int) -> None:
    desk = line.desk
    low, normal = line.add(3, priority=3), line.add(3, priority=2)
    desk.pass_time(SECOND)
    urgent = line.add(2, priority=0)
    other = line.add(4, tenant="other", priority=3)
    served = [lease.seq for _ in range(12) for lease in line.take(size)]
    assert [seq for seq in served if seq not in other] == [*urgent, *normal, *low]
    assert set(other) <= set(served[:8]), "another tenant's turn does not depend on it"


@pytest.mark.promise("order-inside-a-flow")
def test_delayed_work_comes_in_order_once_it_is_due(line: Line) -> None:
    desk = line.desk
    delays = [5, 1, 4, 2, 3]
    seqs = [line.add(1, delay_us=delay * SECOND)[0] for delay in delays]
    assert line.column("stage", seqs) == [QueueStage.ASLEEP] * 5
    claimed = line.claim(10)
    assert (claimed.leases, claimed.look_at) == ([], START + SECOND)
    desk.pass_time(6 * SECOND)
    fresh = line.add(1)
    assert line.column("stage", fresh) == [QueueStage.IN_LINE]
    served = [lease.seq for _ in range(6) for lease in line.take(1)]
    assert served == [seq for _, seq in sorted(zip(delays, seqs, strict=True))] + fresh


@pytest.mark.promise("order-inside-a-flow")
def test_a_retry_sleeps_until_it_is_due_and_then_takes_its_turn(line: Line) -> None:
    (seq,) = line.add(1)
    lease = line.claim(1).leases[0]
    line.desk.end(lease, BUSY)
    assert line.column("stage", [seq]) == [QueueStage.ASLEEP]
    claimed = line.claim(1)
    (due,) = line.column("available_at", [seq])
    assert (claimed.leases, claimed.look_at) == ([], due)
    line.desk.now = due
    claimed = line.claim(1)
    assert ([one.seq for one in claimed.leases], claimed.dwells) == ([seq], [0])


@pytest.mark.promise("retry-not-early", "contract-on-postgresql")
@pytest.mark.full_except("sqlite")
def test_what_is_in_line_and_not_due_is_put_to_sleep_and_hides_nobody(line: Line) -> None:
    """As an older release leaves it."""
    later = line.add_each({"delay_us": MINUTE, "destination": f"d{n}", "priority": 0} for n in range(100))
    line.change_state(later, stage=0)
    due = line.add(3, destination="due", priority=3)
    served: set[int] = set()
    for _ in range(6):
        served |= {lease.seq for lease in line.take(2)}
    assert served == set(due)
    for _ in range(3):
        claimed = line.claim(100)
    assert line.column("stage", later) == [QueueStage.ASLEEP] * 100
    assert claimed.look_at == START + MINUTE
    line.desk.pass_time(MINUTE)
    assert len(line.take(200)) == 100


# --- what older releases accepted


def test_deliveries_of_an_older_release_are_one_more_share(line: Line) -> None:
    old = line.add(30, tenant="a", destination="x") + line.add(30, tenant="b", destination="y")
    line.change_state(old, share=0)
    line.add(30, tenant="c")
    served = line.take(20)
    assert tenants(served) == {"a": 5, "b": 5, "c": 10}
    assert sum(1 for _ in line.drain(20)) == 70
    line.desk.pass_time(
        MINUTE
    )  # on PostgreSQL each claim is a microsecond after the one before, whatever the clock says
    assert verify(line.desk.ledger).problems == ()


def test_a_share_is_derived_from_the_tenant_and_verify_knows(line: Line) -> None:
    a, b = line.add(1, tenant="a")[0], line.add(1, tenant="b")[0]
    assert line.column("share", [a, b]) == [identity.share_of("a"), identity.share_of("b")]
    line.change_state([b], share=identity.share_of("a"))
    (problem,) = verify(line.desk.ledger).problems
    assert problem.rule == "route"
    assert "share" in str(problem)


# --- first attempts, retries, redrives


def waiting(line: Line, lane: int, count: int, **fields: object) -> list[int]:
    return waiting_each(line, lane, [fields] * count)


def waiting_each(line: Line, lane: int, each: Iterable[dict[str, object]]) -> list[int]:
    seqs = line.add_each(each)
    if lane:
        line.change_state(seqs, lane=lane)
    return seqs


def kinds(line: Line, leases: list[Lease]) -> Counter[int]:
    return Counter(line.column("lane", [lease.seq for lease in leases]))


@pytest.mark.promise("retry-share")
def test_each_kind_gets_its_numbers_when_all_wait(line: Line) -> None:
    for lane in (0, 1, 2):
        for tenant in "ab":
            waiting(line, lane, 20, tenant=tenant)
    for _ in range(3):
        assert kinds(line, line.take(LaneDemand(6, 1, 1))) == {0: 6, 1: 1, 2: 1}


@pytest.mark.promise("retry-share")
@pytest.mark.parametrize(
    ("there", "expected"),
    [
        ((0, 1), {0: 6, 1: 2}),
        ((0, 2), {0: 7, 2: 1}),
        ((1, 2), {1: 7, 2: 1}),
        ((0,), {0: 8}),
        ((1,), {1: 8}),
        ((2,), {2: 8}),
    ],
)
def test_what_one_kind_has_not_another_gets(line: Line, there: tuple[int, ...], expected: dict[int, int]) -> None:
    for lane in there:
        waiting(line, lane, 20)
    got = kinds(line, line.take(LaneDemand(6, 1, 1)))
    if 0 not in there and len(there) == 2:
        assert sum(got.values()) == 8, "without fresh work nobody holds them down"
    else:
        assert got == expected


def test_a_few_fresh_ones_leave_the_rest_to_retries(line: Line) -> None:
    waiting(line, 0, 2)
    waiting_each(line, 1, ({"tenant": f"t{number}"} for number in range(200)))
    assert kinds(line, line.take(LaneDemand(6, 1, 1))) == {0: 2, 1: 6}


def test_numbers_hold_over_all_handlers_together(line: Line) -> None:
    """The first handler's fresh work does not use up what is meant for the second one's retries."""
    waiting(line, 0, 40, handler="other")
    waiting(line, 1, 20, handler="other")
    for _ in range(4):  # each handler is the first to be looked at, in turn
        waiting(line, 0, 3)
        got = kinds(line, line.take(LaneDemand(6, 2, 0), routes=[JOB, ("other", 1)]))
        assert got == {0: 6, 1: 2}


@pytest.mark.promise("retry-share")
def test_fresh_work_that_is_kept_back_leaves_its_places_to_retries(line: Line) -> None:
    waiting(line, 0, 50, tenant="paused")
    line.pause(GateKind.TENANT, "paused")
    waiting_each(line, 1, ({"tenant": f"t{number}"} for number in range(100)))
    assert kinds(line, line.take(LaneDemand(6, 1, 1))) == {1: 8}


@pytest.mark.promise("retry-share")
def test_a_lane_that_is_asked_again_charges_what_it_gives(line: Line) -> None:
    """Retries had their number first; there is less fresh work than there are places, so they get the rest."""
    retries, fresh = waiting(line, 1, 20), waiting(line, 0, 2)
    leases = line.claim(LaneDemand(6, 2)).leases
    assert kinds(line, leases) == {0: 2, 1: 6}
    assert {(lease.attempt, lease.fence) for lease in leases} == {(1, 1)}
    assert sum(line.column("attempt", retries + fresh)) == 8
    line.end(leases)
    assert len(line.take(20)) == 14


# --- any mixture


@pytest.mark.promise("retry-share")
def test_fresh_work_of_any_handler_comes_before_retries_of_another(line: Line) -> None:
    waiting(line, 1, 60, handler="a", tenant="x")
    waiting(line, 2, 60, handler="a", tenant="y")
    line.add(60, handler="b")
    for _ in range(4):
        assert kinds(line, line.take(LaneDemand(6, 1, 1), routes=[("a", 1), ("b", 1)])) == {0: 6, 1: 1, 2: 1}


@pytest.mark.promise("retry-share")
@pytest.mark.parametrize("limit", [{"rate": "10/s", "burst": 1}, {"concurrency": 3}, {"rate": "100/s", "burst": 10}])
@pytest.mark.full_except("sqlite-limit0")
def test_under_a_limit_first_attempts_get_their_part_too(line: Line, limit: dict[str, object]) -> None:
    """A claim gets what the gate lets through, and whoever is asked for first has all of it."""
    waiting(line, 1, 150)
    waiting(line, 2, 150)
    line.add(300)
    line.limit(GateKind.DESTINATION, "acme", **limit)
    lanes, served = Lanes(0.25), Counter[int]()
    for _ in range(40):
        line.desk.pass_time(SECOND // 10)
        served += kinds(line, line.take(lanes.wants(20)))
    total = served.total()
    assert total >= 39
    assert [round(served[lane] / total, 1) for lane in (0, 1, 2)] in ([0.8, 0.1, 0.1], [0.7, 0.1, 0.1])


# --- between handlers


@pytest.mark.promise("handlers-take-turns")
@pytest.mark.parametrize("limited", [False, True])
@pytest.mark.parametrize("idle", [0, 5])
@pytest.mark.full_except("sqlite-0-False", "postgres-0-False")
def test_handlers_take_turns_however_many_have_nothing(line: Line, idle: int, limited: bool) -> None:
    for name in "abc":
        waiting(line, 1, 40, handler=name)
        line.add(60, handler=name)
    if limited:
        line.limit(GateKind.ALL, concurrency=1)
    routes = [*((f"idle{number}", 1) for number in range(idle)), ("a", 1), ("b", 1), ("c", 1)]
    lanes, served = Lanes(0.25), Counter[tuple[str, int]]()
    for _ in range(48):
        leases = line.claim(lanes.wants(4 if limited else 2), routes=routes).leases
        assert len(leases) == (1 if limited else 2)
        served += Counter((lease.handler, line.column("lane", [lease.seq])[0]) for lease in leases)
        if limited:
            assert not line.claim(lanes.wants(2), routes=routes).leases, "a claim in vain is nobody's turn"
        line.end(leases)
    for lane, part in ((0, 12), (1, 4)):
        assert all(abs(served[name, lane] - part * (1 if limited else 2)) <= 2 for name in "abc"), served


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.full_except("sqlite")
def test_a_claim_is_full_while_anything_is_due(line: Line, seed: int) -> None:
    rng = random.Random(seed)
    each: dict[int, list[dict[str, object]]] = {0: [], 1: [], 2: []}
    for number in range(rng.randrange(1, 90)):
        for name in range(rng.choice((1, 1, 1, 5, 30)) if number < 6 else 1):
            fields = {"tenant": f"t{number}", "destination": f"d{name}"}
            each[rng.randrange(3)] += [fields] * rng.choice((1, 1, 2, 9))
    total = sum(len(waiting_each(line, lane, fields)) for lane, fields in each.items())
    while total:
        want = rng.choice((1, 3, 10, 64, 100))
        got = len(line.take(LaneDemand(want - want // 4, want // 4)))
        assert got == min(want, total)
        total -= got
