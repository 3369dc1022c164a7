"""``secret_keys`` and ``signature_formats`` reach workers from every source of configuration."""

import hmac
import shutil

import pytest
from standardwebhooks import Webhook
from tests.support.cli_rig import LOCAL, call, ok, run
from tests.support.django_rig import Project
from tests.support.endpoints_rig import KEY
from tests.support.pages import ROOT

from redrive import ConfigError, Redrive
from redrive.testing import Sandbox
from redrive.webhooks.secrets import SecretUnavailable

pytestmark = pytest.mark.promise("stored-secrets")
on_sqlite = pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
NETBOX = '[signature_formats.netbox]\nheader = "X-Hook-Signature"\nalgorithm = "sha512"\n'


@pytest.mark.slow
@on_sqlite
@pytest.mark.parametrize("source", ["toml", "variable", "app"])
@pytest.mark.full_except("toml")
def test_worker_processes_get_the_keys_and_formats(saas, tmp_path, source):
    saas.app.configure_webhooks(signature_formats={"netbox": {"header": "X-Hook-Signature"}})
    endpoint = saas.acme.create(saas.hooks.url("/"), signatures=["standard", "netbox"])
    saas.publish()
    (tmp_path / "shop.py").write_text(f"from redrive import Redrive\napp = Redrive({saas.url!r}, secret_keys={KEY!r})")
    lines = {"toml": 'secret_keys = ["env:SHOP_KEY"]\n', "variable": "", "app": 'app = "shop:app"\n'}
    common = f'ledger = "{saas.url}"\n{LOCAL.format(port=saas.hooks.port)}'
    common = common.replace("\nallow", "\nendpoint_allow")
    (tmp_path / "redrive.toml").write_text(common + lines[source] + NETBOX)
    variables = {"SHOP_KEY": KEY, **({"REDRIVE_SECRET_KEYS": "env:SHOP_KEY"} if source == "variable" else {})}
    result = call("worker", "--burst", "--processes", "2", cwd=tmp_path, **variables)
    assert result.code == 0, result
    ((_, headers, body),) = saas.hooks.seen
    Webhook(endpoint.secret).verify(body, headers)
    assert headers["x-hook-signature"] == hmac.new(endpoint.secret.encode(), body, "sha512").hexdigest()
    saas.clock.advance("5m")


@pytest.mark.parametrize("output", ["table", "json"])
def test_config_shows_references_and_never_a_key(tmp_path, monkeypatch, output):
    monkeypatch.chdir(tmp_path)
    toml = tmp_path / "redrive.toml"
    toml.write_text(f'secret_keys = ["env:SHOP_KEY"]\n{NETBOX}[endpoint_template]\nsignatures = ["netbox"]')
    text = ok("config", "-o", output, env={"SHOP_KEY": KEY}).out
    assert ("env:SHOP_KEY" in text, "X-Hook-Signature" in text, KEY in text) == (True, True, False)
    results = [run("config", "-o", output, env={"REDRIVE_SECRET_KEYS": KEY})]
    for value in (f'["{KEY}"]', f'"{KEY}"', '["stored:secret-1"]'):
        toml.write_text(f"secret_keys = {value}")
        results.append(run("config", "-o", output))
    for result in results:
        assert (result.code, "secret_keys" in result.err, KEY[:12] in result.out + result.err) == (2, True, False)


@pytest.mark.parametrize(
    ("lines", "location"),
    [
        ('[signature_formats.a]\nalgorithm = "sha1"', "signature_formats.a: header"),
        ('[signature_formats.a]\nheader = "X"\nalgoritm = "sha1"', "did you mean algorithm"),
        ('[signature_formats.a]\nheader = "X"\nalgorithm = "md5"', "sha512"),
        ('[signature_formats.a]\nheader = "X"\ncontent = "{timestamp}"', "{body}"),
        ('[signature_formats.a]\nheader = "X"\ncontent = "{body}{time}"', "{timestamp}"),
        ('[signature_formats.a]\nheader = "X"\nvalue = "{signature"', "signature_formats.a: value"),
        ('[signature_formats.a]\nheader = "X"\nheaders = { Y = "{id.__class__}" }', "signature_formats.a: headers"),
        ('[signature_formats.a]\nheader = "X"\nseparator = "\\r\\n"', "signature_formats.a"),
        ('[signature_formats.a]\nheader = "Content-Length"', "content-length"),
        ('[signature_formats.github]\nheader = "X"', "signature_formats.github"),
        ('[signature_formats]\nheader = "X"', "signature_formats.header"),
    ],
)
def test_error_in_a_toml_format_names_the_file_and_the_setting(tmp_path, monkeypatch, lines, location):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "redrive.toml").write_text(lines)
    result = run("config")
    assert (result.code, "redrive.toml" in result.err, location in result.err) == (2, True, True), result.err


