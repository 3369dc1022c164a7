"""A sweep with an archive can be undone exactly, and a record with a conflict is not restored in part."""

import json
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import ARCHIVED, AT, add_lines, add_notes, contents, run_sweep

from redrive import Redrive
from redrive.domain.actor import Actor, Role
from redrive.errors import ConfigError, Conflict, InvalidInput, NotFound
from redrive.sweeps.deletion.batch import POLICY_WITHDRAWN, process_batch
from redrive.sweeps.policies.options import parse_policies
from redrive.sweeps.restores.restore import RestoreReport
from redrive.testing.clock import Clock

POSTGRES_VALUES = {
    "numeric": ["1.10", "'NaN'", "123456789012345678901234567890.123456789012345678901234567890"],
    "numeric(8, 3)": ["1.5"],
    "float8": ["'NaN'", "'-0'", "0.1::float8 + 0.2::float8", "'-Infinity'", "5e-324"],
    "real": ["1.1754944e-38", "16777217"],
    "bigint": ["9223372036854775807"],
    "bytea": [r"'\x00ff5c22'", "''"],
    "json": ["""'{"b": 1,  "a": 1.0, "a": "\\u0000"}'""", "'null'"],
    "jsonb": ["""'{"a": [1.00, null]}'""", "'null'", """'"text"'"""],
    "text": ["''", "'NULL'", r"""E'"quoted", \\ (é😀)\n'"""],
    "char(5)": ["'ab'"],
    "varchar(5)": ["'ab  '"],
    "bit(3)": ["'101'"],
    "boolean": ["true", "false"],
    "integer[]": ["'[0:1][2:3]={{1,NULL},{3,4}}'", "'{}'"],
    "text[]": ["""ARRAY['a,b', 'NULL', NULL, '']"""],
    "mood": ["'so so'"],
    "mood[]": ["'{good}'"],
    "pair": ["ROW(NULL, NULL)", "ROW(1, 'a b')"],
    "uuid": ["gen_random_uuid()"],
    "interval": ["'-1 year 2 days -00:00:00.000001'", "'-1 day -2 hours'"],
    "timestamptz": ["'2020-03-04 05:06:07.123456+05:30'", "'infinity'", "'0044-03-15 BC'"],
    "timestamp": ["'2020-03-04 05:06:07.000001'"],
    "date": ["'2020-03-04'"],
    "timetz": ["'24:00+02'"],
    "inet": ["'192.0.2.1'", "'192.0.2.1/24'"],
    "money": ["12.34"],
    "tstzrange": ["'[2020-01-01,)'", "'empty'"],
    "tsvector": ["'a:1 b:2'"],
}
MIXED = [
    "1",
    "'1'",
    "1.0",
    "0.1 + 0.2",
    "x'00ff'",
    "x''",
    "''",
    "9e999",
    "-9223372036854775808",
    "'a' || char(0) || 'é😀'",
]
SQLITE_VALUES = dict.fromkeys(
    ("", "INTEGER", "REAL", "TEXT", "BLOB", "NUMERIC", "JSON"), (*MIXED, """'{"blob": "00"}'""")
)


def restore(app: Redrive, sweep: str, **options: Any) -> RestoreReport:
    """Restore a sweep, and check that the preview predicted the result."""
    preview = app.sweeps.preview_restore(sweep, **options)
    report = app.sweeps.restore(sweep, reason="wrong period", **options)
    assert replace(preview, preview=False, stopped_partitions=report.stopped_partitions) == report
    return report


def conflicts(report: RestoreReport) -> dict[str, tuple[str, str]]:
    return {conflict.key: (conflict.table, conflict.kind) for conflict in report.conflicts}


