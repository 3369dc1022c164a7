"""Worker registration, with retries that a shutdown can interrupt."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import TypeVar

from redrive.errors import LedgerBusy, LedgerUnavailable
from redrive.worker.failures import backoff

T = TypeVar("T")
_log = logging.getLogger("redrive.worker")


async def unless(stopping: asyncio.Event, work: Awaitable[T]) -> T | None:
    """Return the result of ``work``, or cancel it and return None as soon as ``stopping`` is set."""
    working, stopped = asyncio.ensure_future(work), asyncio.create_task(stopping.wait())
    try:
        await asyncio.wait({working, stopped}, return_when=asyncio.FIRST_COMPLETED)
        return working.result() if working.done() else None
    finally:
        working.cancel()
        stopped.cancel()


async def registered(
    register: Callable[[], Awaitable[int]], stopping: asyncio.Event, random: Callable[[], float]
) -> int | None:
    """Retry ``register()`` until it succeeds and return the worker's number, or None if ``stopping`` is set first.

    There is no time limit, because the write lock's holder may be suspended. ``random`` returns a float in [0, 1).
    """
    failures = 0
    while not stopping.is_set():
        try:
            return await unless(stopping, register())
        except (LedgerBusy, LedgerUnavailable) as exc:
            failures += 1
            _log.warning("worker registration failed (%d in a row), retrying: %s", failures, exc)
            await unless(stopping, asyncio.sleep(backoff(failures, random())))
    return None
