"""``verify`` finds the sequences that a replay of 0.6.0 has reordered."""

import pytest
from tests.support import stored

from redrive import Permanent, Redrive
from redrive.operations.replays.preview import Selection
from redrive.testing import Clock

pytestmark = [pytest.mark.full, pytest.mark.real_migrations, pytest.mark.promise("sequence-dead-letters")]


def replay_sequence(url: str) -> list[int]:
    """Replay the updates 0 to 2, enqueue update 3 while 0 runs, and return the order in which they ran."""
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
        dead = tuple(
            app.enqueue("update", number, key=number, sequence="order", on_dead="continue").delivery_id
            for number in range(3)
        )
        app.run(burst=True)
        is_fixed = True
        replay = app.plans.create(Selection(deliveries=dead), reason="fixed", start=True)
        for _ in dead:
            app.releases._step(replay.id)
            app.run(burst=True)
            clock.advance(0.1)
    return applied


def problems(url):
    with Redrive(url, environment="test") as app:
        app.init()
        return [
            (problem.rule, app.operations.show(problem.delivery).key) for problem in app.operations.verify().problems
        ]


def test_verify_names_the_job_that_overtook_a_replay_of_0_6_0(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    stored.load("0.6.0", url, "reordered")  # 0.6.0 ran replay_sequence in the order 0, 3, 1, 2
    assert problems(url) == [("order", "3")]


def test_same_replay_now_keeps_the_order_and_verifies(url):
    assert replay_sequence(url) == [0, 1, 2, 3]
    assert problems(url) == []
