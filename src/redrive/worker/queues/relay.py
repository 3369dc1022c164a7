"""The relay, which watches the ledger on behalf of idle workers and sends tickets when work is due."""

import asyncio
import contextlib
import logging
import math
import time
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass
from typing import Final

from redrive.domain.ports import TicketQueue
from redrive.errors import RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.stats.startable import count_startable
from redrive.worker.queues.broker import MAX_DEPTH

BACKLOG_US: Final = 500_000
"""Work that has been due for this long is a backlog: its first ticket was lost or was not enough."""
TOP_UP_S: Final = 1.0
LAG_S: Final = 60.0
"""Seconds that a sent ticket may be missing from the depth that SQS reports."""
_MAX_COUNTING_FRACTION: Final = 0.05
_MAX_TOP_UP_S: Final = 10.0
_POLL_S: Final = 0.025
_log = logging.getLogger("redrive.worker")


@dataclass(eq=False, repr=False)
class Relay:
    """Sends tickets for the due deliveries of ``routes``. Several relays can safely share a queue.

    ``slots`` is the number of deliveries that one ticket stands for. ``claim_locally`` wakes this process's worker,
    which guarantees progress when tickets vanish or reach workers without the handler.
    """

    ledger: Ledger
    queue: TicketQueue
    routes: Sequence[tuple[str, int]]
    slots: int
    claim_locally: Callable[[], None]

    def __post_init__(self) -> None:
        self._hint = asyncio.Event()
        """Set by :meth:`hint` to request an immediate poll."""
        self._stamp: int | None = None
        """The ledger's change marker at the last poll. It changes when another process commits."""
        self._next_poll_at: float = 0
        """Ledger time of the next poll, unless the ledger changes first."""
        self._oldest_due_at: int | None = None
        """Due time of the oldest due delivery at the last poll."""
        self._ticketed_due_at = self._covered_until = -1
        """Due time of the last delivery that was given a ticket, and the time up to which due work is covered."""
        self._last_ticket_at = self._next_top_up_at = -math.inf
        """Monotonic times of the last single ticket, and of the next count of the backlog."""
        self._is_blocked = False
        """Whether limits prevented the whole backlog from starting at the last count."""
        self._lagging_depth = LaggingDepth()
        self._is_failing = False

    def hint(self) -> None:
        """Poll the ledger for due work as soon as possible. Call this in the event loop's thread."""
        self._hint.set()

    async def step(self) -> None:
        """Wait for a ledger change or a due time, then send wake-up messages (tickets) to idle workers as needed.

        A delivery that has just become due gets one ticket. Work that has been due for ``BACKLOG_US`` is a backlog,
        which is counted at intervals and gets a ticket for each worker that it could occupy.
        """
        await self._wait()
        oldest_due_at = await self.ledger.next_due(self.routes)
        now = self.ledger.estimate()
        if oldest_due_at is None or oldest_due_at > now:
            self._oldest_due_at, self._is_blocked, self._lagging_depth = None, False, LaggingDepth()
            self._next_poll_at = math.inf if oldest_due_at is None else oldest_due_at
            return
        previous_due_at, self._oldest_due_at = self._oldest_due_at, oldest_due_at
        is_backlog = now - oldest_due_at >= BACKLOG_US
        if is_backlog and time.monotonic() >= self._next_top_up_at:
            self._covered_until = now
            await self._top_up()
            return
        # A slow transaction can commit a delivery whose due time is before the last poll.
        is_new = previous_due_at is None or (
            oldest_due_at not in (previous_due_at, self._ticketed_due_at) and not is_backlog
        )
        # If the oldest delivery was seen before, look for one that became due after the last ticket.
        next_due_at = oldest_due_at if is_new else await self.ledger.next_due(self.routes, self._covered_until)
        if next_due_at is not None and next_due_at <= now:
            self._ticketed_due_at, self._covered_until = next_due_at, now
            if is_new or self._is_blocked or not self.queue.depth_lags:
                await self._announce(is_new)
        else:
            self._next_poll_at = min(next_due_at or math.inf, now + BACKLOG_US // 2)
        if is_backlog:
            await asyncio.sleep(_POLL_S)  # busy workers change the ledger constantly

    async def _wait(self) -> None:
        """Wait until :meth:`hint` is called, another process commits to the ledger, or the next poll is due."""
        while not self._hint.is_set() and self._stamp == self.ledger.stamp():
            remaining_s = (self._next_poll_at - self.ledger.estimate()) / 1e6
            if remaining_s <= 0:
                break
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(remaining_s, self.ledger.stamp_valid_s() or _POLL_S)):
                    await self._hint.wait()
        self._hint.clear()
        self._stamp, self._next_poll_at = self.ledger.stamp(), 0

    async def _announce(self, is_new: bool) -> None:
        """Send one wake-up message (ticket) to the workers, unless one is already waiting.

        ``is_new`` means that the oldest due delivery has just appeared. If the broker reports its depth late, the first
        such delivery after a quiet period gets a ticket whatever the reported depth.
        """
        was_quiet = is_new and time.monotonic() - self._last_ticket_at >= TOP_UP_S
        async with self._log_outage():
            if (self.queue.depth_lags and was_quiet) or not await self.queue.depth():
                await self._send(1)
                self._last_ticket_at = time.monotonic()

    async def _send(self, count: int) -> None:
        await self.queue.send(count)
        if self._is_failing:
            self._is_failing = False
            _log.warning("sending tickets recovered")

    @contextlib.asynccontextmanager
    async def _log_outage(self) -> AsyncIterator[None]:
        """Log a broker's outage once. If :meth:`step` raised, its next idle run would be logged as a recovery."""
        try:
            yield
        except RedriveError as error:
            _log.log(logging.DEBUG if self._is_failing else logging.ERROR, "sending tickets failed: %s", error)
            self._is_failing = True
            await asyncio.sleep(_POLL_S)

    async def _top_up(self) -> None:
        """Count the backlog, and queue enough wake-up messages (tickets) for all the workers that it could occupy.

        Also wake this process's own worker, so that work proceeds even if tickets are lost.
        """
        started_at = time.monotonic()
        try:
            count, oldest = await self.ledger.read(
                lambda tx: count_startable(tx, self.ledger.estimate(), self.routes, MAX_DEPTH * self.slots)
            )
        finally:
            self.claim_locally()
        now = time.monotonic()
        # Count less often if counting is slow.
        self._next_top_up_at = now + min(max(TOP_UP_S, (now - started_at) / _MAX_COUNTING_FRACTION), _MAX_TOP_UP_S)
        self._is_blocked = not count
        if not count:
            self._lagging_depth = LaggingDepth()
            return
        async with self._log_outage():
            target_depth, depth = math.ceil(count / self.slots), await self.queue.depth()
            missing = (
                self._lagging_depth.missing(target_depth, depth, oldest, now)
                if self.queue.depth_lags
                else target_depth - depth
            )
            if missing > 0:
                await self._send(missing)


