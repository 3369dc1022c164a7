"""A Celery application whose task fails until the file ``fixed`` exists. It reads its settings from celery.json."""

import json
from pathlib import Path
from typing import Any

from celery import Celery, signals
from kombu import Queue

settings = json.loads(Path("celery.json").read_text())
app = Celery("shop")
app.conf.update(
    task_queues=[Queue(settings["task_default_queue"], queue_arguments=settings.pop("arguments", None))],
    task_acks_late=True,
    task_acks_on_failure_or_timeout=False,
    task_acks_on_failure=False,
    worker_enable_remote_control=False,
    **settings,
)


@app.task(bind=True, name="shop.charge")
def charge(task: Any, order: int) -> None:
    if not Path("fixed").exists():
        raise RuntimeError("the payment provider is down")
    with Path("charged").open("a") as file:
        file.write(f"{task.request.id} {order}\n")


@signals.worker_ready.connect
def send_order(**_: Any) -> None:
    charge.apply_async((7,), task_id="task-7", expires=3600)
