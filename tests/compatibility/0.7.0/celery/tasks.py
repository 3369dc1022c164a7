"""Capture a failure in the ledger (``fail``), leave another in the broker (``outage``), or ``recover`` both."""

import os
import subprocess
import sys
import time
from pathlib import Path

from shop import charge, redrive_app


def run_celery_until(condition, **environment):
    options = ["--pool", "solo", "--without-mingle", "--without-gossip", "--without-heartbeat"]
    command = [sys.executable, "-m", "celery", "-A", "shop", "worker", *options]
    with subprocess.Popen(command, stdout=sys.stderr, env=os.environ | environment) as worker:
        try:
            wait_until(condition)
        finally:
            worker.terminate()


def wait_until(condition):
    deadline = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def fail():
    charge.apply_async([7], {"tenant": "acme"}, task_id="task-7")
    run_celery_until(redrive_app.dead_letters.list)


def outage():
    charge.apply_async([8], {"tenant": "acme"}, task_id="task-8")
    run_celery_until(Path("failed-8").exists, REDRIVE_LEDGER="sqlite:///missing/shop.db")


def recover():
    Path("fixed").touch()
    wait_until(lambda: len(redrive_app.dead_letters.list()) == 2)
    redrive_app.recover(destination="celery", reason="fixed")
    run_celery_until(lambda: not redrive_app.releases.going_out())
    print([Path(f"charged-{order}").read_text() for order in (7, 8)])


with redrive_app:
    globals()[sys.argv[1]]()
    print("dead letters:", len(redrive_app.dead_letters.list()))
