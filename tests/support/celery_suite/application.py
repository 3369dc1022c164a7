"""The worker's application for Celery's integration tests. Its child processes import this module too."""

import os

from celery.contrib.testing.app import TestApp

from redrive import Redrive, WorkerSettings
from redrive.contrib.celery import run_on

USES_THREADS = os.environ["TEST_CELERY_POOL"] == "threads"


def create_applications():
    """Return a new Celery application, and the redrive application on which it runs."""
    config = {
        # The ledger stores the results. This setting only enables the tests that are limited to the Redis backend.
        "result_backend": f"redis://{os.environ['REDIS_HOST']}:{os.environ['REDIS_PORT']}",
        "result_extended": True,
        "task_create_missing_queues": False,
        "worker_concurrency": 1,  # as in Celery's fixture: some tests keep the worker busy to delay a task
    }
    celery = TestApp(config=config, enable_logging=True)
    app = Redrive(os.environ["TEST_CELERY_LEDGER"], environment="test", worker=WorkerSettings(slots=1))
    run_on(celery, app, threads=USES_THREADS)
    return celery, app


def register_tasks(celery):
    """Register the tests' tasks. In threads, leave out those with a time limit, which the worker would refuse."""
    celery.register_task(celery.loader.import_task_module("t.integration.tasks").ClassBasedAutoRetryTask)
    for name, task in list(celery.tasks.items()):
        if USES_THREADS and (task.time_limit or task.soft_time_limit):
            celery.tasks.unregister(name)


worker_celery, worker_app = create_applications()
worker_celery.set_default()
register_tasks(worker_celery)
