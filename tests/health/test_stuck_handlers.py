"""A handler that outlives its timeout is reported, and no worker starts a retry beside it."""

import asyncio
import contextlib
import threading
from pathlib import Path
from typing import Any

import pytest
from tests.support.duties import hurry_duties
from tests.support.engine_support import FAST, running_worker
from tests.support.waiting import NEVER_S, until_async
from tests.support.worker_time import LeaseClock

from redrive import Context, Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import SECOND
from redrive.testing import Clock
from redrive.worker.settings import WorkerSettings


@pytest.mark.slow
@pytest.mark.promise("worker-handler-timeout")
@pytest.mark.parametrize("dialect", ["sqlite", "postgres"])
@pytest.mark.full_except("sqlite")
def test_timed_out_handler_is_not_retried_while_it_is_still_running(
    tmp_path: Path, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, dialect: str
) -> None:
    url = f"sqlite:///{tmp_path}/ledger.db" if dialect == "sqlite" else request.getfixturevalue("database")
    hurry_duties(monkeypatch)
    LeaseClock(monkeypatch)  # for the workers' own view of their leases
    settings, clock = WorkerSettings(slots=2, lease_s=1, poll_s=0.1), Clock()
    release = threading.Event()
    attempts: list[int] = []

    def blocks(context: Context, payload: Any) -> None:
        attempts.append(context.attempt)
        release.wait(NEVER_S)

    async def suppresses(context: Context, payload: Any) -> None:
        attempts.append(context.attempt)
        while not release.is_set():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0.05)

    with Redrive(url, worker=settings, clock=clock) as first, Redrive(url, worker=settings, clock=clock) as second:
        first.init()
        first.limits.set(Gate(GateKind.HANDLER, "blocks"), concurrency=1)
        for function in (blocks, suppresses):
            for app in (first, second):
                app.handler(function.__name__, policy=FAST, timeout=0.1)(function)
            first.enqueue(function.__name__, key=1)
        first.enqueue("blocks", key=2)
        second.handler("marker")(lambda context, payload: None)

        def are_leases_renewed() -> bool:
            leased = [view for view in first.operations.search().items if view.disposition == "leased"]
            return [view.lease_expires_at >= clock() + settings.lease_s * SECOND for view in leased] == [True, True]

        def has_retried() -> bool:
            clock.advance("1ms")
            return 2 in attempts

        async def main() -> None:
            async with running_worker(first), running_worker(second):
                try:
                    await until_async(
                        lambda: first.operations.status().stuck_handlers == {"blocks": 1, "suppresses": 1}
                    )
                    for _ in range(2):  # beyond the end of the first leases
                        clock.advance(0.6 * settings.lease_s)
                        await until_async(are_leases_renewed)
                    marker = second.enqueue("marker", key=1).delivery_id
                    await until_async(lambda: second.operations.show(marker).disposition == "delivered")
                    assert attempts == [1, 1]
                finally:
                    release.set()
                await until_async(lambda: has_retried() and not first.operations.status().stuck_handlers)

        asyncio.run(main())
