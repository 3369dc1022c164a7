"""Receivers that were written for other senders verify the presets, declared formats and signing functions."""

import asyncio
import gc
import hashlib
import hmac
import re
import threading
import urllib.request
from base64 import b64encode
from contextlib import closing
from dataclasses import replace

import pytest
import standardwebhooks
import stripe
import svix.webhooks
from tests.endpoints.worker_thread import running
from tests.support.cli_rig import SECRET
from tests.support.policies import full_policy
from tests.support.waiting import until

from redrive import ConfigError, DestinationSettings, InvalidInput, SignatureFormat, SigningSecret, Timeouts
from redrive.rehearsal.deduplication import send_twice
from redrive.testing.inbox import SandboxReceiver
from redrive.webhooks.scheme_signer import THREADS_PER_TENANT
from redrive.webhooks.secrets import SecretUnavailable

pytestmark = pytest.mark.promise("signature-formats")
on_sqlite = pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
ONE_ATTEMPT = full_policy(max_attempts=1, max_age="5d")


def deliver(saas):
    """Publish an event, and return the headers and body of its request."""
    saas.hooks.seen.clear()
    saas.publish()
    saas.work()
    ((_, headers, body),) = saas.hooks.seen
    return headers, body


def verify_stripe(secret, headers, body):
    stripe.WebhookSignature.verify_header(body.decode(), headers["stripe-signature"], secret, tolerance=300)


def verify_svix(secret, headers, body):
    svix.webhooks.Webhook(secret).verify(body, headers)


def verify_netbox(secret, headers, body):
    """Check X-Hook-Signature as https://netboxlabs.com/docs/netbox/models/extras/webhook describes it."""
    expected = hmac.new(secret.encode("utf-8"), body, hashlib.sha512).hexdigest()
    assert hmac.compare_digest(expected, headers["x-hook-signature"])


def ordinary(saas, **options):
    return DestinationSettings(saas.hooks.url("/"), allow_http=True, **options)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("preset", "verify", "error"),
    [
        ("stripe", verify_stripe, stripe.SignatureVerificationError),
        ("svix", verify_svix, svix.webhooks.WebhookVerificationError),
    ],
    ids=["stripe", "svix"],
)
@pytest.mark.full_except("sqlite")
def test_official_library_verifies_a_preset_before_during_and_after_a_rotation(saas, preset, verify, error):
    endpoint = saas.acme.create(saas.hooks.url("/"), signatures=[preset])
    headers, body = deliver(saas)
    verify(endpoint.secret, headers, body)
    assert not any(name.startswith("webhook-") for name in headers)
    with pytest.raises(error):
        verify(endpoint.secret, headers, body + b" ")
    new_secret = saas.acme.rotate_secret(endpoint).secret
    request = deliver(saas)
    verify(endpoint.secret, *request)
    verify(new_secret, *request)
    newest_secret = saas.acme.rotate_secret(endpoint, overlap=0).secret
    request = deliver(saas)
    verify(newest_secret, *request)
    for old_secret in (endpoint.secret, new_secret):
        with pytest.raises(error):
            verify(old_secret, *request)


@pytest.mark.slow
@on_sqlite
def test_github_preset_matches_the_published_test_vector(saas):
    # https://docs.github.com/en/webhooks/using-webhooks/validating-webhook-deliveries
    saas.acme.create(saas.hooks.url("/"), secret="It's a Secret to Everybody", signatures=["github"])
    event = saas.app.publish("push", b"Hello, World!", event_id=1, tenant="acme", content_type="text/plain")
    saas.work()
    ((_, headers, _),) = saas.hooks.seen
    assert headers["x-hub-signature-256"] == "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17"
    assert (headers["x-github-event"], headers["x-github-delivery"]) == ("push", event.deliveries[0])


