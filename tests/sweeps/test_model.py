"""Sweeps over ordinary schemas: conditions, hold sources, tenants, keys, periods and foreign-key graphs."""

import threading
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.swept_support import HOLDS, Swept
from tests.support.waiting import until
from tests.sweeps.model_tables import CASCADE, FLAG, FUTURE, ID, NOTES, OLD, UNTENANTED, ago, notes, sweep, table

from redrive.sweeps.database.tables import PARTITION

pytestmark = [pytest.mark.slow, pytest.mark.promise("sweep-keeps-what-is-held")]

PERIODS = {"table": "org", "column": "id", "keep": "days", "unit": "d"}
VIA = {"via": "project", "column": "org"}


@pytest.mark.parametrize(
    ("kind", "options", "ages"),
    [
        ("BIGINT", {"unit": "ms"}, (0, -1, None, 1_600_000_000_000)),
        ("TIMESTAMP", {}, ("0001-01-01 00:00:00", "1970-01-01 01:00:00", "-infinity", OLD)),
    ],
)
@pytest.mark.full_except("postgres-TIMESTAMP-options1-ages1")
def test_rows_with_zero_negative_or_epoch_timestamps_never_expire(
    swept: Swept, kind: str, options: Any, ages: Any
) -> None:
    table(swept, "note", f"{ID}, at {kind}", *enumerate(ages, 1), indexes=("at",))
    sweep(swept, {**UNTENANTED, **options})
    assert swept.notes() == [1, 2, 3]


@pytest.mark.full_except("sqlite")
def test_where_option_filters_the_rows_to_delete_and_invalid_sql_is_rejected(swept: Swept) -> None:
    notes(swept, "status TEXT", "closed :x", "open", None)
    for invalid_where in ("state = 'closed'", "id = 1) OR (id > 1", "true; SELECT 1"):
        (error,) = swept.findings(notes={**NOTES, "where": invalid_where})
        assert invalid_where in error
    sweep(swept, {**NOTES, "where": "id = 0 OR note.status LIKE 'c% :x' -- why?"})
    assert swept.notes() == [2, 3]


@pytest.mark.parametrize(
    ("kind", "values"), [("BOOLEAN", (True, False, None)), ("TIMESTAMP", (FUTURE, OLD, None, "0001-01-01"))]
)
@pytest.mark.full_except("postgres-BOOLEAN-values0")
def test_row_with_its_legal_hold_column_set_is_not_deleted(swept: Swept, kind: str, values: Any) -> None:
    notes(swept, f"held {kind}", *values)
    (count,) = sweep(swept, {**NOTES, "holds": FLAG}).holds
    assert (swept.notes(), count.open, count.protected) == ([1], 1, 1)


@pytest.mark.full_except("postgres")
def test_legal_holds_from_several_tables_and_columns_all_protect_rows(swept: Swept) -> None:
    notes(swept, "held BOOLEAN", True, *[False] * 6)
    swept.do("UPDATE note SET tenant = 'zoe' WHERE id = 7")
    table(swept, "hold", "note INTEGER, is_active BOOLEAN", (2, True), (3, False), (4, None), indexes=("note",))
    table(swept, "matter", "ref TEXT, kind TEXT", ("05", "Note"), ("6", "User"), indexes=("ref",))
    table(swept, "frozen", "org CHAR(9)", ("zoe",))
    inverted = {"table": "hold", "object": "note", "released": "is_active"}
    (hint,) = swept.findings(notes={**NOTES, "holds": inverted}).values()
    assert 'active = "is_active"' in str(hint)
    holds = [
        {"table": "hold", "object": "note", "active": "is_active"},
        {"table": "matter", "object": "ref", "where": "matter.kind = 'Note'"},
        {"table": "frozen", "tenant": "org"},
        FLAG,
    ]
    assert [hold_count.protected for hold_count in sweep(swept, {**NOTES, "holds": holds}).holds] == [2, 1, 1, 1]
    assert swept.notes() == [1, 2, 4, 5, 7]


