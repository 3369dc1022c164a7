"""Access to a ticket queue with the same timeouts and errors on every broker."""

import asyncio
import contextlib
import importlib
from collections.abc import AsyncIterator
from typing import Final

from redrive.domain.ports import NotATicket, TicketQueue
from redrive.errors import ConfigError, RedriveError
from redrive.ledger.checks import CheckResult, check_from_error, ok, warning
from redrive.worker.queues.url import BrokerUrl

MAX_DEPTH: Final = 100
"""The most tickets that a relay keeps in the queue."""
TIMEOUT_S: Final = 5.0
"""Seconds allowed for a broker's response, in addition to any time spent waiting for a ticket."""

_QUEUE_CLASSES = {"rabbitmq": "RabbitMqTickets", "redis": "RedisTickets", "sqs": "SqsTickets"}


class TicketBroker:
    """A ticket queue that connects on demand and raises only :class:`RedriveError`. Implements ``TicketQueue``.

    Raises:
        ConfigError: The URL is invalid, or the broker's client library is not installed.
    """

    def __init__(self, mechanism: str, environment: str) -> None:
        url = BrokerUrl.parse(mechanism)
        self.where = url.where
        try:
            if url.kind == "redis":
                importlib.import_module("redis")  # threads deadlock if they begin its import with different submodules
            adapter = importlib.import_module(f"redrive.worker.queues.{url.kind}")
        except ModuleNotFoundError as exc:
            raise ConfigError(
                f"mechanism {url.where} needs the {exc.name} package",
                param="mechanism",
                hint=f"pip install 'redrive[{url.kind}]'",
            ) from None
        try:
            queue_class = getattr(adapter, _QUEUE_CLASSES[url.kind])
            self._queue: TicketQueue = queue_class(url.address, url.queue or f"redrive.tickets.{environment}")
        except ValueError, TypeError, SyntaxError, OSError:  # the message may quote a secret
            raise ConfigError(
                f"mechanism {url.where} has an option that the {url.kind} client rejects",
                param="mechanism",
                hint="check the URL's query parameters and the files that they name",
            ) from None
        self.depth_lags = self._queue.depth_lags
        self._has_other_messages = False

    async def send(self, count: int) -> None:
        async with self._request(TIMEOUT_S):
            await self._queue.send(count)

    async def take(self, timeout_s: int) -> bool:
        async with self._request(timeout_s + TIMEOUT_S):
            return await self._queue.take(timeout_s)

    async def depth(self) -> int:
        async with self._request(TIMEOUT_S):
            return await self._queue.depth()

    async def close(self) -> None:
        with contextlib.suppress(Exception):
            async with asyncio.timeout(1.0):
                await self._queue.close()

    @contextlib.asynccontextmanager
    async def _request(self, timeout_s: float) -> AsyncIterator[None]:
        """Apply a timeout to a broker call, and convert its failures to :class:`RedriveError`."""
        try:
            if self._has_other_messages:  # receiving them again would use up their delivery limits
                raise NotATicket
            async with asyncio.timeout(timeout_s):
                yield
        except NotATicket:
            self._has_other_messages = True
            raise RedriveError(
                f"{self.where} holds a message that is not a redrive ticket. "
                "Set mechanism to an empty queue that nothing else uses, and restart the workers"
            ) from None
        except Exception as exc:
            reason = f"no response in {timeout_s:g} s" if isinstance(exc, TimeoutError) else str(exc) or repr(exc)
            raise RedriveError(f"ticket queue {self.where} is unavailable: {reason}") from None


async def check(mechanism: str, environment: str) -> CheckResult:
    """Check for ``redrive check`` that the broker at the URL ``mechanism`` responds, by reading its depth.

    An outage is only a warning: workers keep running without the broker, so it must not fail their health probes.
    """
    try:
        async with contextlib.AsyncExitStack() as stack:
            broker = TicketBroker(mechanism, environment)
            stack.push_async_callback(broker.close)
            return ok("mechanism", f"{broker.where}; tickets waiting: {await broker.depth()}")
    except ConfigError as exc:
        return check_from_error("mechanism", exc)
    except RedriveError as exc:
        advice = "check the broker, the URL and the credentials; running workers poll the ledger meanwhile"
        return warning("mechanism", exc.message, advice)