@pytest.mark.slow
@on_sqlite
def test_any_text_is_a_key_for_a_declared_format_and_the_standard_headers(saas):
    saas.app.configure_webhooks(
        signature_formats={"netbox": {"header": "X-Hook-Signature", "algorithm": "sha512"}},
        endpoint_template={"signatures": ["standard", "netbox", "stripe"]},
    )
    secrets = ["x", " spaces ", "pässwörd 密码 🔑", "k" * 64, "k" * 65, "é" * 1024, "{body}%s"]
    for number, secret in enumerate(secrets):
        saas.acme.create(saas.hooks.url(f"/{number}"), secret=secret)
    saas.publish()
    saas.work()
    assert len(saas.hooks.seen) == len(secrets)
    for path, headers, body in saas.hooks.seen:
        secret = secrets[int(path[1:])]
        verify_netbox(secret, headers, body)
        verify_stripe(secret, headers, body)
        standardwebhooks.Webhook(secret.encode()).verify(body, headers)


@pytest.mark.slow
@on_sqlite
def test_declared_format_signs_its_content_and_replaces_headers_of_the_same_name(saas):
    legacy = SignatureFormat(
        "X-Signature",
        "{url}|{timestamp_ms}|{event_id}|{body}",
        algorithm="sha1",
        encoding="base64",
        headers={"Webhook-Timestamp": "{timestamp_ms}", "User-Agent": "Shop/1"},
    )
    saas.app.configure_webhooks(signature_formats={"legacy": legacy})
    with pytest.raises(ConfigError):
        saas.acme.create(saas.hooks.url("/"), signatures=["standard", "legacy"])
    saas.acme.create(
        saas.hooks.url("/"), secret="key", signatures=["legacy"], headers={"x_signature": "mine", "A": "b"}
    )
    headers, body = deliver(saas)
    content = f"{saas.hooks.url('/')}|{headers['webhook-timestamp']}|{headers['redrive-event-id']}|".encode() + body
    assert headers["x-signature"] == b64encode(hmac.digest(b"key", content, "sha1")).decode()
    assert (headers["user-agent"], headers["a"], "x_signature" in headers) == ("Shop/1", "b", False)


@pytest.mark.slow
@on_sqlite
def test_ordinary_destination_signs_with_a_secret_from_the_environment(saas, monkeypatch):
    monkeypatch.setenv("HOOK_SECRET", "plain text")
    monkeypatch.setenv("SHORT_SECRET", "whsec_c2hvcnQ=")
    settings = ordinary(saas, secrets=(SigningSecret("env:HOOK_SECRET"),), signatures=("stripe",))
    saas.app.destinations.add("crm", settings, tenant="acme")
    verify_stripe("plain text", *deliver(saas))
    for param, changes in [
        ("signatures", {"signatures": ("strype",)}),
        ("secrets", {"secrets": ()}),
        ("secrets", {"signatures": ("standard",)}),
        ("secrets", {"signatures": ("svix",), "secrets": (SigningSecret("env:SHORT_SECRET"),)}),
    ]:
        with pytest.raises(InvalidInput) as raised:
            saas.app.destinations.update("crm", replace(settings, **changes), tenant="acme")
        assert raised.value.param == param


@on_sqlite
def test_test_requests_and_the_deduplication_rehearsal_are_signed_like_deliveries(saas):
    saas.app.signer("token")(lambda webhook: {"Authorization": f"Bearer {webhook.event_type}"})
    endpoint = saas.acme.create(saas.hooks.url("/"), secret=SECRET, signatures=["standard", "stripe", "token"])
    assert saas.app.destinations.test(endpoint.id).delivered
    send_twice(saas.app, saas.app.destinations.get(endpoint.id), "library", lambda result: None)
    assert len(saas.hooks.seen) == 3
    for _, headers, body in saas.hooks.seen:
        standardwebhooks.Webhook(SECRET).verify(body, headers)
        verify_stripe(SECRET, headers, body)
        assert headers["authorization"] == "Bearer redrive.test"


