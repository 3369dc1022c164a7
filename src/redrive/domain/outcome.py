"""Outcomes of delivery attempts.

An attempt returns only an :class:`Outcome`. Its ``category`` comes from a fixed set and never contains a response body
or an exception message.
"""

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple

from redrive.domain.results import EncodedResult
from redrive.domain.units import SECOND

Write = Sequence[Any]
"""A change to the ledger as JSON values. See :mod:`redrive.ledger.lifecycle.outcome_writes`."""


class OutcomeKind(enum.StrEnum):
    """The result of an attempt.

    Only redrive produces ``interrupted`` and ``deferred``. See ``domain/decide.py`` for which results use an attempt.
    """

    DELIVERED = "delivered"
    """The attempt succeeded."""
    NO_OP = "no_op"
    """The handler succeeded and had nothing to do."""
    RETRYABLE = "retryable"
    """The attempt failed. The delivery is retried if its budget allows."""
    PERMANENT = "permanent"
    """The attempt failed and a retry would not help. The delivery is dead-lettered."""
    UNKNOWN = "unknown"
    """The attempt may have taken effect."""
    INTERRUPTED = "interrupted"
    """The worker shut down before the attempt started."""
    DEFERRED = "deferred"
    """The attempt did not start because of a limit, pause, circuit breaker or local fault."""


class Category(enum.StrEnum):
    """The reason for an outcome. The values are stored and public, so they are never renamed."""

    # Success.
    OK = "ok"
    """The handler returned, or the receiver acknowledged the webhook."""
    NOTHING_TO_DO = "nothing_to_do"
    """The handler signalled ``NoOp``."""
    RECEIVER_DUPLICATE = "receiver_duplicate"
    """The receiver reported that it had already processed the webhook."""
    CONFIRMED = "confirmed"
    """A confirm function found that an earlier attempt took effect."""
    # The request was not sent.
    DNS = "dns"
    """The destination's host name could not be resolved."""
    CONNECT = "connect"
    """The connection failed before the request was sent."""
    TLS = "tls"
    """The TLS handshake or certificate verification failed."""
    PROXY = "proxy"
    """The proxy did not open a tunnel to the destination."""
    TIMEOUT_UNSENT = "timeout_unsent"
    """The attempt timed out before the request was sent."""
    FORBIDDEN_ADDRESS = "forbidden_address"
    """SSRF protection blocked the destination's address."""
    # The request was sent, but complete response headers did not arrive.
    TIMEOUT_SENT = "timeout_sent"
    """The attempt timed out after the request was sent. The receiver may have processed it."""
    CONNECTION_LOST = "connection_lost"
    """The connection broke after the request was sent, or a Django task lost its database. The outcome is unknown."""
    BAD_RESPONSE = "bad_response"
    """The response was malformed, or its status was neither an acknowledgement nor a known failure."""
    # A response arrived.
    HTTP_GATEWAY = "http_gateway"
    """A gateway error such as 502 or 504. The server behind it may have processed the request."""
    CREDENTIAL_REFUSED = "credential_refused"
    """The receiver rejected the credentials with 401, 403 or 407, which affects every request that uses them."""
    HTTP_429 = "http_429"
    """The receiver responded with 429 Too Many Requests."""
    HTTP_5XX = "http_5xx"
    """The receiver responded with a server error other than a gateway error."""
    HTTP_4XX = "http_4xx"
    """The receiver responded with a client error that has no more specific category."""
    HTTP_3XX = "http_3xx"
    """The receiver responded with a redirect. Redirects are never followed."""
    GONE = "gone"
    """The receiver responded with 410 Gone."""
    # Payload and handler failures.
    PAYLOAD_INVALID = "payload_invalid"
    """The payload failed schema validation, or the handler rejected it as invalid."""
    POLICY = "policy"
    """A rule or the configuration prevents the work, such as an unusable cleanup policy or a missing destination."""
    REJECTED = "rejected"
    """The handler, or the service that it calls, rejected the job permanently."""
    HANDLER_ERROR = "handler_error"
    """The handler raised an exception or signalled ``Unknown``, or a job's service reported an error."""
    HANDLER_TIMEOUT = "handler_timeout"
    """The handler exceeded its timeout, or an operator interrupted it."""
    RETRY_REQUESTED = "retry_requested"
    """The handler signalled ``Retry`` or ``Snooze``, or a job's service asked for a delay."""
    CONFIRM_FAILED = "confirm_failed"
    """The confirm function returned None, raised an exception or timed out."""
    UNDECODABLE = "undecodable"
    """The worker could not decode the stored payload or settings."""
    UNKNOWN_HANDLER = "unknown_handler"
    """The job's service does not know its type, or the delivery expired without a worker that runs its handler."""
    # Reported by redrive itself.
    WORKER_LOST = "worker_lost"
    """The lease expired before an outcome was recorded, for example because the worker crashed."""
    SHUTDOWN = "shutdown"
    """The worker shut down before the attempt finished."""
    DESTINATION_DISABLED = "destination_disabled"
    """The request was not sent because the destination is disabled."""
    THROTTLED = "throttled"
    """The destination was rate limiting or paused before the attempt started."""
    OWN_FAULT = "own_fault"
    """A local fault, such as exhausted file descriptors, an unreadable secret or an unreachable proxy."""
    AGE = "age"
    """The delivery reached its maximum age while waiting for an attempt."""
    EXPIRED = "expired"
    """The job had not started by its ``expires``, and ended as ``no_op`` without an attempt."""
    # Why an imported message was in a broker's dead-letter queue. Its consumer may have processed it.
    CONSUMER_REJECTED = "consumer_rejected"
    """A RabbitMQ consumer rejected the imported message."""
    DELIVERY_LIMIT = "delivery_limit"
    """The imported message reached SQS's ``maxReceiveCount`` or a quorum queue's delivery limit."""
    MESSAGE_EXPIRED = "message_expired"
    """The imported message reached its RabbitMQ time to live."""
    QUEUE_OVERFLOW = "queue_overflow"
    """The imported message was dead-lettered because its RabbitMQ queue was full."""
    JOB_FAILED = "job_failed"
    """The imported BullMQ job or captured Celery task failed."""
    UNSPECIFIED = "unspecified"
    """The broker gave no reason for dead-lettering the imported message."""
    POSSIBLE_COPY = "possible_copy"
    """After an interrupted import, the broker redelivered a message that is identical to one already stored."""