@pytest.mark.slow
@pytest.mark.parametrize("table", ["note", "line"])
@pytest.mark.filterwarnings("ignore:Did not recognize type")  # SQLAlchemy does not reflect composite types
@pytest.mark.full_except("sqlite-line", "postgres-note")
def test_every_column_type_is_restored_exactly(swept: Swept, table: str) -> None:
    swept.make()
    values: Any = SQLITE_VALUES
    if swept.engine.name == "postgresql":
        values = POSTGRES_VALUES
        swept.do("CREATE TYPE mood AS ENUM ('good', 'so so')", "CREATE TYPE pair AS (a integer, b text)")
        for setting in ("extra_float_digits = -3", "intervalstyle = sql_standard", "bytea_output = escape"):
            swept.do(f"ALTER DATABASE {swept.engine.url.database} SET {setting}")
    add_notes(swept, *range(1, 14))
    if table == "line":
        add_lines(swept, *range(1, 14))
    step = 10 if table == "line" else 1
    for number, (kind, literals) in enumerate(values.items()):
        swept.do(f'ALTER TABLE {table} ADD COLUMN "Value :{number}" {kind}')
        for row, literal in enumerate(literals, 1):
            swept.do(f'UPDATE {table} SET "Value :{number}" = {literal} WHERE id = {row * step}')
    if swept.engine.name == "postgresql":
        swept.do(f"ALTER TABLE {table} ADD COLUMN serial bigint GENERATED ALWAYS AS IDENTITY")
    storage = "STORED" if swept.engine.name == "postgresql" else "VIRTUAL"
    swept.do(f"ALTER TABLE {table} ADD COLUMN twice INTEGER GENERATED ALWAYS AS (id * 2) {storage}")
    before = contents(swept)
    with swept.app(notes={**ARCHIVED, "batch": 5}) as app:
        sweep = run_sweep(app)
        assert swept.count(table) == 0
        assert len([json.dumps(row, allow_nan=False) for row in app.sweeps.export(sweep)]) == 13 * (
            1 + (table == "line")
        )
        assert restore(app, sweep).restored == 13
        assert contents(swept) == before
        assert (restore(app, sweep).restored, contents(swept)) == (0, before)
        assert swept.count("redrive_archive_part") == 0


@pytest.mark.slow
@pytest.mark.promise("sweep-restore")
def test_restore_recovers_child_rows_trees_and_nulled_foreign_keys(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2, 3, 4, 5)
    add_lines(swept, 1, 2, 3)
    swept.do(
        "INSERT INTO note VALUES (0, 'acme', '2999-01-01')",
        "ALTER TABLE note ADD COLUMN parent INTEGER REFERENCES note (id)",
        "ALTER TABLE note ADD COLUMN pinned INTEGER REFERENCES line (id) ON DELETE SET NULL",
        "UPDATE note SET parent = id - 1 WHERE id IN (2, 3)",
        "UPDATE note SET pinned = 30 WHERE id IN (0, 1, 3)",
        "CREATE TABLE mark (line INTEGER REFERENCES line (id) ON DELETE CASCADE, word TEXT)",
        "INSERT INTO mark VALUES (10, 'twice'), (10, 'twice'), (30, NULL)",
        "CREATE TABLE tag (note TEXT, kind TEXT)",
        "INSERT INTO tag VALUES ('1', 'note'), ('1', 'other')",
        "CREATE TABLE edge (a INTEGER REFERENCES note (id) ON DELETE CASCADE, "
        "b INTEGER REFERENCES note (id) ON DELETE CASCADE)",
        "INSERT INTO edge VALUES (4, 5), (5, 4), (1, 0)",
        "CREATE TABLE task (id INTEGER PRIMARY KEY, a INTEGER REFERENCES note (id) ON DELETE SET NULL, "
        "b INTEGER DEFAULT 0 REFERENCES note (id) ON DELETE SET DEFAULT)",
        "INSERT INTO task VALUES (1, 1, 2), (2, NULL, 0), (3, 5, 5)",
    )
    indexed = "note.parent note.pinned mark.line tag.note edge.a edge.b task.a task.b"
    swept.do(*(f"CREATE INDEX {name.replace('.', '_')} ON {name.replace('.', ' (')})" for name in indexed.split()))
    before = contents(swept)
    children = [{"table": "tag", "column": "note", "where": "kind = 'note'"}]
    with swept.app(notes={**ARCHIVED, "children": children}) as app:
        sweep = run_sweep(app)
        swept_contents = contents(swept)
        assert (swept.notes(), swept.count("mark"), swept.count("edge")) == ([0], 0, 0)
        preview = app.sweeps.preview_restore(sweep)
        assert (preview.restored, preview.conflicts, contents(swept)) == (5, (), swept_contents)
        report = app.sweeps.restore(sweep, reason="wrong period")
    assert report.rows == preview.rows == {"edge": 3, "line": 3, "mark": 3, "note": 5, "tag": 1}
    assert (report.references, report.references_skipped) == (7, 0)
    assert contents(swept) == before


