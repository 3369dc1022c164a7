"""An action refuses a selector that is None, null or blank, instead of treating it as omitted."""

import copy
import dataclasses
from datetime import UTC, datetime

import pytest
from tests.support.api_rig import ApiUser
from tests.support.console_rig import console_rig
from tests.support.engine_support import drain, make_app
from tests.support.world import world as open_world

from redrive import InvalidInput, NotFound, Permanent
from redrive.api import Api
from redrive.domain.actor import Role
from redrive.domain.delivery import DeadLetterState
from redrive.domain.limits import Gate
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.promise("missing-selectors")
LATER = datetime(2040, 1, 1, tzinfo=UTC)


def actions(backend, world, missing):
    """Yield each selector's name, and a call that passes ``missing`` for it."""
    own, why = world.own, {"reason": "testing"}
    yield "event_id", lambda: backend.resend(tenant=own.name, event_id=missing, since="1h", **why)
    yield "until", lambda: backend.resend(tenant=own.name, since="1h", until=missing, **why)
    yield "error", lambda: backend.recover(tenant=own.name, error=missing, **why)
    yield "tenant", lambda: backend.recover(world.other.dead, tenant=missing, **why)
    yield "destination", lambda: backend.pause(tenant=own.name, destination=missing, replace=True, **why)
    yield "credential", lambda: backend.resume(tenant=own.name, credential=missing, **why)
    yield "key", lambda: backend.cancel(tenant=own.name, key=missing, **why)
    yield "tenant", lambda: backend.cancel(tenant=missing, handler="webhook", **why)
    yield "handler", lambda: backend.retry(tenant=own.name, handler=missing, **why)
    yield "tenant", lambda: backend.plans.create(Selection(DeadLetterFilter(tenant=missing, status=503)), **why)
    yield "event_type", lambda: backend.resend(tenant=own.name, event_type=missing, **why)
    yield "deliveries", lambda: backend.cancel(missing, dead=True, **why)
    yield "handler", lambda: backend.limits.set(Gate.for_tenant(own.name, handler=missing), rate="1/h")
    yield "user", lambda: backend.tokens.revoke_sessions(tenant=own.name, user=missing)
    yield "policies", lambda: backend.sweeps.erase(own.name, policies=missing, **why)
    yield "until", lambda: backend.endpoints(own.name).recover("dst_1", since="1h", until=missing)
    yield "event_types", lambda: backend.endpoints(own.name).create("https://example.com", event_types=missing)
    yield "tenants", lambda: world.app.tokens.create("bob", Role.ADMIN, tenants=missing)
    if missing is None:  # the empty tenant owns internal destinations
        yield "tenant", lambda: backend.destinations.disable(world.other.destination_name, tenant=None, **why)
        yield "tenant", lambda: backend.operations.hangs.interrupt("parse", tenant=None, **why)
        yield "tenant", lambda: backend.sweeps.restore("notes:2027-01-01T00:00Z", tenant=None, **why)
        yield "tenant", lambda: backend.sweeps.extend("notes:2027-01-01T00:00Z", until=LATER, tenant=None, **why)


@pytest.mark.slow
def test_library_and_client_refuse_missing_selectors(tmp_path):
    with open_world(tmp_path / "ledger.db", tmp_path, sweep=False) as world:
        backends = (world.app, world.client())
        before = world.app.audit.list().items
        for backend in backends:
            for missing in (None, ""):
                for selector, act in actions(backend, world, missing):
                    with pytest.raises(InvalidInput) as caught:
                        act()
                    assert caught.value.param == selector
        assert world.app.audit.list().items == before


@pytest.mark.parametrize("original", [DeadLetterFilter(handler="mail"), DeadLetterFilter("acme", handler="mail")])
@pytest.mark.parametrize("replace", [dataclasses.replace, copy.replace, DeadLetterFilter.replace])
def test_selection_refuses_none_in_a_copied_filter(original, replace):
    widened = replace(original, tenant=None)
    for filters in (widened, copy.deepcopy(widened), widened.replace(status=503)):
        with pytest.raises(InvalidInput, match="tenant"):
            Selection(filters)


@pytest.mark.slow
def test_client_does_not_drop_an_empty_tenant_or_a_closed_state(tmp_path):
    with open_world(tmp_path / "ledger.db", tmp_path, sweep=False) as world:
        client, before = world.client(), world.snapshot(world.other)
        assert list(client.destinations.list(tenant="")) == []
        with pytest.raises(NotFound):
            client.destinations.remove(world.other.destination, tenant="", reason="testing")
        discarded = DeadLetterFilter(tenant=world.other.name, state=DeadLetterState.DISCARDED)
        with pytest.raises(InvalidInput, match="only to open"):
            client.plans.create(Selection(discarded), reason="testing")
        assert world.snapshot(world.other) == before


def test_text_is_not_taken_as_a_switch(tmp_path):
    with make_app(tmp_path) as app:
        with pytest.raises(InvalidInput, match="everything"):
            app.pause(everything="false", reason="testing")
        with pytest.raises(InvalidInput, match="allow_in_doubt"):
            app.recover(handler="mail", allow_in_doubt="false", reason="testing")
        assert list(app.list_pauses()) == []


def test_selection_accepts_a_narrowed_filter_and_can_be_copied():
    selection = Selection(DeadLetterFilter(handler="mail").replace(tenant="acme"))
    assert dataclasses.replace(selection, allow_in_doubt=True).filter == DeadLetterFilter("acme", handler="mail")
    for missing in (None, ()):
        with pytest.raises(InvalidInput) as caught:
            dataclasses.replace(selection, deliveries=missing)
        assert caught.value.param == "deliveries"


def test_missing_tenant_recovers_no_other_tenants_jobs(tmp_path):
    is_fixed, recovered = [], []
    with make_app(tmp_path) as app:

        @app.handler("export")
        def export(context, payload):
            if not is_fixed:
                raise Permanent
            recovered.append(context.tenant)

        for tenant in ("acme", "globex"):
            app.enqueue("export", tenant=tenant)
        drain(app)
        is_fixed.append(True)
        with pytest.raises(InvalidInput):
            app.recover(handler="export", tenant=None, reason="fixed")
        with pytest.raises(InvalidInput):
            app.recover(handler="export", tenant=None, reason="fixed")
        assert len(app.operations.dead_letters(DeadLetterFilter(handler="export", tenant=None)).items) == 2
        app.recover(handler="export", tenant="acme", reason="fixed")
        drain(app)
    assert recovered == ["acme"]


@pytest.mark.slow
def test_rest_api_refuses_null_selectors(tmp_path):
    requests = [
        ("/recoveries", {"handler": "mail", "tenant": None}, "tenant"),
        ("/resends", {"tenant": "acme", "since": "1h", "event_id": None}, "event_id"),
        ("/cancellations", {"tenant": "acme", "key": None}, "key"),
        ("/cancellations", {"tenant": "acme", "dead": True, "until": None}, "until"),
        ("/cancel", {"tenant": "acme", "key": "7", "handler": None}, "handler"),
        ("/sessions/revoke", {"tenant": "acme", "user": None}, "user"),
        ("/archives/erase", {"tenant": "acme", "table": None}, "table"),
        ("/limits/unblock", {"gate": {"kind": "tenant", "name": "acme", "handler": None}}, "gate.handler"),
    ]
    with console_rig(tmp_path / "ledger.db") as rig:
        user = ApiUser(Api(rig.app), rig.token("ada", Role.ADMIN))
        for path, body, selector in requests:
            assert user.post(path, 422, **body, reason="testing")["param"] == selector, path
