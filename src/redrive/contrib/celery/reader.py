"""The adapter through which an importer reads the task results that wait in Celery's broker."""

import asyncio
import contextlib
import json
import logging
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from redrive.brokers.broker import BrokerError, ClaimRefused, QueueDepth, ReceivedMessage
from redrive.brokers.dead_letters.results import store_results
from redrive.brokers.settings import QueueSettings
from redrive.contrib.celery.adapter import CeleryAdapter
from redrive.contrib.celery.backup import SHARED, BrokerBackup, decode_result
from redrive.contrib.celery.reports import TaskSuccess
from redrive.contrib.celery.transports import ReportTransport, connect
from redrive.domain.message import QueueMessage
from redrive.domain.outcome import Category
from redrive.errors import RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables.ledger_id import read_ledger_id
from redrive.ledger.tx import Tx
from redrive.process.threads import to_daemon_thread

_log = logging.getLogger("redrive.celery")
_TIMEOUT_S: Final = 30.0


class CeleryReportReader(CeleryAdapter):
    """Implements :class:`~redrive.brokers.dead_letters.readers.ReportReader`."""

    def __init__(self, celery_app: Any, settings: QueueSettings, backup: BrokerBackup) -> None:
        super().__init__(celery_app, settings)
        self._backup = backup
        self._recorded_ids: list[str] = []
        """The IDs of the ledger's queues, including those from before a change of the environment or configuration."""
        self._batch_id = self._batch_queue = SHARED
        self._returned = Counter[str]()
        """For each queue, the number of reports that this pass has moved to its end, and so does not read again."""
        self._warnings: set[str] = set()
        self._transport: ReportTransport | None = None
        self.poll_interval_s = ReportTransport.poll_interval_s

    def load(self, tx: Tx) -> None:
        self._recorded_ids = [queue_id for (queue_id,) in tx.rows(sql("report_queues"), (self._settings.name,))]
        self._backup.ledger_id = read_ledger_id(tx)

    async def claim(self) -> None:
        await self._call(partial(self._backup.check_owner, claim=True))

    @property
    def _own_ids(self) -> tuple[str, ...]:
        return self._backup.queue_id, *self._recorded_ids, self._backup.earlier_queue_id

    def _queues(self, *, dead: bool = False) -> dict[str, str]:
        """Return the ID of each queue to read, by name."""
        queue_ids = (*self._own_ids, SHARED)
        return {self._backup.name_of(queue_id, is_unstorable=dead): queue_id for queue_id in queue_ids}

    async def depth(self) -> QueueDepth:
        def count(transport: ReportTransport, dead: bool) -> int:
            return sum(transport.probe(queue) or 0 for queue in self._queues(dead=dead))

        await self._call(partial(self._backup.check_owner, claim=False))
        return await self._call(lambda transport: QueueDepth(count(transport, False), count(transport, True)))

    async def has_reports(self) -> bool:
        def poll(transport: ReportTransport) -> bool:
            prepare = transport.prepare_polling
            return any((transport.probe(queue, prepare) or 0) > self._returned[queue] for queue in self._queues())

        if not (has_reports := await self._call(poll)):
            self._returned.clear()
        return has_reports

    async def receive(self, limit: int, wait_s: float, *, dead: bool = False) -> list[ReceivedMessage]:
        def read(transport: ReportTransport) -> list[ReceivedMessage]:
            for queue, queue_id in self._queues(dead=dead).items():
                if (unread := (transport.probe(queue) or 0) - self._returned[queue]) > 0:
                    self._batch_id, self._batch_queue = queue_id, queue
                    if batch := transport.receive(queue, min(limit, unread) if self._returned[queue] else limit):
                        return [ReceivedMessage(QueueMessage(transport.body(raw)), None, receipt=raw) for raw in batch]
                    transport.settle(queue, [])
            return []

        return await self._call(read)

    def is_foreign(self, tx: Tx, received: ReceivedMessage) -> bool:
        try:
            owner, result = json.loads(received.message.body).get("owner"), decode_result(received.message.body)
            if owner:
                return self._is_other_owner(owner)
        except ValueError, TypeError, LookupError, AttributeError, RecursionError:  # storing it sets it aside
            return False
        # Releases up to 0.10.0 wrote their results for any reader, but a replay's success names its delivery.
        if isinstance(result, TaskSuccess) and result.delivery_id:
            return not tx.rows(sql("foreign_parent_by_id"), (result.delivery_id,))
        return False

    def _is_other_owner(self, owner: dict[str, Any]) -> bool:
        if self._batch_id == SHARED and owner["queue"] not in self._own_ids:
            return True
        if owner["ledger"] is None:
            self._warn_once("importing task results of a Celery worker that had not reached its ledger, from %s")
            return False
        if isinstance(owner["ledger"], int):  # earlier releases wrote the creation time, which became part of the ID
            return not str(self._backup.ledger_id).endswith(f"@{owner['ledger']}")
        return bool(owner["ledger"] != self._backup.ledger_id)

    def _warn_once(self, message: str) -> None:
        if message not in self._warnings:
            self._warnings.add(message)
            _log.warning(message, self._batch_queue)

    async def pass_over(self, batch: Sequence[ReceivedMessage]) -> list[ReceivedMessage]:
        self._warn_once("leaving task results of other ledgers in %s")
        return await self._copy(self._batch_queue, batch)

    def store(self, tx: Tx, now: int, ledger: Ledger, batch: Sequence[ReceivedMessage]) -> Counter[str]:
        results = [decode_result(received.message.body) for received in batch]
        counts = store_results(tx, now, ledger, self._settings, results)
        if not batch:
            tx.run(sql("report_queue_save"), (self._settings.name, self._backup.queue_id, now))
            self.load(tx)
        return counts

    async def _copy(self, queue: str, batch: Sequence[ReceivedMessage]) -> list[ReceivedMessage]:
        """Publish reports to the end of a queue, and return those that the broker accepted."""
        copied = []

        def copy(transport: ReportTransport) -> None:
            try:
                for received in batch:
                    transport.publish(queue, received.message.body)
                    copied.append(received)
            except Exception as refusal:  # the connection must stay open to acknowledge the other reports
                _log.error("the broker's queue %s refused a task result: %s", queue, type(refusal).__name__)

        self._returned[queue] += len(batch)
        await self._call(copy)
        return copied

    async def set_aside(self, received: ReceivedMessage, error: Exception) -> bool:
        unstorable = self._backup.name_of(self._batch_id, is_unstorable=True)
        is_copied = bool(await self._copy(unstorable, [received]))
        _log.error(
            "a Celery task's result cannot be stored (%s), and stays in the broker's queue %s; "
            "fix the cause, then run: redrive dead import %s",
            error.message if isinstance(error, RedriveError) else type(error).__name__,
            unstorable if is_copied else self._batch_queue,
            self._settings.name,
        )
        return is_copied

    async def ack(self, batch: Sequence[ReceivedMessage]) -> None:
        receipts = [received.receipt for received in batch]
        with contextlib.suppress(BrokerError):
            await self._call(lambda transport: transport.settle(self._batch_queue, receipts))

    async def close(self) -> None:
        transport, self._transport = self._transport, None
        if transport is not None:
            with contextlib.suppress(TimeoutError, RuntimeError):  # no thread can be started while Python exits
                await asyncio.wait_for(to_daemon_thread(transport.close), self._settings.timeout)

    async def _call[T](self, request: Callable[[ReportTransport], T]) -> T:
        """Make a blocking request in a thread. A request that fails or is abandoned closes its connection."""
        open_transport, self._transport = self._transport, None
        is_abandoned = False

        def call() -> tuple[ReportTransport, T]:
            transport, is_broken = open_transport or connect(self._celery_app, self._backup.name_of(SHARED)), True
            try:
                response = request(transport)
                is_broken = is_abandoned
            finally:
                if is_broken:
                    transport.close(is_broken=True)
            return transport, response

        try:
            self._transport, response = await asyncio.wait_for(to_daemon_thread(call), _TIMEOUT_S)
        except ClaimRefused:
            raise
        except Exception as error:  # each transport has its own exceptions
            raise self._error(Category.CONNECT, error) from None
        finally:
            is_abandoned = True
        self.poll_interval_s = self._transport.poll_interval_s
        return response
