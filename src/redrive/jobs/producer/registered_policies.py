"""The settings of other applications' handlers, cached so that a busy producer makes no extra round trips."""

import time
from collections.abc import Iterable
from functools import partial
from typing import Final
from weakref import WeakKeyDictionary

from redrive.domain.policy import ResolvedPolicy
from redrive.ledger.base import Ledger
from redrive.ledger.tables.handlers import HandlerRegistration, find_registration

_CACHE_S: Final = 1.0
_MAX_CACHED: Final = 10_000
_caches: Final[WeakKeyDictionary[Ledger, dict[str, tuple[float, HandlerRegistration]]]] = WeakKeyDictionary()
"""For each ledger and handler, the time at which the entry expires, and the settings."""


def registered_policy(ledger: Ledger, handler: str) -> ResolvedPolicy | None:
    """Return the policy that the handler's newest worker registered, or None."""
    cached = _cached(ledger, handler)
    return cached.policy if cached is not None and cached.policy is not None else _read(ledger, handler).policy


def registered_settings(ledger: Ledger, handler: str) -> HandlerRegistration:
    """Return the settings that the handler's newest worker registered."""
    return _cached(ledger, handler) or _read(ledger, handler)


async def preload_policies(ledger: Ledger, handlers: Iterable[str]) -> None:
    """Fill the cache, so that the other functions do not block the event loop."""
    for handler in handlers:
        if _cached(ledger, handler) is None:
            _store(ledger, handler, await ledger.lookup(partial(find_registration, handler=handler)))


def _cached(ledger: Ledger, handler: str) -> HandlerRegistration | None:
    expires_at, registration = _caches.get(ledger, {}).get(handler, (0.0, None))
    return registration if time.monotonic() < expires_at else None


def _read(ledger: Ledger, handler: str) -> HandlerRegistration:
    return _store(ledger, handler, ledger.lookup_sync(partial(find_registration, handler=handler)))


def _store(ledger: Ledger, handler: str, registration: HandlerRegistration) -> HandlerRegistration:
    cache = _caches.setdefault(ledger, {})
    if len(cache) >= _MAX_CACHED:  # an API's callers choose the names
        cache.clear()
    cache[handler] = (time.monotonic() + _CACHE_S, registration)
    return registration