@pytest.mark.slow
@on_sqlite
@pytest.mark.parametrize("is_async", [False, True])
def test_function_adds_an_oauth2_token_once_the_token_server_responds(saas, is_async):
    with closing(SandboxReceiver()) as token_server:
        token_server.queue_response(204)
        token_server.queue_response(200, body=b"token-1")

        def authorize(webhook):
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with opener.open(
                token_server.url, f"grant_type=client_credentials&scope={webhook.tenant}".encode()
            ) as reply:
                (token,) = reply.read().decode().split()
            return {"Authorization": f"Bearer {token}"}

        async def authorize_async(webhook):
            return await asyncio.to_thread(authorize, webhook)

        saas.app.signer("oauth")(authorize_async if is_async else authorize)
        options = {"signatures": ["standard", "oauth"], "headers": {"Authorization": "mine"}}
        endpoint = saas.acme.create(saas.hooks.url("/"), **options)
        saas.publish()
        saas.work()
        assert saas.hooks.seen == []
        saas.work(after=2)
    ((_, headers, body),) = saas.hooks.seen
    standardwebhooks.Webhook(endpoint.secret).verify(body, headers)
    assert (headers["authorization"], headers["redrive-attempt"]) == ("Bearer token-1", "0.1")
    assert token_server.requests[0].body.endswith(b"scope=acme")


def raise_with_a_secret(webhook):
    raise InvalidInput("badger")


def exit_with_a_secret(webhook):
    raise SystemExit("badger")


async def hang(webhook):
    await asyncio.Event().wait()


@pytest.mark.slow
@on_sqlite
def test_failing_function_sends_nothing_and_logs_its_location_without_its_message(saas, caplog):
    results = [None, {}, "badger", {"X-A": "badger\r\nX-B: b"}, {"X A": "badger"}, {"X-A": b"badger"}, {1: "badger"}]
    results += [{"X-A": "badgér"}, {"Host": "badger"}, {"Webhook-Signature": "badger"}, {"webhook_id": "badger"}]
    functions = [raise_with_a_secret, exit_with_a_secret, *(lambda _, result=result: result for result in results)]
    for number, function in enumerate(functions):
        saas.app.signer(f"broken-{number}")(function)
        endpoint = saas.acme.create(saas.hooks.url("/"), signatures=["standard", f"broken-{number}"])
    saas.app.signer("hang")(hang)
    saas.app.destinations.add("crm", ordinary(saas, signatures=("hang",), timeouts=Timeouts(total=0.01)), tenant="acme")
    deliveries = saas.publish().deliveries
    saas.work()
    with pytest.raises(SecretUnavailable):
        saas.app.destinations.test(endpoint.id)
    views = list(map(saas.app.operations.show, deliveries))
    assert len(views) == len(functions) + 1
    assert {(view.disposition, view.attempt, view.deferrals) for view in views} == {("waiting", 0, 1)}
    assert set(re.findall(r"cannot sign with (\S+): the function did not return", caplog.text)) == {"hang"}
    assert saas.hooks.seen == []
    assert all(f"cannot sign with broken-{number}:" in caplog.text for number in range(len(functions)))
    assert f"test_signatures.py:{raise_with_a_secret.__code__.co_firstlineno + 1} in raise_with_a_secret" in caplog.text
    assert "badg" not in caplog.text


@pytest.mark.full
def test_worker_without_the_function_never_uses_the_retry_budget(saas):
    saas.app.signer("token")(lambda webhook: {"X-Token": "1"})
    saas.app.destinations.add("crm", ordinary(saas, signatures=("token",), policy=ONE_ATTEMPT), tenant="acme")
    (delivery_id,) = saas.publish().deliveries
    with saas.application() as worker:
        for _ in range(22):
            worker.run(burst=True)
            saas.clock.advance("3h")
    assert (saas.hooks.seen, saas.app.operations.show(delivery_id).deferrals) == ([], 22)
    saas.work()
    assert [headers["x-token"] for _, headers, _ in saas.hooks.seen] == ["1"]


