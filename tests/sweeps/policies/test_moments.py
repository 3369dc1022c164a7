"""What happens at the very moment of a batch: each race brought about on purpose."""

import http.server
import threading
import time
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.cleanup_rig import AT, POLICY, SWEEP, Shop
from tests.support.cli_rig import ok, run, spawn, wait_for_exit
from tests.support.services.postgres import PostgresServer
from tests.support.waiting import DEADLINE_S, until
from tests.sweeps.race_rig import NOTES, partition_notes, uncommitted_change
from tests.sweeps.race_rig import shop as shop

from redrive import Redrive, Retry
from redrive.sweeps.checks.check import hidden_health
from redrive.sweeps.deletion.batch import process_batch
from redrive.sweeps.deletion.health import find_health_problem
from redrive.worker.context import LeaseLost

pytestmark = pytest.mark.slow


@pytest.mark.critical
@pytest.mark.promise("sweep-never-overtakes-a-hold")
def test_sweep_batch_waits_for_an_uncommitted_legal_hold(shop: Shop) -> None:
    first, second = shop.add("acme", 200, 2)
    ok("sweep", "run", "notes", "--at", AT)
    with uncommitted_change(shop, sa.insert(shop.hold).values(tenant_id="acme", note_id=first)):
        assert shop.notes() == {first, second}
    assert shop.notes() == {first}


@pytest.mark.critical
@pytest.mark.promise("sweep-never-overtakes-a-hold")
def test_sweep_batch_waits_for_a_legal_hold_whose_tenant_differs_in_case(shop: Shop) -> None:
    shop.do(
        "CREATE EXTENSION citext",
        "ALTER TABLE note ALTER tenant_id TYPE citext",
        "ALTER TABLE legal_hold ALTER tenant_id TYPE citext",
    )
    held, free = shop.add("Acme", 200, 2)
    ok("sweep", "run", "notes", "--at", AT)
    with uncommitted_change(shop, sa.insert(shop.hold).values(tenant_id="aCME", note_id=held)):
        assert shop.notes() == {held, free}
    assert shop.notes() == {held}


@pytest.mark.promise("sweep-never-overtakes-a-hold", "sweep-divided")
@pytest.mark.full
def test_sweep_batch_waits_for_a_legal_hold_whose_tenant_uuid_is_formatted_differently(shop: Shop) -> None:
    tenant = "7d444840-9dc0-11d1-b245-5ffdce74fad2"
    for table in ("note", "legal_hold"):
        shop.do(f"ALTER TABLE {table} ALTER tenant_id TYPE uuid USING NULL")
    shop.do(f"INSERT INTO note VALUES (1, '{tenant}', '2020-01-01'), (2, '{tenant}', '2020-01-01')")
    yielded = [{"tenant": f"{{{tenant.upper()}}}", "key": "all"}]
    with Redrive(shop.url, cleanup={"notes": {**NOTES, "divide": lambda db, before: yielded}}) as app:
        app.sweeps.run("notes", datetime.fromisoformat(AT))
    with uncommitted_change(shop, sa.text(f"INSERT INTO legal_hold VALUES (1, '{tenant}', 1)")):
        assert shop.notes() == {1, 2}
    assert shop.notes() == {1}


@pytest.mark.promise("sweep-never-overtakes-a-hold", "sweep-fails-closed")
@pytest.mark.parametrize(
    ("parent_clause", "child_clause"),
    [("PARTITION BY LIST (tenant_id)", "PARTITION OF legal_hold DEFAULT"), ("", "() INHERITS (legal_hold)")],
)
@pytest.mark.full
def test_sweep_batch_waits_for_a_legal_hold_inserted_into_a_table_partition(
    shop: Shop, parent_clause: str, child_clause: str
) -> None:
    shop.do(
        "DROP TABLE legal_hold",
        f"CREATE TABLE legal_hold (id int, tenant_id text, note_id int, released_at timestamptz) {parent_clause}",
        "CREATE INDEX ON legal_hold (note_id)",
    )
    ok("sweep", "install")
    shop.do(f"CREATE TABLE part {child_clause}")
    assert "legal_hold lacks the triggers" in run("sweep", "check").out, "the new part has none"
    ok("sweep", "install")
    held, free = shop.add("acme", 200, 2)
    ok("sweep", "run", "notes", "--at", AT)
    with uncommitted_change(shop, sa.text(f"INSERT INTO part VALUES (1, 'acme', {held})")):
        assert shop.notes() == {held, free}
    assert shop.notes() == {held}


