"""The ticket mechanism: an idle worker waits on a broker instead of watching the ledger.

A ticket means "one worker, claim now". It names no delivery, so a lost ticket only delays work and a duplicate only
causes an empty claim.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from redrive.domain.ports import ClaimResult, LaneDemand, TicketQueue
from redrive.errors import RedriveError
from redrive.ledger.base import Ledger
from redrive.process.event_loops import call_in_loop
from redrive.worker.queues.database import DatabaseMechanism

_RECEIVE_TIMEOUT_S: Final = 20
"""Seconds per request for a ticket. This is the longest wait that SQS allows."""
_HANDOFF_TIMEOUT_S: Final = 0.25
"""Seconds in which a worker must claim before its ticket goes to another worker."""
_RETRY_S: Final = 1.0
_log = logging.getLogger("redrive.worker")


def subscribe(ledger: Ledger, wake: Callable[[], None]) -> Callable[[], None]:
    """Call ``wake`` in the running event loop when there may be new work. Return a function that unsubscribes."""
    return ledger.subscribe(partial(call_in_loop, asyncio.get_running_loop(), wake))


class TicketMechanism(DatabaseMechanism):
    """Claims when a ticket arrives, and watches the ledger while the broker is unavailable.

    A ``temporary`` worker exits when it runs out of work. It always watches the ledger, and consumes tickets only so
    that they do not start more workers. It never sends any.
    """

    def __init__(self, ledger: Ledger, queue: TicketQueue, random: Callable[[], float], *, temporary: bool) -> None:
        """Set up a worker to claim work when a wake-up message (ticket) arrives on the broker's ``queue``.

        A ``temporary`` worker exits when idle. It always polls the ledger, and never sends tickets.
        """
        super().__init__(ledger, random)
        self._subscribe = partial(subscribe, ledger, self.hint)
        self._queue = queue
        self._temporary = temporary
        self._has_free_slot = asyncio.Event()
        self._claim_was_full: asyncio.Future[bool] | None = None
        """Set while a ticket waits for the worker's next claim. Resolves to whether that claim got all it asked for."""
        self._empty_claims = 0
        """The number of consecutive claims that found no work."""
        self._is_broker_down = False
        self._claimed_at = time.monotonic()
        self.ticket_taken = asyncio.Event()

    @property
    def idle_s(self) -> float:
        """Seconds since the worker's last claim if it is only waiting for the broker to wake it, otherwise 0."""
        return 0.0 if self._is_polling or not self._has_free_slot.is_set() else time.monotonic() - self._claimed_at

    @property
    def _is_polling(self) -> bool:
        """Return whether the worker must poll the ledger instead of waiting for the broker to wake it."""
        # ``solo`` means that this worker is an isolated process, or that its last claim saw work that needs one.
        return self._temporary or self._is_broker_down or self._solo or self._last.solo

    async def receive(
        self, worker: int, routes: Sequence[tuple[str, int]], wants: LaneDemand, lease_us: int, **options: Any
    ) -> ClaimResult:
        """Claim deliveries from the ledger.

        If a wake-up message is waiting for this claim, tell :meth:`_use_ticket` whether the claim got as many
        deliveries as it asked for. If it did, more may be due and another worker should be woken.
        """
        was_full, self._claim_was_full = self._claim_was_full, None
        self._claimed_at = time.monotonic()
        leased = 0
        try:
            claimed = await super().receive(worker, routes, wants, lease_us, **options)
            leased = len(claimed.leases)
        finally:
            if was_full is not None and not was_full.done():
                was_full.set_result(leased >= sum(wants))
        self._empty_claims = 0 if leased else self._empty_claims + 1
        return claimed

    async def wait(self, routes: Sequence[tuple[str, int]], timeout_s: float) -> None:
        """Wait until a broker wake-up message (ticket) arrives, :meth:`hint` is called, or throttling ends.

        ``timeout_s`` applies only while the worker polls the ledger.
        """
        self._has_free_slot.set()
        try:
            if self._is_polling:
                await super().wait(routes, timeout_s)
                return
            # Workers that keep losing the race for a rate limit's tokens stop competing for them.
            # Deliveries that are merely due later get their own ticket.
            # ``closed`` means that the last claim found deliveries that are throttled until ``look_at``.
            opens_at = self._last.look_at if self._last.closed and self._empty_claims < 2 else None
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(None if opens_at is None else self._at(opens_at) + 0.001):
                    await self._hint.wait()
        finally:
            self._has_free_slot.clear()

    async def consume(self) -> None:
        """Receive wake-up messages (tickets) until cancelled, requesting the next only when a slot is free."""
        while True:
            try:
                if await self._queue.take(_RECEIVE_TIMEOUT_S):
                    await self._use_ticket()
            except RedriveError as exc:
                _log.warning("polling the ledger until the broker recovers: %s", exc)
                await self._poll_until_recovery()
                _log.warning("the ticket queue has recovered")
            await self._has_free_slot.wait()

    async def _use_ticket(self) -> None:
        """Wake the worker, and send another wake-up message (ticket) if it may have left due work behind."""
        was_full = self._claim_was_full = asyncio.Future[bool]()
        self.hint()
        await asyncio.wait({was_full}, timeout=_HANDOFF_TIMEOUT_S)
        is_unused, self._claim_was_full = self._claim_was_full is not None, None
        self.ticket_taken.set()
        if (is_unused or await was_full) and not self._temporary:
            await self._queue.send(1)

    async def _poll_until_recovery(self) -> None:
        """Make the worker poll the ledger during a broker outage, and return when the broker responds again."""
        unsubscribe = self._subscribe()
        self._is_broker_down = True
        self.hint()
        try:
            while True:
                await asyncio.sleep(_RETRY_S * (0.5 + self._random()))
                with contextlib.suppress(RedriveError):
                    await self._queue.take(0)
                    return
        finally:
            self._is_broker_down = False
            self.hint()
            unsubscribe()
