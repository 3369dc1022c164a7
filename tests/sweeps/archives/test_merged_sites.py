"""Mergers in a schema with two kinds of tenant: teams have sites, and sites have uploads."""

from typing import Any

import pytest
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import end_undo_period, expire, run_sweep

from redrive.errors import Conflict, InvalidInput

pytestmark = [pytest.mark.slow, pytest.mark.promise("archives-outlive-migrations")]
COMMON = {**POLICY, "holds": False, "not_holds": ["hold", "site.held"], "archive": "30d", "permanent_tenants": True}
SITES = {**COMMON, "table": "site", "tenant": "team"}
UPLOADS = {**COMMON, "table": "upload", "tenant": "site"}
SITE_HOLDS = {"table": "hold", "object": "site", "released": "released"}
MERGE = ("UPDATE upload SET site = 2 WHERE site = 1", "DELETE FROM site WHERE id = 1")


@pytest.fixture
def sites(swept: Swept) -> Swept:
    """Give sites 1 and 2 an expired upload each. Only site 1 has expired, and only it has the ID of its team."""
    swept.do(
        "CREATE TABLE team (id INTEGER PRIMARY KEY)",
        "CREATE TABLE site (id INTEGER PRIMARY KEY, team INTEGER NOT NULL REFERENCES team,"
        f" at {swept.time} NOT NULL DEFAULT '2999-01-01', held BOOLEAN)",
        "CREATE TABLE upload (id INTEGER PRIMARY KEY, site INTEGER NOT NULL REFERENCES site ON DELETE CASCADE,"
        f" at {swept.time} NOT NULL DEFAULT '2020-01-01', path TEXT)",
        "CREATE TABLE hold (site INTEGER, released BOOLEAN)",
        "INSERT INTO team VALUES (1), (2), (12)",
        "INSERT INTO site (id, team) VALUES (1, 1), (2, 12)",
        "UPDATE site SET at = '2020-01-01' WHERE id = 1",
        "INSERT INTO upload (id, site, path) VALUES (10, 1, 'a'), (20, 2, 'b')",
    )
    return swept


def select(swept: Swept, query: str) -> list[tuple[Any, ...]]:
    with swept.engine.begin() as db:
        return list(map(tuple, db.exec_driver_sql(query)))


def test_restore_after_a_move_leaves_the_keys_of_another_kind_of_tenant(sites: Swept) -> None:
    with sites.app(sites=SITES, uploads=UPLOADS) as app:
        sweep = run_sweep(app, "sites")
        app.sweeps.move_tenant(1, 2, policies=("sites",), reason="merged")
        assert app.sweeps.restore(sweep, reason="mistake").restored == 1
    assert select(sites, "SELECT id, team FROM site ORDER BY id") == [(1, 2), (2, 12)]
    assert select(sites, "SELECT id, site FROM upload ORDER BY id") == [(10, 1), (20, 2)]


def test_restore_does_not_compare_tenants_of_different_kinds(sites: Swept) -> None:
    with sites.app(sites=SITES, uploads=UPLOADS) as app:
        report = app.sweeps.restore(run_sweep(app, "uploads"), reason="mistake")
        assert (report.restored, report.conflicts) == (2, ())


def test_restored_children_follow_the_new_key_of_their_tenants_own_row(sites: Swept) -> None:
    with sites.app(sites={**SITES, "tenant": "id"}) as app:
        sweep = run_sweep(app, "sites")
        app.sweeps.move_tenant(1, 5, reason="renamed")
        sites.do("INSERT INTO site (id, team) VALUES (1, 12)")
        assert app.sweeps.restore(sweep, reason="mistake").restored == 1
    assert select(sites, "SELECT id, site FROM upload ORDER BY id") == [(10, 5), (20, 2)]


@pytest.mark.parametrize("tenant", ["site", {"via": "site", "column": "id"}], ids=["column", "via"])
def test_move_refuses_a_key_that_no_tenant_has(sites: Swept, tenant: object) -> None:
    with sites.app(uploads={**UPLOADS, "tenant": tenant}) as app:
        run_sweep(app, "uploads")
        for new in ("site2.example", " 2", "02", "999"):
            with pytest.raises(InvalidInput) as refusal:
                app.sweeps.move_tenant(1, new, reason="merged")
            assert refusal.value.param == "new"
        preview = app.sweeps.preview_move_tenant(1, 2)
        assert (preview.records, preview.existing_records) == ({"uploads": 1}, 1)


def test_move_looks_for_the_new_key_in_a_declared_table_of_tenants(swept: Swept) -> None:
    swept.make(tenant="VARCHAR(6)")
    swept.do(
        "CREATE TABLE org (slug TEXT PRIMARY KEY)",
        "INSERT INTO org VALUES ('acme'), ('apex'), ('too long')",
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01')",
    )
    with swept.app(notes={**COMMON, "tenants": {"table": "org", "column": "slug"}}) as app:
        run_sweep(app)
        for new in ("apx", "too long"):
            with pytest.raises(InvalidInput):
                app.sweeps.move_tenant("acme", new, reason="renamed")
        assert app.sweeps.move_tenant("acme", "apex", reason="renamed").records == {"notes": 1}


