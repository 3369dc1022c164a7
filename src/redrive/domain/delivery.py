"""Delivery states, and the records exchanged between the ledger and workers."""

import enum
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from itertools import repeat
from operator import attrgetter
from typing import Final, NamedTuple

from redrive.domain.job_options import NO_OPTIONS, JobOptions
from redrive.domain.limits import Gate
from redrive.domain.ordering import Ordering
from redrive.domain.outcome import SUCCESS, Outcome
from redrive.domain.pending import Merge
from redrive.domain.policy import ResolvedPolicy

EXPIRED_UNSTARTED: Final = "expired_unstarted"
"""Kind of the history entry of a job that its ``expires`` ended. Its amount is the expiry time."""
MAX_RECORDED_DUPLICATES: Final = 8
"""Duplicate and conflicting enqueues recorded individually per delivery. Further ones are only counted."""


class Disposition(enum.IntEnum):
    """The state of a delivery. The numbers are stored and must never be reused."""

    WAITING = 0
    LEASED = 1
    DELIVERED = 2
    NO_OP = 3
    DEAD = 4
    CANCELLED = 5

    @property
    def label(self) -> str:
        """The lower-case display name."""
        return self.name.lower()

    @property
    def terminal(self) -> bool:
        """Whether the state is final. The only way out is replaying a dead letter."""
        return self >= Disposition.DELIVERED


AFTER_SUCCESS: Final[Mapping[str, Disposition]] = {kind: Disposition[kind.name] for kind in SUCCESS}
"""The final state for each kind of successful outcome."""


class Lane(enum.IntEnum):
    """Whether a delivery is waiting for its first attempt, a retry or a replay. Stored by number."""

    FRESH = 0
    RETRY = 1
    REDRIVE = 2


class ReasonCode(enum.StrEnum):
    """Why a delivery or destination was changed. Decisions read this code, and people read the text beside it.

    The values are stored, so never rename or reuse one.
    """

    OTHER = "other"
    """A user's reason, or a system reason that no decision reads."""
    UNSUBSCRIBED = "unsubscribed"
    """Cancelled, because its endpoint no longer subscribes to the event type."""
    REPLAY_STOPPED = "replay_stopped"
    """Cancelled, because the resend or backfill that created it has stopped."""
    REPLACED = "replaced:"
    """Cancelled in favour of another job, whose ID follows the colon."""
    DEBOUNCED = "debounced"
    """Rescheduled by an enqueue with ``debounce``."""
    SLOWED = "slowed"
    """Rescheduled, because its tenant's jobs of this type keep failing."""
    TYPE_FAILING = "type_failing"
    """Rescheduled, because its event type keeps failing."""
    SERVICE_RETURNED = "service_returned"
    """Rescheduled, because its service is available again."""
    RECOVERED = "recovered"
    """Rescheduled by an endpoint's ``recover``."""
    CHORD_MEMBER = "chord_member"
    """Imported, and a member of a Celery chord."""
    GONE = "gone"
    """Disabled automatically after 410 Gone."""
    CUSTOMER = "customer"
    """Disabled through the endpoints API, so a customer may enable it again."""


class HoldReason(enum.IntEnum):
    """Why a waiting delivery is not offered to workers. Stored by number."""

    NONE = 0
    DESTINATION_DISABLED = 1
    OPERATOR = 2
    """An operator is holding this delivery until it is explicitly released."""
    BLOCKED = 3
    """Another delivery has the turn of this delivery's lock or sequence."""


class QueueStage(enum.IntEnum):
    """Whether a waiting delivery is queued normally, set aside until it is due, or needs an isolated process.

    This is a scheduling hint that never makes a delivery eligible by itself. Stored by number.
    """

    IN_LINE = 0
    ASLEEP = 1
    """Excluded from claim scans until it is due."""
    SOLO = 2
    """Must run in an isolated process, because its previous worker was lost."""


class DeadLetterCause(enum.StrEnum):
    """The reason a delivery was dead-lettered."""

    ATTEMPTS_EXHAUSTED = "attempts_exhausted"
    AGE_EXHAUSTED = "age_exhausted"
    PERMANENT = "permanent"
    WORKER_LOST = "worker_lost"
    """The worker was lost during the last allowed attempt."""
    AMBIGUOUS = "ambiguous"
    """The delivery may have taken effect, and the policy requires a person or confirm function to check."""
    IMPORTED = "imported"
    """The message failed in another system and was imported from a broker's dead-letter queue."""


class Lease(NamedTuple):
    """The right to execute one attempt, and everything its handler needs. Times are microseconds UTC."""

    seq: int
    delivery_id: bytes
    handler: str
    tenant: str
    scope: str | None
    destination: str
    generation: int
    attempt: int
    max_attempts: int
    deadline_at: int
    fence: int
    started_at: int
    leased_until: int
    deferrals: int
    ambiguous: bool
    envelope_version: int
    content_type: str
    payload: bytes
    payload_hash: bytes
    policy_version: int
    event_id: bytes | None
    event_type: str | None
    occurred_at: int | None
    options: str | None = None
    """The encoded options of the job or webhook, if it has any. See :mod:`redrive.domain.job_options`."""

    @property
    def is_sensitive(self) -> bool:
        """Whether the payload was decrypted for this attempt, so that it must not be stored or logged."""
        return isinstance(self, SensitiveLease)


