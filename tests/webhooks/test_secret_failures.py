"""A protection that cannot be applied stops the request, and malformed secrets are rejected when they are saved."""

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.cli_rig import SECRET, ok, run
from tests.support.engine_support import Receiver, drain, rig, running_worker, settings, show_delivery
from tests.support.waiting import until_async

from redrive import InvalidInput, Redrive, SigningSecret
from redrive.domain.units import HOUR
from redrive.receiver import verify
from redrive.webhooks.secrets import SecretUnavailable

EXPIRED = (SigningSecret("env:HOOK_SECRET", until=1_700_000_000_000_000),)
Rig = tuple[Redrive, Receiver]


@pytest.fixture
def hooks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Rig]:
    monkeypatch.setenv("HOOK_SECRET", SECRET)
    monkeypatch.delenv("UNSET", raising=False)
    with rig(tmp_path) as (app, receiver):
        yield app, receiver


def publish_and_assert_deferred(app: Redrive, receiver: Receiver) -> str:
    (delivery,) = app.publish("order.paid", 1, event_id=1).deliveries

    async def work() -> None:
        async with running_worker(app):
            await until_async(lambda: show_delivery(app, delivery).last_category is not None)

    asyncio.run(work())
    view = show_delivery(app, delivery)
    assert (view.disposition, view.attempt, view.last_category, receiver.got) == ("waiting", 0, "own_fault", [])
    return delivery


@pytest.mark.slow
def test_delivery_waits_for_a_new_secret_when_every_secret_has_expired(hooks: Rig) -> None:
    app, receiver = hooks
    app.destinations.add("crm", settings(receiver.url(), secrets=EXPIRED))
    with pytest.raises(SecretUnavailable, match="expired"):
        app.destinations.test("crm")
    publish_and_assert_deferred(app, receiver)
    app.destinations.rotate_secret("crm", "env:HOOK_SECRET", overlap_us=HOUR)
    drain(app)
    (request,) = receiver.got
    assert verify(SECRET, request.headers, request.body).json() == 1


@pytest.mark.parametrize(
    "protection",
    [
        {"secrets": (SigningSecret("env:HOOK_SECRET"), SigningSecret("env:UNSET"))},
        {"headers": (("Authorization", "env:UNSET"),)},
        {"proxy_authorization": "env:UNSET"},
        {"ca_file": "/missing/ca.pem"},
        {"client_cert_file": "/missing/client.pem"},
    ],
    ids=lambda protection: next(iter(protection)),
)
@pytest.mark.full_except("headers", "ca_file")
def test_webhook_is_not_sent_while_a_configured_credential_is_unavailable(
    hooks: Rig, protection: dict[str, Any]
) -> None:
    app, receiver = hooks
    app.destinations.add("crm", settings(f"https://127.0.0.1:{receiver.port}/", **protection))
    publish_and_assert_deferred(app, receiver)
    assert receiver.connections == 0


@pytest.mark.slow
def test_diagnostic_commands_report_expired_signing_secrets(hooks: Rig) -> None:
    app, receiver = hooks
    env = {"REDRIVE_LEDGER": app.url, "REDRIVE_ENVIRONMENT": app.environment}
    app.destinations.add("unsigned", settings(receiver.url(), secrets=()), tenant="zoe")
    app.destinations.add(
        "rotated", settings(receiver.url(), secrets=(SigningSecret("env:UNSET"), *EXPIRED)), tenant="zoe"
    )
    app.destinations.add("crm", settings(receiver.url(), secrets=EXPIRED), tenant="acme")
    (delivery,) = app.publish("order.paid", 1, event_id=1, tenant="acme").deliveries
    app.publish("order.paid", 1, event_id=1, tenant="zoe")

    def findings() -> list[dict[str, str]]:
        checks = run("check", "-o", "json", env=env).json["checks"]
        return [finding for finding in checks if finding["check"] == "signing secrets"]

    for target in (delivery, "crm"):
        explanation = app.insight.why(target)
        assert (explanation.code, explanation.since_at) == ("secrets_expired", EXPIRED[0].until)
    assert {app.insight.why(name).code for name in ("unsigned", "rotated")} == {"no_worker"}
    (finding,) = findings()
    assert (finding["state"], "crm" in finding["value"], "zoe" in finding["value"]) == ("warning", True, False)
    assert "rotate-secret crm --tenant acme" in finding["advice"]
    assert "expired" in ok("show", "crm", "--tenant", "acme", env=env).out
    app.destinations.remove("crm", tenant="acme", reason="customer left")
    assert findings() == []


@pytest.mark.parametrize("value", ["hunter2", "whsec_c2hvcnQ=", "whsec_not*base64", "whpk_" + "A" * 43 + "=", ""])
def test_malformed_signing_secret_is_rejected(hooks: Rig, tmp_path: Path, value: str) -> None:
    app, receiver = hooks
    (tmp_path / "secret").write_text(value)
    ref = f"file:{tmp_path}/secret"
    destination = app.destinations.add("crm", settings(receiver.url()))
    malformed = replace(destination.settings, secrets=(SigningSecret(ref),))
    for save in (
        lambda: app.destinations.add("erp", malformed),
        lambda: app.destinations.update("crm", malformed),
        lambda: app.destinations.rotate_secret("crm", ref, overlap_us=HOUR),
    ):
        with pytest.raises(InvalidInput) as raised:
            save()
        assert raised.value.param == "secrets"
        assert not value or value not in str(raised.value)
    assert app.destinations.list() == [destination]


@pytest.mark.parametrize(
    ("param", "setting"), [("headers", (("X-Key", "env:KEY"),)), ("proxy_authorization", "env:KEY")]
)
def test_header_secret_with_two_lines_is_rejected(
    hooks: Rig, monkeypatch: pytest.MonkeyPatch, param: str, setting: object
) -> None:
    app, receiver = hooks
    monkeypatch.setenv("KEY", "first\nsecond")
    with pytest.raises(InvalidInput) as raised:
        app.destinations.add("crm", settings(receiver.url(), **{param: setting}))
    assert raised.value.param == param


def test_unreadable_secret_reference_is_accepted_and_a_malformed_secret_can_be_rotated(
    hooks: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    app, receiver = hooks
    monkeypatch.setenv("BLANK", "")
    refs = ["env:UNSET", "env:BLANK", "file:/missing/secret"]
    app.destinations.add("crm", settings(receiver.url(), secrets=tuple(map(SigningSecret, refs))))
    monkeypatch.setenv("UNSET", "hunter2")
    rotated = app.destinations.rotate_secret("crm", "env:HOOK_SECRET", overlap_us=0)
    assert [secret.ref for secret in rotated.settings.secrets] == ["env:HOOK_SECRET", *refs]
