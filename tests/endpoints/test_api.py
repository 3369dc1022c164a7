"""The REST API and the client offer the calls of ``app.endpoints(tenant)``, and the settings that came with it."""

import contextlib
import json
import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from uuid import UUID

import pytest
from standardwebhooks import Webhook
from tests.support.api_rig import ApiUser
from tests.support.endpoints_rig import saas_rig
from tests.support.world import dump

from redrive import (
    Conflict,
    DestinationSettings,
    Event,
    Forbidden,
    InvalidInput,
    LedgerUnavailable,
    MaybeDone,
    NotFound,
    RateLimited,
    RedriveError,
    SigningSecret,
)
from redrive.access.denials import DenialRecorder
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Actor, Role
from redrive.domain.selectors import without_none
from redrive.endpoints.service import Endpoints
from redrive.ledger.queries.criteria import AuditFilter
from redrive.webhooks.secrets import SecretUnavailable

CATALOG = {"order.paid": {"description": "An order was paid.", "example": {"order": 0}}, "order.refunded": {}}


@pytest.fixture
def saas(tmp_path, monkeypatch):
    with saas_rig(f"sqlite:///{tmp_path}/saas.db", monkeypatch) as rig:
        yield rig


@pytest.fixture
def connect(saas):
    """Return a function that serves the API, optionally through ``proxy``, and returns a client with a new token."""
    with contextlib.ExitStack() as stack:

        def client(role=Role.CUSTOMER, tenants=("acme",), proxy=lambda api: api, app=saas.app, **limits):
            server = AsgiServer(proxy(Api(app)), "127.0.0.1", 0, only=True)
            stack.callback(server.close)
            token = saas.app.tokens.create("ada", role, **without_none(tenants=tenants, **limits))[0]
            return stack.enter_context(Client(server.address, token))

        yield client


def user(saas, role=Role.CUSTOMER, tenants=("acme",), api=None):
    """Return a caller whose responses are checked against the OpenAPI document."""
    return ApiUser(api or Api(saas.app), saas.app.tokens.create("ada", role, **without_none(tenants=tenants))[0])


@pytest.mark.slow
@pytest.mark.promise("customer-role", "api-described")
def test_customer_manages_an_endpoint_over_http(saas):
    saas.app.configure_webhooks(endpoint_template={"event_types": CATALOG})
    customer = user(saas)
    assert [entry["name"] for entry in customer.get("/endpoints/event-types")["items"]] == list(CATALOG)
    endpoint = customer.post("/endpoints", url=saas.hooks.url("/acme"), headers={"X-Api-Key": "planted"})
    path = f"/endpoints/{endpoint['id']}"
    publication = saas.publish()
    saas.work()
    ((_, headers, body),) = saas.hooks.seen
    assert (Webhook(endpoint["secret"]).verify(body, headers), headers["x-api-key"]) == ({"order": 1}, "planted")
    listed = {**endpoint, "secret": None, "missed": {"failed": 0, "retrying": 0, "held": 0, "more": False}}
    assert customer.get("/endpoints")["items"] == [customer.get(path)] == [listed]
    changed = customer.ask("PATCH", path, json={"description": "CRM", "headers": {"X-Api-Key": None}}).json()
    assert (changed["description"], changed["header_names"]) == ("CRM", ["X-Api-Key"])
    (delivery,) = customer.get(f"{path}/deliveries", status=200)["items"]
    delivery_path = f"/endpoints/deliveries/{delivery['id']}"
    assert customer.get(delivery_path) == delivery
    assert [attempt["http_status"] for attempt in customer.get(f"{delivery_path}/attempts")["items"]] == [200]
    assert customer.get(f"{delivery_path}/payload")["payload"]["body"] == body.decode()
    assert customer.post(f"{delivery_path}/resend")["id"] != delivery["id"]
    assert customer.post(f"{path}/send-example")["is_example"]
    assert customer.post(f"{path}/recover", since="1h")["replayed"] == 0
    assert customer.post(f"{path}/rotate-secret")["secret"] == customer.post(f"{path}/reveal-secret")["secret"]
    assert [customer.post(f"{path}/{action}")["status"] for action in ("disable", "enable")] == ["disabled", "active"]
    assert customer.post("/endpoints/erase-payload", event_id=publication.event_id) == {"erased": True}
    assert customer.get(f"{delivery_path}/payload") == {"payload": None}
    staff = user(saas, Role.ADMIN, None)
    assert staff.get("/endpoints", 422)["param"] == "tenant"
    assert staff.get(f"/destinations/{endpoint['id']}")["is_endpoint"]
    link = staff.post("/endpoints/portal-link", tenant="acme", portal_url="/portal")["url"]
    assert saas.app.tokens._sign_in(link.removeprefix("/portal/login?token="), source="portal")
    assert customer.post(f"{path}/remove") == {"removed": True}
    customer.get(path, 404)


