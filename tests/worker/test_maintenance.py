"""Background jobs of a real worker: each one survives what nobody expected."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import make_app, running_worker, until

from redrive import Context
from redrive.ledger.sqlite.ledger import SqliteLedger
from redrive.runtime import runner
from redrive.worker.maintenance import Maintenance, MaintenanceTask

JOBS = {
    "reaping",
    "reporting statistics",
    "cleaning up pauses and limits",
    "checking disabled destinations",
    "reconciling held deliveries",
    "enqueuing batch callbacks",
    "running replays",
    "counting failures",
    "retention",
    "scheduling",
    "running tenants' schedules",
    "advancing locks and sequences",
    "looking for pools",
}


@pytest.mark.promise("worker-maintenance")
def test_every_worker_maintenance_task_recovers_from_an_unexpected_exception(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    broken = threading.Event()
    names: list[str] = []

    def failing(method: Any) -> Any:
        def call(self: SqliteLedger, *args: Any, **kwargs: Any) -> Any:
            if broken.is_set():
                raise ZeroDivisionError("planted")
            return method(self, *args, **kwargs)

        return call

    class Often(Maintenance):
        def __init__(self, jobs: list[MaintenanceTask], random: Any, take_turn: Any) -> None:
            names.extend(job.name for job in jobs)
            super().__init__(
                [MaintenanceTask(job.name, 0.05, job.run, urgent=job.urgent) for job in jobs], random, take_turn
            )

    for name in ("overdue", "report", "peek_sync", "read_sync", "transact_sync"):
        monkeypatch.setattr(SqliteLedger, name, failing(getattr(SqliteLedger, name)))
    monkeypatch.setattr(runner, "Maintenance", Often)
    with make_app(tmp_path, retention={"delivered": "1d"}) as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            broken.set()

        app.schedule("nightly", cron="@daily")(lambda context, job: None)
        app.enqueue("job", key=1)

        async def main() -> None:
            async with running_worker(app):
                await until(
                    lambda: names and all(f"{name} failed (1 in a row): planted" in caplog.text for name in names)
                )
                broken.clear()
                await until(lambda: all(f"{name} recovered" in caplog.text for name in names))

        asyncio.run(main())
    assert set(names) == JOBS
