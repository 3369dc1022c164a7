"""Secret references: ``env:NAME``, ``file:/absolute/path``, or ``stored:secret-NUMBER`` for an encrypted value.

Settings, logs, errors and the console only ever contain the reference. The value is read on demand and wrapped in
:class:`Secret`, which masks it when printed.
"""

import errno
import hmac
import os
import re
import stat
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal, NoReturn

from redrive.domain.text import WIDE_MARKS, strip_bom
from redrive.errors import ConfigError, InvalidInput, RedriveError
from redrive.process.unix import IS_UNIX

MAX_SECRET_BYTES = 16_384
"""Maximum size of a secret, in bytes."""

TTL_S = 1.0
"""Seconds for which a secret is cached. A rotated secret takes effect within this time."""

_ENV_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,127}")
_STORED = re.compile(r"stored:secret-[1-9][0-9]{0,8}")
_LITERAL = re.compile(r"whs(?:ec|k)_|-----BEGIN|^(?:bearer|basic) +[A-Za-z0-9._~+/=-]{16,}", re.IGNORECASE)
_UNPRINTABLE = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\udfff]")
_MAX_CACHED = 4096
_HINT = "use a reference: env:NAME or file:/absolute/path"


class SecretUnavailable(RedriveError):
    """A secret has expired or cannot be read on this host. Nothing was sent, and it does not count as an attempt."""

    code = "secret_unavailable"
    http_status = 503


@dataclass(frozen=True, slots=True)
class SecretRef:
    """The location of a secret, safe to store and print. ``str(ref)`` is the inverse of :func:`parse_ref`."""

    kind: Literal["env", "file", "stored"]
    name: str

    def __str__(self) -> str:
        return f"{self.kind}:{self.name}"


class Secret:
    """A secret value that is masked when printed and cannot be pickled or hashed. Read it with ``reveal()``."""

    __slots__ = ("_value",)

    def __init__(self, value: bytes) -> None:
        self._value = value

    def reveal(self) -> bytes:
        """Return the secret's value. Use it only for signing and in outgoing headers."""
        return self._value

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Secret) and hmac.compare_digest(self._value, other._value)

    def __repr__(self) -> str:
        return "***"

    def __reduce_ex__(self, protocol: object) -> NoReturn:
        raise TypeError("a secret cannot be pickled or copied")


def looks_like_ref(text: str) -> bool:
    """Return whether the text starts with ``env:`` or ``file:``, or refers to a stored secret."""
    return text.startswith(("env:", "file:")) or is_stored_ref(text)


def is_stored_ref(text: str) -> bool:
    """Return whether the text refers to a secret that is stored, encrypted, in the ledger."""
    return _STORED.fullmatch(text) is not None


def stored_ref(number: int) -> str:
    """Return the reference to one of a destination's stored secrets."""
    return f"stored:secret-{number}"


def looks_like_literal(text: str) -> bool:
    """Return whether the text looks like an actual signing secret, PEM key or HTTP credential."""
    return _LITERAL.search(text) is not None


def parse_ref(text: str, param: str = "secret") -> SecretRef:
    """Parse a secret reference. Raises :class:`InvalidInput` without quoting the text, which may be a secret.

    ``env:NAME`` allows letters, digits and ``_``. ``file:PATH`` must be absolute, because workers, the console and the
    CLI run in different directories. Other schemes and text that looks like a secret are rejected.
    """
    if not isinstance(text, str):
        raise InvalidInput(f"a secret reference must be text, not {type(text).__name__}", param=param)
    kind, _, name = text.partition(":")
    if kind == "stored" and is_stored_ref(text):
        return SecretRef("stored", name)
    if looks_like_literal(text):
        raise InvalidInput("this looks like a secret, not a reference to one", param=param, hint=_HINT)
    if kind == "env":
        if not _ENV_NAME.fullmatch(name):
            raise InvalidInput(
                "env: must be followed by an environment variable name (letters, digits and _)",
                param=param,
                hint=_HINT,
            )
        return SecretRef("env", name)
    if kind == "file":
        if not name.startswith("/") or len(name) > 1024 or _UNPRINTABLE.search(name):
            raise InvalidInput(
                "file: must be followed by an absolute path without control characters", param=param, hint=_HINT
            )
        return SecretRef("file", name)
    raise InvalidInput("not a secret reference", param=param, hint=_HINT)


