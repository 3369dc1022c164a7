"""The built-in ``queue.NAME`` handlers, which publish concurrent attempts in batches."""

import asyncio
import contextlib
import hashlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from redrive.brokers.adapters import open_broker
from redrive.brokers.adapters.failures import INVALID
from redrive.brokers.broker import OutgoingMessage
from redrive.brokers.dead_letters.source import DeadLetterSource, check_body, copy_versions, is_importable
from redrive.brokers.limits import check_message
from redrive.brokers.sending import envelope_versions
from redrive.brokers.settings import QueueSettings
from redrive.domain.delivery import Lease
from redrive.domain.envelope import Decoders, Undecodable
from redrive.domain.identity import to_text
from redrive.domain.message import REPLAY_HEADER, QueueMessage, decode
from redrive.domain.message_copy import COPY_VERSION
from redrive.domain.origin import locate_origin
from redrive.domain.outcome import CONFIRM_FAILED, Category, Outcome, OutcomeKind
from redrive.domain.policy import OnUnknown
from redrive.domain.ports import LeaseGuard, Withdrawn
from redrive.errors import InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tables.ledger_id import read_ledger_id
from redrive.ledger.tables.legacy_keys import read_legacy_seq
from redrive.ledger.tx import Tx

_log = logging.getLogger("redrive.bridge")
MAX_BATCHES_IN_FLIGHT: Final = 4
"""Maximum number of batches in flight per queue."""
SQS_LINGER_S: Final = 0.02
"""Time to collect a batch for SQS, which bills per request."""


class _Attempt(NamedTuple):
    outgoing: OutgoingMessage
    guard: LeaseGuard
    outcome: asyncio.Future[Outcome | None]