def transcript(saas, endpoints, tenant, actor):
    """Make valid and invalid calls, and return their results and errors without IDs, secrets and times."""
    outcomes = []

    def call(name, *args, **kwargs):
        try:
            result = getattr(endpoints, name)(*args, **kwargs, actor=actor)
        except RedriveError as exc:
            outcomes.append((name, type(exc), exc.param))
            return None
        text = re.sub(r"[a-z]{3}_[0-9a-z]{26}|(whsec|portal)_[\w+/=-]+|\d{4}-[\d-]+T[\d:.]+Z", "ID", dump(result))
        outcomes.append((name, type(result), re.sub(r'"duration_us": \d+', "", text).replace(tenant, "")))
        return result

    url = saas.hooks.url("/broken")
    endpoint = call("create", url.replace("//", "//user:password@"), event_types="order.*", headers={"A": "1"})
    call("create", url, event_types={"order.refunded"}, secret="any text", signatures="github", description="CRM")
    for invalid in ({"event_types": ["order.pad"]}, {"headers": {"Host": "a"}}, {"headers": ["A"]}, {"secret": ""}):
        call("create", url, **invalid)
    call("create", "ftp://127.0.0.1/")
    call("create", "http://127.0.0.1:1/")
    event = saas.app.publish("order.paid", {}, event_id=("order", UUID(int=1)), tenant=tenant)
    saas.publish(tenant=tenant)
    saas.work()
    page = call("deliveries", endpoint, limit=1)
    call("deliveries", endpoint.id, after=page.next, status="pending", event_type="order.paid")
    call("deliveries", endpoint, limit=0)
    call("deliveries", endpoint, status="dead")
    for name in ("delivery", "attempts", "payload", "resend"):
        for delivery_id in (event.deliveries[0], event.deliveries[0].upper(), "", "../event-types"):
            call(name, delivery_id)
    for unknown_id in ("event-types", "", "a/b", None, endpoint.id.upper()):
        call("get", unknown_id)
    call("update", endpoint, headers={"A": None, "B": "2"}, event_types=["*"], description="")
    call("update", endpoint, headers={})
    for since in ("1h", timedelta(hours=1), datetime(2020, 1, 1, tzinfo=UTC), datetime(2020, 1, 1), "soon"):  # noqa: DTZ001
        call("recover", endpoint, since=since)
    call("recover", endpoint, since="1h", until=None)
    for overlap in (0, 1.5, timedelta(days=1), "31d", None):
        call("rotate_secret", endpoint, overlap=overlap)
    call("reveal_secret", endpoint)
    call("send_example", endpoint, "order.paid")
    call("erase_payload", ("order", UUID(int=1)))
    call("erase_payload", 77)
    call("payload", event.deliveries[0])
    call("disable", endpoint)
    call("send_example", endpoint)
    call("enable", endpoint)
    call("resume", endpoint)
    call("portal_link", "/portal", user="bob", expires_in=60)
    call("event_types")
    call("remove", endpoint)
    call("remove", endpoint)
    call("list")
    return outcomes


@pytest.mark.slow
@pytest.mark.promise("client-as-library")
@pytest.mark.parametrize("role", [Role.CUSTOMER, Role.ADMIN], ids=["customer", "admin"])
def test_client_gives_the_same_results_and_errors_as_the_library(saas, connect, role):
    saas.app.configure_webhooks(endpoint_template={"event_types": CATALOG, "policy": {"base": "1h", "floor": "1h"}})
    saas.hooks.answers["/broken"] = 404
    is_customer = role is Role.CUSTOMER
    remote = connect().endpoints() if is_customer else connect(role, None).endpoints(tenant="acme")
    actor = Actor("ada", role, tenants=frozenset({"zenith"}) if is_customer else None)
    assert transcript(saas, remote, "acme", "") == transcript(saas, saas.zenith, "zenith", actor)


