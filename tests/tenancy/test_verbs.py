"""No verb of the library or the client shows or changes another tenant's data."""

import pytest
from tests.support.world import NOBODY, anonymous, leaks
from tests.tenancy.cases import attempt

from redrive.domain.actor import Actor, Role
from redrive.domain.identity import attempt_id, from_text, to_text
from redrive.errors import Forbidden, NotFound

pytestmark = pytest.mark.promise("tenant-scope")


def calls(tenant):
    """Return (verb, positional arguments, keyword arguments) for calls that aim at a tenant."""
    first_attempt = to_text("att", attempt_id(from_text("dlv", tenant.dead), 1))
    subjects = {
        "show": [
            *(tenant.dead, first_attempt, tenant.event, tenant.batch, tenant.planned, tenant.failure),
            *(tenant.destination, tenant.destination_name),
        ],
        "recover": [tenant.dead, [tenant.waiting], tenant.failure],
        "resend": [tenant.delivered],
        "pause": [tenant.waiting, tenant.running],
        "resume": [tenant.held, tenant.running],
        "cancel": [tenant.waiting, tenant.dead, [tenant.waiting], tenant.running, tenant.failure],
    }
    by_id = [(verb, [subject], {}) for verb, ids in subjects.items() for subject in ids]
    by_name = [
        (verb, [], {"destination": name, **extra})
        for verb, extra in [("pause", {"replace": True}), ("resume", {"force": True}), ("resend", {})]
        for name in (tenant.destination, tenant.destination_name)
    ]
    return [*by_id, ("correct", [tenant.dead, {}], {"allow_in_doubt": True}), *by_name]


def call(backend, verb, arguments, keywords):
    reason = {} if verb == "show" else {"reason": "testing"}
    return attempt(lambda: getattr(backend, verb)(*arguments, **keywords, **reason), {})


@pytest.mark.parametrize("confinement", ["actor", "tenant", "token", "client-tenant"])
def test_another_tenants_ids_and_names_are_not_found(world_without_sweep, confinement):
    world = world_without_sweep
    backend, confined = {
        "actor": lambda: (world.app, {"actor": Actor("ada", Role.ADMIN, tenants=frozenset({"acme"}))}),
        "tenant": lambda: (world.app, {"tenant": "acme"}),
        "token": lambda: (world.client(tenants=["acme"]), {}),
        "client-tenant": lambda: (world.client(), {"tenant": "acme"}),
    }[confinement]()
    before = world.snapshot(world.other)
    for (verb, arguments, keywords), (_, unknown_ids, unknown_names) in zip(
        calls(world.other), calls(NOBODY), strict=True
    ):
        error, output = call(backend, verb, arguments, keywords | confined)
        assert isinstance(error, NotFound | Forbidden), (verb, arguments, keywords, output)
        assert not leaks(output, world.other, repr((arguments, keywords)))
        if "tenant" not in confined and "att_" not in repr(arguments):
            _, expected = call(backend, verb, unknown_ids, unknown_names | confined)
            assert anonymous(output, world.other) == anonymous(expected, NOBODY)
    for verb, keywords in [("cancel", {}), ("cancel", {"dead": True}), ("recover", {})]:
        for name in (world.other.destination, world.other.destination_name):
            call(backend, verb, [], {"destination": name, **keywords, **confined})
    assert world.snapshot(world.other) == before
