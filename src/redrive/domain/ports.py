"""Protocols between the layers. ``redrive.runtime.runner`` assembles a worker from their implementations."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from redrive.domain.breaker import BreakerRules
from redrive.domain.delivery import AttemptCompletion, CompletionStatus, Lease, LeaseKey, ReapedAttempt
from redrive.domain.outcome import Outcome
from redrive.domain.policy import OnUnknown, ResolvedPolicy
from redrive.domain.worker_report import WorkerReport
from redrive.errors import LedgerCorrupt

ISOLATED_SUFFIX: Final = "_solo"
"""The end of the name under which an isolated process registers as a worker."""
LIVE_US: Final = 120_000_000
"""A worker is considered live for this many microseconds after its last heartbeat."""
MAX_HEARTBEAT_INTERVAL_S: Final = 30.0
"""Maximum seconds between heartbeats, which keeps a worker with long leases well within ``LIVE_US``."""


def heartbeat_interval_s(lease_s: float) -> float:
    """Return the seconds between the heartbeats that extend leases of this duration."""
    return min(lease_s / 3, MAX_HEARTBEAT_INTERVAL_S)


class Withdrawn(Exception):
    """The worker returned the lease before execution started, so the attempt must not start."""


class Unregistered(Exception):
    """A failover or a restore has lost the worker's registration, and with it the worker's leases."""


class RowRejected(LedgerCorrupt):
    """A write violates a constraint or refers to a missing record, so retrying that row cannot succeed."""


class WorkerId(int):
    """A worker's number, with its unique name. After a failover, the ledger can give the number to another worker."""

    name: str

    @classmethod
    def of(cls, number: int, name: str) -> WorkerId:
        """Attach a worker's name to its number."""
        worker = cls(number)
        worker.name = name
        return worker


class LeaseGuard(Protocol):
    """A handler's thread-safe interface to its lease."""

    @property
    def on_unknown(self) -> OnUnknown | None:
        """The policy's ``on_unknown`` rule if an earlier attempt may have taken effect, otherwise None."""
        return None

    @property
    def worker_name(self) -> str | None:
        """The name of the worker that holds the lease, if known."""
        return None

    @property
    def is_stopping(self) -> bool:
        """Whether the worker is shutting down."""
        return False

    def start(self) -> None:
        """Mark the start of execution. From this point the attempt counts against the retry budget.

        Raises :class:`Withdrawn` if the worker is shutting down and has already returned the lease.
        """
        ...

    def occupy(self, until: Awaitable[object]) -> None:
        """Keep the lease while a timed-out handler's thread is still running, and record the outcome afterwards.

        ``until`` completes when the thread finishes.
        """
        ...

    def note_progress(self) -> None:
        """Note that the handler has reported progress, and so is not hung."""
        return

    def holds(self) -> bool:
        """Return whether the lease is definitely still held. Check before any irreversible action."""
        ...


class Handler(Protocol):
    """Executes the deliveries enqueued under one handler name."""

    @property
    def name(self) -> str:
        """The handler name stored on deliveries."""
        ...

    @property
    def envelope_versions(self) -> frozenset[int]:
        """The payload versions that this handler can decode; others are never claimed for it."""
        ...

    async def execute(self, lease: Lease, guard: LeaseGuard) -> Outcome | None:
        """Run one attempt and return its outcome, or None if the lease was lost before it started.

        An outcome with :attr:`Flag.CLOSED_IN_HANDLER` was already committed in the handler's transaction. The worker
        records an exception as ``retryable``/``handler_error`` or, if execution had not started, as a local fault that
        uses no attempt.
        """
        ...


@dataclass(frozen=True, slots=True)
class ReapResult:
    """The result of one pass of the reaper, which handles expired leases and deliveries."""

    expired_leases: int = 0
    expired_ages: int = 0
    more: bool = False
    """Whether the pass reached its batch limit, so more may remain."""
    lost: tuple[tuple[str, str], ...] = ()
    """The handler and destination of each attempt whose worker was lost."""
    interrupted: tuple[tuple[str, str], ...] = ()
    """The handler and destination of each attempt that a graceful shutdown left unfinished."""
    attempts: tuple[ReapedAttempt, ...] = ()
    """The lost and interrupted attempts, for the log."""


class HandlerDefaults(NamedTuple):
    """The settings of a handler that other processes read from the ledger."""

    handler: str
    envelope_version: int
    policy: ResolvedPolicy
    idempotent: bool = False
    on_failure: str | None = None
    pool: str | None = None
    priority: int = 2
    is_sensitive: bool = False
    expires_us: int | None = None


