"""RabbitMQ, with publisher confirms and mandatory routing."""

import asyncio
import contextlib
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final
from weakref import WeakKeyDictionary

from pika.data import LongLong
from pika.exceptions import AMQPError

from redrive.brokers.adapters.amqp import UNROUTABLE, AmqpChannel, AmqpConnection
from redrive.brokers.adapters.failures import blocked_outcome
from redrive.brokers.broker import (
    BATCH_BYTES,
    Broker,
    BrokerError,
    Hazard,
    OutgoingMessage,
    QueueDepth,
    QueueMissing,
    ReceivedMessage,
    Unroutable,
)
from redrive.brokers.settings import QueueSettings
from redrive.domain.message import QueueMessage, TypedHeader, id_headers, published_id
from redrive.domain.origin import RETURN_EXCHANGE, Topology, locate_origin
from redrive.domain.outcome import DELIVERED, NO_OP, Outcome, OutcomeKind
from redrive.domain.watch import QueueActivity
from redrive.process.dry_run import current_dry_run

_PROPERTIES: Final = (
    *("content_type", "content_encoding", "delivery_mode", "priority", "correlation_id", "reply_to", "expiration"),
    *("message_id", "timestamp", "type", "user_id", "app_id", "cluster_id"),
)
# Resending these would copy the message to other queues, expire it again, or close the channel.
_UNSENT_PROPERTIES: Final = frozenset({"user_id", "expiration"})
_UNSENT_HEADERS: Final = frozenset(
    {"CC", "BCC", "x-death", "x-delivery-count", "x-acquired-count"}
    | {f"x-{position}-death-{part}" for position in ("first", "last") for part in ("queue", "reason", "exchange")}
)
_PERSISTENT: Final = 2
_MAX_PREFETCH: Final = 2000
_REJECT_RETRY_S: Final = 5.0
_LATE_CONFIRM_S: Final = 60.0
"""Seconds for which a confirm that arrived after an alarm awaits its message's retry, which another worker may run."""


