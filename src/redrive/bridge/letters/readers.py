"""Opens the adapter with which an import or a peek reads a dead-letter queue."""

from __future__ import annotations

from collections.abc import Sequence
from importlib import import_module
from typing import Final, Protocol, runtime_checkable

from redrive.bridge.adapters import open_broker
from redrive.bridge.broker import Broker, ReceivedMessage
from redrive.bridge.settings import QueueSettings
from redrive.process import fork

_READERS: Final = {"sqs": "SqsDeadLetterReader", "rabbitmq": "RabbitMqDeadLetterReader"}


@runtime_checkable
class DestructiveReader(Protocol):
    """An adapter for a broker on which receiving a dead letter has side effects."""

    async def check_peek(self) -> None:
        """Raise :class:`Conflict` if receiving a dead letter and returning it could lose it. Receives nothing."""
        ...

    async def put_back(self, batch: Sequence[ReceivedMessage]) -> None:
        """Make received dead letters available to other readers again."""
        ...


def open_reader(settings: QueueSettings) -> Broker:
    """Return an unconnected adapter for reading dead letters. Raises :class:`ConfigError` like ``open_broker``."""
    broker = open_broker(settings)  # reports a missing client library
    if settings.kind in _READERS and not settings.sandboxed:
        with fork.FORK_LOCK:
            module = import_module(f"redrive.bridge.adapters.{settings.kind}_dead_letters")
        broker = getattr(module, _READERS[settings.kind])(settings)
    return broker
