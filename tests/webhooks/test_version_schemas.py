"""Schemas for single versions of an event type."""

import contextlib
import json

import pytest
from tests.support.cli_rig import run

from redrive import Conflict, InvalidInput
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.errors import PayloadInvalid

pytestmark = [pytest.mark.slow, pytest.mark.promise("publish-schema")]
on_sqlite = pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
OLD, NEW = {"required": ["amount"]}, {"required": ["total"]}


def test_each_version_is_checked_against_its_own_schema_or_else_the_types(saas):
    def publish(field, version):
        return saas.app.publish(
            "order.paid", {field: 1}, event_id=(field, str(version)), tenant="acme", version=version
        )

    saas.acme.create(saas.hooks.url("/"))
    saas.app.destinations.set_schema("order.paid", OLD)
    saas.app.destinations.set_schema("order.paid", NEW, version=2)
    valid = [publish("amount", None), publish("amount", 1), publish("total", 2)]
    for field, version in (("total", None), ("total", 1), ("amount", 2)):
        publish(field, version)
    saas.work()
    assert sorted(saas.received()) == sorted(publication.deliveries[0] for publication in valid)


@on_sqlite
def test_check_schemas_uses_the_versions_schema_until_it_is_removed(saas):
    saas.app.destinations.set_schema("order.paid", NEW, version=2)
    with saas.application(check_schemas=True) as app:
        app.publish("order.paid", {}, event_id=1, version=1)
        with pytest.raises(PayloadInvalid):
            app.publish("order.paid", {}, event_id=2, version=2)
    saas.app.destinations.set_schema("order.paid", None, version=2)
    with saas.application(check_schemas=True) as app:
        assert app.publish("order.paid", {}, event_id=2, version=2).created


@on_sqlite
def test_client_keeps_versions_apart_from_the_types_schema(saas):
    with (
        contextlib.closing(AsgiServer(Api(saas.app), "127.0.0.1", 0, only=True)) as server,
        Client(server.address, saas.app.tokens.create("ada", Role.ADMIN)[0]) as client,
    ):
        destinations = client.destinations
        destinations.set_schema("order.paid", OLD)
        destinations.set_schema("order.paid", NEW, version=2, current=None)
        assert (destinations.schemas(), destinations.version_schemas()) == (
            {"order.paid": OLD},
            {("order.paid", 2): NEW},
        )
        with pytest.raises(Conflict):
            destinations.set_schema("order.paid", {}, version=2, current=OLD)
        with pytest.raises(InvalidInput):
            destinations.set_schema("order.paid", {}, version=0)
        destinations.set_schema("order.paid", None, version=2)
        assert (destinations.schemas(), destinations.version_schemas()) == ({"order.paid": OLD}, {})


@on_sqlite
def test_commands_set_list_and_remove_a_versions_schema(saas):
    def schema(*arguments):
        return run("destination", "schema", *arguments, "--ledger", saas.url, "-o", "json")

    schema("set", "order.paid", "{}", "--payload-version", "2")
    assert json.loads(schema("list").out)["items"] == [{"event_type": "order.paid", "schema": {}, "version": 2}]
    assert [schema("remove", "order.paid", *option).code == 0 for option in ((), ("--payload-version", "2"))] == [
        False,
        True,
    ]
    assert saas.app.destinations.version_schemas() == {}
