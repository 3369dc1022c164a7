"""Related rows that separate policies have put into separate archives."""

import pytest
from tests.sweeps.archive_support import (
    ARCHIVED,
    add_lines,
    add_notes,
    contents,
    end_undo_period,
    run_sweep,
    upkeep,
)

CHILD = {"tenant": False, "age": "at", "keep": "30d", "holds": False, "archive": "30d", "permanent_tenants": True}
POLICIES = {
    "authors": {**CHILD, "table": "author"},
    "files": {**CHILD, "table": "file"},
    "lines": {**CHILD, "table": "line"},
    "notes": ARCHIVED,
}


@pytest.fixture
def records(swept):
    """Notes 1 and 2, each with a line that has an author and a file."""
    swept.make()
    add_notes(swept, 1, 2)
    swept.do(
        f"CREATE TABLE author (id INTEGER PRIMARY KEY, at {swept.time})",
        "INSERT INTO author VALUES (7, '2020-01-01'), (8, '2020-01-01')",
    )
    add_lines(swept, 1, 2, columns=f", at {swept.time}, author INTEGER REFERENCES author (id) ON DELETE SET NULL")
    swept.do(
        "UPDATE line SET at = '2020-01-01', author = 6 + note",
        f"CREATE TABLE file (id INTEGER PRIMARY KEY, line INTEGER REFERENCES line ON DELETE CASCADE, at {swept.time})",
        "INSERT INTO file VALUES (100, 10, '2020-01-01'), (200, 20, '2020-01-01')",
    )
    return swept


