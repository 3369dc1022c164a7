"""Secrets are references, and what they refer to never shows."""

import copy
import logging
import os
import pickle
from pathlib import Path
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redrive.errors import InvalidInput, RedriveError
from redrive.webhooks.secrets import (
    MAX_SECRET_BYTES,
    Secret,
    SecretCache,
    SecretRef,
    SecretUnavailable,
    parse_ref,
    resolve,
)

LITERAL = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("env:ACME_SECRET", SecretRef("env", "ACME_SECRET")),
        ("env:_a1", SecretRef("env", "_a1")),
        ("file:/run/secrets/acme", SecretRef("file", "/run/secrets/acme")),
        ("file:/with space/ü:x", SecretRef("file", "/with space/ü:x")),
    ],
)
def test_secret_references_parse_and_round_trip(text: str, expected: SecretRef) -> None:
    assert parse_ref(text) == expected
    assert str(parse_ref(text)) == text


@pytest.mark.promise("secrets-are-references")
@pytest.mark.parametrize(
    "text",
    [
        "",
        LITERAL,
        f"env:{LITERAL}",
        f"file:/{LITERAL}",
        f" {LITERAL}",
        "hunter2",
        "env",
        "env:",
        "env: A",
        "env:A B",
        "env:1A",
        "env:A-B",
        "env:A\n",
        "env:Ä",
        "env:" + "A" * 200,
        "ENV:A",
        "file:",
        "file:relative/path",
        "file:~/secret",
        "file:./secret",
        "file://host/path"[:5] + "x",
        "file:/a\x00b",
        "file:/a\nb",
        "file:/\ud800",
        "file:/" + "a" * 2000,
        "vault:x",
        "https://x/y",
        "-----BEGIN PRIVATE KEY-----",
        "Bearer abcdefghijklmnopqrst",
        None,
        b"env:A",
        7,
    ],
)
def test_invalid_secret_reference_is_rejected_without_echoing_it(text: object) -> None:
    with pytest.raises(InvalidInput) as caught:
        parse_ref(text)  # type: ignore[arg-type]
    error_text = f"{caught.value!r} {caught.value.as_dict()} {caught.value.__cause__} {caught.value.__context__}"
    assert LITERAL not in error_text
    assert "hunter2" not in error_text
    assert caught.value.param == "secret"


@given(st.text(min_size=3, max_size=60))
def test_error_never_echoes_arbitrary_rejected_input(text: str) -> None:
    marked = f"Zq{text}qZ"
    with pytest.raises(InvalidInput) as caught:
        parse_ref(marked)
    assert marked not in f"{caught.value}{caught.value.hint}"


@pytest.mark.promise("secrets-are-references")
def test_secret_is_masked_in_logs_and_cannot_be_copied_or_pickled(caplog: pytest.LogCaptureFixture) -> None:
    secret = Secret(b"hunter2")
    assert secret.reveal() == b"hunter2"
    logging.getLogger("test").warning("%s %r", secret, secret)
    rendered = f"{secret} {secret!r} {[secret]} {caplog.text} %s" % secret
    assert "hunter2" not in rendered
    assert "***" in rendered
    for attempt in (pickle.dumps, copy.copy, copy.deepcopy, hash):
        with pytest.raises(TypeError):
            attempt(secret)  # type: ignore[operator]
    assert secret == Secret(b"hunter2")
    assert secret != Secret(b"hunter3")
    assert secret != b"hunter2"


def test_env_secret_resolves_unless_it_is_missing_empty_or_too_large() -> None:
    ref = parse_ref("env:ACME")
    for text, expected in (("s", b"s"), ("ü\n", b"\xc3\xbc")):
        with patch.dict(os.environ, ACME=text):
            assert resolve(ref).reveal() == expected
    for environ in ({}, {"ACME": ""}, {"ACME": "x" * (MAX_SECRET_BYTES + 1)}):
        with patch.dict(os.environ, environ), pytest.raises(SecretUnavailable) as caught:
            resolve(ref)
        assert "env:ACME" in str(caught.value)
        assert "xx" not in str(caught.value)


def test_env_secret_is_read_from_the_process_environment_by_default(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REDRIVE_TEST_SECRET", "now")
    assert resolve(parse_ref("env:REDRIVE_TEST_SECRET")).reveal() == b"now"


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (b"s", b"s"),
        (b"s\n", b"s"),
        (b"s\r\n", b"s"),
        (b"s\n\n", b"s"),
        (b" s ", b"s"),
        (b"\r\n\ts t", b"s t"),
        (b"s\r", b"s"),
        (b"\xef\xbb\xbfs\r\n", b"s"),
        (b"\xff\x00\n", b"\xff\x00"),
        (b"x" * MAX_SECRET_BYTES, b"x" * MAX_SECRET_BYTES),
        (b"x" * MAX_SECRET_BYTES + b"\r\n", b"x" * MAX_SECRET_BYTES),
    ],
)
def test_file_secret_is_read_from_disk(tmp_path: Path, content: bytes, expected: bytes) -> None:
    path = tmp_path / "secret"
    path.write_bytes(content)
    assert resolve(SecretRef("file", str(path))).reveal() == expected


@pytest.mark.promise("files-as-people-save-them")
@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_file_secret_in_utf16_or_utf32_is_never_used_as_a_binary_key(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "secret"
    path.write_text("\ufeffsecret", encoding)
    with pytest.raises(SecretUnavailable, match="UTF-16"):
        resolve(SecretRef("file", str(path)))


@pytest.mark.parametrize("content", [b"", b"\n", b"\r\n", b"y" * (MAX_SECRET_BYTES + 1), b"y" * 200_000])
def test_unusable_secret_file_raises_without_leaking_its_content(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "secret"
    path.write_bytes(content)
    with pytest.raises(SecretUnavailable) as caught:
        resolve(SecretRef("file", str(path)))
    assert "yy" not in str(caught.value)


def test_non_regular_files_are_unavailable(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    for name in ("missing", "pipe", "."):
        with pytest.raises(SecretUnavailable) as caught:
            resolve(SecretRef("file", str(tmp_path / name)))
        assert isinstance(caught.value, RedriveError)
        assert caught.value.code == "secret_unavailable"
    with pytest.raises(SecretUnavailable, match="ENOENT"):
        resolve(SecretRef("file", str(tmp_path / "missing")))


def test_secret_cache_rereads_after_its_ttl_and_reuses_the_object_if_unchanged(
    tmp_path: Path,
) -> None:
    now = [0.0]
    path = tmp_path / "secret"
    path.write_bytes(b"one")
    ref = SecretRef("file", str(path))
    cache = SecretCache(clock=lambda: now[0])
    first = cache.resolve(ref)
    now[0] = 5.0
    assert cache.resolve(ref) is first
    path.write_bytes(b"two")  # same size, perhaps the same mtime
    assert cache.resolve(ref) is first
    now[0] = 5.999
    assert cache.resolve(ref) is first
    now[0] = 6.0
    assert cache.resolve(ref).reveal() == b"two"
    path.unlink()
    now[0] = 7.0
    for _ in range(2):
        with pytest.raises(SecretUnavailable):
            cache.resolve(ref)
    path.write_bytes(b"three")
    assert cache.resolve(ref).reveal() == b"three"


def test_secret_cache_size_is_bounded() -> None:
    cache = SecretCache(clock=lambda: 0.0)
    with patch.dict(os.environ, {f"V{i}": "x" for i in range(5000)}):
        for i in range(5000):
            cache.resolve(SecretRef("env", f"V{i}"))
    assert len(cache._held) <= 4096
