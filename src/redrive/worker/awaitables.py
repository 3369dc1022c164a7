"""Handles the awaitables and futures that application code returns in place of a result."""

from __future__ import annotations

import asyncio
import inspect
from concurrent.futures import Future
from typing import Any


def is_pending(value: object) -> bool:
    """Return whether ``value`` is an awaitable or a future."""
    return isinstance(value, Future) or inspect.isawaitable(value)


async def await_nested(value: Any) -> Any:
    """Await any awaitable or future that a handler returned, because its work may not have started yet."""
    while value is not None and is_pending(value):
        value = await (asyncio.wrap_future(value) if isinstance(value, Future) else value)
    return value
