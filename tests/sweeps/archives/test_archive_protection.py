"""Archived records obey every hold source, protect the rows that they refer to, and outlive their policy."""

import sqlite3
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import ARCHIVED, AT, add_notes, end_undo_period, run_sweep

from redrive import Redrive
from redrive.errors import ConfigError
from redrive.sweeps.deletion.batch import process_batch

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("sweep-archive-holds")]
UPLOADS = {**POLICY, "table": "upload", "holds": False, "after_delete": {"handler": "remove"}}
HOLD_NOTE_1 = "INSERT INTO hold VALUES (1, 'acme', 1, NULL)"


def add_uploads(swept: Swept, action: str = "") -> None:
    """Create uploads 1 to 3, and notes 1 and 2 that refer to the upload with their ID."""
    swept.make()
    add_notes(swept, 1, 2, 3)
    swept.do(
        f"CREATE TABLE upload (id INTEGER PRIMARY KEY, tenant TEXT, at {swept.time})",
        "INSERT INTO upload SELECT * FROM note",
        f"ALTER TABLE note ADD upload INTEGER REFERENCES upload {action}",
        "DELETE FROM note WHERE id = 3",
        "UPDATE note SET upload = id",
    )


def record_jobs(app: Redrive) -> list[Any]:
    values: list[Any] = []
    app.handler("remove")(lambda context, payload: values.extend(payload.values()))
    return values


def expire(swept: Swept, app: Redrive, sweep: str) -> list[int]:
    """End the undo period, and return the IDs that stay in a sweep's archive."""
    end_undo_period(swept)
    app.run(burst=True)
    rows = app.sweeps.export(sweep) if app.sweeps.show(sweep).archive.records else ()
    return sorted(row["row"]["id"] for row in rows)


@pytest.mark.parametrize(
    ("action", "options"),
    [("", {}), ("", {"archive": "1d"}), ("ON DELETE CASCADE", {}), ("ON DELETE SET NULL", {})],
    ids=["plain", "archived", "cascade", "reset"],
)
@pytest.mark.full_except("postgres-plain")
def test_archived_reference_blocks_the_deletion_of_its_target(swept: Swept, action: str, options: Any) -> None:
    add_uploads(swept, action)
    with swept.app(notes=ARCHIVED) as app:
        notes = run_sweep(app)
    # A cascade without an archive is refused while the notes' policy still has one.
    policy = {**POLICY, "holds": ARCHIVED["holds"]} if "CASCADE" in action else ARCHIVED
    with swept.app(notes=policy, uploads=UPLOADS | options) as app:
        record_jobs(app)
        run_sweep(app, "uploads")
        assert swept.notes("upload") == [1, 2]
        swept.do(HOLD_NOTE_1)
        assert expire(swept, app, notes) == [1]
        app.sweeps.run("uploads")
        app.run(burst=True)
        assert (swept.notes("upload"), app.sweeps.restore(notes, reason="litigation").restored) == ([1], 1)


@pytest.mark.full
@pytest.mark.parametrize("archive", ["installed", "installed_later"])
def test_reference_protects_its_target_while_it_is_being_archived(swept_postgres: Swept, archive: str) -> None:
    swept = swept_postgres
    add_uploads(swept)
    swept.do("INSERT INTO upload VALUES (4, 'acme', '2019-01-01')")

    def batch_of(app: Redrive, name: str) -> Any:
        (partition,) = app.sweeps.tenants(app.sweeps.run(name, AT).id)
        rows = app.cleanup_policies._target(name).rows(app.sweeps.policy(name))
        return lambda db, size: process_batch(db, rows, rows.policy, partition.delivery, 0, size, app.ledger.estimate)

    with swept.app(uploads=UPLOADS if archive == "installed" else {**POLICY, "table": "upload", "holds": False}) as app:
        delete_uploads, target = batch_of(app, "uploads"), app.cleanup_policies._target("uploads")
        with swept.app(notes=ARCHIVED) as other:
            archive_notes = batch_of(other, "notes")
            with target.write_transaction() as archiving:
                assert archive_notes(archiving, 10).deleted == 2
                if archive == "installed":
                    with target.dry_run_transaction() as db:
                        assert delete_uploads(db, 10).deleted == 2
        with suppress(ConfigError), target.write_transaction() as db:
            delete_uploads(db, 10)
    assert swept.notes("upload") == ([1, 2] if archive == "installed" else [1, 2, 3, 4])


@pytest.mark.full_except("sqlite")
def test_archived_target_is_erased_after_the_records_that_refer_to_it(swept: Swept) -> None:
    add_uploads(swept, "ON DELETE CASCADE")
    with swept.app(notes=ARCHIVED, uploads={**UPLOADS, "archive": "1d"}) as app:
        jobs, notes, uploads = record_jobs(app), run_sweep(app), run_sweep(app, "uploads")
        swept.do(HOLD_NOTE_1)
        assert (expire(swept, app, notes), expire(swept, app, uploads), sorted(jobs)) == ([1], [1], [2, 3])


