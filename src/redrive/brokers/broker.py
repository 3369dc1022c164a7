"""The interface that each broker adapter implements."""

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, Protocol, runtime_checkable

from redrive.domain.message import QueueMessage
from redrive.domain.outcome import Category, Outcome
from redrive.domain.watch import QueueActivity, StallReason
from redrive.errors import ConfigError, RedriveError

BATCH_BYTES: Final = 32 * 2**20
"""Size after which an adapter stops adding messages to a received batch, where the protocol allows."""


class BrokerError(RedriveError):
    """A broker is unreachable or refused a request. The message never contains a URL or a credential."""

    code = "broker"
    http_status = 503

    def __init__(self, message: str, category: Category = Category.CONNECT, *, hint: str | None = None) -> None:
        super().__init__(message, hint=hint)
        self.category = category


class QueueMissing(BrokerError):
    """The queue or exchange does not exist on the broker."""

    def __init__(self, message: str, name: str) -> None:
        super().__init__(message, Category.REJECTED, hint=f"create it with `redrive queue setup {name}`")


class BrokerBlocked(BrokerError):
    """The broker accepts no messages until it has more memory or disk space."""

    def __init__(self, name: str, cause: str) -> None:
        super().__init__(
            f"queue {name}: the broker accepts no messages ({cause})",
            Category.THROTTLED,
            hint="free memory or disk space on the broker; messages wait without using attempts",
        )


class Unroutable(BrokerError):
    """No queue is bound to receive a message from its exchange."""

    def __init__(self, name: str, exchange: str) -> None:
        super().__init__(
            f"queue {name}: exchange {exchange} has no binding for a message's routing key",
            Category.REJECTED,
            hint=f'bind a queue, or set unroutable to "retry", "dead" or "discard" in [queues.{name}]',
        )


class StartUndecided(BrokerError):
    """redrive's Redis consumer group does not exist, and the configuration gives no usable position for it."""

    def __init__(self, message: str, hint: str) -> None:
        super().__init__(message, Category.POLICY, hint=hint)


class ClaimRefused(ConfigError):
    """A Redis consumer group or a broker's queue has another owner, or its owner cannot be checked."""


class DeadLettersClaimed(ClaimRefused):
    """Another ledger imports from the dead-letter queue. ``release`` is the instruction that deletes its claim."""

    def __init__(self, name: str, dead: str, release: str) -> None:
        super().__init__(
            f"queue {name}: another ledger imports the dead letters in {dead}, including those of this queue",
            hint="recover them in that ledger, and give each ledger its own dead-letter queue; "
            f"if this ledger replaces that one, stop the old workers and {release}",
        )


class Hazard(NamedTuple):
    """A setting on the broker that can lose confirmed messages."""

    problem: str
    advice: str


class OutgoingMessage(NamedTuple):
    """A message to publish, with the public ID and the generation of its delivery.

    ``sender`` identifies the ledger, because another ledger derives the same ID from the same key.
    """

    message: QueueMessage
    id: str
    generation: int = 0
    sender: str = ""


@dataclass(frozen=True, slots=True)
class ReceivedMessage:
    """A message that stays in the broker until it is acknowledged.

    Attributes:
        message: The content. ``origin`` is set if it was read from the dead-letter queue.
        id: The broker's message, entry or job ID. On RabbitMQ it is ``message_id``, which producers may omit or reuse.
        redelivered: Whether the broker has handed this message to a consumer before.
        receipt: The adapter's handle for acknowledging the message.
        attributes: Broker metadata that is not part of the message, such as SQS system attributes.
        route: The exchange and routing key of a message that reached a RabbitMQ queue through an exchange.
    """

    message: QueueMessage
    id: str | None
    redelivered: bool = False
    receipt: Any = field(default=None, repr=False)
    attributes: Mapping[str, Any] = field(default_factory=dict)
    route: tuple[str, str] | None = None


class QueueDepth(NamedTuple):
    """Messages waiting in a queue and in its dead-letter queue. None where there is no such queue."""

    ready: int | None
    dead: int | None


