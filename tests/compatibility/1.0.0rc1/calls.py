"""Call the library, and print the results as JSON: ``python calls.py AREA``."""

import json
import os
import signal
import sys
import time
from dataclasses import asdict

from shop import LEDGER, MESSAGE, Patch, build, notices

from redrive import Redrive

app, reindex, update, mail, _ = build()


def alert():
    """Create the ledger an hour ago, so that an alert and a tenant's scheduled run are due now."""
    with build(clock=lambda: time.time_ns() // 1000 - 3_600_000_000)[0] as earlier:
        earlier.init()
        earlier.tenant_schedules.set("report", "report", tenant="acme", every="1h", allow_unknown=True)
        earlier.enqueue("mail", {"address": "nobody"}, key="unfixed", tenant="acme")
        earlier.run(burst=True)
    app.run(burst=True)
    yield "notices", [notice["status"] for notice in notices]


def tombstone():
    """Erase a tenant whose message is still unsent, so that nothing connects to the broker."""
    queue = {"kind": "redis-stream", "url": f"redis://127.0.0.1:{os.environ['PORT']}", "queue": "orders"}
    with Redrive(LEDGER, queues={"orders": queue}) as sender:
        yield "id", sender.send("orders", MESSAGE, key="order-7", tenant="hooli").id
        erasure = sender.erase_tenant("hooli", reason="account closed")
        yield "remaining", [remainder.kind for remainder in erasure.remaining]


def correction():
    job = mail.using(key="typo", tenant="acme").enqueue("ada")
    app.run(burst=True)
    yield "correct", app.correct(job.id, {"address": "ada@example.com"}, reason="typo")
    yield "cancel", asdict(app.cancel(job.id, reason="unsubscribed"))


def debounce():
    attempted = reindex.using(key=9, if_pending="replace").enqueue(9)
    app.run(burst=True)
    replacement = reindex.using(key=9, debounce="5s").enqueue(9)
    yield "jobs", [app.show(attempted.id), app.show(replacement.id)]


def checkpoint():
    def stop_worker(ctx):
        os.kill(os.getpid(), signal.SIGTERM)
        while not ctx.stopping:
            os.sched_yield()

    worker_app, *_, export = build(after_page=stop_worker)
    with worker_app:
        batch = worker_app.batch([export.spec(2)], on_success=mail.spec("done@example.com"), key="export-1")
        worker_app.run()
        yield "batch", batch.status()


def unset_fields():
    job = update.using(key="patch-1").enqueue(Patch(note=None))
    yield "payload", json.loads(app.operations.payload(job.id)[1])


def tenant_schedule():
    """Change the timing while a run is due, which stores a request for that run."""
    app.tenant_schedules.set("report", "report", tenant="acme", cron="0 0 29 2 *", allow_unknown=True)
    yield "history", app.tenant_schedules.history("report", tenant="acme")


with app:
    results = dict(globals()[sys.argv[1]]())
print(json.dumps(results, default=lambda record: record.as_dict()))
