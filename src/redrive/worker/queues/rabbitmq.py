"""Tickets in a RabbitMQ queue."""

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial
from typing import Any, Final

import pika
from pika.adapters.asyncio_connection import AsyncioConnection
from pika.exceptions import AMQPError, ChannelClosedByBroker

from redrive.domain.ports import TICKET, NotATicket

_NOT_FOUND: Final = 404


class RabbitMqTickets:
    """Implements ``domain.ports.TicketQueue``. Sending and taking declare the queue, in case it was deleted."""

    depth_lags = False

    def __init__(self, url: str, queue: str) -> None:
        self._parameters = pika.URLParameters(url)
        self._queue = queue
        self._session: _Session | None = None
        self._connecting = asyncio.Lock()

    async def send(self, count: int) -> None:
        """Publish ``count`` wake-up messages (tickets) for idle workers."""
        session = await self._ensure_session()
        await session.declare(self._queue)
        for _ in range(count):
            session.channel.basic_publish("", self._queue, TICKET)

    async def take(self, timeout_s: int) -> bool:
        """Wait for one wake-up message (ticket) and return whether it came. Requeue any other message and raise."""
        session = await self._ensure_session()
        if not await session.declare(self._queue) and not timeout_s:
            return False
        channel = session.channel
        received: asyncio.Future[tuple[int, bool]] = asyncio.Future()

        def on_message(channel: Any, method: Any, properties: Any, body: bytes) -> None:
            _resolve(received, (method.delivery_tag, body == TICKET.encode()))

        consumer = channel.basic_consume(self._queue, on_message)
        try:
            await session.wait(received, timeout_s or 1)
        finally:
            tag, is_ticket = received.result() if received.done() else (None, False)
            if channel.is_open:
                # Cancel before acknowledging, or the broker would hand this worker a second ticket.
                channel.basic_cancel(consumer)
                if is_ticket:
                    channel.basic_ack(tag)
                elif tag is not None:
                    channel.basic_reject(tag, requeue=True)
        if tag is not None and not is_ticket:
            raise NotATicket
        return is_ticket

    async def depth(self) -> int:
        session = await self._ensure_session()
        try:
            return await session.declare(self._queue, passive=True)
        except ChannelClosedByBroker as exc:
            if exc.reply_code != _NOT_FOUND:
                raise
            return 0

    async def close(self) -> None:
        if self._session is not None:
            self._session.fail(ConnectionError("the connection was closed"))
            await self._session.closed.wait()

    async def _ensure_session(self) -> _Session:
        async with self._connecting:
            if self._session is None or self._session.failure.done():
                self._session = _Session()
                await self._session.open(self._parameters)
            if self._session.is_blocked:
                raise ConnectionError("the broker blocks publishers because of a memory or disk alarm")
            return self._session


class _Session:
    """One connection with one channel. Any failure ends both."""

    def __init__(self) -> None:
        self.channel: Any = None
        self.failure: asyncio.Future[Exception] = asyncio.Future()
        self.closed = asyncio.Event()
        self.is_blocked = False
        """Whether the broker has stopped reading this connection. It would not notice a close, so none is sent."""
        self._connection: Any = None

    async def open(self, parameters: Any) -> None:
        def on_close(connection: Any, error: BaseException) -> None:
            _resolve(self.failure, error)
            self.closed.set()

        def connect(callback: Callable[[Any], None]) -> None:
            self._connection = AsyncioConnection(parameters, callback, on_close, on_close, asyncio.get_running_loop())
            self._connection.add_on_connection_blocked_callback(lambda *_: setattr(self, "is_blocked", True))
            self._connection.add_on_connection_unblocked_callback(lambda *_: setattr(self, "is_blocked", False))

        await self._call(connect)
        self.channel = await self._call(lambda callback: self._connection.channel(on_open_callback=callback))
        self.channel.add_on_close_callback(lambda _, error: self.fail(error))
        self.channel.add_on_cancel_callback(lambda _: self.fail(ConnectionError("the queue was deleted")))
        await self._call(partial(self.channel.basic_qos, prefetch_count=1))

    async def declare(self, queue: str, *, passive: bool = False) -> int:
        """Declare the queue and return its depth."""
        frame = await self._call(partial(self.channel.queue_declare, queue, passive=passive, durable=True))
        return int(frame.method.message_count)

    async def wait(self, result: asyncio.Future[Any], timeout_s: float | None = None) -> None:
        """Wait for ``result`` or the timeout. Raise the session's error if it fails."""
        await asyncio.wait({result, self.failure}, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        if self.failure.done():
            raise self.failure.result()

    def fail(self, error: Exception) -> None:
        """Raise ``error`` in every pending call, and close the connection."""
        _resolve(self.failure, error)
        asyncio.get_running_loop().call_soon(self._close)  # pika may be in the middle of a callback

    def _close(self) -> None:
        with contextlib.suppress(AMQPError):  # already closed
            self._connection.close()

    async def _call(self, start: Callable[..., object]) -> Any:
        response: asyncio.Future[Any] = asyncio.Future()
        start(callback=partial(_resolve, response))
        try:
            await self.wait(response)
        except asyncio.CancelledError:  # later requests would queue behind the unanswered one
            if not self.is_blocked:
                self.fail(ConnectionError("an earlier request got no response"))
            raise
        return response.result()


def _resolve(future: asyncio.Future[Any], value: object) -> None:
    if not future.done():
        future.set_result(value)