@pytest.mark.parametrize(("key", "erased"), [(2, 2), (1, 1)], ids=["current", "stored"])
def test_erasure_by_key_finds_the_rows_of_a_merged_tenant(sites: Swept, key: int, erased: int) -> None:
    with sites.app(uploads=UPLOADS) as app:
        run_sweep(app, "uploads")
        sites.do(*MERGE)
        app.sweeps.move_tenant(1, 2, reason="merged")
        assert app.sweeps.erase("2", table="site", key={"id": key}, reason="request").erased == erased


@pytest.mark.parametrize(
    ("holds", "hold"),
    [(SITE_HOLDS, "INSERT INTO hold (site) VALUES (2)"), ({"column": "held"}, "UPDATE site SET held = true")],
    ids=["table", "flag"],
)
def test_any_hold_keeps_and_reports_records_without_a_tenant_whose_parent_was_deleted(
    sites: Swept, holds: object, hold: str
) -> None:
    sites.do("INSERT INTO site (id, team) VALUES (3, 12)", "INSERT INTO upload (id, site) VALUES (30, 3)")
    with sites.app(sites={**SITES, "tenant": False, "holds": holds}, uploads={**UPLOADS, "tenant": False}) as app:
        sweep = run_sweep(app, "uploads")
        sites.do(*MERGE, hold, "UPDATE site SET held = false WHERE id = 3")
        assert app.sweeps.move_tenant(1, 2, reason="merged").shared_policies == ("uploads",)
        expire(sites, app, sweep)
        assert sorted(row["row"]["id"] for row in app.sweeps.export(sweep)) == [10, 20]
        assert app.sweeps.show(sweep).archive.held_by_other_tenants == 1
        assert any("parent was deleted" in finding.what for finding in app.sweeps.check("uploads"))
        sites.do("UPDATE hold SET released = true", "UPDATE site SET held = false")
        assert expire(sites, app, sweep) == []
        assert not any("parent was deleted" in finding.what for finding in app.sweeps.check("uploads"))


@pytest.mark.parametrize("policies", [["sites"], ["uploads", "sites"]], ids=["together", "separately"])
def test_hold_on_another_parent_does_not_keep_records_whose_parent_is_archived(
    sites: Swept, policies: list[str]
) -> None:
    sites.do("INSERT INTO hold (site) VALUES (2)")
    with sites.app(sites={**SITES, "tenant": False, "holds": SITE_HOLDS}, uploads={**UPLOADS, "tenant": False}) as app:
        for sweep in [run_sweep(app, policy) for policy in policies]:
            assert expire(sites, app, sweep) == []
        assert sites.notes("site") == [2]


@pytest.mark.parametrize(
    "sources",
    [
        {"uploads": {"table": "hold", "tenant": "site", "released": "released"}},
        {"sites": SITE_HOLDS},
        {"sites": {"column": "held"}},
    ],
    ids=["tenant", "object", "flag"],
)
def test_move_waits_until_the_open_holds_have_the_new_key(sites: Swept, sources: dict[str, Any]) -> None:
    policies = {"uploads": UPLOADS, "sites": {**SITES, "tenant": False}}
    with sites.app(**{name: policy | {"holds": sources.get(name, False)} for name, policy in policies.items()}) as app:
        run_sweep(app, "uploads")
        # Neither a released hold nor one on every tenant is an obstacle.
        sites.do("INSERT INTO hold VALUES (1, false), (1, true), (NULL, false)", "UPDATE site SET held = (id = 1)")
        with pytest.raises(Conflict) as refusal:
            app.sweeps.move_tenant(1, 2, reason="merged")
        assert "redrive pause --tenant 1" in refusal.value.hint
        sites.do("UPDATE hold SET site = 2 WHERE site = 1 AND NOT released", "UPDATE site SET held = (id = 2)")
        assert app.sweeps.move_tenant(1, 2, reason="merged").records == {"uploads": 1}


def test_hold_on_another_kind_of_tenant_does_not_prevent_a_move(sites: Swept) -> None:
    uploads = {**UPLOADS, "holds": {"table": "hold", "tenant": "site"}}
    with sites.app(sites=SITES, uploads=uploads) as app:
        run_sweep(app, "sites")
        sites.do("INSERT INTO hold (site) VALUES (1)")
        assert app.sweeps.move_tenant(1, 2, policies=("sites",), reason="merged").records == {"sites": 1}


@pytest.mark.parametrize(("columns", "removed"), [(["site", "path"], ["b"]), (["path"], ["a", "b"])])
def test_job_that_would_receive_a_former_key_is_withheld(sites: Swept, columns: list[str], removed: list[str]) -> None:
    paths: list[str] = []
    job = {"handler": "remove", "columns": columns, "check_reuse": False}
    with sites.app(uploads={**UPLOADS, "after_delete": job}) as app:
        app.handler("remove")(lambda context, payload: paths.append(payload["path"]))
        run_sweep(app, "uploads")
        app.sweeps.move_tenant(1, 2, reason="merged")
        end_undo_period(sites)
        app.run(burst=True)
        withheld = [job for job in app.operations.search().items if job.destination == "redrive.withheld"]
        assert (sorted(paths), len(withheld)) == (removed, 2 - len(removed))
