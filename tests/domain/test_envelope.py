"""Envelopes: an old and a new decoder side by side, corruption, and what an error may not say."""

import hashlib
import json
import traceback
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redrive.domain import envelope
from redrive.domain.envelope import Decoders, Undecodable, payload_hash
from redrive.domain.identity import compute_route_id
from redrive.errors import ConfigError

JSON = "application/json"
SECRET = "hunter2-4111111111111111"


def decode_v2(body: bytes) -> Any:
    """A newer release's format: a two-byte magic ahead of the JSON."""
    if body[:2] != b"v2":
        raise ValueError(f"no magic in {body!r}")
    return {"v2": json.loads(body[2:])}


OLD = Decoders({1: envelope.decode_json})
NEW = Decoders({1: envelope.decode_json, 2: decode_v2})
V1, V2 = b'{"order": 7}', b'v2{"order": 7}'


def read(decoders: Decoders, version: int, body: bytes, content_type: str = JSON) -> Any:
    return decoders.decode(version, content_type, body, payload_hash(content_type, body))


# ---- a rolling deploy -------------------------------------------------------------------------


@pytest.mark.promise("envelope-versioned", "envelope-side-by-side")
def test_decoders_with_and_without_version_2_support_both_read_version_1_payloads() -> None:
    assert read(OLD, 1, V1) == read(NEW, 1, V1) == {"order": 7}


@pytest.mark.promise("envelope-side-by-side")
def test_version_2_payload_is_undecodable_without_a_version_2_decoder() -> None:
    assert read(NEW, 2, V2) == {"v2": {"order": 7}}
    with pytest.raises(Undecodable, match="version 2 is not known"):
        read(OLD, 2, V2)


@pytest.mark.promise("envelope-unknown-version-left")
def test_unknown_version_is_reported_before_the_hash_is_checked() -> None:
    """Work for a newer release must not be called corrupt by an older one."""
    for body, digest in ((V2, b"wrong"), (b"\xff", payload_hash(JSON, b"\xff"))):
        with pytest.raises(Undecodable, match="not known"):
            OLD.decode(2, JSON, body, digest)


@pytest.mark.promise("envelope-versioned")
def test_worker_claims_only_payload_versions_that_it_can_decode() -> None:
    assert OLD.versions == {1}
    assert NEW.versions == {1, 2}
    old, new = ({compute_route_id("invoice", version) for version in d.versions} for d in (OLD, NEW))
    assert old < new
    assert compute_route_id("invoice", 2) in new - old


@pytest.mark.promise("envelope-versioned")
def test_default_decoder_reads_the_current_payload_version() -> None:
    assert Decoders().versions == {envelope.CURRENT_VERSION} == {1}
    assert read(Decoders(), envelope.CURRENT_VERSION, V1) == {"order": 7}


def test_decoders_are_unaffected_by_later_changes_to_their_source_dict() -> None:
    mapping: dict[int, Callable[[bytes], Any]] = {1: envelope.decode_json}
    decoders = Decoders(mapping)
    mapping[2] = decode_v2
    assert decoders.versions == {1}


@pytest.mark.parametrize("version", [0, -1, 32768, True, "1", 1.0, None])
def test_payload_version_must_be_a_small_positive_integer(version: Any) -> None:
    with pytest.raises(ConfigError) as caught:
        Decoders({version: envelope.decode_json})
    assert caught.value.param == "decoders"
    assert Decoders({1: envelope.decode_json, 32767: decode_v2}).versions == {1, 32767}


