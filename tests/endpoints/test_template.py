"""The endpoint template: its defaults, its forms, and how a change reaches existing endpoints."""

import json
import ssl
import tomllib
from datetime import timedelta

import pytest
from tests.support.scripted_server import OK, ReadRequest, ScriptedServer, Send, Tunnel
from tests.support.services.nginx import _write_certificate

from redrive import AddressPolicy, ConfigError, EndpointTemplate, Policy
from redrive.errors import QuotaExceeded

on_sqlite_by_default = pytest.mark.full_except("sqlite")


@pytest.mark.slow
@on_sqlite_by_default
def test_every_status_is_retried_except_410_which_disables(saas):
    saas.hooks.answers.update({f"/{status}": status for status in (301, 400, 404, 410)})
    endpoints = [saas.acme.create(saas.hooks.url(path)) for path in saas.hooks.answers]
    saas.publish()
    saas.work()
    saas.work(after="30m")
    assert [len(saas.received(path)) for path in saas.hooks.answers] == [2, 2, 2, 1]
    assert [saas.acme.get(endpoint).disabled_reason for endpoint in endpoints] == [None, None, None, "gone"]


@pytest.mark.slow
@on_sqlite_by_default
def test_invalid_certificate_is_retried(saas, tmp_path):
    certificate, key = tmp_path / "certificate.pem", tmp_path / "key.pem"
    _write_certificate(certificate, key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with ScriptedServer([ReadRequest(), Send(OK)], [ReadRequest(), Send(OK)], tls=context) as server:
        saas.app.endpoint_address_policy = AddressPolicy.build(["127.0.0.0/8"], [server.port])
        saas.acme.create(f"https://127.0.0.1:{server.port}/")
        (delivery_id,) = saas.publish().deliveries
        saas.work()
        assert (saas.acme.delivery(delivery_id).status, server.requests) == ("pending", [])
        saas.configure(ca_file=str(certificate))
        saas.work(after="30m")
    assert (saas.acme.delivery(delivery_id).status, len(server.requests)) == ("succeeded", 1)


@pytest.mark.slow
@on_sqlite_by_default
def test_changed_template_reaches_every_endpoint_but_keeps_own_signatures(saas):
    saas.acme.create(saas.hooks.url("/acme"), headers={"X-Key": "k"})
    saas.zenith.create(saas.hooks.url("/zenith"), signatures=["stripe"])
    with ScriptedServer([ReadRequest(), Tunnel()], [ReadRequest(), Tunnel()]) as proxy:
        template = {"proxy": f"127.0.0.1:{proxy.port}", "signatures": ["github"], "policy": {"max_attempts": 2}}
        saas.publish()
        saas.publish(tenant="zenith")
        with saas.application(endpoint_template=template) as worker:
            worker.run(burst=True)
    assert proxy.connections >= 1
    headers = {path: headers for path, headers, _ in saas.hooks.seen}
    assert {"x-hub-signature-256", "x-key"} <= headers["/acme"].keys()
    assert {"stripe-signature", "x-hub-signature-256"} & headers["/zenith"].keys() == {"stripe-signature"}
    assert {destination.settings.proxy for destination in saas.app.destinations.list()} == {template["proxy"]}
    assert saas.app.operations.show(saas.publish().deliveries[0]).max_attempts == 2


@pytest.mark.slow
@on_sqlite_by_default
def test_workers_template_prevails_during_a_rolling_deployment(saas):
    new = {"signatures": ["github"], "max_endpoints": 2, "event_types": ["order.paid"]}
    with saas.application(endpoint_template=new) as worker:
        worker.run(burst=True)
    assert saas.acme.create(saas.hooks.url("/no-template")).signatures == ("github",)
    assert [entry.name for entry in saas.acme.event_types()] == ["order.paid"]
    with saas.application(endpoint_template={"signatures": ["svix"]}) as old_web_server:
        old_web_server.endpoints("acme").create(saas.hooks.url("/old-template"))
    with pytest.raises(QuotaExceeded):
        saas.acme.create(saas.hooks.url("/third"))
    saas.work()
    assert {endpoint.signatures for endpoint in saas.acme.list()} == {("github",)}


@on_sqlite_by_default
@pytest.mark.parametrize("template", [{"notify": "missing"}, {"signatures": ["missing"]}])
def test_worker_does_not_start_with_a_name_that_it_lacks(saas, template):
    saas.configure(**template)
    with pytest.raises(ConfigError, match="missing"):
        saas.work()


def test_toml_python_and_stored_forms_are_equal():
    table = tomllib.loads("""
        policy = { max_attempts = 5, max_age = "2d" }
        timeouts = { total = "20s" }
        overrides = { 404 = "permanent" }
        resend_limit = "5/min"
        disable_after = "never"
        recover_window = "forever"
        failing_after = "1h"
        [event_types."order.paid"]
        description = "Paid"
        example = { total = 5 }
    """)
    template = EndpointTemplate.parse(table)
    assert isinstance(template.policy, Policy)
    python = {
        "policy": template.policy,
        "disable_after": None,
        "recover_window": None,
        "failing_after": timedelta(hours=1),
    }
    assert EndpointTemplate(**{**table, **python}) == template
    assert EndpointTemplate.parse(json.loads(template._spec)) == template


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *[("max_endpoint", 5), ("max_endpoints", "5"), ("resend_limit", 60), ("recover_pace", "fast"), ("notify", 5)],
        *[("policy", {"attempts": 3}), ("policy", {"max_attempts": "3"}), ("policy", {"on_unknown": "confirm"})],
        *[("timeouts", 30), ("timeouts", {"total": 0}), ("proxy", "proxy.example"), ("proxy", "http://a:b@proxy")],
        *[("overrides", {"404": "ignore"}), ("overrides", "404"), ("disable_after", 0), ("disable_after", False)],
        *[("event_types", "order.paid"), ("event_types", {"order": {"paid": "Paid"}}), ("event_types", ["order.*"])],
        *[("event_types", {"order.paid": {"example": {1, 2}}}), ("ca_file", "ca.pem"), ("signatures", [])],
        *[("disable_after", 5), ("recover_window", "30")],
    ],
)
def test_invalid_setting_is_named(name, value):
    with pytest.raises(ConfigError, match=name):
        EndpointTemplate.parse({name: value})


@on_sqlite_by_default
def test_misspelled_format_is_refused_before_the_template_is_stored(saas):
    with saas.application(endpoint_template={"signatures": ["strpe"]}) as web, pytest.raises(ConfigError):
        web.endpoints("acme").create(saas.hooks.url("/"))
    assert saas.acme.create(saas.hooks.url("/")).signatures == ("standard",)