class RabbitMqAdapter(Broker):
    """Implements :class:`~redrive.brokers.broker.Broker`."""

    def __init__(self, settings: QueueSettings) -> None:
        self._settings = settings
        self._connection = AmqpConnection(settings)
        self._publisher = AmqpConnection(settings)
        """A separate connection, because an alarm blocks one that publishes, and consuming must continue."""
        self._stalled: dict[object, asyncio.Future[Outcome]] = {}
        """The confirms of messages that were written to a connection as it became blocked, by delivery ID."""
        self._return_exchange = RETURN_EXCHANGE + settings.queue
        """The exchange through which replayed dead letters reach only this queue."""
        self._channels: dict[tuple[str, bool], AmqpChannel] = {}
        """Cached channels, by the queue or exchange that they serve and whether they publish."""
        self._channel_lock = asyncio.Lock()
        self._pending_rejects: list[ReceivedMessage] = []
        """Rejected messages that could not be copied to the dead-letter queue, and are retried later."""
        self._retry_rejects_at = 0.0
        self._unacked: WeakKeyDictionary[Any, set[int]] = WeakKeyDictionary()
        """The delivery tags that each channel has handed to the caller, until they are acknowledged."""

    async def publish(self, batch: Sequence[OutgoingMessage]) -> list[Outcome]:
        routes = [self._route(item.message) for item in batch]
        outcomes: dict[int, Outcome] = {}
        for exchange in {exchange for exchange, _ in routes}:
            messages = {}
            for index, (message, delivery_id, _, sender) in enumerate(batch):
                if routes[index][0] == exchange:
                    # The checksum names no queue, because on RabbitMQ message_id shows whether an ID is inherited.
                    properties = _publish_properties(message, id_headers("", delivery_id, sender, message))
                    if message.origin is None:
                        properties = {"message_id": delivery_id, **properties}
                        if "expiration" in message.properties:
                            properties["expiration"] = message.properties["expiration"]
                    messages[index] = (routes[index][1], message.body, properties)
            outcomes.update(zip(messages, await self._send(exchange, list(messages.values())), strict=True))
        return [
            self._unroutable_outcome(item.message) if outcomes[index] is UNROUTABLE else outcomes[index]
            for index, item in enumerate(batch)
        ]

    def _unroutable_outcome(self, message: QueueMessage) -> Outcome:
        """Apply the ``unroutable`` option. By default, only the queue's own route is expected to appear later."""
        settings = self._settings
        action = settings.unroutable or ("retry" if message.routing_key is None else "dead")
        if action == "discard":
            return NO_OP
        self._publisher.failures.log(Unroutable(settings.name, settings.exchange))
        return UNROUTABLE if action == "retry" else replace(UNROUTABLE, kind=OutcomeKind.PERMANENT)

    def _route(self, message: QueueMessage) -> tuple[str, str]:
        """Choose the exchange and routing key for a message.

        A replayed dead letter, which has an ``origin``, bypasses its original exchange because that could deliver it to
        other queues too. A dedicated return exchange preserves its routing key.
        """
        settings = self._settings
        if message.origin is None:
            routing_key = settings.routing_key if message.routing_key is None else message.routing_key
            return (settings.exchange, routing_key) if settings.exchange else ("", settings.queue)
        key = message.origin.get("routing_key", settings.queue)
        return "" if key == settings.queue else self._return_exchange, key

    async def _send(self, exchange: str, messages: Sequence[tuple[str, bytes, dict[str, Any]]]) -> list[Outcome]:
        """Publish ``(routing key, body, properties)`` messages, and return their outcomes once the broker confirms."""
        subject = f"exchange {exchange} or its binding" if exchange else messages[0][0]
        publisher = self._publisher
        try:
            if publisher.is_blocked():
                raise publisher.blocked_error()
            # The exchange for replayed dead letters is auto-deleted, so declare and bind it before each use.
            if exchange == self._return_exchange:
                async with publisher.temporary(f"{self._settings.queue} via {exchange}") as channel:
                    await channel.call("exchange_declare", exchange, "fanout", durable=True, auto_delete=True)
                    await channel.call("queue_bind", self._settings.queue, exchange)
            channel = await self._get_channel(subject, publishing=True)
        except BrokerError as error:
            return [publisher.failures.outcome(error)] * len(messages)
        confirms = [
            (self._stalled and self._late_confirm(properties)) or channel.publish(exchange, key, body, properties)
            for key, body, properties in messages
        ]
        await channel.wait(confirms)
        outcomes = []
        for (_, _, properties), confirm in zip(messages, confirms, strict=True):
            outcomes.append(confirm.result() if confirm.done() else self._stall(properties, confirm))
        return outcomes

    def _stall(self, properties: Mapping[str, Any], confirm: asyncio.Future[Outcome]) -> Outcome:
        """Give up waiting for a message that the broker will read when its alarm ends, and remember its confirm."""
        self._publisher.failures.log(self._publisher.blocked_error())
        delivery_id = published_id(properties["headers"])
        if delivery_id and "x-first-death-queue" not in properties["headers"]:  # a poison message may share its ID
            self._stalled[delivery_id] = confirm
            forget = partial(self._stalled.pop, delivery_id, None)
            confirm.add_done_callback(lambda _: confirm.get_loop().call_later(_LATE_CONFIRM_S, forget))
        return blocked_outcome(OutcomeKind.UNKNOWN)

    def _late_confirm(self, properties: Mapping[str, Any]) -> asyncio.Future[Outcome] | None:
        """Return the confirm of an earlier attempt that the broker accepted after an alarm, to avoid a duplicate."""
        confirm = self._stalled.pop(published_id(properties["headers"]), None)
        return confirm if confirm is not None and confirm.done() and confirm.result() == DELIVERED else None

    async def _get_channel(self, subject: str, *, publishing: bool = False) -> AmqpChannel:
        """Return a cached channel, or open one. ``subject`` is its queue or exchange, as named in error messages."""
        async with self._channel_lock:
            channel = self._channels.get((subject, publishing))
            if channel is None or not channel.raw.is_open:
                channel = await (self._publisher if publishing else self._connection).channel(subject)
                if publishing:
                    await channel.call("confirm_delivery", channel.on_confirm)
                self._channels[subject, publishing] = channel
            return channel

    async def receive(self, limit: int, wait_s: float, *, dead: bool = False) -> list[ReceivedMessage]:
        if dead:
            batch = await self._get_dead(limit)
            if not batch and wait_s:
                await asyncio.sleep(wait_s)
                batch = await self._get_dead(limit)
            return batch
        if self._pending_rejects and time.monotonic() >= self._retry_rejects_at:
            pending_rejects, self._pending_rejects = self._pending_rejects, []
            await self.reject(pending_rejects)
        channel = await self._get_channel(self._settings.queue)
        deliveries = await channel.consume(self._settings.queue, min(limit, _MAX_PREFETCH), wait_s)
        return [self._received(delivery, dead=False) for delivery in deliveries]

    async def _get_dead(self, limit: int) -> list[ReceivedMessage]:
        """Fetch without prefetching, because a quorum queue drops a message that is put back too often."""
        queue = self._settings.dead_queue
        channel = await self._get_channel(queue)
        batch: list[ReceivedMessage] = []
        size = 0
        while len(batch) < limit and size < BATCH_BYTES and (delivery := await channel.call("basic_get", queue)):
            batch.append(self._received(delivery, dead=True))
            size += len(batch[-1].message.body)
        return batch

    def _received(self, delivery: tuple[Any, ...], *, dead: bool) -> ReceivedMessage:
        channel, method, amqp_properties, body = delivery
        self._unacked.setdefault(channel, set()).add(method.delivery_tag)
        headers = _from_amqp(amqp_properties.headers or {})
        properties = {name: value for name in _PROPERTIES if (value := getattr(amqp_properties, name)) is not None}
        message = QueueMessage(body, headers, None, properties)
        if dead:  # report only what the message records, because other queues may use the dead-letter queue
            origin = locate_origin(message, Topology([self._settings.queue], shared=True))
            message = replace(message, origin={"queue": origin.queue, "routing_key": origin.routing_key})
        message_id = (
            amqp_properties.message_id.hex()
            if isinstance(amqp_properties.message_id, bytes)
            else amqp_properties.message_id
        )
        route = (method.exchange, method.routing_key) if method.exchange else None
        return ReceivedMessage(message, message_id, method.redelivered, (channel, method.delivery_tag), route=route)

    async def ack(self, batch: Sequence[ReceivedMessage]) -> None:
        """Send one cumulative ack per channel, unless it would cover a message outside the batch."""
        for channel in {item.receipt[0] for item in batch}:
            tags = {item.receipt[1] for item in batch if item.receipt[0] is channel}
            self._unacked[channel] -= tags
            last_tag = max(tags)
            cumulative = all(tag > last_tag for tag in self._unacked[channel])
            with contextlib.suppress(AMQPError):
                for tag in [last_tag] if cumulative else tags:
                    channel.basic_ack(tag, multiple=cumulative)

    async def reject(self, batch: Sequence[ReceivedMessage]) -> None:
        """Publish to the dead-letter queue, then ack. ``basic.reject`` drops the message if the queue has no DLX."""
        if not (batch := [item for item in batch if item.receipt[0].is_open]):
            return
        death_headers = {"x-first-death-queue": self._settings.queue, "x-first-death-reason": "rejected"}
        copies = []
        for item in batch:
            route_headers = dict(zip(("x-original-exchange", "x-original-routingKey"), item.route or (), strict=False))
            properties = _publish_properties(item.message, death_headers | route_headers)
            copies.append((self._settings.dead_queue, item.message.body, properties))
        for item, outcome in zip(batch, await self._send("", copies), strict=True):
            if outcome == DELIVERED:
                await self.ack([item])
            else:
                self._pending_rejects.append(item)
        self._retry_rejects_at = time.monotonic() + _REJECT_RETRY_S

    async def depth(self) -> QueueDepth:
        return QueueDepth(await self._count(self._settings.queue), await self._count(self._settings.dead))

    async def _count(self, queue: str | None) -> int | None:
        """Count the ready messages in a queue. Without a queue, only check the connection and return None."""
        if queue:
            return (await self.activity(queue)).ready
        async with self._connection.temporary(""):
            return None

    async def activity(self, queue: str) -> QueueActivity:
        async with self._connection.temporary(queue) as channel:
            (frame,) = await channel.call("queue_declare", queue, passive=True)
        return QueueActivity(ready=int(frame.method.message_count), consumers=int(frame.method.consumer_count))

    async def hazards(self) -> list[Hazard]:
        settings, hazards = self._settings, []
        for queue in filter(None, (settings.queue, settings.dead)):
            refusal = await self._declare_refusal(queue)
            if "inequivalent arg 'durable'" in refusal:
                problem = f"{queue} is not durable, so a broker restart deletes it and its messages"
                hazards.append(Hazard(problem, "declare it again as a durable queue"))
            elif settings.consume and queue == settings.queue and refusal.endswith("'stream'"):
                problem = f"{queue} is a stream, so workers skip the messages that arrive while they are disconnected"
                hazards.append(Hazard(problem, "consume a classic or quorum queue with the same bindings"))
        return hazards

    async def _declare_refusal(self, queue: str) -> str:
        """Return the broker's refusal to declare ``queue`` as durable and classic. AMQP cannot query its properties.

        The invalid TTL ensures that the declaration creates nothing.
        """
        arguments = {"x-queue-type": "classic", "x-message-ttl": -1}
        async with self._connection.temporary(queue) as channel:
            with contextlib.suppress(BrokerError):
                await channel.call("queue_declare", queue, durable=True, arguments=arguments)
            return channel.refusal

    async def setup(self) -> list[str]:
        queue, dead_queue, exchange = self._settings.queue, self._settings.dead, self._settings.exchange
        dlx_arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead_queue} if dead_queue else {}
        created = [
            *await self._declare_if_missing("queue", dead_queue),
            *await self._declare_if_missing("queue", queue, arguments=dlx_arguments),
            *await self._declare_if_missing("exchange", exchange, exchange_type="topic"),
        ]
        if queue and exchange and current_dry_run() is None:
            if f"queue {queue}" not in created and await self._is_headers_exchange(exchange):
                return created  # a binding without arguments would send the queue every message of the exchange
            async with self._connection.temporary(exchange) as channel:
                await channel.call("queue_bind", queue, exchange, self._settings.routing_key)
        return created

    async def _is_headers_exchange(self, exchange: str) -> bool:
        """Return whether an existing exchange routes by headers. AMQP reveals the type only in a refusal."""
        async with self._connection.temporary(exchange) as channel:
            with contextlib.suppress(BrokerError):
                await channel.call("exchange_declare", exchange, "topic", durable=True)
            return channel.refusal.endswith("'headers'")

    async def _declare_if_missing(self, kind: str, name: str | None, **options: Any) -> list[str]:
        if not name:
            return []
        with contextlib.suppress(QueueMissing):
            async with self._connection.temporary(name) as channel:
                await channel.call(f"{kind}_declare", name, passive=True)
                return []
        if current_dry_run() is None:
            async with self._connection.temporary(name) as channel:
                await channel.call(f"{kind}_declare", name, durable=True, **options)
        return [f"{kind} {name}"]

    async def close(self) -> None:
        await asyncio.gather(self._connection.close(), self._publisher.close())


def _publish_properties(message: QueueMessage, extra_headers: Mapping[str, str]) -> dict[str, Any]:
    """Return the properties to publish with. Every copy is persistent, since the ledger records it as delivered."""
    headers = {name: _to_amqp(value) for name, value in message.headers.items() if name not in _UNSENT_HEADERS}
    properties = {name: value for name, value in message.properties.items() if name not in _UNSENT_PROPERTIES}
    return {**properties, "delivery_mode": _PERSISTENT, "headers": {**headers, **extra_headers}}


def _from_amqp(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _from_amqp(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_from_amqp(item) for item in value]
    return TypedHeader("long", int(value)) if isinstance(value, LongLong) else value


def _to_amqp(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _to_amqp(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_to_amqp(item) for item in value]
    return LongLong(value.value) if isinstance(value, TypedHeader) and isinstance(value.value, int) else value
