"""No operation shows or changes another tenant's data through the library, the client or the API."""

import inspect

import pytest
from tests.support.world import NOBODY, anonymous, leaks
from tests.tenancy.cases import OPERATIONS, attempt, cases, find

from redrive.access.declaration import AccessPartition
from redrive.api.derived import SERVICES
from redrive.api.route import ApiRoute
from redrive.api.router import routes
from redrive.domain.actor import Actor, Role
from redrive.errors import Forbidden, NotFound

pytestmark = pytest.mark.promise("tenant-scope")
RESTRICTED = Actor("ada", Role.ADMIN, tenants=frozenset({"acme"}))
SEVERAL = Actor("ada", Role.ADMIN, tenants=frozenset({"acme", "default"}))
SELECTED = Actor("ada", Role.ADMIN).within("acme")
INTERNAL = {
    "sweeps": "policy",
    "tokens": "authenticate",
}
"""Public methods that only redrive itself calls, on behalf of no user."""


def test_every_public_method_has_declared_access_rules_and_a_test_case(world):
    methods = {
        f"{attribute}.{name}"
        for attribute, service in SERVICES.items()
        for name, member in vars(service).items()
        if attribute
        and inspect.isfunction(member)
        and name == member.__name__
        and name[0] != "_"
        and name not in INTERNAL.get(attribute, "").split()
    }
    assert methods == {name for name in OPERATIONS if "." in name}
    assert OPERATIONS.keys() == cases(world, world.other).keys()
    assert all(cases(world, world.other).values())


def check_isolation(world, backend, actor):
    """Aim every operation at the other tenant, and then at a tenant that does not exist."""
    before, problems = world.snapshot(world.other), []
    unknown = cases(world, NOBODY)
    for name, calls in cases(world, world.other).items():
        method, is_ledger_wide = find(backend, name), OPERATIONS[name].partition is AccessPartition.NONE
        if method is None or (is_ledger_wide and actor is SELECTED):
            continue
        for arguments, unknown_arguments in zip(calls, unknown[name], strict=True):
            error, output = attempt(method, {**arguments, "actor": actor})
            if leaked := leaks(output, world.other, repr(arguments)):
                problems.append((name, arguments, "shows", leaked))
            if is_ledger_wide and not isinstance(error, Forbidden):
                problems.append((name, arguments, "is not refused"))
            if repr(arguments) != repr(unknown_arguments) and actor is not SELECTED:
                expected = anonymous(attempt(method, {**unknown_arguments, "actor": actor})[1], NOBODY)
                if anonymous(output, world.other) != expected:
                    problems.append((name, arguments, "reveals that it exists", output, expected))
    assert not problems, "\n".join(map(str, problems))
    assert world.snapshot(world.other) == before


@pytest.mark.full_except("sqlite", "postgres-restricted")
@pytest.mark.parametrize("actor", [RESTRICTED, SEVERAL, SELECTED], ids=["restricted", "several", "selected"])
def test_python_api_confines_a_restricted_user_to_the_data_they_may_access(any_world, actor):
    check_isolation(any_world, any_world.app, actor)


def test_http_api_confines_a_single_tenant_token_to_that_tenants_data(world, monkeypatch):
    served = set()
    parser = ApiRoute.parser.func
    monkeypatch.setattr(ApiRoute, "parser", property(lambda row: served.add(row.name) or parser(row)))
    check_isolation(world, world.client(tenants=["acme"]), "")
    tested_elsewhere = {
        "publish_events",
        "enqueue_jobs",
        *(route.name for route in routes() if route.path.startswith("/endpoints")),
    }
    tested_elsewhere |= {"create_batch", "add_batch_members", "cancel_by_key"}
    assert {row.name for row in routes() if row.allows_tenant_scope} - served == tested_elsewhere


@pytest.mark.parametrize("actor", [RESTRICTED, SELECTED], ids=["restricted", "selected"])
def test_http_client_acting_for_a_restricted_user_applies_their_restrictions_despite_an_admin_token(world, actor):
    check_isolation(world, world.client(), actor)


def test_restricted_user_can_call_every_operation_on_their_own_tenant(world):
    unreachable = []
    for name, calls in cases(world, world.own).items():
        actor = SELECTED if name in ("destinations.add", "destinations.rotate_secret") else RESTRICTED
        if OPERATIONS[name].partition is not AccessPartition.NONE:
            errors = [attempt(find(world.app, name), {**arguments, "actor": actor})[0] for arguments in calls]
            if all(isinstance(error, Forbidden | NotFound) for error in errors):
                unreachable.append((name, errors))
    assert unreachable == []


@pytest.mark.promise("roles-in-use-cases")
def test_operations_reject_insufficient_roles_and_users_limited_to_event_types_where_unsupported(world):
    before, accepted = world.snapshot(world.own), []
    for name, calls in cases(world, world.own).items():
        operation = OPERATIONS[name]
        actors = [Actor("ada", role) for role in Role if Role.CUSTOMER < role < operation.role]
        if not operation.link_issuers:
            actors.append(Actor("ada", Role.PORTAL))
        if operation.partition < AccessPartition.EVENT_TYPE:
            actors.append(Actor("ada", Role.ADMIN, event_types=frozenset({"**"})))
        for actor in actors:
            if not isinstance(attempt(find(world.app, name), {**calls[0], "actor": actor})[0], Forbidden):
                accepted.append((name, actor.role))
    assert accepted == []
    assert world.snapshot(world.own) == before


def test_request_cannot_claim_more_access_than_its_token_grants(world):
    client = world.client(Role.VIEWER, tenants=["acme"])
    for actor in (Actor("ada", Role.ADMIN).within("zenith"), Actor("ada", Role.ADMIN, tenants=frozenset({"zenith"}))):
        with pytest.raises(Forbidden):
            client.operations.show(world.other.dead, actor=actor)
    with pytest.raises(Forbidden):
        client.cancel(world.own.waiting, reason="testing", actor=RESTRICTED)
