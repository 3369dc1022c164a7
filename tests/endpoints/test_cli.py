"""Operators work with endpoints, signature formats and stored secrets in the CLI and the console."""

import re
import sys
from pathlib import Path

import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import LOCAL, ok, run
from tests.support.console_rig import SAME_ORIGIN
from tests.support.endpoints_rig import KEY, saas_rig

from redrive import DestinationSettings, SigningSecret
from redrive.console import Console
from redrive.domain.actor import Role

pytestmark = pytest.mark.slow

NEW_KEY = "a newer key of 32 characters or more"


@pytest.fixture
def saas(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with saas_rig(f"sqlite:///{tmp_path}/saas.db", monkeypatch) as rig:
        ledger = f'ledger = "{rig.url}"\nenvironment = "{rig.app.environment}"\n'
        addresses = LOCAL.format(port=rig.hooks.port)
        Path("redrive.toml").write_text(ledger + addresses + re.sub("(?m)^allow", "endpoint_allow", addresses))
        yield rig


def configure(line):
    with Path("redrive.toml").open("a") as file:
        file.write(f"{line}\n")


@pytest.fixture
def browser(saas):
    client = TestClient(Console(saas.app), headers=SAME_ORIGIN)
    client.post("/sign-in", data={"token": saas.app.tokens.create("ops", Role.ADMIN)[0]})
    return client


@pytest.mark.promise("customer-role")
def test_customer_token_needs_exactly_one_tenant(saas):
    create = ("token", "create", "--role", "customer", "-o", "json")
    actor = saas.app.tokens.authenticate(ok(*create, "--only", "acme").json["token"])
    assert (actor.role, actor.tenants) == (Role.CUSTOMER, {"acme"})
    for options in ((), ("--only", "a", "--only", "b"), ("--only", "a", "--event-type", "order.*")):
        assert run(*create, *options).code == 2
    assert "all work" not in ok("token", "list").out


def test_rekey_fails_until_every_secret_is_readable(saas, monkeypatch):
    endpoint = saas.acme.create(saas.hooks.url("/acme"), headers={"X-Api-Key": "planted"})
    assert run("ledger", "rekey", "-o", "json").error["param"] == "secret_keys"
    configure('secret_keys = ["env:NEW_KEY", "env:OLD_KEY"]')
    monkeypatch.setenv("NEW_KEY", NEW_KEY)
    failed = run("ledger", "rekey")
    assert (failed.code, "2 secrets cannot be decrypted" in failed.out) == (1, True)
    monkeypatch.setenv("OLD_KEY", KEY)
    result = ok("ledger", "rekey", "--reason", "yearly", "-o", "json").json
    assert (result["encrypted"], result["unreadable"], result["ok"]) == (2, 0, True)
    with saas.application(secret_keys=[NEW_KEY]) as app:
        assert "encrypted" in app.audit.list(limit=1).items[0].did
        assert app.endpoints("acme").reveal_secret(endpoint) == endpoint.secret


def test_commands_use_the_keys_of_the_configured_application(saas, monkeypatch):
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    options = f"{saas.url!r}, environment={saas.app.environment!r}, secret_keys={[NEW_KEY, KEY]!r}"
    Path("keyed_shop.py").write_text(f"from redrive import Redrive\napp = Redrive({options})\n")
    configure('app = "keyed_shop:app"')
    monkeypatch.syspath_prepend(Path.cwd())
    for command in (("destination", "test", endpoint.id), ("ledger", "rekey")):
        ok(*command)
        del sys.modules["keyed_shop"]
    assert "webhook-signature" in saas.hooks.seen[0][1]


def test_destination_commands_set_and_show_signature_formats(saas):
    def stored():
        return saas.app.destinations.get("crm").settings.signatures

    add = ("destination", "add", "crm", saas.hooks.url("/crm"), "--allow-http", "--generate-secret", "crm.secret")
    ok(*add, "--signature", "github", "--signature", "standard")
    ok("destination", "change", "crm", "--max-attempts", "3")
    assert stored() == ("github", "standard")
    assert "github, standard" in ok("show", "crm").out
    ok("destination", "test", "crm")
    assert {"x-hub-signature-256", "webhook-signature"} <= saas.hooks.seen[0][1].keys()
    ok("destination", "change", "crm", "--clear", "signature")
    assert stored() == ("standard",)


def test_cli_publishes_to_one_endpoint_marks_it_and_reports_an_erased_payload(saas):
    _, endpoint = (saas.acme.create(saas.hooks.url("/acme")) for _ in range(2))
    publish = ("publish", "order.paid", "--event-id", "1", "--tenant", "acme", "-o", "json", "--destination")
    assert run(*publish, "unknown").error["code"] == "not_found"
    (delivery_id,) = ok(*publish, endpoint.id).json["deliveries"]
    assert saas.acme.delivery(delivery_id).endpoint_id == endpoint.id
    assert ok("show", endpoint.id, "-o", "json").json["is_endpoint"]
    assert "customer" in ok("show", endpoint.id).out
    assert "customer" in ok("destination", "list", "--tenant", "acme").out
    with saas.application(clock=None) as app:
        app.endpoints("acme").erase_payload("1")
    erased = run("show", delivery_id, "--payload")
    assert (erased.code, erased.out, "erased" in erased.err) == (6, "", True)


def test_console_offers_only_limits_for_an_endpoint_and_reports_an_erased_payload(saas, browser):
    path = f"/destinations/{saas.acme.create(saas.hooks.url('/acme')).id}"
    event = saas.publish()
    saas.work()
    saas.acme.erase_payload(event.event_id)
    page, settings = browser.get(path).text, browser.get(f"{path}/settings").text
    assert "customer-managed" in page
    assert re.findall(f'href="[^"]*{path}/settings([^"]*)"', page) == ["#limits"]
    assert re.findall(f'action="[^"]*{path}/([^"]*)"', settings) == ["limits"]
    refused = browser.post(f"{path}/secret", data={"secret": "env:SECRET", "reason": "testing"})
    assert (refused.status_code, 'role="alert"' in refused.text) == (409, True)
    delivery_path = f"/deliveries/{event.deliveries[0]}"
    assert "Erased at" in browser.get(delivery_path).text
    assert f"{delivery_path}/payload" not in browser.get(delivery_path).text
    assert "payload was erased" in browser.post(f"{delivery_path}/payload", data={"": ""}).text


def test_console_shows_signature_formats_and_keeps_them_when_it_saves(saas, browser):
    secrets = (SigningSecret("env:CRM_SECRET"),)
    settings = DestinationSettings(saas.hooks.url("/crm"), secrets=secrets, allow_http=True, signatures=("stripe",))
    path = f"/destinations/{saas.app.destinations.add('crm', settings).destination_id}"
    assert all("<code>stripe</code>" in browser.get(page).text for page in (path, f"{path}/settings"))
    browser.post(f"{path}/settings", data={"seen-edition": settings.digest(), "max_attempts": "3", "reason": "testing"})
    saved = saas.app.destinations.get("crm").settings
    assert (saved.policy.max_attempts, saved.signatures) == (3, ("stripe",))
