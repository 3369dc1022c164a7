"""Calls one of this module's functions, and prints its result as JSON. Usage: ``producer.py FUNCTION [TASK JOBS]``"""

import json
import sys
import time
from collections.abc import Callable
from importlib import import_module

import django
from django.apps import apps
from django.core.management import call_command
from django.db import connection, transaction

from benchmarks.saas.processes import exact_cpu_s

IDLE_AFTER_S = 0.002
"""Another process's CPU clock is exact only while that process sleeps."""


def _enqueue_method(task: str) -> Callable[..., object]:
    tasks = import_module(f"{__package__}.tasks")
    return getattr(getattr(tasks, task), tasks.ENQUEUE_METHOD)


def migrate() -> None:
    call_command("migrate", run_syncdb=True, verbosity=0)


@transaction.atomic
def fill(task: str, jobs: str) -> None:
    """Create an order and a job for each number."""
    model, enqueue = apps.get_model("project.Order"), _enqueue_method(task)
    for order in model.objects.bulk_create(model(pk=number) for number in range(int(jobs))):
        enqueue(number=order.pk)


def serve_requests(task: str, jobs: str) -> list[dict[str, float]]:
    """Save an order and enqueue its job on a new connection each time. Return each server process's CPU times."""
    model, enqueue, costs = apps.get_model("project.Order"), _enqueue_method(task), []
    for number in range(int(jobs)):
        with transaction.atomic():
            model.objects.create(pk=number)
            before_ms = _backend_cpu_ms()
            enqueue(number=number)
        total_ms = _backend_cpu_ms()
        costs.append({"enqueue_ms": total_ms - before_ms, "request_ms": total_ms})
        connection.close()
    return costs


def _backend_cpu_ms() -> float:
    time.sleep(IDLE_AFTER_S)
    return exact_cpu_s(connection.connection.info.backend_pid) * 1e3


if __name__ == "__main__":
    django.setup()
    function = {"migrate": migrate, "fill": fill, "serve_requests": serve_requests}[sys.argv[1]]
    print(json.dumps(function(*sys.argv[2:])))
