"""Makes each report of a Celery worker durable: in the broker, or else in the ledger."""

import contextlib
import logging
import os
import random
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from redrive.app import Redrive
from redrive.brokers.dead_letters.readers import has_reports_queue
from redrive.brokers.dead_letters.results import store_results
from redrive.brokers.settings import QueueSettings
from redrive.contrib.celery.backup import BrokerBackup, TaskResult
from redrive.contrib.celery.import_thread import ImportThread, open_own_ledger
from redrive.contrib.celery.letters import TenantFunction, to_result
from redrive.contrib.celery.reports import TaskFailure, TaskReport
from redrive.errors import RedriveError
from redrive.process import fork
from redrive.process.greenlets import Rebuilt, halt_if_forked
from redrive.process.threads import start_thread
from redrive.worker.failures import FailureStreak

_log = logging.getLogger("redrive.celery")
MAX_BUFFERED: Final = 10_000
MAX_BUFFERED_BYTES: Final = 64 * 2**20
BROKER_TIMEOUT_S: Final = 2.0
"""Time for which a report waits for the broker, and then for the ledger."""
FLUSH_TIMEOUT_S: Final = 5.0
"""Time without progress after which a stopping worker gives up."""
_IDLE_S: Final = 30.0
"""Time without reports after which a thread disconnects and ends."""
_Write = Callable[[TaskResult], object]


@dataclass(eq=False, slots=True)
class _PendingReport:
    report: TaskReport


@dataclass(slots=True)
class _ReportSink:
    """The broker or the ledger. Each has its own thread, so that one that hangs does not delay the other."""

    open: Callable[[], contextlib.AbstractContextManager[_Write]]
    failures: FailureStreak
    untried: dict[_PendingReport, None] = field(default_factory=dict)
    refused: dict[_PendingReport, None] = field(default_factory=dict)
    retry_at: float = 0.0
    is_responsive: bool = True
    """False from a timeout until the next successful write. Reports do not wait for the sink in that time."""
    is_reachable: bool = True
    """Whether the latest failure was a refusal, as of an oversized report, and not a failure to connect."""
    thread: threading.Thread | None = None