# ---- corruption -------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.promise("envelope-corrupt")
@settings(deadline=None)
@given(st.binary(min_size=1, max_size=64), st.data())
def test_corruption_is_detected_before_the_decoder_is_called(body: bytes, data: st.DataObject) -> None:
    decoded: list[bytes] = []
    decoders = Decoders({1: decoded.append})
    digest = payload_hash(JSON, body)
    bit = data.draw(st.integers(0, len(body) * 8 - 1))
    changed = bytearray(body)
    changed[bit // 8] ^= 1 << bit % 8
    for stored in (bytes(changed), body[:-1], body + b"\x00"):
        with pytest.raises(Undecodable, match="does not match its hash"):
            decoders.decode(1, JSON, stored, digest)
    assert decoded == []
    decoders.decode(1, JSON, body, digest)
    assert decoded == [body]


def test_changed_content_type_is_detected() -> None:
    with pytest.raises(Undecodable, match="hash"):
        OLD.decode(1, "text/plain", V1, payload_hash(JSON, V1))


@pytest.mark.promise("envelope-corrupt")
@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"{",
        b'{"order": 7}}',
        b"\xff\xfe",
        b'{"a": NaN}',
        b"[Infinity]",
        b"-Infinity",
        '{"order": 7}'.encode("utf-16"),
        b"\xef\xbb\xbf{}",
        b'"\xed\xa0\x80"',
        b"[" * 100_000,
    ],
)
def test_invalid_version_1_payload_raises_undecodable(body: bytes) -> None:
    with pytest.raises(Undecodable, match="not a valid version 1 envelope"):
        read(OLD, 1, body)


def leaky(body: bytes) -> Any:
    raise RuntimeError(f"cannot read {body!r}")


@pytest.mark.promise("errors-carry-no-data")
@pytest.mark.parametrize(
    ("decoder", "body"),
    [
        (envelope.decode_json, b'{"card": "' + SECRET.encode()),
        (envelope.decode_json, SECRET.encode() + b"\xff"),
        (decode_v2, SECRET.encode()),
        (leaky, SECRET.encode()),
    ],
)
def test_no_byte_of_the_payload_is_in_the_error(decoder: Callable[[bytes], Any], body: bytes) -> None:
    decoders = Decoders({1: decoder})
    for digest in (payload_hash(JSON, body), payload_hash(JSON, b"other")):
        with pytest.raises(Undecodable) as caught:
            decoders.decode(1, JSON, body, digest)
        error_text = "".join(traceback.format_exception(caught.value)) + repr(caught.value.args)
        assert SECRET not in error_text
        assert "hunter2" not in error_text
        assert caught.value.__cause__ is None


def test_memory_error_is_not_reported_as_corruption() -> None:
    def starved(body: bytes) -> Any:
        raise MemoryError

    with pytest.raises(MemoryError):
        read(Decoders({1: starved}), 1, V1)


def test_keyboard_interrupt_in_a_decoder_is_not_reported_as_payload_corruption() -> None:
    def interrupted(body: bytes) -> Any:
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        read(Decoders({1: interrupted}), 1, V1)


# ---- hash and built-in decoders ---------------------------------------------------------------


def test_payload_hash_matches_its_golden_value() -> None:
    """Frozen: it is kept with every identity, and decides between duplicate and conflict."""
    assert payload_hash(JSON, V1) == hashlib.sha256(b'application/json\x00{"order": 7}').digest()
    golden = "2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc"
    assert payload_hash(JSON, b"{}").hex() == golden


def test_hash_distinguishes_content_type_from_body() -> None:
    hashes = {
        payload_hash("text/plain", b""),
        payload_hash("", b"text/plain"),
        payload_hash(JSON, b"{}"),
        payload_hash(JSON, b"{} "),
        payload_hash(JSON, b'{"a":1,"b":2}'),
        payload_hash(JSON, b'{"b":2,"a":1}'),
        payload_hash(JSON + "; charset=utf-8", b"{}"),
    }
    assert len(hashes) == 7


@pytest.mark.promise("publish-bytes")
@pytest.mark.parametrize("body", [b"", b"\x00\xff", V1, b'{ "a" :1.0,"\\u001b":"\\u001B"}\n'])
def test_opaque_payload_is_decoded_byte_for_byte(body: bytes) -> None:
    assert read(Decoders({1: envelope.decode_opaque}), 1, body, "text/plain") == body


def test_escaped_nul_in_a_json_payload_is_preserved() -> None:
    assert read(OLD, 1, b'{"a": "x\\u0000y"}') == {"a": "x\x00y"}
