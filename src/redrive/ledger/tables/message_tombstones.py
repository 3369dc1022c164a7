"""The tenants of published queue messages. A broker can return a message long after its delivery was deleted."""

import contextlib
import json
from collections.abc import Sequence
from typing import Final

from redrive.domain.identity import derive_id, from_text
from redrive.domain.message import decode
from redrive.errors import InvalidInput
from redrive.ledger.statements import sql
from redrive.ledger.tables.foreign_letters import read_payloads
from redrive.ledger.tx import Row, Tx, int_array

ERASED: Final = ""
"""Replaces the name of an erased tenant."""


def save(tx: Tx, now: int, seqs: Sequence[int]) -> None:
    """Record the tenants of queue messages that are about to be deleted."""
    deliveries = {seq: row for seq, *row in tx.rows(sql("message_deliveries"), (int_array(tx, seqs),))}
    tombstones = []
    for seq, payload in read_payloads(tx, {seq: size for seq, (*_, size) in deliveries.items()}):
        delivery_id, tenant, content_type, _ = deliveries[seq]
        with contextlib.suppress(ValueError, TypeError, KeyError):  # a damaged payload must not stop its deletion
            message = decode(payload, content_type)
            sent_as = bytes(delivery_id)
            with contextlib.suppress(InvalidInput):  # an imported BullMQ job keeps the ID with which it was sent
                sent_as = from_text("dlv", (message.origin or {}).get("job_id", ""))
            tombstones.append((_hash(sent_as), _hash_body(message.body), tenant, now))
    tx.many(sql("message_tombstone_save"), sorted(tombstones))


def find_tenant(tx: Tx, sent_as: bytes, body: bytes, *, is_job_id: bool = False) -> str | None:
    """Return the tenant for which this ledger published a message, :data:`ERASED`, or None if that is unknown.

    The body must be unchanged, because a consumer can copy the ``redrive-id`` header to another tenant's message.
    A BullMQ job's ID is no header, so an erased job is also recognised after its data was updated.
    """
    for seq, tenant in tx.rows(sql("foreign_sender"), (sent_as,)):
        for content_type, payload in tx.rows(sql("payload"), (seq,)):
            if payload is not None and _hash_body(decode(bytes(payload), content_type).body) == _hash_body(body):
                return str(tenant)
    tenants: dict[int, str] = {row[1]: row[2] for row in _read(tx, [sent_as])}
    return tenants.get(_hash_body(body), ERASED if is_job_id and ERASED in tenants.values() else None)


def find_erased(tx: Tx, messages: Sequence[tuple[bytes, bytes]]) -> set[tuple[bytes, bytes]]:
    """Return those of the (delivery ID, body) pairs that were published for a tenant that has since been erased."""
    erased = {row[0] for row in _read(tx, [sent_as for sent_as, _ in messages]) if row[2] == ERASED}
    return {message for message in messages if _hash(message[0]) in erased and find_tenant(tx, *message) == ERASED}


def _read(tx: Tx, delivery_ids: Sequence[bytes]) -> list[Row]:
    return tx.rows(sql("message_tombstones"), (int_array(tx, map(_hash, delivery_ids)),))


def _hash_body(body: bytes) -> int:
    """Hash a body without its JSON formatting, because BullMQ's client encodes a job's data again."""
    with contextlib.suppress(ValueError, RecursionError):
        body = json.dumps(json.loads(body)).encode()
    return _hash(body)


def _hash(content: bytes) -> int:
    return int.from_bytes(derive_id("message", content)[:8], "big") >> 1
