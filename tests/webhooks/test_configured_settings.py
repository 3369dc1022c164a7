"""The library uses the webhook settings of the ``redrive`` command."""

import sys
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest
from tests.support.cli_rig import ok
from tests.support.portal_rig import Visitor, errors
from tests.support.scripted_server import ReadRequest, ScriptedServer, Tunnel

from redrive import DestinationSettings, InvalidInput, Redrive

pytestmark = [pytest.mark.slow, pytest.mark.configured, pytest.mark.parametrize("saas", ["sqlite"], indirect=True)]
FILE = Path("redrive.toml")
LOOPBACK = 'endpoint_allowed_private = ["127.0.0.0/8"]'


@pytest.fixture
def create_app(saas, tmp_path, monkeypatch):
    """Return a function that creates an application whose webhook settings are all in the file."""
    monkeypatch.chdir(tmp_path)

    def create(line=""):
        FILE.write_text(f"""
            allowed_private = ["127.0.0.0/8"]
            allowed_ports = [{saas.hooks.port}]
            allow_http = true
            endpoint_allowed_ports = [{saas.hooks.port}]
            endpoint_allow_http = true
            secret_keys = ["env:REDRIVE_SECRET_KEY"]
            signature_formats.legacy.header = "X-Legacy"
            endpoint_template.signatures = ["legacy"]
            {line}
        """)
        return stack.enter_context(Redrive(saas.url, environment=saas.app.environment))

    with ExitStack() as stack:
        yield create


def test_library_uses_the_configured_proxy_addresses_and_signature(saas, create_app):
    with ScriptedServer([ReadRequest(), Tunnel()]) as proxy:
        app = create_app(f'{LOOPBACK}\nproxy = "127.0.0.1:{proxy.port}"')
        endpoint = app.endpoints("acme").create(saas.hooks.url("/"))
        assert app.destinations.test(endpoint.id, tenant="acme").delivered
    [(_, headers, _)] = saas.hooks.seen
    assert proxy.connections == 1
    assert "x-legacy" in map(str.lower, headers)


@pytest.mark.parametrize(("rule", "faulty_fields"), [(LOOPBACK, []), ("", ["url"])])
def test_portal_follows_the_address_rules(saas, create_app, rule, faulty_fields):
    assert list(errors(Visitor(create_app(rule)).post("/endpoints/new", url=saas.hooks.url("/")))) == faulty_fields


def test_command_with_another_file_inherits_nothing_from_the_default_file(saas, create_app, monkeypatch):
    app = create_app(LOOPBACK)
    app.endpoints("acme").create(saas.hooks.url("/"))
    monkeypatch.setitem(sys.modules, "hosted_shop", SimpleNamespace(app=app))
    monkeypatch.syspath_prepend(Path.cwd())
    Path("other.toml").write_text("endpoint_template.max_endpoints = 3")
    ok("--config", "other.toml", "--app", "hosted_shop:app", "destination", "list")
    assert (app.endpoint_template.max_endpoints, "legacy" in app._schemes) == (3, False)
    with pytest.raises(InvalidInput):
        app.destinations.add("orders", DestinationSettings(saas.hooks.url("/"), allow_http=True))
