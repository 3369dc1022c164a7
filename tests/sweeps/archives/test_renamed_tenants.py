"""Archived rows obey every tenant's holds and pauses, unless their policy declares that tenant keys are permanent."""

from typing import Any

import pytest
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import ARCHIVED, add_notes, blocked, expire, run_sweep

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("archives-outlive-migrations")]
UNDECIDED = {name: value for name, value in ARCHIVED.items() if name != "permanent_tenants"}
ORGS = {**POLICY, "table": "org", "enabled": False}
SOURCES = {
    "tenant": (None, "INSERT INTO hold (id, tenant) VALUES (1, '{}')"),
    "flag": ({"column": "held"}, "UPDATE org SET held = true WHERE {key} = '{}'"),
    "object": ({"table": "org_hold", "object": "org"}, "INSERT INTO org_hold VALUES (1, '{}')"),
}
"""The holds of the tenants' table, and the statement that holds a whole tenant."""


def create(swept: Swept, key: str = "slug", reference: str = "REFERENCES org") -> None:
    """Give acme and zenith an expired note each. The tenant `other` has none."""
    swept.do(
        f"CREATE TABLE org ({key} TEXT PRIMARY KEY, at {swept.time} NOT NULL DEFAULT '2999-01-01', held BOOLEAN)",
        f"INSERT INTO org ({key}) VALUES ('acme'), ('other'), ('zenith')",
        "CREATE TABLE org_hold (id INTEGER PRIMARY KEY, org TEXT)",
    )
    swept.make(tenant=f"VARCHAR(40) {reference}")
    add_notes(swept, 1)
    add_notes(swept, 2, tenant="zenith")


def policies(source: str, key: str = "slug", notes: dict[str, Any] = ARCHIVED) -> dict[str, Any]:
    holds = SOURCES[source][0]
    return {"notes": notes} | ({"orgs": {**ORGS, "key": key, "tenant": key, "holds": holds}} if holds else {})


def place_hold(swept: Swept, source: str, tenant: str, key: str = "slug") -> None:
    swept.do(SOURCES[source][1].format(tenant, key=key))


@pytest.mark.parametrize(
    ("key", "reference", "source"),
    [
        ("slug", "REFERENCES org", "tenant"),
        ("slug", "REFERENCES org", "flag"),
        ("slug", "REFERENCES org", "object"),
        ("slug", "REFERENCES org ON UPDATE CASCADE", "tenant"),
        ("id", "REFERENCES org ON UPDATE CASCADE", "flag"),
        ("slug", "", "tenant"),
    ],
    ids=["key", "flag", "object", "cascade", "cascade-flag", "no-key"],
)
@pytest.mark.parametrize("is_moved", [False, True], ids=["default", "moved"])
def test_hold_under_a_tenants_new_name_protects_its_archive(
    swept: Swept, key: str, reference: str, source: str, is_moved: bool
) -> None:
    create(swept, key, reference)
    with swept.app(**policies(source, key, ARCHIVED if is_moved else UNDECIDED)) as app:
        sweep = run_sweep(app)
        swept.do(f"UPDATE org SET {key} = 'acme-inc' WHERE {key} = 'acme'")
        place_hold(swept, source, "acme-inc", key)
        if is_moved:
            app.sweeps.move_tenant("acme", "acme-inc", reason="moved")
        assert expire(swept, app, sweep) == (["acme-inc"] if is_moved else ["acme", "zenith"])
        assert app.sweeps.erase("acme-inc" if is_moved else "acme", reason="request").remaining == 1
        swept.do("DELETE FROM hold", "DELETE FROM org_hold", "UPDATE org SET held = false")
        assert expire(swept, app, sweep) == []


