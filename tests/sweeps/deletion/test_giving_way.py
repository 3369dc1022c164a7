"""The application's writes wait only for running batches, and not for a slow row or a frozen worker."""

import os
import struct
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from typing import Any

import psycopg
import pytest
import sqlalchemy as sa
from tests.support.services.postgres import PostgresServer
from tests.support.swept_support import POLICY, Swept
from tests.support.waiting import DEADLINE_S, NEVER_S, until
from tests.sweeps.archive_support import end_undo_period, role_url, run_sweep, upkeep

from redrive import Redrive
from redrive.sweeps.database.guard import share_guard
from redrive.sweeps.deletion import cleaner
from redrive.sweeps.selection import target as target_module
from redrive.sweeps.selection.target import SweptDatabase
from redrive.testing.clock import Clock

pytestmark = [pytest.mark.slow, pytest.mark.critical]
NEVER_MS = int(NEVER_S * 1000)
NOTES = {**POLICY, "holds": False, "triggers": {"on_delete": []}, "not_holds": ["account.on_hold", "plan.on_hold"]}
OWNERS = {
    table: {"table": table, "tenant": False, "age": "at", "keep": "10y", "holds": {"column": "on_hold"}}
    for table in ("plan", "account")
}
WRITES = {
    "update": "UPDATE account SET on_hold = TRUE",
    "delete": "DELETE FROM account",
    "select for update": "SELECT FROM account FOR UPDATE",
    # A session that already has a lock on the row does not queue on its tuple.
    "update after an insert": "INSERT INTO note VALUES (0, 't0', now()); UPDATE account SET notes = 1",
    "hold table": "INSERT INTO hold (tenant) VALUES ('t0')",
}


def create_accounts(swept: Swept, tenants: int, notes: int) -> None:
    """Create one plan, an account for each tenant, and expired notes that the tenants own in turn."""
    swept.do(
        "CREATE TABLE plan (id INTEGER PRIMARY KEY, at TIMESTAMPTZ, on_hold BOOLEAN)",
        "CREATE TABLE account (id TEXT PRIMARY KEY, plan INTEGER REFERENCES plan, at TIMESTAMPTZ, on_hold BOOLEAN,"
        " notes INTEGER DEFAULT 0)",
        "CREATE TABLE note (id INTEGER PRIMARY KEY, tenant TEXT NOT NULL REFERENCES account ON DELETE CASCADE,"
        " at TIMESTAMPTZ)",
        "CREATE INDEX ON note (tenant, at, id)",
        "CREATE TABLE hold (tenant TEXT, note INTEGER)",
        "INSERT INTO plan (id) VALUES (1)",
        f"INSERT INTO account (id, plan) SELECT 't' || n, 1 FROM generate_series(0, {tenants - 1}) AS n",
        f"INSERT INTO note SELECT n, 't' || mod(n, {tenants}), '2020-01-01' FROM generate_series(1, {notes}) AS n",
    )


def on_delete(swept: Swept, body: str, table: str = "note") -> None:
    swept.do(
        f"CREATE FUNCTION on_delete() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {body}; RETURN NULL; END$$",
        f"CREATE TRIGGER on_delete AFTER DELETE ON {table} FOR EACH ROW EXECUTE FUNCTION on_delete()",
    )


def scalar(swept: Swept, query: str) -> Any:
    with swept.engine.connect() as db:
        return db.scalar(sa.text(query))


def sessions(swept: Swept, condition: str) -> int:
    return int(
        scalar(swept, f"SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND {condition}")
    )


def attempts(app: Redrive) -> set[int]:
    return {delivery.attempt for delivery in app.operations.search(limit=100).items}


@pytest.fixture
def target(swept_postgres: Swept) -> Iterator[SweptDatabase]:
    with closing(SweptDatabase(swept_postgres.url, swept_postgres.url)) as database:
        yield database