class RenewalResult(NamedTuple):
    """The result of renewing leases: the sequence numbers of the deliveries whose leases were not renewed."""

    lost: set[int]
    """Leases that the worker no longer holds."""
    untouched: frozenset[int] = frozenset()
    """Leases that are still held but were locked by another transaction."""


class ClaimResult(NamedTuple):
    """The leases granted by a claim, with hints on when to claim again. Times are ledger microseconds."""

    leases: list[Lease]
    dwells: list[int]
    """The queue wait time of each leased delivery."""
    look_at: int | None = None
    """The earliest time at which a delivery becomes due or unthrottled, or None if there is no such time."""
    more: bool = False
    """Whether the scan stopped early. If so, claim again immediately."""
    probes: frozenset[int] = frozenset()
    """Sequence numbers of the leases that probe a half-open circuit breaker."""
    solo: bool = False
    """Whether a due delivery must run in an isolated process."""
    closed: bool = False
    """Whether due deliveries are throttled. They cannot be claimed before ``look_at``."""
    full: bool = False
    """Whether a concurrency limit was reached. More may be claimable as soon as an attempt finishes."""
    lock_wait_us: int = 0
    """Time spent waiting for limit rows locked by other claims."""
    overtaken: bool = False
    """Whether the claim was empty because another worker, which keeps up with the traffic, claimed first."""
    parked: bool = False
    """Whether all throttled deliveries are parked. ``next_due`` then omits them until they may be able to start."""
    limited: frozenset[int] = frozenset()
    """Sequence numbers of the leases whose end may free a concurrency permit for parked deliveries."""
    unpark_at: int | None = None
    """The earliest time at which a limit may allow parked deliveries to start."""
    refused: bool = False
    """Whether a prefetching claim changed nothing, because it would have included work that must not wait."""
    recovered: bool = False
    """Whether these are the leases of an earlier claim, whose response was lost."""

    @property
    def needs_recheck(self) -> bool:
        """Whether there are throttled deliveries whose release only another claim would notice."""
        return self.closed and not self.parked


class LaneDemand(NamedTuple):
    """How many first attempts, retries and replays a worker wants to lease.

    Quota that one of the three does not use goes to the others.
    """

    fresh: int
    retry: int = 0
    redrive: int = 0


class Prefetch(NamedTuple):
    """Marks a claim whose deliveries may have to wait for a slot."""

    webhook_room: int | None = None
    """The number of webhooks that can start at once in slots of their own, or None if they share those of jobs."""


Granted = Callable[[Sequence[Lease]], None]
"""Callback, run in any thread, that receives leases as soon as they are granted, so that they can be extended while the
event loop is busy. If the claim then raises, discard them.
"""


def ignore_grant(leases: Sequence[Lease]) -> None:
    """Do nothing. This is the default for the callback that is notified when a worker is granted leases."""


def no_grace_period(now: int) -> int:
    """Return ``now``, so that a worker is considered lost as soon as its lease expires, with no grace period.

    This is the default for the ``lost_by`` callback.
    """
    return now


class NextDue(NamedTuple):
    """The arguments and result of :meth:`WorkLedger.next_due`."""

    routes: Sequence[tuple[str, int]]
    after: int
    due_at: int | None


