"""Reports a job's final failure as Django's own task backends do, which reaches ``ADMINS`` and error trackers."""

import logging
import time
from collections.abc import Callable
from typing import Final

from redrive.app import Redrive
from redrive.errors import RedriveError
from redrive.ledger.maintenance.election import try_win_election
from redrive.ledger.records import DeadLetterView
from redrive.log_redaction import redact_record
lazy from redrive.runtime.internals import AppInternals

QUIET_S: Final = 15 * 60
"""Seconds after an error record in which all workers log the same task's same exception class as a warning."""
_MAX_EXCEPTIONS: Final = 100
_KEEP_S: Final = 60.0
_log = logging.getLogger("django.tasks")
_log.addFilter(redact_record)


class FailureReports:
    """Logs each dead letter of a job, with the exception that caused it. ``command`` lists the failures."""

    def __init__(self, app: Redrive, command: str) -> None:
        self._app, self._command = app, command
        self._exceptions: dict[str, tuple[float, BaseException]] = {}
        """The exceptions of jobs whose dead letters are not committed yet, with the time of each."""
        self.receivers: list[Callable[[DeadLetterView], None]] = []
        """Functions that are called for each dead letter, while its exception is being handled if it is known."""
        app.hooks.on_worker_start(self._watch_handlers)
        app.hooks.on_dead_letter(self._report)

    def _watch_handlers(self) -> None:
        for job in AppInternals(self._app).job_handlers.values():
            job.on_final_error = self._keep

    def _keep(self, delivery_id: str, exc: BaseException) -> None:
        """Keep an exception for its report. In a storm, keep the first ones, which become the error records."""
        now = time.monotonic()
        for key, (raised_at, _) in self._exceptions.copy().items():
            if raised_at > now - _KEEP_S:
                break
            self._exceptions.pop(key, None)
        if len(self._exceptions) < _MAX_EXCEPTIONS:
            self._exceptions[delivery_id] = now, exc

    def _report(self, letter: DeadLetterView) -> None:
        if letter.handler not in AppInternals(self._app).job_handlers:
            return
        _, exc = self._exceptions.pop(letter.delivery, (0.0, None))
        self._log(letter, exc)
        if exc is None:
            self._notify_receivers(letter)
            return
        try:
            raise exc
        except BaseException:
            self._notify_receivers(letter)

    def _notify_receivers(self, letter: DeadLetterView) -> None:
        for receiver in self.receivers:
            receiver(letter)

    def _log(self, letter: DeadLetterView, exc: BaseException | None) -> None:
        cause = letter.last_error or letter.category
        summary = f"{cause} at {letter.last_location}" if letter.last_location else cause
        arguments = letter.delivery, letter.handler, summary
        extra = {"redrive_dead_letter": letter.delivery}
        if not self._is_first(f"{letter.handler} {cause}"):
            _log.warning("Task id=%s path=%s state=FAILED: %s", *arguments, extra=extra)
            return
        message = "Task id=%s path=%s state=FAILED: %s. Repeats in the next %d minutes are only warnings; see: %s"
        _log.error(message, *arguments, QUIET_S // 60, self._command, exc_info=exc, extra=extra)

    def _is_first(self, failure: str) -> bool:
        try:
            return try_win_election(self._app.ledger, f"report {failure}", QUIET_S)
        except RedriveError:
            return True
