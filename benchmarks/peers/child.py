"""Shared by the Python queues' processes, whose arguments are ``enqueue|work URL COUNT``.

``enqueue`` creates the schema, and prints its jobs per second. ``work`` runs until it is killed. When its last job
has started, it writes the monotonic time of the first to the file ``first-start``.
"""

import itertools
import logging
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

BATCH = 1000
FIRST_START = "first-start"


def job_counter(count: int) -> Callable[[], None]:
    """Return the function that each job calls."""
    numbers, first_start = itertools.count(1), 0.0

    def count_job() -> None:
        nonlocal first_start
        first_start = first_start or time.monotonic()
        if next(numbers) == count:
            Path(FIRST_START).write_text(str(first_start))

    return count_job


async def time_batches(count: int, enqueue: Callable[[range], Awaitable[object]]) -> None:
    started_at = time.monotonic()
    for first in range(0, count, BATCH):
        await enqueue(range(first, min(first + BATCH, count)))
    print(count / (time.monotonic() - started_at))


def start() -> tuple[str, str, int]:
    """Turn logging off, and return the role, URL and job count."""
    logging.disable()
    role, url, count = sys.argv[1:]
    return role, url, int(count)