def kept_by_hold_on_note_1(app, swept, sweep):
    """Return the IDs that a sweep's archive keeps under the hold, and check that releasing it erases everything."""

    def erase():
        for _ in range(3):  # a record may wait for its parent's erasure
            end_undo_period(swept)
            upkeep(app)

    swept.do("INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
    erase()
    ids = sorted(row["row"]["id"] for row in app.sweeps.export(sweep))
    swept.do("DELETE FROM hold")
    erase()
    assert swept.count("redrive_archive_part") == 0
    return ids


@pytest.mark.full
@pytest.mark.parametrize("swept_tables", [["files", "notes"], ["files", "lines"], ["files", "lines", "notes"]], ids=str)
def test_legal_hold_placed_after_archiving_protects_descendants_in_every_archive(records, swept_tables):
    with records.app(**POLICIES) as app:
        sweeps = [run_sweep(app, name) for name in swept_tables]
        assert kept_by_hold_on_note_1(app, records, sweeps[0]) == [100]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_legal_hold_protects_related_archives_that_use_another_tenant_column(records):
    records.do("ALTER TABLE file ADD region TEXT DEFAULT 'eu'")
    with records.app(**{**POLICIES, "files": {**POLICIES["files"], "tenant": "region"}}) as app:
        sweeps = [run_sweep(app, name) for name in ("files", "notes")]
        assert kept_by_hold_on_note_1(app, records, sweeps[0]) == [100]


@pytest.mark.full
@pytest.mark.parametrize("swept_tables", [["authors"], ["authors", "lines"], ["authors", "notes"]], ids=str)
def test_legal_hold_placed_after_archiving_protects_referenced_archived_rows(records, swept_tables):
    with records.app(**POLICIES) as app:
        sweeps = [run_sweep(app, name) for name in swept_tables]
        assert kept_by_hold_on_note_1(app, records, sweeps[0]) == [7, 10]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_legal_hold_protects_related_archived_rows_from_the_same_batch(swept):
    swept.make()
    add_notes(swept, 1, 2, 3, 4)
    swept.do("ALTER TABLE note ADD up INTEGER", "UPDATE note SET up = id - 1 WHERE id IN (2, 3)")
    replies = {**ARCHIVED, "where": "id < 0", "children": [{"table": "note", "column": "up"}]}
    with swept.app(notes=ARCHIVED, replies=replies) as app:
        assert kept_by_hold_on_note_1(app, swept, run_sweep(app)) == [1, 2, 3]


@pytest.mark.full
@pytest.mark.parametrize("order", [["authors", "notes"], ["notes", "authors"]], ids=str)
def test_nulled_foreign_keys_are_restored_whatever_the_order_of_restores(records, order):
    before = contents(records)
    with records.app(**POLICIES) as app:
        sweeps = {name: run_sweep(app, name) for name in ("authors", "notes")}
        for name in order:
            assert app.sweeps.preview_restore(sweeps[name], allow_cross_tenant=True).references_skipped == 0
            report = app.sweeps.restore(sweeps[name], reason="mistake", allow_cross_tenant=True)
            assert (report.conflicted, report.references_skipped) == (0, 0)
    assert contents(records) == before


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_restore_nulls_an_optional_foreign_key_only_if_its_parent_is_unrecoverable(records):
    with records.app(**POLICIES) as app:
        notes = run_sweep(app, "notes")
        records.do("DELETE FROM author WHERE id = 7")
        authors = run_sweep(app, "authors")
        report = app.sweeps.restore(notes, reason="mistake")
        assert [(conflict.key, conflict.kind) for conflict in report.conflicts] == [("2", "parent_missing")]
        for sweep in (authors, notes):
            app.sweeps.restore(sweep, reason="mistake", allow_cross_tenant=True)
    with records.engine.connect() as db:
        assert sorted(db.exec_driver_sql("SELECT id, author FROM line")) == [(10, None), (20, 8)]


def conflict_kinds(report):
    return {conflict.key: conflict.kind for conflict in report.conflicts}


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_restore_report_names_the_sweeps_that_archived_parents_and_children(records):
    with records.app(**POLICIES) as app:
        lines, notes = run_sweep(app, "lines"), run_sweep(app, "notes")
        assert [notes in conflict.detail for conflict in app.sweeps.preview_restore(lines).conflicts] == [True, True]
        assert app.sweeps.restore(notes, reason="mistake").related_sweeps == (lines,)
        assert app.sweeps.restore(lines, reason="mistake", allow_cross_tenant=True).related_sweeps == ()


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_restore_does_not_attach_a_child_to_a_new_row_that_reuses_its_parents_key(records):
    with records.app(**POLICIES) as app:
        lines, _ = run_sweep(app, "lines"), run_sweep(app, "notes")
        add_notes(records, 1)
        report = app.sweeps.restore(lines, reason="mistake", allow_cross_tenant=True)
    assert conflict_kinds(report) == {"10": "parent_replaced", "20": "parent_missing"}
    assert records.notes("line") == []


@pytest.mark.slow
@pytest.mark.parametrize("child", ["line", "file"])
@pytest.mark.full_except("sqlite-line", "postgres-file")
def test_restore_attaches_a_row_to_another_tenants_parent_only_when_allowed(records, child):
    records.do(f"ALTER TABLE {child} ADD tenant TEXT DEFAULT 'acme'")
    with records.app(children={**CHILD, "table": child, "tenant": "tenant"}) as app:
        sweep = run_sweep(app, "children")
        records.do("UPDATE note SET tenant = 'zoe' WHERE id = 1")
        report = app.sweeps.restore(sweep, reason="mistake")
        assert (report.restored, list(conflict_kinds(report).values())) == (1, ["other_tenant"])
        assert app.sweeps.restore(sweep, reason="shared", allow_cross_tenant=True).restored == 1


@pytest.mark.slow
@pytest.mark.parametrize("earlier_row", ["deleted", "archived"])
@pytest.mark.full_except("sqlite-deleted", "postgres-archived")
def test_restore_does_not_set_a_foreign_key_on_a_new_row_with_a_reused_key(records, earlier_row):
    records.do("ALTER TABLE author ADD tenant TEXT DEFAULT 'acme'")
    lines = {**POLICIES["lines"], "where": "id = 10"}
    with records.app(authors={**POLICIES["authors"], "tenant": "tenant"}, lines=lines) as app:
        authors = run_sweep(app, "authors")
        if earlier_row == "archived":
            run_sweep(app, "lines")
        records.do("DELETE FROM file", "DELETE FROM line WHERE id = 10")
        add_notes(records, 3, tenant="acme" if earlier_row == "archived" else "zoe")
        records.do("INSERT INTO line (id, note) VALUES (10, 3)")
        report = app.sweeps.restore(authors, reason="mistake")
    assert (report.restored, report.references_skipped) == (2, int(earlier_row == "deleted"))
    with records.engine.connect() as db:
        assert sorted(db.exec_driver_sql("SELECT id, author FROM line")) == [(10, None), (20, 8)]


@pytest.mark.full
@pytest.mark.parametrize("policy", ["lines", "authors"])
def test_restoring_tenantless_rows_that_are_related_to_a_tenants_rows_requires_allow_cross_tenant(records, policy):
    before = contents(records)
    with records.app(**POLICIES) as app:
        sweep = run_sweep(app, policy)
        report = app.sweeps.restore(sweep, reason="mistake")
        assert (report.restored, set(conflict_kinds(report).values())) == (0, {"other_tenant"})
        assert app.sweeps.restore(sweep, reason="checked", allow_cross_tenant=True).restored == 2
    assert contents(records) == before


@pytest.mark.slow
@pytest.mark.parametrize("hold", ["'zenith', 1", "'zenith', NULL", "'acme', 1"], ids=["owner", "tenant", "former"])
def test_legal_hold_protects_archived_rows_whose_owner_has_moved_to_another_tenant(records, hold):
    lines = {**POLICIES["lines"], "tenant": {"via": "note", "column": "tenant"}}
    with records.app(lines=lines, notes=ARCHIVED) as app:
        sweep = run_sweep(app, "lines")
        records.do("UPDATE note SET tenant = 'zenith' WHERE id = 1", f"INSERT INTO hold VALUES (1, {hold}, NULL)")
        end_undo_period(records)
        upkeep(app)
        assert sorted(row["row"]["id"] for row in app.sweeps.export(sweep)) == [10, 100]
        records.do("DELETE FROM hold")
        end_undo_period(records)
        upkeep(app)
        assert records.count("redrive_archive_part") == 0


TENANT_HOLDS = {"table": "hold", "tenant": "tenant"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "holds", "hold"),
    [
        ("org", {"column": "frozen"}, "UPDATE org SET frozen = true WHERE name = 'acme'"),
        ("org", TENANT_HOLDS, "INSERT INTO hold VALUES ('acme', NULL)"),
        ("org", {"table": "hold", "object": "tenant"}, "INSERT INTO hold VALUES ('acme', NULL)"),
        ("folder", {"column": "frozen"}, "UPDATE folder SET frozen = true WHERE id = 1"),
        ("folder", {**TENANT_HOLDS, "object": "object"}, "INSERT INTO hold VALUES ('acme', NULL)"),
        ("folder", {**TENANT_HOLDS, "object": "object"}, "INSERT INTO hold VALUES ('acme', 1)"),
        ("folder", {"table": "hold", "object": "object"}, "INSERT INTO hold VALUES (NULL, 1)"),
        ("feed", TENANT_HOLDS, "INSERT INTO hold VALUES ('acme', NULL)"),
    ],
    ids=["org flag", "org tenant", "org object", "flag", "whole tenant", "tenant and object", "object", "parent"],
)
def test_hold_keeps_only_its_tenants_archived_rows_after_the_application_deletes_their_parent(
    swept, owner, holds, hold
):
    flag, tenant = "frozen BOOLEAN DEFAULT false", "tenant TEXT REFERENCES org (name)"
    swept.do(
        "CREATE TABLE hold (tenant TEXT, object INTEGER)",
        f"CREATE TABLE org (name TEXT PRIMARY KEY, at {swept.time}, {flag})",
        f"CREATE TABLE folder (id INTEGER PRIMARY KEY, {tenant}, at {swept.time}, {flag})",
        f"CREATE TABLE feed (id INTEGER PRIMARY KEY, {tenant}, folder INTEGER REFERENCES folder, at {swept.time})",
        f"CREATE TABLE entry (id INTEGER PRIMARY KEY, feed INTEGER REFERENCES feed, at {swept.time})",
        "INSERT INTO org (name) VALUES ('acme'), ('globex')",
        "INSERT INTO folder (id, tenant) VALUES (1, 'acme'), (2, 'globex')",
        "INSERT INTO feed (id, tenant, folder) VALUES (10, 'acme', 1), (20, 'globex', 2)",
        "INSERT INTO entry VALUES (100, 10, '2020-01-01'), (200, 20, '2020-01-01')",
    )
    entries = {**CHILD, "table": "entry", "tenant": {"via": "feed", "column": "tenant"}}
    owners = {**CHILD, "table": owner, "tenant": "tenant", "holds": holds, "enabled": False}
    owners |= {"key": "name", "tenant": "name"} if owner == "org" else {}
    with swept.app(entries=entries, owners=owners) as app:
        sweep = run_sweep(app, "entries")
        swept.do(hold, "DELETE FROM feed")
        if owner == "org" and "table" in holds:  # such a hold also outlives the tenant's row
            swept.do("DELETE FROM folder", "DELETE FROM org")
        end_undo_period(swept)
        upkeep(app)
        assert [row["row"]["id"] for row in app.sweeps.export(sweep)] == [100]
        swept.do("DELETE FROM hold", "UPDATE org SET frozen = false", "UPDATE folder SET frozen = false")
        end_undo_period(swept)
        upkeep(app)
    assert swept.count("redrive_archive_part") == 0
