"""``endpoints(tenant)`` reaches only that tenant's endpoints, and a customer can use nothing else."""

import contextlib
import dataclasses
import inspect

import pytest
from starlette.testclient import TestClient
from tests.support.api_rig import ApiUser
from tests.support.api_routes import call_route
from tests.support.console_rig import SAME_ORIGIN
from tests.support.endpoints_rig import saas_rig
from tests.support.world import dump
from tests.tenancy.cases import attempt, cases, find

from redrive import DestinationSettings
from redrive.access.declaration import declaration_of, operations_of
from redrive.api import Api
from redrive.api.router import routes
from redrive.client import Client
from redrive.console import Console
from redrive.console.application import ACTIONS, PAGES
from redrive.console.server import AsgiServer
from redrive.domain.actor import Actor, Role
from redrive.domain.policy import JOBS
from redrive.domain.selectors import without_none
from redrive.endpoints.service import Endpoints
from redrive.errors import Forbidden, InvalidInput, NotFound, Unauthenticated
from redrive.ledger.queries.criteria import AuditFilter, DeliveryFilter

pytestmark = pytest.mark.promise("tenant-scope", "customer-role")
ACME = frozenset({"acme"})
CUSTOMER = Actor("ada", Role.CUSTOMER, tenants=ACME)
METHODS = {method.__name__: declaration_of(method) for method in operations_of(Endpoints)}


@dataclasses.dataclass(frozen=True)
class Target:
    """The IDs and names that a call can aim at."""

    endpoint: str
    name: str
    delivery: str
    event: str
    event_key: str


NOTHING = Target(f"dst_{'0' * 26}", "nothing", f"dlv_{'0' * 26}", f"evt_{'0' * 26}", "no-event")


class Tenants:
    """Two tenants, each with an endpoint, a destination that staff manage, and a job."""

    def __init__(self, saas, stack):
        self.saas, self.app, self._stack = saas, saas.app, stack
        self.url = saas.hooks.url("/new")
        self.own, self.own_staff, self.own_job = self._populate("acme")
        self.others = self._populate("zenith")
        saas.work()

    def _populate(self, tenant):
        app, url = self.app, self.saas.hooks.url(f"/{tenant}")
        endpoint = app.destinations.get(app.endpoints(tenant).create(url).id)
        staff = app.destinations.add(f"{tenant}-crm", DestinationSettings(url, allow_http=True), tenant=tenant)
        targets = []
        for destination in (endpoint, staff):
            key, destination_id = f"{destination.name}-event", destination.destination_id
            event = app.publish("order.paid", {"for": tenant}, event_id=key, tenant=tenant, destination=destination_id)
            targets.append(Target(destination_id, destination.name, event.deliveries[0], event.event_id, key))
        job = app.enqueue(
            "bill", key=1, tenant=tenant, destination=endpoint.destination_id, policy=JOBS, allow_unknown=True
        )
        return *targets, dataclasses.replace(NOTHING, delivery=job.delivery_id)

    def backend(self, interface, actor):
        """Return a backend, and the ``actor`` argument with which it has the access of ``actor``."""
        if interface == "library":
            return self.app, actor
        server = AsgiServer(Api(self.app, rate="1000000/s"), "127.0.0.1", 0, only=True)
        self._stack.callback(server.close)
        role, tenants = (actor.role, actor.tenants) if interface == "token" else (Role.ADMIN, None)
        client = Client(server.address, self.app.tokens.create("ada", role, **without_none(tenants=tenants))[0])
        return self._stack.enter_context(client), "" if interface == "token" else actor

    def calls(self, target):
        """Map each method to calls that aim at ``target``. Destructive calls come last."""
        delivery = [{"delivery_id": target.delivery}]

        def endpoint(**extra):
            return [{"endpoint": value, **extra} for value in (target.endpoint, target.name)]

        return {
            "list": [{}],
            "event_types": [{}],
            "get": endpoint(),
            "blockers": endpoint(),
            "deliveries": [*endpoint(), {"endpoint": self.own.endpoint, "after": target.delivery}],
            "delivery": delivery,
            "attempts": delivery,
            "payload": delivery,
            "reveal_secret": endpoint(),
            "portal_link": [{"portal_url": "/portal"}],
            "create": [{"url": self.url}],
            "update": endpoint(url=self.url),
            "rotate_secret": endpoint(),
            "send_example": endpoint(),
            "resend": delivery,
            "recover": endpoint(since="1h"),
            "disable": endpoint(),
            "enable": endpoint(),
            "resume": endpoint(),
            "dismiss": endpoint(),
            "erase_payload": [{"event_id": target.event}, {"event_id": target.event_key}],
            "remove": endpoint(),
        }

    def snapshot(self):
        """Return everything that the ledger stores about deliveries and destinations."""
        app, operations = self.app, self.app.operations
        deliveries = operations.search(DeliveryFilter(), limit=1000).items
        destinations = app.destinations.list()
        return dump(
            [
                [(view, operations.timeline(view.id), operations.payload_size(view.id)) for view in deliveries],
                [(destination, app.history.destination(destination.destination_id)) for destination in destinations],
            ]
        )