@pytest.mark.slow
@on_sqlite
def test_function_that_fails_after_a_confirm_function_uses_no_attempt(saas):
    tokens = iter(["first", None, "second"])
    saas.app.signer("token")(lambda webhook: {"X-Token": next(tokens)})

    @saas.app.confirm("lookup")
    async def lookup(delivery):
        return False

    policy = full_policy(max_attempts=2, on_unknown="confirm")
    saas.app.destinations.add(
        "crm", ordinary(saas, signatures=("token",), policy=policy, confirm="lookup"), tenant="acme"
    )
    (delivery_id,) = saas.publish().deliveries
    for status in (0, 200, 200):  # 0 closes the connection
        saas.hooks.answers["/"] = status
        saas.work(after="1h")
    categories = [attempt.category for attempt in saas.app.operations.attempts(delivery_id)]
    assert categories == ["connection_lost", "own_fault", "ok"]


@pytest.mark.slow
@on_sqlite
def test_function_that_hangs_for_one_tenant_holds_few_threads_and_delays_no_other_tenant(saas, caplog):
    released, hung_threads = threading.Event(), []

    @saas.app.signer("token")
    def token(webhook):
        if webhook.tenant == "acme" and not released.is_set():
            hung_threads.append(threading.current_thread())
            released.wait(60)
            raise RuntimeError("badger")
        return {"X-Token": webhook.tenant}

    # Only the endpoints whose calls hang have a short timeout.
    saas.app.configure_webhooks(endpoint_template={"signatures": ["token"], "timeouts": {"total": 0.1}})
    for _ in range(20):
        saas.acme.create(saas.hooks.url("/"), event_types=["order.paid"])
    for tenant in ("acme", "zenith"):
        settings = ordinary(saas, signatures=("token",), event_types=("order.shipped",))
        saas.app.destinations.add("crm", settings, tenant=tenant)
    with running(saas.app):
        try:
            deliveries = saas.publish().deliveries + saas.publish().deliveries
            until(lambda: all(saas.app.operations.show(delivery).deferrals for delivery in deliveries))
            saas.publish("order.shipped", tenant="zenith")
            until(lambda: saas.hooks.seen and len(hung_threads) >= THREADS_PER_TENANT)
            assert len(hung_threads) == THREADS_PER_TENANT
        finally:
            released.set()
        saas.publish("order.shipped")
        until(lambda: len(saas.hooks.seen) == 2)
    assert [headers["x-token"] for _, headers, _ in saas.hooks.seen] == ["zenith", "acme"]
    gc.collect()
    assert "badger" not in caplog.text


@on_sqlite
def test_function_cannot_reuse_a_name(saas):
    saas.app.signer("token")(hang)
    for name in ("token", "standard", "github"):
        with pytest.raises(ConfigError):
            saas.app.signer(name)


@on_sqlite
@pytest.mark.parametrize(
    ("signatures", "overlaps"), [(["standard", "stripe"], True), (["standard", "github"], True), (["github"], False)]
)
def test_overlap_is_promised_only_if_a_format_carries_two_signatures(saas, signatures, overlaps):
    assert saas.acme.create(saas.hooks.url("/"), signatures=signatures).rotation_overlaps is overlaps


@on_sqlite
def test_error_names_the_format_that_refuses_an_imported_secret(saas):
    with pytest.raises(InvalidInput, match="format standard"):
        saas.acme.create(saas.hooks.url("/"), secret="whsec_" + "a" * 22, signatures=["github", "standard"])


@pytest.mark.slow
@on_sqlite
def test_function_registered_after_the_endpoints_object_was_created_is_used(saas):
    endpoints = saas.app.endpoints("acme")
    saas.app.signer("bearer")(lambda webhook: {"Authorization": f"Bearer {webhook.tenant}"})
    endpoints.create(saas.hooks.url("/"), signatures=["bearer"])
    headers, _ = deliver(saas)
    assert headers["authorization"] == "Bearer acme"
