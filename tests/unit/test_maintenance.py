"""Background jobs in virtual time: when they run, what a failure changes, and how they end."""

from __future__ import annotations

import asyncio
import itertools
import logging
import threading
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import pytest
from tests.sim.loop import VirtualLoop, run
from tests.wording import mentions

from redrive.domain.ports import ReapResult
from redrive.errors import LedgerUnavailable
from redrive.ledger.postgres import transact
from redrive.worker.closer import OutcomeWriter
from redrive.worker.failures import backoff
from redrive.worker.maintenance import Maintenance, MaintenanceTask, in_thread
from redrive.worker.reaper import REAP_BATCH, reap


@contextmanager
def virtual() -> Iterator[VirtualLoop]:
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


def test_a_transaction_waits_longer_for_each_failure_up_to_a_cap_and_never_as_long_as_another() -> None:
    longest = [max(transact.backoff(failures) for _ in range(200)) for failures in range(1, 12)]
    shortest = [min(transact.backoff(failures) for _ in range(200)) for failures in range(1, 12)]
    assert shortest[0] < longest[0] < shortest[3] < longest[4]
    assert longest[-1] < 1.5
    assert shortest[-1] >= 0.5
    assert all(least * 1.5 < most for least, most in zip(shortest, longest, strict=True)), "they are spread"


def test_a_worker_waits_longer_for_each_failure_up_to_about_five_seconds() -> None:
    waits = [backoff(failures, 0.5) for failures in range(1, 15)]
    assert waits[:4] == sorted(set(waits[:4]))
    assert waits[-1] == max(waits) == 5.0
    assert (backoff(14, 0.0), backoff(14, 1.0)) == (2.5, 7.5)


def test_each_job_runs_at_its_interval_and_soon_after_the_start() -> None:
    ran: dict[str, list[float]] = {"often": [], "rarely": []}

    def note(name: str) -> Callable[[], Awaitable[None]]:
        async def run() -> None:
            ran[name].append(asyncio.get_running_loop().time())

        return run

    with virtual() as loop:
        run(
            loop,
            maintain(
                [MaintenanceTask("often", 10.0, note("often")), MaintenanceTask("rarely", 3600.0, note("rarely"))],
                3661.0,
            ),
        )
    assert ran["often"][:3] == pytest.approx([10, 20, 30], abs=0.01)
    assert ran["rarely"] == pytest.approx([60, 3660], abs=0.01)


def test_a_fleet_is_spread_over_the_interval() -> None:
    first: list[float] = []

    async def job() -> None:
        first.append(asyncio.get_running_loop().time())

    for u in (0.0, 0.3, 0.9):
        with virtual() as loop:
            run(loop, maintain([MaintenanceTask("job", 10.0, job)], 14.5, lambda u=u: u))  # type: ignore[misc]
    assert first == pytest.approx([5, 10, 8, 14], abs=0.01)


def test_an_urgent_job_runs_at_once() -> None:
    ran: list[float] = []

    async def main() -> None:
        urgent = asyncio.Event()

        async def job() -> None:
            ran.append(asyncio.get_running_loop().time())

        asyncio.get_running_loop().call_later(7.0, urgent.set)
        await maintain([MaintenanceTask("job", 10.0, job, urgent=urgent)], 16.9)

    with virtual() as loop:
        run(loop, main())
    assert ran == pytest.approx([7], abs=0.01)


def test_a_failing_job_backs_off_and_says_so_now_and_then(caplog: pytest.LogCaptureFixture) -> None:
    ran: list[float] = []

    async def job() -> None:
        ran.append(asyncio.get_running_loop().time())
        if len(ran) <= 200:
            raise LedgerUnavailable("away")

    with virtual() as loop, caplog.at_level(logging.WARNING, "redrive.worker"):
        run(loop, maintain([MaintenanceTask("sweeping", 1.0, job)], 1000.0))
    waits = [later - sooner for sooner, later in itertools.pairwise(ran)]
    assert waits[0] == pytest.approx(1.0), "never sooner than when it works"
    assert waits[:200] == pytest.approx(sorted(waits[:200]))
    assert waits[199:202] == pytest.approx([5, 1, 1])
    said = [record.getMessage() for record in caplog.records]
    failed = [f"sweeping failed ({times} in a row): away" for times in (1, 10, 100, 200)]
    assert said == [*failed, "sweeping recovered (consecutive failures: 200)"]
    assert not any(record.exc_info for record in caplog.records), "what is expected needs no traceback"


