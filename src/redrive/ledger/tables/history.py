"""Row types for a delivery's history, as read by :mod:`redrive.ledger.integrity.verify`."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from redrive.domain.delivery import HoldReason

BY_OPERATOR: Final = "operator"
"""Category of ``held`` and ``released`` entries for an operator's hold. Holds for a disabled destination have none."""


def hold_reason(category: str | None) -> HoldReason:
    """Return why a delivery was held (by an operator, or for a disabled destination), given its history category."""
    return HoldReason.OPERATOR if category == BY_OPERATOR else HoldReason.DESTINATION_DISABLED


class DeliveryRecord(NamedTuple):
    """The immutable ``delivery`` row, which includes the delivery's original retry budget and deadline."""

    seq: int
    delivery_id: bytes
    handler: str
    tenant: str
    scope: str | None
    destination: str
    event_seq: int | None
    payload_length: int
    content_type: str
    envelope_version: int
    policy_version: int
    max_attempts: int
    deadline_at: int
    first_queued_at: int
    first_due_at: int
    first_hold: int
    event_hash: bytes | None
    event_content_type: str | None


class DeliveryStateRecord(NamedTuple):
    """The mutable ``delivery_state`` row."""

    seq: int
    route: int
    flow: int
    lane: int
    disposition: int
    hold: int
    generation: int
    attempt: int
    max_attempts: int
    deadline_at: int
    available_at: int
    fence: int
    leased_by: int | None
    leased_until: int | None
    started_at: int | None
    deferrals: int
    own_faults: int
    ambiguous: int
    cancel_requested: int
    last_category: str | None
    share: int
    blocked_us: int | None = None
    """Total time for which a lock or sequence has blocked the delivery. None if it has neither."""
    blocked_at: int | None = None
    priority: int = 2
    pool: str | None = None
    """The job's named pool, from its options."""


class StoredAttempt(NamedTuple):
    """A completed attempt."""

    seq: int
    fence: int
    generation: int
    number: int
    started_at: int
    ended_at: int
    outcome: str
    category: str
    next_at: int | None
    deferrals: int
    flags: int
    status: int | None = None


class Generation(NamedTuple):
    """A series of attempts with its own retry budget. Generation 0 is the original, and each replay adds one."""

    seq: int
    generation: int
    replay_id: bytes
    parent: int
    max_attempts: int
    deadline_at: int
    policy_version: int
    opened_at: int


class DeadLetter(NamedTuple):
    """The record of a generation that ended without success."""

    seq: int
    generation: int
    state: str
    handler: str
    tenant: str
    scope: str | None
    destination: str
    cause: str
    category: str
    attempts: int
    first_at: int | None
    last_at: int | None
    ambiguous: int
    policy_version: int
    died_at: int


class Transition(NamedTuple):
    """A history entry that no other table records, such as a deferral, hold or cancellation."""

    seq: int
    transition: int
    at: int
    kind: str
    generation: int
    fence: int
    category: str | None
    amount: int | None = None
    """In microseconds, the extension (``age_extended``), due time (``rescheduled``) or deadline (``replaces``).

    For ``repeats``, the number of inherited replays.
    """


class RuleViolation(NamedTuple):
    """A violated consistency rule and a description of the violation."""

    rule: str
    message: str


@dataclass(slots=True)
class DeliveryHistory:
    """All ledger rows for one delivery."""

    facts: DeliveryRecord
    state: DeliveryStateRecord
    attempts: list[StoredAttempt] = field(default_factory=list)
    generations: list[Generation] = field(default_factory=list)
    dead: list[DeadLetter] = field(default_factory=list)
    transitions: list[Transition] = field(default_factory=list)
    repeats: list[tuple[int, int, str]] = field(default_factory=list)
    """Repeated enqueues as (number, time, ``duplicate`` or ``conflict``)."""
    totals: tuple[int, int] = (0, 0)
    """Total numbers of duplicate and conflicting enqueues."""
    racing: bool = False
    """Whether producers record repeated enqueues concurrently, in which case ``repeats`` can exceed its cap."""

    def deadline(self, grant: Generation, fence: int | None = None, at: int = 0) -> int:
        """Return the deadline of the original run or of a replay (``grant``), including extensions.

        With ``fence``, include only extensions made before that lease, or under its fencing token up to time ``at``.
        """
        extensions_us = (
            max(transition.amount or 0, 0)
            for transition in self.transitions
            if transition.kind == "age_extended"
            and transition.generation == grant.generation
            and (fence is None or transition.fence < fence or (transition.fence == fence and transition.at <= at))
        )
        return grant.deadline_at + sum(extensions_us)

    def rescheduled(self, generation: int, before_fence: int) -> tuple[int, int] | None:
        """Return the fencing token and due time of a run's last reschedule before a given lease, or None."""
        for transition in reversed(self.transitions):
            if (
                transition.kind == "rescheduled"
                and transition.generation == generation
                and transition.fence < before_fence
            ):
                return transition.fence, transition.amount or 0
        return None


@dataclass(frozen=True, slots=True)
class ClockHistory:
    """Current ledger time and the manual clock repairs, as (old time, new time) pairs."""

    now: int
    repairs: Sequence[tuple[int, int]] = ()

    def is_out_of_order(self, earlier: int, later: int) -> bool:
        """Return whether ``later`` precedes ``earlier`` and no clock repair explains it."""
        return later < earlier and not any(
            new_time <= later and earlier <= old_time for old_time, new_time in self.repairs
        )

    def is_in_future(self, at: int) -> bool:
        """Return whether ``at`` is in the future and no clock repair explains it."""
        return at > self.now and not any(new_time <= at <= old_time for old_time, new_time in self.repairs)