@pytest.mark.promise("sweep-lets-writers-go-first")
@pytest.mark.parametrize("concurrency", [4, None], ids=["four", "default"])
@pytest.mark.parametrize(("owner", "tenants"), [("account", 1), ("plan", 24)], ids=["own", "shared"])
def test_update_of_an_owner_waits_only_for_the_concurrent_batches(
    swept_postgres: Swept, owner: str, tenants: int, concurrency: int | None
) -> None:
    swept, limits = swept_postgres, {"handler": {"cleanup": {"concurrency": concurrency}}} if concurrency else {}
    create_accounts(swept, tenants, 960)
    on_delete(swept, "PERFORM pg_sleep(0.1 + mod(OLD.id * OLD.id, 7) * 0.05)")  # equal batches would end together
    # Counting in the server leaves no time for batches to commit before or after the wait.
    swept.do(
        "CREATE FUNCTION batches_during_update() RETURNS bigint LANGUAGE plpgsql AS $$"
        " DECLARE before bigint := (SELECT count(*) FROM note);"
        f" BEGIN UPDATE {owner} SET on_hold = FALSE; RETURN before - (SELECT count(*) FROM note); END$$"
    )
    policies = {**OWNERS, "notes": {**NOTES, "batch": 1, "partition": 40}}
    cleanup = {name: {**policy, "database": swept.url} for name, policy in policies.items()}
    with Redrive(swept.ledger, cleanup=cleanup, limits=limits) as app, ThreadPoolExecutor(1) as pool:
        app.init()
        app.sweeps.install()
        sweep, counts = app.sweeps.run("notes").id, []
        worker = pool.submit(app.run, burst=True)
        try:
            for _ in range(5):
                until(
                    lambda: worker.done() or sessions(swept, "wait_event = 'PgSleep' AND backend_xid IS NOT NULL") > 1
                )
                counts.append(scalar(swept, "SELECT batches_during_update()"))
            assert max(counts) <= 2 * (concurrency or 24), counts
            assert not worker.done(), "the sweep ended before the updates"
            assert attempts(app) <= {0, 1}
        finally:
            app.sweeps.cancel(sweep, reason="enough")
        worker.result(DEADLINE_S)


@contextmanager
def waiting_write(swept: Swept, target: SweptDatabase, write: str, next_batch: Callable[[], Any]) -> Iterator[None]:
    """Run the block while a write waits for a batch, and ``next_batch`` for the write. Then let both finish."""
    with ThreadPoolExecutor(2) as pool:
        with target.write_transaction(idle_ms=NEVER_MS) as db:
            share_guard(db, "notes", "t0")
            db.execute(sa.text("SELECT FROM account FOR SHARE"))
            writer = pool.submit(swept.do, write)
            until(lambda: sessions(swept, "wait_event_type = 'Lock'"))
            queued = pool.submit(next_batch)
            until(lambda: queued.done() or sessions(swept, "wait_event = 'PgSleep'"))
            assert not queued.done(), "the next batch overtook the write"
            yield
        writer.result(DEADLINE_S)
        queued.result(DEADLINE_S)


@pytest.mark.promise("sweep-lets-writers-go-first")
@pytest.mark.parametrize("write", WRITES)
def test_batch_queues_behind_a_waiting_write_without_a_lock_or_timeout(
    swept_postgres: Swept, target: SweptDatabase, write: str
) -> None:
    swept, start_times = swept_postgres, []
    create_accounts(swept, 1, 0)

    def next_batch() -> None:
        with target.write_transaction(lock_ms=1, statement_ms=NEVER_MS) as db:
            start_times.append(db.scalar(sa.text("SELECT now()")))

    holds = {"table": "hold", "object": "note", "tenant": "tenant"}
    with swept.app(notes={**NOTES, "holds": holds}), waiting_write(swept, target, WRITES[write], next_batch):
        until(lambda: sessions(swept, "wait_event = 'PgSleep' AND query_start < now() - interval '50 ms'"))
        assert not sessions(swept, "wait_event = 'PgSleep' AND backend_xid IS NOT NULL")
        swept.do("SET LOCAL lock_timeout = 1", "INSERT INTO note VALUES (1, 't0', now())")
        released_at = scalar(swept, "SELECT now()")
    assert start_times[0] > released_at, "a hold that began during the wait would lie in the batch's future"


