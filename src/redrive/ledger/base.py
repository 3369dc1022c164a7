"""The interface that the SQLite and PostgreSQL ledgers implement."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from redrive.domain.delivery import EnqueueResult, EventToInsert, LeaseKey, NewDelivery, PublishResult
from redrive.domain.ports import RenewalResult, WorkLedger
from redrive.ledger.turn_reviews import AdvanceResult, ReviewRequests
from redrive.ledger.tx import Operation, Tx

FanOutOf = Callable[[Tx, Sequence[EventToInsert]], Sequence[Sequence[NewDelivery]]]
"""Callback that returns each event's deliveries. Called in the transaction by ledgers that do not fan out in SQL."""


@dataclass(frozen=True, slots=True)
class WriteRequest[R]:
    """The work submitted by one enqueue or publish call.

    An order is atomic: if one item conflicts, only the conflict is recorded. ``path`` and ``producer`` identify the
    caller in the log of duplicates.
    """

    path: str
    producer: str
    is_ordered: bool = field(default=False, kw_only=True)
    """Whether any of the work has a lock or a sequence."""


@dataclass(frozen=True, slots=True)
class EnqueueRequest(WriteRequest[list[EnqueueResult]]):
    """A request to enqueue deliveries. Produces one result per item, in order."""

    items: Sequence[NewDelivery]


@dataclass(frozen=True, slots=True)
class MergingEnqueueRequest(EnqueueRequest):
    """A request in which at least one job may be merged into a pending job.

    A conflict or a full queue raises an exception instead of being reported in the results.
    """

    is_for_batch: bool = field(default=False, kw_only=True)
    """Whether the jobs become members of a batch. Any other request must survive the cancellation of batches."""


@dataclass(frozen=True, slots=True)
class PublishRequest(WriteRequest[list[PublishResult]]):
    """A request to publish events, with one result per event.

    An event's destinations are chosen when it is first published and do not change afterwards.
    """

    events: Sequence[EventToInsert]
    fan_out: FanOutOf
    is_unresolved: bool = field(default=False, kw_only=True)
    """Whether the events' destinations are unchecked names or IDs. The ledger raises ``NotFound`` for unknown ones."""


class BatchToInsert(NamedTuple):
    """The properties of a batch to create."""

    tenant: str
    key_text: str | None
    digest: bytes
    callbacks: Mapping[str, EnqueueRequest]
    legacy_ids: Sequence[bytes] = ()
    """The other IDs under which an earlier release may have stored the batch."""


class BatchWriteResult(NamedTuple):
    """The result of a :class:`BatchRequest`. If any member has a conflict or a refusal, nothing was stored."""

    is_new: bool
    number: int
    added_count: int
    results: list[EnqueueResult]
    """One for each job, or none if the batch to create already existed."""


@dataclass(frozen=True, slots=True)
class BatchRequest(WriteRequest[BatchWriteResult | None]):
    """A request to create a batch, or without ``new_batch`` to extend one, in one statement. Only for PostgreSQL.

    The result is None, with nothing stored, if the caller must write the batch step by step.
    """

    batch_id: bytes
    members: EnqueueRequest
    new_batch: BatchToInsert | None


