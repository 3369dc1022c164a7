"""Turns under every circumstance: several flows, what cannot be taken, lanes asked again, and any mixture."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from tests.contract.fair_support import Line, destinations, tenants
from tests.contract.reads_support import LEDGERS, SECOND, Desk, opened, place

from redrive.domain.gates import GateKind
from redrive.domain.ports import LaneDemand


@pytest.fixture(params=LEDGERS)
def line(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Line]:
    with opened(place(request, tmp_path)) as desk:
        yield Line(desk)


def first_flows(desk: Desk) -> list[int]:
    return [flow for _, flow in desk.ask("SELECT share, min(flow) FROM @delivery_state GROUP BY share")]


def two_flows_each(line: Line, count: int, *, of_each: int = 1) -> None:
    line.add_each(
        {"tenant": f"t{tenant}", "destination": f"t{tenant} {number}"}
        for tenant in range(count)
        for number in range(2)
        for _ in range(of_each)
    )


# --- several flows of a tenant


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize("want", [1, 4])
def test_a_flow_that_is_too_old_hides_no_other_of_its_tenant(line: Line, want: int) -> None:
    two_flows_each(line, want)
    heads = first_flows(line.desk)
    old = [seq for seq, flow in line.desk.ask("SELECT seq, flow FROM @delivery_state") if flow in heads]
    line.change_state(old, deadline_at=line.desk.now - 1)
    assert sum(len(line.claim(want).leases) for _ in range(4)) == want


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize("want", [1, 4])
@pytest.mark.full_except("1")
def test_a_flow_that_another_transaction_holds_hides_no_other_of_its_tenant(database: str, want: int) -> None:
    with closing(Desk(f"{database}?notify=off")) as desk, psycopg.connect(database) as holder:
        line = Line(desk)
        two_flows_each(line, want)
        heads = first_flows(desk)
        holder.execute("SELECT 1 FROM redrive.delivery_state WHERE flow = ANY (%s) FOR UPDATE", [heads])
        assert sum(len(line.claim(want).leases) for _ in range(4)) == want
        holder.rollback()


@pytest.mark.promise("claims-are-fair")
@pytest.mark.full_except("postgres")
def test_the_flows_of_many_tenants_take_turns(line: Line) -> None:
    two_flows_each(line, 200, of_each=4)
    served: Counter[str] = Counter()
    for _ in range(6):
        leases = line.take(200)
        assert sorted(tenants(leases).values()) == [1] * 200
        served += destinations(leases)
    assert sorted(served.values()) == [3] * 400


# --- where the last claim ended


@pytest.mark.promise("retry-share")
def test_a_retry_that_is_older_than_what_was_taken_is_not_passed_over(line: Line) -> None:
    (retry,) = line.add(1)
    line.change_state([retry], lane=1)
    line.desk.pass_time(SECOND)
    fresh = line.add(5)
    assert [lease.seq for lease in line.claim(5).leases] == fresh
    assert [lease.seq for lease in line.claim(5).leases] == [retry]


def test_what_goes_before_the_place_where_the_last_claim_ended_is_found(line: Line) -> None:
    line.add(5)
    assert len(line.claim(5).leases) == 5
    (urgent,) = line.add(1, priority=0)
    assert [lease.seq for lease in line.claim(5).leases] == [urgent]


def test_a_claim_is_filled_though_a_flow_has_more_urgent_work_by_now(line: Line) -> None:
    line.add(100, priority=2)
    assert len(line.claim(10).leases) == 10
    line.add(3, priority=0)
    line.add(2, tenant="other")
    leases = line.claim(20).leases
    assert len({lease.seq for lease in leases}) == len(leases) == 20


@pytest.mark.promise("claims-are-fair")
@pytest.mark.full_except("sqlite")
def test_what_nobody_else_wants_goes_round(line: Line) -> None:
    """Five tenants with a backlog, and three with a job now and then: the places that these leave go to all five."""
    rich = [f"rich{number}" for number in range(5)]
    line.add_each({"tenant": tenant} for _ in range(80) for tenant in rich)
    served: Counter[str] = Counter()
    for _ in range(30):
        line.add_each({"tenant": f"poor{number}"} for number in range(3))
        leases = line.take(12)
        assert len(leases) == 12
        served += tenants(leases)
    assert max(served[tenant] for tenant in rich) <= 1.25 * min(served[tenant] for tenant in rich)


@pytest.mark.promise("retry-share")
@pytest.mark.full_except("sqlite")
def test_a_lane_that_is_asked_again_goes_on_where_it_was(line: Line) -> None:
    names = "abcdefgh"
    line.change_state([seq for name in names for seq in line.add(20, tenant=name)], lane=1)
    served: Counter[str] = Counter()
    for _ in range(20):
        line.add(1, tenant="fresh")
        served += tenants(line.take(LaneDemand(3, 1, 0)))
    counts = [served[name] for name in names]
    assert max(counts) - min(counts) <= 1


@pytest.mark.promise("retry-share")
@pytest.mark.parametrize("own_flow", [False, True])
@pytest.mark.parametrize(("fresh", "retries", "first"), [(2, 1, 1), (1, 2, 1), (1, 5, 3), (40, 12, 4)])
def test_a_lane_that_is_asked_again_brings_nothing_twice(
    line: Line, fresh: int, retries: int, first: int, own_flow: bool
) -> None:
    """Retries have their number, and then what fresh work leaves of the claim."""
    names = [f"t{number if own_flow else 0}" for number in range(fresh + retries)]
    seqs = line.add_each({"tenant": name} for name in names)
    line.change_state(seqs[fresh:], lane=1)
    assert sorted(lease.seq for lease in line.claim(LaneDemand(fresh + retries, first, 0)).leases) == seqs


# --- any mixture


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize("flows", [1, 3])
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.full_except("sqlite-0-1")
def test_tenants_with_a_backlog_are_never_more_than_one_apart(line: Line, seed: int, flows: int) -> None:
    rng = random.Random(seed)
    count = (3, 17, 90, 140)[seed]
    line.add_each(
        {"tenant": f"t{tenant}", "destination": f"t{tenant} {number}"}
        for tenant in range(count)
        for number in range(flows)
        for _ in range(12 // flows)
    )
    served: Counter[str] = Counter()
    flow_served: Counter[str] = Counter()
    while served.total() < count * 6:
        size = min(rng.choice((1, 2, 5, 13, count - 1, count, count + 1, 2 * count)), count * 6 - served.total())
        leases = line.take(size)
        assert len(leases) == size
        served += tenants(leases)
        flow_served += destinations(leases)
        assert max(served.values()) - min(served[f"t{tenant}"] for tenant in range(count)) <= 1
    if flows > 1:
        assert max(flow_served.values()) - min(flow_served.values()) <= 2


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.full_except("sqlite")
def test_whatever_waits_all_that_is_due_comes_once(line: Line, seed: int) -> None:
    """Several lanes, priorities and flows, some not due, some tenants paused, two workers, claims of any size."""
    rng = random.Random(seed)
    each: dict[int, list[dict[str, object]]] = {0: [], 1: [], 2: []}
    for tenant in range(rng.choice((5, 40, 130))):
        flows = rng.choice((1, 1, 1, 2, 3, 7))
        for _ in range(rng.choice((1, 2, 5, 12))):
            fields: dict[str, object] = {"tenant": f"t{tenant}", "destination": f"t{tenant} {rng.randrange(flows)}"}
            fields["priority"] = rng.choice((2, 2, 2, 0, 3))
            if rng.random() < 0.15:
                fields["delay_us"] = 1000 * SECOND
            each[rng.choice((0, 0, 0, 1, 2)) if seed % 2 else 0].append(fields)
    shut = {fields["tenant"] for fields in each[0] if rng.random() < 0.1} if seed > 2 else set()
    line.gates(GateKind.TENANT, {str(name): {"paused_until": 2**62} for name in shut})
    left = set()
    for lane, fields_of in each.items():
        seqs = line.add_each(fields_of)
        if lane and seqs:
            line.change_state(seqs, lane=lane)
        left |= {
            seq
            for seq, fields in zip(seqs, fields_of, strict=True)
            if "delay_us" not in fields and fields["tenant"] not in shut
        }
    workers, vain = [line.desk.worker, line.desk.register("another")], 0
    while left and vain < 8:
        size = rng.choice((1, 2, 3, 8, 30, 200))
        retries = rng.randrange(size // 2) if size > 2 else 0
        claimed = line.claim(LaneDemand(size - retries, retries), worker=rng.choice(workers))
        found = [lease.seq for lease in claimed.leases]
        assert len(found) == len(set(found)) <= size
        assert set(found) <= left
        assert len(found) == min(size, len(left)) or claimed.more, "full while anything is due, or it says to ask again"
        left -= set(found)
        vain = 0 if found else vain + 1
        line.end(claimed.leases)
    assert not left
