"""What goes over the wire: the bytes, the signatures, the headers, and no secret anywhere else."""

import asyncio
import hashlib
import json
import logging
import re
import time
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    SECRET,
    ManualClock,
    ReceivedRequest,
    Reply,
    assert_verified,
    attempt_outcomes,
    attempts,
    dead_letters,
    drain,
    query,
    rig,
    running_worker,
    settings,
    show_delivery,
)
from tests.support.policies import full_policy
from tests.support.signing_keys import generate_keypair
from tests.support.waiting import until_async

from redrive.errors import RedriveError
from redrive.webhooks.settings import SigningSecret
from redrive.webhooks.signing import SignatureInvalid, verify

OTHER_SECRET = "whsec_" + "QUJDREVGR0hJSktMTU5PUFFSU1RVVldYWVphYmNkZWY="


@pytest.fixture(autouse=True)
def _secrets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOOK_SECRET", SECRET)
    monkeypatch.setenv("OTHER_SECRET", OTHER_SECRET)


def signature_is_valid(secret: str, request: ReceivedRequest) -> bool:
    try:
        verify([secret], request.headers, request.body, now=time.time())
    except SignatureInvalid:
        return False
    return True


def flaky(times: int) -> Any:
    """503 for the first requests of each delivery."""
    counts: dict[str, int] = {}

    def respond(request: ReceivedRequest, number: int) -> Reply:
        counts[request.delivery] = counts.get(request.delivery, 0) + 1
        return 503 if counts[request.delivery] <= times else 200

    return respond


# --- bytes ----------------------------------------------------------------------------------------------

BODIES: list[Any] = [
    rb'{"a": "\u001B", "b": "\u001b"}',
    b'{"z": 1, "a": 2, "z2": {"y": 1, "b": 2}}',
    b'{"f": 1.0, "e": 1E400e}'.replace(b"1E400e", b"1e22"),
    b"[1.10, 100000000000000000001, -0.0, 1e-7]",
    '{"text": "grüße \u2028 \U0001f600"}'.encode(),
    b'{"a": 1}\n',
    b' \r\n\t{"a":1} ',
    b'{"dup": 1, "dup": 2}',
    b'"' + b"x" * 200_000 + b'"',
]


@pytest.mark.promise("publish-bytes")
@pytest.mark.parametrize("body", BODIES, ids=lambda body: repr(body[:30]))
def test_the_payload_is_sent_byte_for_byte_on_every_attempt(tmp_path: Path, body: bytes) -> None:
    with rig(tmp_path, flaky(2)) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a")))
        delivery_id = app.publish("order.paid", body, event_id=1).deliveries[0]
        drain(app)
        assert [request.body for request in receiver.got] == [body] * 3
        assert len({hashlib.sha256(request.body).digest() for request in receiver.got}) == 1
        assert all(signature_is_valid(SECRET, request) for request in receiver.got)
        assert app.operations.payload(delivery_id) == ("application/json", body)
        assert_verified(app)


@pytest.mark.promise("publish-bytes")
@pytest.mark.parametrize(
    ("payload", "content_type", "body"),
    [
        ({"b": "é", "a": [1, None]}, "application/json", '{"a":[1,null],"b":"é"}'.encode()),
        ("plain text, ünicode", "text/plain; charset=utf-8", "plain text, ünicode".encode()),
        (bytes(range(256)), "application/octet-stream", bytes(range(256))),
        (b"", "text/plain", b""),
        (bytearray(b"[1]"), "application/json", b"[1]"),
    ],
    ids=["json", "text", "binary", "empty", "bytearray"],
)
@pytest.mark.full_except("json")
def test_payload_is_sent_with_its_content_type(tmp_path: Path, payload: Any, content_type: str, body: bytes) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a")))
        app.publish("order.paid", payload, event_id=1, content_type=content_type)
        drain(app)
        (request,) = receiver.got
        assert (request.body, request.headers["content-type"], request.headers["content-length"]) == (
            body,
            content_type,
            str(len(body)),
        )
        assert signature_is_valid(SECRET, request)


