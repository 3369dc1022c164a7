"""Locks between workers, tested by starting a second call while the first call's transaction is about to commit."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest
from tests.support.fair_support import QueueHarness
from tests.support.reads_support import POLICY, ROUTES, LedgerHarness
from tests.support.waiting import until

from redrive.domain.delivery import Disposition, NewDelivery
from redrive.domain.limits import Gate, GateKind
from redrive.domain.ports import ClaimResult
from redrive.domain.schedule import Schedule
from redrive.domain.units import MINUTE, SECOND
from redrive.jobs.schedules.definition import build
from redrive.jobs.schedules.scheduler import Scheduler
from redrive.ledger.lifecycle.reap import reap
from redrive.ledger.limits import inheritance, limit_scopes
from redrive.ledger.maintenance.limit_cleaner import clean_up
from redrive.ledger.tx import Tx
from redrive.operations.limits.service import Limits
from redrive.operations.pause.pausing import Pausing
from redrive.sweeps.deletion.batch_rate import BatchPacer

pytestmark = [pytest.mark.slow, pytest.mark.critical]

EACH_TENANT = Gate.for_tenant("*")
BLOCKED_SESSIONS = "SELECT 1 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"


@pytest.fixture
def harness(database: str) -> Iterator[LedgerHarness]:
    with closing(LedgerHarness(f"{database}?notify=off")) as harness:
        yield harness


def overlap[First, Second](
    harness: LedgerHarness, first: Callable[[], First], second: Callable[[], Second]
) -> tuple[First, Second]:
    """Return both results. The transaction of ``first`` stays open until ``second`` returns or waits for its locks."""
    futures: list[Future[Second]] = []

    def transact(operation: Callable[[Tx, int], Any], *arguments: str) -> Any:
        def delay_commit(tx: Tx, now: int) -> Any:
            result = operation(tx, now)
            tx.rows("SELECT 1")  # sends any buffered writes
            futures.append(threads.submit(second))
            until(lambda: futures[0].done() or tx.rows(BLOCKED_SESSIONS))
            return result

        patch.undo()
        return harness.ledger.transact_sync(delay_commit, *arguments)

    with ThreadPoolExecutor(1) as threads, pytest.MonkeyPatch.context() as patch:
        patch.setattr(harness.ledger, "transact_sync", transact)
        return first(), futures[0].result()


def pause_tenant(harness: LedgerHarness) -> None:
    Pausing(harness.ledger).pause(Gate(GateKind.TENANT, "acme"), reason="maintenance", actor="ada")


@pytest.mark.promise("reaper-fenced", "postgres-fenced")
def test_reaper_skips_a_lease_that_another_reaper_has_locked(harness: LedgerHarness) -> None:
    for key in ("first", "second"):
        harness.enqueue(key)
    harness.reserve(2, lease_us=MINUTE)
    harness.pass_time(MINUTE)

    def recover(limit: int) -> int:
        result = harness.ledger.transact_sync(lambda tx, now: reap(tx, now, limit, [0.0], frozenset(ROUTES)))
        return result.expired_leases

    assert overlap(harness, lambda: recover(1), lambda: recover(2)) == (1, 1)
    assert harness.ask("SELECT category FROM @attempt") == [("worker_lost",)] * 2


@pytest.mark.promise("schedule-once")
def test_scheduler_does_not_repeat_a_concurrent_enqueue(harness: LedgerHarness) -> None:
    schedule = build("report", every="1m", handler="job", overlap="allow")

    def build_delivery(_: Schedule, due_at: int) -> NewDelivery:
        return harness.item(str(due_at))

    def tick() -> None:
        Scheduler(harness.ledger, [schedule], build_delivery, lambda: harness.worker).tick(threading.Event())

    tick()
    harness.pass_time(MINUTE)
    overlap(harness, tick, tick)
    assert harness.ask("SELECT decision FROM @job_occurrence") == [("run",)]
    assert harness.ask("SELECT coalesce(duplicates, 0) FROM @delivery LEFT JOIN @repeat_count USING (seq)") == [(0,)]


@pytest.mark.promise("pause-in-force-at-once")
def test_pause_returns_only_after_a_concurrent_claim_has_committed(harness: LedgerHarness) -> None:
    seq = harness.enqueue("job").seq

    def pause_and_read_state() -> Disposition:
        pause_tenant(harness)
        return Disposition(harness.state(seq)["disposition"])

    leases, state_after_pause = overlap(harness, harness.reserve, pause_and_read_state)
    assert (len(leases), state_after_pause) == (1, Disposition.LEASED)


@pytest.mark.promise("pause-in-force-at-once")
def test_claim_waits_for_a_concurrent_pause_and_obeys_it(harness: LedgerHarness) -> None:
    harness.enqueue("job")
    _, leases = overlap(harness, lambda: pause_tenant(harness), harness.reserve)
    assert leases == []


def count_leases(harness: LedgerHarness) -> int:
    """Count the committed leases. None are visible to a call that has not waited for the overlapping claim."""
    return len(harness.ask("SELECT seq FROM @delivery_state WHERE disposition = 1"))


def assert_retries_soon(harness: LedgerHarness, claim: ClaimResult) -> None:
    assert claim.leases == []
    assert claim.look_at is not None
    assert claim.look_at <= harness.now + SECOND // 5


@pytest.fixture
def queue(harness: LedgerHarness) -> QueueHarness:
    """Five jobs of one tenant."""
    queue = QueueHarness(harness)
    queue.add(5, destination="")
    return queue


@pytest.fixture
def idle_gate(harness: LedgerHarness) -> None:
    """A concurrency of two for each tenant, and an inherited gate without permits."""
    Limits(harness.ledger).set(EACH_TENANT, concurrency=2)
    harness.ledger.transact_sync(lambda tx, now: inheritance.create_missing(tx, [Gate.for_tenant("acme")]))


@pytest.mark.promise("limits-inherited")
def test_claim_does_not_wait_for_a_concurrent_claim_that_met_a_new_tenant_first(
    harness: LedgerHarness, queue: QueueHarness
) -> None:
    Limits(harness.ledger).set(EACH_TENANT, concurrency=2)
    leases, (claim, visible_count) = overlap(harness, harness.reserve, lambda: (queue.claim(), count_leases(harness)))
    assert (len(leases), visible_count) == (1, 0)
    assert_retries_soon(harness, claim)
    assert len(queue.claim().leases) == 1


@pytest.mark.promise("limits-inherited")
def test_concurrent_claims_for_two_tenants_share_their_destinations_ceiling(harness: LedgerHarness) -> None:
    queue = QueueHarness(harness)
    harness._subscribe("acme", ["dst_a"], "order.paid", POLICY, None)
    Limits(harness.ledger).set(Gate(GateKind.DESTINATION, "*"), concurrency=2)
    harness.publish("first", ["dst_a"])

    def claim_for_another_tenant() -> tuple[ClaimResult, int]:
        queue.add(3, handler="webhook", tenant="globex", destination="dst_a")
        return queue.claim(routes=ROUTES), count_leases(harness)

    leases, (claim, visible_count) = overlap(harness, harness.reserve, claim_for_another_tenant)
    assert (len(leases), visible_count) == (1, 0)
    assert_retries_soon(harness, claim)
    assert [lease.tenant for lease in queue.claim(routes=ROUTES).leases] == ["globex"]


@pytest.mark.promise("limits-inherited")
@pytest.mark.usefixtures("idle_gate")
def test_claim_retries_soon_if_its_gate_is_deleted_concurrently(harness: LedgerHarness, queue: QueueHarness) -> None:
    _, claim = overlap(harness, lambda: clean_up(harness.ledger), queue.claim)
    assert_retries_soon(harness, claim)
    assert [len(queue.claim().leases) for _ in range(2)] == [2, 0]


@pytest.mark.promise("limits-inherited")
@pytest.mark.usefixtures("idle_gate")
def test_cleanup_skips_a_gate_that_a_claim_has_locked(harness: LedgerHarness, queue: QueueHarness) -> None:
    leases, _ = overlap(harness, harness.reserve, lambda: clean_up(harness.ledger))
    assert (len(leases), len(queue.claim().leases)) == (1, 1)


@pytest.mark.promise("limits-inherited")
@pytest.mark.usefixtures("idle_gate")
def test_cleanup_keeps_a_gate_that_got_a_permit_after_it_was_chosen(
    harness: LedgerHarness, queue: QueueHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    def claim_first(*arguments: Any) -> Any:
        patch.undo()
        harness.reserve()
        return harness.ledger.transact_sync(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(harness.ledger, "transact_sync", claim_first)
        clean_up(harness.ledger)
    assert (count_leases(harness), len(queue.claim().leases)) == (1, 1)


@pytest.mark.promise("limits-inherited")
def test_new_template_counts_the_leases_of_a_concurrent_claim(harness: LedgerHarness, queue: QueueHarness) -> None:
    overlap(harness, lambda: harness.reserve(2), lambda: Limits(harness.ledger).set(EACH_TENANT, concurrency=3))
    assert len(queue.claim().leases) == 1


@pytest.mark.promise("limits-inherited")
@pytest.mark.usefixtures("idle_gate")
def test_claim_waits_for_a_concurrent_change_of_the_template(harness: LedgerHarness, queue: QueueHarness) -> None:
    queue.add(5, tenant="newcomer", destination="")
    _, claim = overlap(harness, lambda: Limits(harness.ledger).set(EACH_TENANT, concurrency=1), queue.claim)
    assert sorted(lease.tenant for lease in claim.leases) == ["acme", "newcomer"]


def charge_batch(harness: LedgerHarness) -> None:
    context: Any = SimpleNamespace(handler="cleanup", destination="notes", _lease=SimpleNamespace(tenant="acme"))
    BatchPacer(harness.ledger, context).wait(can_yield=True)


@pytest.mark.promise("limits-inherited")
def test_sweeps_batch_is_charged_although_its_gate_is_deleted_concurrently(harness: LedgerHarness) -> None:
    acme = Gate.for_tenant("acme")
    Limits(harness.ledger).set(EACH_TENANT, rate="1/h", burst=2)
    harness.ledger.transact_sync(lambda tx, now: inheritance.create_missing(tx, [acme]))
    overlap(harness, lambda: clean_up(harness.ledger), lambda: charge_batch(harness))
    assert harness.ledger.read_sync(lambda tx: limit_scopes.find(tx, harness.now, acme)).tokens == 1


@pytest.mark.promise("limits-inherited")
def test_sweeps_batch_does_not_deadlock_with_a_change_of_its_tenants_limit(harness: LedgerHarness) -> None:
    acme, limits = Gate.for_tenant("acme"), Limits(harness.ledger)
    limits.set(EACH_TENANT, rate="1/h", burst=2)
    harness.ledger.transact_sync(lambda tx, now: inheritance.create_missing(tx, [acme]))
    limits.set(acme, concurrency=1)
    refresh, batches = inheritance.refresh, []

    def start_batch_first(tx: Tx, changed: Gate) -> None:
        batches.append(threads.submit(charge_batch, harness))
        until(lambda: tx.rows(BLOCKED_SESSIONS))
        refresh(tx, changed)

    with ThreadPoolExecutor(1) as threads, mock.patch.object(inheritance, "refresh", start_batch_first):
        limits.set(acme, concurrency=2)
    batches[0].result()
