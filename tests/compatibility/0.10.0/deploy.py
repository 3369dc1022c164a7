"""Stop a worker after the first page of an export, and print the unfinished job as JSON."""

import json
import os
import signal

from shop import build, exported_pages


def stop_worker(ctx):
    os.kill(os.getpid(), signal.SIGTERM)
    while not ctx.stopping:
        os.sched_yield()


app, _, export = build(after_page=stop_worker)
with app:
    job = export.using(key="interrupted", tenant="globex").enqueue(3)
    app.run()
    attempts = [attempt.as_dict() for attempt in app.operations.attempts(job.id)]
    print(json.dumps({"job": app.show(job.id).as_dict(), "attempts": attempts, "pages": exported_pages}))
