"""Encryption of sensitive payloads, results and checkpoints with the application's ``secret_keys``.

A sensitive payload's hash is an HMAC, so that it cannot confirm a guess. The *hash key* is derived from a secret key,
and then stored in encrypted form, so that hashes stay comparable after that secret key is retired.
"""

import hmac
from contextlib import suppress
from typing import Final, Literal
from weakref import WeakKeyDictionary

from redrive.domain.delivery import EventToInsert, Lease, NewDelivery, SensitiveLease
from redrive.domain.envelope import Undecodable, payload_hash
from redrive.domain.sensitive import ENCRYPTED_PREFIX, encrypted_type, original_type
from redrive.errors import ConfigError
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.webhooks.secret_keys import KEY_ID_LENGTH, MISSING_KEYS_HINT, SecretKeys
from redrive.webhooks.secrets import SecretUnavailable

DataKind = Literal["payload", "result", "checkpoint"]
HASH_KEY_OWNER: Final = ""
"""The destination ID under which the table of stored secrets holds hash keys."""
_HASH_KEY_CONTEXT: Final = b"hash key"
_hash_keys: Final[WeakKeyDictionary[Ledger, tuple[SecretKeys, bytes]]] = WeakKeyDictionary()


class PayloadCipher:
    """Encrypts and decrypts one ledger's sensitive data. A ciphertext is bound to its tenant and kind.

    Decryption raises :class:`SecretUnavailable` without the key, and :class:`Undecodable` for erased or altered data.
    """

    def __init__(self, keys: SecretKeys | None, ledger: Ledger) -> None:
        self._keys = keys or SecretKeys()
        self._ledger = ledger

    def encrypt(self, kind: DataKind, tenant: str, body: bytes) -> bytes:
        """Encrypt with the first key. The result is ASCII, and starts with the key's ID."""
        self._require_keys()
        return self._keys.encrypt(body, f"{kind}\0{tenant}".encode()).encode()

    def decrypt(self, kind: DataKind, tenant: str, ciphertext: bytes) -> bytes:
        """Return the body in a result of :meth:`encrypt`."""
        if ciphertext.find(b".") == KEY_ID_LENGTH:
            try:
                return self._keys.decrypt(ciphertext.decode("latin-1"), f"{kind}\0{tenant}".encode()).reveal()
            except SecretUnavailable as exc:
                if exc.param == "secret_keys":
                    raise
        raise Undecodable(f"the encrypted {kind} was erased or altered")

    def rekey(self, kind: DataKind, tenant: str, ciphertext: bytes) -> bytes:
        """Return a ciphertext that the first key decrypts, which is the given one if possible."""
        if ciphertext.startswith(self._keys.current_id.encode()):
            return ciphertext
        return self.encrypt(kind, tenant, self.decrypt(kind, tenant, ciphertext))

    def encrypt_item[Item: (NewDelivery, EventToInsert)](self, item: Item) -> Item:
        """Return a job or event with an encrypted payload and a keyed hash."""
        body = item.payload or b""
        return item._replace(
            payload=self.encrypt("payload", item.tenant, body),
            payload_hash=self.keyed_hash(item.tenant, item.payload_hash),
            content_type=encrypted_type(item.content_type),
        )

    def decrypt_lease(self, lease: Lease) -> SensitiveLease:
        """Return the lease with its plain payload, and with the plain hash that decoders check."""
        body = self.decrypt("payload", lease.tenant, bytes(lease.payload or b""))
        _ = self._keys.current_id  # the job must not start if its result could not be encrypted
        content_type = original_type(lease.content_type)
        plain = lease._replace(payload=body, content_type=content_type, payload_hash=payload_hash(content_type, body))
        return SensitiveLease._make(plain)

    def encrypt_json(self, kind: DataKind, tenant: str, text: str) -> str:
        """Return the stored form of a sensitive result or checkpoint."""
        return ENCRYPTED_PREFIX + self.encrypt(kind, tenant, text.encode()).decode()

    def decrypt_json(self, kind: DataKind, tenant: str, stored: str) -> str:
        """Return the JSON of a stored result or checkpoint, whether or not it is encrypted."""
        if not stored.startswith(ENCRYPTED_PREFIX):
            return stored
        return self.decrypt(kind, tenant, stored.removeprefix(ENCRYPTED_PREFIX).encode()).decode()

    def decrypt_result(self, tenant: str, stored: str) -> str | None:
        """Return the JSON of a stored result, or None if it cannot be decrypted."""
        with suppress(SecretUnavailable, Undecodable):
            return self.decrypt_json("result", tenant, stored)
        return None

    def keyed_hash(self, tenant: str, data: bytes) -> bytes:
        """Return an HMAC that is the same in every process. The first call reads the hash key from the ledger."""
        keys, hash_key = _hash_keys.get(self._ledger, (None, b""))
        if keys is not self._keys:
            self._require_keys()
            hash_key = self._ledger.lookup_sync(self._load_hash_key)
        return hmac.digest(hash_key, f"{tenant}\0".encode() + data, "sha256")

    def store_hash_key(self, tx: Tx, now: int) -> None:
        """Store the hash key, encrypted with the first key. It replaces one that a process without older keys chose."""
        ciphertext = self._keys.encrypt(self._load_hash_key(tx), _HASH_KEY_CONTEXT)
        number = 0
        for number, stored in tx.rows(sql("stored_secret_list"), (HASH_KEY_OWNER,)):
            if stored.startswith(self._keys.current_id):
                tx.run(sql("stored_secret_replace"), (HASH_KEY_OWNER, number, stored, ciphertext))
                return
        tx.run(sql("hash_key_insert"), (HASH_KEY_OWNER, number + 1, ciphertext))

    def older_hash_keys(self, tx: Tx) -> list[int]:
        """Return the numbers of the hash key's copies under other configured keys, which remain until a rekey."""
        older_ids = self._keys.readable_ids() - {self._keys.current_id}
        rows = tx.rows(sql("stored_secret_list"), (HASH_KEY_OWNER,))
        return [number for number, ciphertext in rows if ciphertext[:KEY_ID_LENGTH] in older_ids]

    def delete_older_hash_keys(self, tx: Tx, now: int) -> None:
        """Record that a rekey has finished."""
        for number in self.older_hash_keys(tx):
            tx.run(sql("stored_secret_delete"), (HASH_KEY_OWNER, number))

    def _load_hash_key(self, tx: Tx) -> bytes:
        hash_key = self._keys.derived_hash_key
        for _, ciphertext in tx.rows(sql("stored_secret_list"), (HASH_KEY_OWNER,)):
            with suppress(SecretUnavailable):  # it belongs to a retired key, or to another application
                hash_key = self._keys.decrypt(ciphertext, _HASH_KEY_CONTEXT).reveal()
                break  # the oldest applies
        _hash_keys[self._ledger] = self._keys, hash_key
        return hash_key

    def _require_keys(self) -> None:
        if not self._keys:
            message = "sensitive data cannot be encrypted, because no secret_keys are configured"
            raise ConfigError(message, param="secret_keys", hint=MISSING_KEYS_HINT)
