"""Queue depth limits while a customer's endpoint is disabled."""

import json
import sqlite3
from contextlib import closing

import psycopg
import pytest
from tests.support.endpoints_rig import CUSTOMER

from redrive import DestinationSettings, Event, TooMuchWaiting
from redrive.domain.limits import Gate, GateKind

pytestmark = pytest.mark.slow

WEBHOOKS, ACME = Gate(GateKind.HANDLER, "webhook"), Gate(GateKind.TENANT, "acme")
ROWS_READ = """
SELECT sum(pg_stat_get_xact_tuples_returned(oid))::bigint FROM pg_class
WHERE starts_with(relname, 'delivery_state') OR starts_with(relname, 'destination') OR starts_with(relname, 'managed')
"""


def add_endpoint(saas, path, tenant="acme", event_type="order.*"):
    return saas.app.endpoints(tenant).create(f"http://127.0.0.1:{saas.hooks.port}{path}", event_types=[event_type])


def assert_room_for(saas, count, **options):
    for _ in range(count):
        saas.publish(**options)
    with pytest.raises(TooMuchWaiting):
        saas.publish(**options)


@pytest.mark.promise("admission-disabled-endpoint")
@pytest.mark.parametrize(("gate", "tenant"), [(WEBHOOKS, "zenith"), (ACME, "acme")], ids=["handler", "tenant"])
def test_held_events_use_no_shared_limit(saas, gate, tenant):
    disabled = add_endpoint(saas, "/disabled")
    for sequence in (None, "a", "a"):
        saas.publish(sequence=sequence)
    saas.acme.disable(disabled, actor=CUSTOMER)
    saas.app.limits.set(gate, max_waiting=2)
    for sequence in (None, "a", "a"):
        saas.publish(sequence=sequence)
    add_endpoint(saas, "/healthy", tenant, "order.paid")
    assert_room_for(saas, 2, tenant=tenant, sequence="b")
    assert len(saas.publish("order.held").deliveries) == 1, "a full queue accepts an event that is only held"
    saas.app.limits.set(Gate(GateKind.DESTINATION, disabled.id), max_waiting=7)
    assert_room_for(saas, 0, event_type="order.held")


def test_sequence_held_after_a_410_counts_again_and_keeps_its_order_when_enabled(saas):
    gone = add_endpoint(saas, "/gone")
    add_endpoint(saas, "/healthy", "zenith")
    for _ in range(4):
        saas.publish(sequence="a", on_dead="continue")
    saas.hooks.answers["/gone"] = 410
    saas.work()
    assert saas.acme.get(gone).disabled_reason == "gone"
    saas.app.limits.set(WEBHOOKS, max_waiting=2)
    saas.publish(tenant="zenith")
    saas.hooks.answers["/gone"] = 200
    saas.acme.enable(gone, actor=CUSTOMER)
    assert_room_for(saas, 0, tenant="zenith")
    saas.work(after=5)
    assert [json.loads(body)["order"] for path, _, body in saas.hooks.seen if path == "/gone"] == [1, 2, 3, 4]


def test_events_held_for_a_staff_destination_still_count(saas):
    settings = DestinationSettings(f"https://127.0.0.1:{saas.hooks.port}/", ("order.*",))
    saas.app.destinations.disable(saas.app.destinations.add("crm", settings, tenant="acme").destination_id, reason="x")
    add_endpoint(saas, "/healthy", "zenith")
    saas.app.limits.set(Gate(GateKind.TENANT, "zenith"), max_waiting=1)
    saas.app.limits.set(WEBHOOKS, max_waiting=3)
    saas.publish()
    assert_room_for(saas, 1, tenant="zenith")
    assert_room_for(saas, 1)


def publish_cost(saas):
    """Return the rows that PostgreSQL's SQL API reads, or the instructions that SQLite runs, for one publish."""
    if saas.url.startswith("sqlite"):
        steps = []
        with closing(sqlite3.connect(saas.url.removeprefix("sqlite:///"))) as conn:
            conn.execute("BEGIN IMMEDIATE")
            conn.set_progress_handler(lambda: steps.append(1), 1)
            saas.publish(connection=conn)
        return len(steps)
    with psycopg.connect(saas.url) as conn, conn.transaction(force_rollback=True):
        call = "SELECT decided FROM redrive.publish('order.paid', '0', '0', tenant => 'acme')"
        assert conn.execute(call).fetchone() == ("created",)
        return conn.execute(ROWS_READ).fetchone()[0]


def test_publish_does_not_read_the_held_backlog(saas):
    saas.acme.disable(add_endpoint(saas, "/disabled"))
    add_endpoint(saas, "/healthy", event_type="order.paid")
    for gate in (WEBHOOKS, ACME):
        saas.app.limits.set(gate, max_waiting=5)
    before = publish_cost(saas)
    saas.app.publish_many(Event("order.held", {}, event_id=f"held-{n}", tenant="acme") for n in range(1000))
    assert 0 < publish_cost(saas) < before + 100
