"""Replay the dead letters of every queue, wait for the results and print them."""

import time

from shop import app

from redrive.ledger.queries.criteria import DeadFilter
from redrive.recovery.preview import Selection

with app:
    deadline = time.monotonic() + 60
    while not [worker for worker in app.operations.workers() if not worker.stale]:
        assert time.monotonic() < deadline
        time.sleep(0.05)
    selections = [Selection(DeadFilter(destination=name), doubts_settled=True) for name in sorted(app.queues)]
    replays = [app.plans.create(selection, reason="fixed", start=True).id for selection in selections]
    while app.releases.going_out():
        assert time.monotonic() < deadline
        time.sleep(0.05)
    for replay in map(app.plans.show, replays):
        print(replay.state, replay.selected, replay.delivered, replay.failed, replay.skipped)
