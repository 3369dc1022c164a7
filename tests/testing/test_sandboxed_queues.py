"""A test sandbox keeps an application away from its brokers."""

import pytest
import redis
from tests.support.broker_rig import new_queue

from redrive import Redrive
from redrive.testing import Sandbox


@pytest.mark.promise("sandbox-without-brokers")
def test_a_sandbox_neither_consumes_nor_publishes(request: pytest.FixtureRequest) -> None:
    table = new_queue(request, "redis-stream", consume="ship")
    stream, tickets = table["queue"], table["queue"] + "-tickets"
    app = Redrive(queues={"orders": table}, mechanism=f"{table['url']}?queue={tickets}")
    before, shipped = (dict(app.queues), app.mechanism), []
    app.handler("ship")(lambda ctx, payload: shipped.append(payload))
    with redis.Redis.from_url(table["url"]) as server, Sandbox(app) as sandbox:
        server.xadd(stream, {"order": "real"})
        server.rpush(tickets, "ticket")
        app.send("orders", {"order": 1}, key=1, headers={"source": "test"})
        sandbox.drain()
        assert (shipped, server.xlen(stream), server.llen(tickets)) == ([], 1, 1)
        sandbox.assert_enqueued("queue.orders", {"order": 1}, disposition="delivered", times=1)
    assert (app.queues, app.mechanism) == before


def test_a_sandbox_needs_no_broker_url() -> None:
    app = Redrive(queues={"orders": {"kind": "rabbitmq", "url": "env:UNSET_ORDERS_URL"}})
    with Sandbox(app) as sandbox:
        app.send("orders", b"\xff", key=1)
        sandbox.drain()
        sandbox.assert_enqueued("queue.orders", b"\xff", disposition="delivered")
