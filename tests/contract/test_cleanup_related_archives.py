"""Related rows that separate policies have put into separate archives."""

import pytest
from tests.contract.archive_support import (
    ARCHIVED,
    add_lines,
    add_notes,
    contents,
    end_undo_period,
    run_sweep,
    upkeep,
)

CHILD = {"tenant": False, "age": "at", "keep": "30d", "holds": False, "archive": "30d"}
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


@pytest.mark.full_except("postgres")
@pytest.mark.parametrize("swept_tables", [["files", "notes"], ["files", "lines"], ["files", "lines", "notes"]], ids=str)
def test_a_later_hold_keeps_descendants_in_every_archive(records, swept_tables):
    with records.app(**POLICIES) as app:
        sweeps = [run_sweep(app, name) for name in swept_tables]
        records.do("INSERT INTO hold VALUES (1, 'acme', 1, NULL)")

        def erase():
            for _ in sweeps:  # a record may wait for its parent's erasure
                end_undo_period(records)
                upkeep(app)

        erase()
        assert [row["row"]["id"] for row in app.sweeps.export(sweeps[0])] == [100]
        records.do("DELETE FROM hold")
        erase()
        assert records.count("redrive_archive_part") == 0


@pytest.mark.full_except("postgres")
@pytest.mark.parametrize("order", [["authors", "notes"], ["notes", "authors"]], ids=str)
def test_reset_references_return_in_any_order_of_restores(records, order):
    before = contents(records)
    with records.app(**POLICIES) as app:
        sweeps = {name: run_sweep(app, name) for name in ("authors", "notes")}
        for name in order:
            assert app.sweeps.preview_restore(sweeps[name]).references_skipped == 0
            report = app.sweeps.restore(sweeps[name], reason="mistake")
            assert (report.conflicted, report.references_skipped) == (0, 0)
    assert contents(records) == before


@pytest.mark.full_except("sqlite")
def test_an_optional_parent_is_cleared_only_if_it_cannot_be_restored(records):
    with records.app(**POLICIES) as app:
        notes = run_sweep(app, "notes")
        records.do("DELETE FROM author WHERE id = 7")
        authors = run_sweep(app, "authors")
        report = app.sweeps.restore(notes, reason="mistake")
        assert [(conflict.key, conflict.kind) for conflict in report.conflicts] == [("2", "parent_missing")]
        for sweep in (authors, notes):
            app.sweeps.restore(sweep, reason="mistake")
    with records.engine.connect() as db:
        assert sorted(db.exec_driver_sql("SELECT id, author FROM line")) == [(10, None), (20, 8)]
