"""Handles the awaitables and futures that application code returns in place of a result."""

import asyncio
import inspect
from concurrent.futures import Future
from contextvars import ContextVar
from typing import Any, Final

JOB_LOOP: Final[ContextVar[asyncio.AbstractEventLoop]] = ContextVar("redrive_job_loop")
"""In a sync job's thread, the event loop that waits for the job."""


def is_pending(value: object) -> bool:
    """Return whether ``value`` is an awaitable or a future."""
    return isinstance(value, Future) or inspect.isawaitable(value)


async def await_nested(value: Any) -> Any:
    """Await any awaitable or future that a handler returned, because its work may not have started yet."""
    while value is not None and is_pending(value):
        value = await (asyncio.wrap_future(value) if isinstance(value, Future) else value)
    return value
