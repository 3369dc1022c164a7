"""A handler that outlives its timeout is reported, and no worker starts a retry beside it."""

import asyncio
import contextlib
import threading
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import FAST, running_worker, until

from redrive import Context, Redrive
from redrive.domain.gates import Gate, GateKind
from redrive.worker.settings import WorkerSettings


@pytest.mark.promise("worker-handler-timeout")
@pytest.mark.parametrize("dialect", ["sqlite", "postgres"])
@pytest.mark.full_except("sqlite")
def test_timed_out_handler_is_not_retried_while_it_is_still_running(
    tmp_path: Path, request: pytest.FixtureRequest, dialect: str
) -> None:
    url = f"sqlite:///{tmp_path}/ledger.db" if dialect == "sqlite" else request.getfixturevalue("database")
    settings = WorkerSettings(slots=2, lease_s=2, reap_s=0.1, poll_s=0.1)
    release = threading.Event()
    attempts: list[int] = []

    def blocks(context: Context, payload: Any) -> None:
        attempts.append(context.attempt)
        release.wait(60)

    async def suppresses(context: Context, payload: Any) -> None:
        attempts.append(context.attempt)
        while not release.is_set():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0.05)

    with Redrive(url, worker=settings) as first, Redrive(url, worker=settings) as second:
        first.init()
        first.limits.set(Gate(GateKind.HANDLER, "blocks"), concurrency=1)
        for function in (blocks, suppresses):
            for app in (first, second):
                app.handler(function.__name__, policy=FAST, timeout=0.1)(function)
            first.enqueue(function.__name__, key=1)
        first.enqueue("blocks", key=2)

        async def main() -> None:
            async with running_worker(first), running_worker(second):
                try:
                    await until(lambda: first.operations.status().stuck_handlers == {"blocks": 1, "suppresses": 1})
                    await asyncio.sleep(settings.lease_s)
                    assert attempts == [1, 1]
                finally:
                    release.set()
                await until(lambda: 2 in attempts and not first.operations.status().stuck_handlers)

        asyncio.run(main())
