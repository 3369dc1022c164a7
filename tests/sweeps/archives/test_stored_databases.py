"""A copy of the ledger never reaches production through a stored URL, and a former database is not forgotten."""

import socket
from dataclasses import replace
from pathlib import Path

import pytest
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import (
    ARCHIVED,
    add_notes,
    copied_database,
    copy_file,
    end_undo_period,
    run_sweep,
    upkeep,
)

from redrive import Redrive
from redrive.errors import ConfigError
from redrive.ledger.maintenance import swept_databases
from redrive.ledger.maintenance.swept_databases import forget_databases, read_databases, update_locations
from redrive.sweeps.archives.known_policies import ledger_address

pytestmark = [pytest.mark.promise("copies-stay-apart"), pytest.mark.slow]


def archive_notes(swept: Swept) -> str:
    swept.make()
    add_notes(swept, 1, 2)
    add_notes(swept, 3, tenant="zenith")
    with swept.app(notes=ARCHIVED) as app:
        return run_sweep(app)


def archived_records(swept: Swept) -> int:
    with swept.engine.begin() as db:
        return db.exec_driver_sql("SELECT sum(records) FROM redrive_archive").scalar_one()


def assert_production_is_not_reached(swept: Swept, ledger: str, sweep: str) -> None:
    end_undo_period(swept)
    with Redrive(ledger) as staging:
        with pytest.raises(ConfigError, match="did not connect"):
            staging.sweeps.restore(sweep, reason="test")
        assert "did not connect" in staging.sweeps.erase("acme", reason="test").problems[0]
        staging.erase_tenant("acme", reason="test", wait=None)
        erasure = staging.erasures.advance("acme")
        assert (erasure.state, "did not connect" in erasure.waiting_for) == ("running", True)
        assert [finding.policy for finding in staging.sweeps.check() if finding.stops] == ["notes"]
        upkeep(staging)
        staging.sweeps.install(forget=["notes"])
        assert read_databases(staging.ledger) == []
    assert (swept.notes(), archived_records(swept), swept.count("redrive_policy")) == ([], 3, 1)


def test_copied_ledger_does_not_follow_a_stored_url(swept: Swept, tmp_path: Path) -> None:
    sweep = archive_notes(swept)
    assert_production_is_not_reached(swept, copy_file(swept.ledger, tmp_path / "staging.db"), sweep)

    with Redrive(swept.ledger) as production:
        upkeep(production)
    assert archived_records(swept) == 0


@pytest.mark.full_except("sqlite")
def test_same_path_on_another_host_is_a_copy(swept: Swept, monkeypatch: pytest.MonkeyPatch) -> None:
    sweep = archive_notes(swept)
    monkeypatch.setattr(socket, "gethostname", lambda: "staging")
    assert_production_is_not_reached(swept, swept.ledger, sweep)


@pytest.mark.full_except("sqlite")
def test_url_that_an_earlier_release_stored_needs_the_configuration(swept: Swept) -> None:
    sweep = archive_notes(swept)
    with Redrive(swept.ledger) as app:
        forget_databases(app.ledger, read_databases(app.ledger))
        update_locations(app.ledger, {"notes": swept.url})
        with pytest.raises(ConfigError, match="did not connect"):
            app.sweeps.restore(sweep, reason="test")
    another_url = swept.url + "?application_name=other" if swept.url.startswith("postgres") else "env:SHOP"
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SHOP", swept.url)
        with Redrive(swept.ledger, cleanup={"other": {**ARCHIVED, "database": another_url, "enabled": False}}) as app:
            assert app.sweeps.restore(sweep, reason="test").restored == 3


@pytest.mark.parametrize(
    ("url", "is_local"),
    [
        ("sqlite:///ledger.db", True),
        ("postgresql://localhost:5432/app", True),
        ("postgresql://app@127.0.0.1/app", True),
        ("postgresql://[::1]/app", True),
        ("postgresql:///app", True),
        ("postgresql:///app?host=/run/postgresql", True),
        ("postgresql://%2Frun%2Fpostgresql/app", True),
        ("postgresql://db.example.com/app", False),
        ("postgresql://localhost.example.com/app", False),
    ],
)
def test_only_a_local_address_depends_on_the_host(url: str, is_local: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    address = ledger_address(url)
    monkeypatch.setattr(socket, "gethostname", lambda: "staging")
    assert (ledger_address(url) != address) == is_local


def test_addresses_of_one_database_are_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(swept_databases, "_MAX_ADDRESSES", 3)
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        for container in range(10):
            update_locations(app.ledger, {"notes": "sqlite:///shop.db"}, address=str(container))
        assert [database.addresses for database in read_databases(app.ledger)] == [set("6789")]


def test_erasure_names_the_archives_in_a_former_database(
    swept: Swept, request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    archive_notes(swept)
    with copied_database(swept, request, tmp_path) as moved, moved.app(notes=ARCHIVED) as app:
        (finding,) = [finding for finding in app.sweeps.check() if swept.url in finding.what]
        assert (finding.stops, finding.what.split()[0]) == (False, "3")
        assert swept.url in app.sweeps.erase("zenith", reason="test").problems[0]

        erasure = app.erase_tenant("acme", reason="test")
        remaining = [(entry.count, entry.name) for entry in erasure.remaining if entry.kind == "abandoned_archive"]
        assert (erasure.state, remaining) == ("done", [(2, swept.url)])
        assert (archived_records(moved), archived_records(swept)) == (0, 3)

        app.sweeps.install(forget=["notes"])
        assert app.sweeps.preview_erase("acme").problems, "a database with records is not forgotten"
        app.cleanup_policies.add({"former": {**ARCHIVED, "database": swept.url, "enabled": False}})
        assert app.sweeps.erase("acme", reason="test").problems == ()
        assert archived_records(swept) == 1


def test_another_url_for_the_same_database_is_not_a_former_one(swept: Swept, monkeypatch: pytest.MonkeyPatch) -> None:
    archive_notes(swept)
    monkeypatch.setenv("SHOP", swept.url.replace("127.0.0.1", "localhost").replace("/shop.db", "/./shop.db"))
    with replace(swept, url="env:SHOP").app(notes=ARCHIVED) as app:
        assert not [finding for finding in app.sweeps.check() if "former" in finding.what]
        assert app.sweeps.preview_erase("acme").problems == ()


@pytest.mark.full_except("sqlite")
def test_copy_with_its_own_database_names_production_without_reaching_it(
    swept: Swept, request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    archive_notes(swept)
    ledger = copy_file(swept.ledger, tmp_path / "staging.db")
    with copied_database(swept, request, tmp_path) as copy, replace(copy, ledger=ledger).app(notes=ARCHIVED) as app:
        erasure = app.erase_tenant("acme", reason="test")
        assert [entry.count for entry in erasure.remaining if entry.kind == "abandoned_archive"] == [None]
        app.sweeps.install(forget=["notes"])
        assert app.sweeps.preview_erase("zenith").problems == ()
        assert (archived_records(copy), archived_records(swept)) == (1, 3)
