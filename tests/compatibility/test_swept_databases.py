"""After an upgrade, the archives that ``sample_archive.py`` left restore exactly, and its legal holds still protect."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from packaging.version import Version
from tests.compatibility.sample_archive import HOLDS, POLICY, SWEEP, fill, has_archives, notes_policy
from tests.support import stored
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import add_notes, contents, expire, role_url, run_sweep

from redrive import Redrive
from redrive.errors import ConfigError
from redrive.sweeps.setup.installation import SchemaChange, plan_install

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("upgrade-deletes-no-more")]
VERSIONS = stored.versions("swept.sqlite.sql")
WITH_ARCHIVES = [version for version in VERSIONS if has_archives(version)]
LAST_BUILD = "1.0.0rc2.dev0+244cc2f"
"""The last build whose archives lack ``current_tenant``, and the only one that sampled their tenants."""
WITH_EARLY_FORMAT = [version for version in VERSIONS if Version(version) < Version("0.8.0")]
WITHOUT_CURRENT_TENANT = [
    version for version in VERSIONS if Version("0.8.0") <= Version(version) <= Version(LAST_BUILD)
]
POSTGRES_OBJECTS = r"""
SELECT concat_ws(' ', relname, relkind, reloptions, attname, format_type(atttypid, atttypmod), attnotnull, attidentity)
FROM pg_class JOIN pg_attribute ON attrelid = oid
WHERE relname LIKE 'redrive%' AND relkind IN ('r', 'v') AND attnum > 0 AND NOT attisdropped
UNION SELECT indexdef FROM pg_indexes WHERE tablename LIKE 'redrive%'
UNION SELECT concat(conrelid::regclass, pg_get_constraintdef(oid)) FROM pg_constraint
WHERE conrelid::regclass::text LIKE '%redrive%' AND contype <> 'n'
UNION SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE NOT tgisinternal
UNION SELECT concat(proname, prosrc) FROM pg_proc WHERE proname LIKE 'redrive%'
UNION SELECT concat(tablename, policyname, qual) FROM pg_policies
"""
SQLITE_OBJECTS = """
SELECT printf('%s %s %s %d %d', object.name, field.name, field.type, field."notnull", field.pk)
FROM sqlite_master AS object, pragma_table_info(object.name) AS field WHERE object.name GLOB 'redrive_*'
UNION SELECT sql FROM sqlite_master WHERE name GLOB 'redrive_*' AND type <> 'table'
"""


@pytest.fixture
def swept(url: str, tmp_path: Path) -> Iterator[Swept]:
    (tmp_path / "worker").mkdir()
    database = Swept.at(url, tmp_path / "worker")
    yield database
    database.engine.dispose()


def installed_objects(swept: Swept) -> set[str]:
    """Describe redrive's columns, indexes, triggers and functions, without the schema that contains them."""
    query = SQLITE_OBJECTS if swept.engine.name == "sqlite" else POSTGRES_OBJECTS
    with swept.engine.begin() as db:
        objects = db.exec_driver_sql(query, execution_options={"no_parameters": True}).scalars()
        return {re.sub(r"\b(public|redrive_cleanup)\.", "", text) for text in objects}


def without_installing(swept: Swept, version: str, url: str | None = None) -> Redrive:
    app = Redrive(swept.ledger, cleanup={"notes": {**notes_policy(version), "database": url or swept.url}})
    app.init()
    return app


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.full_except("0.6.0", LAST_BUILD)
def test_upgraded_tables_equal_those_of_a_new_installation(version: str, swept: Swept) -> None:
    stored.load(version, swept.url, "swept")
    with swept.app(notes=notes_policy(version)) as app:
        upgraded = installed_objects(swept)
        app.sweeps.uninstall(force=True)
        assert installed_objects(swept) == set()
        app.sweeps.install()
    assert upgraded == installed_objects(swept)


@pytest.mark.parametrize("version", WITH_EARLY_FORMAT)
@pytest.mark.full_except("0.7.0")
def test_earlier_format_is_refused_until_it_is_upgraded(version: str, swept: Swept) -> None:
    stored.load(version, swept.url, "swept")
    swept.do("DELETE FROM hold")
    with without_installing(swept, version) as app:
        actions = [lambda: app.sweeps.run("notes"), lambda: list(app.sweeps.plan("notes"))]
        if has_archives(version):
            swept.do("UPDATE redrive_archive SET expires_at = 1, due_at = 1")
            actions.append(lambda: app.sweeps.restore(SWEEP, reason="mistake"))
        for action in actions:
            with pytest.raises(ConfigError) as refusal:
                action()
            assert "redrive sweep install" in refusal.value.hint
        app.run(burst=True)
        assert swept.notes() == [1, 4, 5]
        if has_archives(version):
            assert app.sweeps.show(SWEEP).archive.records == 2
            app.sweeps.install()
            app.run(burst=True)
            assert app.sweeps.show(SWEEP).archive.erased == 2


