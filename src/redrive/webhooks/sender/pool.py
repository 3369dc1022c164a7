"""Keep-alive connection pools, one per endpoint, with a shared connection limit and timer.

Destinations on the same endpoint share its connections, but each has its own limit on requests in flight, so that one
that hangs cannot block the others. A request is *admitted* under that limit before it asks for a connection.

A *slot* reserves capacity for one connection, from before it is opened until it is closed. Slots are limited per
endpoint, in proportion to its active destinations, and in total. Waiters are served in FIFO order within an endpoint,
and the endpoint with the fewest slots goes first.

Some receivers close the connection after each response without announcing it, which loses any request written at that
moment. The first connection to an endpoint is therefore a *trial*: no other is reused until it has served a second
request. The others are watched for closure, and waiters wait briefly for the trial. After a peer closes soon after a
response, reuse stays off until one of its connections remains open.

A connection that has been idle for too long to reuse is *retired*: it carries no more requests, but stays open to show
how long the receiver keeps idle connections.
"""

import asyncio
import sys
from collections import OrderedDict, defaultdict
from collections.abc import Hashable
from dataclasses import dataclass, field
from itertools import chain, islice, takewhile
from typing import Final

from redrive.webhooks.sender.idle_timeouts import MARGIN_S, IdleTimeouts
from redrive.webhooks.sender.protocol import NEVER, SenderConnection
from redrive.webhooks.sender.request import HttpEndpoint
from redrive.webhooks.sender.tcp_keepalive import PROBE_AFTER_S

DEADLINE_CHECK_INTERVAL_S: Final = 0.02
"""Seconds between checks while deadlines are near. One scan of the connections is cheaper than a timer per request."""

EARLY_CLOSE_S: Final = 1.0
"""A peer that closes within this many seconds of a response is assumed not to support keep-alive."""
KEEP_ALIVE_TRIAL_S: Final = 0.1
"""Maximum seconds that a request waits for the keep-alive trial before a new connection is opened."""
MAX_CLOSERS: Final = 10_000
"""Maximum number of endpoints remembered as not supporting keep-alive."""
WATCH_S: Final = MARGIN_S + 1.0
"""Seconds for which an unused connection is first observed. It may block a receiver that serves one at a time."""
LONG_WATCH_S: Final = 20.0
"""Seconds between further checks of a retired connection."""
MAX_IDLE: Final = 4000
"""Maximum number of idle connections in all pools."""


class Slot:
    """Permission to open one connection."""

    __slots__ = ()


SLOT: Final = Slot()
_Queue = OrderedDict[SenderConnection, None]
_Waiter = asyncio.Future[SenderConnection | Slot | None]


@dataclass(slots=True, eq=False)
class EndpointPool:
    """The connections of one endpoint. ``idle`` is a stack, so the most recently used is reused first."""

    endpoint: HttpEndpoint
    admitted: dict[Hashable, int] = field(default_factory=dict)
    """The number of requests in flight, by destination. Several destinations can share an endpoint."""
    queued: dict[Hashable, OrderedDict[_Waiter, None]] = field(default_factory=dict)
    """Requests that wait because their destination is at its limit, oldest first."""
    idle: list[SenderConnection] = field(default_factory=list)
    slots_in_use: int = 0
    """The number of connections that are open or being opened."""
    waiters: OrderedDict[_Waiter, bool] = field(default_factory=OrderedDict)
    """Admitted requests that wait for a connection, each with whether it needs a new one."""
    watched: list[SenderConnection] = field(default_factory=list)
    """Open connections that are not reused until the server is known to support keep-alive."""
    retired: list[SenderConnection] = field(default_factory=list)
    """Open connections that are never reused."""
    has_responded_since_retirement: bool = False
    keeps_alive: bool = False
    """Whether keep-alive is known to work, because a connection has served a second request."""
    trial: SenderConnection | None = None
    """The one connection that is reused to test keep-alive."""


