"""Background execution of queries too slow for a page load. Identical concurrent requests share one task."""

import sys
import threading
import time
from collections.abc import Callable, Hashable, Sequence
from concurrent.futures import Future, wait
from typing import Any, Final

from redrive.errors import LedgerError
from redrive.process.threads import DaemonExecutor

MAX_INLINE_DELIVERIES: Final = 3_000
"""Maximum number of deliveries inspected or planned during a request. Larger selections run in the background."""
RESULT_TTL_S: Final = 600.0
"""Seconds for which a background result is reused."""
_ROWS_PER_SECOND: Final = 8_000
"""Approximate number of deliveries inspected per second."""
_MAX_PREVIEWS: Final = 2
"""Maximum number of concurrent previews. Each uses a ledger connection and competes with requests for CPU."""
_MAX_LENGTHY: Final = 3
_MAX_CACHED: Final = 200
_SWITCH_INTERVAL_S: Final = 0.0005
"""GIL switch interval while a task runs.

A page makes many short queries and waits for the GIL after each. At Python's default of 5 ms, those waits would
dominate its response time.
"""


def estimate_duration_us(many: int) -> int:
    """Estimate the time to inspect ``many`` deliveries, in microseconds."""
    return (many // _ROWS_PER_SECOND + 1) * 1_000_000


class BackgroundQuery:
    """A slow console query, running or finished. ``about`` holds metadata that is available before the result."""

    def __init__(self, about: Any) -> None:
        self.about = about
        """Metadata that a page can show before the result is ready, such as when the query began."""
        self._future: Future[Any] = Future()
        self._created_at, self._finished_at = time.monotonic(), 0.0

    @property
    def done(self) -> bool:
        """Whether the task has finished, successfully or not."""
        return self._future.done()

    @property
    def age_s(self) -> float:
        """Seconds since the task finished, or 0 if it has not."""
        return time.monotonic() - self._finished_at if self.done else 0.0

    @property
    def failed(self) -> bool:
        """Whether the task raised an exception."""
        return self.done and self._future.exception() is not None

    @property
    def lost(self) -> LedgerError | None:
        """The ledger error that the task raised, if any. A retry may succeed."""
        error = self._future.exception() if self.done else None
        return error if isinstance(error, LedgerError) else None

    def wait(self, until_age_s: float) -> bool:
        """Wait until the task finishes or is ``until_age_s`` seconds old, and return whether it has finished."""
        wait([self._future], max(0.0, self._created_at + until_age_s - time.monotonic()))
        return self.done

    def result(self) -> Any:
        """Wait for the task, then return its result or raise its exception."""
        return self._future.result()

    def run(self, do: Callable[[], Any]) -> None:
        """Run the task in the calling thread."""
        try:
            result = do()
        except BaseException as exc:
            self._finished_at = time.monotonic()
            self._future.set_exception(exc)
        else:
            self._finished_at = time.monotonic()
            self._future.set_result(result)


class BackgroundQueries:
    """A console's background tasks, deduplicated by name."""

    def __init__(self) -> None:
        self._previews = DaemonExecutor(_MAX_PREVIEWS, "redrive-console-looks")
        self._writes = DaemonExecutor(1, "redrive-console-decisions")
        self._lengthy = DaemonExecutor(_MAX_LENGTHY, "redrive-console-sweeps")
        self._lock = threading.Lock()
        self._tasks: dict[Hashable, BackgroundQuery] = {}
        self._running_count = 0
        self._saved_interval_s = 0.0
        """The GIL switch interval to restore when the last running task ends."""

    def find(self, name: Hashable) -> BackgroundQuery | None:
        """Return the newest task with this name, running or finished."""
        return self._tasks.get(name)

    def begin(
        self,
        names: Sequence[Hashable],
        do: Callable[[], Any],
        *,
        about: Any = None,
        good_s: float = 0.0,
        beside: bool = True,
        decided: bool = False,
        lengthy: bool = False,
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
            lengthy: Whether the task can take hours. Such tasks have their own threads, so they cannot delay a replay.
        """
        with self._lock:
            existing_task = self._tasks.get(names[0])
            if existing_task is not None and (
                not existing_task.done or (existing_task.age_s < good_s and not existing_task.failed)
            ):
                return existing_task
            new_task = BackgroundQuery(about)
            if beside:  # submit before registering, so that a task that fails to start never appears to be running
                executor = self._lengthy if lengthy else self._writes if decided else self._previews
                executor.submit(self._run, new_task, do)
            for name in names:
                self._tasks.pop(name, None)  # move the name to the end of the eviction order
                self._tasks[name] = new_task
            for name in [name for name, task in self._tasks.items() if task.done][
                : max(0, len(self._tasks) - _MAX_CACHED)
            ]:
                del self._tasks[name]
        if not beside:
            new_task.run(do)
        return new_task

    def _run(self, task: BackgroundQuery, function: Callable[[], Any]) -> None:
        """Run a task with a shorter GIL switch interval, so that it does not slow down page requests."""
        with self._lock:
            if not self._running_count:
                self._saved_interval_s = sys.getswitchinterval()
                sys.setswitchinterval(min(self._saved_interval_s, _SWITCH_INTERVAL_S))
            self._running_count += 1
        try:
            task.run(function)
        finally:
            with self._lock:
                self._running_count -= 1
                if not self._running_count:
                    sys.setswitchinterval(self._saved_interval_s)