@pytest.mark.full
def test_held_record_keeps_its_target_in_the_same_batch(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2, 3)
    swept.do(
        "ALTER TABLE note ADD up INTEGER REFERENCES note ON DELETE SET NULL", "UPDATE note SET up = 2 WHERE id = 1"
    )
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do(HOLD_NOTE_1)
        assert set(expire(swept, app, sweep)) == {1, 2}


@pytest.mark.parametrize("held_table", ["note", "upload"])
@pytest.mark.full_except("sqlite-note")
def test_where_hold_protects_archived_rows_and_their_archived_children(swept: Swept, held_table: str) -> None:
    add_uploads(swept, "ON DELETE CASCADE")
    policies = {f"{table}s": {**ARCHIVED, "table": table, "holds": False} for table in ("note", "upload")}
    policies[f"{held_table}s"]["holds"] = {"where": f"EXISTS (SELECT 1 FROM hold WHERE hold.note = {held_table}.id)"}
    with swept.app(**policies) as app:
        sweep, _ = run_sweep(app), run_sweep(app, "uploads")
        swept.do(HOLD_NOTE_1)
        assert expire(swept, app, sweep) == [1]


@pytest.mark.parametrize(("column", "expected"), [("id", [2]), ("path", ["b", "c"])], ids=["key", "path"])
@pytest.mark.parametrize("new_row", ["live", "archived"])
@pytest.mark.full_except("sqlite-live-key")
def test_job_that_would_name_a_newer_row_is_withheld(swept: Swept, new_row: str, column: str, expected: Any) -> None:
    swept.make()
    add_notes(swept, 1, 2, 3)
    swept.do("ALTER TABLE note ADD path TEXT DEFAULT 'a'", "UPDATE note SET path = substr('abc', id, 1)")
    with swept.app(notes={**ARCHIVED, "after_delete": {"handler": "remove", "columns": [column]}}) as app:
        jobs, sweep = record_jobs(app), run_sweep(app)
        add_notes(swept, 1, 3, tenant="zenith")
        if new_row == "archived":
            app.sweeps.run("notes")
            app.run(burst=True)
            swept.do("INSERT INTO hold VALUES (1, 'zenith', NULL, NULL)")
        assert (expire(swept, app, sweep), sorted(jobs)) == ([], expected)


