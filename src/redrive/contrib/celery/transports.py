"""Reads and writes redrive's queues on Celery's broker, so that a reader that is killed loses no message."""

import contextlib
import hashlib
import json
import re
import shlex
from base64 import b64decode
from collections.abc import Callable, Sequence
from typing import Any, ClassVar, Final

from amqp.exceptions import NotFound, PreconditionFailed
from kombu import Producer, Queue

from redrive.errors import ConfigError

REDIS_LEASE_MS: Final = 10_000
SQS_VISIBILITY_S: Final = 60
_SQS_OWNER_TAG: Final = "redrive-ledger"
_BATCH_BYTES: Final = 8 * 2**20
_CONNECT_TIMEOUT_S: Final = 3.0
_TIMEOUT_S: Final = 10
_REFUSAL: Final = re.compile("AccessRefused|AccessDenied|NoPermission|UndefinedQueue|InvalidParameterValue")
"""The errors with which RabbitMQ, Redis and SQS refuse a queue's name."""


class ReportTransport:
    """A blocking connection for one thread at a time. Its methods raise the exceptions of the broker's client.

    After :meth:`receive`, pass the stored messages to :meth:`settle`, which returns the others to their queue.
    """

    options: ClassVar[dict[str, Any]] = {}
    poll_interval_s: ClassVar[float] = 5.0

    def __init__(self, connection: Any, shared_queue: str = "") -> None:
        self._connection, self._shared_queue = connection, shared_queue
        self._refused: set[str] = set()
        self._channel = connection.default_channel
        self._declared: set[str] = set()
        self._received: list[Any] = []

    def publish(self, queue: str, body: bytes) -> None:
        """Add a message, and wait for the broker's confirmation."""
        if self._connection.transport.driver_type == "memory":
            raise ConfigError("a broker in the worker's memory cannot keep task results")
        self.declare(queue)
        Producer(self._channel, routing_key=queue).publish(
            body,
            content_type="application/json",
            delivery_mode=2,
            mandatory=True,
            timeout=_TIMEOUT_S,
            confirm_timeout=_TIMEOUT_S,
        )

    def declare(self, queue: str) -> None:
        """Create a queue unless it exists."""
        if queue not in self._declared:
            self._declare(queue)
            self._declared.add(queue)

    def _declare(self, queue: str) -> None:
        Queue(queue).declare(channel=self._channel)

    def prepare_polling(self, queue: str) -> None:
        """Prepare for repeated calls of :meth:`depth`."""

    def probe(self, queue: str, prepare: Callable[[str], None] | None = None) -> int | None:
        """Return a queue's :meth:`depth` after ``prepare``, or None if only the shared queue is allowed."""
        try:
            if queue not in self._refused:
                if prepare is not None:
                    prepare(queue)
                return self.depth(queue)
        except Exception as error:  # each transport has its own exceptions
            if queue == self._shared_queue or not _REFUSAL.search(repr(error)):
                raise
            self._refused.add(queue)
        return None

    def find_other_owner(self, queue: str, ledger_id: str, *, claim: bool) -> str | None:
        """If another ledger has claimed a queue, return how to release it. With ``claim``, take an unclaimed queue.

        A broker that does not permit claims has none, and only the ledger ID in each result separates its ledgers.
        """
        try:
            return self._find_other_owner(queue, ledger_id, claim)
        except Exception as error:  # each transport has its own exceptions
            if not _REFUSAL.search(repr(error)):
                raise
            return None

    def _find_other_owner(self, queue: str, ledger_id: str, claim: bool) -> str | None:
        return None

    def depth(self, queue: str) -> int:
        """Count a queue's messages. It is not 0 while another reader holds any, as far as the broker reveals that."""
        try:
            return int(self._channel.queue_declare(queue, passive=True).message_count)
        except self._connection.channel_errors:  # there is no such queue
            return 0

    def receive(self, queue: str, limit: int) -> list[Any]:
        """Return the oldest messages that no other reader holds."""
        return self._fill_batch(self._channel, queue, limit)

    def _fill_batch(self, channel: Any, queue: str, limit: int) -> list[Any]:
        size = 0
        while len(self._received) < limit and size < _BATCH_BYTES:
            if (message := Queue(queue, channel=channel).get(no_ack=False)) is None:
                break
            self._received.append(message)
            size += len(message.body)
        return list(self._received)

    def body(self, message: Any) -> bytes:
        """Return the body of a received message."""
        return message.body.encode() if isinstance(message.body, str) else bytes(message.body)

    def settle(self, queue: str, stored: Sequence[Any]) -> None:
        """Delete these messages, and release the rest of the batch."""
        batch, self._received = self._received, []
        for message in batch:
            if message in stored:
                message.ack()
            else:
                self._release(queue, message)

    def _release(self, queue: str, message: Any) -> None:
        message.requeue()

    def close(self, *, is_broken: bool = False) -> None:
        """Disconnect, without waiting for a broker whose connection ``is_broken``. Never raises."""
        with contextlib.suppress(Exception):
            if is_broken and self._connection.transport.driver_type == "amqp":
                self._connection.collect()
            else:
                self._connection.release()


