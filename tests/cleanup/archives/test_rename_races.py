"""A tenant's rename and the erasure of its archive are put in order, so a hold under the new name is not missed."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psycopg
import pytest
import sqlalchemy as sa
from tests.cleanup.archive_support import (
    ARCHIVED,
    add_notes,
    blocked,
    end_undo_period,
    expire,
    role_url,
    run_sweep,
    upkeep,
)
from tests.support.swept_support import POLICY, Swept
from tests.support.waiting import until

from redrive import Redrive
from redrive.cleanup.archives.erasure import Eraser
from redrive.cleanup.archives.expiring_batch import ExpiringBatch

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("sweep-archive-holds")]
RENAME = "UPDATE note SET tenant = '2'"
HOLD = "INSERT INTO hold (id, tenant) VALUES (1, '2')"
FLAG = "UPDATE org SET held = true WHERE id = 2"
WAITERS = sa.text("SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))")


@pytest.fixture
def swept(swept_postgres: Swept) -> Swept:
    """Give tenant 1 an expired note and two live ones."""
    swept_postgres.make(tenant="INTEGER")
    add_notes(swept_postgres, 1, tenant="1")
    swept_postgres.do("INSERT INTO note VALUES (100, 1, '2999-01-01'), (101, 1, '2999-01-01')")
    return swept_postgres


@pytest.fixture
def app(swept: Swept) -> Iterator[Redrive]:
    with swept.app(notes=ARCHIVED) as app:
        yield app


def after_first_call(monkeypatch: Any, owner: type, method: str, action: Callable[[], object]) -> None:
    original, actions = getattr(owner, method), [action]

    def call(*args: Any, **options: Any) -> Any:
        result = original(*args, **options)
        if actions:
            actions.pop()()
        return result

    monkeypatch.setattr(owner, method, call)


def is_blocked(swept: Swept, statement: str) -> bool:
    with psycopg.connect(swept.url, options="-c lock_timeout=1ms", autocommit=True) as db:
        try:
            db.execute(statement)
        except psycopg.errors.LockNotAvailable:
            return True
    return False


def test_rename_and_hold_that_commit_during_an_erasure_keep_the_archive(
    swept: Swept, app: Redrive, monkeypatch: Any
) -> None:
    sweep = run_sweep(app)
    after_first_call(monkeypatch, ExpiringBatch, "held_records", lambda: swept.do(RENAME, HOLD))
    report = app.sweeps.erase("1", reason="request")
    assert (report.erased, len(report.problems)) == (0, 1)
    assert expire(swept, app, sweep) == ["1"]
    swept.do("DELETE FROM hold")
    assert expire(swept, app, sweep) == []


def test_role_that_cannot_lock_rows_notices_a_rename_too(swept: Swept, app: Redrive, monkeypatch: Any) -> None:
    sweep = run_sweep(app)
    grants = "SELECT, DELETE ON note", "SELECT ON hold", "ALL ON ALL TABLES IN SCHEMA redrive_cleanup"
    after_first_call(monkeypatch, ExpiringBatch, "held_records", lambda: swept.do(RENAME, HOLD))
    with (
        role_url(swept, *grants) as url,
        Redrive(swept.ledger, cleanup={"notes": {**ARCHIVED, "database": url}}) as worker,
    ):
        assert expire(swept, worker, sweep) == ["1"]
        assert swept.count("hold") == 1
        swept.do("DELETE FROM hold")
        assert expire(swept, worker, sweep) == []


def test_uncommitted_rename_postpones_only_its_own_tenants_expiry(swept: Swept, app: Redrive) -> None:
    add_notes(swept, 3, tenant="3")
    sweep = run_sweep(app)
    end_undo_period(swept)
    swept.do("UPDATE redrive_archive SET erase_at = 2 WHERE tenant = '3'")
    with swept.engine.begin() as db:
        db.exec_driver_sql(f"{RENAME}; {HOLD}")
        upkeep(app)
        assert db.exec_driver_sql("SELECT tenant FROM redrive_archive WHERE records > 0").scalars().all() == ["1"]
    assert expire(swept, app, sweep) == ["1"]


def test_burst_worker_exits_and_reports_an_expiry_that_a_transaction_postpones(swept: Swept, app: Redrive) -> None:
    run_sweep(app)
    end_undo_period(swept)
    with swept.engine.begin() as db:
        db.exec_driver_sql(RENAME)
        app.run(burst=True)
        assert blocked(app, "erasure_overdue") == [1]


def test_transaction_on_a_new_row_with_a_sampled_key_does_not_delay_expiry(swept: Swept, app: Redrive) -> None:
    sweep = run_sweep(app)
    swept.do("DELETE FROM note", "INSERT INTO note VALUES (100, 2, '2999-01-02')")
    with swept.engine.begin() as db:
        db.exec_driver_sql("UPDATE note SET at = at")
        assert expire(swept, app, sweep) == []


def test_rows_are_locked_only_from_the_end_of_an_erasure(swept: Swept, app: Redrive, monkeypatch: Any) -> None:
    sweep, waits = run_sweep(app), []
    for owner, method in ((ExpiringBatch, "held_records"), (Eraser, "erase")):
        after_first_call(monkeypatch, owner, method, lambda: waits.append(is_blocked(swept, "UPDATE note SET at = at")))
    assert expire(swept, app, sweep) == []
    assert waits == [False, True]


def test_transaction_on_one_sampled_row_does_not_delay_expiry(swept: Swept, app: Redrive) -> None:
    sweep = run_sweep(app)
    with swept.engine.begin() as db:
        db.exec_driver_sql("UPDATE note SET at = at WHERE id = 100")
        assert expire(swept, app, sweep) == []


@pytest.fixture
def merged(swept: Swept) -> Iterator[tuple[Redrive, str]]:
    """Merge tenant 1 into tenant 2 after a sweep. Each has a row with a hold flag."""
    swept.do(
        "CREATE TABLE org (id INTEGER PRIMARY KEY, at TIMESTAMPTZ NOT NULL DEFAULT '2999-01-01', held BOOLEAN)",
        "INSERT INTO org (id) VALUES (1), (2)",
        "ALTER TABLE note ADD FOREIGN KEY (tenant) REFERENCES org",
    )
    orgs = {**POLICY, "table": "org", "tenant": "id", "enabled": False, "holds": {"column": "held"}}
    with swept.app(notes=ARCHIVED, orgs=orgs) as app:
        sweep = run_sweep(app)
        swept.do(RENAME)
        yield app, sweep


def test_flag_on_the_tenant_after_a_merge_waits_for_the_erasure(
    swept: Swept, merged: tuple[Redrive, str], monkeypatch: Any
) -> None:
    waits = []
    after_first_call(monkeypatch, ExpiringBatch, "held_records", lambda: waits.append(is_blocked(swept, FLAG)))
    assert expire(swept, *merged) == []
    assert waits == [True]


def test_erasure_locks_no_owner_while_it_waits_for_a_hold_under_the_new_name(
    swept: Swept, merged: tuple[Redrive, str]
) -> None:
    end_undo_period(swept)
    with ThreadPoolExecutor(1) as pool:
        with swept.engine.begin() as db:
            db.exec_driver_sql(HOLD)
            erasing = pool.submit(upkeep, merged[0])
            until(lambda: erasing.done() or db.scalar(WAITERS))
            assert not is_blocked(swept, "UPDATE org SET at = at")
        erasing.result()
    assert expire(swept, *merged) == ["1"]
