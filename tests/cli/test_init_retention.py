"""``redrive init`` gives a new project a retention period, and changes nothing for an existing one."""

import os
import time
from pathlib import Path

import pytest
from tests.support.cli_rig import call, ok

from redrive import Redrive
from redrive.config.settings import load
from redrive.domain.units import DAY
from redrive.ledger.tables.retention import RetentionRules

pytestmark = [pytest.mark.slow, pytest.mark.configured, pytest.mark.real_migrations]


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in [name for name in os.environ if name.startswith("REDRIVE_")]:
        monkeypatch.delenv(name)


def test_init_gives_a_new_project_a_retention_period_for_every_final_delivery_state() -> None:
    assert ok("init", "-o", "json").json["config_written"] == "redrive.toml"
    assert load().default_retention == RetentionRules(delivered="30d", no_op="30d", dead="90d", cancelled="30d")
    (size,) = [check for check in ok("check", "-o", "json").json["checks"] if check["check"] == "size"]
    assert (size["state"], size["advice"]) == ("ok", None)


@pytest.mark.promise("retention-stored-default")
@pytest.mark.parametrize("backend", ["sqlite", "postgres"])
@pytest.mark.full_except("sqlite")
def test_retention_chosen_by_init_applies_without_its_file(
    tmp_path: Path, backend: str, request: pytest.FixtureRequest
) -> None:
    url = request.getfixturevalue("database") if backend == "postgres" else "sqlite:///redrive.db"
    ok("init", "--ledger", url)
    chosen = load().default_retention
    (tmp_path / "redrive.toml").unlink()
    with Redrive(url) as app:
        assert app.retention == chosen is not None
        app.handler("job")(lambda ctx, payload: None)
        app.enqueue("job", None, key=1)
        app.run(burst=True)
    with Redrive(url, clock=lambda: time.time_ns() // 1000 + 31 * DAY) as later:
        assert later.retention == chosen
        if backend == "sqlite":  # PostgreSQL uses the server's clock
            assert later.operations.purge(later.retention, actor="test").delivered == 1
    purge = ("ledger", "purge", "--ledger", url, "--dry-run", "-o", "json")
    assert ok(*purge).json["rules"]["dead"] == 90 * DAY
    assert ok(*purge, "--retention", "no_op=1d").json["rules"]["dead"] is None
    ok("worker", "--ledger", url, "--burst", "--retention", "delivered=forever")
    assert ok(*purge).json["rules"] is None


def test_worker_stores_changed_default_retention_only_in_a_ledger_that_has_one(tmp_path: Path) -> None:
    app, library_app = Redrive(), Redrive("sqlite:///library.db")  # before there is a file to read
    ok("init")
    with app, library_app:
        assert library_app.retention is None
        library_app.init()
        config = tmp_path / "redrive.toml"
        config.write_text(config.read_text().replace('"30d"', '"400d"'))
        ok("worker", "--burst")
        ok("worker", "--burst", "--ledger", library_app.url)
        ok("init", "--ledger", "sqlite:///second.db")
        assert app.retention == load().default_retention
        assert library_app.retention is None
    with Redrive("sqlite:///second.db") as second:
        assert second.retention == load().default_retention


@pytest.mark.promise("retention-stored-default")
@pytest.mark.full
@pytest.mark.parametrize("has_retention", [True, False])
def test_copy_has_the_stored_retention_of_its_source(tmp_path: Path, database: str, has_retention: bool) -> None:
    with Redrive() as source, Redrive(database) as target:
        if not has_retention:
            source.init()
        ok("init", "--ledger", source.url if has_retention else database)
        (tmp_path / "redrive.toml").unlink()
        rules = source.retention
        ok("ledger", "copy", "--to", database)
        assert (target.retention, rules is not None) == (rules, has_retention)


@pytest.mark.promise("retention-stored-default")
def test_init_writes_no_default_retention_config_for_an_existing_ledger() -> None:
    app = Redrive()
    app.init()
    app.close()
    assert ok("init", "-o", "json").json["config_written"] is None
    ok("ledger", "migrate")
    with app:
        assert (load().default_retention, app.retention) == (None, None)


@pytest.mark.parametrize(("name", "text"), [("redrive.toml", ""), ("pyproject.toml", "[tool.redrive]\nslots = 5\n")])
def test_init_does_not_add_default_retention_to_an_existing_config_file(tmp_path: Path, name: str, text: str) -> None:
    (tmp_path / name).write_text(text)
    assert ok("init", "-o", "json").json["config_written"] is None
    assert ((tmp_path / name).read_text(), load().default_retention) == (text, None)
    with Redrive() as app:
        assert app.retention is None


def test_retention_setting_replaces_the_default(tmp_path: Path) -> None:
    ok("init")
    (tmp_path / "pyproject.toml").write_text('[tool.redrive.retention]\nno_op = "1d"\n')
    rules = ok("ledger", "purge", "--dry-run", "-o", "json").json["rules"]
    assert (rules["no_op"], rules["delivered"]) == (DAY, None)


def test_default_retention_written_by_init_does_not_apply_to_a_ledger_created_earlier() -> None:
    with Redrive() as app:
        app.init()
        app.ledger.transact_sync(lambda tx, now: tx.run("UPDATE ledger SET created_at = ?", (now - DAY,)))
    assert ok("init", "--ledger", "sqlite:///scratch.db", "-o", "json").json["config_written"] == "redrive.toml"
    assert (
        ok("ledger", "purge", "--ledger", "sqlite:///scratch.db", "--dry-run", "-o", "json").json["rules"] is not None
    )
    assert ok("ledger", "purge", "--dry-run", "-o", "json").json["rules"] is None


@pytest.mark.parametrize(("argument", "days"), [("", 30), ("retention='delivered=900d'", 900)])
def test_retention_written_by_init_applies_unless_the_application_sets_its_own(
    tmp_path: Path, argument: str, days: int
) -> None:
    ok("init")
    (tmp_path / "shop.py").write_text(f"from redrive import Redrive\napp = Redrive({argument})\n")
    result = call("ledger", "purge", "--dry-run", "-o", "json", cwd=tmp_path, REDRIVE_APP="shop:app")
    assert result.json["rules"]["delivered"] == days * DAY


def test_default_retention_stops_applying_once_a_worker_has_run_with_its_own_rules() -> None:
    ok("init")
    ok("worker", "--burst")
    assert ok("ledger", "purge", "--dry-run", "-o", "json").json["rules"] is not None
    with Redrive() as earlier_process, Redrive(retention={"delivered": "3650d"}) as app:
        assert earlier_process.retention is not None
        app.run(burst=True)
        assert earlier_process.retention is None
    assert ok("ledger", "purge", "--dry-run", "-o", "json").json["rules"] is None


def test_check_command_omits_the_ledger_size_when_restricted_to_one_tenant() -> None:
    ok("init")
    checks = ok("check", "-o", "json", env={"REDRIVE_TENANT": "acme"}).json["checks"]
    assert "size" not in [check["check"] for check in checks]