def test_one_worker_of_all_runs_a_job_in_its_turn(caplog: pytest.LogCaptureFixture) -> None:
    asked: list[tuple[str, float]] = []
    ran: list[int] = []

    def take_turn(name: str, seconds: float) -> bool:
        asked.append((name, seconds))
        return len(asked) % 3 == 0

    async def job() -> None:
        ran.append(len(asked))
        if len(ran) == 1:
            raise LedgerUnavailable("away")

    async def main() -> None:
        task = asyncio.create_task(
            Maintenance([MaintenanceTask("sweep", 10.0, job, turn_s=60.0)], lambda: 0.5, take_turn).run()
        )
        await asyncio.sleep(65.0)
        task.cancel()
        await asyncio.wait([task])

    with virtual() as loop:
        run(loop, main())
    assert asked == [("sweep", 60.0)] * 6
    assert ran == [3, 6]
    said = [record.getMessage() for record in caplog.records]
    failure, recovery = said
    assert mentions(failure, "sweep failed", "1", "away")
    assert mentions(recovery, "sweep recovered", "1")


def test_an_unexpected_exception_ends_no_job(caplog: pytest.LogCaptureFixture) -> None:
    ran: list[str] = []

    async def bad() -> None:
        ran.append("bad")
        raise ZeroDivisionError("planted")

    async def good() -> None:
        ran.append("good")

    with virtual() as loop:
        run(loop, maintain([MaintenanceTask("bad", 10.0, bad), MaintenanceTask("good", 10.0, good)], 31.0))
    assert ran == ["bad", "good"] * 3
    assert mentions(caplog.text, "bad failed", "1", "planted")
    assert "Traceback" in caplog.text


def test_a_blocking_job_is_told_to_stop_and_waited_for() -> None:
    began, ended = threading.Event(), threading.Event()

    def job(stop: threading.Event) -> None:
        began.set()
        assert stop.wait(30)
        ended.set()

    async def main() -> None:
        task = asyncio.create_task(Maintenance([MaintenanceTask("job", 0.01, in_thread(job))], lambda: 0.5).run())
        assert await asyncio.to_thread(began.wait, 30)
        task.cancel()
        await asyncio.wait([task])
        assert ended.is_set()

    asyncio.run(main())


def test_a_worker_that_ends_waits_for_the_answer_whose_turn_it_is() -> None:
    asked, answer, told = threading.Event(), threading.Event(), threading.Event()

    def take_turn(name: str, seconds: float) -> bool:
        asked.set()
        assert answer.wait(30)
        told.set()
        return False

    async def job() -> None:
        raise AssertionError("it is another's turn")

    async def main() -> None:
        task = asyncio.create_task(
            Maintenance([MaintenanceTask("job", 0.01, job, turn_s=60.0)], lambda: 0.5, take_turn).run()
        )
        assert await asyncio.to_thread(asked.wait, 30)
        task.cancel()
        asyncio.get_running_loop().call_later(0.05, answer.set)
        await asyncio.wait([task])
        assert told.is_set(), "the ledger would be closed under it"

    try:
        asyncio.run(main())
    finally:
        answer.set()


def test_reaping_goes_on_while_there_is_more() -> None:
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
    told: list[int] = []
    closer = OutcomeWriter(ledger, 1, lambda: None)
    asyncio.run(
        reap(ledger, [("job", 1)], closer, lambda now: now - 2, lambda: 0.5, reaped=lambda _: told.append(ledger.left))
    )
    assert told == [2, 1, 0]
