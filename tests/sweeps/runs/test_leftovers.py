"""Sweeps leave no stale confirmation requests, unnoticed failures or row keys behind."""

import json
import sqlite3
import tomllib
from contextlib import closing
from pathlib import Path

import pytest
import sqlalchemy as sa
from tests.support import swept_support
from tests.support.cleanup_rig import AT, POLICY, Shop
from tests.support.cli_rig import ok, run
from tests.support.swept_support import Swept
from tests.support.wording import mentions

from redrive import Redrive
from redrive.errors import Conflict
from redrive.sweeps.runs import positions
from redrive.testing.clock import Clock

NOTES = {**swept_support.POLICY, "holds": False}
BY_MAIL = {**NOTES, "key": "mail", "partition": 2, "batch": 1}


def add_people(swept: Swept) -> None:
    swept.do(
        f"CREATE TABLE note (mail TEXT NOT NULL PRIMARY KEY, tenant TEXT NOT NULL, at {swept.time} NOT NULL)",
        "CREATE INDEX note_age ON note (tenant, at, mail)",
        *(f"INSERT INTO note VALUES ('{number}@example.org', 'acme', '2020-01-01')" for number in range(6)),
    )


def tables_with_keys(swept: Swept) -> list[str]:
    with swept.engine.begin() as db:
        dumps = {
            table: str(db.execute(sa.select(sa.text("*")).select_from(sa.table(table))).all())
            for table in ("redrive_sweep", "redrive_partition", "redrive_receipt")
        }
    with closing(sqlite3.connect(swept.ledger.removeprefix("sqlite:///"))) as ledger:
        dumps["ledger"] = "".join(ledger.iterdump())
    return [name for name, dump in dumps.items() if "@example" in dump or b"@example".hex().upper() in dump]


@pytest.mark.slow
def test_new_sweep_supersedes_earlier_sweeps_that_await_confirmation(swept: Swept) -> None:
    swept.make()
    swept.do("INSERT INTO note VALUES (0, 'acme', '2020-01-01')")
    swept.do(
        "WITH RECURSIVE ids (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM ids WHERE id < 2000) "
        "INSERT INTO note SELECT ids.id, tenant, at FROM ids, note"
    )
    clock, limited_policy = Clock(), {**NOTES, "max_share": "10%"}
    with swept.app(clock, notes=limited_policy, others=limited_policy) as app:
        first, other_sweep = app.sweeps.run("notes").id, app.sweeps.run("others").id
        clock.advance("1s")
        second = app.sweeps.run("notes").id
        assert {view.id for view in app.sweeps.latest() if view.awaits_confirmation} == {second, other_sweep}
        assert mentions(app.sweeps.show(first).cancelled_why, "superseded", second)
        with pytest.raises(Conflict):
            app.sweeps.confirm(first, reason="too late")


@pytest.mark.slow
@pytest.mark.parametrize("renamed", ["before the sweep", "during the sweep"])
def test_scheduled_sweep_is_reported_as_failing_after_a_column_is_renamed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, renamed: str
) -> None:
    monkeypatch.chdir(tmp_path)
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    shop.settings(
        POLICY + '[schedules.yearly]\ncron = "0 2 1 1 *"\nhandler = "sweep"\npayload = { policy = "notes" }\n'
    )
    shop.add("acme", 200, 3)
    settings = tomllib.loads((tmp_path / "redrive.toml").read_text())
    app_options = {name: settings[name] for name in ("cleanup", "schedules")}
    ok("init")
    ok("sweep", "install")
    ok(*(("schedule", "run", "yearly") if renamed == "before the sweep" else ("sweep", "run", "notes")), "--at", AT)
    ok("schedule", "list", "--fail")
    shop.do("ALTER TABLE note RENAME COLUMN created_at TO made_at")
    with Redrive(shop.url, **app_options) as app:
        app.run(burst=True)
    listing = run("schedule", "list", "--fail")
    shop.engine.dispose()
    assert listing.code == 5
    assert ("sweep check notes" if renamed == "before the sweep" else "created_at") in listing.out


@pytest.mark.slow
def test_finished_sweep_stores_no_primary_keys_of_deleted_rows(swept: Swept) -> None:
    add_people(swept)
    with swept.app(notes=BY_MAIL) as app:
        sweep = app.sweeps.run("notes").id
        assert tables_with_keys(swept) == ["redrive_partition"]
        app.run(burst=True)
        assert [(tenant.state, tenant.deleted) for tenant in app.sweeps.tenants(sweep)] == [("done", 6)]
        assert app.sweeps.verify(sweep).problems == ()
    assert tables_with_keys(swept) == []


@pytest.mark.slow
def test_next_sweep_erases_row_keys_stored_by_an_earlier_release(swept: Swept, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(positions, "PAGE_SIZE", 2)
    add_people(swept)
    clock = Clock()
    with swept.app(clock, notes=BY_MAIL) as app:
        sweep = app.sweeps.run("notes").id
        app.run(burst=True)
        bounds = {"tenant": "acme", "after": None, "upto": ["2020-01-01", "1@example.org"]}
        swept.do(f"UPDATE redrive_partition SET bounds = '{json.dumps(bounds)}'")
        report = list(app.sweeps.tenants(sweep))
        clock.advance("1s")
        app.sweeps.run("notes")
        assert (tables_with_keys(swept), list(app.sweeps.tenants(sweep))) == ([], report)


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_primary_key_ranges_stored_by_a_cancelled_sweep_are_erased_after_a_later_sweep_completes(swept: Swept) -> None:
    add_people(swept)
    clock = Clock()
    with swept.app(clock, notes=BY_MAIL) as app:
        cancelled = app.sweeps.cancel(app.sweeps.run("notes").id, reason="not now").id
        app.run(burst=True)
        clock.advance("1s")
        app.sweeps.run("notes")
        assert [tenant.remaining for tenant in app.sweeps.tenants(cancelled)] == [6]
        app.run(burst=True)
        clock.advance("1s")
        app.sweeps.run("notes")
        assert tables_with_keys(swept) == []

        swept.do("INSERT INTO note VALUES ('late', 'acme', '2020-01-01')")
        app.sweeps.resume(cancelled)
        app.run(burst=True)
        assert (app.sweeps.show(cancelled).open, swept.count("note")) == (0, 1), "erased bounds cover no rows"
