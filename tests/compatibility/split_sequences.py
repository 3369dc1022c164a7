"""Leaves a ledger whose sequences have jobs with different destinations, some of them running.

It wrote the stored ledgers named ``split-sequences``, with a build in which each destination had its own sequences.
"""

import os
import sys
import threading
from functools import partial

from redrive import JobSpec, Permanent, Redrive, Retry, WorkerSettings
from redrive.testing import Clock

TENANT = "café 🚀"
MERGED = {"if_pending": "replace", "sequence": "order:4", "destination": "search"}


def build(url: str, clock: Clock) -> Redrive:
    return Redrive(url, environment="test", clock=clock, worker=WorkerSettings(solo_children=0))


def handle(app: Redrive, handler: str, clock: Clock, ran: list[str], failures: dict[str, Exception]) -> None:
    @app.handler(handler)
    def step(context, name):
        clock.advance(2)  # more than the tolerance of `ledger verify`
        ran.append(name)
        if name in failures:
            raise failures[name]


def enqueue(app: Redrive, name: str, handler: str = "step", **options):
    return app.enqueue(handler, name, key=name, tenant=TENANT, **options)


def main(url: str) -> None:
    clock = Clock()
    with build(url, clock) as app:
        failures = {"pay": Retry(after="10m"), "trial": Permanent("no"), "refund": Permanent("no")}
        handle(app, "step", clock, [], failures)
        app.init()
        enqueue(app, "pay", sequence="order:1", destination="payments")
        enqueue(app, "ship", sequence="order:1", destination="warehouse")  # does not wait for the retry of "pay"
        enqueue(app, "trial", sequence="order:2", destination="billing")
        enqueue(app, "refund", sequence="order:3", destination="payments", on_dead="block")
        app.run(burst=True)

        enqueue(app, "mail", sequence="order:1", lock="mailer")
        enqueue(app, "track", sequence="order:1", destination="warehouse")
        enqueue(app, "index", **MERGED)
        enqueue(app, "purge", sequence="order:4", destination="cdn")
        app.batch([JobSpec("step", "member")], on_success=JobSpec("step", "report", sequence="order:5"), tenant=TENANT)

    with build(url, clock) as app:  # a worker that is killed while it runs two jobs of one sequence
        both_started = threading.Barrier(2, action=partial(os._exit, 0))
        app.handler("killed")(lambda context, name: both_started.wait())
        enqueue(app, "lost", "killed", sequence="order:6", destination="a")
        enqueue(app, "also lost", "killed", sequence="order:6")
        app.run(burst=True)


if __name__ == "__main__":
    main(sys.argv[1])
