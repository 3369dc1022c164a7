"""The tasks, declared with the deployed queue's own decorator. Each records when it started."""

import time
from functools import cache
from pathlib import Path

from benchmarks.support.worker_command import start_times
from benchmarks.tasks_backend.project import Deployment
from benchmarks.tasks_backend.project.models import Order

match Deployment.load().queue:
    case "native":
        from redrive.contrib.django import app

        task, ENQUEUE_METHOD = app.task, "enqueue"
    case "procrastinate":
        from procrastinate.contrib.django import app

        task, ENQUEUE_METHOD = app.task, "defer"
    case "celery":
        from celery import Celery

        app = Celery()
        app.config_from_object("django.conf:settings", namespace="CELERY")
        task, ENQUEUE_METHOD = app.task, "delay"
    case _:
        import django.tasks

        task, ENQUEUE_METHOD = django.tasks.task, "enqueue"

_FOLDER = Path.cwd()
_start_times = cache(start_times)


@task
def noop(number: int) -> None:
    _start_times(_FOLDER)[number] = time.monotonic()


@task
def charge(number: int) -> None:
    _start_times(_FOLDER)[number] = time.monotonic()
    order = Order.objects.get(pk=number)
    order.charges += 1
    order.save()