@pytest.mark.critical
def test_concurrent_legal_holds_on_one_tenant_do_not_block_each_other(shop: Shop) -> None:
    isolated = shop.engine.execution_options(isolation_level="REPEATABLE READ")
    with isolated.begin() as first:
        first.execute(sa.insert(shop.hold).values(tenant_id="acme", note_id=1))
        with isolated.begin() as second:
            second.execute(sa.text("SET LOCAL lock_timeout = '5s'"))
            second.execute(sa.insert(shop.hold).values(tenant_id="acme", note_id=2))
        first.execute(sa.insert(shop.hold).values(tenant_id="acme", note_id=3))
    assert shop.count("legal_hold") == 3


@pytest.mark.critical
@pytest.mark.promise("sweep-gives-way")
def test_row_lock_timeout_shrinks_the_next_batch(shop: Shop) -> None:
    notes = shop.add("acme", 200, 8)
    waits = sa.text("SELECT virtualtransaction FROM pg_locks WHERE NOT granted")
    transactions = set[str]()
    with Redrive(shop.url, cleanup={"notes": {**NOTES, "batch": 8, "lock_timeout": "100ms"}}) as app:
        app.sweeps.run("notes")
        worker = threading.Thread(target=app.run, kwargs={"burst": True})
        with shop.engine.connect() as db, shop.engine.connect() as observer:
            db.execute(sa.select(shop.note).where(shop.note.c.id == notes[-1]).with_for_update())
            worker.start()
            until(
                lambda: transactions.update(observer.scalars(waits)) or len(transactions) > 1 or not worker.is_alive()
            )
            assert worker.is_alive(), "it did not wait for the row"
        worker.join()
    deleted = [row.deleted for row in shop.rows("redrive_receipt")]
    assert (sum(deleted), max(deleted) <= 4) == (8, True)


@pytest.mark.promise("sweep-gives-way")
@pytest.mark.full
def test_statement_timeout_shrinks_the_next_batch(shop: Shop) -> None:
    sizes: list[int] = []

    def delete(db: sa.Connection, keys: Any) -> None:
        sizes.append(len(keys))
        if len(keys) > 2:
            db.execute(sa.text("SELECT pg_sleep(60)"))
        db.execute(sa.delete(shop.note).where(shop.note.c.id.in_(list(map(int, keys)))))

    shop.add("acme", 200, 8)
    policy = {**NOTES, "function": delete, "batch": 8, "lock_timeout": "10ms", "statement_timeout": "100ms"}
    with Redrive(shop.url, cleanup={"notes": policy}) as app:
        app.sweeps.run("notes")
        app.run(burst=True)
    assert (sizes[:3], shop.notes()) == ([8, 1, 1], set())


@pytest.mark.promise("sweep-never-overtakes-a-renewal")
def test_row_whose_timestamp_is_updated_during_a_sweep_is_not_deleted(shop: Shop) -> None:
    first, second = shop.add("acme", 200, 2)
    ok("sweep", "run", "notes", "--at", AT)
    renewal = sa.update(shop.note).where(shop.note.c.id == first).values(created_at=datetime.fromisoformat(AT))
    with uncommitted_change(shop, renewal):
        pass
    assert shop.notes() == {first}
    assert second not in shop.notes()
    (partition,) = shop.rows("redrive_partition")
    assert (partition.deleted, partition.held) == (1, 0), "a row that was renewed is not held"


