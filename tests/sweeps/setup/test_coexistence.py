"""Sweeps share a worker and a database with the application without disrupting it."""

import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.cleanup_rig import Shop
from tests.support.waiting import DEADLINE_S, NEVER_S, until
from tests.sweeps.race_rig import NOTES, shop

from redrive import Redrive
from redrive.sweeps.database.guard import share_guard
from redrive.sweeps.deletion.cleaner import next_size

__all__ = ["shop"]


def delete(shop: Shop, db: sa.Connection, keys: Any) -> None:
    db.execute(sa.delete(shop.note).where(shop.note.c.id.in_(list(map(int, keys)))))


def guard_locks(shop: Shop, *, granted: bool) -> int:
    query = sa.text(
        "SELECT count(*) FROM pg_locks JOIN pg_database ON oid = database"
        " WHERE datname = current_database() AND locktype = 'advisory' AND granted = :granted"
        " AND objid::bigint = hashtextextended('redrive tenant acme', 0) & 4294967295"
    )
    with shop.engine.connect() as db:
        return int(db.scalar(query, {"granted": granted}))


@pytest.mark.parametrize(
    ("per_call_s", "per_row_s", "settled"), [(0, 0.00001, 5000), (0, 0.02, 50), (0.5, 0, 50), (0, 0.5, 4), (0, 30, 1)]
)
def test_adaptive_batch_size_converges_without_overshooting(per_call_s: float, per_row_s: float, settled: int) -> None:
    size = 10
    for _ in range(12):
        size = next_size(size, per_call_s + size * per_row_s, 5000)
        assert size <= settled
    assert size == settled


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("sweep-function")
def test_custom_delete_function_runs_without_an_idle_timeout_that_would_release_its_lock(shop: Shop) -> None:
    calls = []

    def remove(db: sa.Connection, keys: Any) -> None:
        idle_timeout = db.scalar(sa.text("SHOW idle_in_transaction_session_timeout"))
        with suppress(sa.exc.OperationalError):
            db.execute(sa.text("LOCK TABLE attachment"))  # exceeds the lock timeout
        calls.append((len(keys), idle_timeout, guard_locks(shop, granted=True)))

    shop.add("acme", 200, 100)
    shop.do("CREATE TABLE attachment ()")
    with Redrive(shop.url, cleanup={"notes": {**NOTES, "function": remove}}) as app, shop.engine.begin() as blocker:
        app.sweeps.run("notes")
        blocker.execute(sa.text("LOCK TABLE attachment"))
        app.run(burst=True)
    assert calls[0] == (10, "0", 1)
    assert len(shop.notes()) == 100


@pytest.mark.promise("sweep-gives-way")
@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.alone
def test_sweep_batch_times_out_rather_than_deadlock_with_a_new_legal_hold(shop: Shop) -> None:
    (note,) = shop.add("acme", 200)
    with Redrive(shop.url, cleanup={"notes": NOTES}) as app, ThreadPoolExecutor() as pool:
        with shop.engine.begin() as application:
            application.execute(sa.select(shop.note).with_for_update())
            with app.cleanup_policies._target("notes").write_transaction(lock_ms=900) as batch:
                share_guard(batch, "notes", "acme")
                hold = pool.submit(application.execute, sa.insert(shop.hold).values(tenant_id="acme", note_id=note))
                until(lambda: guard_locks(shop, granted=False))
                time.sleep(0.3)  # the hold's deadlock check, after 1 s, now falls within the batch's wait
                with pytest.raises(sa.exc.OperationalError, match="lock timeout"):
                    delete(shop, batch, [note])
            hold.result()
        app.sweeps.run("notes")
        app.run(burst=True)
    assert shop.notes() == {note}


@pytest.mark.promise("sweep-gives-way")
@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.full_except("archive")
@pytest.mark.parametrize("options", [{}, {"archive": "30d"}], ids=["delete", "archive"])
def test_worker_that_freezes_in_a_batch_loses_its_locks(shop: Shop, options: dict[str, str]) -> None:
    (note,) = shop.add("acme", 200)
    updated = []

    def freeze(_db, _cursor, statement, *_) -> None:
        """Keep the batch idle, with the row locked, until the application has renewed that row."""
        if re.search(r"DELETE FROM \S*note\b", statement) and not updated:
            with shop.engine.begin() as application:
                application.execute(sa.text(f"SET LOCAL lock_timeout = '{DEADLINE_S}s'"))
                updated.append(application.execute(sa.update(shop.note).values(created_at=sa.func.now())).rowcount)

    with Redrive(shop.url, cleanup={"notes": {**NOTES, **options}}) as app:
        app.sweeps.install()
        app.sweeps.run("notes")
        sa.event.listen(app.cleanup_policies._target("notes")._engine, "after_cursor_execute", freeze)
        app.run(burst=True)
    assert updated == [1]
    assert shop.notes() == {note}


@pytest.mark.promise("sweep-gives-way")
@pytest.mark.full
def test_other_jobs_still_start_while_a_slow_sweep_is_running(shop: Shop) -> None:
    started, job_ran, release = list[Any](), threading.Event(), threading.Event()

    def remove(db: sa.Connection, keys: Any) -> None:
        started.append(keys)
        release.wait(NEVER_S)
        delete(shop, db, keys)

    shop.add_tenants([f"t{n}" for n in range(20)], 200)
    with Redrive(shop.url, cleanup={"notes": {**NOTES, "function": remove}}) as app, ThreadPoolExecutor() as pool:
        app.handler("report")(lambda context, job: job_ran.set())
        app.sweeps.run("notes")
        worker = pool.submit(app.run, burst=True)
        try:
            until(lambda: len(started) >= 12)
            app.enqueue("report", {}, key="today")
            assert job_ran.wait(DEADLINE_S)
            assert len(started) == 12
        finally:
            release.set()
        worker.result()
    assert shop.notes() == set()
