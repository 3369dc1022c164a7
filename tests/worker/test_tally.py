"""What a worker counts, what of it is worth a report, and whom a block reaches before claims know of it."""

import asyncio

import pytest
from tests.support.waiting import DEADLINE_S
from tests.worker.leases import lease

from redrive.domain.delivery import Lease
from redrive.domain.outcome import DELIVERED, INTERRUPTED, THROTTLED, Category, Outcome, OutcomeKind
from redrive.domain.ports import ClaimResult
from redrive.domain.worker_report import DestinationTally, TenantTally, WorkerReport
from redrive.worker import blocks, tally
from redrive.worker.blocks import BlockedDestinations
from redrive.worker.maintenance import Maintenance, MaintenanceTask
from redrive.worker.tally import WorkerStatistics

SERVER_ERROR = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, status=500)
RATE_LIMITED = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429, retry_after_us=3_600_000_000)


def claimed(*leases: Lease, probes: tuple[int, ...] = (), dwell: int = 5) -> ClaimResult:
    return ClaimResult(list(leases), [dwell] * len(leases), probes=frozenset(probes), lock_wait_us=3)


def take_report(counts: WorkerStatistics) -> WorkerReport:
    report = counts.drain_report()
    assert report is not None
    return report


# --- counts


def test_worker_statistics_report_each_claim_and_attempt_once() -> None:
    counts = WorkerStatistics()
    counts.record_claim(claimed(lease(1), lease(2), lease(3, tenant="other"), dwell=5))
    counts.record_claim(claimed(lease(4), dwell=50))
    counts.record_claim(claimed())
    counts.record_attempt(lease(1), DELIVERED, 100)
    counts.record_attempt(lease(2), DELIVERED, 200)
    report = take_report(counts)
    assert sorted(report.tenants) == [TenantTally("acme", 3, 60, 50), TenantTally("other", 1, 5, 5)]
    assert report[2:7] == (3, 1, 9, 2, 300)
    assert counts.drain_report() is None, "it was reported"


def test_worker_sends_no_statistics_if_it_only_polled_without_finding_jobs() -> None:
    counts = WorkerStatistics()
    counts.record_claim(claimed())
    assert counts.drain_report() is None
    counts.record_claim(claimed(lease(1)))
    assert take_report(counts).empty == 0


def test_worker_statistics_merge_tenants_beyond_the_maximum_into_one_entry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tally, "MAX_TENANTS", 3)
    counts = WorkerStatistics()
    counts.record_claim(claimed(*(lease(n, tenant=f"t{n % 6}") for n in range(24)), dwell=2))
    by_tenant = {tenant_tally.tenant: tenant_tally for tenant_tally in take_report(counts).tenants}
    assert {name: tenant_tally.served for name, tenant_tally in by_tenant.items()} == {
        "t0": 4,
        "t1": 4,
        "t2": 4,
        "": 12,
    }
    assert by_tenant[""].dwell_us == 24


@pytest.mark.promise("breaker-counts-answers")
def test_attempts_that_never_started_are_not_counted() -> None:
    counts = WorkerStatistics()
    counts.record_attempt(lease(1), INTERRUPTED, 0)
    counts.record_attempt(lease(2), THROTTLED, 0)
    assert counts.drain_report() is None


@pytest.mark.promise("breaker-opens-at-its-share")
def test_successes_and_failures_are_reported_per_destination() -> None:
    """Successes too: what a breaker makes of the failures of others depends on them."""
    counts = WorkerStatistics()
    for seq in (1, 2):
        counts.record_attempt(lease(seq, "fine"), DELIVERED, 1)
        counts.record_attempt(lease(seq, "poor"), DELIVERED, 1)
    counts.record_attempt(lease(9, "poor"), SERVER_ERROR, 1)
    counts.record_attempt(lease(8, "poor"), SERVER_ERROR, 1)
    counts.record_attempt(lease(7, ""), SERVER_ERROR, 1)
    counts.record_attempt(lease(6, "busy"), RATE_LIMITED, 1)
    report = take_report(counts)
    assert report.destinations == [
        DestinationTally("fine", 2, 0, 2, None, longest_us=1, succeeded_types=("job",)),
        DestinationTally("poor", 2, 2, 2, 9, longest_us=1, succeeded_types=("job",), failed_types=("job",)),
    ]
    assert report.attempts == 8


@pytest.mark.promise("breaker-of-a-silent-destination")
def test_worker_keeps_including_a_failing_destination_in_its_next_few_statistics_reports() -> None:
    counts = WorkerStatistics()
    counts.record_attempt(lease(1), SERVER_ERROR, 15_000_000)
    assert take_report(counts).destinations == [
        DestinationTally("d", 0, 1, None, 1, longest_us=15_000_000, failed_types=("job",))
    ]
    for _ in range(tally.FOLLOW_UP_REPORTS):
        assert take_report(counts).destinations == [DestinationTally("d", 0, 0, None, None)]
    assert counts.drain_report() is None