IMPORT_CATEGORIES: Final = frozenset(
    {
        Category.CONSUMER_REJECTED,
        Category.DELIVERY_LIMIT,
        Category.MESSAGE_EXPIRED,
        Category.QUEUE_OVERFLOW,
        Category.JOB_FAILED,
        Category.UNSPECIFIED,
        Category.POSSIBLE_COPY,
    }
)
"""The categories of failures that occurred in another system."""
_UNSENT: Final = frozenset({Category.DNS, Category.CONNECT, Category.TLS, Category.PROXY, Category.TIMEOUT_UNSENT})
UNSTARTED: Final = _UNSENT | {Category.CREDENTIAL_REFUSED, Category.UNKNOWN_HANDLER}
"""The categories of a service's requests that use no attempt: no connection, status 401, or an unknown job type."""
FAILURE_TEXT: Final[Mapping[str, str]] = {
    Category.DNS: "failed DNS resolution",
    Category.CONNECT: "was unreachable",
    Category.TLS: "failed the TLS handshake",
    Category.PROXY: "was unreachable through the proxy",
    Category.FORBIDDEN_ADDRESS: "was blocked by a worker's address rules (forbidden_address)",
    Category.TIMEOUT_UNSENT: "timed out before the request was sent",
    Category.TIMEOUT_SENT: "did not respond in time",
    Category.CONNECTION_LOST: "dropped the connection",
    Category.BAD_RESPONSE: "returned an invalid HTTP response",
    Category.HANDLER_ERROR: "raised an error",
    Category.HANDLER_TIMEOUT: "timed out",
    Category.RETRY_REQUESTED: "requested a retry",
    Category.WORKER_LOST: "lost its worker",
    Category.SHUTDOWN: "was interrupted by a deploy or worker shutdown",
    Category.REJECTED: "rejected the delivery permanently",
    Category.CONFIRM_FAILED: "could not confirm the outcome",
}
"""Failures in words, to follow the name of a handler or destination."""


