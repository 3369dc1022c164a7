"""Archived rows keep their tenant's former name, but obey the legal holds that are placed under its new one."""

from typing import Any

import pytest
from tests.cleanup.archive_support import ARCHIVED, add_notes, expire, run_sweep
from tests.support.swept_support import POLICY, Swept

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("archives-outlive-migrations")]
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


def policies(source: str, key: str = "slug") -> dict[str, Any]:
    holds = SOURCES[source][0]
    return {"notes": ARCHIVED} | ({"orgs": {**ORGS, "key": key, "tenant": key, "holds": holds}} if holds else {})


def place_hold(swept: Swept, source: str, tenant: str, key: str = "slug") -> None:
    swept.do(SOURCES[source][1].format(tenant, key=key))


@pytest.mark.parametrize(
    ("key", "reference", "source"),
    [
        ("slug", "REFERENCES org", "tenant"),
        ("slug", "REFERENCES org", "flag"),
        ("slug", "REFERENCES org", "object"),
        ("slug", "REFERENCES org ON UPDATE CASCADE", "tenant"),
        ("slug", "REFERENCES org ON UPDATE CASCADE", "flag"),
    ],
    ids=["key", "flag", "object", "cascade", "cascade-flag"],
)
def test_hold_under_a_tenants_new_name_protects_its_archive(
    swept: Swept, key: str, reference: str, source: str
) -> None:
    create(swept, key, reference)
    with swept.app(**policies(source, key)) as app:
        sweep = run_sweep(app)
        swept.do(f"UPDATE org SET {key} = 'acme-inc' WHERE {key} = 'acme'")
        add_notes(swept, 3, tenant="zenith")
        place_hold(swept, source, "acme-inc", key)
        assert expire(swept, app, sweep) == ["acme"]
        assert app.sweeps.erase("acme", reason="request").remaining == 1
        swept.do("DELETE FROM hold", "DELETE FROM org_hold", "UPDATE org SET held = false")
        assert expire(swept, app, sweep) == []


@pytest.mark.parametrize(
    ("tenant_type", "options", "needs_reference"),
    [
        ("VARCHAR(40)", {}, [True]),
        ("VARCHAR(40)", {"holds": {"where": "tenant IN (SELECT slug FROM org)"}}, [True]),
        ("VARCHAR(40) REFERENCES org", {}, [False]),
        ("INTEGER", {}, []),
        ("VARCHAR(40)", {"holds": False}, []),
        ("VARCHAR(40)", {"archive": None}, []),
    ],
    ids=["name", "where", "reference", "number", "no-holds", "no-archive"],
)
def test_check_reports_archives_that_can_miss_a_rename(
    swept: Swept, tenant_type: str, options: dict[str, Any], needs_reference: list[bool]
) -> None:
    swept.do("CREATE TABLE org (slug TEXT PRIMARY KEY)")
    swept.make(tenant=tenant_type)
    policy = {name: value for name, value in (ARCHIVED | options).items() if value is not None}
    with swept.app(notes=policy) as app:
        findings = [finding for finding in app.sweeps.check("notes") if "note.tenant changes" in finding.what]
    assert ["note.tenant ->" in finding.hint for finding in findings if finding.is_consequence] == needs_reference


def test_hold_under_the_former_name_protects_an_archive_without_a_reference(swept: Swept) -> None:
    create(swept, reference="")
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do("UPDATE org SET slug = 'acme-inc' WHERE slug = 'acme'")
        place_hold(swept, "tenant", "acme")
        assert expire(swept, app, sweep) == ["acme"]


def test_declaring_the_reference_protects_what_was_archived_before(swept: Swept) -> None:
    create(swept, reference="")
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    swept.do("UPDATE org SET slug = 'acme-inc' WHERE slug = 'acme'")
    place_hold(swept, "tenant", "acme-inc")
    with swept.app(notes={**ARCHIVED, "references": ["note.tenant -> org.slug"]}) as app:
        assert expire(swept, app, sweep) == ["acme"]


def test_every_tenants_holds_apply_if_a_name_with_cascading_updates_is_gone(swept: Swept) -> None:
    create(swept, reference="REFERENCES org ON UPDATE CASCADE")
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do("DELETE FROM org WHERE slug = 'acme'")
        place_hold(swept, "tenant", "zenith")
        assert expire(swept, app, sweep) == ["acme", "zenith"]


@pytest.mark.parametrize(
    ("key", "reference", "source"),
    [
        ("slug", "", "tenant"),
        *(("slug", "REFERENCES org", source) for source in SOURCES),
        ("id", "REFERENCES org ON UPDATE CASCADE", "tenant"),
    ],
    ids=["no-key", *SOURCES, "id"],
)
def test_deleted_tenant_is_erased_despite_the_hold_of_a_tenant_that_was_swept_with_it(
    swept: Swept, key: str, reference: str, source: str
) -> None:
    create(swept, key, reference)
    with swept.app(**policies(source, key)) as app:
        sweep = run_sweep(app)
        swept.do(f"DELETE FROM org WHERE {key} = 'acme'")
        place_hold(swept, source, "zenith", key)
        assert expire(swept, app, sweep) == ["zenith"]


@pytest.mark.parametrize("reference", ["", "REFERENCES org ON UPDATE CASCADE"], ids=["no-key", "id"])
def test_deleted_or_inactive_tenant_without_a_name_ignores_other_tenants_holds(swept: Swept, reference: str) -> None:
    create(swept, "id", reference)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do("DELETE FROM org WHERE id = 'acme'")
        place_hold(swept, "tenant", "other")
        assert app.sweeps.erase("acme", reason="request").erased == 1
        assert expire(swept, app, sweep) == []


@pytest.mark.parametrize("source", SOURCES)
def test_tenant_that_still_has_its_name_ignores_other_tenants_holds(swept: Swept, source: str) -> None:
    create(swept)
    with swept.app(**policies(source)) as app:
        sweep = run_sweep(app)
        place_hold(swept, source, "other")
        assert expire(swept, app, sweep) == []


def test_archived_tenant_does_not_count_as_renamed(swept: Swept) -> None:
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
