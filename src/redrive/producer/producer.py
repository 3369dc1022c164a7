"""``Producer``: accepts jobs and events on one ledger, in a transaction of its own or in the caller's."""

from __future__ import annotations

import contextlib
import copy
import os
import socket
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final, Self, TypeVar

from redrive import tracing
from redrive.domain.identity import Key, Unique
from redrive.domain.policy import Policy
from redrive.domain.values import check_label, check_slug
from redrive.errors import ConfigError, RedriveError
from redrive.ledger import opening
from redrive.ledger.base import Accept, Ledger, Order, Publish
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.sqlite.clock import wall_us
from redrive.process import fork
from redrive.process.threads import call_within
from redrive.producer.job_spec import JobSpec, prepare
from redrive.producer.rejections import Rejections
from redrive.producer.results import Job, Publication, jobs_of, publications_of

if TYPE_CHECKING:
    from redrive.domain.delivery import NewDelivery
    from redrive.domain.policy import Policy
    from redrive.ledger.records import DeliveryView
    from redrive.webhooks.publish import Event
    from redrive.worker.jobs import JobHandler

T = TypeVar("T")
MIB: Final = 1024 * 1024
MOMENT_S: Final = 0.5


def _webhooks() -> ModuleType:
    """Import the publishing code on first use: it is large, and programs that only enqueue never need it. No fork may
    happen during the import.
    """
    with fork.GATE:
        from redrive.webhooks import publish
    return publish


def _traced(order: Order[T], results: T, begun_ns: int) -> T:
    """The ledger's answers, unchanged, with a span for each delivery that is new."""
    if tracing.active is not None:
        answers: Any = results
        if isinstance(order, Accept):
            made = [(item.handler, one) for item, one in zip(order.items, answers, strict=True)]
        else:
            events = order.events if isinstance(order, Publish) else ()
            made = [
                (event.event_type, one) for event, all_ in zip(events, answers, strict=True) for one in all_.deliveries
            ]
        tracing.active.accepted(made, begun_ns)
    return results


def _process_name() -> str:
    return f"{socket.gethostname()}:{os.getpid()}"


