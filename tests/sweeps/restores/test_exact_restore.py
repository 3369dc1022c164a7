"""A restore reproduces the archived rows despite triggers and migrations, or changes nothing and names the cause."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import ARCHIVED, add_lines, add_notes, contents, run_sweep

from redrive import Redrive
from redrive.errors import ConfigError, Conflict, InvalidInput
from redrive.sweeps.restores.restore import RestoreConflict, RestoreReport

postgres_only = pytest.mark.parametrize("swept", ["postgres"], indirect=True)


@dataclass
class Undo:
    """A finished sweep, and the tables as they were before it."""

    swept: Swept
    app: Redrive
    sweep: str
    before: Any

    def restore(self, **options: Any) -> RestoreReport:
        return self.app.sweeps.restore(self.sweep, reason="wrong period", **options)

    def refusal(self, **options: Any) -> RestoreConflict:
        """Check that a restore changes neither the tables nor the archive, and return its first conflict."""
        tables, archive = contents(self.swept), list(self.app.sweeps.export(self.sweep))
        report = self.restore(**options)
        assert (report.restored, contents(self.swept), list(self.app.sweeps.export(self.sweep))) == (0, tables, archive)
        return report.conflicts[0]

    def assert_exact(self, **options: Any) -> None:
        assert self.restore(**options).conflicts == ()
        assert contents(self.swept) == self.before


@contextmanager
def swept_notes(swept: Swept, *statements: str) -> Iterator[Undo]:
    """Create notes 1 and 2 with a line each, run the statements, and sweep."""
    swept.make()
    add_notes(swept, 1, 2)
    add_lines(swept, 1, 2)
    swept.do(*statements)
    before = contents(swept)
    with swept.app(notes=ARCHIVED) as app:
        yield Undo(swept=swept, app=app, sweep=run_sweep(app), before=before)


def add_trigger(swept: Swept, name: str, event: str, action: str) -> None:
    """Create an AFTER trigger, which PostgreSQL defers until the commit."""
    if swept.engine.name == "sqlite":
        swept.do(f'CREATE TRIGGER "{name}" /* on delete */ AFTER {event} BEGIN {action}; END')
    else:
        swept.do(
            f'CREATE FUNCTION "{name}"() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {action}; RETURN NULL; END$$',
            f'CREATE CONSTRAINT TRIGGER "{name}" AFTER {event} INITIALLY DEFERRED FOR EACH ROW '
            f'EXECUTE FUNCTION "{name}"()',
        )


def query(swept: Swept, sql: str) -> list[tuple[Any, ...]]:
    with swept.engine.begin() as db:
        return sorted(map(tuple, db.exec_driver_sql(sql)))


TASKS = (
    "CREATE TABLE task (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note ON DELETE SET NULL, title TEXT)",
    "CREATE INDEX task_note ON task (note)",
    "INSERT INTO task VALUES (1, 1, 'a'), (2, 2, 'b')",
)


@pytest.mark.slow
@pytest.mark.promise("sweep-restore-exact")
def test_triggers_require_a_choice_and_cannot_change_restored_rows(swept: Swept) -> None:
    with swept_notes(swept) as undo:
        add_trigger(swept, "on :stamp", "INSERT ON note", "UPDATE note SET at = '2999-01-01' WHERE id = NEW.id")
        with pytest.raises(Conflict, match="on :stamp"):
            undo.restore()
        conflict = undo.refusal(triggers="fire")
        assert (conflict.table, conflict.kind, conflict.detail.split()[0]) == ("note", "value_changed", "at")
        assert "--triggers skip" in conflict.hint
        undo.assert_exact(triggers="skip")
    add_notes(swept, 3)
    assert query(swept, "SELECT id FROM note WHERE at > '2998-01-01'") == [(3,)]


@pytest.mark.full
def test_chosen_triggers_fire_once_and_only_for_restored_records(swept: Swept) -> None:
    with swept_notes(swept, "CREATE TABLE queue (id INTEGER)", *TASKS) as undo:
        add_trigger(swept, "enqueue", "INSERT ON note", "INSERT INTO queue VALUES (NEW.id)")
        add_trigger(swept, "unlink", "UPDATE OF note ON task", "UPDATE task SET note = NULL WHERE note = 2")
        add_trigger(swept, "retitled", "UPDATE OF title ON task", "DELETE FROM queue")
        add_trigger(swept, "deleted", "DELETE ON note", "UPDATE queue SET id = 0")
        preview = undo.app.sweeps.preview_restore(undo.sweep)
        assert [trigger.name for trigger in preview.triggers] == ["enqueue", "unlink"]
        (conflict,) = undo.restore(triggers="fire").conflicts
        assert (conflict.key, conflict.table, conflict.kind) == ("2", "task", "value_changed")
        assert (preview.conflicts, swept.notes(), swept.notes("queue")) == ((conflict,), [1], [1])
        swept.do("DELETE FROM queue")
        undo.assert_exact(triggers="skip")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("action", "kind"),
    [
        pytest.param("INSERT INTO line VALUES (NEW.id, NEW.id)", "row_added", id="extra"),
        pytest.param("INSERT INTO line VALUES (NEW.id * 10, NEW.id)", "unique_violation", id="same"),
    ],
)
@pytest.mark.full_except("sqlite-extra")
def test_trigger_that_creates_a_child_does_not_double_it(swept: Swept, action: str, kind: str) -> None:
    with swept_notes(swept) as undo:
        add_trigger(swept, "first_line", "INSERT ON note", action)
        conflict = undo.refusal(triggers="fire")
        assert (conflict.table, conflict.kind, "--triggers skip" in conflict.hint) == ("line", kind, True)
        undo.assert_exact(triggers="skip")


@pytest.mark.full
def test_skipping_triggers_keeps_foreign_keys_and_the_hold_guard(swept: Swept) -> None:
    with swept_notes(
        swept,
        "ALTER TABLE hold ADD source INTEGER REFERENCES note ON DELETE SET NULL",
        "CREATE INDEX hold_source ON hold (source)",
        "INSERT INTO hold VALUES (1, 'acme', 9, '2020-01-01', 1)",
        "CREATE TABLE author (id INTEGER PRIMARY KEY)",
    ) as undo:
        add_trigger(swept, "on_hold", "UPDATE ON hold", "DELETE FROM line")
        add_trigger(swept, "on_line", "INSERT ON line", "DELETE FROM line")
        swept.do("ALTER TABLE line ADD author INTEGER DEFAULT 7 REFERENCES author")
        assert undo.refusal(triggers="skip").table == "line"
        swept.do("INSERT INTO author VALUES (7)")
        count_changes = "SELECT coalesce(sum(changes), 0) FROM redrive_hold_change"
        changes = query(swept, count_changes)
        assert undo.restore(triggers="skip").rows == {"line": 2, "note": 2}
        assert query(swept, count_changes) > changes


@pytest.mark.slow
@postgres_only
def test_triggers_fire_for_a_write_that_starts_while_a_restore_skips_them(swept: Swept) -> None:
    with swept_notes(swept, "CREATE TABLE queue (id INTEGER)") as undo, ThreadPoolExecutor(1) as pool:
        add_trigger(swept, "enqueue", "INSERT ON note", "INSERT INTO queue VALUES (NEW.id)")
        writes = []

        def start_write(db: Any, cursor: Any, sql: str, *_: Any) -> None:
            if "DISABLE trigger" in sql:
                writes.append(pool.submit(add_notes, swept, 3))
                while not writes[0].done() and not query(swept, "SELECT 1 FROM pg_locks WHERE NOT granted"):
                    pass

        sa.event.listen(sa.Engine, "after_cursor_execute", start_write)
        try:
            undo.restore(triggers="skip")
            writes[0].result()
        finally:
            sa.event.remove(sa.Engine, "after_cursor_execute", start_write)
    assert (swept.notes(), swept.notes("queue")) == ([1, 2, 3], [3])


@pytest.mark.full
@postgres_only
def test_rules_and_triggers_of_partitions_are_skipped_and_keep_their_state(swept: Swept) -> None:
    with swept_notes(
        swept,
        "CREATE TABLE mark (note int REFERENCES note ON DELETE CASCADE, word text) PARTITION BY LIST (note)",
        "CREATE TABLE mark_1 PARTITION OF mark FOR VALUES IN (1)",
        "CREATE TABLE mark_2 PARTITION OF mark DEFAULT",
        "CREATE INDEX ON mark (note)",
        "INSERT INTO mark VALUES (1, 'a'), (1, 'a'), (2, 'b')",
        "CREATE FUNCTION shout() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.word = 1; RETURN NEW; END'",
        "CREATE TRIGGER shared BEFORE INSERT ON mark FOR EACH ROW EXECUTE FUNCTION shout()",
        'CREATE TRIGGER "own%%" BEFORE INSERT ON mark_2 FOR EACH ROW EXECUTE FUNCTION shout()',
        'ALTER TABLE mark_2 ENABLE ALWAYS TRIGGER "own%%", DISABLE TRIGGER shared',
    ) as undo:
        assert undo.refusal(triggers="fire").detail.split()[0] == "word"
        swept.do("CREATE RULE ignore AS ON INSERT TO line DO INSTEAD NOTHING")
        modes = "SELECT oid, tgenabled FROM pg_trigger UNION SELECT oid, ev_enabled FROM pg_rewrite"
        before, preview = query(swept, modes), undo.app.sweeps.preview_restore(undo.sweep)
        assert ([trigger.name for trigger in preview.triggers], preview.restored) == (["ignore", "own%", "shared"], 0)
        undo.assert_exact(triggers="skip")
        assert query(swept, modes) == before


@pytest.mark.full
@postgres_only
def test_missing_privileges_are_named(swept: Swept) -> None:
    role = f"restorer_{swept.engine.url.database}"
    with swept_notes(swept) as undo:
        add_trigger(swept, "idle", "INSERT ON line", "NULL")
        swept.do(
            f"CREATE ROLE {role} LOGIN",
            f"GRANT USAGE ON SCHEMA public, redrive_cleanup TO {role}",
            f"GRANT SELECT ON note, line TO {role}",
            f"GRANT ALL ON ALL TABLES IN SCHEMA redrive_cleanup TO {role}",
        )
    url = sa.make_url(swept.url).set(username=role).render_as_string(hide_password=False)
    with Redrive(swept.ledger, cleanup={"notes": {**ARCHIVED, "database": url}}) as undo.app:
        with pytest.raises(ConfigError, match="ownership of line"):
            undo.restore(triggers="skip")
        with pytest.raises(ConfigError, match="INSERT") as error:
            undo.restore(triggers="fire")
        swept.do(str(error.value.hint))
        undo.assert_exact(triggers="fire")


@pytest.mark.full
@postgres_only
def test_changed_type_is_accepted_only_if_it_keeps_the_value(swept: Swept) -> None:
    columns = {  # the archived type and value, a lossy type, and a lossless one
        "price": ("numeric(8, 2)", "1.25", "numeric(8, 1)", "numeric(12, 4)"),
        "seen": ("timestamp", "2020-01-02 03:04:05.6", "date", "timestamptz"),
        "ratio": ("float8", "0.123456789012", "real", "numeric"),
        "body": ("text", '{"b":1,  "a":2}', "short", "jsonb"),
    }
    additions = (f"ALTER TABLE line ADD {name} {old} DEFAULT '{value}'" for name, (old, value, *_) in columns.items())
    alter = "ALTER TABLE line ALTER {0} DROP DEFAULT, ALTER {0} TYPE {1} USING NULL".format
    with swept_notes(swept, "CREATE DOMAIN short AS varchar(3)", *additions) as undo:
        for name, (*_, lossy, lossless) in columns.items():
            swept.do(alter(name, lossy))
            conflict = undo.refusal()
            assert (conflict.table, conflict.kind, conflict.detail.split()[0]) == ("line", "value_changed", name)
            swept.do(alter(name, lossless))
        assert undo.restore().restored == 2


@pytest.mark.full
@pytest.mark.parametrize("definition", ["INTEGER", "INTEGER GENERATED ALWAYS AS (id) STORED"])
def test_column_that_would_convert_or_compute_its_value_is_a_conflict(swept: Swept, definition: str) -> None:
    with swept_notes(swept, "ALTER TABLE line ADD code TEXT DEFAULT '007'") as undo:
        swept.do("DROP TABLE line")
        add_lines(swept, columns=f", code {definition}")
        conflict = undo.refusal()
        assert (conflict.kind, conflict.detail.split()[0]) == ("value_changed", "code")
        is_offered = "--discard-dropped-columns" in conflict.hint
        assert bool(undo.restore(discard_dropped_columns=True).restored) == is_offered == ("GENERATED" in definition)


@pytest.mark.slow
@postgres_only
def test_lost_parent_clears_only_the_columns_that_its_foreign_key_lists(swept: Swept) -> None:
    with swept_notes(
        swept,
        "CREATE TABLE author (org text, id int, PRIMARY KEY (org, id))",
        "INSERT INTO author VALUES ('acme', 1)",
        "ALTER TABLE line ADD org text DEFAULT 'acme', ADD author int DEFAULT 1, "
        "ADD FOREIGN KEY (org, author) REFERENCES author ON DELETE SET NULL (author)",
    ) as undo:
        swept.do("DELETE FROM author")
        report = undo.restore()
    assert query(swept, "SELECT id, org, author FROM line") == [(10, "acme", None), (20, "acme", None)]
    assert report.references_cleared == 2


@pytest.mark.full
@postgres_only
@pytest.mark.parametrize(
    "constraint", ["CHECK (author < 0)", "FOREIGN KEY (author) REFERENCES author ON DELETE SET NULL"]
)
def test_rows_that_violate_a_not_valid_constraint_stay_archived(swept: Swept, constraint: str) -> None:
    with swept_notes(
        swept,
        "CREATE TABLE author (id int PRIMARY KEY)",
        "ALTER TABLE line ADD author int DEFAULT 1",
        f"ALTER TABLE line ADD CONSTRAINT recent {constraint} NOT VALID",
    ) as undo:
        conflict = undo.refusal()
        assert "NOT VALID" in conflict.detail
        assert "recent" in conflict.hint
        swept.do("ALTER TABLE line DROP CONSTRAINT recent")
        undo.assert_exact()


@pytest.mark.slow
@pytest.mark.critical
def test_renames_and_values_adapt_the_archive_to_a_migrated_schema(swept: Swept) -> None:
    text = "'); DROP TABLE memo; -- :rows %s {0}"
    options: dict[str, Any] = {}
    with swept_notes(swept, *TASKS) as undo:
        swept.do(
            "ALTER TABLE note RENAME TO memo",
            "ALTER TABLE task RENAME note TO memo",
            "DROP TABLE line",
            "CREATE TABLE line (id INTEGER PRIMARY KEY, memo INTEGER REFERENCES memo, "
            "body TEXT NOT NULL, done BOOLEAN NOT NULL)",
        )
        assert "--rename-column line.note=" in undo.refusal().hint
        options["rename_columns"] = {"line.note": "memo", "task.note": "memo"}
        assert "--value line.done=" in undo.refusal(**options).hint
        options["values"] = {"line.body": text, "line.done": False, "line.id": 99}
        assert "--rename-table note=" in undo.refusal(**options).hint
        options["rename_tables"] = {"note": "memo"}
        mistakes: list[dict[str, Any]] = [
            {"triggers": "yes"},
            {"values": {"body": 1}},
            {"values": {"line.bdoy": 1}},
            {"values": {"line.body": []}},
            {"values": {"line.body": "\0"}},
            {"rename_tables": {"note": 'a".memo'}},
            {"rename_tables": {"line": "task"}},
            {"rename_columns": {"line.note": "id"}},
        ]
        for mistake in mistakes:
            with pytest.raises(InvalidInput) as error:
                undo.restore(**options | mistake)
            assert error.value.param in mistake
        assert [undo.restore(**options).restored for _ in range(2)] == [2, 0]
        assert "DROP TABLE" not in str(list(undo.app.audit.export()))
    assert query(swept, "SELECT * FROM line") == [(10, 1, text, False), (20, 2, text, False)]
    assert (contents(swept)["memo"], contents(swept)["task"]) == (undo.before["note"], undo.before["task"])


@pytest.mark.full
def test_restore_without_the_policy_still_notices_another_tenants_key(swept: Swept) -> None:
    with swept_notes(
        swept,
        "CREATE TABLE author (id INTEGER PRIMARY KEY, tenant TEXT)",
        "INSERT INTO author VALUES (1, 'acme')",
        "ALTER TABLE line ADD author INTEGER REFERENCES author",
        "UPDATE line SET author = 1",
    ) as undo:
        swept.do("UPDATE author SET tenant = 'zenith'")
    with Redrive(swept.ledger) as undo.app:
        assert undo.refusal().kind == "other_tenant"
        swept.do("UPDATE author SET tenant = 'acme'")
        undo.assert_exact()


@pytest.mark.full
def test_records_that_refer_to_each_other_are_restored_from_separate_pages(
    swept: Swept, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.sweeps.archive_storage.archive_store.PAGE_BYTES", 1)
    monkeypatch.setattr("redrive.sweeps.restores.restore_statements.MAX_INSERT_SIZE", 1)
    with swept_notes(
        swept,
        "INSERT INTO note VALUES (3, 'acme', '2020-01-01'), (4, 'acme', '2020-01-01')",
        "ALTER TABLE note ADD pinned INTEGER REFERENCES line ON DELETE SET NULL",
        "UPDATE note SET pinned = 30 - 10 * id WHERE id < 3",
        "CREATE TABLE edge (a INTEGER REFERENCES note ON DELETE CASCADE, b INTEGER REFERENCES note ON DELETE CASCADE)",
        "INSERT INTO edge VALUES (3, 4), (4, 3)",
    ) as undo:
        add_notes(swept, 4)
        assert {conflict.key: conflict.kind for conflict in undo.restore().conflicts} == {
            "3": "parent_replaced",
            "4": "key_reused",
        }
        swept.do("DELETE FROM note WHERE id = 4")
        undo.assert_exact()


@pytest.mark.full
@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_restoring_a_tenant_reads_no_other_tenants_batches(swept: Swept) -> None:
    steps: list[None] = []

    def count_steps(db: Any) -> None:
        db.connection.driver_connection.set_progress_handler(lambda: steps.append(None), 10)

    def restore_cost(tenant: str) -> int:
        steps.clear()
        sa.event.listen(sa.Engine, "begin", count_steps)
        try:
            assert undo.restore(tenant=tenant).restored == 1
        finally:
            sa.event.remove(sa.Engine, "begin", count_steps)
        return len(steps)

    with swept_notes(swept, "UPDATE note SET tenant = 'zenith' WHERE id = 2", *TASKS) as undo:
        cost_among_two = restore_cost("acme")
        distinct_columns = {
            "redrive_partition": ("delivery", "number", "tenant"),
            "redrive_archive": ("id", "number", "tenant"),
            "redrive_archive_part": ("id", "archive"),
        }
        with swept.engine.begin() as db:
            for table, columns in distinct_columns.items():
                row = db.exec_driver_sql(f"SELECT * FROM {table}").mappings().all()[-1]
                copies = [{**row, **dict.fromkeys(columns, number)} for number in range(100, 10_100)]
                db.execute(sa.table(table, *map(sa.column, row)).insert(), copies)
        assert restore_cost("zenith") <= 2 * cost_among_two


@pytest.mark.full
def test_restore_is_refused_if_a_trigger_deletes_rows_that_were_not_archived(swept: Swept) -> None:
    with swept_notes(swept, "CREATE TABLE summary (id INTEGER)") as undo:
        add_trigger(swept, "lines", "DELETE ON note", "/* DELETE FROM summary */ DELETE FROM line WHERE note = OLD.id")
        assert undo.app.sweeps.preview_restore(undo.sweep).restored == 2
        add_trigger(swept, "summaries", "DELETE ON note", 'DELETE FROM "summary" WHERE id = OLD.id')
        with pytest.raises(Conflict, match="summaries"):
            undo.restore(triggers="skip")
        assert swept.notes() == []
        undo.assert_exact(allow_incomplete=True)


@pytest.mark.filterwarnings("ignore:Did not recognize type")
def test_xml_fragment_is_restored_although_the_database_expects_documents(swept_postgres: Swept) -> None:
    swept_postgres.make()
    add_notes(swept_postgres, 1)
    swept_postgres.do(
        "ALTER TABLE note ADD body xml DEFAULT 'a<b/>'",
        f"ALTER DATABASE {swept_postgres.engine.url.database} SET xmloption = document",
    )
    with swept_postgres.app(notes=ARCHIVED) as app:
        app.sweeps.restore(run_sweep(app), reason="mistake")
    assert swept_postgres.notes() == [1]
