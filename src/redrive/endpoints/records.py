"""Endpoints, deliveries and attempts as a customer sees them. Fields named ``..._at`` are Unix microseconds."""

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from redrive.domain.delivery import Disposition
from redrive.domain.outcome import SUCCESS, Category
from redrive.ledger.records import AttemptView, DeliveryView, Record

EXAMPLE_KEY: Final = ("redrive", "example")
"""The first parts of an example event's key."""
STATUSES: Final = {
    "pending": (Disposition.WAITING, Disposition.LEASED),
    "succeeded": (Disposition.DELIVERED, Disposition.NO_OP),
    "failed": (Disposition.DEAD,),
    "cancelled": (Disposition.CANCELLED,),
}
_STATUS_BY_STATE: Final = {state.label: status for status, states in STATUSES.items() for state in states}
_NOT_SENT: Final = "The request was not sent because of a problem on our side"
_ERRORS: Final[dict[str, str]] = {
    Category.DNS: "The host name could not be resolved",
    Category.CONNECT: "The connection was refused, or the host is unreachable",
    Category.PROXY: "The connection was refused, or the host is unreachable",
    Category.TLS: "The TLS handshake failed, or the certificate is not valid",
    Category.TIMEOUT_UNSENT: "The connection timed out",
    Category.FORBIDDEN_ADDRESS: "The host has a private or blocked address",
    Category.TIMEOUT_SENT: "The server did not respond in time",
    Category.CONNECTION_LOST: "The connection closed before a response arrived",
    Category.BAD_RESPONSE: "The response was not valid HTTP",
    Category.HTTP_3XX: "The server responded with a redirect, which is not followed",
    Category.HTTP_4XX: "The server rejected the request",
    Category.CREDENTIAL_REFUSED: "The server rejected the credentials or signature",
    Category.HTTP_429: "The server is limiting the request rate",
    Category.HTTP_5XX: "The server reported an error",
    Category.HTTP_GATEWAY: "A gateway in front of the server reported an error",
    Category.GONE: "The server responded that the endpoint no longer exists",
    Category.POLICY: "The endpoint no longer subscribes to this event type",
    Category.AGE: "The event expired before it could be delivered",
    Category.DESTINATION_DISABLED: "The event expired while the endpoint was disabled",
    Category.WORKER_LOST: "The response was lost because of a problem on our side",
    Category.SHUTDOWN: "The response was lost because of a problem on our side",
}
_EXPIRED: Final = (Category.AGE, Category.DESTINATION_DISABLED)
_NOT_ERRORS: Final = (None, Category.DESTINATION_DISABLED, Category.THROTTLED)


class SendObstacle(enum.StrEnum):
    """The reason that a customer's request does not send an event."""

    HELD = "held"
    """Staff have put the event on hold, or have halted its replay. Only they can release it."""
    STAFF_SENDING = "staff_sending"
    """A running replay will send the event."""
    BLOCKED = "blocked"
    """An earlier event of its sequence has failed or is on hold."""
    QUEUED = "queued"
    """The event is already due, or scheduled by an earlier request."""
    CORRECTED = "corrected"
    """Staff have replaced the event with a correction."""
    CLOSED = "closed"
    """The event is older than ``recover_window``, or was erased, or staff have closed it."""
    UNSUBSCRIBED = "unsubscribed"
    """The endpoint no longer subscribes to the event's type."""


