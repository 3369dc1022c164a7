"""Wait for the results of the replays, and print them."""

import time
from pathlib import Path

from shop import app

with app:
    deadline, replays = time.monotonic() + 60, Path("replays.txt").read_text().split()
    while app.releases.going_out():
        assert time.monotonic() < deadline
        time.sleep(0.05)
    for replay in map(app.plans.show, replays):
        print(replay.state, replay.selected, replay.delivered, replay.failed, replay.skipped)
