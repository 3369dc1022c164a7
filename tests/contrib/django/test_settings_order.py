"""Importing the application before or while Django loads its settings."""

import subprocess
import sys

import pytest
from tests.support.cli_rig import environment
from tests.support.pages import examples

pytestmark = [pytest.mark.slow, pytest.mark.django]

SETTINGS = """\
SECRET_KEY = "for tests only"
INSTALLED_APPS = ["redrive.contrib.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "base.db"}}
import shop
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "production.db"}}
REDRIVE = {"ENVIRONMENT": "production"}
"""
WSGI = """\
import os
from django.core.wsgi import get_wsgi_application

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
application = get_wsgi_application()
"""
REPORT = """
from django.db import connection
from redrive.contrib.django import app
print(connection.settings_dict["NAME"], app.environment, len(app._handler_loaders))
"""
NATIVE_TASK = """\
from redrive.contrib.django import app
@app.task
def welcome(): ...
"""


@pytest.fixture
def run(tmp_path):
    """A function that runs code in a project whose settings are both inside and outside its package."""
    (tmp_path / "shop").mkdir()
    files = {
        "outer_settings.py": SETTINGS,
        "shop/settings.py": SETTINGS,
        "shop/wsgi.py": WSGI,
        "shop/celery.py": examples("start/celery")[1],
        "shop/tasks.py": NATIVE_TASK,
        "shop/__init__.py": "from shop.celery import app as celery_app\n",
    }
    for name, source in files.items():
        (tmp_path / name).write_text(source)

    def run(code, settings_module=None):
        env = environment()
        env.pop("DJANGO_SETTINGS_MODULE", None)
        if settings_module:
            env["DJANGO_SETTINGS_MODULE"] = settings_module
        command = [sys.executable, "-c", code]
        done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=120, check=False)
        return (done.stdout + done.stderr).strip()

    return run


def test_celery_guide_starts_through_wsgi_without_the_settings_variable(run):
    code = "import shop, django.conf; assert not django.conf.settings.configured; import shop.wsgi"

    assert run(code + REPORT) == "production.db production 1"


def test_celery_guide_gets_the_final_settings_if_they_import_the_package(run):
    assert run("import django; django.setup()" + REPORT, "outer_settings") == "production.db production 1"


def test_task_that_the_settings_import_is_refused_with_the_import(run, tmp_path):
    (tmp_path / "shop/__init__.py").write_text("import shop.tasks\n")

    output = run("import django; django.setup()" + REPORT, "outer_settings").replace(f"{tmp_path}/", "")

    assert "outer_settings.py:4 -> shop/__init__.py:1 -> shop/tasks.py:2" in output


def test_first_use_can_load_settings_whose_package_defines_a_task(run, tmp_path):
    (tmp_path / "shop/__init__.py").write_text("import shop.tasks\n")
    code = "from redrive.contrib.django import app; app.alerts = 'page'; print(app.alerts, *app._handlers)"

    assert {"page", "shop.tasks.welcome"} <= set(run(code, "shop.settings").split())