class Flag(enum.IntFlag):
    """Additional facts about an attempt."""

    NONE = 0
    LATE = 1
    """The outcome was recorded after the lease expired."""
    RECEIVER_DUPLICATE = 2
    """The receiver reported the delivery as a duplicate."""
    RESPONSE_TRUNCATED = 4
    """The response body was incomplete or too large. The status still determines the outcome."""
    CONFIRMED = 8
    """A confirm function found that an earlier attempt took effect, so nothing was sent."""
    CLOSED_IN_HANDLER = 16
    """Effect and outcome committed in one transaction (``ctx.complete_in``)."""
    RULED_OUT = 32
    """A confirm function found that no earlier attempt took effect; then the attempt itself ran."""
    TOLD_TO_WAIT = 64
    """The attempt was throttled or paused, or its service never started it. The next attempt reuses its number."""
    SNOOZED = 128
    """The handler signalled ``Snooze``, or stopped at a new checkpoint. Always combined with ``TOLD_TO_WAIT``."""
    FINAL = 256
    """The handler does not retry failures, so this one forfeits the remaining attempts."""


class ExceptionText(NamedTuple):
    """An exception as text logs show it. It may quote a payload, so it is never stored or logged as JSON."""

    message: str
    traceback: str = ""
    stack: str = ""
    """A value that is equal for tracebacks that differ only in their messages."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one attempt.

    Attributes:
        status: HTTP status, if there was a response.
        retry_after_us: Delay requested by the destination or handler, in microseconds, before any cap.
        excerpt: Redacted start of the response body, if excerpts are enabled.
    """

    kind: OutcomeKind
    category: Category
    status: int | None = None
    retry_after_us: int | None = None
    flags: Flag = Flag.NONE
    excerpt: str | None = None
    disable_destination: bool = False
    """Whether to disable the destination and hold its deliveries, after 410 Gone."""
    block_destination: bool = False
    """Whether ``retry_after_us`` applies to all deliveries to the destination."""
    error: str | None = None
    """The class of the exception that ended the attempt."""
    location: str | None = None
    """The source location of the exception, such as ``shop/billing.py:42 in charge``."""
    message: str | None = None
    """The exception's redacted message, if the handler has opted in."""
    result: EncodedResult | None = None
    """The return value to store with a success."""
    stack: str | None = None
    """The exception's frames, encoded by :func:`redrive.domain.stack.encode_stack`."""
    is_outage: bool = False
    """Whether a service that reports its jobs' outcomes was unavailable, as during a deploy."""
    may_be_running: bool = False
    """Whether a service may still run the job for ``retry_after_us``. The policy does not cap that wait."""
    exception_text: ExceptionText | None = field(default=None, repr=False, compare=False)
    """The details that a text log adds to the failure's line."""
    writes: Sequence[Sequence[Any]] | None = field(default=None, repr=False, compare=False)
    """Changes that commit with the outcome. A permanent failure with a list, even an empty one, needs no callback."""


