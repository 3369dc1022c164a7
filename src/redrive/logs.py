"""Structured JSON logging that identifies the current delivery and omits user data."""

import json
import logging
import re
import traceback
from contextvars import ContextVar
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from redrive.domain.delivery import Lease, ReapedAttempt
from redrive.domain.identity import to_text
from redrive.domain.outcome import ExceptionText
from redrive.domain.redaction import redact_credentials
from redrive.errors import RedriveError
from redrive.log_redaction import LOGGERS
from redrive.process.running_job import running_job


class AttemptLogContext(NamedTuple):
    """Log context for an attempt. It excludes the payload, because tasks started by a handler may keep it alive."""

    delivery_id: bytes
    handler: str
    tenant: str
    destination: str
    generation: int
    attempt: int


FAILURE_LOGGER: Final = "redrive.jobs.failures"
IS_SUPERSEDED: Final = "_redrive_is_superseded"
"""The attribute of a record that a text log omits, because the failure's line has the same facts."""
JSON_FIELDS: Final = "_redrive_fields"
"""The attribute of a record that has additional fields for JSON logs."""
EXCEPTION_TEXT: Final[ContextVar[ExceptionText | None]] = ContextVar("redrive_exception_text", default=None)
"""The exception of the failure being logged. It is not on the record, whose attributes a formatter may serialize."""
_FAILED_DELIVERY: Final = ContextVar("redrive_failed_delivery", default="-")
_CURRENT_ATTEMPT: Final[ContextVar[AttemptLogContext | None]] = ContextVar("redrive_attempt", default=None)
_DELIVERY_ID_PATTERN: Final = re.compile(r"\bdlv_[0-9a-z]{26}\b")
_MAX_FRAMES: Final = 10


_context_enabled = False
"""Whether a :class:`JsonFormatter` has been created. Log context is tracked only then."""


def set_log_context(lease: Lease | ReapedAttempt) -> None:
    """Set the log context for the current task and for the threads and tasks that inherit its context."""
    if not _context_enabled:
        return
    _CURRENT_ATTEMPT.set(
        AttemptLogContext(
            lease.delivery_id, lease.handler, lease.tenant, lease.destination, lease.generation, lease.attempt
        )
    )


def set_failure_context(lease: Lease | ReapedAttempt, exception: ExceptionText | None) -> None:
    """Set the log context for a failure's line, which is logged after its job has ended."""
    set_log_context(lease)
    EXCEPTION_TEXT.set(exception)
    _FAILED_DELIVERY.set(to_text("dlv", lease.delivery_id))


def may_suggest_commands(record: logging.LogRecord) -> bool:
    """Return whether the commands in a record are redrive's own. Records of attempts and jobs quote user data."""
    name = record.name
    return name.startswith("redrive.") and name not in ("redrive.worker.attempts", "redrive.jobs", FAILURE_LOGGER)


class ContextFilter(logging.Filter):
    """A handler filter that provides ``%(delivery_id)s`` for custom log formats. Its value is ``-`` outside a job."""

    def filter(self, record: logging.LogRecord) -> bool:
        """Add the attribute and accept the record."""
        record.delivery_id = _FAILED_DELIVERY.get() if (job := running_job()) is None else job.delivery_id
        return True


class JsonFormatter(logging.Formatter):
    """Formats log records as JSON lines. Use ``{"()": "redrive.logs.JsonFormatter"}`` in ``dictConfig``.

    Records from any logger during an attempt include ``delivery_id``, ``handler``, ``tenant``, ``destination``,
    ``generation`` and ``attempt``. Exceptions are logged by class and location. Their messages may contain payloads,
    so they appear only in the text log format. Credentials in log messages become ``***``.
    """

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        global _context_enabled
        _context_enabled = True
        super().__init__(*args, **kwargs)

    def message_of(self, record: logging.LogRecord) -> str:
        """Format the message, replacing third-party exceptions with their class names since they may quote row data."""
        args = record.args
        if isinstance(args, tuple):
            args = tuple(_redacted(arg) for arg in args)
        message = str(record.msg) % args if args else str(record.msg)
        return message if record.name in LOGGERS else redact_credentials(message)

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as one line of JSON."""
        message = self.message_of(record)
        timestamp = datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds")
        fields: dict[str, Any] = {
            "time": timestamp.replace("+00:00", "Z"),
            "level": record.levelname,
            "logger": record.name,
            "message": message,
        }
        attempt = _CURRENT_ATTEMPT.get()
        if attempt is not None:
            fields |= attempt._asdict() | {"delivery_id": to_text("dlv", attempt.delivery_id)}
        elif id_match := _DELIVERY_ID_PATTERN.search(message):
            fields["delivery_id"] = id_match[0]
        fields |= getattr(record, JSON_FIELDS, {})
        if record.exc_info and (exc := record.exc_info[1]) is not None:
            fields["error"] = type(exc).__qualname__
            frames = traceback.extract_tb(exc.__traceback__)[-_MAX_FRAMES:]
            fields["at"] = [f"{frame.filename}:{frame.lineno} {frame.name}" for frame in frames]
        return json.dumps(fields)


def _redacted(value: object) -> object:
    is_third_party = isinstance(value, BaseException) and not isinstance(value, RedriveError)
    return type(value).__qualname__ if is_third_party else value
