"""Destination lookups, privileged settings and concurrent updates, through the library and the client."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from threading import Barrier

import pytest

from redrive import Redrive
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind, Limit
from redrive.domain.recovery_rules import RecoveryRules
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound
from redrive.webhooks.settings import SigningSecret

pytestmark = pytest.mark.promise("tenant-scope")


@pytest.fixture
def world(world_without_sweep):
    return world_without_sweep


@pytest.fixture(params=["library", "client"])
def backend(request, world):
    return world.app if request.param == "library" else world.client()


@pytest.mark.parametrize("tenant", ["acme", "default"])
def test_destination_id_of_another_tenant_is_not_found_with_the_tenant_argument(world, backend, tenant):
    destinations, target, before = backend.destinations, world.other.destination, world.snapshot(world.other)
    for method, arguments in (
        (destinations.get, {}),
        (destinations.update, {"settings": replace(world.settings, excerpt=5)}),
        (destinations.rotate_secret, {"ref": "env:TENANCY_TEST_SECRET", "overlap_us": 1_000_000}),
        (destinations.test, {}),
        (destinations.disable, {"reason": "testing"}),
        (destinations.enable, {}),
        (destinations.preview_removal, {}),
        (destinations.remove, {"reason": "testing"}),
    ):
        with pytest.raises(NotFound):
            method(target, tenant=tenant, **arguments)
    with pytest.raises(NotFound):
        backend.cancel((world.other.dead,), tenant=tenant, dead=True, reason="testing")
    assert world.snapshot(world.other) == before
    assert destinations.get(target).tenant == "zenith"


def test_destination_named_like_another_tenants_id_resolves_within_its_own_tenant(world, backend):
    target, before = world.other.destination, world.snapshot(world.other)
    namesake = backend.destinations.add(target, world.settings, tenant="acme")
    assert backend.destinations.get(target, tenant="acme").destination_id == namesake.destination_id
    assert backend.destinations.get(target).tenant == "zenith"
    backend.destinations.disable(target, tenant="acme", reason="testing")
    assert world.snapshot(world.other) == before
    world.app.limits.clear(Gate(GateKind.DESTINATION, target))
    world.app._configured_limits = {Gate(GateKind.DESTINATION, target): Limit(concurrency=3)}
    world.app.limits.apply()
    assert [view.name for view in world.app.limits.list() if view.concurrency == 3] == [target]


@pytest.mark.parametrize(
    "change",
    [
        {"headers": (("X-Key", "env:HOME"),)},
        {"headers": (("X-Key", "file:/etc/hostname"),)},
        {"secrets": (SigningSecret("env:TENANCY_TEST_SECRET"),)},
        {"ca_file": "/etc/hostname"},
        {"credential_scope": "shared"},
    ],
)
def test_only_an_unrestricted_admin_sets_privileged_settings(world, backend, change):
    settings, before = replace(world.settings, **change), world.snapshot(world.own)
    for actor in (Actor("ada", Role.ADMIN, tenants=frozenset({"acme"})), Actor("ada", Role.APPROVER)):
        with pytest.raises(Forbidden):
            backend.destinations.update(world.own.destination, settings, actor=actor)
        with pytest.raises(Forbidden):
            backend.destinations.add("new", replace(settings, allow_http=False), tenant="acme", actor=actor)
        with pytest.raises(Forbidden):
            backend.destinations.rotate_secret(world.own.destination, "env:OTHER", overlap_us=1_000_000, actor=actor)
    assert world.snapshot(world.own) == before


def test_a_masked_url_is_never_stored(world, backend):
    masked = world.client().destinations.get(world.own.destination).settings
    with pytest.raises(InvalidInput):
        backend.destinations.add("copy", masked, tenant="acme")
    backend.destinations.update(world.own.destination, replace(masked, excerpt=5), current=masked)
    assert world.app.destinations.get(world.own.destination).settings == replace(world.settings, excerpt=5)


def test_stale_update_conflicts_when_only_the_masked_url_path_has_changed(world, backend):
    current = backend.destinations.get(world.own.destination).settings
    world.app.destinations.update(world.own.destination, replace(world.settings, url=f"{world.settings.url}/v2"))
    with pytest.raises(Conflict):
        backend.destinations.update(world.own.destination, replace(current, excerpt=5), current=current)


def test_partial_update_keeps_omitted_settings_and_fields(world, backend):
    destinations, target = backend.destinations, world.own.destination
    destinations.update(target, {"excerpt": 5, "timeouts": {"dns": 2}, "policy": {"max_age": "3d"}})
    destinations.update(target, {"excerpt": None, "timeouts": {"total": 9}, "policy": {"max_attempts": 7}})
    for invalid in ({"url": None}, {"excerp": 1}, {"policy": {"max_age": 60}}, {"policy": {"attempts": 1}}):
        with pytest.raises(InvalidInput):
            destinations.update(target, invalid)
    assert world.app.destinations.get(target).settings == replace(
        world.settings,
        timeouts=replace(world.settings.timeouts, dns=2, total=9),
        policy=replace(world.settings.policy, max_age="3d", max_attempts=7),
    )


def test_api_client_can_set_a_destinations_boolean_retry_option_back_to_false(world):
    for value in (True, False):
        policy = replace(world.settings.policy, count_throttled=value)
        world.client().destinations.update(world.own.destination, replace(world.settings, policy=policy))
        assert world.app.destinations.get(world.own.destination).settings.policy == policy


def test_client_returns_the_servers_replay_rules_and_rejects_stale_updates(world):
    rules = {"proof_for": ["permanent"], "good_for": "5m", "operator": {"deliveries": 7, "rate": "2/s"}}
    world.app._recovery = RecoveryRules.parse(rules)
    client, gate = world.client(), Gate(GateKind.TENANT, "acme")
    assert client.plans.rules() == world.app._recovery
    for call in (
        lambda: client.plans.set_approval_threshold(1, reason="testing", seen=RecoveryRules(approve_over=2)),
        lambda: client.limits.set(gate, rate="1/s", seen=Limit(concurrency=2)),
        lambda: client.destinations.set_schema("order.paid", {}, current={"type": "object"}),
    ):
        with pytest.raises(Conflict):
            call()


def concurrently(world, call):
    """Run ``call(app, number)`` in two applications at once. Return the number of calls without a conflict."""
    barrier = Barrier(2)

    def run(app, number):
        barrier.wait()
        try:
            call(app, number)
        except Conflict:
            return 0
        return 1

    second = Redrive(world.url, environment="test", address_policy=world.app.address_policy)
    with second, ThreadPoolExecutor(2) as pool:
        second.destinations.list()  # connect before the race
        return sum(pool.map(run, (world.app, second), range(2)))


def test_concurrent_updates_are_not_lost(any_world):
    app, target = any_world.app, any_world.own.destination
    for round_number in range(3):
        refs = [f"env:TENANCY_{round_number}_{number}" for number in range(2)]
        schema, rules = app.destinations.schemas().get("order.paid"), app.plans.rules()

        def rotate(app, number, refs=refs):
            app.destinations.rotate_secret(target, refs[number], overlap_us=10**15)

        def set_schema(app, number, refs=refs, schema=schema):
            app.destinations.set_schema("order.paid", {"title": refs[number]}, current=schema)

        def set_threshold(app, number, rules=rules):
            app.plans.set_approval_threshold(rules.approve_over + number + 1, reason="testing", seen=rules)

        assert [concurrently(any_world, call) for call in (rotate, set_schema, set_threshold)] == [2, 1, 1]
        assert set(refs) <= {secret.ref for secret in app.destinations.get(target).settings.secrets}


def test_masked_url_is_accepted_only_unchanged_and_for_its_own_destination(world):
    destinations = world.client().destinations
    own_settings, other_settings = (
        destinations.get(tenant.destination).settings for tenant in (world.own, world.other)
    )
    for url in (other_settings.url, f"{own_settings.url}?version=2", f"{own_settings.url}/orders"):
        with pytest.raises(InvalidInput):
            destinations.update("acme-hooks", replace(own_settings, url=url), tenant="acme")
    destinations.update("acme-hooks", replace(own_settings, excerpt=5), tenant="acme")
    assert world.app.destinations.get(world.own.destination).settings.url == world.settings.url


def test_a_token_with_several_tenants_can_publish_to_the_default_tenant(world):
    world.app.destinations.add("hooks", world.settings)
    publication = world.client(tenants=["acme", "default"]).publish("order.paid", {}, event_id="new")
    assert [world.app.operations.show(delivery).tenant for delivery in publication.deliveries] == ["default"]


def test_a_string_is_not_accepted_as_a_collection_of_tenants(world):
    with pytest.raises(InvalidInput):
        Actor("ada", Role.VIEWER, tenants="acme-eu")
    with pytest.raises(InvalidInput):
        world.app.tokens.create("ada", Role.VIEWER, tenants="acme")
