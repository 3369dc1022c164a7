"""Protocols between the layers. ``redrive.runtime.runner`` assembles a worker from their implementations."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from redrive.domain.breaker import BreakerRules
from redrive.domain.delivery import Closed, Closing, Lease
from redrive.domain.outcome import Outcome
from redrive.domain.policy import OnUnknown, Policy
from redrive.domain.worker_report import WorkerReport

LIVE_US: Final = 120_000_000
"""A worker counts as live while it was seen within this many microseconds; it is seen with every heartbeat."""


class Withdrawn(Exception):
    """The worker has taken the lease back before anything started; nothing may start now."""


class LeaseGuard(Protocol):
    """What a handler asks about the lease it works under. Safe to use from any thread."""

    @property
    def on_unknown(self) -> OnUnknown | None:
        """The ``on_unknown`` rule of the policy that this delivery was granted, if an earlier attempt may have taken
        effect; else None.
        """
        return None

    def start(self) -> None:
        """Say that execution begins: from here on the attempt is charged whatever happens.

        Raises :class:`Withdrawn` when the worker, which is shutting down, has given the lease back uncharged.
        """
        ...

    def occupy(self, until: Awaitable[object]) -> None:
        """Keep the lease, and delay the outcome, until a timed-out thread completes ``until``."""
        ...

    def holds(self) -> bool:
        """Whether the lease is certainly still held; ask before anything that cannot be taken back."""
        ...


class Handler(Protocol):
    """What executes deliveries of one name."""

    @property
    def name(self) -> str:
        """The name that deliveries carry."""
        ...

    @property
    def envelope_versions(self) -> frozenset[int]:
        """The payload versions that this handler can decode; others are never claimed for it."""
        ...

    async def execute(self, lease: Lease, guard: LeaseGuard) -> Outcome | None:
        """Run one attempt. May raise: the worker turns that into ``retryable``/``handler_error``, or, if nothing had
        started, into a fault of our own, which is not charged.

        An outcome that says :attr:`Flag.CLOSED_IN_HANDLER` is recorded already: it was committed with the effect.
        None says that there is nothing to record: the lease was lost before anything started.
        """
        ...


@dataclass(frozen=True, slots=True)
class Reaped:
    """What one pass of the reaper did."""

    expired_leases: int = 0
    expired_ages: int = 0
    more: bool = False
    """The pass was full: there may be more."""
    lost: tuple[tuple[str, str], ...] = ()
    """The handler and destination of each attempt whose lease had expired."""


class Grant(NamedTuple):
    """What a handler's new work is granted, and which envelope version is written for it."""

    handler: str
    envelope_version: int
    policy: Policy


class Extended(NamedTuple):
    """The leases that could not be extended, by their seqs. All others were."""

    lost: set[int]
    """No longer held."""
    untouched: frozenset[int] = frozenset()
    """Held, and not extended: somebody else's transaction was at them."""


class Claimed(NamedTuple):
    """What one claim brought, and what it learned on the way. Times are ledger microseconds."""

    leases: list[Lease]
    dwells: list[int]
    """For each lease, how long it had been due."""
    look_at: int | None = None
    """The earliest time at which more can be claimed: a delivery falls due, or its gate opens. None: time alone brings
    nothing."""
    more: bool = False
    """The look was cut short: ask again at once, whatever it brought."""
    probes: frozenset[int] = frozenset()
    """Of the leases, the seqs that try a destination whose breaker is half-open."""
    solo: bool = False
    """Something is due that must be attempted alone, in a process of its own."""
    closed: bool = False
    """Something is due that a gate keeps back: it is no reason to ask again before ``look_at``."""
    full: bool = False
    """A limit on concurrency was in the way: something may be had as soon as an attempt has ended."""
    lock_wait_us: int = 0
    """How long the claim waited for gates that other claims held."""


class Wants(NamedTuple):
    """How many leases a claim asks for: first attempts, retries, redrives. What one lane has not, another gets."""

    fresh: int
    retry: int = 0
    redrive: int = 0


Granted = Callable[[Sequence[Lease]], None]
"""Called with a claim's leases as soon as the ledger grants them, in any thread, so that they are extended even while
the event loop is busy. If the claim then raises, forget them."""


def unheard(leases: Sequence[Lease]) -> None:
    """Does nothing: for callers that only need the claim's result."""


