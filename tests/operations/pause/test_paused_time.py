"""Work that an operator stops for longer than its ``max_age`` still runs afterwards."""

import pytest

from redrive import Policy, Redrive
from redrive.testing import Sandbox

pytestmark = pytest.mark.promise("paused-time-is-free")


@pytest.mark.parametrize(("options", "expected"), [({}, [1, 2]), ({"age": "run"}, [])])
def test_jobs_outlive_a_pause_unless_their_age_runs(options, expected):
    app, sent = Redrive(), []
    mail = app.task(name="mail", policy=Policy(max_age="1d"))(lambda order: sent.append(order))
    with Sandbox(app) as box:
        mail.enqueue(1)
        app.pause(handler=mail, reason="provider outage", **options)
        mail.enqueue(2)
        box.clock.advance("3d")
        box.run_for("1m", may_die=True)
        app.resume(handler=mail, reason="fixed")
        box.drain()
    assert sorted(sent) == expected


@pytest.mark.slow
def test_webhooks_outlive_a_destination_that_an_operator_disabled():
    app = Redrive()
    with Sandbox(app) as box:
        inbox = box.inbox()
        (destination,) = app.destinations.list()
        app.publish("order.paid", {"order": 1})
        app.destinations.disable(destination.name, reason="migration")
        app.publish("order.paid", {"order": 2})
        box.clock.advance("8d")
        box.run_for("1m")
        box.clock.advance("8d")  # no worker runs, so enabling must account for this time
        app.destinations.enable(destination.name)
        box.drain()
        assert sorted(request.json()["order"] for request in inbox.requests) == [1, 2]
