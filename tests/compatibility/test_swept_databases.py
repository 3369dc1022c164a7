"""After an upgrade, the archives that ``sample_archive.py`` left restore exactly, and its legal holds still protect."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.cleanup.archive_support import add_notes, contents, expire, run_sweep
from tests.compatibility.sample_archive import HOLDS, POLICY, SWEEP, fill, has_archives, notes_policy
from tests.support import stored
from tests.support.swept_support import Swept

from redrive import Redrive
from redrive.errors import ConfigError

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("upgrade-deletes-no-more")]
VERSIONS = stored.versions("swept.sqlite.sql")
WITH_ARCHIVES = [version for version in VERSIONS if has_archives(version)]


@pytest.fixture
def swept(url: str, tmp_path: Path) -> Iterator[Swept]:
    (tmp_path / "worker").mkdir()
    database = Swept.at(url, tmp_path / "worker")
    yield database
    database.engine.dispose()


@pytest.mark.parametrize("version", WITH_ARCHIVES)
@pytest.mark.full_except("0.6.0", "0.7.0", "1.0.0rc2.dev0+244cc2f")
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
@pytest.mark.full_except("0.6.0", "0.7.0", "1.0.0rc2.dev0+244cc2f")
def test_hold_keeps_an_archived_record_until_it_is_released(version: str, swept: Swept) -> None:
    stored.load(version, swept.url, "swept")
    swept.do("UPDATE hold SET note = 2")
    with swept.app(notes=notes_policy(version)) as app:
        assert expire(swept, app, SWEEP) == ["acme"]
        swept.do("DELETE FROM hold")
        assert expire(swept, app, SWEEP) == []


@pytest.mark.parametrize("version", stored.versions("swept.sqlite.sql", since="1.0.0rc2.dev0"))
def test_archive_follows_its_stored_samples_to_a_renamed_tenant(version: str, swept: Swept) -> None:
    stored.load(version, swept.url, "swept")
    swept.do("UPDATE note SET tenant = 'apex' WHERE tenant = 'zenith'", "UPDATE hold SET tenant = 'apex', note = NULL")
    with swept.app(notes=notes_policy(version)) as app:
        assert expire(swept, app, SWEEP) == ["zenith"]


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.full_except("0.3.0+35eea32", "0.7.0", "1.0.0rc2.dev0+244cc2f")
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
    stored.load("1.0.0rc2.dev0+244cc2f", swept.url, "swept")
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
        for action in (lambda: run_sweep(app), app.sweeps.install):
            with pytest.raises(ConfigError, match="warehouse"):
                action()
    assert swept.count("redrive_sweep") == 0