@pytest.mark.parametrize("kind", ["CHAR(32)", "UUID"])
@pytest.mark.full_except("postgres-CHAR(32)")
def test_legal_holds_match_uuids_regardless_of_formatting(swept: Swept, kind: str) -> None:
    dashed = [f"7d444840-9dc0-11d1-b245-5ffdce74fad{n}" for n in range(3)]
    bare = [dashed_uuid.replace("-", "") for dashed_uuid in dashed]
    rows = ((key, bare[0], OLD) for key in bare)
    table(swept, "note", f"id {kind} PRIMARY KEY, tenant {kind}, at TIMESTAMP", *rows, indexes=("tenant, at",))
    holds = (dashed[0], dashed[0], None), (f"{{{dashed[1].upper()}}}", dashed[0], None)
    table(swept, "hold", "note TEXT, tenant TEXT, released TIMESTAMP", *holds, indexes=("note",))
    sweep(swept, {**NOTES, "holds": HOLDS})
    assert [str(key).replace("-", "") for key in swept.notes()] == bare[:2]


@pytest.mark.full_except("postgres")
def test_polymorphic_child_table_requires_a_type_condition(swept: Swept) -> None:
    notes(swept, "body TEXT", None, None)
    rows = (1, "Note", "1", False), (2, "User", "1", True), (3, "Note", "2", True)
    table(swept, "file", f"{ID}, record_type TEXT, record_id TEXT, held BOOLEAN", *rows, indexes=("record_id",))
    child = {"table": "file", "column": "record_id", "holds": FLAG}
    (error,) = swept.findings(notes={**NOTES, "children": [child]})
    assert "record_type" in error
    sweep(swept, {**NOTES, "children": [{**child, "where": "record_type = 'Note'"}]})
    assert (swept.notes(), swept.notes("file")) == ([2], [2, 3])


@pytest.mark.full_except("postgres")
def test_referenced_row_or_row_with_unexpired_children_is_kept_while_others_are_deleted(swept: Swept) -> None:
    notes(swept, "body TEXT", None, None, None)
    rows = (1, 1, ago(400)), (2, 3, ago(4000))
    table(swept, "line", f"{ID}, note INTEGER REFERENCES note {CASCADE}, at TIMESTAMP", *rows, indexes=("note",))
    table(swept, "invoice", "note INTEGER REFERENCES note", (2,), indexes=("note",))
    sweep(swept, NOTES, lines={**UNTENANTED, "table": "line", "keep": "10y"})
    assert (swept.notes(), swept.notes("line")) == ([1, 2], [1])
    with swept.app(notes=NOTES) as app, app.cleanup_policies._target("notes").read_transaction() as db:
        assert db.execute(sa.select(PARTITION.c.bounds)).scalar_one()["blocked_by"] == {"line": 1, "invoice": 1}


@pytest.mark.full
def test_legal_hold_twelve_cascade_levels_down_protects_the_root_row(swept: Swept) -> None:
    notes(swept, "body TEXT", None, None)
    for level in range(12):
        columns = f"{ID}, up INTEGER REFERENCES {f'level{level - 1}' if level else 'note'} {CASCADE}, at TIMESTAMP"
        table(swept, f"level{level}", columns, (1, 1, OLD), (2, 2, OLD), indexes=("up",))
    table(swept, "hold", "leaf TEXT, tenant TEXT", ("1", "acme"), (None, "zoe"), indexes=("leaf",))
    holds = {"table": "hold", "object": "leaf", "tenant": "tenant"}
    leaves = {**NOTES, "table": "level11", "tenant": {"via": ["up"] * 12, "column": "tenant"}, "holds": holds}
    with swept.app(notes=NOTES, leaves=leaves) as app:
        app.sweeps.run("notes", datetime.now(UTC) - timedelta(hours=1))
    with swept.app(notes=NOTES) as unaware_app:
        unaware_app.run(burst=True)
    assert swept.notes() == [1, 2]
    sweep(swept, UNTENANTED, leaves=leaves)
    assert (swept.notes(), swept.notes("level11")) == ([1], [1])


@pytest.mark.full_except("postgres")
def test_foreign_keys_between_child_rows_deleted_together_do_not_block_the_sweep(swept: Swept) -> None:
    notes(swept, "body TEXT", None, None, None)
    columns = f"{ID}, note INTEGER REFERENCES note, up INTEGER REFERENCES line {CASCADE}"
    table(swept, "line", columns, (1, 1, None), (2, 1, 1), (3, 2, None), indexes=("note", "up"))
    columns = f"{ID}, note INTEGER REFERENCES note {CASCADE}, line INTEGER REFERENCES line"
    table(swept, "tag", columns, (1, 1, 2), (2, None, 3), (9, 3, None), indexes=("note", "line"))
    children = [{"table": "line", "column": "note"}, {"table": "tag", "column": "note", "where": "id < 9"}]
    sweep(swept, {**NOTES, "children": children})
    assert (swept.notes(), swept.notes("line"), swept.notes("tag")) == ([2, 3], [3], [2, 9])


