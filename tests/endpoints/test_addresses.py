"""Customers' endpoints have their own address rules, and cannot call an internal destination."""

import asyncio
import socket
from dataclasses import replace
from pathlib import Path

import pytest
from tests.support.api_rig import ApiUser
from tests.support.cli_rig import ok, receiver, run
from tests.support.endpoints_rig import CUSTOMER, KEY
from tests.support.portal_rig import Visitor, errors

from redrive import AddressPolicy, DestinationSettings, Redrive
from redrive.api import Api
from redrive.config.settings import load
from redrive.domain.actor import Role
from redrive.errors import ForbiddenAddress
from redrive.testing import Sandbox
from redrive.webhooks import endpoint_addresses
from redrive.webhooks.catalog import DestinationCache
from redrive.webhooks.compiled import PER_REQUEST_HEADERS
from redrive.webhooks.observation import Fault
from redrive.webhooks.sender import dial, resolver
from redrive.webhooks.sender.sender import Sender

pytestmark = [pytest.mark.slow, pytest.mark.promise("endpoint-addresses")]

on_sqlite = pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
PRIVATE_SETTINGS = 'allow_http = true\nallowed_private = ["127.0.0.1/32"]\nallowed_ports = [3000]\n'
PUBLIC = "93.184.216.34"
RANGES = ["127.0.0.0/8", "::/64", "10.0.0.0/8"]


@pytest.fixture(autouse=True)
def names(monkeypatch):
    """Replace DNS with a table."""
    table = dict.fromkeys(("jobs.test", "alias.test", "localhost"), "127.0.0.1") | {"public.test": PUBLIC}

    def lookup(host, port):
        if host.rstrip(".") not in table:
            raise socket.gaierror(socket.EAI_NONAME, host)
        return [table[host.rstrip(".")]]

    for module in (resolver, endpoint_addresses):
        monkeypatch.setattr(module, "system_lookup", lookup)
    return table


@pytest.fixture
def dialled(monkeypatch):
    """Record the sender's connections instead of making them."""
    addresses = set()

    async def refuse(sock, address, port, until):
        addresses.add((address, port))
        raise ConnectionRefusedError

    monkeypatch.setattr(dial, "_connect_socket", refuse)
    return addresses


def allow_ranges(saas, *ports, **options):
    saas.app.address_policy = saas.app.endpoint_address_policy = AddressPolicy.build(RANGES, *ports, **options)


def add_service(saas, url):
    return saas.app.destinations.add("jobs", DestinationSettings(url, ("jobs.**",), allow_http=True), internal=True)


def refusal(call, *arguments, **options):
    with pytest.raises(ForbiddenAddress) as caught:
        call(*arguments, **options, actor=CUSTOMER)
    return caught.value.message, caught.value.hint


