"""The child processes of ``manage.py redrive worker`` have their parent's database, or run nothing."""

import shutil

import pytest
from tests.support.django_rig import Project
from tests.support.pages import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.django]
SETTINGS = """
from shop.settings import *
if {condition}:
    DATABASES["default"]["NAME"] = Path(__file__).with_name("production.db")
"""


@pytest.mark.parametrize(
    ("condition", "status"), [("True", 0), ("'manage.py' in sys.argv[0]", 2)], ids=["kept", "lost"]
)
def test_child_processes_need_the_database_of_the_settings_option(tmp_path, condition, status):
    project = Project(shutil.copytree(ROOT / "tests/support/django_project", tmp_path / "project"))
    (project.folder / "production.py").write_text(SETTINGS.format(condition=condition))
    project.manage("shell", "--settings=production", "-c", "from redrive.contrib.django.worker import app; app.init()")
    output = project.manage("redrive", "--settings=production", "worker", "--burst", "--max-jobs", "9", status=status)
    assert ("DATABASES['default']" in output) == bool(status)
