"""Replay the dead letters of every queue, and wait until they are published."""

import time
from pathlib import Path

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
    Path("replays.txt").write_text(" ".join(replays))
    while app.operations.status().dispositions["delivered"].count < len(replays):
        assert time.monotonic() < deadline
        time.sleep(0.05)