@pytest.mark.promise("sweep-lets-writers-go-first")
@pytest.mark.parametrize("operation", ["expiry", "erasure", "restore"])
def test_archive_batches_do_not_lock_an_owner_ahead_of_a_waiting_write(
    swept_postgres: Swept, target: SweptDatabase, operation: str
) -> None:
    swept, records = swept_postgres, "SELECT sum(records) FROM redrive_archive"
    create_accounts(swept, 1, 2)
    with swept.app(**OWNERS, notes={**NOTES, "archive": "30d"}) as app:
        sweep = run_sweep(app)
        if operation == "expiry":
            end_undo_period(swept)
        operations = {
            "expiry": lambda: upkeep(app),
            "erasure": lambda: app.sweeps.erase("t0", reason="request"),
            "restore": lambda: app.sweeps.restore(sweep, reason="mistake"),
        }
        with waiting_write(swept, target, WRITES["select for update"], operations[operation]):
            assert scalar(swept, records) == 2
    assert not scalar(swept, records)


@pytest.mark.promise("sweep-lets-writers-go-first")
def test_concurrent_batches_whose_trigger_updates_their_owner_use_no_attempts(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create_accounts(swept, 1, 24)
    on_delete(swept, "PERFORM pg_sleep(0.05); UPDATE account SET notes = notes - 1")
    with swept.app(**OWNERS, notes={**NOTES, "batch": 1, "partition": 3, "lock_timeout": "100ms"}) as app:
        app.sweeps.run("notes")
        app.run(burst=True)
        assert (swept.notes(), attempts(app)) == ([], {1})


def test_write_that_waits_for_a_hung_batchs_lock_does_not_stop_other_batches(
    swept_postgres: Swept, target: SweptDatabase
) -> None:
    swept = swept_postgres
    create_accounts(swept, 1, 0)
    with ThreadPoolExecutor(2) as pool, swept.engine.begin() as hung:
        began_s = hung.scalar(sa.text("SELECT extract(epoch FROM now())::integer - 31"))
        hung.execute(sa.text(f"SELECT pg_advisory_xact_lock_shared(1919247457, {began_s}) FROM account FOR SHARE"))
        pool.submit(swept.do, WRITES["update"])
        until(lambda: sessions(swept, "wait_event_type = 'Lock'"))
        pool.submit(target.write_with_retries, lambda db: None).result(DEADLINE_S)


@pytest.mark.parametrize("revoked", ["SELECT ON pg_locks", "USAGE ON LANGUAGE plpgsql"])
def test_role_that_cannot_inspect_locks_still_writes(
    swept_postgres: Swept, revoked: str, caplog: pytest.LogCaptureFixture
) -> None:
    swept = swept_postgres
    swept.do("CREATE SCHEMA redrive_cleanup", f"REVOKE {revoked} FROM PUBLIC")
    with role_url(swept) as url, closing(SweptDatabase(url, url)) as target, target.write_transaction() as db:
        assert db.scalar(sa.text("SHOW lock_timeout")) == "500ms"
        assert not db.scalar(sa.text("SELECT pg_advisory_unlock(1919247456, 0)")), "the error kept the turn"
    assert [record.levelname for record in caplog.records] == ["WARNING"]


SHORT_TIMEOUT = {"statement_timeout": "1s", "lock_timeout": "100ms"}


def slow_down(swept: Swept, condition: str, table: str = "note") -> None:
    """Make some deletions time out, and count them in the sequence ``timeouts``."""
    swept.do("CREATE SEQUENCE timeouts")
    on_delete(swept, f"IF {condition} THEN PERFORM nextval('timeouts'), pg_sleep({NEVER_S}); END IF", table)


@pytest.mark.promise("sweep-skips-slow-rows")
@pytest.mark.parametrize("shape", ["children", "tree", "rate"])
def test_row_that_exceeds_the_statement_timeout_alone_is_stuck_after_two_waits(
    swept_postgres: Swept, shape: str
) -> None:
    swept, clock = swept_postgres, Clock()
    create_accounts(swept, 1, 20)
    if shape == "tree":  # each pass frees one more parent, and meets the slow row again
        swept.do("ALTER TABLE note ADD parent INTEGER REFERENCES note", "UPDATE note SET parent = id - 1 WHERE id > 17")
        slow_down(swept, "OLD.id = 12")
    else:
        swept.do("CREATE TABLE line (note INTEGER REFERENCES note ON DELETE CASCADE)", "INSERT INTO line VALUES (12)")
        slow_down(swept, "TRUE", "line")
    rate = {"rate": "1/s"} if shape == "rate" else {}  # the search then spans several attempts
    with swept.app(clock, **OWNERS, notes=NOTES | SHORT_TIMEOUT | rate) as app:
        sweep = app.sweeps.run("notes").id
        until(lambda: (app.run(burst=True), clock.advance("5s"), app.sweeps.show(sweep).ended_at)[-1])
        view, (tenant,) = app.sweeps.show(sweep), app.sweeps.tenants(sweep)
        assert (swept.notes(), attempts(app), app.sweeps.verify(sweep).problems) == ([12], {1}, ())
    assert scalar(swept, "SELECT last_value FROM timeouts") <= 2
    assert (view.deleted, view.stuck, view.stuck_by, view.is_complete) == (19, 1, {"statement_timeout": 1}, False)
    assert (tenant.state, tenant.stuck) == ("blocked", 1)
    assert all("raise statement_timeout" in str(problem) for problem in (view.problem, tenant.problem))


@pytest.mark.promise("sweep-skips-slow-rows")
def test_server_on_which_every_row_times_out_fails_the_attempt_instead(
    swept_postgres: Swept, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cleaner, "MAX_TIMEOUTS", 2, raising=False)
    swept, clock = swept_postgres, Clock()
    create_accounts(swept, 1, 20)
    slow_down(swept, "TRUE")
    with swept.app(clock, notes=NOTES | SHORT_TIMEOUT) as app:
        sweep = app.sweeps.run("notes").id
        app.run(burst=True)
        assert (app.sweeps.show(sweep).open, scalar(swept, "SELECT last_value FROM timeouts")) == (1, 3)
        swept.do("DROP TRIGGER on_delete ON note")
        clock.advance("1h")
        app.run(burst=True)
        assert (swept.notes(), app.sweeps.show(sweep).stuck) == ([1], 1)


@pytest.mark.promise("sweep-skips-slow-rows")
def test_statement_that_times_out_during_a_lock_wait_leaves_no_stuck_row(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create_accounts(swept, 1, 1)
    swept.do("CREATE SEQUENCE tries")
    on_delete(swept, "PERFORM nextval('tries'); SET LOCAL lock_timeout = 0; UPDATE plan SET on_hold = FALSE")
    with swept.app(notes={**NOTES, "batch": 1} | SHORT_TIMEOUT) as app, ThreadPoolExecutor(1) as pool:
        app.sweeps.run("notes")
        with swept.engine.begin() as db:
            db.execute(sa.text("SELECT FROM plan FOR UPDATE"))
            worker = pool.submit(app.run, burst=True)
            until(lambda: worker.done() or scalar(swept, "SELECT last_value FROM tries") > 1)
        worker.result(DEADLINE_S)
    assert swept.notes() == []


@contextmanager
def frozen_batch(url: str, message: bytes, idle_ms: int) -> Iterator[None]:
    """Lock the accounts in a write transaction, send a raw message, and neither read nor write during the block."""
    with (
        closing(SweptDatabase(url, url)) as target,
        suppress(InterruptedError),
        target.write_transaction(statement_ms=NEVER_MS, idle_ms=idle_ms) as db,
    ):
        db.execute(sa.text("SELECT FROM account FOR SHARE"))
        connection: Any = db.connection.driver_connection
        os.write(connection.fileno(), message)
        try:
            yield
        finally:
            db.invalidate()
        raise InterruptedError  # instead of a commit


def protocol_message(kind: bytes, body: bytes) -> bytes:
    return kind + struct.pack("!i", len(body) + 4) + body


STALLS = {
    "result": protocol_message(b"Q", b"SELECT repeat('x', 1000) FROM generate_series(1, 50000)\0"),
    "parameters": protocol_message(b"P", b"\0SELECT $1::text\0\0\0") + protocol_message(b"B", bytes(100))[:20],
    "copy": protocol_message(b"Q", b"COPY hold FROM STDIN\0"),
}
IS_UNLOCKED = "SELECT count(*) FROM (SELECT FROM account FOR UPDATE SKIP LOCKED) AS unlocked"


@pytest.mark.promise("sweep-frees-frozen-locks")
def test_server_frees_the_locks_of_a_worker_that_stops_reading_from_tcp(swept_postgres: Swept) -> None:
    create_accounts(swept_postgres, 1, 0)
    with frozen_batch(swept_postgres.url, STALLS["result"], idle_ms=2000):
        until(lambda: scalar(swept_postgres, IS_UNLOCKED))


@pytest.mark.promise("sweep-frees-frozen-locks")
@pytest.mark.parametrize("stall", STALLS)
def test_other_worker_frees_the_locks_of_one_that_froze_on_a_unix_socket(
    swept_postgres: Swept, postgres: PostgresServer, stall: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    swept = swept_postgres
    create_accounts(swept, 1, 0)
    folder, name = postgres.value("SHOW unix_socket_directories"), scalar(swept, "SELECT current_database()")
    url = f"postgresql://postgres@/{name}?host={folder}&port={postgres.port}"
    with (
        swept.app(notes={**NOTES, "statement_timeout": "1s"}) as app,
        psycopg.connect(swept.url) as application,
        application.cursor().copy("COPY hold FROM STDIN"),  # stalls too, and must survive
        frozen_batch(url, STALLS[stall], NEVER_MS),
    ):
        upkeep(app)
        assert not scalar(swept, IS_UNLOCKED), "the statement is still within its time"
        monkeypatch.setattr(target_module, "IDLE_TIMEOUT_MS", 0)
        until(lambda: (upkeep(app), scalar(swept, IS_UNLOCKED))[-1], every_s=0.2)


@pytest.mark.promise("sweep-frees-frozen-locks")
@pytest.mark.parametrize("reference", ["REFERENCES note ON DELETE CASCADE", ""], ids=["enforced", "declared"])
def test_results_under_a_batchs_locks_do_not_grow_with_its_children(swept_postgres: Swept, reference: str) -> None:
    swept, sizes = swept_postgres, []
    create_accounts(swept, 1, 1)
    swept.do(
        f"CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER {reference})",
        "CREATE TABLE mark (id INTEGER PRIMARY KEY, line INTEGER)",
        "INSERT INTO line SELECT n, 1 FROM generate_series(1, 2000) AS n",
        "INSERT INTO mark VALUES (1, 1)",
        "CREATE INDEX ON line (note)",
        "CREATE INDEX ON mark (line)",
        "ANALYZE",
    )
    marks = {"table": "mark", "column": "line", "action": "set_null"}
    children = [{"table": "line", "column": "note", "children": [marks]}]

    def measure(_db: Any, cursor: Any, *_: Any) -> None:
        if (result := cursor.pgresult) and result.nfields:  # a server-side cursor has no rows yet
            sizes.append(sum(len(result.get_value(row, 0) or b"") + 11 for row in range(result.ntuples)))

    with swept.app(notes={**NOTES, "archive": "30d", "children": children}) as app:
        with app.cleanup_policies._target("notes").read_transaction() as db:
            sa.event.listen(db.engine, "after_cursor_execute", measure)
        assert app.sweeps.show(run_sweep(app)).children == 2000
        assert app.sweeps.erase("t0", reason="request").erased == 1
    assert max(sizes) < 5000


@pytest.mark.promise("sweep-lets-writers-go-first")
def test_restore_releases_its_locks_while_it_waits_for_the_application(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create_accounts(swept, 1, 2)
    with swept.app(**OWNERS, notes={**NOTES, "archive": "30d"}) as app, ThreadPoolExecutor(1) as pool:
        sweep = run_sweep(app)
        with swept.engine.begin() as application:
            application.exec_driver_sql("INSERT INTO note VALUES (2, 't0', now())")
            restore = pool.submit(app.sweeps.restore, sweep, reason="mistake")
            until(lambda: sessions(swept, "wait_event_type = 'Lock'"))
            application.exec_driver_sql("SET LOCAL deadlock_timeout = '1h'")  # only the restore may give way
            application.exec_driver_sql("INSERT INTO note VALUES (1, 't0', now())")
            application.exec_driver_sql("DELETE FROM note")
        assert restore.result(DEADLINE_S).restored == 2
