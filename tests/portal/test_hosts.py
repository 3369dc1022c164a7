"""The portal in real applications: the example, a Django project and the guide's code."""

import re
import shutil
import signal
import subprocess
import sys

import httpx2
import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import environment
from tests.support.django_rig import Project
from tests.support.pages import ROOT, examples

from redrive import Redrive


@pytest.mark.slow
def test_portal_is_served_behind_djangos_login(tmp_path):
    Project(shutil.copytree(ROOT / "tests/support/django_project", tmp_path / "project")).test("suites.portal")


@pytest.fixture
def example(tmp_path):
    """The running portal example, whose temporary files are in ``tmp_path``."""
    command = [sys.executable, str(ROOT / "examples/portal/run.py")]
    with subprocess.Popen(command, env=environment(TMPDIR=str(tmp_path)), stdout=subprocess.PIPE, text=True) as process:
        yield process
        process.kill()


@pytest.mark.slow
def test_example_prints_a_working_link_and_cleans_up(example, tmp_path):
    link = next(line.strip() for line in example.stdout if "/login?token=" in line)
    with httpx2.Client(follow_redirects=True, trust_env=False) as browser:
        assert len(re.findall(r'href="/webhooks/endpoints/dst_', browser.get(link).text)) == 2
    example.send_signal(signal.SIGINT)
    assert example.wait(60) == 0
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
def test_example_stops_cleanly_as_soon_as_it_prints_the_link(example, tmp_path):
    assert any("/login?token=" in line for line in example.stdout)
    example.send_signal(signal.SIGINT)
    assert example.wait(60) == 0
    assert list(tmp_path.iterdir()) == []


def test_guide_mounts_the_portal_and_creates_and_revokes_a_link(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    blocks = [*examples("webhooks/customers"), *examples("reference/webhooks")]
    mount, create_link, revoke = (
        next(code for code in blocks if call in code) for call in ("Starlette(", ".portal_link(", ".revoke_sessions(")
    )
    with Redrive(secret_keys=["any text of 32 characters or more"]) as app:
        app.init()
        names = {"app": app, "acme": app.endpoints("acme")}
        exec(mount, names)
        exec(create_link, names)
        browser = TestClient(names["site"])
        assert browser.get(names["link"]).status_code == 200
        exec(revoke, names)
        assert browser.get("/webhooks/").status_code == 403
