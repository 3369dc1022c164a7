"""Secrets that the ledger stores in encrypted form, and that settings refer to as ``stored:secret-NUMBER``.

A reference is resolved only among its own destination's secrets. The tenant, destination and number are authenticated
with the value, so a row that is copied to another destination cannot be decrypted.
"""

import json
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from redrive.errors import RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, failed, ok, warning
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Row, Tx
from redrive.webhooks.secret_keys import KEY_ID_LENGTH, SecretKeys
from redrive.webhooks.secrets import Secret, SecretUnavailable, stored_ref

_BATCH_SIZE: Final = 500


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
    """Number of secrets that were encrypted again."""
    unreadable: int
    """Number of secrets that no configured key can decrypt. They are unchanged."""


def rekey(ledger: Ledger, keys: SecretKeys, actor: str, reason: str | None) -> RekeyResult:
    """Encrypt every stored secret with the current key, in batches. An interrupted call can be repeated."""
    key_id = keys.current_id
    position: tuple[str, int] = ("", 0)
    encrypted = unreadable = 0

    def save(tx: Tx, now: int, replacements: list[tuple[str, int, str, str]]) -> int:
        destinations.bump_revision(tx)
        count = tx.many(sql("stored_secret_replace"), replacements)
        details = json.dumps({"key_id": key_id, "secrets": count})
        append_audit(tx, now, actor, "secrets.rekeyed", "ledger", reason, None, details)
        return count

    def read_batch(tx: Tx) -> list[Row]:
        return tx.rows(sql("stored_secret_outdated"), (key_id, *position, _BATCH_SIZE))

    while rows := ledger.read_sync(read_batch):
        replacements = []
        for destination_id, number, ciphertext, tenant in rows:
            context = _context(tenant, destination_id, number)
            try:
                value = keys.decrypt(ciphertext, context).reveal()
            except SecretUnavailable:
                unreadable += 1
            else:
                replacements.append((destination_id, number, ciphertext, keys.encrypt(value, context)))
        if replacements:
            encrypted += ledger.transact_sync(partial(save, replacements=replacements), "operator")
        position = (rows[-1][0], rows[-1][1])
    return RekeyResult(key_id, encrypted, unreadable)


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
    return [ok(name, f"{sum(counts.values()):,} stored secrets, key {current_id}")]
