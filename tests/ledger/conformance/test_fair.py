"""Whose turn it is: between tenants by weight, between a tenant's flows, inside a flow, and between first and later
attempts."""

import random
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
from tests.support.fair_support import JOB, QueueHarness, destinations, tenants
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, LEDGERS, SECOND, START, ledger_location, opened

from redrive.domain import identity
from redrive.domain.delivery import Lease, QueueStage
from redrive.domain.limits import GateKind
from redrive.domain.ports import LaneDemand
from redrive.domain.units import MINUTE
from redrive.ledger.integrity.verify import verify
from redrive.worker.lanes import Lanes


@pytest.fixture(params=LEDGERS)
def queue(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[QueueHarness]:
    with opened(ledger_location(request, tmp_path)) as harness:
        yield QueueHarness(harness)


# --- for others


@pytest.mark.promise("slow-destinations-leave-room")
def test_claim_skips_excluded_handler_and_destination_pairs(queue: QueueHarness) -> None:
    """By handler and destination, whichever tenant's it is."""
    quoted_name = 'a "quoted" [name'
    for name in ("slow", quoted_name, "job"):
        queue.add(30, tenant="whale", destination=name)
    queue.add(5, tenant="b", destination="slow")
    queue.add(3, tenant="b", destination="fast")
    leases = queue.claim(50, without=[("job", "slow"), ("job", quoted_name), ("other", "fast")]).leases
    assert destinations(leases) == {"job": 30, "fast": 3}
    assert queue.claim(50, without=[("job", "slow"), ("job", quoted_name)]).leases == []
    assert set(destinations(queue.claim(50).leases)) == {"slow", quoted_name}, "the next one asks for everything again"


# --- between tenants


@pytest.mark.promise("claims-are-fair")
def test_tenants_take_turns_whatever_the_size_of_their_backlog(queue: QueueHarness) -> None:
    """The whale came first and has the most; the small ones are through after a few claims."""
    queue.add(300, tenant="whale")
    for name in "abcd":
        queue.add(10, tenant=name)
    served = [lease for _ in range(5) for lease in queue.take(10)]
    assert tenants(served) == {"whale": 10, "a": 10, "b": 10, "c": 10, "d": 10}
    assert tenants(queue.take(10)) == {"whale": 10}, "what nobody else wants goes to whoever has more"


@pytest.mark.parametrize("size", [1, 2, 3, 7])
@pytest.mark.full_except("sqlite")
def test_round_robin_continues_from_the_previous_claim(queue: QueueHarness, size: int) -> None:
    for name in "abcde":
        queue.add(12, tenant=name)
    served: list[Lease] = []
    while len(served) < 35:
        served += queue.take(size)
    counts = tenants(served).values()
    assert max(counts) - min(counts) <= 1 + size // 5


@pytest.mark.slow
@pytest.mark.promise("claims-are-fair")
@pytest.mark.full_except("postgres")
def test_tenant_with_many_destinations_does_not_starve_a_tenant_with_one(queue: QueueHarness) -> None:
    """It gets its share as one tenant, however many destinations it has."""
    queue.add_each({"tenant": "big", "destination": f"d{number}"} for number in range(1000))
    queue.add(200, tenant="small")
    served = [lease for _ in range(15) for lease in queue.take(20)]
    assert tenants(served) == {"big": 150, "small": 150}
    assert max(destinations(served).values()) == 150
    assert len(destinations(served)) == 151, "and the big one's destinations take turns themselves"


@pytest.mark.promise("weights-are-served")
@pytest.mark.parametrize("claimers", [1, 4])
@pytest.mark.parametrize("sizes", [(1,), (2, 3), (4, 1, 9, 6, 2), (16,), (40, 64)])
@pytest.mark.full_except("sqlite-sizes1-1", "postgres-sizes4-1")
def test_tenants_are_served_in_proportion_to_their_weights_within_5_percent(
    queue: QueueHarness, sizes: tuple[int, ...], claimers: int
) -> None:
    """3:1:1, by tenants of one destination and of several."""
    queue.gate(GateKind.TENANT, "a", weight=3)
    total = 200 if claimers == 1 else 300  # what a claim gives too much or too little is within 5% of so many
    for name, count, destination_count in (
        ("a", total * 3 // 5 + 100, 3),
        ("b", total // 5 + 80, 1),
        ("c", total // 5 + 80, 2),
    ):
        for number in range(destination_count):
            queue.add(count // destination_count + 1, tenant=name, destination=f"{name}{number}")
    workers = [queue.desk.worker, *(queue.desk.register(f"w{n}") for n in range(2, claimers + 1))]
    served: list[Lease] = []
    turn = 0
    while len(served) < total:
        served += queue.take(sizes[turn % len(sizes)], worker=workers[turn % len(workers)])
        turn += 1
    counts = tenants(served)
    for name, share in (("a", 3), ("b", 1), ("c", 1)):
        assert counts[name] == pytest.approx(len(served) * share / 5, rel=0.05), counts


@pytest.mark.promise("claims-are-fair")
@pytest.mark.full_except("sqlite")
def test_idle_tenant_gets_no_extra_capacity_when_it_returns(queue: QueueHarness) -> None:
    queue.add(5, tenant="a")
    queue.add(300, tenant="b")
    queue.add(300, tenant="c")
    served = tenants(queue.take(15))
    assert served == {"a": 5, "b": 5, "c": 5}
    for _ in range(20):
        assert tenants(queue.take(10)) == {"b": 5, "c": 5}
    queue.add(100, tenant="a")
    for _ in range(5):
        counts = tenants(queue.take(9))
        assert counts == {"a": 3, "b": 3, "c": 3}, "for the time away nothing is made up"


def test_many_tenants_are_each_served_once_before_any_is_served_twice(queue: QueueHarness) -> None:
    queue.add_each({"tenant": f"t{number}"} for number in range(150) for _ in "ab")
    served = [lease for _ in range(6) for lease in queue.take(25)]
    assert sorted(tenants(served).values()) == [1] * 150


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize(("size", "tenant_count"), [(1, 150), (20, 600), (300, 600)])
@pytest.mark.full_except("sqlite-20-600")
def test_each_of_many_tenants_gets_one_lease_at_any_claim_size(
    queue: QueueHarness, size: int, tenant_count: int
) -> None:
    queue.add_each({"tenant": f"t{number}"} for number in range(tenant_count) for _ in "ab")
    served = [lease for _ in range(tenant_count // size) for lease in queue.take(size)]
    assert sorted(tenants(served).values()) == [1] * tenant_count


@pytest.mark.promise("contract-on-postgresql")
def test_delayed_or_expired_jobs_at_the_queue_head_do_not_block_due_jobs(queue: QueueHarness) -> None:
    """One of each: what stands first in a flow is not due, or too old, and what comes after it is."""
    queue.add(100, handler="elsewhere")  # without a backlog, PostgreSQL needs no round robin
    early = queue.add_each({"tenant": f"t{n}", "priority": 0, "delay_us": MINUTE} for n in range(4))
    queue.change_state(early, stage=0)
    expired = queue.add_each(
        {"tenant": f"t{n}", "priority": 0, "policy": full_policy(max_age="1us")} for n in range(4, 8)
    )
    queue.desk.pass_time(1)
    due = queue.add_each({"tenant": f"t{n}", "priority": 3} for n in range(8))
    served = queue.take(8)
    assert {lease.seq for lease in served} == set(due)
    assert sorted(tenants(served).values()) == [1] * 8
    assert queue.take(8) == []
    assert queue.column("disposition", early + expired) == [0] * 8


# --- between the flows of a tenant


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize("size", [1, 2, 5])
@pytest.mark.full_except("sqlite")
def test_destinations_of_one_tenant_are_served_round_robin(queue: QueueHarness, size: int) -> None:
    for number in range(6):
        queue.add(20, destination=f"d{number}")
    served = [lease for _ in range(30 // size) for lease in queue.take(size)]
    counts = destinations(served)
    assert sorted(counts.values()) == [5] * 6, counts


@pytest.mark.promise("claims-are-fair")
@pytest.mark.full_except("sqlite")
def test_destinations_are_served_evenly_when_claims_alternate_between_two_handlers(queue: QueueHarness) -> None:
    """One tenant, two handlers with several destinations each, claimed one by one in turn: nobody is passed over."""
    for handler in ("job", "other"):
        for number in range(4):
            queue.add(20, destination=f"{handler}{number}", handler=handler)
    served = [lease for _ in range(32) for lease in queue.take(1, routes=[JOB, ("other", 1)])]
    counts = destinations(served)
    assert sorted(counts.values()) == [4] * 8, counts


@pytest.mark.promise("claim-order", "order-inside-a-flow")
@pytest.mark.parametrize("size", [1, 4])
@pytest.mark.full_except("sqlite")
def test_jobs_of_one_tenant_are_claimed_by_priority_then_by_age(queue: QueueHarness, size: int) -> None:
    harness = queue.desk
    low, normal = queue.add(3, priority=3), queue.add(3, priority=2)
    harness.pass_time(SECOND)
    urgent = queue.add(2, priority=0)
    other_tenant_seqs = queue.add(4, tenant="other", priority=3)
    served = [lease.seq for _ in range(12) for lease in queue.take(size)]
    assert [seq for seq in served if seq not in other_tenant_seqs] == [*urgent, *normal, *low]
    assert set(other_tenant_seqs) <= set(served[:8]), "another tenant's turn does not depend on it"


@pytest.mark.promise("order-inside-a-flow")
def test_delayed_jobs_are_claimed_in_order_of_due_time(queue: QueueHarness) -> None:
    harness = queue.desk
    delays = [5, 1, 4, 2, 3]
    seqs = [queue.add(1, delay_us=delay * SECOND)[0] for delay in delays]
    assert queue.column("stage", seqs) == [QueueStage.ASLEEP] * 5
    claimed = queue.claim(10)
    assert (claimed.leases, claimed.look_at) == ([], START + SECOND)
    harness.pass_time(6 * SECOND)
    fresh = queue.add(1)
    assert queue.column("stage", fresh) == [QueueStage.IN_LINE]
    served = [lease.seq for _ in range(6) for lease in queue.take(1)]
    assert served == [seq for _, seq in sorted(zip(delays, seqs, strict=True))] + fresh


@pytest.mark.promise("order-inside-a-flow")
def test_retry_is_not_claimed_until_it_is_due(queue: QueueHarness) -> None:
    (seq,) = queue.add(1)
    lease = queue.claim(1).leases[0]
    queue.desk.end(lease, BUSY)
    assert queue.column("stage", [seq]) == [QueueStage.ASLEEP]
    claimed = queue.claim(1)
    (due,) = queue.column("available_at", [seq])
    assert (claimed.leases, claimed.look_at) == ([], due)
    queue.desk.now = due
    claimed = queue.claim(1)
    assert ([retry_lease.seq for retry_lease in claimed.leases], claimed.dwells) == ([seq], [0])


@pytest.mark.promise("retry-not-early", "contract-on-postgresql")
@pytest.mark.full_except("sqlite")
def test_not_yet_due_jobs_enqueued_by_an_older_version_do_not_block_due_jobs(
    queue: QueueHarness,
) -> None:
    """As an older release leaves it."""
    later = queue.add_each({"delay_us": MINUTE, "destination": f"d{n}", "priority": 0} for n in range(100))
    queue.change_state(later, stage=0)
    due = queue.add(3, destination="due", priority=3)
    served: set[int] = set()
    for _ in range(6):
        served |= {lease.seq for lease in queue.take(2)}
    assert served == set(due)
    for _ in range(3):
        claimed = queue.claim(100)
    assert queue.column("stage", later) == [QueueStage.ASLEEP] * 100
    assert claimed.look_at == START + MINUTE
    queue.desk.pass_time(MINUTE)
    assert len(queue.take(200)) == 100


# --- what older releases accepted


@pytest.mark.slow
def test_jobs_enqueued_by_an_older_version_share_a_single_turn_in_the_tenant_round_robin(queue: QueueHarness) -> None:
    old = queue.add(30, tenant="a", destination="x") + queue.add(30, tenant="b", destination="y")
    queue.change_state(old, share=0)
    queue.add(30, tenant="c")
    served = queue.take(20)
    assert tenants(served) == {"a": 5, "b": 5, "c": 10}
    assert sum(1 for _ in queue.drain(20)) == 70
    queue.desk.pass_time(
        MINUTE
    )  # on PostgreSQL each claim is a microsecond after the one before, whatever the clock says
    assert verify(queue.desk.ledger).problems == ()


def test_integrity_check_detects_a_tenant_hash_that_does_not_match_the_tenant(queue: QueueHarness) -> None:
    seq_a, seq_b = queue.add(1, tenant="a")[0], queue.add(1, tenant="b")[0]
    assert queue.column("share", [seq_a, seq_b]) == [identity.compute_share_id("a"), identity.compute_share_id("b")]
    queue.change_state([seq_b], share=identity.compute_share_id("a"))
    (problem,) = verify(queue.desk.ledger).problems
    assert problem.rule == "route"
    assert "share" in str(problem)


# --- first attempts, retries, redrives


def enqueue_in_lane(queue: QueueHarness, lane: int, count: int, **fields: object) -> list[int]:
    return enqueue_each_in_lane(queue, lane, [fields] * count)


def enqueue_each_in_lane(queue: QueueHarness, lane: int, field_sets: Iterable[dict[str, object]]) -> list[int]:
    seqs = queue.add_each(field_sets)
    if lane:
        queue.change_state(seqs, lane=lane)
    return seqs


def lane_counts(queue: QueueHarness, leases: list[Lease]) -> Counter[int]:
    return Counter(queue.column("lane", [lease.seq for lease in leases]))


@pytest.mark.promise("retry-share")
def test_claimed_batch_has_the_requested_numbers_of_new_jobs_retries_and_replays(queue: QueueHarness) -> None:
    for lane in (0, 1, 2):
        for tenant in "ab":
            enqueue_in_lane(queue, lane, 20, tenant=tenant)
    for _ in range(3):
        assert lane_counts(queue, queue.take(LaneDemand(6, 1, 1))) == {0: 6, 1: 1, 2: 1}


@pytest.mark.promise("retry-share")
@pytest.mark.parametrize(
    ("lanes", "expected"),
    [
        ((0, 1), {0: 6, 1: 2}),
        ((0, 2), {0: 7, 2: 1}),
        ((1, 2), {1: 7, 2: 1}),
        ((0,), {0: 8}),
        ((1,), {1: 8}),
        ((2,), {2: 8}),
    ],
)
def test_batch_capacity_unused_by_new_jobs_retries_or_replays_goes_to_the_other_kinds(
    queue: QueueHarness, lanes: tuple[int, ...], expected: dict[int, int]
) -> None:
    for lane in lanes:
        enqueue_in_lane(queue, lane, 20)
    counts = lane_counts(queue, queue.take(LaneDemand(6, 1, 1)))
    if 0 not in lanes and len(lanes) == 2:
        assert sum(counts.values()) == 8, "without fresh work nobody holds them down"
    else:
        assert counts == expected


def test_claimed_batch_is_filled_with_retries_when_few_new_jobs_are_due(queue: QueueHarness) -> None:
    enqueue_in_lane(queue, 0, 2)
    enqueue_each_in_lane(queue, 1, ({"tenant": f"t{number}"} for number in range(200)))
    assert lane_counts(queue, queue.take(LaneDemand(6, 1, 1))) == {0: 2, 1: 6}


def test_requested_split_between_new_jobs_and_retries_applies_to_the_whole_batch_not_per_handler(
    queue: QueueHarness,
) -> None:
    """The first handler's fresh work does not use up what is meant for the second one's retries."""
    enqueue_in_lane(queue, 0, 40, handler="other")
    enqueue_in_lane(queue, 1, 20, handler="other")
    for _ in range(4):  # each handler is the first to be looked at, in turn
        enqueue_in_lane(queue, 0, 3)
        counts = lane_counts(queue, queue.take(LaneDemand(6, 2, 0), routes=[JOB, ("other", 1)]))
        assert counts == {0: 6, 1: 2}


@pytest.mark.promise("retry-share")
def test_claimed_batch_is_filled_with_retries_when_all_new_jobs_are_paused(queue: QueueHarness) -> None:
    enqueue_in_lane(queue, 0, 50, tenant="paused")
    queue.pause(GateKind.TENANT, "paused")
    enqueue_each_in_lane(queue, 1, ({"tenant": f"t{number}"} for number in range(100)))
    assert lane_counts(queue, queue.take(LaneDemand(6, 1, 1))) == {1: 8}


@pytest.mark.promise("retry-share")
def test_retries_claimed_to_fill_up_a_batch_each_use_one_attempt(queue: QueueHarness) -> None:
    """Retries had their number first; there is less fresh work than there are places, so they get the rest."""
    retries, fresh = enqueue_in_lane(queue, 1, 20), enqueue_in_lane(queue, 0, 2)
    leases = queue.claim(LaneDemand(6, 2)).leases
    assert lane_counts(queue, leases) == {0: 2, 1: 6}
    assert {(lease.attempt, lease.fence) for lease in leases} == {(1, 1)}
    assert sum(queue.column("attempt", retries + fresh)) == 8
    queue.end(leases)
    assert len(queue.take(20)) == 14


# --- any mixture


@pytest.mark.promise("retry-share")
def test_retry_backlog_of_one_handler_does_not_crowd_out_new_jobs_of_another(queue: QueueHarness) -> None:
    enqueue_in_lane(queue, 1, 60, handler="a", tenant="x")
    enqueue_in_lane(queue, 2, 60, handler="a", tenant="y")
    queue.add(60, handler="b")
    for _ in range(4):
        assert lane_counts(queue, queue.take(LaneDemand(6, 1, 1), routes=[("a", 1), ("b", 1)])) == {0: 6, 1: 1, 2: 1}


@pytest.mark.slow
@pytest.mark.promise("retry-share")
@pytest.mark.parametrize("limit", [{"rate": "10/s", "burst": 1}, {"concurrency": 3}, {"rate": "100/s", "burst": 10}])
@pytest.mark.full_except("sqlite-limit0")
def test_retries_and_replays_do_not_crowd_out_new_jobs_at_a_rate_or_concurrency_limited_destination(
    queue: QueueHarness, limit: dict[str, object]
) -> None:
    """A claim gets what the gate lets through, and whoever is asked for first has all of it."""
    enqueue_in_lane(queue, 1, 150)
    enqueue_in_lane(queue, 2, 150)
    queue.add(300)
    queue.limit(GateKind.DESTINATION, "acme", **limit)
    lanes, served = Lanes(0.25), Counter[int]()
    for _ in range(40):
        queue.desk.pass_time(SECOND // 10)
        served += lane_counts(queue, queue.take(lanes.wants(20)))
    total = served.total()
    assert total >= 39
    assert [round(served[lane] / total, 1) for lane in (0, 1, 2)] in ([0.8, 0.1, 0.1], [0.7, 0.1, 0.1])


# --- between handlers


@pytest.mark.slow
@pytest.mark.promise("handlers-take-turns")
@pytest.mark.parametrize("limited", [False, True])
@pytest.mark.parametrize("idle", [0, 5])
@pytest.mark.full_except("sqlite-0-False", "postgres-0-False")
def test_handlers_take_turns_however_many_are_idle(queue: QueueHarness, idle: int, limited: bool) -> None:
    for name in "abc":
        enqueue_in_lane(queue, 1, 40, handler=name)
        queue.add(60, handler=name)
    if limited:
        queue.limit(GateKind.ALL, concurrency=1)
    routes = [*((f"idle{number}", 1) for number in range(idle)), ("a", 1), ("b", 1), ("c", 1)]
    lanes, served = Lanes(0.25), Counter[tuple[str, int]]()
    for _ in range(48):
        leases = queue.claim(lanes.wants(4 if limited else 2), routes=routes).leases
        assert len(leases) == (1 if limited else 2)
        served += Counter((lease.handler, queue.column("lane", [lease.seq])[0]) for lease in leases)
        if limited:
            assert not queue.claim(lanes.wants(2), routes=routes).leases, "a claim in vain is nobody's turn"
        queue.end(leases)
    for lane, part in ((0, 12), (1, 4)):
        assert all(abs(served[name, lane] - part * (1 if limited else 2)) <= 2 for name in "abc"), served


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.full_except("sqlite")
def test_claim_returns_the_requested_count_while_enough_jobs_are_due(queue: QueueHarness, seed: int) -> None:
    rng = random.Random(seed)
    fields_by_lane: dict[int, list[dict[str, object]]] = {0: [], 1: [], 2: []}
    for number in range(rng.randrange(1, 90)):
        for name in range(rng.choice((1, 1, 1, 5, 30)) if number < 6 else 1):
            fields = {"tenant": f"t{number}", "destination": f"d{name}"}
            fields_by_lane[rng.randrange(3)] += [fields] * rng.choice((1, 1, 2, 9))
    total = sum(len(enqueue_each_in_lane(queue, lane, fields)) for lane, fields in fields_by_lane.items())
    while total:
        claim_size = rng.choice((1, 3, 10, 64, 100))
        claimed_count = len(queue.take(LaneDemand(claim_size - claim_size // 4, claim_size // 4)))
        assert claimed_count == min(claim_size, total)
        total -= claimed_count
