"""Replaces a Redis client's connections once its server has become a replica.

A demoted primary keeps its clients connected and refuses their writes. Only a new connection reaches the new primary,
through the host name or proxy in the URL.
"""

from typing import Any

from redis.exceptions import ReadOnlyError, ResponseError


def is_replica_error(error: BaseException) -> bool:
    """Return whether a server refused a command, or ended a blocking one, because it is a replica."""
    texts = ("READONLY", "Link with MASTER is down", "master -> replica")
    return isinstance(error, ReadOnlyError) or any(text in str(error) for text in texts)


def reconnect_after_failover(pool: Any) -> None:
    """Make every connection of an unused pool reconnect before its next use, once any of them reaches a replica."""
    failovers = 0

    class FailoverConnection(pool.connection_class):  # type: ignore[misc]
        _seen_failovers = 0

        async def connect(self) -> None:  # the pool calls this whenever it lends the connection
            if self._seen_failovers != failovers:
                self._seen_failovers = failovers
                await self.disconnect()
            await super().connect()

        async def read_response(self, *arguments: Any, **options: Any) -> Any:
            nonlocal failovers
            try:
                reply = await super().read_response(*arguments, **options)
            except ResponseError as error:
                failovers += is_replica_error(error)
                raise
            if isinstance(reply, list):  # a transaction returns its commands' errors
                failovers += any(isinstance(item, ResponseError) and is_replica_error(item) for item in reply)
            return reply

    pool.connection_class = FailoverConnection
