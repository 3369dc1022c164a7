"""Celery workflows for tests that kill a worker, which imports its ``app`` from here."""

import os
import time

from celery import Celery

from redrive import Redrive, WorkerSettings
from redrive.contrib.celery import run_on


def build(url, *, threads, acks_late, offset_s=lambda: 0):
    """Return the two applications. ``offset_s`` moves the ledger's clock, so that a lease expires without a wait."""
    app = Redrive(url, clock=lambda: round((time.time() + offset_s()) * 1e6), worker=WorkerSettings(solo_children=0))
    celery = Celery("workflows", set_as_current=False, fixups=[])
    celery.conf.task_acks_late = acks_late
    run_on(celery, app, threads=threads)

    @celery.task(name="first", bind=True, shared=False)
    def first(self, ending):
        if ending == "retry":
            raise self.retry(args=["retried"], countdown=0)
        if ending == "failure":
            raise ValueError(ending)
        return ending

    @celery.task(name="next_step", shared=False)
    def next_step(value):
        return value

    @celery.task(name="errback", shared=False)
    def errback(task_id):
        pass

    return celery, app


if url := os.environ.get("WORKFLOWS_URL"):
    celery, app = build(url, threads=False, acks_late=os.environ["ACKS_LATE"] == "True")
