"""The isolated child processes of one run of a worker."""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from typing import Final

from redrive.domain.handlers import WEBHOOK
from redrive.errors import LedgerError
from redrive.ledger.stats.startable import is_isolated_work_paused
from redrive.process.threads import to_daemon_thread
from redrive.runtime import isolation
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.worker.engine import Worker

_PAUSE_CHECK_S: Final = 1.0
"""Minimum seconds between checks of whether the deliveries that need isolation are paused."""


class WorkerChildren:
    """Starts children for the deliveries that need isolation, if the application allows it, and stops them."""

    def __init__(
        self, app: AppInternals, command: Sequence[str] | None, wake: Callable[[], None], *, burst: bool
    ) -> None:
        self._app, self._wake = app, wake
        self._pause_check: asyncio.Task[None] | None = None
        self._next_check_at = 0.0
        self._is_paused = False
        self._availability: bool | None = True
        """The latest result of ``scale_to_demand``, or None while the work is paused."""
        self._drain_s = app.worker_settings.drain_s + 1.0
        idle_s = isolation.BURST_IDLE_S if burst else isolation.IDLE_TIMEOUT_S
        self._pool = isolation.create_pool(app, command, wake, idle_s)
        self.on_demand: Callable[[], bool | None] | None = None
        """The function to call when a due delivery needs isolation."""
        if self._pool is not None:
            self.on_demand = partial(self._request_child, self._pool)
        elif app.worker_settings.children:
            self.on_demand = isolation.warn_isolation_unavailable(app)

    def _request_child(self, pool: isolation.IsolatedProcessPool) -> bool | None:
        """Scale the pool unless the work is paused. Pauses are read in the background, so that no claim waits."""
        if time.monotonic() < self._next_check_at:
            self._scale(pool)
        elif self._pause_check is None or self._pause_check.done():
            self._pause_check = asyncio.create_task(self._check_pauses(pool))
        return self._availability

    async def _check_pauses(self, pool: isolation.IsolatedProcessPool) -> None:
        ledger, settings, previous = self._app.ledger, self._app.worker_settings, self._availability
        handlers = set(filter(settings._runs, [*self._app.job_handlers, WEBHOOK]))
        try:
            self._is_paused = await ledger.read(lambda tx: is_isolated_work_paused(tx, ledger.estimate(), handlers))
        except LedgerError:  # a child's own claim still obeys the pauses
            self._is_paused = False
        self._next_check_at = time.monotonic() + _PAUSE_CHECK_S
        self._scale(pool)
        if self._availability is not previous:
            self._wake()

    def _scale(self, pool: isolation.IsolatedProcessPool) -> None:
        self._availability = None if self._is_paused else pool.scale_to_demand()

    @contextlib.asynccontextmanager
    async def running(self, worker: Worker, stop: asyncio.Event) -> AsyncIterator[None]:
        """Drain the children beside the worker when ``stop`` is set, and close them after the block."""
        if (pool := self._pool) is None:
            yield
            return

        async def drain_on_stop() -> None:
            await stop.wait()
            pool.drain(self._drain_s)

        draining = asyncio.create_task(drain_on_stop())
        try:
            try:
                yield
            finally:
                if self._pause_check is not None:  # it must not start a child now
                    self._pause_check.cancel()
            if worker.burst.is_finished or worker.is_recycling:
                # Neither the end of a burst run nor recycling may interrupt the children, so there is no timeout.
                joined = asyncio.ensure_future(to_daemon_thread(pool.join))
                await asyncio.wait({joined, draining}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            draining.cancel()
            await to_daemon_thread(pool.close, self._drain_s)
