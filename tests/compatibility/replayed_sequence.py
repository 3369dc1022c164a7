"""Replays the updates 0 to 2 of a sequence, enqueues update 3 while 0 runs, and prints the order in which they ran.

Runs with any release's source. The argument is the URL of an empty database.
"""

import sys
from functools import partial

from redrive import Permanent, Redrive
from redrive.recovery.preview import Selection
from redrive.testing import Clock


def replay_sequence(url: str) -> list[int]:
    clock, applied, is_fixed = Clock(), [], False
    with Redrive(url, environment="test", clock=clock) as app:

        @app.handler("update")
        def update(context, number):
            clock.advance(0.001)
            if not is_fixed:
                raise Permanent("not fixed")
            applied.append(number)
            if number == 0:
                app.enqueue("update", 3, key=3, sequence="order")

        app.init()
        enqueue = partial(app.enqueue, "update", sequence="order", on_dead="continue")
        dead = tuple(enqueue(number, key=number).delivery_id for number in range(3))
        app.run(burst=True)
        is_fixed = True
        replay = app.plans.create(Selection(deliveries=dead), reason="fixed", start=True)
        for _ in dead:
            app.releases.step(replay.id)
            app.run(burst=True)
            clock.advance(0.1)
    return applied


if __name__ == "__main__":
    print(replay_sequence(sys.argv[1]))
