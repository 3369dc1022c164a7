"""Archiving under concurrent changes, and erasure by a worker that keeps running."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from tests.support.duties import hurry_duties
from tests.support.swept_support import Swept
from tests.support.waiting import until
from tests.sweeps.archive_support import ARCHIVED, AT, add_notes, end_undo_period, run_sweep

BLOCKED_BY_ME = sa.text(
    "SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"
)


@pytest.mark.slow
def test_batch_waiting_on_an_update_respects_the_new_legal_hold_and_archives_new_values(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    add_notes(swept, 1, 2)
    swept.do("ALTER TABLE note ADD COLUMN frozen BOOLEAN, ADD COLUMN body TEXT")
    with swept.app(notes={**ARCHIVED, "holds": {"column": "frozen"}}) as app, ThreadPoolExecutor(1) as pool:
        sweep = app.sweeps.run("notes", AT).id
        with swept.engine.begin() as db:
            db.exec_driver_sql("UPDATE note SET frozen = id = 1, body = 'latest'")
            worker = pool.submit(app.run, until_idle=True)  # retries after a lock timeout
            until(lambda: worker.done() or db.scalar(BLOCKED_BY_ME))
        worker.result()
        assert [(row["record"], row["row"]["body"]) for row in app.sweeps.export(sweep)] == [("2", "latest")]
    assert swept.notes() == [1]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_running_worker_erases_expired_archives_even_if_the_policy_has_no_schedule(
    swept: Swept, monkeypatch: pytest.MonkeyPatch
) -> None:
    hurry_duties(monkeypatch)
    swept.make()
    add_notes(swept, 1)
    with swept.app(notes=ARCHIVED) as app:
        run_sweep(app)
        end_undo_period(swept)

        async def work_until_erased() -> None:
            stop = asyncio.Event()
            worker = asyncio.create_task(app.work(stop=stop))
            await asyncio.to_thread(until, lambda: worker.done() or not swept.count("redrive_archive_part"))
            stop.set()
            await worker

        asyncio.run(work_until_erased())
    assert swept.count("redrive_archive_part") == 0