def test_rate_limit_gives_429_with_retry_after_and_the_client_does_not_wait(saas, connect):
    saas.app.configure_webhooks(endpoint_template={"resend_limit": "1/10s"})
    endpoints = connect().endpoints()
    endpoint = endpoints.create(saas.hooks.url("/acme"))
    endpoints.send_example(endpoint)
    response = user(saas).ask("POST", f"/endpoints/{endpoint.id}/send-example")
    assert (response.status_code, response.json()["error"]["code"]) == (429, "rate_limited")
    assert 1 <= int(response.headers["retry-after"]) <= 10
    with pytest.raises(RateLimited) as raised:
        endpoints.send_example(endpoint)
    assert 1 <= raised.value.retry_after_s <= 10


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["proxy", "ledger"])
def test_client_does_not_repeat_a_call_that_may_have_taken_effect(saas, connect, monkeypatch, fault):
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    (delivery_id,) = saas.publish().deliveries
    saas.work()
    paths, write = [], Endpoints._write

    def proxy(api):
        async def serve(scope, receive, send):
            async def send_bad_gateway(message):
                await send(
                    {**message, "status": 502, "headers": []} if "status" in message else {**message, "body": b""}
                )

            paths.append(scope.get("path"))
            await api(scope, receive, send_bad_gateway if fault == "proxy" else send)

        return serve

    def write_and_disconnect(*args):
        write(*args)
        raise LedgerUnavailable("the connection was lost during the commit")

    endpoints = connect(proxy=proxy).endpoints()
    if fault == "ledger":
        monkeypatch.setattr(Endpoints, "_write", write_and_disconnect)
    calls = {"create": endpoint.url, "rotate_secret": endpoint, "send_example": endpoint, "resend": delivery_id}
    for name, argument in calls.items():
        paths.clear()
        with pytest.raises(LedgerUnavailable if fault == "proxy" else MaybeDone):
            getattr(endpoints, name)(argument)
        assert len(paths) == 1, name
    assert (len(saas.acme.list()), len(saas.acme.deliveries(endpoint).items)) == (2, 3)


@pytest.mark.slow
@pytest.mark.promise("customer-role")
def test_customers_errors_name_no_settings_or_commands(saas, connect, monkeypatch, caplog):
    saas.app.configure_webhooks(endpoint_template={"max_endpoints": 1})
    url = saas.hooks.url("/acme")
    endpoint = saas.acme.create(url)

    def errors(role):
        caller = user(saas, role)
        with saas.application(secret_keys=["env:UNSET_TEST_KEY"]) as keyless:
            keyless_caller = user(saas, role, api=Api(keyless))
            return [
                caller.post("/endpoints", 409, url=url),
                caller.post("/endpoints", 422, url="http://127.0.0.1:1/"),
                keyless_caller.post(f"/endpoints/{endpoint.id}/reveal-secret", 503),
                keyless_caller.post(f"/endpoints/{endpoint.id}/rotate-secret", 503),
            ]

    internal = re.compile("endpoint_template|allowed_ports|secret_keys|UNSET_TEST_KEY|redrive |log")
    assert all(internal.search(json.dumps(error)) for error in errors(Role.ADMIN))
    secret, token = saas.app.tokens.create("old", Role.CUSTOMER, tenants=["acme"])
    saas.app.tokens.revoke(token.id)
    api = Api(saas.app)
    shown = [*errors(Role.CUSTOMER), ApiUser(api, secret).get("/status", 401), ApiUser(api, "x").get("/endpoints", 401)]
    monkeypatch.setattr(Endpoints, "_read", lambda *args: 1 / 0)
    shown.append(user(saas).get("/endpoints", 500))
    assert [error for error in shown if internal.search(json.dumps(error))] == []
    assert re.search("[0-9a-f]{12}", shown[3]["hint"])[0] in caplog.text
    assert user(saas).post("/endpoints", 422, url=url, event_types=["a b"])["hint"]
    with saas.application(secret_keys=[]) as keyless, pytest.raises(SecretUnavailable):
        connect(app=keyless).endpoints().reveal_secret(endpoint)


@pytest.mark.promise("customer-role")
def test_tokens_with_the_same_name_in_two_tenants_have_separate_budgets(saas):
    api = Api(saas.app, rate="1/min")
    acme, zenith = (user(saas, tenants=[tenant], api=api) for tenant in ("acme", "zenith"))
    user(saas, Role.VIEWER, None, api).get("/status", 403, restrict='{"tenants": ["zenith"]}')
    acme.get("/status", 403)
    acme.get("/endpoints", 429)
    zenith.get("/endpoints")
    recorder = DenialRecorder(saas.app, 1)
    actors = [Actor("ada", Role.CUSTOMER, tenants=frozenset({tenant})) for tenant in ("acme", "acme", "zenith")]
    assert [recorder.record(actor, "GET /status", "testing") is not None for actor in actors] == [True, False, True]