@pytest.mark.parametrize(
    ("options", "asks"),
    [
        ({}, True),
        ({"permanent_tenants": True}, False),
        ({"permanent_tenants": False}, False),
        ({"permanent_tenants": False, "holds": {"where": "tenant IN (SELECT tenant FROM hold)"}}, True),
        ({"archive": None}, False),
    ],
    ids=["undecided", "permanent", "changing", "where", "no-archive"],
)
def test_check_asks_whether_tenant_keys_are_permanent(swept: Swept, options: dict[str, Any], asks: bool) -> None:
    swept.make(tenant="INTEGER")
    policy = {name: value for name, value in (UNDECIDED | options).items() if value is not None}
    with swept.app(notes=policy) as app:
        assert any("permanent_tenants" in (finding.hint or "") for finding in app.sweeps.check("notes")) == asks
        assert "permanent_tenants" in app.sweeps.suggest("note", database=swept.url)


def test_reports_count_another_tenants_hold_without_naming_that_tenant(swept: Swept) -> None:
    create(swept)
    with swept.app(notes=UNDECIDED) as app:
        sweep = run_sweep(app)
        place_hold(swept, "tenant", "zenith")
        assert expire(swept, app, sweep) == ["acme", "zenith"]
        archive = app.sweeps.show(sweep).archive
        assert (archive.held, archive.held_by_other_tenants) == (2, 1)
        assert "permanent_tenants" in " ".join(archive.describe())
        for report in (app.sweeps.preview_erase("acme"), app.sweeps.erase("acme", reason="request")):
            assert [(entry.held, entry.held_by_other_tenants) for entry in report.sweeps] == [(1, 1)]
            assert "zenith" not in repr(report)
        erasure = app.erase_tenant("acme", reason="closed", wait=0)
        assert [entry.count for entry in erasure.remaining if "hold" in entry.kind or "held" in entry.kind] == [1]
        assert "permanent_tenants" in repr(erasure)
        assert "zenith" not in repr(erasure)
    with swept.app(notes=ARCHIVED) as app:
        assert expire(swept, app, sweep) == ["zenith"]
        assert app.sweeps.show(sweep).archive.held_by_other_tenants == 0


def test_hold_on_one_row_keeps_only_that_row(swept: Swept) -> None:
    create(swept)
    with swept.app(notes=UNDECIDED) as app:
        sweep = run_sweep(app)
        swept.do("INSERT INTO hold (id, tenant, note) VALUES (1, 'other', 1)")
        assert expire(swept, app, sweep) == ["acme"]


def test_hold_on_a_key_that_contains_the_tenant_protects_the_renamed_row(swept: Swept) -> None:
    create(swept, reference="")
    swept.do("CREATE UNIQUE INDEX note_key ON note (tenant, id)")
    holds = {"table": "hold", "object": ["tenant", "note"]}
    with swept.app(notes={**UNDECIDED, "key": ["tenant", "id"], "holds": holds}) as app:
        sweep = run_sweep(app)
        swept.do("INSERT INTO hold (id, tenant, note) VALUES (1, 'acme-inc', 1)")
        assert "acme" in expire(swept, app, sweep)


def test_condition_on_the_tenant_keeps_archives_until_keys_are_declared_permanent(swept: Swept) -> None:
    create(swept)
    holds = {"holds": {"where": "EXISTS (SELECT 1 FROM org WHERE slug = note.tenant AND held)"}}
    swept.do("DROP TABLE org_hold", "DROP TABLE hold")
    with swept.app(notes=UNDECIDED | holds) as app:
        sweep = run_sweep(app)
        assert expire(swept, app, sweep) == ["acme", "zenith"]
        assert "permanent_tenants" in app.sweeps.erase("acme", reason="request").problems[0]
    with swept.app(notes=ARCHIVED | holds) as app:
        assert expire(swept, app, sweep) == []


def test_pause_of_any_tenant_stops_expiry_until_it_ends(swept: Swept) -> None:
    create(swept)
    with swept.app(notes=UNDECIDED) as app:
        sweep = run_sweep(app)
        app.pause(tenant="acme-inc", as_is=True, reason="review")
        assert expire(swept, app, sweep) == ["acme", "zenith"]
        assert blocked(app, "erasure_overdue") == [2]
        assert "acme-inc" not in repr(app.insight.health(tenant="zenith"))
        app.resume(tenant="acme-inc", reason="checked")
        assert expire(swept, app, sweep) == []


