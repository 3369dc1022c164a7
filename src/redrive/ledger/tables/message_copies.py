"""Storage of copies of imported messages: new deliveries that are linked to the original and watched like it."""

import hashlib
import secrets
from dataclasses import replace
from typing import NamedTuple

from redrive.domain.celery_message import CAPTURED_VERSION, correct_task
from redrive.domain.delivery import NewDelivery
from redrive.domain.envelope import payload_hash
from redrive.domain.handlers import QUEUE_PREFIX
from redrive.domain.identity import from_text, to_text
from redrive.domain.message import CONTENT_TYPE, QueueMessage, decode, encode
from redrive.domain.message_copy import COPY_VERSION, bullmq_job_key, copy_message
from redrive.domain.payload import is_same_body
from redrive.ledger.statements import sql
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tables.foreign_letters import ImportedQueue
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tx import Tx


class Original(NamedTuple):
    """An imported message, or an earlier copy of one: its ID and a row of the ``copy_original`` statement."""

    id: str
    seq: int
    tenant: str
    destination: str
    scope: str | None
    key: str
    policy_version: int
    disposition: int
    open_dead_letter: int | None
    """The number of its open dead letter, if it has one."""


class PreparedCopy(NamedTuple):
    """A copy that is ready to be enqueued."""

    delivery: NewDelivery
    message: QueueMessage
    original_id: str
    original_seq: int
    replays: int
    """Number of earlier replays that count towards the copy's replay limit."""


def find_original(tx: Tx, delivery_id: str) -> Original | None:
    """Return an imported delivery, or None if it was not imported or ledger retention has deleted it."""
    rows = tx.rows(sql("copy_original"), (from_text("dlv", delivery_id),))
    return Original(delivery_id, *rows[0]) if rows else None


def in_flight(tx: Tx, besides: int = 0) -> set[str]:
    """Return the IDs of the messages whose copies have no result yet, except in the plan numbered ``besides``."""
    return {original for (original,) in tx.rows(sql("copy_in_flight"), (besides,))}


def claimed(tx: Tx, now: int, besides: int = 0) -> set[str]:
    """Return the IDs of the messages that are being copied or are in an unfinished plan other than ``besides``."""
    return in_flight(tx, besides) | {original for (original,) in tx.rows(sql("copy_pending"), (besides, now))}


def is_in_flow(tx: Tx, seq: int) -> bool:
    """Return whether an imported message is a job of a BullMQ flow, in which a copy cannot replace it."""
    payloads = (payload for _, payload in tx.rows(sql("payload"), (seq,)) if payload)
    return any((decode(bytes(payload)).origin or {}).get("in_flow") for payload in payloads)


def prepare(tx: Tx, now: int, original: Original, target: ImportedQueue, body: bytes | None = None) -> PreparedCopy:
    """Build the delivery that publishes a message to ``target``, with a corrected ``body`` if one is given."""
    imported = foreign_letters.find(tx, [original.seq])[original.seq]
    message = decode(bytes(tx.rows(sql("payload"), (original.seq,))[0][1]))
    if "routing_key" in (origin := message.origin or {}):  # the stored key may be an earlier configuration's guess
        message = replace(message, origin={**origin, "routing_key": imported.routing_key})
    is_celery_task = target.source == foreign_letters.CAPTURED
    original_body = message.body
    if body is not None:
        message = correct_task(message, body) if is_celery_task else replace(message, body=body)
    replays = imported.replays if is_same_body(message.body, original_body) else 0
    delivery_id = secrets.token_bytes(16)
    message = copy_message(
        message,
        original_id=original.id,
        copy_id=to_text("dlv", delivery_id),
        source_queue=imported.origin,
        target_queue=target.origin,
        now=now,
    )
    payload = encode(message)
    delivery = NewDelivery(
        delivery_id=delivery_id,
        handler=QUEUE_PREFIX + target.name,
        tenant=original.tenant,
        destination=target.name,
        policy=load_policy(tx, original.policy_version),
        payload_hash=payload_hash(CONTENT_TYPE, payload),
        payload=payload,
        content_type=CONTENT_TYPE,
        scope=original.scope,
        envelope_version=CAPTURED_VERSION if is_celery_task else COPY_VERSION,
        key_text=original.key,
    )
    return PreparedCopy(delivery, message, original.id, original.seq, replays)


def record_lineage(tx: Tx, seq: int, copy: PreparedCopy) -> None:
    """Record the enqueued copy ``seq`` as an imported message, so that an import links its failure to it."""
    message, delivery = copy.message, copy.delivery
    queue = (delivery.destination, (message.origin or {})["queue"])
    identifiers = (
        to_text("dlv", delivery.delivery_id),
        bullmq_job_key(message),
        hashlib.sha256(message.body).hexdigest(),
    )
    tx.run(sql("copy_lineage"), (copy.original_seq, seq, *queue, *identifiers, copy.replays))
