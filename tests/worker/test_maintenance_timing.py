"""Background jobs in virtual time: when they run, what a failure changes, and how they end."""

import asyncio
import itertools
import logging
import threading
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

import pytest
from tests.support.virtual_time import VirtualLoop, run
from tests.support.waiting import DEADLINE_S
from tests.support.wording import mentions

from redrive.domain.ports import ReapResult
from redrive.errors import LedgerUnavailable
from redrive.ledger.postgres import transact
from redrive.worker.closer import OutcomeWriter
from redrive.worker.failures import backoff
from redrive.worker.maintenance import DutyResult, Maintenance, MaintenanceTask, in_thread
from redrive.worker.reaper import REAP_BATCH, reap


@contextmanager
def virtual_loop() -> Iterator[VirtualLoop]:
    loop = VirtualLoop(seed=1)
    try:
        yield loop
    finally:
        loop.close()


async def maintain(jobs: Sequence[MaintenanceTask], seconds: float, random: Callable[[], float] = lambda: 0.5) -> None:
    """Run jobs for so long, and end them."""
    task = asyncio.create_task(Maintenance(jobs, random).run())
    await asyncio.sleep(seconds)
    assert not task.done()
    task.cancel()
    await asyncio.wait([task])


def test_transaction_backoff_grows_to_a_cap_with_jitter() -> None:
    longest = [max(transact.backoff(failures) for _ in range(200)) for failures in range(1, 12)]
    shortest = [min(transact.backoff(failures) for _ in range(200)) for failures in range(1, 12)]
    assert shortest[0] < longest[0] < shortest[3] < longest[4]
    assert longest[-1] < 1.5
    assert shortest[-1] >= 0.5
    assert all(low * 1.5 < high for low, high in zip(shortest, longest, strict=True)), "they are spread"


def test_worker_backoff_grows_with_each_failure_up_to_about_five_seconds() -> None:
    waits = [backoff(failures, 0.5) for failures in range(1, 15)]
    assert waits[:4] == sorted(set(waits[:4]))
    assert waits[-1] == max(waits) == 5.0
    assert (backoff(14, 0.0), backoff(14, 1.0)) == (2.5, 7.5)


def test_each_maintenance_task_runs_soon_after_startup_and_then_at_its_interval() -> None:
    run_times: dict[str, list[float]] = {"often": [], "rarely": []}

    def recorder(name: str) -> Callable[[], Awaitable[None]]:
        async def run() -> None:
            run_times[name].append(asyncio.get_running_loop().time())

        return run

    with virtual_loop() as loop:
        run(
            loop,
            maintain(
                [
                    MaintenanceTask("often", 10.0, recorder("often")),
                    MaintenanceTask("rarely", 3600.0, recorder("rarely")),
                ],
                3661.0,
            ),
        )
    assert run_times["often"][:3] == pytest.approx([10, 20, 30], abs=0.01)
    assert run_times["rarely"] == pytest.approx([60, 3660], abs=0.01)


def test_first_run_of_a_maintenance_task_is_jittered_over_its_interval() -> None:
    first: list[float] = []

    async def job() -> None:
        first.append(asyncio.get_running_loop().time())

    for u in (0.0, 0.3, 0.9):
        with virtual_loop() as loop:
            run(loop, maintain([MaintenanceTask("job", 10.0, job)], 14.5, lambda u=u: u))  # type: ignore[misc]
    assert first == pytest.approx([5, 10, 8, 14], abs=0.01)


def test_maintenance_task_runs_at_once_when_its_urgent_event_is_set() -> None:
    run_times: list[float] = []

    async def main() -> None:
        urgent = asyncio.Event()

        async def job() -> None:
            run_times.append(asyncio.get_running_loop().time())

        asyncio.get_running_loop().call_later(7.0, urgent.set)
        await maintain([MaintenanceTask("job", 10.0, job, urgent=urgent)], 16.9)

    with virtual_loop() as loop:
        run(loop, main())
    assert run_times == pytest.approx([7], abs=0.01)


