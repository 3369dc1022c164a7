"""The exception hierarchy.

::

    RedriveError
    ├── InvalidInput              an argument is invalid; nothing was changed
    │   ├── ConfigError           a setting is unknown, obsolete or out of range
    │   ├── PayloadInvalid        a payload is not valid JSON or does not match its schema
    │   ├── PayloadTooLarge       a payload exceeds the size limit
    │   ├── TransactionTooLong    a job's transaction is too long for its isolation level
    │   ├── UnknownHandler        the handler is not registered in this application
    │   └── ForbiddenAddress      SSRF protection blocks the destination
    ├── Conflict                  the request conflicts with stored data
    ├── TooMuchWaiting            a queue depth limit was reached; nothing was accepted
    ├── QuotaExceeded             a tenant has reached a quota; nothing was changed
    │   └── RateLimited           a tenant has made too many calls; retry later
    ├── NotFound                  the name or ID does not exist
    ├── Forbidden                 the actor lacks permission; nothing was changed
    ├── Unauthenticated           the token is unknown, expired or revoked
    ├── MaybeDone                 the request may have been applied; check before retrying
    ├── ResultError               waiting for a job produced no result
    │   ├── JobFailed             the job was dead-lettered
    │   ├── JobCancelled          the job was cancelled
    │   ├── ResultTimeout         the job is still unfinished
    │   └── ResultUnavailable     the job's return value was not stored
    └── LedgerError               the ledger database cannot serve the request
        ├── NotALedger            the file or database is not a redrive ledger
        ├── LedgerVersion         the schema is too old or too new for this version
        ├── EnvironmentMismatch   the ledger belongs to another environment
        ├── LedgerCopied          the ledger is a copy that is neither adopted nor declared the original
        ├── LedgerReadOnly        the ledger is not writable
        ├── LedgerBusy            waiting for a database lock timed out
        ├── LedgerUnavailable     the database server is unreachable
        ├── LedgerFull            the database is out of disk space
        └── LedgerCorrupt         the ledger's data is inconsistent
"""

from collections.abc import Callable
from typing import ClassVar

# Hints for a missing ledger. The CLI and Django replace them with their own commands.
RUN_INIT_HINT = "run: redrive init"
CREATE_LEDGER_HINT = "create it with: redrive init"
ADD_LEDGER_HINT = "nothing was changed; choose another file, or run redrive init to add a ledger to this one"


