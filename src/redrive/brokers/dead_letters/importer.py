"""Moves dead letters from a broker to the ledger: receive a batch, commit it, then acknowledge it.

A message is never read and put back on purpose, because a RabbitMQ quorum queue drops it after 20 deliveries.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final, NoReturn

from redrive.brokers.broker import Broker, ReceivedMessage
from redrive.brokers.dead_letters import formats
from redrive.brokers.dead_letters.readers import DestructiveReader, open_reader
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.dead_letters.store import store
from redrive.brokers.dead_letters.watch import ReplayWatch
from redrive.brokers.settings import QueueSettings
from redrive.domain.origin import Topology
from redrive.errors import Conflict, InvalidInput, LedgerCopied, LedgerError, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.foreign_letters import UNKNOWN_ORIGIN
from redrive.ledger.tables.ledger_id import read_ledger_id
from redrive.ledger.tables.location import check_location
from redrive.ledger.tx import Tx
from redrive.worker.failures import FailureStreak

BATCH_SIZE: Final = 100
WATCH_S: Final = 60.0
"""Default watch period, for brokers that have no retry window of their own."""
MAX_EMPTY_READS: Final = 45
"""Reads of about 2 s for which an import awaits the messages that SQS still counts. Its counts can lag by a minute."""


class Importer:
    """Imports one dead-letter queue. Several importers can safely read the same queue."""

    def __init__(self, ledger: Ledger, source: DeadLetterSource, actor: str, reader: Broker | None = None) -> None:
        self._ledger, self._source, self._actor = ledger, source, actor
        self._broker = reader or open_reader(source.queue)
        self._watches = [ReplayWatch(ledger, source, queue, self._broker) for queue in source.origins]
        self._is_owner: bool | None = None
        """Whether this ledger has claimed the queue. None before the first read, and if reading removes nothing."""
        self.counts = Counter[str]()
        """Running totals, under the names in :data:`redrive.brokers.dead_letters.store.COUNTS`."""

    async def aclose(self) -> None:
        """Disconnect from the broker."""
        await self._broker.close()

    async def depth(self) -> int:
        """Count the dead letters in the broker without reading any."""
        return (await self._broker.depth()).dead or 0

    async def run(self, progress: Callable[[int], None] = lambda count: None, *, limit: int | None = None) -> None:
        """Import until the dead-letter queue is empty, and let workers resume a stopped import.

        With ``limit``, stop as soon as that many new messages are stored. No further message is received.
        """
        await register(self._ledger, self._source)
        await self._ledger.transact(_limit_cache, "maintenance")
        drained_at, empty_reads = None, 0
        while drained_at is None:
            remaining = BATCH_SIZE if limit is None else limit - self.counts["imported"]
            if remaining <= 0:
                return
            drained_at = await self.read_batch(size=min(remaining, BATCH_SIZE))
            progress(self.counts["imported"] + self.counts["already_imported"])
            if drained_at is None:
                empty_reads = 0
            elif self._source.queue.kind == "sqs" and (hidden := await self.depth()):
                drained_at, empty_reads = None, empty_reads + 1
                if empty_reads >= MAX_EMPTY_READS:
                    raise _hidden_messages_error(self._source.queue, self.counts["imported"], hidden)
        await self.close_completed(to_end=True)
        await self._ledger.transact(lambda tx, now: self._update_queues(tx, "foreign_queue_stop", None), "maintenance")
        await self.mark_drained(drained_at)

    async def read_batch(self, wait_s: float = 0.0, *, size: int = BATCH_SIZE) -> int | None:
        """Import one batch. If the queue was empty instead, return the ledger time at which the read began."""

        def read_topology(tx: Tx) -> Topology:
            check_location(tx, self._ledger.where)
            return foreign_letters.topology(tx, self._source.key)

        topology = await self._ledger.read(read_topology)
        if self._is_owner is None and isinstance(self._broker, DestructiveReader):
            self._is_owner = await self._broker.check_owner(await self._ledger.read(read_ledger_id), claim=True)
        started_at = self._ledger.estimate()
        if batch := await self._broker.receive(size, wait_s, dead=True):
            await self._import_batch(batch, topology)
            return None
        return started_at

    async def mark_drained(self, at: int) -> None:
        """Record that everything dead-lettered before ``at`` is imported.

        A replay waits for a while to see whether a message fails again. This lets it end the waits that were over by
        ``at``.
        """
        for watch in self._watches:
            await watch.review(at)

    async def close_completed(self, *, to_end: bool) -> None:
        """Close the dead letters of jobs that were retried in BullMQ and completed. Check all, or the next page."""
        for watch in self._watches:
            while watch.jobs and await watch.jobs.close_completed() and to_end:
                pass

    async def _import_batch(self, batch: Sequence[ReceivedMessage], topology: Topology) -> None:
        """Store and acknowledge the valid messages, then stop the import if any message was invalid."""
        readable, problems = [], []
        for received in batch:
            try:
                dead_letter = formats.read(self._source.queue.kind, received, topology)
                if self._is_owner is False and dead_letter.origin not in (*topology.queues, UNKNOWN_ORIGIN):
                    raise _unclaimed_error(self._source.queue, received, dead_letter.origin)
                readable.append((received, dead_letter))
            except InvalidInput as error:
                problems.append(error)
        await self._broker.ack(await self._store_each(readable, problems))
        if problems:
            await self._stop(problems[0])

    async def _store_each(
        self, batch: Sequence[tuple[ReceivedMessage, formats.BrokerDeadLetter]], problems: list[InvalidInput]
    ) -> list[ReceivedMessage]:
        """Store messages and return them. Halve a batch that fails, to add the messages at fault to ``problems``."""
        try:
            self.counts.update(await self._commit([dead_letter for _, dead_letter in batch]))
        except LedgerCopied:  # no message is at fault, so the import is not marked as stopped
            raise
        except Exception as error:
            if middle := len(batch) // 2:
                stored = await self._store_each(batch[:middle], problems)
                return stored + await self._store_each(batch[middle:], problems)
            if batch:  # an empty batch follows an unreadable message, which is already a problem
                name = formats.name_message(self._source.queue.kind, batch[0][0])
                reason = error.message if isinstance(error, RedriveError) else type(error).__name__
                problems.append(problem := InvalidInput(f"{name} cannot be stored: {reason}"))
                problem.__cause__ = error
            return []
        return [received for received, _ in batch]

    async def _commit(self, dead_letters: Sequence[formats.BrokerDeadLetter]) -> Counter[str]:
        """Store a batch, holding on to its messages for as long as the ledger fails."""

        def operation(tx: Tx, now: int) -> Counter[str]:
            check_location(tx, self._ledger.where)
            return store(tx, now, self._ledger, self._source, dead_letters, self._actor)

        failures = FailureStreak(f"storing dead letters of {self._source.queue.name}", random.random)
        while True:
            try:
                return await self._ledger.transact(operation, "enqueue")
            except LedgerCopied:
                raise
            except LedgerError as error:
                # The commit may have succeeded before the connection was lost.
                dead_letters = [replace(dead_letter, redelivered=True) for dead_letter in dead_letters]
                await asyncio.sleep(failures.record_failure(error))

    async def _stop(self, error: InvalidInput) -> NoReturn:
        """Mark the import as stopped in the ledger, and raise :class:`Conflict`.

        Otherwise workers would keep receiving the message that caused ``error``. They resume once an operator has
        completed an import.
        """
        name, reason = self._source.queue.name, error.message

        def operation(tx: Tx, now: int) -> None:
            self._update_queues(tx, "foreign_queue_stop", reason)
            append_audit(tx, now, self._actor, "queue.import_stopped", f"destination {name}", reason)

        await self._ledger.transact(operation)
        raise import_stopped_error(name, reason) from error

    def _update_queues(self, tx: Tx, statement: str, value: object) -> None:
        """Run a named SQL statement with ``value`` for each configured queue that uses this dead-letter queue."""
        tx.many(sql(statement), [(queue.name, value) for queue in self._source.origins])


def _limit_cache(tx: Tx, now: int) -> None:
    """Keep SQLite from filling its page cache with payloads that the importing process never reads again."""
    if tx.dialect == "sqlite":
        tx.run(sql("foreign_small_cache"))


def _hidden_messages_error(queue: QueueSettings, imported: int, hidden: int) -> Conflict:
    return Conflict(
        f"imported {imported:,}, but {queue.dead} still has {hidden:,} in flight or delayed",
        param="queue",
        hint=f"stop its other readers, wait for its visibility timeout, then run: redrive dead import {queue.name}",
    )


def _unclaimed_error(queue: QueueSettings, received: ReceivedMessage, origin: str) -> InvalidInput:
    return InvalidInput(
        f"{formats.name_message(queue.kind, received)} may belong to another ledger, because it failed in {origin}, "
        f"which is not configured, and the broker does not permit this ledger to claim {queue.dead}"
    )


def import_stopped_error(name: str, reason: str) -> Conflict:
    """Build the error for an import that needs an operator."""
    return Conflict(
        f"importing the dead letters of {name} has stopped: {reason}",
        param="queue",
        hint=f"the message is still in the broker; move it to another queue, then run: redrive dead import {name}",
    )


async def register(ledger: Ledger, source: DeadLetterSource) -> None:
    """Record the settings and depth of a source's queues."""
    topology = await _query_topology(source)
    rows = [
        (queue.name, source.key, queue.queue, int(queue.idempotent), *await _inspect_queue(queue))
        for queue in source.origins
    ]

    def operation(tx: Tx, now: int) -> None:
        tx.many(sql("foreign_queue_save"), [(*row, now) for row in rows])
        foreign_letters.save_topology(tx, source.key, topology)

    await ledger.transact(operation, "maintenance")


async def _query_topology(source: DeadLetterSource) -> Topology:
    """Describe the dead-letter queue, asking the broker whether queues outside the configuration use it."""
    topology, broker = source.topology(), open_reader(source.queue)
    try:
        return replace(topology, shared=len({*topology.queues, *await broker.dead_letter_sources()}) > 1)
    finally:
        await broker.close()


async def _inspect_queue(queue: QueueSettings) -> tuple[int, int | None]:
    """Return how many microseconds a replay waits to see if a message fails again, and the queue's depth."""
    broker = open_reader(queue)
    try:
        watch_s = queue.watch or await broker.retry_window_s() or WATCH_S
        return round(watch_s * 1_000_000), (await broker.depth()).ready
    finally:
        await broker.close()
