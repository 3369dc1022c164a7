"""Awaitable connections and channels on top of pika's callback interface."""

import asyncio
import contextlib
import math
import re
import time
from collections import deque
from collections.abc import AsyncIterator
from dataclasses import dataclass
from itertools import takewhile
from typing import Any, Final

import pika
from pika.adapters.asyncio_connection import AsyncioConnection
from pika.exceptions import AMQPError, ChannelClosedByBroker, StreamLostError

from redrive.brokers.adapters.failures import INVALID, BrokerErrorFactory
from redrive.brokers.broker import BrokerError, QueueMissing, Unroutable
from redrive.brokers.settings import QueueSettings
from redrive.domain.message import ID_HEADER
from redrive.domain.outcome import DELIVERED, Category, Outcome, OutcomeKind
from redrive.errors import ConfigError

_ACCESS_REFUSED: Final = 403
_NOT_FOUND: Final = 404
_CLOSE_TIMEOUT_S: Final = 2.0
_REFILL_S: Final = 0.25
"""Seconds without a delivery after which a batch of redelivered messages is considered complete."""
_SIZE_LIMIT: Final = re.compile(r"larger than (?:configured )?max size (\d+)")
UNROUTABLE: Final = Outcome(OutcomeKind.RETRYABLE, Category.REJECTED, error=Unroutable.__name__)
"""The outcome of a message that an exchange returned, before the queue's ``unroutable`` option is applied."""


def _resolve(future: asyncio.Future[Any], value: Any) -> None:
    if not future.done():
        future.set_result(value)


def _abort(connection: Any) -> None:
    """Drop the socket. pika's public ``close`` waits for a response, which a hung broker never sends."""
    if not connection.is_closed:
        connection._terminate_stream(StreamLostError("the broker did not respond"))


def _connection_parameters(settings: QueueSettings) -> pika.URLParameters:
    url = settings.resolve_url()
    try:
        parameters = pika.URLParameters(url)
    except Exception:
        raise ConfigError(f"queues.{settings.name}: url has an invalid user or query option", param="queues") from None
    parameters.virtual_host = parameters.virtual_host or "/"  # Celery writes the default as amqp://HOST//
    parameters.connection_attempts = 1
    parameters.socket_timeout = parameters.stack_timeout = settings.timeout
    # The broker does not read a blocked connection, so it would not notice a close until the alarm ends.
    parameters.blocked_connection_timeout = None
    # pika disconnects on a larger message, which would then block the queue.
    parameters.max_inbound_message_body_size = parameters.MAX_INBOUND_MESSAGE_BODY_SIZE_LIMIT
    if parameters.ssl_options is not None:
        parameters.ssl_options = pika.SSLOptions(settings.tls_context(), parameters.host)
    return parameters


class AmqpConnection:
    """A connection that opens on demand. It rereads the URL each time, so credentials can be rotated."""

    def __init__(self, settings: QueueSettings) -> None:
        _connection_parameters(settings)  # reject invalid settings now, although the connection is opened later
        self.settings = settings
        self.failures = BrokerErrorFactory(settings.name)
        self._raw: Any = None
        self._opened: asyncio.Future[BaseException | None]
        self._closed: asyncio.Future[None]
        self._unblocked_at: float | None = -math.inf
        """The monotonic time at which the broker last unblocked this connection, or None while it is blocked."""

    def is_blocked(self, within_s: float = 0.0) -> bool:
        """Return whether a memory or disk alarm blocks this connection, or did so in the last ``within_s`` seconds."""
        if self._raw is None or not self._raw.is_open:
            return False
        return self._unblocked_at is None or time.monotonic() < self._unblocked_at + within_s

    def blocked_error(self) -> BrokerError:
        """Build the error for a request on a blocked connection."""
        return self.failures.blocked("RabbitMQ has a memory or disk alarm")

    async def channel(self, subject: str) -> AmqpChannel:
        """Open a channel. ``subject`` names its queue or exchange in errors."""
        if self._raw is None or self._raw.is_closed or self._raw.is_closing:
            self._connect()
        connection = self._raw
        if (error := await asyncio.shield(self._opened)) or not connection.is_open:
            text, category = repr(error), Category.CONNECT
            if re.search("ACCESS_REFUSED|NOT_ALLOWED", text):
                category = Category.CREDENTIAL_REFUSED
            elif "SSL" in text:
                category = Category.TLS
            raise self.failures.error(category, type(error).__name__)
        channel = AmqpChannel(self, connection, subject)
        await channel.reply()
        return channel

    @contextlib.asynccontextmanager
    async def temporary(self, subject: str) -> AsyncIterator[AmqpChannel]:
        """Open a channel for requests that may fail, since a failure closes the channel."""
        channel = await self.channel(subject)
        try:
            yield channel
        finally:
            with contextlib.suppress(AMQPError):
                channel.raw.close()

    def _connect(self) -> None:
        try:
            parameters = _connection_parameters(self.settings)
        except ConfigError as error:
            raise BrokerError(error.message, hint=error.hint) from None
        loop = asyncio.get_running_loop()
        opened = self._opened = loop.create_future()
        closed = self._closed = loop.create_future()

        def on_close(_: object, error: BaseException) -> None:
            _resolve(opened, error)
            _resolve(closed, None)

        self._raw = AsyncioConnection(parameters, lambda _: _resolve(opened, None), on_close, on_close, loop)
        self._unblocked_at = -math.inf
        self._raw.add_on_connection_blocked_callback(lambda *_: setattr(self, "_unblocked_at", None))
        self._raw.add_on_connection_unblocked_callback(lambda *_: setattr(self, "_unblocked_at", time.monotonic()))

    async def close(self) -> None:
        """Close the connection, waiting briefly for the broker to process the last acknowledgements."""
        connection, self._raw = self._raw, None
        if connection is not None:
            with contextlib.suppress(AMQPError):
                connection.close()
            _, pending = await asyncio.wait([self._closed], timeout=_CLOSE_TIMEOUT_S)
            if pending:
                _abort(connection)
                await asyncio.wait(pending, timeout=_CLOSE_TIMEOUT_S)


