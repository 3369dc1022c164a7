"""Imports the task results that Celery's workers report through their broker."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import cast

from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.dead_letters.importer import BATCH_SIZE, Importer
from redrive.brokers.dead_letters.readers import ReportReader, has_reports_queue
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.settings import QueueSettings
from redrive.errors import Conflict, LedgerBusy, LedgerFull, LedgerReadOnly, LedgerUnavailable, LedgerVersion
from redrive.ledger.base import Ledger
from redrive.ledger.tables.foreign_letters import CAPTURED
from redrive.ledger.tables.location import check_location
from redrive.ledger.tx import Tx


def open_importer(ledger: Ledger, source: DeadLetterSource, actor: str) -> Importer:
    """Return the importer for a source."""
    return ReportImporter(ledger, source.queue) if has_reports_queue(source.queue) else Importer(ledger, source, actor)


class ReportImporter(Importer):
    """An importer for a queue that all tenants' results pass through.

    It therefore sets an invalid report aside instead of stopping, and holds no message while the ledger is unavailable.
    It never marks the queue as drained, because a replayed task counts as delivered only if it reports a success.
    """

    def __init__(self, ledger: Ledger, queue: QueueSettings, reader: ReportReader | None = None) -> None:
        super().__init__(ledger, DeadLetterSource(CAPTURED, queue, (queue,)), CAPTURED, reader)
        self.reader = cast("ReportReader", self._broker)
        self._is_ledger_writable = False

    async def depth(self) -> int:
        """Count the waiting reports and those that were set aside."""
        await self._ledger.read(self.reader.load)
        depth = await self.reader.depth()
        return (depth.ready or 0) + (depth.dead or 0)

    def _load(self, tx: Tx) -> None:
        check_location(tx, self._ledger.where)  # a copy has the original's ID, and would import its reports
        self.reader.load(tx)

    async def register(self) -> None:
        """Record the queue's settings, which also shows that the ledger accepts writes."""
        await self._ledger.read(self._load)
        await self.reader.claim()  # first, because the ledger keeps reading a queue that it has recorded
        await self._store([])

    async def run(self, progress: Callable[[int], None] = lambda count: None, *, limit: int | None = None) -> None:
        """Retry the reports that were set aside, and import the others. Raises :class:`Conflict` if any stay aside."""
        await self._ledger.read(self.reader.load)
        depth = await self.reader.depth()
        for is_retry, remaining in ((True, depth.dead or 0), (False, depth.ready or 0)):
            while remaining > 0:
                size = min(remaining, BATCH_SIZE, remaining if limit is None else limit - self.counts["imported"])
                if size <= 0:
                    return
                remaining -= await self._import_next(size, is_retry=is_retry) or remaining
                progress(self.counts["imported"] + self.counts["already_imported"])
        if unstorable_count := (await self.reader.depth()).dead:
            name = self._source.queue.name
            raise Conflict(
                f"queue {name}: {unstorable_count:,} of the task results cannot be stored, and remain in the broker",
                param="queue",
                hint=f"fix the cause in the log, then run: redrive dead import {name}",
            )

    async def read_batch(self, wait_s: float = 0.0, *, size: int = BATCH_SIZE) -> int | None:
        """Import one batch. If no report was available instead, return the ledger time at which the read began."""
        started_at = self._ledger.estimate()
        return None if await self._import_next(size) else started_at

    async def _import_next(self, size: int, *, is_retry: bool = False) -> int:
        """Receive, commit and acknowledge a batch. Return the number of reports that have left the queue."""
        if not self._is_ledger_writable:
            await self.register()
        batch = await self.reader.receive(size, 0.0, dead=is_retry)
        finished: list[ReceivedMessage] = []
        try:
            own, foreign = await self._ledger.read(partial(self._split, batch=batch)) if batch else ([], [])
            if own:
                await self._store_or_set_aside(own, finished)
            if foreign:
                finished += await self.reader.pass_over(foreign)
        finally:
            await self.reader.ack(finished)
        return len(finished)

    def _split(self, tx: Tx, batch: Sequence[ReceivedMessage]) -> tuple[list[ReceivedMessage], list[ReceivedMessage]]:
        """Separate this ledger's reports from the others."""
        self._load(tx)
        own: list[ReceivedMessage] = []
        foreign: list[ReceivedMessage] = []
        for received in batch:
            (foreign if self.reader.is_foreign(tx, received) else own).append(received)
        return own, foreign

    async def _store_or_set_aside(self, batch: Sequence[ReceivedMessage], finished: list[ReceivedMessage]) -> None:
        """Store reports, halving the batch to isolate invalid ones. Add those that may be deleted to ``finished``."""
        try:
            await self._store(batch)
        except LedgerUnavailable, LedgerBusy, LedgerFull, LedgerReadOnly, LedgerVersion, OSError:
            raise
        except Exception as error:
            if middle := len(batch) // 2:
                await self._store_or_set_aside(batch[:middle], finished)
                await self._store_or_set_aside(batch[middle:], finished)
                return
            await self.register()  # raises if the ledger refuses every write
            if not await self.reader.set_aside(batch[0], error):
                return
        finished.extend(batch)

    async def _store(self, batch: Sequence[ReceivedMessage]) -> None:
        self._is_ledger_writable = False
        self.counts.update(await self._ledger.transact(partial(self.reader.store, ledger=self._ledger, batch=batch)))
        self._is_ledger_writable = True
