"""``enqueue`` and ``publish``, which the library and the API client share."""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.filters import NamedTask
from redrive.domain.identity import UNIQUE, Key, Unique
from redrive.domain.job_options import DEFAULT_PRIORITY, RetryOn
from redrive.domain.ordering import OnDead, OrderKey
from redrive.domain.pending import IfPending
from redrive.domain.policy import Policy
from redrive.domain.selectors import OMITTED
from redrive.domain.values import tenant_name
from redrive.jobs.producer.job_spec import JobSpec
from redrive.jobs.producer.results import Job, Publication
from redrive.process.argument_types import ReportsWrongTypes
lazy from redrive.webhooks.publish import Event


class SubmitMixin(ReportsWrongTypes):
    """Submits one job or event through the subclass's ``enqueue_many`` or ``publish_many``."""

    if TYPE_CHECKING:

        def enqueue_many(
            self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
        ) -> list[Job]: ...

        def publish_many(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]: ...

    def enqueue(
        self,
        handler: str,
        payload: Any = None,
        *,
        key: Key | Unique = UNIQUE,
        tenant: str | int = DEFAULT_TENANT,
        scope: str | None = None,
        destination: str = "",
        delay: float | timedelta | str | None = None,
        at: datetime | None = None,
        priority: int = DEFAULT_PRIORITY,
        policy: Policy | None = None,
        connection: Any = None,
        allow_unknown: bool = False,
        if_pending: IfPending | None = None,
        debounce: float | timedelta | str | None = None,
        max_wait: float | timedelta | str | None = None,
        lock: OrderKey | None = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead | None = None,
        pool: str | None = None,
        timeout: float | timedelta | str | None = None,
        retry_on: RetryOn | None = None,
        metadata: Mapping[str, Any] | None = None,
        on_failure: NamedTask | str | None = None,
        expires: float | timedelta | str | datetime | None = OMITTED,
        sensitive: bool = False,
    ) -> Job:
        """Enqueue a job. Without ``connection``, it is durably committed when this method returns.

        Enqueuing is idempotent: the same key and payload return the existing delivery.

        Args:
            handler: Name of the handler that runs the job.
            payload: JSON-serializable value passed to the handler.
            key: Idempotency key, such as an order ID, unique per handler and tenant. Without one, each call creates
                a new job.
            tenant: Tenant that owns the job, used for fair scheduling, limits and access control. Defaults to
                the running job's tenant, or outside a job to ``default``.
            scope: Label for filtering deliveries within the tenant.
            destination: Service that the job calls, used for rate limits and the circuit breaker.
            delay: Time until the job is due, such as ``15m``, up to ten years. A number is in seconds.
            at: Timezone-aware due time, up to ten years ahead. Cannot be combined with ``delay``.
            priority: 0 (highest) to 3, among the jobs of a handler or of a named pool. Defaults to the handler's, or 2.
            policy: Changes to the handler's retry policy.
            connection: Your connection or session to the ledger's database. The write commits or rolls back with your
                open transaction (the outbox pattern).
            allow_unknown: Allow a handler that is not registered in this application. The job gets the retry policy
                that the handler's newest worker registered. If there is none, ``policy`` must set every field.
            if_pending: Deduplicate only against a job with this key that is waiting to run. ``keep`` leaves that job
                unchanged, ``replace`` gives it the new payload, and ``reschedule`` also gives it the new due time.
            debounce: Run with the newest payload once this key has not been enqueued for this long, such as ``"5s"``.
            max_wait: Longest time that ``debounce`` postpones a job. Defaults to ten times ``debounce``.
            lock: Key, such as an account ID. At most one job with this lock runs at a time in the tenant.
            sequence: Key, such as an order ID. Jobs with the same sequence and tenant run one at a time,
                in the order accepted.
            on_dead: ``block``, the default, stops the sequence if this job becomes a dead letter, until that is
                replayed or discarded. ``continue`` lets later deliveries overtake it.
            pool: Pool whose workers run the job. Defaults to the handler's pool, or else ``default``.
            timeout: Time limit per attempt, such as ``30s``. A number is in seconds. Defaults to the handler's.
            retry_on: The only exception classes to retry. Other exceptions dead-letter the job. Defaults to the
                handler's.
            metadata: JSON object of up to 4 KiB that middleware and the handler read as ``ctx.metadata``.
            on_failure: Task, or name of a task or handler, to enqueue if the job becomes a dead letter. Defaults to
                the handler's.
            expires: End the job as ``no_op`` unless it starts by this timezone-aware time, or within this duration of
                its due time, such as ``"20s"``. Defaults to the handler's, which ``"never"`` or None turns off.
            sensitive: Encrypt the job's payload, result and checkpoint with ``secret_keys``, and erase them after it
                succeeds or is cancelled. False does not override a sensitive handler.

        Returns:
            The job's delivery ID, and whether this call created the job.

        Raises:
            Conflict: The key was already used with a different payload.
            TooMuchWaiting: A queue depth limit was reached.
            UnknownHandler: The handler is not registered and ``allow_unknown`` is false.
            InvalidInput: An argument is invalid, or the payload is too large.
            LedgerError: The database cannot be used.
        """
        spec = JobSpec(
            handler,
            payload,
            key,
            tenant_name(tenant),
            scope,
            destination,
            delay,
            at,
            priority,
            policy,
            if_pending,
            debounce,
            max_wait,
            lock=lock,
            sequence=sequence,
            on_dead=on_dead,
            pool=pool,
            timeout=timeout,
            retry_on=retry_on,
            metadata=metadata,
            on_failure=on_failure,
            expires=expires,
            sensitive=sensitive,
        )
        return self.enqueue_many([spec], connection=connection, allow_unknown=allow_unknown)[0]

    def publish(
        self,
        event_type: str,
        payload: Any,
        *,
        event_id: Key | Unique = UNIQUE,
        tenant: str | int = DEFAULT_TENANT,
        scope: str | None = None,
        content_type: str = "application/json",
        occurred_at: datetime | None = None,
        connection: Any = None,
        destination: str | None = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead | None = None,
        delay: timedelta | float | str | None = None,
        at: datetime | None = None,
        version: int | None = None,
        channels: Sequence[str] = (),
        sensitive: bool = False,
    ) -> Publication:
        """Publish an event, creating a webhook delivery for each of the tenant's destinations that subscribes to it.

        Publishing is idempotent: repeating a call with an ``event_id`` returns the original event and deliveries.

        Args:
            event_type: Event type, such as ``order.paid``.
            payload: Request body, stored once for all destinations. Bytes and strings are sent unchanged; other values
                are encoded as JSON, with UUIDs, decimals, dates and times as strings. It can also contain any
                value that a task accepts, such as a dataclass or a pydantic model.
            event_id: Your idempotency key for the event, unique within the tenant. Without one, each call creates a
                new event.
            tenant: Tenant whose destinations receive the event. An integer means its decimal text. Required in a
                tenant's job, and otherwise defaults to ``default``.
            scope: Label for filtering deliveries within the tenant. Defaults to each destination's scope.
            content_type: Value of the Content-Type header.
            occurred_at: When the event happened, as a timezone-aware datetime.
            connection: Your connection or session to the ledger's database. The write commits or rolls back with your
                open transaction (the outbox pattern).
            destination: Name or ID of the only destination or endpoint that gets the event. An internal destination
                always gets it. If another does not subscribe to the event type, or was removed, the result has a
                ``warning``. To send an event to several destinations one by one, use a different ``event_id`` for each.
            sequence: Key, such as an order ID. Each destination gets the events of a sequence
                one at a time, in the order accepted.
            on_dead: ``block``, the default, stops the sequence if a delivery becomes a dead letter, until that is
                replayed or discarded. ``continue`` lets later deliveries overtake it.
            delay: Time before the first attempt, such as ``15m``. A number is in seconds.
            at: Earliest time of the first attempt, with a time zone. Cannot be combined with ``delay``.
            version: Version of the payload's format, from 1 to 32,767. Sent in the ``redrive-event-version`` header.
            channels: Up to 10 names, such as a project's ID. A destination that is restricted to some channels gets
                the event only if it has one of them.
            sensitive: Encrypt the payload with ``secret_keys``, and erase it once all of its deliveries have succeeded
                or been cancelled.

        Returns:
            The event ID, the delivery IDs, and whether this call created the event.

        Raises:
            Conflict: ``event_id`` was already used with a different type, payload, version, destination or channels.
            NotFound: The tenant has no such ``destination``.
            TooMuchWaiting: A queue depth limit was reached.
            InvalidInput: An argument is invalid, or the payload is too large.
            LedgerError: The database cannot be used.
        """
        event = Event(
            event_type,
            payload,
            event_id,
            tenant_name(tenant),
            scope,
            content_type,
            occurred_at,
            destination,
            sequence=sequence,
            on_dead=on_dead,
            delay=delay,
            at=at,
            version=version,
            channels=channels,
            sensitive=sensitive,
        )
        return self.publish_many([event], connection=connection)[0]
