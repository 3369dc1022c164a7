"""The lock and sequence of a delivery, and the delivery that blocks it."""

from dataclasses import dataclass

from redrive.domain.delivery import Disposition
from redrive.domain.ordering import Ordering, is_sequence
from redrive.domain.release import ReplayState
from redrive.ledger.lifecycle.enrolment import load_ordering
from redrive.ledger.queries import timeline
from redrive.ledger.records import DeliveryView
from redrive.ledger.statements import sql
from redrive.ledger.tables.replay_plans import reserving_replays
from redrive.ledger.tx import Tx


@dataclass(frozen=True, slots=True)
class Blocker:
    """The lock or sequence for which a delivery waits."""

    kind: str
    """``lock`` or ``sequence``."""
    name: str
    delivery: DeliveryView | None
    """The delivery that has the turn, or None if the waiting delivery is next."""
    replay_state: ReplayState | None = None
    """The state of the replay for which that delivery is reserved, if any."""


def find_blocker(tx: Tx, seq: int) -> Blocker | None:
    """Return the lock or sequence that blocks a delivery, or None if the delivery is not blocked."""
    if not tx.rows(sql("order_is_blocked"), (seq,))[0][0]:
        return None
    blocker = None
    for key_id, name, *_ in tx.rows(sql("order_of"), (seq,)):
        (holder,) = tx.rows(sql("order_blocker"), (key_id,))[0]
        view = None if holder in (None, seq) else timeline.load_delivery(tx, holder)
        is_dead = view is not None and view.disposition == Disposition.DEAD.label
        replay = reserving_replays(tx, [holder]).get(holder) if is_dead else None
        blocker = Blocker("sequence" if is_sequence(key_id) else "lock", name, view, replay.state if replay else None)
        if view is not None:
            break
    return blocker


def describe_ordering(tx: Tx, delivery_id: str) -> tuple[Ordering | None, Blocker | None]:
    """Return a delivery's lock and sequence, and its blocker. The caller must have authorized access to it."""
    seq = timeline.resolve_seq(tx, delivery_id)
    ordering = load_ordering(tx, seq)
    return ordering, None if ordering is None else find_blocker(tx, seq)


def describe_blocker(blocker: Blocker, now: int) -> str:
    """Explain which delivery has the turn and what state it is in."""
    key, view = f"{blocker.kind} {blocker.name!r}", blocker.delivery
    if view is None:
        return f"next in line for {key}; a running worker will unblock it"
    if blocker.replay_state is ReplayState.RELEASING:
        state = "a running replay will send first"
    elif blocker.replay_state is not None:
        state = f"is in a replay that is {blocker.replay_state}; continue or end that replay"
    elif view.disposition == Disposition.DEAD.label:
        state = "is a dead letter; replay or discard it to continue"
    elif view.disposition == Disposition.LEASED.label:
        state = "is running"
    elif view.hold is not None:
        state = "is blocked too" if view.hold == "blocked" else "is held"
    elif view.available_at > now:
        state = "is waiting for a retry" if view.attempt else "is scheduled for later"
    else:
        state = "is due"
    return f"blocked in {key} by {view.id}, which {state}; max_age is suspended while blocked"
