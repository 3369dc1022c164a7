"""A web application's process uses the webhook settings of the ``redrive`` command."""

import sys
from contextlib import closing
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from flask import Flask
from tests.support.cli_rig import ok
from tests.support.portal_rig import Visitor, errors
from tests.support.scripted_server import ReadRequest, ScriptedServer, Tunnel

from redrive import ConfigError, DestinationSettings, InvalidInput
from redrive.api import Api
from redrive.console import Console
from redrive.contrib.flask import FlaskRedrive
from redrive.portal import Portal
from redrive.testing import Sandbox

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("saas", ["sqlite"], indirect=True)]
FILE = Path("redrive.toml")


def init_flask(app):
    FlaskRedrive(app).init_app(Flask("shop"))


@pytest.fixture
def app(saas, tmp_path, monkeypatch):
    """An application whose webhook settings are all in the file."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDRIVE_HOST_APPLICATION_OPTION", "1")
    FILE.write_text(f"""
        allowed_private = ["127.0.0.0/8"]
        allowed_ports = [{saas.hooks.port}]
        allow_http = true
        endpoint_allowed_private = ["127.0.0.0/8"]
        endpoint_allowed_ports = [{saas.hooks.port}]
        endpoint_allow_http = true
        secret_keys = ["env:REDRIVE_SECRET_KEY"]
        signature_formats.legacy.header = "X-Legacy"
        endpoint_template.signatures = ["legacy"]
    """)
    with closing(saas.application(address_policy=None, endpoint_address_policy=None, secret_keys=None)) as app:
        yield app


def test_flask_uses_the_configured_proxy_addresses_and_signature(saas, app):
    with ScriptedServer([ReadRequest(), Tunnel()]) as proxy:
        FILE.write_text(FILE.read_text() + f'proxy = "127.0.0.1:{proxy.port}"')
        init_flask(app)
        endpoint = app.endpoints("acme").create(saas.hooks.url("/"))
        assert app.destinations.test(endpoint.id, tenant="acme").delivered
    [(_, headers, _)] = saas.hooks.seen
    assert proxy.connections == 1
    assert "x-legacy" in map(str.lower, headers)


@pytest.mark.parametrize(("prefix", "faulty_fields"), [("", []), ("#", ["url"])])
def test_portal_follows_the_address_rules(saas, app, prefix, faulty_fields):
    FILE.write_text(FILE.read_text().replace("endpoint_allow", f"{prefix}endpoint_allow"))
    init_flask(app)
    assert list(errors(Visitor(app).post("/endpoints/new", url=saas.hooks.url("/")))) == faulty_fields


OTHER_LEDGERS = ('environment = "other"', 'ledger = "sqlite:///other.db"', 'ledger = "env:UNSET"')


@pytest.mark.parametrize(
    ("mount", "line"),
    [(Console, ""), (Api, ""), (partial(Portal, name="Shop"), ""), *((init_flask, line) for line in OTHER_LEDGERS)],
)
def test_only_the_proxy_applies_to_a_plain_mount_or_another_ledger(saas, app, monkeypatch, mount, line):
    FILE.write_text(FILE.read_text() + line)
    settings = DestinationSettings(saas.hooks.url("/"), allow_http=True)
    with ScriptedServer([ReadRequest(), Tunnel()]) as proxy:
        monkeypatch.setenv("REDRIVE_PROXY", f"127.0.0.1:{proxy.port}")
        mount(app)
        with pytest.raises(InvalidInput):
            app.destinations.add("orders", settings)
        app.address_policy = saas.app.address_policy
        app.destinations.add("orders", settings)
        assert app.destinations.test("orders").delivered
    assert proxy.connections == 1


def test_command_with_another_file_inherits_nothing_from_the_default_file(saas, app, monkeypatch):
    init_flask(app)
    app.endpoints("acme").create(saas.hooks.url("/"))
    monkeypatch.delenv("REDRIVE_HOST_APPLICATION_OPTION")
    monkeypatch.setitem(sys.modules, "hosted_shop", SimpleNamespace(app=app))
    monkeypatch.syspath_prepend(Path.cwd())
    Path("other.toml").write_text("endpoint_template.max_endpoints = 3")
    ok("--config", "other.toml", "--app", "hosted_shop:app", "destination", "list")
    with pytest.raises(InvalidInput):
        app.destinations.add("orders", DestinationSettings(saas.hooks.url("/"), allow_http=True))


def test_invalid_file_stops_requests_but_not_a_sandbox(app):
    FILE.write_text("proxy = 1")
    init_flask(app)
    with pytest.raises(ConfigError):
        app.destinations.test("orders")
    with Sandbox(app) as sandbox:
        sandbox.inbox()
        assert app.destinations.test("inbox-1").delivered


def test_invalid_file_does_not_stop_a_mounted_portal(saas, app):
    FILE.write_text("unknown_setting = 1")
    assert not errors(Visitor(saas.app).post("/endpoints/new", url=saas.hooks.url("/")))
    assert len(saas.app.endpoints("acme").list()) == 1
