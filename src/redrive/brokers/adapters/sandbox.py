"""The stand-in for every broker while an application is in a test sandbox."""

from collections.abc import Sequence

from redrive.brokers.broker import Broker, OutgoingMessage, QueueDepth, ReceivedMessage
from redrive.domain.outcome import DELIVERED, Outcome


class SandboxBroker(Broker):
    """Confirms and discards every message. Implements :class:`~redrive.brokers.broker.Broker`."""

    async def publish(self, batch: Sequence[OutgoingMessage]) -> list[Outcome]:
        return [DELIVERED] * len(batch)

    async def receive(self, limit: int, wait_s: float, *, dead: bool = False) -> list[ReceivedMessage]:
        return []

    async def ack(self, batch: Sequence[ReceivedMessage]) -> None:
        pass

    async def reject(self, batch: Sequence[ReceivedMessage]) -> None:
        pass

    async def depth(self) -> QueueDepth:
        return QueueDepth(0, 0)

    async def setup(self) -> list[str]:
        return []

    async def close(self) -> None:
        pass
