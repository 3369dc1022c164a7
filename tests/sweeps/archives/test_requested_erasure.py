"""Erasing a tenant's or a person's archived rows on request."""

import json
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest
from tests.support.table_scan import find_text, read_tables
from tests.sweeps.archive_support import ARCHIVED, AT, add_lines, add_notes, contents, expire, run_sweep, upkeep

from redrive import InvalidInput, NotFound, Redrive
from redrive.domain.units import HOUR

pytestmark = pytest.mark.promise("archive-erasure-on-request")
UNHELD = {**ARCHIVED, "holds": False}
WITH_LINES = {**ARCHIVED, "children": [{"table": "line", "column": "note"}]}


def archived_ids(app, sweep, table="note"):
    return sorted(entry["row"]["id"] for entry in app.sweeps.export(sweep) if entry["table"] == table)


def erase_acme(app):
    return app.erase_tenant("acme", reason="account closed", wait=0)


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_erasing_a_tenant_keeps_held_records_live_rows_and_other_tenants_even_without_the_policy(swept):
    swept.make()
    add_notes(swept, 1, 2)
    add_notes(swept, 3, tenant="zenith")
    add_lines(swept, 1, 2, 3)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    add_notes(swept, 4)
    swept.do("INSERT INTO hold (id, tenant, note) VALUES (1, 'acme', 2)")
    live_rows = contents(swept)
    with Redrive(swept.ledger) as app:
        for report in (app.erasures.preview("acme"), erase_acme(app)):
            held = [(entry.name, entry.count) for entry in report.remaining if entry.kind == "held_archive"]
            assert (report.counts["archived_records"], held) == (1, [(sweep, 1)])
        assert (report.state, contents(swept)) == ("done", live_rows)
        assert (archived_ids(app, sweep), archived_ids(app, sweep, "line")) == ([2, 3], [20, 30])
        swept.do("DELETE FROM hold")
        erase_acme(app)
        assert archived_ids(app, sweep) == [3]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_erasure_finishes_only_after_the_after_delete_jobs_have_run(swept):
    swept.make()
    add_notes(swept, 1, 2)
    removed = []
    with swept.app(notes={**ARCHIVED, "after_delete": {"handler": "remove_file"}}) as app:
        app.handler("remove_file")(lambda context, payload: removed.append((context.tenant, payload["id"])))
        run_sweep(app)
        assert (erase_acme(app).state, removed) == ("running", [])
        app.run(burst=True)
        assert (erase_acme(app).state, sorted(removed)) == ("done", [("acme", 1), ("acme", 2)])
        assert (app.operations.search().items, swept.count("redrive_outbox")) == ([], 0)


@pytest.mark.full
def test_running_sweep_ends_without_archiving_more_rows_of_an_erased_tenant(swept):
    swept.make()
    add_notes(swept, 1)
    add_notes(swept, 2, tenant="zenith")
    with swept.app(notes=ARCHIVED) as app:
        sweep = app.sweeps.run("notes", AT).id
        erase_acme(app)
        app.run(burst=True)
        assert app.sweeps.show(sweep).ended_at is not None
        app.sweeps.resume(sweep)
        app.run(burst=True)
        assert (swept.notes(), archived_ids(app, sweep)) == ([1], [2])


@pytest.mark.full
def test_unreachable_database_leaves_the_erasure_unfinished(swept, monkeypatch, tmp_path):
    swept.make()
    add_notes(swept, 1)
    monkeypatch.setenv("SHOP_URL", swept.url)
    with swept.app(notes={**ARCHIVED, "database": "env:SHOP_URL"}) as app:
        run_sweep(app)
        monkeypatch.setenv("SHOP_URL", f"sqlite:///{tmp_path}/unmounted/shop.db")
        assert app.sweeps.erase("acme", reason="request").problems
        report = erase_acme(app)
        assert (report.state, "notes" in report.waiting_for, app.erasures.unfinished()) == ("running", True, [report])
        monkeypatch.setenv("SHOP_URL", swept.url)
        report = erase_acme(app)
        assert (report.state, report.counts["archived_records"]) == ("done", 1)