@pytest.mark.critical
@pytest.mark.promise("sweep-never-overtakes-a-hold")
@pytest.mark.parametrize("table", ["plain", "partitioned"])
def test_row_that_comes_under_a_legal_hold_by_a_concurrent_update_is_not_deleted(shop: Shop, table: str) -> None:
    if table == "partitioned":
        partition_notes(shop)
    shop.do("ALTER TABLE note ADD COLUMN customer INTEGER")
    moved, held, free = shop.add("acme", 200, 3)
    shop.do(f"UPDATE note SET customer = id + {7 - held}")
    shop.place("acme", 7)
    shop.settings(POLICY.replace("object =", 'names = "customer", object ='))
    ok("sweep", "install", "--forget", "notes")
    ok("sweep", "run", "notes", "--at", AT)
    with uncommitted_change(shop, sa.text(f"UPDATE note SET customer = 7 WHERE id = {moved}")):
        pass
    assert shop.notes() == {moved, held}
    assert free not in shop.notes()


@pytest.mark.promise("sweep-never-overtakes-a-hold")
@pytest.mark.full
def test_sweep_returns_to_a_skipped_row_if_its_legal_hold_is_released_mid_sweep(shop: Shop) -> None:
    notes = shop.add("acme", 200, 5)
    hold_id = shop.place("acme", notes[-1])  # the oldest one comes first
    release_hold = sa.update(shop.hold).where(shop.hold.c.id == hold_id).values(released_at=datetime.fromisoformat(AT))
    calls: list[int] = []

    def delete(db: sa.Connection, keys: Any) -> None:
        calls.append(len(keys))
        if len(calls) == 2:
            db.execute(release_hold)
        db.execute(sa.delete(shop.note).where(shop.note.c.id.in_(list(map(int, keys)))))

    with Redrive(shop.url, cleanup={"notes": {**NOTES, "function": delete, "batch": 3}}) as app:
        app.sweeps.run("notes")
        app.run(burst=True)
    assert (calls, shop.notes()) == ([3, 1, 1], set())


@pytest.mark.promise("sweep-cancels-at-once")
def test_cancelling_a_sweep_waits_for_the_running_batch(shop: Shop) -> None:
    shop.add("acme", 200, 4)
    started, proceed = threading.Event(), threading.Event()

    def delete(db: sa.Connection, keys: Any) -> None:
        db.execute(sa.delete(shop.note).where(shop.note.c.id.in_(list(map(int, keys)))))
        started.set()
        assert proceed.wait(9)

    with Redrive(shop.url, cleanup={"notes": {**NOTES, "function": delete, "batch": 1}}) as app:
        sweep = app.sweeps.run("notes").id
        worker = threading.Thread(target=app.run, kwargs={"burst": True})
        worker.start()
        assert started.wait(DEADLINE_S)
        cancel = threading.Thread(target=app.sweeps.cancel, args=(sweep,), kwargs={"reason": "now"})
        cancel.start()
        with shop.engine.connect() as observer:
            waits = sa.text("SELECT count(*) FROM pg_locks WHERE NOT granted")
            until(lambda: observer.scalar(waits) or not cancel.is_alive())
        assert cancel.is_alive()
        proceed.set()
        cancel.join()
        remaining = shop.notes()
        worker.join()
        assert shop.notes() == remaining
        assert len(remaining) == 3


@contextmanager
def before_statement(fragment: str, action: Callable[[], object]) -> Iterator[None]:
    """Do something else just before the first statement with these words."""
    matched: list[str] = []

    def before(db: Any, cursor: Any, statement: str, *_: Any) -> None:
        if fragment in statement and not matched:
            matched.append(statement)
            action()

    sa.event.listen(sa.Engine, "before_cursor_execute", before)
    try:
        yield
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", before)
    assert matched