def test_endpoints_do_not_inherit_the_rules_of_destinations(saas, dialled, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("redrive.toml").write_text(PRIVATE_SETTINGS)
    settings, private_url = load(environ={}), "http://127.0.0.1:3000/admin"
    saas.app.address_policy = saas.app.endpoint_address_policy = settings.addresses()
    earlier = saas.acme.create(private_url)
    saas.app.endpoint_address_policy = settings.endpoint_addresses()
    for url in (
        private_url,
        "https://127.0.0.1/",
        "https://localhost/",
        "https://public.test:3000/",
        "http://public.test/",
    ):
        refusal(saas.acme.create, url)
    for url in ("https://public.test/", "https://alias.test/"):
        saas.acme.create(url, actor=CUSTOMER)
    saas.publish()
    saas.work()
    monkeypatch.setenv("REDRIVE_SECRET_KEYS", "env:REDRIVE_SECRET_KEY")
    assert run("destination", "test", earlier.id, "--ledger", saas.url, "-o", "json").error["param"] == "url"
    assert dialled == {(PUBLIC, 443)}

    add_service(saas, "http://127.0.0.1:3000/jobs")
    saas.publish("jobs.receipt")
    saas.work()
    assert dialled == {(PUBLIC, 443), ("127.0.0.1", 3000)}


@pytest.mark.parametrize("service", ["127.0.0.1", "jobs.test"])
def test_no_spelling_of_an_internal_address_is_saved_or_called(saas, dialled, service):
    allow_ranges(saas, [3000, 3001], allow_http=True)
    urls = [f"http://{host}:3000/" for host in (service, "localhost", "127.0.0.2", "[::1]", "[::ffff:127.0.0.1]")]
    earlier = [saas.acme.create(url) for url in (*urls, "http://alias.test:3000/")]
    add_service(saas, f"http://{service}:3000/jobs")
    neighbour = saas.acme.create("http://127.0.0.1:3001/")
    saas.acme.create("http://10.0.0.1:3000/")
    for url in urls:
        refusal(saas.acme.create, url)
        refusal(saas.acme.update, neighbour, url=url)
    saas.publish()
    saas.work()
    for endpoint in earlier:
        assert [delivery.status for delivery in saas.acme.deliveries(endpoint).items] == ["failed"]
        assert saas.app.destinations.test(endpoint.id).observation.fault is Fault.FORBIDDEN
    assert dialled == {("127.0.0.1", 3001), ("10.0.0.1", 3000)}


@on_sqlite
def test_refusal_equals_that_of_any_private_address(saas):
    add_service(saas, saas.hooks.url("/jobs"))
    as_internal = refusal(saas.acme.create, saas.hooks.url("/"))
    saas.app.endpoint_address_policy = replace(saas.app.address_policy, allowed_private=())
    assert refusal(saas.acme.create, saas.hooks.url("/")) == as_internal
    assert "internal destination" in as_internal[1]


@on_sqlite
def test_portal_and_api_refuse_an_internal_address(saas):
    url = add_service(saas, saas.hooks.url("/jobs")).settings.url
    assert list(errors(Visitor(saas.app).post("/endpoints/new", url=url))) == ["url"]
    token = saas.app.tokens.create("ada", Role.CUSTOMER, tenants=["acme"])[0]
    ApiUser(Api(saas.app), token).post("/endpoints", 422, url=url)
    assert not saas.acme.list()


def test_open_connection_is_not_reused_after_an_internal_destination_moves_to_it(saas):
    async def scenario(jobs):
        endpoint = saas.acme.create(f"http://alias.test:{saas.hooks.port}/acme")
        policy, sender = saas.app.address_policy, Sender()
        cache = DestinationCache(saas.app.ledger, policy, signing=saas.app._signing, endpoint_policy=policy)

        async def send():
            cache.invalidate()
            template, _ = (await cache.load(endpoint.id)).ready(saas.clock())
            return await sender.send(template.request([b"x"] * (len(PER_REQUEST_HEADERS) + 1), b"{}"))

        try:
            assert ((await send()).status, sender.connections) == (200, 1)
            saas.app.destinations.update("jobs", replace(jobs.settings, url=saas.hooks.url("/jobs")))
            assert (await send()).fault is Fault.FORBIDDEN
            saas.app.destinations.remove("jobs", reason="unused")
            assert (await send()).status == 200
        finally:
            await sender.close()

    with receiver() as service:
        allow_ranges(saas, [saas.hooks.port, service.port], allow_http=True)
        asyncio.run(scenario(add_service(saas, service.url("/jobs"))))


@on_sqlite
def test_private_endpoint_waits_while_the_internal_host_does_not_resolve(saas, names, dialled):
    allow_ranges(saas)
    add_service(saas, "https://unknown.test/")
    for host in ("alias.test", "public.test"):
        saas.acme.create(f"https://{host}/")
    saas.publish()
    saas.work()
    assert dialled == {(PUBLIC, 443)}
    names["unknown.test"] = PUBLIC
    dialled.clear()
    saas.work(after="30m")
    assert dialled == {(PUBLIC, 443), ("127.0.0.1", 443)}


@on_sqlite
def test_flags_give_endpoints_their_own_rules(saas, monkeypatch):
    monkeypatch.setenv("REDRIVE_SECRET_KEYS", "env:REDRIVE_SECRET_KEY")
    command = ("destination", "test", saas.acme.create(saas.hooks.url("/acme")).id, "--ledger", saas.url)
    flags = ("--endpoint-allow-http", "--endpoint-allowed-ports", str(saas.hooks.port))
    assert run(*command, *flags, "--allowed-private", "127.0.0.0/8").code
    assert run(*command, "--allow-http", "--allowed-ports", flags[-1], "--allowed-private", "127.0.0.0/8").code
    ok(*command, *flags, "--endpoint-allowed-private", "127.0.0.0/8")
    assert len(saas.received()) == 1


def test_sandbox_lets_endpoints_reach_its_inbox_and_restores_their_rules():
    app = Redrive(secret_keys=[KEY])
    with Sandbox(app) as sandbox:
        endpoints = app.endpoints("acme")
        endpoint = endpoints.create(sandbox.inbox().url)
        assert app.destinations.test(endpoint.id).outcome.status is not None
    assert app.endpoint_address_policy is None
