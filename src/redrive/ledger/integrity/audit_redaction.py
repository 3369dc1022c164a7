"""Redaction of an erased tenant's audit entries, and its verification.

A redacted entry keeps its digest, so later entries and saved checkpoints still match, but the digest can no longer be
recomputed. A new entry therefore records a seal for it: a hash of the previous digest, the remaining fields and the
entry's own digest. Only an intact entry gets a seal, so a redaction does not hide earlier tampering.
"""

import hashlib
import json
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import GENESIS, AuditEntry, append_audit, audit_digest
from redrive.ledger.tables.audit_tenants import NO_TENANT, parse_details
from redrive.ledger.tx import Tx

ERASED: Final = "[erased]"
"""The text that replaces an erased name."""
REDACTED: Final = "tenant.redacted"
"""The audit action that records seals."""
_TARGET: Final = "audit log"


def redact_entries(tx: Tx, now: int, tenant: str, *, actor: str, reason: str, limit: int) -> int:
    """Redact up to ``limit`` of a tenant's entries in a purge transaction, and return their number."""
    seals: dict[int, str | None] = {}
    for stored_previous, *columns in tx.rows(sql("audit_redactable"), (tenant, limit)):
        entry, previous = AuditEntry.from_row(columns), bytes(stored_previous or GENESIS)
        digest = bytes.fromhex(entry.digest)
        redacted = replace(entry, actor=ERASED, target=ERASED, reason=None, before=None, after=None)
        is_intact = audit_digest(previous, *_hashed_fields(entry)) == digest
        seals[entry.entry] = _seal(previous, _hashed_fields(redacted), digest) if is_intact else None
    if seals:
        tx.many(sql("audit_redact"), [(number, ERASED) for number in seals])
        details = json.dumps({"tenant": tenant, "seals": seals})
        append_audit(tx, now, actor, REDACTED, _TARGET, reason, after=details, tenant=NO_TENANT)
    return len(seals)


class RedactionSeals:
    """The seals in an audit log. They are read on demand, because an erasure can run during a verification."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._seals: dict[str, tuple[int, object]] = {}
        self._read_to = 0
        self.verified: dict[int, int] = {}
        """The number of the sealing entry, for each redacted entry that has passed :meth:`check`."""

    def check(self, number: int, previous: bytes, fields: Sequence[Any], digest: bytes) -> bool:
        """Return whether an entry is redacted, and matches its seal in a later entry."""
        _, actor, _, target, reason, before, after, _, _ = fields
        if (actor, target, reason, before, after) != (ERASED, ERASED, None, None, None):
            return False
        if str(number) not in self._seals:
            self._read_new_seals()
        sealing_entry, seal = self._seals.get(str(number), (0, None))
        if sealing_entry > number and seal == _seal(previous, fields, digest):
            self.verified[number] = sealing_entry
        return number in self.verified

    def crossing(self, checkpoint: int) -> tuple[int, ...]:
        """Return the entries after the entry number ``checkpoint`` that seal an entry up to it."""
        return tuple(sorted({sealing for number, sealing in self.verified.items() if number <= checkpoint < sealing}))

    def _read_new_seals(self) -> None:
        params = (_TARGET, REDACTED, self._read_to)
        for entry, details in self._ledger.read_sync(lambda tx: tx.rows(sql("audit_redactions"), params)):
            self._read_to = entry
            seals = parse_details(details).get("seals")
            for number, seal in seals.items() if isinstance(seals, dict) else ():
                self._seals.setdefault(number, (entry, seal))  # a later entry cannot replace a seal


def _hashed_fields(entry: AuditEntry) -> tuple[Any, ...]:
    texts = (entry.actor, entry.action, entry.target, entry.reason, entry.before, entry.after)
    return (entry.at, *texts, entry.role, entry.source)


def _seal(previous: bytes, fields: Sequence[Any], digest: bytes) -> str:
    return hashlib.sha256(audit_digest(previous, *fields) + digest).hexdigest()
