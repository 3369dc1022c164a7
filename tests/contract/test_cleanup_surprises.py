"""What an application's own schema may do behind a sweep's back."""

from __future__ import annotations

import threading
import time
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa
from tests.contract.swept_support import HOLDS, POLICY, Swept

from redrive import ConfigError
from redrive.cleanup.target import SweptDatabaseError
from redrive.domain.units import DAY
from redrive.testing.clock import Clock

NOTES = {**POLICY, "holds": HOLDS}
OLD = "2020-01-01"


@pytest.mark.promise("sweep-keeps-what-is-held")
def test_a_child_that_comes_under_a_hold_meanwhile_stays(swept_postgres: Swept) -> None:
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
            sweeping = threading.Thread(target=app.run, kwargs={"burst": True})
            sweeping.start()
            _until_somebody_waits(swept)
        sweeping.join()
    assert (swept.notes(), swept.notes("line")) == ([1], [10])


def _until_somebody_waits(swept: Swept) -> None:
    waits = sa.text("SELECT count(*) FROM pg_locks WHERE NOT granted")
    with swept.engine.connect() as db:
        for _ in range(1000):
            if db.scalar(waits):
                return
            db.rollback()
            time.sleep(0.01)
    raise AssertionError("the sweep waits for nobody")


@pytest.mark.promise("retention-check")
def test_a_cascade_is_seen_where_a_policy_names_a_partition(swept_postgres: Swept) -> None:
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
        assert ["line" in one.what for one in app.sweeps.check() if "CASCADE" in one.what] == [True]


@pytest.mark.promise("retention-check")
def test_children_are_refused_that_other_partitions_rows_may_have_too(swept_postgres: Swept) -> None:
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
    found = swept_postgres.findings(notes={**notes, "children": [{"table": "line", "column": "note"}]})
    assert list(found.values()) == ['use table = "note"']


@pytest.mark.promise("sweep-reads-ages")
@pytest.mark.full_except("postgres")
def test_no_row_is_old_enough_by_a_clock_that_was_ahead(swept: Swept) -> None:
    swept.make()
    young = datetime.now(UTC) - timedelta(days=170)
    swept.do(f"INSERT INTO note VALUES (1, 'acme', '{OLD}'), (2, 'acme', '{young:%Y-%m-%d}')")
    month = 30 * DAY
    with swept.app(notes=NOTES) as app:
        app.sweeps.run("notes")
        times = ("due_at", "cutoff_at", "admitted_cutoff_at")
        swept.do(f"UPDATE redrive_sweep SET {', '.join(f'{one} = {one} + {month}' for one in times)}")
        app.run(burst=True)
    assert swept.notes() == [2]
    with swept.app(Clock(datetime.now(UTC) + timedelta(days=30)), notes=NOTES) as app:
        with pytest.raises(ConfigError, match=r"ahead .*clock") as raised:
            app.sweeps.run("notes")
        assert "redrive verify --repair-clock" in str(raised.value.hint)


@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.full_except("postgres")
def test_a_case_that_ends_with_a_day_holds_until_it_is_over_everywhere(swept: Swept) -> None:
    swept.make(released="DATE")
    now = datetime.now(UTC)
    going, over = ((now - timedelta(hours=hours)).date() for hours in (12, 36))
    swept.do(
        f"INSERT INTO note VALUES (1, 'acme', '{OLD}'), (2, 'acme', '{OLD}')",
        f"INSERT INTO hold VALUES (1, 'acme', 1, '{going}'), (2, 'acme', 2, '{over}')",
    )
    swept.sweep(notes=NOTES)
    assert swept.notes() == [1]


@pytest.mark.promise("sweep-one-set")
@pytest.mark.full_except("postgres")
def test_rows_without_a_tenant_do_not_hide_those_of_tenants(swept: Swept) -> None:
    swept.make()
    swept.do(
        f"CREATE TABLE letter (id INTEGER PRIMARY KEY, tenant TEXT, at {swept.time})",
        "CREATE INDEX letter_age ON letter (tenant, at, id)",
        f"INSERT INTO letter VALUES (1, NULL, '{OLD}'), (2, 'acme', '{OLD}')",
    )
    assert swept.sweep(letters={**NOTES, "table": "letter"}) == {"acme": "done"}
    assert swept.notes("letter") == [1]


@pytest.mark.promise("sweep-fails-closed")
def test_a_trigger_that_restores_what_was_anonymised_is_told_and_keeps_no_other_row(swept_postgres: Swept) -> None:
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
    told = "rows of note are intact after being changed; check for a trigger that reverts the change"
    assert (acme.deleted, acme.remaining, acme.problem) == (1, 1, told)


@pytest.mark.promise("sweep-gives-way")
def test_a_batch_that_would_outwait_a_deadlock_is_refused(swept_postgres: Swept) -> None:
    swept_postgres.make()
    found = swept_postgres.findings(notes={**NOTES, "lock_timeout": "2s"})
    assert list(found.values()) == ['lock_timeout = "500ms"']


