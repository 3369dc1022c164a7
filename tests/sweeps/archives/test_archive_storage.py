"""The archive stores exact rows, of any size."""

import tracemalloc
from pathlib import Path

import pytest
from tests.support.cli_rig import ok
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import (
    ARCHIVED,
    AT,
    add_lines,
    add_notes,
    contents,
    end_undo_period,
    run_sweep,
    stored_rows,
    upkeep,
)

from redrive.errors import ConfigError
from redrive.sweeps.archive_storage.archive_keys import column_tags

WITH_JOBS = {**ARCHIVED, "after_delete": {"handler": "forget", "columns": ["body"]}}


@pytest.mark.slow
@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_invalid_utf8_is_archived_and_restored_exactly(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1)
    swept.do("ALTER TABLE note ADD body", "UPDATE note SET body = CAST(x'61ff00eda080' AS TEXT)")
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        assert [row["row"]["body"] for row in app.sweeps.export(sweep)] == ["\\x61ff00eda080"]
        assert app.sweeps.restore(sweep, reason="mistake").restored == 1
    with swept.engine.begin() as db:
        assert db.exec_driver_sql("SELECT typeof(body), hex(body) FROM note").all() == [("text", "61FF00EDA080")]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_parent_is_archived_as_it_was_before_the_triggers_of_its_children(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    add_lines(swept, 1, 2)
    swept.do("ALTER TABLE note ADD total INTEGER DEFAULT 50")
    action = "BEGIN UPDATE note SET total = 0 WHERE id = OLD.note; END"
    if swept.engine.name == "postgresql":
        body = action.replace("END", "RETURN NULL; END")
        swept.do(f"CREATE FUNCTION subtract() RETURNS trigger LANGUAGE plpgsql AS '{body}'")
        action = "EXECUTE FUNCTION subtract()"
    swept.do(f"CREATE TRIGGER subtract AFTER DELETE ON line FOR EACH ROW {action}")
    before = contents(swept)
    with swept.app(notes={**ARCHIVED, "triggers": {"subtract": []}}) as app:
        sweep = run_sweep(app)
        assert [row["row"].get("total") for row in app.sweeps.export(sweep)] == [50, 50, None, None]
        app.sweeps.restore(sweep, reason="mistake")
    assert (contents(swept), swept.count("redrive_archive_row")) == (before, 0)


@pytest.mark.full
def test_rows_of_an_inheriting_table_are_not_deleted_without_their_own_columns(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    add_notes(swept, 1)
    add_lines(swept, 1)
    swept.do("CREATE TABLE gift (wish text) INHERITS (line)", "INSERT INTO gift VALUES (11, 1, 'best')")
    before = contents(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = app.sweeps.run("notes", AT).id
        app.run(burst=True)
        assert "inherits" in next(app.sweeps.tenants(sweep)).problem
    assert contents(swept) == before


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_archive_is_exported_reported_and_relayed_without_its_policy(swept: Swept, tmp_path: Path) -> None:
    swept.make()
    add_notes(swept, 1)
    swept.do("ALTER TABLE note ADD body TEXT DEFAULT 'text'")
    with swept.app(notes=WITH_JOBS) as app:
        sweep, payloads = run_sweep(app), []
    with swept.app() as app:
        assert [row["record"] for row in app.sweeps.export(sweep)] == ["1"]
        assert [(view.tenant, view.deleted) for view in app.sweeps.tenants(sweep)] == [("acme", 1)]
        ok("sweep", "report", sweep, "--html", str(tmp_path / "report.html"), env={"REDRIVE_LEDGER": swept.ledger})
        assert "acme" in (tmp_path / "report.html").read_text()
        app.handler("forget")(lambda context, payload: payloads.append(payload))
        end_undo_period(swept)
        app.run(burst=True)
        assert (app.sweeps.show(sweep).archive.erased, payloads) == (1, [{"body": "text"}])


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_rows_do_not_repeat_the_column_names(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    swept.do("ALTER TABLE note ADD reason_for_the_visit TEXT DEFAULT 'fever'")
    swept.sweep(notes=ARCHIVED)
    assert ["fever" in row and "reason_for_the_visit" not in row for row in stored_rows(swept)] == [True] * 2


def test_columns_with_the_same_tag_are_refused() -> None:
    with pytest.raises(ConfigError, match="c126851"):
        column_tags(["id", "c60782", "c126851"])


@pytest.mark.full
@pytest.mark.parametrize("ending", ["restored", "erased"])
def test_batch_above_256_megabytes_needs_little_memory(swept: Swept, ending: str) -> None:
    swept.make()
    add_notes(swept, *range(950))
    body = "hex(zeroblob(150000))" if swept.engine.name == "sqlite" else "repeat('0', 300000)"
    swept.do("ALTER TABLE note ADD body TEXT", f"UPDATE note SET body = {body}")
    with swept.app(notes={**ARCHIVED, "statement_timeout": "60s"}) as app:
        tracemalloc.start()
        try:
            sweep = run_sweep(app)
            assert swept.count("redrive_archive") == 1
            assert sum(len(row["row"]["body"]) for row in app.sweeps.export(sweep)) == 285_000_000
            if ending == "restored":
                app.sweeps.restore(sweep, reason="mistake")
            end_undo_period(swept)
            upkeep(app)
            assert getattr(app.sweeps.show(sweep).archive, ending) == 950
            assert tracemalloc.get_traced_memory()[1] < 100_000_000
        finally:
            tracemalloc.stop()
