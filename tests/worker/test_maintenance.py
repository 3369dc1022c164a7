"""Background jobs of a real worker: each one survives what nobody expected."""

import asyncio
import threading
from pathlib import Path
from typing import Any

import pytest
from tests.support.duties import hurry_duties
from tests.support.engine_support import make_app, running_worker
from tests.support.waiting import until_async

from redrive import Context
from redrive.ledger.sqlite.ledger import SqliteLedger
from redrive.ledger.stats.duties import DutyKind

DUTIES = {kind.label for kind in set(DutyKind) - {DutyKind.IMPORTS, DutyKind.SILENT_TASKS, DutyKind.ARCHIVES}}


@pytest.mark.slow
@pytest.mark.promise("worker-maintenance")
def test_every_worker_maintenance_task_recovers_from_an_unexpected_exception(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    broken = threading.Event()

    def failing(method: Any) -> Any:
        def call(self: SqliteLedger, *args: Any, **kwargs: Any) -> Any:
            if broken.is_set():
                raise ZeroDivisionError("planted")
            return method(self, *args, **kwargs)

        return call

    for name in ("overdue", "report", "peek_sync", "read_sync", "transact_sync"):
        monkeypatch.setattr(SqliteLedger, name, failing(getattr(SqliteLedger, name)))
    hurry_duties(monkeypatch)
    with make_app(tmp_path, retention={"delivered": "1d"}, alerts="job") as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            broken.set()

        app.schedule("nightly", cron="@daily")(lambda context, job: None)
        app.enqueue("job", key=1)

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: all(f"{name} failed (1 in a row): planted" in caplog.text for name in DUTIES))
                broken.clear()
                await until_async(lambda: all(f"{name} recovered" in caplog.text for name in DUTIES))

        asyncio.run(main())
