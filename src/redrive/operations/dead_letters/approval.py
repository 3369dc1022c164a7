"""A second person's approval of a large discard, which is stored in the audit log."""

import json
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from redrive.domain.recovery_rules import RecoveryRules, is_same_person
from redrive.domain.text import plural
from redrive.errors import Conflict
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.operations.dead_letters.selected import DiscardPreview

APPROVED: Final = "dead.discard_approved"
"""Action of the audit entry that stores an approval. Its target is the selection's digest."""


def with_approval(tx: Tx, now: int, rules: RecoveryRules, preview: DiscardPreview) -> DiscardPreview:
    """Mark a discard preview as needing approval if it exceeds the threshold, and add any recent approver."""
    if not rules.discard_needs_approval(preview.count):
        return preview
    entries = tx.rows(sql("audit_newest"), (preview.digest, APPROVED, now - rules.good_for))
    return replace(preview, needs_approval=True, approver=json.loads(entries[0][1])["approver"] if entries else None)


def require_approval(preview: DiscardPreview, actor: str, delivery_ids: Sequence[str] = ()) -> None:
    """Raise :class:`Conflict` if a result of :func:`with_approval` still needs another user's approval.

    ``delivery_ids`` are for the hint, if the user may not have named the dead letters.
    """
    if not preview.needs_approval or (preview.approver is not None and not is_same_person(actor, preview.approver)):
        return
    selection = " ".join(delivery_ids) or (
        "with the same IDs or filters; "
        "if new dead letters keep arriving, both of you must pass the same `until` timestamp"
    )
    raise Conflict(
        f"discarding {plural(preview.count, 'dead letter')} needs a second person's approval",
        param="approval",
        hint=f"ask an approver to run redrive dead approve-discard {selection}",
    )
