"""The isolated child processes of one run of a worker."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from typing import TYPE_CHECKING

from redrive.process.threads import to_daemon_thread
from redrive.runtime import isolation

if TYPE_CHECKING:
    from redrive.runtime.application import Application
    from redrive.worker.engine import Worker


class WorkerChildren:
    """Starts children for the deliveries that need isolation, if the application allows it, and stops them."""

    def __init__(
        self, app: Application, command: Sequence[str] | None, wake: Callable[[], None], *, burst: bool
    ) -> None:
        self._drain_s = app.worker_settings.drain_s + 1.0
        idle_s = isolation.BURST_IDLE_S if burst else isolation.IDLE_TIMEOUT_S
        self._pool = isolation.create_pool(app, command, wake, idle_s)
        self.on_demand: Callable[[], bool | None] | None = None
        """The function to call when a due delivery needs isolation."""
        if self._pool is not None:
            self.on_demand = self._pool.scale_to_demand
        elif app.worker_settings.children:
            self.on_demand = isolation.warn_isolation_unavailable(app)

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
            yield
            if worker.burst.is_finished or worker.is_recycling:
                # Neither the end of a burst run nor recycling may interrupt the children, so there is no timeout.
                joined = asyncio.ensure_future(to_daemon_thread(pool.join))
                await asyncio.wait({joined, draining}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            draining.cancel()
            await to_daemon_thread(pool.close, self._drain_s)
