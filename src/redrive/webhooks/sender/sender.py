"""The HTTP client's entry point: sends a request and returns a response or failure."""

import asyncio
import sys
from functools import partial

from redrive.process import fork
from redrive.webhooks.observation import Fault, Observation, Phase, TransportFailure
from redrive.webhooks.sender.dial import Dialler
from redrive.webhooks.sender.pool import Pools, Slot
from redrive.webhooks.sender.protocol import SenderConnection
from redrive.webhooks.sender.request import PreparedRequest
from redrive.webhooks.sender.resolver import Resolver, SystemResolver

_POOL_TIMEOUT = TransportFailure(Phase.CONNECT, Fault.TIMEOUT, sent=False, detail="pool")
_CLOSED = TransportFailure(Phase.CONNECT, Fault.OURS, sent=False, detail="closed")


class Sender:
    """Sends HTTP/1.1 requests, each at most once.

    It does not follow redirects, retry, decompress or read proxy settings from the environment. An instance is bound to
    the event loop that first uses it.

    Args:
        max_connections: Maximum number of open connections in total.
        max_per_endpoint: Maximum number of requests in flight per :class:`RequestTemplate`, which is one destination.
        idle_s: Seconds to keep an idle connection. It is reused only within the receiver's idle timeout.
        long_idle_s: Replaces a shorter ``idle_s`` if the connection uses TLS or the receiver announces its timeout.
        max_age_s: Seconds after which a connection is retired, so that DNS and the SSRF check run again.
        resolver: DNS resolver. Defaults to :class:`SystemResolver` with one lookup for each connection.
        file_limit: The process's open-file limit. Idle connections are closed when the process approaches it.
    """

    def __init__(
        self,
        *,
        max_connections: int = 1000,
        max_per_endpoint: int = 100,
        idle_s: float = 3.0,
        long_idle_s: float = 60.0,
        max_age_s: float = 300.0,
        resolver: Resolver | None = None,
        file_limit: int = sys.maxsize,
    ) -> None:
        if max_connections < 1 or max_per_endpoint < 1:
            raise ValueError("a sender needs at least one connection")
        self._make_pools = partial(
            Pools,
            max_connections=max_connections,
            max_per_endpoint=max_per_endpoint,
            idle_s=idle_s,
            long_idle_s=long_idle_s,
            max_age_s=max_age_s,
            file_limit=file_limit,
        )
        self._dialler = Dialler(resolver or SystemResolver(max_lookups=max(32, max_connections)))
        self._pools: Pools | None = None
        self._closed = False
        fork.register_after_fork(self, Sender._after_fork)

    def _after_fork(self) -> None:
        """Abandon the pools, which belong to the parent's event loop."""
        fork.keep_inherited(self._pools)
        self._pools = None

    @property
    def connections(self) -> int:
        """The number of active, idle and opening connections."""
        return 0 if self._pools is None else self._pools.slots_in_use

    async def send(self, request: PreparedRequest) -> Observation:
        """Send ``request`` and return the response or failure within ``request.timeouts``.

        Raises only CancelledError and exceptions from ``request.on_send``. Both close the connection and free its slot.
        """
        fork.check()
        pools = self._pools
        if pools is None:
            pools = self._pools = self._make_pools(asyncio.get_running_loop())
        now = pools.loop.time()
        total_at = now + request.timeouts.total
        pool, destination = pools.pool(request.endpoint), request.destination
        if not pools.admit(pool, destination):
            if self._closed or not await pools.wait_for_admission(pool, destination, until=total_at):
                return _CLOSED if self._closed else _POOL_TIMEOUT
            now = pools.loop.time()
        try:
            if now >= total_at:  # admitted because a request with the same deadline timed out
                return _POOL_TIMEOUT
            # Fast path: write to an idle connection with no pending data, without awaiting first.
            connection = None
            if not request.fresh and not self._closed and pools.has_reusable(pool):
                connection = pools.acquire_idle(pool)
                if connection.readable():
                    connection = await self._recheck(connection)
            if connection is None:
                acquired = await self._acquire(pools, request, total_at)
                if isinstance(acquired, TransportFailure):
                    return acquired
                connection = acquired
                now = pools.loop.time()
            waiter = None
            try:
                waiter = connection.exchange(request, now, total_at)
                return await waiter
            except BaseException:
                # If the request has already completed, another request may be using the connection.
                if waiter is None or connection.waiter is waiter:
                    connection.abort()
                raise
        finally:
            pools.leave(pool, destination)

    async def close(self, grace_s: float = 1.0) -> None:
        """Close all connections. Requests in flight fail as lost, and later requests fail as unsent."""
        self._closed = True
        self._dialler.close()
        if self._pools is not None:
            await self._pools.close(grace_s)

    # -- the slow path ---------------------------------------------------------------------------

    async def _acquire(
        self, pools: Pools, request: PreparedRequest, total_at: float
    ) -> SenderConnection | TransportFailure:
        """Return a connection that is ready for a request, or the failure that prevented getting one."""
        while not self._closed:
            pool = pools.pool(request.endpoint)
            granted = pools.acquire(pool, fresh=request.fresh)
            if granted is None:
                granted = await pools.wait(pool, fresh=request.fresh, until=total_at)
            if granted is None:
                return _CLOSED if self._closed else _POOL_TIMEOUT
            if isinstance(granted, Slot):
                return await self._dial(pools, request, total_at)
            connection = await self._recheck(granted) if granted.readable() else granted
            if connection is not None:
                return connection
        return _CLOSED

    async def _recheck(self, connection: SenderConnection) -> SenderConnection | None:
        """Check a connection that has pending data. Return it if it is still usable, otherwise None.

        On an idle plaintext connection, pending data means a close or a protocol violation. With TLS it may be a
        session ticket, and on a new connection it explains the failure, so the event loop reads it first.
        """
        if connection.secure or connection.requests_served == 0:
            try:
                for _ in range(3):
                    await asyncio.sleep(0)
                    if not connection.readable():
                        return connection
            except BaseException:
                connection.abort()
                raise
        if connection.broken is None:
            connection.pools.ended(connection)
        connection.abort()
        return None

    async def _dial(
        self, pools: Pools, request: PreparedRequest, total_at: float
    ) -> SenderConnection | TransportFailure:
        """Open a connection by the deadline ``total_at``, and return it or the failure.

        The caller has reserved a slot, which counts against the pool's connection limits. A working connection takes
        over that slot, and any failure frees it.
        """
        pool = pools.pool(request.endpoint)
        try:
            connection = await self._dialler.dial(pools, pool, request.timeouts, total_at)
        except BaseException:
            pools.free_slot(pool)
            raise
        if isinstance(connection, TransportFailure):
            pools.free_slot(pool)
            return connection
        if connection.broken is None:
            connection.has_slot = True
        else:
            pools.free_slot(pool)
        if self._closed:
            connection.close()
            return _CLOSED
        # Before a request, a readable socket means that the server has closed it or sent something, so check it.
        if not connection.readable() or await self._recheck(connection) is not None:
            return connection
        phase = Phase.TLS if connection.secure else Phase.CONNECT
        if connection.broken == "unsolicited":
            return TransportFailure(phase, Fault.MALFORMED, sent=False, detail="unsolicited")
        return TransportFailure(phase, connection.fault, sent=False, detail=connection.broken or "closed")