@dataclass(slots=True)
class _Unconfirmed:
    future: asyncio.Future[Outcome]
    id: object
    body: bytes
    exchange: str
    returned: bool = False


class AmqpChannel:
    """A channel for one queue or exchange, with one request at a time. It is unusable once ``error`` is set."""

    def __init__(self, connection: AmqpConnection, raw: Any, subject: str) -> None:
        """Start opening a channel on the pika connection ``raw``. ``subject`` names its queue or exchange in errors."""
        self._settings, self._failures, self._subject = connection.settings, connection.failures, subject
        self._connection = connection
        self._loop = asyncio.get_running_loop()
        self._reply: asyncio.Future[Any] = self._loop.create_future()
        """Resolved by the broker's response to the current request."""
        self._unconfirmed: dict[int, _Unconfirmed] = {}
        """Published messages that await the broker's ack, by delivery tag (``_publish_count`` when published)."""
        self._publish_count = 0
        self._prefetch = 0
        self._arrived = asyncio.Event()
        self._inbox: deque[tuple[Any, ...]] = deque()
        """Received messages that :meth:`consume` has not returned yet. ``_arrived`` is set for each one."""
        self.error: BrokerError | None = None
        self.refusal = ""
        """The broker's own reason for closing the channel. It is never logged."""
        self.raw = raw.channel(on_open_callback=self._on_reply)
        self.raw.add_on_close_callback(self._on_close)
        self.raw.add_on_return_callback(self._on_return)
        self.raw.add_on_cancel_callback(lambda _: self.raw.is_open and self.raw.close())
        self.raw.add_callback(lambda _: self._on_reply(), [pika.spec.Basic.GetEmpty], one_shot=False)

    async def call(self, method: str, *arguments: Any, **options: Any) -> Any:
        """Call a method of pika's channel and return the arguments of its callback."""
        if not self.raw.is_open:
            raise self._connection_lost_error()
        self._reply = self._loop.create_future()
        getattr(self.raw, method)(*arguments, callback=self._on_reply, **options)
        return await self.reply()

    async def reply(self) -> Any:
        """Wait for the response to the current request."""
        try:
            await self.wait([self._reply])
            if not self._reply.done():
                self._fail(self._connection.blocked_error())
                self.raw.close()
        except asyncio.CancelledError:
            with contextlib.suppress(AMQPError):
                self.raw.close()  # a late response would be mistaken for that of the next request
            raise
        if self.error is not None:
            raise self.error
        return self._reply.result()

    async def wait(self, futures: list[asyncio.Future[Any]]) -> None:
        """Wait for this channel's futures. After the timeout, resolve them as failed and abandon the connection.

        If the broker has blocked the connection, keep it and leave the futures pending instead.
        """
        timeout_s, woken = self._settings.timeout, self._loop.create_future()
        pending = deque(futures)

        def await_next(_: object = None) -> None:
            while pending and pending[0].done():
                pending.popleft()
            if pending:
                pending[0].add_done_callback(await_next)
            else:
                _resolve(woken, None)

        timer = self._loop.call_later(timeout_s, _resolve, woken, None)
        try:
            await_next()
            await woken
        finally:
            timer.cancel()
        if not all(future.done() for future in pending) and not self._connection.is_blocked(within_s=timeout_s):
            self._on_timeout()

    async def consume(self, queue: str, limit: int, wait_s: float) -> list[tuple[Any, ...]]:
        """Return up to ``limit`` deliveries, each as (channel, method, properties, body)."""
        if limit > self._prefetch:
            # A consumer's prefetch is fixed, and cancelling it requeues messages, so add one for the difference.
            await self.call("basic_qos", prefetch_count=limit - self._prefetch)
            await self.call("basic_consume", queue, self._on_message)
            self._prefetch = limit
        if not self._inbox:
            await self._arrives_within(wait_s)
        # Take all redelivered messages now. Those left behind would be returned again at the next disconnection, and a
        # quorum queue drops a message after 20 deliveries.
        while self.error is None and 0 < len(self._inbox) < limit and self._inbox[-1][1].redelivered:
            if not await self._arrives_within(_REFILL_S):
                break
        if self.error is not None:
            raise self.error
        return [self._inbox.popleft() for _ in range(min(limit, len(self._inbox)))]

    async def _arrives_within(self, seconds: float) -> bool:
        """Wait for a delivery or a failure, and return False on timeout."""
        self._arrived.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._arrived.wait()
        return self._arrived.is_set()

    def publish(self, exchange: str, key: str, body: bytes, properties: dict[str, Any]) -> asyncio.Future[Outcome]:
        """Publish a mandatory message. The channel must be in confirm mode."""
        future: asyncio.Future[Outcome] = self._loop.create_future()
        if not self.raw.is_open:
            future.set_result(self._failures.outcome(self._connection_lost_error()))
            return future
        try:
            self.raw.basic_publish(exchange, key, body, pika.BasicProperties(**properties), mandatory=True)
        except AMQPError, TypeError, ValueError:  # pika encodes the whole message before it writes
            future.set_result(INVALID)
        else:
            self._publish_count += 1
            delivery_id = properties["headers"].get(ID_HEADER)
            self._unconfirmed[self._publish_count] = _Unconfirmed(future, delivery_id, body, exchange)
        return future

    def on_confirm(self, frame: Any) -> None:
        """Resolve the messages that an ack or nack covers."""
        last_tag = frame.method.delivery_tag
        for tag in list(takewhile(last_tag.__ge__, self._unconfirmed)) if frame.method.multiple else [last_tag]:
            if (message := self._unconfirmed.pop(tag, None)) is None:
                continue
            outcome = DELIVERED
            if message.returned and message.exchange and message.exchange == self._settings.exchange:
                outcome = UNROUTABLE
            elif message.returned:
                outcome = self._failures.outcome(self._queue_missing_error())
            elif isinstance(frame.method, pika.spec.Basic.Nack):
                outcome = self._failures.outcome(self._failures.error(Category.REJECTED, "nack"))
            _resolve(message.future, outcome)

    def _on_return(self, _channel: object, _method: object, properties: Any, body: bytes) -> None:
        """Mark an unroutable message. Its return has no delivery tag, and is followed by an ordinary ack."""
        returned_key = ((properties.headers or {}).get(ID_HEADER), body)
        for message in self._unconfirmed.values():
            if not message.returned and (message.id, message.body) == returned_key:
                message.returned = True
                return

    def _on_reply(self, *arguments: Any) -> None:
        _resolve(self._reply, arguments)

    def _on_message(self, *delivery: Any) -> None:
        self._inbox.append(delivery)
        self._arrived.set()

    def _on_timeout(self) -> None:
        self.error = self._failures.error(Category.TIMEOUT_SENT, f"{self._settings.timeout:g} s")
        _abort(self.raw.connection)
        self._fail(self.error)

    def _on_close(self, _: object, reason: BaseException) -> None:
        """Fail the closed channel with the most specific error that the broker's reason supports."""
        error = self._failures.error(Category.CONNECTION_LOST, type(reason).__name__)
        if isinstance(reason, ChannelClosedByBroker):
            self.refusal = reason.reply_text
            # If the channel has worked before, some unconfirmed messages may have been stored before the refusal.
            nothing_confirmed = len(self._unconfirmed) == self._publish_count
            if nothing_confirmed and reason.reply_code == _NOT_FOUND:
                error = self._queue_missing_error()
            elif nothing_confirmed and reason.reply_code == _ACCESS_REFUSED:
                error = self._failures.error(Category.CREDENTIAL_REFUSED, self._subject)
            elif limit_match := _SIZE_LIMIT.search(reason.reply_text):
                # Only the messages above the broker's size limit are invalid. The others fail as a lost connection.
                for message in self._unconfirmed.values():
                    if len(message.body) > int(limit_match[1]):
                        _resolve(message.future, INVALID)
            elif not self._unconfirmed:
                error = self._failures.error(Category.REJECTED, f"code {reason.reply_code} for {self._subject}")
        self._fail(error)

    def _fail(self, error: BrokerError) -> None:
        """Mark the channel as failed, fail its unconfirmed messages, and wake anyone awaiting a reply or a message."""
        self.error = self.error or error
        for message in self._unconfirmed.values():
            _resolve(message.future, self._failures.outcome(error, written=True))
        self._unconfirmed.clear()
        self._on_reply()
        self._arrived.set()

    def _connection_lost_error(self) -> BrokerError:
        return self.error or self._failures.error(Category.CONNECTION_LOST, "closing")

    def _queue_missing_error(self) -> QueueMissing:
        name = self._settings.name
        return QueueMissing(f"queue {name}: {self._subject} does not exist on the broker", name)
