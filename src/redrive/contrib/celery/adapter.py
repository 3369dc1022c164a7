"""Sends captured tasks back through their Celery application, whatever its broker."""

import asyncio
import contextlib
import logging
import threading
from collections.abc import Iterator, Sequence
from typing import Any

from amqp.exceptions import MessageNacked, NotFound
from kombu.common import maybe_declare
from kombu.exceptions import ChannelError, EncodeError, SerializerNotInstalled

from redrive.brokers.adapters.failures import INVALID, BrokerErrorFactory
from redrive.brokers.broker import Broker, BrokerError, OutgoingMessage, QueueDepth, ReceivedMessage
from redrive.brokers.settings import QueueSettings
from redrive.contrib.celery.messages import from_stored, route_of
from redrive.contrib.celery.reports import TaskRoute
from redrive.domain.message import QueueMessage
from redrive.domain.outcome import DELIVERED, Category, Outcome
from redrive.domain.watch import QueueActivity
from redrive.errors import PayloadInvalid
from redrive.process.threads import to_daemon_thread

_log = logging.getLogger("redrive.celery")


def _publish(channel: Any, message: QueueMessage, route: TaskRoute) -> bool:
    """Publish a message, and return whether the broker has a queue for it."""
    exchange, routing_key = ("", route.queue) if route.queue else (route.exchange or "", route.routing_key or "")
    properties = {"delivery_mode": 2, **message.properties}
    content = {name: properties.pop(name, None) for name in ("priority", "content_type", "content_encoding")}
    prepared = channel.prepare_message(message.body, headers=message.headers, properties=properties, **content)
    returns = []
    if hasattr(channel, "events"):  # AMQP returns an unroutable message, and then confirms it
        channel.events["basic_return"] = {lambda *details: returns.append(details)}
    elif not any(channel._lookup(exchange, routing_key)):  # the other transports would drop it
        return False
    try:
        channel.basic_publish(prepared, exchange=exchange, routing_key=routing_key, mandatory=True)
    except NotFound:  # there is no such exchange, and the client has reopened the channel
        channel.confirm_select()
        return False
    return not returns


class CeleryAdapter(Broker):
    """Implements :class:`~redrive.brokers.broker.Broker`. It only publishes: Celery's workers report failures."""

    def __init__(self, celery_app: Any, settings: QueueSettings) -> None:
        self._celery_app = celery_app
        self._settings = settings
        self._failures = BrokerErrorFactory(settings.name)

    async def publish(self, batch: Sequence[OutgoingMessage]) -> list[Outcome]:
        """Publish tasks in order on one connection. After a failure, the remaining tasks are not sent."""
        outcomes: list[Outcome] = []
        is_connected, is_abandoned = threading.Event(), threading.Event()

        def send_all() -> None:
            with self._connect() as connection:
                channel = connection.default_channel
                is_connected.set()
                for outgoing in batch:
                    if not is_abandoned.is_set():
                        outcomes.append(self._send(channel, outgoing))

        sending = asyncio.ensure_future(to_daemon_thread(send_all))
        try:
            # The time limit applies to each message, because Celery's transports have none by default.
            sent_count = -1
            while not sending.done() and sent_count < len(outcomes):
                sent_count = len(outcomes)
                await asyncio.wait([sending], timeout=self._settings.timeout)
        finally:
            is_abandoned.set()
            cause = sending.exception() if sending.done() else TimeoutError()
            sending.cancel()
        known = list(outcomes)
        if len(known) == len(batch):
            return known
        category = Category.TIMEOUT_SENT if isinstance(cause, TimeoutError) else Category.CONNECTION_LOST
        error = self._error(category if is_connected.is_set() else Category.CONNECT, cause)
        interrupted = self._failures.outcome(error, written=is_connected.is_set())
        return [*known, interrupted, *[self._failures.outcome(error)] * (len(batch) - len(known) - 1)]

    def _send(self, channel: Any, outgoing: OutgoingMessage) -> Outcome:
        """Publish one task directly on the channel, where no signal, router or serializer can change it."""
        try:
            message = from_stored(outgoing.message, outgoing.id)
        except (PayloadInvalid, EncodeError, SerializerNotInstalled) as error:
            reason = error.message if isinstance(error, PayloadInvalid) else type(error).__name__
            _log.error("%s: not sent to Celery: %s", outgoing.id, reason)
            return INVALID
        route = route_of(outgoing.message)
        if (known_queue := self._celery_app.amqp.queues.get(route.queue)) is not None:
            maybe_declare(known_queue, channel)
        elif not route.queue:  # except on AMQP, a connection knows only the types of the exchanges that it declared
            for queue in self._celery_app.amqp.queues.values():
                if queue.exchange is not None and queue.exchange.name == route.exchange:
                    maybe_declare(queue.exchange, channel)
        try:
            if _publish(channel, message, route):
                return DELIVERED
            refusal = BrokerError(
                f"queue {self._settings.name}: the broker has no queue for {route.queue or route.exchange!r}",
                Category.REJECTED,
                hint="start a Celery worker for that queue, which declares it",
            )
        except MessageNacked:
            refusal = self._failures.error(Category.REJECTED, MessageNacked.__name__)
        return self._failures.outcome(refusal)

    @contextlib.contextmanager
    def _connect(self) -> Iterator[Any]:
        with self._celery_app.connection_for_write(connect_timeout=self._settings.timeout) as connection:
            if connection.get_transport_cls().driver_type == "amqp":
                connection.transport_options = {**connection.transport_options, "confirm_publish": True}
            connection.ensure_connection(max_retries=0)
            yield connection

    def _error(self, category: Category, cause: BaseException | None) -> BrokerError:
        error = self._failures.error(category, type(cause).__name__)
        return BrokerError(error.message, category, hint="check Celery's broker_url, and that the broker is running")

    async def depth(self) -> QueueDepth:
        """Check the connection. There is no depth, because the tasks come from any number of Celery queues."""

        def connect() -> None:
            with self._connect():
                pass

        try:
            await asyncio.wait_for(to_daemon_thread(connect), self._settings.timeout)
        except Exception as error:  # each transport has its own exceptions
            raise self._error(Category.CONNECT, error) from None
        return QueueDepth(None, None)

    def queue_of(self, message: QueueMessage) -> str:
        return route_of(message).queue or ""

    async def activity(self, queue: str) -> QueueActivity:
        """Count a Celery queue's tasks. Only RabbitMQ also reveals its consumers."""

        def count() -> QueueActivity:
            with self._connect() as connection:
                try:
                    state = connection.default_channel.queue_declare(queue, passive=True)
                except ChannelError as error:
                    if str(error.reply_code) != "404":
                        raise
                    return QueueActivity(ready=0, consumers=0)  # Redis deletes an empty queue
            return QueueActivity(ready=state.message_count, consumers=state.consumer_count)

        try:
            return await asyncio.wait_for(to_daemon_thread(count), self._settings.timeout)
        except Exception as error:  # each transport has its own exceptions
            raise self._error(Category.CONNECT, error) from None

    async def receive(self, limit: int, wait_s: float, *, dead: bool = False) -> list[ReceivedMessage]:
        raise BrokerError(f"queue {self._settings.name}: Celery's queues cannot be read", Category.POLICY)

    async def ack(self, batch: Sequence[ReceivedMessage]) -> None:
        """Do nothing, because no message is ever received."""

    async def reject(self, batch: Sequence[ReceivedMessage]) -> None:
        """Do nothing, because no message is ever received."""

    async def setup(self) -> list[str]:
        return []

    async def close(self) -> None:
        """Do nothing, because each batch has its own connection."""