@dataclass(frozen=True, slots=True)
class EndpointWait(Record):
    """The reason that an endpoint gets no requests for now, even for events that are due."""

    code: str
    """``throttled`` for the receiver's Retry-After, or ``paused`` for a pause on the application's side."""
    until_at: int | None
    """End of the Retry-After. None for a pause."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MissedCounts(Record):
    """The events that an endpoint has missed, and that were not dismissed."""

    failed: int
    """Number of failed events that ``resume`` sends."""
    retrying: int
    """Number of events that await a retry, which ``resume`` moves forward."""
    held: int
    """Number of failed events that only staff can release."""
    more: bool
    """Whether the numbers are lower bounds."""


@dataclass(frozen=True, slots=True)
class Endpoint(Record):
    """A URL at which a customer receives webhooks."""

    id: str
    """The endpoint's ``dst_`` ID."""
    tenant: str
    url: str
    """The URL. A user name and password appear as ``***``."""
    description: str
    event_types: tuple[str, ...]
    """The subscribed event types or patterns. Empty means all."""
    header_names: tuple[str, ...]
    """Names of the custom headers. Their values cannot be read back."""
    signatures: tuple[str, ...]
    """Names of the signature formats."""
    status: str
    """``active``, ``failing`` (it has failed since its last success, or is blocked) or ``disabled``."""
    first_failure_at: int | None
    """Time of the first failure since the last success or, without one, at which ``blocked_by`` failed."""
    disabled_reason: str | None
    """``manual``, ``failing``, ``gone`` (it responded with 410) or ``staff``, which a customer cannot reverse."""
    disabled_at: int | None
    rotation_overlaps: bool
    """Whether the previous secret can keep signing after a rotation, in any of the formats."""
    single_signature_headers: tuple[str, ...]
    """The signature headers that switch to a new secret immediately."""
    previous_secret_expires_at: int | None
    """Time at which the previous secret stops signing, during a rotation."""
    created_at: int
    secret: str | None = field(default=None, repr=False, compare=False)
    """The signing secret, in the results of ``create`` and ``rotate_secret`` only."""
    blocked_by: str | None = None
    """ID of the oldest failed delivery that stops a sequence of an enabled endpoint."""
    channels: tuple[str, ...] = ()
    """The channels to which the endpoint is restricted. Empty means all events."""
    etag: str = ""
    """Version of the endpoint's settings and secrets. Its status is not part of it."""
    missed: MissedCounts | None = field(default=None, compare=False)
    """The missed events, in the results of ``list`` and ``get`` only."""


@dataclass(frozen=True, slots=True)
class EndpointDelivery(Record):
    """The delivery of one event to one endpoint."""

    id: str
    """The ``dlv_`` ID, which is sent as ``webhook-id``."""
    endpoint_id: str
    event_id: str
    event_type: str
    status: str
    """``pending``, ``succeeded``, ``failed`` (no attempts are left) or ``cancelled``."""
    is_example: bool
    http_status: int | None
    """Status of the last response."""
    error: str | None
    """The reason for the last failure, as a sentence for the customer."""
    next_attempt_at: int | None
    """Time of the next attempt. None if the delivery has finished, is being sent, or is on hold."""
    created_at: int
    blocked_by: str | None = None
    """ID of the failed delivery that must be sent before this pending one."""
    is_delayed: bool = False
    """Whether the event was published for a time that has not come yet. It cannot be resent until then."""
    event_version: int | None = None
    """Version of the payload's format, if the event has one."""
    failure: str | None = None
    """The kind of the last failure: ``rejected``, ``no_response``, ``not_sent`` or ``expired``."""
    obstacle: SendObstacle | None = None
    """The reason that this failed or pending delivery is out of the customer's hands, if it is."""
    corrected_by: str | None = None
    """ID of the delivery that replaces this failed one with a corrected payload."""
    wait: EndpointWait | None = None
    """The pause or Retry-After that delays this pending delivery."""

    @classmethod
    def of(
        cls, view: DeliveryView, blocked_until: int = 0, blocked_by: str | None = None, *, is_delayed: bool = False
    ) -> EndpointDelivery:
        """Build the record from the ledger's. The endpoint gets no request before ``blocked_until``."""
        status = _STATUS_BY_STATE[view.disposition]
        has_failed = status == "failed" or (status != "succeeded" and view.last_category not in _NOT_ERRORS)
        is_scheduled = view.disposition == Disposition.WAITING.label and view.hold is None
        return cls(
            id=view.id,
            endpoint_id=view.destination,
            event_id=view.event_id or "",
            event_type=view.event_type or "",
            status=status,
            is_example=view.key.startswith("/".join((*EXAMPLE_KEY, ""))),
            http_status=view.last_status,
            error=_ERRORS.get(view.last_category or "", _NOT_SENT) if has_failed else None,
            next_attempt_at=max(view.available_at, blocked_until) if is_scheduled else None,
            created_at=view.first_queued_at,
            blocked_by=blocked_by,
            is_delayed=is_delayed,
            event_version=view.event_version,
            failure=_failure_kind(view.last_category, view.last_status) if has_failed else None,
        )