def resolve(ref: SecretRef) -> Secret:
    """Read a secret. Raises :class:`SecretUnavailable`, which includes only the reference.

    The secret must be non-empty and at most :data:`MAX_SECRET_BYTES`.
    """
    value = read_value(ref)
    if not value:
        raise _unavailable_error(ref, "is empty")
    if len(value) > MAX_SECRET_BYTES:
        raise _unavailable_error(ref, f"is longer than {MAX_SECRET_BYTES} bytes")
    return Secret(value)


def resolve_setting(value: str, name: str) -> str:
    """Return a setting's value, or the text that it refers to. Raises :class:`ConfigError` if that is unavailable."""
    if not looks_like_ref(value):
        return value
    try:
        return resolve(parse_ref(value, name)).reveal().decode(errors="replace")
    except (InvalidInput, SecretUnavailable) as error:
        hint = error.hint or f"provide {value} to this process, or change the {name} setting"
        raise ConfigError(f"{name}: {error.message}", param=name, hint=hint) from None


def read_value(ref: SecretRef) -> bytes:
    """Read a reference's value without validating it. Raises :class:`SecretUnavailable` if it cannot be read.

    Surrounding whitespace and a file's byte-order mark are removed, since editors and shells add them. A file must be a
    regular file, because a pipe would block.
    """
    if ref.kind == "stored":
        raise _unavailable_error(ref, "can be used only by the endpoint that stores it")
    if ref.kind == "env":
        text = os.environ.get(ref.name)
        if text is None:
            raise _unavailable_error(ref, "is not set")
        value = text.encode("utf-8", "surrogateescape")
    else:
        value = strip_bom(_read_file(ref))
        if value.startswith(WIDE_MARKS):  # a key may be binary, so these bytes would otherwise sign requests
            raise _unavailable_error(ref, "is saved as UTF-16 or UTF-32; save it again as UTF-8")
    return value.strip(b" \t\r\n")


class SecretCache:
    """Cache that reads each secret at most once per :data:`TTL_S`. Failures are not cached.

    The same :class:`Secret` object is returned until the value changes, so callers can compare by identity to decide
    whether to rebuild a signer.
    """

    __slots__ = ("_clock", "_held")

    def __init__(self, *, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._held: dict[SecretRef, tuple[float, Secret]] = {}
        """The cached secrets, each preceded by its expiry time."""

    def resolve(self, ref: SecretRef) -> Secret:
        """Return the secret, rereading it after the TTL. Raises :class:`SecretUnavailable` if it is unreadable."""
        now = self._clock()
        cached = self._held.get(ref)
        if cached is not None and now < cached[0]:
            return cached[1]
        self._held.pop(ref, None)
        secret = resolve(ref)
        if cached is not None and cached[1] == secret:
            secret = cached[1]
        if len(self._held) >= _MAX_CACHED:
            self._held.clear()
        self._held[ref] = (now + TTL_S, secret)
        return secret


def _read_file(ref: SecretRef) -> bytes:
    flags = os.O_NONBLOCK | os.O_NOCTTY if IS_UNIX else getattr(os, "O_BINARY", 0)
    try:
        descriptor = os.open(ref.name, os.O_RDONLY | flags)
    except OSError as error:
        raise _unavailable_error(ref, f"cannot be read ({errno.errorcode.get(error.errno or 0, 'error')})") from None
    try:
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise _unavailable_error(ref, "is not a regular file")
        # Read past the limit to allow for a line ending and to detect an oversized file.
        content = b""
        while chunk := os.read(descriptor, MAX_SECRET_BYTES + 3 - len(content)):
            content += chunk
        return content
    except OSError as error:
        raise _unavailable_error(ref, f"cannot be read ({errno.errorcode.get(error.errno or 0, 'error')})") from None
    finally:
        os.close(descriptor)


def _unavailable_error(ref: SecretRef, problem: str) -> SecretUnavailable:
    return SecretUnavailable(f"the secret {ref} {problem}", param="secret")
