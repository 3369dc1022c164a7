"""Workers that run in the application's own event loop."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

from redrive.errors import RedriveError

_log = logging.getLogger("redrive.worker")


@contextlib.contextmanager
def logging_failure() -> Iterator[None]:
    """Log the error that ends a worker, because its task may not be awaited until the application shuts down."""
    try:
        yield
    except RedriveError as exc:
        _log.error("the worker has stopped and runs no more jobs: %s%s", exc, f"; {exc.hint}" if exc.hint else "")
        raise
    except Exception:
        _log.exception("the worker has stopped and runs no more jobs")
        raise


class EmbeddedWorker:
    """Runs a worker until it is stopped. A sandbox can shut the worker down and restart it in the meantime."""

    def __init__(self, *, is_suspended: bool) -> None:
        self.loop = asyncio.get_running_loop()
        self._is_suspended = is_suspended
        self._interrupt = asyncio.Event()
        self._running = asyncio.Lock()

    async def run(self, work: Callable[[asyncio.Event], Awaitable[object]], stop: asyncio.Event) -> None:
        """Run ``work``, which returns once its event is set, whenever the worker is not suspended."""
        while True:
            async with _following(stop) as self._interrupt:
                if self._is_suspended:
                    await self._interrupt.wait()
                else:
                    async with self._running:
                        await work(self._interrupt)
                    if not self._is_suspended:
                        return
            if stop.is_set():
                return

    async def suspend(self) -> bool:
        """Shut the worker down gracefully. Return False if it was already suspended."""
        if self._is_suspended:
            return False
        self._is_suspended = True
        self._interrupt.set()
        async with self._running:
            return True

    def resume(self) -> None:
        """Restart a suspended worker."""
        self._is_suspended = False
        self._interrupt.set()


@contextlib.asynccontextmanager
async def _following(leader: asyncio.Event) -> AsyncIterator[asyncio.Event]:
    """Yield a new event that is set when ``leader`` is."""
    follower = asyncio.Event()
    if leader.is_set():
        follower.set()

    async def follow() -> None:
        try:
            await leader.wait()
        finally:
            follower.set()

    task = asyncio.create_task(follow())
    try:
        yield follower
    finally:
        task.cancel()
        await asyncio.wait({task})
