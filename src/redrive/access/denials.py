"""Audit logging of denied requests, rate limited so that a flood cannot fill the ledger."""

import threading
import time
from collections import Counter
from collections.abc import Hashable
from typing import Final, Protocol

from redrive.domain.actor import budget_key
lazy from redrive.access.audit import Audit

MAX_RECORDED_DENIALS: Final = 60
_MAX_TRACKED_ACTORS: Final = 10_000


class _Audited(Protocol):
    @property
    def audit(self) -> Audit: ...


class DenialRecorder:
    """A thread-safe recorder of denied requests for the API or the console.

    Writes at most ``most`` entries per actor per minute; the next entry reports how many were suppressed. With
    ``together``, all actors share one limit, which suits unauthenticated requests.
    """

    def __init__(self, app: _Audited, most: int = MAX_RECORDED_DENIALS, *, together: bool = False) -> None:
        self._app = app
        self._max_per_minute = most
        self._shared_limit = together
        self._minute = 0
        self._logged_counts: Counter[Hashable] = Counter()
        self._suppressed_counts: Counter[Hashable] = Counter()
        self._lock = threading.Lock()

    def record(self, actor: str, doing: str, why: str) -> int | None:
        """Record a denied request. Return the audit entry's number, or None if the entry was suppressed."""
        key, minute = "" if self._shared_limit else budget_key(actor), int(time.monotonic() // 60)
        with self._lock:
            if minute != self._minute:
                self._minute = minute
                self._logged_counts.clear()
            if self._logged_counts[key] >= self._max_per_minute:
                if key in self._suppressed_counts or len(self._suppressed_counts) < _MAX_TRACKED_ACTORS:
                    self._suppressed_counts[key] += 1
                return None
            self._logged_counts[key] += 1
            suppressed_count = self._suppressed_counts.pop(key, 0)
        suffix = f"; {suppressed_count:,} more were refused since the last such entry" if suppressed_count else ""
        return self._app.audit._refuse(actor, doing, why + suffix)
