"""After the application's migrations, archives expire wherever their holds can be evaluated, and only there."""

from dataclasses import dataclass, field
from typing import Any

import pytest
from tests.support.swept_support import HOLDS, POLICY, Swept
from tests.sweeps.archive_support import (
    ARCHIVED,
    add_lines,
    add_notes,
    end_undo_period,
    run_sweep,
    upkeep,
)

from redrive import Redrive

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("archives-outlive-migrations")]
ENUM = "CREATE TYPE level AS ENUM ('low', 'high')"
MATTERS = {**POLICY, "table": "matter", "enabled": False}
MATTER = (
    "CREATE TABLE matter (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMPTZ, held BOOLEAN)",
    "INSERT INTO matter SELECT id, tenant, at FROM note",
    "ALTER TABLE note ADD matter INTEGER REFERENCES matter",
    "UPDATE note SET matter = id",
)
PARTITIONED = (
    "DROP TABLE note",
    "CREATE TABLE note (id INTEGER PRIMARY KEY, tenant TEXT NOT NULL, at TIMESTAMPTZ NOT NULL) PARTITION BY RANGE (id)",
    "CREATE TABLE note_1 PARTITION OF note FOR VALUES FROM (0) TO (10)",
    "CREATE TABLE note_2 PARTITION OF note FOR VALUES FROM (10) TO (20)",
    "INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01'), (3, 'zenith', '2020-01-01')",
)


def to_uuid(table: str, column: str) -> str:
    return f"ALTER TABLE {table} ALTER {column} TYPE uuid USING CAST(md5(CAST({column} AS text)) AS uuid)"


def rekeyed(parent: str, child: str) -> list[str]:
    """Change a table's key to a UUID, together with the foreign key to it."""
    drop = f"ALTER TABLE {child} DROP CONSTRAINT {child}_{parent}_fkey"
    add = (
        f"ALTER TABLE {child} ADD FOREIGN KEY ({parent}) REFERENCES {parent}{' ON DELETE CASCADE' * (child == 'line')}"
    )
    return [drop, to_uuid(parent, "id"), to_uuid(child, parent), add]


@dataclass(frozen=True)
class Migration:
    """Notes 1 and 2 of acme and note 3 of zenith are archived, and note 1 is held, before ``statements`` run."""

    statements: list[str]
    kept: list[int]
    """The records that the hold keeps."""
    conflict: str | None
    """What the restore's conflict must name."""
    setup: tuple[str, ...] = ()
    policies: dict[str, dict[str, Any]] = field(default_factory=dict)
    hold: str = "INSERT INTO hold VALUES (1, 'acme', 1, NULL)"


LINE = (
    "CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note ON DELETE CASCADE)",
    "INSERT INTO line SELECT 10 * id, id FROM note",
)
SIZE = ("ALTER TABLE note ADD size INTEGER DEFAULT 7",)
MIGRATIONS = {
    "uuid_key": Migration(
        [*rekeyed("note", "line"), to_uuid("hold", "note")], [1, 2], "line note now has the type uuid", LINE
    ),
    "uuid_key_without_tenant": Migration(
        [to_uuid("note", "id"), to_uuid("hold", "note")],
        [1, 2, 3],
        "id now has the type uuid",
        policies={"notes": {**ARCHIVED, "holds": {"table": "hold", "object": "note"}}},
    ),
    "uuid_tenant": Migration([to_uuid("note", "tenant"), to_uuid("hold", "tenant")], [1], "tenant now has the type"),
    "uuid_owner": Migration(
        [*rekeyed("matter", "note"), to_uuid("hold", "note")],
        [1, 2],
        "matter now has the type uuid",
        MATTER,
        {"notes": {**ARCHIVED, "holds": False}, "matters": {**MATTERS, "holds": HOLDS}},
    ),
    "uuid_flagged_owner": Migration(
        rekeyed("matter", "note"),
        [1, 2, 3],
        "matter now has the type uuid",
        MATTER,
        {"matters": {**MATTERS, "holds": {"column": "held"}}},
        "UPDATE matter SET held = true WHERE id = 1",
    ),
    "enum": Migration(
        [ENUM, "ALTER TABLE note ALTER size DROP DEFAULT, ALTER size TYPE level USING 'low'"],
        [1],
        "size now has the type level",
        SIZE,
    ),
    "shorter_text": Migration(["ALTER TABLE note ALTER tenant TYPE varchar(2)"], [1], "tenant now has the type"),
    "wider_key": Migration(["ALTER TABLE note ALTER id TYPE bigint"], [1], None),
    "dropped_child": Migration(["DROP TABLE line"], [1], "line", LINE),
    "dropped_table_and_type": Migration(
        ["DROP TABLE note", "DROP TYPE level"], [1], "note", (ENUM, "ALTER TABLE note ADD size level DEFAULT 'low'")
    ),
    "dropped_partition": Migration(["DROP TABLE note_1"], [1], "RANGE (id)", PARTITIONED),
}


