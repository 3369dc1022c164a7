"""Plausible policies that would delete protected rows, and schemas that are easy to misread."""

import tomllib
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from tests.support.swept_support import HOLDS, POLICY, Swept

from redrive.sweeps.selection.survey import count_sweep_rows

NOTES = {**POLICY, "holds": False}


def make_notes(swept: Swept, *columns: str) -> None:
    """Create expired notes 1 to 4, with extra columns."""
    swept.make()
    swept.do(*(f"INSERT INTO note VALUES ({n}, 'a', '2020-01-01 00:00:00')" for n in range(1, 5)))
    swept.do(*(f"ALTER TABLE note ADD COLUMN {column}" for column in columns))


def add_notes(swept: Swept, tenant: str, count: int, day: str) -> None:
    first = swept.count("note") + 1
    values = ", ".join(f"({n}, '{tenant}', '{day} 00:00:00')" for n in range(first, first + count))
    swept.do(f"INSERT INTO note (id, tenant, at) VALUES {values}")


def only_hint(findings: dict[str, str | None]) -> str:
    (hint,) = findings.values()
    assert hint is not None
    return hint


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_a_misspelled_quoted_column_is_refused(swept: Swept) -> None:
    make_notes(swept, "\"payState\" TEXT DEFAULT 'open'")
    (error,) = swept.findings(notes={**NOTES, "where": "\"payStatus\" <> 'open'"})
    assert "payStatus" in error
    swept.do("""UPDATE note SET "payState" = '"paid"' WHERE id = 1""")
    swept.sweep(notes={**NOTES, "where": """"payState" = '"paid"'"""})
    assert swept.notes() == [2, 3, 4]


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_legal_hold_start_date_column_is_not_mistaken_for_its_end_date(swept: Swept) -> None:
    swept.retires_holds = True
    starts, ends = ("legal_hold_set_at", "hold_date", "heldOn", "hold_start"), ("hold_expires_at", "holdEndDate")
    make_notes(swept, "hold_is_on BOOLEAN", *(f'"{name}" {swept.time}' for name in (*starts, *ends)))
    notes = {**NOTES, "not_holds": [f"note.{name}" for name in (*starts, *ends, "hold_is_on")]}
    policies = {name: {**notes, "holds": {"column": name}} for name in starts}
    hints = {name: only_hint(swept.findings(notes=policy)) for name, policy in policies.items()}
    assert not swept.findings(notes={**notes, "holds": [{"column": name} for name in (*ends, "hold_is_on")]})
    swept.do("""UPDATE note SET "heldOn" = '2021-01-01 00:00:00' WHERE id = 2""")
    swept.sweep(notes=notes | tomllib.loads(hints["heldOn"].removeprefix("use ")))
    assert swept.notes() == [2]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("column", "kind", "options"),
    [("target_object_id", "target_content_type_id", {}), ("record_id", "record_type", {"where": "id > 0"})],
)
@pytest.mark.full_except("postgres-target_object_id-target_content_type_id-options0")
def test_polymorphic_child_table_requires_a_condition_on_its_type_column(
    swept: Swept, column: str, kind: str, options: dict[str, str]
) -> None:
    make_notes(swept)
    swept.do(
        f"CREATE TABLE file (id INTEGER PRIMARY KEY, {column} INTEGER, {kind} INTEGER)",
        f"CREATE INDEX file_owner ON file ({column})",
        "INSERT INTO file VALUES (1, 1, 7), (2, 1, 8)",
    )
    child = {"table": "file", "column": column}
    assert kind in only_hint(swept.findings(notes={**NOTES, "children": [child | options]}))
    swept.sweep(notes={**NOTES, "children": [child | {"where": f"{kind} = 7"}]})
    assert swept.notes("file") == [2]


@pytest.mark.slow
@pytest.mark.parametrize("target", ["customer (id)", "note (customer) ON DELETE SET NULL"])
def test_legal_hold_on_a_non_key_column_requires_naming_that_column(swept: Swept, target: str) -> None:
    swept.do("CREATE TABLE customer (id INTEGER PRIMARY KEY)", "INSERT INTO customer VALUES (1)")
    make_notes(swept, "customer INTEGER REFERENCES customer")
    swept.do(
        "UPDATE note SET customer = 1 WHERE id = 3",
        "CREATE UNIQUE INDEX note_customer ON note (customer)",
        f"CREATE TABLE dispute (party INTEGER UNIQUE REFERENCES {target})",
        "INSERT INTO dispute VALUES (1)",
    )
    holds = {"table": "dispute", "object": "party"}
    assert 'names = "customer"' in only_hint(swept.findings(notes={**NOTES, "holds": holds}))
    swept.do("DELETE FROM note WHERE id <> 3")
    swept.sweep(notes={**NOTES, "holds": holds | {"names": "customer"}})
    assert swept.notes() == [3]


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_general_policy_cannot_delete_rows_that_a_narrower_policy_keeps_longer(swept: Swept) -> None:
    make_notes(swept, "kind TEXT")
    swept.do("UPDATE note SET kind = 'invoice' WHERE id = 2")
    invoices = {**NOTES, "keep": "50y", "where": "kind = 'invoice'"}
    hint = only_hint(swept.findings(notes=NOTES, invoices=invoices))
    swept.sweep(notes=NOTES | tomllib.loads(hint[hint.index("where = ") :]), invoices=invoices)
    assert swept.notes() == [2]
    assert not swept.findings(notes=NOTES, invoices=invoices | {"keep": "7d"})


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_max_percentage_of_rows_to_delete_also_counts_rows_that_become_deletable_during_the_sweep(swept: Swept) -> None:
    make_notes(swept, "previous INTEGER REFERENCES note")
    add_notes(swept, "a", 8, "2020-01-01")
    swept.do("CREATE INDEX note_previous ON note (previous)", "UPDATE note SET previous = nullif(id - 1, 0)")
    swept.sweep(notes={**NOTES, "max_share": "50%"})
    assert swept.count("note") == 12


