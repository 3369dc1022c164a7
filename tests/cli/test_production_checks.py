"""`redrive check` reports the items of the production checklist that it can see."""

import shlex
import tomllib
from pathlib import Path

import pytest
from tests.support.cli_rig import ok
from tests.support.pages import examples
from tests.support.source_rig import running_worker
from tests.support.waiting import until

from redrive import Redrive, WorkerSettings

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def items():
    checks = ok("check", "-o", "json").json["checks"]
    names = {check["check"].partition("production: ")[2]: check["state"] for check in checks}
    return {name: state for name, state in names.items() if name}


def open_items():
    return {name for name, state in items().items() if state != "ok"}


def test_development_ledger_has_no_production_items():
    ok("init")
    assert items() == {}


def test_open_items_are_warnings_that_end_when_the_checklist_is_followed():
    Path("redrive.toml").write_text('environment = "production"')
    ok("init")
    assert open_items() == {"workers", "retention", "alerts"}

    ok("enqueue", "job", "--tenant", "acme", "--allow-unknown", "--default-policy")
    with Redrive("sqlite:///redrive.db", environment="production") as app, running_worker(app):
        until(app.operations.workers)
        assert open_items() == {"app version", "retention", "tenant limit", "alerts"}

    (settings,) = examples("operate/production", "toml")
    lines = [line for line in settings.splitlines() if not line.startswith(("app =", "ledger =", "alerts ="))]
    Path("redrive.toml").write_text("\n".join(lines))
    worker = WorkerSettings(app_version="1.4.2")
    with Redrive("sqlite:///redrive.db", environment="production", alerts="page", worker=worker) as app:
        app.handler("page")(lambda context, notice: None)
        with running_worker(app):
            until(lambda: not open_items())
            assert set(items()) == {"workers", "app version", "retention", "tenant limit", "alerts", "approvals"}


def test_advice_for_the_tenant_limit_gives_the_limits_of_the_checklist():
    Path("redrive.toml").write_text('environment = "production"')
    ok("init")
    ok("enqueue", "job", "--tenant", "acme", "--allow-unknown", "--default-policy")
    (item,) = (check for check in ok("check", "-o", "json").json["checks"] if "tenant limit" in check["check"])
    for command in item["advice"].splitlines()[1:]:
        ok(*shlex.split(command)[1:])
    (settings,) = examples("operate/production", "toml")
    checklist = Redrive(limits=tomllib.loads(settings)["limits"])._configured_limits
    with Redrive("sqlite:///redrive.db", environment="production") as app:
        limits = {view.gate: view.limit for view in app.limits.list()}
    assert (len(limits), limits.items() <= checklist.items()) == (2, True)
