"""``purge``, and what ``check``, ``status`` and ``config`` say of retention."""

import json
import os
import re
from pathlib import Path
from typing import Any

import pytest
from tests.support.cleanup_rig import Shop
from tests.support.cleanup_rig import shop as shop
from tests.support.cli_rig import ok, run

from redrive import Redrive
from redrive.domain.units import DAY
from redrive.ledger.sqlite.clock import wall_us

pytestmark = pytest.mark.slow

TABLE = '[retention]\ndelivered = "90d"\nno_op = "2d"\nidentity = "100d"\n'


@pytest.fixture(params=["sqlite", "postgres"])
def ledger(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """The URL of a ledger on which three jobs were done 95 days ago, and one is waiting."""
    monkeypatch.chdir(tmp_path)
    for name in list(os.environ):
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    url = f"sqlite:///{tmp_path / 'l.db'}" if request.param == "sqlite" else str(request.getfixturevalue("database"))
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    now = wall_us() - 95 * DAY
    app = Redrive(url, environment="development", clock=lambda: now)
    app.init()
    app.handler("work")(lambda ctx, payload: None)
    app.enqueue_many([])
    for key in range(3):
        app.enqueue("work", key=key)
    app.run(until_idle=True)
    app.enqueue("work", key="later", delay="365d")
    app.close()
    return url


def run_json(*arguments: str) -> Any:
    return json.loads(ok(*arguments, "-o", "json").out)


def retention_finding() -> Any:
    """What ``check`` says of retention; of the server, whose fsync is off here, it says something else."""
    (finding,) = [
        check for check in json.loads(run("check", "-o", "json").out)["checks"] if check["check"] == "retention"
    ]
    return finding


@pytest.mark.critical
@pytest.mark.promise("retention-in-chunks")
@pytest.mark.full_except("sqlite")
def test_purge_previews_deletes_and_reports_its_rules(ledger: str, tmp_path: Path) -> None:
    (tmp_path / "redrive.toml").write_text(TABLE)
    preview = run_json("ledger", "purge", "--dry-run")
    assert (preview["delivered"], preview["dry_run"], preview["more"]) == (3, True, False)
    assert "would delete 3 deliveries (3 delivered)" in ok("ledger", "purge", "--dry-run").out
    first = run_json("ledger", "purge", "--limit", "2")
    assert (first["delivered"], first["more"], first["rules"]["delivered"]) == (2, True, 90 * DAY)
    assert "deleted 1 delivery (1 delivered)" in ok("ledger", "purge", "--actor", "ada").out
    assert "deleted 0 deliveries" in ok("ledger", "purge").out
    runs = run_json("sweep", "list", "ledger")["items"]
    assert [run["deleted"] for run in runs] == [1, 2]
    assert "FINAL STATE  STATE" in ok("sweep", "report", runs[0]["id"]).out
    page = tmp_path / "report.html"
    ok("sweep", "report", runs[0]["id"], "--html", str(page))
    assert "1 delivery was deleted in " in page.read_text()
    status = run_json("status")["retention"]
    assert (status["rules"]["identity"], status["purged"], status["ran_at"]) == (100 * DAY, 3, None)
    assert "delivered=90d, no_op=2d" in ok("status").out
    ok("ledger", "verify")


@pytest.mark.promise("identity-tombstone-horizon")
@pytest.mark.full
def test_check_command_reports_the_deduplication_window_set_by_retention_rules(ledger: str, tmp_path: Path) -> None:
    finding = retention_finding()
    assert finding["state"] == "ok"
    assert re.match(r"off: .*never expire", finding["value"])
    (tmp_path / "redrive.toml").write_text(TABLE)
    finding = retention_finding()
    window = "190d after it ended as delivered, 102d after it ended as no_op"
    assert finding["value"].endswith(window)
    assert run_json("config")["settings"]["retention"] == {
        "value": "delivered=90d, no_op=2d, dead=forever, cancelled=forever, identity=100d",
        "origin": "redrive.toml",
    }


@pytest.mark.promise("retention-by-disposition")
@pytest.mark.full_except("sqlite")
def test_purge_deletes_nothing_without_retention_rules(ledger: str, tmp_path: Path) -> None:
    refused = run("ledger", "purge")
    assert refused.code == 2
    assert "retention is not set" in refused.err
    assert "retention is not set" in ok("ledger", "purge", "--dry-run").out
    assert run_json("ledger", "purge", "--dry-run")["rules"] is None
    (tmp_path / "redrive.toml").write_text('[retention]\nidentity = "400d"\n')
    assert run("ledger", "purge").code == 2
    status = run_json("status")["retention"]
    assert (status["purged"], status["oldest_at"] is None) == (0, False)


@pytest.mark.promise("retention-by-disposition")
def test_only_an_option_overrides_the_applications_retention(ledger: str, tmp_path: Path) -> None:
    name = f"shop_{ledger.partition(':')[0]}"  # a module is imported once in a process
    (tmp_path / f"{name}.py").write_text(
        f"from redrive import Redrive\napp = Redrive({ledger!r}, retention={{'delivered': '96d'}})\n"
    )
    assert run_json("ledger", "purge", "--app", f"{name}:app")["rules"]["delivered"] == 96 * DAY
    assert (
        run_json("ledger", "purge", "--app", f"{name}:app", "--retention", "delivered=94d", "--dry-run")["delivered"]
        == 3
    )
    (tmp_path / "redrive.toml").write_text(TABLE)
    assert run("ledger", "purge", "--app", f"{name}:app", "--dry-run", "-o", "json").error["param"] == "retention"


@pytest.mark.full_except("sqlite")
def test_uninstall_needs_confirmation_and_is_audited(shop: Shop) -> None:
    assert "DROP TABLE" in ok("sweep", "uninstall", "--sql").out
    assert json.loads(run("sweep", "uninstall", "-o", "json").err)["error"]["param"] == "yes"
    shop.settings(more='tenant = "acme"\n')
    assert json.loads(run("sweep", "uninstall", "--yes", "-o", "json").err)["error"]["param"] == "tenant"
    assert ok("sweep", "install", "--sql", "-o", "json").json == {"sql": ""}

    shop.settings(policy="")  # the last policy has been deleted
    uninstall = ("sweep", "uninstall", "--yes", "--force", "--reason", "moving out", "-o", "json")
    assert [ok(*uninstall).json["uninstalled"] for _ in range(2)] == [True, False]
    entries = ok("ledger", "audit", "list", "-o", "json").json["items"]
    assert [entry["reason"] for entry in entries if entry["action"] == "retention.uninstalled"] == ["moving out"]
    shop.settings()
    assert "CREATE TRIGGER" in ok("sweep", "install", "--sql").out
