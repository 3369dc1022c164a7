"""A Django project reads the configuration in every process but its tests, and its schedules follow ``TIME_ZONE``."""

import shutil
from pathlib import Path

import pytest
from tests.support.django_rig import Project
from tests.support.pages import ROOT

pytestmark = pytest.mark.slow

TESTS = """
import io
from django.core.management import call_command
from django.test import TransactionTestCase
from redrive.contrib.django import app


class Configuration(TransactionTestCase):
    def test_is_ignored(self):
        call_command("redrive", "status", stdout=io.StringIO())
        app.task(name="noop")(lambda: None).enqueue()
        assert (app.max_payload_bytes, dict(app.queues)) == (1 << 20, {})
"""
SCHEDULES = """
from redrive.contrib.django import app

for name, options in {"declared": {}, "explicit": {"timezone": "UTC"}}.items():
    app.schedule(name, cron="0 2 * * *", **options)(lambda context, payload: None)
app.schedule("interval", every="1h")(lambda context, payload: None)
for name in ("declared", "explicit", "interval", "sweep", "suffixed"):
    print(app._known_schedules[name].timing)
print(app.tenant_schedules.set("digest", "declared", cron="0 8 * * *").timing)
"""


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(shutil.copytree(ROOT / "tests/support/django_project", tmp_path / "project"))


def configure(project: Project, text: str, *settings: str) -> None:
    (file := project.folder / "redrive.toml").write_text(text)
    with (project.folder / "shop/settings.py").open("a") as module:
        print(f"import os; os.environ['REDRIVE_CONFIG'] = {str(file)!r}", *settings, sep="\n", file=module)


@pytest.mark.promise("one-configuration")
def test_tests_never_reach_the_configured_ledger(project: Project) -> None:
    ledger = project.folder / "production.db"
    configure(
        project,
        f'ledger = "sqlite:///{ledger}"\nmax_payload = 5000\nqueues.orders = {{kind = "rabbitmq", url = "env:UNSET"}}',
    )
    (project.folder / "shop/test_configuration.py").write_text(TESTS)
    project.test("shop.test_configuration")
    code = "from redrive.contrib.django import app; print(app.max_payload_bytes, *app.queues, flush=True); app.ledger"
    output = project.manage("shell", "-v0", "-c", code, status=1)
    assert output.startswith("5000 orders\n")
    assert "production.db, but DATABASES['default'] uses" in output
    assert not ledger.exists()


@pytest.mark.promise("schedule-zone")
def test_cron_without_a_zone_follows_time_zone(project: Project) -> None:
    text = """
        schedules.sweep = {cron = "0 3 * * *", handler = "sweep", payload = {policy = "notes"}}
        schedules.suffixed = {cron = "0 4 * * * Europe/Berlin", handler = "declared"}
    """
    configure(project, text, "TIME_ZONE = 'Asia/Tokyo'")
    project.manage("migrate")
    assert project.shell(SCHEDULES).splitlines() == [
        "0 2 * * * Asia/Tokyo",
        "0 2 * * *",
        "every 1h",
        "0 3 * * * Asia/Tokyo",
        "0 4 * * * Europe/Berlin",
        "0 8 * * * Asia/Tokyo",
    ]