@dataclass(frozen=True, slots=True)
class EndpointDeliveryPage(Record):
    """One page of an endpoint's deliveries, newest first."""

    items: tuple[EndpointDelivery, ...]
    next: str | None
    """The value of ``after`` for the next page, or None on the last page."""


@dataclass(frozen=True, slots=True)
class EndpointAttempt(Record):
    """One request to an endpoint."""

    number: int
    """Position among all of the delivery's attempts, starting at 1."""
    succeeded: bool
    http_status: int | None
    error: str | None
    """The reason for the failure, as a sentence for the customer."""
    response: str | None
    """The redacted start of a failed response's body."""
    started_at: int
    duration_us: int
    used_previous_url: bool = False
    """Whether the endpoint's URL has changed since the request."""
    failure: str | None = None
    """The kind of failure: ``rejected``, ``no_response`` or ``not_sent``."""

    @classmethod
    def of(cls, number: int, view: AttemptView, url_changed_at: int = 0) -> EndpointAttempt:
        """Build the record from the ledger's."""
        succeeded = view.outcome in SUCCESS
        error = None if succeeded else _ERRORS.get(view.category, _NOT_SENT)
        return cls(
            number=number,
            succeeded=succeeded,
            http_status=view.status,
            error=error,
            response=view.excerpt,
            started_at=view.started_at,
            duration_us=view.duration_us,
            used_previous_url=view.started_at < url_changed_at,
            failure=None if succeeded else _failure_kind(view.category, view.status),
        )


def _failure_kind(category: str | None, http_status: int | None) -> str:
    if category in _EXPIRED:
        return "expired"
    if http_status:
        return "rejected"
    was_withheld = category not in _ERRORS or category in (Category.POLICY, Category.FORBIDDEN_ADDRESS)
    return "not_sent" if was_withheld else "no_response"


@dataclass(frozen=True, slots=True)
class EventPayload(Record):
    """The request body of a delivery."""

    content_type: str
    body: str = field(repr=False)
    """The body as text. Bytes that are not valid UTF-8 are replaced."""
    is_encrypted: bool = False
    """Whether the event is sensitive, so that `body` is empty."""


@dataclass(frozen=True, slots=True)
class RecoveryResult(Record):
    """The deliveries that ``recover`` has scheduled."""

    retried: int
    """Number of pending deliveries whose next attempt was moved forward."""
    replayed: int
    """Number of failed deliveries that will be sent again."""
    more: bool
    """Whether further deliveries remain. Call ``recover`` again to schedule them after these."""
    left_out: Mapping[str, int] = field(default_factory=dict)
    """Number of the period's other failed and pending deliveries, by ``SendObstacle``. The oldest 10,000 count."""
    wait: EndpointWait | None = None
    """The pause or Retry-After that delays the scheduled deliveries."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ResumeResult(Record):
    """The deliveries that ``resume`` has scheduled."""

    replayed: int
    """Number of failed deliveries that will be sent again."""
    rescheduled: int
    """Number of pending deliveries that were scheduled with them."""
    superseded: int
    """Number of failed deliveries that were left out, because a later event of their sequence has been delivered."""
    left_out: Mapping[str, int] = field(default_factory=dict)
    """Number of the other missed and waiting deliveries, by ``SendObstacle``."""
    wait: EndpointWait | None = None
    """The pause or Retry-After that delays the scheduled deliveries."""