class LaggingDepth:
    """Decides how many tickets one backlog needs when the reported depth may be a minute old."""

    def __init__(self) -> None:
        self._sent: list[tuple[float, int]] = []
        """The monotonic time and count of recently sent wake-up messages, which the broker may not report yet."""
        self._oldest_due_at: int | None = None
        """Due time of the oldest startable delivery at the last call. If it stays the same, the backlog is stalled."""
        self._backoff_s = self._retry_at = 0.0
        """While it is stalled: the interval between extra messages, and the monotonic time of the next one."""

    def missing(self, wanted: int, depth: int, oldest: int | None, now: float) -> int:
        """Return how many wake-up messages (tickets) to send when the broker reports its queue depth late.

        ``oldest`` is the due time of the oldest startable delivery.

        Recently sent tickets count as waiting. If nothing starts they may be gone, so single tickets follow with
        exponential backoff.
        """
        self._sent = [(at, count) for at, count in self._sent if at > now - LAG_S]
        missing = max(0, wanted - max(depth, sum(count for _, count in self._sent)))
        if oldest != self._oldest_due_at:
            self._oldest_due_at, self._backoff_s, self._retry_at = oldest, 2 * TOP_UP_S, now + 2 * TOP_UP_S
        elif now >= self._retry_at and depth < MAX_DEPTH:
            self._backoff_s = min(4 * self._backoff_s, LAG_S)
            self._retry_at = now + self._backoff_s
            missing = max(missing, 1)
        self._sent.append((now, missing))
        return missing