def at_once(now: int) -> int:
    """The default of ``lost_by``: a lease that has run out always proves that its worker is lost."""
    return now


class WorkLedger(Protocol):
    """What a worker asks of a ledger. What a method writes is committed when it returns."""

    async def register_worker(
        self,
        name: str,
        routes: Iterable[tuple[str, int]],
        grants: Sequence[Grant] = (),
        slots: int = 0,
        app_version: str | None = None,
    ) -> int:
        """A new worker's number, for its leases. ``grants`` are kept where SQL alone can enqueue.

        ``slots`` is how many attempts it makes at once; 0: it does not say. ``app_version`` is the application's own.
        """
        ...

    async def retire_worker(self, worker: int) -> None:
        """The worker stopped; its unexpired leases stay and will expire."""
        ...

    async def claim(
        self,
        worker: int,
        routes: Sequence[tuple[str, int]],
        wants: Wants,
        lease_us: int,
        *,
        solo: bool = False,
        without: Sequence[tuple[str, str]] = (),
        granted: Granted = unheard,
    ) -> Claimed:
        """Charge and lease due deliveries of these (handler, envelope version) routes: fairly between tenants and their
        flows, and within every limit.

        Permits are taken in the same statement. ``solo`` asks for what must be attempted alone, and for nothing else.
        Nothing is taken for a (handler, destination) that is named in ``without``.
        """
        ...

    async def report(self, worker: int, report: WorkerReport, rules: BreakerRules) -> frozenset[str]:
        """Add a worker's figures, and let breakers judge them; returns the destinations whose breaker is not closed."""
        ...

    async def leftover(self, worker: int) -> list[Lease]:
        """What claims brought whose wait was cancelled; waits for one that is still on its way. Each is given once."""
        ...

    async def close_attempts(self, worker: int, closings: Sequence[Closing]) -> list[Closed]:
        """Record outcomes, one result per closing, in order; what is answered ``later`` is to be said again."""
        ...

    async def extend(self, worker: int, leases: Sequence[tuple[int, int]], lease_us: int) -> set[int]:
        """Extend (seq, fence) leases; returns the seqs that are no longer held."""
        ...

    async def reap(
        self,
        limit: int,
        u: Sequence[float],
        routes: Iterable[tuple[str, int]],
        lost_by: Callable[[int], int] = at_once,
    ) -> Reaped:
        """End lost workers' leases as ``unknown``/``worker_lost`` and waiting work past its age budget.

        ``lost_by(now)`` is asked inside the transaction, in any thread, with its ledger time. If it returns ``now``,
        every lease that has run out is a lost worker's. If it returns an earlier time, only those are that had run out
        when some worker was last at the ledger by then.
        """
        ...

    async def overdue(self) -> bool:
        """Whether any lease or age budget has run out."""
        ...

    async def next_due(self, routes: Sequence[tuple[str, int]], after: int = -1) -> int | None:
        """When the next waiting delivery of these routes is due, of those due later than ``after``, in ledger
        microseconds; None if none.
        """
        ...

    async def outstanding(self, routes: Sequence[tuple[str, int]]) -> bool:
        """Whether anything of these routes is leased, or waits without being held."""
        ...

    def stamp(self) -> int:
        """A number that changes when another process commits; cheap enough to read every few milliseconds."""
        ...

    def estimate(self) -> int:
        """Ledger time as far as this process can tell without asking."""
        ...

    async def now(self) -> int:
        """Ledger time, in microseconds UTC."""
        ...

    async def policy(self, version: int) -> Policy:
        """The frozen policy behind a version."""
        ...


class Mechanism(Protocol):
    """What hands due work to a worker. The ledger stays the authority: each lease was won in it."""

    def hint(self) -> None:
        """There may be work: look now."""
        ...

    async def receive(
        self,
        worker: int,
        routes: Sequence[tuple[str, int]],
        wants: Wants,
        lease_us: int,
        *,
        solo: bool = False,
        without: Sequence[tuple[str, str]] = (),
        granted: Granted = unheard,
    ) -> Claimed:
        """As many leases as are wanted at most, charged and durable. See :meth:`WorkLedger.claim`."""
        ...

    async def wait(self, routes: Sequence[tuple[str, int]], timeout_s: float) -> None:
        """Return when there may be work for ``routes``, or after ``timeout_s`` seconds."""
        ...