class _AmqpTransport(ReportTransport):
    """RabbitMQ counts consumers but not unacknowledged messages, so a reader is a consumer while it holds a batch."""

    options: ClassVar = {"confirm_publish": True, "read_timeout": _TIMEOUT_S, "write_timeout": _TIMEOUT_S}
    _consumer: tuple[Any, str] | None = None
    """The channel and consumer tag of the current batch."""

    def _declare(self, queue: str) -> None:
        if self._inspect(queue) is None:  # an operator may have created it with other arguments
            arguments = {"x-queue-type": "quorum"} if self._is_shared_queue_customised() else None
            with self._connection.channel() as channel:  # a refusal closes the channel
                Queue(queue, queue_arguments=arguments).declare(channel=channel)

    def _is_shared_queue_customised(self) -> bool:
        """Return whether an operator created the shared queue with arguments, as for a quorum queue."""
        with self._connection.channel() as channel, contextlib.suppress(PreconditionFailed):
            if self._shared_queue:
                Queue(self._shared_queue).declare(channel=channel)
            return False
        return True

    def prepare_polling(self, queue: str) -> None:
        self.declare(queue)  # RabbitMQ logs an error for each poll of a missing queue

    def _find_other_owner(self, queue: str, ledger_id: str, claim: bool) -> str | None:
        """The claim is an unused exchange, because RabbitMQ refuses to declare it again with another argument."""
        arguments = {"alternate-exchange": f"{queue}.{ledger_id}"}
        with self._connection.channel() as channel, contextlib.suppress(NotFound):
            if not claim:
                channel.exchange_declare(queue, "direct", passive=True)
            try:
                channel.exchange_declare(queue, "direct", durable=True, auto_delete=False, arguments=arguments)
            except PreconditionFailed:
                return f"delete RabbitMQ's exchange {queue}, but not the queue of that name"
        return None

    def _inspect(self, queue: str) -> Any:
        with self._connection.channel() as channel, contextlib.suppress(NotFound):
            return channel.queue_declare(queue, passive=True)
        return None

    def depth(self, queue: str) -> int:
        state = self._inspect(queue)
        return 0 if state is None else int(state.message_count + state.consumer_count)

    def receive(self, queue: str, limit: int) -> list[Any]:
        channel = self._connection.channel()
        channel.basic_qos(0, 1, False)
        tag = channel.basic_consume(queue, callback=lambda raw: self._received.append(channel.message_to_python(raw)))
        self._consumer = channel, tag
        self._fill_batch(channel, queue, limit - 1)
        if not self._received:
            with contextlib.suppress(TimeoutError):
                self._connection.drain_events(timeout=0.5)
        return list(self._received)

    def settle(self, queue: str, stored: Sequence[Any]) -> None:
        if self._consumer is not None:
            (channel, tag), self._consumer = self._consumer, None
            channel.basic_cancel(tag)
            super().settle(queue, stored)
            channel.close()

    def _release(self, queue: str, message: Any) -> None:
        if {"x-delivery-count", "x-acquired-count"} & set(message.headers or ()):
            self.publish(queue, self.body(message))  # a quorum queue drops a message after 20 deliveries
            message.ack()
        else:
            message.requeue()


class _RedisTransport(ReportTransport):
    """Leaves messages in their list until they are stored. kombu would remove each one before it records the receipt.

    The lease only keeps readers from doing the same work. Each script has one key, which gets kombu's key prefix.
    """

    options: ClassVar = {"socket_timeout": _TIMEOUT_S, "socket_connect_timeout": _CONNECT_TIMEOUT_S}
    _has_lease = False
    _READ: Final = """
        local batch, size = {}, 0
        while #batch < tonumber(ARGV[1]) and size < tonumber(ARGV[2]) do
            local message = redis.call('LINDEX', KEYS[1], -1 - #batch)
            if not message then break end
            batch[#batch + 1], size = message, size + #message
        end
        return batch"""
    _DELETE: Final = """
        local stored, index = {}, -1
        for i = 2, #ARGV do stored[ARGV[i]] = true end
        for _ = 1, tonumber(ARGV[1]) do
            local message = redis.call('LINDEX', KEYS[1], index)
            if not message then break end
            if stored[redis.sha1hex(message)] then redis.call('LREM', KEYS[1], -1, message) else index = index - 1 end
        end"""
    _CLAIM: Final = """
        if ARGV[1] ~= '' then redis.pcall('SET', KEYS[1], ARGV[1], 'NX') end -- a full Redis must still be imported
        return redis.call('GET', KEYS[1])"""

    def _find_other_owner(self, queue: str, ledger_id: str, claim: bool) -> str | None:
        key = f"{queue}.owner"
        owner = self._channel.client.register_script(self._CLAIM)([key], [ledger_id if claim else ""])
        if owner in (None, ledger_id.encode()):
            return None
        return f"run in Redis: DEL {shlex.quote(self._channel.global_keyprefix + key)}"

    def depth(self, queue: str) -> int:
        return int(self._channel.client.llen(queue))

    def receive(self, queue: str, limit: int) -> list[Any]:
        from redis.exceptions import ResponseError

        client = self._channel.client
        with contextlib.suppress(ResponseError):  # a full Redis refuses the lease, and importing frees its memory
            self._has_lease = bool(client.set(f"{queue}.reader", 1, nx=True, px=REDIS_LEASE_MS))
            if not self._has_lease:
                return []
        self._received = client.register_script(self._READ)([queue], [limit, _BATCH_BYTES])
        return list(self._received)

    def body(self, message: Any) -> bytes:
        return _unwrap(message)

    def settle(self, queue: str, stored: Sequence[Any]) -> None:
        client, batch_size, self._received = self._channel.client, len(self._received), []
        if digests := [hashlib.sha1(message, usedforsecurity=False).hexdigest() for message in stored]:
            client.register_script(self._DELETE)([queue], [batch_size, *digests])
        if self._has_lease:
            self._has_lease = False
            client.delete(f"{queue}.reader")


