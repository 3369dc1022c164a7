"""Moves messages from a broker into the ledger: receive a batch, commit it, and only then acknowledge it."""

import asyncio
import logging
import time
from collections.abc import Callable
from functools import partial
from typing import Final

from redrive import tracing
from redrive.brokers.backpressure import backpressure
from redrive.brokers.broker import Broker, ReceivedMessage, StreamBroker
from redrive.brokers.dead_letters.formats import parse_delivery_id
from redrive.brokers.duplicates import find_difference
from redrive.brokers.settings import QueueSettings
from redrive.brokers.sns import adopt_first_envelopes, is_envelope_job
from redrive.brokers.stream_groups import record_start
from redrive.domain.delivery import AcceptResult, EnqueueResult, NewDelivery
from redrive.domain.identity import to_text
from redrive.domain.message import published_id
from redrive.domain.ports import Handler
from redrive.errors import InvalidInput
from redrive.ledger.base import EnqueueRequest, Ledger
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.maintenance.queue_stops import StopRecorder
from redrive.ledger.tables.ledger_id import read_ledger_id
from redrive.ledger.tables.location import check_location
from redrive.ledger.tables.message_tombstones import find_erased
from redrive.ledger.tx import Tx
from redrive.worker.failures import FailureStreak
from redrive.worker.registration import run_unless_stopped

_BATCH_SIZE: Final = 500
"""Maximum number of messages per transaction."""
_SQS_BATCH_SIZE: Final = 100
"""The same on SQS, which returns ten messages per request while the visibility timeout of the first ones runs."""
_RECHECK_S: Final = 0.25
"""Seconds between checks of whether backpressure has ended."""
_DISCONNECT_S: Final = 5.0
"""Seconds of backpressure after which prefetched messages are returned to the broker."""
_log = logging.getLogger("redrive.worker")