class WorkLedger(Protocol):
    """The ledger operations used by a worker. Each method commits before it returns."""

    async def register_worker(
        self,
        name: str,
        routes: Iterable[tuple[str, int]],
        grants: Sequence[HandlerDefaults] = (),
        slots: int = 0,
        app_version: str | None = None,
        webhook_slots: int = 0,
        pools: Sequence[str] | None = None,
    ) -> int:
        """Register a worker and return its :class:`WorkerId`. Registering a name again returns the same ID.

        ``grants`` describe the handlers to other processes. ``slots`` is the worker's concurrency, or 0 if
        unspecified. ``app_version`` is the application's version. ``webhook_slots`` is the additional concurrency
        for webhooks. ``pools`` are the pools that it runs: all if empty, and the default pool if None.
        """
        ...

    async def retire_worker(self, worker: int) -> None:
        """Mark a worker as stopped. Its remaining leases expire normally."""
        ...

    async def claim(
        self,
        worker: int,
        routes: Sequence[tuple[str, int]],
        wants: LaneDemand,
        lease_us: int,
        *,
        solo: bool = False,
        without: Sequence[tuple[str, str]] = (),
        granted: Granted = ignore_grant,
        prefetch: Prefetch | None = None,
    ) -> ClaimResult:
        """Lease due deliveries that match a (handler, payload version) in ``routes``, counting an attempt for each.

        Selection is fair across tenants and flows, and limits are applied in the same statement. ``solo`` selects only
        deliveries that need an isolated process. ``without`` excludes (handler, destination) pairs. The pair
        (``HANDLER/tenant``, tenant) excludes all of a tenant's deliveries for that handler.

        With ``prefetch``, the claim is ``refused`` unless all of its deliveries may be prefetched. A refused claim
        leases nothing, and does not advance the round robin.

        Raises:
            Unregistered: The worker must register again. Nothing was claimed.
        """
        ...

    async def report(self, worker: int, report: WorkerReport, rules: BreakerRules) -> frozenset[str]:
        """Record worker statistics, update circuit breakers, and return destinations whose breaker is not closed."""
        ...

    async def leftover(self, worker: int) -> list[Lease]:
        """Return the leases that the worker was granted but never received because :meth:`claim` was cancelled.

        Each lease is returned only once. Waits for any cancelled claim that is still in progress.
        """
        ...

    async def close_attempts(self, worker: int, closings: Sequence[AttemptCompletion]) -> list[CompletionStatus]:
        """Record outcomes and return one result for each, in order. Resubmit those with the result ``later``."""
        ...

    async def extend(
        self, worker: int, leases: Sequence[tuple[int, int]] | Sequence[LeaseKey], lease_us: int
    ) -> set[int]:
        """Renew a worker's leases, and return the sequence numbers of the deliveries that it no longer holds.

        Each lease is a :func:`~redrive.domain.delivery.lease_key`. Without its third item, any start time matches.

        Raises:
            Unregistered: The worker must register again. It holds none of the leases.
        """
        ...

    async def reap(
        self,
        limit: int,
        u: Sequence[float],
        routes: Iterable[tuple[str, int]],
        lost_by: Callable[[int], int] = no_grace_period,
    ) -> ReapResult:
        """Record expired leases as unknown outcomes, and dead-letter deliveries past their maximum age.

        ``lost_by(now)`` is called in the transaction, from any thread, with the ledger time. If it returns ``now``, all
        expired leases are reaped. If it returns an earlier time, a lease is reaped only if it had expired by the last
        worker activity up to that time.
        """
        ...

    async def overdue(self) -> bool:
        """Return whether any lease has expired or any delivery has passed its maximum age."""
        ...

    async def next_due(self, routes: Sequence[tuple[str, int]], after: int = -1) -> int | None:
        """Return when the next delivery is due for any (handler, payload version) in ``routes``, or None.

        Only times later than ``after`` count. Times are microseconds on the ledger's clock.
        """
        ...

    async def outstanding(self, routes: Sequence[tuple[str, int]]) -> bool:
        """Return whether any (handler, payload version) in ``routes`` has a running or waiting delivery.

        Deliveries on hold do not count.
        """
        ...

    def stamp(self) -> int:
        """Return a number that changes when another process commits. Cheap enough to poll every few milliseconds."""
        ...

    def stamp_valid_s(self) -> float:
        """Return the seconds for which :meth:`stamp` cannot change without a wake-up of the ledger's subscribers."""
        ...

    def watch_due(self, known: NextDue, on_change: Callable[[], None]) -> AbstractContextManager[bool]:
        """Poll :meth:`next_due` in the caller's place during the block. Yield False if the ledger cannot.

        ``on_change`` is called, from any thread, when ``known`` may be out of date or the polling has stopped.
        """
        ...

    def estimate(self) -> int:
        """Estimate the ledger's time without querying the database."""
        ...

    async def now(self) -> int:
        """Return the ledger's time in Unix microseconds."""
        ...

    async def policy(self, version: int) -> ResolvedPolicy:
        """Return the stored retry policy with this version."""
        ...


TICKET: Final = "redrive"
"""The body of every ticket."""


class NotATicket(Exception):
    """The ticket queue holds some other message, which was left in the queue."""


class TicketQueue(Protocol):
    """A broker's queue of tickets, each of which wakes one worker. Tickets may be lost or duplicated."""

    depth_lags: bool
    """Whether :meth:`depth` can be a minute out of date."""

    async def send(self, count: int) -> None:
        """Add ``count`` tickets."""
        ...

    async def take(self, timeout_s: int) -> bool:
        """Remove one ticket, waiting up to ``timeout_s`` seconds for it. Return whether there was one.

        Raises:
            NotATicket: The next message has another body.
        """
        ...

    async def depth(self) -> int:
        """Return the number of waiting tickets."""
        ...

    async def close(self) -> None:
        """Close the connection."""
        ...
