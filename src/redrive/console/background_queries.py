"""Background execution of queries too slow for a page load. Identical concurrent requests share one task."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Callable, Hashable, Sequence
from concurrent.futures import Future
from typing import Any, Final

from redrive.errors import LedgerError
from redrive.process.threads import DaemonExecutor

QUICK: Final = 3_000
"""Maximum number of deliveries inspected or planned during a request. Larger selections run in the background."""
GOOD_S: Final = 600.0
"""Seconds for which a background result is reused."""
_PER_SECOND: Final = 8_000
"""Approximate number of deliveries inspected per second."""
_MAX_PREVIEWS: Final = 2
"""Maximum number of concurrent previews. Each uses a ledger connection and competes with requests for CPU."""
_MAX_CACHED: Final = 200
_SWITCH_S: Final = 0.0005
"""GIL switch interval while a task runs.

A page makes many short queries and waits for the GIL after each. At Python's default of 5 ms, those waits would
dominate its response time.
"""


def takes_us(many: int) -> int:
    """Estimate the time to inspect ``many`` deliveries, in microseconds."""
    return (many // _PER_SECOND + 1) * 1_000_000


class BackgroundQuery:
    """A slow console query, running or finished. ``about`` holds metadata that is available before the result."""

    def __init__(self, about: Any) -> None:
        self.about = about
        self._future: Future[Any] = Future()
        self._ended = 0.0

    @property
    def done(self) -> bool:
        """Whether the task has finished, successfully or not."""
        return self._future.done()

    @property
    def age_s(self) -> float:
        """Seconds since the task finished, or 0 if it has not."""
        return time.monotonic() - self._ended if self.done else 0.0

    @property
    def failed(self) -> bool:
        """Whether the task raised an exception."""
        return self.done and self._future.exception() is not None

    @property
    def lost(self) -> LedgerError | None:
        """The ledger error that the task raised, if any. A retry may succeed."""
        error = self._future.exception() if self.done else None
        return error if isinstance(error, LedgerError) else None

    def result(self) -> Any:
        """Wait for the task, then return its result or raise its exception."""
        return self._future.result()

    def run(self, do: Callable[[], Any]) -> None:
        """Run the task in the calling thread."""
        try:
            found = do()
        except BaseException as exc:
            self._ended = time.monotonic()
            self._future.set_exception(exc)
        else:
            self._ended = time.monotonic()
            self._future.set_result(found)


class BackgroundQueries:
    """A console's background tasks, deduplicated by name."""

    def __init__(self) -> None:
        self._previews = DaemonExecutor(_MAX_PREVIEWS, "redrive-console-looks")
        self._writes = DaemonExecutor(1, "redrive-console-decisions")
        self._lock = threading.Lock()
        self._known: dict[Hashable, BackgroundQuery] = {}
        self._busy = 0
        self._saved_interval_s = 0.0

    def find(self, name: Hashable) -> BackgroundQuery | None:
        """Return the newest task with this name, running or finished."""
        return self._known.get(name)

    def begin(
        self,
        names: Sequence[Hashable],
        do: Callable[[], Any],
        *,
        about: Any = None,
        good_s: float = 0.0,
        beside: bool = True,
        decided: bool = False,
    ) -> BackgroundQuery:
        """Start a task, or return a running or recently successful one with the same name.

        Args:
            names: Keys under which :meth:`find` returns the task. The first is used for deduplication.
            do: The function to run.
            about: Metadata stored on the task.
            good_s: Seconds for which a successful result is reused.
            beside: Whether to run in the background. If false, a new task finishes before this method returns.
            decided: Whether the task makes changes. Such tasks have their own serial queue, so previews cannot delay
                them.
        """
        with self._lock:
            found = self._known.get(names[0])
            if found is not None and (not found.done or (found.age_s < good_s and not found.failed)):
                return found
            made = BackgroundQuery(about)
            if beside:  # submit before registering, so that a task that fails to start never appears to be running
                (self._writes if decided else self._previews).submit(self._run, made, do)
            for name in names:
                self._known.pop(name, None)  # move the name to the end of the eviction order
                self._known[name] = made
            for name in [name for name, task in self._known.items() if task.done][
                : max(0, len(self._known) - _MAX_CACHED)
            ]:
                del self._known[name]
        if not beside:
            made.run(do)
        return made

    def _run(self, task: BackgroundQuery, do: Callable[[], Any]) -> None:
        with self._lock:
            if not self._busy:
                self._saved_interval_s = sys.getswitchinterval()
                sys.setswitchinterval(min(self._saved_interval_s, _SWITCH_S))
            self._busy += 1
        try:
            task.run(do)
        finally:
            with self._lock:
                self._busy -= 1
                if not self._busy:
                    sys.setswitchinterval(self._saved_interval_s)