class Pools:
    """All pools of one sender, and the timer that expires requests and idle connections."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        *,
        max_connections: int,
        max_per_endpoint: int,
        idle_s: float,
        max_age_s: float,
        long_idle_s: float = 0.0,
        file_limit: int = sys.maxsize,
    ) -> None:
        self.loop = loop
        self.slots_in_use = 0
        """The number of connections that are open or being opened, in all pools."""
        self._max_connections = max_connections
        self._max_per_endpoint = max_per_endpoint
        self._idle_s = idle_s
        self._long_idle_s = max(idle_s, long_idle_s)
        self._max_age_s = max_age_s
        self._file_limit = file_limit
        self._idle_timeouts = IdleTimeouts()
        self._pools: dict[HttpEndpoint, EndpointPool] = {}
        self._waiting: OrderedDict[EndpointPool, None] = OrderedDict()
        """The pools in which a request waits for a connection."""
        self._deadlines: dict[_Waiter, float] = {}
        self._open_connections: set[SenderConnection] = set()
        self._near_file_limit: set[SenderConnection] = set()
        self._busy: set[SenderConnection] = set()
        self._observed: _Queue = OrderedDict()
        """The watched and newly retired connections of all pools, oldest first."""
        self._by_lifetime: defaultdict[float, _Queue] = defaultdict(OrderedDict)
        """The other unused connections, by the seconds for which they are kept. Each queue expires in order."""
        self._unused: dict[SenderConnection, _Queue] = {}
        """The queue of each unused connection."""
        self._no_keep_alive: OrderedDict[HttpEndpoint, None] = OrderedDict()
        """Endpoints that closed a connection soon after a response, oldest first."""
        self._clock: asyncio.TimerHandle | None = None
        """The timer for the next deadline check."""
        self._next_check_at = NEVER
        self._closing: asyncio.Future[None] | None = None
        """Set by :meth:`close`, and resolved when the last connection has closed."""

    # -- admission -------------------------------------------------------------------------------

    def admit(self, pool: EndpointPool, destination: Hashable) -> bool:
        """Admit a request unless its destination is at the limit. An admitted request must call :meth:`leave`."""
        in_flight = pool.admitted.get(destination, 0)
        if in_flight >= self._max_per_endpoint:
            return False
        pool.admitted[destination] = in_flight + 1
        return True

    async def wait_for_admission(self, pool: EndpointPool, destination: Hashable, *, until: float) -> bool:
        """Wait in FIFO order to be admitted. Return False if that does not happen by the event loop time ``until``."""
        waiter = self._new_waiter(until)
        queue = pool.queued.get(destination)
        if queue is None:
            queue = pool.queued[destination] = OrderedDict()
        queue[waiter] = None
        try:
            return await waiter is not None
        except asyncio.CancelledError:
            if waiter.done() and not waiter.cancelled() and waiter.result() is not None:
                self.leave(pool, destination)  # admitted and cancelled in the same loop iteration
            raise
        finally:
            del self._deadlines[waiter]
            queue.pop(waiter, None)

    def leave(self, pool: EndpointPool, destination: Hashable) -> None:
        """End an admitted request, and admit the destination's next one."""
        queue = pool.queued.get(destination)
        while queue:
            waiter, _ = queue.popitem(last=False)
            if not waiter.done():
                waiter.set_result(SLOT)
                return
        pool.admitted[destination] -= 1
        if not pool.admitted[destination]:
            del pool.admitted[destination]
            pool.queued.pop(destination, None)
            self._forget_pool(pool)

    def _is_full(self, pool: EndpointPool) -> bool:
        """Return whether a pool is at its connection limit, which grows with its number of active destinations."""
        return pool.slots_in_use >= self._max_per_endpoint * (len(pool.admitted) or 1)

    # -- acquiring -------------------------------------------------------------------------------

    def pool(self, endpoint: HttpEndpoint) -> EndpointPool:
        pool = self._pools.get(endpoint)
        if pool is None:
            pool = self._pools[endpoint] = EndpointPool(endpoint)
        return pool

    def acquire(self, pool: EndpointPool, *, fresh: bool) -> SenderConnection | Slot | None:
        """Return an idle connection (unless ``fresh``), a slot for a new one, or None if the caller must wait.

        ``watched`` connections are open, but unused until a ``trial`` connection shows that keep-alive works.
        """
        if not fresh and self.has_reusable(pool):
            return self.acquire_idle(pool)
        if self._closing is not None:
            return None
        if pool.waiters:
            return None  # earlier waiters go first
        if self._is_full(pool) and pool.watched and not fresh and self._has_trial(pool):
            for connection in pool.watched:
                connection.deadline = min(connection.deadline, self.loop.time() + KEEP_ALIVE_TRIAL_S)
            return None  # if the trial succeeds, the watched connections become reusable
        while self._is_full(pool) and (unused := pool.retired or pool.idle + pool.watched):
            min(unused, key=lambda connection: connection.deadline).close()
        if self.slots_in_use >= self._max_connections:
            self.evict(1)
        if self._is_full(pool) or self.slots_in_use >= self._max_connections:
            return None  # nothing could be evicted, or a waiter got the freed slot
        self._allocate_slot(pool)
        return SLOT

    def has_reusable(self, pool: EndpointPool) -> bool:
        """Return whether :meth:`acquire_idle` has a connection that is safe to use, after retiring unsafe ones."""
        now = self.loop.time()
        while pool.idle:
            connection = pool.idle[-1]
            idle_s = self._idle_time(connection)
            if now >= connection.max_age_at or (idle_s > PROBE_AFTER_S and connection.is_unreachable()):
                connection.close()
            elif self._is_within_timeout(connection, idle_s, now):
                return True
            else:
                self._retire(pool.idle.pop())
        return False

    def _is_within_timeout(self, connection: SenderConnection, idle_s: float, now: float) -> bool:
        pool, timeouts, announced_s = connection.pool, self._idle_timeouts, connection.announced_timeout_s
        if idle_s < timeouts.reusable_s(pool.endpoint, announced_s, now):
            return True
        if pool.retired and pool.retired[0].is_alive():
            timeouts.record_survival(pool.endpoint, self._idle_time(pool.retired[0]))
        return idle_s < timeouts.reusable_s(pool.endpoint, announced_s, now)

    def acquire_idle(self, pool: EndpointPool) -> SenderConnection:
        """Pop the most recently used idle connection. The pool must have one."""
        connection = pool.idle.pop()
        self._mark_busy(connection)
        connection.deadline = NEVER
        return connection

    async def wait(self, pool: EndpointPool, *, fresh: bool, until: float) -> SenderConnection | Slot | None:
        """Wait for a connection or slot. Return None if there is none by the event loop time ``until``."""
        waiter = self._new_waiter(until)
        pool.waiters[waiter] = fresh
        self._waiting[pool] = None
        try:
            return await waiter
        except asyncio.CancelledError:
            if waiter.done() and not waiter.cancelled():  # granted and cancelled in the same loop iteration
                granted = waiter.result()
                if isinstance(granted, SenderConnection):
                    self.release(granted)
                elif granted is not None:
                    self.free_slot(pool)
            raise
        finally:
            del self._deadlines[waiter]
            if waiter in pool.waiters:
                self._forget_waiter(pool, waiter)

    def _new_waiter(self, until: float) -> _Waiter:
        """Return a future that resolves to None at the event loop time ``until``."""
        waiter: _Waiter = self.loop.create_future()
        self._deadlines[waiter] = until
        self.check_by(self.loop.time() + DEADLINE_CHECK_INTERVAL_S)
        return waiter

    def _allocate_slot(self, pool: EndpointPool) -> None:
        self._pools[pool.endpoint] = pool  # evicting its last connection may have unregistered the pool
        pool.slots_in_use += 1
        self.slots_in_use += 1

    def _unmark(self, connection: SenderConnection) -> None:
        if queue := self._unused.pop(connection, None):
            del queue[connection]
        else:
            self._busy.discard(connection)

    def _mark_busy(self, connection: SenderConnection) -> None:
        del self._unused.pop(connection)[connection]
        self._busy.add(connection)

    def _mark_unused(self, connection: SenderConnection, queue: _Queue, seconds: float) -> None:
        self._unmark(connection)
        self._unused[connection] = queue
        queue[connection] = None
        now = self.loop.time()
        connection.deadline = now + seconds
        self.check_by(connection.deadline if len(self._unused) <= MAX_IDLE else now + DEADLINE_CHECK_INTERVAL_S)

    def _observe(self, connection: SenderConnection, seconds: float) -> None:
        """Keep a connection open and unused for ``seconds``, to see whether the receiver closes it."""
        self._mark_unused(connection, self._observed, min(seconds, self._idle_s))

    def _retire(self, connection: SenderConnection) -> None:
        pool = connection.pool
        pool.retired.append(connection)
        pool.has_responded_since_retirement = False
        if pool.trial is connection:
            pool.trial = None
        self._observe(connection, WATCH_S)

    def _idle_time(self, connection: SenderConnection) -> float:
        return 0.0 if connection.responded_at is None else self.loop.time() - connection.responded_at

    def evict(self, count: int) -> None:
        """Close up to ``count`` unused connections. Observations that are nearly complete are the last to end."""
        for _ in range(min(count, len(self._unused))):
            oldest = [next(iter(queue)) for queue in self._by_lifetime.values() if queue]
            max((*islice(reversed(self._observed), 1), *oldest), key=self._idle_time).close()

    def _relieve_file_limit(self) -> None:
        """Free the unused descriptors in the last quarter of the open-file limit, and a lower one to use instead."""
        for connection in self._near_file_limit - self._busy:
            connection.close()
        self.evict(1)

    # -- releasing -------------------------------------------------------------------------------

    def release(self, connection: SenderConnection) -> None:
        """Return a connection to its pool after a response, to be reused if the server supports keep-alive.

        Until that support is confirmed, all but one trial connection are set aside in ``watched`` or closed.
        """
        now = self.loop.time()
        if connection.broken is not None or self._closing is not None or now >= connection.max_age_at:
            connection.close()
            return
        pool = connection.pool
        connection.responded_at = now
        pool.has_responded_since_retirement = True
        if not pool.keeps_alive and not self._may_reuse(connection):
            if self._waiting and not (pool.waiters and self._has_trial(pool)):
                connection.close()
            else:
                pool.watched.append(connection)
                self._observe(connection, KEEP_ALIVE_TRIAL_S if self._waiting else WATCH_S)
            return
        if pool.keeps_alive and pool.watched:
            watched, pool.watched = pool.watched, []
            for watched_connection in watched:
                self._mark_busy(watched_connection)
                self._reuse(watched_connection)
        self._reuse(connection)

    def _reuse(self, connection: SenderConnection) -> None:
        """Hand a connection to the next waiter, or keep it idle."""
        pool = connection.pool
        if self._waiting:
            if self.slots_in_use >= self._max_connections and self._is_unfair(pool):
                connection.close()  # its slot goes to the endpoint that has the fewest
                return
            while pool.waiters:
                waiter, fresh = next(iter(pool.waiters.items()))
                self._forget_waiter(pool, waiter)
                if waiter.done():
                    continue
                if fresh:  # the waiter needs a new connection, so give it permission to open one instead
                    self._allocate_slot(pool)
                    connection.close()
                    waiter.set_result(SLOT)
                else:
                    waiter.set_result(connection)
                return
            if self.slots_in_use >= self._max_connections and not all(map(self._is_full, self._waiting)):
                connection.close()
                return
        # An idle connection blocks a receiver that serves one at a time. Without a TLS handshake to reveal that,
        # another worker would write its request, and time out with an unknown outcome.
        stays_long = connection.secure or connection.announced_timeout_s is not None
        lifetime_s = self._long_idle_s if stays_long else self._idle_s
        pool.idle.append(connection)
        self._mark_unused(connection, self._by_lifetime[lifetime_s], lifetime_s)

    def _may_reuse(self, connection: SenderConnection) -> bool:
        """Decide whether to reuse a connection to an endpoint whose keep-alive support is unproven."""
        pool = connection.pool
        if pool.endpoint in self._no_keep_alive:
            return False
        if connection.requests_served > 1:
            pool.keeps_alive = True
        elif not self._has_trial(pool):
            pool.trial = connection
        return pool.keeps_alive or pool.trial is connection

    def _has_trial(self, pool: EndpointPool) -> bool:
        """Return whether the pool is keeping a connection open to test whether the server supports keep-alive."""
        return pool.endpoint not in self._no_keep_alive and pool.trial is not None and pool.trial.broken is None

    def outlived(self, connection: SenderConnection) -> None:
        """Record that the receiver kept an unused connection open until its deadline. Close it, or keep observing."""
        pool, idle_s = connection.pool, self._idle_time(connection)
        if idle_s >= min(self._idle_s, EARLY_CLOSE_S):
            self._no_keep_alive.pop(pool.endpoint, None)
            self._idle_timeouts.record_survival(pool.endpoint, idle_s)
        # A later response on another connection shows that this one does not block the receiver.
        is_harmless = pool.has_responded_since_retirement and self.slots_in_use < self._max_connections
        if is_harmless and pool.retired == [connection] and idle_s < self._long_idle_s:
            self._mark_unused(connection, self._by_lifetime[LONG_WATCH_S], LONG_WATCH_S)
        else:
            connection.close()

    def ended(self, connection: SenderConnection) -> None:
        """Handle a close or unsolicited data from the peer. If it closely follows a response, turn off keep-alive."""
        if connection.responded_at is None:
            return
        pool, idle_s = connection.pool, self._idle_time(connection)
        if idle_s >= EARLY_CLOSE_S:
            self._no_keep_alive.pop(pool.endpoint, None)
            self._idle_timeouts.record_close(pool.endpoint, idle_s, self.loop.time())
            return
        pool.keeps_alive = False
        while pool.idle:
            self._retire(pool.idle.pop())
        self._no_keep_alive[pool.endpoint] = None
        if len(self._no_keep_alive) > MAX_CLOSERS:
            self._no_keep_alive.popitem(last=False)

    def _is_unfair(self, pool: EndpointPool) -> bool:
        """Return whether another endpoint is waiting while it holds at least two slots fewer than this one."""
        return any(
            other_pool.slots_in_use + 1 < pool.slots_in_use for other_pool in self._waiting if other_pool is not pool
        )

    def discard(self, connection: SenderConnection) -> None:
        """Remove a closed or closing connection and free its slot."""
        connection.has_slot = False
        self._unmark(connection)
        pool = connection.pool
        for connections in (pool.idle, pool.watched, pool.retired):
            if connection in connections:
                connections.remove(connection)
        self.free_slot(pool)

    def free_slot(self, pool: EndpointPool) -> None:
        """Free a slot and grant it to the next waiter."""
        pool.slots_in_use -= 1
        self.slots_in_use -= 1
        while self._waiting and self.slots_in_use < self._max_connections:
            eligible_pools = [waiting_pool for waiting_pool in self._waiting if not self._is_full(waiting_pool)]
            if not eligible_pools:
                break
            next_pool = min(eligible_pools, key=lambda waiting_pool: waiting_pool.slots_in_use)
            waiter = next(iter(next_pool.waiters))
            if not waiter.done():
                self._allocate_slot(next_pool)
                waiter.set_result(SLOT)
            self._forget_waiter(next_pool, waiter)
        self._forget_pool(pool)

    def _forget_waiter(self, pool: EndpointPool, waiter: _Waiter) -> None:
        pool.waiters.pop(waiter, None)
        if not pool.waiters:
            self._waiting.pop(pool, None)
            self._forget_pool(pool)

    def _forget_pool(self, pool: EndpointPool) -> None:
        if not (pool.slots_in_use or pool.waiters or pool.admitted) and self._pools.get(pool.endpoint) is pool:
            del self._pools[pool.endpoint]

    # -- connections and the clock ---------------------------------------------------------------

    def opened(self, connection: SenderConnection) -> None:
        """Track a newly opened connection as busy, and set the time after which it is no longer reused."""
        connection.max_age_at = self.loop.time() + self._max_age_s
        self._open_connections.add(connection)
        self._busy.add(connection)
        if connection.fileno() >= self._file_limit * 3 // 4:  # every lower descriptor is in use
            self._near_file_limit.add(connection)
            self._relieve_file_limit()

    def check_by(self, check_at: float) -> None:
        """Check the deadlines at the event loop time ``check_at``, unless an earlier check is planned."""
        if check_at < self._next_check_at:
            if self._clock is not None:
                self._clock.cancel()
            self._next_check_at, self._clock = check_at, self.loop.call_at(check_at, self._tick)

    def closed(self, connection: SenderConnection) -> None:
        """Stop tracking a closed connection. During shutdown, wake :meth:`close` if it was the last."""
        self._open_connections.discard(connection)
        self._near_file_limit.discard(connection)
        self._busy.discard(connection)
        if self._closing is not None and not self._open_connections and not self._closing.done():
            self._closing.set_result(None)

    def _tick(self) -> None:
        """Time out overdue waiters and connections, close surplus idle ones, and restart the timer if needed."""
        now = self.loop.time()
        self._next_check_at, self._clock = NEVER, None
        for waiter in [pending_waiter for pending_waiter, until in self._deadlines.items() if until <= now]:
            _abandon_waiter(waiter)
        # Unused connections expire in order, except that waiters shorten the deadlines of their pool's watched ones.
        candidates = chain(self._busy, *(pool.watched for pool in self._waiting))
        for connection in [candidate for candidate in candidates if candidate.deadline <= now]:
            connection.expire()
        for queue in (self._observed, *self._by_lifetime.values()):
            for connection in list(takewhile(lambda unused: unused.deadline <= now, queue)):
                connection.expire()
        self.evict(len(self._unused) - MAX_IDLE)
        upcoming = chain(self._busy, *(islice(queue, 1) for queue in (self._observed, *self._by_lifetime.values())))
        next_deadline = now if self._deadlines else min((connection.deadline for connection in upcoming), default=NEVER)
        self.check_by(max(next_deadline, now + DEADLINE_CHECK_INTERVAL_S))

    async def close(self, grace_s: float) -> None:
        """Close idle connections gracefully and busy ones immediately. Waiters receive None."""
        if self._closing is None:
            self._closing = self.loop.create_future()
        for waiter in self._deadlines:
            _abandon_waiter(waiter)
        for connection in list(self._open_connections):
            if connection.waiter is None:
                connection.close()
            else:
                connection.shut_down()
        if self._open_connections:
            await asyncio.wait([self._closing], timeout=grace_s)
        for connection in list(self._open_connections):
            connection.abort()
        if self._clock is not None:
            self._clock.cancel()
            self._clock = None


def _abandon_waiter(waiter: _Waiter) -> None:
    if not waiter.done():
        waiter.set_result(None)