@pytest.fixture
def tenants(request, tmp_path, monkeypatch):
    on_postgres = getattr(request, "param", "sqlite") == "postgres"
    url = request.getfixturevalue("database") if on_postgres else f"sqlite:///{tmp_path}/saas.db"
    with saas_rig(url, monkeypatch) as saas, contextlib.ExitStack() as stack:
        yield Tenants(saas, stack)


def test_every_method_has_access_rules_a_route_a_client_method_and_a_test_case(tenants):
    public = {name for name, _ in inspect.getmembers(Endpoints, inspect.isfunction) if name[0] != "_"}
    assert public == METHODS.keys() == tenants.calls(NOTHING).keys()
    remote_class = type(Client("http://127.0.0.1", "token").endpoints())
    for name in public:
        assert METHODS[name].route is not None
        assert inspect.signature(getattr(remote_class, name)) == inspect.signature(getattr(Endpoints, name))


@pytest.mark.full_except("sqlite-library-admin", "sqlite-token-customer")
@pytest.mark.parametrize("role", [Role.CUSTOMER, Role.ADMIN], ids=["customer", "admin"])
@pytest.mark.parametrize(
    ("tenants", "interface"),
    [("sqlite", "library"), ("sqlite", "token"), ("sqlite", "restrict"), ("postgres", "library")],
    indirect=["tenants"],
)
def test_calls_reach_only_the_tenants_own_endpoints(tenants, interface, role):
    backend, actor = tenants.backend(interface, Actor("ada", role, tenants=ACME))
    before, missing = tenants.snapshot(), tenants.calls(NOTHING)

    def call(tenant, name, arguments):
        return attempt(getattr(backend.endpoints(tenant), name), {**arguments, "actor": actor})

    for name, calls in tenants.calls(tenants.others[0]).items():
        assert isinstance(call("zenith", name, calls[0])[0], Forbidden), name
    for target in (*tenants.others, tenants.own_staff, tenants.own_job):
        for name, calls in tenants.calls(target).items():
            if (name, target, role) == ("erase_payload", tenants.own_staff, Role.ADMIN):
                continue  # staff may erase any of the tenant's events
            for arguments, missing_arguments in zip(calls, missing[name], strict=True):
                if arguments != missing_arguments:
                    error, output = call("acme", name, arguments)
                    assert isinstance(error, InvalidInput if "after" in arguments else NotFound), (name, arguments)
                    assert output == call("acme", name, missing_arguments)[1], (name, arguments)
    assert tenants.snapshot() == before
    own = backend.endpoints("acme")
    assert [endpoint.id for endpoint in own.list(actor=actor)] == [tenants.own.endpoint]
    assert [item.id for item in own.deliveries(tenants.own.endpoint, actor=actor).items] == [tenants.own.delivery]
    failed = [name for name, calls in tenants.calls(tenants.own).items() if call("acme", name, calls[0])[0]]
    assert failed == (["portal_link"] if role is Role.CUSTOMER else [])


@pytest.mark.promise("roles-in-use-cases")
@pytest.mark.full_except("token")
@pytest.mark.parametrize("interface", ["library", "token"])
def test_staff_need_the_declared_role(tenants, interface):
    expected = {
        Role.VIEWER: {"event_types", "deliveries", "blockers", "delivery", "attempts"},
        Role.APPROVER: {"event_types", "deliveries", "blockers", "delivery", "attempts", "payload"}
        | {"send_example", "resend", "recover"},
    }
    for role, names in expected.items():
        backend, actor = tenants.backend(interface, Actor("ada", role))
        errors = {
            name: attempt(getattr(backend.endpoints("acme"), name), {**calls[0], "actor": actor})[0]
            for name, calls in tenants.calls(tenants.own).items()
        }
        assert {name for name, error in errors.items() if not isinstance(error, Forbidden)} == names