DELIVERED = Outcome(OutcomeKind.DELIVERED, Category.OK)
NO_OP = Outcome(OutcomeKind.NO_OP, Category.NOTHING_TO_DO)
WORKER_LOST = Outcome(OutcomeKind.UNKNOWN, Category.WORKER_LOST)
"""Recorded by the reaper when a worker is lost during an attempt, possibly after sending the request."""
DRAIN_EXCEEDED = Outcome(OutcomeKind.UNKNOWN, Category.SHUTDOWN)
"""Recorded by the reaper for an attempt that was still running when its worker shut down gracefully."""
INTERRUPTED = Outcome(OutcomeKind.INTERRUPTED, Category.SHUTDOWN)
SUSPENDED = Outcome(OutcomeKind.RETRYABLE, Category.SHUTDOWN, retry_after_us=0, flags=Flag.TOLD_TO_WAIT | Flag.SNOOZED)
"""A job has stopped at a new checkpoint, and another worker can continue it at once."""
CONFIRMED = Outcome(OutcomeKind.DELIVERED, Category.CONFIRMED, flags=Flag.CONFIRMED)
"""A confirm function found that an earlier attempt took effect."""
CONFIRM_FAILED = Outcome(OutcomeKind.RETRYABLE, Category.CONFIRM_FAILED)
"""A confirm function returned None, raised or timed out."""
OWN_FAULT = Outcome(OutcomeKind.DEFERRED, Category.OWN_FAULT)
UNDECODABLE = Outcome(OutcomeKind.PERMANENT, Category.UNDECODABLE)
THROTTLED = Outcome(OutcomeKind.DEFERRED, Category.THROTTLED)
"""The destination was blocked or paused after the delivery was leased but before it started."""
EXPIRED = Outcome(OutcomeKind.DEFERRED, Category.EXPIRED)
"""A worker returns an expired job unstarted, and the ledger ends it."""
SUCCESS: Final = (OutcomeKind.DELIVERED, OutcomeKind.NO_OP)
UNCHARGED: Final = (OutcomeKind.INTERRUPTED, OutcomeKind.DEFERRED)
"""Outcome kinds that are valid only for attempts that never started."""
_FAILURES = (OutcomeKind.RETRYABLE, OutcomeKind.PERMANENT, OutcomeKind.UNKNOWN)
_OUTAGE_DELAYS_S: Final = (5, 20, 80, 320)
"""Delays that are short after one closed connection, but together outlast a failover."""


def mark_no_effect(outcome: Outcome) -> Outcome:
    """Mark a failed outcome to show that, according to the user's confirm function, no earlier attempt took effect.

    Calling the confirm function starts the attempt, so it is recorded even if the handler never ran. A local fault then
    counts as an attempt, so that a persistent one exhausts the retry budget. A pause does not count.
    """
    # UNCHARGED kinds are only for attempts that never started. TOLD_TO_WAIT keeps an attempt from being counted.
    if outcome.kind in UNCHARGED:
        flags = Flag.NONE if outcome.category is Category.OWN_FAULT else Flag.TOLD_TO_WAIT
        outcome = replace(outcome, kind=OutcomeKind.RETRYABLE, flags=flags)
    return replace(outcome, flags=outcome.flags | Flag.RULED_OUT) if outcome.kind in _FAILURES else outcome


def database_outage(attempt: int) -> Outcome:
    """Return the outcome of an attempt that lost its database. It is unknown because a commit may have succeeded."""
    delay_s = _OUTAGE_DELAYS_S[min(attempt, len(_OUTAGE_DELAYS_S)) - 1]
    return Outcome(OutcomeKind.UNKNOWN, Category.CONNECTION_LOST, retry_after_us=delay_s * SECOND)


def without_retry(outcome: Outcome) -> Outcome:
    """Mark a failure so that it ends the delivery as if its attempts were exhausted.

    A snooze and a database outage are not failures.
    """
    if outcome.category is Category.CONNECTION_LOST:
        return outcome
    is_retried = outcome.kind in (OutcomeKind.RETRYABLE, OutcomeKind.UNKNOWN) and not outcome.flags & Flag.TOLD_TO_WAIT
    return replace(outcome, flags=outcome.flags | Flag.FINAL) if is_retried else outcome


def outcome_from_confirmation(there: object) -> Outcome | None:
    """Convert the result of a user's confirm function, which checks whether an earlier attempt took effect.

    Return the outcome to record, or None if the handler should run.

    Valid results are True (it took effect), False (it did not) and None (unknown), plus the 1 and 0 that SQLite returns
    for ``SELECT EXISTS (...)``. Anything else raises ``TypeError``, because relying on the truthiness of a status,
    string or dict could lose or duplicate a delivery.
    """
    if there is None:
        return CONFIRM_FAILED
    if isinstance(there, int) and there in (0, 1):
        return CONFIRMED if there else None
    raise TypeError(f"a confirm function must return True, False or None, not {type(there).__name__}")
