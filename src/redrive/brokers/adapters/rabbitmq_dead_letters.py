"""Peeking at a RabbitMQ dead-letter queue, which is safe only if it is a classic queue."""

import contextlib
from collections.abc import Sequence

from pika.exceptions import AMQPError

from redrive.brokers.adapters.rabbitmq import RabbitMqAdapter
from redrive.brokers.broker import BrokerError, ReceivedMessage
from redrive.errors import Conflict


class RabbitMqDeadLetterReader(RabbitMqAdapter):
    """Implements :class:`~redrive.brokers.dead_letters.readers.DestructiveReader`."""

    async def check_peek(self) -> None:
        """Refuse a dead-letter queue unless the broker confirms that it is classic, which has no delivery limit."""
        refusal = await self._consume_refusal()
        if not refusal.endswith("rabbit_classic_queue"):
            problem = "it is" if refusal.endswith("rabbit_quorum_queue") else "it may be"
            raise Conflict(
                f"cannot peek at {self._settings.dead}: {problem} a quorum queue, which deletes a message after too "
                "many reads (20 by default)",
                param="queue",
                hint=f"import a few messages instead: redrive dead import {self._settings.name} --limit 10",
            )

    async def _consume_refusal(self) -> str:
        """Return the broker's refusal of a consumer with a stream's argument, which names the type of the queue.

        AMQP cannot query the type. A stream accepts the argument, but refuses a consumer without a prefetch limit.
        """
        queue = self._settings.dead_queue
        async with self._connection.temporary(queue) as channel:
            try:
                await channel.call("basic_consume", queue, lambda *_: None, arguments={"x-stream-offset": "first"})
            except BrokerError:
                if not channel.refusal.startswith("PRECONDITION_FAILED"):
                    raise
            return channel.refusal

    async def put_back(self, batch: Sequence[ReceivedMessage]) -> None:
        """Requeue messages at their original positions. The broker also does that if the connection is lost."""
        if batch:
            channel, last_tag = batch[-1].receipt
            with contextlib.suppress(AMQPError):
                channel.basic_nack(last_tag, multiple=True, requeue=True)