@pytest.mark.promise("sweep-receipts", "sweep-report")
def test_verify_and_report_read_a_consistent_snapshot_during_a_sweep(shop: Shop) -> None:
    shop.add("acme", 200, 8)
    with Redrive(shop.url, cleanup={"notes": NOTES}) as app:
        sweep = app.sweeps.run("notes").id
        (partition,) = shop.rows("redrive_partition")
        rule, target = app.sweeps.policy("notes"), app.cleanup_policies._target("notes")
        rows = target.rows(rule)

        def batch() -> None:
            with target.write_transaction() as db:
                process_batch(db, rows, rule, partition.delivery, 1, 2, lambda: 7)

        with before_statement("FROM redrive_receipt", batch):
            assert app.sweeps.verify(sweep).problems == ()
        with before_statement('FROM "public"."note"', batch):
            (acme,) = app.sweeps.tenants(sweep)
    assert (len(shop.notes()), acme.deleted, acme.eligible) == (4, 2, 8)


@pytest.mark.promise("sweep-marker")
def test_sweep_attempt_that_lost_its_lease_deletes_nothing(shop: Shop) -> None:
    notes = shop.add("acme", 200, 3)
    with Redrive(shop.url, cleanup={"notes": NOTES}) as app:
        app.sweeps.run("notes")
        (partition,) = shop.rows("redrive_partition")
        rule = app.sweeps.policy("notes")
        target = app.cleanup_policies._target("notes")
        rows = target.rows(rule)
        with target.write_transaction() as db:
            assert process_batch(db, rows, rule, partition.delivery, 2, 1, lambda: 0).deleted == 1
        with pytest.raises(LeaseLost), target.write_transaction() as db:
            process_batch(db, rows, rule, partition.delivery, 1, 1, lambda: 0)
    assert len(shop.notes()) == len(notes) - 1


def test_superseded_sweep_attempt_stops_without_a_traceback(shop: Shop) -> None:
    notes = shop.add("acme", 200, 3)
    ok("sweep", "run", "notes", "--at", AT)
    with shop.engine.begin() as db:
        delivery_id = db.execute(sa.text("UPDATE redrive_partition SET fence = 100 RETURNING delivery")).scalar_one()
    log = wait_for_exit(spawn("worker", "--burst", cwd=shop.folder)).err
    assert f"WARNING redrive.cleanup: {delivery_id}" in log
    assert "Traceback" not in log
    assert shop.notes() == set(notes)


@pytest.mark.promise("sweep-waits-for-health")
def test_sweep_health_check_reports_a_lagging_replication_slot_and_missing_privileges(shop: Shop) -> None:
    health = {"replica_lag": "10s", "vacuum": True, "wal_backlog": 1}
    with Redrive(shop.url, cleanup={"notes": {**NOTES, "health": health}}) as app:
        rule, target = app.sweeps.policy("notes"), app.cleanup_policies._target("notes")
        with target.read_transaction() as db:
            assert find_health_problem(db, rule) is None
            assert list(hidden_health(db, rule)) == []
            db.execute(sa.text("SET LOCAL ROLE pg_signal_backend"))
            ((stops, _, hint),) = hidden_health(db, rule)
            assert (stops, hint) == (True, "GRANT pg_read_all_stats TO pg_signal_backend")
            db.execute(sa.text("RESET ROLE"))
            session = db.scalar(sa.text("SELECT pg_backend_pid()"))
        shop.do(f"SELECT pg_terminate_backend({session})")  # anybody may close an idle connection: it is made anew
        slot = "redrive_test_sweeps"
        shop.do(f"SELECT pg_create_physical_replication_slot('{slot}', true)")
        try:
            shop.add("acme", 200, 100)
            with target.read_transaction() as db:
                assert "replication slot" in str(find_health_problem(db, rule))
        finally:
            shop.do(f"SELECT pg_drop_replication_slot('{slot}')")


