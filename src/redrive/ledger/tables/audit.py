"""The audit log: a hash chain of administrative actions by operators and by redrive itself.

Each row's digest is the SHA-256 of the previous digest and the row's canonical JSON, so editing, removing or inserting
a row breaks the chain. Triggers reject DELETE, and any UPDATE except the redaction of an erased tenant.
"""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final, Self

from redrive.domain.actor import Actor
from redrive.domain.delivery import ReasonCode
from redrive.domain.payload import canonical_json
from redrive.domain.values import MAX_NAME, check_label, check_reason
from redrive.ledger.record_base import Record
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit_tenants import attribution, infer_tenant
from redrive.ledger.tx import Tx

GENESIS: Final = bytes(32)
"""The initial digest that the first row chains to."""

CLOCK_REPAIRED: Final = "clock.repaired"
"""The audit action of a clock repair; ``before`` and ``after`` are microseconds UTC."""

CLOCK: Final = "clock"
"""The audit target of a clock repair, used to find repairs through an index."""


@dataclass(frozen=True, slots=True)
class AuditEntry(Record):
    """One audit log entry. ``before`` and ``after`` hold the changed value, as a single word or JSON."""

    entry: int
    """Entry number, starting at 1 with no gaps."""
    at: int
    actor: str
    role: str | None
    source: str | None
    """Interface used: ``cli``, ``api``, ``console`` or ``library``. None for redrive itself or a plain string actor."""
    action: str
    target: str
    reason: str | None
    before: str | None
    after: str | None
    digest: str
    """The entry's SHA-256 digest in the hash chain, in hexadecimal."""

    @classmethod
    def from_row(cls, row: Sequence[Any]) -> Self:
        """Build the entry from a row whose columns are in field order."""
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
    """Compute a row's 32-byte digest, chained to ``prev``.

    ``role`` and ``source`` are included only if set, so entries that predate those columns remain valid.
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
    *,
    tenant: str | None = None,
    code: ReasonCode | None = None,
) -> bytes:
    """Append an audit entry in the caller's write transaction and return its digest.

    If ``actor`` is an :class:`~redrive.domain.actor.Actor`, its role and source are recorded too. ``before`` and
    ``after`` are a single word or JSON, and must not contain secrets or payloads. Raises
    :class:`~redrive.errors.InvalidInput` for an unprintable actor, action or target, or an invalid reason.

    Erasing ``tenant`` redacts the entry. By default, it is inferred from the actor, the target or ``after``.
    ``code`` is stored beside the reason, for the actions whose reason a decision reads.
    """
    check_label(actor, "actor")
    check_label(action, "action")
    check_label(target, "target", max_length=2 * MAX_NAME)  # a kind followed by a name
    if reason is not None:
        check_reason(reason)
    if tenant is None:
        permitted = (actor.tenants if isinstance(actor, Actor) else None) or ()
        tenant = attribution(permitted) if len(permitted) == 1 else infer_tenant(tx, target, after)
    tx.rows(sql("audit_lock"))
    last_rows = tx.rows(sql("audit_last"))
    previous_digest: bytes = last_rows[0][0] if last_rows else GENESIS
    role, source = (actor.role.label, actor.source) if isinstance(actor, Actor) else (None, None)
    digest = audit_digest(previous_digest, now, actor, action, target, reason, before, after, role, source)
    entry = (now, actor, action, target, reason, before, after, digest, role, source, tenant)
    tx.run(sql("audit_insert"), (*entry, None if code is None else code.value))
    return digest