@pytest.mark.full
def test_customer_named_all_does_not_own_the_rows_of_a_policy_without_tenants(swept):
    swept.make()
    swept.do("CREATE INDEX note_at ON note (at, id)")
    add_notes(swept, 1)
    with swept.app(notes={**UNHELD, "tenant": False}) as app:
        sweep = run_sweep(app)
        report = app.erase_tenant("all", reason="account closed")
        assert ("shared_archive", "notes") in [(entry.kind, entry.name) for entry in report.remaining]
        assert archived_ids(app, sweep) == [1]
        assert app.sweeps.erase("all", table="note", key={"id": 1}, reason="request").erased == 1


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_erasing_a_person_includes_the_rows_that_refer_to_them_within_the_tenant(swept):
    swept.make()
    columns = f"id INTEGER PRIMARY KEY, tenant VARCHAR(40) NOT NULL, at {swept.time} NOT NULL DEFAULT '2020-01-01'"
    swept.do(
        "CREATE TABLE person (id TEXT PRIMARY KEY)",
        "INSERT INTO person VALUES ('lovelace'), ('babbage')",
        "ALTER TABLE note ADD author TEXT REFERENCES person (id) ON DELETE CASCADE",
        f"CREATE TABLE reply ({columns}, note INTEGER NOT NULL REFERENCES note (id) ON DELETE CASCADE)",
        "CREATE INDEX reply_note ON reply (note)",
        f"CREATE TABLE log ({columns}, payload JSON)",
        *(f"CREATE INDEX {table}_age ON {table} (tenant, at, id)" for table in ("reply", "log")),
    )
    authors = [("acme", "lovelace"), ("acme", "lovelace"), ("acme", "babbage"), ("zenith", "lovelace")]
    for number, (tenant, author) in enumerate(authors, 1):
        swept.do(
            f"INSERT INTO note VALUES ({number}, '{tenant}', '2020-01-01', '{author}')",
            f"INSERT INTO reply (id, tenant, note) VALUES ({number}, '{tenant}', {number})",
            f"INSERT INTO log (id, tenant, payload) VALUES ({number}, '{tenant}', '{json.dumps({'user': author})}')",
        )
    with swept.app(notes=ARCHIVED, replies={**UNHELD, "table": "reply"}, logs={**UNHELD, "table": "log"}) as app:
        replies, notes, logs = (run_sweep(app, policy) for policy in ("replies", "notes", "logs"))
        swept.do(
            "INSERT INTO hold (id, tenant, note) VALUES (1, 'acme', 2)", "DELETE FROM person WHERE id = 'lovelace'"
        )
        assert archived_ids(app, notes) == [1, 2, 3, 4]
        person = {"tenant": "acme", "table": "person", "key": {"id": "lovelace"}}
        for mistake in (
            {"tenant": "acne"},
            {"table": "people"},
            {"table": None},
            *({"key": key} for key in ({"di": 1}, {"id": None}, {}, None)),
        ):
            with pytest.raises((InvalidInput, NotFound)) as refusal:
                app.sweeps.erase(**person | mistake, reason="request")
            assert refusal.value.param in mistake
        for report in (app.sweeps.preview_erase(**person), app.sweeps.erase(**person, reason="request")):
            assert (report.erased, report.remaining, report.problems) == (2, 2, ())
            assert report.unsearched_tables == ("log", "reply")  # a reply may belong to a live note
        assert archived_ids(app, notes) == archived_ids(app, replies, "reply") == [2, 3, 4]

        app.sweeps.erase("acme", table="log", key={"payload.user": "lovelace"}, reason="request")
        app.sweeps.restore(logs, reason="mistake")
        assert swept.notes("log") == [3, 4]
        assert [entry.action for entry in app.audit.export()].count("sweep.erased") == 2
        assert find_text(read_tables(swept.ledger), "lovelace") == {}


