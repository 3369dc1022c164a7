"""The API's pages of a list that grows with the tenants are complete, and each reads only its own rows."""

import contextlib

import psycopg
import pytest
from benchmarks.support import ledger_fill
from tests.support.page_reads import measure

from redrive import DestinationSettings, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind
from redrive.errors import InvalidInput
from redrive.ledger.limits import scope_names
from redrive.operations.replays.preview import Selection

OTHERS = 2_000
URL = "https://example.com/hooks"
OTHER_TENANTS = (
    f"""
    INSERT INTO redrive.destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)
    SELECT 'dst_' || n, 'tenant-' || n, name, url, enabled, settings, created_at, updated_at
    FROM redrive.destination, generate_series(1, {OTHERS}) AS n
    """,
    f"""
    INSERT INTO redrive.gate (kind, name, concurrency, origin)
    SELECT {int(GateKind.TENANT)}, 'tenant-' || n, 5, 'operator' FROM generate_series(1, {OTHERS}) AS n
    """,
)
pytestmark = pytest.mark.slow


@pytest.fixture(params=["sqlite", "postgres"])
def app(request, tmp_path):
    url = request.getfixturevalue("database") if request.param == "postgres" else f"sqlite:///{tmp_path}/ledger.db"
    with Redrive(url) as opened:
        opened.init()
        yield opened


@contextlib.contextmanager
def serve(app, **restriction):
    token, _ = app.tokens.create("ada", Role.ADMIN, **restriction)
    server = AsgiServer(Api(app, rate="1000/s"), "127.0.0.1", 0, only=True)
    with contextlib.closing(server), Client(server.address, token) as client:
        yield client


def read_singly(client, path):
    """Return a list's items, with a request for each."""
    pages = [client._http.get(path, limit=1)]
    while (after := pages[-1]["next"]) is not None:
        pages.append(client._http.get(path, limit=1, after=after))
    return [item for page in pages for item in page["items"]]


def test_pages_of_destinations_have_those_in_scope_in_order(app):
    for tenant in ("a", "a b", "B", "é"):
        for name, event_type in (("crm", "order.paid"), ("gone", "order.paid"), ("mail", "user.new"), ("z", "*")):
            app.destinations.add(name, DestinationSettings(URL, event_types=(event_type,)), tenant=tenant)
        app.destinations.remove("gone", tenant=tenant, reason="unused")
    everything = [(destination.tenant, destination.name) for destination in app.destinations.list()]
    for restriction, expected in (
        ({}, everything),
        ({"tenants": ["a", "é"]}, [pair for pair in everything if pair[0] in ("a", "é")]),
        ({"event_types": ["order.*"]}, [pair for pair in everything if pair[1] != "mail"]),
    ):
        with serve(app, **restriction) as client:
            assert [(item["tenant"], item["name"]) for item in read_singly(client, "/destinations")] == expected


def test_pages_of_limits_have_every_scope_in_order(app):
    for tenant in ("*", "a", "a b", "z"):
        app.limits.set(Gate.for_tenant(tenant), concurrency=5)
        app.limits.set(Gate.for_tenant(tenant, handler="mail"), rate="2/s")
    app.limits.set(Gate(GateKind.HANDLER, "mail"), concurrency=9)
    with serve(app) as client:
        assert client.limits.list() == app.limits.list()
        assert read_singly(client, "/limits") == client._http.get("/limits")["items"]
        for cursor in ("x", "3", "9 a", "3[1]", '3["mail", null]'):
            with pytest.raises(InvalidInput):
                client._http.get("/limits", after=cursor)


def test_labels_of_some_destinations_equal_those_of_all(app):
    for tenant, name in (("a", "crm"), ("b", "crm"), ("c", "crm"), ("a", "mail")):
        app.destinations.add(name, DestinationSettings(URL), tenant=tenant)
    labels = app.operations.naming.labels()
    for name in (*labels, "unknown"):
        found = app.ledger.read_sync(lambda tx, name=name: scope_names.find_labels(tx, None, [name]))
        assert found.get(name) == labels.get(name)


def test_pages_timelines_and_previews_do_not_read_other_tenants_rows(database):
    ledger_fill.prepare(database)
    ledger_fill.fill(database, 1, "bill", dead=True)
    with Redrive(database) as app, serve(app) as client:
        destination = app.destinations.add("crm", DestinationSettings(URL), tenant="acme").destination_id
        event = app.publish("order.paid", {}, event_id=1, tenant="acme").event_id
        dead = app.operations.dead_letters().items[0].delivery
        with psycopg.connect(database) as connection:
            for statement in OTHER_TENANTS:
                connection.execute(statement)
        ledger_fill.settle(database)
        reads = {
            "destinations": lambda: client._http.get("/destinations", limit=5, after="tenant-5 crm dst_5"),
            "limits": lambda: client._http.get("/limits", limit=5, after="3 tenant-5"),
            "audit": app.audit.list,
            "event": lambda: app.history.timeline(event),
            "destination": lambda: app.history.timeline(destination),
            "preview": lambda: app.plans.preview(Selection(deliveries=(dead,))),
        }
        rows = {name: measure("tuples_returned", read) for name, read in reads.items()}
    assert {name: count for name, count in rows.items() if count > OTHERS / 4} == {}
