"""Create a delivery that takes over from an earlier one, in the caller's transaction.

Payloads are immutable, so replacing, debouncing, correcting, resending and copying each create a new delivery.
:data:`INHERITANCE` lists the properties that it gets from its predecessor.
"""

import enum
from collections.abc import Callable, Collection, Mapping
from typing import Final, NamedTuple

from redrive.domain.delivery import EnqueueResult, EventToInsert, HoldReason, NewDelivery
from redrive.domain.job_options import NO_OPTIONS, Expiry, JobOptions, options_of
from redrive.domain.ordering import Ordering
from redrive.ledger.lifecycle.enrolment import load_ordering
from redrive.ledger.lifecycle.turns import revoke_overtaken
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx, int_array


class Succession(enum.IntEnum):
    """The reason for a successor. The value is its column in :data:`INHERITANCE`."""

    REPLACEMENT = 0
    """An enqueue with ``if_pending`` or ``debounce`` changes a pending job."""
    CORRECTION = 1
    COPY = 2
    """An event is resent or backfilled, or an imported message is copied."""
    RENEWAL = 3
    """An enqueue with ``if_pending`` or ``debounce`` gives an attempted job a new ID, and changes nothing else."""


class Inherits(enum.Enum):
    """When a successor gets a property from its predecessor."""

    NEVER = enum.auto()
    UNLESS_SET = enum.auto()
    ALWAYS = enum.auto()


# fmt: off
INHERITANCE: Final[Mapping[str, tuple[Inherits, ...]]] = {
    #                     replacement          correction       copy             renewal
    "lock_and_sequence": (Inherits.UNLESS_SET, Inherits.ALWAYS, Inherits.ALWAYS, Inherits.ALWAYS),
    "position":          (Inherits.NEVER,      Inherits.ALWAYS, Inherits.ALWAYS, Inherits.ALWAYS),
    "batch_role":        (Inherits.ALWAYS,     Inherits.ALWAYS, Inherits.NEVER,  Inherits.ALWAYS),
    "pool_and_options":  (Inherits.UNLESS_SET, Inherits.ALWAYS, Inherits.ALWAYS, Inherits.ALWAYS),
    "priority":          (Inherits.NEVER,      Inherits.ALWAYS, Inherits.NEVER,  Inherits.ALWAYS),
    "attempts_and_age":  (Inherits.ALWAYS,     Inherits.NEVER,  Inherits.NEVER,  Inherits.ALWAYS),
    "hold":              (Inherits.ALWAYS,     Inherits.NEVER,  Inherits.NEVER,  Inherits.ALWAYS),
}
"""A replacement has the newest data, so it joins the end of its sequence. The others precede all newer deliveries."""
# fmt: on


class Predecessor(NamedTuple):
    """The properties that a delivery can pass on."""

    seq: int
    ordering: Ordering | None
    options: JobOptions = NO_OPTIONS
    priority: int | None = None
    budget: tuple[int, int] | None = None
    """A pending job's remaining attempts and its deadline, including its credit for paused and blocked time."""
    hold: HoldReason = HoldReason.NONE


def load_predecessor(tx: Tx, seq: int) -> Predecessor:
    """Read the properties of a delivery that has ended."""
    for is_ordered, options, priority in tx.rows(sql("successor_source"), (seq,)):
        ordering = load_ordering(tx, seq) if is_ordered else None
        inherited = options_of(options)._replace(reuse_check=None)  # it applies only to the payload of a sweep
        return Predecessor(seq=seq, ordering=ordering, options=inherited, priority=priority)
    return Predecessor(seq=seq, ordering=None)  # ledger retention has just deleted it


def create_successor[Draft: (NewDelivery, EventToInsert)](
    tx: Tx, kind: Succession, predecessor: Predecessor | None, draft: Draft, store: Callable[[Draft], EnqueueResult]
) -> EnqueueResult:
    """Create a delivery from ``draft`` and the properties that it inherits.

    ``store`` must insert it as ordinary new work, with its lock and sequence, or raise. The caller ends the
    predecessor, which is None if there is nothing to inherit. After corrections or copies, call :func:`precede_newer`.
    """
    if predecessor is None:
        return store(draft)
    result = store(_inherit(kind, predecessor, draft))
    if INHERITANCE["batch_role"][kind] is Inherits.ALWAYS:
        params = (predecessor.seq, result.seq, result.delivery_id)
        if tx.dialect == "postgres":
            tx.post(sql("batch_roles_pass"), params)
        else:
            tx.post(sql("batch_member_pass"), params)
            tx.post(sql("batch_callback_pass"), params)
    return result


def precede_newer(tx: Tx, now: int, seqs: Collection[int]) -> None:
    """Take the turn from the unstarted deliveries that follow these new successors in their sequences.

    No key's turn changes from then until the commit, so call this once, after creating the last successor.
    """
    if seqs:
        places = tx.rows(sql("copy_sequence_places"), (int_array(tx, seqs),))
        revoke_overtaken(tx, now, {seq: key_id for seq, key_id, _ in places})


def _inherit[Draft: (NewDelivery, EventToInsert)](kind: Succession, predecessor: Predecessor, draft: Draft) -> Draft:
    def choose[T](name: str, own: T, inherited: T | None) -> T:
        rule = INHERITANCE[name][kind]
        applies = rule is Inherits.ALWAYS or (rule is Inherits.UNLESS_SET and own is None)
        return inherited if applies and inherited is not None else own

    ordering = predecessor.ordering
    if ordering is not None:
        ordering = ordering._replace(position=choose("position", None, ordering.position))
    draft = draft._replace(ordering=choose("lock_and_sequence", draft.ordering, ordering))
    if isinstance(draft, EventToInsert):
        return draft
    if kind is Succession.CORRECTION and (predecessor.options.expires or (draft.options or NO_OPTIONS).expires):
        predecessor = predecessor._replace(options=predecessor.options._replace(expires=Expiry()))  # like a replay
    options = zip(draft.options or NO_OPTIONS, predecessor.options, strict=True)
    budget = choose("attempts_and_age", draft.budget, predecessor.budget)
    return draft.with_options(JobOptions._make(choose("pool_and_options", *pair) for pair in options))._replace(
        priority=choose("priority", draft.priority, predecessor.priority),
        budget=budget and (min(budget[0], draft.policy.max_attempts), budget[1]),
        hold=choose("hold", draft.hold, predecessor.hold),
    )
