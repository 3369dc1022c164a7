"""Claiming a RabbitMQ dead-letter queue, and peeking at it, which is safe only if it is a classic queue."""

import contextlib
from collections.abc import Sequence

from pika.exceptions import AMQPError

from redrive.brokers.adapters.rabbitmq import RabbitMqAdapter
from redrive.brokers.broker import BrokerError, DeadLettersClaimed, ReceivedMessage
from redrive.errors import Conflict


class RabbitMqDeadLetterReader(RabbitMqAdapter):
    """Implements :class:`~redrive.brokers.dead_letters.readers.DestructiveReader`."""

    async def check_owner(self, ledger_id: str, *, claim: bool) -> bool:
        """The claim is an unused exchange, because RabbitMQ refuses to declare it again with another argument."""
        name, dead = self._settings.name, self._settings.dead_queue
        exchange, arguments = f"redrive.owner.{dead}", {"alternate-exchange": f"redrive.owner.{ledger_id}"}
        async with self._connection.temporary(exchange) as channel:
            try:
                if not claim:
                    await channel.call("exchange_declare", exchange, passive=True)
                await channel.call("exchange_declare", exchange, durable=True, arguments=arguments)
            except BrokerError:
                if channel.refusal.startswith("PRECONDITION_FAILED"):
                    raise DeadLettersClaimed(name, dead, f"delete RabbitMQ's exchange {exchange}") from None
                if not channel.refusal.startswith(("ACCESS_REFUSED", "NOT_FOUND")):
                    raise
            return not channel.refusal.startswith("ACCESS_REFUSED")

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