class Broker(Protocol):
    """One configured queue, used from one event loop. Connects on first use, and again after a failure.

    Methods raise :class:`BrokerError` unless stated otherwise. Adapters subclass this for its default methods.
    """

    async def publish(self, batch: Sequence[OutgoingMessage]) -> list[Outcome]:
        """Publish messages without retrying, and return an outcome for each. Broker failures are outcomes too.

        A message with an ``origin`` returns to that queue only.
        """
        ...

    async def receive(self, limit: int, wait_s: float, *, dead: bool = False) -> list[ReceivedMessage]:
        """Return up to ``limit`` messages from the queue or its dead-letter queue, or none after ``wait_s`` seconds."""
        ...

    async def ack(self, batch: Sequence[ReceivedMessage]) -> None:
        """Acknowledge messages. Never raises: after a failure the broker redelivers them."""
        ...

    async def reject(self, batch: Sequence[ReceivedMessage]) -> None:
        """Move messages to the dead-letter queue. Never raises: after a failure the broker redelivers them."""
        ...

    async def depth(self) -> QueueDepth:
        """Count the waiting messages without reading any."""
        ...

    async def retry_window_s(self) -> float | None:
        """Return the seconds that the broker takes to dead-letter a failing message, or None if it has no such rule."""
        return None

    async def dead_letter_sources(self) -> list[str]:
        """Return the queues that dead-letter to the same queue as this one, as far as the broker reveals them."""
        return []

    async def hazards(self) -> list[Hazard]:
        """Return the broker's settings that can lose this queue's messages, as far as the broker reveals them."""
        return []

    async def setup(self) -> list[str]:
        """Create the missing parts of the queue and its dead-letter path, and return a description of each.

        In a dry run, only describe them.
        """
        ...

    async def close(self) -> None:
        """Disconnect. The broker redelivers unacknowledged messages. Never raises."""
        ...


@runtime_checkable
class ObservableBroker(Protocol):
    """An adapter for a broker that reveals whether a queue is being consumed."""

    async def activity(self, queue: str) -> QueueActivity:
        """Count the messages and consumers of the broker's queue ``queue``, without reading any message."""
        ...


@runtime_checkable
class StreamBroker(Broker, Protocol):
    """An adapter that reads through a consumer group, which belongs to one handler of one ledger."""

    ledger_id: str | None
    """The ledger for which the adapter reads. Until it is set, only the group's handler is checked."""

    async def claim(self) -> None:
        """Claim the group, which must exist, unless it has an owner. Raises :class:`ClaimRefused` for another owner."""
        ...

    async def setup(self, *, skip_entries: bool = False) -> list[str]:
        """Create a missing group: at the end of the stream with ``skip_entries``, and otherwise as a worker would."""
        ...


@runtime_checkable
class RoutingBroker(Protocol):
    """An adapter whose messages each name their own queue."""

    def queue_of(self, message: QueueMessage) -> str:
        """Return the broker's queue to which a stored message returns, or an empty string if that is unknown."""
        ...


class BrokerJob(NamedTuple):
    """Identifies a BullMQ job. A later job can reuse the ID."""

    id: str
    created_ms: int

    @classmethod
    def of(cls, origin: Mapping[str, Any]) -> BrokerJob:
        """Return the job that an imported message's ``origin`` names."""
        return cls(id=origin["job_id"], created_ms=origin["timestamp"])


class BrokerJobState(enum.StrEnum):
    """The state of a BullMQ job."""

    UNFINISHED = "unfinished"
    COMPLETED = "completed"
    FAILED = "failed"
    REMOVED = "removed"
    """The job is gone, and the queue's events do not show its result."""


class BrokerJobStatus(NamedTuple):
    """A BullMQ job's state, and why it waits or how it ended."""

    state: BrokerJobState
    stall: StallReason | None = None
    finished_ms: int = 0
    reason: str | None = None
    stacktrace: str | None = None
    is_stored: bool = False
    """Whether the result was read from the job itself, and not from the events."""
    was_retried: bool = False
    """Whether the events show a retry before the result. Without one, it can be the result of a newer job."""

    @property
    def has_recovered(self) -> bool:
        """Whether the failed job itself was retried and has completed."""
        return self.state is BrokerJobState.COMPLETED and (self.is_stored or self.was_retried)


@runtime_checkable
class JobBroker(Protocol):
    """An adapter for a broker that keeps the state of each job."""

    async def job_statuses(self, jobs: Sequence[BrokerJob]) -> list[BrokerJobStatus]:
        """Return the status of each job."""
        ...