@pytest.mark.promise("sweep-reads-each-row-once")
@pytest.mark.full
def test_sweep_batch_does_not_rescan_index_entries_of_already_deleted_rows(shop: Shop) -> None:
    shop.do("ALTER TABLE note SET (autovacuum_enabled = false)")
    shop.add("acme", 200, 2000)
    read = sa.text("SELECT pg_stat_get_xact_tuples_returned('note_age'::regclass)")
    entries_read: list[int] = []
    with Redrive(shop.url, cleanup={"notes": NOTES}) as app, shop.engine.connect() as old_snapshot:
        app.sweeps.run("notes")
        (partition,) = shop.rows("redrive_partition")
        rule, target = app.sweeps.policy("notes"), app.cleanup_policies._target("notes")
        shop.do("ANALYZE note", "ANALYZE legal_hold")
        old_snapshot.execution_options(isolation_level="REPEATABLE READ").execute(
            sa.select(shop.note.c.id).limit(1)
        ).all()
        for _ in range(9):  # while somebody still sees what is deleted: none of it can be forgotten
            with target.write_transaction() as db:
                for scan_type in ("seqscan", "bitmapscan"):  # as on a table that is large
                    db.execute(sa.text(f"SET LOCAL enable_{scan_type} = off"))
                before = db.scalar(read)
                assert process_batch(db, target.rows(rule), rule, partition.delivery, 1, 200, lambda: 7).deleted == 200
                entries_read.append(db.scalar(read) - before)
    assert min(entries_read) >= 200
    assert max(entries_read) <= 210, "entries of the index, those of dead rows too"


@pytest.mark.promise("sweep-waits-for-health")
def test_a_sweep_waits_while_its_table_is_being_vacuumed(shop: Shop) -> None:
    shop.add("acme", 200, 3000)

    def vacuum() -> None:
        with suppress(sa.exc.OperationalError), shop.engine.connect() as db:  # it is cancelled
            db.execution_options(isolation_level="AUTOCOMMIT")
            for command in ("SET vacuum_cost_delay = '100ms'", "SET vacuum_cost_limit = 1", "VACUUM note"):
                db.execute(sa.text(command))

    with Redrive(shop.url, cleanup={"notes": {**NOTES, "health": {"vacuum": True}}}) as app:
        rule, target = app.sweeps.policy("notes"), app.cleanup_policies._target("notes")

        def health_problem() -> str | None:
            with target.read_transaction() as db:
                return find_health_problem(db, rule)

        assert health_problem() is None
        thread = threading.Thread(target=vacuum)
        thread.start()
        assert until(health_problem) == "note is being vacuumed"
        shop.do("SELECT pg_cancel_backend(pid) FROM pg_stat_progress_vacuum WHERE datname = current_database()")
        thread.join()


@pytest.mark.full
@pytest.mark.promise("sweep-waits-for-health")
def test_a_sweep_waits_for_a_standby_that_is_behind(own_postgres: PostgresServer, tmp_path: Path) -> None:
    shop = Shop(own_postgres.url(), tmp_path)
    with (
        Redrive(shop.url, cleanup={"notes": {**NOTES, "health": {"replica_lag": "200ms"}}}) as app,
        own_postgres.standby() as standby,
        standby.connect() as follower,
    ):
        app.init()
        app.sweeps.install()
        rule, target = app.sweeps.policy("notes"), app.cleanup_policies._target("notes")

        def health_problem() -> str | None:
            with target.read_transaction() as db:
                return find_health_problem(db, rule)

        until(lambda: health_problem() is None)
        follower.execute("SELECT pg_wal_replay_pause()")
        shop.add("acme", 200, 3)
        assert str(until(health_problem)).startswith("a standby is ")
        follower.execute("SELECT pg_wal_replay_resume()")
        until(lambda: health_problem() is None)
    shop.engine.dispose()


