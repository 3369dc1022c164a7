"""A Celery application at default settings. Tests copy it to their folder, and set its options in shop.json."""

import asyncio
import base64
import json
import os
import signal
import socket
import time
from pathlib import Path

from celery import Celery, chord, group, signals
from celery.backends.base import DisabledBackend
from celery.exceptions import Ignore, Reject
from celery.worker.control import control_command
from celery.worker.request import Request
from kombu import serialization

from redrive import Redrive
from redrive.contrib.celery import capture

options = json.loads(Path("shop.json").read_text())
redrive_app = Redrive(options["ledger"], name=options["name"])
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


serialization.register(
    "sealed",
    lambda value: base64.b85encode(json.dumps(value).encode()),
    lambda body: json.loads(base64.b85decode(body)),
    "application/x-sealed",
    "binary",
)

if options.get("meddle"):

    @signals.before_task_publish.connect
    def set_current_tenant(headers, **_):
        headers["shop-tenant"] = {"name": "public"}

    @signals.task_received.connect
    def consume_tenant(request, **_):
        request.request_dict.get("shop-tenant", {}).clear()


@app.task(throws=(LookupError,))
def expected():
    raise KeyError


@app.task(redrive_capture=False)
def private():
    raise KeyError


@app.task(bind=True, max_retries=0)
def give_up(task, secret):
    task.retry()


class FullBackend(DisabledBackend):
    def store_result(self, *_, **__):
        raise OSError


@app.task
def unstored():
    raise KeyError


@app.task(on_failure=lambda *_: 1 / 0)
def broken_handler():
    raise KeyError


@app.task
def leave(is_exit):
    raise SystemExit if is_exit else asyncio.CancelledError


class RecordedRequest(Request):
    def on_accepted(self, pid, time_accepted):
        super().on_accepted(pid, time_accepted)
        Path(f"accepted-{self.id}").touch()


@app.task(Request=RecordedRequest)
def wait():
    record("started")
    while not is_fixed():
        time.sleep(0.02)


@app.task(acks_late=True)
def outlive():
    """The first run succeeds, but only after a second run has failed."""
    if Path("completed").exists():
        raise KeyError
    wait()


@app.task(acks_late=True)
def fail_late():
    raise KeyError


@app.task(bind=True)
def delegate(task, shape, order):
    if not is_fixed():
        raise KeyError
    step, other = charge.si(order), note.si()
    if shape == "nested":
        return task.replace(delegate.si("chain", order))
    if shape == "chord":
        return task.replace(chord([step, note.si()], other))
    return task.replace({"task": step, "chain": step | other, "group": group(step, other)}[shape])


unstored.backend = FullBackend(app)


@control_command()
def disconnect(state, queue):
    if queue == app.conf.task_default_queue:
        state.consumer.connection.connection.sock.shutdown(socket.SHUT_RDWR)


@app.task(bind=True, acks_late=True, default_retry_delay=0)
def recover(task, tenant):
    """Once fixed, succeeds in a second run, which is a retry or a redelivery."""
    if not is_fixed():
        raise KeyError
    if not Path(tenant).exists():
        Path(tenant).touch()
        raise task.retry() if tenant == "retried" else Reject(requeue=True)
