"""Stores a Celery worker's reports from a background thread, so that the worker never waits for the ledger."""

from __future__ import annotations

import contextlib
import logging
import random
import threading
import time
from collections import deque
from collections.abc import Sequence
from functools import partial
from importlib import import_module
from itertools import accumulate, islice
from typing import TYPE_CHECKING, Final

from redrive.bridge.settings import QueueSettings
from redrive.contrib.celery.backup import BrokerBackup, TaskResult
from redrive.contrib.celery.letters import TenantFunction, store_results, to_dead_letter
from redrive.contrib.celery.reports import TaskFailure, TaskReport
from redrive.errors import LedgerError
from redrive.ledger import opening
from redrive.ledger.base import Ledger
from redrive.process import fork
from redrive.process.greenlets import Rebuilt
from redrive.process.threads import start_thread
from redrive.worker.failures import FailureStreak

if TYPE_CHECKING:
    from redrive.app import Redrive

_log = logging.getLogger("redrive.celery")
MAX_BUFFERED: Final = 10_000
MAX_BUFFERED_BYTES: Final = 64 * 2**20
FLUSH_TIMEOUT_S: Final = 5.0
BROKER_TIMEOUT_S: Final = 5.0
"""Time without progress after which a stopping worker gives up on the broker."""
_BATCH_SIZE: Final = 100
_BATCH_BYTES: Final = 8 * 2**20
_LINGER_S: Final = 0.05
"""Time to collect a batch."""
_IDLE_S: Final = 30.0
"""Time without reports after which the thread disconnects and ends."""