@pytest.mark.full_except("sqlite")
def test_archive_outlives_the_last_policy_and_obeys_its_holds_until_they_are_retired(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    add_notes(swept, 3, tenant="zenith")
    with swept.app(notes={**ARCHIVED, "after_delete": {"handler": "remove"}}) as app:
        sweep = run_sweep(app)
    swept.do(HOLD_NOTE_1)
    with Redrive(swept.ledger) as app:
        jobs = record_jobs(app)
        assert ([view.id for view in app.sweeps.latest("notes")], len(list(app.sweeps.tenants(sweep)))) == ([sweep], 2)
        assert app.sweeps.restore(sweep, reason="mistake", tenant="zenith").restored == 1
        assert (expire(swept, app, sweep), jobs, list(app.sweeps.check())) == ([1], [2], [])
        app.sweeps.install(forget=["notes"], actor="ana")
        assert (expire(swept, app, sweep), jobs) == ([], [2, 1])
        retirements = "SELECT actor FROM audit WHERE action = 'retention.holds_retired'"
        with closing(sqlite3.connect(swept.ledger.removeprefix("sqlite:///"))) as ledger:
            assert ledger.execute(retirements).fetchall() == [("ana",)]


@pytest.mark.parametrize("policy", ["updated", "removed"])
@pytest.mark.full_except("sqlite-updated")
def test_archive_expires_and_obeys_holds_after_its_table_is_renamed(swept: Swept, policy: str) -> None:
    add_uploads(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    swept.do("ALTER TABLE note RENAME TO memo", HOLD_NOTE_1)
    policies = {"notes": {**ARCHIVED, "table": "memo"}, "uploads": UPLOADS} if policy == "updated" else {}
    with swept.app(**policies) as app:
        record_jobs(app)
        assert expire(swept, app, sweep) == [1]
        if policies:
            run_sweep(app, "uploads")
            assert swept.notes("upload") == [1]


@pytest.mark.full
def test_archive_with_unrecorded_holds_is_reported_and_not_erased(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    swept.do("DELETE FROM redrive_policy", "DROP TABLE note")  # as an earlier release left it
    with swept.app() as app:
        assert (expire(swept, app, sweep), [finding.stops for finding in app.sweeps.check()]) == ([1], [True])
        app.sweeps.install(forget=["notes"])
        assert expire(swept, app, sweep) == []


@pytest.mark.full
def test_application_leaves_the_archives_of_another_ledger_alone(swept: Swept) -> None:
    add_uploads(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    with replace(swept, ledger=f"{swept.ledger}.other").app(uploads=UPLOADS) as other:
        assert expire(swept, other, sweep) == [1, 2]
        assert not any(finding.stops for finding in other.sweeps.check())


@pytest.mark.full_except("sqlite")
def test_check_and_doctor_report_an_unreachable_database_of_a_removed_policy(swept: Swept, monkeypatch: Any) -> None:
    swept.make()
    monkeypatch.setenv("SHOP_URL", swept.url)
    with swept.app(notes={**ARCHIVED, "database": "env:SHOP_URL"}):
        monkeypatch.delenv("SHOP_URL")
    with swept.app() as app:
        assert [(finding.policy, finding.stops) for finding in app.sweeps.check()] == [("notes", True)]
        assert [group.findings[0].rule for group in app.diagnose().suspects] == ["stranded_archive"]
        app.sweeps.install(forget=["notes"])
        assert not app.sweeps.check()


@pytest.mark.full
def test_ledger_stores_no_password_of_a_swept_database(swept_postgres: Swept, tmp_path: Path) -> None:
    swept_postgres.make()
    url = sa.make_url(swept_postgres.url).set(password="hunter2").render_as_string(hide_password=False)
    with swept_postgres.app(notes={**ARCHIVED, "database": url}):
        stored = b"".join(path.read_bytes() for path in tmp_path.glob("ledger.db*") if path.is_file())
    assert (b"postgresql://" in stored, b"hunter2" in stored) == (True, False)


def test_check_reports_a_guard_that_a_sqlite_table_rebuild_dropped(tmp_path: Path) -> None:
    swept = Swept.at(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    swept.make()
    with swept.app(notes=ARCHIVED) as app:
        swept.do("DROP TABLE hold", "CREATE TABLE hold (id INTEGER PRIMARY KEY, tenant TEXT, note INT, released DATE)")
        swept.engine.dispose()
        for expected in (1, 0):
            assert sum("sweep install" in (finding.hint or "") for finding in app.sweeps.check()) == expected
            app.sweeps.install()


@pytest.mark.full
@pytest.mark.parametrize("source", ["owner", "condition"])
def test_hold_reaches_an_archived_record_through_a_renamed_reference(swept: Swept, source: str) -> None:
    add_uploads(swept, "ON DELETE CASCADE")
    swept.do("ALTER TABLE upload ADD is_held BOOLEAN DEFAULT false", "ALTER TABLE note ADD size INTEGER DEFAULT 9")

    def policies(column: str) -> dict[str, Any]:
        if source == "owner":
            return {"notes": ARCHIVED, "uploads": {**POLICY, "table": "upload", "holds": {"column": "is_held"}}}
        condition = f"EXISTS (SELECT 1 FROM upload u WHERE is_held AND u.id = note.{column})"
        return {"notes": {**ARCHIVED, "holds": {"where": condition}}}

    with swept.app(**policies("upload")) as app:
        sweep = run_sweep(app)
    swept.do("ALTER TABLE note RENAME upload TO file", "ALTER TABLE note DROP size")
    swept.do("UPDATE upload SET is_held = true WHERE id = 1")
    with swept.app(**policies("file")) as app:
        app.sweeps.install(forget=["notes"])
        assert expire(swept, app, sweep) == [1]


@pytest.mark.full
def test_erasure_by_key_names_the_former_name_of_a_reference(swept: Swept) -> None:
    add_uploads(swept)
    with swept.app(notes=ARCHIVED) as app:
        run_sweep(app)
    swept.do("ALTER TABLE note RENAME upload TO file")
    with swept.app(notes=ARCHIVED) as app:
        report = app.sweeps.erase("acme", table="upload", key={"id": 1}, reason="request")
        assert (report.erased, ["in upload" in problem for problem in report.problems]) == (0, [True])
        assert app.sweeps.erase("acme", table="note", key={"upload": 1}, reason="request").erased == 1
        assert not app.sweeps.erase("acme", table="upload", key={"id": 1}, reason="request").problems


@pytest.mark.full
def test_reference_to_a_row_that_the_application_deleted_is_cleared_only_on_request(swept: Swept) -> None:
    add_uploads(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do("DELETE FROM upload WHERE id = 1")
        assert [conflict.kind for conflict in app.sweeps.restore(sweep, reason="r").conflicts] == ["parent_missing"]
        report = app.sweeps.restore(sweep, reason="r", allow_incomplete=True)
        assert (report.restored, report.references_cleared, swept.notes()) == (1, 1, [1, 2])