@pytest.mark.full
def test_erasing_by_another_column_follows_a_declared_child_into_its_own_archive(swept):
    swept.make()
    add_notes(swept, 1, 2)
    swept.do(
        "ALTER TABLE note ADD email TEXT",
        "UPDATE note SET email = 'ada@example.com' WHERE id = 1",
        f"CREATE TABLE line (id INTEGER PRIMARY KEY, tenant TEXT NOT NULL, at {swept.time} NOT NULL, note INTEGER)",
        "CREATE INDEX line_age ON line (tenant, at, id)",
        "CREATE INDEX line_note ON line (note)",
        "INSERT INTO line SELECT 10 * id, tenant, at, id FROM note",
    )
    children = [{"table": "line", "column": "note"}]
    with swept.app(notes={**UNHELD, "children": children}, lines={**UNHELD, "table": "line"}) as app:
        lines, notes = run_sweep(app, "lines"), run_sweep(app)
        app.sweeps.erase("acme", table="note", key={"email": "ada@example.com"}, reason="request")
        assert (archived_ids(app, notes), archived_ids(app, lines, "line")) == ([2], [20])


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "former", "new"), [("TEXT", "acme", "zenith"), ("INTEGER", "1", "2")])
def test_erasure_reports_records_whose_parent_has_moved_to_the_tenant(swept, kind, former, new):
    swept.do(
        f"CREATE TABLE project (id INTEGER PRIMARY KEY, org {kind} NOT NULL)",
        f"CREATE TABLE note (id INTEGER PRIMARY KEY, project INTEGER NOT NULL REFERENCES project, at {swept.time})",
        f"INSERT INTO project VALUES (1, '{former}'), (2, '{new}')",
        "INSERT INTO note VALUES (1, 1, '2020-01-01'), (2, 2, '2020-01-01')",
    )
    with swept.app(notes={**UNHELD, "tenant": {"via": "project", "column": "org"}}) as app:
        run_sweep(app)
        assert app.sweeps.preview_erase(new).other_tenant_policies == ()
        assert app.sweeps.erase(new, reason="request").erased == 1
        with pytest.raises(NotFound):
            app.sweeps.preview_erase("unknown")
        swept.do(f"UPDATE project SET org = '{new}'")
        remaining = app.erase_tenant(new, reason="account closed", wait=0).remaining
        assert [entry.name for entry in remaining if entry.kind == "other_tenant_archive"] == ["notes"]
        swept.do("UPDATE project SET org = '3'")  # a tenant that was never swept
        assert app.sweeps.preview_erase("3").other_tenant_policies == ("notes",)
        assert app.sweeps.erase(former, table="project", key={"id": 1}, reason="request").erased == 1
        with pytest.raises(NotFound):
            app.sweeps.preview_erase("3")


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["citext", "collation", "text", "integer"])
def test_key_matches_the_archived_rows_that_the_live_column_would_match(swept, kind):
    column_type = {"integer": "INTEGER", "text": "VARCHAR(5)"}.get(kind, "TEXT COLLATE NOCASE")
    if swept.engine.name == "postgresql" and kind == "citext":
        column_type = "CITEXT"
        swept.do("CREATE EXTENSION citext")
    elif swept.engine.name == "postgresql" and kind == "collation":
        swept.do("CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false)")
    first, second, key = ("7", "0", "007") if kind == "integer" else ("Alice", "Bob", "alice")
    swept.make()
    swept.do(
        f"ALTER TABLE note ADD person {column_type}",
        f"INSERT INTO note VALUES (1, 'acme', '2020-01-01', '{first}'), (2, 'acme', '2020-01-01', '{second}')",
    )
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        for value in ("Alice Smith", key):
            assert archived_ids(app, sweep) == [1, 2]
            assert app.sweeps.erase("acme", table="note", key={"person": value}, reason="request").problems == ()
        assert archived_ids(app, sweep) == ([1, 2] if kind == "text" else [2])


def recheck_holds(swept, app):
    """Let an hour pass, without ending any undo period."""
    swept.do(f"UPDATE redrive_archive SET erase_at = erase_at - {HOUR}")
    upkeep(app)


@pytest.mark.slow
@pytest.mark.parametrize(("request_for", "kept"), [("tenant", [3]), ("person", [2, 3])])
def test_records_that_a_hold_kept_from_an_erasure_are_erased_on_release(swept, request_for, kept):
    swept.make()
    add_notes(swept, 1, 2)
    add_notes(swept, 3, tenant="zenith")
    add_lines(swept, 1, 2, 3)
    with swept.app(notes=ARCHIVED | {"permanent_tenants": False}) as app:
        sweep = run_sweep(app)
        swept.do("INSERT INTO hold (id, tenant) VALUES (1, 'zenith')")
        if request_for == "tenant":
            erase_acme(app)
        else:
            app.sweeps.erase("acme", table="note", key={"id": 1}, reason="request")
        app.sweeps.extend(sweep, until=datetime.now(UTC) + timedelta(days=60), reason="review")
        recheck_holds(swept, app)
        assert archived_ids(app, sweep) == [1, 2, 3]
        swept.do("DELETE FROM hold")
        recheck_holds(swept, app)
        assert archived_ids(app, sweep) == kept
        assert app.sweeps.show(sweep).archive.records == len(kept)
        assert expire(swept, app, sweep) == []