class ReportWriter:
    """A bounded buffer of reports, and the thread that stores them. The thread runs only while it has work."""

    def __init__(self, app: Redrive, queue: QueueSettings, tenant: TenantFunction | None, backup: BrokerBackup) -> None:
        self._app, self._queue, self._tenant, self._backup = app, queue, tenant, backup
        self._ledger: Ledger | None = None
        self._reset()
        fork.register_after_fork(self, ReportWriter._reset)

    def _reset(self) -> None:
        """Start with an empty buffer. In a forked child, the reports and the connection remain the parent's."""
        fork.keep_inherited(self._ledger)
        self._ledger = None
        self._rebuilt_condition = Rebuilt(threading.Condition)
        self._reports: deque[TaskReport] = deque()
        """The reports that are not stored yet, including the batch in progress."""
        self._buffered_bytes = 0
        self._thread: threading.Thread | None = None
        self._needs_registration = False
        self._is_flushing = False
        self._is_backup_readable = True
        self._has_timed_out = False
        """Whether a flush has timed out, and the ledger has not responded since."""

    @property
    def _condition(self) -> threading.Condition:
        return self._rebuilt_condition.get()

    def add(self, report: TaskReport) -> None:
        """Buffer a report, or log that the buffer is full. Never blocks or raises."""
        with self._condition:
            has_room = len(self._reports) < MAX_BUFFERED and self._buffered_bytes < MAX_BUFFERED_BYTES
            if has_room:
                self._reports.append(report)
                self._buffered_bytes += report.size
                self._wake_thread()
        if not has_room:
            _log_lost(report, "the ledger is not keeping up and the buffer is full")

    def register_queue(self) -> None:
        """Record the queue's settings in the background, which also reports an unusable ledger at once."""
        with self._condition:
            self._needs_registration, self._is_flushing = True, False
            self._wake_thread()

    def flush(self) -> None:
        """Wait up to :data:`FLUSH_TIMEOUT_S` for the ledger, and then for the broker to keep the remaining reports."""
        with self._condition:
            if self._has_timed_out:
                return
            self._is_flushing = True
            self._condition.notify_all()
            self._has_timed_out = not self._condition.wait_for(lambda: not self._reports, FLUSH_TIMEOUT_S)
            unsaved = self._reports.copy()
        if count := len(unsaved):
            with contextlib.suppress(RuntimeError):  # no thread can be started
                self._back_up_until_stalled(unsaved)
            lost_reports = list(unsaved.copy())
            if kept_count := count - len(lost_reports):
                message = "the ledger is unavailable, so %d task results wait in the broker's queue %s"
                _log.warning(message, kept_count, self._backup.queue_name)
            for report in lost_reports:
                _log_lost(report, "neither the ledger nor the broker accepted it before the worker stopped")

    def _back_up_until_stalled(self, reports: deque[TaskReport]) -> None:
        """Move reports to the broker for as long as it keeps accepting them. A full buffer can take many seconds."""
        thread = start_thread(partial(self._back_up, reports), "redrive-celery-backup")
        remaining_count = None
        while thread.is_alive() and len(reports) != remaining_count:
            remaining_count = len(reports)
            thread.join(BROKER_TIMEOUT_S)

    def _back_up(self, reports: deque[TaskReport]) -> None:
        """Move reports to the broker, removing each one that it has accepted."""
        with contextlib.suppress(Exception), self._backup.open() as keep:  # each transport has its own exceptions
            for _ in range(len(reports)):
                try:
                    if (result := self._convert(reports[0])) is not None:
                        keep(result)
                except Exception:  # a result above the broker's size limit must not block the others
                    reports.rotate(-1)
                else:
                    reports.popleft()

    def _restore_backup(self) -> None:
        """Store the results that stopped workers have left in the broker."""
        try:
            self._backup.restore(lambda result: self._write([result]))
        except Exception as error:
            if self._is_backup_readable:
                _log.warning("reading the broker's queue %s raised %s", self._backup.queue_name, type(error).__name__)
            self._is_backup_readable = False
        else:
            self._is_backup_readable = True

    def _wake_thread(self) -> None:
        self._condition.notify_all()
        if self._thread is None:
            try:
                self._thread = start_thread(self._run, "redrive-celery")
            except RuntimeError as error:  # the next report tries again
                _log.error("cannot start the thread that stores failed Celery tasks: %s", error)

    def _run(self) -> None:
        restore_at = 0.0
        while True:
            with self._condition:
                self._condition.wait_for(lambda: self._has_work() or self._is_flushing, _IDLE_S)
                if not self._has_work():
                    ledger, self._ledger, self._thread = self._ledger, None, None
                    break
                self._condition.wait_for(lambda: self._is_flushing or len(self._reports) >= _BATCH_SIZE, _LINGER_S)
                candidates = list(islice(self._reports, _BATCH_SIZE))
                sizes = accumulate(report.size for report in candidates)
                batch = candidates[: max(1, sum(size <= _BATCH_BYTES for size in sizes))]
                self._needs_registration = False
            self._store(batch)
            with self._condition:
                self._buffered_bytes -= sum(self._reports.popleft().size for _ in batch)
                self._has_timed_out = False
                self._condition.notify_all()
            if time.monotonic() >= restore_at and not self._is_flushing:
                self._restore_backup()
                restore_at = time.monotonic() + _IDLE_S
        _close(ledger)

    def _has_work(self) -> bool:
        return bool(self._reports) or self._needs_registration

    def _store(self, batch: Sequence[TaskReport]) -> None:
        """Store a batch. A report that cannot be stored is logged and skipped, so that it does not block the others."""
        results = [(report, result) for report in batch if (result := self._convert(report)) is not None]
        with contextlib.suppress(Exception):
            self._write([result for _, result in results])
            return
        for report, result in results:
            try:
                self._write([result])
            except Exception as error:
                _log_lost(report, f"storing it raised {type(error).__name__}")

    def _convert(self, report: TaskReport) -> TaskResult | None:
        """Return a report in the form in which it is stored, or log why it has none."""
        try:
            return to_dead_letter(report, self._queue, self._tenant) if isinstance(report, TaskFailure) else report
        except Exception as error:
            _log_lost(report, f"converting it raised {type(error).__name__}")
            return None

    def _write(self, results: Sequence[TaskResult]) -> None:
        """Commit results, retrying for as long as the ledger is unusable."""
        failures = FailureStreak("storing the results of Celery tasks in the ledger", random.random)
        while True:
            try:
                ledger = self._ledger = self._ledger or self._open_ledger()
                ledger.transact_sync(partial(store_results, ledger=ledger, queue=self._queue, results=results))
            except Exception as error:
                if self._ledger is not None and not isinstance(error, LedgerError | OSError):
                    raise  # the ledger is open, so the results are at fault
                delay_s = failures.record_failure(error)
                _close(self._ledger)
                self._ledger = None
                with self._condition:
                    # A flush cuts a long wait short.
                    if self._is_flushing:
                        self._condition.wait(min(delay_s, FLUSH_TIMEOUT_S / 10))
                    else:
                        self._condition.wait_for(lambda: self._is_flushing, delay_s)
            else:
                failures.record_success()
                return

    def _open_ledger(self) -> Ledger:
        """Open a ledger of this thread's own. ``app.ledger`` would delay the pool's forks while it connects."""
        url = self._app.place
        if opening.is_postgres(url):
            with fork.FORK_LOCK:  # a fork must not interrupt an import
                opening.check_url(url)
                import_module("redrive.ledger.postgres.ledger")
        return opening.open_ledger(url, self._app.environment)


def _close(ledger: Ledger | None) -> None:
    if ledger is not None:
        with contextlib.suppress(LedgerError, OSError):
            ledger.close()


def _log_lost(report: TaskReport, reason: str) -> None:
    result = "failure" if isinstance(report, TaskFailure) else "success"
    _log.error("the %s of Celery task %s[%s] was not stored, because %s", result, report.name, report.id, reason)
