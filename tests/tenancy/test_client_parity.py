"""The client has the library's signatures, and gives the same results and errors."""

import inspect
import json
import random
import re
from types import SimpleNamespace

import pytest
from tests.support.world import anonymous
from tests.support.world import world as open_world
from tests.tenancy.cases import OPERATIONS, attempt, cases, find

from redrive import Redrive
from redrive.client import Client
from redrive.domain.actor import Actor, Role

pytestmark = pytest.mark.promise("client-as-library")
LOCAL_ONLY = {
    "insight.describe_blocks",
    *("audit.checkpoint", "audit.export", "audit.recent_activity", "audit.verify", "limits.apply"),
    *("operations.has_result", "operations.find_by_key", "operations.payload_size", "operations.policy"),
    *("operations.purge", "operations.repair_clock", "operations.verify", "releases.canary", "releases.list_running"),
    *("sweeps.explain", "sweeps.export", "sweeps.install", "sweeps.receipts", "sweeps.suggest"),
    *("sweeps.install_sql", "sweeps.uninstall", "sweeps.uninstall_sql"),
    *("adopt_ledger", "declare_original", "rename_environment"),
    *("tokens.create", "tokens.list", "tokens.revoke", "destinations.rekey"),
}
"""Operations that need direct database access."""


def omitted(record):
    """Return the fields that the API omits, and those with measured times."""
    return {"number", "credentials", "duration_us", "took_us", *(["numbers", "deliveries"] * ("numbers" in record))}


def parameters(function):
    return [
        (name, parameter.kind, None if name == "actor" else parameter.default)
        for name, parameter in inspect.signature(function).parameters.items()
    ]


def test_the_client_has_every_operation_with_the_same_parameters(tmp_path):
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        client = Client("http://127.0.0.1", "token")
        assert {name for name in OPERATIONS if find(client, name) is None} == LOCAL_ONLY
        for name in OPERATIONS.keys() - LOCAL_ONLY:
            assert parameters(find(client, name)) == parameters(find(app, name)), name


def differs_on_purpose(name, arguments, actor):
    """Return whether the manual lists this call as a difference between the client and the library."""
    is_named = re.search(r"Filter\(.*destination='acme-hooks'", repr(arguments))  # the library's filters take the ID
    return (name == "audit.list" and not actor.is_unrestricted) or is_named


def comparable(world, error, output):
    """Remove the values that differ between two ledgers with the same history."""
    if error is not None:
        return next(kind for kind in type(error).__mro__ if kind.__module__ == "redrive.errors")
    output = anonymous(anonymous(output, world.own), world.other).replace(world.settings.url.removesuffix("/hooks"), "")
    output = re.sub(r"\b[a-z]{3}_[0-9a-z]{26}(\.[0-9a-f]{16})?\b|\b[0-9a-f]{12,64}\b", "0", output)
    return json.loads(output, object_hook=lambda record: {key: record[key] for key in record.keys() - omitted(record)})


@pytest.mark.parametrize("tenants", [None, ["acme"]], ids=["unrestricted", "restricted"])
def test_the_client_gives_the_same_results_as_the_library(tmp_path_factory, monkeypatch, tenants):
    def populated():
        """Open a ledger whose destinations get the same IDs each time, because some lists are sorted by them."""
        ids = SimpleNamespace(token_bytes=random.Random(1).randbytes)
        monkeypatch.setattr("redrive.webhooks.saving.secrets", ids)
        folder = tmp_path_factory.mktemp("ledger")
        return open_world(folder / "ledger.db", folder)

    actor, differences = Actor("ada", Role.ADMIN, "api", tenants and frozenset(tenants)), []
    with populated() as world, populated() as twin:
        client, _ = world.client(tenants=tenants), twin.client(tenants=tenants)
        library_cases = cases(twin, twin.own)
        for name, calls in cases(world, world.own).items():
            for remote_arguments, arguments in zip(calls, library_cases[name], strict=True):
                if name in LOCAL_ONLY or differs_on_purpose(name, arguments, actor):
                    continue
                remote = comparable(world, *attempt(find(client, name), remote_arguments))
                local = comparable(twin, *attempt(find(twin.app, name), {**arguments, "actor": actor}))
                if remote != local:
                    differences.append((name, remote, local, arguments))
    assert not differences, "\n".join(map(str, differences))
