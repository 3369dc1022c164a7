"""Turns under every circumstance: several flows, what cannot be taken, lanes asked again, and any mixture."""

import random
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from tests.support.fair_support import QueueHarness, destinations, tenants
from tests.support.reads_support import LEDGERS, SECOND, LedgerHarness, ledger_location, opened

from redrive.domain.limits import GateKind
from redrive.domain.ports import LaneDemand


@pytest.fixture(params=LEDGERS)
def queue(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[QueueHarness]:
    with opened(ledger_location(request, tmp_path)) as harness:
        yield QueueHarness(harness)


def first_flows(harness: LedgerHarness) -> list[int]:
    return [flow for _, flow in harness.ask("SELECT share, min(flow) FROM @delivery_state GROUP BY share")]


def two_flows_each(queue: QueueHarness, count: int, *, of_each: int = 1) -> None:
    queue.add_each(
        {"tenant": f"t{tenant}", "destination": f"t{tenant} {number}"}
        for tenant in range(count)
        for number in range(2)
        for _ in range(of_each)
    )


# --- several flows of a tenant


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize("claim_size", [1, 4])
def test_expired_jobs_for_one_destination_do_not_prevent_claiming_the_tenants_other_jobs(
    queue: QueueHarness, claim_size: int
) -> None:
    two_flows_each(queue, claim_size)
    heads = first_flows(queue.desk)
    old = [seq for seq, flow in queue.desk.ask("SELECT seq, flow FROM @delivery_state") if flow in heads]
    queue.change_state(old, deadline_at=queue.desk.now - 1)
    assert sum(len(queue.claim(claim_size).leases) for _ in range(4)) == claim_size


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize("claim_size", [1, 4])
@pytest.mark.full_except("1")
def test_row_locks_on_one_destinations_jobs_do_not_prevent_claiming_the_tenants_other_jobs(
    database: str, claim_size: int
) -> None:
    with closing(LedgerHarness(f"{database}?notify=off")) as harness, psycopg.connect(database) as holder:
        queue = QueueHarness(harness)
        two_flows_each(queue, claim_size)
        heads = first_flows(harness)
        holder.execute("SELECT 1 FROM redrive.delivery_state WHERE flow = ANY (%s) FOR UPDATE", [heads])
        assert sum(len(queue.claim(claim_size).leases) for _ in range(4)) == claim_size
        holder.rollback()


@pytest.mark.slow
@pytest.mark.promise("claims-are-fair")
@pytest.mark.full_except("postgres")
def test_destinations_of_many_tenants_are_served_round_robin(queue: QueueHarness) -> None:
    two_flows_each(queue, 200, of_each=4)
    served: Counter[str] = Counter()
    for _ in range(6):
        leases = queue.take(200)
        assert sorted(tenants(leases).values()) == [1] * 200
        served += destinations(leases)
    assert sorted(served.values()) == [3] * 400


# --- where the last claim ended


@pytest.mark.promise("retry-share")
def test_retry_that_was_due_before_already_claimed_jobs_is_still_claimed(queue: QueueHarness) -> None:
    (retry,) = queue.add(1)
    queue.change_state([retry], lane=1)
    queue.desk.pass_time(SECOND)
    fresh = queue.add(5)
    assert [lease.seq for lease in queue.claim(5).leases] == fresh
    assert [lease.seq for lease in queue.claim(5).leases] == [retry]


def test_higher_priority_job_enqueued_after_a_claim_is_returned_by_the_next_claim(queue: QueueHarness) -> None:
    queue.add(5)
    assert len(queue.claim(5).leases) == 5
    (urgent,) = queue.add(1, priority=0)
    assert [lease.seq for lease in queue.claim(5).leases] == [urgent]


def test_claim_returns_a_full_batch_after_higher_priority_jobs_arrive(queue: QueueHarness) -> None:
    queue.add(100, priority=2)
    assert len(queue.claim(10).leases) == 10
    queue.add(3, priority=0)
    queue.add(2, tenant="other")
    leases = queue.claim(20).leases
    assert len({lease.seq for lease in leases}) == len(leases) == 20


@pytest.mark.promise("claims-are-fair")
@pytest.mark.full_except("sqlite")
def test_spare_capacity_is_shared_evenly_among_backlogged_tenants(queue: QueueHarness) -> None:
    """Five tenants with a backlog, and three with a job now and then: the places that these leave go to all five."""
    busy_tenants = [f"rich{number}" for number in range(5)]
    queue.add_each({"tenant": tenant} for _ in range(80) for tenant in busy_tenants)
    served: Counter[str] = Counter()
    for _ in range(30):
        queue.add_each({"tenant": f"poor{number}"} for number in range(3))
        leases = queue.take(12)
        assert len(leases) == 12
        served += tenants(leases)
    assert max(served[tenant] for tenant in busy_tenants) <= 1.25 * min(served[tenant] for tenant in busy_tenants)


@pytest.mark.promise("retry-share")
@pytest.mark.full_except("sqlite")
def test_retries_claimed_to_fill_up_a_batch_are_spread_evenly_across_tenants(queue: QueueHarness) -> None:
    names = "abcdefgh"
    queue.change_state([seq for name in names for seq in queue.add(20, tenant=name)], lane=1)
    served: Counter[str] = Counter()
    for _ in range(20):
        queue.add(1, tenant="fresh")
        served += tenants(queue.take(LaneDemand(3, 1, 0)))
    counts = [served[name] for name in names]
    assert max(counts) - min(counts) <= 1


@pytest.mark.promise("retry-share")
@pytest.mark.parametrize("own_flow", [False, True])
@pytest.mark.parametrize(("fresh", "retries", "first"), [(2, 1, 1), (1, 2, 1), (1, 5, 3), (40, 12, 4)])
def test_filling_up_a_claimed_batch_with_retries_returns_no_job_twice(
    queue: QueueHarness, fresh: int, retries: int, first: int, own_flow: bool
) -> None:
    """Retries have their number, and then what fresh work leaves of the claim."""
    names = [f"t{number if own_flow else 0}" for number in range(fresh + retries)]
    seqs = queue.add_each({"tenant": name} for name in names)
    queue.change_state(seqs[fresh:], lane=1)
    assert sorted(lease.seq for lease in queue.claim(LaneDemand(fresh + retries, first, 0)).leases) == seqs


# --- any mixture


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize("flows", [1, 3])
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.full_except("sqlite-0-1")
def test_claim_counts_of_backlogged_tenants_differ_by_at_most_one(queue: QueueHarness, seed: int, flows: int) -> None:
    rng = random.Random(seed)
    count = (3, 17, 90, 140)[seed]
    queue.add_each(
        {"tenant": f"t{tenant}", "destination": f"t{tenant} {number}"}
        for tenant in range(count)
        for number in range(flows)
        for _ in range(12 // flows)
    )
    served: Counter[str] = Counter()
    flow_served: Counter[str] = Counter()
    while served.total() < count * 6:
        size = min(rng.choice((1, 2, 5, 13, count - 1, count, count + 1, 2 * count)), count * 6 - served.total())
        leases = queue.take(size)
        assert len(leases) == size
        served += tenants(leases)
        flow_served += destinations(leases)
        assert max(served.values()) - min(served[f"t{tenant}"] for tenant in range(count)) <= 1
    if flows > 1:
        assert max(flow_served.values()) - min(flow_served.values()) <= 2


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.full_except("sqlite")
def test_every_due_delivery_in_a_random_backlog_is_claimed_once(queue: QueueHarness, seed: int) -> None:
    """Several lanes, priorities and flows, some not due, some tenants paused, two workers, claims of any size."""
    rng = random.Random(seed)
    fields_by_lane: dict[int, list[dict[str, object]]] = {0: [], 1: [], 2: []}
    for tenant in range(rng.choice((5, 40, 130))):
        flows = rng.choice((1, 1, 1, 2, 3, 7))
        for _ in range(rng.choice((1, 2, 5, 12))):
            fields: dict[str, object] = {"tenant": f"t{tenant}", "destination": f"t{tenant} {rng.randrange(flows)}"}
            fields["priority"] = rng.choice((2, 2, 2, 0, 3))
            if rng.random() < 0.15:
                fields["delay_us"] = 1000 * SECOND
            fields_by_lane[rng.choice((0, 0, 0, 1, 2)) if seed % 2 else 0].append(fields)
    paused_tenants = {fields["tenant"] for fields in fields_by_lane[0] if rng.random() < 0.1} if seed > 2 else set()
    queue.gates(GateKind.TENANT, {str(name): {"paused_until": 2**62} for name in paused_tenants})
    unclaimed = set()
    for lane, field_sets in fields_by_lane.items():
        seqs = queue.add_each(field_sets)
        if lane and seqs:
            queue.change_state(seqs, lane=lane)
        unclaimed |= {
            seq
            for seq, fields in zip(seqs, field_sets, strict=True)
            if "delay_us" not in fields and fields["tenant"] not in paused_tenants
        }
    workers, empty_claims = [queue.desk.worker, queue.desk.register("another")], 0
    while unclaimed and empty_claims < 8:
        size = rng.choice((1, 2, 3, 8, 30, 200))
        retries = rng.randrange(size // 2) if size > 2 else 0
        claimed = queue.claim(LaneDemand(size - retries, retries), worker=rng.choice(workers))
        claimed_seqs = [lease.seq for lease in claimed.leases]
        assert len(claimed_seqs) == len(set(claimed_seqs)) <= size
        assert set(claimed_seqs) <= unclaimed
        assert len(claimed_seqs) == min(size, len(unclaimed)) or claimed.more, (
            "full while anything is due, or it says to ask again"
        )
        unclaimed -= set(claimed_seqs)
        empty_claims = 0 if claimed_seqs else empty_claims + 1
        queue.end(claimed.leases)
    assert not unclaimed
