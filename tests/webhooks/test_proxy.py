"""The application's egress proxy, and a destination's own."""

import asyncio
import os
import socket
import ssl
from base64 import b64encode
from ipaddress import ip_address
from pathlib import Path

import pytest
from tests.support.cli_rig import ok, run
from tests.support.endpoints_rig import add_internal
from tests.support.scripted_server import ReadRequest, ScriptedServer, Send, Tunnel
from tests.support.sender_rig import build_request
from tests.support.services.nginx import _write_certificate

from redrive import AddressPolicy, DestinationSettings
from redrive.client import Client
from redrive.errors import LedgerUnavailable, Unauthenticated
from redrive.webhooks.endpoint_addresses import InternalHosts
from redrive.webhooks.secrets import SecretUnavailable
from redrive.webhooks.sender import dial
from redrive.webhooks.sender.request import HttpEndpoint, Proxy
from redrive.webhooks.sender.resolver import SystemResolver
from redrive.webhooks.sender.sender import Sender

pytestmark = pytest.mark.slow
on_sqlite = pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
TOKEN = b64encode(b"me:hunter2@/:")
UNAUTHORIZED = [ReadRequest(), Send(b"HTTP/1.1 401 No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")]


@pytest.fixture
def proxy():
    with ScriptedServer([ReadRequest(), Tunnel()]) as server:
        yield server


@pytest.fixture
def public_loopback(monkeypatch):
    """Route requests to the test's servers as if their address were public."""
    monkeypatch.setattr(dial, "_PUBLIC_ONLY", AddressPolicy.build(["127.0.0.1/32"]))


@pytest.fixture
def trusted_tls(tmp_path, monkeypatch):
    """A server's TLS context, with a certificate that the API client trusts."""
    certificate, key = tmp_path / "certificate.pem", tmp_path / "key.pem"
    _write_certificate(certificate, key)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context


