"""API-specific exceptions and the JSON error format."""

import contextlib
import inspect
import math
from collections.abc import Iterator
from typing import Any, Final

from redrive.errors import (
    InvalidInput,
    LedgerError,
    LedgerUnavailable,
    MaybeDone,
    NotFound,
    RateLimited,
    RedriveError,
    Unauthenticated,
)
from redrive.wire.errors import error_classes

ERROR_TYPES: Final = {
    401: "unauthenticated",
    403: "forbidden",
    404: "not_found",
    409: "conflict",
    412: "conflict",
    429: "limited",
    500: "internal",
    503: "unavailable",
}
"""Error types by HTTP status. Any other status has the type ``invalid_request``."""
_UNKNOWN_WAIT_S: Final = 30.0
"""Retry-After of a rate limit that cannot tell when the call will be allowed."""


class BadRequest(InvalidInput):
    """The request is malformed, for example because its body is not a valid JSON object."""

    code = "bad_request"
    http_status = 400


class UnsupportedMediaType(InvalidInput):
    """The request body must be sent with Content-Type: application/json."""

    code = "not_json"
    http_status = 415


class MethodNotAllowed(InvalidInput):
    """The path does not support this HTTP method. The Allow header lists the supported methods."""

    code = "no_such_method"
    http_status = 405


class TooManyRequests(RedriveError):
    """The caller exceeded the API's rate limit. It is safe to retry after the Retry-After delay."""

    code = "too_many_requests"
    http_status = 429

    def __init__(self, message: str, retry_after_s: float) -> None:
        super().__init__(message)
        self.retry_after_s = retry_after_s


class Overloaded(RedriveError):
    """The server is handling too many requests. It is safe to retry after the Retry-After delay."""

    code = "overloaded"
    http_status = 503
    retry_after_s: float = 1.0


class InternalError(RedriveError):
    """An unexpected error occurred in redrive. The server log has a traceback under the request ID in the message."""

    code = "internal"
    request_id = ""


@contextlib.contextmanager
def non_idempotent_write(*, repeatable: bool) -> Iterator[None]:
    """Raise :class:`MaybeDone` if the ledger becomes unavailable during an operation that is not idempotent.

    If ``repeatable`` is true, this request is safe to retry, so the original error propagates instead.
    """
    try:
        yield
    except LedgerUnavailable as exc:
        if repeatable:
            raise
        raise MaybeDone(
            f"{exc.message}; the request may have taken effect", hint="check whether it did before you retry"
        ) from exc


def error_body(exc: RedriveError, below: str) -> dict[str, Any]:
    """Build an error response body. ``below`` is the API's base path."""
    return {
        "error": {
            "type": ERROR_TYPES.get(exc.http_status, "invalid_request"),
            "code": exc.code,
            "param": exc.param,
            "message": exc.message,
            "hint": exc.hint,
            "doc_url": f"{below}/errors/{exc.code}",
        }
    }


def error_headers(exc: RedriveError) -> Iterator[tuple[str, str]]:
    """Yield the headers of an error response."""
    if isinstance(exc, Unauthenticated):
        yield "www-authenticate", "Bearer"
    retry_after_s = getattr(exc, "retry_after_s", 1.0 if isinstance(exc, LedgerError) else None)
    if retry_after_s is None and isinstance(exc, RateLimited):
        retry_after_s = _UNKNOWN_WAIT_S
    if retry_after_s is not None and exc.http_status in (429, 503):
        yield "retry-after", str(max(1, math.ceil(retry_after_s)))


def explain_error_code(code: str) -> dict[str, Any]:
    """Return the documentation of an error code, or raise :class:`NotFound`."""
    for error_class in error_classes():
        if error_class.code == code:
            status = error_class.http_status
            text = (inspect.getdoc(error_class) or "").partition("\n\n")[0].replace("\n", " ")
            return {"code": code, "type": ERROR_TYPES.get(status, "invalid_request"), "status": status, "message": text}
    raise NotFound("unknown error code", param="code")


SCHEMA: Final[dict[str, Any]] = {
    "type": "object",
    "description": "An error response. Branch on the code and HTTP status, because messages may change.",
    "properties": {
        "error": {
            "type": "object",
            "properties": {
                "type": {"type": "string", "enum": ["invalid_request", *dict.fromkeys(ERROR_TYPES.values())]},
                "code": {"type": "string", "description": "Stable, machine-readable error code."},
                "param": {"type": ["string", "null"], "description": "Parameter that caused the error, if any."},
                "message": {"type": "string"},
                "hint": {"type": ["string", "null"], "description": "Suggested fix, if any."},
                "doc_url": {"type": "string", "description": "Path of the error code's documentation."},
            },
            "required": ["type", "code", "param", "message", "hint", "doc_url"],
        }
    },
    "required": ["error"],
}