@pytest.mark.slow
def test_restore_omits_the_records_that_a_hold_kept_from_an_erasure(swept):
    swept.make()
    add_notes(swept, 1, 2)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do("INSERT INTO hold (id, tenant) VALUES (1, 'acme')")
        app.sweeps.erase("acme", table="note", key={"id": 1}, reason="request")
        swept.do("DELETE FROM hold")
        report = app.sweeps.restore(sweep, reason="wrong period")
        assert [(conflict.key, conflict.kind) for conflict in report.conflicts] == [("1", "erasure_requested")]
        assert (swept.notes(), archived_ids(app, sweep)) == ([2], [1])


@pytest.mark.slow
@pytest.mark.parametrize("is_whole_tenant", [False, True])
def test_held_record_stays_restorable_if_an_unselected_one_needs_it(swept, is_whole_tenant):
    swept.make()
    add_notes(swept, 1)
    swept.do(
        f"CREATE TABLE line (id INTEGER PRIMARY KEY, tenant TEXT, at {swept.time}, note INTEGER REFERENCES note)",
        "INSERT INTO line SELECT 10 * id, tenant, at, id FROM note",
    )
    with swept.app(notes=WITH_LINES, lines={**UNHELD, "table": "line"}) as app:
        lines, notes = run_sweep(app, "lines"), run_sweep(app)
        swept.do("INSERT INTO hold (id, tenant) VALUES (1, 'acme')")
        app.sweeps.erase("acme", policies=("notes", "lines") if is_whole_tenant else ("notes",), reason="request")
        restored = [app.sweeps.restore(sweep, reason="wrong period").restored for sweep in (notes, lines)]
        assert restored == ([0, 0] if is_whole_tenant else [1, 1])


@pytest.mark.slow
def test_table_that_live_rows_may_lead_to_is_reported_as_unsearched(swept):
    swept.make()
    add_notes(swept, 1, 2)
    swept.do(
        "ALTER TABLE note ADD email TEXT DEFAULT 'ada@example.com'",
        f"CREATE TABLE line (id INTEGER PRIMARY KEY, tenant TEXT, at {swept.time}, note INTEGER REFERENCES note)",
        "CREATE TABLE tag (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note ON DELETE CASCADE)",
        "INSERT INTO line SELECT 10 * id, tenant, at, id FROM note",
        "INSERT INTO tag SELECT id, id FROM note",
        "UPDATE note SET at = '2999-01-01' WHERE id = 2",
    )
    with swept.app(notes=WITH_LINES, lines={**UNHELD, "table": "line"}) as app:
        lines, _ = run_sweep(app, "lines"), run_sweep(app)
        report = app.sweeps.erase("acme", table="note", key={"email": "ada@example.com"}, reason="request")
        assert (archived_ids(app, lines, "line"), report.unsearched_tables) == ([20], ("line",))


@pytest.mark.slow
def test_uuid_tenant_behind_a_parent_is_searched_and_exported_in_any_notation(swept_postgres):
    tenant = str(uuid4())
    swept_postgres.do(
        "CREATE TABLE project (id INTEGER PRIMARY KEY, org UUID NOT NULL)",
        "CREATE TABLE note (id INTEGER PRIMARY KEY, project INTEGER NOT NULL REFERENCES project, at timestamptz)",
        f"INSERT INTO project VALUES (1, '{tenant}')",
        "INSERT INTO note VALUES (1, 1, '2020-01-01')",
    )
    with swept_postgres.app(notes={**UNHELD, "tenant": {"via": "project", "column": "org"}}) as app:
        sweep = run_sweep(app)
        assert app.sweeps.preview_erase(tenant).other_tenant_policies == ()
        with pytest.raises(NotFound):
            app.sweeps.preview_erase(str(uuid4()))
        assert len(list(app.sweeps.export(sweep, tenant=tenant.upper()))) == 1
        swept_postgres.do(f"UPDATE project SET org = '{(new := uuid4())}'")
        assert app.sweeps.preview_erase(new.hex).other_tenant_policies == ("notes",)