class RedriveError(Exception):
    """Base class of all redrive errors. Messages never contain a secret, payload or response body.

    Attributes:
        message: Description of the problem, also returned by ``str(error)``.
        param: Name of the invalid input, if any.
        hint: How to fix the problem, if known. Also shown in tracebacks.
        code: Stable machine-readable identifier.
        exit_status: Exit code of the CLI.
        http_status: Status code of the REST API.
    """

    code: ClassVar[str] = "error"
    exit_status: ClassVar[int] = 1
    http_status: ClassVar[int] = 500
    _complete_hint: ClassVar[Callable[[str], str]] = str
    """Adapts the commands in a traceback's hint to the application's framework. See :mod:`redrive.hints`."""

    def __init__(self, message: str, *, param: str | None = None, hint: str | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.param = param
        self.hint = hint
        if hint is not None:
            self.add_note(f"hint: {RedriveError._complete_hint(hint)}")

    def as_dict(self) -> dict[str, str | float | None]:
        """Return the error in the format used by the REST API and ``-o json``."""
        return {"code": self.code, "message": self.message, "param": self.param, "hint": self.hint}


class InvalidInput(RedriveError):
    """An argument is invalid. Nothing was changed."""

    code = "invalid_input"
    exit_status = 2
    http_status = 422


class ConfigError(InvalidInput):
    """A setting is unknown, obsolete, malformed or out of range."""

    code = "config"


class PayloadInvalid(InvalidInput):
    """A payload is not valid JSON or does not match its schema."""

    code = "payload_invalid"


class PayloadTooLarge(InvalidInput):
    """A payload exceeds the configured size limit."""

    code = "payload_too_large"
    http_status = 413


class TransactionTooLong(InvalidInput):
    """``complete_in`` was called too late in a REPEATABLE READ or SERIALIZABLE transaction. The job is not retried."""

    code = "transaction_too_long"


class UnknownHandler(InvalidInput):
    """A job names a handler that is not registered in this application."""

    code = "unknown_handler"


class ForbiddenAddress(InvalidInput):
    """SSRF protection blocks the destination's URL or address."""

    code = "forbidden_address"


class Conflict(RedriveError):
    """The request conflicts with stored data, such as an idempotency key reused with a different payload."""

    code = "conflict"
    exit_status = 6
    http_status = 409


class TooMuchWaiting(RedriveError):
    """A queue depth limit was reached. Nothing was accepted, and it is safe to retry later.

    Attributes:
        retry_after_s: Estimated seconds until the queue has room. None if the call by itself exceeds the limit.
    """

    code = "too_much_waiting"
    http_status = 429

    def __init__(
        self, message: str, *, retry_after_s: float | None = None, param: str | None = None, hint: str | None = None
    ) -> None:
        super().__init__(message, param=param, hint=hint)
        self.retry_after_s = retry_after_s

    @property
    def retryable(self) -> bool:
        """Whether the same call can succeed later."""
        return self.retry_after_s is not None

    def as_dict(self) -> dict[str, str | float | None]:
        """Return the error in the format used by the REST API and ``-o json``."""
        return {**super().as_dict(), "retry_after_s": self.retry_after_s}


class QuotaExceeded(RedriveError):
    """A tenant has reached a quota, such as its maximum number of endpoints. Nothing was changed."""

    code = "quota_exceeded"
    http_status = 409


class RateLimited(QuotaExceeded):
    """A tenant has made too many calls of one kind, such as resends. Nothing was changed.

    Attributes:
        retry_after_s: Seconds until the call is allowed.
    """

    code = "rate_limited"
    http_status = 429

    def __init__(
        self, message: str, *, retry_after_s: float | None = None, param: str | None = None, hint: str | None = None
    ) -> None:
        super().__init__(message, param=param, hint=hint)
        self.retry_after_s = retry_after_s

    def as_dict(self) -> dict[str, str | float | None]:
        """Return the error in the format used by the REST API and ``-o json``."""
        return {**super().as_dict(), "retry_after_s": self.retry_after_s}


class NotFound(RedriveError):
    """The requested name or ID does not exist."""

    code = "not_found"
    http_status = 404


class Forbidden(RedriveError):
    """The actor lacks the required role or tenant access. Nothing was changed."""

    code = "forbidden"
    exit_status = 4
    http_status = 403


class Unauthenticated(RedriveError):
    """The access token is unknown, expired or revoked."""

    code = "unauthenticated"
    exit_status = 4
    http_status = 401


class MaybeDone(RedriveError):
    """The database connection was lost and the request may have been applied. Check first: a retry could repeat it."""

    code = "maybe_done"
    http_status = 503


class ResultError(RedriveError):
    """Waiting for a job produced no result."""

    code = "result"


class JobFailed(ResultError):
    """The job was dead-lettered. It can still produce a result if it is replayed."""

    code = "job_failed"


class JobCancelled(ResultError):
    """The job was cancelled."""

    code = "job_cancelled"


class ResultTimeout(ResultError, TimeoutError):
    """The job did not finish within the wait's timeout. The job itself is not affected."""

    code = "result_timeout"


class ResultUnavailable(ResultError):
    """The job's return value was not stored or cannot be restored. This does not mean that the job failed."""

    code = "result_unavailable"


class LedgerError(RedriveError):
    """The ledger database cannot serve the request."""

    code = "ledger"
    http_status = 503


class NotALedger(LedgerError):
    """The file or database exists and is not a redrive ledger."""

    code = "not_a_ledger"


class LedgerVersion(LedgerError):
    """The ledger's schema is too old (run ``redrive ledger migrate``) or too new (upgrade redrive) for this version."""

    code = "ledger_version"


class EnvironmentMismatch(LedgerError):
    """The ledger belongs to a different environment than the configured one."""

    code = "environment_mismatch"
    exit_status = 4
    http_status = 403


class LedgerCopied(LedgerError):
    """The ledger was restored or copied. Run ``redrive ledger adopt`` or ``redrive ledger declare-original``."""

    code = "ledger_copied"
    exit_status = 4
    http_status = 403


class LedgerReadOnly(LedgerError):
    """The ledger cannot be written by this process."""

    code = "ledger_read_only"


class LedgerBusy(LedgerError):
    """Waiting for another process's database lock timed out. It is safe to retry."""

    code = "ledger_busy"


class LedgerUnavailable(LedgerError):
    """The database server is unreachable or is refusing connections. It is safe to retry."""

    code = "ledger_unavailable"


class LedgerFull(LedgerError):
    """The database is out of disk space. No partial changes were written."""

    code = "ledger_full"


class LedgerCorrupt(LedgerError):
    """The ledger's data is damaged or inconsistent."""

    code = "ledger_corrupt"
