"""A tenant's rename and the erasure of its archive are put in order, so a hold under the new name is not missed."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psycopg
import pytest
import sqlalchemy as sa
from tests.support.swept_support import POLICY, Swept
from tests.support.waiting import until
from tests.sweeps.archive_support import (
    ARCHIVED,
    add_notes,
    end_undo_period,
    expire,
    run_sweep,
    upkeep,
)

from redrive import Redrive
from redrive.sweeps.archives.archive import Archiver
from redrive.sweeps.archives.erasure import Eraser
from redrive.sweeps.archives.expiring_batch import ExpiringBatch
from redrive.sweeps.archives.expiry import ArchiveExpiry
from redrive.sweeps.archives.requested_erasure import ArchiveErasure

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("sweep-archive-holds")]
RENAME = "UPDATE note SET tenant = '2'"
HOLD = "INSERT INTO hold (id, tenant) VALUES (1, '2')"
FLAG = "UPDATE org SET held = true WHERE id = 2"
ANY_WAITERS = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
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


@pytest.mark.parametrize("is_permanent", [False, True])
def test_another_tenants_hold_waits_for_an_erasure_unless_keys_are_permanent(
    swept: Swept, monkeypatch: Any, is_permanent: bool
) -> None:
    with swept.app(notes={**ARCHIVED, "permanent_tenants": is_permanent}) as app:
        sweep, waits = run_sweep(app), []
        after_first_call(monkeypatch, ExpiringBatch, "held_records", lambda: waits.append(is_blocked(swept, HOLD)))
        assert expire(swept, app, sweep) == []
    assert waits == [not is_permanent]


def test_erasure_waits_for_an_uncommitted_rename_and_hold(swept: Swept) -> None:
    with swept.app(notes={**ARCHIVED, "permanent_tenants": False}) as app, ThreadPoolExecutor(1) as pool:
        sweep = run_sweep(app)
        end_undo_period(swept)
        with swept.engine.begin() as db:
            db.exec_driver_sql(f"{RENAME}; {HOLD}")
            erasing = pool.submit(upkeep, app)
            until(lambda: erasing.done() or db.scalar(WAITERS))
        erasing.result()
        assert expire(swept, app, sweep) == ["1"]


def test_move_between_the_claim_and_the_erasure_of_a_batch_keeps_it(
    swept: Swept, app: Redrive, monkeypatch: Any
) -> None:
    sweep = run_sweep(app)
    swept.do(RENAME, HOLD)
    after_first_call(monkeypatch, ArchiveExpiry, "_claim", lambda: app.sweeps.move_tenant(1, 2, reason="moved"))
    assert expire(swept, app, sweep) == ["2"]


def test_erasure_skips_a_batch_that_moves_after_it_was_listed(swept: Swept, app: Redrive, monkeypatch: Any) -> None:
    run_sweep(app)
    swept.do(RENAME)
    after_first_call(monkeypatch, ArchiveErasure, "_list_batches", lambda: app.sweeps.move_tenant(1, 2, reason="moved"))
    assert app.sweeps.erase("1", reason="request").erased == 0


@pytest.mark.parametrize(
    ("owner", "method", "moved"), [(Archiver, "finish", {"notes": 1}), (Eraser, "expire", {})], ids=["sweep", "expiry"]
)
def test_move_waits_for_the_lock_of_a_running_batch(
    swept: Swept, app: Redrive, monkeypatch: Any, owner: type, method: str, moved: dict[str, int]
) -> None:
    moves = []

    def has_waiters() -> bool:
        with swept.engine.begin() as db:
            return bool(db.exec_driver_sql(ANY_WAITERS).scalar())

    def start_move() -> None:
        moves.append(pool.submit(app.sweeps.move_tenant, 1, 2, reason="moved"))
        until(lambda: moves[0].done() or has_waiters())

    after_first_call(monkeypatch, owner, method, start_move)
    with ThreadPoolExecutor(1) as pool:
        sweep = run_sweep(app)
        if owner is Eraser:
            swept.do(RENAME)
            expire(swept, app, sweep)
    assert moves[0].result().records == moved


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
        app.sweeps.move_tenant(1, 2, reason="moved")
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
    assert expire(swept, *merged) == ["2"]