@pytest.mark.parametrize("secret_keys", ["short", [KEY, None], KEY.encode(), 5, ["env:not a name"], ["file:relative"]])
def test_invalid_keys_are_refused_when_the_application_is_created(secret_keys):
    with pytest.raises(ConfigError) as raised:
        Redrive(secret_keys=secret_keys)
    assert raised.value.param == "secret_keys"


def test_sandbox_needs_no_production_key_and_restores_the_setting():
    app = Redrive(secret_keys=["env:UNSET_KEY"])
    with Sandbox(app) as sandbox:
        inbox = sandbox.inbox()
        app.endpoints("acme").create(inbox.url, secret=inbox.secret)
        app.publish("order.paid", {}, event_id=1, tenant="acme")
        sandbox.drain()
        assert [request.signed for request in inbox.requests] == [True]
    with pytest.raises(SecretUnavailable):
        app._signing.keys.encrypt(b"", b"")


@pytest.mark.full
@on_sqlite
def test_django_options_reach_the_worker(saas, tmp_path):
    project = Project(shutil.copytree(ROOT / "tests/support/django_project", tmp_path / "project"))
    project.settings = {"OPTIONS": {"secret_keys": [KEY], "endpoint_template": {"signatures": ["standard", "github"]}}}
    with (project.folder / "shop/settings.py").open("a") as file:
        policy = f"AddressPolicy.build(['127.0.0.0/8'], [{saas.hooks.port}], allow_http=True)"
        file.write(f"from redrive import AddressPolicy\nREDRIVE['OPTIONS']['endpoint_address_policy'] = {policy}\n")
    project.manage("migrate")
    secret = project.shell(
        "from redrive.contrib.django import app; from django.db import transaction\n"
        f"endpoint = app.endpoints('acme').create({saas.hooks.url('/')!r})\n"
        "with transaction.atomic():\n"
        "    app.publish('order.paid', 1, event_id=1, tenant='acme', destination=endpoint.id)\n"
        "print(endpoint.secret)"
    )
    assert KEY not in project.manage("redrive", "config") + project.manage("redrive", "check")
    project.manage("redrive", "worker", "--burst", "--processes", "2")
    ((_, headers, body),) = saas.hooks.seen
    assert (Webhook(secret).verify(body, headers), "x-hub-signature-256" in headers) == (1, True)


@pytest.mark.parametrize("prefix", ["/run/secrets/", "./", "~/", "$", "ENV:", "File:/"])
def test_mistyped_reference_is_not_used_as_the_key(prefix):
    with pytest.raises(ConfigError, match="looks like"):
        Redrive(secret_keys=f"{prefix}REDRIVE_SECRET_KEY_FOR_PRODUCTION")


def test_base64_key_may_start_with_a_slash():
    with Redrive(secret_keys="/q3Zx/8mPq1vN0aYt5Lk2Jd9Hs7Rw4Ec6Ub+Xo1Gf0I=") as app:
        assert app._signing.keys.current_id


@pytest.mark.slow
@on_sqlite
def test_template_in_the_file_cannot_replace_the_applications_template(saas, tmp_path):
    source = f"from redrive import Redrive\napp = Redrive({saas.url!r}, endpoint_template={{'signatures': ['stripe']}})"
    (tmp_path / "shop.py").write_text(source)
    (tmp_path / "redrive.toml").write_text('app = "shop:app"\n[endpoint_template]\nmax_endpoints = 50\n')
    result = call("worker", "--burst", cwd=tmp_path)
    assert (result.code, "different values for endpoint_template" in result.err) == (2, True), result
