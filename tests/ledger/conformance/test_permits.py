"""Limits on concurrency: unexpired leases are never one over, and no crash and no close has to give a place back."""

import asyncio
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.fair_support import JOB, LEASE, QueueHarness, destinations, tenants
from tests.support.reads_support import BUSY, LEDGERS, OK, SECOND, SHUTDOWN, UNSURE, ledger_location, opened

from redrive.domain.delivery import Lease
from redrive.domain.limits import GateKind
from redrive.domain.ports import LaneDemand
from redrive.ledger.opening import open_ledger


@pytest.fixture(params=LEDGERS)
def queue(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[QueueHarness]:
    with opened(ledger_location(request, tmp_path)) as harness:
        yield QueueHarness(harness)


def count_running(queue: QueueHarness, **filters: str) -> int:
    """Unexpired leases of a tenant or a destination."""
    ((name, value),) = filters.items()
    ((count,),) = queue.desk.ask(
        "SELECT count(*) FROM @delivery_state s JOIN @delivery d ON d.seq = s.seq"
        f" WHERE s.disposition = 1 AND s.leased_until > ? AND d.{name} = ?",
        queue.desk.now,
        value,
    )
    number: int = count
    return number


@pytest.mark.parametrize(
    ("kind", "name"),
    [(GateKind.ALL, ""), (GateKind.HANDLER, "job"), (GateKind.DESTINATION, "d"), (GateKind.TENANT, "acme")],
)
def test_concurrency_limit_is_never_exceeded(queue: QueueHarness, kind: GateKind, name: str) -> None:
    queue.add(20, destination="d")
    queue.limit(kind, name, concurrency=3)
    claimed = queue.claim(10)
    assert (len(claimed.leases), claimed.closed, claimed.full) == (3, True, True)
    assert queue.claim(10).leases == []
    queue.end(claimed.leases[:2])
    assert len(queue.claim(10).leases) == 2, "what has ended has given its place back"


@pytest.mark.full_except("sqlite")
def test_saturated_concurrency_limit_does_not_block_other_work(queue: QueueHarness) -> None:
    for number in range(100):
        queue.add(1, tenant=f"t{number}", destination="d")
    queue.limit(GateKind.DESTINATION, "d", concurrency=2)
    queue.add(30, tenant="free")
    assert destinations(queue.claim(20).leases) == {"d": 2, "free": 18}
    assert destinations(queue.claim(20).leases) == {"free": 12}


def test_claim_below_the_concurrency_limit_is_not_marked_as_throttled(queue: QueueHarness) -> None:
    queue.add(3, destination="d")
    queue.limit(GateKind.DESTINATION, "d", concurrency=5)
    claimed = queue.claim(10)
    assert (len(claimed.leases), claimed.closed, claimed.full, claimed.look_at) == (3, False, False, None)


def test_tenant_and_destination_concurrency_limits_both_apply(queue: QueueHarness) -> None:
    for tenant in "ab":
        for destination in ("x", "y"):
            queue.add(10, tenant=tenant, destination=destination)
    queue.limit(GateKind.TENANT, "a", concurrency=3)
    queue.limit(GateKind.DESTINATION, "x", concurrency=4)
    leases = queue.claim(100).leases
    assert tenants(leases)["a"] == 3
    assert destinations(leases)["x"] == 4
    assert sum(1 for lease in leases if (lease.tenant, lease.destination) == ("b", "y")) == 10


@pytest.mark.promise("concurrency-never-one-over")
def test_expired_lease_loses_its_concurrency_slot_to_the_next_claim(queue: QueueHarness) -> None:
    harness = queue.desk
    queue.add(5, destination="d")
    queue.limit(GateKind.DESTINATION, "d", concurrency=1)
    (expired_lease,) = queue.claim().leases
    harness.now = expired_lease.leased_until - 1
    assert queue.claim().leases == []
    harness.now = expired_lease.leased_until
    other_worker = harness.register("w2")
    (new_lease,) = queue.claim(worker=other_worker).leases
    assert new_lease.seq != expired_lease.seq
    assert queue.extend(expired_lease) == {expired_lease.seq}, "its place is somebody else's"
    assert count_running(queue, destination="d") == 1
    assert queue.extend(new_lease, worker=other_worker) == set()
    harness.end(expired_lease, OK)
    assert queue.claim().leases == [], "and the end of the late one frees no place"


def test_expired_lease_can_be_extended_if_its_concurrency_slot_was_not_reassigned(queue: QueueHarness) -> None:
    harness = queue.desk
    queue.add(5, destination="d")
    queue.limit(GateKind.DESTINATION, "d", concurrency=1)
    (expired_lease,) = queue.claim().leases
    harness.now = expired_lease.leased_until + 1
    assert queue.extend(expired_lease) == set()
    assert queue.claim(worker=harness.register("w2")).leases == []
    assert count_running(queue, destination="d") == 1


def test_expired_lease_can_still_be_extended_while_the_concurrency_limit_has_spare_capacity(
    queue: QueueHarness,
) -> None:
    harness = queue.desk
    queue.add(5, destination="d")
    queue.limit(GateKind.DESTINATION, "d", concurrency=50)
    (expired_lease,) = queue.claim(1).leases
    harness.now = expired_lease.leased_until + 1
    assert len(queue.claim(2).leases) == 2
    assert queue.extend(expired_lease) == set()


def test_job_that_lost_its_concurrency_slot_on_lease_expiry_gets_a_new_slot_when_retried(queue: QueueHarness) -> None:
    harness = queue.desk
    (seq,) = queue.add(1, destination="d")
    queue.limit(GateKind.DESTINATION, "d", concurrency=1)
    (expired_lease,) = queue.claim().leases
    harness.now = expired_lease.leased_until
    queue.claim()
    harness.reap()
    ((due,),) = harness.ask("SELECT available_at FROM @delivery_state WHERE seq = ?", seq)
    harness.now = due
    harness.change("UPDATE @delivery_state SET stage = 0 WHERE seq = ?", seq)
    (next_lease,) = queue.claim(LaneDemand(1, 1)).leases
    assert (next_lease.seq, next_lease.fence) == (seq, 2)
    assert queue.extend(next_lease) == set()
    harness.now = harness.now + 2 * LEASE
    assert queue.extend(next_lease) == set(), "nobody has taken it over"


def test_no_concurrency_slot_rows_are_stored_without_a_concurrency_limit(queue: QueueHarness) -> None:
    queue.add(5)
    queue.limit(GateKind.TENANT, "acme", rate="100/s")
    queue.claim(5)
    assert queue.desk.ask("SELECT count(*) FROM @permit") == [(0,)]


@pytest.mark.full_except("sqlite")
def test_concurrency_slot_rows_of_finished_leases_do_not_accumulate(queue: QueueHarness) -> None:
    queue.add(200)
    queue.limit(GateKind.TENANT, "acme", concurrency=10)
    for _ in range(40):
        queue.take(5)
    ((count,),) = queue.desk.ask("SELECT count(*) FROM @permit")
    assert count <= 15


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("concurrency-never-one-over")
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.full_except("sqlite-1")
def test_concurrency_limit_holds_under_random_operations(queue: QueueHarness, seed: int) -> None:
    """Claims from three processes, ends, lost workers, late extensions, the reaper, time."""
    harness, rng = queue.desk, random.Random(seed)
    for number in range(4):
        queue.add(40, tenant=f"t{number}", destination=f"d{number % 2}")
    limit, tenant_limit = rng.randrange(1, 8), rng.randrange(1, 4)
    queue.limit(GateKind.DESTINATION, "d0", concurrency=limit)
    queue.limit(GateKind.TENANT, "t0", concurrency=tenant_limit)
    ledgers = [harness.ledger, harness.ledger, open_ledger(harness.url, "test", harness.clock)]
    workers = [harness.worker, harness.register("w2"), harness.register("w3")]
    held_leases: list[tuple[Lease, int]] = []
    peak = claims = 0
    for _ in range(150):
        harness.pass_time(rng.choice((0, 1000, SECOND, 5 * SECOND, 12 * SECOND)))
        worker_index = rng.randrange(3)
        action = rng.randrange(6)
        if action <= 2:
            lease_us = rng.choice((4, 10, 30)) * SECOND
            claimed = queue.claim(
                LaneDemand(rng.randrange(1, 9), 2),
                worker=workers[worker_index],
                ledger=ledgers[worker_index],
                lease_us=lease_us,
            )
            held_leases += [(lease, worker_index) for lease in claimed.leases]
            claims += len(claimed.leases)
        elif action == 3 and held_leases:
            lease, worker_index = held_leases.pop(rng.randrange(len(held_leases)))
            closing = harness.closing(lease, rng.choice((OK, BUSY, UNSURE, SHUTDOWN)))
            asyncio.run(ledgers[worker_index].close_attempts(workers[worker_index], [closing]))
        elif action == 4 and held_leases:
            lease, worker_index = rng.choice(held_leases)
            queue.extend(lease, worker=workers[worker_index], lease_us=rng.choice((4, 20)) * SECOND)
        elif action == 5 and rng.random() < 0.3:
            harness.reap()
            harness.change("UPDATE @delivery_state SET stage = 1 WHERE stage = 2 AND disposition = 0")
        now_running = count_running(queue, destination="d0")
        assert now_running <= limit
        assert count_running(queue, tenant="t0") <= tenant_limit
        peak = max(peak, now_running)
    ledgers[2].close()
    assert peak == limit, "and it is used"
    assert claims > 20


@pytest.mark.critical
@pytest.mark.promise("concurrency-never-one-over")
@pytest.mark.slow_except("sqlite")
def test_concurrency_limit_holds_under_concurrent_claims(queue: QueueHarness) -> None:
    """Eight claimers through two processes, at once."""
    harness = queue.desk
    for number in range(5):
        queue.add(40, tenant=f"t{number}", destination="d")
    queue.limit(GateKind.DESTINATION, "d", concurrency=7)
    other_ledger = open_ledger(harness.url, "test", harness.clock)
    claimers = [(harness.ledger if n % 2 else other_ledger, harness.register(f"c{n}")) for n in range(8)]

    async def claim_concurrently() -> list[tuple[Any, int, Lease]]:
        claims = await asyncio.gather(
            *(ledger.claim(worker, [JOB], LaneDemand(3), LEASE) for ledger, worker in claimers)
        )
        return [
            (ledger, worker, claimed_lease)
            for (ledger, worker), claim in zip(claimers, claims, strict=True)
            for claimed_lease in claim.leases
        ]

    for _ in range(8):
        granted = asyncio.run(claim_concurrently())
        assert len(granted) <= 7
        assert count_running(queue, destination="d") == len(granted)
        queue.end(lease for _, _, lease in granted)
    other_ledger.close()
