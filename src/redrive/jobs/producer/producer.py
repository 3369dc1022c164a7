"""Enqueuing and publishing, in a separate transaction or in the caller's (the outbox pattern)."""

import asyncio
import contextlib
import copy
import logging
import os
import socket
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import timedelta
from functools import partial
from operator import attrgetter
from typing import Any, Final, Protocol, Self, Unpack, cast

from redrive import tracing
from redrive.domain.delivery import EnqueueResult, EventToInsert, NewDelivery, PublishResult
from redrive.domain.identity import from_text
from redrive.domain.job_options import NO_OPTIONS, Expiry, options_of
from redrive.domain.payload_size import LARGEST_PAYLOAD, MAX_PAYLOAD_LIMIT, SizeLimit, payload_limit
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.sensitive import is_encrypted, original_type
from redrive.domain.values import check_label, check_slug
from redrive.errors import ConfigError, Conflict, NotFound, RedriveError
from redrive.jobs.producer.hooks import Hooks
from redrive.jobs.producer.job_spec import EnqueueOptions, JobSpec, prepare_job, with_parent_tenant
from redrive.jobs.producer.large_batch import LARGE_BATCH, LargeBatch
from redrive.jobs.producer.plain_duplicates import has_encrypted_jobs, match_plain_jobs
from redrive.jobs.producer.registered_policies import preload_policies, registered_policy, registered_settings
from redrive.jobs.producer.rejections import RejectionCounter
from redrive.jobs.producer.results import Job, Publication, to_jobs, to_publications, with_state_reader
from redrive.jobs.producer.submit import SubmitMixin
from redrive.ledger import opening
from redrive.ledger.base import EnqueueRequest, Ledger, MergingEnqueueRequest, PublishRequest, WriteRequest
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.sqlite.clock import wall_us
from redrive.ledger.tables.handlers import HandlerRegistration
from redrive.process import fork
from redrive.process.dry_run import current_dry_run
from redrive.process.greenlets import PatchSafeLock
from redrive.process.ownership import own_job
from redrive.process.threads import call_within
from redrive.worker.jobs import JobHandler, check_callback
from redrive.worker.middleware import Chain
from redrive.worker.parent_tenant import require_tenant
lazy from redrive.access.dry_run import DryRunLedger
lazy from redrive.jobs.results import read_state, require_job
lazy from redrive.ledger.records import DeliveryView
lazy from redrive.webhooks.catalog import FanOut
lazy from redrive.webhooks.payload_cipher import PayloadCipher
lazy from redrive.webhooks.publish import Event, fan_out_callback, prepare_event
lazy from redrive.webhooks.secret_keys import SecretKeys
lazy from redrive.webhooks.secrets import resolve_setting

MIB: Final = 1024 * 1024
FAST_CLOSE_TIMEOUT_S: Final = 0.5
_ORDERING: Final = attrgetter("ordering")
_MAX_UNSENT_WARNINGS: Final = 1000


def _emit_spans[T](request: WriteRequest[T], results: T, started_ns: int) -> T:
    """Emit a span for each new delivery and return ``results`` unchanged."""
    if tracing.active is not None and current_dry_run() is None:
        result_list: Any = results
        if isinstance(request, EnqueueRequest):
            named_results = [(item.handler, result) for item, result in zip(request.items, result_list, strict=True)]
        else:
            events = request.events if isinstance(request, PublishRequest) else ()
            named_results = [
                (event.event_type, result)
                for event, published in zip(events, result_list, strict=True)
                for result in published.deliveries
            ]
        tracing.active.accepted(named_results, started_ns)
    return results


def webhook_targets(items: Iterable[NewDelivery]) -> set[tuple[str, str]]:
    """Return the destination and tenant of the tenants' jobs that may name a webhook destination."""
    return {
        (job.destination, job.tenant) for job in items if job.destination.startswith("dst_") and job.tenant != "default"
    }


def _process_name() -> str:
    return f"{socket.gethostname()}:{os.getpid()}"


class WriteObserver(Protocol):
    """Follows the calls that enqueue or publish, so that an eager sandbox can run their deliveries."""

    def after_write(self, connection: Any) -> None: ...
    async def after_write_async(self, connection: Any) -> None: ...
    def adjust_child(self, item: NewDelivery) -> NewDelivery: ...


