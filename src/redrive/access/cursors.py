"""The page cursors of searches for deliveries and dead letters, which every interface shares.

A cursor is a position, which starts with a delivery's ID, and an unguessable tag. The tag proves that a search issued
the cursor. A restricted user can therefore keep paging even after ledger retention has deleted the page's last delivery
and the record of its tenant, but cannot probe for other tenants' IDs.
"""

import contextlib
import hashlib

from redrive.access import lookup
from redrive.domain.actor import is_unrestricted_actor
from redrive.domain.identity import from_text
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.queries import timeline
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


def issue_cursor(tx: Tx, position: str | None) -> str | None:
    """Return the cursor for the ``next`` position of one of the ledger's searches."""
    return None if position is None else f"{position}.{_tag(tx, position)}"


def read_cursor(tx: Tx, actor: str, cursor: str | None) -> str | None:
    """Return a cursor's position. One that names a delivery outside the actor's scope is as invalid as any other."""
    if cursor is None:
        return None
    position, _, tag = cursor.rpartition(".")
    with contextlib.suppress(InvalidInput, NotFound):
        if tag and tag == _tag(tx, position) and _is_in_scope(tx, actor, position):
            return position
    raise InvalidInput("invalid cursor for this search", param="after", hint="pass the previous page's next value")


def _tag(tx: Tx, position: str) -> str:
    """Hash the delivery's ID, payload hash and enqueue time, which survive a purge. Empty if it never existed."""
    raw_id = from_text("dlv", position.partition(".")[0])
    rows = tx.rows(sql("identity_seen"), (raw_id,))
    if not rows:
        return ""
    payload_hash, enqueued_at = rows[0]
    return hashlib.sha256(raw_id + bytes(payload_hash) + str(enqueued_at).encode()).hexdigest()[:16]


def _is_in_scope(tx: Tx, actor: str, position: str) -> bool:
    if is_unrestricted_actor(actor):
        return True
    seq = timeline.resolve_seq(tx, position.partition(".")[0])
    is_purged = not tx.rows(sql("stands"), (seq,))  # its tenant can no longer be checked
    return is_purged or bool(lookup.visible_seqs_in_scope(tx, actor, None, [seq]))
