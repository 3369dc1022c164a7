"""The keys that encrypt stored secrets, with AES-256-GCM. They come from the application, never from the ledger."""

import os
import re
from base64 import b64decode, b64encode
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

lazy from cryptography.hazmat.primitives.hashes import SHA256
lazy from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from redrive.domain.options import errors_at
from redrive.errors import ConfigError
from redrive.webhooks.secrets import Secret, SecretCache, SecretRef, SecretUnavailable, parse_ref

if TYPE_CHECKING:  # defining a field would trigger a lazy import
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

MIN_KEY_LENGTH: Final = 32
KEY_ID_LENGTH: Final = 12
_NONCE_BYTES: Final = 12
_GENERATE_HINT: Final = "generate one with: openssl rand -base64 32"
MISSING_KEYS_HINT: Final = f'add "env:REDRIVE_SECRET_KEY" to secret_keys, and {_GENERATE_HINT}'
_MISTYPED_REFERENCE: Final = re.compile(r"(?i:env|file):|\$\{?[A-Z][A-Z0-9_]*\}?$|(~|\.\.?|/[a-z]{3,}|/Users)/")
"""A variable or path that would otherwise become a guessable key. Base64 keys can start with a slash too."""


class _Key(NamedTuple):
    """A cipher, and an ID that identifies its key without revealing it."""

    id: str
    cipher: AESGCM
    hash_key: bytes


class SecretKeys:
    """An application's ``secret_keys``. The first key encrypts, and any of them decrypts.

    Each entry is ``env:NAME``, ``file:/absolute/path`` or the key itself. References are read on first use.
    """

    def __init__(self, keys: str | Sequence[str] = ()) -> None:
        self._sources = tuple(map(_parse_source, keys if isinstance(keys, list | tuple) else [keys]))
        self._references = SecretCache()
        self._derived: dict[bytes, _Key] = {}

    def __bool__(self) -> bool:
        return bool(self._sources)

    @property
    def current_id(self) -> str:
        """The ID of the key that encrypts."""
        return self._current().id

    @property
    def derived_hash_key(self) -> bytes:
        """An HMAC key that is derived from the key that encrypts."""
        return self._current().hash_key

    def readable_ids(self) -> set[str]:
        """Return the IDs of the keys that this process can read."""
        return set(self._readable())

    def explain_missing_key(self) -> str:
        """Return the likely reason that a ciphertext's key is not among :meth:`readable_ids`."""
        try:
            key_ids = [self._load(source).id for source in self._sources]
        except SecretUnavailable as exc:
            return exc.message
        return f"secret_keys has only {', '.join(key_ids)}" if key_ids else "this process has no secret_keys"

    def encrypt(self, value: bytes, context: bytes) -> str:
        """Return a ciphertext that can be decrypted only with the same ``context``."""
        key, nonce = self._current(), os.urandom(_NONCE_BYTES)
        return f"{key.id}.{b64encode(nonce + key.cipher.encrypt(nonce, value, context)).decode()}"

    def decrypt(self, ciphertext: str, context: bytes) -> Secret:
        """Return the value in a result of :meth:`encrypt`, or raise :class:`SecretUnavailable`."""
        key_id, _, encoded = ciphertext.partition(".")
        key = self._readable().get(key_id)
        if key is None:
            raise SecretUnavailable(
                f"a stored secret needs the key {key_id}, but {self.explain_missing_key()}",
                param="secret_keys",
                hint="give every process the same secret_keys, and keep an old key until redrive ledger rekey has run",
            )
        try:
            sealed = b64decode(encoded)
            return Secret(key.cipher.decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], context))
        except Exception:  # InvalidTag, or malformed base64
            raise SecretUnavailable(
                "a stored secret was altered, or copied from another destination",
                param="secret",
                hint="rotate the endpoint's secret and set its headers again",
            ) from None

    def _current(self) -> _Key:
        if not self._sources:
            raise SecretUnavailable(
                "secrets cannot be stored because no secret_keys are configured",
                param="secret_keys",
                hint=MISSING_KEYS_HINT,
            )
        return self._load(self._sources[0])

    def _readable(self) -> dict[str, _Key]:
        keys = {}
        for source in self._sources:
            try:
                key = self._load(source)
            except SecretUnavailable:
                continue
            keys[key.id] = key
        return keys

    def _load(self, source: SecretRef | Secret) -> _Key:
        text = (source if isinstance(source, Secret) else self._references.resolve(source)).reveal()
        if len(text) < MIN_KEY_LENGTH:
            raise SecretUnavailable(
                f"the key in {source} is shorter than {MIN_KEY_LENGTH} characters",
                param="secret_keys",
                hint=_GENERATE_HINT,
            )
        if text not in self._derived:
            self._derived[text] = _derive(text)
        return self._derived[text]


def _parse_source(entry: object) -> SecretRef | Secret:
    if isinstance(entry, str) and entry.startswith(("env:", "file:")):
        with errors_at(param="secret_keys", kind=ConfigError):
            return parse_ref(entry)
    if not isinstance(entry, str) or len(entry.strip()) < MIN_KEY_LENGTH:
        raise ConfigError(
            f"each of secret_keys must be env:NAME, file:/absolute/path or text of {MIN_KEY_LENGTH} or more characters",
            param="secret_keys",
            hint=_GENERATE_HINT,
        )
    if _MISTYPED_REFERENCE.match(entry.strip()):
        raise ConfigError(
            "one of secret_keys looks like a file path or a variable's name instead of a key",
            param="secret_keys",
            hint="write env:NAME or file:/absolute/path, with the prefix in lower case",
        )
    return Secret(entry.strip().encode("utf-8", "surrogateescape"))


def _derive(text: bytes) -> _Key:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    material = HKDF(SHA256(), 32 + KEY_ID_LENGTH // 2, salt=None, info=b"redrive stored secrets 1").derive(text)
    hash_key = HKDF(SHA256(), 32, salt=None, info=b"redrive payload hashes 1").derive(text)
    return _Key(material[32:].hex(), AESGCM(material[:32]), hash_key)
