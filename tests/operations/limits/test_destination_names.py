"""Pauses and limits that name a destination, from the library and the client."""

import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.cli_rig import ok
from tests.support.console_rig import HOUR, ConsoleRig, console_rig
from tests.support.policies import full_policy

from redrive import Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.limits import Gate, GateKind, Limit, LiteralGate
from redrive.errors import InvalidInput, NotFound
from redrive.operations.limits.service import Limits

pytestmark = [pytest.mark.promise("gates-by-name"), pytest.mark.slow]
BILLING = Gate(GateKind.DESTINATION, "billing")
Backend = Redrive | Client


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.full)])
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    location = tmp_path / "ledger.db" if request.param == "sqlite" else request.getfixturevalue("database")
    with console_rig(location) as instance:
        yield instance


@pytest.fixture(params=["library", "client"])
def backend(request: pytest.FixtureRequest, rig: ConsoleRig) -> Iterator[Backend]:
    if request.param == "library":
        yield rig.app
        return
    server = AsgiServer(Api(rig.app), "127.0.0.1", 0, only=True)
    with Client(server.address, rig.token("ada")) as client:
        yield client
    server.close()


def restrict(backend: Backend, **options: Any) -> set[str]:
    """Pause and limit a scope as the commands do, and return the names under which that was stored."""
    options = {"destination": "billing", **options}
    (scope,) = backend.operations.naming.resolve(new_limit=True, **options).scopes
    return {backend.pause(reason="x", **options).name, backend.limits.set(scope.gate, rate="1/h", burst=1).name}


def lift(backend: Backend) -> None:
    backend.resume(destination="billing", reason="x")
    backend.limits.clear(BILLING)


def add_job(rig: ConsoleRig) -> None:
    rig.app.enqueue(
        "job", {}, key="1", destination="billing", allow_unknown=True, policy=full_policy(max_attempts=1, max_age=HOUR)
    )


def test_name_selects_the_default_tenants_webhooks_and_no_customers(rig: ConsoleRig, backend: Backend) -> None:
    for tenant in ("default", "acme"):
        rig.destination("billing", tenant)
    restrict(backend)
    rig.publish(3, "default")
    rig.publish(4, "acme")
    assert rig.work() == 4
    assert backend.preview_resume(destination="billing").in_doubt is not None
    backend.resume(destination="billing", reason="x")
    assert rig.work() == 1
    backend.limits.clear(BILLING)
    assert rig.work() == 2


def test_customers_cannot_capture_or_block_the_name_of_a_job_destination(rig: ConsoleRig, backend: Backend) -> None:
    add_job(rig)
    for tenant in ("acme", "zenith"):
        restrict(backend, destination=rig.destination("billing", tenant))
        assert (restrict(backend), rig.work()) == ({"billing"}, 0)
        lift(backend)
        with pytest.raises(NotFound):
            lift(backend)
    assert (rig.work(), len(backend.limits.list())) == (1, 2)


def test_name_of_several_customers_endpoints_is_rejected(rig: ConsoleRig, backend: Backend) -> None:
    for tenant in ("acme", "zenith"):
        rig.destination("billing", tenant)
    with pytest.raises((InvalidInput, NotFound)):
        restrict(backend)
    assert backend.limits.list() == []


def test_limits_ask_for_the_id_of_a_customers_endpoint(rig: ConsoleRig, backend: Backend) -> None:
    endpoint = rig.destination("billing", "acme")
    limits = backend.limits
    for operation in (limits.clear, limits.unblock):
        with pytest.raises(NotFound, match=endpoint):
            operation(BILLING, reason="x")
    with pytest.raises(NotFound, match=endpoint):
        limits.set(BILLING, rate="1/h")


def test_restrictions_under_the_name_itself_can_be_set_and_lifted(rig: ConsoleRig, backend: Backend) -> None:
    for tenant in ("acme", "zenith", "default"):
        rig.destination("billing", tenant)
        assert restrict(backend, as_is=True) == {"billing"}
        lift(backend)
        assert backend.limits.list() == []


def test_limit_stored_under_the_name_does_not_divert_a_pause(rig: ConsoleRig, backend: Backend) -> None:
    rig.app.limits.set(LiteralGate(*BILLING), rate="1/h")
    rig.destination("billing", "acme")
    with pytest.raises(NotFound):
        restrict(backend)
    own_webhook = rig.destination("billing", "default")
    assert restrict(backend) == {own_webhook}


def test_job_destination_keeps_its_configured_limit_beside_an_endpoint(rig: ConsoleRig) -> None:
    add_job(rig)
    rig.destination("billing", "acme")
    Limits(rig.app.ledger, {BILLING: Limit(concurrency=1)}).apply()
    assert BILLING in [view.gate for view in rig.app.limits.list()]


def test_cli_prefers_jobs_to_a_customers_endpoint_and_prints_an_exact_undo(rig: ConsoleRig) -> None:
    add_job(rig)
    endpoint = rig.destination("billing", "acme")
    env = {"REDRIVE_LEDGER": rig.desk.url, "REDRIVE_ENVIRONMENT": "test"}
    for options, name in (((), "billing"), (("--tenant", "acme"), endpoint)):
        notes = ok("pause", "--destination", "billing", *options, "--reason", "x", env=env).err
        assert [view.name for view in rig.app.limits.list()] == [name]
        ok(*shlex.split(notes.partition("Undo with: redrive")[2]), env=env)
