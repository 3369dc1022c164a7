"""The application for ``celery worker``, with the default prefork pool and no result backend."""

from celery import Celery

from benchmarks.saas.workers import load_options

options, sync_job, _ = load_options()
app = Celery(broker=options.url)
app.conf.worker_concurrency = options.concurrency
app.conf.worker_prefetch_multiplier = 64  # as its "Optimizing" guide advises for short tasks
for number in range(options.handlers):
    app.task(name=f"job_{number}")(sync_job)