@pytest.mark.full_except("sqlite")
def test_a_tree_within_the_table_is_deleted_leaves_first(swept: Swept) -> None:
    notes(swept, f"up INTEGER REFERENCES note {CASCADE}", 1, 1, 2, None, 4)
    swept.do("CREATE INDEX note_up ON note (up)")
    sweep(swept, {**NOTES, "holds": {"where": "id = 5"}})
    assert swept.notes() == [4, 5]


@pytest.mark.full_except("sqlite")
def test_sweep_respects_legal_holds_and_children_with_composite_keys(swept: Swept) -> None:
    keys = [(tenant, number) for tenant in ('a,"b', "c") for number in (1, 2, 3)]
    columns = "tenant CHAR(6), id INTEGER, at TIMESTAMP, PRIMARY KEY (tenant, id)"
    table(swept, "note", columns, *((*key, OLD) for key in keys), indexes=("tenant, at",))
    table(swept, "line", "tenant CHAR(6), id INTEGER", *keys, indexes=("tenant, id",))
    table(swept, "hold", "org TEXT, note INTEGER", ("c", 2), indexes=("org, note",))
    options = {
        "key": ["tenant", "id"],
        "holds": {"table": "hold", "object": ["org", "note"]},
        "batch": 1,
        "partition": 2,
    }
    sweep(swept, {**NOTES, **options, "children": [{"table": "line", "column": ["tenant", "id"]}]})
    assert (swept.notes(), swept.notes("line")) == ([2], [2])


@pytest.mark.full_except("postgres")
def test_per_tenant_retention_periods_are_resolved_through_a_foreign_key(swept: Swept) -> None:
    periods = dict(enumerate(("30", "900", None, "0", "ever"), 1))
    table(swept, "org", f"{ID}, days TEXT", *periods.items())
    table(swept, "project", f"{ID}, org INTEGER", *((org, org) for org in periods), indexes=("org",))
    rows = [(org * 10 + n, org, ago(days)) for org in periods for n, days in enumerate((10, 100, 400))]
    table(swept, "note", f"{ID}, project INTEGER REFERENCES project, at TIMESTAMP", *rows, indexes=("project, at",))
    with swept.app(notes={**NOTES, "tenant": VIA, "tenants": PERIODS}) as app:
        app.sweeps.run("notes")
        swept.do("UPDATE org SET days = '1' WHERE id = 1")  # a shorter period waits for the next sweep
        app.run(burst=True)
    assert {row[0] for row in rows} - set(swept.notes()) == {11, 12, 32}


@pytest.mark.parametrize("kind", ["BOOLEAN", "TIMESTAMP"])
@pytest.mark.full_except("postgres-TIMESTAMP")
def test_soft_delete_marks_only_rows_past_their_expiry_time(swept: Swept, kind: str) -> None:
    table(swept, "note", f"{ID}, ends TIMESTAMP, gone {kind}", (1, ago(1), None), (2, ago(-1), None), indexes=("ends",))
    sweep(swept, {"table": "note", "tenant": False, "expires": "ends", "holds": False, "soft_delete": "gone"})
    with swept.engine.connect() as db:
        assert list(map(bool, db.scalars(sa.text("SELECT gone FROM note ORDER BY id")))) == [True, False]


@pytest.mark.full_except("sqlite")
def test_children_are_kept_when_a_trigger_skips_deleting_their_parent(swept: Swept) -> None:
    notes(swept, "body TEXT", None, None)
    table(swept, "line", f"id INTEGER REFERENCES note {CASCADE}", (1,), (2,), indexes=("id",))
    action = "BEGIN SELECT RAISE(IGNORE); END"
    if swept.engine.name == "postgresql":
        swept.do("CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'")
        action = "EXECUTE FUNCTION skip()"
    swept.do(f"CREATE TRIGGER skip BEFORE DELETE ON note FOR EACH ROW WHEN (OLD.id = 1) {action}")
    swept.sweep(notes=NOTES)
    assert (swept.notes(), swept.notes("line")) == ([1], [1])