def test_client_publishes_to_one_destination(saas, connect):
    first, second = (saas.acme.create(saas.hooks.url("/acme")) for _ in range(2))
    settings = DestinationSettings(saas.hooks.url("/crm"), ("invoice.*",), allow_http=True)
    crm = saas.app.destinations.add("accounting", settings, tenant="acme")
    client = connect(Role.OPERATOR)
    publications = [
        client.publish("order.paid", {}, event_id=1, destination=second.id),
        *client.publish_many([Event("invoice.sent", {}, 2, destination="accounting"), Event("order.paid", {}, 3)]),
    ]
    assert [{saas.app.operations.show(id_).destination for id_ in item.deliveries} for item in publications] == [
        {second.id},
        {crm.destination_id},
        {first.id, second.id},
    ]
    with pytest.raises(Conflict):
        client.publish("order.paid", {}, event_id=1, destination=first.id)
    with pytest.raises(InvalidInput):
        client.publish("order.paid", {}, event_id=4, destination="")
    for name in ("accounting", "acounting"):
        with pytest.raises(NotFound) as raised:
            connect(Role.OPERATOR, event_types=["order.**"]).publish("order.paid", {}, event_id=4, destination=name)
        assert "accounting" not in raised.value.hint


def test_signatures_survive_a_round_trip_through_the_client(saas, connect):
    destinations, standard = connect(Role.ADMIN, None).destinations, ("standard",)
    settings = DestinationSettings(saas.hooks.url("/crm"), allow_http=True, signatures=("github", "standard"))
    settings = replace(settings, secrets=(SigningSecret("env:CRM_SECRET"),))
    added = destinations.add("crm", settings)
    assert user(saas, Role.VIEWER, None).get("/destinations/name:crm")["signatures"] == ["github", "standard"]
    destinations.update("crm", replace(added.settings, excerpt=5), current=added.settings)
    assert saas.app.destinations.get("crm").settings == replace(settings, excerpt=5)
    for check_current in (False, True):
        current = destinations.update("crm", settings).settings
        destinations.update("crm", replace(current, signatures=standard), current=current if check_current else None)
        assert saas.app.destinations.get("crm").settings.signatures == standard
    assert not added.is_endpoint
    assert destinations.get(saas.acme.create(settings.url).id).is_endpoint


@pytest.mark.slow
def test_tenants_staff_see_endpoint_actions_in_the_audit_log_and_timeline(saas, connect):
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    event = saas.publish()
    saas.work()
    saas.acme.update(endpoint, description="CRM")
    saas.acme.reveal_secret(endpoint)
    saas.acme.send_example(endpoint)
    copy = saas.acme.resend(event.deliveries[0])
    saas.acme.recover(endpoint, since="1h")
    saas.acme.erase_payload(event.event_id)
    client, staff = connect(Role.OPERATOR), Actor("ada", Role.VIEWER, tenants=frozenset({"acme"}))
    changes = {
        item.entry.action: item for item in saas.app.audit.list(AuditFilter(target=endpoint.id), actor=staff).items
    }
    actions = {f"endpoint.{verb}" for verb in ("described", "secret_revealed", "example", "resend", "recover")}
    assert actions <= changes.keys() & {entry.kind for entry in client.history.destination(endpoint.id)}
    assert all(changes[action].did.endswith(f"destination endpoint-{endpoint.id[-10:]}") for action in actions)
    assert copy.id in changes["endpoint.resend"].change
    (erasure,) = saas.app.audit.list(AuditFilter(target=event.event_id), actor=staff).items
    assert erasure.entry.action == "event.payload_erased"
    with pytest.raises(Conflict, match="erased"):
        client.operations.payload(event.deliveries[0])
    (empty,) = saas.app.publish("order.paid", b"", event_id="e", tenant="acme", content_type="text/plain").deliveries
    assert (client.operations.payload(empty)[1], saas.app.operations.payload_size(empty)) == (b"", 0)


@pytest.mark.slow
@pytest.mark.promise("portal-read-only")
def test_client_creates_read_only_links_and_acts_as_a_read_only_customer(saas, connect):
    acme = connect(Role.ADMIN).endpoints("acme")
    link = acme.portal_link("/webhooks", read_only=True)
    session = saas.app.tokens._sign_in(link.partition("token=")[2], source="portal")
    viewer = saas.app.tokens.authenticate(session, source="portal")
    endpoint = acme.create(saas.hooks.url("/"))
    assert acme.get(endpoint, actor=viewer).id == endpoint.id
    with pytest.raises(Forbidden):
        acme.reveal_secret(endpoint, actor=viewer)


@pytest.mark.slow
def test_client_repeats_a_creation_that_has_an_idempotency_key(saas, connect, monkeypatch):
    write = Endpoints._write

    def write_and_disconnect_once(*args):
        monkeypatch.setattr(Endpoints, "_write", write)
        write(*args)
        raise LedgerUnavailable("the connection was lost during the commit")

    monkeypatch.setattr(Endpoints, "_write", write_and_disconnect_once)
    endpoint = connect().endpoints().create(saas.hooks.url("/acme"), idempotency_key="sign-up")
    assert [saas.acme.reveal_secret(stored) for stored in saas.acme.list()] == [endpoint.secret]
