"""Deleting an account delays another account's holds only if they could protect one of its rows."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import psycopg
import pytest
import sqlalchemy as sa
from tests.support.swept_support import POLICY, Swept
from tests.support.waiting import until
from tests.sweeps.archive_support import end_undo_period, run_sweep, upkeep

from redrive import Redrive
from redrive.errors import ConfigError
from redrive.sweeps.database.ddl import Ddl
from redrive.sweeps.deletion.batch import process_batch
from redrive.sweeps.policies.policy import Holds
from redrive.sweeps.setup.installation import SchemaChange
from redrive.sweeps.setup.triggers import TriggerChanges

pytestmark = [pytest.mark.slow, pytest.mark.promise("sweep-never-overtakes-a-hold")]

NOTES = {
    **POLICY,
    "tenant": "account",
    "holds": {"table": "hold", "object": "note", "tenant": "account"},
    "children": [{"table": "line", "column": "note"}],
}
ACCOUNTS = {
    **POLICY,
    "table": "account",
    "tenant": "id",
    "holds": {"table": "hold", "object": "account"},
    "delete_unexpired": ["note"],
    "children": [{"table": "line", "column": "account"}, {"table": "note", "column": "account"}],
}
SHARED_LINE = "INSERT INTO line VALUES (3, 1, 2)"
"""A line of account 1 that inherits the holds on a note of account 2."""
OTHER_HOLD = "INSERT INTO hold VALUES (2, 2)"


@pytest.fixture
def swept(swept_postgres: Swept) -> Swept:
    swept_postgres.do("""
        CREATE TABLE account (id integer PRIMARY KEY, at timestamptz);
        CREATE TABLE note (id integer PRIMARY KEY, account integer, at timestamptz);
        CREATE TABLE line (id integer PRIMARY KEY, account integer, note integer);
        CREATE TABLE hold (account integer, note integer);
        INSERT INTO account VALUES (1, '2020-01-01'), (2, NULL);
        INSERT INTO note VALUES (1, 1), (2, 2), (3, NULL);
        INSERT INTO line VALUES (1, 1, 1), (2, 2, 2)""")
    return swept_postgres


@pytest.fixture
def app(swept: Swept) -> Iterator[Redrive]:
    with swept.app(accounts=ACCOUNTS, notes=NOTES) as app:
        app.sweeps.run("accounts")
        yield app


@contextmanager
def open_batch(app: Redrive, before_statement: Callable[[str], object] = len, lock_ms: int = 30_000) -> Iterator[int]:
    """Run a batch, and yield the number of deleted accounts before it commits."""
    target = app.cleanup_policies._target("accounts")
    rows = target.rows(app.sweeps.policy("accounts"))
    with target.write_transaction(lock_ms=lock_ms, idle_ms=60_000) as db:
        delivery = db.scalar(sa.text("SELECT delivery FROM redrive_partition"))
        sa.event.listen(db, "before_cursor_execute", lambda _db, _cursor, sql, *_: before_statement(sql))
        yield process_batch(db, rows, rows.policy, delivery, 1, 10, lambda: 7).deleted


def run_batch(app: Redrive, before_statement: Callable[[str], object] = len, lock_ms: int = 30_000) -> int:
    with open_batch(app, before_statement, lock_ms) as deleted:
        return deleted


def once_before(prefix: str, action: Callable[[], object]) -> Callable[[str], object]:
    pending = [action]
    return lambda sql: pending and sql.startswith(prefix) and pending.pop()()


def must_wait(swept: Swept, sql: str) -> bool:
    with psycopg.connect(swept.url, options="-c lock_timeout=50") as writer:
        try:
            writer.execute(sql)
        except psycopg.errors.LockNotAvailable:
            return True
        writer.rollback()
        return False


def await_lock_request(swept: Swept) -> None:
    query = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'"
    with psycopg.connect(swept.url, autocommit=True) as observer:
        until(lambda: observer.execute(query).fetchone())


@pytest.mark.critical
def test_batch_and_holds_of_another_account_do_not_wait_for_each_other(swept: Swept, app: Redrive) -> None:
    with psycopg.connect(swept.url) as writer:
        with open_batch(app) as deleted:
            assert deleted == 1
            assert not must_wait(swept, OTHER_HOLD)
            assert must_wait(swept, "INSERT INTO hold VALUES (1, 1)")
            assert must_wait(swept, "INSERT INTO hold VALUES (NULL, 1)")
        swept.do("INSERT INTO account VALUES (1, '2020-01-01')", "UPDATE redrive_partition SET result = NULL")
        writer.execute(OTHER_HOLD)
        assert run_batch(app, lock_ms=50) == 1


@pytest.mark.parametrize("note", [2, 3], ids=["other_tenant", "no_tenant"])
@pytest.mark.parametrize("moment", ["SELECT", "SAVEPOINT", "DELETE"])
@pytest.mark.full_except("SELECT-no_tenant", "DELETE-other_tenant")
def test_account_with_a_foreign_owner_is_deleted_while_all_holds_wait(
    swept: Swept, app: Redrive, moment: str, note: int
) -> None:
    add_line = once_before(moment, lambda: swept.do(f"INSERT INTO line VALUES (3, 1, {note})"))
    with open_batch(app, add_line) as deleted:
        assert deleted == 1
        assert must_wait(swept, f"INSERT INTO hold VALUES (2, {note})")
    assert swept.notes("line") == [2]


@pytest.mark.parametrize("moment", ["SELECT", "SAVEPOINT", "DELETE"])
@pytest.mark.full_except("SAVEPOINT")
def test_uncommitted_hold_on_a_foreign_owner_keeps_the_account(swept: Swept, app: Redrive, moment: str) -> None:
    with ThreadPoolExecutor() as pool, psycopg.connect(swept.url) as writer:
        writer.execute(OTHER_HOLD)
        batch = pool.submit(run_batch, app, once_before(moment, lambda: swept.do(SHARED_LINE)))
        await_lock_request(swept)
    assert batch.result() == 0
    assert swept.notes("line") == [1, 2, 3]


@pytest.mark.full
def test_batch_does_not_queue_behind_a_hold_that_waits_for_it(swept: Swept, app: Redrive) -> None:
    swept.do(SHARED_LINE)
    with ThreadPoolExecutor() as pool:

        def start_hold() -> None:
            pool.submit(swept.do, OTHER_HOLD)
            await_lock_request(swept)

        assert run_batch(app, once_before("SAVEPOINT", start_hold), lock_ms=50) == 1
    assert swept.count("hold") == 1


@pytest.mark.parametrize("suffix", ["account", "~any"])
@pytest.mark.full_except("~any")
def test_batch_needs_both_triggers_or_the_one_for_every_tenant(swept: Swept, app: Redrive, suffix: str) -> None:
    swept.do(f'DROP TRIGGER "redrive_hold_placed_{suffix}" ON hold')
    with pytest.raises(ConfigError):
        run_batch(app)
    with app.cleanup_policies._target("accounts").write_transaction() as db:
        triggers = TriggerChanges(db, Ddl(db))
        triggers.require([Holds("hold"), Holds("hold", tenant="account")])
        SchemaChange(list(triggers.statements())).apply(db)
    with open_batch(app) as deleted:
        assert deleted == 1
        assert must_wait(swept, OTHER_HOLD)


@pytest.mark.full
def test_hold_that_names_the_account_in_another_notation_waits(swept: Swept) -> None:
    swept.do("ALTER TABLE hold ALTER account TYPE text")
    with swept.app(accounts=ACCOUNTS, notes=NOTES) as app:
        app.sweeps.run("accounts")
        with open_batch(app):
            assert must_wait(swept, "INSERT INTO hold VALUES ('001', NULL)")


@pytest.mark.parametrize("change", ["SELECT 1", "DROP TABLE line"], ids=["live", "dropped"])
@pytest.mark.full_except("live")
def test_holds_of_every_account_wait_for_the_erasure_of_an_archive(swept: Swept, change: str) -> None:
    swept.do(SHARED_LINE)
    accounts, notes, waits = {**ACCOUNTS, "archive": "1d"}, dict(NOTES), []
    with swept.app(accounts=accounts, notes=notes) as app:
        run_sweep(app, "accounts")
    swept.do(change)
    if change.startswith("DROP"):
        accounts["children"], notes["children"] = [{"table": "note", "column": "account"}], []

    def try_hold(_db: Any, _cursor: Any, sql: str, *_: Any) -> None:
        if "DELETE FROM redrive_archive_" in sql and not waits:
            waits.append(must_wait(swept, OTHER_HOLD))

    with swept.app(accounts=accounts, notes=notes) as app:
        end_undo_period(swept)
        sa.event.listen(sa.Engine, "before_cursor_execute", try_hold)
        try:
            upkeep(app)
        finally:
            sa.event.remove(sa.Engine, "before_cursor_execute", try_hold)
    assert waits == [True]
    assert swept.count("redrive_archive_row") == 0
