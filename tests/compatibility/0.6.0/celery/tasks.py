"""Run a Celery worker until a task is captured (``fail``), or until its replay has ended (``replay``)."""

import subprocess
import sys
import time
from pathlib import Path

from shop import charge, redrive_app

from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.recovery.preview import Selection


def wait_until(condition):
    deadline = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def fail():
    charge.apply_async([7], {"tenant": "acme"}, task_id="task-7")
    wait_until(lambda: redrive_app.operations.dead_letters().items)
    print([line["payload"]["body"] for line in redrive_app.dead_letters.export()])


def replay():
    Path("fixed").touch()
    wait_until(lambda: [worker for worker in redrive_app.operations.workers() if not worker.stale])
    plan = redrive_app.plans.create(Selection(DeadLetterFilter(destination="celery")), reason="fixed", start=True)
    wait_until(lambda: not redrive_app.releases.going_out())
    plan = redrive_app.plans.show(plan.id)
    print(plan.state, plan.selected, plan.delivered, plan.failed, plan.skipped)
    print(Path("charged").read_text())


options = ["--pool", "solo", "--without-mingle", "--without-gossip", "--without-heartbeat"]
command = [sys.executable, "-m", "celery", "-A", "shop", "worker", *options]
with redrive_app, subprocess.Popen(command, stdout=sys.stderr) as worker:
    try:
        globals()[sys.argv[1]]()
    finally:
        worker.terminate()