class ThrottlingApi:
    """Another system that has to be told of each tenant, and refuses some the first time."""

    def __init__(self, refused: int) -> None:
        self.calls: list[tuple[float, str, int]] = []
        self._refusals_left = refused
        outer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                number = int(self.path[2:])
                refuses = (
                    number % 10 == 0
                    and outer._refusals_left > 0
                    and (self.path not in {path for _, path, _ in outer.calls})
                )
                outer._refusals_left -= refuses
                status = 429 if refuses else 204
                outer.calls.append((time.monotonic(), self.path, status))
                self.send_response(status)
                if refuses:
                    self.send_header("retry-after", "1")
                self.end_headers()

            def log_message(self, *arguments: Any) -> None:
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.daemon_threads = True

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.server.server_port}"


@contextmanager
def serving(api: ThrottlingApi) -> Iterator[ThrottlingApi]:
    thread = threading.Thread(target=api.server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    try:
        yield api
    finally:
        api.server.shutdown()
        api.server.server_close()
        thread.join()


@pytest.mark.promise("sweep-obeys-limits")
@pytest.mark.parametrize(
    ("tenants", "refused", "rate"), [(30, 2, 20), pytest.param(240, 24, 10, marks=pytest.mark.full)]
)
def test_sweep_calling_an_api_respects_its_rate_limit_and_retry_after(
    shop: Shop, tenants: int, refused: int, rate: int
) -> None:
    shop.add_tenants([f"t{number}" for number in range(tenants)], 200)

    with serving(ThrottlingApi(refused)) as api:

        def forget(db: sa.Connection, keys: Any) -> None:
            tenant = db.execute(sa.select(shop.note.c.tenant_id).where(shop.note.c.id == int(keys[0]))).scalar_one()
            try:
                urllib.request.urlopen(f"{api.url}/{tenant}", timeout=DEADLINE_S).close()
            except urllib.error.HTTPError as exc:
                exc.close()
                raise Retry(float(exc.headers["retry-after"]), block=True) from None
            db.execute(sa.delete(shop.note).where(shop.note.c.id.in_(list(map(int, keys)))))

        limits = {"destination": {"notes": {"rate": f"{rate}/s", "burst": 1}}}
        with Redrive(shop.url, cleanup={"notes": {**NOTES, "function": forget}}, limits=limits) as app:
            app.sweeps.run("notes", datetime.fromisoformat(AT))
            app.run(until_idle=True)
            views = app.operations.search(limit=500).items
            attempts = Counter(view.attempt for view in views)
            # A stalled process bunches its calls up afterwards, so take the times from the ledger.
            starts = sorted(attempt.started_at for view in views for attempt in app.operations.attempts(view.id))
    assert shop.notes() == set()
    assert len(starts) >= len(api.calls)
    assert max(Counter((at - starts[0]) // 1_000_000 for at in starts).values()) <= rate + 2
    assert Counter(status for _, _, status in api.calls) == {204: tenants, 429: refused}
    for refused_at, tenant, _ in [call for call in api.calls if call[2] == 429]:
        retried_at = next(at for at, path, status in api.calls if path == tenant and status == 204)
        assert retried_at - refused_at >= 1.0, "Retry-After is a floor"
    assert attempts == {1: tenants - refused, 2: refused}, "who waits because others were refused is not charged"
    assert ok("show", SWEEP, "-o", "json").json["deleted"] == tenants


def test_policy_with_different_periods_in_the_file_and_the_application_is_refused(shop: Shop) -> None:
    assert '"note"' in POLICY
    (shop.folder / "cleanup_shop.py").write_text(
        f"from redrive import Redrive\napp = Redrive({shop.url!r}, cleanup={{'notes': {NOTES!r}, 'more': {NOTES!r}}})\n"
    )
    shop.settings(POLICY.replace("180d", "300d"), 'app = "cleanup_shop:app"\n')
    shop.add("acme", 200, 1)
    refusal = run("sweep", "run", "notes", "--at", AT)
    assert refusal.code == 2
    assert "cleanup.notes" in refusal.err
