"""The adapter through which an importer reads the task results that wait in Celery's broker."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeVar

from redrive.bridge.broker import BrokerError, QueueDepth, ReceivedMessage
from redrive.bridge.settings import QueueSettings
from redrive.contrib.celery.adapter import CeleryAdapter
from redrive.contrib.celery.backup import BrokerBackup, decode_result
from redrive.contrib.celery.letters import store_results
from redrive.contrib.celery.transports import ReportTransport, connect
from redrive.domain.message import QueueMessage
from redrive.domain.outcome import Category
from redrive.errors import RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.tx import Tx
from redrive.process.threads import to_daemon_thread

T = TypeVar("T")
_log = logging.getLogger("redrive.celery")
_TIMEOUT_S: Final = 30.0


class CeleryReportReader(CeleryAdapter):
    """Implements :class:`~redrive.bridge.letters.readers.ReportReader`."""

    def __init__(self, celery_app: Any, settings: QueueSettings) -> None:
        super().__init__(celery_app, settings)
        backup = BrokerBackup(celery_app, settings.name)
        self._unsaved, self._unstorable = backup.queue_name, backup.unstorable_queue_name
        self._batch_queue = self._unsaved
        self._transport: ReportTransport | None = None
        self.poll_interval_s = ReportTransport.poll_interval_s

    async def depth(self) -> QueueDepth:
        return await self._call(
            lambda transport: QueueDepth(ready=transport.depth(self._unsaved), dead=transport.depth(self._unstorable))
        )

    async def has_reports(self) -> bool:
        def poll(transport: ReportTransport) -> bool:
            transport.prepare_polling(self._unsaved)
            return transport.depth(self._unsaved) > 0

        return await self._call(poll)

    async def receive(self, limit: int, wait_s: float, *, dead: bool = False) -> list[ReceivedMessage]:
        self._batch_queue = self._unstorable if dead else self._unsaved
        return await self._call(
            lambda transport: [
                ReceivedMessage(QueueMessage(transport.body(message)), id=None, receipt=message)
                for message in transport.receive(self._batch_queue, limit)
            ]
        )

    def store(self, tx: Tx, now: int, ledger: Ledger, batch: Sequence[ReceivedMessage]) -> Counter[str]:
        results = [decode_result(received.message.body) for received in batch]
        return store_results(tx, now, ledger, self._settings, results)

    async def set_aside(self, received: ReceivedMessage, error: Exception) -> bool:
        def copy(transport: ReportTransport) -> bool:
            try:
                transport.publish(self._unstorable, received.message.body)
            except Exception as refusal:  # the connection must stay open to acknowledge the other reports
                _log.error("the broker's queue %s refused a task result: %s", self._unstorable, type(refusal).__name__)
                return False
            return True

        is_copied = await self._call(copy)
        _log.error(
            "a Celery task's result cannot be stored (%s), and stays in the broker's queue %s; "
            "fix the cause, then run: redrive dead import %s",
            error.message if isinstance(error, RedriveError) else type(error).__name__,
            self._unstorable if is_copied else self._batch_queue,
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

    async def _call(self, request: Callable[[ReportTransport], T]) -> T:
        """Make a blocking request in a thread. A request that fails or is abandoned closes its connection."""
        open_transport, self._transport = self._transport, None
        is_abandoned = False

        def call() -> tuple[ReportTransport, T]:
            transport, is_broken = open_transport or connect(self._celery_app), True
            try:
                response = request(transport)
                is_broken = is_abandoned
            finally:
                if is_broken:
                    transport.close(is_broken=True)
            return transport, response

        try:
            self._transport, response = await asyncio.wait_for(to_daemon_thread(call), _TIMEOUT_S)
        except Exception as error:  # each transport has its own exceptions
            raise self._error(Category.CONNECT, error) from None
        finally:
            is_abandoned = True
        self.poll_interval_s = self._transport.poll_interval_s
        return response
