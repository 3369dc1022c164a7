"""A child without a foreign key arrives during a batch, and a change beneath it commits while its DELETE runs."""

from contextlib import ExitStack, suppress
from typing import Any

import psycopg
import pytest
import sqlalchemy as sa
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import ARCHIVED, add_notes
from tests.sweeps.guard_recorder import record_guarded_transactions
from tests.sweeps.open_writers import commit_when_awaited

from redrive.sweeps.deletion.batch import process_batch

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("sweep-never-overtakes-a-hold")]

DELETE_FILES = 'DELETE FROM "public"."file"'
LATE_FILE = "INSERT INTO file VALUES (-1, 1)"
RACES = {
    "insert": (LATE_FILE, "INSERT INTO page VALUES (-2, -1, true)"),
    "flag": (f"{LATE_FILE}; INSERT INTO page VALUES (-2, -1, false)", "UPDATE page SET held = true WHERE id = -2"),
}
"""The rows that arrive, and the change that leaves a held page beneath them."""


def create_files(swept: Swept, action: str, archive: str | None) -> dict[str, Any]:
    """Create a note with a file and a page, and return the policies. Late files go to a partition of their own."""
    swept.make()
    add_notes(swept, 1)
    swept.do(
        "CREATE TABLE file (id integer PRIMARY KEY, note integer) PARTITION BY RANGE (id)",
        "CREATE TABLE late_file PARTITION OF file FOR VALUES FROM (MINVALUE) TO (0)",
        "CREATE TABLE early_file PARTITION OF file DEFAULT",
        f"""CREATE TABLE page (id integer PRIMARY KEY, file integer REFERENCES file ON DELETE {action}, held boolean,
            tenant text DEFAULT 'acme', at timestamptz DEFAULT '2020-01-01')""",
        *(f"CREATE INDEX ON {index}" for index in ("file (note)", "page (file)")),
        "INSERT INTO file VALUES (11, 1)",
        "INSERT INTO page VALUES (12, 11)",
    )
    files: dict[str, Any] = {"table": "file", "column": "note"}
    if action == "NO ACTION":
        files["children"] = [{"table": "page", "column": "file", "action": "set_null"}]
    notes = {**(ARCHIVED if archive else {**POLICY, "holds": False}), "children": [files]}
    return {"notes": notes, "pages": {**POLICY, "table": "page", "holds": {"column": "held"}}}


@pytest.mark.parametrize("archive", ["archive", None])
@pytest.mark.parametrize("action", ["CASCADE", "SET NULL", "NO ACTION"])
@pytest.mark.parametrize("race", RACES)
def test_held_row_beneath_a_late_child_is_unchanged(
    swept_postgres: Swept, race: str, action: str, archive: str | None
) -> None:
    swept, (arrival, change) = swept_postgres, RACES[race]
    contested_sql = 'UPDATE "public"."page"' if action == "NO ACTION" else DELETE_FILES
    held_pages = "SELECT id, file FROM page WHERE held"

    def run_batch(arrival_position: int | None) -> list[bool]:
        """Check one interleaving, and return whether each statement was the contested one."""
        is_contested = list[bool]()

        def interfere(_db: Any, _cursor: Any, sql: str, *_: Any) -> None:
            open_change.close()
            if len(is_contested) == arrival_position:
                writer.execute(arrival)
            is_contested.append(contested_sql in sql)
            if is_contested[-1] and arrival_position is not None:
                writer.execute("BEGIN; SET LOCAL lock_timeout = 1")
                with suppress(psycopg.errors.LockNotAvailable):  # the batch came first
                    writer.execute(change)
                    open_change.enter_context(commit_when_awaited(writer))
                    return
                writer.rollback()

        with target.dry_run_transaction(lock_ms=60_000) as db, ExitStack() as open_change:
            sa.event.listen(db, "before_cursor_execute", interfere)
            process_batch(db, rows, rows.policy, delivery, 1, 10, lambda: 7)
            sa.event.remove(db, "before_cursor_execute", interfere)
            held = writer.execute(held_pages).fetchall()
            assert db.exec_driver_sql(held_pages).all() == held
            kept = db.scalars(sa.text("SELECT id FROM note UNION SELECT id FROM file WHERE id > 0 ORDER BY 1")).all()
            assert kept == ([1, 11] if held else [])
        outcomes.add(bool(held))
        writer.execute("DELETE FROM page WHERE id < 0; DELETE FROM file WHERE id < 0")
        return is_contested

    with (
        swept.app(**create_files(swept, action, archive)) as app,
        psycopg.connect(swept.url, autocommit=True) as writer,
    ):
        app.sweeps.run("notes")
        target, outcomes = app.cleanup_policies._target("notes"), set[bool]()
        rows = target.rows(app.sweeps.policy("notes"))
        ((delivery,),) = writer.execute("SELECT delivery FROM redrive_cleanup.redrive_partition")
        run_batch(None)  # the first batch also reads the catalog
        contested_position = run_batch(None).index(True)
        for distance in range(6):
            run_batch(contested_position - distance)
    assert outcomes == {True, False}


@pytest.mark.parametrize("archive", ["archive", None])
def test_statements_for_late_children_are_compiled_before_holds_wait(
    swept_postgres: Swept, archive: str | None
) -> None:
    with swept_postgres.app(**create_files(swept_postgres, "SET NULL", archive)) as app:
        app.sweeps.run("notes")
        with record_guarded_transactions() as batches:
            app.run(burst=True)
    (batch,) = (batch for batch in batches if DELETE_FILES in "".join(batch.statements))
    assert [sql for sql in batch.compiled if '"public".' in sql] == []


def test_locked_children_are_deleted_despite_updates_null_keys_and_self_references(swept_postgres: Swept) -> None:
    swept = swept_postgres
    policies = create_files(swept, "NO ACTION", "archive")
    swept.do(
        "ALTER TABLE file ADD name text, ADD edits integer, ADD UNIQUE (id, name)",
        """CREATE TABLE copy (id integer PRIMARY KEY, file integer, name text,
            source integer REFERENCES copy ON DELETE CASCADE,
            FOREIGN KEY (file, name) REFERENCES file (id, name) ON DELETE CASCADE)""",
        """CREATE FUNCTION edit() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN UPDATE file SET edits = 1 WHERE id = OLD.file; RETURN NULL; END'""",
        "CREATE TRIGGER edit AFTER UPDATE OR DELETE ON page FOR EACH ROW EXECUTE FUNCTION edit()",
        "INSERT INTO file VALUES (13, 1, 'a, \"b\"')",
        "INSERT INTO copy SELECT 14, id, name, 14 FROM file WHERE id = 13",
    )
    copies = {"table": "copy", "column": ["file", "name"], "children": [{"table": "copy", "column": "source"}]}
    policies["notes"]["children"][0]["children"].append(copies)
    policies["notes"]["triggers"] = {"edit": []}
    with swept.app(**policies) as app:
        app.sweeps.run("notes")
        app.run(burst=True)
    assert [swept.count(table) for table in ("note", "file", "copy", "page")] == [0, 0, 0, 1]
