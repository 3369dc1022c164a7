"""The audit chain: what people and the engine did to the ledger as a whole.

Each row's digest is SHA-256 over the digest before it and the row's canonical JSON, so that a row changed,
removed or put in later breaks the chain from there on. Triggers refuse UPDATE and DELETE.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final, Self

from redrive.domain.actor import Actor
from redrive.domain.payload import canonical_json
from redrive.domain.values import MAX_NAME, check_label, check_reason
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

GENESIS: Final = bytes(32)
"""The digest before the first row's."""

CLOCK_REPAIRED: Final = "clock.repaired"
"""The audit action of a clock repair; ``before`` and ``after`` are microseconds UTC."""

CLOCK: Final = "clock"
"""The target of that action, by which an index finds it."""


@dataclass(frozen=True, slots=True)
class AuditEntry(Record):
    """One entry, as it is stored. ``before`` and ``after`` are a word or JSON."""

    entry: int
    """1, 2, 3, ... without a gap."""
    at: int
    actor: str
    role: str | None
    source: str | None
    """``cli``, ``api``, ``console`` or ``library``; None where redrive itself or a plain name decided."""
    action: str
    target: str
    reason: str | None
    before: str | None
    after: str | None
    digest: str
    """Hexadecimal."""

    @classmethod
    def from_row(cls, row: Sequence[Any]) -> Self:
        """From the columns in the order of the fields."""
        values: list[Any] = [*row[:-1], bytes(row[-1]).hex()]
        return cls(*values)


def audit_digest(
    prev: bytes,
    at: int,
    actor: str,
    action: str,
    target: str,
    reason: str | None,
    before: str | None,
    after: str | None,
    role: str | None = None,
    source: str | None = None,
) -> bytes:
    """The 32-byte digest of one row, over the digest before it.

    ``role`` and ``source`` are part of it only where they are set: chains from before there were any go on.
    """
    row = {
        "at": at,
        "actor": actor,
        "action": action,
        "target": target,
        "reason": reason,
        "before": before,
        "after": after,
        **{name: value for name, value in (("role", role), ("source", source)) if value is not None},
    }
    return hashlib.sha256(prev + canonical_json(row)).digest()


def append_audit(
    tx: Tx,
    now: int,
    actor: str,
    action: str,
    target: str,
    reason: str | None = None,
    before: str | None = None,
    after: str | None = None,
) -> bytes:
    """Append one row in the caller's write transaction; returns its digest.

    An :class:`~redrive.domain.actor.Actor` puts its role and source on record too. ``before`` and ``after`` are text
    (JSON where they are more than a word), without secrets or payloads. Raises
    :class:`~redrive.errors.InvalidInput` for an unprintable actor, action or target, or a bad reason.
    """
    check_label(actor, "actor")
    check_label(action, "action")
    check_label(target, "target", max_length=2 * MAX_NAME)  # a name, and what it is the name of
    if reason is not None:
        check_reason(reason)
    tx.rows(sql("audit_lock"))
    last = tx.rows(sql("audit_last"))
    prev: bytes = last[0][0] if last else GENESIS
    role, source = (actor.role.label, actor.source) if isinstance(actor, Actor) else (None, None)
    digest = audit_digest(prev, now, actor, action, target, reason, before, after, role, source)
    tx.run(sql("audit_insert"), (now, actor, action, target, reason, before, after, digest, role, source))
    return digest