class ReportWriter:
    """Writes reports, and retries those that both the broker and the ledger refuse from a bounded buffer."""

    def __init__(self, app: Redrive, queue: QueueSettings, tenant: TenantFunction | None, backup: BrokerBackup) -> None:
        self._app, self._queue, self._tenant, self._backup = app, queue, tenant, backup
        self._importer: ImportThread | None = None
        self._reset()
        fork.register_after_fork(self, ReportWriter._reset)

    def _reset(self) -> None:
        """Start with an empty buffer. In a forked child, the reports and connections remain the parent's."""
        fork.keep_inherited(self._importer)
        self._importer = None
        self._rebuilt_condition = Rebuilt(threading.Condition)
        self._buffer: dict[_PendingReport, None] = {}
        self._buffered_bytes = 0
        self._is_flushing = False
        publishing = FailureStreak("publishing a Celery task's result", random.random, logging.WARNING)
        self._broker = _ReportSink(self._backup.open, publishing)
        self._ledger = _ReportSink(self._open_ledger, FailureStreak("storing a Celery task's result", random.random))

    @property
    def _condition(self) -> threading.Condition:
        return self._rebuilt_condition.get()

    def add(self, report: TaskReport) -> None:
        """Return when the report is durable, or after up to twice :data:`BROKER_TIMEOUT_S`. Never raises."""
        pending = _PendingReport(report)
        with self._condition:
            self._buffer[pending] = None
            self._buffered_bytes += report.size
            self._submit(self._broker, pending)
            if pending in self._buffer:
                if isinstance(report, TaskFailure) and not (self._broker.is_responsive and self._broker.is_reachable):
                    pending.report = replace(report, stays_in_broker=True)  # Celery's acknowledgement will fail too
                self._submit(self._ledger, pending)
            is_full = len(self._buffer) > MAX_BUFFERED or self._buffered_bytes > MAX_BUFFERED_BYTES
            if is_full and self._remove(pending):
                _log_lost(report, "neither the broker nor the ledger accepted it, and the buffer is full")

    def register_queue(self) -> None:
        """Start importing. That records the queue's settings, and so reports an unusable ledger at once."""
        self._is_flushing = False
        if self._importer is None and has_reports_queue(self._queue):
            self._importer = ImportThread(self._app, self._queue)

    def flush(self) -> None:
        """Write the buffer for as long as it keeps shrinking, log the reports that remain, and stop importing."""
        with self._condition:
            self._is_flushing = True
            self._broker.retry_at = self._ledger.retry_at = 0.0
            self._condition.notify_all()
            while count := len(self._buffer):
                if not self._condition.wait_for(lambda: len(self._buffer) < count, FLUSH_TIMEOUT_S):
                    break
            for pending in list(self._buffer):
                self._remove(pending)
                _log_lost(pending.report, "neither the broker nor the ledger accepted it before the worker stopped")
            importer, self._importer = self._importer, None
        if importer is not None:
            importer.stop(FLUSH_TIMEOUT_S)

    def _submit(self, sink: _ReportSink, pending: _PendingReport) -> None:
        """Give a report to a sink's thread, and wait for its first attempt."""
        sink.untried[pending] = None
        self._condition.notify_all()
        try:
            sink.thread = sink.thread or start_thread(partial(self._run, sink, os.getpid()), "redrive-celery")
            if sink.is_responsive and not self._condition.wait_for(
                lambda: pending not in sink.untried, BROKER_TIMEOUT_S
            ):
                sink.is_responsive = False
        except Exception as error:  # no thread can be started, or the caller is gevent's hub
            _log.warning(
                "the result of Celery task %s[%s] is buffered: %s", pending.report.name, pending.report.id, error
            )

    def _remove(self, pending: _PendingReport) -> bool:
        """Remove a report from the buffer, and return whether it was there."""
        if is_buffered := pending in self._buffer:
            del self._buffer[pending]
            self._buffered_bytes -= pending.report.size
            for sink in (self._broker, self._ledger):
                sink.untried.pop(pending, None)
                sink.refused.pop(pending, None)
            self._condition.notify_all()
        return is_buffered

    def _run(self, sink: _ReportSink, pid: int) -> None:
        while pending := self._next_report(sink, pid):
            has_written = is_connected = False
            try:
                with sink.open() as write:
                    is_connected = True
                    while pending:
                        if (result := self._convert(pending.report)) is not None:
                            write(result)
                        has_written = True
                        self._record_success(sink, pending)
                        pending = self._next_report(sink, pid)
                return
            except Exception as error:
                if pending is None:
                    return
                if not has_written:  # otherwise the connection may only have been stale
                    sink.is_reachable = is_connected
                    self._record_failure(sink, pending, error)

    def _next_report(self, sink: _ReportSink, pid: int) -> _PendingReport | None:
        """Wait for a new report or a due retry. Return None if the thread must end."""
        idle_at = time.monotonic() + _IDLE_S
        while True:
            halt_if_forked(pid)
            with self._condition:
                now = time.monotonic()
                if sink.untried or (sink.refused and now >= sink.retry_at):
                    return next(iter(sink.untried or sink.refused))
                if not sink.refused and (self._is_flushing or now >= idle_at):
                    sink.thread, sink.is_responsive = None, True
                    return None
                self._condition.wait((sink.retry_at if sink.refused else idle_at) - now)

    def _record_success(self, sink: _ReportSink, pending: _PendingReport) -> None:
        sink.failures.record_success()
        with self._condition:
            sink.is_responsive = True
            self._remove(pending)
            if sink is self._broker and self._importer is not None:
                self._importer.wake()

    def _record_failure(self, sink: _ReportSink, pending: _PendingReport, error: Exception) -> None:
        """Move a report to the end of the retries, so that one above the broker's size limit blocks no other."""
        # The message of another library's exception can contain a credential or a task's arguments.
        delay_s = sink.failures.record_failure(
            error if isinstance(error, RedriveError) else RedriveError(type(error).__name__)
        )
        with self._condition:
            sink.retry_at = time.monotonic() + (min(delay_s, FLUSH_TIMEOUT_S / 50) if self._is_flushing else delay_s)
            sink.untried.pop(pending, None)
            sink.refused.pop(pending, None)
            if pending in self._buffer:
                sink.refused[pending] = None
            self._condition.notify_all()

    def _convert(self, report: TaskReport) -> TaskResult | None:
        """Return a report in the form in which it is stored, or log why it has none."""
        if isinstance(report, TaskFailure) and not self._queue.store_error_message:
            report = replace(report, message=None)
        try:
            return to_result(report, self._queue, self._tenant)
        except Exception as error:
            _log_lost(report, f"converting it raised {type(error).__name__}")
            return None

    @contextlib.contextmanager
    def _open_ledger(self) -> Iterator[_Write]:
        with open_own_ledger(self._app) as ledger:
            store = partial(store_results, ledger=ledger, queue=self._queue)
            yield lambda result: ledger.transact_sync(partial(store, results=[result]))


def _log_lost(report: TaskReport, reason: str) -> None:
    result = "failure" if isinstance(report, TaskFailure) else "success"
    _log.error("the %s of Celery task %s[%s] was not stored, because %s", result, report.name, report.id, reason)