@pytest.mark.parametrize("version", WITHOUT_CURRENT_TENANT)
@pytest.mark.full_except(LAST_BUILD)
def test_archive_is_kept_and_reported_until_it_is_upgraded(version: str, swept: Swept) -> None:
    stored.load(version, swept.url, "swept")
    swept.do("DELETE FROM hold")
    with without_installing(swept, version) as app:
        for action in (
            lambda: app.sweeps.run("notes"),
            lambda: app.sweeps.restore(SWEEP, reason="mistake"),
            lambda: app.sweeps.move_tenant("acme", "apex", reason="moved"),
        ):
            with pytest.raises(ConfigError) as refusal:
                action()
            assert "redrive sweep install" in refusal.value.hint
        assert "redrive sweep install" in app.sweeps.erase("acme", reason="request").problems[0]
        assert expire(swept, app, SWEEP) == ["acme", "zenith"]
        assert app.sweeps.show(SWEEP).archive.records == 2
        app.sweeps.install()
        assert expire(swept, app, SWEEP) == []


@pytest.mark.full
@pytest.mark.parametrize("url", ["postgres"], indirect=True)
@pytest.mark.parametrize(
    "statement",
    ["CREATE PUBLICATION warehouse FOR ALL TABLES", "CREATE VIEW report AS TABLE redrive_cleanup.redrive_archive"],
)
def test_upgrade_keeps_an_obsolete_column_that_others_read(swept: Swept, statement: str) -> None:
    stored.load(LAST_BUILD, swept.url, "swept")
    swept.do(statement)
    with without_installing(swept, LAST_BUILD) as app:
        app.sweeps.install(allow_published=True)
        assert app.sweeps.install_sql() == ""
    assert any("redrive_archive r due_at" in text for text in installed_objects(swept))


@pytest.mark.full
@pytest.mark.parametrize("url", ["postgres"], indirect=True)
def test_upgrade_leaves_the_obsolete_objects_of_another_role(swept: Swept) -> None:
    stored.load(LAST_BUILD, swept.url, "swept")
    with without_installing(swept, LAST_BUILD) as app, app.cleanup_policies._target("notes").write_transaction() as db:
        statements = plan_install(db, [app.sweeps.policy("notes")]).statements
        obsolete = ("DROP due_at", "DROP TABLE", "DROP FUNCTION")
        SchemaChange([sql for sql in statements if not any(drop in sql for drop in obsolete)]).apply(db)
    grant = "SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public, redrive_cleanup"
    with role_url(swept, grant) as url, without_installing(swept, LAST_BUILD, url) as app:
        assert app.sweeps.install() == ["notes"]


@pytest.mark.parametrize("version", WITH_ARCHIVES)
@pytest.mark.full_except("0.6.0", "0.7.0", LAST_BUILD)
def test_archive_restores_exactly(version: str, swept: Swept) -> None:
    fill(swept)
    original = contents(swept)
    swept.do(*(f"DROP TABLE {table}" for table in ("hold", "line", "note")))
    stored.load(version, swept.url, "swept")
    with swept.app(notes=notes_policy(version)) as app:
        assert app.sweeps.verify(SWEEP).problems == ()
        assert app.sweeps.restore(SWEEP, reason="mistake").restored == 2
    assert contents(swept) == original


@pytest.mark.parametrize("version", WITH_ARCHIVES)
@pytest.mark.full_except("0.6.0", "0.7.0", LAST_BUILD)
def test_hold_keeps_an_archived_record_until_it_is_released(version: str, swept: Swept) -> None:
    stored.load(version, swept.url, "swept")
    swept.do("UPDATE hold SET note = 2")
    with swept.app(notes=notes_policy(version)) as app:
        assert expire(swept, app, SWEEP) == ["acme"]
        swept.do("DELETE FROM hold")
        assert expire(swept, app, SWEEP) == []


