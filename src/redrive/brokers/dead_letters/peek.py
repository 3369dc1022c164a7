"""Reads a broker's dead letters without removing or storing them."""

import json
from dataclasses import replace
from typing import Any

from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.dead_letters import formats
from redrive.brokers.dead_letters.readers import DestructiveReader, open_reader
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.domain.origin import Topology
from redrive.errors import ConfigError, Conflict, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.foreign_letters import UNKNOWN_ORIGIN
from redrive.ledger.times import format_iso
from redrive.ledger.tx import Tx


async def peek_dead_letters(
    ledger: Ledger, source: DeadLetterSource, limit: int, actor: str
) -> tuple[int, list[dict[str, Any]]]:
    """Return the number of dead letters in the broker, and the first ``limit`` of them as JSON objects.

    With a limit of 0, only check that peeking is safe. Raises :class:`Conflict` if it is not.
    """
    if source.key == foreign_letters.CAPTURED:
        hint = f"list its dead letters with: redrive dead list --destination {source.queue.name}"
        raise ConfigError(f"queue {source.queue.name} has no dead-letter queue to peek at", param="queue", hint=hint)
    queue, topology = source.queue, source.topology()
    recorded = await ledger.read(lambda tx: foreign_letters.topology(tx, source.key))
    topology = replace(topology, shared=topology.shared or recorded.shared)
    broker = open_reader(queue)
    try:
        depth = (await broker.depth()).dead or 0
        if isinstance(broker, DestructiveReader):
            await ledger.read(lambda tx: _check_not_watched(tx, source))
            await broker.check_peek()
        batch = await broker.receive(limit, 0.0, dead=True) if limit else []
        if isinstance(broker, DestructiveReader):
            await broker.put_back(batch)
    finally:
        await broker.close()
    if limit:
        target, facts = f"destination {queue.name}", json.dumps({"messages": len(batch)})
        await ledger.transact(lambda tx, now: append_audit(tx, now, actor, "queue.peeked", target, None, None, facts))
    return depth, [_describe_message(queue.kind, received, topology) for received in batch]


def _check_not_watched(tx: Tx, source: DeadLetterSource) -> None:
    """Refuse to hide messages from a replay, which would count them as delivered if it found the queue empty."""
    prefer_index_scans(tx)
    if {name for (name,) in tx.rows(sql("foreign_queues_replaying"))} & {queue.name for queue in source.origins}:
        raise Conflict(
            f"cannot peek at {source.queue.dead} while a replay is watching it for failures",
            param="queue",
            hint=f"workers are importing its messages; see: redrive dead list --destination {source.queue.name}",
        )


def _describe_message(kind: str, received: ReceivedMessage, topology: Topology) -> dict[str, Any]:
    try:
        return {"id": received.id, **describe(formats.read(kind, received, topology))}
    except InvalidInput as error:  # an import would stop at this message
        return {"id": received.id, "problem": error.message, "payload": None}


def describe(dead_letter: formats.BrokerDeadLetter) -> dict[str, Any]:
    """Return the fields that a peek shows for a message."""
    failure = dead_letter.failure
    return {
        "key": dead_letter.key,
        "error": failure.error,
        "location": failure.location,
        "message": failure.message,
        "failed_at": None if failure.at is None else format_iso(failure.at),
        "origin": None if dead_letter.origin == UNKNOWN_ORIGIN else dead_letter.origin,
        "task": dead_letter.task,
        "category": dead_letter.reason.value,
        "payload": json.loads(dead_letter.payload),
    }
