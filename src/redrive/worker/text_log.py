"""Shortens a worker's records in plain text logs, whether the CLI or the application has configured them.

It works on copies, so JSON logs, error trackers and handlers with custom code receive each one in full.
"""

import copy
import logging
import time
import traceback
from collections.abc import Iterator
from typing import Final

from redrive.domain.outcome import ExceptionText
from redrive.domain.redaction import redact_credentials
from redrive.domain.text import escape_controls, indent_escaped
from redrive.hints import current_hints
from redrive.log_redaction import redact_traceback, reportable
from redrive.logs import EXCEPTION_TEXT, FAILURE_LOGGER, IS_SUPERSEDED, may_suggest_commands
from redrive.worker.stack_capture import capture, is_framework_frame

REPEAT_AFTER_S: Final = 3600.0
"""Seconds after which a traceback is printed again, because the first copy may have been rotated away."""
MAX_TRACEBACKS: Final = 256
_MAX_MESSAGE: Final = 1000
_USER_CODE_LOGGERS: Final = ("redrive.jobs", "redrive.hooks", "django.tasks")
_FORMATTER_MODULES: Final = ("logging", "redrive.cli.output")
_FILTER_MODULES: Final = (*_FORMATTER_MODULES, "redrive.cli.app_logs", "redrive.logs", "django.utils.log", __name__)
_failure_log = logging.getLogger(FAILURE_LOGGER)
_printed_at: dict[tuple[object, int], float] = {}
"""The monotonic time at which each traceback was printed, by file and hash of the stack."""


def shorten_text_logs() -> None:
    """Add the filter to the plain text handlers that receive a worker's records."""
    for name in (FAILURE_LOGGER, "redrive.worker.attempts", *_USER_CODE_LOGGERS):
        for handler in _handlers_of(logging.getLogger(name)):
            if _is_plain_text(handler) and not _is_shortened(handler):
                handler.addFilter(_TextLogFilter(handler))


def has_text_log() -> bool:
    """Return whether a failure's line will be printed with its :class:`ExceptionText`."""
    return any(map(_is_shortened, _failure_handlers()))


def describe_exception(exc: BaseException) -> ExceptionText:
    """Format an exception. Its traceback starts at the application's code, if it has reached any."""
    raised, exc = exc, reportable(exc)
    entry = exc.__traceback__
    while entry is not None and is_framework_frame(entry.tb_frame):
        entry = entry.tb_next
    try:
        message = redact_credentials(str(exc))  # before the cut, which could split a URL from its password
    except Exception:  # a broken __str__ must not change the attempt's outcome
        message = ""
    if len(message) > _MAX_MESSAGE:
        message = f"{message[:_MAX_MESSAGE]}..."
    if exc.__traceback__ is None:
        return ExceptionText(message)
    try:
        text = "".join(traceback.format_exception(type(exc), exc, entry or exc.__traceback__)).rstrip("\n")
    except Exception:  # nor must a broken __getattr__
        return ExceptionText(message)
    return ExceptionText(message, text, capture(raised, "")[1] or text)


class _TextLogFilter(logging.Filter):
    """Drops the records that a failure's line supersedes, and gives its handler shorter copies of others."""

    def __init__(self, handler: logging.Handler) -> None:
        super().__init__()
        self._handler = handler

    def filter(self, record: logging.LogRecord) -> bool:
        is_ours = str(record.name).startswith("redrive.") or hasattr(record, "redrive_dead_letter")
        if not is_ours or hasattr(record, "_is_copy") or not _is_plain_text(self._handler):
            return True
        if getattr(record, IS_SUPERSEDED, False) and _file_of(self._handler) in map(_file_of, _failure_handlers()):
            return False
        try:
            shortened = self._shorten(record)
        except Exception:  # the handler reports a record that cannot be formatted
            return True
        self._handler.handle(shortened)
        return False

    def _shorten(self, original: logging.LogRecord) -> logging.LogRecord:
        record, line = copy.copy(original), original.getMessage()
        if may_suggest_commands(record):
            line = current_hints().apply(line)
        exception = EXCEPTION_TEXT.get() if record.name == FAILURE_LOGGER else None
        if exception is not None and exception.message:
            line += f": {redact_credentials(exception.message)}"
        repeat_note = "traceback above"
        if record.name in _USER_CODE_LOGGERS and record.exc_info and (exc := record.exc_info[1]) is not None:
            exception = describe_exception(exc)
            repeat_note = f"{type(exc).__name__}: {exception.message}; {repeat_note}"
        if exception is not None and exception.traceback:
            record.exc_info = record.exc_text = None
            if _should_print(_file_of(self._handler), exception.stack):
                record.exc_text = indent_escaped(redact_traceback(exception.traceback))
            else:
                line += f" ({repeat_note})"
        vars(record).update(msg=escape_controls(line), args=(), _is_copy=True)
        return record


def _should_print(file: object, stack: str) -> bool:
    """Return whether a file lacks a recent copy of a traceback, and if so, count it as printed."""
    key, now = (file, hash(stack)), time.monotonic()
    if (printed_at := _printed_at.get(key)) is not None and now - printed_at < REPEAT_AFTER_S:
        return False
    if len(_printed_at) >= MAX_TRACEBACKS:
        _printed_at.clear()
    _printed_at[key] = now
    return True


def _file_of(handler: logging.Handler) -> object:
    """Identify a handler's output, which several handlers may share."""
    return getattr(handler, "baseFilename", None) or getattr(handler, "stream", None)


def _failure_handlers() -> Iterator[logging.Handler]:
    if _failure_log.isEnabledFor(logging.WARNING):
        yield from (handler for handler in _handlers_of(_failure_log) if handler.level <= logging.WARNING)


def _handlers_of(log: logging.Logger) -> list[logging.Handler]:
    handlers = list(log.handlers)
    while log.propagate and log.parent is not None:
        log = log.parent
        handlers += log.handlers
    return handlers or ([logging.lastResort] if logging.lastResort else [])


def _is_shortened(handler: logging.Handler) -> bool:
    return _TextLogFilter in map(type, handler.filters) and _is_plain_text(handler)


def _is_plain_text(handler: logging.Handler) -> bool:
    """Return whether a handler writes to a stream without custom code, which might serialize or redact exceptions."""
    formatter = type(handler.formatter) if handler.formatter else logging.Formatter
    return (
        isinstance(handler, logging.StreamHandler)
        and type(handler).__module__ in ("logging", "logging.handlers")
        and issubclass(formatter, logging.Formatter)
        and formatter.format.__module__ in _FORMATTER_MODULES
        and formatter.formatException.__module__ in _FORMATTER_MODULES
        and all(getattr(log_filter, "__module__", None) in _FILTER_MODULES for log_filter in handler.filters)
    )
