"""How long a connection to each endpoint can be idle and still be reused.

A request that is written while the receiver closes the connection has an unknown outcome. A timeout is therefore never
tested with a request: it is either announced by the receiver, or learned by watching connections that are not reused.
"""

import re
from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass
from math import inf
from typing import Final

from redrive.webhooks.sender.request import HttpEndpoint

ASSUMED_TIMEOUT_S: Final = 5.0
"""The idle timeout of an unknown receiver, as in Apache, Node.js and Uvicorn."""
MARGIN_S: Final = 2.0
"""Seconds before a timeout at which reuse ends, to allow for network delay and imprecise timers."""
CLOSE_MEMORY_S: Final = 300.0
"""Seconds for which a close is remembered."""
MAX_ENDPOINTS: Final = 20_000
_TOLERANCE_S: Final = 0.5
"""Times that differ by less than this many seconds count as equal."""
_TIMEOUT_PARAMETER: Final = re.compile(rb'(?:^|[,;\s])timeout\s*=\s*"?([0-9]{1,9})', re.IGNORECASE)


def announced_timeout(headers: Iterable[tuple[bytes, bytes]]) -> int | None:
    """Return the shortest ``timeout``, in seconds, of a response's ``Keep-Alive`` headers."""
    timeouts = [text for name, value in headers if name == b"keep-alive" for text in _TIMEOUT_PARAMETER.findall(value)]
    return min(map(int, timeouts)) if timeouts else None


@dataclass(slots=True)
class _IdleHistory:
    survived_s: float = ASSUMED_TIMEOUT_S
    """The longest idle time after which a connection was still open. A close lowers it."""
    closed_after_s: float = inf
    """The shortest idle time after which the receiver recently closed a connection."""
    closed_at: float = -inf
    is_repeated: bool = False
    """Whether that close has recurred, and so overrules later survivals. A single one may have been a restart, but
    several mean that one of the endpoint's servers has a shorter timeout."""


_NO_HISTORY: Final = _IdleHistory()


class IdleTimeouts:
    """Observations of the most recent endpoints' idle connections. ``now`` is event loop time."""

    def __init__(self) -> None:
        self._histories: OrderedDict[HttpEndpoint, _IdleHistory] = OrderedDict()

    def reusable_s(self, endpoint: HttpEndpoint, announced_s: float | None, now: float) -> float:
        """Return the idle time below which a connection can be reused."""
        history = self._histories.get(endpoint, _NO_HISTORY)
        timeout_s = history.survived_s
        if announced_s is not None:
            # A proxy in front of the receiver can close sooner than the receiver announces.
            is_credible = announced_s <= history.closed_after_s + _TOLERANCE_S
            timeout_s = announced_s if is_credible else min(announced_s, timeout_s)
        if history.is_repeated and now < history.closed_at + CLOSE_MEMORY_S:
            timeout_s = min(timeout_s, history.closed_after_s)
        return max(timeout_s - MARGIN_S, timeout_s / 2)

    def record_survival(self, endpoint: HttpEndpoint, idle_s: float) -> None:
        """Record that a connection is still open after ``idle_s`` seconds."""
        history = self._history(endpoint)
        history.survived_s = max(history.survived_s, idle_s)

    def record_close(self, endpoint: HttpEndpoint, idle_s: float, now: float) -> None:
        """Record the receiver's close. It may have been noticed late, so it is no evidence of survival."""
        history = self._history(endpoint)
        history.survived_s = min(history.survived_s, idle_s)
        since_s = now - history.closed_at
        if since_s >= CLOSE_MEMORY_S:
            history.closed_after_s, history.closed_at, history.is_repeated = idle_s, now, False
        elif idle_s <= history.closed_after_s + _TOLERANCE_S:
            is_shorter = idle_s < history.closed_after_s - _TOLERANCE_S
            history.is_repeated = not is_shorter and (history.is_repeated or since_s > _TOLERANCE_S)
            history.closed_after_s, history.closed_at = min(history.closed_after_s, idle_s), now

    def _history(self, endpoint: HttpEndpoint) -> _IdleHistory:
        history = self._histories.setdefault(endpoint, _IdleHistory())
        self._histories.move_to_end(endpoint)
        if len(self._histories) > MAX_ENDPOINTS:
            self._histories.popitem(last=False)
        return history
