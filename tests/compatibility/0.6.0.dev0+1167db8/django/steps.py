"""The project's actions, one per command: ``python steps.py NAME``."""

# ruff: noqa: E402

import io
import json
import os
import sys
import time
from datetime import timedelta
from pathlib import Path

import django

os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
django.setup()

from django.contrib.auth.models import Group, Permission, User
from django.core.management import CommandError, call_command
from django.db import transaction
from django.tasks import signals, task_backends
from django.test import Client
from django.urls import reverse
from django.utils import timezone
from tests.compatibility import evidence

import tasks
from redrive.contrib.django import app
from redrive.ledger.queries.criteria import DeadFilter
from redrive.recovery.preview import Selection


def seed():
    """Migrate, and leave tasks in every state, and users with and without a permission."""
    call_command("migrate", verbosity=0)
    Path("outage").touch()
    results = {"finished": tasks.create.enqueue("finished"), "failed": tasks.export.enqueue()}
    results["retried"] = tasks.flaky.enqueue()
    app.run(until_idle=True)
    Path("outage").unlink()
    with transaction.atomic():
        for name, priority in (("low", -10), ("normal", 0), ("high", 60)):
            results[name] = tasks.create.using(priority=priority).enqueue(name, suffix="!")
        results["async"] = tasks.create_async.enqueue("async")
        results["later"] = tasks.create.using(run_after=timezone.now() + timedelta(days=1)).enqueue("later")
        print(tasks.welcome.using(key="ada").enqueue("ada").delivery_id)
    with transaction.atomic():
        tasks.create.enqueue("rolled back")
        tasks.welcome.enqueue("rolled back")
        transaction.set_rollback(True)
    app.enqueue("django.default", {"task": "tasks.create", "args": ["by payload"]}, key="payload", priority=3)
    Path("results.json").write_text(json.dumps({name: [each.backend, each.id] for name, each in results.items()}))
    User.objects.create(username="staff", is_staff=True)
    viewer = Permission.objects.get(content_type__app_label="redrive", codename="viewer")
    User.objects.create(username="viewer").user_permissions.add(viewer)
    evidence.save(app)


def upgrade():
    """Migrate, and compare the ledger with the snapshot."""
    call_command("migrate", verbosity=0)
    evidence.compare(app)


def results():
    """Print every task's result through Django's API."""
    for name, (backend, result_id) in json.loads(Path("results.json").read_text()).items():
        result = task_backends[backend].get_result(result_id)
        task, value = result.task, result.return_value if result.status == "SUCCESSFUL" else None
        print(name, result.id[:4], result.status, result.attempts, repr(value), result.args, result.kwargs, end=" ")
        print(task.module_path, task.backend, task.queue_name, task.priority, task.run_after is not None, end=" ")
        print([error.exception_class_path for error in result.errors], result.finished_at is not None)
    print(*Group.objects.order_by("pk").values_list("name", flat=True), sep=", ")


def replay():
    """Replay the failed task, run a new one, and print the signals."""
    for name in ("task_enqueued", "task_started", "task_finished"):

        def report(sender, task_result, name=name, **_):
            print(name, sender.__name__, task_result.task.name, task_result.status)

        getattr(signals, name).connect(report, weak=False)
    selection = Selection(DeadFilter(handler="django.default"), doubts_settled=True)
    plan = app.plans.create(selection, reason="fixed", start=True)
    deadline = time.monotonic() + 30
    while app.releases.going_out():
        assert time.monotonic() < deadline
        app.releases.step(plan.id)
        app.run(burst=True)
    tasks.create.enqueue("new")
    app.run(burst=True)
    job = tasks.welcome.using(key="ada").enqueue("ada")
    print(job.created, job.result(timeout=60))


def manage():
    """Use the console and the management command."""
    print(sorted(Permission.objects.filter(content_type__app_label="redrive").values_list("codename", flat=True)))
    browser, url = Client(), reverse("redrive:console")
    print(url, browser.get(url).headers["Location"])
    for user in User.objects.order_by("username"):
        browser.force_login(user)
        print(user.username, browser.get(url).status_code)
    call_command("redrive", "verify", "-o", "json", stdout=(output := io.StringIO()))
    print(json.loads(output.getvalue())["ok"], app.environment)
    try:
        call_command("redrive", "delivery", "list", "--unknown", stderr=output)
    except CommandError as error:
        print(error.returncode)


with app:
    globals()[sys.argv[1]]()
