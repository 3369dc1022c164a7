"""What takes longer than anybody waits for a page: done beside the requests, and once for all who ask for it."""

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
"""Deliveries that are looked at, or planned, while somebody waits; more are beside the page."""
GOOD_S: Final = 600.0
"""For how long a page is shown again without another look at very many."""
_PER_SECOND: Final = 8_000
"""About so many are looked at."""
_AT_ONCE: Final = 2
"""Each keeps a connection to the ledger busy, and takes time from the requests; others wait for their turn."""
_KEPT: Final = 200
_SWITCH_S: Final = 0.0005
"""How long a thread may keep the interpreter from others meanwhile. A page asks the ledger many short questions, and
waits for its turn after each: with Python's own 5 ms that would be most of its time.
"""


def takes_us(many: int) -> int:
    """About how long it takes to look at so many deliveries, in microseconds."""
    return (many // _PER_SECOND + 1) * 1_000_000


class Task:
    """Something that is being done, or was. ``about`` is what is known of it before it ends."""

    def __init__(self, about: Any) -> None:
        self.about = about
        self._future: Future[Any] = Future()
        self._ended = 0.0

    @property
    def done(self) -> bool:
        """Whether it has ended, well or not."""
        return self._future.done()

    @property
    def age_s(self) -> float:
        """Seconds since it ended; 0 while it has not."""
        return time.monotonic() - self._ended if self.done else 0.0

    @property
    def failed(self) -> bool:
        """Whether it has ended with an error."""
        return self.done and self._future.exception() is not None

    @property
    def lost(self) -> LedgerError | None:
        """The ledger's error that it has ended with: it may succeed when somebody tries again."""
        error = self._future.exception() if self.done else None
        return error if isinstance(error, LedgerError) else None

    def result(self) -> Any:
        """What came of it, or the error that it ended with. Blocks until then."""
        return self._future.result()

    def run(self, do: Callable[[], Any]) -> None:
        """Do it, in this thread."""
        try:
            found = do()
        except BaseException as exc:
            self._ended = time.monotonic()
            self._future.set_exception(exc)
        else:
            self._ended = time.monotonic()
            self._future.set_result(found)


class Late:
    """The tasks of one console. Whatever has the same name is the same task."""

    def __init__(self) -> None:
        self._looks = DaemonExecutor(_AT_ONCE, "redrive-console-looks")
        self._decisions = DaemonExecutor(1, "redrive-console-decisions")
        self._lock = threading.Lock()
        self._known: dict[Hashable, Task] = {}
        self._busy = 0
        self._usual_s = 0.0

    def find(self, name: Hashable) -> Task | None:
        """The newest task of a name, under way or ended."""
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
    ) -> Task:
        """The task that is under way by the first of its names, or has ended well within ``good_s``; else a new one.

        It is also found by all its other names. Without ``beside`` a new one is done before this returns: it is quick.
        What somebody has ``decided`` waits for nobody's looks, and is done one by one.
        """
        with self._lock:
            found = self._known.get(names[0])
            if found is not None and (not found.done or (found.age_s < good_s and not found.failed)):
                return found
            made = Task(about)
            if beside:  # before it is known: what cannot begin must not seem to be under way
                (self._decisions if decided else self._looks).submit(self._run, made, do)
            for name in names:
                self._known.pop(name, None)  # so that it is the last again
                self._known[name] = made
            for name in [name for name, task in self._known.items() if task.done][: max(0, len(self._known) - _KEPT)]:
                del self._known[name]
        if not beside:
            made.run(do)
        return made

    def _run(self, task: Task, do: Callable[[], Any]) -> None:
        with self._lock:
            if not self._busy:
                self._usual_s = sys.getswitchinterval()
                sys.setswitchinterval(min(self._usual_s, _SWITCH_S))
            self._busy += 1
        try:
            task.run(do)
        finally:
            with self._lock:
                self._busy -= 1
                if not self._busy:
                    sys.setswitchinterval(self._usual_s)