@pytest.mark.parametrize("is_dropped", [False, True], ids=["table", "dropped"])
@pytest.mark.parametrize(("notes", "remaining"), [(UNDECIDED, ["acme", "zenith"]), (ARCHIVED, ["zenith"])])
def test_removed_policy_keeps_its_installed_decision(
    swept: Swept, notes: dict[str, Any], remaining: list[str], is_dropped: bool
) -> None:
    create(swept)
    with swept.app(notes=notes) as app:
        sweep = run_sweep(app)
    if is_dropped:
        swept.do("DROP TABLE note")
    place_hold(swept, "tenant", "zenith")
    with swept.app() as app:
        assert expire(swept, app, sweep) == remaining
        swept.do("INSERT INTO org (slug) VALUES ('apex')")
        app.sweeps.move_tenant("zenith", "apex", reason="moved")
        assert "apex" in expire(swept, app, sweep)


def test_hold_under_the_former_name_protects_an_archive_without_a_reference(swept: Swept) -> None:
    create(swept, reference="")
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do("UPDATE org SET slug = 'acme-inc' WHERE slug = 'acme'")
        place_hold(swept, "tenant", "acme")
        assert expire(swept, app, sweep) == ["acme"]


@pytest.mark.parametrize(
    ("key", "reference", "source"),
    [
        ("slug", "", "tenant"),
        *(("slug", "REFERENCES org", source) for source in SOURCES),
        ("id", "REFERENCES org ON UPDATE CASCADE", "tenant"),
    ],
    ids=["no-key", *SOURCES, "id"],
)
def test_deleted_tenant_with_a_permanent_key_ignores_other_tenants_holds(
    swept: Swept, key: str, reference: str, source: str
) -> None:
    create(swept, key, reference)
    with swept.app(**policies(source, key)) as app:
        sweep = run_sweep(app)
        swept.do(f"DELETE FROM org WHERE {key} = 'acme'")
        place_hold(swept, source, "zenith", key)
        assert expire(swept, app, sweep) == ["zenith"]


@pytest.mark.parametrize("source", SOURCES)
def test_tenant_with_a_permanent_key_ignores_other_tenants_holds(swept: Swept, source: str) -> None:
    create(swept)
    with swept.app(**policies(source)) as app:
        sweep = run_sweep(app)
        place_hold(swept, source, "other")
        assert expire(swept, app, sweep) == []


def test_archived_tenant_with_a_permanent_key_ignores_other_tenants_holds(swept: Swept) -> None:
    swept.do(
        f"CREATE TABLE org (slug TEXT PRIMARY KEY, at {swept.time} NOT NULL)",
        "INSERT INTO org VALUES ('acme', '2020-01-01'), ('zenith', '2020-01-01')",
        "CREATE TABLE hold (id INTEGER PRIMARY KEY, tenant TEXT REFERENCES org (slug) ON UPDATE CASCADE)",
        "INSERT INTO hold VALUES (1, 'zenith')",
    )
    orgs = {**ARCHIVED, "table": "org", "key": "slug", "tenant": "slug", "holds": {"table": "hold", "tenant": "tenant"}}
    with swept.app(orgs=orgs) as app:
        run_sweep(app, "orgs")
        report = app.sweeps.erase("acme", reason="request")
        assert (report.erased, report.remaining) == (1, 0)


def test_hold_on_an_archived_tenant_whose_column_is_named_id_protects_it(swept: Swept) -> None:
    create(swept, "id", reference="")
    swept.do("UPDATE org SET at = '2020-01-01'")
    holds = {"table": "hold", "tenant": "tenant"}
    with swept.app(orgs={**ARCHIVED, "table": "org", "tenant": "id", "holds": holds}) as app:
        sweep = run_sweep(app, "orgs")
        place_hold(swept, "tenant", "acme")
        assert expire(swept, app, sweep) == ["acme"]
