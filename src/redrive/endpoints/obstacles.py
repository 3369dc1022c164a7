"""Why an endpoint's events cannot be sent now, as codes that reveal no operator's text and no other tenant."""

from collections.abc import Callable, Collection
from typing import NamedTuple

from redrive.domain.delivery import Disposition, HoldReason
from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.release import ReplayState
from redrive.endpoints.records import EndpointWait, SendObstacle
from redrive.ledger.lifecycle.eligibility import find_held
from redrive.ledger.limits import limit_scopes
from redrive.ledger.statements import sql
from redrive.ledger.tables.replay_plans import other_replays
from redrive.ledger.tx import Tx, int_array


class StoppedDelivery(NamedTuple):
    """A delivery that the customer cannot send."""

    id: str
    obstacle: SendObstacle
    corrected_by: str | None


def find_staff_claims(tx: Tx, now: int, seqs: Collection[int]) -> dict[int, SendObstacle]:
    """Return, by seq, the failed deliveries that staff hold or are sending. An unapproved plan claims none."""
    if not seqs:
        return {}
    replays = other_replays(tx, now, 0, seqs)
    releasing = [seq for seq, _, state in replays if state == ReplayState.RELEASING]
    held = find_held(tx, seqs) | {seq for seq, _, state in replays if state == ReplayState.HALTED}
    return dict.fromkeys(releasing, SendObstacle.STAFF_SENDING) | dict.fromkeys(held, SendObstacle.HELD)


def find_stopped(
    tx: Tx, now: int, seqs: Collection[int], is_subscribed: Callable[[str], bool]
) -> dict[int, StoppedDelivery]:
    """Return, by seq, those of an endpoint's failed and pending deliveries that have an obstacle of their own."""
    rows = tx.rows(sql("endpoint_obstacle_facts"), (int_array(tx, seqs),)) if seqs else []
    claims = find_staff_claims(tx, now, [seq for seq, *_, is_open, _ in rows if is_open])
    stopped = {}
    for seq, raw_id, event_type, disposition, hold, is_open, corrected_by in rows:
        obstacle = claims.get(seq)
        if disposition == Disposition.WAITING and hold == HoldReason.OPERATOR:
            obstacle = SendObstacle.HELD
        elif disposition == Disposition.DEAD and not is_open:
            obstacle = SendObstacle.CORRECTED if corrected_by else SendObstacle.CLOSED
        elif disposition == Disposition.DEAD and not is_subscribed(event_type):
            obstacle = SendObstacle.UNSUBSCRIBED
        if obstacle is not None:
            stopped[seq] = StoppedDelivery(to_text("dlv", bytes(raw_id)), obstacle, corrected_by)
    return stopped


def find_blocked(tx: Tx, seqs: Collection[int]) -> set[int]:
    """Return the deliveries whose sequence begins with a failed or held one."""
    return {seq for (seq,) in tx.rows(sql("endpoint_behind_stopped"), (int_array(tx, seqs),))} if seqs else set()


def find_wait(tx: Tx, now: int, tenant: str, endpoint_id: str) -> EndpointWait | None:
    """Return the pause or Retry-After that keeps every request from an endpoint, if there is one."""
    scopes = limit_scopes.scopes_for_delivery(tx, now, WEBHOOK, endpoint_id, tenant)
    own_scope = Gate(GateKind.DESTINATION, endpoint_id)
    blocked = [scope for scope in scopes if scope.blocked_until_at is not None]
    if any(scope.paused for scope in scopes) or any(scope.gate != own_scope for scope in blocked):
        return EndpointWait("paused", None)
    return EndpointWait("throttled", blocked[0].blocked_until_at) if blocked else None
