"""Metrics of cleanup policies, collected so that a slow swept database cannot fail a scrape."""

import logging
import threading
import time
from collections.abc import Callable, Iterable
from typing import Final

from redrive.domain.metrics import SweepBacklog

MAX_WAIT_S: Final = 3.0
"""The longest that a scrape waits for new counts before it uses the previous ones."""
FAST_COUNT_S: Final = 1.0
"""A count that takes less time than this is repeated on every scrape."""
CACHE_FACTOR: Final = 50
"""A slower count is reused for this multiple of its duration."""
_log = logging.getLogger("redrive.cleanup")


class Monitor:
    """Calls ``count`` for each policy in a background thread, and remembers the results."""

    def __init__(self, count: Callable[[str], SweepBacklog]) -> None:
        self._count = count
        """Counts a policy's overdue rows, given its name. The name is also the key of the dictionaries below."""
        self._results: dict[str, SweepBacklog] = {}
        self._threads: dict[str, threading.Thread] = {}
        self._fresh_until: dict[str, float] = {}
        """Monotonic time until which a result is reused instead of counted again."""

    def start(self, policies: Iterable[str]) -> Callable[[], dict[str, SweepBacklog | None]]:
        """Start the counts, and return a function that waits for each policy's latest backlog.

        A backlog is None if its count failed, or if the first one is still running.
        """
        names, deadline = sorted(policies), time.monotonic() + MAX_WAIT_S
        threads = [self._start_refresh(name) for name in names if self._is_due(name)]

        def collect() -> dict[str, SweepBacklog | None]:
            for thread in threads:
                thread.join(max(0, deadline - time.monotonic()))
            return {name: self._results.get(name) for name in names}

        return collect

    def _is_due(self, policy: str) -> bool:
        running = policy in self._threads and self._threads[policy].is_alive()
        return not running and time.monotonic() >= self._fresh_until.get(policy, 0)

    def _start_refresh(self, policy: str) -> threading.Thread:
        thread = threading.Thread(target=self._refresh, args=(policy,), name="redrive-sweep-metrics", daemon=True)
        thread.start()
        self._threads[policy] = thread
        return thread

    def _refresh(self, policy: str) -> None:
        started_s = time.monotonic()
        try:
            self._results[policy] = self._count(policy)
        except Exception as exc:  # the policy's divide function can raise anything
            self._results.pop(policy, None)
            _log.warning("cannot count the overdue rows of %s: %s", policy, exc)
        else:
            elapsed_s = time.monotonic() - started_s
            self._fresh_until[policy] = started_s + (CACHE_FACTOR * elapsed_s if elapsed_s > FAST_COUNT_S else 0)