# --- signatures -----------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.promise("signing-ed25519")
def test_both_signature_schemes_verify_only_with_the_right_key_and_body(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    private, public = generate_keypair()
    monkeypatch.setenv("ED_SECRET", private)
    with rig(tmp_path) as (app, receiver):
        secrets = (SigningSecret("env:HOOK_SECRET"), SigningSecret("env:ED_SECRET"))
        app.destinations.add("both", settings(receiver.url("/both"), secrets=secrets))
        app.destinations.add("v1a", settings(receiver.url("/v1a"), secrets=secrets[1:]))
        app.destinations.add("none", settings(receiver.url("/none"), secrets=()))
        app.publish("order.paid", {"n": 1}, event_id=1)
        drain(app)
        (both,), (v1a,), (none,) = receiver.to("/both"), receiver.to("/v1a"), receiver.to("/none")
        assert [part.partition(",")[0] for part in both.headers["webhook-signature"].split(" ")] == ["v1", "v1a", "v2a"]
        assert signature_is_valid(SECRET, both)
        assert signature_is_valid(public, both)
        assert not signature_is_valid(OTHER_SECRET, both)
        assert (signature_is_valid(public, v1a), signature_is_valid(SECRET, v1a)) == (True, False)
        assert "webhook-signature" not in none.headers
        tampered = ReceivedRequest(both.path, both.headers, both.body.replace(b"1", b"2"))
        assert not signature_is_valid(SECRET, tampered)


@pytest.mark.slow
@pytest.mark.promise("signing-rotation")
def test_a_rotation_signs_with_both_secrets_until_the_old_one_has_run_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = ManualClock()
    monkeypatch.setattr("redrive.runtime.handlers.wall_us", clock)  # signing uses the host's clock
    with rig(tmp_path, clock=clock) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a")))
        app.publish("order.paid", 1, event_id="before")
        drain(app)
        app.destinations.rotate_secret("a", "env:OTHER_SECRET", overlap_us=60_000_000)
        app.publish("order.paid", 1, event_id="overlap")
        drain(app)
        clock.advance(61)
        app.publish("order.paid", 1, event_id="after")
        drain(app)
        assert [
            (signature_is_valid(SECRET, request), signature_is_valid(OTHER_SECRET, request)) for request in receiver.got
        ] == [
            (True, False),
            (True, True),
            (False, True),
        ]


# --- headers --------------------------------------------------------------------------------------------


@pytest.mark.promise("destination-registry", "request-headers", "body-cap")
def test_request_headers_identify_the_delivery_event_and_attempt(tmp_path: Path) -> None:
    with rig(tmp_path, flaky(2)) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a?x=1"), headers=(("X-Team", "billing"),)))
        publication = app.publish("order.paid", {"n": 1}, event_id=1)
        (delivery_id,) = publication.deliveries
        drain(app)
        heads = [request.headers for request in receiver.got]
        constant = {
            "webhook-id": delivery_id,
            "idempotency-key": f'"{delivery_id}"',
            "redrive-event-id": publication.event_id,
            "redrive-event-type": "order.paid",
            "x-team": "billing",
            "accept-encoding": "identity",
            "host": f"127.0.0.1:{receiver.port}",
        }
        assert [{name: head[name] for name in constant} for head in heads] == [constant] * 3
        assert [request.path for request in receiver.got] == ["/a?x=1"] * 3
        assert [head["redrive-attempt"] for head in heads] == ["0.1", "0.2", "0.3"]
        assert [head["redrive-attempt-id"] for head in heads] == [attempt.id for attempt in attempts(app, delivery_id)]
        assert len({head["redrive-attempt-id"] for head in heads}) == 3
        assert all(abs(int(head["webhook-timestamp"]) - time.time()) < 60 for head in heads)
        assert re.fullmatch(r"dlv_[0-9a-z]{26}", delivery_id)
        assert all("redirect" not in head and "cookie" not in head for head in heads)


@pytest.mark.promise("proxy-connect")
def test_proxies_of_the_environment_are_not_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"):
        monkeypatch.setenv(name, "http://127.0.0.1:1")
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a")))
        app.publish("order.paid", 1, event_id=1)
        drain(app)
        assert len(receiver.got) == 1


# --- secrets --------------------------------------------------------------------------------------------


@pytest.mark.promise("secrets-are-references")
def test_no_secret_is_in_any_file_log_error_or_output(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    capsys: pytest.CaptureFixture[str],
) -> None:
    caplog.set_level(logging.DEBUG)
    header = "Bearer s3cr3t-header-value-0123456789"
    monkeypatch.setenv("AUTH", header)
    with rig(tmp_path, lambda request, number: 503 if number % 2 else 200) as (app, receiver):
        destination = app.destinations.add(
            "a",
            settings(
                receiver.url("/a"),
                headers=(("Authorization", "env:AUTH"),),
                secrets=(SigningSecret("env:HOOK_SECRET"),),
            ),
        )
        app.destinations.add("broken", settings(receiver.url("/b"), secrets=(SigningSecret("env:BROKEN"),)))
        monkeypatch.setenv("BROKEN", "whsec_not-base64-but-secret!")  # only the worker sees it
        app.destinations.rotate_secret("a", "env:OTHER_SECRET", overlap_us=10**9)
        first_id, second_id = app.publish("order.paid", {"n": 1}, event_id=1).deliveries

        async def main() -> None:
            async with running_worker(app):
                states = {"delivered"}
                await until_async(
                    lambda: (
                        {show_delivery(app, delivery_id).disposition for delivery_id in (first_id, second_id)} & states
                    )
                )
                await until_async(
                    lambda: max(show_delivery(app, delivery_id).deferrals for delivery_id in (first_id, second_id)) >= 1
                )

        asyncio.run(main())
        assert all(request.headers["authorization"] == header for request in receiver.got)
        assert all(
            signature_is_valid(SECRET, request) and signature_is_valid(OTHER_SECRET, request)
            for request in receiver.got
        )
        texts = [
            repr(destination),
            str(destination),
            repr(destination.settings),
            json.dumps(destination.as_dict()),
            repr(app.destinations.get("a")),
        ]
        texts += [
            json.dumps([entry.as_dict() for entry in app.operations.timeline(delivery_id)])
            for delivery_id in (first_id, second_id)
        ]
        texts += [json.dumps(app.operations.show(first_id).as_dict()), caplog.text, *capsys.readouterr()]
        hidden = [value.removeprefix("whsec_") for value in (SECRET, OTHER_SECRET, "whsec_not-base64-but-secret!")]
        hidden += ["s3cr3t-header-value"]
        for text in texts:
            assert not [value for value in hidden if value in text]
        files = [path for path in tmp_path.rglob("*") if path.is_file()]  # the write-ahead log is still there
        assert any(path.name.endswith("-wal") and path.stat().st_size for path in files)
        for path in files:
            data = path.read_bytes()
            assert not [value for value in hidden if value.encode() in data], path
        assert "env:HOOK_SECRET" in json.dumps(destination.as_dict())  # a reference is shown


@pytest.mark.slow
@pytest.mark.promise("signing-secret-missing")
@pytest.mark.parametrize("value", [None, "garbage", "whsec_short", "", "whpk_AAAA"], ids=str)
@pytest.mark.full_except("None")
def test_unusable_secret_defers_without_using_an_attempt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, value: str | None
) -> None:
    monkeypatch.delenv("HOOK_SECRET")
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a")))
        if value is not None:
            monkeypatch.setenv("HOOK_SECRET", value)  # only the worker sees it
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: show_delivery(app, delivery_id).deferrals >= 1)
                view = show_delivery(app, delivery_id)
                assert (view.disposition, view.attempt, view.last_category) == ("waiting", 0, "own_fault")
                assert view.available_at - view.first_queued_at >= 1_000_000
                assert receiver.connections == 0
                monkeypatch.setenv("HOOK_SECRET", SECRET)
                await until_async(lambda: show_delivery(app, delivery_id).disposition == "delivered")

        asyncio.run(main())
        assert [attempt.deferrals for attempt in attempts(app, delivery_id)] == [1]
        assert attempt_outcomes(app, delivery_id) == [("delivered", "ok")]
        assert_verified(app)