class SensitiveLease(Lease):
    """A lease whose payload has been decrypted. A field would have to be returned by every claim."""

    __slots__ = ()


LeaseKey = tuple[int, int, int]
lease_key: Final[Callable[[object], LeaseKey]] = attrgetter("seq", "fence", "started_at")
"""Return the identity of a lease, or of the lease behind an outcome.

After a failover or a restore, the ledger can issue the same ``seq`` and ``fence`` again, even for another delivery. The
start time tells the two leases apart.
"""


def leases_from_rows(rows: Iterable[Iterable[object]]) -> list[Lease]:
    """Build leases from rows in field order, without the per-row cost of the generated constructor."""
    return list(map(tuple.__new__, repeat(Lease), rows))


class DeliverySnapshot(NamedTuple):
    """The fields of a delivery's state that :func:`redrive.domain.decide.decide` uses."""

    disposition: Disposition
    attempt: int
    max_attempts: int
    deadline_at: int
    own_faults: int = 0
    ambiguous: bool = False
    cancel_requested: bool = False
    unstarted: int = 0
    """Earlier requests that a service never started, which left the attempt's number unused."""
    generation: int = 0


class NewDelivery(NamedTuple):
    """A delivery to insert. ``delay_us`` is relative to the ledger's clock at insertion."""

    delivery_id: bytes
    handler: str
    tenant: str
    destination: str
    policy: ResolvedPolicy
    payload_hash: bytes
    payload: bytes | None
    content_type: str = "application/json"
    scope: str | None = None
    envelope_version: int = 1
    priority: int = 2
    delay_us: int = 0
    available_at: int | None = None
    hold: HoldReason = HoldReason.NONE
    key_text: str = ""
    """The idempotency key for display. Deduplication uses ``delivery_id``."""
    parent: bytes | None = None
    """The ID of the job whose handler enqueued this one."""
    merge: Merge | None = None
    budget: tuple[int, int] | None = None
    """The attempts and deadline inherited from a replaced job, which override those of the policy."""
    ordering: Ordering | None = None
    pool: str | None = None
    """The job's named pool, or None for the default pool. Set it with :meth:`with_options`."""
    options: JobOptions | None = None
    possible_ids: tuple[bytes, ...] = ()
    """The IDs under which an earlier release may have stored the job. The first that exists replaces its own."""

    def with_options(self, options: JobOptions) -> NewDelivery:
        """Return a copy of this job with the given options, in the pool that they name."""
        return self._replace(pool=options.named_pool, options=options if options != NO_OPTIONS else None)


class EventToInsert(NamedTuple):
    """An event to insert, with the payload that all of its deliveries send."""

    event_id: bytes
    event_key: str
    event_type: str
    tenant: str
    payload: bytes
    payload_hash: bytes
    content_type: str
    scope: str | None = None
    envelope_version: int = 1
    occurred_at: int | None = None
    destination: str | None = None
    """Restricts the event to one destination. None means all subscribers."""
    ordering: Ordering | None = None
    version: int | None = None
    """The publisher's version of the payload. Unlike ``envelope_version``, it means nothing to workers."""
    delay_us: int = 0
    available_at: int | None = None
    channels: tuple[str, ...] = ()
    is_listed: bool | None = None
    """Whether the publisher's event catalog lists the type. None leaves that to the stored catalog."""
    possible_ids: tuple[bytes, ...] = ()
    """The IDs under which an earlier release may have stored the event. The first that exists replaces its own."""

    def delayed_until(self, now: int) -> int | None:
        """Return when the event is due if it is accepted at ``now``, or None if it is due at once."""
        due_at = now + self.delay_us if self.available_at is None else self.available_at
        return due_at if due_at > now else None


class AcceptResult(enum.StrEnum):
    """The result of enqueuing or publishing one item."""

    CREATED = "created"
    DUPLICATE = "duplicate"
    CONFLICT = "conflict"
    REFUSED = "refused"
    """A queue depth limit was reached, so the whole call was rejected."""


class DepthLimitRejection(NamedTuple):
    """Details of the queue depth limit that rejected a call."""

    gate: Gate
    ceiling: int
    waiting: int
    """Number of waiting deliveries in the limit's scope, counted up to the limit plus one."""
    needed: int
    """Number of deliveries that the call would have added to the scope."""
    room_us: int | None
    """Microseconds to wait before retrying. None if the call by itself exceeds the limit."""
    called: str = ""
    """Display name of the handler, destination or tenant."""
    opens_at: int | None = None
    """The time until which the scope is paused or blocked."""
    measured: bool = False
    """Whether ``room_us`` is estimated from recent throughput, rather than a fallback value."""


