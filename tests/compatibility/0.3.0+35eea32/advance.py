"""Advance the latest replay until it has released two deliveries, and attempt them."""

import os
import time

from shop import app

replay = os.environ["REPLAY"]
with app:
    while app.plans.show(replay).released < 2:
        app.releases.step(replay)
        time.sleep(0.01)
    app.run(burst=True)
    app.releases.step(replay)
