"""What a worker counts, what of it is worth a report, and whom a block reaches before claims know of it."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from redrive.domain.delivery import Lease
from redrive.domain.outcome import DELIVERED, INTERRUPTED, THROTTLED, Category, Outcome, OutcomeKind
from redrive.domain.ports import ClaimResult
from redrive.domain.worker_report import DestinationTally, TenantTally, WorkerReport
from redrive.worker import blocks, tally
from redrive.worker.blocks import BlockedDestinations
from redrive.worker.maintenance import Maintenance, MaintenanceTask
from redrive.worker.tally import WorkerStatistics

DOWN = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, status=500)
LATER = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429, retry_after_us=3_600_000_000)


def lease(seq: int, destination: str = "d", **fields: Any) -> Lease:
    empty = dict.fromkeys(Lease._fields)
    given = {
        "seq": seq,
        "tenant": "acme",
        "destination": destination,
        "started_at": seq,
        "handler": "job",
        "deadline_at": 0,
        **fields,
    }
    return Lease(**{**empty, **given})


def claimed(*leases: Lease, probes: tuple[int, ...] = (), dwell: int = 5) -> ClaimResult:
    return ClaimResult(list(leases), [dwell] * len(leases), probes=frozenset(probes), lock_wait_us=3)


def taken(counts: WorkerStatistics) -> WorkerReport:
    found = counts.take()
    assert found is not None
    return found


# --- counts


def test_what_a_worker_did_is_counted_once() -> None:
    counts = WorkerStatistics()
    counts.claimed(claimed(lease(1), lease(2), lease(3, tenant="other"), dwell=5))
    counts.claimed(claimed(lease(4), dwell=50))
    counts.claimed(claimed())
    counts.ended(lease(1), DELIVERED, 100)
    counts.ended(lease(2), DELIVERED, 200)
    report = taken(counts)
    assert sorted(report.tenants) == [TenantTally("acme", 3, 60, 50), TenantTally("other", 1, 5, 5)]
    assert report[2:7] == (3, 1, 9, 2, 300)
    assert counts.take() is None, "it was reported"


def test_claims_that_bring_nothing_are_worth_no_report() -> None:
    counts = WorkerStatistics()
    counts.claimed(claimed())
    assert counts.take() is None
    counts.claimed(claimed(lease(1)))
    assert taken(counts).empty == 0


def test_tenants_beyond_a_thousand_are_counted_together(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tally, "TENANTS", 3)
    counts = WorkerStatistics()
    counts.claimed(claimed(*(lease(n, tenant=f"t{n % 6}") for n in range(24)), dwell=2))
    found = {one.tenant: one for one in taken(counts).tenants}
    assert {name: one.served for name, one in found.items()} == {"t0": 4, "t1": 4, "t2": 4, "": 12}
    assert found[""].dwell_us == 24


@pytest.mark.promise("breaker-counts-answers")
def test_what_never_started_counts_as_nothing() -> None:
    counts = WorkerStatistics()
    counts.ended(lease(1), INTERRUPTED, 0)
    counts.ended(lease(2), THROTTLED, 0)
    assert counts.take() is None


@pytest.mark.promise("breaker-opens-at-its-share")
def test_what_ended_is_reported_by_destination_as_far_as_it_says_anything() -> None:
    """Successes too: what a breaker makes of the failures of others depends on them."""
    counts = WorkerStatistics()
    for seq in (1, 2):
        counts.ended(lease(seq, "fine"), DELIVERED, 1)
        counts.ended(lease(seq, "poor"), DELIVERED, 1)
    counts.ended(lease(9, "poor"), DOWN, 1)
    counts.ended(lease(8, "poor"), DOWN, 1)
    counts.ended(lease(7, ""), DOWN, 1)
    counts.ended(lease(6, "busy"), LATER, 1)
    report = taken(counts)
    assert report.destinations == [
        DestinationTally("fine", 2, 0, 2, None, longest_us=1),
        DestinationTally("poor", 2, 2, 2, 9, longest_us=1),
    ]
    assert report.attempts == 8


@pytest.mark.promise("breaker-of-a-silent-destination")
def test_a_destination_that_failed_is_named_again_until_every_worker_was_heard() -> None:
    counts = WorkerStatistics()
    counts.ended(lease(1), DOWN, 15_000_000)
    assert taken(counts).destinations == [DestinationTally("d", 0, 1, None, 1, longest_us=15_000_000)]
    for _ in range(tally.ASKS):
        assert taken(counts).destinations == [DestinationTally("d", 0, 0, None, None)]
    assert counts.take() is None


@pytest.mark.promise("breaker-told-at-once")
def test_the_end_of_what_tried_a_destination_is_reported_at_once() -> None:
    counts = WorkerStatistics()
    counts.claimed(claimed(lease(1), lease(2), probes=(2,)))
    counts.ended(lease(1, "other"), DELIVERED, 1)
    assert not counts.urgent.is_set()
    counts.ended(lease(2), DELIVERED, 1)
    assert counts.urgent.is_set()
    assert DestinationTally("d", 1, 0, 2, None, longest_us=1) in taken(counts).destinations


@pytest.mark.promise("breaker-told-at-once")
def test_one_that_was_to_try_and_did_not_start_is_forgotten() -> None:
    counts = WorkerStatistics()
    counts.claimed(claimed(lease(1), probes=(1,)))
    counts.ended(lease(1), INTERRUPTED, 0)
    assert not counts.urgent.is_set()
    counts.ended(lease(1), DELIVERED, 1)
    assert not counts.urgent.is_set(), "its next lease is like any other"


# --- the reports


@pytest.mark.promise("breaker-told-at-once")
def test_what_tries_a_destination_while_a_report_is_on_its_way_is_in_the_next_one() -> None:
    """Else its breaker would wait for the end of the lease that tried it."""
    counts = WorkerStatistics()
    sent: list[WorkerReport] = []
    arrived, answered = asyncio.Event(), asyncio.Event()

    async def report() -> None:
        sent.append(taken(counts))
        arrived.set()
        await answered.wait()

    async def main() -> None:
        counts.claimed(claimed(lease(1), lease(2, "other"), probes=(1,)))
        counts.ended(lease(2, "other"), DELIVERED, 1)
        reporting = MaintenanceTask("reporting", 0.05, report, urgent=counts.urgent)
        task = asyncio.create_task(Maintenance([reporting], lambda: 0.0).run())
        async with asyncio.timeout(10):
            await arrived.wait()
            arrived.clear()
            counts.ended(lease(1), DELIVERED, 1)
            answered.set()
            await arrived.wait()
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    asyncio.run(main())
    assert [[one.destination for one in report.destinations] for report in sent] == [["other"], ["d"]]


# --- blocks


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    now = [1000.0]
    monkeypatch.setattr(blocks, "lease_clock", lambda: now[0])
    return now


def test_a_block_reaches_its_destination_alone_and_ends(clock: list[float]) -> None:
    told = BlockedDestinations()
    short = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, status=503, retry_after_us=2_000_000)
    assert told.learn(lease(1), short)
    assert [told.stands(lease(2, name)) for name in ("d", "e")] == [True, False]
    assert [told.together(lease(1), lease(2, name)) for name in ("d", "e")] == [True, False]
    clock[0] += 1.999
    assert told.stands(lease(2))
    clock[0] += 0.001
    assert not told.stands(lease(2))


def test_a_shorter_block_does_not_end_a_longer_one(clock: list[float]) -> None:
    told = BlockedDestinations()
    for seconds in (3, 1):
        told.learn(lease(1), Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, 429, seconds * 1_000_000))
    clock[0] += 2
    assert told.stands(lease(2))


def test_what_a_worker_knows_by_itself_is_soon_left_to_its_claims(clock: list[float]) -> None:
    """The ledger clamps what a target asks for by the policy; an hour of one's own must not outlive that."""
    told = BlockedDestinations()
    told.learn(lease(1), LATER)
    clock[0] += blocks.MOST_S
    assert not told.stands(lease(2))


def test_who_asks_for_it_without_a_time_is_left_to_the_claims(clock: list[float]) -> None:
    told = BlockedDestinations()
    assert told.learn(lease(1), Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, 429))
    assert not told.stands(lease(2))


@pytest.mark.parametrize("outcome", [DOWN, DELIVERED])
def test_what_asks_for_nothing_blocks_nothing(clock: list[float], outcome: Outcome) -> None:
    told = BlockedDestinations()
    assert not told.learn(lease(1), outcome)
    assert not told.stands(lease(1))


def test_without_a_destination_nobody_else_is_meant(clock: list[float]) -> None:
    told = BlockedDestinations()
    assert not told.learn(lease(1, ""), LATER)
    assert not told.stands(lease(2, ""))


def test_destinations_of_one_account_wait_together(clock: list[float]) -> None:
    told = BlockedDestinations(lambda one: "credential shop" if one.destination in ("a", "b") else one.destination)
    told.learn(lease(1, "a"), LATER)
    assert [told.stands(lease(2, name)) for name in "abc"] == [True, True, False]
    assert [told.together(lease(1, "a"), lease(2, name)) for name in "abc"] == [True, True, False]
    assert not told.together(lease(1, "c"), lease(2, "a"))
