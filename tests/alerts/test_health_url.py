"""The health URL needs no sign-in, and reports only whether shared work runs."""

import asyncio
import threading

import httpx
import pytest
from starlette.routing import Mount, Router
from tests.alerts.rig import create_app, stop_sequence
from tests.support.fleet_support import register_worker

from redrive.alerts import health_url
from redrive.api import Api
from redrive.console import Console
from redrive.testing import Clock

pytestmark = pytest.mark.promise("health-url")
sqlite_only = pytest.mark.parametrize("url", ["sqlite"], indirect=True)
OK = (200, {"status": "ok"})


@pytest.fixture
def clock(monkeypatch):
    clock = Clock()
    monkeypatch.setattr(health_url, "monotonic", lambda: clock() / 1e6)
    return clock


@pytest.fixture
def app(url, clock):
    with create_app(url, clock) as app:
        app.init()
        yield app


def get(site, path="/healthz"):
    """Send a HEAD and a GET request together, and return the status and body."""

    async def main():
        async with httpx.AsyncClient(transport=httpx.ASGITransport(site), base_url="http://test") as client:
            return await asyncio.gather(client.head(path), client.get(path))

    head, response = asyncio.run(main())
    assert head.status_code == response.status_code
    return response.status_code, response.json()


@sqlite_only
@pytest.mark.parametrize(("site", "path"), [(Console, "/healthz"), (Api, "/healthz"), (Api, "/api/v1/healthz")])
def test_url_is_public_wherever_it_is_mounted(app, site, path):
    assert get(Router([Mount("/ops", site(app, resolve_actor=lambda request: None))]), f"/ops{path}") == OK


@pytest.mark.slow
def test_due_work_needs_a_worker_that_can_run_it(app, clock):
    console = Console(app)
    assert get(console) == OK
    assert get(console, "/healthz?require_worker") == (503, {"status": "no_worker"})
    app.enqueue("job", key=1, tenant="acme")
    clock.advance(30)
    assert get(console) == OK
    clock.advance(31)
    assert get(console) == (503, {"status": "no_worker"})
    register_worker(app, ("other", 1))
    clock.advance(61)
    assert get(console) == (503, {"status": "work_stopped"})
    app.run(burst=True)
    clock.advance(5)
    assert get(console, "/healthz?require_worker") == OK


@pytest.mark.slow
@sqlite_only
def test_dead_letters_pauses_and_one_tenants_incident_are_healthy(app, clock):
    stop_sequence(app)
    app.run(burst=True)
    app.pause(handler="job", as_is=True, reason="maintenance")
    app.enqueue("job", key=1)
    clock.advance("10m")
    assert not app.insight.health().healthy
    assert get(Console(app)) == OK


def test_missing_ledger_is_unhealthy(url, clock):
    with create_app(url, clock) as app:
        assert get(Api(app)) == (503, {"status": "ledger_unavailable"})


@sqlite_only
def test_requests_share_one_survey_even_if_it_hangs(app, clock, monkeypatch):
    surveys, responds, console = [], threading.Event(), Console(app)
    monkeypatch.setattr(health_url, "_read_status", lambda tx, now: surveys.append(now) or (responds.wait(60) and "ok"))
    with monkeypatch.context() as patch:
        patch.setattr(health_url, "TIMEOUT_S", 0.01)
        for _ in range(2):
            assert get(console) == (503, {"status": "ledger_unavailable"})
            clock.advance(1)
    responds.set()
    assert ([get(console) for _ in range(3)], len(surveys)) == ([OK] * 3, 1)