@pytest.mark.slow
@pytest.mark.parametrize(
    ("expired", "days_ago", "live", "waits"),
    [(1, 400, 2, True), (10, 400, 2, True), (100, 400, 900, True), (99, 400, 900, False), (100, 181, 900, False)],
    ids=["few-rows", "table", "whole-tenant", "small-tenant", "dormant-tenant"],
)
@pytest.mark.full_except("sqlite-few-rows", "postgres-whole-tenant", "sqlite-dormant-tenant")
def test_max_percentage_of_rows_to_delete_applies_to_each_table_and_to_a_tenant_with_a_backlog(
    swept: Swept, expired: int, days_ago: int, live: int, waits: bool
) -> None:
    swept.make()
    add_notes(swept, "emptied", expired, str(datetime.now(UTC).date() - timedelta(days=days_ago)))
    add_notes(swept, "active", live, "2999-01-01")
    with swept.app(notes={**NOTES, "max_share": "20%"}) as app:
        assert app.sweeps.run("notes").awaits_confirmation is waits


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_deferred_foreign_key_to_a_rows_own_child_does_not_prevent_deletion(swept: Swept) -> None:
    make_notes(swept)
    swept.do(
        "CREATE TABLE draft (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note DEFERRABLE INITIALLY DEFERRED)",
        "ALTER TABLE note ADD COLUMN latest INTEGER REFERENCES draft DEFERRABLE INITIALLY DEFERRED",
        "CREATE INDEX draft_note ON draft (note)",
        "CREATE INDEX note_latest ON note (latest)",
        "INSERT INTO draft SELECT id, id FROM note",
        "UPDATE note SET latest = id",
        "INSERT INTO note VALUES (5, 'a', '2100-01-01 00:00:00', 4)",
    )
    swept.sweep(notes={**NOTES, "children": [{"table": "draft", "column": "note"}]})
    assert (swept.notes(), swept.notes("draft")) == ([4, 5], [4])


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_soft_delete_writes_times_in_the_format_of_the_age_column(swept: Swept) -> None:
    kind = "BIGINT" if swept.url.startswith("postgres") else "DATETIME"  # Prisma stores milliseconds in DATETIME
    swept.do(
        f"CREATE TABLE note (id INTEGER PRIMARY KEY, tenant TEXT, at {kind}, deleted_at {kind})",
        "CREATE INDEX note_age ON note (tenant, at)",
        "INSERT INTO note VALUES (1, 'a', 1500000000000, NULL)",
    )
    swept.sweep(notes={**NOTES, "unit": "ms", "soft_delete": "deleted_at"})
    with swept.engine.connect() as db:
        assert db.exec_driver_sql("SELECT deleted_at - at FROM note").scalar_one() > 0


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_null_parts_of_a_composite_legal_hold_key_match_any_value(swept: Swept) -> None:
    make_notes(swept)
    swept.do(
        "UPDATE note SET tenant = 'b' WHERE id = 4",
        "INSERT INTO hold (id, tenant, note) VALUES (1, 'a', 1), (2, NULL, 2), (3, 'b', NULL), (4, 'c', 3)",
    )
    swept.sweep(notes={**NOTES, "key": ["tenant", "id"], "holds": {"table": "hold", "object": ["tenant", "note"]}})
    assert swept.notes() == [1, 2, 4]


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_sweep_preview_counts_a_child_row_once_if_several_of_its_columns_reference_parents(swept: Swept) -> None:
    make_notes(swept)
    swept.do(
        "CREATE TABLE link (a INTEGER, b INTEGER, weight INTEGER)",
        "INSERT INTO link VALUES (1, 2, 1), (1, 2, 1), (1, 2, 0), (1, NULL, 1), (9, 2, 1), (9, 2, 0)",
    )
    children = [{"table": "link", "column": "a"}, {"table": "link", "column": "b", "where": "weight > 0"}]
    with swept.app(notes={**NOTES, "children": children}) as app:
        assert [table.affected for table in app.sweeps.impact("notes").tables] == [4, 5]