@pytest.mark.promise("breaker-told-at-once")
def test_outcome_of_a_circuit_breaker_trial_request_triggers_an_immediate_statistics_report() -> None:
    counts = WorkerStatistics()
    counts.record_claim(claimed(lease(1), lease(2), probes=(2,)))
    counts.record_attempt(lease(1, "other"), DELIVERED, 1)
    assert not counts.urgent.is_set()
    counts.record_attempt(lease(2), DELIVERED, 1)
    assert counts.urgent.is_set()
    assert (
        DestinationTally("d", 1, 0, 2, None, longest_us=1, succeeded_types=("job",)) in take_report(counts).destinations
    )


@pytest.mark.promise("breaker-told-at-once")
def test_circuit_breaker_trial_request_that_never_started_triggers_no_immediate_statistics_report() -> None:
    counts = WorkerStatistics()
    counts.record_claim(claimed(lease(1), probes=(1,)))
    counts.record_attempt(lease(1), INTERRUPTED, 0)
    assert not counts.urgent.is_set()
    counts.record_attempt(lease(1), DELIVERED, 1)
    assert not counts.urgent.is_set(), "its next lease is like any other"


# --- the reports


@pytest.mark.promise("breaker-told-at-once")
def test_circuit_breaker_trial_that_ends_while_statistics_are_being_sent_is_in_the_next_report() -> None:
    """Else its breaker would wait for the end of the lease that tried it."""
    counts = WorkerStatistics()
    sent: list[WorkerReport] = []
    arrived, answered = asyncio.Event(), asyncio.Event()

    async def report() -> None:
        sent.append(take_report(counts))
        arrived.set()
        await answered.wait()

    async def main() -> None:
        counts.record_claim(claimed(lease(1), lease(2, "other"), probes=(1,)))
        counts.record_attempt(lease(2, "other"), DELIVERED, 1)
        reporting = MaintenanceTask("reporting", 0.05, report, urgent=counts.urgent)
        task = asyncio.create_task(Maintenance([reporting], lambda: 0.0).run())
        async with asyncio.timeout(DEADLINE_S):
            await arrived.wait()
            arrived.clear()
            counts.record_attempt(lease(1), DELIVERED, 1)
            answered.set()
            await arrived.wait()
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    asyncio.run(main())
    assert [[destination_tally.destination for destination_tally in report.destinations] for report in sent] == [
        ["other"],
        ["d"],
    ]


# --- blocks


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    now = [1000.0]
    monkeypatch.setattr(blocks, "lease_clock", lambda: now[0])
    return now


def test_retry_after_throttles_only_its_destination_and_expires(clock: list[float]) -> None:
    local_blocks = BlockedDestinations()
    short = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, status=503, retry_after_us=2_000_000)
    assert local_blocks.record_outcome(lease(1), short)
    assert [local_blocks.is_blocked(lease(2, name)) for name in ("d", "e")] == [True, False]
    assert [local_blocks.share_account(lease(1), lease(2, name)) for name in ("d", "e")] == [True, False]
    clock[0] += 1.999
    assert local_blocks.is_blocked(lease(2))
    clock[0] += 0.001
    assert not local_blocks.is_blocked(lease(2))


def test_later_shorter_retry_after_does_not_shorten_an_earlier_longer_one(clock: list[float]) -> None:
    local_blocks = BlockedDestinations()
    for seconds in (3, 1):
        local_blocks.record_outcome(
            lease(1), Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, 429, seconds * 1_000_000)
        )
    clock[0] += 2
    assert local_blocks.is_blocked(lease(2))


def test_in_memory_throttling_expires_after_a_maximum_duration(clock: list[float]) -> None:
    """The ledger clamps what a target asks for by the policy; an hour of one's own must not outlive that."""
    local_blocks = BlockedDestinations()
    local_blocks.record_outcome(lease(1), RATE_LIMITED)
    clock[0] += blocks.MAX_BLOCK_S
    assert not local_blocks.is_blocked(lease(2))


def test_429_without_retry_after_causes_no_in_memory_throttling(clock: list[float]) -> None:
    local_blocks = BlockedDestinations()
    assert local_blocks.record_outcome(lease(1), Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, 429))
    assert not local_blocks.is_blocked(lease(2))


@pytest.mark.parametrize("outcome", [SERVER_ERROR, DELIVERED])
def test_non_throttling_outcome_does_not_suspend_the_destination(clock: list[float], outcome: Outcome) -> None:
    local_blocks = BlockedDestinations()
    assert not local_blocks.record_outcome(lease(1), outcome)
    assert not local_blocks.is_blocked(lease(1))


def test_429_on_a_job_without_a_destination_throttles_nothing(clock: list[float]) -> None:
    local_blocks = BlockedDestinations()
    assert not local_blocks.record_outcome(lease(1, ""), RATE_LIMITED)
    assert not local_blocks.is_blocked(lease(2, ""))


def test_destinations_that_share_a_credential_are_throttled_together(clock: list[float]) -> None:
    local_blocks = BlockedDestinations(
        lambda held_lease: "credential shop" if held_lease.destination in ("a", "b") else held_lease.destination
    )
    local_blocks.record_outcome(lease(1, "a"), RATE_LIMITED)
    assert [local_blocks.is_blocked(lease(2, name)) for name in "abc"] == [True, True, False]
    assert [local_blocks.share_account(lease(1, "a"), lease(2, name)) for name in "abc"] == [True, True, False]
    assert not local_blocks.share_account(lease(1, "c"), lease(2, "a"))
