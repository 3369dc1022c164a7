"""Secrets that the ledger stores in encrypted form, and that settings refer to as ``stored:secret-NUMBER``.

A reference is resolved only among its own destination's secrets. The tenant, destination and number are authenticated
with the value, so a row that is copied to another destination cannot be decrypted.
"""

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import Final

from redrive.errors import RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, failed, ok, warning
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Row, Tx
from redrive.webhooks.payload_cipher import PayloadCipher
from redrive.webhooks.secret_keys import KEY_ID_LENGTH, SecretKeys
from redrive.webhooks.secrets import Secret, SecretUnavailable, stored_ref
lazy from redrive.webhooks.payload_rekey import rekeyed_pages

_BATCH_SIZE: Final = 500
_REPLACE_SECRET: Final = "stored_secret_replace"  # noqa: S105 - the name of a statement


class StoredSecrets:
    """One destination's secrets, built from its (number, ciphertext) rows. Each is decrypted on first use."""

    __slots__ = ("_ciphertexts", "_destination_id", "_keys", "_tenant", "_values")

    def __init__(self, keys: SecretKeys, tenant: str, destination_id: str, rows: Iterable[tuple[int, str]]) -> None:
        self._keys = keys
        self._tenant = tenant
        self._destination_id = destination_id
        self._ciphertexts = {stored_ref(number): (number, ciphertext) for number, ciphertext in rows}
        self._values: dict[str, Secret] = {}

    @classmethod
    def load(cls, tx: Tx, keys: SecretKeys, tenant: str, destination_id: str) -> StoredSecrets:
        """Read a destination's secrets. Lock the destination first if you will change them."""
        return cls(keys, tenant, destination_id, tx.rows(sql("stored_secret_list"), (destination_id,)))

    def resolve(self, ref: str) -> Secret:
        """Return the value of a reference, or raise :class:`SecretUnavailable`."""
        if ref not in self._values:
            if ref not in self._ciphertexts:
                raise SecretUnavailable(f"the secret {ref} does not exist for this destination", param="secret")
            number, ciphertext = self._ciphertexts[ref]
            self._values[ref] = self._keys.decrypt(ciphertext, _context(self._tenant, self._destination_id, number))
        return self._values[ref]

    def is_readable(self, ref: str) -> bool:
        """Return whether :meth:`resolve` succeeds. After a key is lost, its secrets must not block their successors."""
        with suppress(SecretUnavailable):
            return self.resolve(ref) is not None
        return False

    def resolved_values(self) -> list[bytes]:
        """Return the values that :meth:`resolve` has decrypted."""
        return [secret.reveal() for secret in self._values.values()]

    def add(self, tx: Tx, value: str) -> str:
        """Encrypt and store a value, and return its reference."""
        number = 1 + max((number for number, _ in self._ciphertexts.values()), default=0)
        ciphertext = self._keys.encrypt(value.encode(), _context(self._tenant, self._destination_id, number))
        tx.run(sql("stored_secret_insert"), (self._destination_id, number, ciphertext))
        self._ciphertexts[stored_ref(number)] = (number, ciphertext)
        return stored_ref(number)

    def keep_only(self, tx: Tx, refs: Iterable[str]) -> None:
        """Delete every secret except those in ``refs``."""
        unused = [self._ciphertexts.pop(ref)[0] for ref in self._ciphertexts.keys() - set(refs)]
        if unused:
            destinations.bump_revision(tx)
        for number in unused:
            self._values.pop(stored_ref(number), None)
            tx.run(sql("stored_secret_delete"), (self._destination_id, number))


def _context(tenant: str, destination_id: str, number: int) -> bytes:
    return f"{destination_id}\0{number}\0{tenant}".encode()


@dataclass(frozen=True, slots=True)
class RekeyResult(Record):
    """The result of encrypting the stored secrets with the current key."""

    key_id: str
    """The ID of the first of ``secret_keys``."""
    encrypted: int
    """Number of secrets and sensitive payloads, results and checkpoints that were encrypted again."""
    unreadable: int
    """Number of such values that no configured key can decrypt. They are unchanged."""


def rekey(ledger: Ledger, keys: SecretKeys, actor: str, reason: str | None) -> RekeyResult:
    """Encrypt all secrets and sensitive data with the current key, in batches. An interrupted call can be repeated."""
    key_id, cipher = keys.current_id, PayloadCipher(keys, ledger)
    encrypted = unreadable = 0

    def save(statement: str, replacements: list[Row], tx: Tx, now: int) -> int:
        if statement == _REPLACE_SECRET:
            destinations.bump_revision(tx)
        count = tx.many(sql(statement), replacements)
        details = json.dumps({"key_id": key_id, "secrets": count})
        append_audit(tx, now, actor, "secrets.rekeyed", "ledger", reason, None, details)
        return count

    ledger.transact_sync(cipher.store_hash_key, "operator")
    for statement, replacements, unreadable_count in chain(
        _rekeyed_secrets(ledger, keys), rekeyed_pages(ledger, cipher)
    ):
        unreadable += unreadable_count
        if replacements:
            encrypted += ledger.transact_sync(partial(save, statement, replacements), "operator")
    ledger.transact_sync(cipher.delete_older_hash_keys, "operator")
    return RekeyResult(key_id, encrypted, unreadable)


def _rekeyed_secrets(ledger: Ledger, keys: SecretKeys) -> Iterator[tuple[str, list[Row], int]]:
    """Yield the outdated secrets in the form of :func:`rekeyed_pages`."""
    position: tuple[str, int] = ("", 0)

    def read_batch(tx: Tx) -> list[Row]:
        return tx.rows(sql("stored_secret_outdated"), (keys.current_id, *position, _BATCH_SIZE))

    while rows := ledger.read_sync(read_batch):
        replacements: list[Row] = []
        for destination_id, number, ciphertext, tenant in rows:
            context = _context(tenant, destination_id, number)
            with suppress(SecretUnavailable):
                value = keys.decrypt(ciphertext, context).reveal()
                replacements.append((destination_id, number, ciphertext, keys.encrypt(value, context)))
        yield _REPLACE_SECRET, replacements, len(rows) - len(replacements)
        position = (rows[-1][0], rows[-1][1])


def check_keys(ledger: Ledger, keys: SecretKeys) -> list[CheckResult]:
    """Check that this process can encrypt new secrets and decrypt the stored ones."""
    counts: dict[str, int] = dict(ledger.read_sync(lambda tx: tx.rows(sql("stored_secret_keys"), (KEY_ID_LENGTH,))))
    if not counts and not keys:
        return []
    name = "secret keys"
    if missing := sorted(counts.keys() - keys.readable_ids()):
        problem = f"{sum(map(counts.__getitem__, missing)):,} stored secrets need a missing key: {', '.join(missing)}"
        advice = "add the key to secret_keys; deliveries that need it wait until then"
        return [failed(name, f"{problem}; {keys.explain_missing_key()}", advice)]
    try:
        current_id = keys.current_id
    except RedriveError as exc:
        return [failed(name, exc.message, exc.hint or "set the first of secret_keys")]
    if outdated := sum(count for key_id, count in counts.items() if key_id != current_id):
        return [warning(name, f"{outdated:,} stored secrets use an older key", "run: redrive ledger rekey")]
    if ledger.read_sync(PayloadCipher(keys, ledger).older_hash_keys):
        return [warning(name, "sensitive jobs and events may use an older key", "run: redrive ledger rekey")]
    return [ok(name, f"{sum(counts.values()):,} stored secrets, key {current_id}")]
