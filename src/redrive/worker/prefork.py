"""Handlers that run in a fixed number of forked processes, which take the place of the worker's slots for them."""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol


class Prefork(Protocol):
    """The size, limits and life cycle of the processes that a set of isolated handlers share."""

    processes: int
    max_jobs: int | None
    max_memory: int | None
    """Limits at which a process is replaced. With None, the worker's setting applies."""

    def in_template(self, *, is_main: bool) -> contextlib.AbstractContextManager[Callable[[], None]]:
        """Surround the life of the process that forks the others. Give a function to call after the first forks.

        ``is_main`` is False for the additional template that retries a delivery alone after a worker has crashed.
        """

    def in_child(self) -> contextlib.AbstractContextManager[None]:
        """Surround the life of a forked process, in its main thread."""

    def cancellation_signal(self, seq: int) -> int | None:
        """Return the signal, if any, that asks the process of a cancelled job to stop it. Blocks."""


@dataclass(eq=False)
class ProcessSlots:
    """One slot for each forked process that is ready to run jobs."""

    count: int = 0
    used: int = 0
    on_added: Callable[[], None] = lambda: None
    on_failed: Callable[[Exception], None] = lambda error: None
    """Called when a process fails to start while there is no other."""
