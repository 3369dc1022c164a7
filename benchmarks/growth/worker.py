"""The worker process of the growth scenario."""

import os

from benchmarks.support.noop_jobs import application
from redrive.worker.settings import WorkerSettings

if __name__ == "__main__":
    with application(os.environ["BENCH_URL"], worker=WorkerSettings(slots=500)) as app:
        app.run()