class Producer(SubmitMixin):
    """Enqueues jobs and publishes events. The ledger is opened on first use.

    See :class:`~redrive.app.Redrive` for the arguments.
    """

    _secret_keys: SecretKeys | None = None
    _original: Self | None = None
    """In a copy, the producer that owns the connections."""
    _on_ledger_open: Callable[[Ledger], None] | None = None
    """Set by a sandbox, which adapts the ledger to the test's transactions."""
    _write_observer: WriteObserver | None = None
    """Set by an eager sandbox."""

    def __init__(
        self,
        ledger: str,
        *,
        environment: str,
        max_payload_bytes: int,
        producer: str | None,
        path: str,
        clock: Callable[[], int] | None,
    ) -> None:
        check_slug(environment, "environment")
        if isinstance(max_payload_bytes, bool) or not 1 <= max_payload_bytes <= MAX_PAYLOAD_LIMIT:
            raise ConfigError("max_payload_bytes must be 1 byte to 256 MiB", param="max_payload_bytes")
        if producer is not None:
            check_label(producer, "producer")
        self._initial_url = self._resolve_url(ledger, "ledger")
        self._set_url(self._initial_url)
        self._ledger_pins: set[object] = set()
        """One entry for each running worker."""
        self.environment = environment
        self.max_payload_bytes = max_payload_bytes
        self._path = check_slug(path, "path")  # the interface recorded for enqueues, such as "api"
        self._process_name = _process_name()
        self._producer_name = producer or self._process_name  # the caller name recorded for enqueues
        self._rejections = RejectionCounter()
        self._hooks = Hooks()
        self._handlers: dict[str, JobHandler] = {}
        """The application's handlers, which supply each job's retry policy and envelope version."""
        self._clock = clock
        self._ledger: Ledger | None = None
        self._close_within_s: float | None = None
        """Time limit for the next :meth:`close`, or None to wait until it finishes."""
        self._open_lock = PatchSafeLock()
        self._fan_out: Any = None
        """The callback that builds one delivery per subscribed destination. Created by the first publish."""
        self._unsent_types: set[str] = set()
        """The event types that :meth:`_report` has warned about."""
        fork.register_after_fork(self, type(self)._reset_after_fork)
        fork.FORK_LOCK.open_sqlite_checks.add(self, lambda producer: opening.has_open_file(producer._locate()))

    def _reset_after_fork(self) -> None:
        """Reset state in a forked child. Rejection counts stay with the parent."""
        self._open_lock = PatchSafeLock()
        self._rejections = RejectionCounter()
        self._ledger_pins = set()
        opening.reset_after_fork(self._locate())
        if self._producer_name == self._process_name:
            self._producer_name = self._process_name = _process_name()

    def _attributed_to(self, path: str, producer: str) -> Self:
        """Return a copy of this producer that attributes its enqueues to a different interface and caller.

        The copy shares this producer's ledger. Close the original, not the copy.

        Args:
            path: Interface to record for enqueues, such as ``api``.
            producer: Caller name to record for enqueues.
        """
        _ = self.ledger
        clone = copy.copy(self)
        clone._original = self._original or self
        clone._path, clone._producer_name = check_slug(path, "path"), check_label(producer, "producer")
        return clone

    @property
    def hooks(self) -> Hooks:
        """Decorators that register middleware and hooks."""
        return self._hooks

    # Opening and closing.

    @property
    def url(self) -> str:
        """The ledger's URL, as configured. Assigning another closes the ledger, or raises while a worker runs."""
        return self._url

    @url.setter
    def url(self, url: str) -> None:
        self._change_url(self._resolve_url(url, "ledger"))

    def _change_url(self, url: str) -> None:
        if url == self._url and (self._ledger is not None or self._ledger_pins):
            return
        if self._ledger_pins:
            raise Conflict(
                f"cannot change the ledger's URL while a worker in this process uses {opening.redact_url(self._url)}",
                param="ledger",
                hint="call bind() or set the URL before the worker starts, or stop the worker first",
            )
        self._move_ledger(url)

    @contextlib.contextmanager
    def _pinning_ledger(self) -> Iterator[None]:
        """Refuse changes of the ledger's URL during the block."""
        self._ledger_pins.add(pin := object())
        try:
            yield
        finally:
            self._ledger_pins.discard(pin)

    def _move_ledger(self, url: str) -> None:
        """Close the ledger, drop everything cached from it, and use ``url`` from now on."""
        self._rejections = RejectionCounter()  # or close() would open the previous ledger to write their counts
        self.close()
        with self._open_lock:
            self._set_url(url)
        if self._ledger is not None:  # another thread has reopened it
            self.close()
        self._fan_out = None

    def _set_url(self, url: str) -> None:
        self._url = url
        # Remember where a relative SQLite path points now. That location is not fixed until the ledger is used.
        self._place, self._in_use = opening.with_absolute_path(url), False

    @property
    def _location(self) -> str:
        """The ledger's URL with a relative SQLite path made absolute. Fixed from first use until :meth:`close`.

        The path is resolved against the working directory. If a daemon has changed to ``/`` and the file is not there,
        the directory in which the application was created or last used applies.
        """
        return self._locate()

    def _locate(self) -> str:
        """Compute :attr:`_location` from the current URL. Unlike a subclass's ``_location``, this takes no lock."""
        return self._place if self._in_use else opening.locate_ledger(self._url, self._place)

    def init(self, *, progress: Callable[[str], None] | None = None) -> list[str]:
        """Create or migrate the ledger, and return the names of the migrations applied.

        A relative SQLite path is resolved against the working directory. Unlike ``redrive init``, this never turns on
        ledger retention: set ``retention`` to delete old deliveries.

        Args:
            progress: Called with a line of text for each step of a PostgreSQL upgrade, while a step waits for a lock,
                and if a new ledger has no retention. By default, these lines are logged at the INFO level.
        """
        if self._needs_sandbox:
            return []  # a test's lifespan may run before its sandbox starts
        self._refuse_conflicts()
        self.close()
        resolved_url = opening.with_absolute_path(self._url)
        migrations = opening.create(resolved_url, self.environment, self._clock, progress=progress)
        self._place, self._in_use = resolved_url, True
        if migrations and migrations[0].version == 1:
            self._report_new_ledger(progress)
        self._declare()
        return [migration.label for migration in migrations]

    @property
    def _needs_sandbox(self) -> bool:
        """Whether the application is bound to an in-memory database, which cannot hold a ledger."""
        return False

    @staticmethod
    def _resolve_url(value: str, name: str) -> str:
        """Replace a reference with the URL that it contains. A plain URL needs no import of the webhook package."""
        if not str(value).startswith(("env:", "file:")):
            return value
        return resolve_setting(value, name)

    def _refuse_conflicts(self) -> None:
        """Raise if the configuration contradicts this object, in an application that has a configuration."""

    def _declare(self) -> None:
        """Record the declarations that other applications in the ledger must respect, if there are any."""

    def _report_new_ledger(self, progress: Callable[[str], None] | None) -> None:
        """Report the settings that a new ledger lacks, in an application that has such settings."""

    @property
    def ledger(self) -> Ledger:
        """The ledger, opened on first access. Raises :class:`~redrive.errors.LedgerError` if it cannot be opened."""
        fork.check()
        if self._original is not None and self._original._url != self._url:
            raise Conflict(
                "the application has changed its ledger since this copy was made", hint="restart the API server"
            )
        ledger = self._ledger
        if ledger is None:
            self._refuse_conflicts()
            # Prevent two threads from both opening it, and a fork from interrupting its imports.
            with fork.FORK_LOCK, self._open_lock:
                ledger = self._ledger
                if ledger is None:
                    resolved_url = self._locate()
                    ledger = opening.open_ledger(resolved_url, self.environment, self._clock)
                    if self._on_ledger_open is not None:
                        self._on_ledger_open(ledger)
                    self._ledger = ledger
                    self._place, self._in_use = resolved_url, True
        if (report := current_dry_run()) is not None:
            return cast("Ledger", DryRunLedger(ledger, report))
        return ledger

    def close(self) -> None:
        """Finish queued writes and close the ledger. The object can be used again afterwards."""
        if self._rejections:
            # Calls were rejected before reaching the ledger. Try to open it to record their counts.
            with contextlib.suppress(RedriveError):
                _ = self.ledger
        self._in_use = False
        if self._ledger is not None:
            ledger, self._ledger = self._ledger, None
            try:
                # Keep the counts on failure. An error here must not mask one raised in a ``with`` block.
                with contextlib.suppress(RedriveError):
                    if self._rejections:
                        with self._rejections.drain_counts() as counts:
                            ledger.submit(EnqueueRequest(self._path, self._producer_name, ()), counts)
            finally:
                call_within(self._close_within_s, ledger.close)
                self._close_within_s = None

    def _hurry(self) -> None:
        """Limit the next :meth:`close` to 0.5 seconds, for an unresponsive database. A thread finishes closing."""
        self._close_within_s = FAST_CLOSE_TIMEOUT_S

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

    # Enqueue.

    @contextlib.contextmanager
    def _enqueue_middleware(self, specs: list[JobSpec]) -> Iterator[Chain]:
        count = len(specs)
        with Chain(self._hooks._registered.enqueue, specs) as chain:
            if len(specs) != count:
                raise ConfigError("enqueue middleware cannot add or remove jobs", hint="raise to reject the call")
            yield chain

    def enqueue_many(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]:
        """Enqueue several jobs atomically. Raises the same errors as :meth:`enqueue`, and then enqueues none.

        Args:
            specs: The jobs to enqueue.
            connection: Your connection or session to the ledger's database. The write commits or rolls back with your
                open transaction (the outbox pattern).
            allow_unknown: Allow handlers that are not registered in this application.

        Returns:
            One result per job, in order.
        """
        if not self._hooks._registered.enqueue:
            return self._after_write(self._enqueue(specs, allow_unknown, connection), connection)
        with self._enqueue_middleware(batch := list(specs)) as chain:
            jobs = chain.result = self._enqueue(batch, allow_unknown, connection)
        return self._after_write(jobs, connection)

    def _enqueue(self, specs: Iterable[JobSpec], allow_unknown: bool, connection: Any) -> list[Job]:
        """Enqueue jobs atomically. A large batch is sent in parts while it is prepared, if the ledger allows that."""
        specs = with_parent_tenant(specs)
        if connection is None and len(specs) >= LARGE_BATCH:
            started_ns, batch = (
                time.time_ns(),
                LargeBatch(specs, lambda part: self._job_request(part, allow_unknown, None)),
            )
            if batch.store(self.ledger):
                if not batch.duplicates and tracing.active is None:
                    return with_state_reader(batch.created, self._read_state)
                request = EnqueueRequest(self._path, self._producer_name, batch.items)
                return self._to_jobs(request.items, _emit_spans(request, batch.results(), started_ns))
        request = self._job_request(specs, allow_unknown, connection)
        try:
            return self._to_jobs(request.items, self._submit(request, connection))
        except Conflict:
            if not has_encrypted_jobs(request):
                raise
            if (
                matched := self.ledger.lookup_sync(partial(match_plain_jobs, self._cipher, request), connection)
            ) == request:
                raise
        return self._to_jobs(matched.items, self._submit(matched, connection))

    async def enqueue_async(
        self, handler: str, payload: Any = None, *, allow_unknown: bool = False, **arguments: Unpack[EnqueueOptions]
    ) -> Job:
        """Enqueue a job without blocking the event loop.

        Takes the same arguments as :meth:`enqueue`. ``connection`` may be an async SQLAlchemy connection or session.
        """
        options: dict[str, Any] = {**arguments}
        connection = options.pop("connection", None)
        spec = JobSpec(handler, payload, **options)
        return (await self.enqueue_many_async([spec], connection=connection, allow_unknown=allow_unknown))[0]

    async def enqueue_many_async(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]:
        """Enqueue several jobs atomically without blocking the event loop. See :meth:`enqueue_many`."""
        if not self._hooks._registered.enqueue:
            return await self._after_write_async(
                await self._enqueue_async(specs, allow_unknown, connection), connection
            )
        with self._enqueue_middleware(batch := list(specs)) as chain:
            jobs = chain.result = await self._enqueue_async(batch, allow_unknown, connection)
        return await self._after_write_async(jobs, connection)

    async def _enqueue_async(self, specs: Iterable[JobSpec], allow_unknown: bool, connection: Any) -> list[Job]:
        specs = with_parent_tenant(specs)
        if allow_unknown:
            await preload_policies(self.ledger, {spec.handler for spec in specs} - self._handlers.keys())
        request = self._job_request(specs, allow_unknown, connection)
        try:
            return self._to_jobs(request.items, await self._submit_async(request, connection))
        except Conflict:
            if not has_encrypted_jobs(request):
                raise
            match, ledger = partial(match_plain_jobs, self._cipher, request), self.ledger
            matched = await (ledger.lookup(match) if connection is None else ledger.lookup_in_async(match, connection))
            if matched == request:
                raise
        return self._to_jobs(matched.items, await self._submit_async(matched, connection))

    def _to_jobs(self, items: Sequence[NewDelivery], results: Sequence[EnqueueResult]) -> list[Job]:
        return with_state_reader(to_jobs(items, results), self._read_state)

    def _cancel_job(self, delivery_id: str, reason: str) -> bool:
        """Cancel a task's job. The application implements this, because ``operations`` is a higher layer."""
        raise NotImplementedError

    def _read_state(self, delivery_id: str) -> str:
        """Return a job's current state, as the framework's open transaction sees it. Raises :class:`NotFound`."""
        return self.ledger.lookup_sync(partial(read_state, delivery_id), self.current_transaction())

    def _require_job(self, delivery_id: str, handler: str, tenant: str | None) -> None:
        """Raise :class:`NotFound` unless a job has this handler and, if one is given, this tenant."""
        query = partial(require_job, delivery_id, handler, tenant)
        try:
            self.ledger.lookup_sync(query)  # on SQLite, a read in the caller's transaction would block the workers
        except NotFound:
            if (connection := self.current_transaction()) is None:
                raise
            self.ledger.lookup_sync(query, connection)  # the job may not be committed yet

    def _job_request(self, specs: Iterable[JobSpec], allow_unknown: bool, connection: Any) -> EnqueueRequest:
        request = self._prepare_jobs(specs, allow_unknown, connection)
        self._check_webhook_targets(webhook_targets(request.items))
        return request

    def _check_webhook_targets(self, targets: set[tuple[str, str]]) -> None:
        """Check the result of :func:`webhook_targets`, in an application that manages destinations."""

    def _registered_policy(self, handler: str) -> ResolvedPolicy | None:
        return registered_policy(self.ledger, handler)

    @property
    def _cipher(self) -> PayloadCipher:
        """The cipher for the current keys and ledger, both of which can change."""
        return PayloadCipher(self._secret_keys, self.ledger)

    def _encrypt(self, job: NewDelivery) -> NewDelivery:
        return self._cipher.encrypt_item(job)

    def _settings_of(self, handler: str) -> JobHandler | HandlerRegistration:
        """Return this application's handler, or else the settings that another application registered for it."""
        return self._handlers.get(handler) or registered_settings(self.ledger, handler)

    def _apply_registration(self, job: NewDelivery) -> NewDelivery:
        """Apply ``expires`` and ``sensitive`` to a job whose handler belongs to another application."""
        if job.handler in self._handlers:
            return job
        settings, options = registered_settings(self.ledger, job.handler), job.options or NO_OPTIONS
        # Stored options need a further privilege. A job that blocks or absorbs no other can expire when it is claimed.
        if settings.expires_us and options.expires is None and (job.options or job.ordering or job.merge):
            job = job.with_options(options._replace(expires=Expiry(settings.expires_us)))
        return self._encrypt(job) if settings.is_sensitive and not is_encrypted(job.content_type) else job

    def _may_have_legacy_ids(self) -> bool:
        """Return False if the ledger has no IDs of an earlier release. This never opens the ledger."""
        ledger = self._ledger
        return ledger is None or ledger.has_legacy_ids

    def _prepare_jobs(self, specs: Iterable[JobSpec], allow_unknown: bool, connection: Any) -> EnqueueRequest:
        """Validate jobs and build their request, without writing to the ledger."""
        clock, max_bytes, handlers = self._clock or wall_us, self.max_payload_bytes, self._handlers
        lookup, has_legacy_ids, encrypt = self._registered_policy, self._may_have_legacy_ids(), self._encrypt
        items = self._rejections.count_error(
            lambda: [
                prepare_job(
                    spec, handlers.get(spec.handler), allow_unknown, max_bytes, clock, lookup, has_legacy_ids, encrypt
                )
                for spec in specs
            ]
        )
        if allow_unknown:
            items = self._rejections.count_error(lambda: list(map(self._apply_registration, items)))
        for item in items:
            if item.options is not None and item.options.on_failure is not None and not allow_unknown:
                check_callback(item.handler, item.options.on_failure, handlers)
        if (parent_job := own_job()) is not None:
            parent = from_text("dlv", parent_job.delivery_id)
            items = [item._replace(parent=parent) for item in items]
            if callbacks := options_of(parent_job._lease.options).callbacks_for_children(parent_job.handler):
                items = [
                    item.with_options((item.options or NO_OPTIONS)._replace(callbacks=callbacks)) for item in items
                ]
            if self._write_observer is not None:
                items = list(map(self._write_observer.adjust_child, items))
        request_type = MergingEnqueueRequest if any(item.merge for item in items) else EnqueueRequest
        return request_type(
            self._path_of(connection), self._producer_name, items, is_ordered=any(map(_ORDERING, items))
        )

    def _accept(self, items: Sequence[NewDelivery]) -> list[Job]:
        """Enqueue deliveries prepared by redrive itself, bypassing queue depth limits."""
        return to_jobs(items, self._submit(EnqueueRequest(ENGINES_PATH, self._producer_name, items), None))

    # Publish.

    def publish_many(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]:
        """Publish several events atomically. Raises the same errors as :meth:`publish`, and then publishes none.

        Args:
            events: The events to publish.
            connection: Your connection or session to the ledger's database. The write commits or rolls back with your
                open transaction (the outbox pattern).

        Returns:
            One result per event, in order.
        """
        request = self._event_request(events, connection)
        return self._after_write(self._report(request, self._submit(request, connection)), connection)

    def _publish_system_event(
        self, event_type: str, payload: Any, event_id: Any, tenant: str, destination: str | None = None
    ) -> Publication:
        """Publish one of redrive's own events, bypassing queue depth limits."""
        event = Event(event_type, payload, tuple(event_id), tenant, destination=destination)
        request = replace(self._event_request([event], None), path=ENGINES_PATH)
        return to_publications(request.events, self._submit(request, None))[0]

    async def publish_async(
        self, event_type: str, payload: Any, *, connection: Any = None, **arguments: Any
    ) -> Publication:
        """Publish an event without blocking the event loop. Takes the same arguments as :meth:`publish`."""
        event = Event(event_type, payload, **arguments)
        return (await self.publish_many_async([event], connection=connection))[0]

    async def publish_many_async(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]:
        """Publish several events atomically without blocking the event loop. See :meth:`publish_many`."""
        request = self._event_request(events, connection)
        publications = self._report(request, await self._submit_async(request, connection))
        return await self._after_write_async(publications, connection)

    def _report(self, request: PublishRequest, results: Sequence[PublishResult]) -> list[Publication]:
        """Return the publications, and log the first warning of each event type."""
        publications, warned = to_publications(request.events, results), self._unsent_types
        for event, publication in zip(request.events, publications, strict=True):
            if publication.warning and event.event_type not in warned and len(warned) < _MAX_UNSENT_WARNINGS:
                warned.add(event.event_type)
                logging.getLogger("redrive.webhooks").warning("%s", publication.warning)
        return publications

    def _event_request(self, events: Iterable[Event], connection: Any) -> PublishRequest:
        """Validate events and build their publish request.

        The ledger calls ``fan_out`` in its transaction to build one delivery for each subscribed destination.
        """
        fan_out = self._fan_out = self._fan_out or fan_out_callback(FanOut())

        def prepare(event: Event) -> Any:
            require_tenant(event.tenant, "publish an event")
            return prepare_event(
                event, self.max_payload_bytes, dump_object=self._dump_object, has_legacy_ids=self._may_have_legacy_ids()
            )

        events = list(events)
        prepared = self._rejections.count_error(lambda: [prepare(event) for event in events])
        self._check_schemas(prepared)
        for index, event in enumerate(events):
            if event.sensitive:
                prepared[index] = self._rejections.count_error(partial(self._cipher.encrypt_item, prepared[index]))
        return PublishRequest(
            self._path_of(connection),
            self._producer_name,
            prepared,
            fan_out,
            is_ordered=any(map(_ORDERING, prepared)),
            is_unresolved=any(event.destination is not None for event in prepared),
        )

    def _check_schemas(self, events: Sequence[EventToInsert]) -> None:
        """Reject payloads that do not match their event's schema, in an application that checks schemas."""

    def _early_limit(self) -> SizeLimit:
        """Return the limit of a payload that enqueue middleware has yet to see, and may replace with a reference."""
        return LARGEST_PAYLOAD if self._hooks._registered.enqueue else payload_limit(self.max_payload_bytes)

    def _dump_object(self, value: object, limit: SizeLimit) -> object:
        """Return the JSON form of an object in an event's payload, in an application that has tasks."""
        return value

    def _correction(self, view: DeliveryView, payload: Any, policy: ResolvedPolicy) -> EnqueueRequest | PublishRequest:
        """Build the enqueue or publish request that resends a dead letter with a corrected payload.

        A corrected webhook goes only to the dead letter's destination.
        """
        key = ("redrive", "corrected", view.id)
        if view.event_type is None:
            spec = JobSpec(view.handler, payload, key, view.tenant, view.scope, view.destination, policy=policy)
            spec = replace(spec, sensitive=is_encrypted(view.content_type))
            if expires_us := self._settings_of(view.handler).expires_us:  # a correction stores this as "never"
                spec = replace(spec, expires=timedelta(microseconds=expires_us))
            job_request = self._job_request([spec], True, None)
            versioned_items = [item._replace(envelope_version=view.envelope_version) for item in job_request.items]
            return replace(job_request, path=ENGINES_PATH, items=versioned_items)
        event = Event(view.event_type, payload, key, view.tenant, view.scope, original_type(view.content_type))
        event = replace(event, version=view.event_version, sensitive=is_encrypted(view.content_type))
        request = self._event_request([event], None)
        targeted_events = [new_event._replace(destination=view.destination) for new_event in request.events]
        return replace(request, path=ENGINES_PATH, events=targeted_events)

    # Writing to the ledger.

    def _submit[T](self, request: WriteRequest[T], connection: Any) -> T:
        """Write a request to the ledger, in the caller's transaction if ``connection`` is given.

        Rejected calls are counted in memory. The counts are stored with the next write that is outside a caller's
        transaction, where no rollback by the caller can lose them.
        """
        started_ns = time.time_ns()
        with self._rejections:
            if connection is not None:
                return _emit_spans(
                    request, self._rejections.count_refusal(self.ledger.submit_in(connection, request)), started_ns
                )
            with self._rejections.drain_counts() as counts:
                return _emit_spans(request, self.ledger.submit(request, counts), started_ns)

    async def _submit_async[T](self, request: WriteRequest[T], connection: Any) -> T:
        """Write a request to the ledger and count rejected calls, like :meth:`_submit` but without blocking."""
        started_ns = time.time_ns()
        with self._rejections:
            if connection is not None:
                results = self._rejections.count_refusal(await self.ledger.submit_in_async(connection, request))
                return _emit_spans(request, results, started_ns)
            with self._rejections.drain_counts() as counts:
                return _emit_spans(request, await self.ledger.submit_async(request, counts), started_ns)

    def _after_write[T](self, result: T, connection: Any) -> T:
        """Report a finished call to an eager sandbox, if there is one, and return the call's result."""
        if self._write_observer is not None and current_dry_run() is None:
            self._write_observer.after_write(connection)
        return result

    async def _after_write_async[T](self, result: T, connection: Any) -> T:
        if self._write_observer is not None and current_dry_run() is None:
            await self._write_observer.after_write_async(connection)
        return result

    def current_transaction(self) -> Any:
        """Return the connection whose transaction writes join by default. Only Django's application has one."""
        return None

    def _transaction_to_join(self) -> Any:
        """Return :meth:`current_transaction` for a write. Raises if the write could not follow the caller's commit."""
        return self.current_transaction()

    async def _call_in_thread[T](self, function: Callable[..., T], *args: Any) -> T:
        """Call a blocking function in a thread that can see :meth:`current_transaction`."""
        return await asyncio.to_thread(function, *args)

    def _path_of(self, connection: Any) -> str:
        """Return the label that records how a call was made: ``connection`` if in the caller's transaction."""
        return self._path if connection is None else "connection"