def test_customer_is_refused_every_other_operation(world):
    before, client = world.snapshot(world.own), world.client(Role.CUSTOMER, tenants=["acme"])
    accepted = [
        (name, backend)
        for name, calls in cases(world, world.own).items()
        for backend, actor in ((world.app, CUSTOMER), (client, ""))
        if (method := find(backend, name)) is not None
        for arguments in calls[:1]
        if not isinstance(attempt(method, {**arguments, "actor": actor})[0], Forbidden)
    ]
    assert accepted == []
    assert world.snapshot(world.own) == before


def test_customer_token_is_refused_every_other_route_whatever_it_sends_as_restrict(tenants):
    api = Api(tenants.app, rate="1000000/s")
    customer = ApiUser(api, tenants.app.tokens.create("ada", Role.CUSTOMER, tenants=["acme"])[0])
    before, ids = tenants.snapshot(), {"delivery": tenants.own.delivery, "destination": tenants.own.endpoint}
    open_to_customers = {operation.route.name for name, operation in METHODS.items() if name != "portal_link"}
    for route in routes():
        assert route.operation.customers is (route.name in open_to_customers)
        if not route.operation.customers:
            response = call_route(customer, route, ids)
            assert (response.status_code, response.json()["error"]["hint"]) == (403, None), route.name
            as_admin = {"params" if route.method == "GET" else "json": {"restrict": '{"role": "admin"}'}}
            assert customer.send(route.method, response.url.path, **as_admin).status_code == 403, route.name
    assert tenants.snapshot() == before
    for restriction in ('{"tenants": ["zenith"]}', '{"tenants": ["default"]}', '{"selected_tenant": "zenith"}'):
        customer.get("/endpoints", 403, restrict=restriction)
    customer.get("/endpoints", 403, restrict='{"tenants": null}', tenant="zenith")
    as_admin = {"role": "admin", "tenants": None}
    assert customer.post("/endpoints", 403, url=tenants.url, signatures=["svix"], restrict=as_admin)["param"] == (
        "signatures"
    )


def test_operator_cannot_act_as_a_customer_to_read_payloads_without_an_audit_entry(tenants):
    client, _ = tenants.backend("token", Actor("ada", Role.OPERATOR))
    with pytest.raises(Forbidden):
        client.endpoints("acme").payload(tenants.own.delivery, actor=CUSTOMER)


def test_customer_cannot_use_the_console_or_read_metrics(tenants):
    app = tenants.app
    token = app.tokens.create("ada", Role.CUSTOMER, tenants=["acme"])[0]
    link, used_link = (app.endpoints("acme").portal_link("/").partition("token=")[2] for _ in range(2))
    session = app.tokens._sign_in(used_link, source="portal")
    browser = TestClient(Console(app), headers=SAME_ORIGIN, follow_redirects=False)
    for secret in (token, link, session):
        assert browser.post("/sign-in", data={"token": secret}).status_code == 401
        assert browser.get("/metrics", headers={"authorization": f"Bearer {secret}"}).status_code in (401, 403)
        with pytest.raises(Unauthenticated):
            app.tokens.authenticate(secret, source="console")
    for secret in (link, session):
        ApiUser(Api(app), secret).get("/endpoints", 401)
    mounted = TestClient(Console(app, resolve_actor=lambda request: CUSTOMER), headers=SAME_ORIGIN)
    for method, paths in (("GET", [*PAGES, "/metrics"]), ("POST", ACTIONS)):
        for path in paths:
            response = mounted.request(method, path.replace("{", "").replace("}", ""), data={"reason": "testing"})
            assert response.status_code in (401, 403), path


@pytest.mark.full_except("token")
@pytest.mark.parametrize("interface", ["library", "token"])
def test_publishing_and_the_audit_log_do_not_reach_another_tenants_endpoint(tenants, interface):
    backend, _ = tenants.backend(interface, Actor("ada", Role.ADMIN, tenants=ACME))
    other = tenants.others[0]
    tenants.app.endpoints("zenith").erase_payload(other.event)
    before = tenants.snapshot()
    for destination in (other.endpoint, other.name):
        with pytest.raises(NotFound):
            backend.publish("order.paid", {}, event_id="new", tenant="acme", destination=destination)
    for target in (other.endpoint, other.event):
        with pytest.raises(NotFound):
            tenants.app.audit.list(AuditFilter(target=target), actor=Actor("ada", Role.ADMIN, tenants=ACME))
    assert tenants.snapshot() == before
