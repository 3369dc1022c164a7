"""Runs the importer in a Celery worker's main process, so that failures are stored without any other process."""

import contextlib
import os
import random
import threading
import time
from collections.abc import Iterator
from importlib import import_module
from typing import Final, cast

from redrive.app import Redrive
from redrive.brokers.broker import ClaimRefused
from redrive.brokers.claims import CLAIM_TIMEOUT_S, claim_queues
from redrive.brokers.dead_letters.readers import ReportReader, open_reader
from redrive.brokers.dead_letters.report_importer import ReportImporter
from redrive.brokers.settings import QueueSettings
from redrive.domain.values import DEFAULT_APPLICATION
from redrive.errors import ConfigError, LedgerError
from redrive.ledger import opening
from redrive.ledger.base import Ledger
from redrive.process import fork
from redrive.process.event_loops import run_coroutine
from redrive.process.greenlets import halt_if_forked
from redrive.process.threads import start_thread
from redrive.runtime.deployment import declare_application
from redrive.worker.failures import FailureStreak
lazy from redrive.runtime.internals import AppInternals

_LINGER_S: Final = 0.05
"""Time to collect a batch."""


class ImportThread:
    """Polls the broker, and connects to the ledger only at the start and while reports arrive."""

    def __init__(self, app: Redrive, queue: QueueSettings) -> None:
        self._app, self._queue, self._pid = app, queue, os.getpid()
        self._reader = cast("ReportReader", open_reader(queue))
        self._wakeup, self._stopping = threading.Event(), threading.Event()
        self._failures = FailureStreak("importing the results of Celery tasks", random.random)
        self._is_registered = False
        self._deadline = float("inf")
        self._thread = start_thread(lambda: run_coroutine(self._run()), "redrive-celery-import")

    def wake(self) -> None:
        """Import without waiting for the next poll."""
        self._wakeup.set()

    def stop(self, timeout_s: float) -> None:
        """Import for up to ``timeout_s`` more seconds. Any remaining reports stay in the broker."""
        self._deadline = time.monotonic() + timeout_s
        self._stopping.set()
        self._wakeup.set()
        self._thread.join(timeout_s)

    async def _run(self) -> None:
        """Import until stopped. The event loop has no other task, so this one may block."""
        is_last_round = False
        while not is_last_round and time.monotonic() < self._deadline:
            halt_if_forked(self._pid)
            is_last_round = self._stopping.is_set()
            try:
                if not self._is_registered or await self._reader.has_reports():
                    await self._import_until_idle()
                else:
                    self._failures.record_success()
                    self._wait()
            except Exception as error:
                self._stopping.wait(self._failures.record_failure(error))
        await self._reader.close()

    async def _import_until_idle(self) -> None:
        with open_own_ledger(self._app) as ledger:
            importer = ReportImporter(ledger, self._queue, self._reader)
            await importer.register()
            self._is_registered = True
            while time.monotonic() < self._deadline:
                halt_if_forked(self._pid)
                has_imported = await self._reader.has_reports() and await importer.read_batch() is None
                self._failures.record_success()
                if not (has_imported or self._wait()):
                    return

    def _wait(self) -> bool:
        """Wait until the next poll, and return whether this worker has published a report in the meantime."""
        if self._stopping.is_set() or not self._wakeup.wait(self._reader.poll_interval_s):
            return False
        self._stopping.wait(_LINGER_S)
        self._wakeup.clear()
        return True


def refuse_collision(app: Redrive, queue: QueueSettings) -> None:
    """Exit if another application has the capture's name, or another ledger its queue. An outage is ignored."""
    refusals: list[ClaimRefused | ConfigError] = []

    def claim() -> None:
        try:
            with open_own_ledger(app) as ledger:
                run_coroutine(claim_queues(ledger, [queue]))
                if app.name != DEFAULT_APPLICATION:
                    try:
                        declare_application(AppInternals(app), ledger)
                    except ConfigError as collision:
                        refusals.append(collision)
        except ClaimRefused as refusal:
            refusals.append(refusal)
        except Exception:  # noqa: S110 - the importer reports an unusable ledger
            pass

    start_thread(claim, "redrive-celery-claim").join(CLAIM_TIMEOUT_S)
    if refusals:  # Celery only logs any other exception of a signal's receiver
        raise SystemExit(f"redrive: {refusals[0].message}\nhint: {refusals[0].hint}")


@contextlib.contextmanager
def open_own_ledger(app: Redrive) -> Iterator[Ledger]:
    """Open a ledger for this thread alone. ``app.ledger`` would delay the pool's forks while it connects."""
    url = AppInternals(app).place
    if opening.is_postgres(url):
        with fork.FORK_LOCK:  # a fork must not interrupt an import
            opening.check_url(url)
            import_module("redrive.ledger.postgres.ledger")
    ledger = opening.open_ledger(url, app.environment)
    try:
        yield ledger
    finally:
        with contextlib.suppress(LedgerError, OSError):
            ledger.close()