@pytest.mark.promise("sweep-gives-way")
def test_so_would_a_hold_on_trial_which_gives_up_before(swept_postgres: Swept) -> None:
    swept_postgres.make()
    names = "'deadlock_timeout', 'lock_timeout'"
    waits = sa.text(f"SELECT CAST(setting AS integer) FROM pg_settings WHERE name IN ({names}) ORDER BY name")
    with swept_postgres.app(notes=NOTES) as app:
        with app.cleanup_policies.target("notes").trying() as db:
            deadlock, lock = db.scalars(waits)
        assert 0 < lock < deadlock
        with swept_postgres.engine.begin() as db:
            db.exec_driver_sql("LOCK TABLE note")
            with pytest.raises(SweptDatabaseError) as raised:
                app.sweeps.check()
    assert "locked" in str(raised.value.hint)


@pytest.mark.promise("sweep-report")
def test_a_report_is_of_one_moment_though_its_connection_had_been_closed(swept_postgres: Swept) -> None:
    swept_postgres.make()
    with swept_postgres.app(notes=NOTES) as app:
        target = app.cleanup_policies.target("notes")
        with target.reading() as db:
            session = db.scalar(sa.text("SELECT pg_backend_pid()"))
        swept_postgres.do(f"SELECT pg_terminate_backend({session})")
        with target.reading(snapshot=True) as db:
            seen = db.execute(sa.text("SELECT pg_backend_pid(), current_setting('transaction_isolation')")).one()
    assert (seen[0] != session, seen[1]) == (True, "repeatable read")


@pytest.mark.promise("sweep-keeps-what-is-held")
def test_holds_on_very_many_tenants_take_one_lock(swept_postgres: Swept) -> None:
    swept_postgres.make()
    mine = "SELECT count(*) FROM pg_locks WHERE mode = 'ShareLock' AND pid = pg_backend_pid()"
    with swept_postgres.app(notes=NOTES), swept_postgres.engine.begin() as db:
        db.exec_driver_sql("INSERT INTO hold SELECT n, 't' || n, n, NULL FROM generate_series(1, 101) AS n")
        assert db.exec_driver_sql(mine).scalar_one() == 1
        assert db.exec_driver_sql("SELECT count(*) FROM redrive_hold_change").scalar_one() == 101


@pytest.mark.promise("sweep-keeps-what-is-held")
def test_so_do_holds_that_are_placed_one_by_one(swept_postgres: Swept) -> None:
    swept_postgres.make()
    mine = "SELECT count(*) FROM pg_locks WHERE mode = 'ShareLock' AND pid = pg_backend_pid()"
    with swept_postgres.app(notes=NOTES), swept_postgres.engine.begin() as db:
        for number in range(120):
            db.exec_driver_sql(f"INSERT INTO hold VALUES ({number}, 'acme', 1, NULL)")
        assert db.exec_driver_sql(mine).scalar_one() == 1
        for number in range(120, 240):
            db.exec_driver_sql(f"INSERT INTO hold VALUES ({number}, 't{number}', 1, NULL)")
        assert db.exec_driver_sql(mine).scalar_one() == 101, "a hundred tenants', and then everybody's"


@pytest.mark.promise("sweep-gives-way")
@pytest.mark.full
def test_who_places_holds_is_not_kept_from_it_by_an_installation(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    with swept.app(notes=NOTES) as app:
        with swept.engine.begin() as db:
            db.exec_driver_sql("INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
            app.sweeps.install()  # nothing is missing: it waits for nobody
        swept.do("DROP TRIGGER redrive_hold_placed_tenant ON hold")
        with swept.engine.begin() as db:
            db.exec_driver_sql("INSERT INTO hold VALUES (2, 'acme', 1, NULL)")
            installing = threading.Thread(target=app.sweeps.install)
            installing.start()
            _until_somebody_waits(swept)
            swept.do("SET LOCAL lock_timeout = '5s'", "INSERT INTO hold VALUES (3, 'zoe', 1, NULL)")
        installing.join()
        assert [one.what for one in app.sweeps.check() if one.stops] == []


@pytest.mark.promise("sweep-fails-closed")
@pytest.mark.parametrize("hold", ["hold", "line_hold"])
@pytest.mark.full_except("line_hold")
def test_nothing_goes_where_a_hold_that_only_another_policy_finds_would_not_wait(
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
    careless = {**POLICY, "holds": False, "children": [{"table": "line", "column": "of_note"}]}
    lines = {**POLICY, "table": "line", "holds": {**HOLDS, "table": "line_hold"}}
    with swept.app(careless=careless, notes=NOTES, lines=lines) as app:
        app.sweeps.run("careless")
        swept.do(f"DROP TRIGGER redrive_hold_placed_tenant ON {hold}")
        app.run(burst=True)
        assert swept.notes() == [1]
        assert [one.state for one in app.sweeps.tenants(app.sweeps.latest("careless")[0].id)] == ["waiting"]


@pytest.mark.promise("retention-check")
def test_a_table_is_named_as_it_is_spelled(swept: Swept) -> None:
    swept.make()
    with swept.app(notes={**NOTES, "table": "Note"}) as app, pytest.raises(ConfigError, match="there is no table Note"):
        app.sweeps.run("notes")


@pytest.mark.promise("sweep-anonymises")
@pytest.mark.full_except("postgres")
def test_an_index_of_what_is_left_to_anonymise_is_used(swept: Swept) -> None:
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
