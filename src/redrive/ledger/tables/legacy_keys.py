"""Idempotency keys that were stored before their encoding, and that of tasks' payloads, was frozen.

PostgreSQL applies the same rules in ``postgres/functions/legacy_keys.sql``, within the statement that enqueues.
"""

from collections.abc import Iterable

from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


def read_legacy_seq(tx: Tx) -> int | None:
    """Return the last seq from before the upgrade, or None if the ledger has had only the current encodings."""
    seq: int | None = tx.rows(sql("legacy_seq"))[0][0]
    return seq


def may_be_legacy_encoding(tx: Tx, seq: int, payload: bytes | None) -> bool:
    """Return whether a stored job may have this payload in an older encoding, so that its hash proves no conflict.

    The only change of encoding was the tag that lists a model's unset fields.
    """
    return b'"*unset":' in (payload or b"") and seq <= (read_legacy_seq(tx) or 0)


def first_stored_id(tx: Tx, find_statement: str, possible_ids: Iterable[bytes], default: bytes) -> bytes:
    """Return the first ID for which the named statement finds a row, or else ``default``."""
    return next((raw_id for raw_id in possible_ids if tx.rows(sql(find_statement), (raw_id,))), default)
