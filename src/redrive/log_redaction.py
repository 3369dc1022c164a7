"""Removes credentials from log records before any handler receives them, including the host application's."""

import logging
import traceback
from collections.abc import Callable
from types import FunctionType, TracebackType
from typing import Any, Final, cast

from redrive.domain.redaction import redact_credentials, redact_tokens
from redrive.domain.sensitive import OMITTED_MESSAGE
from redrive.errors import RedriveError
from redrive.process.running_job import IS_SENSITIVE

_AREAS: Final = (
    "alerts api batches bridge celery cleanup cleanup.erasures cli console dead django endpoints erasure hooks jobs "
    "jobs.failures ledger portal repair webhooks worker worker.attempts config"
)
LOGGERS: Final = frozenset({"redrive", *(f"redrive.{area}" for area in _AREAS.split())})
"""Every logger that redrive writes to. A logger's filters do not apply to its children, so each needs its own."""
_ACCESS_LOGGERS: Final = (
    *("django.channels.server", "django.request", "django.server", "granian.access", "gunicorn.access"),
    *("hypercorn.access", "uvicorn.access", "werkzeug"),
)
_MAX_COPIES: Final = 50
"""Exceptions to copy from one chain, which bounds the recursion."""


class RedactedError(Exception):
    """Replaces an exception in a log record. It has the original's class name and traceback."""

    original: BaseException


def redact_own_logs() -> None:
    """Remove credentials from the records of redrive's loggers."""
    for name in LOGGERS:
        logging.getLogger(name).addFilter(redact_record)


def redact_access_logs() -> None:
    """Remove the tokens of sign-in and portal links from the access log of the web server in this process."""
    for name in _ACCESS_LOGGERS:
        logging.getLogger(name).addFilter(_redact_request)


def redact_record(record: logging.LogRecord) -> bool:
    """Redact a record's arguments and exception. Its format string is kept, because error trackers group by it."""
    if not record.args:
        record.msg = _redact_value(record.msg)
    elif isinstance(record.args, tuple):
        record.args = tuple(map(_redact_value, record.args))
    if record.exc_info and (exc := record.exc_info[1]) is not None:
        if IS_SENSITIVE.get():
            copy = reportable(exc)
            record.exc_info = type(copy), copy, copy.__traceback__
        elif _has_credentials(exc):
            copy = _redacted_copy(exc)
            record.exc_info = type(copy), copy, record.exc_info[2]
    return True


def reportable(exc: BaseException) -> BaseException:
    """Return the exception or, in a sensitive attempt, a copy with only the classes and frames of its chain."""
    if not IS_SENSITIVE.get():
        return exc
    return _redacted_copy(exc, redact=lambda _: OMITTED_MESSAGE, frames=_without_variables)


def _without_variables(entry: TracebackType | None) -> TracebackType | None:
    """Copy a traceback with empty frames, because error trackers and Django's error mails read local variables."""
    copy = None
    for frame, line in reversed(list(traceback.walk_tb(entry))):
        source = frame.f_code
        code = _unstarted.__code__.replace(
            co_filename=source.co_filename,
            co_name=source.co_name,
            co_qualname=source.co_qualname,
            co_firstlineno=line or 0,
        )
        names = {name: frame.f_globals.get(name) for name in ("__name__", "__package__")}
        copy = TracebackType(copy, FunctionType(code, names)().gi_frame, 0, line or 0)
    return copy


def _unstarted() -> Any:
    yield  # until a generator starts, its frame has no variables and no caller


def redact_traceback(text: str) -> str:
    """Redact a traceback line by line, so that an unclosed quote cannot hide the lines after it."""
    return "\n".join(map(redact_credentials, text.split("\n")))


def format_traceback(exc: BaseException) -> str:
    """Return an exception's redacted traceback."""
    return redact_traceback("".join(traceback.format_exception(reportable(exc))))


def _redact_request(record: logging.LogRecord) -> bool:
    """Redact each argument in place, because the servers' formatters unpack them."""

    def redact(value: Any) -> Any:
        return redact_tokens(value) if isinstance(value, str) else value

    record.msg = redact(record.msg)
    if isinstance(record.args, tuple):
        record.args = tuple(map(redact, record.args))
    elif isinstance(record.args, dict):
        record.args.update({name: redact(value) for name, value in record.args.items()})
    return True


def _redact_value(value: object) -> object:
    if isinstance(value, BaseException):
        if IS_SENSITIVE.get() and not isinstance(value, RedriveError):
            return reportable(value)
        return _redacted_copy(value) if _has_credentials(value) else value
    text = _text_of(value)
    return value if (redacted := redact_credentials(text)) == text else redacted


def _text_of(value: object) -> str:
    try:
        return "\n".join([str(value), *getattr(value, "__notes__", ())])
    except Exception:  # a broken __str__ must not fail the code that logs
        return ""


def _previous(exc: BaseException) -> BaseException | None:
    return exc.__cause__ if exc.__suppress_context__ else exc.__context__


def _members(exc: BaseException) -> tuple[BaseException, ...]:
    return exc.exceptions if isinstance(exc, BaseExceptionGroup) else ()


def _has_credentials(exc: BaseException) -> bool:
    """Return whether the message of an exception, or of one in its chain or group, has a credential."""
    pending, seen = [exc], set()
    while pending:
        if id(current := pending.pop()) in seen:
            continue
        seen.add(id(current))
        if redact_credentials(text := _text_of(current)) != text:
            return True
        pending += _members(current)
        if (previous := _previous(current)) is not None:
            pending.append(previous)
    return False


def _redacted_copy(
    exc: BaseException,
    seen: set[int] | None = None,
    redact: Callable[[str], str] = redact_credentials,
    frames: Callable[[TracebackType | None], TracebackType | None] = lambda entry: entry,
) -> RedactedError:
    """Copy an exception and its chain with redacted messages. The original is still in use, so it must not change."""
    seen = set() if seen is None else seen
    seen.add(id(exc))

    def copy_of(other: BaseException | None) -> RedactedError | None:
        if other is None or id(other) in seen or len(seen) > _MAX_COPIES:
            return None
        return _redacted_copy(other, seen, redact, frames)

    kind, members = type(exc), list(filter(None, map(copy_of, _members(exc))))
    names = {"__module__": kind.__module__, "__qualname__": kind.__qualname__}
    if members and isinstance(exc, BaseExceptionGroup):
        created = type(kind.__name__, (ExceptionGroup, RedactedError), names)(redact(exc.message), members)
    else:
        created = type(kind.__name__, (RedactedError,), names)(redact(_text_of(exc)))
    copy = cast("RedactedError", created)
    copy.original = exc.original if isinstance(exc, RedactedError) else exc
    setattr(copy, "__context__" if exc.__cause__ is None else "__cause__", copy_of(_previous(exc)))
    copy.__traceback__ = frames(exc.__traceback__)
    return copy