@pytest.mark.promise("deferred-own-fault-charged")
@pytest.mark.full
def test_every_twentieth_consecutive_deferral_for_a_missing_secret_counts_as_an_attempt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("HOOK_SECRET")
    clock = ManualClock()
    with rig(tmp_path, clock=clock) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a"), policy=full_policy(max_attempts=2, base="1ms")))
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
        for _ in range(40):
            clock.now = show_delivery(app, delivery_id).available_at
            app.run(burst=True)
        assert [(attempt.outcome, attempt.category, attempt.deferrals) for attempt in attempts(app, delivery_id)] == [
            ("deferred", "own_fault", 19)
        ] * 2
        assert [(dead_letter.cause, dead_letter.category) for dead_letter in dead_letters(app)] == [
            ("attempts_exhausted", "own_fault")
        ]
        assert show_delivery(app, delivery_id).fence == 40
        assert receiver.connections == 0
        assert query(app, "SELECT count(*) FROM transition WHERE kind = 'deferred'")[0][0] <= 2  # coalesced
        assert_verified(app)


@pytest.mark.promise("signing-secret-missing")
def test_a_secret_from_a_file_is_read_again_when_it_changes(tmp_path: Path) -> None:
    file = tmp_path / "secret"
    file.write_text(SECRET + "\n")
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a"), secrets=(SigningSecret(f"file:{file}"),)))
        app.publish("order.paid", 1, event_id=1)
        drain(app)
        file.write_text(OTHER_SECRET + "\n")
        app.publish("order.paid", 1, event_id=2)
        drain(app)
        assert [
            (signature_is_valid(SECRET, request), signature_is_valid(OTHER_SECRET, request)) for request in receiver.got
        ] == [(True, False), (False, True)]


@pytest.mark.promise("secrets-are-references")
def test_secret_errors_show_the_reference_but_never_the_secret_value(tmp_path: Path) -> None:
    from redrive.webhooks.secrets import parse_ref, resolve

    with pytest.raises(RedriveError) as caught:
        resolve(parse_ref("env:NOT_THERE"))
    assert "env:NOT_THERE" in str(caught.value)
    with pytest.raises(RedriveError) as caught:
        parse_ref(SECRET)
    assert SECRET[6:] not in str(caught.value)
    assert SECRET[6:] not in repr(caught.value)
