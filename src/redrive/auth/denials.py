"""Audit logging of denied requests, rate limited so that a flood cannot fill the ledger."""

from __future__ import annotations

import threading
import time
from collections import Counter
from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from redrive.operations.audit import Audit

MOST: Final = 60
_KNOWN: Final = 10_000


class _Audited(Protocol):
    @property
    def audit(self) -> Audit: ...


class DenialRecorder:
    """A thread-safe recorder of denied requests for the API or the console.

    Writes at most ``most`` entries per actor per minute; the next entry reports how many were suppressed. With
    ``together``, all actors share one limit, which suits unauthenticated requests.
    """

    def __init__(self, app: _Audited, most: int = MOST, *, together: bool = False) -> None:
        self._app = app
        self._most = most
        self._together = together
        self._minute = 0
        self._written: Counter[str] = Counter()
        self._unwritten: Counter[str] = Counter()
        self._lock = threading.Lock()

    def tell(self, actor: str, doing: str, why: str) -> int | None:
        """Record a denied request. Return the audit entry's number, or None if the entry was suppressed."""
        key, minute = "" if self._together else str(actor), int(time.monotonic() // 60)
        with self._lock:
            if minute != self._minute:
                self._minute = minute
                self._written.clear()
            if self._written[key] >= self._most:
                if key in self._unwritten or len(self._unwritten) < _KNOWN:
                    self._unwritten[key] += 1
                return None
            self._written[key] += 1
            before = self._unwritten.pop(key, 0)
        more = f"; {before:,} more were refused since the last such entry" if before else ""
        return self._app.audit.refuse(actor, doing, why + more)