@pytest.mark.slow
@pytest.mark.parametrize("deferral", ["", " DEFERRABLE INITIALLY DEFERRED"], ids=["immediate", "deferred"])
@pytest.mark.full_except("sqlite-deferred", "postgres-immediate")
def test_row_that_conflicts_on_restore_stays_in_the_archive_with_its_children(swept: Swept, deferral: str) -> None:
    swept.make()
    swept.do("CREATE TABLE author (id INTEGER PRIMARY KEY)", "INSERT INTO author VALUES (1)")
    add_notes(swept, *range(1, 8))
    add_lines(swept, *range(1, 8), columns=f", slug TEXT UNIQUE, mail TEXT, author INTEGER REFERENCES author{deferral}")
    swept.do(
        "CREATE UNIQUE INDEX line_mail ON line (lower(mail))",
        "UPDATE line SET slug = 'slug' || id, mail = 'mail' || id",
        "UPDATE line SET author = 1 WHERE note = 4",
    )
    before = contents(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do(
            "INSERT INTO note VALUES (1, 'zenith', '2999-01-01')",
            "INSERT INTO line (id, slug, mail) VALUES (100, 'slug20', 'MAIL30')",
            "DELETE FROM author",
        )
        report = restore(app, sweep)
        assert conflicts(report) == {
            "1": ("note", "key_reused"),
            "2": ("line", "unique_violation"),
            "3": ("line", "unique_violation"),
            "4": ("line", "parent_missing"),
        }
        assert (swept.notes(), swept.notes("line")) == ([1, 5, 6, 7], [50, 60, 70, 100])
        swept.do("DELETE FROM note WHERE id = 1", "DELETE FROM line WHERE id = 100", "INSERT INTO author VALUES (1)")
        assert restore(app, sweep).restored == 4
    assert contents(swept) == before


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_archive_includes_newly_added_columns_and_restore_reports_schema_conflicts(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    add_lines(swept, 1)
    with swept.app(notes=ARCHIVED) as app:
        app.sweeps.run("notes", AT)  # caches the schema
        swept.do("ALTER TABLE line ADD COLUMN body TEXT", "UPDATE line SET body = 'late'")
        sweep = run_sweep(app)
        assert [row["row"] for row in app.sweeps.export(sweep) if row["table"] == "line"] == [
            {"id": 10, "note": 1, "body": "late"}
        ]
        swept.do("ALTER TABLE line DROP COLUMN body", "ALTER TABLE note ADD COLUMN rank INTEGER NOT NULL DEFAULT 3")
        report = restore(app, sweep)
        assert (conflicts(report), swept.notes()) == ({"1": ("line", "column_dropped")}, [2])
        swept.do("DROP TABLE line")
        assert conflicts(restore(app, sweep)) == {"1": ("line", "table_dropped")}
        add_lines(swept, columns=", size INTEGER NOT NULL")
        assert conflicts(restore(app, sweep, discard_dropped_columns=True)) == {"1": ("line", "column_added")}
        swept.do("ALTER TABLE line DROP COLUMN size")
        assert restore(app, sweep, discard_dropped_columns=True).rows == {"line": 1, "note": 1}


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_restore_does_not_overwrite_a_foreign_key_that_the_application_changed(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1)
    swept.do(
        "INSERT INTO note VALUES (2, 'acme', '2999-01-01')",
        "CREATE TABLE task (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id) ON DELETE SET NULL)",
        "CREATE INDEX task_note ON task (note)",
        "INSERT INTO task VALUES (1, 1)",
    )
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do("UPDATE task SET note = 2")
        tasks = contents(swept)["task"]
        assert (restore(app, sweep).references_skipped, contents(swept)["task"]) == (1, tasks)
        swept.do(
            "CREATE TABLE keyless (note INTEGER REFERENCES note (id) ON DELETE SET NULL)",
            "CREATE INDEX keyless_note ON keyless (note)",
        )
        assert ["keyless" in finding.what for finding in app.sweeps.check() if finding.stops] == [True]


@pytest.mark.slow
@pytest.mark.parametrize("policy", [ARCHIVED, {**POLICY, "holds": False}], ids=["archive", "plain"])
@pytest.mark.full_except("sqlite-plain", "postgres-archive")
def test_sweep_batch_is_rolled_back_if_a_cascading_foreign_key_was_added_mid_sweep(swept: Swept, policy: Any) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    swept.do("UPDATE note SET at = '2999-01-01' WHERE id = 2")
    add_lines(swept, 2)
    with swept.app(notes=policy) as app:
        sweep = app.sweeps.run("notes", AT).id
        swept.do("ALTER TABLE line ADD quoted INTEGER REFERENCES note ON DELETE CASCADE", "UPDATE line SET quoted = 1")
        with pytest.raises(ConfigError):
            run_batch(app, sweep, "acme", 10)
        assert swept.notes("line") == [20]
        run_batch(app, sweep, "acme", 10)
        assert swept.notes("line") == []
        if "archive" in policy:
            assert sorted(row["row"]["id"] for row in app.sweeps.export(sweep)) == [1, 20]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_row_is_not_archived_if_a_trigger_skips_its_deletion(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    add_lines(swept, 1, 2)
    keep = "UPDATE note SET at = '2999-01-01' WHERE id = 2;"
    if swept.engine.name == "sqlite":
        swept.do(f"CREATE TRIGGER keep BEFORE DELETE ON note WHEN OLD.id = 2 BEGIN {keep} SELECT RAISE(IGNORE); END")
    else:
        swept.do(
            "CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'",
            "CREATE TRIGGER keep BEFORE DELETE ON note FOR EACH ROW WHEN (OLD.id = 2) EXECUTE FUNCTION keep()",
        )
    with swept.app(notes={**ARCHIVED, "triggers": {"keep": []}}) as app:
        sweep = app.sweeps.run("notes", AT).id
        run_batch(app, sweep, "acme", 10)
        assert [(row["table"], row["record"]) for row in app.sweeps.export(sweep)] == [("note", "1"), ("line", "1")]


def run_batch(app: Redrive, sweep: str, tenant: str, size: int) -> Any:
    target, policy = app.cleanup_policies._target("notes"), app.sweeps.policy("notes")
    delivery = next(view.delivery for view in app.sweeps.tenants(sweep) if view.tenant == tenant)
    rows = target.rows(policy)
    with target.write_transaction() as db:
        return process_batch(db, rows, policy, delivery, 0, size, app.ledger.estimate)


@pytest.mark.slow
@pytest.mark.promise("sweep-restore-kept")
def test_worker_with_the_uncorrected_policy_deletes_restored_rows_only_after_confirmation(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2, 3)
    with swept.app(notes=ARCHIVED) as outdated, swept.app(notes={**ARCHIVED, "keep": "30y"}) as corrected:
        corrected.sweeps.restore(run_sweep(outdated), reason="wrong period")
        repeated = outdated.sweeps.run("notes", AT + timedelta(minutes=1))
        outdated.run(burst=True)
        assert (repeated.awaits_confirmation, swept.notes()) == (True, [1, 2, 3])
        with pytest.raises(Conflict):
            corrected.sweeps.confirm(repeated.id, reason="not the deployed policy")

        outdated.sweeps.confirm(repeated.id, reason="changed the policy back")
        outdated.run(burst=True)
        assert swept.notes() == []
        outdated.sweeps.restore(repeated.id, reason="the policy is unchanged")
        assert not outdated.sweeps.run("notes", AT + timedelta(minutes=2)).awaits_confirmation


@pytest.mark.slow
@pytest.mark.promise("sweep-restore-kept")
def test_resumed_sweep_applies_the_corrected_period_to_workers_that_ignore_withdrawals(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2, 3)
    with swept.app(notes=ARCHIVED) as outdated, swept.app(notes={**ARCHIVED, "keep": "30y"}) as corrected:
        sweep = outdated.sweeps.run("notes", AT).id
        run_batch(outdated, sweep, "acme", 2)
        assert corrected.sweeps.restore(sweep, reason="wrong period").stopped_partitions == 1
        with pytest.raises(Conflict):
            outdated.sweeps.resume(sweep)
        with pytest.raises(InvalidInput):
            corrected.sweeps.resume(sweep, reason=" ")
        assert corrected.sweeps.show(sweep).ended_at is not None

        assert corrected.sweeps.resume(sweep).ended_at is None
        run_batch(outdated, sweep, "acme", 10)
        assert corrected.sweeps.show(sweep).ended_at is not None
        assert (swept.notes(), corrected.sweeps.verify(sweep).problems) == ([1, 2, 3], ())


@pytest.mark.slow
@pytest.mark.promise("sweep-restore-kept")
def test_worker_with_the_uncorrected_policy_leaves_a_running_sweep_to_other_workers(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2, 3)
    add_notes(swept, 4, 5, tenant="zenith")
    clock, correction = Clock(), {**ARCHIVED, "keep": "30y"}
    with swept.app(clock, notes=ARCHIVED) as outdated, swept.app(clock, notes=correction) as corrected:
        sweep = outdated.sweeps.run("notes", AT).id
        run_batch(outdated, sweep, "acme", 2)
        corrected.sweeps.restore(sweep, tenant="acme", reason="wrong period")

        outdated.run(burst=True)
        problems = {view.tenant: view.problem for view in corrected.sweeps.tenants(sweep)}
        assert (swept.notes(), problems["zenith"]) == ([1, 2, 3, 4, 5], POLICY_WITHDRAWN)

        clock.advance("5m")
        corrected.run(burst=True)
        assert (corrected.sweeps.show(sweep).open, swept.notes()) == (0, [1, 2, 3, 4, 5])
        assert not corrected.operations.dead_letters().items


@pytest.mark.slow
@pytest.mark.promise("sweep-restore-kept")
@pytest.mark.parametrize("stopped_by", ["cancel", "restore"])
def test_stopped_sweep_is_not_resumed_after_its_condition_is_corrected(swept: Swept, stopped_by) -> None:
    """Only a worker with the uncorrected policy could continue it."""
    swept.make()
    add_notes(swept, 1, 2, 3)
    with swept.app(notes=ARCHIVED) as outdated, swept.app(notes={**ARCHIVED, "where": "id > 2"}) as corrected:
        sweep = outdated.sweeps.run("notes", AT).id
        run_batch(outdated, sweep, "acme", 1)
        getattr(outdated.sweeps, stopped_by)(sweep, reason="wrong condition")
        remaining = swept.notes()
        with pytest.raises(Conflict):
            corrected.sweeps.resume(sweep)
        outdated.run(burst=True)
        assert swept.notes() == remaining

        corrected.sweeps.run("notes", AT + timedelta(minutes=1))
        corrected.run(burst=True)
        assert swept.notes() == [note for note in remaining if note <= 2]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_restoring_a_tenant_stops_its_running_sweep_and_is_audited(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2, 3)
    add_notes(swept, 4, 5, 6, tenant="zenith")
    with swept.app(notes=ARCHIVED) as app:
        sweep = app.sweeps.run("notes", AT).id
        with pytest.raises(Conflict):
            app.sweeps.restore(sweep, reason="too early")
        for tenant in ("acme", "zenith"):
            run_batch(app, sweep, tenant, 2)
        with pytest.raises(NotFound):
            app.sweeps.restore(sweep, reason="misspelt", tenant="acne")
        report = app.sweeps.restore(sweep, reason="ticket 7", actor=Actor("ada", Role.ADMIN).within("acme"))
        assert (report.restored, report.stopped_partitions, bool(report.warning)) == (2, 1, True)
        app.run(burst=True)
        assert swept.notes() == [1, 2, 3]
        assert list(app.sweeps.export(sweep, tenant="acme")) == []
        assert sorted(row["row"]["id"] for row in app.sweeps.export(sweep, tenant="zenith")) == [4, 5, 6]
        entries = [(entry.action, entry.actor, entry.reason) for entry in app.audit.export()]
        assert {("sweep.restored", "ada", "ticket 7"), ("sweep.exported", "library", None)} <= set(entries)
        archive = app.sweeps.show(sweep).archive
        assert archive is not None
        assert (archive.records, archive.restored, app.sweeps.verify(sweep).problems) == (3, 2, ())


@pytest.mark.full
def test_composite_keys_and_rows_without_tenants_are_restored(swept: Swept) -> None:
    swept.do(
        f"CREATE TABLE note (book TEXT, id INTEGER, at {swept.time}, PRIMARY KEY (book, id))",
        "CREATE INDEX note_age ON note (at, book, id)",
        "CREATE TABLE line (book TEXT, note INTEGER, FOREIGN KEY (book, note) REFERENCES note ON DELETE CASCADE)",
        "CREATE INDEX line_note ON line (book, note)",
        "INSERT INTO note VALUES ('a', 1, '2020-01-01'), ('b', 1, '2020-01-01')",
        "INSERT INTO line VALUES ('a', 1), ('b', 1)",
    )
    before = contents(swept)
    with swept.app(notes={**ARCHIVED, "tenant": False, "holds": False, "key": ["book", "id"]}) as app:
        sweep = run_sweep(app)
        assert {row["record"] for row in app.sweeps.export(sweep)} == {'["a","1"]', '["b","1"]'}
        assert restore(app, sweep).restored == 2
    assert contents(swept) == before


@pytest.mark.parametrize("option", [{"archive": "30d"}, {"after_delete": {"handler": "remove-files"}}], ids=str)
def test_worker_whose_policy_lacks_the_archive_options_does_not_run_the_sweep(option: dict[str, Any]) -> None:
    plain = {name: value for name, value in ARCHIVED.items() if name != "archive"}
    old, new = (parse_policies({"notes": policy})["notes"] for policy in (plain, plain | option))
    assert (new.may_do(new.subject), old.may_do(new.subject)) == (True, False)
    for action in ({"anonymise": ["name"]}, {"soft_delete": "deleted_at"}, {"function": print}):
        with pytest.raises((InvalidInput, ConfigError), match=next(iter(action))):
            parse_policies({"notes": plain | option | action})


@pytest.mark.full
def test_restore_recovers_child_rows_stored_in_the_same_table_as_their_parent(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2, 4)
    swept.do(
        "INSERT INTO note VALUES (3, 'acme', '2999-01-01')",
        "ALTER TABLE note ADD COLUMN boost_of INTEGER REFERENCES note (id) ON DELETE CASCADE",
        "CREATE INDEX note_boost ON note (boost_of)",
        "UPDATE note SET boost_of = 1 WHERE id IN (2, 3)",
    )
    before = contents(swept)
    with swept.app(notes={**ARCHIVED, "children": [{"table": "note", "column": "boost_of"}]}) as app:
        sweep = run_sweep(app)
        assert swept.notes() == []
        assert restore(app, sweep).rows == {"note": 4}
    assert contents(swept) == before
