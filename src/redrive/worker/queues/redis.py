"""Tickets in a Redis or Valkey list."""

from typing import Any

from redis.asyncio import Redis
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff

from redrive.domain.ports import TICKET, NotATicket
from redrive.worker.queues.redis_failover import reconnect_after_failover


class RedisTickets:
    """Implements ``domain.ports.TicketQueue``."""

    depth_lags = False

    def __init__(self, url: str, queue: str) -> None:
        # One retry replaces a pooled connection that the server has closed. A duplicate ticket is harmless.
        client = Redis.from_url(url, socket_timeout=None, retry=Retry(NoBackoff(), 1))
        pool = client.connection_pool
        pool.connection_class(**pool.connection_kwargs)  # validates the URL's options without connecting
        reconnect_after_failover(pool)
        self._client: Any = client
        self._key = queue

    async def send(self, count: int) -> None:
        await self._client.rpush(self._key, *[TICKET] * count)

    async def take(self, timeout_s: int) -> bool:
        """Pop one wake-up message (ticket) and return whether there was one. Restore any other message and raise."""
        if timeout_s:
            _, body = await self._client.blpop([self._key], timeout_s) or (None, None)
        else:
            body = await self._client.lpop(self._key)
        if body not in (None, TICKET, TICKET.encode()):
            await self._client.lpush(self._key, body)
            raise NotATicket
        return body is not None

    async def depth(self) -> int:
        return int(await self._client.llen(self._key))

    async def close(self) -> None:
        await self._client.aclose()