@pytest.mark.parametrize(
    "options",
    [
        {"holds": {"table": "tag", "object": "label"}},
        {"key": ["tenant", "id"], "holds": {"table": "tag", "object": ["tenant", "number"]}},
        {"children": [{"table": "tag", "column": "label", "holds": {"column": "number"}}]},
    ],
)
@pytest.mark.full_except("options0")
def test_counting_expired_rows_on_sqlite_does_not_rescan_the_hold_or_child_table_for_each_row(
    tmp_path: Path, options: dict[str, Any]
) -> None:
    swept, size, steps = Swept.at(f"sqlite:///{tmp_path}/shop.db", tmp_path), 1000, list[int]()
    swept.make()
    swept.do(
        *(f"INSERT INTO note VALUES ({n}, 'a', '2020-01-01')" for n in range(1, size + 1)),
        "CREATE TABLE tag (label TEXT UNIQUE, tenant TEXT, number INTEGER, UNIQUE (tenant, number))",
        "INSERT INTO tag SELECT id * 2, tenant, id * 2 FROM note",
    )
    with swept.app(notes=NOTES | options) as app, app.cleanup_policies._target("notes").read_transaction() as db:
        rows = app.cleanup_policies._target("notes").rows(app.sweeps.policy("notes"))
        db.connection.set_progress_handler(lambda: steps.append(1), size)
        assert count_sweep_rows(db, rows, 1_700_000_000_000_000).counts.held == size // 2
    swept.engine.dispose()
    assert len(steps) < size, "virtual machine instructions per row"


@pytest.mark.parametrize(
    ("column", "owner_type", "is_refused"),
    [("last_entry_id", "Account", False), ("last_entry_id", "StorageEntry", True), ("previous_id", "Account", True)],
)
@pytest.mark.full_except("sqlite-last_entry_id-Account-False", "sqlite-previous_id-Account-True")
def test_type_column_of_another_reference_does_not_make_a_child_polymorphic(
    swept: Swept, column: str, owner_type: str, is_refused: bool
) -> None:
    swept.do(
        "CREATE TABLE storage_entries (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP)",
        f"CREATE TABLE totals (id INTEGER PRIMARY KEY, {column} INTEGER, owner_id INTEGER, owner_type TEXT)",
        f"INSERT INTO totals VALUES (1, 1, 1, '{owner_type}')",
    )
    policy = {**POLICY, "table": "storage_entries", "holds": False, "children": [{"table": "totals", "column": column}]}
    assert any("owner_type" in finding for finding in swept.findings(notes=policy)) == is_refused


@pytest.mark.parametrize(
    ("table", "column", "is_refused"),
    [("profile", "id", True), ("org", "number", True), ("profile", "org", False), ("org", "id", False)],
)
def test_periods_are_refused_if_their_column_is_not_the_tenant(
    swept: Swept, table: str, column: str, is_refused: bool
) -> None:
    swept.do(
        "CREATE TABLE org (id INTEGER PRIMARY KEY, number INTEGER, days INTEGER)",
        "CREATE TABLE profile (id INTEGER PRIMARY KEY, org INTEGER UNIQUE REFERENCES org (id), days INTEGER)",
        f"CREATE TABLE note (id INTEGER PRIMARY KEY, tenant INTEGER REFERENCES org (id), at {swept.time})",
    )
    periods = {"table": table, "column": column, "keep": "days", "unit": "d"}
    findings = swept.findings(notes={**POLICY, "holds": False, "tenants": periods})
    assert [f"{table}.{column}" in what for what in findings] == [True] * is_refused


@pytest.mark.parametrize("tenant", ["tenant", {"via": "note", "column": "tenant"}, False], ids=["own", "via", "none"])
def test_holds_with_other_tenant_identifiers_stop_the_policies_that_inherit_them(swept: Swept, tenant: object) -> None:
    swept.make()
    swept.do(
        f"CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id), tenant TEXT, at {swept.time})",
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01')",
        "INSERT INTO hold VALUES (1, 'Acme Ltd', 1, NULL)",
    )
    lines = {**POLICY, "table": "line", "tenant": tenant, "holds": False}
    with swept.app(notes={**POLICY, "holds": HOLDS}, lines=lines) as app:
        assert sum(finding.stops for finding in app.sweeps.check("lines")) == 1
        swept.do("UPDATE hold SET tenant = 'acme'")
        assert not any(finding.stops for finding in app.sweeps.check("lines"))


@pytest.mark.parametrize(
    ("keys", "is_refused"),
    [("UNIQUE (org, kind)", True), ("UNIQUE (org), UNIQUE (org, kind)", False), ("UNIQUE (org, id)", False)],
)
def test_period_table_with_a_row_per_tenant_and_kind_is_refused(swept: Swept, keys: str, is_refused: bool) -> None:
    swept.make()
    swept.do(f"CREATE TABLE period (id INTEGER PRIMARY KEY, org TEXT, kind TEXT, days INTEGER, {keys})")
    tenants = {"table": "period", "column": "org", "keep": "days", "unit": "d"}
    assert bool(swept.findings(notes={**POLICY, "holds": False, "tenants": tenants})) == is_refused
