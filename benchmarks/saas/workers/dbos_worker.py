"""DBOS with a queue that is partitioned by tenant. It polls every 10 ms instead of every second.

With a URL as its argument, this only creates the schema and the queue.
"""

import sys
import threading

from dbos import DBOS

from benchmarks.saas.conditions import SYNC_SLOTS, TENANT_CONCURRENCY
from benchmarks.saas.workers import load_options


def launch(url: str) -> None:
    DBOS(config={"name": "bench", "system_database_url": url, "application_version": "1", "log_level": "ERROR"})
    DBOS.launch()
    DBOS.register_queue(
        "jobs", worker_concurrency=SYNC_SLOTS, partition_concurrency=TENANT_CONCURRENCY, polling_interval_sec=0.01
    )


if sys.argv[1:]:
    launch(sys.argv[1])
    DBOS.destroy()
else:
    options, sync_job, _ = load_options()
    DBOS.workflow(name="job_0")(sync_job)
    launch(options.url)
    threading.Event().wait()
