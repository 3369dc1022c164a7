"""Opens the adapter with which an import or a peek reads a dead-letter queue."""

from collections import Counter
from collections.abc import Sequence
from importlib import import_module
from typing import Final, Protocol, runtime_checkable

from redrive.brokers.adapters import open_broker
from redrive.brokers.broker import Broker, ReceivedMessage
from redrive.brokers.settings import QueueSettings
from redrive.ledger.base import Ledger
from redrive.ledger.tx import Tx
from redrive.process import fork

_READERS: Final = {"sqs": "SqsDeadLetterReader", "rabbitmq": "RabbitMqDeadLetterReader"}


@runtime_checkable
class DestructiveReader(Protocol):
    """An adapter for a broker on which receiving a dead letter has side effects."""

    async def check_owner(self, ledger_id: str, *, claim: bool) -> bool:
        """Raise :class:`DeadLettersClaimed` if another ledger has the queue. With ``claim``, take an unclaimed one.

        Return False if the broker does not permit claims.
        """
        ...

    async def check_peek(self) -> None:
        """Raise :class:`Conflict` if receiving a dead letter and returning it could lose it. Receives nothing."""
        ...

    async def put_back(self, batch: Sequence[ReceivedMessage]) -> None:
        """Make received dead letters available to other readers again."""
        ...


class ReportReader(Broker, Protocol):
    """An adapter for the queue in which an integration's workers report task results.

    Its dead-letter queue holds the reports that could not be stored. ``ack`` ends a batch, and releases the messages
    that it is not given.
    """

    poll_interval_s: float

    def load(self, tx: Tx) -> None:
        """Read the ledger's ID and the names of its queues."""
        ...

    async def claim(self) -> None:
        """Claim the application's queue after :meth:`load`. Raises :class:`ClaimRefused` if another ledger has it."""
        ...

    async def has_reports(self) -> bool:
        """Return whether any report is waiting, or held by another reader. False also ends a pass over foreign ones."""
        ...

    def is_foreign(self, tx: Tx, received: ReceivedMessage) -> bool:
        """Return whether a report of the current batch belongs to another ledger."""
        ...

    async def pass_over(self, batch: Sequence[ReceivedMessage]) -> list[ReceivedMessage]:
        """Copy foreign reports to the end of their queue, and return those that may now be acknowledged."""
        ...

    async def set_aside(self, received: ReceivedMessage, error: Exception) -> bool:
        """Log that a report cannot be stored, copy it to the dead-letter queue, and return whether that succeeded."""
        ...

    def store(self, tx: Tx, now: int, ledger: Ledger, batch: Sequence[ReceivedMessage]) -> Counter[str]:
        """Record the queue's settings and store reports. Storing a report again changes nothing."""
        ...


def has_reports_queue(settings: QueueSettings) -> bool:
    """Return whether :func:`open_reader` returns a :class:`ReportReader`."""
    return settings.reader is not None and not settings.sandboxed


def open_reader(settings: QueueSettings) -> Broker:
    """Return an unconnected adapter for reading dead letters. Raises :class:`ConfigError` like ``open_broker``."""
    if settings.reader is not None and has_reports_queue(settings):
        reader: Broker = settings.reader(settings)
        return reader
    broker = open_broker(settings)  # reports a missing client library
    if settings.kind in _READERS and not settings.sandboxed:
        with fork.FORK_LOCK:
            module = import_module(f"redrive.brokers.adapters.{settings.kind}_dead_letters")
        broker = getattr(module, _READERS[settings.kind])(settings)
    return broker
