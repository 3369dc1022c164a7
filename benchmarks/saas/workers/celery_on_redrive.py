"""The application of ``celery_app.py``, for ``redrive worker``."""

from celery import Celery

from benchmarks.saas.application import application
from benchmarks.saas.workers import load_options
from redrive.contrib.celery import run_on

options, sync_job, _ = load_options()
app, ledger_app = Celery(), application(options.url)
app.conf.worker_concurrency = options.concurrency
run_on(app, ledger_app)
for number in range(options.handlers):
    app.task(name=f"job_{number}")(sync_job)