class Outbox:
    """One worker's publisher for one queue. Implements :class:`~redrive.domain.ports.Handler`."""

    def __init__(self, settings: QueueSettings, outboxes: Mapping[str, Outbox], ledger: Ledger) -> None:
        self.name = settings.handler
        self.envelope_versions = envelope_versions(settings) | copy_versions(settings)
        self.refusal: Callable[[Lease], Awaitable[Outcome | None]] | None = None
        """Returns an outcome if a message must not be published."""
        self._settings = settings
        self._outboxes = outboxes
        """The publishers of all queues, by handler name. A replayed message may have to go to another queue."""
        self._ledger = ledger
        self._broker = open_broker(settings)
        self._sender: tuple[str, int] | None = None
        self._waiting: list[_Attempt] = []
        """The publish attempts collected for the next batch."""
        self._senders: set[asyncio.Task[None]] = set()
        """One task for each batch that is being collected or sent. ``_capacity`` limits how many send at once."""
        self._capacity = asyncio.Semaphore(MAX_BATCHES_IN_FLIGHT)

    async def execute(self, lease: Lease, guard: LeaseGuard) -> Outcome | None:
        """Publish a leased delivery's message and return the outcome. A replayed one returns to its original queue."""
        delivery_id = to_text("dlv", lease.delivery_id)
        decoders = Decoders({lease.envelope_version: lambda payload: decode(payload, lease.content_type)})
        try:
            message = decoders.decode(lease.envelope_version, lease.content_type, lease.payload, lease.payload_hash)
            if message.origin is None:
                check_message(self._settings, message)  # SQL producers do not know the broker's limits
            elif lease.envelope_version == COPY_VERSION:
                check_body(self._settings, message.body)
        except (Undecodable, InvalidInput) as error:
            _log.error("%s: %s", delivery_id, error)
            return INVALID if isinstance(error, InvalidInput) else Outcome(OutcomeKind.PERMANENT, Category.UNDECODABLE)
        if self.refusal is not None and (refusal := await self.refusal(lease)) is not None:
            return refusal
        outbox = self
        if message.origin is not None:
            origin = await self._resolve_origin(lease, message)
            message, outbox = replace(message, origin=origin), self._outbox_of(origin["queue"])
            if origin["queue"] != outbox._settings.queue:
                _log.error(
                    "%s: not published, because the queue it failed in is unknown or not configured", delivery_id
                )
                return Outcome(OutcomeKind.PERMANENT, Category.POLICY)
        if guard.on_unknown is OnUnknown.CONFIRM:
            return CONFIRM_FAILED  # a broker cannot tell whether it received an earlier attempt
        if REPLAY_HEADER in message.headers:  # it names an earlier replay, to which a failure would be attributed
            headers = {name: value for name, value in message.headers.items() if name != REPLAY_HEADER}
            message = replace(message, headers=headers)
        sender, legacy_seq = self._sender = self._sender or await self._ledger.read(_read_sender)
        if lease.seq <= legacy_seq:  # an earlier release may have published it, and this copy must match that one
            sender = ""
        return await outbox._publish(OutgoingMessage(message, delivery_id, lease.generation, sender), guard)

    async def _publish(self, outgoing: OutgoingMessage, guard: LeaseGuard) -> Outcome | None:
        """Add a message to the next batch and wait for its outcome. A batch's first message starts its sender task."""
        if not self._waiting:
            sender = asyncio.create_task(self._send_waiting())
            self._senders.add(sender)
            sender.add_done_callback(self._senders.discard)
        outcome: asyncio.Future[Outcome | None] = asyncio.get_running_loop().create_future()
        self._waiting.append(_Attempt(outgoing, guard, outcome))
        return await outcome

    async def _resolve_origin(self, lease: Lease, message: QueueMessage) -> dict[str, Any]:
        """Return the queue and routing key to which a message imported from a broker's dead-letter queue goes back.

        Both are worked out again, because the values stored with the message may be an older version's guess.
        """
        origin = {"queue": "", **(message.origin or {})}
        dead_letters = await self._ledger.read(lambda tx: foreign_letters.find(tx, [lease.seq]))
        if dead_letter := dead_letters.get(lease.seq):
            origin.update(queue=dead_letter.origin, routing_key=dead_letter.routing_key)
        elif self._settings.dead:
            origin["queue"], origin["routing_key"], _ = locate_origin(message, self._source().topology())
        if self._settings.kind == "bullmq":
            origin["is_id_reused"] = await self._ledger.read(lambda tx: foreign_letters.is_job_id_reused(tx, lease.seq))
        return origin

    def _outbox_of(self, origin: str) -> Outbox:
        """Return the outbox of ``origin`` if it shares this queue's dead-letter queue, otherwise this outbox."""
        if origin == self._settings.queue or not is_importable(self._settings):
            return self
        return self._outboxes[self._source().owner(origin).handler]

    def _source(self) -> DeadLetterSource:
        """Return this queue's dead-letter queue, with all the configured queues that share it."""
        queues = {outbox._settings.name: outbox._settings for outbox in self._outboxes.values()}
        return DeadLetterSource.of(queues, self._settings.name)

    async def _send_waiting(self) -> None:
        if self._settings.kind == "sqs":
            await asyncio.sleep(SQS_LINGER_S)
        async with self._capacity:
            batch, self._waiting = list(filter(_start_attempt, self._waiting)), []
            try:
                outcomes = await self._broker.publish([attempt.outgoing for attempt in batch]) if batch else []
            except Exception as error:  # its text could contain a credential or a message body
                _log.error("queue %s: publishing raised %s", self._settings.name, type(error).__name__)
                failure = Outcome(OutcomeKind.UNKNOWN, Category.HANDLER_ERROR, error=type(error).__name__)
                outcomes = [failure] * len(batch)
        for attempt, outcome in zip(batch, outcomes, strict=True):
            if not attempt.outcome.done():
                attempt.outcome.set_result(outcome)

    async def close(self) -> None:
        """Abandon unfinished batches and disconnect."""
        for sender in self._senders:
            sender.cancel()
        await asyncio.gather(*self._senders, return_exceptions=True)
        await self._broker.close()


def _read_sender(tx: Tx) -> tuple[str, int]:
    """Return the ledger's name in messages, and the last seq from before messages named their sender."""
    return hashlib.sha256(read_ledger_id(tx).encode()).hexdigest()[:16], read_legacy_seq(tx) or 0


def _start_attempt(attempt: _Attempt) -> bool:
    """Start an attempt, unless it was cancelled or lost its lease while waiting for its batch."""
    if attempt.outcome.done():
        return False
    with contextlib.suppress(Withdrawn):
        if attempt.guard.holds():
            attempt.guard.start()
            return True
    attempt.outcome.set_result(None)
    return False


@contextlib.asynccontextmanager
async def open_outboxes(queues: Iterable[QueueSettings], ledger: Ledger) -> AsyncIterator[dict[str, Outbox]]:
    """Create a worker's queue publishers, by handler name. Raises :class:`ConfigError` for an unusable queue."""
    outboxes: dict[str, Outbox] = {}
    for settings in queues:
        outboxes[settings.handler] = Outbox(settings, outboxes, ledger)
    try:
        yield outboxes
    finally:
        await asyncio.gather(*(outbox.close() for outbox in outboxes.values()))
