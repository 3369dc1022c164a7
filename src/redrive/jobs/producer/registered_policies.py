"""The retry policies of other applications' handlers, cached so that a busy producer makes no extra round trips."""

import time
from collections.abc import Iterable
from functools import partial
from typing import Final
from weakref import WeakKeyDictionary

from redrive.domain.policy import ResolvedPolicy
from redrive.ledger.base import Ledger
from redrive.ledger.tables.handlers import find_policy

_CACHE_S: Final = 1.0
_caches: Final[WeakKeyDictionary[Ledger, dict[str, tuple[float, ResolvedPolicy]]]] = WeakKeyDictionary()
"""For each ledger and handler, the time at which the entry expires, and the policy."""


def registered_policy(ledger: Ledger, handler: str) -> ResolvedPolicy | None:
    """Return the policy that the handler's newest worker registered, or None."""
    return _cached(ledger, handler) or _store(
        ledger, handler, ledger.lookup_sync(partial(find_policy, handler=handler))
    )


async def preload_policies(ledger: Ledger, handlers: Iterable[str]) -> None:
    """Fill the cache, so that :func:`registered_policy` does not block the event loop."""
    for handler in handlers:
        if _cached(ledger, handler) is None:
            _store(ledger, handler, await ledger.lookup(partial(find_policy, handler=handler)))


def _cached(ledger: Ledger, handler: str) -> ResolvedPolicy | None:
    expires_at, policy = _caches.get(ledger, {}).get(handler, (0.0, None))
    return policy if time.monotonic() < expires_at else None


def _store(ledger: Ledger, handler: str, policy: ResolvedPolicy | None) -> ResolvedPolicy | None:
    if policy is not None:
        _caches.setdefault(ledger, {})[handler] = (time.monotonic() + _CACHE_S, policy)
    return policy
