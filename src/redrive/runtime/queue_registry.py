"""An application's broker queues, and the transactional outbox that sends to them."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Final

from redrive.domain.actor import DEFAULT_TENANT, is_unrestricted_actor
from redrive.domain.delivery import NewDelivery
from redrive.domain.envelope import RAW_BYTES, Decoders, decode_json
from redrive.domain.handlers import QUEUE_PREFIX
from redrive.domain.identity import UNIQUE, Key, Unique
from redrive.domain.message import QueueMessage
from redrive.domain.ordering import OnDead, OrderKey
from redrive.domain.payload import canonical_json
from redrive.domain.payload_size import SizeLimit
from redrive.domain.policy import Policy, ResolvedPolicy
from redrive.domain.units import MINUTE
from redrive.errors import ConfigError, InvalidInput, LedgerError, UnknownHandler
from redrive.jobs.producer.job_spec import JobSpec, with_parent_tenant
from redrive.jobs.producer.results import Job
from redrive.ledger.base import EnqueueRequest, PublishRequest, WriteRequest
from redrive.process.threads import to_daemon_thread
from redrive.runtime.registry import HandlerRegistry
from redrive.runtime.task_defaults import register_built_in
lazy from redrive.access.messages import require_message_permission
lazy from redrive.brokers.dead_letters.source import copy_versions, describe_queues
lazy from redrive.brokers.limits import check_message, is_sqs_group
lazy from redrive.brokers.properties import check_properties
lazy from redrive.brokers.sending import admit_job, build_message, envelope_versions, group_of_sequence, with_message
lazy from redrive.brokers.settings import QueueSettings, parse_queues
lazy from redrive.domain.message import CONTENT_TYPE
lazy from redrive.domain.message_copy import ConfiguredQueue
lazy from redrive.ledger.records import DeliveryView
lazy from redrive.runtime.deployment import check_queues
lazy from redrive.runtime.internals import AppInternals

_OWNER_CHECK_US: Final = MINUTE
"""Interval at which a sender checks that its queue belongs to no other application."""


async def _publish(context: object, payload: object) -> None:
    """Represent a queue among the handlers. Each worker substitutes an ``Outbox`` with its own connection."""
    raise ConfigError("messages for a queue can only be published by a worker", param="queues")


class QueueRegistry(HandlerRegistry):
    """A handler registry with a built-in ``queue.NAME`` handler for each configured queue."""

    queues: Mapping[str, QueueSettings] = frozendict()
    """The configured queues, by name."""
    _owner_checked_at: Mapping[str, int] = frozendict()

    def add_queues(self, queues: Mapping[str, Any]) -> None:
        """Configure queues, replacing any with the same name. Running workers are not affected.

        Args:
            queues: Each queue's options by name, as in the ``[queues]`` table of ``redrive.toml``.
        """
        for name, settings in parse_queues(queues).items():
            if name in self.queues:
                del self._handlers[settings.handler]
            register_built_in(AppInternals(self), settings.handler, settings.policy, _publish)
            self._handlers[settings.handler].admit = partial(admit_job, settings)
            versions = envelope_versions(settings) | copy_versions(settings)
            self._handlers[settings.handler].decoders = Decoders(dict.fromkeys(versions, decode_json))
            self.queues = frozendict({**self.queues, name: settings})
        self._owner_checked_at = frozendict()

    @property
    def _declared_queues(self) -> Mapping[str, QueueSettings]:
        return self.queues

    @_declared_queues.setter
    def _declared_queues(self, queues: Mapping[str, QueueSettings]) -> None:
        for settings in self.queues.values():
            del self._handlers[settings.handler]
        self.queues = frozendict()
        self.add_queues(queues)

    def _describe_queues(self) -> Mapping[str, ConfiguredQueue]:
        return describe_queues(self.queues)

    def _require_message_permission(self, actor: str, handler: str, payload: Any) -> None:
        """Raise :class:`Forbidden` if a job for ``queue.NAME`` could start a job outside the actor's tenants."""
        name = handler.removeprefix(QUEUE_PREFIX)
        if (
            name != handler
            and not is_unrestricted_actor(actor)
            and (name in self.queues or handler not in self._handlers)
        ):
            message = QueueMessage(canonical_json(payload, self._early_limit()))
            require_message_permission(actor, self._describe_queues().get(name), message)

    def send(
        self,
        queue: str,
        body: Any,
        *,
        key: Key | Unique = UNIQUE,
        headers: Mapping[str, Any] | None = None,
        group: str | None = None,
        tenant: str = DEFAULT_TENANT,
        scope: str | None = None,
        delay: float | timedelta | str | None = None,
        at: datetime | None = None,
        priority: int = 2,
        policy: Policy | None = None,
        connection: Any = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead | None = None,
        routing_key: str | None = None,
        properties: Mapping[str, Any] | None = None,
    ) -> Job:
        """Store a message for a worker to publish. This call never contacts the broker.

        Sending is idempotent: the same key and message return the existing delivery. Order requires ``sequence``, or
        ``group`` on an SQS FIFO queue.

        Args:
            queue: Name of a configured queue.
            body: Bytes and strings are sent unchanged; other values are encoded as JSON.
            key: Idempotency key, unique per queue and tenant. Without one, each call sends a new message.
            headers: AMQP headers, SQS message attributes, further stream fields, or a BullMQ job's name and options.
            group: SQS message group ID. On a FIFO queue, ``group`` and ``sequence`` default to each other, and a
                message with neither has its own group.
            tenant: Tenant that owns the message, used for fair scheduling, limits and access control. Defaults to
                the running job's tenant, or outside a job to ``default``.
            scope: Label for filtering deliveries within the tenant.
            delay: Time until the message is published: seconds, a timedelta or a string such as ``"15m"``.
            at: Timezone-aware time at which to publish. Cannot be combined with ``delay``.
            priority: 0 (highest) to 3, among the messages waiting to be published to this queue.
            policy: Changes to the queue's retry policy for publishing.
            connection: Your connection or session to the ledger's database. The write commits or rolls back with your
                open transaction (the outbox pattern).
            sequence: Key, such as an order ID. Messages with this sequence and tenant are published one at a
                time, in the order accepted.
            on_dead: ``block``, the default, stops the sequence if this message becomes a dead letter, until that is
                replayed or discarded. ``continue`` lets later deliveries overtake it.
            routing_key: RabbitMQ routing key, in place of the configured one. The queue must have an ``exchange``.
            properties: RabbitMQ properties: ``content_type``, ``content_encoding``, ``correlation_id``, ``reply_to``,
                ``message_id``, ``type``, ``app_id``, ``timestamp``, ``priority`` and ``expiration``.

        Returns:
            The delivery ID, and whether this call created the delivery.

        Raises:
            Conflict: The key was already used with a different message.
            TooMuchWaiting: A queue depth limit was reached.
            UnknownHandler: The queue is not configured.
            InvalidInput: An argument is invalid, or the message breaks one of the broker's limits.
            LedgerError: The database cannot be used.
        """
        spec = JobSpec(
            queue, body, key, tenant, scope, "", delay, at, priority, policy, sequence=sequence, on_dead=on_dead
        )
        request = self._message_request(spec, connection, headers, group, routing_key, properties)
        return self._to_jobs(request.items, self._submit(request, connection))[0]

    async def send_async(self, queue: str, body: Any, *, connection: Any = None, **arguments: Any) -> Job:
        """Send a message without blocking the event loop. Takes the same arguments as :meth:`send`."""
        parts = {name: arguments.pop(name, None) for name in ("headers", "group", "routing_key", "properties")}
        spec = JobSpec(queue, body, arguments.pop("key", UNIQUE), **arguments)
        request = self._message_request(spec, connection, **parts)
        return self._to_jobs(request.items, await self._submit_async(request, connection))[0]

    def _message_request(
        self,
        spec: JobSpec,
        connection: Any,
        headers: Mapping[str, Any] | None,
        group: str | None,
        routing_key: str | None,
        properties: Mapping[str, Any] | None,
    ) -> EnqueueRequest:
        """Build the write for a message. ``spec`` has the queue's name as its handler and the body as its payload."""
        if (settings := self.queues.get(spec.handler)) is None:
            hint = f"add it to Redrive(queues=...); configured queues: {', '.join(sorted(self.queues)) or 'none'}"
            raise UnknownHandler(f"this application has no queue {spec.handler!r}", param="queue", hint=hint)
        (spec,) = with_parent_tenant([spec])
        if settings.sends_in_order and spec.sequence is None and is_sqs_group(group):
            spec = replace(spec, sequence=group)
        request = self._job_request([replace(spec, handler=settings.handler, payload=None)], False, connection)
        (delivery,) = request.items
        if settings.is_fifo and group is None and delivery.ordering and delivery.ordering.sequence:
            group = group_of_sequence(delivery.tenant, delivery.ordering.sequence)

        def prepare() -> NewDelivery:
            limit = SizeLimit(self.max_payload_bytes, "message", "body")
            message = build_message(spec.payload, headers, group, limit)
            if routing_key is not None or properties is not None:
                all_properties = {**message.properties, **check_properties(settings, properties)}
                message = replace(message, routing_key=routing_key, properties=all_properties)
            check_message(settings, message)
            return with_message(delivery, message, limit)

        return replace(request, items=[self._rejections.count_error(prepare)])

    def _submit[T](self, request: WriteRequest[T], connection: Any) -> T:
        if names := self._unchecked_queues(request):
            self._check_owners(names)
        return super()._submit(request, connection)

    async def _submit_async[T](self, request: WriteRequest[T], connection: Any) -> T:
        if names := self._unchecked_queues(request):
            await to_daemon_thread(self._check_owners, names)
        return await super()._submit_async(request, connection)

    def _unchecked_queues(self, request: object) -> set[str]:
        """Return the queues to which a request sends, and whose owner has not been checked recently."""
        if not (self.queues and isinstance(request, EnqueueRequest)):
            return set()
        names = {job.destination for job in request.items if job.handler.startswith(QUEUE_PREFIX)} & self.queues.keys()
        return {
            name for name in names if self._owner_checked_at.get(name, 0) <= self.ledger.estimate() - _OWNER_CHECK_US
        }

    def _check_owners(self, names: set[str]) -> None:
        """Refuse to send to another application's queue, whose workers would publish with their own address."""
        with suppress(LedgerError):  # a producer's role need not read deployments, and the write reports an outage
            check_queues(AppInternals(self), names)
        self._owner_checked_at = frozendict({**self._owner_checked_at, **dict.fromkeys(names, self.ledger.estimate())})

    def _correction(self, view: DeliveryView, payload: Any, policy: ResolvedPolicy) -> EnqueueRequest | PublishRequest:
        """Build the write that corrects a dead letter, unless a JSON payload cannot represent its message."""
        if view.event_type is None and view.content_type == CONTENT_TYPE:
            raise InvalidInput(
                f"{view.id} is a broker message whose headers, encoding or origin a corrected payload would lose",
                param="payload",
                hint="send a new message with app.send(), then discard this dead letter",
            )
        if view.event_type is None and view.content_type == RAW_BYTES:
            raise InvalidInput(
                f"the handler of {view.id} receives bytes, which a corrected JSON payload cannot represent",
                param="payload",
                hint="publish a corrected message to the broker, then discard this dead letter",
            )
        return super()._correction(view, payload, policy)