@pytest.fixture(autouse=True)
def no_proxy_variables(monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


def url_of(proxy):
    return f"http://me:hunter2%40%2F%3A@127.0.0.1:{proxy.port}/"


@on_sqlite
def test_webhooks_endpoints_and_test_requests_use_the_proxy(saas, proxy, caplog):
    caplog.set_level("DEBUG")
    saas.app.configure_webhooks(proxy=url_of(proxy))
    saas.app.destinations.add("orders", DestinationSettings(saas.hooks.url("/orders"), allow_http=True))
    saas.acme.create(saas.hooks.url("/acme"))
    for tenant in ("default", "acme"):
        saas.publish(tenant=tenant)
        saas.work()
    assert saas.app.destinations.test("orders").delivered
    assert len(saas.received()) == 3
    assert [TOKEN in request for request in proxy.requests] == [True] * 3
    visible = f"{caplog.text} {saas.app._signing} {saas.hooks.seen} {list(saas.app.audit.export())}"
    assert "hunter2" not in visible
    assert TOKEN.decode() not in visible


@on_sqlite
@pytest.mark.usefixtures("public_loopback")
def test_alerts_use_the_proxy_and_commands_hide_its_password(saas, proxy, monkeypatch):
    monkeypatch.setenv("REDRIVE_LEDGER", saas.url)
    monkeypatch.setenv("REDRIVE_PROXY", url_of(proxy))
    monkeypatch.setenv("REDRIVE_ALERTS", saas.hooks.url("/alerts"))
    results = [
        ok("check", "--test-alert"),
        ok("config", "-o", "json"),
        run("config", "--proxy", "http://me:hunter2"),
        run("destination", "add", "orders", saas.hooks.url("/"), "--proxy", url_of(proxy)),
    ]
    assert len(saas.received("/alerts")) == proxy.connections == 1
    assert "env:NAME" in results[-1].err
    assert not any("hunter2" in result.out + result.err for result in results)


@on_sqlite
def test_own_proxy_wins_and_a_missing_default_is_never_bypassed(saas, proxy, monkeypatch):
    monkeypatch.setenv("OWN_PROXY", url_of(proxy))
    saas.app.configure_webhooks(proxy="env:UNSET_PROXY")
    for name, own in (("a", "env:OWN_PROXY"), ("b", f"http://127.0.0.1:{proxy.port}/"), ("c", None)):
        saas.app.destinations.add(name, DestinationSettings(saas.hooks.url("/"), allow_http=True, proxy=own))
    assert all(saas.app.destinations.test(name).delivered for name in "ab")
    assert [TOKEN in request for request in proxy.requests] == [True, False]
    for send in (lambda: saas.app.destinations.test("c"), saas.work):
        with pytest.raises(SecretUnavailable, match="UNSET_PROXY"):
            send()


@on_sqlite
def test_private_service_is_reached_directly(saas, proxy):
    saas.app.configure_webhooks(proxy=url_of(proxy), proxy_by_name=True)
    add_internal(saas)
    saas.publish("jobs.send")
    saas.work()
    assert (len(saas.received("/jobs")), proxy.connections) == (1, 0)


@on_sqlite
@pytest.mark.parametrize("by_name", ["true", "false"])
def test_private_alert_receiver_is_reached_directly(saas, proxy, monkeypatch, by_name):
    monkeypatch.setenv("REDRIVE_PROXY", url_of(proxy))
    monkeypatch.setenv("REDRIVE_PROXY_BY_NAME", by_name)
    monkeypatch.setenv("REDRIVE_ALERTS", saas.hooks.url("/alerts"))
    ok("check", "--test-alert", "--ledger", saas.url)
    assert (len(saas.received("/alerts")), proxy.connections) == (1, 0)


@on_sqlite
@pytest.mark.parametrize("variable", ["HTTPS_PROXY", "http_proxy"])
def test_check_reports_an_ignored_proxy_variable(saas, proxy, monkeypatch, variable):
    def proxy_states():
        result = ok("check", "--ledger", saas.url, "-o", "json")
        assert "hunter2" not in result.out + result.err
        return [(row["state"], variable in str(row)) for row in result.json["checks"] if row["check"] == "proxy"]

    assert proxy_states() == []
    monkeypatch.setenv(variable, url_of(proxy))
    assert proxy_states() == [("warning", True)]
    monkeypatch.setenv("REDRIVE_PROXY", f"env:{variable}")
    assert proxy_states() == [("ok", False)]
    monkeypatch.delenv(variable)
    assert proxy_states() == [("warning", True)]


@pytest.mark.parametrize("is_public", [True, False])
def test_client_uses_the_proxy_only_for_a_public_address(proxy, trusted_tls, request, is_public):
    if is_public:
        request.getfixturevalue("public_loopback")
    with (
        ScriptedServer(UNAUTHORIZED, tls=trusted_tls) as api,
        Client(f"https://127.0.0.1:{api.port}", "token", proxy=url_of(proxy)) as client,
        pytest.raises(Unauthenticated),
    ):
        client.operations.dead_letter_counts()
    assert [TOKEN in connect for connect in proxy.requests] == [True] * is_public
    assert [TOKEN in api_request for api_request in api.requests] == [False]


@pytest.mark.usefixtures("public_loopback")
def test_client_lets_the_proxy_forward_plain_http():
    with (
        ScriptedServer(UNAUTHORIZED) as proxy,
        ScriptedServer(UNAUTHORIZED) as api,
        Client(f"http://127.0.0.1:{api.port}", "token", proxy=url_of(proxy)) as client,
        pytest.raises(Unauthenticated),
    ):
        client.operations.dead_letter_counts()
    (forwarded,) = proxy.requests
    assert forwarded.startswith(f"GET http://127.0.0.1:{api.port}/api/v1/".encode())
    assert (TOKEN in forwarded, api.connections) == (True, 0)


@pytest.mark.usefixtures("public_loopback")
def test_client_does_not_retry_an_untrusted_certificate_behind_the_proxy(proxy, trusted_tls, monkeypatch):
    monkeypatch.delenv("SSL_CERT_FILE")
    with (
        ScriptedServer(UNAUTHORIZED, tls=trusted_tls) as api,
        Client(f"https://127.0.0.1:{api.port}", "token", proxy=url_of(proxy)) as client,
        pytest.raises(LedgerUnavailable, match="certificate"),
    ):
        client.operations.dead_letter_counts()
    assert (proxy.connections, api.requests) == (1, [])


@pytest.mark.usefixtures("public_loopback")
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_client_names_an_unreachable_proxy(scheme):
    with socket.socket() as closed, ScriptedServer(UNAUTHORIZED) as api:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        with (
            Client(f"{scheme}://127.0.0.1:{api.port}", "token", patience_s=0, proxy=address) as client,
            pytest.raises(LedgerUnavailable, match=f"proxy http://{address}: Connection refused"),
        ):
            client.operations.dead_letter_counts()


@pytest.mark.usefixtures("public_loopback")
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_client_reports_a_refusing_proxy_or_an_ignored_variable(monkeypatch, scheme):
    refusal = Send(b"HTTP/1.1 407 No\r\nContent-Length: 0\r\n\r\n")
    with ScriptedServer([ReadRequest(), refusal]) as proxy, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"{scheme}://127.0.0.1:{closed.getsockname()[1]}"
        monkeypatch.setenv("HTTPS_PROXY", url_of(proxy))
        for setting, cause in ((None, "HTTPS_PROXY"), ("env:HTTPS_PROXY", " 407 ")):
            with Client(url, "token", patience_s=0, proxy=setting) as client, pytest.raises(LedgerUnavailable) as error:
                client.operations.dead_letter_counts()
            text = f"{error.value.message} {error.value.hint}"
            assert (cause in text, "hunter2" in text) == (True, False)
    assert proxy.connections == 1


@pytest.mark.usefixtures("public_loopback")
@pytest.mark.parametrize(("in_file", "tunnels"), [((), 1), (("ledger",), 1), (("ledger", "proxy"), 1), (("proxy",), 0)])
def test_remote_command_uses_the_proxy_unless_it_is_for_another_ledger(
    proxy, trusted_tls, tmp_path, monkeypatch, in_file, tunnels
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDRIVE_TOKEN", "token")
    with ScriptedServer(UNAUTHORIZED, tls=trusted_tls) as api:
        settings = {"ledger": f"https://127.0.0.1:{api.port}", "proxy": url_of(proxy)}
        Path("redrive.toml").write_text("\n".join(f'{name} = "{settings.pop(name)}"' for name in in_file))
        for name, value in settings.items():
            monkeypatch.setenv(f"REDRIVE_{name.upper()}", value)
        assert run("failures", "-o", "json").error["code"] == Unauthenticated.code
    assert (api.connections, proxy.connections) == (1, tunnels)


@pytest.mark.parametrize(
    ("host", "addresses", "is_requested"),
    [
        ("a.example", ["127.0.0.1"], True),
        ("a.example", [], True),
        ("a.example", ["127.0.0.1", "127.0.0.2"], False),
        ("a.example", ["127.0.0.3"], False),
        *((host, [], False) for host in ("127.0.0.2", "database", "database.internal", "jobs.example")),
    ],
)
def test_connecting_by_name_keeps_the_ssrf_checks(host, addresses, is_requested):
    def lookup(name, port):
        if not addresses:
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return ["127.0.0.3"] if name == "jobs.example" else addresses

    async def send(proxy):
        guard = AddressPolicy.build(["127.0.0.1/32", "127.0.0.3/32"])._judge
        excluded = InternalHosts(frozenset({"jobs.example"}), exempt=frozenset({ip_address("127.0.0.1")}))
        sender = Sender(resolver=SystemResolver(getaddrinfo=lookup))
        endpoint = HttpEndpoint("http", host, proxy.port, guard, proxy=proxy, excluded=excluded)
        await sender.send(build_request(endpoint, b"/", [], b""))
        await sender.close()

    with ScriptedServer([ReadRequest(), Send(b"HTTP/1.1 403 No\r\n\r\n")]) as server:
        asyncio.run(send(Proxy("127.0.0.1", server.port, by_name=True)))
    assert [request.split()[1].decode() for request in server.requests] == [f"{host}:{server.port}"] * is_requested


@on_sqlite
@pytest.mark.parametrize(("status", "remedy"), [(403, "proxy_by_name"), (407, "credentials")])
@pytest.mark.usefixtures("public_loopback")
def test_refusal_by_the_proxy_names_the_remedy(saas, monkeypatch, status, remedy):
    saas.app.destinations.add("orders", DestinationSettings(saas.hooks.url("/"), allow_http=True))
    with ScriptedServer([ReadRequest(), Send(b"HTTP/1.1 %d No\r\n\r\n" % status)]) as proxy:
        settings = {"LEDGER": saas.url, "PROXY": url_of(proxy), "ALERTS": saas.hooks.url("/alerts")}
        settings |= {"ALLOWED_PRIVATE": "127.0.0.0/8", "ALLOWED_PORTS": str(saas.hooks.port), "ALLOW_HTTP": "true"}
        for name, value in settings.items():
            monkeypatch.setenv(f"REDRIVE_{name}", value)
        assert remedy in run("destination", "test", "orders").err
        assert remedy in run("check", "--test-alert").err
