"""Throttled background writes of job progress."""

import asyncio
import contextlib
import itertools
import logging
import threading
import time
from collections.abc import Callable, Iterator
from typing import Final

from redrive.domain.delivery import Lease, LeaseKey, lease_key
from redrive.domain.results import JobProgress
from redrive.ledger.statements import sql
from redrive.ledger.tx import Row
from redrive.process import fork
from redrive.process.threads import start_thread
lazy from redrive.ledger.base import Ledger

INTERVAL_S: Final = 1.0
_FLUSH_S: Final = 2.0
"""Maximum seconds that an outcome waits for the last report to be stored."""
_log = logging.getLogger("redrive.jobs")


class ProgressWriter:
    """Stores the latest progress of all running attempts, in one transaction per interval.

    Handlers never wait for the write, because they may be on the event loop or hold SQLite's write lock.
    """

    def __init__(self, ledger: Callable[[], Ledger]) -> None:
        self._ledger = ledger
        self._revisions = itertools.count()
        self._reset()
        fork.register_after_fork(self, ProgressWriter._reset)

    def _reset(self) -> None:
        self._lock = threading.Lock()
        self._pending: dict[LeaseKey, Row] = {}
        self._thread: threading.Thread | None = None

    def report(self, lease: Lease, progress: JobProgress) -> None:
        """Queue an attempt's progress, replacing any earlier report that is not stored yet. Thread-safe."""
        key = lease_key(lease)
        with self._lock:
            self._pending[key] = (*key, next(self._revisions), progress.done, progress.total, progress.message)
            if self._thread is None:
                with _best_effort():
                    self._thread = start_thread(self._run, "redrive-progress")

    async def flush(self, lease: Lease) -> None:
        """Store an attempt's last report. Call this before recording its outcome, which ends the lease."""
        with self._lock:
            row = self._pending.pop(lease_key(lease), None)
        if row is not None:
            with _best_effort():
                async with asyncio.timeout(_FLUSH_S):
                    await self._ledger().transact(lambda tx, now: tx.run(sql("progress_set"), row))

    def _run(self) -> None:
        while True:
            time.sleep(INTERVAL_S)
            with self._lock:
                if not self._pending:
                    self._thread = None
                    return
                batch = self._pending.copy()
            with _best_effort():
                self._write(batch)

    def _write(self, batch: dict[LeaseKey, Row]) -> None:
        self._ledger().transact_sync(lambda tx, now: tx.many(sql("progress_set"), sorted(batch.values())))
        with self._lock:  # reports stay pending until stored, so that flush() cannot miss one
            self._pending = {key: row for key, row in self._pending.items() if row is not batch.get(key)}


@contextlib.contextmanager
def _best_effort() -> Iterator[None]:
    try:
        yield
    except Exception as exc:  # progress must never change a job's outcome
        _log.warning("could not store job progress: %r", exc)
