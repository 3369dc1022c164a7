"""``pause`` of a running delivery waits for its attempt, in the library and in the client."""

from types import SimpleNamespace

import pytest
from tests.support.console_rig import BUSY, HOUR, console_rig
from tests.support.policies import full_policy
from tests.support.waiting import DEADLINE_S

from redrive import Conflict
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer

pytestmark = pytest.mark.slow


@pytest.fixture
def rig(tmp_path):
    with console_rig(tmp_path / "ledger.db") as instance:
        yield instance


@pytest.fixture(params=["library", "client"])
def backend(request, rig):
    if request.param == "library":
        yield rig.app
        return
    server = AsgiServer(Api(rig.app), "127.0.0.1", 0, only=True)
    with Client(server.address, rig.token("ada")) as client:
        yield client
    server.close()


def test_running_delivery_is_held_when_its_attempt_ends(rig, backend, monkeypatch):
    policy = full_policy(max_attempts=3, max_age=HOUR)
    delivery = rig.app.enqueue("job", {}, key="1", allow_unknown=True, policy=policy).delivery_id
    (lease,) = rig.desk.reserve(1)
    with pytest.raises(Conflict) as running:
        backend.pause(delivery, reason="suspect")
    assert running.value.param == "wait"

    waiting_module = "client.remote" if isinstance(backend, Client) else "operations.pause.pausing"
    ends_the_attempt = SimpleNamespace(monotonic=lambda: 0, sleep=lambda seconds: rig.desk.end(lease, BUSY))
    monkeypatch.setattr(f"redrive.{waiting_module}.time", ends_the_attempt)
    assert backend.pause(delivery, wait=DEADLINE_S, reason="suspect").hold == "operator"
