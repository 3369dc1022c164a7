"""Run the examples in the pages about customers' endpoints and signature formats."""

import hmac
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from standardwebhooks import Webhook
from tests.support.pages import examples

from redrive import AddressPolicy, Redrive
from redrive.testing.inbox import SandboxReceiver

pytestmark = pytest.mark.real_migrations


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDRIVE_SECRET_KEY", "any text of 32 characters or more")


@pytest.mark.slow
def test_endpoint_examples_deliver_resend_and_erase_a_webhook(capsys: pytest.CaptureFixture[str]) -> None:
    start, *steps, erase = (code for code in examples("webhooks/customers") if "# urls.py" not in code)
    names: dict[str, Any] = {}
    exec(start, names)
    with names["app"] as app, closing(names["receiver"]) as receiver:
        assert capsys.readouterr().out == examples("webhooks/customers", "text")[0]
        for step in (*steps, *examples("reference/webhooks")):
            exec(step, names)
        app.run(burst=True)
        original, copy = receiver.requests
        assert (copy.body, copy.headers["x-api-key"]) == (original.body, "their-key")
        assert copy.delivery_id != original.delivery_id

        exec(erase, names)
        assert names["acme"].payload(original.delivery_id) is None

        receiver.queue_response(410)
        names["acme"].send_example(names["endpoint"])
        app.run(burst=True)
        assert capsys.readouterr().out == f"mail to acme: {receiver.url} is disabled\n"


@pytest.mark.slow
def test_signature_examples_sign_with_an_imported_secret_and_rotate_it() -> None:
    with closing(SandboxReceiver()) as receiver:
        local = AddressPolicy.build(["127.0.0.0/8"], [receiver.port], allow_http=True)
        names: dict[str, Any] = {"local": local, "access_token": lambda tenant: f"token-of-{tenant}"}
        start, add_signer, rotate = examples("webhooks/protocol")[1:4]
        start = start.replace("https://acme.example/hooks", receiver.url)
        exec(start.replace("secret_keys=", "endpoint_address_policy=local, secret_keys="), names)
        app: Redrive = names["app"]
        with app:
            exec(add_signer, names)
            app.publish("order.paid", {"order": 1}, event_id=1, tenant="acme")
            app.run(burst=True)
            exec(rotate, names)
            app.publish("order.paid", {"order": 2}, event_id=2, tenant="acme")
            app.run(burst=True)
    old_secret, new_secret = b"their old secret", names["rotated"].secret
    for request, secret in zip(receiver.requests, (old_secret, new_secret.encode()), strict=True):
        assert request.headers["x-hook-signature"] == hmac.new(secret, request.body, "sha512").hexdigest()
        assert (request.headers["x-event"], request.headers["authorization"]) == ("order.paid", "Bearer token-of-acme")
        Webhook(old_secret).verify(request.body, dict(request.headers))
    Webhook(new_secret).verify(receiver.requests[1].body, dict(receiver.requests[1].headers))
