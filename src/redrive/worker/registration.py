"""Worker registration, with retries that a shutdown can interrupt, and again after a failover has lost it."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from redrive.domain.delivery import LeaseKey
from redrive.domain.ports import RenewalResult, Unregistered
from redrive.errors import LedgerBusy, LedgerError, LedgerUnavailable
from redrive.process.event_loops import call_in_loop
from redrive.worker.failures import backoff

SyncExtend = Callable[[int, list[LeaseKey], int], RenewalResult]
_log = logging.getLogger("redrive.worker")


async def run_unless_stopped[T](stopping: asyncio.Event, work: Awaitable[T]) -> T | None:
    """Return the result of ``work``, or cancel it and return None as soon as ``stopping`` is set."""
    work_task, stop_task = asyncio.ensure_future(work), asyncio.create_task(stopping.wait())
    try:
        await asyncio.wait({work_task, stop_task}, return_when=asyncio.FIRST_COMPLETED)
        return work_task.result() if work_task.done() else None
    finally:
        work_task.cancel()
        stop_task.cancel()


async def register_with_retry[T](
    register: Callable[[], Awaitable[T]], stopping: asyncio.Event, random: Callable[[], float]
) -> T | None:
    """Retry ``register()`` until it succeeds and return its result, or None if ``stopping`` is set first.

    There is no time limit, because the write lock's holder may be suspended. ``random`` returns a float in [0, 1).
    """
    failures = 0
    while not stopping.is_set():
        try:
            return await run_unless_stopped(stopping, register())
        except (LedgerBusy, LedgerUnavailable) as exc:
            failures += 1
            _log.warning("worker registration failed (%d in a row), retrying: %s", failures, exc)
            await run_unless_stopped(stopping, asyncio.sleep(backoff(failures, random())))
    return None


class Registration:
    """A worker's number in the ledger. If a failover or a restore loses the number, the worker registers again.

    Args:
        register: Registers the worker and returns its number.
        stopping: Interrupts the retries.
        random: Returns a float in [0, 1) for jitter.
        prepare: Repeats the writes that preceded the first registration, which may have been lost with it.
    """

    def __init__(
        self,
        register: Callable[[], Awaitable[int]],
        stopping: asyncio.Event,
        random: Callable[[], float],
        prepare: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._register = register
        self._stopping = stopping
        self._random = random
        self._prepare = prepare
        """Repeats the startup writes before registering again, since a failover may have lost them too."""
        self._loop: asyncio.AbstractEventLoop
        self._renewal: asyncio.Task[None] | None = None
        """The task that registers again after the ledger has lost this worker."""
        self.number = 0
        """The worker's number, or 0 before :meth:`start`."""

    async def start(self) -> bool:
        """Register for the first time. Return False if the worker was stopped first."""
        self._loop = asyncio.get_running_loop()
        self.number = await register_with_retry(self._register, self._stopping, self._random) or 0
        return self.number > 0

    async def renew(self, lost: int) -> None:
        """Register again because the ledger no longer knows the worker number ``lost``, as after a failover.

        Concurrent callers share one registration. Raises :class:`LedgerError` if it fails.
        """
        self._start_renewal(lost)
        if self._renewal is not None:
            await asyncio.shield(self._renewal)
        if self.number is lost:
            raise LedgerError("the worker is not registered")

    def extend(self, sync_extend: SyncExtend, lease_us: int, leases: list[LeaseKey]) -> RenewalResult:
        """Send a heartbeat from another thread. If the registration is lost, so are all leases."""
        number = self.number
        try:
            return sync_extend(number, leases, lease_us)
        except Unregistered:
            call_in_loop(self._loop, self._start_renewal, number)
            return RenewalResult({seq for seq, _, _ in leases})

    def _start_renewal(self, lost: int) -> None:
        """Start registering again, unless the worker number ``lost`` is already replaced or being replaced."""
        # Compare objects, because the ledger may have issued the same number again.
        if self.number is lost and not self._stopping.is_set() and (self._renewal is None or self._renewal.done()):
            self._renewal = asyncio.create_task(self._register_again())

    async def _register_again(self) -> None:
        _log.warning("registering again because the ledger has lost this worker, as after a failover or a restore")
        try:
            if self._prepare is not None:
                await self._prepare()
            self.number = await register_with_retry(self._register, self._stopping, self._random) or self.number
        except Exception as exc:  # the next claim or heartbeat retries
            _log.error("worker registration failed: %s", exc)
