"""A Celery application at default settings. Tests copy it to their folder, and set its options in shop.json."""

import json
import os
import signal
import time
from pathlib import Path

from celery import Celery
from celery.exceptions import Ignore, Reject

from redrive import Redrive
from redrive.contrib.celery import capture

options = json.loads(Path("shop.json").read_text())
redrive_app = Redrive(options["ledger"])
app = Celery("shop", **options["celery"])
capture(app, redrive_app)
if "capture" in options:
    capture(app, redrive_app, tenant=lambda task: task.kwargs["tenant"], **options["capture"])


def record(*values):
    with Path("completed").open("a") as file:
        file.write(json.dumps(values, default=repr) + "\n")


def is_fixed():
    return Path("fixed").exists()


@app.task(bind=True)
def charge(task, order):
    if order % 2:
        return 1 / 0  # never fixed
    currency = {"EUR": "euro"}["EUR" if is_fixed() else "GBP"]  # fixed
    return record(task.request.id, order, currency)


@app.task(bind=True)
def echo(task, *args, **kwargs):
    if not is_fixed():
        for argument in args:
            if isinstance(argument, list):
                argument.clear()
        raise ValueError("password=hunter2 was refused")
    request = task.request
    headers = {name: value for name, value in request.headers.items() if name.startswith("shop")}
    record(request.id, args, kwargs, headers, request.delivery_info["routing_key"], request.delivery_info["priority"])
    return "echoed"


@app.task
def note(*args):
    record(*args)


@app.task(bind=True, autoretry_for=(ConnectionError,), max_retries=2, default_retry_delay=0)
def retry(task, succeed_at):
    if task.request.retries != succeed_at:
        raise ConnectionError


@app.task(soft_time_limit=0.2)
def soft_limit():
    time.sleep(60)


@app.task(time_limit=0.2)
def hard_limit():
    time.sleep(60)


@app.task
def crash():
    os.kill(os.getpid(), signal.SIGKILL)


@app.task(acks_late=True, reject_on_worker_lost=True)
def crash_once():
    if not Path("crashed").exists():
        Path("crashed").touch()
        os.kill(os.getpid(), signal.SIGKILL)
    record("crash_once")


@app.task
def reject(requeue):
    raise Ignore if is_fixed() else Reject("no", requeue=requeue)


@app.task(acks_late=True)
def requeue_once():
    if not Path("requeued").exists():
        Path("requeued").touch()
        raise Reject("later", requeue=True)
    record("requeue_once")


@app.task
def ignore():
    raise Ignore


class CardError(Exception):
    """Cannot be unpickled, so Celery replaces it."""

    def __init__(self, code, *, bank):
        super().__init__(code)


@app.task
def decline():
    raise CardError(51, bank="x")
