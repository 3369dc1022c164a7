"""Locks between workers, tested by starting a second call while the first call's transaction is about to commit."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from typing import Any, TypeVar

import pytest
from tests.support.reads_support import ROUTES, LedgerHarness
from tests.support.waiting import until

from redrive.domain.delivery import Disposition, NewDelivery
from redrive.domain.gates import Gate, GateKind
from redrive.domain.schedule import Schedule
from redrive.domain.units import MINUTE
from redrive.ledger.lifecycle.reap import reap
from redrive.ledger.tx import Tx
from redrive.operations.pausing import Pausing
from redrive.scheduling.definition import build
from redrive.scheduling.scheduler import Scheduler

pytestmark = [pytest.mark.slow, pytest.mark.critical]

First = TypeVar("First")
Second = TypeVar("Second")
BLOCKED_SESSIONS = "SELECT 1 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"


@pytest.fixture
def harness(database: str) -> Iterator[LedgerHarness]:
    with closing(LedgerHarness(f"{database}?notify=off")) as harness:
        yield harness


def overlap(harness: LedgerHarness, first: Callable[[], First], second: Callable[[], Second]) -> tuple[First, Second]:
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