class Producer:
    """Enqueues and publishes. The ledger is opened by the first use.

    ``handlers`` are those of this application, by name: they say which policy and envelope version a job is given.
    The other arguments are those of :class:`~redrive.app.Redrive`.
    """

    def __init__(
        self,
        ledger: str,
        *,
        environment: str,
        handlers: Mapping[str, JobHandler],
        max_payload_bytes: int,
        producer: str | None,
        path: str,
        clock: Callable[[], int] | None,
    ) -> None:
        check_slug(environment, "environment")
        if isinstance(max_payload_bytes, bool) or not 1 <= max_payload_bytes <= 256 * MIB:
            raise ConfigError("max_payload_bytes must be 1 byte to 256 MiB", param="max_payload_bytes")
        if producer is not None:
            check_label(producer, "producer")
        self.url = ledger
        self.environment = environment
        self.max_payload_bytes = max_payload_bytes
        self.path = check_slug(path, "path")
        self._process_name = _process_name()
        self.producer = producer or self._process_name
        self.rejections = Rejections()
        self._known_handlers = handlers
        self._clock = clock
        self._ledger: Ledger | None = None
        self._close_within_s: float | None = None
        self._opening = threading.Lock()
        self._fan_out: Any = None
        fork.in_child(self, type(self)._begin_anew)

    def _begin_anew(self) -> None:
        """Start afresh in a forked child. The parent keeps its own counts of refused calls."""
        self._opening = threading.Lock()
        self.rejections = Rejections()
        opening.begin_anew(self.place)
        if self.producer == self._process_name:
            self.producer = self._process_name = _process_name()

    def on_record(self, path: str, producer: str) -> Self:
        """A copy that shares this opened ledger and records its work under another path and producer. Close the
        original, not the copy.
        """
        _ = self.ledger
        other = copy.copy(self)
        other.path, other.producer = check_slug(path, "path"), check_label(producer, "producer")
        return other

    # Opening and closing.

    @property
    def url(self) -> str:
        """The ledger's URL, as it was given."""
        return self._url

    @url.setter
    def url(self, url: str) -> None:
        self._url = url
        self._place, self._in_use = opening.located(url), False

    @property
    def place(self) -> str:
        """The URL with a relative file by its full path, which stays the same until :meth:`close`.

        Before its first use it is the file in the current folder. For a daemon, which has gone to ``/`` where none is,
        it is the one where the application was made, or used it last.
        """
        return self._place if self._in_use else opening.found(self._url, self._place)

    def init(self) -> list[str]:
        """Create the ledger, or bring it to this release's schema; returns the names of the steps applied.

        A relative file is made in the current folder.
        """
        self.close()
        place = opening.located(self._url)
        steps = opening.create(place, self.environment, self._clock)
        self._place, self._in_use = place, True
        return [step.label for step in steps]

    @property
    def ledger(self) -> Ledger:
        """The opened ledger. Raises a :class:`~redrive.errors.LedgerError` that says what is wrong with it."""
        fork.check()
        ledger = self._ledger
        if ledger is None:
            # Two threads' first calls must not open two, nor a fork cut through the imports of one.
            with fork.GATE, self._opening:
                ledger = self._ledger
                if ledger is None:
                    place = self.place
                    ledger = self._ledger = opening.open_ledger(place, self.environment, self._clock)
                    self._place, self._in_use = place, True
        return ledger

    def close(self) -> None:
        """Finish queued writes and close the ledger. The object can be used again afterwards."""
        if self.rejections:
            # Refused before the ledger was needed: it is opened now, if it can be, to count them.
            with contextlib.suppress(RedriveError):
                _ = self.ledger
        self._in_use = False
        if self._ledger is not None:
            ledger, self._ledger = self._ledger, None
            try:
                # What cannot be counted now is kept: it must not hide the error that a ``with`` block ends with.
                with contextlib.suppress(RedriveError):
                    if self.rejections:
                        with self.rejections.handed_over() as counts:
                            ledger.take(Accept(self.path, self.producer, ()), counts)
            finally:
                call_within(self._close_within_s, ledger.close)
                self._close_within_s = None

    def hurry(self) -> None:
        """The ledger does not answer: let :meth:`close` wait half a second at most, and leave the rest to a thread."""
        self._close_within_s = MOMENT_S

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

    # Enqueue.

    def enqueue(
        self,
        handler: str,
        payload: Any = None,
        *,
        key: Key | Unique,
        tenant: str = "default",
        scope: str | None = None,
        destination: str = "",
        delay: float | timedelta | str | None = None,
        at: datetime | None = None,
        priority: int = 2,
        policy: Policy | None = None,
        connection: Any = None,
        allow_unknown: bool = False,
    ) -> Job:
        """Accept one job; when this returns it is durable. See :class:`JobSpec` for the arguments.

        With ``connection`` it happens inside the caller's own transaction on the ledger's database, and is rolled back
        with it. The same key with the same payload returns the first delivery; with another payload it raises
        :class:`~redrive.errors.Conflict`; over a ceiling, :class:`~redrive.errors.TooMuchWaiting`. An unknown handler
        is an error unless ``allow_unknown``, which needs a ``policy``.
        """
        spec = JobSpec(handler, payload, key, tenant, scope, destination, delay, at, priority, policy)
        return self.enqueue_many([spec], connection=connection, allow_unknown=allow_unknown)[0]

    def enqueue_many(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]:
        """Accept jobs in one transaction: all of them, or, on any error or conflict, none."""
        order = self._job_order(specs, allow_unknown, connection)
        return jobs_of(order.items, self._take(order, connection))

    async def enqueue_async(self, handler: str, payload: Any = None, **arguments: Any) -> Job:
        """As :meth:`enqueue`, without blocking the event loop; ``connection`` may be an async SQLAlchemy one."""
        connection = arguments.pop("connection", None)
        allow_unknown = arguments.pop("allow_unknown", False)
        spec = JobSpec(handler, payload, **arguments)
        return (await self.enqueue_many_async([spec], connection=connection, allow_unknown=allow_unknown))[0]

    async def enqueue_many_async(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]:
        """As :meth:`enqueue_many`, without blocking the event loop."""
        order = self._job_order(specs, allow_unknown, connection)
        return jobs_of(order.items, await self._take_async(order, connection))

    def _job_order(self, specs: Iterable[JobSpec], allow_unknown: bool, connection: Any) -> Accept:
        clock, limit, known = self._clock or wall_us, self.max_payload_bytes, self._known_handlers
        items = self.rejections.count_error(
            lambda: [prepare(spec, known.get(spec.handler), allow_unknown, limit, clock) for spec in specs]
        )
        return Accept(self._path_of(connection), self.producer, items)

    def accept(self, items: Sequence[NewDelivery]) -> list[Job]:
        """As :meth:`enqueue_many`, of jobs that the engine has prepared: no ceiling keeps them out."""
        return jobs_of(items, self._take(Accept(ENGINES_PATH, self.producer, items), None))

    # Publish.

    def publish(
        self,
        event_type: str,
        payload: Any,
        *,
        event_id: Key | Unique,
        tenant: str = "default",
        scope: str | None = None,
        content_type: str = "application/json",
        occurred_at: datetime | None = None,
        connection: Any = None,
    ) -> Publication:
        """Accept an event and one delivery for each of the tenant's destinations that subscribes to its type.

        ``payload`` bytes are stored once and sent byte for byte. Publishing the same ``event_id`` again returns the
        first; with another type or payload it raises :class:`~redrive.errors.Conflict`. ``connection`` as in
        :meth:`enqueue`.
        """
        event = _webhooks().Event(event_type, payload, event_id, tenant, scope, content_type, occurred_at)
        return self.publish_many([event], connection=connection)[0]

    def publish_many(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]:
        """Accept events in one transaction: all of them, or, on any error or conflict, none."""
        order = self._event_order(events, connection)
        return publications_of(order.events, self._take(order, connection))

    def tell(self, event_type: str, payload: Any, event_id: Any, tenant: str) -> Publication:
        """Publish one of redrive's own events. Ceilings on waiting work do not apply."""
        event = _webhooks().Event(event_type, payload, tuple(event_id), tenant)
        order = replace(self._event_order([event], None), path=ENGINES_PATH)
        return publications_of(order.events, self._take(order, None))[0]

    async def publish_async(
        self, event_type: str, payload: Any, *, connection: Any = None, **arguments: Any
    ) -> Publication:
        """As :meth:`publish`, without blocking the event loop."""
        event = _webhooks().Event(event_type, payload, **arguments)
        return (await self.publish_many_async([event], connection=connection))[0]

    async def publish_many_async(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]:
        """As :meth:`publish_many`, without blocking the event loop."""
        order = self._event_order(events, connection)
        return publications_of(order.events, await self._take_async(order, connection))

    def _event_order(self, events: Iterable[Event], connection: Any) -> Publish:
        publish = _webhooks()
        fan_out = self._fan_out = self._fan_out or publish.fanning_out(publish.FanOut())
        prepared = self.rejections.count_error(
            lambda: [publish.prepare(event, self.max_payload_bytes) for event in events]
        )
        return Publish(self._path_of(connection), self.producer, prepared, fan_out)

    def correction(self, view: DeliveryView, payload: Any, policy: Policy) -> Accept | Publish:
        """The order that does a dead delivery's work with another payload; an event is for its destination alone."""
        key = ("redrive", "corrected", view.id)
        if view.event_type is None:
            spec = JobSpec(view.handler, payload, key, view.tenant, view.scope, view.destination, policy=policy)
            jobs = self._job_order([spec], True, None)
            same = [item._replace(envelope_version=view.envelope_version) for item in jobs.items]
            return replace(jobs, path=ENGINES_PATH, items=same)
        event = _webhooks().Event(view.event_type, payload, key, view.tenant, view.scope, view.content_type)
        order = self._event_order([event], None)
        only = [each._replace(destination=view.destination) for each in order.events]
        return replace(order, path=ENGINES_PATH, events=only)

    # Both: hand it to the ledger.

    def _take(self, order: Order[T], connection: Any) -> T:
        begun = time.time_ns()
        if connection is not None:
            return _traced(order, self.rejections.count_refusal(self.ledger.take_in(connection, order)), begun)
        with self.rejections.handed_over() as counts:
            return _traced(order, self.ledger.take(order, counts), begun)

    async def _take_async(self, order: Order[T], connection: Any) -> T:
        begun = time.time_ns()
        if connection is not None:
            results = self.rejections.count_refusal(await self.ledger.take_in_async(connection, order))
            return _traced(order, results, begun)
        with self.rejections.handed_over() as counts:
            return _traced(order, await self.ledger.take_async(order, counts), begun)

    def _path_of(self, connection: Any) -> str:
        return self.path if connection is None else "connection"
