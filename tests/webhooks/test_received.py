"""Verifying as a receiver does: headers and bodies as frameworks hand them over, and why a request is refused."""

import json
from email.message import Message as EmailMessage
from typing import Any

import pytest
from tests.support.signing_keys import generate_keypair

from redrive.errors import InvalidInput
from redrive.receiver import SignatureInvalid, sign, verify
from redrive.webhooks.signing import Signer

SECRET, OTHER = f"whsec_{'c2Vj' * 8}", f"whsec_{'b3Ro' * 8}"
ID, AT, BODY = "dlv_0123456789abcdefghjkmnpqrs", 1_700_000_000, '{"order":"Ä-1","n":[1,2]}\n'.encode()
HEADERS = {
    "webhook-id": ID,
    "webhook-timestamp": str(AT),
    "webhook-signature": Signer([SECRET]).sign(ID, AT, BODY),
    "content-length": str(len(BODY)),
    "redrive-event-id": "evt_1",
    "redrive-event-type": "order.paid",
}


def email(headers: dict[str, str]) -> EmailMessage:
    message = EmailMessage()
    for name, value in headers.items():
        message[name.title()] = value
    return message


def environ(headers: dict[str, str]) -> dict[str, Any]:
    names = {name: f"HTTP_{name.upper().replace('-', '_')}" for name in headers} | {"content-length": "CONTENT_LENGTH"}
    return {"wsgi.version": (1, 0), "wsgi.input": object()} | {names[name]: value for name, value in headers.items()}


@pytest.mark.promise("receiver-verifies")
@pytest.mark.parametrize(
    "headers",
    [
        HEADERS,
        {name.upper(): value for name, value in HEADERS.items()},
        {name.encode(): value.encode() for name, value in HEADERS.items()},
        [(name.encode(), value.encode()) for name, value in HEADERS.items()],
        email(HEADERS),
        environ(HEADERS),
    ],
    ids=["mapping", "upper case", "bytes", "ASGI pairs", "http.server", "WSGI"],
)
@pytest.mark.parametrize(
    "body", [BODY, bytearray(BODY), memoryview(BODY), BODY.decode()], ids=lambda body_value: type(body_value).__name__
)
@pytest.mark.parametrize("key", [SECRET, f" {SECRET}\r\n", [OTHER, SECRET]], ids=["secret", "spaces", "two"])
def test_verify_accepts_the_header_and_body_types_of_frameworks(headers: Any, body: Any, key: Any) -> None:
    message = verify(key, headers, body, now=AT + 299)
    assert (message.id, message.sent_at, message.body) == (ID, AT, BODY)
    assert message.json() == {"order": "Ä-1", "n": [1, 2]}
    assert (message.event_id, message.event_type) == ("evt_1", "order.paid")


def without(*names: str) -> dict[str, str]:
    return {name: value for name, value in HEADERS.items() if name not in names}


PRIVATE, PUBLIC = generate_keypair()
ASYMMETRIC = HEADERS | {"webhook-signature": Signer([PRIVATE]).sign(ID, AT, BODY)}
RESERIALIZED_BODY = json.dumps(json.loads(BODY)).encode()


@pytest.mark.promise("receiver-says-why")
@pytest.mark.parametrize(
    ("key", "headers", "body", "now", "expected"),
    [
        (SECRET, without("webhook-signature"), BODY, AT, "the request has no webhook-signature"),
        (SECRET, {}, BODY, AT, "the request has no webhook-id and no webhook-timestamp and no webhook-signature"),
        (SECRET, HEADERS, BODY, AT + 3600, "3600 s old; the tolerance is 300 s"),
        (SECRET, HEADERS, BODY, AT - 301, "301 s ahead; the tolerance is 300 s"),
        (
            SECRET,
            HEADERS,
            RESERIALIZED_BODY,
            AT,
            f"has {len(RESERIALIZED_BODY)} bytes, but Content-Length is {len(BODY)}",
        ),
        (SECRET, HEADERS, b"", AT, f"has 0 bytes, but Content-Length is {len(BODY)}"),
        (SECRET, without("content-length"), RESERIALIZED_BODY, AT, "wrong or the body"),
        (SECRET, HEADERS | {"content-length": "9" * 5000}, RESERIALIZED_BODY, AT, "secret is wrong"),
        (OTHER, HEADERS, BODY, AT, "secret is wrong"),
        (SECRET, ASYMMETRIC, BODY, AT, "the signatures are v1a, and the keys verify v1"),
        ([PUBLIC, PUBLIC], HEADERS, BODY, AT, "the signatures are v1, and the keys verify v1a"),
        (SECRET, HEADERS | {"webhook-signature": "v9,x\x1b[31m"}, BODY, AT, "secret is wrong"),
    ],
)
def test_signature_error_explains_the_problem_without_leaking_the_secret(
    key: Any, headers: Any, body: Any, now: int, expected: str
) -> None:
    with pytest.raises(SignatureInvalid) as caught:
        verify(key, headers, body, now=now)
    error_text = f"{caught.value} {caught.value.hint} {caught.value.__cause__}"
    assert expected in error_text
    assert "\x1b" not in error_text
    for secret in key if isinstance(key, list) else [key]:
        assert secret[8:] not in error_text


@pytest.mark.promise("receiver-says-why")
@pytest.mark.parametrize(
    ("key", "headers", "body", "param"),
    [
        (None, HEADERS, BODY, "secret"),
        ("", HEADERS, BODY, "secret"),
        ([], HEADERS, BODY, "secret"),
        (SECRET.encode(), HEADERS, BODY, "secret"),
        (SECRET, None, BODY, "headers"),
        (SECRET, "webhook-id: 1", BODY, "headers"),
        (SECRET, {"webhook-id": [ID]}, BODY, "headers"),
        (SECRET, HEADERS, {"order": "Ä-1"}, "body"),
        (SECRET, HEADERS, None, "body"),
    ],
)
def test_receiver_misconfiguration_raises_invalid_input(key: Any, headers: Any, body: Any, param: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        verify(key, headers, body, now=AT)
    assert caught.value.param == param


@pytest.mark.promise("receiver-verifies")
def test_sign_helper_matches_the_senders_signature() -> None:
    assert sign(f"{SECRET}\n", BODY.decode(), message_id=ID, now=AT + 0.9).items() <= HEADERS.items()
    first, second = sign(SECRET, BODY), sign(SECRET, BODY)
    assert verify(SECRET, first, BODY).id != verify(SECRET, second, BODY).id


@pytest.mark.promise("receiver-verifies")
def test_verify_uses_the_system_clock_by_default() -> None:
    with pytest.raises(SignatureInvalid) as caught:
        verify(SECRET, HEADERS, BODY)
    assert caught.value.reason == "too_old"
    signed = ASYMMETRIC | {"webhook-signature": Signer([PRIVATE], "dst_1").sign(ID, AT, BODY)}
    assert verify(PUBLIC, signed, BODY, now=AT, endpoint_id="dst_1").id == ID