def test_legal_holds_declared_on_a_view_stop_sweeps_of_its_table(swept: Swept) -> None:
    notes(swept, "held BOOLEAN", True)
    swept.do("CREATE VIEW memo AS SELECT * FROM note")
    with swept.app(notes=NOTES, memos={**NOTES, "table": "memo", "holds": FLAG}) as app:
        assert ["memo" in finding.what for finding in app.sweeps.check("notes") if finding.stops] == [True]


@pytest.mark.parametrize(("swept_as", "held_as"), [("note", "note_old"), ("note_old", "note")])
@pytest.mark.full_except("note_old-note")
def test_legal_holds_apply_across_a_table_and_its_partitions(
    swept_postgres: Swept, swept_as: str, held_as: str
) -> None:
    swept = swept_postgres
    swept.do(
        "CREATE TABLE note (id INTEGER, at TIMESTAMPTZ, PRIMARY KEY (at, id)) PARTITION BY RANGE (at)",
        "CREATE TABLE note_old PARTITION OF note FOR VALUES FROM (MINVALUE) TO ('2021-01-01')",
        "CREATE TABLE note_new PARTITION OF note DEFAULT",
        "CREATE UNIQUE INDEX ON note_old (id)",
        f"INSERT INTO note VALUES (1, '{OLD}'), (2, '{OLD}'), (2, '{FUTURE}'), (3, '{OLD}')",
    )
    table(swept, "hold", "note INTEGER", (1,), indexes=("note",))
    policy_with_holds = {**UNTENANTED, "table": held_as, "holds": {"table": "hold", "object": "note"}}
    sweep(swept, {**UNTENANTED, "table": swept_as}, careful=policy_with_holds)
    assert swept.notes() == [1, 2]


ITEM = {"table": "item", "column": "line", "holds": [FLAG, {"table": "hold", "object": "item", "tenant": "org"}]}
DEEP = {"children": [{"table": "line", "column": "note", "children": [ITEM]}]}
RACES = {
    "row flag": ({"holds": FLAG}, "UPDATE note SET held = true"),
    "where": ({"where": "NOT held"}, "UPDATE note SET held = true"),
    "tenant period": ({"tenants": PERIODS}, "UPDATE org SET days = 9000"),
    "tenant moved": ({"tenant": VIA, "holds": {"table": "hold", "tenant": "org"}}, "UPDATE project SET org = 'zoe'"),
    "deep flag": (DEEP, "UPDATE item SET held = true"),
    "deep insert": (DEEP, "INSERT INTO item VALUES (2, 1, true)"),
    "deep hold": (DEEP, "INSERT INTO hold VALUES ('acme', 1)"),
    "new reference": (DEEP, "INSERT INTO invoice VALUES (1)"),
}


@pytest.mark.critical
@pytest.mark.promise("sweep-never-overtakes-a-hold")
@pytest.mark.parametrize("race", RACES)
@pytest.mark.full_except("row flag")
def test_batch_waits_for_an_uncommitted_change_that_protects_a_row(swept_postgres: Swept, race: str) -> None:
    swept, (options, change) = swept_postgres, RACES[race]
    notes(swept, "held BOOLEAN", False)
    table(swept, "org", "id TEXT PRIMARY KEY, days INTEGER", ("acme", 30))
    table(swept, "project", f"{ID}, org TEXT", (1, "acme"), indexes=("org",))
    table(swept, "hold", "org TEXT, item INTEGER", ("zoe", None), indexes=("item",))
    swept.do("ALTER TABLE note ADD project INTEGER DEFAULT 1 REFERENCES project", "CREATE INDEX ON note (project, at)")
    if options is DEEP:
        table(swept, "line", f"{ID}, note INTEGER REFERENCES note", (1, 1), indexes=("note",))
        table(
            swept, "item", f"{ID}, line INTEGER REFERENCES line {CASCADE}, held BOOL", (1, 1, False), indexes=("line",)
        )
        table(swept, "invoice", "item INTEGER REFERENCES item", indexes=("item",))
    blocked_count_query = sa.text(
        "SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY(pg_blocking_pids(pid))"
    )
    with swept.app(notes={**NOTES, **options}) as app:
        sweep_id = app.sweeps.run("notes").id
        worker = threading.Thread(target=app.run, kwargs={"burst": True})
        with swept.engine.begin() as db:
            db.exec_driver_sql(change)
            worker.start()
            until(lambda: db.scalar(blocked_count_query) or not worker.is_alive())
        worker.join()
        view = app.sweeps.show(sweep_id)
    assert (swept.notes(), view.partitions, view.open, view.children) == ([1], 1, 0, 0)
