"""An internal destination serves every tenant, but only a user of all tenants can see or control it."""

from dataclasses import replace

import pytest

from redrive import DestinationSettings, Forbidden, NotFound
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.operations.limits.scopes import scope_options

pytestmark = pytest.mark.promise("tenant-scope")

SETTINGS = DestinationSettings("https://jobs.example/run", event_types=("jobs.**",))


@pytest.fixture
def world(world_without_sweep):
    world_without_sweep.app.address_policy = None  # allows the public URL below, which no test calls
    return world_without_sweep


@pytest.fixture
def jobs(world):
    return world.app.destinations.add("jobs", SETTINGS, internal=True).destination_id


@pytest.mark.parametrize("tenant", ["acme", "default"])
def test_restricted_admin_can_neither_see_nor_control_it(world, jobs, tenant):
    client, gate = world.client(tenants=[tenant]), Gate(GateKind.DESTINATION, jobs)
    destinations = client.destinations
    assert jobs not in {destination.destination_id for destination in destinations.list()}
    for name in ("jobs", jobs):
        for method, arguments in (
            (destinations.get, {}),
            (destinations.update, {"settings": replace(SETTINGS, url="https://evil.example/")}),
            (destinations.disable, {"reason": "testing"}),
            (destinations.remove, {"reason": "testing"}),
        ):
            with pytest.raises(NotFound):
                method(name, **arguments)
    with pytest.raises(NotFound):
        client.pause(**scope_options(gate), reason="testing")
    with pytest.raises(Forbidden):
        client.limits.set(gate, concurrency=1)
    with pytest.raises(Forbidden):
        client.pause(handler="http/jobs.reset", as_is=True, reason="testing")
    with pytest.raises(Forbidden):
        destinations.add("mine", SETTINGS, internal=True)


def test_restricted_viewer_cannot_list_it_or_probe_other_tenants_names(world, jobs):
    naming = world.client(tenants=[world.own.name]).operations.naming
    assert {key for key in naming.labels() if key.startswith("dst_")} == naming.destinations().keys()
    with pytest.raises(Forbidden):
        naming.resolve(tenant=world.own.name, handler="parse", new_limit=True)


def test_operator_of_all_tenants_can_disable_it_but_not_configure_it(world, jobs):
    destinations, operator = world.app.destinations, Actor("ada", Role.APPROVER)
    for method, arguments in (
        (destinations.add, {"settings": SETTINGS, "internal": True}),
        (destinations.update, {"settings": replace(SETTINGS, event_types=("order.**",))}),
        (destinations.remove, {"reason": "testing"}),
    ):
        with pytest.raises(Forbidden):
            method("jobs", actor=operator, **arguments)
    assert destinations.disable("jobs", reason="deploy", actor=operator) == 0


@pytest.mark.parametrize("limits", [{}, {"event_types": ["jobs.**"]}])
def test_restricted_token_publishes_and_selects_only_its_own_jobs(world, jobs, limits):
    client = world.client(tenants=["acme"], **limits)
    (foreign,) = world.app.publish("jobs.reset", {}, tenant="zenith").deliveries
    (own,) = client.publish(
        "jobs.reset", {"tenant": "zenith"}, event_id=1, tenant="acme", destination="jobs"
    ).deliveries
    assert world.app.operations.show(own).tenant == "acme"
    with pytest.raises(Forbidden):
        client.publish("jobs.reset", {}, event_id=2, tenant="zenith", destination="jobs")
    selection = DeliveryFilter(destination=client.operations.naming.destination_key("jobs"))
    assert [view.id for view in client.operations.search(selection).items] == [own]
    assert client.preview_resend(destination="jobs").tenants in ((), ("acme",))
    assert client.cancel(destination="jobs", reason="testing").cancelled == 1
    assert world.app.operations.show(foreign).disposition == "waiting"


def test_channel_of_the_same_name_does_not_join_two_tenants(world):
    settings = DestinationSettings("https://crm.example/", channels=("project-1",))
    own, foreign = (world.app.destinations.add("crm", settings, tenant=tenant) for tenant in ("acme", "zenith"))
    event = world.client(tenants=["acme"]).publish("task.done", {}, event_id=1, tenant="acme", channels=["project-1"])
    reached = {world.app.operations.show(delivery_id).destination for delivery_id in event.deliveries}
    assert reached == {own.destination_id, world.own.destination}
    assert not world.app.preview_resend(destination=foreign.destination_id, backfill=True).copies
