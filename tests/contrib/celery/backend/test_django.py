"""A Django project with Celery's usual layout, on a real worker."""

import shutil
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict
from tests.support.django_rig import Project
from tests.support.pages import examples

pytestmark = [pytest.mark.slow, pytest.mark.django, pytest.mark.promise("celery-calls")]
CELERY_MODULE = examples("start/celery")[1]
TASKS_MODULE = """
from celery import shared_task
from django.contrib.auth.models import Group
from django.db import transaction

@shared_task(bind=True)
def create(self, name):
    with transaction.atomic():
        Group.objects.create(name=name)
        self.update_state(state="PROGRESS")
    return name

@shared_task
def count(name):
    return Group.objects.count()
"""
SEND = """
from django.db import transaction
from shop.tasks.celery_tasks import count, create

with transaction.atomic():
    create.delay("rolled back")
    create.AsyncResult("last").revoke()
    create.delay_on_commit("never committed")
    transaction.set_rollback(True)
with transaction.atomic():
    create.delay_on_commit("on commit")
    create.delay("revoked").revoke()
    create.AsyncResult("unsent").revoke()
    create.apply_async(["revoked before it is sent"], task_id="unsent")
    create.apply_async(["first"], task_id="same")
    create.apply_async(["second"], task_id="same")
    (create.s("chained") | count.s()).apply_async(task_id="last")
"""
WAIT = """
import pytest
from celery import chord, exceptions, group
from redrive import NotFound

committed = count.delay("committed")
with transaction.atomic():
    with pytest.raises(exceptions.TimeoutError):
        committed.get(timeout=0)
    steps = [count.si("first"), count.si("second")]
    for workflow in (steps[0], steps[0] | steps[1], group(steps), chord(steps, count.si("body"))):
        with pytest.raises(NotFound, match="has not committed"):
            workflow.delay().get(timeout=5)
    with pytest.raises(NotFound, match="non_atomic_requests"):
        count.apply_async(["sent again"], task_id=committed.id).get(timeout=5)
    transaction.set_rollback(True)
"""
READ = """
from django.contrib.auth.models import Group
from shop.celery import app

print(sorted(Group.objects.values_list("name", flat=True)), app.AsyncResult("last").get(timeout=0) > 0)
"""


@pytest.mark.full_except("postgres")
def test_send_joins_atomic_and_a_worker_runs_the_shared_tasks(url, tmp_path):
    project = Project(shutil.copytree(Path(__file__).parents[3] / "support/django_project", tmp_path / "project"))
    if url.startswith("postgres"):
        parts = conninfo_to_dict(url)
        project.database = {"ENGINE": "django.db.backends.postgresql", "NAME": parts.pop("dbname"), "OPTIONS": parts}
    (project.folder / "shop/celery.py").write_text(CELERY_MODULE)
    (project.folder / "shop/__init__.py").write_text("from shop.celery import app as celery_app\n")
    (project.folder / "shop/tasks/celery_tasks.py").write_text(TASKS_MODULE)
    project.manage("migrate")
    project.shell(SEND + WAIT)
    project.manage("redrive", "worker", "--burst")
    assert project.shell(READ) == "['chained', 'first', 'on commit', 'second'] True"