class Consumer:
    """Enqueues the messages of one queue as jobs of ``handler``.

    Args:
        prepare: Builds a message's delivery, or raises :class:`InvalidInput` for a poison message.
        stopping: Ends :meth:`run` once the batch in progress is acknowledged.
        wait_s: Seconds that one receive waits for a message.
        shares_keys: Whether another queue with a ``key`` has the same handler.
    """

    def __init__(
        self,
        queue: QueueSettings,
        broker: Broker,
        ledger: Ledger,
        handler: Handler,
        *,
        prepare: Callable[[ReceivedMessage], NewDelivery],
        stopping: asyncio.Event,
        wait_s: float,
        random: Callable[[], float],
        shares_keys: bool,
    ) -> None:
        """Set up the transfer of one broker queue's messages to the ledger. ``prepare`` converts each to a job."""
        self._queue = queue
        self._broker = broker
        self._stream = broker if isinstance(broker, StreamBroker) else None
        self._is_start_recorded = False
        self._ledger = ledger
        self._handler = handler
        self._prepare = prepare
        self._stopping = stopping
        self._wait_s = wait_s
        self._shares_keys = shares_keys
        self._failures = FailureStreak(f"consuming queue {queue.name}", random)
        self._stops = StopRecorder(ledger, queue.name, "consuming")
        self._rejections = StopRecorder(ledger, queue.name, "reading")
        self._uncommitted: list[tuple[ReceivedMessage, NewDelivery]] = []
        """Messages not yet enqueued. Kept after a ledger failure, as returning them would use up redeliveries."""
        self._unblocked_at = time.monotonic()
        """When a check last found no pause or full backlog. The consumer disconnects if this gets too old."""
        self.lock = asyncio.Lock()
        """Must be held around :meth:`step`."""
        self.found_messages = False
        """Set whenever messages are received or committed."""

    async def run(self) -> None:
        """Consume until stopped, then disconnect."""
        try:
            while not self._stopping.is_set():
                async with self.lock:
                    delay = await self.step()
                if delay:
                    await run_unless_stopped(self._stopping, asyncio.sleep(delay))
        finally:
            await self._broker.close()

    async def step(self) -> float:
        """Move at most one batch, and return the seconds to wait before the next. Failures are logged, not raised."""
        try:
            if not self._uncommitted:
                if await self._is_blocked():
                    return _RECHECK_S
                await self._receive()
            while self._uncommitted:
                await self._commit()
        except Exception as exc:
            await self._stops.record("failing")
            return self._failures.record_failure(exc)
        if not self._stopping.is_set():  # an interrupted receive is no success
            await self._stops.record(None)
        self._failures.record_success()
        return 0.0

    async def _is_blocked(self) -> bool:
        """Return whether a pause, a full backlog or shutdown prevents receiving. Disconnect if a block persists."""
        handler, now = self._handler, self._ledger.estimate()
        limit, ordered = self._queue.max_backlog, self._queue.consumes_in_order
        reason = await self._ledger.read(
            lambda tx: backpressure(tx, now, handler.name, handler.envelope_versions, limit, ordered=ordered)
        )
        if reason is None:
            self._unblocked_at = time.monotonic()
        elif time.monotonic() > self._unblocked_at + _DISCONNECT_S:
            await self._broker.close()
        if reason is not None:
            await self._stops.record(reason)
        return reason is not None or self._stopping.is_set()

    async def _receive(self) -> None:
        limit = min(_SQS_BATCH_SIZE if self._queue.kind == "sqs" else _BATCH_SIZE, self._queue.max_backlog)
        if self._stream is not None and self._stream.ledger_id is None:
            self._stream.ledger_id = await self._ledger.read(read_ledger_id)
        batch, poison = await run_unless_stopped(self._stopping, self._broker.receive(limit, self._wait_s)), []
        for received in batch or ():
            self.found_messages = True
            try:
                self._uncommitted.append((received, self._prepare(received)))
            except InvalidInput as error:
                poison.append((received, error.message))
        await self._reject(poison)
        if self._stream is not None and batch is not None and not self._is_start_recorded:
            await self._ledger.transact(partial(record_start, self._queue), "maintenance")
            self._is_start_recorded = True

    async def _commit(self) -> None:
        """Enqueue and acknowledge the batch. A payload conflict rolls it back, leaving the others uncommitted."""
        await self._ledger.read(lambda tx: check_location(tx, self._ledger.where))
        await self._drop_erased()
        if not self._uncommitted:
            return
        batch, started_ns = await self._match_earlier_jobs(self._uncommitted), time.time_ns()
        deliveries = [delivery for _, delivery in batch]
        is_ordered = self._queue.consumes_in_order and any(delivery.ordering for delivery in deliveries)
        # Queue depth limits do not apply on this path, because one full tenant would block the whole queue.
        request = EnqueueRequest(ENGINES_PATH, f"queue:{self._queue.name}", deliveries, is_ordered=is_ordered)
        results = await self._ledger.submit_async(request, {})
        deliveries = [
            job._replace(delivery_id=result.delivery_id) for job, result in zip(deliveries, results, strict=True)
        ]
        self.found_messages = True
        conflicts = {
            index: "a different payload"
            for index, result in enumerate(results)
            if result.decided is AcceptResult.CONFLICT
        }
        if is_rolled_back := bool(conflicts):
            self._uncommitted = await self._match_earlier_jobs(batch)
            if self._uncommitted != batch:  # another worker has just stored a notification with the same message
                return
        else:
            conflicts = await self._find_false_duplicates(deliveries, results)
        remaining = [item for index, item in enumerate(batch) if index not in conflicts]
        self._uncommitted = remaining if is_rolled_back else []
        if not is_rolled_back:
            await self._broker.ack([received for received, _ in remaining])
            if tracing.active is not None:
                tracing.active.accepted([(self._handler.name, result) for result in results], started_ns)
        await self._reject(
            [
                (batch[index][0], f"{to_text('dlv', deliveries[index].delivery_id)} has the same key and {difference}")
                for index, difference in conflicts.items()
            ]
        )

    async def _find_false_duplicates(
        self, deliveries: list[NewDelivery], results: list[EnqueueResult]
    ) -> dict[int, str]:
        """Return the index of each duplicate that may be another event than the first job, with the difference."""
        seqs = {index: result.seq for index, result in enumerate(results) if result.decided is AcceptResult.DUPLICATE}

        def compare(tx: Tx) -> dict[int, str]:
            differences = {
                index: find_difference(tx, self._queue, seq, deliveries[index], shares_keys=self._shares_keys)
                for index, seq in seqs.items()
            }
            return {index: difference for index, difference in differences.items() if difference}

        return await self._ledger.read(compare) if seqs else {}

    async def _drop_erased(self) -> None:
        """Acknowledge the messages that this ledger published for a tenant that has since been erased."""
        messages = {
            index: (sent_as, received.message.body)
            for index, (received, _) in enumerate(self._uncommitted)
            if (sent_as := parse_delivery_id(published_id(received.message.headers)))
        }
        if messages and (erased := await self._ledger.read(lambda tx: find_erased(tx, [*messages.values()]))):
            indexes = [index for index, message in messages.items() if message in erased]
            _log.warning("queue %s: dropping messages of erased tenants: %d", self._queue.name, len(indexes))
            await self._broker.ack([self._uncommitted.pop(index)[0] for index in reversed(indexes)])

    async def _match_earlier_jobs(
        self, batch: list[tuple[ReceivedMessage, NewDelivery]]
    ) -> list[tuple[ReceivedMessage, NewDelivery]]:
        """Make jobs duplicates if they differ only in their SNS envelope."""
        if self._queue.key is None:
            return batch
        jobs = [delivery for _, delivery in batch]
        if self._queue.kind == "sqs" and not self._queue.unwrap_sns and any(map(is_envelope_job, jobs)):
            jobs = await self._ledger.read(partial(adopt_first_envelopes, deliveries=jobs))
        return [(received, job) for (received, _), job in zip(batch, jobs, strict=True)]

    async def _reject(self, poison: list[tuple[ReceivedMessage, str]]) -> None:
        queue = self._queue
        for received, reason in poison:
            _log.warning("queue %s: moving a message (ID %r) to %s: %s", queue.name, received.id, queue.dead, reason)
        if poison:
            await self._broker.reject([received for received, _ in poison])
            if not queue.auto_import:  # imported messages raise their own alert
                await self._rejections.record("poison")
