"""redrive without the modules and functions that Python lacks on Windows."""

import json
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.cli_rig import environment

from redrive import Redrive
from redrive.api import Api
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

pytestmark = pytest.mark.promise("windows-client")
POSTGRES = "postgresql:///unused?host=/nonexistent"
CLIENT = """
import os
from redrive import *
from redrive.client import Client

with Client(os.environ["REDRIVE_LEDGER"], os.environ["REDRIVE_TOKEN"]) as client:
    client.enqueue("mail", {}, key="from-windows")
    client.publish("order.paid", {}, event_id="A-1")
"""
LIBRARY = f"""
import pytest
from redrive import ConfigError, Redrive
from redrive.receiver import sign, verify
from redrive.testing import Sandbox

secret = "whsec_" + "A" * 32
verify(secret, sign(secret, "1"), "1")


def welcome(name: str) -> None: ...


for url in ("sqlite:///redrive.db", {POSTGRES!r}):
    app = Redrive(url)
    app.task(name="welcome")(welcome)
    app.handler("mail")(lambda context, payload: None)
    for call in (app.init, app.run, lambda: app.enqueue("mail", key="a"), lambda: Sandbox(app).__enter__()):
        with pytest.raises(ConfigError, match="Windows"):
            call()
"""
MODULES = """
import importlib, pathlib, django, redrive
from django.conf import settings

apps = ["django.contrib.contenttypes", "django.contrib.auth", "redrive.contrib.django", "redrive.receiver.django"]
settings.configure(INSTALLED_APPS=apps)
django.setup()
root = pathlib.Path(redrive.__file__).parent
for path in root.rglob("*.py"):
    name = ".".join(path.relative_to(root.parent).with_suffix("").parts).removesuffix(".__init__")
    # Celery selects its own Unix modules by sys.platform, and the task backend needs Django 6.
    if not name.endswith("__main__") and not name.startswith(("redrive.contrib.celery", "redrive.contrib.django.back")):
        importlib.import_module(name)
"""


def run_without_unix(folder: Path, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(Path(__file__).with_name("without_unix.py")), *arguments]
    return subprocess.run(
        command, cwd=folder, env=environment(**variables), capture_output=True, text=True, timeout=120, check=False
    )


@pytest.mark.slow
def test_client_and_cli_work_through_the_api(tmp_path: Path) -> None:
    with Redrive(f"sqlite:///{tmp_path / 'server.db'}") as app:
        app.init()
        app.handler("mail")(lambda context, payload: None)
        with closing(AsgiServer(Api(app), "127.0.0.1", 0, only=True)) as server:
            variables = {"REDRIVE_LEDGER": server.address, "REDRIVE_TOKEN": app.tokens.create("ada", Role.ADMIN)[0]}
            result = run_without_unix(tmp_path, "-c", CLIENT, **variables)
            assert result.returncode == 0, result.stderr
            (delivery,) = app.operations.find_by_key("from-windows")
            result = run_without_unix(tmp_path, "redrive", "show", delivery.id, "-o", "json", **variables)
            assert result.returncode == 0, result.stderr
            assert delivery.id in json.dumps(json.loads(result.stdout))


@pytest.mark.slow
@pytest.mark.full_except("library")
@pytest.mark.parametrize("program", [LIBRARY, MODULES], ids=["library", "modules"])
def test_modules_import_and_opening_a_ledger_names_the_limit(tmp_path: Path, program: str) -> None:
    result = run_without_unix(tmp_path, "-c", program)
    assert result.returncode == 0, result.stderr
    assert not list(tmp_path.iterdir())


@pytest.mark.full
@pytest.mark.parametrize("ledger", ["sqlite:///redrive.db", POSTGRES], ids=["sqlite", "postgres"])
@pytest.mark.parametrize(
    "command", ["init", "check", "up", "worker", "worker --processes 2", "ledger migrate", "ledger rehearse"]
)
def test_commands_that_need_a_ledger_name_the_limit(tmp_path: Path, command: str, ledger: str) -> None:
    result = run_without_unix(tmp_path, "redrive", *command.split(), REDRIVE_LEDGER=ledger)
    assert result.returncode != 0
    assert "Windows" in result.stdout + result.stderr
    assert "Traceback" not in result.stderr
