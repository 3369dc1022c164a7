"""Dead letters imported from brokers, and their queues. ``redrive.brokers.dead_letters`` imports them."""

import json
from collections.abc import Collection, Iterator, Mapping
from dataclasses import asdict, replace
from typing import Final, NamedTuple

from redrive.domain.message import QueueMessage, decode
from redrive.domain.origin import Origin, Topology, locate_origin
from redrive.domain.outcome import Category
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx, int_array

CAPTURED: Final = "celery"
"""The ``source`` of a queue of captured Celery tasks, whose workers report the result of each replay."""
TASK_SUCCEEDED: Final = "task_succeeded"
"""Transition kind of a replayed Celery task or BullMQ job that its worker has completed."""
UNKNOWN_ORIGIN: Final = "?"
SILENT_PREFIX: Final = "no result of "
"""Start of the foreign ID of a dead letter that stands in for the missing result of a replayed Celery task."""
_READ_BYTES: Final = 16 * 2**20
"""Size after which no more payloads are added to one query."""


class ImportedQueue(NamedTuple):
    """A queue's settings and state, as last recorded by an importer."""

    name: str
    source: str
    """A hash of the dead-letter queue's address, or :data:`CAPTURED`."""
    origin: str
    """The broker's name of the queue itself."""
    idempotent: int
    watch_us: int
    depth: int | None
    checked_at: int
    stopped: str | None
    """Why workers have stopped importing, or None."""


class ImportedDeadLetter(NamedTuple):
    """The facts about an imported message that a replay plan needs."""

    origin: str
    """The broker's name of the queue in which the message failed, or an empty string if that is unknown."""
    expires_at: int | None
    replays: int
    """Number of times that the message was replayed and failed again before this import."""
    routing_key: str = ""
    """The RabbitMQ routing key with which the message reached its origin."""
    is_incomplete: bool = False
    """Whether it is a captured Celery task whose arguments could not be stored."""
    may_be_queued: bool = False
    """Whether it is a replayed Celery task that has reported no result."""


class _Row(NamedTuple):
    seq: int
    queue: str
    origin: str
    """The importer's conclusion, which may rest on an assumption or an earlier configuration."""
    reason: str
    expires_at: int | None
    replays: int
    foreign_id: str
    size: int | None
    """Length of the payload, or None once ledger retention has deleted it."""


def queues(tx: Tx) -> dict[str, ImportedQueue]:
    """Return the queues whose dead letters have been imported, by name."""
    return {row[0]: ImportedQueue._make(row) for row in tx.rows(sql("foreign_queues"))}


def topology(tx: Tx, source: str) -> Topology:
    """Return what is recorded about the broker's dead-letter queue ``source``, such as the queues that feed it."""
    for (document,) in tx.rows(sql("foreign_topology"), (source,)):
        return Topology(**json.loads(document))
    # Earlier releases recorded only the queues.
    origins = sorted({queue.origin for queue in queues(tx).values() if queue.source == source})
    return Topology(origins, shared=len(origins) > 1)


def save_topology(tx: Tx, source: str, facts: Topology) -> None:
    """Record the facts about a dead-letter queue. Once shared it stays so, as its letters have mixed origins."""
    facts = replace(facts, shared=facts.shared or topology(tx, source).shared)
    tx.run(sql("foreign_topology_save"), (source, json.dumps(asdict(facts))))


