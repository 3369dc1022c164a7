"""A Celery application whose failed tasks are captured. Its task fails until the marker file ``fixed`` exists."""

import os
from pathlib import Path

from celery import Celery

from redrive import Redrive, WorkerSettings
from redrive.contrib.celery import capture

app = Celery("shop", broker=os.environ["REDIS_URL"])
app.conf.broker_transport_options = {"global_keyprefix": os.environ["QUEUE_PREFIX"]}
redrive_app = Redrive(os.environ["REDRIVE_LEDGER"], worker=WorkerSettings(solo_children=0))
capture(app, redrive_app, tenant=lambda task: task.kwargs["tenant"], idempotent=True, store_error_message=True)


@app.task(bind=True)
def charge(task, order, tenant):
    if not Path("fixed").exists():
        Path(f"failed-{order}").touch()
        raise KeyError("GBP")
    Path(f"charged-{order}").write_text(f"{task.request.id} {order} {tenant} {task.request.headers['redrive-id'][:4]}")
