"""Rows that a trigger or constraint rejects are skipped and reported, and the rest of their partition is deleted."""

from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.swept_support import POLICY, Swept
from tests.support.wording import mentions
from tests.sweeps.rejected_rows import add_notes, reject

from redrive import Redrive
from redrive.operations.replays.preview import Selection
from redrive.sweeps.reports.report import TenantView

NOTES = {**POLICY, "holds": False}


def run_sweep(app: Redrive) -> tuple[str, TenantView]:
    sweep = app.sweeps.run("notes").id
    app.run(burst=True)
    (tenant,) = app.sweeps.tenants(sweep)
    return sweep, tenant


@pytest.mark.slow
def test_row_that_fails_to_delete_is_reported_and_is_deleted_when_the_failed_sweep_job_is_replayed(
    swept: Swept, caplog: pytest.LogCaptureFixture
) -> None:
    add_notes(swept, 20)
    reject(swept, "OLD.id = 7")
    with swept.app(notes=NOTES) as app:
        sweep, tenant = run_sweep(app)
        assert swept.notes() == [7]
        assert (tenant.state, tenant.deleted, tenant.failed) == ("dead", 19, 1)
        assert mentions(tenant.problem, "1 row")
        assert mentions(tenant.problem, "keep_signed on note")
        assert "secret" not in f"{tenant.problem} {caplog.text}"
        view = app.sweeps.show(sweep)
        assert (view.is_whole, view.problem) == (False, f"acme: {tenant.problem}")

        swept.do("DROP TRIGGER keep_signed" + ("" if swept.url.startswith("sqlite") else " ON note"))
        app.releases._step(app.plans.create(Selection(), reason="the trigger is fixed", start=True).id)
        app.run(burst=True)
        view, proof = app.sweeps.show(sweep), app.sweeps.verify(sweep)
    assert (swept.notes(), view.is_whole, view.problem, proof.deleted, proof.problems) == ([], True, None, 20, ())


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_child_row_that_fails_to_delete_keeps_its_parent_and_siblings(swept: Swept) -> None:
    add_notes(swept, 20)
    swept.do(
        "CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id), body TEXT)",
        "CREATE INDEX line_note ON line (note)",
        "INSERT INTO line VALUES (1, 1, 'secret'), (2, 1, 'secret'), (3, 2, 'secret'), (4, 20, 'secret')",
    )
    reject(swept, "OLD.id IN (2, 4)", table="line", action="ROLLBACK", using=", ERRCODE = '55000'")
    with swept.app(notes={**NOTES, "children": [{"table": "line", "column": "note"}], "batch": 8}) as app:
        _, tenant = run_sweep(app)
    assert (swept.notes(), swept.notes("line"), tenant.failed) == ([1, 20], [1, 2, 4], 2)
    assert mentions(tenant.problem, "2 rows")
    assert mentions(tenant.problem, "keep_signed on line")


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_row_that_fails_to_delete_blocks_deleting_its_ancestors_but_no_other_row(swept: Swept) -> None:
    add_notes(swept, 6)
    swept.do(
        "ALTER TABLE note ADD COLUMN parent INTEGER REFERENCES note (id)",
        "CREATE INDEX note_parent ON note (parent)",
        "UPDATE note SET parent = id - 1 WHERE id IN (2, 3, 5, 6)",
    )
    reject(swept, "OLD.id = 5")
    with swept.app(notes=NOTES) as app:
        _, tenant = run_sweep(app)
    assert (swept.notes(), tenant.state) == ([4, 5], "dead")
    assert mentions(tenant.problem, "1 row")


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_sweep_stops_retrying_rows_after_a_hundred_consecutive_delete_failures(swept: Swept) -> None:
    add_notes(swept, 3000)
    reject(swept, "OLD.id > 0")
    errors: list[Any] = []
    with swept.app(notes=NOTES) as app:
        with app.cleanup_policies._target("notes").read_transaction() as db:
            sa.event.listen(db.engine, "handle_error", lambda context: errors.append(context.statement))
        _, tenant = run_sweep(app)
    assert (tenant.state, tenant.deleted, tenant.failed) == ("dead", 0, 3000)
    assert 100 <= len(errors) <= 110
    assert mentions(tenant.problem, "keep_signed", "100 consecutive")


@pytest.mark.slow
def test_row_that_violates_a_deferred_constraint_does_not_prevent_anonymising_the_other_rows(swept: Swept) -> None:
    add_notes(swept, 20)
    swept.do(
        "CREATE TABLE term (word TEXT PRIMARY KEY)",
        "INSERT INTO term VALUES ('secret')",
        "ALTER TABLE note ADD COLUMN word TEXT CONSTRAINT known_word REFERENCES term DEFERRABLE INITIALLY DEFERRED",
    )
    change = "UPDATE note SET word = 'unknown secret' WHERE id = 7"
    if swept.url.startswith("sqlite"):
        swept.do(f"CREATE TRIGGER spoil AFTER UPDATE OF body ON note WHEN OLD.id = 7 BEGIN {change}; END")
    else:
        swept.do(
            f"CREATE FUNCTION spoil() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {change}; RETURN NULL; END$$",
            "CREATE TRIGGER spoil AFTER UPDATE OF body ON note FOR EACH ROW WHEN (OLD.id = 7) EXECUTE FUNCTION spoil()",
        )
    with swept.app(notes={**NOTES, "anonymise": ["body"]}) as app:
        sweep, tenant = run_sweep(app)
        assert app.sweeps.verify(sweep).deleted == 19
    with swept.engine.begin() as db:
        assert db.scalars(sa.text("SELECT id FROM note WHERE body IS NOT NULL")).all() == [7]
    assert (tenant.state, tenant.failed, "secret" in str(tenant.problem)) == ("dead", 1, False)
    assert mentions(tenant.problem, "note" if swept.url.startswith("sqlite") else "known_word")
