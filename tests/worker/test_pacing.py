"""A worker pauses between the claims of a failing backlog while other tenants are active."""

import asyncio
from pathlib import Path

import pytest
from tests.support.engine_support import make_app, running_worker
from tests.support.waiting import DEADLINE_S, until_async

from redrive import Context, Permanent
from redrive.app import JobSpec
from redrive.worker import engine
from redrive.worker.batch_size import BatchSize
from redrive.worker.settings import WorkerSettings

BACKLOG = 2000


@pytest.mark.slow
def test_new_work_ends_the_pause_of_a_failing_backlog(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pauses: list[None] = []
    should_pause = BatchSize.should_pause.fget  # type: ignore[attr-defined]

    def record_pause(size: BatchSize) -> bool:
        if is_pausing := should_pause(size):
            pauses.append(None)
        return is_pausing

    monkeypatch.setattr(BatchSize, "should_pause", property(record_pause))
    monkeypatch.setattr(engine, "_PACE_S", 2 * DEADLINE_S)
    tenants: list[str] = []
    with make_app(tmp_path, worker=WorkerSettings()) as app:

        @app.handler("call")
        async def call(context: Context, payload: None) -> None:
            tenants.append(context.tenant)
            if context.tenant == "failing":
                raise Permanent

        app.enqueue("call", None, key="first", tenant="healthy")
        app.enqueue_many([JobSpec("call", None, key=n, tenant="failing") for n in range(BACKLOG)])

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: pauses)
                await app.enqueue_async("call", None, key="second", tenant="healthy")
                await until_async(lambda: tenants.count("healthy") == 2)

        asyncio.run(main())
    assert tenants.count("failing") < BACKLOG
