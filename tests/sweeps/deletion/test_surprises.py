"""What an application's own schema may do behind a sweep's back."""

import threading
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa
from tests.support.swept_support import HOLDS, POLICY, Swept
from tests.support.waiting import until

from redrive import ConfigError
from redrive.domain.units import DAY
from redrive.sweeps.selection.target import SweptDatabaseError
from redrive.testing.clock import Clock

pytestmark = pytest.mark.slow

NOTES = {**POLICY, "holds": HOLDS}
OLD = "2020-01-01"


@pytest.mark.promise("sweep-keeps-what-is-held")
def test_child_placed_under_legal_hold_during_a_sweep_is_kept(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    swept.make(note="line", hold="customer_hold")
    swept.do(
        "ALTER TABLE line ADD COLUMN of_note INTEGER REFERENCES note (id), ADD COLUMN customer INTEGER",
        "CREATE INDEX line_of_note ON line (of_note)",
        f"INSERT INTO note VALUES (1, 'acme', '{OLD}')",
        f"INSERT INTO line VALUES (10, 'acme', '{OLD}', 1, 8)",
        "INSERT INTO customer_hold VALUES (1, 'acme', 7, NULL)",
    )
    notes = {**NOTES, "children": [{"table": "line", "column": "of_note"}]}
    lines = {**POLICY, "table": "line", "holds": {**HOLDS, "table": "customer_hold", "names": "customer"}}
    with swept.app(lines=lines, notes=notes) as app:
        app.sweeps.run("notes")
        with swept.engine.begin() as db:
            db.exec_driver_sql("UPDATE line SET customer = 7")
            worker = threading.Thread(target=app.run, kwargs={"until_idle": True})  # retries after a lock timeout
            worker.start()
            _wait_for_blocked_lock(swept)
        worker.join()
    assert (swept.notes(), swept.notes("line")) == ([1], [10])


def _wait_for_blocked_lock(swept: Swept) -> None:
    blocked_count_query = sa.text("SELECT count(*) FROM pg_locks WHERE NOT granted")
    with swept.engine.connect() as db:
        until(lambda: db.scalar(blocked_count_query))


@pytest.mark.promise("retention-check")
def test_policy_check_reports_a_cascading_foreign_key_when_the_policy_targets_a_table_partition(
    swept_postgres: Swept,
) -> None:
    swept_postgres.make(note="other")
    swept_postgres.do(
        "CREATE TABLE note (id INTEGER, tenant TEXT, at TIMESTAMPTZ, PRIMARY KEY (id, tenant)) "
        "PARTITION BY LIST (tenant)",
        "CREATE TABLE note_eu PARTITION OF note FOR VALUES IN ('acme')",
        "CREATE UNIQUE INDEX note_eu_id ON note_eu (id)",
        "CREATE INDEX note_eu_age ON note_eu (tenant, at)",
        "CREATE TABLE line (note INTEGER, tenant TEXT, FOREIGN KEY (note, tenant) REFERENCES note ON DELETE CASCADE)",
        "CREATE INDEX line_note ON line (note, tenant)",
    )
    with swept_postgres.app(notes={**NOTES, "table": "note_eu"}) as app:
        assert ["line" in finding.what for finding in app.sweeps.check() if "CASCADE" in finding.what] == [True]


@pytest.mark.promise("retention-check")
def test_policy_on_one_table_partition_rejects_children_shared_with_other_partitions(swept_postgres: Swept) -> None:
    swept_postgres.make(note="other")
    swept_postgres.do(
        "CREATE TABLE note (id INTEGER, tenant TEXT, at TIMESTAMPTZ, PRIMARY KEY (id, tenant)) "
        "PARTITION BY LIST (tenant)",
        "CREATE TABLE note_eu PARTITION OF note FOR VALUES IN ('acme')",
        "CREATE UNIQUE INDEX note_eu_id ON note_eu (id)",
        "CREATE INDEX note_eu_age ON note_eu (tenant, at)",
        "CREATE TABLE line (note INTEGER, tenant TEXT, FOREIGN KEY (note, tenant) REFERENCES note)",
        "CREATE INDEX line_note ON line (note, tenant)",
    )
    notes = {**NOTES, "table": "note_eu"}
    assert swept_postgres.findings(notes=notes) == {}
    findings = swept_postgres.findings(notes={**notes, "children": [{"table": "line", "column": "note"}]})
    assert list(findings.values()) == ['use table = "note"']


@pytest.mark.promise("sweep-reads-ages")
@pytest.mark.full_except("postgres")
def test_clock_that_was_ahead_does_not_expire_rows_early(swept: Swept) -> None:
    swept.make()
    young = datetime.now(UTC) - timedelta(days=170)
    swept.do(f"INSERT INTO note VALUES (1, 'acme', '{OLD}'), (2, 'acme', '{young:%Y-%m-%d}')")
    month = 30 * DAY
    with swept.app(notes=NOTES) as app:
        app.sweeps.run("notes")
        time_columns = ("due_at", "cutoff_at", "admitted_cutoff_at")
        swept.do(f"UPDATE redrive_sweep SET {', '.join(f'{column} = {column} + {month}' for column in time_columns)}")
        app.run(burst=True)
    assert swept.notes() == [2]
    with swept.app(Clock(datetime.now(UTC) + timedelta(days=30)), notes=NOTES) as app:
        with pytest.raises(ConfigError, match=r"ahead .*clock") as raised:
            app.sweeps.run("notes")
        assert "redrive ledger verify --repair-clock" in str(raised.value.hint)
        assert "SQLite" in str(raised.value.hint)  # a PostgreSQL ledger refuses the repair


@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.full_except("postgres")
def test_legal_hold_with_an_end_date_lasts_until_the_day_ends_in_every_time_zone(swept: Swept) -> None:
    swept.make(released="DATE")
    now = datetime.now(UTC)
    ongoing_date, ended_date = ((now - timedelta(hours=hours)).date() for hours in (12, 36))
    swept.do(
        f"INSERT INTO note VALUES (1, 'acme', '{OLD}'), (2, 'acme', '{OLD}')",
        f"INSERT INTO hold VALUES (1, 'acme', 1, '{ongoing_date}'), (2, 'acme', 2, '{ended_date}')",
    )
    swept.sweep(notes=NOTES)
    assert swept.notes() == [1]


@pytest.mark.critical
@pytest.mark.promise("sweep-one-set")
@pytest.mark.full_except("postgres")
def test_sweep_skips_rows_with_a_null_tenant_and_still_deletes_the_others(swept: Swept) -> None:
    swept.make()
    swept.do(
        f"CREATE TABLE letter (id INTEGER PRIMARY KEY, tenant TEXT, at {swept.time})",
        "CREATE INDEX letter_age ON letter (tenant, at, id)",
        f"INSERT INTO letter VALUES (1, NULL, '{OLD}'), (2, 'acme', '{OLD}')",
    )
    assert swept.sweep(letters={**NOTES, "table": "letter"}) == {"acme": "done", "redrive.no-tenant": "blocked"}
    assert swept.notes("letter") == [1]


@pytest.mark.promise("sweep-fails-closed")
def test_trigger_that_reverts_anonymisation_is_reported_and_blocks_no_other_row(swept_postgres: Swept) -> None:
    swept_postgres.make()
    swept_postgres.do(
        "ALTER TABLE note ADD COLUMN mail TEXT",
        f"INSERT INTO note VALUES (1, 'acme', '{OLD}', 'Ann'), (2, 'acme', '{OLD}', 'Bob')",
        "CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id))",
        "CREATE INDEX line_note ON line (note)",
        "INSERT INTO line VALUES (10, 1)",
        "CREATE FUNCTION small() RETURNS trigger LANGUAGE plpgsql AS "
        "'BEGIN NEW.mail := lower(NEW.mail); RETURN NEW; END'",
        "CREATE TRIGGER small BEFORE UPDATE ON note FOR EACH ROW WHEN (OLD.id = 1) EXECUTE FUNCTION small()",
    )
    notes = {**NOTES, "anonymise": {"mail": "Gone"}, "children": [{"table": "line", "column": "note"}], "batch": 1}
    with swept_postgres.app(notes=notes) as app:
        sweep = app.sweeps.run("notes").id
        app.run(burst=True)
        (acme,) = app.sweeps.tenants(sweep)
        assert (app.sweeps.show(sweep).children, app.sweeps.verify(sweep).problems) == (1, ())
    expected_problem = "rows of note are intact after being changed; check for a trigger that reverts the change"
    assert (acme.deleted, acme.remaining, acme.problem) == (1, 1, expected_problem)


@pytest.mark.critical
@pytest.mark.promise("sweep-gives-way")
def test_lock_timeout_above_the_deadlock_timeout_is_refused(swept_postgres: Swept) -> None:
    swept_postgres.make()
    findings = swept_postgres.findings(notes={**NOTES, "lock_timeout": "2s"})
    assert list(findings.values()) == ['lock_timeout = "500ms"']


@pytest.mark.critical
@pytest.mark.promise("sweep-gives-way")
def test_policy_check_uses_a_lock_timeout_below_the_deadlock_timeout(swept_postgres: Swept) -> None:
    swept_postgres.make()
    names = "'deadlock_timeout', 'lock_timeout'"
    timeouts_query = sa.text(f"SELECT CAST(setting AS integer) FROM pg_settings WHERE name IN ({names}) ORDER BY name")
    with swept_postgres.app(notes=NOTES) as app:
        with app.cleanup_policies._target("notes").dry_run_transaction() as db:
            deadlock_timeout, lock_timeout = db.scalars(timeouts_query)
        assert 0 < lock_timeout < deadlock_timeout
        with swept_postgres.engine.begin() as db:
            db.exec_driver_sql("LOCK TABLE note")
            with pytest.raises(SweptDatabaseError) as raised:
                app.sweeps.check()
    assert "locked" in str(raised.value.hint)


@pytest.mark.promise("sweep-report")
def test_snapshot_read_keeps_its_isolation_level_after_reconnecting(swept_postgres: Swept) -> None:
    swept_postgres.make()
    with swept_postgres.app(notes=NOTES) as app:
        target = app.cleanup_policies._target("notes")
        with target.read_transaction() as db:
            old_pid = db.scalar(sa.text("SELECT pg_backend_pid()"))
        swept_postgres.do(f"SELECT pg_terminate_backend({old_pid})")
        with target.read_transaction(snapshot=True) as db:
            row = db.execute(sa.text("SELECT pg_backend_pid(), current_setting('transaction_isolation')")).one()
    assert (row[0] != old_pid, row[1]) == (True, "repeatable read")


@pytest.mark.critical
@pytest.mark.promise("sweep-keeps-what-is-held")
def test_legal_holds_on_very_many_tenants_take_one_lock(swept_postgres: Swept) -> None:
    swept_postgres.make()
    own_locks_query = "SELECT count(*) FROM pg_locks WHERE mode = 'ShareLock' AND pid = pg_backend_pid()"
    with swept_postgres.app(notes=NOTES), swept_postgres.engine.begin() as db:
        db.exec_driver_sql("INSERT INTO hold SELECT n, 't' || n, n, NULL FROM generate_series(1, 101) AS n")
        assert db.exec_driver_sql(own_locks_query).scalar_one() == 2, (
            "everybody's lock, and the one that every writer takes"
        )
        assert db.exec_driver_sql("SELECT count(*) FROM redrive_hold_change").scalar_one() == 101


@pytest.mark.critical
@pytest.mark.promise("sweep-keeps-what-is-held")
def test_legal_holds_placed_one_by_one_take_a_bounded_number_of_locks(swept_postgres: Swept) -> None:
    swept_postgres.make()
    own_locks_query = "SELECT count(*) FROM pg_locks WHERE mode = 'ShareLock' AND pid = pg_backend_pid()"
    with swept_postgres.app(notes=NOTES), swept_postgres.engine.begin() as db:
        for number in range(120):
            db.exec_driver_sql(f"INSERT INTO hold VALUES ({number}, 'acme', 1, NULL)")
        assert db.exec_driver_sql(own_locks_query).scalar_one() == 2, "acme's lock, and the one that every writer takes"
        for number in range(120, 240):
            db.exec_driver_sql(f"INSERT INTO hold VALUES ({number}, 't{number}', 1, NULL)")
        assert db.exec_driver_sql(own_locks_query).scalar_one() == 102, "99 more tenants', and then everybody's"


@pytest.mark.promise("sweep-gives-way")
def test_install_does_not_block_placing_legal_holds(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    with swept.app(notes=NOTES) as app:
        with swept.engine.begin() as db:
            db.exec_driver_sql("INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
            app.sweeps.install()  # nothing is missing: it waits for nobody
        swept.do("DROP TRIGGER redrive_hold_placed_tenant ON hold")
        with swept.engine.begin() as db:
            db.exec_driver_sql("INSERT INTO hold VALUES (2, 'acme', 1, NULL)")
            installer = threading.Thread(target=app.sweeps.install)
            installer.start()
            _wait_for_blocked_lock(swept)
            swept.do("SET LOCAL lock_timeout = '5s'", "INSERT INTO hold VALUES (3, 'zoe', 1, NULL)")
        installer.join()
        assert [finding.what for finding in app.sweeps.check() if finding.stops] == []


@pytest.mark.promise("sweep-fails-closed")
@pytest.mark.parametrize("hold", ["hold", "line_hold"])
@pytest.mark.full_except("line_hold")
def test_nothing_is_deleted_when_another_policys_legal_hold_trigger_is_missing(
    swept_postgres: Swept, hold: str
) -> None:
    swept = swept_postgres
    swept.make()
    swept.make(note="line", hold="line_hold")
    swept.do(
        "ALTER TABLE line ADD COLUMN of_note INTEGER REFERENCES note (id)",
        "CREATE INDEX line_of_note ON line (of_note)",
        f"INSERT INTO note VALUES (1, 'acme', '{OLD}')",
    )
    policy_without_holds = {**POLICY, "holds": False, "children": [{"table": "line", "column": "of_note"}]}
    lines = {**POLICY, "table": "line", "holds": {**HOLDS, "table": "line_hold"}}
    with swept.app(careless=policy_without_holds, notes=NOTES, lines=lines) as app:
        app.sweeps.run("careless")
        swept.do(f"DROP TRIGGER redrive_hold_placed_tenant ON {hold}")
        app.run(burst=True)
        assert swept.notes() == [1]
        assert [tenant.state for tenant in app.sweeps.tenants(app.sweeps.latest("careless")[0].id)] == ["waiting"]


@pytest.mark.promise("retention-check")
def test_table_names_are_case_sensitive(swept: Swept) -> None:
    swept.make()
    with swept.app(notes={**NOTES, "table": "Note"}) as app, pytest.raises(ConfigError, match="there is no table Note"):
        app.sweeps.run("notes")


@pytest.mark.promise("sweep-anonymises")
@pytest.mark.full_except("postgres")
def test_anonymising_uses_a_partial_index_on_the_remaining_rows(swept: Swept) -> None:
    swept.make()
    swept.do(
        "ALTER TABLE note ADD COLUMN mail TEXT",
        "CREATE INDEX note_named ON note (tenant, at, id) WHERE mail IS NOT NULL",
        "WITH RECURSIVE n (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 20000) "
        f"INSERT INTO note SELECT n, 'acme', '{OLD}', CASE WHEN n > 19990 THEN 'ann' END FROM n",
        "ANALYZE",
    )
    with swept.app(notes={**NOTES, "anonymise": ["mail"]}) as app:
        assert "note_named" in "\n".join(app.sweeps.explain("notes"))
