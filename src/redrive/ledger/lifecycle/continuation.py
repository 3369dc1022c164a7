"""Find the work that continues after a delivery has ended, so that a cancellation can stop it too.

A dead letter can be replayed, and a corrected, replaced or copied delivery continues under another ID.
``postgres/functions/cancel.sql`` applies the same rules to the SQL API.
"""

import json
from collections import defaultdict
from collections.abc import Collection
from typing import Any

from redrive.domain.identity import from_text, to_text
from redrive.ledger.lifecycle.cancel import LockedDelivery, lock_deliveries
from redrive.ledger.lifecycle.dead_letters import discard
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.audit_tenants import tenant_of_deliveries
from redrive.ledger.tables.replay_plans import DeadLetterStatus, dead_letter_states
from redrive.ledger.tx import Tx, int_array


def find_open_dead_letters(tx: Tx, seqs: Collection[int]) -> dict[int, DeadLetterStatus]:
    """Return these deliveries' open dead letters, by seq."""
    numbers = [row[3] for row in tx.rows(sql("replay_open_letters"), (int_array(tx, seqs),))] if seqs else []
    return {status.seq: status for status in dead_letter_states(tx, numbers)} if numbers else {}


def find_continuations(tx: Tx, seqs: Collection[int]) -> dict[int, list[int]]:
    """Return, by seq, the other deliveries that would do the work of these. Lock them first, or one may be missed."""
    prefer_index_scans(tx)
    continuations = defaultdict(list)
    for seq, kind, other_id in tx.rows(sql("successor_links"), (int_array(tx, seqs),)) if seqs else ():
        for other_seq, _ in tx.rows(sql("successor_seqs"), (from_text("dlv", other_id),)):
            if kind != "copy_of" or find_open_dead_letters(tx, [other_seq]):
                continuations[seq].append(other_seq)
    for seq, other_seq in tx.rows(sql("successor_imports"), (int_array(tx, seqs),)) if seqs else ():
        continuations[seq].append(other_seq)
    return continuations


def lock_with_continuations(tx: Tx, seq: int) -> list[LockedDelivery]:
    """Lock a delivery, then its continuations, then theirs."""
    locked: dict[int, LockedDelivery] = {}
    seqs = {seq}
    while seqs:
        locked |= {delivery.seq: delivery for delivery in lock_deliveries(tx, seqs)}
        others = {other for others in find_continuations(tx, seqs & locked.keys()).values() for other in others}
        seqs = others - locked.keys()
    return list(locked.values())


def close_audited(
    tx: Tx, now: int, dead_letters: Collection[DeadLetterStatus], actor: str, reason: str, asked: dict[str, Any]
) -> None:
    """Close locked, open dead letters, and name them in the audit log. ``asked`` describes the selection."""
    if discard(tx, {status.letter: ("discarded", now, None, str(actor), reason) for status in dead_letters}):
        ids = [to_text("dlv", bytes(status.delivery_id)) for status in dead_letters]
        after = json.dumps({"dead_letters": len(ids), "asked": asked, "deliveries": ids})
        tenant = tenant_of_deliveries(tx, (status.seq for status in dead_letters))
        target = ids[0] if len(ids) == 1 else "dead letters"
        append_audit(tx, now, actor, "dead.discarded", target, reason, None, after, tenant=tenant)
