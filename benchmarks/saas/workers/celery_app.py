"""The application for ``celery worker``, with the default prefork pool and no result backend."""

from celery import Celery

from benchmarks.saas.workers import load_options

options, record_start = load_options()
app = Celery(broker=options.url)
app.conf.worker_concurrency = options.concurrency
for number in range(options.handlers):
    app.task(name=f"job_{number}")(record_start)