class _SqsTransport(ReportTransport):
    """Uses kombu's client directly, for batches and a short visibility timeout, after which a message is released."""

    poll_interval_s: ClassVar = 20.0  # SQS bills each request

    def _request(self, action: str, queue: str, **parameters: Any) -> Any:
        url = self._channel._resolve_queue_url(queue)
        client = self._channel.sqs(queue=self._channel.canonical_queue_name(queue))
        return getattr(client, action)(QueueUrl=url, **parameters)

    def _find_other_owner(self, queue: str, ledger_id: str, claim: bool) -> str | None:
        from kombu.transport.SQS import DoesNotExistQueueException

        if claim:
            self.declare(queue)
        with contextlib.suppress(DoesNotExistQueueException):
            owner = self._request("list_queue_tags", queue).get("Tags", {}).get(_SQS_OWNER_TAG)
            if owner is None and claim:
                self._request("tag_queue", queue, Tags={_SQS_OWNER_TAG: ledger_id})
            if owner not in (None, ledger_id):
                url = shlex.quote(self._channel._resolve_queue_url(queue))
                return f"run: aws sqs untag-queue --queue-url {url} --tag-keys {_SQS_OWNER_TAG}"
        return None

    def depth(self, queue: str) -> int:
        from kombu.transport.SQS import DoesNotExistQueueException, UndefinedQueueException

        names = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
        try:
            counts = self._request("get_queue_attributes", queue, AttributeNames=names)["Attributes"]
        except DoesNotExistQueueException, UndefinedQueueException:
            return 0
        return sum(int(counts[name]) for name in names)

    def receive(self, queue: str, limit: int) -> list[Any]:
        options = {"MaxNumberOfMessages": min(limit, 10), "WaitTimeSeconds": 1, "VisibilityTimeout": SQS_VISIBILITY_S}
        return list(self._request("receive_message", queue, **options).get("Messages", ()))

    def body(self, message: Any) -> bytes:
        return _unwrap(message["Body"].encode())

    def settle(self, queue: str, stored: Sequence[Any]) -> None:
        handles = [message["ReceiptHandle"] for message in stored]
        if entries := [{"Id": str(index), "ReceiptHandle": handle} for index, handle in enumerate(handles)]:
            self._request("delete_message_batch", queue, Entries=entries)


_TRANSPORTS: Final = {"amqp": _AmqpTransport, "redis": _RedisTransport, "sqs": _SqsTransport}


def connect(celery_app: Any, shared_queue: str = "") -> ReportTransport:
    """Open a connection to a Celery application's broker, trying each of its failover URLs once."""
    connection = celery_app.connection_for_write(connect_timeout=_CONNECT_TIMEOUT_S)
    transport = _TRANSPORTS.get(connection.get_transport_cls().driver_type, ReportTransport)
    connection.transport_options = {**connection.transport_options, **transport.options}
    connection.ensure_connection(max_retries=max(0, len(connection.alt) - 1), interval_start=0, interval_step=0)
    return transport(connection, shared_queue)


def _unwrap(raw: bytes) -> bytes:
    """Return the body in kombu's JSON envelope, or the whole message if it is no such envelope."""
    try:
        envelope = json.loads(raw if raw.startswith(b"{") else b64decode(raw))
        is_encoded = envelope["properties"].get("body_encoding") == "base64"
        return b64decode(envelope["body"]) if is_encoded else str.encode(envelope["body"])
    except ValueError, TypeError, KeyError, AttributeError, RecursionError:
        return raw