def find(tx: Tx, seqs: Collection[int]) -> dict[int, ImportedDeadLetter]:
    """Return the details of those deliveries in ``seqs`` that were imported from a broker's dead-letter queue.

    The queue in which each message failed (its origin) is worked out again from the latest recorded queue setup.
    """
    rows = [_Row._make(row) for row in tx.rows(sql("foreign_find"), (int_array(tx, seqs),))] if seqs else []
    dead_letters = {
        row.seq: ImportedDeadLetter(
            row.origin,
            row.expires_at,
            row.replays,
            is_incomplete=(row.reason, row.origin) == (Category.JOB_FAILED, UNKNOWN_ORIGIN),
            may_be_queued=row.foreign_id.startswith(SILENT_PREFIX),
        )
        for row in rows
    }
    # A BullMQ job or a captured Celery task never leaves its queue.
    if messages := [row for row in rows if row.size and row.reason != Category.JOB_FAILED]:
        known_queues = queues(tx)
        topologies = {name: topology(tx, known_queues[name].source) for name in {row.queue for row in messages}}
        rows_by_seq = {row.seq: row for row in messages}
        for seq, payload in read_payloads(tx, {row.seq: row.size or 0 for row in messages}):
            row = rows_by_seq[seq]
            origin = _locate_origin(row, payload, topologies[row.queue])
            dead_letters[row.seq] = ImportedDeadLetter(origin.queue, row.expires_at, row.replays, origin.routing_key)
    return dead_letters


def read_messages(tx: Tx, seqs: Collection[int]) -> Iterator[tuple[int, QueueMessage]]:
    """Yield the seq and content of imported messages, except those whose payloads are deleted or damaged."""
    rows = [_Row._make(row) for row in tx.rows(sql("foreign_find"), (int_array(tx, seqs),))] if seqs else []
    for seq, payload in read_payloads(tx, {row.seq: row.size for row in rows if row.size}):
        try:
            message = decode(payload)
        except ValueError, TypeError, KeyError:
            continue
        yield seq, message


def is_job_id_reused(tx: Tx, seq: int) -> bool:
    """Return whether a newer BullMQ job has failed under this letter's job ID, to which the ID's events now refer."""
    return bool(tx.rows(sql("foreign_job_id_reused"), (seq,)))


def has_any(tx: Tx) -> bool:
    """Return whether the ledger has imported messages."""
    return tx.rows(sql("foreign_any"))[0][0] is not None


def seqs_with_key(tx: Tx, key: str, limit: int) -> list[int]:
    """Return the newest imported messages that have a task, job or message ID."""
    return [seq for (seq,) in tx.rows(sql("foreign_with_key"), (key, limit))] if key.isprintable() else []


def _locate_origin(row: _Row, payload: bytes, queue_topology: Topology) -> Origin:
    """Determine the broker queue and routing key to which an imported dead letter was first sent."""
    try:
        message = decode(payload)
    except ValueError, TypeError, KeyError:  # a damaged payload must not keep other letters from being replayed
        return Origin("", "")
    if message.origin and "copy_of" in message.origin:  # redrive chose this queue, whatever the headers name
        return Origin(row.origin, message.origin.get("routing_key", ""))
    is_sqs = "routing_key" not in (message.origin or {})
    if is_sqs and row.reason != Category.UNSPECIFIED:  # SQS itself moved the message, and named its source
        return Origin(row.origin, "")
    return locate_origin(message, queue_topology)


def read_payloads(tx: Tx, sizes: Mapping[int, int]) -> Iterator[tuple[int, bytes]]:
    """Yield each seq in ``sizes`` with its payload, holding a bounded number of bytes at a time."""
    batch: list[int] = []
    batch_size = 0
    for count, (seq, size) in enumerate(sizes.items(), 1):
        batch.append(seq)
        batch_size += size
        if batch_size >= _READ_BYTES or count == len(sizes):
            for stored_seq, payload in tx.rows(sql("foreign_payloads"), (int_array(tx, batch),)):
                yield stored_seq, bytes(payload)
            batch, batch_size = [], 0


def origin_of(known: Mapping[str, ImportedQueue], name: str, origin: str) -> ImportedQueue | None:
    """Find ``origin`` among the queues that share a dead-letter queue with the queue ``name``."""
    named_queue = known[name]
    return next(
        (
            queue
            for queue in (named_queue, *known.values())
            if (queue.source, queue.origin) == (named_queue.source, origin)
        ),
        None,
    )