class Ledger(WorkLedger, Protocol):
    """A ledger connection, safe to use from any thread or event loop. Each write is one durable transaction."""

    environment: str
    turn_reviews: ReviewRequests
    has_legacy_ids: bool
    """Whether the ledger was upgraded from a release that gave each spelling of a key its own ID."""

    @property
    def where(self) -> str:
        """The ledger's location for display, without the password."""
        ...

    def close(self) -> None:
        """Finish queued writes and close every connection."""
        ...

    def expire_connections(self, idle_s: float) -> None:
        """Close server connections that have been unused for ``idle_s`` seconds. They reopen on demand."""
        ...

    # Enqueueing. ``rejected`` counts earlier rejected calls by error code and is stored in the same write.

    def submit[R](self, order: WriteRequest[R], rejected: Mapping[str, int]) -> R:
        """Store an enqueue or publish request and block until it is durable."""
        ...

    async def submit_async[R](self, order: WriteRequest[R], rejected: Mapping[str, int]) -> R:
        """Store an enqueue or publish request like :meth:`submit`, without blocking the event loop."""
        ...

    def submit_parts(self, parts: Callable[[], Iterable[EnqueueRequest]]) -> dict[int, EnqueueResult] | None:
        """Store one large enqueue request atomically while its parts are still being prepared.

        Returns the duplicates by their index in the request, or None, with nothing stored, if the caller must use
        :meth:`submit` instead. A retry calls ``parts`` again.
        """
        ...

    def submit_in[R](self, connection: Any, order: WriteRequest[R]) -> R:
        """Store an enqueue or publish request in the caller's transaction, to commit or roll back with it.

        Raises :class:`~redrive.errors.InvalidInput` if the connection is async, has no transaction or points to another
        database.
        """
        ...

    async def submit_in_async[R](self, connection: Any, order: WriteRequest[R]) -> R:
        """Store an enqueue or publish request in the caller's async transaction. See :meth:`submit_in`."""
        ...

    def submit_own[R](self, tx: Tx, now: int, order: WriteRequest[R]) -> R:
        """Store an enqueue or publish request made by redrive itself, in an open transaction.

        If one item conflicts with an existing one, the whole request is rejected.
        """
        ...

    def accept_own(self, tx: Tx, now: int, items: Sequence[NewDelivery]) -> list[EnqueueResult]:
        """Enqueue internally generated deliveries independently of each other, ignoring queue depth limits."""
        ...

    # Transactions for the layers above: registry, operator decisions, reads.

    async def transact[T](self, operation: Operation[T], point: str = "operator") -> T:
        """Run ``operation(tx, now)`` in one durable write transaction."""
        ...

    def transact_sync[T](self, operation: Operation[T], point: str = "operator") -> T:
        """Run ``operation(tx, now)`` in one write transaction and block until it is durable."""
        ...

    def run_in[T](self, connection: Any, operation: Operation[T]) -> T:
        """Run ``operation(tx, now)`` inside the caller's own transaction. Raises as :meth:`submit_in`."""
        ...

    async def run_in_async[T](self, connection: Any, operation: Operation[T]) -> T:
        """Run ``operation(tx, now)`` in the caller's transaction on an async connection."""
        ...

    def read_sync[T](self, query: Callable[[Any], T]) -> T:
        """Run ``query(tx)`` on one consistent snapshot, without blocking or being blocked by writers."""
        ...

    def peek_sync[T](self, query: Callable[[Any], T]) -> T:
        """Run a cheap read-only ``query(tx)`` whose statements do not need a shared snapshot."""
        ...

    def lookup_sync[T](self, query: Callable[[Any], T], connection: Any = None) -> T:
        """Run a ``query(tx)`` of index lookups in one round trip each, optionally in the caller's transaction."""
        ...

    async def lookup[T](self, query: Callable[[Any], T]) -> T:
        """Run :meth:`lookup_sync`'s kind of query without blocking the event loop."""
        ...

    async def lookup_in_async[T](self, query: Callable[[Any], T], connection: Any) -> T:
        """Run :meth:`lookup_sync`'s kind of query in the caller's transaction on an async connection."""
        ...

    async def read[T](self, query: Callable[[Any], T]) -> T:
        """Run ``query(tx)`` on one consistent snapshot, without blocking the event loop."""
        ...

    def extend_sync(
        self, worker: int, leases: Sequence[tuple[int, int]] | Sequence[LeaseKey], lease_us: int
    ) -> RenewalResult:
        """Extend a worker's leases. This is the blocking form of ``extend``, for the heartbeat thread."""
        ...

    def subscribe(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Call ``listener``, from any thread, when there may be new work. Return a function that unsubscribes."""
        ...

    def announce(self) -> None:
        """Wake the workers, because a committed transaction has made deliveries claimable."""
        ...

    async def advance_turns(self, expedited: Collection[int] = ()) -> AdvanceResult:
        """Run ``lifecycle.turns.advance`` if any key needs a review, and announce the deliveries that it unblocks."""
        ...

    def check_structure(self) -> list[str]:
        """Run the database's own integrity checks and return the problems found."""
        ...

    def repair_clock[T](self, operation: Callable[[Tx, int, int], T]) -> T:
        """Run ``operation(tx, ledger_time, host_time)`` to correct a ledger clock that is ahead of the host's.

        If the operation sets ledger time back, this process continues from the host clock.

        Raises :class:`~redrive.errors.InvalidInput` if ledger time comes from a database server.
        """
        ...