def create(swept: Swept, *statements: str) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    add_notes(swept, 3, tenant="zenith")
    swept.do(*statements)


def expire(swept: Swept, app: Redrive, sweep: str) -> list[int]:
    """End the undo period, and return the notes that stay in the archive."""
    end_undo_period(swept)
    upkeep(app)
    rows = app.sweeps.export(sweep) if app.sweeps.show(sweep).archive.records else ()
    return sorted(row["row"]["id"] for row in rows if row["table"] == "note")


@pytest.mark.parametrize("name", MIGRATIONS)
@pytest.mark.full_except("uuid_key", "dropped_partition")
def test_archive_obeys_holds_and_expires_after_a_migration(swept_postgres: Swept, name: str) -> None:
    swept, migration = swept_postgres, MIGRATIONS[name]
    policies = {"notes": ARCHIVED} | migration.policies
    create(swept, *migration.setup)
    with swept.app(**policies) as app:
        sweep = run_sweep(app)
    swept.do(migration.hold, *migration.statements)
    with swept.app(**policies) as app:
        if migration.conflict:
            conflicts = app.sweeps.restore(sweep, reason="mistake").conflicts
            assert {migration.conflict in f"{conflict.table} {conflict.detail}" for conflict in conflicts} == {True}
        assert expire(swept, app, sweep) == migration.kept
        report = app.sweeps.erase("acme", reason="request")
        assert (report.erased, report.problems) == (0, ())
        swept.do("DELETE FROM hold", *(["UPDATE matter SET held = false"] if "matters" in policies else []))
        assert app.sweeps.erase("acme", reason="request").erased == len({1, 2} & set(migration.kept))
        assert expire(swept, app, sweep) == []


@pytest.mark.full
def test_sweeps_continue_beside_archived_references_of_the_former_type(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create(swept, *MATTER)
    policies = {"notes": ARCHIVED, "matters": {**MATTERS, "holds": False, "enabled": True}}
    with swept.app(**policies) as app:
        run_sweep(app)
    swept.do("INSERT INTO matter VALUES (4, 'acme', '2020-01-01')", *rekeyed("matter", "note"))
    with swept.app(**policies) as app:
        assert app.sweeps.show(run_sweep(app, "matters")).deleted == 4


@pytest.mark.full
def test_nothing_is_erased_if_a_hold_condition_reads_an_unconvertible_column(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create(swept)
    policy = {**ARCHIVED, "holds": {"where": "EXISTS (SELECT FROM hold WHERE hold.note = note.id)"}}
    with swept.app(notes=policy) as app:
        sweep = run_sweep(app)
    swept.do("INSERT INTO hold VALUES (1, 'acme', 1, NULL)", to_uuid("note", "id"), to_uuid("hold", "note"))
    with swept.app(notes=policy) as app:
        assert expire(swept, app, sweep) == [1, 2, 3]
        assert ["note.id" in finding.what for finding in app.sweeps.check() if finding.stops] == [True]


@pytest.mark.parametrize("policy", ["unchanged", "edited", "removed"])
@pytest.mark.full_except("sqlite-edited")
def test_holds_of_a_dropped_child_table_protect_its_archived_rows(swept: Swept, policy: str) -> None:
    create(swept)
    add_lines(swept, 1, 2, 3)
    notes = {**ARCHIVED, "holds": False, "children": [{"table": "line", "column": "note", "holds": HOLDS}]}
    with swept.app(notes=notes) as app:
        sweep = run_sweep(app)
    swept.do("DROP TABLE line", "INSERT INTO hold VALUES (1, 'acme', 10, NULL)")
    policies = {"unchanged": {"notes": notes}, "edited": {"notes": {**notes, "children": []}}, "removed": {}}[policy]
    with swept.app(**policies) as app:
        assert expire(swept, app, sweep) == [1]
        swept.do("DELETE FROM hold")
        assert expire(swept, app, sweep) == []