@pytest.mark.parametrize("route", ["install", "script", "archived"])
def test_archive_follows_its_stored_samples_to_a_renamed_tenant(swept: Swept, route: str) -> None:
    stored.load(LAST_BUILD, swept.url, "swept")
    swept.do("UPDATE note SET tenant = 'apex' WHERE tenant = 'zenith'", "DELETE FROM hold")
    policy = {**notes_policy(LAST_BUILD), "permanent_tenants": True, "database": swept.url}
    with Redrive(swept.ledger, cleanup={"notes": policy}) as app:
        app.init()
        if route == "install":
            app.sweeps.install()
        else:
            with app.cleanup_policies._target("notes").write_transaction() as db:
                plan_install(db, [app.sweeps.policy("notes")]).apply(db)
        if route == "archived":
            swept.do("UPDATE note SET at = '2020-01-01' WHERE tenant = 'apex'")
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr("redrive.sweeps.upkeep.migrate_samples", lambda target: None)
                run_sweep(app)
            app.sweeps.install()
        swept.do("INSERT INTO hold (id, tenant) VALUES (9, 'apex')")
        assert expire(swept, app, SWEEP) == ["zenith"]
    with swept.engine.begin() as db:
        assert not [name for (name,) in db.exec_driver_sql("SELECT archive FROM redrive_archive_part") if "/" in name]


def test_upgraded_archive_obeys_every_tenants_holds_by_default(swept: Swept) -> None:
    stored.load(LAST_BUILD, swept.url, "swept")
    swept.do("UPDATE hold SET tenant = 'apex', note = NULL")
    with swept.app(notes=notes_policy(LAST_BUILD)) as app:
        assert expire(swept, app, SWEEP) == ["acme", "zenith"]


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.full_except("0.3.0+35eea32", "0.7.0", LAST_BUILD)
def test_holds_protect_live_rows_and_cannot_be_dropped_from_the_policy(version: str, swept: Swept) -> None:
    stored.load(version, swept.url, "swept")
    policy = notes_policy(version)
    add_notes(swept, 6, 7)
    swept.do("INSERT INTO hold VALUES (2, 'acme', 6, NULL)")
    with Redrive(swept.ledger, cleanup={"notes": {**policy, "holds": False, "database": swept.url}}) as unprotected:
        unprotected.init()
        unprotected.sweeps.install()
        with pytest.raises(ConfigError, match="hold"):
            run_sweep(unprotected)

    with swept.app(notes=policy) as app:
        assert app.sweeps.install_sql() == ""
        sweep = run_sweep(app)
        assert swept.notes() == [1, 4, 5, 6]
        versions = {tenant.tenant: tenant.hold_version for tenant in app.sweeps.tenants(sweep)}
        assert versions["acme"] == 2, "the upgrade keeps the count of changed holds"
        app.sweeps.uninstall(force=True)
    swept.do("INSERT INTO hold VALUES (3, 'acme', 4, NULL)")  # no trigger is left behind


@pytest.mark.promise("sweep-confirms-first")
@pytest.mark.parametrize("changes", [{}, {"keep": "90d"}], ids=["unchanged", "widened"])
def test_only_a_widened_policy_awaits_confirmation_after_the_upgrade(swept: Swept, changes: dict[str, Any]) -> None:
    stored.load(LAST_BUILD, swept.url, "swept")
    # The limit exempts policies with an archive, and ignores backdated sweeps. The stored sweep had both.
    swept.do("UPDATE redrive_sweep SET began_at = due_at, subject = replace(subject, ' archive 315360000000000', '')")
    add_notes(swept, *range(100, 220))
    with swept.app(notes={**POLICY, "holds": HOLDS, **changes}) as app:
        assert app.sweeps.run("notes").awaits_confirmation == bool(changes)
        app.run(burst=True)
    assert swept.count("note") == (123 if changes else 3)


def test_install_removes_an_unused_hold_trigger_of_an_early_build(swept: Swept) -> None:
    stored.load("0.6.0.dev0+1167db8", swept.url, "swept")
    swept.retires_holds = True
    with swept.app(notes={**notes_policy("0.5.0"), "holds": False}):
        changes = swept.count("redrive_hold_change")
        swept.do("INSERT INTO hold VALUES (2, 'apex', 4, NULL)")
        assert swept.count("redrive_hold_change") == changes


@pytest.mark.parametrize("url", ["postgres"], indirect=True)
def test_first_sweep_is_refused_if_the_tables_of_an_early_build_are_replicated(swept: Swept) -> None:
    stored.load("0.6.0.dev0+1167db8", swept.url, "holds-inherited")  # installed, but never swept
    swept.do("CREATE PUBLICATION warehouse FOR ALL TABLES")
    with Redrive(swept.ledger, cleanup={"notes": {**POLICY, "holds": HOLDS, "database": swept.url}}) as app:
        app.init()
        with pytest.raises(ConfigError, match="earlier release"):
            run_sweep(app)
        with pytest.raises(ConfigError, match="warehouse"):
            app.sweeps.install()
    assert swept.count("redrive_sweep") == 0