class EnqueueResult(NamedTuple):
    """The ledger's result for one enqueued delivery."""

    seq: int
    delivery_id: bytes
    decided: AcceptResult
    refusal: DepthLimitRejection | None = None


class MatchedJob(EnqueueResult):
    """The result for a job whose key matched an earlier job. It compares and unpacks as a plain ``EnqueueResult``."""

    existing: Disposition | None = None
    """For a duplicate job, the existing job's state, unless retention has deleted it."""
    replaced: bytes | None = None
    """The ID of the pending job that this one replaced."""

    @classmethod
    def of(cls, result: EnqueueResult, *, state: int | None = None, replaced: bytes | None = None) -> MatchedJob:
        """Extend the ``result`` of an enqueue whose key matched an earlier job.

        ``state`` is that job's state if the new one is a duplicate, and ``replaced`` is its ID if the new one replaced
        it.
        """
        matched = cls(*result)
        matched.existing = None if state is None else Disposition(state)
        matched.replaced = replaced
        return matched


class PublishResult(NamedTuple):
    """The ledger's result for one event, with the deliveries created when it was first published."""

    event_id: bytes
    decided: AcceptResult
    deliveries: tuple[EnqueueResult, ...] = ()
    refusal: DepthLimitRejection | None = None
    withheld_as: str | None = None
    """Why a new event got no delivery: its type is ``private`` to jobs, or ``unlisted`` in the event catalog."""


@dataclass(slots=True)
class FailureReceipt:
    """Carries the ledger's decision about a failed attempt back to the worker's log."""

    has_line: bool
    """Whether the worker logs a warning for the failure, whatever the decision."""
    has_line_if_dead: bool
    status: CompletionStatus | None = None
    """The ledger's latest response. The values below have been committed only if it is ``APPLIED``."""
    disposition: Disposition = Disposition.LEASED
    delay_us: int = 0
    cause: DeadLetterCause | None = None
    is_counted: bool = True


class ReapedAttempt(NamedTuple):
    """An attempt that the reaper has failed because its lease expired. The first fields are as in :class:`Lease`."""

    delivery_id: bytes
    handler: str
    tenant: str
    destination: str
    generation: int
    attempt: int
    max_attempts: int
    outcome: Outcome
    receipt: FailureReceipt


class AttemptCompletion(NamedTuple):
    """The result of an attempt, to be recorded in the ledger.

    ``u`` in [0, 1) provides the retry jitter. ``duration_us`` is measured with the worker's monotonic clock. The ledger
    applies the retry policy stored with the delivery's generation.
    """

    seq: int
    fence: int
    generation: int
    attempt: int
    started_at: int
    deferrals: int
    outcome: Outcome
    u: float
    duration_us: int
    delivery_id: bytes = b""
    """Used only for logging."""
    lease: Lease | None = None
    """Lets the ledger record a failure without reading the delivery first."""
    receipt: FailureReceipt | None = None

    @property
    def has_failure_line(self) -> bool:
        """Whether the worker logs a warning with this outcome and the ledger's decision."""
        receipt = self.receipt
        return receipt is not None and (receipt.has_line if receipt.cause is None else receipt.has_line_if_dead)

    @classmethod
    def of(
        cls, lease: Lease, outcome: Outcome, u: float, duration_us: int, receipt: FailureReceipt | None = None
    ) -> AttemptCompletion:
        """Build the result of the attempt made under ``lease``.

        ``u`` is a random number in [0, 1) for retry jitter. ``fence`` is the fencing token, which identifies the lease.
        """
        # This runs for every attempt, and the generated constructor takes twice as long.
        return tuple.__new__(
            cls,
            (
                lease.seq,
                lease.fence,
                lease.generation,
                lease.attempt,
                lease.started_at,
                lease.deferrals,
                outcome,
                u,
                duration_us,
                lease.delivery_id,
                lease,
                receipt,
            ),
        )


class CompletionStatus(enum.StrEnum):
    """How the ledger handled an attempt's result."""

    APPLIED = "applied"
    ALREADY = "already"
    """Already recorded under the same fencing token, as happens when an ambiguous commit is retried."""
    LATE_ACCEPTED = "late_accepted"
    EVIDENCE = "evidence"
    """Stored in the history without changing the delivery's state."""
    MISSING = "missing"
    """The delivery no longer exists."""
    LATER = "later"
    """Not recorded, because another transaction has locked the delivery. Submit it again."""
    UNKNOWN_LEASE = "unknown_lease"
    """Not recorded, because the ledger has no record of the lease. A failover or a restore has lost the claim."""


class DeadLetterState(enum.StrEnum):
    """The resolution state of a dead letter, which is otherwise immutable."""

    OPEN = "open"
    REDRIVEN = "redriven"
    DISCARDED = "discarded"
