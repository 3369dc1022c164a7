"""A message's body can name a tenant, so a restricted user must not reach other tenants through a consumed queue."""

from contextlib import closing

import pytest
from tests.support.reads_support import REFUSED, opened

from redrive import JobSpec, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Actor, Role
from redrive.domain.policy import JOBS
from redrive.errors import Forbidden
from redrive.operations.replays.preview import Selection

BROKER = {"kind": "rabbitmq", "url": "amqp://127.0.0.1:1", "dead": "dead"}
QUEUES = {
    "inbox": BROKER | {"consume": "ship", "tenant": "tenant"},
    "alias": BROKER | {"queue": "inbox"},
    "shared": BROKER | {"consume": "ship"},
    "external": BROKER,
}
ADA = Actor("ada", Role.OPERATOR, tenants=frozenset({"acme"}))


@pytest.fixture
def harness(tmp_path):
    with opened(tmp_path / "ledger.db") as ledger:
        yield ledger


@pytest.fixture
def app(harness):
    with Redrive(harness.url, environment="test", clock=harness.clock, queues=QUEUES) as application:
        yield application


def test_restricted_token_sends_only_messages_that_stay_inside_its_tenants(app):
    token = app.tokens.create("ada", Role.OPERATOR, tenants=["acme"])[0]
    with (
        closing(AsgiServer(Api(app), "127.0.0.1", 0, only=True)) as server,
        Client(server.address, token) as client,
    ):
        for queue, tenant in (("inbox", "zenith"), ("alias", "zenith"), ("shared", "acme"), ("unknown", "acme")):
            job = JobSpec(f"queue.{queue}", {"tenant": tenant}, "key", "acme", policy=JOBS)
            with pytest.raises(Forbidden):
                client.enqueue_many([job], allow_unknown=True)
            with pytest.raises(Forbidden):
                client.batch([job], key="key", tenant="acme", allow_unknown=True)
        assert not app.operations.search().items
        for queue, tenant in (("inbox", "acme"), ("external", "zenith")):
            assert client.enqueue(f"queue.{queue}", {"tenant": tenant}, key="key", tenant="acme").created


def test_schedules_corrections_and_moves_cannot_reach_another_tenant(app, harness):
    def schedule(tenant):
        options = {"handler": "queue.inbox", "every": "1h", "payload": {"tenant": tenant}}
        return app.tenant_schedules.set("hourly", tenant="acme", actor=ADA, **options)

    def correct(tenant):
        return app.correct(delivery_id, {"tenant": tenant}, reason="typo", actor=ADA).id

    delivery_id = app.send("inbox", {"tenant": "acme"}, key="key", tenant="acme").delivery_id
    harness.end(harness.reserve(1, routes=(("queue.inbox", 1),))[0], REFUSED)
    with pytest.raises(Forbidden):
        app.plans.preview(Selection(to="inbox"), actor=ADA)
    for action in (schedule, correct):
        with pytest.raises(Forbidden):
            action("zenith")
        assert action("acme")
