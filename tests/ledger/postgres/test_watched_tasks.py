"""The listener's thread checks for the work of frequent tasks, which sleep until there is some."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress

import pytest
from tests.support.services.proxy import Proxy
from tests.support.waiting import DEADLINE_S, until_async

from redrive import Redrive
from redrive.errors import LedgerBusy
from redrive.ledger.postgres import polling
from redrive.worker import maintenance
from redrive.worker.maintenance import Maintenance, MaintenanceTask

pytestmark = [pytest.mark.slow, pytest.mark.promise("worker-idle")]

INTERVAL_S = 0.02


@pytest.fixture
def proxy(database: str) -> Iterator[Proxy]:
    with Proxy.start(database) as started:
        yield started


@pytest.mark.parametrize("cause", ["work", "error", "lost listener"])
def test_watched_task_sleeps_until_it_has_a_cause_to_run(
    cause: str, database: str, proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(polling, "LISTENING_POLL_INTERVAL_S", INTERVAL_S)
    monkeypatch.setattr(maintenance, "_WATCHED_INTERVAL_S", 2 * DEADLINE_S)
    checks = runs = 0
    current_cause = None

    def has_work() -> bool:
        nonlocal checks
        checks += 1
        if current_cause == "error":
            raise LedgerBusy("the table is locked")
        return current_cause == "work"

    async def count_run() -> None:
        nonlocal runs
        runs += 1

    async def main(app: Redrive) -> None:
        nonlocal current_cause
        await until_async(lambda: app.ledger._notifier.listening)
        task = MaintenanceTask("counting", INTERVAL_S, count_run, has_work=has_work, watch=app.ledger.watch_work)
        running = asyncio.create_task(Maintenance([task], lambda: 0.5).run())
        await until_async(lambda: checks >= 5)
        assert runs == 1
        current_cause = cause
        if cause == "lost listener":
            proxy.refuse(True)
            proxy.cut_all()
        await until_async(lambda: runs >= 3)
        running.cancel()
        with suppress(asyncio.CancelledError):
            await running

    with Redrive(proxy.url_of(database)) as app:
        app.init()
        app.ledger.subscribe(lambda: None)
        asyncio.run(main(app))
