"""Starts and stops a worker's queue consumers."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import Final

from redrive.brokers.adapters import open_broker
from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.claims import claim_queues
from redrive.brokers.consumer import Consumer
from redrive.brokers.dead_letters.readers import has_reports_queue
from redrive.brokers.health import statuses
from redrive.brokers.incoming import MessageReader
from redrive.brokers.settings import QueueSettings
from redrive.domain.delivery import NewDelivery
from redrive.errors import RedriveError
from redrive.jobs.producer.job_spec import JobSpec, prepare_job
from redrive.ledger.maintenance.queue_stops import StopRecorder
from redrive.process.threads import to_daemon_thread
from redrive.worker.jobs import JobHandler
from redrive.worker.registration import run_unless_stopped
lazy from redrive.runtime.internals import AppInternals

_WAIT_S: Final = 20.0
"""Seconds that a receive waits for a message. This is the longest poll that SQS allows."""
_BOUNDED_WAIT_S: Final = 1.0
"""The same for a worker that exits when idle. With a shorter poll, SQS can miss waiting messages."""
_FINISH_S: Final = 2.0
"""Seconds allowed at shutdown to commit and acknowledge the batches in progress."""
_WATCH_S: Final = 60.0
"""Seconds between checks that another worker has the handler of a queue that this one does not consume."""
_log = logging.getLogger("redrive.worker")


class Consumers:
    """The consumers of the queues whose handlers the worker runs.

    ``bounded`` means that the worker exits when idle. ``more`` is its other check for work before it exits.
    """

    def __init__(
        self,
        app: AppInternals,
        queues: Iterable[QueueSettings],
        more: Callable[[], Awaitable[bool]] | None,
        *,
        bounded: bool,
    ) -> None:
        """Create a consumer for each broker queue whose handler this worker runs."""
        self._ledger = app.ledger
        self._has_more_work = more
        self._stopping = asyncio.Event()
        self._consumers: list[Consumer] = []
        self._other_queues: list[QueueSettings] = []
        self._read_queues: list[QueueSettings] = []
        wait_s = _BOUNDED_WAIT_S if bounded else _WAIT_S
        for queue in queues:
            if queue.consume and queue.consume in app.job_handlers and app.worker_settings._runs(queue.consume):
                self._consumers.append(self._create_consumer(app, queue, app.job_handlers[queue.consume], wait_s))
                self._read_queues.append(queue)
            elif queue.consume:
                self._other_queues.append(queue)
            elif has_reports_queue(queue):
                self._read_queues.append(queue)

    def _create_consumer(self, app: AppInternals, queue: QueueSettings, handler: JobHandler, wait_s: float) -> Consumer:
        ledger, max_bytes = app.ledger, app.max_payload_bytes
        reader = MessageReader(queue, max_bytes)
        if handler.is_sensitive:  # without a key, every message would be rejected as invalid
            app.cipher.encrypt("payload", "default", b"")

        def prepare_delivery(received: ReceivedMessage) -> NewDelivery:
            job = reader.read(received)
            spec = JobSpec(handler.name, job.payload, job.key, job.tenant)
            delivery = job.complete(prepare_job(spec, handler, False, max_bytes, ledger.estimate))
            has_plain_body = handler.is_sensitive and job.raw_body is not None
            return app.cipher.encrypt_item(delivery) if has_plain_body else delivery

        broker = open_broker(queue)
        return Consumer(
            queue,
            broker,
            ledger,
            handler,
            prepare=prepare_delivery,
            stopping=self._stopping,
            wait_s=wait_s,
            random=app.random,
            shares_keys=sum(other.consume == handler.name for other in app.queues.values() if other.key) > 1,
        )

    async def claim(self) -> None:
        """Raise :class:`ClaimRefused` if the worker would read the messages of another ledger or handler."""
        await claim_queues(self._ledger, self._read_queues)

    @contextlib.asynccontextmanager
    async def running(self, stop: asyncio.Event | None) -> AsyncIterator[None]:
        """Consume in the background until ``stop`` is set or the block ends. Then finish the batches in progress."""
        tasks = [asyncio.create_task(consumer.run()) for consumer in self._consumers]
        tasks += [asyncio.create_task(self._watch(queue)) for queue in self._other_queues]
        if not tasks:
            yield
            return
        stopped = asyncio.create_task((stop or self._stopping).wait())
        stopped.add_done_callback(lambda _: self._stopping.set())
        try:
            yield
        finally:
            stopped.cancel()
            try:
                await asyncio.wait(tasks, timeout=_FINISH_S)
            finally:
                for task in tasks:
                    task.cancel()
            await asyncio.wait(tasks, timeout=_FINISH_S)

    async def _watch(self, queue: QueueSettings) -> None:
        """Record a stop while the queue's messages wait and no worker has its handler. A consumer ends the stop."""
        while not self._stopping.is_set():
            with contextlib.suppress(RedriveError):
                (status,) = await to_daemon_thread(statuses, self._ledger, [queue])
                if status.state == "no_worker":
                    _log.warning("queue %s: %s", queue.name, status.problem)
                    await StopRecorder(self._ledger, queue.name, "consuming").record("no_worker")
            await run_unless_stopped(self._stopping, asyncio.sleep(_WATCH_S))

    async def has_more(self) -> bool:
        """Return whether an idle worker should continue. If not, stop, so that no job is enqueued as it exits."""
        if self._take_received_flag() or (self._has_more_work is not None and await self._has_more_work()):
            return True
        if self._stopping.is_set():
            return False
        async with contextlib.AsyncExitStack() as locks:
            for consumer in self._consumers:
                await locks.enter_async_context(consumer.lock)
                if self._take_received_flag():
                    return True
            await asyncio.gather(*(consumer.step() for consumer in self._consumers))
            if self._take_received_flag():
                return True
            self._stopping.set()
            return False

    def _take_received_flag(self) -> bool:
        """Return whether any message has arrived since the last call."""
        has_received = any(consumer.found_messages for consumer in self._consumers)
        for consumer in self._consumers:
            consumer.found_messages = False
        return has_received
