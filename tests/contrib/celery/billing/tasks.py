"""Tasks that append their ID to the files ``started``, ``failed`` and ``charged`` in the working directory."""

import time
from pathlib import Path

from celery import shared_task
from django.db import connection


def record(event, task_id):
    with Path(event).open("a") as log:
        log.write(f"{task_id}\n")


def charge(task, succeed_on_run=None):
    """Wait while the test holds this run. Then fail, unless the database is up and the bug is fixed."""
    task_id = task.request.id
    run = Path("started").read_text().split().count(task_id) + 1
    record("started", task_id)
    while Path(f"{task_id}.{run}.hold").exists():
        time.sleep(0.02)
    try:
        with connection.cursor() as cursor:
            cursor.execute("SELECT 1 / %s", [int(run == succeed_on_run or Path("fixed").exists())])
    except Exception:
        record("failed", task_id)
        raise
    record("charged", task_id)


early = shared_task(name="billing.early", bind=True)(charge)
late = shared_task(name="billing.late", bind=True, acks_late=True)(charge)
