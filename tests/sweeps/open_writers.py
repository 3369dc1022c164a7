"""Commit a PostgreSQL transaction in the middle of a statement of a batch."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import psycopg


@contextmanager
def commit_when_awaited(writer: psycopg.Connection[Any]) -> Iterator[None]:
    """Commit the open transaction as soon as another one waits for it, or else at the end of the block."""
    ended = threading.Event()
    waiters = "SELECT 1 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY(pg_blocking_pids(pid))"

    def commit() -> None:
        while not ended.wait(0.005) and not writer.execute(waiters).fetchone():
            pass
        writer.commit()

    with ThreadPoolExecutor(1) as pool:
        committed = pool.submit(commit)
        try:
            yield
        finally:
            ended.set()
            committed.result()