def test_failing_maintenance_task_backs_off_and_logs_only_some_failures(caplog: pytest.LogCaptureFixture) -> None:
    run_times: list[float] = []

    async def job() -> None:
        run_times.append(asyncio.get_running_loop().time())
        if len(run_times) <= 200:
            raise LedgerUnavailable("away")

    with virtual_loop() as loop, caplog.at_level(logging.WARNING, "redrive.worker"):
        run(loop, maintain([MaintenanceTask("sweeping", 1.0, job)], 1000.0))
    waits = [later - sooner for sooner, later in itertools.pairwise(run_times)]
    assert waits[0] == pytest.approx(1.0), "never sooner than when it works"
    assert waits[:200] == pytest.approx(sorted(waits[:200]))
    assert waits[199:202] == pytest.approx([5, 1, 1])
    messages = [record.getMessage() for record in caplog.records]
    failed = [f"sweeping failed ({times} in a row): away" for times in (1, 10, 100, 200)]
    assert messages == [*failed, "sweeping recovered (consecutive failures: 200)"]
    assert not any(record.exc_info for record in caplog.records), "what is expected needs no traceback"


def test_result_of_a_run_sets_the_time_of_the_next_and_no_trigger_shortens_its_rest() -> None:
    results = [DutyResult(again_s=1.0), DutyResult(rest_s=2.0, again_s=3.0), DutyResult(rest_s=4.0), DutyResult()]
    times: list[float] = []
    urgent = asyncio.Event()

    async def job() -> DutyResult:
        times.append(asyncio.get_running_loop().time())
        if len(times) == 3:
            urgent.set()
        return results[min(len(times), 4) - 1]

    with virtual_loop() as loop:
        run(loop, maintain([MaintenanceTask("job", 10.0, job, urgent=urgent)], 35.0))
    assert [at - times[0] for at in times] == pytest.approx([0, 1, 6, 10, 20])


def test_unexpected_exception_does_not_stop_any_maintenance_task(caplog: pytest.LogCaptureFixture) -> None:
    runs: list[str] = []

    async def bad() -> None:
        runs.append("bad")
        raise ZeroDivisionError("planted")

    async def good() -> None:
        runs.append("good")

    with virtual_loop() as loop:
        run(loop, maintain([MaintenanceTask("bad", 10.0, bad), MaintenanceTask("good", 10.0, good)], 31.0))
    assert runs == ["bad", "good"] * 3
    assert mentions(caplog.text, "bad failed", "1", "planted")
    assert "Traceback" in caplog.text


def test_shutdown_signals_a_threaded_maintenance_task_to_stop_and_waits_for_it() -> None:
    started, ended = threading.Event(), threading.Event()

    def job(stop: threading.Event) -> None:
        started.set()
        assert stop.wait(DEADLINE_S)
        ended.set()

    async def main() -> None:
        task = asyncio.create_task(Maintenance([MaintenanceTask("job", 0.01, in_thread(job))], lambda: 0.5).run())
        assert await asyncio.to_thread(started.wait, 30)
        task.cancel()
        await asyncio.wait([task])
        assert ended.is_set()

    asyncio.run(main())


def test_lease_recovery_repeats_until_no_expired_lease_is_left() -> None:
    class Full:
        left = 3

        async def overdue(self) -> bool:
            return self.left > 0

        async def reap(self, limit: int, u: list[float], routes: Any, lost_by: Any) -> ReapResult:
            assert lost_by(7) == 5
            assert (limit, len(u), routes) == (REAP_BATCH, REAP_BATCH, [("job", 1)])
            self.left -= 1
            return ReapResult(0, more=self.left > 0)

    ledger: Any = Full()
    remaining_counts: list[int] = []
    closer = OutcomeWriter(ledger, 1, lambda: None)
    asyncio.run(
        reap(
            ledger,
            [("job", 1)],
            closer,
            lambda now: now - 2,
            lambda: 0.5,
            reaped=lambda _: remaining_counts.append(ledger.left),
        )
    )
    assert remaining_counts == [2, 1, 0]


@pytest.mark.parametrize("fails", [False, True])
def test_loops_stop_although_a_run_loses_its_cancellation(fails):
    async def main():
        started = asyncio.Event()

        async def lose_cancellation():
            started.set()
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            if fails:
                raise ConnectionError
            return DutyResult(rest_s=3600)

        task = asyncio.create_task(Maintenance([MaintenanceTask("job", 0.001, lose_cancellation)], lambda: 0.5).run())
        await started.wait()
        task.cancel()
        await asyncio.wait([task], timeout=10)
        assert task.cancelled()

    asyncio.run(main())
